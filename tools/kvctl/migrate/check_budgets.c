/* Gives the keyspaces of a cache their budgets. Redis has one maxmemory for all databases, and kvd has a budget for
 * each keyspace. So each keyspace gets the whole amount. */
#include <inttypes.h>

#include "client/base/text.h"
#include "tools/kvctl/migrate/check.h"
#include "tools/kvctl/migrate/eviction.h"
#include "tools/kvctl/output.h"

static const char topic[] = "eviction";

/* Returns whether the source lacks one of the keyspace's first keys, which shows that the keyspace holds other data. */
static bool has_other_keys(struct check *c, uint32_t number)
{
    enum { SAMPLE_KEYS = 1000 };
    struct migration *m = c->m;
    struct kv *kv = NULL;
    struct kv_scan *scan = NULL;
    struct kv_slice reply;
    char select[24];
    (void)snprintf(select, sizeof select, "SELECT %u", number);
    c->code = databases_handle(&m->databases, number, &kv);
    if (c->code == EXIT_OK && kv_scan_open(kv, &(struct kv_scan_options){}, &scan) != KV_OK)
        c->code = migration_out_of_memory(m);
    bool is_other = false;
    for (uint32_t count = 0; count < SAMPLE_KEYS && !is_other && c->code == EXIT_OK;) {
        struct kv_row row;
        struct kv_result r;
        if (kv_scan_next(scan, &row, &r) == KV_NOT_FOUND) break;
        if (r.err != KV_OK) c->code = kvctl_fail(m->k, &r);
        if (r.err != KV_OK || source_shard_of(&m->source, row.key) != 0) continue;
        is_other = (count++ == 0 && !check_ask(c, topic, select, &reply)) ||
                   !connection_call(&c->connection, "EXISTS", &row.key, 1, &reply) || reply_take(&reply).number != 1;
    }
    kv_scan_close(scan);
    return is_other;
}

static void budget_plan(struct check *c, uint32_t number, uint64_t bytes, enum kv_eviction policy)
{
    struct databases *d = &c->m->databases;
    struct database_limits limits = {};
    char name[KV_NAME_BYTES_MAX + 1], command[KV_NAME_BYTES_MAX + 96];
    if (c->code != EXIT_OK || databases_is_left_out(d, number) || !databases_name(d, number, name)) return;
    c->code = databases_limits(d, number, &limits);
    if (c->code != EXIT_OK || (limits.budget_bytes == bytes && limits.eviction == policy)) return;
    (void)snprintf(command, sizeof command, "kvctl keyspace alter %s --max-bytes %" PRIu64 " --eviction %s", name,
                   bytes, kv_eviction_text(policy));
    if (limits.exists && eviction_must_wait(c->m->k, name)) {
        check_report(c, CHECK_NOTE, topic,
                     "keyspace %s cannot evict during its migration; next: check again after "
                     "migrate finish, which restores a budget that it had before",
                     name);
    } else if (limits.exists && has_other_keys(c, number)) {
        check_report(c, CHECK_PROBLEM, topic,
                     "keyspace %s has keys that this server lacks, and its budget would evict them; next: choose "
                     "another with --keyspace, or if they may be evicted, %s",
                     name, command);
    } else {
        if (!limits.exists && c->set_aside == NULL) check_step(c, "keyspace", "kvctl keyspace create %s", name);
        check_step(c, topic, "%s", command);
    }
}

/* Returns a bit for each database whose number is in the answer, between `before` and `after`. */
static uint32_t databases_find(struct check *c, const char *question, const char *before, char after)
{
    struct kv_slice reply;
    uint32_t numbers = 0;
    if (!check_ask(c, topic, question, &reply)) return 0;
    for (uint32_t i = 0; i <= KV_DATABASE_MAX; i++) {
        char part[16];
        (void)snprintf(part, sizeof part, "%s%u%c", before, i, after);
        if (memmem(reply.data, reply.size, part, strlen(part)) != NULL) numbers |= 1U << i;
    }
    return numbers;
}

void check_budgets(struct check *c)
{
    struct kv_slice info;
    uint64_t bytes = 0;
    enum kv_eviction policy;
    if (!check_ask(c, topic, "INFO memory", &info)) return;
    struct kv_slice name = source_info_field(info, "maxmemory_policy");
    if (!kv_parse_u64(source_info_field(info, "maxmemory"), &bytes) || bytes == 0) return;
    check_report(c, CHECK_NOTE, topic,
                 "Redis's replication backlog counts towards maxmemory; if you enlarge it, first raise maxmemory by "
                 "as much, or Redis evicts keys or refuses writes");
    if (!kv_eviction_parse(name, &policy)) {
        output_name(&c->text, name);
        policy = check_strip(&name, "allkeys-") ? KV_EVICTION_LRU : KV_EVICTION_VOLATILE_LRU;
        check_report(c, CHECK_NOTE, topic, " is no policy of kvd; %s chooses among the same keys",
                     kv_eviction_text(policy));
    }
    if (policy == KV_EVICTION_NONE) return; /* kvd keeps its keys on disk, so it needs no such limit. */
    bytes *= c->m->source.shard_count;
    if (bytes < KV_BUDGET_BYTES_MIN) bytes = KV_BUDGET_BYTES_MIN;
    budget_plan(c, c->m->databases.only, bytes, policy);
    if (migration_selection(c->m) != SELECTION_ALL) return;
    uint32_t numbers = databases_find(c, "INFO keyspace", "\ndb", ':');
    numbers |= databases_find(c, "CLIENT LIST", " db=", ' ');
    for (uint32_t i = 1; i <= KV_DATABASE_MAX; i++)
        if ((numbers >> i & 1) != 0) budget_plan(c, i, bytes, policy);
    check_report(c, CHECK_NOTE, topic, "a database that now has neither keys nor clients gets no budget");
}
