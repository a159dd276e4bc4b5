#include "server/protocol/resp/gate_resp_rights.h"

#include <stdio.h>

#include "client/wire/database.h"
#include "server/protocol/resp/client_list.h"
#include "server/txn/script/script.h"

enum { LOGGED_WORDS_MAX = 3 }; /* the value of CONFIG SET may be a password */

/* Subcommands of administrative commands that client libraries send when they connect, or that concern the
 * connection alone. Libraries also try subcommands of CLIENT that kvd lacks. CLIENT LIST itself leaves out the
 * connections that the user may not see. */
static bool is_for_all_users(const char *command, struct kv_slice subcommand)
{
    if (strcmp(command, "ACL") == 0) return !acl_list_has("DELUSER DRYRUN GETUSER LIST LOG SETUSER USERS", subcommand);
    if (strcmp(command, "CLIENT") == 0) return resp_word(subcommand, "LIST") || !resp_client_reaches_others(subcommand);
    return resp_word(subcommand, "HELP") || (strcmp(command, "CONFIG") == 0 && resp_word(subcommand, "GET"));
}

struct access_demand resp_rights_demand(const struct resp_command *command, uint32_t keyspace,
                                        const struct kv_slice *words, uint32_t count)
{
    struct kv_slice subcommand = count > 1 ? words[1] : kv_str("");
    struct access_demand d = {.words = words, .word_count = count < LOGGED_WORDS_MAX ? count : LOGGED_WORDS_MAX};
    if (command->row.right == KV_CMD_RIGHT_ADMIN && !is_for_all_users(command->name, subcommand)) {
        bool looks = resp_word(subcommand, "LIST") || resp_word(subcommand, "GET") || resp_word(subcommand, "LEN") ||
                     acl_list_has("LATEST HISTORY DOCTOR", subcommand);
        d.keyspace = ACCESS_CLUSTER;
        d.is_about_node = command->run != resp_run_acl;
        d.right = looks && d.is_about_node ? RIGHT_READ : RIGHT_ADMIN;
    } else if (command->row.right == KV_CMD_RIGHT_READ || command->row.right == KV_CMD_RIGHT_WRITE) {
        d.keyspace = keyspace;
        d.right = command->row.right == KV_CMD_RIGHT_WRITE ? RIGHT_WRITE : RIGHT_READ;
    }
    return d;
}

bool resp_rights_admit(struct gate *g, const struct access_demand *demands, uint32_t count, struct kv_buf *out)
{
    struct kv_reply refusal;
    if (g->services->authorize == NULL || g->services->authorize(g, demands, count, &refusal)) return true;
    resp_error_of(g, &refusal, false, out);
    return false;
}

bool resp_rights_allow(struct gate *g, const struct resp_command *command, const struct kv_slice *words, uint32_t count,
                       struct kv_buf *out)
{
    struct access_demand d = resp_rights_demand(command, resp_conn(g)->keyspace, words, count);
    d.is_audited = d.right == RIGHT_ADMIN && d.is_about_node; /* A change of users is audited as a request. */
    if (d.right == RIGHT_ADMIN && resp_rights_adds_events(words, count) && resp_rules(g) != nullptr &&
        access_may_add_events(resp_worker(g), &g->caller))
        return true;
    return d.right == RIGHT_NONE || resp_rights_admit(g, &d, 1, out);
}

bool resp_rights_adds_events(const struct kv_slice *words, uint32_t count)
{
    return count == 4 && resp_word(words[0], "CONFIG") && resp_word(words[1], "SET") &&
           acl_word_is(words[2], NOTIFY_SETTING);
}

uint32_t resp_rules_database(struct gate *g, const char *user, struct resp_selection selection)
{
    return selection.database != 0 ? selection.database : access_database(resp_worker(g), user, selection.keyspace);
}

static void log_denial(struct gate *g, const struct acl_call *call, struct acl_verdict v)
{
    const char *context = resp_conn(g)->in_multi ? "multi" : "toplevel";
    struct access_denial *d =
        access_log_denial(resp_worker(g), g->caller.name, &g->peer, context, v.reason, acl_object(call, v));
    struct kv_buf line = {};
    if (g->ops != &gate_native) resp_client_describe(g, &line);
    if (line.size > 0) (void)snprintf(d->client, sizeof d->client, "%.*s", (int)line.size - 1, (const char *)line.data);
    kv_buf_free(&line);
}

bool resp_rules_allow(struct gate *g, struct acl_call call, struct resp_selection selection, struct kv_buf *out)
{
    const struct acl_rules *rules = resp_rules(g);
    if (rules == nullptr) return true;
    if (call.command->subcommand_count > 0) call.command = acl_subcommand(call.command, call.args, call.arg_count);
    if (rules->names_databases) call.database = resp_rules_database(g, g->caller.name, selection);
    struct acl_verdict v = acl_check(rules, &call);
    if (v.reason == ACL_ALLOWED || out == nullptr) return v.reason == ACL_ALLOWED;
    bool is_sort = v.reason >= ACL_DENIED_SORT_BY;
    if (!is_sort) log_denial(g, &call, v);
    kv_buf_append_text(out, is_sort ? "-ERR " : "-NOPERM ");
    acl_explain(g->caller.name, &call, v, false, out);
    kv_buf_append_text(out, "\r\n");
    return false;
}

bool resp_rules_show_key(struct gate *g, uint32_t keyspace, struct kv_slice key)
{
    struct acl_call call = {&acl_commands[KV_OP_GET], &key, 1, .skips_command = true};
    return resp_rules_allow(g, call, (struct resp_selection){.keyspace = keyspace}, nullptr);
}

bool resp_rules_show_all_keys(struct gate *g)
{
    struct acl_call call = {&acl_commands[KV_OP_GET], .skips_command = true, .prefix_access = ACL_READS};
    return resp_rules_allow(g, call, (struct resp_selection){.database = KV_DATABASE_NONE}, nullptr);
}

bool resp_rights_of_command(const struct kv_slice *words, uint32_t count, struct script_need *out)
{
    struct kv_request q = {.op = kv_op_find(words[0]), .args = words + 1, .arg_count = count - 1};
    if (kv_op_is_redis(q.op)) {
        out->right = access_right_needed(&q, &out->is_on_cluster);
        return true;
    }
    const struct resp_command *command = resp_command_find(words[0]);
    if (command == NULL) return false;
    struct access_demand d = resp_rights_demand(command, KV_KEYSPACE_DEFAULT, words, count);
    *out = (struct script_need){d.right, .is_on_cluster = d.keyspace == ACCESS_CLUSTER};
    return true;
}
