#ifndef KVCTL_DEST_H
#define KVCTL_DEST_H
#include <limits.h>

#include "client/base/buf.h"
#include "client/base/err.h"

/* DEST, where backups and archives are kept: named objects in a directory, or under s3://bucket/prefix.
 *
 * (1) An object appears whole or not at all, and is durable when the call that wrote it returns KV_OK.
 * (2) Reads and listings see every write that has returned.
 * (3) With a key, an object is encrypted and authenticated together with its name. One that was altered, cut, renamed
 *     or replaced by plain text is refused. Names and sizes are not hidden. Without a key nothing is checked here.
 *
 * A name is up to DEST_NAME_BYTES - 1 of [A-Za-z0-9._-], in segments joined by '/'. No segment is empty or begins with
 * a dot, and no name is also the folder of another.
 *
 * Calls block, and repeat what fails transiently for up to `patience_ms`. One thread at a time may use a struct dest.
 * Every error puts a message into `why`, which begins with the place. Any call may return:
 *   KV_IO           the file system or the store refused
 *   KV_UNAVAILABLE  the store did not answer in time; a write may have happened
 *   KV_DENIED       the store refused the credentials, or they lack the right, or none can be had
 *   KV_CLOSED       `waiting` returned false; a write may have happened
 *   KV_NO_MEMORY */
enum {
    DEST_NAME_BYTES = 200,
    DEST_OBJECT_BYTES_MAX = 256 << 20, /* objects pass through memory, so a few MiB are best */
    DEST_WHY_BYTES = PATH_MAX + 600,
    DEST_KEY_BYTES = 32,
};

struct dest_options {
    const char *location; /* borrowed */
    const char *key_file; /* 64 hex digits; NULL: no encryption */
    bool creates;         /* a missing directory is made, if its parent exists */
    uint32_t patience_ms; /* 0: 30 s */
};

struct dest {
    const char *location;
    char why[DEST_WHY_BYTES];
    int error; /* the errno behind `why`, or 0 */
    /* Optional: called at least once a second while a call waits for the network. False ends the call. */
    bool (*waiting)(void *context);
    void *context;
    /* private */
    const struct dest_backend *backend;
    void *state;
    uint32_t patience_ms;
    struct dest_background *background;
    bool has_key;
    uint8_t key[DEST_KEY_BYTES];
    struct kv_buf sealed;
};

/* KV_BAD_ARGUMENT: the location, the key file or an AWS variable is wrong. Close it also after a failure. */
enum kv_err dest_open(struct dest *d, const struct dest_options *o);
enum kv_err dest_open_directory(struct dest *d, const struct dest_options *o); /* for programs without S3 */
void dest_close(struct dest *d); /* removes a directory that it made, if that is empty */

bool dest_name_is_valid(const char *name);

/* Writes "LOCATION/NAME: cause" into d->why, with control characters escaped, and returns `err`. `name` may be "". */
enum kv_err dest_fail(struct dest *d, enum kv_err err, const char *name, const char *format, ...)
    __attribute__((format(printf, 4, 5)));

/* Writes or replaces an object. KV_TOO_BIG: over DEST_OBJECT_BYTES_MAX. KV_BAD_ARGUMENT: it begins as encrypted objects
 * do, with four bytes 0xff and "kvd". */
enum kv_err dest_put(struct dest *d, const char *name, struct kv_slice bytes);
/* The same, but KV_CONFLICT if the object exists with other bytes. Of concurrent callers with different bytes, one
 * succeeds. KV_VERSION: the store refuses conditional writes. */
enum kv_err dest_create(struct dest *d, const char *name, struct kv_slice bytes);
/* The same, and proves that the store refuses a second creation. KV_VERSION: it does not, so it cannot fence writers.
 * `bytes` must be unique to the caller. */
enum kv_err dest_claim(struct dest *d, const char *name, struct kv_slice bytes);
/* Gives the same proof with an object that exists and holds these bytes, so that no store changes its content. */
enum kv_err dest_prove_exclusive(struct dest *d, const char *name, struct kv_slice bytes);
/* KV_OK also if there is no such object. KV_DENIED also if the store deletes nothing at all. */
enum kv_err dest_delete(struct dest *d, const char *name);

/* Replaces the content of `out` with the object. KV_NOT_FOUND; KV_TOO_BIG; KV_CORRUPT: it fails authentication;
 * KV_AUTH: it needs a key, another key, or none. */
enum kv_err dest_get(struct dest *d, const char *name, struct kv_buf *out);
/* The same for up to `size` bytes from `offset` on, of an unencrypted object of any size. Fewer mean its end. */
enum kv_err dest_get_range(struct dest *d, const char *name, uint64_t offset, size_t size, struct kv_buf *out);

struct dest_object {
    const char *name; /* valid during the call; a foreign object's may be any text */
    uint64_t bytes;   /* as stored */
};
struct dest_listing {
    const char *prefix; /* of the names, not only whole segments; NULL: all */
    const char *after;  /* only greater names; NULL: from the first */
    bool (*each)(void *context, const struct dest_object *object); /* false ends it; it may use the dest */
    void *context;
};
/* Lists objects in strcmp() order, page by page. Objects that are written meanwhile may be left out. Some stores sort
 * folder by folder, so the order of `a/x` and `a.x` or `a-x` is not defined. */
enum kv_err dest_list(struct dest *d, const struct dest_listing *l);
enum kv_err dest_has_objects(struct dest *d, const char *prefix, bool *has_objects);

/* Begins a call in the background, if the store is remote. The next dest_get() or dest_delete() of that name, or
 * dest_list() of that prefix from its start, takes the result instead of waiting for the store. It repeats a call that
 * has failed. A result is as old as its call, so begin to read only what does not change any more. A deletion that
 * has begun may happen even if its result is never taken. */
enum dest_call : uint8_t { DEST_GET, DEST_LIST, DEST_DELETE };
void dest_begin(struct dest *d, enum dest_call call, const char *name);
#endif
