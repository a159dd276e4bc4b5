#include <stdlib.h>

#include "server/commands/logged_read.h"
#include "server/request/order_impl.h"

/* A read behind a write goes through the log (commands/logged_read.h), so that writes may follow it in turn. */

bool order_log_read(struct request *r)
{
    struct kv_keys keys = kv_op_key_args(kv_op_info(r->body.op), r->body.args, r->body.arg_count);
    assert(logged_read_allows(r->body.op) && keys.count == 1);
    size_t bytes = request_args_bytes(r);
    struct kv_slice *args = malloc(LOGGED_READ_OWN * sizeof *args + bytes + LOGGED_READ_OP_BYTES);
    if (args == nullptr) {
        request_fail(r, KV_BUSY, "out of memory");
        return false;
    }
    request_args_move(r, args + LOGGED_READ_OWN);
    uint8_t *op = (uint8_t *)(args + LOGGED_READ_OWN) + bytes;
    le16_put(op, (uint16_t)r->body.op);
    args[LOGGED_READ_KEY] = r->body.args[keys.first];
    args[LOGGED_READ_OP] = kv_slice(op, LOGGED_READ_OP_BYTES);
    free(r->memory);
    r->body.args = r->memory = args;
    r->body.arg_count += LOGGED_READ_OWN;
    r->body.op = KV_OP_KVREAD;
    r->is_write = true;
    r->reason = PLAN_LOGGED_READ;
    r->plan = PLAN_ENTRY;
    position_of(r)->only_reads = false;
    return true;
}

static void unlog(struct request *r)
{
    if (r->reason == PLAN_LOGGED_READ) {
        r->body.op = (enum kv_op)le16_get(r->body.args[LOGGED_READ_OP].data);
        r->body.args += LOGGED_READ_OWN;
        r->body.arg_count -= LOGGED_READ_OWN;
        r->is_write = false;
    }
    assert(!r->stamped);
    r->body.sequence = 0;
    r->reason = PLAN_UNBATCHED;
}

/* A full disk and a standby refuse an entry before it is proposed, and then no successor has taken effect either. */
static bool may_repeat(const struct request *r, const struct kv_reply *reply)
{
    const struct order_position *p = position_of(r);
    assert(r->body.hops == 0);
    if (p->shared_err != KV_OK || r->patient_ns == 0 || r->w->stopping) return false;
    if (p->connection->last_id == r->owner_id || MUTANT(logged_read_overtaken)) return true;
    if (reply->applied != KV_APPLIED_NO || r->outcome != REQUEST_UNAPPLIED) return false;
    return disk_error_is_shortage(reply->err) || reply->err == KV_DENIED;
}

/* A logged read can fail where an ordinary one would not. It can also succeed without a reply, if it was resent and
 * its dedup record had no room for the reply. */
static bool repeats_logged_read(struct request *r, struct kv_reply *reply)
{
    static const char lost[] = "the reply was lost with a leader, and a later write of the pipeline may have run";
    if (reply->err == KV_OK ? reply->value.size > 0 : reply->applied == KV_APPLIED_YES) return false;
    if (may_repeat(r, reply)) {
        unlog(r);
        request_update_deadline(r, DEADLINE_RETRIED);
        return true;
    }
    if (reply->err == KV_OK) *reply = (struct kv_reply){.err = KV_UNAVAILABLE, .detail = kv_str(lost)};
    reply->applied = KV_APPLIED_NO;
    return false;
}

/* Returns whether a read has its result before its predecessor. The predecessor could then see newer data than this
 * read did, so the result must be dropped. A reply that only rejects the arguments has read nothing, and is kept. */
bool order_has_read_too_early(const struct order_position *p, const struct kv_reply *reply)
{
    if (!p->only_reads || reply->err != KV_OK || reply->phase == KV_PHASE_PARSE) return false;
    return (p->before != nullptr || p->follows_failure) && !MUTANT(read_overtakes_read);
}

bool order_repeats_read(struct request *r, struct kv_reply *reply)
{
    const struct order_position *p = position_of(r);
    if (p == nullptr) return false;
    bool repeats = plan_is_logged_read(r->reason) ? repeats_logged_read(r, reply) : order_has_read_too_early(p, reply);
    if (repeats) order_wait(r);
    return repeats;
}
