#include <ctype.h>

#include "client/base/host.h"
#include "server/cluster/client_address.h"
#include "server/core/address.h"
#include "server/protocol/admin/monitor/findings.h"
#include "server/protocol/sentinel/sentinel.h"

/* Doctor's checks of the master names and the addresses that this node gives to Sentinel and cluster clients. */

/* A client has chosen the name, so only plain characters reach a terminal. */
static void append_name(char text[FINDING_TEXT_BYTES], struct kv_slice name)
{
    enum { SHOWN_BYTES_MAX = 48 };
    finding_append(text, "'");
    for (size_t i = 0; i < name.size && i < SHOWN_BYTES_MAX; i++)
        finding_append(text, "%c", name.data[i] < 0x80 && isgraph(name.data[i]) ? name.data[i] : '?');
    finding_append(text, "%s'", name.size > SHOWN_BYTES_MAX ? ".." : "");
}

static void check_master_names(const struct examination *e)
{
    struct name_list refused;
    names_refused(e->w, &refused);
    if (refused.count == 0) return;
    struct finding f = finding_of(FINDING_MASTER_NAME_UNKNOWN, "node", e->status->node);
    finding_append(f.text, "Sentinel clients have asked node %u in vain for the master ", e->status->node);
    for (uint32_t i = 0; i < refused.count; i++) {
        if (i > 0) finding_append(f.text, ", ");
        append_name(f.text, refused.at[i]);
    }
    finding_report(e, &f, "Correct their settings, or add the name with kvctl sentinel set. See the names",
                   "kvctl sentinel list");
}

/* Returns another node that announces the same Redis address as `self`, or 0. */
static uint32_t node_with_same_address(const struct worker *w, const struct nodes_entry *self)
{
    struct client_address own = client_address_of(w, self);
    const struct nodes_entry *n;
    for (uint32_t i = 0; own.resp != 0 && (n = nodes_at(w, i)) != nullptr; i++) {
        if (n == self || !master_can_serve(w, n->id)) continue;
        struct client_address other = client_address_of(w, n);
        if (other.resp == own.resp && strcmp(kv_host_name(other.host), kv_host_name(own.host)) == 0) return n->id;
    }
    return 0;
}

static void check_client_address(const struct examination *e)
{
    const struct worker *w = e->w;
    const struct nodes_entry *self = nodes_find(w, w->node_id);
    if (self == nullptr) return;
    struct client_address own = client_address_of(w, self);
    const struct address_check *check = sentinel_address_check(w);
    uint32_t twin = node_with_same_address(w, self);
    struct finding f = finding_of(FINDING_CLIENT_ADDRESS, "node", self->id);
    if (check->fault != nullptr) {
        finding_append(f.text, "node %u sends Redis clients to %s, port %u: %s", self->id, own.host, check->faulty_port,
                       check->fault);
        finding_append(f.advice, "Forward that port to the node, or correct its resp.advertise settings");
    } else if (twin != 0) {
        finding_append(f.text, "nodes %u and %u both send Redis clients to %s, port %u", self->id, twin, own.host,
                       own.resp);
        finding_append(f.advice, "Give each node its own resp.advertise or resp.advertise_port");
    } else if (!master_is_reachable(w) && sentinel_was_asked(w)) {
        finding_append(f.text, "node %u has Sentinel clients, but serves Redis only on %s, so no node names it",
                       self->id, w->config->resp_host);
        finding_append(f.advice, "Set resp.host to an address that clients can reach");
    } else {
        return;
    }
    finding_report(e, &f, ", and restart it", "systemctl restart kvd");
}

void findings_of_discovery(const struct examination *e)
{
    check_master_names(e);
    check_client_address(e);
}
