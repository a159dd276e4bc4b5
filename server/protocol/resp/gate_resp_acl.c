/* The command ACL. It shows this node's copy of the users, and request/access/set_user.c makes the changes. */
#include <stdio.h>

#include "client/base/text.h"
#include "server/cluster/keyspaces.h"
#include "server/protocol/resp/gate_resp_rights.h"
#include "server/txn/script/script.h"

static void put_text(struct kv_buf *out, const char *text)
{
    resp_put_bulk(out, kv_str(text));
}

static void put_and_free(struct kv_buf *out, struct kv_buf *text)
{
    resp_put_bulk(out, kv_buf_slice(text));
    out->failed |= text->failed;
    kv_buf_free(text);
}

static void refuse_word(struct kv_buf *out, const char *before, struct kv_slice word, const char *after)
{
    kv_buf_printf(out, "-ERR %s '", before);
    kv_escape(out, kv_slice(word.data, word.size < 128 ? word.size : 128), KV_ESCAPE_CONTROLS, "");
    kv_buf_printf(out, "'%s\r\n", after);
}

/* ---- users ---- */

struct shown_user {
    char name[KV_NAME_BYTES_MAX + 1];
    bool is_on, takes_any_password, is_of_table;
    uint32_t password_count;
    struct acl_rules rules; /* The caller of user_find() frees the rules. */
};

/* As in Redis, `default` always exists. If nothing defines it, it stands for the anonymous clients. */
static bool user_find(const struct worker *w, struct kv_slice name, struct shown_user *u)
{
    const struct access_table *t = access_table_of(w);
    struct access_login login;
    *u = (struct shown_user){};
    if (!kv_name_is_valid(name)) return false;
    memcpy(u->name, name.data, name.size);
    const struct access_row *row = access_table_find(t, ACCESS_ROW_USER, u->name, nullptr);
    if (access_account(w, name, &login) && login.is_of_file) {
        u->is_on = true;
        u->password_count = 1;
    } else if (row != nullptr) {
        u->is_of_table = true;
        u->is_on = access_table_attribute(t, ACCESS_OFF, u->name) == nullptr;
        u->takes_any_password = strcmp(row->words[1], ACCESS_NO_PASSWORD) == 0;
        if (row->words[1][0] == '$')
            u->password_count = access_table_attribute(t, ACCESS_OLD_PASSWORD, u->name) ? 2 : 1;
    } else if (strcmp(u->name, USER_DEFAULT) == 0) {
        u->is_on = u->takes_any_password = !access_has_passwords(w);
    } else {
        return false;
    }
    if (u->is_on || u->is_of_table)
        (void)acl_rules_load(&u->rules, u->is_of_table ? access_table_rules(t, u->name) : nullptr);
    return acl_rules_apply(&u->rules, kv_str("")) == nullptr;
}

static void put_selector(const struct acl_selector *s, struct kv_buf *out)
{
    static const char *const names[ACL_PART_COUNT] = {"commands", "keys", "channels", "databases"};
    for (enum acl_part part = 0; part < ACL_PART_COUNT; part++) {
        struct kv_buf text = {};
        acl_selector_describe(s, part, &text);
        put_text(out, names[part]);
        put_and_free(out, &text);
    }
}

static void run_getuser(struct gate *g, const struct kv_slice *a, uint32_t, struct kv_buf *out)
{
    struct shown_user u;
    if (!user_find(resp_worker(g), a[0], &u)) {
        resp_put_null(out);
        return;
    }
    resp_put_map(out, 3 + ACL_PART_COUNT);
    put_text(out, "flags");
    resp_put_set(out, 2 + (size_t)u.takes_any_password);
    put_text(out, u.is_on ? "on" : "off");
    if (u.takes_any_password) put_text(out, "nopass");
    put_text(out, "sanitize-payload");
    put_text(out, "passwords");
    resp_put_array(out, u.password_count);
    for (uint32_t i = 0; i < u.password_count; i++) put_text(out, "(argon2id)");
    acl_each(struct acl_selector, s, u.rules.selectors)
    {
        bool is_root = (void *)s == u.rules.selectors.data;
        if (!is_root) resp_put_map(out, ACL_PART_COUNT);
        put_selector(s, out);
        if (is_root) put_text(out, "selectors"), resp_put_array(out, u.rules.selectors.size / sizeof *s - 1);
    }
    acl_rules_free(&u.rules);
}

/* Returns the first name behind `last`, among the users of the table, those of the nodes' files, and `default`. */
static const char *next_name(const struct access_table *t, const char *last)
{
    const char *next = strcmp(USER_DEFAULT, last) > 0 ? USER_DEFAULT : nullptr;
    static const enum access_kind kinds[] = {ACCESS_ROW_USER, ACCESS_ROW_FILE_USER};
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        const struct access_row *row = access_table_find(t, kinds[i], last, nullptr);
        if (row == nullptr) row = access_table_find(t, kinds[i], nullptr, nullptr);
        while (row != nullptr && strcmp(row->words[0], last) <= 0) row = access_table_next(t, row, nullptr);
        if (row != nullptr && (next == nullptr || strcmp(row->words[0], next) < 0)) next = row->words[0];
    }
    return next;
}

static void put_users(const struct worker *w, bool with_rules, struct kv_buf *out)
{
    size_t start = out->size, count = 0;
    struct shown_user u;
    for (const char *name = ""; (name = next_name(access_table_of(w), name)) != nullptr;) {
        if (!user_find(w, kv_str(name), &u)) continue;
        struct kv_buf line = {};
        if (with_rules) {
            kv_buf_printf(&line, "user %s %s%s sanitize-payload ", name, u.is_on ? "on" : "off",
                          u.takes_any_password ? " nopass" : "");
            /* The placeholder is no valid rule, so replaying the line fails instead of removing the password. */
            for (uint32_t i = 0; i < u.password_count; i++) kv_buf_append_text(&line, "#(argon2id) ");
            acl_rules_describe(&u.rules, &line);
        } else {
            kv_buf_append_text(&line, name);
        }
        put_and_free(out, &line);
        acl_rules_free(&u.rules);
        count++;
    }
    resp_insert_header(out, start, RESP_SHAPE_ARRAY, count);
}

static void run_list(struct gate *g, const struct kv_slice *, uint32_t, struct kv_buf *out)
{
    put_users(resp_worker(g), true, out);
}

static void run_users(struct gate *g, const struct kv_slice *, uint32_t, struct kv_buf *out)
{
    put_users(resp_worker(g), false, out);
}

static void run_whoami(struct gate *g, const struct kv_slice *, uint32_t, struct kv_buf *out)
{
    put_text(out, resp_conn(g)->user);
}

/* Appends the right that the user lacks for the command in the selected keyspace, if any. */
static void explain_right(struct gate *g, const struct shown_user *u, const struct kv_slice *words, uint32_t count,
                          struct kv_buf *why)
{
    const struct resp_conn *c = resp_conn(g);
    const struct kv_keyspace *k = g->services->settings(g->services->node, c->keyspace, c->database);
    char keyspace[KV_NAME_BYTES_MAX + 1] = ACCESS_ALL;
    struct script_need need;
    if (!u->is_of_table || !resp_rights_of_command(words, count, &need)) return;
    if (resp_rights_adds_events(words, count) &&
        acl_allows_by_name(&u->rules, acl_subcommand(acl_command_find(words[0]), words + 1, 1)))
        return;
    if (!need.is_on_cluster && k == nullptr) (void)snprintf(keyspace, sizeof keyspace, "db%u", c->database);
    else if (!need.is_on_cluster) (void)snprintf(keyspace, sizeof keyspace, "%.*s", (int)k->name.size, k->name.data);
    if (access_table_right(access_table_of(resp_worker(g)), u->name, keyspace) < need.right)
        kv_buf_printf(why, "User %s lacks the right %s on keyspace '%s'", u->name, access_right_text(need.right),
                      keyspace);
}

/* Redis's table of commands has an upper bound only if the number of arguments is fixed. */
static bool has_arity(const struct kv_op_info *info, int count)
{
    return info->arity_max == info->arity_min ? count == info->arity_min : count >= info->arity_min;
}

static void run_dryrun(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    struct shown_user u;
    const struct acl_command *command = acl_command_find(a[1]);
    struct acl_call call = {command == nullptr ? nullptr : acl_subcommand(command, a + 2, n - 2), a + 2,
                            .arg_count = n - 2};
    if (!user_find(resp_worker(g), a[0], &u)) {
        refuse_word(out, "User", a[0], " not found");
    } else if (command == nullptr || (call.command->subcommand_count > 0 && n > 2)) {
        refuse_word(out, "Command", a[1], " not found");
    } else if (!has_arity(&call.command->info, (int)n - 2)) {
        resp_put_error(out, "ERR wrong number of arguments for '%s' command", call.command->name);
    } else {
        struct kv_buf why = {};
        call.database = resp_rules_database(g, u.name, resp_selection(resp_conn(g)));
        struct acl_verdict v = acl_check(&u.rules, &call);
        /* Valkey's message about a database quotes the command as it was typed, and its dry run ignores the patterns
         * of SORT. */
        if (v.reason == ACL_DENIED_DATABASE && v.position == 0) call.args = a + 1, v.position = 1;
        if (v.reason < ACL_DENIED_SORT_BY) acl_explain(u.name, &call, v, true, &why);
        if (why.size == 0) explain_right(g, &u, a + 1, n - 1, &why);
        if (why.size == 0 && !why.failed) resp_put_status(out, "OK");
        else put_and_free(out, &why);
    }
    acl_rules_free(&u.rules);
}

/* ---- the rest ---- */

static void run_cat(struct gate *, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    enum acl_category category = n == 0 ? 0 : acl_category_find(a[0]);
    size_t start = out->size, count = 0;
    if (category == ACL_CATEGORY_COUNT) {
        refuse_word(out, "Unknown category", a[0], "");
        return;
    }
    for (; n == 0 && count < ACL_CATEGORY_COUNT; count++) put_text(out, acl_category_names[count]);
    for (uint32_t i = 0; n > 0 && i < ACL_COMMANDS_MAX; i++) {
        bool is_native = i < ACL_GATEWAY_FIRST && !kv_op_is_redis((enum kv_op)i);
        if (!is_native && (acl_commands[i].categories >> category & 1) != 0)
            put_text(out, acl_commands[i].name), count++;
    }
    resp_insert_header(out, start, RESP_SHAPE_ARRAY, count);
}

static void run_genpass(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    constexpr int BITS_MAX = 4096;
    int64_t bits = 256;
    char digits[BITS_MAX / 4];
    if (n > 0 && !resp_integer(a[0], &bits, out)) return;
    if (bits <= 0 || bits > BITS_MAX) {
        resp_put_error(
            out,
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to %d",
            BITS_MAX);
        return;
    }
    size_t size = (size_t)(bits + 3) / 4;
    for (size_t i = 0; i < size; i++)
        digits[i] = "0123456789abcdef"[g->services->env->ops->random(g->services->env) % 16];
    resp_put_bulk(out, kv_slice(digits, size));
}

static void put_number(struct kv_buf *out, const char *name, uint64_t number)
{
    put_text(out, name);
    resp_put_integer(out, (int64_t)number);
}

/* Libraries parse this as a line of CLIENT LIST, and need all its numbers even if only the address is known. */
static void put_client(const struct access_denial *d, struct kv_buf *out)
{
    struct kv_buf line = {};
    bool is_v6 = strchr(d->peer.host, ':') != nullptr;
    kv_buf_append_text(&line, d->client);
    if (line.size == 0)
        kv_buf_printf(&line,
                      "id=0 addr=%s%s%s:%u name= age=0 idle=0 flags=N db=0 sub=0 psub=0 ssub=0 multi=-1 qbuf=0 "
                      "qbuf-free=0 argv-mem=0 obl=0 oll=0 tot-mem=0 omem=0 user=%s",
                      is_v6 ? "[" : "", d->peer.host, is_v6 ? "]" : "", d->peer.port, d->user);
    put_and_free(out, &line);
}

static void run_log(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    static const char *const reasons[] = {[ACL_DENIED_DATABASE] = "database", [ACL_DENIED_COMMAND] = "command",
                                          [ACL_DENIED_KEY] = "key",           [ACL_DENIED_PREFIX] = "key",
                                          [ACL_DENIED_CHANNEL] = "channel",   [ACL_DENIED_SORT_BY] = "key",
                                          [ACL_DENIED_SORT_GET] = "key",      [ACL_DENIED_LOGIN] = "auth"};
    struct worker *w = resp_worker(g);
    int64_t wanted = 10;
    uint32_t count;
    if (n > 0 && resp_word(a[0], "RESET")) {
        access_clear_denials(w);
        resp_put_status(out, "OK");
        return;
    }
    if (n > 0 && !resp_integer(a[0], &wanted, out)) return;
    const struct access_denial *d = access_denials(w, &count);
    if (wanted < count) count = wanted < 0 ? 0 : (uint32_t)wanted;
    resp_put_array(out, count);
    for (uint64_t now_ms = worker_event_wall_ms(w); count > 0; count--, d++) {
        resp_put_map(out, 10);
        put_number(out, "count", d->count);
        put_text(out, "reason"), put_text(out, reasons[d->reason]);
        put_text(out, "context"), put_text(out, d->context);
        put_text(out, "object"), resp_put_bulk(out, kv_slice(d->object, d->object_size));
        put_text(out, "username"), put_text(out, d->user);
        put_text(out, "age-seconds"), resp_put_double(out, (double)(int64_t)(now_ms - d->updated_ms) / 1000);
        put_text(out, "client-info"), put_client(d, out);
        put_number(out, "entry-id", d->id);
        put_number(out, "timestamp-created", d->created_ms);
        put_number(out, "timestamp-last-updated", d->updated_ms);
    }
}

static void run_help(struct gate *, const struct kv_slice *, uint32_t, struct kv_buf *out)
{
    /* clang-format off */
    static const char *const help[] = {
        "CAT [<category>]", "    List the categories, or the commands in one.",
        "DELUSER <username> [<username> ...]", "    Remove users, and close their connections.",
        "DRYRUN <username> <command> [<arg> ...]", "    Tell whether the user may run the command.",
        "GENPASS [<bits>]", "    Return a random password.",
        "GETUSER <username>", "    Show the rules of a user.",
        "LIST", "    Show all users with their rules.",
        "LOG [<count> | RESET]", "    Show or forget what this node has refused.",
        "SETUSER <username> [<rule> ...]", "    Create or change a user of the cluster.",
        "USERS", "    List the names of the users.",
        "WHOAMI", "    Return the user of the current connection.", nullptr};
    /* clang-format on */
    resp_help(out, "ACL", help);
}

/* No later command of the connection runs before the change is made. */
static enum resp_ran submit_change(struct gate *g, const char *verb, const struct kv_slice *a, uint32_t n,
                                   struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    if (c->head != c->tail) return RESP_WAITS;
    struct kv_buf args = {};
    kv_buf_append(&args, (struct kv_slice[]){kv_str(verb)}, sizeof *a);
    kv_buf_append(&args, a, n * sizeof *a);
    struct kv_request request = {
        .op = KV_OP_ACCESSEDIT, .args = (const void *)args.data, .arg_count = n + 1, .keyspace = KV_KEYSPACE_DEFAULT};
    c->awaits_long = true;
    out->failed = args.failed;
    enum resp_ran ran = args.failed                                                 ? RESP_RAN
                        : resp_submit(g, kv_op_info(request.op), &request) == KV_OK ? RESP_LATER
                                                                                    : RESP_WAITS;
    kv_buf_free(&args);
    return ran;
}

enum resp_ran resp_run_acl(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    static const struct {
        const char *name;
        uint32_t arity_min, arity_max;
        void (*run)(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out);
        const char *verb; /* A subcommand without `run` submits this verb of ACCESSEDIT. */
    } subcommands[] = {{"CAT", 0, 1, .run = run_cat},
                       {"DELUSER", 1, UINT32_MAX, .verb = ACCESS_DELETE_USER},
                       {"DRYRUN", 2, UINT32_MAX, .run = run_dryrun},
                       {"GENPASS", 0, 1, .run = run_genpass},
                       {"GETUSER", 1, 1, .run = run_getuser},
                       {"HELP", 0, 0, .run = run_help},
                       {"LIST", 0, 0, .run = run_list},
                       {"LOG", 0, 1, .run = run_log},
                       {"SETUSER", 1, UINT32_MAX, .verb = ACCESS_SET_USER},
                       {"USERS", 0, 0, .run = run_users},
                       {"WHOAMI", 0, 0, .run = run_whoami}};
    for (size_t i = 0; i < sizeof subcommands / sizeof subcommands[0]; i++) {
        if (!resp_word(a[0], subcommands[i].name)) continue;
        if (n - 1 < subcommands[i].arity_min || n - 1 > subcommands[i].arity_max)
            resp_bad_arity(out, "ACL", subcommands[i].name);
        else if (resp_worker(g) == nullptr && subcommands[i].run != run_whoami)
            resp_put_error(out, "ERR this node keeps no users");
        else if (subcommands[i].run == nullptr) return submit_change(g, subcommands[i].verb, a + 1, n - 1, out);
        else subcommands[i].run(g, a + 1, n - 1, out);
        return RESP_RAN;
    }
    resp_bad_subcommand(out, "ACL", a[0]);
    return RESP_RAN;
}
