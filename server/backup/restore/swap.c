#include "server/backup/restore/swap_impl.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/backup/archive/archive.h"
#include "server/replica/group/group.h"
#include "server/request/request.h"

/* The record in partition 0 is the swap's only durable state. Each step starts by reading it, so a new coordinator goes
 * on where the last one stopped. */
enum { LOOK_MS = 50, PAUSE_MS = 10, UPKEEP_MS = 200, HOLD_MS = 2000, PAGE_MS = 10000 };

static void run(struct swap *s);

static void answered(struct request *r, const struct kv_reply *reply)
{
    struct swap *s = r->owner;
    struct kv_slice value = reply->value;
    struct resp_value v;
    s->is_open = false;
    s->err = reply->err;
    kv_buf_clear(&s->reply);
    if (s->err != KV_OK) kv_buf_append_slice(&s->reply, reply->detail);
    else if (resp_next(&value, SIZE_MAX, &v) == KV_OK && v.type == RESP_BULK) kv_buf_append_slice(&s->reply, v.text);
    else s->err = KV_BUSY;
    if (s->reply.failed) s->err = KV_BUSY;
    if (s->err != KV_OK) swap_pause(s);
    run(s);
}

static void ignored(struct request *, const struct kv_reply *)
{
}

static bool send(struct swap *s, struct kv_request body, void (*done)(struct request *r, const struct kv_reply *reply))
{
    struct request *r = request_make(s->w);
    if (r == nullptr) return false;
    r->body = body;
    r->body.keyspace = KV_KEYSPACE_DEFAULT;
    r->internal = true;
    r->done = done;
    r->owner = s;
    if (request_own(r)) request_start(r);
    return true;
}

void swap_call(struct swap *s, enum swap_call call, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    assert(!s->is_open);
    struct kv_request body = {.op = op, .args = args, .arg_count = count};
    body.deadline_ms = call == SWAP_HOLD ? HOLD_MS : PAGE_MS;
    s->progress.call = call;
    s->is_open = true;
    if (send(s, body, answered)) return;
    s->is_open = false;
    s->err = KV_BUSY;
    swap_pause(s);
}

void swap_tell(struct swap *s, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    (void)send(s, (struct kv_request){.op = op, .args = args, .arg_count = count, .deadline_ms = HOLD_MS}, ignored);
}

void swap_record(struct swap *s, const char *verb, struct restore_record next)
{
    struct kv_buf bytes = {0};
    bool is_of_swap = s->is_running;
    next.part_count = 0;
    restore_record_encode(&next, &bytes);
    const struct kv_slice args[] = {kv_str(verb), kv_buf_slice(&bytes)};
    if (bytes.failed) swap_pause(s);
    else if (is_of_swap) swap_call(s, SWAP_RECORD, KV_OP_KSRESTORE, args, 2);
    else swap_tell(s, KV_OP_KSRESTORE, args, 2);
    kv_buf_free(&bytes);
}

void swap_cancel(struct swap *s, const struct restore_record *r, const char *format, ...)
{
    char why[RESTORE_WHY_BYTES_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(why, sizeof why, format, args);
    va_end(args);
    JOURNAL(s->w->journal, store, WARN, "restore-cancelled", "restore=%u why=\"%s\"", r->id, why);
    swap_record(s, "CANCEL", (struct restore_record){.id = r->id, .step = r->step, .why = kv_str(why)});
}

void swap_pause(struct swap *s)
{
    s->due_ns = env_now_ns(s->w->env) + KV_MS(PAUSE_MS);
}

bool swap_is_read_only(const struct swap *s)
{
    struct archive_note note;
    return archive_is_standby(s->w) || (archive_note_find(s->w, ARCHIVE_NOTE_STANDBY, &note) && note.is_read_only);
}

static bool coordinates(const struct worker *w)
{
    const struct group *g = worker_group(w, KV_PARTITION_SYSTEM);
    return !w->stopping && !w->poisoned && g != nullptr && group_leads(g) && group_has_caught_up(g);
}

/* Copies the payload of a row of partition 0 into the arena. It is empty if the row cannot be read. */
static struct kv_slice row_read(const struct worker *w, const char *name, struct kv_arena *arena)
{
    struct kv_key key;
    struct kv_slice bytes;
    struct value v;
    if (kv_key_encode(&kv_key_rule_system, kv_str(name), &key) != KV_OK ||
        store_get(w->store, STORE_DATA, kv_key_slice(&key), kv_slice(nullptr, 0), &bytes) != KV_OK ||
        value_read(kv_key_slice(&key), bytes, &v) != KV_OK)
        return kv_str("");
    struct kv_slice own = kv_arena_copy(arena, v.payload);
    return own.data != nullptr ? own : kv_str("");
}

/* False: there has never been a restore, or the row cannot be read now. */
static bool list_read(const struct worker *w, struct kv_arena *arena, struct restore_list *out)
{
    struct kv_slice row = row_read(w, EXEC_ROW_RESTORES, arena);
    return row.size > 0 && restore_list_decode(row, arena, out) == KV_OK;
}

/* A request may be answered before it returns, so this loops instead of recursing. */
static void run(struct swap *s)
{
    if (s->is_running) return;
    s->is_running = true;
    while (!s->is_open && env_now_ns(s->w->env) >= s->due_ns && coordinates(s->w)) {
        struct kv_arena arena = {0};
        struct restore_list list;
        const struct restore_record *r = list_read(s->w, &arena, &list) ? restore_list_swapping(&list) : nullptr;
        uint64_t now_ns = env_now_ns(s->w->env);
        if (r != nullptr && r->phase == RESTORE_OPENING && swap_is_read_only(s) && !archive_is_replayed(s->w))
            r = nullptr; /* The targets are opened if the cluster becomes the primary again. */
        bool is_taken_over = r != nullptr && s->progress.is_taken_over;
        if (r != nullptr && (r->id != s->progress.restore || r->step != s->progress.step)) {
            is_taken_over = r->id != s->progress.restore;
            s->progress = (struct swap_progress){.restore = r->id, .step = r->step, .since_ns = now_ns};
        }
        s->progress.is_taken_over = is_taken_over;
        if (is_taken_over) { /* A step of its own puts this coordinator's tokens above those of the last one. */
            struct restore_record same = *r;
            same.cursor.has_saved_keys = false;
            swap_record(s, "STEP", same);
        } else if (r != nullptr) {
            swap_advance(s, r);
        } else {
            s->due_ns = now_ns + KV_MS(LOOK_MS);
            kv_buf_free(&s->reply);
        }
        kv_arena_free(&arena);
    }
    s->is_running = false;
}

static void discard(struct worker_job *job)
{
    struct swap *s = container_of(job, struct swap, job);
    s->w->swap = nullptr;
    kv_buf_free(&s->reply);
    free(s);
}

void swap_tick(struct worker *w, uint64_t now_ns)
{
    struct swap *s = w->swap;
    if (!coordinates(w)) {
        if (s == nullptr) return;
        s->progress.restore = 0;
        memset(s->leases, 0, sizeof s->leases);
        return;
    }
    if (s == nullptr) {
        s = w->swap = calloc(1, sizeof *s);
        if (s == nullptr) return;
        s->w = w;
        s->job.discard = discard;
        worker_job_begin(w, &s->job);
    }
    run(s);
    if (now_ns < s->upkeep_ns) return;
    s->upkeep_ns = now_ns + KV_MS(UPKEEP_MS);
    struct kv_arena arena = {0};
    struct restore_list list;
    if (list_read(w, &arena, &list)) swap_upkeep(s, &list, row_read(w, EXEC_ROW_HIDDEN, &arena), now_ns);
    kv_arena_free(&arena);
}
