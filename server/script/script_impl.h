#ifndef SERVER_SCRIPT_IMPL_H
#define SERVER_SCRIPT_IMPL_H
#include "server/script/convert.h"
#include "server/script/script.h"
#include "server/script/sources.h"

struct scripts {
    struct worker *w;
    struct script_sources sources;
    uint64_t generation;        /* of the catalog's scripts, as last heard */
    uint64_t check_ns, rest_ns; /* when to ask for it again; no script of an EVAL is stored before then */
    uint64_t unsure_ns;         /* until then, a script that is missing here may just not have been fetched */
    struct sandbox sandbox;
    bool has_sandbox;
    struct kv_buf args, reply; /* of the command that a script calls; of the script */
};

/* One run of one script: the sandbox's context. */
struct script_run {
    struct scripts *scripts;
    struct script_session *session; /* NULL: it is only compiled */
    struct txn_execution *execution;
    const struct kv_txn_command *eval;
    struct script_sha sha;
    struct kv_slice source;
    bool is_read_only, allows_oom, is_compiled;
    int protocol;
    const char *limit; /* that made it halt; NULL: the execution itself has ended */
};

int script_open_redis(lua_State *L); /* api.c: adds the library `redis` */
/* Compiles a script and keeps it. False: an error is appended to `out`. */
bool script_load(struct scripts *s, struct kv_slice source, struct script_sha *sha, struct kv_buf *out);

/* store.c. `is_optional`: it waits only briefly. e->answered() may run inside the call. */
void script_store_ask(struct script_errand *e, const struct kv_txn_command *command, bool is_optional);
void script_store_keep(struct script_errand *e, struct kv_slice source); /* the catalog has it under e->sha */
void script_store_learn(struct scripts *s, uint64_t generation);
bool script_store_is_due(const struct scripts *s); /* the generation is to be checked before the cache is trusted */
#endif
