/* The entries of a merge in orders that only a slow or dead driver causes (R9). The left partition holds "a", and the
 * right one begins at "h". */
#include "server/cluster/map.h"
#include "tests/unit/sim/faults/text.h"

enum { MERGE = 1000 };
static struct descriptor left, right; /* before the merge */
static struct kv_buf frozen;          /* the right descriptor as of its FREEZE */

static void begin(void)
{
    start_partitioned();
    lead_at(1, "a");
    lead_at(1, "h");
    ask_text(1, "MSET a 1 i 2", 0);
    run_for(KV_MS(100));
    left = replica_of(1, "a")->descriptor;
    right = replica_of(1, "h")->descriptor;
}

static void end(bool is_merged)
{
    settle();
    for (uint32_t node = 1; node <= 3; node++) ck_assert((replica_of(node, "a") == replica_of(node, "h")) == is_merged);
    ck_assert_str_eq(ask(2, "INCR i"), ":3\r\n");
    kv_buf_free(&frozen);
    finish_with_same_rows();
}

static enum kv_err ask_as_node(enum kv_op op, const struct kv_slice *args)
{
    struct request *r = request_make(cluster_worker(cluster, 1));
    worker_clock_forget(r->w);
    r->body = (struct kv_request){
        .op = op, .args = args, .arg_count = (uint32_t)kv_op_info(op)->arity_max, .keyspace = defaults.keyspace};
    r->internal = true;
    r->done = keep_answer;
    r->owner = &last;
    last.done = false;
    request_start(r);
    wait_for(&last);
    return last.err;
}

/* FREEZE, UNFREEZE or VOID. */
static enum kv_err step(enum kv_op op, uint32_t merge)
{
    const uint32_t numbers[] = {merge, left.id, left.range_epoch, right.range_epoch};
    char texts[4][16];
    struct kv_slice args[5] = {kv_key_slice(&right.from)};
    for (size_t i = 0; i < 4; i++) {
        (void)snprintf(texts[i], sizeof texts[i], "%u", numbers[i]);
        args[1 + i] = kv_str(texts[i]);
    }
    return ask_as_node(op, args);
}

static void freeze(void)
{
    ck_assert_int_eq(step(KV_OP_FREEZE, MERGE), KV_OK);
    run_for(KV_MS(200)); /* every replica has it in a checkpoint */
    descriptor_encode(&replica_of(1, "h")->descriptor, &frozen);
}

static enum kv_err absorb(void)
{
    char epoch[16];
    (void)snprintf(epoch, sizeof epoch, "%u", left.conf_epoch);
    return ask_as_node(KV_OP_ABSORB,
                       (struct kv_slice[]){kv_key_slice(&left.from), kv_buf_slice(&frozen), kv_str(epoch)});
}

START_TEST(an_absorb_after_its_void_does_nothing)
{
    begin();
    freeze();
    ck_assert_int_eq(step(KV_OP_VOID, MERGE), KV_OK);
    ck_assert_int_eq(absorb(), KV_CONDITION);
    ck_assert_int_eq(step(KV_OP_UNFREEZE, MERGE), KV_OK);
    ck_assert_int_eq(absorb(), KV_CONDITION);
    end(false);
}
END_TEST

START_TEST(an_absorb_after_a_split_of_the_left_side_does_nothing)
{
    begin();
    freeze();
    ask_text(1, "KVSPLIT @c", 0);
    ck_assert_int_eq(absorb(), KV_CONDITION);
    RUN_UNTIL(replica_of(1, "h")->descriptor.frozen_merge == 0) /* its leader finds out */
    end(false);
}
END_TEST

START_TEST(repeated_steps_and_those_of_another_merge_do_nothing)
{
    begin();
    freeze();
    ck_assert_int_eq(step(KV_OP_FREEZE, MERGE), KV_OK);
    ck_assert_int_eq(step(KV_OP_FREEZE, MERGE + 1), KV_CONDITION);
    ck_assert_int_eq(step(KV_OP_UNFREEZE, MERGE + 1), KV_OK);
    ck_assert_int_eq(absorb(), KV_OK);
    ck_assert_int_eq(absorb(), KV_OK);
    ck_assert_int_eq(step(KV_OP_FREEZE, MERGE + 1), KV_CONDITION);
    end(true);
}
END_TEST

START_TEST(a_change_of_members_behind_a_freeze_does_nothing)
{
    begin();
    freeze();
    struct group *g = replica_of(1, "h");
    struct descriptor smaller = right;
    smaller.conf_epoch++;
    smaller.replica_count--;
    uint64_t applied = g->applied;
    ck_assert_int_eq(group_propose_descriptor(g, &smaller), KV_OK);
    RUN_UNTIL(g->applied > applied)
    ck_assert_uint_eq(g->descriptor.replica_count, 3);
    ck_assert_int_eq(absorb(), KV_OK);
    end(true);
}
END_TEST

static void set_links_of_node_3(void (*set)(struct sim *s, struct sim_host *from, struct sim_host *to))
{
    for (uint32_t node = 1; node <= 2; node++) {
        set(sim, cluster_host(cluster, node), cluster_host(cluster, 3));
        set(sim, cluster_host(cluster, 3), cluster_host(cluster, node));
    }
}

/* The merge counts on its rows, so it may never be without them. */
START_TEST(a_frozen_replica_keeps_its_rows_when_it_installs_a_snapshot)
{
    begin();
    freeze();
    struct group *leader = replica_of(1, "h"), *behind = replica_of(3, "h");
    set_links_of_node_3(sim_link_block);
    for (uint32_t node = 1; node <= 2; node++)
        sim_cut_connections(sim, cluster_host(cluster, node), cluster_host(cluster, 3));
    ck_assert_int_eq(step(KV_OP_FREEZE, MERGE), KV_OK); /* one more entry, and a checkpoint */
    RUN_UNTIL(leader->checkpointed > behind->applied)
    group_release_log(leader, leader->applied);
    set_links_of_node_3(sim_link_open);
    for (struct store_group stored; behind->applied < leader->applied;) {
        ck_assert(sim_step(sim) && store_group_get(behind->w->store, behind->id, &stored));
        ck_assert_int_eq(stored.state, CHECKPOINT_GROUP_LIVE);
    }
    ck_assert_uint_gt(log_first(store_log(behind->w->store), behind->id), behind->applied);
    ck_assert_int_eq(absorb(), KV_OK);
    end(true);
}
END_TEST

SHARED_START_MAIN("merge_steps", partitioned_options, an_absorb_after_its_void_does_nothing,
                  an_absorb_after_a_split_of_the_left_side_does_nothing,
                  repeated_steps_and_those_of_another_merge_do_nothing,
                  a_change_of_members_behind_a_freeze_does_nothing,
                  a_frozen_replica_keeps_its_rows_when_it_installs_a_snapshot)
