#include "server/fanout/fan_impl.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/fanout/led_slots.h"
#include "server/request/subrequest.h"

/* Operations over several partitions, as one request a partition. The parts are not atomic together,
 * unless a transaction has locked the partitions (txn/commit/listing.h).
 *
 *   by key        MGET EXISTS TOUCH: the keys of each partition together
 *   by partition  KEYS DBSIZE, and a flush with plan_facts.flushes_apart: all at once, page after page
 *   by mark       KVAWAIT: every partition the asker has written to; the fewest followers count
 *   one by one    SCAN RANDOMKEY: partition after partition until the page is full
 *
 * A Redis client's deadline bounds the wait for a page, not the walk over any number of rows: it moves on
 * with each page that comes. What KEYS collects is bounded by limit.output.
 *
 * On the cluster face "all partitions" are those that this node covers (led_slots.h). One that was begun by a SCAN
 * is finished wherever it is led by then. */
enum {
    WAIT_GRACE_MS = 500, /* for the answer of a KVAWAIT to come back */
    PAGE_ROWS = 500      /* The store reads so few rows without a thread. */
};

static void discard(struct worker_job *job)
{
    struct fan *f = container_of(job, struct fan, job);
    for (uint32_t i = 0; i < f->part_count; i++) {
        free(f->parts[i].args);
        free(f->parts[i].positions);
        kv_buf_free(&f->parts[i].rows);
    }
    for (uint32_t i = 0; i < f->value_count; i++) kv_buf_free(&f->values[i]);
    free(f->values);
    kv_buf_free(&f->rows);
    kv_buf_free(&f->slots.keys);
    free(f);
}

void fan_free(struct fan *f)
{
    worker_job_end(&f->job);
    discard(&f->job);
}

static void abandon(struct request *r, void *holder)
{
    ((struct fan *)holder)->parent = NULL;
    request_doubt(r); /* its parts go on */
}

void fan_finish(struct fan *f)
{
    struct request *r = f->parent;
    if (r != NULL) {
        struct kv_buf out = {0};
        request_resume(r, f);
        if (f->err != KV_OK) {
            if (f->any_done || f->applied == KV_APPLIED_MAYBE) request_doubt(r);
            request_fail(r, f->err, f->detail[0] != '\0' ? f->detail : NULL);
            fan_free(f);
            return;
        }
        switch (f->op) {
        case KV_OP_MGET:
            resp_put_array(&out, f->value_count);
            for (uint32_t i = 0; i < f->value_count; i++) kv_buf_append_slice(&out, kv_buf_slice(&f->values[i]));
            break;
        case KV_OP_KEYS:
            resp_put_array(&out, f->row_count);
            for (uint32_t i = 0; i < f->part_count; i++) kv_buf_append_slice(&out, kv_buf_slice(&f->parts[i].rows));
            break;
        case KV_OP_SCAN: fan_scan_reply(f, &out); break;
        case KV_OP_RANDOMKEY:
            if (f->row_count == 0) resp_put_null(&out);
            else kv_buf_append_slice(&out, kv_buf_slice(&f->rows));
            break;
        case KV_OP_FLUSHALL:
        case KV_OP_FLUSHDB: resp_put_status(&out, "OK"); break;
        default: resp_put_integer(&out, (int64_t)f->sum); break;
        }
        struct kv_reply reply = {.applied = KV_APPLIED_YES, .value = kv_buf_slice(&out), .node = f->w->node_id, .level = f->level, .stale_ms = f->stale_ms};
        if (out.failed) request_fail(r, KV_TOO_BIG, "the reply does not fit into memory");
        else request_conclude(r, &reply);
        kv_buf_free(&out);
    }
    fan_free(f);
}

static void part_send(struct fan_part *p);

static void part_done(struct request *r, const struct kv_reply *reply)
{
    struct fan_part *p = r->owner;
    struct fan *f = p->fan;
    bool again = false;
    if (f->op == KV_OP_KVAWAIT) {
        fan_ack_take(f, reply);
    } else if (reply->err != KV_OK) {
        if (f->err == KV_OK && f->parent != NULL) { /* The error names the place where the first part has failed. */
            f->parent->phase = reply->phase;
            f->parent->partition = reply->partition;
        }
        if (f->err == KV_OK) f->err = reply->err;
        if (reply->applied == KV_APPLIED_MAYBE) f->applied = KV_APPLIED_MAYBE;
        if (f->detail[0] == '\0' && reply->detail.size > 0)
            snprintf(f->detail, sizeof f->detail, "%.*s", (int)reply->detail.size, (const char *)reply->detail.data);
    } else if (f->parent != NULL) { /* the pattern and the type are in its memory */
        f->any_done = true;
        if (reply->level > f->level) f->level = reply->level;
        if (kv_reply_stale_ms(reply) > f->stale_ms) f->stale_ms = kv_reply_stale_ms(reply);
        switch (f->op) {
        case KV_OP_KEYS:
        case KV_OP_DBSIZE: again = fan_page_take(p, reply->value); break;
        case KV_OP_SCAN: again = fan_scan_take(p, reply->value); break;
        case KV_OP_RANDOMKEY: again = fan_random_take(p, reply->value); break;
        case KV_OP_FLUSHALL:
        case KV_OP_FLUSHDB: again = fan_flush_take(p, reply->value); break;
        default: fan_value_take(p, reply->value); break;
        }
        if (f->err != KV_OK) again = false;
    }
    if (again) {
        request_update_deadline(f->parent, DEADLINE_PROGRESSED);
        if (f->parent->patient_ns != 0 && !f->parent->is_write) f->parent->patient_ns = env_now_ns(f->w->env);
        part_send(p);
        return;
    }
    if (--f->open == 0) fan_finish(f);
}

static bool may_list_names(const struct fan *f)
{
    const struct kv_keyspace *k = keyspaces_find(f->w, f->keyspace);
    return !f->has_type && k != nullptr && k->mode != KV_MODE_AP;
}

static void part_send(struct fan_part *p)
{
    struct fan *f = p->fan;
    struct subrequest part = {.shares_key = true, .shares_level = true, .done = part_done, .owner = p};
    struct request *r = NULL;
    if (f->parent != NULL) {
        part.deadline_ns = f->parent->deadline_ns;
        r = subrequest_make(f->parent, part);
    }
    if (r == NULL) {
        if (f->err == KV_OK) f->err = KV_BUSY;
        if (--f->open == 0) fan_finish(f);
        return;
    }
    struct kv_request *b = &r->body;
    if (p->args != NULL) {
        b->op = f->op;
        b->args = p->args;
        b->arg_count = p->count;
        if (f->parent->reason == PLAN_LOCKED) r->reason = PLAN_LOCKED; /* A split may divide it again. */
    } else if (f->op == KV_OP_KVAWAIT) {
        p->args_page[0] = p->mark;
        p->args_page[1] = f->parent->body.args[0];
        p->args_page[2] = f->parent->body.args[1];
        b->op = KV_OP_KVAWAIT;
        b->args = p->args_page;
        b->arg_count = 3;
        b->pinned = true;
        b->partition = p->partition;
        b->range_epoch = p->range_epoch;
        b->deadline_ms = (uint32_t)f->want + WAIT_GRACE_MS;
        r->patient_ns = 0; /* WAIT has a timeout of its own. */
    } else if (f->op == KV_OP_FLUSHALL || f->op == KV_OP_FLUSHDB) {
        p->args_page[0] = kv_key_slice(&p->from);
        p->args_page[1] = kv_key_slice(&p->to);
        b->op = KV_OP_KVCLEAR;
        b->args = p->args_page;
        b->arg_count = 2;
    } else {
        int64_t rows = f->op == KV_OP_SCAN ? (int64_t)f->page_rows : f->op == KV_OP_RANDOMKEY ? 1 : PAGE_ROWS;
        p->args_page[0] = kv_key_slice(&p->from);
        p->args_page[1] = kv_key_slice(&p->to);
        p->args_page[2] = kv_slice(p->rows_text, kv_format_i64(rows, p->rows_text));
        p->lists_names = may_list_names(f);
        p->args_page[3] = kv_str(p->lists_names ? "names" : "0");
        b->op = f->op == KV_OP_DBSIZE ? KV_OP_KVCOUNT : KV_OP_KVSCAN;
        b->args = p->args_page;
        b->arg_count = b->op == KV_OP_KVCOUNT ? 2 : 4;
    }
    request_start(r);
}

struct fan *fan_make(struct request *r, const struct kv_key_rule *rule, uint32_t parts)
{
    struct fan *f = calloc(1, sizeof *f + parts * sizeof f->parts[0]);
    if (f == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return NULL;
    }
    if (!request_own(r)) {
        free(f);
        return NULL;
    }
    f->w = r->w;
    f->job.discard = discard;
    worker_job_begin(f->w, &f->job);
    f->parent = r;
    f->op = r->body.op;
    f->kind = rule->kind;
    f->keyspace = rule->keyspace;
    f->part_count = parts;
    f->led_only = r->body.led_only;
    if (f->led_only) f->led_since_ns = led_slots_since_ns(r);
    f->keys_max = r->body.keys_max;
    for (uint32_t i = 0; i < parts; i++) f->parts[i].fan = f;
    request_suspend(r, f, abandon);
    return f;
}

void fan_send(struct fan *f)
{
    f->open = f->part_count;
    uint32_t count = f->part_count; /* the last part's answer may free f */
    if (count == 0) fan_finish(f);
    for (uint32_t i = 0; i < count; i++) part_send(&f->parts[i]);
}

void fan_part_set(struct fan_part *p, const struct descriptor *d)
{
    p->from = d->from;
    p->to = d->to;
    p->partition = d->id;
    p->range_epoch = d->range_epoch;
    p->mark = kv_str("0"); /* KVAWAIT: whatever is committed when it arrives */
}

static void walk_keys(struct request *r, const struct kv_key_rule *rule, enum fan_walk walk)
{
    if (r->body.in_slot != 0) fan_slot(r, rule, walk);
    else fan_partitions(r, rule, walk);
}

bool fan_start(struct request *r, const struct kv_key_rule *rule)
{
    if (r->body.led_only && kv_op_route(r->body.op) == KV_CMD_ROUTE_FAN_OUT && led_slots_intercept(r)) return true;
    switch (r->body.op) {
    case KV_OP_MGET: return fan_keys(r, rule, true);
    case KV_OP_EXISTS:
    case KV_OP_TOUCH: return fan_keys(r, rule, false);
    case KV_OP_KEYS: walk_keys(r, rule, FAN_WALK_NAMES); return true;
    case KV_OP_DBSIZE: walk_keys(r, rule, FAN_WALK_COUNT); return true;
    case KV_OP_FLUSHALL:
    case KV_OP_FLUSHDB: fan_partitions(r, rule, FAN_WALK_FLUSH); return true;
    case KV_OP_KVAWAIT: fan_wait(r, rule); return true;
    case KV_OP_SCAN: fan_scan(r, rule); return true;
    case KV_OP_RANDOMKEY: fan_random(r, rule); return true;
    default: return false;
    }
}
