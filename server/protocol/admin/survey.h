#ifndef SERVER_ADMIN_SURVEY_H
#define SERVER_ADMIN_SURVEY_H
#include <jansson.h>

#include "client/wire/message.h"

/* The verdicts on all partitions (cluster/verdict.h), from the nodes' answers to KVSTATUS. kvctl and the HTTP port both
 * ask this way.
 *
 * A roster is that of the leader with the highest term, or else of the replica with the newest descriptor. What a
 * member's own node says can only lower its standing.
 *
 * Out of memory, survey_create() returns NULL. The other functions accept that, and answer no. */
struct survey *survey_create(void);
void survey_destroy(struct survey *s);
void survey_add(struct survey *s, const json_t *status); /* once for each node; NULL: it has not answered */

struct survey_counts { /* all zero if no leader has answered */
    uint32_t voters, active, whole;
    bool has_quorum;
};
struct survey_counts survey_counts(const struct survey *s, uint32_t partition);

enum { SURVEY_WHY_BYTES = 160 };
struct survey_answer {
    bool is_yes;
    bool is_lasting;            /* The intended replicas or quorums are the cause, so waiting does not help. */
    char why[SURVEY_WHY_BYTES]; /* why not; of several partitions that with the lowest id */
};
struct survey_catalog {
    const struct kv_node_info *nodes;
    const struct kv_keyspace *keyspaces; /* one that is missing counts as CP */
    uint32_t node_count, keyspace_count;
};
/* Without that node, would the others still reach each other, and would every partition serve reads, writes and scans
 * at its keyspace's quorums? */
struct survey_answer survey_may_leave(const struct survey *s, uint32_t node, const struct survey_catalog *catalog);
/* Asks the same about a node that is to start again, and also whether its files would let it. */
struct survey_answer survey_may_stop(const struct survey *s, uint32_t node, const struct survey_catalog *catalog);
/* Are all replicas on that node whole? Where no leader has answered, its own word counts. */
struct survey_answer survey_is_whole(const struct survey *s, uint32_t node);
uint32_t survey_count_voters(const struct survey *s, uint32_t node); /* the partitions in which that node has one */
/* How many of the voters that `before` shows on that node have a successor there in `now`, or are gone. */
uint32_t survey_count_replaced(const struct survey *before, const struct survey *now, uint32_t node);
#endif
