#include "server/protocol/gateway/blocking_probe.h"

#include <stdlib.h>

#include "client/wire/resp.h"
#include "client/wire/txn.h"
#include "server/cluster/keyspaces.h"
#include "server/protocol/gateway/blocking_command.h"
#include "server/protocol/gateway/blocking_impl.h"
#include "server/protocol/gateway/empty_poll.h"
#include "server/protocol/gateway/host_impl.h"
#include "server/protocol/resp/gate_resp.h"

/* A probe asks for its first key, and if that is empty for all others. Invariants:
 * (1) A key has one read under way, which answers all who asked before it began. So each answer is linearizable, and
 *     the number of reads does not grow with the number of clients.
 * (2) A pop claims the elements that it will take. A probe that finds them all claimed asks again.
 * (3) An overdue claim counts as an element instead, as an overdue turn does (blocking.c).
 * (4) Keys are read apart, so a probe that does not block reads them twice, and compares their versions.
 * (5) A move across partitions also reads its destination. Else it would lock its source, which others wait for, and
 *     then wait for a partition that is unavailable. */
enum { READS_SHARE = 8 }; /* of limit.queue; further reads wait for a tick */

enum answer {
    ANSWER_NONE,
    ANSWER_EMPTY,
    ANSWER_FOUND,
    ANSWER_REFUSED, /* the command itself is to report the error */
    ANSWER_FAILED
};

struct ask {
    struct kv_list in_key;
    struct probe *probe;
    struct blocked_key *key;
    enum answer answer;
    enum kv_err err;           /* ANSWER_FAILED */
    struct kv_version version; /* ANSWER_EMPTY */
};

struct probe {
    struct kv_list in_probes, in_due, in_claims;
    struct request *pop;
    struct gate *gate;                /* NULL: the command does not block */
    struct request_observer observer; /* of the pop, while it has a claim */
    struct blocking_command command;
    uint64_t claim_ns;
    bool is_checking;     /* (4): this is the second time */
    bool has_changed;     /* since the first */
    uint32_t next, asked; /* the keys before `next` are empty */
    struct ask asks[];
};

/* ---- reading a key ---- */

static void answer_all(struct blocked_key *k, enum answer answer, enum kv_err err)
{
    for (struct kv_list *at; (at = kv_list_pop(&k->asks_read)) != NULL;) {
        struct ask *a = container_of(at, struct ask, in_key);
        a->probe->has_changed |= a->probe->is_checking && kv_version_cmp(a->version, k->read_version) != 0;
        a->answer = answer;
        a->err = err;
        a->version = k->read_version;
        kv_list_append(&k->w->blocking->due_probes, &a->probe->in_due);
    }
}

static void read_done(struct request *read, const struct kv_reply *reply)
{
    struct blocked_key *k = read->owner;
    struct kv_slice value = reply->value;
    struct resp_value count;
    k->is_reading = false;
    k->w->blocking->reads--;
    blocked_key_touch(k);
    if (reply->err != KV_OK && (resp_is_outage(reply->err) || reply->err == KV_BUSY || reply->err == KV_CLOSED)) {
        answer_all(k, ANSWER_FAILED, reply->err);
    } else if (reply->err != KV_OK || resp_next(&value, SIZE_MAX, &count) != KV_OK || count.type != RESP_INTEGER) {
        answer_all(k, ANSWER_REFUSED, KV_OK);
    } else {
        int64_t elements = count.number;
        k->read_version = reply->version;
        k->spare = elements == 0 ? 0 : (elements < UINT32_MAX ? elements : UINT32_MAX) - k->claimed;
        answer_all(k, elements > 0 ? ANSWER_FOUND : ANSWER_EMPTY, KV_OK);
    }
}

static void count_claims(struct blocked_key *k)
{
    uint64_t now_ns = worker_event_now_ns(k->w);
    k->claimed = 0;
    kv_list_each(at, &k->claims)
    {
        const struct probe *p = container_of(at, struct probe, in_claims);
        k->claimed += now_ns > p->claim_ns + KV_MS(BLOCKING_OVERDUE_MS) ? -1 : (int64_t)p->command.count; /* (3) */
    }
}

void probes_read(struct blocked_key *k)
{
    if (k->is_reading || !k->wants_read || k->w->blocking->reads >= k->w->config->queue_max / READS_SHARE) return;
    k->wants_read = false;
    kv_list_move(&k->asks, &k->asks_read);
    if (kv_list_is_empty(&k->asks_read)) return;
    count_claims(k);
    struct kv_slice backlog[] = {k->name, k->want.group};
    struct request *read;
    if (k->want.type == VALUE_STREAM) read = blocked_key_request(k, KV_OP_KVBACKLOG, backlog, 2);
    else read = blocked_key_request(k, k->want.type == VALUE_LIST ? KV_OP_LLEN : KV_OP_ZCARD, &k->name, 1);
    if (read == NULL) {
        answer_all(k, ANSWER_FAILED, KV_BUSY);
        return;
    }
    read->done = read_done;
    k->is_reading = true;
    k->w->blocking->reads++;
    request_start(read);
}

/* ---- probes ---- */

static void ask(struct ask *a, bool is_urgent)
{
    a->answer = ANSWER_NONE;
    kv_list_append(&a->key->asks, &a->in_key);
    a->key->wants_read |= is_urgent;
    blocked_key_touch(a->key);
}

/* False: out of memory. */
static bool ask_up_to(struct probe *p, uint32_t count)
{
    for (; p->asked < count; p->asked++) {
        struct kv_slice name = kv_keys_at(&p->command.keys, p->asked);
        struct blocked_key *k = blocked_key_of(p->pop->w, p->pop->body.keyspace, name, p->command.want);
        if (k == NULL) return false;
        k->ask_count++;
        p->asks[p->asked] = (struct ask){.probe = p, .key = k};
        ask(&p->asks[p->asked], true);
    }
    return true;
}

static void stop_asking(struct probe *p)
{
    for (uint32_t i = 0; i < p->asked; i++) kv_list_remove(&p->asks[i].in_key);
    kv_list_remove(&p->in_due);
    request_resume(p->pop, p);
}

/* Frees the probe, and returns its request. */
static struct request *probe_end(struct probe *p)
{
    struct request *r = p->pop;
    if (kv_list_is_linked(&p->in_claims)) p->asks[p->next].key->wants_read = true;
    else stop_asking(p);
    for (uint32_t i = 0; i < p->asked; i++) {
        p->asks[i].key->ask_count--;
        blocked_key_touch(p->asks[i].key);
    }
    if (p->gate != NULL) p->gate->probe = NULL;
    kv_list_remove(&p->in_claims);
    kv_list_remove(&p->in_probes);
    free(p);
    return r;
}

static void abandon(struct request *r, void *holder)
{
    (void)r;
    (void)probe_end(holder);
}

static void finish_empty(struct probe *p)
{
    request_conclude(probe_end(p), &(struct kv_reply){.value = kv_str("*-1\r\n")});
}

static struct gate *gate_of(const struct request *r)
{
    assert(request_client(r)->needs_client);
    return &((struct conn *)r->owner)->gate;
}

static void claim_done(struct request_observer *o, struct request *r, struct kv_reply *reply)
{
    (void)r, (void)reply;
    (void)probe_end(container_of(o, struct probe, observer));
}

static void go_on(struct request *r)
{
    request_update_deadline(r, DEADLINE_PROGRESSED);
    request_reroute(r);
}

/* Returns how many pops are to share the write, or 0 for a single pop. */
static uint32_t batch_size(const struct probe *p, const struct blocked_key *k)
{
    if (k->want.type == VALUE_STREAM || blocked_key_has_clients(k)) return 0;
    int64_t size = k->spare / p->command.count;
    if (size > 1 + p->gate->pop_copies) size = 1 + p->gate->pop_copies;
    return size > 1 ? (uint32_t)size : 0;
}

static void claim(struct probe *p, struct blocked_key *k)
{
    struct request *r = p->pop;
    stop_asking(p);
    p->gate->pop_batch = batch_size(p, k);
    if (p->gate->pop_batch > 0) p->command.count *= p->gate->pop_batch;
    k->spare -= p->command.count;
    k->claimed += p->command.count;
    k->offer = k->spare;
    if (k->offer > 0) blocked_key_touch(k);
    kv_list_append(&k->claims, &p->in_claims);
    p->claim_ns = worker_event_now_ns(r->w);
    request_observe(r, &p->observer, claim_done);
    bool narrows = k->want.type != VALUE_STREAM && p->next + 1 < p->command.keys.count && !p->gate->needs_all_keys;
    p->gate->pop_keys = narrows ? p->next + 1 : 0;
    go_on(r);
}

static void probe_run(struct probe *p)
{
    uint32_t count = p->command.keys.count;
    bool has_destination = p->asked > count;
    while (p->next < p->asked && p->next < count && p->asks[p->next].answer == ANSWER_EMPTY) p->next++;
    if (p->next == count && p->gate == NULL && !p->is_checking) {
        p->is_checking = true;
        p->next = 0;
        for (uint32_t i = 0; i < count; i++) ask(&p->asks[i], true);
        return;
    }
    if (p->next == count) {
        if (p->has_changed) go_on(probe_end(p));
        else finish_empty(p);
        return;
    }
    if (p->next == p->asked && !ask_up_to(p, count)) {
        request_fail(probe_end(p), KV_BUSY, "out of memory");
        return;
    }
    struct ask *a = &p->asks[p->next];
    bool needs_destination = has_destination && a->answer == ANSWER_FOUND;
    if (needs_destination && p->asks[count].answer == ANSWER_NONE) return;
    if (needs_destination && p->asks[count].answer == ANSWER_FAILED) a = &p->asks[count];
    enum kv_err err = a->err;
    if (a->answer == ANSWER_NONE) return;
    if (a->answer == ANSWER_FAILED) request_fail(probe_end(p), err, NULL);
    else if (a->answer == ANSWER_REFUSED || p->gate == NULL) go_on(probe_end(p));
    else if (a->key->spare > 0) claim(p, a->key);
    else ask(a, kv_list_is_empty(&a->key->claims));
}

void probes_run(struct blocking *s)
{
    for (struct kv_list *at; (at = kv_list_pop(&s->due_probes)) != NULL;)
        probe_run(container_of(at, struct probe, in_due));
}

void probes_free(struct blocking *s)
{
    kv_list_each(at, &s->probes) free(container_of(at, struct probe, in_probes));
}

/* False: the request needs no probe. XREADGROUP with an id does not wait, and an AP keyspace refuses all pops. */
static bool probe_start(struct request *r)
{
    if (!request_own(r)) return true;
    struct blocking_command command = blocking_command_parse(&r->body);
    if (command.reads_history || keyspaces_is_ap(r->w, r->body.keyspace)) return false;
    bool reads_destination = kv_op_has(r->body.op, KV_CMD_MOVES) && pop_spans_partitions(r); /* (5) */
    struct probe *p = malloc(sizeof *p + (command.keys.count + reads_destination) * sizeof p->asks[0]);
    if (p == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return true;
    }
    *p = (struct probe){.pop = r, .gate = request_client(r)->needs_client ? gate_of(r) : NULL, .command = command};
    request_suspend(r, p, abandon);
    if (!ask_up_to(p, reads_destination ? 2 : 1)) {
        request_fail(probe_end(p), KV_BUSY, "out of memory");
        return true;
    }
    kv_list_append(&r->w->blocking->probes, &p->in_probes);
    if (p->gate != NULL) p->gate->probe = p;
    r->phase = KV_PHASE_READ;
    return true;
}

/* Turns the pop into a transaction that runs it `count` times, and routes that. */
static void route_as_batch(struct request *r, uint32_t count)
{
    struct kv_txn_command commands[BLOCKING_BATCH_MAX];
    assert(count > 1 && count <= BLOCKING_BATCH_MAX);
    for (uint32_t i = 0; i < count; i++)
        commands[i] = (struct kv_txn_command){r->body.op, r->body.args, r->body.arg_count};
    struct kv_txn_body body = {.commands = commands, .command_count = count};
    struct kv_buf encoded = {0};
    kv_txn_encode(&body, &encoded);
    if (encoded.failed) {
        kv_buf_free(&encoded);
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    struct kv_slice args[] = {kv_txn_first_key(&body), kv_buf_slice(&encoded)};
    void *pop_memory = r->memory;
    r->memory = NULL;
    r->body.op = KV_OP_TXN;
    r->body.args = args;
    r->body.arg_count = 2;
    r->body.is_poll = false;
    bool is_owned = request_own(r);
    free(pop_memory);
    kv_buf_free(&encoded);
    if (is_owned) request_reroute(r);
}

bool blocking_probe(struct request *r)
{
    if (!request_is_first_call(r)) return false; /* Only the pops of clients are probed. */
    bool was_probed = r->command->is_probed;
    r->command->is_probed = true;
    if (!r->command->needs_client) {
        if (was_probed || !r->body.expects_empty || !pop_spans_partitions(r)) return false;
        return kv_op_group(r->body.op) == KV_CMD_GROUP_STREAM ? probe_start(r) : empty_poll_start(r);
    }
    if (!was_probed && probe_start(r)) return true;
    if (request_is_orphan(r)) {
        request_fail(r, KV_CLOSED, "the connection is closing");
        return true;
    }
    const struct gate *g = gate_of(r);
    bool is_batch = !kv_op_has(r->body.op, KV_CMD_POPS);
    if (is_batch || (g->pop_keys == 0 && g->pop_batch == 0)) return false;
    if (!request_own(r)) return true;
    if (g->pop_keys > 0) blocking_command_narrow(&r->body, r->memory, g->pop_keys);
    if (g->pop_batch == 0) return false;
    route_as_batch(r, g->pop_batch);
    return true;
}

bool blocking_probe_cancel(struct gate *g)
{
    if (g->probe == NULL || kv_list_is_linked(&g->probe->in_claims)) return false;
    finish_empty(g->probe);
    return true;
}
