#ifndef SERVER_SCRIPT_H
#define SERVER_SCRIPT_H
#include "server/commands/txn/txn_plan.h"
#include "server/core/access_table.h"
#include "server/core/node.h"
#include "server/txn/script/sources.h"
#include "server/txn/script/watchdog.h"

/* Lua scripts (docs/guide/scripting.md). A script runs at the home of its transaction, perhaps several times,
 * and only its effects are logged: Lua's table order and its limits would differ between replicas. */
struct scripts; /* a worker's interpreter, and the scripts and functions that it knows */

struct script_need { /* of a command */
    enum access_right right;
    bool is_on_cluster; /* and not on the script's keyspace */
};
struct script_host { /* what scripts need of the layers above */
    void (*info)(struct worker *w, uint32_t keyspace, const char *section, struct kv_buf *out);
    bool (*need_of)(const struct kv_slice *words, uint32_t count, struct script_need *out); /* false: no such command */
};
struct scripts *scripts_create(struct worker *w, const struct script_host *host); /* NULL: out of memory */
void scripts_destroy(struct scripts *s);

#define SCRIPT_CRASHED "script crashed the interpreter, and the node that ran it stops; do not send it again"

/* The scripts of one transaction. */
struct script_session {
    struct txn_scripts runner; /* for txn_plan.scripts */
    const uint32_t *miss_count; /* of the current execution, which is repeated unless it is 0; may be NULL */
    const struct kv_slice *audience; /* whom PUBLISH counts (pubsub.h); NULL: this worker's subscribers */
    /* Of its client, on its keyspace and on all. A guest has none, so a script that asks sets `needs_origin`, and its
     * execution must be discarded. */
    enum access_right right, cluster_right;
    bool is_guest, needs_origin;
    /* The rules of its client's user apply to every command, unless `ticket` is 0 (access_ticket()). A guest needs its
     * origin if this node's access table is older than `access_version`. */
    uint64_t ticket, access_version;
    struct env_addr peer; /* ACL LOG shows the client's address. It is set only with a ticket, and not for a guest. */
    /* A script has crashed the interpreter. Refuse its request at once with SCRIPT_CRASHED, whatever the execution
     * returned or missed: it must not run again, here or elsewhere. */
    bool has_crashed;
    uint64_t time_ms;   /* TIME returns this. The caller sets it before each execution. */
    bool has_read_time; /* A script has called TIME in this execution. */
    /* private */
    struct scripts *scripts;
    uint32_t keyspace;
    struct watchdog_budget time; /* of this execution */
    uint64_t earlier_ns;         /* used by those before */
    uint32_t execution_count;    /* that began with time left */
    uint32_t script_count;       /* run in this execution */
};
void script_session_init(struct script_session *s, struct scripts *scripts, uint32_t keyspace);
void script_session_restart(struct script_session *s); /* before each execution */
/* Once the last execution has committed. `request` is that of its client; NULL: it has ended. */
void script_session_publish(struct script_session *s, const struct request *request);
void script_session_free(struct script_session *s);

/* A request to the catalog that a script needs before it runs: to fetch its source, to store it, or to notice a flush
 * or a new library. It cannot fail: a script that was not fetched gets an error, and one that was not stored runs. */
struct script_errand;
typedef void script_answered(struct script_errand *e, const struct kv_reply *reply); /* behind the generation */
struct script_errand {                     /* embed it, zeroed */
    void (*done)(struct script_errand *e); /* may run inside script_errand_start(), or while an entry is applied */
    /* private */
    struct scripts *scripts;
    script_answered *answered;
    struct script_fetch { /* of the libraries, and their state when it was sent */
        script_answered *then;
        uint64_t version, notice_count;
    } fetch;
    uint64_t generation;                            /* when it was sent */
    bool is_outdated;                               /* a flush has overtaken the reply */
    struct script_sha sha;
    struct kv_buf source;
};
bool script_needs_errand(struct scripts *s, const struct kv_txn_command *command); /* of any command */
void script_errand_start(struct script_errand *e, struct scripts *s, const struct kv_txn_command *command);
void script_errand_free(struct script_errand *e);

/* SCRIPT, FUNCTION, and SCRIPTRELAY, by which they reach the other nodes. Finishes the request sooner or later. */
struct request;
void script_command_start(struct scripts *s, struct request *r);
void function_command_start(struct scripts *s, struct request *r);

/* The time of one execution. limit.script_time covers all executions of a transaction. */
uint64_t script_run_limit_ns(const struct worker *w);
#endif
