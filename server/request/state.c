#include <stdlib.h>

#include "client/wire/client_id.h"
#include "server/request/request.h"

bool routing_init(struct worker *w)
{
    w->routing = calloc(1, sizeof *w->routing);
    if (w->routing == NULL) return false;
    w->routing->w = w;
    w->routing->ready_end = &w->routing->ready;
    kv_slab_init(&w->routing->requests, REQUEST_COMMAND_OFFSET + sizeof(struct client_command));
    pace_init(w);
    for (size_t i = 0; i < sizeof w->routing->client_id; i += 8) {
        uint64_t r = worker_random(w);
        memcpy(w->routing->client_id + i, &r, 8);
    }
    kv_client_id_tag(w->routing->client_id, KV_CLIENT_TAG_PROCESS);
    session_begin(w);
    return true;
}

void routing_discard(struct worker *w)
{
    uint64_t place = 0;
    for (struct request *r; (r = request_open_next(w, &place)) != NULL;) {
        if (r->state == REQUEST_PACED) free(r->holder);
        free(r->memory);
        kv_slab_give(&w->routing->requests, r);
    }
    w->routing->ready = NULL;
    w->routing->ready_end = &w->routing->ready;
    w->routing->backpressure.head = NULL;
    free(w->routing->open.at);
    w->routing->open = (struct open_requests){0};
}

void routing_free(struct worker *w)
{
    if (w->routing == NULL) return;
    free(w->routing->collecting.at);
    kv_arena_free(&w->routing->turn_memory);
    kv_buf_free(&w->routing->check_reply);
    kv_slab_free(&w->routing->requests);
    free(w->routing);
}
