#ifndef SERVER_ARCHIVE_CLIENT_HANDOVER_H
#define SERVER_ARCHIVE_CLIENT_HANDOVER_H
#include "tools/recovery/standby/role_row.h"

/* How a primary ends. The two sites agree on that through small objects of the archive:
 *
 *   timelines/N            why timeline N began. It is written before that timeline's first chunk
 *   switchover/N.request   a standby's wish to succeed the primary of timeline N, and until when it holds
 *   switchover/N.answer    the archiver's answer to that wish
 *
 * (1) The archiver offers a chunk only once the cluster takes no more writes, and that chunk completes all of them.
 * (2) The standby accepts by creating the next chunk, in a new timeline.
 * (3) The primary takes writes again only after it has created that next chunk itself. So exactly one of them does. */
enum timeline_cause { TIMELINE_BY_ADOPTION = 1, TIMELINE_BY_PROMOTION, TIMELINE_BY_SWITCHOVER };
enum { HANDOVER_POLL_MS = 3000, HANDOVER_OFFER_MS = 15000, HANDOVER_CLOSE_MS = 10000 };

enum kv_err timeline_cause_write(struct archive_link *l, uint32_t timeline, enum timeline_cause cause);
/* Sets *has_ended if a timeline after this one has begun. */
enum kv_err timeline_find_end(struct archive_link *l, uint32_t timeline, bool *has_ended);

/* ---- the standby's side ---- */

/* `id` is not 0. A wish that holds until 0 is withdrawn. */
enum kv_err handover_request(struct archive_link *l, uint32_t timeline, uint64_t id, uint64_t until_ms);
/* Sets *sequence to the offered chunk, or to 0 if there is no offer yet. KV_CONDITION: the primary has refused. */
enum kv_err handover_read_answer(struct archive_link *l, uint32_t timeline, uint64_t id, uint64_t *sequence);

/* ---- the primary's side ---- */

struct archiver;
/* The caller carries these out. They may replace the link's client, and may be NULL. */
struct handover_ops {
    enum kv_err (*prepare)(void *context); /* It is called while the cluster still takes writes. */
    enum kv_err (*save_ap)(void *context); /* It is called once the role is read-only. */
    void *context;
};
/* Hands the cluster over if a standby asks for that. Call it between rounds. KV_OK: none asks. After any other result,
 * close the archiver and open it again at once, which tells the outcome or lets the cluster take writes again. */
enum kv_err handover_offer(struct archiver *a, const struct handover_ops *ops);

/* These are parts of archiver_open(). The first fails with KV_CONDITION unless the cluster is a primary, and makes it
 * read-only if a promotion has superseded it. The second withdraws an offer that an earlier process has left. */
enum kv_err handover_check_role(struct archiver *a, bool has_archive);
enum kv_err handover_withdraw(struct archiver *a);

/* Puts the later versions of a former primary above those that its successor may have given. */
enum kv_err handover_raise_versions(struct archive_link *l);
/* Waits a few seconds for the nodes to open or close their partitions, after a change of the cluster's role. */
enum kv_err handover_await_partitions(struct archive_link *l, bool are_open);
#endif
