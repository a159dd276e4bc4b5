#ifndef SERVER_ADMIN_MONITOR_EVENTS_H
#define SERVER_ADMIN_MONITOR_EVENTS_H
#include "server/protocol/admin/monitor/findings.h"

/* The latest changes that a node has seen, as a ring in memory. Each look lists the facts that hold: findings, nodes
 * with their states, and keyspaces with their number of partitions. An event is a fact that came, changed or went. */
enum { EVENTS_MAX = 100, EVENT_TOPIC_BYTES = 64 };

struct event {
    uint64_t time_ns;
    const char *severity;          /* a constant */
    char topic[EVENT_TOPIC_BYTES]; /* the same on all nodes that see this event; empty: the text is */
    char text[FINDING_TEXT_BYTES];
};

struct events {     /* all zero is empty */
    uint64_t count; /* ever added; event i is ring[i % EVENTS_MAX] */
    struct event ring[EVENTS_MAX];
    struct kv_buf facts; /* of the last look */
    bool knows_cluster;  /* they include nodes and keyspaces */
};

void events_add(struct events *e, uint64_t now_ns, const char *format, ...) __attribute__((format(printf, 3, 4)));
void events_look(struct events *e, const struct worker *w, const struct node_status *s, uint64_t now_ns);
void events_json(const struct events *e, uint64_t now_ns, struct kv_json *j); /* the member "events", newest first */
void events_free(struct events *e);
#endif
