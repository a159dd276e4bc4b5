#include "tools/kvctl/data/txn.h"

#include <inttypes.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/kv_txn.h"
#include "client/wire/resp.h"
#include "tools/kvctl/data/quorum.h"
#include "tools/kvctl/data/txn_file.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"
#include "tools/kvctl/resp/reply.h"

/* kvctl txn, and the options about idempotency keys. */

bool txn_key_parse(struct kvctl *k, const struct args *a, struct kv_slice *out)
{
    const char *key = args_get(a, "idempotency-key");
    *out = kv_str(key == NULL ? "" : key);
    if (key == NULL || (out->size > 0 && out->size <= KV_TXN_IDEMPOTENCY_KEY_BYTES_MAX)) return true;
    kvctl_say(k, "--idempotency-key takes 1 to %d bytes, not %zu", KV_TXN_IDEMPOTENCY_KEY_BYTES_MAX, out->size);
    return false;
}

int txn_key_apply(struct kvctl *k, const struct args *a)
{
    struct kv_slice key;
    return txn_key_parse(k, a, &key) && kv_set_idempotency_key(k->kv, key) == KV_OK ? EXIT_OK : EXIT_USAGE;
}

bool txn_retention_parse(struct kvctl *k, const struct args *a, struct kv_keyspace *keyspace)
{
    const char *text = args_get(a, "idempotency-retention");
    uint64_t ns = 0;
    if (text == NULL) return true;
    keyspace->idempotency_retention_ms = kv_parse_duration(text, &ns) ? ns / 1000000 : 0;
    if (keyspace->idempotency_retention_ms >= KV_TXN_RETENTION_MS_MIN &&
        keyspace->idempotency_retention_ms <= KV_TXN_RETENTION_MS_MAX)
        return true;
    kvctl_say(k, "--idempotency-retention %s: not a duration from 1s to 90d", text);
    return false;
}

int txn_del_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    struct kv_slice keys[ARGS_WORDS_MAX];
    struct kv_result r;
    struct resp_value removed = {0};
    for (uint32_t i = 0; i < count; i++) keys[i] = kv_str(words[i]);
    int code = quorum_open(k, a);
    if (code != EXIT_OK) return code;
    if (kv_command(k->kv, KV_OP_DEL, keys, count, &r) != KV_OK) return kvctl_fail(k, &r);
    (void)resp_next(&r.value, SIZE_MAX, &removed);
    if (k->format == FORMAT_JSON) {
        struct kv_buf line = {0};
        struct kv_json json = output_record(&line);
        kv_json_i64(&json, "removed", removed.number);
        code = nodes_record_print(k, &json);
    } else {
        printf("%" PRId64 "\n", removed.number);
    }
    if (removed.number > 0) return code;
    kvctl_say(k, "none of these keys exists");
    return EXIT_NOT_FOUND;
}

/* ---- kvctl txn ---- */

/* A node that coordinated the transaction sends the receipt. Otherwise it was one entry of one partition. */
static json_t *receipt_of(const struct kv_result *r)
{
    json_t *receipt = json_loads(r->text, 0, NULL);
    if (receipt == NULL)
        receipt = json_pack("{s:i,s:[I],s:{}}", "participants", 1, "partitions", (json_int_t)r->partition, "phases_us");
    json_object_set_new(receipt, "node", json_integer(r->node));
    return receipt;
}

static void receipt_print(json_t *receipt)
{
    size_t i;
    const char *phase;
    json_t *item, *phases = json_object_get(receipt, "phases_us");
    fprintf(stderr, "receipt: node %" PRIu64 ", %" PRIu64 " participant%s, partitions", nodes_number(receipt, "node"),
            nodes_number(receipt, "participants"), nodes_number(receipt, "participants") == 1 ? "" : "s");
    json_array_foreach(json_object_get(receipt, "partitions"), i, item)
        fprintf(stderr, " %lld", json_integer_value(item));
    if (nodes_number(receipt, "attempts") > 0)
        fprintf(stderr, ", txn %s, attempt %" PRIu64, nodes_text(receipt, "txn"), nodes_number(receipt, "attempts"));
    fprintf(stderr, "; phases:%s", json_object_size(phases) == 0 ? " one log entry" : "");
    json_object_foreach(phases, phase, item) fprintf(stderr, " %s %.2f ms", phase, json_number_value(item) / 1000);
    fputc('\n', stderr);
}

static int print_results(struct kvctl *k, const struct kv_result *r)
{
    struct kv_buf out = {0}, replies = {0};
    json_t *receipt = k->receipt ? receipt_of(r) : NULL;
    resp_to_resp2(r->value, &replies);
    struct kv_slice in = kv_buf_slice(&replies);
    if (k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&out);
        kv_json_str(&json, "applied", "yes");
        reply_json(&in, &json, "results");
        if (receipt != NULL) nodes_json_put(&json, "receipt", receipt);
        output_record_end(&json);
    } else {
        struct resp_value header = {0};
        (void)resp_next(&in, SIZE_MAX, &header);
        for (int64_t i = 0; i < header.number; i++) {
            reply_text(&in, &out);
            kv_buf_append_u8(&out, '\n');
        }
        if (receipt != NULL) receipt_print(receipt);
    }
    if (r->value.size == 0) kvctl_say(k, "%s", r->text);
    json_decref(receipt);
    kv_buf_free(&replies);
    return nodes_buf_print(k, &out);
}

static void point_at(struct txn_file *f, const struct kv_buf *lines, int64_t index)
{
    f->line = 0;
    if (index >= 0 && (size_t)index < lines->size / sizeof f->line)
        memcpy(&f->line, lines->data + (size_t)index * sizeof f->line, sizeof f->line);
}

static int explain_failure(struct txn_file *f, const struct txn_draft *d, const struct kv_result *r)
{
    if (r->err == KV_CONDITION) {
        point_at(f, &d->condition_lines, r->number);
        txn_file_fail(f, "the condition does not hold (applied: no)");
    } else if (r->err == KV_ROLLED_BACK) {
        struct kv_slice in = r->value;
        struct resp_value v[3] = {0}; /* the array, the index, the operation's error */
        for (int i = 0; i < 3; i++) (void)resp_next(&in, SIZE_MAX, &v[i]);
        point_at(f, &d->command_lines, v[1].number);
        txn_file_fail(f, "%.*s (applied: no)", (int)v[2].text.size, (const char *)v[2].text.data);
    } else {
        return kvctl_fail(f->k, r);
    }
    return EXIT_CONDITION;
}

static int send_draft(struct txn_file *f, const struct txn_draft *d, const struct args *a)
{
    struct kvctl *k = f->k;
    struct kv_txn_body body = txn_draft_body(d);
    if (body.condition_count + body.command_count == 0) return kvctl_usage(k, "%s holds no operation", f->name);
    if (!txn_key_parse(k, a, &body.idempotency_key)) return EXIT_USAGE;
    int code = quorum_open(k, a);
    if (code != EXIT_OK) return code;
    (void)kv_set_idempotency_key(k->kv, kv_str("")); /* the body carries it */
    if (k->receipt) body.flags |= KV_TXN_RECEIPT;
    struct kv_buf bytes = {0};
    struct kv_result r;
    kv_txn_encode(&body, &bytes);
    struct kv_slice args[] = {kv_txn_first_key(&body), kv_buf_slice(&bytes)};
    if (bytes.failed || bytes.size > KV_TXN_BYTES_MAX)
        code = kvctl_usage(k, "%s: the transaction exceeds %d MiB (applied: no)", f->name, KV_TXN_BYTES_MAX >> 20);
    else if (kv_command(k->kv, KV_OP_TXN, args, 2, &r) == KV_OK) code = print_results(k, &r);
    else code = explain_failure(f, d, &r);
    kv_buf_free(&bytes);
    return code;
}

int txn_file_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    struct txn_file f;
    struct txn_draft draft = {0};
    txn_file_open(&f, k, count == 0 ? "-" : words[0]);
    while (txn_file_next(&f)) (void)txn_draft_add_line(&draft, &f);
    int code = f.has_failed ? EXIT_USAGE : send_draft(&f, &draft, a);
    txn_draft_free(&draft);
    txn_file_close(&f);
    return code;
}
