#include "server/cluster/accident.h"

#include "client/base/host.h"
#include "server/cluster/lineage.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/core/address.h"

/* A peer dials every 150 ms, or every 1150 ms after a refusal. It resolves a name at most once a second. */
enum { LISTEN_LOCAL_MS = 300, LISTEN_MS = 1500, DISPUTED_MS = 5000, YOUNG_MS = 60000, REPORT_MS = 60000 };

static const char file_name[] = "founded-by-accident", file_new[] = "founded-by-accident.tmp";
static const char proof_name[] = "older-copy", proof_new[] = "older-copy.tmp";

/* Removed nodes stay in the list. It may lag behind partition 0 just after a start, so this is asked each time. */
static bool is_outgrown(const struct worker *w)
{
    return w->lineage->has_had_peers && w->members->count == 1;
}

void accident_outgrown(struct worker *w, const char *evidence)
{
    w->lineage->has_had_peers = true;
    if (!is_outgrown(w)) return;
    JOURNAL(w->journal, main, ERROR, "older-copy", "data=\"%s\" serving=no why=\"%s, but %s\" next=\"%s\"",
            w->config->node_data, "this directory has never had a peer", evidence,
            "start the node's latest directory, or kvctl node replace; to keep this one, see docs/guide/recovery.md");
}

static bool has_file(const struct worker *w, const char *name)
{
    struct disk *d = w->o.disk;
    struct disk_file f;
    if (d->ops->open(d, name, false, &f) != KV_OK) return false;
    (void)d->ops->close(d, f);
    return true;
}

static void remember(struct worker *w, const char *name, const char *temporary, const struct env_addr *from)
{
    enum kv_err err = disk_replace(w->o.disk, name, temporary, kv_str(from->host));
    if (err != KV_OK) JOURNAL(w->journal, main, WARN, "accident-unsaved", "err=%s", kv_err_name(err));
}

void accident_open(struct worker *w)
{
    struct lineage *l = w->lineage;
    l->is_first_start = store_is_unused(w->store);
    if (w->config->node_count > 1) accident_outgrown(w, "cluster.nodes lists other nodes");
    if (has_file(w, proof_name)) accident_outgrown(w, "its file older-copy says that a former peer has called");
    if (!nodes_are_one(w) || !has_file(w, file_name)) return;
    l->is_suspect = true;
    l->disputed_until_ns = env_now_ns(w->env) + KV_MS(DISPUTED_MS);
}

/* A refusal has no field for PEER_MEMBER_EXPECTED. Released nodes append it to the text, so it is a wire format. */
void accident_refused(struct worker *w, const char *refusal, const struct env_addr *from)
{
    struct lineage *l = w->lineage;
    if (strstr(refusal, PEER_MEMBER_EXPECTED) == NULL || !nodes_are_one(w) || w->stopping) return;
    uint64_t now_ns = env_now_ns(w->env);
    if (!l->is_suspect && l->is_first_start && now_ns - w->started_ns <= KV_MS(YOUNG_MS)) {
        l->is_suspect = true;
        remember(w, file_name, file_new, from);
    }
    if (l->is_suspect) l->disputed_until_ns = now_ns + KV_MS(DISPUTED_MS);
    if (now_ns < l->report_ns) return;
    l->report_ns = now_ns + KV_MS(REPORT_MS);
    JOURNAL(w->journal, main, ERROR, "founded-by-accident", "data=\"%s\" peer=%s serving=%s why=\"%s\" next=\"%s\"",
            w->config->node_data, from->host, accident_is_disputed(w) ? "no" : "yes", ACCIDENT_TEXT,
            "move the directory away and run kvctl node replace, or remove this node from that cluster");
}

void accident_proven(struct worker *w, const struct env_addr *from)
{
    if (w->lineage->is_proven || w->stopping) return;
    w->lineage->is_proven = true;
    accident_outgrown(w, "a former peer of this node has called");
    remember(w, proof_name, proof_new, from);
}

bool accident_is_disputed(const struct worker *w)
{
    const struct lineage *l = w->lineage;
    if (l == NULL) return false;
    return is_outgrown(w) || (l->is_suspect && env_now_ns(w->env) < l->disputed_until_ns && nodes_are_one(w));
}

const char *accident_doubt(const struct worker *w)
{
    if (accident_is_disputed(w)) return ACCIDENT_TEXT;
    if (!w->lineage->is_first_start || !nodes_are_one(w)) return NULL;
    bool is_local = kv_host_kind(kv_str(address_advertised(w->config).host)) == KV_HOST_LOOPBACK;
    bool is_listening = env_now_ns(w->env) - w->started_ns < KV_MS(is_local ? LISTEN_LOCAL_MS : LISTEN_MS);
    return is_listening ? "the node has just started, and listens for former peers" : NULL;
}
