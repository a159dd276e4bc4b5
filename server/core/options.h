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
struct tls;

/* The files that a running node reads again when they change. */
enum reloaded_file { RELOADED_TLS, RELOADED_USERS, RELOADED_CLIENTS, RELOADED_COUNT };
struct refusals {
    char why[RELOADED_COUNT][512]; /* Why the node keeps a file's earlier contents. Empty: it has taken the file. */
};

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
    const struct refusals *refusals; /* NULL: no file is read again */
    struct journal *journal;
    struct keepalive *keepalive;                                           /* NULL: lag excuses nothing */
    bool (*local_address)(const struct env_conn *c, struct env_addr *out); /* of `env`; may be NULL */
    uint64_t (*spare_bytes)(void);                                         /* these two as in store_options */
    bool may_borrow;
    void (*stop_wanted)(void *context); /* poisoned or told to stop: call worker_stop() */
    void *context;
    bool keeps_history; /* for worker_group_next(): a hash over every applied entry costs as much as its checksum */
};
#endif
