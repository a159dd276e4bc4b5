#include "tools/kvctl/migrate/source.h"

#include <stdlib.h>
#include <time.h>

#include "client/base/hash.h"
#include "client/base/text.h"

enum { REPLICA_CHAIN_MAX = 8 };

struct kv_slice source_info_field(struct kv_slice info, const char *name)
{
    char pattern[64];
    size_t size = (size_t)snprintf(pattern, sizeof pattern, "\n%s:", name);
    const uint8_t *at = info.size == 0 ? NULL : memmem(info.data, info.size, pattern, size);
    if (at == NULL) return kv_str("");
    at += size;
    const uint8_t *end = memchr(at, '\r', (size_t)(info.data + info.size - at));
    return end == NULL ? kv_str("") : kv_slice(at, (size_t)(end - at));
}

static bool ask(struct connection *c, const char *name, const char *word, struct kv_slice *reply)
{
    struct kv_slice arg = kv_str(word);
    return connection_call(c, name, &arg, 1, reply);
}

struct slot_map {
    uint32_t count;
    struct endpoint primaries[SOURCE_SHARDS_MAX];
    uint16_t owner[KV_SLOTS]; /* from 1; 0: none */
};

/* One element of CLUSTER SLOTS: the first slot, the last, the primary, the replicas. */
static bool range_read(struct connection *c, const struct endpoint *asked, struct kv_slice *reply, struct slot_map *map)
{
    int64_t items = reply_take(reply).number, first = reply_take(reply).number, last = reply_take(reply).number;
    int64_t fields = reply_take(reply).number;
    struct kv_slice host = reply_take(reply).text;
    int64_t port = reply_take(reply).number;
    if (items < 3 || fields < 2 || reply_skip(reply, fields - 2 + items - 3) != KV_OK || first < 0 ||
        last >= KV_SLOTS || port <= 0 || port > UINT16_MAX || host.size >= CONNECTION_HOST_BYTES)
        return connection_fail(c, EXIT_USAGE, "its reply to CLUSTER SLOTS is malformed");
    struct endpoint at = *asked; /* an empty host means the one that was asked */
    if (host.size > 0) (void)snprintf(at.host, sizeof at.host, "%.*s", (int)host.size, (const char *)host.data);
    at.port = (uint16_t)port;
    uint32_t i = 0;
    while (i < map->count && !endpoint_eq(&map->primaries[i], &at)) i++;
    if (i == SOURCE_SHARDS_MAX) return connection_fail(c, EXIT_USAGE, "it has over %d primaries", SOURCE_SHARDS_MAX);
    if (i == map->count) map->primaries[map->count++] = at;
    for (int64_t slot = first; slot <= last; slot++) map->owner[slot] = (uint16_t)(i + 1);
    return true;
}

static bool slots_read(struct source *s, const struct endpoint *asked, struct slot_map *map)
{
    struct connection *c = &s->failed;
    struct kv_slice reply;
    if (!ask(c, "CLUSTER", "SLOTS", &reply)) return false;
    for (int64_t left = reply_take(&reply).number; left > 0; left--)
        if (!range_read(c, asked, &reply, map)) return false;
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++)
        if (map->owner[slot] == 0) return connection_fail(c, EXIT_NO_QUORUM, "slot %u has no primary", slot);
    uint16_t numbers[SOURCE_SHARDS_MAX] = {0};
    s->shard_count = 0;
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        uint32_t owner = map->owner[slot] - 1U;
        if (numbers[owner] == 0) {
            s->shards[s->shard_count++] = map->primaries[owner];
            numbers[owner] = (uint16_t)s->shard_count;
        }
        s->shard_of_slot[slot] = (uint16_t)(numbers[owner] - 1);
    }
    return true;
}

static bool is_at_least(struct kv_slice version, unsigned long major, unsigned long minor)
{
    char text[32], *rest;
    (void)snprintf(text, sizeof text, "%.*s", (int)version.size, (const char *)version.data);
    unsigned long own_major = strtoul(text, &rest, 10), own_minor = *rest == '.' ? strtoul(rest + 1, NULL, 10) : 0;
    return own_major != major ? own_major > major : own_minor >= minor;
}

/* Notes what kind of server answers, and its time. A user may lack the right to this section of INFO. */
static bool server_read(struct source *s)
{
    struct kv_slice info;
    struct timespec now;
    uint64_t now_us = 0;
    if (!ask(&s->failed, "INFO", "server", &info)) info = kv_str("");
    (void)clock_gettime(CLOCK_REALTIME, &now);
    if (!kv_parse_u64(source_info_field(info, "server_time_usec"), &now_us))
        now_us = (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
    s->clock_start_ms = now_us / 1000 - kvctl_now_ms();
    s->has_pending_pages = info.size == 0 || is_at_least(source_info_field(info, "redis_version"), 6, 2);
    s->has_acked_trims = info.size == 0 || is_at_least(source_info_field(info, "redis_version"), 8, 2) ||
                         is_at_least(source_info_field(info, "valkey_version"), 9, 2);
    if (!kv_slice_eq(source_info_field(info, "redis_mode"), kv_str("sentinel")) &&
        !kv_slice_eq(source_info_field(info, "server_mode"), kv_str("sentinel")))
        return true;
    return connection_fail(&s->failed, EXIT_USAGE,
                           "this is a Sentinel; next: add /NAME, its master's name, to the URL");
}

uint64_t source_now_ms(const struct source *s)
{
    return s->clock_start_ms + kvctl_now_ms();
}

static bool discover_at(struct source *s, struct endpoint at)
{
    struct connection *c = &s->failed;
    struct kv_slice reply;
    bool is_ok = connection_open(c, &at, &s->credentials) && ask(c, "INFO", "cluster", &reply);
    if (is_ok && kv_slice_eq(source_info_field(reply, "cluster_enabled"), kv_str("1"))) {
        struct slot_map *map = calloc(1, sizeof *map);
        is_ok = map != NULL ? slots_read(s, &at, map) : connection_fail(c, EXIT_INTERNAL, "out of memory");
        s->is_cluster = s->is_cluster || is_ok;
        free(map);
    } else if (is_ok) {
        s->is_cluster = false;
        s->shard_count = 1;
        s->shards[0] = at;
        memset(s->shard_of_slot, 0, sizeof s->shard_of_slot);
    }
    is_ok = is_ok && server_read(s);
    connection_close(c);
    return is_ok;
}

bool source_discover(struct source *s)
{
    struct endpoint master;
    if (source_has_sentinel(s)) return sentinels_ask(s, &master) && discover_at(s, master);
    if (discover_at(s, s->seed)) return true;
    for (uint32_t i = 0; s->is_cluster && i < s->shard_count; i++)
        if (discover_at(s, s->shards[i])) return true;
    return false;
}

bool source_is_settled(struct source *s, bool needs_all)
{
    struct connection *c = &s->failed;
    for (uint32_t i = 0; s->is_cluster && i < s->shard_count; i++) {
        struct kv_slice reply;
        bool answers = connection_open(c, &s->shards[i], &s->credentials) && ask(c, "CLUSTER", "NODES", &reply);
        bool moves = answers && (memmem(reply.data, reply.size, "->-", 3) != NULL ||
                                 memmem(reply.data, reply.size, "-<-", 3) != NULL);
        connection_close(c);
        if (moves) return connection_fail(c, EXIT_CONDITION, "it is moving a slot; next: let the resharding end");
        if (!answers && needs_all) return false;
    }
    return true;
}

uint64_t source_layout(const struct source *s)
{
    uint64_t digest = 0;
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        digest ^= s->shard_of_slot[slot];
        digest = kv_random_next(&digest);
    }
    return digest;
}

uint32_t source_shard_of(const struct source *s, struct kv_slice key)
{
    return s->shard_of_slot[kv_slot(key)];
}

/* Replaces the connection and INFO of a replica by those of its primary. */
static bool primary_ask(struct source *s, struct kv_slice *info)
{
    struct connection *c = &s->failed;
    struct endpoint at;
    if (!kv_slice_eq(source_info_field(*info, "master_link_status"), kv_str("up")) ||
        !endpoint_parse(source_info_field(*info, "master_host"), source_info_field(*info, "master_port"), &at))
        return connection_fail(c, EXIT_CONDITION,
                               "this replica has lost its primary and may lack writes; next: migrate from the primary");
    connection_close(c);
    if (connection_open(c, &at, &s->credentials) && ask(c, "INFO", "replication", info)) return true;
    size_t size = strlen(c->why);
    (void)snprintf(c->why + size, sizeof c->why - size,
                   "; only this primary of the source knows the last write; next: give its address as --from");
    return false;
}

/* Asks for INFO replication, and leaves the connection open. */
static bool shard_ask(struct source *s, uint32_t shard, bool asks_primary, struct kv_slice *info)
{
    struct connection *c = &s->failed;
    bool is_ok = connection_open(c, &s->shards[shard], &s->credentials) && ask(c, "INFO", "replication", info);
    for (uint32_t hops = 0; is_ok && asks_primary && source_info_field(*info, "master_host").size > 0; hops++)
        is_ok = hops < REPLICA_CHAIN_MAX ? primary_ask(s, info)
                                         : connection_fail(c, EXIT_CONDITION, "its chain of replicas has no primary");
    return is_ok;
}

bool source_position(struct source *s, uint32_t shard, bool asks_primary, char id[SOURCE_ID_BYTES + 1],
                     uint64_t *offset)
{
    struct connection *c = &s->failed;
    struct kv_slice reply;
    bool is_ok = shard_ask(s, shard, asks_primary, &reply);
    if (is_ok) {
        struct kv_slice name = source_info_field(reply, "master_replid");
        (void)snprintf(id, SOURCE_ID_BYTES + 1, "%.*s", (int)name.size, (const char *)name.data);
        if (!kv_parse_u64(source_info_field(reply, "master_repl_offset"), offset))
            is_ok = connection_fail(c, EXIT_USAGE, "its INFO has no replication offset");
    }
    connection_close(c);
    return is_ok;
}

uint64_t source_fork_offset(struct source *s, uint32_t shard, const char *id)
{
    struct kv_slice info;
    uint64_t next = 0;
    bool has_forked = shard_ask(s, shard, false, &info) &&
                      kv_slice_eq(source_info_field(info, "master_replid2"), kv_str(id)) &&
                      kv_parse_u64(source_info_field(info, "second_repl_offset"), &next) && next > 0;
    connection_close(&s->failed);
    return has_forked ? next - 1 : 0;
}

bool source_primary_is(struct source *s, const struct endpoint *at, bool *is_same)
{
    struct connection *c = &s->failed;
    struct kv_slice info;
    char name[sizeof c->name];
    bool is_ok = shard_ask(s, 0, true, &info);
    (void)snprintf(name, sizeof name, "%s:%u", at->host, at->port);
    *is_same = strcmp(name, c->name) == 0 || (at->port == c->port && strcmp(at->host, c->address) == 0);
    connection_close(c);
    return is_ok;
}

/* Unlike a server, a migrator announces no port. `lag` counts whole seconds since the last acknowledgement. */
static bool is_live_migrator(struct kv_slice replica, uint64_t offset_max)
{
    char text[512];
    (void)snprintf(text, sizeof text, "%.*s,", (int)replica.size, (const char *)replica.data);
    const char *offset = strstr(text, ",offset=");
    if (offset == NULL || strtoull(offset + strlen(",offset="), NULL, 10) > offset_max) return false;
    return strstr(text, ",port=0,") != NULL && (strstr(text, ",lag=0,") != NULL || strstr(text, ",lag=1,") != NULL);
}

bool source_has_migrator(struct source *s, uint64_t offset)
{
    struct connection *c = &s->failed;
    struct kv_slice info;
    if (s->shard_count == 0) return false;
    bool has_more = connection_open(c, &s->shards[0], &s->credentials) && ask(c, "INFO", "replication", &info);
    bool is_found = false;
    for (uint32_t i = 0; has_more && !is_found; i++) {
        char name[24];
        (void)snprintf(name, sizeof name, "slave%u", i);
        struct kv_slice replica = source_info_field(info, name);
        has_more = replica.size > 0;
        is_found = is_live_migrator(replica, offset);
    }
    connection_close(c);
    return is_found;
}
