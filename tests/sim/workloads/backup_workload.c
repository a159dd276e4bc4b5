#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/mutant.h"
#include "client/base/text.h"
#include "client/kv_client.h"
#include "client/wire/resp.h"
#include "client/wire/txn.h"
#include "server/ap/ap.h"
#include "server/backup/ap_merge.h"
#include "server/backup/restore_plan.h"
#include "server/commands/entry_rules.h"
#include "server/commands/keyed_records.h"
#include "server/core/feature.h"
#include "tests/sim/cluster_impl.h"
#include "tests/sim/swarm_impl.h"
#include "tests/sim/workloads/workload_plugin.h"

/* An operator's rounds on a CP or an AP keyspace: write, back up, write and delete, restore, read. The steps are those
 * with which kvctl fills a hidden keyspace, but here they fill the live one. After a restore that
 * succeeded, the keyspace must hold exactly what had been acknowledged at the backup.
 *
 * A CP keyspace also has a set. Some restores stop between its elements and its head; a client then makes a set of that
 * name, which must hold only what the client adds.
 *
 * It also takes payments under idempotency keys, before and after the backup. After a restore all are retried, and
 * each must then have taken effect once.
 *
 * Each phase is one batch of calls. A write with an unknown outcome may take effect at any later time, so the keyspace
 * is then given up for a new one. */
enum { KEYS = 8, CALLS_MAX = KEYS * CLUSTER_NODES_MAX, KEYSPACES_MAX = 8, ARGS_MAX = 7 };
#define SET_KEY "set"
enum { MEMBERS = ARGS_MAX - 1 };
static const char member_names[MEMBERS] = {'u', 'v', 'w', 'x', 'y', 'z'};
#define PAID_KEY "paid"
enum { ORDERS = 4, ORDERS_MAX = 16 }; /* of a round; of a keyspace */
enum { RETRY_MS = 300, FINISH_S = 10, CUT_POLLS_MAX = 100 };

struct errand {
    struct kv_call call;
    struct kv_slice args[ARGS_MAX];
    char text[2][24];
    struct kv_key from, to;
    uint32_t key;
    bool is_open;
    enum kv_err err;
    enum kv_applied applied;
    struct kv_buf value, transaction;
    struct kv_slice records; /* of a page: those not merged yet */
};

struct rounds;
typedef void phase(struct rounds *r);

struct rounds {
    struct workload_context *x;
    struct sim_event timer;
    phase *then;
    struct errand errands[CALLS_MAX];
    uint32_t count, open;
    uint64_t stopped_ns; /* 0: not stopped */
    bool is_idle;

    struct kv_client *clients[1 + KEYSPACES_MAX]; /* of `default`, then of each keyspace */
    uint32_t client_count, closing, names;
    struct kv_arena arena;
    struct kv_keyspace keyspace;
    struct kv_buf definition;
    char name[24], backup_id[24];
    uint64_t disks; /* disks_hash() when the keyspace was created */
    bool is_harmed;

    uint64_t values[KEYS], saved[KEYS], next_value; /* 0: no such key */
    uint32_t members, saved_members;                /* of the set, a bit each */
    bool takes_orders;
    uint32_t orders;      /* of earlier rounds */
    struct kv_key forgot; /* a restore has cleared the idempotency keys up to here */
    bool has_backup;
    uint32_t step, polls;
    struct kv_buf backup;
};

static phase keyspace_begin, writes_send, cut_begin, cut_send, pages_send;
static phase restore_begin, map_send, load_send, reads_send, members_send, elements_send;
static phase forget_send, flush_send, keyed_send, retries_send, paid_send;

/* ---- batches ---- */

static void later(struct rounds *r, phase *then, uint64_t ms)
{
    r->then = then;
    sim_after(r->x->sim, r->x->host, &r->timer, KV_MS(ms));
}

static void answered(struct kv_call *call)
{
    struct errand *e = container_of(call, struct errand, call);
    struct rounds *r = call->context;
    e->is_open = false;
    e->err = call->result.err;
    e->applied = call->result.applied;
    kv_buf_clear(&e->value);
    kv_buf_append_slice(&e->value, call->result.value);
    if (--r->open == 0) later(r, r->then, 0);
}

static struct errand *errand_add(struct rounds *r, enum kv_op op, uint32_t arg_count)
{
    assert(r->count < CALLS_MAX);
    struct errand *e = &r->errands[r->count++];
    e->call = (struct kv_call){.op = op, .args = e->args, .arg_count = arg_count, .done = answered, .context = r};
    return e;
}

static void batch_send(struct rounds *r, struct kv_client *client, phase *then)
{
    r->then = then;
    r->open = r->count;
    if (r->count == 0) later(r, then, 0);
    for (struct errand *e = r->errands; e < r->errands + r->count; e++) {
        e->is_open = true;
        kv_client_call(client, &e->call);
    }
}

static bool batch_has(const struct rounds *r, enum kv_err err)
{
    for (uint32_t i = 0; i < r->count; i++)
        if (r->errands[i].err == err) return true;
    return false;
}

static bool batch_is_ok(const struct rounds *r)
{
    for (uint32_t i = 0; i < r->count; i++)
        if (r->errands[i].err != KV_OK) return false;
    return true;
}

static bool batch_is_uncertain(const struct rounds *r)
{
    for (uint32_t i = 0; i < r->count; i++)
        if (r->errands[i].err != KV_OK && r->errands[i].applied != KV_APPLIED_NO) return true;
    return false;
}

static struct kv_client *data_client(const struct rounds *r)
{
    return r->clients[r->client_count - 1];
}

static void client_open(struct rounds *r, uint32_t keyspace)
{
    struct kv_client_options o = {.env = sim_host_env(r->x->host), .keyspace = keyspace, .timeout_ms = 2000};
    for (; o.seed_count < cluster_size(r->x->cluster); o.seed_count++) {
        (void)snprintf(o.seeds[o.seed_count].host, sizeof o.seeds[0].host, "10.0.0.%u", o.seed_count + 1);
        o.seeds[o.seed_count].port = CLUSTER_NATIVE_PORT;
    }
    cluster_client_identity(r->x->cluster, &o.identity);
    assert(r->client_count <= KEYSPACES_MAX);
    if (kv_client_create(&o, &r->clients[r->client_count++]) != KV_OK) abort();
}

/* ---- keyspaces ---- */

/* It changes when a node loses synced data, which excuses an AP keyspace. */
static uint64_t disks_hash(struct rounds *r)
{
    const struct swarm *s = r->x->swarm;
    uint64_t hash = 0;
    for (uint32_t node = 1; node <= cluster_size(s->cluster); node++) {
        const struct worker *w = cluster_worker(s->cluster, node);
        r->is_harmed |= s->struck[node] || s->tainted[node] || node_of(s->cluster, node)->was_restored;
        if (w != NULL) hash += store_id(w->store) * (w->ap->table.generation > 1 ? w->ap->table.generation : 1);
    }
    return hash;
}

static void give_up(struct rounds *r)
{
    workload_drop_keyspace(r->x, kv_str(r->name));
    later(r, keyspace_begin, RETRY_MS);
}

static void created(struct rounds *r)
{
    struct kv_slice own = kv_arena_copy(&r->arena, kv_buf_slice(&r->errands[0].value));
    if (!batch_is_ok(r) || kv_keyspace_decode(own, &r->arena, &r->keyspace) != KV_OK) {
        r->names -= !batch_is_uncertain(r) && !r->has_backup && !batch_has(r, KV_CONDITION);
        give_up(r);
        return;
    }
    client_open(r, r->keyspace.id);
    later(r, r->has_backup ? map_send : writes_send, RETRY_MS);
}

static void create_send(struct rounds *r, const struct kv_keyspace *wanted)
{
    r->count = 0;
    struct errand *e = errand_add(r, KV_OP_KSCREATE, 2);
    kv_buf_clear(&r->definition);
    kv_keyspace_encode(wanted, &r->definition);
    e->args[0] = kv_str(r->name);
    e->args[1] = kv_buf_slice(&r->definition);
    batch_send(r, r->clients[0], created);
}

static void keyspace_begin(struct rounds *r)
{
    r->is_idle = r->names == KEYSPACES_MAX || r->client_count >= KEYSPACES_MAX;
    if (r->is_idle) return;
    (void)snprintf(r->name, sizeof r->name, "saved-%u", r->names++);
    memset(r->values, 0, sizeof r->values);
    r->members = 0;
    r->has_backup = r->is_harmed = false;
    r->disks = disks_hash(r);
    bool is_ap = workload_below(r->x, 2) != 0;
    r->takes_orders = !is_ap;
    r->orders = 0;
    create_send(r, &(struct kv_keyspace){.name = kv_str(r->name),
                                         .idempotency_retention_ms = r->takes_orders ? KV_TXN_RETENTION_MS_MAX : 0,
                                         .kind = KV_KEY_HASH,
                                         .partitions = 2,
                                         .replicas = cluster_replicas(r->x->cluster, 1),
                                         .mode = is_ap ? KV_MODE_AP : KV_MODE_CP,
                                         .strict = is_ap});
}

/* ---- writes ---- */

static struct errand *key_errand(struct rounds *r, enum kv_op op, uint32_t arg_count, uint32_t key)
{
    struct errand *e = errand_add(r, op, arg_count);
    e->key = key;
    (void)snprintf(e->text[0], sizeof e->text[0], "%c", 'a' + key);
    e->args[0] = kv_str(e->text[0]);
    return e;
}

static struct errand *set_errand(struct rounds *r, enum kv_op op, uint32_t members)
{
    struct errand *e = errand_add(r, op, 1);
    e->key = members;
    e->args[0] = kv_str(SET_KEY);
    for (uint32_t i = 0; i < MEMBERS; i++)
        if ((members >> i & 1) != 0) e->args[e->call.arg_count++] = kv_slice(&member_names[i], 1);
    return e;
}

static void payment_add(struct rounds *r, uint32_t order)
{
    struct errand *e = errand_add(r, KV_OP_TXN, 2);
    e->args[0] = kv_str(PAID_KEY);
    (void)snprintf(e->text[0], sizeof e->text[0], "order-%u", r->orders + order);
    kv_buf_clear(&e->transaction);
    kv_txn_encode(&(struct kv_txn_body){.commands = &(struct kv_txn_command){KV_OP_INCR, e->args, 1},
                                        .command_count = 1,
                                        .idempotency_key = kv_str(e->text[0])},
                  &e->transaction);
    e->args[1] = kv_buf_slice(&e->transaction);
}

static uint32_t some_members(struct rounds *r)
{
    return 1 + (uint32_t)workload_below(r->x, (1 << MEMBERS) - 1);
}

static bool takes_set(const struct rounds *r)
{
    return r->keyspace.mode == KV_MODE_CP;
}

/* A limit that the seed has shrunk may refuse a command of Redis in its reply. */
static bool is_counted(const struct errand *e)
{
    return e->err == KV_OK && e->value.size > 0 && kv_buf_slice(&e->value).data[0] != RESP_ERROR;
}

static void written(struct rounds *r)
{
    if (batch_is_uncertain(r)) {
        give_up(r);
        return;
    }
    for (const struct errand *e = r->errands; e < r->errands + r->count; e++) {
        if (e->call.op == KV_OP_SADD && is_counted(e)) r->members |= e->key;
        if (e->call.op == KV_OP_SREM && is_counted(e)) r->members &= ~e->key;
        if (e->err != KV_OK || kv_op_is_redis(e->call.op) || e->call.op == KV_OP_TXN) continue;
        r->values[e->key] = 0;
        if (e->call.op == KV_OP_KVPUT) (void)kv_parse_u64(e->args[1], &r->values[e->key]);
    }
    if (workload_below(r->x, 4) == 0) workload_reshape(r->x, r->keyspace.id, kv_str("a"));
    if (!batch_is_ok(r) || workload_below(r->x, 3) == 0) later(r, writes_send, batch_is_ok(r) ? 1 : RETRY_MS);
    else later(r, r->has_backup ? restore_begin : cut_begin, workload_below(r->x, 50));
}

static void writes_send(struct rounds *r)
{
    r->count = 0;
    for (uint32_t key = 0; key < KEYS; key++) {
        uint64_t choice = workload_below(r->x, 4);
        if (choice == 0) (void)key_errand(r, KV_OP_KVDEL, 1, key);
        if (choice < 2) continue;
        struct errand *e = key_errand(r, KV_OP_KVPUT, 3, key);
        e->args[1] = kv_slice(e->text[1], kv_format_i64((int64_t)++r->next_value, e->text[1]));
        e->args[2] = kv_str("0");
    }
    if (takes_set(r)) (void)set_errand(r, workload_below(r->x, 4) == 0 ? KV_OP_SREM : KV_OP_SADD, some_members(r));
    if (r->takes_orders) payment_add(r, (uint32_t)(r->next_value % ORDERS));
    batch_send(r, data_client(r), written);
}

/* ---- backup ---- */

static const char *const steps[] = {"PREPARE", "FENCE", "PIN", "UNFENCE", "END"};
enum { STEP_UNFENCE = 3, STEP_END = 4 };

static struct errand *step_errand(struct rounds *r, uint32_t node, const char *step)
{
    struct errand *e = errand_add(r, KV_OP_KVBACKUP, 3);
    e->call.node = node;
    e->args[0] = kv_str("0");
    e->args[1] = kv_str(step);
    e->args[2] = kv_str(r->backup_id);
    return e;
}

static void cut_finish(struct rounds *r)
{
    r->step = STEP_END;
    later(r, cut_send, 0);
}

static enum kv_err page_next(void *context, uint32_t copy, struct backup_record *out)
{
    return backup_record_next(&((struct rounds *)context)->errands[copy].records, out) ? KV_OK : KV_NOT_FOUND;
}

static enum kv_err record_keep(void *context, struct kv_slice record)
{
    kv_buf_append_slice(&((struct rounds *)context)->backup, record);
    return KV_OK;
}

static void pages_read(struct rounds *r)
{
    enum { POSITION_BYTES = 4 }; /* two empty keys: all rows fit one page */
    if (batch_has(r, KV_BUSY) && ++r->polls < CUT_POLLS_MAX) {
        later(r, pages_send, 50);
        return;
    }
    r->has_backup = batch_is_ok(r);
    memcpy(r->saved, r->values, sizeof r->saved);
    r->saved_members = r->members;
    kv_buf_clear(&r->backup);
    for (struct errand *e = r->errands; r->has_backup && e < r->errands + r->count; e++) {
        assert(e->value.size >= POSITION_BYTES);
        e->records = kv_slice(kv_buf_slice(&e->value).data + POSITION_BYTES, e->value.size - POSITION_BYTES);
        if (r->keyspace.mode == KV_MODE_CP) (void)record_keep(r, e->records);
    }
    if (r->has_backup && r->keyspace.mode == KV_MODE_AP &&
        ap_merge_run(&(struct ap_merge){&r->keyspace, r->count, r, page_next, record_keep}) != KV_OK)
        workload_fail(r->x, "the copies of %s do not merge", r->name);
    cut_finish(r);
}

static void pages_send(struct rounds *r)
{
    batch_send(r, r->clients[0], pages_read);
}

static void page_add(struct rounds *r, uint32_t node, const char *step, const struct kv_key range[2])
{
    struct errand *e = step_errand(r, node, step);
    e->from = range[0];
    e->to = range[1];
    e->call.arg_count = ARGS_MAX;
    e->args[3] = kv_slice(e->text[1], kv_format_i64(r->keyspace.id, e->text[1]));
    e->args[4] = kv_key_slice(&e->from);
    e->args[5] = kv_key_slice(&e->to);
    e->args[6] = kv_str("");
}

static bool key_parse(json_t *range, const char *field, struct kv_key *out)
{
    struct kv_slice hex = kv_str(json_string_value(json_object_get(range, field)));
    out->size = (uint16_t)(hex.size / 2);
    return kv_hex_decode(hex, out->bytes, out->size);
}

/* A CP keyspace is read from its leaders, an AP keyspace from every node. */
static void views_choose(struct rounds *r)
{
    struct source {
        uint32_t node;
        struct kv_key range[2];
    } listed[CALLS_MAX];
    struct kv_range ranges[CALLS_MAX];
    struct kv_key whole[2], gap;
    uint32_t count = 0, asked = r->count;
    bool is_ap = r->keyspace.mode == KV_MODE_AP;
    for (const struct errand *e = r->errands; e < r->errands + asked; e++) {
        json_t *reply = json_loadb((const char *)kv_buf_slice(&e->value).data, e->value.size, 0, NULL);
        json_t *list = json_object_get(reply, is_ap ? "ap" : "ranges");
        for (size_t i = 0; i < json_array_size(list) && count < CALLS_MAX; i++) {
            struct source *s = &listed[count];
            *s = (struct source){.node = e->call.node};
            json_t *range = json_array_get(list, i);
            if (!key_parse(range, "from", &s->range[0]) || !key_parse(range, "to", &s->range[1])) abort();
            ranges[count] = (struct kv_range){kv_key_slice(&s->range[0]), kv_key_slice(&s->range[1])};
            count += kv_key_keyspace(ranges[count].from) == r->keyspace.id;
        }
        json_decref(reply);
    }
    if (backup_copies_min(&r->keyspace, ranges, count, &gap) == 0) {
        cut_finish(r);
        return;
    }
    kv_key_start(r->keyspace.kind, r->keyspace.id, &whole[0]);
    kv_key_end(r->keyspace.kind, r->keyspace.id, &whole[1]);
    r->count = r->polls = 0;
    for (uint32_t i = 0; is_ap && i < asked; i++) page_add(r, r->errands[i].call.node, "SALVAGE", whole);
    for (uint32_t i = 0; !is_ap && i < count; i++) page_add(r, listed[i].node, "SALVAGE", listed[i].range);
    for (uint32_t i = 0; r->takes_orders && i < count; i++) page_add(r, listed[i].node, "KEYED", listed[i].range);
    pages_send(r);
}

static void cut_stepped(struct rounds *r)
{
    bool are_ready = true;
    for (const struct errand *e = r->errands; e < r->errands + r->count; e++)
        are_ready &= e->err == KV_OK && e->value.size > 0 &&
                     memmem(kv_buf_slice(&e->value).data, e->value.size, "\"ready\":true", 12) != NULL;
    if (r->step == STEP_END) {
        later(r, r->has_backup ? writes_send : cut_begin, r->has_backup ? 1 : 3 * (uint64_t)RETRY_MS);
    } else if (!batch_is_ok(r) || ++r->polls == CUT_POLLS_MAX) {
        cut_finish(r);
    } else if (are_ready && r->step == STEP_UNFENCE) {
        views_choose(r);
    } else {
        r->step += are_ready;
        later(r, cut_send, are_ready ? 0 : 10);
    }
}

static void cut_send(struct rounds *r)
{
    r->count = 0;
    for (uint32_t node = 1; node <= cluster_size(r->x->cluster); node++)
        if (cluster_is_member(r->x->cluster, node)) (void)step_errand(r, node, steps[r->step]);
    batch_send(r, r->clients[0], cut_stepped);
}

static void cut_begin(struct rounds *r)
{
    (void)snprintf(r->backup_id, sizeof r->backup_id, "%u", (uint32_t)++r->next_value);
    r->step = r->polls = 0;
    cut_send(r);
}

/* ---- restore ---- */

static void verify(struct rounds *r)
{
    for (const struct errand *e = r->errands; e < r->errands + r->count; e++) {
        if (e->err == KV_OK || e->err == KV_NOT_FOUND) continue;
        later(r, reads_send, RETRY_MS);
        return;
    }
    r->is_harmed |= disks_hash(r) != r->disks;
    bool is_excused = r->keyspace.mode == KV_MODE_AP && r->is_harmed;
    for (const struct errand *e = r->errands; !is_excused && e < r->errands + r->count; e++) {
        uint64_t value = 0;
        if (e->err == KV_OK) (void)kv_parse_u64(kv_buf_slice(&e->value), &value);
        if (value != r->saved[e->key])
            workload_fail(r->x, "after a restore, key %s of %s keyspace %s is %u, and was %u at the backup (0: absent)",
                          e->text[0], kv_mode_text(r->keyspace.mode), r->name, (uint32_t)value,
                          (uint32_t)r->saved[e->key]);
        r->x->checked++;
    }
    memcpy(r->values, r->saved, sizeof r->values);
    r->has_backup = false;
    r->is_idle = r->stopped_ns != 0;
    if (r->is_idle) return;
    if (is_excused || workload_below(r->x, 2) == 0) give_up(r);
    else later(r, writes_send, 1000 + workload_below(r->x, 2000));
}

static void reads_send(struct rounds *r)
{
    r->count = 0;
    for (uint32_t key = 0; key < KEYS; key++) (void)key_errand(r, KV_OP_KVGET, 1, key);
    batch_send(r, data_client(r), verify);
}

static void paid_read(struct rounds *r)
{
    uint64_t paid = 0;
    if (!batch_is_ok(r)) {
        later(r, paid_send, RETRY_MS);
        return;
    }
    r->orders += ORDERS;
    if (!kv_parse_u64(kv_buf_slice(&r->errands[0].value), &paid) || paid != r->orders)
        workload_fail(r->x, "after a restore and retries, %u orders of %s are paid %u times", r->orders, r->name,
                      (uint32_t)paid);
    r->x->checked++;
    r->takes_orders = r->orders < ORDERS_MAX;
    reads_send(r);
}

static void paid_send(struct rounds *r)
{
    r->count = 0;
    errand_add(r, KV_OP_KVGET, 1)->args[0] = kv_str(PAID_KEY);
    batch_send(r, data_client(r), paid_read);
}

static void retried(struct rounds *r)
{
    if (batch_is_ok(r)) paid_send(r);
    else give_up(r);
}

static void retries_send(struct rounds *r)
{
    r->count = 0;
    for (uint32_t order = 0; order < ORDERS; order++) payment_add(r, order);
    batch_send(r, data_client(r), retried);
}

static void keyed_loaded(struct rounds *r)
{
    if (batch_is_ok(r)) retries_send(r);
    else give_up(r);
}

static void keyed_send(struct rounds *r)
{
    struct backup_record record;
    r->count = 0;
    for (struct kv_slice rest = kv_buf_slice(&r->backup); backup_record_next(&rest, &record);) {
        if (record.data.data[0] != BACKUP_KEYED) continue;
        struct errand *e = errand_add(r, KV_OP_KEYEDLOAD, 2);
        struct kv_key places[KEYED_PLACES_MAX];
        if (keyed_record_place(&record, &r->keyspace.rule, &r->keyspace.rule, places, &e->args[1]) != 1) abort();
        e->from = places[0];
        e->args[0] = kv_key_slice(&e->from);
    }
    batch_send(r, data_client(r), keyed_loaded);
}

/* False: the answers say nothing. */
static bool members_check(struct rounds *r, const char *when)
{
    uint32_t found = 0;
    for (const struct errand *e = r->errands; e < r->errands + r->count; e++) {
        if (!is_counted(e)) return false;
        if (kv_slice_eq(kv_buf_slice(&e->value), kv_str(":1\r\n"))) found |= e->key;
    }
    if (found != r->members)
        workload_fail(r->x, "%s, the set of %s has the members %#x instead of %#x", when, r->name, found, r->members);
    r->x->checked++;
    return true;
}

static void members_ask(struct rounds *r, phase *then)
{
    r->count = 0;
    for (uint32_t i = 0; r->keyspace.mode == KV_MODE_CP && i < MEMBERS; i++)
        (void)set_errand(r, KV_OP_SISMEMBER, 1u << i);
    batch_send(r, data_client(r), then);
}

static void members_read(struct rounds *r)
{
    r->members = r->saved_members;
    if (members_check(r, "after a restore")) (r->takes_orders ? keyed_send : reads_send)(r);
    else later(r, members_send, RETRY_MS);
}

static void members_send(struct rounds *r)
{
    members_ask(r, members_read);
}

/* A head cannot be sent twice, so a CP restore begins again. */
static void loaded(struct rounds *r)
{
    if (batch_is_uncertain(r)) give_up(r);
    else if (batch_is_ok(r)) later(r, members_send, 1);
    else later(r, r->keyspace.mode == KV_MODE_CP ? restore_begin : load_send, RETRY_MS);
}

static void heir_read(struct rounds *r)
{
    (void)members_check(r, "after an interrupted restore");
    later(r, restore_begin, 1);
}

static void heir_made(struct rounds *r)
{
    r->members = is_counted(&r->errands[0]) ? r->errands[0].key : 0;
    if (batch_is_uncertain(r)) give_up(r);
    else members_ask(r, heir_read);
}

static void heir_send(struct rounds *r)
{
    r->count = 0;
    (void)set_errand(r, KV_OP_SADD, some_members(r));
    batch_send(r, data_client(r), heir_made);
}

static void elements_loaded(struct rounds *r)
{
    bool is_interrupted = r->count > 0 && workload_below(r->x, 2) == 0;
    if (batch_is_ok(r) && workload_below(r->x, 4) == 0) workload_reshape(r->x, r->keyspace.id, kv_str(SET_KEY));
    if (batch_is_ok(r)) later(r, is_interrupted ? heir_send : load_send, r->count * workload_below(r->x, 500));
    else loaded(r);
}

static void owners_loaded(struct rounds *r)
{
    if (batch_is_ok(r)) reads_send(r);
    else if (batch_has(r, KV_BAD_ARGUMENT)) workload_fail(r->x, "an owner refuses the rows of %s", r->name);
    else if (batch_has(r, KV_CONDITION)) load_send(r);
    else give_up(r);
}

/* False: the map lacks a partition. */
static bool owners_add(struct rounds *r, const struct backup_record *record, struct kv_slice bytes)
{
    const struct kv_map_info *map = kv_client_map(data_client(r));
    struct kv_key key;
    if (map == NULL || kv_key_encode(&r->keyspace.rule, record->key, &key) != KV_OK) return false;
    for (const struct kv_partition_info *p = map->partitions; p < map->partitions + map->partition_count; p++) {
        if (!kv_range_has((struct kv_range){p->from, p->to}, kv_key_slice(&key))) continue;
        for (uint32_t i = 0; i < p->node_count; i++) {
            struct errand *e = errand_add(r, KV_OP_KVLOADROWS, 3);
            int64_t epoch = (int64_t)((uint64_t)p->range_epoch << 32 | p->conf_epoch);
            e->call.node = p->nodes[i];
            e->args[0] = kv_slice(e->text[0], kv_format_i64(r->keyspace.id, e->text[0]));
            e->args[1] = kv_slice(e->text[1], kv_format_i64(epoch, e->text[1]));
            e->args[2] = bytes;
        }
        return p->node_count > 0;
    }
    return false;
}

static void owners_send(struct rounds *r)
{
    struct backup_record record;
    struct kv_slice rest = kv_buf_slice(&r->backup);
    r->count = 0;
    for (const uint8_t *at = rest.data; backup_record_next(&rest, &record); at = rest.data) {
        if (owners_add(r, &record, kv_slice(at, (size_t)(rest.data - at)))) continue;
        load_send(r);
        return;
    }
    batch_send(r, data_client(r), owners_loaded);
}

static void map_send(struct rounds *r)
{
    r->count = 0;
    (void)errand_add(r, KV_OP_KVMAP, 0);
    batch_send(r, data_client(r), owners_send);
}

static void records_send(struct rounds *r, bool of_elements, phase *then)
{
    bool is_ap = r->keyspace.mode == KV_MODE_AP;
    struct backup_record record;
    r->count = 0;
    for (struct kv_slice rest = kv_buf_slice(&r->backup); backup_record_next(&rest, &record);) {
        if ((record.data.data[0] == BACKUP_ELEMENTS) != of_elements || record.data.data[0] == BACKUP_KEYED) continue;
        struct errand *e = errand_add(r, is_ap ? KV_OP_KVMERGEROW : KV_OP_KVRESTORE, 2);
        e->args[0] = record.key;
        e->args[1] = is_ap ? backup_body(record.data) : record.data;
        e->call.read_quorum = is_ap ? 1 : KV_QUORUM_DEFAULT;
        e->call.write_quorum = is_ap ? KV_QUORUM_ALL : KV_QUORUM_DEFAULT;
    }
    batch_send(r, data_client(r), then);
}

static void elements_send(struct rounds *r)
{
    records_send(r, true, elements_loaded);
}

static void load_send(struct rounds *r)
{
    records_send(r, false, loaded);
}

/* An AP keyspace without keys may hold tombstones, which would win over the older rows. */
static bool is_recreated(const struct rounds *r)
{
    return r->keyspace.mode == KV_MODE_AP && !MUTANT(restore_over_tombstones);
}

static void emptied(struct rounds *r)
{
    if (!batch_is_ok(r) || r->client_count > KEYSPACES_MAX) {
        give_up(r);
    } else if (is_recreated(r)) {
        struct kv_keyspace wanted = restore_definition(&r->keyspace, r->keyspace.replicas);
        create_send(r, &wanted);
    } else {
        elements_send(r);
    }
}

static void forgotten(struct rounds *r)
{
    const struct errand *e = r->errands;
    if (!batch_is_ok(r)) {
        give_up(r);
        return;
    }
    assert(e->value.data != NULL && e->value.size <= sizeof r->forgot.bytes);
    r->forgot.size = (uint16_t)e->value.size;
    memcpy(r->forgot.bytes, kv_buf_slice(&e->value).data, e->value.size);
    (kv_slice_eq(kv_key_slice(&r->forgot), e->args[1]) ? flush_send : forget_send)(r);
}

static void forget_send(struct rounds *r)
{
    r->count = 0;
    struct errand *e = errand_add(r, KV_OP_KEYEDCLEAR, 2);
    kv_key_end(r->keyspace.kind, r->keyspace.id, &e->to);
    e->args[0] = kv_key_slice(&r->forgot);
    e->args[1] = kv_key_slice(&e->to);
    batch_send(r, data_client(r), forgotten);
}

static void restore_begin(struct rounds *r)
{
    kv_key_start(r->keyspace.kind, r->keyspace.id, &r->forgot);
    (r->takes_orders ? forget_send : flush_send)(r);
}

static void flush_send(struct rounds *r)
{
    if (is_recreated(r)) {
        struct kv_keyspace wanted = restore_definition(&r->keyspace, r->keyspace.replicas);
        wanted.based_on = r->keyspace.id;
        if (r->client_count > KEYSPACES_MAX) give_up(r);
        else create_send(r, &wanted);
        return;
    }
    r->count = 0;
    if (r->keyspace.mode == KV_MODE_CP) (void)errand_add(r, KV_OP_FLUSHDB, 0);
    batch_send(r, data_client(r), emptied);
}

/* ---- life ---- */

/* A round that is under way at the stop may end, since the healed cluster is where most rounds can. */
static void fire(struct sim_event *event)
{
    struct rounds *r = container_of(event, struct rounds, timer);
    (void)disks_hash(r);
    r->is_idle = r->stopped_ns != 0 &&
                 (r->then == keyspace_begin || sim_now_ns(r->x->sim) > r->stopped_ns + KV_SECONDS(FINISH_S));
    if (!r->is_idle) r->then(r);
}

static void *start(struct workload_context *x)
{
    struct rounds *r = calloc(1, sizeof *r);
    assert(r != NULL);
    r->x = x;
    r->timer.fire = fire;
    client_open(r, KV_KEYSPACE_DEFAULT);
    later(r, keyspace_begin, 500);
    return r;
}

static void stop(void *state)
{
    struct rounds *r = state;
    r->stopped_ns = sim_now_ns(r->x->sim);
}

static bool is_idle(const void *state)
{
    return ((const struct rounds *)state)->is_idle;
}

static void check(void *state)
{
    (void)state; /* each round is judged as it ends */
}

static void client_closed(void *context)
{
    ((struct rounds *)context)->closing--;
}

static void destroy(void *state)
{
    struct rounds *r = state;
    sim_cancel(r->x->sim, &r->timer);
    for (struct errand *e = r->errands; e < r->errands + CALLS_MAX; e++) {
        if (e->is_open) kv_client_cancel(e->call.client, &e->call);
        kv_buf_free(&e->value);
        kv_buf_free(&e->transaction);
    }
    r->closing = r->client_count;
    for (uint32_t i = 0; i < r->client_count; i++) kv_client_close(r->clients[i], client_closed, r);
    while (r->closing > 0 && sim_step(r->x->sim)) continue;
    kv_buf_free(&r->backup);
    kv_buf_free(&r->definition);
    kv_arena_free(&r->arena);
    free(r);
}

const struct workload_plugin workload_backup = {
    .start = start, .stop = stop, .is_idle = is_idle, .check = check, .destroy = destroy};
