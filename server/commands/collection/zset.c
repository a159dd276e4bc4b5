#include "server/commands/collection/zset.h"

#include <stdlib.h>

#include "client/base/endian.h"
#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/zset_tree.h"

/* Rows that agree in the first TIE_BYTES of their position are tied: they are stored in the order of their digests. */
enum { SORTABLE_BYTES = ZSET_SORTABLE_BYTES, TIE_BYTES = SORTABLE_BYTES + ELEMENT_NAME_BYTES };

static uint64_t bits_of(double score)
{
    uint64_t bits;
    memcpy(&bits, &score, sizeof bits);
    return bits;
}

uint64_t zset_sortable(double score)
{
    const uint64_t sign = UINT64_C(1) << 63;
    uint64_t bits = score == 0 ? 0 : bits_of(score);
    return (bits & sign) != 0 ? ~bits : bits | sign;
}

static void score_key(struct collection *c, uint64_t sortable, struct element_key *out)
{
    element_key_of(c, TAG_SCORE, out);
    element_key_add_u64(out, sortable);
}

static struct kv_slice position_of(const struct collection *c, const struct element_key *key)
{
    size_t skipped = c->prefix_size + 1u;
    return kv_slice(key->bytes + skipped, key->size - skipped);
}

static void unindex(struct collection *c, struct kv_slice name, double score)
{
    struct element_key key;
    score_key(c, zset_sortable(score), &key);
    element_key_add_name(&key, name);
    element_delete(c, &key);
    zset_tree_note(c, position_of(c, &key), name.size, -1);
}

void zset_put(struct collection *c, struct kv_slice name, double score, const double *old)
{
    uint8_t payload[MEMBER_SCORE_BYTES];
    struct element_key key;
    uint64_t sortable = zset_sortable(score);
    if (c->head.count == 0 || sortable < c->head.low) c->head.low = sortable;
    if (c->head.count == 0 || sortable > c->head.high) c->head.high = sortable;
    if (old != NULL) unindex(c, name, *old);
    else c->head.count++;
    member_weigh(c, name, kv_slice(NULL, 0));
    le64_put(payload, bits_of(score));
    member_key(c, name, &key);
    element_put(c, &key, kv_slice(payload, sizeof payload), kv_slice(NULL, 0));
    score_key(c, sortable, &key);
    element_key_add_name(&key, name);
    element_put(c, &key, kv_slice(payload, sizeof payload), kv_slice(NULL, 0));
    zset_tree_note(c, position_of(c, &key), name.size, 1);
}

void zset_remove(struct collection *c, struct member m)
{
    struct element_key key;
    member_key(c, m.name, &key);
    element_delete(c, &key);
    unindex(c, m.name, member_score(m.payload));
    c->head.count--;
}

void zset_cursor_open(struct zset_cursor *cursor, struct collection *c, bool is_descending, uint64_t expected)
{
    struct element_key start;
    element_key_of(c, TAG_SCORE, &start);
    element_cursor_open(&cursor->rows, c, &start, is_descending, expected);
    zset_cursor_scores(cursor, 0, UINT64_MAX);
    cursor->tied = (struct members){0};
    cursor->has_ahead = false;
}

void zset_cursor_scores(struct zset_cursor *cursor, uint64_t low, uint64_t high)
{
    struct collection *c = cursor->rows.c;
    score_key(c, low > c->head.low ? low : c->head.low, &cursor->rows.from);
    score_key(c, (high < c->head.high ? high : c->head.high) + 1, &cursor->rows.to);
}

static struct kv_slice stored_prefix(struct kv_slice name)
{
    return kv_slice(name.data, name.size < ELEMENT_NAME_BYTES ? name.size : ELEMENT_NAME_BYTES);
}

void zset_cursor_names(struct zset_cursor *cursor, uint64_t score, const struct kv_slice *low,
                       const struct kv_slice *high)
{
    struct element_cursor *rows = &cursor->rows;
    score_key(rows->c, score, &rows->from);
    score_key(rows->c, score, &rows->to);
    if (low != NULL) element_key_add(&rows->from, stored_prefix(*low));
    if (high != NULL) element_key_add(&rows->to, stored_prefix(*high));
    if (high != NULL && high->size <= ELEMENT_NAME_BYTES) element_key_add_u8(&rows->to, 0);
    else element_key_successor(&rows->to);
}

static struct member member_of(struct element e)
{
    struct kv_slice name = element_take_name(&e, SORTABLE_BYTES);
    return (struct member){name, e.payload};
}

static bool is_shortened(const struct element *e)
{
    return e->subkey.size > TIE_BYTES;
}

/* Rows that differ only in the digest of their name are in no useful order, so all are read and sorted. */
static void read_tied(struct zset_cursor *cursor, struct element first)
{
    struct exec *x = cursor->rows.c->x;
    struct element *e = &cursor->ahead;
    cursor->tied = (struct members){0};
    *e = first;
    do {
        members_append(x, &cursor->tied, member_of(*e));
        cursor->has_ahead = element_next(&cursor->rows, e);
    } while (cursor->has_ahead && is_shortened(e) && memcmp(e->subkey.data, first.subkey.data, TIE_BYTES) == 0);
    members_sort_by_name(cursor->tied);
    if (!cursor->rows.is_descending) members_reverse(cursor->tied); /* they are taken from the back */
}

bool zset_next(struct zset_cursor *cursor, struct member *out)
{
    if (cursor->tied.count == 0) {
        if (!cursor->has_ahead && !element_next(&cursor->rows, &cursor->ahead)) return false;
        cursor->has_ahead = false;
        *out = member_of(cursor->ahead);
        if (!is_shortened(&cursor->ahead)) return true;
        read_tied(cursor, cursor->ahead);
    }
    if (cursor->tied.count == 0 || !exec_is_running(cursor->rows.c->x)) return false;
    *out = cursor->tied.at[--cursor->tied.count];
    return true;
}

bool zset_has_ranks(struct collection *c)
{
    return zset_tree_is_usable(c);
}

uint64_t zset_count_below_score(struct collection *c, uint64_t sortable)
{
    return zset_count_below_name(c, sortable, kv_slice(NULL, 0), false);
}

uint64_t zset_count_below_name(struct collection *c, uint64_t sortable, struct kv_slice name, bool includes_it)
{
    struct element_key key;
    struct zset_cursor tied;
    if (sortable > c->head.high) return c->head.count;
    if (sortable < c->head.low || (sortable == c->head.low && name.size == 0 && !includes_it)) return 0;
    bool is_long = name.size > ELEMENT_NAME_BYTES;
    score_key(c, sortable, &key);
    element_key_add(&key, stored_prefix(name));
    if (includes_it && !is_long) element_key_advance(&key);
    uint64_t count = zset_tree_count_below(c, position_of(c, &key));
    if (!is_long) return count;
    zset_cursor_open(&tied, c, false, 0);
    zset_cursor_names(&tied, sortable, &name, &name);
    for (struct member m; zset_next(&tied, &m) && kv_slice_cmp(m.name, name) < includes_it;) count++;
    return count;
}

/* Moves a new cursor past `skipped` members, and returns how many of them it still has to yield. */
static uint64_t seek(struct zset_cursor *cursor, uint64_t skipped)
{
    struct collection *c = cursor->rows.c;
    bool is_descending = cursor->rows.is_descending;
    uint64_t rank = is_descending ? c->head.count - 1 - skipped : skipped;
    struct element_key *start = is_descending ? &cursor->rows.to : &cursor->rows.from;
    struct kv_slice position;
    if (!zset_tree_select(c, rank, &position)) return 0;
    bool is_tied = position.size > TIE_BYTES;
    element_key_of(c, TAG_SCORE, start);
    element_key_add(start, kv_slice(position.data, is_tied ? TIE_BYTES : position.size));
    if (is_descending && is_tied) element_key_successor(start);
    else if (is_descending) element_key_advance(start);
    if (!is_tied) return 0;
    uint64_t below = zset_tree_count_below(c, position_of(c, start));
    return is_descending ? below - 1 - rank : rank - below;
}

struct members zset_by_rank(struct collection *c, uint64_t first, uint64_t count, bool is_reverse)
{
    struct members found = {0};
    struct zset_cursor cursor;
    uint64_t behind = c->head.count - first - count;
    bool from_far_end = behind < first;
    uint64_t skipped = from_far_end ? behind : first;
    zset_cursor_open(&cursor, c, is_reverse != from_far_end, skipped + count);
    if (count > 0 && skipped > server_limits.rank_leaf_members && zset_has_ranks(c)) {
        skipped = seek(&cursor, skipped);
        cursor.rows.expected = skipped + count;
    }
    for (struct member m; found.count < count && zset_next(&cursor, &m);) {
        if (skipped > 0) skipped--;
        else members_append(c->x, &found, m);
    }
    if (from_far_end) members_reverse(found);
    return found;
}

void zset_reply(struct exec *x, struct members m, bool with_scores)
{
    resp_put_header(x->reply, with_scores ? RESP_SHAPE_PAIRS : RESP_SHAPE_ARRAY, m.count);
    for (size_t i = 0; i < m.count && collection_may_reply(x); i++) {
        if (with_scores) resp_put_array(x->reply, 2);
        resp_put_bulk(x->reply, m.at[i].name);
        if (with_scores) exec_reply_score(x, member_score(m.at[i].payload));
    }
}
