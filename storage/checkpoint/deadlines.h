#ifndef STORAGE_DEADLINES_H
#define STORAGE_DEADLINES_H
#include "storage/checkpoint/checkpoint.h"

/* The deadlines of the key index (store/key_index.h), in order of their time and the hash of their key. Memtables, and
 * checkpoints below state format 6, have a row for each. Later checkpoints keep neighbours together in runs, which
 * takes half the space. Layouts: docs/reference/storage-formats.md. */
enum { DEADLINE_KEY_BYTES = 1 + 8 + 8, DEADLINE_RUN_ENTRIES_MAX = 32 };

struct deadline {
    uint64_t remove_ms;
    bool is_key; /* else a placeholder, or fields of a hash */
    struct kv_slice key;
};

struct deadline_row { /* the row of a single deadline */
    struct store_row row;
    uint8_t key[DEADLINE_KEY_BYTES], value[1 + STORE_KEY_BYTES_MAX];
};
void deadline_row_make(struct deadline_row *out, const struct deadline *d);
bool deadline_read(const struct store_row *row, struct deadline *out); /* false: it is no such row */
/* The rows of deadlines from `from_ms` on. The range borrows `memory`. */
struct kv_range deadline_range(uint64_t from_ms, uint8_t memory[DEADLINE_KEY_BYTES]);

struct deadline_run {
    uint32_t count;
    struct deadline entries[DEADLINE_RUN_ENTRIES_MAX + 1]; /* their keys point into the row */
};
/* Reads a run, or a single deadline as a run of one. False: the row is damaged. */
bool deadline_run_read(const struct store_row *row, struct deadline_run *out);

/* Adds or removes a deadline in the open transaction. KV_CONDITION: its run is damaged, and nothing was changed. */
enum kv_err deadline_change(struct checkpoint *c, const struct deadline *d, bool removes, bool makes_runs);

/* Lists the deadlines of a view as single rows, each valid until the next. */
struct deadline_cursor {
    const struct checkpoint_ops *ops;
    struct checkpoint_cursor *rows;
    struct row_key from;
    struct deadline_run run;
    uint32_t next;
    struct deadline_row current;
};
/* From the row key `from` on. Close it also after an error. */
enum kv_err deadline_cursor_open(struct deadline_cursor *i, const struct checkpoint_ops *ops,
                                 struct checkpoint_view *view, struct kv_slice from);
/* KV_NOT_FOUND: the end. KV_CONDITION: a run is damaged. */
enum kv_err deadline_cursor_next(struct deadline_cursor *i, struct store_row *row);
void deadline_cursor_close(struct deadline_cursor *i);
#endif
