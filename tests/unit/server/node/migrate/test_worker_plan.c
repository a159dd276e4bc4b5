/* Which replica a node keeps when its workers are merged: moves between workers in each stage, and ranges that overlap
 * between workers. What is merged is merged under power cuts, with either replica in the store that receives. */
#include "server/commands/transitions.h"
#include "tests/unit/server/node/migrate/workers.h"

enum { GROUP = 20, OTHER = 21, OLDER = 1, SUCCESSOR = 4 };
static const uint32_t placements[][2] = {{0, 1}, {1, 0}, {1, 2}}; /* the workers of the older one and its successor */
enum { PLACEMENTS = sizeof placements / sizeof *placements };

static const char *const alone[] = {"1@1", "1@1 4@1L", "4@1I 1@1O", "4@1I 1@1D", "4@1"};
static const char *const undemoted[] = {"1@1", "1@1 4@1L", "4@1I 1@1O", "4@1"}; /* as before feature level 4 */
static const char *const of_two[] = {"1@1 2@2", "1@1 2@2 4@1L", "4@1I 2@2 1@1O", "4@1I 2@2 1@1D", "4@1 2@2"};
static const char *const of_three[] = {"1@1 2@2 3@3", "1@1 2@2 3@3 4@1L", "4@1I 2@2 3@3 1@1O", "4@1I 2@2 3@3 1@1D",
                                       "4@1 2@2 3@3"};

static const struct move {
    const char *const *stages;
    uint32_t older_stage, successor_stage; /* the last that each has in its log; 0 of the successor: it is installing */
    uint32_t successor_vote;
    uint32_t kept;      /* 0: refused */
    const char *result; /* the members once it has applied what it knows to be committed; NULL: its log is unchanged */
} moves[] = {
    {alone, 1, 0, 0, OLDER, NULL},
    {alone, 1, 1, 0, OLDER, NULL},
    {alone, 1, 2, 0, OLDER, NULL}, /* the leader had not synced what it sent */
    {alone, 2, 1, 0, OLDER, "1@1"},
    {alone, 2, 2, 0, OLDER, "1@1"},
    {alone, 2, 2, SUCCESSOR, OLDER, "1@1"},
    {alone, 3, 2, SUCCESSOR, SUCCESSOR, "4@1"},
    {alone, 2, 3, SUCCESSOR, SUCCESSOR, "4@1"},
    {alone, 3, 3, SUCCESSOR, SUCCESSOR, "4@1"},
    {alone, 3, 4, SUCCESSOR, SUCCESSOR, "4@1"},
    {alone, 4, 4, SUCCESSOR, SUCCESSOR, "4@1"},
    {undemoted, 3, 2, SUCCESSOR, SUCCESSOR, "4@1"},
    {undemoted, 2, 3, SUCCESSOR, SUCCESSOR, "4@1"},
    {of_three, 1, 0, 0, OLDER, NULL},
    {of_three, 1, 1, 0, OLDER, NULL},
    {of_three, 1, 1, 2, SUCCESSOR, NULL}, /* only a voter is asked for its vote */
    {of_three, 2, 1, 0, SUCCESSOR, NULL},
    {of_three, 1, 2, 0, SUCCESSOR, NULL},
    {of_three, 3, 3, 0, SUCCESSOR, NULL},
    {of_three, 1, 4, 0, SUCCESSOR, NULL},
    {of_two, 1, 0, 0, OLDER, NULL},
    {of_two, 1, 1, 0, 0, NULL},
    {of_two, 2, 2, 0, 0, NULL},
    {of_two, 3, 3, 0, 0, NULL},
    {of_two, 3, 4, 0, SUCCESSOR, NULL},
};
enum { MOVES = sizeof moves / sizeof *moves };

static const struct move *move;
static const uint32_t *at;
static struct kv_buf want;
static uint64_t want_last;

static void stages_append(const struct replica *r, uint32_t last)
{
    for (uint32_t stage = 1; stage <= last; stage++) {
        append_members(r, move->stages[stage]);
        append_write(r);
    }
}

static void kept_text(uint32_t k, struct kv_buf *out)
{
    if (move->result == NULL) group_text(k, GROUP, out);
    log_text(k, GROUP, want_last, out);
    rows_text(k, "az", out);
}

static void move_build(uint64_t seed)
{
    dir_make(seed, move->stages == of_two || move->stages == of_three);
    struct replica older = REPLICA(at[0], GROUP, OLDER, "am", move->stages[0], .applied = 3, .vote = OLDER);
    struct replica successor =
        REPLICA(at[1], GROUP, SUCCESSOR, "am", move->stages[0], .vote = move->successor_vote,
                .applied = move->successor_stage == 0 ? 0 : 2, .is_installing = move->successor_stage == 0);
    if (move->successor_stage > 0) append_write(&successor);
    stages_append(&older, move->older_stage);
    stages_append(&successor, move->successor_stage);
    kv_buf_free(&want);
    want_last = group_of(at[move->kept == SUCCESSOR], GROUP).log.last;
    kept_text(at[move->kept == SUCCESSOR], &want);
}

static struct descriptor committed_descriptor(void)
{
    struct store_group g = group_of(0, GROUP);
    struct descriptor d, next;
    ck_assert_int_eq(descriptor_decode(g.descriptor, &d), KV_OK);
    for (uint64_t index = g.applied + 1; index <= g.log.commit; index++) {
        struct log_fetch f = entry_fetch(0, GROUP, index);
        struct kv_arena arena;
        struct command c;
        kv_arena_init(&arena, 1 << 20);
        ck_assert_int_eq(command_decode(f.entries->bytes, &arena, &c), KV_OK);
        ck_assert_uint_le(f.entries->term, g.log.term);
        ck_assert_int_eq(c.op == KV_OP_DESCRIBE, f.entries->flags == LOG_ENTRY_CONF);
        if (c.op == KV_OP_DESCRIBE && transition_describe(&d, &c, &next)) d = next;
        kv_arena_free(&arena);
        log_fetch_free(&f);
    }
    return d;
}

static void expect_sole_voter(uint32_t replica)
{
    struct descriptor d = committed_descriptor();
    ck_assert(d.replica_count == 1 && d.replicas[0].id == replica && d.replicas[0].role == DESCRIPTOR_VOTER);
    ck_assert(d.replicas[0].store == STORE_ORIGINAL && d.demoted == 0 && d.replica_next > SUCCESSOR);
}

static void move_check(void)
{
    struct kv_buf got = {0};
    struct store_group g = group_of(0, GROUP);
    ck_assert(g.replica == move->kept && !g.log.damaged && g.state == CHECKPOINT_GROUP_LIVE);
    kept_text(0, &got);
    expect_text(&want, &got);
    if (move->result != NULL) expect_sole_voter((uint32_t)(move->result[0] - '0'));
    ck_assert_uint_le(g.log.last, want_last + 1);
    if (g.log.last > want_last) ck_assert_uint_gt(log_term(store_log(dir.stores[0]), GROUP, g.log.last), TERM);
}

START_TEST(a_move_between_workers)
{
    move = &moves[_i / PLACEMENTS];
    at = placements[_i % PLACEMENTS];
    if (move->kept != 0) {
        merge_with_cuts(move_build, move_check, false);
    } else {
        move_build(1);
        expect_refusal(KV_CONDITION, "partition 20 has two replicas");
    }
    dir_free();
    kv_buf_free(&want);
}
END_TEST

/* The successor's checkpoint is from before a split, whose child is on the older replica's worker. */
static void split_move_build(uint64_t seed)
{
    dir_make(seed, false);
    struct replica older = REPLICA(at[0], GROUP, OLDER, "af", alone[1], .range_epoch = 1, .applied = 8);
    REPLICA(at[0], OTHER, OLDER, "fm", alone[0], .range_epoch = 1, .applied = 2);
    struct replica successor = REPLICA(at[1], GROUP, SUCCESSOR, "am", alone[1], .applied = 7);
    append(&successor, KV_OP_SPLIT, kv_str("21"));
    successor.range_epoch = 1;
    successor.keys = older.keys;
    for (uint32_t stage = 2; stage <= 3; stage++) {
        append_members(&older, alone[stage]);
        append_members(&successor, alone[stage]);
    }
    append_write(&successor);
    kv_buf_free(&want);
    rows_text(at[0], "az", &want);
    log_text(at[1], GROUP, 11, &want);
}

static void split_move_check(void)
{
    struct kv_buf got = {0};
    rows_text(0, "az", &got);
    log_text(0, GROUP, 11, &got);
    expect_text(&want, &got);
    ck_assert(group_of(0, GROUP).replica == SUCCESSOR && group_of(0, GROUP).applied == 8 &&
              !group_of(0, GROUP).log.damaged);
    ck_assert_uint_eq(group_of(0, OTHER).applied, 2);
    expect_sole_voter(SUCCESSOR);
}

START_TEST(a_successor_from_before_a_split_takes_the_older_checkpoint)
{
    at = placements[_i];
    merge_with_cuts(split_move_build, split_move_check, false);
    kv_buf_free(&want);
}
END_TEST

static void groups_check(void)
{
    struct kv_buf got = {0};
    group_text(0, GROUP, &got);
    rows_text(0, "az", &got);
    expect_text(&want, &got);
}

static void groups_expect(uint32_t k)
{
    kv_buf_free(&want);
    group_text(k, GROUP, &want);
    rows_text(k, "az", &want);
}

static void given_up_build(uint64_t seed)
{
    dir_make(seed, false);
    REPLICA(at[0], GROUP, OLDER, "am", alone[0], .applied = 3);
    tombstone_make(at[1], GROUP, SUCCESSOR);
    groups_expect(at[0]);
}

static void moved_build(uint64_t seed)
{
    dir_make(seed, false);
    tombstone_make(at[0], GROUP, OLDER);
    REPLICA(at[1], GROUP, SUCCESSOR, "am", alone[4], .applied = 3);
    groups_expect(at[1]);
}

static void moved_on_build(uint64_t seed)
{
    dir_make(seed, false);
    struct replica older = REPLICA(at[0], GROUP, OLDER, "am", alone[2], .applied = 3);
    append_members(&older, alone[3]);
    tombstone_make(at[1], GROUP, SUCCESSOR);
    groups_expect(at[1]);
}

START_TEST(a_tombstone_ends_only_a_replica_that_was_succeeded)
{
    at = placements[_i];
    merge_with_cuts(given_up_build, groups_check, false);
    merge_with_cuts(moved_build, groups_check, false);
    merge_with_cuts(moved_on_build, groups_check, false);
    kv_buf_free(&want);
}
END_TEST

static void absorbed_build(uint64_t seed)
{
    dir_make(seed, true);
    REPLICA(at[0], OTHER, OLDER, "fm", of_three[0], .applied = 5, .is_frozen = true);
    REPLICA(at[1], GROUP, OLDER, "am", of_three[0], .range_epoch = 1, .applied = 7);
    groups_expect(at[1]);
}

static void absorbed_check(void)
{
    struct store_group g = group_of(0, OTHER);
    ck_assert(g.state == CHECKPOINT_GROUP_TOMBSTONE && g.replica == OLDER && g.absorbed == 2);
    groups_check();
}

START_TEST(a_later_owner_evicts_a_replica_inside_its_range)
{
    at = placements[_i];
    merge_with_cuts(absorbed_build, absorbed_check, false);
    kv_buf_free(&want);
}
END_TEST

START_TEST(overlaps_that_need_a_replay_are_refused)
{
    at = placements[_i];
    dir_make(1, true); /* a parent from before its split */
    REPLICA(at[0], GROUP, OLDER, "am", of_three[0], .applied = 2);
    REPLICA(at[1], OTHER, SUCCESSOR, "fm", of_three[4], .range_epoch = 1, .applied = 2);
    expect_refusal(KV_CONDITION, "shares keys");

    dir_make(1, true); /* a right side that its left side has yet to absorb */
    REPLICA(at[0], 19, OLDER, "af", of_three[0], .applied = 2);
    REPLICA(at[0], GROUP, OLDER, "fm", of_three[0], .applied = 2, .is_frozen = true);
    REPLICA(at[1], OTHER, SUCCESSOR, "fm", of_three[4], .range_epoch = 2, .applied = 2);
    expect_refusal(KV_CONDITION, "shares keys");

    dir_make(1, false); /* only the older replica can bear the child */
    struct replica older = REPLICA(at[0], GROUP, OLDER, "am", alone[1], .applied = 2);
    REPLICA(at[1], GROUP, SUCCESSOR, "af", alone[4], .range_epoch = 1, .applied = 6);
    unborn_make(&older, OTHER);
    expect_refusal(KV_CONDITION, "partition 20 has a split that is not checkpointed");
    dir_free();
}
END_TEST

START_TEST(an_unborn_replica_does_not_go_under_a_tombstone)
{
    dir_make(1, true);
    struct replica parent = REPLICA(1, GROUP, OLDER, "am", of_three[0], .applied = 2);
    unborn_make(&parent, OTHER);
    tombstone_make(0, OTHER, SUCCESSOR);
    expect_refusal(KV_CONDITION, "partition 20 has a split that is not checkpointed");
    dir_free();
}
END_TEST

START_TEST(damage_in_a_move)
{
    at = placements[_i];
    dir_make(1, true); /* the learner is the only copy that is left */
    REPLICA(at[0], GROUP, OLDER, "am", alone[1], .applied = 3);
    REPLICA(at[1], GROUP, SUCCESSOR, "am", alone[1], .applied = 2);
    store_group_damage(dir.stores[at[0]], GROUP, "a test");
    expect_refusal(KV_CORRUPT, "its latest copy is not whole");

    dir_make(1, true); /* a damaged voter has no vote to lose */
    REPLICA(at[0], GROUP, OLDER, "am", of_three[1], .applied = 3);
    REPLICA(at[1], GROUP, SUCCESSOR, "am", of_three[1], .applied = 2);
    store_group_damage(dir.stores[at[0]], GROUP, "a test");
    groups_expect(at[1]);
    merge_and_open();
    groups_check();

    dir_make(1, false); /* the older replica has all that was committed */
    REPLICA(at[0], GROUP, OLDER, "am", alone[2], .applied = 3);
    REPLICA(at[1], GROUP, SUCCESSOR, "am", alone[2], .applied = 2);
    store_group_damage(dir.stores[at[1]], GROUP, "a test");
    merge_and_open();
    expect_sole_voter(OLDER);
    dir_free();
    kv_buf_free(&want);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("worker_plan");
    TCase *tc = tcase_create("worker_plan");
    tcase_set_timeout(tc, 60);
    tcase_add_loop_test(tc, a_move_between_workers, 0, MOVES * PLACEMENTS);
    tcase_add_loop_test(tc, a_successor_from_before_a_split_takes_the_older_checkpoint, 0, PLACEMENTS);
    tcase_add_loop_test(tc, a_tombstone_ends_only_a_replica_that_was_succeeded, 0, PLACEMENTS);
    tcase_add_loop_test(tc, a_later_owner_evicts_a_replica_inside_its_range, 0, PLACEMENTS);
    tcase_add_loop_test(tc, overlaps_that_need_a_replay_are_refused, 0, PLACEMENTS);
    tcase_add_test(tc, an_unborn_replica_does_not_go_under_a_tombstone);
    tcase_add_loop_test(tc, damage_in_a_move, 0, PLACEMENTS);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
