/* Users come and go and change their rights while faults strike. The checks, on every node's copy of the table:
 * (1) one version has one content, on all nodes and at all times;
 * (2) a user is there with its key and its grant, or not at all;
 * (3) it starts in the keyspace of its first grant, whatever it is granted later;
 * (4) a change of two users' rules is there for both or for neither, unless one of them was added later;
 * (5) in the end every node has the row of partition 0. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "server/cluster/map.h"
#include "server/core/acl/patch.h"
#include "server/request/access/access_impl.h"
#include "tests/sim/cluster_impl.h"
#include "tests/sim/workloads/workload_plugin.h"

enum { USERS = 6, STEP_MS = 150 };
#define FIRST "tenant"

struct users_run {
    struct workload_context *x;
    struct env_timer timer;
    struct kv_map contents; /* version -> hash of the table, as a pointer */
};

static struct worker *member(struct workload_context *x, uint32_t node)
{
    return cluster_is_member(x->cluster, node) ? cluster_worker(x->cluster, node) : NULL;
}

static uint32_t rows_of(const struct access_table *t, enum access_kind kind, uint32_t word, const char *user)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < t->count; i++)
        count += t->rows[i].kind == kind && strcmp(t->rows[i].words[word], user) == 0;
    return count;
}

static void check_copy(struct users_run *run, uint32_t node, const struct access_table *t)
{
    struct kv_buf text = {0};
    access_table_encode(t, &text);
    uintptr_t hash = (uintptr_t)kv_hash64(kv_buf_slice(&text), 0) | 1;
    uintptr_t known = (uintptr_t)kv_map_get(&run->contents, t->version + 1);
    kv_buf_free(&text);
    run->x->checked++;
    if (known != 0 && known != hash) workload_fail(run->x, "node %u has another table under the same version", node);
    if (!kv_map_put(&run->contents, t->version + 1, (void *)hash)) abort(); // NOLINT(performance-no-int-to-ptr)
    for (uint32_t u = 0; u < USERS; u++) {
        char user[16];
        snprintf(user, sizeof user, "u%u", u);
        uint32_t present = rows_of(t, ACCESS_ROW_USER, 0, user);
        bool has_grant = access_table_find(t, ACCESS_ROW_GRANT, user, FIRST) != NULL, has_rows = false;
        for (uint32_t i = 0; i < t->count; i++)
            has_rows |= access_row_user(&t->rows[i]) != NULL && strcmp(access_row_user(&t->rows[i]), user) == 0;
        if (rows_of(t, ACCESS_ROW_KEY, 1, user) != present || has_grant != present || has_rows != present)
            workload_fail(run->x, "node %u has a part of user %s", node, user);
        if (present && strcmp(access_table_start(t, user), FIRST) != 0)
            workload_fail(run->x, "on node %u a grant has moved the start of user %s", node, user);
    }
    const char *first = access_table_rules(t, "u0"), *second = access_table_rules(t, "u1");
    if (first != nullptr && second != nullptr && strcmp(first, second) != 0)
        workload_fail(run->x, "node %u has a half of a change of rules", node);
}

/* The node's copy may be out of date, and the patch must then change nothing. */
static void replace_rules(struct workload_context *x, uint32_t node)
{
    static const char *const users[] = {"u0", "u1"};
    struct acl_patch p = {};
    struct kv_buf why = {};
    char pattern[32];
    uint32_t count;
    snprintf(pattern, sizeof pattern, "~%u*", (uint32_t)workload_below(x, 1000));
    for (size_t i = 0; i < 2; i++) {
        (void)acl_patch_begin_user(&p, &member(x, node)->access->table, users[i]);
        if (access_table_find(&p.table, ACCESS_ROW_USER, users[i], nullptr) == nullptr) continue;
        if (!acl_patch_set_user(&p, users[i], (struct kv_slice[]){kv_str("resetkeys"), kv_str(pattern)}, 2, &why))
            abort();
    }
    const struct kv_slice *args = acl_patch_finish(&p, &count);
    node_ask(node_of(x->cluster, node), KV_OP_ACCESSEDIT, KV_KEYSPACE_DEFAULT, args, count);
    acl_patch_free(&p);
}

static void edit(struct workload_context *x, uint32_t node)
{
    char user[16], key[2 * CHANNEL_KEY_BYTES + 1];
    uint32_t u = (uint32_t)workload_below(x, USERS);
    snprintf(user, sizeof user, "u%u", u);
    snprintf(key, sizeof key, "%064u", u);
    /* Only a table that records starts keeps them. */
    bool has_starts = access_table_attribute(&member(x, node)->access->table, ACCESS_START, user) != NULL;
    const char *edits[][7] = {{"add", user, ACCESS_NO_LOGIN, key, "read", FIRST},      {"grant", user, "admin", FIRST},
                              {"grant", user, "read", has_starts ? "default" : FIRST}, {"revoke", user, "write", FIRST},
                              {"limit", user, ACCESS_ALL, "10", "1000", "10"},         {"remove", user}};
    const char *const *words = edits[workload_below(x, sizeof edits / sizeof edits[0])];
    struct kv_slice args[7];
    uint32_t count = 0;
    for (; words[count] != NULL; count++) args[count] = kv_str(words[count]);
    node_ask(node_of(x->cluster, node), KV_OP_ACCESSEDIT, KV_KEYSPACE_DEFAULT, args, count);
}

static void step(struct env_timer *timer)
{
    struct users_run *run = container_of(timer, struct users_run, timer);
    struct workload_context *x = run->x;
    struct env *env = sim_host_env(x->host);
    for (uint32_t node = 1; node <= cluster_size(x->cluster); node++)
        if (member(x, node) != NULL) check_copy(run, node, &member(x, node)->access->table);
    uint32_t asked = 1 + (uint32_t)workload_below(x, cluster_size(x->cluster));
    if (member(x, asked) != NULL) (workload_below(x, 4) == 0 ? replace_rules : edit)(x, asked);
    env->ops->timer_start(env, timer, KV_MS(STEP_MS));
}

static void *start(struct workload_context *x)
{
    struct users_run *run = calloc(1, sizeof *run);
    assert(run != NULL);
    *run = (struct users_run){.x = x, .timer = {.fire = step}};
    kv_map_init(&run->contents);
    step(&run->timer);
    return run;
}

static void stop(void *state)
{
    struct users_run *run = state;
    struct env *env = sim_host_env(run->x->host);
    env->ops->timer_stop(env, &run->timer);
}

static bool is_idle(const void *state)
{
    (void)state;
    return true;
}

static void check(void *state)
{
    struct users_run *run = state;
    struct workload_context *x = run->x;
    uint32_t coordinator = cluster_coordinator(x->cluster);
    if (coordinator == 0) return;
    struct worker *leader = cluster_worker(x->cluster, coordinator);
    uint64_t version = leader->access->table.version;
    if (access_load(leader) != KV_OK || leader->access->table.version != version)
        workload_fail(x, "the coordinator's copy is behind its row");
    for (uint32_t node = 1; node <= cluster_size(x->cluster); node++) {
        const struct worker *w = member(x, node);
        if (w == NULL) continue;
        check_copy(run, node, &w->access->table);
        if (w->access->table.version != version) workload_fail(x, "node %u has not caught up with the users", node);
    }
}

static void destroy(void *state)
{
    struct users_run *run = state;
    kv_map_free(&run->contents);
    free(run);
}

const struct workload_plugin workload_access = {
    .start = start, .stop = stop, .is_idle = is_idle, .check = check, .destroy = destroy};
