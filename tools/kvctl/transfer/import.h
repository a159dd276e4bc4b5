#ifndef KVCTL_IMPORT_H
#define KVCTL_IMPORT_H
#include "client/base/map.h"
#include "tools/kvctl/load/load.h"
#include "tools/kvctl/progress.h"
#include "tools/kvctl/transfer/journey.h"
#include "tools/kvctl/transfer/source.h"

struct import_row {
    struct lines_row row;
    uint64_t line, bytes;
    uint64_t expire_ms;  /* 0: never */
    struct import_mark { /* what the journey becomes once the row is done */
        uint64_t offset, digest;
    } mark;
};

/* One run of `kvctl import`: import.c sends the rows, import_resume.c decides where to begin, and
 * import_values.c gathers the values of an AP key. */
struct import {
    struct kvctl *k;
    const char *path;
    FILE *file;
    struct source_options options;
    struct source source;
    char journey_path[1100];
    bool has_journey; /* a pipe has none */
    struct journey journey;
    struct load load;          /* its `code` is that of the import */
    struct import_mark *marks; /* a ring of the load's window, for the rows after journey.sequence up to `sequence` */
    uint64_t sequence;         /* of the last row that was sent or had expired */
    struct progress bar;
    uint64_t size_bytes, saved_ns;
    uint64_t stamp;       /* see journey.stamp */
    uint64_t digest;      /* of all rows read so far */
    struct kv_buf parked; /* the row read last */
    struct lines_row parked_row;
    bool is_parked, at_end;
    bool is_multivalue; /* AP: a row is one of its key's siblings or members */
    bool evicts;        /* the keyspace does */
    enum kv_conflict conflict;
    struct kv_buf values; /* a struct import_row for each such row of the last key that is not sent yet */
    struct kv_arena values_memory;
    size_t values_bytes;
    struct kv_map begun_keys; /* hashes of the keys to which further rows add */
    uint64_t resumed, expired;
};

uint64_t import_wall_ms(const struct import *m);
bool import_has_expired(const struct import *m, const struct lines_row *row);
void import_put(struct import *m, const struct lines_row *row, struct load_item item); /* sends a string */
void import_advance(struct import *m); /* brings the journey up to what is stored */
void import_send(struct import *m, const struct import_row *row);
void import_values_add(struct import *m, const struct import_row *row); /* copies it, and may send earlier ones */
void import_values_send(struct import *m);
bool import_key_begins(struct import *m, struct kv_slice key); /* true only the first time for each key */

/* Reads the next row into `parked`, or sets at_end. An error is explained and sets load.code. */
void import_read(struct import *m);
/* Loads or creates the progress file, and reads past the rows that are done. Returns an exit code. */
int import_resume(struct import *m, bool restart);
/* Saves the progress file. If that fails, says so and goes on without one. */
void import_save(struct import *m);
#endif
