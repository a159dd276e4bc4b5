/* Writes that follow each other through one node keep their order, and succeed, through splits and merges. */
#include "tests/unit/sim/transactions.h"

enum { NODES = 5, KEYS = 3 };
static const char *const keys[KEYS] = {"a", "j", "t"};

/* A client that increments a key of its own without waiting for replies. */
static struct stream {
    char key[8];
    uint64_t sent, answered;
} streams[NODES][KEYS];

static void check_count(struct request *r, const struct kv_reply *reply)
{
    struct stream *s = r->owner;
    ck_assert_msg(reply->err == KV_OK, "%s: %s", s->key, kv_err_name(reply->err));
    uint64_t count = strtoull((const char *)reply->value.data + 1, NULL, 10);
    ck_assert_msg(count == r->owner_id, "write %d of %s ran as number %d", (int)r->owner_id, s->key, (int)count);
    s->answered++;
}

static void increment_all(void)
{
    for (uint32_t i = 0; i < NODES * KEYS; i++) {
        struct stream *s = &streams[i / KEYS][i % KEYS];
        struct kv_slice key = kv_str(s->key);
        struct request *r = request_make(cluster_worker(cluster, 1 + i / KEYS));
        worker_clock_forget(r->w);
        r->body = (struct kv_request){.op = KV_OP_INCR, .args = &key, .arg_count = 1, .keyspace = defaults.keyspace};
        r->body.roams = i % KEYS == KEYS - 1; /* as over HTTP: refused at once if the node seems cut off */
        r->done = check_count;
        r->owner = s;
        r->owner_id = ++s->sent;
        request_start(r);
    }
}

static void write_for(uint32_t ms)
{
    for (uint32_t i = 0; i < ms; i++, run_for(KV_MS(1))) increment_all();
}

/* With two workers, a merge is refused until its replicas are on the same one. */
static void reshape_under_writes(enum kv_op op, const char *key)
{
    for (int tries = 0; tries == 0 || last.err != KV_OK; tries++) {
        ck_assert_msg(tries < 20, "%s", (const char *)last.text.data);
        send_reshape(1, op, key, &last);
        for (int ms = 0; !last.done; ms++, write_for(1)) ck_assert_int_lt(ms, 10000);
        write_for(last.err == KV_OK ? 10 : 100);
    }
}

/* Two of the nodes hold no replica, and hear of the two sides of a split at different times. */
static void check_order(uint32_t workers)
{
    start((struct cluster_options){.nodes = NODES, .replicas = 3, .workers = workers, .tune = keep_placement});
    define_keyspace(KV_OP_KSCREATE, &(struct kv_keyspace){.name = kv_str("t"), .partitions = 1, .replicas = 3});
    for (uint32_t i = 0; i < NODES * KEYS; i++) {
        struct stream *s = &streams[i / KEYS][i % KEYS];
        *s = (struct stream){0};
        (void)snprintf(s->key, sizeof s->key, "%s%u", keys[i % KEYS], i / KEYS);
    }
    write_for(20);
    for (int round = 0; round < 3; round++) {
        reshape_under_writes(KV_OP_KVSPLIT, "h");
        reshape_under_writes(KV_OP_KVSPLIT, "p");
        write_for(100);
        reshape_under_writes(KV_OP_KVMERGE, round % 2 == 0 ? "h" : "p");
        reshape_under_writes(KV_OP_KVMERGE, round % 2 == 0 ? "p" : "h");
    }
    for (uint32_t i = 0; i < NODES * KEYS; i++) RUN_UNTIL(streams[i / KEYS][i % KEYS].answered == streams[0][0].sent)
    finish();
}

START_TEST(with_one_worker)
{
    check_order(1);
}
END_TEST

START_TEST(with_two_workers)
{
    check_order(2);
}
END_TEST

UNIT_MAIN("write order", with_one_worker, with_two_workers)
