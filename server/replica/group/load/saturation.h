#ifndef SERVER_GROUP_LOAD_SATURATION_H
#define SERVER_GROUP_LOAD_SATURATION_H
#include <stdbool.h>
#include <stdint.h>

/* Whether a split by load would make anything faster. It costs more messages and smaller batches, so it pays only if
 * the leader's thread is the bottleneck and another node can take work over. Nodes that share a busy machine cannot. */
struct worker;

struct saturation {
    uint64_t since_ns, idle_ns, machine_idle_ns, served; /* as the window began */
    uint32_t busy_windows;                               /* in a row */
    bool has_room;
};

void saturation_tick(struct worker *w, uint64_t now_ns);
bool saturation_is_reached(const struct worker *w);
bool saturation_has_room(const struct worker *w, uint32_t node); /* as its last heartbeat said */
#endif
