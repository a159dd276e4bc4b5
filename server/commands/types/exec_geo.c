#include "server/commands/types/exec_geo.h"

#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/zset.h"
#include "server/commands/types/float80.h"

/* GEO commands on single members of a sorted set. */

bool geo_parse_point(struct exec *x, const struct kv_slice a[2], struct geo_point *out)
{
    if (!args_parse_double(a[0], true, &out->longitude) || !args_parse_double(a[1], true, &out->latitude))
        return args_refuse(x, "value is not a valid float");
    return geo_is_valid(*out) || args_refuse(x, "invalid longitude,latitude pair %f,%f", out->longitude, out->latitude);
}

bool geo_parse_unit(struct exec *x, struct kv_slice text, double *unit_m)
{
    static const struct {
        const char *name;
        double metres;
    } units[] = {{"M", 1}, {"KM", 1000}, {"FT", 0.3048}, {"MI", 1609.34}};
    for (size_t i = 0; i < sizeof units / sizeof units[0]; i++) {
        if (!exec_word(text, units[i].name)) continue;
        *unit_m = units[i].metres;
        return true;
    }
    return args_refuse(x, "unsupported unit provided. please use M, KM, FT, MI");
}

bool geo_member_point(struct collection *c, struct kv_slice name, struct geo_point *out)
{
    struct kv_slice payload;
    if (!member_get(c, name, &payload)) return false;
    *out = geo_point_of(member_score(payload));
    return true;
}

static void reply_degrees(struct exec *x, double degrees)
{
    char text[FLOAT80_TEXT_BYTES];
    size_t size = float80_format(degrees, text);
    kv_buf_append_u8(x->reply, RESP_DOUBLE);
    kv_buf_append(x->reply, text, size);
    kv_buf_append(x->reply, "\r\n", 2);
}

void geo_reply_point(struct exec *x, struct geo_point p)
{
    resp_put_array(x->reply, 2);
    reply_degrees(x, p.longitude);
    reply_degrees(x, p.latitude);
}

void geo_reply_distance(struct exec *x, double distance)
{
    char text[FLOAT80_TEXT_BYTES];
    resp_put_bulk(x->reply, kv_slice(text, float80_format_fixed(distance, 4, text)));
}

struct add_options {
    bool if_absent, if_present, counts_moves;
    uint32_t first; /* the first longitude among the arguments */
};

static bool parse_add(struct exec *x, const struct kv_slice *a, uint32_t n, struct add_options *o)
{
    struct geo_point p;
    for (*o = (struct add_options){.first = 1}; o->first < n; o->first++) {
        if (exec_word(a[o->first], "NX")) o->if_absent = true;
        else if (exec_word(a[o->first], "XX")) o->if_present = true;
        else if (exec_word(a[o->first], "CH")) o->counts_moves = true;
        else break;
    }
    if (o->first == n || (n - o->first) % 3 != 0 || (o->if_absent && o->if_present)) return exec_refuse_syntax(x);
    for (uint32_t i = o->first; i < n; i += 3)
        if (!geo_parse_point(x, a + i, &p)) return false;
    return true;
}

void exec_geoadd(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct add_options o;
    struct collection c;
    struct geo_point p;
    int64_t count = 0;
    if (!parse_add(x, a, n, &o) || !collection_open(x, a[0], VALUE_ZSET, &c)) return;
    if (n - o.first > 3) collection_read_own_writes(&c);
    for (uint32_t i = o.first; i < n && exec_is_running(x) && geo_parse_point(x, a + i, &p); i += 3) {
        struct kv_slice payload;
        bool exists = member_get(&c, a[i + 2], &payload);
        double score = geo_score(p), old = exists ? member_score(payload) : 0;
        if (exists ? o.if_absent || score == old : o.if_present) continue;
        zset_put(&c, a[i + 2], score, exists ? &old : NULL);
        count += !exists || o.counts_moves;
    }
    resp_put_integer(x->reply, count);
    collection_save(&c);
}

void exec_geopos(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    if (!collection_open(x, a[0], VALUE_ZSET, &c)) return;
    resp_put_array(x->reply, n - 1);
    for (uint32_t i = 1; i < n; i++) {
        struct geo_point p;
        if (geo_member_point(&c, a[i], &p)) geo_reply_point(x, p);
        else resp_put_null_array(x->reply);
    }
}

void exec_geohash(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    if (!collection_open(x, a[0], VALUE_ZSET, &c)) return;
    resp_put_array(x->reply, n - 1);
    for (uint32_t i = 1; i < n; i++) {
        struct geo_point p;
        char text[GEO_TEXT_BYTES];
        if (geo_member_point(&c, a[i], &p)) {
            geo_text(p, text);
            resp_put_bulk(x->reply, kv_slice(text, sizeof text));
        } else {
            resp_put_null(x->reply);
        }
    }
}

void exec_geodist(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    struct geo_point from, to;
    double unit_m = 1;
    if (n > 4) exec_refuse_syntax(x);
    else if (n == 4) geo_parse_unit(x, a[3], &unit_m);
    if (!collection_open(x, a[0], VALUE_ZSET, &c)) return;
    if (geo_member_point(&c, a[1], &from) && geo_member_point(&c, a[2], &to))
        geo_reply_distance(x, geo_distance_m(geo_math_of(x), from, to) / unit_m);
    else resp_put_null(x->reply);
}
