#include "server/protocol/gateway/plain_clients.h"

static bool is_same(const struct plain_client *a, const struct plain_client *b)
{
    return strcmp(a->peer.host, b->peer.host) == 0 && strcmp(a->user, b->user) == 0 &&
           strcmp(a->protocol, b->protocol) == 0;
}

void plain_clients_note(struct plain_clients *list, const struct gate *g, uint64_t now_ns)
{
    struct plain_client client = {.peer = g->peer, .protocol = g->ops->name, .seen_ns = now_ns};
    if (g->caller.kind == CALLER_PASSWORD) memcpy(client.user, g->caller.name, sizeof client.user);
    uint32_t at = 0;
    while (at < list->count && !is_same(&list->at[at], &client)) at++;
    if (at == PLAIN_CLIENTS_MAX) at--;
    else if (at == list->count) list->count++;
    memmove(list->at + 1, list->at, at * sizeof *list->at);
    list->at[0] = client;
}
