#ifndef SERVER_COMMANDS_GEO_H
#define SERVER_COMMANDS_GEO_H
#include <stdbool.h>
#include <stdint.h>

#include "server/commands/types/portable_math.h"

/* Places as scores of a sorted set, as in Redis. Longitude and latitude are each divided into 2^26 steps, and the score
 * interleaves the bits of both numbers (a geohash). The places in one cell of a coarser grid are thus a range of
 * scores. The earth is a sphere. With geo_portable_math all results are the same on every machine. */
enum { GEO_TEXT_BYTES = 11, GEO_RANGES_MAX = 9 };

struct geo_point { /* in degrees */
    double longitude, latitude;
};
/* Within 180 degrees of longitude and 85.05112878 of latitude. The functions below need valid points. */
bool geo_is_valid(struct geo_point p);
double geo_score(struct geo_point p);
struct geo_point geo_point_of(double score);                 /* the middle of its cell; valid for any score */
void geo_text(struct geo_point p, char out[GEO_TEXT_BYTES]); /* the standard geohash; not terminated */

struct geo_math {
    double (*sin)(double), (*cos)(double), (*asin)(double);
};
extern const struct geo_math geo_portable_math;
/* That of libm, which Redis uses. It is several times as fast, but its last bit may differ between machines. */
extern const struct geo_math geo_local_math;
double geo_distance_m(const struct geo_math *m, struct geo_point a, struct geo_point b);

struct geo_shape {
    struct geo_point center;
    bool is_box;
    double radius, width, height; /* in units; not negative, perhaps infinite */
    double unit_m;
};
/* Tells whether the shape contains the point. If so, sets the distance from the center, unless that is NULL. */
bool geo_contains(const struct geo_math *m, const struct geo_shape *s, struct geo_point p, double *distance_m);

struct geo_range {
    double low, high; /* `high` is excluded */
};
/* The disjoint ranges of scores that Redis searches for a shape, in its order. Returns their number. */
uint32_t geo_ranges(const struct geo_shape *s, struct geo_range out[GEO_RANGES_MAX]);
#endif
