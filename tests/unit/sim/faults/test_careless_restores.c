/* A careless operator restores two keyspaces of a simulated cluster while a client writes. Restores are killed at any
 * turn, overtaken, cancelled in any phase, and undone twice, and nodes crash during swaps. After each step:
 *
 * (1) Both keyspaces hold exactly the backup if the restore has succeeded, and otherwise every acknowledged write.
 * (2) An undo brings back every write that was acknowledged before the swap.
 * (3) The keyspaces take writes, and no hidden keyspace outlasts its restore.
 * (4) During a swap, every node counts the old keys or the new ones, or refuses. Replaced storage serves nothing.
 * (5) Every write has a higher version than all earlier ones of its key, and so has a value that a restore or an
 *     undo brings back.
 * (6) A consumer of the change feed has the same keys, and sees each restored key once. */
#include <stdio.h>

#include "client/base/hash.h"
#include "client/wire/feed.h"
#include "server/backup/restore/swap_impl.h"
#include "server/cluster/ownership.h"
#include "server/core/feature.h"
#include "server/protocol/http/exchange.h"
#include "tests/unit/sim/commands.h"
#include "tools/recovery/archive/loader.h"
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
    struct kv_version highest[SPACES][KEYS]; /* that any client has seen */
    struct consumer {
        struct kv_buf cursor;
        uint32_t values[KEYS]; /* UINT32_MAX for a hash, whose event has no value */
        struct kv_version versions[KEYS];
        uint32_t puts, unread; /* The latter counts the writes since the consumer last read. */
    } consumers[SPACES];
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
static bool client_write_to(const uint32_t ids[SPACES], struct content *into)
{
    uint32_t space = (uint32_t)draw(SPACES), key = (uint32_t)draw(KEYS);
    key_write(ids[space], key, ++world.last_value);
    ck_assert(!is_refusal() || last.applied != KV_APPLIED_MAYBE);
    if (is_refusal()) return false;
    into->values[space][key] = world.last_value;
    ck_assert(kv_version_cmp(last.version, world.highest[space][key]) > 0); /* (5) */
    world.highest[space][key] = last.version;
    world.consumers[space].unread++;
    return true;
}

static bool client_write(struct content *into)
{
    return client_write_to((const uint32_t[]){keyspace_of(0).id, keyspace_of(1).id}, into);
}

static uint32_t count_of(const struct content *c, uint32_t space)
{
    uint32_t count = 0;
    for (uint32_t key = 0; key < KEYS; key++) count += c->values[space][key] != 0;
    return count;
}

/* (4) */
static void counts_check(const struct content *coming)
{
    uint32_t space = (uint32_t)draw(SPACES), node = 1 + (uint32_t)draw(world.nodes);
    if (!cluster_up(cluster, node)) return;
    defaults.keyspace = keyspaces_named(cluster_worker(cluster, node), kv_str(names[space]))->id;
    uint32_t count = (uint32_t)strtoul(ask(node, "DBSIZE") + 1, nullptr, 10);
    ck_assert(is_refusal() || count == count_of(&world.live, space) || count == count_of(coming, space));
}

/* ---- the change feed ---- */

static void event_take(struct consumer *c, const struct kv_keyspace *k, const struct kv_event *e)
{
    for (uint32_t key = 0; key < KEYS; key++) {
        char name[8];
        struct kv_key encoded;
        struct kv_key_rule rule = {.keyspace = kv_key_keyspace(e->range.from), .kind = k->kind};
        (void)snprintf(name, sizeof name, "k%u", key);
        ck_assert_int_eq(kv_key_encode(&rule, kv_str(name), &encoded), KV_OK);
        if (e->type == KV_EVENT_FLUSH && kv_range_has(e->range, kv_key_slice(&encoded))) c->values[key] = 0;
        if (e->type != KV_EVENT_PUT || !kv_slice_eq(e->key, kv_str(name))) continue;
        ck_assert(e->has_value == (key % 3 != 2) && kv_version_cmp(e->version, c->versions[key]) >= 0);
        c->values[key] = e->has_value ? (uint32_t)strtoul((const char *)e->value.data + 1, nullptr, 10) : UINT32_MAX;
        c->versions[key] = e->version;
        c->puts++;
    }
}

/* Reads the feed to its end, and returns the number of puts. */
static uint32_t feed_consume(uint32_t space)
{
    struct consumer *c = &world.consumers[space];
    struct kv_keyspace k = keyspace_of(space);
    defaults.keyspace = k.id;
    c->puts = c->unread = 0;
    for (uint32_t polls = 0, has_caught_up = 0; !has_caught_up; polls++) {
        ck_assert_uint_lt(polls, 100);
        ask_args(contact(), KV_OP_KVWATCH,
                 (struct kv_slice[]){kv_buf_slice(&c->cursor), kv_str(""), kv_str("2000"), kv_str("2")}, 4);
        ck_assert_msg(last.err == KV_OK, "%s", last.text.data);
        struct kv_slice rest = kv_buf_slice(&last.text);
        struct resp_value all, cursor, flag, v;
        ck_assert(resp_next(&rest, SIZE_MAX, &all) == KV_OK && resp_next(&rest, SIZE_MAX, &cursor) == KV_OK &&
                  resp_next(&rest, SIZE_MAX, &flag) == KV_OK);
        for (int64_t i = 2; i < all.number; i++) {
            struct kv_event e;
            ck_assert_int_eq(resp_next(&rest, SIZE_MAX, &v), KV_OK);
            if (v.type != RESP_BULK) continue;
            ck_assert(kv_event_decode(v.text, k.kind, &e));
            event_take(c, &k, &e);
        }
        has_caught_up = flag.number != 0;
        kv_buf_clear(&c->cursor);
        kv_buf_append_slice(&c->cursor, cursor.text);
    }
    return c->puts;
}

/* (6) */
static void consumers_check(void)
{
    for (uint32_t space = 0; space < SPACES; space++) {
        (void)feed_consume(space);
        for (uint32_t key = 0; key < KEYS; key++) {
            uint32_t value = world.live.values[space][key];
            ck_assert_uint_eq(world.consumers[space].values[key], value != 0 && key % 3 == 2 ? UINT32_MAX : value);
        }
    }
}

static void keys_check(void)
{
    for (uint32_t space = 0; space < SPACES; space++)
        for (uint32_t key = 0; key < KEYS; key++)
            ck_assert_uint_eq(key_read(keyspace_of(space).id, key), world.live.values[space][key]);
    ck_assert_msg(client_write(&world.live), "%s", last.text.data);
}

static void live_check(void)
{
    keys_check();
    consumers_check();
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

static const enum restore_phase phases[] = {RESTORE_PREPARING, RESTORE_RETIRING, RESTORE_OPENING};

static void replaced_check(const uint32_t old_ids[SPACES], const struct content *result)
{
    for (uint32_t space = 0; space < SPACES; space++) {
        RUN_UNTIL(keyspace_of(space).id != old_ids[space])
        ck_assert_uint_eq(key_read(old_ids[space], 0), UINT32_MAX); /* (4) */
        uint64_t sent_ns = sim_now_ns(sim); /* A transaction does not wait for the storage to open again. */
        ask(contact(), "MGET k0 k1 k2 k3 k9");
        ck_assert(is_refusal());
        ask(contact(), "MSET k0 1 k1 1 k2 1 k3 1 k9 1");
        ck_assert(is_refusal());
        ck_assert_uint_lt(sim_now_ns(sim) - sent_ns, KV_MS(500));
        key_write(old_ids[space], 0, 1);
        ck_assert(is_refusal());
        for (uint32_t key = 0; key < KEYS; key++) {
            if (key_read(keyspace_of(space).id, key) == 0) continue;
            ck_assert(kv_version_cmp(last.version, world.highest[space][key]) > 0); /* (5) */
            world.highest[space][key] = last.version;
        }
    }
    world.live = *result;
}

/* Lets the restore end, with mishaps in drawn phases. `result` is what it brings. */
static void swap_follow(uint32_t id, const uint32_t old_ids[SPACES], const struct content *result)
{
    enum restore_phase phase = phases[draw(3)];
    uint64_t mishap = draw(4);
    ck_assert(id < RESTORES);
    struct outcome now;
    for (uint32_t i = 0; (now = outcome_of(id)).phase != RESTORE_ENDED; i++) {
        ck_assert_msg(i < 20000, "restore %u never ends", id);
        if (now.phase == RESTORE_LOADING) run_ms(500);
        if (now.phase != RESTORE_OPENING) (void)client_write_to(old_ids, &world.live);
        if (draw(4) == 0) counts_check(result);
        if (now.phase != phase || mishap >= 2) continue;
        run_ms(draw(6));
        if (mishap == 0) node_restart();
        else (void)verb_send("CANCEL", id);
        phase = phases[draw(3)];
        mishap = draw(6);
    }
    if (now.is_cancelled) return;
    world.replaced[id] = world.live;
    replaced_check(old_ids, result);
    for (uint32_t space = 0; space < SPACES; space++) {
        uint32_t wanted = world.consumers[space].unread + count_of(result, space);
        ck_assert_uint_eq(feed_consume(space), wanted); /* (6) */
    }
}

static void restore_run(void)
{
    struct process p, rival;
    struct content backup = backup_make(), other = backup_make();
    uint32_t sources[SPACES], rival_sources[SPACES], old_ids[SPACES] = {keyspace_of(0).id, keyspace_of(1).id};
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
    if (id != 0) swap_follow(id, old_ids, &backup);
}

static void undo_run(uint32_t id)
{
    struct process p;
    struct kv_arena arena = {0};
    struct restore_list list;
    ck_assert_int_eq(restores_read(&world.reader.link, &arena, &list), KV_OK);
    const struct restore_record *r = restore_list_find(&list, id);
    const uint32_t old_ids[SPACES] = {keyspace_of(0).id, keyspace_of(1).id};
    process_init(&p);
    enum kv_err err = r != nullptr ? staging_undo(&p.staging, r) : KV_NOT_FOUND;
    ck_assert_msg((err == KV_OK) == (r != nullptr && restore_has_succeeded(r) && r->undone_by == 0), "%s", p.link.why);
    uint32_t own = p.staging.record.id;
    process_end(&p);
    kv_arena_free(&arena);
    if (err == KV_OK) swap_follow(own, old_ids, &world.replaced[id]);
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

static void (*tune)(void *context, struct config *c);

static void world_begin(uint64_t seed, uint32_t nodes, uint32_t partitions)
{
    static struct kv_slice split;
    memset(&world, 0, sizeof world);
    world.random = seed;
    world.nodes = nodes;
    split = kv_str("k5");
    start((struct cluster_options){.nodes = nodes, .replicas = 3, .partitions = partitions, .tune = tune});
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
    for (uint32_t space = 0; space < SPACES; space++) {
        struct kv_keyspace k = keyspace_of(space);
        k.feed_ms = 3600000;
        k.alters_feed = true;
        define_keyspace(KV_OP_KSALTER, &k);
        run_ms(500);
        (void)feed_consume(space);
    }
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
    for (uint32_t space = 0; space < SPACES; space++) kv_buf_free(&world.consumers[space].cursor);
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

START_TEST(a_swap_that_loses_its_source_leaves_the_keys)
{
    uint32_t sources[SPACES];
    struct process p;
    world_begin(3, 3, 3);
    struct content backup = backup_make();
    process_init(&p);
    ck_assert(hidden_load(&p, &backup, sources) == KV_OK && commit(&p, sources, RESTORE_KEEPS) == KV_OK);
    ck_assert_int_eq(keyspace_drop(sources[1], "JOB"), KV_CONDITION);
    ck_assert_int_eq(keyspace_drop(sources[1], "FORCE"), KV_OK);
    ck_assert_int_eq(staging_await(&p.staging), KV_CONDITION);
    process_end(&p);
    live_check();
    world_end();
}
END_TEST

static struct kv_version version_of(uint32_t key)
{
    char command[24];
    (void)snprintf(command, sizeof command, "KVGET many%u", key);
    defaults.keyspace = keyspace_of(0).id;
    ask(contact(), command);
    ck_assert(!is_refusal());
    return last.version;
}

/* The keys take several pages. */
START_TEST(an_undo_gives_every_key_a_new_version)
{
    enum { COUNT = 40 };
    static const uint8_t value[30000];
    uint32_t sources[SPACES];
    struct process p;
    world_begin(3, 3, 1);
    defaults.keyspace = keyspace_of(0).id;
    for (uint32_t key = 0; key < COUNT; key++) {
        char name[16];
        (void)snprintf(name, sizeof name, "many%u", key);
        ask_args(1, KV_OP_SET, (struct kv_slice[]){kv_str(name), kv_slice(value, sizeof value)}, 2);
    }
    struct kv_version before = version_of(COUNT - 1);
    process_init(&p);
    ck_assert(hidden_load(&p, &world.live, sources) == KV_OK && commit(&p, sources, RESTORE_KEEPS) == KV_OK &&
              staging_await(&p.staging) == KV_OK);
    struct process undoing;
    process_init(&undoing);
    ck_assert(staging_undo(&undoing.staging, &p.staging.record) == KV_OK && staging_await(&undoing.staging) == KV_OK);
    process_end(&undoing);
    process_end(&p);
    RUN_UNTIL(keyspace_of(0).id == KV_KEYSPACE_DEFAULT)
    for (uint32_t key = 0; key < COUNT; key++) ck_assert_int_gt(kv_version_cmp(version_of(key), before), 0);
    world_end();
}
END_TEST

/* The second restore has read the catalog before the first one swapped, as kvctl does when it checks a large backup. */
START_TEST(a_restore_starts_above_one_that_has_overtaken_it)
{
    uint32_t sources[SPACES];
    struct process p;
    world_begin(3, 3, 1);
    struct kv_keyspace outdated = keyspace_of(0), hidden;
    process_init(&p);
    ck_assert(hidden_load(&p, &world.live, sources) == KV_OK && commit(&p, sources, RESTORE_KEEPS) == KV_OK);
    process_end(&p);
    process_init(&p);
    ck_assert(staging_begin(&p.staging, &(struct restore_part){.name = outdated.name}, 1, 0) == KV_OK &&
              staging_create(&p.staging, &outdated, &hidden) == KV_OK);
    RUN_UNTIL(keyspace_of(0).id == sources[0] && keyspaces_find(cluster_worker(cluster, 1), hidden.id) != nullptr)
    key_write(hidden.id, 0, 1);
    ck_assert(!is_refusal());
    uint32_t loaded_epoch = last.version.epoch;
    RUN_UNTIL((key_write(sources[0], 0, 2), !is_refusal()))
    ck_assert_uint_gt(loaded_epoch, last.version.epoch);
    process_end(&p);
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
START_TEST(a_swap_of_many_partitions_is_brief_and_the_nodes_stay_ready)
{
    uint32_t sources[SPACES];
    struct process p;
    world_begin(3, 5, 32);
    struct content backup = backup_make();
    process_init(&p);
    ck_assert(hidden_load(&p, &backup, sources) == KV_OK && commit(&p, sources, RESTORE_KEEPS) == KV_OK);
    uint32_t id = p.staging.record.id;
    process_end(&p);
    while (outcome_of(id).phase == RESTORE_PREPARING) ck_assert_uint_eq(ready_count(), world.nodes);
    uint64_t closed_ns = sim_now_ns(sim);
    while (outcome_of(id).phase != RESTORE_ENDED) ck_assert_uint_eq(ready_count(), world.nodes);
    ck_assert_uint_lt(sim_now_ns(sim) - closed_ns, KV_MS(50));
    world.live = backup;
    live_check();
    world_end();
}
END_TEST

/* The restored keyspace serves from these nodes until the balancer has moved its replicas, which copies every row. */
START_TEST(restored_partitions_begin_on_all_nodes)
{
    uint32_t sources[SPACES], replicas[6] = {};
    struct process p;
    world_begin(3, 5, 10);
    process_init(&p);
    ck_assert_int_eq(hidden_load(&p, &world.live, sources), KV_OK);
    const struct partition *at;
    for (uint32_t i = 0; (at = map_at(cluster_worker(cluster, 1), i)) != nullptr; i++)
        for (uint32_t node = 1; at->keyspace == sources[0] && node <= world.nodes; node++)
            replicas[node] += has_member(map_descriptor(at), node);
    for (uint32_t node = 1; node <= world.nodes; node++) ck_assert_uint_ge(replicas[node], 4);
    process_end(&p);
    world_end();
}
END_TEST

/* The first storage of `default` is deleted, and no node founds it again. */
START_TEST(the_cluster_restarts_after_default_was_replaced)
{
    uint32_t sources[SPACES];
    struct process p;
    world_begin(3, 3, 2);
    struct content backup = backup_make();
    process_init(&p);
    ck_assert(hidden_load(&p, &backup, sources) == KV_OK && commit(&p, sources, RESTORE_DISCARDS) == KV_OK &&
              staging_await(&p.staging) == KV_OK);
    process_end(&p);
    world.live = backup;
    consumers_check();
    ck_assert_int_eq(verb_send("FORGET", last_restore()), KV_OK);
    RUN_UNTIL(hidden_count() == 0)
    run_ms(_i == 0 ? 0 : 10000);
    for (uint32_t node = 1; node <= world.nodes; node++) cluster_crash(cluster, node, SIM_KILL);
    for (uint32_t node = 1; node <= world.nodes; node++) ck_assert(cluster_start(cluster, node));
    RUN_UNTIL(ready_count() == world.nodes)
    live_check();
    run_ms(10000);
    for (uint32_t node = 1; node <= world.nodes; node++)
        ck_assert(worker_group(cluster_worker(cluster, node), 1) == nullptr);
    world_end();
}
END_TEST

static void stay_unfinalized(void *, struct config *c)
{
    c->cluster_feature_level = FEATURE_LEVEL_OLDEST;
}

/* Takes the steps of a coordinator of 0.5.0 that has emptied `default`, and has kept its keys in `saved`. */
static void old_swap_begin(struct process *p, uint32_t saved)
{
    struct loader loader = {.link = &p->link, .patience_ms = 10000};
    struct kv_keyspace target = keyspace_of(0);
    struct restore_part part = {.name = target.name, .target = target.id, .saved = saved};
    struct restore_record asked = {.id = p->staging.record.id, .parts = &part, .part_count = 1},
                          *r = &p->staging.record;
    ck_assert_int_eq(loader_open(&loader), KV_OK);
    asked.token = loader.token;
    for (uint32_t node = 1; node <= world.nodes; node++) {
        struct swap *swap = cluster_worker(cluster, node)->swap;
        if (swap != nullptr) swap->due_ns = sim_now_ns(sim) + KV_SECONDS(3600);
    }
    ck_assert_msg(restore_call(&p->link, "COMMIT", &asked, &world.arena, r) == KV_OK, "%s", p->link.why);
    while (r->phase != RESTORE_MOVING) {
        asked = (struct restore_record){.id = r->id, .step = r->step, .phase = r->phase + 1};
        ck_assert_int_eq(restore_call(&p->link, "STEP", &asked, &world.arena, r), KV_OK);
    }
    ck_assert(loader_add_target(&loader, &target, &target) == KV_OK && loader_announce(&loader, HOLD_LOADING) == KV_OK);
    loader_clear(&loader, loader.targets);
    ck_assert_int_eq(loader_flush(&loader), KV_OK);
    loader_close(&loader);
    for (uint32_t node = 1; node <= world.nodes; node++)
        if (cluster_worker(cluster, node)->swap != nullptr) cluster_worker(cluster, node)->swap->due_ns = 0;
}

START_TEST(before_finalizing_only_empty_keyspaces_are_filled_and_old_swaps_turn_back)
{
    uint32_t sources[SPACES];
    struct process p;
    tune = stay_unfinalized;
    world_begin(5, 3, 2);
    struct content backup = backup_make();
    process_init(&p);
    ck_assert(hidden_load(&p, &backup, sources) == KV_OK && commit(&p, sources, RESTORE_KEEPS) == KV_CONDITION);
    live_check();
    for (uint32_t space = 0; space < SPACES; space++) {
        defaults.keyspace = keyspace_of(space).id;
        ck_assert_str_eq(ask(1, "FLUSHDB"), "+OK\r\n");
    }
    ck_assert_msg(commit(&p, sources, RESTORE_KEEPS) == KV_OK && staging_await(&p.staging) == KV_OK, "%s", p.link.why);
    process_end(&p);
    world.live = backup;
    live_check();

    process_init(&p);
    ck_assert_int_eq(hidden_load(&p, &world.live, sources), KV_OK);
    old_swap_begin(&p, sources[0]);
    run_ms(1000);
    ck_assert_ptr_nonnull(strstr(ask(1, "KVFINALIZE"), "is swapping"));
    ck_assert_uint_eq(key_read(keyspace_of(0).id, 0), UINT32_MAX);
    struct restore_record asked = {.id = p.staging.record.id};
    ck_assert_int_eq(restore_call(&p.link, "CANCEL", &asked, &world.arena, &p.staging.record), KV_OK);
    ck_assert_msg(staging_turn_back(&p.staging) == KV_OK && staging_await(&p.staging) == KV_CONDITION, "%s",
                  p.link.why);
    process_end(&p);
    live_check();
    RUN_UNTIL((ask(1, "KVFINALIZE"), last.err == KV_OK))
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
    ck_assert_msg(strstr(findings, HIDDEN_PREFIX) == nullptr && strstr(findings, "keys of restore 1") != nullptr, "%s",
                  findings);
    world_end();
}
END_TEST

/* A standby mirrors the hidden keyspaces of its primary, and has no record of their restores. */
START_TEST(doctor_names_no_restore_for_the_hidden_keyspace_of_a_standby)
{
    char name[KV_NAME_BYTES_MAX + 1];
    start((struct cluster_options){.nodes = 3, .replicas = 3, .partitions = 1});
    define_keyspace(
        KV_OP_KSCREATE,
        &(struct kv_keyspace){.name = hidden_name(RESTORE_OF_STANDBY, 7, name), .partitions = 1, .replicas = 3});
    cluster_crash(cluster, 3, SIM_KILL);
    run_ms(15000);
    const char *findings = ask(1, "KVDOCTOR");
    ck_assert_msg(strstr(findings, "4294967295") == nullptr && strstr(findings, "the primary's restores") != nullptr,
                  "%s", findings);
    finish();
}
END_TEST

/* A `default` that was restored into a small cluster wants more replicas once there are nodes, and so does its storage
 * after it has lost that name. */
START_TEST(doctor_asks_no_more_nodes_for_a_hidden_keyspace)
{
    struct kv_keyspace k = {.partitions = 1, .replicas = 1, .target.replicas = 3};
    char name[KV_NAME_BYTES_MAX + 1];
    start((struct cluster_options){.nodes = 1, .replicas = 1, .partitions = 1});
    k.name = hidden_name(RESTORE_OF_STANDBY, 7, name);
    define_keyspace(KV_OP_KSCREATE, &k);
    run_ms(15000);
    ck_assert_msg(strstr(ask(1, "KVDOCTOR"), "under_replicated") == nullptr, "%s", last.text.data);
    finish();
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
    keys_check();
    for (uint32_t i = 0; _i == 1 && i < 2; i++) ck_assert(cluster_start(cluster, lost[i]));
    run_ms(30000);
    for (uint32_t node = 1; node <= world.nodes; node++)
        ck_assert(!cluster_up(cluster, node) || worker_group(cluster_worker(cluster, node), id) == nullptr);
    keys_check();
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
    tcase_add_test(c, a_swap_that_loses_its_source_leaves_the_keys);
    tcase_add_test(c, an_undo_gives_every_key_a_new_version);
    tcase_add_test(c, a_restore_starts_above_one_that_has_overtaken_it);
    tcase_add_test(c, a_swap_of_many_partitions_is_brief_and_the_nodes_stay_ready);
    tcase_add_test(c, restored_partitions_begin_on_all_nodes);
    tcase_add_loop_test(c, the_cluster_restarts_after_default_was_replaced, 0, 2);
    tcase_add_test(c, before_finalizing_only_empty_keyspaces_are_filled_and_old_swaps_turn_back);
    tcase_add_test(c, doctor_names_a_hidden_keyspace_by_its_restore);
    tcase_add_test(c, doctor_names_no_restore_for_the_hidden_keyspace_of_a_standby);
    tcase_add_test(c, doctor_asks_no_more_nodes_for_a_hidden_keyspace);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
