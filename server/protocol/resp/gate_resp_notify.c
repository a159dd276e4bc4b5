#include "client/base/text.h"
#include "server/cluster/keyspaces.h"
#include "server/protocol/resp/gate_resp_listener.h"
#include "server/protocol/resp/gate_resp_rights.h"

/* notify-keyspace-events is a row of the cluster's access table, which every node keeps a copy of. */
enum { SETTING_WAIT_MS = 2000 };
#define AP_REFUSAL "an AP keyspace has no order of changes, and sends no notifications"

const char *resp_notify_setting(const struct gate *g)
{
    return resp_worker(g) == NULL ? "" : notify_setting(resp_worker(g));
}

bool resp_notify_check(struct gate *g, struct kv_slice value, char letters[NOTIFY_TEXT_BYTES], struct kv_buf *out)
{
    const char *why = notify_parse(value, letters);
    if (why == NULL && resp_conn(g)->in_exec) why = "it holds for the cluster, and cannot be set inside MULTI";
    if (why == NULL && letters[0] != '\0' && resp_ap_keyspace(g) != NULL) why = AP_REFUSAL;
    if (why == NULL) return letters[0] == '\0' || resp_listener_has_cluster(g, out);
    resp_put_error(out, "ERR CONFIG SET failed (possibly related to argument '" NOTIFY_SETTING "') - %s", why);
    return false;
}

enum resp_ran resp_notify_set(struct gate *g, const char *letters, struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    /* Without `admin`, only the rule +config|set gets a user here, and it lets that user only add letters. */
    bool only_adds =
        resp_rules(g) != nullptr && !access_allows(resp_worker(g), &g->caller, ACCESS_CLUSTER, RIGHT_ADMIN);
    if (resp_worker(g) == NULL || (only_adds && letters[0] == '\0')) { /* nothing changes */
        resp_put_status(out, "OK");
        return RESP_RAN;
    }
    if (c->head != c->tail) return RESP_WAITS;
    struct resp_listener *l = resp_listener_of(g, out);
    if (l == NULL) return RESP_RAN;
    struct kv_slice args[] = {kv_str("setting"), kv_str(NOTIFY_SETTING),
                              kv_str(letters[0] == '\0' ? ACCESS_UNSET : letters)};
    struct kv_request request = {.op = KV_OP_ACCESSEDIT, .args = args, .arg_count = 3, .keyspace = KV_KEYSPACE_DEFAULT};
    if (only_adds) args[0] = kv_str(ACCESS_ADD_EVENTS), args[1] = args[2], request.arg_count = 2;
    l->setting.is_pending = true;
    if (resp_submit(g, kv_op_info(request.op), &request) == KV_OK) return RESP_LATER;
    l->setting.is_pending = false;
    return RESP_WAITS;
}

bool resp_notify_reply(struct gate *g, const struct kv_reply *reply)
{
    struct resp_listener *l = resp_conn(g)->listener;
    struct kv_slice value = reply->value;
    struct resp_value version;
    if (reply->err != KV_OK || resp_next(&value, 0, &version) != KV_OK || version.type != RESP_INTEGER) {
        l->setting.is_pending = false;
        return false;
    }
    l->setting.id = reply->id;
    l->setting.version = (uint64_t)version.number;
    l->setting.until_ns = env_now_ns(g->services->env) + KV_MS(SETTING_WAIT_MS);
    resp_notify_finish(l);
    return true;
}

void resp_notify_finish(struct resp_listener *l)
{
    struct worker *w = resp_worker(l->gate);
    if (access_version(w) < l->setting.version && env_now_ns(w->env) < l->setting.until_ns) {
        changes_wait(w, &l->waiter);
        return;
    }
    l->setting.is_pending = false;
    resp_slot_answer(l->gate, l->setting.id, kv_str("+OK\r\n"));
}

/* Whether the name begins as __keyspace@N__ or __keyevent@N__ does, with the number of an AP keyspace. */
static bool names_ap_keyspace(const struct gate *g, struct kv_slice name)
{
    const size_t at = sizeof "__keyspace@" - 1;
    size_t end = at;
    uint64_t number;
    if (name.size <= at || (memcmp(name.data, "__keyspace@", at) != 0 && memcmp(name.data, "__keyevent@", at) != 0))
        return false;
    while (end < name.size && name.data[end] != '_') end++;
    if (!kv_parse_u64(kv_slice(name.data + at, end - at), &number) || number > UINT32_MAX) return false;
    const struct kv_keyspace *k = keyspaces_of_database(resp_worker(g), (uint32_t)number);
    return k != NULL && k->mode == KV_MODE_AP;
}

enum resp_ran resp_notify_prepare(struct gate *g, enum pubsub_kind kind, const struct kv_slice *names, uint32_t count,
                                  struct kv_buf *out)
{
    bool listens = false;
    for (uint32_t i = 0; i < count; i++) {
        enum pubsub_events relation = pubsub_events_of(kind, names[i]);
        if (relation == PUBSUB_NAMES_EVENTS && names_ap_keyspace(g, names[i])) {
            resp_put_error(out, "ERR " AP_REFUSAL);
            return RESP_RAN;
        }
        listens = listens || relation == PUBSUB_NAMES_EVENTS ||
                  (relation == PUBSUB_MAY_MATCH_EVENTS && resp_notify_setting(g)[0] != '\0');
    }
    struct resp_listener *l = listens ? resp_listener_of(g, out) : NULL;
    return l == NULL || resp_listener_is_ready(l, CHANGES_EVENTS) ? RESP_RAN : RESP_WAITS;
}
