/* The order of connections against an exhaustive search, on small histories in which everything is pipelined. */
#include "client/base/hash.h"
#include "tests/unit/unit.h"
#include "tools/check/txn.h"

enum { OPS = 6, KEYS = 3, CONNECTIONS = 2, HISTORIES = 3000 };
static const char *const names[KEYS] = {"{a}0", "{a}1", "{b}2"};

struct op {
    uint32_t connection, key;
    bool is_read;
    int64_t read[OPS]; /* An append adds its own index, plus one. */
    size_t read_count;
};
struct lists {
    int64_t elements[KEYS][OPS];
    size_t sizes[KEYS];
};

static bool is_ordered(const struct op *a, const struct op *b, enum check_order order)
{
    if (a->connection != b->connection) return false;
    if (order == CHECK_ORDER_CONNECTION) return true;
    if (a->key == b->key) return !a->is_read || !b->is_read;
    return !a->is_read && !b->is_read && names[a->key][1] == names[b->key][1];
}

static bool has_serial_order(const struct op *ops, enum check_order order, uint32_t done, struct lists lists)
{
    for (uint32_t i = 0; i < OPS; i++) {
        const struct op *op = &ops[i];
        bool may_run = (done >> i & 1) == 0;
        for (uint32_t k = 0; k < i; k++) may_run &= (done >> k & 1) != 0 || !is_ordered(&ops[k], op, order);
        if (!may_run) continue;
        struct lists next = lists;
        if (!op->is_read) next.elements[op->key][next.sizes[op->key]++] = i + 1;
        else if (op->read_count != lists.sizes[op->key]) continue;
        else if (memcmp(op->read, lists.elements[op->key], op->read_count * sizeof op->read[0]) != 0) continue;
        if (has_serial_order(ops, order, done | 1U << i, next)) return true;
    }
    return done == (1U << OPS) - 1;
}

/* Runs random operations in a random order, which is not that in which they were sent. */
static void draw(uint64_t *seed, struct op *ops)
{
    struct lists lists = {0};
    for (uint32_t done = 0; done != (1U << OPS) - 1;) {
        uint32_t i = (uint32_t)(kv_random_next(seed) % OPS);
        if ((done >> i & 1) != 0) continue;
        done |= 1U << i;
        struct op *op = &ops[i];
        *op = (struct op){.connection = 1 + (uint32_t)(kv_random_next(seed) % CONNECTIONS)};
        op->key = (uint32_t)(kv_random_next(seed) % KEYS);
        op->is_read = kv_random_next(seed) % 2 == 0;
        if (!op->is_read) lists.elements[op->key][lists.sizes[op->key]++] = i + 1;
        op->read_count = lists.sizes[op->key];
        memcpy(op->read, lists.elements[op->key], sizeof op->read);
    }
}

static void record(struct history *h, const struct op *ops, enum history_type type)
{
    for (uint32_t i = 0; i < OPS; i++) {
        char why[128];
        const struct op *op = &ops[i];
        struct history_event e = {
            .process = i, .type = type, .f = HISTORY_TXN, .value = json_array(), .connection = op->connection};
        if (op->is_read) txn_step_read(e.value, names[op->key], type == HISTORY_OK ? op->read : NULL, op->read_count);
        else txn_step_append(e.value, names[op->key], i + 1);
        ck_assert_msg(history_add(h, &e, 0, why, sizeof why) == KV_OK, "%s", why);
        json_decref(e.value);
    }
}

START_TEST(verdicts_equal_those_of_a_search)
{
    uint64_t seed = 1;
    uint32_t violations[2] = {0};
    for (uint32_t round = 0; round < HISTORIES; round++) {
        struct op ops[OPS];
        struct history *h = history_create();
        draw(&seed, ops);
        record(h, ops, HISTORY_INVOKE);
        record(h, ops, HISTORY_OK);
        for (enum check_order order = 0; order < 2; order++) {
            struct check_result r;
            check_history(h, &(struct check_options){.order = order}, &r);
            bool is_valid = has_serial_order(ops, order, 0, (struct lists){0});
            ck_assert_msg(r.verdict == (is_valid ? CHECK_VALID : CHECK_VIOLATION), "round %u, order %s: %s", round,
                          check_order_text(order), check_verdict_text(r.verdict));
            ck_assert(is_valid || strstr(r.anomaly, "-connection") != NULL);
            violations[order] += !is_valid;
            check_result_free(&r);
        }
        history_free(h);
    }
    ck_assert_uint_gt(violations[CHECK_ORDER_PARTITION], HISTORIES / 10);
    ck_assert_uint_gt(violations[CHECK_ORDER_CONNECTION], violations[CHECK_ORDER_PARTITION]);
    ck_assert_uint_lt(violations[CHECK_ORDER_CONNECTION], HISTORIES * 9 / 10);
}
END_TEST

UNIT_MAIN("order", verdicts_equal_those_of_a_search)
