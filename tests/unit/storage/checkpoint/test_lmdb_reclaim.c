#include <sys/stat.h>

#include "client/base/endian.h"
#include "tests/unit/storage/checkpoint/checkpoint_fixture.h"

/* Deleting rows gives disk space back in place, changes no other row, and spares what an open view can see. */
enum { ROWS = 12000, VALUE_BYTES_MAX = 5000 };

static struct store_row row_of(uint32_t n, size_t size)
{
    static uint8_t key[4], value[VALUE_BYTES_MAX];
    be32_put(key, n);
    memset(value, (int)(n % 255 + 1), size);
    return (struct store_row){.class = STORE_DATA, .key = kv_slice(key, sizeof key), .value = kv_slice(value, size)};
}

static bool is_deleted(uint32_t n)
{
    return n % 3 == 0;
}

static void rows_check(struct checkpoint *c, struct checkpoint_view *v, size_t size, bool has_all)
{
    for (uint32_t n = 0; n < ROWS; n++) {
        struct store_row row = row_of(n, size);
        struct kv_slice value;
        enum kv_err err = c->ops->get(v, STORE_DATA, row.key, row.sub, &value);
        if (has_all || !is_deleted(n) ? err != KV_OK || !kv_slice_eq(value, row.value) : err != KV_NOT_FOUND)
            ck_abort_msg("row %u of %zu bytes", n, size);
    }
}

static uint64_t allocated_bytes(const struct fixture *f)
{
    char path[128];
    struct stat st;
    snprintf(path, sizeof path, "%s/state/data.mdb", f->directory);
    ck_assert_int_eq(stat(path, &st), 0);
    return (uint64_t)st.st_blocks * 512;
}

static void reclaim(struct checkpoint *c, bool repacks)
{
    struct checkpoint_reclaim step = {.repack_bytes_max = 256 << 10};
    while (repacks && step.table < STORE_TABLES) ck_assert_int_eq(c->ops->reclaim(c, &step), KV_OK);
    ck_assert_int_eq(c->ops->reclaim(c, &(struct checkpoint_reclaim){0}), KV_OK);
}

static void a_third_is_deleted(size_t size)
{
    struct fixture f = {0};
    struct checkpoint_view *v;
    char why[200];
    fixture_open(&f, LMDB, 1 << 30);
    struct checkpoint *c = f.c;
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    for (uint32_t i = 0; i < ROWS; i++) {
        struct store_row row = row_of(i * 7919 % ROWS, size);
        if (c->ops->put(c, &row) != KV_OK) ck_abort_msg("put");
    }
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
    uint64_t full_bytes = allocated_bytes(&f);
    ck_assert_int_eq(c->ops->view_open(c, &v), KV_OK);
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    for (uint32_t n = 0; n < ROWS; n++) {
        struct store_row row = row_of(n, size);
        if (is_deleted(n) && c->ops->del(c, &row) != KV_OK) ck_abort_msg("del");
    }
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
    reclaim(c, false);
    rows_check(c, v, size, true);
    c->ops->view_close(v);

    reclaim(c, true);
    ck_assert_uint_lt(allocated_bytes(&f), full_bytes / 5 * 4);
    ck_assert_msg(c->ops->verify(c, why, sizeof why) == KV_OK, "%s", why);
    fixture_reopen(&f);
    ck_assert_int_eq(f.c->ops->view_open(f.c, &v), KV_OK);
    rows_check(f.c, v, size, false);
    f.c->ops->view_close(v);
    fixture_free(&f);
}

START_TEST(small_rows)
{
    a_third_is_deleted(100);
    a_third_is_deleted(900);
}
END_TEST

START_TEST(rows_in_overflow_pages)
{
    a_third_is_deleted(3000);
}
END_TEST

UNIT_MAIN("lmdb reclaim", small_rows, rows_in_overflow_pages)
