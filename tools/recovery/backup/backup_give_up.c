#include "client/base/text.h"
#include "client/base/version.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/kvctl/nodes.h"
#include "tools/recovery/archive/fetch.h"
#include "tools/recovery/commands/archive.h"
#include "tools/recovery/restore/fill.h"
#include "tools/recovery/restore/in_doubt.h"
#include "tools/recovery/standby/standby.h"

/* kvctl partition give-up, for a CP partition (server/control/give_up.h). */
enum { SUCCESSOR_MS = 30000, POLL_MS = 50 };

struct found {
    uint32_t id, keyspace;
    struct kv_key from, to;
};

/* A successor that a node of 0.5.0 leads denies the votes of the lost partition, and the survivors then abort
 * transactions that were acknowledged. */
static int upgraded_nodes_require(struct kvctl *k)
{
    uint32_t count = 0;
    int code = EXIT_OK;
    struct node *nodes = nodes_read_status(k, &count, &code);
    if (nodes == nullptr) return code;
    code = EXIT_OK;
    for (const struct node *n = nodes; n < nodes + count && code == EXIT_OK; n++) {
        if (n->json == nullptr || nodes_number(n->json, "feature_supported") > KV_FEATURE_LEVEL_OLDEST) continue;
        kvctl_say(k,
                  "nothing is given up: node %u runs an older kvd, which could erase writes in the other partitions; "
                  "next: upgrade the running nodes",
                  n->id);
        code = EXIT_CONDITION;
    }
    nodes_free(nodes, count);
    return code;
}

static bool partition_find(const struct session *s, uint32_t id, struct found *out, bool *is_led)
{
    const struct kv_map_info *map = kv_client_map(s->link.client);
    for (uint32_t i = 0; map != nullptr && i < map->partition_count; i++) {
        const struct kv_partition_info *p = &map->partitions[i];
        if (p->id != id || p->from.size > sizeof out->from.bytes || p->to.size > sizeof out->to.bytes) continue;
        *out = (struct found){.id = id, .keyspace = p->keyspace};
        memcpy(out->from.bytes, p->from.data, out->from.size = (uint16_t)p->from.size);
        memcpy(out->to.bytes, p->to.data, out->to.size = (uint16_t)p->to.size);
        *is_led = p->leader != 0;
        return true;
    }
    return false;
}

static enum kv_err successor_make(struct session *s, uint32_t id, struct found *out)
{
    char digits[21];
    struct archive_call c = {
        .op = KV_OP_KSSUCCEED, .args = {kv_slice(digits, kv_format_i64(id, digits)), kv_str("")}, .arg_count = 2};
    enum kv_err err = archive_call_run(&s->link, &c);
    uint64_t successor = id;
    if (err == KV_OK && !kv_parse_u64(kv_buf_slice(&c.reply), &successor)) err = archive_bad_reply(&s->link);
    out->id = (uint32_t)successor;
    archive_call_free(&c);
    uint64_t until_ms = kvctl_now_ms() + SUCCESSOR_MS;
    for (bool is_led = false; err == KV_OK && !is_led;) {
        if (kvctl_now_ms() > until_ms)
            return archive_fail(&s->link, KV_TIMEOUT, "its successor %u has no leader yet; next: kvctl status",
                                out->id);
        err = archive_pause(&s->link, POLL_MS);
        if (err == KV_OK && archive_map_refresh(&s->link) == KV_OK) (void)partition_find(s, out->id, out, &is_led);
    }
    return err;
}

/* Opens the range without keys, if it waits for a restore. */
static enum kv_err open_empty(struct session *s, const struct kv_keyspace *k, const struct found *d)
{
    struct fetched_partition p;
    struct kv_key at = d->from;
    struct fill_order o = {.target = k, .from = d->from, .to = d->to, .scope = FILL_CLOSED};
    enum kv_err err = fetch_partition(&s->link, &at, &p);
    if (err == KV_OK && !p.is_closed)
        return archive_fail(&s->link, KV_CONDITION, "partition %u serves, so nothing is given up", d->id);
    return err == KV_OK ? fill_run(&s->link, &o) : err;
}

int give_up_begin(struct kvctl *k, struct given_up *g)
{
    struct session s;
    struct found d = {0};
    bool is_led = false;
    session_init(&s, k, nullptr);
    enum kv_err err = archive_map_refresh(&s.link);
    bool is_known = err == KV_OK && partition_find(&s, g->id, &d, &is_led);
    int code = err == KV_OK && !archive_swaps_names(&s.link) ? upgraded_nodes_require(k) : EXIT_OK;
    if (code != EXIT_OK) return code;
    if (err == KV_OK) err = successor_make(&s, g->id, &d);
    if (err == KV_OK) err = standby_request_base(&s.link, &g->is_standby);
    else if (err == KV_CONDITION && g->opens_empty && is_known && is_led) err = KV_OK; /* It may be a successor. */
    g->successor = d.id;
    g->keyspace = d.keyspace;
    return err == KV_OK ? EXIT_OK : session_fail(&s, err);
}

int give_up_end(struct kvctl *k, const struct given_up *g)
{
    struct session s;
    struct found d;
    struct kv_arena arena = {0};
    struct kv_keyspace *list = nullptr;
    uint32_t count = 0;
    bool is_led;
    if (g->successor == 0 || g->is_standby) return EXIT_OK;
    session_init(&s, k, nullptr);
    int code = keyspaces_read(k, &arena, &list, &count);
    for (uint32_t i = 0; code == EXIT_OK && i < count; i++) {
        if (list[i].id != g->keyspace) continue;
        enum kv_err err = in_doubt_resolve(&s.link, &list[i]);
        if (err == KV_OK && g->opens_empty)
            err = partition_find(&s, g->successor, &d, &is_led)
                      ? open_empty(&s, &list[i], &d)
                      : archive_fail(&s.link, KV_UNAVAILABLE, "partition %u is not in the map", g->successor);
        if (archive_is_transient(err) && !g->opens_empty) session_warn(&s, s.link.why); /* The restore tries again. */
        else if (err != KV_OK) code = session_fail(&s, err);
        if (archive_is_transient(err) && g->opens_empty)
            kvctl_say(k, "partition %u waits; next: then run kvctl partition give-up %u --empty", g->successor,
                      g->successor);
    }
    kv_arena_free(&arena);
    return code;
}
