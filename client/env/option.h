#ifndef KV_OPTION_H
#define KV_OPTION_H
#include <getopt.h>
#include <stdbool.h>

/* Reads the options of the programs, one at a time: each program decides itself which words are options. */
struct kv_option {
    int index;         /* of its row in the table; -1: unknown */
    const char *value; /* borrowed from argv; NULL: none was given */
    bool is_joined;    /* the value is part of the same word, as in --output=json or -ojson */
};
/* Reads the option argv[*at], and moves *at on if the next word is its value. Names cannot be abbreviated.
 * A row has required_argument, or for a flag optional_argument, so that the caller can refuse a joined value by name.
 * Its `val` is its letter, or 0. Uses the global state of getopt_long(), so it is for one thread. */
struct kv_option kv_option_read(const struct option *table, int argc, const char *const *argv, int *at);

/* For a table with the rows X(name, VALUE or FLAG, an expression that takes the option and is false for a bad value):
 *     static const struct option table[] = {OPTIONS(KV_OPTION_ROW){0}};
 *     bool take(int index, const char *value) { OPTIONS(KV_OPTION_TAKE) return false; } */
enum { KV_OPTION_VALUE = required_argument, KV_OPTION_FLAG = optional_argument };
#define KV_OPTION_ROW(name, kind, take) {name, KV_OPTION_##kind, NULL, 0},
#define KV_OPTION_TAKE(name, kind, take)                                                                               \
    if (index-- == 0) return (take);
#endif
