#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/commands/bulk/archive_load.h"
#include "server/commands/clock_step.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/entry.h"
#include "server/replica/quarantine/suspects.h"
#include "server/replica/quarantine/voids.h"
#include "tools/kvlog/salvage.h"

/* Applies entries as a node does (server/commands/entry.h), over the rows that were read for them. */
enum { ARENA_BYTES = 64 << 20 };

struct replay {
    struct exec_state state;
    struct salvage *s;
    struct exec exec;
    struct exec_place place;
    struct kv_buf reply, rows;
    struct kv_arena arena;
    struct voids voids;
    struct suspects suspects;
    struct salvage_group *group; /* of the entry that is being applied */
    bool is_doubted;             /* it has read a key that is damaged */
};

static enum kv_err state_get_row(struct exec_state *state, struct store_row *row)
{
    struct replay *r = container_of(state, struct replay, state);
    r->is_doubted |= row->class == STORE_DATA && salvage_is_doubted(r->s, row->key);
    enum memtable_found found = memtable_get(r->s->newer, row->class, row->key, row->sub, &row->value);
    if (found == MEMTABLE_NOTHING) found = memtable_get(r->s->base, row->class, row->key, row->sub, &row->value);
    return found == MEMTABLE_VALUE ? KV_OK : KV_NOT_FOUND;
}

static enum kv_err state_get(struct exec_state *state, struct kv_slice key, struct kv_slice *value)
{
    struct store_row row = {.class = STORE_DATA, .key = key};
    enum kv_err err = state_get_row(state, &row);
    *value = row.value;
    return err;
}

static enum kv_err state_get_page(struct exec_state *state, struct exec_page *page)
{
    struct memtable *rows = container_of(state, struct replay, state)->s->newer;
    bool (*step)(struct memtable_cursor *, struct store_row *, bool *) =
        page->is_descending ? memtable_previous : memtable_next;
    struct memtable_cursor at;
    struct store_row row;
    bool deleted;
    if (page->is_descending ? !memtable_seek_before(rows, STORE_ELEMENTS, page->range.to, &at)
                            : !memtable_seek(rows, STORE_ELEMENTS, page->range.from, &at))
        return KV_IO;
    page->row_count = 0;
    while (page->row_count < page->rows_max && step(&at, &row, &deleted) && kv_range_has(page->range, row.key))
        if (!deleted) page->rows[page->row_count++] = row;
    return KV_OK;
}

static struct kv_keys keys_of(const struct command *c)
{
    const struct kv_op_info *info = kv_op_info((uint32_t)c->op);
    return info == NULL ? (struct kv_keys){0} : kv_op_key_args(info, c->args, c->arg_count);
}

void salvage_want(struct salvage *s, enum kv_key_kind kind, struct kv_slice encoded_key)
{
    struct element_key prefix;
    element_prefix(kind, encoded_key, &prefix);
    if (!memtable_put(s->wanted, &(struct store_row){.class = STORE_DATA, .key = encoded_key}) ||
        !memtable_put(s->wanted, &(struct store_row){.class = STORE_ELEMENTS, .key = element_key_slice(&prefix)}))
        s->out_of_memory = true;
}

static void want(struct salvage *s, const struct kv_key_rule *rule, struct kv_slice user_key)
{
    struct kv_key key;
    if (kv_key_encode(rule, user_key, &key) == KV_OK) salvage_want(s, rule->kind, kv_key_slice(&key));
}

static void want_dedup_record(struct salvage *s, const struct kv_key_rule *rule, const struct command *c)
{
    struct kv_key key;
    if (kv_op_info((uint32_t)c->op) == NULL || !entry_first_key(rule, c, &(struct kv_slice){0}, &key)) return;
    if (!memtable_put(s->wanted, &(struct store_row){STORE_DATA, .key = kv_key_slice(&key)})) s->out_of_memory = true;
}

static void want_clock_step(struct salvage *s, const struct kv_key_rule *rule, const struct command *c)
{
    if (c->op != KV_OP_CLOCKSTEP || c->arg_count == 0 || !kv_slice_eq(c->args[0], kv_str(CLOCK_STEP_KEYS))) return;
    for (uint32_t i = 1; i < c->arg_count; i++) want(s, rule, c->args[i]);
}

void salvage_keys(struct salvage *s)
{
    struct kv_arena arena;
    struct command c;
    kv_arena_init(&arena, ARENA_BYTES);
    for (size_t g = 0; g < s->group_count; g++)
        for (size_t i = 0; i < s->groups[g]->count && s->groups[g]->group != STORE_GROUP_AP; i++) {
            const struct salvage_entry *e = &s->groups[g]->entries[i];
            kv_arena_reset(&arena);
            if (e->bytes == NULL || command_decode(kv_slice(e->bytes, e->size), &arena, &c) != KV_OK) continue;
            struct kv_keys keys = keys_of(&c);
            for (uint32_t n = 0; n < keys.count; n++) want(s, &s->groups[g]->rule, kv_keys_at(&keys, n));
            if (c.range_epoch > s->groups[g]->logged_epoch) s->groups[g]->logged_epoch = c.range_epoch;
            if (c.op == KV_OP_SPLIT) salvage_expect_split(s, s->groups[g], &c);
            want_dedup_record(s, &s->groups[g]->rule, &c);
            want_clock_step(s, &s->groups[g]->rule, &c);
            salvage_txn_keys(s, &s->groups[g]->rule, &c);
        }
    kv_arena_free(&arena);
}

bool salvage_apply(struct salvage *s, const struct store_op *ops, uint32_t count, bool is_doubted)
{
    bool ok = true;
    for (const struct store_op *op = ops; op < ops + count && ok; op++) {
        switch (op->kind) {
        case STORE_PUT: ok = memtable_put(s->newer, &op->row); break;
        case STORE_DELETE: ok = memtable_delete(s->newer, &op->row); break;
        case STORE_DELETE_RANGE: ok = memtable_delete_range(s->newer, op->row.class, op->range); break;
        }
        ok = ok && salvage_holes_see_change(s, op, is_doubted);
    }
    return ok;
}

/* An entry that is quarantined would end this program too, so it is treated as voided. Another member may have executed
 * it, or one that was only promised to be voided, so these count as lost. NULL: it is neither. */
static const char *why_left_out(struct replay *r, uint64_t index)
{
    enum void_state state = voids_state(&r->voids, r->group->group, index);
    const struct suspect *suspect = suspects_find(&r->suspects, r->group->group, index, index);
    if (state != VOID_NONE) return state == VOID_PROMISED ? "was about to be voided" : NULL;
    return suspect != NULL && suspect_is_quarantined(suspect) ? "is quarantined" : NULL;
}

static void run(const struct entry *e)
{
    struct replay *r = e->context;
    const struct command *c = e->command;
    bool steps_clock = c->op == KV_OP_CLOCKSTEP;
    if (kv_op_has(c->op, KV_CMD_RESHAPES) || c->op == KV_OP_DESCRIBE) {
        salvage_reshape(r->s, r->group, e->index, c);
    } else if (kv_op_has(c->op, KV_CMD_FLUSH) && kv_op_route(c->op) == KV_CMD_ROUTE_ENCODED) {
        entry_flush(e);
    } else if (c->op == KV_OP_VALUELIMIT) {
        r->group->descriptor.value_bytes_max = entry_raise_limit(e);
    } else if (c->op == KV_OP_ARCHIVELOAD) {
        struct archive_load load;
        if (!archive_load_run(e, salvage_txn_has_lock(r->s, r->group, 0), &load)) return;
        r->group->descriptor.hold = load.hold;
        r->group->descriptor.version_base = load.version_base;
        exec_seal(e->x);
    } else if (steps_clock || exec_runs(c->op)) {
        entry_execute_begin(e);
        entry_execute_end(e, steps_clock ? clock_step_run(e->x, c, &r->group->mark.clock_ms)
                                         : exec_run(e->x, c->op, c->args, c->arg_count));
        for (uint32_t i = 0; !steps_clock && i < e->x->born_count; i++) salvage_bear(r->s, r->group, &e->x->born[i]);
    }
}

static struct exec *exec_prepare(struct replay *r, const struct command *c)
{
    struct exec *x = &r->exec;
    const struct salvage_group *g = r->group;
    struct exec_place *place = g->group == KV_PARTITION_SYSTEM ? &r->place : NULL;
    entry_exec_init(x, &(struct entry_partition){&g->descriptor, &g->rule, &r->state, .place = place}, c->op,
                    g->mark.clock_ms);
    x->latest_ms = c->latest_ms;
    x->reply = &r->reply;
    x->rows = &r->rows;
    kv_buf_clear(x->reply);
    kv_buf_clear(x->rows);
    r->is_doubted = false;
    return x;
}

static bool command_run(struct replay *r, struct salvage_group *g, uint64_t index, const struct command *c)
{
    uint8_t sub[STORE_SUB_BYTES];
    struct kv_key key;
    struct kv_reply reply = {.applied = KV_APPLIED_YES};
    const struct descriptor *d = &g->descriptor;
    if (kv_op_info((uint32_t)c->op) == NULL) return false;
    if (c->stamp_ms > g->mark.clock_ms) g->mark.clock_ms = c->stamp_ms;
    if (c->feature > descriptor_feature(d)) g->descriptor.feature = c->feature;
    if (c->range_epoch > d->range_epoch && c->op != KV_OP_DESCRIBE) return false; /* a split or merge was left out */
    if (entry_is_stale(d, c) || salvage_txn_is_held_back(r->s, g, c)) return true;
    r->group = g;
    const char *why = why_left_out(r, index);
    struct entry e = {d, c, index, exec_prepare(r, c), &reply, .context = r};
    e.is_voided = why != NULL || voids_state(&r->voids, g->group, index) == VOID_VOIDED;
    if (c->sequence != 0 && entry_first_key(&g->rule, c, &(struct kv_slice){0}, &key)) {
        command_sub(c, sub);
        e.dedup = (struct dedup_id){kv_key_slice(&key), sub};
    }
    if (entry_decide(&e, run) == ENTRY_VOIDED && why != NULL) {
        (void)fprintf(stderr, "%sgroup %" PRIu32 ": entry %" PRIu64 " %s, and is left out\n", r->s->k->place, g->group,
                      index, why);
        r->s->lost++;
    }
    entry_finish(&e);
    bool is_doubted = r->is_doubted && !exec_overwrites(c->op, c->args, c->arg_count);
    return e.x->failed == KV_OK && salvage_apply(r->s, e.x->ops, e.x->op_count, is_doubted);
}

static bool entry_run(struct replay *r, struct salvage_group *g, uint64_t index, struct kv_slice entry)
{
    struct store_op op;
    struct command c;
    if (g->group == STORE_GROUP_AP) return kvlog_ap_change(entry, &op) && salvage_apply(r->s, &op, 1, false);
    kv_arena_reset(&r->arena);
    return command_decode(entry, &r->arena, &c) == KV_OK && command_run(r, g, index, &c);
}

static void group_replay(struct replay *r, struct salvage_group *g)
{
    g->applied = g->mark.index;
    g->applied_term = g->mark.term;
    for (size_t i = (size_t)(g->applied + 1 - g->first); i < g->count; i++) {
        const struct salvage_entry *e = &g->entries[i];
        if (e->bytes == NULL || !entry_run(r, g, g->first + i, kv_slice(e->bytes, e->size))) return;
        g->applied = g->first + i;
        g->applied_term = e->term;
    }
}

void salvage_replay(struct salvage *s)
{
    struct replay r = {.state = {.get = state_get, .get_row = state_get_row, .get_page = state_get_page}, .s = s};
    kv_arena_init(&r.arena, ARENA_BYTES);
    suspects_read(&r.suspects, s->k->disk);
    if (voids_read(&r.voids, s->k->disk) != KV_OK) {
        (void)fprintf(stderr, "%svoided: damaged: entries that were voided may be executed\n", s->k->place);
        s->lost++;
    }
    for (size_t g = 0; g < s->group_count; g++)
        if (s->groups[g]->has_mark && !s->groups[g]->installing) group_replay(&r, s->groups[g]);
    exec_free(&r.exec);
    kv_buf_free(&r.reply);
    kv_buf_free(&r.rows);
    kv_arena_free(&r.arena);
}
