#ifndef SERVER_ACCESS_ACCESS_IMPL_H
#define SERVER_ACCESS_ACCESS_IMPL_H
#include "client/base/list.h"
#include "client/base/map.h"
#include "client/wire/message.h"
#include "server/core/node.h"
#include "server/request/access/access.h"

enum { ACCESS_WHY_BYTES = 320 };

/* The first byte of a message between nodes; the table's text or limits_gossip()'s counts follow. */
enum access_message { ACCESS_MESSAGE_TABLE = 1, ACCESS_MESSAGE_USAGE = 2 };

struct access_state {
    struct worker *w;
    uint64_t serial;
    struct access_table table;
    char why[ACCESS_WHY_BYTES];

    /* replica.c */
    struct {
        uint32_t node;
        uint64_t version; /* that it has or was sent */
    } told[KV_NODES_MAX];
    bool has_untold;
    struct disk_request save;
    struct kv_buf saving;
    uint64_t saving_version, saved_version, save_ns;
    enum kv_err save_err;
    bool is_saving;

    /* trust.c */
    struct trust {
        uint64_t until_ns; /* The copy is trusted until then, unless the node reaches a majority before. */
        uint64_t look_ns, doubt_ns, save_ns;
        bool has_expired, is_saving;
        uint64_t saving_ms;
        struct disk_request save;
    } trust;

    /* revocation.c */
    struct unconfirmed {
        uint32_t node;
        uint64_t version, since_ns; /* The table that the node must have; when the first right ended. */
    } unconfirmed[KV_NODES_MAX];
    uint32_t unconfirmed_count;

    /* publish.c */
    uint64_t published_serial, publish_ns;
    bool is_publishing, publishes_flag_only;

    /* limits.c */
    struct limit *limits; /* in the order of their rows */
    uint32_t limit_count;
    uint64_t gossip_ns;
    uint64_t admissions; /* that matched a limit */

    /* rules.c */
    struct kv_map compiled; /* The rules of each ticket are compiled at their first use, and kept with this table. */

    /* denials.c */
    struct access_denial denials[ACCESS_DENIALS_MAX];
    uint32_t denial_count;
    uint64_t next_denial_id;

    /* set_user.c */
    struct kv_list changes;
    uint32_t change_count;
    bool is_hashing;

    /* view.c: the last reply that was reduced, which its request borrows as it ends */
    struct kv_buf shown;

    /* admit.c, audit.c, sagas.c */
    struct held *held, **held_end;
};

/* caller.c */
void caller_look_up(const struct worker *w, struct access_caller *caller, uint32_t keyspace);
enum access_right caller_right_named(const struct worker *w, const struct access_caller *caller, const char *keyspace);
/* Returns the right by this node's copy of the table, even if the node no longer trusts that. */
enum access_right caller_right_listed(const struct worker *w, const struct access_caller *caller, const char *keyspace);
bool caller_is_distrusted(const struct worker *w, const struct access_caller *caller); /* its rights rest on that */
bool caller_is_of_file(const struct worker *w, const struct access_caller *caller);
bool caller_is_user(const struct worker *w, const struct access_caller *caller); /* its rights are grants */
/* Its user's name. All callers that have full rights without being a user share ACCESS_ALL. */
const char *caller_owner(const struct worker *w, const struct access_caller *caller);

/* needs.c */
struct need {
    enum need_scope {
        NEED_NOTHING,
        NEED_MONITOR,
        NEED_DATA,
        NEED_KEYSPACE,
        NEED_NODE, /* the right on all keyspaces, or to be a user of resp.users */
        NEED_NAMED,
        NEED_EVENTS, /* The user needs the rule +config|set, or the right admin on all keyspaces. */
        NEED_SAGA
    } scope;
    enum access_right right;
    uint32_t keyspace;    /* NEED_DATA, NEED_KEYSPACE */
    struct kv_slice name; /* NEED_NAMED */
    enum need_audit { AUDIT_NEVER, AUDIT_ALWAYS, AUDIT_SAMPLED, AUDIT_FLUSH /* if it turns out to flush */ } audit;
};
struct need need_of(const struct kv_request *request);
bool need_is_read_only(const struct kv_request *request); /* a transaction without a write */
bool need_changes_users(const struct kv_request *request); /* The request is ACL SETUSER or ACL DELUSER. */

struct audit_actor {
    struct access_caller *caller;
    const struct env_addr *peer;
};

/* admit.c. Every admission is one admission_require() for each thing that it needs, and then limits_charge(). */
struct admission {
    struct worker *w;
    struct audit_actor actor;
    enum kv_op op;            /* of a request */
    struct limit *limits;     /* a list of those to charge */
    struct kv_reply *refusal; /* filled in by the call that returns false */
};
/* `action` names the command in the log; NULL: `op` does. */
bool admission_require(struct admission *a, const struct need *need, const struct kv_slice *action, bool counts);
void admit_tick(struct access_state *a, uint64_t now_ns);
void admit_free(struct access_state *a);

/* audit.c */
/* Logs the request when it ends. False: it has been answered. */
bool audit_request(struct request *r, struct audit_actor actor, enum need_audit when);
void audit_words(struct worker *w, struct audit_actor actor, const struct kv_slice *words, uint32_t count);
void audit_denial(struct worker *w, struct audit_actor actor, struct kv_slice action, const char *why);

/* sagas.c */
/* Admits and starts a JOBOPEN, or refuses it. False: it is no well-formed saga, and is left alone. */
bool saga_admit(struct request *r, struct audit_actor actor);

/* owners.c: request_start() for a TXN. */
void owner_start(struct request *r, const struct access_caller *caller);

/* rules.c */
constexpr uint32_t RULES_ANY_KEYSPACE = UINT32_MAX; /* This id has no database number, so only `alldbs` allows it. */
void rules_forget(struct access_state *a); /* Call it whenever the table is replaced. */
bool rules_permit_transaction(struct admission *a, uint32_t keyspace, struct kv_slice encoded, bool may_run_scripts);

/* set_user.c */
void set_user_start(struct request *r, const struct access_caller *caller);
void set_user_tick(struct access_state *a, uint64_t now_ns);
void set_user_free(struct access_state *a);

/* trust.c */
void trust_open(struct access_state *a); /* blocking */
void trust_tick(struct access_state *a, uint64_t now_ns);

/* revocation.c */
void revocation_note(struct access_state *a, const struct access_table *next); /* before `next` replaces the table */
void revocation_tick(struct access_state *a);

/* publish.c */
void publish_tick(struct access_state *a, uint64_t now_ns);

/* limits.c */
bool limits_rebuild(struct access_state *a,
                    const struct access_table *table); /* false: out of memory, nothing changed */
void limits_look_up(const struct access_state *a, struct access_caller *caller, const char *keyspace);
void limits_collect(struct admission *a); /* adds those of the caller's last lookup */
bool limits_charge(struct admission *a);  /* one request to each; false: one is spent, and none is charged */
void limits_gossip(struct access_state *a, uint64_t now_ns);
void limits_receive(struct access_state *a, struct kv_slice usage);

/* replica.c; false: the link cannot take it now */
bool access_send(struct worker *w, uint32_t node, struct kv_slice message);
#endif
