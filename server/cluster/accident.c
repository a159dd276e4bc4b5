#include "server/cluster/accident.h"

#include "client/base/host.h"
#include "server/cluster/lineage.h"
#include "server/cluster/nodes.h"
#include "server/core/address.h"
#include "server/net/peer_impl.h"

/* A peer dials every 150 ms, or every 1150 ms after a refusal. It resolves a name at most once a second. */
enum { LISTEN_LOCAL_MS = 300, LISTEN_MS = 1500, DISPUTED_MS = 5000, YOUNG_MS = 10000 };

void accident_open(struct worker *w)
{
    w->lineage->is_first_start = store_is_unused(w->store);
}

void accident_refused(struct worker *w, const char *refusal, const struct env_addr *from)
{
    struct lineage *l = w->lineage;
    if (!nodes_are_one(w) || w->stopping || strstr(refusal, PEER_MEMBER_EXPECTED) == NULL) return;
    uint64_t now_ns = env_now_ns(w->env);
    bool is_news = now_ns >= l->disputed_until_ns;
    l->disputed_until_ns = now_ns + KV_MS(DISPUTED_MS);
    if (is_news)
        JOURNAL(w->journal, main, ERROR, "founded-by-accident", "data=\"%s\" peer=%s why=\"%s\" next=\"%s\"",
                w->config->node_data, from->host, "another cluster expects one of its nodes at this address",
                "move the directory away and run kvctl node replace, or remove this node from that cluster");
    if (!l->is_first_start || now_ns - w->started_ns > KV_MS(YOUNG_MS) || w->o.stop_wanted == NULL) return;
    enum kv_err err = disk_replace(w->o.disk, ACCIDENT_FILE, ACCIDENT_FILE ".tmp", kv_str(from->host));
    if (err != KV_OK) JOURNAL(w->journal, main, WARN, "accident-unsaved", "err=%s", kv_err_name(err));
    w->o.stop_wanted(w->o.context);
}

const char *accident_doubt(const struct worker *w)
{
    if (!nodes_are_one(w)) return NULL;
    uint64_t now_ns = env_now_ns(w->env);
    if (now_ns < w->lineage->disputed_until_ns) return "another cluster expects one of its nodes at this address";
    bool is_local = kv_host_kind(kv_str(address_advertised(w->config).host)) == KV_HOST_LOOPBACK;
    uint64_t listen_ms = !is_local ? LISTEN_MS : w->lineage->is_first_start ? LISTEN_LOCAL_MS : 0;
    return now_ns - w->started_ns < KV_MS(listen_ms) ? "the node has just started, and listens for former peers" : NULL;
}
