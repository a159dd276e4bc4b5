#include "server/gateway/resp/gate_resp_database.h"

#include <stdio.h>

static uint32_t numbered_keyspace(const struct gate *g, uint32_t number)
{
    char name[16];
    (void)snprintf(name, sizeof name, "db%u", number);
    return number > KV_DATABASE_MAX ? 0 : g->services->keyspace(g->services->node, kv_str(name));
}

uint32_t resp_database_of(const struct gate *g, uint32_t keyspace)
{
    if (keyspace == KV_KEYSPACE_DEFAULT) return 0;
    for (uint32_t number = 1; number <= KV_DATABASE_MAX; number++)
        if (numbered_keyspace(g, number) == keyspace) return number;
    return keyspace;
}

uint32_t resp_database_find(const struct gate *g, uint32_t number)
{
    if (number == 0) return KV_KEYSPACE_DEFAULT;
    uint32_t id = numbered_keyspace(g, number);
    if (id != 0) return id;
    return g->services->has_keyspace(g->services->node, number) && resp_database_of(g, number) == number ? number : 0;
}

bool resp_database_can_create(const struct gate *g, int64_t number)
{
    const struct gate_services *s = g->services;
    bool has_level_2 = s->has_transactions != NULL && s->has_transactions(s->node, KV_KEYSPACE_DEFAULT);
    return number >= 1 && number <= KV_DATABASE_MAX && has_level_2;
}

enum resp_ran resp_database_create(struct gate *g, struct kv_slice number, struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    if (c->in_multi) {
        resp_put_error(out, "ERR this database does not exist yet; next: SELECT it once outside MULTI");
        return RESP_RAN;
    }
    if (c->head != c->tail) return RESP_WAITS;
    struct kv_request request = {.op = KV_OP_KVDATABASE, .args = &number, .arg_count = 1};
    c->awaits_database = true;
    if (resp_submit(g, kv_op_info(request.op), &request) == KV_OK) return RESP_LATER;
    c->awaits_database = false;
    return RESP_WAITS;
}

bool resp_database_reply(struct gate *g, const struct kv_reply *reply)
{
    struct resp_conn *c = resp_conn(g);
    struct kv_slice value = reply->value;
    struct resp_value id;
    c->awaits_database = false;
    if (reply->err != KV_OK || resp_next(&value, 0, &id) != KV_OK || id.type != RESP_INTEGER) return false;
    c->keyspace = (uint32_t)id.number;
    resp_slot_answer(g, reply->id, kv_str("+OK\r\n"));
    return true;
}
