#include "tests/unit/storage/checkpoint/checkpoint_fixture.h"
#include "tests/unit/storage/model.h"

/* One conformance test drives both implementations with the same operations, and each
 * against the model. */

static void check_descent(struct checkpoint *c, struct checkpoint_view *v, const struct model *m, struct store_row to)
{
    struct checkpoint_cursor *i;
    struct store_row row;
    ck_assert_int_eq(c->ops->seek_before(v, to.class, to.key, &i), KV_OK);
    for (size_t at = m->count; at-- > 0;) {
        struct store_row expect = model_view(&m->rows[at]);
        if (expect.class != to.class || (to.key.size > 0 && row_order(&expect, &to) >= 0)) continue;
        ck_assert_int_eq(c->ops->next(i, &row), KV_OK);
        ck_assert_int_eq(row_order(&expect, &row), 0);
    }
    ck_assert_int_eq(c->ops->next(i, &row), KV_NOT_FOUND);
    c->ops->close(i);
}

static void check_view(struct checkpoint *c, struct checkpoint_view *v, const struct model *m,
                       struct chance *chance)
{
    size_t at = 0;
    for (int k = 0; k < STORE_CLASSES; k++) {
        struct checkpoint_cursor *i;
        struct store_row row;
        ck_assert_int_eq(c->ops->seek(v, (enum store_class)k, kv_slice(NULL, 0), &i), KV_OK);
        while (c->ops->next(i, &row) == KV_OK) {
            ck_assert_uint_lt(at, m->count);
            struct store_row expect = model_view(&m->rows[at++]), copy = row;
            ck_assert_int_eq(row_order(&expect, &copy), 0);
            ck_assert(kv_slice_eq(expect.value, row.value));
        }
        ck_assert_int_eq(c->ops->next(i, &row), KV_NOT_FOUND); /* the end stays the end */
        c->ops->close(i);
    }
    ck_assert_uint_eq(at, m->count);
    uint32_t format = 0;
    ck_assert_int_eq(c->ops->format(v, &format), KV_OK);
    ck_assert_uint_ge(format, m->count == 0 ? STORE_FORMAT_BASE : row_classes[m->rows[m->count - 1].class].format);
    check_descent(c, v, m, (struct store_row){.class = STORE_ELEMENTS});
    for (int n = 0; n < 50; n++) {
        struct store_row want = chance_row(chance), row;
        struct kv_slice value;
        if (n < 5 && want.class != STORE_DEDUP) check_descent(c, v, m, want);
        const struct model_row *expect = model_get(m, &want);
        enum kv_err err = c->ops->get(v, want.class, want.key, want.sub, &value);
        ck_assert_int_eq(err, expect == NULL ? KV_NOT_FOUND : KV_OK);
        if (expect != NULL)
            ck_assert(kv_slice_eq(value, kv_slice(expect->value, expect->value_size)));
        struct checkpoint_cursor *i;
        ck_assert_int_eq(c->ops->seek(v, want.class, want.key, &i), KV_OK);
        want.sub = kv_slice(NULL, 0);
        size_t next = model_find(m, &want);
        err = c->ops->next(i, &row);
        if (next == m->count || m->rows[next].class != want.class) {
            ck_assert_int_eq(err, KV_NOT_FOUND);
        } else {
            struct store_row r = model_view(&m->rows[next]);
            ck_assert_int_eq(err, KV_OK);
            ck_assert_int_eq(row_order(&r, &row), 0);
        }
        c->ops->close(i);
    }
}

static uint32_t runs_most;

/* As they lie: by run, and by key in each. All are there, and any of them can be gone on from. */
static void check_runs(struct checkpoint *c, struct checkpoint_view *v, const struct model *m)
{
    struct checkpoint_cursor *i, *again;
    struct store_row row, same;
    uint8_t before[MODEL_KEY_MAX];
    size_t before_size = 0;
    uint32_t run = 0, runs = 0, found = 0, there = 0;
    ck_assert_int_eq(c->ops->seek_run(v, 0, kv_slice(NULL, 0), &i), KV_OK);
    while (c->ops->next(i, &row) == KV_OK) {
        ck_assert_uint_ge(row.run, run);
        runs += row.run != run;
        if (row.run == run) ck_assert_int_ge(kv_slice_cmp(row.key, kv_slice(before, before_size)), 0);
        run = row.run;
        before_size = row.key.size;
        memcpy(before, row.key.data, before_size);
        const struct model_row *now = model_get(m, &row);
        found += now != NULL && kv_slice_eq(kv_slice(now->value, now->value_size), row.value);
        ck_assert_int_eq(c->ops->seek_run(v, row.run, row.key, &again), KV_OK);
        ck_assert_int_eq(c->ops->next(again, &same), KV_OK);
        ck_assert(same.run == row.run && kv_slice_eq(same.key, row.key));
        c->ops->close(again);
    }
    c->ops->close(i);
    for (size_t k = 0; k < m->count; k++) there += m->rows[k].class == STORE_DEDUP;
    ck_assert_uint_ge(found, there);
    runs_most = runs > runs_most ? runs : runs_most;
}

/* From each record, and from just behind it. */
static void check_record_seeks(struct checkpoint *c, struct checkpoint_view *v, const struct model *m)
{
    for (size_t k = 0; k < 2 * m->count; k++) {
        struct store_row from = model_view(&m->rows[k / 2]), row;
        struct checkpoint_cursor *i;
        uint8_t sub[STORE_SUB_BYTES];
        if (from.class != STORE_DEDUP) continue;
        memcpy(sub, from.sub.data, sizeof sub);
        if (k % 2 == 1 && ++sub[sizeof sub - 1] == 0) continue;
        ck_assert_int_eq(c->ops->seek_record(v, from.key, kv_slice(sub, sizeof sub), &i), KV_OK);
        size_t next = (k + 1) / 2;
        bool is_found = c->ops->next(i, &row) == KV_OK;
        ck_assert(is_found == (next < m->count && m->rows[next].class == STORE_DEDUP));
        if (is_found) from = model_view(&m->rows[next]);
        if (is_found) ck_assert_int_eq(row_order(&from, &row), 0);
        c->ops->close(i);
    }
}

static void random_transaction(struct checkpoint *c, struct model *m, struct chance *chance)
{
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    for (uint64_t n = chance_below(chance, 300); n > 0; n--) {
        uint64_t what = chance_below(chance, 100);
        if (what < 65) {
            struct store_row row = chance_row(chance);
            ck_assert_int_eq(c->ops->put(c, &row), KV_OK);
            model_put(m, &row);
        } else if (what < 98) {
            struct store_row row = chance_row(chance);
            ck_assert_int_eq(c->ops->del(c, &row), KV_OK);
            model_del(m, &row);
        } else {
            struct kv_range range = chance_range(chance);
            enum store_class class = (enum store_class)chance_below(chance, STORE_CLASSES);
            ck_assert_int_eq(c->ops->delete_range(c, class, range), KV_OK);
            model_delete_range(m, class, range);
        }
    }
}

/* Commits, aborts and reopenings in random order; a view holds what it saw. */
static void conformance(int kind, uint64_t seed)
{
    struct fixture f = {.run_records = seed % 2 * 100}; /* several runs, or one */
    struct chance chance = {.seed = seed, .keys = 400};
    struct model now = {0}, old = {0}, draft = {0};
    struct checkpoint_view *view, *held;
    fixture_open(&f, kind, 1 << 30);
    ck_assert_int_eq(f.c->ops->view_open(f.c, &view), KV_OK);
    ck_assert_int_eq(f.c->ops->view_open(f.c, &held), KV_OK);
    for (int step = 0; step < 120; step++) {
        model_copy(&draft, &now);
        random_transaction(f.c, &draft, &chance);
        if (chance_below(&chance, 4) == 0) {
            f.c->ops->abort(f.c);
            f.c->ops->abort(f.c);
        } else {
            ck_assert_int_eq(f.c->ops->commit(f.c), KV_OK);
            model_copy(&now, &draft);
        }
        check_view(f.c, held, &old, &chance); /* not moved by any commit */
        ck_assert_int_eq(f.c->ops->view_renew(view), KV_OK);
        check_view(f.c, view, &now, &chance);
        if (step % 8 == 0) check_runs(f.c, view, &now);
        if (step % 8 == 0) check_record_seeks(f.c, view, &now);
        if (chance_below(&chance, 5) == 0) {
            ck_assert_int_eq(f.c->ops->view_renew(held), KV_OK);
            model_copy(&old, &now);
        }
        if (chance_below(&chance, 20) == 0) {
            f.c->ops->view_close(view);
            f.c->ops->view_close(held);
            if (chance_below(&chance, 2) == 0)
                fixture_reopen(&f);
            else
                ck_assert_int_eq(f.c->ops->trim(f.c), KV_OK);
            ck_assert_int_eq(f.c->ops->view_open(f.c, &view), KV_OK);
            ck_assert_int_eq(f.c->ops->view_open(f.c, &held), KV_OK);
            model_copy(&old, &now);
        }
    }
    ck_assert(kind == MEM || f.run_records == 0 || runs_most > 3);
    char why[128];
    ck_assert_int_eq(f.c->ops->verify(f.c, why, sizeof why), KV_OK);
    ck_assert_uint_gt(f.c->ops->bytes(f.c), 0);
    f.c->ops->view_close(view);
    f.c->ops->view_close(held);
    fixture_free(&f);
    model_free(&now);
    model_free(&old);
    model_free(&draft);
}

START_TEST(conformance_mem)
{
    conformance(MEM, (uint64_t)_i + 1);
}
END_TEST

START_TEST(conformance_lmdb)
{
    conformance(LMDB, (uint64_t)_i + 1);
}
END_TEST

struct seen {
    struct checkpoint_mark marks[8];
    char descriptors[8][16];
    size_t count;
};

static void see(void *context, const struct checkpoint_mark *m)
{
    struct seen *s = context;
    ck_assert_uint_lt(s->count, 8);
    s->marks[s->count] = *m;
    if (m->descriptor.size > 0)
        memcpy(s->descriptors[s->count], m->descriptor.data, m->descriptor.size);
    s->descriptors[s->count++][m->descriptor.size] = '\0';
}

START_TEST(marks)
{
    struct fixture f = {0};
    fixture_open(&f, _i, 1 << 30);
    struct checkpoint_mark m = {.group = 300,
                                .replica = 4,
                                .state = CHECKPOINT_GROUP_LIVE,
                                .index = 10,
                                .term = 2,
                                .clock_ms = 99,
                                .descriptor = kv_str("three")};
    ck_assert_int_eq(f.c->ops->begin(f.c), KV_OK);
    ck_assert_int_eq(f.c->ops->mark(f.c, &m), KV_OK);
    m.group = 2;
    m.state = CHECKPOINT_GROUP_TOMBSTONE;
    m.descriptor = kv_str("");
    ck_assert_int_eq(f.c->ops->mark(f.c, &m), KV_OK);
    ck_assert_int_eq(f.c->ops->commit(f.c), KV_OK);
    ck_assert_int_eq(f.c->ops->begin(f.c), KV_OK);
    m.group = 300;
    m.index = 77;
    m.state = CHECKPOINT_GROUP_INSTALLING;
    m.descriptor = kv_str("other");
    ck_assert_int_eq(f.c->ops->mark(f.c, &m), KV_OK);
    ck_assert_int_eq(f.c->ops->commit(f.c), KV_OK);
    fixture_reopen(&f);
    struct checkpoint_view *v;
    struct seen seen = {0};
    ck_assert_int_eq(f.c->ops->view_open(f.c, &v), KV_OK);
    ck_assert_int_eq(f.c->ops->marks(v, see, &seen), KV_OK);
    ck_assert_uint_eq(seen.count, 2);
    ck_assert_uint_eq(seen.marks[0].group, 2); /* in order of groups */
    ck_assert_int_eq(seen.marks[0].state, CHECKPOINT_GROUP_TOMBSTONE);
    ck_assert_uint_eq(seen.marks[1].group, 300);
    ck_assert_uint_eq(seen.marks[1].replica, 4);
    ck_assert_uint_eq(seen.marks[1].index, 77);
    ck_assert_uint_eq(seen.marks[1].term, 2);
    ck_assert_uint_eq(seen.marks[1].clock_ms, 99);
    ck_assert_str_eq(seen.descriptors[1], "other");
    f.c->ops->view_close(v);
    fixture_free(&f);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("checkpoint");
    TCase *tc = tcase_create("checkpoint");
    suite_add_tcase(suite, tc);
    tcase_add_loop_test(tc, conformance_mem, 0, 4);
    tcase_add_loop_test(tc, conformance_lmdb, 0, 4);
    tcase_add_loop_test(tc, marks, MEM, LMDB + 1);
    tcase_set_timeout(tc, 30);
    return unit_finish(suite);
}
