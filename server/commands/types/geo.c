#include "server/commands/types/geo.h"

#include <math.h>

/* Scores and distances are replicated state, and are meant to equal Redis's. The order of operations decides their last
 * bits, so do not rearrange the formulas. */

enum { BITS_MAX = 26 };
#define LONGITUDE_MAX      180.0
#define LATITUDE_MAX       85.05112878 /* where the Web Mercator map ends */
#define EARTH_RADIUS_M     6372797.560856
#define HALF_EQUATOR_M     20037726.37
#define RADIANS_PER_DEGREE (M_PI / 180)

/* ---- the grid ---- */

struct cell { /* in a grid of 2^bits by 2^bits; the eastern and northern limits have the number 2^bits */
    uint32_t column, row;
    int bits;
};

struct area {
    double west, east, south, north;
};

static uint32_t step_of(double degrees, double limit, int bits)
{
    assert(fabs(degrees) <= limit);
    return (uint32_t)((degrees + limit) / (2 * limit) * (1 << bits));
}

static double degrees_of(double step, double limit, int bits)
{
    return -limit + step / (1 << bits) * (2 * limit);
}

static struct cell cell_of(struct geo_point p, int bits)
{
    return (struct cell){step_of(p.longitude, LONGITUDE_MAX, bits), step_of(p.latitude, LATITUDE_MAX, bits), bits};
}

static struct area area_of(struct cell c)
{
    return (struct area){degrees_of(c.column, LONGITUDE_MAX, c.bits), degrees_of(c.column + 1.0, LONGITUDE_MAX, c.bits),
                         degrees_of(c.row, LATITUDE_MAX, c.bits), degrees_of(c.row + 1.0, LATITUDE_MAX, c.bits)};
}

/* Step i of spreading a number over the even bits of a word keeps these. */
static const uint64_t spread_masks[] = {0xffffffff,         0x0000ffff0000ffff, 0x00ff00ff00ff00ff,
                                        0x0f0f0f0f0f0f0f0f, 0x3333333333333333, 0x5555555555555555};

static uint64_t spread(uint64_t bits)
{
    for (int i = 1; i <= 5; i++) bits = (bits | bits << (32 >> i)) & spread_masks[i];
    return bits;
}

static uint64_t hash_of(struct cell c)
{
    return spread(c.column) << 1 | spread(c.row);
}

static uint32_t even_bits(uint64_t hash)
{
    hash &= spread_masks[5];
    for (int i = 5; i >= 1; i--) hash = (hash | hash >> (32 >> i)) & spread_masks[i - 1];
    return (uint32_t)hash;
}

static double middle(double low, double high, double limit)
{
    double degrees = (low + high) / 2;
    return degrees < limit ? degrees : limit;
}

bool geo_is_valid(struct geo_point p)
{
    return fabs(p.longitude) <= LONGITUDE_MAX && fabs(p.latitude) <= LATITUDE_MAX;
}

double geo_score(struct geo_point p)
{
    return (double)hash_of(cell_of(p, BITS_MAX));
}

struct geo_point geo_point_of(double score)
{
    uint64_t hash = fabs(score) < 0x1p63 ? (uint64_t)(int64_t)score : 0; /* ZADD can store any score */
    struct area a = area_of((struct cell){even_bits(hash >> 1), even_bits(hash), BITS_MAX});
    struct geo_point p = {middle(a.west, a.east, LONGITUDE_MAX), middle(a.south, a.north, LATITUDE_MAX)};
    assert(geo_is_valid(p));
    return p;
}

void geo_text(struct geo_point p, char out[GEO_TEXT_BYTES])
{
    static const char digits[] = "0123456789bcdefghjkmnpqrstuvwxyz";
    struct cell c = {step_of(p.longitude, LONGITUDE_MAX, BITS_MAX), step_of(p.latitude, 90, BITS_MAX), BITS_MAX};
    uint64_t hash = hash_of(c);
    for (int i = 0; i < GEO_TEXT_BYTES - 1; i++) out[i] = digits[hash >> (2 * BITS_MAX - 5 * (i + 1)) & 31];
    out[GEO_TEXT_BYTES - 1] = '0'; /* 52 bits do not fill it */
}

/* ---- distances ---- */

static double radians(double degrees)
{
    return degrees * RADIANS_PER_DEGREE;
}

static double meridian_distance_m(struct geo_point a, struct geo_point b)
{
    return EARTH_RADIUS_M * fabs(radians(b.latitude) - radians(a.latitude));
}

const struct geo_math geo_portable_math = {portable_sin, portable_cos, portable_asin};
const struct geo_math geo_local_math = {sin, cos, asin};

/* The haversine formula. */
double geo_distance_m(const struct geo_math *m, struct geo_point a, struct geo_point b)
{
    double across = m->sin((radians(b.longitude) - radians(a.longitude)) / 2);
    if (across == 0) return meridian_distance_m(a, b);
    double from = radians(a.latitude), to = radians(b.latitude), along = m->sin((to - from) / 2);
    double haversine = along * along + m->cos(from) * m->cos(to) * across * across;
    return 2 * EARTH_RADIUS_M * m->asin(haversine < 1 ? sqrt(haversine) : 1);
}

/* Decides as `m` would, but asks the faster libm first. Its error is far below the margin, even at the antipode, so
 * every machine decides alike. Sets *distance_m, unless that is NULL, if the points are within the limit. */
static bool is_within(const struct geo_math *m, struct geo_point a, struct geo_point b, double limit_m,
                      double *distance_m)
{
    enum { MARGIN_M = 10 };
    double found_m = geo_distance_m(&geo_local_math, a, b);
    if (found_m > limit_m + MARGIN_M) return false;
    if (m != &geo_local_math && (distance_m != nullptr || found_m >= limit_m - MARGIN_M))
        found_m = geo_distance_m(m, a, b);
    if (distance_m != nullptr) *distance_m = found_m;
    return found_m <= limit_m;
}

bool geo_contains(const struct geo_math *m, const struct geo_shape *s, struct geo_point p, double *distance_m)
{
    double meridian_m = meridian_distance_m(p, s->center);
    if (!s->is_box) /* The first test is a shortcut, and its added metre exceeds any rounding error. */
        return meridian_m <= s->radius * s->unit_m + 1 && is_within(m, s->center, p, s->radius * s->unit_m, distance_m);
    struct geo_point abreast = {s->center.longitude, p.latitude};
    if (meridian_m > s->height * s->unit_m / 2 || !is_within(m, p, abreast, s->width * s->unit_m / 2, nullptr))
        return false;
    if (distance_m != nullptr) *distance_m = geo_distance_m(m, s->center, p);
    return true;
}

/* ---- searching: the cell of the center and its eight neighbours, in a grid that is coarse enough ---- */

static int grid_bits(const struct geo_shape *s)
{
    double half_width = s->width / 2, half_height = s->height / 2, latitude = fabs(s->center.latitude);
    double reach_m = (s->is_box ? sqrt(half_width * half_width + half_height * half_height) : s->radius) * s->unit_m;
    int bits = -1 - (latitude > 66) - (latitude > 80); /* cells are narrower near the poles */
    for (; reach_m < HALF_EQUATOR_M && bits < BITS_MAX; bits++) reach_m *= 2;
    return bits < 1 ? 1 : bits;
}

/* For a shape that reaches less than a quarter of the way round the earth. */
static struct area bounds_of(const struct geo_shape *s)
{
    struct geo_point c = s->center;
    double up_m = s->unit_m * (s->is_box ? s->height / 2 : s->radius);
    double side_m = s->unit_m * (s->is_box ? s->width / 2 : s->radius);
    double up = up_m / EARTH_RADIUS_M / RADIANS_PER_DEGREE;
    double poleward = c.latitude < 0 ? c.latitude - up : c.latitude + up;
    double side = side_m / EARTH_RADIUS_M / portable_cos(radians(poleward)) / RADIANS_PER_DEGREE;
    return (struct area){c.longitude - side, c.longitude + side, c.latitude - up, c.latitude + up};
}

/* The grid wraps round in both directions. */
static struct cell neighbour(struct cell c, int east, int north)
{
    uint32_t mask = (1U << c.bits) - 1;
    if (east != 0) c.column = (c.column + (uint32_t)east) & mask;
    if (north != 0) c.row = (c.row + (uint32_t)north) & mask;
    return c;
}

static bool neighbours_cover(struct cell c, struct area bounds)
{
    struct area high = area_of(neighbour(c, 1, 1)), low = area_of(neighbour(c, -1, -1));
    return high.north >= bounds.north && high.east >= bounds.east && low.south <= bounds.south &&
           low.west <= bounds.west;
}

static bool reaches_neighbour(struct area bounds, struct area own, int east, int north)
{
    return !(east > 0 && own.east > bounds.east) && !(east < 0 && own.west < bounds.west) &&
           !(north > 0 && own.north > bounds.north) && !(north < 0 && own.south < bounds.south);
}

uint32_t geo_ranges(const struct geo_shape *s, struct geo_range out[GEO_RANGES_MAX])
{
    static const struct {
        int east, north;
    } moves[GEO_RANGES_MAX] = {{0, 0}, {0, 1}, {0, -1}, {1, 0}, {-1, 0}, {1, 1}, {-1, 1}, {1, -1}, {-1, -1}};
    struct cell own = cell_of(s->center, grid_bits(s));
    struct area bounds = {0};
    if (own.bits > 1) {
        bounds = bounds_of(s);
        if (!neighbours_cover(own, bounds)) own = cell_of(s->center, own.bits - 1);
    }
    uint32_t count = 0;
    int shift = 2 * (BITS_MAX - own.bits);
    for (int i = 0; i < GEO_RANGES_MAX; i++) {
        if (own.bits > 1 && !reaches_neighbour(bounds, area_of(own), moves[i].east, moves[i].north)) continue;
        uint64_t hash = hash_of(neighbour(own, moves[i].east, moves[i].north));
        struct geo_range range = {(double)(hash << shift), (double)((hash + 1) << shift)};
        bool is_new = range.low < range.high; /* beyond 2^53, at the eastern limit, a double cannot tell them apart */
        for (uint32_t k = 0; k < count; k++) is_new = is_new && out[k].low != range.low;
        if (is_new) out[count++] = range;
    }
    return count;
}
