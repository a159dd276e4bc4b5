#include "storage/disk/identity.h"

#include <stdio.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "storage/format/command.h"

/* `identity`, little-endian, replaced whole when a flag changes:
 *
 *    0  8 B  magic "kvstore\n"
 *    8  u32  format
 *   12  u32  node id
 *   16  u64  store id, random: peers refuse a known node that returns with another (R4)
 *   24  u32  flags: 1 = made when the cluster began, 2 = impaired: it may have forgotten replicas that it held
 *   28  u32  how often it was found so; 0: once, if the flag says so
 *   32  u64  XXH3-64 over bytes 0..31
 *   40  u64  format 2 only: the inherited incarnation id. A store without one writes format 1
 *   48  u64  format 2 only: XXH3-64 over bytes 0..47
 *
 * It is the first thing in a directory, durable before anything else is written there: a
 * directory with a log or a checkpoint but no identity has lost a file. */
enum {
    IDENTITY_BYTES = 40,
    IDENTITY_INHERITED_BYTES = 56,
    IDENTITY_FORMAT = 2,
    IDENTITY_ORIGINAL = 1,
    IDENTITY_IMPAIRED = 2
};
static const char identity_name[] = "identity", identity_new[] = "identity.tmp";
static const char identity_magic[8] = {'k', 'v', 's', 't', 'o', 'r', 'e', '\n'};

enum kv_err identity_write(struct disk *d, const struct store_identity *i)
{
    uint8_t bytes[IDENTITY_INHERITED_BYTES] = {0};
    memcpy(bytes, identity_magic, sizeof identity_magic);
    le32_put(bytes + 8, i->inherited != 0 ? IDENTITY_FORMAT : 1);
    le32_put(bytes + 12, i->node);
    le64_put(bytes + 16, i->id);
    le32_put(bytes + 24, (i->is_original ? IDENTITY_ORIGINAL : 0u) | (i->impairments > 0 ? IDENTITY_IMPAIRED : 0u));
    le32_put(bytes + 28, i->impairments);
    le64_put(bytes + 32, kv_hash64(kv_slice(bytes, 32), 0));
    le64_put(bytes + 40, i->inherited);
    le64_put(bytes + 48, kv_hash64(kv_slice(bytes, 48), 0));
    size_t size = i->inherited != 0 ? IDENTITY_INHERITED_BYTES : IDENTITY_BYTES;
    return disk_replace(d, identity_name, identity_new, kv_slice(bytes, size));
}

void identity_renew(struct store_identity *i)
{
    if (i->impairments < UINT32_MAX) i->impairments++;
    i->inherited = 0;
}

uint64_t identity_incarnation(const struct store_identity *i)
{
    if (i->inherited != 0) return i->inherited;
    if (i->impairments == 0) return i->is_original ? STORE_ORIGINAL : i->id;
    uint8_t name[12];
    le64_put(name, i->id);
    le32_put(name + 8, i->impairments);
    return kv_hash64(kv_slice(name, sizeof name), 0);
}

static bool is_sealed(struct kv_slice bytes, size_t size)
{
    return bytes.size >= size && le64_get(bytes.data + size - 8) == kv_hash64(kv_slice(bytes.data, size - 8), 0);
}

static enum kv_err identity_decode(struct kv_slice file, struct store_identity *out, char *why, size_t why_size)
{
    const uint8_t *bytes = file.data;
    if (file.size < 12 || memcmp(bytes, identity_magic, sizeof identity_magic) != 0) {
        snprintf(why, why_size, "identity: not a store's identity file");
        return KV_CORRUPT;
    }
    /* The format stands before all that a later one may lay out otherwise. */
    uint32_t format = le32_get(bytes + 8);
    if (format > IDENTITY_FORMAT) {
        snprintf(why, why_size, "identity: format %u, this program knows %u", format, IDENTITY_FORMAT);
        return KV_VERSION;
    }
    bool inherits = format == IDENTITY_FORMAT;
    if (!is_sealed(file, inherits ? IDENTITY_INHERITED_BYTES : IDENTITY_BYTES)) {
        snprintf(why, why_size, "identity: the checksum does not match");
        return KV_CORRUPT;
    }
    uint32_t flags = le32_get(bytes + 24), times = le32_get(bytes + 28);
    *out = (struct store_identity){.node = le32_get(bytes + 12),
                                   .id = le64_get(bytes + 16),
                                   .is_original = (flags & IDENTITY_ORIGINAL) != 0,
                                   .inherited = inherits ? le64_get(bytes + 40) : 0};
    if ((flags & IDENTITY_IMPAIRED) != 0) out->impairments = times > 0 ? times : 1;
    return KV_OK;
}

enum kv_err identity_read(struct disk *d, uint32_t node, struct store_identity *out, char *why, size_t why_size)
{
    uint8_t bytes[IDENTITY_INHERITED_BYTES];
    size_t got = 0;
    struct disk_file f;
    enum kv_err err = d->ops->open(d, identity_name, false, &f);
    if (err != KV_OK) return err;
    err = d->ops->read(d, f, 0, bytes, sizeof bytes, &got);
    enum kv_err closed = d->ops->close(d, f);
    if (err == KV_OK) err = closed;
    if (err == KV_OK) err = identity_decode(kv_slice(bytes, got), out, why, why_size);
    if (err != KV_OK || out->node == node) return err;
    snprintf(why, why_size, "identity: the directory belongs to node %u, this is node %u", out->node, node);
    return KV_CONFLICT;
}
