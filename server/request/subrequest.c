#include "server/request/subrequest.h"

struct request *subrequest_make_step(struct worker *w, struct subrequest_origin origin, struct subrequest s)
{
    assert(s.done != nullptr);
    struct request *r = request_make(w);
    if (r == nullptr) return nullptr;
    r->body = (struct kv_request){
        .op = s.op, .args = s.args, .arg_count = s.arg_count, .keyspace = origin.keyspace, .roams = origin.roams};
    if (s.deadline_ns != 0) r->body.deadline_ms = deadline_left_ms(s.deadline_ns, worker_event_now_ns(w));
    r->patient_ns = origin.patient_ns;
    r->internal = true;
    r->done = s.done;
    r->owner = s.owner;
    r->owner_id = s.owner_id;
    return r;
}

struct request *subrequest_make(const struct request *parent, struct subrequest s)
{
    assert(parent->state != REQUEST_ENDED);
    const struct kv_request *from = &parent->body;
    struct subrequest_origin origin = {from->keyspace, from->roams, parent->patient_ns};
    struct request *r = subrequest_make_step(parent->w, origin, s);
    if (r == nullptr) return nullptr;
    r->internal = false;
    if (parent->catalog == CATALOG_CHECKED) r->catalog = CATALOG_CHECKED;
    if (s.shares_key) {
        r->body.sequence = from->sequence;
        if (parent->is_write) r->body.first_sent_s = request_first_sent_s(parent);
        memcpy(r->body.client, from->client, sizeof from->client);
    }
    if (s.shares_level) {
        r->body.level = from->level;
        r->body.bounded_ms = from->bounded_ms;
        r->body.read_quorum = from->read_quorum;
    }
    return r;
}
