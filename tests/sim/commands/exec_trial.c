#include "tests/sim/commands/exec_trial.h"

#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/commands/collection/collection.h"
#include "server/commands/txn/txn_fetch.h"
#include "server/core/limits.h"
#include "server/txn/commit/cache.h"
#include "tests/sim/commands/chunk_trial.h"
#include "tests/sim/commands/model.h"
#include "tests/sim/row_check.h"

enum { BATCH_MAX = 4, KEYS = 4, LONG_KEY_BYTES = 600, FETCHES_MAX = 200, FETCH_BYTES = 2048 };

struct trial {
    struct grammar grammar;
    struct model subject, reference;
    struct grammar_command batch[BATCH_MAX], intruder;
    uint32_t count;
    struct kv_buf request, reply;
    struct kv_slice txn_args[2];
    bool has_stepped; /* KVRANKSTEP, in this round */
    FILE *log;
    char why[448];
};

static void fail(struct trial *t, const char *why)
{
    if (t->why[0] == '\0') (void)snprintf(t->why, sizeof t->why, "%s", why);
}

static bool runs_in_model(enum kv_op op)
{
    return txn_allows(op) && exec_runs(op) && !kv_op_is_script(op);
}

static void generate(struct trial *t, const char *way, struct grammar_command *c)
{
    grammar_next(&t->grammar, c);
    if (t->log == NULL) return;
    struct kv_buf text = {0};
    grammar_show(c, &text);
    (void)fprintf(t->log, "%s: %.*s\n", way, (int)text.size, (const char *)text.data);
    kv_buf_free(&text);
}

static void shrink_limits(struct trial *t)
{
#define X(name, standard, least, text)                                                                                 \
    if (grammar_below(&t->grammar, 4) == 3) {                                                                          \
        uint32_t value =                                                                                               \
            (least) + grammar_below(&t->grammar, 16) * ((least) + 1) * (1 + grammar_below(&t->grammar, 4));            \
        server_limits.name = value < (standard) ? value : (standard);                                                  \
        if (t->log != NULL) (void)fprintf(t->log, #name " = %u\n", server_limits.name);                                \
    }
    SERVER_LIMITS(X)
#undef X
    if (grammar_below(&t->grammar, 2) == 0) server_limits.bulk_chunk_bytes = 1u << grammar_below(&t->grammar, 10);
    if (grammar_below(&t->grammar, 4) != 0) server_limits.pack_rows = grammar_below(&t->grammar, 8);
    if (grammar_below(&t->grammar, 4) != 0) server_limits.stream_block_bytes = 16u << grammar_below(&t->grammar, 4);
    if (grammar_below(&t->grammar, 2) == 0) return;
    server_limits.rank_leaf_members = 1 + grammar_below(&t->grammar, 3); /* generated sets have few members */
    server_limits.rank_node_children = server_limits_least.rank_node_children;
    server_limits.rank_pending_bytes = 20 * grammar_below(&t->grammar, 3);
}

/* ---- rows ---- */

static void copy_rows(struct overlay *to, const struct overlay *from)
{
    for (const struct overlay_change *c = from->first; c != NULL; c = c->next) {
        const struct overlay_change *copy = overlay_apply(to, &c->op);
        assert(copy != NULL);
    }
}

/* The shape of a rank tree depends on the limits, and on how the commands ran. */
static bool heads_agree(struct kv_slice row, struct kv_slice other_row)
{
    struct value a, b;
    value_peek(row, &a);
    value_peek(other_row, &b);
    if (a.type != VALUE_ZSET || head_tail(&a).size + head_tail(&b).size == 0) return kv_slice_eq(row, other_row);
    size_t size = row.size - head_tail(&a).size;
    return size == other_row.size - head_tail(&b).size &&
           memcmp(row.data + ROW_CHECKSUM_BYTES, other_row.data + ROW_CHECKSUM_BYTES, size - ROW_CHECKSUM_BYTES) == 0;
}

static bool has_rows_of(struct model *m, const struct model *other)
{
    for (const struct overlay_change *c = other->rows.first; c != NULL; c = c->next) {
        struct store_row row = c->op.row;
        if (c->op.kind != STORE_PUT) continue;
        size_t skipped = element_prefix_size(m->rule.kind);
        if (row.class == STORE_ELEMENTS && element_is_derived(kv_slice(row.key.data + skipped, row.key.size - skipped)))
            continue;
        if (m->rows.state.get_row(&m->rows.state, &row) != KV_OK) return false;
        if (!(row.class == STORE_DATA ? heads_agree : kv_slice_eq)(row.value, c->op.row.value)) return false;
    }
    return true;
}

/* For when the rows may differ from the model's: compares the values, then gives the model the rows. */
static void take_rows(struct trial *t)
{
    for (uint32_t i = 0; i < t->grammar.key_count; i++)
        if (!chunk_trial_agree(&t->subject, &t->reference, t->grammar.keys[i]))
            fail(t, "a value differs from the model's");
    model_clear(&t->reference);
    copy_rows(&t->reference.rows, &t->subject.rows);
}

static void check_rows(struct trial *t)
{
    if (t->has_stepped) take_rows(t); /* whether a step gives the key a new version depends on the shape of its tree */
    t->has_stepped = false;
    struct row_check check = {.kind = t->subject.rule.kind};
    const enum store_class classes[] = {STORE_DATA, STORE_ELEMENTS};
    for (size_t i = 0; i < sizeof classes / sizeof classes[0]; i++)
        for (const struct overlay_change *c = t->subject.rows.first; c != NULL; c = c->next)
            if (c->op.kind == STORE_PUT && c->op.row.class == classes[i]) row_check_add(&check, &c->op.row);
    if (!row_check_end(&check)) fail(t, check.why);
    if (!has_rows_of(&t->subject, &t->reference) || !has_rows_of(&t->reference, &t->subject))
        fail(t, "the rows differ from the model's");
}

/* Takes the replies of commands that the subject has run. */
static void follow(struct trial *t, const struct grammar_command *commands, uint32_t count, struct kv_slice replies)
{
    for (const struct grammar_command *c = commands; c < commands + count; c++) {
        struct kv_slice reply = reply_take(&replies);
        if (c->op == KV_OP_SPOP && !reply_is_error_with(reply, "")) { /* its choice depends on the way it runs */
            model_clear(&t->reference);
            copy_rows(&t->reference.rows, &t->subject.rows);
            return;
        }
        t->has_stepped |= c->op == KV_OP_KVRANKSTEP;
        if (!model_follow(&t->reference, c, reply)) fail(t, t->reference.why);
    }
}

/* ---- the ways to run commands ---- */

/* The rows of the result differ from the model's in their keys. */
static void run_in_chunks(struct trial *t, struct grammar_command *c)
{
    kv_buf_clear(&t->reply);
    if (t->log != NULL) (void)fprintf(t->log, "in chunks\n");
    enum chunk_trial_outcome outcome = chunk_trial_run(&t->subject, c, &t->reply);
    if (outcome == CHUNK_TRIAL_FAILED) fail(t, t->subject.why);
    if (outcome == CHUNK_TRIAL_DONE) follow(t, c, 1, kv_buf_slice(&t->reply));
    take_rows(t);
}

static void run_plainly(struct trial *t, struct grammar_command *c)
{
    generate(t, "plain", c);
    if (kv_op_has(c->op, KV_CMD_LARGE) && grammar_below(&t->grammar, 4) != 0) {
        run_in_chunks(t, c);
        return;
    }
    kv_buf_clear(&t->reply);
    if (!model_run(&t->subject, c->op, c->args, c->arg_count, &t->reply)) fail(t, t->subject.why);
    else follow(t, c, 1, kv_buf_slice(&t->reply));
}

static void generate_transaction(struct trial *t, const char *way)
{
    struct kv_txn_command commands[BATCH_MAX];
    t->count = 1 + grammar_below(&t->grammar, BATCH_MAX);
    for (uint32_t i = 0; i < t->count; i++) {
        generate(t, way, &t->batch[i]);
        commands[i] = (struct kv_txn_command){t->batch[i].op, t->batch[i].args, t->batch[i].arg_count};
    }
    struct kv_txn_body body = {.commands = commands, .command_count = t->count};
    kv_buf_clear(&t->request);
    kv_txn_encode(&body, &t->request);
    t->txn_args[0] = kv_txn_first_key(&body);
    t->txn_args[1] = kv_buf_slice(&t->request);
    kv_buf_clear(&t->reply);
}

static void follow_transaction(struct trial *t)
{
    struct kv_slice replies = kv_buf_slice(&t->reply);
    struct resp_value header;
    if (resp_next(&replies, SIZE_MAX, &header) != KV_OK) fail(t, "a transaction has no reply");
    else if (header.type == RESP_ARRAY) follow(t, t->batch, t->count, replies);
}

/* The router plans a transaction before it is logged or coordinated. */
static bool plan_transaction(struct trial *t, struct txn_plan *plan)
{
    return txn_plan_make(plan, &t->subject.rule, &(struct kv_txn_command){KV_OP_TXN, t->txn_args, 2}) == KV_OK;
}

static void run_in_one_entry(struct trial *t)
{
    struct txn_plan plan;
    generate_transaction(t, "entry");
    if (plan_transaction(t, &plan)) {
        if (model_run(&t->subject, KV_OP_TXN, t->txn_args, 2, &t->reply)) follow_transaction(t);
        else fail(t, t->subject.why);
    }
    txn_plan_free(&plan);
}

static void fetch_heads(struct exec *x, struct txn_plan *plan, struct kv_buf *changes)
{
    for (struct txn_key *k = plan->keys; k < plan->keys + plan->key_count; k++) {
        struct store_row row = {.class = STORE_DATA, .key = k->key};
        struct value head;
        if (k->slot != TXN_NO_SLOT) continue;
        k->slot = 0;
        if (!exec_get_row(x, &row)) continue;
        txn_change_put(changes, &(struct store_op){.kind = STORE_PUT, .row = row});
        value_peek(row.value, &head);
        if (head.type != VALUE_STRING) txn_fetch_ahead(x, k->key, &head, changes);
    }
}

/* Adds what the cache has missed. False: that is over a limit. */
static bool fetch(struct trial *t, struct txn_plan *plan, struct txn_cache *cache)
{
    struct exec x = model_context(&t->subject);
    struct kv_buf changes = {0};
    bool fits = txn_plan_extend(plan, kv_buf_slice(&cache->missed_keys)) == KV_OK;
    if (fits) fetch_heads(&x, plan, &changes);
    fits = fits && txn_cache_plan_fetch(cache);
    struct txn_item item;
    for (struct kv_slice rest = kv_buf_slice(&cache->missed_wants); txn_item_next(&rest, &item);)
        txn_fetch_wanted(&x, &item, changes.size + FETCH_BYTES, &changes);
    fits = fits && txn_cache_add(cache, kv_buf_slice(&changes)) == KV_OK;
    txn_cache_forget_misses(cache);
    kv_buf_free(&changes);
    exec_free(&x);
    return fits;
}

/* With `is_disturbed` other commands run between the fetches. The execution must survive that; its result is void. */
static void run_coordinated(struct trial *t, bool is_disturbed)
{
    struct txn_plan plan;
    struct txn_cache cache;
    struct txn_result result = {0};
    generate_transaction(t, is_disturbed ? "disturbed" : "coordinated");
    bool is_running = plan_transaction(t, &plan);
    txn_cache_init(&cache, &plan, t->subject.rule.kind);
    for (uint32_t i = 0; is_running && i < FETCHES_MAX && fetch(t, &plan, &cache); i++) {
        for (uint32_t k = 0; is_disturbed && i == 0 && k < BATCH_MAX; k++) run_plainly(t, &t->intruder);
        struct exec context = model_context(&t->subject);
        context.state = &cache.rows.state;
        txn_result_free(&result);
        enum kv_err err = txn_execute(&plan, &context, NULL, &result);
        is_running = cache.miss_count > 0;
        if (is_running || is_disturbed || err == KV_TOO_BIG) continue;
        if (err != KV_OK) fail(t, "a coordinated transaction failed");
        copy_rows(&t->subject.rows, &result.effects);
        resp_to_resp2(result.reply.value, &t->reply);
        follow_transaction(t);
    }
    txn_result_free(&result);
    txn_cache_clear(&cache);
    txn_plan_free(&plan);
}

static void run_round(struct trial *t)
{
    uint32_t way = grammar_below(&t->grammar, 10);
    t->reference.version.index = ++t->subject.version.index;
    t->reference.clock_ms = t->subject.clock_ms += grammar_below(&t->grammar, 20);
    if (way < 5) run_plainly(t, &t->batch[0]);
    else if (way < 7) run_in_one_entry(t);
    else run_coordinated(t, way == 9);
    check_rows(t);
}

bool exec_trial(const struct exec_trial_options *o, char *why, size_t why_size)
{
    char long_key[LONG_KEY_BYTES];
    memset(long_key, 'k', sizeof long_key);
    const struct kv_slice keys[KEYS] = {kv_str("a"), kv_str("b"), kv_str(""), kv_slice(long_key, sizeof long_key)};
    struct trial *t = calloc(1, sizeof *t);
    assert(t != NULL);
    t->log = o->log;
    t->grammar = (struct grammar){.random = o->seed, .tape = o->tape, .keys = keys, .accepts = runs_in_model};
    t->grammar.key_count = 1 + grammar_below(&t->grammar, KEYS);
    t->grammar.family = grammar_below(&t->grammar, GRAMMAR_FAMILY_COUNT);
    t->grammar.family_length = 30;
    t->grammar.mistake_percent = 8;
    model_init(&t->subject, grammar_below(&t->grammar, 2) == 0 ? KV_KEY_HASH : KV_KEY_RANGE);
    model_init(&t->reference, t->subject.rule.kind);
    shrink_limits(t);
    for (uint32_t i = 0; t->why[0] == '\0' && (i < o->rounds || t->grammar.tape.size > 0); i++) run_round(t);
    server_limits = server_limits_default;

    bool is_sound = t->why[0] == '\0';
    (void)snprintf(why, why_size, "%s", t->why);
    for (uint32_t i = 0; i < BATCH_MAX; i++) kv_buf_free(&t->batch[i].bytes);
    kv_buf_free(&t->intruder.bytes);
    kv_buf_free(&t->request);
    kv_buf_free(&t->reply);
    model_clear(&t->subject);
    model_clear(&t->reference);
    free(t);
    return is_sound;
}
