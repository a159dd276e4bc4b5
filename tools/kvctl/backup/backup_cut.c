#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/base/text.h"
#include "server/backup/restore_plan.h"
#include "tools/kvctl/backup/backup.h"

/* Takes all workers through the steps of server/backup/backup.h, and begins again if that yields no whole cut. */
enum { POLL_US = 2000, RETRY_US = 1000 * 1000, RENEW_SECONDS = 5, PATIENCE_SECONDS = 20, CHECKPOINT_SECONDS = 120 };
enum { FOLLOWERS_US = 300 * 1000 }; /* some heartbeats, and well within the life of a fence */
enum { AGAIN = -1 }; /* beside the exit codes */

static double now(const struct cut *c)
{
    return (double)env_now_ns(kv_client_env(kv_client_of(c->k->kv))) / 1e9;
}

/* Sends one step to all workers. Returns one that failed, or NULL. */
static struct worker_call *step(struct cut *c, const char *name, bool *are_ready)
{
    const struct kv_slice args[] = {kv_str(name), kv_str(c->id)};
    struct worker_call *failed = NULL, *end = c->workers + c->worker_count;
    *are_ready = true;
    for (struct worker_call *w = c->workers; w < end; w++) worker_call_send(c->k, w, KV_OP_KVBACKUP, args, 2);
    for (struct worker_call *w = c->workers; w < end; w++) {
        json_t *reply = worker_call_wait(c->k, w) == KV_OK ? worker_call_json(w) : NULL;
        if (w->result.err != KV_OK) failed = w;
        *are_ready &= json_is_true(json_object_get(reply, "ready"));
        json_decref(reply);
    }
    return failed;
}

static void workers_release(struct cut *c)
{
    bool are_ready;
    (void)step(c, "END", &are_ready);
    for (uint32_t i = 0; i < c->worker_count; i++) kv_buf_free(&c->workers[i].value);
    json_decref(c->views);
    free(c->workers);
    free(c->ranges);
    kv_arena_free(&c->arena);
    *c = (struct cut){.k = c->k, .only = c->only, .awaits_followers = c->awaits_followers};
}

void cut_end(struct cut *c)
{
    if (c->k->kv != NULL) workers_release(c);
}

void cut_renew(struct cut *c)
{
    bool are_ready;
    if (now(c) < c->renewed + RENEW_SECONDS) return;
    (void)step(c, "UNFENCE", &are_ready); /* a failure shows when that worker is read */
    c->renewed = now(c);
}

static int workers_find(struct cut *c)
{
    enum { WORKERS_MAX = 64 };
    int code;
    uint32_t count;
    struct node *nodes = nodes_read_status(c->k, &count, &code);
    if (nodes == NULL) return code;
    c->workers = calloc((size_t)count * WORKERS_MAX, sizeof *c->workers);
    for (uint32_t i = 0; i < count && c->workers != NULL; i++) {
        if (nodes[i].state == KV_NODE_REMOVED) continue;
        if (nodes[i].json == NULL) c->absent[c->absent_count++] = nodes[i].id;
        c->absent_storage_count += nodes[i].json == NULL && kv_node_has(nodes[i].roles, KV_NODE_STORAGE);
        uint64_t workers = nodes[i].json == NULL ? 0 : nodes_number(nodes[i].json, "workers");
        for (uint32_t w = 0; w < workers && w < WORKERS_MAX; w++)
            c->workers[c->worker_count++] = (struct worker_call){.node = nodes[i].id, .worker = w};
    }
    nodes_free(nodes, count);
    return c->workers != NULL ? EXIT_OK : EXIT_INTERNAL;
}

static bool key_of(json_t *range, const char *field, struct kv_key *out)
{
    struct kv_slice hex = kv_str(nodes_text(range, field));
    out->size = (uint16_t)(hex.size / 2);
    return hex.size <= 2 * sizeof out->bytes && kv_hex_decode(hex, out->bytes, out->size);
}

static int range_cmp(const void *a, const void *b)
{
    return kv_slice_cmp(kv_key_slice(&((const struct cut_range *)a)->from),
                        kv_key_slice(&((const struct cut_range *)b)->from));
}

/* From the replies to UNFENCE. What cannot be taken shows as a gap. */
static void ranges_collect(struct cut *c)
{
    c->views = json_array();
    for (struct worker_call *w = c->workers; w < c->workers + c->worker_count; w++) {
        json_t *reply = worker_call_json(w), *list = json_object_get(reply, "ranges");
        if (json_array_append(c->views, reply != NULL ? reply : json_null()) != 0) json_array_clear(c->views);
        struct cut_range *grown = realloc(c->ranges, (c->range_count + json_array_size(list) + 1) * sizeof *grown);
        if (grown != NULL) c->ranges = grown;
        for (size_t i = 0; grown != NULL && i < json_array_size(list); i++) {
            struct cut_range *r = &c->ranges[c->range_count];
            json_t *range = json_array_get(list, i);
            r->source = w;
            r->partition = (uint32_t)nodes_number(range, "partition");
            r->bytes = nodes_number(range, "bytes");
            c->range_count += key_of(range, "from", &r->from) && key_of(range, "to", &r->to);
        }
        json_decref(reply);
    }
    if (c->range_count > 0) qsort(c->ranges, c->range_count, sizeof *c->ranges, range_cmp);
}

static bool is_covered(const struct cut *c, const struct kv_keyspace *k)
{
    struct kv_key at, end;
    kv_key_start(k->kind, k->id, &at);
    kv_key_end(k->kind, k->id, &end);
    for (const struct cut_range *r = c->ranges; r < c->ranges + c->range_count; r++) {
        if (kv_key_keyspace(kv_key_slice(&r->from)) != k->id) continue;
        if (!kv_slice_eq(kv_key_slice(&r->from), kv_key_slice(&at))) return false;
        at = r->to;
    }
    return kv_slice_eq(kv_key_slice(&at), kv_key_slice(&end));
}

static json_t *view_field(const struct cut *c, const struct worker_call *w, const char *field)
{
    return json_object_get(json_array_get(c->views, (size_t)(w - c->workers)), field);
}

bool cut_can_salvage(const struct cut *c, const struct worker_call *w)
{
    return view_field(c, w, "ap") != NULL;
}

struct worker_call *cut_next_copy(const struct cut *c, const struct cut_range *r, const struct worker_call *after)
{
    char id[12];
    (void)snprintf(id, sizeof id, "%u", r->partition);
    json_t *applied = json_object_get(view_field(c, r->source, "copies"), id);
    for (struct worker_call *w = c->workers; w < c->workers + c->worker_count; w++)
        if (w != r->source && (after == r->source || w > after) &&
            json_equal(applied, json_object_get(view_field(c, w, "copies"), id)))
            return w;
    return NULL;
}

static void range_add(struct kv_buf *ranges, struct kv_arena *arena, struct kv_slice from, struct kv_slice to)
{
    struct kv_range own = {kv_arena_copy(arena, from), kv_arena_copy(arena, to)};
    if (own.from.data != NULL && own.to.data != NULL) kv_buf_append(ranges, &own, sizeof own);
}

/* A node of an earlier release does not say what it has, so the map must do. */
static void owned_ranges_add(const struct cut *c, const struct worker_call *w, struct kv_buf *ranges,
                             struct kv_arena *arena)
{
    const struct kv_map_info *map = kv_client_map(kv_client_of(c->k->kv));
    json_t *list = view_field(c, w, "ap");
    struct kv_key from, to;
    for (size_t i = 0; i < json_array_size(list); i++)
        if (key_of(json_array_get(list, i), "from", &from) && key_of(json_array_get(list, i), "to", &to))
            range_add(ranges, arena, kv_key_slice(&from), kv_key_slice(&to));
    for (uint32_t i = 0; list == NULL && w->worker == 0 && map != NULL && i < map->partition_count; i++)
        for (uint32_t n = 0; n < map->partitions[i].node_count; n++)
            if (map->partitions[i].nodes[n] == w->node)
                range_add(ranges, arena, map->partitions[i].from, map->partitions[i].to);
}

uint32_t cut_owners_min(const struct cut *c, const struct kv_keyspace *k, const bool *is_excluded)
{
    struct kv_buf ranges = {0};
    struct kv_arena arena = {0};
    struct kv_key where;
    for (uint32_t i = 0; i < c->worker_count; i++)
        if (is_excluded == NULL || !is_excluded[i]) owned_ranges_add(c, &c->workers[i], &ranges, &arena);
    uint32_t fewest = backup_copies_min(k, (const struct kv_range *)(const void *)ranges.data,
                                        (uint32_t)(ranges.size / sizeof(struct kv_range)), &where);
    kv_arena_free(&arena);
    kv_buf_free(&ranges);
    return fewest;
}

static int keyspaces_choose(struct cut *c)
{
    int code = backup_keyspaces(c->k, &c->arena, &c->keyspaces, &c->keyspace_count);
    if (code != EXIT_OK || c->only == NULL) return code;
    c->keyspaces = backup_keyspace_named(c->keyspaces, c->keyspace_count, kv_str(c->only));
    c->keyspace_count = c->keyspaces != NULL;
    if (c->keyspaces != NULL) return EXIT_OK;
    kvctl_say(c->k, "there is no keyspace %s; next: kvctl keyspace list", c->only);
    return EXIT_NOT_FOUND;
}

static int attempt(struct cut *c, char why[KV_TEXT_BYTES + 32])
{
    static const char *const steps[] = {"PREPARE", "FENCE", "PIN", "UNFENCE"};
    (void)snprintf(c->id, sizeof c->id, "%u%u", 1 + randombytes_uniform(999999999), randombytes_uniform(999999999));
    int code = workers_find(c);
    if (code == EXIT_OK) code = keyspaces_choose(c);
    if (code != EXIT_OK) return code;
    double deadline = now(c) + (c->k->timeout_given ? c->k->timeout_ms / 1e3 : CHECKPOINT_SECONDS);
    for (size_t i = 0; i < sizeof steps / sizeof steps[0];) {
        bool are_ready;
        const struct worker_call *failed = step(c, steps[i], &are_ready);
        if (failed != NULL && i == 0 && !router_retryable(failed->result.err)) return worker_call_fail(c->k, failed);
        if (failed != NULL) (void)snprintf(why, KV_TEXT_BYTES + 32, "node %u: %s", failed->node, failed->result.text);
        else (void)snprintf(why, KV_TEXT_BYTES + 32, "a checkpoint does not end, or a leader has no quorum");
        if (failed != NULL || (!are_ready && now(c) > deadline)) return AGAIN;
        if (are_ready && c->awaits_followers && strcmp(steps[i], "FENCE") == 0) usleep(FOLLOWERS_US);
        if (are_ready) i++;
        else usleep(i == 0 ? 10 * POLL_US : POLL_US);
    }
    ranges_collect(c);
    c->renewed = now(c);
    for (const struct kv_keyspace *k = c->keyspaces; k < c->keyspaces + c->keyspace_count; k++) {
        if (k->mode == KV_MODE_AP ? cut_owners_min(c, k, NULL) > 0 : is_covered(c, k)) continue;
        (void)snprintf(why, KV_TEXT_BYTES + 32, "a partition of keyspace %.*s has no %s", (int)k->name.size,
                       (const char *)k->name.data,
                       k->mode == KV_MODE_AP ? "owner that answers and has all its rows" : "steady leader");
        return AGAIN;
    }
    return EXIT_OK;
}

int cut_make(struct cut *c)
{
    char why[KV_TEXT_BYTES + 32];
    struct kvctl *k = c->k;
    int code = kvctl_open(k);
    if (code != EXIT_OK) return code;
    double deadline = now(c) + (k->timeout_given ? k->timeout_ms / 1e3 : PATIENCE_SECONDS);
    for (uint32_t attempts = 1; (code = attempt(c, why)) == AGAIN; attempts++) {
        workers_release(c);
        if (attempts >= 3 && now(c) > deadline) {
            kvctl_say(k, "no consistent cut: %s; next: kvctl status", why);
            return EXIT_NO_QUORUM;
        }
        usleep(RETRY_US);
    }
    return code;
}
