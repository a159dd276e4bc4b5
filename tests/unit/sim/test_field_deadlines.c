/* Deadlines of hash fields. The reference is an array of fields that knows nothing of rows. */
#include <inttypes.h>
#include <stdarg.h>

#include "client/base/hash.h"
#include "server/commands/collection/field_deadlines.h"
#include "tests/sim/commands/model.h"
#include "tests/sim/row_check.h"
#include "tests/unit/sim/transactions.h"

enum { FIELDS = 90, LONG_NAME_BYTES = 300, WORDS_MAX = 16 };

static struct model subject;
static struct kv_buf reply;
static uint64_t seed;
static uint32_t field_count;
static struct {
    uint32_t value; /* 0: there is no such field */
    uint64_t ms;
} fields[FIELDS];
static uint64_t key_ms;

static uint32_t draw(uint32_t below)
{
    return (uint32_t)(kv_random_next(&seed) % below);
}

/* One name is too long for a pack, and for the key of a row. */
static const char *name_of(uint32_t i)
{
    static char names[2][LONG_NAME_BYTES + 1];
    static uint32_t turn;
    char *name = names[turn++ % 2];
    (void)snprintf(name, sizeof names[0], "%0*u", i == 30 ? LONG_NAME_BYTES : 1, i);
    return name;
}

/* Returns the reply in RESP2. */
__attribute__((format(printf, 1, 2))) static const char *run(const char *format, ...)
{
    char text[1024];
    struct kv_slice words[WORDS_MAX];
    uint32_t count = 0;
    va_list list;
    va_start(list, format);
    (void)vsnprintf(text, sizeof text, format, list);
    va_end(list);
    for (char *rest = text, *word; (word = strsep(&rest, " ")) != NULL;) words[count++] = kv_str(word);
    kv_buf_clear(&reply);
    subject.version.index++;
    ck_assert_msg(model_run(&subject, kv_op_find(words[0]), words + 1, count - 1, &reply), "%s", subject.why);
    kv_buf_append_u8(&reply, 0);
    return (const char *)kv_buf_slice(&reply).data;
}

static int64_t number(const char *text)
{
    const char *colon = strchr(text, ':');
    ck_assert_msg(colon != NULL, "%s", text);
    return strtoll(colon + 1, NULL, 10);
}

#define FOR_ROWS(c, of_class)                                                                                          \
    for (const struct overlay_change *c = subject.rows.first; c != NULL; c = c->next)                                  \
        if (c->op.kind == STORE_PUT && c->op.row.class == (of_class))

/* Returns the number of element rows. */
static size_t check_rows(void)
{
    struct row_check check = {.kind = subject.rule.kind};
    size_t count = 0;
    FOR_ROWS(c, STORE_DATA) row_check_add(&check, &c->op.row);
    FOR_ROWS(c, STORE_ELEMENTS) row_check_add(&check, &c->op.row), count++;
    ck_assert_msg(row_check_end(&check), "%s", check.why);
    return count;
}

static void begin(void)
{
    ck_assert_int_ge(sodium_init(), 0);
    model_init(&subject, KV_KEY_HASH);
    memset(fields, 0, sizeof fields);
    key_ms = 0;
}

static void end(void)
{
    model_clear(&subject);
    kv_buf_free(&reply);
    server_limits = server_limits_default;
}

/* ---- against the reference ---- */

/* Returns how many fields are left. */
static uint32_t forget_due(void)
{
    uint32_t count = 0;
    bool is_over = key_ms != 0 && key_ms <= subject.clock_ms;
    for (uint32_t i = 0; i < FIELDS; i++) {
        if (is_over || (fields[i].ms != 0 && fields[i].ms <= subject.clock_ms)) fields[i].value = 0;
        if (fields[i].value == 0) fields[i].ms = 0;
        count += fields[i].value != 0;
    }
    if (count == 0) key_ms = 0;
    return count;
}

static void restore_dump(void)
{
    struct kv_buf dump = {0};
    struct resp_value payload;
    char ms[24];
    run("DUMP h");
    kv_buf_append_slice(&dump, kv_buf_slice(&reply));
    ck_assert_int_eq(resp_next(&(struct kv_slice){dump.data, dump.size}, SIZE_MAX, &payload), KV_OK);
    (void)snprintf(ms, sizeof ms, "%" PRIu64, key_ms);
    const struct kv_slice args[] = {kv_str("h"), kv_str(ms), payload.text, kv_str("REPLACE"), kv_str("ABSTTL")};
    if (!payload.is_null) ck_assert(model_run(&subject, KV_OP_RESTORE, args, 5, &reply));
    kv_buf_free(&dump);
}

static void change(uint32_t live)
{
    uint32_t i = draw(field_count), j = draw(field_count), value = 1 + draw(99), what = draw(40);
    uint64_t ms = subject.clock_ms + (uint64_t)draw(12) * (draw(3) == 0 ? 100 : 5);
    bool exists = fields[i].value != 0;
    if (what < 16) {
        run("HSETEX h PXAT %" PRIu64 " FIELDS 2 %s %u %s %u", ms, name_of(i), value, name_of(j), value);
        fields[i].value = fields[j].value = value;
        fields[i].ms = fields[j].ms = ms;
    } else if (what < 18) {
        ck_assert_int_eq(number(run("HSET h %s %u", name_of(i), value)), !exists);
        fields[i].value = value;
        fields[i].ms = 0;
    } else if (what < 20) {
        ck_assert_int_eq(number(run("HINCRBY h %s 1", name_of(i))), ++fields[i].value);
    } else if (what < 25) {
        int64_t outcome = number(run("HPEXPIREAT h %" PRIu64 " FIELDS 2 %s %s", ms, name_of(i), name_of(j)));
        ck_assert_int_eq(outcome, !exists ? -2 : ms > subject.clock_ms ? 1 : 2);
        fields[i].ms = fields[j].ms = ms;
    } else if (what < 26) {
        ck_assert_int_eq(number(run("HPERSIST h FIELDS 1 %s", name_of(i))), !exists ? -2 : fields[i].ms != 0 ? 1 : -1);
        fields[i].ms = 0;
    } else if (what < 32) {
        ck_assert_int_eq(number(run("HDEL h %s %s", name_of(i), name_of(j))),
                         exists + (i != j && fields[j].value != 0));
        fields[i].value = fields[j].value = 0;
    } else if (what < 33) {
        ck_assert_int_eq(number(run("PEXPIREAT h %" PRIu64, key_ms = ms + 300)), live > 0);
    } else if (what < 34) {
        ck_assert_int_eq(number(run("PERSIST h")), key_ms != 0);
        key_ms = 0;
    } else if (what < 36) {
        run("RENAME h other");
        run("RENAME other h");
    } else if (what < 37) {
        restore_dump();
    } else {
        run("KVEXPIRE h h");
    }
}

/* The reply has `count` fields, each with `width` items and its value in the second, behind `skipped` values. */
static void expect_fields(uint32_t skipped, uint32_t count, uint32_t width)
{
    struct kv_slice rest = kv_buf_slice(&reply);
    struct resp_value v;
    for (uint32_t i = 0; i <= skipped; i++) ck_assert_int_eq(resp_next(&rest, SIZE_MAX, &v), KV_OK);
    ck_assert_int_eq(v.number, count * width);
    for (uint64_t items[3] = {0}; count > 0; count--) {
        for (uint32_t i = 0; i < width && resp_next(&rest, SIZE_MAX, &v) == KV_OK; i++)
            items[i] = strtoull((const char *)v.text.data, NULL, 10);
        ck_assert_uint_eq(items[1], fields[items[0]].value);
        if (width == 3) ck_assert_uint_eq(items[2], fields[items[0]].ms);
    }
}

static void compare(uint32_t live)
{
    uint32_t i = draw(field_count);
    ck_assert_int_eq(number(run("HLEN h")), live);
    ck_assert_int_eq(number(run("EXISTS h")), live > 0);
    ck_assert_int_eq(number(run("PEXPIRETIME h")), live == 0 ? -2 : key_ms == 0 ? -1 : (int64_t)key_ms);
    ck_assert_int_eq(number(run("HEXISTS h %s", name_of(i))), fields[i].value != 0);
    int64_t ms = fields[i].value == 0 ? -2 : fields[i].ms == 0 ? -1 : (int64_t)fields[i].ms;
    ck_assert_int_eq(number(run("HPEXPIRETIME h FIELDS 1 %s", name_of(i))), ms);
    ck_assert_int_eq(strcmp(run("HGET h %s", name_of(i)), "$-1\r\n") != 0, fields[i].value != 0);
    run("HGETALL h");
    expect_fields(0, live, 2);
    run("HSCAN h 0 COUNT 1000 WITHDEADLINES");
    expect_fields(2, live, 3);
    run("HRANDFIELD h 3 WITHVALUES");
    expect_fields(0, live < 3 ? live : 3, 2);
}

START_TEST(commands_see_the_fields_of_the_reference)
{
    for (uint64_t round = 0; round < (uint64_t)unit_sized(24, 600); round++) {
        begin();
        seed = round;
        field_count = (const uint32_t[]){2, 6, 25, FIELDS}[round % 4];
        if (round % 3 == 0) server_limits.pack_rows = draw(12);
        server_limits.expired_fields = 1 + draw(4);
        for (uint32_t i = 0; i < 250; i++) {
            subject.clock_ms += draw(6);
            change(forget_due());
            compare(forget_due());
            (void)check_rows();
        }
        end();
    }
}
END_TEST

/* ---- single cases ---- */

START_TEST(a_small_hash_stays_one_row_and_sheds_its_trailer)
{
    begin();
    run("HSET h a 1 b 2");
    int64_t plain_bytes = number(run("KVUSAGE h"));
    run("HEXPIRE h 100 FIELDS 2 a b");
    ck_assert_uint_eq(check_rows(), 0);
    ck_assert_int_gt(number(run("KVUSAGE h")), plain_bytes);
    run("HPERSIST h FIELDS 2 a b");
    ck_assert_int_eq(number(run("KVUSAGE h")), plain_bytes);
    end();
}
END_TEST

START_TEST(sampling_sorting_and_keepttl_pass_over_due_fields)
{
    begin();
    for (uint32_t i = 0; i < 400; i++)
        run("HSETEX h PX %u FIELDS 1 %s%u 1", i % 3 == 0 ? 10 : 99, i % 3 == 0 ? "x" : "", i);
    run("RPUSH list h");
    ck_assert_str_eq(run("SORT list BY nosort GET *->x0"), "*1\r\n$1\r\n1\r\n");
    subject.clock_ms += 10;
    ck_assert_str_eq(run("SORT list BY nosort GET *->x0"), "*1\r\n$-1\r\n");
    for (uint32_t i = 0; i < 20; i++) ck_assert_ptr_null(strchr(run("HRANDFIELD h -8"), 'x'));
    run("SET h text KEEPTTL");
    ck_assert_int_eq(number(run("TTL h")), -1);
    end();
}
END_TEST

/* With these limits, a command that read more than a few rows would be refused. */
START_TEST(removing_due_fields_reads_only_those_and_is_never_refused)
{
    begin();
    for (uint32_t i = 0; i < 300; i++) run("HSETEX h PX %u FIELDS 1 %u 1", i < 100 ? 10 : 99, i);
    subject.clock_ms += 10;
    server_limits = server_limits_least;
    server_limits.expired_fields = 20;
    ck_assert_int_eq(number(run("HEXISTS h 7")), 0);
    for (size_t left = 300; left > 200; left -= left - 200 < 21 ? left - 200 : 21) {
        server_limits.element_bytes = server_limits_default.element_bytes;
        ck_assert_uint_eq(check_rows(), 3 * left);
        ck_assert_int_eq(number(run("KVEXPIRE h")), 0);
    }
    ck_assert_int_eq(number(run("HLEN h")), 200);
    server_limits = server_limits_default;
    run("HSET h lasting 1");
    subject.clock_ms += 99;
    server_limits.command_rows = server_limits_least.command_rows;
    ck_assert_int_eq(number(run("HLEN h")), 1);
    end();
}
END_TEST

START_TEST(a_copy_hides_due_fields_from_an_earlier_clock)
{
    for (uint32_t pack_rows = 0; pack_rows <= 64; pack_rows += 64) {
        begin();
        server_limits.pack_rows = pack_rows;
        run("HSETEX h PX 10 FIELDS 1 due 1");
        run("HSET h lasting 1");
        subject.clock_ms += 100;
        run("COPY h copy");
        subject.clock_ms -= 100; /* as the copy's partition may have it */
        ck_assert_int_eq(number(run("HLEN copy")), 1);
        ck_assert_int_eq(number(run("HPEXPIRE copy 20 FIELDS 1 lasting")), 1);
        ck_assert_str_eq(run("HKEYS copy"), "*1\r\n$7\r\nlasting\r\n");
        (void)check_rows();
        end();
    }
}
END_TEST

/* ---- in a cluster ---- */

static uint64_t stored_fields(const char *key)
{
    struct worker *w = cluster_worker(cluster, 1);
    struct kv_key encoded;
    struct kv_slice row;
    struct value head;
    ck_assert_int_eq(kv_key_encode(&keyspaces_find(w, defaults.keyspace)->rule, kv_str(key), &encoded), KV_OK);
    if (store_get(w->store, STORE_DATA, kv_key_slice(&encoded), kv_slice(NULL, 0), &row) != KV_OK) return 0;
    ck_assert_int_eq(value_read(kv_key_slice(&encoded), row, &head), KV_OK);
    return head_words_get(&head).count;
}

static void set_fields(const char *key, uint32_t count, uint64_t first_ms, uint32_t step_ms)
{
    char command[96];
    for (uint32_t i = 0; i < count; i++) {
        (void)snprintf(command, sizeof command, "HSETEX %s PXAT %" PRIu64 " FIELDS 1 f%u v", key,
                       first_ms + (uint64_t)i * step_ms, i);
        ck_assert_str_eq(ask(1, command), ":1\r\n");
    }
}

static uint64_t wall_ms(void)
{
    return env_wall_ms(cluster_worker(cluster, 1)->env);
}

START_TEST(due_fields_are_removed_unasked_and_the_last_takes_the_key)
{
    start_partitioned();
    server_limits.expired_fields = 8;
    uint64_t due_ms = wall_ms() + 4000;
    set_fields("a", 70, due_ms, 0);
    ck_assert_str_eq(ask(1, "HSETEX a PX 9000 FIELDS 1 last v"), ":1\r\n");
    for (uint32_t node = 1; node <= 3; node++) store_checkpoint(cluster_worker(cluster, node)->store, NULL);
    run_ms(due_ms - wall_ms() - 10);
    ck_assert_str_eq(ask(1, "HLEN a"), ":71\r\n");
    run_ms(20);
    ck_assert_str_eq(ask(1, "DBSIZE"), ":1\r\n");
    RUN_UNTIL(stored_fields("a") == 1)
    uint64_t last_ms = (uint64_t)number(ask(1, "HPEXPIRETIME a FIELDS 1 last"));
    run_ms(last_ms - wall_ms() + 1);
    ck_assert_uint_eq(stored_fields("a"), 1);
    ck_assert_str_eq(ask(1, "DBSIZE"), ":0\r\n");
    ck_assert_str_eq(ask(1, "KEYS *"), "*0\r\n");
    RUN_UNTIL(stored_fields("a") == 0)
    finish();
    server_limits = server_limits_default;
}
END_TEST

/* The leader's clock is 300 ms ahead. What it has reported as due must stay so under the next leader. */
START_TEST(a_field_that_was_seen_due_stays_gone)
{
    static const char *const reads[] = {"HEXISTS a f", "HLEN a", "HEXISTS a f;EXISTS z", "HEXISTS a f;DEL z"};
    for (size_t i = 0; i < sizeof reads / sizeof reads[0]; i++) {
        start_partitioned();
        uint32_t leader = leader_of("a");
        ck_assert_str_eq(ask(leader, "HSET a other v"), ":1\r\n");
        ck_assert_str_eq(ask(leader, "HSETEX a PX 2000 FIELDS 1 f v"), ":1\r\n");
        sim_host_wall_jump(cluster_host(cluster, leader), (int64_t)KV_MS(300));
        run_ms(1720);
        ck_assert_int_eq(number(i < 2 ? ask(leader, reads[i]) : ask_txn(leader, reads[i])), i == 1);
        cluster_transfer(cluster, leader);
        RUN_UNTIL(leader_of("a") != leader && leader_of("a") != 0)
        ck_assert_str_eq(ask(leader, "HEXISTS a f"), ":0\r\n");
        finish();
    }
}
END_TEST

START_TEST(the_clock_of_another_partition_hides_no_field)
{
    start_partitioned();
    uint32_t ahead = leader_of("z");
    for (uint32_t tries = 0; leader_of("a") == ahead && tries < 8; tries++) {
        cluster_transfer(cluster, ahead);
        run_ms(1000);
        ahead = leader_of("z");
    }
    ck_assert_uint_ne(leader_of("a"), ahead);
    ck_assert_str_eq(ask(1, "HSET a other v"), ":1\r\n");
    ck_assert_str_eq(ask(1, "HSETEX a PX 2000 FIELDS 1 f v"), ":1\r\n");
    sim_host_wall_jump(cluster_host(cluster, ahead), (int64_t)KV_MS(300));
    run_ms(1800);
    ck_assert_int_eq(number(ask_txn(1, "HEXISTS a f;DEL z")), 1);
    ck_assert_str_eq(ask(1, "HEXISTS a f"), ":1\r\n");
    finish();
}
END_TEST

START_TEST(reads_and_transactions_end_while_fields_keep_expiring)
{
    start_partitioned();
    uint64_t first_ms = wall_ms() + 6000;
    set_fields("a", 600, first_ms, 1);
    run_ms(first_ms - wall_ms() + 50);
    for (uint32_t i = 0; i < 3; i++) {
        int64_t most = (int64_t)(first_ms + 600 - wall_ms());
        int64_t live = number(i == 0 ? ask(2, "HLEN a") : ask_txn(2, i == 1 ? "HLEN a;EXISTS z" : "HLEN a;DEL z"));
        ck_assert_int_le(live, most);
        ck_assert_int_gt(live, most - 150);
    }
    finish();
}
END_TEST

SHARED_START_MAIN("field deadlines", partitioned_options, commands_see_the_fields_of_the_reference,
                  a_small_hash_stays_one_row_and_sheds_its_trailer, sampling_sorting_and_keepttl_pass_over_due_fields,
                  removing_due_fields_reads_only_those_and_is_never_refused,
                  a_copy_hides_due_fields_from_an_earlier_clock,
                  due_fields_are_removed_unasked_and_the_last_takes_the_key, a_field_that_was_seen_due_stays_gone,
                  the_clock_of_another_partition_hides_no_field, reads_and_transactions_end_while_fields_keep_expiring)
