#ifndef KVCTL_CMD_READY_H
#define KVCTL_CMD_READY_H
#include "tools/kvctl/kvctl.h"

constexpr size_t READY_WHY_BYTES = 400;

struct ready_wait {
    const char *address;    /* This is the HOST:PORT of one node. */
    const char *server_key; /* This is the node's public key in hex. If it is NULL, --server-key applies. */
    uint64_t deadline_ms;   /* It is a time of kvctl_now_ms(). */
    bool ignores_restores;  /* Partitions need not answer reads, which they refuse while a restore loads them. */
    void (*report)(struct ready_wait *wait); /* Unless NULL, it is called whenever the node is not ready yet. */
    char why[READY_WHY_BYTES];               /* This says why the node is not ready. */
};
/* Waits until the node has caught up and serves. Returns an exit code, and prints nothing. */
[[nodiscard]] int ready_await(struct kvctl *k, struct ready_wait *wait);
#endif
