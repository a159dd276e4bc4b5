#include "client/base/text.h"
#include "server/core/limits.h"
#include "server/protocol/resp/gate_resp_rights.h"
#include <assert.h>
#include <ctype.h>
#include <stdio.h>

/* COMMAND: what clients and redis-cli learn about the commands, from the two tables that
 * are in force: the operations of op.h and the commands answered by the gate. */

struct entry { /* either table's row in one shape */
    struct kv_op_info info;
    struct kv_op_row row;
    const char *since, *summary;
    const struct acl_command *acl;
};

static bool has(const struct entry *e, uint64_t flags)
{
    return (e->row.flags & flags) != 0;
}

static bool entry_of_op(uint32_t code, struct entry *out)
{
    enum kv_op op = (enum kv_op)code;
    if (!kv_op_is_redis(op)) return false;
    const struct kv_op_info *info = kv_op_info(code);
    assert(info != NULL); /* an unused code has no group */
    *out = (struct entry){.info = *info,
                          .row = *kv_op_row(op),
                          .acl = &acl_commands[op],
                          .since = "1.0.0",
                          .summary = kv_op_writes(op) ? "Changes keys; arguments as in Redis"
                                                      : "Reads keys; arguments as in Redis"};
    return true;
}

static struct entry entry_of_local(const struct resp_command *c)
{
    assert(c->row.route == KV_CMD_ROUTE_GATEWAY);
    return (struct entry){
        .info = {c->name, KV_OP_KIND_A, c->arity_min, c->arity_max, c->key_first, c->key_last, c->key_step},
        .row = c->row,
        .acl = resp_acl_command(c),
        .since = c->since,
        .summary = c->summary};
}

/* As in Redis, a command with subcommands reports no keys of its own. Cluster clients look at those subcommands that
 * have keys, and only those are listed. */
static struct entry entry_of_subcommand(const struct acl_command *c)
{
    return (struct entry){c->info, .row.flags = strstr(c->key_flags[0], "insert") ? KV_CMD_OOM : 0, .acl = c};
}

/* *cursor from 0: all operations, then all local commands. */
static bool entry_next(uint32_t *cursor, struct entry *out)
{
    while (*cursor < KV_OP_CODE_MAX + 1)
        if (entry_of_op((*cursor)++, out)) return true;
    uint32_t local = *cursor - (KV_OP_CODE_MAX + 1);
    if (local >= resp_command_count) return false;
    *out = entry_of_local(&resp_commands[local]);
    (*cursor)++;
    return true;
}

static bool entry_find(struct kv_slice name, struct entry *out)
{
    if (entry_of_op((uint32_t)kv_op_find(name), out)) return true;
    const struct resp_command *c = resp_command_find(name);
    if (c == NULL) return false;
    *out = entry_of_local(c);
    return true;
}

static uint32_t entry_count(void)
{
    struct entry e;
    uint32_t cursor = 0, count = 0;
    while (entry_next(&cursor, &e))
        count++;
    return count;
}

static void put_name(const char *upper, struct kv_buf *out)
{
    char text[32];
    size_t size = 0;
    for (; upper[size] != '\0' && size < sizeof text; size++)
        text[size] = (char)tolower((unsigned char)upper[size]);
    resp_put_bulk(out, kv_slice(text, size));
}

struct word {
    const char *text;
    bool applies;
};

static void put_words(const struct word *words, size_t count, struct kv_buf *out)
{
    size_t applying = 0;
    for (size_t i = 0; i < count; i++) applying += words[i].applies;
    resp_put_set(out, applying);
    for (size_t i = 0; i < count; i++)
        if (words[i].applies) resp_put_status(out, words[i].text);
}

/* The arguments decide which of them are keys. */
static bool has_movable_keys(const struct entry *e)
{
    return (e->info.key_first != 0 && e->info.key_step == 0) || has(e, KV_CMD_PATTERNS);
}

/* In Redis's order. */
static void put_flags(const struct entry *e, struct kv_buf *out)
{
    const struct word words[] = {{"write", e->info.kind == KV_OP_KIND_W && !has(e, KV_CMD_EVALS)},
                                 {"readonly", e->info.kind == KV_OP_KIND_R},
                                 {"denyoom", has(e, KV_CMD_OOM)},
                                 {"admin", e->info.kind == KV_OP_KIND_A && e->row.right == KV_CMD_RIGHT_ADMIN},
                                 {"pubsub", e->row.group == KV_CMD_GROUP_PUBSUB},
                                 {"noscript", has(e, KV_CMD_NOSCRIPT)},
                                 {"blocking", has(e, KV_CMD_BLOCKS)},
                                 {"loading", has(e, KV_CMD_LOADING)},
                                 {"stale", has(e, KV_CMD_STALE)},
                                 {"skip_monitor", has(e, KV_CMD_EVALS)},
                                 {"skip_slowlog", has(e, KV_CMD_NO_SLOWLOG)},
                                 {"fast", has(e, KV_CMD_FAST)},
                                 {"no_auth", e->row.right == KV_CMD_RIGHT_NONE},
                                 {"no_mandatory_keys", has(e, KV_CMD_EVALS)},
                                 {"no_async_loading", has(e, KV_CMD_NO_ASYNC)},
                                 {"movablekeys", has_movable_keys(e)},
                                 {"allow_busy", has(e, KV_CMD_BUSY)}};
    put_words(words, sizeof words / sizeof words[0], out);
}

static void put_categories(const struct entry *e, struct kv_buf *out)
{
    uint32_t categories = e->acl->categories;
    resp_put_set(out, (size_t)__builtin_popcount(categories));
    for (enum acl_category category = 0; category < ACL_CATEGORY_COUNT; category++)
        if ((categories >> category & 1) != 0) kv_buf_printf(out, "+@%s\r\n", acl_category_names[category]);
}

static void put_key_flags(const char *flags, struct kv_buf *out)
{
    size_t count = 1;
    for (const char *at = flags; *at != '\0'; at++) count += *at == ' ';
    resp_put_set(out, count);
    for (struct kv_slice rest = kv_str(flags), word; acl_word_next(&rest, &word);)
        kv_buf_printf(out, "+%.*s\r\n", (int)word.size, (const char *)word.data);
}

/* Name, arity (negative: at least), flags, keys, categories; no tips or key specifications. The subcommands follow. */
static void put_properties(const struct entry *whole, struct kv_buf *out)
{
    struct entry e = *whole;
    if (has(whole, KV_CMD_SUBCOMMANDS)) /* Redis leaves all else to the subcommands */
        e = (struct entry){{e.info.name, KV_OP_KIND_NONE, e.info.arity_min, e.info.arity_max, 0, 0, 0}, .acl = e.acl};
    const struct kv_op_info *info = &e.info;
    bool is_fixed = info->arity_min == info->arity_max;
    resp_put_array(out, 10);
    put_name(info->name, out);
    resp_put_integer(out, is_fixed ? info->arity_min + 1 : -(info->arity_min + 1));
    put_flags(&e, out);
    bool is_movable = has_movable_keys(&e); /* clients ask COMMAND GETKEYS for all but a leading key */
    resp_put_integer(out, is_movable ? info->key_first == 1 : info->key_first);
    resp_put_integer(out, is_movable ? info->key_first == 1 : info->key_last);
    resp_put_integer(out, is_movable ? info->key_first == 1 : info->key_step);
    put_categories(&e, out);
    resp_put_array(out, 0);
    resp_put_array(out, 0);
}

static void put_info(const struct entry *e, struct kv_buf *out)
{
    put_properties(e, out);
    size_t start = out->size, count = 0;
    for (size_t i = 0; i < e->acl->subcommand_count; i++) {
        struct entry subcommand = entry_of_subcommand(&acl_commands[e->acl->first_subcommand + i]);
        if (subcommand.info.key_first == 0) continue;
        put_properties(&subcommand, out);
        resp_put_array(out, 0);
        count++;
    }
    resp_insert_header(out, start, RESP_SHAPE_ARRAY, count);
}

static void put_doc(const struct entry *e, struct kv_buf *out)
{
    put_name(e->info.name, out);
    resp_put_map(out, 3);
    resp_put_bulk(out, kv_str("summary"));
    resp_put_bulk(out, kv_str(e->summary));
    resp_put_bulk(out, kv_str("since"));
    resp_put_bulk(out, kv_str(e->since));
    resp_put_bulk(out, kv_str("group"));
    resp_put_bulk(out, kv_str(kv_cmd_group_name((enum kv_cmd_group)e->row.group)));
}

static void info_all(struct kv_buf *out)
{
    struct entry e;
    uint32_t cursor = 0;
    resp_put_array(out, entry_count());
    while (entry_next(&cursor, &e))
        put_info(&e, out);
}

static void docs(const struct kv_slice *names, uint32_t n, struct kv_buf *out)
{
    struct entry e;
    uint32_t cursor = 0, found = 0;
    for (uint32_t i = 0; i < n; i++)
        found += entry_find(names[i], &e);
    resp_put_map(out, n == 0 ? entry_count() : found);
    for (uint32_t i = 0; i < n; i++)
        if (entry_find(names[i], &e)) put_doc(&e, out);
    while (n == 0 && entry_next(&cursor, &e))
        put_doc(&e, out);
}

static void get_keys(const struct kv_slice *a, uint32_t n, bool with_flags, struct kv_buf *out)
{
    struct entry e;
    if (!entry_find(a[0], &e)) {
        resp_put_error(out, "ERR Invalid command specified");
        return;
    }
    const struct acl_command *command = acl_subcommand(e.acl, a + 1, n - 1);
    if (command != e.acl && command->info.key_first != 0) e = entry_of_subcommand(command);
    bool fits = (int)n - 1 >= e.info.arity_min && (e.info.arity_max < 0 || (int)n - 1 <= e.info.arity_max);
    struct kv_keys keys = kv_op_key_args(&e.info, a + 1, n - 1);
    if (e.info.key_first == 0 || e.row.group == KV_CMD_GROUP_PUBSUB) /* a shard channel is no key */
        resp_put_error(out, "ERR The command has no key arguments");
    else if (!fits || (keys.count == 0 && !has(&e, KV_CMD_EVALS)))
        resp_put_error(out, "ERR Invalid number of arguments specified for command");
    else {
        resp_put_array(out, keys.count);
        for (uint32_t i = 0; i < keys.count; i++) {
            if (with_flags) resp_put_array(out, 2);
            resp_put_bulk(out, kv_keys_at(&keys, i));
            if (with_flags) put_key_flags(acl_key_flags(command, a + 1, n - 1, i), out);
        }
    }
}

static bool is_in_category(const struct entry *e, struct kv_slice name)
{
    return !has(e, KV_CMD_SUBCOMMANDS) && (e->acl->categories >> acl_category_find(name) & 1) != 0;
}

/* `filter` is NULL, or a kind and its value. No command is of a module. */
static bool passes(const struct entry *e, const struct kv_slice *filter, uint64_t *steps)
{
    if (filter == NULL) return true;
    if (resp_word(filter[0], "ACLCAT")) return is_in_category(e, filter[1]);
    if (!resp_word(filter[0], "PATTERN")) return false;
    return kv_glob_try(filter[1], kv_str(e->info.name), true, steps) == KV_GLOB_MATCHES;
}

static void list(const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    if (n > 0 && (n != 3 || !resp_word(a[0], "FILTERBY") || !acl_list_has("MODULE ACLCAT PATTERN", a[1]))) {
        resp_put_error(out, "ERR syntax error");
        return;
    }
    const struct kv_slice *filter = n > 0 ? a + 1 : NULL;
    uint64_t steps = server_limits.glob_steps;
    size_t start = out->size, count = 0;
    struct entry e;
    for (uint32_t cursor = 0; entry_next(&cursor, &e);)
        if (passes(&e, filter, &steps)) put_name(e.info.name, out), count++;
    for (const struct acl_command *c = acl_commands; c < acl_commands + ACL_COMMANDS_MAX; c++) {
        if (c->parent == 0 || c->info.key_first == 0) continue;
        e = entry_of_subcommand(c);
        if (passes(&e, filter, &steps)) put_name(e.info.name, out), count++;
    }
    if (steps > 0) {
        resp_insert_header(out, start, RESP_SHAPE_ARRAY, count);
        return;
    }
    out->size = start;
    resp_put_error(out, "ERR " LIMIT_GLOB_FORMAT, server_limits.glob_steps);
}

static const char *const help[] = {
    "(no subcommand)",
    "    Return details about all commands.",
    "COUNT",
    "    Return the total number of commands in this server.",
    "LIST [FILTERBY (MODULE <name>|ACLCAT <category>|PATTERN <pattern>)]",
    "    Return a list of all commands in this server.",
    "INFO [<command-name> ...]",
    "    Return details about multiple commands.",
    "    If no command names are given, documentation details for all",
    "    commands are returned.",
    "DOCS [<command-name> ...]",
    "    Return documentation details about multiple commands.",
    "    If no command names are given, documentation details for all",
    "    commands are returned.",
    "GETKEYS <full-command>",
    "    Return the keys from a full command.",
    "GETKEYSANDFLAGS <full-command>",
    "    The same, and how it uses each.",
    NULL};

enum resp_ran resp_run_command(struct gate *g, const struct kv_slice *a, uint32_t n,
                               struct kv_buf *out)
{
    (void)g;
    struct entry e;
    if (n == 0) {
        info_all(out);
    } else if (resp_word(a[0], "COUNT")) {
        if (n != 1)
            resp_bad_arity(out, "COMMAND", "COUNT");
        else
            resp_put_integer(out, entry_count());
    } else if (resp_word(a[0], "LIST")) {
        list(a + 1, n - 1, out);
    } else if (resp_word(a[0], "INFO")) {
        if (n == 1)
            info_all(out);
        else
            resp_put_array(out, n - 1);
        for (uint32_t i = 1; i < n; i++) {
            if (entry_find(a[i], &e))
                put_info(&e, out);
            else
                resp_put_null(out);
        }
    } else if (resp_word(a[0], "DOCS")) {
        docs(a + 1, n - 1, out);
    } else if (acl_list_has("GETKEYS GETKEYSANDFLAGS", a[0])) {
        bool with_flags = resp_word(a[0], "GETKEYSANDFLAGS");
        if (n < 2) resp_bad_arity(out, "COMMAND", with_flags ? "GETKEYSANDFLAGS" : "GETKEYS");
        else get_keys(a + 1, n - 1, with_flags, out);
    } else if (resp_word(a[0], "HELP")) {
        if (n != 1)
            resp_bad_arity(out, "COMMAND", "HELP");
        else
            resp_help(out, "COMMAND", help);
    } else {
        resp_bad_subcommand(out, "COMMAND", a[0]);
    }
    return RESP_RAN;
}
