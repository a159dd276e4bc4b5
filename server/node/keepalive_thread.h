#ifndef SERVER_WORKER_KEEPALIVE_THREAD_H
#define SERVER_WORKER_KEEPALIVE_THREAD_H
#include "server/cluster/net/keepalive.h"

/* Runs the keepalive on a libuv loop of its own. Blocking, from the main thread. */
struct keepalive_thread {
    struct env_uv *uv;
    struct keepalive *keepalive;
};

/* False: out of memory, file descriptors or threads; the process is to end. */
bool keepalive_thread_start(struct keepalive_thread *t, const struct config *c, const struct channel_identity *self);
void keepalive_thread_stop(struct keepalive_thread *t); /* after the worker */
#endif
