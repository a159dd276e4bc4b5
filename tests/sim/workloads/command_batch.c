#include "tests/sim/workloads/command_batch.h"

#include <stdio.h>

#include "client/wire/saga.h"
#include "tests/sim/cluster.h"

/* A boundary of more than ELEMENT_ANCHOR_BYTES can lie between a key and its elements. */
#define P16    "pppppppppppppppp"
#define ANCHOR P16 P16 P16 P16 P16 P16 P16 P16

static const char SCRIPT[] = "local out, at = {}, 1 "
                             "while at <= #ARGV do"
                             "  local last = at + ARGV[at]"
                             "  out[#out + 1] = redis.pcall(unpack(ARGV, at + 1, last))"
                             "  at = last + 1 "
                             "end "
                             "return out";

void key_pool_draw(struct key_pool *pool, struct workload_context *x, const char *tag)
{
    static const char *const starts[] = {"a{t}",
                                         "b{t}",
                                         "c{t}",
                                         "n",
                                         "z",
                                         ANCHOR "a",
                                         ANCHOR "z",
                                         "q" ANCHOR "a",
                                         "o",
                                         "q" ANCHOR,
                                         ANCHOR ANCHOR ANCHOR ANCHOR};
    pool->count = 2 + (uint32_t)workload_below(x, KEY_POOL_MAX - 1);
    for (uint32_t i = 0; i < pool->count; i++) {
        const char *start = starts[workload_below(x, i == 0 ? 3 : sizeof starts / sizeof starts[0])];
        int size = snprintf(pool->bytes[i], KEY_POOL_BYTES, "%s%s%u", start, tag, i);
        assert(size < KEY_POOL_BYTES);
        pool->keys[i] = kv_slice(pool->bytes[i], (size_t)size + (workload_below(x, 8) == 0)); /* with the zero byte */
    }
}

struct kv_keyspace key_pool_keyspace(struct workload_context *x, const char *name)
{
    static struct kv_slice splits[2];
    splits[0] = kv_str("m");
    splits[1] = kv_str(ANCHOR "m");
    struct kv_keyspace k = {.name = kv_str(name), .kind = KV_KEY_HASH};
    k.partitions = 1 + (uint32_t)workload_below(x, 3);
    if (workload_below(x, 2) == 0) return k;
    k.kind = KV_KEY_RANGE;
    k.split_count = k.partitions - 1;
    k.splits = splits + 2 - k.split_count;
    return k;
}

static void put_words(const struct grammar_command *c, struct kv_buf *out)
{
    resp_put_bulk(out, kv_str(kv_op_info(c->op)->name));
    for (uint32_t i = 0; i < c->arg_count; i++) resp_put_bulk(out, c->args[i]);
}

static void put_command(const struct grammar_command *c, struct kv_buf *out)
{
    resp_put_array(out, 1 + c->arg_count);
    put_words(c, out);
}

static void put_number(uint32_t number, struct kv_buf *out)
{
    char text[16];
    resp_put_bulk(out, kv_slice(text, (size_t)snprintf(text, sizeof text, "%u", number)));
}

static struct kv_keys keys_of(const struct grammar_command *c)
{
    return kv_op_key_args(kv_op_info(c->op), c->args, c->arg_count);
}

/* It declares the keys of the first command, or none. */
static void encode_script(const struct command_batch *b, struct workload_context *x, struct kv_buf *out)
{
    struct kv_keys keys = workload_below(x, 2) == 0 ? keys_of(&b->commands[0]) : (struct kv_keys){0};
    uint32_t words = 3 + keys.count;
    bool writes = false;
    for (const struct grammar_command *c = b->commands; c < b->commands + b->count; c++) {
        words += 2 + c->arg_count;
        writes |= kv_op_info(c->op)->kind == KV_OP_KIND_W;
    }
    resp_put_array(out, words);
    resp_put_bulk(out, kv_str(writes ? "EVAL" : "EVAL_RO"));
    resp_put_bulk(out, kv_str(SCRIPT));
    put_number(keys.count, out);
    for (uint32_t i = 0; i < keys.count; i++) resp_put_bulk(out, kv_keys_at(&keys, i));
    for (const struct grammar_command *c = b->commands; c < b->commands + b->count; c++) {
        put_number(1 + c->arg_count, out);
        put_words(c, out);
    }
}

/* Returns the number of requests. */
static uint32_t encode_commands(const struct command_batch *b, struct kv_buf *out)
{
    struct kv_keys keys = b->way == BATCH_WATCH ? keys_of(&b->commands[0]) : (struct kv_keys){0};
    if (keys.count > 0) {
        resp_put_array(out, 2);
        resp_put_bulk(out, kv_str("WATCH"));
        resp_put_bulk(out, kv_keys_at(&keys, 0));
    }
    if (b->way != BATCH_PLAIN) kv_buf_append_text(out, "MULTI\r\n");
    uint32_t count = b->count * (1 + b->repeats);
    for (uint32_t i = 0; i < count; i++) put_command(&b->commands[i % b->count], out);
    if (b->way == BATCH_PLAIN) return count;
    kv_buf_append_text(out, "EXEC\r\n");
    return (keys.count > 0) + count + 2;
}

static void trace(const struct command_batch *b, struct workload_context *x)
{
    static const char *const ways[] = {"plain", "multi", "watch", "script", "saga"};
    struct kv_buf text = {0};
    for (uint32_t i = 0; i < b->count; i++) {
        kv_buf_clear(&text);
        grammar_show(&b->commands[i], &text);
        sim_note(x->sim, x->host, "%s %u: %.*s", ways[b->way], i + 1, (int)text.size, (const char *)text.data);
    }
    if (b->repeats > 0) sim_note(x->sim, x->host, "and %u times more", b->repeats);
    kv_buf_free(&text);
}

void command_batch_send(const struct command_batch *b, struct workload_context *x, struct sim_redis *redis)
{
    assert(b->way != BATCH_SAGA);
    struct kv_buf bytes = {0};
    uint32_t count = 1;
    trace(b, x);
    if (b->way == BATCH_SCRIPT) encode_script(b, x, &bytes);
    else count = encode_commands(b, &bytes);
    sim_redis_call_encoded(redis, kv_buf_slice(&bytes), count);
    kv_buf_free(&bytes);
}

/* A transaction of the first `count` commands, which then sets the marker. */
static void encode_step(const struct command_batch *b, uint32_t count, const struct kv_slice marker_and_value[2],
                        struct kv_buf *out)
{
    struct kv_txn_command commands[BATCH_COMMANDS_MAX + 1];
    for (uint32_t i = 0; i < count; i++)
        commands[i] = (struct kv_txn_command){b->commands[i].op, b->commands[i].args, b->commands[i].arg_count};
    commands[count] = (struct kv_txn_command){KV_OP_SET, marker_and_value, 2};
    kv_txn_encode(&(struct kv_txn_body){.commands = commands, .command_count = count + 1}, out);
}

void command_batch_open_saga(const struct command_batch *b, struct workload_context *x, uint32_t keyspace,
                             struct kv_slice marker)
{
    enum { BEGIN, UNDO, ACTION, STEPS, JOB, PARTS };
    struct kv_buf parts[PARTS] = {0};
    trace(b, x);
    encode_step(b, 0, (struct kv_slice[]){marker, kv_str("begun")}, &parts[BEGIN]);
    encode_step(b, 0, (struct kv_slice[]){marker, kv_str("undone")}, &parts[UNDO]);
    encode_step(b, b->count, (struct kv_slice[]){marker, kv_str("done")}, &parts[ACTION]);
    struct kv_saga saga = {
        .steps = {{kv_str("begin"), keyspace, kv_buf_slice(&parts[BEGIN]), kv_buf_slice(&parts[UNDO])},
                  {kv_str("commands"), keyspace, kv_buf_slice(&parts[ACTION]), kv_str("")}},
        .step_count = 2};
    kv_saga_encode(&saga, &parts[STEPS]);
    kv_job_encode(&(struct kv_job){.kind = KV_JOB_SAGA, .saga = kv_buf_slice(&parts[STEPS])}, &parts[JOB]);
    workload_ask(x, KV_OP_JOBOPEN, (struct kv_slice[]){kv_str("saga"), kv_buf_slice(&parts[JOB])}, 2);
    for (int i = 0; i < PARTS; i++) kv_buf_free(&parts[i]);
}

void command_batch_free(struct command_batch *b)
{
    for (uint32_t i = 0; i < BATCH_COMMANDS_MAX; i++) kv_buf_free(&b->commands[i].bytes);
}
