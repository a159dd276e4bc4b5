#ifndef SERVER_SCRIPT_IMPL_H
#define SERVER_SCRIPT_IMPL_H
#include "server/script/convert.h"
#include "server/script/script.h"
#include "server/script/sources.h"

struct scripts {
    struct worker *w;
    struct script_sources sources;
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
    bool is_read_only, is_compiled;
    int protocol;
    const char *limit; /* that made it halt; NULL: the execution itself has ended */
};

int script_open_redis(lua_State *L); /* api.c: adds the library `redis` */
/* Compiles a script and keeps it. False: an error is appended to `out`. */
bool script_load(struct scripts *s, struct kv_slice source, struct script_sha *sha, struct kv_buf *out);
#endif
