/* Decides whether a user's rules allow a command. Every entrance of a node ends in acl_check(). */
#include <strings.h>

#include "client/base/text.h"
#include "server/core/acl/rules.h"

[[gnu::always_inline]] static inline bool matches(const struct acl_pattern *p, struct kv_slice text)
{
    size_t size = p->literal_size;
    if (text.size < size) return false;
    /* Patterns such as app:users:* and app:orders:* mostly differ just before their last separator. */
    if (size >= 2 && text.data[size - 2] != p->text.data[size - 2]) return false;
    if (size > 0 && memcmp(text.data, p->text.data, size) != 0) return false;
    return p->is_prefix || kv_glob_match(p->text, text, false);
}

static bool has_key(const struct acl_selector *s, struct kv_slice key, uint8_t access)
{
    acl_each(struct acl_pattern, p, s->keys) if ((p->access & access) == access && matches(p, key)) return true;
    return s->has_all_keys;
}

/* A pattern that matches the prefix and ends in a star matches all keys with that prefix. A bracket or a backslash
 * could take the star's meaning away, so such patterns do not count. */
static bool has_prefix(const struct acl_selector *s, struct kv_slice prefix, uint8_t access)
{
    acl_each(struct acl_pattern, p, s->keys)
    {
        struct kv_slice text = p->text;
        if ((p->access & access) != access || text.size == 0 || text.data[text.size - 1] != '*') continue;
        if (!memchr(text.data, '[', text.size) && !memchr(text.data, '\\', text.size) && matches(p, prefix))
            return true;
    }
    return s->has_all_keys;
}

/* As in Redis, a subscription by pattern needs exactly that pattern in the rules. */
static bool names_channel(const struct acl_selector *s, struct kv_slice channel, bool is_pattern)
{
    acl_each(struct acl_pattern, p, s->channels)
    {
        if (is_pattern ? kv_slice_eq(p->text, channel) : matches(p, channel)) return true;
    }
    return false;
}

/* The rule &* covers only the notifications of readable keys. So a selector without key patterns may not subscribe to
 * their channels, where it would silently hear nothing. */
static bool has_channel(const struct acl_selector *s, struct kv_slice channel, bool is_pattern)
{
    if (!s->has_all_channels) return names_channel(s, channel, is_pattern);
    return s->has_all_keys || s->keys.size > 0 || channel.size < 5 || memcmp(channel.data, "__key", 5) != 0;
}

static bool has_command(const struct acl_selector *s, const struct acl_call *call)
{
    size_t index = (size_t)(call->command - acl_commands);
    if ((s->allowed[index / 64] >> index % 64 & 1) != 0 || call->command->is_exempt || call->skips_command) return true;
    size_t at = strlen(call->command->name) + 1;
    acl_each(struct acl_command_rule, rule, s->commands)
    {
        if (rule->first_arg_of == index && call->arg_count > 0 && rule->name.size - at == call->args[0].size &&
            strncasecmp((const char *)rule->name.data + at, (const char *)call->args[0].data, call->args[0].size) == 0)
            return true;
    }
    return false;
}

static bool has_database(const struct acl_selector *s, uint64_t number)
{
    return number < ACL_DATABASES && (s->databases >> number & 1) != 0;
}

static struct acl_verdict check_databases(const struct acl_selector *s, const struct acl_call *call)
{
    constexpr uint32_t of_data = 1 << ACL_CATEGORY_KEYSPACE | 1 << ACL_CATEGORY_READ | 1 << ACL_CATEGORY_WRITE;
    const struct acl_command *c = call->command;
    bool selects = strcmp(c->name, "select") == 0;
    for (uint32_t i = 0; i < call->arg_count; i++) {
        uint64_t number;
        bool is_database = selects || (c == &acl_commands[KV_OP_COPY] && i > 2 && acl_word_is(call->args[i - 1], "DB"));
        if (is_database && kv_parse_u64(call->args[i], &number) && number < ACL_DATABASES && !has_database(s, number))
            return (struct acl_verdict){ACL_DENIED_DATABASE, i + 1};
    }
    bool needs_all = c == &acl_commands[KV_OP_FLUSHALL] || call->prefix_access == (ACL_READS | ACL_WRITES);
    bool needs_own = (c->categories & of_data) != 0 || c->info.key_first != 0 || call->prefix_access != 0;
    bool is_allowed =
        needs_all ? s->databases == (1 << ACL_DATABASES) - 1 : !needs_own || has_database(s, call->database);
    return (struct acl_verdict){.reason = is_allowed ? ACL_ALLOWED : ACL_DENIED_DATABASE};
}

static struct acl_verdict check_selector(const struct acl_selector *s, const struct acl_call *call)
{
    const struct acl_command *c = call->command;
    if (s->databases != ACL_ALL_DATABASES) {
        struct acl_verdict v = check_databases(s, call);
        if (v.reason != ACL_ALLOWED) return v;
    }
    if (!has_command(s, call)) return (struct acl_verdict){.reason = ACL_DENIED_COMMAND};
    if (!s->has_all_keys && c->info.key_first != 0) {
        struct kv_keys keys = {.count = call->arg_count > 0}; /* Most commands have one key, which comes first. */
        if (c->info.key_last != 1) keys = kv_op_key_args(&c->info, call->args, call->arg_count);
        for (uint32_t i = 0; i < keys.count; i++) {
            uint32_t at = i == 0 ? keys.first : keys.second + (i - 1) * keys.step;
            uint8_t access = c->access[i > 0];
            if (c->has_key_option) access = acl_access_of(acl_key_flags(c, call->args, call->arg_count, i));
            if (!has_key(s, call->args[at], access)) return (struct acl_verdict){ACL_DENIED_KEY, at + 1};
        }
    }
    if (call->prefix_access != 0 && !has_prefix(s, call->prefix, call->prefix_access))
        return (struct acl_verdict){.reason = ACL_DENIED_PREFIX};
    for (uint32_t i = 0; c->channels != ACL_NO_CHANNELS && i < call->arg_count; i++) {
        if (!has_channel(s, call->args[i], c->channels == ACL_ALL_ARE_PATTERNS))
            return (struct acl_verdict){ACL_DENIED_CHANNEL, i + 1};
        if (c->channels == ACL_FIRST_IS_CHANNEL) break;
    }
    return (struct acl_verdict){.reason = ACL_ALLOWED};
}

static struct acl_verdict check_selectors(const struct acl_rules *r, const struct acl_call *call)
{
    struct acl_verdict worst = {.reason = r->selectors.size == 0 ? ACL_DENIED_COMMAND : ACL_DENIED_DATABASE};
    acl_each(struct acl_selector, s, r->selectors)
    {
        struct acl_verdict v = check_selector(s, call);
        if (v.reason == ACL_ALLOWED) return v;
        if (v.reason > worst.reason || (v.reason == worst.reason && v.position > worst.position)) worst = v;
    }
    return worst;
}

/* The patterns of BY and GET can reach any key. */
static struct acl_verdict check_sort(const struct acl_rules *r, struct acl_call call)
{
    enum acl_reason reason = ACL_ALLOWED;
    for (uint32_t i = 1; reason == ACL_ALLOWED && i + 1 < call.arg_count; i++) {
        struct kv_slice word = call.args[i], next = call.args[i + 1];
        if (acl_word_is(word, "GET")) reason = ACL_DENIED_SORT_GET;
        if (acl_word_is(word, "BY") && next.size > 0 && memchr(next.data, '*', next.size)) reason = ACL_DENIED_SORT_BY;
        i += acl_word_is(word, "LIMIT") ? 2 : acl_word_is(word, "BY") || acl_word_is(word, "STORE");
    }
    call.prefix_access = ACL_READS;
    call.prefix = kv_str("");
    return (struct acl_verdict){.reason = check_selectors(r, &call).reason == ACL_ALLOWED ? ACL_ALLOWED : reason};
}

struct acl_verdict acl_check(const struct acl_rules *r, const struct acl_call *call)
{
    struct acl_verdict v = check_selectors(r, call);
    bool sorts = kv_op_has((enum kv_op)(call->command - acl_commands), KV_CMD_PATTERNS);
    return sorts && v.reason == ACL_ALLOWED ? check_sort(r, *call) : v;
}

bool acl_names_channel(const struct acl_rules *r, struct kv_slice channel)
{
    acl_each(struct acl_selector, s, r->selectors) if (names_channel(s, channel, false)) return true;
    return false;
}

bool acl_has_channel(const struct acl_rules *r, struct kv_slice channel, bool is_pattern)
{
    acl_each(struct acl_selector, s, r->selectors) if (has_channel(s, channel, is_pattern)) return true;
    return false;
}

bool acl_allows_by_name(const struct acl_rules *r, const struct acl_command *command)
{
    acl_each(struct acl_selector, s, r->selectors) acl_each(struct acl_command_rule, rule, s->commands)
    {
        if (rule->allows && acl_word_is(rule->name, command->name) &&
            has_command(s, &(struct acl_call){.command = command}))
            return true;
    }
    return false;
}

struct kv_slice acl_object(const struct acl_call *call, struct acl_verdict v)
{
    if (v.reason == ACL_DENIED_PREFIX) return call->prefix.size > 0 ? call->prefix : kv_str("*");
    return v.position == 0 ? kv_str(call->command->name) : call->args[v.position - 1];
}

void acl_explain(const char *user, const struct acl_call *call, struct acl_verdict v, bool is_verbose,
                 struct kv_buf *out)
{
    constexpr size_t SHOWN_BYTES_MAX = 1024;
    struct kv_slice object = acl_object(call, v);
    const char *kind = v.reason == ACL_DENIED_KEY ? "key" : "channel";
    if (object.size > SHOWN_BYTES_MAX) object.size = SHOWN_BYTES_MAX;
    switch (v.reason) {
    case ACL_DENIED_COMMAND:
        kv_buf_printf(out, "User %s has no permissions to run the '%s' command", user, call->command->name);
        return;
    case ACL_DENIED_PREFIX:
        kv_buf_printf(out, "User %s has no key pattern that covers all keys that this request can reach", user);
        return;
    case ACL_DENIED_SORT_BY:
    case ACL_DENIED_SORT_GET:
        kv_buf_printf(out, "%s option of SORT denied due to insufficient ACL permissions.",
                      v.reason == ACL_DENIED_SORT_BY ? "BY" : "GET");
        return;
    case ACL_DENIED_DATABASE:
        if (!is_verbose) kv_buf_append_text(out, "No permissions to access database");
        else
            kv_buf_printf(out, "User %s has no permissions to access database %.*s", user, (int)object.size,
                          object.data);
        return;
    case ACL_DENIED_KEY:
    case ACL_DENIED_CHANNEL: break;
    case ACL_ALLOWED:
    case ACL_DENIED_LOGIN: return;
    }
    if (!is_verbose) {
        kv_buf_printf(out, "No permissions to access a %s", kind);
        return;
    }
    kv_buf_printf(out, "User %s has no permissions to access the '", user);
    kv_buf_append_slice(out, object);
    kv_buf_printf(out, "' %s", kind);
}
