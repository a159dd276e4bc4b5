#include "jepsen/clients/workload_impl.h"
#include "client/base/hash.h"
#include "client/base/key.h"
#include "client/base/text.h"
#include "jepsen/clients/steps.h"
#include <stdio.h>

enum { TTL_MS_MIN = 300,
       TTL_MS_SPAN = 900,
       TTL_WATCH_MS = 1500,
       ID_BLOCK = 10 };

uint64_t below(struct chooser *ch, uint64_t n)
{
    return kv_random_next(&ch->random) % n;
}

void key_make(const struct plan *p, uint32_t lane, uint32_t generation, const char *part, char key[KEY_BYTES])
{
    snprintf(key, KEY_BYTES, "{t%u}%s-%u%s", p->lanes[lane].tag, p->workload->name, generation, part);
}

/* ---- choosing ---- */

uint32_t lane_choose(struct plan *p, struct chooser *ch)
{
    uint32_t i = (uint32_t)below(ch, LANES);
    struct lane *l = &p->lanes[i];
    if (l->generation == 0 || l->chosen >= p->workload->ops_per_key) {
        l->generation++;
        l->chosen = 0;
        l->next_value = 1;
    }
    l->chosen++;
    if (ch->known[i].generation != l->generation) ch->known[i] = (struct known){.generation = l->generation};
    return i;
}

static struct op *script_add(struct plan *p, struct chooser *ch, enum history_f f, uint32_t lane)
{
    struct op *op = &ch->script[ch->script_count++];
    *op = (struct op){.f = f};
    key_make(p, lane, p->lanes[lane].generation, "", op->key);
    return op;
}

/* A client of libkv may ask any replica: half of its reads at one of the other levels. */
static void read_add(struct plan *p, struct chooser *ch, uint32_t lane)
{
    struct op *op = script_add(p, ch, HISTORY_READ, lane);
    if (!ch->native || below(ch, 2) == 0) return;
    op->level = KV_LEVEL_LEASE + (enum kv_level)below(ch, 3);
    if (op->level == KV_LEVEL_BOUNDED) op->bounded_ms = UINT32_C(50) << below(ch, 4);
}

static void choose_register(struct plan *p, struct chooser *ch)
{
    uint32_t lane = lane_choose(p, ch);
    if (below(ch, 2) == 0) read_add(p, ch, lane);
    else script_add(p, ch, HISTORY_WRITE, lane)->value = p->lanes[lane].next_value++;
}

/* Redis has no compare-and-set but SET NX; the native door compares a value or a version, and
 * deletes by version, which makes room for the next SET NX. */
static void choose_cas(struct plan *p, struct chooser *ch)
{
    uint32_t lane = lane_choose(p, ch);
    const struct known *known = &ch->known[lane];
    uint64_t dice = below(ch, 10);
    if (dice < 3 || (!known->is_seen && dice < 6)) {
        script_add(p, ch, HISTORY_READ, lane);
        return;
    }
    if (dice < 4) {
        script_add(p, ch, HISTORY_WRITE, lane)->value = p->lanes[lane].next_value++;
        return;
    }
    struct op *op = script_add(p, ch, HISTORY_CAS, lane);
    op->value = p->lanes[lane].next_value++;
    op->old_is_null = true;
    if (!ch->native || !known->is_seen || known->is_null) return;
    op->old_is_null = false;
    op->old = known->value;
    if (dice >= 7) op->version = known->version;
    op->new_is_null = dice == 9 && known->version.index != 0;
}

static void choose_set(struct plan *p, struct chooser *ch)
{
    uint32_t lane = lane_choose(p, ch);
    if (below(ch, 4) == 0) read_add(p, ch, lane);
    else script_add(p, ch, HISTORY_ADD, lane)->value = p->lanes[lane].next_value++;
}

static void choose_counter(struct plan *p, struct chooser *ch)
{
    uint32_t lane = lane_choose(p, ch);
    if (below(ch, 3) == 0) script_add(p, ch, HISTORY_READ, lane);
    else script_add(p, ch, HISTORY_INCR, lane)->value = 1 + (int64_t)below(ch, 5);
}

static void choose_append(struct plan *p, struct chooser *ch)
{
    uint32_t lane = lane_choose(p, ch);
    if (below(ch, 3) == 0) script_add(p, ch, HISTORY_READ, lane);
    else script_add(p, ch, HISTORY_APPEND, lane)->value = p->lanes[lane].next_value++;
}

/* Two keys in two partitions: written a then b, read b then a. Who has seen b's value must see
 * an a at least as new; since linearizability is local, each key's verdict says so. */
static void choose_sequential(struct plan *p, struct chooser *ch)
{
    uint32_t lane = lane_choose(p, ch), other = (lane + 1) % LANES;
    bool reads = below(ch, 2) == 0;
    struct op *first = script_add(p, ch, reads ? HISTORY_READ : HISTORY_WRITE, lane);
    struct op *second = script_add(p, ch, first->f, lane);
    uint32_t generation = p->lanes[lane].generation;
    first->ends_script = !reads;
    first->value = second->value = reads ? 0 : p->lanes[lane].next_value++;
    key_make(p, lane, generation, "a", reads ? second->key : first->key);
    key_make(p, other, generation, "b", reads ? first->key : second->key);
}

/* Each key is written once, with a deadline; the worker that writes it also tells the history when
 * it may be gone and when it must be (worker.c). */
static void choose_ttl(struct plan *p, struct chooser *ch)
{
    uint32_t lane = (uint32_t)below(ch, LANES);
    struct lane *l = &p->lanes[lane];
    uint64_t now_ns = env_now_ns(p->env);
    if (l->generation != 0 && now_ns < l->busy_until_ns) {
        script_add(p, ch, HISTORY_READ, lane);
        return;
    }
    l->generation++;
    struct op *op = script_add(p, ch, HISTORY_WRITE, lane);
    op->value = l->generation;
    op->ttl_ms = TTL_MS_MIN + (uint32_t)below(ch, TTL_MS_SPAN);
    l->busy_until_ns = now_ns + KV_MS(op->ttl_ms + TTL_WATCH_MS);
}

/* Ids handed out in blocks: the result of an increment is the end of a block that nobody else may get. */
static void choose_ids(struct plan *p, struct chooser *ch)
{
    struct op *op = script_add(p, ch, HISTORY_INCR, lane_choose(p, ch));
    op->value = ID_BLOCK;
    op->wants_result = true;
}

static const struct workload workloads[] = {
    {"register", "reads, of libkv at all levels, and writes", SHAPE_NUMBER, 400, .choose = choose_register},
    {"cas", "reads, writes, compare-and-set, put if absent, delete by version", SHAPE_NUMBER, 120,
     .choose = choose_cas},
    {"set", "SETBIT of elements, each once; reads of the whole, of libkv at all levels", SHAPE_BITS, 300,
     .choose = choose_set},
    {"counter", "increments and reads", SHAPE_NUMBER, 250, .choose = choose_counter},
    {"append", "appends to a list, reads of the whole", SHAPE_LIST, 250, .choose = choose_append},
    {"sequential", "pairs over two partitions, written in order and read in reverse", SHAPE_NUMBER, 200,
     .choose = choose_sequential, .needs_partitions = true},
    {"ttl", "keys that expire: not early, not late, never back", SHAPE_NUMBER, 0, .choose = choose_ttl},
    {"ids", "blocks of unique ids by increments", SHAPE_NUMBER, 250, .choose = choose_ids},
    {"txn", "transactions that append to and read lists in several partitions", SHAPE_LIST, 100, .choose = choose_txn,
     .crosses = true},
    {"orphans", "bursts of scripts across partitions, whose coordinators fail after their votes", SHAPE_LIST, 100,
     .choose = choose_orphan, .crosses = true, .bursts = true},
    {"pipeline", "pipelined appends, reads and transactions keep their connection's order", SHAPE_LIST, 100,
     .choose = choose_pipeline, .needs_partitions = true, .is_pipelined = true},
    {"bank", "transfers between accounts in different partitions, and reads of all", SHAPE_NUMBER, UINT32_MAX,
     .choose = choose_bank, .model = CHECK_BANK, .crosses = true},
    {"queue", "RPUSH and LPOP: each element is delivered once, in order", SHAPE_NUMBER, 250, .choose = choose_queue,
     .model = CHECK_QUEUE, .final_read = STEP_LRANGE},
    {"ap-set", "AP, R=W=1: adds and removes; none is lost or undone", SHAPE_NUMBER, 200, .choose = choose_ap_set,
     .model = CHECK_EVENTUAL, .final_read = STEP_SMEMBERS, .ap = &(const struct ap_keyspace){"set", "1", false}},
    {"ap-counter", "AP, R=W=1: increments; none is lost or doubled", SHAPE_NUMBER, 400, .choose = choose_ap_counter,
     .model = CHECK_EVENTUAL, .ap = &(const struct ap_keyspace){"counter", "1", false}},
    {"ap-cart", "AP, sloppy R=W=2: siblings are merged and resolved; none is lost", SHAPE_NUMBER, CART_ELEMENTS_MAX,
     .choose = choose_ap_cart, .model = CHECK_EVENTUAL, .final_read = STEP_SIBLINGS,
     .ap = &(const struct ap_keyspace){"siblings", "2", false}, .is_native = true},
    {"ap-strict", "AP, strict R=W=2: a read sees every completed write and delete", SHAPE_NUMBER, 200,
     .choose = choose_ap_register, .model = CHECK_QUORUM, .ap = &(const struct ap_keyspace){"lww", "2", true}},
};
enum { WORKLOADS = sizeof workloads / sizeof workloads[0] };

const struct workload *workload_at(uint32_t i)
{
    return i < WORKLOADS ? &workloads[i] : NULL;
}

const struct workload *workload_find(const char *name)
{
    for (uint32_t i = 0; i < WORKLOADS; i++)
        if (strcmp(workloads[i].name, name) == 0) return &workloads[i];
    return NULL;
}

/* ---- the plan ---- */

static uint16_t slot_of_tag(uint32_t number)
{
    char tag[24];
    snprintf(tag, sizeof tag, "t%u", number);
    return kv_slot(kv_str(tag));
}

static uint32_t next_tag_in_slot(uint32_t number)
{
    uint16_t slot = slot_of_tag(number);
    while (slot_of_tag(++number) != slot) continue;
    return number;
}

/* Gives each lane its own partition of a cluster with eight, whose nodes cut the slots into equal runs. */
void plan_init(struct plan *p, const struct workload *w, struct env *env, uint64_t seed)
{
    *p = (struct plan){.workload = w, .env = env};
    bool taken[KV_PARTITIONS_DEFAULT] = {false};
    for (uint32_t i = 0; i < LANES; i++)
        for (;;) {
            p->lanes[i].tag = (uint32_t)(kv_random_next(&seed) % 1000);
            uint32_t partition = slot_of_tag(p->lanes[i].tag) / (KV_SLOTS / KV_PARTITIONS_DEFAULT);
            if (taken[partition]) continue;
            taken[partition] = true;
            break;
        }
    for (uint32_t i = 1; w->is_pipelined && i < LANES; i += 2) p->lanes[i].tag = next_tag_in_slot(p->lanes[i - 1].tag);
}

const struct op *plan_next(struct plan *p, struct chooser *ch)
{
    if (ch->script_next == ch->script_count) {
        ch->script_next = ch->script_count = 0;
        p->workload->choose(p, ch);
    }
    const struct op *op = &ch->script[ch->script_next++];
    if (op->step_count > 0 && op->steps[0].kind == STEP_RESOLVE) cart_add(ch, op->steps[0].number);
    return op;
}

void plan_saw(struct plan *p, struct chooser *ch, const struct op *op, bool is_null, int64_t value,
              struct kv_version version)
{
    for (uint32_t i = 0; i < LANES; i++) {
        char key[KEY_BYTES];
        key_make(p, i, p->lanes[i].generation, "", key);
        if (strcmp(key, op->key) != 0) continue;
        ch->known[i] = (struct known){.generation = p->lanes[i].generation,
                                      .is_seen = true,
                                      .is_null = is_null,
                                      .value = value,
                                      .version = version};
    }
}

static bool has_pairs(const struct plan *p)
{
    return p->workload->choose == choose_sequential;
}

uint32_t plan_keys(const struct plan *p)
{
    uint32_t keys = 0;
    for (uint32_t i = 0; i < LANES; i++) keys += p->lanes[i].generation;
    return has_pairs(p) ? 2 * keys : keys;
}

void plan_key(const struct plan *p, uint32_t i, char key[KEY_BYTES])
{
    bool is_b = has_pairs(p) && i % 2 == 1;
    if (has_pairs(p)) i /= 2;
    uint32_t lane = 0;
    while (i >= p->lanes[lane].generation) i -= p->lanes[lane++].generation;
    key_make(p, is_b ? (lane + 1) % LANES : lane, i + 1, !has_pairs(p) ? "" : is_b ? "b"
                                                                                   : "a",
             key);
}

void plan_final_read(const struct plan *p, uint32_t i, struct op *out)
{
    *out = (struct op){.f = HISTORY_READ};
    plan_key(p, i, out->key);
    if (p->workload->model == CHECK_INFER) return;
    out->f = HISTORY_TXN;
    out->steps[out->step_count++].kind = p->workload->final_read;
    memcpy(out->steps[0].key, out->key, sizeof out->key);
}

bool op_only_reads(const struct op *op)
{
    bool reads = op->f == HISTORY_READ || op->f == HISTORY_TXN;
    for (const struct step *s = op->steps; s < op->steps + op->step_count; s++)
        reads = reads && (s->kind == STEP_GET || s->kind == STEP_SMEMBERS || s->kind == STEP_SIBLINGS ||
                          s->kind == STEP_LRANGE);
    return reads;
}

/* ---- values ---- */

json_t *op_value(const struct op *op)
{
    switch (op->f) {
    case HISTORY_READ: return json_null();
    case HISTORY_TXN: return steps_invoked(op);
    case HISTORY_CAS:
        return json_pack("[o,o]", op->old_is_null ? json_null() : json_integer(op->old),
                         op->new_is_null ? json_null() : json_integer(op->value));
    case HISTORY_WRITE:
    case HISTORY_ADD:
    case HISTORY_INCR:
    case HISTORY_APPEND: return json_integer(op->value);
    }
    return NULL;
}

/* SETBIT counts from the highest bit of the first byte. */
static json_t *bits_value(struct kv_slice bytes)
{
    json_t *list = json_array();
    for (size_t i = 0; i < 8 * bytes.size; i++)
        if ((bytes.data[i / 8] & (0x80u >> (i % 8))) != 0) json_array_append_new(list, json_integer((json_int_t)i));
    return list;
}

static json_t *list_value(struct kv_slice bytes)
{
    json_t *list = json_array();
    for (size_t from = 0, to; from < bytes.size; from = to + 1) {
        for (to = from; to < bytes.size && bytes.data[to] != ','; to++) {
        }
        int64_t number;
        if (to == bytes.size || !kv_parse_i64(kv_slice(bytes.data + from, to - from), &number)) {
            json_decref(list);
            return NULL;
        }
        json_array_append_new(list, json_integer(number));
    }
    return list;
}

json_t *shape_value(enum shape shape, struct kv_slice bytes, bool is_null)
{
    int64_t number;
    switch (shape) {
    case SHAPE_NUMBER:
        if (is_null) return json_null();
        return kv_parse_i64(bytes, &number) ? json_integer(number) : NULL;
    case SHAPE_BITS: return bits_value(is_null ? kv_slice(NULL, 0) : bytes);
    case SHAPE_LIST: return list_value(is_null ? kv_slice(NULL, 0) : bytes);
    }
    return NULL;
}
