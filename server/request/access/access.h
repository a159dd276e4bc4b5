#ifndef SERVER_ACCESS_ACCESS_H
#define SERVER_ACCESS_ACCESS_H
#include "client/base/key.h"
#include "client/env/env.h"
#include "client/wire/channel.h"
#include "server/core/access_table.h"
#include "server/core/acl/rules.h"
#include "server/core/users.h"

/* Who may do what, and how often. A client's command is admitted when it runs, on the node that it arrives at: a
 * request by access_start(), and what a gateway runs itself by access_admit(). What nodes forward or ask themselves is
 * trusted.
 *
 *   caller.c   who a key or a name is, and its rights       replica.c  this node's copy of the table
 *   needs.c    the right that each operation needs          publish.c  the node's own files, for the others
 *   admit.c    the check                                    limits.c   rate limits
 *   audit.c    the audit log                                sagas.c    rights in the steps of a saga
 *   view.c     what a user sees of other keyspaces          owners.c   whose idempotency key a request has
 *   trust.c    how long a cut-off node trusts its copy      revocation.c  which nodes have heard that rights ended
 *   rules.c    Redis's rules, for requests of any protocol  denials.c  ACL LOG
 *   set_user.c ACL SETUSER and ACL DELUSER */
struct access_state;
struct kv_job;
struct kv_reply;
struct kv_saga_step;
struct request;
struct limit;
struct worker;

enum { ACCESS_CLUSTER = KV_KEYSPACE_SYSTEM }; /* as a keyspace: all of them, and the cluster itself */
enum { ACCESS_LIMITS_PER_REQUEST = 4 };       /* of the user or of all, on the keyspace or on all */

enum caller_kind {
    CALLER_NOBODY,    /* not authenticated: everything is refused */
    CALLER_NODE,      /* a node, or one that asks to join: its gate decides what it may ask */
    CALLER_ANONYMOUS, /* a Redis or HTTP client, while no password is required */
    CALLER_PASSWORD,  /* or a client certificate */
    CALLER_KEY,
    CALLER_SAGA /* the user who started a saga, when one of its steps is due */
};

/* What a connection has proved. Rights are looked up again after each change, so it may be kept for any time. */
struct access_caller {
    enum caller_kind kind;
    /* Set while submitting a further request of a command that the rate limits have counted. access_start() checks
     * only the rights of that request, and clears this. */
    bool is_counted;
    /* A gateway sets `is_judged` when it has checked the next request against the user's rules. access_start() then
     * skips that check, and clears the flag. The Redis gateway checks every command, and sets `is_always_judged`. */
    bool is_judged, is_always_judged;
    uint64_t rules_serial; /* `rules` is valid while this is access_serial(). */
    const struct acl_rules *rules;
    /* The last lookup. */
    uint32_t keyspace;
    uint64_t serial; /* 0: none yet */
    enum access_right right;
    uint32_t limit_count;
    struct limit *limits[ACCESS_LIMITS_PER_REQUEST];

    char name[KV_NAME_BYTES_MAX + 1]; /* of a key: its user, or "key:" and its first digits */
    uint64_t mark;                    /* of the password */
    uint8_t key[CHANNEL_KEY_BYTES];
};

/* ---- authentication ---- */

static inline struct access_caller access_anonymous(void)
{
    return (struct access_caller){.kind = CALLER_ANONYMOUS, .name = USER_DEFAULT};
}
/* After the password has been checked against access_login(). */
struct access_caller access_password_caller(const char *name, uint64_t mark);
/* False: no file and no user has this public key. */
bool access_key_caller(const struct worker *w, const uint8_t key[CHANNEL_KEY_BYTES], struct access_caller *out);

enum { ACCESS_PASSWORDS_MAX = 2 };
struct access_login { /* valid until the next turn */
    const char *name;
    const char *bound; /* the only keyspace of a user from a file; "": none */
    const char *start; /* the keyspace in which its connections start */
    struct access_password {
        const char *line;              /* Argon2id */
        uint64_t mark;                 /* changes with the password or the binding; never 0 */
    } passwords[ACCESS_PASSWORDS_MAX]; /* the newest first */
    uint32_t password_count;
    bool takes_any_password;   /* The user has the rule `nopass`, so passwords[0] holds no hash. */
    uint64_t certificate_mark; /* The mark of a login by client certificate. */
    bool is_of_file, is_of_own_file;
    bool has_own_zero; /* The user's database 0 is `start`, and not `default`. */
};
bool access_login(const struct worker *w, struct kv_slice name, struct access_login *out); /* false: no password */
bool access_account(const struct worker *w, struct kv_slice name, struct access_login *out); /* false: no such user */
bool access_login_accepts(const struct access_login *login, uint64_t mark);
/* False: this node is empty or cut off, so the cluster may have users and passwords that it has not heard of. */
bool access_is_informed(const struct worker *w);
const char *access_any_password(const struct worker *w); /* some user's line, or NULL */
bool access_needs_password(const struct worker *w);      /* anonymous clients are refused */
bool access_has_passwords(const struct worker *w);       /* or did have, so AUTH means something */
bool access_may_have_passwords(const struct worker *w);  /* likewise, or the node is empty and cannot know */
/* False: its key, password or user is gone, and the connection is to be closed. */
bool access_is_current(const struct worker *w, const struct access_caller *caller);

/* ---- authorization ---- */

/* These three only look: they log nothing and count nothing. */
bool access_allows(const struct worker *w, struct access_caller *caller, uint32_t keyspace, enum access_right right);
/* Whether the caller may run the Redis commands about the node that need this right on all keyspaces. */
bool access_allows_on_node(const struct worker *w, struct access_caller *caller, enum access_right right);
/* The right that an operation needs with these arguments, and whether on all keyspaces instead of its own. */
struct kv_request;
enum access_right access_right_needed(const struct kv_request *q, bool *is_on_cluster);
/* Status and jobs, as far as access_view_begin() shows them: for callers that read all keyspaces or administer one. */
bool access_may_monitor(const struct worker *w, struct access_caller *caller);
/* Reduces the reply of `r` to what concerns the keyspaces that the caller may read. access_start() does this itself.
 * `caller` must outlive the request. False: out of memory, and the request has been refused. */
bool access_view_begin(struct request *r, struct access_caller *caller);

struct access_demand { /* of a command that a gateway runs itself */
    uint32_t keyspace;
    enum access_right right;
    bool counts;                  /* against the rate limits of that keyspace */
    bool is_about_node;           /* a Redis command that every user of resp.users may run */
    bool is_audited;              /* logged if it is admitted */
    const struct kv_slice *words; /* its name, and what may be logged of its arguments */
    uint32_t word_count;
};
/* Admits all the demands as one request, or none: each rate limit that they match is charged once. False: `refusal` is
 * the error to send, mostly KV_DENIED or KV_THROTTLED. Its text is valid until the next call. */
bool access_admit(struct worker *w, struct access_caller *caller, const struct env_addr *peer,
                  const struct access_demand *demands, uint32_t count, struct kv_reply *refusal);
/* Whether the saga of that user (kv_job.before) may run that step now. Returns NULL, or why not, valid
 * until the next call. */
const char *access_saga_step(struct worker *w, struct kv_slice user, const struct kv_saga_step *step);
/* request_start() for a transaction of such a saga. A flush in it is audited, and its scripts follow the rules. */
void access_saga_start(struct request *r, const struct kv_job *saga);
/* request_start() for a client's request. It may instead finish the request with KV_DENIED, or with KV_THROTTLED and
 * retry_after_ms. `caller` and `peer` must outlive the request. */
void access_start(struct request *r, struct access_caller *caller, const struct env_addr *peer);

struct access_quota {
    uint32_t limit, period_ms; /* requests per period */
    uint32_t remaining;        /* that would be admitted now */
    uint32_t reset_ms;         /* until the whole burst is available again */
};
/* The tightest rate limit of the caller in that keyspace. False: none applies. */
bool access_quota(const struct worker *w, struct access_caller *caller, uint32_t keyspace, struct access_quota *out);

/* ---- Redis's rules ---- */

/* Returns the rules of the caller's user, which are valid until the next turn, or nullptr if it has none. */
const struct acl_rules *access_rules(const struct worker *w, struct access_caller *caller);
/* A ticket names a user that has rules, for a script that runs later or on another node. It is 0 without rules. */
uint64_t access_ticket(const struct worker *w, struct access_caller *caller);
/* As access_rules(), and also finds the user's name. A user that is gone or disabled may do nothing. */
const struct acl_rules *access_rules_of_ticket(const struct worker *w, uint64_t ticket, const char **user);
/* Returns the number that the user's rules call that keyspace by, for acl_call.database. */
uint32_t access_database(const struct worker *w, const char *user, uint32_t keyspace);
/* Checks a request against the caller's rules, as the Redis commands that do the same. If it returns false, `refusal`
 * is the error to send, as in access_admit(). Without `peer`, it only looks, and `refusal` may be nullptr. */
bool access_permits(struct worker *w, struct access_caller *caller, const struct env_addr *peer,
                    const struct kv_request *q, struct kv_reply *refusal);
/* The same for a scan or a feed (`op`) that shows only keys with that prefix. */
bool access_permits_prefix(struct worker *w, struct access_caller *caller, const struct env_addr *peer,
                           const struct kv_request *q, struct kv_slice prefix, struct kv_reply *refusal);
/* Returns whether the user has the rule +config|set, which lets it add letters to notify-keyspace-events. */
bool access_may_add_events(const struct worker *w, struct access_caller *caller);

enum { ACCESS_DENIALS_MAX = 128, ACCESS_DENIAL_OBJECT_BYTES = 256 };
struct access_denial { /* ACL LOG lists the denials. */
    uint64_t id, count, created_ms, updated_ms;
    enum acl_reason reason;
    const char *context; /* The context is "toplevel", "multi" or "lua". */
    uint32_t object_size;
    uint8_t object[ACCESS_DENIAL_OBJECT_BYTES];
    struct env_addr peer;
    char user[KV_NAME_BYTES_MAX + 1];
    char client[768]; /* The Redis gateway puts the connection's line of CLIENT LIST here. Others leave it empty. */
};
/* Records a denial, or counts it if it repeats a recent one. Returns the entry. */
struct access_denial *access_log_denial(struct worker *w, const char *user, const struct env_addr *peer,
                                        const char *context, enum acl_reason reason, struct kv_slice object);
const struct access_denial *access_denials(const struct worker *w, uint32_t *count); /* The newest is first. */
void access_clear_denials(struct worker *w);

/* ---- rights that have ended ---- */

/* Replaces `names` by the keyspaces that the caller may read. Returns false if it has lost one of those that `names`
 * held before, or if memory ran out. */
bool access_renew_reads(const struct worker *w, struct access_caller *caller, struct kv_buf *names);

/* Whether this node has been cut off for access.trust_time. Users of the cluster may then use only AP keyspaces. */
bool access_is_distrusted(const struct worker *w);
/* Returns for how long that node has not confirmed a change that ended some right, or 0. */
uint64_t access_unconfirmed_ns(const struct worker *w, uint32_t node);

/* ---- life ---- */

enum kv_err access_create(struct worker *w, char *why, size_t why_size); /* reads the file `access`; blocking */
void access_destroy(struct access_state *a);
void access_tick(struct worker *w, uint64_t now_ns);
uint64_t access_serial(const struct worker *w); /* changes whenever a caller's rights may have */
uint64_t access_version(const struct worker *w);                      /* of this node's copy of the table */
uint64_t access_saved_version(const struct worker *w);                /* of the copy on its disk */
const struct access_table *access_table_of(const struct worker *w);   /* that copy; valid until the next turn */
const char *access_setting(const struct worker *w, const char *name); /* "": not set. Valid until the next turn */
void access_files_changed(struct worker *w);    /* client.keys or resp.users was read again */
enum kv_err access_load(struct worker *w);      /* the local rows of partition 0 may have changed */
void access_link_up(struct worker *w, uint32_t node);
void access_receive(struct worker *w, uint32_t node, struct kv_slice message);
/* KVACCESS: replies with the version of the table that this node enforces and has on its disk. */
void access_version_start(struct request *r);
#endif
