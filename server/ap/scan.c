#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/ap/operation.h"

/* A page of a scan is read from R owners and merged key by key. It ends where the shortest answer ends, so that every
 * key in it has been read from all of them. Tombstones count towards its budget: a page may be empty and still go on.
 *
 * The quorum is strict in every keyspace. A fallback node, or an owner that is still copying, would answer with a part
 * of the keys, and the caller could not tell that from all of them. */
enum { ROWS_MAX = 4096, PAGE_BYTES_MAX = 1 << 20, REPLY_BYTES_MAX = 4 << 20 };

struct ap_scan *ap_scan_make(struct request *r, bool is_count)
{
    assert(r->body.arg_count == (is_count ? 2 : 4));
    int64_t rows = ROWS_MAX, bytes = 0;
    if (!is_count &&
        (!kv_parse_i64(r->body.args[2], &rows) || !kv_parse_i64(r->body.args[3], &bytes) || rows < 1 || bytes < 0)) {
        request_fail(r, KV_BAD_ARGUMENT, "rows and bytes are numbers: rows >= 1, bytes >= 0 (0: keys only)");
        return NULL;
    }
    struct ap_scan *scan = calloc(1, sizeof *scan);
    if (scan == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return NULL;
    }
    ap_key_set(&scan->to, r->body.args[1]);
    scan->end = scan->to;
    scan->rows_max = rows < ROWS_MAX ? (uint32_t)rows : ROWS_MAX;
    scan->bytes_max = bytes > 0 && bytes < PAGE_BYTES_MAX ? (uint32_t)bytes : PAGE_BYTES_MAX;
    scan->keys_only = bytes == 0;
    scan->is_count = is_count;
    return scan;
}

static void shorten(struct ap_scan *scan, struct kv_slice end)
{
    if (scan->end.size == 0 || kv_slice_cmp(end, kv_key_slice(&scan->end)) < 0) ap_key_set(&scan->end, end);
}

void ap_scan_ask(struct ap_operation *op, struct ap_message *m)
{
    struct kv_slice end;
    if (ap_layout_find(&op->ap->layout, m->key, &end) == NULL) return;
    if (op->scan->to.size == 0) ap_key_set(&op->scan->to, end); /* no end: that of the partition */
    shorten(op->scan, end);
    m->kind = AP_SCAN;
    m->to = kv_key_slice(&op->scan->end);
    m->number = (uint64_t)op->scan->rows_max << 32 | op->scan->bytes_max;
}

void ap_scan_explain(const struct ap_operation *op, const struct ap_shard *s, char *text, size_t size)
{
    const struct ap_targets *t = &op->targets;
    const char *cause = "";
    uint32_t usable = 0, node = 0;
    bool is_late = op->request->deadline_ns <= env_now_ns(op->ap->w->env);
    for (uint32_t i = 0; i < t->count; i++) {
        const struct ap_target *x = &t->list[i];
        if (!x->is_current) continue;
        if (x->state == AP_TARGET_ANSWERED || (x->state == AP_TARGET_ASKED && !is_late)) {
            usable++;
        } else if (!ap_reaches(op->ap, x->node)) {
            node = x->node;
            cause = "is out of reach";
        } else if (node == 0) {
            node = x->node;
            cause = x->state == AP_TARGET_REFUSED ? "cannot read its rows" : "is slow, copying, or has a corrupt row";
        }
    }
    char owner[64] = "";
    if (node != 0) (void)snprintf(owner, sizeof owner, ": node %u %s", node, cause);
    (void)snprintf(text, size, "a scan needs %u owners of partition %u, and has %u%s; next: %s", t->quorum,
                   s->descriptor.id, usable, owner, usable > 0 ? "wait, or a smaller read quorum" : "kvctl status");
}

struct reader {
    struct kv_slice pairs, key, row;
    bool has_row;
};

static void reader_next(struct reader *r, const struct ap_scan *scan)
{
    r->has_row = ap_pair_next(&r->pairs, &r->key, &r->row) && kv_slice_cmp(r->key, kv_key_slice(&scan->end)) < 0;
}

enum kv_err ap_scan_absorb(struct ap_operation *op, const struct ap_message *m)
{
    struct ap *ap = op->ap;
    struct reader a = {.pairs = kv_buf_slice(&op->row)}, b = {.pairs = m->body};
    struct kv_buf both = {0};
    enum kv_err err = KV_OK;
    if (kv_slice_cmp(m->key, kv_key_slice(&op->key)) <= 0) return KV_MALFORMED;
    shorten(op->scan, m->key);
    reader_next(&a, op->scan);
    reader_next(&b, op->scan);
    while (err == KV_OK && (a.has_row || b.has_row)) {
        int order = !b.has_row ? -1 : !a.has_row ? 1 : kv_slice_cmp(a.key, b.key);
        struct kv_slice row = order <= 0 ? a.row : b.row;
        if (order == 0 && !kv_slice_eq(a.row, b.row)) {
            kv_arena_reset(&ap->scratch);
            kv_buf_clear(&ap->merged);
            err = ap_row_merge(a.row, b.row, &ap->scratch, &ap->merged);
            row = kv_buf_slice(&ap->merged);
        }
        ap_pair_put(&both, order <= 0 ? a.key : b.key, row);
        if (order <= 0) reader_next(&a, op->scan);
        if (order >= 0) reader_next(&b, op->scan);
    }
    if (err == KV_OK && both.failed) err = KV_NO_MEMORY;
    kv_buf_free(err == KV_OK ? &op->row : &both);
    if (err == KV_OK) op->row = both;
    return err;
}

/* A key with several siblings or members becomes as many rows. Without values it is one, and a set says its type. */
static uint32_t put_rows(struct kv_buf *out, struct kv_slice key, const struct ap_row *row, const struct ap_view *v,
                         bool keys_only)
{
    char version[24];
    uint32_t count = keys_only ? 1 : v->count;
    (void)snprintf(version, sizeof version, "0:%" PRIu64, ap_row_stamp(row));
    for (uint32_t i = 0; i < count; i++) {
        resp_put_bulk(out, key);
        if (keys_only && row->conflict == KV_CONFLICT_SET) resp_put_status(out, "set");
        else resp_put_bulk(out, keys_only ? kv_slice(NULL, 0) : v->values[i].value);
        resp_put_bulk(out, kv_str(version));
        resp_put_integer(out, (int64_t)v->values[i].expire_ms);
    }
    return count;
}

enum kv_err ap_scan_reply(struct ap_operation *op, const struct kv_keyspace *k)
{
    struct ap *ap = op->ap;
    struct ap_scan *scan = op->scan;
    struct reader r = {.pairs = kv_buf_slice(&op->row)};
    struct kv_buf rows = {0};
    bool is_count = scan->is_count;
    uint64_t keys = 0, count = 0, now_ms = ap_now_ms(ap);
    enum kv_err err = KV_OK;
    for (reader_next(&r, scan); r.has_row && err == KV_OK; reader_next(&r, scan)) {
        struct ap_row row;
        struct ap_view v;
        if (keys == scan->rows_max) {
            shorten(scan, r.key);
            break;
        }
        kv_arena_reset(&ap->scratch);
        err = ap_row_decode(r.row, &ap->scratch, &row);
        if (err == KV_OK && !ap_view(&row, now_ms, &ap->scratch, &v)) err = KV_BUSY;
        if (err != KV_OK || v.count == 0) continue;
        size_t bytes = scan->keys_only ? 0 : r.row.size + (size_t)v.count * r.key.size;
        if (keys > 0 && (bytes > PAGE_BYTES_MAX || rows.size > REPLY_BYTES_MAX)) { /* a large key gets its own page */
            shorten(scan, r.key);
            break;
        }
        keys++;
        if (!is_count) count += put_rows(&rows, kv_key_user(k->kind, r.key), &row, &v, scan->keys_only);
    }
    bool is_last = kv_slice_eq(kv_key_slice(&scan->end), kv_key_slice(&scan->to));
    resp_put_array(&op->reply, is_count ? 2 : 1 + 4 * count);
    resp_put_bulk(&op->reply, is_last ? kv_slice(NULL, 0) : kv_key_slice(&scan->end));
    if (is_count) resp_put_integer(&op->reply, (int64_t)keys);
    kv_buf_append_slice(&op->reply, kv_buf_slice(&rows));
    if (err == KV_OK && (rows.failed || op->reply.failed)) err = KV_BUSY;
    kv_buf_free(&rows);
    return err;
}
