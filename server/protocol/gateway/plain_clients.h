#ifndef SERVER_GATEWAY_PLAIN_CLIENTS_H
#define SERVER_GATEWAY_PLAIN_CLIENTS_H
#include "server/protocol/gateway/gate.h"

/* The clients that have most recently used plain text under tls.allow_plain, for doctor. */
constexpr uint32_t PLAIN_CLIENTS_MAX = 8;

struct plain_clients {
    uint32_t count;
    struct plain_client {
        struct env_addr peer;             /* Connections that differ only in the port are one client. */
        char user[KV_NAME_BYTES_MAX + 1]; /* It is empty if the client has not logged in. */
        const char *protocol;
        uint64_t seen_ns;
    } at[PLAIN_CLIENTS_MAX]; /* The latest comes first. */
};

/* Moves the connection's client to the front. The oldest client makes room. */
void plain_clients_note(struct plain_clients *list, const struct gate *g, uint64_t now_ns);
#endif
