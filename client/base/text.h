#ifndef KV_TEXT_H
#define KV_TEXT_H
#include "client/base/buf.h"
#include "client/base/err.h"

/* Strict text to numbers and back: the whole slice must parse, no white space,
 * no leading zeros or '+', as Redis' string2ll. False leaves `out` untouched. */
bool kv_parse_i64(struct kv_slice text, int64_t *out);
bool kv_parse_u64(struct kv_slice text, uint64_t *out);
size_t kv_format_i64(int64_t value, char out[21]); /* bytes written, no NUL */

/* For configuration and command lines. Sizes, in any case: "512", "64MiB", "1.5Gi", and as in Redis "2gb" (2 << 30) and
 * "2g" (2e9). Durations: "250ms", "1.5s", "5m", "1h", "7d", and no bare number but "0". Limit: 2^63-1. */
bool kv_parse_size(const char *text, uint64_t *bytes);
bool kv_parse_duration(const char *text, uint64_t *ns);

bool kv_utf8_valid(struct kv_slice s);
/* The size of the control character that `s` begins with: 1 for C0 and DEL, 2 for C1 in UTF-8; 0 if there is none.
 * Terminals act on these, so text from users is shown with them escaped. */
size_t kv_control_size(struct kv_slice s);
/* Appends `s` with some bytes as \xNN. Each mode escapes what those before it do. */
enum kv_escape {
    KV_ESCAPE_CONTROLS,  /* control characters, and every byte above 127 unless all of `s` is UTF-8 */
    KV_ESCAPE_NON_ASCII, /* every byte above 127 */
    KV_ESCAPE_WORD,      /* blanks and backslashes */
    KV_ESCAPE_ALL
};
/* Bytes in `named`, which are among \\ \" \n \r \t \a \b, are written that way instead, in any mode. A buffer that
 * reaches its limit keeps all whole bytes and escapes that fit. */
void kv_escape(struct kv_buf *out, struct kv_slice s, enum kv_escape mode, const char *named);
void kv_json_string(struct kv_buf *out, struct kv_slice s); /* quoted; s must be valid UTF-8 */
void kv_base64_encode(struct kv_buf *out, struct kv_slice s); /* RFC 4648, padded */
bool kv_base64_decode(struct kv_buf *out, struct kv_slice text);
void kv_hex_encode(struct kv_buf *out, struct kv_slice s); /* lower case */
bool kv_hex_decode(struct kv_slice text, uint8_t *out, size_t size); /* exactly `size` bytes */

/* Redis' stringmatchlen: '*', '?', '[a-z]', '[^x]', '\'. Bounded: patterns that
 * backtrack too far count as no match. */
bool kv_glob_match(struct kv_slice pattern, struct kv_slice text, bool ignore_case);
/* The same for a client's pattern. Takes a step from *steps for each byte of the pattern that it looks at.
 * KV_GLOB_UNDECIDED: there were too few, and none is left. */
enum kv_glob { KV_GLOB_DIFFERS, KV_GLOB_MATCHES, KV_GLOB_UNDECIDED };
enum kv_glob kv_glob_try(struct kv_slice pattern, struct kv_slice text, bool ignore_case, uint64_t *steps);

/* Web pages and word processors put U+00A0 and U+202F where a reader sees a space. */
bool kv_no_break_space_at(struct kv_slice text); /* at its start */
bool kv_no_break_space_in(struct kv_slice text);
#endif
