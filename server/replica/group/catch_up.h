#ifndef SERVER_GROUP_CATCH_UP_H
#define SERVER_GROUP_CATCH_UP_H
#include "raft/raft.h"

/* What "caught up" means. A count of entries says nothing, because an entry has ten bytes or ten megabytes.
 *
 * (1) To its leader, a follower is caught up while it has all that was committed one to two seconds ago: `due`.
 * (2) A voter finds itself behind from the moment that it hears a leader after a start or a broken link, or installs a
 *     snapshot, until it has applied what that leader has committed. Without a leader it concludes nothing. */
enum catch_up_state {
    CATCH_UP_UNSURE, /* it may have missed entries, and has heard no leader since */
    CATCH_UP_CURRENT,
    CATCH_UP_ASKING, /* behind, and does not know by how much: a heartbeat does not tell */
    CATCH_UP_CHASING /* behind until it has applied `target` */
};
struct catch_up {
    enum catch_up_state state;
    uint64_t target, heard; /* the leader's commit index, when this round began and now */
    uint64_t round_ns;      /* when it began, or the leader was last asked */
    uint64_t due, sampled, sampled_ns;
};

struct group;
void catch_up_open(struct group *g, bool is_fresh);
void catch_up_close(struct group *g);
void catch_up_look(struct group *g, uint64_t now_ns);
void catch_up_link_closed(struct group *g, uint32_t node);
/* These two only matter unless it is CURRENT. */
void catch_up_stepped(struct group *g, const struct raft_msg *m);
void catch_up_learn(struct group *g, uint64_t leader_commit);

static inline bool catch_up_is_behind(const struct catch_up *c)
{
    return c->state == CATCH_UP_ASKING || c->state == CATCH_UP_CHASING;
}
#endif
