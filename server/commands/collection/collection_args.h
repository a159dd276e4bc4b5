#ifndef SERVER_COLLECTION_ARGS_H
#define SERVER_COLLECTION_ARGS_H
#include "server/commands/exec_command.h"

/* Arguments that several types share. A function that returns false has refused the command with Redis's text. */

#define args_refuse(x, ...) exec_refuse((x), KV_BAD_ARGUMENT, "ERR " __VA_ARGS__)
/* For "%.*s" in an error. */
#define ARGS_QUOTED(text)                                                                                              \
    (int)((text).size < 128 ? (text).size : 128), (text).size == 0 ? "" : (const char *)(text).data

/* An integer of at least `min`. `error` is the text for everything else; NULL: the usual ones. */
bool args_at_least(struct exec *x, struct kv_slice text, int64_t min, const char *error, int64_t *out);
bool args_count(struct exec *x, struct kv_slice text, int64_t *out); /* not negative */
/* One of two words; *is_second says which. */
bool args_choice(struct exec *x, struct kv_slice text, const char *first, const char *second, bool *is_second);

/* As strtod(), of the whole text and never NaN. Does not refuse. `is_strict` also rules out the empty text, leading
 * white space and numbers out of range. */
bool args_parse_double(struct kv_slice text, bool is_strict, double *out);
struct kv_slice exec_score_text(const struct exec *x, double score, char text[RESP_DOUBLE_BYTES]);
void exec_reply_score(struct exec *x, double score);

/* Inclusive indexes, negative ones from the end, cut to a sequence of `size` elements. */
struct index_range {
    uint64_t first, count;
};
struct index_range args_index_range(int64_t start, int64_t stop, uint64_t size);

/* LMPOP and ZMPOP: numkeys key [key ..] END [COUNT count]. The keys begin at a[1]. */
struct multi_pop {
    uint32_t key_count;
    bool is_high_end;
    int64_t count;
};
bool args_multi_pop(struct exec *x, const struct kv_slice *a, uint32_t n, const char *low_end, const char *high_end,
                    struct multi_pop *out);

/* What follows the key in HRANDFIELD and ZRANDMEMBER: count [WORD]. */
bool args_random_count(struct exec *x, const struct kv_slice *a, uint32_t n, const char *word, int64_t *count);

/* Completes an aggregate whose values were appended since the reply had `at` bytes. */
static inline void exec_reply_header(struct exec *x, size_t at, enum resp_shape shape, size_t count)
{
    if (exec_is_running(x)) resp_insert_header(x->reply, at, shape, count);
}
#endif
