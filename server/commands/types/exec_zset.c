#include <math.h>

#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/zset.h"

/* Sorted sets: commands on single members and on the two ends. */

enum { ADD_NX = 1, ADD_XX = 2, ADD_GT = 4, ADD_LT = 8, ADD_CH = 16, ADD_INCR = 32 };
enum add_outcome { ADD_SKIPPED, ADD_UNCHANGED, ADD_UPDATED, ADD_ADDED };

static unsigned add_flag(struct kv_slice word)
{
    static const char *const names[] = {"NX", "XX", "GT", "LT", "CH", "INCR"};
    for (unsigned i = 0; i < sizeof names / sizeof names[0]; i++)
        if (exec_word(word, names[i])) return 1u << i;
    return 0;
}

static bool add_check(struct exec *x, unsigned flags, const struct kv_slice *pairs, uint32_t n)
{
    double score;
    if (n == 0 || n % 2 != 0) return exec_refuse_syntax(x);
    if ((flags & ADD_NX) != 0 && (flags & ADD_XX) != 0)
        return args_refuse(x, "XX and NX options at the same time are not compatible");
    if (__builtin_popcount(flags & (ADD_NX | ADD_GT | ADD_LT)) > 1)
        return args_refuse(x, "GT, LT, and/or NX options at the same time are not compatible");
    if ((flags & ADD_INCR) != 0 && n > 2) return args_refuse(x, "INCR option supports a single increment-element pair");
    for (uint32_t i = 0; i < n; i += 2)
        if (!args_parse_double(pairs[i], true, &score)) return args_refuse(x, "value is not a valid float");
    return true;
}

/* *score: the argument; afterwards the member's score. */
static enum add_outcome add_one(struct collection *c, unsigned flags, struct kv_slice name, double *score)
{
    struct kv_slice payload;
    if (!member_get(c, name, &payload)) {
        if ((flags & ADD_XX) != 0) return ADD_SKIPPED;
        zset_put(c, name, *score, NULL);
        return ADD_ADDED;
    }
    double old = member_score(payload);
    if ((flags & ADD_NX) != 0) return ADD_SKIPPED;
    if ((flags & ADD_INCR) != 0) *score += old;
    if (isnan(*score)) {
        args_refuse(c->x, "resulting score is not a number (NaN)");
        return ADD_SKIPPED;
    }
    if (((flags & ADD_GT) != 0 && *score <= old) || ((flags & ADD_LT) != 0 && *score >= old)) return ADD_SKIPPED;
    if (*score == old) return ADD_UNCHANGED;
    zset_put(c, name, *score, &old);
    return ADD_UPDATED;
}

static void add(struct exec *x, const struct kv_slice *a, uint32_t n, unsigned flags)
{
    struct collection c;
    uint32_t at = 1;
    for (; at < n && add_flag(a[at]) != 0; at++) flags |= add_flag(a[at]);
    if (!add_check(x, flags, a + at, n - at) || !collection_open(x, a[0], VALUE_ZSET, &c)) return;
    if (n - at > 2) collection_read_own_writes(&c);
    enum add_outcome outcome = ADD_SKIPPED;
    int64_t count = 0;
    double score = 0;
    for (; at < n; at += 2) {
        (void)args_parse_double(a[at], true, &score);
        outcome = add_one(&c, flags, a[at + 1], &score);
        count += outcome == ADD_ADDED || (outcome == ADD_UPDATED && (flags & ADD_CH) != 0);
    }
    if ((flags & ADD_INCR) == 0) resp_put_integer(x->reply, count);
    else if (outcome == ADD_SKIPPED) resp_put_null(x->reply);
    else exec_reply_score(x, score);
    collection_save(&c);
}

void exec_zadd(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    add(x, a, n, 0);
}

void exec_zincrby(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    add(x, a, n, ADD_INCR);
}

/* A queue that reads its lowest members and then removes them by name would otherwise seek past more and more deleted
 * rows. */
static void raise_low_bound(struct collection *c, uint64_t removed)
{
    struct zset_cursor cursor;
    struct member m;
    zset_cursor_open(&cursor, c, false, removed + 1);
    while (zset_next(&cursor, &m)) {
        if (!member_get(c, m.name, NULL)) continue;
        c->head.low = zset_sortable(member_score(m.payload));
        return;
    }
}

void exec_zrem(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    if (!collection_open(x, a[0], VALUE_ZSET, &c)) return;
    collection_read_own_writes(&c);
    uint64_t before = c.head.count;
    bool took_lowest = false;
    for (uint32_t i = 1; i < n; i++) {
        struct member m = {.name = a[i]};
        if (!member_get(&c, m.name, &m.payload)) continue;
        took_lowest = took_lowest || zset_sortable(member_score(m.payload)) == c.head.low;
        zset_remove(&c, m);
    }
    if (took_lowest && c.head.count > 0 && c.head.low != c.head.high) raise_low_bound(&c, before - c.head.count);
    resp_put_integer(x->reply, (int64_t)(before - c.head.count));
    collection_save(&c);
}

void exec_zcard(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    members_reply_count(x, a[0], VALUE_ZSET);
}

static void reply_score(struct collection *c, struct kv_slice name)
{
    struct kv_slice payload;
    if (member_get(c, name, &payload)) exec_reply_score(c->x, member_score(payload));
    else resp_put_null(c->x->reply);
}

void exec_zscore(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    if (collection_open(x, a[0], VALUE_ZSET, &c)) reply_score(&c, a[1]);
}

void exec_zmscore(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    if (!collection_open(x, a[0], VALUE_ZSET, &c)) return;
    resp_put_array(x->reply, n - 1);
    for (uint32_t i = 1; i < n; i++) reply_score(&c, a[i]);
}

/* Without a rank tree: counts from both ends at once, so the cost is the distance to the nearer one. */
static uint64_t walk_to(struct collection *c, struct kv_slice name, bool is_reverse)
{
    struct zset_cursor near, far;
    struct member m;
    zset_cursor_open(&near, c, is_reverse, 0);
    zset_cursor_open(&far, c, !is_reverse, 0);
    for (uint64_t passed = 0; zset_next(&near, &m); passed++) {
        if (kv_slice_eq(m.name, name)) return passed;
        if (zset_next(&far, &m) && kv_slice_eq(m.name, name)) return c->head.count - 1 - passed;
    }
    element_missing(c);
    return 0;
}

static uint64_t rank_of(struct collection *c, struct member m, bool is_reverse)
{
    if (!zset_has_ranks(c)) return walk_to(c, m.name, is_reverse);
    uint64_t below = zset_count_below_name(c, zset_sortable(member_score(m.payload)), m.name, false);
    return is_reverse ? c->head.count - 1 - below : below;
}

static void rank(struct exec *x, const struct kv_slice *a, uint32_t n, bool is_reverse)
{
    struct collection c;
    struct member m = {.name = a[1]};
    bool with_score = n == 3;
    if (with_score && !exec_word(a[2], "WITHSCORE")) exec_refuse_syntax(x);
    if (!collection_open(x, a[0], VALUE_ZSET, &c)) return;
    if (!member_get(&c, m.name, &m.payload)) {
        (with_score ? resp_put_null_array : resp_put_null)(x->reply);
        return;
    }
    if (with_score) resp_put_array(x->reply, 2);
    resp_put_integer(x->reply, (int64_t)rank_of(&c, m, is_reverse));
    if (with_score) exec_reply_score(x, member_score(m.payload));
}

void exec_zrank(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    rank(x, a, n, false);
}

void exec_zrevrank(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    rank(x, a, n, true);
}

static struct members pop_end(struct collection *c, bool is_high, uint64_t count)
{
    struct members popped = zset_by_rank(c, 0, count < c->head.count ? count : c->head.count, is_high);
    for (size_t i = 0; i < popped.count; i++) zset_remove(c, popped.at[i]);
    if (popped.count > 0)
        *(is_high ? &c->head.high : &c->head.low) = zset_sortable(member_score(popped.at[popped.count - 1].payload));
    return popped;
}

static void reply_flat(struct exec *x, struct member m)
{
    resp_put_array(x->reply, 2);
    resp_put_bulk(x->reply, m.name);
    exec_reply_score(x, member_score(m.payload));
}

static void pop(struct exec *x, const struct kv_slice *a, uint32_t n, bool is_high)
{
    struct collection c;
    int64_t count = 1;
    if (n > 2) exec_refuse_syntax(x);
    else if (n == 2) args_count(x, a[1], &count);
    if (!collection_open(x, a[0], VALUE_ZSET, &c)) return;
    struct members popped = pop_end(&c, is_high, (uint64_t)count);
    if (n == 1 && popped.count == 1) reply_flat(x, popped.at[0]);
    else zset_reply(x, popped, true);
    collection_save(&c);
}

void exec_zpopmin(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    pop(x, a, n, false);
}

void exec_zpopmax(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    pop(x, a, n, true);
}

void exec_zmpop(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct multi_pop o;
    if (!args_multi_pop(x, a, n, "MIN", "MAX", &o)) return;
    for (uint32_t i = 1; i <= o.key_count; i++) {
        struct collection c;
        if (!collection_open(x, a[i], VALUE_ZSET, &c)) return;
        if (!c.exists) continue;
        struct members popped = pop_end(&c, o.is_high_end, (uint64_t)o.count);
        resp_put_array(x->reply, 2);
        resp_put_bulk(x->reply, a[i]);
        resp_put_array(x->reply, popped.count);
        for (size_t k = 0; k < popped.count && collection_may_reply(x); k++) reply_flat(x, popped.at[k]);
        collection_save(&c);
        return;
    }
    resp_put_null_array(x->reply);
}

void exec_zrandmember(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    members_reply_random(x, a, n, VALUE_ZSET);
}

void exec_zscan(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    members_reply_scan(x, a, n, VALUE_ZSET);
}
