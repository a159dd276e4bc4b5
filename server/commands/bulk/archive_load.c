#include "server/commands/bulk/archive_load.h"

#include "client/base/endian.h"
#include "client/base/text.h"
#include "server/commands/bulk/staging.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/exec_command.h"
#include "server/commands/txn/txn_step.h"
#include "server/core/archive_hold.h"

/* ARCHIVELOAD. The sender has put this cluster's keyspace id into the keys, so the rows are sealed again, and they get
 * this entry's version. Sending an entry twice changes nothing, and its token refuses it once a later one has come. */

/* Removes what lies outside `range` from a change. False: nothing is left. */
static bool clip(struct store_op *op, struct kv_range range)
{
    if (op->kind != STORE_DELETE_RANGE) return kv_range_has(range, op->row.key);
    if (kv_slice_cmp(op->range.from, range.from) < 0) op->range.from = range.from;
    if (op->range.to.size == 0 || kv_slice_cmp(op->range.to, range.to) > 0) op->range.to = range.to;
    return kv_slice_cmp(op->range.from, op->range.to) < 0;
}

static bool continues_row(const struct entry *e, const struct store_op *op)
{
    return op->kind == STORE_PUT && op->row.class == STORE_ELEMENTS && op->row.sub.size == sizeof(uint32_t) &&
           entry_has(e->x, ENTRY_SWAPS);
}

static bool is_well_formed(const struct entry *e, const struct store_op *op)
{
    const struct store_row *row = &op->row;
    struct value v;
    if (row->class >= STORE_FEED || (row->class == STORE_LOCKS && op->kind != STORE_DELETE)) return false;
    size_t key_bytes_max = row_classes[row->class].key_bytes_max;
    if (op->kind == STORE_DELETE_RANGE)
        return op->range.from.size <= STORE_KEY_BYTES_MAX && op->range.to.size <= STORE_KEY_BYTES_MAX;
    if (continues_row(e, op)) {
        struct store_row stored = {.class = STORE_ELEMENTS, .key = row->key};
        uint32_t offset = le32_get(row->sub.data);
        return row->key.size <= key_bytes_max && offset >= ROW_CHECKSUM_BYTES && offset <= LOG_ENTRY_BYTES_MAX &&
               exec_get_row(e->x, &stored) && stored.value.size >= offset;
    }
    if (row->key.size > key_bytes_max || row->sub.size != (row->class == STORE_DEDUP ? STORE_SUB_BYTES : 0))
        return false;
    if (e->x->rule->kind != KV_KEY_RANGE && row->key.size < KV_KEY_PREFIX_BYTES_MAX) return false;
    if (op->kind == STORE_DELETE) return row->value.size == 0;
    if (row->class == STORE_DEDUP)
        return row->value.size >= sizeof(uint64_t) && row->value.size <= STORE_DEDUP_VALUE_BYTES_MAX;
    if (row->class == STORE_ELEMENTS) return row->value.size >= ROW_CHECKSUM_BYTES;
    if (row->value.size < VALUE_HEADER_BYTES || value_payload_offset(row->value) > row->value.size) return false;
    value_peek(row->value, &v);
    return value_type_name(v.type) != NULL;
}

static bool is_cut(const struct entry *e, const struct store_op *op)
{
    struct kv_range own = {kv_key_slice(&e->descriptor->from), kv_key_slice(&e->descriptor->to)};
    struct value v;
    if (op->kind != STORE_PUT || op->row.class != STORE_DATA) return false;
    value_peek(op->row.value, &v);
    return value_may_have_elements(&v) && element_range_cuts(e->x->rule->kind, own, op->row.key);
}

/* NULL: all are good. */
static const char *changes_refusal(const struct entry *e, struct kv_slice changes, struct kv_range range)
{
    for (struct store_op op; txn_change_next(&changes, &op);) {
        if (!clip(&op, range)) continue;
        if (!is_well_formed(e, &op)) return "a row of the archive is malformed";
        if (is_cut(e, &op)) return "a partition boundary would divide a collection; next: kvctl keyspace merge";
    }
    return changes.size == 0 ? NULL : "a row of the archive is malformed";
}

static void row_continue(struct exec *x, const struct store_row *row)
{
    struct store_row stored = {.class = STORE_ELEMENTS, .key = row->key};
    size_t offset = le32_get(row->sub.data), size = offset + row->value.size;
    if (!exec_get_row(x, &stored) || stored.value.size < offset) return;
    uint8_t *whole = exec_add_change(x, STORE_PUT, STORE_ELEMENTS, row->key, size);
    if (whole == NULL) return;
    memcpy(whole, stored.value.data, offset);
    memcpy(whole + offset, row->value.data, row->value.size);
    row_seal(row->key, whole, size);
}

static void change_apply(const struct entry *e, const struct store_op *op, uint32_t version_epoch)
{
    struct exec *x = e->x;
    const struct store_row *row = &op->row;
    struct value v;
    if (row->class == STORE_LOCKS) {
        staging_abort(x, row->key);
        return;
    }
    if (continues_row(e, op)) {
        row_continue(x, row);
        return;
    }
    if (op->kind != STORE_PUT || row->class == STORE_DEDUP) {
        exec_emit(x, op);
        return;
    }
    uint8_t *copy = exec_add_change(x, STORE_PUT, row->class, row->key, row->value.size);
    if (copy == NULL) return;
    memcpy(copy, row->value.data, row->value.size);
    if (row->class == STORE_ELEMENTS) {
        row_seal(row->key, copy, row->value.size);
        return;
    }
    value_peek(row->value, &v);
    v.version_epoch = version_epoch;
    v.version_index = e->index;
    value_header_write(row->key, &v, copy);
}

/* The successor of a lost partition has missed whatever a swap or a follower had loaded. So a load must begin anew
 * there, by deleting the whole range. */
static bool skips_start(const struct entry *e, uint64_t hold, struct kv_range range, struct kv_slice changes)
{
    struct store_op first;
    if (e->descriptor->hold != HOLD_OF_SUCCESSOR || !entry_has(e->x, ENTRY_SWAPS)) return false;
    if (txn_change_next(&changes, &first))
        return first.kind != STORE_DELETE_RANGE || !clip(&first, range) || !kv_slice_eq(first.range.from, range.from) ||
               !kv_slice_eq(first.range.to, range.to);
    return hold % HOLD_STATES != HOLD_LOADING && hold % HOLD_STATES != HOLD_CLOSED;
}

/* A version must not come again, although its first holder was another cluster or other storage, whose indexes say
 * nothing here. So the epoch rises above those of the arriving rows, and to the one that the sender asks for. Nothing
 * tells of the versions of deleted keys, or of writes that were lost with a site. The epoch therefore also keeps up
 * with the seconds of the clock, which pass faster than partitions split. */
static uint32_t version_base_for(const struct entry *e, struct kv_slice changes, uint64_t asked)
{
    constexpr uint64_t clock_start_s = 1767225600; /* The seconds count from 2026, and last until 2161. */
    constexpr uint64_t epoch_max = UINT32_MAX - (1 << 24);
    uint64_t clock_s = e->x->clock_ms / 1000, epoch = clock_s > clock_start_s ? clock_s - clock_start_s : 0;
    if (epoch < asked) epoch = asked;
    for (struct store_op op; txn_change_next(&changes, &op);) {
        struct value v;
        if (op.kind != STORE_PUT || op.row.class != STORE_DATA || !is_well_formed(e, &op)) continue;
        value_peek(op.row.value, &v);
        if (epoch <= v.version_epoch) epoch = v.version_epoch + UINT64_C(1);
    }
    if (epoch > epoch_max) epoch = epoch_max;
    const struct descriptor *d = e->descriptor;
    return epoch > descriptor_version_epoch(d) ? (uint32_t)epoch - d->range_epoch : d->version_base;
}

static bool arguments_parse(const struct entry *e, struct archive_load *out, uint64_t *epoch)
{
    const struct kv_slice *args = e->command->args;
    uint32_t count = e->command->arg_count;
    if (count < 4 || (count > 4 && !(entry_has(e->x, ENTRY_VERSION_BASES) && kv_parse_u64(args[4], epoch))))
        return false;
    if (count == 6)
        out->task = exec_word(args[5], "RENEW") ? LOAD_RENEWS : exec_word(args[5], "LIST") ? LOAD_LISTS : LOAD_FLUSHES;
    return kv_parse_u64(args[2], &out->hold) && args[0].size <= KV_KEY_BYTES_MAX &&
           kv_slice_cmp(args[0], args[1]) < 0 && (out->task == LOAD_PLAIN || hold_is_retired(out->hold));
}

bool archive_load_run(const struct entry *e, bool has_locks, struct archive_load *out)
{
    const struct descriptor *d = e->descriptor;
    const struct kv_slice *args = e->command->args;
    struct kv_range own = {kv_key_slice(&d->from), kv_key_slice(&d->to)};
    uint64_t epoch = 0;
    *out = (struct archive_load){.version_base = d->version_base};
    if (!arguments_parse(e, out, &epoch) || d->id == KV_PARTITION_SYSTEM) {
        entry_refuse(e, KV_BAD_ARGUMENT, "ARCHIVELOAD from to hold changes");
        return false;
    }
    uint64_t hold = out->hold;
    struct kv_range range = {args[0], own.to.size != 0 && kv_slice_cmp(own.to, args[1]) < 0 ? own.to : args[1]};
    const char *why = changes_refusal(e, args[3], range);
    out->range = range;
    out->is_of_exchange = entry_has(e->x, ENTRY_SWAPPED_NAMES) && (hold / HOLD_STATES & HOLD_ROUND_RETIRES) != 0;
    if (!kv_range_has(own, range.from)) {
        entry_refuse(e, KV_BUSY, "the partition has been split");
    } else if (out->is_of_exchange && d->hold % HOLD_STATES == HOLD_LOADING) {
        out->hold = d->hold; /* A partition that lacks its keys goes on waiting for them, under whatever name. */
        return true;
    } else if (hold < d->hold) {
        entry_refuse(e, KV_CONDITION, "another restore or a promotion has taken the keyspace over");
    } else if (skips_start(e, hold, range, args[3])) {
        entry_refuse(e, KV_CURSOR_EXPIRED, "a partition was given up; next: kvctl backup restore DEST --lost");
    } else if (hold % HOLD_STATES == HOLD_FILLING && hold_is_of_replay(d->hold)) {
        entry_refuse(e, KV_DENIED, HOLD_READ_ONLY_WHY);
    } else if (why != NULL || (!hold_is_of_replay(hold) && args[3].size > 0)) {
        entry_refuse(e, KV_BAD_ARGUMENT, why != NULL ? why : "only a replay carries rows");
    } else if (!hold_is_on(d->hold) && hold_is_on(hold) && has_locks) {
        entry_refuse(e, KV_BUSY, "a transaction holds locks");
    } else {
        struct kv_slice changes = args[3];
        bool is_held = hold_is_of_restore(d->hold) || hold_is_retired(d->hold);
        if (hold % HOLD_STATES == HOLD_CLOSED && is_held) out->hold = d->hold; /* must not lapse */
        if (entry_has(e->x, ENTRY_VERSION_BASES) &&
            (hold_is_of_restore(d->hold) || hold_is_of_restore(hold) || epoch != 0))
            out->version_base = version_base_for(e, changes, epoch);
        for (struct store_op op; e->x->failed == KV_OK && txn_change_next(&changes, &op);)
            if (clip(&op, range)) change_apply(e, &op, out->version_base + d->range_epoch);
        return true;
    }
    return false;
}
