#include "server/cluster/keyspaces.h"
#include "server/cluster/seats.h"
#include "server/group/group.h"
#include "server/group/rest.h"
#include "server/net/peer_codec.h"
#include "server/net/siblings.h"

/* Announces local replicas: leaders send their descriptors to all nodes, and every worker reports to worker 0. */

enum { TELL_MAX = 256 }; /* descriptors a tick, to each node */

void map_tell(struct group *g)
{
    if (!group_leads(g)) return;
    g->is_to_tell = g->w->replicas->is_telling = true;
}

void map_tell_again(struct worker *w)
{
    uint32_t cursor = 0;
    uint64_t id;
    void *v;
    while (kv_map_next(&w->groups, &cursor, &id, &v)) map_tell(v);
}

bool group_is_confirmed(const struct group *g)
{
    return g->w->resumed_ns == 0 || raft_led_beyond(g->raft, g->w->resumed_ns);
}

/* An unconfirmed leader announces too: it may well lead, and nobody else would tell of its new members. */
static void tell(struct group *g, struct kv_buf *bytes)
{
    kv_buf_clear(bytes);
    struct descriptor d = g->descriptor;
    d.list = kv_slice(NULL, 0);
    descriptor_encode(&d, bytes);
    if (bytes->failed) return; /* short of memory: again with the next change */
    struct peer_told told = {kv_buf_slice(bytes), raft_term_now(g->raft), !group_is_confirmed(g)};
    peers_send_descriptor(g->w->peers, &told);
    g->is_to_confirm = told.is_unconfirmed;
    if (g->is_to_confirm) g->w->replicas->is_telling = true;
    else map_vouch(g->w, g->id);
}

/* It announces again once it is confirmed. */
static void await_quorum(struct group *g)
{
    if (!group_leads(g)) {
        g->is_to_confirm = false;
    } else if (group_is_confirmed(g)) {
        g->is_to_tell = true;
    } else {
        rest_wake(g);
        g->w->replicas->is_telling = true;
    }
}

void map_tick(struct worker *w, uint64_t now_ns)
{
    map_note_absence(w, now_ns);
    if (now_ns - w->replicas->told_ns > KV_SECONDS(MAP_TELL_AGAIN_S)) { /* a full link drops what it is told */
        w->replicas->told_ns = now_ns;
        map_tell_again(w);
    }
    if (!w->replicas->is_telling || w->poisoned) return;
    struct kv_buf bytes = {0};
    uint32_t cursor = 0, told = 0;
    uint64_t id;
    void *v;
    w->replicas->is_telling = false;
    while (kv_map_next(&w->groups, &cursor, &id, &v)) {
        struct group *g = v;
        if (g->is_to_confirm) await_quorum(g);
        if (!g->is_to_tell) continue;
        if (told == TELL_MAX) {
            w->replicas->is_telling = true;
            break;
        }
        if (group_leads(g) && !group_descriptor_is_durable(g)) { /* in a moment */
            w->replicas->is_telling = true;
            continue;
        }
        g->is_to_tell = false;
        if (!group_leads(g)) continue;
        if (g->id == KV_PARTITION_SYSTEM) keyspaces_tell(w, 0);
        tell(g, &bytes);
        told++;
    }
    kv_buf_free(&bytes);
}

/* ---- a sibling's ---- */

static void say(struct worker *w, const struct seat *seat, const struct descriptor *d)
{
    struct kv_buf bytes = {0};
    if (d != NULL) {
        struct descriptor plain = *d;
        plain.list = kv_slice(NULL, 0); /* as map_tell() */
        descriptor_encode(&plain, &bytes);
    }
    siblings_say_seat(w, seat, sizeof *seat, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
}

/* Learners are behind, and who was removed falls behind. */
static bool is_voter(const struct group *g)
{
    for (uint32_t i = 0; i < g->descriptor.replica_count; i++)
        if (g->descriptor.replicas[i].id == g->replica) return g->descriptor.replicas[i].role != DESCRIPTOR_LEARNER;
    return false;
}

void seats_tell(struct group *g)
{
    struct worker *w = g->w;
    struct seat_told *t = &g->seat_told;
    if (siblings_is_face(w)) return;
    struct seat_told now = {.is_told = true,
                            .leads = group_leads(g),
                            .is_stranded = group_is_out_of_touch(g, env_now_ns(w->env)),
                            .serves = !g->installing && !g->rowless && is_voter(g),
                            .is_lasting = group_descriptor_is_checkpointed(g),
                            .leader = group_leader_node(g),
                            .range_epoch = g->descriptor.range_epoch,
                            .conf_epoch = g->descriptor.conf_epoch,
                            .term = raft_term_now(g->raft)};
    bool is_old = t->is_told && t->leads == now.leads && t->is_stranded == now.is_stranded && t->serves == now.serves && t->is_lasting == now.is_lasting &&
                  t->leader == now.leader && t->range_epoch == now.range_epoch && t->conf_epoch == now.conf_epoch && t->term == now.term;
    if (is_old) return;
    *t = now;
    struct seat seat = {.group = g->id,
                        .replica = g->replica,
                        .state = SEAT_LIVE,
                        .leads = now.leads,
                        .is_stranded = now.is_stranded,
                        .serves = now.serves,
                        .is_lasting = now.is_lasting,
                        .leader = now.leader,
                        .term = now.term,
                        .range_epoch = now.range_epoch,
                        .conf_epoch = now.conf_epoch,
                        .from = g->descriptor.from,
                        .to = g->descriptor.to};
    /* A replica keeps its own removal to itself. Worker 0 would end it, while the others may still need its vote. */
    bool is_member = group_node_of(g, g->replica) != 0;
    say(w, &seat, is_member ? &g->descriptor : NULL);
}

static void tell_stored(struct worker *w, uint32_t group)
{
    struct store_group sg;
    struct descriptor d;
    if (!store_group_get(w->store, group, &sg)) return;
    struct seat seat = {.group = group, .replica = sg.replica, .state = SEAT_GONE};
    if (sg.state != CHECKPOINT_GROUP_TOMBSTONE) {
        seat.state = SEAT_CLOSED;
        if (descriptor_decode(sg.descriptor, &d) == KV_OK) {
            seat.range_epoch = d.range_epoch;
            seat.from = d.from;
            seat.to = d.to;
        }
    }
    say(w, &seat, NULL);
}

void seats_tell_gone(struct worker *w, uint32_t group)
{
    if (!siblings_is_face(w)) tell_stored(w, group);
}

void seats_tell_all(struct worker *w)
{
    uint32_t cursor = 0, id;
    if (siblings_is_face(w)) return;
    while (store_group_next_known(w->store, &cursor, &id)) {
        struct group *g = worker_group(w, id);
        if (g != NULL) seats_tell(g);
        else tell_stored(w, id);
    }
}
