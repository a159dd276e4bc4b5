/* How many executions and bytes a coordinator needs until it has the rows of a transaction. */
#include <sodium.h>
#include <stdarg.h>

#include "client/wire/resp.h"
#include "server/commands/txn/txn_fetch.h"
#include "server/txn/commit/cache.h"
#include "tests/sim/commands/model.h"
#include "tests/unit/unit.h"

enum { EXECUTIONS_MAX = 100, WORDS_MAX = 8 };

static struct model partition;
static struct kv_arena memory;
static struct kv_buf commands; /* of the next transaction */

struct cost {
    enum kv_err err;
    uint32_t executions;
    size_t fetched_bytes, cache_bytes;
};

static void begin(void)
{
    ck_assert_int_ge(sodium_init(), 0);
    server_limits = server_limits_default;
    model_init(&partition, KV_KEY_HASH);
}

static void end(void)
{
    model_clear(&partition);
    kv_arena_free(&memory);
    server_limits = server_limits_default;
}

__attribute__((format(printf, 1, 2))) static void add(const char *format, ...)
{
    char line[2048];
    va_list list;
    va_start(list, format);
    int size = vsnprintf(line, sizeof line, format, list);
    va_end(list);
    const char *text = (const char *)kv_arena_copy(&memory, kv_slice(line, (size_t)size + 1)).data;
    struct kv_slice *words = kv_arena_alloc(&memory, WORDS_MAX * sizeof *words);
    uint32_t count = 0;
    do {
        words[count] = kv_slice(text, strcspn(text, " "));
        text += words[count++].size;
    } while (*text++ == ' ');
    struct kv_txn_command command = {kv_op_find(words[0]), words + 1, count - 1};
    kv_buf_append(&commands, &command, sizeof command);
}

static void take_plan(struct txn_plan *plan, struct kv_buf *request)
{
    struct kv_txn_body body = {.commands = (void *)commands.data,
                               .command_count = (uint32_t)(commands.size / sizeof *body.commands)};
    kv_txn_encode(&body, request);
    struct kv_slice args[] = {kv_txn_first_key(&body), kv_buf_slice(request)};
    ck_assert_int_eq(txn_plan_make(plan, &partition.rule, &(struct kv_txn_command){KV_OP_TXN, args, 2}), KV_OK);
    kv_buf_free(&commands);
}

/* Runs the commands in the partition. */
static void fill(void)
{
    struct txn_plan plan;
    struct txn_result result;
    struct kv_buf request = {0};
    struct exec x = model_context(&partition);
    take_plan(&plan, &request);
    ck_assert_int_eq(txn_execute(&plan, &x, NULL, &result), KV_OK);
    ck_assert_int_eq(result.reply.err, KV_OK);
    for (const struct overlay_change *c = result.effects.first; c != NULL; c = c->next)
        if (overlay_apply(&partition.rows, &c->op) == NULL) ck_abort();
    txn_result_free(&result);
    txn_plan_free(&plan);
    kv_buf_free(&request);
}

static void deliver(struct txn_cache *cache, struct kv_buf *changes, struct cost *cost)
{
    cost->fetched_bytes += changes->size;
    cost->err = txn_cache_add(cache, kv_buf_slice(changes));
    cost->cache_bytes = txn_cache_bytes(cache);
    kv_buf_free(changes);
}

static void lock(struct exec *x, struct txn_cache *cache, struct cost *cost)
{
    struct kv_buf changes = {0};
    for (uint32_t i = 0; i < cache->plan->key_count; i++) {
        struct store_row row = {.class = STORE_DATA, .key = cache->plan->keys[i].key};
        struct value head;
        if (!exec_get_row(x, &row)) continue;
        txn_change_put(&changes, &(struct store_op){.kind = STORE_PUT, .row = row});
        value_peek(row.value, &head);
        if (i < 8) txn_fetch_ahead(x, row.key, &head, &changes); /* an answer has room for the first few */
    }
    deliver(cache, &changes, cost);
}

static void fetch(struct exec *x, struct txn_cache *cache, struct cost *cost)
{
    ck_assert(txn_cache_plan_fetch(cache));
    do {
        struct kv_buf changes = {0};
        struct txn_item item;
        for (struct kv_slice rest = kv_buf_slice(&cache->missed_wants); txn_item_next(&rest, &item);)
            txn_fetch_wanted(x, &item, server_limits.fetch_answer_bytes, &changes);
        deliver(cache, &changes, cost);
    } while (cost->err == KV_OK && txn_cache_resume_fetch(cache));
}

/* Runs the commands as a coordinator does. The reply must be that of the partition itself. */
static struct cost coordinate(void)
{
    struct txn_plan plan;
    struct txn_cache cache;
    struct txn_result result = {0}, expected;
    struct kv_buf request = {0};
    struct cost cost = {0};
    struct exec x = model_context(&partition), context = x;
    take_plan(&plan, &request);
    ck_assert_int_eq(txn_execute(&plan, &context, NULL, &expected), KV_OK);
    txn_cache_init(&cache, &plan, KV_KEY_HASH);
    context.state = &cache.rows.state;
    plan.scripts = &(struct txn_scripts){0}; /* an execution goes on after a miss */
    for (lock(&x, &cache, &cost); cost.err == KV_OK; fetch(&x, &cache, &cost)) {
        ck_assert_uint_lt(cost.executions++, EXECUTIONS_MAX);
        txn_result_free(&result);
        txn_cache_forget_misses(&cache);
        (void)txn_execute(&plan, &context, NULL, &result);
        if (cache.miss_count == 0) break;
    }
    ck_assert(cost.err != KV_OK || kv_slice_eq(result.reply.value, expected.reply.value));
    txn_result_free(&result);
    txn_result_free(&expected);
    txn_cache_clear(&cache);
    txn_plan_free(&plan);
    kv_buf_free(&request);
    exec_free(&x);
    return cost;
}

static void assert_cost(uint32_t executions_max, size_t fetched_bytes_max)
{
    struct cost cost = coordinate();
    ck_assert_int_eq(cost.err, KV_OK);
    ck_assert_uint_le(cost.executions, executions_max);
    ck_assert_uint_le(cost.fetched_bytes, fetched_bytes_max);
}

START_TEST(random_members_are_fetched_together)
{
    begin();
    for (int i = 0; i < 20000; i++) add("SADD pool %0300d", i);
    fill();
    add("SPOP pool 30");
    assert_cost(3, 200 << 10);
    add("SRANDMEMBER pool -500");
    assert_cost(3, 3 << 20);
    for (int i = 0; i < 100; i++) add("SPOP pool");
    assert_cost(4, 1 << 20);
    end();
}
END_TEST

START_TEST(many_small_ranges_share_their_read_ahead)
{
    begin();
    for (int i = 0; i < 500 * 60; i++) add("RPUSH list%d %0150d", i / 60, i);
    fill();
    for (int i = 0; i < 500; i++) add("LRANGE list%d 30 30", i);
    assert_cost(2, 1 << 20);
    for (int i = 0; i < 10000; i++) add("ZADD board %d %0100d", i, i);
    fill();
    for (int i = 0; i < 10000; i += 10) add("ZRANGEBYSCORE board %d %d", i, i);
    assert_cost(2, 500 << 10);
    end();
}
END_TEST

START_TEST(scans_and_loops_take_few_executions)
{
    begin();
    server_limits.fetch_answer_bytes = 64 << 10;
    for (int i = 0; i < 20000; i++) add("RPUSH list %0100d", i);
    for (int i = 1; i <= 20000; i++) add("XADD stream %d f %0100d", i, i);
    fill();
    add("LPOS list %0100d", 19999);
    assert_cost(6, 3 << 20);
    add("LREM list -1 %0100d", 0);
    assert_cost(6, 3 << 20);
    add("XREVRANGE stream + -");
    assert_cost(6, 4 << 20);
    for (int i = 0; i < 10000; i++) add("RPOP list");
    assert_cost(7, 3 << 20);
    end();
}
END_TEST

START_TEST(only_elements_that_are_read_count_toward_the_limit)
{
    begin();
    for (int i = 0; i < 10000; i++) add("RPUSH list %0100d", i);
    fill();
    server_limits.txn_element_bytes = 64 << 10;
    server_limits.fetch_unread_bytes = 512 << 10;
    add("LPOS list %0100d", 300);
    struct cost cost = coordinate();
    ck_assert_int_eq(cost.err, KV_OK);
    ck_assert_uint_gt(cost.fetched_bytes, server_limits.txn_element_bytes);
    add("LPOS list none");
    cost = coordinate();
    ck_assert_int_eq(cost.err, KV_TOO_BIG);
    ck_assert_uint_lt(cost.cache_bytes, 1 << 20);
    end();
}
END_TEST

START_TEST(a_lock_brings_the_ends_of_queues)
{
    begin();
    for (int i = 1; i <= 1000; i++) {
        add("RPUSH list %d", i);
        add("ZADD delayed %d %d", i, i);
        add("XADD stream %d f v", i);
    }
    add("XGROUP CREATE stream group $");
    fill();
    add("RPOPLPUSH list active");
    add("LPOP list 2");
    add("ZRANGEBYSCORE delayed 0 1 LIMIT 0 1000");
    add("ZRANGE delayed 0 0 WITHSCORES");
    add("ZREVRANGE delayed 0 0");
    add("XREVRANGE stream + - COUNT 1");
    add("XADD stream MAXLEN 1000 * f v");
    add("XINFO GROUPS stream");
    assert_cost(1, 4 << 10);
    end();
}
END_TEST

START_TEST(found_keys_are_limited_in_bytes)
{
    enum { ROUND_KEYS = 10000, KEY_BYTES = 480 };
    struct txn_plan plan;
    struct kv_buf request = {0}, items = {0};
    begin();
    add("GET a");
    take_plan(&plan, &request);
    for (int round = 0; round < 4; round++) {
        kv_buf_clear(&items);
        for (int i = 0; i < ROUND_KEYS; i++) {
            char key[KEY_BYTES + 1];
            (void)snprintf(key, sizeof key, "%0*d", KEY_BYTES, round * ROUND_KEYS + i);
            txn_item_put(&items, &(struct txn_item){.key = kv_str(key)});
        }
        ck_assert_int_eq(txn_plan_extend(&plan, kv_buf_slice(&items)), round < 3 ? KV_OK : KV_TOO_BIG);
    }
    ck_assert_ptr_nonnull(strstr(plan.error, "16 MiB"));
    txn_plan_free(&plan);
    kv_buf_free(&request);
    kv_buf_free(&items);
    end();
}
END_TEST

START_TEST(fields_beyond_one_answer_need_no_further_execution)
{
    begin();
    server_limits.fetch_answer_bytes = 16 << 10;
    for (int i = 0; i < 200; i++) add("HSET hash f%d %01000d", i, i);
    fill();
    for (int i = 0; i < 200; i++) add("HGET hash f%d", i);
    assert_cost(2, 300 << 10);
    end();
}
END_TEST

UNIT_MAIN("fetch", random_members_are_fetched_together, many_small_ranges_share_their_read_ahead,
          scans_and_loops_take_few_executions, only_elements_that_are_read_count_toward_the_limit,
          a_lock_brings_the_ends_of_queues, found_keys_are_limited_in_bytes,
          fields_beyond_one_answer_need_no_further_execution)
