#ifndef KVCTL_NODES_H
#define KVCTL_NODES_H
#include <jansson.h>

#include "client/kv_client.h"
#include "tools/kvctl/kvctl.h"
#include "tools/kvctl/output.h"

/* The nodes of a fresh map, asked side by side: what status and node .. share. */
struct node { /* one node of the map and its answer */
    uint32_t id;
    struct env_addr addr;
    uint16_t resp;
    enum kv_node_state state; /* as the cluster says; whether it answers is another matter */
    char zone[KV_NAME_BYTES_MAX + 1], machine[KV_NAME_BYTES_MAX + 1];
    uint32_t capacity;          /* relative to other nodes */
    uint32_t roles;             /* bits of enum kv_node_role; 0: all */
    uint32_t replicas, leaders; /* of partitions, by the map */
    struct kv_call call;
    bool open;
    struct kv_result result;
    json_t *json; /* of KVSTATUS or KVHOT; NULL: no usable answer */
    int64_t number;
};

/* NULL: said why on stderr, *code is the exit code. Free with nodes_free(). */
struct node *nodes_read(struct kvctl *k, uint32_t *count, int *code);
struct node *nodes_of_map(const struct kv_map_info *map, uint32_t *count); /* Returns NULL without memory. */
void nodes_free(struct node *nodes, uint32_t count);
/* Asks every node but `except` (0: none) for `op`, each within a second. */
void nodes_ask(struct kvctl *k, struct node *nodes, uint32_t count, enum kv_op op, const struct kv_slice *args, uint32_t arg_count,
               uint32_t except);
/* After nodes_ask(): EXIT_OK, unless a node refused for lack of a right. Then it says so, and returns the exit code. */
int nodes_check_right(struct kvctl *k, const struct node *nodes, uint32_t count);
void nodes_keyspace(const struct kv_map_info *map, uint64_t id, char out[KV_NAME_BYTES_MAX + 1]); /* its name; the id if the map has none */
/* Whether some keys of the keyspace are in no partition of the map. A node may not have heard of all. */
bool nodes_map_has_gap(const struct kv_map_info *map, const struct kv_keyspace *keyspace);
bool nodes_map_hides_default(const struct kv_map_info *map); /* its partitions, since the user may not read it */

/* nodes_read(), then the status of each. A user who may not see it is told so, not that the nodes are down. */
struct node *nodes_read_status(struct kvctl *k, uint32_t *count, int *code);
/* After KVSTATUS: moves the nodes that answered to the front, in order, and counts them. Drops every status. */
uint32_t nodes_select_answered(struct node *nodes, uint32_t count);
/* Whether a node's status shows that it is empty, has heard of no cluster, and was not told to found one. */
bool nodes_status_is_empty(json_t *status);
bool nodes_are_empty(const struct node *nodes, uint32_t count); /* all that answered */
#define NODES_BOOTSTRAP_ADVICE                                                                                         \
    "the cluster was never bootstrapped, or only empty nodes are up; next: if it is new, start every node once with "  \
    "--bootstrap"

bool nodes_id(struct kvctl *k, const char *word, uint32_t *id); /* false: said why */
int nodes_unknown(struct kvctl *k, uint32_t id);                /* says so, returns the exit code */

/* Members of a JSON object; 0 and "" if they are missing or of another type. */
uint64_t nodes_number(json_t *object, const char *name);
const char *nodes_text(json_t *object, const char *name);
void nodes_json_members(struct kv_json *json, const struct node *n); /* what is told of one node, for -o json */
/* Writes a parsed value, such as part of a node's answer, in ASCII. NULL fails the buffer, as a lack of memory. */
void nodes_json_put(struct kv_json *json, const char *name, const json_t *value);
/* What a partition serves a second, on all nodes that answered; false: its leader knows no size, or did not answer. */
bool nodes_load(const struct node *nodes, uint32_t count, uint32_t partition, double *ops, uint64_t *bytes);
void nodes_size_text(uint64_t bytes, char out[24]); /* "1.5 GiB" */
int nodes_buf_print(const struct kvctl *k, struct kv_buf *b);
/* Ends a record of output_record(), then prints and frees its buffer. Returns an exit code. */
int nodes_record_print(const struct kvctl *k, struct kv_json *record);
#endif
