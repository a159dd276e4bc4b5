#include "server/keys/expiry/expiry.h"

#include <stdlib.h>

#include "server/cluster/net/peer.h"
#include "server/core/feature.h"
#include "server/pubsub/changes.h"
#include "server/replica/group/group.h"
#include "server/replica/group/rest.h"
#include "server/request/request.h"
#include "server/txn/locks/locks.h"
#include "storage/format/backup_record.h"

enum {
    ENTRY_KEYS_MAX = 256,
    WAIT_MS_MAX = 1000,
    GRACE_MS = 250, /* a lock or a counter that is written again right after it expires needs no entry */
    RESTORE_NOTICE_MS = 60 * 1000,
};
static const uint8_t no_elements[] = {BACKUP_ELEMENTS}; /* restoring this record only renews a pending head */

static int key_cmp(const void *a, const void *b)
{
    return kv_slice_cmp(*(const struct kv_slice *)a, *(const struct kv_slice *)b);
}

/* The group that this node may expire the key in; NULL: none. */
static struct group *leader_of(struct worker *w, struct kv_slice key)
{
    const struct partition *p = request_partition(w, key);
    struct group *g = p == NULL ? NULL : group_of(p);
    if (g == NULL || !group_is_running(g) || !group_leads(g)) return NULL;
    return group_has_caught_up(g) && !group_holds_back(g, KV_OP_KVEXPIRE) ? g : NULL;
}

struct kv_slice expiry_user_key(struct group *g, struct kv_slice key)
{
    struct value v = {0};
    struct kv_slice row;
    bool is_long = key.size > KV_KEY_PREFIX_BYTES_MAX + KV_SHORT_KEY_BYTES_MAX;
    if (is_long && store_get(g->w->store, STORE_DATA, key, kv_slice(NULL, 0), &row) == KV_OK)
        (void)value_read(key, row, &v);
    return value_user_key(g->rule.kind, key, &v);
}

/* ---- restores ---- */

void expiry_note_restore(struct worker *w, uint32_t keyspace)
{
    w->expiry->restored_ms[keyspace % EXPIRY_RESTORES] = env_wall_ms(w->env);
}

/* A time in the future is from before the clock was set back, and counts as now. */
static uint64_t age_ms(const struct worker *w, uint64_t *wall_ms)
{
    uint64_t now_ms = env_wall_ms(w->env);
    if (*wall_ms > now_ms) *wall_ms = now_ms;
    return now_ms - *wall_ms;
}

void expiry_observe_restore(struct group *g, const struct command *c)
{
    struct worker *w = g->w;
    uint32_t keyspace = g->descriptor.keyspace;
    bool is_renewal = c->args[1].size == sizeof no_elements;
    if (is_renewal || !group_leads(g)) return;
    if (age_ms(w, &w->expiry->restored_ms[keyspace % EXPIRY_RESTORES]) < RESTORE_NOTICE_MS) return;
    expiry_note_restore(w, keyspace);
    peers_send_restoring(w->peers, keyspace);
}

static bool may_be_restoring(const struct group *g)
{
    struct expiry_state *e = g->w->expiry;
    return age_ms(g->w, &e->started_ms) < STORE_PLACEHOLDER_MS ||
           age_ms(g->w, &e->restored_ms[g->descriptor.keyspace % EXPIRY_RESTORES]) < STORE_PLACEHOLDER_MS;
}

static bool is_pending_head(const struct group *g, struct kv_slice key)
{
    struct value v;
    struct kv_slice row;
    if (store_get(g->w->store, STORE_DATA, key, kv_slice(NULL, 0), &row) != KV_OK || row.size < VALUE_HEADER_BYTES)
        return false;
    value_peek(row, &v);
    return (v.flags & VALUE_FLAG_PLACEHOLDER) != 0 && v.type != VALUE_STRING;
}

/* ---- proposals ---- */

static void entry_propose(struct group *g, struct command *c)
{
    struct expiry_state *e = g->w->expiry;
    uint64_t index;
    if (c->arg_count == 0 || group_propose_own(g, c, &index) != KV_OK) return;
    e->waits[e->proposals % EXPIRY_WAITS_MAX].group = g->id;
    e->waits[e->proposals++ % EXPIRY_WAITS_MAX].index = index;
}

/* Proposes entries for the first of the sorted keys, and returns how many it has dealt with. Whatever is neither
 * removed nor renewed is found again. */
static uint32_t propose(struct group *g, const struct kv_slice *keys, uint32_t count)
{
    struct kv_range range = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    struct kv_slice removed[ENTRY_KEYS_MAX], renewed[2 * ENTRY_KEYS_MAX];
    struct command removal = {.op = KV_OP_KVEXPIRE, .args = removed},
                   renewal = {.op = KV_OP_KVRESTORE, .args = renewed};
    bool may_renew = may_be_restoring(g);
    uint32_t taken = 0;
    for (size_t bytes = 0, named = 0; taken < count && named < ENTRY_KEYS_MAX && bytes < 1 << 20; taken++) {
        if (!kv_range_has(range, keys[taken])) break;
        if (taken > 0 && kv_slice_eq(keys[taken], keys[taken - 1])) continue; /* found for its fields too */
        if (!g->is_unlocked && locks_find(g, keys[taken]) != NULL) continue;
        bool renews = may_renew && is_pending_head(g, keys[taken]);
        struct kv_slice key = expiry_user_key(g, keys[taken]);
        if (renews) {
            renewed[renewal.arg_count++] = key;
            renewed[renewal.arg_count++] = kv_slice(no_elements, sizeof no_elements);
        } else {
            removed[removal.arg_count++] = key;
        }
        bytes += key.size;
        named++;
    }
    rest_wake(g);
    entry_propose(g, &removal);
    entry_propose(g, &renewal);
    return taken > 0 ? taken : 1;
}

static void found(void *context, struct kv_slice *keys, uint32_t count)
{
    struct worker *w = context;
    if (w->stopping || w->poisoned) return;
    worker_clock_forget(w);
    if (w->map->is_stale) map_settle(w);
    qsort(keys, count, sizeof *keys, key_cmp);
    w->expiry->wait_until_ns = env_now_ns(w->env) + KV_MS(WAIT_MS_MAX);
    for (uint32_t i = 0; i < count;) {
        struct group *g = leader_of(w, keys[i]);
        i += g == NULL ? 1 : propose(g, keys + i, count - i);
    }
}

static bool last_page_is_applied(const struct worker *w)
{
    const struct expiry_state *e = w->expiry;
    for (uint32_t i = 0; i < e->proposals && i < EXPIRY_WAITS_MAX; i++) {
        const struct group *g = worker_group(w, e->waits[i].group);
        if (g != NULL && group_leads(g) && g->applied < e->waits[i].index) return false;
    }
    return true;
}

void expiry_tick(struct worker *w, uint64_t now_ns)
{
    struct expiry_state *e = w->expiry;
    clock_reset_tick(w, now_ns);
    if (e->started_ms == 0) e->started_ms = env_wall_ms(w->env);
    if (!feature_is_known(w) || w->clock.trust == CLOCK_UNKNOWN) return;
    if (now_ns < e->wait_until_ns && !last_page_is_applied(w)) return;
    e->proposals = 0;
    /* A client that tracks keys serves an expired key or field from its cache until it hears of the removal. */
    bool is_urgent = changes_are_wanted(w, CHANGES_KEYS);
    if (is_urgent) store_hurry_expiry(w->store);
    uint64_t now_ms = clock_believed_ms(&w->clock, now_ns, env_wall_ms(w->env));
    store_find_expired(w->store, is_urgent ? now_ms : now_ms - GRACE_MS, found, w);
}

enum kv_err expiry_execute(struct group *g, const struct command *c, struct exec *x)
{
    enum kv_err err = exec_run(x, c->op, c->args, c->arg_count);
    for (uint32_t i = 0; err == KV_OK && i < x->op_count && group_leads(g); i++)
        g->w->expiry->expired_keys += x->ops[i].kind == STORE_DELETE && x->ops[i].row.class == STORE_DATA;
    return err;
}
