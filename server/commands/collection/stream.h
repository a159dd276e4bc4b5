#ifndef SERVER_STREAM_H
#define SERVER_STREAM_H
#include "server/commands/collection/collection.h"

/* The entries of a stream have their id as subkey. The payload is the RESP array of their fields and values, which is
 * how every reply shows them. stream_group.h has the rows of consumer groups. */

enum { STREAM_ID_BYTES = 16, STREAM_ID_TEXT_BYTES = 48 };
#define STREAM_ID_MIN ((struct stream_id){0, 0})
#define STREAM_ID_MAX ((struct stream_id){UINT64_MAX, UINT64_MAX})

int stream_id_cmp(struct stream_id a, struct stream_id b);
bool stream_id_next(struct stream_id *id); /* false: it was the highest */
void stream_id_add_to_key(struct element_key *key, struct stream_id id);
struct stream_id stream_id_of_subkey(struct kv_slice subkey); /* its last bytes */
struct kv_slice stream_id_format(struct stream_id id, char text[STREAM_ID_TEXT_BYTES]);
void stream_id_reply(struct exec *x, struct stream_id id);

/* "ms-sequence", or "ms" with `missing_sequence`. Does not refuse. */
bool stream_id_read(struct kv_slice text, uint64_t missing_sequence, struct stream_id *out);
/* These refuse. The ends of an interval may also be "-", "+", or an id behind "(" that is excluded. */
bool stream_id_parse(struct exec *x, struct kv_slice text, struct stream_id *out);
bool stream_id_parse_start(struct exec *x, struct kv_slice text, struct stream_id *out);
bool stream_id_parse_end(struct exec *x, struct kv_slice text, struct stream_id *out);
bool stream_id_refuse(struct exec *x);

struct stream_range { /* inclusive */
    struct stream_id start, end;
};
/* Narrows a cursor over rows whose keys end in an id. */
void stream_cursor_narrow(struct element_cursor *cursor, struct stream_range range);

struct stream_entry {
    struct stream_id id;
    struct kv_slice fields;
};
void stream_entry_key(struct collection *c, struct stream_id id, struct element_key *out);
bool stream_entry_get(struct collection *c, struct stream_id id, struct stream_entry *out);
/* `id` is above the last one. */
void stream_append(struct collection *c, struct stream_id id, const struct kv_slice *fields, uint32_t count);
void stream_cursor_open(struct element_cursor *cursor, struct collection *c, struct stream_range range,
                        bool is_descending, uint64_t expected);
bool stream_next(struct element_cursor *cursor, struct stream_entry *out);
bool stream_end_entry(struct collection *c, bool is_last, struct stream_entry *out);

void stream_reply_entry(struct exec *x, const struct stream_entry *e);
/* An array of at most `count` entries (0: all). Returns how many it has. */
size_t stream_reply_range(struct collection *c, struct stream_range range, bool is_descending, uint64_t count);
#endif
