#include "server/protocol/resp/gate_resp_rights.h"

#include "server/txn/script/script.h"

enum { LOGGED_WORDS_MAX = 3 }; /* the value of CONFIG SET may be a password */

/* Subcommands of administrative commands that client libraries send when they connect, or that concern the
 * connection alone. Libraries also try subcommands of CLIENT that kvd lacks. CLIENT LIST itself leaves out the
 * connections that the user may not see. */
static bool is_for_all_users(const char *command, struct kv_slice subcommand)
{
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
                     resp_list_has("LATEST HISTORY DOCTOR", subcommand);
        d.keyspace = ACCESS_CLUSTER;
        d.right = looks ? RIGHT_READ : RIGHT_ADMIN;
        d.is_about_node = true;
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
    d.is_audited = d.right == RIGHT_ADMIN;
    return d.right == RIGHT_NONE || resp_rights_admit(g, &d, 1, out);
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
