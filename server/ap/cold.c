#include <stdlib.h>

#include "server/ap/ap.h"
#include "server/request/request.h"

/* While the store is cold, requests and messages wait until other threads have fetched their rows (R5). Messages keep
 * their order, in which the end of a link has its place too, so the wait is no more than a slower network. */
enum { WAITING_BYTES_MAX = 16 << 20, PAGE_ROWS = 4096, PAGE_BYTES = 1 << 20 };

struct ap_waiting {
    struct worker_job job;
    struct store_warm io;
    struct ap *ap;
    struct request *request; /* NULL: a message, or the request has ended */
    struct ap_waiting *next;
    bool is_queued;
    uint32_t node;
    size_t size; /* 0: the link to `node` has ended */
    uint8_t message[];
};

static void discard(struct worker_job *j)
{
    free(container_of(j, struct ap_waiting, job));
}

static struct ap_waiting *waiting_make(struct ap *ap, void (*done)(struct store_warm *), struct kv_slice message)
{
    struct ap_waiting *x = malloc(sizeof *x + message.size);
    if (x == NULL) return NULL;
    *x = (struct ap_waiting){.job.discard = discard, .io.done = done, .ap = ap, .size = message.size};
    if (message.size > 0) memcpy(x->message, message.data, message.size);
    worker_job_begin(ap->w, &x->job);
    worker_turn(ap->w);
    return x;
}

static void waiting_free(struct ap_waiting *x)
{
    assert(x->io.pending == 0 && !x->is_queued);
    worker_job_end(&x->job);
    free(x);
}

/* Off the loop. */
static void touch_page(struct kv_slice from, const struct checkpoint_ops *ops, struct checkpoint_view *view)
{
    struct checkpoint_cursor *cursor;
    struct store_row row;
    if (ops->seek(view, STORE_AP, from, &cursor) != KV_OK) return;
    for (size_t rows = 0, bytes = 0; rows < PAGE_ROWS && bytes < PAGE_BYTES && ops->next(cursor, &row) == KV_OK;
         rows++) {
        ops->touch(row.value);
        bytes += row.value.size;
    }
    ops->close(cursor);
}

static void warm(struct ap_waiting *x, struct kv_slice key, bool is_page)
{
    if (key.size == 0 || key.size > KV_KEY_BYTES_MAX) return;
    if (is_page) store_warm_run(x->ap->w->store, &x->io, touch_page, key);
    else store_warm_row(x->ap->w->store, &x->io, &(struct store_row){.class = STORE_AP, .key = key});
}

/* ---- requests ---- */

static void abandon(struct request *r, void *holder)
{
    (void)r;
    ((struct ap_waiting *)holder)->request = NULL;
}

static void request_warmed(struct store_warm *io)
{
    struct ap_waiting *x = container_of(io, struct ap_waiting, io);
    struct request *r = x->request;
    if (r != NULL) request_resume(r, x);
    waiting_free(x);
    if (r == NULL) return;
    worker_clock_forget(r->w);
    request_reroute(r);
}

bool ap_cold_request_waits(struct ap *ap, struct request *r, struct kv_slice key, bool is_scan)
{
    if (!store_is_cold(ap->w->store) || r->is_warmed) return false;
    if (!request_own(r)) return true;
    struct ap_waiting *x = waiting_make(ap, request_warmed, kv_slice(NULL, 0));
    if (x == NULL) return false;
    warm(x, key, is_scan);
    if (x->io.pending == 0) {
        waiting_free(x);
        return false;
    }
    x->request = r;
    r->is_warmed = true;
    request_suspend(r, x, abandon);
    return true;
}

/* ---- messages ---- */

static void deliver_first(struct ap *ap)
{
    struct ap_waiting *x = ap->waiting_first;
    struct ap_message m;
    ap->waiting_first = x->next;
    ap->waiting_bytes -= sizeof *x + x->size;
    x->is_queued = false;
    if (x->size == 0) ap_link_ended(ap, x->node);
    else if (!ap->w->poisoned && ap_message_read(kv_slice(x->message, x->size), &m)) ap_receive(ap, x->node, &m);
    if (x->io.pending == 0) waiting_free(x);
}

/* Beyond its limit the queue does not wait, and rows are read on the loop. */
static void deliver(struct ap *ap)
{
    while (ap->waiting_first != NULL && (ap->waiting_first->io.pending == 0 || ap->waiting_bytes > WAITING_BYTES_MAX))
        deliver_first(ap);
}

static void message_warmed(struct store_warm *io)
{
    struct ap_waiting *x = container_of(io, struct ap_waiting, io);
    struct ap *ap = x->ap;
    if (!x->is_queued) waiting_free(x);
    worker_clock_forget(ap->w);
    deliver(ap);
}

static void enqueue(struct ap *ap, struct ap_waiting *x, uint32_t node)
{
    x->node = node;
    x->is_queued = true;
    *(ap->waiting_first == NULL ? &ap->waiting_first : &ap->waiting_last->next) = x;
    ap->waiting_last = x;
    ap->waiting_bytes += sizeof *x + x->size;
}

bool ap_cold_message_waits(struct ap *ap, uint32_t node, const struct ap_message *m, struct kv_slice bytes)
{
    bool is_cold = store_is_cold(ap->w->store);
    if (!is_cold && ap->waiting_first == NULL) return false;
    struct ap_waiting *x = waiting_make(ap, message_warmed, bytes);
    if (x == NULL) {
        while (ap->waiting_first != NULL) deliver_first(ap);
        return false;
    }
    bool has_pairs = is_cold && (m->kind == AP_PUT_ALL || m->kind == AP_PURGE);
    for (struct kv_slice pairs = m->body, key, value; has_pairs && ap_pair_next(&pairs, &key, &value);)
        warm(x, key, false);
    if (is_cold && (m->kind == AP_GET || m->kind == AP_PUT)) warm(x, m->key, false);
    if (is_cold && (m->kind == AP_SCAN || m->kind == AP_COMPARE)) warm(x, m->key, true);
    enqueue(ap, x, node);
    deliver(ap);
    return true;
}

void ap_cold_link_ended(struct ap *ap, uint32_t node)
{
    struct ap_waiting *x = ap->waiting_first == NULL ? NULL : waiting_make(ap, message_warmed, kv_slice(NULL, 0));
    if (x != NULL) enqueue(ap, x, node);
}
