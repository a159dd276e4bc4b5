#include "server/commands/full_disk.h"
#include "tests/unit/unit.h"

static bool adds(enum kv_op op, const char *first)
{
    struct kv_slice args[] = {kv_str(first), kv_str("b"), kv_str("c")};
    return command_adds_data(op, args, 3);
}

START_TEST(consumers_can_drain_a_stream)
{
    ck_assert(!adds(KV_OP_XREADGROUP, "GROUP"));
    ck_assert(!adds(KV_OP_XCLAIM, "jobs"));
    ck_assert(!adds(KV_OP_XAUTOCLAIM, "jobs"));
    ck_assert(!adds(KV_OP_XACK, "jobs"));
    ck_assert(!adds(KV_OP_XDEL, "jobs"));
    ck_assert(!adds(KV_OP_XGROUP, "DESTROY"));
}
END_TEST

START_TEST(producers_cannot_add_to_it)
{
    ck_assert(adds(KV_OP_XADD, "jobs"));
    ck_assert(adds(KV_OP_XGROUP, "CREATE"));
}
END_TEST

UNIT_MAIN("full disk", consumers_can_drain_a_stream, producers_cannot_add_to_it)
