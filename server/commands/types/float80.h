#ifndef SERVER_COMMANDS_FLOAT80_H
#define SERVER_COMMANDS_FLOAT80_H
#include "client/base/slice.h"

/* Arithmetic in the x87 80-bit format, which Redis uses for INCRBYFLOAT on x86. The text of a sum is replicated
 * state, so these functions give the same bytes on every supported processor (R7). Values travel as `long double`;
 * C's own operators on them are not portable in this sense. */

enum { FLOAT80_TEXT_BYTES = 5 * 1024 }; /* the largest value has 4933 digits before the point, and 17 follow */

/* The whole text must be one number; "inf" is one, "nan" is not. Refuses a number that overflows or rounds to zero. */
bool float80_parse(struct kv_slice text, long double *out);

/* The sum, rounded to nearest, ties to even. It may be infinite or NaN. */
long double float80_add(long double a, long double b);

/* Writes a finite value as "%.*Lf" does, with 1 to 17 decimals. Returns the length. */
size_t float80_format_fixed(long double value, int decimals, char out[FLOAT80_TEXT_BYTES]);
/* Writes a finite value with up to 17 decimals, without trailing zeros and never as "-0". Returns the length. */
size_t float80_format(long double value, char out[FLOAT80_TEXT_BYTES]);
#endif
