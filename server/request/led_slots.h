#ifndef SERVER_REQUEST_LED_SLOTS_H
#define SERVER_REQUEST_LED_SLOTS_H
#include "server/core/node.h"

/* Which slots a command over all keys covers on the cluster port. A cluster client sends it to one primary after the
 * other, so a partition that moved to a node it has already asked, or does not know yet, would be missed. A node
 * therefore remembers when it stopped leading each slot, and may go on covering it for a while. */
struct led_slots;
struct partition;
struct request;

void led_slots_tick(struct worker *w, uint64_t now_ns);
void led_slots_free(struct worker *w);
/* The request covers what this node has led since that time. UINT64_MAX: only what it leads now. */
uint64_t led_slots_since_ns(const struct request *r);
/* `p` is a partition of keyspace `default`. */
bool led_slots_cover(const struct worker *w, const struct partition *p, uint64_t since_ns);
/* True: some slot has no reachable leader, so no node might answer for it, and the request has been parked. */
bool led_slots_park(struct request *r);
#endif
