#ifndef SERVER_COMMANDS_PORTABLE_MATH_H
#define SERVER_COMMANDS_PORTABLE_MATH_H
#include <assert.h>
#include <float.h>

/* Floating-point results that become replicated state must have the same bits on every machine (R7). IEEE 754 defines
 * + - * / and sqrt() exactly, provided that the compiler rounds after each of them; a file that includes this header is
 * compiled so. The trigonometry of libm differs between versions and processors, and these functions replace it.
 * They nearly always return the double that is nearest to the true value, and else its neighbour. */
static_assert(FLT_EVAL_METHOD == 0 && DBL_MANT_DIG == 53, "arithmetic in IEEE 754 doubles");
#ifdef __clang__ /* gcc fuses no operations under -std=c23 */
#pragma STDC FP_CONTRACT OFF
#endif

double portable_sin(double x);  /* |x| <= 8 */
double portable_cos(double x);  /* |x| <= 8 */
double portable_asin(double x); /* 0 <= x <= 1 */
#endif
