#ifndef SERVER_PUBSUB_PUBSUB_H
#define SERVER_PUBSUB_PUBSUB_H
#include "client/base/list.h"
#include "server/core/node.h"

/* Publish and subscribe (docs/guide/pubsub.md). A subscription is known only to its node, and a message is relayed once
 * to every gateway that this node has a link to. Nothing is stored or sent again. */
struct pubsub;
struct host_shared;

enum pubsub_kind {
    PUBSUB_CHANNEL,
    PUBSUB_PATTERN,
    PUBSUB_SHARD_CHANNEL,
    /* No client publishes to the rest. Their messages come from changes.h. */
    PUBSUB_KEY,      /* client tracking; the payload is the key that changed */
    PUBSUB_PREFIX,   /* likewise, for every key that begins with the name */
    PUBSUB_FLUSHES,  /* one topic: any key of the keyspace may have changed, or of all if that is 0 */
    PUBSUB_COMMANDS, /* one topic: lines of MONITOR */
    PUBSUB_KINDS
};
#define PUBSUB_FLUSHES_NAME  "flushes"
#define PUBSUB_COMMANDS_NAME "commands"

struct pubsub_message {
    uint32_t keyspace; /* the publisher's. It decides who may hear the message, and is no part of the channel */
    bool is_sharded;
    struct kv_slice channel, payload;
    const struct kv_slice *key; /* A keyspace event is about this key. Other messages have nullptr. */
};
struct pubsub_change { /* every message to PUBSUB_KEY and the kinds after it */
    struct pubsub_message message;
    uint32_t partition; /* of a changed key: the entry that changed it */
    uint64_t index;
    bool is_flush;
    bool is_recheck; /* a flush only for whom it concerns: rights or keyspaces have changed */
};

struct subscriber {    /* embed it; subscriber_init() first */
    uint32_t keyspace; /* PUBSUB lists the subscriptions that it adds from now on to the users of this one */
    bool hears_own_share; /* of keyspace events: a cluster client subscribes on every node */
    const char *own_zero; /* names the keyspace that it hears as database 0; nullptr or empty: `default` */
    bool (*may_hear)(struct subscriber *s, uint32_t keyspace);
    /* `pattern` is NULL unless it matched by one. Must not subscribe or unsubscribe. *copy is NULL for the first
     * receiver of a message, and keeps its value for the others. */
    void (*deliver)(struct subscriber *s, const struct pubsub_message *m, const struct kv_slice *pattern,
                    struct host_shared **copy);
    /* Needed for channels and patterns: it may miss a message, and must be disconnected. As deliver(). `event` is for
     * the log. */
    void (*drop)(struct subscriber *s, const char *event);
    uint32_t counts[PUBSUB_KINDS];
    /* private */
    struct worker *w;
    struct kv_list subscriptions[PUBSUB_KINDS];
    struct kv_map by_topic;
    size_t size_bytes;
    uint64_t tick, tick_steps; /* what matching its patterns has taken in that tick */
    struct kv_list in_costly;
};
enum { SUBSCRIBER_BYTES_MAX = 32 << 20 }; /* of its subscriptions: their names, and about 200 bytes each */

void subscriber_init(struct subscriber *s, struct worker *w);
void subscriber_free(struct subscriber *s); /* ends all its subscriptions */
/* Both do nothing if it is so already. KV_TOO_BIG, KV_NO_MEMORY. */
enum kv_err subscriber_add(struct subscriber *s, enum pubsub_kind kind, struct kv_slice name);
void subscriber_remove(struct subscriber *s, enum pubsub_kind kind, struct kv_slice name);
/* The name of its oldest subscription of that kind, valid until that is removed. False: it has none. */
bool subscriber_first(const struct subscriber *s, enum pubsub_kind kind, struct kv_slice *name);
bool subscriber_has(const struct subscriber *s, enum pubsub_kind kind, struct kv_slice name);
void subscriber_truncate(struct subscriber *s, enum pubsub_kind kind, uint32_t count);        /* keeps the oldest */
void subscriber_names(const struct subscriber *s, enum pubsub_kind kind, struct kv_buf *out); /* as bulk strings */
/* Finds a PUBSUB_PREFIX that `key` begins with, or with `or_longer` one that begins with `key`. `out` may be NULL. */
bool subscriber_prefix_of(const struct subscriber *s, struct kv_slice key, bool or_longer, struct kv_slice *out);

/* ---- this node alone (topics.c) ---- */

int64_t pubsub_deliver(struct worker *w, const struct pubsub_message *m);   /* returns the number of receivers */
int64_t pubsub_receivers(struct worker *w, const struct pubsub_message *m); /* only counts them */
/* A keyspace event. `is_own`: the cluster port of this node reports it, and not that of another. */
void pubsub_deliver_event(struct worker *w, const struct pubsub_message *m, bool is_own);
/* The same event on `channel`, its name in database 0, for the subscribers whose own_zero is its keyspace. A pattern
 * that has matched the event already does not match again. */
void pubsub_deliver_event_of_zero(struct worker *w, const struct pubsub_message *m, struct kv_slice channel);
bool pubsub_has_own_zero(const struct worker *w); /* false: no subscriber has had one */
/* Describes who would receive a keyspace's messages, so that another node can count them. It appends nothing
 * without subscribers. False: that takes more than bytes_max, or memory is out. */
bool pubsub_audience(struct worker *w, uint32_t keyspace, size_t bytes_max, struct kv_buf *out);
int64_t pubsub_audience_count(struct kv_slice audience, const struct pubsub_message *m);
/* Matching patterns has taken so much of this tick that a message which can wait for the next one should. */
bool pubsub_is_busy(const struct worker *w);
void pubsub_renew_steps(struct worker *w); /* with each tick */
void pubsub_deliver_to(struct worker *w, enum pubsub_kind kind, struct kv_slice name, const struct pubsub_change *c);
void pubsub_deliver_by_prefix(struct worker *w, struct kv_slice key, const struct pubsub_change *c);
/* How a channel or pattern relates to those of keyspace notifications. */
enum pubsub_events { PUBSUB_NO_EVENTS, PUBSUB_MAY_MATCH_EVENTS, PUBSUB_NAMES_EVENTS };
enum pubsub_events pubsub_events_of(enum pubsub_kind kind, struct kv_slice name);
uint32_t pubsub_topics_of_events(const struct worker *w, enum pubsub_events relation);
/* The next two see the subscribers in keyspace `scope`, or all if that is 0. */
int64_t pubsub_count(const struct worker *w, uint32_t scope, enum pubsub_kind kind, struct kv_slice name);
/* Appends a bulk string for each name that has a subscriber and matches the pattern. If matching takes more than
 * glob_steps, an error follows the names found so far. */
void pubsub_names(const struct worker *w, uint32_t scope, enum pubsub_kind kind, struct kv_slice pattern,
                  struct kv_buf *out);
uint32_t pubsub_topics(const struct worker *w, enum pubsub_kind kind);
/* Messages that a node could not relay are reported as a set of 64 bits, one for each hash of a channel. The
 * subscribers of those channels, and of all patterns that may match them, are dropped. */
uint64_t pubsub_channel_bit(struct kv_slice channel);
void pubsub_drop_subscribers(struct worker *w, uint64_t channel_bits);
void pubsub_report_lost(struct worker *w, uint64_t channel_bits); /* the same on every node (relay.c) */
struct pubsub_relays {      /* relay.c */
    struct kv_list waiting; /* PUBLISHes, until the links have carried the messages before them */
    struct kv_list arrived; /* messages of other nodes, while pubsub_is_busy() */
    size_t bytes;           /* of messages that some node has yet to confirm */
    bool is_sending;
    uint64_t lost_count, logged_ns; /* a message counts once for each node that missed it */
};
struct pubsub_relays *pubsub_relays(struct worker *w); /* NULL: out of memory */
uint64_t pubsub_lost_count(const struct worker *w);
void pubsub_free(struct worker *w); /* once no subscriber is left */

/* ---- the cluster (relay.c) ---- */

/* Delivers and relays without waiting, so it counts only this node's receivers. Starts no other work, and may be
 * called in the middle of an entry. */
int64_t pubsub_publish(struct worker *w, const struct pubsub_message *m);

/* The first argument of KVPUBSUB and KVRELAY is a form, the second a pubsub_kind as a digit. */
#define PUBSUB_FORM_PUBLISH "publish" /* channel, payload: the receivers. Not in KVPUBSUB */
#define PUBSUB_FORM_NAMES   "names"   /* scope, pattern: an array of names */
#define PUBSUB_FORM_UNIQUE  "unique"  /* scope, pattern: how many those are */
#define PUBSUB_FORM_COUNTS  "counts"  /* scope, name..: an array of each name and its subscribers */
/* KVPUBLISH and KVPUBSUB ask every gateway and sum up; one that does not answer soon is left out. KVPUBLISH first waits
 * while the links are behind. */
void pubsub_publish_start(struct request *r);
void pubsub_query_start(struct request *r);
void pubsub_relay_start(struct request *r);
void pubsub_tick(struct worker *w);
struct pubsub_query { /* the arguments of KVPUBSUB, which point into it and into those of PUBSUB */
    struct kv_slice *args; /* the caller frees them */
    uint32_t arg_count;
    char scope[21];
};
/* Of PUBSUB's arguments. False: there is nothing to ask, and its reply is appended to `out`. */
bool pubsub_query_parse(struct pubsub_query *q, uint32_t scope, const struct kv_slice *a, uint32_t n,
                        struct kv_buf *out);
/* The reply that KVPUBSUB would give if this node were the only one. */
void pubsub_query_here(struct worker *w, const struct kv_slice *args, uint32_t arg_count, struct kv_buf *out);
#endif
