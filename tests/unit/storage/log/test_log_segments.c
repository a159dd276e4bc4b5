#include "tests/unit/storage/log/log_model.h"
#include "tests/unit/unit.h"

/* What becomes of segments: those of a full disk, large ones, those used again, and copies of what pins one. */

/* A full disk: what was claimed ahead is used up, log_is_full() says so in time, further appends wait
 * without an answer, nothing is poisoned, and it goes on by itself when space returns (R15). */
START_TEST(test_full)
{
    enum { APPENDS = 150 };
    static struct waiter w[APPENDS];
    struct fixture f;
    struct waiter more;
    char text[1024];
    memset(text, 'f', sizeof text - 1);
    text[sizeof text - 1] = '\0';
    open_with_group(&f, 1, 16 << 10);
    fixture_close(&f);
    f.options.append_bytes_max = 64 << 10;
    ck_assert_int_eq(fixture_open(&f), KV_OK);
    ck_assert_int_eq(log_group_create(f.log, 5, 2, 0, 0), KV_OK);
    put_now(&f, 5, 1, "first");
    disk_mem_capacity_set(f.mem, log_bytes(f.log) + 8192);
    uint32_t accepted = 0, durable = 0, when_full = 0;
    enum kv_err err = KV_OK;
    while (err == KV_OK) {
        ck_assert_uint_lt(accepted, APPENDS);
        err = put_text(&f, &w[accepted], 5, 1, text);
        if (err == KV_OK) accepted++;
        log_flush(f.log, false);
        fixture_settle(&f);
        if (!log_is_full(f.log)) when_full = accepted;
    }
    ck_assert_int_eq(err, KV_NO_SPACE);
    ck_assert(log_is_full(f.log));
    ck_assert_uint_eq(log_last(f.log, 5), 1 + accepted);
    while (durable < accepted && w[durable].done > 0) durable++;
    ck_assert_uint_gt(durable, when_full + 10); /* there was time to refuse users, and room for raft */
    ck_assert_uint_gt(accepted, durable + 10);
    for (uint32_t i = durable; i < accepted; i++) ck_assert_uint_eq(w[i].done, 0);
    ck_assert_uint_eq(f.poisoned, 0);
    expect_text(&f, 5, 1 + accepted, text);
    disk_mem_capacity_set(f.mem, 0);
    for (int i = 0; i < 100 && log_is_full(f.log); i++) { /* it tries again by itself */
        log_flush(f.log, false);
        fixture_settle(&f);
    }
    ck_assert(!log_is_full(f.log));
    for (uint32_t i = 0; i < accepted; i++) ck_assert_int_eq(w[i].err, KV_OK);
    for (uint32_t i = 0; i < accepted; i++) ck_assert_uint_eq(w[i].done, 1);
    ck_assert_int_eq(put_text(&f, &more, 5, 1, "space again"), KV_OK);
    log_flush(f.log, false);
    fixture_settle(&f);
    ck_assert_uint_eq(more.done, 1);
    ck_assert_int_eq(fixture_restart(&f, DISK_MEM_POWER_LOSS), KV_OK);
    ck_assert_uint_eq(log_last(f.log, 5), accepted + 2);
    expect_text(&f, 5, accepted + 2, "space again");
    fixture_free(&f);
}
END_TEST

/* A restart with a promised segment: what waited for it was never acknowledged, and is gone. */
START_TEST(test_full_and_killed)
{
    struct fixture f;
    static struct waiter w[150];
    char text[1024];
    memset(text, 'k', sizeof text - 1);
    text[sizeof text - 1] = '\0';
    open_with_group(&f, 1, 16 << 10);
    put_now(&f, 5, 1, "first");
    disk_mem_capacity_set(f.mem, log_bytes(f.log) + 8192);
    uint64_t durable = 1;
    for (int i = 0; i < 150; i++) {
        ck_assert_int_eq(put_text(&f, &w[i], 5, 1, text), KV_OK);
        log_flush(f.log, false);
        fixture_settle(&f);
    }
    for (int i = 0; i < 150; i++) durable += w[i].done;
    ck_assert_uint_lt(durable, 151);
    disk_mem_capacity_set(f.mem, 0);
    ck_assert_int_eq(fixture_restart(&f, DISK_MEM_KILL), KV_OK);
    ck_assert_uint_eq(log_last(f.log, 5), durable);
    fixture_free(&f);
}
END_TEST

/* An entry larger than any claimed segment waits for one that holds it. */
START_TEST(test_an_entry_larger_than_a_segment)
{
    struct fixture f;
    struct waiter w;
    size_t size = 300 << 10;
    char *text = malloc(size + 1);
    ck_assert_ptr_nonnull(text);
    memset(text, 'g', size);
    text[size] = '\0';
    open_with_group(&f, 1, 16 << 10);
    ck_assert_int_eq(put_text(&f, &w, 5, 1, text), KV_OK);
    expect_text(&f, 5, 1, text);
    log_flush(f.log, false);
    ck_assert(!log_has_queued(f.log));
    fixture_settle(&f);
    ck_assert_uint_eq(w.done, 1);
    put_now(&f, 5, 1, "small");
    for (int i = 0; i < 2; i++) {
        expect_text(&f, 5, 1, text);
        expect_text(&f, 5, 2, "small");
        ck_assert_int_eq(fixture_restart(&f, DISK_MEM_POWER_LOSS), KV_OK);
    }
    struct log_entry e = {.term = 1, .bytes = kv_slice(text, (size_t)LOG_ENTRY_BYTES_MAX + 1)};
    w.append.entries = &e;
    w.append.entry_count = 1;
    w.append.first = 3;
    ck_assert_int_eq(log_append(f.log, &w.append), KV_TOO_BIG);
    free(text);
    fixture_free(&f);
}
END_TEST

/* Released segments are used again, and nothing of their former life comes back. */
START_TEST(test_recycled_segments_do_not_resurrect)
{
    struct fixture f;
    struct log_group g;
    struct waiter hard = {.append = {.done = waiter_done, .group = 5, .hard_changed = true, .term = 4, .vote = 3}};
    char text[600];
    open_with_group(&f, 1, 16 << 10);
    ck_assert_int_eq(log_append(f.log, &hard.append), KV_OK); /* only in the first segment (R8) */
    for (int i = 0; i < 2000; i++) {
        memset(text, 'a' + i % 26, sizeof text - 1);
        text[sizeof text - 1] = '\0';
        put_now(&f, 5, 4, text);
        if (i % 10 == 9) log_release(f.log, 5, log_last(f.log, 5) - 3);
    }
    ck_assert_uint_lt(log_bytes(f.log), 10 * (64 << 10)); /* 1.2 MB went through it */
    for (int i = 0; i < 3; i++) {
        ck_assert_int_eq(fixture_restart(&f, DISK_MEM_POWER_LOSS), KV_OK);
        ck_assert(log_group_get(f.log, 5, &g));
        ck_assert_uint_eq(g.last, 2000);
        ck_assert_uint_eq(g.term, 4);
        ck_assert_uint_eq(g.vote, 3);
        expect_text(&f, 5, 2000, text);
    }
    fixture_free(&f);
}
END_TEST

/* `schedule` sees every append and work on the disk. */
static void open_on_watched_disk(struct fixture *f, uint64_t segment_bytes, void (*schedule)(void *, struct disk_request *, enum disk_mem_kind), void *context)
{
    fixture_init(f, 3, segment_bytes);
    disk_mem_destroy(f->mem);
    f->mem = disk_mem_create(&(struct disk_mem_options){.schedule = schedule, .context = context});
    ck_assert_ptr_nonnull(f->mem);
    f->options.disk = disk_mem_disk(f->mem);
    ck_assert_int_eq(fixture_open(f), KV_OK);
    ck_assert_int_eq(log_group_create(f->log, 5, 1, 0, 0), KV_OK);
}

struct claims { /* steps of zeroing, and how many of them the disk rests behind */
    uint32_t steps, rests;
};

static void count_claims(void *context, struct disk_request *q, enum disk_mem_kind kind)
{
    struct claims *c = context;
    c->steps += kind == DISK_MEM_WORK;
    c->rests += kind == DISK_MEM_WORK && q->rest_ns > 0;
}

/* What is claimed ahead leaves the disk to the log while there is time, and no longer when the active segment is nearly full, or the disk. */
START_TEST(test_a_claim_takes_its_time)
{
    static char text[3 << 20];
    memset(text, 'b', sizeof text - 1);
    for (int round = 0; round < 3; round++) {
        bool is_busy = round == 1, is_short = round == 2;
        struct fixture f;
        struct claims c = {0};
        struct waiter w;
        open_on_watched_disk(&f, 4 << 20, count_claims, &c);
        if (is_busy) ck_assert_int_eq(put_text(&f, &w, 5, 1, text), KV_OK);
        if (is_short) disk_mem_capacity_set(f.mem, 512 << 20);
        log_flush(f.log, false);
        while (disk_mem_step(f.mem)) ck_assert_uint_le(log_bytes(f.log), disk_mem_bytes(f.mem)); /* what is not there yet does not count */
        ck_assert_uint_ge(c.steps, 16); /* two segments of 8 MiB at least */
        if (is_busy) ck_assert_uint_eq(c.rests, 1); /* asked for before the text was written */
        else if (is_short) ck_assert_uint_le(c.rests, 2); /* asked for before anybody looked how much is free */
        else ck_assert_uint_eq(c.rests, c.steps - 2);
        fixture_free(&f);
    }
}
END_TEST

/* One group does not move while another fills the log: its entry is appended again. */
START_TEST(test_a_slow_group_does_not_pin_the_log)
{
    struct fixture f;
    uint64_t segment = 0;
    char text[600];
    memset(text, 'b', sizeof text - 1);
    text[sizeof text - 1] = '\0';
    open_with_group(&f, 1, 16 << 10);
    ck_assert_int_eq(log_group_create(f.log, 6, 1, 0, 0), KV_OK);
    put_now(&f, 6, 1, "slow one");
    put_now(&f, 6, 2, "slow two");
    ck_assert(log_live_next(f.log, &segment));
    ck_assert_uint_eq(log_index_in(f.log, 6, segment), 2);
    ck_assert_uint_eq(log_index_in(f.log, 5, segment), 0);
    ck_assert_uint_eq(log_index_in(f.log, 6, segment - 1), 0);
    for (int i = 0; i < 2000; i++) {
        put_now(&f, 5, 4, text);
        if (i % 10 == 9) log_release(f.log, 5, log_last(f.log, 5));
    }
    ck_assert_uint_lt(log_bytes(f.log), 10 * (64 << 10));
    for (int i = 0; i < 2; i++) {
        expect_text(&f, 6, 1, "slow one");
        expect_text(&f, 6, 2, "slow two");
        ck_assert_uint_eq(log_last(f.log, 6), 2);
        ck_assert_int_eq(fixture_restart(&f, DISK_MEM_POWER_LOSS), KV_OK);
    }
    fixture_free(&f);
}
END_TEST

struct held { /* the append asked for last */
    struct disk_request *append;
};

static void on_schedule(void *context, struct disk_request *q, enum disk_mem_kind kind)
{
    if (kind == DISK_MEM_APPEND) ((struct held *)context)->append = q;
}

/* A restart copied the last batch; the old segment is not removed yet when the next batch is
 * written and the process dies. The copy counts, the original does not (rule 3 of log_walk.c). */
START_TEST(test_a_copied_tail_overrules_the_original)
{
    struct held held = {0};
    struct fixture f;
    struct waiter w;
    open_on_watched_disk(&f, 64 << 10, on_schedule, &held);
    put_now(&f, 5, 1, "alone in its segment");
    for (int i = 0; i < 3; i++) {
        ck_assert_int_eq(fixture_restart(&f, DISK_MEM_KILL), KV_OK);
        ck_assert_uint_eq(log_last(f.log, 5), 1 + (uint64_t)i);
        ck_assert_int_eq(put_text(&f, &w, 5, 1, "behind the copy"), KV_OK);
        log_flush(f.log, false);
        disk_mem_complete(f.mem, held.append); /* the removal still waits */
        ck_assert_uint_gt(disk_mem_pending(f.mem), 0);
        ck_assert_uint_eq(w.done, 1);
    }
    expect_text(&f, 5, 1, "alone in its segment");
    expect_text(&f, 5, 4, "behind the copy");
    fixture_free(&f);
}
END_TEST

/* Large spares go for small ones, and the gap in the ids of segments harms no restart. */
START_TEST(test_spares_are_shed)
{
    enum { APPENDS = 600 };
    struct fixture f;
    char text[1024] = "";
    memset(text, 's', sizeof text - 1);
    fixture_init(&f, 1, 16 << 10);
    f.options.segment_bytes_max = 128 << 10;
    ck_assert_int_eq(fixture_open(&f), KV_OK);
    ck_assert_int_eq(log_group_create(f.log, 5, 1, 0, 0), KV_OK);
    for (uint32_t i = 0; i < APPENDS / 2; i++) put_now(&f, 5, 1, text);
    uint64_t before = log_bytes(f.log);
    for (int i = 0; i < 3; i++) {
        log_spare_shed(f.log);
        fixture_settle(&f);
    }
    ck_assert_uint_lt(log_bytes(f.log), before - (128 << 10));
    ck_assert(!log_is_full(f.log));
    for (uint32_t i = 0; i < APPENDS / 2; i++) put_now(&f, 5, 1, text);
    ck_assert_int_eq(fixture_restart(&f, DISK_MEM_POWER_LOSS), KV_OK);
    ck_assert_uint_eq(log_last(f.log, 5), APPENDS);
    for (uint32_t i = 1; i <= APPENDS; i++) expect_text(&f, 5, i, text);
    fixture_free(&f);
}
END_TEST

UNIT_MAIN("log segments", test_spares_are_shed, test_full, test_full_and_killed,
          test_an_entry_larger_than_a_segment, test_recycled_segments_do_not_resurrect, test_a_claim_takes_its_time,
          test_a_slow_group_does_not_pin_the_log, test_a_copied_tail_overrules_the_original)
