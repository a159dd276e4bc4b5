#include "server/node/pod.h"

#include <assert.h>
#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <netdb.h>
#include <signal.h>
#include <sodium.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "client/base/host.h"
#include "client/base/pod_name.h"
#include "client/base/text.h"
#include "client/kv.h"
#include "client/wire/join_token.h"
#include "client/wire/message.h"
#include "server/cluster/nodes.h"
#include "server/core/keys.h"
#include "storage/disk/disk_uv.h"

constexpr size_t CLUSTER_ID_BYTES = 16;
constexpr uint32_t ASK_MS = 1000;
constexpr uint32_t TOKEN_CALL_MS = 5000;
constexpr uint32_t PAUSE_S = 1;
constexpr uint32_t ROUNDS_PER_LOG_LINE = 10;
#define TOKEN_TTL_MS "3600000"

struct path {
    char text[PATH_MAX];
};

struct pod {
    struct config *config;
    struct journal *journal;
    struct pod_name name;
    struct path admin_path;
    struct channel_identity admin;
    char permit[CONFIG_TEXT_BYTES];
    uint32_t count; /* of the set's pods */
    char why[1024]; /* why the pod fails or waits */
};

/* A connection to a pod of a formed cluster. */
struct contact {
    struct kv *kv;
    const struct kv_map_info *map; /* valid until the next call of `kv` */
    uint32_t node;
    char address[CONFIG_TEXT_BYTES + 8];
};

[[gnu::format(printf, 2, 3)]] static bool refuse(struct pod *p, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(p->why, sizeof p->why, format, args);
    va_end(args);
    return false;
}

static struct path path_in(const char *directory, const char *name)
{
    struct path path;
    (void)snprintf(path.text, sizeof path.text, "%s/%s", directory, name);
    return path;
}

static bool data_has(const struct pod *p, const char *name)
{
    return access(path_in(p->config->node_data, name).text, F_OK) == 0;
}

/* Reads the first line of a file. A missing file gives an empty line. */
static void line_read(struct path path, char out[CONFIG_TEXT_BYTES])
{
    FILE *file = fopen(path.text, "re");
    if (file == nullptr || fgets(out, CONFIG_TEXT_BYTES, file) == nullptr) out[0] = '\0';
    if (file != nullptr) (void)fclose(file);
    out[strcspn(out, "\r\n")] = '\0';
}

static void host_of(const struct pod *p, uint32_t ordinal, char out[CONFIG_TEXT_BYTES])
{
    (void)snprintf(out, CONFIG_TEXT_BYTES, "%.*s-%u%.*s", (int)p->name.set.size, (const char *)p->name.set.data,
                   ordinal, (int)p->name.domain.size, (const char *)p->name.domain.data);
}

/* ---- asking the cluster ---- */

static bool resolves(const char *host)
{
    struct addrinfo *list;
    if (getaddrinfo(host, nullptr, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &list) != 0) return false;
    freeaddrinfo(list);
    return true;
}

/* Reads the map of a pod. On success the caller closes `out->kv`. */
static bool contact_open(const struct pod *p, const char *host, struct contact *out)
{
    char why[KV_TEXT_BYTES];
    struct kv_result r;
    (void)snprintf(out->address, sizeof out->address, "%s:%u", host, (uint16_t)p->config->native_port);
    struct kv_options o = {.addresses = out->address, .key_file = p->admin_path.text, .timeout_ms = ASK_MS};
    if (kv_open(&o, &out->kv, why) != KV_OK) return false;
    enum kv_err err = kv_map_read(out->kv, true, &out->map, &r);
    out->node = r.node;
    if (err == KV_OK && out->map->cluster.size == CLUSTER_ID_BYTES) return true;
    if (err == KV_AUTH) JOURNAL(p->journal, main, WARN, "pod-refused", "by=%s why=\"it rejects admin.key\"", host);
    kv_close(out->kv);
    return false;
}

/* Looks for a formed cluster among the first `count` pods. Beyond the size of the set it goes on while names resolve,
 * since pods may remain of a larger one. On success the caller closes `out->kv`. */
static bool contact_find(const struct pod *p, uint32_t count, struct contact *out)
{
    for (uint32_t ordinal = 0; ordinal < count; ordinal++) {
        char host[CONFIG_TEXT_BYTES];
        if (ordinal == p->name.ordinal) continue;
        host_of(p, ordinal, host);
        if (ordinal >= p->count && !resolves(host)) break;
        if (!contact_open(p, host, out)) continue;
        if (out->map->nodes_version > 0) return true;
        kv_close(out->kv);
    }
    return false;
}

/* Returns the id of the member that has this pod's name, or 0. */
static uint32_t predecessor_of(const struct pod *p, const struct kv_map_info *map)
{
    for (const struct kv_node_info *n = map->nodes; n < map->nodes + map->node_count; n++)
        if (n->state != KV_NODE_REMOVED && kv_slice_eq(n->host, kv_str(p->config->native_advertise))) return n->id;
    return 0;
}

static bool join_through(struct pod *p, const struct contact *contact)
{
    struct config *c = p->config;
    struct join_token token = {};
    struct kv_result r;
    uint8_t hash[JOIN_TOKEN_HASH_BYTES];
    char id[21];
    uint32_t replaces = predecessor_of(p, contact->map);
    static_assert(sizeof token.cluster == CLUSTER_ID_BYTES);
    memcpy(token.cluster, contact->map->cluster.data, sizeof token.cluster);
    randombytes_buf(token.secret, sizeof token.secret);
    for (const struct kv_node_info *n = contact->map->nodes; n < contact->map->nodes + contact->map->node_count; n++)
        if (n->id == contact->node) (void)join_token_pin(&token, n->key);
    if (token.pin_count == 0) return refuse(p, "%s is not in its own list of nodes", contact->address);
    join_token_hash(token.secret, hash);
    struct kv_slice args[] = {kv_slice(hash, sizeof hash), kv_str(TOKEN_TTL_MS),
                              kv_slice(id, kv_format_i64(replaces, id))};
    kv_set_timeout(contact->kv, TOKEN_CALL_MS);
    if (kv_command(contact->kv, replaces != 0 ? KV_OP_KSREPLACE : KV_OP_KSTOKEN, args, replaces != 0 ? 3 : 2, &r) !=
        KV_OK)
        return refuse(p, "the cluster does not admit this pod yet: %s", r.text);
    static_assert(sizeof c->cluster_token >= JOIN_TOKEN_TEXT_BYTES);
    join_token_print(&token, c->cluster_token);
    JOURNAL(p->journal, main, INFO, "pod-joins", "through=%s replaces=%u", contact->address, replaces);
    return config_set(c, "cluster.join", contact->address, p->why, sizeof p->why) == KV_OK;
}

/* ---- founding ---- */

/* Pod 0 takes the random bytes from a key file, so that they stay the same if it restarts. */
static bool cluster_id_draw(struct pod *p, uint8_t out[CLUSTER_ID_BYTES])
{
    struct path path = path_in(p->config->node_data, "cluster-id.seed");
    struct channel_identity seed;
    if (keys_load(path.text, &seed, p->why, sizeof p->why) != KV_OK) {
        uint8_t secret[CHANNEL_KEY_BYTES];
        randombytes_buf(secret, sizeof secret);
        channel_identity_make(&seed, secret);
        (void)unlink(path.text);
        if (keys_make(path.text, secret, p->why, sizeof p->why) != KV_OK) return false;
    }
    memcpy(out, seed.public_key, CLUSTER_ID_BYTES);
    return true;
}

static bool cluster_id_ask(struct pod *p, uint8_t out[CLUSTER_ID_BYTES])
{
    char host[CONFIG_TEXT_BYTES];
    struct contact first;
    host_of(p, 0, host);
    if (!contact_open(p, host, &first)) return refuse(p, "%s begins a new cluster, and does not answer yet", host);
    bool is_founding = first.map->nodes_version == 0;
    memcpy(out, first.map->cluster.data, CLUSTER_ID_BYTES);
    kv_close(first.kv);
    return is_founding || refuse(p, "%s has a cluster already", host);
}

/* The id is random, because two sites may share admin.key. Its last byte is the number of founders, so that pods which
 * differ in that number refuse each other. */
static bool cluster_id_choose(struct pod *p, uint8_t out[CLUSTER_ID_BYTES])
{
    if (!(p->name.ordinal == 0 ? cluster_id_draw(p, out) : cluster_id_ask(p, out))) return false;
    out[CLUSTER_ID_BYTES - 1] = (uint8_t)p->count;
    return true;
}

static bool found(struct pod *p, const uint8_t cluster[CLUSTER_ID_BYTES])
{
    struct config *c = p->config;
    uint8_t secret[CHANNEL_KEY_BYTES];
    bool is_good = true;
    assert(p->name.ordinal < p->count);
    static_assert(sizeof p->admin.secret_key == crypto_kdf_KEYBYTES);
    (void)sodium_bin2hex(c->cluster_id, sizeof c->cluster_id, cluster, CLUSTER_ID_BYTES);
    c->node_id = p->name.ordinal + 1;
    c->node_count = p->count;
    c->bootstrap = true;
    for (uint32_t id = 1; id <= p->count && is_good; id++) {
        struct config_node *n = &c->nodes[id - 1];
        struct channel_identity identity;
        char host[CONFIG_TEXT_BYTES];
        *n = (struct config_node){.id = id,
                                  .native = (uint16_t)c->native_port,
                                  .resp = (uint16_t)c->resp_port,
                                  .resp_cluster = (uint16_t)c->resp_cluster_port};
        host_of(p, id - 1, host);
        (void)crypto_kdf_derive_from_key(secret, sizeof secret, id, "kvd-pods", p->admin.secret_key);
        channel_identity_make(&identity, secret);
        memcpy(n->key, identity.public_key, sizeof n->key);
        sodium_memzero(&identity, sizeof identity);
        is_good = kv_host_set(n->host, kv_str(host)) || refuse(p, "%s is not a host name", host);
        if (!is_good || id != c->node_id || data_has(p, "identity")) continue;
        struct path key = path_in(c->node_data, "node.key");
        (void)unlink(key.text); /* A join that did not finish may have left a key, but no data belongs to it. */
        is_good = keys_make(key.text, secret, p->why, sizeof p->why) == KV_OK;
    }
    sodium_memzero(secret, sizeof secret);
    if (is_good) JOURNAL(p->journal, main, INFO, "pod-founds", "node=%u", p->name.ordinal + 1);
    return is_good;
}

/* ---- the data directory ---- */

static void wake_nobody(void *)
{
}

static bool stored_membership_read(struct pod *p, struct membership *out)
{
    struct disk_uv *disk;
    if (disk_uv_open_read_only(p->config->node_data, wake_nobody, nullptr, &disk) != KV_OK) return false;
    enum kv_err err = membership_read(disk_uv_disk(disk), out, p->why, sizeof p->why);
    disk_uv_destroy(disk);
    return err == KV_OK;
}

/* A map omits removed nodes. One that is older than the stored list may only have missed the join. */
static bool has_dropped(const struct kv_map_info *map, const struct membership *stored)
{
    if (!kv_slice_eq(map->cluster, kv_slice(stored->cluster, sizeof stored->cluster))) return false;
    for (const struct kv_node_info *n = map->nodes; n < map->nodes + map->node_count; n++)
        if (n->id == stored->node && n->state != KV_NODE_REMOVED) return false;
    return map->nodes_version >= stored->version;
}

/* A node that ran when it was removed has usually stored that. Otherwise the cluster is asked. */
static bool is_removed(const struct pod *p, const struct membership *stored)
{
    struct contact contact;
    for (const struct nodes_entry *n = stored->list; n < stored->list + stored->count; n++)
        if (n->id == stored->node && n->state == KV_NODE_REMOVED) return true;
    if (!contact_find(p, POD_COUNT_MIN, &contact)) return false;
    bool is_dropped = has_dropped(contact.map, stored);
    kv_close(contact.kv);
    return is_dropped;
}

/* Renames the data directory to DATA.REASON-NUMBER. */
static bool set_aside(struct pod *p, const char *reason, uint64_t number)
{
    struct path aside;
    const char *data = p->config->node_data;
    (void)snprintf(aside.text, sizeof aside.text, "%s.%s-%" PRIu64, data, reason, number);
    if (rename(data, aside.text) != 0)
        return refuse(p, "cannot rename %s to %s: %s", data, aside.text, strerror(errno));
    JOURNAL(p->journal, main, INFO, "pod-starts-empty", "kept=\"%s\"", aside.text);
    return true;
}

static bool set_aside_if_removed(struct pod *p)
{
    static struct membership stored;
    if (!stored_membership_read(p, &stored) || !is_removed(p, &stored)) return true;
    JOURNAL(p->journal, main, INFO, "pod-was-removed", "node=%u", stored.node);
    return set_aside(p, "removed", stored.node);
}

/* Makes the directory, and lists admin.key in its file of client keys. */
static bool data_prepare(struct pod *p)
{
    const char *data = p->config->node_data;
    struct path keys = path_in(data, "clients.keys");
    struct keys_allowed listed;
    if (mkdir(data, 0700) != 0 && errno != EEXIST) return refuse(p, "data directory %s: %s", data, strerror(errno));
    if (keys_allowed_load(keys.text, &listed, p->why, sizeof p->why) == KV_OK) {
        bool is_listed = keys_allowed_has(&listed, p->admin.public_key);
        keys_allowed_free(&listed);
        if (is_listed) return true;
    }
    (void)unlink(keys.text);
    return keys_allowed_make(keys.text, p->admin.public_key, p->why, sizeof p->why) == KV_OK;
}

/* ---- the decision ---- */

static bool settings_read(struct pod *p, const char *directory)
{
    struct config *c = p->config;
    char label[CONFIG_TEXT_BYTES], zone[CONFIG_TEXT_BYTES + 8];
    if (!pod_name_parse(kv_str(c->native_advertise), &p->name))
        return refuse(p, "--advertise must give the pod's name, as in kvd-0.kvd-nodes");
    if (c->node_count > 0 || c->bootstrap || c->cluster_join[0] != '\0' || c->node_key[0] != '\0' ||
        c->client_keys[0] != '\0')
        return refuse(p, "leave out --bootstrap, cluster.nodes, cluster.join, node.key and client.keys");
    p->admin_path = path_in(directory, "admin.key");
    if (keys_load(p->admin_path.text, &p->admin, p->why, sizeof p->why) != KV_OK) return false;
    line_read(path_in(directory, "permit"), p->permit);
    if (p->permit[0] == '\0') return refuse(p, "%s/permit must hold a host name", directory);
    uint64_t count = POD_COUNT_MIN;
    line_read(path_in(directory, "pods"), label);
    if (label[0] != '\0' && (!kv_parse_u64(kv_str(label), &count) || count < POD_COUNT_MIN || count > KV_NODES_MAX))
        return refuse(p, "%s/pods must hold a number from %u to %d", directory, POD_COUNT_MIN, KV_NODES_MAX);
    p->count = (uint32_t)count;
    line_read(path_in(directory, "zone"), label);
    if (label[0] == '\0' || c->node_zone[0] != '\0') return true;
    /* Some clouds number their zones, but the name of a zone begins with a letter. */
    (void)snprintf(zone, sizeof zone, "%s%s", isalpha((unsigned char)label[0]) ? "" : "zone-", label);
    if (config_set(c, "node.zone", zone, p->why, sizeof p->why) != KV_OK) return false;
    config_place(c, "node.zone", CONFIG_PLACE_OPTION);
    return true;
}

static bool place(struct pod *p)
{
    if (!set_aside_if_removed(p) || !data_prepare(p)) return false;
    if (data_has(p, "membership")) return true;
    /* A joiner stores the membership first. So a store without it is that of a founder that did not finish. */
    bool was_founding = data_has(p, "identity"), is_in_set = p->name.ordinal < p->count;
    for (uint32_t round = 0;; round++) {
        struct contact contact;
        uint8_t cluster[CLUSTER_ID_BYTES];
        if (contact_find(p, KV_NODES_MAX, &contact)) {
            memcpy(cluster, contact.map->cluster.data, sizeof cluster);
            bool has_token = join_through(p, &contact);
            kv_close(contact.kv);
            if (has_token && was_founding) return set_aside(p, "unfounded", (uint64_t)time(nullptr)) && data_prepare(p);
            if (has_token) return true;
            if (is_in_set && was_founding) return found(p, cluster); /* The cluster may need it for a majority. */
        } else if (is_in_set && (was_founding || resolves(p->permit))) {
            if (cluster_id_choose(p, cluster)) return found(p, cluster);
        } else {
            (void)refuse(p, "this pod is empty, reaches no cluster, and may not found one; if all volumes are lost, "
                            "see docs/guide/kubernetes.md");
        }
        if (round % ROUNDS_PER_LOG_LINE == 0) JOURNAL(p->journal, main, WARN, "pod-waiting", "why=\"%s\"", p->why);
        (void)sleep(PAUSE_S);
    }
}

static void exit_at_once(int)
{
    _exit(0);
}

bool pod_enroll(struct config *c, const char *directory, struct journal *journal, char *why, size_t why_size)
{
    struct pod p = {.config = c, .journal = journal};
    /* Process 1 of a container ignores a signal that has no handler. The node installs its own once it serves. */
    (void)signal(SIGTERM, exit_at_once);
    bool is_placed = settings_read(&p, directory) && place(&p);
    if (!is_placed) (void)snprintf(why, why_size, "--pod: %s", p.why);
    sodium_memzero(&p.admin, sizeof p.admin);
    return is_placed;
}
