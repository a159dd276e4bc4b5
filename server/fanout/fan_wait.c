#include "server/fanout/fan_impl.h"

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"

/* KVAWAIT replicas ms [partition index].. [keyspace] returns the fewest followers that hold the given index of a given
 * partition. Without partitions, or if one has ended, it asks all partitions of the keyspace, or else of all. */

/* No answer means that no follower is known to hold it. */
void fan_ack_take(struct fan *f, const struct kv_reply *reply)
{
    struct kv_slice at = reply->value;
    struct resp_value v;
    bool known = reply->err == KV_OK && resp_next(&at, SIZE_MAX, &v) == KV_OK && v.type == RESP_INTEGER && v.number >= 0;
    uint64_t count = known ? (uint64_t)v.number : 0;
    if (count < f->sum) f->sum = count;
}

/* Its parts always answer in time, so it has no deadline of its own. */
static void wait_prepare(struct fan *f)
{
    int64_t ms = 0;
    (void)kv_parse_i64(f->parent->body.args[1], &ms); /* checked before */
    f->want = (uint64_t)ms;
    f->sum = UINT64_MAX;
    request_update_deadline(f->parent, DEADLINE_WAIVED);
}

static bool is_live(const struct worker *w, const struct partition *p)
{
    return p != NULL && map_descriptor(p) != NULL && !map_has_ended(w, p->id) &&
           !keyspaces_is_gone(w, map_descriptor(p)->keyspace) && !keyspaces_is_hidden(w, map_descriptor(p)->keyspace);
}

static bool holds_user_writes(const struct worker *w, const struct partition *p, uint32_t keyspace)
{
    return p->id != KV_PARTITION_SYSTEM && is_live(w, p) && !keyspaces_is_ap(w, map_descriptor(p)->keyspace) &&
           (keyspace == 0 || map_descriptor(p)->keyspace == keyspace);
}

/* Sends one part to each CP partition of users. A keyspace that has been dropped narrows nothing. */
static void fan_await_all(struct request *r, const struct kv_key_rule *rule)
{
    struct worker *w = r->w;
    uint32_t count = 0, used = 0, keyspace = 0;
    int64_t number = 0;
    const struct partition *p;
    if (r->body.arg_count % 2 != 0) (void)kv_parse_i64(r->body.args[r->body.arg_count - 1], &number);
    uint32_t named = number <= UINT32_MAX ? keyspaces_current_id(w, (uint32_t)number) : 0;
    for (uint32_t i = 0; (p = map_at(w, i)) != nullptr; i++)
        if (holds_user_writes(w, p, named)) keyspace = named;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++) count += holds_user_writes(w, p, keyspace);
    if (count == 0) {
        request_absent(r);
        return;
    }
    struct fan *f = fan_make(r, rule, count);
    if (f == NULL) return;
    wait_prepare(f);
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++)
        if (holds_user_writes(w, p, keyspace)) fan_part_set(&f->parts[used++], map_descriptor(p));
    fan_send(f);
}

void fan_wait(struct request *r, const struct kv_key_rule *rule)
{
    struct worker *w = r->w;
    uint32_t n = r->body.arg_count, parts = (n - 2) / 2;
    int64_t number;
    for (uint32_t i = 0; i < n; i++)
        if (!kv_parse_i64(r->body.args[i], &number) || number < 0 || number > INT64_MAX / 2) {
            request_fail(r, KV_BAD_ARGUMENT, "KVAWAIT replicas ms [partition index].. [keyspace]");
            return;
        }
    (void)kv_parse_i64(r->body.args[1], &number);
    if (number > UINT32_MAX / 2) {
        request_fail(r, KV_BAD_ARGUMENT, "KVAWAIT: too long");
        return;
    }
    if (parts == 0) {
        fan_await_all(r, rule);
        return;
    }
    for (uint32_t i = 0; i < parts; i++) {
        (void)kv_parse_i64(r->body.args[2 + 2 * i], &number);
        if (number > UINT32_MAX || !is_live(w, map_get(w, (uint32_t)number))) {
            fan_await_all(r, rule); /* a merge has moved those writes to another log, or they were dropped */
            return;
        }
    }
    struct fan *f = fan_make(r, rule, parts);
    if (f == NULL) return;
    wait_prepare(f);
    for (uint32_t i = 0; i < parts; i++) {
        (void)kv_parse_i64(r->body.args[2 + 2 * i], &number);
        f->parts[i].partition = (uint32_t)number;
        f->parts[i].range_epoch = map_descriptor(map_get(w, (uint32_t)number))->range_epoch;
        f->parts[i].mark = r->body.args[3 + 2 * i];
    }
    fan_send(f);
}
