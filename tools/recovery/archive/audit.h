#ifndef SERVER_ARCHIVE_CLIENT_AUDIT_H
#define SERVER_ARCHIVE_CLIENT_AUDIT_H
#include "tools/recovery/archive/chunk.h"

/* Finds chunks that are missing or damaged. The archiver goes round the archive: it lists the chunks, and reads back
 * about as many bytes as it writes. It marks a bad chunk with the object damage/SEQUENCE, which it deletes once the
 * chunk has been put back or has expired. A mark may outlast that where nothing can be deleted, so readers check it. */
#define ARCHIVE_DAMAGE "damage/"

struct archive_audit {
    uint64_t damaged; /* out: the newest marked chunk; 0: none */
    bool is_emptied;  /* out: The chunks from the oldest base up to that one are gone, as far as a sample shows. */
    /* private */
    uint64_t next_listed, next_read;
    uint64_t mended_from, mended_to; /* The marks in this range are of mended chunks, but could not be deleted. */
    int64_t credit_bytes;
    struct archive_chunk chunk;
};
void archive_audit_credit(struct archive_audit *a, size_t written_bytes);
/* Examines the next part of the archive that `stored` describes. */
enum kv_err archive_audit_step(struct archive_audit *a, struct archive_link *l, const struct archive_state *stored);
void archive_audit_close(struct archive_audit *a);

/* Lists all chunks, and ends each base of the state before the first one that is missing or marked. *damaged is the
 * newest such chunk, or 0. Chunks that are missing at the start of the archive do not count, since they may just have
 * expired. */
enum kv_err archive_survey(struct archive_link *l, struct archive_state *s, uint64_t *damaged);
#endif
