#ifndef SERVER_HASH_FIELD_H
#define SERVER_HASH_FIELD_H
#include "server/commands/collection/field_deadlines.h"
#include "server/commands/collection/members.h"

/* One field of an open hash, which a command is about to change. */
struct field {
    struct element_key key;
    struct kv_slice name, payload;
    uint32_t sequence; /* if it is stored */
    bool exists;
    bool is_stored;     /* it exists, or is due */
    uint64_t stored_ms; /* its deadline, also if it is due; 0: none */
};

void field_load(struct collection *c, struct kv_slice name, struct field *f);
void field_find(struct collection *c, struct kv_slice name, struct field *f); /* leaves out the payload */
/* `deadline_ms` 0: none. */
void field_put(struct collection *c, const struct field *f, struct kv_slice value, uint64_t deadline_ms);
void field_remove(struct collection *c, const struct field *f); /* it must exist */

static inline uint64_t field_deadline(const struct field *f)
{
    return f->exists ? f->stored_ms : 0;
}
#endif
