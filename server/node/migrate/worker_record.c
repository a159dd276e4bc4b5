#include "server/node/migrate/worker_record.h"

#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"

/* Little-endian:
 *
 *    0  8 B  magic "kvworks\n"
 *    8  u32  format: 1 + the phase
 *   12  u32  stores
 *   16  u64  id of each
 *            from format 2: u32 damaged, then for each step u32 group, u32 replica, u32 absorbed, u8 state_from,
 *            u8 log_from, u8 ends_move, u8 0
 *       u64  XXH3-64 over all before */
enum { HEAD_BYTES = 16, STEP_BYTES = 16, CHECKSUM_BYTES = 8, FILE_BYTES_MAX = 256 << 20 };
static const char file_name[] = "workers", file_new[] = "workers.tmp";
static const char file_magic[8] = {'k', 'v', 'w', 'o', 'r', 'k', 's', '\n'};

static size_t steps_offset(const struct worker_record *r)
{
    return HEAD_BYTES + 8 * (size_t)r->store_count + (r->phase == RECORD_UNMERGED ? 0 : 4);
}

static bool is_source(const struct worker_record *r, uint8_t store)
{
    return store < r->store_count || store == PLAN_TOMBSTONE;
}

static enum kv_err decode(const uint8_t *p, size_t size, struct worker_record *r)
{
    if (size < HEAD_BYTES + CHECKSUM_BYTES || memcmp(p, file_magic, sizeof file_magic) != 0) return KV_CORRUPT;
    size -= CHECKSUM_BYTES;
    if (le64_get(p + size) != kv_hash64(kv_slice(p, size), 0) || le32_get(p + 8) == 0) return KV_CORRUPT;
    if (le32_get(p + 8) > 1 + RECORD_REMOVING) return KV_VERSION;
    r->phase = (enum record_phase)(le32_get(p + 8) - 1);
    r->store_count = le32_get(p + 12);
    if (r->store_count < 1 || r->store_count > WORKERS_MERGED_MAX || size < steps_offset(r)) return KV_CORRUPT;
    for (size_t k = 0; k < r->store_count; k++) r->store_ids[k] = le64_get(p + HEAD_BYTES + 8 * k);
    if (r->phase == RECORD_UNMERGED) return KV_OK;
    r->damaged = le32_get(p + steps_offset(r) - 4);
    r->steps = calloc(size / STEP_BYTES, sizeof *r->steps);
    if (r->steps == NULL) return KV_NO_MEMORY;
    for (const uint8_t *at = p + steps_offset(r); at + STEP_BYTES <= p + size; at += STEP_BYTES) {
        if (!is_source(r, at[12]) || !is_source(r, at[13])) return KV_CORRUPT;
        r->steps[r->step_count++] =
            (struct plan_step){le32_get(at), le32_get(at + 4), at[12], at[13], at[14] != 0, le32_get(at + 8)};
    }
    return KV_OK;
}

enum kv_err worker_record_read(struct disk *d, struct worker_record *out)
{
    struct disk_file f;
    uint64_t size = 0;
    size_t got = 0;
    *out = (struct worker_record){0};
    enum kv_err err = d->ops->open(d, file_name, false, &f);
    if (err != KV_OK) return err;
    err = d->ops->size(d, f, &size);
    if (err == KV_OK && size > FILE_BYTES_MAX) err = KV_CORRUPT;
    uint8_t *bytes = err == KV_OK ? malloc(size + 1) : NULL;
    if (err == KV_OK) err = bytes == NULL ? KV_NO_MEMORY : d->ops->read(d, f, 0, bytes, size, &got);
    if (err == KV_OK) err = decode(bytes, got, out);
    free(bytes);
    (void)d->ops->close(d, f);
    return err;
}

enum kv_err worker_record_write(struct disk *d, const struct worker_record *r)
{
    assert(r->phase != RECORD_UNMERGED || r->step_count == 0);
    size_t size = steps_offset(r) + (size_t)r->step_count * STEP_BYTES;
    uint8_t *p = calloc(1, size + CHECKSUM_BYTES);
    if (p == NULL) return KV_NO_MEMORY;
    memcpy(p, file_magic, sizeof file_magic);
    le32_put(p + 8, 1 + (uint32_t)r->phase);
    le32_put(p + 12, r->store_count);
    for (size_t k = 0; k < r->store_count; k++) le64_put(p + HEAD_BYTES + 8 * k, r->store_ids[k]);
    if (r->phase != RECORD_UNMERGED) le32_put(p + steps_offset(r) - 4, r->damaged);
    for (size_t i = 0; i < r->step_count; i++) {
        uint8_t *at = p + steps_offset(r) + i * STEP_BYTES;
        le32_put(at, r->steps[i].group);
        le32_put(at + 4, r->steps[i].replica);
        le32_put(at + 8, r->steps[i].absorbed);
        at[12] = r->steps[i].state_from;
        at[13] = r->steps[i].log_from;
        at[14] = r->steps[i].ends_move;
    }
    le64_put(p + size, kv_hash64(kv_slice(p, size), 0));
    enum kv_err err = disk_replace(d, file_name, file_new, kv_slice(p, size + CHECKSUM_BYTES));
    free(p);
    return err;
}

enum kv_err worker_record_remove(struct disk *d)
{
    enum kv_err err = d->ops->remove(d, file_name);
    return err == KV_OK ? d->ops->sync_dir(d) : err;
}
