#include "storage/store/store_cold.h"
#include "tests/unit/storage/stingy.h"
#include "tests/unit/unit.h"

/* Point reads and the filter of collections against a model, while checkpoints succeed and fail, and the power goes. */
enum { KEYS = 3000, KEY_BYTES = 8 };

static struct node n;
static struct stingy stingy;
static uint64_t applied, checkpoint_gets;
static struct row {
    enum value_type type; /* 0: there is none */
    uint64_t index;
} model[KEYS];

static uint32_t draw(uint32_t below)
{
    return (uint32_t)(kv_random_next(&n.seed) % below);
}

static struct kv_slice key_of(uint32_t i, uint8_t memory[KEY_BYTES])
{
    be32_put(memory, 1);
    be32_put(memory + 4, i);
    return kv_slice(memory, KEY_BYTES);
}

static enum kv_err get_counted(struct checkpoint_view *v, enum store_class class, struct kv_slice key,
                               struct kv_slice sub, struct kv_slice *value)
{
    checkpoint_gets += class == STORE_DATA;
    return stingy.inner->ops->get(v, class, key, sub, value);
}

static void apply(struct store_op op)
{
    applied++;
    store_apply(n.store, 0, applied, 1, applied, &op, 1);
}

static void put(uint32_t i, enum value_type type)
{
    uint8_t key[KEY_BYTES], value[VALUE_HEADER_BYTES + 40] = {0};
    struct value v = {.type = type, .version_index = applied, .payload = {value + VALUE_HEADER_BYTES, draw(40)}};
    value_header_write(key_of(i, key), &v, value);
    model[i] = (struct row){type, applied};
    apply((struct store_op){.row = {.key = key_of(i, key), .value = {value, VALUE_HEADER_BYTES + v.payload.size}}});
}

static void begin(uint64_t seed, uint64_t cache_bytes)
{
    uint8_t key[KEY_BYTES], element[ROW_CHECKSUM_BYTES];
    memset(model, 0, sizeof model);
    applied = 0;
    node_init(&n, seed);
    n.options.memtable_bytes_max = 64 << 20;
    n.options.cache_bytes_max = cache_bytes;
    stingy_wrap(&stingy, &n);
    stingy.ops.get = get_counted;
    ck_assert_int_eq(node_open(&n), KV_OK);
    ck_assert_int_eq(node_create_group(&n, 0, 1), KV_OK);
    node_settle(&n);
    row_seal(key_of(0, key), element, sizeof element);
    apply((struct store_op){.row = {STORE_ELEMENTS, .key = key_of(0, key), .value = {element, sizeof element}}});
}

/* True: the filter has ruled a collection out. */
static bool check(uint32_t i)
{
    uint8_t key[KEY_BYTES];
    struct kv_slice row;
    struct value v = {0};
    bool is_ruled_out = !store_may_have_elements(n.store, key_of(i, key));
    if (store_get(n.store, STORE_DATA, key_of(i, key), kv_slice(NULL, 0), &row) == KV_OK)
        ck_assert_int_eq(value_read(key_of(i, key), row, &v), KV_OK);
    if (v.type != model[i].type || v.version_index != model[i].index) ck_abort_msg("key %u is stale", i);
    if (is_ruled_out && v.type > VALUE_STRING) ck_abort_msg("the filter lacks collection %u", i);
    return is_ruled_out;
}

static void checkpoint(void)
{
    stingy.commit_err = KV_OK;
    for (int i = 0; i < 2; i++) { /* one that is under way was cut before */
        n.now_ns += 2000000000;
        store_checkpoint(n.store, NULL);
        node_settle(&n);
    }
}

static void restart(void)
{
    checkpoint();
    node_crash(&n, DISK_MEM_POWER_LOSS);
    node_stop(&n);
    disk_mem_restart(n.disk);
    ck_assert_int_eq(node_open(&n), KV_OK);
}

static void write_any(uint32_t i)
{
    uint8_t from[KEY_BYTES], to[KEY_BYTES];
    uint32_t what = draw(100), end = i + 1 + (what == 0 ? draw(50) : 0);
    if (what >= 20) {
        put(i, what < 30 ? VALUE_HASH : VALUE_STRING);
        return;
    }
    if (what == 0) apply((struct store_op){.kind = STORE_DELETE_RANGE, .range = {key_of(i, from), key_of(end, to)}});
    else apply((struct store_op){.kind = STORE_DELETE, .row.key = key_of(i, from)});
    for (; i < end && i < KEYS; i++) model[i] = (struct row){0};
}

START_TEST(reads_and_the_filter_follow_the_model)
{
    for (uint64_t seed = 0; seed < 4; seed++) {
        uint32_t ruled_out = 0, hits = 0;
        struct store_stats stats;
        begin(seed, UINT64_C(8192) << (seed == 3 ? 10 : 2 * seed));
        for (uint32_t step = 0; step < 4000; step++) {
            for (uint32_t k = draw(6); k > 0; k--) write_any(draw(draw(2) ? 60 : KEYS));
            for (uint32_t k = 0; k < 10; k++) ruled_out += check(draw(draw(2) ? 60 : KEYS));
            if (draw(10) == 0) store_checkpoint(n.store, NULL);
            if (draw(100) == 0) stingy.commit_err = draw(3) == 0 ? KV_NO_SPACE : KV_OK;
            store_stats(n.store, &stats);
            hits += stats.cache_hits > 0;
            ck_assert_uint_le(stats.cache_bytes, n.options.cache_bytes_max);
            if (draw(500) == 0) restart();
            n.now_ns += 200000000;
            store_upkeep(n.store);
            store_flush(n.store, false);
            for (uint32_t k = draw(6); k > 0; k--) node_step(&n);
        }
        ck_assert_uint_gt(ruled_out, 10000);
        ck_assert_uint_gt(hits, 2000);
        node_free(&n);
    }
}
END_TEST

START_TEST(the_filter_is_built_once_it_is_asked)
{
    uint32_t ruled_out = 0;
    begin(1, 1 << 20);
    for (uint32_t i = 0; i < KEYS; i++) put(i, i % 3 == 0 ? VALUE_SET : VALUE_STRING);
    restart();
    store_upkeep(n.store);
    node_settle(&n);
    ck_assert(!check(1));
    store_upkeep(n.store);
    node_settle(&n);
    for (uint32_t i = 0; i < KEYS; i++) ruled_out += check(i);
    ck_assert_uint_gt(ruled_out, KEYS / 3 * 2 - KEYS / 50);
    node_free(&n);
}
END_TEST

START_TEST(writes_to_a_cold_store_read_nothing)
{
    begin(1, 1 << 20);
    for (uint32_t i = 0; i < KEYS; i++) put(i, VALUE_STRING);
    restart();
    checkpoint_mem_chill(n.checkpoint, 1);
    for (uint32_t i = 0; i < 100; i++) put(i, VALUE_STRING);
    ck_assert(store_is_cold(n.store));
    checkpoint_gets = 0;
    for (uint32_t i = 100; i < KEYS; i++) put(i, VALUE_STRING);
    ck_assert_uint_eq(checkpoint_gets, 0);
    node_free(&n);
}
END_TEST

static void ticks(uint32_t count, uint64_t each_ns)
{
    for (uint32_t i = 0; i < count; i++) {
        n.now_ns += each_ns;
        store_upkeep(n.store);
        node_settle(&n);
    }
}

static uint64_t gets_to_check(uint32_t from, uint32_t to)
{
    checkpoint_gets = 0;
    for (uint32_t i = from; i < to; i++) check(i);
    return checkpoint_gets;
}

/* The store is never idle here, and the next checkpoint is cut as soon as one ends. */
START_TEST(checkpoints_fill_the_cache)
{
    uint8_t from[KEY_BYTES], to[KEY_BYTES];
    begin(1, 1 << 20);
    ticks(1, 1000);
    for (uint32_t i = 0; i < KEYS; i++) put(i, VALUE_STRING);
    store_checkpoint(n.store, NULL);
    store_flush(n.store, false);
    for (uint32_t i = 0; i < 100; i++) put(i, VALUE_STRING);
    apply((struct store_op){.kind = STORE_DELETE_RANGE, .range = {key_of(100, from), key_of(200, to)}});
    memset(&model[100], 0, 100 * sizeof *model);
    for (int tick = 0; tick < 20; tick++) store_upkeep(n.store);
    checkpoint();
    ck_assert_uint_lt(gets_to_check(200, KEYS), KEYS / 100);
    (void)gets_to_check(0, 200);
    node_free(&n);
}
END_TEST

static uint64_t state_bytes, file_bytes;
static uint64_t state_bytes_told(struct checkpoint_view *)
{
    return state_bytes;
}

static uint64_t file_bytes_told(const struct checkpoint *)
{
    return file_bytes;
}

START_TEST(a_resize_keeps_the_cached_rows)
{
    begin(1, 512 << 20);
    stingy.ops.bytes_used = state_bytes_told;
    state_bytes = 0;
    for (uint32_t i = 0; i < KEYS; i++) put(i, VALUE_STRING);
    restart();
    for (uint32_t i = 0; i < KEYS; i++) {
        check(i);
        store_flush(n.store, false);
    }
    ticks(20, 1000);
    for (uint32_t round = 0; round < 2; round++) {
        state_bytes = round == 0 ? 10 << 20 : 0;
        put(0, VALUE_STRING);
        checkpoint();
        ck_assert_uint_lt(gets_to_check(0, KEYS), KEYS / 100);
        ticks(100, 1000);
        ck_assert_uint_lt(gets_to_check(0, KEYS), KEYS / 100);
    }
    node_free(&n);
}
END_TEST

START_TEST(a_start_warms_the_cache_while_rows_change)
{
    for (uint64_t seed = 0; seed < 10; seed++) {
        begin(seed, 1 << 20);
        for (uint32_t i = 0; i < KEYS; i++) put(i, VALUE_STRING);
        restart();
        for (uint32_t turn = 0; turn < 30 && seed > 0; turn++) {
            for (uint32_t i = 0; i < 40; i++) put(draw(KEYS), VALUE_STRING);
            if (draw(3) == 0) store_checkpoint(n.store, NULL);
            if (draw(3) == 0) store_upkeep(n.store);
            store_flush(n.store, false);
            for (uint32_t k = draw(4); k > 0; k--) node_step(&n);
        }
        ticks(30, 1000);
        ck_assert_uint_lt(gets_to_check(0, KEYS), seed == 0 ? KEYS / 100 : KEYS / 3);
        node_free(&n);
    }
}
END_TEST

static bool is_on_loop;
static enum kv_err next_off_loop(struct checkpoint_cursor *cursor, struct store_row *row)
{
    ck_assert(!is_on_loop);
    return stingy.inner->ops->next(cursor, row);
}

START_TEST(a_cold_store_warms_itself_off_the_loop)
{
    uint8_t from[KEY_BYTES], to[KEY_BYTES];
    begin(1, 1 << 20);
    for (uint32_t i = 0; i < KEYS; i++) put(i, VALUE_STRING);
    restart();
    ticks(30, 1000);
    apply((struct store_op){.kind = STORE_DELETE_RANGE, .range = {key_of(KEYS, from), key_of(KEYS + 1, to)}});
    checkpoint(); /* the range has emptied the cache */
    ticks(5, 1000);
    checkpoint_mem_chill(n.checkpoint, 1);
    ck_assert_uint_eq(gets_to_check(0, 100), 100);
    ck_assert(store_is_cold(n.store));
    stingy.ops.next = next_off_loop;
    for (int tick = 0; tick < 30; tick++) {
        is_on_loop = true;
        store_upkeep(n.store);
        store_flush(n.store, false);
        is_on_loop = false;
        node_settle(&n);
    }
    ck_assert_uint_lt(gets_to_check(0, KEYS), KEYS / 100);
    node_free(&n);
}
END_TEST

START_TEST(a_pause_in_writes_is_no_reason_to_compact)
{
    const uint64_t second = 1000000000;
    for (int shrinks = 0; shrinks <= 1; shrinks++) {
        begin(1, 1 << 20);
        stingy.ops.bytes_used = state_bytes_told;
        stingy.ops.bytes = file_bytes_told;
        file_bytes = 4700ull << 20;
        state_bytes = (shrinks ? 4000ull : 1400ull) << 20;
        checkpoint();
        ticks(1, second);
        state_bytes = 1400ull << 20;
        checkpoint();
        ticks(60, second);
        ck_assert(store_wants_compaction(n.store) == shrinks);
        ticks(61, 60 * second);
        ck_assert(store_wants_compaction(n.store));
        node_free(&n);
    }
}
END_TEST

START_TEST(misses_make_the_cache_take_all_rows)
{
    begin(1, 16 << 20);
    for (uint32_t i = 0; i < KEYS; i++) put(i, VALUE_STRING);
    restart();
    ticks(5, 1000);
    for (uint32_t i = 0; i < 300; i++) write_any(draw(KEYS));
    checkpoint_gets = 0;
    for (uint32_t i = 0; i < KEYS; i += 20) check(i);
    ck_assert_uint_gt(checkpoint_gets, 100); /* nothing was read ahead without a reason */
    ticks(1, 1000);
    for (uint32_t i = 0; i < 300; i++) put(draw(KEYS), VALUE_HASH);
    ticks(10, 1000);
    checkpoint_gets = 0;
    for (uint32_t i = 0; i < KEYS; i++) check(i);
    ck_assert_uint_eq(checkpoint_gets, 0);
    checkpoint();
    for (uint32_t i = 0; i < KEYS; i++) check(i);
    node_free(&n);
}
END_TEST

/* After the first burst, 1 in 64 is looked up, and at a low rate all are again. */
START_TEST(a_flood_of_writes_is_only_sampled)
{
    uint8_t key[KEY_BYTES];
    begin(1, 1 << 20);
    uint32_t next = KEYS;
    const struct {
        uint32_t writes, gets_min, gets_max; /* each millisecond; in all of 50 */
    } phases[] = {{200, 8192, 10000}, {200, 50, 300}, {10, 480, 500}};
    for (size_t p = 0; p < sizeof phases / sizeof *phases; p++) {
        checkpoint_gets = 0;
        for (uint32_t ms = 0; ms < 50; ms++) {
            ticks(1, 1000000);
            for (uint32_t i = 0; i < phases[p].writes; i++)
                apply((struct store_op){.kind = STORE_DELETE, .row.key = key_of(next++, key)});
        }
        ck_assert_uint_ge(checkpoint_gets, phases[p].gets_min);
        ck_assert_uint_le(checkpoint_gets, phases[p].gets_max);
    }
    node_free(&n);
}
END_TEST

static uint64_t spare;
static uint64_t spare_bytes(void)
{
    return spare;
}

static uint64_t cache_bytes_after_reads(void)
{
    struct store_stats stats;
    for (uint32_t i = 0; i < KEYS; i++) {
        check(i);
        store_flush(n.store, false);
    }
    store_stats(n.store, &stats);
    return stats.cache_bytes;
}

START_TEST(the_cache_borrows_spare_memory_and_gives_it_back)
{
    enum { OWN = 64 << 10 };
    const uint64_t second = 1000000000;
    begin(1, OWN);
    for (uint32_t i = 0; i < KEYS; i++) put(i, VALUE_STRING);
    n.options.spare_bytes = spare_bytes;
    spare = 1 << 30;
    restart();
    ticks(2, second);
    ck_assert_uint_le(cache_bytes_after_reads(), OWN);
    n.options.may_borrow = true;
    restart();
    ticks(2, second);
    ck_assert_uint_gt(cache_bytes_after_reads(), 2 * OWN);
    spare = 0;
    ticks(1, second);
    ck_assert_uint_le(cache_bytes_after_reads(), OWN);
    spare = 1 << 30;
    ticks(5, second);
    ck_assert_uint_le(cache_bytes_after_reads(), OWN);
    ticks(6, 10 * second);
    ck_assert_uint_gt(cache_bytes_after_reads(), 2 * OWN);
    node_free(&n);
}
END_TEST

static uint64_t file_read_bytes;
static bool read_file_counted(struct checkpoint_view *v, uint64_t offset, uint64_t bytes, uint64_t file_bytes_max)
{
    enum { FILE_BYTES = 5 << 20 };
    (void)v;
    if (FILE_BYTES > file_bytes_max) return false;
    ck_assert_uint_eq(offset, file_read_bytes);
    file_read_bytes += bytes;
    return file_read_bytes < FILE_BYTES;
}

START_TEST(a_cold_store_reads_its_file_once_if_it_fits)
{
    for (spare = 4 << 20; spare <= 8 << 20; spare *= 2) {
        begin(1, 1 << 20);
        stingy.ops.read_file_ahead = read_file_counted;
        n.options.spare_bytes = spare_bytes;
        for (uint32_t i = 0; i < KEYS; i++) put(i, VALUE_STRING);
        restart();
        store_flush(n.store, false);
        node_settle(&n);
        ck_assert_uint_eq(file_read_bytes, 0);
        checkpoint_mem_chill(n.checkpoint, 1);
        for (uint32_t i = 0; i < 200; i++) {
            check(i);
            store_flush(n.store, false);
            node_settle(&n);
        }
        ck_assert(store_is_cold(n.store));
        ck_assert_uint_eq(file_read_bytes, spare == 4 << 20 ? 0 : 5 << 20);
        node_free(&n);
    }
}
END_TEST

static void warmed(struct store_warm *w)
{
    w->done = NULL;
}

static void kept_back(struct disk_request *q, enum kv_err err)
{
    (void)q;
    ck_assert_int_eq(err, KV_OK);
}

/* Runs the fetch of a row, and keeps back its completion. */
static struct disk_request *fetch(uint32_t i, struct store_warm *w)
{
    uint8_t key[KEY_BYTES];
    struct node_queue *queue = &n.queues[DISK_MEM_WORK];
    *w = (struct store_warm){.done = warmed};
    store_warm_row(n.store, w, &(struct store_row){.key = key_of(i, key)});
    store_flush(n.store, false);
    ck_assert_uint_eq(queue->count, 1);
    struct disk_request *q = queue->requests[0], before = *q;
    q->done = kept_back;
    ck_assert(node_complete(&n, DISK_MEM_WORK));
    q->done = before.done;
    return q;
}

START_TEST(a_fetched_row_is_cached_unless_it_has_changed)
{
    struct store_warm w;
    begin(1, 1 << 20);
    for (uint32_t i = 0; i < 3; i++) put(i, VALUE_STRING);
    checkpoint();
    for (uint32_t i = 0; i < 3; i++) {
        struct disk_request *q = fetch(i, &w);
        if (i > 0) put(i, VALUE_STRING);
        if (i > 1) store_checkpoint(n.store, NULL);
        for (int turn = 0; turn < 10; turn++) {
            store_flush(n.store, false);
            node_step(&n);
        }
        q->done(q, KV_OK);
        ck_assert(w.done == NULL);
        checkpoint_gets = 0;
        check(i);
        ck_assert_uint_eq(checkpoint_gets, i == 2);
    }
    node_free(&n);
}
END_TEST

START_TEST(a_cold_store_gets_warm_when_its_cache_answers_all_reads)
{
    constexpr uint32_t ROWS = 200;
    constexpr uint32_t HITS_MAX = 600000;
    uint8_t key[KEY_BYTES];
    struct store_warm w = {.done = warmed};
    begin(1, 1 << 20);
    for (uint32_t i = 0; i < ROWS; i++) put(i, VALUE_STRING);
    checkpoint();
    checkpoint_mem_chill(n.checkpoint, 1);
    for (uint32_t i = 0; i < ROWS; i++) check(i);
    ck_assert(store_is_cold(n.store));
    for (uint32_t i = 0; i < HITS_MAX && store_is_cold(n.store); i++)
        store_warm_row(n.store, &w, &(struct store_row){.key = key_of(i % ROWS, key)});
    ck_assert_uint_eq(w.pending, 0);
    ck_assert(!store_is_cold(n.store));
    node_free(&n);
}
END_TEST

START_TEST(rows_that_are_fetched_ahead_are_bounded_and_current)
{
    static uint8_t memory[KEYS][KEY_BYTES];
    static struct kv_slice keys[KEYS];
    begin(1, 16 << 20);
    for (uint32_t i = 0; i < KEYS; i++) {
        put(i, VALUE_STRING);
        keys[i] = key_of(i, memory[i]);
    }
    checkpoint();
    store_warm_ahead(n.store, keys, KEYS);
    put(1, VALUE_STRING);
    checkpoint_gets = 0;
    node_settle(&n);
    ck_assert_uint_eq(checkpoint_gets, STORE_AHEAD_WAITING_MAX);
    checkpoint_gets = 0;
    /* The cache of so small a store takes about 850 rows in one turn. */
    for (uint32_t i = 0; i < STORE_AHEAD_WAITING_MAX / 2; i++) check(i);
    ck_assert_uint_eq(checkpoint_gets, 1); /* The first row was left out. */
    for (uint32_t i = 0; i < KEYS; i++) check(i);
    node_free(&n);
}
END_TEST

static uint32_t keys_read_ahead;
static void read_ahead_counted(struct checkpoint_view *, const struct checkpoint_ahead *rows)
{
    for (uint32_t i = 1; i < rows->key_count; i++) ck_assert_int_lt(kv_slice_cmp(rows->keys[i - 1], rows->keys[i]), 0);
    keys_read_ahead += rows->key_count;
}

/* The rows make 16 batches at once, and smaller ones later. */
START_TEST(a_batch_of_cold_rows_is_read_ahead_after_its_first_fault)
{
    constexpr uint32_t ROWS = 256;
    for (uint64_t reads_per_fault = 0; reads_per_fault <= 1; reads_per_fault++) {
        uint8_t key[KEY_BYTES];
        struct store_warm w = {.done = warmed};
        begin(1, 1 << 20);
        for (uint32_t i = 0; i < ROWS; i++) put(i, VALUE_STRING);
        checkpoint();
        stingy.ops.read_ahead = read_ahead_counted;
        keys_read_ahead = 0;
        checkpoint_mem_chill(n.checkpoint, reads_per_fault);
        for (uint32_t i = ROWS; i-- > 0;) store_warm_row(n.store, &w, &(struct store_row){.key = key_of(i, key)});
        node_settle(&n);
        ck_assert(w.done == nullptr);
        if (reads_per_fault == 0) ck_assert_uint_eq(keys_read_ahead, 0);
        else ck_assert_uint_ge(keys_read_ahead, ROWS / 2);
        checkpoint_gets = 0;
        for (uint32_t i = 0; i < ROWS; i++) check(i);
        ck_assert_uint_eq(checkpoint_gets, 0);
        node_free(&n);
    }
}
END_TEST

/* Groups are removed and created again here, and every class has rows. */
START_TEST(reads_follow_a_busy_node)
{
    node_init(&n, 5);
    ck_assert_int_eq(node_open(&n), KV_OK);
    for (uint32_t g = 0; g < NODE_GROUPS; g++) ck_assert_int_eq(node_create_group(&n, g, 1), KV_OK);
    node_settle(&n);
    for (int turn = 0; turn < 300; turn++) {
        node_turn(&n);
        node_check_points(&n);
    }
    node_free(&n);
}
END_TEST

UNIT_MAIN("store get", reads_and_the_filter_follow_the_model, the_filter_is_built_once_it_is_asked,
          writes_to_a_cold_store_read_nothing, a_fetched_row_is_cached_unless_it_has_changed,
          misses_make_the_cache_take_all_rows, the_cache_borrows_spare_memory_and_gives_it_back,
          a_cold_store_reads_its_file_once_if_it_fits, checkpoints_fill_the_cache, a_resize_keeps_the_cached_rows,
          a_start_warms_the_cache_while_rows_change, a_cold_store_warms_itself_off_the_loop,
          a_pause_in_writes_is_no_reason_to_compact, a_flood_of_writes_is_only_sampled, reads_follow_a_busy_node,
          a_cold_store_gets_warm_when_its_cache_answers_all_reads, rows_that_are_fetched_ahead_are_bounded_and_current,
          a_batch_of_cold_rows_is_read_ahead_after_its_first_fault)
