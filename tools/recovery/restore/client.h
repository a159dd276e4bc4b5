#ifndef SERVER_BACKUP_RESTORE_CLIENT_H
#define SERVER_BACKUP_RESTORE_CLIENT_H
#include "server/commands/catalog/restore_record.h"
#include "tools/recovery/archive/link.h"

/* A client's side of a restore, for kvctl and the simulator (docs/design/recovery.md):
 *
 *     staging_begin(&s, names..);
 *     staging_create(&s, model, &source);    for each keyspace; then load the keys into `source`, and renew meanwhile
 *     staging_await_turn(&s);
 *     staging_add(&s, order);                for each keyspace, whose target exists by now
 *     staging_commit(&s);
 *     staging_await(&s);
 *     staging_close(&s);                     also after a failure
 *
 * The functions block, and put the cause of an error into the link's `why`. */
struct staging {
    struct archive_link *link;    /* in */
    bool is_of_standby;           /* in: a follower or a promotion exchanges the names. The rest begins as zero. */
    struct restore_record record; /* as last read; id 0: it has not begun */
    bool has_filled;              /* It has begun to copy rows into a target (fill.h). */
    /* private */
    struct kv_arena arena, record_arena;
    struct kv_buf parts;
    uint32_t hidden_count;
};

/* Sends KSRESTORE. `out` borrows from the arena. */
enum kv_err restore_call(struct archive_link *l, const char *verb, const struct restore_record *asked,
                         struct kv_arena *arena, struct restore_record *out);
enum kv_err restores_read(struct archive_link *l, struct kv_arena *arena, struct restore_list *out);

/* Defines storage that is laid out and placed like `model`, by the client's map. `out` borrows from the arena. */
enum kv_err hidden_definition(struct archive_link *l, struct kv_arena *arena, const struct kv_keyspace *model,
                              struct kv_keyspace *out);

/* Only the names of the parts count. `undoes` is 0 for a restore from a backup. */
enum kv_err staging_begin(struct staging *s, struct restore_part *names, uint32_t count, uint32_t undoes);
/* Creates a hidden keyspace that can take the rows of `model`. That is a keyspace of this cluster, or has id 0 and is
 * the definition of one to come. `out` is valid until staging_close(). */
enum kv_err staging_create(struct staging *s, const struct kv_keyspace *model, struct kv_keyspace *out);
/* Waits until no other restore swaps. */
enum kv_err staging_await_turn(struct staging *s);

struct staging_order {
    const struct kv_keyspace *target; /* as the catalog has it now */
    uint32_t source;
    enum restore_keeping keeping; /* RESTORE_REFILLS: only the partitions that wait for a restore get their keys. */
    uint64_t budget;
    uint8_t eviction;
};
/* Adds one keyspace to the swap. Where names cannot be exchanged, it copies the rows at once instead (fill.h). */
enum kv_err staging_add(struct staging *s, const struct staging_order *o);
enum kv_err staging_commit(struct staging *s);
/* Waits for the end of the swap. KV_CONDITION: it was cancelled. */
enum kv_err staging_await(struct staging *s);
/* Cancels the restore if it has not been committed, and frees the memory. */
void staging_close(struct staging *s);

/* Cancels the restores that still load, and waits for a follower's that swaps. */
enum kv_err restores_settle(struct archive_link *l);

/* Runs a restore whose sources are the keys that restore `undone` has replaced, up to the commit. */
enum kv_err staging_undo(struct staging *s, const struct restore_record *undone);
/* Copies back the rows that the cancelled swap in `record` has deleted. Only a coordinator of 0.5.0 leaves such a swap,
 * and none may run any more. */
enum kv_err staging_turn_back(struct staging *s);
#endif
