#include "tools/kvctl/access/access.h"

#include <assert.h>
#include <sodium.h>
#include <unistd.h>

#include "server/commands/entry_rules.h"
#include "server/core/keys.h"
#include "tools/kvctl/nodes.h"

enum { WORDS_MAX = 256, CONFIRM_MS = 2000, POLL_US = 20000 };

int access_read(struct kvctl *k, struct access_table *out)
{
    struct kv_result r;
    int code = kvctl_open(k);
    if (code != EXIT_OK) return code;
    if (kv_command(k->kv, KV_OP_ACCESSLIST, NULL, 0, &r) != KV_OK) return kvctl_fail(k, &r);
    if (access_table_parse(r.value, out) == KV_OK) return EXIT_OK;
    kvctl_say(k, "the cluster's list of users does not parse; next: use the kvctl of the nodes' version");
    return EXIT_INTERNAL;
}

bool access_has_files_of(struct kvctl *k, uint32_t node)
{
    struct kv_result r;
    struct access_table t;
    char id[16];
    bool has_files = false;
    if (kv_command(k->kv, KV_OP_ACCESSLIST, nullptr, 0, &r) != KV_OK || access_table_parse(r.value, &t) != KV_OK)
        return false;
    (void)snprintf(id, sizeof id, "%u", node);
    for (uint32_t i = 0; i < t.count && !has_files; i++) {
        const struct access_row *row = &t.rows[i];
        if (row->kind != ACCESS_ROW_FILE_KEY && row->kind != ACCESS_ROW_FILE_USER) continue;
        const struct access_row *first = access_table_find(&t, row->kind, row->words[0], nullptr);
        has_files = strcmp(first->words[1], id) == 0 && access_table_next(&t, first, row->words[0]) == nullptr;
    }
    access_table_free(&t);
    return has_files;
}

static bool is_refusal(enum kv_err err)
{
    return err == KV_AUTH || err == KV_DENIED;
}

/* If the change has locked this client out, a refusal confirms it. Otherwise the node has not heard of the client. */
static bool is_behind(const struct node *n, int64_t version, bool is_locked_out)
{
    if (n->state == KV_NODE_REMOVED) return false;
    return is_refusal(n->result.err) ? !is_locked_out : n->result.err != KV_OK || n->number < version;
}

/* Returns how many nodes have not confirmed that version within `wait_ms`, after naming them. */
static uint32_t await_version(struct kvctl *k, struct node *nodes, uint32_t count, int64_t version, uint64_t wait_ms)
{
    uint64_t end_ms = kvctl_now_ms() + wait_ms;
    uint32_t unconfirmed = 0;
    (void)usleep(POLL_US);
    nodes_ask(k, nodes, count, KV_OP_KVACCESS, NULL, 0, 0);
    for (struct node *n = nodes; n < nodes + count; n++) {
        for (bool is_first = true; n->result.err == KV_OK && is_behind(n, version, false); is_first = false) {
            if (!is_first && kvctl_now_ms() >= end_ms) break;
            (void)usleep(POLL_US);
            nodes_ask(k, n, 1, KV_OP_KVACCESS, NULL, 0, 0);
        }
    }
    bool is_locked_out = false;
    for (struct node *n = nodes; n < nodes + count && !is_locked_out; n++) {
        struct kv_result r;
        is_locked_out = is_refusal(n->result.err) && is_refusal(kv_command(k->kv, KV_OP_ACCESSLIST, NULL, 0, &r));
    }
    for (struct node *n = nodes; n < nodes + count; n++) {
        n->number = is_behind(n, version, is_locked_out) ? 0 : version;
        if (n->number == version) continue;
        unconfirmed++;
        kvctl_say(k, "node %u has not confirmed the change; it follows as soon as it reaches another node", n->id);
    }
    return unconfirmed;
}

static int edit_print(struct kvctl *k, const struct node *nodes, uint32_t count, int64_t version)
{
    struct kv_buf line = {};
    struct kv_json json = output_record(&line);
    kv_json_i64(&json, "version", version);
    kv_json_array(&json, "unconfirmed");
    for (const struct node *n = nodes; n < nodes + count; n++)
        if (n->number != version) kv_json_u64(&json, nullptr, n->id);
    kv_json_array_end(&json);
    return nodes_record_print(k, &json);
}

static int change(struct kvctl *k, const struct kv_slice *args, uint32_t count, bool revokes)
{
    struct kv_result r;
    uint32_t node_count;
    bool is_pending = false;
    int code;
    struct node *nodes = nodes_read(k, &node_count, &code);
    if (nodes == NULL) return code;
    if (kv_command(k->kv, KV_OP_ACCESSEDIT, args, count, &r) != KV_OK) {
        code = kvctl_fail(k, &r);
    } else if (r.number == 0) {
        kvctl_say(k, "nothing is changed, because another command has just changed one of these users; next: again");
        code = EXIT_CONDITION;
    } else {
        int64_t version = r.number;
        uint64_t wait_ms = revokes && k->timeout_ms > CONFIRM_MS ? k->timeout_ms : CONFIRM_MS;
        is_pending = await_version(k, nodes, node_count, version, wait_ms) > 0 && revokes;
        if (k->format == FORMAT_JSON) code = edit_print(k, nodes, node_count, version);
        else if (!k->quiet && !is_pending) puts("OK");
    }
    nodes_free(nodes, node_count);
    if (!is_pending) return code;
    kvctl_say(k, "the change is made, but a node that is cut off still honours the old rights: in AP keyspaces "
                 "until it reconnects, and otherwise for access.trust_time; next: reconnect or stop it");
    return EXIT_NO_QUORUM;
}

static int change_by_words(struct kvctl *k, const char *const *words, uint32_t count, bool revokes)
{
    struct kv_slice args[WORDS_MAX];
    assert(count <= WORDS_MAX);
    for (uint32_t i = 0; i < count; i++) args[i] = kv_str(words[i]);
    return change(k, args, count, revokes);
}

int access_edit(struct kvctl *k, const char *const *words, uint32_t count)
{
    return change_by_words(k, words, count, false);
}

int access_revoke(struct kvctl *k, const char *const *words, uint32_t count)
{
    return change_by_words(k, words, count, true);
}

int access_replace(struct kvctl *k, struct acl_patch *p, bool ends_rights)
{
    uint32_t count;
    const struct kv_slice *args = acl_patch_finish(p, &count);
    if (args == nullptr) return kvctl_fail(k, &(struct kv_result){.err = KV_NO_MEMORY, .text = "out of memory"});
    return change(k, args, count, ends_rights);
}

int access_has_rules(struct kvctl *k, bool *has_rules)
{
    const struct kv_map_info *map;
    struct kv_result r;
    if (kv_map_read(k->kv, false, &map, &r) != KV_OK) return kvctl_fail(k, &r);
    *has_rules = map->feature_level >= ENTRY_ACCESS_RULES;
    return EXIT_OK;
}

int access_refuse_rules(struct kvctl *k)
{
    return kvctl_fail(
        k,
        &(struct kv_result){
            .err = KV_VERSION,
            .text =
                "rules and digests need feature level 7; next: upgrade every node, then run kvctl upgrade finalize"});
}

int access_self(struct kvctl *k, const struct access_table *t, const char **name)
{
    struct channel_identity identity;
    char why[512], hex[2 * CHANNEL_KEY_BYTES + 1];
    if (keys_load(k->target.key_file, &identity, why, sizeof why) != KV_OK) {
        kvctl_say(k, "%s", why);
        return EXIT_AUTH;
    }
    keys_hex(identity.public_key, hex);
    sodium_memzero(&identity, sizeof identity);
    const struct access_row *key = access_table_find(t, ACCESS_ROW_KEY, hex, nullptr);
    *name = key == nullptr ? "" : key->words[1];
    return EXIT_OK;
}
