#include "tools/recovery/archive/pack.h"

/* Combines the chunks of a group into a pack. A step keeps nothing but its place, and a later one finishes what an
 * interrupted one has left. */
enum { RECENT_SHARE = 10 /* A group waits for this fraction of the next one, since a standby is still reading it. */ };

struct members {
    struct archive_group group;
    bool exists[ARCHIVE_GROUP_CHUNKS]; /* by their distance from the first */
    uint64_t count, bytes;
};

static void member_note(void *argument, const char *name, uint64_t bytes)
{
    struct members *m = argument;
    uint64_t sequence = archive_sequence_parse(name, ARCHIVE_LOG);
    if (sequence < m->group.first || sequence > m->group.last) return;
    m->exists[sequence - m->group.first] = true;
    m->count++;
    m->bytes += bytes;
}

static enum kv_err pack_write(struct archive_link *l, struct archive_group g)
{
    char name[ARCHIVE_NAME_BYTES];
    struct kv_buf pack = {0};
    struct archive_chunk c = {};
    enum kv_err err = KV_OK;
    c.reading = (struct archive_reading){.until = g.last, .unpacked = g.last};
    archive_pack_begin(&pack, g);
    for (uint64_t n = g.first; err == KV_OK && n <= g.last; n++)
        if ((err = archive_chunk_read(l, n, &c)) == KV_OK) archive_pack_add(&pack, c.stored);
    archive_pack_end(&pack);
    archive_pack_name(g, name);
    if (err == KV_OK && pack.failed) err = archive_no_memory(l);
    if (err == KV_OK) err = l->store->create(l->context, name, kv_buf_slice(&pack));
    kv_buf_free(&pack);
    archive_chunk_forget(&c);
    return err == KV_CONFLICT ? KV_OK : err;
}

static enum kv_err members_delete(struct archive_link *l, const struct members *m)
{
    char name[ARCHIVE_NAME_BYTES];
    enum kv_err err = KV_OK;
    for (uint64_t n = m->group.first; n <= m->group.last && !l->refuses_deletions; n++) {
        archive_chunk_name(n, name);
        if (m->exists[n - m->group.first]) archive_store_begin(l, ARCHIVE_STORE_REMOVE, name);
    }
    for (uint64_t n = m->group.first; err == KV_OK && n <= m->group.last; n++) {
        archive_chunk_name(n, name);
        if (m->exists[n - m->group.first]) err = archive_remove(l, name);
    }
    return err;
}

static enum kv_err group_pack(struct archive_link *l, struct archive_group g)
{
    char prefix[ARCHIVE_NAME_BYTES];
    struct members m = {.group = g};
    struct kv_buf pack = {0};
    archive_group_prefix(g, prefix);
    enum kv_err err = l->store->list_sizes(l->context, prefix, member_note, &m);
    if (err != KV_OK || m.count == 0 || m.bytes > ARCHIVE_PACK_BYTES_MAX) return err;
    err = archive_pack_get(l, g, &pack);
    if (err == KV_NOT_FOUND && m.count == g.last - g.first + 1 && (err = pack_write(l, g)) == KV_OK)
        err = archive_pack_get(l, g, &pack);
    kv_buf_free(&pack);
    if (err == KV_OK) return members_delete(l, &m);
    return archive_is_damage(err) ? KV_OK : err;
}

enum kv_err archive_packer_step(struct archive_packer *p, struct archive_link *l, const struct archive_state *stored)
{
    if (l->store->list_sizes == NULL || stored->base_count == 0) return KV_OK;
    struct archive_group newest = archive_group_of(l, stored->sequence);
    uint64_t recent = 1 + (newest.last - newest.first) / RECENT_SHARE;
    uint64_t end = archive_group_of(l, stored->sequence > recent ? stored->sequence - recent : 1).first;
    if (p->next == 0) *p = (struct archive_packer){.next = end, .rest = end - 1};
    bool is_new = p->next < end;
    if (!is_new && p->rest < stored->bases[0].first) return KV_OK;
    struct archive_group g = archive_group_of(l, is_new ? p->next : p->rest);
    assert(g.last < stored->sequence);
    enum kv_err err = g.first >= stored->oldest ? group_pack(l, g) : KV_OK;
    if (err == KV_UNAVAILABLE) return err; /* The next step tries this group again. */
    if (is_new) p->next = g.last + 1;
    else p->rest = g.first - 1;
    return err;
}
