#ifndef KV_QUORUM_H
#define KV_QUORUM_H
#include "client/base/slice.h"

/* Settings of leaderless (AP) keyspaces. All numbers are stored and sent: never change them. */
enum kv_mode {
    KV_MODE_CP, /* replicated by Raft */
    KV_MODE_AP, /* replicated by N/R/W quorums */
};

/* What happens to concurrent writes of one key. */
enum kv_conflict {
    KV_CONFLICT_LWW,      /* the highest timestamp wins */
    KV_CONFLICT_SIBLINGS, /* all are kept until a client resolves them */
    KV_CONFLICT_COUNTER,  /* increments add up */
    KV_CONFLICT_SET,      /* members are united; an add wins over a concurrent remove */
};

/* R or W is a number of nodes, or one of these. */
enum {
    KV_QUORUM_DEFAULT = 0, /* the keyspace's */
    KV_QUORUM_MAJORITY = 254,
    KV_QUORUM_ALL = 255,
};

/* How a keyspace's R or W was given: KV_QUORUM_MAJORITY, KV_QUORUM_ALL, or one of these. */
enum {
    KV_QUORUM_RULE_UNKNOWN = 0, /* stored below feature level 3, or by a client that does not say */
    KV_QUORUM_RULE_NUMBER = 1,
};
static inline bool kv_quorum_is_word(uint32_t quorum) /* it follows N */
{
    return quorum == KV_QUORUM_MAJORITY || quorum == KV_QUORUM_ALL;
}

enum { KV_RECEIPT_NODES_MAX = 16 };
/* Who served a request in an AP keyspace. It comes with quorum errors too. */
struct kv_quorum_receipt {
    uint8_t replicas; /* N; 0: there is no receipt */
    uint8_t asked;    /* R of a read, W of a write */
    uint8_t answered; /* entries of `nodes` */
    uint8_t hints;    /* the last so many of them are fallback nodes, not owners */
    uint32_t siblings; /* live values that a read found */
    uint32_t nodes[KV_RECEIPT_NODES_MAX];
};

/* Accepts 1 to 253, "one", "quorum" and "all", in either case. */
bool kv_quorum_parse(struct kv_slice text, uint8_t *out);
/* The number of nodes that a quorum means among `replicas`. The default is a majority. It may exceed `replicas`. */
uint32_t kv_quorum_count(uint32_t quorum, uint32_t replicas);
const char *kv_mode_text(enum kv_mode mode);             /* "cp", "ap" */
const char *kv_conflict_text(enum kv_conflict conflict); /* "lww", "siblings", "counter", "set" */
bool kv_conflict_parse(struct kv_slice text, enum kv_conflict *out);
#endif
