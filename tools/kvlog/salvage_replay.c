#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "server/commands/catalog/exec_directory.h"
#include "server/commands/clock_step.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/exec_setup.h"
#include "server/commands/flush.h"
#include "server/commands/types/pieces.h"
#include "server/quarantine/suspects.h"
#include "server/quarantine/voids.h"
#include "tools/kvlog/salvage.h"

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
};

static enum kv_err row_get(struct salvage *s, enum store_class class, struct kv_slice key, struct kv_slice sub,
                           struct kv_slice *row)
{
    switch (memtable_get(s->newer, class, key, sub, row)) {
    case MEMTABLE_VALUE: return KV_OK;
    case MEMTABLE_DELETED: return KV_NOT_FOUND;
    case MEMTABLE_NOTHING: break;
    }
    return memtable_get(s->base, class, key, sub, row) == MEMTABLE_VALUE ? KV_OK : KV_NOT_FOUND;
}

static enum kv_err state_get(struct exec_state *state, struct kv_slice key, struct kv_slice *row)
{
    return row_get(container_of(state, struct replay, state)->s, STORE_DATA, key, kv_slice(NULL, 0), row);
}

static enum kv_err state_get_row(struct exec_state *state, struct store_row *row)
{
    return row_get(container_of(state, struct replay, state)->s, row->class, row->key, row->sub, &row->value);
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

/* Rows that a command on keyspaces looks at, beside the one of its argument. */
static void want_directory(struct salvage *s, const struct command *c)
{
    uint8_t row[EXEC_ROW_NAME_BYTES_MAX];
    if (!kv_op_is_of_keyspaces(c->op) || c->arg_count == 0) return;
    want(s, &kv_key_rule_system, exec_keyspace_row(c->args[0], row));
    want(s, &kv_key_rule_system, kv_str(EXEC_ROW_KEYSPACE));
    want(s, &kv_key_rule_system, kv_str(EXEC_ROW_PARTITION));
    want(s, &kv_key_rule_system, kv_str(EXEC_ROW_NAMES));
}

static void want_flush_record(struct salvage *s, const struct command *c)
{
    struct kv_key key;
    if (!flush_dedup_key(c, &key)) return;
    struct store_row row = {.class = STORE_DATA, .key = kv_key_slice(&key)};
    if (!memtable_put(s->wanted, &row)) s->out_of_memory = true;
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
            want_directory(s, &c);
            want_flush_record(s, &c);
            want_clock_step(s, &s->groups[g]->rule, &c);
            salvage_txn_keys(s, &s->groups[g]->rule, &c);
        }
    kv_arena_free(&arena);
}

/* Idempotency records, as server/group/apply.c keeps them: a repeat has no effect. Here only that they exist counts. */
static bool done_before(struct replay *r, const struct salvage_group *g, const struct command *c, struct kv_key *key)
{
    uint8_t sub[STORE_SUB_BYTES], stamp[8];
    struct kv_slice old;
    struct kv_keys keys = keys_of(c);
    if (c->sequence == 0) return false;
    bool has_key = keys.count > 0 && kv_key_encode(&g->rule, kv_keys_at(&keys, 0), key) == KV_OK;
    if (!has_key && !flush_dedup_key(c, key)) return false;
    command_sub(c, sub);
    if (row_get(r->s, STORE_DEDUP, kv_key_slice(key), kv_slice(sub, sizeof sub), &old) == KV_OK && old.size >= 8 &&
        le64_get(old.data) + g->descriptor.dedup_retention_ms >= g->mark.clock_ms)
        return true;
    le64_put(stamp, c->stamp_ms);
    struct store_row row = {.class = STORE_DEDUP,
                            .key = kv_key_slice(key),
                            .sub = kv_slice(sub, sizeof sub),
                            .value = kv_slice(stamp, sizeof stamp)};
    if (!memtable_put(r->s->newer, &row)) r->s->out_of_memory = true;
    return false;
}

bool salvage_apply(struct salvage *s, const struct store_op *ops, uint32_t count)
{
    bool ok = true;
    for (uint32_t i = 0; i < count && ok; i++) switch (ops[i].kind) {
        case STORE_PUT: ok = memtable_put(s->newer, &ops[i].row); break;
        case STORE_DELETE: ok = memtable_delete(s->newer, &ops[i].row); break;
        case STORE_DELETE_RANGE: ok = memtable_delete_range(s->newer, ops[i].row.class, ops[i].range); break;
        }
    return ok;
}

/* An entry that is quarantined would end this program too. Another member may have executed it, or one that was only
 * promised to be voided, so these count as lost. */
static bool is_left_out(struct replay *r, const struct salvage_group *g, uint64_t index)
{
    enum void_state state = voids_state(&r->voids, g->group, index);
    const struct suspect *suspect = suspects_find(&r->suspects, g->group, index, index);
    if (state == VOID_VOIDED) return true;
    if (state == VOID_NONE && (suspect == NULL || !suspect_is_quarantined(suspect))) return false;
    (void)fprintf(stderr, "%sgroup %" PRIu32 ": entry %" PRIu64 " %s, and is left out\n", r->s->k->place, g->group,
                  index, state == VOID_PROMISED ? "was about to be voided" : "is quarantined");
    r->s->lost++;
    return true;
}

static bool command_run(struct replay *r, struct salvage_group *g, uint64_t index, const struct command *c)
{
    struct kv_key key;
    if (c->stamp_ms > g->mark.clock_ms) g->mark.clock_ms = c->stamp_ms;
    if (c->feature > descriptor_feature(&g->descriptor)) g->descriptor.feature = c->feature;
    if (c->op == KV_OP_DESCRIBE) {
        salvage_reshape(r->s, g, index, c);
        return true;
    }
    if (c->range_epoch > g->descriptor.range_epoch) return false; /* behind a split or merge that was left out */
    if (salvage_txn_is_held_back(r->s, g, c)) return true;
    if (g->descriptor.frozen_merge != 0 && !kv_op_has(c->op, KV_CMD_FROZEN)) return true;
    if (c->range_epoch != g->descriptor.range_epoch || done_before(r, g, c, &key)) return true;
    if (is_left_out(r, g, index)) return true;
    if (kv_op_has(c->op, KV_CMD_RESHAPES)) salvage_reshape(r->s, g, index, c);
    if (c->op == KV_OP_KVFLUSH || c->op == KV_OP_KVCLEAR) {
        struct kv_range range;
        return !flush_range(&g->descriptor, c, &range) ||
               (memtable_delete_range(r->s->newer, STORE_DATA, range) &&
                memtable_delete_range(r->s->newer, STORE_ELEMENTS, range));
    }
    bool is_of_nodes = kv_op_is_directory(c->op) && !kv_op_is_of_keyspaces(c->op); /* of a cluster that is no more */
    if ((!exec_runs(c->op) && c->op != KV_OP_CLOCKSTEP) || is_of_nodes) return true;
    struct exec *x = &r->exec;
    kv_buf_clear(&r->reply);
    kv_buf_clear(&r->rows);
    const struct descriptor *own = &g->descriptor;
    const struct exec_place *place = g->group == KV_PARTITION_SYSTEM ? exec_place_read(own, &r->place) : NULL;
    exec_init(x, &(struct exec_setup){.scope = EXEC_SCOPE_ENTRY,
                                      .rule = &g->rule,
                                      .feature = descriptor_feature(own),
                                      .value_bytes_max = own->value_bytes_max,
                                      .clock_ms = g->mark.clock_ms,
                                      .latest_ms = c->latest_ms,
                                      .dedup_retention_ms = own->dedup_retention_ms,
                                      .has_feed = own->feed_ms != 0,
                                      .state = &r->state,
                                      .place = place != NULL ? place : EXEC_ABSENT,
                                      .range = &(struct kv_range){kv_key_slice(&own->from), kv_key_slice(&own->to)},
                                      .locked = EXEC_ABSENT,
                                      .events = EXEC_ABSENT,
                                      .unranked = EXEC_ABSENT});
    x->reply = &r->reply;
    x->rows = &r->rows;
    x->version = (struct kv_version){g->descriptor.range_epoch, index};
    x->seed = exec_seed_of_entry(index, c->stamp_ms);
    if (c->op == KV_OP_CLOCKSTEP)
        return clock_step_run(x, c, &g->mark.clock_ms) == KV_OK && salvage_apply(r->s, x->ops, x->op_count);
    if (exec_run(x, c->op, c->args, c->arg_count) != KV_OK) return false;
    for (uint32_t i = 0; i < x->born_count; i++) salvage_bear(r->s, g, &x->born[i]);
    pieces_split(x, x->range);
    return x->failed == KV_OK && salvage_apply(r->s, x->ops, x->op_count);
}

static bool entry_run(struct replay *r, struct salvage_group *g, uint64_t index, struct kv_slice entry)
{
    struct store_op op;
    struct command c;
    if (g->group == STORE_GROUP_AP) return kvlog_ap_change(entry, &op) && salvage_apply(r->s, &op, 1);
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
