#include "server/ap/quorum.h"
#include "server/backup/ap_load.h"
#include "server/backup/archive/archive.h"
#include "server/backup/backup.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/cluster/upgrade.h"
#include "server/control/databases.h"
#include "server/control/give_up.h"
#include "server/control/jobs.h"
#include "server/control/merge.h"
#include "server/control/numbers.h"
#include "server/control/place.h"
#include "server/control/registry.h"
#include "server/control/removal.h"
#include "server/control/state.h"
#include "server/fanout/fan.h"
#include "server/fanout/flush_guard.h"
#include "server/fanout/led_slots.h"
#include "server/keys/expiry/clock_reset.h"
#include "server/keys/feed/feed.h"
#include "server/node/loop.h"
#include "server/protocol/admin/compact.h"
#include "server/protocol/admin/fault_command.h"
#include "server/protocol/admin/health.h"
#include "server/protocol/admin/monitor/monitor.h"
#include "server/protocol/admin/quarantine_command.h"
#include "server/protocol/admin/request_here.h"
#include "server/protocol/admin/status.h"
#include "server/protocol/gateway/blocking_probe.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/resp/client_list.h"
#include "server/protocol/resp/gate_resp_rights.h"
#include "server/protocol/sentinel/sentinel.h"
#include "server/pubsub/pubsub.h"
#include "server/replica/group/rest.h"
#include "server/replica/reshape/birth.h"
#include "server/replica/reshape/leave.h"
#include "server/replica/reshape/split.h"
#include "server/request/access/access.h"
#include "server/request/request.h"
#include "server/txn/commit/batch.h"
#include "server/txn/commit/large.h"
#include "server/txn/locks/locks.h"
#include "server/txn/script/script.h"
#include "server/txn/txn.h"

/* A folder of server/ calls only the folders below it. Calls upward go through these tables. */

static bool before_create(struct group *g, struct request *r, struct kv_buf *argument)
{
    return archive_before_create(g, r, argument) && place_before_create(g, r, argument);
}

static bool before_alter(struct group *g, struct request *r, struct kv_buf *argument)
{
    return archive_before_setting(g, r, argument) && place_before_alter(g, r, argument);
}

static bool before_drop(struct group *g, struct request *r, struct kv_buf *argument)
{
    return archive_before_ksdrop(g, r, argument) && numbers_before_drop(g, r, argument);
}

static bool before_set(struct group *g, struct request *r, struct kv_buf *argument)
{
    return archive_before_setting(g, r, argument) && numbers_before_set(g, r, argument);
}

static void relay_start(struct request *r)
{
    if (kv_slice_eq(r->body.args[0], kv_str(RESP_FORM_CLIENTS))) resp_clients_relay_start(r);
    else pubsub_relay_start(r);
}

static const struct op_handler handlers[KV_OP_CODE_MAX + 1] = {
    [KV_OP_KVMAP] = {.start = admin_map_start},
    [KV_OP_KVSTATUS] = {.start = admin_status_start},
    [KV_OP_KVLOGLEVEL] = {.start = admin_log_level_start},
    [KV_OP_KVREPLACE] = {.start = admin_replace_start},
    [KV_OP_KVFINALIZE] = {.start = health_finalize_start},
    [KV_OP_KVPING] = {.start = admin_ping_start},
    [KV_OP_KVFAULT] = {.start = fault_command_start},
    [KV_OP_KVHOT] = {.start = admin_hot_start},
    [KV_OP_KVDOCTOR] = {.start = monitor_doctor_start},
    [KV_OP_KVHISTORY] = {.start = monitor_history_start},
    [KV_OP_KVBACKEDUP] = {.start = monitor_backed_up_start},
    [KV_OP_KVLEFT] = {.start = admin_left_start},
    [KV_OP_KVCOMPACT] = {.start = compact_start},
    [KV_OP_KVQUARANTINE] = {.start = quarantine_command_start},
    [KV_OP_KVBACKUP] = {.start = backup_start},
    [KV_OP_KVLOADROWS] = {.start = ap_load_start},
    [KV_OP_KVACCESS] = {.start = access_version_start},
    [KV_OP_KVDATABASE] = {.route = databases_route},
    [KV_OP_KVCLOCK] = {.route = clock_reset_route},
    [KV_OP_CLOCKSTEP] = {.start = clock_reset_refuse_step},
    [KV_OP_KVSPLIT] = {.start = split_start},
    [KV_OP_ABSORB] = {.before_propose = clock_reset_before_absorb},
    [KV_OP_KVMERGE] = {.start = merge_start},
    [KV_OP_KVWATCH] = {.start = feed_poll_start},
    [KV_OP_FEEDREAD] = {.route = feed_route},
    [KV_OP_FEEDSYNC] = {.route = feed_route},
    [KV_OP_ARCHIVESYNC] = {.before_propose = archive_before_sync},
    [KV_OP_KEYWAIT] = {.route = feed_route_key_wait},
    [KV_OP_KVPUBLISH] = {.start = pubsub_publish_start, .keeps_own_order = true},
    [KV_OP_KVPUBSUB] = {.start = pubsub_query_start},
    [KV_OP_KVRELAY] = {.start = relay_start},
    [KV_OP_TXN] = {.before_propose = txn_before_propose},
    [KV_OP_KVREPAIR] = {.start = quorum_repair_start},
    [KV_OP_TXWATCH] = {.start = txn_watch_start},
    [KV_OP_FLUSHALL] = {.refuse = flush_guard_all},
    [KV_OP_FLUSHDB] = {.refuse = flush_guard},
    [KV_OP_KVFLUSH] = {.refuse = flush_guard},
    [KV_OP_KVCLEAR] = {.refuse = flush_guard},
    [KV_OP_TXLIST] = {.route = txn_route_list},
    [KV_OP_TXLOCK] = {.route = txn_route_step, .before_propose = locks_before_propose},
    [KV_OP_TXPREPARE] = {.route = txn_route_step},
    [KV_OP_TXCOMMIT] = {.route = txn_route_step, .before_propose = locks_before_resolve},
    [KV_OP_TXRESOLVE] = {.route = txn_route_step, .before_propose = locks_before_resolve},
    [KV_OP_TXFORGET] = {.route = txn_route_step},
    [KV_OP_TXABORT] = {.route = txn_route_step, .before_propose = locks_before_abort},
    [KV_OP_TXSTATUS] = {.route = txn_route_step},
    [KV_OP_TXREAD] = {.route = txn_route_step},
    [KV_OP_TXFETCH] = {.route = txn_route_step},
    [KV_OP_TXPARTLOCK] = {.route = txn_route_step},
    [KV_OP_TXPARTCHECK] = {.route = txn_route_step},
    [KV_OP_TXRUN] = {.route = txn_route_run, .carries_transaction = true},
    [KV_OP_TXBATCH] = {.start = one_phase_refuse},
    [KV_OP_TXCONFIRM] = {.start = one_phase_refuse},
    [KV_OP_TXSTAGE] = {.route = txn_route_step},
    [KV_OP_SCRIPT] = {.start = txn_script_start},
    [KV_OP_FUNCTION] = {.start = txn_function_start},
    [KV_OP_SCRIPTRELAY] = {.start = txn_script_start},
    [KV_OP_KSNODE] = {.refuse = removal_refuse, .before_propose = removal_before_propose},
    [KV_OP_KSGIVEUP] = {.before_propose = quorum_before_give_up},
    [KV_OP_KSSUCCEED] = {.before_propose = give_up_before_propose},
    [KV_OP_KSRESTORE] = {.before_propose = archive_before_restore},
    [KV_OP_OWNERSET] = {.before_propose = registry_before_propose},
    [KV_OP_KSREPLACE] = {.refuse = removal_refuse_replace},
    [KV_OP_KSJOIN] = {.refuse = removal_refuse_join},
    [KV_OP_JOBSET] = {.refuse = jobs_refuse},
    [KV_OP_JOBOPEN] = {.refuse = jobs_refuse_saga, .before_propose = archive_before_job},
    [KV_OP_FUNCTIONSTORE] = {.before_propose = archive_before_catalog_write},
    [KV_OP_KSCREATE] = {.refuse = txn_refuse_retention, .before_propose = before_create},
    [KV_OP_KSALTER] = {.refuse = txn_refuse_retention, .before_propose = before_alter},
    [KV_OP_KSDROP] = {.before_propose = before_drop},
    [KV_OP_KSSET] = {.before_propose = before_set},
    [KV_OP_ACCESSEDIT] = {.before_propose = archive_before_setting},
};

static const struct routers routers = {
    .quorum = quorum_route,
    .transaction = txn_route,
    .fan_out = fan_start,
    .large = large_take,
    .pop = blocking_probe,
};

static void link_up(struct worker *w, uint32_t node)
{
    access_link_up(w, node);
    request_wake(w);
    map_tell_again(w);
    registry_relay_soon(w);
    peer_send_nodes(w->peers, node);
    keyspaces_tell(w, node);
}

static void link_down(struct worker *w, uint32_t node)
{
    rest_peer_closed(w, node);
    quorum_link_down(w, node);
}

static enum kv_err link_admit(const struct worker *w, const struct hello *peer, char *why)
{
    enum kv_err err = upgrade_admit(w, peer, why);
    return err == KV_OK ? bootstrap_admit(w, peer, why) : err;
}

static void link_fill_beat(struct worker *w, uint32_t to, struct peer_beat *beat)
{
    upgrade_fill_beat(w, beat);
    bootstrap_fill_beat(w, to, beat);
    health_fill_beat(w, beat);
    compact_fill_beat(w, beat);
    monitor_fill_beat(w, beat);
    numbers_fill_beat(w, beat);
    beat->has_room = saturation_has_room(w, w->node_id);
    memcpy(beat->session, w->routing->session.id, sizeof beat->session);
    beat->session_floor = w->routing->session.floor;
    beat->access_version = access_saved_version(w);
    sentinel_fill_beat(w, beat);
    led_slots_fill_beat(w, beat);
}

static const struct link_events link_events = {
    .up = link_up,
    .dropped = peer_forwards_park,
    .down = link_down,
    .refused = request_wake,
    .busy = lag_excuse,
    .reply = peer_forward_reply,
    .message = peer_receive,
    .drop_inbound = host_drop,
    .answer_inbound = gate_native_send,
    .admit = link_admit,
    .fill_beat = link_fill_beat,
    .rolled_back = quorum_rolled_back,
    .handover = quorum_handover_next,
};

/* Collected writes were assigned to their partitions by the old map. */
static void route_collected(struct worker *w)
{
    while (request_route_next(w)) continue;
}

static const struct partition_observer observer = {
    .catalog_applied = jobs_changed,
    .catalog_changed = leave_look_again,
    .before_remap = route_collected,
    .is_copied = quorum_is_copied,
    .may_drop = quorum_may_drop,
    .hints_on = quorum_hints_on,
};

static const struct host_events host_events = {
    .info = status_info,
    .memory_stats = status_memory_stats,
    .info_reset = status_info_reset,
    .took = worker_took,
};

void worker_wire(struct worker *w)
{
    w->handlers = handlers;
    w->routers = &routers;
    w->link_events = &link_events;
    w->observer = &observer;
    w->host_events = &host_events;
}

const struct script_host wiring_script_host = {.info = status_script_info, .need_of = resp_rights_of_command};
