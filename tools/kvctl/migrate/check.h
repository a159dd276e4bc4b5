#ifndef KVCTL_CHECK_H
#define KVCTL_CHECK_H
#include "server/core/access_table.h"
#include "tools/kvctl/migrate/migration.h"

/* `kvctl migrate check`: what a Redis server uses that kvd lacks or does differently, and the plan that sets up the
 * equivalent. The plan has a step for each thing that kvd does not have yet, so it is empty once it has been applied.
 * What kvd has comes from kvd's own tables and parsers. */
enum check_level {
    CHECK_PROBLEM,   /* it would not work */
    CHECK_UNCHECKED, /* the source does not tell */
    CHECK_NOTE,
    CHECK_SETUP /* a step of the plan */
};

enum check_mode {
    CHECK_PRINTS,
    CHECK_APPLIES,  /* It also carries out each step. */
    CHECK_CONFIRMS, /* It follows CHECK_APPLIES, and prints only the steps that are left. */
    CHECK_PREFACE   /* It precedes `migrate`, whose stdout shows the lag, so findings go to stderr. */
};

struct check {
    struct migration *m;
    enum check_mode mode;
    FILE *output;                         /* of the findings */
    struct connection connection;         /* to the shard that is being asked */
    char keyspace[KV_NAME_BYTES_MAX + 1]; /* of database 0, or of --db */
    struct access_table access;           /* kvd's users and master names */
    struct kv *set_aside;                 /* kvctl's handle for a --keyspace that does not exist */
    uint32_t counts[CHECK_SETUP + 1];
    struct kv_buf text; /* of the next finding */
    int code;
};

/* Both return an exit code. The preface leaves the keys to the copy, which checks them anyway, and does not fail
 * because of a finding. */
int migration_check(struct migration *m, bool applies);
int migration_check_preface(struct migration *m);

/* ---- for check_*.c ---- */

/* Prints c->text, followed by the formatted text, as one finding, and empties it. */
void check_report(struct check *c, enum check_level level, const char *topic, const char *format, ...)
    __attribute__((format(printf, 4, 5)));
/* Reports c->text and the formatted text, a command line of kvctl, as a step of the plan. */
void check_step(struct check *c, const char *topic, const char *format, ...) __attribute__((format(printf, 3, 4)));
/* Sends a command, given as words between blanks. False: the topic has been reported as unchecked. */
enum { CHECK_QUESTION_BYTES_MAX = 8192 };
bool check_ask(struct check *c, const char *topic, const char *command, struct kv_slice *reply);
bool check_strip(struct kv_slice *text, const char *prefix); /* false: it has another beginning */
/* Appends a word of a shell command. False: it has bytes that are unsafe to print, and nothing was appended. */
bool check_quote(struct check *c, struct kv_slice word);

void check_budgets(struct check *c);
void check_commands(struct check *c); /* of all shards */
void check_functions(struct check *c);
void check_users(struct check *c);
void check_master_names(struct check *c); /* ends the connection */
#endif
