#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/commands/txn/overlay.h"
#include "server/core/limits.h"
#include "tests/unit/unit.h"

/* Pages of an overlay after many deletions: what they return, and how much work they are charged. Keys are numbers. */
enum { KEYS_MAX = 4000, KEY_BYTES = 4, PAGE_ROWS = 64, POP_BYTES_MAX = 1000 };

static struct overlay base, top;
static bool model[KEYS_MAX];
static uint64_t seed;

static struct kv_slice key_of(uint32_t number, uint8_t bytes[KEY_BYTES])
{
    be32_put(bytes, number);
    return kv_slice(bytes, KEY_BYTES);
}

static uint32_t below(uint32_t limit)
{
    return (uint32_t)(kv_random_next(&seed) % limit);
}

static void begin(bool remembers_gaps)
{
    overlay_init(&base, NULL);
    overlay_init(&top, &base.state);
    top.remembers_gaps = remembers_gaps;
    memset(model, 0, sizeof model);
}

static void end(void)
{
    overlay_clear(&top);
    overlay_clear(&base);
}

/* `to` counts for a range only. */
static void change(struct overlay *o, enum store_op_kind kind, uint32_t number, uint32_t to)
{
    uint8_t low[KEY_BYTES], high[KEY_BYTES];
    struct store_op op = {.kind = kind, .row.class = STORE_ELEMENTS};
    if (kind == STORE_DELETE_RANGE) op.range = (struct kv_range){key_of(number, low), key_of(to, high)};
    else op.row.key = key_of(number, low);
    for (uint32_t k = number; k < (kind == STORE_DELETE_RANGE ? to : number + 1); k++) model[k] = kind == STORE_PUT;
    if (overlay_apply(o, &op) == NULL) ck_abort_msg("out of memory");
}

/* Compares a page with the model. Returns the work that it was charged. */
static uint64_t read_page(uint32_t from, uint32_t to, bool is_descending, uint32_t rows_max)
{
    uint8_t low[KEY_BYTES], high[KEY_BYTES];
    struct store_row rows[PAGE_ROWS];
    struct exec_page page = {.range = {key_of(from, low), key_of(to, high)},
                             .is_descending = is_descending,
                             .rows_max = rows_max,
                             .rows = rows};
    uint64_t touched_before = top.touched_bytes;
    ck_assert_int_eq(top.state.get_page(&top.state, &page), KV_OK);
    uint32_t count = 0;
    for (uint32_t i = 0; i < to - from && count < rows_max; i++) {
        uint32_t number = is_descending ? to - 1 - i : from + i;
        if (!model[number]) continue;
        if (count == page.row_count || be32_get(rows[count].key.data) != number) ck_abort_msg("%u is missing", number);
        count++;
    }
    ck_assert_uint_eq(page.row_count, count);
    return top.touched_bytes - touched_before;
}

START_TEST(pages_agree_with_the_model)
{
    enum { KEYS = 300 };
    for (uint64_t round = 0; round < 40; round++) {
        seed = round;
        begin(round % 8 != 0);
        server_limits.overlay_gap_steps = 1 + below(server_limits_default.overlay_gap_steps);
        for (uint32_t k = 0; k < KEYS; k += 1 + below(3)) change(&base, STORE_PUT, k, 0);
        for (int step = 0; step < 400; step++) {
            struct overlay request;
            overlay_init(&request, &top.state);
            struct overlay *o = below(2) == 0 ? &top : &request;
            uint32_t what = below(20), from = below(KEYS), to = from + 1 + below(what < 8 ? 3 : 40);
            uint32_t stride = 1 + below(2);
            for (uint32_t k = from; k < to && what < 19; k += stride)
                change(o, what < 9 ? STORE_PUT : what < 15 ? STORE_DELETE : STORE_DELETE_RANGE, k, k + 1);
            if (what == 19) change(o, STORE_DELETE_RANGE, from, to);
            ck_assert(overlay_take(&top, &request));
            from = below(2) == 0 ? 0 : below(KEYS);
            read_page(from, from + 1 + below(2 * KEYS), below(2) == 0, 1 + below(below(2) == 0 ? 3 : PAGE_ROWS));
        }
        end();
    }
    server_limits = server_limits_default;
}
END_TEST

/* Pops the rows of the base, then rows of its own. Returns the most work that one pop was charged. */
static uint64_t drain(bool remembers_gaps, bool is_descending, enum store_op_kind deletion, uint32_t jobs)
{
    uint64_t most = 0;
    begin(remembers_gaps);
    for (uint32_t job = 0; job < jobs; job++)
        change(job < jobs / 2 ? &base : &top, STORE_PUT, 2 * (is_descending ? jobs - 1 - job : job), 0);
    for (uint32_t job = 0; job < jobs; job++) {
        uint64_t work = read_page(0, KEYS_MAX, is_descending, 1);
        if (work > most) most = work;
        uint32_t k = 2 * (is_descending ? jobs - 1 - job : job);
        change(&top, deletion, k, k + 1);
    }
    end();
    return most;
}

START_TEST(a_pop_costs_the_same_after_many)
{
    for (int i = 0; i < 4; i++)
        ck_assert_uint_le(drain(true, i & 1, i & 2 ? STORE_DELETE_RANGE : STORE_DELETE, KEYS_MAX / 2), POP_BYTES_MAX);
}
END_TEST

/* Entries of feature level 2 must meet their work limit at the same command when they are replayed. */
START_TEST(without_gaps_every_deletion_is_charged)
{
    ck_assert_uint_eq(drain(false, false, STORE_DELETE, 100), 100 * 64); /* for each row, and for the space beside it */
}
END_TEST

UNIT_MAIN("overlay_gaps", pages_agree_with_the_model, a_pop_costs_the_same_after_many,
          without_gaps_every_deletion_is_charged)
