/* Entries that were proposed for one descriptor and are applied to a later one. Replicas and kvlog share the rules. */
#include "server/commands/transitions.h"

#include "tests/unit/unit.h"

enum { ID = 20, CHILD = 21 };

static struct descriptor whole(void)
{
    struct descriptor d = {.id = ID, .keyspace = 3, .range_epoch = 1, .conf_epoch = 1, .replica_next = 3};
    ck_assert_int_eq(kv_key_range(d.keyspace, kv_str("a"), &d.from), KV_OK);
    for (uint32_t n = 1; n <= 2; n++) d.replicas[d.replica_count++] = (struct descriptor_replica){.id = n, .node = n};
    return d;
}

/* Applies to `now` the DESCRIBE that adds a learner to `seen`. */
static bool add_learner(const struct descriptor *seen, const struct descriptor *now, struct descriptor *next)
{
    struct descriptor d = *seen;
    struct kv_buf bytes = {0};
    d.conf_epoch++;
    d.replicas[d.replica_count++] =
        (struct descriptor_replica){.id = d.replica_next++, .node = 3, .role = DESCRIPTOR_LEARNER};
    descriptor_encode(&d, &bytes);
    struct kv_slice arg = kv_buf_slice(&bytes);
    struct command c = {.op = KV_OP_DESCRIBE, .args = &arg, .arg_count = 1};
    bool follows = transition_describe(now, &c, next);
    kv_buf_free(&bytes);
    return follows;
}

static struct descriptor frozen_by(const struct descriptor *d, const char *merge)
{
    struct descriptor next;
    const char *why = NULL;
    struct kv_slice args[] = {kv_key_slice(&d->from), kv_str(merge), kv_str("19"), kv_str("1")};
    struct command c = {.op = KV_OP_FREEZE, .args = args, .arg_count = 4};
    ck_assert_int_eq(transition_freeze(d, &c, &next, &why), KV_OK);
    return next;
}

static struct descriptor unfrozen_by(const struct descriptor *d, const char *merge)
{
    struct descriptor next;
    const char *why = NULL;
    struct kv_slice args[] = {kv_key_slice(&d->from), kv_str(merge)};
    struct command c = {.op = KV_OP_UNFREEZE, .args = args, .arg_count = 2};
    ck_assert_int_eq(transition_unfreeze(d, &c, &next, &why), KV_OK);
    return next;
}

/* It would give the parent the keys of its child back. */
START_TEST(a_member_change_of_before_a_split_does_nothing)
{
    struct descriptor before = whole(), left, right, next;
    struct kv_key key;
    const char *why = NULL;
    ck_assert_int_eq(kv_key_range(before.keyspace, kv_str("m"), &key), KV_OK);
    struct kv_slice args[] = {kv_key_slice(&key), kv_str("21")};
    struct command c = {.op = KV_OP_SPLIT, .args = args, .arg_count = 2};
    ck_assert_int_eq(transition_split(&before, &c, &left, &right, &why), KV_OK);
    ck_assert_uint_eq(right.id, CHILD);
    ck_assert(!add_learner(&before, &left, &next));
    ck_assert(add_learner(&left, &left, &next));
    ck_assert_uint_eq(next.replica_count, 3);
    ck_assert(kv_slice_eq(kv_key_slice(&next.to), args[0]));
}
END_TEST

START_TEST(a_member_change_is_applied_once)
{
    struct descriptor before = whole(), after, again;
    ck_assert(add_learner(&before, &before, &after));
    ck_assert(!add_learner(&before, &after, &again));
}
END_TEST

START_TEST(only_its_own_merge_lets_a_frozen_partition_change_members)
{
    struct descriptor before = whole(), next;
    struct descriptor frozen = frozen_by(&before, "7");
    ck_assert(!add_learner(&before, &frozen, &next));
    struct descriptor still_frozen = unfrozen_by(&frozen, "6");
    ck_assert(!add_learner(&before, &still_frozen, &next));
    struct descriptor thawed = unfrozen_by(&frozen, "7");
    ck_assert(add_learner(&frozen, &thawed, &next));
    ck_assert_uint_eq(next.frozen_merge, 0);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("transitions");
    TCase *tc = tcase_create("transitions");
    tcase_add_test(tc, a_member_change_of_before_a_split_does_nothing);
    tcase_add_test(tc, a_member_change_is_applied_once);
    tcase_add_test(tc, only_its_own_merge_lets_a_frozen_partition_change_members);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
