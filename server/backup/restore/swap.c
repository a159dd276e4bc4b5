#include "server/backup/restore/swap_impl.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/backup/archive/archive.h"
#include "server/cluster/keyspaces.h"
#include "server/replica/group/group.h"

/* The record in partition 0 is the swap's only durable state. Each step starts by reading it, so a new coordinator goes
 * on where the last one stopped. */
enum { LOOK_MS = 50, PAUSE_MS = 10, UPKEEP_MS = 200, DEADLINE_MS = 2000, STALL_SECONDS = 20 };

static void ignored(struct request *, const struct kv_reply *)
{
}

bool swap_send(struct swap *s, struct kv_request body, void (*done)(struct request *r, const struct kv_reply *reply),
               uint64_t owner_id)
{
    struct request *r = request_make(s->w);
    if (r == nullptr) return false;
    r->body = body;
    r->body.keyspace = KV_KEYSPACE_DEFAULT;
    r->body.deadline_ms = DEADLINE_MS;
    r->internal = true;
    r->done = done != nullptr ? done : ignored;
    r->owner = s;
    r->owner_id = owner_id;
    if (request_own(r)) request_start(r);
    return true;
}

static void stored(struct request *r, const struct kv_reply *reply)
{
    struct swap *s = r->owner;
    s->is_storing = false;
    if (reply->err == KV_OK) s->restore = (uint32_t)r->owner_id;
    s->due_ns = reply->err == KV_OK ? 0 : env_now_ns(s->w->env) + KV_MS(PAUSE_MS);
    swap_run(s);
}

void swap_record(struct swap *s, const char *verb, struct restore_record next)
{
    struct kv_buf bytes = {};
    bool is_of_swap = s->is_running;
    restore_record_encode(&next, &bytes);
    const struct kv_slice args[] = {kv_str(verb), kv_buf_slice(&bytes)};
    s->is_storing |= is_of_swap;
    struct kv_request body = {.op = KV_OP_KSRESTORE, .args = args, .arg_count = 2};
    if ((bytes.failed || !swap_send(s, body, is_of_swap ? stored : nullptr, next.id)) && is_of_swap)
        s->is_storing = false;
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

uint32_t swap_running(const struct worker *w)
{
    struct kv_arena arena = {};
    struct restore_list list;
    const struct restore_record *r = list_read(w, &arena, &list) ? restore_list_swapping(&list) : nullptr;
    uint32_t id = r != nullptr ? r->id : 0;
    kv_arena_free(&arena);
    return id;
}

static void step_store(struct swap *s, struct restore_record *r, enum restore_phase phase)
{
    struct restore_record next = {.id = r->id, .step = r->step, .phase = phase, .cursor = r->cursor};
    next.cursor.has_saved_keys = false;
    if (r->phase == RESTORE_RETIRING) {
        for (uint32_t i = 0; i < r->part_count; i++) r->parts[i].has_saved_keys = s->sweep.has_rows[i];
        next.parts = r->parts;
        next.part_count = r->part_count;
    }
    swap_record(s, "STEP", next);
}

/* Below feature level 7, only the names of AP keyspaces can be exchanged. If a coordinator of 0.5.0 has emptied a CP
 * keyspace already, the swap waits for another such coordinator, or for `kvctl backup undo`. */
static void early_swap_advance(struct swap *s, struct restore_record *r)
{
    bool has_cp_target = false;
    for (const struct restore_part *p = r->parts; p < r->parts + r->part_count; p++)
        has_cp_target |= keyspaces_find(s->w, p->target) != nullptr && !keyspaces_is_ap(s->w, p->target);
    if (!has_cp_target) step_store(s, r, r->phase + 1);
    else if (!restore_has_cleared(r)) swap_cancel(s, r, "an upgrade is not finalized; next: use the new kvctl");
}

static void advance(struct swap *s, struct restore_record *r)
{
    const struct sweep *sweep = &s->sweep;
    bool opens = r->phase == RESTORE_OPENING;
    if (r->phase < RESTORE_OPENING) {
        early_swap_advance(s, r);
    } else if (opens && swap_is_read_only(s) && !archive_is_replayed(s->w)) {
        return; /* The keyspaces are opened if the cluster becomes the primary again. */
    } else if (!opens && swap_is_read_only(s)) {
        swap_cancel(s, r, "the cluster has become read-only");
    } else if (r->id != s->restore) { /* A step of its own puts this coordinator's tokens above those of the last. */
        step_store(s, r, r->phase);
    } else if (sweep_advance(s, r)) {
        step_store(s, r, r->phase == RESTORE_RETIRING ? RESTORE_OPENING : r->phase + 1);
    } else if (!opens &&
               (sweep->is_refused || env_now_ns(s->w->env) > sweep->progressed_ns + KV_SECONDS(STALL_SECONDS))) {
        swap_cancel(s, r, "a partition cannot be swapped: %.150s", sweep->why);
    }
}

/* A request may be answered before it returns. What that makes due waits for the next tick. */
void swap_run(struct swap *s)
{
    uint64_t now_ns = env_now_ns(s->w->env);
    if (s->is_running || s->is_storing || now_ns < s->due_ns || !coordinates(s->w)) return;
    struct kv_arena arena = {};
    struct restore_list list;
    struct restore_record *r = list_read(s->w, &arena, &list) ? restore_list_swapping(&list) : nullptr;
    if (r == nullptr || r->id != s->restore || r->step != s->step) sweep_reset(s);
    s->step = r != nullptr ? r->step : 0;
    s->is_running = true;
    if (r != nullptr) advance(s, r);
    else s->due_ns = now_ns + KV_MS(LOOK_MS);
    s->is_running = false;
    kv_arena_free(&arena);
}

static void discard(struct worker_job *job)
{
    struct swap *s = container_of(job, struct swap, job);
    s->w->swap = nullptr;
    kv_buf_free(&s->sweep.ranges);
    free(s);
}

void swap_tick(struct worker *w, uint64_t now_ns)
{
    struct swap *s = w->swap;
    if (!coordinates(w)) {
        if (s == nullptr) return;
        s->restore = 0;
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
    swap_run(s);
    if (now_ns < s->upkeep_ns) return;
    s->upkeep_ns = now_ns + KV_MS(UPKEEP_MS);
    struct kv_arena arena = {0};
    struct restore_list list;
    if (list_read(w, &arena, &list)) swap_upkeep(s, &list, row_read(w, EXEC_ROW_HIDDEN, &arena), now_ns);
    kv_arena_free(&arena);
}
