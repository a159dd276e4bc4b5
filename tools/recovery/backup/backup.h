#ifndef KVCTL_BACKUP_H
#define KVCTL_BACKUP_H
#include "tools/kvctl/node_call.h"
#include "tools/kvctl/progress.h"
#include "tools/recovery/backup/backup_dir.h"
#include "tools/recovery/restore/client.h"

/* kvctl backup (docs/guide/backup.md):
 *
 *   backup.c          verify, and what the others share
 *   backup_create.c   create: copies the pinned views
 *   backup_cut.c      brings all nodes to one cut
 *   backup_restore.c  restore and rebuild: keyspaces
 *   backup_watch.c    renews the lease of a restore, and cancels it on a signal
 *   backup_undo.c     restores, undo and forget
 *   backup_give_up.c  gives up a lost CP partition
 *   backup_plan.c     what a restore checks before it changes anything
 *   backup_settings.c database numbers, protection and FLUSHALL in a restore
 *   backup_records.c  the records of one keyspace, from its files
 *   backup_load.c     sends them to the cluster
 *   backup_keyed.c    restores idempotency keys
 *   backup_state.c    restores sagas, scripts and the cluster's settings
 *   backup_users.c    restores users, rights and rate limits */
int backup_create_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int backup_verify_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int backup_restore_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int backup_rebuild_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int backup_restores_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int backup_undo_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int backup_forget_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);

/* Functions that return an exit code have explained it. */
enum { EXIT_INTERRUPTED = 130 };
/* With the --key-file and --timeout of the command. Close it also after a failure. */
int backup_dest_open(const struct kvctl *k, const struct args *a, const char *location, bool creates, struct dest *out);
int backup_dest_fail(const struct kvctl *k, const struct dest *dest, enum kv_err err);
int backup_fail(const struct kvctl *k, const struct backup_dir *d);
int backup_check(struct kvctl *k, struct backup_dir *d, const char *only); /* reads all files, or one keyspace's */
struct backup_totals {
    size_t keyspaces;
    uint64_t keys, bytes;
};
struct backup_totals backup_totals_of(const struct backup_dir *d);
void backup_report(const struct kvctl *k, const struct backup_dir *d, struct backup_totals totals, const char *verb,
                   double seconds);
int backup_use(struct kvctl *k, struct kv_slice keyspace); /* opens `k` anew, for that keyspace */
/* Opens `k` for that keyspace, and counts its keys once all its partitions answer. An AP keyspace is asked on all its
 * owners if `asks_all_owners` is set. */
int backup_keys_count(struct kvctl *k, struct kv_slice keyspace, bool asks_all_owners, uint64_t *count);
int backup_define(struct kvctl *k, enum kv_op op, const struct kv_keyspace *wanted); /* KSCREATE or KSALTER */

struct backup_order {
    struct dest *dest;
    const char *prefix;
    const char *only; /* the name of one keyspace; NULL: all */
    bool only_ap;     /* the AP keyspaces, and no totals on stdout */
    bool has_users;
    /* If this prefix is set, an AP keyspace that lacks an owner keeps its keys of that backup, which is of
     * `earlier_ms`. With "" it is left out. */
    const char *earlier;
    uint64_t earlier_ms;
};
/* Makes one backup; `k` is set to `default`. A failed one is removed, but one that may lack AP writes is kept, and sets
 * *is_incomplete. It handles SIGINT and SIGTERM meanwhile, and then returns EXIT_INTERRUPTED. */
int backup_save(struct kvctl *k, const struct backup_order *o, bool *is_incomplete);

struct cut_range { /* a partition, and the node that has it pinned */
    struct kv_key from, to;
    uint32_t partition;
    uint64_t bytes;
    struct node_call *source;
};
struct cut {
    /* set before cut_make() */
    struct kvctl *k;
    const char *only;      /* the name of one keyspace; NULL: all */
    bool only_ap;
    bool allows_lost_ap;   /* An AP keyspace need not have an owner for each partition. */
    bool awaits_followers; /* pauses writes longer, so that followers pin the same rows as their leaders */

    char id[24];
    struct node_call *nodes; /* those that answered */
    uint32_t node_count;
    json_t *views;                               /* each one's reply to UNFENCE */
    uint32_t absent[KV_NODES_MAX], absent_count; /* the other nodes */
    uint32_t absent_storage_count;               /* those of them that have the role storage */
    struct cut_range *ranges;                    /* in key order; they cover the CP keyspaces */
    uint32_t range_count;
    struct kv_arena arena;
    struct kv_keyspace *keyspaces;
    uint32_t keyspace_count;
    double renewed;
};
int cut_make(struct cut *c);
void cut_renew(struct cut *c); /* often: keeps the nodes from giving up while others are read */
void cut_end(struct cut *c);   /* also after a failure */
bool cut_is_held(const struct cut *c, const struct kv_keyspace *k); /* by a restore, so it may lack keys */
/* Another node whose view has the same rows of the range, or NULL. `after` is its source at first. */
struct node_call *cut_next_copy(const struct cut *c, const struct cut_range *r, const struct node_call *after);
/* The fewest owners with all its rows that any partition of an AP keyspace has. `is_excluded`: by node, or NULL. */
uint32_t cut_owners_min(const struct cut *c, const struct kv_keyspace *k, const bool *is_excluded);

/* Calls `each` with the encoded records of a keyspace of the backup until it returns false, which leaves d->why empty.
 * An empty record says that those after it depend on those before. AP rows come merged, as ap_merge.h says. */
bool backup_records(struct backup_dir *d, const struct kv_keyspace *saved,
                    bool (*each)(void *context, struct kv_slice record), void *context);

struct restore_item { /* one keyspace */
    struct kv_keyspace saved;
    const struct kv_keyspace *present; /* under the name that it is to have; NULL: none */
    struct kv_keyspace wanted;         /* that name, and the definition if it is to be created or altered */
    bool is_altered;                   /* it is `default`, and gets the saved settings */
    bool is_empty;                     /* `present` has no keys, or refuses all commands */
    uint32_t database;                 /* the number that it is to be given; 0: none, or it has it already */
    uint64_t bytes;                    /* of its records */
    bool discards;                     /* the operator has given up the keys of `present` */
    struct kv_keyspace hidden;         /* into which its keys are loaded */
};
struct restore {
    /* set before restore_run() */
    struct kvctl *k;
    struct backup_dir dir; /* open; restore_run() closes it */
    /* Optional: brings the keys of the CP keyspaces from elsewhere, into their hidden ones. */
    int (*replay)(struct restore *r, struct backup_totals *sent);
    /* Optional: estimates the bytes that `replay` brings. */
    uint64_t (*replay_bytes)(struct restore *r, const struct restore_item *item);
    /* Only a standby's follower or promotion sets this. It is called once the restore has begun, and may stop it. */
    int (*confirm)(struct restore *r);
    void *context;

    const char *only, *as, *zones; /* NULL: not given */
    const char *discarded;         /* names, with commas */
    bool replaces, has_users;
    bool is_promotion;   /* The saved state is that of the former primary. */
    bool refills;        /* --lost */
    bool has_only_users; /* --only-users */
    const struct args *args;
    uint32_t id; /* of its record, once the keys are restored */
    struct restore_watch *watch;
    bool adds_users; /* --users, or the plan has found that the cluster never had any */
    struct kv_arena arena;
    struct restore_item *items;
    uint32_t item_count;
    bool refuses_flushall; /* the saved cluster did, and this one is yet to be told */
    uint64_t refusals;     /* records that the cluster did not take; their keys have been named */
};
/* Restores as the options in `a` say; r->k is set to `default`. */
int restore_run(struct restore *r, const struct args *a);
/* Loads the items into hidden keyspaces, and swaps them in. The caller ends r->watch. */
int restore_keys(struct restore *r, struct progress *bar, struct backup_totals *sent);
int restore_plan(struct restore *r);                   /* changes nothing in the cluster */
int restore_users_check(struct restore *r);            /* likewise */
int restore_settings_plan(struct restore *r, const struct kv_keyspace *present, uint32_t count); /* likewise */
int restore_settings_before_load(struct restore *r, const struct restore_item *item); /* once its keyspace exists */
/* The definition whose budget the keyspace ends with. */
const struct kv_keyspace *restore_budget_model(const struct restore *r, const struct restore_item *item);
int restore_settings_after_load(struct restore *r, const struct restore_item *item);
/* Loads the records of `saved` into the keyspace that r->k is open for, and adds their keys and bytes to *sent. */
int restore_load(struct restore *r, const struct kv_keyspace *saved, struct progress *bar, struct backup_totals *sent);
struct keyed_batch {                 /* for the keyspace that r->k is open for */
    const struct kv_key_rule *saved; /* the rest begins as zero */
    struct kv_buf records;
    uint32_t count;
    uint64_t left_out;
};
int restore_keyed_add(struct restore *r, struct keyed_batch *b, struct kv_slice record);
int restore_keyed_flush(struct restore *r, struct keyed_batch *b);
void restore_keyed_end(struct restore *r, struct keyed_batch *b, const char *source); /* says what was left out */
int restore_state_check(struct restore *r);                       /* changes nothing */
int restore_sagas_check(struct restore *r); /* refuses if one is open in a keyspace that is replaced */
int restore_sagas_drop(struct restore *r);  /* deletes all sagas of the cluster */
enum restore_state_part { RESTORE_SCRIPTS_AND_SETTINGS, RESTORE_SAGAS };
int restore_state(struct restore *r, enum restore_state_part part);
int restore_access_edit(struct kvctl *k, const char *const *words,
                        uint32_t count); /* access_edit(), printing nothing */
int restore_users(struct restore *r);
void restore_grants_advise(struct restore *r); /* names the rights that keyspaces lack which it has created anew */

/* A thread renews the lease of restore `id`, and may handle SIGINT and SIGTERM. NULL: it cannot be started. */
struct restore_watch *restore_watch_start(struct kvctl *k, uint32_t id, bool takes_signals);
/* EXIT_OK until the restore is cancelled, and for NULL. Then *why has the reason, unless `why` is NULL. */
int restore_watch_code(const struct restore_watch *w, const char **why);
void restore_watch_end(struct restore_watch *w);                               /* NULL: nothing */
void restore_kept_tell(const struct kvctl *k, const struct restore_record *r); /* how to undo it */
int restore_await_nodes(struct kvctl *k); /* until all that answer know what the catalog says now */
/* A lost CP partition gets a successor, which waits for a restore unless `opens_empty`. On a standby, the
 * follower fills it instead. `k` is open. */
struct given_up {
    uint32_t id;
    bool opens_empty;
    uint32_t successor, keyspace; /* give_up_begin() sets the rest. */
    bool is_standby;
};
int give_up_begin(struct kvctl *k, struct given_up *g);     /* Gives the partition a successor. */
int give_up_end(struct kvctl *k, const struct given_up *g); /* Ends its transactions, and perhaps opens it. */
#endif
