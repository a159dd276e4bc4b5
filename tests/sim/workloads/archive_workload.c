#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "client/wire/txn.h"
#include "server/core/feature.h"
#include "tests/sim/swarm_impl.h"
#include "tests/sim/workloads/archive_chunks.h"
#include "tests/sim/workloads/archive_objects.h"
#include "tests/sim/workloads/archive_sagas.h"
#include "tests/sim/workloads/fiber.h"
#include "tools/recovery/archive/archiver.h"
#include "tools/recovery/archive/replay.h"

/* Archivers that crash, compete and meet a failing store, and restores to random moments, all under the faults.
 * A transfer adds its number to two accounts, which are sets. SUNIONSTORE, which shrunk limits make a large command,
 * copies them into a summary. A restore, in one step or in several as a standby makes them, must hold:
 * (1) each transfer in both of its accounts or in neither, and in the summary only if it is in them;
 * (2) while clocks are sane, all that were acknowledged before the moment less the skew, and none that began after it
 *     plus the skew;
 * (3) rows that pass row_check.h, also for a keyspace of another workload, and for a restored one.
 * After healing, the archive must reach the present, and sagas that are restored midway must run each step once. */
enum { SAGA_RESTORES = 3, SAGA_MS = 40, HASTY_MS = 20 /* such a round reads only some partitions */ };
enum { LAG_AFTER_MS_MAX = 400 }; /* so such rounds also leave keyspaces behind */
enum { ACCOUNTS = 6, TELLERS = 4, TRANSFERS_MAX = 2048, ARCHIVERS = 2, SKEW_MS = 100, TURN_MS = 3, COPIES = 3 };
static const char *const names[ACCOUNTS + 1] = {"a", "c", "e", "g", "i", "k", "m"}; /* the last is the summary */

struct transfer {
    uint8_t from, to;
    uint64_t began_ms, acknowledged_ms; /* 0: it never was */
};

struct teller {
    struct archiving *all;
    struct sim_event next;
    struct kv_call call;
    struct kv_buf body;
    struct kv_slice args[ACCOUNTS + 1];
    struct transfer *transfer; /* NULL: it sums up, or opens a saga */
    bool is_busy;
};

struct process {
    struct fiber fiber;
    struct archiving *all;
    struct archive_link link;
    bool may_crash;
};

struct archiving {
    struct workload_context *x;
    struct kv_client *admin, *ledger, *copy;
    uint32_t keyspace;
    struct teller tellers[TELLERS];
    struct transfer transfers[TRANSFERS_MAX];
    uint32_t transfer_count;
    uint64_t sagas_ms[ARCHIVE_SAGAS_MAX]; /* when each was opened */
    uint32_t saga_count;
    struct process archivers[ARCHIVERS], restorer;
    struct archive_objects objects;
    uint64_t stopped_ms; /* 0: not yet */
    bool is_archived;    /* up to the stop */
    uint32_t turns_per_crash; /* in most seeds an archiver outlasts a fault */
};

static uint64_t now_ms(const struct archiving *a)
{
    return env_wall_ms(sim_host_env(a->x->host));
}

static struct kv_client *client_make(struct archiving *a, uint32_t keyspace)
{
    struct kv_client *client;
    struct kv_client_options o = {.env = sim_host_env(a->x->host), .keyspace = keyspace, .timeout_ms = 2000};
    for (; o.seed_count < cluster_size(a->x->cluster); o.seed_count++) {
        (void)snprintf(o.seeds[o.seed_count].host, sizeof o.seeds[0].host, "10.0.0.%u", o.seed_count + 1);
        o.seeds[o.seed_count].port = CLUSTER_NATIVE_PORT;
    }
    cluster_client_identity(a->x->cluster, &o.identity);
    if (kv_client_create(&o, &client) != KV_OK) abort();
    return client;
}

/* ---- transfers ---- */

static void teller_pause(struct teller *t, uint64_t ms)
{
    sim_after(t->all->x->sim, t->all->x->host, &t->next, 1 + workload_below(t->all->x, KV_MS(ms)));
}

static void teller_done(struct kv_call *call)
{
    struct teller *t = call->context;
    t->is_busy = false;
    if (t->transfer != NULL && call->result.err == KV_OK) t->transfer->acknowledged_ms = now_ms(t->all);
    teller_pause(t, 200);
}

static void transfer_plan(struct teller *t)
{
    struct archiving *a = t->all;
    char digits[21];
    struct kv_slice number = kv_slice(digits, kv_format_i64(a->transfer_count, digits));
    struct transfer *f = t->transfer = &a->transfers[a->transfer_count++];
    f->from = (uint8_t)workload_below(a->x, ACCOUNTS);
    f->to = (uint8_t)((f->from + 1 + workload_below(a->x, ACCOUNTS - 1)) % ACCOUNTS);
    f->began_ms = now_ms(a);
    struct kv_slice from[] = {kv_str(names[f->from]), number}, to[] = {kv_str(names[f->to]), number};
    struct kv_txn_command commands[] = {{KV_OP_SADD, from, 2}, {KV_OP_SADD, to, 2}};
    struct kv_txn_body body = {.commands = commands, .command_count = 2, .flags = KV_TXN_ROLLBACK};
    kv_buf_clear(&t->body);
    kv_txn_encode(&body, &t->body);
    t->args[0] = from[0];
    t->args[1] = kv_buf_slice(&t->body);
    t->call = (struct kv_call){.op = KV_OP_TXN, .args = t->args, .arg_count = 2};
}

static void saga_plan(struct teller *t)
{
    struct archiving *a = t->all;
    a->sagas_ms[a->saga_count] = now_ms(a);
    kv_buf_clear(&t->body);
    archive_saga_encode(a->keyspace, a->saga_count++, &t->body);
    t->args[0] = kv_str("saga");
    t->args[1] = kv_buf_slice(&t->body);
    t->call = (struct kv_call){.op = KV_OP_JOBOPEN, .args = t->args, .arg_count = 2};
}

static void teller_next(struct sim_event *event)
{
    struct teller *t = container_of(event, struct teller, next);
    struct archiving *a = t->all;
    struct kv_slice splits[] = {kv_str("d"), kv_str("h")};
    struct kv_keyspace wanted = {.name = kv_str("ledger"), .partitions = 3, .splits = splits, .split_count = 2};
    if (a->stopped_ms != 0 || a->transfer_count == TRANSFERS_MAX) return;
    if (a->keyspace == 0 && (a->keyspace = workload_keyspace(a->x, &wanted)) == 0) {
        teller_pause(t, 800);
        return;
    }
    if (a->ledger == NULL) a->ledger = client_make(a, a->keyspace);
    if (workload_below(a->x, 30) == 0)
        workload_reshape(a->x, a->keyspace, kv_str(names[workload_below(a->x, ACCOUNTS)]));
    t->transfer = NULL;
    t->args[0] = kv_str(names[ACCOUNTS]);
    t->args[1] = kv_str(names[workload_below(a->x, ACCOUNTS)]);
    t->args[2] = kv_str(names[workload_below(a->x, ACCOUNTS)]);
    t->call = (struct kv_call){.op = KV_OP_SUNIONSTORE, .args = t->args, .arg_count = 3};
    if (a->saga_count < ARCHIVE_SAGAS_MAX && workload_below(a->x, 25) == 0) saga_plan(t);
    else if (t != a->tellers || workload_below(a->x, 4) != 0) transfer_plan(t);
    t->call.done = teller_done;
    t->call.context = t;
    t->is_busy = true;
    kv_client_call(a->ledger, &t->call);
}

/* ---- the store ---- */

static bool strikes(struct process *p, uint64_t one_in)
{
    return p->may_crash && p->all->stopped_ms == 0 && workload_below(p->all->x, one_in) == 0;
}

static enum kv_err object_write(struct process *p, const char *name, struct kv_slice bytes, bool replaces)
{
    if (strikes(p, 60)) return archive_fail(&p->link, KV_UNAVAILABLE, "the store has not written it");
    enum kv_err err = archive_objects_write(&p->all->objects, name, bytes, replaces);
    return err == KV_OK && strikes(p, 60) ? archive_fail(&p->link, KV_UNAVAILABLE, "the store has written it") : err;
}

static enum kv_err object_create(void *context, const char *name, struct kv_slice bytes)
{
    return object_write(context, name, bytes, false);
}

static enum kv_err object_put(void *context, const char *name, struct kv_slice bytes)
{
    return object_write(context, name, bytes, true);
}

static enum kv_err object_get(void *context, const char *name, struct kv_buf *out)
{
    return archive_objects_get(&((struct process *)context)->all->objects, name, out);
}

static enum kv_err object_remove(void *context, const char *name)
{
    struct process *p = context;
    if (strikes(p, 60)) return archive_fail(&p->link, KV_UNAVAILABLE, "the store has not deleted it");
    if (strikes(p, 200)) return archive_fail(&p->link, KV_DENIED, "the store refuses deletions");
    archive_objects_remove(&p->all->objects, name);
    return KV_OK;
}

static enum kv_err objects_list(void *context, const char *prefix, const char *after,
                                void (*each)(void *argument, const char *name), void *argument)
{
    archive_objects_list(&((struct process *)context)->all->objects, prefix, after, each, argument);
    return KV_OK;
}

static enum kv_err sizes_list(void *context, const char *prefix,
                              void (*each)(void *argument, const char *name, uint64_t bytes), void *argument)
{
    archive_objects_list_sizes(&((struct process *)context)->all->objects, prefix, each, argument);
    return KV_OK;
}

static bool process_turn(void *context)
{
    struct process *p = context;
    return fiber_sleep(&p->fiber, KV_MS(TURN_MS)) && !strikes(p, p->all->turns_per_crash);
}

/* ---- archiving ---- */

static void archiver_run(struct fiber *f)
{
    struct process *p = container_of(f, struct process, fiber);
    struct archiving *a = p->all;
    struct archiver *r = calloc(1, sizeof *r);
    assert(r != NULL);
    r->link = &p->link;
    r->options.wanted = (struct retention){3600000, 2000 + workload_below(a->x, 20000)};
    r->options.lag_after_ms = 1 + (uint32_t)workload_below(a->x, LAG_AFTER_MS_MAX);
    bool is_wanted = p == a->archivers || workload_below(a->x, 3) == 0;
    while (is_wanted && !a->is_archived && fiber_sleep(f, KV_MS(100 + workload_below(a->x, 900)))) {
        enum kv_err err = archiver_open(r);
        while (err == KV_OK && !a->is_archived && (err = archiver_round(r)) == KV_OK) {
            const struct archive_base *b = archive_base_newest(&r->chunk.state);
            if (r->trouble[0] != '\0') sim_note(a->x->sim, a->x->host, "archive: %s", r->trouble);
            a->is_archived |= a->stopped_ms != 0 && b != NULL && r->chunk.state.lags.count == 0 &&
                              !r->chunk.state.omits_keyspaces &&
                              (!a->x->wall_is_sane || b->to_ms > a->stopped_ms + SKEW_MS);
            p->link.timeout_ms_max = strikes(p, 3) ? 1 + (uint32_t)workload_below(a->x, HASTY_MS) : 0;
            if (!fiber_sleep(f, KV_MS(r->has_more ? 10 : 100 + workload_below(a->x, 500)))) break;
        }
        if (err != KV_OK) sim_note(a->x->sim, a->x->host, "archive: the archiver ends: %s", p->link.why);
        if (err == KV_CORRUPT || err == KV_MALFORMED || err == KV_BAD_ARGUMENT || err == KV_CONDITION)
            workload_fail(a->x, "the archiver fails: %s", p->link.why);
        archiver_close(r);
        p->link.timeout_ms_max = 0;
        p->link.refuses_deletions = false;
        if (err == KV_CONFLICT) (void)archiver_await_turn(&p->link, 1);
    }
    free(r);
}

/* ---- restoring ---- */

/* The copy of the ledger is cut elsewhere. Other workloads' keyspaces go to a copy of their kind. */
static enum kv_err copy_find(struct process *p, uint32_t which, struct kv_keyspace *out)
{
    static const char *const copies[COPIES] = {"restored-ledger", "restored-range", "restored-hash"};
    struct kv_slice split = kv_str("f");
    *out = (struct kv_keyspace){.name = kv_str(copies[which]), .partitions = 1};
    if (which == 0) *out = (struct kv_keyspace){.name = out->name, .partitions = 2, .splits = &split, .split_count = 1};
    if (which == 2) out->kind = KV_KEY_HASH;
    uint32_t id;
    while ((id = workload_keyspace(p->all->x, out)) == 0)
        if (!fiber_sleep(&p->fiber, KV_MS(300))) return KV_CLOSED;
    *out = (struct kv_keyspace){.id = id, .kind = out->kind};
    return KV_OK;
}

/* Half of the moments lie inside a transfer. */
static uint64_t moment_draw(struct archiving *a, uint64_t from_ms, uint64_t to_ms)
{
    uint64_t moment_ms = from_ms + workload_below(a->x, to_ms - from_ms + 1);
    for (uint32_t i = workload_below(a->x, 2) == 0 ? 0 : a->transfer_count; i < a->transfer_count; i++) {
        const struct transfer *t = &a->transfers[i];
        if (t->began_ms >= moment_ms && t->acknowledged_ms >= t->began_ms && t->acknowledged_ms <= to_ms)
            return t->began_ms + workload_below(a->x, t->acknowledged_ms - t->began_ms + 1);
    }
    return moment_ms;
}

/* Sets `accounts` to the names that hold each transfer, as bits. */
static enum kv_err accounts_read(struct process *p, uint8_t accounts[TRANSFERS_MAX])
{
    struct archive_link link = p->link;
    struct archive_call c = {.op = KV_OP_SSCAN, .arg_count = 2};
    enum kv_err err = KV_OK;
    link.client = p->all->copy;
    for (uint32_t i = 0; i <= ACCOUNTS && err == KV_OK; i++)
        for (char cursor[24] = "0"; err == KV_OK;) {
            struct resp_value v = {0};
            uint64_t number;
            c.args[0] = kv_str(names[i]);
            c.args[1] = kv_str(cursor);
            if ((err = archive_call_run(&link, &c)) != KV_OK) break;
            struct kv_slice rest = kv_buf_slice(&c.reply);
            for (int n = 0; n < 2; n++) (void)resp_next(&rest, SIZE_MAX, &v);
            (void)snprintf(cursor, sizeof cursor, "%.*s", (int)v.text.size, (const char *)v.text.data);
            (void)resp_next(&rest, SIZE_MAX, &v);
            while (rest.size > 0 && resp_next(&rest, SIZE_MAX, &v) == KV_OK) {
                if (kv_parse_u64(v.text, &number) && number < p->all->transfer_count)
                    accounts[number] |= (uint8_t)(1U << i);
                else workload_fail(p->all->x, "account %s has a member that nobody added", names[i]);
            }
            if (strcmp(cursor, "0") == 0) break;
        }
    archive_call_free(&c);
    return err;
}

static void ledger_check(struct process *p, uint64_t moment_ms)
{
    struct archiving *a = p->all;
    uint8_t accounts[TRANSFERS_MAX] = {0};
    if (accounts_read(p, accounts) != KV_OK) return;
    for (uint32_t i = 0; i < a->transfer_count; i++) {
        const struct transfer *t = &a->transfers[i];
        const char *why = NULL;
        if (accounts[i] != 0 && (accounts[i] & ~(1U << ACCOUNTS)) != (1U << t->from | 1U << t->to)) why = "in part";
        else if (!a->x->wall_is_sane) continue;
        else if (accounts[i] != 0 && t->began_ms > moment_ms + SKEW_MS) why = "too early";
        else if (accounts[i] == 0 && t->acknowledged_ms != 0 && t->acknowledged_ms + SKEW_MS < moment_ms) why = "not";
        if (why != NULL)
            workload_fail(
                a->x, "a restore to %" PRIu64 " holds transfer %u %s (%#x): %s to %s, from %" PRIu64 " to %" PRIu64,
                moment_ms, i, why, accounts[i], names[t->from], names[t->to], t->began_ms, t->acknowledged_ms);
    }
    a->x->checked++;
}

/* A standby's way: later and later moments, and now and then a new process that begins at the position. */
static enum kv_err replay_run(struct archiving *a, struct replay *r, uint64_t moment_ms)
{
    enum kv_err err = loader_announce(&r->loader, HOLD_LOADING);
    if (err == KV_OK) loader_clear(&r->loader, r->loader.targets);
    if (err == KV_OK) err = replay_load(r);
    while (err == KV_OK && r->moment_ms < moment_ms) {
        uint64_t next_ms = workload_below(a->x, 3) == 0 ? moment_ms : moment_draw(a, r->moment_ms, moment_ms);
        if (workload_below(a->x, 2) == 0) err = replay_resume(r, r->base, replay_position(r), next_ms);
        if (err == KV_OK) err = replay_plan(r, next_ms);
        if (err == KV_OK) err = replay_load(r);
    }
    if (err == KV_OK) err = replay_settle(r);
    return err == KV_OK ? loader_announce(&r->loader, HOLD_RELEASED) : err;
}

/* NULL: none of that kind is there. */
static const struct kv_keyspace *source_draw(struct archiving *a, const struct kv_keyspace *list, uint32_t count,
                                             bool is_ledger)
{
    for (uint32_t i = 0, first = (uint32_t)workload_below(a->x, count); i < count; i++) {
        const struct kv_keyspace *k = &list[(first + i) % count];
        if (k->mode == KV_MODE_CP && k->kind != KV_KEY_LIST && (k->id == a->keyspace) == is_ledger) return k;
    }
    return NULL;
}

enum purpose { AT_RANDOM, AT_THE_END, AMID_A_SAGA };

static enum kv_err restore(struct process *p, struct replay *r, struct kv_arena *arena, enum purpose purpose)
{
    struct archiving *a = p->all;
    bool is_last = purpose != AT_RANDOM;
    enum kv_err err = archive_chunk_read_newest(&p->link, &r->chunk);
    const struct archive_state *s = &r->chunk.state;
    if (err != KV_OK || archive_base_newest(s) == NULL) return err == KV_NOT_FOUND ? KV_OK : err;
    struct archive_base base = s->bases[workload_below(a->x, s->base_count)];
    if (is_last || !archive_base_is_ready(&base)) base = *archive_base_newest(s);
    uint64_t moment_ms = is_last ? base.to_ms : moment_draw(a, base.from_ms, base.to_ms), last_ms;
    if (purpose == AMID_A_SAGA && a->saga_count > 0) {
        uint64_t amid_ms = a->sagas_ms[workload_below(a->x, a->saga_count)] + workload_below(a->x, SAGA_MS);
        if (archive_base_at(s, amid_ms) != NULL) base = *archive_base_at(s, moment_ms = amid_ms);
    }
    struct kv_keyspace *list, target;
    uint32_t count;
    bool is_ledger = is_last || workload_below(a->x, 4) != 0;
    r->goes_on = is_ledger && workload_below(a->x, 2) == 0;
    r->horizon = r->goes_on && !is_last ? 0 : s->sequence;
    replay_begin(r, &base);
    err = replay_plan(r, r->goes_on ? moment_draw(a, base.from_ms, moment_ms) : moment_ms);
    if (err == KV_OK) err = replay_keyspaces(r, arena, &list, &count);
    const struct kv_keyspace *source = err == KV_OK ? source_draw(a, list, count, is_ledger) : NULL;
    if (source == NULL || replay_lacks(r, source->id, &last_ms) || replay_is_held(r, source->id)) return err;
    err = copy_find(p, is_ledger ? 0 : source->kind == KV_KEY_RANGE ? 1 : 2, &target);
    if (err == KV_OK && is_ledger) workload_reshape(a->x, target.id, kv_str(names[workload_below(a->x, ACCOUNTS)]));
    if (err == KV_OK) err = loader_open(&r->loader);
    if (err == KV_OK) err = loader_add_target(&r->loader, source, &target);
    if (err == KV_OK) err = replay_run(a, r, moment_ms);
    if (err != KV_OK) return err;
    sim_note(a->x->sim, a->x->host, "archive: keyspace %u is restored to %" PRIu64, source->id, moment_ms);
    if (is_ledger && a->copy == NULL) a->copy = client_make(a, target.id);
    if (is_ledger) ledger_check(p, replay_moment_of(r, source->id));
    workload_check_rows(a->x, target.id);
    if (!is_last || replay_moment_of(r, source->id) < moment_ms) return KV_OK;
    struct archive_link link = p->link;
    link.client = a->copy;
    err = archive_sagas_check(a->x, &link, r, source->id, target.id);
    if (err != KV_OK && err != KV_CLOSED) sim_note(a->x->sim, a->x->host, "archive: sagas: %s", link.why);
    memcpy(p->link.why, link.why, sizeof link.why);
    return archive_is_transient(err) ? KV_CLOSED : err;
}

static void restorer_run(struct fiber *f)
{
    struct process *p = container_of(f, struct process, fiber);
    struct archiving *a = p->all;
    struct replay *r = calloc(1, sizeof *r);
    assert(r != NULL);
    for (uint32_t late = 0; late <= SAGA_RESTORES && fiber_sleep(f, KV_MS(200 + workload_below(a->x, 600)));) {
        struct kv_arena arena = {0};
        bool is_last = a->is_archived;
        *r = (struct replay){.link = &p->link, .loader = {.link = &p->link, .patience_ms = UINT32_MAX}};
        enum kv_err err = restore(p, r, &arena, !is_last ? AT_RANDOM : late == 0 ? AT_THE_END : AMID_A_SAGA);
        if (err != KV_OK && err != KV_CLOSED && err != KV_VERSION && !archive_is_transient(err))
            workload_fail(a->x, "a restore fails: %s", p->link.why);
        late += is_last && err == KV_OK;
        if (is_last && err == KV_CLOSED) late = UINT32_MAX; /* a saga may still be running in the copy */
        if (late == 1 && err == KV_OK) archive_chunks_check(a->x, &p->link, a->keyspace);
        replay_close(r);
        kv_arena_free(&arena);
    }
    free(r);
}

/* ---- the workload ---- */

static void process_start(struct archiving *a, struct process *p, void (*run)(struct fiber *f))
{
    static const struct archive_store store = {.create = object_create,
                                               .put = object_put,
                                               .get = object_get,
                                               .remove = object_remove,
                                               .list = objects_list,
                                               .list_sizes = sizes_list};
    *p = (struct process){.fiber = {.x = a->x, .run = run}, .all = a, .may_crash = run == archiver_run};
    p->link = (struct archive_link){.client = a->admin, .turn = process_turn, .store = &store, .context = p};
    p->link.group_chunks = ARCHIVE_SIM_GROUP_CHUNKS;
    fiber_start(&p->fiber);
}

/* Sane clocks agree, and other workloads may count on that. */
static void clocks_skew(struct workload_context *x)
{
    enum { ERROR_MS_MAX = 25 };
    const char *workloads = x->swarm->o.workloads;
    if (x->wall_is_sane && (workloads == NULL || strcmp(workloads, x->name) != 0)) return;
    for (uint32_t node = 1; node <= cluster_size(x->cluster); node++)
        sim_host_wall_jump(cluster_host(x->cluster, node),
                           (int64_t)workload_below(x, 2 * KV_MS(ERROR_MS_MAX)) - (int64_t)KV_MS(ERROR_MS_MAX));
}

static void *archive_start(struct workload_context *x)
{
    struct archiving *a = calloc(1, sizeof *a);
    assert(a != NULL);
    a->x = x;
    a->turns_per_crash = workload_below(x, 4) == 0 ? 600 : 10000;
    clocks_skew(x);
    a->admin = client_make(a, KV_KEYSPACE_DEFAULT);
    for (struct teller *t = a->tellers; t < a->tellers + TELLERS; t++) {
        *t = (struct teller){.all = a, .next.fire = teller_next};
        teller_pause(t, 1500);
    }
    for (uint32_t i = 0; i < ARCHIVERS; i++) process_start(a, &a->archivers[i], archiver_run);
    process_start(a, &a->restorer, restorer_run);
    return a;
}

static void archive_stop(void *state)
{
    struct archiving *a = state;
    a->stopped_ms = now_ms(a);
}

static bool archive_is_idle(const void *state)
{
    const struct archiving *a = state;
    bool is_idle = a->restorer.fiber.has_ended;
    for (uint32_t i = 0; i < ARCHIVERS; i++) is_idle &= a->archivers[i].fiber.has_ended;
    for (uint32_t i = 0; i < TELLERS; i++) is_idle &= !a->tellers[i].is_busy;
    return is_idle;
}

static void archive_check(void *state)
{
    const struct archiving *a = state;
    if (a->keyspace != 0) workload_check_rows(a->x, a->keyspace);
}

static void client_closed(void *context)
{
    *(struct kv_client **)context = NULL;
}

static void archive_destroy(void *state)
{
    struct archiving *a = state;
    for (uint32_t i = 0; i < ARCHIVERS; i++) fiber_destroy(&a->archivers[i].fiber);
    fiber_destroy(&a->restorer.fiber);
    for (struct teller *t = a->tellers; t < a->tellers + TELLERS; t++) {
        sim_cancel(a->x->sim, &t->next);
        if (t->is_busy) kv_client_cancel(a->ledger, &t->call);
        kv_buf_free(&t->body);
    }
    struct kv_client **clients[] = {&a->admin, &a->ledger, &a->copy};
    for (size_t i = 0; i < sizeof clients / sizeof clients[0]; i++) {
        if (*clients[i] != NULL) kv_client_close(*clients[i], client_closed, (void *)clients[i]);
        while (*clients[i] != NULL && sim_step(a->x->sim)) continue;
    }
    archive_objects_free(&a->objects);
    free(a);
}

const struct workload_plugin workload_archive = {.start = archive_start,
                                                 .stop = archive_stop,
                                                 .is_idle = archive_is_idle,
                                                 .check = archive_check,
                                                 .destroy = archive_destroy};
