#include "server/request/session.h"

#include "client/base/endian.h"
#include "client/wire/client_id.h"
#include "server/request/request.h"

enum { COUNTER_AT = KV_CLIENT_TAG_AT + KV_CLIENT_TAG_BYTES };
static_assert((int)SESSION_PROCESS_BYTES == (int)KV_CLIENT_TAG_AT, "the tag follows");
static_assert(COUNTER_AT + sizeof(uint32_t) == KV_CLIENT_BYTES && (int)KV_CLIENT_BYTES == (int)STORE_SESSION_BYTES,
              "an id fills the client's part of a key");

void session_begin(struct worker *w)
{
    struct session_state *s = &w->routing->session;
    memcpy(s->id, w->routing->client_id, SESSION_PROCESS_BYTES);
    kv_client_id_tag(s->id, KV_CLIENT_TAG_SESSION);
    le32_put(s->id + COUNTER_AT, le32_get(s->id + COUNTER_AT) + 1);
}

static bool is_of_session(const struct request *r)
{
    return r->stamped && memcmp(r->body.client, r->w->routing->session.id, KV_CLIENT_BYTES) == 0;
}

void session_stamp(struct request *r)
{
    assert(r->is_write && r->body.sequence == 0 && !r->stamped);
    memcpy(r->body.client, r->w->routing->session.id, KV_CLIENT_BYTES);
    r->body.sequence = ++r->w->routing->sequence;
    r->stamped = true;
}

void session_settle(struct request *r, bool is_answered)
{
    if (!r->stamped) return;
    if (is_answered) r->body.sequence = 0;
    else if (is_of_session(r) && !MUTANT(session_outlives_doubt)) session_begin(r->w);
    r->stamped = false;
}

uint64_t session_floor_with(const struct request *r, uint64_t floor)
{
    return r->stamped && r->body.sequence < floor ? r->body.sequence : floor;
}

void session_raise_floor(struct worker *w, uint64_t floor)
{
    struct session_state *s = &w->routing->session;
    if (w->routing->sequence == 0) return;
    s->floor = floor;
    store_release_records(w->store, w->node_id, s->id, floor);
}
