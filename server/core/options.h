#ifndef SERVER_CORE_OPTIONS_H
#define SERVER_CORE_OPTIONS_H
#include "client/env/env.h"
#include "client/wire/channel.h"
#include "server/core/config.h"
#include "server/core/journal.h"
#include "server/core/keys.h"
#include "server/core/users.h"
#include "storage/store/store.h"

/* What a worker is given by the program that runs it: the real node, or the simulator. */
struct worker;
struct keepalive;
struct mailbox;
struct tls;

struct worker_options { /* all outlive the worker */
    const struct config *config;
    struct env *env;
    struct disk *disk;
    struct checkpoint *checkpoint;
    const struct channel_identity *identity;
    const struct keys_allowed *clients;
    const struct users *users; /* of the Redis ports; NULL: nobody but `default` */
    bool publishes_files;      /* copies both, and resp.password, into partition 0 for nodes that have none */
    struct tls *tls;           /* of all ports but the native one; NULL: they are not encrypted */
    struct journal *journal;
    struct keepalive *keepalive; /* one for all workers of the node; NULL: lag excuses nothing */
    bool (*local_address)(const struct env_conn *c, struct env_addr *out); /* of `env`; may be NULL */
    void (*stop_wanted)(void *context); /* poisoned or told to stop: call worker_stop() */
    void *context;
    bool keeps_history; /* for worker_group_next(): a hash over every applied entry costs as much as its checksum */
    /* A node of several workers (siblings.h): which of how many this one is; count 0 or 1: it is alone. */
    uint32_t index, count;
    struct worker *first;                   /* of the others: worker 0, which was created before them; looked at by worker_create() alone */
    struct mailbox *const *in, *const *out; /* by who is at the other end: of worker 0 one for each of the others, of them [0] */
    void (*ended)(void *context);           /* of the others, once: worker 0 has stopped, and so has this one */
};
#endif
