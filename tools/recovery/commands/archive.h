#ifndef KVCTL_ARCHIVE_H
#define KVCTL_ARCHIVE_H
#include "client/base/map.h"
#include "tools/recovery/archive/replay.h"
#include "tools/recovery/backup/backup.h"

/* The commands on an archive (docs/guide/archive.md). tools/recovery/archive/ has the logic.
 *
 *   session.c   joins that to kvctl's connection and to a dest
 *   moment.c    times as text
 *   follow.c    backup follow, adopt and unfollow, and what a drop waits for
 *   ap.c        the backups of AP keyspaces that an archive holds
 *   ap_thin.c   which of those backups are deleted early
 *   lease.c     keeps the archiver from deleting what a restore reads
 *   inspect.c   backup list and verify
 *   restore.c   backup restore --at
 *   size.c      how large the keyspaces of a moment are
 *   standby.c   backup restore --follow; standby_job.h has what it shares with the next
 *   promote.c   backup promote, switchover and demote
 *   site.c      turns the archiver into the follower after a switchover, and back
 *
 * Functions that return an exit code have explained it. */
int archive_follow_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int archive_unfollow_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int archive_adopt_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int archive_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int archive_promote_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int archive_switchover_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int archive_demote_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
/* Before a drop: see archive_drain(). With `force`, a failure is only told. */
int archive_before_drop(struct kvctl *k, const struct kv_keyspace *keyspace, bool force);
int archive_detect(const struct kvctl *k, struct dest *dest, bool *is_archive);
int archive_verify(struct kvctl *k, struct dest *dest);

struct session {
    struct kvctl *k;
    struct dest *dest;   /* NULL: it has none */
    const char *operand; /* of session_run() */
    struct archive_link link;
    bool is_of_store;             /* the last error */
    char said[ARCHIVE_WHY_BYTES]; /* the last trouble */
    bool is_exclusive;            /* The store has proved that it creates an object only once. */
    bool has_told_of_lease;       /* The user has been told that no lease can be taken. */
};
void session_init(struct session *s, struct kvctl *k,
                  struct dest *dest);   /* It takes k's connection, if that is open. */
int session_connect(struct session *s); /* to `default`; again after anything that may have closed the connection */
enum kv_err session_stored(struct session *s, enum kv_err err); /* takes over the result of a call of the dest */
int session_fail(const struct session *s, enum kv_err err);
void session_warn(struct session *s, const char *text); /* unless it was the last; "" ends a trouble */
/* Runs a command with `k` set to `default`, because its --keyspace need not exist, and to linearizable reads. Then it
 * sets `k` back. Unless the command needs no dest, the operand names that. */
enum session_dest : uint8_t { SESSION_NO_DEST, SESSION_OPENS_DEST, SESSION_CREATES_DEST };
int session_run(struct kvctl *k, const struct args *a, const char *operand, enum session_dest use,
                int (*run)(struct session *s, const struct args *a));

/* Takes a lease (client/retention.h), which a thread renews. NULL: there is none, because the archive cannot be read or
 * written; the latter is told once. */
struct lease *lease_take(struct session *s, const struct args *a);
void lease_release(struct lease *lease); /* NULL: nothing */

struct moment_text {
    char text[40];
};
struct moment_text moment_text(uint64_t time_ms); /* RFC 3339 in UTC */
struct moment_text duration_text(uint64_t ms);    /* in the largest unit that divides it, such as 7d */
bool moment_parse(const char *text, uint64_t now_ms, uint64_t *out_ms);
uint64_t moment_now_ms(void);
/* The next unbroken range of restorable moments. *at starts at 0, and ends behind a base of the range. False: there is
 * no more. */
bool moment_range_next(const struct archive_state *s, uint32_t *at, uint64_t *from_ms, uint64_t *to_ms);

/* Backups of the AP keyspaces stand under ap/TIME.ID/, where ID is a digest of their ids. After the first
 * timeline, that is ap/TIME.ID.TIMELINE/. */
enum { AP_BACKUP_EVERY_MS = 3600 * 1000 };
struct ap_backup {
    char prefix[DEST_NAME_BYTES]; /* "": none */
    uint64_t time_ms;
    uint32_t keyspace, timeline;
};
/* Calls `each` for the complete ones, oldest first. */
enum kv_err ap_backups_list(struct session *s, void (*each)(void *context, const struct ap_backup *b), void *context);
/* Finds the timeline's newest one up to that time. */
enum kv_err ap_backup_at(struct session *s, uint32_t timeline, uint64_t time_ms, struct ap_backup *out);
/* Finds the timeline's newest one that is not dated in the future. */
enum kv_err ap_backup_newest(struct session *s, uint32_t timeline, uint64_t now_ms, struct ap_backup *out);
struct ap_saver;
struct archiver;
/* Begins a backup on another thread if one is due and none is running, and gives the archiver the times to report.
 * Returns EXIT_INTERRUPTED after a signal. */
int ap_saver_tick(struct ap_saver **saver, struct session *s, const struct args *a, struct archiver *archiver,
                  uint64_t round_ms);
/* Waits for a running backup. Then it makes one on this thread, and fails if that may lack a write. */
int ap_save_now(struct ap_saver *saver, struct session *s, const struct archiver *archiver);
void ap_saver_await(struct ap_saver *saver); /* NULL: nothing */
int ap_require_nodes(struct kvctl *k);       /* AP rows are saved from all their owners, and loaded into all. */
void ap_saver_free(struct ap_saver *saver); /* waits for it */
/* Deletes the timeline's backups between those times. With `after_ms` 0 it also deletes those of earlier timelines. */
enum kv_err ap_backups_prune(struct session *s, uint32_t timeline, uint64_t after_ms, uint64_t before_ms);
/* Deletes most of those that are no longer recent. KV_BUSY: a restore holds a lease. */
enum kv_err ap_backups_thin(struct session *s, uint64_t base_every_ms, uint64_t now_ms);

struct size_sample { /* begins as zero */
    struct kv_map rows;
    uint32_t halvings;
};
void size_sample_take(struct size_sample *s, const struct store_op *op);
uint64_t size_sample_bytes(const struct size_sample *s, uint32_t keyspace);
void size_sample_free(struct size_sample *s);

/* restore.c */
int archive_restore(struct session *s, const struct args *a);
/* Gives the manifest of r->dir the replay's catalog and users. It makes a manifest if there is none. */
int archive_catalog_describe(const struct replay *replay, struct restore *r);
/* Tells the user if the keyspace gets an earlier moment than the replay's. */
void archive_lag_tell(const struct kvctl *k, const struct replay *replay, const struct kv_keyspace *keyspace);

/* site.c. The archiver and the follower return SITE_SWAPS when the cluster's role asks for the other one. */
enum { SITE_SWAPS = -1 };
int site_serve(struct session *s, const struct args *a, bool archives);
int archiver_serve(struct session *s, const struct args *a);
int standby_serve(struct session *s, const struct args *a);
bool session_must_swap(struct session *s, const uint8_t id[ARCHIVE_ID_BYTES], bool archives);
int session_await_role(struct session *s, bool needs_all); /* Waits until the nodes that answer know the role. */
#endif
