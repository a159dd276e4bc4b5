/* A reader of a worker's changes gets each record once, or learns that it has missed some. */
#include "server/pubsub/changes_impl.h"
#include "tests/unit/sim/commands.h"

static void record(struct kv_slice data)
{
    changes_record(cluster_worker(cluster, 1), &(struct change_record){.kind = CHANGE_COMMAND, .data = data});
}

/* As another node does. Moves the cursor, and returns the records. */
static struct kv_slice poll_changes(struct change_cursor *cursor)
{
    uint8_t bytes[CHANGE_CURSOR_BYTES];
    change_cursor_put(cursor, bytes);
    ask_args(1, KV_OP_KVRELAY, (struct kv_slice[]){kv_str(PUBSUB_FORM_CHANGES), kv_str("2"), {bytes, sizeof bytes}}, 3);
    struct kv_slice page = kv_slice(last.text.data, last.text.size - 1);
    if (last.err == KV_OK) ck_assert(change_cursor_take(&page, cursor));
    return page;
}

static struct change_cursor begin(void)
{
    struct change_cursor cursor = {.interests = CHANGES_COMMANDS};
    start((struct cluster_options){.nodes = 1});
    defaults.hops = 1;
    defaults.deadline_ms = CHANGES_HOLD_MS / 5;
    (void)poll_changes(&cursor);
    ck_assert_uint_ne(cursor.stream, 0);
    return cursor;
}

START_TEST(a_poll_that_times_out_keeps_its_place)
{
    struct change_cursor cursor = begin();
    struct change_record got;
    uint64_t stream = cursor.stream;
    (void)poll_changes(&cursor);
    ck_assert_int_eq(last.err, KV_UNAVAILABLE);
    record(kv_str("later"));
    sim_run_until(sim, sim_now_ns(sim) + KV_MS(20));
    struct kv_slice records = poll_changes(&cursor);
    ck_assert(cursor.stream == stream && change_record_take(&records, &got) && kv_slice_eq(got.data, kv_str("later")));
    finish();
}
END_TEST

START_TEST(a_reader_too_far_behind_learns_of_its_loss)
{
    static uint8_t line[1 << 20];
    struct change_cursor cursor = begin();
    uint64_t stream = cursor.stream;
    for (size_t bytes = 0; bytes <= CHANGES_LOG_BYTES_MAX; bytes += sizeof line) record(kv_slice(line, sizeof line));
    ck_assert_uint_lt(cluster_worker(cluster, 1)->changes->log.size, 2 * sizeof line);
    (void)poll_changes(&cursor);
    ck_assert(last.err == KV_OK && cursor.stream != stream);
    finish();
}
END_TEST

UNIT_MAIN("change_log", a_poll_that_times_out_keeps_its_place, a_reader_too_far_behind_learns_of_its_loss)
