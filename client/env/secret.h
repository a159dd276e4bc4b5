#ifndef CLIENT_ENV_SECRET_H
#define CLIENT_ENV_SECRET_H
#include "client/base/err.h"
#include "client/base/slice.h"

/* The one reader of files that hold passwords, keys and tokens.
 *
 * It drops what editors add: a UTF-8 byte order mark, and line ends after the text. It refuses anything else that could
 * be misread, and `why` then names the file and the cause. No message quotes the contents. All functions block. */

constexpr size_t SECRET_KEY_BYTES = 32;
constexpr size_t SECRET_PASSWORD_BYTES_MAX = 512;

struct secret_format {
    const char *noun; /* What the file holds, for messages: "password", "token". */
    size_t bytes_max; /* The limit of the text, without what editors add. */
    bool has_lines;   /* The caller parses the lines. Otherwise the text is one line of UTF-8, and not empty. */
    bool is_padded;   /* Blanks around the one line are dropped. Otherwise they are refused, since they may be meant. */
    /* Only the owner and a group of this process may have access. Container platforms give files to such a group. */
    bool is_private;
    bool is_regular; /* A pipe or a device is refused, because reading it could block a running node. */
};
extern const struct secret_format secret_password;

struct secret {
    struct kv_slice text; /* It lies in `memory`, and a NUL follows it. */
    uint8_t *memory;
    size_t memory_bytes;
};

/* Reads a file. The caller calls secret_free() whatever the result.
 * KV_NOT_FOUND, KV_DENIED (also for its mode), KV_MALFORMED, KV_TOO_BIG, KV_NO_MEMORY, KV_IO. */
[[nodiscard]] enum kv_err secret_load(const char *path, const struct secret_format *format, struct secret *out,
                                      char *why, size_t why_size);
void secret_free(struct secret *s); /* Wipes the memory first. */

/* Narrows `text`, which came from the input called `name`, to the secret in it. KV_MALFORMED, KV_TOO_BIG. */
[[nodiscard]] enum kv_err secret_parse(const char *name, const struct secret_format *format, struct kv_slice *text,
                                       char *why, size_t why_size);

/* Reads a key that is written as 64 hex digits. The errors are those of secret_load(), apart from KV_TOO_BIG. */
[[nodiscard]] enum kv_err secret_key_load(const char *path, bool is_private, uint8_t key[SECRET_KEY_BYTES], char *why,
                                          size_t why_size);
#endif
