#include <stdlib.h>

#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/stream_references.h"
#include "server/commands/events.h"

/* The stream commands that take "IDS count id ..": XDELEX, XACKDEL and XNACK. Each checks its key before its options,
 * as Redis does. */

struct id_list {
    const struct kv_slice *texts; /* NULL: there was no IDS */
    uint32_t count;
};

/* Returns the ids, with room for `copies` times as many. NULL: the command has ended. */
static struct stream_id *parse_ids(struct exec *x, struct id_list list, size_t copies)
{
    struct stream_id *ids = collection_alloc(x, list.count, copies * sizeof *ids);
    for (uint32_t i = 0; i < list.count; i++)
        if (ids == NULL || !stream_id_parse(x, list.texts[i], &ids[i])) return NULL;
    return ids;
}

/* ---- XDELEX and XACKDEL ---- */

enum outcome { OUTCOME_NO_ID = -1, OUTCOME_DELETED = 1, OUTCOME_REFERENCED = 2 }; /* the reply for one id */

struct deletion {
    struct collection c;
    enum reference_policy policy;
    struct id_list list;
    struct references references;
    struct stream_id *ids, *sorted, *doomed; /* in the order of the command; ascending; those to be deleted */
    bool *is_doomed;                         /* by the position in `sorted`, since an id may be repeated */
    size_t doomed_count;
};

static bool parse_deletion(struct exec *x, const struct kv_slice *a, uint32_t n, struct deletion *d)
{
    bool has_policy = false;
    for (uint32_t i = 0; i < n; i++) {
        int64_t count;
        if (!has_policy && references_find_policy(a[i], &d->policy)) {
            has_policy = true;
            continue;
        }
        if (i + 1 == n || !exec_word(a[i], "IDS")) return exec_refuse_syntax(x);
        if (!kv_parse_i64(a[++i], &count) || count < 1)
            return args_refuse(x, "Number of IDs must be a positive integer");
        if (count > n - i - 1) return args_refuse(x, "The `numids` parameter must match the number of arguments");
        d->list = (struct id_list){a + i + 1, (uint32_t)count};
        i += d->list.count;
    }
    return d->list.texts != NULL || args_refuse(x, "IDS option is required");
}

static int id_order(const void *a, const void *b)
{
    return stream_id_cmp(*(const struct stream_id *)a, *(const struct stream_id *)b);
}

/* Begins the reply. False: the command has ended, or the reply is complete because there is nothing to look in. */
static bool deletion_begin(struct deletion *d, bool has_target)
{
    struct exec *x = d->c.x;
    size_t count = d->list.count;
    resp_put_array(x->reply, count);
    for (size_t i = 0; i < count && !has_target; i++) resp_put_integer(x->reply, OUTCOME_NO_ID);
    if (!has_target) return false;
    d->ids = parse_ids(x, d->list, 3);
    d->is_doomed = collection_alloc(x, count, sizeof *d->is_doomed);
    if (d->ids == NULL || d->is_doomed == NULL) return false;
    memset(d->is_doomed, 0, count * sizeof *d->is_doomed);
    d->sorted = memcpy(d->ids + count, d->ids, count * sizeof *d->ids);
    d->doomed = d->sorted + count;
    qsort(d->sorted, count, sizeof *d->sorted, id_order);
    d->c.stream.is_passing = true;
    if (d->policy != REFERENCES_KEEPREF) return references_open(&d->references, &d->c);
    collection_read_own_writes(&d->c);
    return true;
}

static enum outcome deletion_add(struct deletion *d, struct stream_id id)
{
    struct stream_entry e;
    if (d->policy == REFERENCES_ACKED && references_exist(&d->references, id)) return OUTCOME_REFERENCED;
    if (d->policy == REFERENCES_DELREF) references_delete(&d->references, id);
    const struct stream_id *found = bsearch(&id, d->sorted, d->list.count, sizeof id, id_order);
    assert(found != NULL);
    if (d->is_doomed[found - d->sorted] || !stream_entry_get(&d->c, id, &e)) return OUTCOME_NO_ID;
    d->is_doomed[found - d->sorted] = true;
    d->doomed[d->doomed_count++] = id;
    return OUTCOME_DELETED;
}

/* Deletes all entries at once, so that each block is rewritten once. */
static void deletion_end(struct deletion *d)
{
    d->c.stream.is_passing = d->c.stream.has_found = false;
    stream_delete(&d->c, d->doomed, d->doomed_count);
    references_save(&d->references);
    if (d->doomed_count == 0) events_mark(d->c.x, &d->c.entry.key, EVENT_MARK_UNCHANGED);
    collection_save(&d->c);
}

void exec_xdelex(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct deletion d = {0};
    if (!collection_open(x, a[0], VALUE_STREAM, &d.c) || !parse_deletion(x, a + 1, n - 1, &d)) return;
    if (!deletion_begin(&d, d.c.exists)) return;
    for (uint32_t i = 0; i < d.list.count && exec_is_running(x); i++)
        resp_put_integer(x->reply, deletion_add(&d, d.ids[i]));
    deletion_end(&d);
}

void exec_xackdel(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct deletion d = {0};
    struct stream_group own;
    if (!collection_open(x, a[0], VALUE_STREAM, &d.c) || !parse_deletion(x, a + 2, n - 2, &d)) return;
    if (!deletion_begin(&d, stream_group_get(&d.c, a[1], &own))) return;
    uint64_t stored_count = own.pending_count;
    if (d.policy == REFERENCES_KEEPREF) /* no other group matters */
        d.references = (struct references){.groups = &own, .stored_counts = &stored_count, .count = 1};
    struct stream_group *g = references_group(&d.references, a[1]);
    if (g == NULL) element_missing(&d.c);
    for (uint32_t i = 0; g != NULL && i < d.list.count && exec_is_running(x); i++) {
        struct stream_pending p;
        enum outcome outcome = OUTCOME_NO_ID;
        if (stream_pending_get(g, d.ids[i], &p)) {
            stream_pending_delete(g, &p);
            outcome = deletion_add(&d, p.id) == OUTCOME_REFERENCED ? OUTCOME_REFERENCED : OUTCOME_DELETED;
        }
        resp_put_integer(x->reply, outcome);
    }
    deletion_end(&d);
}

/* ---- XNACK ---- */

struct release {
    enum { RELEASE_SILENT, RELEASE_FAIL, RELEASE_FATAL } mode;
    int64_t deliveries; /* negative: the mode decides */
    bool is_forced;
    struct id_list list;
};

/* `a` begins with the mode. */
static bool parse_release(struct exec *x, const struct kv_slice *a, uint32_t n, struct release *r)
{
    *r = (struct release){.deliveries = -1};
    if (exec_word(a[0], "FAIL")) r->mode = RELEASE_FAIL;
    else if (exec_word(a[0], "FATAL")) r->mode = RELEASE_FATAL;
    else if (!exec_word(a[0], "SILENT")) return args_refuse(x, "mode must be SILENT, FAIL, or FATAL");
    for (uint32_t i = 1; i < n; i++) {
        int64_t count;
        if (exec_word(a[i], "FORCE")) {
            r->is_forced = true;
        } else if (i + 1 < n && exec_word(a[i], "RETRYCOUNT")) {
            if (!exec_integer(x, a[++i], &r->deliveries)) return false;
            if (r->deliveries < 0) return args_refuse(x, "Invalid RETRYCOUNT value, must be >= 0");
        } else if (i + 1 < n && exec_word(a[i], "IDS")) {
            if (!kv_parse_i64(a[++i], &count) || count < 1 || count > INT32_MAX)
                return args_refuse(x, "numids must be a positive integer");
            if (count > n - i - 1) return args_refuse(x, "number of IDs doesn't match numids");
            r->list = (struct id_list){a + i + 1, (uint32_t)count};
            i += r->list.count;
        } else {
            return args_refuse(x, "Unrecognized XNACK option '%.*s'", ARGS_QUOTED(a[i]));
        }
    }
    return r->list.texts != NULL || args_refuse(x, "syntax error, expected IDS keyword");
}

static uint64_t deliveries_after(const struct release *r, uint64_t before)
{
    if (r->deliveries >= 0) return (uint64_t)r->deliveries;
    if (r->mode == RELEASE_FATAL) return INT64_MAX;
    return r->mode == RELEASE_SILENT && before > 0 ? before - 1 : before;
}

void exec_xnack(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    struct stream_group g;
    struct release r;
    if (!collection_open(x, a[0], VALUE_STREAM, &c) || !stream_group_open(&c, a[0], a[1], "", &g)) return;
    const struct stream_id *ids = parse_release(x, a + 2, n - 2, &r) ? parse_ids(x, r.list, 1) : NULL;
    if (ids == NULL) return;
    collection_read_own_writes(&c);
    int64_t released = 0;
    for (uint32_t i = 0; i < r.list.count && exec_is_running(x); i++) {
        struct stream_pending old = {0};
        struct stream_entry e;
        bool is_pending = stream_pending_get(&g, ids[i], &old);
        if (!is_pending && (!r.is_forced || !stream_entry_get(&c, ids[i], &e))) continue;
        struct stream_pending p = {ids[i], STREAM_NEVER, deliveries_after(&r, old.deliveries), kv_str("")};
        stream_pending_put(&g, &p, is_pending ? &old : NULL);
        released++;
    }
    resp_put_integer(x->reply, released);
    if (released > 0) stream_group_save(&g);
    collection_save(&c);
}
