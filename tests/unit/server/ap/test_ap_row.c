#include <stdio.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "server/ap/command.h"
#include "server/ap/context.h"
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

static struct kv_slice doubted(struct kv_slice row, uint64_t before_ms)
{
    struct kv_buf out = {0};
    if (row.size > 0) ck_assert_int_eq(ap_row_doubt(row, before_ms << AP_STAMP_SHIFT, &arena, &out), KV_OK);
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
    struct ap_dot dot = {r->actor, now_ms << AP_STAMP_SHIFT};
    if (dot.stamp <= ap_row_stamp(&row)) dot.stamp = ap_row_stamp(&row) + 1;
    if (c.action == AP_READ) {
        ck_assert_int_eq(ap_command_read(&c, &row), KV_OK);
    } else if (ap_command_write(&c, &row, dot) == KV_OK) {
        ap_row_encode(&row, &written);
        struct kv_slice bytes = keep(&written);
        ck_assert_msg(kv_slice_eq(merged(r->row, bytes), bytes), "a write is not above the row that it read");
        r->row = bytes;
    }
    return (const char *)keep(&reply).data;
}

static bool is_extended(struct kv_slice bytes)
{
    struct ap_row row;
    ck_assert_int_eq(ap_row_decode(bytes, &arena, &row), KV_OK);
    return ap_row_is_extended(&row);
}

/* Rows as feature level 2 stored them, with actor 7 and stamp 1000 << 16. */
static struct kv_slice plain_row(enum kv_conflict conflict)
{
#define DOT  "\7\0\0\0\0\0\0\0\0\0\xe8\3\0\0\0\0"
#define ZERO "\0\0\0\0\0\0\0\0"
    static const char lww[] = "\0\1\1" DOT DOT "\xd0\x0f\1v";
    static const char set[] = "\3\1\1\x81\x80\xa0\x1f\xd0\x0f" DOT DOT "\0\1v";
    static const char counter[] = "\2\0\1\x81\x80\xa0\x1f\xd0\x0f" DOT "\0\x18\5\0\0\0\0\0\0\0" ZERO ZERO;
    if (conflict == KV_CONFLICT_LWW) return kv_slice(lww, sizeof lww - 1);
    if (conflict == KV_CONFLICT_SET) return kv_slice(set, sizeof set - 1);
    return conflict == KV_CONFLICT_COUNTER ? kv_slice(counter, sizeof counter - 1) : kv_slice(NULL, 0);
}

/* Some replicas begin with a plain row, so plain and extended rows meet. Clocks disagree. */
static void check_merge_laws(enum kv_conflict conflict, uint64_t random)
{
    enum { LINES = 8, STEPS = 60 };
    static const char *const lines[][LINES] = {
        [KV_CONFLICT_LWW] = {"SET a", "SET b PX 3", "DEL", "PEXPIRE 2", "PERSIST", "SET c KEEPTTL", "PEXPIRE 9",
                             "PEXPIREAT 5"},
        [KV_CONFLICT_SIBLINGS] = {"KVPUT a 0", "KVPUT b 0", "SET c PX 3", "DEL", "KVPUT c 1010", "SET d KEEPTTL",
                                  "SET e", "KVPUT f 5"},
        [KV_CONFLICT_COUNTER] = {"INCR", "DECRBY 7", "SET 5", "DEL", "PEXPIRE 3", "SET 6 PX 4", "SET 7 KEEPTTL",
                                 "PERSIST"},
        [KV_CONFLICT_SET] = {"SADD a b", "SADD c", "SREM a c", "DEL", "PEXPIRE 3", "PERSIST", "KVPUT d 1010",
                             "PEXPIRE 9"}};
    struct replica r[3] = {{conflict, 1, {0}}, {conflict, 2, {0}}, {conflict, 3, {0}}};
    for (int i = 0; i < 3; i++)
        if (kv_random_next(&random) % 2 == 0) r[i].row = plain_row(conflict);
    for (uint64_t step = 0; step < STEPS; step++) {
        struct replica *one = &r[kv_random_next(&random) % 3];
        now_ms = 1000 + step / 2 + kv_random_next(&random) % 4;
        if (conflict == KV_CONFLICT_LWW) one->actor = kv_random_next(&random) | 1;
        (void)run(one, lines[conflict][kv_random_next(&random) % LINES]);
        if (kv_random_next(&random) % 3 == 0) one->row = merged(one->row, r[kv_random_next(&random) % 3].row);
        if (kv_random_next(&random) % 8 == 0) {
            struct kv_slice whole = one->row;
            one->row = doubted(whole, now_ms - 2);
            ck_assert(kv_slice_eq(merged(whole, one->row), whole));
        }
        struct kv_slice ab = merged(r[0].row, r[1].row), all = merged(ab, r[2].row);
        ck_assert(kv_slice_eq(ab, merged(r[1].row, r[0].row)));
        ck_assert(kv_slice_eq(all, merged(r[0].row, merged(r[1].row, r[2].row))));
        ck_assert(kv_slice_eq(all, merged(r[1].row, merged(r[2].row, r[0].row))));
        ck_assert(kv_slice_eq(all, merged(all, one->row)) && kv_slice_eq(all, merged(all, all)));
    }
}

START_TEST(merging_is_commutative_associative_and_idempotent)
{
    for (uint64_t seed = 0; seed < 400; seed++) {
        check_merge_laws((enum kv_conflict)(seed % 4), seed);
        kv_arena_reset(&arena);
    }
}
END_TEST

/* Steps end with ';'. "a COMMAND" and "b COMMAND" run on two replicas, and "c" on a third that takes part in no
 * exchange but the last. "=" is an exchange, "c<b" gives b's row to c, and "+N" lets N ms pass, or with a minus
 * sets the clocks back. Returns the reply to `read` in the end. */
static const char *story(enum kv_conflict conflict, const char *steps, const char *read)
{
    struct replica r[3] = {{conflict, 1, {0}}, {conflict, 2, {0}}, {conflict, 3, {0}}};
    now_ms = 1000;
    for (size_t size; *steps != 0; steps += size + 1) {
        char step[40];
        size = strcspn(steps, ";");
        (void)snprintf(step, sizeof step, "%.*s", (int)size, steps);
        if (step[0] == '=') exchange(&r[0], &r[1]);
        else if (step[0] == '+' || step[0] == '-') now_ms += (uint64_t)strtol(step, NULL, 10);
        else if (strcmp(step, "c<b") == 0) r[2].row = merged(r[2].row, r[1].row);
        else ck_assert_msg(run(&r[step[0] - 'a'], step + 2)[0] != '-', "%s is refused", step);
    }
    r[0].row = merged(r[0].row, merged(r[1].row, r[2].row));
    return run(&r[0], read);
}
#define STORY(conflict, steps, read, reply) ck_assert_str_eq(story(KV_CONFLICT_##conflict, steps, read), reply "\r\n")

START_TEST(an_expire_undoes_no_set_or_delete)
{
    STORY(LWW, "a SET old PX 50;=;+1;a SET new;+1;b PEXPIRE 5;+9;", "GET", "$3\r\nnew");
    STORY(LWW, "a SET old PX 50;=;+1;a DEL;+1;b PEXPIRE 50;", "GET", "_");
    STORY(LWW, "a SET old PX 50;=;+1;a DEL;+1;b PERSIST;", "GET", "_");
    STORY(LWW, "a SET old;=;+1;a SET new;+1;b PEXPIRE 0;", "GET", "$3\r\nnew");
    STORY(LWW, "a SET old;=;+1;b PEXPIRE 7;", "PTTL", ":7");
    STORY(COUNTER, "a INCR;=;+1;a DEL;+1;b PEXPIRE 50;", "GET", "_");
    STORY(SET, "a SADD x;=;+1;a DEL;+1;b PEXPIRE 50;", "SCARD", ":0");
}
END_TEST

START_TEST(the_later_of_two_deadlines_wins)
{
    STORY(LWW, "a SET v PX 90;=;+1;a PEXPIRE 5;a PEXPIRE 5;+2;b PERSIST;+9;", "PTTL", ":-1");
    STORY(LWW, "a SET v PX 90;=;+1;b PERSIST;b PEXPIRE 70;+2;a PEXPIRE 5;", "PTTL", ":5");
    STORY(LWW, "a SET v PX 90;=;+1;a PEXPIRE 0;+1;b PEXPIRE 50;b PERSIST;", "GET", "_");
    STORY(LWW, "a SET v PX 90;=;a SET new;+1;b PEXPIRE 50;b PEXPIRE 50;", "GET", "$3\r\nnew");
    STORY(COUNTER, "a SET 1 PX 90;=;+1;a PEXPIRE 5;a PEXPIRE 5;+1;b PERSIST;+9;", "PTTL", ":-1");
    STORY(SET, "a KVPUT x 1090;=;+1;a PEXPIRE 5;a PEXPIRE 5;+1;b PERSIST;+9;", "PTTL", ":-1");
}
END_TEST

START_TEST(a_write_that_keeps_the_deadline_takes_a_concurrent_one)
{
    STORY(LWW, "a SET old PX 5;=;+1;a PERSIST;+1;b SET new KEEPTTL;+9;", "GET", "$3\r\nnew");
    STORY(LWW, "a SET old PX 5;=;+1;b SET new KEEPTTL;+1;a PEXPIRE 50;+9;", "PTTL", ":41");
    STORY(LWW, "a SET old PX 5;=;+1;a SET mid;+1;b SET new KEEPTTL;", "PTTL", ":-1");
    STORY(COUNTER, "a SET 1 PX 5;=;+1;a PEXPIRE 50;+1;b SET 7 KEEPTTL;b INCR;+9;", "GET", "$1\r\n8");
    STORY(SET, "a SADD x;a PEXPIRE 5;=;+1;a PEXPIRE 50;+1;b SADD y;+9;", "SCARD", ":2");
    STORY(SET, "a SADD x;=;+1;a PEXPIRE 5;+1;b SADD y;c SADD z;+9;", "SCARD", ":0");
}
END_TEST

START_TEST(a_deadline_covers_no_later_write)
{
    STORY(COUNTER, "a INCRBY 5;a PEXPIRE 5;+9;c INCR;", "GET", "$1\r\n1");
    STORY(COUNTER, "a INCRBY 5;a PEXPIRE 5;+9;c INCR;", "PTTL", ":-1");
    STORY(COUNTER, "a INCRBY 5;=;b PEXPIRE 5;+9;a INCR;", "GET", "$1\r\n1");
    STORY(COUNTER, "a INCRBY 5;=;b PEXPIRE 5;+9;a INCR;=;b PEXPIRE 5;a INCR;", "GET", "$1\r\n2");
    STORY(SET, "a SADD x;a PEXPIRE 5;+9;c SADD y;", "SMEMBERS", "~1\r\n$1\r\ny");
    STORY(LWW, "a SET old;=;a PEXPIRE 5;+9;b SET new KEEPTTL;", "PTTL", ":-1");
    STORY(SET, "a SADD x;=;+1;b PEXPIRE 5;+1;a DEL;a SADD y;+9;", "SCARD", ":1");
}
END_TEST

START_TEST(a_later_deadline_revives_nothing)
{
    STORY(LWW, "a SET old PX 50;=;+1;a PEXPIRE 0;+1;b PERSIST;", "GET", "_");
    STORY(COUNTER, "a INCR;=;+1;a PEXPIRE -1;+1;b PEXPIRE 50;", "GET", "_");
    STORY(SET, "a SADD x;=;+1;a PEXPIREAT 1;+1;b PEXPIRE 50;", "SCARD", ":0");
    STORY(COUNTER, "a INCRBY 5;a PEXPIRE 5;+9;c INCR;c PEXPIRE 50;", "GET", "$1\r\n1");
    STORY(SET, "a SADD x;a PEXPIRE 5;+9;c SADD y;c PEXPIRE 50;c PERSIST;", "SMEMBERS", "~1\r\n$1\r\ny");
    STORY(SET, "a SADD x;a PEXPIRE 5;=;b SADD y;+9;a DEL;", "SCARD", ":0");
    STORY(SET, "a SADD x;a PEXPIRE 5;+9;a SADD y;a PEXPIRE 50;", "SCARD", ":1");
}
END_TEST

START_TEST(a_node_that_missed_an_extension_deletes_no_member)
{
    STORY(SET, "a SADD x;a PEXPIRE 5;=;+1;a PEXPIRE 50;+9;b SADD y;", "SCARD", ":2");
    STORY(COUNTER, "a INCRBY 5;a PEXPIRE 5;=;+1;a PEXPIRE 50;+9;b INCR;", "GET", "$1\r\n6");
    /* An EXPIRE finds a tally of which the earlier part is hidden. */
#define PARTLY_HIDDEN "a INCRBY 5;=;b PEXPIRE 5;c<b;+1;"
    STORY(COUNTER, PARTLY_HIDDEN "c PERSIST;+9;a INCR;=;b PEXPIRE 50;", "GET", "$1\r\n6");
    STORY(COUNTER, PARTLY_HIDDEN "+9;a INCR;=;b PEXPIRE 50;", "GET", "$1\r\n1");
    STORY(COUNTER, PARTLY_HIDDEN "+9;a INCR;=;b PEXPIRE 50;+50;", "GET", "_");
}
END_TEST

/* The last extension comes after the deadline that the write has inherited. */
START_TEST(a_sliding_deadline_keeps_writes_that_it_has_not_seen)
{
#define SLIDES "+3;a PEXPIRE 5;+3;a PEXPIRE 5;+3;a PEXPIRE 5;"
    STORY(LWW, "a SET old PX 5;=;+1;b SET new KEEPTTL;" SLIDES, "GET", "$3\r\nnew");
    STORY(LWW, "a SET old PX 5;=;+1;b SET new KEEPTTL;a PERSIST;" SLIDES, "PTTL", ":5");
    STORY(COUNTER, "a INCR;a PEXPIRE 5;=;+1;b INCRBY 5;" SLIDES, "GET", "$1\r\n6");
    STORY(SET, "a SADD x;a PEXPIRE 5;=;+1;b SADD y;" SLIDES, "SCARD", ":2");
    STORY(SET, "a KVPUT x 1005;=;+1;b SADD y;+3;a KVPUT x 1009;+3;a KVPUT x 1012;", "SCARD", ":2");
    STORY(SET, "a SADD x;a PEXPIRE 5;=;+1;b SADD y;" SLIDES "+5;", "SCARD", ":0");
    /* A key that begins again does not take them over. */
    STORY(LWW, "a SET old PX 5;=;+1;b SET new KEEPTTL;+9;a SET last PX 5;" SLIDES, "GET", "$4\r\nlast");
    STORY(COUNTER, "a INCR;a PEXPIRE 5;=;+1;b INCRBY 5;+9;a INCR;" SLIDES, "GET", "$1\r\n1");
    STORY(SET, "a SADD x;a PEXPIRE 5;=;+1;b SADD y;+9;a SADD z;" SLIDES, "SCARD", ":1");
}
END_TEST

START_TEST(concurrent_sets_of_a_counter_leave_one_value)
{
    STORY(COUNTER, "a SET 100;b SET 100;c SET 100;", "GET", "$3\r\n100");
    STORY(COUNTER, "a INCRBY 5;=;a SET 100;+1;b SET 7;c INCR;", "GET", "$1\r\n8");
    STORY(COUNTER, "a SET 1 PX 5;b SET 2;+9;", "GET", "$1\r\n2");
    STORY(COUNTER, "a SET 5;=;a DEL;+1;b SET 7;", "GET", "$1\r\n7");
    STORY(COUNTER, "a SET 5;a DEL;a INCR;a SET 3;a INCR;", "GET", "$1\r\n4");
}
END_TEST

START_TEST(a_deadline_ends_writes_whose_stamps_a_fast_clock_has_raised)
{
    struct replica a = {KV_CONFLICT_SET, 1, {0}};
    now_ms = 9000;
    (void)run(&a, "SADD x");
    now_ms = 1000;
    (void)run(&a, "PEXPIRE 5");
    (void)run(&a, "SADD y z");
    now_ms += 5;
    ck_assert_str_eq(run(&a, "SCARD"), ":0\r\n");
    STORY(COUNTER, "+8000;a INCR;=;-8000;a PEXPIRE 5;b INCR;b INCR;b INCR;+5;", "GET", "_");
    STORY(COUNTER, "+8000;a INCR;-8000;a PEXPIRE 5;a INCR;+5;", "GET", "_");
    STORY(COUNTER, "+8000;a INCR;-8000;a PEXPIRE 5;+5;a INCR;a INCR;", "GET", "$1\r\n2");
    STORY(SET, "+8000;a SADD x;=;-8000;a PEXPIRE 5;b SADD y z w;+5;", "SCARD", ":0");
    STORY(SET, "+8000;a SADD x;-8000;a PEXPIRE 5;=;b SADD y;+1;a PEXPIRE 50;+9;", "SCARD", ":2");
}
END_TEST

START_TEST(plain_rows_are_read_and_extended)
{
    const struct replica old[] = {{KV_CONFLICT_LWW, 1, plain_row(KV_CONFLICT_LWW)},
                                  {KV_CONFLICT_SET, 1, plain_row(KV_CONFLICT_SET)},
                                  {KV_CONFLICT_COUNTER, 1, plain_row(KV_CONFLICT_COUNTER)}};
    for (size_t i = 0; i < sizeof old / sizeof old[0]; i++) {
        struct replica r = old[i];
        now_ms = 1500;
        ck_assert(kv_slice_eq(merged(r.row, r.row), r.row));
        ck_assert_str_eq(run(&r, "PTTL"), ":500\r\n");
        ck_assert_str_eq(run(&r, "PEXPIRE 900"), ":1\r\n");
        ck_assert(is_extended(r.row));
        for (size_t size = 1; size < r.row.size; size++)
            ck_assert_int_eq(ap_row_decode(kv_slice(r.row.data, size), &arena, &(struct ap_row){0}), KV_MALFORMED);
        r.row = merged(old[i].row, r.row);
        now_ms = 2100;
        ck_assert_str_eq(run(&r, "PTTL"), ":300\r\n");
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

UNIT_MAIN("ap_row", merging_is_commutative_associative_and_idempotent, an_expire_undoes_no_set_or_delete,
          the_later_of_two_deadlines_wins, a_write_that_keeps_the_deadline_takes_a_concurrent_one,
          a_deadline_covers_no_later_write, a_later_deadline_revives_nothing,
          a_node_that_missed_an_extension_deletes_no_member, a_sliding_deadline_keeps_writes_that_it_has_not_seen,
          concurrent_sets_of_a_counter_leave_one_value, a_deadline_ends_writes_whose_stamps_a_fast_clock_has_raised,
          plain_rows_are_read_and_extended, a_deleted_count_does_not_return_with_a_concurrent_increment,
          an_add_wins_over_a_concurrent_remove, an_expired_counter_begins_again_without_a_lifetime,
          damaged_rows_and_contexts_are_refused)
