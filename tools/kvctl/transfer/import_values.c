/* The consecutive rows of one key in an AP keyspace of siblings or sets. A few are sent as any other rows. Many members
 * go in few commands, since each command costs the size of the set. More than writes may leave in a key is merged into
 * its row, as the concurrent writes did that left it, and divided among the owners if one row cannot hold it.
 *
 * All of these add to the key, so it is deleted before its first rows. Later ones need not be adjacent. */
#include <inttypes.h>

#include "client/base/hash.h"
#include "server/backup/ap_merge.h"
#include "tools/kvctl/transfer/import.h"

enum { HELD_BYTES_MAX = 512 << 20, FEW_MEMBERS = 64, MEMBERS_PER_COMMAND = 8192 };

struct values {
    struct kv_slice key;
    enum kv_conflict conflict;
    struct ap_entry *entries; /* of the rows that have not expired */
    uint32_t count, expiring;
    const struct lines_row *live; /* one of those rows */
    bool have_one_deadline;
    const struct import_row *misfit; /* the first row that the cluster would refuse */
};

static void values_survey(const struct import *m, const struct import_row *rows, size_t count, struct values *v)
{
    for (const struct import_row *r = rows; r < rows + count; r++) {
        if (import_has_expired(m, &r->row)) continue;
        v->live = &r->row;
        v->entries[v->count++] = (struct ap_entry){.expire_ms = r->expire_ms, .value = r->row.value};
        v->expiring += r->expire_ms != 0;
        v->have_one_deadline &= r->row.ttl_ms == rows->row.ttl_ms && r->row.expires_at_ms == rows->row.expires_at_ms;
        bool is_too_long = m->load.value_bytes_max != 0 && r->row.value.size > m->load.value_bytes_max;
        if (v->misfit == NULL && (r->row.type[0] != '\0' || is_too_long)) v->misfit = r;
    }
}

static void values_merge(struct import *m, const struct values *v, struct load_item item)
{
    struct kv_buf records = {0};
    struct kv_txn_command parts[HELD_BYTES_MAX / (AP_ROW_BYTES_MAX / 2) + 4]; /* all but one are half full */
    struct kv_slice args[sizeof parts / sizeof *parts][2];
    struct backup_record record;
    uint32_t count = 0;
    ap_concurrent_parts(v->conflict, v->key, v->entries, v->count, import_wall_ms(m), &records);
    struct kv_slice rest = kv_buf_slice(&records);
    for (; count < sizeof parts / sizeof *parts && backup_record_next(&rest, &record); count++) {
        args[count][0] = record.key;
        args[count][1] = backup_body(record.data);
        parts[count] = (struct kv_txn_command){KV_OP_KVMERGEROW, args[count], 2};
    }
    m->load.asks_owners = count > 1;
    if (records.failed || rest.size > 0) load_out_of_memory(&m->load);
    else load_spread(&m->load, parts, count, item);
    kv_buf_free(&records);
}

/* The last member brings the deadline. */
static void members_add(struct import *m, const struct values *v, struct load_item item)
{
    static struct kv_slice args[1 + MEMBERS_PER_COMMAND];
    const struct ap_entry *e = v->entries, *last = e + v->count - 1;
    args[0] = v->key;
    while (e < last) {
        struct kv_txn_command add = {KV_OP_SADD, args, 1};
        while (e < last && add.arg_count <= MEMBERS_PER_COMMAND) args[add.arg_count++] = e++->value;
        load_alone(&m->load, v->key, &add, 1, item);
    }
    struct lines_row row = *v->live;
    row.value = last->value;
    import_put(m, &row, item);
}

bool import_key_begins(struct import *m, struct kv_slice key)
{
    uint64_t hash = kv_hash64(key, 0);
    if (kv_map_get(&m->begun_keys, hash) != NULL) return false;
    if (kv_map_put(&m->begun_keys, hash, m)) return true;
    load_out_of_memory(&m->load);
    return false;
}

/* Ends the import before its key has changed. */
static void misfit_refuse(struct import *m, const struct import_row *r)
{
    load_drain(&m->load);
    if (m->load.code != EXIT_OK) return;
    m->load.code = EXIT_USAGE;
    if (r->row.type[0] != '\0') kvctl_say(m->k, "%s:%" PRIu64 ": a collection needs a CP keyspace", m->path, r->line);
    else
        kvctl_say(m->k, "%s:%" PRIu64 ": the value is over the keyspace's limit of %u bytes (limit.value)", m->path,
                  r->line, m->load.value_bytes_max);
}

/* As any other key, it stays if its new values have all expired. */
static void old_values_delete(struct import *m, const struct values *v, uint64_t line)
{
    if (v->count == 0 || !import_key_begins(m, v->key)) return;
    load_alone(&m->load, v->key, &(struct kv_txn_command){KV_OP_KVDEL, &v->key, 1}, 1,
               (struct load_item){.position = m->sequence + 1, .line = line});
}

/* Nothing else is under way meanwhile, so the journey passes all these rows at once. False: they go one by one. */
static bool rows_send_together(struct import *m, const struct import_row *rows, size_t count)
{
    struct values v = {.key = rows->row.key, .conflict = m->conflict, .have_one_deadline = true};
    v.entries = kv_arena_alloc(&m->values_memory, count * sizeof *v.entries);
    if (v.entries == NULL) {
        load_out_of_memory(&m->load);
        return true;
    }
    values_survey(m, rows, count, &v);
    if (v.misfit != NULL) {
        misfit_refuse(m, v.misfit);
        return true;
    }
    old_values_delete(m, &v, rows->line);
    bool is_set = v.conflict == KV_CONFLICT_SET;
    uint32_t unexpired = v.count;
    if (is_set) v.count = ap_members_make_distinct(v.entries, v.count);
    bool is_over_limit = ap_values_are_over_limit(v.conflict, v.entries, v.count);
    if (v.count < 2 || !(is_over_limit || (is_set && unexpired > FEW_MEMBERS && v.have_one_deadline))) return false;
    load_drain(&m->load);
    (is_over_limit ? values_merge : members_add)(m, &v,
                                                 (struct load_item){.position = m->sequence + 1, .line = rows->line});
    load_drain(&m->load);
    if (m->load.code != EXIT_OK) return true;
    m->sequence += count;
    m->marks[m->sequence % m->load.window] = rows[count - 1].mark;
    m->expired += count - unexpired;
    m->load.keys += unexpired;
    m->load.expiring += v.expiring;
    for (size_t i = 0; i < count; i++) m->load.bytes += rows[i].bytes;
    import_advance(m);
    return true;
}

void import_values_send(struct import *m)
{
    const struct import_row *rows = (const void *)m->values.data;
    size_t count = m->values.size / sizeof *rows;
    if (count > 0 && !rows_send_together(m, rows, count))
        for (size_t i = 0; i < count; i++) import_send(m, &rows[i]);
    kv_buf_clear(&m->values);
    kv_arena_reset(&m->values_memory);
    m->values_bytes = 0;
}

static bool slice_keep(struct import *m, struct kv_slice *s)
{
    *s = s->size == 0 ? kv_str("") : kv_arena_copy(&m->values_memory, *s);
    return s->data != NULL;
}

void import_values_add(struct import *m, const struct import_row *row)
{
    const struct import_row *first = (const void *)m->values.data;
    struct import_row copy = *row;
    if (m->values.size > 0 && (!kv_slice_eq(first->row.key, row->row.key) || m->values_bytes > HELD_BYTES_MAX))
        import_values_send(m);
    if (m->values.size > 0) copy.row.key = first->row.key;
    bool is_kept = (m->values.size > 0 || slice_keep(m, &copy.row.key)) && slice_keep(m, &copy.row.value);
    if (is_kept) kv_buf_append(&m->values, &copy, sizeof copy);
    m->values_bytes += sizeof copy + sizeof(struct ap_entry) + copy.row.value.size;
    if (!is_kept || m->values.failed) load_out_of_memory(&m->load);
}
