#include "server/protocol/resp/client_list.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "server/cluster/net/peer.h"
#include "server/core/members.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/resp/gate_resp_database.h"
#include "server/protocol/resp/gate_resp_listener.h"
#include "server/protocol/resp/gate_resp_pubsub.h"
#include "server/request/request.h"

static void address(const struct env_addr *a, char out[80])
{
    bool is_v6 = strchr(a->host, ':') != NULL;
    snprintf(out, 80, is_v6 ? "[%s]:%u" : "%s:%u", a->host, a->port);
}

static const char *flags_of(struct gate *g)
{
    const struct resp_conn *c = resp_conn(g);
    if (g->closing) return "c";
    if (c->blocked != NULL) return "b";
    if (c->subscriber != NULL) return "P";
    if (c->listener != NULL && c->listener->monitor.counts[PUBSUB_COMMANDS] > 0) return "O";
    if (resp_is_tracking(c)) return "t";
    return c->is_readonly ? "r" : "N";
}

void resp_client_describe(struct gate *g, struct kv_buf *out)
{
    const struct resp_conn *c = resp_conn(g);
    uint64_t now = env_now_ns(g->services->env);
    char peer[80], local[80], command[32] = "NULL";
    address(&g->peer, peer);
    address(&g->local, local);
    for (size_t i = 0; c->command != NULL && i < sizeof command - 1; i++) {
        char letter = c->command[i];
        command[i] = letter >= 'A' && letter <= 'Z' ? (char)(letter + ('a' - 'A')) : letter;
        if (letter == '\0') break;
    }
    kv_buf_printf(out,
                  "id=%llu addr=%s laddr=%s name=%s age=%llu idle=%llu flags=%s db=%u sub=%u psub=%u ssub=%u "
                  "multi=-1 qbuf=0 qbuf-free=0 argv-mem=0 obl=0 oll=0 tot-mem=0 "
                  "omem=%zu pending=%u cmd=%s user=%s redir=%lld resp=%u lib-name=%s "
                  "lib-ver=%s\n",
                  (unsigned long long)g->id, peer, local, c->name,
                  (unsigned long long)((now - g->opened_ns) / KV_SECONDS(1)),
                  (unsigned long long)((now > c->active_ns ? now - c->active_ns : 0) / KV_SECONDS(1)), flags_of(g),
                  resp_database_shown(g, resp_selection(c)), resp_pubsub_count(c, PUBSUB_CHANNEL),
                  resp_pubsub_count(c, PUBSUB_PATTERN), resp_pubsub_count(c, PUBSUB_SHARD_CHANNEL),
                  host_queued_bytes(g) + c->held_bytes, g->pending, command, c->user,
                  (long long)resp_tracking_redirect(c), c->protocol, c->lib_name, c->lib_version);
}

/* ---- filters of LIST and KILL ---- */

struct filter {
    struct gate *self;             /* NULL: it is another node's connection */
    bool has_id, skips_self, none; /* none: a filter nothing can match */
    const struct kv_slice *ids;    /* LIST: several */
    uint32_t id_count;
    int64_t id;
    struct kv_slice addr, laddr, user; /* size 0: any */
    struct kv_buf *out;
    int64_t matched;
    bool kills, found_self;
    bool is_by_address; /* the old form of KILL */
    bool has_type, is_pubsub;
    bool is_own_only; /* Only connections that are logged in as the user of `self` match. */
};

static bool filter_matches(const struct filter *f, struct gate *g)
{
    char text[80];
    bool is_listed = f->id_count == 0;
    for (uint32_t i = 0; i < f->id_count && !is_listed; i++) {
        int64_t id;
        is_listed = kv_parse_i64(f->ids[i], &id) && (uint64_t)id == g->id;
    }
    if (!is_listed || f->none || (f->has_id && (uint64_t)f->id != g->id)) return false;
    if (f->skips_self && g == f->self) return false;
    if (f->is_own_only && (g->caller.kind == CALLER_NOBODY || strcmp(g->caller.name, f->self->caller.name) != 0))
        return false;
    if (f->has_type && f->is_pubsub != (resp_conn(g)->subscriber != NULL)) return false;
    address(&g->peer, text);
    if (f->addr.size > 0 && !kv_slice_eq(f->addr, kv_str(text))) return false;
    address(&g->local, text);
    if (f->laddr.size > 0 && !kv_slice_eq(f->laddr, kv_str(text))) return false;
    return f->user.size == 0 || kv_slice_eq(f->user, kv_str(resp_conn(g)->user));
}

static bool filter_visit(void *context, struct gate *g)
{
    struct filter *f = context;
    if (g->closing || !filter_matches(f, g)) return true;
    f->matched++;
    if (!f->kills) resp_client_describe(g, f->out);
    else if (g == f->self) f->found_self = true; /* after its reply */
    else g->services->kill(g->services->node, g);
    return true;
}

/* A connection is normal or a subscriber; the other types are known and match nobody. */
static bool filter_type(struct filter *f, struct kv_slice word, struct kv_buf *out)
{
    f->has_type = true;
    f->is_pubsub = resp_word(word, "PUBSUB");
    if (f->is_pubsub || resp_word(word, "NORMAL")) return true;
    f->none = true;
    if (resp_word(word, "MASTER") || resp_word(word, "REPLICA") || resp_word(word, "SLAVE")) return true;
    int shown = (int)(word.size < 128 ? word.size : 128);
    char text[129];
    snprintf(text, sizeof text, "%.*s", shown, shown == 0 ? "" : (const char *)word.data);
    for (char *c = text; *c != '\0'; c++)
        if (*c == '\r' || *c == '\n') *c = ' ';
    resp_put_error(out, "ERR Unknown client type '%s'", text);
    return false;
}

static bool list_filters(struct filter *f, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    int64_t id;
    if (n == 0) return true;
    if (n == 2 && resp_word(a[0], "TYPE")) return filter_type(f, a[1], out);
    if (n < 2 || !resp_word(a[0], "ID")) {
        resp_put_error(out, "ERR syntax error");
        return false;
    }
    for (uint32_t i = 1; i < n; i++)
        if (!kv_parse_i64(a[i], &id)) {
            resp_put_error(out, "ERR Invalid client ID");
            return false;
        }
    f->ids = a + 1;
    f->id_count = n - 1;
    return true;
}

static bool kill_filters(struct filter *f, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    f->skips_self = true;
    for (uint32_t i = 0; i < n; i += 2) {
        if (i + 1 == n) {
            resp_put_error(out, "ERR syntax error");
            return false;
        }
        struct kv_slice value = a[i + 1];
        if (resp_word(a[i], "ID")) {
            if (!kv_parse_i64(value, &f->id) || f->id < 1) {
                resp_put_error(out, "ERR client-id should be greater than 0");
                return false;
            }
            f->has_id = true;
        } else if (resp_word(a[i], "TYPE")) {
            if (!filter_type(f, value, out)) return false;
        } else if (resp_word(a[i], "ADDR")) {
            f->addr = value;
            f->none = f->none || value.size == 0;
        } else if (resp_word(a[i], "LADDR")) {
            f->laddr = value;
            f->none = f->none || value.size == 0;
        } else if (resp_word(a[i], "USER")) {
            f->user = value;
            f->none = f->none || value.size == 0;
        } else if (resp_word(a[i], "SKIPME") && (resp_word(value, "YES") || resp_word(value, "NO"))) {
            f->skips_self = resp_word(value, "YES");
        } else {
            resp_put_error(out, "ERR syntax error");
            return false;
        }
    }
    return true;
}

/* False: `out` has the error. */
static bool filter_parse(struct filter *f, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    f->kills = resp_word(a[0], "KILL");
    f->is_by_address = f->kills && n == 2;
    if (!f->is_by_address) return f->kills ? kill_filters(f, a + 1, n - 1, out) : list_filters(f, a + 1, n - 1, out);
    f->addr = a[1];
    f->none = a[1].size == 0;
    return true;
}

static void put_reply(const struct filter *f, struct kv_buf *out)
{
    if (!f->kills) {
        resp_put_verbatim(out, f->out);
    } else if (!f->is_by_address) {
        resp_put_integer(out, f->matched);
    } else if (f->matched > 0) {
        resp_put_status(out, "OK");
    } else {
        resp_put_error(out, "ERR No such client");
    }
}

/* ---- the other nodes ---- */

enum { ANSWER_MS = 1000 }; /* by then the link to a node that has failed is down */

/* Its answer is the number of matches, then their lines as one string. */
void resp_clients_relay_start(struct request *r)
{
    struct kv_buf lines = {.size_max = r->w->config->output_max}, value = {0};
    struct filter f = {.out = &lines};
    if (r->body.hops == 0 || r->body.arg_count < 3 ||
        !filter_parse(&f, r->body.args + 2, r->body.arg_count - 2, &value)) {
        request_fail(r, KV_DENIED, "only a node relays CLIENT");
    } else {
        host_each(r->w->host, gate_resp.name, filter_visit, &f);
        resp_put_integer(&value, f.matched);
        resp_put_bulk(&value, kv_buf_slice(&lines));
        if (lines.failed || value.failed) request_fail(r, KV_TOO_BIG, REQUEST_REPLY_TOO_BIG);
        else request_finish(r, &(struct kv_reply){.value = kv_buf_slice(&value), .node = r->w->node_id});
    }
    kv_buf_free(&lines);
    kv_buf_free(&value);
}

struct survey { /* counts as one pending request of its connection, which keeps that alive */
    struct worker_job job;
    struct filter filter; /* only its sums are valid */
    struct kv_buf lines;
    uint64_t slot;
    uint32_t open;
    uint32_t omitted; /* a node that is within reach, but did not do it; 0: none */
    enum kv_err why;
};

static void survey_discard(struct worker_job *job)
{
    struct survey *s = container_of(job, struct survey, job);
    kv_buf_free(&s->lines);
    free(s);
}

static void put_outcome(const struct survey *s, struct kv_buf *out)
{
    const struct filter *f = &s->filter;
    bool has_found_all =
        f->id_count > 0 ? f->matched == f->id_count : f->matched > 0 && (f->has_id || f->is_by_address);
    if (s->omitted == 0 || has_found_all) {
        put_reply(f, out);
        return;
    }
    resp_put_error(out, "ERR node %u did not %s its clients: %s; next: ask each cluster port", s->omitted,
                   f->kills ? "kill" : "list", kv_err_text(s->why));
}

static void survey_step(struct survey *s)
{
    struct gate *g = s->filter.self;
    if (--s->open > 0) return;
    if (host_answered(g)) {
        struct kv_buf reply = {0};
        put_outcome(s, &reply);
        if (!reply.failed) resp_slot_answer(g, s->slot, kv_buf_slice(&reply));
        g->closing = g->closing || reply.failed;
        kv_buf_free(&reply);
    }
    worker_job_end(&s->job);
    survey_discard(&s->job);
}

static void note_omitted(struct survey *s, uint32_t node, enum kv_err why)
{
    const struct peers *peers = host_worker(s->filter.self)->peers;
    if (!peer_is_heard(peers, node) || peer_is_stopping(peers, node)) return;
    s->omitted = node;
    s->why = why;
}

static void node_answered(struct request *r, const struct kv_reply *reply)
{
    struct survey *s = r->owner;
    struct kv_slice value = reply->value;
    struct resp_value matched, lines;
    if (reply->err == KV_OK && resp_next(&value, 0, &matched) == KV_OK &&
        resp_next(&value, SIZE_MAX, &lines) == KV_OK) {
        s->filter.matched += matched.number;
        kv_buf_append_slice(&s->lines, lines.text);
    } else {
        note_omitted(s, (uint32_t)r->owner_id, reply->err);
    }
    survey_step(s);
}

/* The question is never sent again, so it keeps no arguments. */
static void ask_node(struct worker *w, struct survey *s, uint32_t node, const struct kv_slice *args, uint32_t count)
{
    struct request *r = request_make(w);
    if (r == NULL) {
        note_omitted(s, node, KV_BUSY);
        return;
    }
    r->body =
        (struct kv_request){.op = KV_OP_KVRELAY, .args = args, .arg_count = count, .keyspace = KV_KEYSPACE_DEFAULT};
    r->partition = UINT32_MAX;
    request_set_timeout(r, peers_allow_distance(w, KV_MS(ANSWER_MS)));
    r->done = node_answered;
    r->owner = s;
    r->owner_id = node;
    s->open++;
    if (peer_forward(w->peers, node, r) == KV_OK) r->body.arg_count = 0;
    else request_fail(r, KV_UNAVAILABLE, NULL);
}

static enum resp_ran survey_start(struct gate *g, const struct filter *f, const struct kv_slice *a, uint32_t n)
{
    struct worker *w = host_worker(g);
    struct survey *s = calloc(1, sizeof *s);
    struct kv_slice *args = malloc((n + 2) * sizeof *args);
    if (s == NULL || args == NULL || resp_slot_open(resp_conn(g), false, &s->slot) != KV_OK) {
        free(s);
        free(args);
        return RESP_WAITS;
    }
    s->job.discard = survey_discard;
    worker_job_begin(w, &s->job);
    s->filter = *f;
    s->filter.out = &s->lines;
    s->open = 1;
    g->pending++;
    host_each(w->host, gate_resp.name, filter_visit, &s->filter);
    g->closing = g->closing || s->filter.found_self;
    args[0] = kv_str(RESP_FORM_CLIENTS);
    args[1] = kv_str(""); /* KVRELAY has at least three arguments */
    memcpy(args + 2, a, n * sizeof *args);
    const struct nodes_entry *node;
    for (uint32_t i = 0; (node = nodes_at(w, i)) != NULL; i++)
        if (peer_connected(w->peers, node->id)) ask_node(w, s, node->id, args, n + 2);
    free(args);
    survey_step(s);
    return RESP_LATER;
}

enum resp_ran resp_clients_run(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    const struct resp_conn *c = resp_conn(g);
    const struct worker *w = resp_worker(g);
    struct kv_buf lines = {0};
    struct filter f = {.self = g, .out = &lines};
    if (!filter_parse(&f, a, n, out)) return RESP_RAN;
    f.is_own_only = !f.kills && w != NULL && !access_allows_on_node(w, &g->caller, RIGHT_READ);
    if (w != NULL && !f.is_own_only && !c->is_face && !c->in_exec && peer_connected_count(w->peers) > 0)
        return c->head != c->tail ? RESP_WAITS : survey_start(g, &f, a, n); /* one at a time, for its memory */
    g->services->connections(g->services->node, gate_resp.name, filter_visit, &f);
    g->closing = g->closing || f.found_self;
    put_reply(&f, out);
    kv_buf_free(&lines);
    return RESP_RAN;
}
