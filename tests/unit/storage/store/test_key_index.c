#include "storage/format/command.h"
#include "storage/format/stored_row.h"
#include "storage/store/key_index.h"
#include "tests/unit/storage/checkpoint/checkpoint_fixture.h"
#include "tests/unit/storage/store/node.h"

/* Counts, tallies and expiry against a model, while rows move from memtables into either kind of checkpoint. */
enum { KEYS = 12000, KEY_BYTES = 8, DEADLINE_MAX = 1000 };

static struct node n;
static struct fixture fixture;
static uint64_t seed, applied;
static struct {
    bool is_stored, is_placeholder, is_reported;
    uint64_t deadline, fields_deadline, bytes;
} model[KEYS];

static struct kv_slice key_of(uint32_t i, uint8_t memory[KEY_BYTES])
{
    be32_put(memory, 1);
    be32_put(memory + 4, i);
    return kv_slice(memory, KEY_BYTES);
}

static uint32_t draw(uint32_t below)
{
    return (uint32_t)(kv_random_next(&seed) % below);
}

static void apply(struct store_op op)
{
    applied++;
    store_apply(n.store, 0, applied, 1, applied, &op, 1);
}

static void put(uint32_t i, uint64_t deadline, bool is_placeholder)
{
    uint8_t key[KEY_BYTES], value[VALUE_HEADER_BYTES + 40] = {0};
    struct value v = {.type = VALUE_STRING,
                      .flags = is_placeholder ? VALUE_FLAG_PLACEHOLDER : 0,
                      .expire_ms = deadline,
                      .payload = kv_slice(value + VALUE_HEADER_BYTES, draw(40))};
    bool is_hash = !is_placeholder && v.payload.size >= VALUE_TRAILER_BYTES && draw(2) == 0;
    model[i].fields_deadline = is_hash ? 1 + draw(DEADLINE_MAX) : 0;
    if (is_hash) {
        v.type = VALUE_HASH;
        v.flags = VALUE_FLAG_FIELD_DEADLINES;
        value_trailer_write((struct value_trailer){.first_ms = model[i].fields_deadline},
                            value + VALUE_HEADER_BYTES + v.payload.size - VALUE_TRAILER_BYTES);
    }
    value_header_write(key_of(i, key), &v, value);
    struct store_row row = {.key = key_of(i, key), .value = kv_slice(value, VALUE_HEADER_BYTES + v.payload.size)};
    apply((struct store_op){.kind = STORE_PUT, .row = row});
    model[i].is_stored = true;
    model[i].is_placeholder = is_placeholder;
    model[i].deadline = deadline;
    model[i].bytes = KEY_BYTES + row.value.size;
}

static void del(uint32_t i)
{
    uint8_t key[KEY_BYTES];
    apply((struct store_op){.kind = STORE_DELETE, .row.key = key_of(i, key)});
    model[i].is_stored = false;
}

static void churn(uint32_t count)
{
    for (; count > 0; count--) {
        uint32_t what = draw(10000), i = draw(KEYS);
        uint8_t from[KEY_BYTES], to[KEY_BYTES];
        if (what < 8000) put(i, what < 3000 ? 1 + draw(DEADLINE_MAX) : 0, what < 100);
        else if (what < 9998) del(i);
        if (what < 9998) continue;
        uint32_t end = i + 1 + draw(2000);
        apply((struct store_op){.kind = STORE_DELETE_RANGE, .range = {key_of(i, from), key_of(end, to)}});
        for (; i < end && i < KEYS; i++) model[i].is_stored = false;
    }
}

static struct store_tally model_tally(uint32_t from, uint32_t to, uint64_t clock_ms)
{
    struct store_tally t = {0};
    for (uint32_t i = from; i < to; i++) {
        if (!model[i].is_stored) continue;
        bool is_live = !model[i].is_placeholder && (model[i].deadline == 0 || model[i].deadline > clock_ms);
        t.keys += is_live;
        t.expiring += is_live && model[i].deadline != 0;
        t.bytes += model[i].bytes;
    }
    return t;
}

static void tally_is(struct store_tally got, struct store_tally want)
{
    ck_assert_uint_eq(got.keys, want.keys);
    ck_assert_uint_eq(got.expiring, want.expiring);
    ck_assert_uint_eq(got.bytes, want.bytes);
}

static void counted(struct store_count *c, enum kv_err err)
{
    ck_assert_int_eq(err, KV_OK);
    c->done = NULL;
}

/* Returns whether the tally alone has answered. */
static bool check_count_at_once(uint64_t clock_ms)
{
    struct store_group g;
    struct descriptor d;
    uint64_t keys;
    ck_assert(store_group_get(n.store, 0, &g));
    ck_assert_int_eq(descriptor_decode(g.descriptor, &d), KV_OK);
    struct kv_range range = {kv_key_slice(&d.from), kv_key_slice(&d.to)};
    bool has_answered = store_count_at_once(n.store, 0, range, clock_ms, &keys);
    if (has_answered) ck_assert_uint_eq(keys, model_tally(0, KEYS, clock_ms).keys);
    return has_answered;
}

static void check_count(uint32_t from, uint32_t to, uint64_t clock_ms)
{
    uint8_t first[KEY_BYTES], end[KEY_BYTES];
    struct store_tally sum = {0};
    bool is_undecided = false;
    struct row_key at;
    row_key_set(&at, key_of(from, first));
    while (at.size > 0) {
        struct store_count c = {counted, {row_key_slice(&at), key_of(to, end)}, clock_ms, .wall_ms = clock_ms + 1};
        ck_assert_int_eq(store_count(n.store, &c), KV_OK);
        while (c.done != NULL) ck_assert(node_step(&n));
        sum = (struct store_tally){sum.keys + c.live.keys, sum.expiring + c.live.expiring, sum.bytes + c.live.bytes};
        is_undecided |= c.is_undecided;
        at = c.next;
    }
    tally_is(sum, model_tally(from, to, clock_ms));
    ck_assert_int_eq(is_undecided, model_tally(from, to, clock_ms + 1).keys != sum.keys);
}

static void upkeep(uint32_t ticks)
{
    for (; ticks > 0; ticks--) {
        n.now_ns += 500000000;
        store_upkeep(n.store);
        node_settle(&n);
    }
}

static void report(void *context, struct kv_slice *keys, uint32_t count)
{
    (void)context;
    for (uint32_t i = 0; i < count; i++) model[be32_get(keys[i].data + 4)].is_reported = true;
}

/* Removes most of what is due; the rest has to be reported again. */
static void check_expiry(uint64_t now_ms)
{
    for (uint32_t i = 0; i < KEYS; i++) model[i].is_reported = false;
    for (int page = 0; page < 12; page++) {
        n.now_ns += 200000000;
        store_find_expired(n.store, now_ms, report, NULL);
        while (node_step(&n)) continue;
    }
    for (uint32_t i = 0; i < KEYS; i++) {
        uint64_t remove_ms = model[i].deadline + (model[i].is_placeholder ? STORE_PLACEHOLDER_MS : 0);
        bool is_due = (model[i].deadline != 0 && remove_ms <= now_ms) ||
                      (model[i].fields_deadline != 0 && model[i].fields_deadline <= now_ms);
        ck_assert_int_eq(model[i].is_reported, model[i].is_stored && is_due);
        if (model[i].is_reported && draw(200) > 0) del(i);
    }
}

static void checkpoint(void)
{
    store_checkpoint(n.store, NULL);
    node_settle(&n);
}

static void begin(int kind)
{
    memset(model, 0, sizeof model);
    fixture = (struct fixture){0};
    seed = 7;
    applied = 0;
    node_init(&n, 1);
    fixture_open(&fixture, kind, 1 << 30);
    n.options.checkpoint = fixture.c;
    n.options.memtable_bytes_max = 64 << 20;
    ck_assert_int_eq(node_open(&n), KV_OK);
    ck_assert_int_eq(node_create_group(&n, 0, 1), KV_OK);
    node_settle(&n);
}

static void end(void)
{
    ck_assert_int_eq(n.poisoned, KV_OK);
    node_free(&n);
    fixture_free(&fixture);
}

static uint64_t index_rows(void)
{
    struct checkpoint_view *view;
    ck_assert_int_eq(fixture.c->ops->view_open(fixture.c, &view), KV_OK);
    uint64_t rows = fixture.c->ops->rows(view, STORE_INDEX);
    fixture.c->ops->view_close(view);
    return rows;
}

/* No recount runs here. Writes that follow the cut stay on top of the correction. */
START_TEST(a_checkpoint_corrects_an_estimate)
{
    begin(LMDB);
    store_format_raise(n.store, STORE_INDEX_FORMAT, NULL);
    upkeep(3);
    for (uint32_t round = 0; round < 4; round++) {
        for (uint32_t i = 0; i < 2 * KEYS; i++) put(draw(round == 0 ? 300 : KEYS), draw(2) * 500, false);
        ck_assert_uint_ne(store_tally(n.store, 0).bytes, model_tally(0, KEYS, 0).bytes);
        n.now_ns += 1000000000;
        store_checkpoint(n.store, NULL);
        store_flush(n.store, false);
        store_upkeep(n.store);
        for (uint32_t i = 0; i < 100; i++) del(draw(KEYS));
        node_settle(&n);
        tally_is(store_tally(n.store, 0), model_tally(0, KEYS, 0));
    }
    end();
}
END_TEST

static void follows_the_model(int kind)
{
    begin(kind);
    churn(KEYS);
    checkpoint();
    upkeep(2);
    check_count(0, KEYS, 300);
    ck_assert_msg(index_rows() == 0, "an earlier release could still open this checkpoint, and not keep the index");
    store_format_raise(n.store, STORE_INDEX_FORMAT, NULL);
    upkeep(3);
    for (uint32_t round = 0; round < 16; round++) {
        if (round == 5) store_format_raise(n.store, STORED_ROW_FORMAT, NULL); /* old and new forms lie side by side */
        churn(draw(KEYS));
        if (round % 2 == 0) { /* leaves a frozen table */
            store_checkpoint(n.store, NULL);
            store_flush(n.store, false);
            churn(500);
        }
        uint32_t from = draw(KEYS / 2);
        check_count(from, from + 1 + draw(KEYS / 2), draw(DEADLINE_MAX));
        check_count(0, KEYS, draw(DEADLINE_MAX));
        check_expiry(50 * (uint64_t)round);
        check_count(0, KEYS, draw(DEADLINE_MAX));
        upkeep(6);
        tally_is(store_tally(n.store, 0), model_tally(0, KEYS, 0));
    }
    check_expiry(STORE_PLACEHOLDER_MS + DEADLINE_MAX);
    for (uint32_t i = 0; i < KEYS; i++) del(i);
    checkpoint();
    ck_assert_uint_eq(index_rows(), 1); /* the watermark */
    end();
}

START_TEST(the_index_follows_the_model_in_memory)
{
    follows_the_model(MEM);
}
END_TEST

START_TEST(the_index_follows_the_model_in_lmdb)
{
    follows_the_model(LMDB);
}
END_TEST

START_TEST(a_tally_is_exact_under_light_load_and_close_under_heavy_load)
{
    begin(MEM);
    upkeep(1);
    for (uint32_t i = 0; i < 3000; i++) put(i % 1000, i % 7, false);
    tally_is(store_tally(n.store, 0), model_tally(0, KEYS, 0));
    for (uint32_t i = 0; i < 5 * KEYS; i++) put(i % KEYS, 0, false);
    ck_assert_uint_gt(store_tally(n.store, 0).keys, KEYS * 9 / 10);
    ck_assert_uint_lt(store_tally(n.store, 0).keys, KEYS * 11 / 10);
    ck_assert_uint_lt(store_tally(n.store, 0).bytes, model_tally(0, KEYS, 0).bytes * 12 / 10);
    end();
}
END_TEST

START_TEST(a_whole_group_is_counted_at_once_unless_in_doubt)
{
    begin(MEM);
    store_format_raise(n.store, STORE_INDEX_FORMAT, NULL);
    upkeep(3);
    for (uint32_t i = 0; i < 1000; i++) put(i, 0, i % 10 == 0);
    ck_assert(check_count_at_once(100));
    for (uint32_t i = 0; i < 2 * KEYS; i++) put(i % KEYS, 0, false);
    ck_assert(!check_count_at_once(100));
    ck_assert(!check_count_at_once(100)); /* the estimate has not changed since, so it is corrected */
    node_settle(&n);
    ck_assert(check_count_at_once(100));
    upkeep(2);
    put(0, 500, false);
    check_expiry(1);
    put(1, 400, false);
    (void)check_count_at_once(399);
    ck_assert(!check_count_at_once(400));
    for (uint32_t round = 0; round < 20; round++) {
        churn(draw(2) == 0 ? 50 : 9000);
        for (uint32_t i = 0; i < 3; i++) {
            (void)check_count_at_once(draw(2) * draw(DEADLINE_MAX));
            churn(draw(3));
            if (draw(2) == 0) node_settle(&n);
        }
        upkeep(draw(2));
    }
    end();
}
END_TEST

START_TEST(an_index_is_built_in_steps_beside_writes)
{
    begin(LMDB);
    for (bool is_complete = false; !is_complete;) {
        struct indexer x;
        churn(2000);
        checkpoint();
        ck_assert_int_eq(indexer_begin(&x, fixture.c), KV_OK);
        ck_assert_int_eq(indexer_build(&x, 900), KV_OK);
        ck_assert_int_eq(indexer_commit(&x), KV_OK);
        is_complete = x.is_complete;
    }
    checkpoint();
    check_count(0, KEYS, 500);
    check_expiry(500);
    end();
}
END_TEST

START_TEST(a_damaged_block_is_not_believed_and_is_built_again)
{
    begin(LMDB);
    store_format_raise(n.store, STORE_INDEX_FORMAT, NULL);
    upkeep(3);
    for (uint32_t i = 0; i < KEYS; i++) put(i, i % 5, false);
    checkpoint();
    struct checkpoint *c = fixture.c;
    struct store_row row;
    struct row_key key;
    uint8_t rotten[ROW_CHECKSUM_BYTES + 24] = {0};
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    ck_assert_int_eq(c->ops->find(c, STORE_INDEX, kv_str("b"), CHECKPOINT_AFTER, &row), KV_OK);
    row_key_set(&key, row.key);
    row = (struct store_row){STORE_INDEX, .key = row_key_slice(&key), .value = {rotten, sizeof rotten}};
    ck_assert_int_eq(c->ops->put(c, &row), KV_OK);
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
    check_count(0, KEYS, 2);
    churn(KEYS);
    checkpoint();
    upkeep(3);
    check_count(0, KEYS, 2);
    check_expiry(500);
    end();
}
END_TEST

/* By a reader, and by a writer. */
START_TEST(a_damaged_run_of_deadlines_is_built_again)
{
    for (int is_written = 0; is_written < 2; is_written++) {
        begin(LMDB);
        store_format_raise(n.store, STORED_ROW_FORMAT, NULL);
        upkeep(3);
        for (uint32_t i = 0; i < KEYS; i++) put(i, 1 + i % 500, false);
        checkpoint();
        ck_assert_uint_lt(index_rows(), KEYS / 10);
        struct checkpoint *c = fixture.c;
        struct store_row row;
        struct row_key key, value;
        ck_assert_int_eq(c->ops->begin(c), KV_OK);
        ck_assert_int_eq(c->ops->find(c, STORE_INDEX, kv_str("d"), CHECKPOINT_AFTER, &row), KV_OK);
        row_key_set(&key, row.key);
        row_key_set(&value, row.value);
        value.bytes[value.size - 1] ^= 1;
        row = (struct store_row){STORE_INDEX, .key = row_key_slice(&key), .value = row_key_slice(&value)};
        ck_assert_int_eq(c->ops->put(c, &row), KV_OK);
        ck_assert_int_eq(c->ops->commit(c), KV_OK);
        check_count(0, KEYS, 2);
        for (uint32_t i = 0; i < KEYS && is_written; i += 500) del(i);
        checkpoint();
        store_find_expired(n.store, 100, report, NULL);
        node_settle(&n);
        upkeep(3);
        check_expiry(100);
        end();
    }
}
END_TEST

UNIT_MAIN("key index", a_damaged_run_of_deadlines_is_built_again, a_checkpoint_corrects_an_estimate,
          the_index_follows_the_model_in_memory, the_index_follows_the_model_in_lmdb,
          a_tally_is_exact_under_light_load_and_close_under_heavy_load, an_index_is_built_in_steps_beside_writes,
          a_whole_group_is_counted_at_once_unless_in_doubt, a_damaged_block_is_not_believed_and_is_built_again)
