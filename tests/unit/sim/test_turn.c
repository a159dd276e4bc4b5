#include "server/cluster/map.h"
#include "server/node/loop.h"
#include "server/replica/group/group.h"
#include "server/request/request.h"
#include "tests/unit/sim/calm_cluster.h"

/* What a turn makes of the writes that came in it: they wait beside others of their partition, keep their order whatever
 * happens to the map meanwhile, and go on at once when there are enough of them. */
enum { KEYS = 24,
       ROUNDS = 8 };

static char keys[KEYS][8];

static void append(uint32_t node, const char *text)
{
    for (uint32_t i = 0; i < KEYS; i++) {
        snprintf(keys[i], sizeof keys[i], "k%u", i);
        ask(node, KV_OP_APPEND, keys[i], text, NULL);
    }
}

static void check_all(uint32_t node, const char *expected)
{
    for (uint32_t i = 0; i < KEYS; i++) {
        ask(node, KV_OP_GET, keys[i], NULL, NULL);
        run(1000);
        ck_assert_int_eq(last, KV_OK);
        ck_assert_str_eq(said, expected);
    }
}

/* Of three nodes, the one that is asked leads some of the partitions and follows in the others. */
START_TEST(writes_keep_their_order)
{
    for (uint32_t nodes = 1; nodes <= 3; nodes += 2) {
        begin_tuned(nodes, NULL);
        char text[2] = "0";
        for (int i = 0; i < ROUNDS; i++, text[0]++) append(1, text); /* no event in between */
        run(3000);
        ck_assert_uint_eq(answers, KEYS * ROUNDS);
        check_all(1, "$8\r\n01234567\r\n");
        end();
    }
}
END_TEST

/* Their turn comes late, if the node stands still: the others go on in the order they came. */
START_TEST(what_is_collected_can_expire)
{
    enum { WRITES = 4 };
    static const char *const texts[WRITES] = {"0", "1", "2", "3"};
    for (uint32_t late = 0; late < 1u << WRITES; late++) {
        begin_tuned(1, NULL);
        struct worker *w = cluster_worker(cluster, 1);
        char expected[24] = "", value[WRITES + 1] = "";
        uint32_t expired = 0, size = 0;
        for (uint32_t i = 0; i < WRITES; i++) ask(1, KV_OP_APPEND, "k", texts[i], NULL);
        uint64_t place = 0;
        for (uint32_t i = 0; i < WRITES; i++) {
            struct request *r = request_open_next(w, &place);
            ck_assert_int_eq(r->state, REQUEST_COLLECTED);
            if ((late >> i & 1) != 0) r->deadline_ns = 0, expired++;
            else value[size++] = texts[i][0];
        }
        w->routing->deadlines_ns = 0;
        request_tick(w, env_now_ns(w->env));
        ck_assert_uint_eq(answers, expired);
        run(1000);
        ck_assert_uint_eq(answers, WRITES);
        ask(1, KV_OP_GET, "k", NULL, NULL);
        run(1000);
        if (size > 0) snprintf(expected, sizeof expected, "$%u\r\n%s\r\n", size, value);
        ck_assert_str_eq(said, size > 0 ? expected : "_\r\n");
        end();
    }
}
END_TEST

/* Their partitions were found by the old one. */
START_TEST(a_new_map_is_for_later_ones)
{
    begin_tuned(1, NULL);
    struct worker *w = cluster_worker(cluster, 1);
    append(1, "0");
    ck_assert_uint_gt(w->routing->collecting.count, 1);
    w->map->is_stale = true;
    ask(1, KV_OP_APPEND, "k", "1", NULL);
    ck_assert_uint_eq(w->routing->collecting.count, 1);
    run(1000);
    ck_assert_uint_eq(answers, KEYS + 1);
    end();
}
END_TEST

START_TEST(a_turn_ends_when_it_has_taken_enough)
{
    begin_tuned(1, NULL);
    struct worker *w = cluster_worker(cluster, 1);
    append(1, "0");
    uint64_t turns = w->turns;
    worker_took(w, (256 << 10) - 1);
    ck_assert_uint_eq(w->turns, turns);
    ck_assert_uint_gt(w->routing->collecting.count, 0);
    worker_took(w, 1);
    ck_assert_uint_eq(w->turns, turns + 1);
    ck_assert_uint_eq(w->routing->collecting.count, 0);
    worker_took(w, 1);
    ck_assert_uint_eq(w->turns, turns + 1); /* it counts anew */
    run(1000);
    check_all(1, "$1\r\n0\r\n");
    end();
}
END_TEST

static bool was_queued;
static void look_at_log(struct request *r, const struct kv_reply *reply)
{
    was_queued = log_has_queued(store_log(r->w->store));
    answered(r, reply);
}

/* The disk writes what a large turn took in while the turn applies and answers what it wrote before. */
START_TEST(a_large_turn_writes_first)
{
    for (int is_large = 0; is_large < 2; is_large++) {
        begin_tuned(1, NULL);
        struct worker *w = cluster_worker(cluster, 1);
        struct kv_slice args[2] = {kv_str("k"), kv_str("0")};
        struct request *r = request_make(w);
        ck_assert_ptr_nonnull(r);
        r->done = look_at_log;
        r->body = (struct kv_request){.op = KV_OP_APPEND, .args = args, .arg_count = 2, .keyspace = KV_KEYSPACE_DEFAULT};
        w->read_turn = w->turns; /* somebody reads: the loop does not wait for the disk */
        request_start(r);
        while (w->routing->collecting.count > 0 || w->turn.queued) ck_assert(sim_step(sim));
        ck_assert_uint_eq(answers, 0);
        w->in_turn = true; /* no turn begins before the disk is done */
        ask(1, KV_OP_APPEND, "other", "1", NULL);
        run(3);
        w->in_turn = false;
        ck_assert_uint_gt(w->routing->collecting.count, 0);
        ck_assert_uint_eq(answers, 0);
        worker_took(w, is_large ? 32 << 10 : 1);
        worker_turn(w);
        while (answers == 0) ck_assert(sim_step(sim));
        ck_assert_int_eq(was_queued, !is_large);
        run(1000);
        ck_assert_uint_eq(answers, 2);
        end();
    }
}
END_TEST

/* How many bytes come before a turn takes them, when so many more come with each look at the sockets. */
static size_t taken_with(size_t bytes, size_t more, bool reads)
{
    begin_tuned(1, NULL);
    struct worker *w = cluster_worker(cluster, 1);
    ck_assert_uint_gt(w->turns, 100);
    w->read_turn = reads ? w->turns : 0;
    append(1, "0");
    uint64_t turns = w->turns;
    size_t taken = bytes;
    worker_took(w, bytes);
    for (;; taken += more) {
        for (int i = 0; i < 2 && w->turns == turns; i++) ck_assert(sim_step(sim)); /* before a look, and behind it */
        if (w->turns != turns) break;
        worker_took(w, more);
    }
    run(1000);
    check_all(1, "$1\r\n0\r\n");
    end();
    return taken;
}

START_TEST(a_loaded_turn_looks_for_more)
{
    ck_assert_uint_eq(taken_with(1000, 1000, false), 1000); /* not worth it */
    ck_assert_uint_eq(taken_with(8 << 10, 0, false), 8 << 10);
    ck_assert_uint_eq(taken_with(8 << 10, 8 << 10, false), 192 << 10); /* enough */
    ck_assert_uint_eq(taken_with(8 << 10, 8 << 10, true), 8 << 10);    /* somebody waits for what was read */
}
END_TEST

/* Whether there is room is looked at once a turn, so a turn may pass the limit, and no other. */
START_TEST(writes_wait_while_the_log_is_busy)
{
    enum { VALUE_BYTES = 1 << 20,
           TRIES = 80 };
    begin_tuned(1, NULL);
    struct worker *w = cluster_worker(cluster, 1);
    char *value = calloc(1, VALUE_BYTES + 1);
    memset(value, 'x', VALUE_BYTES);
    for (int i = 0; i < TRIES; i++) { /* no event in between: the disk does not get to write */
        ask(1, KV_OP_SET, "k", value, NULL);
        worker_took(w, 96 << 10);
    }
    uint32_t parked = 0;
    uint64_t place = 0;
    for (struct request *r; (r = request_open_next(w, &place)) != NULL;) parked += r->state == REQUEST_PARKED;
    ck_assert_uint_gt(parked, 0);
    ck_assert_uint_lt(parked, TRIES / 2);
    ck_assert_uint_eq(answers, 0);
    run(5000);
    ck_assert_uint_eq(answers, TRIES);
    ck_assert_int_eq(last, KV_OK);
    ask(1, KV_OP_SET, "k", "1", NULL);
    run(1000);
    ck_assert_int_eq(last, KV_OK);
    free(value);
    end();
}
END_TEST

UNIT_MAIN("turn", writes_keep_their_order, what_is_collected_can_expire, a_new_map_is_for_later_ones,
          a_turn_ends_when_it_has_taken_enough, a_large_turn_writes_first, a_loaded_turn_looks_for_more,
          writes_wait_while_the_log_is_busy)
