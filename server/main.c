#include <errno.h>
#include <malloc.h>
#include <signal.h>
#include <sodium.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "client/base/host.h"
#include "client/base/text.h"
#include "client/env/env_uv.h"
#include "client/env/env_uv_stderr.h"
#include "client/env/streams.h"
#include "server/cluster/accident.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/first_start.h"
#include "server/cluster/join.h"
#include "server/cluster/net/distance.h"
#include "server/cluster/nodes.h"
#include "server/cluster/original.h"
#include "server/core/address.h"
#include "server/core/command_line.h"
#include "server/core/config_paths.h"
#include "server/core/crash.h"
#include "server/core/file_watch.h"
#include "server/core/node.h"
#include "server/core/redis_files.h"
#include "server/core/resources.h"
#include "server/core/state_open.h"
#include "server/node/keepalive_thread.h"
#include "server/node/migrate/data_level.h"
#include "server/node/migrate/worker_folders.h"
#include "server/node/pod.h"
#include "server/node/worker.h"
#include "server/protocol/admin/monitor/monitor.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/gateway/tls.h"
#include "server/protocol/gateway/tls_mark.h"
#include "server/protocol/http/http.h"
#include "server/protocol/sentinel/sentinel.h"
#include "server/replica/group/copied.h"
#include "storage/checkpoint/checkpoint_lmdb.h"
#include "storage/disk/disk_uv.h"

/* kvd, the node: configuration, keys, and its worker on libuv. */
extern char **environ;

/* A single node waits awake for somewhat longer than a good disk needs for a sync. A replicated node does not: its
 * commits take several such waits on several nodes, which would all spin. */
static const uint64_t linger_ns = 250000;

struct process {
    struct config config;
    const char *pod; /* the directory of --pod, or NULL */
    struct env_uv *uv;
    struct disk_uv *disk;
    struct checkpoint *checkpoint;
    struct channel_identity identity;
    struct keys_allowed clients;
    struct users users;
    struct tls *tls; /* NULL: tls.cert is not set */
    char clients_path[300];
    struct file_watch clients_watch, users_watch, tls_watch;
    struct env_timer watch_timer;
    struct refusals refusals;
    uint64_t tls_retry_ns; /* When files that were refused are tried again; 0: the last ones were taken. */
    struct disk_request record; /* It writes ORIGINAL_FILE, next at `record_ns`. */
    uint64_t record_ns;
    struct journal journal;
    _Atomic uint64_t log_drops_told;
    struct worker *worker;
    struct keepalive_thread keepalive;
    bool has_others; /* the directory knows of other nodes */
    bool has_old_data; /* it is below FEATURE_LEVEL_OLDEST, and may be raised */
    bool made_key, is_marked_member, is_memory_given;
    struct join *join;
    enum kv_err join_err;
    bool stopping, failed, was_refused;
};

static uint64_t wall_ns(void *context)
{
    (void)context;
    struct timespec t;
    clock_gettime(CLOCK_REALTIME, &t);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

/* The first line that fits after some were dropped is followed by their number. Any thread may call this. */
static void write_line(void *context, struct kv_slice line)
{
    struct process *p = context;
    if (!env_stderr_write(line)) return;
    uint64_t dropped = env_stderr_dropped();
    if (atomic_exchange(&p->log_drops_told, dropped) >= dropped) return;
    struct journal own = {
        .json = p->journal.json, .node = p->journal.node, .wall_ns = wall_ns, .write = write_line, .context = p};
    JOURNAL(&own, main, ERROR, "log-lines-dropped", "total=%llu why=\"stderr was not read\"",
            (unsigned long long)dropped);
}

static int fail(const char *what)
{
    char line[4096];
    (void)snprintf(line, sizeof line, "kvd: %.4000s\n", what);
    (void)env_stderr_write(kv_str(line));
    env_stderr_drain();
    return 1;
}

static int show_key(const char *path)
{
    char why[512], hex[2 * CHANNEL_KEY_BYTES + 1];
    struct channel_identity id;
    if (keys_load(path, &id, why, sizeof why) != KV_OK) return fail(why);
    keys_hex(id.public_key, hex);
    sodium_memzero(&id, sizeof id);
    return puts(hex) < 0;
}

static int make_key(const char *path)
{
    uint8_t secret[CHANNEL_KEY_BYTES];
    char why[256];
    randombytes_buf(secret, sizeof secret);
    first_start_forget_key(path);
    enum kv_err err = keys_make(path, secret, why, sizeof why);
    sodium_memzero(secret, sizeof secret);
    return err == KV_OK ? show_key(path) : fail(why);
}

static bool exists(const char *path)
{
    return access(path, F_OK) == 0;
}

/* The file's key, made on first start. */
static enum kv_err key_of(const char *path, struct channel_identity *out, char *why, size_t why_size)
{
    if (!exists(path)) {
        uint8_t secret[CHANNEL_KEY_BYTES];
        randombytes_buf(secret, sizeof secret);
        first_start_forget_key(path);
        enum kv_err err = keys_make(path, secret, why, why_size);
        sodium_memzero(secret, sizeof secret);
        if (err != KV_OK) return err;
    }
    return keys_load(path, out, why, why_size);
}

static enum kv_err load_keys(struct process *p, char *why, size_t why_size)
{
    char node_path[300], client_path[300], *allowed_path = p->clients_path;
    const struct config *c = &p->config;
    snprintf(node_path, sizeof node_path, "%s/node.key", c->node_data);
    if (c->node_key[0] != '\0') snprintf(node_path, sizeof node_path, "%s", c->node_key);
    snprintf(client_path, sizeof client_path, "%s/client.key", c->node_data);
    snprintf(allowed_path, sizeof p->clients_path, "%s/clients.keys", c->node_data);
    if (c->client_keys[0] != '\0') snprintf(allowed_path, sizeof p->clients_path, "%s", c->client_keys);
    p->made_key = !exists(node_path);
    enum kv_err err = key_of(node_path, &p->identity, why, why_size);
    if (err != KV_OK) return err;
    bool has_list = exists(allowed_path) || c->client_keys[0] != '\0';
    if (!has_list && c->cluster_join[0] != '\0') { /* its clients are the cluster's */
        err = keys_allowed_make_empty(allowed_path, why, why_size);
        if (err != KV_OK) return err;
    } else if (!has_list) {
        struct channel_identity client;
        err = key_of(client_path, &client, why, why_size);
        if (err != KV_OK) return err;
        err = keys_allowed_make(allowed_path, client.public_key, why, why_size);
        if (err != KV_OK) return err;
    }
    p->clients_watch = (struct file_watch){.paths = {allowed_path}};
    p->users_watch = (struct file_watch){.paths = {c->resp_users}};
    p->tls_watch = (struct file_watch){.paths = {c->tls_cert, c->tls_key, c->tls_client_ca}};
    file_watch_reset(&p->clients_watch);
    file_watch_reset(&p->users_watch);
    file_watch_reset(&p->tls_watch);
    if (c->resp_users[0] != '\0') err = users_load(c->resp_users, &p->users, why, why_size);
    if (err == KV_OK && c->tls_cert[0] != '\0') err = tls_load(c, &p->tls, why, why_size);
    return err == KV_OK ? keys_allowed_load(allowed_path, &p->clients, why, why_size) : err;
}

static void wake(void *context)
{
    struct env *e = context;
    e->ops->wake(e);
}

static void on_wake(struct env *e)
{
    struct process *p = e->owner;
    disk_uv_poll(p->disk);
    if (p->worker == NULL) return;
    bool is_alone = nodes_are_one(p->worker);
    env_uv_linger(p->uv, is_alone ? linger_ns : 0);
    if (p->is_marked_member || is_alone) return;
    first_start_mark_member(&p->config, store_id(p->worker->store));
    p->is_marked_member = true;
}

static void stopped(void *context)
{
    struct process *p = context;
    env_uv_stop(p->uv);
}

static void stop(struct process *p)
{
    if (p->stopping) return;
    p->stopping = true;
    worker_stop(p->worker, stopped, p);
}

static void on_signal(void *context, int signum)
{
    struct process *p = context;
    JOURNAL(&p->journal, main, INFO, "signal", "number=%d", signum);
    stop(p);
}

/* Clients and users come and go without a restart. A file that does not parse changes nothing. */
static void clients_read(struct process *p)
{
    struct keys_allowed next;
    char *why = p->refusals.why[RELOADED_CLIENTS];
    file_watch_reset(&p->clients_watch);
    if (keys_allowed_load(p->clients_path, &next, why, sizeof p->refusals.why[0]) != KV_OK) {
        JOURNAL(&p->journal, main, ERROR, "clients-kept", "why=\"%s\"", why);
        return;
    }
    why[0] = '\0';
    keys_allowed_free(&p->clients);
    p->clients = next;
    JOURNAL(&p->journal, main, INFO, "clients-read", "file=\"%s\" keys=%u", p->clients_path, p->clients.count);
}

static void users_read(struct process *p)
{
    struct users next;
    char *why = p->refusals.why[RELOADED_USERS];
    if (p->config.resp_users[0] == '\0') return;
    file_watch_reset(&p->users_watch);
    if (users_load(p->config.resp_users, &next, why, sizeof p->refusals.why[0]) != KV_OK) {
        JOURNAL(&p->journal, main, ERROR, "users-kept", "why=\"%s\"", why);
        return;
    }
    why[0] = '\0';
    users_free(&p->users);
    p->users = next;
    JOURNAL(&p->journal, main, INFO, "users-read", "file=\"%s\" users=%u", p->config.resp_users, p->users.count);
}

/* Such a certificate does not stop the node: its replicas and its native clients do not need it. */
static void certificate_warn(struct process *p)
{
    char why[512];
    if (p->tls != NULL && tls_is_out_of_date(p->tls, why, sizeof why))
        JOURNAL(&p->journal, main, ERROR, "tls-out-of-date", "why=\"%s\"", why);
}

/* A renewed certificate may not be valid yet by this machine's clock, so files that are refused are tried again. */
static void certificate_read(struct process *p)
{
    constexpr uint64_t RETRY_S = 30;
    char *why = p->refusals.why[RELOADED_TLS];
    if (p->tls == NULL) return;
    file_watch_reset(&p->tls_watch);
    bool is_read = tls_reload(p->tls, why, sizeof p->refusals.why[0]) == KV_OK;
    assert(is_read == (why[0] == '\0'));
    p->tls_retry_ns = is_read ? 0 : env_now_ns(env_uv_env(p->uv)) + KV_SECONDS(RETRY_S);
    if (is_read) JOURNAL(&p->journal, main, INFO, "tls-read", "file=\"%s\"", p->config.tls_cert);
    else JOURNAL(&p->journal, main, ERROR, "tls-kept", "why=\"%s\"", why);
    certificate_warn(p);
}

static void on_hangup(void *context, int signum)
{
    struct process *p = context;
    (void)signum;
    clients_read(p);
    users_read(p);
    certificate_read(p);
    worker_recheck_clients(p->worker);
}

static void record_run(struct disk_request *q)
{
    original_record(container_of(q, struct process, record)->config.node_data);
}

static void record_done(struct disk_request *q, enum kv_err)
{
    struct process *p = container_of(q, struct process, record);
    p->record_ns = env_now_ns(env_uv_env(p->uv)) + KV_SECONDS(60);
}

/* A copy stays one, also through restarts, until its replicas have caught up. */
static void record_renew(struct process *p)
{
    struct disk *d = disk_uv_disk(p->disk);
    if (copied_is_pending(p->worker) || env_now_ns(env_uv_env(p->uv)) < p->record_ns) return;
    p->record_ns = UINT64_MAX;
    p->record = (struct disk_request){.run = record_run, .done = record_done};
    d->ops->work(d, &p->record);
}

static void files_poll(struct env_timer *timer)
{
    struct process *p = container_of(timer, struct process, watch_timer);
    struct env *env = env_uv_env(p->uv);
    if (!p->stopping && bootstrap_is_refused(p->worker)) { /* See (5) in pod.h. */
        JOURNAL(&p->journal, main, WARN, "pod-starts-over", "why=\"another pod refuses this one as a founder\"");
        p->failed = true;
        stop(p);
    }
    if (p->stopping) return;
    record_renew(p);
    bool has_new_clients = file_watch_poll(&p->clients_watch), has_new_users = file_watch_poll(&p->users_watch);
    if (has_new_clients) clients_read(p);
    if (has_new_users) users_read(p);
    if (has_new_clients || has_new_users) worker_recheck_clients(p->worker);
    bool is_retry_due = p->tls_retry_ns != 0 && env_now_ns(env) >= p->tls_retry_ns;
    if (file_watch_poll(&p->tls_watch) || is_retry_due) certificate_read(p);
    env->ops->timer_start(env, timer, KV_SECONDS(1));
}

static void stop_wanted(void *context)
{
    struct process *p = context;
    p->failed = true;
    if (p->worker != NULL) stop(p); /* a supervisor's restart reads back what the disk really holds (R15) */
}

static void joined(void *context, enum kv_err err)
{
    struct process *p = context;
    p->join_err = err;
    env_uv_stop(p->uv);
}

static enum kv_err find_address(struct process *p, char *why, size_t why_size)
{
    const struct nodes_entry *self = NULL;
    struct membership *m = malloc(sizeof *m);
    if (m == NULL) return KV_NO_MEMORY;
    bool has_others = membership_read(disk_uv_disk(p->disk), m, why, why_size) == KV_OK && m->count > 1;
    for (uint32_t i = 0; has_others && i < m->count; i++)
        if (m->list[i].id == m->node) self = &m->list[i];
    why[0] = '\0'; /* find_place() reports a damaged list */
    bool found = address_discover(&p->config, self, why, why_size);
    free(m);
    return found ? KV_OK : KV_UNAVAILABLE;
}

/* Who this node is: what its directory says, or the cluster that it asks to join. */
static enum kv_err find_place(struct process *p, char *why, size_t why_size)
{
    struct config *c = &p->config;
    struct disk *d = disk_uv_disk(p->disk);
    struct membership *m;
    enum kv_err err = membership_overlay(d, c, why, why_size);
    if (err == KV_NOT_FOUND && c->cluster_join[0] != '\0') {
        char identity[300];
        snprintf(identity, sizeof identity, "%s/identity", c->node_data);
        if (exists(identity)) {
            snprintf(why, why_size, "%s: a node with data of its own joins no other cluster; next: an empty directory", c->node_data);
            p->was_refused = true;
            return KV_CONFLICT;
        }
        struct join_options o = {.config = c,
                                 .env = env_uv_env(p->uv),
                                 .disk = d,
                                 .identity = &p->identity,
                                 .journal = &p->journal,
                                 .done = joined,
                                 .context = p};
        err = join_start(&o, &p->join);
        if (err != KV_OK) return err;
        env_uv_run(p->uv);
        err = p->join_err;
        p->was_refused = err != KV_OK && err != KV_TIMEOUT;
        snprintf(why, why_size, "%s", join_why(p->join));
        join_destroy(p->join, false);
        if (err == KV_OK) clients_read(p); /* the cluster may have given it those that it had */
        if (err == KV_OK) err = membership_overlay(d, c, why, why_size);
    }
    if (err == KV_NOT_FOUND) return KV_OK; /* as the configuration says */
    if (err != KV_OK) return err;
    p->journal.node = (uint32_t)c->node_id;
    m = malloc(sizeof *m);
    if (m == NULL) return KV_NO_SPACE;
    p->has_others = membership_read(d, m, why, why_size) == KV_OK && m->count > 1;
    free(m);
    why[0] = '\0';
    return KV_OK;
}

static enum kv_err fit_resources(struct process *p, char *why, size_t why_size)
{
    struct config *c = &p->config;
    struct resources granted = resources_detect();
    uint64_t connections = c->connections_max;
    p->is_memory_given = c->memory != 0;
    resources_fit_workers(c, granted);
    resources_fit_memory(c, granted.memory_bytes);
    enum kv_err err = resources_fit_files(c, granted.files, why, why_size);
    if (c->connections_max < connections)
        JOURNAL(&p->journal, main, WARN, "connections-limited",
                "open_files=%llu limit.connections=%llu next=\"raise ulimit -n\"", (unsigned long long)granted.files,
                (unsigned long long)c->connections_max);
    return err;
}

static bool is_first_start(const struct config *c)
{
    char identity[300];
    snprintf(identity, sizeof identity, "%s/identity", c->node_data);
    return !exists(identity);
}

/* Redis loads the files in its directory, so its users expect that of a new node. */
static void redis_data_warn(struct process *p)
{
    char path[320];
    const char *advice = redis_data_find(p->config.node_data, path, sizeof path);
    if (advice != NULL) JOURNAL(&p->journal, main, WARN, "redis-data-ignored", "file=\"%s\" next=\"%s\"", path, advice);
}

/* A first start spends the join token or the bootstrap. It must not do so and then fail for a port in use. */
static enum kv_err probe_ports(struct process *p, char *why, size_t why_size)
{
    const struct config *c = &p->config;
    const struct config_node *self = config_node(c, (uint32_t)c->node_id);
    struct env *env = env_uv_env(p->uv);
    if (!is_first_start(c)) return KV_OK;
    uint32_t roles = config_roles(c) == 0 && self != NULL ? self->roles : config_roles(c);
    enum kv_err err = host_probe(env, c->native_host, c->native_port, why, why_size);
    if (err != KV_OK || (roles != 0 && !kv_node_has(roles, KV_NODE_GATEWAY))) return err;
    err = host_probe(env, c->resp_host, c->resp_port, why, why_size);
    return err == KV_OK ? host_probe(env, c->resp_host, c->resp_cluster_port, why, why_size) : err;
}

/* A half-started worker has sockets and tasks on a loop that never ran, so it cannot be taken down in order. It
 * has acknowledged nothing, and the store recovers from an exit at any point. */
[[noreturn]] static void abandon_start(const char *why)
{
    _exit(fail(why));
}

static void report_bug(void *journal, const char *file, int line, const char *rule)
{
    JOURNAL((struct journal *)journal, client, ERROR, "reply-bug", "at=%s:%d expected=\"%s\"", file, line, rule);
}

/* The worker needs ENV_UV_STACK_BYTES of stack. That of the main thread depends on `ulimit -s`. */
static void run_worker(struct process *p)
{
    struct rlimit stack;
    if (getrlimit(RLIMIT_STACK, &stack) == 0 && stack.rlim_cur >= ENV_UV_STACK_BYTES) env_uv_run(p->uv);
    else if (env_uv_spawn(p->uv) == KV_OK) env_uv_join(p->uv);
    else abandon_start("cannot start the worker's thread; next: raise ulimit -v or ulimit -u");
}

static void start_io_threads(struct process *p)
{
    uint64_t wanted = p->config.workers;
    p->config.workers = 1 + env_uv_start_threads(p->uv, (uint32_t)wanted - 1);
    if (p->config.workers < wanted)
        JOURNAL(&p->journal, main, WARN, "workers-limited", "workers=%llu wanted=%llu next=\"%s\"",
                (unsigned long long)p->config.workers, (unsigned long long)wanted, "raise ulimit -v, -u or -n");
}

static int run(struct process *p)
{
    char why[1024] = "";
    struct config *c = &p->config;
    enum kv_err err;
    int code = 1;
    p->journal = (struct journal){.node = (uint32_t)c->node_id,
                                  .json = strcmp(c->log_format, "json") == 0,
                                  .wall_ns = wall_ns,
                                  .write = write_line,
                                  .context = p};
    if (!env_stderr_start()) return fail("cannot start the thread that logs; next: raise ulimit -v or ulimit -u");
    const char *bad = NULL;
    if (journal_set(&p->journal, c->log_level, &bad) != KV_OK) {
        snprintf(why, sizeof why, "log.level: %s", bad != NULL ? bad : "does not parse");
        return fail(why);
    }
    if (getenv("KV_ABORT_ON_BUG") == NULL) kv_bugs_contain(report_bug, &p->journal);
    if (fit_resources(p, why, sizeof why) != KV_OK) return fail(why);
    if (p->pod != nullptr && !pod_enroll(c, p->pod, &p->journal, why, sizeof why)) return fail(why);
    if (env_uv_create(&p->uv) != KV_OK) return fail("cannot make an event loop: out of file descriptors or memory");
    struct env *env = env_uv_env(p->uv);
    env->owner = p;
    env->on_wake = on_wake;
    err = disk_uv_create(c->node_data, wake, env, &p->disk);
    if (err != KV_OK) {
        snprintf(why, sizeof why, "data directory %s: %s", c->node_data, disk_uv_failure(err));
        goto close_env;
    }
    if (is_first_start(c)) redis_data_warn(p);
    err = checkpoint_lmdb_check_host(c->node_data, why, sizeof why);
    if (err == KV_OK) err = first_start_check(c, disk_uv_disk(p->disk), why, sizeof why);
    if (err == KV_OK) err = data_level_check(c, disk_uv_disk(p->disk), &p->has_old_data, why, sizeof why);
    if (err == KV_CONFLICT) code = 5;
    if (err == KV_OK) err = load_keys(p, why, sizeof why);
    if (err != KV_OK) goto close_disk;
    if (!tls_mark_check(c, disk_uv_disk(p->disk), why, sizeof why)) {
        err = KV_BAD_ARGUMENT;
        code = 2;
        goto close_disk;
    }
    err = first_start_check_key(c, disk_uv_disk(p->disk), p->identity.public_key, why, sizeof why);
    if (err != KV_OK) code = 5;
    if (err == KV_OK) err = find_address(p, why, sizeof why);
    if (err == KV_OK) err = probe_ports(p, why, sizeof why);
    if (err != KV_OK) goto close_disk;
    err = find_place(p, why, sizeof why);
    if (err != KV_OK) {
        if (p->was_refused) code = 5;
        goto close_disk;
    }
    err = state_open(c, c->node_data, p->has_others, &p->journal, &p->checkpoint, why, sizeof why);
    if (err != KV_OK) goto close_disk;
    crash_watch(checkpoint_lmdb_suspect_fd(p->checkpoint));
    bool has_peers = c->node_count > 1 || p->has_others;
    if (worker_folders_merge(c, p->disk, p->checkpoint, has_peers, &p->journal, why, sizeof why) != KV_OK)
        abandon_start(why[0] != '\0' ? why : "out of memory");
    /* Only now, so that a merge that refuses to begin leaves a directory that its release can open. */
    if (p->has_old_data && data_level_raise(c, p->checkpoint, &p->journal, why, sizeof why) != KV_OK)
        abandon_start(why);
    err = tls_mark_write(c, disk_uv_disk(p->disk)); /* a full disk must not keep the node down */
    if (err != KV_OK) JOURNAL(&p->journal, main, WARN, "tls-mark-unsaved", "err=%s", kv_err_name(err));
    if (!keepalive_thread_start(&p->keepalive, c, &p->identity))
        abandon_start("cannot start the keepalive's thread; next: raise ulimit -v or ulimit -u");
    start_io_threads(p);
    struct worker_options o = {.config = c,
                               .env = env,
                               .disk = disk_uv_disk(p->disk),
                               .checkpoint = p->checkpoint,
                               .identity = &p->identity,
                               .clients = &p->clients,
                               .users = &p->users,
                               .publishes_files = true,
                               .tls = p->tls,
                               .refusals = &p->refusals,
                               .journal = &p->journal,
                               .keepalive = p->keepalive.keepalive,
                               .local_address = env_uv_local_address,
                               .spare_bytes = resources_spare_bytes,
                               .may_borrow = !p->is_memory_given,
                               .stop_wanted = stop_wanted,
                               .context = p};
    err = worker_create(&o, &p->worker, why, sizeof why);
    if (err == KV_OK && p->made_key) first_start_mark_own_key(c);
    if (err != KV_OK) abandon_start(why[0] != '\0' ? why : "out of memory");
    if (p->pod != nullptr) bootstrap_require_all(p->worker);
    if (original_is_copied(c->node_data)) copied_begin(p->worker);
    record_renew(p);
    env_uv_signal(p->uv, SIGTERM, on_signal, p);
    env_uv_signal(p->uv, SIGINT, on_signal, p);
    env_uv_signal(p->uv, SIGHUP, on_hangup, p);
    address_discover_clients(&p->config);
    err = worker_start(p->worker, why, sizeof why);
    if (err == KV_OK && first_start_was_member(c, store_id(p->worker->store)))
        accident_outgrown(p->worker, "the file KEY.used beside its key says that the node had");
    if (err == KV_OK) monitor_watch_directory(p->worker);
    if (err == KV_OK) err = http_start(p->worker, why, sizeof why);
    if (err == KV_OK) err = sentinel_listen(p->worker, why, sizeof why);
    if (err != KV_OK) abandon_start(why);
    JOURNAL(&p->journal, main, INFO, "serving",
            "version=%s node=%llu native=%s:%llu resp=%s:%llu cluster=%llu data=\"%s\" advertise=%s", KVD_VERSION,
            (unsigned long long)c->node_id, c->native_host, (unsigned long long)c->native_port, c->resp_host,
            (unsigned long long)c->resp_port, (unsigned long long)c->resp_cluster_port, c->node_data,
            address_advertised(c).host);
    bool listens_locally = kv_host_kind(kv_str(c->native_host)) == KV_HOST_LOOPBACK;
    if (listens_locally && kv_host_kind(kv_str(address_advertised(c).host)) != KV_HOST_LOOPBACK)
        JOURNAL(&p->journal, main, WARN, "unreachable", "advertise=%s native.host=%s next=\"%s\"",
                address_advertised(c).host, c->native_host,
                "other machines cannot reach loopback; set native.host to :: or to this machine's address");
    certificate_warn(p);
    p->watch_timer.fire = files_poll;
    env->ops->timer_start(env, &p->watch_timer, KV_SECONDS(1));
    if (p->failed) stop(p);
    run_worker(p);
    p->failed |= crash_was_contained();
    JOURNAL(&p->journal, main, INFO, "stopped", "clean=%d", !p->failed);
    code = p->failed ? 1 : 0;
    struct http_server *http = p->worker->http;
    env_uv_abandon(p->uv);
    bool is_original = !p->failed && !copied_is_pending(p->worker);
    worker_destroy(p->worker);
    if (is_original) original_record(c->node_data);
    http_destroy(http);
    keepalive_thread_stop(&p->keepalive);
    crash_watch(-1);
    disk_uv_destroy(p->disk); /* its threads may still use the checkpoint */
    p->checkpoint->ops->destroy(p->checkpoint);
    p->disk = NULL;
close_disk:
    if (p->disk != NULL) disk_uv_destroy(p->disk);
    keys_allowed_free(&p->clients);
    users_free(&p->users);
    tls_free(p->tls);
close_env:
    env_uv_destroy(p->uv);
    if (err != KV_OK) fail(why[0] != '\0' ? why : "out of memory");
    return code;
}

/* Sets the configuration from all its sources. `problems` gets one line for each error. */
static void configure(struct config *c, const char *file, char **argv, bool is_check, char *problems, size_t size)
{
    char why[4096] = "";
    int argc = 0;
    while (argv[argc] != NULL) argc++;
    if (file != NULL) (void)(is_check ? config_file_check : config_file)(c, file, problems, size);
    for (char **variable = environ; *variable != NULL; variable++)
        if (config_environment(c, (char *[]){*variable, NULL}, why, sizeof why) != KV_OK)
            config_problem(problems, size, "%s", why);
    command_line_apply(argc, argv, c, problems, size);
    (void)config_paths_expand(c, getenv("HOME"), problems, size);
    address_defaults(c);
    distance_defaults(c);
    if (config_check(c, why, sizeof why) != KV_OK) config_problem(problems, size, "%s", why);
    if (!is_check) return;
    struct tls *tls = NULL;
    (void)config_paths_check(c, problems, size);
    bool has_tls = c->tls_cert[0] != '\0' && c->tls_key[0] != '\0';
    if (has_tls && tls_load(c, &tls, why, sizeof why) != KV_OK)
        config_problem(problems, size, "%s", why);
    if (tls != NULL && tls_is_out_of_date(tls, why, sizeof why)) fprintf(stderr, "kvd: warning: %s\n", why);
    tls_free(tls);
}

static int report_check(const struct config *c)
{
    struct kv_buf sizes = {0};
    config_describe_sizes(c, &sizes);
    (void)env_stderr_write(kv_buf_slice(&sizes));
    kv_buf_free(&sizes);
    return puts("configuration ok") < 0;
}

static int help_config(void)
{
    struct kv_buf text = {0};
    config_help(&text);
    fwrite(kv_buf_slice(&text).data, 1, text.size, stdout);
    kv_buf_free(&text);
    return 0;
}

static int run_arguments(int argc, char **argv)
{
    static struct process p;
    struct config *c = &p.config;
    static char problems[16 << 10];
    const char *file = NULL;
    signal(SIGPIPE, SIG_IGN);
    signal(SIGHUP, SIG_IGN);  /* until it is handled: a reload must not end a node that is starting */
    signal(SIGXFSZ, SIG_IGN); /* the write fails with EFBIG instead */
    if (sodium_init() < 0) return fail("libsodium does not start");
    config_defaults(c);
    enum command_line_action action = command_line_action(argc, argv, &file, &p.pod);
    switch (action) {
    case COMMAND_LINE_HELP: return fputs(command_line_usage, stdout) < 0;
    case COMMAND_LINE_HELP_CONFIG: return help_config();
    case COMMAND_LINE_VERSION: return puts("kvd " KVD_VERSION) < 0;
    case COMMAND_LINE_MAKE_KEY: return make_key(file);
    case COMMAND_LINE_SHOW_KEY: return show_key(file);
    case COMMAND_LINE_MISTAKE: return 2;
    case COMMAND_LINE_RUN:
    case COMMAND_LINE_CHECK: break;
    }
    bool check_only = action == COMMAND_LINE_CHECK;
    configure(c, file, argv, check_only, problems, sizeof problems);
    if (problems[0] != '\0') {
        char *rest = problems;
        do fail(strsep(&rest, "\n"));
        while (check_only && rest != NULL);
        return 2;
    }
    if (check_only) return report_check(c);
    int code = run(&p);
    env_stderr_drain();
    return code;
}

/* By default glibc raises both thresholds with the largest block freed so far. Each thread that has once run a large
 * command then keeps tens of MiB at the top of its heap, which not even malloc_trim() returns. */
static void bound_malloc_retention(void)
{
    enum { MAPPED_BYTES_MIN = 4 << 20, KEPT_BYTES_MAX = 2 << 20 };
    (void)mallopt(M_MMAP_THRESHOLD, MAPPED_BYTES_MIN);
    (void)mallopt(M_TRIM_THRESHOLD, KEPT_BYTES_MAX);
    /* Where malloc() and mallopt() are replaced, as by AddressSanitizer, glibc sets up its own heap in the first
     * malloc_trim(), without a lock: that call must come before there are threads. */
    (void)malloc_trim(0);
}

int main(int argc, char **argv)
{
    bound_malloc_retention();
    kv_streams_reserve();
    return kv_stdout_finish("kvd", run_arguments(argc, argv));
}
