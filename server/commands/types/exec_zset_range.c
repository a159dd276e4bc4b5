#include "server/commands/bulk/chunked.h"
#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/zset.h"

/* Sorted sets: ranges by rank, by score and by name. */

enum range_kind { BY_OPTION, BY_RANK, BY_SCORE, BY_NAME };
enum direction { DIRECTION_BY_OPTION, FORWARD, REVERSE };

struct name_bound {
    struct kv_slice name;
    int infinity; /* -1: below all names; 1: above all; 0: `name` counts */
    bool is_excluded;
};

struct range {
    enum range_kind kind;
    enum direction direction;
    int64_t start, stop;        /* BY_RANK */
    uint64_t low, high;         /* BY_SCORE: sortable and inclusive */
    struct name_bound min, max; /* BY_NAME */
    int64_t offset, limit;      /* a negative limit is none */
    bool with_scores;
};

/* `inward` is what makes an excluded bound inclusive. */
static bool parse_score_bound(struct kv_slice text, int inward, uint64_t *out)
{
    double score;
    bool is_excluded = text.size > 0 && text.data[0] == '(';
    if (!args_parse_double(is_excluded ? kv_slice(text.data + 1, text.size - 1) : text, false, &score)) return false;
    *out = zset_sortable(score) + (is_excluded ? (uint64_t)inward : 0);
    return true;
}

static bool parse_name_bound(struct kv_slice text, struct name_bound *out)
{
    if (text.size == 0) return false;
    uint8_t sign = text.data[0];
    *out = (struct name_bound){kv_slice(text.data + 1, text.size - 1), (sign == '+') - (sign == '-'), sign == '('};
    return out->infinity != 0 ? text.size == 1 : sign == '(' || sign == '[';
}

static bool parse_bounds(struct exec *x, const struct kv_slice bounds[2], struct range *r)
{
    if (r->kind == BY_RANK) return exec_integer(x, bounds[0], &r->start) && exec_integer(x, bounds[1], &r->stop);
    struct kv_slice min = bounds[r->direction == REVERSE], max = bounds[r->direction != REVERSE];
    if (r->kind == BY_SCORE)
        return (parse_score_bound(min, 1, &r->low) && parse_score_bound(max, -1, &r->high)) ||
               args_refuse(x, "min or max is not a float");
    return (parse_name_bound(min, &r->min) && parse_name_bound(max, &r->max)) ||
           args_refuse(x, "min or max not valid string range item");
}

/* min max [option ..]; the command has set what its name decides. */
static bool parse_range(struct exec *x, const struct kv_slice *a, uint32_t n, bool stores, struct range *r)
{
    r->limit = -1;
    for (uint32_t i = 2; i < n; i++) {
        if (exec_word(a[i], "LIMIT") && i + 2 < n) {
            if (!exec_integer(x, a[i + 1], &r->offset) || !exec_integer(x, a[i + 2], &r->limit)) return false;
            i += 2;
        } else if (!stores && exec_word(a[i], "WITHSCORES")) r->with_scores = true;
        else if (r->direction == DIRECTION_BY_OPTION && exec_word(a[i], "REV")) r->direction = REVERSE;
        else if (r->kind == BY_OPTION && exec_word(a[i], "BYLEX")) r->kind = BY_NAME;
        else if (r->kind == BY_OPTION && exec_word(a[i], "BYSCORE")) r->kind = BY_SCORE;
        else return exec_refuse_syntax(x);
    }
    if (r->kind == BY_OPTION) r->kind = BY_RANK;
    if (r->limit != -1 && r->kind == BY_RANK)
        return args_refuse(x, "syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX");
    if (r->with_scores && r->kind == BY_NAME)
        return args_refuse(x, "syntax error, WITHSCORES not supported in combination with BYLEX");
    return parse_bounds(x, a, r);
}

/* `side` is 1 for a lower bound and -1 for an upper one. */
static bool is_inside(const struct name_bound *bound, struct kv_slice name, int side)
{
    int order = bound->infinity != 0 ? -bound->infinity : kv_slice_cmp(name, bound->name);
    return order == 0 ? !bound->is_excluded : (order > 0) == (side > 0);
}

/* Ranges by name are meant for members of one score. With several, every member is looked at. */
static bool has_one_score(struct collection *c, uint64_t *score)
{
    *score = c->head.low;
    if (c->head.low == c->head.high) return true;
    struct members first = zset_by_rank(c, 0, 1, false), last = zset_by_rank(c, 0, 1, true);
    if (first.count == 0 || last.count == 0) return false;
    *score = zset_sortable(member_score(first.at[0].payload));
    return *score == zset_sortable(member_score(last.at[0].payload));
}

static void range_open(struct zset_cursor *cursor, struct collection *c, const struct range *r)
{
    uint64_t score;
    zset_cursor_open(cursor, c, r->direction == REVERSE, r->limit < 0 ? 0 : (uint64_t)r->offset + (uint64_t)r->limit);
    if (r->kind == BY_SCORE) zset_cursor_scores(cursor, r->low, r->high);
    else if (r->min.infinity > 0 || r->max.infinity < 0) cursor->rows.to = cursor->rows.from;
    else if (has_one_score(c, &score))
        zset_cursor_names(cursor, score, r->min.infinity == 0 ? &r->min.name : NULL,
                          r->max.infinity == 0 ? &r->max.name : NULL);
}

static bool range_next(struct zset_cursor *cursor, const struct range *r, struct member *out)
{
    while (zset_next(cursor, out))
        if (r->kind == BY_SCORE || (is_inside(&r->min, out->name, 1) && is_inside(&r->max, out->name, -1))) return true;
    return false;
}

static uint64_t count_below_bound(struct collection *c, uint64_t score, const struct name_bound *bound, bool is_upper)
{
    if (bound->infinity != 0) return bound->infinity < 0 ? 0 : c->head.count;
    return zset_count_below_name(c, score, bound->name, bound->is_excluded != is_upper);
}

/* The ascending ranks of a range by score or name, from the rank tree. False: the range has to be walked. */
static bool range_ranks(struct collection *c, const struct range *r, struct index_range *out)
{
    uint64_t score, first, end;
    if (!zset_has_ranks(c)) return false;
    if (r->kind == BY_SCORE) {
        first = zset_count_below_score(c, r->low);
        end = zset_count_below_score(c, r->high + 1);
    } else {
        if (!has_one_score(c, &score)) return false;
        first = count_below_bound(c, score, &r->min, false);
        end = count_below_bound(c, score, &r->max, true);
    }
    bool is_empty = end <= first || end > c->head.count;
    *out = (struct index_range){.first = is_empty ? 0 : first, .count = is_empty ? 0 : end - first};
    return true;
}

/* The part of those ranks that LIMIT selects. */
static struct members read_limited(struct collection *c, const struct range *r, struct index_range ranks)
{
    uint64_t offset = (uint64_t)r->offset;
    if (offset >= ranks.count) return (struct members){0};
    bool is_reverse = r->direction == REVERSE;
    uint64_t first = is_reverse ? c->head.count - ranks.first - ranks.count : ranks.first, left = ranks.count - offset;
    return zset_by_rank(c, first + offset, left < (uint64_t)r->limit ? left : (uint64_t)r->limit, is_reverse);
}

static struct members range_read(struct collection *c, const struct range *r)
{
    struct members found = {0};
    struct zset_cursor cursor;
    struct index_range ranks;
    if (r->kind == BY_RANK) {
        ranks = args_index_range(r->start, r->stop, c->head.count);
        return zset_by_rank(c, ranks.first, ranks.count, r->direction == REVERSE);
    }
    if (r->offset < 0) return found;
    if (r->offset > 2 * (int64_t)server_limits.rank_leaf_members && range_ranks(c, r, &ranks))
        return read_limited(c, r, ranks);
    range_open(&cursor, c, r);
    int64_t skipped = r->offset;
    for (struct member m; found.count < (uint64_t)r->limit && range_next(&cursor, r, &m);)
        if (skipped-- <= 0) members_append(c->x, &found, m);
    return found;
}

static void reply_range(struct exec *x, const struct kv_slice *a, uint32_t n, struct range r)
{
    struct collection c;
    if (parse_range(x, a + 1, n - 1, false, &r) && collection_open(x, a[0], VALUE_ZSET, &c))
        zset_reply(x, range_read(&c, &r), r.with_scores);
}

void exec_zrange(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    reply_range(x, a, n, (struct range){.kind = BY_OPTION, .direction = DIRECTION_BY_OPTION});
}

void exec_zrevrange(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    reply_range(x, a, n, (struct range){.kind = BY_RANK, .direction = REVERSE});
}

void exec_zrangebyscore(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    reply_range(x, a, n, (struct range){.kind = BY_SCORE, .direction = FORWARD});
}

void exec_zrevrangebyscore(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    reply_range(x, a, n, (struct range){.kind = BY_SCORE, .direction = REVERSE});
}

void exec_zrangebylex(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    reply_range(x, a, n, (struct range){.kind = BY_NAME, .direction = FORWARD});
}

void exec_zrevrangebylex(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    reply_range(x, a, n, (struct range){.kind = BY_NAME, .direction = REVERSE});
}

static bool has_name(const void *range, struct kv_slice name)
{
    const struct range *r = range;
    return is_inside(&r->min, name, 1) && is_inside(&r->max, name, -1);
}

static struct zset_selection selection_of(const struct collection *c, const struct range *r)
{
    struct zset_selection s = {.high = UINT64_MAX, .is_descending = r->direction == REVERSE, .context = r};
    struct index_range taken = {(uint64_t)r->offset, r->offset < 0 ? 0 : (uint64_t)r->limit};
    if (r->kind == BY_RANK) taken = args_index_range(r->start, r->stop, c->head.count);
    if (r->kind == BY_SCORE) s.low = r->low, s.high = r->high;
    if (r->kind == BY_NAME) s.has_name = has_name;
    s.skipped = taken.first;
    s.count_max = taken.count;
    return s;
}

void exec_zrangestore(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection source, target;
    struct range r = {.kind = BY_OPTION, .direction = DIRECTION_BY_OPTION};
    if (!parse_range(x, a + 2, n - 2, true, &r) || !collection_open(x, a[1], VALUE_ZSET, &source)) return;
    if (chunks_divide(x)) {
        chunked_zset_store(&source, a[0], selection_of(&source, &r));
        return;
    }
    struct members found = range_read(&source, &r);
    if (!collection_replace(x, a[0], VALUE_ZSET, &target)) return;
    for (size_t i = 0; i < found.count && exec_is_running(x); i++)
        zset_put(&target, found.at[i].name, member_score(found.at[i].payload), NULL);
    resp_put_integer(x->reply, (int64_t)found.count);
    collection_save(&target);
}

/* Known from the head alone. */
static bool covers_all(const struct collection *c, const struct range *r)
{
    if (r->kind == BY_RANK) return args_index_range(r->start, r->stop, c->head.count).count == c->head.count;
    if (r->kind == BY_SCORE) return r->low <= c->head.low && r->high >= c->head.high;
    return r->min.infinity < 0 && r->max.infinity > 0;
}

static void reply_count(struct exec *x, const struct kv_slice *a, uint32_t n, enum range_kind kind)
{
    struct collection c;
    struct zset_cursor cursor;
    struct range r = {.kind = kind, .direction = FORWARD};
    if (!parse_range(x, a + 1, n - 1, false, &r) || !collection_open(x, a[0], VALUE_ZSET, &c)) return;
    struct index_range ranks = {.count = c.head.count};
    if (!covers_all(&c, &r) && !range_ranks(&c, &r, &ranks)) {
        struct member m;
        range_open(&cursor, &c, &r);
        for (ranks.count = 0; range_next(&cursor, &r, &m);) ranks.count++;
    }
    resp_put_integer(x->reply, (int64_t)ranks.count);
}

void exec_zcount(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    reply_count(x, a, n, BY_SCORE);
}

void exec_zlexcount(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    reply_count(x, a, n, BY_NAME);
}

static void remove_range(struct exec *x, const struct kv_slice *a, uint32_t n, enum range_kind kind)
{
    struct collection c;
    struct range r = {.kind = kind, .direction = FORWARD};
    if (!parse_range(x, a + 1, n - 1, false, &r) || !collection_open(x, a[0], VALUE_ZSET, &c)) return;
    if (c.exists && covers_all(&c, &r)) {
        resp_put_integer(x->reply, (int64_t)c.head.count);
        collection_delete(&c);
        return;
    }
    if (c.exists && chunks_divide(x)) {
        chunked_zset_remove(&c, a[0], selection_of(&c, &r));
        return;
    }
    struct members found = range_read(&c, &r);
    for (size_t i = 0; i < found.count; i++) zset_remove(&c, found.at[i]);
    bool took_lowest = kind == BY_RANK ? r.start == 0 : kind == BY_SCORE && r.low <= c.head.low;
    if (took_lowest && found.count > 0) c.head.low = zset_sortable(member_score(found.at[found.count - 1].payload));
    resp_put_integer(x->reply, (int64_t)found.count);
    collection_save(&c);
}

void exec_zremrangebyrank(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    remove_range(x, a, n, BY_RANK);
}

void exec_zremrangebyscore(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    remove_range(x, a, n, BY_SCORE);
}

void exec_zremrangebylex(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    remove_range(x, a, n, BY_NAME);
}
