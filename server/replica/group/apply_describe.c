#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/commands/transitions.h"
#include "server/replica/group/apply.h"

/* Entries that change the descriptor. A DESCRIBE takes effect only if it follows from the applied one. */
enum { MEMBERS_TEXT_BYTES = 32 * DESCRIPTOR_REPLICAS_MAX };

void apply_store_descriptor(struct group *g, const struct descriptor *d)
{
    assert(d->id == g->id);
    assert(d->range_epoch == g->descriptor.range_epoch && d->conf_epoch == g->descriptor.conf_epoch);
    struct kv_buf bytes = {0};
    descriptor_encode(d, &bytes);
    if (bytes.failed) abort(); /* mid-apply: the log replays it exactly */
    store_describe(g->w->store, g->id, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
}

static const char *role_suffix(enum descriptor_role role)
{
    switch (role) {
    case DESCRIPTOR_VOTER: return "";
    case DESCRIPTOR_LEARNER: return ":learner";
    case DESCRIPTOR_VOTER_INCOMING: return ":incoming";
    case DESCRIPTOR_VOTER_OUTGOING: return ":outgoing";
    }
    return "";
}

/* Who is in it, for the journal: `replica@node`, and what it is, if no voter of both configurations. */
static void members_text(const struct descriptor *d, char out[MEMBERS_TEXT_BYTES])
{
    size_t used = 0;
    for (uint32_t i = 0; i < d->replica_count; i++) {
        const struct descriptor_replica *r = &d->replicas[i];
        used += (size_t)snprintf(out + used, MEMBERS_TEXT_BYTES - used, "%s%u@%u%s", i > 0 ? " " : "", r->id, r->node,
                                 r->id == d->demoted ? ":demoted" : role_suffix(r->role));
        assert(used < MEMBERS_TEXT_BYTES);
    }
}

void apply_describe(struct applying *a)
{
    struct group *g = a->g;
    struct descriptor d;
    g->due_ns = 0; /* of the members before */
    if (!transition_describe(&g->descriptor, a->command, &d) || group_describe(g, &d) != KV_OK) {
        raft_conf_applied(g->raft, &g->conf); /* refused alike everywhere: the old one stays */
        return;
    }
    if (!MUTANT(conf_half_applied)) conf_from_descriptor(&d, &g->conf);
    group_members_reset(g);
    apply_store_descriptor(g, &d);
    raft_conf_applied(g->raft, &g->conf); /* the log remembers that it is committed */
    if (d.replica_count == 1)
        store_checkpoint(g->w->store, NULL); /* whom it succeeds may wait for that (leave_waits()) */
    map_tell(g);
    g->described = a->index;
    char members[MEMBERS_TEXT_BYTES];
    members_text(&d, members);
    JOURNAL(g->w->journal, raft, INFO, "descriptor", "group=%u conf_epoch=%u replicas=%u joint=%d members=\"%s\"",
            g->id, d.conf_epoch, d.replica_count, descriptor_is_joint(&d), members);
}
