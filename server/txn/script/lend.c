#include "server/txn/script/lend.h"

#include "client/wire/resp.h"
#include "server/request/request.h"
#include "server/txn/script/script_impl.h"

static bool find(struct scripts *s, const struct kv_txn_command *command, struct kv_slice *source)
{
    struct script_sha sha;
    return script_sha_parse(command->args[0], &sha) && script_sources_find(&s->sources, &sha, source);
}

bool script_is_at_hand(struct scripts *s, const struct kv_txn_command *command)
{
    if (kv_op_has(command->op, KV_CMD_BY_NAME)) {
        const struct function_store *f = &s->functions;
        if (f->has_failed) return !function_store_lacks(s, command->args[0]);
        return libraries_find_function(&f->libraries, command->args[0]) != NULL;
    }
    return !kv_op_has(command->op, KV_CMD_BY_SHA) || find(s, command, &(struct kv_slice){0});
}

static void keep(struct scripts *s, struct kv_slice source)
{
    struct script_sha sha = script_sha_of(source);
    struct kv_buf error = {0};
    if (!script_sources_find(&s->sources, &sha, &(struct kv_slice){0})) (void)script_load(s, source, &sha, &error);
    kv_buf_free(&error);
}

void script_learn(struct scripts *s, const struct kv_txn_command *command)
{
    if (kv_op_is_script(command->op) && !kv_op_has(command->op, KV_CMD_BY_SHA | KV_CMD_BY_NAME))
        keep(s, command->args[0]);
}

void script_lend(struct scripts *s, const struct kv_txn_command *command, struct kv_buf *sources)
{
    struct kv_slice source;
    if (kv_op_has(command->op, KV_CMD_BY_SHA) && find(s, command, &source)) resp_put_bulk(sources, source);
}

void script_lend_libraries(struct scripts *s, bool with_code, struct kv_buf *sources)
{
    resp_put_integer(sources, (int64_t)s->functions.version);
    if (with_code) resp_put_bulk(sources, s->functions.libraries.encoded);
    else resp_put_null(sources);
}

static bool borrow_libraries(struct scripts *s, uint64_t version, struct kv_slice *sources)
{
    struct resp_value encoded;
    if (resp_next(sources, SIZE_MAX, &encoded) != KV_OK) return false;
    return s->functions.version >= version ||
           (!encoded.is_null && function_store_adopt(s, version, encoded.text) == KV_OK);
}

bool script_borrow(struct scripts *s, struct kv_slice sources)
{
    for (struct resp_value v; sources.size > 0 && resp_next(&sources, SIZE_MAX, &v) == KV_OK;) {
        if (v.type != RESP_INTEGER) keep(s, v.text);
        else if (!borrow_libraries(s, (uint64_t)v.number, &sources)) return false;
    }
    return true;
}

struct kv_slice script_session_messages(const struct script_session *s)
{
    return kv_buf_slice(&s->runner.messages);
}

void script_publish(struct scripts *s, const struct request *request, struct kv_slice messages)
{
    if (messages.size == 0) return;
    struct script_session session;
    script_session_init(&session, s, request->body.keyspace);
    kv_buf_append_slice(&session.runner.messages, messages);
    script_session_publish(&session, request);
    script_session_free(&session);
}
