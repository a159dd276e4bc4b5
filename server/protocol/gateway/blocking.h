#ifndef SERVER_GATEWAY_BLOCKING_H
#define SERVER_GATEWAY_BLOCKING_H
#include "client/base/list.h"
#include "server/protocol/gateway/blocking_command.h"
#include "server/request/request.h"

/* Clients that wait for keys to change, on this node. Each such key has one long poll at its leader (KEYWAIT), however
 * many wait for it. A client whose key has a new version is told to try its command again; it holds nothing at the
 * leader, so failovers, splits and moves only repeat the poll. */
struct blocking;
struct blocked_key;

struct blocked { /* embed it, zeroed */
    struct worker *w;
    struct blocked_want want;
    uint32_t count;                    /* of the elements that it takes at most */
    bool has_destination;              /* it also needs a key that it does not wait for */
    uint64_t until_ns;                 /* 0: for ever */
    void (*retry)(struct blocked *b);  /* must be followed by blocked_rest() or blocked_end() */
    void (*expire)(struct blocked *b); /* its time is over, or the node is stopping; must call blocked_end() */
    /* private */
    struct kv_list in_state;
    struct blocked_link *links;
    uint32_t link_count;
    uint64_t tried;    /* blocking.clock when its last attempt began */
    uint64_t since_ns; /* when it was woken, or began to wait again */
    bool is_trying;
    bool has_failed;   /* its last attempt was not carried out */
    bool is_set_aside; /* and it needs several keys */
};

void blocked_try(struct blocked *b); /* before each attempt, the first one too */
/* Joins the queues of its keys, after a first attempt. blocked_rest() or blocked_hurry() must follow. False: out of
 * memory, and blocked_end() must. */
bool blocked_begin(struct blocked *b, uint32_t keyspace, const struct kv_keys *keys);
/* The attempt found all keys empty. `failed`: it was not carried out, so it is due again without a change. */
void blocked_rest(struct blocked *b, bool failed);
void blocked_hurry(struct blocked *b); /* it is due at once, and keeps its turn */
void blocked_end(struct blocked *b);   /* also fine before blocked_begin() */
static inline bool blocked_is_waiting(const struct blocked *b)
{
    return b->links != NULL && !b->is_trying;
}

uint32_t blocking_count(const struct worker *w); /* of those that wait now */
void blocking_run(struct worker *w);             /* in each turn; callbacks run only here and in the tick */
bool blocking_has_work(const struct worker *w);
void blocking_tick(struct worker *w, uint64_t now_ns);
void blocking_free(struct worker *w); /* once no client is left */
#endif
