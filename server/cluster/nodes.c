#include "server/cluster/nodes.h"

#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/host.h"
#include "client/base/text.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/commands/catalog/exec_nodes.h"
#include "server/core/address.h"

struct nodes {
    struct worker *w;
    struct membership m;
    uint32_t roles;  /* that this node was started with; 0: all */
    /* What is being written to the disk. */
    struct disk_request save;
    struct membership saving;
    enum kv_err save_err;
    uint64_t saved; /* version on the disk */
    bool is_saving;
};

/* ---- reading it ---- */

bool nodes_may_hold(const struct worker *w, uint32_t id, uint32_t partition)
{
    const struct nodes_entry *n = nodes_find(w, id);
    return n == NULL || kv_node_has(n->roles, nodes_role_for(partition));
}

uint32_t nodes_roles(const struct worker *w)
{
    return w->nodes->roles;
}

bool nodes_takes_clients(const struct worker *w)
{
    return kv_node_has(w->nodes->roles, KV_NODE_GATEWAY);
}

bool nodes_serves_clients(const struct worker *w)
{
    const struct nodes_entry *self = nodes_find(w, w->node_id);
    return nodes_takes_clients(w) || (self != NULL && kv_node_has(self->roles, KV_NODE_GATEWAY));
}

bool nodes_are_one(const struct worker *w)
{
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++)
        if (n->id != w->node_id && n->state != KV_NODE_REMOVED) return false;
    return true;
}

uint32_t nodes_replicas(const struct worker *w, uint32_t id)
{
    const struct partition *p;
    uint32_t count = 0;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++) {
        const struct descriptor *d = map_newest_descriptor(p);
        for (uint32_t r = 0; r < d->replica_count; r++) count += d->replicas[r].node == id;
    }
    return count;
}

/* ---- the file ---- */

static const char file_name[] = "membership", file_new[] = "membership.tmp";
static const char file_magic[8] = {'k', 'v', 'n', 'o', 'd', 'e', 's', '\n'};
enum { FILE_FORMAT = 1,
       FILE_HEADER_BYTES = 104,
       FILE_BYTES_MAX = 64 << 10 };

static bool entry_of(const struct kv_node_info *n, struct nodes_entry *out)
{
    if (n->zone.size >= sizeof out->zone || n->machine.size >= sizeof out->machine || n->key.size != sizeof out->key)
        return false;
    *out = (struct nodes_entry){
        .id = n->id, .native = n->port, .resp = n->resp, .resp_cluster = n->resp_cluster, .roles = n->roles, .capacity = n->capacity, .state = n->state};
    if (!kv_host_set(out->host, n->host)) return false;
    if (n->zone.size > 0) memcpy(out->zone, n->zone.data, n->zone.size);
    if (n->machine.size > 0) memcpy(out->machine, n->machine.data, n->machine.size);
    memcpy(out->key, n->key.data, sizeof out->key);
    return true;
}

bool membership_decode(struct kv_slice map, struct membership *out)
{
    struct kv_arena arena;
    struct kv_map_info m;
    kv_arena_init(&arena, 1 << 20);
    bool ok = kv_map_decode(map, &arena, &m) == KV_OK && m.node_count > 0;
    out->count = 0;
    for (uint32_t i = 0; ok && i < m.node_count; i++) {
        ok = entry_of(&m.nodes[i], &out->list[i]) && (i == 0 || m.nodes[i].id > m.nodes[i - 1].id);
        out->count++;
    }
    out->version = m.nodes_version;
    kv_arena_free(&arena);
    return ok;
}

enum kv_err membership_write(struct disk *d, const struct membership *m)
{
    struct kv_buf b = {0}, list = {0};
    size_t name = strnlen(m->name, 64);
    membership_encode(m, &list);
    uint8_t *head = kv_buf_reserve(&b, FILE_HEADER_BYTES);
    if (head != NULL) {
        memset(head, 0, FILE_HEADER_BYTES);
        memcpy(head, file_magic, sizeof file_magic);
        le32_put(head + 8, FILE_FORMAT);
        le32_put(head + 12, m->node);
        memcpy(head + 16, m->cluster, sizeof m->cluster);
        head[32] = (uint8_t)name;
        memcpy(head + 33, m->name, name);
        le32_put(head + 100, (uint32_t)list.size);
        kv_buf_commit(&b, FILE_HEADER_BYTES);
        kv_buf_append_slice(&b, kv_buf_slice(&list));
        uint8_t sum[8];
        le64_put(sum, kv_hash64(kv_buf_slice(&b), 0));
        kv_buf_append(&b, sum, sizeof sum);
    }
    enum kv_err err = list.failed || b.failed ? KV_NO_SPACE : disk_replace(d, file_name, file_new, kv_buf_slice(&b));
    kv_buf_free(&b);
    kv_buf_free(&list);
    return err;
}

static enum kv_err parse(const uint8_t *p, size_t size, struct membership *out, char *why, size_t why_size)
{
    if (size < 12 || memcmp(p, file_magic, sizeof file_magic) != 0) {
        (void)snprintf(why, why_size, "%s: not a list of nodes", file_name);
        return KV_CORRUPT;
    }
    if (le32_get(p + 8) > FILE_FORMAT) { /* the format stands before all that a later one may lay out otherwise */
        (void)snprintf(why, why_size, "%s: format %u, this program knows %d", file_name, le32_get(p + 8), FILE_FORMAT);
        return KV_VERSION;
    }
    bool intact = size >= FILE_HEADER_BYTES + 8 && le64_get(p + size - 8) == kv_hash64(kv_slice(p, size - 8), 0) &&
                  le32_get(p + 100) == size - FILE_HEADER_BYTES - 8 && p[32] <= 64;
    *out = (struct membership){.node = intact ? le32_get(p + 12) : 0};
    if (!intact || !membership_decode(kv_slice(p + FILE_HEADER_BYTES, size - FILE_HEADER_BYTES - 8), out)) {
        (void)snprintf(why, why_size, "%s: %s", file_name, intact ? "its nodes are not in order, or cannot be read" : "the checksum does not match");
        return KV_CORRUPT;
    }
    memcpy(out->cluster, p + 16, sizeof out->cluster);
    memcpy(out->name, p + 33, p[32]);
    return KV_OK;
}

enum kv_err membership_read(struct disk *d, struct membership *out, char *why, size_t why_size)
{
    struct disk_file f;
    uint64_t size = 0;
    size_t got = 0;
    enum kv_err err = d->ops->open(d, file_name, false, &f);
    if (err == KV_NOT_FOUND) return err;
    if (err == KV_OK) err = d->ops->size(d, f, &size);
    uint8_t *bytes = err == KV_OK && size <= FILE_BYTES_MAX ? malloc(size + 1) : NULL;
    if (bytes != NULL) err = d->ops->read(d, f, 0, bytes, size, &got);
    else if (err == KV_OK) err = KV_CORRUPT;
    if (err == KV_OK) err = parse(bytes, got, out, why, why_size);
    else (void)snprintf(why, why_size, "%s: %s", file_name, disk_error_text(err));
    free(bytes);
    (void)d->ops->close(d, f);
    return err;
}

enum kv_err membership_overlay(struct disk *d, struct config *c, char *why, size_t why_size)
{
    static const uint8_t none[16];
    uint8_t said[16] = {0};
    struct membership *m = malloc(sizeof *m);
    if (m == NULL) return KV_NO_SPACE;
    enum kv_err err = membership_read(d, m, why, why_size);
    if (err != KV_OK) goto done;
    bool is_said = c->node_count > 0 || c->places[CONFIG_ROW_node_id] != CONFIG_PLACE_DEFAULT;
    if (is_said && c->node_id != m->node) {
        (void)snprintf(why, why_size, "the directory belongs to node %u, the configuration says node.id %llu", m->node,
                       (unsigned long long)c->node_id);
        err = KV_CONFLICT;
        goto done;
    }
    if (c->cluster_id[0] != '\0') kv_hex_decode(kv_str(c->cluster_id), said, sizeof said);
    if (memcmp(said, none, sizeof said) != 0 && memcmp(said, m->cluster, sizeof said) != 0) {
        (void)snprintf(why, why_size, "the directory belongs to another cluster than cluster.id says");
        err = KV_CONFLICT;
        goto done;
    }
    c->node_id = m->node;
    (void)sodium_bin2hex(c->cluster_id, sizeof c->cluster_id, m->cluster, sizeof m->cluster);
    if (c->places[CONFIG_ROW_cluster_name] == CONFIG_PLACE_DEFAULT && m->name[0] != '\0')
        memcpy(c->cluster_name, m->name, sizeof m->name);
done:
    free(m);
    return err;
}

/* ---- life ---- */

/* Who takes no clients opens no Redis ports. */
void nodes_ports_set(struct nodes_entry *n, uint16_t resp, uint16_t resp_cluster)
{
    bool opens = kv_node_has(n->roles, KV_NODE_GATEWAY);
    n->resp = opens ? resp : 0;
    n->resp_cluster = opens ? resp_cluster : 0;
}

/* The list in the configuration, in order of the ids; or this node alone. */
static void from_config(struct worker *w, struct membership *m)
{
    const struct config *c = w->config;
    for (uint32_t i = 0; i < c->node_count; i++) {
        const struct config_node *x = &c->nodes[i];
        uint32_t at = m->count++;
        for (; at > 0 && m->list[at - 1].id > x->id; at--) m->list[at] = m->list[at - 1];
        m->list[at] = (struct nodes_entry){.id = x->id, .native = x->native, .roles = x->roles};
        nodes_ports_set(&m->list[at], x->resp, x->resp_cluster);
        memcpy(m->list[at].host, x->host, sizeof m->list[at].host);
        memcpy(m->list[at].key, x->key, sizeof m->list[at].key);
        if (x->id != w->node_id) continue;
        m->list[at].capacity = config_capacity(c);
        memcpy(m->list[at].zone, c->node_zone, KV_NAME_BYTES_MAX);
    }
    if (m->count > 0) return;
    struct nodes_entry *self = &m->list[m->count++];
    *self = (struct nodes_entry){.id = w->node_id, .native = (uint16_t)c->native_port, .roles = config_roles(c), .capacity = config_capacity(c)};
    nodes_ports_set(self, (uint16_t)c->resp_port, (uint16_t)c->resp_cluster_port);
    memcpy(self->host, address_advertised(c).host, sizeof self->host);
    memcpy(self->zone, c->node_zone, KV_NAME_BYTES_MAX);
    memcpy(self->key, w->o.identity->public_key, sizeof self->key);
}

enum kv_err nodes_create(struct worker *w, char *why, size_t why_size)
{
    struct nodes *n = calloc(1, sizeof *n);
    if (n == NULL) return KV_NO_SPACE;
    n->w = w;
    w->members = &n->m;
    w->members_serial = 1;
    w->nodes = n;
    enum kv_err err = membership_read(w->o.disk, &n->m, why, why_size);
    if (err == KV_OK && n->m.node != w->node_id) {
        (void)snprintf(why, why_size, "%s: it is of node %u, this is node %u", file_name, n->m.node, w->node_id);
        return KV_CONFLICT;
    }
    n->saved = n->m.version;
    if (err != KV_NOT_FOUND && err != KV_OK) return err;
    bool is_new = err == KV_NOT_FOUND;
    if (is_new) {
        n->m = (struct membership){.node = w->node_id};
        from_config(w, &n->m);
    }
    const struct nodes_entry *self = nodes_find(w, w->node_id);
    n->roles = config_roles(w->config);
    if (n->roles == 0 && self != NULL) n->roles = self->roles;
    if (!is_new || n->m.count > 1 || (kv_node_has(n->roles, KV_NODE_STORAGE) && kv_node_has(n->roles, KV_NODE_COORDINATOR))) return KV_OK;
    (void)snprintf(why, why_size, "node.roles: %s, but a node that is alone holds everything, it needs storage and coordinator; next: cluster.join, or give it both",
                   w->config->node_roles);
    return KV_BAD_ARGUMENT;
}

void nodes_destroy(struct nodes *n)
{
    free(n);
}

/* ---- changes ---- */

static void changed(struct worker *w)
{
    const struct nodes_entry *self = nodes_find(w, w->node_id);
    char roles[KV_NODE_ROLES_TEXT_BYTES] = "";
    if (self != NULL) kv_node_roles_text(self->roles, roles);
    w->members_serial++;
    JOURNAL(w->journal, peer, INFO, "nodes", "version=%llu count=%u roles=%s", (unsigned long long)w->nodes->m.version, w->nodes->m.count, roles);
    if (self != NULL && self->state == KV_NODE_REMOVED)
        JOURNAL(w->journal, peer, ERROR, "removed", "node=%u action=\"stop it; to come back it needs a fresh key and a new token\"",
                w->node_id);
    else if (self != NULL && !nodes_are_one(w) && memcmp(self->key, w->o.identity->public_key, sizeof self->key) != 0)
        JOURNAL(w->journal, peer, ERROR, "replaced", "node=%u action=\"stop it; another machine has its place\"",
                w->node_id);
    if (w->peers != NULL) peers_send_nodes(w->peers);
}

static void take(struct worker *w, const struct membership *fresh)
{
    struct membership *m = &w->nodes->m;
    if (fresh->version <= m->version) return;
    m->version = fresh->version;
    m->count = fresh->count;
    memcpy(m->list, fresh->list, sizeof m->list);
    changed(w);
}

void nodes_told(struct worker *w, struct kv_slice encoded)
{
    struct membership *fresh = calloc(1, sizeof *fresh);
    if (fresh != NULL && membership_decode(encoded, fresh)) take(w, fresh);
    free(fresh);
}

/* ---- rows of partition 0 ---- */

static enum kv_err row_read(struct worker *w, struct kv_slice row, struct value *v)
{
    struct kv_key key;
    struct kv_slice bytes;
    enum kv_err err = kv_key_encode(&kv_key_rule_system, row, &key);
    if (err == KV_OK) err = store_get(w->store, STORE_DATA, kv_key_slice(&key), kv_slice(NULL, 0), &bytes);
    return err == KV_OK ? value_read(kv_key_slice(&key), bytes, v) : err;
}

static enum kv_err rows_read(struct worker *w, struct membership *into)
{
    struct kv_arena arena = {0};
    struct value v;
    uint32_t next, ids[KV_NODES_MAX];
    enum kv_err err = row_read(w, kv_str(EXEC_ROW_NODES), &v);
    if (err != KV_OK) return err;
    into->version = v.version_index;
    if (!exec_node_ids(v.payload, &next, ids, &into->count)) return KV_CORRUPT;
    if (into->version <= w->nodes->m.version) return KV_OK;
    for (uint32_t i = 0; err == KV_OK && i < into->count; i++) {
        char row[EXEC_ROW_NODE_BYTES_MAX];
        struct kv_node_info n;
        err = row_read(w, exec_node_row(ids[i], row), &v);
        if (err == KV_OK) err = kv_node_decode(v.payload, &arena, &n);
        if (err == KV_OK && !entry_of(&n, &into->list[i])) err = KV_CORRUPT;
    }
    kv_arena_free(&arena);
    return err;
}

uint32_t nodes_replaced_by(struct worker *w, struct kv_slice token_hash, bool *is_guarded)
{
    char row[EXEC_TOKEN_ROW_BYTES + 1];
    struct value v;
    if (token_hash.size != EXEC_TOKEN_HASH_BYTES || map_replica(w, KV_PARTITION_SYSTEM) == NULL) return 0;
    return row_read(w, exec_token_row(token_hash, row), &v) == KV_OK ? exec_token_replaces(v.payload, is_guarded) : 0;
}

enum kv_err nodes_load(struct worker *w)
{
    struct membership *fresh = calloc(1, sizeof *fresh);
    enum kv_err err = fresh == NULL ? KV_NO_SPACE : rows_read(w, fresh);
    if (err == KV_OK) take(w, fresh);
    free(fresh);
    return err == KV_NOT_FOUND ? KV_OK : err;
}

/* ---- to the disk ---- */

static void save_run(struct disk_request *q)
{
    struct nodes *n = container_of(q, struct nodes, save);
    n->save_err = membership_write(n->w->o.disk, &n->saving);
}

static void save_done(struct disk_request *q, enum kv_err err)
{
    struct nodes *n = container_of(q, struct nodes, save);
    n->is_saving = false;
    if (err == KV_OK) err = n->save_err;
    if (err == KV_OK) n->saved = n->saving.version;
    else JOURNAL(n->w->journal, peer, WARN, "nodes-unsaved", "err=%s", kv_err_name(err));
}

void nodes_save(struct worker *w)
{
    struct nodes *n = w->nodes;
    if (n->is_saving || n->saved >= n->m.version || w->poisoned) return;
    n->saving = n->m;
    n->saving.node = w->node_id;
    memcpy(n->saving.cluster, w->cluster_id, sizeof n->saving.cluster);
    (void)snprintf(n->saving.name, sizeof n->saving.name, "%.64s", w->config->cluster_name);
    n->is_saving = true;
    n->save = (struct disk_request){.done = save_done, .run = save_run};
    w->o.disk->ops->work(w->o.disk, &n->save);
}
