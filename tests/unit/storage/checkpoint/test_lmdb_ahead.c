#include <fcntl.h>
#include <sys/mman.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "storage/checkpoint/lmdb_impl.h"
#include "storage/checkpoint/lmdb_prefetch.h"
#include "tests/unit/storage/checkpoint/checkpoint_fixture.h"

/* Which pages a read-ahead asks the kernel for, and where a prefetch looks. */
enum { ROWS = 60000, KEY_BYTES = 40, PAGES_MAX = 1 << 16 };

static struct fixture fixture;
static struct checkpoint_view *view;
static bool is_asked[PAGES_MAX];
static uint32_t asked_pages, requests;

static size_t page_bytes(void)
{
    return (size_t)sysconf(_SC_PAGESIZE);
}

int posix_fadvise(int fd, off_t offset, off_t len, int advise)
{
    (void)fd;
    if (advise != POSIX_FADV_WILLNEED) return 0;
    requests++;
    for (size_t page = (size_t)offset / page_bytes(); page < (size_t)(offset + len) / page_bytes(); page++) {
        ck_assert_uint_lt(page, PAGES_MAX);
        is_asked[page] = true;
        asked_pages++;
    }
    return 0;
}

static struct kv_slice key_of(uint32_t i)
{
    static uint8_t keys[2 * ROWS + 2][KEY_BYTES];
    be32_put(keys[i], i);
    return kv_slice(keys[i], KEY_BYTES);
}

/* The rows have the odd keys. */
static void begin(void)
{
    static const uint8_t value[100];
    fixture = (struct fixture){0};
    fixture_open(&fixture, LMDB, 1 << 30);
    struct checkpoint *c = fixture.c;
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    for (uint32_t i = 0; i < ROWS; i++)
        if (c->ops->put(c, &(struct store_row){.key = key_of(2 * i + 1), .value = {value, sizeof value}}) != KV_OK)
            ck_abort();
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
    ck_assert_int_eq(c->ops->view_open(c, &view), KV_OK);
}

static void read_ahead(struct checkpoint_ahead rows)
{
    memset(is_asked, 0, sizeof is_asked);
    asked_pages = requests = 0;
    fixture.c->ops->read_ahead(view, &rows);
}

/* A page begins with its number. */
static bool row_is_asked(uint32_t i)
{
    struct kv_slice value;
    ck_assert_int_eq(fixture.c->ops->get(view, STORE_DATA, key_of(i), kv_slice(NULL, 0), &value), KV_OK);
    return is_asked[le64_get(value.data - (uintptr_t)value.data % page_bytes())];
}

START_TEST(it_asks_for_the_leaves_of_its_keys)
{
    static struct kv_slice keys[ROWS];
    begin();
    for (uint32_t i = 0; i < 10; i++) keys[i] = key_of(1 + i * (2 * ROWS / 10));
    read_ahead((struct checkpoint_ahead){STORE_DATA, keys, 10, 0});
    ck_assert_uint_eq(asked_pages, 10);
    for (uint32_t i = 0; i < 10; i++) ck_assert(row_is_asked(1 + i * (2 * ROWS / 10)));

    for (uint32_t i = 0; i < ROWS; i++) keys[i] = key_of(2 * i + 1);
    read_ahead((struct checkpoint_ahead){STORE_DATA, keys, ROWS, 0});
    for (uint32_t i = 0; i < ROWS; i += 7) ck_assert(row_is_asked(2 * i + 1));
    ck_assert_uint_le(requests, 2 + asked_pages * page_bytes() / (100 << 10));

    read_ahead((struct checkpoint_ahead){STORE_DATA, &keys[100], 1, 300});
    for (uint32_t i = 100; i < 5000; i++) ck_assert(row_is_asked(2 * i + 1));
    ck_assert_uint_le(asked_pages, 320);

    struct kv_slice outside[] = {key_of(0), key_of(2 * ROWS + 1)};
    read_ahead((struct checkpoint_ahead){STORE_DATA, outside, 2, 5});
    ck_assert(asked_pages == 2 && row_is_asked(1) && row_is_asked(2 * ROWS - 1));
    read_ahead((struct checkpoint_ahead){STORE_ELEMENTS, keys, 10, 5});
    ck_assert_uint_eq(requests, 0);
    fixture.c->ops->view_close(view);
    fixture_free(&fixture);
}
END_TEST

START_TEST(the_file_is_read_in_steps_if_it_fits)
{
    enum { STEP = 1 << 20 };
    begin();
    const struct checkpoint_ops *ops = fixture.c->ops;
    memset(is_asked, 0, sizeof is_asked);
    requests = 0;
    ck_assert(!ops->read_file_ahead(view, 0, STEP, 2 * STEP) && requests == 0);
    for (uint64_t offset = 0; ops->read_file_ahead(view, offset, STEP, UINT64_MAX);) offset += STEP;
    for (uint32_t i = 0; i < ROWS; i += 7) ck_assert(row_is_asked(2 * i + 1));
    ops->view_close(view);
    fixture_free(&fixture);
}
END_TEST

START_TEST(a_prefetch_meets_exactly_the_keys_that_exist)
{
    struct kv_slice keys[CHECKPOINT_PREFETCH_KEYS_MAX];
    MDB_txn *txn;
    begin();
    ck_assert_int_eq(mdb_txn_begin(lmdb(fixture.c)->env, NULL, MDB_RDONLY, &txn), 0);
    struct lmdb_tree tree = lmdb_tree_find(txn, row_classes[STORE_DATA].name);
    ck_assert(tree.map != NULL && tree.depth >= 3);
    ck_assert_ptr_null(lmdb_tree_find(txn, row_classes[STORE_ELEMENTS].name).map);
    uint64_t seed = 1;
    for (uint32_t round = 0; round < 2000; round++) {
        uint32_t count = round % (CHECKPOINT_PREFETCH_KEYS_MAX + 1), existing = 0;
        for (uint32_t i = 0; i < count; i++) {
            uint32_t k = (uint32_t)(kv_random_next(&seed) % (2 * ROWS + 1));
            keys[i] = key_of(k);
            existing += k % 2;
        }
        if (lmdb_tree_prefetch(&tree, keys, count) != existing) ck_abort_msg("round %u", round);
    }
    mdb_txn_abort(txn);
    fixture.c->ops->view_close(view);
    fixture_free(&fixture);
}
END_TEST

/* The pages are noise, with many small numbers in it, between two that cannot be read. */
START_TEST(a_prefetch_stays_inside_pages_of_nonsense)
{
    enum { PAGES = 2, PAGE = 4096 };
    size_t guard = page_bytes(), size = (PAGES * PAGE + guard - 1) / guard * guard;
    uint8_t *all = mmap(NULL, size + 2 * guard, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    ck_assert(all != MAP_FAILED && mprotect(all + guard, size, PROT_READ | PROT_WRITE) == 0);
    uint8_t *map = all + guard + size - PAGES * PAGE;
    static const uint8_t zeros[STORE_KEY_BYTES_MAX];
    struct kv_slice keys[] = {kv_slice(zeros, sizeof zeros), kv_slice(NULL, 0), key_of(1), key_of(70000)};
    uint64_t seed = 1, met = 0;
    for (uint32_t round = 0; round < 1500; round++) {
        for (size_t at = 0; at < PAGES * PAGE; at += 2) {
            uint64_t r = kv_random_next(&seed);
            const uint16_t kinds[] = {
                0, 0, 0, 1, (uint16_t)(PAGE - (r >> 8) % 24), (r >> 8) % PAGE, (uint16_t)(r >> 8)};
            le16_put(map + at, kinds[r % 7]);
        }
        struct lmdb_tree tree = {
            .map = map, .root = round % PAGES, .page_count = PAGES, .page_bytes = PAGE, .depth = 1 + round % 3};
        met += lmdb_tree_prefetch(&tree, keys, 4);
    }
    ck_assert_uint_gt(met, 0);
    ck_assert_int_eq(munmap(all, size + 2 * guard), 0);
}
END_TEST

UNIT_MAIN("lmdb ahead", it_asks_for_the_leaves_of_its_keys, the_file_is_read_in_steps_if_it_fits,
          a_prefetch_meets_exactly_the_keys_that_exist, a_prefetch_stays_inside_pages_of_nonsense)
