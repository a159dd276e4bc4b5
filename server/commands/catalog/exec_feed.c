#include "server/commands/catalog/exec_feed.h"

#include "client/wire/database.h"
#include "server/commands/exec_command.h"

#define RETENTION_MS_MIN UINT64_C(1000)
#define RETENTION_MS_MAX (UINT64_C(365) * 24 * 3600 * 1000)

bool exec_feed_set(struct exec *x, struct kv_keyspace *k, uint64_t feed_ms)
{
    if (feed_ms == k->feed_ms) return true;
    if (!entry_has(x, ENTRY_FEEDS)) return exec_deny(x, KV_VERSION, ENTRY_REFUSAL_LEVEL_1);
    if (k->mode == KV_MODE_AP)
        return exec_deny(x, KV_BAD_ARGUMENT, "an AP keyspace has no order of changes, and so no feed");
    if (feed_ms != 0 && (feed_ms < RETENTION_MS_MIN || feed_ms > RETENTION_MS_MAX))
        return exec_deny(x, KV_BAD_ARGUMENT, "a feed keeps its events for 1s to 365d");
    k->feed_ms = feed_ms;
    k->feed_version++;
    return true;
}

bool exec_feed_keep(struct exec *x, struct kv_slice current, struct kv_slice row, struct kv_buf *out)
{
    struct kv_arena arena = {0};
    struct kv_keyspace now, next;
    if (kv_keyspace_decode(current, &arena, &now) != KV_OK || kv_keyspace_decode(row, &arena, &next) != KV_OK) {
        x->failed = KV_CORRUPT;
    } else if (now.feed_version == next.feed_version && now.layout == next.layout && now.strict == next.strict &&
               kv_keyspace_has_settings_of(&now, &next)) {
        kv_buf_append_slice(out, row);
    } else {
        next.feed_ms = now.feed_ms;
        next.feed_version = now.feed_version;
        next.layout = now.layout;
        next.strict = now.strict;
        next.database = now.database;
        next.former_database = now.former_database;
        next.is_protected = now.is_protected;
        next.allows_flushall = now.allows_flushall;
        kv_keyspace_set_budget(&next, kv_keyspace_budget(&now));
        next.eviction = now.eviction;
        kv_keyspace_encode(&next, out);
    }
    kv_arena_free(&arena);
    if (out->failed) x->failed = KV_NO_MEMORY;
    return x->failed == KV_OK;
}
