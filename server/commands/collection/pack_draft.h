#ifndef SERVER_PACK_DRAFT_H
#define SERVER_PACK_DRAFT_H
#include "server/commands/collection/pack.h"
#include "server/commands/exec.h"

/* A pack as the running command changes it. Elements are named by `suffix`, the key of their row from the tag on.
 * Until the command saves it, the places of a list or hash may have gaps. Its memory lasts as long as the command. */
struct pack_slot {
    struct kv_slice item; /* encoded */
    uint64_t place;       /* of a list or hash; the items of the other types have theirs in them */
};
struct pack_draft {
    struct exec *x;
    struct pack stored; /* as the command found it; of a new collection it is empty */
    uint32_t count, capacity;
    size_t item_bytes;
    struct pack_slot *slots; /* in order; NULL: nothing has changed */
    /* Of a hash's fields, in any order. They are rows of their own, so they come and go apart from their items. */
    struct pack_deadline *deadlines;
    uint32_t deadline_count;
};

/* `payload` may be NULL. With `sees_changes` it finds what the command has put, else what was stored. */
bool pack_draft_get(const struct pack_draft *d, struct kv_slice suffix, bool sees_changes, struct kv_slice *payload);
/* The payload is `first` and then `second`, where the sequence number of a hash field is all of `first`.
 * False: the row does not fit a pack, and the draft now lacks that element; or the command has ended. */
bool pack_draft_put(struct pack_draft *d, struct kv_slice suffix, struct kv_slice first, struct kv_slice second);
void pack_draft_delete(struct pack_draft *d, struct kv_slice suffix);

/* Lets the counts, `slots` and `deadlines` be read. False: the command has ended. */
bool pack_draft_begin(struct pack_draft *d);
struct pack_item pack_draft_item(const struct pack_draft *d, uint32_t index);
uint64_t pack_draft_place(const struct pack_draft *d, uint32_t index);
/* Returns the size of the pack; 0: the command has ended, or a deadline has no field. */
size_t pack_draft_encode(struct pack_draft *d, const struct value_trailer *trailer, uint8_t to[PACK_BYTES_MAX]);
#endif
