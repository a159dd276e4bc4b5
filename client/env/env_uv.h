#ifndef KV_ENV_UV_H
#define KV_ENV_UV_H
#include "client/env/env.h"

/* The env on libuv: one loop, one thread. TCP_NODELAY and keep-alive are set on
 * every connection; a write that the socket takes at once never allocates. Creating
 * one sets SIGPIPE to be ignored, unless the program handles it, and calls kv_streams_reserve(). Out of memory in a
 * call that cannot refuse (timer, connect, accept, work) aborts the process.
 * KV_NO_SPACE: out of descriptors or memory. */
struct env_uv;
enum kv_err env_uv_create(struct env_uv **out);
struct env *env_uv_env(struct env_uv *e);
void env_uv_run(struct env_uv *e); /* until env_uv_stop(), from the owning thread */
/* env_uv_run() on a thread of its own, until env_uv_stop() is called there; then env_uv_join(). KV_NO_SPACE: no thread. */
enum kv_err env_uv_spawn(struct env_uv *e);
/* The stack of that thread, whatever `ulimit -s` says; a script can need more than 2 MiB */
enum { ENV_UV_STACK_BYTES = 8 << 20 };
void env_uv_join(struct env_uv *e);
void env_uv_run_once(struct env_uv *e); /* one turn; blocks until something happens */
/* For env_uv_run(): while things keep coming within `ns` of the loop having nothing to do, it waits for
 * that long awake, yielding, before it sleeps. 0, the default, never does. Its I/O threads do the same. */
void env_uv_linger(struct env_uv *e, uint64_t ns);
/* Starts I/O threads for listeners that allow them, once. Returns how many have started:
 * fewer than `count` for lack of threads, descriptors or memory. They end with env_uv_abandon() or env_uv_destroy(). */
uint32_t env_uv_start_threads(struct env_uv *e, uint32_t count);
void env_uv_stop(struct env_uv *e); /* from a callback on the loop */
/* Calls `fire` on the loop for every `signum` from now on; not SIGKILL or SIGSTOP. */
void env_uv_signal(struct env_uv *e, int signum, void (*fire)(void *context, int signum),
                   void *context);
/* For an owner that frees its memory before env_uv_destroy(), which runs the loop. Call it first, outside the loop.
 * It closes all sockets, and no callback runs from then on but done() of work. */
void env_uv_abandon(struct env_uv *e);
void env_uv_destroy(struct env_uv *e); /* closes what is left, runs the callbacks, frees */
/* This side's address of a connection. False: it is closed. */
bool env_uv_local_address(const struct env_conn *c, struct env_addr *out);
#endif
