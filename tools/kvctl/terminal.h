#ifndef KVCTL_TERMINAL_H
#define KVCTL_TERMINAL_H
#include <stdarg.h>

#include "tools/kvctl/kvctl.h"

/* A stream that passes text on to `to` with control characters other than newline and tab escaped: as \xHH, or as
 * \u00HH if the text is JSON. Closing it leaves `to` open. NULL: out of memory. */
FILE *terminal_open(FILE *to, bool is_json);
/* Runs a command; if stdout is a terminal and raw output was not asked for, through such a stream. */
int terminal_run(const struct command *c, struct kvctl *k, const struct args *a, const char *const *words,
                 uint32_t count);
/* vfprintf() to stderr, through such a stream. */
void terminal_say(const char *format, va_list args) __attribute__((format(printf, 1, 0)));
#endif
