#ifndef KVCTL_ARCHIVE_H
#define KVCTL_ARCHIVE_H
#include "server/backup/archive/client/replay.h"
#include "tools/kvctl/backup/backup.h"

/* The commands on an archive (docs/guide/archive.md). server/backup/archive/client/ has the logic.
 *
 *   session.c   joins that to kvctl's connection and to a dest
 *   moment.c    times as text
 *   follow.c    backup follow and unfollow, and what a drop waits for
 *   ap.c        the backups of AP keyspaces that an archive holds
 *   inspect.c   backup list and verify
 *   restore.c   backup restore --at
 *   standby.c   backup restore --follow, and backup promote
 *
 * Functions that return an exit code have explained it. */
int archive_follow_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int archive_unfollow_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int archive_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int archive_promote_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
/* Before a drop: see archive_drain(). With `force`, a failure is only told. */
int archive_before_drop(struct kvctl *k, const struct kv_keyspace *keyspace, bool force);
int archive_detect(const struct kvctl *k, struct dest *dest, bool *is_archive);
int archive_verify(struct kvctl *k, struct dest *dest);
int archive_restore(struct kvctl *k, const struct args *a, struct dest *dest); /* `k` is set to `default` */

struct session {
    struct kvctl *k;
    struct dest *dest;
    struct archive_link link;
    bool is_of_store;             /* the last error */
    char said[ARCHIVE_WHY_BYTES]; /* the last trouble */
};
void session_init(struct session *s, struct kvctl *k, struct dest *dest);
int session_connect(struct session *s); /* to `default`; again after anything that may have closed the connection */
int session_fail(const struct session *s, enum kv_err err);
void session_warn(struct session *s, const char *text); /* unless it was the last; "" ends a trouble */
/* Opens the dest, and runs the command with `k` set to `default`. */
int session_run(struct kvctl *k, const struct args *a, const char *location, bool creates,
                int (*run)(struct session *s, const struct args *a));

struct moment_text {
    char text[40];
};
struct moment_text moment_text(uint64_t time_ms); /* RFC 3339 in UTC */
bool moment_parse(const char *text, uint64_t now_ms, uint64_t *out_ms);
uint64_t moment_now_ms(void);
/* The next unbroken range of restorable moments. *at starts at 0. False: there is no more. */
bool moment_range_next(const struct archive_state *s, uint32_t *at, uint64_t *from_ms, uint64_t *to_ms);

/* Backups of the AP keyspaces stand under ap/TIME.ID/, where ID is the highest of theirs. */
struct ap_backup {
    char prefix[DEST_NAME_BYTES]; /* "": none */
    uint64_t time_ms;
    uint32_t keyspace;
};
/* Calls `each` for the complete ones, oldest first. */
enum kv_err ap_backups_list(struct session *s, void (*each)(void *context, const struct ap_backup *b), void *context);
enum kv_err ap_backup_at(struct session *s, uint64_t time_ms, struct ap_backup *out); /* the newest up to then */
struct ap_saver;
/* Begins a backup on another thread if one is due and none is running. Returns EXIT_INTERRUPTED after a signal. */
int ap_saver_tick(struct ap_saver **saver, struct session *s, const struct args *a, uint32_t keyspace,
                  uint64_t round_ms, uint64_t every_ms);
void ap_saver_free(struct ap_saver *saver); /* waits for it */
enum kv_err ap_backups_prune(struct session *s, uint64_t oldest_ms);

/* restore.c. Makes r->dir a backup without CP keys that describes these keyspaces at the replay's moment. With
 * `ap`, which must outlive it, it also has the AP keys, the users and the rest of the catalog. */
int archive_describe(struct session *s, struct replay *replay, struct restore *r, const struct kv_keyspace *list,
                     uint32_t count, struct ap_backup *ap);
/* Makes a keyspace of the cluster, by its name, the loader's target for one of the archive. */
int archive_target_add(struct session *s, struct loader *l, const struct kv_keyspace *source, struct kv_slice name);
int standby_follow(struct session *s, const struct args *a);
#endif
