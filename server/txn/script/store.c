#include "client/wire/resp.h"
#include "server/cluster/net/peer.h"
#include "server/commands/catalog/exec_scripts.h"
#include "server/request/request.h"
#include "server/txn/script/script_impl.h"

/* A node's sources are a cache of the catalog's (commands/catalog/exec_scripts.h). Every reply of the catalog
 * carries its generation, and a new one empties the cache. A node that has missed the relay of a SCRIPT
 * FLUSH thus notices it at its next check. A script that is cached runs whether or not the catalog answers. */
enum {
    OPTIONAL_MS = 500,       /* how long a script waits for a request that it can do without */
    EVAL_BYTES_MAX = 1 << 20 /* a longer source is stored only by SCRIPT LOAD */
};
static_assert((int)SCRIPT_SHA_BYTES == (int)EXEC_SCRIPTS_SHA_BYTES, "the catalog names scripts as nodes do");

enum errand_kind {
    ERRAND_NONE,
    ERRAND_CHECK,
    ERRAND_FETCH,
    ERRAND_STORE,
    ERRAND_CHECK_LIBRARIES,
    ERRAND_FETCH_LIBRARIES
};

void script_store_learn(struct scripts *s, uint64_t generation)
{
    if (generation != s->generation) script_sources_clear(&s->sources);
    s->generation = generation;
}

bool script_store_is_due(const struct scripts *s)
{
    return worker_event_now_ns(s->w) >= s->check_ns;
}

/* ---- requests to the catalog ---- */

static void answered(struct request *r, const struct kv_reply *answer)
{
    struct script_errand *e = r->owner;
    struct scripts *s = e->scripts;
    struct kv_reply reply = *answer;
    struct resp_value array, generation = {0};
    uint64_t now_ns = worker_event_now_ns(s->w);
    if (reply.err == KV_OK && (resp_next(&reply.value, SIZE_MAX, &array) != KV_OK || array.type != RESP_ARRAY ||
                               resp_next(&reply.value, 0, &generation) != KV_OK))
        reply = (struct kv_reply){.err = KV_MALFORMED};
    if (reply.err == KV_OK) {
        e->is_outdated = s->generation != e->generation && (uint64_t)generation.number < s->generation;
        if (!e->is_outdated) script_store_learn(s, (uint64_t)generation.number);
        s->check_ns = now_ns + KV_MS(SCRIPT_CHECK_MS);
        s->rest_ns = s->unsure_ns = 0;
    } else {
        s->check_ns = s->rest_ns = s->unsure_ns = now_ns + KV_MS(SCRIPT_REST_MS);
    }
    e->answered(e, &reply);
}

void script_store_ask(struct script_errand *e, const struct kv_txn_command *command, bool is_optional)
{
    struct scripts *s = e->scripts;
    struct request *r = request_make(s->w);
    if (r == NULL) {
        s->unsure_ns = worker_event_now_ns(s->w) + KV_MS(SCRIPT_REST_MS);
        e->answered(e, &(struct kv_reply){.err = KV_BUSY, .detail = kv_str("the node is over limit.queue")});
        return;
    }
    e->generation = s->generation;
    s->check_ns = worker_event_now_ns(s->w) + KV_MS(SCRIPT_CHECK_MS);
    r->body = (struct kv_request){.op = command->op, .args = command->args, .arg_count = command->arg_count};
    r->body.deadline_ms = is_optional ? (uint32_t)(peers_allow_distance(s->w, KV_MS(OPTIONAL_MS)) / KV_MS(1)) : 0;
    r->internal = true;
    r->done = answered;
    r->owner = e;
    request_start(r);
}

/* ---- before a transaction ---- */

static enum errand_kind errand_for(struct scripts *s, const struct kv_txn_command *eval, struct script_sha *sha,
                                   struct kv_slice *source)
{
    if (!kv_op_is_script(eval->op)) return ERRAND_NONE;
    if (kv_op_has(eval->op, KV_CMD_BY_NAME)) {
        if (function_store_lacks(s, eval->args[0])) return ERRAND_FETCH_LIBRARIES;
        return worker_event_now_ns(s->w) >= s->functions.check_ns ? ERRAND_CHECK_LIBRARIES : ERRAND_NONE;
    }
    bool is_by_sha = kv_op_has(eval->op, KV_CMD_BY_SHA);
    *source = eval->args[0];
    if (is_by_sha && !script_sha_parse(eval->args[0], sha)) return ERRAND_NONE;
    if (is_by_sha && !script_sources_find(&s->sources, sha, source)) return ERRAND_FETCH;
    if (is_by_sha && script_store_is_due(s)) return ERRAND_CHECK;
    if (kv_op_writes(eval->op) && source->size <= EVAL_BYTES_MAX && worker_event_now_ns(s->w) >= s->rest_ns) {
        if (!is_by_sha) *sha = script_sources_sha_of(&s->sources, *source);
        if (!script_sources_is_stored(&s->sources, sha)) return ERRAND_STORE;
    }
    return script_store_is_due(s) ? ERRAND_CHECK : ERRAND_NONE;
}

bool script_needs_errand(struct scripts *s, const struct kv_txn_command *command)
{
    struct script_sha sha;
    struct kv_slice source;
    return errand_for(s, command, &sha, &source) != ERRAND_NONE;
}

void script_store_keep(struct script_errand *e, struct kv_slice source)
{
    struct script_sources *sources = &e->scripts->sources;
    if (!e->is_outdated && script_sources_add(sources, &e->sha, source)) script_sources_set_stored(sources, &e->sha);
}

static void checked(struct script_errand *e, const struct kv_reply *reply)
{
    (void)reply;
    e->done(e);
}

static void fetched(struct script_errand *e, const struct kv_reply *reply)
{
    struct kv_slice rest = reply->value;
    struct resp_value source;
    if (reply->err == KV_OK && resp_next(&rest, SIZE_MAX, &source) == KV_OK && source.type == RESP_BULK &&
        !source.is_null)
        script_store_keep(e, source.text);
    e->done(e);
}

static void stored(struct script_errand *e, const struct kv_reply *reply)
{
    if (reply->err == KV_OK) script_store_keep(e, kv_buf_slice(&e->source));
    e->done(e);
}

/* A source that does not compile is not stored; running it reports why. */
static void store(struct script_errand *e, struct kv_slice source)
{
    struct kv_buf error = {0};
    kv_buf_clear(&e->source);
    kv_buf_append_slice(&e->source, source); /* the cache may drop its own copy meanwhile */
    bool compiles = !e->source.failed && script_load(e->scripts, kv_buf_slice(&e->source), &e->sha, &error);
    kv_buf_free(&error);
    struct kv_slice args[] = {kv_str(e->sha.text), kv_str(EXEC_SCRIPTS_EVAL), kv_buf_slice(&e->source)};
    e->answered = stored;
    if (compiles) script_store_ask(e, &(struct kv_txn_command){KV_OP_SCRIPTSTORE, args, 3}, true);
    else e->done(e);
}

void script_errand_start(struct script_errand *e, struct scripts *s, const struct kv_txn_command *command)
{
    struct kv_slice source;
    e->scripts = s;
    enum errand_kind kind = errand_for(s, command, &e->sha, &source);
    struct kv_slice check = kv_str(EXEC_SCRIPTS_EXISTS);
    struct kv_slice fetch[] = {kv_str(EXEC_SCRIPTS_SOURCE), kv_slice(e->sha.text, SCRIPT_SHA_BYTES)};
    switch (kind) {
    case ERRAND_NONE: e->done(e); break;
    case ERRAND_CHECK:
        e->answered = checked;
        script_store_ask(e, &(struct kv_txn_command){KV_OP_SCRIPTFETCH, &check, 1}, true);
        break;
    case ERRAND_FETCH:
        e->answered = fetched;
        script_store_ask(e, &(struct kv_txn_command){KV_OP_SCRIPTFETCH, fetch, 2}, false);
        break;
    case ERRAND_STORE: store(e, source); break;
    case ERRAND_CHECK_LIBRARIES: function_store_fetch(e, checked, true); break;
    case ERRAND_FETCH_LIBRARIES: function_store_fetch(e, checked, false); break;
    }
}

void script_errand_free(struct script_errand *e)
{
    kv_buf_free(&e->source);
}
