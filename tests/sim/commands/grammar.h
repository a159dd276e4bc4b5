#ifndef SIM_GRAMMAR_H
#define SIM_GRAMMAR_H
#include "client/base/buf.h"
#include "client/base/op.h"

/* Generates data commands from the argument grammar in grammar_table.c. The simulator, the fuzzer of command execution
 * and the differential test share it. */
enum grammar_family {
    GRAMMAR_STRING,
    GRAMMAR_SET,
    GRAMMAR_HASH,
    GRAMMAR_LIST,
    GRAMMAR_ZSET,
    GRAMMAR_LEX, /* sorted sets whose scores are all equal */
    GRAMMAR_STREAM,
    GRAMMAR_SORT,
    GRAMMAR_HYPERLOGLOG,
    GRAMMAR_GEO,
    GRAMMAR_FAMILY_COUNT,
    GRAMMAR_ANY = GRAMMAR_FAMILY_COUNT, /* in the table: mixed into every family */
    GRAMMAR_GATEWAY                     /* forms that the gateway answers or rewrites; only if `family` is set to it */
};

struct grammar {
    uint64_t random;
    struct kv_slice tape;        /* a fuzzer's input: choices and raw arguments are taken from it while it lasts */
    const struct kv_slice *keys; /* borrowed. SORT's patterns name further keys, which begin with the first */
    uint32_t key_count;
    enum grammar_family family;
    uint32_t family_length;         /* the family changes after so many commands, on average; 0: never */
    uint32_t mistake_percent;       /* of commands that lose, gain or change an argument */
    bool is_repeatable;             /* no command's effect depends on the clock or on the server's random choices */
    bool is_for_valkey;             /* leaves out the commands and options that only Redis 8 has */
    bool (*accepts)(enum kv_op op); /* NULL: all. It must accept some command of each family */
    uint32_t count;                 /* private: commands of this family so far */
};

enum { GRAMMAR_ARGS_MAX = 384 };
struct grammar_command { /* zero it once, and free `bytes` at the end */
    enum kv_op op;
    uint32_t arg_count;
    struct kv_slice args[GRAMMAR_ARGS_MAX]; /* they point into `bytes` */
    struct kv_buf bytes;
};

void grammar_next(struct grammar *g, struct grammar_command *out);
/* The command `op` with arguments of that form, in the syntax of the table. */
void grammar_expand(struct grammar *g, enum kv_op op, const char *form, struct grammar_command *out);
uint32_t grammar_below(struct grammar *g, uint32_t n); /* one choice in [0, n) */
/* Whether the reply depends on the clock or on random choices even if the effect does not. */
bool grammar_reply_varies(enum kv_op op);
/* Appends the command as one line of text, with long arguments shortened. */
void grammar_show(const struct grammar_command *c, struct kv_buf *out);

/* ---- the table ---- */

struct grammar_rule {
    enum kv_op op;
    enum grammar_family family;
    uint32_t weight;
    const char *forms;
    bool is_of_redis_8; /* Valkey 9.1 lacks the command or an option */
};
struct grammar_class {
    const char *name, *words;
    const char *wild_words; /* NULL, or further words that are not repeatable */
};
extern const struct grammar_rule grammar_rules[];    /* ends with KV_OP_NONE */
extern const struct grammar_class grammar_classes[]; /* ends with a NULL name */
#endif
