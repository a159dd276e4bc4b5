#include "server/control/registry.h"

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/cluster/nodes.h"
#include "server/cluster/ownership.h"
#include "server/control/jobs.h"
#include "server/control/place.h"
#include "server/control/state.h"
#include "server/core/feature.h"
#include "server/request/request.h"

enum {
    BATCH_ROWS = 128, /* in one entry, and relayed in one tick */
    FENCES_MAX = 16,  /* in one review */
    RETRY_MS = 200,
    REVIEW_MS = 1000,
    INCOMING_MS = 2000, /* a leader adds a node as soon as it is listed */
    ADOPT_MS = 10000    /* for the partitions of a keyspace that was created just before level 5 to begin */
};

/* ---- writing ---- */

static void written(struct request *r, const struct kv_reply *reply)
{
    struct registry *registry = &r->w->control->registry;
    registry->is_writing = false;
    if (reply->err != KV_OK) registry->write_ns = env_now_ns(r->w->env) + KV_MS(RETRY_MS);
}

static void ignored(struct request *r, const struct kv_reply *reply)
{
    (void)r;
    (void)reply; /* the next review asks again */
}

static void send(struct worker *w, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    struct request *r = request_make(w);
    if (r == NULL) return;
    bool is_write = kv_op_is_directory(op);
    w->control->registry.is_writing |= is_write;
    r->done = is_write ? written : ignored;
    r->internal = true;
    r->body = (struct kv_request){.op = op,
                                  .args = args,
                                  .arg_count = count,
                                  .keyspace = is_write ? KV_KEYSPACE_SYSTEM : KV_KEYSPACE_DEFAULT,
                                  .deadline_ms = REVIEW_MS};
    request_start(r); /* keeps what it needs of the arguments */
}

static void confirm(struct worker *w, const struct descriptor *const *news, uint32_t count)
{
    struct kv_slice args[1 + BATCH_ROWS] = {kv_str("CONFIRM")};
    struct kv_buf bytes = {0};
    size_t starts[BATCH_ROWS + 1] = {0};
    for (uint32_t i = 0; i < count; i++) {
        descriptor_encode(news[i], &bytes);
        starts[i + 1] = bytes.size;
    }
    for (uint32_t i = 0; !bytes.failed && i < count; i++)
        args[1 + i] = kv_slice(kv_buf_slice(&bytes).data + starts[i], starts[i + 1] - starts[i]);
    if (!bytes.failed) send(w, KV_OP_OWNERSET, args, 1 + count);
    kv_buf_free(&bytes);
}

static void forget(struct worker *w)
{
    struct kv_slice args[1 + BATCH_ROWS] = {kv_str("FORGET")};
    char names[BATCH_ROWS][EXEC_ROW_OWNER_BYTES_MAX];
    const struct owner_row *row;
    uint32_t count = 0;
    for (uint32_t cursor = 0; count < BATCH_ROWS && (row = ownership_next_obsolete(w, &cursor)) != NULL; count++)
        args[1 + count] = owner_row_name(&row->descriptor, names[count]);
    if (count > 0) send(w, KV_OP_OWNERSET, args, 1 + count);
}

static void fence(struct worker *w, uint64_t now_ns)
{
    const struct owner_row *row;
    for (uint32_t cursor = 0, count = 0; count < FENCES_MAX && (row = ownership_next(w, &cursor)) != NULL;) {
        if (row->incoming_count == 0 || now_ns < ownership_changed_ns(row) + KV_MS(INCOMING_MS)) continue;
        if (!jobs_may_change(w, map_get(w, row->descriptor.id))) continue;
        char id[21], epochs[21];
        struct kv_slice args[] = {
            kv_slice(id, kv_format_i64(row->descriptor.id, id)),
            kv_slice(epochs, kv_format_i64((int64_t)descriptor_epochs(&row->descriptor), epochs))};
        send(w, KV_OP_KVFENCE, args, 2);
        count++;
    }
}

/* ---- relaying ---- */

static void relay(struct worker *w, uint64_t now_ns)
{
    struct registry *registry = &w->control->registry;
    struct kv_buf bytes = {0};
    if (now_ns < registry->relay_ns) return;
    for (uint32_t sent = 0; sent < BATCH_ROWS;) {
        const struct owner_row *row = ownership_next(w, &registry->relay_cursor);
        if (row == NULL) {
            registry->relay_cursor = 0;
            registry->relay_ns = now_ns + KV_SECONDS(MAP_TELL_AGAIN_S);
            break;
        }
        const struct partition *p = map_get(w, row->descriptor.id);
        if (!row->has_begun || (p != NULL && map_is_led_lately(w, p))) continue;
        if (p != NULL && p->replica != NULL && p->replica->ops->leads(p->replica)) continue;
        kv_buf_clear(&bytes);
        descriptor_encode(&row->descriptor, &bytes);
        struct peer_told told = {.descriptor = kv_buf_slice(&bytes), .is_leaderless = true};
        if (!bytes.failed) peers_send_descriptor(w->peers, &told);
        map_learn_leaderless(w, &row->descriptor, 0);
        sent++;
    }
    kv_buf_free(&bytes);
}

void registry_relay_soon(struct worker *w)
{
    w->control->registry.relay_ns = 0;
    w->control->registry.relay_cursor = 0;
}

static bool may_adopt(const struct group *g, uint64_t now_ns)
{
    const struct worker *w = g->w;
    if (ownership_is_adopted(w) || nodes_version(w) == 0) return false;
    return place_is_done(w) || now_ns - g->led_ns > KV_MS(ADOPT_MS);
}

void registry_tick(struct worker *w, uint64_t now_ns)
{
    struct registry *registry = &w->control->registry;
    const struct group *g = worker_group(w, KV_PARTITION_SYSTEM);
    const struct descriptor *news[BATCH_ROWS];
    if (w->stopping || w->poisoned) return;
    if (g == NULL || !group_leads(g) || !group_has_caught_up(g)) {
        if (w->is_beat) (void)ownership_news(w, news, 0);
        registry_relay_soon(w);
        return;
    }
    relay(w, now_ns);
    if (registry->is_writing || now_ns < registry->write_ns) return;
    if (now_ns >= registry->review_ns) {
        registry->review_ns = now_ns + KV_MS(REVIEW_MS);
        fence(w, now_ns);
        forget(w);
        return;
    }
    uint32_t count = ownership_news(w, news, BATCH_ROWS);
    if (count > 0) confirm(w, news, count);
    else if (may_adopt(g, now_ns)) send(w, KV_OP_OWNERSET, (const struct kv_slice[]){kv_str("ADOPT")}, 1);
}

/* ---- requests ---- */

static uint64_t last_index(const struct group *g)
{
    struct raft_status s;
    raft_status(g->raft, env_now_ns(g->w->env), &s);
    return s.last;
}

bool registry_is_settled(const struct group *g)
{
    uint64_t index = g->w->control->registry.change_index;
    return group_has_caught_up(g) && (index <= g->applied || index > last_index(g));
}

/* An entry reads only the row of its own range epoch, so the leader compares a recovery with the others. */
bool registry_before_propose(struct group *g, struct request *r, struct kv_buf *argument)
{
    (void)argument;
    struct descriptor d;
    if (kv_slice_eq(r->body.args[0], kv_str("RECOVER")) && r->body.arg_count > 1 &&
        descriptor_decode(r->body.args[1], &d) == KV_OK) {
        if (!registry_is_settled(g)) {
            request_park(r, KV_MS(NODE_TICK_MS));
            return false;
        }
        if (ownership_is_superseded(g->w, &d)) {
            request_fail(r, KV_CONFLICT, "it has been split or merged since");
            return false;
        }
    }
    g->w->control->registry.change_index = last_index(g) + 1;
    return true;
}

/* Some of the keys that `d` shares with the row have a still later one. */
static bool is_partly_superseded(const struct worker *w, const struct descriptor *d, const struct owner_row *row)
{
    struct descriptor shared = *d;
    if (kv_slice_cmp(kv_key_slice(&row->descriptor.from), kv_key_slice(&d->from)) > 0)
        shared.from = row->descriptor.from;
    shared.range_epoch = row->descriptor.range_epoch;
    return ownership_is_superseded(w, &shared);
}

void registry_get(struct group *g, struct exec *x, const struct kv_slice *args, struct kv_reply *reply)
{
    struct descriptor d;
    struct kv_buf bytes = {0};
    enum kv_err err = descriptor_decode(args[0], &d);
    const struct owner_row *row = err == KV_OK ? ownership_last_later(g->w, &d) : NULL;
    if (row != NULL) descriptor_encode(&row->descriptor, &bytes);
    if (bytes.failed || (row != NULL && is_partly_superseded(g->w, &d, row))) err = KV_BUSY;
    resp_put_array(x->reply, 2);
    resp_put_bulk(x->reply, args[0]);
    resp_put_bulk(x->reply, kv_buf_slice(&bytes));
    *reply = (struct kv_reply){.err = err, .value = kv_buf_slice(x->reply), .phase = KV_PHASE_READ};
    kv_buf_free(&bytes);
}

void registry_may_begin(struct group *g, struct exec *x, const struct kv_slice *args, struct kv_reply *reply)
{
    struct descriptor first;
    resp_put_integer(x->reply, descriptor_decode(args[0], &first) == KV_OK && ownership_may_begin(g->w, &first));
    *reply = (struct kv_reply){.value = kv_buf_slice(x->reply), .phase = KV_PHASE_READ};
}
