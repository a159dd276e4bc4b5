/* A role that was written below feature level 6 is only in its note, and the access table lacks it. */
#include <sodium.h>

#include "client/kv_client.h"
#include "server/backup/archive/archive.h"
#include "server/request/access/access.h"
#include "tests/sim/cluster.h"
#include "tests/unit/unit.h"
#include "tools/recovery/standby/role_row.h"

constexpr uint32_t NODES = 4; /* One of them has no replica of partition 0, and so cannot read the note. */

static struct sim *sim;
static struct cluster *cluster;
static struct kv_client *client;
static bool is_done;

static void run_for(uint64_t ns)
{
    sim_run_until(sim, sim_now_ns(sim) + ns);
}

static void setup(void)
{
    sim = sim_create(&(struct sim_options){
        .seed = 5, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = 100000, .delay_max_ns = 300000}});
    cluster = cluster_create(&(struct cluster_options){
        .sim = sim, .nodes = NODES, .replicas = 3, .seed = 5, .sync_min_ns = 100000, .sync_max_ns = 200000});
    struct kv_client_options o = {
        .timeout_ms = 3000, .seeds = {{.host = "10.0.0.1", .port = CLUSTER_NATIVE_PORT}}, .seed_count = 1};
    for (uint32_t i = 1; i <= NODES; i++) ck_assert(cluster_start(cluster, i));
    cluster_client_identity(cluster, &o.identity);
    o.env = sim_host_env(sim_host_add(sim, "10.0.1.1"));
    ck_assert_int_eq(kv_client_create(&o, &client), KV_OK);
    run_for(KV_SECONDS(5));
}

static void teardown(void)
{
    kv_client_close(client, nullptr, nullptr);
    run_for(KV_SECONDS(1));
    cluster_destroy(cluster);
    sim_destroy(sim);
}

static void on_done(struct kv_call *)
{
    is_done = true;
}

static enum kv_err ask(enum kv_op op, struct kv_slice a, struct kv_slice b, struct kv_slice c)
{
    struct kv_slice args[] = {a, b, c};
    struct kv_call call = {.op = op, .args = args, .arg_count = 3, .done = on_done};
    is_done = false;
    kv_client_call(client, &call);
    while (!is_done) ck_assert(sim_step(sim));
    return call.result.err;
}

static void role_write_as_level_5(enum role_state state)
{
    enum { NEW_FORM = 16, IS_WHOLE = 8 };
    const uint64_t numbers[] = {1, (uint64_t)NEW_FORM + state, 0, 0, 0, IS_WHOLE, 0, 0, 0, 0, 0};
    struct kv_buf note = {};
    struct kv_key key;
    struct role role;
    if (state == ROLE_PRIMARY) kv_buf_append_u8(&note, ARCHIVE_MARK_PRIMARY);
    archive_note_encode(&(struct archive_note){.is_read_only = role_is_read_only(&(struct role){.state = state})},
                        &note);
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) kv_feed_put_number(&note, numbers[i]);
    ck_assert(role_decode(kv_buf_slice(&note), &role) && role.state == state && role.is_whole);
    archive_note_key(ARCHIVE_NOTE_STANDBY, &key);
    ck_assert_int_eq(ask(KV_OP_ARCHIVENOTE, kv_key_slice(&key), kv_str(""), kv_buf_slice(&note)), KV_OK);
    ck_assert_int_eq(ask(KV_OP_ACCESSEDIT, kv_str("setting"), kv_str(ACCESS_ROLE), kv_str(ACCESS_UNSET)), KV_OK);
    kv_buf_free(&note);
}

/* ROLE_YIELDING is missing, because such a cluster refuses the edit that takes the role out of the table. */
static const enum role_state states[] = {ROLE_FOLLOWING, ROLE_SETTLING, ROLE_RELEASING,
                                         ROLE_PRIMARY,   ROLE_FENCED,   ROLE_DEMOTED};

START_TEST(the_note_decides_whether_the_cluster_takes_writes)
{
    enum role_state state = states[_i];
    bool is_writable = state == ROLE_PRIMARY || state == ROLE_RELEASING;
    role_write_as_level_5(state);
    for (uint32_t ms = 0; ms < 4000; ms += 10) {
        run_for(KV_MS(10));
        for (uint32_t node = 1; node <= NODES; node++) {
            const struct worker *w = cluster_worker(cluster, node);
            if (worker_group(w, KV_PARTITION_SYSTEM) != nullptr) ck_assert(archive_is_master(w) == is_writable);
        }
    }
    for (uint32_t node = 1; node <= NODES; node++) { /* AP keyspaces ask only the table. */
        const char *role = access_setting(cluster_worker(cluster, node), ACCESS_ROLE);
        ck_assert_str_eq(role, is_writable ? "" : state < ROLE_PRIMARY ? ACCESS_STANDBY : ACCESS_READ_ONLY);
    }
    ck_assert_int_eq(ask(KV_OP_KVPUT, kv_str("k"), kv_str("v"), kv_str("0")), is_writable ? KV_OK : KV_DENIED);
}
END_TEST

int main(void)
{
    if (sodium_init() < 0) return EXIT_FAILURE;
    Suite *suite = suite_create("role_in_note");
    TCase *tc = tcase_create("role_in_note");
    tcase_set_timeout(tc, 60);
    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_add_loop_test(tc, the_note_decides_whether_the_cluster_takes_writes, 0, sizeof states / sizeof states[0]);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
