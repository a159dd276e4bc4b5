#include "tools/kvctl/args.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "client/base/text.h"
#include "client/env/option.h"

static const struct args_option options[] = {
#define X(name, letter, value, help) {name, letter, value, help},
    KVCTL_OPTIONS(X)
#undef X
};
#define X(name, letter, value, help) {name, sizeof value > 1 ? KV_OPTION_VALUE : KV_OPTION_FLAG, NULL, letter},
static const struct option long_options[] = {KVCTL_OPTIONS(X){0}};
#undef X
enum { OPTION_COUNT = sizeof options / sizeof options[0] };
static_assert(sizeof options / sizeof options[0] <= ARGS_OPTIONS_MAX, "room for every option");

const struct args_option *args_option(uint32_t index)
{
    return index < OPTION_COUNT ? &options[index] : NULL;
}

const char *args_get(const struct args *a, const char *name)
{
    for (uint32_t i = 0; i < OPTION_COUNT; i++)
        if (strcmp(options[i].name, name) == 0) return a->values[i];
    assert(false && "an option of the table");
    return NULL;
}

static bool is_word(const char *s)
{
    return s[0] != '-' || s[1] == 0 || (s[1] >= '0' && s[1] <= '9');
}

static bool looks_like_option(const char *s)
{
    if (s[1] == '-') {
        size_t size = strspn(s + 2, "abcdefghijklmnopqrstuvwxyz-");
        return s[2] == 0 || (s[2] != '-' && size > 0 && (s[2 + size] == 0 || s[2 + size] == '='));
    }
    return args_list_has("-h -q -o -otable -ojson -oraw", s);
}

bool args_list_has(const char *list, const char *name)
{
    size_t size = strlen(name);
    for (const char *at = list; *at != 0; at += strcspn(at, " "), at += *at == ' ')
        if (strcspn(at, " ") == size && memcmp(at, name, size) == 0) return true;
    return false;
}

bool args_parse(struct args *a, int argc, const char *const *argv, char why[ARGS_WHY_BYTES])
{
    return args_parse_data(a, argc, argv, NULL, why);
}

bool args_parse_data(struct args *a, int argc, const char *const *argv, bool (*is_data)(const char *first),
                     char why[ARGS_WHY_BYTES])
{
    bool only_words = false, has_data = false;
    memset(a, 0, sizeof *a);
    for (int i = 0; i < argc; i++) {
        const char *s = argv[i];
        if (only_words || is_word(s) || (has_data && !looks_like_option(s))) {
            if (a->word_count == 0) has_data = is_data != NULL && is_data(s);
            if (a->word_count == ARGS_WORDS_MAX) {
                snprintf(why, ARGS_WHY_BYTES, "more than %d words", ARGS_WORDS_MAX);
                return false;
            }
            a->words[a->word_count++] = s;
            a->literal_count += only_words;
            continue;
        }
        if (strcmp(s, "--") == 0) {
            only_words = true;
            continue;
        }
        struct kv_option option = kv_option_read(long_options, argc, argv, &i);
        const char *value = option.value;
        int found = option.index;
        if (found < 0) {
            size_t size = strcspn(s, "=:"); /* its value may hold a password */
            snprintf(why, ARGS_WHY_BYTES, "unknown option %.*s (a word may begin with '-' behind --)",
                     size < 100 ? (int)size : 100, s);
            return false;
        }
        bool is_flag = options[found].value[0] == 0;
        if (is_flag && value != NULL) {
            snprintf(why, ARGS_WHY_BYTES, "--%s takes no value", options[found].name);
            return false;
        }
        if (!is_flag && value == NULL) {
            snprintf(why, ARGS_WHY_BYTES, "--%s needs a value: %s", options[found].name, options[found].value);
            return false;
        }
        if (a->values[found] != NULL) {
            snprintf(why, ARGS_WHY_BYTES, "--%s is given twice", options[found].name);
            return false;
        }
        a->values[found] = is_flag ? "" : value;
    }
    return true;
}

/* Reads the escape behind a backslash; returns the characters taken, 0 if it is none. */
static size_t escape(const char *s, char *out)
{
    switch (*s) {
    case 'n': *out = '\n'; return 1;
    case 't': *out = '\t'; return 1;
    case 'r': *out = '\r'; return 1;
    case '\\':
    case '"':
    case '\'':
    case ' ':
        *out = *s;
        return 1;
    case 'x': return kv_hex_decode(kv_slice(s + 1, strnlen(s + 1, 2)), (uint8_t *)out, 1) && *out != 0 ? 3 : 0;
    default: return 0;
    }
}

int args_split(const char *line, char *storage, size_t storage_size, const char **words, int words_max,
               char why[ARGS_WHY_BYTES])
{
    size_t used = 0;
    int count = 0;
    const char *s = line;
    for (;;) {
        while (*s == ' ' || *s == '\t' || *s == '\n' || *s == '\r') s++;
        if (*s == 0 || *s == '#') return count;
        if (count == words_max) {
            snprintf(why, ARGS_WHY_BYTES, "more than %d words", words_max);
            return -1;
        }
        words[count++] = storage + used;
        char quote = 0;
        for (; *s != 0; s++) {
            if (used + 2 > storage_size) {
                snprintf(why, ARGS_WHY_BYTES, "the line is longer than %zu bytes", storage_size);
                return -1;
            }
            if (quote == 0 && (*s == ' ' || *s == '\t' || *s == '\n' || *s == '\r')) break;
            if (quote == 0 && kv_no_break_space_at(kv_slice(s, strnlen(s, 3)))) {
                snprintf(why, ARGS_WHY_BYTES, "a no-break space; replace it by a plain one, or put it in quotes");
                return -1;
            }
            if (quote == 0 && (*s == '"' || *s == '\'')) {
                quote = *s;
            } else if (quote != 0 && *s == quote) {
                quote = 0;
            } else if (*s == '\\' && quote != '\'') {
                size_t taken = escape(s + 1, &storage[used]);
                if (taken == 0) {
                    snprintf(why, ARGS_WHY_BYTES, "bad escape %.4s (know \\n \\t \\r \\\\ \\\" \\' \\xHH, not \\x00)", s);
                    return -1;
                }
                used++;
                s += taken;
            } else {
                storage[used++] = *s;
            }
        }
        if (quote != 0) {
            snprintf(why, ARGS_WHY_BYTES, "a %c is not closed", quote);
            return -1;
        }
        storage[used++] = 0;
    }
}
