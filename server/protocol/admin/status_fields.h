#ifndef SERVER_ADMIN_STATUS_FIELDS_H
#define SERVER_ADMIN_STATUS_FIELDS_H

/* What a node reports about itself, one row a field: X(type, name, writer, value).
 *
 * type, name  A member of the struct (status.h).
 * writer      Writes it into KVSTATUS under that name, in the order of the rows (status_json.c). HIDDEN: it is only for
 *             INFO (info.c) and /metrics (http/metrics.c). Released clients read these names.
 * value       How it is collected (status_collect.c). It may use earlier rows through `s`. */

/* clang-format off */

/* struct node_status, from `w` and `groups`. */
#define NODE_STATUS_FIELDS(X) \
    X(struct store_stats, storage, HIDDEN, node_store_stats(w)) \
    X(uint32_t, node, kv_json_u64, w->node_id) \
    X(uint32_t, roles, put_roles, roles_of(w)) \
    X(uint64_t, store, put_store_id, store_id(w->store)) \
    X(const char *, cluster, kv_json_str, w->config->cluster_name) \
    X(uint64_t, free_bytes, put_if_known, s->storage.free_bytes) \
    X(uint32_t, feature_level, kv_json_u64, w->lineage->durable.feature_level) \
    X(uint32_t, feature_floor, kv_json_u64, w->feature_floor) \
    X(uint32_t, feature_supported, kv_json_u64, FEATURE_LEVEL_TOP) \
    X(bool, bootstrapping, kv_json_bool, w->awaits_bootstrap) \
    X(uint32_t, partition_clock_ahead_s, kv_json_u64, clock_reset_lead_s(w)) \
    X(enum stall, disk_stall, put_stall, w->replicas->stall.state) \
    X(uint32_t, replicas_rolled_back, kv_json_u64, w->replicas->rolled_back) \
    X(uint32_t, replicas_behind, kv_json_u64, health_replicas_behind(w)) \
    X(struct quorum_status, ap, put_ap, quorum_status(w)) \
    X(const struct worker *, ap_partitions, put_ap_partitions, w) \
    X(const struct worker *, coordinated, put_coordinated, w) \
    X(const struct worker *, budgets, put_budgets, w) \
    X(uint64_t, evicted_keys, HIDDEN, quota_evicted_keys(w)) \
    X(struct status_links, links, put_links, links_of(w)) \
    X(const struct traffic *, traffic, put_traffic, host_traffic(w->host)) \
    X(const char *, version, kv_json_str, KVD_VERSION) \
    X(uint64_t, uptime_ms, kv_json_u64, (env_now_ns(w->env) - w->started_ns) / KV_MS(1)) \
    X(bool, full, kv_json_bool, store_is_full(w->store)) \
    X(bool, clock_alarm, kv_json_bool, w->clock.alarm) \
    X(int64_t, clock_ahead_ms, kv_json_i64, w->clock.ahead_ms) \
    X(uint64_t, log_bytes, kv_json_u64, s->storage.log_bytes) \
    X(uint64_t, disk_bytes, kv_json_u64, s->storage.log_bytes + s->storage.checkpoint_bytes) \
    X(uint64_t, memtable_bytes, kv_json_u64, s->storage.memtable_bytes + s->storage.frozen_bytes) \
    X(uint64_t, row_cache_bytes, kv_json_u64, s->storage.cache_bytes) \
    X(uint64_t, row_cache_hits, kv_json_u64, s->storage.cache_hits) \
    X(uint64_t, row_cache_misses, kv_json_u64, s->storage.cache_misses) \
    X(uint32_t, connections, kv_json_u64, host_connections(w->host)) \
    X(uint64_t, client_memory_bytes, kv_json_u64, w->budget.used_bytes) \
    X(uint64_t, client_memory_limit_bytes, kv_json_u64, w->budget.limit_bytes) \
    X(uint64_t, clients_evicted, kv_json_u64, w->budget.connections_closed) \
    X(uint64_t, transactions_evicted, kv_json_u64, w->budget.transactions_refused) \
    X(uint64_t, transactions_crossed, kv_json_u64, w->replicas->loads.crossed) \
    X(uint64_t, transactions_recovered_by_votes, kv_json_u64, w->txn->vote_recoveries) \
    X(const uint64_t *, batch_endings, HIDDEN, w->txn->endings) \
    X(uint32_t, peers, kv_json_u64, peer_connected_count(w->peers)) \
    X(uint64_t, messages_lost, HIDDEN, pubsub_lost_count(w)) \
    X(uint64_t, directory, kv_json_u64, directory_of(w)) \
    X(struct node_served, served, put_served, node_served(w)) \
    X(struct node_reads, reads, put_reads, node_reads(w)) \
    X(struct status_groups, groups, put_groups, groups) \
    X(struct status_raft, raft, HIDDEN, raft_of(groups)) \
    X(struct replica_counts, replicas, HIDDEN, replica_counts(w)) \
    X(struct key_census, census, HIDDEN, node_census(w)) \
    X(struct process_usage, process, HIDDEN, process_usage()) \
    X(double, cpu_seconds, put_seconds, s->process.user_seconds + s->process.system_seconds) \
    X(uint64_t, archive_ms, put_or_null, monitor_moment_ms(w, ARCHIVE_NOTE_ARCHIVER)) \
    X(uint64_t, standby_ms, put_or_null, monitor_moment_ms(w, ARCHIVE_NOTE_STANDBY)) \
    X(uint64_t, backup_ms, put_or_null, monitor_backup_ms(w)) \
    X(uint64_t, certificate_expiry_s, HIDDEN, tls_expiry_s(w->o.tls)) \
    X(const char *, refused_file, put_if_given, refused_file_of(w)) \
    X(struct host_stats, clients, HIDDEN, host_stats(w->host)) \
    X(uint32_t, blocked_clients, HIDDEN, s->clients.waiting + blocking_count(w)) \
    X(uint32_t, open_requests, HIDDEN, w->routing->open.count) \
    X(uint64_t, writes_delayed, HIDDEN, w->routing->backpressure.delayed) \
    X(const struct config *, config, HIDDEN, w->config)

/* struct group_status, from the replica `g` and `raft`, its raft_status(). */
#define GROUP_STATUS_FIELDS(X) \
    X(uint32_t, id, kv_json_u64, g->id) \
    X(uint32_t, keyspace, kv_json_u64, g->descriptor.keyspace) \
    X(enum raft_role, role, put_raft_role, raft->role) \
    X(uint32_t, leader, kv_json_u64, group_leader_node(g)) \
    X(uint64_t, term, kv_json_u64, raft->term) \
    X(uint64_t, commit, kv_json_u64, raft->commit) \
    X(uint64_t, applied, kv_json_u64, g->applied) \
    X(uint64_t, last, kv_json_u64, raft->last) \
    X(uint64_t, compacted, kv_json_u64, raft->compacted) \
    X(uint32_t, range_epoch, kv_json_u64, g->descriptor.range_epoch) \
    X(uint32_t, conf_epoch, kv_json_u64, g->descriptor.conf_epoch) \
    X(bool, lease, kv_json_bool, raft->lease_held) \
    X(bool, quiet, kv_json_bool, raft->quiet) \
    X(bool, behind, kv_json_bool, catch_up_is_behind(&g->catch_up) || quorum_lacks_rows(g->w, &g->descriptor)) \
    X(double, reads, put_rate, g->load.rates[LOAD_READ]) \
    X(double, writes, put_rate, g->load.rates[LOAD_WRITE]) \
    X(uint64_t, bytes, put_or_null, load_is_sized(g) ? load_bytes(g) : STATUS_UNKNOWN) \
    X(struct quarantine_status, quarantine, put_quarantine, quarantine_status(g)) \
    X(bool, was_quarantined, kv_json_bool, g->quarantined_op != 0) \
    X(bool, loading, kv_json_bool, group_hides_rows(g) && !keyspaces_is_hidden(g->w, g->descriptor.keyspace)) \
    X(uint64_t, keys, kv_json_u64, store_tally(g->w->store, g->id).keys) \
    X(struct status_replicas, replicas, put_replicas, replicas_of(g, raft))

/* clang-format on */
#endif
