/* test: memory */
#include <errno.h>
#include <fcntl.h>
#include <lmdb.h>
#include <malloc.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "storage/checkpoint/lmdb_runs.h"
#include "tests/unit/storage/checkpoint/checkpoint_fixture.h"

/* What only LMDB can show: memory, a full map or disk, crashes, its file's format, and runs of idempotency records. */

#if defined(__has_feature)
#if __has_feature(address_sanitizer)
#define SANITIZED 1
#endif
#endif
#if defined(__SANITIZE_ADDRESS__)
#define SANITIZED 1
#elif !defined(SANITIZED)
#define SANITIZED 0
#endif

/* What a large transaction left behind goes back, and the rows stay. */
static long anonymous_kib(void)
{
    FILE *status = fopen("/proc/self/status", "r");
    ck_assert_ptr_nonnull(status);
    char line[256];
    long kib = -1;
    while (kib < 0 && fgets(line, sizeof line, status) != NULL)
        sscanf(line, "RssAnon: %ld", &kib);
    fclose(status);
    return kib;
}

START_TEST(lmdb_trim)
{
    struct fixture f = {0};
    fixture_open(&f, LMDB, 1 << 30);
    struct checkpoint *c = f.c;
    static uint8_t value[1000];
    long before = anonymous_kib();
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    for (uint32_t n = 0; n < 60000; n++) {
        struct store_row row = {
            .class = STORE_DATA, .key = kv_slice(&n, 4), .value = kv_slice(value, 1000)};
        ck_assert_int_eq(c->ops->put(c, &row), KV_OK);
    }
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
    long after = anonymous_kib();
    ck_assert_int_gt(after, before + (40 << 10));
    ck_assert_int_eq(c->ops->trim(c), KV_OK);
    malloc_trim(0);
    ck_assert_int_lt(anonymous_kib(), before + (8 << 10));
    struct checkpoint_view *v;
    struct kv_slice got;
    uint32_t last = 59999;
    ck_assert_int_eq(c->ops->view_open(c, &v), KV_OK);
    ck_assert_int_eq(c->ops->get(v, STORE_DATA, kv_slice(&last, 4), kv_str(""), &got), KV_OK);
    c->ops->view_close(v);
    fixture_free(&f);
}
END_TEST

/* A full map refuses, keeps the old state, and takes smaller work again. */
START_TEST(lmdb_map_full)
{
    struct fixture f = {0};
    fixture_open(&f, LMDB, 1 << 20);
    struct checkpoint *c = f.c;
    static uint8_t value[4000];
    struct store_row row = {.class = STORE_DATA, .key = kv_str("kept"), .value = kv_str("v")};
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    ck_assert_int_eq(c->ops->put(c, &row), KV_OK);
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    enum kv_err err = KV_OK;
    for (uint32_t n = 0; n < 1000 && err == KV_OK; n++) {
        row.key = kv_slice(&n, sizeof n);
        row.value = kv_slice(value, sizeof value);
        err = c->ops->put(c, &row);
    }
    if (err == KV_OK) err = c->ops->commit(c);
    ck_assert_int_eq(err, KV_MAP_FULL);
    c->ops->abort(c);
    struct checkpoint_view *v;
    struct kv_slice got;
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    row.key = kv_str("small");
    row.value = kv_str("w");
    ck_assert_int_eq(c->ops->put(c, &row), KV_OK);
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
    ck_assert_int_eq(c->ops->view_open(c, &v), KV_OK);
    ck_assert_int_eq(c->ops->get(v, STORE_DATA, kv_str("kept"), kv_str(""), &got), KV_OK);
    ck_assert_int_eq(c->ops->get(v, STORE_DATA, kv_str("small"), kv_str(""), &got), KV_OK);
    uint32_t zero = 0;
    ck_assert_int_eq(c->ops->get(v, STORE_DATA, kv_slice(&zero, 4), kv_str(""), &got),
                     KV_NOT_FOUND);
    c->ops->view_close(v);
    fixture_free(&f);
}
END_TEST

static void put_pages(struct checkpoint *c, uint32_t count) /* rows of about a page each */
{
    static uint8_t value[4000];
    for (uint32_t n = 0; n < count; n++) {
        struct store_row row = {.class = STORE_DATA, .key = kv_slice(&n, 4), .value = kv_slice(value, sizeof value)};
        ck_assert_int_eq(c->ops->put(c, &row), KV_OK);
    }
}

static void commit_pages(struct checkpoint *c, uint32_t count)
{
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    put_pages(c, count);
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
}

static struct checkpoint *open_with_pages(struct fixture *f, uint32_t count)
{
    fixture_open(f, LMDB, 1 << 30);
    commit_pages(f->c, count);
    return f->c;
}

static long trimmed_kib(void)
{
    malloc_trim(0);
    return anonymous_kib();
}

START_TEST(lmdb_compaction_does_not_double_a_transaction)
{
    struct fixture f = {0};
    struct checkpoint_compaction step = {.bytes_max = 28 << 20};
    struct checkpoint *c = open_with_pages(&f, 8000);
    ck_assert_int_eq(c->ops->compact(c, &step), KV_OK);
    ck_assert(!step.is_replaced);
    long before = trimmed_kib();
    commit_pages(c, 8000);
    ck_assert_int_lt(anonymous_kib(), before + (8 << 10));
    fixture_free(&f);
}
END_TEST

/* The new file's pages lie above the old one's in the heap, so free() returns nothing. */
START_TEST(lmdb_compaction_returns_the_pages_of_the_old_file)
{
    struct fixture f = {0};
    struct checkpoint_compaction step = {.bytes_max = 4 << 20};
    long before = trimmed_kib();
    struct checkpoint *c = open_with_pages(&f, 10000);
    while (!step.is_over) ck_assert_int_eq(c->ops->compact(c, &step), KV_OK);
    ck_assert(step.is_replaced);
    ck_assert_int_lt(anonymous_kib(), before + (16 << 10));
    fixture_free(&f);
}
END_TEST

/* To free a file's blocks takes long, and checkpoints wait for each step. */
START_TEST(lmdb_compaction_frees_the_old_file_in_steps)
{
    struct fixture f = {0};
    struct checkpoint_compaction step = {.bytes_max = 64 << 20};
    struct checkpoint *c = open_with_pages(&f, 20000);
    ck_assert_uint_gt(c->ops->bytes(c), 64 << 20);
    ck_assert_uint_lt(c->ops->bytes(c), 128 << 20);
    while (!step.is_replaced) ck_assert_int_eq(c->ops->compact(c, &step), KV_OK);
    for (int i = 0; i < 2; i++) {
        ck_assert(!step.is_over);
        ck_assert_int_eq(c->ops->compact(c, &step), KV_OK);
    }
    ck_assert(step.is_over);
    fixture_free(&f);
}
END_TEST

static const struct checkpoint_ops *view_ops;

static void *close_view_soon(void *view)
{
    (void)nanosleep(&(struct timespec){.tv_nsec = 20000000}, NULL);
    view_ops->view_close(view);
    return NULL;
}

/* The loop lets go of the old file a moment after the next checkpoint has begun. */
START_TEST(lmdb_compaction_ends_before_the_next_transaction)
{
    struct fixture f = {0};
    struct checkpoint_compaction step = {.bytes_max = 4 << 20};
    struct checkpoint_view *view;
    pthread_t loop;
    long before = trimmed_kib();
    struct checkpoint *c = open_with_pages(&f, 10000);
    ck_assert_int_eq(c->ops->view_open(c, &view), KV_OK);
    while (!step.is_replaced) ck_assert_int_eq(c->ops->compact(c, &step), KV_OK);
    view_ops = c->ops;
    ck_assert_int_eq(pthread_create(&loop, NULL, close_view_soon, view), 0);
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    ck_assert_int_lt(anonymous_kib(), before + (16 << 10));
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
    ck_assert_int_eq(pthread_join(loop, NULL), 0);
    ck_assert_int_eq(c->ops->compact(c, &step), KV_OK);
    ck_assert(step.is_replaced && step.is_over);
    fixture_free(&f);
}
END_TEST

/* It is about what a transaction has in memory: the same few pages written over and over are no more than they are. */
START_TEST(lmdb_large_transaction)
{
    struct fixture f = {0};
    fixture_open(&f, LMDB, 1 << 27);
    struct checkpoint *c = f.c;
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    for (int times = 0; times < 200; times++) put_pages(c, 50);
    ck_assert(!c->ops->is_large(c));
    put_pages(c, 8000);
    ck_assert(!c->ops->is_large(c));
    put_pages(c, 8200);
    ck_assert(c->ops->is_large(c));
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    put_pages(c, 1000);
    ck_assert(!c->ops->is_large(c)); /* of many pages few were changed */
    c->ops->abort(c);
    fixture_free(&f);
}
END_TEST

/* Each transaction replaces every page, and the view follows as the store's does. Two copies of the rows are enough. */
START_TEST(lmdb_reuses_the_pages_of_a_large_transaction_at_once)
{
    constexpr uint32_t PAGES = 8200;
    struct fixture f = {0};
    struct checkpoint *c = open_with_pages(&f, PAGES);
    struct checkpoint_view *v;
    ck_assert_int_eq(c->ops->view_open(c, &v), KV_OK);
    for (int round = 0; round < 2; round++) {
        commit_pages(c, PAGES);
        ck_assert_int_eq(c->ops->view_renew(v), KV_OK);
    }
    ck_assert_uint_eq(c->ops->rows(v, STORE_DATA), PAGES);
    ck_assert_uint_le(c->ops->bytes(c), c->ops->bytes_used(v) * 21 / 10);
    c->ops->view_close(v);
    fixture_free(&f);
}
END_TEST

/* Records fill up the pages of their run, some thirty in each, wherever their keys are. */
START_TEST(lmdb_large_of_records)
{
    struct fixture f = {0};
    fixture_open(&f, LMDB, 1 << 28);
    struct checkpoint *c = f.c;
    uint8_t sub[STORE_SUB_BYTES] = {0};
    uint64_t random = 1;
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    for (uint32_t n = 1; n <= 500000; n++) {
        uint8_t key[8] = {0, 0, 0, 1};
        be32_put(key + 4, (uint32_t)kv_random_next(&random));
        be32_put(sub, n);
        struct store_row row = {.class = STORE_DEDUP, .key = kv_slice(key, sizeof key), .sub = kv_slice(sub, sizeof sub), .value = kv_slice(sub, 16)};
        ck_assert_int_eq(c->ops->put(c, &row), KV_OK);
        if (n == 100000) ck_assert(!c->ops->is_large(c));
    }
    ck_assert(c->ops->is_large(c));
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
    fixture_free(&f);
}
END_TEST

/* A file system that becomes full in the middle of a write cuts it short: no damage, but no space. */
START_TEST(lmdb_write_cut_short)
{
    struct fixture f = {0};
    fixture_open(&f, LMDB, 1 << 24);
    struct checkpoint *c = f.c;
    char path[128];
    struct stat st;
    struct rlimit before, limit;
    snprintf(path, sizeof path, "%s/state/data.mdb", f.directory);
    ck_assert_int_eq(stat(path, &st), 0);
    ck_assert_int_eq(getrlimit(RLIMIT_FSIZE, &before), 0);
    signal(SIGXFSZ, SIG_IGN);
    limit = before;
    limit.rlim_cur = (rlim_t)st.st_size + 10 * 4096 + 100;
    ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &limit), 0);
    for (int tries = 0; tries < 2; tries++) {
        ck_assert_int_eq(c->ops->begin(c), KV_OK);
        put_pages(c, 100);
        ck_assert_int_eq(c->ops->commit(c), tries == 0 ? KV_NO_SPACE : KV_OK);
        ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &before), 0);
    }
    fixture_free(&f);
}
END_TEST

/* In place of the C library's, for LMDB as for us. */
static uint32_t portions;
static off_t portions_end;
static bool portions_fail;
static uint32_t commits_until_fault; /* It counts down at the first portion of each commit. 0 means no fault. */
static int commit_fault;             /* It is an errno, or 0 if the process ends instead. */

int sync_file_range(int file, off_t offset, off_t size, unsigned flags)
{
    if (flags == (SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER) && offset == (portions == 0 ? 0 : portions_end)) {
        portions++;
        portions_end = offset + size;
    }
    if (offset == 0 && commits_until_fault > 0 && --commits_until_fault == 0) {
        if (commit_fault == 0) _exit(0);
        errno = commit_fault;
        return -1;
    }
    if (portions_fail) errno = EIO;
    return portions_fail ? -1 : (int)syscall(SYS_sync_file_range, file, offset, size, flags);
}

/* The pages of a commit leave in portions, one behind the other: a log on that device waits for one of them, not for all. */
START_TEST(lmdb_commits_in_portions)
{
    struct fixture f = {0};
    fixture_open(&f, LMDB, 1 << 24);
    struct checkpoint *c = f.c;
    char path[128];
    struct stat st;
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    put_pages(c, 1000);
    ck_assert_uint_eq(portions, 0);
    struct timespec began, ended;
    clock_gettime(CLOCK_MONOTONIC, &began);
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
    clock_gettime(CLOCK_MONOTONIC, &ended);
    snprintf(path, sizeof path, "%s/state/data.mdb", f.directory);
    ck_assert_int_eq(stat(path, &st), 0);
    ck_assert_uint_ge(portions, 1);
    bool is_slow = (ended.tv_sec - began.tv_sec) * 1000 + (ended.tv_nsec - began.tv_nsec) / 1000000 >= 500; /* a busy disk: the rest goes at once */
    ck_assert(is_slow || (portions_end >= st.st_size && portions >= 16));
    struct store_row row = {.class = STORE_DATA, .key = kv_str("lost"), .value = kv_str("v")};
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    ck_assert_int_eq(c->ops->put(c, &row), KV_OK);
    portions_fail = true; /* the kernel tells of it once: the sync behind would succeed */
    ck_assert_int_eq(c->ops->commit(c), KV_IO);
    portions_fail = false;
    fixture_free(&f);
}
END_TEST

static enum kv_err commit_with_second_fault(struct checkpoint *c, uint32_t pages, int fault)
{
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    put_pages(c, pages);
    commits_until_fault = 2;
    commit_fault = fault;
    enum kv_err err = c->ops->commit(c);
    ck_assert_uint_eq(commits_until_fault, 0);
    return err;
}

/* The commit that follows a large transaction meets a full disk, an I/O error or the end of the process. */
START_TEST(lmdb_second_commit_fails_without_loss)
{
    constexpr uint32_t PAGES = 8200;
    const int fault = (int[]){ENOSPC, EIO, 0}[_i];
    struct fixture f = {0};
    struct checkpoint_view *v;
    char why[128] = "";
    int status;
    unit_temporary(f.directory, sizeof f.directory, "kvd-checkpoint");
    ck_assert_ptr_nonnull(mkdtemp(f.directory));
    pid_t child = fork();
    ck_assert_int_ge(child, 0);
    if (child == 0) {
        fixture_open(&f, LMDB, 1 << 30);
        ck_assert_int_eq(commit_with_second_fault(f.c, PAGES, fault), fault == ENOSPC ? KV_OK : KV_IO);
        if (fault == ENOSPC) commit_pages(f.c, 10);
        _exit(0);
    }
    ck_assert(waitpid(child, &status, 0) == child && status == 0);
    fixture_open(&f, LMDB, 1 << 30);
    ck_assert_int_eq(f.c->ops->verify(f.c, why, sizeof why), KV_OK);
    ck_assert_int_eq(f.c->ops->view_open(f.c, &v), KV_OK);
    ck_assert_uint_eq(f.c->ops->rows(v, STORE_DATA), PAGES);
    f.c->ops->view_close(v);
    commit_pages(f.c, 10);
    fixture_free(&f);
}
END_TEST

/* A child commits numbered transactions until it is killed; whatever was acknowledged
 * through the pipe must be there, and nothing by halves. */
static void commit_forever(const char *directory, int acknowledged)
{
    struct checkpoint *c;
    if (checkpoint_lmdb_create(&(struct checkpoint_lmdb_options){.directory = directory, .map_bytes = 1 << 30}, &c, NULL, 0) != KV_OK) _exit(1);
    for (uint32_t n = 1;; n++) {
        if (c->ops->begin(c) != KV_OK) _exit(1);
        for (uint32_t k = 0; k < 200; k++) {
            uint32_t id = k * 7919;
            struct store_row row = {
                .class = STORE_DATA, .key = kv_slice(&id, 4), .value = kv_slice(&n, 4)};
            if (c->ops->put(c, &row) != KV_OK) _exit(1);
        }
        if (c->ops->commit(c) != KV_OK) _exit(1);
        if (write(acknowledged, &n, sizeof n) != sizeof n) _exit(1);
    }
}

START_TEST(lmdb_killed)
{
    struct fixture f = {0};
    int ends[2];
    ck_assert_int_eq(pipe(ends), 0);
    unit_temporary(f.directory, sizeof f.directory, "kvd-checkpoint");
    ck_assert_ptr_nonnull(mkdtemp(f.directory));
    pid_t child = fork();
    ck_assert_int_ge(child, 0);
    if (child == 0) commit_forever(f.directory, ends[1]);
    close(ends[1]);
    uint32_t last = 0, n;
    while (last < (uint32_t)_i * 3 + 1) {
        ck_assert_int_eq(read(ends[0], &n, sizeof n), sizeof n);
        last = n;
    }
    kill(child, SIGKILL);
    ck_assert_int_eq(waitpid(child, NULL, 0), child);
    while (read(ends[0], &n, sizeof n) == sizeof n)
        last = n;
    close(ends[0]);
    fixture_open(&f, LMDB, 1 << 30);
    char why[128] = "";
    ck_assert_int_eq(f.c->ops->verify(f.c, why, sizeof why), KV_OK);
    struct checkpoint_view *v;
    ck_assert_int_eq(f.c->ops->view_open(f.c, &v), KV_OK);
    for (uint32_t k = 0; k < 200; k++) {
        uint32_t id = k * 7919, found;
        struct kv_slice value;
        ck_assert_int_eq(f.c->ops->get(v, STORE_DATA, kv_slice(&id, 4), kv_str(""), &value), KV_OK);
        ck_assert_uint_eq(value.size, 4);
        memcpy(&found, value.data, 4);
        if (k == 0) n = found;
        ck_assert_uint_eq(found, n);
        ck_assert_uint_ge(found, last);
    }
    f.c->ops->view_close(v);
    fixture_free(&f);
}
END_TEST

/* In format 1 all idempotency records were in one tree, by key alone. */
static void write_format_1(struct fixture *f)
{
    char path[128];
    uint8_t format[4], joined[STORE_SUB_BYTES + 3];
    MDB_env *env;
    MDB_txn *txn;
    MDB_dbi meta, dedup;
    unit_temporary(f->directory, sizeof f->directory, "kvd-checkpoint");
    ck_assert_ptr_nonnull(mkdtemp(f->directory));
    snprintf(path, sizeof path, "%s/state", f->directory);
    ck_assert_int_eq(mkdir(path, 0700), 0);
    ck_assert_int_eq(mdb_env_create(&env), 0);
    ck_assert_int_eq(mdb_env_set_maxdbs(env, 8), 0);
    ck_assert_int_eq(mdb_env_open(env, path, 0, 0600), 0);
    ck_assert_int_eq(mdb_txn_begin(env, NULL, 0, &txn), 0);
    ck_assert_int_eq(mdb_dbi_open(txn, "meta", MDB_CREATE, &meta), 0);
    ck_assert_int_eq(mdb_dbi_open(txn, "dedup", MDB_CREATE | MDB_DUPSORT, &dedup), 0);
    le32_put(format, 1);
    ck_assert_int_eq(mdb_put(txn, meta, &(MDB_val){6, "format"}, &(MDB_val){4, format}, 0), 0);
    memset(joined, 's', sizeof joined);
    for (uint8_t n = 0; n < 40; n++) { /* two of each key */
        uint8_t key[2] = {'k', n / 2};
        joined[0] = n % 2;
        memcpy(joined + STORE_SUB_BYTES, "old", 3);
        ck_assert_int_eq(mdb_put(txn, dedup, &(MDB_val){2, key}, &(MDB_val){sizeof joined, joined}, 0), 0);
    }
    ck_assert_int_eq(mdb_txn_commit(txn), 0);
    mdb_env_close(env);
}

START_TEST(lmdb_reads_format_1)
{
    struct fixture f = {.run_records = 1};
    uint8_t sub[STORE_SUB_BYTES], key[2] = {'k', 0};
    struct checkpoint_view *v;
    struct checkpoint_cursor *i;
    struct store_row row = {.class = STORE_DEDUP, .key = kv_slice(key, 2), .sub = kv_slice(sub, sizeof sub), .value = kv_str("new")};
    memset(sub, 's', sizeof sub);
    write_format_1(&f);
    fixture_open(&f, LMDB, 1 << 24);
    for (uint8_t n = 0; n < 40; n += 4) { /* of each second key the first comes anew, or goes */
        ck_assert_int_eq(f.c->ops->begin(f.c), KV_OK);
        sub[0] = 0;
        key[1] = n / 2;
        ck_assert_int_eq(n % 8 == 0 ? f.c->ops->put(f.c, &row) : f.c->ops->del(f.c, &row), KV_OK);
        ck_assert_int_eq(f.c->ops->commit(f.c), KV_OK);
    }
    fixture_reopen(&f);
    ck_assert_int_eq(f.c->ops->view_open(f.c, &v), KV_OK);
    ck_assert_int_eq(f.c->ops->seek(v, STORE_DEDUP, kv_slice(NULL, 0), &i), KV_OK);
    for (uint8_t n = 0; n < 40; n++) {
        if (n % 8 == 4) continue;
        ck_assert_int_eq(f.c->ops->next(i, &row), KV_OK);
        ck_assert_uint_eq(row.key.size, 2);
        ck_assert_uint_eq(row.key.data[1], n / 2);
        ck_assert_uint_eq(row.sub.data[0], n % 2);
        ck_assert(kv_slice_eq(row.value, kv_str(n % 8 == 0 ? "new" : "old")));
    }
    ck_assert_int_eq(f.c->ops->next(i, &row), KV_NOT_FOUND);
    f.c->ops->close(i);
    f.c->ops->view_close(v);
    fixture_free(&f);
}
END_TEST

/* What a sweep does: of a record that came again the old copy goes, wherever it lies, and the new one stays. */
START_TEST(lmdb_old_copies_go_alone)
{
    struct fixture f = {.run_records = 1};
    uint8_t sub[STORE_SUB_BYTES], key[2] = {'k', 0};
    struct store_row row = {.class = STORE_DEDUP, .key = kv_slice(key, 2), .sub = kv_slice(sub, sizeof sub)};
    struct checkpoint_view *v;
    struct checkpoint_cursor *i;
    struct kv_slice value;
    int old = 0;
    memset(sub, 's', sizeof sub);
    sub[0] = 0;
    write_format_1(&f);
    for (int times = 0; times < 2; times++) { /* another run each time */
        fixture_open(&f, LMDB, 1 << 24);
        row.value = kv_str(times == 0 ? "old" : "new");
        ck_assert_int_eq(f.c->ops->begin(f.c), KV_OK);
        ck_assert_int_eq(f.c->ops->put(f.c, &row), KV_OK);
        ck_assert_int_eq(f.c->ops->commit(f.c), KV_OK);
        if (times == 0) f.c->ops->destroy(f.c);
    }
    ck_assert_int_eq(f.c->ops->view_open(f.c, &v), KV_OK);
    ck_assert_int_eq(f.c->ops->begin(f.c), KV_OK);
    ck_assert_int_eq(f.c->ops->seek_run(v, 0, kv_slice(NULL, 0), &i), KV_OK);
    while (f.c->ops->next(i, &row) == KV_OK) {
        if (row.key.data[1] != 0 || row.sub.data[0] != 0 || !kv_slice_eq(row.value, kv_str("old"))) continue;
        ck_assert_int_eq(f.c->ops->del(f.c, &row), KV_OK);
        old++;
    }
    f.c->ops->close(i);
    ck_assert_int_eq(f.c->ops->commit(f.c), KV_OK);
    ck_assert_int_eq(f.c->ops->view_renew(v), KV_OK);
    ck_assert_int_eq(old, 2);
    ck_assert_int_eq(f.c->ops->get(v, STORE_DEDUP, kv_slice(key, 2), kv_slice(sub, sizeof sub), &value), KV_OK);
    ck_assert(kv_slice_eq(value, kv_str("new")));
    f.c->ops->view_close(v);
    fixture_free(&f);
}
END_TEST

/* Each start begins a run. There are no more than LMDB_RUNS_MAX of them, however often a node starts. */
START_TEST(lmdb_many_starts)
{
    struct fixture f = {0};
    uint8_t sub[STORE_SUB_BYTES] = {0}, key[2] = {'k', 0};
    struct checkpoint_view *v;
    struct kv_slice value;
    struct store_row row = {.class = STORE_DEDUP, .key = kv_slice(key, 2), .sub = kv_slice(sub, sizeof sub), .value = kv_str("v")};
    for (key[1] = 0; key[1] < LMDB_RUNS_MAX + 8; key[1]++) {
        fixture_open(&f, LMDB, 1 << 24);
        ck_assert_int_eq(f.c->ops->begin(f.c), KV_OK);
        ck_assert_int_eq(f.c->ops->put(f.c, &row), KV_OK);
        ck_assert_int_eq(f.c->ops->commit(f.c), KV_OK);
        f.c->ops->destroy(f.c);
    }
    fixture_open(&f, LMDB, 1 << 24);
    ck_assert_int_eq(f.c->ops->view_open(f.c, &v), KV_OK);
    for (key[1] = 0; key[1] < LMDB_RUNS_MAX + 8; key[1]++)
        ck_assert_int_eq(f.c->ops->get(v, STORE_DEDUP, kv_slice(key, 2), kv_slice(sub, sizeof sub), &value), KV_OK);
    f.c->ops->view_close(v);
    fixture_free(&f);
}
END_TEST

START_TEST(lmdb_refuses_strange_files)
{
    struct fixture f = {0};
    fixture_open(&f, LMDB, 1 << 24);
    struct checkpoint *c = f.c;
    static uint8_t value[4000];
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    for (uint32_t n = 0; n < 500; n++) {
        struct store_row row = {
            .class = STORE_DATA, .key = kv_slice(&n, 4), .value = kv_slice(value, 4000)};
        ck_assert_int_eq(c->ops->put(c, &row), KV_OK);
    }
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
    c->ops->destroy(c);
    f.c = NULL;
    char path[128];
    snprintf(path, sizeof path, "%s/state/data.mdb", f.directory);
    struct stat st;
    ck_assert_int_eq(stat(path, &st), 0);
    ck_assert_int_eq(truncate(path, st.st_size / 2), 0); /* would be SIGBUS later */
    ck_assert_int_eq(checkpoint_lmdb_create(&(struct checkpoint_lmdb_options){.directory = f.directory, .map_bytes = 1 << 24}, &c, NULL, 0), KV_CORRUPT);
    ck_assert_int_eq(truncate(path, 0), 0);
    int fd = open(path, O_WRONLY);
    memset(value, 'x', sizeof value);
    ck_assert_int_eq(write(fd, value, sizeof value), (ssize_t)sizeof value);
    ck_assert_int_eq(write(fd, value, sizeof value), (ssize_t)sizeof value);
    close(fd);
    ck_assert_int_eq(checkpoint_lmdb_create(&(struct checkpoint_lmdb_options){.directory = f.directory, .map_bytes = 1 << 24}, &c, NULL, 0), KV_CORRUPT);
    fixture_free(&f);
}
END_TEST

/* A page that rots while the file is open is met by LMDB itself. The seek says so, and the next start is told to look at everything. */
START_TEST(lmdb_seek_meets_damage)
{
    enum { META_PAGES = 2 };
    struct fixture f = {0};
    fixture_open(&f, LMDB, 1 << 24);
    struct checkpoint *c = f.c;
    struct checkpoint_view *v;
    struct checkpoint_cursor *i = NULL;
    struct store_row row = {.class = STORE_DATA, .key = kv_str("key"), .value = kv_str("value")};
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    ck_assert_int_eq(c->ops->put(c, &row), KV_OK);
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
    ck_assert_int_eq(c->ops->view_open(c, &v), KV_OK);
    ck_assert_int_eq(c->ops->get(v, STORE_DATA, row.key, row.sub, &row.value), KV_OK);

    char path[128];
    struct stat st;
    snprintf(path, sizeof path, "%s/state/data.mdb", f.directory);
    ck_assert_int_eq(stat(path, &st), 0);
    ck_assert_int_eq(truncate(path, META_PAGES * sysconf(_SC_PAGESIZE)), 0);
    ck_assert_int_eq(truncate(path, st.st_size), 0); /* all other pages are zeroes now */

    ck_assert_int_eq(c->ops->seek(v, STORE_DATA, row.key, &i), KV_CORRUPT);
    ck_assert_ptr_null(i);
    ck_assert_int_eq(fstat(checkpoint_lmdb_suspect_fd(c), &st), 0);
    ck_assert_int_eq(st.st_size, 1);
    c->ops->view_close(v);
    fixture_free(&f);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("checkpoint_lmdb");
    TCase *tc = tcase_create("checkpoint_lmdb"), *memory = unit_memory_case(suite);
    suite_add_tcase(suite, tc);
    if (!SANITIZED) tcase_add_test(memory, lmdb_trim); /* its allocator gives nothing back */
    if (!SANITIZED) tcase_add_test(memory, lmdb_compaction_does_not_double_a_transaction);
    if (!SANITIZED) tcase_add_test(memory, lmdb_compaction_returns_the_pages_of_the_old_file);
    if (!SANITIZED) tcase_add_test(memory, lmdb_compaction_ends_before_the_next_transaction);
    tcase_add_test(tc, lmdb_compaction_frees_the_old_file_in_steps);
    tcase_add_test(tc, lmdb_map_full);
    tcase_add_test(tc, lmdb_write_cut_short);
    tcase_add_test(tc, lmdb_commits_in_portions);
    tcase_add_test(tc, lmdb_large_transaction);
    tcase_add_test(tc, lmdb_reuses_the_pages_of_a_large_transaction_at_once);
    tcase_add_loop_test(tc, lmdb_second_commit_fails_without_loss, 0, 3);
    tcase_add_test(tc, lmdb_large_of_records);
    tcase_add_loop_test(tc, lmdb_killed, 0, 4);
    tcase_add_test(tc, lmdb_reads_format_1);
    tcase_add_test(tc, lmdb_old_copies_go_alone);
    tcase_add_test(tc, lmdb_many_starts);
    tcase_add_test(tc, lmdb_refuses_strange_files);
    tcase_add_test(tc, lmdb_seek_meets_damage);
    tcase_set_timeout(tc, 30);
    return unit_finish(suite);
}
