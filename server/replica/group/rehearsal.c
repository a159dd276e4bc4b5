#include "server/replica/group/rehearsal.h"

#include <malloc.h>

#include "server/commands/collection/collection.h"
#include "server/commands/exec_setup.h"
#include "server/commands/txn/deletions.h"
#include "storage/format/stored_row.h"

enum { REPLY_BYTES_MAX = 1 << 20, AHEAD_EVERY_BYTES = 128 << 10, AHEAD_PAGES = 256, TRIM_BYTES = 4 << 20 };
enum { PLAIN_BYTES_MAX = 4 << 20 }; /* of each thread: a rehearsal ends once it keeps so much decompressed */

struct script { /* followed by the encoded command */
    struct kv_key_rule rule;
    uint64_t clock_ms;
    uint32_t value_bytes_max;
    struct kv_key from, to;
};

struct stage {
    struct exec_state state;
    const struct checkpoint_ops *ops;
    struct checkpoint_view *view;
    size_t paged_bytes, ahead_bytes; /* in all; as it last read ahead */
    struct kv_arena plain, passing, peeked;
};

static enum kv_err read_row(struct stage *s, struct store_row *row, struct kv_arena *memory)
{
    if (row->class == STORE_DEDUP) return KV_NOT_FOUND; /* the loop asks a filter first, and rarely the checkpoint */
    enum kv_err err = s->ops->get(s->view, row->class, row->key, row->sub, &row->value);
    if (err == KV_OK) s->ops->touch(row->value);
    if (err == KV_OK && !stored_row_decode(row->class, row->key, &row->value, memory)) return KV_NO_MEMORY;
    return row->class == STORE_LOCKS ? KV_NOT_FOUND : err; /* a checkpointed lock is mostly gone by now */
}

static enum kv_err get_row(struct exec_state *state, struct store_row *row)
{
    struct stage *s = container_of(state, struct stage, state);
    return read_row(s, row, &s->plain);
}

static enum kv_err get_passing(struct exec_state *state, struct store_row *row)
{
    struct stage *s = container_of(state, struct stage, state);
    kv_arena_reset(&s->peeked);
    return read_row(s, row, &s->peeked);
}

static enum kv_err get(struct exec_state *state, struct kv_slice key, struct kv_slice *value)
{
    struct store_row row = {.class = STORE_DATA, .key = key};
    enum kv_err err = get_row(state, &row);
    *value = row.value;
    return err;
}

/* A command that has read this much in order is likely to go on. */
static void read_ahead(struct stage *s, const struct exec_page *page)
{
    for (uint32_t i = 0; i < page->row_count; i++) s->paged_bytes += page->rows[i].key.size + page->rows[i].value.size;
    bool is_full = page->row_count == ELEMENT_PAGE_ROWS || page->is_cut;
    if (page->is_descending || !is_full || s->ops->read_ahead == NULL) return;
    if (s->paged_bytes < s->ahead_bytes + AHEAD_EVERY_BYTES) return;
    s->ahead_bytes = s->paged_bytes;
    s->ops->read_ahead(s->view, &(struct checkpoint_ahead){.class = STORE_ELEMENTS,
                                                           .keys = &page->rows[page->row_count - 1].key,
                                                           .key_count = 1,
                                                           .pages_after = AHEAD_PAGES});
}

static enum kv_err get_page(struct exec_state *state, struct exec_page *page)
{
    struct stage *s = container_of(state, struct stage, state);
    struct checkpoint_cursor *cursor;
    enum kv_err err = page->is_descending ? s->ops->seek_before(s->view, STORE_ELEMENTS, page->range.to, &cursor)
                                          : s->ops->seek(s->view, STORE_ELEMENTS, page->range.from, &cursor);
    if (err != KV_OK) return err;
    struct kv_arena *memory = page->is_passing ? &s->passing : &s->plain;
    if (page->is_passing) kv_arena_reset(memory);
    for (page->row_count = 0; page->row_count < page->rows_max;) {
        struct store_row *row = &page->rows[page->row_count];
        err = s->ops->next(cursor, row);
        if (err != KV_OK || !kv_range_has(page->range, row->key)) break;
        if (page->may_omit_values) row->value.size = 0;
        else if (!stored_row_decode(STORE_ELEMENTS, row->key, &row->value, memory)) err = KV_NO_MEMORY;
        if (err != KV_OK) break;
        page->row_count++;
        if (exec_page_cut(page, row->value.size)) break;
    }
    s->ops->close(cursor);
    read_ahead(s, page);
    return err == KV_NOT_FOUND ? KV_OK : err;
}

/* It waits for the rows, since the command may end before it reads them: its reply is limited here. */
static void expect(struct exec_state *state, struct kv_range range)
{
    struct stage *s = container_of(state, struct stage, state);
    struct checkpoint_cursor *cursor;
    struct store_row row;
    if (s->ops->read_range_ahead != NULL) s->ops->read_range_ahead(s->view, STORE_ELEMENTS, range);
    if (s->ops->seek(s->view, STORE_ELEMENTS, range.from, &cursor) != KV_OK) return;
    while (s->ops->next(cursor, &row) == KV_OK && kv_range_has(range, row.key)) s->ops->touch(row.value);
    s->ops->close(cursor);
}

/* Runs the command and discards its result. */
static void perform(const struct script *script, const struct command *c, struct exec_state *state)
{
    struct kv_buf reply = {.size_max = REPLY_BYTES_MAX}, rows = {0};
    struct kv_range range = {kv_key_slice(&script->from), kv_key_slice(&script->to)};
    struct exec x = {.reply = &reply, .rows = &rows};
    exec_init(&x, &(struct exec_setup){.scope = EXEC_SCOPE_ENTRY,
                                       .rule = &script->rule,
                                       .feature = COMMAND_FEATURE,
                                       .value_bytes_max = script->value_bytes_max,
                                       .clock_ms = script->clock_ms,
                                       .state = state,
                                       .place = EXEC_ABSENT,
                                       .range = &range,
                                       .locked = EXEC_ABSENT,
                                       .events = EXEC_ABSENT,
                                       .unranked = EXEC_ABSENT,
                                       .uses = EXEC_ABSENT});
    x.deletions = &(struct deletions){0};
    /* A wall time marks the command as a read outside the log (exec_is_unlogged()). Such a read may use other rows than
     * a log entry would, as when HKEYS skips the values, and the rehearsal must fetch the rows that it will use. */
    if (!kv_op_writes(c->op)) x.wall_ms = script->clock_ms;
    (void)exec_run(&x, c->op, c->args, c->arg_count);
    exec_free(&x);
    kv_buf_free(&reply);
    kv_buf_free(&rows);
}

static void rehearse(struct kv_slice bytes, const struct checkpoint_ops *ops, struct checkpoint_view *view)
{
    struct script script;
    memcpy(&script, bytes.data, sizeof script);
    struct stage stage = {
        .state = {.get = get, .get_row = get_row, .get_passing = get_passing, .get_page = get_page, .expect = expect},
        .ops = ops,
        .view = view,
        .plain.size_max = PLAIN_BYTES_MAX};
    struct kv_arena arena = {0};
    struct command c;
    if (command_decode(kv_slice(bytes.data + sizeof script, bytes.size - sizeof script), &arena, &c) == KV_OK)
        perform(&script, &c, &stage.state);
    kv_arena_free(&arena);
    kv_arena_free(&stage.plain);
    kv_arena_free(&stage.passing);
    kv_arena_free(&stage.peeked);
    if (stage.paged_bytes >= TRIM_BYTES) (void)malloc_trim(0); /* else each thread would keep its own scratch */
}

static void fetch_pieces(struct kv_slice bytes, const struct checkpoint_ops *ops, struct checkpoint_view *view)
{
    struct pieces p;
    struct stage stage = {.state.expect = expect, .ops = ops, .view = view};
    memcpy(&p, bytes.data, sizeof p);
    pieces_expect(&p, &stage.state, 0, p.size);
}

/* ---- on the loop ---- */

struct probe { /* a state that ends the command at the first row which is not in memory */
    struct exec_state state;
    struct store *store;
    bool has_missed;
};

static enum kv_err probe_row(struct exec_state *state, struct store_row *row)
{
    struct probe *p = container_of(state, struct probe, state);
    enum kv_err err = store_peek(p->store, row);
    p->has_missed |= err == KV_BUSY;
    return err == KV_BUSY ? KV_IO : err;
}

static enum kv_err probe_key(struct exec_state *state, struct kv_slice key, struct kv_slice *value)
{
    struct store_row row = {.class = STORE_DATA, .key = key};
    enum kv_err err = probe_row(state, &row);
    *value = row.value;
    return err;
}

static enum kv_err probe_page(struct exec_state *state, struct exec_page *page)
{
    (void)page;
    container_of(state, struct probe, state)->has_missed = true;
    return KV_IO;
}

static void probe_range(struct exec_state *state, struct kv_range range)
{
    (void)range;
    container_of(state, struct probe, state)->has_missed = true;
}

/* Running a short read twice costs less than handing it to a thread. */
static bool is_in_memory(struct group *g, const struct script *script, const struct command *c)
{
    enum { ARGS_MAX = 16 };
    if (kv_op_writes(c->op) || !kv_op_has(c->op, KV_CMD_FAST) || c->arg_count > ARGS_MAX) return false;
    struct probe p = {.state = {.get = probe_key, .get_row = probe_row, .get_page = probe_page, .expect = probe_range},
                      .store = g->w->store};
    perform(script, c, &p.state);
    return !p.has_missed;
}

void rehearsal_start(struct group *g, struct store_warm *warm, const struct command *c, const struct kv_key *first)
{
    /* The labels of a list keyspace may be freed meanwhile, so all keys are taken to lie in the first one's bucket. */
    struct script script = {.rule = {.keyspace = g->rule.keyspace, .kind = g->rule.kind, .has_rest = true},
                            .clock_ms = g->clock_ms,
                            .value_bytes_max = g->descriptor.value_bytes_max,
                            .from = g->descriptor.from,
                            .to = g->descriptor.to};
    if (g->rule.kind == KV_KEY_LIST) script.rule.rest = kv_key_slot(kv_key_slice(first));
    if (is_in_memory(g, &script, c)) return;
    struct kv_buf bytes = {0};
    kv_buf_append(&bytes, &script, sizeof script);
    command_encode(
        &(struct command){.op = c->op, .args = c->args, .arg_count = c->arg_count, .feature = COMMAND_FEATURE}, &bytes);
    if (!bytes.failed) store_warm_run(g->w->store, warm, rehearse, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
}

void rehearsal_start_step(struct group *g, struct store_warm *warm, enum kv_op op, struct txn_step step)
{
    struct kv_buf bytes = {0};
    step.id.grant = (struct kv_version){0}; /* else it would look for its locks, which only the memtable has */
    step.flags |= TXN_STEP_REHEARSAL;
    txn_step_put(&bytes, &step);
    struct kv_slice args[] = {kv_key_slice(&g->descriptor.from), kv_buf_slice(&bytes)};
    if (!bytes.failed)
        rehearsal_start(g, warm, &(struct command){.op = op, .args = args, .arg_count = 2}, &g->descriptor.from);
    kv_buf_free(&bytes);
}

void rehearsal_start_pieces(struct store *store, struct store_warm *warm, const struct pieces *p)
{
    store_warm_run(store, warm, fetch_pieces, kv_slice(p, sizeof *p));
}
