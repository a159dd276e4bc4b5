/* The sort of records, and the sort of an entry's changes that rests on it. */
#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/commands/change_sort.h"
#include "server/commands/exec.h"
#include "server/commands/record_sort.h"
#include "tests/unit/unit.h"

static struct record_key own_key(const void *record)
{
    return *(const struct record_key *)record;
}

static bool is_before(const struct record_key *a, const struct record_key *b)
{
    if (a->number != b->number) return a->number < b->number;
    return kv_slice_eq(a->text, b->text) ? a->tie < b->tie : kv_slice_cmp(a->text, b->text) < 0;
}

/* Texts share a start of up to several thousand bytes, and then differ in a few bytes, of which many are zero. */
START_TEST(records_come_out_in_order_and_whole)
{
    enum { RECORDS_MAX = 700, TEXT_BYTES_MAX = 3000, TAIL_BYTES_MAX = 12 };
    static uint8_t texts[RECORDS_MAX][TEXT_BYTES_MAX + TAIL_BYTES_MAX];
    static struct record_key records[RECORDS_MAX], originals[RECORDS_MAX];
    static const size_t counts[] = {0, 1, 2, 8, 9, 64, 65, RECORDS_MAX}, starts[] = {0, 5, 8, 23, 510, TEXT_BYTES_MAX};
    uint64_t random = 1;
    for (size_t round = 0; round < 2 * 8 * 6; round++) {
        size_t count = counts[round % 8], start = starts[round / 8 % 6];
        for (size_t i = 0; i < count; i++) {
            size_t size = start + kv_random_next(&random) % TAIL_BYTES_MAX;
            memset(texts[i], 0, start);
            for (size_t k = start; k < size; k++) texts[i][k] = kv_random_next(&random) % 3 == 0 ? 0xFF : 0;
            uint64_t number = round < 8 * 6 ? 0 : kv_random_next(&random) % 3 << kv_random_next(&random) % 63;
            records[i] = originals[i] = (struct record_key){number, kv_slice(texts[i], size), count - 1 - i};
        }
        records_sort(records, count, sizeof *records, own_key);
        for (size_t i = 0; i < count; i++) {
            if (i > 0 && !is_before(&records[i - 1], &records[i])) ck_abort_msg("round %zu: disorder at %zu", round, i);
            if (memcmp(&records[i], &originals[count - 1 - records[i].tie], sizeof *records) != 0)
                ck_abort_msg("round %zu: record %zu has changed", round, i);
        }
    }
}
END_TEST

enum { ROWS = 300 };

/* Applies the changes to rows that each hold a number, or 0 if they are deleted. */
static void rows_after(const struct exec *x, uint32_t rows[ROWS])
{
    memset(rows, 0, ROWS * sizeof *rows);
    for (const struct store_op *op = x->ops; op < x->ops + x->op_count; op++) {
        if (op->kind != STORE_DELETE_RANGE)
            rows[be16_get(op->row.key.data)] = op->kind == STORE_PUT ? be32_get(op->row.value.data) : 0;
        else
            for (uint16_t row = be16_get(op->range.from.data); row < be16_get(op->range.to.data); row++) rows[row] = 0;
    }
}

START_TEST(sorted_changes_leave_the_same_rows)
{
    struct kv_buf bytes = {0};
    struct exec x = {.rows = &bytes};
    uint32_t expected[ROWS], found[ROWS], descents = 0;
    uint64_t random = 1;
    for (uint32_t number = 1; number <= 2000; number++) {
        uint8_t key[2], end[2], value[4];
        be16_put(key, (uint16_t)(kv_random_next(&random) % ROWS));
        be16_put(end, ROWS);
        be32_put(value, number);
        struct store_op op = {.kind = number % 5 == 0 ? STORE_DELETE : STORE_PUT, .row.class = STORE_ELEMENTS};
        if (number % 450 == 0) op.kind = STORE_DELETE_RANGE;
        if (op.kind == STORE_DELETE_RANGE) op.range = (struct kv_range){kv_slice(key, 2), kv_slice(end, 2)};
        else op.row.key = kv_slice(key, 2);
        if (op.kind == STORE_PUT) op.row.value = kv_slice(value, 4);
        exec_emit(&x, &op);
    }
    exec_seal(&x);
    rows_after(&x, expected);
    changes_sort(&x);
    exec_seal(&x);
    rows_after(&x, found);
    ck_assert_mem_eq(found, expected, sizeof found);
    for (uint32_t i = 1; i < x.op_count; i++) descents += kv_slice_cmp(x.ops[i - 1].row.key, x.ops[i].row.key) > 0;
    ck_assert_uint_eq(descents, 2000 / 450);
    exec_free(&x);
    kv_buf_free(&bytes);
}
END_TEST

UNIT_MAIN("record_sort", records_come_out_in_order_and_whole, sorted_changes_leave_the_same_rows)
