#ifndef SERVER_COMMANDS_CHUNKS_H
#define SERVER_COMMANDS_CHUNKS_H
#include "client/base/map.h"
#include "server/commands/collection/collection.h"
#include "server/commands/events.h"
#include "server/commands/txn/txn_plan.h"

/* Runs a large command a chunk at a time, in bounded memory. Its keys are locked, so their rows stand still.
 *
 * The command's ordinary function runs once for each chunk. It parses and opens its keys as always, and then branches:
 *
 *     if (chunks_divide(x)) {
 *         struct progress *p = chunks_state(x, sizeof *p);
 *         .. chunks_target_open(x, key, type, &target)
 *         while (chunk_reader_next(x, p->reader, &e)) .. write to the target
 *         chunks_target_store(&target);
 *     }
 *
 * A run is paused when a reader has no rows left or a chunk has been written. Of a paused run only the element rows
 * that it has put count, and they are staged (staging.h). The first run that is not paused gives the reply and the
 * effects. element_get() works too, but a miss discards the run, so it must come before the first write. */

struct chunk_key {
    struct kv_buf data; /* what the next step sends for this key */
    bool is_source, is_target, has_staged;
};

struct chunks {
    /* Set by the caller. */
    size_t reply_bytes_max; /* a command that may return less than there is stops here */
    uint64_t record_ms;     /* the stamp of its dedup record */
    struct overlay rows;    /* the heads and dedup records that TXLOCK returned */

    struct chunk_key *keys; /* one for each key of the plan */
    struct kv_buf reply;
    bool keeps_reply; /* set by a command that builds its reply over many runs */

    /* Private. */
    struct exec_state state;
    struct exec *x; /* the run under way */
    const struct txn_plan *plan;
    enum kv_key_kind kind;
    struct kv_map owners; /* start of a key's digest -> its chunk_key */
    struct kv_arena memory;
    struct kv_buf changes;
    struct chunk_buffer *buffers;
    struct chunk_reader *readers;
    void *progress;
    union collection_head target_head;
    uint8_t target_flags;
    size_t chunk_start; /* in x->rows */
    uint64_t walked;    /* elements of ranges, whose size was not known before */
    bool is_paused;
};

/* ---- for the coordinator ---- */

/* The plan is of one bare command, and outlives the chunks. False: out of memory. Call chunks_free() in any case. */
bool chunks_init(struct chunks *ch, const struct txn_plan *plan, enum kv_key_kind kind);
void chunks_free(struct chunks *ch);
size_t chunks_bytes(const struct chunks *ch);

enum chunks_outcome {
    CHUNKS_PAUSED,    /* the keys' data are rows to stage; after that, fetch what chunks_want() asks for */
    CHUNKS_DONE,      /* the keys' data are the effects to commit, also of a refusal; `reply` is complete */
    CHUNKS_UNDIVIDED, /* this form of the command cannot run in chunks */
    CHUNKS_CORRUPT,
    CHUNKS_NO_MEMORY
};
/* Of `context` only the inputs of exec_run() are used. With a `sequence_sub` the effects include a dedup record. */
enum chunks_outcome chunks_run(struct chunks *ch, const struct exec *context, const uint8_t *sequence_sub);
/* The recorded reply of an earlier attempt, if it was not refused for its size. It is put into ch->reply. */
bool chunks_find_record(struct chunks *ch, const struct exec *context, const uint8_t *sequence_sub,
                        struct kv_reply *out);
/* Makes the keys' data the wants of a TXFETCH. False: the next run needs no rows. */
bool chunks_want(struct chunks *ch);
/* Takes the answer for one key. */
void chunks_take(struct chunks *ch, uint32_t key, struct kv_slice changes);

/* ---- for commands ---- */

/* Says that the command could run in chunks from here on. True: it does. */
static inline bool chunks_divide(struct exec *x)
{
    x->is_divisible = entry_has(x, ENTRY_LARGE_COMMANDS);
    if (x->chunks != NULL) x->chunks->chunk_start = x->rows->size;
    return x->chunks != NULL;
}
/* False: the run is paused, or the command has ended. */
bool chunks_go_on(struct exec *x);
/* The same, but first pauses a run that has written a chunk. */
bool chunks_have_room(struct exec *x);
/* Pauses a run that has computed for long. It must have made progress. */
static inline void chunks_pause(struct exec *x)
{
    x->chunks->is_paused = true;
}
/* For a loop that cannot pause: refuses a chunk that would not fit a log entry. */
bool chunks_fit(struct exec *x);
/* Refuses a command that reads so many elements, if that is too many. */
bool chunks_expect(struct exec *x, uint64_t elements);

/* All three are zeroed at first, and last until the command is done. NULL: it has ended. */
void *chunks_state(struct exec *x, size_t size); /* the same memory in every run */
void *chunks_alloc(struct exec *x, size_t size);
struct kv_buf *chunks_buffer(struct exec *x);

/* The collection that will replace the key, as far as earlier runs have built it. Its rows cannot be read. */
bool chunks_target_open(struct exec *x, struct kv_slice user_key, enum value_type type, struct collection *c);
/* Ends this run's work on it. True: it is complete; the key keeps its old value unless the caller saves it. */
bool chunks_target_close(struct collection *c);
/* Closes it; if it is complete, saves it without a deadline and replies with its size. */
void chunks_target_store(struct collection *c);

/* ---- chunk_reader.c ---- */

struct chunk_reader {
    uint32_t order; /* the caller's */
    /* Private. */
    struct chunk_reader *next;
    uint32_t key;
    enum value_type type;
    bool is_descending, is_opaque, is_point, is_starved, is_asked;
    struct element_key from, to; /* what is left to fetch */
    struct kv_buf *page;         /* changes */
    size_t row_bytes;            /* of the first of them, once it is in `row`; else 0 */
    struct element row;
};

/* Over what an unread cursor covers. NULL: the command has ended; the functions below accept that. */
struct chunk_reader *chunk_reader_open(const struct element_cursor *cursor);
struct chunk_reader *chunk_reader_of_tag(struct collection *c, uint8_t tag);
/* False: there is no further row, or chunks_go_on() is false. A row is valid until the run ends. */
bool chunk_reader_peek(struct exec *x, struct chunk_reader *r, struct element *out);
void chunk_reader_skip(struct chunk_reader *r); /* the row that was peeked at */
bool chunk_reader_next(struct exec *x, struct chunk_reader *r, struct element *out);
void chunk_reader_seek(struct chunk_reader *r, const struct element_key *key); /* ascending: drops the rows below */
void chunk_reader_close(struct chunk_reader *r);
/* exec_state.get_row for an element. */
enum kv_err chunk_reader_get(struct exec *x, struct store_row *row);
/* The index of the key that an element belongs to; UINT32_MAX: none. */
uint32_t chunks_owner(const struct chunks *ch, struct kv_slice element);
#endif
