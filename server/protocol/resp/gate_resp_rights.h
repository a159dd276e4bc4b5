#ifndef SERVER_GATE_RESP_RIGHTS_H
#define SERVER_GATE_RESP_RIGHTS_H
#include "server/protocol/resp/gate_resp_database.h"

/* Rights and rate limits of the commands that the Redis gateway answers itself. */

/* What the command needs if it runs in that keyspace; RIGHT_NONE: nothing. `words` begin with its name, and are
 * borrowed by the result. */
struct access_demand resp_rights_demand(const struct resp_command *command, uint32_t keyspace,
                                        const struct kv_slice *words, uint32_t count);
/* access_admit(). False: the error is appended to `out`. */
bool resp_rights_admit(struct gate *g, const struct access_demand *demands, uint32_t count, struct kv_buf *out);
/* Just before the command runs, in the selected keyspace. It counts against no rate limit here, since it may have to
 * wait and try again: the request that it submits does, or its EXEC. False: the error is appended to `out`. */
bool resp_rights_allow(struct gate *g, const struct resp_command *command, const struct kv_slice *words, uint32_t count,
                       struct kv_buf *out);
/* Returns whether the command is CONFIG SET of notify-keyspace-events alone, which a rule can allow without `admin`. */
bool resp_rights_adds_events(const struct kv_slice *words, uint32_t count);

/* Returns the rules of the connection's user, or nullptr. */
static inline const struct acl_rules *resp_rules(struct gate *g)
{
    return resp_worker(g) == nullptr ? nullptr : access_rules(resp_worker(g), &g->caller);
}
static inline const struct acl_command *resp_acl_command(const struct resp_command *command)
{
    return &acl_commands[ACL_GATEWAY_FIRST + (command - resp_commands)];
}
uint32_t resp_rules_database(struct gate *g, const char *user, struct resp_selection selection);
/* Checks a command against the user's rules, after filling in the subcommand and the database of `call`. If `out` is
 * given, a denial is logged, and its error is appended. */
bool resp_rules_allow(struct gate *g, struct acl_call call, struct resp_selection selection, struct kv_buf *out);
/* These return whether the rules let the user read that key, or all keys of all keyspaces, by whichever command. */
bool resp_rules_show_key(struct gate *g, uint32_t keyspace, struct kv_slice key);
bool resp_rules_show_all_keys(struct gate *g);

struct script_need;
bool resp_rights_of_command(const struct kv_slice *words, uint32_t count, struct script_need *out); /* script_host */
#endif
