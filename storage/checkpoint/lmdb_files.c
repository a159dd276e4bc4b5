#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "storage/checkpoint/lmdb_host.h"
#include "storage/checkpoint/lmdb_impl.h"
#include "storage/checkpoint/lmdb_size.h"
#include "storage/checkpoint/lmdb_sync.h"
#include "storage/disk/disk.h"

/* The files of the LMDB checkpoint. A compaction writes `compact.mdb` and renames it to `data.mdb` once it is complete
 * and durable, so a crash leaves either file whole under that name. */
enum {
    DATABASES_MAX = 16,
    TRIM_WRITES_MIN = 4096, /* each may have left a page behind */
    RUN_RECORDS = 128 << 10,
    RECOVER_STEP_BYTES = 64 << 20,
    FREE_STEP_BYTES = 64 << 20,
    RECORDS_A_PAGE = 16, /* at least, of a run */
    TABLE_COUNT = STORE_TABLES + 2
};
#define CHECK_PAGES_MAX (UINT64_C(1) << 16) /* 256 MiB, a fraction of a second */

static bool file_name(const struct checkpoint_lmdb *l, const char *name, char out[PATH_BYTES_MAX])
{
    int n = snprintf(out, PATH_BYTES_MAX, "%s/%s", l->path, name);
    return n > 0 && n < PATH_BYTES_MAX;
}

static void copy_remove(struct checkpoint_lmdb *l)
{
    char file[PATH_BYTES_MAX];
    lmdb_copy_destroy(l->copy);
    l->copy = NULL;
    if (file_name(l, "compact.mdb", file)) unlink(file);
    if (file_name(l, "compact.mdb-lock", file)) unlink(file);
}

/* Between two commits of the same thread the file stands still. */
enum kv_err lmdb_verify(struct checkpoint *c, char *why, size_t why_size)
{
    struct checkpoint_lmdb *l = lmdb(c);
    char file[PATH_BYTES_MAX];
    struct lmdb_check check;
    assert(l->write == NULL);
    if (!file_name(l, "data.mdb", file)) return KV_BAD_ARGUMENT;
    enum kv_err err = lmdb_check(file, 0, l->is_intact, &check);
    if (err == KV_OK && check.rotten_count > 0) err = KV_CORRUPT;
    if (err != KV_OK) snprintf(why, why_size, "%s", check.why[0] != '\0' ? check.why : kv_err_text(err));
    return err;
}

void lmdb_rotten(const struct checkpoint *c, void (*each)(void *context, struct kv_slice key, const char *where),
                 void *context)
{
    const struct checkpoint_lmdb *l = lmdb(c);
    for (uint32_t i = 0; i < l->check.rotten_count; i++) each(context, kv_key_slice(&l->check.rotten[i]), l->check.why);
}

/* On the thread that commits, so that the file stands still. */
enum kv_err lmdb_sizes(struct checkpoint *c, struct checkpoint_size *of, uint32_t count)
{
    char file[PATH_BYTES_MAX];
    if (!file_name(lmdb(c), "data.mdb", file)) return KV_BAD_ARGUMENT;
    struct checkpoint_size *other = malloc((count + 1) * sizeof *other);
    enum kv_err err = other == NULL ? KV_NO_MEMORY : lmdb_size(file, row_classes[STORE_DATA].name, of, count);
    for (uint32_t i = 0; err == KV_OK && i < count; i++) {
        of[i].other_bytes = 0;
        other[i] = of[i];
    }
    for (int k = STORE_DATA + 1; err == KV_OK && k < STORE_CLASSES; k++) {
        if (!row_classes[k].is_sized) continue;
        err = lmdb_size(file, row_classes[k].name, other, count);
        for (uint32_t i = 0; err == KV_OK && i < count; i++) {
            of[i].other_bytes += other[i].bytes;
            if (other[i].side_bytes <= of[i].side_bytes) continue;
            of[i].middle = other[i].middle;
            of[i].side_bytes = other[i].side_bytes;
        }
    }
    free(other);
    return err;
}

uint64_t lmdb_bytes(const struct checkpoint *c)
{
    MDB_envinfo info;
    MDB_stat stat;
    struct checkpoint_lmdb *l = lmdb(c);
    pthread_mutex_lock(&l->mutex);
    bool is_known = mdb_env_info(l->env, &info) == 0 && mdb_env_stat(l->env, &stat) == 0;
    pthread_mutex_unlock(&l->mutex);
    if (!is_known) return 0;
    return ((uint64_t)info.me_last_pgno + 1) * stat.ms_psize;
}

void lmdb_destroy(struct checkpoint *c)
{
    struct checkpoint_lmdb *l = lmdb(c);
    c->ops->abort(c);
    if (l->copy != NULL) copy_remove(l);
    if (l->replaced != NULL) mdb_env_close(l->replaced);
    if (l->leftover >= 0) close(l->leftover);
    if (l->env != NULL) mdb_env_close(l->env);
    pthread_mutex_destroy(&l->mutex);
    if (l->suspect >= 0) close(l->suspect);
    free(l);
}

/* Opening */

static enum kv_err directory_sync(const char *path)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) return lmdb_error(errno);
    enum kv_err err = fsync(fd) == 0 ? KV_OK : lmdb_error(errno);
    close(fd);
    return err;
}

static int format_check(struct checkpoint_lmdb *l, MDB_txn *txn, bool is_new)
{
    uint32_t format = 0;
    int rc = lmdb_format_get(l, txn, &format);
    if (rc == MDB_NOTFOUND) rc = is_new ? 0 : MDB_CORRUPTED; /* somebody else's environment */
    if (rc != 0) return rc;
    if (format > STORE_FORMAT_LATEST) return MDB_VERSION_MISMATCH;
    /* Format 1 is format 2 with all idempotency records in the first run. */
    return format < STORE_FORMAT_BASE ? lmdb_format_put(l, txn, STORE_FORMAT_BASE) : 0;
}

/* In the order in which they are opened, which gives them their handles. */
static void tables_list(const struct checkpoint_lmdb *l, struct lmdb_table out[TABLE_COUNT])
{
    *out++ = (struct lmdb_table){"meta", .dbi = l->meta};
    for (int k = 0; k < STORE_TABLES; k++)
        *out++ = (struct lmdb_table){.name = k == STORE_INDEX ? "index" : row_classes[k].name,
                                     .flags = k == STORE_DEDUP ? MDB_DUPSORT : 0,
                                     .dbi = l->classes[k],
                                     .is_mirrored = k != STORE_DEDUP};
    *out = (struct lmdb_table){"marks", .dbi = l->marks};
}

static int databases_open(struct checkpoint_lmdb *l, MDB_env *env)
{
    struct lmdb_table tables[TABLE_COUNT];
    MDB_txn *txn;
    int rc = mdb_txn_begin(env, NULL, 0, &txn);
    if (rc != 0) return rc;
    MDB_stat stat;
    rc = mdb_env_stat(env, &stat);
    bool is_new = rc == 0 && stat.ms_entries == 0, is_copy = env != l->env;
    tables_list(l, tables);
    for (int i = 0; i < TABLE_COUNT && rc == 0; i++) {
        MDB_dbi dbi = 0;
        rc = mdb_dbi_open(txn, tables[i].name, MDB_CREATE | tables[i].flags, &dbi);
        assert(rc != 0 || !is_copy || dbi == tables[i].dbi);
        if (is_copy || rc != 0) continue;
        if (i == 0) l->meta = dbi;
        else if (i <= STORE_TABLES) l->classes[i - 1] = dbi;
        else l->marks = dbi;
        if (i == 0) rc = format_check(l, txn, is_new);
    }
    if (rc == 0) return lmdb_write_result(mdb_txn_commit(txn));
    mdb_txn_abort(txn);
    return rc;
}

/* Before LMDB opens them for the first time. */
static int files_prepare(struct checkpoint_lmdb *l, const char *data_name, const char *lock_name)
{
    char data[PATH_BYTES_MAX], lock[PATH_BYTES_MAX];
    uint32_t readers = 0;
    if (!file_name(l, data_name, data) || !file_name(l, lock_name, lock)) return ENAMETOOLONG;
    int rc = lmdb_lock_file_prepare(lock, &readers);
    if (rc != 0) return rc;
    pthread_mutex_lock(&l->mutex);
    if (l->readers_max == 0 || readers < l->readers_max) l->readers_max = readers;
    pthread_mutex_unlock(&l->mutex);
    return lmdb_data_file_prepare(data);
}

/* *env is the caller's to close, also after an error. */
static int environment_open(struct checkpoint_lmdb *l, const char *path, unsigned flags, MDB_env **env)
{
    int rc = mdb_env_create(env);
    if (rc == 0) rc = mdb_env_set_mapsize(*env, l->map_bytes);
    if (rc == 0) rc = mdb_env_set_maxdbs(*env, DATABASES_MAX);
    if (rc == 0) rc = mdb_env_set_maxreaders(*env, l->readers_max);
    if (rc == 0) rc = mdb_env_open(*env, path, flags | MDB_NOTLS | MDB_NORDAHEAD | MDB_NOMEMINIT, 0600);
    return rc == 0 ? databases_open(l, *env) : rc;
}

static enum kv_err errno_explain(char *why, size_t why_size)
{
    int code = errno;
    if (why != NULL) snprintf(why, why_size, "%s", strerror(code));
    return lmdb_error(code);
}

static enum kv_err file_check(struct checkpoint_lmdb *l, char *why, size_t why_size)
{
    char file[PATH_BYTES_MAX];
    struct stat st;
    if (!file_name(l, "suspect", file)) return KV_BAD_ARGUMENT;
    l->suspect = open(file, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (l->suspect < 0 || fstat(l->suspect, &st) != 0) return errno_explain(why, why_size);
    if (!file_name(l, "data.mdb", file)) return KV_BAD_ARGUMENT;
    uint64_t pages_max = st.st_size > 0 ? 0 : CHECK_PAGES_MAX;
    bool exists = stat(file, &st) == 0;
    l->map_bytes = lmdb_map_bytes(l->path, l->map_bytes, exists ? (uint64_t)st.st_size : 0);
    if (exists && st.st_size == 0) return KV_OK; /* the file is created before it is written */
    enum kv_err err = lmdb_check(file, pages_max, l->is_intact, &l->check);
    if (err == KV_CORRUPT && l->check.inner_only) err = lmdb_check(file, 0, l->is_intact, &l->check);
    if (err == KV_NOT_FOUND) return KV_OK;
    if (l->check.free_list_only && l->may_mend) err = lmdb_free_list_drop(file);
    if (err != KV_OK && why != NULL)
        snprintf(why, why_size, "%s", l->check.why[0] != '\0' ? l->check.why : disk_error_text(err));
    return err;
}

/* A whole compaction, if there is room for one. */
static enum kv_err compact_now(struct checkpoint_lmdb *l)
{
    struct checkpoint_compaction step = {.bytes_max = RECOVER_STEP_BYTES};
    enum kv_err err = KV_OK;
    while (err == KV_OK && !step.is_over) err = lmdb_compact(&l->base, &step);
    return disk_error_is_shortage(err) || (err == KV_IO && !l->is_broken) ? KV_OK : err; /* a short write is EIO */
}

static bool has_large_pages(const struct checkpoint_lmdb *l)
{
    MDB_stat of;
    return mdb_env_stat(l->env, &of) == 0 && of.ms_psize > CHECKPOINT_PAGE_BYTES;
}

/* A copy recovers the pages of a dropped free list. It also converts a file that an earlier release made with the
 * kernel's larger pages. Without room, both wait for a later compaction if they can. */
static enum kv_err file_mend(struct checkpoint_lmdb *l, char *why, size_t why_size)
{
    if (!l->may_mend || (!l->check.free_list_only && !has_large_pages(l))) return KV_OK;
    enum kv_err err = compact_now(l);
    if (err != KV_OK || !has_large_pages(l) || lmdb_handles_large_pages()) return err;
    if (why != NULL)
        snprintf(why, why_size,
                 "data.mdb has pages over 4 KiB, which LMDB before 0.9.30 mishandles, and there is no room to convert "
                 "it; next: free as much space as the file takes, or upgrade LMDB");
    return KV_NO_SPACE;
}

static enum kv_err directories_open(struct checkpoint_lmdb *l, const char *directory, char *why, size_t why_size)
{
    int n = snprintf(l->path, sizeof l->path, "%s/state", directory);
    if (n < 0 || (size_t)n >= sizeof l->path) return KV_BAD_ARGUMENT;
    if (mkdir(directory, 0700) != 0 && errno != EEXIST) return errno_explain(why, why_size);
    if (mkdir(l->path, 0700) != 0 && errno != EEXIST) return errno_explain(why, why_size);
    enum kv_err err = file_check(l, why, why_size);
    if (err != KV_OK) return err;
    copy_remove(l);
    err = lmdb_error(files_prepare(l, "data.mdb", "lock.mdb"));
    if (err == KV_OK) err = lmdb_error_of(l, environment_open(l, l->path, 0, &l->env));
    if (err == KV_NO_MEMORY && why != NULL)
        snprintf(why, why_size, "cannot map %llu MiB of address space; next: raise ulimit -v",
                 (unsigned long long)(l->map_bytes >> 20));
    if (err == KV_OK) err = file_mend(l, why, why_size);
    char marker[PATH_BYTES_MAX]; /* of a copy of the log, which is outdated from now on (lmdb_aside.c) */
    if (err == KV_OK && l->may_mend && file_name(l, "identity", marker)) (void)unlink(marker);
    if (err == KV_OK) err = directory_sync(l->path);
    if (err == KV_OK) err = directory_sync(directory);
    if (err == KV_OK && ftruncate(l->suspect, 0) != 0) err = lmdb_error(errno); /* walked, and opened */
    return err;
}

int checkpoint_lmdb_suspect_fd(const struct checkpoint *c)
{
    return lmdb(c)->suspect;
}

/* LMDB keeps every page it ever had dirty, up to 512 MiB of them, until the environment
 * is closed; and so does the kernel keep mapped what was read. */
enum kv_err lmdb_trim(struct checkpoint *c)
{
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write == NULL);
    if (l->writes + l->records / RECORDS_A_PAGE < TRIM_WRITES_MIN || l->copy != NULL || l->replaced != NULL)
        return KV_OK;
    mdb_env_close(l->env);
    l->env = NULL;
    l->writes = l->records = 0;
    assert(l->readers == 0);
    return lmdb_error_of(l, environment_open(l, l->path, 0, &l->env));
}

/* Compacting */

static int copy_begin(struct checkpoint_lmdb *l)
{
    char file[PATH_BYTES_MAX];
    struct lmdb_table tables[TABLE_COUNT];
    MDB_env *env = NULL;
    if (!file_name(l, "compact.mdb", file)) return ENAMETOOLONG;
    int rc = files_prepare(l, "compact.mdb", "compact.mdb-lock");
    if (rc == 0) rc = environment_open(l, file, MDB_NOSUBDIR | MDB_NOSYNC, &env);
    tables_list(l, tables);
    if (rc == 0) l->copy = lmdb_copy_create(l->env, env, tables, TABLE_COUNT);
    if (l->copy != NULL) return 0;
    if (env != NULL) mdb_env_close(env);
    return rc != 0 ? rc : ENOMEM;
}

static int copy_install(struct checkpoint_lmdb *l, MDB_env *copy)
{
    char from[PATH_BYTES_MAX], to[PATH_BYTES_MAX];
    if (!file_name(l, "compact.mdb", from) || !file_name(l, "data.mdb", to) || rename(from, to) != 0) {
        int code = errno;
        mdb_env_close(copy);
        return code;
    }
    pthread_mutex_lock(&l->mutex);
    l->replaced = l->env;
    l->replaced_readers = l->readers;
    l->env = copy;
    l->readers = 0;
    l->latest = NULL;
    pthread_mutex_unlock(&l->mutex);
    l->is_replaced = true;
    l->has_waited = false;
    l->is_broken = directory_sync(l->path) != KV_OK;
    return l->is_broken ? EIO : 0;
}

/* Frees the old file's dirty pages, which is too slow for the loop. Its blocks stay for leftover_free(). */
static bool replaced_close(struct checkpoint_lmdb *l)
{
    pthread_mutex_lock(&l->mutex);
    MDB_env *unused = l->replaced_readers == 0 ? l->replaced : NULL;
    if (unused != NULL) l->replaced = NULL;
    pthread_mutex_unlock(&l->mutex);
    if (unused == NULL) return false;
    mdb_filehandle_t fd;
    assert(l->leftover < 0);
    if (mdb_env_get_fd(unused, &fd) == 0) l->leftover = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    mdb_env_close(unused);
    (void)malloc_trim(0); /* free() keeps its pages, which lie below those of the new file */
    return true;
}

/* To free a gigabyte can take seconds, so it is done in steps, unless room is needed now. A file that somebody has
 * given another name stays whole. True: done. */
static bool leftover_free(struct checkpoint_lmdb *l, bool at_once)
{
    struct stat st;
    if (l->leftover < 0) return true;
    if (!at_once && fstat(l->leftover, &st) == 0 && st.st_nlink == 0 && st.st_size > FREE_STEP_BYTES &&
        ftruncate(l->leftover, st.st_size - FREE_STEP_BYTES) == 0)
        return false;
    close(l->leftover);
    l->leftover = -1;
    return true;
}

/* The loop renews its view at once, and cold reads are short. A snapshot's view may last, so it waits only once. */
void lmdb_replaced_await(struct checkpoint_lmdb *l)
{
    enum { TRIES = 200, PAUSE_NS = 5000000 };
    for (int i = 0; l->replaced != NULL && !replaced_close(l) && !l->has_waited && i < TRIES; i++)
        (void)nanosleep(&(struct timespec){.tv_nsec = PAUSE_NS}, NULL);
    l->has_waited = true;
}

enum kv_err lmdb_compact(struct checkpoint *c, struct checkpoint_compaction *step)
{
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write == NULL);
    step->is_replaced = l->is_replaced;
    if (step->is_replaced) {
        step->is_over = (l->replaced == NULL || replaced_close(l)) && leftover_free(l, step->cancel);
        l->is_replaced = !step->is_over;
        return KV_OK;
    }
    MDB_env *complete = NULL;
    int rc = step->cancel || l->copy != NULL ? 0 : copy_begin(l);
    if (rc == 0 && !step->cancel) rc = lmdb_copy_step(l->copy, step->bytes_max, &complete);
    if (l->copy != NULL) step->copied_bytes = lmdb_copy_bytes(l->copy);
    if (complete != NULL) rc = copy_install(l, complete);
    step->is_replaced = l->is_replaced;
    step->is_over = rc != 0 || step->cancel;
    if (step->is_over || step->is_replaced) copy_remove(l);
    return lmdb_error_of(l, rc);
}

enum kv_err checkpoint_lmdb_create(const struct checkpoint_lmdb_options *o, struct checkpoint **out, char *why,
                                   size_t why_size)
{
    struct checkpoint_lmdb *l = calloc(1, sizeof *l);
    if (l == NULL) return KV_NO_MEMORY;
    l->base.ops = &lmdb_ops;
    l->map_bytes = o->map_bytes;
    l->run_max = o->run_records == 0 ? RUN_RECORDS : o->run_records;
    l->run_records = UINT32_MAX; /* how many the newest has is not known: another begins */
    l->is_intact = o->is_intact;
    l->may_mend = o->findings != NULL;
    l->suspect = l->leftover = -1;
    pthread_mutex_init(&l->mutex, NULL);
    enum kv_err err = checkpoint_lmdb_check_version(why, why_size);
    if (err == KV_OK) err = directories_open(l, o->directory, why, why_size);
    if (o->findings != NULL)
        *o->findings = (struct checkpoint_lmdb_findings){.was_mended = err == KV_OK && l->check.free_list_only,
                                                         .has_only_copy = l->check.has_only_copy};
    if (err != KV_OK) {
        lmdb_destroy(&l->base);
        return err;
    }
    *out = &l->base;
    return KV_OK;
}
