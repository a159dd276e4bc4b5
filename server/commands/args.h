#ifndef SERVER_COMMANDS_ARGS_H
#define SERVER_COMMANDS_ARGS_H
#include "client/wire/message.h"

/* Argument parsers of the commands that both CP and AP keyspaces run.
 * (1) A parser is a pure function. It reads no state and writes no reply.
 * (2) `a` and `n` are the arguments from the key on. The caller has checked their number against the command's arity.
 * (3) It returns true and fills `out`, whose slices point into the arguments; or it returns false and fills `error`.
 * (4) CP apply stores error texts in dedup records. The texts and the order of the checks are replicated behaviour:
 *     changing either needs a new feature level. */

#define ARGS_SYNTAX_TEXT   "syntax error"
#define ARGS_INTEGER_TEXT  "value is not an integer or out of range"
#define ARGS_OVERFLOW_TEXT "increment or decrement would overflow"
#define ARGS_SIZE_FORMAT   "string exceeds maximum allowed size of %u bytes (limit.value)"

struct args_error { /* always KV_BAD_ARGUMENT */
    char text[160]; /* without "ERR "; may quote an argument */
};

/* How a command writes a time, named after the options of SET. */
enum args_time { ARGS_EX, ARGS_PX, ARGS_EXAT, ARGS_PXAT };

static inline bool args_time_is_relative(enum args_time form)
{
    return form == ARGS_EX || form == ARGS_PX;
}

/* The reply of TTL, PTTL, EXPIRETIME or PEXPIRETIME for a key that exists. `expire_ms` 0: it has no deadline. */
int64_t args_time_reply(enum args_time form, uint64_t expire_ms, uint64_t now_ms);

/* The conditions of SET and DELEX on the old value, named after their options. */
enum args_comparison { ARGS_IFEQ, ARGS_IFNE, ARGS_IFDEQ, ARGS_IFDNE };
bool args_find_comparison(struct kv_slice option, enum args_comparison *out); /* false: it is none of them */

struct args_set {
    struct kv_slice value;
    uint64_t expire_ms; /* 0: none */
    const struct kv_slice *compared; /* a value or a digest; NULL: none. Also set if a later argument is refused */
    enum args_comparison comparison;
    bool if_absent, if_present, returns_old, keeps_deadline;
};
bool args_parse_set(const struct kv_slice *a, uint32_t n, uint64_t now_ms, struct args_set *out,
                    struct args_error *error);
/* The pairs begin at a[1]; `out` has the options. */
bool args_parse_msetex(const struct kv_slice *a, uint32_t n, uint64_t now_ms, uint32_t *pair_count,
                       struct args_set *out, struct args_error *error);
/* SETEX (ARGS_EX) and PSETEX (ARGS_PX). */
bool args_parse_setex(const struct kv_slice *a, enum args_time form, uint64_t now_ms, struct args_set *out,
                      struct args_error *error);
/* KVPUT, and the key, value and deadline of KVRESOLVE. A lifetime, "+MS", counts from `now_ms`. */
#define ARGS_NO_LIFETIME UINT64_MAX /* as `now_ms`: only a deadline is valid */
bool args_parse_put(const struct kv_slice *a, uint32_t n, uint64_t now_ms, struct args_set *out,
                    struct args_error *error);

/* Redis reads the time of a GETEX only if the key exists, so that is a second step. */
struct args_getex {
    bool persists;
    const struct kv_slice *time; /* NULL: none */
    enum args_time form;
};
bool args_parse_getex(const struct kv_slice *a, uint32_t n, struct args_getex *out, struct args_error *error);
bool args_getex_deadline(const struct args_getex *getex, uint64_t now_ms, uint64_t *out, struct args_error *error);

/* EXPIRE, PEXPIRE, EXPIREAT and PEXPIREAT. */
enum { ARGS_IF_NONE = 1, ARGS_IF_SOME = 2, ARGS_IF_LATER = 4, ARGS_IF_EARLIER = 8 }; /* NX XX GT LT */
struct args_expire {
    int64_t deadline_ms; /* may be past, zero or negative */
    unsigned conditions;
};
/* A lifetime counts from `start_ms`, which may be after `now_ms`. One of zero or less has ended all the same. */
bool args_parse_expire(const struct kv_slice *a, uint32_t n, enum args_time form, uint64_t now_ms, uint64_t start_ms,
                       struct args_expire *out, struct args_error *error);

bool args_parse_conditions(const struct kv_slice *a, uint32_t n, unsigned *out, struct args_error *error); /* alone */
bool args_conditions_hold(unsigned conditions, uint64_t old_ms, int64_t new_ms); /* `old_ms` 0: there is none */

/* The time of a command on hash fields, which may be zero but not negative. `start_ms` as above. */
bool args_field_deadline(const char *command, struct kv_slice text, enum args_time form, uint64_t now_ms,
                         uint64_t start_ms, uint64_t *out, struct args_error *error);
struct args_hsetex {
    bool if_absent, if_present, if_fields_absent, if_fields_present, keeps_deadlines;
    const struct kv_slice *time; /* NULL: none */
    enum args_time form;
};
/* `n` ends before the word FIELDS. */
bool args_parse_hsetex(const struct kv_slice *a, uint32_t n, struct args_hsetex *out, struct args_error *error);

/* What INCR, INCRBY and KVINCR add, and what DECR and DECRBY add. */
bool args_parse_increment(const struct kv_slice *a, uint32_t n, int64_t *out, struct args_error *error);
bool args_parse_decrement(const struct kv_slice *a, uint32_t n, int64_t *out, struct args_error *error);

/* INCREX. Its numbers stay text, since their kind is known only after the last option. NULL: not given. */
struct args_increx {
    const struct kv_slice *increment, *lower_bound, *upper_bound, *time;
    enum args_time form;
    bool is_float, saturates, persists, spares_deadline;
};
bool args_parse_increx(const struct kv_slice *a, uint32_t n, struct args_increx *out, struct args_error *error);
bool args_increx_deadline(const struct args_increx *increx, uint64_t now_ms, uint64_t *out, struct args_error *error);

/* KVDEL and KVCAS. A version is "epoch:index" as receipts show it; "0:0" is that of an absent key. */
struct args_expected {
    bool has_version;
    struct kv_version version;
    struct kv_slice value; /* KVCAS without a version: the old value */
};
bool args_parse_delete(const struct kv_slice *a, uint32_t n, struct args_expected *out, struct args_error *error);
bool args_parse_cas(const struct kv_slice *a, struct args_expected *out, struct args_error *error);
#endif
