#ifndef KVCTL_PIECE_H
#define KVCTL_PIECE_H
#include "client/base/arena.h"
#include "client/base/buf.h"
#include "client/base/op.h"
#include "server/rdb/rdb.h"

/* Turns the items of a collection into commands, and a bounded number of those into one transaction. */
struct piece {
    struct kv_slice key; /* borrowed */
    enum rdb_type type;
    /* private */
    struct kv_buf commands, args; /* of struct kv_txn_command and struct kv_slice */
    struct kv_buf group;          /* the name of the last one */
    struct kv_arena memory;
    size_t bytes;
    bool is_appending; /* the last command takes more elements */
    bool has_entries, failed;
};

/* Forgets what was added, and begins with a command that deletes the key. */
void piece_begin(struct piece *p, struct kv_slice key, enum rdb_type type);
void piece_add(struct piece *p, const struct rdb_item *item);
void piece_add_deadline(struct piece *p, uint64_t deadline_ms);
bool piece_is_full(const struct piece *p);
/* Appends the transaction (client/wire/txn.h), or sets out->failed. The next piece of the key starts empty. */
void piece_take(struct piece *p, struct kv_buf *out);
void piece_free(struct piece *p);
#endif
