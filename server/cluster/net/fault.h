#ifndef SERVER_NET_FAULT_H
#define SERVER_NET_FAULT_H
#include "server/core/node.h"

/* Injected faults on the links between nodes (docs/guide/fault-injection.md).
 *
 * The cluster has at most one fault of each kind. Each is a last-write-wins register that any node may set. A node
 * sends its registers to all peers when one changes, and first thing on every new connection. These frames also cross
 * cut links, so one node can heal a partition, and a restarted node learns that it is cut off. Nothing is stored. */
enum fault_kind { FAULT_PARTITION, FAULT_DELAY, FAULT_KINDS };
enum { FAULT_DELAY_MS_MAX = 10000, FAULT_TTL_MS_MAX = 24 * 3600 * 1000, FAULT_WHY_BYTES = 160 };

struct fault_spec {
    enum fault_kind kind;
    /* Node ids, as "1,2 3,4". The nodes not named form one more group. The fault affects the links between different
     * groups; a delay without groups affects every link. */
    struct kv_slice groups;
    uint64_t delay_ms; /* of a FAULT_DELAY, in each direction */
    uint64_t ttl_ms;   /* 0 clears the fault */
};

/* Replaces the fault of that kind in the whole cluster. On an error `why` says what to do: KV_DENIED (fault.enabled is
 * off), KV_VERSION (the feature level), KV_BAD_ARGUMENT, KV_NO_SPACE. */
enum kv_err fault_set(struct peers *p, const struct fault_spec *spec, char why[FAULT_WHY_BYTES]);

/* Appends {"enabled","settled","versions":[one for each kind],"faults":[{"kind","groups","delay_ms","ttl_ms"}]}.
 * `settled`: every established link of this node has been cut or restored as the faults demand. */
void fault_json(const struct peers *p, struct kv_buf *out);

/* That node is connected, and so known to run, but an injected partition cuts the link. */
bool fault_hides(const struct peers *p, uint32_t node);

/* For the links. */
struct peer;
bool fault_cuts(const struct peers *p, uint32_t node);
uint64_t fault_delay_ns(const struct peers *p, uint32_t node);
void fault_announce(struct peer *peer);                           /* its channel must be established */
enum kv_err fault_receive(struct peers *p, struct kv_slice body); /* of a KV_FRAME_FAULT */
void fault_expire(struct peers *p, uint64_t now_ns);
#endif
