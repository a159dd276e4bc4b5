/* The arithmetic of the GEO commands. tests/e2e/hll_geo.py compares their replies with Redis. */
#include <inttypes.h>
#include <math.h>

#include "client/base/hash.h"
#include "server/commands/types/geo.h"
#include "tests/unit/unit.h"

static double uniform(uint64_t *random)
{
    return (double)(kv_random_next(random) >> 11) * 0x1p-53;
}

static struct geo_point any_point(uint64_t *random)
{
    double longitude = uniform(random) * 360 - 180;
    return (struct geo_point){longitude, uniform(random) * 170 - 85};
}

/* 1 if it is not the nearest double. */
static int misrounded(double got, long double exact)
{
    double nearest = (double)exact;
    if (got != nearest && got != nextafter(nearest, got)) ck_abort_msg("%a is not %a", got, nearest);
    return got != nearest;
}

START_TEST(trigonometry_is_exact_to_the_last_bit)
{
    enum { COUNT = 30000 };
    uint64_t random = 1;
    int missed = misrounded(portable_asin(1), asinl(1)) + misrounded(portable_sin(M_PI), sinl(M_PI));
    for (int i = 0; i < COUNT; i++) {
        double x = ldexp(uniform(&random), i % 2 == 0 ? 0 : -(i % 40)), angle = i % 3 == 0 ? -8 * x : 8 * x;
        missed += misrounded(portable_sin(angle), sinl(angle)) + misrounded(portable_cos(angle), cosl(angle));
        missed += misrounded(portable_asin(x), asinl(x));
    }
    ck_assert_int_lt(missed, COUNT / 100);
}
END_TEST

/* Distances are replicated state. The digest must be the same on every machine, and in every release. */
START_TEST(distances_never_change)
{
    uint64_t random = 1, digest = 0, bits;
    for (int i = 0; i < 20000; i++) {
        struct geo_point a = geo_point_of(geo_score(any_point(&random))), b = any_point(&random);
        if (i % 2 == 0) b = (struct geo_point){a.longitude * 0.999, a.latitude * 0.9999};
        double distance_m = geo_distance_m(&geo_portable_math, a, b);
        memcpy(&bits, &distance_m, sizeof bits);
        digest = digest * 31 + bits;
    }
    ck_assert_msg(digest == UINT64_C(0x604e07656b86fd70), "%" PRIx64, digest);
}
END_TEST

START_TEST(extreme_shapes_give_disjoint_ranges)
{
    static const double longitudes[] = {-180, -0.0, 13, 180}, latitudes[] = {-85.05112878, 0, 70, 85.05112878};
    static const double sizes[] = {0, 5e-324, 1e-200, 0.5, 5e5, 2.5e6, 5e6, 1e7, 4e7, 1e308, INFINITY};
    static const double scores[] = {-INFINITY, -1e19, -1, -0.5, 0, 0x1p52, 0x1p54, 0x1p63, 1e300, INFINITY};
    enum { SIZES = sizeof sizes / sizeof sizes[0] };
    for (int i = 0; i < 32 * SIZES * SIZES; i++) {
        struct geo_shape s = {.center = {longitudes[i % 4], latitudes[i / 4 % 4]}, .is_box = i / 16 % 2, .unit_m = 1};
        s.radius = s.width = sizes[i / 32 % SIZES];
        s.height = sizes[i / 32 / SIZES];
        struct geo_range r[GEO_RANGES_MAX];
        uint32_t count = geo_ranges(&s, r);
        for (uint32_t a = 0; a < count; a++)
            for (uint32_t b = 0; b < a; b++)
                if (r[a].high > r[b].low && r[b].high > r[a].low) ck_abort_msg("shape %d: ranges overlap", i);
        double distance_m = 0;
        (void)geo_contains(&geo_portable_math, &s, geo_point_of(scores[i % 10]), &distance_m);
        ck_assert(distance_m >= 0 && distance_m < 2.003e7);
    }
}
END_TEST

START_TEST(a_radius_ends_at_the_portable_distance)
{
    static const double extra_m[] = {-1e4, -11, -9, -1e-6, 0, 1e-6, 9, 11, 1e4};
    uint64_t random = 2;
    for (int i = 0; i < 9000; i++) {
        struct geo_point p = any_point(&random);
        struct geo_shape s = {.center = any_point(&random), .unit_m = 1};
        double expected_m = geo_distance_m(&geo_portable_math, s.center, p), found_m = -1;
        s.radius = fmax(expected_m + extra_m[i % 9], 0);
        bool is_inside = expected_m <= s.radius;
        if (geo_contains(&geo_portable_math, &s, p, nullptr) != is_inside ||
            geo_contains(&geo_portable_math, &s, p, &found_m) != is_inside || (is_inside && found_m != expected_m))
            ck_abort_msg("case %d is decided differently", i);
    }
}
END_TEST

UNIT_MAIN("geo", trigonometry_is_exact_to_the_last_bit, distances_never_change, extreme_shapes_give_disjoint_ranges,
          a_radius_ends_at_the_portable_distance)
