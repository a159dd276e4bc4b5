#ifndef SERVER_LINES_H
#define SERVER_LINES_H
#include "client/base/map.h"
#include "client/wire/message.h"

/* The receiving end of lines of writes (docs/design/architecture.md, "Routing"). Each link has a map of them, by
 * partition. A write that fails leaves no dedup record, and is sent again if it was refused or if its reply is lost.
 * So nothing behind it in its round may take effect:
 *
 * (1) If the first failure is a refusal (peer_refuses()), the rest of the round is refused on arrival.
 * (2) After any failure, the rest gets `follows_failure`, and is refused where it would be proposed. It may still fail
 *     for its own reasons, so a full disk or queue does not cost a round for each write.
 * (3) A timeout is no such failure, since one locked key would then keep ending rounds. Instead, a write that is resent
 *     after a broken link must be answered before its first sending can time out (peer_forwards_park()). Being
 *     told to wait (request_prolong()) is such an answer: that leader keeps no earlier sending in its lock queue.
 *
 * The sender begins the next round after a refusal, once all of this one has come back. */
struct request;

/* (3): a failure this close to the deadline is a timeout. It comes early so that its reply reaches the sender. */
enum { LINES_TIMEOUT_MS = 40 };

#define LINES_LOCKED_WHY "a key stayed locked by a transaction; next: kvctl txn list"

struct line_round {
    const void *link;      /* the owner of its requests */
    uint32_t line, number; /* number 0: none */
};

static inline bool lines_is_failure(const struct kv_request *r, const struct kv_reply *reply)
{
    return reply->err != KV_OK && reply->applied != KV_APPLIED_YES && r->round != 0;
}

/* For every request that arrives. False: answer it with `refusal`; also if memory is short. */
bool lines_admit(struct kv_map *lines, struct kv_request *r, struct kv_reply *refusal);
/* For every reply to an admitted request, before the next one arrives. */
void lines_note_reply(struct kv_map *lines, const struct kv_request *r, const struct kv_reply *reply);
struct line_round lines_round_of(const struct request *r);
bool lines_has(struct line_round round, const struct request *r); /* it is of that line */
/* While `failed` is still open: (2) for the writes that have arrived already, or (3) takes it out of its line. */
void lines_fail(struct request *failed, const struct kv_reply *reply);
#endif
