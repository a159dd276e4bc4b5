#include "server/core/access_table.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/key.h"
#include "client/base/text.h"
#include "server/core/access_bulk.h"

static const struct {
    const char *word;
    uint32_t key_words, words;
} kinds[ACCESS_KIND_COUNT] = {
#define X(kind, word, key, words) {word, key, words},
    ACCESS_KINDS(X)
#undef X
};

const char *access_right_text(enum access_right right)
{
    switch (right) {
    case RIGHT_NONE: return "none";
    case RIGHT_READ: return "read";
    case RIGHT_WRITE: return "write";
    case RIGHT_ADMIN: return "admin";
    }
    return "unknown";
}

enum access_right access_right_parse(const char *text)
{
    for (int right = RIGHT_READ; right <= RIGHT_ADMIN; right++)
        if (strcmp(text, access_right_text((enum access_right)right)) == 0) return (enum access_right)right;
    return RIGHT_NONE;
}

/* Orders a row against a key, which may end early with a NULL word. */
static int compare(const struct access_row *row, const struct access_row *key)
{
    if (row->kind != key->kind) return row->kind < key->kind ? -1 : 1;
    for (uint32_t i = 0; i < kinds[row->kind].key_words && key->words[i] != NULL; i++) {
        assert(row->words[i] != nullptr);
        int order = strcmp(row->words[i], key->words[i]);
        if (order != 0) return order;
    }
    return 0;
}

static uint32_t lower_bound(const struct access_table *t, const struct access_row *key)
{
    uint32_t low = 0, high = t->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (compare(&t->rows[middle], key) < 0) low = middle + 1;
        else high = middle;
    }
    return low;
}

const struct access_row *access_table_find(const struct access_table *t, enum access_kind kind, const char *first,
                                           const char *second)
{
    struct access_row key = {kind, {first, second}};
    uint32_t at = lower_bound(t, &key);
    return at < t->count && compare(&t->rows[at], &key) == 0 ? &t->rows[at] : NULL;
}

const struct access_row *access_table_next(const struct access_table *t, const struct access_row *row,
                                           const char *first)
{
    struct access_row key = {row->kind, {first}};
    return row + 1 < t->rows + t->count && compare(row + 1, &key) == 0 ? row + 1 : NULL;
}

const struct access_row *access_table_attribute(const struct access_table *t, const char *prefix, const char *user)
{
    static_assert(ACCESS_ATTRIBUTE_BYTES >= sizeof ACCESS_OLD_PASSWORD + KV_NAME_BYTES_MAX, "the longest prefix fits");
    char name[ACCESS_ATTRIBUTE_BYTES];
    if (strlen(prefix) + strlen(user) >= sizeof name) return nullptr;
    stpcpy(stpcpy(name, prefix), user);
    return access_table_find(t, ACCESS_ROW_SETTING, name, nullptr);
}

const char *access_row_user(const struct access_row *row)
{
    const char *slash = row->kind == ACCESS_ROW_SETTING ? strchr(row->words[0], '/') : NULL;
    if (slash != NULL) return slash + 1;
    if (row->kind == ACCESS_ROW_KEY) return row->words[1];
    bool has_user = row->kind == ACCESS_ROW_USER || row->kind == ACCESS_ROW_GRANT || row->kind == ACCESS_ROW_LIMIT;
    return has_user ? row->words[0] : NULL;
}

bool access_row_describes(const struct access_row *row, const char *user)
{
    const char *owner = access_row_user(row);
    return owner != nullptr && row->kind != ACCESS_ROW_LIMIT && strcmp(owner, user) == 0;
}

const struct access_row *access_table_next_of_user(const struct access_table *t, const struct access_row *row,
                                                   const char *user)
{
    for (uint32_t at = row == nullptr ? 0 : (uint32_t)(row - t->rows) + 1; at < t->count;) {
        enum access_kind kind = t->rows[at].kind;
        if (access_row_describes(&t->rows[at], user)) return &t->rows[at];
        if (kind == ACCESS_ROW_KEY || kind == ACCESS_ROW_SETTING) { /* These are not sorted by their user. */
            at++;
            continue;
        }
        bool is_ahead = (kind == ACCESS_ROW_USER || kind == ACCESS_ROW_GRANT) && strcmp(t->rows[at].words[0], user) < 0;
        at = lower_bound(t, is_ahead ? &(struct access_row){kind, {user}} : &(struct access_row){.kind = kind + 1});
    }
    return nullptr;
}

/* The starting keyspace counts by its effect, because the same one may be recorded or implied. */
uint64_t access_table_fingerprint(const struct access_table *t, const char *user)
{
    const struct access_row *start = access_table_attribute(t, ACCESS_START, user);
    const struct access_row *own_zero = access_table_attribute(t, ACCESS_OWN_ZERO, user);
    uint64_t hash = kv_hash64(kv_str(access_table_start(t, user)), access_table_has_own_zero(t, user));
    for (const struct access_row *row = nullptr; (row = access_table_next_of_user(t, row, user)) != nullptr;) {
        if (row == start || row == own_zero) continue;
        for (uint32_t i = 0; i < kinds[row->kind].words; i++) hash = kv_hash64(kv_str(row->words[i]), hash);
    }
    return hash;
}

const char *access_table_rules(const struct access_table *t, const char *user)
{
    const struct access_row *row = access_table_attribute(t, ACCESS_RULES, user);
    return row == nullptr ? nullptr : row->words[1];
}

enum access_right access_table_right(const struct access_table *t, const char *user, const char *keyspace)
{
    const struct access_row *all = access_table_find(t, ACCESS_ROW_GRANT, user, ACCESS_ALL);
    const struct access_row *one = access_table_find(t, ACCESS_ROW_GRANT, user, keyspace);
    enum access_right everywhere = all == nullptr ? RIGHT_NONE : access_right_parse(all->words[2]);
    enum access_right here = one == nullptr ? RIGHT_NONE : access_right_parse(one->words[2]);
    return here > everywhere ? here : everywhere;
}

static bool is_anonymous(const struct access_table *t, const char *user)
{
    const struct access_row *row = access_table_find(t, ACCESS_ROW_USER, user, NULL);
    return row != NULL && strcmp(row->words[1], ACCESS_NO_PASSWORD) == 0 && strcmp(user, "default") == 0;
}

static bool may_use_default(const struct access_table *t, const char *user)
{
    return access_table_find(t, ACCESS_ROW_GRANT, user, ACCESS_ALL) != NULL ||
           access_table_find(t, ACCESS_ROW_GRANT, user, "default") != NULL;
}

const char *access_table_start_implied(const struct access_table *t, const char *user)
{
    const struct access_row *first = access_table_find(t, ACCESS_ROW_GRANT, user, NULL);
    return first == NULL || may_use_default(t, user) || is_anonymous(t, user) ? "default" : first->words[1];
}

const char *access_table_start(const struct access_table *t, const char *user)
{
    const struct access_row *start = access_table_attribute(t, ACCESS_START, user);
    return start != NULL && !is_anonymous(t, user) ? start->words[1] : access_table_start_implied(t, user);
}

bool access_table_has_own_zero(const struct access_table *t, const char *user)
{
    return strcmp(access_table_start(t, user), "default") != 0 &&
           (access_table_attribute(t, ACCESS_OWN_ZERO, user) != nullptr || !may_use_default(t, user));
}

const char *access_table_next_name(const struct access_table *t, const char *prefix, uint32_t *cursor)
{
    uint32_t at = *cursor != 0 ? *cursor : lower_bound(t, &(struct access_row){ACCESS_ROW_SETTING, {prefix}});
    if (at == t->count || t->rows[at].kind != ACCESS_ROW_SETTING) return nullptr;
    *cursor = at + 1;
    const char *setting = t->rows[at].words[0];
    return strncmp(setting, prefix, strlen(prefix)) == 0 ? setting + strlen(prefix) : nullptr;
}

/* A slash would make the setting a user's attribute, and a comma separates the fields of INFO. */
bool access_is_master_name(struct kv_slice name)
{
    for (size_t i = 0; i < name.size; i++)
        if (name.data[i] <= ' ' || name.data[i] > '~' || name.data[i] == '/' || name.data[i] == ',') return false;
    return name.size > 0 && name.size <= ACCESS_MASTER_BYTES_MAX;
}

bool access_table_put(struct access_table *t, struct access_row row)
{
    bool is_last = t->count == 0 || compare(&t->rows[t->count - 1], &row) < 0; /* A parsed table arrives in order. */
    uint32_t at = is_last ? t->count : lower_bound(t, &row);
    if (at == t->count || compare(&t->rows[at], &row) != 0) {
        if (t->count == t->capacity) {
            uint32_t capacity = t->capacity == 0 ? 16 : 2 * t->capacity;
            struct access_row *rows = realloc(t->rows, capacity * sizeof *rows);
            if (rows == NULL) return false;
            t->rows = rows;
            t->capacity = capacity;
        }
        memmove(&t->rows[at + 1], &t->rows[at], (t->count - at) * sizeof row);
        t->count++;
    }
    t->rows[at] = row;
    return true;
}

bool access_table_merge(struct access_table *t, const struct access_table *more)
{
    uint32_t capacity = t->count + more->count + 1, count = 0;
    struct access_row *rows = malloc(capacity * sizeof *rows);
    if (rows == nullptr) return false;
    for (uint32_t i = 0, k = 0; i < t->count || k < more->count;) {
        int order = i == t->count ? 1 : k == more->count ? -1 : compare(&t->rows[i], &more->rows[k]);
        rows[count++] = order < 0 ? t->rows[i] : more->rows[k++];
        i += order <= 0;
    }
    free(t->rows);
    t->rows = rows;
    t->count = count;
    t->capacity = capacity;
    return true;
}

void access_table_remove(struct access_table *t, const struct access_row *row)
{
    size_t at = (size_t)(row - t->rows);
    assert(at < t->count);
    t->count--;
    memmove(&t->rows[at], &t->rows[at + 1], (t->count - at) * sizeof *row);
}

uint32_t access_table_remove_where(struct access_table *t, enum access_kind kind, uint32_t at, const char *word)
{
    uint32_t kept = 0, before = t->count;
    assert(at < kinds[kind].words);
    for (uint32_t i = 0; i < before; i++)
        if (t->rows[i].kind != kind || strcmp(t->rows[i].words[at], word) != 0) t->rows[kept++] = t->rows[i];
    t->count = kept;
    return before - kept;
}

void access_table_remove_transient(struct access_table *t)
{
    for (uint32_t i = t->count; i-- > 0;) {
        if (t->rows[i].kind != ACCESS_ROW_SETTING) continue;
        const char *name = t->rows[i].words[0];
        if (strcmp(name, ACCESS_ROLE) == 0 || strncmp(name, ACCESS_RESTART, strlen(ACCESS_RESTART)) == 0 ||
            strncmp(name, ACCESS_STANDBY_KEY, strlen(ACCESS_STANDBY_KEY)) == 0)
            access_table_remove(t, &t->rows[i]);
    }
}

void access_table_remove_user(struct access_table *t, const char *user)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < t->count; i++) {
        const char *owner = access_row_user(&t->rows[i]);
        if (owner == NULL || strcmp(owner, user) != 0) t->rows[kept++] = t->rows[i];
    }
    t->count = kept;
}

/* Does what strsep() does, but faster, because there is only one separator to look for. */
static char *cut(char **rest, char separator)
{
    char *first = *rest, *end = first == nullptr ? nullptr : strchr(first, separator);
    if (end != nullptr) *end++ = '\0';
    *rest = end;
    return first;
}

/* Cuts `line` into words in place. */
static bool row_parse(char *line, struct access_row *out)
{
    const char *first = cut(&line, ' ');
    uint32_t kind = 0;
    while (kind < ACCESS_KIND_COUNT && strcmp(kinds[kind].word, first) != 0) kind++;
    if (kind == ACCESS_KIND_COUNT) return false;
    *out = (struct access_row){.kind = (enum access_kind)kind};
    for (uint32_t i = 0; i < kinds[kind].words; i++) {
        out->words[i] = cut(&line, ' ');
        if (out->words[i] == NULL || out->words[i][0] == '\0') return false;
    }
    return line == NULL;
}

bool access_table_version(struct kv_slice text, uint64_t *out)
{
    struct kv_slice head = kv_str("version ");
    if (text.size < head.size || memcmp(text.data, head.data, head.size) != 0) return false;
    const uint8_t *digits = text.data + head.size, *end = memchr(digits, '\n', text.size - head.size);
    return end != nullptr && kv_parse_u64(kv_slice(digits, (size_t)(end - digits)), out);
}

static enum kv_err rows_parse(struct access_table *t)
{
    char *rest = t->text, *line;
    (void)cut(&rest, '\n'); /* The caller has read the version. */
    while ((line = cut(&rest, '\n')) != NULL) {
        struct access_row row;
        if (!row_parse(line, &row) || (t->count > 0 && compare(&t->rows[t->count - 1], &row) >= 0)) return KV_MALFORMED;
        if (!access_table_put(t, row)) return KV_NO_MEMORY;
    }
    return KV_OK;
}

enum kv_err access_table_parse(struct kv_slice text, struct access_table *out)
{
    *out = (struct access_table){0};
    if (text.size == 0) return KV_OK;
    if (text.size > ACCESS_TABLE_BYTES_MAX) return KV_TOO_BIG;
    if (text.data[text.size - 1] != '\n') return KV_MALFORMED;
    uint8_t has_bad_byte = 0; /* The loop has no branch, so the compiler can check many bytes at once. */
    for (size_t i = 0; i < text.size; i++)
        has_bad_byte |= (uint8_t)((text.data[i] > '~') | ((text.data[i] < ' ') & (text.data[i] != '\n')));
    uint64_t version;
    if (has_bad_byte != 0 || !access_table_version(text, &version)) return KV_MALFORMED;
    out->version = version;
    out->text = strndup((const char *)text.data, text.size - 1);
    enum kv_err err = out->text == NULL ? KV_NO_MEMORY : rows_parse(out);
    if (err != KV_OK) access_table_free(out);
    return err;
}

void access_table_encode(const struct access_table *t, struct kv_buf *out)
{
    kv_buf_printf(out, "version %" PRIu64 "\n", t->version);
    for (uint32_t i = 0; i < t->count; i++) {
        const struct access_row *row = &t->rows[i];
        kv_buf_append_text(out, kinds[row->kind].word);
        for (uint32_t k = 0; k < kinds[row->kind].words; k++) {
            kv_buf_append_u8(out, ' ');
            kv_buf_append_text(out, row->words[k]);
        }
        kv_buf_append_u8(out, '\n');
    }
}

void access_table_free(struct access_table *t)
{
    free(t->rows);
    free(t->text);
    *t = (struct access_table){0};
}
