#ifndef SERVER_CLUSTER_FACE_H
#define SERVER_CLUSTER_FACE_H
#include "client/wire/message.h"

/* Who has what, as the node knows it now; for the cluster face. */
struct gate_owner {    /* of one hash slot of keyspace `default` */
    uint32_t leader;   /* node id; 0: none is known, or none that this node can reach */
    bool is_led_here;  /* or where clients who keep to who leads find it: its leader takes none (role gateway), this node stands in */
    bool is_held_here; /* a replica here can answer reads of level `any` */
};
struct gate_range { /* slots that always have one leader: a partition's */
    uint16_t first, last;
    uint32_t leader; /* its node, or who stands in for it; whether it can be reached or not; 0: unknown */
    bool is_out_of_touch;                        /* this node expects no leader for it soon */
    uint64_t epoch;                              /* larger with each change of the leader; 0: unknown */
    uint32_t nodes[KV_REPLICAS_MAX], node_count; /* of the voters, the leader's among them */
};
struct gate_node {
    uint32_t id;
    const char *host;         /* where clients find it; lives as long as the node */
    uint16_t native, cluster; /* ports; cluster 0: it has no such face */
    char name[41];            /* 40 hex digits, the same whoever is asked */
    bool is_self, is_connected;
};

/* Who owns and who leads the hash slots of keyspace `default`, and where its node is: all that the cluster
 * face knows of partitions, for the gate (through gate_services) and for what it asks of all keys (fan.c). */
struct worker;
struct gate_owner cluster_face_owner(void *node, uint16_t slot); /* for every command with keys */
bool cluster_face_leads(const struct worker *w, uint32_t slot);
/* That node if it has a cluster port, else one that stands in for it, the same for the same `spread`; 0: none has. */
uint32_t cluster_face_for(const struct worker *w, uint32_t node, uint32_t spread);
bool cluster_face_range_next(void *node, uint32_t *slot, struct gate_range *out);
bool cluster_face_node_next(void *node, uint32_t *cursor, struct gate_node *out);
#endif
