#include "server/request/patience.h"

#include "client/wire/message.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/request/state.h"

enum {
    RECOVERY_MS = 4000, /* This covers the longest time to live of a lock, and its recovery. */
    DEADLINES_MAX = 5,
    ELECTIONS_MAX = 30
};

/* Input may be handled before the first tick after a pause, so every function of this file checks for one. */
static void look_for_pause(struct worker *w, uint64_t now_ns)
{
    struct node_patience *s = &w->routing->patience;
    if (now_ns > s->looked_ns + w->config->raft_election) s->resumed_ns = s->disturbed_ns = now_ns;
    s->looked_ns = now_ns;
}

void patience_tick(struct worker *w, uint64_t now_ns)
{
    struct node_patience *s = &w->routing->patience;
    uint32_t link_count = peer_connected_count(w->peers);
    look_for_pause(w, now_ns);
    if (link_count < s->link_count) s->disturbed_ns = now_ns;
    s->link_count = link_count;
}

/* Lag counts once it has lasted long enough for an election. */
void patience_note_lag(struct worker *w, uint64_t lag_ns, uint64_t now_ns)
{
    struct node_patience *s = &w->routing->patience;
    s->lag_ns = lag_ns + (now_ns <= s->lag_noted_ns + w->config->raft_election ? s->lag_ns : 0);
    s->lag_noted_ns = now_ns;
    if (s->lag_ns >= w->config->raft_election) s->disturbed_ns = now_ns;
}

static bool is_remembered(const struct worker *w, uint64_t since_ns, uint64_t now_ns)
{
    return since_ns != 0 && now_ns + w->config->resp_deadline < since_ns + KV_MS(KV_REPEAT_MS_MAX);
}

bool patience_was_paused(struct worker *w, uint64_t since_ns)
{
    const struct node_patience *s = &w->routing->patience;
    uint64_t now_ns = env_now_ns(w->env);
    look_for_pause(w, now_ns);
    return is_remembered(w, since_ns, now_ns) && s->resumed_ns > since_ns &&
           now_ns < s->resumed_ns + w->config->resp_deadline;
}

bool patience_lasts(struct worker *w, const struct partition *p, uint64_t since_ns)
{
    struct node_patience *s = &w->routing->patience;
    uint64_t now_ns = env_now_ns(w->env);
    if (!is_remembered(w, since_ns, now_ns) || w->poisoned || peers_shun(w->peers)) return false;
    bool has_majority = p != NULL ? reach_has_majority(w, p) : reach_state(w) == REACH_IN_TOUCH;
    if (!has_majority && reach_state(w) == REACH_CUT_OFF) return false;
    if (patience_was_paused(w, since_ns)) return true;
    uint64_t waited_ns = now_ns - (s->resumed_ns > since_ns ? s->resumed_ns : since_ns);
    if (waited_ns > DEADLINES_MAX * w->config->resp_deadline && waited_ns > ELECTIONS_MAX * w->config->raft_election)
        return false;
    if (!has_majority) return reach_state(w) == REACH_OUT_OF_TOUCH; /* (2) */
    if (p != NULL && !map_is_led(w, p)) s->disturbed_ns = now_ns;   /* (3) */
    return s->disturbed_ns != 0 && now_ns < s->disturbed_ns + KV_MS(RECOVERY_MS);
}
