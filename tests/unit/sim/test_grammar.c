#include <sodium.h>

#include "server/commands/txn/txn_plan.h"
#include "tests/sim/commands/chunk_trial.h"
#include "tests/sim/commands/exec_trial.h"
#include "tests/sim/commands/model.h"
#include "tests/sim/row_check.h"
#include "tests/unit/unit.h"

static bool is_data_command(enum kv_op op)
{
    return kv_op_info(op) != NULL && (kv_op_is_redis(op) || txn_allows(op));
}

START_TEST(every_data_command_has_a_grammar)
{
    for (enum kv_op op = 1; op <= KV_OP_CODE_MAX; op++) {
        const struct grammar_rule *r = grammar_rules;
        while (r->op != KV_OP_NONE && r->op != op) r++;
        if (is_data_command(op))
            ck_assert_msg(r->op == op, "%s has no rule in tests/sim/commands/grammar_table.c", kv_op_info(op)->name);
    }
}
END_TEST

/* A rule that gives only errors tests nothing. */
START_TEST(every_command_is_generated_and_succeeds)
{
    static bool has_succeeded[KV_OP_CODE_MAX + 1];
    static struct grammar_command c;
    const struct kv_slice keys[] = {kv_str("a"), kv_str("b"), kv_str("c")};
    struct grammar g = {.random = 1, .keys = keys, .key_count = 3, .family_length = 60};
    struct kv_buf reply = {0};
    struct model m;
    model_init(&m, KV_KEY_HASH);
    for (int i = 0; i < 30000; i++) {
        grammar_next(&g, &c);
        kv_buf_clear(&reply);
        if (!txn_allows(c.op) || !exec_runs(c.op) || kv_op_is_script(c.op))
            (void)exec_check(c.op, c.args, c.arg_count, 1 << 20, &reply);
        else ck_assert_msg(model_run(&m, c.op, c.args, c.arg_count, &reply), "%s", m.why);
        has_succeeded[c.op] |= !reply_is_error_with(kv_buf_slice(&reply), "");
    }
    for (const struct grammar_rule *r = grammar_rules; r->op != KV_OP_NONE; r++)
        ck_assert_msg(has_succeeded[r->op], "%s never succeeded", kv_op_info(r->op)->name);
    model_clear(&m);
    kv_buf_free(&reply);
    kv_buf_free(&c.bytes);
}
END_TEST

/* Checks the model's rows, of which one is left out. */
static bool passes_without(const struct model *m, const struct overlay_change *omitted)
{
    struct row_check check = {.kind = m->rule.kind};
    for (const struct overlay_change *c = m->rows.first; c != NULL; c = c->next)
        if (c != omitted && c->op.row.class == STORE_DATA) row_check_add(&check, &c->op.row);
    for (const struct overlay_change *c = m->rows.first; c != NULL; c = c->next)
        if (c != omitted && c->op.row.class == STORE_ELEMENTS) row_check_add(&check, &c->op.row);
    return row_check_end(&check);
}

START_TEST(the_row_check_misses_no_row)
{
    static const struct {
        enum kv_op op;
        const char *args;
    } commands[] = {{KV_OP_RPUSH, "l a b"},
                    {KV_OP_SADD, "s a b"},
                    {KV_OP_HSET, "h a 1"},
                    {KV_OP_ZADD, "z 1 a"},
                    {KV_OP_XADD, "x 1-1 f v"},
                    {KV_OP_XGROUP, "CREATE x g^300 0"},
                    {KV_OP_XREADGROUP, "GROUP g^300 c STREAMS x >"}};
    static struct grammar_command c;
    struct kv_buf reply = {0};
    struct model m;
    model_init(&m, KV_KEY_RANGE);
    m.feature = ENTRY_PACKS - 1; /* so that each element has a row */
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        grammar_expand(&(struct grammar){0}, commands[i].op, commands[i].args, &c);
        ck_assert(model_run(&m, c.op, c.args, c.arg_count, &reply));
    }
    ck_assert(passes_without(&m, NULL));
    for (const struct overlay_change *row = m.rows.first; row != NULL; row = row->next)
        ck_assert(!passes_without(&m, row));
    model_clear(&m);
    kv_buf_free(&reply);
    kv_buf_free(&c.bytes);
}
END_TEST

START_TEST(a_search_in_chunks_stores_the_same_of_equally_distant_places)
{
    static const char *const searches[] = {"a 1 1 999 km ASC COUNT 1 STORE b", "a 1 1 999 km DESC COUNT 1 STORE b"};
    static struct grammar_command c;
    struct kv_buf reply = {0};
    struct model plain, chunked;
    model_init(&plain, KV_KEY_RANGE);
    model_init(&chunked, KV_KEY_RANGE);
    grammar_expand(&(struct grammar){0}, KV_OP_GEOADD, "a 2 2 x 2 2 y", &c);
    ck_assert(model_run(&plain, c.op, c.args, c.arg_count, &reply));
    ck_assert(model_run(&chunked, c.op, c.args, c.arg_count, &reply));
    for (size_t i = 0; i < sizeof searches / sizeof searches[0]; i++) {
        grammar_expand(&(struct grammar){0}, KV_OP_GEORADIUS, searches[i], &c);
        ck_assert(model_run(&plain, c.op, c.args, c.arg_count, &reply));
        kv_buf_clear(&reply);
        ck_assert_int_eq(chunk_trial_run(&chunked, &c, &reply), CHUNK_TRIAL_DONE);
        ck_assert(kv_slice_eq(kv_buf_slice(&reply), kv_str(":1\r\n")));
        ck_assert_msg(chunk_trial_agree(&plain, &chunked, kv_str("b")), "%s", searches[i]);
    }
    model_clear(&plain);
    model_clear(&chunked);
    kv_buf_free(&reply);
    kv_buf_free(&c.bytes);
}
END_TEST

/* TRIAL_LOG=1 prints the commands. */
START_TEST(the_ways_to_run_a_command_agree_under_tiny_limits)
{
    const char *seed_text = getenv("TEST_SEED");
    uint64_t first = seed_text != NULL ? strtoull(seed_text, NULL, 10) : 1;
    char why[512];
    for (uint64_t seed = first; seed < first + (uint64_t)unit_sized(150, 3000); seed++) {
        struct exec_trial_options o = {.seed = seed, .rounds = 150, .log = getenv("TRIAL_LOG") != NULL ? stderr : NULL};
        if (o.log != NULL) (void)fprintf(o.log, "seed %llu\n", (unsigned long long)seed);
        ck_assert_msg(exec_trial(&o, why, sizeof why), "TEST_SEED=%llu: %s", (unsigned long long)seed, why);
    }
}
END_TEST

int main(void)
{
    if (sodium_init() < 0) return 1;
    Suite *suite = suite_create("grammar");
    TCase *tests = tcase_create("grammar");
    tcase_set_timeout(tests, 300);
    tcase_add_test(tests, every_data_command_has_a_grammar);
    tcase_add_test(tests, every_command_is_generated_and_succeeds);
    tcase_add_test(tests, the_row_check_misses_no_row);
    tcase_add_test(tests, a_search_in_chunks_stores_the_same_of_equally_distant_places);
    tcase_add_test(tests, the_ways_to_run_a_command_agree_under_tiny_limits);
    suite_add_tcase(suite, tests);
    return unit_finish(suite);
}
