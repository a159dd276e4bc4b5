#include "tools/recovery/standby/pairing.h"

#include <sodium.h>
#include <stdio.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/text.h"
#include "client/wire/feed.h"
#include "server/commands/catalog/exec_access.h"
#include "server/core/access_table.h"
#include "server/core/keys.h"
#include "tools/recovery/archive/chunk.h"
#include "tools/recovery/archive/fetch.h"
#include "tools/recovery/standby/handover.h"

enum { KEY_BYTES = CHANNEL_KEY_BYTES, ASK_MS = 3000, FENCE_TRIES_MAX = 5, ACCEPTANCE_POLL_MS = 200 };
#define NODES_OBJECT "timelines/%u.nodes"
#define KEY_OBJECT   "standbys/%u"

/* ---- the primary's side ---- */

struct setting_name {
    char text[sizeof ACCESS_STANDBY_KEY + 2 * KEY_BYTES];
};

static struct setting_name setting_name(const uint8_t key[KEY_BYTES])
{
    struct setting_name name = {ACCESS_STANDBY_KEY};
    keys_hex(key, name.text + strlen(ACCESS_STANDBY_KEY));
    return name;
}

static enum kv_err setting_write(struct archive_link *l, const char *name, const char *value)
{
    struct archive_call c = {
        .op = KV_OP_ACCESSEDIT, .args = {kv_str("setting"), kv_str(name), kv_str(value)}, .arg_count = 3};
    enum kv_err err = archive_call_run(l, &c);
    archive_call_free(&c);
    return err;
}

/* Removes the standbys' keys, unless the table has the setting `keeper`. Then up to PAIRING_KEYS_MAX - 1 keys that may
 * fence stay, and are appended to `kept`. A standby whose key is removed offers it again. */
static enum kv_err keys_prune(struct archive_link *l, const char *keeper, struct kv_buf *kept)
{
    struct kv_buf text = {};
    struct access_table table = {};
    enum kv_err err = fetch_catalog_row(l, kv_str(EXEC_ROW_ACCESS), &text);
    if (err == KV_OK && (text.failed || access_table_parse(kv_buf_slice(&text), &table) != KV_OK))
        err = archive_fail(l, KV_MALFORMED, "the cluster's users do not parse");
    bool keeps = keeper != nullptr && access_table_find(&table, ACCESS_ROW_SETTING, keeper, nullptr) != nullptr;
    uint32_t cursor = 0;
    for (const char *hex; err == KV_OK && (hex = access_table_next_name(&table, ACCESS_STANDBY_KEY, &cursor));) {
        const char *name = hex - strlen(ACCESS_STANDBY_KEY);
        uint8_t key[KEY_BYTES];
        if (keeps && strcmp(name, keeper) == 0) continue;
        if (keeps && kept->size / KEY_BYTES < PAIRING_KEYS_MAX - 1 && kv_hex_decode(kv_str(hex), key, sizeof key))
            kv_buf_append(kept, key, sizeof key);
        else err = setting_write(l, name, ACCESS_UNSET);
    }
    access_table_free(&table);
    kv_buf_free(&text);
    return err;
}

enum kv_err pairing_revoke(struct archive_link *l)
{
    return keys_prune(l, nullptr, nullptr);
}

static bool has_key(struct kv_slice keys, const uint8_t key[KEY_BYTES])
{
    for (size_t at = 0; at + KEY_BYTES <= keys.size; at += KEY_BYTES)
        if (memcmp(keys.data + at, key, KEY_BYTES) == 0) return true;
    return false;
}

/* Appends the secret of the key that may ask, the cluster's id, and its first nodes. */
static void contact_put(struct archive_link *l, const uint8_t secret[KEY_BYTES], struct kv_buf *out)
{
    const struct kv_map_info *map = kv_client_map(l->client);
    uint8_t cluster[HELLO_CLUSTER_BYTES] = {};
    uint32_t count = 0;
    (void)kv_client_cluster(l->client, cluster);
    kv_feed_put_bytes(out, kv_slice(secret, KEY_BYTES));
    kv_feed_put_bytes(out, kv_slice(cluster, sizeof cluster));
    for (const struct kv_node_info *n = map->nodes; n < map->nodes + map->node_count; n++) {
        if (n->state == KV_NODE_REMOVED || n->key.size != KEY_BYTES || count++ >= KV_ADDRESSES_MAX) continue;
        kv_feed_put_bytes(out, n->host);
        kv_feed_put_number(out, n->port);
        kv_feed_put_bytes(out, n->key);
    }
}

static enum kv_err keys_accept(struct archive_link *l, const uint8_t asking_secret[KEY_BYTES], struct kv_slice offered,
                               struct kv_buf *accepted)
{
    struct channel_identity asking;
    channel_identity_make(&asking, asking_secret);
    struct setting_name name = setting_name(asking.public_key);
    enum kv_err err = keys_prune(l, name.text, accepted);
    if (err == KV_OK) err = setting_write(l, name.text, ACCESS_MAY_ASK);
    if (err != KV_OK || offered.size != KEY_BYTES || has_key(kv_buf_slice(accepted), offered.data) ||
        has_key(offered, asking.public_key))
        return err;
    kv_buf_append_slice(accepted, offered);
    return setting_write(l, setting_name(offered.data).text, ACCESS_MAY_FENCE);
}

enum kv_err pairing_publish(struct archive_link *l, const uint8_t id[ARCHIVE_ID_BYTES], uint32_t timeline,
                            uint64_t *digest)
{
    char name[ARCHIVE_NAME_BYTES];
    uint8_t number[sizeof timeline], secret[KEY_BYTES];
    struct kv_buf offered = {}, contact = {}, accepted = {}, object = {};
    le32_put(number, timeline);
    (void)crypto_generichash(secret, sizeof secret, number, sizeof number, id, ARCHIVE_ID_BYTES);
    (void)snprintf(name, sizeof name, KEY_OBJECT, timeline);
    enum kv_err err = kv_client_map(l->client) != nullptr ? KV_OK : archive_map_refresh(l);
    if (err != KV_OK) return err;
    contact_put(l, secret, &contact);
    err = l->store->get(l->context, name, &offered);
    if (archive_is_damage(err)) err = KV_OK;
    uint64_t present = kv_hash64(kv_buf_slice(&contact), kv_hash64(kv_buf_slice(&offered), 0));
    if (err != KV_OK || present == *digest) goto free;
    err = keys_accept(l, secret, kv_buf_slice(&offered), &accepted);
    kv_feed_put_bytes(&object, kv_buf_slice(&accepted));
    kv_buf_append_slice(&object, kv_buf_slice(&contact));
    if (err == KV_OK && (contact.failed || accepted.failed || object.failed)) err = archive_no_memory(l);
    (void)snprintf(name, sizeof name, NODES_OBJECT, timeline);
    if (err == KV_OK) err = l->store->put(l->context, name, kv_buf_slice(&object));
    if (err == KV_OK) *digest = present;
free:
    kv_buf_free(&offered);
    kv_buf_free(&contact);
    kv_buf_free(&accepted);
    kv_buf_free(&object);
    return err;
}

/* ---- the standby's side ---- */

static struct kv_slice object_of(const struct pairing *p)
{
    return kv_slice(kv_buf_slice(&p->bytes).data + KEY_BYTES, p->bytes.size - KEY_BYTES);
}

static void array_get(struct kv_feed_input *in, uint8_t *out, size_t size)
{
    struct kv_slice bytes = kv_feed_get_bytes(in, size);
    if (bytes.size == size) memcpy(out, bytes.data, size);
    else in->failed = true;
}

/* Fills in the options of a client that may ask. False: the bytes name no node, or do not parse. */
static bool object_decode(struct kv_slice object, struct kv_slice *accepted, struct kv_client_options *o)
{
    struct kv_feed_input in = {.rest = object};
    uint8_t secret[KEY_BYTES] = {};
    *accepted = kv_feed_get_bytes(&in, (size_t)PAIRING_KEYS_MAX * KEY_BYTES);
    array_get(&in, secret, sizeof secret);
    channel_identity_make(&o->identity, secret);
    array_get(&in, o->cluster_id, sizeof o->cluster_id);
    static_assert((int)KV_ADDRESSES_MAX <= (int)CHANNEL_PINS_MAX, "each address has its key");
    while (!in.failed && in.rest.size > 0 && o->seed_count < KV_ADDRESSES_MAX) {
        struct env_addr *seed = &o->seeds[o->seed_count++];
        struct kv_slice host = kv_feed_get_bytes(&in, sizeof seed->host - 1);
        if (host.size > 0) memcpy(seed->host, host.data, host.size);
        seed->port = (uint16_t)kv_feed_get_number(&in, UINT16_MAX);
        array_get(&in, o->pins.keys[o->pins.count++], KEY_BYTES);
    }
    return !in.failed && in.rest.size == 0 && o->seed_count > 0;
}

enum kv_err pairing_open(struct archive_link *l, struct pairing *p)
{
    struct env *env = kv_client_env(l->client);
    pairing_close(p);
    enum kv_err err = fetch_catalog_row(l, kv_str(ARCHIVE_ROLE_PAIRING), &p->bytes);
    p->is_stored = p->bytes.size > 0;
    while (p->bytes.size < KEY_BYTES && !p->bytes.failed)
        kv_buf_append(&p->bytes, &(uint64_t){env->ops->random(env)}, sizeof(uint64_t));
    return err == KV_OK && p->bytes.failed ? archive_no_memory(l) : err;
}

void pairing_close(struct pairing *p)
{
    kv_buf_free(&p->bytes);
    *p = (struct pairing){};
}

static struct channel_identity own_identity(const struct pairing *p)
{
    struct channel_identity own;
    channel_identity_make(&own, kv_buf_slice(&p->bytes).data);
    return own;
}

bool pairing_is_accepted(const struct pairing *p)
{
    struct kv_slice accepted;
    struct channel_identity own = own_identity(p);
    return object_decode(object_of(p), &accepted, &(struct kv_client_options){}) && has_key(accepted, own.public_key);
}

enum kv_err pairing_refresh(struct archive_link *l, struct pairing *p, uint32_t timeline)
{
    char name[ARCHIVE_NAME_BYTES];
    struct kv_buf object = {};
    struct kv_slice accepted;
    (void)snprintf(name, sizeof name, NODES_OBJECT, timeline);
    enum kv_err err = l->store->get(l->context, name, &object);
    p->is_current = err == KV_OK && object_decode(kv_buf_slice(&object), &accepted, &(struct kv_client_options){});
    if (p->is_current && !kv_slice_eq(kv_buf_slice(&object), object_of(p))) {
        p->bytes.size = KEY_BYTES;
        kv_buf_append_slice(&p->bytes, kv_buf_slice(&object));
        p->is_stored = false;
    }
    kv_buf_free(&object);
    return p->bytes.failed ? archive_no_memory(l) : err == KV_CLOSED ? err : KV_OK;
}

enum kv_err pairing_enroll(struct archive_link *l, struct pairing *p, uint32_t timeline, bool waits)
{
    char name[ARCHIVE_NAME_BYTES];
    struct channel_identity own = own_identity(p);
    enum kv_err err = pairing_refresh(l, p, timeline);
    if (err != KV_OK || !p->is_current || pairing_is_accepted(p) || p->is_read_only) return err;
    (void)snprintf(name, sizeof name, KEY_OBJECT, timeline);
    err = l->store->put(l->context, name, kv_slice(own.public_key, KEY_BYTES));
    p->is_read_only = err != KV_OK && l->lacks_right;
    if (err != KV_OK) return err == KV_CLOSED ? err : KV_OK;
    uint64_t until_ms = waits ? archive_now_ms(l) + 2 * HANDOVER_POLL_MS : 0;
    while (err == KV_OK && !pairing_is_accepted(p) && archive_now_ms(l) < until_ms)
        if ((err = archive_pause(l, ACCEPTANCE_POLL_MS)) == KV_OK) err = pairing_refresh(l, p, timeline);
    return err;
}

enum kv_err pairing_store(struct archive_link *l, struct pairing *p, struct role_row *row)
{
    struct kv_buf change = {};
    if (p->is_stored) return KV_OK;
    role_change_put(&change, ARCHIVE_ROLE_PAIRING, kv_buf_slice(&p->bytes));
    enum kv_err err = role_write_changes(l, row, &change);
    p->is_stored = err == KV_OK;
    return err;
}

/* ---- asking the primary ---- */

static enum kv_err state_read(struct archive_link *far, struct role_row *row, enum primary_state *state)
{
    enum kv_err err = archive_map_refresh(far);
    *state = err == KV_OK ? PRIMARY_NO_MAJORITY : PRIMARY_UNREACHABLE;
    if (err == KV_OK) err = role_read(far, row);
    if (err == KV_AUTH || err == KV_DENIED || err == KV_VERSION) *state = PRIMARY_REFUSES_KEY;
    if (err != KV_OK) return err;
    *state = role_is_read_only(&row->role) ? PRIMARY_STOPPED : PRIMARY_RUNS;
    if (row->role.state == ROLE_YIELDING) *state = PRIMARY_YIELDS;
    if (role_is_of_replay(&row->role) && row->role.is_taking_over) *state = PRIMARY_BEGINS;
    return KV_OK;
}

static enum kv_err fence(struct archive_link *far, const uint8_t id[ARCHIVE_ID_BYTES], enum primary_state *state)
{
    struct role_row row = {};
    enum kv_err err = KV_CONDITION;
    for (uint32_t tries = 0; err == KV_CONDITION && tries < FENCE_TRIES_MAX; tries++) {
        err = state_read(far, &row, state);
        if (err != KV_OK || *state == PRIMARY_STOPPED || *state == PRIMARY_BEGINS) break;
        role_supersede(&row.role, id, ROLE_FENCED);
        err = role_write(far, &row, kv_str(""));
    }
    role_close(&row);
    if (*state == PRIMARY_BEGINS) return err;
    if (err == KV_OK) *state = PRIMARY_STOPPED;
    return err == KV_OK ? handover_await_partitions(far, false) : err;
}

static void client_closed(void *)
{
}

static enum kv_err visit(struct archive_link *l, const struct pairing *p, bool fences, enum primary_state *state)
{
    struct kv_client_options o = {.env = kv_client_env(l->client), .timeout_ms = ASK_MS};
    struct archive_link far = {.turn = l->turn, .context = l->context, .timeout_ms_max = ASK_MS};
    struct role_row row = {};
    struct kv_slice accepted;
    *state = PRIMARY_UNKNOWN;
    if (!object_decode(object_of(p), &accepted, &o)) return KV_OK;
    if (fences) o.identity = own_identity(p);
    enum kv_err err = kv_client_create(&o, &far.client);
    if (err != KV_OK) return err == KV_BAD_ARGUMENT ? KV_OK : archive_no_memory(l);
    err = fences ? fence(&far, l->bound_id, state) : state_read(&far, &row, state);
    /* An interrupted promotion may have fenced it a moment ago. */
    if (!fences && err == KV_OK && row.role.state == ROLE_FENCED) err = handover_await_partitions(&far, false);
    role_close(&row);
    kv_client_close(far.client, client_closed, nullptr);
    if (err == KV_CLOSED) return archive_fail(l, err, "%s", far.why);
    return archive_pause(l, 1); /* The client needs a turn of the loop to close. */
}

enum kv_err pairing_ask(struct archive_link *l, const struct pairing *p, enum primary_state *state)
{
    return visit(l, p, false, state);
}

enum kv_err pairing_fence(struct archive_link *l, const struct pairing *p, enum primary_state *state)
{
    assert(l->is_bound);
    return visit(l, p, true, state);
}
