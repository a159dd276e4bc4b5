#include "client/wire/resp.h"
#include "server/ap/command.h"
#include "tests/unit/server/commands/exec_mem.h"
#include "tests/unit/unit.h"

/* A CP partition and one AP replica get the same arguments at the same time, without exec_check() in front. */
enum { VALUE_BYTES_MAX = 24, ARGS_MAX = 6 };

struct pair {
    struct mem cp;
    enum kv_conflict conflict;
    struct ap_row row;
    struct kv_arena arena;
    struct kv_buf reply;
    uint32_t accepted, refused;
};

static const char *text_of(struct kv_buf *b)
{
    kv_buf_append_u8(b, 0);
    return (const char *)kv_buf_slice(b).data;
}

static const char *run_cp(struct pair *p, const struct kv_request *r)
{
    kv_buf_clear(&p->cp.reply);
    kv_buf_clear(&p->cp.new_rows);
    p->cp.exec.version = (struct kv_version){1, ++p->cp.index};
    ck_assert_int_eq(exec_run(&p->cp.exec, r->op, r->args, r->arg_count), KV_OK);
    return text_of(&p->cp.reply);
}

static const char *run_ap(struct pair *p, const struct kv_request *r)
{
    struct ap_command c = {.request = r,
                           .conflict = p->conflict,
                           .value_bytes_max = VALUE_BYTES_MAX,
                           .key = r->args[0],
                           .now_ms = p->cp.exec.clock_ms,
                           .arena = &p->arena,
                           .reply = &p->reply};
    struct ap_dot dot = {1, c.now_ms << AP_STAMP_SHIFT};
    if (dot.stamp <= ap_row_stamp(&p->row)) dot.stamp = ap_row_stamp(&p->row) + 1;
    kv_buf_clear(&p->reply);
    if (ap_command_parse(&c) == KV_OK)
        (void)(c.action == AP_READ ? ap_command_read(&c, &p->row) : ap_command_write(&c, &p->row, dot));
    return text_of(&p->reply);
}

/* Both replies are equal, or the arguments are well-formed and need consensus. */
static void compare(struct pair *p, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    struct kv_request r = {.op = op, .args = args, .arg_count = count};
    const char *cp = run_cp(p, &r), *ap = run_ap(p, &r);
    if (strstr(ap, "needs consensus") != NULL) {
        ck_assert_msg(cp[0] != '-' || p->cp.exec.refused == KV_TOO_BIG, "%s: AP took %s", kv_op_info(op)->name, cp);
        return;
    }
    ck_assert_msg(strcmp(cp, ap) == 0, "%s with %u arguments: CP %s, AP %s", kv_op_info(op)->name, count, cp, ap);
    mem_apply(&p->cp);
    *(cp[0] == '-' ? &p->refused : &p->accepted) += 1;
}

/* Runs the command on a missing key and on one with a deadline, and compares what it leaves. */
static void compare_outcomes(struct pair *p, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    static const enum kv_op reads[] = {KV_OP_GET, KV_OP_TTL, KV_OP_PTTL, KV_OP_EXPIRETIME, KV_OP_PEXPIRETIME};
    for (int exists = 0; exists < 2; exists++) {
        mem_clear(&p->cp);
        kv_arena_reset(&p->arena);
        p->row = (struct ap_row){.conflict = p->conflict};
        if (exists) compare(p, KV_OP_PSETEX, (struct kv_slice[]){args[0], kv_str("7500"), kv_str("5")}, 3);
        compare(p, op, args, count);
        for (size_t i = 0; i < sizeof reads / sizeof reads[0]; i++) compare(p, reads[i], args, 1);
    }
}

/* Every list of `words` that the command's arity allows, up to `count_max` arguments with the key. */
static void compare_lists(enum kv_conflict conflict, enum kv_op op, uint32_t count_max, const char *const *words)
{
    const struct kv_op_info *info = kv_op_info(op);
    struct pair p = {.conflict = conflict};
    struct kv_slice args[ARGS_MAX] = {kv_str("k")};
    uint32_t word_count = 0, lists = 1;
    ck_assert_uint_le(count_max, ARGS_MAX);
    while (words[word_count] != NULL) word_count++;
    mem_init(&p.cp);
    p.cp.exec.value_bytes_max = VALUE_BYTES_MAX;
    for (uint32_t count = 1; count <= count_max; count++, lists *= word_count) {
        for (uint32_t list = 0; count >= (uint32_t)info->arity_min && list < lists; list++) {
            for (uint32_t i = 1, rest = list; i < count; i++, rest /= word_count)
                args[i] = kv_str(words[rest % word_count]);
            compare_outcomes(&p, op, args, count);
        }
    }
    ck_assert(p.accepted > 0 && (p.refused > 0 || count_max == 1));
    mem_free(&p.cp);
    kv_arena_free(&p.arena);
    kv_buf_free(&p.reply);
}

#define NUMBERS                                                                                                        \
    "", "x", "0", "-1", "1", "1500", "2000000", "01", "1.5", "9223372036854775", "9223372036854775807",                \
        "-9223372036854775808", "9223372036854775808", "a value that is over the limit"

START_TEST(sets_agree)
{
    const char *const options[] = {"EX", "px", "EXAT", "PXAT", "KEEPTTL", "NX", "XX", "GET", "PERSIST", NUMBERS, NULL};
    const char *const repeated[] = {"EX", "PX", "KEEPTTL", "x", "9", NULL};
    const char *const numbers[] = {NUMBERS, NULL};
    compare_lists(KV_CONFLICT_LWW, KV_OP_SET, 4, options);
    compare_lists(KV_CONFLICT_LWW, KV_OP_SET, 6, repeated);
    compare_lists(KV_CONFLICT_LWW, KV_OP_SETEX, 3, numbers);
    compare_lists(KV_CONFLICT_LWW, KV_OP_PSETEX, 3, numbers);
    compare_lists(KV_CONFLICT_LWW, KV_OP_MSET, 2, numbers);
}
END_TEST

START_TEST(expires_agree)
{
    static const enum kv_op ops[] = {KV_OP_EXPIRE, KV_OP_PEXPIRE, KV_OP_EXPIREAT, KV_OP_PEXPIREAT};
    const char *const words[] = {"NX", "xx", "GT", "LT", "a\r\nb", NUMBERS, NULL};
    for (size_t i = 0; i < sizeof ops / sizeof ops[0]; i++) compare_lists(KV_CONFLICT_LWW, ops[i], 4, words);
    compare_lists(KV_CONFLICT_LWW, KV_OP_PERSIST, 1, words);
}
END_TEST

START_TEST(increments_agree)
{
    const char *const numbers[] = {NUMBERS, NULL};
    compare_lists(KV_CONFLICT_COUNTER, KV_OP_INCR, 1, numbers);
    compare_lists(KV_CONFLICT_COUNTER, KV_OP_DECR, 1, numbers);
    compare_lists(KV_CONFLICT_COUNTER, KV_OP_INCRBY, 2, numbers);
    compare_lists(KV_CONFLICT_COUNTER, KV_OP_DECRBY, 2, numbers);
    compare_lists(KV_CONFLICT_COUNTER, KV_OP_KVINCR, 2, numbers);
}
END_TEST

START_TEST(native_writes_agree)
{
    const char *const words[] = {"NX", "1:1", "1:", "4294967296:1", NUMBERS, NULL};
    compare_lists(KV_CONFLICT_LWW, KV_OP_KVPUT, 4, words);
    compare_lists(KV_CONFLICT_LWW, KV_OP_KVDEL, 2, words);
}
END_TEST

/* Returns the number of values on the page. */
static int64_t siblings_page(struct pair *p, const char *index, int64_t *digest)
{
    const struct kv_slice args[] = {kv_str("k"), kv_str(index)};
    struct resp_value head, v;
    (void)run_ap(p, &(struct kv_request){.op = KV_OP_KVSIBLINGS, .args = args, .arg_count = 2});
    struct kv_slice reply = kv_buf_slice(&p->reply);
    ck_assert_uint_lt(reply.size, 16 << 20);
    ck_assert_int_eq(resp_next(&reply, SIZE_MAX, &head), KV_OK);
    if (head.type == RESP_ERROR) return -1;
    for (int i = 0; i < 3; i++) ck_assert_int_eq(resp_next(&reply, SIZE_MAX, &v), KV_OK);
    *digest = v.number;
    return (head.number - 3) / 2;
}

START_TEST(siblings_come_in_pages_that_tell_of_a_change)
{
    static uint8_t value[4 << 20];
    struct ap_entry entries[4];
    for (uint32_t i = 0; i < 4; i++)
        entries[i] = (struct ap_entry){.dot = {i + 1, 1}, .value = kv_slice(value, sizeof value)};
    struct pair p = {.conflict = KV_CONFLICT_SIBLINGS};
    p.row = (struct ap_row){.conflict = p.conflict, .entries = entries, .entry_count = 4};
    int64_t first, later;
    ck_assert_int_eq(siblings_page(&p, "0", &first), 3);
    ck_assert_int_eq(siblings_page(&p, "3", &later), 1);
    ck_assert_int_eq(first, later);
    ck_assert_int_eq(siblings_page(&p, "9223372036854775807", &later), 0);
    ck_assert_int_eq(siblings_page(&p, "-1", &later), -1);
    ck_assert_int_eq(siblings_page(&p, "x", &later), -1);
    entries[0].dot.stamp++;
    ck_assert_int_eq(siblings_page(&p, "3", &later), 1);
    ck_assert_int_ne(first, later);
    kv_arena_free(&p.arena);
    kv_buf_free(&p.reply);
}
END_TEST

START_TEST(the_table_allows_exactly_the_implemented_commands)
{
    for (uint32_t code = 0; code <= KV_OP_CODE_MAX; code++) {
        const struct kv_op_info *info = kv_op_info(code);
        if (info == NULL) continue;
        enum kv_op op = (enum kv_op)code;
        bool is_allowed = kv_op_has(op, KV_CMD_AP);
        bool is_scan = kv_op_has(op, KV_CMD_RANGE) || kv_op_route(op) == KV_CMD_ROUTE_FAN_OUT;
        if (is_allowed && is_scan && info->kind == KV_OP_KIND_R && info->key_first == 0) continue; /* scan.c */
        ck_assert_msg(is_allowed == (ap_handler_of(op) != NULL), "%s is %s", info->name,
                      is_allowed ? "allowed on AP without a handler" : "not allowed on AP, but has a handler");
        /* Routing and multi.c know one key in front, or keys up to the last argument. */
        ck_assert(!is_allowed || (info->key_first == 1 && (info->key_last == 1 || info->key_last == -1)));
    }
}
END_TEST

UNIT_MAIN("ap_commands", sets_agree, expires_agree, increments_agree, native_writes_agree,
          siblings_come_in_pages_that_tell_of_a_change, the_table_allows_exactly_the_implemented_commands)
