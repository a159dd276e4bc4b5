#include "client/base/endian.h"
#include "client/base/hash.h"
#include "storage/store/row_cache.h"
#include "tests/unit/unit.h"

/* The row cache against a model. Keys are numbered in their order, and share prefixes of several lengths. */
enum { KEYS = 4096, KEY_BYTES_MAX = 160, VALUE_BYTES_MAX = 300, HELD_MAX = 32 };
static const enum store_class classes[] = {STORE_DATA, STORE_ELEMENTS};

struct row {
    bool exists;
    uint32_t size, fill;
};
static struct row model[2][KEYS];
static struct row_cache *cache;
static uint64_t seed;
static uint32_t hash_mask;

static uint32_t draw(uint32_t below)
{
    return (uint32_t)(kv_random_next(&seed) % below);
}

static struct kv_slice key_of(uint32_t i, uint8_t memory[KEY_BYTES_MAX])
{
    static const size_t sizes[] = {4, 18, 40, KEY_BYTES_MAX};
    size_t size = sizes[i / 256 % 4];
    memset(memory, 0, size);
    memory[0] = (uint8_t)(i / 256);
    memory[size / 4] = (uint8_t)(i / 16 % 16);
    memory[size - 1] = (uint8_t)(i % 16);
    return kv_slice(memory, size);
}

static uint32_t hash_of(enum store_class class, struct kv_slice key)
{
    return memtable_hash(class, key, kv_slice(NULL, 0)) & hash_mask;
}

static struct kv_slice value_of(struct row r, uint8_t memory[VALUE_BYTES_MAX])
{
    for (uint32_t i = 0; i < r.size; i++) memory[i] = (uint8_t)(r.fill >> i % 4 * 8);
    return kv_slice(memory, r.size);
}

static void check_value(struct kv_slice value, struct row r)
{
    uint8_t memory[VALUE_BYTES_MAX];
    if (!kv_slice_eq(value, value_of(r, memory))) ck_abort_msg("a cached value is not the last one written");
}

/* Reads as the store does. True: it was a hit, and `value` is the cache's. */
static bool get(uint32_t k, uint32_t i, struct kv_slice *value)
{
    uint8_t key_memory[KEY_BYTES_MAX], value_memory[VALUE_BYTES_MAX];
    struct kv_slice key = key_of(i, key_memory), stored = value_of(model[k][i], value_memory);
    uint32_t hash = hash_of(classes[k], key);
    *value = kv_slice(NULL, 0);
    enum memtable_found found = row_cache_get(cache, hash, classes[k], key, value);
    if (found == MEMTABLE_NOTHING) row_cache_add(cache, hash, classes[k], key, model[k][i].exists ? &stored : NULL);
    else if ((found == MEMTABLE_VALUE) != model[k][i].exists) ck_abort_msg("key %u is stale", i);
    else check_value(*value, model[k][i]);
    return found != MEMTABLE_NOTHING;
}

static void set(uint32_t k, uint32_t i, struct row r)
{
    uint8_t key_memory[KEY_BYTES_MAX], value_memory[VALUE_BYTES_MAX];
    struct kv_slice key = key_of(i, key_memory), value = value_of(r, value_memory);
    model[k][i] = r;
    row_cache_write(cache, hash_of(classes[k], key), classes[k], key, r.exists ? &value : NULL);
}

static void delete_range(uint32_t k, uint32_t from, uint32_t to)
{
    uint8_t first[KEY_BYTES_MAX], end[KEY_BYTES_MAX];
    row_cache_forget(cache, classes[k],
                     (struct kv_range){key_of(from, first), to < KEYS ? key_of(to, end) : kv_slice(NULL, 0)});
    for (uint32_t i = from; i < to && i < KEYS; i++) model[k][i] = (struct row){0};
}

static void begin(size_t bytes, uint32_t mask)
{
    memset(model, 0, sizeof model);
    seed = bytes ^ mask;
    hash_mask = mask;
    cache = row_cache_create(bytes);
    ck_assert_ptr_nonnull(cache);
}

static uint32_t draw_key(void)
{
    return draw(2) == 0 ? draw(KEYS) : draw(16) * 256 + draw(6);
}

/* One command holds many rows while it adds others. */
static uint32_t read_many(void)
{
    struct kv_slice values[HELD_MAX];
    struct row rows[HELD_MAX];
    uint32_t hits = 0;
    for (uint32_t n = 1 + draw(HELD_MAX); n > 0; n--) {
        uint32_t k = draw(2), i = draw_key();
        rows[hits] = model[k][i];
        hits += get(k, i, &values[hits]);
    }
    for (uint32_t i = 0; i < hits; i++) check_value(values[i], rows[i]);
    return hits;
}

START_TEST(it_never_says_what_is_no_longer_true)
{
    static const size_t sizes[] = {ROW_CACHE_BYTES_MIN, 20000, 100000, 4 << 20};
    for (uint32_t round = 0; round < 8; round++) {
        uint32_t hits = 0;
        begin(sizes[round / 2], round % 2 == 0 ? UINT32_MAX : 0xF0000001); /* then many keys have one hash */
        for (uint32_t step = 0; step < 20000; step++) {
            uint32_t what = draw(1000), k = draw(2), i = draw_key();
            if (what < 200) hits += read_many();
            else if (what < 700) set(k, i, (struct row){true, draw(draw(2) ? 20 : VALUE_BYTES_MAX), draw(UINT32_MAX)});
            else if (what < 800) set(k, i, (struct row){0});
            else if (what < 850) delete_range(k, i, i + 1 + draw(what < 848 ? 8 : KEYS));
            else row_cache_evict(cache);
        }
        ck_assert_uint_gt(hits, 100);
        ck_assert_uint_le(row_cache_bytes_used(cache), sizes[round / 2]);
        row_cache_destroy(cache);
    }
}
END_TEST

static void resize(size_t bytes)
{
    struct row_cache *previous = cache;
    cache = row_cache_create(bytes);
    ck_assert_ptr_nonnull(cache);
    row_cache_succeed(cache, previous);
}

START_TEST(it_follows_changes_while_rows_move)
{
    uint32_t resizes = 0, hits = 0;
    begin(100000, UINT32_MAX);
    for (uint32_t step = 0; step < 60000; step++) {
        uint32_t what = draw(1000), k = draw(2), i = draw_key();
        if (what < 200) hits += read_many();
        else if (what < 700) set(k, i, (struct row){true, draw(draw(2) ? 20 : VALUE_BYTES_MAX), draw(UINT32_MAX)});
        else if (what < 800) set(k, i, (struct row){0});
        else if (what < 820) delete_range(k, i, i + 1 + draw(what < 819 ? 8 : KEYS));
        if (what < 820) continue;
        row_cache_evict(cache);
        row_cache_destroy(row_cache_move(cache, 1000));
        if (what < 990 || row_cache_is_moving(cache)) continue;
        resize((size_t)ROW_CACHE_BYTES_MIN << draw(8));
        resizes++;
    }
    ck_assert_uint_gt(resizes, 50);
    ck_assert_uint_gt(hits, 5000);
    row_cache_destroy(cache);
}
END_TEST

START_TEST(hot_rows_outlast_any_number_of_others)
{
    struct kv_slice value;
    uint32_t misses = 0;
    begin(64 << 10, UINT32_MAX);
    for (uint32_t i = 0; i < KEYS; i++) set(0, i, (struct row){true, 100, i});
    for (uint32_t step = 0; step < 5 * KEYS; step++) {
        misses += !get(0, step % 32, &value);
        ck_assert(!get(0, 32 + step % (KEYS - 32), &value));
        row_cache_evict(cache);
    }
    ck_assert_uint_lt(misses, 64);
    row_cache_destroy(cache);
}
END_TEST

START_TEST(deleting_one_collection_keeps_the_others)
{
    struct kv_slice value;
    uint32_t hits = 0;
    begin(4 << 20, UINT32_MAX);
    for (uint32_t i = 512; i < 1024; i++) get(1, i, &value);
    delete_range(1, 512, 527);
    delete_range(1, 768, 783);
    delete_range(0, 0, KEYS);
    for (uint32_t i = 512; i < 1024; i++) hits += get(1, i, &value);
    ck_assert_uint_eq(hits, 512 - 2 * 16);
    row_cache_destroy(cache);
}
END_TEST

UNIT_MAIN("row cache", it_never_says_what_is_no_longer_true, it_follows_changes_while_rows_move,
          hot_rows_outlast_any_number_of_others, deleting_one_collection_keeps_the_others)
