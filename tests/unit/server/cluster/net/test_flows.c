#include <sodium.h>
#include <stdlib.h>

#include "client/env/env.h"
#include "client/wire/message.h"
#include "server/cluster/net/flows.h"
#include "server/core/limits.h"
#include "tests/unit/unit.h"

/* Two ends of a connection, whose bytes move only when a test says so. */
enum { LARGE_BYTES = 1 << 20, HORIZON_MS = 100, FRAMES_MAX = 64 };

static struct end {
    struct channel_identity identity;
    struct channel *channel;
    struct flows flows;
    struct kv_buf out;
} sender, receiver;
static uint64_t now_ns;
static uint8_t large[CHANNEL_FRAME_BYTES_MAX + 1];
static size_t sizes[FRAMES_MAX]; /* of the bodies that have arrived */
static uint32_t count;

static enum kv_err admit(void *context, const uint8_t key[CHANNEL_KEY_BYTES], struct kv_slice hello, const char **why)
{
    (void)context, (void)key, (void)hello, (void)why;
    return KV_OK;
}

static void end_open(struct end *e, enum channel_role role, size_t queue_bytes_max)
{
    *e = (struct end){0};
    channel_identity_make(&e->identity, (uint8_t[CHANNEL_KEY_BYTES]){[1] = (uint8_t)role});
    struct channel_options o = {.role = role, .self = &e->identity, .ephemeral_seed[2] = (uint8_t)role, .judge = admit};
    e->channel = channel_init(malloc(channel_memory()), &o);
    flows_init(&e->flows, &(struct flows_options){e->channel, KV_MS(HORIZON_MS), queue_bytes_max});
}

/* Returns how many bytes moved. */
static size_t carry(struct end *from, struct end *to, size_t bytes_max)
{
    flows_pump(&from->flows, now_ns);
    channel_flush(from->channel, &from->out);
    size_t size = from->out.size < bytes_max ? from->out.size : bytes_max;
    ck_assert_int_eq(channel_feed(to->channel, kv_slice(kv_buf_slice(&from->out).data, size), &to->out), KV_OK);
    kv_buf_consume(&from->out, size);
    for (struct kv_slice frame; channel_next(to->channel, &frame);) {
        ck_assert_int_eq(flows_receive(&to->flows, &frame, now_ns), KV_OK);
        if (frame.size == 0) continue;
        ck_assert(count < FRAMES_MAX && frame.data[0] == KV_FRAME_PEER);
        ck_assert(memcmp(frame.data + 1, large, frame.size - 1) == 0);
        sizes[count++] = frame.size - 1;
    }
    return size;
}

/* A millisecond of a link that carries so much in it. */
static void run(size_t bytes)
{
    now_ns += KV_MS(1);
    carry(&sender, &receiver, bytes);
    carry(&receiver, &sender, bytes);
}

static uint32_t run_until_arrived(uint32_t frames, size_t bytes_per_ms)
{
    uint32_t ms = 0;
    for (; count < frames; run(bytes_per_ms)) ck_assert_uint_lt(++ms, 10000);
    return ms;
}

static void connect_ends(size_t queue_bytes_max)
{
    for (size_t i = 0; i < sizeof large; i++) large[i] = (uint8_t)(i % 251);
    now_ns = KV_SECONDS(1);
    count = 0;
    end_open(&sender, CHANNEL_DIAL, queue_bytes_max);
    end_open(&receiver, CHANNEL_ACCEPT, 0);
    channel_start(sender.channel, &sender.out);
    run(SIZE_MAX);
    run(SIZE_MAX);
    ck_assert(channel_established(receiver.channel));
}

static void close_ends(void)
{
    for (struct end *e = &sender; e != NULL; e = e == &sender ? &receiver : NULL) {
        flows_free(&e->flows);
        channel_wipe(e->channel);
        free(e->channel);
        kv_buf_free(&e->out);
    }
}

static void send_in(uint64_t flow, size_t size)
{
    flows_send(&sender.flows, flow, KV_FRAME_PEER, kv_slice(large, size), now_ns);
}

START_TEST(a_flow_keeps_its_order_and_others_pass_it)
{
    enum { BYTES_PER_MS = 1250 };
    connect_ends(0);
    send_in(1, LARGE_BYTES);
    send_in(1, 1);
    for (uint32_t ms = 0; ms < 400; ms++) run(BYTES_PER_MS);
    ck_assert(flows_is_slow(&sender.flows, now_ns));
    send_in(2, 2);
    flows_send_urgent(&sender.flows, KV_FRAME_PEER, kv_slice(large, 3));
    ck_assert_uint_lt(run_until_arrived(2, BYTES_PER_MS), 2 * HORIZON_MS);
    run_until_arrived(4, BYTES_PER_MS);
    ck_assert(sizes[0] == 3 && sizes[1] == 2 && sizes[2] == LARGE_BYTES && sizes[3] == 1);
    ck_assert_uint_lt(now_ns - KV_SECONDS(1), KV_MS(LARGE_BYTES / BYTES_PER_MS * 21 / 20)); /* the link was kept full */
    ck_assert(sender.flows.queued_bytes == 0 && !flows_is_slow(&sender.flows, now_ns));
}
END_TEST

START_TEST(the_window_doubles_with_each_round_trip_and_any_size_crosses)
{
    connect_ends(0);
    send_in(1, sizeof large);
    ck_assert_uint_le(run_until_arrived(1, SIZE_MAX), 12);
    ck_assert_uint_eq(sizes[0], sizeof large);
}
END_TEST

START_TEST(a_silent_end_gets_one_window_and_what_the_queue_cannot_hold)
{
    connect_ends(LARGE_BYTES);
    send_in(1, LARGE_BYTES / 2);
    ck_assert_uint_lt(carry(&sender, &receiver, SIZE_MAX), 2 * server_limits.link_window_bytes);
    now_ns += KV_SECONDS(1);
    ck_assert_uint_eq(carry(&sender, &receiver, SIZE_MAX), 0);
    ck_assert(!flows_is_slow(&sender.flows, now_ns)); /* it may be dead */
    send_in(1, LARGE_BYTES);
    carry(&sender, &receiver, SIZE_MAX);
    ck_assert_uint_le(sender.flows.queued_bytes, LARGE_BYTES);
}
END_TEST

START_TEST(malformed_frames_are_refused)
{
    static const struct {
        uint8_t bytes[10];
        size_t size;
    } frames[] = {{{KV_FRAME_PONG, 1}, 9}, {{KV_FRAME_PONG}, 9}, {{KV_FRAME_PING}, 8}, {{KV_FRAME_PIECE}, 10}};
    connect_ends(0);
    struct kv_slice frame = kv_slice(frames[_i].bytes, frames[_i].size);
    ck_assert_int_eq(flows_receive(&sender.flows, &frame, now_ns), KV_MALFORMED);
}
END_TEST

int main(void)
{
    if (sodium_init() < 0) return 1;
    Suite *suite = suite_create("flows");
    TCase *c = tcase_create("flows");
    tcase_add_checked_fixture(c, NULL, close_ends);
    tcase_add_test(c, a_flow_keeps_its_order_and_others_pass_it);
    tcase_add_test(c, the_window_doubles_with_each_round_trip_and_any_size_crosses);
    tcase_add_test(c, a_silent_end_gets_one_window_and_what_the_queue_cannot_hold);
    tcase_add_loop_test(c, malformed_frames_are_refused, 0, 4);
    tcase_set_timeout(c, 60);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
