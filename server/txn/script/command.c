#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/cluster/net/peer.h"
#include "server/commands/catalog/exec_scripts.h"
#include "server/commands/exec_command.h"
#include "server/core/members.h"
#include "server/request/request.h"
#include "server/txn/script/call.h"

/* SCRIPT. LOAD, FLUSH and EXISTS go to the catalog (store.c), and a flush is relayed to the caches of the other nodes
 * as FLUSHED with the new generation. */
enum { RELAY_MS = 500 };

static void put_help(struct kv_buf *out)
{
    static const char *const lines[] = {"SCRIPT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
                                        "EXISTS <sha1> [<sha1> ...]",
                                        "    Tell which of these scripts are known.",
                                        "FLUSH [ASYNC|SYNC]",
                                        "    Make all nodes forget their scripts.",
                                        "KILL",
                                        "    Always NOTBUSY: a script ends by itself at its time limit.",
                                        "LOAD <script>",
                                        "    Make all nodes keep a script, without running it."};
    resp_put_array(out, sizeof lines / sizeof lines[0]);
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) resp_put_status(out, lines[i]);
}

/* ---- the call ---- */

static void discard(struct worker_job *job)
{
    struct script_call *c = container_of(job, struct script_call, job);
    script_errand_free(&c->errand);
    libraries_free(&c->change.added);
    kv_buf_free(&c->value);
    free(c);
}

static void abandon(struct request *r, void *holder)
{
    struct script_call *c = holder;
    c->request = NULL;
    if (c->may_change) request_doubt(r);
}

void script_call_release(struct script_call *c)
{
    if (--c->open > 0) return;
    struct request *r = c->request;
    if (r != NULL) request_resume(r, c);
    if (r != NULL && c->value.failed) request_fail(r, KV_BUSY, "out of memory");
    else if (r != NULL) request_finish(r, &(struct kv_reply){.value = kv_buf_slice(&c->value), .node = r->w->node_id});
    worker_job_end(&c->job);
    discard(&c->job);
}

void script_call_fail(struct script_call *c, const struct kv_reply *failure)
{
    struct request *r = c->request;
    struct kv_reply reply = *failure;
    c->request = NULL;
    if (r == NULL) return;
    request_resume(r, c);
    request_finish(r, &reply);
}

static void relayed(struct request *r, const struct kv_reply *reply)
{
    (void)reply;
    script_call_release(r->owner);
}

void script_call_relay(struct script_call *c, const struct kv_slice *args, uint32_t count)
{
    struct worker *w = c->errand.scripts->w;
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        struct request *r = n->id != w->node_id && peer_connected(w->peers, n->id) ? request_make(w) : NULL;
        if (r == NULL) continue;
        r->body = (struct kv_request){.op = KV_OP_SCRIPTRELAY, .args = args, .arg_count = count};
        r->partition = UINT32_MAX;
        request_set_timeout(r, peers_allow_distance(w, KV_MS(RELAY_MS)));
        r->done = relayed;
        r->owner = c;
        c->open++;
        if (request_own(r) && peer_forward(w->peers, n->id, r) != KV_OK) request_fail(r, KV_UNAVAILABLE, NULL);
    }
}

static bool is_relayed(const struct script_call *c)
{
    return kv_op_route(c->request->body.op) == KV_CMD_ROUTE_NODE;
}

/* ---- LOAD ---- */

static void loaded(struct script_errand *e, const struct kv_reply *reply)
{
    struct script_call *c = container_of(e, struct script_call, errand);
    if (reply->err != KV_OK) script_call_fail(c, reply);
    else if (c->request != NULL) script_store_keep(e, c->request->body.args[1]);
    script_call_release(c);
}

static void run_load(struct script_call *c, const struct kv_slice *a)
{
    if (!script_load(c->errand.scripts, a[1], &c->errand.sha, &c->value)) return;
    resp_put_bulk(&c->value, kv_str(c->errand.sha.text));
    struct kv_slice args[] = {kv_str(c->errand.sha.text), kv_str(EXEC_SCRIPTS_LOAD), a[1]};
    c->errand.answered = loaded;
    c->may_change = true;
    c->open++;
    script_store_ask(&c->errand, &(struct kv_txn_command){KV_OP_SCRIPTSTORE, args, 3}, false);
}

/* ---- FLUSH ---- */

static void flushed(struct script_errand *e, const struct kv_reply *reply)
{
    struct script_call *c = container_of(e, struct script_call, errand);
    char digits[21];
    struct kv_slice args[] = {kv_str("FLUSHED"),
                              {(void *)digits, kv_format_i64((int64_t)e->scripts->generation, digits)}};
    if (reply->err == KV_OK) script_call_relay(c, args, 2);
    else script_call_fail(c, reply);
    script_call_release(c);
}

static void run_flush(struct script_call *c)
{
    resp_put_status(&c->value, "OK");
    struct kv_slice row = kv_str(EXEC_ROW_SCRIPTS);
    c->errand.answered = flushed;
    c->may_change = true;
    c->open++;
    script_store_ask(&c->errand, &(struct kv_txn_command){KV_OP_SCRIPTCLEAR, &row, 1}, false);
}

static void take_generation(struct script_call *c, struct kv_slice text)
{
    struct scripts *s = c->errand.scripts;
    uint64_t generation;
    if (kv_parse_u64(text, &generation) && generation > s->generation) script_store_learn(s, generation);
    resp_put_status(&c->value, "OK");
}

static void take_version(struct script_call *c, struct kv_slice text)
{
    uint64_t version;
    if (kv_parse_u64(text, &version)) function_store_notice(c->errand.scripts, version);
    resp_put_status(&c->value, "OK");
}

/* ---- EXISTS ---- */

/* `stored` has the catalog's answer for each name, or is empty. Returns how many are unknown. */
static uint32_t put_existence(struct script_call *c, struct kv_slice stored)
{
    const struct kv_request *q = &c->request->body;
    uint32_t unknown = 0;
    kv_buf_clear(&c->value);
    resp_put_array(&c->value, q->arg_count - 1);
    for (uint32_t i = 1; i < q->arg_count; i++) {
        struct script_sha sha;
        struct kv_slice source;
        struct resp_value v;
        bool is_known = resp_next(&stored, 0, &v) == KV_OK && v.number != 0;
        if (!is_known && script_sha_parse(q->args[i], &sha))
            is_known = script_sources_find(&c->errand.scripts->sources, &sha, &source);
        resp_put_integer(&c->value, is_known);
        unknown += !is_known;
    }
    return unknown;
}

/* Without the catalog, only what is all in the cache has a sure answer. */
static void looked_up(struct script_errand *e, const struct kv_reply *reply)
{
    struct script_call *c = container_of(e, struct script_call, errand);
    bool is_answered = reply->err == KV_OK;
    if (c->request != NULL && put_existence(c, is_answered ? reply->value : kv_str("")) > 0 && !is_answered)
        script_call_fail(c, reply);
    script_call_release(c);
}

static void run_exists(struct script_call *c, const struct kv_slice *a, uint32_t n)
{
    if (n - 1 > EXEC_SCRIPTS_ASKED_MAX) {
        resp_put_error(&c->value, "ERR SCRIPT EXISTS takes at most %d scripts", EXEC_SCRIPTS_ASKED_MAX);
        return;
    }
    bool is_cached = put_existence(c, kv_str("")) == 0;
    if (is_cached && !script_store_is_due(c->errand.scripts)) return;
    struct kv_slice *args = calloc(n, sizeof *args);
    struct script_sha *shas = calloc(n, sizeof *shas);
    if (args != NULL && shas != NULL) {
        args[0] = kv_str(EXEC_SCRIPTS_EXISTS);
        for (uint32_t i = 1; i < n; i++)
            args[i] = kv_slice(shas[i].text, script_sha_parse(a[i], &shas[i]) ? SCRIPT_SHA_BYTES : 0);
        c->errand.answered = looked_up;
        c->open++;
        script_store_ask(&c->errand, &(struct kv_txn_command){KV_OP_SCRIPTFETCH, args, n}, is_cached);
    } else {
        c->value.failed = true;
    }
    free(shas);
    free(args);
}

/* ---- SCRIPT ---- */

static void run(struct script_call *c, const struct kv_slice *a, uint32_t n)
{
    struct kv_buf *out = &c->value;
    bool has_mode = n == 2 && (exec_word(a[1], "SYNC") || exec_word(a[1], "ASYNC"));
    if (exec_word(a[0], "LOAD") && n == 2) run_load(c, a);
    else if (exec_word(a[0], "FLUSH") && (n == 1 || has_mode)) run_flush(c);
    else if (exec_word(a[0], "FLUSH")) resp_put_error(out, "ERR SCRIPT FLUSH only support SYNC|ASYNC option");
    else if (exec_word(a[0], "FLUSHED") && n == 2 && is_relayed(c)) take_generation(c, a[1]);
    else if (exec_word(a[0], SCRIPT_RELAY_FUNCTIONS) && n == 2 && is_relayed(c)) take_version(c, a[1]);
    else if (exec_word(a[0], "EXISTS") && n > 1) run_exists(c, a, n);
    else if (exec_word(a[0], "KILL") && n == 1) resp_put_error(out, "NOTBUSY No scripts in execution right now.");
    else if (exec_word(a[0], "HELP") && n == 1) put_help(out);
    else
        resp_put_error(out, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try SCRIPT HELP.",
                       (int)(a[0].size < 128 ? a[0].size : 128), a[0].size == 0 ? "" : (const char *)a[0].data);
}

static void start(struct scripts *s, struct request *r, script_subcommand *subcommand)
{
    if (!request_own(r)) return;
    struct script_call *c = calloc(1, sizeof *c);
    if (c == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    *c = (struct script_call){.job.discard = discard, .errand.scripts = s, .request = r, .open = 1};
    worker_job_begin(r->w, &c->job);
    request_suspend(r, c, abandon);
    request_set_timeout(r, request_timeout_ns(r) + 2 * peers_allow_distance(r->w, KV_MS(RELAY_MS)));
    subcommand(c, r->body.args, r->body.arg_count);
    script_call_release(c);
}

void script_command_start(struct scripts *s, struct request *r)
{
    start(s, r, run);
}

void function_command_start(struct scripts *s, struct request *r)
{
    start(s, r, function_command_run);
}
