#include <sodium.h>
#include <assert.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/base/host.h"
#include "client/base/text.h"
#include "client/wire/join_token.h"
#include "server/protocol/admin/survey.h"
#include "tools/kvctl/access/access.h"
#include "tools/kvctl/cluster/jobs.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/kvctl/nodes.h"

/* kvctl node add token replace cordon uncordon drain remove. */

enum { TOKEN_TTL_MS = 3600000, REPLACE_POLL_MS = 50, REPLACE_WAIT_MS = 2000, REPLACE_ROUNDS = 8 };

/* Pins the members, `contact` first. The old machine of a replacement may be in other hands, so it is left out. */
static void token_pin_members(struct join_token *token, const struct kv_map_info *map, uint32_t contact,
                              const char *replaces)
{
    uint64_t replaced = 0;
    if (replaces != nullptr) (void)kv_parse_u64(kv_str(replaces), &replaced);
    for (int pass = 0; pass < 2; pass++)
        for (const struct kv_node_info *n = map->nodes; n < map->nodes + map->node_count; n++)
            if ((n->id == contact) == (pass == 0) && n->id != replaced && n->state != KV_NODE_REMOVED)
                (void)join_token_pin(token, n->key);
}

/* The secret is made here and goes to nobody but who runs the new node: the cluster is told its hash. An exit code.
 * `replaces`: the id of the node whose place the token gives away, or NULL.
 * `contact`: the node to join through, or 0. */
static int token_make(struct kvctl *k, const struct args *a, const char *replaces, uint32_t contact,
                      char text[JOIN_TOKEN_TEXT_BYTES], uint64_t *ttl_ms)
{
    const char *ttl = args_get(a, "ttl");
    uint64_t ttl_ns = KV_MS(TOKEN_TTL_MS);
    const struct kv_map_info *map;
    struct join_token token = {};
    struct kv_result r;
    uint8_t hash[JOIN_TOKEN_HASH_BYTES];
    char digits[21];
    if (ttl != NULL && (!kv_parse_duration(ttl, &ttl_ns) || ttl_ns < KV_SECONDS(1)))
        return kvctl_usage(k, "--ttl %s: not a duration from 1s on, as 10m or 24h", ttl);
    int code = kvctl_open(k);
    if (code != EXIT_OK) return code;
    if (kv_map_read(k->kv, true, &map, &r) != KV_OK) return kvctl_fail(k, &r);
    if (map->cluster.size != sizeof token.cluster || sodium_init() < 0) {
        kvctl_say(k, "the node that answered does not tell its cluster's id; next: kvctl status");
        return EXIT_INTERNAL;
    }
    memcpy(token.cluster, map->cluster.data, sizeof token.cluster);
    randombytes_buf(token.secret, sizeof token.secret);
    token_pin_members(&token, map, contact != 0 ? contact : r.node, replaces);
    if (token.pin_count == 0) {
        kvctl_say(k, "the cluster has no other node to join through; next: kvctl node list");
        return EXIT_CONDITION;
    }
    join_token_hash(token.secret, hash);
    *ttl_ms = ttl_ns / 1000000u;
    struct kv_slice args[4] = {kv_slice(hash, sizeof hash), kv_slice(digits, kv_format_i64((int64_t)*ttl_ms, digits)),
                               kv_str(replaces == NULL ? "" : replaces), kv_str("FORCE")};
    uint32_t count = replaces == NULL ? 2 : args_get(a, "force") == NULL ? 3 : 4;
    enum kv_op op = replaces == NULL ? KV_OP_KSTOKEN : KV_OP_KSREPLACE;
    if (kv_command(k->kv, op, args, count, &r) == KV_OK) join_token_print(&token, text);
    else code = kvctl_fail(k, &r);
    sodium_memzero(&token, sizeof token);
    return code;
}

int node_token_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)words;
    (void)count;
    char text[JOIN_TOKEN_TEXT_BYTES];
    uint64_t ttl_ms = 0;
    int code = token_make(k, a, NULL, 0, text, &ttl_ms);
    if (code != EXIT_OK) return code;
    if (k->format == FORMAT_JSON) {
        struct kv_buf line = {0};
        struct kv_json json = output_record(&line);
        kv_json_str(&json, "token", text);
        kv_json_u64(&json, "ttl_ms", ttl_ms);
        code = nodes_record_print(k, &json);
    } else {
        printf("%s\n", text);
    }
    if (!k->quiet && k->format == FORMAT_TABLE)
        fprintf(stderr, "good for one node, for %llu s; on it: kvd --join HOST:PORT --token TOKEN, with the native address of any node\n",
                (unsigned long long)(ttl_ms / 1000u));
    sodium_memzero(text, sizeof text);
    return code;
}

/* What one more node would take over that says nothing of its capacity. */
static int add_plan(struct kvctl *k, const struct node *nodes, uint32_t count)
{
    uint32_t replicas = 0, capacity = KV_NODE_CAPACITY_DEFAULT;
    for (uint32_t i = 0; i < count; i++) {
        replicas += nodes[i].replicas;
        if (nodes[i].state == KV_NODE_UP && kv_node_has(nodes[i].roles, KV_NODE_STORAGE)) capacity += nodes[i].capacity;
    }
    uint32_t share = (uint32_t)((uint64_t)replicas * KV_NODE_CAPACITY_DEFAULT / capacity);
    if (k->format == FORMAT_JSON) {
        struct kv_buf line = {0};
        struct kv_json json = output_record(&line);
        kv_json_u64(&json, "nodes", count);
        kv_json_u64(&json, "replicas", replicas);
        kv_json_u64(&json, "share", share);
        kv_json_bool(&json, "changed", false);
        return nodes_record_print(k, &json);
    }
    printf("%u nodes would be %u, and %u of %u replicas go there; nothing was changed\n", count, count + 1, share,
           replicas);
    return EXIT_OK;
}

struct join_address {
    char text[KV_HOST_NAME_BYTES_MAX + 16];
};

static struct join_address join_address_of(const struct node *n)
{
    struct join_address a;
    bool is_v6 = strchr(n->addr.host, ':') != NULL;
    snprintf(a.text, sizeof a.text, "%s%s%s:%u", is_v6 ? "[" : "", kv_host_name(n->addr.host), is_v6 ? "]" : "",
             n->addr.port);
    return a;
}

static void add_advice(const struct node *contact, uint64_t ttl_ms)
{
    enum kv_host_kind kind = kv_host_kind(kv_str(contact->addr.host));
    fprintf(stderr, "run this on the new machine within %llu s; add --advertise HOST to give the node a name\n",
            (unsigned long long)(ttl_ms / 1000u));
    if (kind == KV_HOST_LOOPBACK || kind == KV_HOST_WILDCARD)
        fprintf(stderr, "node %u advertises %s; for nodes on other machines, first restart it with --advertise HOST\n",
                contact->id, contact->addr.host);
}

/* A node is started where it is to run: what is done from here is to let it in, and to say how. */
int node_add_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)words;
    (void)count;
    uint32_t node_count, at = 0;
    int code;
    char token[JOIN_TOKEN_TEXT_BYTES];
    uint64_t ttl_ms = 0;
    struct node *nodes = nodes_read(k, &node_count, &code);
    if (nodes == NULL) return code;
    if (node_count == KV_NODES_MAX) {
        kvctl_say(k, "there are %d nodes, the limit; next: kvctl node remove one", KV_NODES_MAX);
        code = EXIT_CONDITION;
    } else if (args_get(a, "dry-run") != NULL) {
        code = add_plan(k, nodes, node_count);
    } else {
        nodes_ask(k, nodes, node_count, KV_OP_KVSTATUS, NULL, 0, 0);
        while (at + 1 < node_count && nodes[at].json == NULL) at++;
        code = token_make(k, a, NULL, nodes[at].id, token, &ttl_ms);
        struct join_address join = join_address_of(&nodes[at]);
        if (code == EXIT_OK && k->format == FORMAT_JSON) {
            struct kv_buf line = {0};
            struct kv_json json = output_record(&line);
            kv_json_str(&json, "join", join.text);
            kv_json_str(&json, "token", token);
            kv_json_u64(&json, "ttl_ms", ttl_ms);
            code = nodes_record_print(k, &json);
        } else if (code == EXIT_OK) {
            printf("kvd --join %s --token %s\n", join.text, token);
        }
        if (code == EXIT_OK && !k->quiet && k->format == FORMAT_TABLE)
            add_advice(&nodes[at], ttl_ms);
        sodium_memzero(token, sizeof token);
    }
    nodes_free(nodes, node_count);
    return code;
}

struct replacement {
    uint32_t id, replicas, unheard;
    int64_t marked;
    bool is_running;
    const struct node *contact;        /* a node that answers */
    char token[JOIN_TOKEN_TEXT_BYTES]; /* empty: no new machine is admitted */
    uint64_t ttl_ms;
};

static struct survey *survey_of(const struct node *nodes, uint32_t count)
{
    struct survey *survey = survey_create();
    for (uint32_t i = 0; i < count; i++) survey_add(survey, nodes[i].json);
    return survey;
}

static struct survey *survey_again(struct kvctl *k, struct node *nodes, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        json_decref(nodes[i].json);
        nodes[i].json = NULL;
    }
    nodes_ask(k, nodes, count, KV_OP_KVSTATUS, NULL, 0, 0);
    return survey_of(nodes, count);
}

/* Whether other nodes lead all partitions of that node, and have caught-up majorities without it. */
static bool is_dispensable(struct kvctl *k, struct node *nodes, uint32_t count, const struct node *old)
{
    struct survey *survey = survey_again(k, nodes, count);
    bool is_yes = survey_may_leave(survey, old->id, &(struct survey_catalog){0}).is_yes;
    survey_destroy(survey);
    json_t *groups = json_object_get(old->json, "groups");
    for (size_t i = 0; i < json_array_size(groups); i++)
        is_yes = is_yes && nodes_number(json_array_get(groups, i), "leader") != old->id;
    return is_yes;
}

/* A leader cannot rebuild itself. The wait is shorter than the time after which leadership returns to a node.
 * False: the node has not become dispensable. */
static bool replace_leaders(struct kvctl *k, struct node *nodes, uint32_t count, struct node *old, struct kv_slice id)
{
    for (uint64_t end_ms = kvctl_now_ms() + REPLACE_WAIT_MS; kvctl_now_ms() < end_ms;) {
        nodes_ask(k, old, 1, KV_OP_KVREPLACE, &id, 1, 0);
        usleep(REPLACE_POLL_MS * 1000);
        if (old->result.err != KV_OK) return false;
        if (is_dispensable(k, nodes, count, old)) return true;
    }
    return false;
}

/* Asks the leaders once, and waits until the descriptors show what they have promised. An exit code. */
static int replace_round(struct kvctl *k, struct node *nodes, uint32_t count, const struct survey *before,
                         struct kv_slice id, struct replacement *r)
{
    int64_t promised = 0;
    r->unheard = 0;
    nodes_ask(k, nodes, count, KV_OP_KVREPLACE, &id, 1, r->id);
    for (uint32_t i = 0; i < count; i++) {
        if (nodes[i].id == r->id) continue;
        if (nodes[i].result.err == KV_OK) promised += nodes[i].number;
        else r->unheard++;
    }
    int code = nodes_check_right(k, nodes, count);
    uint64_t end_ms = kvctl_now_ms() + kvctl_allow_distance(k, REPLACE_WAIT_MS);
    while (code == EXIT_OK) {
        struct survey *now = survey_again(k, nodes, count);
        r->marked = survey_count_replaced(before, now, r->id);
        survey_destroy(now);
        if (r->marked >= promised || r->marked >= r->replicas || kvctl_now_ms() >= end_ms) break;
        usleep(REPLACE_POLL_MS * 1000);
    }
    return code;
}

/* Has the leaders give the node's replicas new ids. A partition whose leader or descriptor changes at that moment is
 * passed over, or counted twice. So the descriptors decide what is done, and another round follows for the rest; it
 * also rebuilds again what is complete by then. An exit code. */
static int replace_replicas(struct kvctl *k, struct node *nodes, uint32_t count, struct node *old, const char *id,
                            struct replacement *r)
{
    struct survey *before = survey_of(nodes, count);
    uint32_t voters = survey_count_voters(before, r->id);
    if (voters > r->replicas) r->replicas = voters; /* the map may lack partitions */
    int code = EXIT_OK;
    for (uint32_t round = 0; round < REPLACE_ROUNDS; round++) {
        bool may_succeed = replace_leaders(k, nodes, count, old, kv_str(id));
        code = replace_round(k, nodes, count, before, kv_str(id), r);
        if (code != EXIT_OK || r->marked >= r->replicas || !may_succeed) break;
    }
    survey_destroy(before);
    return code;
}

static int replace_print(struct kvctl *k, const struct replacement *r)
{
    bool has_token = r->token[0] != '\0';
    assert(!has_token || r->contact != NULL);
    if (k->format == FORMAT_JSON) {
        struct kv_buf line = {0};
        struct kv_json json = output_record(&line);
        kv_json_u64(&json, "node", r->id);
        kv_json_i64(&json, "marked", r->marked);
        kv_json_u64(&json, "replicas", r->replicas);
        if (has_token) {
            kv_json_str(&json, "join", join_address_of(r->contact).text);
            kv_json_str(&json, "token", r->token);
            kv_json_u64(&json, "ttl_ms", r->ttl_ms);
        }
        return nodes_record_print(k, &json);
    }
    if (has_token) printf("kvd --join %s --token %s\n", join_address_of(r->contact).text, r->token);
    if (has_token && k->quiet) return EXIT_OK;
    if (r->is_running) printf("%lld of %u replicas of node %u get new ids\n", (long long)r->marked, r->replicas, r->id);
    else if (!has_token)
        printf("nothing was changed; the replicas of node %u get new ids when it starts empty\n", r->id);
    if (!has_token) return EXIT_OK;
    fprintf(stderr,
            "the machine that runs this command becomes node %u, and the old one is refused from then on; until then "
            "nothing changes\n",
            r->id);
    if (access_has_files_of(k, r->id))
        (void)fprintf(stderr, "the keys and users that only the files of node %u have end then too, unless no other "
                              "administrator has a key; see kvctl user list\n", r->id);
    add_advice(r->contact, r->ttl_ms);
    return EXIT_OK;
}

/* Why not every replica gets a new id. An exit code. */
static int replace_explain(struct kvctl *k, const struct replacement *r, uint32_t node_count)
{
    if (r->marked >= (int64_t)r->replicas) return EXIT_OK;
    if (node_count == 1) kvctl_say(k, "there is no other node to take its replicas from");
    else if (r->unheard > 0) kvctl_say(k, "%u nodes did not answer; next: kvctl status, then again", r->unheard);
    else
        kvctl_say(k,
                  "the other partitions cannot do without the vote of node %u now; next: kvctl doctor, and again when "
                  "it finds nothing. A keyspace with fewer than three replicas never can, until it gets a third",
                  r->id);
    return EXIT_NO_QUORUM;
}

/* A node that is down may be replaced by a new machine. One that runs keeps its place, and only gets new replicas. */
int node_replace_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    struct replacement r = {0};
    struct node *old = NULL;
    uint32_t node_count;
    int code;
    if (!nodes_id(k, words[0], &r.id)) return EXIT_USAGE;
    struct node *nodes = nodes_read_status(k, &node_count, &code);
    if (nodes == NULL) return code;
    for (uint32_t i = 0; i < node_count; i++) {
        if (nodes[i].id == r.id) old = &nodes[i];
        else if (r.contact == NULL && nodes[i].json != NULL) r.contact = &nodes[i];
    }
    if (old == NULL) {
        nodes_free(nodes, node_count);
        return nodes_unknown(k, r.id);
    }
    r.replicas = old->replicas;
    r.is_running = old->json != NULL;
    if (r.is_running)
        kvctl_say(k, "node %u is running and keeps its place; to put a new machine there, stop it first", r.id);
    else if (r.contact != NULL) code = token_make(k, a, words[0], r.contact->id, r.token, &r.ttl_ms);
    else code = kvctl_fail(k, &old->result);
    if (code == EXIT_OK && r.is_running) code = replace_replicas(k, nodes, node_count, old, words[0], &r);
    if (code == EXIT_OK) code = replace_print(k, &r);
    if (code == EXIT_OK && r.is_running) code = replace_explain(k, &r, node_count);
    sodium_memzero(r.token, sizeof r.token);
    nodes_free(nodes, node_count);
    return code;
}

static enum kv_node_state wanted_state(const char *command)
{
    if (strcmp(command, "node cordon") == 0) return KV_NODE_CORDONED;
    if (strcmp(command, "node drain") == 0) return KV_NODE_DRAINING;
    return strcmp(command, "node remove") == 0 ? KV_NODE_REMOVED : KV_NODE_UP;
}

/* Partitions with a replica on the node, and whether it has somewhere to go; *stuck: how many have not. An exit code. */
static int blockers(struct kvctl *k, const struct node *nodes, uint32_t count, uint32_t id, uint32_t *replicas, uint32_t *stuck, struct kv_buf *out)
{
    struct kv_arena arena = {0};
    struct kv_keyspace *list;
    uint32_t list_count;
    int code = keyspaces_read(k, &arena, &list, &list_count);
    const struct kv_map_info *map = kv_client_map(kv_client_of(k->kv));
    struct kv_json json = kv_json_writer(out);
    if (k->format == FORMAT_JSON) kv_json_array(&json, NULL);
    for (uint32_t i = 0; code == EXIT_OK && i < map->partition_count; i++) {
        const struct kv_partition_info *p = &map->partitions[i];
        if (!zones_is_on(p, id)) continue;
        uint32_t to = zones_places(nodes, count, p, id, list, list_count);
        ++*replicas;
        *stuck += to == 0;
        if (k->format == FORMAT_JSON) {
            kv_json_object(&json, NULL);
            kv_json_u64(&json, "partition", p->id);
            kv_json_u64(&json, "keyspace", p->keyspace);
            kv_json_u64(&json, "replicas", p->node_count);
            kv_json_u64(&json, "places", to);
            kv_json_object_end(&json);
        } else if (to == 0) {
            kv_buf_printf(out, "partition %u: one of %u replicas is on node %u, and no other node with the role %s that is up%s is without one\n",
                          p->id, p->node_count, id, zones_role_for(p) == KV_NODE_STORAGE ? "storage" : "coordinator",
                          zones_allow(list, list_count, p->keyspace, "") ? "" : " and in a zone of its keyspace");
        } else {
            kv_buf_printf(out, "partition %u: one of %u replicas is on node %u; %u node%s could take it\n", p->id, p->node_count, id, to, to == 1 ? "" : "s");
        }
    }
    if (k->format == FORMAT_JSON) kv_json_array_end(&json);
    kv_arena_free(&arena);
    return code;
}

struct removal { /* what the node to be removed says itself, and what the map says of it */
    bool answers, has_ap;
    uint64_t hints, owned;
    bool is_counting;
    uint32_t ap_replicas;
};

static bool removal_loses_rows(const struct removal *r)
{
    return r->hints > 0 || r->owned > 0 || r->is_counting;
}

/* The other nodes do not know what a node has acknowledged since it was cut off, so it is asked directly. Hints that a
 * drain has left get a moment to reach their owners. */
static struct removal removal_ask(struct kvctl *k, struct node *n, bool waits)
{
    enum { POLL_MS = 100 };
    struct removal r = {0};
    for (uint64_t waited_ms = 0;; waited_ms += POLL_MS) {
        json_decref(n->json);
        n->json = NULL;
        nodes_ask(k, n, 1, KV_OP_KVSTATUS, NULL, 0, 0);
        json_t *ap = json_object_get(n->json, "ap");
        if (n->json != NULL)
            r = (struct removal){.answers = true,
                                 .hints = nodes_number(ap, "hints"),
                                 .owned = nodes_number(ap, "owned"),
                                 .is_counting = json_is_true(json_object_get(ap, "counting_hints"))};
        if (!waits || n->json == NULL || !removal_loses_rows(&r) || waited_ms + POLL_MS >= k->timeout_ms) break;
        usleep(POLL_MS * 1000);
    }
    const struct kv_map_info *map = kv_client_map(kv_client_of(k->kv));
    for (uint32_t i = 0; i < map->keyspace_count; i++) {
        if (map->keyspaces[i].mode != KV_MODE_AP) continue;
        r.has_ap = true;
        for (uint32_t p = 0; p < map->partition_count; p++)
            if (map->partitions[p].keyspace == map->keyspaces[i].id)
                r.ap_replicas += zones_is_on(&map->partitions[p], n->id);
    }
    return r;
}

static void advise_replace(struct kvctl *k, uint32_t id)
{
    kvctl_say(k, "node %u does not answer; if it is dead, kvctl node replace %u puts a new machine in its place", id,
              id);
}

static void removal_explain(struct kvctl *k, const struct removal *r, uint32_t id, uint32_t replicas, bool is_blocked)
{
    if (is_blocked && replicas > 0) {
        kvctl_say(k, "node %u still holds %u replicas; next: kvctl node drain %u, and again when they are gone", id,
                  replicas, id);
        if (!r->answers) advise_replace(k, id);
        if (!r->answers && r->ap_replicas > 0)
            kvctl_say(k, "AP partitions that have lost their majority cannot move; when only those are left, "
                         "--force recovers them from a surviving owner");
    } else if (removal_loses_rows(r)) {
        kvctl_say(k,
                  "node %u may have the only copy of acknowledged writes, in %llu hints and %llu AP partitions that "
                  "it has not handed over; %s",
                  id, (unsigned long long)r->hints, (unsigned long long)r->owned,
                  is_blocked ? "next: reconnect it and try again, or --force discards them" : "removal discards them");
    } else if (!r->answers && r->has_ap) {
        kvctl_say(k, "node %u does not answer; removal discards any hints and AP writes that only it holds", id);
    }
}

static void files_explain(struct kvctl *k, uint32_t id)
{
    if (access_has_files_of(k, id))
        kvctl_say(k,
                  "keys or users from the files of node %u stay valid, since no other administrator has a key; next: "
                  "kvctl user add NAME admin '*' --new-key FILE, then kvctl user forget %u",
                  id, id);
    else if (!k->quiet) kvctl_say(k, "the keys and users that only the files of node %u had have ended", id);
}

int node_state_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    enum kv_node_state to = wanted_state(k->command);
    bool is_dry = args_get(a, "dry-run") != NULL;
    uint32_t id, node_count, replicas = 0, stuck = 0, at = 0;
    int code;
    struct kv_result r;
    struct kv_buf list = {0}, out = {0};
    if (!nodes_id(k, words[0], &id)) return EXIT_USAGE;
    struct node *nodes = nodes_read(k, &node_count, &code);
    if (nodes == NULL) return code;
    while (at < node_count && nodes[at].id != id) at++;
    if (at == node_count) {
        nodes_free(nodes, node_count);
        return nodes_unknown(k, id);
    }
    const char *before = kv_node_state_text(nodes[at].state);
    code = to == KV_NODE_DRAINING || to == KV_NODE_REMOVED ? blockers(k, nodes, node_count, id, &replicas, &stuck, &list) : EXIT_OK;
    bool is_forced = args_get(a, "force") != NULL;
    struct removal removal = {.answers = true};
    if (code == EXIT_OK && to == KV_NODE_REMOVED && nodes[at].state != KV_NODE_REMOVED)
        removal = removal_ask(k, &nodes[at], replicas == 0 && !is_forced && !is_dry);
    else if (code == EXIT_OK && stuck > 0) removal = removal_ask(k, &nodes[at], false);
    if (code == EXIT_OK) code = nodes_check_right(k, nodes, node_count);
    nodes_free(nodes, node_count);
    if (code != EXIT_OK) {
        kv_buf_free(&list);
        return code;
    }
    struct kv_slice args[3] = {kv_str(words[0]), kv_str(kv_node_state_text(to)), kv_str(is_forced ? "FORCE" : "JOB")};
    bool is_blocked = stuck > 0 && !is_forced; /* a drain that cannot end does not begin */
    if (to == KV_NODE_REMOVED)                 /* which AP replicas may be given up is the coordinator's decision */
        is_blocked = is_forced ? replicas > removal.ap_replicas : replicas > 0 || removal_loses_rows(&removal);
    bool had_files = to == KV_NODE_REMOVED && !is_dry && !is_blocked && access_has_files_of(k, id);
    if (!is_dry && !is_blocked &&
        kv_command(k->kv, KV_OP_KSNODE, args, to == KV_NODE_DRAINING || is_forced ? 3 : 2, &r) != KV_OK) {
        kv_buf_free(&list);
        return kvctl_fail(k, &r);
    }
    struct kv_arena arena = {0};
    struct kv_job j = {.id = 0};
    code = !is_dry && !is_blocked && to == KV_NODE_DRAINING ? jobs_find(k, KV_JOB_DRAIN, id, &arena, &j) : EXIT_OK;
    kv_arena_free(&arena); /* its number is all that is wanted */
    if (code != EXIT_OK) {
        kv_buf_free(&list);
        return code;
    }
    if (k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&out);
        kv_json_u64(&json, "node", id);
        kv_json_str(&json, "before", before);
        kv_json_str(&json, "state", is_blocked ? before : kv_node_state_text(to));
        kv_json_bool(&json, "changed", !is_dry && !is_blocked);
        kv_json_u64(&json, "replicas", replicas);
        kv_json_u64(&json, "stuck", stuck);
        kv_json_raw(&json, "blockers", list.size > 0 ? kv_buf_slice(&list) : kv_str("[]"));
        if (j.id != 0) kv_json_u64(&json, "job", j.id);
        output_record_end(&json);
    } else {
        kv_buf_append_slice(&out, kv_buf_slice(&list));
        if (is_dry && !is_blocked) kv_buf_printf(&out, "node %u is %s and would be %s; nothing was changed\n", id, before, kv_node_state_text(to));
        else if (is_blocked) kv_buf_printf(&out, "node %u is %s; nothing was changed\n", id, before);
        else kv_buf_printf(&out, "node %u was %s and is %s\n", id, before, kv_node_state_text(to));
        if (j.id != 0) kv_buf_printf(&out, "its drain is job %llu; next: kvctl job wait %llu --timeout 10m\n", (unsigned long long)j.id, (unsigned long long)j.id);
    }
    kv_buf_free(&list);
    code = nodes_buf_print(k, &out);
    if (had_files) files_explain(k, id);
    if (to == KV_NODE_REMOVED) removal_explain(k, &removal, id, replicas, is_blocked);
    else if (stuck > 0) kvctl_say(k, "%u replicas of node %u have nowhere to go; next: add a node with the role (kvctl node add), or kvctl node uncordon another, then again", stuck, id);
    if (to == KV_NODE_DRAINING && !removal.answers) advise_replace(k, id);
    return code != EXIT_OK ? code : is_blocked ? EXIT_CONDITION
                                               : EXIT_OK;
}
