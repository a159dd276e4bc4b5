#ifndef KV_ENV_UV_IMPL_H
#define KV_ENV_UV_IMPL_H
/* Private to env_uv*.c. env_uv.c: the loop's turn, tasks, timers, work, signals;
 * env_uv_net.c: listeners and sockets; env_uv_dns.c: host names; env_uv_filter.c: filters, such as TLS;
 * env_uv_threads.c: I/O threads. */
#include "client/base/buf.h"
#include "client/base/list.h"
#include "client/env/env_uv.h"

#include <pthread.h>
#include <uv.h>

enum { ENV_UV_READ_BYTES = 64 << 10,
       ENV_UV_RANDOMS = 32 };

struct env_uv_tasks { /* first in, first out */
    struct env_task *first, **last;
};

/* A socket's descriptor, for questions from any thread. It is closed only after `fd` has become -1. */
struct uv_descriptor {
    pthread_mutex_t lock;
    int fd;
};

/* What env_conn.impl points to. A connection is a stack of layers, each of which keeps the promises of env.h to the
 * one above it:
 *
 *   owner -> [relay to an I/O thread ->] [filter ->] socket */
struct uv_layer {
    const struct uv_layer_ops *ops;
    struct uv_descriptor *descriptor;
};
struct uv_layer_ops {
    void (*write)(struct uv_layer *l, struct env_write *w);
    void (*read)(struct uv_layer *l, bool on);
    void (*close)(struct uv_layer *l);
    uint64_t (*acked_bytes)(struct uv_layer *l);
};

struct uv_accepted { /* what a listener wants for its connections */
    uint32_t silence_ms;
    bool allows_half_close;
};

struct io_thread;
struct uv_conn;
struct uv_name;
struct uv_server;
struct uv_watch;
struct uv_work;

struct env_uv {
    struct env env;
    uv_loop_t loop;
    uv_thread_t thread; /* of env_uv_spawn() */
    int wake_fd;        /* an eventfd, written by whoever wakes the loop */
    uv_poll_t wake;
    uv_timer_t clock;     /* one for the earliest of `timers` */
    uv_prepare_t prepare; /* before the loop sleeps */
    uv_check_t check;     /* after the callbacks of ready I/O */
    uv_idle_t awake;      /* active: the loop must not sleep */
    struct env_uv_tasks posted, running;
    struct env_timer **timers; /* binary heap from [1] on */
    uint32_t timer_count, timer_capacity;
    uint64_t clock_deadline_ns; /* what `clock` is set to; 0 = not running */
    uint64_t randoms[ENV_UV_RANDOMS];
    uint32_t random_count; /* unused ones left */
    uint32_t works;        /* threads that have not reported back */
    bool once;             /* env_uv_run_once() is running ... */
    bool ran;              /* something has run, since then or since the loop last had nothing to do */
    _Atomic uint64_t linger_ns; /* With 0 the loop sleeps at once. The home loop sets this for an I/O thread. */
    uint64_t quiet_ns;     /* since when there is nothing to do */
    uint64_t crowded_ns;   /* until when others are taken to need the processor */
    uint32_t soon;         /* how many came and were done within linger_ns of late, up to SOON_MAX */
    struct uv_conn *conns; /* everything that is open or closing, for destroy */
    struct uv_server *servers;
    struct uv_watch *watches;
    struct uv_name *names;
    struct uv_work *running_works;
    struct kv_list filters; /* of connections on this loop */
    struct kv_buf plain;    /* what a filter has made of one read */
    struct io_thread *io_threads;
    uint32_t io_thread_count;
    struct kv_list relays; /* connections on those threads */
    bool has_orders;       /* for them, and env_uv_threads_flush() is due */
    bool is_abandoned;
    char read_buffer[ENV_UV_READ_BYTES]; /* on_bytes never nests: one is enough */
};

static inline struct env_uv *env_uv_of(struct env *e)
{
    return container_of(e, struct env_uv, env);
}

/* Never NULL. The calls of the seam that need memory (timer, connect, accept, work) cannot
 * refuse; a process that lost a timer would break promises, one that ends breaks none. */
void *env_uv_alloc(size_t size);
enum kv_err env_uv_err(int uv);
void env_uv_post(struct env *e, struct env_task *t);
void env_uv_unpost(struct env_uv *e, struct env_task *t); /* idempotent */

enum kv_err env_uv_listen(struct env *e, struct env_listener *l, const struct env_addr *a);
void env_uv_unlisten(struct env *e, struct env_listener *l);
void env_uv_connect(struct env *e, struct env_conn *c, const struct env_addr *to,
                    const struct env_addr *from);
void env_uv_write(struct env *e, struct env_conn *c, struct env_write *w);
void env_uv_read(struct env *e, struct env_conn *c, bool on);
void env_uv_close(struct env *e, struct env_conn *c);
bool env_uv_is_hung_up(struct env *e, struct env_conn *c);
uint64_t env_uv_quiet_ns(struct env *e, struct env_conn *c);
uint64_t env_uv_acked_bytes(struct env *e, struct env_conn *c);
void env_uv_limit_unsent(struct env *e, struct env_conn *c);
void env_uv_net_close(struct env_uv *e); /* starts closing every listener and connection */
void env_uv_net_abandon(struct env_uv *e); /* likewise, and their owners hear nothing more */
/* Makes an accepted socket a connection of this loop, and takes `descriptor->fd`, which it closes. */
void env_uv_adopt(struct env_uv *e, struct env_conn *c, struct uv_descriptor *descriptor, struct uv_accepted options);

/* Puts c->filter below `c`. Returns the connection that a socket must serve in its place. */
struct env_conn *env_uv_filter_insert(struct env_uv *e, struct env_conn *c, struct uv_descriptor *descriptor);
void env_uv_filters_abandon(struct env_uv *e); /* after their sockets */

void env_uv_threads_take(struct env_uv *e, struct env_conn *c, int fd, struct uv_accepted options); /* owns `fd` */
void env_uv_threads_flush(struct env_uv *e);   /* hands them the calls made so far */
void env_uv_threads_linger(struct env_uv *e);  /* Passes `linger_ns` on to the I/O threads. */
void env_uv_threads_deliver(struct env_uv *e); /* runs the callbacks for what they have done */
void env_uv_threads_close(struct env_uv *e);   /* starts closing their connections */
void env_uv_threads_stop(struct env_uv *e);    /* waits for them; the owners of connections hear nothing more */

/* An address of the name, without a port; `family` may be AF_UNSPEC. Returns 0, UV_EAI_NONAME, or UV_EALREADY: ask
 * again when env_uv_resolved() is called. */
int env_uv_resolve(struct env_uv *e, const char *host, int family, struct sockaddr_storage *out);
void env_uv_resolved(struct env_uv *e, const char *host);
void env_uv_dial_missed(struct env_uv *e, const char *host);
void env_uv_names_deliver(struct env_uv *e); /* Takes the answers that have come. */
void env_uv_names_free(struct env_uv *e);    /* Abandons the lookups that are under way. */
#endif
