#include <inttypes.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/net/peer.h"
#include "server/core/members.h"
#include "server/pubsub/changes.h"
#include "server/pubsub/pubsub.h"
#include "server/request/request.h"

/* Pub/sub between nodes. KVRELAY puts one question to another node, which answers for its own subscribers with a run of
 * integers or of names. A link keeps the order of its requests, and one that breaks loses them.
 *
 * PUBLISH waits while WINDOW_BYTES of messages are unconfirmed, so publishers get the rate of the slowest link. A
 * transaction or a script cannot wait. Its messages are dropped for a node that is BACKLOG_BYTES_MAX behind, and that
 * node then disconnects the subscribers who missed them. So it does when it is linked again after missing some.
 *
 * While matching patterns takes long, PUBLISH waits for the next tick, and so does a relayed message. After
 * BUSY_MS_MAX they go on, at the expense of the costly subscribers. */
enum {
    RELAY_MS = 1000,
    BUSY_MS_MAX = RELAY_MS / 2,
    WINDOW_BYTES = 4 << 20,
    BACKLOG_BYTES_MAX = 24 << 20,
    HEAD_ARGS = 3, /* form, kind, and the scope or the channel */
};

enum form { FORM_PUBLISH, FORM_NAMES, FORM_UNIQUE, FORM_COUNTS, FORMS };

struct question {
    enum form form;
    enum pubsub_kind kind;
    uint32_t keyspace, scope;
    const struct kv_slice *args;
    uint32_t arg_count;
};

struct survey { /* a question that waits for the other nodes */
    struct worker_job job;
    struct worker *w;
    struct request *asker; /* NULL: it has ended, or nobody waits */
    uint32_t open;
    struct kv_list in_waiting;
    uint64_t begun_ns;
    size_t message_bytes; /* counted in pubsub_relays.bytes */
    uint64_t channel_bit; /* 0: it is no message */
    struct kv_buf answers;
};

static bool question_parse(const struct kv_slice *args, uint32_t arg_count, uint32_t keyspace, struct question *q)
{
    static const char *const forms[] = {PUBSUB_FORM_PUBLISH, PUBSUB_FORM_NAMES, PUBSUB_FORM_UNIQUE, PUBSUB_FORM_COUNTS};
    static_assert(sizeof forms / sizeof forms[0] == FORMS, "one for each");
    uint64_t form = 0, kind, scope = 0;
    if (arg_count < HEAD_ARGS || !kv_parse_u64(args[1], &kind) || kind > PUBSUB_SHARD_CHANNEL) return false;
    while (form < FORMS && !kv_slice_eq(args[0], kv_str(forms[form]))) form++;
    if (form == FORMS || (form != FORM_COUNTS && arg_count != HEAD_ARGS + 1)) return false;
    if (form != FORM_PUBLISH && (!kv_parse_u64(args[2], &scope) || scope > UINT32_MAX)) return false;
    *q = (struct question){(enum form)form, (enum pubsub_kind)kind, keyspace, (uint32_t)scope, args, arg_count};
    return true;
}

static void answer_here(struct worker *w, const struct question *q, struct kv_buf *out)
{
    if (q->form == FORM_PUBLISH) {
        struct pubsub_message m = {q->keyspace, q->kind == PUBSUB_SHARD_CHANNEL, q->args[2], .payload = q->args[3]};
        resp_put_integer(out, pubsub_deliver(w, &m));
    } else if (q->form == FORM_COUNTS) {
        for (uint32_t i = HEAD_ARGS; i < q->arg_count; i++)
            resp_put_integer(out, pubsub_count(w, q->scope, q->kind, q->args[i]));
    } else {
        pubsub_names(w, q->scope, q->kind, q->args[HEAD_ARGS], out);
    }
}

/* ---- summing up ---- */

static int name_order(const void *a, const void *b)
{
    return kv_slice_cmp(*(const struct kv_slice *)a, *(const struct kv_slice *)b);
}

static void sum_names(const struct question *q, struct kv_slice answers, struct kv_buf *out)
{
    struct kv_buf memory = {0};
    for (struct resp_value v; resp_next(&answers, SIZE_MAX, &v) == KV_OK;) {
        if (v.type == RESP_ERROR) { /* of pubsub_names() */
            resp_put_error(out, "%.*s", (int)v.text.size, (const char *)v.text.data);
            kv_buf_free(&memory);
            return;
        }
        kv_buf_append(&memory, &v.text, sizeof v.text);
    }
    struct kv_slice *names = (void *)memory.data;
    size_t count = memory.size / sizeof *names, unique = 0;
    if (count > 0) qsort(names, count, sizeof *names, name_order);
    for (size_t i = 0; i < count; i++)
        if (unique == 0 || !kv_slice_eq(names[i], names[unique - 1])) names[unique++] = names[i];
    if (q->form == FORM_UNIQUE) resp_put_integer(out, (int64_t)unique);
    else resp_put_array(out, unique);
    for (size_t i = 0; i < unique && q->form == FORM_NAMES; i++) resp_put_bulk(out, names[i]);
    if (memory.failed) out->failed = true;
    kv_buf_free(&memory);
}

static void sum_counts(const struct question *q, struct kv_slice answers, struct kv_buf *out)
{
    size_t count = q->arg_count - HEAD_ARGS;
    int64_t *sums = calloc(count + 1, sizeof *sums);
    if (sums == NULL) {
        out->failed = true;
        return;
    }
    struct resp_value v;
    for (size_t i = 0; count > 0 && resp_next(&answers, 0, &v) == KV_OK; i++) sums[i % count] += v.number;
    if (q->form == FORM_COUNTS) resp_put_array(out, 2 * count);
    for (size_t i = 0; i < count; i++) {
        if (q->form == FORM_COUNTS) resp_put_bulk(out, q->args[HEAD_ARGS + i]);
        resp_put_integer(out, sums[i]);
    }
    free(sums);
}

static void sum_up(const struct question *q, const struct kv_buf *answers, struct kv_buf *out)
{
    if (answers->failed) out->failed = true;
    else if (q->form == FORM_NAMES || q->form == FORM_UNIQUE) sum_names(q, kv_buf_slice(answers), out);
    else sum_counts(q, kv_buf_slice(answers), out);
}

void pubsub_query_here(struct worker *w, const struct kv_slice *args, uint32_t arg_count, struct kv_buf *out)
{
    struct question q;
    struct kv_buf answers = {0};
    if (!question_parse(args, arg_count, 0, &q)) abort();
    answer_here(w, &q, &answers);
    sum_up(&q, &answers, out);
    kv_buf_free(&answers);
}

/* ---- asking the others ---- */

static void finish(struct request *r, struct kv_buf *value)
{
    if (value->failed) request_fail(r, KV_TOO_BIG, REQUEST_REPLY_TOO_BIG);
    else request_finish(r, &(struct kv_reply){.value = kv_buf_slice(value), .node = r->w->node_id});
    kv_buf_free(value);
}

static bool question_of(const struct request *r, struct question *q)
{
    return question_parse(r->body.args, r->body.arg_count, r->body.keyspace, q);
}

static void survey_discard(struct worker_job *job)
{
    struct survey *s = container_of(job, struct survey, job);
    kv_buf_free(&s->answers);
    free(s);
}

static void survey_step(struct survey *s)
{
    if (--s->open > 0) return;
    pubsub_relays(s->w)->bytes -= s->message_bytes;
    struct question q;
    if (s->asker != NULL && question_of(s->asker, &q)) {
        struct kv_buf value = {0};
        sum_up(&q, &s->answers, &value);
        request_resume(s->asker, s);
        finish(s->asker, &value);
    }
    worker_job_end(&s->job);
    survey_discard(&s->job);
}

static void note_lost(const struct survey *s, uint32_t node)
{
    struct worker *w = s->w;
    struct pubsub_relays *relays = pubsub_relays(w);
    if (s->channel_bit == 0) return;
    relays->lost_count++;
    peer_report_lost_messages(w->peers, node, s->channel_bit);
    if (relays->logged_ns != 0 && worker_event_now_ns(w) < relays->logged_ns + KV_SECONDS(1)) return;
    relays->logged_ns = worker_event_now_ns(w);
    JOURNAL(w->journal, peer, WARN, "messages-lost", "node=%u total=%" PRIu64, node, relays->lost_count);
}

static void start_waiting(struct worker *w);

static void relayed(struct request *r, const struct kv_reply *reply)
{
    struct survey *s = r->owner;
    if (reply->err == KV_OK && s->asker != NULL) kv_buf_append_slice(&s->answers, reply->value);
    if (reply->err == KV_BUSY) note_lost(s, (uint32_t)r->owner_id);
    else if (reply->err != KV_OK) peer_doubt_messages(r->w->peers, (uint32_t)r->owner_id, s->channel_bit);
    survey_step(s);
    start_waiting(r->w);
}

/* A relay is never sent again, so it keeps no arguments. */
static void relay_to(struct survey *s, uint32_t node, const struct question *q, uint64_t timeout_ns)
{
    struct worker *w = s->w;
    bool is_behind = pubsub_relays(w)->bytes > BACKLOG_BYTES_MAX && peer_backlog(w->peers, node) > BACKLOG_BYTES_MAX;
    struct request *r = is_behind && s->asker == NULL ? NULL : request_make(w);
    if (r == NULL) {
        note_lost(s, node);
        return;
    }
    r->body = (struct kv_request){.op = KV_OP_KVRELAY, .args = q->args, .arg_count = q->arg_count};
    r->body.keyspace = q->keyspace;
    r->partition = UINT32_MAX;
    request_set_timeout(r, timeout_ns);
    r->done = relayed;
    r->owner = s;
    r->owner_id = node;
    s->open++;
    if (peer_forward(w->peers, node, r) == KV_OK) r->body.arg_count = 0;
    else request_fail(r, KV_BUSY, NULL);
}

static void relay(struct survey *s, const struct question *q, uint64_t timeout_ns)
{
    struct worker *w = s->w;
    struct pubsub_relays *relays = pubsub_relays(w);
    if (q->form == FORM_PUBLISH) {
        s->channel_bit = pubsub_channel_bit(q->args[2]);
        s->message_bytes = q->args[2].size + q->args[3].size;
        relays->bytes += s->message_bytes;
    }
    bool was_sending = relays->is_sending;
    relays->is_sending = true;
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (n->id == w->node_id || !kv_node_has(n->roles, KV_NODE_GATEWAY)) continue;
        if (peer_connected(w->peers, n->id)) relay_to(s, n->id, q, timeout_ns);
        else peer_report_lost_messages(w->peers, n->id, s->channel_bit);
    }
    relays->is_sending = was_sending;
}

/* It ends by one survey_step() more than it has relays. NULL: out of memory. */
static struct survey *survey_make(struct worker *w, struct request *asker)
{
    struct survey *s = pubsub_relays(w) != NULL ? malloc(sizeof *s) : NULL;
    if (s == NULL) return NULL;
    *s = (struct survey){.job.discard = survey_discard, .w = w, .asker = asker, .open = 1};
    worker_job_begin(w, &s->job);
    return s;
}

int64_t pubsub_publish(struct worker *w, const struct pubsub_message *m)
{
    static_assert(PUBSUB_CHANNEL == 0 && PUBSUB_SHARD_CHANNEL == 2, "as digits");
    struct kv_slice args[] = {kv_str(PUBSUB_FORM_PUBLISH), kv_str(m->is_sharded ? "2" : "0"), m->channel, m->payload};
    struct question q = {.keyspace = m->keyspace, .args = args, .arg_count = HEAD_ARGS + 1};
    struct survey *s = survey_make(w, NULL);
    if (s != NULL) {
        relay(s, &q, peers_allow_distance(w, KV_MS(RELAY_MS)));
        survey_step(s);
    }
    return pubsub_deliver(w, m);
}

void pubsub_report_lost(struct worker *w, uint64_t channel_bits)
{
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) peer_report_lost_messages(w->peers, n->id, channel_bits);
    pubsub_drop_subscribers(w, channel_bits);
}

static void survey_ask(struct survey *s)
{
    struct worker *w = s->w;
    struct question q;
    if (!question_of(s->asker, &q)) abort(); /* it was checked */
    uint64_t now_ns = worker_event_now_ns(w), most_ns = peers_allow_distance(w, KV_MS(RELAY_MS));
    uint64_t wait_ns = deadline_left_ns(s->asker->deadline_ns, now_ns) / 2;
    relay(s, &q, wait_ns < most_ns ? wait_ns : most_ns);
    answer_here(w, &q, &s->answers);
    survey_step(s);
}

/* Takes the first of the list, if it may be delivered now. */
static struct survey *take_due(struct worker *w, struct kv_list *list)
{
    if (kv_list_is_empty(list)) return NULL;
    struct survey *s = container_of(list->next, struct survey, in_waiting);
    if (pubsub_is_busy(w) && worker_event_now_ns(w) < s->begun_ns + KV_MS(BUSY_MS_MAX)) return NULL;
    kv_list_remove(&s->in_waiting);
    return s;
}

static void start_waiting(struct worker *w)
{
    struct pubsub_relays *relays = pubsub_relays(w);
    if (relays->is_sending) return;
    relays->is_sending = true;
    for (struct survey *s; relays->bytes < WINDOW_BYTES && (s = take_due(w, &relays->waiting)) != NULL;) survey_ask(s);
    relays->is_sending = false;
}

static void abandon(struct request *r, void *holder)
{
    (void)r;
    struct survey *s = holder;
    s->asker = NULL;
    if (!kv_list_is_linked(&s->in_waiting)) return;
    kv_list_remove(&s->in_waiting);
    survey_step(s);
}

/* NULL: out of memory, and the request has been answered. */
static struct survey *survey_begin(struct request *r)
{
    struct survey *s = survey_make(r->w, r);
    if (s == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return NULL;
    }
    s->begun_ns = worker_event_now_ns(r->w);
    request_suspend(r, s, abandon);
    return s;
}

static void survey_start(struct request *r, bool publishes)
{
    struct worker *w = r->w;
    struct question q;
    if (!request_own(r)) return;
    if (!question_of(r, &q) || (q.form == FORM_PUBLISH) != publishes) {
        request_fail(r, KV_BAD_ARGUMENT, "no such form of pub/sub");
        return;
    }
    struct survey *s = survey_begin(r);
    if (s == NULL) return;
    s->answers.size_max = publishes ? 0 : w->config->output_max;
    if (!publishes) {
        survey_ask(s);
        return;
    }
    kv_list_append(&pubsub_relays(w)->waiting, &s->in_waiting);
    start_waiting(w);
}

void pubsub_publish_start(struct request *r)
{
    survey_start(r, true);
}

void pubsub_query_start(struct request *r)
{
    survey_start(r, false);
}

/* Other nodes are not asked, so its survey has this node's answer alone. */
static void arrived_wait(struct request *r)
{
    struct survey *s = request_own(r) ? survey_begin(r) : NULL;
    if (s == NULL) return;
    /* Its sender relies on the delivery, also if it waits no longer. */
    request_update_deadline(r, DEADLINE_WAIVED);
    kv_list_append(&pubsub_relays(r->w)->arrived, &s->in_waiting);
}

void pubsub_tick(struct worker *w)
{
    if (w->pubsub == NULL) return;
    pubsub_renew_steps(w);
    for (struct survey *s; (s = take_due(w, &pubsub_relays(w)->arrived)) != NULL;) {
        struct question q;
        if (!question_of(s->asker, &q)) abort(); /* it was checked */
        answer_here(w, &q, &s->answers);
        survey_step(s);
    }
    start_waiting(w);
}

void pubsub_relay_start(struct request *r)
{
    struct question q;
    struct kv_buf value = {.size_max = r->w->config->output_max};
    if (kv_slice_eq(r->body.args[0], kv_str(PUBSUB_FORM_CHANGES))) {
        changes_poll_start(r);
        return;
    }
    if (r->body.hops == 0 || !question_of(r, &q)) {
        request_fail(r, KV_DENIED, "only a node relays messages");
        return;
    }
    bool is_behind = r->w->pubsub != NULL && !kv_list_is_empty(&pubsub_relays(r->w)->arrived);
    if (q.form == FORM_PUBLISH && (is_behind || pubsub_is_busy(r->w))) {
        arrived_wait(r);
        return;
    }
    answer_here(r->w, &q, &value);
    finish(r, &value);
}
