#ifndef SERVER_CORE_ACL_COMMANDS_H
#define SERVER_CORE_ACL_COMMANDS_H
#include "client/base/op.h"

/* The commands and subcommands that an access rule can name, with their categories and their use of keys. The list is
 * built from the table of operations and from gateway_commands.h before main() runs, and never changes. */

/* clang-format off */
#define ACL_CATEGORIES(X) \
    X(KEYSPACE, "keyspace") X(READ, "read") X(WRITE, "write") X(SET, "set") X(SORTEDSET, "sortedset") X(LIST, "list") \
    X(HASH, "hash") X(STRING, "string") X(BITMAP, "bitmap") X(HYPERLOGLOG, "hyperloglog") X(GEO, "geo") \
    X(STREAM, "stream") X(PUBSUB, "pubsub") X(ADMIN, "admin") X(FAST, "fast") X(SLOW, "slow") X(BLOCKING, "blocking") \
    X(DANGEROUS, "dangerous") X(CONNECTION, "connection") X(TRANSACTION, "transaction") X(SCRIPTING, "scripting")
#define X(name, text) ACL_CATEGORY_##name,
enum acl_category { ACL_CATEGORIES(X) ACL_CATEGORY_COUNT }; /* The order is Redis's. */
#undef X
/* clang-format on */
extern const char *const acl_category_names[ACL_CATEGORY_COUNT];
enum acl_category acl_category_find(struct kv_slice name); /* Returns ACL_CATEGORY_COUNT for an unknown name. */

enum acl_access : uint8_t { ACL_READS = 1, ACL_WRITES = 2 }; /* Any use of a key needs a pattern that matches it. */
enum acl_channels : uint8_t { ACL_NO_CHANNELS, ACL_FIRST_IS_CHANNEL, ACL_ALL_ARE_CHANNELS, ACL_ALL_ARE_PATTERNS };

struct acl_command {
    struct kv_op_info info; /* A subcommand counts as the first argument. */
    uint32_t categories;    /* Bit N stands for the category N. */
    uint16_t parent, first_subcommand, subcommand_count; /* An index into acl_commands is 0 for none. */
    uint8_t access[2];                                   /* The first key needs access[0], and the others access[1]. */
    enum acl_channels channels;
    bool is_exempt;      /* No rule forbids the command itself, as for AUTH. */
    bool has_key_option; /* The access to the key depends on an option, as in SET with GET. */
    const char *key_flags[2];
    char name[32]; /* The name is in lower case, as in "config|set". An unused index has an empty name. */
};

/* An operation stands at its code, and a command of the gateway at ACL_GATEWAY_FIRST plus its position. */
enum { ACL_GATEWAY_FIRST = KV_OP_CODE_MAX + 1, ACL_COMMANDS_MAX = 832 };
extern struct acl_command acl_commands[ACL_COMMANDS_MAX];

/* Finds a Redis command, also one that kvd refuses as unsupported. Returns nullptr if there is none. */
const struct acl_command *acl_command_find(struct kv_slice name);
/* Returns the subcommand that the first argument names, or else `command`. */
const struct acl_command *acl_subcommand(const struct acl_command *command, const struct kv_slice *args,
                                         uint32_t count);
/* Returns what COMMAND GETKEYSANDFLAGS says of key number `index`, such as "RW access update". */
const char *acl_key_flags(const struct acl_command *command, const struct kv_slice *args, uint32_t count,
                          uint32_t index);
uint8_t acl_access_of(const char *key_flags);

bool acl_word_is(struct kv_slice word, const char *text); /* Case does not matter. */
bool acl_list_has(const char *list, struct kv_slice wanted); /* Blanks separate the list, and case does not matter. */
/* Takes the first word off `text`. Returns false if only white space is left. */
bool acl_word_next(struct kv_slice *text, struct kv_slice *word);
#endif
