#ifndef SERVER_SCRIPT_IMPL_H
#define SERVER_SCRIPT_IMPL_H
#include "server/txn/script/convert.h"
#include "server/txn/script/library.h"
#include "server/txn/script/script.h"
#include "server/txn/script/sources.h"

enum {
    SCRIPT_CHECK_MS = 1000, /* how often a node asks the catalog whether its caches still hold */
    SCRIPT_REST_MS = 5000   /* no optional request is sent after one has failed */
};
#define SCRIPT_WRONG_ARITY  "ERR Wrong number of args calling Redis command from script"
#define SCRIPT_READ_ONLY    "ERR Write commands are not allowed from read-only scripts."
#define SCRIPT_SPACES       " \t\r"

struct function_store {
    struct libraries libraries;
    uint64_t version;
    uint64_t notice_count, heeded_count; /* of changes that were announced; of those, before a fetch that succeeded */
    uint64_t check_ns;
    bool is_loaded, has_failed; /* the last fetch has */
};

struct scripts {
    struct worker *w;
    const struct script_host *host;
    struct function_store functions;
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
    bool is_library, is_registering;         /* the source is one; its top level is running */
    const struct library_function *function; /* to be called; NULL: the library's functions are only listed, */
    struct kv_buf *registered;               /* here */
    uint32_t registered_count;
    const char *limit; /* that made it halt; NULL: the execution itself has ended */
};

int script_open_redis(lua_State *L); /* api.c: adds the library `redis` */
/* Whether the script's client has that right, on all keyspaces or on the script's. */
bool script_client_has(struct script_run *r, bool is_on_cluster, enum access_right right);
/* keyless.c: runs any command that is no operation for scripts. False: the script must halt. */
bool script_run_keyless(struct script_run *r, const struct kv_slice *words, uint32_t count, struct kv_buf *reply);

/* eval.c. Appends the reply. KV_TOO_BIG: that names a limit. KV_CLOSED: the execution has ended, and there is none. */
enum kv_err script_run_source(struct script_run *r, uint64_t seed, struct watchdog_budget *time, struct kv_buf *out);
struct watchdog_budget script_time_from_now(const struct scripts *s);
/* Takes the text up to the first of the delimiters off `rest`, and that delimiter too. */
struct kv_slice script_take_word(struct kv_slice *rest, const char *delimiters);
struct kv_slice script_unquote(struct kv_slice word);
bool script_refuse(struct kv_buf *out, const char *why, struct kv_slice word); /* appends an error; always false */
/* Compiles a script and keeps it. False: an error is appended to `out`. */
bool script_load(struct scripts *s, struct kv_slice source, struct script_sha *sha, struct kv_buf *out);

/* store.c. `is_optional`: it waits only briefly. e->answered() may run inside the call. */
void script_store_ask(struct script_errand *e, const struct kv_txn_command *command, bool is_optional);
void script_store_keep(struct script_errand *e, struct kv_slice source); /* the catalog has it under e->sha */
void script_store_learn(struct scripts *s, uint64_t generation);
bool script_store_is_due(const struct scripts *s); /* the generation is to be checked before the cache is trusted */

/* function.c */
int function_register(lua_State *L);
/* Calls the chunk on top, and pushes r->function's callback, if any. False: it has pushed an error's text instead. */
bool function_run_top_level(lua_State *L, struct script_run *r);
/* Appends the encoding of a library to `library`. False: an error is appended to `out` instead. */
bool function_inspect(struct scripts *s, struct kv_slice code, struct watchdog_budget *time, struct kv_buf *library,
                      struct kv_buf *out);

/* function_store.c */
void function_store_fetch(struct script_errand *e, script_answered *then, bool is_optional);
void function_store_notice(struct scripts *s, uint64_t version); /* the catalog has that version now */
enum kv_err function_store_adopt(struct scripts *s, uint64_t version, struct kv_slice encoded);
bool function_store_lacks(const struct scripts *s, struct kv_slice name); /* a call must wait for a fetch */
/* Valid until the next fetch or adoption. NULL: an error is appended to `out`. */
const struct library_function *function_store_find(const struct scripts *s, struct kv_slice name, struct kv_buf *out);
#endif
