#include "server/commands/types/portable_math.h"

#include <math.h>
#include <stdbool.h>

/* Taylor series in nested form. The outer terms are computed in pairs of doubles (Dekker, "A floating-point technique
 * for extending the available precision", 1971), so that only the last rounding matters. */

enum { WIDE_TERMS = 4, SINE_TERMS = 11, ARCSINE_TERMS = 32, SMALL_ARCSINE_TERMS = 6 };

struct wide { /* the sum of both; `high` is that sum rounded */
    double high, low;
};
static const struct wide half_pi = {0x1.921fb54442d18p0, 0x1.1a62633145c07p-54};

static struct wide wide_of(double x)
{
    return (struct wide){x, 0};
}

static struct wide exact_sum(double a, double b)
{
    double sum = a + b, part = sum - a;
    return (struct wide){sum, (a - (sum - part)) + (b - part)};
}

/* Two halves of 26 bits, whose products are exact. */
static struct wide split(double x)
{
    double scaled = x * (0x1p27 + 1), high = scaled - (scaled - x);
    return (struct wide){high, x - high};
}

static struct wide exact_product(double a, double b)
{
    struct wide x = split(a), y = split(b);
    double product = a * b;
    return (struct wide){product, x.high * y.high - product + x.high * y.low + x.low * y.high + x.low * y.low};
}

static struct wide add(struct wide a, struct wide b)
{
    struct wide sum = exact_sum(a.high, b.high);
    return exact_sum(sum.high, sum.low + (a.low + b.low));
}

static struct wide multiply(struct wide a, struct wide b)
{
    struct wide product = exact_product(a.high, b.high);
    return exact_sum(product.high, product.low + (a.high * b.low + a.low * b.high));
}

static struct wide divide(struct wide a, double b)
{
    double quotient = a.high / b;
    struct wide back = exact_product(quotient, b);
    return exact_sum(quotient, (a.high - back.high - back.low + a.low) / b);
}

static struct wide square_root(double x)
{
    double root = sqrt(x);
    struct wide back = exact_product(root, root);
    return root == 0 ? wide_of(0) : exact_sum(root, (x - back.high - back.low) / (2 * root));
}

/* For |r| <= pi/4: cos r = 1 - r^2/(1*2) (1 - r^2/(3*4) (..)), and sin r = r (1 - r^2/(2*3) (1 - r^2/(4*5) (..))). */
static double sine_series(struct wide r, bool is_cosine)
{
    struct wide square = multiply(r, r), sum = wide_of(1);
    for (int term = SINE_TERMS; term > 0; term--) {
        int n = 2 * term - is_cosine;
        double divisor = -(n * (n + 1));
        if (term > WIDE_TERMS) sum.high = 1 + square.high / divisor * sum.high;
        else sum = add(wide_of(1), divide(multiply(square, sum), divisor));
    }
    return is_cosine ? sum.high : multiply(r, sum).high;
}

/* sin(x + quarter_turns * pi/2) */
static double turned_sine(double x, int quarter_turns)
{
    assert(x >= 0 && x <= 8);
    int nearest = (int)(x / half_pi.high + 0.5), quadrant = (nearest + quarter_turns) % 4;
    struct wide rest = nearest == 0 ? wide_of(x) : add(wide_of(x), multiply(half_pi, wide_of(-nearest)));
    double value = sine_series(rest, quadrant % 2 == 1);
    return quadrant < 2 ? value : -value;
}

double portable_sin(double x)
{
    return x < 0 ? -turned_sine(-x, 0) : turned_sine(x, 0);
}

double portable_cos(double x)
{
    return turned_sine(fabs(x), 1);
}

/* For 0 <= x <= 1/2: asin x = x (1 + 1^2 x^2/(2*3) (1 + 3^2 x^2/(4*5) (..))). */
static struct wide arcsine_series(struct wide x)
{
    struct wide square = multiply(x, x), sum = wide_of(1);
    for (int term = x.high < 0x1p-6 ? SMALL_ARCSINE_TERMS : ARCSINE_TERMS; term > 0; term--) {
        double factor = (2 * term - 1) * (2 * term - 1), divisor = 2 * term * (2 * term + 1);
        if (term > WIDE_TERMS) sum.high = 1 + square.high * factor / divisor * sum.high;
        else sum = add(wide_of(1), divide(multiply(multiply(square, sum), wide_of(factor)), divisor));
    }
    return multiply(x, sum);
}

double portable_asin(double x)
{
    assert(x >= 0 && x <= 1);
    if (x <= 0.5) return arcsine_series(wide_of(x)).high;
    /* asin x = pi/2 - 2 asin sqrt((1 - x) / 2) */
    return add(half_pi, multiply(wide_of(-2), arcsine_series(square_root((1 - x) / 2)))).high;
}
