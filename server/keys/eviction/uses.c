#include "server/keys/eviction/uses.h"

#include <stdlib.h>

#include "client/base/endian.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/request/request.h"

enum kind : uint8_t { KIND_USES, KIND_TABLE, KIND_TABLE_WANTED };
constexpr size_t HEADER_BYTES = 5;
constexpr size_t ENTRY_BYTES = 12;
constexpr size_t MESSAGE_BYTES = 96 << 10; /* to one node at one tick; further uses are dropped */
/* An entry that is older than this is being replayed, so the use of its keys is dated by its stamp. */
constexpr uint64_t REPLAY_MS = 1000;
constexpr uint32_t AGE_MS_MAX = UINT32_MAX / 2;

struct outbox {
    struct kv_buf uses; /* a message, or empty */
    bool wants_table;
    uint32_t bucket; /* the next that it is sent */
};

static uint32_t now_ms_of(struct worker *w)
{
    return (uint32_t)(worker_event_now_ns(w) / KV_MS(1));
}

void uses_free(struct uses *u)
{
    uint64_t node;
    void *outbox;
    for (uint32_t cursor = 0; kv_map_next(&u->outboxes, &cursor, &node, &outbox); free(outbox))
        kv_buf_free(&((struct outbox *)outbox)->uses);
    kv_map_free(&u->outboxes);
    recency_free(&u->recency);
    *u = (struct uses){0};
}

/* NULL: out of memory. */
static struct outbox *outbox_of(struct uses *u, uint32_t node)
{
    struct outbox *o = kv_map_get(&u->outboxes, node);
    if (o != NULL || (o = calloc(1, sizeof *o)) == NULL || kv_map_put(&u->outboxes, node, o)) return o;
    free(o);
    return NULL;
}

static void put_header(uint8_t out[HEADER_BYTES], uint32_t keyspace, enum kind kind)
{
    le32_put(out, keyspace);
    out[4] = kind;
}

static void put_entry(struct kv_buf *message, uint32_t keyspace, enum kind kind, const struct recency_entry *e,
                      uint32_t now_ms)
{
    uint8_t header[HEADER_BYTES], bytes[ENTRY_BYTES];
    put_header(header, keyspace, kind);
    if (message->size == 0) kv_buf_append(message, header, sizeof header);
    le32_put(bytes, e->hash);
    le16_put(bytes + 4, e->check);
    le16_put(bytes + 6, e->count);
    le32_put(bytes + 8, now_ms - e->used_ms);
    kv_buf_append(message, bytes, sizeof bytes);
}

void uses_note(struct uses *u, struct worker *w, struct kv_slice key, uint64_t logged_ms)
{
    uint32_t now_ms = now_ms_of(w);
    uint64_t wall_ms = logged_ms == 0 ? 0 : worker_event_wall_ms(w);
    uint64_t age_ms = wall_ms > logged_ms + REPLAY_MS ? wall_ms - logged_ms : 0;
    uint32_t used_ms = now_ms - (age_ms < AGE_MS_MAX ? (uint32_t)age_ms : AGE_MS_MAX);
    const struct recency_entry *e = recency_use(&u->recency, recency_entry_of(key, used_ms), now_ms);
    if (e == NULL || logged_ms != 0 || w->is_alone || w->map->is_stale) return;
    const struct partition *p = request_partition(w, key);
    const struct descriptor *d = p == NULL ? NULL : map_descriptor(p);
    for (uint32_t i = 0; d != NULL && i < d->replica_count; i++) {
        struct outbox *o = d->replicas[i].node == w->node_id ? NULL : outbox_of(u, d->replicas[i].node);
        if (o != NULL && o->uses.size < MESSAGE_BYTES) put_entry(&o->uses, u->keyspace, KIND_USES, e, now_ms);
    }
}

struct exec_use uses_find(const struct uses *u, struct worker *w, struct kv_slice key)
{
    const struct recency_entry *e = recency_find(&u->recency, key);
    struct exec_use use = {.is_counted = u->recency.is_counted};
    use.count = e == NULL ? 0 : recency_count(e, now_ms_of(w));
    use.idle_ms = e == NULL ? (worker_event_now_ns(w) - u->since_ns) / KV_MS(1) : now_ms_of(w) - e->used_ms;
    return use;
}

bool uses_ask(const struct uses *u, const struct group *g)
{
    const struct descriptor *d = &g->descriptor;
    uint8_t message[HEADER_BYTES];
    bool has_asked = d->replica_count == 1;
    put_header(message, u->keyspace, KIND_TABLE_WANTED);
    for (uint32_t i = 0; i < d->replica_count; i++) /* some of them may have restarted too */
        if (d->replicas[i].node != g->w->node_id)
            has_asked |= peer_send_uses(g->w->peers, d->replicas[i].node, kv_slice(message, sizeof message));
    return has_asked;
}

/* A table that grows meanwhile moves no entry to an earlier bucket. */
static void send_table(const struct uses *u, struct worker *w, uint32_t node, struct outbox *o)
{
    const struct recency *r = &u->recency;
    struct kv_buf message = {0};
    uint32_t bucket = o->bucket, end = bucket + MESSAGE_BYTES / (RECENCY_WAYS * ENTRY_BYTES), now_ms = now_ms_of(w);
    for (; bucket < end && bucket < r->bucket_count; bucket++)
        for (const struct recency_entry *e = r->buckets[bucket].ways; e < r->buckets[bucket].ways + RECENCY_WAYS; e++)
            if (e->count != 0) put_entry(&message, u->keyspace, KIND_TABLE, e, now_ms);
    if (!message.failed && (message.size == 0 || peer_send_uses(w->peers, node, kv_buf_slice(&message))))
        o->bucket = bucket;
    o->wants_table = o->bucket < r->bucket_count && peer_is_heard(w->peers, node);
    kv_buf_free(&message);
}

void uses_send(struct uses *u, struct worker *w)
{
    uint64_t node;
    void *value;
    for (uint32_t cursor = 0; kv_map_next(&u->outboxes, &cursor, &node, &value);) {
        struct outbox *o = value;
        if (o->uses.size > 0 && !o->uses.failed) (void)peer_send_uses(w->peers, (uint32_t)node, kv_buf_slice(&o->uses));
        if (o->uses.size == 0) kv_buf_free(&o->uses);
        kv_buf_clear(&o->uses);
        if (o->wants_table) send_table(u, w, (uint32_t)node, o);
    }
}

uint32_t uses_keyspace_of(struct kv_slice message)
{
    return message.size < HEADER_BYTES ? 0 : le32_get(message.data);
}

void uses_receive(struct uses *u, struct worker *w, uint32_t node, struct kv_slice message)
{
    assert(message.size >= HEADER_BYTES);
    uint8_t kind = message.data[4];
    uint32_t now_ms = now_ms_of(w);
    struct outbox *o = kind == KIND_TABLE_WANTED ? outbox_of(u, node) : NULL;
    if (o != NULL && !o->wants_table) o->bucket = 0;
    if (o != NULL) o->wants_table = true;
    for (size_t at = HEADER_BYTES; at + ENTRY_BYTES <= message.size; at += ENTRY_BYTES) {
        const uint8_t *bytes = message.data + at;
        struct recency_entry e = {.hash = le32_get(bytes),
                                  .check = le16_get(bytes + 4),
                                  .count = le16_get(bytes + 6),
                                  .used_ms = now_ms - le32_get(bytes + 8)};
        if (e.count != 0 && kind == KIND_USES) (void)recency_use(&u->recency, e, now_ms);
        if (e.count != 0 && kind == KIND_TABLE) recency_merge(&u->recency, e, now_ms);
    }
}
