#include "client/base/op.h"

#include "client/base/hash.h"
#include "tests/unit/unit.h"

#include <ctype.h>
#include <stdio.h>

struct row {
    const char *name;
    enum kv_op op;
};
static const struct row rows[] = {
#define X(name, code, kind, amin, amax, first, last, step) {#name, KV_OP_##name},
    KV_OPS(X)
#undef X
};
enum { ROWS = sizeof rows / sizeof rows[0] };

START_TEST(every_name_is_found_in_any_case)
{
    for (size_t i = 0; i < ROWS; i++) {
        ck_assert_int_eq(kv_op_find(kv_str(rows[i].name)), rows[i].op);
        char name[32] = {0};
        size_t size = strlen(rows[i].name);
        for (size_t k = 0; k < size; k++) {
            int c = (unsigned char)rows[i].name[k];
            name[k] = (char)(k % 2 == 0 ? tolower(c) : c);
        }
        ck_assert_int_eq(kv_op_find(kv_str(name)), rows[i].op);
        ck_assert_int_eq(kv_op_find(kv_slice(name, size + 1)), KV_OP_NONE); /* NUL behind */
        name[size] = 'q';
        ck_assert_int_eq(kv_op_find(kv_slice(name, size + 1)), KV_OP_NONE);
        name[size - 1] = (char)(name[size - 1] ^ 0x80);
        ck_assert_int_eq(kv_op_find(kv_slice(name, size)), KV_OP_NONE);
    }
}
END_TEST

START_TEST(other_names_are_unknown)
{
    const char *names[] = {"", "G", "GE", "GETT", "NOPE", "SET ", "get\n", "BITFIELD\x7FRO",
                           "AVERYLONGCOMMANDNAMETHATNOBODYHAS"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        ck_assert_int_eq(kv_op_find(kv_str(names[i])), KV_OP_NONE);
    }
    ck_assert_int_eq(kv_op_find(kv_slice(NULL, 0)), KV_OP_NONE);
    ck_assert_int_eq(kv_op_find(kv_slice("\0\0\0", 3)), KV_OP_NONE);
    uint64_t seed = 5;
    for (int i = 0; i < 100000; i++) {
        uint64_t noise[3] = {kv_random_next(&seed), kv_random_next(&seed), kv_random_next(&seed)};
        struct kv_slice s = kv_slice(noise, noise[2] % 18);
        enum kv_op op = kv_op_find(s);
        if (op == KV_OP_NONE) continue;
        ck_assert_uint_eq(strlen(kv_op_info(op)->name), s.size);
    }
}
END_TEST

START_TEST(info_follows_the_code)
{
    for (size_t i = 0; i < ROWS; i++) {
        const struct kv_op_info *info = kv_op_info(rows[i].op);
        ck_assert_ptr_nonnull(info);
        ck_assert_str_eq(info->name, rows[i].name);
        ck_assert_int_ne(info->kind, KV_OP_KIND_NONE);
        ck_assert(info->arity_max == -1 || info->arity_max >= info->arity_min);
    }
    ck_assert_int_eq(kv_op_info(KV_OP_GET)->kind, KV_OP_KIND_R);
    ck_assert_int_eq(kv_op_info(KV_OP_SET)->kind, KV_OP_KIND_W);
    ck_assert_int_eq(kv_op_info(KV_OP_KVMAP)->kind, KV_OP_KIND_A);
    ck_assert_ptr_null(kv_op_info(0));
    ck_assert_ptr_null(kv_op_info(63));
    ck_assert_ptr_null(kv_op_info(KV_OP_CODE_MAX + 1));
    ck_assert_ptr_null(kv_op_info(UINT32_MAX));
}
END_TEST

static void keys_are(enum kv_op op, uint32_t args, uint32_t count, uint32_t first, uint32_t step)
{
    uint32_t f, s;
    ck_assert_uint_eq(kv_op_keys(kv_op_info(op), args, &f, &s), count);
    if (count == 0) return;
    ck_assert_uint_eq(f, first);
    if (count > 1) ck_assert_uint_eq(s, step);
    ck_assert_uint_lt(f + (count - 1) * s, args);
}

START_TEST(keys_are_found_among_the_arguments)
{
    keys_are(KV_OP_GET, 1, 1, 0, 1);
    keys_are(KV_OP_SET, 5, 1, 0, 1);
    keys_are(KV_OP_MGET, 4, 4, 0, 1);
    keys_are(KV_OP_MSET, 6, 3, 0, 2);
    keys_are(KV_OP_MSET, 5, 3, 0, 2); /* refused elsewhere; never beyond the arguments */
    keys_are(KV_OP_RENAME, 2, 2, 0, 1);
    keys_are(KV_OP_COPY, 4, 2, 0, 1);
    keys_are(KV_OP_BITOP, 4, 3, 1, 1); /* operation, destination, sources */
    keys_are(KV_OP_OBJECT, 2, 1, 1, 1);
    keys_are(KV_OP_OBJECT, 1, 0, 0, 0); /* OBJECT HELP */
    keys_are(KV_OP_DBSIZE, 0, 0, 0, 0);
    keys_are(KV_OP_GET, 0, 0, 0, 0);
    keys_are(KV_OP_MSET, 0, 0, 0, 0);
    for (size_t i = 0; i < ROWS; i++) {
        for (uint32_t args = 0; args < 20; args++) {
            uint32_t f, s, n = kv_op_keys(kv_op_info(rows[i].op), args, &f, &s);
            if (n > 0) ck_assert_uint_lt(f + (n - 1) * s, args);
            ck_assert_uint_ge(s, 1);
        }
    }
}
END_TEST

/* `line` and `expected` are words between single spaces. */
static void key_args_are(enum kv_op op, const char *line, const char *expected)
{
    struct kv_slice args[16];
    uint32_t count = 0;
    char found[64] = "";
    for (; *line != '\0'; line += args[count].size + (line[args[count].size] == ' '), count++)
        args[count] = kv_slice(line, strcspn(line, " "));
    struct kv_keys keys = kv_op_key_args(kv_op_info(op), args, count);
    for (uint32_t i = 0; i < keys.count; i++) {
        if (i > 0) strcat(found, " ");
        strncat(found, (const char *)kv_keys_at(&keys, i).data, kv_keys_at(&keys, i).size);
    }
    ck_assert_str_eq(found, expected);
}

START_TEST(arguments_decide_some_keys)
{
    key_args_are(KV_OP_MSET, "a 1 b 2", "a b");
    key_args_are(KV_OP_LMPOP, "2 a b LEFT COUNT 3", "a b");
    key_args_are(KV_OP_LMPOP, "9 a LEFT", "a"); /* refused later, by the partition of that key */
    key_args_are(KV_OP_ZUNIONSTORE, "to 2 a b WEIGHTS 1 2", "to a b");
    key_args_are(KV_OP_ZUNIONSTORE, "to 3 a b", "to");
    key_args_are(KV_OP_XREAD, "COUNT 1 streams a STREAMS 0 0", "a STREAMS");
    key_args_are(KV_OP_XREADGROUP, "GROUP STREAMS STREAMS NOACK STREAMS a >", "a");
    key_args_are(KV_OP_SORT, "a BY STORE LIMIT 0 1 STORE b STORE c", "a c");
    key_args_are(KV_OP_XINFO, "HELP", "");
}
END_TEST

START_TEST(unused_codes_have_no_properties)
{
    const enum kv_op codes[] = {KV_OP_NONE, (enum kv_op)63, (enum kv_op)(KV_OP_CODE_MAX + 1), (enum kv_op)INT32_MAX};
    for (size_t i = 0; i < sizeof codes / sizeof codes[0]; i++) {
        ck_assert(!kv_op_has(codes[i], UINT64_MAX) && !kv_op_is_redis(codes[i]));
        ck_assert_int_eq(kv_op_route(codes[i]), KV_CMD_ROUTE_NONE);
        ck_assert_int_eq(kv_op_right(codes[i]), KV_CMD_RIGHT_ADMIN);
    }
}
END_TEST

#define IMPLIES(a, b) ck_assert_msg(!(a) || (b), "%s: %s, but not %s", info->name, #a, #b)

START_TEST(rows_are_consistent)
{
    for (size_t i = 0; i < ROWS; i++) {
        enum kv_op op = rows[i].op;
        const struct kv_op_info *info = kv_op_info(op);
        enum kv_cmd_route route = kv_op_route(op);
        enum kv_cmd_right right = kv_op_right(op);
        bool is_node = info->kind == KV_OP_KIND_A, has_keys = info->key_first != 0;
        bool is_on_keys = route == KV_CMD_ROUTE_KEYS || route == KV_CMD_ROUTE_TXN;
        IMPLIES(true, kv_op_feature(op) >= 1 && route != KV_CMD_ROUTE_NONE && route != KV_CMD_ROUTE_GATEWAY);
        IMPLIES(true, is_node == (route == KV_CMD_ROUTE_NODE) && right != KV_CMD_RIGHT_NONE);
        IMPLIES(is_on_keys, has_keys);
        IMPLIES(kv_op_is_redis(op), right == (kv_op_writes(op) ? KV_CMD_RIGHT_WRITE : KV_CMD_RIGHT_READ));
        IMPLIES(kv_op_writes(op), right < KV_CMD_RIGHT_READ);
        IMPLIES(kv_op_is_redis(op) && has_keys, kv_op_has(op, KV_CMD_MULTI));
        bool lists_keys = route == KV_CMD_ROUTE_FAN_OUT && kv_op_has(op, KV_CMD_MULTI);
        IMPLIES(kv_op_has(op, KV_CMD_MULTI), is_on_keys || lists_keys);
        IMPLIES(true,
                kv_op_has(op, KV_CMD_LUA) == (kv_op_is_redis(op) && (has_keys || lists_keys) && !kv_op_is_script(op)));
        IMPLIES(kv_op_has(op, KV_CMD_ADDS | KV_CMD_FLUSH), kv_op_writes(op));
        IMPLIES(kv_op_has(op, KV_CMD_OOM), kv_op_has(op, KV_CMD_ADDS | KV_CMD_MOVES));
        IMPLIES(kv_op_has(op, KV_CMD_PATTERNS | KV_CMD_EVALS), route == KV_CMD_ROUTE_TXN);
        bool is_of_collections = kv_op_group(op) >= KV_CMD_GROUP_SET && kv_op_group(op) <= KV_CMD_GROUP_STREAM;
        IMPLIES(is_of_collections || kv_op_group(op) == KV_CMD_GROUP_GEO,
                kv_op_has(op, KV_CMD_ELEMENTS | KV_CMD_BLOCKS));
    }
}
END_TEST

/* A released node does not know a later operation, and would stop at its log entry. An operation's level also
 * decides what a stored transaction costs, so none may change. */
START_TEST(released_levels_keep_their_operations)
{
    static const struct {
        uint64_t count, squared_codes;
    } released[] = {{98, 460617}, {150, 15935853}, {33, 4072855}, {2, 85826}};
    for (uint32_t level = 1; level <= sizeof released / sizeof released[0]; level++) {
        uint64_t count = 0, squared_codes = 0;
        for (size_t i = 0; i < ROWS; i++) {
            if (kv_op_feature(rows[i].op) != level) continue;
            count++;
            squared_codes += (uint64_t)rows[i].op * rows[i].op;
        }
        ck_assert_uint_eq(count, released[level - 1].count);
        ck_assert_uint_eq(squared_codes, released[level - 1].squared_codes);
    }
}
END_TEST

static void released_codes_are(const enum kv_op *codes, size_t size, unsigned count, unsigned sum, const char *list)
{
    for (size_t i = 0; i < size; i++) {
        if (kv_op_feature(codes[i]) > 2) continue;
        count--;
        sum -= (unsigned)codes[i];
    }
    ck_assert_msg(count == 0 && sum == 0, "%s differs from the release", list);
}
#define CODE(name, code, kind, amin, amax, first, last, step) KV_OP_##name,
#define LIST_HAS(LIST, count, sum)                                                                                     \
    do {                                                                                                               \
        const enum kv_op codes[] = {LIST(CODE)};                                                                       \
        released_codes_are(codes, sizeof codes / sizeof codes[0], count, sum, #LIST);                                  \
    } while (0)

START_TEST(released_lists_keep_their_operations)
{
    LIST_HAS(KV_OPS_FIRST, 98, 5649);
    LIST_HAS(KV_OPS_FAN_OUT, 1, 54);
    LIST_HAS(KV_OPS_STORAGE, 4, 502);
    LIST_HAS(KV_OPS_UPGRADE, 1, 128);
    LIST_HAS(KV_OPS_QUORUM, 5, 690);
    LIST_HAS(KV_OPS_TXN, 13, 2158);
    LIST_HAS(KV_OPS_SCRIPT, 5, 2410);
    LIST_HAS(KV_OPS_BLOCKING, 9, 4207);
    LIST_HAS(KV_OPS_PUBSUB, 3, 639);
    LIST_HAS(KV_OPS_FEED, 3, 627);
    LIST_HAS(KV_OPS_DATABASES, 1, 240);
    LIST_HAS(KV_OPS_FAULT, 1, 184);
    LIST_HAS(KV_OPS_MONITOR, 1, 200);
    LIST_HAS(KV_OPS_ACCESS, 4, 902);
    LIST_HAS(KV_OPS_SETS, 17, 4488);
    LIST_HAS(KV_OPS_HASHES, 16, 4728);
    LIST_HAS(KV_OPS_LISTS, 17, 5576);
    LIST_HAS(KV_OPS_ZSETS, 32, 11760);
    LIST_HAS(KV_OPS_STREAMS, 15, 6105);
    LIST_HAS(KV_OPS_SORT, 2, 865);
    LIST_HAS(KV_OPS_COLLECTIONS, 99, 33522);
}
END_TEST

UNIT_MAIN("op", released_lists_keep_their_operations, unused_codes_have_no_properties, rows_are_consistent,
          released_levels_keep_their_operations, every_name_is_found_in_any_case, other_names_are_unknown,
          info_follows_the_code, keys_are_found_among_the_arguments, arguments_decide_some_keys)
