#include <fcntl.h>

#include "client/base/endian.h"
#include "tests/unit/storage/checkpoint/checkpoint_fixture.h"

/* Which pages a read-ahead asks the kernel for. */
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

UNIT_MAIN("lmdb ahead", it_asks_for_the_leaves_of_its_keys)
