#ifndef SERVER_FANOUT_LED_SLOTS_H
#define SERVER_FANOUT_LED_SLOTS_H
#include "server/core/node.h"

/* Which slots a command over all keys covers on the cluster port. A cluster client sends it to one master after the
 * other, in a *round*. A partition that changes its leader meanwhile could be missed, or covered twice.
 *
 * SCAN may repeat keys, so a node goes on covering the slots that it has led recently. KEYS and the flushes, the
 * *walks*, may do neither. They cover what the node leads now, and fail if its slots changed while a round may have
 * been under way. Nodes tell each other of walks by their heartbeats, so a walk waits briefly after any change.
 *
 * A client would not ask a master that is newer than its slot map. So a flush also fails while the latest map that any
 * node has given out lacks a master, and once on each connection that is older than a master. */
struct led_slots;
struct partition;
struct peer_beat;
struct request;

void led_slots_tick(struct worker *w, uint64_t now_ns);
void led_slots_free(struct worker *w);
/* The request covers what this node has led since that time. UINT64_MAX: only what it leads now. */
uint64_t led_slots_since_ns(const struct request *r);
/* `p` is a partition of keyspace `default`. */
bool led_slots_cover(const struct worker *w, const struct partition *p, uint64_t since_ns);
/* True: the request has been parked or refused. It waits while a slot has no reachable leader, since no node might
 * answer for that. */
bool led_slots_intercept(struct request *r);
void led_slots_note_map(struct worker *w); /* a client is being told the masters */
void led_slots_fill_beat(const struct worker *w, struct peer_beat *beat);
#endif
