#include "server/cluster/accident.h"

#include "client/base/host.h"
#include "server/cluster/lineage.h"
#include "server/cluster/nodes.h"
#include "server/core/address.h"
#include "server/net/peer_impl.h"

/* A peer dials every 150 ms, or every 1150 ms after a refusal. It resolves a name at most once a second. */
enum { LISTEN_LOCAL_MS = 300, LISTEN_MS = 1500, DISPUTED_MS = 5000, YOUNG_MS = 60000, REPORT_MS = 60000 };

static const char file_name[] = "founded-by-accident", file_new[] = "founded-by-accident.tmp";

void accident_open(struct worker *w)
{
    struct lineage *l = w->lineage;
    struct disk *d = w->o.disk;
    struct disk_file f;
    l->is_first_start = store_is_unused(w->store);
    if (!nodes_are_one(w) || d->ops->open(d, file_name, false, &f) != KV_OK) return;
    (void)d->ops->close(d, f);
    l->is_suspect = true;
    l->disputed_until_ns = env_now_ns(w->env) + KV_MS(DISPUTED_MS);
}

static void called(struct worker *w, const struct env_addr *from, bool is_proven)
{
    struct lineage *l = w->lineage;
    if (!nodes_are_one(w) || w->stopping) return;
    uint64_t now_ns = env_now_ns(w->env);
    if (!l->is_suspect && (is_proven || (l->is_first_start && now_ns - w->started_ns <= KV_MS(YOUNG_MS)))) {
        l->is_suspect = true;
        enum kv_err err = disk_replace(w->o.disk, file_name, file_new, kv_str(from->host));
        if (err != KV_OK) JOURNAL(w->journal, main, WARN, "accident-unsaved", "err=%s", kv_err_name(err));
    }
    if (l->is_suspect) l->disputed_until_ns = now_ns + KV_MS(DISPUTED_MS);
    if (now_ns < l->report_ns) return;
    l->report_ns = now_ns + KV_MS(REPORT_MS);
    JOURNAL(w->journal, main, ERROR, "founded-by-accident", "data=\"%s\" peer=%s serving=%s why=\"%s\" next=\"%s\"",
            w->config->node_data, from->host, l->is_suspect ? "no" : "yes", ACCIDENT_TEXT,
            "move the directory away and run kvctl node replace, or remove this node from that cluster");
}

void accident_refused(struct worker *w, const char *refusal, const struct env_addr *from)
{
    if (strstr(refusal, PEER_MEMBER_EXPECTED) != NULL) called(w, from, false);
}

void accident_proven(struct worker *w, const struct env_addr *from)
{
    called(w, from, true);
}

bool accident_is_disputed(const struct worker *w)
{
    const struct lineage *l = w->lineage;
    return l != NULL && l->is_suspect && env_now_ns(w->env) < l->disputed_until_ns && nodes_are_one(w);
}

const char *accident_doubt(const struct worker *w)
{
    if (accident_is_disputed(w)) return ACCIDENT_TEXT;
    if (!w->lineage->is_first_start || !nodes_are_one(w)) return NULL;
    bool is_local = kv_host_kind(kv_str(address_advertised(w->config).host)) == KV_HOST_LOOPBACK;
    bool is_listening = env_now_ns(w->env) - w->started_ns < KV_MS(is_local ? LISTEN_LOCAL_MS : LISTEN_MS);
    return is_listening ? "the node has just started, and listens for former peers" : NULL;
}
