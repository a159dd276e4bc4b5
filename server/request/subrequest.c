#include "server/request/subrequest.h"

struct request *subrequest_make(const struct request *parent, struct subrequest s)
{
    assert(parent->state != REQUEST_ENDED && s.done != NULL);
    const struct kv_request *from = &parent->body;
    struct request *r = request_make(parent->w);
    if (r == NULL) return NULL;
    r->body.op = s.op;
    r->body.args = s.args;
    r->body.arg_count = s.arg_count;
    r->body.deadline_ms = s.deadline_ms;
    r->done = s.done;
    r->owner = s.owner;
    r->owner_id = s.owner_id;

    r->body.keyspace = from->keyspace;
    r->body.roams = from->roams;
    r->patient_ns = parent->patient_ns;
    r->is_guarded = parent->is_guarded;
    if (s.shares_key) {
        r->body.sequence = from->sequence;
        memcpy(r->body.client, from->client, sizeof from->client);
    }
    if (s.shares_level) {
        r->body.level = from->level;
        r->body.bounded_ms = from->bounded_ms;
        r->body.read_quorum = from->read_quorum;
    }
    return r;
}
