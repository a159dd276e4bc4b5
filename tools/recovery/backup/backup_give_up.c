#include "client/base/text.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/recovery/commands/archive.h"
#include "tools/recovery/standby/standby.h"

/* kvctl partition give-up, for a CP partition (server/control/give_up.h). */
enum { SUCCESSOR_MS = 30000, POLL_MS = 50 };

struct found {
    uint32_t id, keyspace;
    struct kv_key from, to;
};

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
    if (err == KV_OK && !kv_parse_u64(kv_buf_slice(&c.reply), &successor))
        err = archive_fail(&s->link, KV_MALFORMED, "a node's reply does not parse");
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

/* Restores the range from a source without keys, if it waits for a restore. */
static enum kv_err open_empty(struct session *s, const struct kv_keyspace *k, const struct found *d)
{
    enum { ID_BYTES = sizeof(uint32_t) };
    struct staging staging = {.link = &s->link};
    struct kv_key end;
    kv_key_end(k->kind, k->id, &end);
    struct staging_order o = {.target = k,
                              .keeping = RESTORE_REFILLS,
                              .from = kv_slice(d->from.bytes + ID_BYTES, d->from.size - ID_BYTES),
                              .budget = kv_keyspace_budget(k),
                              .eviction = k->eviction};
    if (!kv_slice_eq(kv_key_slice(&d->to), kv_key_slice(&end)))
        o.to = kv_slice(d->to.bytes + ID_BYTES, d->to.size - ID_BYTES);
    enum kv_err err = staging_begin(&staging, &(struct restore_part){.name = k->name}, 1, 0);
    if (err == KV_OK) err = staging_await_turn(&staging);
    if (err == KV_OK) err = staging_add(&staging, &o);
    if (err == KV_OK && staging.parts.size == 0)
        err = archive_fail(&s->link, KV_CONDITION, "partition %u serves, so nothing is given up", d->id);
    if (err == KV_OK) err = staging_commit(&staging);
    if (err == KV_OK) err = staging_await(&staging);
    staging_close(&staging);
    return err;
}

int restore_give_up(struct kvctl *k, uint32_t id, bool opens_empty, uint32_t *successor, bool *is_standby)
{
    struct session s;
    struct found d = {0};
    struct kv_arena arena = {0};
    struct kv_keyspace *list = nullptr;
    uint32_t count = 0;
    bool is_led = false;
    session_init(&s, k, nullptr);
    s.link.client = kv_client_of(k->kv);
    enum kv_err err = archive_map_refresh(&s.link);
    bool is_known = err == KV_OK && partition_find(&s, id, &d, &is_led);
    if (err == KV_OK) err = successor_make(&s, id, &d);
    if (err == KV_OK) err = standby_request_base(&s.link, is_standby);
    else if (err == KV_CONDITION && opens_empty && is_known && is_led) err = KV_OK; /* It may be a successor itself. */
    int code = err == KV_OK ? keyspaces_read(k, &arena, &list, &count) : session_fail(&s, err);
    for (uint32_t i = 0; code == EXIT_OK && opens_empty && !*is_standby && i < count; i++)
        if (list[i].id == d.keyspace && (err = open_empty(&s, &list[i], &d)) != KV_OK) code = session_fail(&s, err);
    *successor = d.id;
    kv_arena_free(&arena);
    return code;
}
