/* The libuv env against the promises of env.h: connections, on real sockets of the loopback. They are static, because the
 * fixture closes what a test leaves open. */
#include "tests/unit/client/env/env_uv_loop.h"

#include <arpa/inet.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

/* Nobody's now, and not of those that the kernel gives to connections: it stays free until we listen. */
static uint16_t free_port(void)
{
    static uint32_t next;
    if (next == 0) next = (uint32_t)getpid() * 7;
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    for (int i = 0; i < 1000; i++) {
        int fd = socket(AF_INET, SOCK_STREAM, 0);
        ck_assert_int_ge(fd, 0);
        uint16_t port = (uint16_t)(15000 + next++ % 5000);
        a.sin_port = htons(port);
        bool is_free = bind(fd, (struct sockaddr *)&a, sizeof a) == 0;
        close(fd);
        if (is_free) return port;
    }
    ck_abort_msg("no free port");
}

static struct env_addr addr(const char *host, uint16_t port)
{
    struct env_addr a = {.port = port};
    snprintf(a.host, sizeof a.host, "%s", host);
    return a;
}
struct end {
    struct env_conn conn;
    struct env_write write;
    struct kv_slice part;
    uint8_t *got; /* compared at the end, if not NULL */
    size_t got_size;
    int opened, closed, writes_done;
    enum kv_err open_err, close_err, write_err;
    struct env_task both; /* posted by on_bytes */
};
static struct end *accepting[4];
static int accepted;
static struct env_addr accepted_peer;
static bool inside; /* a call of ours is on the stack: no callback may run */

static void end_open(struct env_conn *c, enum kv_err err)
{
    struct end *e = container_of(c, struct end, conn);
    ck_assert(!inside && e->opened == 0 && e->closed == 0);
    e->opened++;
    e->open_err = err;
}

static void end_bytes(struct env_conn *c, struct kv_slice bytes)
{
    struct end *e = container_of(c, struct end, conn);
    ck_assert(!inside && e->closed == 0 && bytes.size > 0);
    if (e->got != NULL) memcpy(e->got + e->got_size, bytes.data, bytes.size);
    e->got_size += bytes.size;
    if (e->both.run != NULL) env->ops->post(env, &e->both);
}

static void end_close(struct env_conn *c, enum kv_err err)
{
    struct end *e = container_of(c, struct end, conn);
    ck_assert(!inside && e->closed == 0);
    e->closed++;
    e->close_err = err;
}

static void end_written(struct env_write *w, enum kv_err err)
{
    struct end *e = container_of(w, struct end, write);
    ck_assert(!inside && e->closed == 0);
    e->writes_done++;
    e->write_err = err;
}

static void end_init(struct end *e)
{
    *e = (struct end){.conn = {.on_open = end_open, .on_bytes = end_bytes, .on_close = end_close},
                      .write.done = end_written};
}

static void end_send(struct end *e, const void *data, size_t size)
{
    e->part = kv_slice(data, size);
    e->write.parts = &e->part;
    e->write.part_count = 1;
    inside = true;
    env->ops->write(env, &e->conn, &e->write);
    inside = false;
}

static struct env_conn *take(struct env_listener *l, const struct env_addr *peer)
{
    (void)l;
    accepted_peer = *peer;
    struct end *e = accepting[accepted++];
    return e == NULL ? NULL : &e->conn;
}

/* A listener, `n` dialled and `n` accepted ends, all open. */
static void pairs(struct env_listener *l, struct end *dialled, struct end *taken, int n)
{
    struct env_addr to = addr("127.0.0.1", free_port());
    *l = (struct env_listener){.accept = take, .allows_threads = true};
    accepted = 0;
    ck_assert_int_eq(env->ops->listen(env, l, &to), KV_OK);
    for (int i = 0; i < n; i++) {
        end_init(&dialled[i]);
        end_init(&taken[i]);
        accepting[i] = &taken[i];
        env->ops->connect(env, &dialled[i].conn, &to, NULL);
        while (dialled[i].opened == 0 || accepted <= i) env_uv_run_once(uv);
        ck_assert_int_eq(dialled[i].open_err, KV_OK);
    }
}

/* With this fixture, the accepted ends are on I/O threads. */
static size_t late_bytes_max; /* that come after reading was turned off */
static void setup_threads(void)
{
    setup();
    ck_assert_uint_eq(env_uv_start_threads(uv, 2), 2);
    late_bytes_max = 80 << 10;
}

static int timers_fired;
static void on_time(struct env_timer *t)
{
    (void)t;
    timers_fired++;
}

START_TEST(bytes_travel_both_ways_from_a_chosen_address)
{
    static struct env_listener l = {.accept = take, .allows_threads = true};
    struct env_addr to = addr("127.0.0.1", free_port()), from = addr("127.0.0.9", 0);
    static struct end a, b;
    end_init(&a);
    end_init(&b);
    accepting[0] = &b;
    accepted = 0;
    ck_assert_int_eq(env->ops->listen(env, &l, &to), KV_OK);
    inside = true;
    env->ops->connect(env, &a.conn, &to, &from);
    inside = false;
    while (a.opened == 0 || accepted == 0) env_uv_run_once(uv);
    ck_assert_str_eq(accepted_peer.host, "127.0.0.9");
    ck_assert_str_eq(a.conn.peer.host, "127.0.0.1");
    ck_assert_uint_eq(a.conn.peer.port, to.port);

    uint8_t at_b[8], at_a[8];
    b.got = at_b;
    a.got = at_a;
    end_send(&a, "ping", 4);
    ck_assert_int_eq(a.writes_done, 0); /* taken at once, told later */
    while (b.got_size < 4 || a.writes_done == 0) env_uv_run_once(uv);
    end_send(&b, "pong", 4);
    while (a.got_size < 4 || b.writes_done == 0) env_uv_run_once(uv);
    ck_assert_mem_eq(at_b, "ping", 4);
    ck_assert_mem_eq(at_a, "pong", 4);
    ck_assert_int_eq(a.write_err, KV_OK);

    env->ops->close(env, &a.conn);
    env->ops->close(env, &a.conn);
    while (a.closed == 0 || b.closed == 0) env_uv_run_once(uv);
    ck_assert_int_eq(a.close_err, KV_CLOSED);
    ck_assert_int_eq(b.close_err, KV_CLOSED);
    env->ops->close(env, &a.conn); /* even now */
    env->ops->unlisten(env, &l);
    env->ops->unlisten(env, &l);
}
END_TEST

START_TEST(a_reader_that_pauses_holds_the_writer)
{
    enum { SIZE = 16 << 20,
           PARTS = 100 };
    static struct env_listener l;
    static struct end a, b;
    pairs(&l, &a, &b, 1);
    uint8_t *sent = malloc(SIZE);
    b.got = malloc(SIZE);
    ck_assert(sent != NULL && b.got != NULL);
    for (size_t i = 0; i < SIZE; i++) sent[i] = (uint8_t)(i * 2654435761u >> 13);
    struct kv_slice parts[PARTS];
    for (size_t i = 0; i < PARTS; i++) {
        size_t from = SIZE / PARTS * i, to = i == PARTS - 1 ? SIZE : from + SIZE / PARTS;
        parts[i] = kv_slice(sent + from, to - from);
    }
    env->ops->read(env, &b.conn, false);
    a.write.parts = parts;
    a.write.part_count = PARTS;
    env->ops->write(env, &a.conn, &a.write);
    struct env_timer wait = {.fire = on_time};
    timers_fired = 0;
    env->ops->timer_start(env, &wait, KV_MS(50));
    while (timers_fired == 0) env_uv_run_once(uv);
    ck_assert_uint_le(b.got_size, late_bytes_max);
    ck_assert_int_eq(a.writes_done, 0);
    env->ops->read(env, &b.conn, true);
    while (b.got_size < SIZE || a.writes_done == 0) env_uv_run_once(uv);
    ck_assert_int_eq(a.write_err, KV_OK);
    ck_assert_mem_eq(b.got, sent, SIZE);
    free(sent);
    free(b.got);
}
END_TEST

START_TEST(closing_finishes_the_open_write_first)
{
    static struct env_listener l;
    static struct end a, b;
    pairs(&l, _i ? &b : &a, _i ? &a : &b, 1);
    env->ops->read(env, &b.conn, false);
    size_t size = 16 << 20;
    uint8_t *big = calloc(1, size);
    end_send(&a, big, size);
    inside = true;
    env->ops->close(env, &a.conn);
    inside = false;
    while (a.closed == 0) env_uv_run_once(uv);
    ck_assert_int_eq(a.writes_done, 1);
    ck_assert_int_eq(a.write_err, KV_CLOSED);
    env->ops->read(env, &b.conn, true);
    while (b.closed == 0) env_uv_run_once(uv);
    free(big);
}
END_TEST

START_TEST(what_was_taken_at_once_still_arrives_after_close)
{
    static struct env_listener l;
    static struct end a, b;
    pairs(&l, _i ? &b : &a, _i ? &a : &b, 1);
    end_send(&a, "bye", 3);
    env->ops->close(env, &a.conn);
    while (b.closed == 0 || a.closed == 0) env_uv_run_once(uv);
    ck_assert_uint_eq(b.got_size, 3);
    ck_assert_int_eq(a.writes_done, 1);
}
END_TEST

START_TEST(a_write_into_a_dead_connection_is_told)
{
    static struct env_listener l;
    static struct end a, b;
    pairs(&l, _i ? &b : &a, _i ? &a : &b, 1);
    env->ops->read(env, &a.conn, false); /* so that only the write can notice */
    end_send(&a, "x", 1);                /* an I/O thread has stopped reading once this is done */
    while (a.writes_done == 0) env_uv_run_once(uv);
    env->ops->close(env, &b.conn);
    while (b.closed == 0) env_uv_run_once(uv);
    while (a.closed == 0) {
        int before = a.writes_done;
        end_send(&a, "x", 1);
        while (a.writes_done == before) env_uv_run_once(uv);
        if (a.write_err != KV_OK) {
            while (a.closed == 0) env_uv_run_once(uv);
        }
    }
    ck_assert_int_eq(a.write_err, KV_CLOSED);
    ck_assert_int_eq(a.close_err, KV_CLOSED);
}
END_TEST

static struct end *both_of[2];
static int both_ran;
static void both_run(struct env_task *t)
{
    (void)t;
    both_ran++;
    ck_assert(both_of[0]->got_size > 0 && both_of[1]->got_size > 0);
}

START_TEST(tasks_posted_by_io_run_behind_all_ready_io)
{
    static struct env_listener l;
    static struct end dialled[2], taken[2];
    pairs(&l, dialled, taken, 2);
    both_ran = 0;
    for (int i = 0; i < 2; i++) {
        both_of[i] = &taken[i];
        taken[i].both.run = both_run;
        end_send(&dialled[i], "x", 1); /* the loopback delivers before the next poll */
    }
    while (both_ran < 2) env_uv_run_once(uv);
}
END_TEST

static void dial_fails(const char *host, uint16_t port, const char *from, enum kv_err expected)
{
    struct end a;
    end_init(&a);
    struct env_addr to = addr(host, port), local = addr(from == NULL ? "" : from, 0);
    inside = true;
    env->ops->connect(env, &a.conn, &to, from == NULL ? NULL : &local);
    inside = false;
    while (a.closed == 0) env_uv_run_once(uv);
    ck_assert_int_eq(a.opened, 1);
    ck_assert_int_eq(a.open_err, expected);
    ck_assert_int_eq(a.close_err, expected);
}

START_TEST(a_dial_that_fails_says_why_and_closes)
{
    dial_fails("127.0.0.1", free_port(), NULL, KV_CLOSED);
    dial_fails("not an address", 1, NULL, KV_BAD_ARGUMENT);
    dial_fails("", 1, NULL, KV_BAD_ARGUMENT);
    dial_fails("127.0.0.1", 1, "192.0.2.1", KV_UNAVAILABLE);
    dial_fails("127.0.0.1", 1, "::1", KV_BAD_ARGUMENT);
}
END_TEST

START_TEST(a_dial_may_be_given_up)
{
    const char *hosts[] = {"127.0.0.1", "not an address"};
    for (int i = 0; i < 2; i++) {
        struct end a;
        end_init(&a);
        struct env_addr to = addr(hosts[i], free_port());
        env->ops->connect(env, &a.conn, &to, NULL);
        env->ops->close(env, &a.conn);
        while (a.closed == 0) env_uv_run_once(uv);
        ck_assert_int_eq(a.opened, 0);
        ck_assert_int_eq(a.close_err, KV_CLOSED);
    }
}
END_TEST

START_TEST(listening_refuses_with_a_reason)
{
    static struct env_listener l = {.accept = take}, second = {.accept = take};
    struct env_addr a = addr("127.0.0.1", free_port());
    ck_assert_int_eq(env->ops->listen(env, &l, &a), KV_OK);
    ck_assert_int_eq(env->ops->listen(env, &second, &a), KV_BUSY);
    struct env_addr foreign = addr("192.0.2.1", a.port), nonsense = addr("nonsense", 1);
    ck_assert_int_eq(env->ops->listen(env, &second, &foreign), KV_DENIED);
    ck_assert_int_eq(env->ops->listen(env, &second, &nonsense), KV_BAD_ARGUMENT);
    env->ops->unlisten(env, &second);
    env->ops->unlisten(env, &l);
    dial_fails("127.0.0.1", a.port, NULL, KV_CLOSED);
    ck_assert_int_eq(env->ops->listen(env, &l, &a), KV_OK); /* and again */
}
END_TEST

START_TEST(any_address_serves_ipv4_and_names_the_peer_plainly)
{
    static struct env_listener l = {.accept = take};
    struct env_addr any = addr("", free_port()), to = addr("127.0.0.1", any.port);
    struct end a;
    end_init(&a);
    accepting[0] = NULL; /* refused: the dialler is closed */
    accepted = 0;
    ck_assert_int_eq(env->ops->listen(env, &l, &any), KV_OK);
    env->ops->connect(env, &a.conn, &to, NULL);
    while (a.closed == 0) env_uv_run_once(uv);
    ck_assert_int_eq(accepted, 1);
    ck_assert_str_eq(accepted_peer.host, "127.0.0.1");
    ck_assert_int_eq(a.open_err, KV_OK);
}
END_TEST

static void no_work(struct env_work *w)
{
    (void)w;
}

static int works_done;
static void work_done(struct env_work *w)
{
    (void)w;
    works_done++;
}

START_TEST(destroy_closes_what_is_left)
{
    struct env_uv *mine = uv;
    static struct env_listener l;
    static struct end a, b, c;
    pairs(&l, &a, &b, 1);
    end_init(&c);
    struct env_addr to = addr("127.0.0.1", free_port());
    struct env_timer timer = {.fire = on_time};
    struct env_work work = {.run = no_work, .done = work_done};
    timers_fired = works_done = 0;
    env->ops->connect(env, &c.conn, &to, NULL);
    env->ops->timer_start(env, &timer, KV_SECONDS(100));
    env->ops->work(env, &work);
    size_t size = 16 << 20;
    uint8_t *big = calloc(1, size);
    env->ops->read(env, &b.conn, false);
    end_send(&a, big, size);
    setup(); /* the fixture tears down this one */
    env_uv_destroy(mine);
    ck_assert(a.closed == 1 && b.closed == 1 && c.closed == 1);
    ck_assert(a.writes_done == 1 && a.write_err == KV_CLOSED);
    ck_assert(works_done == 1 && timers_fired == 0 && l.impl == NULL);
    free(big);
}
END_TEST

/* The peer is a plain socket, so the loop need not run for it. */
static int plain_peer(struct env_listener *l, struct end *taken)
{
    struct env_addr to = addr("127.0.0.1", free_port());
    struct sockaddr_in a = {
        .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK), .sin_port = htons(to.port)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    *l = (struct env_listener){.accept = take, .allows_threads = true};
    end_init(taken);
    accepting[0] = taken;
    accepted = 0;
    ck_assert_int_eq(env->ops->listen(env, l, &to), KV_OK);
    ck_assert_int_eq(connect(fd, (struct sockaddr *)&a, sizeof a), 0);
    while (accepted == 0) env_uv_run_once(uv);
    env->ops->unlisten(env, l);
    return fd;
}

START_TEST(a_hang_up_is_known_without_running_the_loop)
{
    static struct env_listener l;
    static struct end b;
    struct env_addr local;
    int fd = plain_peer(&l, &b);
    ck_assert(env_uv_local_address(&b.conn, &local) && strcmp(local.host, "127.0.0.1") == 0);
    ck_assert(!env->ops->is_hung_up(env, &b.conn));
    close(fd);
    for (int i = 0; i < 1000 && !env->ops->is_hung_up(env, &b.conn); i++) usleep(1000);
    ck_assert(env->ops->is_hung_up(env, &b.conn) && b.closed == 0);
    while (b.closed == 0) env_uv_run_once(uv);
}
END_TEST

START_TEST(acknowledged_bytes_reach_what_was_written)
{
    static struct env_listener l;
    static struct end b;
    struct env_timer wait = {.fire = on_time};
    int fd = plain_peer(&l, &b);
    end_send(&b, "hello", 5);
    while (b.writes_done == 0 || env->ops->acked_bytes(env, &b.conn) < 5) {
        env->ops->timer_start(env, &wait, KV_MS(1));
        env_uv_run_once(uv);
    }
    env->ops->timer_stop(env, &wait);
    ck_assert_uint_eq(env->ops->acked_bytes(env, &b.conn), 5);
    close(fd);
}
END_TEST

/* So many peers send that the threads wait for the loop, which never runs again. */
START_TEST(abandoning_ends_waiting_threads_and_sends_the_last_write)
{
    enum { PEERS = 40 };
    static struct env_listener l;
    static struct end taken[PEERS];
    static uint8_t bytes[32 << 10];
    int fds[PEERS];
    for (int i = 0; i < PEERS; i++) fds[i] = plain_peer(&l, &taken[i]);
    for (int i = 1; i < PEERS; i++) ck_assert_int_gt(send(fds[i], bytes, sizeof bytes, MSG_DONTWAIT), 0);
    (void)poll(NULL, 0, 20);
    end_send(&taken[0], "bye", 3);
    env_uv_abandon(uv);
    ck_assert_int_eq(recv(fds[0], bytes, 4, MSG_WAITALL), 3);
    for (int i = 0; i < PEERS; i++) {
        ck_assert(taken[i].conn.impl == NULL && taken[i].closed == 0 && taken[i].got_size == 0);
        close(fds[i]);
    }
}
END_TEST

static void add_connection_tests(TCase *t)
{
    tcase_set_timeout(t, 20);
    tcase_add_test(t, bytes_travel_both_ways_from_a_chosen_address);
    tcase_add_test(t, a_reader_that_pauses_holds_the_writer);
    tcase_add_loop_test(t, closing_finishes_the_open_write_first, 0, 2);
    tcase_add_loop_test(t, what_was_taken_at_once_still_arrives_after_close, 0, 2);
    tcase_add_loop_test(t, a_write_into_a_dead_connection_is_told, 0, 2);
    tcase_add_test(t, destroy_closes_what_is_left);
    tcase_add_test(t, a_hang_up_is_known_without_running_the_loop);
    tcase_add_test(t, acknowledged_bytes_reach_what_was_written);
    tcase_add_test(t, abandoning_ends_waiting_threads_and_sends_the_last_write);
}

int main(void)
{
    Suite *s = suite_create("env_uv_net");
    TCase *t = tcase_create("env_uv_net");
    tcase_add_checked_fixture(t, setup, teardown);
    add_connection_tests(t);
    tcase_add_test(t, tasks_posted_by_io_run_behind_all_ready_io);
    tcase_add_test(t, a_dial_that_fails_says_why_and_closes);
    tcase_add_test(t, a_dial_may_be_given_up);
    tcase_add_test(t, listening_refuses_with_a_reason);
    tcase_add_test(t, any_address_serves_ipv4_and_names_the_peer_plainly);
    suite_add_tcase(s, t);
    t = tcase_create("threads");
    tcase_add_checked_fixture(t, setup_threads, teardown);
    add_connection_tests(t);
    suite_add_tcase(s, t);
    return unit_finish(s);
}
