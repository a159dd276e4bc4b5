/* An overlay over another one, against a plain array. */
#include "client/base/hash.h"
#include "server/commands/txn/overlay.h"
#include "tests/unit/unit.h"

enum { KEYS = 40, PAGE_ROWS = 8 };

static uint64_t random_state = 1;
static uint32_t cut_count;
static uint8_t names[KEYS + 1][2];
static uint8_t model[KEYS]; /* the value of each key; 0: absent */

static uint32_t below(uint32_t n)
{
    return (uint32_t)(kv_random_next(&random_state) % n);
}

/* Every second key is its predecessor plus a zero byte: nothing sorts between the two. */
static struct kv_slice key_of(uint32_t i)
{
    names[i][0] = (uint8_t)(1 + i / 2);
    return kv_slice(names[i], 1 + i % 2);
}

static void change(struct overlay *o)
{
    uint32_t first = below(KEYS), end = first + 1, kind = below(10);
    uint8_t value = kind < 7 ? (uint8_t)(1 + below(255)) : 0;
    struct store_op op = {.kind = value != 0 ? STORE_PUT : STORE_DELETE, .row.class = STORE_ELEMENTS};
    if (kind == 9) {
        end += below(KEYS - first < 8 ? KEYS - first : 8);
        op.kind = STORE_DELETE_RANGE;
        op.range = (struct kv_range){key_of(first), key_of(end)};
    } else {
        op.row.key = key_of(first);
        op.row.value = kv_slice(&value, value != 0);
    }
    ck_assert_ptr_nonnull(overlay_apply(o, &op));
    memset(model + first, value, end - first);
}

static void check_page(struct overlay *o)
{
    struct store_row rows[PAGE_ROWS];
    uint32_t first = below(KEYS), end = first + below(KEYS - first + 1), count = 0;
    uint32_t bytes_max = below(PAGE_ROWS); /* each value has one */
    struct exec_page page = {.range = {key_of(first), key_of(end)}, .rows = rows, .bytes_max = bytes_max};
    page.is_descending = below(2) == 0;
    page.rows_max = 1 + below(PAGE_ROWS);
    ck_assert_int_eq(o->state.get_page(&o->state, &page), KV_OK);
    if (page.is_cut) {
        ck_assert(o->cuts_pages && bytes_max > 0 && page.row_count >= bytes_max);
        page.rows_max = page.row_count;
        cut_count++;
    }
    for (uint32_t step = 0; step < end - first && count < page.rows_max; step++) {
        uint32_t i = page.is_descending ? end - 1 - step : first + step;
        if (model[i] == 0) continue;
        ck_assert(count < page.row_count && kv_slice_eq(rows[count].key, key_of(i)));
        ck_assert_uint_eq(rows[count++].value.data[0], model[i]);
    }
    ck_assert_uint_eq(page.row_count, count);
}

static void check_rows(struct overlay *o)
{
    for (uint32_t i = 0; i < KEYS; i++) {
        struct store_row row = {.class = STORE_ELEMENTS, .key = key_of(i)};
        uint8_t value = o->state.get_row(&o->state, &row) == KV_OK ? row.value.data[0] : 0;
        if (value != model[i]) ck_abort_msg("key %u holds %u, not %u", i, value, model[i]);
    }
}

START_TEST(reads_and_the_list_of_changes_agree_with_a_model)
{
    struct overlay base, top;
    overlay_init(&base, NULL);
    overlay_init(&top, &base.state);
    for (int round = 0; round < 100; round++) {
        top.cuts_pages = round % 4 != 0;
        top.remembers_gaps = true;
        base.cuts_pages = round % 2 == 0;
        for (uint32_t left = below(40); left > 0; left--) {
            change(&top);
            check_page(&top);
        }
        check_rows(&top);
        for (const struct overlay_change *c = top.first; c != NULL; c = c->next) overlay_apply(&base, &c->op);
        overlay_clear(&top);
        check_rows(&base);
    }
    overlay_clear(&base);
    ck_assert_uint_gt(cut_count, 0);
}
END_TEST

UNIT_MAIN("overlay", reads_and_the_list_of_changes_agree_with_a_model)
