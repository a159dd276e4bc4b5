#ifndef SERVER_ARCHIVE_CLIENT_PACK_H
#define SERVER_ARCHIVE_CLIENT_PACK_H
#include "tools/recovery/archive/chunk.h"

/* A request to S3 takes tens of milliseconds, however small its object is. So small chunks are combined. The chunks
 * whose numbers differ only in their last two digits form a *group*. If they are small together, the archiver copies
 * them into a *pack*, the object packs/LAST, and then deletes their own objects.
 *
 * (1) A pack holds every chunk of its group, unchanged, and is never replaced.
 * (2) A chunk's own object is deleted only after its pack has been read back. So a reader that misses a chunk finds it
 *     in the pack.
 * (3) A pack counts before a chunk's own object, which a stalled archiver may have created again.
 * (4) The newest chunk is never in a pack. */
#define ARCHIVE_PACKS "packs/"
enum { ARCHIVE_GROUP_CHUNKS = 100, ARCHIVE_PACK_BYTES_MAX = 16 << 20 };

struct archive_group {
    uint64_t first, last;
};
struct archive_group archive_group_of(const struct archive_link *l, uint64_t sequence);
void archive_pack_name(struct archive_group g, char out[ARCHIVE_NAME_BYTES]);
void archive_group_prefix(struct archive_group g, char out[ARCHIVE_NAME_BYTES]); /* of its chunks' own objects */

/* Encoding: begin, add each chunk in order, and end. */
void archive_pack_begin(struct kv_buf *out, struct archive_group g);
void archive_pack_add(struct kv_buf *out, struct kv_slice chunk);
void archive_pack_end(struct kv_buf *out);
enum kv_err archive_pack_get(struct archive_link *l, struct archive_group g, struct kv_buf *out); /* KV_CORRUPT */

/* For archive_chunk_read(): makes c->bytes the object that holds the chunk, and c->stored the chunk's bytes. While
 * chunks are read in order, it begins to read the next objects. After an error, those two are as they were. */
enum kv_err archive_chunk_fetch(struct archive_link *l, uint64_t sequence, struct archive_chunk *c);
bool archive_chunk_is_packed(const struct archive_chunk *c);

/* ---- packer.c ---- */

struct archive_packer {
    uint64_t next; /* the first chunk of the next new group; 0: it has not begun */
    uint64_t rest; /* The groups up to this chunk are older, and have not been looked at. */
};
/* Looks at one group, and combines it if it is small. New groups come first, and then the older ones. A group with a
 * missing or damaged chunk stays as it is. */
enum kv_err archive_packer_step(struct archive_packer *p, struct archive_link *l, const struct archive_state *stored);
#endif
