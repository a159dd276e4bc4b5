#include "server/commands/txn/txn_listing.h"

#include <stdlib.h>
#include <strings.h>

#include "client/base/hash.h"
#include "server/commands/exec_command.h"
#include "server/commands/scan_position.h"
#include "server/commands/txn/txn_plan.h"

enum {
    PAGE_KEYS_MIN = 256,  /* every page passes all keys of the plan, so small ones would cost too much */
    PAGES_MAX = 8,        /* Each further page costs a script another attempt, so it then lists all names at once. */
    VISIT_COST_BYTES = 32 /* of work, for each key that a command passes */
};
#define EVERY_KEY kv_str("*")

struct txn_name {
    uint64_t position;
    struct kv_slice key;
};

/* The keys that a command asks for. */
struct query {
    struct kv_slice pattern;
    uint64_t from, to; /* positions */
    uint64_t page_keys;
    const struct kv_slice *type; /* NULL: any */
    struct kv_buf keys;          /* out: bulk strings */
    uint64_t key_count;
};

/* ---- listings ---- */

static struct txn_listing *listing_at(const struct txn_listings *l, uint32_t i)
{
    return (i + 1) * sizeof(struct txn_listing) <= l->all.size ? (struct txn_listing *)(void *)l->all.data + i : NULL;
}

static bool is_of_keys(const struct txn_listing *listing)
{
    return listing->question.op == KV_OP_NONE || txn_lists_keys(listing->question.op);
}

static struct txn_listing *first_wanted(const struct txn_listings *l, bool of_keys)
{
    struct txn_listing *listing;
    for (uint32_t i = 0; (listing = listing_at(l, i)) != NULL; i++)
        if (!listing->is_fetched && is_of_keys(listing) == of_keys) break;
    return listing;
}

const struct txn_listing *txn_listings_wanted(const struct txn_listings *l)
{
    return l->wants_permit ? &l->permit : first_wanted(l, false);
}

const struct txn_listing *txn_listings_wanted_keys(const struct txn_listings *l)
{
    return first_wanted(l, true);
}

static int name_order(const void *a, const void *b)
{
    const struct txn_name *x = a, *y = b;
    if (x->position != y->position) return x->position < y->position ? -1 : 1;
    return kv_slice_cmp(x->key, y->key);
}

static enum kv_err keep_answer(struct txn_listings *l, struct txn_listing *listing, struct kv_slice reply)
{
    *(is_of_keys(listing) ? &l->key_bytes : &l->size_bytes) += reply.size;
    if (l->size_bytes + l->key_bytes > server_limits.txn_read_bytes) return KV_TOO_BIG;
    if (reply.size == 0) return KV_MALFORMED;
    listing->answer = kv_arena_copy(is_of_keys(listing) ? &l->key_memory : &l->memory, reply);
    return listing->answer.data != NULL ? KV_OK : KV_NO_MEMORY;
}

enum kv_err txn_listings_fill(struct txn_listings *l, struct kv_slice reply)
{
    struct txn_listing *listing = first_wanted(l, false);
    if (l->wants_permit) {
        l->wants_permit = false;
        return KV_OK;
    }
    assert(listing != NULL);
    enum kv_err err = keep_answer(l, listing, reply);
    listing->is_fetched = err == KV_OK;
    return err;
}

static enum kv_err keep_names(struct txn_listings *l, struct txn_listing *listing, struct kv_slice reply)
{
    struct resp_value v;
    if (resp_next(&reply, SIZE_MAX, &v) != KV_OK || v.type != (listing->is_count ? RESP_INTEGER : RESP_ARRAY))
        return KV_MALFORMED;
    listing->count = (uint64_t)v.number;
    if (listing->is_count || listing->count == 0) return KV_OK;
    enum kv_err err = keep_answer(l, listing, reply);
    if (err != KV_OK) return err;
    listing->names = kv_arena_alloc(&l->key_memory, listing->count * sizeof *listing->names);
    if (listing->names == NULL) return KV_NO_MEMORY;
    reply = listing->answer;
    for (uint64_t i = 0; i < listing->count; i++) {
        if (resp_next(&reply, SIZE_MAX, &v) != KV_OK) return KV_MALFORMED;
        listing->names[i] = (struct txn_name){scan_position_of(v.text), v.text};
    }
    qsort(listing->names, listing->count, sizeof *listing->names, name_order);
    return KV_OK;
}

enum kv_err txn_listings_fill_keys(struct txn_listings *l, struct kv_slice reply)
{
    struct txn_listing *listing = first_wanted(l, true);
    assert(listing != NULL);
    enum kv_err err = (listing->question.op == KV_OP_NONE ? keep_names : keep_answer)(l, listing, reply);
    listing->is_fetched = err == KV_OK;
    return err;
}

void txn_listings_forget_keys(struct txn_listings *l)
{
    struct txn_listing *listing;
    kv_buf_free(&l->reply);
    if (l->all.size == 0) return;
    for (uint32_t i = 0; (listing = listing_at(l, i)) != NULL; i++)
        if (is_of_keys(listing))
            *listing = (struct txn_listing){
                .pattern = listing->pattern, .is_count = listing->is_count, .question = listing->question};
    kv_arena_free(&l->key_memory);
    l->key_memory = (struct kv_arena){0};
    l->key_bytes = 0;
}

void txn_listings_free(struct txn_listings *l)
{
    kv_buf_free(&l->all);
    kv_buf_free(&l->reply);
    kv_arena_free(&l->memory);
    kv_arena_free(&l->key_memory);
    *l = (struct txn_listings){.miss_count = l->miss_count};
}

/* False: out of memory. */
static bool keep_question(struct txn_listings *l, struct kv_txn_command *q)
{
    struct kv_slice *args = kv_arena_alloc(&l->memory, (q->arg_count + 1) * sizeof *args);
    for (uint32_t i = 0; i < q->arg_count && args != NULL; i++) {
        args[i] = kv_arena_copy(&l->memory, q->args[i]);
        if (args[i].data == NULL) return false;
    }
    q->args = args;
    return args != NULL;
}

/* Returns the fetched listing. Otherwise it notes a miss and returns an empty one; NULL: that is over the limit. */
static const struct txn_listing *need(struct txn_listing_run *run, struct txn_listing wanted)
{
    static const struct txn_listing empty = {0};
    struct txn_listings *l = run->plan->listings;
    const struct txn_listing *known;
    uint32_t i = 0;
    while ((known = listing_at(l, i)) != NULL &&
           (known->is_count != wanted.is_count || known->question.op != wanted.question.op ||
            !kv_slice_eq(known->pattern, wanted.pattern)))
        i++;
    if (known != NULL && known->is_fetched) return known;
    if (known == NULL) {
        l->size_bytes += wanted.pattern.size;
        if (i >= server_limits.txn_listings || l->size_bytes > server_limits.txn_read_bytes) return NULL;
        wanted.pattern = kv_arena_copy(&l->memory, wanted.pattern);
        bool is_kept = wanted.pattern.data != NULL && keep_question(l, &wanted.question);
        if (is_kept) kv_buf_append(&l->all, &wanted, sizeof wanted);
        if (!is_kept || l->all.failed) run->x->failed = KV_NO_MEMORY;
    }
    ++*l->miss_count;
    return &empty;
}

bool txn_listing_ask(struct txn_listing_run *run, const struct kv_txn_command *question, struct kv_slice *answer)
{
    struct kv_buf name = {0};
    for (uint32_t i = 0; i < question->arg_count; i++) resp_put_bulk(&name, question->args[i]);
    run->effects->touched_bytes += VISIT_COST_BYTES + name.size;
    struct txn_listing wanted = {.pattern = kv_buf_slice(&name), .question = *question};
    const struct txn_listing *listing = name.failed ? NULL : need(run, wanted);
    kv_buf_free(&name);
    if (listing != NULL) *answer = listing->answer;
    return listing != NULL;
}

/* ---- keys ---- */

/* False: the key is not alive in that state, or the command has ended. */
static bool read_live(struct exec *x, struct exec_state *state, struct kv_slice key, struct value *out)
{
    struct store_row row = {.class = STORE_DATA, .key = key};
    if (!exec_found(x, state->get_row(state, &row))) return false;
    value_peek(row.value, out);
    return out->expire_ms == 0 || out->expire_ms > x->clock_ms;
}

static bool has_type(const struct query *q, const struct value *v)
{
    const char *name = value_type_name(v->type);
    return q->type == NULL || (name != NULL && q->type->size == strlen(name) &&
                               strncasecmp((const char *)q->type->data, name, q->type->size) == 0);
}

static void add_key(struct query *q, struct kv_slice key)
{
    resp_put_bulk(&q->keys, key);
    q->key_count++;
}

static bool is_asked(struct exec *x, const struct query *q, struct kv_slice key)
{
    uint64_t position = scan_position_of(key);
    return position >= q->from && position < q->to && exec_matches(x, q->pattern, key);
}

/* The index of the first name at or behind a position. */
static uint64_t seek(const struct txn_listing *listing, uint64_t position)
{
    uint64_t low = 0;
    for (uint64_t high = listing->count; low < high;) {
        uint64_t middle = low + (high - low) / 2;
        if (listing->names[middle].position < position) low = middle + 1;
        else high = middle;
    }
    return low;
}

/* Also ends the page, at q->to. Asking for a key's type makes it a miss, and so a key of the plan. */
static void add_listed_keys(struct txn_listing_run *run, const struct txn_listing *listing, struct query *q)
{
    struct exec *x = run->x;
    uint64_t first = seek(listing, q->from);
    if (listing->count - first > q->page_keys) q->to = listing->names[first + q->page_keys - 1].position + 1;
    for (uint64_t i = first; i < listing->count && listing->names[i].position < q->to && exec_is_running(x); i++) {
        struct kv_slice name = listing->names[i].key;
        struct kv_key key;
        struct value v;
        run->effects->touched_bytes += VISIT_COST_BYTES + name.size;
        if (kv_key_encode(x->rule, name, &key) != KV_OK) continue; /* its label was removed meanwhile */
        if (txn_plan_find(run->plan, kv_key_slice(&key)) != NULL) continue;
        if (q->type == NULL || (read_live(x, x->state, kv_key_slice(&key), &v) && has_type(q, &v))) add_key(q, name);
    }
}

static void add_planned_keys(struct txn_listing_run *run, struct query *q)
{
    struct exec *x = run->x;
    for (uint32_t i = 0; i < run->plan->key_count && exec_is_running(x); i++) {
        struct kv_slice key = run->plan->keys[i].key, name = kv_key_user(x->rule->kind, key);
        struct value v;
        run->effects->touched_bytes += VISIT_COST_BYTES;
        bool is_long = name.size > KV_SHORT_KEY_BYTES_MAX; /* only its row has the whole name */
        if ((!is_long && !is_asked(x, q, name)) || !read_live(x, x->state, key, &v)) continue;
        name = value_user_key(x->rule->kind, key, &v);
        if ((!is_long || is_asked(x, q, name)) && has_type(q, &v)) add_key(q, name);
    }
}

static bool collect(struct txn_listing_run *run, struct query *q)
{
    const struct txn_listing *listing = need(run, (struct txn_listing){.pattern = q->pattern});
    if (listing == NULL) return false;
    add_listed_keys(run, listing, q);
    add_planned_keys(run, q);
    if (q->keys.failed) run->x->failed = KV_NO_MEMORY;
    return true;
}

/* Only a hash keyspace stores its keys in the order of their positions. */
static bool may_fetch_page(const struct txn_listing_run *run)
{
    const struct txn_listing *listing;
    uint32_t pages = 0;
    for (uint32_t i = 0; (listing = listing_at(run->plan->listings, i)) != NULL; i++)
        pages += listing->question.op == KV_OP_SCAN;
    return run->x->rule->kind == KV_KEY_HASH && pages < PAGES_MAX && pages < server_limits.txn_listings / 2;
}

/* Does the work of collect() by an ordinary SCAN, whose cursor ends the page. */
static bool collect_page(struct txn_listing_run *run, struct kv_slice cursor, struct query *q)
{
    char digits[21];
    struct kv_slice count = kv_slice(digits, kv_format_i64((int64_t)q->page_keys, digits)), page;
    struct kv_slice args[] = {cursor, kv_str("MATCH"), q->pattern, kv_str("COUNT"), count, kv_str("TYPE"), {}};
    if (q->type != NULL) args[6] = *q->type;
    if (!txn_listing_ask(run, &(struct kv_txn_command){KV_OP_SCAN, args, q->type != NULL ? 7 : 5}, &page)) return false;
    struct resp_value v;
    uint64_t next = 0;
    for (uint32_t i = 0; resp_next(&page, SIZE_MAX, &v) == KV_OK; i++) {
        struct kv_key key;
        if (i == 1 && kv_parse_u64(v.text, &next) && next != 0) q->to = scan_position_of_cursor(next);
        if (i <= 2 || kv_key_encode(run->x->rule, v.text, &key) != KV_OK) continue;
        run->effects->touched_bytes += VISIT_COST_BYTES + v.text.size;
        if (txn_plan_find(run->plan, kv_key_slice(&key)) == NULL) add_key(q, v.text);
    }
    add_planned_keys(run, q);
    if (q->keys.failed) run->x->failed = KV_NO_MEMORY;
    return true;
}

static struct query query_all(struct kv_slice pattern)
{
    return (struct query){.pattern = pattern, .to = SCAN_POSITION_END, .page_keys = UINT64_MAX};
}

/* ---- commands ---- */

static void put_keys(struct exec *x, struct query *q)
{
    resp_put_array(x->reply, q->key_count);
    kv_buf_append_slice(x->reply, kv_buf_slice(&q->keys));
    kv_buf_free(&q->keys);
}

static bool run_keys(struct txn_listing_run *run, struct kv_slice pattern)
{
    struct query q = query_all(pattern);
    bool fits = collect(run, &q);
    put_keys(run->x, &q);
    return fits;
}

/* exec_check() has accepted the options. */
static bool run_scan(struct txn_listing_run *run, const struct kv_slice *a, uint32_t n)
{
    struct query q = query_all(EVERY_KEY);
    uint64_t cursor = 0, count = 0;
    bool is_number = kv_parse_u64(a[0], &cursor);
    q.from = scan_position_of_cursor(cursor);
    if (!is_number || q.from >= SCAN_POSITION_END) {
        exec_refuse(run->x, KV_BAD_ARGUMENT, "ERR invalid cursor");
        return true;
    }
    for (uint32_t i = 1; i + 1 < n; i += 2) {
        if (exec_word(a[i], "MATCH")) q.pattern = a[i + 1];
        else if (exec_word(a[i], "TYPE")) q.type = &a[i + 1];
        else (void)kv_parse_u64(a[i + 1], &count);
    }
    q.page_keys = count > PAGE_KEYS_MIN ? count : PAGE_KEYS_MIN;
    bool fits = may_fetch_page(run) ? collect_page(run, a[0], &q) : collect(run, &q);
    char digits[21];
    resp_put_array(run->x->reply, 2);
    resp_put_bulk(run->x->reply, kv_slice(digits, kv_format_i64((int64_t)scan_position_cursor(q.to), digits)));
    put_keys(run->x, &q);
    return fits;
}

static bool has_all_names(const struct txn_listings *l)
{
    const struct txn_listing *listing;
    for (uint32_t i = 0; (listing = listing_at(l, i)) != NULL; i++)
        if (listing->is_fetched && kv_slice_eq(listing->pattern, EVERY_KEY)) return true;
    return false;
}

/* Names are preferred to the count, so that it agrees with KEYS and is 0 after a flush. */
static bool run_dbsize(struct txn_listing_run *run)
{
    struct exec *x = run->x;
    if (has_all_names(run->plan->listings)) {
        struct query q = query_all(EVERY_KEY);
        bool fits = collect(run, &q);
        resp_put_integer(x->reply, (int64_t)q.key_count);
        kv_buf_free(&q.keys);
        return fits;
    }
    const struct txn_listing *listing = need(run, (struct txn_listing){.is_count = true});
    if (listing == NULL) return false;
    uint64_t before = 0, now = 0;
    for (uint32_t i = 0; i < run->plan->key_count && exec_is_running(x); i++) {
        struct value v;
        run->effects->touched_bytes += VISIT_COST_BYTES;
        before += read_live(x, run->effects->base, run->plan->keys[i].key, &v);
        now += read_live(x, x->state, run->plan->keys[i].key, &v);
    }
    resp_put_integer(x->reply, (int64_t)((listing->count > before ? listing->count - before : 0) + now));
    return true;
}

/* False: the sample is of no use, because the keyspace was empty or the transaction has deleted that key. */
static bool put_sample(struct txn_listing_run *run, struct kv_slice answer)
{
    struct exec *x = run->x;
    struct resp_value name;
    struct kv_key key;
    struct value v;
    if (resp_next(&answer, SIZE_MAX, &name) != KV_OK) {
        resp_put_null(x->reply); /* a miss */
        return true;
    }
    if (name.type != RESP_BULK || name.is_null || kv_key_encode(x->rule, name.text, &key) != KV_OK) return false;
    if (txn_plan_find(run->plan, kv_key_slice(&key)) != NULL && !read_live(x, x->state, kv_key_slice(&key), &v))
        return false;
    resp_put_bulk(x->reply, name.text);
    return true;
}

/* Each call takes a sample of its own. If that fails, or there have been many, it chooses among all names. */
static bool run_randomkey(struct txn_listing_run *run)
{
    struct txn_listings *l = run->plan->listings;
    uint64_t dice = kv_random_next(&run->x->seed);
    if (!has_all_names(l) && run->sample_number < server_limits.txn_listings / 2) {
        struct txn_listing wanted = {.pattern = kv_slice(&run->sample_number, sizeof run->sample_number),
                                     .question.op = KV_OP_RANDOMKEY};
        const struct txn_listing *sample = need(run, wanted);
        run->sample_number++;
        if (sample != NULL && put_sample(run, sample->answer)) return true;
    }
    struct query q = query_all(EVERY_KEY);
    bool fits = collect(run, &q);
    struct kv_slice rest = kv_buf_slice(&q.keys);
    struct kv_slice chosen = {0};
    uint64_t lowest = UINT64_MAX; /* by hash, so that the next execution chooses the same from another order */
    for (struct resp_value name; resp_next(&rest, SIZE_MAX, &name) == KV_OK;)
        if (kv_hash64(name.text, dice) <= lowest) lowest = kv_hash64(chosen = name.text, dice);
    if (chosen.data == NULL) resp_put_null(run->x->reply);
    else resp_put_bulk(run->x->reply, chosen);
    kv_buf_free(&q.keys);
    return fits;
}

/* The permission for FLUSHALL includes that for FLUSHDB. */
static void need_permit(struct txn_listings *l, enum kv_op flush)
{
    if (l->permit.flush != flush && l->permit.flush != KV_OP_FLUSHALL) {
        l->permit.flush = flush;
        l->wants_permit = true;
    }
    *l->miss_count += l->wants_permit;
}

static bool run_flush(struct txn_listing_run *run, enum kv_op flush)
{
    exec_reply_ok(run->x);
    if (run->plan->is_flush) return true;
    need_permit(run->plan->listings, flush);
    struct query q = query_all(EVERY_KEY);
    bool fits = collect(run, &q);
    run->doomed = q.keys;
    return fits;
}

bool txn_listing_run(struct txn_listing_run *run, const struct kv_txn_command *c)
{
    struct exec *x = run->x;
    assert(txn_lists_keys(c->op) && run->plan->listings != NULL);
    x->reply_start = x->reply->size;
    x->read_version = (struct kv_version){0};
    x->expire_ms = 0;
    x->err = KV_OK;
    x->glob_steps = 0;
    x->refused = exec_check(c->op, c->args, c->arg_count, x->value_bytes_max, x->reply);
    if (x->refused != KV_OK) return true;
    bool fits;
    if (kv_op_has(c->op, KV_CMD_FLUSH)) fits = run_flush(run, c->op);
    else if (c->op == KV_OP_KEYS) fits = run_keys(run, c->args[0]);
    else if (c->op == KV_OP_SCAN) fits = run_scan(run, c->args, c->arg_count);
    else if (c->op == KV_OP_RANDOMKEY) fits = run_randomkey(run);
    else fits = run_dbsize(run);
    if (x->refused != KV_OK) x->reply->size = x->reply_end;
    return fits;
}
