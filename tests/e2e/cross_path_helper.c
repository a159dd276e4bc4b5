/* What cross_path.py needs from C: the generator of commands, and libkv. Both speak RESP on stdin and stdout.
 *
 *   cross_path_helper generate SEED ROUND KEY..
 *       prints commands of the round's family, each as [properties, [key..], [word..]]
 *   cross_path_helper libkv ADDRESSES KEY_FILE KEYSPACE
 *       reads [call, node, idempotency key, count] and so many commands, and prints [error, applied, text, value].
 *       The call is "command", "txn", or "node" for a Redis command about the node. */
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/kv_txn.h"
#include "client/wire/resp.h"
#include "tests/sim/commands/grammar.h"

enum { GENERATED_MAX = 100000, GATEWAY_PERCENT = 6, MISTAKE_PERCENT = 5, TIMEOUT_MS = 15000 };

static bool print(struct kv_buf *out)
{
    bool is_written = !out->failed && fwrite(out->data, 1, out->size, stdout) == out->size && fflush(stdout) == 0;
    kv_buf_clear(out);
    return is_written;
}

static void put_generated(const struct grammar_command *c, struct kv_buf *out)
{
    const struct kv_op_info *info = kv_op_info(c->op);
    bool fits =
        c->arg_count >= (uint32_t)info->arity_min && (info->arity_max < 0 || c->arg_count <= (uint32_t)info->arity_max);
    struct kv_keys keys = fits ? kv_op_key_args(info, c->args, c->arg_count) : (struct kv_keys){0};
    resp_put_array(out, 3);
    kv_buf_printf(out, "+%s%s%s%s%s\r\n", kv_op_writes(c->op) ? " writes" : "",
                  grammar_reply_varies(c->op) ? " varies" : "", kv_op_has(c->op, KV_CMD_BLOCKS) ? " blocks" : "",
                  kv_op_has(c->op, KV_CMD_LUA) ? " lua" : "", kv_op_has(c->op, KV_CMD_LARGE) ? " large" : "");
    resp_put_array(out, keys.count);
    for (uint32_t i = 0; i < keys.count; i++) resp_put_bulk(out, kv_keys_at(&keys, i));
    resp_put_array(out, 1 + c->arg_count);
    resp_put_bulk(out, kv_str(info->name));
    for (uint32_t i = 0; i < c->arg_count; i++) resp_put_bulk(out, c->args[i]);
}

static int generate(char **words, int count)
{
    static struct grammar_command command;
    struct kv_slice keys[16];
    struct kv_buf out = {0};
    uint64_t round = strtoull(words[1], NULL, 10);
    struct grammar g = {.random = strtoull(words[0], NULL, 10),
                        .keys = keys,
                        .mistake_percent = MISTAKE_PERCENT,
                        .is_repeatable = true,
                        .is_for_valkey = true};
    for (int i = 2; i < count && g.key_count < sizeof keys / sizeof keys[0]; i++)
        keys[g.key_count++] = kv_str(words[i]);
    for (int i = 0; i < GENERATED_MAX; i++) {
        g.family = grammar_below(&g, 100) < GATEWAY_PERCENT ? GRAMMAR_GATEWAY : round % GRAMMAR_FAMILY_COUNT;
        grammar_next(&g, &command);
        put_generated(&command, &out);
        if (!print(&out)) break;
    }
    kv_buf_free(&out);
    kv_buf_free(&command.bytes);
    return 0;
}

/* ---- libkv ---- */

struct words {
    struct kv_slice *at; /* each ends with a zero byte */
    uint32_t count;
};

static size_t header_read(void) /* of an array or a string. 0 also at the end of the input */
{
    char line[32];
    return fgets(line, sizeof line, stdin) == NULL ? 0 : strtoull(line + 1, NULL, 10);
}

static struct words words_read(struct kv_arena *memory)
{
    struct words w = {.count = (uint32_t)header_read()};
    w.at = kv_arena_alloc(memory, (w.count + 1) * sizeof *w.at);
    for (uint32_t i = 0; i < w.count; i++) {
        size_t size = header_read();
        uint8_t *bytes = kv_arena_alloc(memory, size + 2);
        if (w.at == NULL || bytes == NULL || fread(bytes, 1, size + 2, stdin) != size + 2) abort();
        bytes[size] = 0;
        w.at[i] = kv_slice(bytes, size);
    }
    return w;
}

static void call(struct kv *kv, struct words head, struct kv_arena *memory, struct kv_result *r)
{
    uint32_t node = (uint32_t)strtoul((const char *)head.at[1].data, NULL, 10);
    struct kv_txn *txn = NULL;
    kv_set_node(kv, node);
    if (kv_slice_eq(head.at[0], kv_str("txn")) && kv_txn_begin(kv, &txn) != KV_OK) abort();
    if (txn == NULL) (void)kv_set_idempotency_key(kv, head.at[2]);
    else if (head.at[2].size > 0) (void)kv_txn_set_idempotency_key(txn, head.at[2], kv_str(""));
    for (uint64_t left = strtoull((const char *)head.at[3].data, NULL, 10); left > 0; left--) {
        struct words w = words_read(memory);
        if (w.count == 0) abort();
        if (txn != NULL) (void)kv_txn_command(txn, kv_op_find(w.at[0]), w.at + 1, w.count - 1);
        else if (kv_slice_eq(head.at[0], kv_str("node"))) (void)kv_admin(kv, node, KV_OP_KVREDIS, w.at, w.count, r);
        else (void)kv_command(kv, kv_op_find(w.at[0]), w.at + 1, w.count - 1, r);
    }
    if (txn != NULL) (void)kv_txn_commit(txn, r);
}

static int serve(char **words)
{
    char why[KV_TEXT_BYTES];
    struct kv_options o = {.addresses = words[0], .key_file = words[1], .keyspace = words[2], .timeout_ms = TIMEOUT_MS};
    struct kv *kv;
    struct kv_arena memory = {0};
    struct kv_buf out = {0};
    if (kv_open(&o, &kv, why) != KV_OK) return fprintf(stderr, "%s\n", why) > 0;
    for (struct words head; (head = words_read(&memory)).count == 4; kv_arena_reset(&memory)) {
        struct kv_result r = {0};
        call(kv, head, &memory, &r);
        resp_put_array(&out, 4);
        resp_put_status(&out, kv_err_name(r.err));
        resp_put_status(&out, kv_applied_text(r.applied));
        resp_put_bulk(&out, kv_str(r.text));
        resp_put_bulk(&out, r.value);
        if (!print(&out)) break;
    }
    kv_buf_free(&out);
    kv_arena_free(&memory);
    kv_close(kv);
    return 0;
}

int main(int argc, char **argv)
{
    if (sodium_init() < 0) return 1;
    if (argc >= 5 && strcmp(argv[1], "generate") == 0) return generate(argv + 2, argc - 2);
    if (argc == 5 && strcmp(argv[1], "libkv") == 0) return serve(argv + 2);
    (void)fprintf(stderr, "usage: cross_path_helper generate SEED ROUND KEY.. | libkv ADDRESSES KEY_FILE KEYSPACE\n");
    return 2;
}
