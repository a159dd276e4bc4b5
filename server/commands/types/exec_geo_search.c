#include "server/commands/bulk/chunked.h"
#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/zset.h"
#include "server/commands/record_sort.h"
#include "server/commands/types/exec_geo.h"

/* GEOSEARCH, GEORADIUS and their relatives. As in Redis, the type of the key is checked before the arguments. */

enum { PLACE_WORK = 4 }; /* testing a place takes about as long as reading so many elements */
enum order { UNSORTED, NEAREST_FIRST, FARTHEST_FIRST };

struct search {
    struct collection source;
    const char *command; /* of GEOSEARCH and GEOSEARCHSTORE, whose options give the shape; else NULL */
    struct geo_shape shape;
    bool from_member, from_point, by_radius;
    enum order order;
    int64_t count; /* 0: all */
    bool takes_any, with_distance, with_hash, with_point, stores_distance;
    const struct kv_slice *target; /* NULL: the places are the reply */
};

struct place {
    struct kv_slice name;
    double score, distance_m;
    size_t sequence; /* Places at one distance stay in the order in which they were found. */
};

struct places {
    struct place *at;
    size_t count, capacity;
};

/* ---- arguments ---- */

static bool parse_member(struct search *s, struct kv_slice name)
{
    struct exec *x = s->source.x;
    if (!s->source.exists || geo_member_point(&s->source, name, &s->shape.center)) return true;
    if (!entry_has(x, ENTRY_VALKEY_REPLIES)) return args_refuse(x, "could not decode requested zset member");
    return args_refuse(x, "member %.*s does not exist", ARGS_QUOTED(name));
}

static bool parse_radius(struct exec *x, const struct kv_slice a[2], struct geo_shape *shape)
{
    if (!args_parse_double(a[0], true, &shape->radius)) return args_refuse(x, "need numeric radius");
    if (shape->radius < 0) return args_refuse(x, "radius cannot be negative");
    return geo_parse_unit(x, a[1], &shape->unit_m);
}

static bool parse_box(struct exec *x, const struct kv_slice a[3], struct geo_shape *shape)
{
    shape->is_box = true;
    if (!args_parse_double(a[0], true, &shape->width)) return args_refuse(x, "need numeric width");
    if (!args_parse_double(a[1], true, &shape->height)) return args_refuse(x, "need numeric height");
    if (shape->width < 0 || shape->height < 0) return args_refuse(x, "height or width cannot be negative");
    return geo_parse_unit(x, a[2], &shape->unit_m);
}

/* These take the option at a[0], and return how many of the `n` words belong to it. 0: it is none of theirs. */

static uint32_t take_search_option(struct search *s, const struct kv_slice *a, uint32_t n)
{
    struct exec *x = s->source.x;
    if (s->target != NULL && exec_word(a[0], "STOREDIST")) {
        s->stores_distance = true;
        return 1;
    }
    if (n > 1 && !s->from_point && exec_word(a[0], "FROMMEMBER")) {
        s->from_member = parse_member(s, a[1]);
        return 2;
    }
    if (n > 2 && !s->from_member && exec_word(a[0], "FROMLONLAT")) {
        s->from_point = geo_parse_point(x, a + 1, &s->shape.center);
        return 3;
    }
    if (n > 2 && !s->shape.is_box && exec_word(a[0], "BYRADIUS")) {
        s->by_radius = parse_radius(x, a + 1, &s->shape);
        return 3;
    }
    if (n > 3 && !s->by_radius && exec_word(a[0], "BYBOX")) {
        parse_box(x, a + 1, &s->shape);
        return 4;
    }
    return 0;
}

/* kv_op_key_args() must find the same target. */
static uint32_t take_store_option(struct search *s, const struct kv_slice *a, uint32_t n)
{
    if (n < 2 || !s->source.x->is_write || !(exec_word(a[0], "STORE") || exec_word(a[0], "STOREDIST"))) return 0;
    s->stores_distance = exec_word(a[0], "STOREDIST");
    s->target = &a[1];
    return 2;
}

static uint32_t take_option(struct search *s, const struct kv_slice *a, uint32_t n)
{
    struct exec *x = s->source.x;
    if (n > 1 && exec_word(a[0], "COUNT")) {
        if (exec_integer(x, a[1], &s->count) && s->count <= 0) args_refuse(x, "COUNT must be > 0");
        return 2;
    }
    if (exec_word(a[0], "WITHDIST")) s->with_distance = true;
    else if (exec_word(a[0], "WITHHASH")) s->with_hash = true;
    else if (exec_word(a[0], "WITHCOORD")) s->with_point = true;
    else if (exec_word(a[0], "ANY")) s->takes_any = true;
    else if (exec_word(a[0], "ASC")) s->order = NEAREST_FIRST;
    else if (exec_word(a[0], "DESC")) s->order = FARTHEST_FIRST;
    else return s->command != NULL ? take_search_option(s, a, n) : take_store_option(s, a, n);
    return 1;
}

static bool parse_options(struct search *s, const struct kv_slice *a, uint32_t n)
{
    struct exec *x = s->source.x;
    for (uint32_t at = 0, taken; at < n; at += taken) {
        taken = take_option(s, a + at, n - at);
        if (taken == 0) return exec_refuse_syntax(x);
        if (!exec_is_running(x)) return false;
    }
    if (s->target != NULL && (s->with_distance || s->with_hash || s->with_point))
        return args_refuse(x, "%s is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
                           s->command != NULL ? s->command : "STORE option in GEORADIUS");
    if (s->command != NULL && !s->from_member && !s->from_point)
        return args_refuse(x, "exactly one of FROMMEMBER or FROMLONLAT can be specified for %s", s->command);
    if (s->command != NULL && !s->by_radius && !s->shape.is_box)
        return args_refuse(x, "exactly one of BYRADIUS and BYBOX can be specified for %s", s->command);
    if (s->takes_any && s->count == 0) return args_refuse(x, "the ANY argument requires COUNT argument");
    if (s->count > 0 && !s->takes_any && s->order == UNSORTED) s->order = NEAREST_FIRST;
    return true;
}

/* ---- finding ---- */

static bool places_append(struct exec *x, struct places *found, struct place p)
{
    if (found->count == found->capacity) {
        size_t capacity = found->capacity == 0 ? 8 : 2 * found->capacity;
        struct place *grown = collection_alloc(x, capacity, sizeof *grown);
        if (grown == NULL) return false;
        if (found->count > 0) memcpy(grown, found->at, found->count * sizeof *grown);
        found->at = grown;
        found->capacity = capacity;
    }
    p.sequence = found->count;
    found->at[found->count++] = p;
    return true;
}

/* False: the search is over. */
static bool search_range(struct search *s, struct geo_range range, struct places *found)
{
    struct exec *x = s->source.x;
    struct zset_cursor cursor;
    bool needs_distance = s->order != UNSORTED || s->with_distance || s->stores_distance;
    zset_cursor_open(&cursor, &s->source, false, 0);
    zset_cursor_scores(&cursor, zset_sortable(range.low), zset_sortable(range.high) - 1);
    for (struct member m; zset_next(&cursor, &m);) {
        struct place p = {.name = m.name, .score = member_score(m.payload)};
        for (int i = 1; i < PLACE_WORK; i++)
            if (!collection_work(x)) return false;
        if (!geo_contains(geo_math_of(x), &s->shape, geo_point_of(p.score), needs_distance ? &p.distance_m : nullptr))
            continue;
        if (!places_append(x, found, p) || (s->takes_any && found->count == (uint64_t)s->count)) return false;
    }
    return exec_is_running(x);
}

static struct record_key nearest_first(const void *record)
{
    const struct place *p = record;
    return (struct record_key){.number = zset_sortable(p->distance_m), .tie = p->sequence};
}

static struct record_key farthest_first(const void *record)
{
    const struct place *p = record;
    return (struct record_key){.number = ~zset_sortable(p->distance_m), .tie = p->sequence};
}

static struct places find(struct search *s)
{
    struct places found = {0};
    struct geo_range ranges[GEO_RANGES_MAX];
    uint32_t range_count = s->source.exists ? geo_ranges(&s->shape, ranges) : 0;
    for (uint32_t i = 0; i < range_count; i++)
        if (!search_range(s, ranges[i], &found)) break;
    if (!exec_is_running(s->source.x)) return (struct places){0};
    if (s->order != UNSORTED)
        records_sort(found.at, found.count, sizeof *found.at,
                     s->order == NEAREST_FIRST ? nearest_first : farthest_first);
    if (s->count > 0 && found.count > (uint64_t)s->count) found.count = (size_t)s->count;
    return found;
}

/* ---- commands ---- */

static void reply(const struct search *s, struct places found)
{
    struct exec *x = s->source.x;
    size_t details = (size_t)s->with_distance + s->with_hash + s->with_point;
    resp_put_array(x->reply, found.count);
    for (size_t i = 0; i < found.count && collection_may_reply(x); i++) {
        const struct place *p = &found.at[i];
        if (details > 0) resp_put_array(x->reply, 1 + details);
        resp_put_bulk(x->reply, p->name);
        if (s->with_distance) geo_reply_distance(x, p->distance_m / s->shape.unit_m);
        if (s->with_hash) resp_put_integer(x->reply, (int64_t)p->score); /* it lay in a range, so it fits */
        if (s->with_point) geo_reply_point(x, geo_point_of(p->score));
    }
}

static void store(const struct search *s, struct places found)
{
    struct exec *x = s->source.x;
    struct collection target;
    if (!collection_replace(x, *s->target, VALUE_ZSET, &target)) return;
    for (size_t i = 0; i < found.count && exec_is_running(x); i++) {
        const struct place *p = &found.at[i];
        zset_put(&target, p->name, s->stores_distance ? p->distance_m / s->shape.unit_m : p->score, NULL);
    }
    resp_put_integer(x->reply, (int64_t)found.count);
    collection_save(&target);
}

struct chunked_search {
    struct zset_walk walk;
    struct sorter sorter;
    struct zset_builder builder;
    uint32_t range; /* the next to open */
    uint64_t found;
    bool is_walking;
};

/* Without an order, or with one that leaves no place out, a place is stored when it is found. */
static void find_in_chunks(struct search *s, struct chunked_search *p, struct collection *target, bool sorts)
{
    struct exec *x = s->source.x;
    struct geo_range ranges[GEO_RANGES_MAX];
    uint32_t range_count = s->source.exists ? geo_ranges(&s->shape, ranges) : 0;
    while (chunks_go_on(x) && (p->is_walking || p->range < range_count)) {
        struct member m;
        double distance_m;
        if (s->takes_any && p->found == (uint64_t)s->count) return;
        if (!p->is_walking) {
            struct geo_range r = ranges[p->range++];
            zset_walk_open(&p->walk, &s->source, zset_sortable(r.low), zset_sortable(r.high) - 1, false);
        }
        p->is_walking = true;
        if (!zset_walk_next(x, &p->walk, &m)) {
            p->is_walking = !chunks_go_on(x);
        } else if (geo_contains(geo_math_of(x), &s->shape, geo_point_of(member_score(m.payload)), &distance_m)) {
            double score = s->stores_distance ? distance_m / s->shape.unit_m : member_score(m.payload);
            struct sort_record record = {zset_sortable(distance_m), p->found++, score, m.name};
            if (s->order == FARTHEST_FIRST) record.key = ~record.key; /* ties stay in the order of farthest_first() */
            if (sorts) sorter_add(&p->sorter, target, record, false);
            else zset_builder_add(&p->builder, target, m.name, score);
        }
    }
}

static void store_in_chunks(struct search *s)
{
    struct exec *x = s->source.x;
    struct collection target;
    struct chunked_search *p = chunks_state(x, sizeof *p);
    bool sorts = s->count > 0 && !s->takes_any;
    if (p == NULL || !chunks_target_open(x, *s->target, VALUE_ZSET, &target)) return;
    p->sorter.number = 1;
    p->builder.is_by_score = true;
    find_in_chunks(s, p, &target, sorts);
    for (struct sort_record r; sorts && target.head.count < (uint64_t)s->count && sorter_next(&p->sorter, &target, &r);)
        zset_builder_add(&p->builder, &target, r.name, r.score);
    zset_builder_end(&p->builder, &target);
    sorter_end(&p->sorter, &target);
    chunks_target_store(&target);
}

static void run(struct search *s, const struct kv_slice *options, uint32_t option_count)
{
    if (!parse_options(s, options, option_count)) return;
    if (s->target != NULL && chunks_divide(s->source.x)) store_in_chunks(s);
    else if (s->target != NULL) store(s, find(s));
    else reply(s, find(s));
}

void exec_geosearch(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct search s = {.command = "GEOSEARCH"};
    if (collection_open(x, a[0], VALUE_ZSET, &s.source)) run(&s, a + 1, n - 1);
}

void exec_geosearchstore(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct search s = {.command = "GEOSEARCHSTORE", .target = &a[0]};
    if (collection_open(x, a[1], VALUE_ZSET, &s.source)) run(&s, a + 2, n - 2);
}

void exec_georadius(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct search s = {0};
    if (!collection_open(x, a[0], VALUE_ZSET, &s.source)) return;
    if (geo_parse_point(x, a + 1, &s.shape.center) && parse_radius(x, a + 3, &s.shape)) run(&s, a + 5, n - 5);
}

void exec_georadiusbymember(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct search s = {0};
    if (!collection_open(x, a[0], VALUE_ZSET, &s.source) || !parse_member(&s, a[1])) return;
    if (!s.source.exists || parse_radius(x, a + 2, &s.shape)) run(&s, a + 4, n - 4);
}
