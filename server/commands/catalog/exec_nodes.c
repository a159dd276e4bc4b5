#include "server/commands/catalog/exec_nodes.h"

#include <assert.h>
#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>

#include "client/base/endian.h"
#include "client/base/host.h"
#include "client/base/mutant.h"
#include "server/commands/catalog/exec_access.h"
#include "server/commands/catalog/exec_directory.h"
#include "server/commands/catalog/exec_jobs.h"
#include "server/commands/exec_command.h"
#include "server/core/access_table.h"
#include "server/core/machine.h"

/* Nodes and join tokens: KSSEED KSTOKEN KSREPLACE KSJOIN KSWELCOME KSNODE, as pure functions of partition 0's rows like
 * all commands (R7). What the command says is checked before anything is read, so that exec_check() refuses
 * it too; what the rows say is checked behind that. */
enum { NODES_ROW_BYTES = (KV_NODES_MAX + 1) * 11 };

struct roll { /* all rows of nodes; its slices lie in the arena */
    struct exec_entry entry;
    uint64_t version;
    uint32_t next, count, ids[KV_NODES_MAX];
    struct kv_node_info nodes[KV_NODES_MAX];
};

struct kv_slice exec_node_row(uint32_t id, char out[EXEC_ROW_NODE_BYTES_MAX])
{
    return kv_slice(out, (size_t)snprintf(out, EXEC_ROW_NODE_BYTES_MAX, "n/%" PRIu32, id));
}

bool exec_node_ids(struct kv_slice row, uint32_t *next, uint32_t ids[KV_NODES_MAX], uint32_t *count)
{
    *next = *count = 0;
    while (row.size > 0) {
        const uint8_t *blank = memchr(row.data, ' ', row.size);
        size_t size = blank == NULL ? row.size : (size_t)(blank - row.data);
        uint64_t v;
        if (!kv_parse_u64(kv_slice(row.data, size), &v) || v == 0 || v > UINT32_MAX || *count == KV_NODES_MAX) return false;
        if (*next == 0) *next = (uint32_t)v;
        else ids[(*count)++] = (uint32_t)v;
        size += blank != NULL;
        row = kv_slice(row.data + size, row.size - size);
    }
    return *next != 0;
}

/* NULL: this can be the address that other nodes dial; else what is wrong with it. */
static const char *host_fault(const struct exec *x, struct kv_slice host)
{
    enum kv_host_kind kind = kv_host_kind(host);
    if (kind == KV_HOST_INVALID) return "is neither a host name nor a literal IPv4 or IPv6 address";
    if (!entry_has(x, ENTRY_NODE_ADDRESSES) && !kv_host_is_literal(host))
        return "is not a literal address, and names need feature level 2";
    return kind == KV_HOST_WILDCARD ? "stands for all addresses" : NULL;
}

/* ---- rows ---- */

static bool is_place(struct exec *x)
{
    return x->place != NULL || exec_deny(x, KV_BAD_ARGUMENT, "nodes are partition %d's", KV_PARTITION_SYSTEM);
}

static bool damaged(struct exec *x)
{
    x->failed = KV_CORRUPT; /* rows of one list change in one entry */
    return false;
}

static bool roll_load(struct exec *x, struct kv_arena *arena, struct roll *r)
{
    r->count = 0;
    r->next = 1;
    r->version = 0;

    if (!exec_load(x, kv_str(EXEC_ROW_NODES), &r->entry) || !is_place(x)) return false;
    if (!r->entry.live) return true;
    r->version = r->entry.value.version_index;
    if (!exec_node_ids(r->entry.value.payload, &r->next, r->ids, &r->count)) return damaged(x);
    for (uint32_t i = 0; i < r->count; i++) {
        char row[EXEC_ROW_NODE_BYTES_MAX];
        struct exec_entry e;
        if (!exec_load(x, exec_node_row(r->ids[i], row), &e)) return false;
        if (!e.live || kv_node_decode(e.value.payload, arena, &r->nodes[i]) != KV_OK) return damaged(x);
    }
    return true;
}

static struct kv_node_info *roll_find(struct roll *r, uint32_t id)
{
    for (uint32_t i = 0; i < r->count; i++)
        if (r->ids[i] == id) return &r->nodes[i];
    return NULL;
}

static bool put_node(struct exec *x, const struct kv_node_info *n)
{
    char row[EXEC_ROW_NODE_BYTES_MAX];
    struct kv_key key;
    struct kv_buf bytes = {0};
    kv_node_encode(n, &bytes);
    if (bytes.failed) x->failed = KV_NO_MEMORY;
    bool ok = !bytes.failed && exec_key(x, exec_node_row(n->id, row), &key) && exec_put(x, &key, kv_buf_slice(&bytes), 0, 0);
    kv_buf_free(&bytes);
    return ok;
}

/* Always with a change of any node: its version is theirs. */
static bool put_ids(struct exec *x, const struct roll *r)
{
    char text[NODES_ROW_BYTES];
    struct kv_key key;
    int size = snprintf(text, sizeof text, "%" PRIu32, r->next);
    for (uint32_t i = 0; i < r->count; i++) size += snprintf(text + size, sizeof text - (size_t)size, " %" PRIu32, r->ids[i]);
    return exec_key(x, kv_str(EXEC_ROW_NODES), &key) && exec_put(x, &key, kv_slice(text, (size_t)size), 0, 0);
}

static void reply_roll(struct exec *x, const struct roll *r, uint64_t version)
{
    struct kv_buf bytes = {0};
    kv_map_encode(&(struct kv_map_info){.nodes = (struct kv_node_info *)(uintptr_t)r->nodes, .node_count = r->count, .nodes_version = version}, &bytes);
    if (bytes.failed) x->failed = KV_NO_MEMORY;
    else resp_put_bulk(x->reply, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
}

/* ---- what a cluster begins with ---- */

/* Nodes in ascending order of their ids. */
static bool check_seed(struct exec *x, const struct kv_map_info *m)
{
    if (m->node_count == 0) return exec_deny(x, KV_BAD_ARGUMENT, "a cluster begins with at least one node");
    for (uint32_t i = 0; i < m->node_count; i++)
        if (m->nodes[i].key.size == 0 || (i > 0 && m->nodes[i].id <= m->nodes[i - 1].id))
            return exec_deny(x, KV_BAD_ARGUMENT, "node %u has no key, or stands in the wrong place", m->nodes[i].id);
    return true;
}

static void seed(struct exec *x, const struct kv_slice *a, struct kv_arena *arena, struct roll *r)
{
    struct kv_map_info m;
    if (kv_map_decode(a[0], arena, &m) != KV_OK) {
        exec_deny(x, KV_BAD_ARGUMENT, "the list of nodes does not parse");
        return;
    }
    if (!check_seed(x, &m) || !roll_load(x, arena, r)) return;
    exec_reply_ok(x);
    if (r->entry.live) return; /* by an earlier leader */
    for (uint32_t i = 0; i < m.node_count; i++) {
        r->ids[r->count++] = m.nodes[i].id;
        r->next = m.nodes[i].id + 1;
        m.nodes[i].machine = kv_str(""); /* Each node reports its own. */
        if (!put_node(x, &m.nodes[i])) return;
    }
    if (exec_keyspace_found(x)) put_ids(x, r);
}

void exec_ksseed(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct kv_arena arena = {0};
    struct roll r;
    seed(x, a, &arena, &r);
    kv_arena_free(&arena);
}

/* ---- tokens ---- */

struct token {
    struct exec_entry entry;
    uint64_t until_ms;
    uint32_t node, replaces;
    bool is_guarded;
    uint8_t key[32];
};

struct kv_slice exec_token_row(struct kv_slice hash, char out[EXEC_TOKEN_ROW_BYTES + 1])
{
    assert(hash.size == EXEC_TOKEN_HASH_BYTES);
    out[0] = 't';
    out[1] = '/';
    (void)sodium_bin2hex(out + 2, EXEC_TOKEN_ROW_BYTES - 1, hash.data, hash.size);
    return kv_slice(out, EXEC_TOKEN_ROW_BYTES);
}

uint32_t exec_token_replaces(struct kv_slice row, bool *is_guarded)
{
    *is_guarded = row.size >= EXEC_TOKEN_GUARDED_BYTES;
    bool is_unused = row.size >= EXEC_TOKEN_REPLACING_BYTES && le32_get(row.data + 8) == 0;
    return is_unused ? le32_get(row.data + EXEC_TOKEN_BYTES) : 0;
}

static bool token_load(struct exec *x, struct kv_slice hash, struct token *t)
{
    char row[EXEC_TOKEN_ROW_BYTES + 1];
    if (!exec_load(x, exec_token_row(hash, row), &t->entry)) return false;
    if (!t->entry.live) return true;
    struct kv_slice v = t->entry.value.payload;
    if (v.size < EXEC_TOKEN_BYTES) return damaged(x);
    t->until_ms = le64_get(v.data);
    t->node = le32_get(v.data + 8);
    memcpy(t->key, v.data + 12, sizeof t->key);
    t->replaces = v.size >= EXEC_TOKEN_REPLACING_BYTES ? le32_get(v.data + EXEC_TOKEN_BYTES) : 0;
    t->is_guarded = v.size >= EXEC_TOKEN_GUARDED_BYTES;
    return true;
}

static bool token_put(struct exec *x, const struct token *t)
{
    uint8_t bytes[EXEC_TOKEN_GUARDED_BYTES] = {[EXEC_TOKEN_REPLACING_BYTES] = 1};
    le64_put(bytes, t->until_ms);
    le32_put(bytes + 8, t->node);
    memcpy(bytes + 12, t->key, sizeof t->key);
    le32_put(bytes + EXEC_TOKEN_BYTES, t->replaces);
    size_t size = t->replaces != 0 ? EXEC_TOKEN_REPLACING_BYTES : EXEC_TOKEN_BYTES;
    if (t->is_guarded) size = EXEC_TOKEN_GUARDED_BYTES;
    return exec_put(x, &t->entry.key, kv_slice(bytes, size), 0, t->node == 0 ? t->until_ms + EXEC_TOKEN_KEPT_MS : 0);
}

static bool check_hash(struct exec *x, struct kv_slice hash)
{
    return hash.size == EXEC_TOKEN_HASH_BYTES || exec_deny(x, KV_BAD_ARGUMENT, "a token's hash has %d bytes", EXEC_TOKEN_HASH_BYTES);
}

/* A new token from the hash and the lifetime that its command begins with. */
static bool token_begin(struct exec *x, const struct kv_slice *a, struct token *t)
{
    uint64_t ttl_ms, max_ms = EXEC_TOKEN_DAYS_MAX * UINT64_C(86400000);
    if (!check_hash(x, a[0])) return false;
    if (!kv_parse_u64(a[1], &ttl_ms) || ttl_ms < 1000 || ttl_ms > max_ms)
        return exec_deny(x, KV_BAD_ARGUMENT, "a token is good for 1 s to %d days", EXEC_TOKEN_DAYS_MAX);
    if (!token_load(x, a[0], t) || !is_place(x)) return false;
    if (t->entry.live) return exec_deny(x, KV_CONFLICT, "that token is there already; next: make another");
    t->until_ms = x->clock_ms + ttl_ms;
    return true;
}

void exec_kstoken(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct token t = {.node = 0};
    if (token_begin(x, a, &t) && token_put(x, &t)) resp_put_integer(x->reply, (int64_t)t.until_ms);
}

/* Whether the node is really gone is no matter of rows: control/removal.c asks that first. */
void exec_ksreplace(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct kv_arena arena = {0};
    struct roll r;
    struct token t = {.node = 0};
    uint64_t id;
    if (!kv_parse_u64(a[2], &id) || id == 0 || id > UINT32_MAX || (n == 4 && !exec_word(a[3], "FORCE"))) {
        exec_deny(x, KV_BAD_ARGUMENT, "KSREPLACE hash ms node [FORCE]");
        return;
    }
    if (token_begin(x, a, &t) && roll_load(x, &arena, &r)) {
        const struct kv_node_info *node = roll_find(&r, (uint32_t)id);
        if (node == NULL || node->state == KV_NODE_REMOVED || node->key.size != sizeof t.key) {
            exec_deny(x, KV_NOT_FOUND, "the cluster has no node %u; next: kvctl node list", (uint32_t)id);
        } else {
            t.replaces = node->id;
            t.is_guarded = n == 3 && entry_has(x, ENTRY_OWNER_ROWS);
            memcpy(t.key, node->key.data, sizeof t.key);
            if (token_put(x, &t)) resp_put_integer(x->reply, (int64_t)t.until_ms);
        }
    }
    kv_arena_free(&arena);
}

/* ---- joining ---- */

static bool check_zone(struct exec *x, struct kv_slice zone)
{
    return zone.size == 0 || kv_name_is_valid(zone) ||
           exec_deny(x, KV_BAD_ARGUMENT, "zone '%.*s' is no name: a letter, then letters, digits, - _ . up to %d bytes", (int)zone.size,
                     (const char *)zone.data, KV_NAME_BYTES_MAX);
}

/* What a node says of itself, as replicas of this level read it. */
static bool decode_said(const struct exec *x, struct kv_slice bytes, struct kv_arena *arena, struct kv_node_info *out)
{
    if (kv_node_decode(bytes, arena, out) != KV_OK) return false;
    if (out->host.size > KV_HOST_BYTES_MAX && !entry_has(x, ENTRY_LONG_HOSTS)) out->host = kv_str(KV_HOST_TOO_LONG);
    if (!entry_has(x, ENTRY_MACHINES)) out->machine = kv_str("");
    return machine_name_is_valid(out->machine);
}

/* `id` of the argument is the one that the node is configured with, or UINT32_MAX. Only a replacement looks at it. */
static bool check_joiner(struct exec *x, struct kv_slice bytes, struct kv_arena *arena, struct kv_node_info *j)
{
    if (!decode_said(x, bytes, arena, j) || j->key.size == 0 || j->state != KV_NODE_UP)
        return exec_deny(x, KV_BAD_ARGUMENT, "what the node says of itself does not parse");
    const char *fault = host_fault(x, j->host);
    if (fault != NULL)
        return exec_deny(x, KV_BAD_ARGUMENT,
                         "address '%.*s' %s; next: set native.host or --advertise to one that all nodes can reach",
                         (int)j->host.size, j->host.size == 0 ? "" : (const char *)j->host.data, fault);
    if (j->roles > KV_NODE_ROLES_ALL) return exec_deny(x, KV_BAD_ARGUMENT, "roles %u are not known to this cluster; next: a program of its version", j->roles);
    if (j->port == 0) return exec_deny(x, KV_BAD_ARGUMENT, "native port 0 cannot be dialled; next: set native.port");
    return check_zone(x, j->zone);
}

/* A token that this key has used is good for ever: the answer may have been lost, or the node's disk. */
static bool check_token(struct exec *x, const struct token *t, struct kv_slice key)
{
    if (!t->entry.live) return exec_deny(x, KV_AUTH, "the token is not known here; next: kvctl node token");
    if (t->node != 0)
        return kv_slice_eq(kv_slice(t->key, sizeof t->key), key) ||
               exec_deny(x, KV_AUTH, "the token was used by node %u; next: kvctl node token makes another", t->node);
    return exec_now(x) < t->until_ms || exec_deny(x, KV_AUTH, "the token has expired; next: kvctl node token makes another");
}

static bool is_local(struct kv_slice host)
{
    enum kv_host_kind kind = kv_host_kind(host);
    return kind == KV_HOST_LOOPBACK || kind == KV_HOST_WILDCARD;
}

static bool is_ipv6(struct kv_slice host)
{
    return host.size > 0 && memchr(host.data, ':', host.size) != NULL;
}

/* From feature level 3 a node that has the key or address of member `o` is told how to take its place. */
static bool check_other(struct exec *x, const struct kv_node_info *o, const struct kv_node_info *j)
{
    if (kv_slice_eq(o->key, j->key))
        return exec_deny(x, KV_CONFLICT, "its key is that of node %u; next: kvctl node replace %u, or a fresh key",
                         o->id, o->id);
    if (o->port == j->port && kv_slice_eq(o->host, j->host))
        return exec_deny(x, KV_CONFLICT,
                         "its address %.*s:%u is that of node %u; next: kvctl node replace %u if that node is dead, "
                         "else another native.host or native.port",
                         (int)j->host.size, (const char *)j->host.data, j->port, o->id, o->id);
    /* On its own machine a wildcard can be dialled, but only from an address of the same family. */
    return kv_host_kind(o->host) != KV_HOST_WILDCARD || is_ipv6(o->host) == is_ipv6(j->host) ||
           exec_deny(x, KV_CONDITION,
                     "node %u advertises %.*s, which other machines cannot dial; next: restart that node with "
                     "--advertise HOST",
                     o->id, (int)o->host.size, (const char *)o->host.data);
}

/* Neither key nor address are another node's. */
static bool check_place_of(struct exec *x, const struct roll *r, const struct kv_node_info *j, uint32_t self)
{
    for (uint32_t i = 0; i < r->count; i++) {
        const struct kv_node_info *o = &r->nodes[i];
        if (o->id == self) continue;
        if (entry_has(x, ENTRY_NODE_REPLACE) && o->state != KV_NODE_REMOVED && !check_other(x, o, j)) return false;
        if (kv_slice_eq(o->key, j->key))
            return exec_deny(x, KV_CONFLICT, "its key is that of node %u, which is %s; next: start with a fresh key (node.key)", o->id,
                             kv_node_state_text(o->state));
        if (entry_has(x, ENTRY_NODE_ADDRESSES) && o->state != KV_NODE_REMOVED && is_local(o->host) &&
            !is_local(j->host))
            return exec_deny(x, KV_CONDITION,
                             "node %u advertises %.*s, which other machines cannot dial; next: restart that node with "
                             "--advertise HOST",
                             o->id, (int)o->host.size, (const char *)o->host.data);
        if (o->state != KV_NODE_REMOVED && o->port == j->port && kv_slice_eq(o->host, j->host))
            return exec_deny(x, KV_CONFLICT, "its address %.*s:%u is that of node %u; next: another native.host or native.port",
                             (int)j->host.size, (const char *)j->host.data, j->port, o->id);
    }
    return true;
}

/* Room for one more: the oldest of the removed ones goes. */
static bool make_room(struct exec *x, struct roll *r)
{
    uint32_t at = 0;
    if (r->count < KV_NODES_MAX) return true;
    while (at < r->count && r->nodes[at].state != KV_NODE_REMOVED) at++;
    if (at == r->count) return exec_deny(x, KV_CONDITION, "there are %d nodes, the limit; next: remove one", KV_NODES_MAX);
    char row[EXEC_ROW_NODE_BYTES_MAX];
    struct kv_key key;
    if (!exec_key(x, exec_node_row(r->ids[at], row), &key) || !exec_delete(x, &key)) return false;
    r->count--;
    memmove(&r->ids[at], &r->ids[at + 1], (r->count - at) * sizeof r->ids[0]);
    memmove(&r->nodes[at], &r->nodes[at + 1], (r->count - at) * sizeof r->nodes[0]);
    return true;
}

static bool same_place(const struct kv_node_info *a, const struct kv_node_info *b)
{
    return kv_slice_eq(a->host, b->host) && a->port == b->port && a->resp == b->resp &&
           a->resp_cluster == b->resp_cluster && kv_slice_eq(a->zone, b->zone) && kv_slice_eq(a->machine, b->machine) &&
           a->roles == b->roles && a->capacity == b->capacity;
}

/* The answer to a node that the cluster knew before. */
static void reply_rejoin(struct exec *x, const struct roll *r, uint64_t version, uint32_t id)
{
    struct exec_entry e = {.live = false};
    struct access_table table = {0};
    struct kv_buf keys = {0};
    char self[16];
    if (entry_has(x, ENTRY_NODE_REPLACE) && !exec_load(x, kv_str(EXEC_ROW_ACCESS), &e)) return;
    enum kv_err err = e.live ? access_table_parse(e.value.payload, &table) : KV_OK;
    (void)snprintf(self, sizeof self, "%u", id);
    for (uint32_t i = 0; i < table.count; i++)
        if (table.rows[i].kind == ACCESS_ROW_FILE_KEY && strcmp(table.rows[i].words[1], self) == 0)
            kv_buf_printf(&keys, "%s\n", table.rows[i].words[0]);
    if (err != KV_OK || keys.failed) x->failed = err == KV_MALFORMED ? KV_CORRUPT : KV_NO_MEMORY;
    if (keys.size > 0) resp_put_array(x->reply, 2);
    reply_roll(x, r, version);
    if (keys.size > 0) resp_put_bulk(x->reply, kv_buf_slice(&keys));
    kv_buf_free(&keys);
    access_table_free(&table);
}

/* The row of `known` with what the joiner says. What it does not say stays. */
static struct kv_node_info rejoined(const struct kv_node_info *known, const struct token *t,
                                    const struct kv_node_info *j)
{
    struct kv_node_info now = *j;
    now.id = known->id;
    now.state = known->state;
    if (now.roles == 0) now.roles = known->roles;
    if (now.capacity == 0) now.capacity = known->capacity;
    if (now.zone.size == 0 && t->replaces != 0) now.zone = known->zone;
    if (!kv_node_has(now.roles, KV_NODE_GATEWAY)) now.resp = now.resp_cluster = 0;
    return now;
}

/* One that this token has let in before: the same id, perhaps at a new address. */
static void join_again(struct exec *x, struct roll *r, const struct token *t, const struct kv_node_info *j)
{
    struct kv_node_info *known = roll_find(r, t->node);
    if (known == NULL || known->state == KV_NODE_REMOVED) {
        exec_deny(x, KV_AUTH, "node %u was removed from this cluster; next: a fresh key (node.key) and a new token", t->node);
        return;
    }
    if (!kv_slice_eq(known->key, j->key)) {
        exec_deny(x, KV_AUTH, "node %u was replaced by another machine; next: kvctl node add, and a fresh key",
                  t->node);
        return;
    }
    if (!check_place_of(x, r, j, known->id)) return;
    uint64_t version = r->version;
    struct kv_node_info now = rejoined(known, t, j);
    if (!same_place(known, &now)) {
        *known = now;
        version = x->version.index;
        if (x->is_write && (!put_node(x, known) || !put_ids(x, r))) return;
    }
    reply_rejoin(x, r, version, known->id);
}

static const char *missed(const struct roll *r, const struct kv_node_info *node, uint32_t keeps,
                          enum kv_node_state worst);
static bool drain_job(struct exec *x, uint32_t id, enum kv_node_state to, bool opens, struct kv_arena *arena);

static bool check_replacement(struct exec *x, const struct kv_node_info *known, const struct token *t,
                              const struct kv_node_info *j)
{
    if (known == NULL || known->state == KV_NODE_REMOVED)
        return exec_deny(x, KV_AUTH, "node %u was removed from this cluster; next: kvctl node add", t->replaces);
    if (!kv_slice_eq(known->key, kv_slice(t->key, sizeof t->key)))
        return exec_deny(x, KV_AUTH, "node %u was replaced since this token was made; next: kvctl node list",
                         known->id);
    return j->id == UINT32_MAX || j->id == known->id ||
           exec_deny(x, KV_CONFLICT, "the token replaces node %u, but node.id is %u; next: correct the configuration",
                     known->id, j->id);
}

/* A cordon or a drain was meant for the old machine, and ends. */
static void join_instead(struct exec *x, struct roll *r, struct token *t, const struct kv_node_info *j,
                         struct kv_arena *arena)
{
    struct kv_node_info *known = roll_find(r, t->replaces), said = *j;
    if (!check_replacement(x, known, t, j) || !check_place_of(x, r, j, t->replaces)) return;
    if (!x->is_write) {
        exec_reply_ok(x);
        return;
    }
    if (said.roles != 0 && missed(r, known, said.roles, KV_NODE_CORDONED) != NULL) said.roles = 0; /* as set_self() */
    *known = rejoined(known, t, &said);
    known->state = KV_NODE_UP;
    t->node = known->id;
    memcpy(t->key, j->key.data, sizeof t->key);
    bool keeps_keys;
    if (!put_node(x, known) || !token_put(x, t) || !put_ids(x, r) ||
        !drain_job(x, known->id, KV_NODE_UP, false, arena) || !exec_access_end_files(x, known->id, &keeps_keys))
        return;
    /* reply_rejoin() reads the table as it was before this command, so it would hand out the keys that just ended. */
    if (keeps_keys) reply_rejoin(x, r, x->version.index, known->id);
    else reply_roll(x, r, x->version.index);
}

static void join_first(struct exec *x, struct roll *r, struct token *t, const struct kv_node_info *j)
{
    if (!check_place_of(x, r, j, 0)) return;
    if (!x->is_write) { /* asked whether: yes, as far as can be seen now */
        exec_reply_ok(x);
        return;
    }
    if (!make_room(x, r)) return;
    struct kv_node_info *n = &r->nodes[r->count];
    *n = *j;
    n->id = r->ids[r->count++] = t->node = r->next;
    r->next += !MUTANT(id_given_twice);
    memcpy(t->key, j->key.data, sizeof t->key);
    if (put_node(x, n) && token_put(x, t) && put_ids(x, r)) reply_roll(x, r, x->version.index);
}

static void join(struct exec *x, const struct kv_slice *a, struct kv_arena *arena, struct roll *r)
{
    struct kv_node_info j;
    struct token t;
    if (!check_hash(x, a[0]) || !check_joiner(x, a[1], arena, &j) || !token_load(x, a[0], &t) || !roll_load(x, arena, r)) return;
    if (!check_token(x, &t, j.key)) return;
    if (!r->entry.live) {
        exec_deny(x, KV_UNAVAILABLE, "the nodes that this cluster began with are not written down yet; next: again in a moment");
        return;
    }
    if (t.node != 0) join_again(x, r, &t, &j);
    else if (t.replaces != 0) join_instead(x, r, &t, &j, arena);
    else join_first(x, r, &t, &j);
}

void exec_ksjoin(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct kv_arena arena = {0};
    struct roll r;
    join(x, a, &arena, &r);
    kv_arena_free(&arena);
}

/* So that who has no token costs no entry of the log. */
void exec_kswelcome(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    exec_ksjoin(x, a, n);
}

/* ---- states ---- */

/* What would be left without the roles that a node has and is not to have any more; NULL: nothing is missing. */
static const char *missed(const struct roll *r, const struct kv_node_info *node, uint32_t keeps, enum kv_node_state worst)
{
    static const struct {
        enum kv_node_role role;
        const char *text;
    } needed[] = {{KV_NODE_STORAGE, "storage, to hold its partitions"},
                  {KV_NODE_COORDINATOR, "coordinator, to hold partition 0"},
                  {KV_NODE_GATEWAY, "gateway, to take clients"}};
    for (size_t k = 0; k < sizeof needed / sizeof needed[0]; k++) {
        uint32_t i = 0, at_worst = needed[k].role == KV_NODE_GATEWAY ? KV_NODE_DRAINING : (uint32_t)worst; /* who is drained still takes clients */
        if (!kv_node_has(node->roles, needed[k].role) || (keeps & (uint32_t)needed[k].role) != 0) continue;
        while (i < r->count && (r->nodes[i].id == node->id || (uint32_t)r->nodes[i].state > at_worst || !kv_node_has(r->nodes[i].roles, needed[k].role))) i++;
        if (i == r->count) return needed[k].text;
    }
    return NULL;
}

static bool check_state(struct exec *x, const struct roll *r, const struct kv_node_info *node, enum kv_node_state to)
{
    uint32_t up = 0, left = 0;
    for (uint32_t i = 0; i < r->count; i++) {
        if (r->nodes[i].id == node->id) continue;
        up += r->nodes[i].state == KV_NODE_UP;
        left += r->nodes[i].state != KV_NODE_REMOVED;
    }
    if (node->state == KV_NODE_REMOVED)
        return exec_deny(x, KV_CONDITION, "node %u was removed, for good; next: kvctl node token, and join under a new id", node->id);
    if (to == KV_NODE_REMOVED && left == 0) return exec_deny(x, KV_CONDITION, "node %u is the last one of the cluster", node->id);
    if (to == KV_NODE_DRAINING && up == 0)
        return exec_deny(x, KV_CONDITION, "no other node may take the replicas of node %u; next: add one, or kvctl node uncordon", node->id);
    const char *role = to == KV_NODE_REMOVED    ? missed(r, node, 0, KV_NODE_DRAINING)
                       : to == KV_NODE_DRAINING ? missed(r, node, KV_NODE_GATEWAY, KV_NODE_UP)
                                                : NULL;
    return role == NULL || exec_deny(x, KV_CONDITION, "no node but %u has the role %s; next: add one with it, or start another with it (--role)", node->id, role);
}

/* What a node says of itself, started with other roles or elsewhere. */
static bool set_self(struct exec *x, const struct roll *r, struct kv_node_info *node, const struct kv_node_info *said)
{
    if (node->state == KV_NODE_REMOVED) return exec_deny(x, KV_CONDITION, "node %u was removed, for good", node->id);
    if (said->roles == 0 || said->roles > KV_NODE_ROLES_ALL) return exec_deny(x, KV_BAD_ARGUMENT, "roles %u are not known to this cluster", said->roles);
    const char *role = missed(r, node, said->roles, KV_NODE_CORDONED);
    if (role != NULL)
        return exec_deny(x, KV_CONDITION, "no node but %u has the role %s, so it keeps that; next: give it to another first", node->id, role);
    if (!check_zone(x, said->zone)) return false;
    if (entry_has(x, ENTRY_NODE_ADDRESSES) && said->port != 0 && kv_host_kind(said->host) != KV_HOST_INVALID) {
        node->host = said->host; /* not checked against the others': two nodes may be swapping addresses */
        node->port = said->port;
    }
    node->zone = said->zone;
    node->machine = said->machine;
    if (said->capacity != 0) node->capacity = said->capacity;
    node->roles = said->roles;
    node->resp = said->resp;
    node->resp_cluster = said->resp_cluster;
    return true;
}

/* A drain is a job from its first entry to the one that ends it; not if it was asked for without JOB, as before there were jobs. */
static bool drain_job(struct exec *x, uint32_t id, enum kv_node_state to, bool opens, struct kv_arena *arena)
{
    struct exec_board b;
    uint64_t open;
    struct kv_job j = {.kind = KV_JOB_DRAIN, .from = id, .unit = kv_str("replicas"), .reason = kv_str("asked for")};
    if (!exec_board_load(x, &b) || !exec_job_on(x, 'n', id, &open)) return false;
    if (to == KV_NODE_DRAINING) return open != 0 || !opens || (exec_job_open(x, &b, &j) && exec_board_put(x, &b));
    if (open == 0) return true;
    if (!exec_job_load(x, open, arena, &j)) return false;
    j.note = kv_slice(NULL, 0);
    return exec_job_end(x, &b, &j, to == KV_NODE_REMOVED ? KV_JOB_DONE : KV_JOB_CANCELLED) && exec_board_put(x, &b);
}

static void set_state(struct exec *x, const struct kv_slice *a, uint32_t n, struct kv_arena *arena, struct roll *r)
{
    uint64_t id;
    enum kv_node_state to = KV_NODE_UP;
    struct kv_node_info said;
    bool is_self = n == 3 && kv_slice_eq(a[1], kv_str(EXEC_NODE_SELF)) && decode_said(x, a[2], arena, &said);
    if (!kv_parse_u64(a[0], &id) || id == 0 || id > UINT32_MAX || (!is_self && !kv_node_state_parse(a[1], &to))) {
        exec_deny(x, KV_BAD_ARGUMENT, "not a node id and one of up, cordoned, draining, removed");
        return;
    }
    if (!is_self && n == 3 && !exec_word(a[2], "JOB") && !exec_word(a[2], "FORCE")) {
        exec_deny(x, KV_BAD_ARGUMENT, "KSNODE id state [JOB | FORCE]");
        return;
    }
    if (!roll_load(x, arena, r)) return;
    struct kv_node_info *node = roll_find(r, (uint32_t)id);
    if (node == NULL) {
        exec_deny(x, KV_NOT_FOUND, "the cluster has no node %u; next: kvctl node list", (uint32_t)id);
        return;
    }
    enum kv_node_state before = node->state;
    if (is_self) {
        if (!set_self(x, r, node, &said) || !put_node(x, node) || !put_ids(x, r)) return;
    } else if (before != to) {
        if (!check_state(x, r, node, to)) return;
        node->state = to;
        if (!put_node(x, node) || !put_ids(x, r) || !drain_job(x, node->id, to, n == 3, arena)) return;
        if (to == KV_NODE_REMOVED && !exec_access_end_files(x, node->id, &(bool){})) return;
    }
    resp_put_bulk(x->reply, kv_str(kv_node_state_text(before)));
}

void exec_ksnode(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct kv_arena arena = {0};
    struct roll r;
    set_state(x, a, n, &arena, &r);
    kv_arena_free(&arena);
}

bool exec_node_undrain(struct exec *x, uint32_t id)
{
    struct kv_arena arena = {0};
    struct roll r;
    bool good = roll_load(x, &arena, &r);
    struct kv_node_info *node = good ? roll_find(&r, id) : NULL;
    if (node != NULL && node->state == KV_NODE_DRAINING) {
        node->state = KV_NODE_UP;
        good = put_node(x, node) && put_ids(x, &r);
    }
    kv_arena_free(&arena);
    return good;
}

bool exec_node_is_removed(struct exec *x, uint32_t id, bool *is_removed)
{
    struct kv_arena arena = {};
    struct roll r;
    bool good = roll_load(x, &arena, &r);
    const struct kv_node_info *node = good ? roll_find(&r, id) : nullptr;
    *is_removed = node != nullptr && node->state == KV_NODE_REMOVED;
    kv_arena_free(&arena);
    return good;
}

static bool is_in(const struct kv_slice *zones, uint32_t count, struct kv_slice zone)
{
    for (uint32_t i = 0; i < count; i++)
        if (kv_slice_eq(zones[i], zone)) return true;
    return count == 0;
}

bool exec_nodes_in(struct exec *x, const struct kv_slice *zones, uint32_t zone_count, uint32_t *count)
{
    struct kv_arena arena = {0};
    struct roll r;
    bool good = roll_load(x, &arena, &r);
    *count = good && !r.entry.live && zone_count == 0 ? x->place->node_count : 0; /* they are not written down yet */
    for (uint32_t i = 0; good && i < r.count; i++)
        *count += r.nodes[i].state != KV_NODE_REMOVED && kv_node_has(r.nodes[i].roles, KV_NODE_STORAGE) && is_in(zones, zone_count, r.nodes[i].zone);
    kv_arena_free(&arena);
    return good;
}
