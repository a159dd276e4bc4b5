#include "tools/kvctl/load/load.h"
#include "tools/recovery/backup/backup.h"

/* The records of a collection follow each other, so the load keeps their order. A file may also hold the heads for the
 * elements of an earlier one, so the load is drained between files. */
enum { WINDOW = 512 };

struct restoring {
    struct restore *restore;
    struct load load;
    struct keyed_batch keyed;
    struct progress *bar;
    struct backup_totals before; /* of earlier keyspaces */
    uint64_t bytes_total;
    struct kv_buf writes, args; /* of one key */
};

static void tick(void *context)
{
    struct restoring *r = context;
    if (r->load.code == EXIT_OK) r->load.code = restore_watch_code(r->restore->watch, NULL);
    progress_show(r->bar, (double)(r->before.bytes + r->load.bytes) / (double)r->bytes_total,
                  r->before.keys + r->load.keys);
}

static bool records_add(void *context, struct kv_slice bytes)
{
    struct restoring *r = context;
    struct load_item item = {.bytes = bytes.size};
    struct backup_record first;
    if (backup_record_next(&(struct kv_slice){bytes.data, bytes.size}, &first) && first.data.data[0] == BACKUP_KEYED) {
        int code = restore_keyed_add(r->restore, &r->keyed, bytes);
        if (code != EXIT_OK) r->load.code = code;
        r->load.bytes += bytes.size;
        return r->load.code == EXIT_OK;
    }
    kv_buf_clear(&r->writes);
    kv_buf_clear(&r->args);
    uint32_t count = 0;
    for (struct backup_record record; backup_record_next(&bytes, &record); count++) {
        bool is_ap = record.data.data[0] == BACKUP_AP;
        const struct kv_slice args[] = {record.key, is_ap ? backup_body(record.data) : record.data};
        const struct kv_txn_command write = {.op = is_ap ? KV_OP_KVMERGEROW : KV_OP_KVRESTORE, .arg_count = 2};
        kv_buf_append(&r->args, args, sizeof args);
        kv_buf_append(&r->writes, &write, sizeof write);
        item.ends_key = backup_ends_key(record.data);
    }
    if (r->args.failed || r->writes.failed) {
        load_out_of_memory(&r->load);
        return false;
    }
    struct kv_txn_command *writes = (void *)r->writes.data;
    const struct kv_slice *args = (const void *)r->args.data;
    for (size_t i = 0; i < count; i++) writes[i].args = args + 2 * i;
    if (count == 0) load_drain(&r->load);
    else if (count == 1) load_batched(&r->load, writes, item);
    else load_spread(&r->load, writes, count, item);
    return r->load.code == EXIT_OK;
}

int restore_load(struct restore *restore, const struct kv_keyspace *saved, struct progress *bar,
                 struct backup_totals *sent)
{
    struct kvctl *k = restore->k;
    char source[sizeof "keyspace " + sizeof k->keyspace];
    (void)snprintf(source, sizeof source, "keyspace %.*s", (int)saved->name.size, (const char *)saved->name.data);
    struct restoring r = {
        .restore = restore, .bar = bar, .before = *sent, .bytes_total = backup_dir_total(&restore->dir, "bytes") + 1};
    r.load = (struct load){.k = k,
                           .source = source,
                           .window = WINDOW,
                           .asks_owners = true,
                           .passes_refusals = true,
                           .tick = tick,
                           .context = &r};
    r.keyed.saved = &saved->rule;
    load_open(&r.load, k->kv);
    if (r.load.code == EXIT_OK && !backup_records(&restore->dir, saved, records_add, &r) && r.load.code == EXIT_OK)
        r.load.code = backup_fail(k, &restore->dir);
    load_drain(&r.load);
    if (r.load.code == EXIT_OK) r.load.code = restore_keyed_flush(restore, &r.keyed);
    restore_keyed_end(restore, &r.keyed, source);
    sent->keys += r.load.keys;
    sent->bytes += r.load.bytes;
    restore->refusals += r.load.refusals;
    load_free(&r.load);
    kv_buf_free(&r.writes);
    kv_buf_free(&r.args);
    return r.load.code;
}
