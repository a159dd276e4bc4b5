#ifndef KVCTL_DEST_AWS_CREDENTIALS_H
#define KVCTL_DEST_AWS_CREDENTIALS_H
#include "tools/recovery/dest/s3_address.h"

/* The credentials that sign requests. All dests and threads of a process share them. They are renewed five minutes
 * before they expire, or after half of a shorter life. If that fails, the old ones serve for as long as they last. */
enum { AWS_KEY_BYTES = 256, AWS_TOKEN_BYTES = 16 << 10 };

struct aws_credentials {
    char key[AWS_KEY_BYTES], secret[AWS_KEY_BYTES];
    char token[AWS_TOKEN_BYTES]; /* "": none */
    int64_t expires_s;           /* since 1970; 0: unknown */
    uint64_t number;             /* rises with each renewal, from 1 */
};

/* Sets `c` to the current credentials. With `are_refused`, the store has refused those in `c`, and others are fetched.
 * KV_UNAVAILABLE: the source may answer later. KV_DENIED: it refuses. KV_CLOSED: `waiting` returned false. */
enum kv_err aws_credentials_get(struct dest *d, const struct s3_address *a, bool are_refused,
                                struct aws_credentials *c);

/* ---- between these files ---- */

/* Asks the source once. KV_IO: the source is broken, or is not set up properly. */
enum kv_err aws_source_fetch(struct dest *d, const struct s3_address *a, struct aws_credentials *out);
/* Runs the command with the shell, and appends its output, which may have up to `out->size_max` bytes. */
enum kv_err aws_process_run(struct dest *d, const char *command, struct kv_buf *out);
#endif
