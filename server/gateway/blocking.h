#ifndef SERVER_GATEWAY_BLOCKING_H
#define SERVER_GATEWAY_BLOCKING_H
#include "client/base/list.h"
#include "server/request/request.h"
#include "storage/format/value.h"

/* Clients that wait for keys to change, on this node. Each such key has one long poll at its leader (KEYWAIT), however
 * many wait for it. A client whose key has a new version is told to try its command again; it holds nothing at the
 * leader, so failovers, splits and moves only repeat the poll. */
struct blocking;
struct blocked_key;

struct blocked { /* embed it, zeroed */
    struct worker *w;
    enum value_type type;              /* only keys of this type wake it */
    bool takes_turns;                  /* it consumes: of those on one key only the longest waiting tries at a time */
    bool hears_removal;                /* also wake it if the key is deleted, or changes its type */
    bool has_destination;              /* it also needs a key that it does not wait for */
    uint64_t until_ns;                 /* 0: for ever */
    void (*retry)(struct blocked *b);  /* must be followed by blocked_rest() or blocked_end() */
    void (*expire)(struct blocked *b); /* its time is over, or the node is stopping; must call blocked_end() */
    /* private */
    struct kv_list in_state;
    struct blocked_link *links;
    uint32_t link_count;
    bool is_trying;
    bool is_set_aside; /* it needs several keys, and its last attempt failed */
};

/* Begins to wait, after a first attempt that found nothing. False: out of memory. */
bool blocked_begin(struct blocked *b, uint32_t keyspace, const struct kv_keys *keys);
/* The attempt found nothing. `failed`: it was not carried out, so it is due again without a change. */
void blocked_rest(struct blocked *b, bool failed);
void blocked_hurry(struct blocked *b); /* it is due at once, for a step that comes before its first real attempt */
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
