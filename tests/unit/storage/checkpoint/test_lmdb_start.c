#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "storage/checkpoint/lmdb_check.h"
#include "storage/checkpoint/lmdb_impl.h"
#include "storage/format/command.h"
#include "tests/unit/storage/checkpoint/checkpoint_fixture.h"
#include "tests/unit/unit.h"

/* The start-up check accepts whatever real LMDB writes, mends the free list, and gives up no damaged state. */
enum { KEYS = 6000, PAGE = 4096, VALUE_BYTES_MAX = 40000 };

struct path {
    char text[128];
};

static struct path path_of(const struct fixture *f, const char *name)
{
    struct path p;
    snprintf(p.text, sizeof p.text, "%s/%s", f->directory, name);
    return p;
}

static uint32_t below(uint64_t *seed, uint32_t bound)
{
    return (uint32_t)(kv_random_next(seed) % bound);
}

static void change(struct checkpoint *c, enum store_class class, uint32_t n, size_t size, uint64_t *seed)
{
    static const uint8_t value[VALUE_BYTES_MAX];
    uint8_t key[400] = {0}, sub[STORE_SUB_BYTES] = {0};
    be32_put(key, n);
    le32_put(sub, below(seed, 40));
    struct store_row row = {.class = class,
                            .key = kv_slice(key, n % 7 == 0 ? 4 + n % 390 : 4 + n % 5),
                            .sub = kv_slice(sub, class == STORE_DEDUP ? sizeof sub : 0),
                            .value = kv_slice(value, size)};
    ck_assert_int_eq(size == 0 ? c->ops->del(c, &row) : c->ops->put(c, &row), KV_OK);
}

static void delete_range(struct checkpoint *c, enum store_class class, uint32_t first, uint32_t count)
{
    uint8_t from[4], to[4];
    be32_put(from, first);
    be32_put(to, first + count);
    ck_assert_int_eq(c->ops->delete_range(c, class, (struct kv_range){kv_slice(from, 4), kv_slice(to, 4)}), KV_OK);
}

static void checkpoint_random(struct checkpoint *c, uint64_t *seed)
{
    uint32_t kind = below(seed, 40), first = below(seed, KEYS);
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    if (kind == 0) {
        for (uint32_t n = 0; n < KEYS / 2; n++) change(c, STORE_DATA, (first + n) % KEYS, 1 + below(seed, 6000), seed);
    } else if (kind <= 2) {
        delete_range(c, STORE_DATA, kind == 1 ? 0 : first, KEYS / kind);
    } else if (kind == 3) {
        delete_range(c, STORE_DEDUP, below(seed, 30), 10);
    } else if (kind <= 6) {
        for (uint32_t n = 0; n < 200; n++) change(c, STORE_DEDUP, below(seed, 30), n % 3 * below(seed, 200), seed);
    } else if (kind <= 8) {
        for (uint32_t n = 0; n < 300; n++) change(c, STORE_DATA, below(seed, KEYS), 0, seed);
    } else { /* a value may shrink within its transaction, and keep its overflow pages */
        for (uint32_t n = kind % 4 / 3; n < 2; n++) change(c, STORE_DATA, first, below(seed, VALUE_BYTES_MAX), seed);
    }
    if (below(seed, 30) == 0) c->ops->abort(c);
    else ck_assert_int_eq(c->ops->commit(c), KV_OK);
}

START_TEST(random_checkpoints)
{
    for (uint64_t run = 1; run <= (uint64_t)unit_sized(2, 40); run++) {
        struct fixture f = {.run_records = 500};
        struct checkpoint_view *old = NULL; /* a reader makes the free list grow */
        struct lmdb_check check;
        uint64_t seed = run;
        fixture_open(&f, LMDB, 1 << 30);
        for (uint32_t i = 0; i < 250; i++) {
            checkpoint_random(f.c, &seed);
            for (uint64_t pages_max = 0; pages_max <= 1; pages_max++) {
                enum kv_err err = lmdb_check(path_of(&f, "state/data.mdb").text, pages_max, NULL, &check);
                ck_assert_msg(err == KV_OK, "run %u, checkpoint %u: %s", (unsigned)run, i, check.why);
            }
            if (below(&seed, 12) != 0) continue;
            f.c->ops->view_close(old);
            old = NULL;
            if (below(&seed, 2) == 0) ck_assert_int_eq(f.c->ops->view_open(f.c, &old), KV_OK);
            else fixture_reopen(&f);
        }
        f.c->ops->view_close(old);
        fixture_free(&f);
    }
}
END_TEST

/* Leaves a closed state of KEYS / 2 rows, free pages, and the mark of a partition with so many voters. */
static void state_make(struct fixture *f, uint32_t voters)
{
    uint64_t seed = 1;
    struct kv_buf bytes = {0};
    struct descriptor d = {.id = 1, .range_epoch = 1, .conf_epoch = 1, .replica_next = 9, .replica_count = voters};
    for (uint32_t i = 0; i < voters; i++) d.replicas[i] = (struct descriptor_replica){.id = i + 1, .node = i + 1};
    descriptor_encode(&d, &bytes);
    struct checkpoint_mark m = {.group = 1, .replica = 1, .index = 1, .term = 1, .descriptor = kv_buf_slice(&bytes)};
    fixture_open(f, LMDB, 1 << 30);
    ck_assert_int_eq(f->c->ops->begin(f->c), KV_OK);
    for (uint32_t n = 0; n < KEYS; n++) change(f->c, STORE_DATA, n, 100, &seed);
    ck_assert_int_eq(f->c->ops->mark(f->c, &m), KV_OK);
    ck_assert_int_eq(f->c->ops->commit(f->c), KV_OK);
    ck_assert_int_eq(f->c->ops->begin(f->c), KV_OK);
    delete_range(f->c, STORE_DATA, 0, KEYS / 2);
    ck_assert_int_eq(f->c->ops->commit(f->c), KV_OK);
    f->c->ops->destroy(f->c);
    f->c = NULL;
    kv_buf_free(&bytes);
}

struct victim {
    const char *database;
    uint64_t page;
};

static void victim_note(void *context, const char *database, uint64_t page, bool is_leaf, uint32_t entries,
                        struct kv_slice first)
{
    (void)entries;
    (void)first;
    struct victim *v = context;
    if (is_leaf && strcmp(database, v->database) == 0) v->page = page;
}

static void leaf_damage(const struct fixture *f, const char *database)
{
    struct victim v = {.database = database};
    struct path file = path_of(f, "state/data.mdb");
    ck_assert_int_eq(lmdb_walk(file.text, &(struct lmdb_walk){.context = &v, .page = victim_note}), KV_OK);
    ck_assert_uint_ne(v.page, 0);
    int fd = open(file.text, O_WRONLY);
    ck_assert_int_eq(pwrite(fd, "damaged damaged ", 16, (off_t)(v.page * PAGE)), 16);
    close(fd);
}

static enum kv_err start(struct fixture *f, struct checkpoint_lmdb_findings *findings)
{
    struct checkpoint_lmdb_options o = {.directory = f->directory, .map_bytes = 1 << 30, .findings = findings};
    return checkpoint_lmdb_create(&o, &f->c, NULL, 0);
}

START_TEST(free_list_is_mended)
{
    struct fixture f = {0};
    struct checkpoint_lmdb_findings found;
    struct checkpoint_view *v;
    char why[200];
    state_make(&f, 3);
    leaf_damage(&f, "free");
    ck_assert_int_eq(start(&f, NULL), KV_CORRUPT); /* a tool that only looks */
    ck_assert_int_eq(start(&f, &found), KV_OK);
    ck_assert(found.was_mended);
    ck_assert_int_eq(f.c->ops->verify(f.c, why, sizeof why), KV_OK);
    ck_assert_int_eq(f.c->ops->view_open(f.c, &v), KV_OK);
    ck_assert_uint_eq(f.c->ops->rows(v, STORE_DATA), KEYS / 2);
    ck_assert_uint_lt(f.c->ops->bytes(f.c), f.c->ops->bytes_used(v) + 32 * PAGE);
    f.c->ops->view_close(v);
    fixture_free(&f);
}
END_TEST

START_TEST(every_damaged_state_is_kept)
{
    static const char *const kept[] = {"state.damaged/data.mdb", "state.damaged.2/data.mdb"};
    struct fixture f = {0};
    struct checkpoint_lmdb_findings found;
    char name[CHECKPOINT_ASIDE_NAME_BYTES];
    for (uint32_t voters = 1; voters <= 2; voters++) {
        state_make(&f, voters);
        leaf_damage(&f, "data");
        ck_assert_int_eq(start(&f, &found), KV_CORRUPT);
        ck_assert(!found.was_mended);
        ck_assert_int_eq(found.has_only_copy, voters == 1);
        ck_assert_int_eq(checkpoint_lmdb_set_aside(f.directory, name), KV_OK);
    }
    for (size_t i = 0; i < 2; i++) ck_assert_int_eq(access(path_of(&f, kept[i]).text, R_OK), 0);
    fixture_free(&f);
}
END_TEST

static void file_make(const struct fixture *f, const char *name)
{
    FILE *file = fopen(path_of(f, name).text, "w");
    ck_assert(file != NULL && fputs(name, file) >= 0 && fclose(file) == 0);
}

/* Before, it has been taken back and used, or a crash has interrupted the copying. */
START_TEST(a_state_is_set_aside_with_the_current_log)
{
    static const char *const leftovers[] = {"state/identity", "state/identity.tmp"};
    for (size_t i = 0; i < 2; i++) {
        struct fixture f = {0};
        struct checkpoint_lmdb_findings found;
        char name[CHECKPOINT_ASIDE_NAME_BYTES];
        state_make(&f, 2);
        const char *files[] = {leftovers[i], "state/log-1", "identity", "log-2"};
        for (size_t n = 0; n < 4; n++) file_make(&f, files[n]);
        if (i == 0) ck_assert_int_eq(start(&f, &found), KV_OK);
        ck_assert_int_eq(checkpoint_lmdb_set_aside(f.directory, name), KV_OK);
        ck_assert_int_eq(access(path_of(&f, "state.damaged/identity").text, R_OK), 0);
        ck_assert_int_eq(access(path_of(&f, "state.damaged/log-2").text, R_OK), 0);
        ck_assert_int_ne(access(path_of(&f, "state.damaged/log-1").text, R_OK), 0);
        fixture_free(&f);
    }
}
END_TEST

/* A process that dies between creating the file and writing its meta pages. */
START_TEST(an_empty_file_is_new)
{
    struct fixture f = {0};
    state_make(&f, 1);
    ck_assert_int_eq(truncate(path_of(&f, "state/data.mdb").text, 0), 0);
    ck_assert_int_eq(start(&f, NULL), KV_OK);
    fixture_free(&f);
}
END_TEST

START_TEST(a_later_format_is_refused_and_kept)
{
    struct fixture f = {0};
    fixture_open(&f, LMDB, 1 << 30);
    ck_assert_int_eq(f.c->ops->begin(f.c), KV_OK);
    ck_assert_int_eq(lmdb_format_put(lmdb(f.c), lmdb(f.c)->write, STORE_FORMAT_LATEST + 1), 0);
    ck_assert_int_eq(f.c->ops->commit(f.c), KV_OK);
    f.c->ops->destroy(f.c);
    f.c = NULL;
    for (int round = 0; round < 2; round++) ck_assert_int_eq(start(&f, NULL), KV_VERSION);
    fixture_free(&f);
}
END_TEST

START_TEST(a_directory_that_cannot_be_made_is_no_damage)
{
    struct fixture f = {0};
    struct checkpoint *c = NULL;
    char why[128] = "";
    fixture_open(&f, LMDB, 1 << 30);
    struct path below_a_file = path_of(&f, "state/data.mdb/data");
    struct checkpoint_lmdb_options o = {.directory = below_a_file.text, .map_bytes = 1 << 30};
    enum kv_err err = checkpoint_lmdb_create(&o, &c, why, sizeof why);
    ck_assert(err != KV_OK && err != KV_CORRUPT);
    ck_assert_str_eq(why, strerror(ENOTDIR));
    fixture_free(&f);
}
END_TEST

UNIT_MAIN("lmdb start", random_checkpoints, free_list_is_mended, a_state_is_set_aside_with_the_current_log,
          every_damaged_state_is_kept, an_empty_file_is_new, a_later_format_is_refused_and_kept,
          a_directory_that_cannot_be_made_is_no_damage)
