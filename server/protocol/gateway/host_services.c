#include <stdio.h>

#include "client/base/text.h"
#include "server/cluster/cluster_face.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/owners.h"
#include "server/commands/catalog/restore_record.h"
#include "server/commands/entry_rules.h"
#include "server/core/feature.h"
#include "server/protocol/gateway/auth.h"
#include "server/protocol/gateway/host_impl.h"
#include "server/request/state.h"

static bool config_next_visible(void *node, uint32_t *cursor, const char **name, char value[GATE_SETTING_BYTES])
{
    struct worker *w = node;
    if (!config_next(w->config, cursor, name, value)) return false;
    if (strcmp(*name, "resp.password") == 0 || strcmp(*name, "cluster.token") == 0) value[0] = '\0';
    static_assert(JOURNAL_TEXT_BYTES <= GATE_SETTING_BYTES && CONFIG_VALUE_BYTES <= GATE_SETTING_BYTES);
    if (strcmp(*name, "log.level") == 0) journal_text(w->journal, value); /* it changes at run time */
    uint64_t slow_ns = w->host->traffic.slow_ns;
    if (strcmp(*name, "slowlog.threshold") == 0 && slow_ns != w->config->slowlog_threshold)
        (void)snprintf(value, GATE_SETTING_BYTES, slow_ns == UINT64_MAX ? "off" : "%.15gms", (double)slow_ns / 1e6);
    return true;
}

static enum kv_err config_change(void *node, struct kv_slice name, struct kv_slice value, const char **why)
{
    struct worker *w = node;
    char text[CONFIG_TEXT_BYTES];
    bool is_threshold = kv_slice_eq(name, kv_str("slowlog.threshold"));
    if (!is_threshold && !kv_slice_eq(name, kv_str("log.level"))) {
        *why = "it is read at start";
        return KV_BAD_ARGUMENT;
    }
    *why = is_threshold ? "expected a duration such as 10ms, or off"
                        : "expected levels such as info, or raft=debug,peer=warn";
    if (value.size >= sizeof text) return KV_TOO_BIG;
    memcpy(text, value.data, value.size);
    text[value.size] = '\0';
    if (is_threshold) {
        if (strcmp(text, "off") == 0) w->host->traffic.slow_ns = UINT64_MAX;
        else if (!kv_parse_duration(text, &w->host->traffic.slow_ns)) return KV_BAD_ARGUMENT;
        return KV_OK;
    }
    return journal_set(w->journal, text, &(const char *){0}); /* its reason would point into `text` */
}

static void connections(void *node, const char *name, bool (*each)(void *, struct gate *), void *context)
{
    host_each(((struct worker *)node)->host, name, each, context);
}

static void kill_conn(void *node, struct gate *g)
{
    (void)node;
    g->closing = true;
    host_touch(g);
}

static bool auth_required(void *node)
{
    return access_needs_password(node);
}

static bool has_passwords(void *node)
{
    return access_may_have_passwords(node);
}

static bool authorize(struct gate *g, const struct access_demand *demands, uint32_t count, struct kv_reply *refusal)
{
    return access_admit(host_worker(g), &g->caller, &g->peer, demands, count, refusal);
}

static bool user_is_current(void *node, struct kv_slice user, uint64_t mark)
{
    struct access_login login;
    if (mark == 0) return !access_needs_password(node); /* anonymous */
    return access_account(node, user, &login) && access_login_accepts(&login, mark);
}

static uint32_t followers_of(void *node, uint32_t keyspace)
{
    return owners_followers(node, keyspace);
}

static void checkpoint(void *node)
{
    struct worker *w = node;
    store_checkpoint(w->store, NULL);
    worker_turn(w);
}

static uint64_t checkpoint_ms(void *node)
{
    return ((const struct worker *)node)->checkpoint_ms;
}

static uint32_t keyspace_named(void *node, struct kv_slice name)
{
    const struct kv_keyspace *k = keyspaces_named(node, name);
    return k == NULL || keyspace_is_hidden(k) ? 0 : kv_keyspace_first_id(k);
}

static const struct kv_keyspace *settings(void *node, uint32_t id, uint32_t number)
{
    return number != 0 ? keyspaces_of_database(node, number) : keyspaces_current(node, id);
}

static const struct kv_keyspace *ap_keyspace(void *node, uint32_t id)
{
    const struct kv_keyspace *k = keyspaces_current(node, id);
    return k != nullptr && k->mode == KV_MODE_AP ? k : nullptr;
}

static bool has_transactions(void *node, uint32_t keyspace)
{
    const struct kv_keyspace *k = keyspaces_current(node, keyspace);
    return k == NULL || k->mode != KV_MODE_AP;
}

static uint32_t database(void *node, uint32_t number)
{
    const struct worker *w = node;
    const struct kv_keyspace *k = keyspaces_of_database(w, number);
    return k != NULL && (keyspaces_trust_numbers(w) || kv_is_plain_database(k)) ? kv_keyspace_first_id(k) : 0;
}

static uint32_t database_of(void *node, uint32_t keyspace)
{
    return keyspaces_database(node, keyspaces_current_id(node, keyspace));
}

void host_services_init(struct host *h)
{
    struct worker *w = h->w;
    h->traffic.slow_ns = w->config->slowlog_threshold;
    h->services = (struct gate_services){.env = w->env,
                                         .node = w,
                                         .submit = host_submit,
                                         .info = w->host_events->info,
                                         .memory_stats = w->host_events->memory_stats,
                                         .info_reset = w->host_events->info_reset,
                                         .config_next = config_next_visible,
                                         .config_set = config_change,
                                         .connections = connections,
                                         .kill = kill_conn,
                                         .auth_required = auth_required,
                                         .has_passwords = has_passwords,
                                         .authorize = authorize,
                                         .auth = auth_start,
                                         .user_is_current = user_is_current,
                                         .followers_of = followers_of,
                                         .keyspace = keyspace_named,
                                         .database = database,
                                         .database_of = database_of,
                                         .has_transactions = has_transactions,
                                         .ap_keyspace = ap_keyspace,
                                         .settings = settings,
                                         .checkpoint = checkpoint,
                                         .checkpoint_ms = checkpoint_ms,
                                         .traffic = &h->traffic,
                                         .pool = &h->pool,
                                         .owner = cluster_face_owner,
                                         .range_next = cluster_face_range_next,
                                         .node_next = cluster_face_node_next,
                                         .value_bytes_max = config_value_accepted(w->config),
                                         .string_bytes_max = config_string_accepted(w->config),
                                         .is_sentinel_open = w->config->resp_sentinel_open,
                                         .cluster_port = (uint16_t)w->config->resp_cluster_port,
                                         .output_bytes_max = w->config->output_max};
}
