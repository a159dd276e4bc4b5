#include "server/commands/catalog/exec_jobs.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/base/endian.h"
#include "client/base/mutant.h"
#include "client/wire/saga.h"
#include "server/commands/catalog/exec_directory.h"
#include "server/commands/catalog/exec_nodes.h"
#include "server/commands/exec_command.h"

/* Jobs: JOBOPEN JOBCLAIM JOBSTEP JOBSET JOBLIST JOBSHOW, as pure functions of partition 0's rows like all commands (R7).
 * What the command says is checked before anything is read, so that exec_check() refuses it too. */
enum { JOB_BYTES_MAX = 8 << 10,
       BOARD_HEADER_BYTES = 16 };

struct kv_slice exec_job_row(uint64_t id, char out[EXEC_ROW_JOB_BYTES_MAX])
{
    return kv_slice(out, (size_t)snprintf(out, EXEC_ROW_JOB_BYTES_MAX, "j/%" PRIu64, id));
}

static struct kv_slice on_row(char what, uint32_t number, char out[EXEC_ROW_JOB_BYTES_MAX])
{
    return kv_slice(out, (size_t)snprintf(out, EXEC_ROW_JOB_BYTES_MAX, "j/on/%c%" PRIu32, what, number));
}

/* ---- the board ---- */

bool exec_board_decode(struct kv_slice row, struct exec_board *out)
{
    if (row.size < BOARD_HEADER_BYTES) return false;
    out->next = le64_get(row.data);
    out->open_count = le32_get(row.data + 8);
    out->ended_count = le32_get(row.data + 12);
    if (out->open_count > KV_JOBS_OPEN_MAX || out->ended_count > KV_JOBS_ENDED_MAX) return false;
    if (row.size != BOARD_HEADER_BYTES + 8 * (size_t)(out->open_count + out->ended_count)) return false;
    const uint8_t *at = row.data + BOARD_HEADER_BYTES;
    for (uint32_t i = 0; i < out->open_count; i++, at += 8) out->open[i] = le64_get(at);
    for (uint32_t i = 0; i < out->ended_count; i++, at += 8) out->ended[i] = le64_get(at);
    return true;
}

static bool damaged(struct exec *x)
{
    x->failed = KV_CORRUPT; /* the board and its jobs change in one entry */
    return false;
}

bool exec_board_load(struct exec *x, struct exec_board *b)
{
    struct exec_entry e;
    b->next = 1;
    b->open_count = b->ended_count = 0;
    if (!exec_load(x, kv_str(EXEC_ROW_JOBS), &e)) return false;
    if (x->place == NULL) return exec_deny(x, KV_BAD_ARGUMENT, "jobs are partition %d's", KV_PARTITION_SYSTEM);
    return !e.live || exec_board_decode(e.value.payload, b) || damaged(x);
}

bool exec_board_put(struct exec *x, const struct exec_board *b)
{
    uint8_t bytes[EXEC_BOARD_BYTES_MAX], *at = bytes + BOARD_HEADER_BYTES;
    struct kv_key key;
    le64_put(bytes, b->next);
    le32_put(bytes + 8, b->open_count);
    le32_put(bytes + 12, b->ended_count);
    for (uint32_t i = 0; i < b->open_count; i++, at += 8) le64_put(at, b->open[i]);
    for (uint32_t i = 0; i < b->ended_count; i++, at += 8) le64_put(at, b->ended[i]);
    return exec_key(x, kv_str(EXEC_ROW_JOBS), &key) && exec_put(x, &key, kv_slice(bytes, (size_t)(at - bytes)), 0, 0);
}

/* ---- rows ---- */

static bool load(struct exec *x, uint64_t id, struct kv_arena *arena, struct kv_job *out, bool *is_there)
{
    char row[EXEC_ROW_JOB_BYTES_MAX];
    struct exec_entry e;
    if (!exec_load(x, exec_job_row(id, row), &e)) return false;
    *is_there = e.live;
    if (!e.live) return true;
    return kv_job_decode(e.value.payload, arena, out) == KV_OK || damaged(x);
}

bool exec_job_load(struct exec *x, uint64_t id, struct kv_arena *arena, struct kv_job *out)
{
    bool is_there;
    return load(x, id, arena, out, &is_there) && (is_there || damaged(x));
}

static bool put(struct exec *x, struct kv_job *j)
{
    char row[EXEC_ROW_JOB_BYTES_MAX];
    struct kv_key key;
    struct kv_buf bytes = {0};
    j->updated_ms = x->clock_ms;
    kv_job_encode(j, &bytes);
    if (bytes.failed) x->failed = KV_NO_MEMORY;
    bool ok = !bytes.failed && exec_key(x, exec_job_row(j->id, row), &key) && exec_put(x, &key, kv_buf_slice(&bytes), 0, 0);
    kv_buf_free(&bytes);
    return ok;
}

static void reply_whole(struct exec *x, const struct kv_job *j)
{
    struct kv_buf bytes = {0};
    kv_job_encode(j, &bytes);
    if (bytes.failed) x->failed = KV_NO_MEMORY;
    else resp_put_bulk(x->reply, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
}

/* Without a saga's steps, so that the reply fits into a dedup record. */
static void reply(struct exec *x, const struct kv_job *j)
{
    struct kv_job brief = *j;
    brief.saga.size = 0;
    if (j->kind == KV_JOB_SAGA) brief.key.size = 0;
    reply_whole(x, &brief);
}

static bool delete (struct exec *x, struct kv_slice row)
{
    struct kv_key key;
    return exec_key(x, row, &key) && exec_delete(x, &key);
}

/* What a job changes, of which no other one may change it meanwhile. */
struct target {
    char what;
    uint32_t number;
};
static uint32_t targets_of(const struct kv_job *j, struct target out[2])
{
    switch (j->kind) {
    case KV_JOB_MOVE:
    case KV_JOB_SPLIT: out[0] = (struct target){'p', j->partition}; return 1;
    case KV_JOB_MERGE:
        out[0] = (struct target){'p', j->partition};
        out[1] = (struct target){'p', j->other};
        return 2;
    case KV_JOB_DRAIN: out[0] = (struct target){'n', j->from}; return 1;
    case KV_JOB_DROP:
    case KV_JOB_ALTER: out[0] = (struct target){'k', j->keyspace}; return 1;
    case KV_JOB_SAGA: break;
    }
    return 0;
}

bool exec_job_on(struct exec *x, char what, uint32_t number, uint64_t *id)
{
    char row[EXEC_ROW_JOB_BYTES_MAX];
    struct exec_entry e;
    *id = 0;
    if (!exec_load(x, on_row(what, number, row), &e)) return false;
    return !e.live || kv_parse_u64(e.value.payload, id) || damaged(x);
}

bool exec_job_open(struct exec *x, struct exec_board *b, struct kv_job *j)
{
    struct target targets[2];
    uint32_t limit = j->automatic ? KV_JOBS_OPEN_MAX / 2 : KV_JOBS_OPEN_MAX; /* people always find room beside the coordinator */
    if (b->open_count >= limit)
        return exec_deny(x, KV_CONDITION, "there are %u open jobs, the limit; next: kvctl job list, and wait for some or cancel them", b->open_count);
    j->id = b->next++;
    b->open[b->open_count++] = j->id;
    j->state = KV_JOB_QUEUED;
    j->fence = j->runner = 0;
    j->done = j->started_ms = j->ended_ms = 0;
    j->opened_ms = x->clock_ms;
    for (uint32_t i = 0, count = targets_of(j, targets); i < count; i++) {
        char row[EXEC_ROW_JOB_BYTES_MAX], digits[21];
        struct kv_key key;
        struct kv_slice text = kv_slice(digits, kv_format_i64((int64_t)j->id, digits));
        if (!exec_key(x, on_row(targets[i].what, targets[i].number, row), &key) || !exec_put(x, &key, text, 0, 0)) return false;
    }
    return put(x, j);
}

bool exec_job_end(struct exec *x, struct exec_board *b, struct kv_job *j, enum kv_job_state state)
{
    struct target targets[2];
    char row[EXEC_ROW_JOB_BYTES_MAX];
    uint32_t at = 0;
    while (at < b->open_count && b->open[at] != j->id) at++;
    if (at == b->open_count) return damaged(x);
    b->open_count--;
    memmove(&b->open[at], &b->open[at + 1], (b->open_count - at) * sizeof b->open[0]);
    if (b->ended_count == KV_JOBS_ENDED_MAX) {
        if (!delete (x, exec_job_row(b->ended[0], row))) return false;
        b->ended_count--;
        memmove(&b->ended[0], &b->ended[1], b->ended_count * sizeof b->ended[0]);
    }
    b->ended[b->ended_count++] = j->id;
    for (uint32_t i = 0, count = targets_of(j, targets); i < count; i++)
        if (!delete (x, on_row(targets[i].what, targets[i].number, row))) return false;
    j->state = state;
    j->ended_ms = x->clock_ms;
    return put(x, j);
}

/* ---- opening ---- */

static bool wanted_saga(struct exec *x, struct kv_arena *arena, struct kv_job *j)
{
    struct kv_saga saga;
    if (!entry_has(x, ENTRY_SAGAS) || kv_saga_decode(j->saga, arena, &saga) != KV_OK)
        return exec_deny(x, KV_BAD_ARGUMENT, "a saga has 1 to %d steps, and up to %d KiB", KV_SAGA_STEPS_MAX,
                         KV_SAGA_BYTES_MAX >> 10);
    if (j->key.size > KV_TXN_IDEMPOTENCY_KEY_BYTES_MAX)
        return exec_deny(x, KV_TOO_BIG, "idempotency key exceeds %d bytes", KV_TXN_IDEMPOTENCY_KEY_BYTES_MAX);
    j->total = saga.step_count;
    j->unit = kv_str("steps");
    j->reason.size = 0;
    j->keyspace = j->partition = j->other = 0; /* it goes on whatever becomes of these */
    j->automatic = false;
    return true;
}

static bool wanted(struct exec *x, const struct kv_slice *a, struct kv_arena *arena, struct kv_job *j)
{
    enum kv_job_kind kind;
    bool is_saga = kv_slice_eq(a[0], kv_str(kv_job_kind_text(KV_JOB_SAGA)));
    if (a[1].size > JOB_BYTES_MAX + (is_saga ? KV_SAGA_BYTES_MAX : 0) || kv_job_decode(a[1], arena, j) != KV_OK)
        return exec_deny(x, KV_BAD_ARGUMENT, "the job's description does not parse, or a text of it is over %d bytes", KV_JOB_TEXT_BYTES_MAX);
    if (!kv_job_kind_parse(a[0], &kind) || kind != j->kind) return exec_deny(x, KV_BAD_ARGUMENT, "it is no job of that kind");
    if (!is_saga || !entry_has(x, ENTRY_SAGA_OWNERS) || !kv_name_is_valid(j->before))
        j->before = kv_slice(NULL, 0); /* a saga's user */
    j->unit = j->note = j->after = kv_slice(NULL, 0);
    j->total = j->result = 0;
    j->error = KV_OK;
    j->revision = 0;
    if (!is_saga) j->saga.size = 0;
    switch (j->kind) {
    case KV_JOB_SAGA: return wanted_saga(x, arena, j);
    case KV_JOB_MOVE:
        if (j->from == j->to) return exec_deny(x, KV_BAD_ARGUMENT, "a move goes from one node to another one");
        return true;
    case KV_JOB_SPLIT:
        if (j->key.size == 0) return exec_deny(x, KV_BAD_ARGUMENT, "a split needs the key where the new partition begins");
        return true;
    case KV_JOB_MERGE:
        if (j->key.size == 0 || j->partition == j->other) return exec_deny(x, KV_BAD_ARGUMENT, "a merge needs two partitions, and the key between them");
        return true;
    case KV_JOB_DRAIN:
    case KV_JOB_DROP:
    case KV_JOB_ALTER: break; /* begin with what they are about: KSNODE, KSDROP, KSALTER */
    }
    return exec_deny(x, KV_BAD_ARGUMENT, "that kind of job begins by itself; next: kvctl node drain, kvctl keyspace drop or alter");
}

static bool same(const struct kv_job *a, const struct kv_job *b)
{
    return a->kind == b->kind && a->partition == b->partition && a->other == b->other && a->from == b->from && a->to == b->to &&
           kv_slice_eq(a->key, b->key);
}

/* No other job changes what it is about; *there: the same one, if somebody was first. */
static bool check_targets(struct exec *x, const struct kv_job *j, struct kv_arena *arena, bool *is_there, struct kv_job *there)
{
    struct target targets[2];
    *is_there = false;
    for (uint32_t i = 0, count = targets_of(j, targets); i < count; i++) {
        uint64_t id;
        if (!exec_job_on(x, targets[i].what, targets[i].number, &id)) return false;
        if (id == 0 || MUTANT(job_target_shared)) continue;
        if (!exec_job_load(x, id, arena, there)) return false;
        *is_there = same(j, there);
        if (*is_there) return true;
        return exec_deny(x, KV_CONDITION, "partition %u has job %" PRIu64 " already (%s, %s); next: kvctl job %s %" PRIu64 ", or cancel it",
                         targets[i].number, id, kv_job_kind_text(there->kind), kv_job_state_text(there->state), there->state == KV_JOB_PAUSED ? "resume" : "wait", id);
    }
    return true;
}

static bool share_keyspace(struct exec *x, const struct kv_job *a, const struct kv_job *b, struct kv_arena *arena,
                           bool *is_shared)
{
    struct kv_saga one, other;
    *is_shared = false;
    if (kv_saga_decode(a->saga, arena, &one) != KV_OK || kv_saga_decode(b->saga, arena, &other) != KV_OK)
        return damaged(x);
    for (uint32_t i = 0; i < one.step_count; i++)
        for (uint32_t k = 0; k < other.step_count; k++) *is_shared |= one.steps[i].keyspace == other.steps[k].keyspace;
    return true;
}

/* A saga's idempotency key holds in the keyspaces of its steps, for as long as the saga is on the board. Below feature
 * level 3 it holds in all keyspaces, and below level 5 for all users. */
static bool admit_saga(struct exec *x, const struct exec_board *b, const struct kv_job *j, bool *is_there,
                       struct kv_arena *arena, struct kv_job *there)
{
    for (uint32_t i = 0; j->key.size > 0 && i < b->open_count + b->ended_count; i++) {
        if (!exec_job_load(x, i < b->open_count ? b->open[i] : b->ended[i - b->open_count], arena, there)) return false;
        if (there->kind != KV_JOB_SAGA || !kv_slice_eq(there->key, j->key)) continue;
        if (entry_has(x, ENTRY_KEY_OWNERS) && !kv_slice_eq(there->before, j->before)) continue;
        bool is_shared = true;
        if (entry_has(x, ENTRY_SAGA_OWNERS) && !share_keyspace(x, j, there, arena, &is_shared)) return false;
        if (!is_shared) continue;
        *is_there = true;
        return kv_slice_eq(there->saga, j->saga) ||
               exec_deny(x, KV_KEY_REUSED, "saga %" PRIu64 " has that key, and other steps", there->id);
    }
    return b->open_count < KV_SAGAS_OPEN_MAX ||
           exec_deny(x, KV_CONDITION, "%u sagas and other jobs are open, the limit; next: kvctl saga list",
                     b->open_count);
}

static void open_job(struct exec *x, const struct kv_slice *a, struct kv_arena *arena)
{
    struct kv_job j = {0}, there;
    struct exec_board b;
    bool is_there = false;
    if (!wanted(x, a, arena, &j) || !exec_board_load(x, &b) || !check_targets(x, &j, arena, &is_there, &there)) return;
    if (j.kind == KV_JOB_SAGA && !admit_saga(x, &b, &j, &is_there, arena, &there)) return;
    if (is_there) reply(x, &there);
    else if (exec_job_open(x, &b, &j) && exec_board_put(x, &b)) reply(x, &j);
}

void exec_jobopen(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct kv_arena arena = {0};
    open_job(x, a, &arena);
    kv_arena_free(&arena);
}

/* ---- its runner ---- */

static bool find(struct exec *x, struct kv_slice text, struct kv_arena *arena, struct exec_board *b, struct kv_job *j)
{
    uint64_t id;
    bool is_there;
    if (!kv_parse_u64(text, &id) || id == 0) return exec_deny(x, KV_BAD_ARGUMENT, "not the number of a job");
    if (!exec_board_load(x, b) || !load(x, id, arena, j, &is_there)) return false;
    if (is_there) return true;
    if (id < b->next) return exec_deny(x, KV_NOT_FOUND, "job %" PRIu64 " has ended and is forgotten, the last %d are kept", id, KV_JOBS_ENDED_MAX);
    return exec_deny(x, KV_NOT_FOUND, "no job %" PRIu64 "; next: kvctl job list", id);
}

static bool check_fence(struct exec *x, const struct kv_job *j, uint64_t fence)
{
    if (j->fence == fence) return true;
    return exec_deny(x, KV_CONFLICT, "fence %" PRIu64 " of job %" PRIu64 " is over: node %u runs it under %" PRIu64, fence, j->id, j->runner, j->fence);
}

static void claim(struct exec *x, const struct kv_slice *a, struct kv_arena *arena)
{
    struct exec_board b;
    struct kv_job j = {.id = 0};
    uint64_t node, fence;
    if (!kv_parse_u64(a[1], &node) || node == 0 || node > UINT32_MAX || !kv_parse_u64(a[2], &fence)) {
        exec_deny(x, KV_BAD_ARGUMENT, "JOBCLAIM id node fence");
        return;
    }
    if (!find(x, a[0], arena, &b, &j) || !check_fence(x, &j, fence)) return;
    if (kv_job_has_ended(&j)) {
        exec_deny(x, KV_CONDITION, "job %" PRIu64 " is %s", j.id, kv_job_state_text(j.state));
        return;
    }
    j.fence++;
    j.runner = (uint32_t)node;
    if (j.state == KV_JOB_QUEUED) j.state = KV_JOB_RUNNING;
    if (j.started_ms == 0 && j.state == KV_JOB_RUNNING) j.started_ms = x->clock_ms;
    if (put(x, &j)) reply(x, &j);
}

void exec_jobclaim(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct kv_arena arena = {0};
    claim(x, a, &arena);
    kv_arena_free(&arena);
}

/* A saga's runner records each outcome once and in order, and pauses a saga that is stuck. */
static bool advance_saga(struct exec *x, struct kv_job *j, const struct kv_job *s)
{
    bool is_note = s->revision == j->revision && s->done == j->done && s->result == j->result;
    if (!is_note && s->revision != j->revision + 1)
        return exec_deny(x, KV_CONFLICT, "saga %" PRIu64 " is at revision %" PRIu64, j->id, j->revision);
    bool has_next = s->result == 0 ? s->done < j->total : s->done > 0 && s->done <= j->total;
    if (s->total != j->total || !(has_next || kv_job_has_ended(s)))
        return exec_deny(x, KV_BAD_ARGUMENT, "saga %" PRIu64 " has no such step", j->id);
    j->revision = s->revision;
    j->reason = s->reason;
    if (s->state == KV_JOB_PAUSED) j->state = KV_JOB_PAUSED;
    return true;
}

/* A step says how far it is, or how it ended; whether it runs, pauses or is to be cancelled is not its runner's to say. */
static void step(struct exec *x, const struct kv_slice *a, struct kv_arena *arena)
{
    struct exec_board b = {0};
    struct kv_job j = {.id = 0}, s;
    if (a[1].size > JOB_BYTES_MAX || kv_job_decode(a[1], arena, &s) != KV_OK) {
        exec_deny(x, KV_BAD_ARGUMENT, "the step does not parse");
        return;
    }
    if (!find(x, a[0], arena, &b, &j) || !check_fence(x, &j, s.fence)) return;
    if (kv_job_has_ended(&j)) {
        if (j.state == s.state) reply(x, &j); /* said before */
        else exec_deny(x, KV_CONDITION, "job %" PRIu64 " is %s", j.id, kv_job_state_text(j.state));
        return;
    }
    if (j.kind == KV_JOB_SAGA && !advance_saga(x, &j, &s)) return;
    bool commits = j.kind == KV_JOB_ALTER && j.after.size > 0 && j.result == 0 && s.result != 0;
    if (commits && !exec_keyspace_restore(x, j.name, j.after)) return;
    j.done = s.done;
    j.total = s.total;
    j.unit = s.unit;
    j.note = s.note;
    j.error = s.error;
    j.result = s.result;
    bool good = kv_job_has_ended(&s) ? exec_job_end(x, &b, &j, s.state) && exec_board_put(x, &b) : put(x, &j);
    if (good) reply(x, &j);
}

void exec_jobstep(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct kv_arena arena = {0};
    step(x, a, &arena);
    kv_arena_free(&arena);
}

/* ---- people ---- */

static bool check_open(struct exec *x, const struct kv_job *j)
{
    return !kv_job_has_ended(j) || exec_deny(x, KV_CONDITION, "job %" PRIu64 " is %s already", j->id, kv_job_state_text(j->state));
}

static bool pause_job(struct exec *x, struct kv_job *j)
{
    if (j->state == KV_JOB_CANCELLING) return exec_deny(x, KV_CONDITION, "job %" PRIu64 " is being cancelled", j->id);
    if (j->kind == KV_JOB_DROP)
        return exec_deny(x, KV_CONDITION, "a drop has taken effect, nodes give the space back by themselves; it cannot be paused");
    j->state = KV_JOB_PAUSED;
    return put(x, j);
}

static bool resume_job(struct exec *x, struct kv_job *j)
{
    if (j->state != KV_JOB_PAUSED) return exec_deny(x, KV_CONDITION, "job %" PRIu64 " is %s, not paused", j->id, kv_job_state_text(j->state));
    j->state = KV_JOB_QUEUED;
    return put(x, j);
}

/* A saga whose compensation is stuck. */
static bool cancel_abandons(const struct kv_job *j)
{
    return j->kind == KV_JOB_SAGA && j->result != 0 && kv_saga_is_stuck(j);
}

/* What nobody began, and what is a row alone, is over at once. */
static bool cancel_job(struct exec *x, struct exec_board *b, struct kv_job *j)
{
    if (entry_has(x, ENTRY_SAGA_OWNERS) && cancel_abandons(j)) /* its note keeps the cause */
        return exec_job_end(x, b, j, KV_JOB_CANCELLED) && exec_board_put(x, b);
    switch (j->kind) {
    case KV_JOB_DROP: return exec_deny(x, KV_CONDITION, "a drop has taken effect, its keys are gone; it cannot be cancelled");
    case KV_JOB_DRAIN:
        if (!exec_node_undrain(x, j->from)) return false;
        break;
    case KV_JOB_ALTER:
        if (j->result != 0) return exec_deny(x, KV_CONDITION, "the new labels are in use by now; it cannot be cancelled");
        if (!exec_keyspace_restore(x, j->name, j->before)) return false;
        break;
    case KV_JOB_MOVE:
    case KV_JOB_SPLIT:
    case KV_JOB_MERGE:
    case KV_JOB_SAGA:
        if (j->fence == 0) break;
        j->state = KV_JOB_CANCELLING;
        return put(x, j);
    }
    j->note = kv_slice(NULL, 0);
    return exec_job_end(x, b, j, KV_JOB_CANCELLED) && exec_board_put(x, b);
}

static void set(struct exec *x, const struct kv_slice *a, struct kv_arena *arena)
{
    struct exec_board b = {0};
    struct kv_job j;
    bool pauses = kv_slice_eq(a[1], kv_str("pause")), resumes = kv_slice_eq(a[1], kv_str("resume"));
    if (!pauses && !resumes && !kv_slice_eq(a[1], kv_str("cancel"))) {
        exec_deny(x, KV_BAD_ARGUMENT, "a job is told to pause, resume or cancel");
        return;
    }
    if (!find(x, a[0], arena, &b, &j) || !check_open(x, &j)) return;
    bool good = pauses ? pause_job(x, &j) : resumes ? resume_job(x, &j)
                                                    : cancel_job(x, &b, &j);
    if (good) reply(x, &j);
}

void exec_jobset(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct kv_arena arena = {0};
    set(x, a, &arena);
    kv_arena_free(&arena);
}

/* ---- restoring ---- */

static void saga_add(struct exec *x, struct kv_slice bytes, struct kv_arena *arena)
{
    char origin[KV_SAGA_ORIGIN_BYTES];
    struct exec_board b;
    struct kv_job saved, j;
    if (bytes.size > JOB_BYTES_MAX + KV_SAGA_BYTES_MAX || kv_job_decode(bytes, arena, &saved) != KV_OK ||
        saved.kind != KV_JOB_SAGA || saved.after.size >= KV_SAGA_ORIGIN_BYTES) {
        exec_deny(x, KV_BAD_ARGUMENT, "the saga does not parse");
        return;
    }
    j = saved;
    if (!wanted_saga(x, arena, &j)) return;
    bool has_next = saved.result == 0 ? saved.done < j.total : saved.done > 0;
    if (saved.total != j.total || saved.done > j.total || saved.result > j.total ||
        !(has_next || kv_job_has_ended(&saved))) {
        exec_deny(x, KV_BAD_ARGUMENT, "the saga has no such step");
        return;
    }
    j.after = kv_saga_origin(&saved, origin);
    if (!exec_board_load(x, &b) || !exec_job_open(x, &b, &j)) return;
    j.state = saved.state;
    j.reason = saved.reason;
    j.fence = saved.fence; /* above 0, a cancellation knows that there may be something to undo */
    j.done = saved.done;
    j.opened_ms = saved.opened_ms;
    j.started_ms = saved.started_ms;
    if ((kv_job_has_ended(&j) ? exec_job_end(x, &b, &j, j.state) : put(x, &j)) && exec_board_put(x, &b)) reply(x, &j);
}

static void saga_forget(struct exec *x, struct kv_slice id, bool drops_open, struct kv_arena *arena)
{
    char row[EXEC_ROW_JOB_BYTES_MAX];
    struct exec_board b = {0};
    struct kv_job j = {.id = 0};
    if (!find(x, id, arena, &b, &j)) return;
    if (drops_open && j.kind == KV_JOB_SAGA && !kv_job_has_ended(&j) && !exec_job_end(x, &b, &j, KV_JOB_CANCELLED))
        return;
    uint32_t at = 0;
    while (at < b.ended_count && b.ended[at] != j.id) at++;
    if (j.kind != KV_JOB_SAGA || at == b.ended_count) {
        exec_deny(x, KV_CONDITION, "job %" PRIu64 " is no saga that has ended", j.id);
        return;
    }
    b.ended_count--;
    memmove(&b.ended[at], &b.ended[at + 1], (b.ended_count - at) * sizeof b.ended[0]);
    if (delete (x, exec_job_row(j.id, row)) && exec_board_put(x, &b)) reply(x, &j);
}

void exec_sagarestore(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct kv_arena arena = {0};
    if (kv_slice_eq(a[0], kv_str("add"))) saga_add(x, a[1], &arena);
    else if (kv_slice_eq(a[0], kv_str("forget"))) saga_forget(x, a[1], false, &arena);
    else if (kv_slice_eq(a[0], kv_str("drop")) && entry_has(x, ENTRY_ROLES)) saga_forget(x, a[1], true, &arena);
    else exec_deny(x, KV_BAD_ARGUMENT, "SAGARESTORE add|forget ..");
    kv_arena_free(&arena);
}

/* ---- looking ---- */

/* Sagas are listed apart from all other jobs. */
void exec_joblist(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct exec_board b;
    if (n > 0 && !kv_slice_eq(a[0], kv_str(kv_job_kind_text(KV_JOB_SAGA)))) {
        exec_deny(x, KV_BAD_ARGUMENT, "JOBLIST [saga]");
        return;
    }
    if (!exec_board_load(x, &b)) return;
    struct kv_arena arena = {0};
    struct kv_job *listed = kv_arena_alloc(&arena, (b.open_count + b.ended_count + 1) * sizeof *listed);
    uint32_t count = 0;
    if (listed == NULL) x->failed = KV_NO_MEMORY;
    for (uint32_t i = 0; listed != NULL && i < b.ended_count + b.open_count; i++) {
        uint64_t id = i < b.ended_count ? b.ended[i] : b.open[i - b.ended_count];
        if (!exec_job_load(x, id, &arena, &listed[count])) break;
        count += (listed[count].kind == KV_JOB_SAGA) == (n > 0);
    }
    resp_put_array(x->reply, count);
    for (uint32_t i = 0; i < count; i++) reply(x, &listed[i]);
    kv_arena_free(&arena);
}

void exec_jobshow(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct kv_arena arena = {0};
    struct exec_board b;
    struct kv_job j;
    if (find(x, a[0], &arena, &b, &j)) reply_whole(x, &j);
    kv_arena_free(&arena);
}
