#ifndef KVCTL_STANDBY_JOB_H
#define KVCTL_STANDBY_JOB_H
#include "tools/recovery/commands/archive.h"
#include "tools/recovery/standby/standby.h"

/* What the follower and the promotion share. They carry out the standby_ops with kvctl's own commands. */
struct standby_job {
    struct standby standby;
    struct session *session;
    const struct args *args;
    const char *zones;                          /* --zones, as given now or to an earlier follower; NULL: never */
    int code;                                   /* of a failure that has been explained */
    bool needs_ap;                              /* A promotion fails unless the newest AP backup is loaded. */
    uint64_t configure_ms, ap_poll_ms;          /* when these are next tried */
    uint64_t script_generation, script_tickets; /* The source's scripts below that ticket are loaded. */
};

/* standby.c. Opens the connection, and runs `work`. */
int standby_job_run(struct session *s, const struct args *a, int (*work)(struct standby_job *j));
/* Turns the exit code of an explained failure into an error, and connects the session to `default` again. */
enum kv_err standby_job_result(struct standby_job *j, int code);

/* promote.c. Finishes the promotion of a standby that is_half_promoted. The standby must be closed, and stays so. */
int standby_finish_promotion(struct standby_job *j, bool is_switchover);

/* standby_keyspaces.c */
enum kv_err standby_require_empty(struct standby *s);
enum kv_err standby_keyspace_create(struct standby *s, const struct kv_keyspace *source);
enum kv_err standby_keyspace_drop(struct standby *s, const struct kv_keyspace *present);
enum kv_err standby_keyspace_renumber(struct standby *s, const struct kv_keyspace *present, uint32_t database);
enum kv_err standby_keyspace_configure(struct standby *s, const struct kv_keyspace *source,
                                       const struct kv_keyspace *present);
/* Replaces the keys of the AP keyspaces by those of the source's newest backup, unless they have them already. An error
 * is one of the role, and *code tells of any other failure. */
enum kv_err standby_ap_load(struct standby_job *j, int *code);
int standby_require_nodes(struct standby_job *j); /* Fails if the source has AP keyspaces, and a node here is away. */

/* standby_state.c */
enum kv_err standby_scripts_load(struct standby *s);
enum kv_err standby_complete(struct standby *s);
#endif
