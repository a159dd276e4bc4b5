/* Rights for every operation there is, and rate limits over several gateways, in simulated time. */
#include "client/base/endian.h"
#include "server/request/access/access_impl.h"
#include "tests/unit/sim/commands.h"

static const struct env_addr client_address = {"10.0.1.1", 1};

static void setup(void)
{
    start((struct cluster_options){.nodes = 3, .replicas = 3});
}

static void edit(const char *words)
{
    char command[256];
    snprintf(command, sizeof command, "ACCESSEDIT %s", words);
    const char *reply = ask(1, command);
    ck_assert_msg(last.err == KV_OK, "%s: %s", words, reply);
    sim_run_until(sim, sim_now_ns(sim) + KV_MS(200));
}

/* A user with a key that consists of one digit. */
static struct access_caller add_user(const char *name, char digit, const char *grant)
{
    char words[200], hex[2 * CHANNEL_KEY_BYTES + 1] = {0};
    uint8_t key[CHANNEL_KEY_BYTES];
    struct access_caller caller;
    memset(hex, digit, sizeof hex - 1);
    memset(key, (digit - '0') * 0x11, sizeof key);
    snprintf(words, sizeof words, "add %s - %s %s", name, hex, grant);
    edit(words);
    ck_assert(access_key_caller(cluster_worker(cluster, 3), key, &caller));
    return caller;
}

struct tally {
    uint32_t served, throttled, denied;
    uint32_t retry_after_ms;
};

static void count(struct request *r, const struct kv_reply *reply)
{
    struct tally *t = r->owner;
    t->served += reply->err == KV_OK;
    t->denied += reply->err == KV_DENIED;
    t->throttled += reply->err == KV_THROTTLED;
    if (reply->err == KV_THROTTLED) t->retry_after_ms = reply->retry_after_ms;
}

static void submit(uint32_t node, struct access_caller *caller, struct kv_request body, struct tally *t)
{
    struct request *r = request_make(cluster_worker(cluster, node));
    ck_assert_ptr_nonnull(r);
    worker_clock_forget(r->w);
    r->body = body;
    r->done = count;
    r->owner = t;
    access_start(r, caller, &client_address);
}

static void get(uint32_t node, struct access_caller *caller, struct tally *t)
{
    struct kv_slice key = kv_str("k");
    struct kv_request body = {.op = KV_OP_GET, .args = &key, .arg_count = 1, .level = KV_LEVEL_ANY};
    submit(node, caller, body, t);
}

static bool is_denied(struct access_caller *caller, enum kv_op op, uint32_t keyspace, struct kv_slice first)
{
    static struct tally t; /* an admitted request may end later */
    struct kv_slice args[8] = {first, first, first, first, first, first, first, first};
    uint32_t before = t.denied, arity = (uint32_t)kv_op_info(op)->arity_min;
    submit(2, caller,
           (struct kv_request){.op = op, .args = args, .arg_count = arity < 8 ? arity : 8, .keyspace = keyspace}, &t);
    return t.denied > before;
}

START_TEST(a_user_without_rights_may_only_find_its_way)
{
    struct access_caller nobody = {0}, guest = add_user("guest", '1', "- -");
    for (enum kv_op op = 1; op <= KV_OP_CODE_MAX; op++) {
        if (kv_op_info(op) == NULL) continue;
        bool is_open = op == KV_OP_KVMAP || op == KV_OP_KVPING || op == KV_OP_KVAWAIT || op == KV_OP_KSLIST ||
                       op == KV_OP_KVACCESS || op == KV_OP_JOBSHOW;                          /* judged by its reply */
        is_open = is_open || op == KV_OP_KVREDIS;                                            /* by the command in it */
        ck_assert_msg(is_denied(&nobody, op, 1, kv_str("1")), "%s without authentication", kv_op_info(op)->name);
        if (!is_open) ck_assert_msg(is_denied(&guest, op, 1, kv_str("1")), "%s without rights", kv_op_info(op)->name);
    }
}
END_TEST

START_TEST(a_reader_may_run_no_write)
{
    struct access_caller reader = add_user("reader", '2', "read *");
    struct kv_key start;
    kv_key_slot_start(KV_KEYSPACE_DEFAULT, 0, &start);
    for (enum kv_op op = 1; op <= KV_OP_CODE_MAX; op++)
        if (kv_op_info(op) != NULL && kv_op_info(op)->kind == KV_OP_KIND_W)
            ck_assert_msg(is_denied(&reader, op, 1, kv_key_slice(&start)), "%s", kv_op_info(op)->name);
    ck_assert(is_denied(&reader, KV_OP_KVMOVE, 1, kv_str("1")));
    ck_assert(is_denied(&reader, KV_OP_ACCESSLIST, 1, kv_str("")));
    ck_assert(!is_denied(&reader, KV_OP_GET, 1, kv_str("k")));
}
END_TEST

START_TEST(an_encoded_key_does_not_reach_another_keyspace)
{
    define_keyspace(KV_OP_KSCREATE,
                    &(struct kv_keyspace){.name = kv_str("mine"), .kind = KV_KEY_HASH, .partitions = 1});
    struct access_caller owner = add_user("owner", '3', "admin mine");
    struct kv_key own, other, system;
    kv_key_slot_start(defaults.keyspace, 0, &own);
    kv_key_slot_start(KV_KEYSPACE_DEFAULT, 0, &other);
    ck_assert_int_eq(kv_key_range(KV_KEYSPACE_SYSTEM, kv_str("a/"), &system), KV_OK);
    static const enum kv_op ops[] = {KV_OP_KVSCAN, KV_OP_KVCOUNT, KV_OP_KVCLEAR, KV_OP_KVSPLIT, KV_OP_KVMERGE};
    for (size_t i = 0; i < sizeof ops / sizeof ops[0]; i++) {
        ck_assert(is_denied(&owner, ops[i], defaults.keyspace, kv_key_slice(&other)));
        ck_assert(is_denied(&owner, ops[i], defaults.keyspace, kv_key_slice(&system)));
        ck_assert(is_denied(&owner, ops[i], defaults.keyspace, kv_str("")));
    }
    ck_assert(is_denied(&owner, KV_OP_KVSCAN, KV_KEYSPACE_DEFAULT, kv_key_slice(&own)));
    ck_assert(!is_denied(&owner, KV_OP_KVSCAN, defaults.keyspace, kv_key_slice(&own)));
}
END_TEST

/* Requests per millisecond at each of the three gateways, against a limit of 1,000 a second. */
static const uint32_t loads[][3] = {{3, 0, 0}, {2, 2, 2}, {5, 1, 0}};

START_TEST(a_limit_holds_over_all_gateways)
{
    enum { RATE = 1000, BURST = 1000 };
    uint32_t seconds = (uint32_t)unit_sized(15, 60);
    struct access_caller greedy[3], modest = add_user("modest", '4', "read default");
    greedy[0] = greedy[1] = greedy[2] = add_user("greedy", '5', "read default");
    edit("limit greedy * 1000 1000 1000");
    edit("limit * default 1200 1000 5000");
    struct tally all = {0}, other = {0};
    for (uint32_t ms = 0; ms < seconds * 1000; ms++) {
        for (uint32_t node = 0; node < 3; node++)
            for (uint32_t i = 0; i < loads[_i][node]; i++) get(node + 1, &greedy[node], &all);
        if (ms % 10 == 0) get(1, &modest, &other);
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(1));
    }
    ck_assert_uint_ge(all.served, seconds * RATE * 98 / 100);
    ck_assert_uint_le(all.served, seconds * RATE * 102 / 100 + BURST);
    ck_assert_uint_eq(other.served, seconds * 100); /* the refused requests took nothing from the keyspace's limit */
}
END_TEST

START_TEST(traffic_below_a_shared_limit_is_not_refused)
{
    struct access_caller callers[3];
    callers[0] = callers[1] = callers[2] = add_user("steady", '6', "read default");
    edit("limit steady default 1000 1000 50");
    struct tally t = {0};
    for (uint32_t i = 0; i < 9000; i++) {
        get(i % 3 + 1, &callers[i % 3], &t);
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(1000) / 900);
    }
    ck_assert_uint_eq(t.throttled, 0);
}
END_TEST

START_TEST(the_retry_hint_is_exact_and_survives_other_changes)
{
    struct access_caller caller = add_user("slow", '7', "read default");
    struct access_quota quota;
    struct tally t = {0};
    edit("limit slow * 6 60000 2");
    for (int i = 0; i < 3; i++) get(1, &caller, &t);
    ck_assert_uint_eq(t.throttled, 1);
    ck_assert_uint_eq(t.retry_after_ms, 10000);
    uint64_t refused_ns = sim_now_ns(sim);
    ck_assert(access_quota(cluster_worker(cluster, 1), &caller, KV_KEYSPACE_DEFAULT, &quota));
    ck_assert(quota.limit == 6 && quota.remaining == 0 && quota.reset_ms == 20000);
    edit("grant slow write default");
    sim_run_until(sim, refused_ns + KV_MS(9990));
    get(1, &caller, &t);
    ck_assert_uint_eq(t.throttled, 2);
    sim_run_until(sim, refused_ns + KV_MS(10010));
    get(1, &caller, &t);
    ck_assert_uint_eq(t.throttled, 2);
    edit("unlimit slow *");
    for (int i = 0; i < 10; i++) get(1, &caller, &t);
    ck_assert_uint_eq(t.throttled, 2);
}
END_TEST

START_TEST(the_table_holds_its_limit_of_users)
{
    char words[256];
    for (uint32_t i = 0; i <= USERS_MAX; i++) {
        snprintf(words, sizeof words, "ACCESSEDIT add user%u $argon2id$%080u %064u write keyspace%u", i, i, i, i);
        ask(1, words);
        ck_assert_int_eq(last.err, i < USERS_MAX ? KV_OK : KV_CONDITION);
    }
    cluster_crash(cluster, 3, SIM_KILL);
    cluster_wipe(cluster, 3);
    ck_assert(cluster_start(cluster, 3));
    RUN_UNTIL(cluster_worker(cluster, 3)->feature_floor != 0)
    ck_assert(access_needs_password(cluster_worker(cluster, 3))); /* no later than it knows its cluster */
}
END_TEST

START_TEST(a_removed_key_opens_nothing)
{
    char hex[2 * CHANNEL_KEY_BYTES + 1] = {0}, words[128];
    struct access_caller first = add_user("first", '1', "read *"), second = add_user("second", '2', "read *");
    memset(hex, '1', sizeof hex - 1);
    (void)snprintf(words, sizeof words, "ACCESSEDIT remove-key second %s", hex);
    ask(1, words);
    ck_assert_int_eq(last.err, KV_NOT_FOUND);
    ck_assert(access_is_current(cluster_worker(cluster, 3), &first));
    (void)snprintf(words, sizeof words, "remove-key first %s", hex);
    edit(words);
    ck_assert(!access_is_current(cluster_worker(cluster, 3), &first));
    ck_assert(is_denied(&first, KV_OP_GET, 1, kv_str("k")) && !is_denied(&second, KV_OP_GET, 1, kv_str("k")));
}
END_TEST

START_TEST(forgetting_the_files_of_a_node_opens_no_door)
{
    struct kv_buf text = {0};
    struct access_table files = {0};
    ck_assert(access_table_put(&files, (struct access_row){ACCESS_ROW_FILE_CLOSED, {"9"}}));
    access_table_encode(&files, &text);
    ck_assert(!access_needs_password(cluster_worker(cluster, 3)));
    ask_args(1, KV_OP_ACCESSFILES, (struct kv_slice[]){kv_str("9"), kv_buf_slice(&text)}, 2);
    ck_assert_int_eq(last.err, KV_OK);
    edit("forget 9");
    ck_assert(access_needs_password(cluster_worker(cluster, 3)));
    ask(1, "ACCESSEDIT forget 9");
    ck_assert_int_eq(last.err, KV_NOT_FOUND);
    access_table_free(&files);
    kv_buf_free(&text);
}
END_TEST

START_TEST(an_open_default_user_counts_only_on_loopback)
{
    struct config *c = &node_of(cluster, 3)->config;
    struct worker *w = cluster_worker(cluster, 3);
    edit("add default open");
    c->http_host[0] = '\0';
    ck_assert(access_has_passwords(w) && access_needs_password(w));
    (void)snprintf(c->resp_host, sizeof c->resp_host, "127.0.0.1");
    ck_assert(!access_needs_password(w));
    (void)snprintf(c->http_host, sizeof c->http_host, "10.0.0.3");
    ck_assert(access_needs_password(w));
}
END_TEST

START_TEST(files_too_large_to_publish_still_close_the_other_nodes)
{
    enum { KEYS = 4000 };
    static uint8_t keys[KEYS][CHANNEL_KEY_BYTES];
    static struct keys_allowed allowed = {keys, KEYS};
    struct access_caller caller;
    struct config *c = &node_of(cluster, 1)->config;
    struct worker *w = cluster_worker(cluster, 1);
    for (uint32_t i = 0; i < KEYS; i++) be32_put(keys[i], i + 1);
    (void)snprintf(c->resp_users, sizeof c->resp_users, "users");
    w->o.clients = &allowed;
    w->o.publishes_files = true;
    RUN_UNTIL(access_needs_password(cluster_worker(cluster, 3)))
    ck_assert(w->access->publishes_flag_only && !access_key_caller(cluster_worker(cluster, 3), keys[0], &caller));
}
END_TEST

/* `make sanitize` also finds what is leaked. */
START_TEST(a_node_ends_while_requests_wait_for_their_rights)
{
    struct access_caller guest = add_user("guest", '1', "- -"), anonymous = {.kind = CALLER_ANONYMOUS};
    struct kv_slice job = kv_str("1");
    struct answer held = {0};
    struct tally shown = {0};
    uint32_t node = cluster_coordinator(cluster) % 3 + 1;
    submit(node, &guest, (struct kv_request){.op = KV_OP_JOBSHOW, .args = &job, .arg_count = 1}, &shown);
    cluster_crash(cluster, node, SIM_KILL);
    cluster_wipe(cluster, node);
    ck_assert(cluster_start(cluster, node));
    struct request *r = request_make(cluster_worker(cluster, node));
    ck_assert_ptr_nonnull(r);
    r->body = (struct kv_request){.op = KV_OP_GET, .args = &job, .arg_count = 1};
    r->done = keep_answer;
    r->owner = &held;
    access_start(r, &anonymous, &client_address);
    ck_assert(!held.done);
    request_drop_all(cluster_worker(cluster, node));
    ck_assert(held.done && held.err == KV_CLOSED);
    held.done = false;
    sim_run_until(sim, sim_now_ns(sim) + KV_MS(500));
    ck_assert(!held.done && shown.served == 0 && cluster_worker(cluster, node)->access->held == NULL);
    kv_buf_free(&held.text);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("access");
    TCase *t = tcase_create("access");
    tcase_add_checked_fixture(t, setup, finish);
    tcase_set_timeout(t, 120);
    tcase_add_test(t, a_user_without_rights_may_only_find_its_way);
    tcase_add_test(t, a_reader_may_run_no_write);
    tcase_add_test(t, an_encoded_key_does_not_reach_another_keyspace);
    tcase_add_loop_test(t, a_limit_holds_over_all_gateways, 0, sizeof loads / sizeof loads[0]);
    tcase_add_test(t, traffic_below_a_shared_limit_is_not_refused);
    tcase_add_test(t, the_retry_hint_is_exact_and_survives_other_changes);
    tcase_add_test(t, the_table_holds_its_limit_of_users);
    tcase_add_test(t, a_removed_key_opens_nothing);
    tcase_add_test(t, forgetting_the_files_of_a_node_opens_no_door);
    tcase_add_test(t, an_open_default_user_counts_only_on_loopback);
    tcase_add_test(t, files_too_large_to_publish_still_close_the_other_nodes);
    tcase_add_test(t, a_node_ends_while_requests_wait_for_their_rights);
    suite_add_tcase(s, t);
    return unit_finish(s);
}
