#include "client/base/hash.h"
#include "client/base/map.h"
#include "server/commands/collection/field_deadlines.h"
#include "server/commands/evict.h"

/* KVEXPIRE removes the rows of those keys that have expired by the group clock, and replies with their number. From the
 * other keys it removes due fields, up to a limit. No read can tell the difference, so the leader may name any key. */

static bool may_remove(const struct exec *x, const struct exec_entry *e)
{
    return e->is_placeholder ? e->value.expire_ms + STORE_PLACEHOLDER_MS <= x->clock_ms : e->stored && !e->live;
}

struct reaping {
    uint64_t fields_left;
    uint64_t share;     /* a key gets so many also when those before it have used up the limit */
    struct kv_map done; /* by the hash of a key: a command does not read its own changes */
};

static void remove_fields(struct exec *x, const struct exec_entry *e, struct reaping *r)
{
    struct collection c;
    uint64_t hash = kv_hash64(kv_key_slice(&e->key), 0);
    if (kv_map_get(&r->done, hash) != NULL) return;
    if (!kv_map_put(&r->done, hash, r)) x->failed = KV_NO_MEMORY;
    if (!collection_open_row(x, kv_key_slice(&e->key), &e->value, &c)) return;
    x->is_unlimited = true;
    uint64_t removed = fields_remove_due(&c, r->fields_left > r->share ? r->fields_left : r->share);
    collection_save(&c);
    r->fields_left -= removed < r->fields_left ? removed : r->fields_left;
}

void exec_kvexpire(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    int64_t removed = 0;
    struct reaping r = {.fields_left = server_limits.expired_fields, .share = 1 + server_limits.expired_fields / n};
    for (uint32_t i = 0; i < n; i++) {
        struct exec_entry e;
        if (!exec_load_header(x, a[i], &e)) break;
        if (e.live && value_has_field_deadlines(&e.value)) remove_fields(x, &e, &r);
        if (!may_remove(x, &e)) continue;
        if (!exec_delete(x, &e.key)) break;
        removed++;
    }
    kv_map_free(&r.done);
    resp_put_integer(x->reply, removed);
}

void exec_kvevict(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    int64_t removed = 0;
    if (n % 2 != 0) exec_refuse_arity(x, "kvevict");
    for (uint32_t i = 0; i + 1 < n; i += 2) {
        struct exec_entry e;
        uint8_t version[EVICT_VERSION_BYTES];
        if (!exec_load_header(x, a[i], &e)) return;
        if (!e.stored && !e.is_placeholder) continue;
        evict_version_put(&e.value, version);
        if (!kv_slice_eq(a[i + 1], kv_slice(version, sizeof version))) continue;
        if (!exec_delete(x, &e.key)) return;
        removed += e.live;
    }
    resp_put_integer(x->reply, removed);
}
