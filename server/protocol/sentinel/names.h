#ifndef SERVER_PROTOCOL_SENTINEL_NAMES_H
#define SERVER_PROTOCOL_SENTINEL_NAMES_H
#include "server/core/access_table.h"
#include "server/core/node.h"

/* The names under which clients ask for the master.
 *
 * The operator sets them with `kvctl sentinel set`, as rows of the access table, which every node keeps a copy of.
 * Without such rows, resp.sentinel_names applies. Any other name is then refused, since it means another cluster.
 *
 * While neither is set, every name is answered. Clients ignore the events of other names, and may listen to a node that
 * they never asked. So a node adds each new name to the access table, and all nodes send events for it. */
enum {
    SENTINEL_NAME_BYTES_MAX = 128, /* of a master, a channel or a pattern */
    SENTINEL_NAMES_MAX = ACCESS_MASTERS_MAX,
    SENTINEL_REFUSED_MAX = 4,
    SENTINEL_REFUSED_S = 600 /* for how long doctor reports a refusal */
};

struct sentinel_name {
    uint32_t size;
    uint8_t bytes[SENTINEL_NAME_BYTES_MAX];
};

static inline struct kv_slice sentinel_name(const struct sentinel_name *name)
{
    return kv_slice(name->bytes, name->size);
}

struct sentinel_names {
    struct asked_name {
        struct sentinel_name name;
        uint64_t asked_ns; /* 0: the slot is free */
        bool needs_row;
    } answered[SENTINEL_NAMES_MAX], refused[SENTINEL_REFUSED_MAX]; /* the latest ones */
    uint64_t edit_ns; /* the earliest time for the next change of the access table */
    bool is_editing;
    bool has_unstored; /* some name may need a row */
};

struct name_list { /* valid until the next turn */
    uint32_t count;
    struct kv_slice at[2 * SENTINEL_NAMES_MAX + 1];
};

void names_listed(const struct worker *w, struct name_list *out);    /* in SENTINEL MASTERS */
void names_announced(const struct worker *w, struct name_list *out); /* in events */
void names_refused(const struct worker *w, struct name_list *out);   /* recently, and they still would be */
/* Takes note that a client has asked for `name`. False: this cluster has other names. */
bool names_admit(struct worker *w, struct kv_slice name);
void names_tick(struct worker *w, uint64_t now_ns);
#endif
