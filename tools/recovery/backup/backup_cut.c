#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/base/text.h"
#include "server/backup/restore_plan.h"
#include "server/core/archive_hold.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/recovery/backup/backup.h"

/* Takes all nodes through the steps of server/backup/backup.h, and begins again if that yields no whole cut. */
enum { POLL_US = 2000, RETRY_US = 1000 * 1000, RENEW_SECONDS = 5, PATIENCE_SECONDS = 20, CHECKPOINT_SECONDS = 120 };
enum { FOLLOWERS_US = 300 * 1000 }; /* some heartbeats, and well within the life of a fence */
enum { AGAIN = -1, TAKEN = -2 };    /* These stand beside the exit codes. TAKEN: another backup has some node. */
enum { TURN_SECONDS = 3600 };       /* A backup waits so long for another one, unless a timeout is given. */
/* A node that holds up a step is named after SLOW_MS. One that leads nothing is left out then, or sooner while writes
 * are paused. If its rows would be of use, it is given WANTED_MS. */
enum { SLOW_MS = 3000, SLOW_FENCED_MS = 300, WANTED_MS = 30000 };
enum { WHY_BYTES = KV_TEXT_BYTES + 32 };

static double now(const struct cut *c)
{
    return (double)env_now_ns(kv_client_env(kv_client_of(c->k->kv))) / 1e9;
}

/* Sends one step to all nodes. Returns one that failed, or NULL. */
static struct node_call *step(struct cut *c, const char *name, bool *are_ready)
{
    const struct kv_slice args[] = {kv_str(name), kv_str(c->id)};
    struct node_call *failed = NULL, *end = c->nodes + c->node_count;
    *are_ready = true;
    for (struct node_call *n = c->nodes; n < end; n++) node_call_send(c->k, n, KV_OP_KVBACKUP, args, 2);
    for (struct node_call *n = c->nodes; n < end; n++) {
        json_t *reply = node_call_wait(c->k, n) == KV_OK ? node_call_json(n) : NULL;
        if (n->result.err != KV_OK) failed = n;
        *are_ready &= json_is_true(json_object_get(reply, "ready"));
        json_decref(reply);
    }
    return failed;
}

static void nodes_release(struct cut *c)
{
    bool are_ready;
    (void)step(c, "END", &are_ready);
    for (uint32_t i = 0; i < c->node_count; i++) kv_buf_free(&c->nodes[i].value);
    json_decref(c->views);
    free(c->nodes);
    free(c->ranges);
    kv_arena_free(&c->arena);
    *c = (struct cut){.k = c->k,
                      .only = c->only,
                      .only_ap = c->only_ap,
                      .allows_lost_ap = c->allows_lost_ap,
                      .awaits_followers = c->awaits_followers};
}

void cut_end(struct cut *c)
{
    if (c->k->kv != NULL) nodes_release(c);
}

void cut_renew(struct cut *c)
{
    bool are_ready;
    if (now(c) < c->renewed + RENEW_SECONDS) return;
    (void)step(c, "UNFENCE", &are_ready); /* a failure shows when that node is read */
    c->renewed = now(c);
}

static int nodes_find(struct cut *c)
{
    int code;
    uint32_t count;
    struct node *nodes = nodes_read_status(c->k, &count, &code);
    if (nodes == NULL) return code;
    c->nodes = calloc(count, sizeof *c->nodes);
    for (uint32_t i = 0; i < count && c->nodes != NULL; i++) {
        if (nodes[i].state == KV_NODE_REMOVED) continue;
        if (nodes[i].json != NULL) c->nodes[c->node_count++] = (struct node_call){.node = nodes[i].id};
        else c->absent[c->absent_count++] = nodes[i].id;
        c->absent_storage_count += nodes[i].json == NULL && kv_node_has(nodes[i].roles, KV_NODE_STORAGE);
    }
    nodes_free(nodes, count);
    return c->nodes != NULL ? EXIT_OK : EXIT_INTERNAL;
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
    for (struct node_call *n = c->nodes; n < c->nodes + c->node_count; n++) {
        json_t *reply = node_call_json(n), *list = json_object_get(reply, "ranges");
        if (json_array_append(c->views, reply != NULL ? reply : json_null()) != 0) json_array_clear(c->views);
        struct cut_range *grown = realloc(c->ranges, (c->range_count + json_array_size(list) + 1) * sizeof *grown);
        if (grown != NULL) c->ranges = grown;
        for (size_t i = 0; grown != NULL && i < json_array_size(list); i++) {
            struct cut_range *r = &c->ranges[c->range_count];
            json_t *range = json_array_get(list, i);
            r->source = n;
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

static json_t *view_field(const struct cut *c, const struct node_call *n, const char *field)
{
    return json_object_get(json_array_get(c->views, (size_t)(n - c->nodes)), field);
}

/* The latest hold decides: a restore loads no partition before it holds all, and releases none before it has ended. */
bool cut_is_held(const struct cut *c, const struct kv_keyspace *k)
{
    uint64_t latest = 0;
    for (const struct node_call *n = c->nodes; n < c->nodes + c->node_count; n++) {
        json_t *list = view_field(c, n, "holds");
        for (size_t i = 0; i < json_array_size(list); i++) {
            json_t *item = json_array_get(list, i);
            if (nodes_number(item, "keyspace") == k->id && nodes_number(item, "hold") > latest)
                latest = nodes_number(item, "hold");
        }
    }
    return hold_is_of_restore(latest);
}

struct node_call *cut_next_copy(const struct cut *c, const struct cut_range *r, const struct node_call *after)
{
    char id[12];
    (void)snprintf(id, sizeof id, "%u", r->partition);
    json_t *applied = json_object_get(view_field(c, r->source, "copies"), id);
    for (struct node_call *n = c->nodes; n < c->nodes + c->node_count; n++)
        if (n != r->source && (after == r->source || n > after) &&
            json_equal(applied, json_object_get(view_field(c, n, "copies"), id)))
            return n;
    return NULL;
}

static void range_add(struct kv_buf *ranges, struct kv_arena *arena, struct kv_slice from, struct kv_slice to)
{
    struct kv_range own = {kv_arena_copy(arena, from), kv_arena_copy(arena, to)};
    if (own.from.data != NULL && own.to.data != NULL) kv_buf_append(ranges, &own, sizeof own);
}

static void owned_ranges_add(const struct cut *c, const struct node_call *n, struct kv_buf *ranges,
                             struct kv_arena *arena)
{
    json_t *list = view_field(c, n, "ap");
    struct kv_key from, to;
    for (size_t i = 0; i < json_array_size(list); i++)
        if (key_of(json_array_get(list, i), "from", &from) && key_of(json_array_get(list, i), "to", &to))
            range_add(ranges, arena, kv_key_slice(&from), kv_key_slice(&to));
}

static uint32_t owners_min(const struct cut *c, const struct kv_keyspace *k, const bool *is_excluded,
                           struct kv_key *where)
{
    struct kv_buf ranges = {0};
    struct kv_arena arena = {0};
    for (uint32_t i = 0; i < c->node_count; i++)
        if (is_excluded == NULL || !is_excluded[i]) owned_ranges_add(c, &c->nodes[i], &ranges, &arena);
    uint32_t fewest = backup_copies_min(k, (const struct kv_range *)(const void *)ranges.data,
                                        (uint32_t)(ranges.size / sizeof(struct kv_range)), where);
    kv_arena_free(&arena);
    kv_buf_free(&ranges);
    return fewest;
}

uint32_t cut_owners_min(const struct cut *c, const struct kv_keyspace *k, const bool *is_excluded)
{
    struct kv_key where;
    return owners_min(c, k, is_excluded, &where);
}

/* False: `why` names a partition of the keyspace that could not be saved. */
static bool has_sources(const struct cut *c, const struct kv_keyspace *k, char why[WHY_BYTES])
{
    const struct kv_map_info *map = kv_client_map(kv_client_of(c->k->kv));
    bool is_ap = k->mode == KV_MODE_AP;
    struct kv_key where;
    char which[32] = "a partition";
    if (is_ap ? c->allows_lost_ap || owners_min(c, k, NULL, &where) > 0 : is_covered(c, k)) return true;
    for (uint32_t i = 0; is_ap && map != NULL && i < map->partition_count; i++) {
        const struct kv_partition_info *p = &map->partitions[i];
        if (p->keyspace == k->id && kv_range_has((struct kv_range){p->from, p->to}, kv_key_slice(&where)))
            (void)snprintf(which, sizeof which, "partition %u", p->id);
    }
    (void)snprintf(why, WHY_BYTES, "%s of keyspace %.*s has no %s", which, (int)k->name.size,
                   (const char *)k->name.data, is_ap ? "owner that answers and has all its rows" : "steady leader");
    return false;
}

static int keyspaces_choose(struct cut *c)
{
    int code = keyspaces_read(c->k, &c->arena, &c->keyspaces, &c->keyspace_count);
    if (code == EXIT_OK && c->only_ap) {
        uint32_t count = c->keyspace_count;
        c->keyspace_count = 0;
        for (uint32_t i = 0; i < count; i++)
            if (c->keyspaces[i].mode == KV_MODE_AP) c->keyspaces[c->keyspace_count++] = c->keyspaces[i];
    }
    if (code != EXIT_OK || c->only == NULL) return code;
    c->keyspaces = archive_keyspace_named(c->keyspaces, c->keyspace_count, kv_str(c->only));
    c->keyspace_count = c->keyspaces != NULL;
    if (c->keyspaces != NULL) return EXIT_OK;
    kvctl_say(c->k, "there is no keyspace %s; next: kvctl keyspace list", c->only);
    return EXIT_NOT_FOUND;
}

/* ---- slow nodes ---- */

static bool has_ap_keyspace(const struct cut *c)
{
    for (uint32_t i = 0; i < c->keyspace_count; i++)
        if (c->keyspaces[i].mode == KV_MODE_AP) return true;
    return false;
}

static bool is_storage_node(const struct cut *c, uint32_t node)
{
    const struct kv_map_info *map = kv_client_map(kv_client_of(c->k->kv));
    for (uint32_t i = 0; map != NULL && i < map->node_count; i++)
        if (map->nodes[i].id == node) return kv_node_has(map->nodes[i].roles, KV_NODE_STORAGE);
    return true;
}

/* It counts as down from here on. */
static void node_leave_out(struct cut *c, struct node_call *n)
{
    const struct kv_slice args[] = {kv_str("END"), kv_str(c->id)};
    node_call_send(c->k, n, KV_OP_KVBACKUP, args, 2);
    (void)node_call_wait(c->k, n); /* else it gives the backup up by itself */
    kvctl_say(c->k, "node %u is slow to finish a checkpoint; going on without it, as it leads nothing", n->node);
    c->absent[c->absent_count++] = n->node;
    c->absent_storage_count += is_storage_node(c, n->node);
    kv_buf_free(&n->value);
    c->node_count--;
    memmove(n, n + 1, (size_t)(c->nodes + c->node_count - n) * sizeof *n);
}

/* After a step for which some were not ready: leaves out those that it may, and names another in `why`. */
static void slow_nodes_judge(struct cut *c, bool is_fenced, double waited_ms, char why[WHY_BYTES])
{
    why[0] = '\0';
    for (uint32_t i = c->node_count; i-- > 0;) {
        struct node_call *n = &c->nodes[i];
        json_t *reply = node_call_json(n);
        bool is_ready = json_is_true(json_object_get(reply, "ready"));
        bool may_lead = !json_is_false(json_object_get(reply, "leads"));
        json_decref(reply);
        if (is_ready) continue;
        bool is_wanted = c->awaits_followers || (has_ap_keyspace(c) && is_storage_node(c, n->node));
        int patience_ms = is_wanted ? WANTED_MS : is_fenced ? SLOW_FENCED_MS : SLOW_MS;
        if (!may_lead && waited_ms >= patience_ms) node_leave_out(c, n);
        else
            (void)snprintf(why, WHY_BYTES, "node %u: a checkpoint does not end%s", n->node,
                           may_lead ? ", or a partition that it leads is slow or has no quorum" : "");
    }
}

/* ---- the cut ---- */

/* Repeats a step until all nodes are ready. */
static int step_complete(struct cut *c, const char *name, char why[WHY_BYTES])
{
    bool is_fenced = strcmp(name, "PREPARE") != 0, is_named = false, are_ready;
    double began = now(c), limit_ms = c->k->timeout_given ? c->k->timeout_ms : CHECKPOINT_SECONDS * 1e3;
    for (why[0] = '\0';; usleep(is_fenced ? POLL_US : 10 * POLL_US)) {
        const struct node_call *failed = step(c, name, &are_ready);
        if (failed != NULL && !is_fenced && failed->result.err == KV_CONDITION && !c->only_ap) return TAKEN;
        if (failed != NULL && !is_fenced && !router_retryable(failed->result.err)) return node_call_fail(c->k, failed);
        /* Fences lapse on all nodes, but the cause is the one that was not ready. */
        if (failed != NULL && (why[0] == '\0' || failed->result.err != KV_CONDITION))
            (void)snprintf(why, WHY_BYTES, "node %u: %s", failed->node, failed->result.text);
        if (failed != NULL) return AGAIN;
        if (are_ready) return EXIT_OK;
        double waited_ms = (now(c) - began) * 1e3;
        slow_nodes_judge(c, is_fenced, waited_ms, why);
        if (why[0] != '\0' && waited_ms > limit_ms) return AGAIN;
        if (why[0] == '\0' || waited_ms < SLOW_MS || is_named) continue;
        kvctl_say(c->k, "waiting for %s", why);
        is_named = true;
    }
}

static int attempt(struct cut *c, char why[WHY_BYTES])
{
    (void)snprintf(c->id, sizeof c->id, "%u%u", 1 + randombytes_uniform(999999999), randombytes_uniform(999999999));
    int code = nodes_find(c);
    if (code == EXIT_OK) code = keyspaces_choose(c);
    if (code == EXIT_OK) code = step_complete(c, "PREPARE", why);
    if (code == EXIT_OK) code = step_complete(c, "FENCE", why);
    if (code == EXIT_OK && c->awaits_followers) usleep(FOLLOWERS_US);
    if (code == EXIT_OK) code = step_complete(c, "PIN", why);
    if (code == EXIT_OK) code = step_complete(c, "UNFENCE", why);
    if (code != EXIT_OK) return code;
    ranges_collect(c);
    c->renewed = now(c);
    for (const struct kv_keyspace *k = c->keyspaces; k < c->keyspaces + c->keyspace_count; k++)
        if (!has_sources(c, k, why)) return AGAIN;
    if (c->only_ap || (c->range_count > 0 && c->ranges[0].partition == KV_PARTITION_SYSTEM)) return EXIT_OK;
    (void)snprintf(why, WHY_BYTES, "partition %d has no steady leader", KV_PARTITION_SYSTEM);
    return AGAIN;
}

/* The archiver's own backup does not wait, since a switchover waits for it with the writes stopped. Two backups may
 * each have got some of the nodes, so the pause is random. */
static int attempt_in_turn(struct cut *c, double *began, char why[WHY_BYTES])
{
    const struct kvctl *k = c->k;
    double since = now(c), patience = k->timeout_given ? k->timeout_ms / 1e3 : TURN_SECONDS;
    for (bool has_told = false;; has_told = true) {
        int code = attempt(c, why);
        if (code != TAKEN) return code;
        nodes_release(c);
        if (now(c) >= since + patience) {
            kvctl_say(k, "another backup is still running; next: try again, or give a longer --timeout");
            return EXIT_CONDITION;
        }
        if (!has_told && !k->quiet) kvctl_say(k, "waiting for another backup, or the archiver's, to end");
        usleep(RETRY_US / 4 + randombytes_uniform(RETRY_US / 2));
        *began = now(c);
    }
}

int cut_make(struct cut *c)
{
    char why[WHY_BYTES];
    struct kvctl *k = c->k;
    int code = kvctl_open(k);
    if (code != EXIT_OK) return code;
    double began = now(c), patience = k->timeout_given ? k->timeout_ms / 1e3 : PATIENCE_SECONDS;
    for (uint32_t attempts = 1; (code = attempt_in_turn(c, &began, why)) == AGAIN; attempts++) {
        nodes_release(c);
        if (now(c) > began + patience && (attempts >= 3 || now(c) > began + CHECKPOINT_SECONDS)) {
            kvctl_say(k, "no consistent cut: %s; next: kvctl status", why);
            return EXIT_NO_QUORUM;
        }
        if (now(c) > began + SLOW_MS / 1e3) kvctl_say(k, "trying again: %s", why);
        usleep(RETRY_US);
    }
    return code;
}
