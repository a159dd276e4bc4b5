#include "client/env/option.h"

#include <assert.h>
#include <string.h>

struct kv_option kv_option_read(const struct option *table, int argc, const char *const *argv, int *at)
{
    assert(*at < argc);
    const char *word = argv[*at], *next = *at + 1 < argc ? argv[*at + 1] : NULL;
    char letters[8] = "+:"; /* getopt_long() neither reorders nor prints */
    int index = -1;
    for (int i = 0; word[0] == '-' && table[i].name != NULL; i++) {
        if (table[i].val == 0 || table[i].val != word[1]) continue;
        letters[2] = word[1];
        memcpy(letters + 3, "::", table[i].has_arg == required_argument ? 1 : 2);
        index = i;
    }
    union {
        const char *words[4];
        char *const argv[4]; /* it only reads them */
    } line = {{"", word, next != NULL ? next : ""}};
    optind = 0; /* begins anew */
    (void)getopt_long(3, line.argv, letters, table, &index);
    if (index < 0 || (word[1] == '-' && strcspn(word + 2, "=") != strlen(table[index].name)))
        return (struct kv_option){.index = -1};
    if (optind < 3) return (struct kv_option){index, optarg, .is_joined = optarg != NULL};
    *at += next != NULL;
    return (struct kv_option){index, next, .is_joined = false};
}
