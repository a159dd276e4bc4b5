#include "server/protocol/resp/gate_resp_detached.h"

#include <stdio.h>

#include "server/protocol/resp/gate_resp.h"
#include "server/protocol/resp/gate_resp_rights.h"
#include "server/protocol/resp/gate_resp_subcommand.h"

/* The command runs on a stand-in for a Redis connection, which lives only for the call. So it must answer at once,
 * as inside EXEC, submit nothing, and leave nothing on the connection. */

static bool is_any(struct kv_slice word, const char *const *names)
{
    while (*names != NULL && !resp_word(word, *names)) names++;
    return *names != NULL;
}

static bool is_detachable(const struct kv_slice *words, uint32_t count)
{
    static const char *const whole[] = {"ACL",  "BGSAVE",  "COMMAND", "INFO", "LASTSAVE",
                                        "ROLE", "SLOWLOG", "TIME",    NULL};
    static const char *const with_help[] = {"CLIENT", "MEMORY", "PUBSUB", NULL};
    static const char *const of_other_clients[] = {"KILL", "LIST", "UNBLOCK", NULL};
    static const char *const reading_keys[] = {"COUNTKEYSINSLOT", "GETKEYSINSLOT", NULL};
    if (resp_word(words[0], "ACL") && count > 1 && acl_list_has("SETUSER DELUSER", words[1])) return false;
    if (is_any(words[0], whole)) return true;
    if (count < 2) return false;
    if (is_any(words[0], with_help) && resp_word(words[1], "HELP")) return true;
    if (resp_word(words[0], "CLIENT")) return is_any(words[1], of_other_clients);
    if (resp_word(words[0], "CLUSTER")) return !is_any(words[1], reading_keys);
    if (!resp_word(words[0], "CONFIG")) return false;
    for (uint32_t i = 2; resp_word(words[1], "SET") && i < count; i += 2)
        if (resp_word(words[i], "NOTIFY-KEYSPACE-EVENTS")) return false; /* it waits for the cluster */
    return true;
}

static void stand_in_run(const struct gate *g, const struct resp_command *command, const struct kv_request *request,
                         struct kv_buf *value)
{
    struct resp_conn conn = {.protocol = 3, .keyspace = KV_KEYSPACE_DEFAULT, .is_authenticated = true, .in_exec = true};
    struct gate stand_in = *g;
    stand_in.state = &conn;
    (void)snprintf(conn.user, sizeof conn.user, "%s", g->caller.name);
    struct acl_call call = {resp_acl_command(command), request->args + 1, .arg_count = request->arg_count - 1};
    if (!resp_rules_allow(&stand_in, call, resp_selection(&conn), value)) return;
    enum resp_ran ran = command->run(&stand_in, request->args + 1, request->arg_count - 1, value);
    assert(ran != RESP_LATER); /* its reply would come to a connection that is gone */
    (void)KV_EXPECT(value, ran == RESP_RAN);
}

/* False: it is no such command. */
static bool command_run(struct gate *g, const struct kv_request *request, struct kv_buf *value, struct kv_reply *reply)
{
    const struct kv_slice *words = request->args;
    uint32_t count = request->arg_count;
    if (count == 0) return false;
    const struct resp_command *command = resp_command_find(words[0]);
    if (command == NULL) {
        enum kv_op op = kv_op_find(words[0]);
        return count == 2 && kv_op_has(op, KV_CMD_SUBCOMMANDS) && resp_subcommand_answer(op, words[1], value);
    }
    if (!is_detachable(words, count)) return false;
    int64_t arity = (int64_t)count - 1;
    if (arity < command->arity_min || (command->arity_max >= 0 && arity > command->arity_max)) {
        resp_bad_arity(value, command->name, NULL);
        return true;
    }
    struct access_demand demand = resp_rights_demand(command, KV_KEYSPACE_DEFAULT, words, count);
    demand.is_audited = demand.right == RIGHT_ADMIN;
    struct kv_reply refusal;
    if (demand.right == RIGHT_NONE || g->services->authorize(g, &demand, 1, &refusal))
        stand_in_run(g, command, request, value);
    else *reply = refusal;
    return true;
}

void resp_detached_run(struct gate *g, const struct kv_request *request, struct kv_buf *value, struct kv_reply *reply)
{
    *reply = (struct kv_reply){.applied = KV_APPLIED_YES};
    struct kv_buf answer = {0};
    if (!command_run(g, request, &answer, reply))
        *reply =
            (struct kv_reply){.err = KV_BAD_ARGUMENT, .detail = kv_str("only the Redis port answers this command")};
    resp_put_bulk(value, kv_buf_slice(&answer)); /* libkv would interpret it otherwise */
    if (answer.failed || value->failed)
        *reply = (struct kv_reply){.err = answer.has_bug ? KV_INTERNAL : KV_NO_MEMORY, .applied = KV_APPLIED_MAYBE};
    if (reply->err == KV_OK) reply->value = kv_buf_slice(value);
    reply->id = request->id;
    kv_buf_free(&answer);
}
