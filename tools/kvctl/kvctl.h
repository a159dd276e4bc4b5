#ifndef KVCTL_H
#define KVCTL_H
#include <stdio.h>

#include "client/base/buf.h"
#include "client/base/key.h"
#include "client/kv.h"
#include "tools/kvctl/args.h"
#include "tools/kvctl/target.h"

/* What every command of kvctl shares. Data goes to stdout, everything else to stderr. */
enum kvctl_exit {
    EXIT_OK = 0,
    EXIT_INTERNAL = 1,
    EXIT_USAGE = 2,
    EXIT_NOT_FOUND = 3,
    EXIT_CONDITION = 4,
    EXIT_AUTH = 5,
    EXIT_NO_QUORUM = 6,
    EXIT_TIMEOUT = 7,
    EXIT_THROTTLED = 8
};
enum kvctl_format { FORMAT_TABLE,
                    FORMAT_JSON,
                    FORMAT_RAW };

struct kvctl {
    struct kv *kv; /* NULL until a command needs it */
    struct target target;
    enum kvctl_format format;
    enum kv_level level;
    uint32_t bounded_ms;
    uint32_t timeout_ms;
    char keyspace[KV_NAME_BYTES_MAX + 1]; /* "": default */
    bool timeout_given, quiet;
    bool progress;       /* stderr is a terminal and nobody asked for quiet */
    const char *command; /* for error lines */
    bool is_terminal;    /* stdout */
    struct redis_multi *multi; /* NULL: not at the prompt */

    /* Set by quorum_open(): */
    uint8_t read_quorum, write_quorum;
    uint32_t via;
    bool receipt;
};

struct command {
    const char *name;     /* one or two words */
    const char *operands; /* for people */
    const char *summary;
    const char *options; /* names of its own options, blank-separated */
    const char *example;
    uint32_t words_min, words_max; /* behind the name */
    int (*run)(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
    bool online; /* asks a cluster */
};
#define GLOBAL_OPTIONS "cluster addr key server-key keyspace timeout output level quiet help"
/* The table of commands.c, ended by a NULL name. */
extern const struct command commands[];
/* args_parse(), with the rule for a Redis command if the first word names one. */
bool command_parse(struct args *a, int argc, const char *const *argv, char why[ARGS_WHY_BYTES]);
/* NULL: none. A Redis command that is not spelled as one of kvctl's gives the row `redis`, and no name words. */
const struct command *command_find(const struct args *a, uint32_t *name_words);
bool command_is_in(const struct command *c, const char *group); /* as "node list" is in "node" */
/* Runs one parsed line: checks options and words, prints help. Returns the exit code. */
int command_run(struct kvctl *k, const struct args *a);
/* Takes the options of the whole program; false: said why. */
bool command_globals(struct kvctl *k, const struct args *a);
void command_help(const struct command *c, FILE *out);
void commands_help(FILE *out);
bool group_help(const char *group, FILE *out); /* false: there is no such group */

/* Opens the connection once. An exit code other than EXIT_OK has been explained on stderr. */
int kvctl_open(struct kvctl *k);
/* A short timeout for one node, with time for a new connection to the farthest one reached so far. Once it is open. */
uint32_t kvctl_allow_distance(const struct kvctl *k, uint32_t near_ms);
void kvctl_close(struct kvctl *k);
uint64_t kvctl_now_ms(void); /* monotonic */
/* One line on stderr: "kvctl: COMMAND: ..". */
void kvctl_say(const struct kvctl *k, const char *format, ...) __attribute__((format(printf, 2, 3)));
int kvctl_usage(const struct kvctl *k, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Flush stdout, the second after writing `text` to it. They explain a failure and return an exit code. */
int kvctl_flush(const struct kvctl *k);
int kvctl_print(const struct kvctl *k, const struct kv_buf *text);
int kvctl_file_exit(int error); /* for an errno: a path that cannot be used is bad usage, a full disk is not */
/* Explains a failed result and returns its exit code. */
int kvctl_fail(const struct kvctl *k, const struct kv_result *r);
int kvctl_fail_at(const struct kvctl *k, const char *place, const struct kv_result *r); /* "FILE:LINE: " first */
int kvctl_exit(enum kv_err err, enum kv_applied applied);

void kvctl_quote(struct kv_buf *out, struct kv_slice word); /* as a shell and the prompt read it */
/* A word as bytes: "-" reads stdin whole, into `buf`. False: said why on stderr. */
bool kvctl_value(const struct kvctl *k, const char *word, struct kv_buf *buf, struct kv_slice *out);

int put_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int get_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int del_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int cas_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int incr_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int scan_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int txn_file_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int txn_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int saga_run_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int saga_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int saga_show_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int saga_retry_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int repair_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int import_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int export_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int migrate_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int migrate_check_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int migrate_verify_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int migrate_finish_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int keyspace_create_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int keyspace_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int keyspace_show_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int keyspace_drop_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int keyspace_split_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int keyspace_merge_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int explain_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int partition_move_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int partition_give_up_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int partition_lead_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int keyspace_alter_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int job_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int job_show_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int job_set_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int job_wait_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int fault_partition_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int fault_delay_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int fault_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int fault_clear_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int clock_reset_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int hot_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int status_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int doctor_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int ready_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int node_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int node_show_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int node_add_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int node_token_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int node_state_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int node_shrink_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int node_replace_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int node_may_stop_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int node_restart_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int node_compact_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int upgrade_status_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int upgrade_finalize_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int log_level_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int user_add_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int user_apply_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int user_alter_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int user_right_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int user_remove_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int user_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int sentinel_set_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int sentinel_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int sentinel_clear_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int limit_set_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int limit_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int limit_remove_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int passwd_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int completion_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int history_check_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int version_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int use_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int repl_run(struct kvctl *k);
#endif
