#include "tools/kvctl/cluster/cmd_ready.h"

#include <inttypes.h>
#include <jansson.h>
#include <sodium.h>
#include <stdlib.h>
#include <time.h>

#include "client/base/host.h"
#include "client/base/text.h"
#include "client/kv_client.h"
#include "server/protocol/admin/survey.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/wrong_port.h"

/* ready: whether nodes really serve. For every node named by the target, through that node
 * alone: its map tiles the whole keyspace, each partition answers a linearizable read, its disk and those of its
 * leaders take writes, and every replica on the node is whole, by its own word and by its leader's. Waits for that
 * until the deadline; there is nothing to subscribe to, so it asks again after PAUSE_MS.
 *
 * A probe counts the keys of an empty range. That takes a leader that has committed an entry and still has its
 * majority, but reads and writes no key. */
enum {
    LOOK_MS = 1000, /* of each call of one look at a node; doubled after a slow look, since nodes may be far */
    LOOK_MS_MAX = 4000,
    PAUSE_MS = 20, /* until the next */
    WHY_BYTES = READY_WHY_BYTES
};

struct probe { /* one partition, through one node */
    struct kv_call call;
    struct kv_slice args[2];
    struct kv_key start; /* The map may be replaced while the probe is under way. */
    uint32_t partition;
    struct check *check;
};
struct check { /* one node */
    struct kvctl *kvctl;
    const char *address; /* as it was given */
    uint32_t node, timeout_ms;
    struct probe *probes;
    uint32_t count, open;
    char *why; /* WHY_BYTES: the first thing that is wrong */
    bool ignores_restores;
    bool is_denied; /* that is a missing right, which waiting does not mend */
};

static void fail(struct check *c, const char *format, ...) __attribute__((format(printf, 2, 3)));
static void fail(struct check *c, const char *format, ...)
{
    if (c->why[0] != '\0') return;
    va_list args;
    va_start(args, format);
    (void)vsnprintf(c->why, WHY_BYTES, format, args);
    va_end(args);
}

/* --- the probes ------------------------------------------------------------------------------ */

static void probe_done(struct kv_call *call)
{
    struct probe *p = container_of(call, struct probe, call);
    const struct kv_result *r = &call->result;
    if (r->err != KV_OK) {
        p->check->is_denied |= r->err == KV_DENIED && p->check->why[0] == '\0';
        fail(p->check, "partition %" PRIu32 ": %s", p->partition, r->text);
    }
    p->check->open--;
}

static uint32_t default_id(const struct kv_map_info *map)
{
    return map->keyspace_count > 0 ? map->keyspaces[0].id : KV_KEYSPACE_DEFAULT;
}

static void run_probes(struct check *c, const struct kv_map_info *map)
{
    for (uint32_t i = 0; i < map->partition_count; i++) {
        const struct kv_partition_info *partition = &map->partitions[i];
        if (partition->keyspace != default_id(map) || partition->from.size > sizeof c->probes->start.bytes) continue;
        struct probe *p = &c->probes[c->open++];
        *p = (struct probe){.start.size = (uint16_t)partition->from.size, .partition = partition->id, .check = c};
        memcpy(p->start.bytes, partition->from.data, partition->from.size);
    }
    for (struct probe *p = c->probes, *end = p + c->open; p < end; p++) {
        p->args[0] = p->args[1] = kv_key_slice(&p->start);
        p->call = (struct kv_call){.op = KV_OP_KVCOUNT,
                                   .args = p->args,
                                   .arg_count = 2,
                                   .node = c->node,
                                   .timeout_ms = c->timeout_ms,
                                   .done = probe_done};
        kv_client_call(kv_client_of(c->kvctl->kv), &p->call);
    }
    while (c->open > 0) kv_turn(c->kvctl->kv);
}

/* --- what the node says about itself ----------------------------------------------------------- */

static int partition_order(const void *a, const void *b)
{
    const struct kv_partition_info *const *x = a, *const *y = b;
    return kv_slice_cmp((*x)->from, (*y)->from);
}

/* Every slot of keyspace `default` in exactly one partition, each with a leader. */
static void check_map(struct check *c, const struct kv_map_info *map)
{
    const struct kv_partition_info **sorted = calloc(map->partition_count + 1, sizeof *sorted);
    if (sorted == NULL) {
        fail(c, "out of memory");
        return;
    }
    c->count = 0;
    if (map->partition_count == 0) fail(c, "partition 0 has no leader that it knows of; start a majority of the nodes");
    for (uint32_t i = 0; i < map->partition_count; i++) {
        const struct kv_partition_info *p = &map->partitions[i];
        if (p->leader == 0) fail(c, "partition %" PRIu32 " has no leader", p->id);
        if (p->keyspace == default_id(map)) sorted[c->count++] = p;
    }
    qsort(sorted, c->count, sizeof *sorted, partition_order);
    struct kv_key edge, end;
    kv_key_slot_start(default_id(map), 0, &edge);
    kv_key_slot_start(default_id(map), KV_SLOTS, &end);
    struct kv_slice next = kv_key_slice(&edge);
    for (uint32_t i = 0; i < c->count; next = sorted[i++]->to)
        if (!kv_slice_eq(sorted[i]->from, next)) fail(c, "knows only a part of the keyspace");
    if (c->count == 0 || !kv_slice_eq(next, kv_key_slice(&end)))
        fail(c, "knows only a part of the keyspace");
    free(sorted);
}

static bool is_among(json_t *groups, uint32_t partition)
{
    size_t i;
    json_t *group;
    json_array_foreach(groups, i, group) if (json_integer_value(json_object_get(group, "id")) == (json_int_t)partition) return true;
    return false;
}

/* A damaged replica is not open until its successor is there. */
static void check_held(struct check *c, const struct kv_map_info *map, json_t *groups)
{
    for (uint32_t i = 0; i < map->partition_count; i++) {
        const struct kv_partition_info *p = &map->partitions[i];
        for (uint32_t n = 0; n < p->node_count; n++)
            if (p->nodes[n] == c->node && !is_among(groups, p->id))
                fail(c, "has no open replica of partition %" PRIu32 "; if that lasts, next: kvctl doctor", p->id);
    }
}

static void check_bootstrap(struct check *c)
{
    struct kv_result r;
    if (kv_admin(c->kvctl->kv, c->node, KV_OP_KVSTATUS, NULL, 0, &r) != KV_OK) return;
    json_t *root = json_loadb((const char *)r.value.data, r.value.size, 0, NULL);
    if (nodes_status_is_empty(root)) fail(c, "%s", NODES_BOOTSTRAP_ADVICE);
    json_decref(root);
}

static json_t *status_read(struct check *c, uint32_t node, struct kv_result *r)
{
    if (kv_admin(c->kvctl->kv, node, KV_OP_KVSTATUS, NULL, 0, r) != KV_OK) return NULL;
    return json_loadb((const char *)r->value.data, r->value.size, 0, NULL);
}

/* A node with such a disk hands its leaderships over, unless no majority has a better one. */
static void check_disk(struct check *c, json_t *status)
{
    uint64_t node = nodes_number(status, "node");
    const char *stall = nodes_text(status, "disk_stall");
    if (json_is_true(json_object_get(status, "full"))) fail(c, "the disk of node %" PRIu64 " is full", node);
    if (stall[0] != '\0' && strcmp(stall, "none") != 0) fail(c, "the disk of node %" PRIu64 " does not answer", node);
}

static void check_loading(struct check *c, json_t *status)
{
    json_t *group;
    size_t i;
    json_array_foreach(json_object_get(status, "groups"), i, group)
    {
        if (!c->ignores_restores && json_is_true(json_object_get(group, "loading")))
            fail(c, "partition %" PRIu64 " refuses commands until its restore ends; next: kvctl doctor",
                 nodes_number(group, "id"));
    }
}

/* A leader that this machine cannot reach is passed over: the node may be the only one with a published port. */
static void check_replicas(struct check *c, json_t *own)
{
    struct survey *survey = survey_create();
    uint32_t asked[KV_NODES_MAX] = {c->node}, asked_count = 1;
    json_t *group;
    size_t i;
    survey_add(survey, own);
    check_disk(c, own);
    check_loading(c, own);
    json_array_foreach(json_object_get(own, "groups"), i, group)
    {
        struct kv_result r;
        uint32_t leader = (uint32_t)nodes_number(group, "leader"), at = 0;
        if (leader == 0) fail(c, "group %" PRIu64 " has no leader", nodes_number(group, "id"));
        while (at < asked_count && asked[at] != leader) at++;
        if (c->why[0] != '\0' || at < asked_count || asked_count == KV_NODES_MAX) continue;
        asked[asked_count++] = leader;
        json_t *status = status_read(c, leader, &r);
        survey_add(survey, status);
        check_disk(c, status);
        check_loading(c, status);
        json_decref(status);
    }
    struct survey_answer answer = survey_is_whole(survey, c->node);
    if (!answer.is_yes) fail(c, "%s", answer.why);
    survey_destroy(survey);
}

static struct kv_options options_for(const struct kvctl *k, const char *address)
{
    return (struct kv_options){
        .addresses = address, .key_file = k->target.key_file, .server_keys = k->target.server_keys};
}

/* A handle that has a map sends to the machine that the cluster lists for a node, and that may not be the one at the
 * address: it may have been replaced, or be a copy. The first map of a new handle is sure to come from the address. */
static void check_machine(struct check *c, const struct kv_map_info *listed)
{
    char key[2 * CHANNEL_KEY_BYTES + 1] = "", why[WHY_BYTES];
    struct kv_options o = options_for(c->kvctl, c->address);
    const struct kv_map_info *own;
    struct kv *kv;
    struct kv_result r;
    for (const struct kv_node_info *n = listed->nodes; n < listed->nodes + listed->node_count; n++)
        if (n->id == c->node && n->key.size == CHANNEL_KEY_BYTES)
            o.server_keys = sodium_bin2hex(key, sizeof key, n->key.data, n->key.size);
    if (kv_open(&o, &kv, why) != KV_OK) {
        fail(c, "%s", why);
        return;
    }
    kv_set_timeout(kv, c->timeout_ms);
    if (kv_map_read(kv, true, &own, &r) == KV_OK) check_map(c, own);
    else if (r.err != KV_WRONG_CLUSTER) fail(c, "%s", r.text);
    else fail(c, "another machine has its place as node %" PRIu32 "; next: stop this one", c->node);
    kv_close(kv);
}

static void check_status(struct check *c)
{
    struct kv_result r;
    json_t *own = status_read(c, c->node, &r);
    if (own == NULL) {
        c->is_denied = r.err == KV_DENIED;
        fail(c, "%s", r.err == KV_OK ? "its status does not parse" : r.text);
        return;
    }
    check_held(c, kv_client_map(kv_client_of(c->kvctl->kv)), json_object_get(own, "groups"));
    if (nodes_number(own, "replicas_behind") > 0)
        fail(c, "%" PRIu64 " of its replicas have not caught up", nodes_number(own, "replicas_behind"));
    if (c->why[0] == '\0') check_replicas(c, own);
    json_decref(own);
}

/* --- the command --------------------------------------------------------------------------------- */

static uint32_t node_at(const struct kv_map_info *map, const struct env_addr *address)
{
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct kv_node_info *n = &map->nodes[i];
        if (n->port == address->port && kv_slice_eq(n->host, kv_str(kv_host_name(address->host)))) return n->id;
    }
    return 0;
}

/* One without the role gateway would refuse the probes: others read what it holds. */
static bool takes_clients(const struct kv_map_info *map, uint32_t node)
{
    for (uint32_t i = 0; i < map->node_count; i++)
        if (map->nodes[i].id == node) return kv_node_has(map->nodes[i].roles, KV_NODE_GATEWAY);
    return true;
}

/* One look at one node. Its address is the handle's only seed, so the map is its own. */
static enum kv_err look(struct kvctl *k, const struct ready_wait *wait, uint32_t timeout_ms, uint32_t *node,
                        char why[WHY_BYTES])
{
    struct check c = {.kvctl = k, .address = wait->address, .timeout_ms = timeout_ms, .why = why};
    c.ignores_restores = wait->ignores_restores;
    struct env_addr address;
    (void)pool_addr_parse(kv_str(wait->address), &address);
    struct kv_result r = {0};
    const struct kv_map_info *map;
    why[0] = '\0';
    kv_set_timeout(k->kv, timeout_ms);
    if (kv_map_read(k->kv, true, &map, &r) != KV_OK) {
        fail(&c, "%s", r.text);
        return r.err;
    }
    if (nodes_map_hides_default(map)) {
        fail(&c, "the user lacks the right read on keyspace 'default'");
        return KV_DENIED;
    }
    if (*node == 0) *node = r.node; /* the first answer is the seed's, which may be listed under another name */
    c.node = node_at(map, &address) != 0 ? node_at(map, &address) : *node;
    if (c.node == 0) fail(&c, "is not in the cluster's list of nodes");
    if (map->partition_count == 0) {
        check_bootstrap(&c);
        map = kv_client_map(kv_client_of(k->kv));
    }
    check_map(&c, map);
    if (c.why[0] == '\0' && !c.ignores_restores && takes_clients(map, c.node)) {
        c.probes = calloc(c.count, sizeof *c.probes);
        if (c.probes == NULL)
            fail(&c, "out of memory");
        else
            run_probes(&c, map);
        free(c.probes);
    }
    if (c.why[0] == '\0') check_status(&c);
    if (c.why[0] == '\0') check_machine(&c, kv_client_map(kv_client_of(k->kv)));
    if (c.is_denied) return KV_DENIED;
    return c.why[0] == '\0' ? KV_OK : KV_UNAVAILABLE;
}

int ready_await(struct kvctl *k, struct ready_wait *wait)
{
    const char *address_text = wait->address;
    const uint64_t deadline_ms = wait->deadline_ms;
    char *why = wait->why, latest[WHY_BYTES];
    struct kv_options o = options_for(k, address_text); /* a handle of its own, so that no other node can answer */
    if (wait->server_key != nullptr) o.server_keys = wait->server_key;
    uint32_t node = 0;
    struct kv *before = k->kv;
    int code = EXIT_NO_QUORUM;
    if (kv_open(&o, &k->kv, why) != KV_OK) {
        k->kv = before;
        return EXIT_AUTH;
    }
    why[0] = '\0';
    uint64_t look_ms = LOOK_MS;
    for (bool is_first = true;; is_first = false) {
        uint64_t now = kvctl_now_ms(), left = deadline_ms > now ? deadline_ms - now : 1;
        enum kv_err err = look(k, wait, (uint32_t)(left < look_ms ? left : look_ms), &node, latest);
        if (kvctl_now_ms() - now >= look_ms && look_ms < LOOK_MS_MAX) look_ms *= 2;
        if (err == KV_OK) {
            code = EXIT_OK;
            break;
        }
        bool is_final = err == KV_AUTH || err == KV_DENIED || err == KV_WRONG_CLUSTER || err == KV_VERSION;
        bool is_over = kvctl_now_ms() + PAUSE_MS >= deadline_ms;
        /* One that the deadline cut short says no more than that: what was wrong is known from those before. */
        if (is_final || !is_over || why[0] == '\0') memcpy(why, latest, WHY_BYTES);
        if (is_final) {
            code = kvctl_exit(err, KV_APPLIED_NO);
            break;
        }
        if (is_over || (is_first && node == 0 && wrong_port_is_everywhere(address_text, why, WHY_BYTES))) break;
        if (wait->report != nullptr) wait->report(wait);
        (void)nanosleep(&(struct timespec){.tv_nsec = PAUSE_MS * 1000000}, NULL);
    }
    if (code == EXIT_NO_QUORUM && node == 0) (void)wrong_port_find(address_text, why, WHY_BYTES);
    kv_close(k->kv);
    k->kv = before;
    return code;
}

int ready_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a;
    (void)words;
    (void)count;
    int code = kvctl_open(k); /* finds the target, and says so if there is none */
    if (code != EXIT_OK) return code;
    uint64_t deadline_ms = kvctl_now_ms() + k->timeout_ms;
    const char *text = k->target.addresses;
    while (*text != '\0' && code == EXIT_OK) {
        char address[TARGET_TEXT_BYTES];
        size_t size = strcspn(text, ",");
        (void)snprintf(address, sizeof address, "%.*s", (int)size, text);
        struct ready_wait wait = {.address = address, .deadline_ms = deadline_ms};
        code = ready_await(k, &wait);
        if (code != EXIT_OK) kvctl_say(k, "node %s is not ready: %s", address, wait.why);
        text += size + (text[size] == ',');
    }
    if (code == EXIT_OK && !k->quiet)
        (void)fprintf(stderr, "ready: caught up, and every partition of keyspace default answers\n");
    return code;
}
