/* The transaction checker against an exhaustive search on small histories, and on large ones. */
#include "client/base/hash.h"
#include "tests/unit/unit.h"
#include "tools/check/txn.h"

enum { TXNS = 5, STEPS = 3, KEYS = 2, TICKS = 24, LARGE = 100000, CLIENTS = 10 };

struct list {
    int64_t elements[TXNS * STEPS];
    size_t size;
};
struct database {
    struct list lists[KEYS];
};
struct step {
    uint32_t key;
    int64_t element; /* 0: a read */
    struct list read;
};
struct transaction {
    struct step steps[STEPS];
    uint32_t step_count, call, ret;
    enum history_type outcome;
};

static uint32_t draw(uint64_t *seed, size_t bound)
{
    return (uint32_t)(kv_random_next(seed) % bound);
}

/* Takes over `steps`. */
static void record(struct history *h, uint32_t process, enum history_type type, json_t *steps)
{
    char why[256];
    struct history_event e = {.process = process, .type = type, .f = HISTORY_TXN, .value = steps};
    ck_assert_msg(history_add(h, &e, 0, why, sizeof why) == KV_OK, "%s", why);
    json_decref(steps);
}

/* A database that now and then drops or reorders an append, serves a stale read, or lies about time or outcome. */
static void generate(uint64_t seed, struct transaction *txns)
{
    struct database db = {0};
    for (uint32_t i = 0; i < TXNS; i++) {
        struct transaction *t = &txns[i];
        uint32_t moment = 9 + (draw(&seed, 4) == 0 ? draw(&seed, TXNS) : i), spread = 1 + draw(&seed, 8);
        *t = (struct transaction){.step_count = 1 + draw(&seed, STEPS), .outcome = HISTORY_OK};
        t->call = moment - draw(&seed, spread);
        t->ret = moment + draw(&seed, spread);
        if (draw(&seed, 4) == 0) t->outcome = draw(&seed, 3) == 0 ? HISTORY_FAIL : HISTORY_INFO;
        bool applies = t->outcome == HISTORY_OK || draw(&seed, 2) == 0;
        for (uint32_t s = 0; s < t->step_count; s++) {
            struct step *step = &t->steps[s];
            step->key = draw(&seed, KEYS);
            struct list *list = &db.lists[step->key];
            step->read = *list;
            if (draw(&seed, 4) == 0) step->read.size = draw(&seed, list->size + 1);
            step->element = draw(&seed, 2) == 0 ? 0 : 1 + i * STEPS + s;
            if (step->element == 0 || !applies || draw(&seed, 12) == 0) continue;
            size_t at = draw(&seed, 8) == 0 ? draw(&seed, list->size + 1) : list->size;
            list->elements[list->size++] = list->elements[at];
            list->elements[at] = step->element;
        }
    }
}

static bool execute(const struct transaction *t, struct database *db)
{
    for (const struct step *step = t->steps; step < t->steps + t->step_count; step++) {
        struct list *list = &db->lists[step->key];
        if (step->element != 0) list->elements[list->size++] = step->element;
        if (step->element != 0 || t->outcome != HISTORY_OK) continue;
        if (list->size != step->read.size) return false;
        if (memcmp(list->elements, step->read.elements, list->size * sizeof(int64_t)) != 0) return false;
    }
    return true;
}

/* The definition of strict serializability, by trying every order. `done` has a bit for each transaction. */
static bool has_serial_order(const struct transaction *txns, uint32_t done, const struct database *db)
{
    uint32_t first_ret = TICKS;
    for (uint32_t i = 0; i < TXNS; i++)
        if (!(done >> i & 1) && txns[i].outcome == HISTORY_OK && txns[i].ret < first_ret) first_ret = txns[i].ret;
    if (first_ret == TICKS) return true;
    for (uint32_t i = 0; i < TXNS; i++) {
        if ((done >> i & 1) || txns[i].outcome == HISTORY_FAIL || txns[i].call > first_ret) continue;
        struct database next = *db;
        if (execute(&txns[i], &next) && has_serial_order(txns, done | 1u << i, &next)) return true;
    }
    return false;
}

static json_t *steps_of(const struct transaction *t, bool with_reads)
{
    json_t *steps = json_array();
    for (const struct step *step = t->steps; step < t->steps + t->step_count; step++) {
        const char *key = step->key == 0 ? "x" : "y";
        if (step->element != 0) ck_assert(txn_step_append(steps, key, step->element));
        else ck_assert(txn_step_read(steps, key, with_reads ? step->read.elements : NULL, step->read.size));
    }
    return steps;
}

START_TEST(agrees_with_an_exhaustive_search)
{
    uint32_t valid = 0, cycles = 0;
    for (uint32_t seed = 0; seed < 20000; seed++) {
        struct transaction txns[TXNS];
        generate(seed, txns);
        struct history *h = history_create();
        for (uint32_t tick = 0; tick < TICKS; tick++) {
            for (uint32_t i = 0; i < TXNS; i++)
                if (txns[i].call == tick) record(h, i, HISTORY_INVOKE, steps_of(&txns[i], false));
            for (uint32_t i = 0; i < TXNS; i++)
                if (txns[i].ret == tick) record(h, i, txns[i].outcome, steps_of(&txns[i], true));
        }
        struct check_result r;
        check_history(h, &(struct check_options){0}, &r);
        bool good = has_serial_order(txns, 0, &(struct database){0});
        ck_assert_msg(r.verdict == (good ? CHECK_VALID : CHECK_VIOLATION), "seed %u: %s", seed, r.why);
        ck_assert(r.cycle == NULL || r.op_count >= 2);
        valid += good;
        cycles += r.cycle != NULL;
        check_result_free(&r);
        history_free(h);
    }
    ck_assert_uint_gt(valid, 2000);
    ck_assert_uint_gt(cycles, 2000);
}
END_TEST

/* Each transaction reads its predecessor's append, so one path runs through all of them. The first half also reads
 * a key that the second half appends to unobserved: 2.5 billion dependencies if they were listed pair by pair. */
static json_t *chain_steps(uint32_t i)
{
    char key[16];
    json_t *steps = json_array();
    snprintf(key, sizeof key, "%u", i);
    ck_assert(txn_step_read(steps, key, &(int64_t){1}, i > 0));
    snprintf(key, sizeof key, "%u", i + 1);
    ck_assert(txn_step_append(steps, key, 1));
    ck_assert(i < LARGE / 2 ? txn_step_read(steps, "shared", NULL, 0) : txn_step_append(steps, "shared", i));
    return steps;
}

START_TEST(finds_one_stale_read_among_100000_transactions)
{
    struct history *h = history_create();
    for (uint32_t i = 0; i < LARGE + CLIENTS; i++) {
        if (i >= CLIENTS) record(h, i % CLIENTS, HISTORY_OK, json_incref(h->ops[i - CLIENTS].value));
        if (i < LARGE) record(h, i % CLIENTS, HISTORY_INVOKE, chain_steps(i));
    }
    struct check_result r;
    check_history(h, &(struct check_options){0}, &r);
    ck_assert_int_eq(r.verdict, CHECK_VALID);

    json_t *stale = json_array();
    ck_assert(txn_step_read(stale, "500", NULL, 0));
    record(h, 0, HISTORY_INVOKE, json_incref(stale));
    record(h, 0, HISTORY_OK, stale);
    check_history(h, &(struct check_options){0}, &r);
    ck_assert_str_eq(r.anomaly, "G-single-realtime");
    ck_assert_uint_eq(r.op_count, 2);
    ck_assert_uint_eq(r.ops[0], 499);
    ck_assert_uint_eq(r.ops[1], LARGE);
    check_result_free(&r);
    history_free(h);
}
END_TEST

UNIT_MAIN("txn", agrees_with_an_exhaustive_search, finds_one_stale_read_among_100000_transactions)
