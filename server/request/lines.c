#include "server/request/lines.h"

#include "server/request/request.h"

/* A partition's value is its round, shifted left, with these flags. */
enum { HAS_FAILURE = 1, HAS_REFUSAL = 2, ROUND_SHIFT = 2 };

bool lines_admit(struct kv_map *lines, struct kv_request *r, struct kv_reply *refusal)
{
    if (r->round == 0) return true;
    uintptr_t state = (uintptr_t)kv_map_get(lines, r->line);
    if (state >> ROUND_SHIFT < r->round) {
        state = (uintptr_t)r->round << ROUND_SHIFT;
        if (!kv_map_put(lines, r->line, (void *)state)) state |= HAS_REFUSAL;
    }
    if ((state & HAS_FAILURE) != 0) r->follows_failure = true;
    if ((state & HAS_REFUSAL) == 0) return true;
    *refusal = (struct kv_reply){.id = r->id,
                                 .err = KV_NOT_LEADER,
                                 .partition = r->line,
                                 .detail = kv_str("an earlier write of its line was refused")};
    return false;
}

void lines_note_reply(struct kv_map *lines, const struct kv_request *r, const struct kv_reply *reply)
{
    if (!lines_is_failure(r, reply)) return;
    uintptr_t state = (uintptr_t)kv_map_get(lines, r->line);
    assert(state >> ROUND_SHIFT >= r->round);
    state |= peer_refuses(reply) && !r->follows_failure ? HAS_REFUSAL : HAS_FAILURE;
    kv_map_put(lines, r->line, (void *)state); /* replaces: needs no memory */
}

struct line_round lines_round_of(const struct request *r)
{
    return (struct line_round){r->owner, r->body.line, r->body.round};
}

bool lines_has(struct line_round round, const struct request *r)
{
    return r->owner == round.link && r->body.round != 0 && r->body.line == round.line;
}

void lines_fail(struct request *failed, const struct kv_reply *reply)
{
    bool is_due = failed->deadline_ns <= env_now_ns(failed->w->env) + KV_MS(LINES_TIMEOUT_MS);
    if (is_due && failed->deadline_ns != DEADLINE_CANCELLED && !peer_refuses(reply)) {
        failed->body.round = 0;
        return;
    }
    if (failed->body.follows_failure) return; /* they were marked with it */
    uint64_t place = failed->place + 1;
    for (struct request *r; (r = request_open_next(failed->w, &place)) != NULL;)
        if (lines_has(lines_round_of(failed), r)) r->body.follows_failure = true;
}
