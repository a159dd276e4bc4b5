#ifndef STORAGE_CHECKPOINT_H
#define STORAGE_CHECKPOINT_H
#include "client/base/err.h"
#include "client/base/key.h"
#include "client/base/slice.h"
#include "storage/format/row_class.h"

/* The durable base state of a node: the rows of all classes and one mark
 * per group, as of one instant. Two implementations under one conformance test:
 * checkpoint_lmdb.c, and checkpoint_mem.c (sorted rows in memory, the model).
 *
 * Rows of each class are kept apart, and in order of exactly the encoded key, so that a range is
 * the same interval in all (R10). STORE_DEDUP holds several rows per key, told apart by `sub`, 24 bytes; the other
 * classes have an empty `sub`. Values go in and come out in their stored form: readers decode them (stored_row.h). */
enum { STORE_SUB_BYTES = 24,
       STORE_DEDUP_VALUE_BYTES_MAX = 8 + 400 };

enum { CHECKPOINT_PAGE_BYTES = 4096 }; /* of the file, whatever the kernel's pages are */
enum { CHECKPOINT_PREFETCH_KEYS_MAX = 16 };

/* Beside the classes a checkpoint has one table of derived rows (store/key_index.h), addressed like a class. */
#define STORE_INDEX STORE_CLASSES
enum { STORE_TABLES = STORE_CLASSES + 1, STORE_INDEX_FORMAT = 3 };

struct store_row {
    enum store_class class;
    uint32_t run; /* of STORE_DEDUP, as told behind seek_run(): where it lies, and del() looks there alone; 0: anywhere */
    struct kv_slice key, sub, value;
};

struct row_key { /* a key of any class, with its own storage */
    uint16_t size;
    uint8_t bytes[STORE_KEY_BYTES_MAX];
};
static inline struct kv_slice row_key_slice(const struct row_key *k)
{
    return kv_slice(k->bytes, k->size);
}
static inline void row_key_set(struct row_key *k, struct kv_slice key) /* cuts what does not fit */
{
    k->size = (uint16_t)(key.size < sizeof k->bytes ? key.size : sizeof k->bytes);
    if (k->size > 0) memmove(k->bytes, key.data, k->size);
}

enum checkpoint_group_state {
    CHECKPOINT_GROUP_LIVE,       /* the mark is the truth as of its index */
    CHECKPOINT_GROUP_INSTALLING, /* a snapshot was being installed: wipe its range and begin again (R11) */
    CHECKPOINT_GROUP_TOMBSTONE   /* replicas up to `replica` must never come back (R4) */
};
#define CHECKPOINT_NO_GROUP UINT32_MAX /* a tombstone of it is in each state from the first start on: one without any mark was lost */
struct checkpoint_mark {               /* R8 */
    uint32_t group, replica;
    enum checkpoint_group_state state;
    uint64_t index, term;
    uint64_t clock_ms;          /* group clock: highest applied stamp (R14) */
    struct kv_slice descriptor; /* opaque here; configuration and range are in it */
};

struct checkpoint_size { /* ranges in order, and disjoint */
    struct kv_range range;
    uint32_t unit_bytes;     /* keys that agree in so many bytes cannot be separated; 0: any can */
    uint64_t side_bytes_min; /* a middle with less on one side is of no use */
    /* out */
    uint64_t bytes;       /* of keys and plain values in STORE_DATA, about */
    uint64_t other_bytes; /* the same in the other classes that are `is_sized` */
    struct kv_key middle; /* inside of the range, where some class has the most on its lighter side; size 0: none */
    uint64_t side_bytes;  /* on that side */
};
/* For implementations: moves the middle between two neighbouring keys of a class, if that is allowed and better. */
void checkpoint_size_offer(struct checkpoint_size *of, struct kv_slice previous, struct kv_slice key,
                           uint64_t bytes_before, uint64_t bytes_after);

struct checkpoint_compaction { /* one step */
    uint64_t bytes_max;        /* to copy, about */
    bool cancel;               /* give up the copy, unless it has replaced the file */
    /* out */
    uint64_t copied_bytes; /* in all steps */
    bool is_replaced;      /* views move to the new file when they are renewed */
    bool is_over;          /* and the last view of the old one is gone; or it was cancelled */
};

struct checkpoint_reclaim {    /* one step */
    uint64_t repack_bytes_max; /* of pages to look at, and to rewrite if they are sparse; 0: none */
    uint32_t table;            /* in and out: where repacking goes on; zero at first, STORE_TABLES at the end */
    struct row_key next;
};

struct checkpoint_ahead { /* rows that are read or written soon; not STORE_DEDUP */
    enum store_class class;
    const struct kv_slice *keys; /* ascending */
    uint32_t key_count;
    uint32_t pages_after; /* also so many pages of the rows that follow the last key */
};

enum checkpoint_find { CHECKPOINT_AT, CHECKPOINT_AT_OR_AFTER, CHECKPOINT_AFTER, CHECKPOINT_AT_OR_BEFORE };

struct checkpoint;
struct checkpoint_view;   /* a consistent read view */
struct checkpoint_cursor; /* a position in a view */

struct checkpoint_ops {
    /* One write transaction at a time; inside disk work() only. begin .. commit are
     * all durable or none. Rows are cheapest in key order. delete_range and
     * wipe affect all rows of the range, of one class or of all.
     * Errors: KV_NO_SPACE, KV_MAP_FULL and KV_NO_MEMORY leave the old state and may be
     * retried; KV_IO poisons; KV_CORRUPT: the environment is damaged (R21). */
    enum kv_err (*begin)(struct checkpoint *c);
    enum kv_err (*put)(struct checkpoint *c, const struct store_row *row);
    enum kv_err (*del)(struct checkpoint *c, const struct store_row *row); /* absent is fine */
    enum kv_err (*delete_range)(struct checkpoint *c, enum store_class class, struct kv_range range);
    /* Reads inside the open transaction; not STORE_DEDUP. The row is valid until the next write. KV_NOT_FOUND. */
    enum kv_err (*find)(struct checkpoint *c, enum store_class class, struct kv_slice key, enum checkpoint_find where,
                        struct store_row *row);
    enum kv_err (*mark)(struct checkpoint *c, const struct checkpoint_mark *mark);
    /* Raises the state format, and never lowers it. put() does the same for a class that needs a higher format. */
    enum kv_err (*format_raise)(struct checkpoint *c, uint32_t format);
    enum kv_err (*format_written)(struct checkpoint *c, uint32_t *format); /* as of the open transaction */
    /* What the open transaction has changed, and keeps in memory, is so much that it had better end: a memtable of random keys changes nearly
     * every page. */
    bool (*is_large)(struct checkpoint *c);
    /* KV_NO_SPACE if the open transaction makes the state larger and would leave less than `floor_bytes` of the disk,
     * counting the free pages of the file. NULL: there is no file. */
    enum kv_err (*floor_check)(struct checkpoint *c, uint64_t floor_bytes);
    enum kv_err (*commit)(struct checkpoint *c);
    void (*abort)(struct checkpoint *c); /* idempotent */

    /* Views: opened on any thread; used for point reads on the loop
     * or handed to one work() at a time for cursors. Returned slices are valid until
     * the view is renewed or closed. Renewing moves a view to the last commit. Any number may be open, on
     * some hundred different commits; beyond that view_open() returns KV_BUSY. */
    enum kv_err (*view_open)(struct checkpoint *c, struct checkpoint_view **out);
    enum kv_err (*view_renew)(struct checkpoint_view *v);
    void (*view_close)(struct checkpoint_view *v);
    enum kv_err (*get)(struct checkpoint_view *v, enum store_class class, struct kv_slice key,
                       struct kv_slice sub, struct kv_slice *value); /* KV_NOT_FOUND */
    enum kv_err (*seek)(struct checkpoint_view *v, enum store_class class, struct kv_slice from,
                        struct checkpoint_cursor **out); /* first row at or after `from` */
    /* A cursor that descends from the last row before `to`, or from the last of all if `to` is empty. Not STORE_DEDUP. */
    enum kv_err (*seek_before)(struct checkpoint_view *v, enum store_class class, struct kv_slice to,
                               struct checkpoint_cursor **out);
    /* Rows of STORE_DEDUP as they lie: in runs, those that came first in front, each by key. One that was put again may come twice. */
    enum kv_err (*seek_run)(struct checkpoint_view *v, uint32_t run, struct kv_slice from, struct checkpoint_cursor **out);
    /* As seek() in STORE_DEDUP, but from `sub` on among the rows of `from`. */
    enum kv_err (*seek_record)(struct checkpoint_view *v, struct kv_slice from, struct kv_slice sub,
                               struct checkpoint_cursor **out);
    enum kv_err (*next)(struct checkpoint_cursor *i, struct store_row *row); /* KV_NOT_FOUND: the end */
    void (*close)(struct checkpoint_cursor *i);
    /* Starts to bring the rows' pages into memory, and does not wait for them. Off the loop. NULL: there is no file. */
    void (*read_ahead)(struct checkpoint_view *v, const struct checkpoint_ahead *rows);
    /* The same for all rows of a short range, with their values. It waits for the leaves. */
    void (*read_range_ahead)(struct checkpoint_view *v, enum store_class class, struct kv_range range);
    /* Reads so many bytes of the file into memory, and waits for them. False: that was its end, or it is larger than
     * `file_bytes_max`. Off the loop. NULL: there is no file. */
    bool (*read_file_ahead)(struct checkpoint_view *v, uint64_t offset, uint64_t bytes, uint64_t file_bytes_max);
    /* Brings what get() will read for these keys of STORE_DATA into the processor's cache. Like get(), it may wait for
     * the disk. It changes no result. NULL: there is no file. */
    void (*prefetch)(struct checkpoint_view *v, const struct kv_slice *keys, uint32_t count);
    void (*touch)(struct kv_slice value);          /* of a row that was read: waits until all of it is in memory */
    uint64_t (*faults)(struct checkpoint_view *v); /* how often the calling thread has waited for a page so far */
    uint64_t (*rows)(struct checkpoint_view *v, enum store_class class); /* how many */
    uint64_t (*bytes_used)(struct checkpoint_view *v);                   /* of the pages that hold rows */
    enum kv_err (*format)(struct checkpoint_view *v, uint32_t *format);
    enum kv_err (*marks)(struct checkpoint_view *v, void (*each)(void *context, const struct checkpoint_mark *m),
                         void *context);

    /* Walks every page and row; no transaction is open. KV_CORRUPT: `why` says what is wrong where. */
    enum kv_err (*verify)(struct checkpoint *c, char *why, size_t why_size);
    /* Keys of rows whose values were found rotten when it was opened: their groups are not
     * intact (R21). */
    void (*rotten)(const struct checkpoint *c, void (*each)(void *context, struct kv_slice key, const char *where),
                   void *context);
    uint64_t (*bytes)(const struct checkpoint *c); /* on disk */
    /* About how large ranges are, as of the last commit; inside disk work(). KV_CORRUPT, KV_IO: it could not be read,
     * which says nothing about rows. */
    enum kv_err (*sizes)(struct checkpoint *c, struct checkpoint_size *of, uint32_t count);
    /* Gives back memory that past transactions left behind for reuse. On the loop, with neither
     * view nor transaction open. After an error only destroy() is legal. */
    enum kv_err (*trim)(struct checkpoint *c);
    /* Begins or continues to copy the state into a file without free pages; inside disk work(), between transactions.
     * An error ends the compaction, and changes nothing unless is_replaced. NULL: there is no file. */
    enum kv_err (*compact)(struct checkpoint *c, struct checkpoint_compaction *step);
    /* Returns the pages that no view can see to the file system, without needing room for a copy; inside disk work(),
     * between transactions. It changes no row. Errors as commit(). NULL: there is no file. */
    enum kv_err (*reclaim)(struct checkpoint *c, struct checkpoint_reclaim *step);
    /* On the loop: points `value` at a copy that the kernel can page out, until spill_release(). False: there is no
     * room. NULL: there is no file. */
    bool (*spill)(struct checkpoint *c, struct kv_slice *value);
    void (*spill_release)(struct checkpoint *c);
    void (*destroy)(struct checkpoint *c);
};
struct checkpoint {
    const struct checkpoint_ops *ops;
};
#endif
