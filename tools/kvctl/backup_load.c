#include <stdlib.h>

#include "tools/kvctl/backup.h"

/* Records go in batches of one partition each, several at a time. Batches may be applied in any order, so one that
 * continues a collection, or begins a file, waits for all earlier ones. */
enum { OPEN_BYTES_MAX = 32 << 20 };
enum { BATCH_RECORDS_MAX = 512, BATCH_BYTES = 128 << 10, BATCHES = 16, AP_BATCHES = 512, TIMEOUT_MS = 30000 };

struct batch {
    struct kv_call call;
    bool is_open;
    struct kv_result result;
    struct kv_buf records;
    uint32_t count;
    struct kv_slice *args; /* two for each record */
};

struct load {
    struct kvctl *k;
    struct progress *bar;
    struct backup_totals *sent;
    uint64_t bytes_total;
    size_t open_bytes; /* of the batches that are not finished */
    int code;
    bool is_ap;
    struct batch *batches, *filling;
    struct kv_key from, to; /* the partition of `filling` */
    bool ends_in_elements;  /* the last record was a part of a collection */
};

static void answered(struct kv_call *call)
{
    struct batch *b = container_of(call, struct batch, call);
    b->is_open = false;
    b->result = call->result;
    b->result.value = kv_slice(NULL, 0);
}

static void send_args(struct load *l, struct batch *b, uint32_t first, uint32_t count)
{
    b->call = (struct kv_call){.op = l->is_ap ? KV_OP_KVMERGEROW : KV_OP_KVRESTORE,
                               .args = b->args + 2 * (size_t)first,
                               .arg_count = 2 * count,
                               .timeout_ms = l->k->timeout_given ? 0 : TIMEOUT_MS,
                               .read_quorum = l->is_ap ? 1 : KV_QUORUM_DEFAULT, /* a merge needs no old row */
                               .write_quorum = l->is_ap ? KV_QUORUM_ALL : KV_QUORUM_DEFAULT,
                               .may_repeat = true,
                               .done = answered};
    b->is_open = true;
    kv_client_call(kv_client_of(l->k->kv), &b->call);
}

static enum kv_err wait_for(struct load *l, struct batch *b)
{
    while (b->is_open) kv_turn(l->k->kv);
    return b->result.err;
}

/* A batch whose partition was split meanwhile goes again, record by record. */
static void finish(struct load *l, struct batch *b)
{
    if (wait_for(l, b) == KV_CROSS_SHARD) {
        (void)kv_command(l->k->kv, KV_OP_KVMAP, NULL, 0, &b->result);
        b->result.err = KV_OK;
        for (uint32_t i = 0; i < b->count && wait_for(l, b) == KV_OK; i++) send_args(l, b, i, 1);
    }
    if (wait_for(l, b) != KV_OK && l->code == EXIT_OK) {
        progress_end(l->bar);
        l->code = kvctl_fail(l->k, &b->result);
    }
    b->result.err = KV_OK;
    b->count = 0;
    l->open_bytes -= b->records.size;
    if (b->records.size > BATCH_BYTES) kv_buf_free(&b->records);
    else kv_buf_clear(&b->records);
}

static void flush(struct load *l)
{
    struct batch *b = l->filling;
    struct kv_slice rest = kv_buf_slice(&b->records);
    struct backup_record record;
    if (b->count == 0) return;
    for (struct kv_slice *arg = b->args; backup_record_next(&rest, &record);) {
        *arg++ = record.key;
        *arg++ = l->is_ap ? backup_body(record.data) : record.data;
    }
    if (b->records.failed) b->result = (struct kv_result){.err = KV_NO_MEMORY, .text = "out of memory"};
    else if (l->code == EXIT_OK) send_args(l, b, 0, b->count);
    l->filling = b + 1 < l->batches + (l->is_ap ? AP_BATCHES : BATCHES) ? b + 1 : l->batches;
    finish(l, l->filling);
    progress_show(l->bar, (double)l->sent->bytes / (double)l->bytes_total, l->sent->keys);
}

static void drain(struct load *l)
{
    flush(l);
    for (uint32_t i = 0; i < AP_BATCHES; i++) finish(l, &l->batches[i]);
}

/* An unknown partition is an empty range. */
static void partition_find(struct load *l, struct kv_slice encoded)
{
    const struct kv_map_info *map = kv_client_map(kv_client_of(l->k->kv));
    l->from.size = l->to.size = 0;
    if (map == NULL) return;
    for (const struct kv_partition_info *p = map->partitions; p < map->partitions + map->partition_count; p++) {
        if (!kv_range_has((struct kv_range){p->from, p->to}, encoded)) continue;
        if (p->from.size > sizeof l->from.bytes || p->to.size > sizeof l->to.bytes) continue;
        l->from.size = (uint16_t)p->from.size;
        l->to.size = (uint16_t)p->to.size;
        memcpy(l->from.bytes, p->from.data, p->from.size);
        memcpy(l->to.bytes, p->to.data, p->to.size);
    }
}

static bool record_add(void *context, struct kv_slice bytes)
{
    struct load *l = context;
    if (bytes.size == 0) {
        drain(l);
        return l->code == EXIT_OK;
    }
    struct backup_record record;
    struct kv_key key = {0};
    const struct kv_key_rule *rule = kv_client_rule(kv_client_of(l->k->kv));
    if (!backup_record_next(&(struct kv_slice){bytes.data, bytes.size}, &record)) return true; /* it was checked */
    if (rule != NULL) (void)kv_key_encode(rule, record.key, &key); /* the node says what is wrong with a key */
    bool is_same_partition =
        l->to.size > 0 &&
        kv_range_has((struct kv_range){kv_key_slice(&l->from), kv_key_slice(&l->to)}, kv_key_slice(&key));
    const struct batch *b = l->filling;
    if (l->is_ap || !is_same_partition || b->count == BATCH_RECORDS_MAX || b->records.size + bytes.size > BATCH_BYTES) {
        if (l->ends_in_elements || l->open_bytes > OPEN_BYTES_MAX) drain(l);
        else flush(l);
        if (!l->is_ap) partition_find(l, kv_key_slice(&key));
    }
    kv_buf_append_slice(&l->filling->records, bytes);
    l->open_bytes += l->filling->records.failed ? 0 : bytes.size;
    l->filling->count++;
    l->ends_in_elements = record.data.data[0] == BACKUP_ELEMENTS;
    l->sent->keys += !l->ends_in_elements;
    l->sent->bytes += bytes.size;
    return l->code == EXIT_OK;
}

int backup_load(struct kvctl *k, struct backup_dir *d, const struct kv_keyspace *saved, struct progress *bar,
                struct backup_totals *sent)
{
    struct kv_result map;
    if (kv_command(k->kv, KV_OP_KVMAP, NULL, 0, &map) != KV_OK) return kvctl_fail(k, &map);
    struct load l = {.k = k, .bar = bar, .sent = sent, .bytes_total = backup_dir_total(d, "bytes") + 1};
    l.is_ap = saved->mode == KV_MODE_AP;
    size_t batch_args = l.is_ap ? 2 : 2 * BATCH_RECORDS_MAX, batches = l.is_ap ? AP_BATCHES : BATCHES;
    struct kv_slice *args = calloc(batches * batch_args, sizeof *args);
    l.filling = l.batches = calloc(AP_BATCHES, sizeof *l.batches);
    if (l.batches == NULL || args == NULL) {
        kvctl_say(k, "out of memory");
        l.code = EXIT_INTERNAL;
    } else {
        for (size_t i = 0; i < batches; i++) l.batches[i].args = args + i * batch_args;
        if (!backup_records(d, saved, record_add, &l) && l.code == EXIT_OK) l.code = backup_fail(k, d);
        drain(&l);
        for (size_t i = 0; i < batches; i++) kv_buf_free(&l.batches[i].records);
    }
    free(l.batches);
    free(args);
    return l.code;
}
