#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "server/commands/collection/collection_args.h"
#include "server/commands/types/float80.h"
#include "tests/unit/unit.h"

/* Numbers are mostly parsed and formatted in integers. The results must be those of libc. */
enum { ROUNDS = 20000 };
static uint64_t seed = 1;

static uint64_t draw(uint64_t below)
{
    return kv_random_next(&seed) % below;
}

/* Short decimals, powers of two and of ten with their neighbours, and any bits. */
static double draw_double(void)
{
    double v = ldexp((double)(kv_random_next(&seed) >> 11), (int)draw(140) - 125);
    switch (draw(5)) {
    case 0: v = (double)draw((uint64_t)pow(10, (double)(1 + draw(17)))) / pow(10, (double)draw(22)); break;
    case 1: v = ldexp(1, (int)draw(130) - 65); break;
    case 2: v = pow(10, (double)draw(40) - 20); break;
    case 3: v = ldexp((double)(kv_random_next(&seed) >> 11), -(int)draw(8)); break; /* ties at the 17th digit */
    default: break;
    }
    if (draw(4) == 0) v = nextafter(v, draw(2) == 0 ? 0 : INFINITY);
    return draw(2) == 0 ? v : -v;
}

START_TEST(a_score_has_the_fewest_digits_that_read_back)
{
    for (int i = 0; i < ROUNDS; i++) {
        char text[RESP_DOUBLE_BYTES], got[RESP_DOUBLE_BYTES] = {0}, want[64];
        double v = draw_double();
        struct kv_slice s = resp_format_double(v, text);
        memcpy(got, s.data, s.size);
        ck_assert_msg(strtod(got, NULL) == v, "%a is not %s", v, got);
        (void)snprintf(want, sizeof want, "%.14e", v);
        if (isnormal(v) && v != floor(v) && strtod(want, NULL) == v)
            ck_assert_msg(strtold(want, NULL) == strtold(got, NULL), "%s for %s", got, want);
    }
    const char *const spelled[] = {"0.37",  "-1.5",   "0.000001", "1e-7",      "0.0012345678",       "1.2345678e-4",
                                   "1e+19", "5e-300", "1.5e+300", "12345.678", "0.30000000000000004"};
    for (size_t i = 0; i < sizeof spelled / sizeof spelled[0]; i++) {
        char text[RESP_DOUBLE_BYTES];
        ck_assert_msg(kv_slice_eq(resp_format_double(strtod(spelled[i], NULL), text), kv_str(spelled[i])), "%s",
                      spelled[i]);
    }
}
END_TEST

START_TEST(fixed_decimals_are_those_of_printf)
{
    for (int i = 0; i < ROUNDS; i++) {
        char got[FLOAT80_TEXT_BYTES], want[FLOAT80_TEXT_BYTES];
        long double v = i % 2 == 0 ? draw_double() : float80_add(draw_double(), draw_double());
        int decimals = 1 + (int)draw(17);
        got[float80_format_fixed(v, decimals, got)] = '\0';
        (void)snprintf(want, sizeof want, "%.*Lf", decimals, v);
        ck_assert_str_eq(got, want);
    }
}
END_TEST

START_TEST(a_decimal_is_read_as_by_strtod)
{
    for (int i = 0; i < ROUNDS; i++) {
        char text[24] = {0}, *end;
        for (uint64_t k = 0, size = 1 + draw(18); k < size; k++) text[k] = "00123456789."[draw(12)];
        if (draw(3) == 0) text[draw(8) == 0] = '-';
        double want = strtod(text, &end), got = 0;
        ck_assert_msg(args_parse_double(kv_str(text), true, &got) == (*end == '\0'), "%s", text);
        ck_assert_msg(*end != '\0' || (got == want && !signbit(got) == !signbit(want)), "%s", text);
    }
}
END_TEST

UNIT_MAIN("number text", a_score_has_the_fewest_digits_that_read_back, fixed_decimals_are_those_of_printf,
          a_decimal_is_read_as_by_strtod)
