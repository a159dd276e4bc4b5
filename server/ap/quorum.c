#include <stdlib.h>

#include "server/ap/operation.h"
#include "server/cluster/net/history.h"
#include "server/cluster/net/peer.h"
#include "server/core/feature.h"
#include "server/core/members.h"

/* Life, ticks and message dispatch. */
enum { FOLLOW_MS = 50 };

struct held { /* in ap.held, followed by the message */
    uint64_t index;
    uint32_t node, size;
};

uint64_t ap_now_ms(struct ap *ap)
{
    struct worker *w = ap->w;
    return clock_believed_ms(&w->clock, worker_event_now_ns(w), worker_event_wall_ms(w));
}

static uint64_t advance(uint64_t *stamp, uint64_t now_ms)
{
    uint64_t now = now_ms << AP_STAMP_SHIFT;
    *stamp = now > *stamp ? now : *stamp + 1;
    return *stamp;
}

/* An unchecked wall clock stays out of it: if that were ahead, all later stamps would be. */
uint64_t ap_stamp(struct ap *ap)
{
    return advance(&ap->stamp, ap->w->clock.trust == CLOCK_UNKNOWN ? 0 : ap_now_ms(ap));
}

/* After a clock was set back, only the keys that were written under it keep its stamps. */
uint64_t ap_write_stamp(struct ap *ap)
{
    uint64_t now_ms = ap_now_ms(ap);
    if (ap->write_stamp >> AP_STAMP_SHIFT > now_ms + 2 * (uint64_t)CLOCK_SKEW_MS_MAX) ap->write_stamp = 0;
    return advance(&ap->write_stamp, now_ms);
}

/* ---- sending ---- */

bool ap_reaches(const struct ap *ap, uint32_t node)
{
    return node == ap->w->node_id || peer_is_heard(ap->w->peers, node);
}

bool ap_is_removed(const struct ap *ap, uint32_t node)
{
    const struct nodes_entry *n = nodes_find(ap->w, node);
    return n != NULL && n->state == KV_NODE_REMOVED;
}

static void reply_receive(struct ap *ap, uint32_t node, const struct ap_message *m)
{
    if (!ap_operation_reply(ap, node, m)) ap_repair_reply(ap, node, m);
}

bool ap_send(struct ap *ap, uint32_t node, const struct ap_message *m)
{
    if (node == ap->w->node_id) {
        assert(m->kind == AP_REPLY);
        reply_receive(ap, node, m);
        return true;
    }
    if (m->kind != AP_STATUS && ap->is_loaded && !ap_gossip_greet(ap, node)) return false;
    uint8_t header[AP_MESSAGE_HEADER_BYTES];
    struct kv_slice parts[AP_MESSAGE_PARTS];
    ap_message_parts(m, header, parts);
    return peer_send_quorum(ap->w->peers, node, parts, AP_MESSAGE_PARTS);
}

void ap_send_synced(struct ap *ap, uint32_t node, const struct ap_message *m)
{
    if (node != ap->w->node_id && (ap->table.durable == ap->table.applied || MUTANT(ap_ack_before_sync))) {
        (void)ap_send(ap, node, m);
        return;
    }
    uint8_t header[AP_MESSAGE_HEADER_BYTES];
    struct kv_slice parts[AP_MESSAGE_PARTS];
    struct held held = {.index = ap->table.applied, .node = node};
    ap_message_parts(m, header, parts);
    for (int i = 0; i < AP_MESSAGE_PARTS; i++) held.size += (uint32_t)parts[i].size;
    if (kv_buf_reserve(&ap->held, sizeof held + held.size) == NULL) {
        ap->held.failed = false; /* lost, as on a link */
        return;
    }
    kv_buf_append(&ap->held, &held, sizeof held);
    for (int i = 0; i < AP_MESSAGE_PARTS; i++) kv_buf_append_slice(&ap->held, parts[i]);
}

static void release_held(struct ap_table *t)
{
    struct ap *ap = container_of(t, struct ap, table);
    struct held held;
    struct ap_message m;
    while (ap->held.size > 0 && !ap->w->poisoned) {
        const uint8_t *first = kv_buf_slice(&ap->held).data;
        memcpy(&held, first, sizeof held);
        if (held.index > t->durable) return;
        /* A reply to this node may hold further messages. It has no slices, so the buffer may move. */
        if (ap_message_read(kv_slice(first + sizeof held, held.size), &m)) (void)ap_send(ap, held.node, &m);
        kv_buf_consume(&ap->held, sizeof held + held.size);
    }
}

void ap_describe(struct ap *ap, uint32_t node, const struct ap_shard *s)
{
    struct kv_buf bytes = {0};
    descriptor_encode(&s->descriptor, &bytes);
    if (!bytes.failed) (void)ap_send(ap, node, &(struct ap_message){.kind = AP_DESCRIBE, .body = kv_buf_slice(&bytes)});
    kv_buf_free(&bytes);
}

struct ap_message ap_notice(enum ap_kind kind, const struct ap_shard *s)
{
    return (struct ap_message){.kind = kind,
                               .epoch = s->epoch,
                               .key = kv_key_slice(&s->descriptor.from),
                               .to = kv_key_slice(&s->descriptor.to)};
}

/* ---- receiving ---- */

static void learn(struct ap *ap, struct kv_slice descriptor)
{
    struct descriptor d;
    if (descriptor.size > 0 && descriptor_decode(descriptor, &d) == KV_OK) ap_layout_learn(ap, &d);
}

/* Whichever of the two knows less learns from the other. */
static void stale_receive(struct ap *ap, uint32_t node, const struct ap_message *m)
{
    learn(ap, m->body);
    const struct ap_shard *s = ap_layout_find(&ap->layout, m->key, NULL);
    if (s != NULL && s->epoch > m->epoch) ap_describe(ap, node, s);
    reply_receive(ap, node, m);
}

void ap_receive(struct ap *ap, uint32_t node, const struct ap_message *m)
{
    if (m->kind == AP_STALE) stale_receive(ap, node, m);
    else if (m->kind == AP_DESCRIBE) learn(ap, m->body);
    else if (m->kind == AP_STATUS) ap_gossip_receive(ap, node, m);
    else if (ap_horizon_distrusts(ap, ap_gossip_peer(ap, node))) ap_gossip_missed(ap, node); /* so it repeats it */
    else if (m->kind == AP_REPLY) reply_receive(ap, node, m);
    else ap_replica_receive(ap, node, m);
}

void quorum_receive(struct worker *w, uint32_t node, struct kv_slice message)
{
    struct ap *ap = w->ap;
    struct ap_message m;
    if (w->poisoned || !ap_message_read(message, &m)) return;
    if (!ap_cold_message_waits(ap, node, &m, message)) ap_receive(ap, node, &m);
}

void ap_link_ended(struct ap *ap, uint32_t node)
{
    ap_gossip_link_ended(ap, node);
    ap_operations_forget(ap, node);
}

void quorum_link_down(struct worker *w, uint32_t node)
{
    ap_link_ended(w->ap, node);
    ap_cold_link_ended(w->ap, node);
}

/* ---- life ---- */

bool quorum_init(struct worker *w)
{
    struct ap *ap = w->ap = calloc(1, sizeof *ap);
    if (ap == NULL) return false;
    ap->w = w;
    ap->table = (struct ap_table){.w = w, .synced = release_held};
    ap_table_open(&ap->table);
    return true;
}

static void load(struct ap *ap)
{
    uint32_t cursor = 0;
    ap->actor_first = ap->actor_next = (worker_random(ap->w) >> 1) + 1;
    ap->id_next = (worker_random(ap->w) >> 1) + 1; /* no reply to an earlier process is taken for one to this */
    ap_layout_load(ap);
    ap_handover_recount(ap);
    ap->is_loaded = true;
    ap->apart_ns = env_now_ns(ap->w->env);
    for (struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != NULL;)
        ap_sync_begin(ap, s, s->was_filled && !s->is_missing && !s->is_stale, true);
    if (ap->has_lost || history_is_rolled_back(peers_history(ap->w->peers))) ap_loss_begin(ap);
    ap_gossip_follow_nodes(ap);
    ap_horizon_hear(ap, 0, 0); /* others may have told before the rows were here */
}

void quorum_tick(struct worker *w, uint64_t now_ns)
{
    struct ap *ap = w->ap;
    if (w->poisoned) return;
    if (now_ns - ap->followed_ns >= KV_MS(FOLLOW_MS)) {
        ap->followed_ns = now_ns;
        ap_layout_follow_map(ap);
        ap_sync_follow_return(ap, now_ns);
    }
    ap_table_tick(&ap->table, ap->layout.count > 0 && feature_is_known(w));
    if (!ap->is_loaded && ap->table.state == AP_TABLE_READY && peers_are_tried(w->peers)) load(ap);
    ap_loss_tick(ap);
    if (!ap->is_loaded) return;
    ap_layout_save(ap);
    release_held(&ap->table);
    ap_operations_tick(ap, now_ns);
    ap_hints_tick(ap);
    ap_census_tick(ap, now_ns);
    ap_repair_tick(ap, now_ns);
    uint32_t cursor = 0;
    for (struct ap_shard *s; !w->stopping && (s = ap_layout_next(&ap->layout, &cursor)) != NULL;) {
        ap_horizon_tick(ap, s);
        if (s->is_stale) continue;
        ap_settle_tick(ap, s, now_ns);
        ap_sync_tick(ap, s, now_ns);
        ap_repair_consider(ap, s, now_ns);
    }
    ap_copies_tick(ap, now_ns);
    ap_gossip_tick(ap, now_ns);
    ap_apart_tick(ap);
    ap_handover_tick(ap);
}

void quorum_free(struct worker *w)
{
    struct ap *ap = w->ap;
    if (ap == NULL) return;
    ap_operations_free(ap);
    ap_repair_free(ap);
    ap_gossip_free(ap);
    ap_layout_free(&ap->layout);
    ap_table_close(&ap->table);
    kv_arena_free(&ap->scratch);
    kv_buf_free(&ap->merged);
    kv_buf_free(&ap->held);
    free(ap);
    w->ap = NULL;
}
