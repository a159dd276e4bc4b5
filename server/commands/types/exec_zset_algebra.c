#include <assert.h>
#include <math.h>
#include <stdlib.h>

#include "server/commands/bulk/chunked.h"
#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/zset.h"
#include "server/commands/record_sort.h"

/* Union, intersection and difference of sorted sets. A set counts as a sorted set whose scores are 1. */

enum operation { UNION, INTERSECTION, DIFFERENCE };
enum output { OUTPUT_REPLY, OUTPUT_STORE, OUTPUT_COUNT };
enum aggregate { AGGREGATE_SUM, AGGREGATE_MIN, AGGREGATE_MAX };

struct term { /* how a source's scores count */
    double weight;
    bool is_set;
};

struct source {
    struct collection c;
    struct term term;
    uint32_t position;
};

struct scored {
    struct kv_slice name;
    double score;
    uint32_t source;
};

struct algebra {
    struct exec *x;
    const char *command;
    enum operation operation;
    enum output output;
    enum aggregate aggregate;
    bool with_scores;
    int64_t limit; /* 0: none */
    struct source *sources;
    uint32_t source_count;
    struct scored *result;
    size_t result_count;
};

/* numkeys key [key ..] */
static bool open_sources(struct algebra *z, const struct kv_slice *a, uint32_t n)
{
    struct exec *x = z->x;
    int64_t count;
    if (!exec_integer(x, a[0], &count)) return false;
    if (count < 1) return args_refuse(x, "at least 1 input key is needed for '%s' command", z->command);
    if (count > n - 1) return exec_refuse_syntax(x);
    z->source_count = (uint32_t)count;
    z->sources = x->probing ? NULL : collection_alloc(x, z->source_count, sizeof *z->sources);
    for (uint32_t i = 0; i < z->source_count && z->sources != NULL; i++) {
        struct source *s = &z->sources[i];
        if (!collection_open_any(x, a[1 + i], VALUE_ZSET, &s->c)) return false;
        if (s->c.type != VALUE_ZSET && s->c.type != VALUE_SET) return exec_refuse_type(x);
        s->term = (struct term){1, s->c.type == VALUE_SET};
        s->position = i;
    }
    return z->sources != NULL;
}

static bool parse_aggregate(struct algebra *z, struct kv_slice word)
{
    if (exec_word(word, "SUM")) z->aggregate = AGGREGATE_SUM;
    else if (exec_word(word, "MIN")) z->aggregate = AGGREGATE_MIN;
    else if (exec_word(word, "MAX")) z->aggregate = AGGREGATE_MAX;
    else return exec_refuse_syntax(z->x);
    return true;
}

static bool parse_options(struct algebra *z, const struct kv_slice *a, uint32_t n)
{
    bool combines = z->operation != DIFFERENCE && z->output != OUTPUT_COUNT;
    for (uint32_t i = 0; i < n; i++) {
        if (combines && n - i > z->source_count && exec_word(a[i], "WEIGHTS")) {
            for (uint32_t k = 0; k < z->source_count; k++)
                if (!args_parse_double(a[++i], true, &z->sources[k].term.weight))
                    return args_refuse(z->x, "weight value is not a float");
        } else if (combines && i + 1 < n && exec_word(a[i], "AGGREGATE")) {
            if (!parse_aggregate(z, a[++i])) return false;
        } else if (z->output == OUTPUT_REPLY && exec_word(a[i], "WITHSCORES")) {
            z->with_scores = true;
        } else if (z->output == OUTPUT_COUNT && i + 1 < n && exec_word(a[i], "LIMIT")) {
            if (!args_at_least(z->x, a[++i], 0, "LIMIT can't be negative", &z->limit)) return false;
        } else {
            return exec_refuse_syntax(z->x);
        }
    }
    return true;
}

static double weighted(struct term t, struct kv_slice payload)
{
    return t.weight * (t.is_set ? 1 : member_score(payload));
}

static double zero_if_nan(double score)
{
    return isnan(score) ? 0 : score;
}

static double combine(enum aggregate how, double so_far, double next)
{
    if (how == AGGREGATE_SUM) return zero_if_nan(so_far + next);
    return (how == AGGREGATE_MIN ? next < so_far : next > so_far) ? next : so_far;
}

/* Keeps the members of the first source that are in all of the others, or in none. */
static void filter(struct algebra *z)
{
    bool in_all = z->operation == INTERSECTION;
    struct members first = members_all(&z->sources[0].c);
    struct member_finder finder;
    z->result = collection_alloc(z->x, first.count, sizeof *z->result);
    if (z->source_count > 1) member_finder_open(&finder, &z->sources[1].c, &z->sources[0].c);
    for (size_t i = 0; i < first.count && z->result != NULL && exec_is_running(z->x); i++) {
        struct scored m = {first.at[i].name, zero_if_nan(weighted(z->sources[0].term, first.at[i].payload)), 0};
        struct kv_slice payload = {0};
        uint32_t k = 1;
        for (; k < z->source_count; k++) {
            struct collection *c = &z->sources[k].c;
            if ((k == 1 ? member_finder_get(&finder, m.name, &payload) : member_get(c, m.name, &payload)) != in_all)
                break;
            if (in_all) m.score = combine(z->aggregate, m.score, weighted(z->sources[k].term, payload));
        }
        if (k == z->source_count) z->result[z->result_count++] = m;
        if (z->limit > 0 && z->result_count == (size_t)z->limit) return;
    }
}

static struct record_key name_key(const void *record)
{
    const struct scored *m = record;
    return (struct record_key){.text = m->name, .tie = m->source};
}

static void unite(struct algebra *z)
{
    size_t total = 0, count = 0;
    for (uint32_t i = 0; i < z->source_count; i++) total += z->sources[i].c.head.count;
    struct scored *all = z->result = collection_alloc(z->x, total, sizeof *all);
    if (all == NULL) return;
    for (uint32_t i = 0; i < z->source_count; i++) {
        struct members own = members_all(&z->sources[i].c);
        struct term term = z->sources[i].term;
        for (size_t k = 0; k < own.count; k++)
            all[count++] = (struct scored){own.at[k].name, zero_if_nan(weighted(term, own.at[k].payload)), i};
    }
    records_sort(all, count, sizeof *all, name_key);
    for (size_t i = 0; i < count; i++) {
        struct scored *last = z->result_count == 0 ? NULL : &all[z->result_count - 1];
        if (last != NULL && kv_slice_eq(last->name, all[i].name))
            last->score = combine(z->aggregate, last->score, all[i].score);
        else all[z->result_count++] = all[i];
    }
}

static int size_order(const void *a, const void *b)
{
    const struct source *first = a, *second = b;
    if (first->c.head.count != second->c.head.count) return first->c.head.count < second->c.head.count ? -1 : 1;
    return first->position < second->position ? -1 : 1;
}

static struct record_key score_key(const void *record)
{
    const struct scored *m = record;
    return (struct record_key){.number = zset_sortable(m->score), .text = m->name};
}

static void reply(struct algebra *z)
{
    struct kv_buf *out = z->x->reply;
    records_sort(z->result, z->result_count, sizeof *z->result, score_key);
    resp_put_header(out, z->with_scores ? RESP_SHAPE_PAIRS : RESP_SHAPE_ARRAY, z->result_count);
    for (size_t i = 0; i < z->result_count && exec_is_running(z->x); i++) {
        if (z->with_scores) resp_put_array(out, 2);
        resp_put_bulk(out, z->result[i].name);
        if (z->with_scores) exec_reply_score(z->x, z->result[i].score);
    }
}

static void store(struct algebra *z, struct kv_slice key)
{
    struct collection target;
    if (!collection_replace(z->x, key, VALUE_ZSET, &target)) return;
    for (size_t i = 0; i < z->result_count && exec_is_running(z->x); i++)
        zset_put(&target, z->result[i].name, z->result[i].score, NULL);
    collection_save(&target);
}

struct formula { /* what later runs in chunks need of the arguments and the sources */
    enum aggregate aggregate;
    uint32_t count;
    struct term terms[];
};

static struct member_merge *merge_begin(const struct algebra *z)
{
    struct formula *f = chunks_alloc(z->x, sizeof *f + z->source_count * sizeof f->terms[0]);
    struct member_merge *merge = member_merge_begin(z->x, z->source_count, f);
    if (f == NULL) return NULL;
    f->aggregate = z->aggregate;
    for (; f->count < z->source_count; f->count++) {
        f->terms[f->count] = z->sources[f->count].term;
        member_merge_add(merge, &z->sources[f->count].c);
    }
    return merge;
}

static double merged_score(enum operation operation, const struct formula *f, const struct merged_member *m)
{
    double score = zero_if_nan(weighted(f->terms[m->at[0].source], m->at[0].payload));
    for (uint32_t i = 1; i < m->count; i++) {
        double next = weighted(f->terms[m->at[i].source], m->at[i].payload);
        score = combine(f->aggregate, score, operation == UNION ? zero_if_nan(next) : next);
    }
    return score;
}

static void store_in_chunks(const struct algebra *z, struct kv_slice key, struct member_merge *merge)
{
    struct collection target;
    if (merge == NULL || !chunks_target_open(z->x, key, VALUE_ZSET, &target)) return;
    const struct formula *f = member_merge_context(merge);
    for (struct merged_member m; member_merge_next(z->x, merge, &m);) {
        bool is_only_in_first = m.count == 1 && m.at[0].source == 0;
        if (z->operation == UNION || (z->operation == INTERSECTION ? m.count == f->count : is_only_in_first))
            zset_builder_add(member_merge_builder(merge), &target, m.name, merged_score(z->operation, f, &m));
    }
    zset_builder_end(member_merge_builder(merge), &target);
    chunks_target_store(&target);
}

static void reply_count_to_limit(struct algebra *z)
{
    struct collection **sets = collection_alloc(z->x, z->source_count, sizeof *sets);
    if (sets == NULL) return;
    for (uint32_t i = 0; i < z->source_count; i++) sets[i] = &z->sources[i].c;
    resp_put_integer(z->x->reply, (int64_t)members_count_common(sets, z->source_count, (uint64_t)z->limit));
}

static void run(struct algebra z, const struct kv_slice *a, uint32_t n)
{
    uint32_t at = z.output == OUTPUT_STORE;
    struct member_merge *merge = z.output == OUTPUT_STORE ? member_merge_resume(z.x) : NULL;
    if (merge != NULL) {
        store_in_chunks(&z, a[0], merge);
        return;
    }
    if (!open_sources(&z, a + at, n - at)) return;
    assert(z.sources != NULL);
    at += 1 + z.source_count;
    if (!parse_options(&z, a + at, n - at)) return;
    /* The smallest first is faster, and it is the order in which Redis adds scores. */
    if (z.operation != DIFFERENCE) qsort(z.sources, z.source_count, sizeof *z.sources, size_order);
    if (z.output == OUTPUT_STORE && chunks_divide(z.x)) {
        store_in_chunks(&z, a[0], merge_begin(&z));
        return;
    }
    if (z.limit > 0 &&
        entry_has(z.x, ENTRY_PARTIAL_READS)) { /* in a transaction, what it reads decides whether a limit is broken */
        reply_count_to_limit(&z);
        return;
    }
    if (z.operation == UNION) unite(&z);
    else filter(&z);
    if (z.result == NULL) return;
    if (z.output == OUTPUT_REPLY) reply(&z);
    else resp_put_integer(z.x->reply, (int64_t)z.result_count);
    if (z.output == OUTPUT_STORE) store(&z, a[0]);
}

#define ALGEBRA_COMMAND(name, what, how)                                                                               \
    void exec_##name(struct exec *x, const struct kv_slice *a, uint32_t n)                                             \
    {                                                                                                                  \
        run((struct algebra){.x = x, .command = #name, .operation = (what), .output = (how)}, a, n);                   \
    }
ALGEBRA_COMMAND(zunion, UNION, OUTPUT_REPLY)
ALGEBRA_COMMAND(zinter, INTERSECTION, OUTPUT_REPLY)
ALGEBRA_COMMAND(zdiff, DIFFERENCE, OUTPUT_REPLY)
ALGEBRA_COMMAND(zunionstore, UNION, OUTPUT_STORE)
ALGEBRA_COMMAND(zinterstore, INTERSECTION, OUTPUT_STORE)
ALGEBRA_COMMAND(zdiffstore, DIFFERENCE, OUTPUT_STORE)
ALGEBRA_COMMAND(zintercard, INTERSECTION, OUTPUT_COUNT)
