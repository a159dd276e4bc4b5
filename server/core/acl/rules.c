#include "server/core/acl/rules.h"

#include <ctype.h>

#include "client/base/text.h"

#define SYNTAX_ERROR "Syntax error"
#define UNKNOWN_NAME "Unknown command or category name in ACL"
#define NO_MEMORY    "Out of memory"
#define AFTER_STAR(flag, reset, list)                                                                                  \
    "Adding a pattern after the * pattern (or the '" flag "' flag) is not valid and does not have any effect. "        \
    "Try '" reset "' to start with an empty list of " list

static struct kv_slice from(struct kv_slice text, size_t at)
{
    return kv_slice(text.data + at, text.size - at);
}

static bool has_blank(struct kv_slice text)
{
    for (size_t i = 0; i < text.size; i++)
        if (isspace(text.data[i]) || text.data[i] == '\0') return true;
    return false;
}

/* ---- keys, channels and databases ---- */

static const char *add_pattern(struct acl_rules *r, struct kv_buf *list, struct kv_slice text, uint8_t access)
{
    acl_each(struct acl_pattern, p, *list)
    {
        if (!kv_slice_eq(p->text, text)) continue;
        p->access |= access;
        return nullptr;
    }
    struct acl_pattern p = {.text = text.size == 0 ? kv_str("") : kv_arena_copy(&r->texts, text), .access = access};
    while (p.literal_size < text.size && strchr("*?[\\", text.data[p.literal_size]) == nullptr) p.literal_size++;
    p.is_prefix = p.literal_size + 1 == text.size && text.data[p.literal_size] == '*';
    kv_buf_append(list, &p, sizeof p);
    return p.text.data == nullptr || list->failed ? NO_MEMORY : nullptr;
}

static const char *add_key_pattern(struct acl_rules *r, struct acl_selector *s, struct kv_slice rule)
{
    if (s->has_all_keys) return AFTER_STAR("allkeys", "resetkeys", "patterns");
    uint8_t access = rule.data[0] == '~' ? ACL_READS | ACL_WRITES : 0;
    size_t at = rule.data[0] == '%';
    for (; at < rule.size && rule.data[at] != '~'; at++) {
        uint8_t bit = toupper(rule.data[at]) == 'R' ? ACL_READS : toupper(rule.data[at]) == 'W' ? ACL_WRITES : 0;
        if (bit == 0 || (access & bit) != 0) return SYNTAX_ERROR;
        access |= bit;
    }
    return access == 0 ? SYNTAX_ERROR : add_pattern(r, &s->keys, from(rule, at + (at < rule.size)), access);
}

static const char *set_databases(struct acl_selector *s, struct kv_slice list)
{
    s->databases = 0;
    for (size_t start = 0, end; start <= list.size; start = end + 1) {
        int64_t number;
        for (end = start; end < list.size && list.data[end] != ',';) end++;
        if (!kv_parse_i64(kv_slice(list.data + start, end - start), &number)) return SYNTAX_ERROR;
        if (number < 0 || number >= ACL_DATABASES) return "The provided database ID is out of range";
        s->databases |= UINT32_C(1) << number;
    }
    return nullptr;
}

/* ---- commands ---- */

static void set_allowed(struct acl_selector *s, size_t index, bool allows)
{
    uint64_t bit = UINT64_C(1) << index % 64;
    s->allowed[index / 64] = allows ? s->allowed[index / 64] | bit : s->allowed[index / 64] & ~bit;
    acl_each(struct acl_command_rule, rule, s->commands) if (rule->first_arg_of == index) rule->first_arg_of = 0;
}

/* Records the rule in place of all earlier ones about the same name or its subcommands. */
static const char *record(struct acl_rules *r, struct acl_selector *s, struct acl_command_rule rule)
{
    uint8_t *name = kv_arena_alloc(&r->texts, rule.name.size);
    if (name == nullptr) return NO_MEMORY;
    for (size_t i = 0; i < rule.name.size; i++) name[i] = (uint8_t)tolower(rule.name.data[i]);
    rule.name.data = name;
    size_t kept = 0, size = rule.name.size;
    acl_each(struct acl_command_rule, old, s->commands)
    {
        bool begins_alike = old->name.size >= size && memcmp(old->name.data, name, size) == 0;
        if (!begins_alike || (old->name.size > size && old->name.data[size] != '|'))
            ((struct acl_command_rule *)(void *)s->commands.data)[kept++] = *old;
    }
    s->commands.size = kept * sizeof rule;
    kv_buf_append(&s->commands, &rule, sizeof rule);
    return s->commands.failed ? NO_MEMORY : nullptr;
}

static const char *add_category(struct acl_rules *r, struct acl_selector *s, struct acl_command_rule rule)
{
    if (acl_word_is(rule.name, "@all")) {
        memset(s->allowed, rule.allows ? 0xFF : 0, sizeof s->allowed);
        s->begins_with_all = rule.allows;
        kv_buf_clear(&s->commands);
        return nullptr;
    }
    enum acl_category category = acl_category_find(from(rule.name, 1));
    if (category == ACL_CATEGORY_COUNT) return UNKNOWN_NAME;
    for (size_t i = 0; i < ACL_COMMANDS_MAX; i++)
        if ((acl_commands[i].categories >> category & 1) != 0) set_allowed(s, i, rule.allows);
    return record(r, s, rule);
}

static const char *add_command(struct acl_rules *r, struct acl_selector *s, struct acl_command_rule rule)
{
    const uint8_t *bar = memchr(rule.name.data, '|', rule.name.size);
    size_t size = bar == nullptr ? rule.name.size : (size_t)(bar - rule.name.data);
    const struct acl_command *c = acl_command_find(kv_slice(rule.name.data, size));
    if (c == nullptr) return UNKNOWN_NAME;
    if (bar != nullptr) {
        struct kv_slice rest = from(rule.name, size + 1);
        if (rest.size == 0 && rule.allows) return SYNTAX_ERROR;
        if (c->subcommand_count == 0 && rule.allows && memchr(rest.data, '|', rest.size) == nullptr) {
            rule.first_arg_of = (uint16_t)(c - acl_commands);
            return record(r, s, rule);
        }
        const uint8_t *second = rule.allows && rest.size > 0 ? memchr(rest.data, '|', rest.size) : nullptr;
        if (second != nullptr) rest.size = (size_t)(second - rest.data);
        c = acl_subcommand(c, &rest, 1);
        if (c->parent == 0) return UNKNOWN_NAME;
        if (second != nullptr) return "Allowing first-arg of a subcommand is not supported";
    }
    /* RESTORE-ASKING is judged as RESTORE, so a rule about that name alone must not allow or forbid both. */
    if (acl_word_is(rule.name, c->name)) set_allowed(s, (size_t)(c - acl_commands), rule.allows);
    for (size_t i = 0; i < c->subcommand_count; i++) set_allowed(s, c->first_subcommand + i, rule.allows);
    return record(r, s, rule);
}

/* ---- selectors ---- */

static const char *selector_apply(struct acl_rules *r, struct acl_selector *s, struct kv_slice rule)
{
    if (acl_word_is(rule, "allcommands")) rule = kv_str("+@all");
    if (acl_word_is(rule, "nocommands")) rule = kv_str("-@all");
    if (has_blank(rule)) return SYNTAX_ERROR;
    if (acl_word_is(rule, "allkeys") || acl_word_is(rule, "~*") || acl_word_is(rule, "resetkeys")) {
        s->has_all_keys = !acl_word_is(rule, "resetkeys");
        kv_buf_clear(&s->keys);
    } else if (acl_word_is(rule, "allchannels") || acl_word_is(rule, "&*") || acl_word_is(rule, "resetchannels")) {
        s->has_all_channels = !acl_word_is(rule, "resetchannels");
        kv_buf_clear(&s->channels);
    } else if (acl_word_is(rule, "alldbs")) {
        s->databases = ACL_ALL_DATABASES;
    } else if (acl_word_is(rule, "resetdbs")) {
        r->names_databases = true;
        s->databases = 0;
    } else if (rule.size >= 3 && acl_word_is(kv_slice(rule.data, 3), "db=")) {
        r->names_databases = true;
        return set_databases(s, from(rule, 3));
    } else if (rule.data[0] == '~' || rule.data[0] == '%') {
        return add_key_pattern(r, s, rule);
    } else if (rule.data[0] == '&') {
        if (s->has_all_channels) return AFTER_STAR("allchannels", "resetchannels", "channels");
        return add_pattern(r, &s->channels, from(rule, 1), 0);
    } else if (rule.data[0] == '+' || rule.data[0] == '-') {
        struct acl_command_rule command = {from(rule, 1), .allows = rule.data[0] == '+'};
        return rule.size > 1 && rule.data[1] == '@' ? add_category(r, s, command) : add_command(r, s, command);
    } else {
        return SYNTAX_ERROR;
    }
    return nullptr;
}

static const char *add_selector(struct acl_rules *r, struct kv_slice words)
{
    kv_buf_append(&r->selectors, &(struct acl_selector){.databases = ACL_ALL_DATABASES}, sizeof(struct acl_selector));
    if (r->selectors.failed) return NO_MEMORY;
    struct acl_selector *s = (struct acl_selector *)(void *)(r->selectors.data + r->selectors.size) - 1;
    const char *why = nullptr;
    for (struct kv_slice word; why == nullptr && acl_word_next(&words, &word);) why = selector_apply(r, s, word);
    return why;
}

static void keep_selectors(struct acl_rules *r, size_t count)
{
    for (; r->selectors.size > count * sizeof(struct acl_selector); r->selectors.size -= sizeof(struct acl_selector)) {
        struct acl_selector *s = (struct acl_selector *)(void *)(r->selectors.data + r->selectors.size) - 1;
        kv_buf_free(&s->keys);
        kv_buf_free(&s->channels);
        kv_buf_free(&s->commands);
    }
}

const char *acl_rules_apply(struct acl_rules *r, struct kv_slice rule)
{
    if (r->selectors.size == 0 && add_selector(r, kv_str("")) != nullptr) return NO_MEMORY;
    if (rule.size == 0) return nullptr;
    if (rule.data[0] == '(' && rule.data[rule.size - 1] == ')')
        return add_selector(r, kv_slice(rule.data + 1, rule.size - 2));
    if (!acl_word_is(rule, "clearselectors")) return selector_apply(r, (void *)r->selectors.data, rule);
    keep_selectors(r, 1);
    return nullptr;
}

void acl_rules_free(struct acl_rules *r)
{
    keep_selectors(r, 0);
    kv_buf_free(&r->selectors);
    kv_arena_free(&r->texts);
    *r = (struct acl_rules){};
}

/* ---- text ---- */

static void put_patterns(const struct kv_buf *list, struct kv_buf *out)
{
    static const char *const signs[] = {"&", "%R~", "%W~", "~"}; /* The index is the access. */
    acl_each(struct acl_pattern, p, *list)
    {
        if ((void *)p != list->data) kv_buf_append_u8(out, ' ');
        kv_buf_append_text(out, signs[p->access]);
        kv_buf_append_slice(out, p->text);
    }
}

void acl_selector_describe(const struct acl_selector *s, enum acl_part part, struct kv_buf *out)
{
    const char *separator = "db=";
    switch (part) {
    case ACL_PART_COMMANDS:
        kv_buf_append_text(out, s->begins_with_all ? "+@all" : "-@all");
        acl_each(struct acl_command_rule, rule, s->commands)
        {
            kv_buf_append_text(out, rule->allows ? " +" : " -");
            kv_buf_append_slice(out, rule->name);
        }
        break;
    case ACL_PART_KEYS:
        if (s->has_all_keys) kv_buf_append_text(out, "~*");
        put_patterns(&s->keys, out);
        break;
    case ACL_PART_CHANNELS:
        if (s->has_all_channels) kv_buf_append_text(out, "&*");
        put_patterns(&s->channels, out);
        break;
    case ACL_PART_DATABASES:
        if (s->databases == ACL_ALL_DATABASES) kv_buf_append_text(out, "alldbs");
        for (int number = 0; s->databases != ACL_ALL_DATABASES && number < ACL_DATABASES; number++) {
            if ((s->databases >> number & 1) == 0) continue;
            kv_buf_printf(out, "%s%d", separator, number);
            separator = ",";
        }
        break;
    case ACL_PART_COUNT: break;
    }
}

static void put_selector(const struct acl_selector *s, struct kv_buf *out)
{
    acl_selector_describe(s, ACL_PART_KEYS, out);
    if (s->has_all_keys || s->keys.size > 0) kv_buf_append_u8(out, ' ');
    if (!s->has_all_channels) kv_buf_append_text(out, s->channels.size > 0 ? "resetchannels " : "resetchannels");
    acl_selector_describe(s, ACL_PART_CHANNELS, out);
    kv_buf_append_text(out, s->databases == 0 ? " resetdbs" : " ");
    acl_selector_describe(s, ACL_PART_DATABASES, out);
    kv_buf_append_u8(out, ' ');
    acl_selector_describe(s, ACL_PART_COMMANDS, out);
}

static void put_selectors(const struct acl_rules *r, const char *before, const char *after, struct kv_buf *out)
{
    acl_each(struct acl_selector, s, r->selectors)
    {
        bool is_root = (void *)s == r->selectors.data;
        kv_buf_append_text(out, is_root ? "" : before);
        put_selector(s, out);
        kv_buf_append_text(out, is_root ? "" : after);
    }
}

void acl_rules_describe(const struct acl_rules *r, struct kv_buf *out)
{
    put_selectors(r, " (", ")", out);
}

void acl_rules_store(const struct acl_rules *r, struct kv_buf *out)
{
    struct kv_buf text = {};
    put_selectors(r, "\n", "", &text);
    kv_base64_encode(out, kv_buf_slice(&text));
    out->failed |= text.failed;
    kv_buf_free(&text);
}

bool acl_rules_load(struct acl_rules *r, const char *stored)
{
    if (stored == nullptr) return add_selector(r, kv_str(ACL_RULES_UNRESTRICTED)) == nullptr;
    struct kv_buf text = {};
    bool is_loaded = kv_base64_decode(&text, kv_str(stored)) && !text.failed;
    for (size_t start = 0, end; is_loaded && start < text.size; start = end + 1) {
        for (end = start; end < text.size && text.data[end] != '\n';) end++;
        is_loaded = add_selector(r, kv_slice(text.data + start, end - start)) == nullptr;
    }
    kv_buf_free(&text);
    if (!is_loaded) acl_rules_free(r);
    return is_loaded;
}
