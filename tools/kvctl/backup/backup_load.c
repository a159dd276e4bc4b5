#include <inttypes.h>
#include <stdlib.h>

#include "tools/kvctl/backup/backup.h"

/* Records go in batches of one partition each, several at a time. Batches may be applied in any order, so one that
 * continues a collection, or begins a file, waits for all earlier ones. A CP batch goes to the partition's leader, and
 * an AP batch to each of its owners. */
enum { BATCH_RECORDS_MAX = 512, BATCH_BYTES = 128 << 10, BATCHES = 16, TIMEOUT_MS = 30000 };

struct destination { /* a partition, as the map had it; an unknown one is an empty range without nodes */
    struct kv_key from, to;
    uint32_t nodes[KV_REPLICAS_MAX], node_count;
    char keyspace[24], epoch[24];
};

struct batch {
    struct kv_call calls[BATCH_RECORDS_MAX];
    uint32_t open;
    struct kv_result result; /* the first failure */
    struct destination destination;
    struct kv_buf records;
    uint32_t count;
    struct kv_slice args[2 * BATCH_RECORDS_MAX], load_args[3];
};

struct load {
    struct kvctl *k;
    struct progress *bar;
    struct backup_totals *sent;
    uint64_t bytes_total;
    int code;
    bool is_ap, asks_owners;
    struct batch *batches, *filling;
    bool ends_in_elements; /* the last record was a part of a collection */
};

static void answered(struct kv_call *call)
{
    struct batch *b = call->context;
    b->open--;
    if (b->result.err != KV_OK) return;
    b->result = call->result;
    b->result.value = kv_slice(NULL, 0);
}

static void call_send(struct load *l, struct batch *b, uint32_t slot, const struct kv_call *what)
{
    struct kv_call *call = &b->calls[slot];
    *call = *what;
    call->timeout_ms = l->k->timeout_given ? 0 : TIMEOUT_MS;
    call->may_repeat = true;
    call->done = answered;
    call->context = b;
    b->open++;
    kv_client_call(kv_client_of(l->k->kv), call);
}

static enum kv_err wait_for(struct load *l, struct batch *b)
{
    while (b->open > 0) kv_turn(l->k->kv);
    return b->result.err;
}

/* Through coordinators, which follow moves and splits. A merge needs no old row, so R is 1. */
static void send_singly(struct load *l, struct batch *b)
{
    struct kv_call what = {.op = KV_OP_KVRESTORE, .arg_count = 2};
    if (l->is_ap)
        what =
            (struct kv_call){.op = KV_OP_KVMERGEROW, .arg_count = 2, .read_quorum = 1, .write_quorum = KV_QUORUM_ALL};
    for (uint32_t i = 0; i < b->count && (l->is_ap || wait_for(l, b) == KV_OK); i++) {
        what.args = b->args + 2 * (size_t)i;
        call_send(l, b, i, &what);
    }
}

static void send_whole(struct load *l, struct batch *b)
{
    if (!l->is_ap) {
        call_send(l, b, 0, &(struct kv_call){.op = KV_OP_KVRESTORE, .args = b->args, .arg_count = 2 * b->count});
        return;
    }
    if (!l->asks_owners || b->destination.node_count == 0) {
        b->result.err = KV_CONDITION;
        return;
    }
    b->load_args[0] = kv_str(b->destination.keyspace);
    b->load_args[1] = kv_str(b->destination.epoch);
    b->load_args[2] = kv_buf_slice(&b->records);
    struct kv_call what = {.op = KV_OP_KVLOADROWS, .args = b->load_args, .arg_count = 3};
    for (uint32_t i = 0; i < b->destination.node_count; i++) {
        what.node = b->destination.nodes[i];
        call_send(l, b, i, &what);
    }
}

/* A batch whose partition has changed meanwhile goes again, record by record. */
static void finish(struct load *l, struct batch *b)
{
    enum kv_err err = wait_for(l, b);
    if (l->code == EXIT_OK && (l->is_ap ? err != KV_OK : err == KV_CROSS_SHARD)) {
        (void)kv_command(l->k->kv, KV_OP_KVMAP, NULL, 0, &b->result);
        b->result.err = KV_OK;
        send_singly(l, b);
    }
    if (wait_for(l, b) != KV_OK && l->code == EXIT_OK) {
        progress_end(l->bar);
        l->code = kvctl_fail(l->k, &b->result);
    }
    b->result.err = KV_OK;
    b->count = 0;
    kv_buf_clear(&b->records);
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
    if (b->records.failed && l->code == EXIT_OK) {
        kvctl_say(l->k, "out of memory");
        l->code = EXIT_INTERNAL;
    }
    if (l->code == EXIT_OK) send_whole(l, b);
    l->filling = b + 1 < l->batches + BATCHES ? b + 1 : l->batches;
    finish(l, l->filling);
    progress_show(l->bar, (double)l->sent->bytes / (double)l->bytes_total, l->sent->keys);
}

static void drain(struct load *l)
{
    flush(l);
    for (uint32_t i = 0; i < BATCHES; i++) finish(l, &l->batches[i]);
}

static void destination_find(const struct load *l, struct kv_slice encoded, struct destination *t)
{
    const struct kv_map_info *map = kv_client_map(kv_client_of(l->k->kv));
    *t = (struct destination){0};
    if (map == NULL) return;
    for (const struct kv_partition_info *p = map->partitions; p < map->partitions + map->partition_count; p++) {
        if (!kv_range_has((struct kv_range){p->from, p->to}, encoded)) continue;
        if (p->from.size > sizeof t->from.bytes || p->to.size > sizeof t->to.bytes) continue;
        t->from.size = (uint16_t)p->from.size;
        t->to.size = (uint16_t)p->to.size;
        memcpy(t->from.bytes, p->from.data, p->from.size);
        memcpy(t->to.bytes, p->to.data, p->to.size);
        memcpy(t->nodes, p->nodes, sizeof t->nodes);
        t->node_count = p->node_count;
        (void)snprintf(t->keyspace, sizeof t->keyspace, "%u", p->keyspace);
        (void)snprintf(t->epoch, sizeof t->epoch, "%" PRIu64, (uint64_t)p->range_epoch << 32 | p->conf_epoch);
    }
}

static bool has_room(const struct batch *b, const struct kv_key *key, size_t bytes)
{
    const struct destination *t = &b->destination;
    return b->count > 0 && b->count < BATCH_RECORDS_MAX && b->records.size + bytes <= BATCH_BYTES && t->to.size > 0 &&
           kv_range_has((struct kv_range){kv_key_slice(&t->from), kv_key_slice(&t->to)}, kv_key_slice(key));
}

static bool record_add(void *context, struct kv_slice bytes)
{
    struct load *l = context;
    struct backup_record record;
    struct kv_key key = {0};
    if (!backup_record_next(&(struct kv_slice){bytes.data, bytes.size}, &record)) { /* the end of a file */
        drain(l);
        return l->code == EXIT_OK;
    }
    const struct kv_key_rule *rule = kv_client_rule(kv_client_of(l->k->kv));
    if (rule != NULL) (void)kv_key_encode(rule, record.key, &key); /* the node says what is wrong with a key */
    if (!has_room(l->filling, &key, bytes.size)) {
        if (l->ends_in_elements) drain(l);
        else flush(l);
        destination_find(l, kv_key_slice(&key), &l->filling->destination);
    }
    kv_buf_append_slice(&l->filling->records, bytes);
    l->filling->count++;
    l->ends_in_elements = record.data.data[0] == BACKUP_ELEMENTS;
    l->sent->keys += !l->ends_in_elements;
    l->sent->bytes += bytes.size;
    return l->code == EXIT_OK;
}

int restore_load(struct restore *r, const struct kv_keyspace *saved, struct progress *bar, struct backup_totals *sent)
{
    struct kvctl *k = r->k;
    struct kv_result map;
    if (kv_command(k->kv, KV_OP_KVMAP, NULL, 0, &map) != KV_OK) return kvctl_fail(k, &map);
    struct load l = {.k = k,
                     .bar = bar,
                     .sent = sent,
                     .bytes_total = backup_dir_total(&r->dir, "bytes") + 1,
                     .is_ap = saved->mode == KV_MODE_AP,
                     .asks_owners = !r->is_below_level_3};
    l.filling = l.batches = calloc(BATCHES, sizeof *l.batches);
    if (l.batches == NULL) {
        kvctl_say(k, "out of memory");
        return EXIT_INTERNAL;
    }
    if (!backup_records(&r->dir, saved, record_add, &l) && l.code == EXIT_OK) l.code = backup_fail(k, &r->dir);
    drain(&l);
    for (uint32_t i = 0; i < BATCHES; i++) kv_buf_free(&l.batches[i].records);
    free(l.batches);
    return l.code;
}
