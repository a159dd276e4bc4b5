/* Each kind of request that waits for other work is interrupted at each step of that work. It is answered once, a reply
 * that says "not applied" is true, and the node keeps nothing of it. `make sanitize` also finds what is leaked. */
#include "server/core/limits.h"
#include "storage/checkpoint/checkpoint_mem.h"
#include "tests/unit/sim/faults/text.h"

enum interruption { DEADLINE, STOP, KILL, INTERRUPTIONS };
enum setting {
    PLAIN,
    POLLING,
    LARGE,
    COLD,
    FEED,
    PINNED,
    /* NODE leads "a" in those */ AP,
    AP_COLD,
    JOBS
};
enum { NODE = 1, FIRST_DELAY_NS = 120000 };

static const struct scenario {
    enum setting setting;
    const char *command;
    const char *witness; /* NULL, or a read whose reply changes if the command takes effect */
    const char *before;  /* NULL, or a command that prepares the round */
    bool is_unstoppable; /* once it has begun, it goes on without its request */
} scenarios[] = {
    {PLAIN, .command = "KVSPLIT @b#m", .witness = "KVSCAN @b#a @b#z 1 0"},
    {PLAIN, .command = "KVMERGE @b#m", .witness = "KVSCAN @b#a @b#z 1 0", .before = "KVSPLIT @b#m"},
    {PLAIN, .command = "MSET a # z #", .witness = "MGET a z"},
    {PLAIN, .command = "FLUSHDB", .witness = "DBSIZE", .before = "MSET a 1 i 1 z 1"},
    {PLAIN, .command = "DBSIZE", .before = "MSET a 1 i 1 z 1"},
    {PLAIN, .command = "KEYS *", .before = "MSET a 1 i 1 z 1"},
    {PLAIN, .command = "SCAN 0 MATCH a* TYPE string", .before = "MSET a 1 i 1 z 1"},
    {PLAIN, .command = "KVCOUNT @a @b", .before = "SET a 1"},
    {PLAIN, .command = "KVSCAN @a @b 1000 0", .before = "SET a 1"},
    {PLAIN, .command = "TXWATCH a# z#"},
    {PLAIN, .command = "LMPOP 2 a z LEFT", .witness = "LLEN z", .before = "RPUSH z #"},
    {POLLING, .command = "LMPOP 2 b y LEFT"},
    {POLLING, .command = "XREADGROUP GROUP g c STREAMS a# z# > >"},
    {PLAIN, .command = "SCRIPT LOAD return(#)", .is_unstoppable = true},
    {PLAIN, .command = "SCRIPT FLUSH", .is_unstoppable = true},
    {PLAIN, .command = "KVPUBLISH publish 0 channel #"},
    {JOBS, .command = "KVDATABASE 1", .before = "KSDROP db1"},
    {PLAIN, .command = "KVBACKEDUP", .is_unstoppable = true},
    {PLAIN, .command = "KVQUARANTINE 0 PROMISE 1 10000#", .is_unstoppable = true},
    {PLAIN, .command = "KVAWAIT 3 20"},
    {LARGE, .command = "ZUNIONSTORE z 2 a z", .witness = "ZSCORE z m0"},
    {LARGE, .command = "ZUNIONSTORE b 2 a b", .witness = "ZSCORE b m0"},
    {PINNED, .command = "KVBACKUP 0 SALVAGE # $ @a @h -"},
    {FEED, .command = "KVWATCH - - 0 0"},
    {PLAIN, .command = "KVQUARANTINE 0 PROMISE 1 10000#", .is_unstoppable = true},
    {COLD, .command = "GET a#"},
    {COLD, .command = "MGET a# z#"},
    {COLD, .command = "EVAL return(redis.call('INCR',KEYS[1])) 1 a#", .witness = "GET a#"},
    {AP, .command = "SET a #", .witness = "GET a"},
    {AP, .command = "MSET a # z #", .witness = "MGET a z"},
    {AP, .command = "KVLOADROWS $ 0 -", .is_unstoppable = true},
    {AP_COLD, .command = "GET a#"},
};

static void start_for(enum setting setting)
{
    server_limits = server_limits_default;
    if (setting == LARGE) {
        server_limits.command_write_bytes = 512;
        server_limits.bulk_chunk_bytes = 800;
        server_limits.pack_rows = 0; /* so that a few members make a large command */
    }
    if (setting == JOBS) start((struct cluster_options){.nodes = 3});
    else start_partitioned();
    struct kv_keyspace k = {
        .name = kv_str("ap"), .partitions = 1, .replicas = 3, .mode = KV_MODE_AP, .sloppy = true, .read_quorum = 3};
    if (setting == FEED) enable_feed();
    if (setting == AP || setting == AP_COLD) define_keyspace(KV_OP_KSCREATE, &k);
    for (uint32_t i = 0; setting == LARGE && i < 6; i++) ask_text(NODE, "ZADD a 1 m#", i);
    defaults.expects_empty = setting == POLLING;
}

/* A restart moves leaders, ends a backup and warms the store. */
static void prepare(const struct scenario *s, uint32_t round)
{
    struct worker *w = cluster_worker(cluster, NODE);
    if (s->setting < AP) lead_at(NODE, "a");
    if (s->before != NULL) {
        send_text(2, s->before, round, &last);
        wait_for(&last);
    }
    static const char *const pinning[] = {"KVBACKUP 0 PREPARE #", "KVBACKUP 0 FENCE #", "KVBACKUP 0 PIN #",
                                          "KVBACKUP 0 UNFENCE #"};
    for (size_t i = 0; s->setting == PINNED && i < sizeof pinning / sizeof pinning[0]; i++)
        RUN_UNTIL(strstr(ask_text(NODE, pinning[i], round), "\"ready\":true") != NULL)
    if (s->setting == PINNED) run_for(KV_MS(100)); /* for its checkpoint */
    if (s->setting == COLD || s->setting == AP_COLD) {
        checkpoint_mem_chill(w->o.checkpoint, 1);
        for (uint32_t i = 0; !store_is_cold(w->store); i++) {
            ck_assert_uint_lt(i, 1000);
            ask_text(NODE, "GET b#", round * 1000 + i);
        }
    }
    settle();
}

static struct request *request_of(const struct answer *a)
{
    uint64_t place = 0;
    struct request *r;
    while ((r = request_open_next(cluster_worker(cluster, NODE), &place)) != NULL && r->owner != a) continue;
    ck_assert_ptr_nonnull(r);
    return r;
}

static void interrupt(struct request *r, enum interruption how)
{
    struct worker *w = r->w;
    worker_clock_forget(w);
    if (how == DEADLINE) {
        r->deadline_ns = w->routing->deadlines_ns = env_now_ns(w->env);
        request_tick(w, r->deadline_ns);
        worker_turn(w);
        return;
    }
    if (how == STOP) request_drop_all(w);
    cluster_crash(cluster, NODE, SIM_KILL);
    ck_assert(cluster_start(cluster, NODE));
}

static bool is_idle(void)
{
    const struct worker *w = cluster_worker(cluster, NODE);
    /* A node that has been the coordinator keeps one job, for the swaps of restores. */
    const struct worker_job *others = w->swap != NULL ? w->jobs->next : w->jobs;
    return others == NULL && w->routing->open.count == 0 && lock_rows() == 0;
}

/* False: the command ended before that. */
static bool interrupt_after(const struct scenario *s, enum interruption how, uint64_t delay_ns, uint32_t *suspended)
{
    static uint32_t round;
    char seen[256] = "";
    struct answer a = {0};
    prepare(s, ++round);
    if (s->witness != NULL) (void)snprintf(seen, sizeof seen, "%s", ask_text(2, s->witness, round));
    send_text(NODE, s->command, round, &a);
    if (delay_ns > 0) run_for(delay_ns);
    /* What follows a read's round is too brief for the later delays to meet. */
    while (delay_ns == FIRST_DELAY_NS && !a.done && request_of(&a)->state == REQUEST_READING) sim_step(sim);
    bool is_interrupted = !a.done;
    if (is_interrupted) {
        struct request *r = request_of(&a);
        *suspended += r->state == REQUEST_SUSPENDED || (s->is_unstoppable && r->state == REQUEST_FORWARDED);
        interrupt(r, how);
        ck_assert(a.done == (how != KILL));
    } else {
        ck_assert_msg(a.err == KV_OK, "%s: %s %s", s->command, kv_err_name(a.err), (const char *)a.text.data);
    }
    bool is_denied = a.done && a.err != KV_OK && a.applied == KV_APPLIED_NO;
    ck_assert_msg(!is_denied || !s->is_unstoppable, "%s goes on, but said that it was not applied", s->command);
    a.done = false;
    run_for(KV_MS(100));
    settle();
    RUN_UNTIL(is_idle())
    ck_assert_msg(!a.done, "%s was answered twice", s->command);
    if (is_denied && s->witness != NULL)
        ck_assert_msg(strcmp(ask_text(2, s->witness, round), seen) == 0, "%s took effect, but said not", s->command);
    if (s->setting == PINNED) send_text(NODE, "KVBACKUP 0 END #", round, &last); /* refused after a restart */
    kv_buf_free(&a.text);
    return is_interrupted;
}

START_TEST(a_request_is_interrupted_at_each_step)
{
    const struct scenario *s = &scenarios[_i];
    uint64_t steps = (uint64_t)unit_sized(2, 8); /* in which the delay about doubles */
    start_for(s->setting);
    for (enum interruption how = 0; how < INTERRUPTIONS; how++) {
        uint32_t suspended = 0;
        for (uint64_t delay_ns = 0; interrupt_after(s, how, delay_ns, &suspended);) {
            if (how != DEADLINE && unit_sized(suspended > 0, false)) break; /* restarts are slow */
            delay_ns += FIRST_DELAY_NS + (how == DEADLINE && s->setting != JOBS ? delay_ns / steps : delay_ns * 8);
        }
        ck_assert_msg(suspended > 0, "%s was never suspended", s->command);
    }
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("interrupted");
    TCase *c = tcase_create("interrupted");
    tcase_add_loop_test(c, a_request_is_interrupted_at_each_step, 0, sizeof scenarios / sizeof scenarios[0]);
    tcase_set_timeout(c, 60);
    share_start(c, partitioned_options);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
