#ifndef KVCTL_DEST_S3_REPLY_H
#define KVCTL_DEST_S3_REPLY_H
#include "client/base/arena.h"
#include "tools/recovery/dest/dest.h"

/* The XML documents that S3 and its token service answer with: an error, a page of ListObjectsV2, and credentials. */
struct s3_reply {
    enum { S3_REPLY_OTHER, S3_REPLY_ERROR, S3_REPLY_PAGE } kind;
    const char *code, *message;  /* of an error; "" if it has none */
    struct dest_object *objects; /* of a page, with their whole keys */
    size_t object_count;
    bool is_truncated;
    const char *token; /* of the next page, or "" */
    const char *key, *secret, *session_token, *expiration; /* of credentials; NULL: it has none */
    /* private */
    struct kv_arena arena;
    struct kv_buf list;
};

/* Anything but a whole and well-formed error of S3 or page is S3_REPLY_OTHER. Free the reply in any case. */
void s3_reply_parse(struct s3_reply *r, struct kv_slice body);
void s3_reply_free(struct s3_reply *r);
#endif
