#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/kv_txn.h"

/* libkv's transactions against a cluster.
 *   txn_client ADDRESS KEY_FILE api
 *   txn_client ADDRESS KEY_FILE transfers COUNT SEED   between the accounts hot0 to hot9 */
#define CHECK(condition) check(condition, #condition, __LINE__)

static struct kv *kv;
static struct kv_result r;

static void check(bool holds, const char *what, int line)
{
    if (holds) return;
    fprintf(stderr, "line %d: %s; %s\n", line, what, r.text);
    exit(1);
}

static bool holds(const char *key, const char *value)
{
    return kv_get(kv, kv_str(key), &r) == KV_OK && kv_slice_eq(r.value, kv_str(value));
}

static struct kv_txn *begin(void)
{
    struct kv_txn *t;
    CHECK(kv_txn_begin(kv, &t) == KV_OK);
    return t;
}

struct transfer {
    char from[8], to[8];
    const char *idempotency_key;
};

static enum kv_err add(struct kv_txn *t, const char *key, int64_t delta, struct kv_result *out)
{
    int64_t balance = 0;
    char digits[21];
    if (kv_txn_get(t, kv_str(key), out) == KV_OK) CHECK(kv_parse_i64(out->value, &balance));
    else if (out->err != KV_NOT_FOUND) return out->err;
    return kv_txn_put(t, kv_str(key), kv_slice(digits, kv_format_i64(balance + delta, digits)), 0);
}

static enum kv_err transfer(struct kv_txn *t, void *context, struct kv_result *out)
{
    const struct transfer *x = context;
    if (x->idempotency_key != NULL) kv_txn_set_idempotency_key(t, kv_str(x->idempotency_key), kv_str(""));
    enum kv_err err = add(t, x->from, -1, out);
    return err == KV_OK ? add(t, x->to, 1, out) : err;
}

/* Its first run reads x, lets x change, reads y and gives up. */
static enum kv_err gives_up(struct kv_txn *t, void *context, struct kv_result *out)
{
    int *runs = context;
    kv_txn_get(t, kv_str("x"), out);
    if (++*runs == 1) kv_put(kv, kv_str("x"), kv_str("changed"), NULL, out);
    kv_txn_get(t, kv_str("y"), out);
    kv_txn_put(t, kv_str("y"), kv_str("never"), 0);
    return KV_CONDITION;
}

static void test_isolation(void)
{
    struct kv_txn *t = begin(), *other = begin();
    CHECK(kv_txn_get(t, kv_str("x"), &r) == KV_NOT_FOUND);
    kv_txn_put(t, kv_str("y"), kv_str("1"), 0);
    CHECK(kv_txn_get(t, kv_str("y"), &r) == KV_OK && kv_slice_eq(r.value, kv_str("1")));
    CHECK(kv_txn_get(other, kv_str("y"), &r) == KV_NOT_FOUND);
    kv_txn_put(other, kv_str("x"), kv_str("2"), 0);
    CHECK(kv_txn_commit(t, &r) == KV_OK && r.applied == KV_APPLIED_YES);
    CHECK(kv_txn_commit(other, &r) == KV_CONFLICT && r.applied == KV_APPLIED_NO); /* write skew */
    CHECK(holds("y", "1") && kv_get(kv, kv_str("x"), &r) == KV_NOT_FOUND);

    t = begin();
    kv_txn_del(t, kv_str("y"));
    CHECK(kv_txn_get(t, kv_str("y"), &r) == KV_NOT_FOUND);
    kv_txn_abort(t);
    int runs = 0;
    CHECK(kv_txn_run(kv, gives_up, &runs, 0, &r) == KV_CONDITION && runs == 2 && holds("y", "1"));
    CHECK(kv_txn_commit(begin(), &r) == KV_OK);
}

static void test_failures(void)
{
    struct kv_txn *t = begin();
    kv_txn_put(t, kv_str("y"), kv_str("9"), 0);
    kv_txn_command(t, KV_OP_INCR, (struct kv_slice[]){kv_str("x")}, 1);
    CHECK(kv_txn_get(t, kv_str("x"), &r) == KV_BAD_ARGUMENT);
    CHECK(kv_txn_commit(t, &r) == KV_ROLLED_BACK && r.number == 1 && holds("y", "1"));

    t = begin();
    kv_txn_get(t, kv_str("x"), &r);
    kv_txn_require(t, &(struct kv_txn_condition){.test = KV_TXN_AT_LEAST, .key = kv_str("y"), .number = 2});
    CHECK(kv_txn_commit(t, &r) == KV_CONDITION && r.number == 0);

    static char large[1 << 20];
    t = begin();
    for (int i = 0; i < 16; i++) kv_txn_put(t, kv_str("y"), kv_slice(large, sizeof large), 0);
    CHECK(kv_txn_commit(t, &r) == KV_TOO_BIG && holds("y", "1"));
}

static void test_idempotency(void)
{
    struct transfer once = {"p", "q", "order-1"}, other = {"p", "r", "order-1"};
    for (int i = 0; i < 2; i++) CHECK(kv_txn_run(kv, transfer, &once, 0, &r) == KV_OK);
    CHECK(holds("p", "-1") && holds("q", "1"));
    CHECK(kv_txn_run(kv, transfer, &other, 0, &r) == KV_KEY_REUSED);
    for (int i = 0; i < 2; i++) {
        kv_set_idempotency_key(kv, kv_str("order-2"));
        CHECK(kv_get(kv, kv_str("q"), &r) == KV_OK); /* a read does not use the key up */
        CHECK(kv_incr(kv, kv_str("q"), 5, &r) == KV_OK && r.number == 6);
    }
    CHECK(kv_incr(kv, kv_str("q"), 5, &r) == KV_OK && r.number == 11);
}

int main(int argc, char **argv)
{
    char why[KV_TEXT_BYTES];
    CHECK(argc >= 4);
    CHECK(kv_open(&(struct kv_options){.addresses = argv[1], .key_file = argv[2], .timeout_ms = 30000}, &kv, why) ==
          KV_OK);
    if (argc == 4) {
        test_isolation();
        test_failures();
        test_idempotency();
    }
    for (long i = 0, count = argc == 6 ? strtol(argv[4], NULL, 10) : 0; i < count; i++) {
        struct transfer x = {0};
        (void)snprintf(x.from, sizeof x.from, "hot%ld", (i + strtol(argv[5], NULL, 10)) % 10);
        (void)snprintf(x.to, sizeof x.to, "hot%ld", i * 3 % 10);
        CHECK(kv_txn_run(kv, transfer, &x, 0, &r) == KV_OK);
    }
    kv_close(kv);
    return 0;
}
