#ifndef STORAGE_IDENTITY_H
#define STORAGE_IDENTITY_H
#include "storage/disk/disk.h"

/* The file `identity`: whose store this is, and which incarnation of it. All calls block. */
struct store_identity {
    uint32_t node;
    uint64_t id;
    bool is_original;     /* made when the cluster began */
    uint32_t impairments; /* how often it was found that it may have forgotten replicas */
    uint64_t inherited;   /* the incarnation id of the stores that were merged into this one; 0: it has its own */
};

/* KV_NOT_FOUND: no such file. KV_CORRUPT, KV_VERSION and KV_CONFLICT (another node's, but `out` is set) set `why`. */
enum kv_err identity_read(struct disk *d, uint32_t node, struct store_identity *out, char *why, size_t why_size);
enum kv_err identity_write(struct disk *d, const struct store_identity *identity); /* whole and durable */
uint64_t identity_incarnation(const struct store_identity *identity);              /* as store_birthmark() */
void identity_renew(struct store_identity *identity); /* gives it an incarnation id that it never had */
#endif
