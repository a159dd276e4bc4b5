#ifndef SERVER_PUBSUB_CHANGES_H
#define SERVER_PUBSUB_CHANGES_H
#include "client/base/list.h"
#include "server/core/node.h"
#include "server/pubsub/notify_letters.h"

/* Carries what happens anywhere in the cluster to the nodes whose clients listen: keyspace events, changed keys for
 * client tracking, and commands for MONITOR (docs/guide/notifications.md).
 *
 *   change_apply.c    a replica records the entries that it proposed, when it applies them
 *   change_log.c      a node keeps records in memory for its readers, which long-poll it with KVRELAY
 *   change_follow.c   a node reads every node for its clients
 *   notify.c          the setting notify-keyspace-events, and the channels of an event
 *
 * (1) Nothing is recorded or polled while nobody listens.
 * (2) A reader gets each record of a node once and in order, or learns that it has missed some.
 * (3) Whenever a changed key may have gone unreported, a CHANGE_FLUSH follows.
 * (4) The node that answers a write has recorded its changed keys by then. */
enum change_interest { CHANGES_EVENTS = 1, CHANGES_KEYS = 2, CHANGES_COMMANDS = 4, CHANGES_ALL = 7 };

enum change_kind { CHANGE_EVENT, CHANGE_KEY, CHANGE_FLUSH, CHANGE_COMMAND, CHANGE_KINDS };
struct change_record {
    enum change_kind kind;
    uint32_t keyspace;    /* CHANGE_FLUSH: 0 stands for all */
    uint32_t place;       /* CHANGE_KEY: its partition. CHANGE_EVENT: its database, which the reader may not know yet */
    uint64_t index;       /* of the entry */
    struct kv_slice data; /* an event (commands/events.h), a user key, nothing, a line of MONITOR */
};

/* Whether some node has a client with that interest. */
static inline bool changes_are_wanted(const struct worker *w, enum change_interest interest)
{
    return (w->changes_wanted & interest) != 0;
}
void changes_record(struct worker *w, const struct change_record *record); /* does nothing if it is not wanted */
struct applying;
struct exec_events *changes_events(struct group *g, uint64_t term); /* group_hooks.events */
void changes_observe(const struct applying *a);

/* For a client that is about to listen: starts following the cluster. True: every node within reach records what the
 * client wants. Else ask again when a waiter is woken; it takes about two seconds at most. */
bool changes_prepare(struct worker *w, enum change_interest interest);
struct changes_waiter { /* woken once, within a tick; kv_list_remove() cancels it */
    struct kv_list link;
    void (*wake)(struct changes_waiter *waiter);
};
void changes_wait(struct worker *w, struct changes_waiter *waiter);

/* A barrier is passed once this node's clients have been given all keys that a node had recorded when it was raised. */
constexpr uint32_t CHANGES_ALL_NODES = UINT32_MAX;
struct changes_barrier {
    uint64_t number; /* It is 0 if there is nothing to wait for. */
    uint32_t node;
};
void changes_raise_barrier(struct worker *w, struct changes_barrier *b,
                           uint32_t node); /* It adds to what `b` awaits. */
bool changes_have_passed(const struct worker *w, struct changes_barrier b);

bool changes_init(struct worker *w); /* false: out of memory */
void changes_free(struct worker *w);
void changes_tick(struct worker *w, uint64_t now_ns);
void changes_run(struct worker *w); /* in each turn, after entries were applied */

/* KVRELAY with this form, the reader's node and a cursor. */
#define PUBSUB_FORM_CHANGES "changes"
void changes_poll_start(struct request *r);

/* ---- notify-keyspace-events ---- */

const char *notify_setting(const struct worker *w); /* as this node knows it; "": off */
#endif
