#ifndef SERVER_COLLECTION_H
#define SERVER_COLLECTION_H
#include "server/commands/collection/element_key.h"
#include "server/commands/collection/pack_draft.h"
#include "server/commands/collection/stream_block.h"
#include "server/commands/exec_command.h"

/* A collection is a head and one row for each element. The head is the key's DATA row, so it has the type, the version
 * and the deadline. A command opens the collection, reads and changes elements, and saves it:
 *
 *     struct collection c;
 *     if (!collection_open(x, a[0], VALUE_SET, &c)) return;
 *     ...
 *     collection_save(&c);
 *
 * (1) A command that changes an element rewrites the head.
 * (2) Only a stream exists without elements.
 * (3) No element outlives its head. An expired head hides its elements until a write deletes them.
 * (4) A new hash, set, list or sorted set is packed: its head holds the elements (pack.h), and the functions here show
 *     them as rows. When it outgrows a pack it spills into real rows, for good.
 *
 * After a refusal or failure all functions here do nothing and find nothing, so a command need not check each call. */

/* In the head's flags: Redis would have left its compact encoding. Until then members are listed in Redis's order. */
enum { COLLECTION_FLAG_LARGE = 4 };

struct stream_state {  /* of one command (stream.h) */
    uint8_t *memory;   /* of the open block, once it is changed */
    bool is_overtaken; /* by an entry with a row of its own, so the open block must be sealed */
    bool is_passing;   /* a lookup's row is valid only until the next one */
    bool has_found;    /* the last lookup: `found` is the first row from `sought` on */
    struct stream_id sought;
    struct stream_row found;
};

struct field_state; /* field_deadlines.c */

struct collection {
    struct exec *x;
    enum value_type type;
    bool exists;     /* it did when it was opened */
    bool is_changed; /* set by every write of an element; set it after a change to the head alone */
    bool is_staged;  /* by collection_stage() */
    bool needs_only_names; /* the caller may set it: it uses no value of the members that it lists */
    uint8_t flags;
    union collection_head head; /* zero if it does not exist */
    struct kv_slice tail;       /* saved behind the head's words: the root of a rank tree, or a stream's open block */
    void (*before_save)(struct collection *c); /* adds derived rows, and may set `tail` */
    struct zset_note *notes;                   /* for that function (zset_tree.h) */
    struct stream_state stream;
    struct field_state *fields; /* NULL: the command has not used the deadlines of a hash yet */
    /* private */
    struct exec_entry entry;
    bool is_writable;
    bool was_packed, is_packed; /* when it was opened; still */
    struct pack_draft pack;
    size_t spilled_bytes; /* of rows that the command did not ask for, and that no limit refuses */
    struct written_row **written;
    uint32_t written_count, written_buckets;
    uint16_t prefix_size; /* 0: not computed yet */
    uint8_t prefix[ELEMENT_PREFIX_BYTES_MAX];
};

/* False: refused (another type), failed, or only probing. */
bool collection_open(struct exec *x, struct kv_slice user_key, enum value_type type, struct collection *c);
/* Opens a key of whatever type it has, for the caller to check. A missing key counts as `fallback`. */
bool collection_open_any(struct exec *x, struct kv_slice user_key, enum value_type fallback, struct collection *c);
/* From a live row that the caller has. `key` is encoded. */
bool collection_open_row(struct exec *x, struct kv_slice key, const struct value *head, struct collection *c);
/* An empty collection without a deadline, which replaces whatever the key holds when it is saved. */
bool collection_replace(struct exec *x, struct kv_slice user_key, enum value_type type, struct collection *c);
/* The same in the generation that the key does not use. Its old elements stay (bulk/chunks.h). */
bool collection_stage(struct exec *x, struct kv_slice user_key, enum value_type type, struct collection *c);
/* If anything changed, writes the head, or deletes it with the last element. */
void collection_save(struct collection *c);
/* The same with another deadline; 0: none. */
void collection_save_until(struct collection *c, uint64_t expire_ms);
/* Deletes the key with all its elements, instead of collection_save(). */
void collection_delete(struct collection *c);
/* Whether a new collection under this key begins as a pack. */
bool collection_may_pack(const struct exec *x, const struct kv_key *key, enum value_type type);
/* Whether a boundary of its partition would separate the encoded key from its element rows. */
bool collection_key_is_cut(const struct exec *x, struct kv_slice key);
/* Refuses a command that writes more than command_write_bytes, which may then run in chunks. Always returns false. */
bool collection_refuse_writes(struct exec *x);
bool collection_copy(struct exec *x, const struct exec_entry *from, const struct kv_key *to);
/* The approximate size of a live collection's rows, from a sample, without an open block. It must be no pack. */
uint64_t collection_bytes(struct exec *x, const struct exec_entry *e);

/* Memory until the command ends. NULL: refused or failed. */
void *collection_alloc(struct exec *x, size_t count, size_t size);
/* The same for the upkeep of a pack, a block or a rank tree, which no limit of a command refuses. */
void *upkeep_alloc(struct exec *x, size_t size);
/* Counts one step against server_limits.command_rows. False: the command is to stop. */
bool collection_work(struct exec *x);

/* Whether a command may go on building its reply, which for a write is bounded before it takes the node's memory. */
bool collection_may_reply(struct exec *x);

/* ---- elements ---- */

/* Begins the key of an element: prefix and tag. */
void element_key_of(struct collection *c, uint8_t tag, struct element_key *out);

/* A command reads the state as it was before. After this call element_get(), but no cursor, also sees the command's
 * own puts and deletes. */
void collection_read_own_writes(struct collection *c);

/* `payload` may be NULL. */
bool element_get(struct collection *c, const struct element_key *key, struct kv_slice *payload);
/* The same, but the payload is valid only until the next lookup, and so counts as no memory. */
bool element_peek(struct collection *c, const struct element_key *key, struct kv_slice *payload);
/* Refuses the command because a row that the head promises is missing. Always returns false. */
bool element_missing(struct collection *c);
/* Likewise because what it has read is not of the collection's type. */
bool element_malformed(struct collection *c);
/* Refuses an element whose row, of that size, a backup could not hold. */
bool element_fits(struct collection *c, size_t row_bytes);
/* The payload is `first` followed by `second`. */
void element_put(struct collection *c, const struct element_key *key, struct kv_slice first, struct kv_slice second);
void element_delete(struct collection *c, const struct element_key *key);
void element_delete_range(struct collection *c, const struct element_key *from, const struct element_key *to);

struct element {
    struct kv_slice subkey, payload; /* valid until the command ends */
};
/* The name that element_key_add_name() put at `offset` of the subkey. Call it once, before using the payload. */
struct kv_slice element_take_name(struct element *e, size_t offset);

enum { ELEMENT_PAGE_ROWS = 64 };
struct element_cursor {
    struct element_key from, to; /* what is left to read; the caller may narrow it before the first element_next() */
    /* The caller may set it, for one cursor at a time: an element is then valid only until the next one is taken. A
     * long walk needs that, or it keeps every row that the store has decompressed. */
    bool is_passing;
    /* private */
    struct collection *c;
    bool is_descending, has_more;
    bool needs_only_names; /* of members; their payloads may then be empty */
    bool is_opaque; /* its rows are not decoded */
    uint64_t expected;
    uint32_t row_count, row_next;
    struct store_row rows[ELEMENT_PAGE_ROWS];
};
/* Over all rows whose key begins with `start`. `expected` is how many the caller will probably take. */
void element_cursor_open(struct element_cursor *cursor, struct collection *c, const struct element_key *start,
                         bool is_descending, uint64_t expected);
bool element_next(struct element_cursor *cursor, struct element *out);
#endif
