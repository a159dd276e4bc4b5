#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/commands/exec_impl.h"
#include "server/core/members.h"
#include "server/net/peer.h"
#include "server/request/request.h"
#include "server/script/script_impl.h"

/* SCRIPT. LOAD and FLUSH are relayed to the other nodes, so that a client may load a script through one connection and
 * run it through another. A node that misses a LOAD answers NOSCRIPT, upon which clients load the script again. */
enum { RELAY_MS = 500 };

struct relay {
    struct worker_job job;
    struct request *request; /* NULL: answered */
    uint32_t open;
    struct kv_buf value;
};

static void put_help(struct kv_buf *out)
{
    static const char *const lines[] = {"SCRIPT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
                                        "EXISTS <sha1> [<sha1> ...]",
                                        "    Tell which of these scripts this node knows.",
                                        "FLUSH [ASYNC|SYNC]",
                                        "    Make all nodes forget their scripts.",
                                        "KILL",
                                        "    Always NOTBUSY: a script ends by itself at its time limit.",
                                        "LOAD <script>",
                                        "    Make all nodes keep a script, without running it."};
    resp_put_array(out, sizeof lines / sizeof lines[0]);
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) resp_put_status(out, lines[i]);
}

static void put_existence(struct scripts *s, const struct kv_slice *names, uint32_t count, struct kv_buf *out)
{
    struct script_sha sha;
    struct kv_slice source;
    resp_put_array(out, count);
    for (uint32_t i = 0; i < count; i++)
        resp_put_integer(out, script_sha_parse(names[i], &sha) && script_sources_find(&s->sources, &sha, &source));
}

/* True: it changed what this node knows. */
static bool run_here(struct scripts *s, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    struct script_sha sha;
    if (exec_word(a[0], "LOAD") && n == 2) {
        if (!script_load(s, a[1], &sha, out)) return false;
        resp_put_bulk(out, kv_str(sha.text));
        return true;
    }
    if (exec_word(a[0], "FLUSH") && (n == 1 || (n == 2 && (exec_word(a[1], "SYNC") || exec_word(a[1], "ASYNC"))))) {
        script_sources_clear(&s->sources);
        resp_put_status(out, "OK");
        return true;
    }
    if (exec_word(a[0], "FLUSH")) resp_put_error(out, "ERR SCRIPT FLUSH only support SYNC|ASYNC option");
    else if (exec_word(a[0], "EXISTS") && n > 1) put_existence(s, a + 1, n - 1, out);
    else if (exec_word(a[0], "KILL") && n == 1) resp_put_error(out, "NOTBUSY No scripts in execution right now.");
    else if (exec_word(a[0], "HELP") && n == 1) put_help(out);
    else
        resp_put_error(out, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try SCRIPT HELP.",
                       (int)(a[0].size < 128 ? a[0].size : 128), a[0].size == 0 ? "" : (const char *)a[0].data);
    return false;
}

static void discard(struct worker_job *job)
{
    struct relay *relay = container_of(job, struct relay, job);
    kv_buf_free(&relay->value);
    free(relay);
}

static void abandon(struct request *r)
{
    ((struct relay *)r->children)->request = NULL;
}

static void release(struct relay *relay)
{
    if (--relay->open > 0) return;
    struct request *r = relay->request;
    if (r != NULL && relay->value.failed) request_fail(r, KV_BUSY, "out of memory");
    else if (r != NULL)
        request_finish(r, &(struct kv_reply){.value = kv_buf_slice(&relay->value), .node = r->w->node_id});
    worker_job_end(&relay->job);
    discard(&relay->job);
}

static void relayed(struct request *r, const struct kv_reply *reply)
{
    (void)reply;
    release(r->owner);
}

static void relay_to(struct relay *relay, uint32_t node)
{
    const struct request *parent = relay->request;
    struct worker *w = parent->w;
    struct request *r = request_make(w);
    if (r == NULL) return;
    r->body =
        (struct kv_request){.op = KV_OP_SCRIPTRELAY, .args = parent->body.args, .arg_count = parent->body.arg_count};
    r->partition = UINT32_MAX;
    r->deadline_ns = env_now_ns(w->env) + KV_MS(RELAY_MS);
    r->done = relayed;
    r->owner = relay;
    relay->open++;
    if (request_own(r) && peer_forward(w->peers, node, r) != KV_OK) request_fail(r, KV_UNAVAILABLE, NULL);
}

void script_command_start(struct scripts *s, struct request *r)
{
    struct relay *relay = calloc(1, sizeof *relay);
    if (relay == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    *relay = (struct relay){.job.discard = discard, .request = r, .open = 1};
    worker_job_begin(r->w, &relay->job);
    r->state = REQUEST_FANNED;
    r->children = relay;
    r->abandon = abandon;
    r->deadline_ns += KV_MS(RELAY_MS);
    bool is_relayed = kv_op_route(r->body.op) == KV_CMD_ROUTE_NODE; /* for this node alone */
    if (run_here(s, r->body.args, r->body.arg_count, &relay->value) && !is_relayed) {
        const struct nodes_entry *n;
        for (uint32_t i = 0; (n = nodes_at(r->w, i)) != NULL; i++)
            if (n->id != r->w->node_id && peer_connected(r->w->peers, n->id)) relay_to(relay, n->id);
    }
    release(relay);
}
