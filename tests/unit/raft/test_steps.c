/* Orders of calls that the transcripts cannot produce, since their stage takes a ready after every message. */
#include "raft/internal.h"
#include "tests/unit/unit.h"

enum { ELECTION_NS = 1000000, SELF = 1 };

static struct raft *replica_boot(raft_index compacted, const struct raft_run *runs, uint32_t run_count)
{
    const struct raft_options o = {.id = SELF,
                                   .election_ns = ELECTION_NS,
                                   .heartbeat_ns = ELECTION_NS / 10,
                                   .window_entries = 64,
                                   .batch_entries = 64,
                                   .prevote = true};
    const struct raft_boot boot = {.hard.term = 1,
                                   .conf = {.voter_count = 3, .voters = {1, 2, 3}},
                                   .snapshot_index = compacted,
                                   .snapshot_term = compacted > 0 ? 1 : 0,
                                   .applied = compacted,
                                   .runs = runs,
                                   .run_count = run_count,
                                   .fresh = true};
    void *memory = aligned_alloc(64, (raft_memory() + 63) / 64 * 64);
    ck_assert_ptr_nonnull(memory);
    return raft_init(memory, &o, &boot, 0);
}

static struct raft *replica_make(const struct raft_run *runs, uint32_t run_count)
{
    return replica_boot(0, runs, run_count);
}

static struct raft_ready take_ready(struct raft *r)
{
    struct raft_ready ready;
    ck_assert(raft_ready(r, &ready));
    raft_advance(r, &ready);
    raft_check(r);
    return ready;
}

static void append(struct raft *r, raft_id from, raft_index behind, struct raft_run run)
{
    const struct raft_msg m = {.type = RAFT_APPEND,
                               .from = from,
                               .to = SELF,
                               .term = run.term,
                               .index = behind,
                               .index_term = behind > 0 ? 1 : 0,
                               .entry_count = run.count,
                               .run_count = 1,
                               .runs = &run};
    ck_assert_int_eq(raft_step(r, &m, 0), RAFT_OK);
}

START_TEST(entries_that_were_never_handed_out_need_no_truncation)
{
    struct raft *r = replica_make(NULL, 0);
    append(r, 2, 0, (struct raft_run){.term = 1, .count = 4});
    append(r, 3, 2, (struct raft_run){.term = 2, .count = 1});
    struct raft_write write = take_ready(r).write;
    ck_assert_uint_eq(write.truncate_from, 0);
    ck_assert_uint_eq(write.append_first, 1);
    ck_assert_uint_eq(write.append_count, 3);
    free(r);
}
END_TEST

START_TEST(a_late_sync_does_not_count_for_replaced_entries)
{
    struct raft *r = replica_make(NULL, 0);
    append(r, 2, 0, (struct raft_run){.term = 1, .count = 4});
    struct raft_write first = take_ready(r).write;
    append(r, 3, 2, (struct raft_run){.term = 2, .count = 2});
    struct raft_write second = take_ready(r).write;
    ck_assert_uint_eq(second.truncate_from, 3);
    raft_durable(r, first.sequence);
    ck_assert_uint_eq(r->durable, 2);
    raft_durable(r, second.sequence);
    ck_assert_uint_eq(r->durable, 4);
    free(r);
}
END_TEST

/* A late hand-over tells a pre-candidate that a change of members is committed. */
START_TEST(a_new_configuration_decides_the_election_under_way)
{
    static const struct {
        struct raft_conf conf;
        enum raft_role role;
    } cases[] = {{{.voter_count = 1, .voters = {1}}, RAFT_CANDIDATE},
                 {{.voter_count = 2, .voters = {1, 3}}, RAFT_PRECANDIDATE},
                 {{.voter_count = 2, .voters = {2, 3}}, RAFT_FOLLOWER}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct raft *r = replica_make(&(struct raft_run){.term = 1, .count = 1, .is_conf = true}, 1);
        const struct raft_msg hand_over = {
            .type = RAFT_TIMEOUT_NOW, .from = 2, .to = SELF, .term = 1, .index = 1, .index_term = 1};
        raft_campaign(r, 0);
        ck_assert_int_eq(raft_step(r, &hand_over, 0), RAFT_OK);
        ck_assert_uint_eq(take_ready(r).apply_last, 1);
        ck_assert_int_eq(raft_role_now(r), RAFT_PRECANDIDATE);
        raft_conf_applied(r, &cases[i].conf);
        raft_applied(r, 1);
        raft_check(r);
        ck_assert_int_eq(raft_role_now(r), cases[i].role);
        free(r);
    }
}
END_TEST

/* After a restart nothing tells what the compacted entries were. */
START_TEST(a_change_of_members_is_assumed_among_compacted_entries)
{
    struct raft *r = replica_boot(3, &(struct raft_run){.term = 1, .count = 2}, 1);
    ck_assert(raft_has_conf_after(r, 2, 2));
    ck_assert(!raft_has_conf_after(r, 2, 3));
    free(r);
}
END_TEST

UNIT_MAIN("steps", entries_that_were_never_handed_out_need_no_truncation,
          a_late_sync_does_not_count_for_replaced_entries, a_new_configuration_decides_the_election_under_way,
          a_change_of_members_is_assumed_among_compacted_entries)
