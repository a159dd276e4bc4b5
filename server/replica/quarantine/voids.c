#include "server/replica/quarantine/voids.h"

#include "client/base/endian.h"
#include "client/base/hash.h"

#define FILE_NAME "voided"
enum { CHECKSUM_BYTES = 8, RECORD_BYTES = 16, FILE_BYTES_MAX = CHECKSUM_BYTES + VOIDS_MAX * RECORD_BYTES };

static enum kv_err decode(struct voids *v, const uint8_t *bytes, size_t size)
{
    if (size < CHECKSUM_BYTES || (size - CHECKSUM_BYTES) % RECORD_BYTES != 0) return KV_CORRUPT;
    if (le64_get(bytes) != kv_hash64(kv_slice(bytes + CHECKSUM_BYTES, size - CHECKSUM_BYTES), 0)) return KV_CORRUPT;
    for (const uint8_t *at = bytes + CHECKSUM_BYTES; at < bytes + size; at += RECORD_BYTES) {
        uint32_t state = le32_get(at + 4);
        if (state != VOID_PROMISED && state != VOID_VOIDED) return KV_CORRUPT;
        v->at[v->count++] = (struct void_record){le32_get(at), (enum void_state)state, le64_get(at + 8)};
    }
    return KV_OK;
}

enum kv_err voids_read(struct voids *v, struct disk *disk)
{
    uint8_t bytes[FILE_BYTES_MAX];
    struct disk_file file;
    size_t size = 0;
    v->count = 0;
    enum kv_err err = disk->ops->open(disk, FILE_NAME, false, &file);
    if (err != KV_OK) return err == KV_NOT_FOUND ? KV_OK : err;
    err = disk->ops->read(disk, file, 0, bytes, sizeof bytes, &size);
    (void)disk->ops->close(disk, file);
    return err == KV_OK ? decode(v, bytes, size) : err;
}

enum kv_err voids_write(const struct voids *v, struct disk *disk)
{
    uint8_t bytes[FILE_BYTES_MAX] = {0};
    size_t size = CHECKSUM_BYTES;
    for (const struct void_record *r = v->at; r < v->at + v->count; r++, size += RECORD_BYTES) {
        le32_put(bytes + size, r->group);
        le32_put(bytes + size + 4, r->state);
        le64_put(bytes + size + 8, r->index);
    }
    le64_put(bytes, kv_hash64(kv_slice(bytes + CHECKSUM_BYTES, size - CHECKSUM_BYTES), 0));
    return disk_replace(disk, FILE_NAME, FILE_NAME ".new", kv_slice(bytes, size));
}

enum void_state voids_state(const struct voids *v, uint32_t group, uint64_t index)
{
    for (const struct void_record *r = v->at; r < v->at + v->count; r++)
        if (r->group == group && r->index == index) return r->state;
    return VOID_NONE;
}

bool voids_have_any(const struct voids *v, uint32_t group, uint64_t first, uint64_t last)
{
    for (const struct void_record *r = v->at; r < v->at + v->count; r++)
        if (r->group == group && first <= r->index && r->index <= last) return true;
    return false;
}

bool voids_raise(struct voids *v, struct void_record record)
{
    for (struct void_record *r = v->at; r < v->at + v->count; r++) {
        if (r->group != record.group || r->index != record.index) continue;
        if (record.state > r->state) r->state = record.state;
        return true;
    }
    if (v->count == VOIDS_MAX) return false;
    v->at[v->count++] = record;
    return true;
}
