#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/request/access/access_impl.h"
#include "server/request/reach.h"

/* A node that is cut off does not hear that a user was removed, so it trusts its copy of the table only for
 * access.trust_time after it was last in contact. Contact is with a majority of the nodes, which needs no partition,
 * or with a majority of partition 0, without which the table cannot change.
 *
 * A restart does not renew the trust. The file `access-contact` holds the wall time of a recent contact and its
 * XXH3-64. Without a readable file, the time counts from the start. */

static const char file_name[] = "access-contact", file_new[] = "access-contact.tmp";
constexpr size_t TIME_BYTES = 8;
constexpr size_t FILE_BYTES = 16;
constexpr uint64_t LOOK_MS = 100;
constexpr uint64_t SAVES_PER_TRUST_TIME = 30;
constexpr uint64_t PAUSE_S = 10;

static uint64_t wall_ms(const struct worker *w)
{
    return clock_believed_ms(&w->clock, env_now_ns(w->env), env_wall_ms(w->env));
}

void trust_open(struct access_state *a)
{
    const struct worker *w = a->w;
    struct disk *d = w->o.disk;
    struct disk_file file;
    uint8_t bytes[FILE_BYTES];
    size_t size = 0;
    uint64_t now_ns = env_now_ns(w->env), trust_ns = w->config->access_trust_time;
    a->trust.until_ns = now_ns + trust_ns;
    if (a->table.version == 0 || d->ops->open(d, file_name, false, &file) != KV_OK) return;
    enum kv_err err = d->ops->read(d, file, 0, bytes, sizeof bytes, &size);
    (void)d->ops->close(d, file);
    if (err != KV_OK || size != FILE_BYTES || le64_get(bytes + TIME_BYTES) != kv_hash64(kv_slice(bytes, TIME_BYTES), 0))
        return;
    uint64_t now_ms = env_wall_ms(w->env), contact_ms = le64_get(bytes);
    uint64_t absent_ms = now_ms > contact_ms ? now_ms - contact_ms : 0;
    a->trust.has_expired = absent_ms >= trust_ns / KV_MS(1);
    a->trust.until_ns = a->trust.has_expired ? now_ns : a->trust.until_ns - KV_MS(absent_ms);
    a->trust.saving_ms = contact_ms;
}

/* A failed write is not reported: it leaves an earlier time, which errs towards distrust. */
static void save_run(struct disk_request *q)
{
    struct access_state *a = container_of(q, struct access_state, trust.save);
    uint8_t bytes[FILE_BYTES];
    le64_put(bytes, a->trust.saving_ms);
    le64_put(bytes + TIME_BYTES, kv_hash64(kv_slice(bytes, TIME_BYTES), 0));
    (void)disk_replace(a->w->o.disk, file_name, file_new, kv_slice(bytes, sizeof bytes));
}

static void save_done(struct disk_request *q, enum kv_err)
{
    container_of(q, struct trust, save)->is_saving = false;
}

static void save(struct access_state *a, uint64_t now_ns)
{
    struct trust *t = &a->trust;
    struct worker *w = a->w;
    if (t->is_saving || now_ns < t->save_ns || a->table.version == 0 || w->poisoned || w->stopping) return;
    t->save_ns = now_ns + w->config->access_trust_time / SAVES_PER_TRUST_TIME;
    t->saving_ms = wall_ms(w);
    t->is_saving = true;
    t->save = (struct disk_request){.run = save_run, .done = save_done};
    w->o.disk->ops->work(w->o.disk, &t->save);
}

/* A peer sends its table before its first heartbeat, so the copy here is as new as that of each peer that is heard. */
static bool is_in_contact(const struct worker *w)
{
    const struct nodes_entry *n;
    uint32_t members = 0, heard = 0;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != nullptr; i++) {
        if (n->state == KV_NODE_REMOVED) continue;
        members++;
        heard += n->id == w->node_id || peer_latest_beat(w->peers, n->id) != nullptr;
    }
    return 2 * heard > members || (access_is_informed(w) && reach_has_majority(w, map_get(w, KV_PARTITION_SYSTEM)));
}

void trust_tick(struct access_state *a, uint64_t now_ns)
{
    struct trust *t = &a->trust;
    const struct worker *w = a->w;
    if (!t->has_expired && now_ns < t->look_ns + KV_MS(LOOK_MS)) return;
    /* After the process has stood still, its links seem up until they have had the time to fail. */
    if (t->look_ns != 0 && now_ns > t->look_ns + KV_SECONDS(PAUSE_S))
        t->doubt_ns = now_ns + w->config->raft_busy_max + 2 * w->config->raft_election;
    t->look_ns = now_ns;
    bool is_renewed = nodes_are_one(w) || (now_ns >= t->doubt_ns && is_in_contact(w));
    if (is_renewed) t->until_ns = now_ns + w->config->access_trust_time;
    if (!nodes_are_one(w) && (is_renewed || t->saving_ms == 0)) save(a, now_ns);
    if (t->has_expired == (now_ns >= t->until_ns)) return;
    t->has_expired = !t->has_expired;
    a->serial++;
    if (t->has_expired)
        JOURNAL(w->journal, admin, WARN, "rights-distrusted", "why=\"%s\" action=\"%s\"",
                "no majority for access.trust_time", "users of the cluster may use only AP keyspaces");
    else JOURNAL(w->journal, admin, INFO, "rights-trusted", "why=\"a majority is in reach\"");
}

bool access_is_distrusted(const struct worker *w)
{
    return w->access->trust.has_expired && !nodes_are_one(w);
}
