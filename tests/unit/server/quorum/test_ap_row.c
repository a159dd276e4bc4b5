#include "client/base/hash.h"
#include "server/quorum/command.h"
#include "server/quorum/context.h"
#include "tests/unit/unit.h"

/* Rows as CRDTs, through the commands that change them. A replica here is one encoded row. */
struct replica {
    enum kv_conflict conflict;
    uint64_t actor;
    struct kv_slice row;
};

static struct kv_arena arena;
static uint64_t now_ms = 1000;

static struct kv_slice keep(struct kv_buf *b)
{
    kv_buf_append_u8(b, 0);
    struct kv_slice copy = kv_arena_copy(&arena, kv_buf_slice(b));
    kv_buf_free(b);
    return kv_slice(copy.data, copy.size - 1);
}

static struct kv_slice merged(struct kv_slice a, struct kv_slice b)
{
    struct kv_buf out = {0};
    ck_assert_int_eq(ap_row_merge(a, b, &arena, &out), KV_OK);
    return keep(&out);
}

static void exchange(struct replica *a, struct replica *b)
{
    a->row = b->row = merged(a->row, b->row);
}

/* `line` is a command and its arguments, without the key. Returns the reply. */
static const char *run(struct replica *r, const char *line)
{
    struct kv_slice name = kv_slice(line, strcspn(line, " ")), args[8] = {kv_str("k")};
    struct kv_request request = {.op = kv_op_find(name), .args = args, .arg_count = 1};
    for (line += name.size; *line++ == ' '; line += args[request.arg_count++].size)
        args[request.arg_count] = kv_slice(line, strcspn(line, " "));
    struct kv_buf reply = {0}, written = {0};
    struct ap_command c = {.request = &request,
                           .conflict = r->conflict,
                           .value_bytes_max = 64,
                           .key = args[0],
                           .now_ms = now_ms,
                           .arena = &arena,
                           .reply = &reply};
    struct ap_row row;
    ck_assert_int_eq(ap_row_decode(r->row, &arena, &row), KV_OK);
    row.conflict = r->conflict;
    if (ap_command_parse(&c) != KV_OK) return (const char *)keep(&reply).data;
    if (c.action == AP_READ) {
        ck_assert_int_eq(ap_command_read(&c, &row), KV_OK);
    } else if (ap_command_write(&c, &row, (struct ap_dot){r->actor, ap_row_stamp(&row) + 1}) == KV_OK) {
        ap_row_encode(&row, &written);
        r->row = merged(r->row, keep(&written));
    }
    return (const char *)keep(&reply).data;
}

START_TEST(merging_is_commutative_associative_and_idempotent)
{
    static const char *const lines[][5] = {
        [KV_CONFLICT_LWW] = {"SET a", "SET b PX 3", "DEL", "PEXPIRE 2", "PERSIST"},
        [KV_CONFLICT_SIBLINGS] = {"KVPUT a 0", "KVPUT b 0", "SET c PX 3", "DEL", "KVPUT c 1100"},
        [KV_CONFLICT_COUNTER] = {"INCR", "DECRBY 7", "SET 5", "DEL", "PEXPIRE 3"},
        [KV_CONFLICT_SET] = {"SADD a b", "SADD c", "SREM a c", "DEL", "PEXPIRE 3"}};
    uint64_t random = 1;
    for (enum kv_conflict conflict = KV_CONFLICT_LWW; conflict <= KV_CONFLICT_SET; conflict++) {
        struct replica r[3] = {{conflict, 1, {0}}, {conflict, 2, {0}}, {conflict, 3, {0}}};
        for (now_ms = 1000; now_ms < 1500; now_ms++) {
            struct replica *one = &r[kv_random_next(&random) % 3];
            (void)run(one, lines[conflict][kv_random_next(&random) % 5]);
            if (kv_random_next(&random) % 3 == 0) one->row = merged(one->row, r[kv_random_next(&random) % 3].row);
            struct kv_slice ab = merged(r[0].row, r[1].row), all = merged(ab, r[2].row);
            ck_assert(kv_slice_eq(ab, merged(r[1].row, r[0].row)));
            ck_assert(kv_slice_eq(all, merged(r[0].row, merged(r[1].row, r[2].row))));
            ck_assert(kv_slice_eq(all, merged(all, one->row)));
        }
    }
}
END_TEST

START_TEST(a_deleted_count_does_not_return_with_a_concurrent_increment)
{
    struct replica a = {KV_CONFLICT_COUNTER, 1, {0}}, b = {KV_CONFLICT_COUNTER, 2, {0}};
    ck_assert_str_eq(run(&a, "INCRBY 10"), ":10\r\n");
    exchange(&a, &b);
    ck_assert_str_eq(run(&b, "DEL"), ":1\r\n");
    ck_assert_str_eq(run(&a, "INCR"), ":11\r\n");
    exchange(&a, &b);
    ck_assert_str_eq(run(&b, "GET"), "$1\r\n1\r\n");
    ck_assert_ptr_nonnull(strstr(run(&a, "INCRBY 9223372036854775807"), "would overflow"));
    ck_assert_ptr_nonnull(strstr(run(&a, "SET ten"), "not an integer"));
}
END_TEST

START_TEST(an_add_wins_over_a_concurrent_remove)
{
    struct replica a = {KV_CONFLICT_SET, 1, {0}}, b = {KV_CONFLICT_SET, 2, {0}};
    ck_assert_str_eq(run(&a, "SADD x y x"), ":2\r\n");
    exchange(&a, &b);
    ck_assert_str_eq(run(&b, "SREM x y z"), ":2\r\n");
    ck_assert_str_eq(run(&a, "SADD x w"), ":1\r\n");
    ck_assert_str_eq(run(&b, "SADD w"), ":1\r\n");
    exchange(&a, &b);
    ck_assert_str_eq(run(&b, "SMEMBERS"), "~2\r\n$1\r\nw\r\n$1\r\nx\r\n");
}
END_TEST

START_TEST(an_expired_counter_begins_again_without_a_lifetime)
{
    struct replica a = {KV_CONFLICT_COUNTER, 1, {0}};
    ck_assert_str_eq(run(&a, "PEXPIRE 5"), ":0\r\n");
    (void)run(&a, "INCRBY 3");
    ck_assert_str_eq(run(&a, "PEXPIRE 5"), ":1\r\n");
    ck_assert_str_eq(run(&a, "INCR"), ":4\r\n");
    ck_assert_str_eq(run(&a, "PTTL"), ":5\r\n");
    now_ms += 5;
    ck_assert_str_eq(run(&a, "GET"), "_\r\n");
    ck_assert_str_eq(run(&a, "INCR"), ":1\r\n");
    ck_assert_str_eq(run(&a, "PTTL"), ":-1\r\n");
}
END_TEST

START_TEST(damaged_rows_and_contexts_are_refused)
{
    struct replica a = {KV_CONFLICT_SIBLINGS, 1, {0}}, b = {KV_CONFLICT_SIBLINGS, 2, {0}};
    struct ap_row row, read;
    struct kv_buf out = {0};
    (void)run(&a, "KVPUT x 0");
    (void)run(&b, "KVPUT y 0");
    exchange(&a, &b);
    for (size_t size = 1; size < a.row.size; size++)
        ck_assert_int_eq(ap_row_decode(kv_slice(a.row.data, size), &arena, &row), KV_MALFORMED);
    ck_assert_int_eq(ap_row_decode(a.row, &arena, &row), KV_OK);
    ap_context_write(&row, kv_str("k"), &out);
    ck_assert(ap_context_read(kv_buf_slice(&out), kv_str("k"), &arena, &read) && read.clock_count == 2);
    ck_assert(!ap_context_read(kv_buf_slice(&out), kv_str("other"), &arena, &read));
    for (size_t i = 0; i < out.size; i++) {
        uint8_t was = out.data[i];
        out.data[i] = was == '0' ? '1' : '0';
        ck_assert(!ap_context_read(kv_buf_slice(&out), kv_str("k"), &arena, &read));
        out.data[i] = was;
        ck_assert(!ap_context_read(kv_slice(out.data, i), kv_str("k"), &arena, &read));
    }
    kv_buf_free(&out);
}
END_TEST

UNIT_MAIN("ap_row", merging_is_commutative_associative_and_idempotent,
          a_deleted_count_does_not_return_with_a_concurrent_increment, an_add_wins_over_a_concurrent_remove,
          an_expired_counter_begins_again_without_a_lifetime, damaged_rows_and_contexts_are_refused)
