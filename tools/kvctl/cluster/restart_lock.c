#include "tools/kvctl/cluster/restart_lock.h"

#include <assert.h>
#include <inttypes.h>
#include <sodium.h>

#include "client/base/text.h"
#include "client/kv_client.h"
#include "server/core/access_table.h"

static const char claim_prefix[] = ACCESS_RESTART;

struct claim {
    uint64_t node, since_ms, attended_ms, until_ms;
};

void restart_lock_init(struct restart_lock *lock, struct kvctl *k, uint32_t node, uint32_t lease_ms)
{
    uint8_t cluster[HELLO_CLUSTER_BYTES];
    char hex[2 * sizeof cluster + 1];
    uint64_t random;
    static_assert(sizeof claim_prefix + sizeof hex + 2 * sizeof random <= sizeof lock->name, "room for a claim's name");
    bool has_answered = kv_client_cluster(kv_client_of(k->kv), cluster);
    assert(has_answered);
    randombytes_buf(&random, sizeof random);
    *lock = (struct restart_lock){.k = k, .node = node, .lease_ms = lease_ms};
    int size = snprintf(lock->name, sizeof lock->name, "%s%s:%016" PRIx64, claim_prefix,
                        sodium_bin2hex(hex, sizeof hex, cluster, sizeof cluster), random);
    lock->prefix_size = (size_t)size - 2 * sizeof random;
}

static uint64_t cluster_now_ms(const struct restart_lock *lock)
{
    return kvctl_now_ms() + (uint64_t)lock->clock_offset_ms;
}

static enum kv_err setting_write(struct kvctl *k, const char *name, const char *value, struct kv_result *result)
{
    struct kv_slice args[] = {kv_str("setting"), kv_str(name), kv_str(value)};
    return kv_command(k->kv, KV_OP_ACCESSEDIT, args, 3, result);
}

enum kv_err restart_lock_renew(struct restart_lock *lock, bool is_attended, struct kv_result *result)
{
    char value[80];
    uint64_t sent_ms = kvctl_now_ms(), now_ms = cluster_now_ms(lock);
    (void)snprintf(value, sizeof value, "%" PRIu32 ":%" PRIu64 ":%" PRIu64 ":%" PRIu64, lock->node, lock->since_ms,
                   is_attended ? now_ms + RESTART_ATTENDED_MS : 0, now_ms + lock->lease_ms);
    enum kv_err err = setting_write(lock->k, lock->name, value, result);
    lock->may_be_claimed |= err == KV_OK || result->applied != KV_APPLIED_NO;
    if (err != KV_OK) return err;
    lock->claimed_ms = sent_ms;
    lock->is_attended = is_attended;
    return KV_OK;
}

enum kv_err restart_lock_claim(struct restart_lock *lock, struct kv_result *result)
{
    lock->since_ms = cluster_now_ms(lock);
    return restart_lock_renew(lock, true, result);
}

static bool claim_parse(const char *value, struct claim *out)
{
    uint64_t *fields[] = {&out->node, &out->since_ms, &out->attended_ms, &out->until_ms};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        size_t size = strcspn(value, ":");
        if (!kv_parse_u64(kv_slice(value, size), fields[i])) return false;
        value += size + (value[size] == ':');
    }
    return true;
}

static const struct node *member_find(struct restart_statuses statuses, uint64_t id)
{
    for (const struct node *n = statuses.nodes; n < statuses.nodes + statuses.count; n++)
        if (n->id == id && n->state != KV_NODE_REMOVED) return n;
    return nullptr;
}

/* A node reports its uptime after it was asked, so a slow answer only makes its process seem older. */
static bool has_started_since(const struct restart_lock *lock, const struct node *n, uint64_t asked_ms,
                              uint64_t since_ms)
{
    return n != nullptr && n->json != nullptr &&
           since_ms + nodes_number(n->json, "uptime_ms") < asked_ms + (uint64_t)lock->clock_offset_ms;
}

static void rival_add(struct restart_rivals *rivals, const struct claim *claim, uint64_t now_ms)
{
    struct restart_rival *rival = rivals->at;
    while (rival < rivals->at + rivals->count && rival->node != claim->node) rival++;
    assert(rival < rivals->at + KV_NODES_MAX);
    if (rival == rivals->at + rivals->count)
        rivals->at[rivals->count++] = (struct restart_rival){.node = (uint32_t)claim->node};
    rival->is_attended |= claim->attended_ms > now_ms;
    if (claim->until_ms - now_ms > rival->left_ms) rival->left_ms = claim->until_ms - now_ms;
}

enum kv_err restart_lock_find_rivals(struct restart_lock *lock, struct restart_statuses statuses,
                                     struct restart_rivals *rivals, struct kv_result *result)
{
    struct access_table table;
    uint64_t now_ms = cluster_now_ms(lock); /* A claim that is renewed during the read must not count as expired. */
    rivals->count = 0;
    enum kv_err err = kv_command(lock->k->kv, KV_OP_ACCESSLIST, nullptr, 0, result);
    if (err != KV_OK) return err;
    err = access_table_parse(result->value, &table);
    if (err != KV_OK) *result = (struct kv_result){.err = err, .text = "the cluster's settings do not parse"};
    for (uint32_t i = 0; err == KV_OK && i < table.count; i++) {
        const char *name = table.rows[i].words[0];
        struct claim claim;
        if (table.rows[i].kind != ACCESS_ROW_SETTING || strncmp(name, claim_prefix, strlen(claim_prefix)) != 0 ||
            strcmp(name, lock->name) == 0 || !claim_parse(table.rows[i].words[1], &claim))
            continue;
        bool is_of_cluster = strncmp(name, lock->name, lock->prefix_size) == 0;
        const struct node *n = is_of_cluster ? member_find(statuses, claim.node) : nullptr;
        bool is_fulfilled =
            claim.attended_ms <= now_ms && has_started_since(lock, n, statuses.asked_ms, claim.since_ms);
        if (claim.until_ms <= now_ms || is_fulfilled) err = setting_write(lock->k, name, ACCESS_UNSET, result);
        else if (n != nullptr) rival_add(rivals, &claim, now_ms);
    }
    access_table_free(&table);
    return err;
}

void restart_lock_release(struct restart_lock *lock)
{
    struct kv_result result;
    lock->claimed_ms = 0;
    if (lock->may_be_claimed && setting_write(lock->k, lock->name, ACCESS_UNSET, &result) == KV_OK)
        lock->may_be_claimed = false;
}
