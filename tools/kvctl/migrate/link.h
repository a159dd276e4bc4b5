#ifndef KVCTL_LINK_H
#define KVCTL_LINK_H
#include <pthread.h>
#include <stdatomic.h>

#include "tools/kvctl/migrate/source.h"

/* The replication connection to one shard. A thread copies all that arrives into a temporary file and sends the
 * acknowledgements. The source therefore neither buffers for kvd nor drops the link, however long kvd takes. */
struct link {
    struct connection connection; /* the thread's, until `has_ended` */
    char id[SOURCE_ID_BYTES + 1]; /* of the history that the source sends */
    bool is_full;                 /* a snapshot comes first */
    uint64_t offset;              /* of the replication stream before its first command */
    uint64_t position;            /* the next byte of the file to read */

    _Atomic uint64_t received_bytes;
    _Atomic uint64_t acknowledged; /* the offset to report to the source */
    _Atomic bool has_ended;        /* nothing more arrives; the connection says why */
    /* private */
    _Atomic bool must_stop;
    bool is_running;
    pthread_t thread;
    FILE *spool;
    uint64_t released_bytes;
};

/* Asks for the stream behind `offset` of the history `id`; or, if that is NULL, for a snapshot. The source may offer a
 * snapshot anyway. `l` is zeroed or closed. False: l->connection says why. */
bool link_open(struct link *l, const struct kvctl *k, const struct source *s, uint32_t shard, const char *id,
               uint64_t offset);
void link_close(struct link *l);
/* Appends up to `bytes_max` of the bytes that have arrived, and does not wait. False: see errno. */
bool link_read(struct link *l, struct kv_buf *out, uint64_t bytes_max);
/* Frees the disk space of what was read. */
void link_release(struct link *l);
#endif
