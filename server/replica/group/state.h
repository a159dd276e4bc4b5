#ifndef SERVER_GROUP_STATE_H
#define SERVER_GROUP_STATE_H
#include "server/commands/exec.h"
#include "server/core/node.h"
#include "server/replica/group/load/load.h"
#include "server/replica/group/ranking.h"
#include "server/replica/group/stall.h"

/* The state that the Raft groups of a node share: worker.replicas. */

struct group_state {
    struct worker *w;
    uint64_t lives;                       /* groups opened so far */
    uint32_t look_cursor;                 /* over `groups`: which quiet ones are looked at next */
    enum kv_err room;    /* for another write here, as of the beginning of the turn: room_look() */
    struct ranking ranking;
    bool is_fenced;      /* a backup pauses writes (backup/backup.h) */
    bool has_full;       /* some node's disk is, this one's included, as of the last tick */
    bool has_budgets;    /* some keyspace has, likewise */
    uint8_t scan_depth;  /* calls of scan_start() on the stack */
    struct kv_slab appends;             /* on their way to the disk (group_log.c) */
    uint32_t appender, appends_in_row;  /* the group that appended last, and how often in a row (pace.c) */
    struct group_staged *staged_spares; /* kept for the next (group_staged.c) */
    uint32_t staged_spare_count;
    uint64_t reads[KV_LEVEL_ANY + 1]; /* answered from replicas here, by level */
    uint64_t read_rounds;             /* times that a leader was asked for an index, or asked its quorum */
    struct exec exec;        /* reused for every command */
    struct exec_place place; /* of partition 0's commands */
    struct exec_state exec_state;
    struct exec_uses *uses; /* while has_budgets is set */
    struct kv_buf exec_reply, exec_rows;
    struct kv_buf archive_record; /* being encoded (archive/stream.c) */
    struct kv_arena arena;       /* of the commands being applied */
    struct foresight *foresight; /* decoded into it (group_apply.c) */
    struct quarantine *quarantine;
    struct loads loads;
    uint64_t told_ns;       /* when all nodes were last told of all partitions led here */
    bool is_telling;        /* some leader here has a descriptor to announce */
    struct stall_watch stall;
    struct diverged *diverged; /* diverged.h */
    uint32_t diverged_saved;
    uint64_t commit_store_ns; /* When rollback_store_commit() is called next. */
    uint32_t rolled_back; /* replicas found to have lost committed entries (rollback.h) */
    bool is_copy;         /* Some replica of a copied directory has not caught up (copied.h). */
    uint64_t copy_report_ns; /* What they wait for is logged next at this time. */
    uint32_t behind;      /* voters here that know that they are behind (catch_up.h) */
    uint64_t leaders_look_ns, leaders_excused_ns; /* admin/health.c: the next look; until when one may be missing */
};

bool replicas_init(struct worker *w); /* false: out of memory */
void replicas_free(struct worker *w); /* once all groups are closed */
#endif
