#ifndef KVCTL_PIECE_H
#define KVCTL_PIECE_H
#include "server/commands/rdb/rdb.h"
#include "tools/kvctl/load/transaction.h"

/* Turns the items of a value into commands, and a bounded number of those into one transaction. */
struct piece {
    struct kv_slice key; /* borrowed */
    enum rdb_type type;
    struct transaction commands;
    /* private */
    struct kv_buf group; /* the name of the last one */
    bool is_appending;   /* the last command takes more elements */
    bool has_entries;
};

/* Forgets what was added, and begins with a command that deletes the key. */
void piece_begin(struct piece *p, struct kv_slice key, enum rdb_type type);
void piece_add(struct piece *p, const struct rdb_item *item);
void piece_add_deadline(struct piece *p, uint64_t deadline_ms);
/* A large item gets a piece of its own, since it may be all that one command can write. */
bool piece_has_room(const struct piece *p, const struct rdb_item *item);
void piece_clear(struct piece *p); /* begins the next piece of the key */
void piece_free(struct piece *p);
#endif
