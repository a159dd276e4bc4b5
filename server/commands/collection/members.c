#include "server/commands/collection/members.h"

#include <assert.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/map.h"
#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/field_deadlines.h"
#include "server/commands/record_sort.h"
#include "server/commands/txn/txn_plan.h"

enum {
    HASH_BYTES = 4,
    /* Redis's defaults for its compact encodings. */
    COMPACT_COUNT_MAX = 512,
    COMPACT_ZSET_COUNT_MAX = 128, /* also of a numbered set */
    COMPACT_BYTES_MAX = 64,
    SAMPLE_ROWS = 16, /* a random member is one of so many neighbours, which evens out the gaps between hashes */
    FEW_MEMBERS = 64  /* are all read to choose among them */
};

void member_key_of_tag(struct collection *c, enum element_tag tag, struct kv_slice name, struct element_key *out)
{
    element_key_of(c, (uint8_t)tag, out);
    element_key_add_u32(out, kv_hash32(name, 0));
    element_key_add_name(out, name);
}

void member_key(struct collection *c, struct kv_slice name, struct element_key *out)
{
    member_key_of_tag(c, TAG_MEMBER, name, out);
}

bool member_get(struct collection *c, struct kv_slice name, struct kv_slice *payload)
{
    struct element_key key;
    member_key(c, name, &key);
    return element_get(c, &key, payload) && !field_is_hidden(c, name);
}

bool member_remove(struct collection *c, struct kv_slice name)
{
    struct element_key key;
    member_key(c, name, &key);
    if (!element_get(c, &key, NULL)) return false;
    uint64_t deadline_ms = fields_have_deadlines(c) ? field_deadline_get(c, name) : 0;
    if (deadline_ms != 0 && field_is_due(c, deadline_ms)) return false;
    if (deadline_ms != 0) field_deadline_move(c, name, deadline_ms, 0);
    element_delete(c, &key);
    c->head.count--;
    return true;
}

void member_weigh(struct collection *c, struct kv_slice name, struct kv_slice value)
{
    int64_t number;
    enum value_type form = head_form(c->type, c->flags);
    bool fits = form == VALUE_SET ? kv_parse_i64(name, &number)
                                  : name.size <= COMPACT_BYTES_MAX && value.size <= COMPACT_BYTES_MAX;
    if (!fits ||
        c->head.count > (c->type == VALUE_ZSET || form != c->type ? COMPACT_ZSET_COUNT_MAX : COMPACT_COUNT_MAX))
        c->flags |= COLLECTION_FLAG_LARGE;
}

struct kv_slice member_value(struct kv_slice payload)
{
    assert(payload.size >= MEMBER_SEQUENCE_BYTES);
    return kv_slice(payload.data + MEMBER_SEQUENCE_BYTES, payload.size - MEMBER_SEQUENCE_BYTES);
}

double member_score(struct kv_slice payload)
{
    assert(payload.size == MEMBER_SCORE_BYTES);
    uint64_t bits = le64_get(payload.data);
    double score;
    memcpy(&score, &bits, sizeof score);
    return score;
}

/* ---- listing ---- */

static void open_tag_at(struct element_cursor *cursor, struct collection *c, enum element_tag tag, uint32_t hash,
                        uint64_t expected)
{
    struct element_key start;
    element_key_of(c, (uint8_t)tag, &start);
    element_cursor_open(cursor, c, &start, false, expected);
    element_key_add_u32(&cursor->from, hash);
}

static void open_at(struct element_cursor *cursor, struct collection *c, uint32_t hash, uint64_t expected)
{
    open_tag_at(cursor, c, TAG_MEMBER, hash, expected);
    /* A compact hash is sorted by the numbers in its values, which are short. */
    cursor->needs_only_names = c->needs_only_names && (c->flags & COLLECTION_FLAG_LARGE) != 0 && exec_is_unlogged(c->x);
}

struct member member_of_element(struct element e)
{
    struct kv_slice name = element_take_name(&e, HASH_BYTES);
    return (struct member){name, e.payload};
}

static int integer_order(const void *a, const void *b)
{
    int64_t first = 0, second = 0;
    (void)kv_parse_i64(((const struct member *)a)->name, &first);
    (void)kv_parse_i64(((const struct member *)b)->name, &second);
    return (first > second) - (first < second);
}

static int sequence_order(const void *a, const void *b)
{
    uint32_t first = le32_get(((const struct member *)a)->payload.data);
    uint32_t second = le32_get(((const struct member *)b)->payload.data);
    return (first > second) - (first < second);
}

/* Members without a number come first: integers by their values, and then the others by their names. */
static int set_order(const void *a, const void *b)
{
    const struct member *first = a, *second = b;
    int64_t number;
    bool has_number[] = {first->payload.size >= MEMBER_SEQUENCE_BYTES, second->payload.size >= MEMBER_SEQUENCE_BYTES};
    if (has_number[0] || has_number[1])
        return has_number[0] == has_number[1] ? sequence_order(a, b) : has_number[0] - has_number[1];
    bool is_integer[] = {kv_parse_i64(first->name, &number), kv_parse_i64(second->name, &number)};
    if (is_integer[0] != is_integer[1]) return is_integer[1] - is_integer[0];
    return is_integer[0] ? integer_order(a, b) : kv_slice_cmp(first->name, second->name);
}

static int score_order(const void *a, const void *b)
{
    const struct member *first = a, *second = b;
    double left = member_score(first->payload), right = member_score(second->payload);
    if (left != right) return left < right ? -1 : 1;
    return kv_slice_cmp(first->name, second->name);
}

void members_sort_integers(struct members m)
{
    int64_t number;
    if (m.count < 2 || m.count > COMPACT_COUNT_MAX) return;
    for (size_t i = 0; i < m.count; i++)
        if (!kv_parse_i64(m.at[i].name, &number)) return;
    qsort(m.at, m.count, sizeof *m.at, integer_order);
}

static struct record_key name_key(const void *member)
{
    return (struct record_key){.text = ((const struct member *)member)->name};
}

void members_sort_by_name(struct members m)
{
    records_sort(m.at, m.count, sizeof *m.at, name_key);
}

void members_reverse(struct members m)
{
    for (size_t i = 0; i < m.count / 2; i++) {
        struct member swapped = m.at[i];
        m.at[i] = m.at[m.count - 1 - i];
        m.at[m.count - 1 - i] = swapped;
    }
}

/* The array is full whenever its count is a power of two. */
void members_append(struct exec *x, struct members *m, struct member added)
{
    if ((m->count & (m->count - 1)) == 0) {
        struct member *grown = collection_alloc(x, m->count == 0 ? 1 : 2 * m->count, sizeof *grown);
        if (grown == NULL) return;
        if (m->count > 0) memcpy(grown, m->at, m->count * sizeof *grown);
        m->at = grown;
    }
    m->at[m->count++] = added;
}

/* The rows of deadlines are in the order of the members, so one pass over both finds the due ones. */
static void drop_due(struct collection *c, struct members *all)
{
    struct element_cursor cursor;
    size_t kept = 0, at = 0;
    open_tag_at(&cursor, c, TAG_DEADLINE, 0, c->head.timed_count);
    for (struct element e; at < all->count && element_next(&cursor, &e);) {
        struct member timed = member_of_element(e);
        if (!field_is_due(c, le64_get(timed.payload.data))) continue;
        while (at < all->count && !kv_slice_eq(all->at[at].name, timed.name)) all->at[kept++] = all->at[at++];
        at++;
    }
    while (at < all->count) all->at[kept++] = all->at[at++];
    all->count = kept;
}

struct members members_all(struct collection *c)
{
    struct members all = {.at = collection_alloc(c->x, c->head.count, sizeof *all.at)};
    struct element_cursor cursor;
    open_at(&cursor, c, 0, c->head.count);
    for (struct element e; all.at != NULL && all.count < c->head.count && element_next(&cursor, &e);)
        all.at[all.count++] = member_of_element(e);
    if (all.count < c->head.count) element_missing(c);
    if (fields_have_deadlines(c) && fields_may_be_due(c)) drop_due(c, &all);
    if (!exec_is_running(c->x)) return (struct members){0};
    if ((c->flags & COLLECTION_FLAG_LARGE) != 0 || all.count < 2) return all;
    if (head_form(c->type, c->flags) == VALUE_SET) members_sort_integers(all);
    else if (c->type == VALUE_SET) qsort(all.at, all.count, sizeof *all.at, set_order);
    else qsort(all.at, all.count, sizeof *all.at, c->type == VALUE_HASH ? sequence_order : score_order);
    return all;
}

/* Only outside the log, and at sizes far below the limits of a command: it reads other rows than lookups do. */
void member_finder_open(struct member_finder *f, struct collection *c, const struct collection *source)
{
    enum { WALKED_MAX = 1 << 18 };
    f->c = c;
    f->is_walking = exec_is_unlogged(c->x) && (source->flags & COLLECTION_FLAG_LARGE) != 0 && !c->was_packed &&
                    c->head.count <= 3 * source->head.count && c->head.count <= WALKED_MAX;
    if (!f->is_walking) return;
    open_at(&f->cursor, c, 0, c->head.count);
    f->cursor.is_passing = true;
    f->has_ahead = element_next(&f->cursor, &f->ahead);
}

bool member_finder_get(struct member_finder *f, struct kv_slice name, struct kv_slice *payload)
{
    if (!f->is_walking || name.size > ELEMENT_NAME_BYTES) return member_get(f->c, name, payload);
    uint32_t hash = kv_hash32(name, 0);
    for (; f->has_ahead; f->has_ahead = element_next(&f->cursor, &f->ahead)) {
        struct kv_slice subkey = f->ahead.subkey;
        if (be32_get(subkey.data) < hash) continue;
        if (be32_get(subkey.data) > hash) break;
        int order = kv_slice_cmp(kv_slice(subkey.data + HASH_BYTES, subkey.size - HASH_BYTES), name);
        if (order == 0 && payload != NULL) *payload = f->ahead.payload;
        if (order >= 0) return order == 0;
    }
    return false;
}

uint64_t members_count_common(struct collection *const *sets, uint32_t count, uint64_t limit)
{
    struct element_cursor cursor;
    uint64_t common = 0, left = sets[0]->head.count;
    open_at(&cursor, sets[0], 0, limit < left ? limit : left);
    for (struct element e; common < limit && left > 0; left--) {
        if (!element_next(&cursor, &e)) return element_missing(sets[0]);
        struct kv_slice name = member_of_element(e).name;
        uint32_t k = 1;
        while (k < count && member_get(sets[k], name, NULL)) k++;
        common += k == count;
    }
    return common;
}

/* ---- adding to a set ---- */

static void put_numbered(struct collection *c, const struct element_key *key)
{
    uint8_t sequence[MEMBER_SEQUENCE_BYTES];
    le32_put(sequence, (uint32_t)c->head.next_sequence++);
    element_put(c, key, kv_slice(sequence, sizeof sequence), kv_slice(NULL, 0));
}

/* A set of integers gets another member. Rows stay as they are, but a pack is made anew in the other form. */
static void begin_numbers(struct collection *c)
{
    struct members all = {0};
    c->flags |= COLLECTION_FLAG_NUMBERED;
    if (!c->is_packed || !pack_draft_begin(&c->pack)) return;
    all.at = upkeep_alloc(c->x, (c->pack.count + 1) * sizeof *all.at);
    for (; all.at != NULL && all.count < c->pack.count; all.count++)
        all.at[all.count] = (struct member){.name = pack_draft_item(&c->pack, (uint32_t)all.count).name};
    members_sort_integers(all);
    c->pack = (struct pack_draft){.x = c->x, .stored.type = VALUE_HASH};
    for (size_t i = 0; i < all.count; i++) {
        struct element_key key;
        member_key(c, all.at[i].name, &key);
        put_numbered(c, &key);
    }
}

void member_add_to_set(struct collection *c, const struct element_key *key, struct kv_slice name, bool keeps_order)
{
    int64_t number;
    bool is_of_integers = (c->flags & (COLLECTION_FLAG_NUMBERED | COLLECTION_FLAG_LARGE)) == 0;
    bool stays_small = name.size <= COMPACT_BYTES_MAX && c->head.count < COMPACT_ZSET_COUNT_MAX;
    if (is_of_integers && stays_small && entry_has(c->x, ENTRY_LISTPACKS) && !kv_parse_i64(name, &number))
        begin_numbers(c);
    bool needs_number = c->is_packed || (keeps_order && (c->flags & COLLECTION_FLAG_LARGE) == 0);
    if ((c->flags & COLLECTION_FLAG_NUMBERED) != 0 && needs_number) put_numbered(c, key);
    else element_put(c, key, kv_slice(NULL, 0), kv_slice(NULL, 0));
    c->head.count++;
    member_weigh(c, name, kv_slice(NULL, 0));
}

void members_sort_for_set(struct members m)
{
    if (m.count < 2 || m.count > COMPACT_ZSET_COUNT_MAX) return;
    for (size_t i = 0; i < m.count; i++) m.at[i].payload.size = 0;
    qsort(m.at, m.count, sizeof *m.at, set_order);
}

/* ---- random members ---- */

static bool sample_one(struct collection *c, struct member *out)
{
    uint64_t dice = kv_random_next(&c->x->seed), left = 1 + (dice >> 32) % SAMPLE_ROWS;
    struct element_cursor cursor;
    struct element e = {0};
    for (int lap = 0; lap < 2 && left > 0; lap++) { /* behind the highest hash comes the lowest */
        open_at(&cursor, c, lap == 0 ? (uint32_t)dice : 0, left);
        while (left > 0 && element_next(&cursor, &e)) left--;
    }
    if (left > 0) return element_missing(c);
    *out = member_of_element(e);
    return true;
}

/* Names of the same 64-bit hash count as equal, which only makes it draw again. At a coordinator it draws on
 * past rows that are not fetched yet, so that one fetch brings those of all draws. */
static void sample_many(struct collection *c, struct members chosen, bool is_distinct)
{
    struct kv_map seen = {0};
    bool lacks_rows = false;
    for (size_t i = 0; i < chosen.count;) {
        bool is_drawn = sample_one(c, &chosen.at[i]);
        if (is_drawn && field_is_hidden(c, chosen.at[i].name)) continue;
        if (!is_drawn || !exec_is_running(c->x)) {
            if (c->x->failed != TXN_NOT_FETCHED) break;
            c->x->failed = KV_OK;
            lacks_rows = true;
            i++;
            continue;
        }
        uint64_t hash = kv_hash64(chosen.at[i].name, 0);
        if (is_distinct && kv_map_get(&seen, hash) != NULL) continue;
        if (is_distinct && !kv_map_put(&seen, hash, c)) c->x->failed = KV_NO_MEMORY;
        i++;
    }
    if (lacks_rows && c->x->failed == KV_OK) c->x->failed = TXN_NOT_FETCHED;
    kv_map_free(&seen);
}

static void choose_among_all(struct collection *c, struct members chosen, bool is_distinct)
{
    struct members all = members_all(c);
    if (all.count < (is_distinct ? chosen.count : 1)) element_missing(c);
    for (size_t i = 0; i < chosen.count && all.count > 0 && collection_work(c->x); i++) {
        size_t at = kv_random_next(&c->x->seed) % all.count;
        chosen.at[i] = all.at[at];
        if (is_distinct) all.at[at] = all.at[--all.count];
    }
}

struct members members_random(struct collection *c, int64_t count)
{
    bool is_distinct = count >= 0;
    struct members chosen = {.count = (size_t)llabs(count)};
    if (!c->exists || count == 0) return (struct members){0};
    uint64_t due = fields_count_due(c), live = c->head.count - due;
    if (live == 0 && due > 0) return (struct members){0};
    if (is_distinct && chosen.count >= live) return members_all(c);
    chosen.at = collection_alloc(c->x, chosen.count, sizeof *chosen.at);
    if (chosen.at == NULL) return (struct members){0};
    if (live <= FEW_MEMBERS || chosen.count >= live / SAMPLE_ROWS || due > live)
        choose_among_all(c, chosen, is_distinct);
    else sample_many(c, chosen, is_distinct);
    return exec_is_running(c->x) ? chosen : (struct members){0};
}

/* ---- commands ---- */

void members_reply_count(struct exec *x, struct kv_slice key, enum value_type type)
{
    struct collection c;
    if (collection_open(x, key, type, &c)) resp_put_integer(x->reply, (int64_t)(c.head.count - fields_count_due(&c)));
}

void members_reply_removed(struct exec *x, const struct kv_slice *a, uint32_t n, enum value_type type)
{
    struct collection c;
    if (!collection_open(x, a[0], type, &c)) return;
    if (n > 2) collection_read_own_writes(&c);
    int64_t removed = 0;
    for (uint32_t i = 1; i < n; i++) removed += member_remove(&c, a[i]);
    resp_put_integer(x->reply, removed);
    collection_save(&c);
}

void members_reply_random(struct exec *x, const struct kv_slice *a, uint32_t n, enum value_type type)
{
    struct collection c;
    int64_t count = 1;
    if (n > 2 && type == VALUE_SET) exec_refuse_syntax(x);
    else if (n > 1) args_random_count(x, a + 1, n - 1, type == VALUE_HASH ? "WITHVALUES" : "WITHSCORES", &count);
    if (!collection_open(x, a[0], type, &c)) return;
    c.needs_only_names = type == VALUE_HASH && n <= 2;
    struct members chosen = members_random(&c, count);
    if (n > 1) resp_put_header(x->reply, n > 2 ? RESP_SHAPE_PAIRS : RESP_SHAPE_ARRAY, chosen.count);
    else if (chosen.count == 0) resp_put_null(x->reply);
    for (size_t i = 0; i < chosen.count && exec_is_running(x); i++) {
        if (n > 2) resp_put_array(x->reply, 2);
        resp_put_bulk(x->reply, chosen.at[i].name);
        if (n > 2 && type == VALUE_HASH) resp_put_bulk(x->reply, member_value(chosen.at[i].payload));
        if (n > 2 && type == VALUE_ZSET) exec_reply_score(x, member_score(chosen.at[i].payload));
    }
}

struct scan {
    struct collection c;
    int64_t count;
    struct kv_slice pattern;
    bool has_pattern, omits_values;
    bool adds_deadlines; /* WITHDEADLINES: behind each value, the field's deadline or 0 */
    bool only_deadlines; /* DEADLINES: only the fields that have one, and it in place of the value */
    size_t value_count; /* replied so far */
};

static bool scan_options(struct exec *x, const struct kv_slice *a, uint32_t n, struct scan *s)
{
    /* A read outside the log takes them at any level, so a client need not wait until this node has heard of it. */
    bool knows_deadlines = s->c.type == VALUE_HASH && (entry_has(x, ENTRY_FIELD_DEADLINES) || exec_is_unlogged(x));
    for (uint32_t i = 0; i < n; i++) {
        if (knows_deadlines && exec_word(a[i], "WITHDEADLINES")) {
            s->adds_deadlines = true;
        } else if (knows_deadlines && exec_word(a[i], "DEADLINES")) {
            s->only_deadlines = true;
        } else if (s->c.type == VALUE_HASH && entry_has(x, ENTRY_LATER_OPTIONS) && exec_word(a[i], "NOVALUES")) {
            s->omits_values = true;
        } else if (entry_has(x, ENTRY_VALKEY_REPLIES) && exec_word(a[i], "NOVALUES")) {
            return args_refuse(x, "NOVALUES option can only be used in HSCAN");
        } else if (entry_has(x, ENTRY_VALKEY_REPLIES) && exec_word(a[i], "NOSCORES")) {
            if (s->c.type != VALUE_ZSET) return args_refuse(x, "NOSCORES option can only be used in ZSCAN");
            s->omits_values = true;
        } else if (i + 1 < n && exec_word(a[i], "MATCH")) {
            s->pattern = a[++i];
            s->has_pattern = !kv_slice_eq(s->pattern, kv_str("*"));
        } else if (i + 1 < n && exec_word(a[i], "COUNT")) {
            if (!exec_integer(x, a[++i], &s->count)) return false;
            if (s->count < 1) return exec_refuse_syntax(x);
        } else {
            return exec_refuse_syntax(x);
        }
    }
    return true;
}

static void scan_put_deadline(struct scan *s, uint64_t ms)
{
    char text[21];
    resp_put_bulk(s->c.x->reply, kv_slice(text, kv_format_i64((int64_t)ms, text)));
    s->value_count++;
}

static void scan_put(struct scan *s, struct member m)
{
    struct kv_buf *reply = s->c.x->reply;
    char text[RESP_DOUBLE_BYTES];
    if (s->has_pattern && !exec_matches(s->c.x, s->pattern, m.name)) return;
    resp_put_bulk(reply, m.name);
    if (s->only_deadlines) {
        scan_put_deadline(s, le64_get(m.payload.data));
        s->value_count++;
        return;
    }
    if (s->c.type == VALUE_HASH && !s->omits_values) resp_put_bulk(reply, member_value(m.payload));
    if (s->c.type == VALUE_ZSET && !s->omits_values)
        resp_put_bulk(reply, exec_score_text(s->c.x, member_score(m.payload), text));
    s->value_count += s->c.type == VALUE_SET || s->omits_values ? 1 : 2;
    if (s->adds_deadlines) scan_put_deadline(s, field_deadline_get(&s->c, m.name));
}

/* Returns the next cursor. A page never ends between members of one hash. */
static uint32_t scan_page(struct scan *s, uint32_t hash)
{
    enum { PAGE_BYTES = 4 << 20, PAGE_ROWS = 100000 };
    if (s->count > PAGE_ROWS) s->count = PAGE_ROWS;
    struct element_cursor cursor;
    open_tag_at(&cursor, &s->c, s->only_deadlines ? TAG_DEADLINE : TAG_MEMBER, hash, (uint64_t)s->count + 1);
    size_t bytes = 0;
    for (struct element e; element_next(&cursor, &e); s->count--) {
        uint32_t next = be32_get(e.subkey.data);
        if (next != hash && (s->count <= 0 || bytes >= PAGE_BYTES)) return next;
        hash = next;
        bytes += e.subkey.size + e.payload.size;
        struct member m = member_of_element(e);
        if (!field_is_hidden(&s->c, m.name)) scan_put(s, m);
    }
    return 0;
}

void members_reply_scan(struct exec *x, const struct kv_slice *a, uint32_t n, enum value_type type)
{
    struct scan s = {.count = 10};
    uint64_t cursor = 0;
    if (!kv_parse_u64(a[1], &cursor)) args_refuse(x, "invalid cursor");
    if (!collection_open(x, a[0], type, &s.c) || (s.c.exists && !scan_options(x, a + 2, n - 2, &s))) return;
    struct kv_buf *reply = x->reply;
    size_t start = reply->size;
    uint32_t next = 0;
    if (s.only_deadlines) {
        if (fields_have_deadlines(&s.c) && cursor <= UINT32_MAX) next = scan_page(&s, (uint32_t)cursor);
    } else if ((s.c.flags & COLLECTION_FLAG_LARGE) == 0) {
        struct members all = members_all(&s.c);
        for (size_t i = 0; i < all.count; i++) scan_put(&s, all.at[i]);
    } else if (cursor <= UINT32_MAX) {
        next = scan_page(&s, (uint32_t)cursor);
    }
    exec_reply_header(x, start, RESP_SHAPE_ARRAY, s.value_count);
    char text[21];
    if (exec_is_running(x)) resp_insert_bulk(reply, start, kv_slice(text, kv_format_i64(next, text)));
    exec_reply_header(x, start, RESP_SHAPE_ARRAY, 2);
}
