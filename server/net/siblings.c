#include "server/net/siblings.h"

#include <stdlib.h>

#include "client/base/hash.h"
#include "server/net/siblings_frame.h"

bool siblings_has_way(const struct worker *w, uint32_t index)
{
    return siblings_is_face(w) ? index > 0 && index < siblings_count(w) : index == 0;
}

enum kv_err siblings_create(struct worker *w)
{
    if (siblings_count(w) == 1) return KV_OK;
    struct siblings *s = calloc(1, sizeof *s);
    if (s == NULL) return KV_NO_SPACE;
    s->w = w;
    w->siblings = s;
    kv_arena_init(&s->arena, 0); /* whatever one worker has accepted, the other must decode */
    for (uint32_t k = 0; k < siblings_count(w); k++) {
        if (!siblings_has_way(w, k)) continue;
        s->ways[k] = (struct way){.s = s, .index = k, .in = w->o.in[k], .out = w->o.out[k], .open_at = SIZE_MAX};
    }
    return KV_OK;
}

void siblings_destroy(struct worker *w)
{
    struct siblings *s = w->siblings;
    if (s == NULL) return;
    for (uint32_t k = 0; k < WORKERS_MAX; k++) {
        kv_buf_free(&s->ways[k].said);
        kv_buf_free(&s->ways[k].heard);
        kv_map_free(&s->ways[k].forwards);
        kv_map_free(&s->ways[k].lines);
    }
    kv_arena_free(&s->arena);
    free(s);
    w->siblings = NULL;
}

/* ---- saying ---- */

void way_frame_end(struct way *y)
{
    if (y->said.failed) abort();
    if (y->open_at == SIZE_MAX) return;
    uint32_t size = (uint32_t)(y->said.size - y->open_at - sizeof(struct frame_head));
    memcpy(y->said.data + y->said.start + y->open_at, &size, sizeof size);
    y->open_at = SIZE_MAX;
}

struct kv_buf *way_frame_begin(struct way *y, enum frame_kind kind, uint8_t flags, uint32_t node)
{
    struct frame_head head = {.kind = (uint8_t)kind, .flags = flags, .node = node};
    way_frame_end(y);
    y->open_at = y->said.size;
    kv_buf_append(&y->said, &head, sizeof head);
    worker_turn(y->s->w);
    return &y->said;
}

void way_frame_say(struct way *y, enum frame_kind kind, uint8_t flags, uint32_t node, const void *body, size_t size)
{
    kv_buf_append(way_frame_begin(y, kind, flags, node), body, size);
    way_frame_end(y);
}

bool way_has_room(const struct way *y)
{
    return y->said.size + mailbox_bytes(y->out) < SIBLING_BYTES_MAX;
}

struct kv_buf *siblings_batch(struct worker *w, uint32_t index, uint32_t node)
{
    struct way *y = &w->siblings->ways[index];
    struct frame_head head;
    if (!way_has_room(y)) return NULL;
    if (y->open_at != SIZE_MAX) {
        memcpy(&head, y->said.data + y->said.start + y->open_at, sizeof head);
        bool is_small = y->said.size - y->open_at <= PEER_BATCH_BYTES; /* it may join a batch as a whole */
        if (head.kind == FRAME_PARTS && head.node == node && is_small) return &y->said;
    }
    return way_frame_begin(y, FRAME_PARTS, 0, node);
}

void siblings_batch_end(struct worker *w, uint32_t index)
{
    way_frame_end(&w->siblings->ways[index]);
}

void siblings_say_seat(struct worker *w, const void *seat, size_t size, struct kv_slice descriptor)
{
    struct way *y = &w->siblings->ways[0];
    kv_buf_append(way_frame_begin(y, FRAME_SEAT, 0, 0), seat, size);
    kv_buf_append_slice(&y->said, descriptor);
    way_frame_end(y);
}

void siblings_flush(struct worker *w)
{
    for (uint32_t k = 0; w->siblings != NULL && k < siblings_count(w); k++) {
        struct way *y = &w->siblings->ways[k];
        if (!siblings_has_way(w, k) || y->said.size == 0) continue;
        way_frame_end(y);
        (void)mailbox_send(y->out, &y->said); /* full: with the next turn, or tick */
    }
}

/* ---- how things are ---- */

void siblings_say_down(struct worker *w)
{
    struct siblings *s = w->siblings;
    struct node_state now;
    memset(&now, 0, sizeof now);
    now.clock.steady_ns = w->clock.steady_ns;
    now.clock.steady_ms = w->clock.steady_ms;
    now.clock.ahead_ms = w->clock.ahead_ms;
    now.clock.alarm = w->clock.alarm;
    now.clock.trust = w->clock.trust;
    now.birthmark = peer_birthmark(w->peers, w->node_id);
    now.stopping = w->stopping;
    now.bootstraps = w->bootstraps;
    now.feature_level = w->feature_level;
    now.feature_floor = w->feature_floor;
    now.full = siblings_node_is_full(w);
    now.poisoned = w->poisoned;
    now.senders = transfer_sends(w);
    for (uint32_t k = 1; k < siblings_count(w); k++) now.senders += siblings_state(w, k)->sends;
    while (now.count < KV_NODES_MAX && peers_facts(w->peers, now.count, &now.nodes[now.count])) {
        now.nodes[now.count].backlog &= ~(uint64_t)0xfffff; /* roughly is enough */
        now.count++;
    }
    /* NOLINTNEXTLINE(bugprone-suspicious-memory-comparison,cert-exp42-c,cert-flp37-c): both begin as zeros, padding too */
    if (memcmp(&now, &s->told_down, sizeof now) == 0) return;
    s->told_down = now;
    for (uint32_t k = 1; k < siblings_count(w); k++) way_frame_say(&s->ways[k], FRAME_STATE, 0, 0, &now, sizeof now);
}

void siblings_peer_event(struct worker *w, uint32_t node, bool is_up)
{
    if (w->siblings == NULL || !siblings_is_face(w)) return;
    siblings_say_down(w); /* first, so that they find it so */
    for (uint32_t k = 1; k < siblings_count(w); k++)
        way_frame_say(&w->siblings->ways[k], FRAME_LINK, is_up ? FLAG_UP : 0, node, NULL, 0);
}

void siblings_peer_busy(struct worker *w, uint32_t node, uint64_t busy_ns)
{
    for (uint32_t k = 1; siblings_is_face(w) && k < siblings_count(w); k++)
        if (way_has_room(&w->siblings->ways[k]))
            way_frame_say(&w->siblings->ways[k], FRAME_BUSY, 0, node, &busy_ns, sizeof busy_ns);
}

void siblings_order_levels(struct worker *w, const char *levels)
{
    for (uint32_t k = 1; siblings_is_face(w) && k < siblings_count(w); k++)
        way_frame_say(&w->siblings->ways[k], FRAME_LEVELS, 0, 0, levels, strlen(levels));
}

void siblings_order_checkpoint(struct worker *w)
{
    for (uint32_t k = 1; siblings_is_face(w) && k < siblings_count(w); k++)
        way_frame_say(&w->siblings->ways[k], FRAME_CHECKPOINT, 0, 0, NULL, 0);
}

void siblings_end(struct worker *w)
{
    for (uint32_t k = 1; siblings_is_face(w) && k < siblings_count(w); k++)
        way_frame_say(&w->siblings->ways[k], FRAME_END, 0, 0, NULL, 0);
    siblings_flush(w);
}

const struct sibling_state *siblings_state(const struct worker *w, uint32_t index)
{
    return &w->siblings->ways[index].state;
}

bool siblings_handed_over(const struct worker *w)
{
    for (uint32_t k = 1; siblings_is_face(w) && k < siblings_count(w); k++)
        if (!siblings_state(w, k)->handed_over) return false;
    return true;
}

bool siblings_node_is_damaged(const struct worker *w)
{
    bool is_damaged = store_damage(w->store) != NULL;
    for (uint32_t k = 1; siblings_is_face(w) && k < siblings_count(w); k++) is_damaged = is_damaged || siblings_state(w, k)->damaged;
    return is_damaged;
}

bool siblings_node_is_full(const struct worker *w)
{
    bool full = store_is_full(w->store) || (!siblings_is_face(w) && w->siblings->node.full);
    for (uint32_t k = 1; siblings_is_face(w) && k < siblings_count(w); k++) full = full || siblings_state(w, k)->full;
    return full;
}

bool siblings_any_full(const struct worker *w)
{
    bool full = siblings_node_is_full(w);
    for (uint32_t i = 0; !siblings_is_face(w) && i < w->siblings->node.count; i++) full = full || w->siblings->node.nodes[i].is_full;
    return full;
}

uint32_t siblings_senders(const struct worker *w)
{
    if (w->siblings == NULL) return 1;
    uint32_t others = siblings_is_face(w) ? 0 : w->siblings->node.senders - (w->siblings->node.senders > 0 && w->siblings->told_up.sends);
    for (uint32_t k = 1; siblings_is_face(w) && k < siblings_count(w); k++) others += siblings_state(w, k)->sends;
    return others + 1;
}

const struct peer_facts *siblings_facts(const struct worker *w, uint32_t node)
{
    if (siblings_is_face(w)) return NULL;
    const struct node_state *n = &w->siblings->node;
    for (uint32_t i = 0; i < n->count; i++)
        if (n->nodes[i].node == node) return &n->nodes[i];
    return NULL;
}

uint32_t siblings_facts_connected(const struct worker *w)
{
    uint32_t count = 0;
    for (uint32_t i = 0; !siblings_is_face(w) && i < w->siblings->node.count; i++) count += w->siblings->node.nodes[i].is_up;
    return count;
}

/* All stores of a node are one directory: it has another birthmark as soon as one of them has. */
uint64_t siblings_node_birthmark(const struct worker *w)
{
    if (!siblings_is_face(w)) return w->siblings->node.birthmark;
    if (w->awaits_bootstrap) return 0;
    uint64_t mark = store_birthmark(w->store);
    for (uint32_t k = 1; k < siblings_count(w); k++)
        if (siblings_state(w, k)->impaired) mark = kv_hash64(kv_slice(&mark, sizeof mark), siblings_state(w, k)->birthmark);
    return mark;
}

enum kv_err worker_log_levels(struct worker *w, const char *levels, const char **why)
{
    enum kv_err err = journal_set(w->journal, levels, why);
    if (err == KV_OK) siblings_order_levels(w, levels);
    return err;
}
