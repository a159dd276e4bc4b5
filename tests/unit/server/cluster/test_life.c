#include "server/cluster/life.h"
#include "tests/unit/unit.h"

enum { OWN = 5, HERE = 70, ELSEWHERE = 71 };

static struct replica_life life(enum replica_state state)
{
    return (struct replica_life){state, state == REPLICA_NONE ? 0 : OWN, .range_epoch = 3, .incarnation = HERE};
}

static enum replica_state after(enum replica_state state, struct evidence e)
{
    return replica_next(life(state), &e).state;
}

static const struct descriptor with = {.replica_count = 1, .replicas = {{.id = OWN}}, .replica_next = OWN + 1};
static const struct descriptor before = {.replica_count = 1, .replicas = {{.id = 1}}, .replica_next = OWN};
static const struct descriptor without = {.replica_count = 1, .replicas = {{.id = 1}}, .replica_next = OWN + 1};

/* Every state with every kind of evidence, which also runs the assertions on transitions. */
START_TEST(no_id_begins_twice_and_evidence_may_be_repeated)
{
    for (enum replica_state state = REPLICA_MEMBER; state <= REPLICA_NONE; state++)
        for (enum evidence_kind kind = EVIDENCE_BIRTH; kind <= EVIDENCE_DAMAGE; kind++)
            for (raft_id id = OWN - 1; id <= OWN + 1; id++) {
                struct evidence e = {kind, id, HERE, &without, .range_epoch = 4};
                struct replica_life now = life(state), next = replica_next(now, &e), again = replica_next(next, &e);
                ck_assert_uint_ge(next.id, now.id);
                if (next.id == now.id && replica_is_open(next.state))
                    ck_assert(replica_is_open(state) || state == REPLICA_UNBORN);
                ck_assert(again.state == next.state && again.id == next.id);
            }
}
END_TEST

START_TEST(a_replica_begins_only_in_the_directory_that_it_was_given_to)
{
    for (enum evidence_kind kind = EVIDENCE_OFFER; kind <= EVIDENCE_SNAPSHOT; kind++) {
        ck_assert_int_eq(after(REPLICA_NONE, (struct evidence){kind, OWN, .incarnation = HERE}), REPLICA_MEMBER);
        ck_assert_int_eq(after(REPLICA_NONE, (struct evidence){kind, OWN, .incarnation = ELSEWHERE}), REPLICA_NONE);
    }
    ck_assert_int_eq(after(REPLICA_NONE, (struct evidence){EVIDENCE_OFFER, .replica = OWN}), REPLICA_NONE);
}
END_TEST

START_TEST(only_a_descriptor_from_after_its_removal_ends_a_replica)
{
    struct evidence e = {EVIDENCE_DESCRIPTOR, .descriptor = &with};
    ck_assert_int_eq(after(REPLICA_MEMBER, e), REPLICA_MEMBER);
    e.descriptor = &before;
    ck_assert_int_eq(after(REPLICA_MEMBER, e), REPLICA_MEMBER);
    e.descriptor = &without;
    ck_assert_int_eq(after(REPLICA_MEMBER, e), REPLICA_REMOVED);
    ck_assert_int_eq(after(REPLICA_DAMAGED, e), REPLICA_TOMBSTONE);
}
END_TEST

START_TEST(an_only_voter_keeps_keys_that_have_no_later_owner)
{
    struct replica_life only = life(REPLICA_MEMBER);
    struct evidence e = {EVIDENCE_LATER_OWNER, .range_epoch = 4, .leaves_gap = true};
    ck_assert_int_eq(replica_next(only, &e).state, REPLICA_MERGED);
    only.is_only_voter = true;
    only = replica_next(only, &e);
    ck_assert_int_eq(only.state, REPLICA_DAMAGED);
    ck_assert_int_eq(replica_next(only, &e).state, REPLICA_DAMAGED);
    e.leaves_gap = false;
    ck_assert_int_eq(replica_next(only, &e).state, REPLICA_TOMBSTONE);
    e.range_epoch = 3;
    ck_assert_int_eq(after(REPLICA_MEMBER, e), REPLICA_MEMBER);
}
END_TEST

UNIT_MAIN("life", no_id_begins_twice_and_evidence_may_be_repeated,
          a_replica_begins_only_in_the_directory_that_it_was_given_to,
          only_a_descriptor_from_after_its_removal_ends_a_replica, an_only_voter_keeps_keys_that_have_no_later_owner)
