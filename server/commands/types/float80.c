#include "server/commands/types/float80.h"

#include <assert.h>
#include <ctype.h>
#include <errno.h>
#include <fenv.h>
#include <float.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"

enum { DECIMALS_MAX = 17 };

#if LDBL_MANT_DIG == 64 /* x86: `long double` is the format itself */

static long double convert(const char *text, char **end)
{
    return strtold(text, end);
}

long double float80_add(long double a, long double b)
{
    return a + b;
}

#elif LDBL_MANT_DIG == 113 /* arm64: IEEE binary128 */

/* binary128 has the same exponent field and 49 more fraction bits, so the 80-bit values are those whose low 49 bits
 * are zero, subnormals included. `excess` has the sign of the exact result minus `value`; it decides what only looks
 * like a tie because `value` has been rounded once already. A carry runs into the exponent, up to infinity. */
static long double narrow(long double value, long double excess)
{
    const uint64_t unit = UINT64_C(1) << 49;
    __extension__ unsigned __int128 bits;
    static_assert(sizeof bits == sizeof value, "binary128");
    if (!isfinite(value)) return value;
    memcpy(&bits, &value, sizeof bits);
    uint64_t rest = (uint64_t)bits % unit;
    bool tie_goes_up = excess == 0 ? (bits & unit) != 0 : (excess > 0) == (value > 0);
    bits -= rest;
    if (rest > unit / 2 || (rest == unit / 2 && tie_goes_up)) bits += unit;
    memcpy(&value, &bits, sizeof value);
    return value;
}

/* As strtold() on x86, including ERANGE for a number that becomes zero or infinite. */
static long double convert(const char *text, char **end)
{
    fesetround(FE_DOWNWARD);
    long double below = strtold(text, end);
    fesetround(FE_UPWARD);
    long double above = strtold(text, end);
    fesetround(FE_TONEAREST);
    long double value = narrow(below, above != below);
    if ((value == 0 || isinf(value)) && (value != below || value != above)) errno = ERANGE;
    return value;
}

long double float80_add(long double a, long double b)
{
    long double sum = a + b;
    /* Fast2Sum: the rounding error of a sum is representable, and these two subtractions are exact. */
    return narrow(sum, fabsl(a) >= fabsl(b) ? b - (sum - a) : a - (sum - b));
}

#else
#error "kvd needs a long double of 80 or 128 bits, as on x86-64 and arm64 Linux"
#endif

/* (1 + 2^-64) * 2^-16446 is just over half of the smallest subnormal, but glibc 2.36 on x86 loses its last bit and
 * rounds it to zero. Replicas must agree, so it is refused everywhere. Only hexadecimal can spell it within the limit. */
static bool is_misrounded_on_x86(const char *text, long double value)
{
    const long double smallest = 0x1p-16445L;
    const char *x = strpbrk(text, "xX");
    if (fabsl(value) != smallest || x == NULL) return false;
    const char *first = x + 1 + strspn(x + 1, "0."), *last = first + 1 + strspn(first + 1, "0.");
    size_t digits_apart = (size_t)(last - first) - (memchr(first, '.', (size_t)(last - first)) != NULL);
    if (strchr("1248", *first) == NULL || *last != *first || digits_apart != 64 / 4) return false;
    if (isxdigit((unsigned char)last[1 + strspn(last + 1, "0.")])) return false;
    fesetround(FE_TOWARDZERO);
    long double truncated = strtold(text, NULL);
    fesetround(FE_TONEAREST);
    return fabsl(truncated) < smallest;
}

bool float80_parse(struct kv_slice text, long double *out)
{
    char buffer[FLOAT80_TEXT_BYTES], *end;
    if (text.size == 0 || text.size >= sizeof buffer) return false;
    memcpy(buffer, text.data, text.size);
    buffer[text.size] = '\0';
    if (strchr(" \t\n\v\f\r", buffer[0]) != NULL) return false;
    errno = 0;
    long double value = convert(buffer, &end);
    if ((size_t)(end - buffer) != text.size || isnan(value)) return false;
    if (errno == ERANGE && (isinf(value) || value == 0)) return false;
    if (is_misrounded_on_x86(buffer, value)) return false;
    *out = value;
    return true;
}

size_t float80_format_fixed(long double value, int decimals, char out[FLOAT80_TEXT_BYTES])
{
    __extension__ typedef unsigned __int128 wide;
    assert(decimals > 0 && decimals <= DECIMALS_MAX);
    int exponent;
    long double fraction = frexpl(fabsl(value), &exponent);
    if (exponent <= -64 || exponent >= 63) { /* beyond the integers below */
        int printed = snprintf(out, FLOAT80_TEXT_BYTES, "%.*Lf", decimals, value);
        assert(printed > 0 && printed < FLOAT80_TEXT_BYTES);
        return (size_t)printed;
    }
    int shift = 64 - exponent;
    int64_t one = 1;
    for (int i = 0; i < decimals; i++) one *= 10;
    wide mantissa = (uint64_t)(fraction * 0x1p64L), mask = ((wide)1 << shift) - 1;
    wide scaled = (mantissa & mask) * (uint64_t)one;
    int64_t part = (int64_t)(scaled >> shift);
    part += (scaled & mask) + (uint64_t)part % 2 > mask / 2 + 1; /* ties to even */
    size_t size = 0;
    if (signbit(value)) out[size++] = '-';
    size += kv_format_i64((int64_t)(mantissa >> shift) + (part == one), out + size);
    (void)kv_format_i64(one + part, out + size); /* its first digit keeps the leading zeros */
    out[size] = '.';
    return size + 1 + (size_t)decimals;
}

size_t float80_format(long double value, char out[FLOAT80_TEXT_BYTES])
{
    size_t size = float80_format_fixed(value, DECIMALS_MAX, out);
    while (out[size - 1] == '0') size--;
    if (out[size - 1] == '.') size--;
    if (size == 2 && out[0] == '-' && out[1] == '0') {
        out[0] = '0';
        size = 1;
    }
    return size;
}
