#include "client/base/endian.h"
#include "client/wire/zone.h"
#include "server/ap/ap.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_clock.h"
#include "server/core/members.h"

/* A node that was removed or replaced while it was cut off has gone on acknowledging writes. Once the members refuse
 * it, it sends each of them its hints and the rows above its floor (apart.c), on a connection that can do nothing else.
 * A member keeps what it may store, and repair brings it to the owners.
 *
 * Each AP_PUT_ALL waits for its AP_REPLY, whose number is the member's log index, and whose epoch is the horizon of its
 * last purge. KV_BUSY has it repeated.
 *
 *   no rows        the reply proves the removal. From then on this node takes no write, also after a restart
 *   pages
 *   flag, index    accepted once that index is durable
 *
 * A member accepts a former key for one handover, and only within ap.handover of the removal. Until then no
 * tombstone is purged (gossip.c), since those rows also hold what was deleted meanwhile. */
enum { SCAN_ROWS = 4096, PAGE_BYTES = 256 << 10 };

/* ---- at a member ---- */

enum { TAG_BYTES = 5, GRANT_KEY_BYTES = TAG_BYTES + CHANNEL_KEY_BYTES };

static const uint8_t grant_tag[TAG_BYTES] = {0, 0, 0, 0, 'r'}, grants_end[TAG_BYTES] = {0, 0, 0, 0, 'r' + 1};

static struct kv_slice grant_key(const uint8_t key[CHANNEL_KEY_BYTES], uint8_t out[GRANT_KEY_BYTES])
{
    memcpy(out, grant_tag, TAG_BYTES);
    memcpy(out + TAG_BYTES, key, CHANNEL_KEY_BYTES);
    return kv_slice(out, GRANT_KEY_BYTES);
}

static uint64_t granted_ms(const struct ap_stored *grant)
{
    return grant->row.size == sizeof(uint64_t) ? le64_get(grant->row.data) : 0;
}

static bool is_open(const struct ap *ap, uint64_t since_ms)
{
    return since_ms != 0 && peer_clock_now_ms(ap->w) < since_ms + ap->w->config->ap_handover / KV_MS(1);
}

void ap_handover_recount(struct ap *ap)
{
    struct store_iterator it;
    struct kv_slice key;
    struct ap_stored stored;
    struct kv_range range = {kv_slice(grant_tag, TAG_BYTES), kv_slice(grants_end, TAG_BYTES)};
    ap->granted_ms = 0;
    store_iterator_open(&it, ap->w->store, STORE_AP, range, STORE_ASCENDING);
    while (ap_table_next(&ap->table, &it, &key, &stored) == KV_OK)
        if (granted_ms(&stored) > ap->granted_ms) ap->granted_ms = granted_ms(&stored);
    store_iterator_close(&it);
}

bool ap_handover_is_awaited(const struct ap *ap)
{
    return is_open(ap, ap->granted_ms);
}

void ap_handover_expect(struct ap *ap, const uint8_t key[CHANNEL_KEY_BYTES])
{
    uint8_t row_key[GRANT_KEY_BYTES], since[sizeof(uint64_t)];
    le64_put(since, ap_now_ms(ap));
    /* If that fails, the other members take the rows. */
    (void)ap_table_put(&ap->table, grant_key(key, row_key), &(struct ap_stored){.row = kv_slice(since, sizeof since)});
    ap_handover_recount(ap);
}

bool quorum_expects_handover(struct worker *w, const uint8_t key[CHANNEL_KEY_BYTES])
{
    uint8_t row_key[GRANT_KEY_BYTES];
    struct ap_stored stored;
    return w->ap->is_loaded && !w->poisoned && ap_table_get(&w->ap->table, grant_key(key, row_key), &stored) == KV_OK &&
           is_open(w->ap, granted_ms(&stored));
}

static enum kv_err take_row(struct ap *ap, struct kv_slice key, struct kv_slice row)
{
    if (key.size < sizeof(uint32_t)) return KV_MALFORMED;
    const struct nodes_entry *self = nodes_find(ap->w, ap->w->node_id);
    const struct kv_keyspace *k = keyspaces_find(ap->w, kv_key_keyspace(key));
    struct ap_shard *s = ap_layout_find(&ap->layout, key, NULL);
    if (keyspaces_is_gone(ap->w, kv_key_keyspace(key))) return KV_OK;
    if (self == NULL || k == NULL || s == NULL) return KV_NOT_FOUND;
    bool may_hold = kv_node_has(self->roles, KV_NODE_STORAGE) && kv_zone_is_allowed(k, kv_str(self->zone));
    if (s->self < 0 && !may_hold) return KV_OK;
    uint64_t before = ap->table.applied;
    enum kv_err err = ap_replica_merge(ap, s, key, row, 0);
    if (ap->table.applied == before) return err == KV_TOO_BIG ? KV_OK : err; /* no owner could merge it either */
    s->due |= ap_shard_others(s);
    ap_gossip_unsettle(ap); /* it may be older than a tombstone that is about to be purged */
    return err;
}

static enum kv_err take(struct ap *ap, const uint8_t key[CHANNEL_KEY_BYTES], const struct ap_message *m)
{
    uint8_t row_key[GRANT_KEY_BYTES];
    enum kv_err err = KV_OK;
    for (struct kv_slice pairs = m->body, at, row; err == KV_OK && ap_pair_next(&pairs, &at, &row);)
        err = take_row(ap, at, row);
    if (err != KV_OK || !m->flag) return err;
    if (ap->table.durable < m->number) return KV_BUSY;
    err = ap_table_delete(&ap->table, grant_key(key, row_key));
    ap_handover_recount(ap);
    return err;
}

enum kv_err quorum_take_handover(struct worker *w, const uint8_t key[CHANNEL_KEY_BYTES], struct kv_slice message,
                                 struct kv_buf *reply)
{
    struct ap_message m, answer = {.kind = AP_REPLY};
    if (!quorum_expects_handover(w, key)) return KV_DENIED;
    if (!ap_message_read(message, &m) || m.kind != AP_PUT_ALL) return KV_MALFORMED;
    answer.status = take(w->ap, key, &m);
    answer.number = w->ap->table.applied;
    answer.epoch = w->ap->horizon.purged;
    uint8_t header[AP_MESSAGE_HEADER_BYTES];
    struct kv_slice parts[AP_MESSAGE_PARTS];
    ap_message_parts(&answer, header, parts);
    kv_buf_append(reply, header, sizeof header);
    return reply->failed ? KV_NO_MEMORY : KV_OK;
}

/* ---- at the removed node ---- */

/* Sets `next`, which is empty after the last row. */
static enum kv_err page_read(struct ap *ap, struct ap_handover *h, struct kv_buf *pairs)
{
    static const uint8_t end[] = {0xFF, 0xFF, 0xFF, 0xFF};
    struct store_iterator it;
    struct kv_slice key;
    struct ap_stored stored;
    enum kv_err err;
    uint64_t floor = ap_apart_floor(ap);
    struct kv_range range = {kv_key_slice(&h->from), kv_slice(end, sizeof end)};
    store_iterator_open(&it, ap->w->store, STORE_AP, range, STORE_ASCENDING);
    for (uint32_t rows = 0; (err = ap_table_next(&ap->table, &it, &key, &stored)) == KV_OK; rows++) {
        if (rows == SCAN_ROWS || (pairs->size > 0 && pairs->size + stored.row.size > PAGE_BYTES)) break;
        const struct ap_shard *s = ap_layout_find(&ap->layout, key, NULL);
        if (s == NULL) continue;
        bool is_stale = s->is_stale || h->is_outdated, is_hint = s->self < 0 && !is_stale;
        if (!is_hint && stored.stamp < floor) continue;
        if (is_stale && (err = ap_apart_doubt(ap, stored.row, floor)) != KV_OK) break;
        ap_pair_put(pairs, key, is_stale ? kv_buf_slice(&ap->merged) : stored.row);
    }
    ap_key_set(&h->next, err == KV_OK ? key : kv_slice(NULL, 0));
    store_iterator_close(&it);
    return pairs->failed ? KV_NO_MEMORY : err == KV_NOT_FOUND ? KV_OK : err;
}

static void send_message(struct worker *w, uint32_t node, const struct ap_message *m)
{
    uint8_t header[AP_MESSAGE_HEADER_BYTES];
    struct kv_slice parts[AP_MESSAGE_PARTS];
    ap_message_parts(m, header, parts);
    peer_send_handover(w->peers, node, kv_slice(header, sizeof header), m->body);
}

static void send_step(struct ap *ap, struct ap_peer *p)
{
    struct ap_handover *h = &p->handover;
    struct kv_buf pairs = {0};
    enum kv_err err = h->step == AP_HANDOVER_PAGES ? page_read(ap, h, &pairs) : KV_OK;
    struct ap_message m = {
        .kind = AP_PUT_ALL, .flag = h->step == AP_HANDOVER_SYNC, .number = h->index, .body = kv_buf_slice(&pairs)};
    h->is_due = false;
    if (err == KV_OK) send_message(ap->w, p->node, &m);
    else peer_end_handover(ap->w->peers, p->node, kv_err_text(err));
    kv_buf_free(&pairs);
}

static enum kv_err step_done(struct ap *ap, struct ap_peer *p)
{
    struct ap_handover *h = &p->handover;
    switch (h->step) {
    case AP_HANDOVER_PROBE:
        h->step = AP_HANDOVER_PAGES;
        h->from = (struct kv_key){.size = sizeof(uint32_t)};
        if (ap->apart.expelled_by != 0) return KV_OK;
        return ap_layout_save_apart(ap, (struct ap_apart){.floor = ap_apart_floor(ap), .expelled_by = p->node});
    case AP_HANDOVER_PAGES:
        h->from = h->next;
        if (h->from.size == 0) h->step = AP_HANDOVER_SYNC;
        return KV_OK;
    case AP_HANDOVER_SYNC:
        h->step = AP_HANDOVER_DONE;
        JOURNAL(ap->w->journal, store, WARN, "ap-handed-over", "node=%u what=\"%s\"", p->node,
                "the AP writes that this node took while it was cut off");
        return KV_OK;
    case AP_HANDOVER_DONE: break;
    }
    return KV_MALFORMED;
}

void quorum_handover_next(struct worker *w, uint32_t node, struct kv_slice reply)
{
    struct ap *ap = w->ap;
    struct ap_peer *p = ap_gossip_peer(ap, node);
    struct ap_message m;
    enum kv_err err = p == NULL || !ap->is_loaded || w->poisoned ? KV_CLOSED : KV_OK;
    if (reply.size == 0) { /* also if this node has no rows: the handshake has a purpose of its own (net/history.h) */
        if (p != NULL) p->handover = (struct ap_handover){.step = AP_HANDOVER_PROBE};
        send_message(w, node, &(struct ap_message){.kind = AP_PUT_ALL});
        return;
    }
    if (err == KV_OK) {
        err = ap_message_read(reply, &m) ? m.status : KV_MALFORMED;
        if (err == KV_OK) p->handover.index = m.number;
        if (err == KV_OK) p->handover.is_outdated = ap->horizon.own < m.epoch;
        p->handover.is_due = err == KV_BUSY;
        if (err == KV_BUSY) return;
        if (err == KV_OK) err = step_done(ap, p);
    }
    if (err != KV_OK) peer_end_handover(w->peers, node, kv_err_text(err));
    else if (p->handover.step == AP_HANDOVER_DONE) peer_end_handover(w->peers, node, "the handover is complete");
    else send_step(ap, p);
}

void ap_handover_tick(struct ap *ap)
{
    for (struct ap_peer *p = ap->gossip.peers; p < ap->gossip.peers + ap->gossip.peer_count; p++)
        if (p->handover.is_due) send_step(ap, p);
}
