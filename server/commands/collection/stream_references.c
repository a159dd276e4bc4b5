#include "server/commands/collection/stream_references.h"

bool references_find_policy(struct kv_slice option, enum reference_policy *out)
{
    static const char *const names[] = {
        [REFERENCES_KEEPREF] = "KEEPREF", [REFERENCES_DELREF] = "DELREF", [REFERENCES_ACKED] = "ACKED"};
    for (enum reference_policy policy = REFERENCES_KEEPREF; policy <= REFERENCES_ACKED; policy++) {
        if (!exec_word(option, names[policy])) continue;
        *out = policy;
        return true;
    }
    return false;
}

bool references_open(struct references *r, struct collection *c)
{
    struct element_cursor cursor;
    *r = (struct references){.delivered = STREAM_ID_MAX};
    collection_read_own_writes(c);
    if (c->head.group_count == 0) return exec_is_running(c->x);
    r->groups = collection_alloc(c->x, c->head.group_count, sizeof *r->groups);
    r->stored_counts = collection_alloc(c->x, c->head.group_count, sizeof *r->stored_counts);
    if (r->groups == NULL || r->stored_counts == NULL) return false;
    stream_groups_open(&cursor, c);
    for (struct stream_group g; r->count < c->head.group_count && stream_groups_next(&cursor, &g); r->count++) {
        r->groups[r->count] = g;
        r->stored_counts[r->count] = g.pending_count;
        if (stream_id_cmp(g.last_id, r->delivered) < 0) r->delivered = g.last_id;
    }
    return exec_is_running(c->x);
}

struct stream_group *references_group(const struct references *r, struct kv_slice name)
{
    for (size_t i = 0; i < r->count; i++)
        if (kv_slice_eq(r->groups[i].name, name)) return &r->groups[i];
    return NULL;
}

/* A group without pending entries costs no read, but it counts as work, since a stream may have many. */
static bool find_pending(const struct stream_group *g, struct stream_id id, struct stream_pending *out)
{
    if (g->pending_count > 0) return stream_pending_get(g, id, out);
    (void)collection_work(g->c->x);
    return false;
}

bool references_exist(const struct references *r, struct stream_id id)
{
    struct stream_pending p;
    if (stream_id_cmp(id, r->delivered) > 0) return true;
    for (size_t i = 0; i < r->count && exec_is_running(r->groups[i].c->x); i++)
        if (find_pending(&r->groups[i], id, &p)) return true;
    return false;
}

void references_delete(const struct references *r, struct stream_id id)
{
    struct stream_pending p;
    for (size_t i = 0; i < r->count && exec_is_running(r->groups[i].c->x); i++)
        if (find_pending(&r->groups[i], id, &p)) stream_pending_delete(&r->groups[i], &p);
}

static void run_delete(struct stream_group *g, struct kv_buf *run)
{
    if (run->failed) g->c->x->failed = KV_NO_MEMORY;
    else stream_pendings_delete(g, (void *)run->data, run->size / sizeof(struct stream_pending));
    kv_buf_clear(run);
}

void references_delete_range(const struct references *r, struct stream_range range)
{
    constexpr size_t RUN_BYTES_MAX = 1 << 20;
    struct pending_cursor cursor;
    struct stream_entry e;
    struct kv_buf run = {};
    for (struct stream_group *g = r->groups; g != NULL && g < r->groups + r->count; g++) {
        stream_pendings_open(&cursor, g, NULL, range, 0);
        for (struct stream_pending p; stream_pendings_next(&cursor, &p);) {
            bool exists = stream_entry_get(g->c, p.id, &e);
            if (exists) kv_buf_append(&run, &p, sizeof p);
            if (!exists || run.size >= RUN_BYTES_MAX || !entry_has(g->c->x, ENTRY_PENDING_RANGES)) run_delete(g, &run);
        }
        run_delete(g, &run);
    }
    kv_buf_free(&run);
}

void references_save(const struct references *r)
{
    for (size_t i = 0; i < r->count; i++)
        if (r->groups[i].pending_count != r->stored_counts[i]) stream_group_save(&r->groups[i]);
}
