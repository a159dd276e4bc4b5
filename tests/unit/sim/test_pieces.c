/* A string in pieces answers every command as a whole one does, and leaves no row behind. */
#include "client/base/hash.h"
#include "storage/checkpoint/checkpoint_mem.h"
#include "storage/store/store_iterator.h"
#include "tests/unit/sim/transactions.h"

enum { STEPS = 1200 };

/* K and L stand for keys, N for a number, B for a bit offset, V for a value. */
static const char *const forms[] = {"SET K V",
                                    "SET K V",
                                    "SET K V GET",
                                    "MSET K V K V L V",
                                    "APPEND K V",
                                    "SETRANGE K N V",
                                    "SETBIT K B 1",
                                    "SETBIT K B 0",
                                    "GETBIT K B",
                                    "GET K",
                                    "MGET K L",
                                    "STRLEN K",
                                    "GETRANGE K N N",
                                    "GETRANGE K -N -1",
                                    "BITCOUNT K",
                                    "BITCOUNT K B B BIT",
                                    "BITPOS K 1 N",
                                    "BITPOS K 0 B B BIT",
                                    "BITOP XOR K L K",
                                    "BITOP AND K K L",
                                    "BITOP NOT K L",
                                    "BITFIELD K INCRBY i13 B N GET u8 B",
                                    "BITFIELD K SET u8 B 0 GET u8 B SET i64 B N",
                                    "BITFIELD_RO K GET i64 B",
                                    "EXPIREAT K 4000000000",
                                    "EXPIRETIME K",
                                    "PERSIST K",
                                    "GETEX K PXAT 4000000000001",
                                    "TYPE K",
                                    "OBJECT ENCODING K",
                                    "RENAME K L",
                                    "COPY K L REPLACE",
                                    "GETDEL K",
                                    "DEL K",
                                    "GETSET K V",
                                    "LCS K L",
                                    "DUMP K",
                                    "SET K 1000000000000000",
                                    "INCR K",
                                    "SADD s V",
                                    "SUNIONSTORE K s",
                                    "SORT s BY nosort GET K*"};

static void form_expand(uint64_t *seed, struct kv_buf *text)
{
    const char *form = forms[kv_random_next(seed) % (sizeof forms / sizeof *forms)];
    for (const char *c = form; *c != '\0'; c++) {
        uint32_t r = (uint32_t)kv_random_next(seed);
        bool stands_alone = c > form && (c[-1] == ' ' || c[-1] == '-') && (c[1] == ' ' || c[1] == '\0' || c[1] == '*');
        if (!stands_alone || strchr("KLNBV", *c) == NULL) kv_buf_append_u8(text, (uint8_t)*c);
        else if (*c == 'N' || *c == 'B') kv_buf_printf(text, "%u", r % (*c == 'N' ? 120 : 900));
        else if (*c == 'V') kv_buf_printf(text, "%0*u", (int)(r % 90), r);
        else kv_buf_append_u8(text, (uint8_t) "abz"[r % 3]);
    }
}

static uint32_t element_rows(void)
{
    struct store_iterator rows;
    uint32_t count = 0;
    run_for(KV_SECONDS(1));
    store_iterator_open(&rows, cluster_worker(cluster, 2)->store, STORE_ELEMENTS, (struct kv_range){0},
                        STORE_ASCENDING);
    for (struct store_row row; store_iterator_next(&rows, &row) == KV_OK;) count++;
    store_iterator_close(&rows);
    return count;
}

static void replies_compare(uint32_t piece_bytes, bool records, uint64_t *hashes)
{
    uint64_t seed = 1;
    server_limits.string_piece_bytes = piece_bytes;
    start_partitioned();
    for (uint32_t step = 0; step < STEPS; step++) {
        struct kv_buf text = {0};
        for (uint32_t i = 0; i < (step % 2 == 0 ? 1 : 3); i++) {
            form_expand(&seed, &text);
            kv_buf_append_u8(&text, ';');
        }
        text.data[text.size - 1] = '\0';
        const char *reply = (step % 2 == 0 ? ask : ask_txn)(1 + step % 3, (const char *)text.data);
        uint64_t hash = kv_hash64(kv_buf_slice(&last.text), 0);
        if (records) hashes[step] = hash;
        ck_assert_msg(hashes[step] == hash, "step %u: %s: %s", step, text.data, reply);
        if (step % 100 == 0) store_checkpoint(cluster_worker(cluster, 1 + step % 3)->store, NULL);
        kv_buf_free(&text);
    }
    ask(1, "DEL a b z s");
    ck_assert_uint_eq(element_rows(), 0);
    ask(1, "SETBIT a 799 1");
    ck_assert_uint_eq(element_rows(), records ? 0 : 2); /* the first piece, and the one that is not zeros */
    ask(1, "PEXPIRE a 1");
    ck_assert_uint_eq(element_rows(), 0);
    finish();
    server_limits = server_limits_default;
}

START_TEST(pieces_change_no_reply)
{
    static uint64_t hashes[STEPS];
    replies_compare(server_limits_default.string_piece_bytes, true, hashes);
    replies_compare(13, false, hashes);
}
END_TEST

static uint64_t bytes_written_by(const char *command)
{
    struct store_stats before, after;
    struct store *store = cluster_worker(cluster, 1)->store;
    store_checkpoint(store, NULL);
    run_for(KV_SECONDS(1));
    store_stats(store, &before);
    ask(1, command);
    run_for(KV_MS(200));
    store_stats(store, &after);
    return after.memtable_bytes - before.memtable_bytes;
}

START_TEST(a_small_change_writes_one_piece)
{
    start((struct cluster_options){.nodes = 1});
    ck_assert_str_eq(ask(1, "SETBIT k 8000000 1"), ":0\r\n");
    ck_assert_uint_lt(bytes_written_by("SETBIT k 100000 1"), 20000);
    ck_assert_uint_lt(bytes_written_by("SETRANGE k 500000 abc"), 20000);
    ck_assert_uint_lt(bytes_written_by("APPEND k abc"), 20000);
    ck_assert_uint_lt(bytes_written_by("BITFIELD k SET u1 8 1 SET u1 4000000 1 SET u1 7999999 1"), 40000);
    ck_assert_uint_lt(bytes_written_by("EXPIRE k 1000"), 1000);
    ck_assert_str_eq(ask(1, "BITCOUNT k"), ":25\r\n");
    finish();
}
END_TEST

/* Each of these takes more than a tick's work, so only one of them runs between two ticks. */
START_TEST(a_pipeline_of_scans_lets_the_replicas_tick)
{
    static const char *const lines[] = {"DELEX k IFDEQ 0000000000000000", "DIGEST k", "BITCOUNT k", "BITPOS k 1",
                                        "BITOP OR {k}2 k k k k",          "GETEX k",  "GET k"};
    struct answer answers[5] = {};
    server_limits.group_work_per_tick = 200;
    start((struct cluster_options){.nodes = 3});
    ck_assert_str_eq(ask(1, "SETBIT k 8000000 1"), ":0\r\n");
    uint32_t leader = leader_of("k");
    for (size_t line = 0; line < sizeof lines / sizeof *lines; line++) {
        uint64_t began_ns = sim_now_ns(sim);
        for (size_t i = 0; i < 5; i++) send_line(leader, lines[line], &answers[i]);
        for (size_t i = 0; i < 5; i++) {
            ck_assert_int_ne(wait_for(&answers[i])[0], '-');
            ck_assert_int_eq(answers[i].err, KV_OK);
        }
        uint64_t ticks = (sim_now_ns(sim) - began_ns) / KV_MS(NODE_TICK_MS);
        ck_assert_msg(ticks >= 3, "%s", lines[line]);
    }
    for (size_t i = 0; i < 5; i++) kv_buf_free(&answers[i].text);
    finish();
    server_limits = server_limits_default;
}
END_TEST

static void allow_long_strings(void *, struct config *c)
{
    c->value_max = 512 << 20;
}

/* Returns the turns of the event loop during a BITOP OR that names the key k so often. */
static uint64_t turns_of_bitop(uint32_t source_count)
{
    struct kv_slice args[2 + 400] = {kv_str("OR"), kv_str("{k}2")};
    for (uint32_t i = 0; i < source_count; i++) args[2 + i] = kv_str("k");
    uint64_t before = cluster_worker(cluster, 1)->turns;
    ask_args(1, KV_OP_BITOP, args, 2 + source_count);
    return cluster_worker(cluster, 1)->turns - before;
}

START_TEST(a_large_bitop_of_zeros_pauses_and_has_a_limit)
{
    start((struct cluster_options){.nodes = 1, .tune = allow_long_strings});
    ck_assert_str_eq(ask(1, "SETBIT k 4294967295 1"), ":0\r\n");
    uint64_t few = turns_of_bitop(4), many = turns_of_bitop(100);
    ck_assert_str_eq((const char *)last.text.data, ":536870912\r\n");
    ck_assert_uint_gt(many, few + 15);
    ck_assert_str_eq(ask(1, "BITPOS {k}2 1"), ":4294967295\r\n");
    turns_of_bitop(400);
    ck_assert_ptr_nonnull(strstr((const char *)last.text.data, "reads more than 10000000 elements"));
    finish();
}
END_TEST

static void send_scan(struct answer *a)
{
    static struct kv_key from, to;
    ck_assert_int_eq(kv_key_range(defaults.keyspace, kv_str("a"), &from), KV_OK);
    ck_assert_int_eq(kv_key_range(defaults.keyspace, kv_str("h"), &to), KV_OK);
    struct kv_slice args[] = {kv_key_slice(&from), kv_key_slice(&to), kv_str("10"), kv_str("4000000")};
    send_args(1, KV_OP_KVSCAN, args, 4, a);
}

static void start_with_one_range(void)
{
    start((struct cluster_options){.nodes = 1, .work_max_ns = KV_MS(5)});
    struct kv_slice split = kv_str("h");
    define_keyspace(KV_OP_KSCREATE,
                    &(struct kv_keyspace){.name = kv_str("t"), .partitions = 2, .splits = &split, .split_count = 1});
}

static bool has_text(const struct answer *a, const char *text)
{
    for (size_t at = 0; at + strlen(text) <= a->text.size; at++)
        if (memcmp(a->text.data + at, text, strlen(text)) == 0) return true;
    return false;
}

/* The two writes come at each moment of the scan, so that some page has the head of a string that is gone. */
START_TEST(a_scan_lists_no_watch_in_place_of_a_string)
{
    struct answer deleted = {0}, marked = {0};
    struct kv_slice key = kv_str("a");
    start_with_one_range();
    for (uint64_t delay_ns = 0; delay_ns < KV_MS(3); delay_ns += 20000) {
        ask(1, "SETBIT a 200000 1");
        send_scan(&last);
        run_for(delay_ns);
        send_args(1, KV_OP_DEL, &key, 1, &deleted);
        send_args(1, KV_OP_TXMARK, &key, 1, &marked);
        wait_for(&last);
        ck_assert_int_eq(last.err, KV_OK);
        ck_assert(!has_text(&last, "$1\r\na\r\n$0\r\n"));
        ck_assert_str_eq(wait_for(&marked), ":0\r\n");
    }
    kv_buf_free(&deleted.text);
    kv_buf_free(&marked.text);
    finish();
}
END_TEST

static size_t touched_bytes;

static void touch_count(struct kv_slice value)
{
    touched_bytes += value.size;
}

START_TEST(a_cold_string_is_fetched_off_the_loop)
{
    static uint8_t value[1 << 20];
    static const char *const reads[] = {"GET a", "MGET a a", "GETRANGE a 1 -1", "BITCOUNT a", NULL};
    start_with_one_range();
    randombytes_buf_deterministic(value, sizeof value, (uint8_t[randombytes_SEEDBYTES]){0});
    struct kv_slice args[] = {kv_str("a"), kv_slice(value, sizeof value)};
    ck_assert_str_eq(ask_args(1, KV_OP_SET, args, 2), "+OK\r\n");
    struct worker *w = cluster_worker(cluster, 1);
    store_checkpoint(w->store, NULL);
    run_for(KV_SECONDS(1));
    static struct checkpoint_ops counting;
    counting = *w->o.checkpoint->ops;
    counting.touch = touch_count;
    w->o.checkpoint->ops = &counting;
    checkpoint_mem_chill(w->o.checkpoint, 1);
    for (uint32_t i = 0; i < 200; i++) ask_args(1, KV_OP_GET, &(struct kv_slice){value + i, 8}, 1);
    for (size_t i = 0; i < sizeof reads / sizeof *reads; i++) {
        ck_assert(store_is_cold(w->store));
        touched_bytes = 0;
        if (reads[i] != NULL) ask(1, reads[i]);
        else send_scan(&last);
        wait_for(&last);
        ck_assert_int_eq(last.err, KV_OK);
        ck_assert_msg(touched_bytes >= sizeof value, "read %zu fetched %zu bytes", i, touched_bytes);
    }
    finish();
}
END_TEST

SHARED_START_MAIN("pieces", partitioned_options, pieces_change_no_reply, a_small_change_writes_one_piece,
                  a_scan_lists_no_watch_in_place_of_a_string, a_cold_string_is_fetched_off_the_loop,
                  a_pipeline_of_scans_lets_the_replicas_tick, a_large_bitop_of_zeros_pauses_and_has_a_limit)
