#include "server/protocol/resp/gate_resp_blocking.h"
#include "server/protocol/resp/gate_resp_listener.h"
#include "server/protocol/resp/gate_resp_multi.h"
#include "server/protocol/resp/gate_resp_pubsub.h"

/* What a Redis connection holds besides the host's buffers, for limit.client_memory. */

static size_t ring_bytes(const struct resp_conn *c)
{
    return c->capacity * (sizeof *c->ring + sizeof *c->held);
}

static size_t arguments_bytes(const struct resp_parser *p)
{
    return p->capacity * (sizeof *p->spans + sizeof *p->args);
}

size_t resp_held_bytes(const struct gate *g)
{
    const struct resp_conn *c = g->state;
    size_t bytes = ring_bytes(c) + arguments_bytes(&c->parser) + budget_buffer_bytes(&c->parser.words) +
                   budget_buffer_bytes(&c->scratch);
    bytes += c->held_bytes > c->held_capacity / 2 ? c->held_bytes : c->held_capacity / 2;
    bytes += c->publishers.bytes;
    if (c->multi != NULL) bytes += resp_multi_bytes(c->multi);
    if (c->subscriber != NULL) bytes += resp_pubsub_bytes(c->subscriber);
    if (c->listener != NULL) bytes += resp_listener_bytes(c->listener);
    if (c->blocked != NULL) bytes += resp_blocking_bytes(c->blocked);
    return bytes;
}

void resp_trim(struct gate *g, size_t spare_bytes)
{
    struct resp_conn *c = resp_conn(g);
    struct resp_parser *p = &c->parser;
    kv_buf_clear(&c->scratch);
    kv_buf_shrink(&c->scratch, spare_bytes);
    if (c->head == c->tail && ring_bytes(c) + c->held_capacity / 2 > 2 * spare_bytes) resp_slots_free(c);
    bool is_between_commands = p->want == 0 && p->at == 0 && !p->discarding;
    if (is_between_commands && arguments_bytes(p) + p->words.capacity > spare_bytes) {
        resp_parser_free(p);
        kv_buf_init(&p->words, RESP_INLINE_BYTES_MAX);
    }
}
