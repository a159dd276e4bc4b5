#ifndef KVCTL_IMPORT_H
#define KVCTL_IMPORT_H
#include "client/kv_client.h"
#include "tools/kvctl/transfer/journey.h"
#include "tools/kvctl/kvctl.h"
#include "tools/kvctl/transfer/source.h"

/* One run of `kvctl import`: import.c sends the rows, import_resume.c decides where to begin. */
struct import {
    struct kvctl *k;
    const char *path;
    FILE *file;
    struct source_options options;
    struct source source;
    char journey_path[1100];
    bool has_journey; /* a pipe has none */
    struct journey journey;
    struct import_row *rows; /* ring: row n lies at n % window */
    uint32_t window;
    uint64_t first, next; /* rows first .. next-1 were sent and are not all done */
    uint64_t open_bytes, size_bytes;
    uint64_t stamp;       /* see journey.stamp */
    uint64_t digest;      /* of all rows read so far */
    struct kv_buf parked; /* the row read last, while it waits for another of its key, or for room */
    struct lines_row parked_row;
    bool is_parked, at_end;
    bool is_ap;
    bool may_repeat;    /* AP: storing a row twice does no harm */
    bool is_multivalue; /* AP: a row is one of its key's siblings or members */
    int code;
    uint64_t done, resumed, expiring, expired, bytes, tries;
};

/* Reads the next row into `parked`, or sets at_end. An error is explained and sets `code`. */
void import_read(struct import *m);
/* Loads or creates the progress file, and reads past the rows that are done. Returns an exit code. */
int import_resume(struct import *m, bool restart);
/* Saves the progress file. If that fails, says so and goes on without one. */
void import_save(struct import *m);
#endif
