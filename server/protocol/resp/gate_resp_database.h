#ifndef SERVER_GATE_RESP_DATABASE_H
#define SERVER_GATE_RESP_DATABASE_H
#include "server/protocol/resp/gate_resp.h"

/* SELECT. Many clients go on in database 0 after it has failed, so:
 * (1) SELECT of 0 to 15 succeeds at once. The connection keeps the number, and each command looks for its keyspace.
 * (2) Any other SELECT is refused only on the word of partition 0. If that cannot be had, the connection is closed.
 * (3) A command that needs a keyspace never runs without one. While dbN does not exist, plain reads are answered as in
 *     an empty database, and all other commands create it.
 * (4) Database 0 is the user's starting keyspace if access_table_has_own_zero() says so, and else `default`.
 *
 * What this node does not know it asks by a lookup (control/databases.h), which has no slot. Meanwhile the connection
 * takes no command. The outcome holds for the commands that had arrived when the lookup began. */
#define RESP_KEYSPACE_PENDING UINT32_MAX /* no keyspace has this id */
#define RESP_LOOKUP_ID        UINT64_MAX

struct resp_selection {
    uint32_t keyspace, database; /* as in resp_conn */
};
static inline struct resp_selection resp_selection(const struct resp_conn *c)
{
    return (struct resp_selection){c->keyspace, c->database};
}

/* Puts the connection in a user's starting keyspace. While this node knows none of that name, commands look for it. */
void resp_database_start(struct gate *g, const char *name);
/* What SELECT `word` would select. False: `error` says why not. */
bool resp_database_choose(struct gate *g, struct kv_slice word, struct resp_selection *out, struct kv_buf *error);
/* Returns the words of a COPY as the rest of the node must see them, which knows no user's database 0. They may be in
 * `room`, and *count may change. */
enum { RESP_COPY_WORDS_MAX = 6 };
const struct kv_slice *resp_database_copy_words(struct gate *g, const struct kv_slice *words, uint32_t *count,
                                                struct kv_slice room[RESP_COPY_WORDS_MAX]);
/* For CLIENT LIST and MONITOR, whose readers expect a number. A keyspace without one gets one that SELECT refuses. */
uint32_t resp_database_shown(const struct gate *g, struct resp_selection selection);

enum resp_prepared {
    RESP_READY,    /* run or queue it */
    RESP_ANSWERED, /* the answer stands in the connection's scratch */
    RESP_NOT_YET   /* try again after the next reply */
};
/* Before a command runs or is queued. `local` is NULL for the operation `op`. */
enum resp_prepared resp_database_prepare(struct gate *g, enum kv_op op, const struct resp_command *local,
                                         const struct kv_slice *args, uint32_t count);
void resp_database_reply(struct resp_conn *c, const struct kv_reply *reply); /* to RESP_LOOKUP_ID */
void resp_database_reset(struct resp_conn *c);                               /* frees the last outcome */
#endif
