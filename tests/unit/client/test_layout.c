/* Programs linked against libkv.so.0 allocate or index these structs, so new members must go into padding. */
#include <stddef.h>

#include "client/kv.h"
#include "client/kv_client.h"
#include "tests/unit/unit.h"

START_TEST(public_structs_keep_their_released_layout)
{
    ck_assert_uint_eq(sizeof(struct kv_options), 112);
    ck_assert_uint_eq(sizeof(struct kv_result), 568);
    ck_assert_uint_eq(sizeof(struct kv_call), 2688);
    ck_assert_uint_eq(sizeof(struct kv_reply), 184);
    ck_assert_uint_eq(sizeof(struct kv_buf), 48);
    ck_assert_uint_eq(sizeof(struct kv_keyspace), 656);
    ck_assert_uint_eq(offsetof(struct kv_keyspace, conflict), 612);
    ck_assert_uint_eq(offsetof(struct kv_keyspace, rule), 624);
}
END_TEST

UNIT_MAIN("layout", public_structs_keep_their_released_layout)
