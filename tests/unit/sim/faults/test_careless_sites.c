/* The careless operator of test_careless_operator.c, with two sites. A supervisor keeps restarting an archiver and a
 * follower at each, and the second site's follower has --force. The operator switches over, promotes and drills, gives
 * each command twice and at the wrong site, and kills processes at any point. Clients write to both sites all along.
 *
 * (1) No read sees half of a transaction, at either site.
 * (2) The primary has every acknowledged write, except those that a forced promotion or a drill has given up.
 * (3) A superseded primary stops taking writes, and keeps those that it has until it is demoted. If the promotion can
 *     reach it, it has stopped by the time that the promotion ends.
 * (4) A drill changes nothing for the primary, and its end brings back the standby's users and settings.
 * (5) The standby has the primary's users and settings, or with --no-users only ever its own.
 * (6) An interrupted switchover ends with one primary by itself.
 * (7) An empty destination gets no new archive, and is a critical finding.
 * (8) The former primary of a switchover can be promoted at any time, even without the archive. */
#include <stdio.h>
#include <ucontext.h>

#include "client/base/hash.h"
#include "client/base/text.h"
#include "server/backup/archive/archive.h"
#include "server/backup/restore/swap_impl.h"
#include "server/backup/restore_plan.h"
#include "server/protocol/admin/monitor/findings.h"
#include "server/request/access/access.h"
#include "tests/sim/workloads/archive_objects.h"
#include "tests/unit/sim/commands.h"
#include "tools/recovery/archive/archiver.h"
#include "tools/recovery/restore/client.h"
#include "tools/recovery/standby/handover.h"
#include "tools/recovery/standby/promotion.h"

enum { ACCOUNTS = 6, WRITES_MAX = 1 << 15, TEXT_BYTES = 24, STACK_BYTES = 1 << 20, TURN_MS = 2, RESTART_MS = 700 };
static const char *const accounts[ACCOUNTS] = {"a", "b", "c", "d", "e", "f"};

/* A process blocks, so it runs on a stack of its own. */
struct process {
    struct site *site;
    void (*run)(struct process *p);
    ucontext_t context;
    void *stack;
    bool is_running, is_killed;
    uint64_t kill_ns, start_ns; /* 0: it is not killed; when the supervisor starts it again */
    struct archive_link link;
    struct archiver archiver;
    struct standby standby;
    struct promotion promotion;
    enum kv_err err;
};

struct errand {
    struct site *site;
    struct kv_call call;
    struct kv_slice args[2 * ACCOUNTS + 2];
    char text[TEXT_BYTES];
    uint32_t write;
    bool is_open;
    uint64_t due_ns;
};

struct site {
    struct cluster *cluster;
    struct sim_host *host; /* of its clients and processes */
    struct kv_client *client;
    struct process archiver, follower;
    uint64_t users; /* It has a bit for each numbered user that the site must have. */
    struct errand writer, reader;
    uint64_t written_ns; /* when it last acknowledged a write */
    uint32_t read_count;
};

static struct {
    uint64_t random;
    struct site sites[2], *primary;
    struct process command, *current;
    ucontext_t scheduler;
    struct archive_objects objects;
    bool is_archive_lost, is_archive_full, is_quiet;
    bool omits_users;   /* The second site's follower has --no-users. */
    bool loses_replies; /* The store then keeps some objects, and reports a failure. */
    uint32_t user_count;
    bool has_large_writes; /* A moment then takes several pieces, and several rounds. */
    struct site *written_at[WRITES_MAX]; /* NULL: it was not acknowledged, or is given up */
    uint32_t write_count;
} world;

static uint64_t draw(uint64_t n)
{
    return kv_random_next(&world.random) % n;
}

static struct site *other(const struct site *s)
{
    return &world.sites[s == world.sites];
}

/* ---- the store ---- */

static bool turn(void *context)
{
    struct process *p = context;
    if (!p->is_killed) ck_assert_int_eq(swapcontext(&p->context, &world.scheduler), 0);
    return !p->is_killed;
}

/* Each request takes a turn, so a process can be killed or overtaken between any two. */
static enum kv_err store_reach(struct process *p)
{
    if (!turn(p)) return archive_fail(&p->link, KV_CLOSED, "killed");
    return world.is_archive_lost ? archive_fail(&p->link, KV_IO, "the store does not answer") : KV_OK;
}

static enum kv_err store_reach_for_write(struct process *p)
{
    enum kv_err err = store_reach(p);
    return err == KV_OK && world.is_archive_full ? archive_fail(&p->link, KV_IO, "the store is full") : err;
}

static enum kv_err object_write(struct process *p, const char *name, struct kv_slice bytes, bool replaces)
{
    enum kv_err err = store_reach_for_write(p);
    if (err == KV_OK) err = archive_objects_write(&world.objects, name, bytes, replaces);
    bool is_lost = err == KV_OK && world.loses_replies && p == &world.command && strncmp(name, ARCHIVE_LOG, 4) == 0;
    return is_lost ? archive_fail(&p->link, KV_UNAVAILABLE, "the store's reply is lost") : err;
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
    enum kv_err err = store_reach(context);
    return err == KV_OK ? archive_objects_get(&world.objects, name, out) : err;
}

static enum kv_err object_remove(void *context, const char *name)
{
    enum kv_err err = store_reach(context);
    if (err == KV_OK) archive_objects_remove(&world.objects, name);
    return err;
}

static enum kv_err objects_list(void *context, const char *prefix, const char *after,
                                void (*each)(void *argument, const char *name), void *argument)
{
    enum kv_err err = store_reach(context);
    if (err == KV_OK) archive_objects_list(&world.objects, prefix, after, each, argument);
    return err;
}

/* ---- processes ---- */

static enum kv_err keys_refuse(struct standby *s)
{
    return archive_fail(s->replay.link, KV_CONDITION, "the cluster is not empty");
}

static enum kv_err nothing_to_do(struct standby *)
{
    return KV_OK;
}

static enum kv_err settings_keep(struct standby *, const struct kv_keyspace *, const struct kv_keyspace *)
{
    return KV_OK;
}

static enum kv_err keyspace_change(struct standby *s, enum kv_op op, struct kv_slice name, struct kv_slice argument)
{
    struct archive_call c = {.op = op, .args = {name, argument}, .arg_count = 2};
    enum kv_err err = archive_call_run(s->replay.link, &c);
    archive_call_free(&c);
    return err;
}

static enum kv_err keyspace_create(struct standby *s, const struct kv_keyspace *source)
{
    struct kv_buf bytes = {};
    struct kv_keyspace wanted = restore_definition(source, 1);
    wanted.is_born_held = true;
    kv_keyspace_encode(&wanted, &bytes);
    enum kv_err err = keyspace_change(s, KV_OP_KSCREATE, wanted.name, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
    return err;
}

static enum kv_err keyspace_drop(struct standby *s, const struct kv_keyspace *present)
{
    return keyspace_change(s, KV_OP_KSDROP, present->name, kv_str("FORCE"));
}

static void process_main(void)
{
    struct process *p = world.current;
    p->run(p);
    archiver_close(&p->archiver);
    standby_close(&p->standby);
    p->is_running = false;
    p->start_ns = sim_now_ns(sim) + KV_MS(RESTART_MS);
}

static void process_start(struct process *p, struct site *s, void (*run)(struct process *p))
{
    static const struct archive_store store = {
        .create = object_create, .put = object_put, .get = object_get, .remove = object_remove, .list = objects_list};
    static const struct standby_ops ops = {.require_empty = keys_refuse,
                                           .create = keyspace_create,
                                           .drop = keyspace_drop,
                                           .configure = settings_keep,
                                           .load_scripts = nothing_to_do,
                                           .complete = nothing_to_do,
                                           .spread_role = nothing_to_do};
    if (p->stack == nullptr) p->stack = malloc(STACK_BYTES);
    ck_assert(p->stack != nullptr && !p->is_running);
    *p = (struct process){.site = s, .run = run, .stack = p->stack, .is_running = true};
    p->link = (struct archive_link){.client = s->client, .turn = turn, .store = &store, .context = p};
    p->archiver.link = p->standby.replay.link = p->standby.replay.loader.link = &p->link;
    p->standby.replay.loader.patience_ms = 20000;
    p->standby.ops = &ops;
    ck_assert_int_eq(getcontext(&p->context), 0);
    p->context.uc_stack = (stack_t){.ss_sp = p->stack, .ss_size = STACK_BYTES};
    p->context.uc_link = &world.scheduler;
    makecontext(&p->context, process_main, 0);
}

static void process_turn(struct process *p)
{
    if (!p->is_running) return;
    p->is_killed |= p->kill_ns != 0 && sim_now_ns(sim) >= p->kill_ns;
    world.current = p;
    ck_assert_int_eq(swapcontext(&world.scheduler, &p->context), 0);
}

static void archiver_main(struct process *p)
{
    p->archiver.new_id[0] = 1;
    if (world.objects.count == 0 && p->site != world.primary) return;
    p->err = archiver_open(&p->archiver);
    while (p->err == KV_OK && (p->err = archiver_round(&p->archiver)) == KV_OK) {
        if (p->archiver.has_proof) p->err = handover_offer(&p->archiver, &(struct handover_ops){});
        if (p->err == KV_OK && !p->archiver.has_more) p->err = archive_pause(&p->link, ARCHIVER_ROUND_MS);
    }
}

static void follower_main(struct process *p)
{
    p->standby.replaces |= p->site == &world.sites[1];
    if (p->site == &world.sites[1] && world.omits_users) p->standby.users = USERS_OMITTED;
    p->err = standby_open(&p->standby, STANDBY_BEGINS);
    if (p->standby.is_half_promoted) {
        standby_close(&p->standby);
        p->err = promotion_run(&p->standby, &(struct promotion){.kind = PROMOTION_SWITCHOVER});
        return;
    }
    while (p->err == KV_OK && (p->err = standby_step(&p->standby)) == KV_OK) p->err = archive_pause(&p->link, 250);
}

static void promotion_main(struct process *p)
{
    p->err = promotion_run(&p->standby, &p->promotion);
}

static void demotion_main(struct process *p)
{
    p->err = standby_demote(&p->link);
}

static void unfollow_main(struct process *p)
{
    ck_assert(archiver_retire(&p->link) == KV_OK && role_waive_archiver(&p->link) == KV_OK);
}

/* ---- clients ---- */

static void write_done(struct kv_call *call)
{
    struct errand *e = container_of(call, struct errand, call);
    e->is_open = false;
    e->due_ns = sim_now_ns(sim) + KV_MS(call->result.err == KV_OK ? draw(20) : 100);
    if (call->result.err != KV_OK) return;
    world.written_at[e->write] = e->site;
    e->site->written_ns = sim_now_ns(sim);
}

static struct kv_slice write_text(uint32_t write, char out[TEXT_BYTES])
{
    (void)snprintf(out, TEXT_BYTES, "write %u", write);
    return kv_str(out);
}

/* One transaction gives all accounts the same value, and adds a key that names the write. */
static void write_send(struct errand *e)
{
    ck_assert_uint_lt(world.write_count, WRITES_MAX);
    e->write = world.write_count++;
    for (size_t i = 0; i < 2 * ACCOUNTS + 2; i++)
        e->args[i] = i % 2 == 0 && i / 2 < ACCOUNTS ? kv_str(accounts[i / 2]) : write_text(e->write, e->text);
    static const uint8_t large[800 << 10];
    if (world.has_large_writes && e->write % 8 == 0) e->args[2 * ACCOUNTS + 1] = kv_slice(large, sizeof large);
    e->call = (struct kv_call){.op = KV_OP_MSET, .args = e->args, .arg_count = 2 * ACCOUNTS + 2, .done = write_done};
}

static void read_done(struct kv_call *call)
{
    struct errand *e = container_of(call, struct errand, call);
    struct kv_slice rest = call->result.value;
    struct resp_value first, v;
    e->is_open = false;
    e->due_ns = sim_now_ns(sim) + KV_MS(e->site == world.primary ? 200 : 0);
    if (call->result.err != KV_OK) return;
    ck_assert(resp_next(&rest, SIZE_MAX, &v) == KV_OK && resp_next(&rest, SIZE_MAX, &first) == KV_OK);
    for (uint32_t i = 1; i < ACCOUNTS; i++)
        ck_assert_msg(resp_next(&rest, SIZE_MAX, &v) == KV_OK && kv_slice_eq(v.text, first.text),
                      "a read has seen half of a transaction");
    e->site->read_count++;
}

static void read_send(struct errand *e)
{
    for (uint32_t i = 0; i < ACCOUNTS; i++) e->args[i] = kv_str(accounts[i]);
    e->call = (struct kv_call){.op = KV_OP_MGET, .args = e->args, .arg_count = ACCOUNTS, .done = read_done};
}

static void errand_turn(struct site *s, struct errand *e, void (*fill)(struct errand *e))
{
    if (e->is_open || world.is_quiet || sim_now_ns(sim) < e->due_ns) return;
    e->site = s;
    e->is_open = true;
    fill(e);
    kv_client_call(s->client, &e->call);
}

/* ---- the supervisor ---- */

static void world_turn(void)
{
    run_ms(TURN_MS);
    for (struct site *s = world.sites; s < world.sites + 2; s++) {
        if (!s->archiver.is_running && !world.is_quiet && sim_now_ns(sim) >= s->archiver.start_ns)
            process_start(&s->archiver, s, archiver_main);
        if (!s->follower.is_running && !world.is_quiet && sim_now_ns(sim) >= s->follower.start_ns)
            process_start(&s->follower, s, follower_main);
        process_turn(&s->archiver);
        process_turn(&s->follower);
        errand_turn(s, &s->writer, write_send);
        errand_turn(s, &s->reader, read_send);
    }
    process_turn(&world.command);
}

static void world_run(uint64_t ms)
{
    for (uint64_t end_ns = sim_now_ns(sim) + KV_MS(ms); sim_now_ns(sim) < end_ns;) world_turn();
}

#define WORLD_UNTIL(condition)                                                                                         \
    for (uint64_t end_ns = sim_now_ns(sim) + KV_SECONDS(120); !(condition); world_turn())                              \
        if (sim_now_ns(sim) >= end_ns) ck_abort_msg("never happened: %s", #condition);

static struct role role_of(const struct site *s)
{
    struct role role = {.state = ROLE_PRIMARY};
    const struct worker *w = cluster_worker(s->cluster, 1);
    if (w != nullptr) (void)archive_role_find(w, &role);
    return role;
}

static bool follows(const struct site *s)
{
    struct role role = role_of(s);
    return role.state == ROLE_FOLLOWING && role.is_whole && !role.is_claimed &&
           role.moment_ms + 3000 > env_wall_ms(sim_host_env(s->host));
}

/* ---- checks ---- */

static void exists_done(struct kv_call *call)
{
    struct errand *e = container_of(call, struct errand, call);
    struct kv_slice reply = call->result.value;
    struct resp_value count = {};
    e->is_open = false;
    e->write = call->result.err == KV_OK && resp_next(&reply, 0, &count) == KV_OK ? (uint32_t)count.number : UINT32_MAX;
}

/* Checks the writes before `end` that were acknowledged at `origin`, or anywhere if that is NULL. */
static void writes_check(struct site *s, const struct site *origin, uint32_t end)
{
    enum { BATCH = 256 };
    static char texts[BATCH][TEXT_BYTES];
    struct kv_slice keys[BATCH];
    for (uint32_t next = 0; next < end;) {
        uint32_t count = 0;
        for (; next < end && count < BATCH; next++) {
            if (world.written_at[next] == nullptr || (origin != nullptr && world.written_at[next] != origin)) continue;
            keys[count] = write_text(next, texts[count]);
            count++;
        }
        if (count == 0) break;
        struct errand e = {.is_open = true};
        e.call = (struct kv_call){.op = KV_OP_EXISTS, .args = keys, .arg_count = count, .done = exists_done};
        kv_client_call(s->client, &e.call);
        WORLD_UNTIL(!e.is_open)
        ck_assert_msg(e.write == count, "a site has %u of %u acknowledged writes", e.write, count);
    }
}

static void writes_give_up(const struct site *origin, uint32_t first)
{
    for (uint32_t i = first; i < world.write_count; i++)
        if (world.written_at[i] == origin) world.written_at[i] = nullptr;
}

static void access_edit(struct site *s, const char *verb, const char *first, const char *second)
{
    struct errand e = {.is_open = true, .args = {kv_str(verb), kv_str(first), kv_str(second != nullptr ? second : "")}};
    e.call = (struct kv_call){
        .op = KV_OP_ACCESSEDIT, .args = e.args, .arg_count = second != nullptr ? 3 : 2, .done = exists_done};
    kv_client_call(s->client, &e.call);
    WORLD_UNTIL(!e.is_open)
    ck_assert_msg(e.call.result.err == KV_OK, "%s %s: %s", verb, first, e.call.result.text);
}

static const char *user_name(uint32_t number, char out[TEXT_BYTES])
{
    (void)snprintf(out, TEXT_BYTES, "user%u", number);
    return out;
}

/* Each user comes with a setting of its name. This adds one, and removes the oldest if the site has two already. */
static void users_change(struct site *s)
{
    char name[TEXT_BYTES];
    if (__builtin_popcountll(s->users) >= 2) {
        access_edit(s, "remove", user_name((uint32_t)__builtin_ctzll(s->users), name), nullptr);
        access_edit(s, "setting", name, ACCESS_UNSET);
        s->users &= s->users - 1;
    }
    ck_assert_uint_lt(world.user_count, 64);
    access_edit(s, "add", user_name(world.user_count, name), ACCESS_NO_LOGIN);
    access_edit(s, "setting", name, "yes");
    s->users |= UINT64_C(1) << world.user_count++;
}

/* (5). Only a drill gives a user a password, which would close the cluster to anonymous clients. */
static bool has_its_users(const struct site *s)
{
    const struct access_table *t = access_table_of(cluster_worker(s->cluster, 1));
    char name[TEXT_BYTES];
    for (uint32_t i = 0; i < world.user_count; i++) {
        bool is_wanted = (s->users >> i & 1) != 0;
        if ((access_table_find(t, ACCESS_ROW_USER, user_name(i, name), nullptr) != nullptr) != is_wanted ||
            (access_table_find(t, ACCESS_ROW_SETTING, name, nullptr) != nullptr) != is_wanted)
            return false;
    }
    return access_table_find(t, ACCESS_ROW_CLOSED, nullptr, nullptr) == nullptr;
}

struct search {
    enum finding_check check;
    bool is_found;
};

static void finding_note(void *context, const struct finding *f)
{
    struct search *search = context;
    search->is_found |= f->check == search->check;
}

static bool has_finding(const struct site *s, enum finding_check check)
{
    const struct worker *w = cluster_worker(s->cluster, 1);
    struct search search = {.check = check};
    findings_of_archive(&(struct examination){
        .w = w, .status = &(struct node_status){.config = w->config}, .found = finding_note, .context = &search});
    return search.is_found;
}

/* (2). Waits until one site takes writes and the other follows it. */
static void primary_check(void)
{
    uint64_t since_ns = sim_now_ns(sim);
    WORLD_UNTIL(world.primary->written_ns > since_ns && follows(other(world.primary)))
    writes_check(world.primary, nullptr, world.write_count);
    users_change(world.primary);
    if (!world.omits_users) other(world.primary)->users = world.primary->users;
    WORLD_UNTIL(has_its_users(world.sites) && has_its_users(world.sites + 1))
    for (struct site *s = world.sites; s < world.sites + 2; s++)
        ck_assert(!has_finding(s, FINDING_NO_PRIMARY) && !has_finding(s, FINDING_ARCHIVE_LOST));
}

/* ---- the operator's steps ---- */

/* The command is killed after that time, unless it is 0. */
static enum kv_err promote(struct site *s, enum promotion_kind kind, uint64_t kill_ms)
{
    struct process *p = &world.command;
    process_start(p, s, promotion_main);
    p->promotion = (struct promotion){.kind = kind, .wait_ms = 25000};
    if (kill_ms != 0) p->kill_ns = sim_now_ns(sim) + KV_MS(kill_ms);
    WORLD_UNTIL(!p->is_running)
    return p->err;
}

static void promote_twice(struct site *s, enum promotion_kind kind)
{
    (void)promote(s, kind, 1 + draw(400));
    for (uint32_t i = 0; i < 2; i++) ck_assert_msg(promote(s, kind, 0) == KV_OK, "%s", world.command.link.why);
    ck_assert(world.command.promotion.was_primary);
}

static enum kv_err demote(struct site *s)
{
    process_start(&world.command, s, demotion_main);
    WORLD_UNTIL(!world.command.is_running)
    return world.command.err;
}

static void kill_soon(struct process *p, uint64_t within_ms)
{
    p->kill_ns = sim_now_ns(sim) + KV_MS(1 + draw(within_ms));
}

/* Either process may be killed, and the operator then tries again. */
static void switch_over(bool has_kills)
{
    struct site *old = world.primary, *next = other(old);
    enum kv_err err = KV_CLOSED;
    if (has_kills && draw(2) == 0) kill_soon(&old->archiver, 4000);
    if (has_kills) err = promote(next, PROMOTION_SWITCHOVER, draw(2) * (1 + draw(4000)));
    if (has_kills) world_run(draw(2) * draw(20000));
    for (uint32_t tries = 0; err != KV_OK && tries < 3; tries++) err = promote(next, PROMOTION_SWITCHOVER, 0);
    ck_assert_msg(err == KV_OK, "%s", world.command.link.why);
    world.primary = next;
    ck_assert_int_eq(promote(next, PROMOTION_SWITCHOVER, 0), KV_OK);
}

/* (6). The command is killed or loses a reply, and the operator does nothing more. */
static void switchover_abandon(bool loses_reply)
{
    struct site *old = world.primary, *next = other(old);
    struct process *p = &world.command;
    world.loses_replies = loses_reply;
    process_start(p, next, promotion_main);
    p->promotion = (struct promotion){.kind = PROMOTION_SWITCHOVER};
    WORLD_UNTIL(role_of(next).is_taking_over)
    if (!loses_reply) kill_soon(p, 60);
    WORLD_UNTIL(!p->is_running)
    world.loses_replies = false;
    world_run(FINDING_GRACE_MS + 500);
    uint64_t since_ns = sim_now_ns(sim);
    ck_assert(role_of(old).state == ROLE_PRIMARY || role_of(next).state == ROLE_PRIMARY ||
              has_finding(old, FINDING_NO_PRIMARY) || has_finding(next, FINDING_NO_PRIMARY));
    WORLD_UNTIL(old->written_ns > since_ns || next->written_ns > since_ns)
    if (next->written_ns > since_ns) world.primary = next;
}

static void archiver_stop(struct site *s)
{
    s->archiver.is_killed = true;
    WORLD_UNTIL(!s->archiver.is_running)
    s->archiver.start_ns = UINT64_MAX;
}

/* Lets the processes of a site reach the other site's node, or not. */
static void sites_connect(const struct site *s, bool is_connected)
{
    (is_connected ? sim_link_open : sim_link_block)(sim, s->host, cluster_host(other(s)->cluster, 1));
}

enum hindrance { SITES_APART, ARCHIVER_DEAD, ARCHIVE_FULL, ARCHIVE_LOST, HINDRANCE_COUNT };

static void promote_by_force(enum hindrance hindrance)
{
    struct site *old = world.primary, *next = other(old);
    uint32_t archived = world.write_count;
    world_run(2500);
    sites_connect(next, hindrance != SITES_APART);
    if (hindrance == ARCHIVER_DEAD) archiver_stop(old);
    world.is_archive_full = hindrance == ARCHIVE_FULL;
    world.is_archive_lost = hindrance == ARCHIVE_LOST;
    ck_assert_int_eq(promote(next, PROMOTION_PLAIN, 0), KV_CONDITION);
    promote_twice(next, PROMOTION_FORCED);
    world.primary = next;
    if (hindrance == SITES_APART) {
        ck_assert_int_eq(world.command.promotion.primary, PRIMARY_UNREACHABLE);
        WORLD_UNTIL(role_of(old).state == ROLE_FENCED)
        world_run(2000);
    }
    sites_connect(next, true);
    uint64_t fenced_ns = old->written_ns;
    world_run(3000);
    ck_assert_msg(old->written_ns == fenced_ns, "a superseded primary takes writes");
    writes_check(old, old, world.write_count);
    world.is_archive_full = world.is_archive_lost = false;
    old->archiver.start_ns = 0;
    ck_assert_int_eq(promote(next, PROMOTION_FORCED, 0), KV_OK); /* It marks the archive if it could not before. */
    ck_assert_int_eq(promote(old, PROMOTION_PLAIN, 0), KV_CONDITION);
    writes_give_up(old, archived);
    ck_assert_int_eq(demote(old), KV_OK);
}

static void drill(void)
{
    struct site *s = other(world.primary);
    uint32_t first = world.write_count;
    promote_twice(s, PROMOTION_DRILL);
    world_run(3000);
    writes_check(s, s, world.write_count);
    uint64_t users = s->users;
    char name[TEXT_BYTES];
    users_change(s);
    access_edit(s, "password", user_name(world.user_count - 1, name), "$argon2id$");
    s->users = users;
    ck_assert_int_eq(promote(s, PROMOTION_PLAIN, 0), KV_CONDITION);
    ck_assert_ptr_null(strstr(world.command.link.why, "--force"));
    ck_assert(role_of(world.primary).state == ROLE_PRIMARY && world.primary->archiver.is_running);
    ck_assert_int_eq(demote(s), KV_OK);
    WORLD_UNTIL(follows(s))
    writes_give_up(s, first > 0 ? first - 1 : 0);
}

/* (7). The supervisor restarts the archiver while its destination is not mounted. */
static void archive_unmount(void)
{
    struct site *s = world.primary;
    archiver_stop(s);
    struct archive_objects mounted = world.objects;
    world.objects = (struct archive_objects){};
    world_run(TIMELINE_SILENCE_MS / 20);
    s->archiver.start_ns = 0;
    WORLD_UNTIL(has_finding(s, FINDING_ARCHIVE_LOST))
    archiver_stop(s);
    ck_assert_uint_eq(world.objects.count, 0);
    world.objects = mounted;
    s->archiver.start_ns = 0;
    WORLD_UNTIL(!has_finding(s, FINDING_ARCHIVE_LOST))
}

static void mistakes_make(void)
{
    ck_assert_int_eq(promote(other(world.primary), PROMOTION_PLAIN, 0), KV_CONDITION);
    ck_assert_int_eq(demote(world.primary), KV_CONDITION);
    for (enum promotion_kind kind = PROMOTION_PLAIN; kind <= PROMOTION_SWITCHOVER; kind++)
        ck_assert(promote(world.primary, kind, 0) == KV_CONDITION || world.command.promotion.was_primary);
}

static void processes_kill(void)
{
    struct site *s = other(world.primary);
    for (uint32_t i = 0; i < 4; i++) {
        kill_soon(draw(4) == 0 ? &world.primary->archiver : &s->follower, 1000);
        world_run(1500);
    }
    cluster_crash(s->cluster, 1, SIM_KILL);
    ck_assert(cluster_start(s->cluster, 1));
    world_run(3000);
}

/* ---- tests ---- */

static void site_tune(void *context, struct config *c)
{
    if (context == &world.sites[1]) c->cluster_id[0] = 'f';
}

static void site_start(struct site *s, uint32_t number, uint64_t seed)
{
    s->host = sim_host_add(sim, number == 0 ? "10.9.0.1" : "10.9.0.2");
    struct kv_client_options o = {.env = sim_host_env(s->host), .seed_count = 1};
    s->cluster = cluster_create(&(struct cluster_options){.sim = sim,
                                                          .site = number,
                                                          .nodes = 1,
                                                          .partitions = 2 + (uint32_t)draw(3),
                                                          .seed = 2 * seed + number,
                                                          .tune = site_tune,
                                                          .context = s,
                                                          .sync_min_ns = KV_MS(1),
                                                          .sync_max_ns = KV_MS(4)});
    ck_assert(s->cluster != nullptr && cluster_start(s->cluster, 1));
    (void)snprintf(o.seeds[0].host, sizeof o.seeds[0].host, "10.%u.0.1", number);
    o.seeds[0].port = CLUSTER_NATIVE_PORT;
    cluster_client_identity(s->cluster, &o.identity);
    ck_assert_int_eq(kv_client_create(&o, &s->client), KV_OK);
}

static void world_begin(uint64_t seed)
{
    memset(&world, 0, sizeof world);
    world.random = seed;
    ck_assert_int_ge(sodium_init(), 0);
    sim = sim_create(&(struct sim_options){
        .seed = seed + 1, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = 100000, .delay_max_ns = KV_MS(3)}});
    for (uint32_t i = 0; i < 2; i++) site_start(&world.sites[i], i, seed);
    world.primary = world.sites;
    world.sites[1].writer.due_ns = UINT64_MAX;
    world.omits_users = seed % 3 == 2;
    run_ms(2000);
    if (world.omits_users) users_change(&world.sites[1]);
    primary_check();
    world.sites[1].writer.due_ns = 0;
}

static void client_closed(void *context)
{
    ((struct site *)context)->client = nullptr;
}

static void processes_end(void)
{
    world.is_quiet = true;
    for (struct site *s = world.sites; s < world.sites + 2; s++) {
        s->archiver.is_killed = s->follower.is_killed = true;
        WORLD_UNTIL(!s->archiver.is_running && !s->follower.is_running && !s->writer.is_open && !s->reader.is_open)
    }
}

static void world_end(void)
{
    processes_end();
    for (struct site *s = world.sites; s < world.sites + 2; s++) {
        ck_assert_uint_gt(s->read_count, 0);
        kv_client_close(s->client, client_closed, s);
        RUN_UNTIL(s->client == nullptr)
        cluster_destroy(s->cluster);
        free(s->archiver.stack);
        free(s->follower.stack);
    }
    free(world.command.stack);
    archive_objects_free(&world.objects);
    sim_destroy(sim);
}

enum step { SWITCH, SWITCH_WITH_KILLS, FORCE, DRILL, MISTAKES, KILLS, ABANDON, LOST_REPLY, UNMOUNT, STEP_COUNT };

static void step(enum step which)
{
    switch (which) {
    case SWITCH: switch_over(false); break;
    case SWITCH_WITH_KILLS: switch_over(true); break;
    case FORCE: promote_by_force((enum hindrance)draw(HINDRANCE_COUNT)); break;
    case DRILL: drill(); break;
    case MISTAKES: mistakes_make(); break;
    case ABANDON: switchover_abandon(false); break;
    case LOST_REPLY: switchover_abandon(true); break;
    case UNMOUNT: archive_unmount(); break;
    case KILLS:
    case STEP_COUNT: processes_kill(); break;
    }
    primary_check();
}

/* The first seeds begin with each step in turn. */
START_TEST(no_mistake_costs_an_acknowledged_write)
{
    world_begin((uint64_t)_i);
    step((enum step)(_i % STEP_COUNT));
    for (int i = 0; i < unit_sized(1, 5); i++) step((enum step)draw(STEP_COUNT));
    world_end();
}
END_TEST

START_TEST(a_promotion_leaves_no_second_primary)
{
    world_begin((uint64_t)_i);
    promote_by_force((enum hindrance)_i);
    primary_check();
    world_end();
}
END_TEST

START_TEST(no_users_holds_through_a_drill_and_a_switchover)
{
    world_begin(2);
    ck_assert(world.omits_users);
    step(DRILL);
    step(SWITCH);
    world_end();
}
END_TEST

/* The follower of another archive has --force. */
START_TEST(a_follower_refuses_an_archived_cluster)
{
    world_begin(1);
    struct site *s = world.primary;
    processes_end();
    struct archive_objects own = world.objects;
    world.objects = (struct archive_objects){};
    ck_assert_int_eq(promote(other(s), PROMOTION_DRILL, 0), KV_OK);
    world.primary = other(s);
    process_start(&other(s)->archiver, other(s), archiver_main);
    world_run(4000);
    process_start(&s->follower, s, follower_main);
    s->follower.standby.replaces = true;
    WORLD_UNTIL(!s->follower.is_running)
    ck_assert_ptr_nonnull(strstr(s->follower.link.why, "the cluster is archived"));
    writes_check(s, nullptr, world.write_count);
    archive_objects_free(&own);
    world_end();
}
END_TEST

/* A reader of the archive has the key that may ask, and an attempt to fence with that key must fail. */
static void reader_main(struct process *p)
{
    struct pairing pairing = {};
    enum primary_state state;
    p->link.is_bound = true;
    ck_assert(pairing_open(&p->link, &pairing) == KV_OK && pairing_is_accepted(&pairing));
    uint8_t *secret = pairing.bytes.data;
    for (uint32_t i = 0; i < world.objects.count; i++) {
        struct kv_slice object = kv_buf_slice(&world.objects.at[i].bytes);
        ck_assert_ptr_null(memmem(object.data, object.size, secret, CHANNEL_KEY_BYTES));
    }
    struct kv_feed_input in = {.rest = kv_slice(secret + CHANNEL_KEY_BYTES, pairing.bytes.size - CHANNEL_KEY_BYTES)};
    (void)kv_feed_get_bytes(&in, SIZE_MAX);
    memcpy(secret, kv_feed_get_bytes(&in, SIZE_MAX).data, CHANNEL_KEY_BYTES);
    ck_assert(pairing_fence(&p->link, &pairing, &state) == KV_OK && state == PRIMARY_RUNS);
    pairing_close(&pairing);
}

/* After two switchovers, the standby has been archived itself. */
START_TEST(a_reader_of_the_archive_cannot_fence)
{
    world_begin(1);
    step(SWITCH);
    step(SWITCH);
    process_start(&world.command, other(world.primary), reader_main);
    WORLD_UNTIL(!world.command.is_running)
    primary_check();
    world_end();
}
END_TEST

START_TEST(a_large_moment_shows_whole)
{
    world_begin((uint64_t)_i);
    world.has_large_writes = true;
    world_run(3000);
    world.has_large_writes = false;
    step(SWITCH);
    world_end();
}
END_TEST

/* The follower is killed soon after it has staged a moment, and then the primary and the archive are lost. */
START_TEST(a_promotion_needs_no_archive)
{
    world_begin((uint64_t)_i);
    struct site *s = &world.sites[1];
    uint32_t archived = world.write_count;
    world_run(2500);
    WORLD_UNTIL(role_of(s).piece_count > 0)
    world_run(draw(30));
    processes_end();
    world.is_archive_lost = true;
    ck_assert_int_eq(promote(s, PROMOTION_PLAIN, 0), KV_CONDITION);
    promote_twice(s, PROMOTION_FORCED);
    writes_check(s, nullptr, archived);
    uint32_t reads = s->read_count;
    read_send(&s->reader);
    kv_client_call(s->client, &s->reader.call);
    WORLD_UNTIL(s->read_count > reads)
    world.is_quiet = false;
    WORLD_UNTIL(s->written_ns != 0)
    world_end();
}
END_TEST

/* The standby's command stalls from the offer until the primary has withdrawn it. */
START_TEST(a_withdrawn_offer_cannot_be_accepted)
{
    struct site *old = world.sites;
    struct process stalled = {};
    world_begin(1);
    process_start(&stalled, other(old), promotion_main);
    stalled.promotion.kind = PROMOTION_SWITCHOVER;
    WORLD_UNTIL((process_turn(&stalled), role_of(old).state == ROLE_YIELDING))
    world_run(3000);
    old->archiver.is_killed = true;
    WORLD_UNTIL((process_turn(&stalled), role_of(other(old)).is_paired))
    WORLD_UNTIL(role_of(old).state == ROLE_PRIMARY)
    old->archiver.is_killed = true;
    WORLD_UNTIL((old->archiver.start_ns = UINT64_MAX, process_turn(&stalled), !stalled.is_running))
    ck_assert_int_eq(stalled.err, KV_CONFLICT);
    old->archiver.start_ns = 0;
    free(stalled.stack);
    primary_check();
    world_end();
}
END_TEST

/* The operator abandons a switchover, and promotes by force. The primary yields when it is asked, but has resumed by
 * the time that the promotion marks the archive. */
START_TEST(a_forced_promotion_fences_a_primary_that_yields)
{
    struct site *old = world.sites, *next = other(old);
    struct process stalled = {};
    world_begin(1);
    process_start(&world.command, next, promotion_main);
    world.command.promotion.kind = PROMOTION_SWITCHOVER;
    WORLD_UNTIL(role_of(old).state == ROLE_YIELDING)
    world.command.is_killed = true;
    WORLD_UNTIL(!world.command.is_running)
    process_start(&stalled, next, promotion_main);
    stalled.promotion.kind = PROMOTION_FORCED;
    WORLD_UNTIL((process_turn(&stalled), stalled.promotion.primary == PRIMARY_YIELDS))
    WORLD_UNTIL(role_of(old).state == ROLE_PRIMARY)
    archiver_stop(old);
    WORLD_UNTIL((process_turn(&stalled), !stalled.is_running))
    ck_assert_msg(stalled.err == KV_OK, "%s", stalled.link.why);
    ck_assert_int_eq(role_of(old).state, ROLE_FENCED);
    free(stalled.stack);
    world_end();
}
END_TEST

static void empty_restore_main(struct process *p)
{
    struct staging s = {.link = &p->link};
    ck_assert_int_eq(staging_begin(&s, &(struct restore_part){.name = kv_str("default")}, 1, 0), KV_OK);
    ck_assert(staging_commit(&s) == KV_OK && staging_await(&s) == KV_OK);
    staging_close(&s);
}

static void first_restore_find_main(struct process *p)
{
    struct kv_arena arena = {};
    struct restore_list list;
    ck_assert_int_eq(restores_read(&p->link, &arena, &list), KV_OK);
    p->err = restore_list_find(&list, 1) != nullptr ? KV_OK : KV_NOT_FOUND;
    kv_arena_free(&arena);
}

/* Its undo would replace the keys of production by those of the drill, after the next switchover. */
START_TEST(a_restore_of_a_drill_ends_with_it)
{
    struct site *s = world.sites + 1;
    world_begin(1);
    ck_assert_int_eq(promote(s, PROMOTION_DRILL, 0), KV_OK);
    process_start(&world.command, s, empty_restore_main);
    WORLD_UNTIL(!world.command.is_running)
    for (uint32_t has_ended = 0; has_ended < 2; has_ended++) {
        if (has_ended) ck_assert_int_eq(demote(s), KV_OK);
        process_start(&world.command, s, first_restore_find_main);
        WORLD_UNTIL(!world.command.is_running)
        ck_assert_int_eq(world.command.err, has_ended ? KV_NOT_FOUND : KV_OK);
    }
    world_end();
}
END_TEST

/* A switchover has taken the archive, and stalls. The operator gives up on it, and promotes the old site by force. */
START_TEST(a_promotion_that_was_overtaken_takes_no_writes)
{
    struct site *old = world.sites, *next = other(old);
    struct process stalled = {};
    world_begin(1);
    process_start(&stalled, next, promotion_main);
    stalled.promotion.kind = PROMOTION_SWITCHOVER;
    WORLD_UNTIL((process_turn(&stalled), stalled.promotion.timeline != 0))
    WORLD_UNTIL(role_of(old).state != ROLE_YIELDING)
    /* The old site's follower starts just now, and may change the role under the first attempt. */
    if (promote(old, PROMOTION_FORCED, 0) != KV_OK)
        ck_assert_ptr_nonnull(strstr(world.command.link.why, "next: run this again"));
    ck_assert_msg(promote(old, PROMOTION_FORCED, 0) == KV_OK, "%s", world.command.link.why);
    WORLD_UNTIL((process_turn(&stalled), !stalled.is_running))
    ck_assert_int_ne(stalled.err, KV_OK);
    ck_assert_int_eq(role_of(old).state, ROLE_PRIMARY);
    ck_assert(role_of(next).state != ROLE_PRIMARY && role_of(next).state != ROLE_RELEASING);
    free(stalled.stack);
    world_end();
}
END_TEST

/* A full archive stops growing although the primary runs, out of reach. */
START_TEST(a_full_archive_gives_no_second_primary)
{
    world_begin(1);
    struct site *next = other(world.primary);
    world.is_archive_full = true;
    sites_connect(next, false);
    ck_assert_int_eq(promote(next, PROMOTION_PLAIN, 0), KV_CONDITION);
    world.is_archive_full = false;
    primary_check();
    ck_assert_uint_eq(next->written_ns, 0);
    world_end();
}
END_TEST

/* The first promotion does not find the archive, as when the operator mistypes its place, nor the primary. */
START_TEST(a_repeated_promotion_fences_the_old_primary)
{
    world_begin(1);
    struct site *old = world.primary, *next = other(old);
    const struct promotion *result = &world.command.promotion;
    world.is_archive_lost = true;
    sites_connect(next, false);
    ck_assert_int_eq(promote(next, PROMOTION_FORCED, 0), KV_OK);
    world.is_archive_lost = false;
    ck_assert_int_eq(promote(next, PROMOTION_PLAIN, 0), KV_OK);
    ck_assert_str_ne(result->unmarked, "");
    ck_assert_int_eq(role_of(old).state, ROLE_PRIMARY);
    ck_assert_int_eq(promote(next, PROMOTION_FORCED, 0), KV_OK);
    ck_assert_str_eq(result->unmarked, "");
    WORLD_UNTIL(role_of(old).state == ROLE_FENCED)
    world.primary = next;
    ck_assert_int_eq(demote(old), KV_OK);
    WORLD_UNTIL(follows(old))
    writes_give_up(old, 0);
    primary_check();
    world_end();
}
END_TEST

/* The command must not wait until its time is up for an answer that the killed archiver owed it. */
START_TEST(a_restarted_archiver_answers_a_switchover)
{
    world_begin(1);
    struct site *old = world.primary;
    process_start(&world.command, other(old), promotion_main);
    world.command.promotion = (struct promotion){.kind = PROMOTION_SWITCHOVER};
    WORLD_UNTIL(role_of(old).state == ROLE_YIELDING)
    old->archiver.is_killed = true;
    WORLD_UNTIL(!world.command.is_running)
    ck_assert_int_eq(world.command.err, KV_CONDITION);
    step(SWITCH);
    world_end();
}
END_TEST

/* (7). The promoted cluster has never run an archiver. In the second run its promotion did not find the archive. */
START_TEST(a_promoted_cluster_begins_no_archive_by_itself)
{
    world_begin(1);
    struct site *next = other(world.primary);
    processes_end();
    world.is_archive_lost = _i == 1;
    ck_assert_int_eq(promote(next, PROMOTION_FORCED, 0), KV_OK);
    world.is_archive_lost = false;
    world.primary = next;
    struct archive_objects mounted = world.objects;
    world.objects = (struct archive_objects){};
    for (uint32_t i = 0; i < 2; i++) {
        process_start(&next->archiver, next, archiver_main);
        WORLD_UNTIL(!next->archiver.is_running || world.objects.count > 0)
        ck_assert(world.objects.count == 0 && next->archiver.err == KV_NOT_FOUND);
        ck_assert(has_finding(next, FINDING_ARCHIVE_LOST));
    }
    if (_i == 0) {
        world.objects = mounted;
    } else {
        archive_objects_free(&mounted);
        process_start(&world.command, next, unfollow_main);
        WORLD_UNTIL(!world.command.is_running)
    }
    process_start(&next->archiver, next, archiver_main);
    world_run(3000);
    ck_assert(next->archiver.is_running && world.objects.count > 0 && !has_finding(next, FINDING_ARCHIVE_LOST));
    world_end();
}
END_TEST

/* (6). The command and the follower die once the standby has accepted, so only the old site's processes run. */
START_TEST(the_old_site_reports_an_unfinished_switchover)
{
    world_begin(1);
    struct site *old = world.primary, *next = other(old);
    struct process stalled = {};
    process_start(&stalled, next, promotion_main);
    stalled.promotion.kind = PROMOTION_SWITCHOVER;
    WORLD_UNTIL((process_turn(&stalled), role_of(next).state == ROLE_SETTLING))
    next->follower.is_killed = stalled.is_killed = true;
    WORLD_UNTIL((process_turn(&stalled), !stalled.is_running && !next->follower.is_running))
    next->follower.start_ns = UINT64_MAX;
    WORLD_UNTIL(role_of(old).state == ROLE_DEMOTED)
    world_run(ROLE_SILENCE_MS);
    ck_assert(has_finding(old, FINDING_NO_PRIMARY));
    archiver_stop(next);
    ck_assert_int_eq(promote(next, PROMOTION_SWITCHOVER, 0), KV_OK);
    WORLD_UNTIL(!has_finding(old, FINDING_NO_PRIMARY))
    next->follower.start_ns = next->archiver.start_ns = 0;
    world.primary = next;
    free(stalled.stack);
    primary_check();
    world_end();
}
END_TEST

static uint32_t keyspace_count(const struct site *s)
{
    uint32_t count;
    uint64_t version;
    (void)keyspaces_all(cluster_worker(s->cluster, 1), &count, &version);
    return count;
}

static uint32_t version_epoch_of(const struct site *s)
{
    const struct worker *w = cluster_worker(s->cluster, 1);
    struct kv_key key;
    kv_key_start(KV_KEY_HASH, keyspaces_default(w)->id, &key);
    return descriptor_version_epoch(&worker_group(w, map_find(w, kv_key_slice(&key))->id)->descriptor);
}

/* (8). The new primary is lost while the old one loads its base, and mostly the archive is lost with it. */
START_TEST(a_standby_that_reloads_can_be_promoted)
{
    world_begin((uint64_t)_i);
    struct site *old = world.primary, *next = other(old);
    world_run(1000);
    ck_assert_int_eq(promote(next, PROMOTION_SWITCHOVER, 0), KV_OK);
    WORLD_UNTIL(role_of(old).state == ROLE_DEMOTED)
    old->follower.start_ns = UINT64_MAX;
    uint32_t archived = world.write_count;
    world_run(4000);
    old->follower.start_ns = 0;
    WORLD_UNTIL(role_of(old).pair_count > 0)
    if (_i % 4 == 3) WORLD_UNTIL(role_of(old).is_whole)
    if (_i % 2 == 1) world_run(draw(_i % 4 == 3 ? 10 : 60));
    processes_end();
    world.is_archive_lost = _i % 4 != 2;
    promote_twice(old, PROMOTION_FORCED);
    writes_check(old, world.is_archive_lost ? old : nullptr, archived);
    uint64_t since_ns = sim_now_ns(sim);
    world.is_quiet = false;
    WORLD_UNTIL(old->written_ns > since_ns)
    ck_assert_uint_eq(keyspace_count(old), 1);
    ck_assert_uint_gt(version_epoch_of(old), version_epoch_of(next));
    world_end();
}
END_TEST

/* ---- a restore at the primary ---- */

static const char *const restored_keys[] = {"r1", "r2", "r3", "r4", "r5", "r6", "r7", "r8"};
enum { RESTORED_KEYS = sizeof restored_keys / sizeof *restored_keys };

static bool turn_world(void *)
{
    world_turn();
    return true;
}

/* Commits a restore of `default` at the primary, and returns its id. */
static uint32_t restore_commit(struct archive_link *link)
{
    struct staging s = {.link = link};
    struct kv_keyspace target, source;
    cluster = world.primary->cluster;
    const struct worker *w = cluster_worker(cluster, 1);
    ck_assert(kv_keyspace_copy(keyspaces_default(w), &s.arena, &target));
    ck_assert_int_eq(staging_begin(&s, &(struct restore_part){.name = target.name}, 1, 0), KV_OK);
    ck_assert_msg(staging_create(&s, &target, &source) == KV_OK, "%s", link->why);
    WORLD_UNTIL(keyspaces_find(w, source.id) != nullptr)
    defaults = (struct kv_request){.keyspace = source.id};
    for (uint32_t i = 0; i < RESTORED_KEYS; i++)
        ck_assert_str_eq(ask_args(1, KV_OP_SET, (struct kv_slice[]){kv_str(restored_keys[i]), kv_str("1")}, 2),
                         "+OK\r\n");
    ck_assert_int_eq(staging_add(&s, &(struct staging_order){.target = &target, .source = source.id}), KV_OK);
    w->swap->due_ns = UINT64_MAX;
    ck_assert_int_eq(staging_commit(&s), KV_OK);
    uint32_t id = s.record.id;
    staging_close(&s);
    return id;
}

static enum restore_phase restore_phase(void)
{
    struct kv_key key;
    struct kv_slice row;
    struct value v;
    struct kv_arena arena = {};
    struct restore_list list;
    archive_note_key(EXEC_ROW_RESTORES, &key);
    ck_assert(store_get(cluster_worker(cluster, 1)->store, STORE_DATA, kv_key_slice(&key), kv_str(""), &row) == KV_OK &&
              value_read(kv_key_slice(&key), row, &v) == KV_OK &&
              restore_list_decode(v.payload, &arena, &list) == KV_OK);
    enum restore_phase phase = list.records[list.count - 1].phase;
    kv_arena_free(&arena);
    return phase;
}

/* Lets the swap reach that phase and go on for a few more requests, and then stops it. Returns its phase. */
static enum restore_phase swap_run_to(enum restore_phase phase)
{
    struct swap *swap = cluster_worker(cluster, 1)->swap;
    swap->due_ns = 0;
    RUN_UNTIL(restore_phase() == phase || restore_phase() == RESTORE_ENDED)
    run_ms(draw(3));
    swap->is_running = true; /* The coordinator then does nothing for the swap. */
    run_ms(100);
    return restore_phase();
}

/* UINT32_MAX: the site refuses the read. */
static uint32_t restored_count(struct site *s)
{
    struct kv_slice keys[RESTORED_KEYS];
    struct errand e = {.is_open = true};
    for (uint32_t i = 0; i < RESTORED_KEYS; i++) keys[i] = kv_str(restored_keys[i]);
    e.call = (struct kv_call){.op = KV_OP_EXISTS, .args = keys, .arg_count = RESTORED_KEYS, .done = exists_done};
    kv_client_call(s->client, &e.call);
    WORLD_UNTIL(!e.is_open)
    return e.write;
}

/* The primary is lost in each phase of a swap: with the archive intact, with the archive lost too, and while the swap
 * turns back. The promoted keyspace has all its keys from before the swap, or all restored ones if that was decided. */
START_TEST(a_promotion_in_a_swap_gives_a_whole_keyspace)
{
    static const enum restore_phase phases[] = {RESTORE_PREPARING, RESTORE_RETIRING, RESTORE_OPENING, RESTORE_ENDED};
    world_begin((uint64_t)_i);
    struct site *old = world.primary, *next = other(old);
    struct archive_link link = {.client = old->client, .turn = turn_world};
    bool loses_archive = _i % 3 == 1, cancels = _i % 3 == 2;
    world_run(1000);
    uint32_t id = restore_commit(&link);
    enum restore_phase phase = swap_run_to(phases[_i % 4]);
    if (cancels && phase > RESTORE_ENDED) {
        struct kv_arena arena = {};
        struct restore_record r;
        ck_assert_int_eq(restore_call(&link, "CANCEL", &(struct restore_record){.id = id}, &arena, &r), KV_OK);
        kv_arena_free(&arena);
    }
    uint32_t archived = world.write_count;
    world_run(3000);
    processes_end();
    world.is_archive_lost = loses_archive;
    promote_twice(next, PROMOTION_FORCED);
    bool is_restored = phase == RESTORE_OPENING || phase == RESTORE_ENDED;
    ck_assert_uint_eq(restored_count(next), is_restored ? RESTORED_KEYS : 0);
    if (!is_restored) writes_check(next, nullptr, archived);
    world.is_quiet = false;
    WORLD_UNTIL(next->written_ns != 0)
    ck_assert_uint_eq(keyspace_count(next), 1); /* The mirrors of hidden keyspaces are gone. */
    kv_buf_free(&last.text);
    world_end();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("careless sites");
    TCase *c = tcase_create("roles");
    tcase_set_timeout(c, 240);
    tcase_add_loop_test(c, no_mistake_costs_an_acknowledged_write, 0, unit_sized(STEP_COUNT, 2 * STEP_COUNT));
    tcase_add_loop_test(c, a_promotion_needs_no_archive, 0, unit_sized(3, 9));
    tcase_add_loop_test(c, a_large_moment_shows_whole, 0, unit_sized(1, 3));
    tcase_add_loop_test(c, a_promotion_leaves_no_second_primary, 0, HINDRANCE_COUNT);
    tcase_add_test(c, no_users_holds_through_a_drill_and_a_switchover);
    tcase_add_test(c, a_follower_refuses_an_archived_cluster);
    tcase_add_test(c, a_reader_of_the_archive_cannot_fence);
    tcase_add_test(c, a_withdrawn_offer_cannot_be_accepted);
    tcase_add_test(c, a_forced_promotion_fences_a_primary_that_yields);
    tcase_add_test(c, a_restore_of_a_drill_ends_with_it);
    tcase_add_test(c, a_promotion_that_was_overtaken_takes_no_writes);
    tcase_add_test(c, a_full_archive_gives_no_second_primary);
    tcase_add_test(c, a_repeated_promotion_fences_the_old_primary);
    tcase_add_test(c, a_restarted_archiver_answers_a_switchover);
    tcase_add_loop_test(c, a_promoted_cluster_begins_no_archive_by_itself, 0, 2);
    tcase_add_test(c, the_old_site_reports_an_unfinished_switchover);
    tcase_add_loop_test(c, a_standby_that_reloads_can_be_promoted, 0, unit_sized(4, 24));
    tcase_add_loop_test(c, a_promotion_in_a_swap_gives_a_whole_keyspace, 0, unit_sized(5, 30));
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
