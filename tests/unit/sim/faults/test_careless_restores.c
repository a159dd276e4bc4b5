/* A careless operator restores two keyspaces of a simulated cluster while a client writes. Restores are killed at any
 * turn, overtaken, cancelled in any phase, and undone twice, and nodes crash during swaps. After each step:
 *
 * (1) Both keyspaces hold exactly the backup if the restore has succeeded, and otherwise every acknowledged write.
 * (2) An undo brings back every write that was acknowledged before the swap.
 * (3) The keyspaces take writes, and no hidden keyspace outlasts its restore. */
#include <stdio.h>

#include "client/base/hash.h"
#include "server/cluster/ownership.h"
#include "server/protocol/http/exchange.h"
#include "tests/unit/sim/commands.h"
#include "tools/recovery/restore/client.h"

enum { STEPS = 10, KEYS = 12, SPACES = 2, LONG_BYTES = 70000, RESTORES = 4 * STEPS };
static const char *const names[SPACES] = {"default", "orders"};

struct content {
    uint32_t values[SPACES][KEYS]; /* 0: the key does not exist */
};

struct process {
    struct archive_link link;
    struct staging staging;
    uint32_t turns_left; /* until it is killed; 0: it is not */
    bool is_killed;
};

static struct {
    uint64_t random;
    uint32_t nodes, last_value;
    struct kv_client *client;
    struct kv_arena arena;
    struct process reader;
    struct content live, replaced[RESTORES]; /* the latter by the id of the restore */
} world;

static uint64_t draw(uint64_t n)
{
    return kv_random_next(&world.random) % n;
}

static bool turn(void *context)
{
    struct process *p = context;
    run_ms(1);
    p->is_killed |= p->turns_left != 0 && --p->turns_left == 0;
    return !p->is_killed;
}

static void process_init(struct process *p)
{
    *p = (struct process){.link = {.client = world.client, .turn = turn, .context = p}, .staging.link = &p->link};
}

/* A killed process sends nothing more. */
static void process_end(struct process *p)
{
    if (p->is_killed) p->link.client = nullptr;
    staging_close(&p->staging);
}

/* ---- keys ---- */

static uint32_t contact(void)
{
    uint32_t node = 1;
    while (!cluster_up(cluster, node)) node++;
    return node;
}

static struct kv_keyspace keyspace_of(uint32_t space)
{
    struct kv_keyspace copy; /* The node's own is freed when the catalog changes. */
    const struct kv_keyspace *k = keyspaces_named(cluster_worker(cluster, contact()), kv_str(names[space]));
    ck_assert(kv_keyspace_copy(k, &world.arena, &copy));
    return copy;
}

static bool is_refusal(void)
{
    return last.err != KV_OK || last.text.data[0] == '-';
}

/* A key is a short string, a string in pieces, or a hash with elements. */
static void key_write(uint32_t keyspace, uint32_t key, uint32_t value)
{
    static char text[LONG_BYTES];
    char name[8];
    (void)snprintf(name, sizeof name, "k%u", key);
    memset(text, 'x', sizeof text);
    (void)snprintf(text, 16, "<%08u>", value);
    struct kv_slice bytes = kv_slice(text, key % 3 == 0 ? 10 : key % 3 == 1 ? sizeof text : 3000);
    defaults.keyspace = keyspace;
    if (key % 3 == 2) ask_args(contact(), KV_OP_HSET, (struct kv_slice[]){kv_str(name), kv_str("f"), bytes}, 3);
    else ask_args(contact(), KV_OP_SET, (struct kv_slice[]){kv_str(name), bytes}, 2);
}

/* UINT32_MAX: the read is refused. */
static uint32_t key_read(uint32_t keyspace, uint32_t key)
{
    char command[24];
    (void)snprintf(command, sizeof command, key % 3 == 2 ? "HGET k%u f" : "GET k%u", key);
    defaults.keyspace = keyspace;
    const char *value = strchr(ask(contact(), command), '<');
    if (is_refusal()) return UINT32_MAX;
    ck_assert(value == nullptr || key % 3 != 1 || last.text.size > LONG_BYTES);
    return value == nullptr ? 0 : (uint32_t)strtoul(value + 1, nullptr, 10);
}

/* Returns whether the write was acknowledged. */
static bool client_write(struct content *into)
{
    uint32_t space = (uint32_t)draw(SPACES), key = (uint32_t)draw(KEYS);
    key_write(keyspace_of(space).id, key, ++world.last_value);
    ck_assert(!is_refusal() || last.applied != KV_APPLIED_MAYBE);
    if (!is_refusal()) into->values[space][key] = world.last_value;
    return !is_refusal();
}

static void live_check(void)
{
    for (uint32_t space = 0; space < SPACES; space++)
        for (uint32_t key = 0; key < KEYS; key++)
            ck_assert_uint_eq(key_read(keyspace_of(space).id, key), world.live.values[space][key]);
    ck_assert_msg(client_write(&world.live), "%s", last.text.data);
}

/* ---- restores ---- */

struct outcome {
    enum restore_phase phase;
    bool is_cancelled;
    uint32_t undone_by;
};

static struct outcome outcome_of(uint32_t id)
{
    struct kv_arena arena = {0};
    struct restore_list list;
    while (restores_read(&world.reader.link, &arena, &list) != KV_OK) run_ms(100);
    const struct restore_record *r = restore_list_find(&list, id);
    struct outcome out = {RESTORE_ENDED, true, 0};
    if (r != nullptr) out = (struct outcome){r->phase, r->is_cancelled, r->undone_by};
    kv_arena_free(&arena);
    return out;
}

static enum kv_err verb_send(const char *verb, uint32_t id)
{
    struct kv_arena arena = {0};
    struct restore_record r;
    enum kv_err err = restore_call(&world.reader.link, verb, &(struct restore_record){.id = id}, &arena, &r);
    kv_arena_free(&arena);
    return err;
}

static enum kv_err hidden_load(struct process *p, const struct content *backup, uint32_t sources[SPACES])
{
    struct restore_part parts[SPACES];
    for (uint32_t i = 0; i < SPACES; i++) parts[i] = (struct restore_part){.name = kv_str(names[i])};
    enum kv_err err = staging_begin(&p->staging, parts, SPACES, 0);
    for (uint32_t space = 0; err == KV_OK && space < SPACES; space++) {
        struct kv_keyspace model = keyspace_of(space), hidden;
        if ((err = staging_create(&p->staging, &model, &hidden)) != KV_OK) break;
        sources[space] = hidden.id;
        RUN_UNTIL(keyspaces_find(cluster_worker(cluster, contact()), hidden.id) != nullptr) /* kvctl waits too. */
        for (uint32_t key = 0; key < KEYS; key++) {
            if (backup->values[space][key] != 0) key_write(hidden.id, key, backup->values[space][key]);
            ck_assert_msg(backup->values[space][key] == 0 || !is_refusal(), "%s", last.text.data);
        }
    }
    return err;
}

static enum kv_err commit(struct process *p, const uint32_t sources[SPACES], enum restore_keeping keeping)
{
    enum kv_err err = staging_await_turn(&p->staging);
    for (uint32_t space = 0; err == KV_OK && space < SPACES; space++) {
        struct kv_keyspace target = keyspace_of(space);
        err = staging_add(&p->staging,
                          &(struct staging_order){.target = &target, .source = sources[space], .keeping = keeping});
    }
    return err == KV_OK ? staging_commit(&p->staging) : err;
}

static struct content backup_make(void)
{
    struct content backup = {0};
    for (uint32_t space = 0; space < SPACES; space++)
        for (uint32_t key = 0; key < KEYS; key++) backup.values[space][key] = draw(3) == 0 ? 0 : ++world.last_value;
    return backup;
}

static void node_restart(void)
{
    uint32_t coordinator = map_leader(map_get(cluster_worker(cluster, 1), KV_PARTITION_SYSTEM));
    uint32_t node = coordinator != 0 && draw(3) != 0 ? coordinator : 1 + (uint32_t)draw(world.nodes);
    cluster_crash(cluster, node, SIM_KILL);
    run_ms(draw(3000));
    ck_assert(cluster_start(cluster, node));
    settle();
}

/* Lets the restore end, with one mishap in a drawn phase. `result` is what it brings. */
static void swap_follow(uint32_t id, const struct content *result)
{
    enum restore_phase phase = (enum restore_phase)(RESTORE_CLOSING + draw(5));
    uint64_t mishap = draw(4);
    ck_assert(id < RESTORES);
    struct outcome now;
    for (uint32_t i = 0; (now = outcome_of(id)).phase != RESTORE_ENDED; i++) {
        ck_assert_msg(i < 20000, "restore %u never ends", id);
        if (now.phase == RESTORE_LOADING) run_ms(500);
        if (now.phase == RESTORE_CLOSING) (void)client_write(&world.live);
        if (now.phase < phase || mishap >= 2) continue;
        run_ms(draw(20));
        if (mishap == 0) node_restart();
        else (void)verb_send("CANCEL", id);
        phase = (enum restore_phase)(RESTORE_CLOSING + draw(5));
        mishap = draw(6);
    }
    if (now.is_cancelled) return;
    world.replaced[id] = world.live;
    world.live = *result;
}

static void restore_run(void)
{
    struct process p, rival;
    struct content backup = backup_make(), other = backup_make();
    uint32_t sources[SPACES], rival_sources[SPACES];
    bool is_overtaken = draw(4) == 0;
    process_init(&p);
    process_init(&rival);
    if (is_overtaken) ck_assert_int_eq(hidden_load(&rival, &other, rival_sources), KV_OK);
    p.turns_left = draw(2) == 0 ? 1 + (uint32_t)draw(120) : 0;
    enum kv_err err = hidden_load(&p, &backup, sources);
    uint32_t id = p.staging.record.id;
    ck_assert_msg(client_write(&world.live), "a restore that loads has stopped a write");
    if (is_overtaken && id != 0) ck_assert_int_ne(commit(&rival, rival_sources, RESTORE_KEEPS), KV_OK);
    if (err == KV_OK) err = commit(&p, sources, RESTORE_KEEPS);
    ck_assert_msg(err == KV_OK || p.is_killed, "%s", p.link.why);
    process_end(&rival);
    process_end(&p);
    if (id != 0) swap_follow(id, &backup);
}

static void undo_run(uint32_t id)
{
    struct process p;
    struct kv_arena arena = {0};
    struct restore_list list;
    ck_assert_int_eq(restores_read(&world.reader.link, &arena, &list), KV_OK);
    const struct restore_record *r = restore_list_find(&list, id);
    process_init(&p);
    enum kv_err err = r != nullptr ? staging_undo(&p.staging, r) : KV_NOT_FOUND;
    ck_assert_msg((err == KV_OK) == (r != nullptr && restore_has_succeeded(r) && r->undone_by == 0), "%s", p.link.why);
    uint32_t own = p.staging.record.id;
    process_end(&p);
    kv_arena_free(&arena);
    if (err == KV_OK) swap_follow(own, &world.replaced[id]);
}

static uint32_t last_restore(void)
{
    struct kv_arena arena = {0};
    struct restore_list list;
    ck_assert_int_eq(restores_read(&world.reader.link, &arena, &list), KV_OK);
    kv_arena_free(&arena);
    return list.next_id - 1;
}

static uint32_t hidden_count(void)
{
    uint32_t count, hidden = 0;
    uint64_t version;
    const struct kv_keyspace *all = keyspaces_all(cluster_worker(cluster, contact()), &count, &version);
    for (uint32_t i = 0; i < count; i++) hidden += keyspace_is_hidden(&all[i]);
    return hidden;
}

/* ---- tests ---- */

static void world_begin(uint64_t seed, uint32_t nodes, uint32_t partitions)
{
    static struct kv_slice split;
    memset(&world, 0, sizeof world);
    world.random = seed;
    world.nodes = nodes;
    split = kv_str("k5");
    start((struct cluster_options){.nodes = nodes, .replicas = 3, .partitions = partitions});
    define_keyspace(
        KV_OP_KSCREATE,
        &(struct kv_keyspace){.name = kv_str(names[1]), .kind = KV_KEY_RANGE, .splits = &split, .split_count = 1});
    struct kv_client_options o = {.env = sim_host_env(sim_host_add(sim, "10.0.9.1")), .seed_count = nodes};
    for (uint32_t i = 0; i < nodes; i++) {
        (void)snprintf(o.seeds[i].host, sizeof o.seeds[i].host, "10.0.0.%u", i + 1);
        o.seeds[i].port = CLUSTER_NATIVE_PORT;
    }
    cluster_client_identity(cluster, &o.identity);
    ck_assert_int_eq(kv_client_create(&o, &world.client), KV_OK);
    process_init(&world.reader);
    for (uint32_t i = 0; i < 3 * KEYS; i++) ck_assert(client_write(&world.live));
}

static void client_closed(void *)
{
    world.client = nullptr;
}

static void world_end(void)
{
    kv_client_close(world.client, client_closed, nullptr);
    RUN_UNTIL(world.client == nullptr)
    kv_arena_free(&world.arena);
    finish();
}

START_TEST(no_mistake_costs_an_acknowledged_write)
{
    world_begin((uint64_t)_i, 3, 1 + (uint32_t)_i % 3);
    for (uint32_t i = 0; i < STEPS; i++) {
        uint32_t last_id = last_restore(), id = last_id == 0 ? 0 : last_id - (uint32_t)draw(last_id < 3 ? last_id : 3);
        if (id == 0 || draw(2) == 0) restore_run();
        else
            for (uint64_t times = 1 + draw(2); times > 0; times--) undo_run(id);
        live_check();
    }
    run_ms(1000 * (RESTORE_LEASE_SECONDS + 1));
    for (uint32_t id = last_restore(); id > 0; id--) ck_assert_int_eq(verb_send("FORGET", id), KV_OK);
    RUN_UNTIL(hidden_count() == 0)
    live_check();
    world_end();
}
END_TEST

static enum kv_err keyspace_drop(uint32_t id, const char *option)
{
    char command[96];
    struct kv_slice name = keyspaces_find(cluster_worker(cluster, contact()), id)->name;
    (void)snprintf(command, sizeof command, "KSDROP %.*s %s", (int)name.size, (const char *)name.data, option);
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    ask(contact(), command);
    return last.err;
}

START_TEST(a_swap_that_turns_back_without_its_saved_copy_stays_closed)
{
    uint32_t sources[SPACES];
    struct process p;
    world_begin(3, 3, 3);
    struct content backup = backup_make();
    process_init(&p);
    ck_assert(hidden_load(&p, &backup, sources) == KV_OK && commit(&p, sources, RESTORE_KEEPS) == KV_OK);
    uint32_t id = p.staging.record.id, saved = p.staging.record.parts[0].saved;
    process_end(&p);
    while (outcome_of(id).phase < RESTORE_CLEARING) run_ms(1);
    ck_assert_int_eq(keyspace_drop(saved, "JOB"), KV_CONDITION);
    ck_assert_int_eq(keyspace_drop(saved, "FORCE"), KV_OK);
    ck_assert_int_eq(verb_send("CANCEL", id), KV_OK);
    while (outcome_of(id).phase != RESTORE_ENDED) run_ms(100);
    for (uint32_t key = 0; key < KEYS; key++) {
        ck_assert_uint_eq(key_read(keyspace_of(0).id, key), UINT32_MAX);
        ck_assert_uint_eq(key_read(keyspace_of(1).id, key), world.live.values[1][key]);
    }
    world_end();
}
END_TEST

static uint32_t ready_count(void)
{
    uint32_t count = 0;
    for (uint32_t node = 1; node <= world.nodes; node++) count += http_is_ready(cluster_worker(cluster, node));
    return count;
}

/* Some of the five nodes have no replica of a given partition. */
START_TEST(no_node_is_ready_while_a_swap_refuses_commands)
{
    uint32_t sources[SPACES];
    struct process p;
    world_begin(3, 5, 1);
    struct content backup = backup_make();
    process_init(&p);
    ck_assert(hidden_load(&p, &backup, sources) == KV_OK && commit(&p, sources, RESTORE_KEEPS) == KV_OK);
    uint32_t id = p.staging.record.id;
    process_end(&p);
    while (outcome_of(id).phase < RESTORE_SAVING) run_ms(1);
    ck_assert_uint_eq(ready_count(), world.nodes);
    RUN_UNTIL(ready_count() == 0)
    ck_assert_uint_eq(key_read(keyspace_of(0).id, 0), UINT32_MAX);
    while (outcome_of(id).phase != RESTORE_ENDED) run_ms(100);
    RUN_UNTIL(ready_count() == world.nodes)
    world_end();
}
END_TEST

/* The operator knows the keys that a restore has replaced only by the restore's id. */
START_TEST(doctor_names_a_hidden_keyspace_by_its_restore)
{
    uint32_t sources[SPACES];
    struct process p;
    world_begin(3, 3, 1);
    struct content backup = backup_make();
    process_init(&p);
    ck_assert(hidden_load(&p, &backup, sources) == KV_OK && commit(&p, sources, RESTORE_KEEPS) == KV_OK &&
              staging_await(&p.staging) == KV_OK);
    process_end(&p);
    ck_assert_int_eq(keyspace_drop(keyspace_of(1).id, "JOB"), KV_OK);
    RUN_UNTIL(hidden_count() == SPACES)
    cluster_crash(cluster, 3, SIM_KILL);
    run_ms(15000);
    const char *findings = ask(1, "KVDOCTOR");
    ck_assert_msg(strstr(findings, HIDDEN_PREFIX) == nullptr && strstr(findings, "keys of restore 1)") != nullptr, "%s",
                  findings);
    world_end();
}
END_TEST

/* Finds a partition of `default` that has two voters on nodes which partition 0 can spare. */
static const struct descriptor *partition_to_lose(uint32_t lost[2])
{
    const struct worker *w = cluster_worker(cluster, 1);
    const struct descriptor *catalog = map_descriptor(map_get(w, KV_PARTITION_SYSTEM));
    const struct partition *p;
    for (uint32_t i = 0; (p = map_at(w, i)) != nullptr; i++) {
        const struct descriptor *d = map_descriptor(p);
        for (uint32_t a = 0; d->keyspace == KV_KEYSPACE_DEFAULT && a < d->replica_count; a++) {
            lost[0] = d->replicas[a].node;
            lost[1] = d->replicas[(a + 1) % d->replica_count].node;
            if (2 * (has_member(catalog, lost[0]) + has_member(catalog, lost[1])) < (int)catalog->replica_count)
                return d;
        }
    }
    ck_abort_msg("every pair of nodes is needed by partition 0");
}

static enum kv_err give_up(uint32_t partition)
{
    char command[32];
    (void)snprintf(command, sizeof command, "KSSUCCEED %u -", partition);
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    ask(contact(), command);
    return last.err;
}

/* The lost nodes come back afterwards in the second run, and their replicas must end. */
START_TEST(a_lost_partition_is_given_up_and_refilled)
{
    uint32_t lost[2], ids[64], count = 0, sources[SPACES];
    struct process p;
    world_begin(7, 5, 8);
    struct content backup = backup_make();
    uint32_t id = partition_to_lose(lost)->id;
    ck_assert_int_eq(give_up(id), KV_CONDITION);
    for (uint32_t i = 0; i < 2; i++) cluster_crash(cluster, lost[i], SIM_KILL);
    run_ms(30000);
    const struct partition *at;
    for (uint32_t i = 0; (at = map_at(cluster_worker(cluster, contact()), i)) != nullptr; i++)
        if (has_member(map_descriptor(at), lost[0]) && has_member(map_descriptor(at), lost[1]) && at->id != 0)
            ids[count++] = at->id;
    for (uint32_t i = 0; i < count; i++) ck_assert_msg(give_up(ids[i]) == KV_OK, "%u: %s", ids[i], last.text.data);
    ck_assert_int_eq(give_up(id), KV_NOT_FOUND);
    run_ms(3000);
    uint32_t refused = 0;
    for (uint32_t space = 0; space < SPACES; space++)
        for (uint32_t key = 0; key < KEYS; key++) {
            if (key_read(keyspace_of(space).id, key) != UINT32_MAX) continue;
            world.live.values[space][key] = backup.values[space][key];
            refused++;
        }
    ck_assert(refused > 0 && refused < SPACES * KEYS);
    process_init(&p);
    ck_assert_msg(hidden_load(&p, &backup, sources) == KV_OK && commit(&p, sources, RESTORE_REFILLS) == KV_OK &&
                      staging_await(&p.staging) == KV_OK,
                  "%s", p.link.why);
    process_end(&p);
    live_check();
    for (uint32_t i = 0; _i == 1 && i < 2; i++) ck_assert(cluster_start(cluster, lost[i]));
    run_ms(30000);
    for (uint32_t node = 1; node <= world.nodes; node++)
        ck_assert(!cluster_up(cluster, node) || worker_group(cluster_worker(cluster, node), id) == nullptr);
    live_check();
    world_end();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("careless restores");
    TCase *c = tcase_create("restores");
    tcase_set_timeout(c, 120);
    tcase_add_loop_test(c, no_mistake_costs_an_acknowledged_write, 0, unit_sized(4, 24));
    tcase_add_loop_test(c, a_lost_partition_is_given_up_and_refilled, 0, 2);
    tcase_add_test(c, a_swap_that_turns_back_without_its_saved_copy_stays_closed);
    tcase_add_test(c, no_node_is_ready_while_a_swap_refuses_commands);
    tcase_add_test(c, doctor_names_a_hidden_keyspace_by_its_restore);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
