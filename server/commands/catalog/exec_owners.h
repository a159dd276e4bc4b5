#ifndef SERVER_EXEC_OWNERS_H
#define SERVER_EXEC_OWNERS_H
#include "client/wire/message.h"
#include "server/commands/exec.h"

/* What partition 0 knows of the nodes that may hold each partition (docs/design/ownership.md), by user key:
 *
 *   p/ID/EPOCH   a partition at one range epoch; little-endian:
 *                 0  u8   1 if it has begun, plus 2 if it is given up
 *                 1  u8   number of incoming nodes
 *                 2  u32  recoverer
 *                 6  ..   u32 for each incoming node, then the encoded descriptor without its labels
 *   a/owners     the next node id as of ADOPT, as digits. Only earlier nodes may hold keys that no row covers
 *
 * OWNERSET changes them. Its descriptors must be committed in their partition's log. Every verb is idempotent.
 *
 *   CONFIRM descriptor..            each replaces a row with a lower conf epoch, and marks the partition as begun
 *   LIST descriptor node            likewise; then that node may be added on top of these epochs
 *   RECOVER descriptor node before  likewise; then that node is the recoverer, if `before` was. Replies with who is
 *   KEEP descriptor                 likewise; then the partition is not given up
 *   FORGET row..                    deletes rows of dropped keyspaces, and those that later range epochs cover
 *   ADOPT                           partitions without a row count as begun from now on
 *
 * KSGIVEUP id descriptor is the operator's opposite of KEEP. The leader fills in the descriptor.
 * LIST and RECOVER fail with KV_CONFLICT if the row has a higher conf epoch, and with KV_CONDITION for a removed
 * node. */
#define EXEC_ROW_OWNERS_PREFIX "p/"
#define EXEC_ROW_OWNERS_END    "p0"
#define EXEC_ROW_ADOPTED       "a/owners"
enum { EXEC_ROW_OWNER_BYTES_MAX = 24 };
/* KSSUCCEED id descriptor plans the successor of a lost CP partition, and the leader fills in that descriptor too. Its
 * range epoch is higher by this much, which no splits and merges that partition 0 has missed can reach. */
enum { OWNER_SUCCESSOR_EPOCHS = 1024 };

struct owner_row {
    struct descriptor descriptor; /* the newest that is known to be committed; or the first, until it has begun */
    bool has_begun;
    bool is_given_up;   /* AP: its voters may go on without the rows that they lack (ap/copies.c) */
    uint32_t recoverer; /* AP: the node that may restart the group from `descriptor`; 0: none */
    uint32_t incoming_count, incoming[KV_NODES_MAX]; /* nodes that the next conf epoch may add */
};

struct kv_slice owner_row_name(const struct descriptor *d, char out[EXEC_ROW_OWNER_BYTES_MAX]);
bool owner_row_decode(struct kv_slice bytes, struct owner_row *out);
bool owner_row_lists(const struct owner_row *row, uint32_t node); /* as a member, or as incoming */
/* For KSCREATE: writes the first row of a partition. False: stop. */
bool exec_owner_plan(struct exec *x, const struct descriptor *first, bool has_begun);
#endif
