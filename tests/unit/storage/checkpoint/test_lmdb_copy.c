#include <sys/stat.h>
#include <sys/wait.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "tests/unit/storage/checkpoint/checkpoint_fixture.h"

/* Compaction of LMDB, with the in-memory checkpoint as the model. */
enum { KEYS = 3000 };

static struct fixture real, model;

static void transact(struct checkpoint *c, uint64_t seed, uint32_t changes, bool commits)
{
    uint8_t key[4], end[4], sub[STORE_SUB_BYTES] = {0}, value[300] = {0};
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    for (; changes > 0; changes--) {
        uint64_t drawn = kv_random_next(&seed), what = drawn % 100;
        struct store_row row = {.class = (enum store_class)(drawn / 100 % STORE_TABLES),
                                .key = {key, sizeof key},
                                .value = {value, 8 + (drawn >> 20) % 290}};
        if (row.class == STORE_DEDUP) row.sub = kv_slice(sub, sizeof sub);
        be32_put(key, (uint32_t)((drawn >> 32) % KEYS));
        be32_put(end, be32_get(key) + 20);
        le64_put(value, drawn);
        if (what < 80) ck_assert_int_eq(c->ops->put(c, &row), KV_OK);
        else if (what < 99) ck_assert_int_eq(c->ops->del(c, &row), KV_OK);
        else ck_assert_int_eq(c->ops->delete_range(c, row.class, (struct kv_range){row.key, {end, 4}}), KV_OK);
    }
    ck_assert_int_eq(c->ops->mark(c, &(struct checkpoint_mark){.group = 1, .index = seed}), KV_OK);
    if (commits) ck_assert_int_eq(c->ops->commit(c), KV_OK);
    else c->ops->abort(c);
}

static void transact_both(uint64_t seed, uint32_t changes, bool commits)
{
    transact(real.c, seed, changes, commits);
    transact(model.c, seed, changes, commits);
}

static void hash_mark(void *context, const struct checkpoint_mark *m)
{
    *(uint64_t *)context += m->index;
}

static uint64_t view_hash(struct checkpoint *c, struct checkpoint_view *view)
{
    uint32_t format;
    ck_assert_int_eq(c->ops->format(view, &format), KV_OK);
    uint64_t hash = format;
    ck_assert_int_eq(c->ops->marks(view, hash_mark, &hash), KV_OK);
    for (int k = 0; k < STORE_TABLES; k++) {
        struct checkpoint_cursor *cursor;
        struct store_row row;
        ck_assert_int_eq(c->ops->seek(view, (enum store_class)k, kv_slice(NULL, 0), &cursor), KV_OK);
        while (c->ops->next(cursor, &row) == KV_OK) hash = kv_hash64(row.value, kv_hash64(row.key, hash + row.class));
        c->ops->close(cursor);
    }
    return hash;
}

static uint64_t state_hash(struct checkpoint *c)
{
    struct checkpoint_view *view;
    ck_assert_int_eq(c->ops->view_open(c, &view), KV_OK);
    uint64_t hash = view_hash(c, view);
    c->ops->view_close(view);
    return hash;
}

static struct checkpoint_compaction step(bool cancel)
{
    struct checkpoint_compaction s = {.bytes_max = 60000, .cancel = cancel};
    ck_assert_int_eq(real.c->ops->compact(real.c, &s), KV_OK);
    return s;
}

static bool copy_exists(void)
{
    char path[128];
    struct stat st;
    (void)snprintf(path, sizeof path, "%s/state/compact.mdb", real.directory);
    return stat(path, &st) == 0;
}

static void begin(void)
{
    real = model = (struct fixture){0};
    fixture_open(&real, LMDB, 1 << 30);
    fixture_open(&model, MEM, 0);
    for (uint64_t seed = 1; seed <= 3; seed++) transact_both(seed, 10000, true);
}

static void end(void)
{
    char why[200];
    ck_assert(!copy_exists());
    transact_both(99, 500, true);
    fixture_reopen(&real);
    ck_assert_uint_eq(state_hash(real.c), state_hash(model.c));
    ck_assert_int_eq(real.c->ops->verify(real.c, why, sizeof why), KV_OK);
    fixture_free(&real);
    fixture_free(&model);
}

START_TEST(a_copy_keeps_up_with_writes_and_old_views_keep_their_state)
{
    begin();
    struct checkpoint *c = real.c;
    struct checkpoint_view *old;
    uint64_t old_hash = state_hash(c), bytes_before = c->ops->bytes(c), steps = 0;
    ck_assert_int_eq(c->ops->view_open(c, &old), KV_OK);
    for (; !step(false).is_replaced; steps++) transact_both(100 + steps, 60, steps % 4 != 0);
    ck_assert_uint_gt(steps, 10);
    ck_assert_uint_lt(c->ops->bytes(c), bytes_before * 2 / 3);
    transact_both(50, 500, true);
    ck_assert(!step(false).is_over);
    ck_assert_uint_eq(view_hash(c, old), old_hash);
    ck_assert_int_eq(c->ops->view_renew(old), KV_OK);
    ck_assert(step(false).is_over);
    ck_assert_uint_eq(view_hash(c, old), state_hash(model.c));
    c->ops->view_close(old);
    end();
}
END_TEST

static void copy_part(void)
{
    for (uint64_t bytes = real.c->ops->bytes(real.c) / 8; step(false).copied_bytes < bytes;) continue;
    ck_assert(copy_exists());
}

START_TEST(a_copy_keeps_up_with_a_large_transaction)
{
    begin();
    copy_part();
    transact_both(7, 20000, true);
    transact_both(8, 60, false);
    for (int steps = 0; !step(false).is_over; steps++) ck_assert_int_lt(steps, 1000);
    end();
}
END_TEST

START_TEST(a_large_transaction_that_aborts_ends_the_copy)
{
    struct checkpoint_compaction s = {.bytes_max = 64 << 20};
    begin();
    copy_part();
    transact_both(7, 20000, false);
    transact_both(8, 60, true);
    ck_assert_int_eq(real.c->ops->compact(real.c, &s), KV_BUSY);
    ck_assert(s.is_over && !s.is_replaced);
    end();
}
END_TEST

START_TEST(a_cancelled_copy_leaves_nothing)
{
    begin();
    ck_assert(!step(false).is_over && copy_exists());
    ck_assert(step(true).is_over);
    end();
}
END_TEST

START_TEST(a_copy_that_a_crash_interrupted_is_removed)
{
    begin();
    real.c->ops->destroy(real.c);
    pid_t child = fork();
    if (child == 0) {
        fixture_open(&real, LMDB, 1 << 30);
        _exit(step(false).is_over);
    }
    ck_assert_int_eq(waitpid(child, NULL, 0), child);
    ck_assert(copy_exists());
    fixture_open(&real, LMDB, 1 << 30);
    end();
}
END_TEST

static void put_large_rows(struct checkpoint *c)
{
    static uint8_t value[1 << 20];
    uint8_t key[5] = {0};
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    for (uint32_t i = 0; i < 5; i++) {
        be32_put(key, i * (KEYS / 5));
        le32_put(value, i);
        struct store_row row = {.class = STORE_DATA, .key = {key, sizeof key}, .value = {value, sizeof value}};
        ck_assert_int_eq(c->ops->put(c, &row), KV_OK);
    }
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
}

START_TEST(a_step_of_several_transactions_loses_no_row)
{
    struct checkpoint_compaction s = {.bytes_max = 64 << 20};
    begin();
    put_large_rows(real.c);
    put_large_rows(model.c);
    for (int steps = 0; !s.is_over; steps++) {
        ck_assert_int_lt(steps, 5);
        ck_assert_int_eq(real.c->ops->compact(real.c, &s), KV_OK);
    }
    end();
}
END_TEST

UNIT_MAIN("lmdb copy", a_copy_keeps_up_with_writes_and_old_views_keep_their_state, a_cancelled_copy_leaves_nothing,
          a_copy_that_a_crash_interrupted_is_removed, a_step_of_several_transactions_loses_no_row,
          a_copy_keeps_up_with_a_large_transaction, a_large_transaction_that_aborts_ends_the_copy)
