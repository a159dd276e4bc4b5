/* What a user's name, passwords and rights mean over time: its starting keyspace, a rotation, a dropped keyspace, what
 * it sees of others, and its idempotency keys. */
#include <stdarg.h>

#include "client/wire/job.h"
#include "client/wire/txn.h"
#include "server/protocol/http/http.h"
#include "server/request/access/access.h"
#include "tests/unit/sim/access/clients.h"

static char pw[crypto_pwhash_STRBYTES], pw2[crypto_pwhash_STRBYTES];
static uint32_t carts, orders;
static struct test_socket one, two;

static void tune(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false;
    c->http_port = HTTP_PORT;
}

static __attribute__((format(printf, 1, 2))) enum kv_err try_edit(const char *format, ...)
{
    char command[400] = "ACCESSEDIT ";
    va_list list;
    va_start(list, format);
    (void)vsnprintf(command + strlen(command), sizeof command - strlen(command), format, list);
    va_end(list);
    ask(1, command);
    run_ms(100);
    return last.err;
}
#define EDIT(...) ck_assert_int_eq(try_edit(__VA_ARGS__), KV_OK)

static uint32_t create(const char *name)
{
    define_keyspace(KV_OP_KSCREATE, &(struct kv_keyspace){.name = kv_str(name), .kind = KV_KEY_HASH, .partitions = 2});
    return defaults.keyspace;
}

static void drop(const char *command)
{
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    ask(1, command);
    ck_assert_int_eq(last.err, KV_OK);
    run_ms(100);
}

static void begin(uint32_t nodes)
{
    start((struct cluster_options){.nodes = nodes, .tune = tune});
    client_env = sim_host_env(sim_host_add(sim, "10.0.1.1"));
    carts = create("carts");
    ask(1, "SET here carts");
    orders = create("orders");
    ask(1, "SET here orders");
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    ask(1, "SET here default");
    ck_assert_int_eq(crypto_pwhash_str(pw, "pw", 2, crypto_pwhash_OPSLIMIT_MIN, crypto_pwhash_MEMLIMIT_MIN), 0);
    ck_assert_int_eq(crypto_pwhash_str(pw2, "pw2", 3, crypto_pwhash_OPSLIMIT_MIN, crypto_pwhash_MEMLIMIT_MIN), 0);
}

#define EXPECT(s, command, text)                                                                                       \
    ck_assert_msg((redis_text(s, command), socket_has(s, text)), "%s: %.*s", command, (int)(s)->in.size,               \
                  kv_buf_slice(&(s)->in).data)

/* On a connection of its own. */
#define EXPECT_AS(login, command, text)                                                                                \
    do {                                                                                                               \
        socket_open(&two, CLUSTER_RESP_PORT);                                                                          \
        redis_text(&two, "AUTH " login);                                                                               \
        if ((command)[0] != '\0') EXPECT(&two, command, text);                                                         \
        else ck_assert_msg(socket_has(&two, text), "%.*s", (int)two.in.size, kv_buf_slice(&two.in).data);              \
        socket_close(&two);                                                                                            \
    } while (0)

/* ---- the starting keyspace ---- */

START_TEST(no_grant_moves_a_users_connections)
{
    begin(1);
    EDIT("add shop %s - write orders", pw);
    EDIT("add late %s", pw);
    EDIT("grant shop write carts");
    EDIT("grant late write orders");
    EDIT("grant late write *");
    EXPECT_AS("shop pw", "GET here", "orders");
    EXPECT_AS("late pw", "GET here", "orders");
    EDIT("revoke shop read orders");
    EXPECT_AS("shop pw", "GET here", "NOPERM");
    EDIT("start shop carts");
    EXPECT_AS("shop pw", "GET here", "carts");
    EDIT("add chosen %s - start orders - read default - read orders", pw);
    EXPECT_AS("chosen pw", "GET here", "orders");
    finish();
}
END_TEST

/* A user that was added below feature level 6 lacks the setting that makes its starting keyspace its database 0. */
START_TEST(no_grant_moves_database_0_of_an_old_user)
{
    begin(1);
    EDIT("add shop %s - write orders", pw);
    EDIT("add both %s - start orders - write orders - read default", pw);
    EDIT("setting " ACCESS_OWN_ZERO "shop " ACCESS_UNSET);
    EDIT("setting " ACCESS_OWN_ZERO "both " ACCESS_UNSET);
    EXPECT_AS("both pw", "SELECT 0\r\nGET here", "default");
    EXPECT_AS("shop pw", "SELECT 0\r\nGET here", "orders");
    EDIT("grant shop read default");
    EXPECT_AS("shop pw", "SELECT 0\r\nGET here", "orders");
    finish();
}
END_TEST

START_TEST(a_login_keeps_the_selected_keyspace)
{
    begin(1);
    EDIT("add shop %s - write orders - write carts", pw);
    EDIT("add root %s - admin *", pw);
    redis_open(&one, "shop", "orders");
    for (int i = 0; i < 3; i++) {
        redis_text(&one, (const char *[]){"AUTH shop pw", "HELLO 2 AUTH shop pw", "AUTH root pw"}[i]);
        EXPECT(&one, "GET here", "orders");
    }
    EXPECT(&one, "RESET", "RESET");
    EXPECT(&one, "AUTH shop pw", "OK");
    EDIT("start shop orders");
    EXPECT(&one, "AUTH shop pw", "OK");
    EXPECT(&one, "GET here", "carts");
    EXPECT(&one, "AUTH root pw", "OK"); /* nothing is selected, so another user starts in its own */
    EXPECT(&one, "GET here", "default");
    socket_close(&one);
    finish();
}
END_TEST

START_TEST(a_missing_starting_keyspace_is_not_replaced_by_default)
{
    begin(1);
    EDIT("add shop %s - start later - write *", pw);
    socket_open(&one, CLUSTER_RESP_PORT);
    EXPECT(&one, "AUTH shop pw", "OK");
    EXPECT(&one, "SET here lost", "no such keyspace");
    create("later");
    EXPECT(&one, "SET here later", "OK");
    ck_assert_str_eq(ask(1, "GET here"), "$5\r\nlater\r\n");
    EDIT("add cache %s - write db3", pw);
    EXPECT_AS("cache pw", "SET here db3", "OK");
    EXPECT(&one, "SELECT 3", "OK");
    EXPECT(&one, "GET here", "db3");
    EDIT("add guest %s - read orders", pw);
    redis_open(&two, "guest", "3");
    ck_assert(redis_text(&two, "GET here") == DENIED && !socket_has(&two, "db3"));
    socket_close(&two);
    ck_assert_int_eq(try_edit("add default open - start carts - write *"), KV_CONDITION);
    EXPECT(&one, "SELECT 0", "OK");
    EXPECT(&one, "GET here", "later");
    EXPECT(&one, "SELECT default", "OK");
    EXPECT(&one, "GET here", "default");
    socket_close(&one);
    finish();
}
END_TEST

/* ---- passwords ---- */

START_TEST(both_passwords_work_during_a_rotation)
{
    begin(1);
    EDIT("add shop %s - write orders", pw);
    redis_open(&one, "shop", "orders");
    EXPECT_AS("shop pw2", "", "WRONGPASS");
    EDIT("add-password shop %s", pw2);
    ck_assert_int_eq(try_edit("add-password shop %s", pw), KV_CONDITION);
    EXPECT(&one, "GET here", "orders");
    EXPECT_AS("shop pw2", "GET here", "orders");
    EXPECT_AS("shop pw3", "", "WRONGPASS");
    socket_close(&one);
    cluster_crash(cluster, 1, SIM_KILL); /* so that the old password is checked, not remembered */
    ck_assert(cluster_start(cluster, 1));
    settle();
    redis_open(&one, "shop", "orders");
    socket_open(&two, CLUSTER_RESP_PORT);
    EXPECT(&two, "AUTH shop pw2", "OK");
    if (_i == 0) EDIT("remove-old-password shop");
    else EDIT("password shop %s", pw2);
    RUN_UNTIL(one.is_closed)
    EXPECT(&two, "GET here", "orders");
    socket_close(&one);
    socket_close(&two);
    EXPECT_AS("shop pw", "", "WRONGPASS");
    finish();
}
END_TEST

START_TEST(a_hundred_old_passwords_lock_nobody_out)
{
    enum { SERVICES = 100 };
    static struct test_socket stale[SERVICES];
    begin(1);
    EDIT("add shop %s - write orders", pw);
    for (int round = 0; round < 4; round++) {
        for (int i = 0; i < SERVICES; i++) {
            socket_open(&stale[i], CLUSTER_RESP_PORT);
            kv_buf_printf(&stale[i].out, "AUTH %s old%d\r\n", i % 2 == 0 ? "shop" : "gone", i);
            socket_flush(&stale[i]);
        }
        EXPECT_AS("shop pw", "GET here", "orders");
        for (int i = 0; i < SERVICES; i++) {
            RUN_UNTIL(socket_has(&stale[i], "WRONGPASS"))
            socket_close(&stale[i]);
        }
    }
    finish();
}
END_TEST

START_TEST(a_repeated_login_is_checked_again_if_the_users_change)
{
    begin(1);
    EDIT("add other %s", pw2);
    EXPECT_AS("shop pw", "", "WRONGPASS");
    socket_open(&one, CLUSTER_RESP_PORT);
    kv_buf_append_text(&one.out, "AUTH shop pw\r\n");
    socket_flush(&one);
    run_ms(10);
    EDIT("add shop %s", pw);
    RUN_UNTIL(one.in.size > 0)
    ck_assert(socket_has(&one, "+OK"));
    socket_close(&one);
    finish();
}
END_TEST

START_TEST(a_node_without_its_cluster_calls_no_password_wrong)
{
    begin(3);
    EDIT("add known %s - write *", pw);
    cluster_crash(cluster, 1, SIM_KILL);
    if (_i == 1) cluster_wipe(cluster, 1);
    run_ms(2000);
    ask_args(2, KV_OP_ACCESSEDIT, (struct kv_slice[]){kv_str("add"), kv_str("shop"), kv_str(pw)}, 3);
    ck_assert_int_eq(last.err, KV_OK);
    for (uint32_t node = 2; node <= 3; node++) sim_host_pause(cluster_host(cluster, node), KV_SECONDS(5));
    ck_assert(cluster_start(cluster, 1));
    EXPECT_AS("known pw", "", _i == 0 ? "OK" : "LOADING");
    for (int i = 0; i < 4; i++) {
        socket_open(&one, CLUSTER_RESP_PORT);
        EXPECT(&one, ((const char *[]){"AUTH shop pw", "HELLO 3 AUTH shop pw", "AUTH pw", "AUTH default pw"}[i]),
               "LOADING");
        RUN_UNTIL(one.is_closed)
        socket_close(&one);
    }
    struct user bound = {.name = "app", .keyspace = "orders"};
    memcpy(bound.line, pw, sizeof bound.line);
    cluster_worker(cluster, 1)->o.users = &(struct users){&bound, 1};
    EXPECT_AS("app pw", "", _i == 0 ? "OK" : "LOADING");
    run_ms(10000);
    EXPECT_AS("app pw", "GET here", "orders");
    EXPECT_AS("shop pw", "", "OK");
    EXPECT_AS("shop pw2", "", "WRONGPASS");
    finish();
}
END_TEST

/* ---- other users' keyspaces ---- */

START_TEST(rights_end_with_their_keyspace)
{
    begin(1);
    EDIT("add shop %s - admin orders - read carts", pw);
    for (int is_restored = 1; is_restored >= 0; is_restored--) {
        struct kv_keyspace k = {.name = kv_str("orders"), .kind = KV_KEY_HASH, .based_on = is_restored ? orders : 0};
        if (!is_restored) drop("KSDROP orders JOB");
        define_keyspace(KV_OP_KSCREATE, &k);
        ck_assert_uint_gt(defaults.keyspace, orders);
        redis_open(&one, "shop", "orders");
        ck_assert_int_eq(redis_text(&one, "GET here"), is_restored ? SERVED : DENIED);
        socket_close(&one);
    }
    EXPECT_AS("shop pw", "GET here", "carts");
    finish();
}
END_TEST

static struct access_caller key_user(const char *name, uint8_t secret, const char *grants)
{
    struct channel_identity identity;
    struct access_caller caller;
    char key[2 * CHANNEL_KEY_BYTES + 1];
    channel_identity_make(&identity, (uint8_t[CHANNEL_KEY_BYTES]){0, secret});
    sodium_bin2hex(key, sizeof key, identity.public_key, CHANNEL_KEY_BYTES);
    EDIT("add %s %s %s %s", name, pw, key, grants);
    ck_assert(access_key_caller(cluster_worker(cluster, 1), identity.public_key, &caller));
    return caller;
}

/* Returns the reply, which may hold zero bytes. */
static struct kv_slice ask_as(struct access_caller *caller, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    static const struct env_addr peer = {"10.0.1.1", 1};
    struct request *r = request_make(cluster_worker(cluster, 1));
    r->body = (struct kv_request){.op = op, .args = args, .arg_count = count, .keyspace = defaults.keyspace};
    r->done = keep_answer;
    r->owner = &last;
    last.done = false;
    access_start(r, caller, &peer);
    wait_for(&last);
    return kv_slice(last.text.data, last.text.size - 1);
}

static bool has(struct kv_slice bytes, const char *text)
{
    return memmem(bytes.data, bytes.size, text, strlen(text)) != NULL;
}

static uint32_t partitions_shown(struct access_caller *caller, uint32_t keyspace)
{
    struct kv_arena arena = {0};
    struct kv_map_info map;
    struct resp_value bulk;
    struct kv_slice reply = ask_as(caller, KV_OP_KVMAP, NULL, 0);
    ck_assert_int_eq(resp_next(&reply, SIZE_MAX, &bulk), KV_OK);
    ck_assert_int_eq(kv_map_decode(bulk.text, &arena, &map), KV_OK);
    uint32_t count = 0;
    for (uint32_t i = 0; i < map.partition_count; i++) count += map.partitions[i].keyspace == keyspace;
    kv_arena_free(&arena);
    return count;
}

START_TEST(a_user_sees_only_its_keyspaces)
{
    char why[256], mine[32], theirs[32];
    begin(3);
    struct access_caller shop = key_user("shop", 1, "admin orders"), all = key_user("all", 2, "read *");
    create("secret");
    drop("KSDROP secret JOB");
    (void)snprintf(mine, sizeof mine, "\"keyspace\":%u,", orders);
    (void)snprintf(theirs, sizeof theirs, "\"keyspace\":%u,", carts);
    ck_assert_int_eq(http_start(cluster_worker(cluster, 1), why, sizeof why), KV_OK);
    struct http_server *http = cluster_worker(cluster, 1)->http;
    for (struct access_caller *c = &shop; c != NULL; c = c == &shop ? &all : NULL) {
        bool sees_all = c == &all;
        for (int i = 0; i < 2; i++) {
            struct kv_slice reply = ask_as(c, i == 0 ? KV_OP_KSLIST : KV_OP_KVMAP, NULL, 0);
            ck_assert(has(reply, "orders") && has(reply, "carts") == sees_all);
        }
        ck_assert_uint_eq(partitions_shown(c, orders), 2);
        ck_assert_uint_eq(partitions_shown(c, carts), sees_all ? 2 : 0);
        struct kv_slice status = ask_as(c, KV_OP_KVSTATUS, NULL, 0);
        ck_assert(has(status, mine) && has(status, theirs) == sees_all);
        ck_assert(has(ask_as(c, KV_OP_JOBLIST, NULL, 0), "secret") == sees_all && last.err == KV_OK);
        ck_assert(has(ask_as(c, KV_OP_JOBSHOW, &(struct kv_slice){(const uint8_t *)"1", 1}, 1), "secret") == sees_all);
        ck_assert_int_eq(last.err, sees_all ? KV_OK : KV_DENIED);
        for (int i = 0; i < 2; i++) {
            ask_as(c, i == 0 ? KV_OP_KVDOCTOR : KV_OP_KVHISTORY, NULL, 0);
            ck_assert_int_eq(last.err, sees_all ? KV_OK : KV_DENIED);
            ask_as(c, KV_OP_KSSHOW, (struct kv_slice[]){kv_str(i == 0 ? "carts" : "absent")}, 1);
            ck_assert_int_eq(last.err, !sees_all ? KV_DENIED : i == 0 ? KV_OK : KV_NO_KEYSPACE);
        }
        for (int i = 0; i < 3; i++) {
            const char *request = (const char *[]){"GET /v1/cluster", "GET /v1/status", "GET /v1/status?node=2"}[i];
            ck_assert_int_eq(http_ask(&one, c->name, request, "", kv_str("")), SERVED);
            run_ms(100);
            ck_assert(socket_has(&one, mine) && socket_has(&one, theirs) == sees_all);
            socket_close(&one);
        }
    }
    defaults.keyspace = carts;
    ck_assert(!has(ask_as(&shop, KV_OP_GET, (struct kv_slice[]){kv_str("k")}, 1), "carts") && last.err == KV_DENIED);
    EDIT("add root %s - admin *", pw);
    redis_open(&one, "root", "2");
    EXPECT(&one, "SET k v", "OK");
    EXPECT(&one, "INFO keyspace", "db2:");
    EDIT("grant shop read default");
    EXPECT_AS("shop pw", "INFO keyspace", "db0:");
    redis_open(&two, "shop", "orders");
    redis_text(&two, "INFO");
    ck_assert(!socket_has(&two, "db2:"));
    socket_close(&one);
    socket_close(&two);
    finish();
    http_destroy(http);
}
END_TEST

/* ---- idempotency keys ---- */

static const char *increment(struct access_caller *caller, struct kv_txn_body body)
{
    struct kv_buf bytes = {0};
    struct kv_slice key = kv_str("n");
    body.commands = &(struct kv_txn_command){KV_OP_INCR, &key, 1};
    body.command_count = 1;
    kv_txn_encode(&body, &bytes);
    ask_as(caller, KV_OP_TXN, (struct kv_slice[]){key, kv_buf_slice(&bytes)}, 2);
    kv_buf_free(&bytes);
    return (const char *)last.text.data;
}

START_TEST(each_user_has_its_own_idempotency_keys)
{
    begin(3);
    struct access_caller ann = key_user("ann", 1, "write *"), bob = key_user("bob", 2, "write *");
    /* With the key's own hash tag it is one entry; without, two phases. */
    struct kv_txn_body after = {.idempotency_key = kv_str(_i == 0 ? "{n}after" : "after")};
    for (int repeat = 0; repeat < 2; repeat++) {
        ck_assert_str_eq(increment(&ann, after), "*1\r\n:1\r\n");
        ck_assert_str_eq(increment(&bob, after), "*1\r\n:2\r\n");
    }
    after.owner = kv_str("ann");
    increment(&bob, after);
    ck_assert_int_eq(last.err, KV_BAD_ARGUMENT);
    finish();
}
END_TEST

START_TEST(an_empty_node_does_not_run_a_repeat_again)
{
    struct channel_identity identity;
    struct access_caller root;
    struct kv_txn_body body = {.idempotency_key = kv_str("{n}once")};
    begin(3);
    cluster_client_identity(cluster, &identity);
    ck_assert(access_key_caller(cluster_worker(cluster, 1), identity.public_key, &root));
    ck_assert_str_eq(increment(&root, body), "*1\r\n:1\r\n");
    cluster_crash(cluster, 1, SIM_KILL);
    cluster_wipe(cluster, 1);
    run_ms(2000);
    ck_assert(cluster_start(cluster, 1));
    RUN_UNTIL(cluster_worker(cluster, 1) != NULL)
    ck_assert_uint_eq(cluster_worker(cluster, 1)->feature_floor, 0);
    ck_assert(access_key_caller(cluster_worker(cluster, 1), identity.public_key, &root));
    RUN_UNTIL((increment(&root, body), last.err == KV_OK))
    ck_assert_str_eq((const char *)last.text.data, "*1\r\n:1\r\n");
    finish();
}
END_TEST

static void run_minutes(uint64_t minutes)
{
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(60 * minutes));
}

static void slow_down(void *context, struct config *c)
{
    tune(context, c);
    c->raft_heartbeat *= 20;
    c->raft_lease *= 20;
    c->raft_election *= 20;
}

/* Partition 0 is on nodes 1 to 3 of five. Node 4 keeps its trust without it, and loses it without a majority. */
START_TEST(trust_lasts_while_a_majority_of_nodes_is_in_reach)
{
    start((struct cluster_options){.nodes = 5, .replicas = 3, .tune = slow_down});
    RUN_UNTIL(try_edit("add shop - - write *") == KV_OK)
    run_ms(5000);
    struct worker *w = cluster_worker(cluster, 4);
    struct access_login login;
    ck_assert(access_account(w, kv_str("shop"), &login));
    struct access_caller shop = access_password_caller("shop", login.certificate_mark);
    cluster_crash(cluster, 1, SIM_KILL);
    cluster_crash(cluster, 2, SIM_KILL);
    run_minutes(16);
    ck_assert(!access_is_informed(w) && access_allows(w, &shop, KV_KEYSPACE_DEFAULT, RIGHT_WRITE));
    cluster_crash(cluster, 3, SIM_KILL);
    run_minutes(14);
    ck_assert(access_allows(w, &shop, KV_KEYSPACE_DEFAULT, RIGHT_WRITE));
    run_minutes(2);
    ck_assert(!access_allows(w, &shop, KV_KEYSPACE_DEFAULT, RIGHT_READ) && !access_may_monitor(w, &shop));
    ck_assert(cluster_start(cluster, 3));
    RUN_UNTIL(access_allows(w, &shop, KV_KEYSPACE_DEFAULT, RIGHT_WRITE))
    finish();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("tenants");
    TCase *t = tcase_create("tenants");
    tcase_set_timeout(t, 120);
    tcase_add_test(t, no_grant_moves_a_users_connections);
    tcase_add_test(t, no_grant_moves_database_0_of_an_old_user);
    tcase_add_test(t, a_login_keeps_the_selected_keyspace);
    tcase_add_test(t, a_missing_starting_keyspace_is_not_replaced_by_default);
    tcase_add_loop_test(t, both_passwords_work_during_a_rotation, 0, 2);
    tcase_add_test(t, a_repeated_login_is_checked_again_if_the_users_change);
    tcase_add_test(t, a_hundred_old_passwords_lock_nobody_out);
    tcase_add_loop_test(t, a_node_without_its_cluster_calls_no_password_wrong, 0, 2);
    tcase_add_test(t, rights_end_with_their_keyspace);
    tcase_add_test(t, a_user_sees_only_its_keyspaces);
    tcase_add_loop_test(t, each_user_has_its_own_idempotency_keys, 0, 2);
    tcase_add_test(t, an_empty_node_does_not_run_a_repeat_again);
    tcase_add_test(t, trust_lasts_while_a_majority_of_nodes_is_in_reach);
    suite_add_tcase(s, t);
    return unit_finish(s);
}
