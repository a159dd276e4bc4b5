#ifndef SERVER_CORE_ACL_RULES_H
#define SERVER_CORE_ACL_RULES_H
#include "client/base/arena.h"
#include "client/base/buf.h"
#include "server/core/acl/commands.h"

/* One user's access rules, in the syntax of Redis's ACL SETUSER. rules.c reads and writes them, and check.c applies
 * them. A command is allowed if one selector allows its name, its database, all its keys and all its channels. */

enum { ACL_RULES_BYTES_MAX = 16 << 10, ACL_DATABASES = 16 };
constexpr uint32_t ACL_ALL_DATABASES = UINT32_MAX;
#define ACL_RULES_UNRESTRICTED "~* &* alldbs +@all" /* A user without rules has these. */

struct acl_pattern {
    struct kv_slice text;
    uint32_t literal_size; /* The text has this many bytes before its first wildcard. */
    uint8_t access;        /* A key pattern grants these bits of enum acl_access. */
    bool is_prefix;        /* The only wildcard is a final star. */
};

struct acl_command_rule {
    struct kv_slice name; /* The name is in lower case and has no sign, as in "@read" or "select|1". */
    bool allows;
    /* A rule such as +select|1 allows a command only with one first argument. This field is then that command's index
     * in acl_commands. It is 0 for other rules, and once a later rule about the command overrides this one. */
    uint16_t first_arg_of;
};

struct acl_selector {
    uint64_t allowed[ACL_COMMANDS_MAX / 64]; /* Bit N allows acl_commands[N]. */
    uint32_t databases;                      /* Bit N allows database N. ACL_ALL_DATABASES allows any keyspace. */
    bool has_all_keys, has_all_channels, begins_with_all;
    struct kv_buf keys, channels; /* Both buffers hold arrays of acl_pattern. */
    struct kv_buf commands;       /* The array of acl_command_rule keeps the order in which the rules were given. */
};

struct acl_rules {           /* Zeroed rules allow nothing. */
    struct kv_buf selectors; /* The array of acl_selector begins with the root selector. */
    struct kv_arena texts;
    bool names_databases; /* A selector is limited to some databases, so callers must set acl_call.database. */
};

/* Loops over a kv_buf that holds an array of `type`. */
#define acl_each(type, at, buf)                                                                                        \
    for (type *at = (void *)(buf).data, *at##_end = at == nullptr ? nullptr : (void *)((buf).data + (buf).size);       \
         at != at##_end; at++)

/* Applies one rule about commands, keys, channels or databases, "clearselectors", or a whole selector in parentheses.
 * Returns nullptr, or the reason in Valkey's words. The rules may then be half changed. */
const char *acl_rules_apply(struct acl_rules *r, struct kv_slice rule);
void acl_rules_free(struct acl_rules *r);

/* The stored form has one line for each selector, and is kept in base64. */
void acl_rules_store(const struct acl_rules *r, struct kv_buf *out);
[[nodiscard]] bool acl_rules_load(struct acl_rules *r, const char *stored); /* nullptr loads the unrestricted rules. */

enum acl_part { ACL_PART_COMMANDS, ACL_PART_KEYS, ACL_PART_CHANNELS, ACL_PART_DATABASES, ACL_PART_COUNT };
void acl_selector_describe(const struct acl_selector *s, enum acl_part part, struct kv_buf *out); /* as ACL GETUSER */
void acl_rules_describe(const struct acl_rules *r, struct kv_buf *out);                           /* as ACL LIST */

/* ---- check.c ---- */

struct acl_call {
    const struct acl_command *command; /* The caller has resolved a subcommand with acl_subcommand(). */
    const struct kv_slice *args;       /* The arguments do not include the name of the command. */
    uint32_t arg_count;
    uint32_t database;  /* A keyspace without a number has one of ACL_DATABASES or more. */
    bool skips_command; /* Only the keys and the database are checked. */
    /* The call also needs these bits of enum acl_access on every key that begins with `prefix`. */
    uint8_t prefix_access;
    struct kv_slice prefix;
};

/* If the selectors refuse a call for different reasons, the reason with the highest value is reported. */
enum acl_reason : uint8_t {
    ACL_ALLOWED,
    ACL_DENIED_DATABASE,
    ACL_DENIED_COMMAND,
    ACL_DENIED_KEY,
    ACL_DENIED_PREFIX,
    ACL_DENIED_CHANNEL,
    ACL_DENIED_SORT_BY,
    ACL_DENIED_SORT_GET,
    ACL_DENIED_LOGIN /* ACL LOG records a failed login with this reason. */
};
struct acl_verdict {
    enum acl_reason reason;
    uint32_t position; /* The refused argument has this position, from 1. Position 0 is the command's name. */
};
struct acl_verdict acl_check(const struct acl_rules *r, const struct acl_call *call);
/* Returns the command, key or channel that was refused. */
struct kv_slice acl_object(const struct acl_call *call, struct acl_verdict v);
/* Appends why the call was refused. Only ACL DRYRUN is verbose, and names the key or channel. */
void acl_explain(const char *user, const struct acl_call *call, struct acl_verdict v, bool is_verbose,
                 struct kv_buf *out);
bool acl_has_channel(const struct acl_rules *r, struct kv_slice channel, bool is_pattern);
/* Returns whether a channel pattern other than &* matches the channel. */
bool acl_names_channel(const struct acl_rules *r, struct kv_slice channel);
/* Returns whether a selector allows the command and has a rule with exactly its name, such as +config|set. */
bool acl_allows_by_name(const struct acl_rules *r, const struct acl_command *command);
#endif
