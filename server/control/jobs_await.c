#include <stdio.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "client/wire/zone.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/cluster/owners.h"
#include "server/cluster/ownership.h"
#include "server/control/coordinator.h"
#include "server/control/jobs_impl.h"
#include "server/control/removal.h"
#include "server/request/request.h"

/* Jobs about a whole node or keyspace: drains, alterations and drops. They wait for what the coordinator and the nodes
 * do by themselves, and say what is in the way. */

/* ---- drains ---- */

static bool holds(const struct descriptor *d, uint32_t node)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].node == node) return true;
    return false;
}

/* A replica that is on its way to a node without one, to succeed another. */
static bool is_newcomer(const struct descriptor *d, const struct descriptor_replica *r)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].node == r->node && d->replicas[i].id != r->id) return false;
    if (r->role == DESCRIPTOR_LEARNER) return r->succeeds != 0;
    for (uint32_t i = 0; r->role == DESCRIPTOR_VOTER_INCOMING && i < d->replica_count; i++)
        if (d->replicas[i].role == DESCRIPTOR_VOTER_OUTGOING) return true;
    return false;
}

/* A move takes up two nodes for one replica, and frees one of them when it ends or is taken back. */
static bool has_place(const struct worker *w, const struct descriptor *d)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (is_newcomer(d, &d->replicas[i])) return true;
    return coordinator_has_place(w, d);
}

bool jobs_drain_can_end(const struct worker *w, uint32_t node)
{
    const struct partition *p;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++)
        if (holds(map_newest_descriptor(p), node) && !has_place(w, map_newest_descriptor(p))) return false;
    return true;
}

/* By the map of the node that is asked, as for a removal. */
bool jobs_refuse_drain(struct request *r)
{
    enum { NAMED = 6 };
    const struct worker *w = r->w;
    const struct partition *p;
    const struct nodes_entry *n;
    uint64_t id;
    uint32_t stuck = 0;
    char names[NAMED * 12 + 4] = "", text[320];
    size_t size = 0;
    if (r->body.arg_count != 3 || !kv_slice_eq(r->body.args[1], kv_str("draining")) ||
        !kv_slice_eq(r->body.args[2], kv_str("JOB")) || !kv_parse_u64(r->body.args[0], &id) || id > UINT32_MAX)
        return false;
    n = nodes_find(w, (uint32_t)id);
    if (n == NULL || n->state == KV_NODE_DRAINING || n->state == KV_NODE_REMOVED) return false;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++) {
        const struct descriptor *d = map_newest_descriptor(p);
        if (!holds(d, (uint32_t)id) || has_place(w, d)) continue;
        if (stuck++ < NAMED)
            size += (size_t)snprintf(names + size, sizeof names - size, "%s%u", stuck > 1 ? ", " : "", d->id);
    }
    if (stuck == 0) return false;
    (void)snprintf(text, sizeof text,
                   "%u partition%s of node %u ha%s no other node to go to (%s%s); next: add a node, or kvctl node "
                   "drain %u --force waits for one",
                   stuck, stuck == 1 ? "" : "s", (uint32_t)id, stuck == 1 ? "s" : "ve", names,
                   stuck > NAMED ? " .." : "", (uint32_t)id);
    if (!owners_is_linked(w, n->id))
        (void)snprintf(text + strlen(text), sizeof text - strlen(text),
                       "; if it is dead, kvctl node replace %u puts a new machine in its place", n->id);
    request_fail(r, KV_CONDITION, text);
    return true;
}

static bool is_zoned(const struct worker *w, const struct descriptor *d)
{
    const struct kv_keyspace *k = keyspaces_find(w, d->keyspace);
    return k != NULL && k->zone_count > 0;
}

void jobs_drive_drain(struct jobs *jobs, struct run *run, const struct kv_job *j)
{
    struct worker *w = jobs->w;
    const struct partition *p;
    uint64_t left = 0, stuck = 0;
    char note[JOBS_NOTE_BYTES] = "";
    if (j->state == KV_JOB_PAUSED) return;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++) {
        const struct descriptor *d = map_newest_descriptor(p);
        if (!holds(d, j->from)) continue;
        left++;
        if (stuck == 0) jobs_quorum_note(w, d, note);
        if (has_place(w, d)) continue;
        if (stuck++ == 0)
            (void)snprintf(
                note, sizeof note,
                "partition %u has no other node %sto go to; next: add a node, or kvctl node uncordon another", d->id,
                is_zoned(w, d) ? "of its zones " : "");
    }
    uint64_t total = left > j->total ? left : j->total;
    if (left == 0 && !removal_is_listed(w, j->from, false, note, sizeof note))
        jobs_end(jobs, run, j, KV_JOB_DONE, KV_OK, "");
    else jobs_step(jobs, run, j, total - left, total, "replicas", note);
}

/* ---- labels that a list keyspace gains ---- */

static const struct partition *last_of(const struct worker *w, uint32_t keyspace)
{
    struct kv_key end;
    kv_key_end(KV_KEY_LIST, keyspace, &end);
    const struct partition *p = map_ending(w, kv_key_slice(&end));
    return p != NULL && map_descriptor(p)->keyspace == keyspace ? p : NULL;
}

static void labels_take(struct jobs *jobs, struct run *run, const struct kv_reply *reply)
{
    (void)jobs;
    struct kv_slice value = reply->value;
    struct resp_value v;
    if (reply->err == KV_OK && resp_next(&value, SIZE_MAX, &v) == KV_OK) run->has_listed = true;
}

/* First its partition knows them, then everybody. */
static void teach(struct jobs *jobs, struct run *run, const struct kv_job *j, const struct kv_keyspace *after)
{
    const struct partition *p = last_of(jobs->w, j->keyspace);
    if (run->has_listed) {
        struct kv_job s = *j;
        s.result = 1;
        jobs_step(jobs, run, &s, j->done, j->total, "partitions", "its labels are listed");
        return;
    }
    if (p == NULL || run->asks) return;
    const struct descriptor *d = map_descriptor(p);
    char id[16];
    struct kv_buf list = {0};
    uint32_t first = d->from.size < KV_KEY_PREFIX_BYTES_MAX ? 0 : kv_key_slot(kv_key_slice(&d->from));
    descriptor_list_encode(&after->rule, first, UINT16_MAX + 1, &list);
    struct kv_slice args[2] = {kv_slice(id, (size_t)snprintf(id, sizeof id, "%u", d->id)), kv_buf_slice(&list)};
    struct jobs_ask ask = {
        .op = KV_OP_KVLABELS, .args = args, .arg_count = 2, .keyspace = KV_KEYSPACE_DEFAULT, .take = labels_take};
    if (!list.failed) jobs_ask(jobs, run, &ask);
    kv_buf_free(&list);
}

/* Each run of a group's new labels becomes a partition of its own, one after the other. True: they all are. */
static bool part(struct jobs *jobs, const struct kv_job *j, const struct kv_keyspace *before,
                 const struct kv_keyspace *after, uint64_t now_ns)
{
    uint32_t old = before->rule.label_count + before->rule.has_rest;
    for (uint32_t i = 0; i < after->group_count; i++)
        for (uint32_t n = 0; n < after->groups[i].label_count; n++) {
            struct kv_key key;
            if (after->groups[i].labels[n].bucket < old) continue;
            kv_key_bucket_start(j->keyspace, after->groups[i].labels[n].bucket, &key);
            const struct partition *p = map_find(jobs->w, kv_key_slice(&key));
            if (p == NULL) return false;
            const struct descriptor *d = map_descriptor(p);
            if (kv_slice_eq(kv_key_slice(&d->from), kv_key_slice(&key))) break; /* the group's others stand behind it */
            if (jobs_on(jobs->w, p->id) == NULL && now_ns - jobs->parted_ns > KV_SECONDS(1)) {
                jobs->parted_ns = now_ns;
                jobs_open(jobs->w, &(struct kv_job){.kind = KV_JOB_SPLIT,
                                                    .partition = p->id,
                                                    .keyspace = j->keyspace,
                                                    .key = kv_key_slice(&key),
                                                    .range_epoch = d->range_epoch,
                                                    .reason = kv_str("labels")});
            }
            return false;
        }
    return true;
}

/* True: there were none to come, or they are there. */
static bool has_labels(struct jobs *jobs, struct run *run, const struct kv_job *j, uint64_t now_ns)
{
    struct kv_arena arena = {0};
    struct kv_keyspace before, after;
    bool has = j->after.size == 0;
    if (!has && kv_keyspace_decode(j->before, &arena, &before) == KV_OK &&
        kv_keyspace_decode(j->after, &arena, &after) == KV_OK) {
        if (j->result == 0) teach(jobs, run, j, &after);
        else has = part(jobs, j, &before, &after, now_ns);
    }
    kv_arena_free(&arena);
    return has;
}

/* Nodes that could have a replica of it now; only in that zone, unless it is NULL. */
static uint32_t places(const struct worker *w, const struct kv_keyspace *k, const struct kv_slice *zone)
{
    const struct descriptor any = {.id = k->first_partition, .keyspace = k->id};
    const struct nodes_entry *n;
    uint32_t count = 0;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++)
        count += coordinator_may_place(w, &any, n) && owners_is_linked(w, n->id) &&
                 (zone == NULL || kv_slice_eq(*zone, kv_str(n->zone)));
    return count;
}

/* Why its replicas cannot be as they are wanted; "": there are nodes for them. */
static void lack_note(const struct worker *w, const struct kv_keyspace *k, char note[JOBS_NOTE_BYTES])
{
    enum { ROOM = 50 }; /* for the last words */
    uint32_t count = places(w, k, NULL);
    note[0] = '\0';
    if (count >= k->replicas) return;
    size_t size = (size_t)snprintf(note, JOBS_NOTE_BYTES, "%u replicas need as many nodes;", k->replicas);
    if (k->zone_count == 0) size += (size_t)snprintf(note + size, JOBS_NOTE_BYTES - size, " %u may take one", count);
    for (uint32_t i = 0; i < k->zone_count; i++) {
        struct kv_slice zone = k->zones[i];
        if (size + zone.size + ROOM > JOBS_NOTE_BYTES) break;
        size += (size_t)snprintf(note + size, JOBS_NOTE_BYTES - size, "%s %.*s has %u", i == 0 ? " zone" : ",",
                                 (int)zone.size, (const char *)zone.data, places(w, k, &zone));
    }
    (void)snprintf(note + size, JOBS_NOTE_BYTES - size, "; next: add nodes, or alter it again");
}

void jobs_drive_alter(struct jobs *jobs, struct run *run, const struct kv_job *j, uint64_t now_ns)
{
    struct worker *w = jobs->w;
    const struct kv_keyspace *k = keyspaces_find(w, j->keyspace);
    const struct partition *p;
    uint64_t total = 0, good = 0;
    char note[JOBS_NOTE_BYTES] = "";
    if (k == NULL || j->state == KV_JOB_PAUSED) return;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++) {
        const struct descriptor *d = map_newest_descriptor(p);
        if (d->keyspace != j->keyspace) continue;
        bool is_good = d->replica_count == k->replicas && ownership_confirms(w, d);
        for (const struct descriptor_replica *r = d->replicas; is_good && r < d->replicas + d->replica_count; r++) {
            const struct nodes_entry *n = nodes_find(w, r->node);
            is_good = r->role == DESCRIPTOR_VOTER && kv_zone_is_allowed(k, kv_str(n == NULL ? "" : n->zone));
        }
        total++;
        good += is_good;
    }
    lack_note(w, k, note);
    if (!w->config->coordinator_enabled)
        (void)snprintf(note, sizeof note, "waiting for a coordinator: coordinator.enabled is off on node %u",
                       w->node_id);
    if (!has_labels(jobs, run, j, now_ns)) return;
    if (good == total && !map_is_whole(w, k))
        (void)snprintf(note, sizeof note, "waiting until all partitions of keyspace %.*s have had a leader",
                       (int)k->name.size, (const char *)k->name.data);
    if (good == total && map_is_whole(w, k)) jobs_end(jobs, run, j, KV_JOB_DONE, KV_OK, "");
    else jobs_step(jobs, run, j, good, total, "partitions", note);
}

/* How many replicas a drop has left on the node that was asked. */
static void left_take(struct jobs *jobs, struct run *run, const struct kv_reply *reply)
{
    (void)jobs;
    struct kv_slice value = reply->value;
    struct resp_value v;
    uint64_t left;
    if (reply->err != KV_OK || resp_next(&value, SIZE_MAX, &v) != KV_OK) return;
    if (v.type != RESP_BULK || !kv_parse_u64(v.text, &left)) return;
    run->sent += left;
    run->cursor++;
}

/* Each node is asked in turn; over when a round found nothing. */
void jobs_drive_drop(struct jobs *jobs, struct run *run, const struct kv_job *j)
{
    struct worker *w = jobs->w;
    char id[16], note[JOBS_NOTE_BYTES] = "";
    const struct nodes_entry *n = nodes_at(w, run->cursor);
    for (; n != NULL && n->state == KV_NODE_REMOVED; n = nodes_at(w, run->cursor)) run->cursor++;
    uint64_t left = run->sent, total = left > j->total ? left : j->total;
    if (n == NULL) {
        run->cursor = 0;
        run->sent = 0;
        run->again_ns = env_now_ns(w->env) + KV_MS(JOBS_AGAIN_MS);
        if (left == 0) jobs_end(jobs, run, j, KV_JOB_DONE, KV_OK, "");
        else jobs_step(jobs, run, j, total - left, total, "replicas", "");
        return;
    }
    if (n->id != w->node_id && !peer_connected(w->peers, n->id)) {
        (void)snprintf(note, sizeof note, "waiting for node %u, which is not connected", n->id);
        jobs_step(jobs, run, j, j->done, j->total, "replicas", note);
        return;
    }
    struct kv_slice arg = kv_slice(id, (size_t)snprintf(id, sizeof id, "%u", j->keyspace));
    struct jobs_ask ask = {.op = KV_OP_KVLEFT, .args = &arg, .arg_count = 1, .node = n->id, .take = left_take};
    jobs_ask(jobs, run, &ask);
}
