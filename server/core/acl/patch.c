#include "server/core/acl/patch.h"

#include <sodium.h>
#include <stdio.h>

#include "client/base/text.h"
#include "server/core/access_bulk.h"
#include "server/core/acl/rules.h"
#include "server/core/users.h"

enum { PASSWORDS_MAX = 2, PASSWORD_RULES_MAX = 8, PASSWORD_BYTES_MAX = 512, INPUT_BYTES_MAX = 4 * ACL_RULES_BYTES_MAX };

void acl_patch_free(struct acl_patch *p)
{
    access_table_free(&p->table);
    kv_buf_free(&p->args);
    kv_arena_free(&p->words);
    *p = (struct acl_patch){};
}

static const char *keep(struct acl_patch *p, const char *word)
{
    const char *copy = (const char *)kv_arena_copy(&p->words, kv_slice(word, strlen(word) + 1)).data;
    p->has_failed |= copy == nullptr;
    return copy != nullptr ? copy : "-";
}

void acl_patch_put(struct acl_patch *p, struct access_row row)
{
    for (size_t i = 0; i < ACCESS_WORDS_MAX && row.words[i] != nullptr; i++) row.words[i] = keep(p, row.words[i]);
    p->has_failed |= !access_table_put(&p->table, row);
}

bool acl_patch_begin_user(struct acl_patch *p, const struct access_table *t, const char *user)
{
    struct kv_slice verb = kv_str(ACCESS_REPLACE_USERS), name = kv_str(keep(p, user));
    if (p->args.size == 0) kv_buf_append(&p->args, &verb, sizeof verb);
    acl_each(struct kv_slice, other,
             p->args) if ((void *)other != p->args.data && kv_slice_eq(*other, name)) return false;
    kv_buf_append(&p->args, &name, sizeof name);
    p->table.version += access_table_fingerprint(t, user);
    for (const struct access_row *row = nullptr; (row = access_table_next_of_user(t, row, user)) != nullptr;)
        acl_patch_put(p, *row);
    return true;
}

void acl_patch_attribute(struct acl_patch *p, const char *prefix, const char *user, const char *value)
{
    char name[ACCESS_ATTRIBUTE_BYTES];
    const struct access_row *old = access_table_attribute(&p->table, prefix, user);
    (void)snprintf(name, sizeof name, "%s%s", prefix, user);
    if (value != nullptr) acl_patch_put(p, (struct access_row){ACCESS_ROW_SETTING, {name, value}});
    else if (old != nullptr) access_table_remove(&p->table, old);
}

void acl_patch_grant_databases(struct acl_patch *p, const char *user)
{
    for (int number = 0; number < ACL_DATABASES; number++) {
        char keyspace[16] = "default";
        if (number != 0) (void)snprintf(keyspace, sizeof keyspace, "db%d", number);
        acl_patch_put(p, (struct access_row){ACCESS_ROW_GRANT, {user, keyspace, "write"}});
    }
}

const struct kv_slice *acl_patch_finish(struct acl_patch *p, uint32_t *count)
{
    struct kv_buf text = {};
    assert(!p->skips_hashing && (p->args.size > 0 || p->args.failed));
    access_table_encode(&p->table, &text);
    struct kv_slice kept = kv_arena_copy(&p->words, kv_buf_slice(&text));
    kv_buf_append(&p->args, &kept, sizeof kept);
    p->has_failed |= text.failed || kept.data == nullptr || p->args.failed;
    kv_buf_free(&text);
    *count = (uint32_t)(p->args.size / sizeof kept);
    return p->has_failed ? nullptr : (const void *)p->args.data;
}

/* ---- ACL SETUSER ---- */

struct account {
    struct acl_patch *patch;
    struct acl_rules rules;
    bool is_off, takes_any_password;
    /* The hashes stand oldest first. A removed password stays here as invalid, so adding it again keeps its hash. */
    struct {
        const char *line;
        bool is_valid;
    } passwords[PASSWORDS_MAX + PASSWORD_RULES_MAX];
    uint32_t password_count, password_rule_count;
};

static void know_password(struct account *a, const char *line)
{
    a->passwords[a->password_count].line = line;
    a->passwords[a->password_count++].is_valid = true;
}

static void drop_passwords(struct account *a, bool takes_any)
{
    for (uint32_t i = 0; i < a->password_count; i++) a->passwords[i].is_valid = false;
    a->takes_any_password = takes_any;
}

static bool is_digest(struct kv_slice text, uint8_t digest[PASSWD_DIGEST_BYTES])
{
    for (size_t i = 0; i < text.size; i++)
        if (text.data[i] >= 'A' && text.data[i] <= 'F') return false;
    return kv_hex_decode(text, digest, PASSWD_DIGEST_BYTES);
}

/* The rule is one of >password, <password, #digest and !digest. */
static const char *apply_password(struct account *a, struct kv_slice rule)
{
    struct kv_slice text = kv_slice(rule.data + 1, rule.size - 1);
    bool is_plain = rule.data[0] == '>' || rule.data[0] == '<', adds = rule.data[0] == '>' || rule.data[0] == '#';
    uint8_t digest[PASSWD_DIGEST_BYTES];
    char line[PASSWD_LINE_BYTES] = "$";
    if (is_plain && text.size > PASSWORD_BYTES_MAX) return "A password has at most 512 bytes";
    if (is_plain) crypto_hash_sha256(digest, text.data, text.size);
    else if (!is_digest(text, digest))
        return "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters";
    if (a->password_rule_count++ == PASSWORD_RULES_MAX) return "One change can name at most 8 passwords";
    if (adds) a->takes_any_password = false;
    for (uint32_t i = 0; i < a->password_count && !a->patch->skips_hashing; i++) {
        const char *known = a->passwords[i].line;
        enum kv_err err = is_plain ? passwd_check(known, text) : passwd_check_digest(known, digest);
        if (err == KV_NO_MEMORY) return "Out of memory";
        if (err != KV_OK || (!adds && !a->passwords[i].is_valid)) continue;
        a->passwords[i].is_valid = adds;
        return nullptr;
    }
    if (!adds) return "The password you are trying to remove from the user does not exist";
    bool wraps = !is_plain || !a->patch->avoids_wrapping;
    if (!a->patch->skips_hashing && (wraps ? passwd_wrap(digest, line) : passwd_make(text, line)) != KV_OK)
        return "Out of memory";
    know_password(a, keep(a->patch, line));
    return nullptr;
}

static bool names_password(struct kv_slice rule)
{
    return rule.size > 0 && memchr("><#!", rule.data[0], 4) != nullptr;
}

static const char *apply(struct account *a, struct kv_slice rule)
{
    if (names_password(rule)) return apply_password(a, rule);
    if (acl_word_is(rule, "on") || acl_word_is(rule, "off")) {
        a->is_off = acl_word_is(rule, "off");
    } else if (acl_word_is(rule, "nopass") || acl_word_is(rule, "resetpass")) {
        drop_passwords(a, acl_word_is(rule, "nopass"));
    } else if (acl_word_is(rule, "reset")) {
        drop_passwords(a, false);
        a->is_off = true;
        acl_rules_free(&a->rules);
        return acl_rules_apply(&a->rules, kv_str(""));
    } else if (!acl_word_is(rule, "sanitize-payload") && !acl_word_is(rule, "skip-sanitize-payload")) {
        return acl_rules_apply(&a->rules, rule); /* RESTORE always checks its payload, so those two do nothing. */
    }
    return nullptr;
}

/* A selector may be spread over several arguments. */
static bool apply_all(struct account *a, const struct kv_slice *rules, uint32_t count, struct kv_buf *why)
{
    struct kv_buf joined = {};
    const char *error = nullptr;
    for (uint32_t i = 0; i < count && error == nullptr; i++) {
        struct kv_slice rule = rules[i], first = rule;
        kv_buf_clear(&joined);
        while (rule.size > 0 && rule.data[0] == '(' && rule.data[rule.size - 1] != ')' && error == nullptr) {
            if (joined.size == 0) kv_buf_append_slice(&joined, first);
            if (++i == count) error = "";
            else kv_buf_append_u8(&joined, ' '), kv_buf_append_slice(&joined, rules[i]);
            rule = kv_buf_slice(&joined);
        }
        if (error != nullptr) {
            kv_buf_printf(why, "Unmatched parenthesis in acl selector starting at '%.*s'.", (int)first.size,
                          first.data);
            break;
        }
        error = joined.failed ? "Out of memory" : apply(a, rule);
        bool is_secret = rule.size > 0 && (rule.data[0] == '>' || rule.data[0] == '<');
        if (error != nullptr)
            kv_buf_printf(why, "Error in ACL SETUSER modifier '%.*s%s': %s", is_secret ? 1 : (int)rule.size, rule.data,
                          is_secret ? "..." : "", error);
    }
    kv_buf_free(&joined);
    return error == nullptr;
}

static bool account_load(struct account *a, const char *user)
{
    const struct access_table *t = &a->patch->table;
    const struct access_row *row = access_table_find(t, ACCESS_ROW_USER, user, nullptr);
    const struct access_row *old = access_table_attribute(t, ACCESS_OLD_PASSWORD, user);
    if (row == nullptr) return apply(a, kv_str("reset")) == nullptr;
    a->is_off = access_table_attribute(t, ACCESS_OFF, user) != nullptr;
    a->takes_any_password = strcmp(row->words[1], ACCESS_NO_PASSWORD) == 0;
    if (old != nullptr) know_password(a, old->words[1]);
    if (row->words[1][0] == '$') know_password(a, row->words[1]);
    (void)acl_rules_load(&a->rules, access_table_rules(t, user)); /* Rules that do not load allow nothing. */
    return acl_rules_apply(&a->rules, kv_str("")) == nullptr;
}

static bool account_store(struct account *a, const char *user, struct kv_buf *why)
{
    const char *newest = nullptr, *old = nullptr;
    uint32_t count = 0;
    for (uint32_t i = 0; i < a->password_count; i++)
        if (a->passwords[i].is_valid) old = newest, newest = a->passwords[i].line, count++;
    struct kv_buf text = {}, stored = {};
    acl_rules_describe(&a->rules, &text);
    acl_rules_store(&a->rules, &stored);
    kv_buf_append_u8(&stored, '\0');
    if (count > PASSWORDS_MAX) kv_buf_printf(why, "A user has at most %d passwords", PASSWORDS_MAX);
    else if (text.size > ACL_RULES_BYTES_MAX) kv_buf_printf(why, "The rules of a user take at most 16 KiB");
    bool fits = count <= PASSWORDS_MAX && text.size <= ACL_RULES_BYTES_MAX;
    a->patch->has_failed |= text.failed || stored.failed;
    if (fits && !a->patch->has_failed) {
        bool is_unrestricted = kv_slice_eq(kv_buf_slice(&text), kv_str(ACL_RULES_UNRESTRICTED));
        if (newest == nullptr) newest = a->takes_any_password ? ACCESS_NO_PASSWORD : ACCESS_NO_LOGIN;
        acl_patch_put(a->patch, (struct access_row){ACCESS_ROW_USER, {user, newest}});
        acl_patch_attribute(a->patch, ACCESS_OLD_PASSWORD, user, old);
        acl_patch_attribute(a->patch, ACCESS_OFF, user, a->is_off ? "yes" : nullptr);
        acl_patch_attribute(a->patch, ACCESS_RULES, user, is_unrestricted ? nullptr : (const char *)stored.data);
    }
    kv_buf_free(&text);
    kv_buf_free(&stored);
    return fits;
}

bool acl_patch_set_user(struct acl_patch *p, const char *user, const struct kv_slice *rules, uint32_t count,
                        struct kv_buf *why)
{
    struct account a = {.patch = p};
    size_t input_bytes = count;
    for (uint32_t i = 0; i < count; i++) input_bytes += rules[i].size;
    if (input_bytes > INPUT_BYTES_MAX) {
        kv_buf_printf(why, "The rules of a user take at most 16 KiB");
        return false;
    }
    p->has_failed |= !account_load(&a, user);
    bool is_set = p->has_failed || (apply_all(&a, rules, count, why) && account_store(&a, user, why));
    if (is_set && p->has_failed) kv_buf_append_text(why, "Out of memory");
    acl_rules_free(&a.rules);
    return is_set && !p->has_failed;
}
