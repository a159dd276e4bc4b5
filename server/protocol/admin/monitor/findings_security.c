#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/protocol/admin/monitor/findings.h"
#include "server/protocol/admin/monitor/state.h"
#include "server/protocol/gateway/plain_clients.h"
#include "server/protocol/gateway/tls.h"

/* Doctor's checks of unencrypted clients, of the files that admit clients, and of rights that have ended or are in
 * doubt. */

constexpr uint64_t PLAIN_RECENT_MS = 300'000;

/* Returns how many clients are recent. As many as fit are named. */
static uint32_t append_plain_clients(const struct worker *w, char text[FINDING_TEXT_BYTES])
{
    constexpr char more[] = ", and more";
    struct plain_clients list;
    host_plain_clients(w->host, &list);
    uint32_t count = 0;
    for (; count < list.count; count++) {
        const struct plain_client *c = &list.at[count];
        uint64_t age_ms = (env_now_ns(w->env) - c->seen_ns) / KV_MS(1);
        if (age_ms > PLAIN_RECENT_MS) return count;
        char one[FINDING_TEXT_BYTES] = "";
        finding_append(one, "%s%s (%s", count == 0 ? ": " : ", ", c->peer.host, c->protocol);
        if (c->user[0] != '\0') finding_append(one, ", user %s", c->user);
        if (age_ms >= 1000) finding_append(one, ", %s ago", finding_duration(age_ms).text);
        if (count > 0 && strlen(text) + strlen(one) + sizeof more >= FINDING_TEXT_BYTES) break;
        finding_append(text, "%s)", one);
    }
    if (count < list.count || count == PLAIN_CLIENTS_MAX) finding_append(text, "%s", more);
    return count;
}

static void check_transition(const struct examination *e)
{
    uint32_t node = e->status->node;
    struct finding f = finding_of(FINDING_PLAIN_TEXT, "node", node);
    finding_append(f.text, "node %u has clients that use plain text", node);
    if (append_plain_clients(e->w, f.text) > 0) {
        finding_report(e, &f, "Move them to TLS, then look again", "kvctl doctor");
        return;
    }
    f.text[0] = '\0';
    uint64_t quiet_ms = e->status->uptime_ms < PLAIN_RECENT_MS ? e->status->uptime_ms : PLAIN_RECENT_MS;
    finding_append(f.text, "node %u accepts plain text, but no client has used it for %s", node,
                   finding_duration(quiet_ms).text);
    finding_report(e, &f, "Once no node has such clients, remove tls.allow_plain, and restart one node at a time",
                   "systemctl restart kvd");
}

static void check_lacking_tls(const struct examination *e)
{
    const struct worker *w = e->w;
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != nullptr; i++) {
        if ((transport_set_at(w, n->id) >> TRANSPORT_MUTUAL_TLS & 1) == 0) continue;
        struct finding f = finding_of(FINDING_PLAIN_TEXT, "node", w->node_id);
        finding_append(f.text, "node %u serves only plain text, while node %u serves TLS", w->node_id, n->id);
        finding_report(e, &f, "Give it tls.cert and tls.key, and tls.allow_plain while clients move. Then restart it",
                       "systemctl restart kvd");
        return;
    }
}

static void check_confirmations(const struct examination *e)
{
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(e->w, i)) != nullptr; i++) {
        uint64_t waited_ns = access_unconfirmed_ns(e->w, n->id);
        bool is_due = waited_ns > KV_MS(FINDING_GRACE_MS) || !peer_is_heard(e->w->peers, n->id);
        if (waited_ns == 0 || !is_due) continue;
        struct finding f = finding_of(FINDING_RIGHTS_UNCONFIRMED, "node", n->id);
        finding_append(f.text, "node %u has not confirmed that a user, password, key or right ended %s ago", n->id,
                       finding_duration(waited_ns / KV_MS(1)).text);
        finding_report(e, &f, "If it runs, it may still honour them. Reconnect it or stop it. See who reaches it",
                       "kvctl status");
    }
}

static void check_trust(const struct examination *e)
{
    if (!access_is_distrusted(e->w)) return;
    struct finding f = finding_of(FINDING_RIGHTS_DISTRUSTED, "node", e->status->node);
    finding_append(f.text,
                   "node %u has reached no majority for over %s, so it lets the cluster's users use only AP keyspaces",
                   e->status->node, finding_duration(e->w->config->access_trust_time / KV_MS(1)).text);
    finding_report(e, &f, "Reconnect it, or start the other nodes. See who is up", "kvctl status");
}

static void check_authorities(const struct examination *e)
{
    struct tls_authorities a = tls_authorities(e->w->o.tls);
    uint64_t first_ms = a.first_expiry_s * 1000, now_ms = monitor_time_ms(e->w);
    if (first_ms == 0 || first_ms > now_ms + e->w->config->doctor_certificate / KV_MS(1)) return;
    bool is_over = first_ms <= now_ms, are_all_over = a.last_expiry_s * 1000 <= now_ms;
    struct finding f =
        finding_of(are_all_over ? FINDING_CLIENT_CA_EXPIRED : FINDING_CLIENT_CA_EXPIRING, "node", e->status->node);
    finding_append(f.text,
                   is_over ? "an authority in tls.client_ca of node %u expired %s ago, so its clients are refused"
                           : "an authority in tls.client_ca of node %u expires in %s, which will shut its clients out",
                   e->status->node, finding_duration(is_over ? now_ms - first_ms : first_ms - now_ms).text);
    finding_append(f.advice, "Renew it in %s, or remove it once no client needs it. ", e->w->config->tls_client_ca);
    finding_report(e, &f, "The node reads the file within seconds, or at once on SIGHUP", "systemctl reload kvd");
}

static void check_refused_files(const struct examination *e)
{
    if (e->status->refused_file == nullptr) return;
    const struct refusals *refusals = e->w->o.refusals;
    size_t first = 0;
    while (refusals->why[first][0] == '\0') first++;
    assert(first < RELOADED_COUNT);
    struct finding f = finding_of(FINDING_FILE_REFUSED, "node", e->status->node);
    finding_append(f.text, "node %u has refused a changed file, so its next start could fail: %s", e->status->node,
                   refusals->why[first]);
    finding_report(e, &f, "Correct the file before the node stops. It is read within seconds, or at once on SIGHUP",
                   "systemctl reload kvd");
}

void findings_of_security(const struct examination *e)
{
    const struct config *c = e->w->config;
    if (c->tls_allow_plain) check_transition(e);
    else if (c->tls_cert[0] == '\0' && nodes_takes_clients(e->w)) check_lacking_tls(e);
    check_authorities(e);
    check_refused_files(e);
    check_confirmations(e);
    check_trust(e);
}
