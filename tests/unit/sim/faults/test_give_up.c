/* A partition is lost while transactions across three partitions are in every stage, and is then given up. Afterwards:
 * (1) No key is locked.
 * (2) The surviving keys of a transaction agree with what its client heard, and with each other, unless give-up has
 *     listed them.
 * (3) A transaction that commits by votes is whole among the survivors, and is there if it was acknowledged. */
#include <stdio.h>

#include "tests/unit/sim/transactions.h"
#include "tools/recovery/restore/client.h"
#include "tools/recovery/restore/in_doubt.h"

enum { NODES = 5, SIDES = 3, TRANSACTIONS = 24, STEP_NS = 300000 };
static const char stems[SIDES] = {'a', 'k', 'z'};
static const struct cluster_options five_nodes = {.nodes = NODES, .partitions = 1, .tune = keep_placement};

static struct {
    struct archive_link link;
    struct kv_keyspace keyspace;
    struct kv_arena arena;
    uint32_t holders[SIDES], partitions[SIDES], home;
    uint32_t turns_left; /* kvctl is killed after so many turns from its first guess. 0 means that it is not. */
    uint32_t guesses[2]; /* These count the keys that were listed as aborted, and as committed. */
    bool is_listed[TRANSACTIONS];
    struct answer answers[TRANSACTIONS];
} world;

static bool turn(void *)
{
    run_ms(1);
    return world.guesses[0] + world.guesses[1] == 0 || world.turns_left == 0 || --world.turns_left > 0;
}

static void guessed(void *, const struct archive_guess *guess)
{
    ck_assert_uint_eq(guess->key.size, 2);
    world.is_listed[guess->key.data[1] - 'A'] = true;
    world.guesses[guess->is_committed]++;
}

static void world_begin(void)
{
    start(five_nodes);
    struct kv_slice splits[] = {kv_str("h"), kv_str("p")};
    define_keyspace(
        KV_OP_KSCREATE,
        &(struct kv_keyspace){.name = kv_str("t"), .partitions = 3, .splits = splits, .split_count = 2, .replicas = 1});
    struct worker *w = cluster_worker(cluster, 1);
    ck_assert(kv_keyspace_copy(keyspaces_named(w, kv_str("t")), &world.arena, &world.keyspace));
    uint32_t taken = 0;
    for (uint32_t side = 0; side < SIDES; side++) {
        struct kv_key key;
        ck_assert_int_eq(kv_key_range(world.keyspace.id, kv_slice(&stems[side], 1), &key), KV_OK);
        const struct descriptor *d = map_descriptor(map_find(w, kv_key_slice(&key)));
        world.partitions[side] = d->id;
        world.holders[side] = d->replicas[0].node;
        taken |= 1U << d->replicas[0].node;
    }
    ck_assert_int_eq(__builtin_popcount(taken), SIDES);
    for (world.home = 1; (taken >> world.home & 1) != 0;) world.home++;

    struct kv_client_options o = {.env = sim_host_env(sim_host_add(sim, "10.0.9.1")), .seed_count = NODES};
    for (uint32_t i = 0; i < NODES; i++) {
        (void)snprintf(o.seeds[i].host, sizeof o.seeds[i].host, "10.0.0.%u", i + 1);
        o.seeds[i].port = CLUSTER_NATIVE_PORT;
    }
    cluster_client_identity(cluster, &o.identity);
    world.link = (struct archive_link){.turn = turn, .guessed = guessed};
    ck_assert_int_eq(kv_client_create(&o, &world.link.client), KV_OK);
}

static void client_closed(void *)
{
    world.link.client = nullptr;
}

static void world_end(void)
{
    kv_client_close(world.link.client, client_closed, nullptr);
    RUN_UNTIL(world.link.client == nullptr)
    for (uint32_t i = 0; i < TRANSACTIONS; i++) kv_buf_free(&world.answers[i].text);
    kv_arena_free(&world.arena);
    finish();
    memset(&world, 0, sizeof world);
}

/* Without a last step, it stops at the last acknowledgement, and only the middle partition hears more from the home. */
static void transactions_send(bool locks_first, uint64_t last_step_ns)
{
    for (uint32_t i = 0; i < TRANSACTIONS; i++) {
        char text[32], name = (char)('A' + i);
        (void)snprintf(text, sizeof text, "INCR a%c;INCR k%c;INCR z%c", name, name, name);
        (locks_first ? send_locking_first : send_txn)(world.home, text, &world.answers[i]);
        run_for(i + 1 < TRANSACTIONS ? STEP_NS : last_step_ns);
    }
    if (last_step_ns != 0) return;
    STEP_UNTIL(world.answers[TRANSACTIONS - 1].done)
    for (uint32_t side = 0; side < SIDES; side += 2)
        sim_link_block(sim, cluster_host(cluster, world.home), cluster_host(cluster, world.holders[side]));
}

static void give_up(uint32_t side)
{
    char id[16];
    (void)snprintf(id, sizeof id, "%u", world.partitions[side]);
    struct archive_call c = {.op = KV_OP_KSSUCCEED, .args = {kv_str(id), kv_str("")}, .arg_count = 2};
    run_ms(15000);
    ck_assert_msg(archive_call_run(&world.link, &c) == KV_OK, "%s", world.link.why);
    archive_call_free(&c);
    run_ms(8000); /* Recovery asks the successor meanwhile. */
}

static void successor_open(void)
{
    struct staging s = {.link = &world.link};
    enum kv_err err = staging_begin(&s, &(struct restore_part){.name = world.keyspace.name}, 1, 0);
    if (err == KV_OK)
        err = staging_add(&s, &(struct staging_order){.target = &world.keyspace, .keeping = RESTORE_REFILLS});
    if (err == KV_OK) err = staging_commit(&s);
    if (err == KV_OK) err = staging_await(&s);
    ck_assert_msg(err == KV_OK, "%s", world.link.why);
    staging_close(&s);
}

/* Returns the number of acknowledged transactions that were listed. */
static uint32_t survivors_check(uint32_t lost, bool locks_first)
{
    uint32_t count = 0, node = world.holders[(lost + 1) % SIDES];
    for (uint32_t i = 0; i < TRANSACTIONS; i++) {
        const struct answer *a = &world.answers[i];
        uint32_t present = 0;
        for (uint32_t side = 0; side < SIDES; side++) {
            char text[16];
            (void)snprintf(text, sizeof text, "GET %c%c", stems[side], 'A' + i);
            if (side == lost) continue;
            present += strcmp(ask(node, text), "$1\r\n1\r\n") == 0;
            ck_assert_msg(last.err == KV_OK, "%s", last.text.data);
        }
        bool is_acknowledged = a->done && a->err == KV_OK;
        count += is_acknowledged && world.is_listed[i];
        if (locks_first && world.is_listed[i]) continue;
        ck_assert_msg(present != 1, "transaction %u is torn", i);
        ck_assert_msg(!is_acknowledged || present == 2, "transaction %u is lost", i);
        ck_assert(world.is_listed[i] || !a->done || a->applied != KV_APPLIED_NO || is_acknowledged || present == 0);
    }
    return count;
}

/* The bits of `variant` choose the lost partition, the path, and what else fails. */
static uint32_t lose_and_give_up(uint32_t variant, uint64_t last_step_ns)
{
    uint32_t lost = variant & 1;
    bool locks_first = (variant & 2) != 0, survivor_crashes = (variant & 4) != 0, home_survives = variant >= 8;
    world_begin();
    transactions_send(locks_first, last_step_ns);
    cluster_crash(cluster, world.holders[lost], SIM_POWER);
    if (!home_survives) cluster_crash(cluster, world.home, SIM_POWER);
    if (survivor_crashes) cluster_crash(cluster, world.holders[2], SIM_POWER);
    for (uint32_t side = 0; side < SIDES && (home_survives || survivor_crashes); side++)
        sim_link_open(sim, cluster_host(cluster, world.home), cluster_host(cluster, world.holders[side]));
    if (survivor_crashes) ck_assert(cluster_start(cluster, world.home)); /* Partition 0 needs three nodes. */
    give_up(lost);
    if (survivor_crashes) {
        ck_assert(archive_is_transient(in_doubt_resolve(&world.link, &world.keyspace)));
        ck_assert_uint_eq(world.guesses[0] + world.guesses[1], 0);
        ck_assert(cluster_start(cluster, world.holders[2]));
        run_ms(8000);
        world.turns_left = 4;
        (void)in_doubt_resolve(&world.link, &world.keyspace);
        world.turns_left = 0;
    } else {
        ck_assert_msg(in_doubt_resolve(&world.link, &world.keyspace) == KV_OK, "%s", world.link.why);
        RUN_UNTIL(lock_rows() == 0)
        (void)survivors_check(lost, locks_first);
    }
    successor_open();
    RUN_UNTIL(lock_rows() == 0)
    uint32_t count = survivors_check(lost, locks_first);
    world_end();
    return count;
}

START_TEST(survivors_keep_what_was_acknowledged)
{
    uint32_t listed = 0, moments = (uint32_t)unit_sized(2, 16);
    for (uint32_t i = 0; i < moments; i++) listed += lose_and_give_up((uint32_t)_i, i * KV_MS(3) / moments);
    if (_i < 3) ck_assert_uint_gt(listed, 0);
}
END_TEST

/* The step would release the lock of a live transaction. */
START_TEST(a_client_sends_no_step_while_nothing_is_lost)
{
    struct kv_key key;
    world_begin();
    ck_assert_int_eq(kv_key_range(world.keyspace.id, kv_str("k"), &key), KV_OK);
    for (uint32_t round = 0; round < 2; round++) {
        struct archive_call c = {.op = KV_OP_TXRESOLVE, .args = {kv_key_slice(&key)}, .arg_count = 2};
        txn_step_put(&c.own, &(struct txn_step){});
        txn_item_put(&c.own, &(struct txn_item){.key = c.args[0], .data = kv_slice("x", round)});
        c.args[1] = kv_buf_slice(&c.own);
        ck_assert_int_eq(archive_call_run(&world.link, &c), KV_DENIED);
        archive_call_free(&c);
        if (round > 0) break;
        cluster_crash(cluster, world.holders[0], SIM_POWER); /* Even then a step may bring no effects. */
        give_up(0);
    }
    world_end();
}
END_TEST

/* An administrator may send steps while a successor waits, and nothing that a client sends may stop a node. */
START_TEST(a_senseless_step_stops_no_node)
{
    static const enum kv_op ops[] = {KV_OP_TXCOMMIT, KV_OP_TXRESOLVE, KV_OP_TXFORGET, KV_OP_TXABORT};
    static const char *const names[] = {"k", "kA", "z", "a", ""};
    uint64_t random = 1;
    world_begin();
    cluster_crash(cluster, world.holders[0], SIM_POWER);
    give_up(0);
    for (uint32_t i = 0; i < (uint32_t)unit_sized(200, 2000); i++) {
        struct kv_key keys[4];
        for (uint32_t n = 0; n < 4; n++) {
            uint32_t keyspace = world.keyspace.id - (n > 0 && kv_random_next(&random) % 16 == 0);
            const char *name = names[kv_random_next(&random) % (n == 0 ? 3 : 5)]; /* A survivor gets the step. */
            ck_assert_int_eq(kv_key_range(keyspace, kv_str(name), &keys[n]), KV_OK);
        }
        uint64_t bits = kv_random_next(&random);
        struct archive_call c = {.op = ops[i % 4], .args = {kv_key_slice(&keys[0])}, .arg_count = 2};
        struct txn_step step = {.id.nonce = {bits % 3}, .flags = (uint32_t)(bits >> 8 & bits >> 36 & 0xfffff)};
        if ((bits & 4) != 0) step.id.grant = TXN_PENDING;
        if ((bits & 8) != 0) step.primary = kv_key_slice(&keys[1]);
        txn_step_put(&c.own, &step);
        for (uint32_t n = bits >> 4 & 1; n < (bits >> 5 & 3); n++)
            txn_item_put(&c.own, &(struct txn_item){.key = kv_key_slice(&keys[n]), .grant = step.id.grant});
        c.args[1] = kv_buf_slice(&c.own);
        (void)archive_call_run(&world.link, &c);
        archive_call_free(&c);
    }
    ask_txn(world.home, "INCR kA;INCR z");
    ck_assert_int_eq(last.err, KV_OK);
    world_end();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("give-up");
    TCase *c = tcase_create("give-up");
    tcase_set_timeout(c, 120);
    tcase_add_loop_test(c, survivors_keep_what_was_acknowledged, 0, 12);
    tcase_add_test(c, a_client_sends_no_step_while_nothing_is_lost);
    tcase_add_test(c, a_senseless_step_stops_no_node);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
