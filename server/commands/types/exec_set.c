#include "server/commands/bulk/chunked.h"
#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/members.h"

/* Sets: members without a value. */

static bool add(struct collection *c, struct kv_slice name)
{
    struct element_key key;
    member_key(c, name, &key);
    if (element_get(c, &key, NULL)) return false;
    member_add_to_set(c, &key, name, true);
    return true;
}

static void reply_set(struct exec *x, struct members m)
{
    resp_put_set(x->reply, m.count);
    for (size_t i = 0; i < m.count && collection_work(x); i++) resp_put_bulk(x->reply, m.at[i].name);
}

void exec_sadd(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    if (!collection_open(x, a[0], VALUE_SET, &c)) return;
    if (n > 2) collection_read_own_writes(&c);
    int64_t added = 0;
    for (uint32_t i = 1; i < n; i++) added += add(&c, a[i]);
    resp_put_integer(x->reply, added);
    collection_save(&c);
}

void exec_srem(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    members_reply_removed(x, a, n, VALUE_SET);
}

void exec_smembers(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    if (collection_open(x, a[0], VALUE_SET, &c)) reply_set(x, members_all(&c));
}

void exec_sismember(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    if (collection_open(x, a[0], VALUE_SET, &c)) resp_put_integer(x->reply, member_get(&c, a[1], NULL));
}

void exec_smismember(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    if (!collection_open(x, a[0], VALUE_SET, &c)) return;
    resp_put_array(x->reply, n - 1);
    for (uint32_t i = 1; i < n; i++) resp_put_integer(x->reply, member_get(&c, a[i], NULL));
}

void exec_scard(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    members_reply_count(x, a[0], VALUE_SET);
}

void exec_srandmember(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    members_reply_random(x, a, n, VALUE_SET);
}

void exec_sscan(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    members_reply_scan(x, a, n, VALUE_SET);
}

void exec_spop(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    int64_t count = 1;
    if (n > 2) exec_refuse_syntax(x);
    else if (n == 2) args_count(x, a[1], &count);
    if (!collection_open(x, a[0], VALUE_SET, &c)) return;
    struct members popped = members_random(&c, count);
    if (n == 2) reply_set(x, popped);
    else if (popped.count > 0) resp_put_bulk(x->reply, popped.at[0].name);
    else resp_put_null(x->reply);
    if (popped.count > 1 && popped.count == c.head.count) {
        collection_delete(&c);
        return;
    }
    for (size_t i = 0; i < popped.count; i++) {
        struct element_key key;
        member_key(&c, popped.at[i].name, &key);
        element_delete(&c, &key);
    }
    c.head.count -= popped.count;
    collection_save(&c);
}

void exec_smove(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection from, to;
    if (!collection_open_any(x, a[0], VALUE_SET, &from) || !collection_open_any(x, a[1], VALUE_SET, &to)) return;
    if (from.exists && (from.type != VALUE_SET || to.type != VALUE_SET)) {
        exec_refuse_type(x);
        return;
    }
    bool is_member = member_get(&from, a[2], NULL);
    resp_put_integer(x->reply, is_member);
    if (!is_member || kv_slice_eq(a[0], a[1])) return;
    member_remove(&from, a[2]);
    add(&to, a[2]);
    collection_save(&from);
    collection_save(&to);
}

/* ---- intersection, union and difference ---- */

struct sets {
    struct collection *at;
    uint32_t count;
};
typedef struct members set_operation(struct exec *x, struct sets sets);

static bool sets_open(struct exec *x, const struct kv_slice *keys, uint32_t count, struct sets *out)
{
    *out = (struct sets){x->probing ? NULL : collection_alloc(x, count, sizeof *out->at), count};
    for (uint32_t i = 0; i < count && out->at != NULL; i++)
        if (!collection_open(x, keys[i], VALUE_SET, &out->at[i])) return false;
    return out->at != NULL;
}

/* The members of sets.at[base] that are in all of the others, or in none; at most `limit`. */
static struct members filter(struct exec *x, struct sets sets, uint32_t base, bool in_all, size_t limit)
{
    struct members all = members_all(&sets.at[base]);
    struct member_finder finder;
    size_t kept = 0;
    uint32_t next = base == 0 ? 1 : 0; /* the only set in which every member is looked up */
    if (next < sets.count) member_finder_open(&finder, &sets.at[next], &sets.at[base]);
    for (size_t i = 0; i < all.count && kept < limit && exec_is_running(x); i++) {
        if (next < sets.count && member_finder_get(&finder, all.at[i].name, NULL) != in_all) continue;
        uint32_t k = next < sets.count ? next + 1 : next;
        while (k < sets.count && (k == base || member_get(&sets.at[k], all.at[i].name, NULL) == in_all)) k++;
        if (k == sets.count) all.at[kept++] = all.at[i];
    }
    return (struct members){all.at, kept};
}

static uint32_t smallest(struct sets sets)
{
    uint32_t best = 0;
    for (uint32_t i = 1; i < sets.count; i++)
        if (sets.at[i].head.count < sets.at[best].head.count) best = i;
    return best;
}

static struct members intersect(struct exec *x, struct sets sets)
{
    return filter(x, sets, smallest(sets), true, SIZE_MAX);
}

static struct members subtract(struct exec *x, struct sets sets)
{
    return filter(x, sets, 0, false, SIZE_MAX);
}

static struct members unite(struct exec *x, struct sets sets)
{
    size_t total = 0, count = 0, distinct = 0;
    for (uint32_t i = 0; i < sets.count; i++) total += sets.at[i].head.count;
    struct member *all = collection_alloc(x, total, sizeof *all);
    if (all == NULL) return (struct members){0};
    for (uint32_t i = 0; i < sets.count; i++) {
        struct members own = members_all(&sets.at[i]);
        for (size_t k = 0; k < own.count; k++) all[count++] = own.at[k];
    }
    members_sort_by_name((struct members){all, count});
    for (size_t i = 0; i < count; i++)
        if (distinct == 0 || !kv_slice_eq(all[i].name, all[distinct - 1].name)) all[distinct++] = all[i];
    return (struct members){all, distinct};
}

static void reply_result(struct exec *x, const struct kv_slice *a, uint32_t n, set_operation *operation)
{
    struct sets sets;
    if (!sets_open(x, a, n, &sets)) return;
    struct members result = operation(x, sets);
    members_sort_integers(result);
    reply_set(x, result);
}

static void put_distinct(struct collection *c, struct kv_slice name)
{
    struct element_key key;
    member_key(c, name, &key);
    member_add_to_set(c, &key, name, c->x->chunks == NULL); /* chunks come in the order of their hashes */
}

static void store_in_chunks(struct exec *x, struct kv_slice key, struct member_merge *merge, uint32_t source_count,
                            set_operation *operation)
{
    struct collection target;
    if (!chunks_target_open(x, key, VALUE_SET, &target)) return;
    for (struct merged_member m; member_merge_next(x, merge, &m);) {
        bool is_only_in_first = m.count == 1 && m.at[0].source == 0;
        if (operation == unite || (operation == intersect ? m.count == source_count : is_only_in_first))
            put_distinct(&target, m.name);
    }
    chunks_target_store(&target);
}

static void store_result(struct exec *x, const struct kv_slice *a, uint32_t n, set_operation *operation)
{
    struct sets sets = {0};
    struct collection target;
    struct member_merge *merge = member_merge_resume(x);
    if (merge == NULL && !sets_open(x, a + 1, n - 1, &sets)) return;
    if (merge == NULL && chunks_divide(x)) {
        merge = member_merge_begin(x, sets.count, NULL);
        for (uint32_t i = 0; i < sets.count; i++) member_merge_add(merge, &sets.at[i]);
    }
    if (x->chunks != NULL) {
        store_in_chunks(x, a[0], merge, n - 1, operation);
        return;
    }
    struct members result = operation(x, sets);
    if (!collection_replace(x, a[0], VALUE_SET, &target)) return;
    if (entry_has(x, ENTRY_LISTPACKS)) members_sort_for_set(result);
    for (size_t i = 0; i < result.count && exec_is_running(x); i++) put_distinct(&target, result.at[i].name);
    resp_put_integer(x->reply, (int64_t)result.count);
    collection_save(&target);
}

void exec_sinter(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    reply_result(x, a, n, intersect);
}

void exec_sunion(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    reply_result(x, a, n, unite);
}

void exec_sdiff(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    reply_result(x, a, n, subtract);
}

void exec_sinterstore(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    store_result(x, a, n, intersect);
}

void exec_sunionstore(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    store_result(x, a, n, unite);
}

void exec_sdiffstore(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    store_result(x, a, n, subtract);
}

void exec_sintercard(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    int64_t count, limit = 0;
    if (!args_at_least(x, a[0], 1, "numkeys should be greater than 0", &count)) return;
    if (count > n - 1) {
        args_refuse(x, "Number of keys can't be greater than number of args");
        return;
    }
    for (uint32_t i = (uint32_t)count + 1; i < n; i += 2) {
        if (i + 1 == n || !exec_word(a[i], "LIMIT")) exec_refuse_syntax(x);
        else args_at_least(x, a[i + 1], 0, "LIMIT can't be negative", &limit);
    }
    struct sets sets;
    if (!sets_open(x, a + 1, (uint32_t)count, &sets)) return;
    uint32_t base = smallest(sets);
    if (limit == 0 ||
        !entry_has(x, ENTRY_PARTIAL_READS)) { /* in a transaction, what it reads decides whether a limit is broken */
        resp_put_integer(x->reply, (int64_t)filter(x, sets, base, true, limit == 0 ? SIZE_MAX : (size_t)limit).count);
        return;
    }
    struct collection **ordered = collection_alloc(x, sets.count, sizeof *ordered);
    if (ordered == NULL) return;
    for (uint32_t i = 0; i < sets.count; i++) ordered[i] = &sets.at[(base + i) % sets.count];
    resp_put_integer(x->reply, (int64_t)members_count_common(ordered, sets.count, (uint64_t)limit));
}
