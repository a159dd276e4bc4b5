/* The names by which Sentinel clients ask for the source. A master does not know them, but every Sentinel publishes
 * them there every two seconds. */
#include "tools/kvctl/migrate/check.h"
#include "tools/kvctl/output.h"

constexpr uint64_t LISTEN_MS = 2500;
constexpr uint32_t NAMES_MAX = ACCESS_MASTERS_MAX + 1; /* one too many shows that the limit is exceeded */
static const char topic[] = "master-names";

struct names {
    struct kv_slice at[NAMES_MAX];
    uint32_t count;
    struct kv_arena memory;
};

static void name_add(struct names *n, struct kv_slice name)
{
    for (uint32_t i = 0; i < n->count; i++)
        if (kv_slice_eq(n->at[i], name)) return;
    if (name.size == 0 || n->count == NAMES_MAX) return;
    n->at[n->count] = kv_arena_copy(&n->memory, name);
    n->count += n->at[n->count].data != NULL;
}

static void hellos_hear(struct check *c, struct names *n)
{
    struct connection *connection = &c->connection;
    struct kv_slice reply;
    if (!check_ask(c, topic, "PUBSUB NUMSUB " SENTINEL_CHANNEL, &reply)) return;
    (void)reply_take(&reply);
    (void)reply_take(&reply);
    if (reply_take(&reply).number == 0 || !check_ask(c, topic, "SUBSCRIBE " SENTINEL_CHANNEL, &reply)) return;
    for (uint64_t start_ms = kvctl_now_ms(); kvctl_now_ms() - start_ms < LISTEN_MS && !migration_must_stop;)
        if (!connection_receive(connection, 100)) break;
    for (reply = kv_buf_slice(&connection->in); reply.size > 0 && reply_take(&reply).number == 3;) {
        (void)reply_skip(&reply, 2);
        struct announcement hello;
        if (announcement_parse(reply_take(&reply).text, &hello)) name_add(n, hello.name);
    }
    if (n->count == 0) check_report(c, CHECK_UNCHECKED, topic, "no Sentinel has spoken; next: give one as --from");
}

/* `kvctl sentinel set` replaces the cluster's names. If none is set, it shuts out those that clients have asked for. */
static void present_add(const struct check *c, struct names *n)
{
    uint32_t first = 0;
    const char *name, *prefix = access_table_next_name(&c->access, ACCESS_MASTER, &first) != NULL ? ACCESS_MASTER
                                                                                                  : ACCESS_MASTER_ASKED;
    for (uint32_t cursor = 0; (name = access_table_next_name(&c->access, prefix, &cursor)) != NULL;)
        name_add(n, kv_str(name));
}

void check_master_names(struct check *c)
{
    struct names found = {}, all = {};
    if (source_has_sentinel(&c->m->source)) name_add(&found, kv_str(c->m->source.credentials.master));
    else hellos_hear(c, &found);
    connection_close(&c->connection);
    present_add(c, &all);
    uint32_t unset = 0;
    bool has_dashes = false; /* After `--`, kvctl does not read a name such as -a as an option. */
    for (uint32_t i = 0; i < found.count; i++) {
        if (access_is_master_name(found.at[i])) {
            name_add(&all, found.at[i]);
            char setting[ACCESS_MASTER_SETTING_BYTES];
            (void)snprintf(setting, sizeof setting, ACCESS_MASTER "%.*s", (int)found.at[i].size, found.at[i].data);
            unset += access_table_find(&c->access, ACCESS_ROW_SETTING, setting, NULL) == NULL;
            continue;
        }
        output_name(&c->text, found.at[i]);
        check_report(c, CHECK_PROBLEM, topic, " is no master name for kvd; next: choose another");
    }
    if (unset > 0 && all.count > ACCESS_MASTERS_MAX) {
        check_report(c, CHECK_PROBLEM, topic, "a cluster has at most %d names; next: use fewer", ACCESS_MASTERS_MAX);
    } else if (unset > 0) {
        kv_buf_append_text(&c->text, "kvctl sentinel set");
        for (uint32_t i = 0; i < all.count; i++)
            if (all.at[i].data[0] == '-' && !has_dashes) has_dashes = check_quote(c, kv_str("--"));
        for (uint32_t i = 0; i < all.count; i++) (void)check_quote(c, all.at[i]);
        check_step(c, topic, "%s", "");
    }
    kv_arena_free(&found.memory);
    kv_arena_free(&all.memory);
}
