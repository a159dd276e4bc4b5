/* test: memory */
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include "client/base/endian.h"
#include "storage/checkpoint/lmdb_host.h"
#include "storage/checkpoint/lmdb_impl.h"
#include "tests/unit/storage/checkpoint/checkpoint_fixture.h"

/* What LMDB needs of its host: reader slots, disk blocks, pages of a known size and address space. */

struct path {
    char text[128];
};

static struct path path_of(const struct fixture *f, const char *name)
{
    struct path p;
    snprintf(p.text, sizeof p.text, "%s/state/%s", f->directory, name);
    return p;
}

/* Each row holds `number` in its first bytes. */
static enum kv_err rows_put(struct checkpoint *c, uint32_t count, uint32_t number)
{
    enum kv_err err = c->ops->begin(c);
    for (uint32_t i = 0; i < count && err == KV_OK; i++) {
        uint8_t key[4], value[1500] = {0};
        be32_put(key, i);
        le32_put(value, number);
        err = c->ops->put(c, &(struct store_row){.key = {key, sizeof key}, .value = {value, sizeof value}});
    }
    return err;
}

static void rows_commit(struct checkpoint *c, uint32_t count, uint32_t number)
{
    ck_assert_int_eq(rows_put(c, count, number), KV_OK);
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
}

static uint32_t number_in(struct checkpoint_view *view, uint32_t row)
{
    uint8_t key[4];
    struct kv_slice value;
    be32_put(key, row);
    enum kv_err err = lmdb_ops.get(view, STORE_DATA, kv_slice(key, sizeof key), kv_slice(NULL, 0), &value);
    return err == KV_OK ? le32_get(value.data) : UINT32_MAX;
}

static void compact(struct checkpoint *c, bool until_over)
{
    struct checkpoint_compaction step = {.bytes_max = 1 << 20};
    while (until_over ? !step.is_over : !step.is_replaced) ck_assert_int_eq(c->ops->compact(c, &step), KV_OK);
}

static void *read_all(void *view)
{
    for (uint32_t row = 0; row < 1000; row++)
        if (number_in(view, row) != 2) return view;
    return NULL;
}

START_TEST(any_number_of_views_is_open_during_a_compaction)
{
    enum { VIEWS = 3000, THREADS = 4 };
    static struct checkpoint_view *views[VIEWS];
    struct fixture f = {0};
    fixture_open(&f, LMDB, 1 << 28);
    for (uint32_t i = 0; i < VIEWS; i++) {
        if (i % 1000 == 0) rows_commit(f.c, 1000, i / 1000);
        ck_assert_int_eq(f.c->ops->view_open(f.c, &views[i]), KV_OK);
    }
    pthread_t threads[THREADS];
    for (int i = 0; i < THREADS; i++) pthread_create(&threads[i], NULL, read_all, views[VIEWS - 1 - i]);
    compact(f.c, false);
    ck_assert_int_eq(f.c->ops->view_renew(views[0]), KV_OK);
    for (int i = 0; i < THREADS; i++) {
        void *failed;
        pthread_join(threads[i], &failed);
        ck_assert_ptr_null(failed);
    }
    for (uint32_t i = 0; i < VIEWS; i++) {
        ck_assert_uint_eq(number_in(views[i], 7), i == 0 ? 2 : i / 1000);
        f.c->ops->view_close(views[i]);
    }
    compact(f.c, true);
    fixture_free(&f);
}
END_TEST

START_TEST(the_last_slots_are_kept_for_renewing)
{
    struct checkpoint_view *views[16];
    struct fixture f = {0};
    uint32_t count = 0;
    fixture_open(&f, LMDB, 1 << 28);
    lmdb(f.c)->readers_max = 16;
    do rows_commit(f.c, 1, count);
    while (count < 16 && f.c->ops->view_open(f.c, &views[count]) == KV_OK && ++count > 0);
    ck_assert_uint_lt(count, 16);
    ck_assert_int_eq(f.c->ops->view_renew(views[0]), KV_OK);
    ck_assert_uint_eq(number_in(views[0], 0), count);
    while (count > 0) f.c->ops->view_close(views[--count]);
    fixture_free(&f);
}
END_TEST

START_TEST(the_lock_file_has_no_hole)
{
    struct fixture f = {0};
    struct stat st;
    fixture_open(&f, LMDB, 1 << 28);
    ck_assert_int_eq(stat(path_of(&f, "lock.mdb").text, &st), 0);
    ck_assert_int_ge(st.st_blocks * 512, st.st_size);
    fixture_free(&f);
}
END_TEST

/* LMDB writes dirty pages early to make room for a value of this size. It fails before it reads the value. */
START_TEST(a_spill_that_is_cut_short_is_no_failed_device)
{
    enum { VALUE_BYTES = 300 << 20 };
    struct fixture f = {0};
    struct stat st;
    struct rlimit before;
    void *value = mmap(NULL, VALUE_BYTES, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    fixture_open(&f, LMDB, 1 << 30);
    ck_assert_int_eq(rows_put(f.c, 1000, 1), KV_OK);
    ck_assert_int_eq(stat(path_of(&f, "data.mdb").text, &st), 0);
    ck_assert_int_eq(getrlimit(RLIMIT_FSIZE, &before), 0);
    signal(SIGXFSZ, SIG_IGN);
    ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &(struct rlimit){(rlim_t)st.st_size + 100000, before.rlim_max}), 0);
    enum kv_err err = f.c->ops->put(f.c, &(struct store_row){.key = kv_str("large"), .value = {value, VALUE_BYTES}});
    ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &before), 0);
    ck_assert_int_eq(err, KV_NO_SPACE);
    munmap(value, VALUE_BYTES);
    fixture_free(&f);
}
END_TEST

static uint32_t page_bytes(const struct fixture *f)
{
    MDB_stat of;
    ck_assert_int_eq(mdb_env_stat(lmdb(f->c)->env, &of), 0);
    return of.ms_psize;
}

START_TEST(a_file_with_large_pages_is_converted)
{
    enum { LARGE = 16 << 10, PAGE_SIZE_AT = 40 };
    struct fixture f = {0};
    uint8_t page[LARGE] = {0};
    fixture_open(&f, LMDB, 1 << 28);
    f.c->ops->destroy(f.c);
    ck_assert_int_eq(truncate(path_of(&f, "data.mdb").text, 0), 0);
    ck_assert_int_eq(lmdb_data_file_prepare(path_of(&f, "data.mdb").text), 0);
    int file = open(path_of(&f, "data.mdb").text, O_RDWR);
    ck_assert_int_eq(read(file, page, CHECKPOINT_PAGE_BYTES), CHECKPOINT_PAGE_BYTES);
    le32_put(page + PAGE_SIZE_AT, LARGE);
    for (page[0] = 0; page[0] < 2; page[0]++) ck_assert_int_eq(pwrite(file, page, LARGE, page[0] * LARGE), LARGE);
    close(file);
    fixture_open(&f, LMDB, 1 << 28);
    ck_assert_uint_eq(page_bytes(&f), LARGE);
    rows_commit(f.c, 1000, 2);
    f.c->ops->destroy(f.c);

    struct checkpoint_lmdb_findings found;
    struct checkpoint_lmdb_options o = {.directory = f.directory, .map_bytes = 1 << 28, .findings = &found};
    struct checkpoint_view *view;
    ck_assert_int_eq(checkpoint_lmdb_create(&o, &f.c, NULL, 0), KV_OK);
    ck_assert_uint_eq(page_bytes(&f), CHECKPOINT_PAGE_BYTES);
    ck_assert_int_eq(f.c->ops->view_open(f.c, &view), KV_OK);
    ck_assert_ptr_null(read_all(view));
    f.c->ops->view_close(view);
    fixture_free(&f);
}
END_TEST

START_TEST(a_map_is_lowered_until_a_compaction_fits)
{
    if (getenv("SANITIZED") != NULL || getenv("KVD_STORAGE_MAP") != NULL) return; /* they need the address space */
    struct fixture f = {0};
    fixture_open(&f, LMDB, UINT64_C(1) << 46);
    rows_commit(f.c, 10, 1);
    compact(f.c, true);
    ck_assert_uint_ge(lmdb(f.c)->map_bytes, 1 << 30);
    fixture_free(&f);
}
END_TEST

START_TEST(other_versions_and_remote_disks_are_known)
{
    ck_assert(lmdb_version_is_supported(0, 9, 24) && lmdb_version_is_supported(0, 9, 70));
    ck_assert(!lmdb_version_is_supported(1, 0, 0) && !lmdb_version_is_supported(0, 9, 90));
    ck_assert_str_eq(lmdb_remote_file_system(0x6969), "NFS");
    ck_assert_ptr_null(lmdb_remote_file_system(0xEF53));
}
END_TEST

UNIT_MAIN("lmdb host", any_number_of_views_is_open_during_a_compaction, the_last_slots_are_kept_for_renewing,
          the_lock_file_has_no_hole, a_spill_that_is_cut_short_is_no_failed_device,
          a_file_with_large_pages_is_converted, a_map_is_lowered_until_a_compaction_fits,
          other_versions_and_remote_disks_are_known)
