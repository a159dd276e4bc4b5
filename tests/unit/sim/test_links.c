/* Links that are slow, long or broken. Each test asks for progress while the fault lasts. */
#include <stdio.h>
#include <stdlib.h>

#include "server/cluster/net/distance.h"
#include "server/cluster/net/peer.h"
#include "server/core/limits.h"
#include "server/pubsub/pubsub.h"
#include "server/replica/group/group.h"
#include "tests/unit/sim/access/clients.h"
#include "tests/unit/sim/transactions.h"

enum { NODES = 3, TEN_MBIT = 1250000, VALUE_BYTES = 4 << 20, WRITERS = 9 };

static uint8_t value[VALUE_BYTES];
static const char *const keys[] = {"a", "h", "p"}; /* one in each partition */

static struct sim_host *host(uint32_t node)
{
    return cluster_host(cluster, node);
}

static void allow_large_values(void *context, struct config *c)
{
    keep_placement(context, c);
    c->value_max = VALUE_BYTES;
}

static void create_partitions(void)
{
    struct kv_slice splits[] = {kv_str("h"), kv_str("p")};
    struct kv_keyspace k = {.name = kv_str("t"), .partitions = 3, .splits = splits, .split_count = 2, .replicas = 3};
    define_keyspace(KV_OP_KSCREATE, &k);
    run_for(KV_SECONDS(8)); /* leaders are in their places by then */
    links_dropped = 0;
}

static void begin(void)
{
    start((struct cluster_options){.nodes = NODES, .tune = allow_large_values});
    create_partitions();
}

static void limit_links(uint64_t rate)
{
    for (uint32_t from = 1; from <= NODES; from++)
        for (uint32_t to = 1; to <= NODES; to++) sim_link_rate(sim, host(from), host(to), rate);
}

static uint64_t bytes_into(uint32_t node)
{
    uint64_t bytes = 0;
    for (uint32_t from = 1; from <= NODES; from++)
        bytes += from != node ? sim_link_bytes(sim, host(from), host(node)) : 0;
    return bytes;
}

static uint64_t terms(void)
{
    uint64_t sum = 0, id;
    uint32_t cursor = 0;
    for (void *g; kv_map_next(&cluster_worker(cluster, 1)->groups, &cursor, &id, &g);)
        sum += raft_term_now(((struct group *)g)->raft);
    return sum;
}

static uint32_t after(uint32_t node)
{
    return node % NODES + 1;
}

/* Until `large` is answered, every node writes small values into every partition. Returns the longest wait outside the
 * partition of "a". */
static uint64_t write_beside(const struct answer *large)
{
    struct answer small[WRITERS] = {0};
    uint64_t sent_ns[WRITERS] = {0}, longest_ns = 0;
    for (uint32_t ms = 0; !large->done; ms += 20, run_for(KV_MS(20))) {
        ck_assert_uint_lt(ms, 40000);
        for (uint32_t i = 0; i < WRITERS; i++) {
            if (ms > 0 && i / NODES > 0 && sim_now_ns(sim) - sent_ns[i] > longest_ns)
                longest_ns = sim_now_ns(sim) - sent_ns[i];
            if (ms > 0 && !small[i].done) continue;
            ck_assert_int_eq(small[i].err, KV_OK);
            char key[8];
            (void)snprintf(key, sizeof key, "%s%u", keys[i / NODES], i);
            send_args(1 + i % NODES, KV_OP_SET, (struct kv_slice[]){kv_str(key), kv_str("1")}, 2, &small[i]);
            sent_ns[i] = sim_now_ns(sim);
        }
    }
    for (uint32_t i = 0; i < WRITERS; i++) {
        ck_assert_str_eq(wait_for(&small[i]), "+OK\r\n");
        kv_buf_free(&small[i].text);
    }
    return longest_ns;
}

static void send_large(uint32_t node, const char *key, size_t size, struct answer *a)
{
    send_args(node, KV_OP_SET, (struct kv_slice[]){kv_str(key), kv_slice(value, size)}, 2, a);
}

/* Forwarded, replicated and read back. */
START_TEST(a_large_value_crosses_once_and_small_writes_pass_it)
{
    begin();
    uint32_t leader = leader_of("a"), far = after(after(leader));
    uint64_t terms_before = terms(), leader_before = bytes_into(leader), far_before = bytes_into(far);
    limit_links(TEN_MBIT);
    send_large(after(leader), "a", VALUE_BYTES, &last);
    ck_assert_uint_lt(write_beside(&last), KV_SECONDS(1));
    ck_assert_str_eq(wait_for(&last), "+OK\r\n");
    settle();
    ck_assert_uint_lt(bytes_into(leader) - leader_before, VALUE_BYTES * 6 / 5);
    ck_assert_uint_lt(bytes_into(far) - far_before, VALUE_BYTES * 6 / 5);

    send_args(far, KV_OP_GET, (struct kv_slice[]){kv_str("a")}, 1, &last);
    ck_assert_uint_lt(write_beside(&last), KV_SECONDS(1));
    ck_assert(last.err == KV_OK && last.text.size > VALUE_BYTES);
    ck_assert_uint_eq(terms(), terms_before);
    ck_assert_uint_eq(links_dropped, 0);
    finish();
}
END_TEST

/* As when a full line drops a packet of each connection. */
START_TEST(a_stall_of_a_slow_link_causes_no_election)
{
    begin();
    uint32_t leader = leader_of("a");
    uint64_t terms_before = terms();
    limit_links(TEN_MBIT);
    send_large(leader, "a", VALUE_BYTES, &last);
    run_for(KV_SECONDS(1));
    for (uint32_t node = 1; node <= NODES; node++) sim_link_delay(sim, host(leader), host(node), KV_MS(700));
    run_for(KV_MS(100));
    for (uint32_t node = 1; node <= NODES; node++) sim_link_delay(sim, host(leader), host(node), 0);
    ck_assert_str_eq(wait_for(&last), "+OK\r\n");
    ck_assert(terms() == terms_before && links_dropped == 0);
    finish();
}
END_TEST

/* In one partition, and across two with either as the primary. A commit record holds the effects a second time. */
START_TEST(a_large_value_crosses_in_a_transaction)
{
    begin();
    uint32_t far = after(after(leader_of("a")));
    uint64_t before = bytes_into(far);
    limit_links(TEN_MBIT);
    struct kv_slice large[] = {kv_str(_i < 2 ? "a" : "z"), kv_slice(value, VALUE_BYTES)};
    struct kv_slice small = kv_str(_i == 1 ? "z" : "b");
    struct kv_txn_command commands[] = {{KV_OP_SET, large, 2}, {KV_OP_INCR, &small, 1}};
    send_body(after(leader_of("a")), &(struct kv_txn_body){.commands = commands, .command_count = 2}, &last);
    ck_assert_str_eq(wait_for(&last), "*2\r\n+OK\r\n:1\r\n");
    RUN_UNTIL(lock_rows() == 0)
    settle();
    ck_assert_uint_lt(bytes_into(far) - before, (_i == 0 ? 1U : 3U) * VALUE_BYTES * 6 / 5);
    finish();
}
END_TEST

START_TEST(a_large_value_crosses_once_in_an_ap_keyspace)
{
    start((struct cluster_options){.nodes = NODES, .tune = allow_large_values});
    define_keyspace(KV_OP_KSCREATE, &(struct kv_keyspace){.name = kv_str("ap"),
                                                          .kind = KV_KEY_HASH,
                                                          .partitions = 1,
                                                          .replicas = NODES,
                                                          .mode = KV_MODE_AP,
                                                          .sloppy = true});
    uint64_t before = bytes_into(3);
    limit_links(TEN_MBIT);
    send_large(1, "a", VALUE_BYTES, &last);
    ck_assert_str_eq(wait_for(&last), "+OK\r\n");
    run_for(KV_SECONDS(3));
    ck_assert_uint_lt(bytes_into(3) - before, VALUE_BYTES * 6 / 5);
    ck_assert_uint_eq(links_dropped, 0);
    finish();
}
END_TEST

enum source { FROM_MEMORY, FROM_DISK, FROM_SNAPSHOT, SOURCES };

static void keep_log(void *context, struct config *c)
{
    enum source source = *(const enum source *)context;
    c->coordinator_enabled = false;
    if (source != FROM_MEMORY) c->storage_log_cache = 64 << 10;
    if (source != FROM_SNAPSHOT) return;
    c->raft_log_keep = 64 << 10;
    c->storage_segment = c->storage_segment_max = c->storage_memtable = 256 << 10;
}

START_TEST(catching_up_sends_the_data_about_once)
{
    enum { ROWS = 400, ROW_BYTES = 30000 };
    enum source source = (enum source)_i;
    start((struct cluster_options){.nodes = NODES, .tune = keep_log, .context = &source});
    cluster_crash(cluster, 3, SIM_KILL);
    for (uint32_t i = 0; i < ROWS; i++) {
        char key[16];
        (void)snprintf(key, sizeof key, "row%u", i);
        send_large(1, key, ROW_BYTES, &last);
        ck_assert_str_eq(wait_for(&last), "+OK\r\n");
    }
    limit_links(TEN_MBIT / 2);
    uint64_t before = bytes_into(3);
    links_dropped = 0;
    ck_assert(cluster_start(cluster, 3));
    run_for(KV_SECONDS(2));
    ck_assert_str_eq(ask(3, "SET beside 1"), "+OK\r\n");
    settle();
    ck_assert_uint_lt(bytes_into(3) - before, ROWS * ROW_BYTES * 6 / 5);
    ck_assert_uint_eq(links_dropped, 0);
    finish();
}
END_TEST

/* ---- pub/sub ---- */

static struct listener {
    struct subscriber base;
    uint32_t heard;
    bool is_dropped;
} news, other;

static bool may_hear(struct subscriber *s, uint32_t keyspace)
{
    (void)keyspace;
    return !container_of(s, struct listener, base)->is_dropped;
}

static void deliver(struct subscriber *s, const struct pubsub_message *m, const struct kv_slice *pattern,
                    struct host_shared **copy)
{
    (void)m, (void)pattern, (void)copy;
    container_of(s, struct listener, base)->heard++;
}

static void drop(struct subscriber *s, const char *event)
{
    (void)event;
    container_of(s, struct listener, base)->is_dropped = true;
}

static void subscribe(struct listener *l, uint32_t node, const char *channel)
{
    *l = (struct listener){0};
    subscriber_init(&l->base, cluster_worker(cluster, node));
    l->base.may_hear = may_hear;
    l->base.deliver = deliver;
    l->base.drop = drop;
    ck_assert_int_eq(subscriber_add(&l->base, PUBSUB_CHANNEL, kv_str(channel)), KV_OK);
}

enum { MESSAGES = 30, MESSAGE_BYTES = 1 << 20 };

START_TEST(publishers_are_slowed_to_what_the_links_carry)
{
    struct answer published[MESSAGES] = {0};
    begin();
    subscribe(&news, 2, "news");
    limit_links(4 * TEN_MBIT);
    struct kv_slice args[] = {kv_str(PUBSUB_FORM_PUBLISH), kv_str("0"), kv_str("news"), kv_slice(value, MESSAGE_BYTES)};
    for (uint32_t i = 0; i < MESSAGES; i++) send_args(1, KV_OP_KVPUBLISH, args, 4, &published[i]);
    ck_assert_uint_lt(write_beside(&published[MESSAGES - 1]), KV_SECONDS(1));
    for (uint32_t i = 0; i < MESSAGES; i++) {
        ck_assert_str_eq(wait_for(&published[i]), ":1\r\n");
        kv_buf_free(&published[i].text);
    }
    ck_assert(news.heard == MESSAGES && !news.is_dropped && links_dropped == 0);
    subscriber_free(&news.base);
    finish();
}
END_TEST

/* As of a script or a transaction. */
START_TEST(a_message_that_cannot_wait_is_counted_and_ends_its_subscribers)
{
    start((struct cluster_options){.nodes = NODES});
    subscribe(&news, 2, "news");
    subscribe(&other, 2, "other");
    limit_links(TEN_MBIT);
    struct worker *w = cluster_worker(cluster, 1);
    struct pubsub_message m = {KV_KEYSPACE_DEFAULT, false, kv_str("news"), .payload = kv_slice(value, MESSAGE_BYTES)};
    for (uint32_t i = 0; i < MESSAGES; i++) (void)pubsub_publish(w, &m);
    RUN_UNTIL(news.is_dropped)
    ck_assert(pubsub_lost_count(w) > 0 && !other.is_dropped && links_dropped == 0);
    subscriber_free(&news.base);
    subscriber_free(&other.base);
    finish();
}
END_TEST

/* On the publisher's node, and on another. */
START_TEST(publishers_are_slowed_to_what_matching_takes)
{
    enum { PATTERNS = 100, STEPS = 20000 };
    struct answer published[MESSAGES] = {0};
    start((struct cluster_options){.nodes = NODES});
    server_limits.glob_steps = STEPS;
    subscribe(&news, 1 + (uint32_t)_i, "a-channel-of-news");
    for (uint32_t i = 0; i < PATTERNS; i++) {
        char pattern[16];
        (void)snprintf(pattern, sizeof pattern, "*:%u", i);
        ck_assert_int_eq(subscriber_add(&news.base, PUBSUB_PATTERN, kv_str(pattern)), KV_OK);
    }
    struct kv_slice args[] = {kv_str(PUBSUB_FORM_PUBLISH), kv_str("0"), kv_str("a-channel-of-news"), kv_str("x")};
    for (uint32_t i = 0; i < MESSAGES; i++) send_args(1, KV_OP_KVPUBLISH, args, 4, &published[i]);
    for (uint32_t i = 0; i < MESSAGES; i++) {
        ck_assert_str_eq(wait_for(&published[i]), ":1\r\n");
        kv_buf_free(&published[i].text);
    }
    ck_assert(news.heard == MESSAGES && !news.is_dropped);
    subscriber_free(&news.base);
    server_limits = server_limits_default;
    finish();
}
END_TEST

static void set_links_of(uint32_t node, void (*set)(struct sim *s, struct sim_host *from, struct sim_host *to))
{
    for (uint32_t peer = 1; peer <= NODES; peer++) {
        set(sim, host(node), host(peer));
        set(sim, host(peer), host(node));
    }
}

enum loss { LOST_WITHOUT_LINK, LOST_WITH_LINK, LOST_AFTER_DEADLINE, LOST_WITH_ITS_REPORT, LOSSES };

START_TEST(a_message_that_a_link_loses_ends_its_subscribers)
{
    enum loss loss = (enum loss)_i;
    start((struct cluster_options){.nodes = NODES});
    subscribe(&news, 2, "news");
    subscribe(&other, 2, "other");
    ck_assert_str_eq(ask(1, "KVPUBLISH publish 0 other hello"), ":1\r\n");
    struct peers *peers = cluster_worker(cluster, 1)->peers;
    set_links_of(2, sim_link_block);
    if (loss == LOST_WITHOUT_LINK) RUN_UNTIL(!peer_connected(peers, 2))
    if (loss == LOST_AFTER_DEADLINE) defaults.deadline_ms = 100;
    if (loss == LOST_WITH_ITS_REPORT) peer_report_lost_messages(peers, 2, pubsub_channel_bit(kv_str("news")));
    else ck_assert_str_eq(ask(1, "KVPUBLISH publish 0 news hello"), ":0\r\n");
    run_for(KV_SECONDS(1));
    sim_cut_connections(sim, host(1), host(2));
    set_links_of(2, sim_link_open);
    run_for(KV_SECONDS(2));
    bool was_under_way = loss == LOST_WITH_LINK || loss == LOST_AFTER_DEADLINE;
    ck_assert_uint_le(news.heard, was_under_way); /* A link that breaks may deliver what was under way. */
    ck_assert(news.is_dropped && !other.is_dropped);

    subscriber_free(&news.base); /* the loss is told once */
    subscribe(&news, 2, "news");
    sim_cut_connections(sim, host(1), host(2));
    run_for(KV_SECONDS(2));
    ck_assert(!news.is_dropped);
    subscriber_free(&news.base);
    subscriber_free(&other.base);
    finish();
}
END_TEST

/* ---- a client's own link ---- */

static void put_as_client(uint64_t rate, uint64_t round_trip_ns, size_t size)
{
    start((struct cluster_options){.nodes = 1, .tune = allow_large_values});
    struct sim_host *client = sim_host_add(sim, "10.0.1.1");
    client_env = sim_host_env(client);
    sim_link_rate(sim, client, host(1), rate);
    sim_link_delay(sim, client, host(1), round_trip_ns);
    struct channel_identity identity;
    cluster_client_identity(cluster, &identity);
    struct kv_client *kv = native_open(&identity, KV_KEYSPACE_DEFAULT);
    struct kv_slice args[] = {kv_str("a"), kv_slice(value, size)};
    struct kv_call call = {.op = KV_OP_SET, .args = args, .arg_count = 2, .timeout_ms = 5000, .done = native_done};
    last.done = false;
    kv_client_call(kv, &call);
    RUN_UNTIL(last.done)
    ck_assert_int_eq(last.err, KV_OK);
    ck_assert_uint_lt(sim_link_bytes(sim, client, host(1)), size * 6 / 5 + 4096);
    native_close(kv);
    finish();
}

START_TEST(a_client_sends_a_large_value_once)
{
    put_as_client(TEN_MBIT, 0, VALUE_BYTES);
}
END_TEST

START_TEST(a_far_client_is_served)
{
    put_as_client(0, KV_MS(600), 1);
}
END_TEST

/* ---- a broken link ---- */

static void every_node_serves_everything(void)
{
    for (uint32_t node = 1; node <= NODES; node++) {
        ck_assert_str_eq(ask(node, "MSET a 1 h 2 p 3"), "+OK\r\n");
        ck_assert_str_eq(ask_txn(node, "INCR a;INCR h;INCR p"), "*3\r\n:2\r\n:3\r\n:4\r\n");
        ck_assert_str_eq(ask(node, "GET a"), "$1\r\n2\r\n");
        ck_assert_str_eq(ask(node, "INCR h"), ":4\r\n");
        ck_assert_str_eq(ask(node, "DEL p"), ":1\r\n");
        subscribe(&news, after(after(node)), "news");
        ck_assert_str_eq(ask(node, "KVPUBLISH publish 0 news hello"), ":1\r\n");
        subscriber_free(&news.base);
    }
}

static bool doctor_says(uint32_t node, const char *text)
{
    return strstr(ask(node, "KVDOCTOR"), text) != NULL;
}

static uint32_t via(uint32_t from, uint32_t to)
{
    return peer_via(cluster_worker(cluster, from)->peers, to);
}

/* Both ways or one way. */
START_TEST(a_broken_link_goes_through_a_third_node_until_it_heals)
{
    begin();
    sim_link_block(sim, host(1), host(3));
    if (_i == 0) sim_link_block(sim, host(3), host(1));
    ck_assert_str_eq(ask(1, "MSET a 0 h 0 p 0"), "+OK\r\n");
    RUN_UNTIL(via(1, 3) == 2 && via(3, 1) == 2)
    links_dropped = 0;
    ck_assert(doctor_says(3, "the link between nodes 1 and 3 is broken") && !doctor_says(2, "link_broken"));
    every_node_serves_everything();
    send_large(3, "a", VALUE_BYTES, &last);
    ck_assert_str_eq(wait_for(&last), "+OK\r\n");
    ck_assert(ask(1, "GET a") != NULL && last.text.size > VALUE_BYTES);
    run_for(KV_SECONDS(5));
    ck_assert_uint_eq(links_dropped, 0);

    cluster_crash(cluster, 2, SIM_KILL);
    run_for(KV_SECONDS(1));
    ck_assert(!peer_connected(cluster_worker(cluster, 1)->peers, 3) && cluster_start(cluster, 2));
    RUN_UNTIL(via(1, 3) == 2 && via(3, 1) == 2)

    sim_link_open(sim, host(1), host(3));
    sim_link_open(sim, host(3), host(1));
    RUN_UNTIL(via(1, 3) == 0 && via(3, 1) == 0)
    every_node_serves_everything();
    ck_assert(via(1, 3) == 0 && via(3, 1) == 0 && !doctor_says(3, "cannot dial"));
    finish();
}
END_TEST

/* ---- far nodes ---- */

static void allow_distance(void *context, struct config *c)
{
    keep_placement(context, c);
    c->raft_election = KV_MS(1500);
    distance_defaults(c);
}

static void start_apart(void (*tune)(void *context, struct config *c))
{
    ck_assert_int_ge(sodium_init(), 0);
    sim = sim_create(&(struct sim_options){
        .seed = 2, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = KV_MS(149), .delay_max_ns = KV_MS(151)}});
    cluster = cluster_create(&(struct cluster_options){.sim = sim,
                                                       .nodes = NODES,
                                                       .tune = tune,
                                                       .sync_min_ns = KV_MS(1),
                                                       .sync_max_ns = KV_MS(1),
                                                       .event = count_links_dropped});
    for (uint32_t node = 1; node <= NODES; node++) ck_assert(cluster_start(cluster, node));
    defaults = (struct kv_request){.keyspace = KV_KEYSPACE_DEFAULT};
    run_for(KV_SECONDS(20));
}

START_TEST(three_sites_work_with_one_setting)
{
    start_apart(allow_distance);
    settle();
    create_partitions();
    uint64_t terms_before = terms();
    every_node_serves_everything();
    struct answer rivals[NODES] = {0};
    for (uint32_t node = 1; node <= NODES; node++) send_txn(node, "INCR a;INCR h;INCR p", &rivals[node - 1]);
    for (struct answer *a = rivals; a < rivals + NODES; kv_buf_free(&a++->text))
        ck_assert_msg(wait_for(a)[0] == '*', "%s", a->text.data);
    ck_assert(links_dropped == 0 && terms() == terms_before);
    ck_assert_int_eq(cluster_worker(cluster, 1)->clock.trust, CLOCK_CONFIRMED);
    ck_assert(!doctor_says(1, "election_too_short"));

    uint32_t leader = leader_of("a");
    cluster_crash(cluster, leader, SIM_POWER);
    run_for(KV_SECONDS(6));
    ck_assert_str_eq(ask(after(leader), "MSET a 1 h 2 p 3"), "+OK\r\n");
    finish();
}
END_TEST

START_TEST(doctor_says_when_the_election_timeout_is_too_short)
{
    start_apart(keep_placement);
    ck_assert(doctor_says(1, "election_too_short") && doctor_says(1, "--raft-election 1500ms"));
    finish();
}
END_TEST

START_TEST(a_reply_over_the_frame_limit_crosses_in_pieces)
{
    enum { ELEMENTS = 5 };
    begin();
    uint32_t leader = leader_of("a");
    for (int i = 0; i < ELEMENTS; i++) {
        value[0] = (uint8_t)i;
        ask_args(leader, KV_OP_RPUSH, (struct kv_slice[]){kv_str("a"), kv_slice(value, sizeof value)}, 2);
    }
    struct answer local = {0};
    send_args(leader, KV_OP_LRANGE, (struct kv_slice[]){kv_str("a"), kv_str("0"), kv_str("-1")}, 3, &local);
    wait_for(&local);
    ck_assert_uint_gt(local.text.size, ELEMENTS * sizeof value);
    ask(leader % NODES + 1, "LRANGE a 0 -1");
    ck_assert(kv_slice_eq(kv_buf_slice(&last.text), kv_buf_slice(&local.text)));
    ck_assert_str_eq(ask(leader % NODES + 1, "LLEN a"), ":5\r\n");
    kv_buf_free(&local.text);
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("links");
    TCase *c = tcase_create("links");
    tcase_add_test(c, a_large_value_crosses_once_and_small_writes_pass_it);
    tcase_add_test(c, a_stall_of_a_slow_link_causes_no_election);
    tcase_add_loop_test(c, a_large_value_crosses_in_a_transaction, 0, 3);
    tcase_add_test(c, a_large_value_crosses_once_in_an_ap_keyspace);
    tcase_add_loop_test(c, catching_up_sends_the_data_about_once, 0, SOURCES);
    tcase_add_test(c, publishers_are_slowed_to_what_the_links_carry);
    tcase_add_test(c, a_message_that_cannot_wait_is_counted_and_ends_its_subscribers);
    tcase_add_loop_test(c, publishers_are_slowed_to_what_matching_takes, 0, 2);
    tcase_add_loop_test(c, a_message_that_a_link_loses_ends_its_subscribers, 0, LOSSES);
    tcase_add_test(c, a_client_sends_a_large_value_once);
    tcase_add_test(c, a_far_client_is_served);
    tcase_add_test(c, a_reply_over_the_frame_limit_crosses_in_pieces);
    tcase_add_loop_test(c, a_broken_link_goes_through_a_third_node_until_it_heals, 0, 2);
    tcase_add_test(c, three_sites_work_with_one_setting);
    tcase_add_test(c, doctor_says_when_the_election_timeout_is_too_short);
    tcase_set_timeout(c, 120);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
