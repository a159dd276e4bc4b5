#ifndef SERVER_COMMANDS_BULK_ARCHIVE_LOAD_H
#define SERVER_COMMANDS_BULK_ARCHIVE_LOAD_H
#include "server/commands/entry.h"

struct archive_load {
    uint64_t hold; /* These two are the partition's from now on. */
    uint32_t version_base;
    struct kv_range range; /* the part of the asked range that lies in the partition */
    bool is_of_exchange;   /* The token is that of a swap which exchanges names. */
    enum archive_load_task : uint8_t { LOAD_PLAIN, LOAD_RENEWS, LOAD_FLUSHES, LOAD_LISTS } task;
};

/* Runs ARCHIVELOAD (archive/protocol.h). `has_locks`: the partition has lock rows. False: it is refused, with
 * KV_CURSOR_EXPIRED if the partition replaces a lost one, and the sender has not begun anew. Otherwise the caller seals
 * the effects and replies. The effects are to be stored as they are, without cutting long strings. */
bool archive_load_run(const struct entry *e, bool has_locks, struct archive_load *out);
#endif
