/* A careless operator runs the archive of a simulated cluster. A supervisor restarts every archiver, with and without
 * its options. The operator starts copies of the cluster with their archivers, empties the cluster or puts it back,
 * gives commands on the wrong site, and fills the store. The test knows each site's writes, and checks after each step:
 *
 * (1) A timeline's newest moment never loses a write, and holds only writes of the site that began the timeline.
 * (2) A site that has another history is refused, changes no object, and has a finding.
 * (3) The site that has the archive's history is never refused, unless the operator has unfollowed it.
 * (4) No moment goes before the retention that was last given, nor while a reader holds a lease on it. */
#include <stdio.h>

#include "client/base/hash.h"
#include "server/protocol/admin/monitor/findings.h"
#include "tests/sim/cluster_copy.h"
#include "tests/sim/workloads/archive_objects.h"
#include "tests/unit/sim/commands.h"
#include "tools/recovery/archive/archiver.h"
#include "tools/recovery/archive/replay.h"

enum { STEPS = 40, WRITES_MAX = 64, KEY_BYTES = 24, PROCESSES = 2, ROUNDS = 4, SHORT_MS = 2000 };
static constexpr uint64_t LONG_MS = UINT64_C(30) * RETENTION_DAY_MS;

struct process {
    struct archive_link link;
    struct archiver archiver;
    bool is_open;
    uint32_t turns_left;   /* until it is killed; 0: it is not */
    struct process *rival; /* runs a round between this one's next claim and chunk; NULL: none */
};

struct history {
    uint64_t writes;   /* a bit for each */
    uint32_t timeline; /* that it may continue; 0: none */
    uint64_t head;     /* the archive's newest chunk when this history was last the archived one */
    bool is_unfollowed;
};

struct site {
    const char *host;
    bool runs;
    struct history history;
    struct kv_client *client;
    struct process processes[PROCESSES];
};

static struct {
    uint64_t random;
    struct sim_host *host;
    struct site original, copy;
    struct cluster_copy *snapshot;
    struct history snapshot_history;
    uint32_t write_count;
    struct archive_objects objects;
    uint64_t changes; /* of the objects */
    bool is_full;     /* until an object is deleted */
    struct process reader;
    struct site *owner; /* of the present timeline */
    uint32_t timeline;
    uint64_t archived; /* the writes of its newest moment */
    uint64_t keep_ms, oldest_ms;
    struct archive_lease lease; /* `first` 0: none */
} world;

static uint64_t draw(uint64_t n)
{
    return kv_random_next(&world.random) % n;
}

static uint64_t now_ms(void)
{
    return env_wall_ms(sim_host_env(world.host));
}

/* ---- the store ---- */

static enum kv_err object_write(struct process *p, const char *name, struct kv_slice bytes, bool replaces)
{
    struct process *rival = replaces ? NULL : p->rival;
    if (rival != NULL) { /* it makes its own claim, and is killed before its chunk */
        bool was_full = world.is_full;
        p->rival = NULL;
        world.is_full = true;
        if (rival->is_open) (void)archiver_round(&rival->archiver);
        archiver_close(&rival->archiver);
        rival->archiver.lacks_room = rival->is_open = false;
        world.is_full = was_full;
    }
    if (world.is_full) return archive_fail(&p->link, KV_IO, "the store is full");
    enum kv_err err = archive_objects_write(&world.objects, name, bytes, replaces);
    world.changes += err == KV_OK;
    if (rival != NULL) p->turns_left = 1;
    return rival != NULL && err == KV_OK ? archive_fail(&p->link, KV_CLOSED, "killed") : err;
}

static enum kv_err object_create(void *context, const char *name, struct kv_slice bytes)
{
    return object_write(context, name, bytes, false);
}

static enum kv_err object_put(void *context, const char *name, struct kv_slice bytes)
{
    return object_write(context, name, bytes, true);
}

static enum kv_err object_get(void *, const char *name, struct kv_buf *out)
{
    return archive_objects_get(&world.objects, name, out);
}

static enum kv_err object_remove(void *, const char *name)
{
    archive_objects_remove(&world.objects, name);
    world.changes++;
    world.is_full = false;
    return KV_OK;
}

static enum kv_err objects_list(void *, const char *prefix, const char *after,
                                void (*each)(void *argument, const char *name), void *argument)
{
    archive_objects_list(&world.objects, prefix, after, each, argument);
    return KV_OK;
}

static enum kv_err sizes_list(void *, const char *prefix,
                              void (*each)(void *argument, const char *name, uint64_t bytes), void *argument)
{
    archive_objects_list_sizes(&world.objects, prefix, each, argument);
    return KV_OK;
}

/* ---- sites and their processes ---- */

static bool turn(void *context)
{
    struct process *p = context;
    run_ms(1);
    return p->turns_left == 0 || --p->turns_left > 0;
}

static void process_init(struct process *p, struct kv_client *client)
{
    static const struct archive_store store = {.create = object_create,
                                               .put = object_put,
                                               .get = object_get,
                                               .remove = object_remove,
                                               .list = objects_list,
                                               .list_sizes = sizes_list};
    archiver_close(&p->archiver);
    *p = (struct process){.link = {.client = client, .turn = turn, .store = &store, .context = p}};
    p->link.group_chunks = ARCHIVE_SIM_GROUP_CHUNKS;
    p->archiver.link = &p->link;
}

static void client_closed(void *context)
{
    ((struct site *)context)->client = NULL;
}

static void site_disconnect(struct site *s)
{
    for (struct process *p = s->processes; p < s->processes + PROCESSES; p++) process_init(p, NULL);
    if (s->client != NULL) kv_client_close(s->client, client_closed, s);
    RUN_UNTIL(s->client == NULL)
}

static void site_connect(struct site *s)
{
    struct kv_client_options o = {.env = sim_host_env(world.host), .seed_count = 1};
    (void)snprintf(o.seeds[0].host, sizeof o.seeds[0].host, "%s", s->host);
    o.seeds[0].port = CLUSTER_NATIVE_PORT;
    cluster_client_identity(cluster, &o.identity);
    site_disconnect(s);
    ck_assert_int_eq(kv_client_create(&o, &s->client), KV_OK);
    for (struct process *p = s->processes; p < s->processes + PROCESSES; p++) process_init(p, s->client);
    s->runs = true;
}

static struct site *site_draw(void)
{
    return world.copy.runs && draw(2) == 0 ? &world.copy : &world.original;
}

static void refusal_found(void *context, const struct finding *f)
{
    *(bool *)context |= f->check == FINDING_ARCHIVE_REFUSED;
}

static bool shows_refusal(const struct site *s)
{
    struct worker *w = s == &world.copy ? cluster_clone_worker(cluster, 1) : cluster_worker(cluster, 1);
    struct node_status status;
    bool is_found = false;
    status_collect(w, (struct status_groups){0}, &status);
    findings_of_archive(&(struct examination){.w = w, .status = &status, .found = refusal_found, .context = &is_found});
    return is_found;
}

/* ---- what the archive holds ---- */

static struct archive_chunk newest;

static const struct archive_state *state_read(void)
{
    newest.state.sequence = 0;
    ck_assert_int_eq(archive_chunk_read_newest(&world.reader.link, &newest), KV_OK);
    return &newest.state;
}

static void key_text(uint32_t write, char out[KEY_BYTES])
{
    (void)snprintf(out, KEY_BYTES, "<write %02u>", write);
}

/* No key is ever deleted, so a key is restored if it stands in the chunks from the base on. */
static uint64_t writes_archived(const struct archive_base *base, uint64_t head)
{
    static struct archive_chunk chunk;
    uint64_t writes = 0;
    char key[KEY_BYTES];
    for (uint64_t n = base->first; n <= head; n++) {
        ck_assert_msg(archive_chunk_read(&world.reader.link, n, &chunk) == KV_OK, "%s", world.reader.link.why);
        for (uint32_t i = 0; i < world.write_count && chunk.state.generation == base->generation; i++) {
            key_text(i, key);
            if (memmem(chunk.frames.data, chunk.frames.size, key, strlen(key)) != NULL) writes |= UINT64_C(1) << i;
        }
    }
    archive_chunk_forget(&chunk);
    return writes;
}

static bool has_chunk(uint64_t sequence)
{
    static struct archive_chunk chunk;
    bool exists = archive_chunk_read(&world.reader.link, sequence, &chunk) == KV_OK;
    archive_chunk_forget(&chunk);
    return exists;
}

static void archive_check(void)
{
    uint64_t damaged;
    const struct archive_state *s = state_read();
    ck_assert_int_eq(archive_survey(&world.reader.link, &newest.state, &damaged), KV_OK);
    ck_assert_uint_eq(damaged, 0);
    ck_assert_uint_eq(s->timeline, world.timeline);
    ck_assert_msg(world.lease.first == 0 || has_chunk(world.lease.first), "a chunk was deleted under a lease");
    const struct archive_base *oldest = s->bases, *base = archive_base_newest_of(s, s->timeline);
    while (!archive_base_is_ready(oldest)) ck_assert(++oldest < s->bases + s->base_count);
    ck_assert_msg(oldest->from_ms == world.oldest_ms || world.keep_ms == SHORT_MS, "moments went before their time");
    world.oldest_ms = oldest->from_ms;
    if (base == NULL) return;
    uint64_t writes = writes_archived(base, s->sequence);
    ck_assert_msg((world.archived & ~writes) == 0, "the newest moment has lost writes");
    world.archived = writes;
}

static bool is_archived(const struct site *s)
{
    return s == world.owner && s->history.timeline == world.timeline && s->history.head == state_read()->sequence;
}

/* ---- the operator's steps ---- */

static void key_write(struct site *s)
{
    char key[KEY_BYTES];
    if (world.write_count == WRITES_MAX) return;
    key_text(world.write_count, key);
    struct archive_call c = {.op = KV_OP_SET, .args = {kv_str(key), kv_str("1")}, .arg_count = 2};
    ck_assert_int_eq(archive_call_run(&s->processes[0].link, &c), KV_OK);
    archive_call_free(&c);
    s->history.writes |= UINT64_C(1) << world.write_count++;
}

/* Runs some rounds, as the supervisor would: it starts the archiver if that has ended. */
static enum kv_err archiver_run(struct site *s, struct process *p)
{
    bool is_own = world.timeline == 0 || is_archived(s), may_end = p->turns_left != 0 || p->rival != NULL;
    uint64_t changes = world.changes;
    enum kv_err err = KV_OK;
    for (uint32_t round = 0; round < ROUNDS && err == KV_OK; round++) {
        uint64_t wanted_ms = p->archiver.options.wanted.keep_ms;
        if (!p->is_open) err = archiver_open(&p->archiver);
        if (err == KV_OK && wanted_ms != 0) world.keep_ms = wanted_ms;
        if (err == KV_OK && !p->is_open && !p->archiver.lacks_room)
            ck_assert_uint_eq(p->archiver.retention.keep_ms, world.keep_ms);
        if (err == KV_OK) err = archiver_round(&p->archiver);
        p->is_open = err == KV_OK;
        if (!p->is_open) archiver_close(&p->archiver);
        if (err == KV_CONFLICT) err = KV_OK; /* a spare takes over */
        run_ms(100 + draw(900));
    }
    p->turns_left = 0;
    p->rival = NULL;
    if (is_own) {
        ck_assert_msg(err == KV_OK || err == KV_IO || (err == KV_CLOSED && may_end), "%s", p->link.why);
        s->history.head = state_read()->sequence;
    } else {
        ck_assert_msg(world.changes == changes, "the archiver of another history has changed the archive");
        may_end |= err == KV_IO; /* a full store does not tell an outdated archiver that its next chunk exists */
        ck_assert_msg(may_end || (err == KV_CONDITION && (shows_refusal(s) || s->history.is_unfollowed)), "%s",
                      p->link.why);
    }
    return err;
}

static void archiver_restart(struct site *s)
{
    static const struct retention options[] = {{0}, {0}, {LONG_MS, 1000}, {SHORT_MS, 1000}};
    struct process *p = &s->processes[draw(PROCESSES)];
    process_init(p, s->client);
    p->archiver.options.wanted = options[world.is_full ? 0 : draw(4)];
    (void)archiver_run(s, p);
    p->archiver.options.wanted = (struct retention){0};
}

static void archiver_kill(struct site *s)
{
    uint64_t which = draw(PROCESSES);
    struct process *p = &s->processes[which];
    if (draw(2) == 0) p->turns_left = 1 + (uint32_t)draw(40);
    else p->rival = &s->processes[1 - which];
    if (p->rival != NULL && is_archived(s)) { /* both stand at the newest chunk */
        process_init(p, s->client);
        p->rival = &s->processes[1 - which];
        process_init(p->rival, s->client);
        p->rival->is_open = archiver_open(&p->rival->archiver) == KV_OK;
    }
    (void)archiver_run(s, p);
}

static void snapshot_take(void)
{
    cluster_copy_free(world.snapshot);
    world.snapshot = cluster_copy_take(cluster, 1);
    world.snapshot_history = world.original.history;
}

static void copy_start(void)
{
    site_disconnect(&world.copy);
    cluster_clone_end(cluster, 1);
    ck_assert(cluster_clone_start(cluster, world.snapshot, true));
    run_ms(2000);
    site_connect(&world.copy);
    world.copy.history = world.snapshot_history;
    world.copy.history.timeline = 0;
    key_write(&world.copy);
}

/* The archivers keep running meanwhile. */
static void original_lose(bool has_snapshot)
{
    cluster_crash(cluster, 1, SIM_KILL);
    if (has_snapshot) cluster_copy_restore(cluster, world.snapshot);
    else cluster_wipe(cluster, 1);
    node_of(cluster, 1)->config.bootstrap = true;
    ck_assert(cluster_start(cluster, 1));
    run_ms(3000);
    world.original.history = has_snapshot ? world.snapshot_history : (struct history){0};
}

static void archive_adopt(struct site *s)
{
    struct process *p = s->processes;
    bool has_forked, is_own = is_archived(s);
    world.is_full = false;
    process_init(p, s->client);
    ck_assert_msg(archiver_adopt(&p->archiver, &has_forked) == KV_OK, "%s", p->link.why);
    ck_assert(has_forked != is_own);
    process_init(p, s->client);
    if (!has_forked) return;
    world.owner = s;
    world.archived = 0;
    s->history.timeline = ++world.timeline;
    s->history.is_unfollowed = false;
    s->history.head = state_read()->sequence;
}

static void unfollow(struct site *s)
{
    ck_assert_int_eq(archiver_retire(&s->processes[0].link), KV_OK);
    ck_assert(!shows_refusal(s));
    s->history.timeline = 0;
    s->history.is_unfollowed = true;
    for (struct process *p = s->processes; p < s->processes + PROCESSES; p++) process_init(p, s->client);
}

static void lease_toggle(void)
{
    if (world.lease.first != 0) {
        archive_objects_remove(&world.objects, world.lease.name);
        world.lease.first = 0;
    } else if (!world.is_full && has_chunk(state_read()->bases[0].first)) {
        world.lease = archive_lease_make(&newest.state, draw(UINT64_MAX));
        ck_assert_int_eq(archive_lease_write(&world.reader.link, &world.lease, now_ms()), KV_OK);
    }
}

static void step(void)
{
    struct site *s = site_draw();
    uint64_t drawn = draw(24);
    if (drawn < 4) key_write(s);
    else if (drawn < 8) (void)archiver_run(s, &s->processes[draw(PROCESSES)]);
    else if (drawn < 12) archiver_restart(s);
    else if (drawn < 15) archiver_kill(s);
    else if (drawn < 16) snapshot_take();
    else if (drawn < 18) copy_start();
    else if (drawn < 19) original_lose(draw(2) == 0);
    else if (drawn < 21) archive_adopt(s);
    else if (drawn < 22) unfollow(s);
    else if (drawn < 23) lease_toggle();
    else world.is_full = !world.is_full;
}

/* ---- tests ---- */

static void world_begin(uint64_t seed)
{
    struct process *p = world.original.processes;
    memset(&world, 0, sizeof world);
    world.random = seed;
    world.original.host = "10.0.0.1";
    world.copy.host = "10.0.1.1";
    start((struct cluster_options){.nodes = 1, .partitions = 1 + (uint32_t)draw(2)});
    world.host = sim_host_add(sim, "10.0.9.1");
    process_init(&world.reader, NULL);
    site_connect(&world.original);
    key_write(&world.original);
    p->archiver.options.wanted = (struct retention){LONG_MS, 1000};
    ck_assert_int_eq(archiver_run(&world.original, p), KV_OK);
    world.owner = &world.original;
    world.original.history.timeline = world.timeline = 1;
    world.oldest_ms = state_read()->bases[0].from_ms;
    archive_check();
}

static void world_end(void)
{
    site_disconnect(&world.original);
    site_disconnect(&world.copy);
    cluster_clone_end(cluster, 1);
    cluster_copy_free(world.snapshot);
    archive_objects_free(&world.objects);
    kv_buf_free(&newest.bytes);
    finish();
}

START_TEST(no_mistake_costs_an_archived_write)
{
    world_begin((uint64_t)_i);
    snapshot_take();
    for (uint32_t i = 0; i < STEPS; i++) {
        step();
        archive_check();
    }
    struct site *s = site_draw();
    archive_adopt(s);
    process_init(s->processes, s->client);
    for (uint32_t i = 0; i < 2; i++) ck_assert_int_eq(archiver_run(s, s->processes), KV_OK);
    archive_check();
    ck_assert_uint_eq(world.archived, s->history.writes);
    world_end();
}
END_TEST

enum mistake { EMPTIED, PUT_BACK, COPIED_WHILE_IDLE, MISTAKE_COUNT };

START_TEST(another_history_is_refused_until_it_adopts)
{
    struct site *s = _i == COPIED_WHILE_IDLE ? &world.copy : &world.original;
    world_begin(1);
    snapshot_take();
    if (_i == COPIED_WHILE_IDLE) {
        copy_start();
    } else {
        key_write(s);
        ck_assert_int_eq(archiver_run(s, s->processes), KV_OK);
        original_lose(_i == PUT_BACK);
    }
    for (uint32_t i = 0; i < PROCESSES; i++) ck_assert_int_eq(archiver_run(s, &s->processes[i]), KV_CONDITION);
    archive_adopt(s);
    ck_assert_int_eq(archiver_run(s, s->processes), KV_OK);
    if (s == &world.copy) ck_assert_int_eq(archiver_run(&world.original, world.original.processes), KV_CONDITION);
    archive_check();
    ck_assert(world.timeline == 2 && world.archived == s->history.writes && !shows_refusal(s));
    world_end();
}
END_TEST

START_TEST(a_full_store_is_pruned_unless_a_lease_keeps_it)
{
    struct site *s = &world.original;
    world_begin(1);
    for (uint32_t i = 0; i < 3; i++) ck_assert_int_eq(archiver_run(s, s->processes), KV_OK);
    lease_toggle();
    world.is_full = true;
    process_init(s->processes, s->client);
    s->processes->archiver.options.wanted.keep_ms = SHORT_MS;
    ck_assert_int_eq(archiver_run(s, s->processes), KV_IO);
    archive_check();
    uint64_t first = world.lease.first;
    lease_toggle();
    key_write(s);
    ck_assert_int_eq(archiver_run(s, s->processes), KV_OK);
    archive_check();
    ck_assert(!has_chunk(first) && world.archived == s->history.writes);
    world_end();
}
END_TEST

/* The reader's clock is a day ahead. Its lease keeps the chunks, but no longer than any other once it is killed. */
START_TEST(a_lease_from_the_future_lapses)
{
    struct site *s = &world.original;
    bool is_leased;
    world_begin(1);
    ck_assert_int_eq(archiver_run(s, s->processes), KV_OK);
    struct archive_link *l = &world.reader.link;
    struct archive_lease lease = archive_lease_make(state_read(), 1);
    ck_assert_int_eq(archive_lease_write(l, &lease, now_ms() + RETENTION_DAY_MS), KV_OK);
    ck_assert(archive_is_leased(l, now_ms(), &is_leased) == KV_OK && is_leased);
    ck_assert(archive_is_leased(l, now_ms() + ARCHIVE_LEASE_MS - 1, &is_leased) == KV_OK && is_leased);
    ck_assert(archive_is_leased(l, now_ms() + 2 * ARCHIVE_LEASE_MS, &is_leased) == KV_OK && !is_leased);
    world_end();
}
END_TEST

/* The archive of 0.4.0 stores no retention. */
START_TEST(an_unknown_retention_keeps_every_base)
{
    static struct archive_state s = {.base_count = 3};
    for (uint64_t i = 0; i < s.base_count; i++)
        s.bases[i] =
            (struct archive_base){.from_ms = (100 + 10 * i) * RETENTION_DAY_MS, .to_ms = 125ULL * RETENTION_DAY_MS};
    retention_expire(&s, retention_infer(&s), s.bases[0].to_ms);
    ck_assert_uint_eq(s.base_count, 3);
    retention_expire(&s, (struct retention){.keep_ms = RETENTION_KEEP_MS_DEFAULT}, s.bases[0].to_ms);
    ck_assert_uint_eq(s.base_count, 2);
}
END_TEST

/* Returns how many bases are left after so many minutes. Two were written while the clock was off by `error_ms`. */
static uint32_t bases_left(int64_t error_ms, uint64_t minutes)
{
    constexpr uint64_t MINUTE_MS = 60000;
    constexpr uint64_t START_MS = 1000ULL * RETENTION_DAY_MS;
    static const uint32_t generations[] = {1, 3, 3, 5};
    static struct archive_state s;
    s = (struct archive_state){.generation = 5, .base_count = 4};
    uint64_t now_ms = START_MS + minutes * MINUTE_MS;
    for (uint64_t i = 0; i < 4; i++) {
        uint64_t start_ms = START_MS + (generations[i] == 3 ? (uint64_t)error_ms : 0);
        s.bases[i] = (struct archive_base){.generation = generations[i],
                                           .from_ms = start_ms + 10 * i * MINUTE_MS,
                                           .to_ms = i == 3 ? now_ms : start_ms + (i == 0 ? 9 : 29) * MINUTE_MS};
    }
    retention_expire(&s, (struct retention){.keep_ms = 60 * MINUTE_MS}, now_ms);
    return s.base_count;
}

START_TEST(a_wrong_clock_neither_stops_expiry_nor_hastens_it)
{
    ck_assert_uint_eq(bases_left(RETENTION_DAY_MS, 68), 4);
    ck_assert_uint_eq(bases_left(RETENTION_DAY_MS, 89), 3);
    ck_assert_uint_eq(bases_left(RETENTION_DAY_MS, 91), 1);
    ck_assert_uint_eq(bases_left(-RETENTION_DAY_MS, 68), 4);
}
END_TEST

START_TEST(the_last_copy_of_an_omitted_keyspace_does_not_expire)
{
    static struct archive_state s = {.generation = 3, .base_count = 2, .omits_keyspaces = true};
    struct retention r = {.keep_ms = SHORT_MS};
    s.bases[0] = (struct archive_base){.generation = 1, .from_ms = 1, .to_ms = 2};
    s.bases[1] = (struct archive_base){.generation = 3, .from_ms = 3, .to_ms = LONG_MS};
    retention_expire(&s, r, LONG_MS);
    ck_assert_uint_eq(s.base_count, 2);
    s.omits_keyspaces = false;
    retention_expire(&s, r, LONG_MS);
    ck_assert_uint_eq(s.base_count, 1);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("careless operator");
    TCase *c = tcase_create("archive");
    tcase_set_timeout(c, 120);
    tcase_add_loop_test(c, no_mistake_costs_an_archived_write, 0, unit_sized(8, 200));
    tcase_add_loop_test(c, another_history_is_refused_until_it_adopts, 0, MISTAKE_COUNT);
    tcase_add_test(c, a_full_store_is_pruned_unless_a_lease_keeps_it);
    tcase_add_test(c, a_lease_from_the_future_lapses);
    tcase_add_test(c, an_unknown_retention_keeps_every_base);
    tcase_add_test(c, a_wrong_clock_neither_stops_expiry_nor_hastens_it);
    tcase_add_test(c, the_last_copy_of_an_omitted_keyspace_does_not_expire);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
