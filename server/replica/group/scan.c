#include <stdlib.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/commands/strays.h"
#include "server/commands/types/pieces.h"
#include "server/replica/group/group_impl.h"
#include "server/replica/group/rehearsal.h"
#include "server/request/request.h"

/* KVSCAN: one page of one partition, as of one instant of the applied state (R6).
 * The page ends at its budget of rows, bytes or deleted rows; the reply's first element is the encoded key
 * to go on from, the end of the partition where that lies before the end of what was asked, and else empty.
 * Each key then has four elements. With the word `names` in place of the number of bytes, it has only its name.
 *
 * Expiry is judged by the group clock, as for any read (R14). A page with a key that has expired by the wall clock only
 * is read again behind a CLOCK entry. The wall clock is that of the first attempt: otherwise a steady stream of expiring
 * keys would keep the page from ever being answered. */
enum { ROWS_MAX = 4096, PAGE_BYTES_MAX = 4 << 20 };
enum { NESTED_PAGES_MAX = 4 }; /* the reply to a page may start the next one, which deepens the stack */

struct scan {
    struct worker_job job;
    struct store_scan io;
    struct store_warm pieces; /* of the page's long strings */
    struct worker *w;
    struct request *request; /* NULL: gave up waiting */
    uint32_t group;
    uint64_t life, clock_ms, deadline_ns;
    uint32_t range_epoch, stale_ms;
    bool is_cut; /* the partition ends before the asked range does */
    bool lists_names;
    enum kv_key_kind kind;
    struct kv_key from, to;
    uint32_t rows_taken; /* of the store's page */
};

static void key_set(struct kv_key *k, struct kv_slice s)
{
    k->size = (uint16_t)(s.size < sizeof k->bytes ? s.size : sizeof k->bytes);
    if (k->size > 0) memcpy(k->bytes, s.data, k->size);
}

/* The least key behind it. Behind a key of the greatest length comes
 * whatever is larger in its last byte that can grow. */
static void key_advance(struct kv_key *k)
{
    if (k->size < sizeof k->bytes) {
        k->bytes[k->size++] = 0;
        return;
    }
    while (k->size > 0 && k->bytes[k->size - 1] == 0xFF) k->size--;
    if (k->size > 0) k->bytes[k->size - 1]++;
}

static void put_row(struct kv_buf *b, enum kv_key_kind kind, const struct store_row *row, const struct value *v)
{
    char version[48];
    size_t size = kv_format_i64(v->version_epoch, version);
    version[size++] = ':';
    size += kv_format_i64((int64_t)v->version_index, version + size);
    resp_put_bulk(b, value_user_key(kind, row->key, v));
    if (v->type == VALUE_STRING && !pieces_stay_apart(v)) resp_put_bulk(b, v->payload);
    else resp_put_status(b, value_type_name(v->type));
    resp_put_bulk(b, kv_slice(version, size));
    resp_put_integer(b, (int64_t)value_own_expire_ms(v));
}

static enum kv_err corrupt(const struct scan *s)
{
    struct group *g = worker_group(s->w, s->group);
    if (g != NULL) group_corrupt(g, "a row is not what was written", g->applied);
    return KV_CORRUPT;
}

/* The page has only the head of a long string, and the store has its pieces as of now. Replaces *v by the key's present
 * value, whole, and tells whether that is another one. KV_NOT_FOUND: the key is gone. KV_WRONG_SHARD: the replica
 * is. */
static enum kv_err string_fetch(const struct scan *s, struct kv_slice key, struct value *v, bool *has_changed,
                                struct kv_arena *memory)
{
    const struct group *g = worker_group(s->w, s->group);
    struct exec_state *state = &s->w->replicas->exec_state;
    struct value seen = *v;
    struct kv_slice row;
    if (g == NULL || g->dead || g->life != s->life || g->descriptor.range_epoch != s->range_epoch || g->installing ||
        g->rowless)
        return KV_WRONG_SHARD;
    *has_changed = true;
    enum kv_err err = state->get(state, key, &row);
    if (err != KV_OK) return err;
    if (value_read(key, row, v) != KV_OK) return corrupt(s);
    *has_changed = v->version_epoch != seen.version_epoch || v->version_index != seen.version_index;
    if (!pieces_stay_apart(v)) err = pieces_join(state, s->kind, key, v, memory);
    return err == KV_CORRUPT || err == KV_NOT_FOUND ? corrupt(s) : err;
}

/* Counts and formats the live rows. A long string that has changed meanwhile is of a later instant, so it gets a page
 * of its own. KV_CONDITION: a CLOCK entry is needed first. KV_CORRUPT, KV_WRONG_SHARD. */
static enum kv_err take_rows(struct scan *s, struct kv_buf *rows, size_t *live, struct kv_arena *memory)
{
    const struct store_scan *io = &s->io;
    const struct kv_keyspace *k = s->kind == KV_KEY_LIST ? keyspaces_find(s->w, s->request->body.keyspace) : NULL;
    bool is_later = false;
    for (uint32_t i = 0; i < io->row_count && !is_later; s->rows_taken = ++i) {
        struct value v;
        if (io->keys_only) { /* the store has checked what it could */
            if (io->rows[i].value.size < VALUE_HEADER_BYTES) return corrupt(s);
            value_peek(io->rows[i].value, &v);
        } else if (value_read(io->rows[i].key, io->rows[i].value, &v) != KV_OK) {
            return corrupt(s);
        } else if (value_is_string_head(&v) && !pieces_stay_apart(&v)) {
            if (i > 0 && rows->size >= io->bytes_max) break;
            kv_arena_free(memory);
            enum kv_err err = string_fetch(s, io->rows[i].key, &v, &is_later, memory);
            if (err != KV_OK && err != KV_NOT_FOUND) return err;
            if (i > 0 && (is_later || rows->size + v.payload.size > io->bytes_max)) break;
            if (err == KV_NOT_FOUND) continue;
        }
        if (i > 0 && memory->used > 0 && rows->size + v.payload.size > PAGE_BYTES_MAX) break;
        if ((v.flags & VALUE_FLAG_PLACEHOLDER) != 0) continue; /* its time may be later than the scan's clock */
        if (k != NULL && stray_is(&k->rule, io->rows[i].key)) continue; /* an export would pass it off as the key */
        if (v.expire_ms != 0 && v.expire_ms <= s->clock_ms) continue;
        if (v.expire_ms != 0 && v.expire_ms <= s->request->scan_wall_ms) return KV_CONDITION;
        ++*live;
        if (s->lists_names) resp_put_bulk(rows, value_user_key(s->kind, io->rows[i].key, &v));
        else put_row(rows, s->kind, &io->rows[i], &v);
    }
    return KV_OK;
}

static void reply_page(const struct scan *s, const struct kv_buf *rows, size_t live)
{
    const struct store_scan *io = &s->io;
    struct kv_buf out = {0};
    struct kv_key next = {0};
    if (s->rows_taken < io->row_count) {
        key_set(&next, io->rows[s->rows_taken - 1].key);
        key_advance(&next);
    } else if (io->next.size > 0) {
        key_set(&next, io->next);
    } else if (io->more && io->row_count > 0) {
        key_set(&next, io->rows[io->row_count - 1].key);
        key_advance(&next);
    } else if (s->is_cut) {
        next = s->to;
    }
    resp_put_array(&out, 1 + (s->lists_names ? 1 : 4) * live);
    resp_put_bulk(&out, kv_key_slice(&next));
    kv_buf_append_slice(&out, kv_buf_slice(rows));
    struct kv_reply reply = {.applied = KV_APPLIED_YES,
                             .value = kv_buf_slice(&out),
                             .partition = s->group,
                             .range_epoch = s->range_epoch,
                             .node = s->w->node_id,
                             .phase = KV_PHASE_READ};
    read_account(s->request, s->stale_ms, &reply);
    if (out.failed || rows->failed) request_fail(s->request, KV_BUSY, "out of memory");
    else request_conclude(s->request, &reply);
    kv_buf_free(&out);
}

static void answer(struct scan *s, enum kv_err err)
{
    struct request *r = s->request;
    struct kv_buf rows = {0};
    size_t live = 0;
    request_resume(r, s);
    request_restore_deadline(r, s->deadline_ns);
    struct kv_arena memory = {0};
    if (err == KV_OK) err = take_rows(s, &rows, &live, &memory);
    kv_arena_free(&memory);
    struct group *g = worker_group(s->w, s->group);
    if (err == KV_OK) reply_page(s, &rows, live);
    else if (err == KV_CONDITION && g != NULL && g->life == s->life) read_after_clock(g, r);
    else if (err == KV_CONDITION || err == KV_CORRUPT || err == KV_WRONG_SHARD)
        request_absent(r); /* another replica answers */
    else if (err == KV_NO_MEMORY) request_fail(r, KV_BUSY, "out of memory");
    else request_fail(r, err, "scan");
    kv_buf_free(&rows);
}

static void discard(struct worker_job *j)
{
    struct scan *s = container_of(j, struct scan, job);
    store_scan_free(&s->io);
    free(s);
}

static void scan_end(struct scan *s, enum kv_err err)
{
    worker_job_end(&s->job);
    if (s->request != NULL) answer(s, err);
    discard(&s->job);
}

static void pieces_fetched(struct store_warm *pieces)
{
    scan_end(container_of(pieces, struct scan, pieces), KV_OK);
}

/* Has other threads fetch the long strings that fit the reply. */
static void pieces_fetch(struct scan *s)
{
    size_t bytes = 0;
    s->pieces.done = pieces_fetched;
    for (uint32_t i = 0; i < s->io.row_count && bytes < s->io.bytes_max; i++) {
        const struct store_row *row = &s->io.rows[i];
        struct value v;
        struct pieces p;
        value_peek(row->value, &v);
        if (!value_is_string_head(&v) || pieces_stay_apart(&v) || !pieces_open(&p, s->kind, row->key, &v)) continue;
        rehearsal_start_pieces(s->w->store, &s->pieces, &p);
        bytes += p.size;
    }
}

static void scan_done(struct store_scan *io, enum kv_err err)
{
    struct scan *s = container_of(io, struct scan, io);
    if (err == KV_OK && s->request != NULL && !io->keys_only && store_is_cold(s->w->store)) pieces_fetch(s);
    if (s->pieces.pending > 0) worker_turn(s->w);
    else scan_end(s, err);
}

static void abandon(struct request *r, void *holder)
{
    (void)r;
    struct scan *s = holder;
    s->request = NULL;
}

void scan_start(struct group *g, struct request *r, uint32_t stale_ms)
{
    struct worker *w = g->w;
    int64_t rows_max = ROWS_MAX, bytes_max = 0;
    bool lists_names = kv_slice_eq(r->body.args[3], kv_str("names"));
    if (!kv_parse_i64(r->body.args[2], &rows_max) || (!lists_names && !kv_parse_i64(r->body.args[3], &bytes_max)) ||
        rows_max < 1 || bytes_max < 0) {
        request_fail(r, KV_BAD_ARGUMENT, "rows and bytes are numbers: rows >= 1, bytes >= 0 (0: keys only)");
        return;
    }
    if (!request_own(r)) return;
    struct scan *s = calloc(1, sizeof *s);
    if (s == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    struct kv_slice from = r->body.args[0], to = r->body.args[1];
    struct kv_slice first = kv_key_slice(&g->descriptor.from), end = kv_key_slice(&g->descriptor.to);
    key_set(&s->from, kv_slice_cmp(from, first) < 0 ? first : from);
    s->is_cut = to.size != 0 && end.size != 0 && kv_slice_cmp(end, to) < 0;
    key_set(&s->to, to.size == 0 || s->is_cut ? end : to);
    uint64_t wall = group_time_ms(g);
    s->w = w;
    s->request = r;
    s->group = g->id;
    s->range_epoch = g->descriptor.range_epoch;
    s->stale_ms = stale_ms;
    s->life = g->life;
    if (r->scan_wall_ms == 0 || r->scan_wall_ms > wall) r->scan_wall_ms = wall;
    s->clock_ms = r->body.level == KV_LEVEL_ANY && wall > g->clock_ms ? wall : g->clock_ms;
    s->kind = g->rule.kind;
    s->lists_names = lists_names;
    s->io = (struct store_scan){.done = scan_done,
                                .class = STORE_DATA,
                                .range = {kv_key_slice(&s->from), kv_key_slice(&s->to)},
                                .rows_max = rows_max < ROWS_MAX ? (uint32_t)rows_max : ROWS_MAX,
                                .bytes_max =
                                    bytes_max > 0 && bytes_max < PAGE_BYTES_MAX ? (size_t)bytes_max : PAGE_BYTES_MAX,
                                .keys_only = bytes_max == 0,
                                .deletions_max = server_limits.scan_deletions};
    s->deadline_ns = r->deadline_ns;
    request_update_deadline(r, DEADLINE_WAIVED); /* the page is bounded; it always answers */
    s->job.discard = discard;
    worker_job_begin(w, &s->job);
    request_suspend(r, s, abandon);
    s->io.may_end_at_once = w->replicas->scan_depth++ < NESTED_PAGES_MAX;
    store_scan(w->store, &s->io);
    w->replicas->scan_depth--;
}
