#ifndef SERVER_TXN_MEETING_H
#define SERVER_TXN_MEETING_H
#include "server/txn/member.h"

/* When the batches of several nodes compete for a key, the nodes send its transactions to that key's leader. There
 * they share one batch instead of taking turns. */
enum { TXN_HOT_KEYS = 64 };
struct txn_meeting {
    struct kv_list away; /* members whose request another node runs */
    struct {
        uint64_t hash, until_ns;
    } hot[TXN_HOT_KEYS];
    uint64_t until_ns; /* the latest of them */
};

/* These two members share a batch that has met the locks of another node. */
void txn_meeting_note_rival(const struct txn_member *a, const struct txn_member *b);
/* As a request arrives: keeps its arguments if it may be sent on. False: out of memory, and it has been answered. */
bool txn_meeting_prepare(struct request *r);
/* True: the member has left the queue. It is answered, or returns with nothing applied and is not sent again. */
bool txn_meeting_send(struct txn_member *m);
/* Of a forwarded request: its sender knew that it spans partitions, and wants this node to coordinate it. */
bool txn_has_come_to_meet(const struct request *r);
#endif
