#ifndef SERVER_EXEC_IMPL_H
#define SERVER_EXEC_IMPL_H
#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/commands/args.h"
#include "server/commands/exec.h"
#include "server/commands/types/exec_blocking.h"

/* What the exec_*.c files share. A command is a function that loads keys, replies and
 * records changes; it returns early whenever a helper says false or NULL, because then
 * the refusal or failure is already recorded in `x`:
 *
 *     struct exec_entry e;
 *     if (!exec_load(x, a[0], &e)) return;
 *
 * A command refuses bad syntax before its first exec_load() unless Redis does so after:
 * exec_check() is the same function, stopped at that point. */
typedef void exec_command(struct exec *x, const struct kv_slice *a, uint32_t n);

struct exec_entry { /* a key and what the state has under it */
    struct kv_key key;
    struct value value; /* legal if `live` */
    bool live;          /* there and not expired */
    bool stored;        /* there, perhaps expired */
    bool is_placeholder; /* not there, but watched: `value` has a version */
};

/* Counts bytes read towards command_read_bytes, which bounds the time of a command. False: refused. */
bool exec_charge(struct exec *x, uint64_t bytes);
/* These return whether the allowance (exec.h) covers so many bytes, and otherwise end the command. */
bool exec_allows(struct exec *x, uint64_t bytes);
bool exec_may_hold(struct exec *x, uint64_t more_bytes); /* It adds what the command holds already. */
static inline bool exec_can_go_on_in_chunks(const struct exec *x)
{
    return x->is_divisible && (x->may_reserve || x->is_bare);
}
/* Counts a row that stays valid until the command ends, for which the store may hold a decompressed copy. */
bool exec_keep(struct exec *x, size_t row_bytes);
/* Matches a client's pattern, and counts the steps towards glob_steps. False also if the command is refused. */
bool exec_matches(struct exec *x, struct kv_slice pattern, struct kv_slice text);
enum { EXEC_GLOB_STEPS_PER_WORK = 32 };
/* False: refused (key too long), failed, or only probing. A long string comes as its head, so commands on strings
 * use types/string_access.h. */
bool exec_load(struct exec *x, struct kv_slice user_key, struct exec_entry *e);
/* The same for a command that does not use the payload. */
bool exec_load_header(struct exec *x, struct kv_slice user_key, struct exec_entry *e);
/* The encoded key alone, for commands that write without reading. */
bool exec_key(struct exec *x, struct kv_slice user_key, struct kv_key *out);

struct kv_slice exec_user_key(const struct exec *x, struct kv_slice encoded); /* of a key that this run has encoded */

/* A value whose text looks like an integer but is none to Redis: INCRBYFLOAT made it. */
enum { EXEC_FLAG_TEXT = 2 };

/* Records a change. A row is built in place: exec_put_begin() returns room for `size`
 * bytes of payload (NULL: stop), legal until exec_put_end() writes its header. If the key
 * held a collection, these functions delete its elements. */
bool exec_put(struct exec *x, const struct kv_key *key, struct kv_slice payload, uint8_t flags,
              uint64_t expire_ms);
uint8_t *exec_put_begin(struct exec *x, const struct kv_key *key, size_t size);
void exec_put_end(struct exec *x, const struct kv_key *key, uint8_t flags, uint64_t expire_ms);
bool exec_delete(struct exec *x, const struct kv_key *key);
/* The same for the key's own row alone, of any type. The version in `v` is ignored. */
bool exec_put_row(struct exec *x, const struct kv_key *key, const struct value *v);
bool exec_delete_row(struct exec *x, const struct kv_key *key);
void exec_delete_elements(struct exec *x, const struct kv_key *key);
/* Adds a PUT or DELETE of any class and returns room for its value. NULL: stop. */
uint8_t *exec_add_change(struct exec *x, enum store_op_kind kind, enum store_class class, struct kv_slice key,
                         size_t size);
static inline uint64_t exec_expire_of(const struct exec_entry *e)
{
    return e->live ? value_own_expire_ms(&e->value) : 0;
}

/* Replies with a Redis error and drops every change. Always returns false. */
bool exec_refuse(struct exec *x, enum kv_err why, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Likewise of an operation of partition 0's, which reports the error code too. */
bool exec_deny(struct exec *x, enum kv_err why, const char *format, ...) __attribute__((format(printf, 3, 4)));
bool exec_refuse_args(struct exec *x, const struct args_error *error);
bool exec_refuse_syntax(struct exec *x);
bool exec_refuse_integer(struct exec *x);
bool exec_refuse_size(struct exec *x);
bool exec_refuse_type(struct exec *x);
bool exec_refuse_missing(struct exec *x); /* an element that the head promises */
bool exec_refuse_arity(struct exec *x, const char *command);
/* Whether the command goes on: it was not refused, nothing failed, and the reply has room. */
static inline bool exec_is_running(const struct exec *x)
{
    return x->refused == KV_OK && x->failed == KV_OK && !x->reply->failed;
}
/* KV* operations report what went wrong as an error code as well. */
void exec_outcome(struct exec *x, enum kv_err err);

bool exec_integer(struct exec *x, struct kv_slice text, int64_t *out); /* refuses if it does not parse */
bool exec_word(struct kv_slice text, const char *upper);               /* case-insensitive equality */
/* The time for replies: writes know only their stamp, reads the wall clock too. */
static inline uint64_t exec_now(const struct exec *x)
{
    return x->wall_ms > x->clock_ms ? x->wall_ms : x->clock_ms;
}
/* A read outside the log: only this replica runs it, so others need not be able to repeat its result. */
static inline bool exec_is_unlogged(const struct exec *x)
{
    return x->wall_ms != 0;
}
/* Such a read, or a command of a batch, of which only the effects are logged. */
static inline bool exec_runs_here_alone(const struct exec *x)
{
    return exec_is_unlogged(x) || x->reaches_all_keys;
}

void exec_reply_value(struct exec *x, const struct exec_entry *e); /* bulk, or null if not live */
static inline void exec_reply_ok(struct exec *x)
{
    kv_buf_append(x->reply, "+OK\r\n", 5);
}

/* The function column of the table of operations. A row without its function does not link. */
#define X(name, code, kind, amin, amax, first, last, step, function, ...) exec_command exec_##function;
KV_OP_TABLE(X)
#undef X
#endif
