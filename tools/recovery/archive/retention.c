#include "tools/recovery/archive/retention.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/base/mutant.h"
#include "tools/recovery/archive/pack.h"
#include "tools/recovery/archive/timeline.h"

enum { DELETIONS_MAX = 16, LEASE_ID_DIGITS = 16 };

uint64_t retention_base_every_ms(struct retention r)
{
    if (r.base_every_ms != 0) return r.base_every_ms;
    uint64_t every_ms = r.keep_ms / 2 < RETENTION_DAY_MS ? r.keep_ms / 2 : RETENTION_DAY_MS;
    return every_ms > r.keep_ms / RETENTION_BASES_MAX ? every_ms : r.keep_ms / RETENTION_BASES_MAX;
}

bool retention_is_valid(struct retention r)
{
    return r.base_every_ms == 0 || r.keep_ms / r.base_every_ms <= RETENTION_BASES_MAX;
}

enum kv_err retention_read(struct archive_link *l, struct retention *out)
{
    uint64_t numbers[2];
    enum kv_err err = archive_numbers_read(l, ARCHIVE_RETENTION, numbers, 2);
    if (err == KV_OK) *out = (struct retention){.keep_ms = numbers[0], .base_every_ms = numbers[1]};
    return err;
}

enum kv_err retention_write(struct archive_link *l, struct retention r, bool replaces)
{
    return archive_numbers_write(l, ARCHIVE_RETENTION, (uint64_t[]){r.keep_ms, r.base_every_ms}, 2, replaces);
}

/* Returns the last moment that only the oldest base covers. UINT64_MAX: no later base is ready.
 * A clock that was ahead may have put that moment after `now_ms`. It was then in truth no later than the start of the
 * next base whose time has come. */
static uint64_t oldest_needed_ms(const struct archive_state *s, uint64_t now_ms)
{
    const struct archive_base *b = s->bases;
    if (s->base_count < 2 || !archive_base_is_ready(&b[1])) return UINT64_MAX;
    bool is_continued = b[1].generation == b[0].generation && b[1].from_ms < b[0].to_ms;
    uint64_t needed_ms = is_continued ? b[1].from_ms : b[0].to_ms;
    for (uint32_t i = 1; i < s->base_count && needed_ms > now_ms + TIMELINE_CLOCK_AHEAD_MS; i++)
        if (archive_base_is_ready(&b[i]) && b[i].from_ms <= now_ms) needed_ms = b[i].from_ms;
    return needed_ms;
}

struct retention retention_infer(const struct archive_state *s)
{
    const struct archive_base *newest = archive_base_newest(s);
    uint64_t needed_ms = oldest_needed_ms(s, newest != NULL ? newest->to_ms : 0);
    uint64_t kept_ms = newest != NULL && needed_ms < newest->to_ms ? newest->to_ms - needed_ms : 0;
    if (kept_ms <= RETENTION_KEEP_MS_DEFAULT) return (struct retention){.keep_ms = RETENTION_KEEP_MS_DEFAULT};
    return (struct retention){.keep_ms = (kept_ms / RETENTION_DAY_MS + 1) * RETENTION_DAY_MS};
}

/* Both the archiver's clock and the cluster's must have passed the limit, so one wrong clock deletes nothing early. */
void retention_expire(struct archive_state *s, struct retention r, uint64_t now_ms)
{
    const struct archive_base *newest = archive_base_newest(s);
    if (newest != NULL && s->omits_keyspaces && s->bases[0].generation != s->generation) return;
    if (newest != NULL && newest->to_ms < now_ms) now_ms = newest->to_ms;
    while (now_ms > r.keep_ms && oldest_needed_ms(s, now_ms) < now_ms - r.keep_ms)
        memmove(s->bases, s->bases + 1, --s->base_count * sizeof *s->bases);
}

/* ---- leases ---- */

struct archive_lease archive_lease_make(const struct archive_state *s, uint64_t random)
{
    struct archive_lease lease = {.first = s->base_count > 0 ? s->bases[0].first : s->oldest};
    (void)snprintf(lease.name, sizeof lease.name, ARCHIVE_LEASES "%0*" PRIx64, LEASE_ID_DIGITS, random);
    return lease;
}

enum kv_err archive_lease_write(struct archive_link *l, const struct archive_lease *lease, uint64_t now_ms)
{
    return archive_numbers_write(l, lease->name, (uint64_t[]){lease->first, now_ms + ARCHIVE_LEASE_MS}, 2, true);
}

struct leases {
    struct archive_link *link;
    uint64_t now_ms;
    struct archive_lease earliest;
    struct kv_buf names; /* each of ARCHIVE_NAME_BYTES */
};

static void lease_found(void *argument, const char *name)
{
    struct leases *all = argument;
    const char *id = name + sizeof ARCHIVE_LEASES - 1;
    char copy[ARCHIVE_NAME_BYTES] = "";
    if (strlen(id) != LEASE_ID_DIGITS || strspn(id, "0123456789abcdef") != LEASE_ID_DIGITS) return;
    (void)snprintf(copy, sizeof copy, "%s", name);
    kv_buf_append(&all->names, copy, sizeof copy);
}

/* Deletes a lease that has lapsed. A reader that still runs writes it again. A lease that a wrong clock has dated in
 * the future is renewed by this clock, so it lapses like any other once its reader has gone. */
static enum kv_err lease_consider(struct leases *all, const char *name)
{
    uint64_t numbers[2];
    enum kv_err err = archive_numbers_read(all->link, name, numbers, 2);
    if (err == KV_CORRUPT || (err == KV_OK && numbers[1] < all->now_ms)) return archive_remove(all->link, name);
    if (err == KV_OK && numbers[1] > all->now_ms + ARCHIVE_LEASE_MS + TIMELINE_CLOCK_AHEAD_MS)
        (void)archive_numbers_write(all->link, name, (uint64_t[]){numbers[0], all->now_ms + ARCHIVE_LEASE_MS}, 2, true);
    if (err == KV_OK && numbers[0] < all->earliest.first && !MUTANT(archive_ignores_leases)) {
        all->earliest.first = numbers[0];
        memcpy(all->earliest.name, name, sizeof all->earliest.name);
    }
    return err == KV_NOT_FOUND ? KV_OK : err;
}

/* Finds the lease that keeps the most. Its `first` is UINT64_MAX if there is none. */
static enum kv_err lease_earliest(struct archive_link *l, uint64_t now_ms, struct archive_lease *out)
{
    struct leases all = {.link = l, .now_ms = now_ms, .earliest.first = UINT64_MAX};
    enum kv_err err = l->store->list(l->context, ARCHIVE_LEASES, NULL, lease_found, &all);
    if (err == KV_OK && all.names.failed) err = archive_no_memory(l);
    for (size_t at = 0; err == KV_OK && at < all.names.size; at += ARCHIVE_NAME_BYTES)
        err = lease_consider(&all, (const char *)all.names.data + at);
    *out = all.earliest;
    kv_buf_free(&all.names);
    return err;
}

enum kv_err archive_is_leased(struct archive_link *l, uint64_t now_ms, bool *is_leased)
{
    struct archive_lease lease;
    enum kv_err err = lease_earliest(l, now_ms, &lease);
    *is_leased = lease.first != UINT64_MAX;
    return err;
}

/* ---- deleting ---- */

bool retention_has_deletions(const struct archive_state *s)
{
    return s->base_count > 0 && s->oldest < s->bases[0].first;
}

struct listed_group {
    struct archive_group group;
    bool exists[ARCHIVE_GROUP_CHUNKS]; /* as an object of its own, by its distance from the first */
    bool has_pack;
};

static void chunk_found(void *argument, const char *name)
{
    struct listed_group *g = argument;
    uint64_t sequence = archive_sequence_parse(name, ARCHIVE_LOG);
    if (sequence >= g->group.first && sequence <= g->group.last) g->exists[sequence - g->group.first] = true;
}

static void pack_found(void *argument, const char *)
{
    ((struct listed_group *)argument)->has_pack = true;
}

/* Deletes chunks before `end` in the group of the oldest one. It lists them first, since most groups are packed. */
static enum kv_err group_delete(struct archive_link *l, struct archive_state *s, uint64_t end)
{
    char name[ARCHIVE_NAME_BYTES], pack[ARCHIVE_NAME_BYTES];
    struct listed_group g = {.group = archive_group_of(l, s->oldest)};
    archive_group_prefix(g.group, name);
    archive_pack_name(g.group, pack);
    enum kv_err err = l->store->list(l->context, name, NULL, chunk_found, &g);
    if (err == KV_OK && g.group.last < end) err = l->store->list(l->context, pack, NULL, pack_found, &g);
    for (uint32_t count = 0; err == KV_OK && count < DELETIONS_MAX && s->oldest < end && s->oldest <= g.group.last;) {
        bool exists = g.exists[s->oldest - g.group.first];
        archive_chunk_name(s->oldest, name);
        if (exists) err = archive_remove(l, name);
        if (err == KV_OK && s->oldest == g.group.last && g.has_pack) err = archive_remove(l, pack);
        if (err != KV_OK || l->refuses_deletions) break;
        count += exists;
        s->oldest++;
    }
    return err;
}

enum kv_err retention_delete(struct archive_link *l, struct archive_state *s, uint64_t now_ms)
{
    struct archive_lease lease;
    if (!retention_has_deletions(s) || l->refuses_deletions) return KV_OK;
    enum kv_err err = lease_earliest(l, now_ms, &lease);
    if (err != KV_OK) return err;
    if (lease.first <= s->oldest)
        return archive_fail(l, KV_BUSY, "expired chunks are kept for a restore, until %s ends", lease.name);
    return group_delete(l, s, lease.first < s->bases[0].first ? lease.first : s->bases[0].first);
}

static void oldest_found(void *argument, const char *name)
{
    uint64_t *oldest = argument;
    if (*oldest == 0) *oldest = archive_sequence_parse(name, ARCHIVE_LOG);
}

enum kv_err retention_delete_strays(struct archive_link *l, uint64_t last_written, uint64_t now_ms)
{
    struct archive_chunk newest = {};
    enum kv_err err = archive_chunk_read_newest(l, &newest);
    bool has_expired = err == KV_OK && newest.state.base_count > 0 && last_written < newest.state.bases[0].first;
    archive_chunk_forget(&newest);
    if (!has_expired) return err;

    struct archive_lease lease;
    uint64_t stray = 0;
    err = lease_earliest(l, now_ms, &lease);
    if (err == KV_OK) err = l->store->list(l->context, ARCHIVE_LOG, nullptr, oldest_found, &stray);
    for (; err == KV_OK && stray != 0 && stray <= last_written && stray < lease.first; stray++) {
        char name[ARCHIVE_NAME_BYTES];
        archive_chunk_name(stray, name);
        err = archive_remove(l, name);
    }
    return err;
}
