#include "client/base/hash.h"
#include "server/commands/collection/collection.h"
#include "server/commands/types/hll.h"
#include "server/commands/types/string_access.h"

/* PFADD, PFCOUNT and PFMERGE. PFCOUNT is a read, so it uses a value's cached count but never stores one.
 * Instead each thread remembers recent counts. */

enum { BYTES_PER_ELEMENT = 128 }; /* merging so many takes about as long as reading an element of a collection */
enum { RUNS_PER_ELEMENT = 32 };   /* and so does searching so many runs of a sparse value */
enum { PASS_WORK = 128 };         /* the exec.work of a pass over all registers */

static bool load(struct exec *x, struct kv_slice key, struct exec_entry *e)
{
    if (!string_open_short(x, key, e)) return false;
    return !e->live || hll_has_header(e->value.payload) ||
           exec_refuse(x, KV_WRONG_TYPE, "WRONGTYPE Key is not a valid HyperLogLog string value.");
}

static bool require_intact(struct exec *x, bool is_intact)
{
    return is_intact || exec_refuse(x, KV_BAD_ARGUMENT, "INVALIDOBJ Corrupted HLL object detected");
}

static bool open_target(struct exec *x, struct kv_slice key, struct exec_entry *e, struct hll *h)
{
    return load(x, key, e) && require_intact(x, hll_open(h, e->live ? &e->value.payload : NULL));
}

static bool save(struct exec *x, const struct exec_entry *e, struct hll *h)
{
    return exec_put(x, &e->key, hll_finish(h), VALUE_FLAG_RAW, exec_expire_of(e));
}

static bool merge_one(struct exec *x, const struct exec_entry *e, struct hll_registers *into)
{
    if (!e->live) return true;
    if (!require_intact(x, hll_merge(into, e->value.payload))) return false;
    for (size_t i = 0; i < e->value.payload.size / BYTES_PER_ELEMENT; i++)
        if (!collection_work(x)) return false;
    return true;
}

void exec_pfadd(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct exec_entry e;
    struct hll h;
    if (!open_target(x, a[0], &e, &h)) return;
    bool is_intact = true;
    for (uint32_t i = 1; i < n && is_intact; i++) is_intact = hll_add(&h, a[i]);
    x->work += h.runs_searched / RUNS_PER_ELEMENT;
    if (!require_intact(x, is_intact)) return;
    bool is_changed = h.is_changed || !e.live;
    if (!is_changed || save(x, &e, &h)) resp_put_integer(x->reply, is_changed);
}

enum { RECENT_COUNTS = 1024 };
static thread_local struct recent_count {
    uint64_t hash; /* of a key and its value */
    int64_t count;
} recent_counts[RECENT_COUNTS];

/* NULL in the log, where no result and no amount of work may depend on what a replica remembers. */
static struct recent_count *recent_count_of(const struct exec *x, const struct exec_entry *e, uint64_t *hash)
{
    if (!exec_is_unlogged(x)) return NULL;
    *hash = kv_hash64(e->value.payload, kv_hash64(kv_key_slice(&e->key), 0)) | 1;
    return &recent_counts[(*hash >> 1) % RECENT_COUNTS];
}

static int64_t count_one(struct exec *x, const struct exec_entry *e)
{
    int64_t count = 0;
    uint64_t hash = 0;
    if (!e->live || hll_cached_count(e->value.payload, &count)) return count;
    struct recent_count *recent = recent_count_of(x, e, &hash);
    if (recent != NULL && recent->hash == hash) return recent->count;
    struct hll_registers registers = {0};
    if (!merge_one(x, e, &registers)) return 0;
    x->work += PASS_WORK;
    count = hll_estimate(&registers);
    if (recent != NULL) *recent = (struct recent_count){hash, count};
    return count;
}

void exec_pfcount(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct exec_entry e;
    if (n == 1) {
        if (load(x, a[0], &e)) resp_put_integer(x->reply, count_one(x, &e));
        return;
    }
    struct hll_registers all = {0};
    for (uint32_t i = 0; i < n; i++)
        if (!load(x, a[i], &e) || !merge_one(x, &e, &all)) return;
    x->work += PASS_WORK;
    resp_put_integer(x->reply, hll_estimate(&all));
}

void exec_pfmerge(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct hll_registers all = {0};
    struct exec_entry e;
    struct hll h;
    bool has_dense = false;
    for (uint32_t i = 0; i < n; i++) {
        if (!load(x, a[i], &e) || !merge_one(x, &e, &all)) return;
        has_dense = has_dense || (e.live && hll_is_dense(e.value.payload));
    }
    x->work += PASS_WORK;
    if (!open_target(x, a[0], &e, &h) || (has_dense && !require_intact(x, hll_make_dense(&h)))) return;
    if (require_intact(x, hll_raise_all(&h, &all)) && save(x, &e, &h)) exec_reply_ok(x);
}
