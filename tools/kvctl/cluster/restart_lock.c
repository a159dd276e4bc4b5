#include "tools/kvctl/cluster/restart_lock.h"

#include <assert.h>
#include <inttypes.h>
#include <sodium.h>

#include "client/base/text.h"
#include "client/kv_client.h"
#include "server/core/access_table.h"

static const char claim_prefix[] = "restart:";

void restart_lock_init(struct restart_lock *lock, struct kvctl *k, uint32_t node)
{
    uint8_t cluster[HELLO_CLUSTER_BYTES];
    char hex[2 * sizeof cluster + 1];
    uint64_t random;
    static_assert(sizeof claim_prefix + sizeof hex + 2 * sizeof random <= sizeof lock->name, "room for a claim's name");
    bool has_answered = kv_client_cluster(kv_client_of(k->kv), cluster);
    assert(has_answered);
    randombytes_buf(&random, sizeof random);
    *lock = (struct restart_lock){.k = k, .node = node};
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

enum kv_err restart_lock_claim(struct restart_lock *lock, uint64_t lease_ms, struct kv_result *result)
{
    char value[32];
    uint64_t sent_ms = kvctl_now_ms();
    (void)snprintf(value, sizeof value, "%" PRIu32 ":%" PRIu64, lock->node, cluster_now_ms(lock) + lease_ms);
    enum kv_err err = setting_write(lock->k, lock->name, value, result);
    lock->may_be_claimed |= err == KV_OK || result->applied != KV_APPLIED_NO;
    if (err == KV_OK) lock->claimed_ms = sent_ms;
    return err;
}

static bool claim_parse(const char *value, uint64_t *node, uint64_t *until_ms)
{
    const char *colon = strchr(value, ':');
    return colon != nullptr && kv_parse_u64(kv_slice(value, (size_t)(colon - value)), node) && *node > 0 &&
           *node <= UINT32_MAX && kv_parse_u64(kv_str(colon + 1), until_ms);
}

enum kv_err restart_lock_find_rival(struct restart_lock *lock, struct restart_rival *rival, struct kv_result *result)
{
    struct access_table table;
    uint64_t now_ms = cluster_now_ms(lock); /* A claim that is renewed during the read must not count as expired. */
    *rival = (struct restart_rival){};
    enum kv_err err = kv_command(lock->k->kv, KV_OP_ACCESSLIST, nullptr, 0, result);
    if (err != KV_OK) return err;
    err = access_table_parse(result->value, &table);
    if (err != KV_OK) *result = (struct kv_result){.err = err, .text = "the cluster's settings do not parse"};
    for (uint32_t i = 0; err == KV_OK && i < table.count; i++) {
        const char *name = table.rows[i].words[0];
        uint64_t node, until_ms;
        if (table.rows[i].kind != ACCESS_ROW_SETTING || strncmp(name, claim_prefix, strlen(claim_prefix)) != 0 ||
            strcmp(name, lock->name) == 0 || !claim_parse(table.rows[i].words[1], &node, &until_ms))
            continue;
        if (until_ms <= now_ms) err = setting_write(lock->k, name, ACCESS_UNSET, result);
        else if (strncmp(name, lock->name, lock->prefix_size) == 0 && until_ms - now_ms > rival->left_ms)
            *rival = (struct restart_rival){.node = (uint32_t)node, .left_ms = until_ms - now_ms};
    }
    access_table_free(&table);
    return err;
}

void restart_lock_release(struct restart_lock *lock)
{
    struct kv_result result;
    if (lock->may_be_claimed && setting_write(lock->k, lock->name, ACCESS_UNSET, &result) == KV_OK)
        lock->may_be_claimed = false;
}
