/* Prints "A B SUM" for a fixed series of INCRBYFLOAT operands; SUM is "invalid" or "infinite" where it is refused.
 * The series is dense in ties, near-ties and the ends of the range, where a wider format would round differently.
 * usage: float_cases COUNT */
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/commands/types/float80.h"

enum { OPERAND_BYTES = 128 };
#define PICK(array) ((array)[draw() % (sizeof(array) / sizeof *(array))])

static uint64_t draw(void)
{
    static uint64_t state = 1;
    state ^= state << 13;
    state ^= state >> 7;
    state ^= state << 17;
    return state;
}

static void operand(char out[OPERAND_BYTES], int exponent)
{
    static const char *const words[] = {"0", "inf", "nan", "1e5000", "1e-5000", "1e-4951", "2e-4951", "0.1", "1e", "x"};
    static const char *const fractions[] = {"0", "0", "8", "8000000000000000001", "7ffffffffffffffffff"};
    static const char *const decimals[] = {"5", "5000000000000000000000001", "4999999999999999999999999"};
    const uint64_t top = UINT64_C(1) << 63, any = draw() | top, mantissas[] = {top, top + 1, UINT64_MAX, any, any};
    uint64_t mantissa = PICK(mantissas), kind = draw() % 10;
    const char *sign = draw() % 2 == 0 ? "" : "-";
    int bit = (int)(any % 4), shift = (int)(any / 4 % 2), last = (int)(any / 8 % 4);
    if (kind == 9 && draw() % 2 == 0) /* around half of the smallest subnormal */
        snprintf(out, OPERAND_BYTES, "%s0x%d.%016dp%d", sign, 1 << bit, 1 << last, -16446 - bit + shift);
    else if (kind == 0) snprintf(out, OPERAND_BYTES, "%s%s", sign, PICK(words));
    else if (kind == 1) snprintf(out, OPERAND_BYTES, "%s%" PRIu64 ".%s", sign, mantissa, PICK(decimals));
    else if (kind <= 3) snprintf(out, OPERAND_BYTES, "%s%" PRIu64 "e%d", sign, any % 1000000, (int)(draw() % 40) - 20);
    else snprintf(out, OPERAND_BYTES, "%s0x%" PRIx64 ".%sp%d", sign, mantissa, PICK(fractions), exponent);
}

int main(int argc, char **argv)
{
    static const int exponents[] = {0, 0, 1, 7, 30, 64, 200, -10, -40, -63, -100};
    static const int extremes[] = {16320, -16445, -16509}; /* slow to print, so drawn rarely */
    static const int distances[] = {0, 1, 2, 49, 63, 64, 64, 65, 120};
    if (argc != 2) return 2;
    for (long left = strtol(argv[1], NULL, 10); left > 0; left--) {
        char texts[2][OPERAND_BYTES], sum[FLOAT80_TEXT_BYTES];
        int exponent = draw() % 32 == 0 ? PICK(extremes) : PICK(exponents);
        uint64_t larger = draw() % 2;
        operand(texts[larger], exponent);
        operand(texts[1 - larger], exponent - PICK(distances));
        printf("%s %s ", texts[0], texts[1]);
        long double a, b;
        if (!float80_parse(kv_str(texts[0]), &a) || !float80_parse(kv_str(texts[1]), &b)) puts("invalid");
        else if (!isfinite(float80_add(a, b))) puts("infinite");
        else printf("%.*s\n", (int)float80_format(float80_add(a, b), sum), sum);
    }
    return 0;
}
