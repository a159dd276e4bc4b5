/* Listeners and connections on libuv.
 * (1) A uv_conn lives from connect or accept until libuv's close callback; the owner's
 *     env_conn is its own again inside on_close, which is that callback's last act.
 * (2) At most one write is open; its done() runs before on_close, whatever happens.
 * (3) After on_bytes, on_open and done nothing of the uv_conn is touched but `closing`:
 *     freeing waits for the close callback, which runs in a later phase of the turn. */
#include "client/env/env_uv_impl.h"

#include <assert.h>
#include <fcntl.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "client/base/host.h"
#include "client/env/streams.h"

enum { BACKLOG = 1024, KEEPALIVE_SECONDS = 60, PARTS_ON_STACK = 64 };

struct uv_conn {
    struct uv_layer layer;
    struct uv_descriptor descriptor; /* that of `layer`, unless the socket came from another loop */
    uv_tcp_t tcp;
    uv_connect_t connecting;
    uv_write_t writing;
    struct env_uv *e;
    struct env_conn *c;
    struct env_write *write;  /* open, or NULL */
    enum kv_err write_err;    /* its result, once `written` is posted */
    struct env_task written;  /* tells done() */
    struct env_task failed;   /* tells on_open() of a dial that failed at once */
    enum kv_err err;          /* `failed`: why; `closing`: for on_close */
    uint64_t written_bytes;   /* of all writes, the open one included */
    bool open, closing, paused, allows_half_close;
    bool resolving;               /* it waits for the address of c->peer */
    struct sockaddr_storage from; /* AF_UNSPEC: any */
    struct uv_conn *next, *previous;
};

struct uv_server {
    uv_tcp_t tcp;
    struct env_uv *e;
    struct env_listener *l; /* NULL once unlistened */
    struct uv_server *next, *previous;
};

/* --- addresses --- */

static bool addr_parse(const struct env_addr *a, const char *any, struct sockaddr_storage *out)
{
    const char *host = a->host[0] == 0 ? any : a->host;
    return uv_ip4_addr(host, a->port, (struct sockaddr_in *)out) == 0 ||
           uv_ip6_addr(host, a->port, (struct sockaddr_in6 *)out) == 0;
}

static void addr_format(const struct sockaddr_storage *from, struct env_addr *out)
{
    *out = (struct env_addr){0};
    char host[sizeof out->host] = "";
    if (from->ss_family == AF_INET) {
        const struct sockaddr_in *v4 = (const struct sockaddr_in *)from;
        uv_ip4_name(v4, host, sizeof host);
        out->port = ntohs(v4->sin_port);
    } else if (from->ss_family == AF_INET6) {
        const struct sockaddr_in6 *v6 = (const struct sockaddr_in6 *)from;
        uv_ip6_name(v6, host, sizeof host);
        out->port = ntohs(v6->sin6_port);
    }
    /* An IPv4 peer of a dual-stack listener: one name for one address. */
    static const char mapped[] = "::ffff:";
    bool v4 = strncmp(host, mapped, sizeof mapped - 1) == 0 && strchr(host, '.') != NULL;
    snprintf(out->host, sizeof out->host, "%s", v4 ? host + sizeof mapped - 1 : host);
}

/* --- connections --- */

static const struct uv_layer_ops socket_ops;

static void descriptor_set(struct uv_descriptor *d, int fd)
{
    pthread_mutex_lock(&d->lock);
    d->fd = fd;
    pthread_mutex_unlock(&d->lock);
}

static struct uv_conn *conn_new(struct env_uv *e)
{
    struct uv_conn *x = env_uv_alloc(sizeof *x);
    x->descriptor = (struct uv_descriptor){.lock = PTHREAD_MUTEX_INITIALIZER, .fd = -1};
    x->layer = (struct uv_layer){.ops = &socket_ops, .descriptor = &x->descriptor};
    x->e = e;
    x->next = e->conns;
    if (x->next != NULL) x->next->previous = x;
    e->conns = x;
    return x;
}

static void conn_free(struct uv_conn *x)
{
    if (x->next != NULL) x->next->previous = x->previous;
    if (x->previous != NULL) {
        x->previous->next = x->next;
    } else {
        x->e->conns = x->next;
    }
    free(x);
}

static void conn_write_done(struct uv_conn *x, enum kv_err err)
{
    struct env_write *w = x->write;
    if (w == NULL) return;
    env_uv_unpost(x->e, &x->written);
    x->write = NULL;
    w->impl = NULL;
    w->done(w, err);
}

static void on_conn_closed(uv_handle_t *h)
{
    struct uv_conn *x = h->data;
    struct env_conn *c = x->c;
    x->e->ran = true;
    if (c == NULL) { /* never accepted */
        conn_free(x);
        return;
    }
    conn_write_done(x, x->written.queued ? x->write_err : KV_CLOSED);
    conn_write_done(x, KV_CLOSED); /* a done() that saw success may have begun the next write */
    assert(x->write == NULL);      /* done() may not write again after an error */
    enum kv_err err = x->err;
    conn_free(x);
    c->impl = NULL;
    c->on_close(c, err);
}

static void conn_close(struct uv_conn *x, enum kv_err err)
{
    if (x->closing) return;
    x->closing = true;
    x->err = err;
    if (x->c != NULL && !x->open && !x->resolving) env_uv_dial_missed(x->e, x->c->peer.host);
    env_uv_unpost(x->e, &x->failed);
    descriptor_set(x->layer.descriptor, -1);
    /* In the middle of a write the stream is cut: a reset says so, and does not wait for a reader who never reads. */
    bool cut = x->write != NULL && !x->written.queued;
    if (!cut || uv_tcp_close_reset(&x->tcp, on_conn_closed) != 0) uv_close((uv_handle_t *)&x->tcp, on_conn_closed);
}

static void on_alloc(uv_handle_t *h, size_t suggested, uv_buf_t *buf)
{
    (void)suggested;
    struct uv_conn *x = h->data;
    *buf = uv_buf_init(x->e->read_buffer, sizeof x->e->read_buffer);
}

static void on_read(uv_stream_t *s, ssize_t size, const uv_buf_t *buf)
{
    struct uv_conn *x = s->data;
    if (size == 0) return; /* EAGAIN */
    x->e->ran = true;
    if (size == UV_EOF && x->allows_half_close) { /* libuv has stopped reading */
        x->c->on_bytes(x->c, kv_slice(NULL, 0));
        return;
    }
    if (size < 0) {
        conn_close(x, env_uv_err((int)size));
        return;
    }
    x->c->on_bytes(x->c, kv_slice(buf->base, (size_t)size));
}

static void conn_read_start(struct uv_conn *x)
{
    int failed = uv_read_start((uv_stream_t *)&x->tcp, on_alloc, on_read);
    if (failed != 0) conn_close(x, env_uv_err(failed));
}

/* Half-open connections: probes find who is silent while idle, the user timeout who leaves bytes
 * unacknowledged. Best effort: what the platform lacks it does later by itself. */
static void conn_bound_silence(struct uv_conn *x, uint32_t silence_ms)
{
    uv_os_fd_t fd;
    if (silence_ms == 0 || uv_fileno((uv_handle_t *)&x->tcp, &fd) != 0) return;
    unsigned limit = silence_ms;
    int idle = (int)(silence_ms / 2000), every = (int)(silence_ms / 8000), probes = 4;
    if (idle < 1) idle = 1;
    if (every < 1) every = 1;
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle, sizeof idle);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &every, sizeof every);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &probes, sizeof probes);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &limit, sizeof limit);
}

static void conn_opened(struct uv_conn *x, uint32_t silence_ms)
{
    uv_os_fd_t fd;
    if (uv_fileno((uv_handle_t *)&x->tcp, &fd) == 0) descriptor_set(x->layer.descriptor, fd);
    x->open = true;
    uv_tcp_nodelay(&x->tcp, 1);
    uv_tcp_keepalive(&x->tcp, 1, KEEPALIVE_SECONDS);
    conn_bound_silence(x, silence_ms);
    if (!x->paused) conn_read_start(x);
}

static void conn_dial_failed(struct uv_conn *x, enum kv_err err)
{
    conn_close(x, err);
    x->c->on_open(x->c, err);
}

static void on_dial_failed(struct env_task *t)
{
    struct uv_conn *x = container_of(t, struct uv_conn, failed);
    conn_dial_failed(x, x->err);
}

static void on_connect(uv_connect_t *request, int status)
{
    struct uv_conn *x = container_of(request, struct uv_conn, connecting);
    if (x->closing) return; /* cancelled by close: on_close is all there is to say */
    x->e->ran = true;
    if (status != 0) {
        x->c->why = uv_strerror(status);
        conn_dial_failed(x, env_uv_err(status));
        return;
    }
    conn_opened(x, 0);
    if (!x->closing) x->c->on_open(x->c, KV_OK);
}

/* Many connections from one address to one port: choose the local port as late as the
 * remote end is known, else 28,000 of them use up the address. */
static int conn_bind(struct uv_conn *x)
{
    uv_os_fd_t fd;
    int failed = uv_fileno((uv_handle_t *)&x->tcp, &fd);
    if (failed != 0) return failed;
    int on = 1;
    (void)setsockopt(fd, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on, sizeof on); /* a courtesy */
    return uv_tcp_bind(&x->tcp, (const struct sockaddr *)&x->from, 0);
}

static int remote_address(struct uv_conn *x, struct sockaddr_storage *out)
{
    const struct env_addr *to = &x->c->peer;
    if (kv_host_kind(kv_str(to->host)) == KV_HOST_INVALID) return UV_EINVAL;
    if (addr_parse(to, "", out)) return 0;
    int failed = env_uv_resolve(x->e, to->host, x->from.ss_family, out);
    if (failed == 0 && out->ss_family == AF_INET) ((struct sockaddr_in *)out)->sin_port = htons(to->port);
    else if (failed == 0) ((struct sockaddr_in6 *)out)->sin6_port = htons(to->port);
    return failed;
}

static int conn_dial(struct uv_conn *x)
{
    struct sockaddr_storage remote;
    int failed = remote_address(x, &remote);
    x->resolving = failed == UV_EALREADY;
    if (failed != 0) return x->resolving ? 0 : failed;
    if (x->from.ss_family != AF_UNSPEC && x->from.ss_family != remote.ss_family) return UV_EINVAL;
    if (x->from.ss_family != AF_UNSPEC) failed = conn_bind(x);
    return failed != 0 ? failed : uv_tcp_connect(&x->connecting, &x->tcp, (const struct sockaddr *)&remote, on_connect);
}

static void conn_dial_result(struct uv_conn *x, int failed)
{
    if (failed == 0) return;
    x->c->why = failed == UV_EAI_NONAME ? ENV_UNKNOWN_NAME : uv_strerror(failed);
    x->err = env_uv_err(failed);
    x->failed.run = on_dial_failed;
    env_uv_post(&x->e->env, &x->failed);
}

void env_uv_resolved(struct env_uv *e, const char *host)
{
    for (struct uv_conn *x = e->conns; x != NULL; x = x->next)
        if (x->resolving && !x->closing && strcmp(x->c->peer.host, host) == 0) conn_dial_result(x, conn_dial(x));
}

void env_uv_connect(struct env *env, struct env_conn *c, const struct env_addr *to,
                    const struct env_addr *from)
{
    struct env_uv *e = env_uv_of(env);
    struct uv_conn *x = conn_new(e);
    struct env_addr any_port = from == NULL ? (struct env_addr){.port = 0} : *from;
    any_port.port = 0;
    x->c = c;
    c->impl = &x->layer;
    c->peer = *to;
    c->why = NULL;
    kv_streams_reserve(); /* the program may have closed one since the loop was made */
    bool is_legal = any_port.host[0] == 0 || addr_parse(&any_port, "", &x->from);
    int failed = is_legal ? uv_tcp_init_ex(&e->loop, &x->tcp, x->from.ss_family) : UV_EINVAL;
    if (failed != 0) uv_tcp_init(&e->loop, &x->tcp); /* without a socket: so that closing is one path */
    x->tcp.data = x;
    conn_dial_result(x, failed != 0 ? failed : conn_dial(x));
}

/* --- writing --- */

static void on_written(struct env_task *t)
{
    struct uv_conn *x = container_of(t, struct uv_conn, written);
    conn_write_done(x, x->write_err);
}

static void on_write(uv_write_t *request, int status)
{
    struct uv_conn *x = container_of(request, struct uv_conn, writing);
    x->e->ran = true;
    if (x->closing) return; /* on_conn_closed tells */
    enum kv_err err = env_uv_err(status);
    if (err != KV_OK) conn_close(x, err);
    conn_write_done(x, err);
}

static void conn_write_result(struct uv_conn *x, enum kv_err err)
{
    x->write_err = err;
    x->written.run = on_written;
    env_uv_post(&x->e->env, &x->written);
    if (err != KV_OK) conn_close(x, err);
}

static void socket_write(struct uv_layer *l, struct env_write *w)
{
    struct uv_conn *x = container_of(l, struct uv_conn, layer);
    assert(x->write == NULL);
    x->write = w;
    w->impl = x;
    if (x->closing) return; /* done(CLOSED) comes before on_close */

    uv_buf_t few[PARTS_ON_STACK];
    uv_buf_t *bufs = few;
    if (w->part_count > PARTS_ON_STACK) bufs = env_uv_alloc(w->part_count * sizeof *bufs);
    unsigned count = 0;
    size_t total = 0;
    for (uint32_t i = 0; i < w->part_count; i++) {
        if (w->parts[i].size == 0) continue;
        bufs[count++] = (uv_buf_t){.base = (char *)w->parts[i].data, .len = w->parts[i].size};
        total += w->parts[i].size;
    }
    x->written_bytes += total;
    int taken = total == 0 ? 0 : uv_try_write((uv_stream_t *)&x->tcp, bufs, count);
    if (taken == UV_EAGAIN) taken = 0;
    if (taken < 0 || (size_t)taken == total) {
        conn_write_result(x, taken < 0 ? env_uv_err(taken) : KV_OK);
    } else {
        uv_buf_t *rest = bufs;
        size_t gone = (size_t)taken;
        for (; gone >= rest->len; rest++, count--) gone -= rest->len;
        rest->base += gone;
        rest->len -= gone;
        int failed = uv_write(&x->writing, (uv_stream_t *)&x->tcp, rest, count, on_write);
        if (failed != 0) conn_write_result(x, env_uv_err(failed));
    }
    if (bufs != few) free(bufs);
}

static void socket_read(struct uv_layer *l, bool on)
{
    struct uv_conn *x = container_of(l, struct uv_conn, layer);
    if (x->closing || x->paused == !on) return;
    x->paused = !on;
    if (!x->open) return;
    if (on) {
        conn_read_start(x);
    } else {
        uv_read_stop((uv_stream_t *)&x->tcp);
    }
}

static void socket_close(struct uv_layer *l)
{
    conn_close(container_of(l, struct uv_conn, layer), KV_CLOSED);
}

static uint64_t socket_acked_bytes(struct uv_layer *l)
{
    struct uv_conn *x = container_of(l, struct uv_conn, layer);
    uv_os_fd_t fd;
    int in_kernel = 0;
    if (x->closing || uv_fileno((uv_handle_t *)&x->tcp, &fd) != 0 || ioctl(fd, SIOCOUTQ, &in_kernel) != 0) return 0;
    uint64_t waiting = (uint64_t)in_kernel + uv_stream_get_write_queue_size((uv_stream_t *)&x->tcp);
    return waiting < x->written_bytes ? x->written_bytes - waiting : 0;
}

static const struct uv_layer_ops socket_ops = {
    .write = socket_write, .read = socket_read, .close = socket_close, .acked_bytes = socket_acked_bytes};

/* --- calls on a connection, whatever its layers --- */

void env_uv_write(struct env *env, struct env_conn *c, struct env_write *w)
{
    (void)env;
    struct uv_layer *l = c->impl;
    assert(l != NULL);
    l->ops->write(l, w);
}

void env_uv_read(struct env *env, struct env_conn *c, bool on)
{
    (void)env;
    struct uv_layer *l = c->impl;
    if (l != NULL) l->ops->read(l, on);
}

void env_uv_close(struct env *env, struct env_conn *c)
{
    (void)env;
    struct uv_layer *l = c->impl;
    if (l != NULL) l->ops->close(l);
}

uint64_t env_uv_acked_bytes(struct env *env, struct env_conn *c)
{
    (void)env;
    struct uv_layer *l = c->impl;
    return l == NULL ? 0 : l->ops->acked_bytes(l);
}

/* The socket stays open until descriptor_release(). -1: it is not open. */
static int descriptor_hold(const struct env_conn *c)
{
    const struct uv_layer *l = c->impl;
    if (l == NULL) return -1;
    pthread_mutex_lock(&l->descriptor->lock);
    return l->descriptor->fd;
}

static void descriptor_release(const struct env_conn *c)
{
    const struct uv_layer *l = c->impl;
    if (l != NULL) pthread_mutex_unlock(&l->descriptor->lock);
}

/* It asks the kernel, because an I/O thread may not have seen the close yet. */
bool env_uv_is_hung_up(struct env *env, struct env_conn *c)
{
    (void)env;
    struct pollfd p = {.fd = descriptor_hold(c), .events = POLLRDHUP};
    bool is_hung_up = p.fd < 0 || poll(&p, 1, 0) > 0;
    descriptor_release(c);
    return is_hung_up;
}

/* Each packet carries an acknowledgement, so the last one that the kernel has noted is that of the last packet. */
uint64_t env_uv_quiet_ns(struct env *, struct env_conn *c)
{
    struct tcp_info info = {};
    int fd = descriptor_hold(c);
    if (fd >= 0) (void)getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){sizeof info});
    descriptor_release(c);
    uint32_t data_ms = info.tcpi_last_data_recv, packet_ms = info.tcpi_last_ack_recv;
    if (info.tcpi_state == TCP_CLOSE) packet_ms = 0; /* The kernel notes no time for a reset. */
    return data_ms > packet_ms ? KV_MS(data_ms - packet_ms) : 0;
}

void env_uv_limit_unsent(struct env *env, struct env_conn *c)
{
    (void)env;
    int fd = descriptor_hold(c), bytes = 128 << 10;
    if (fd >= 0) (void)setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, sizeof bytes);
    descriptor_release(c);
}

bool env_uv_local_address(const struct env_conn *c, struct env_addr *out)
{
    struct sockaddr_storage local = {0};
    socklen_t size = sizeof local;
    int fd = descriptor_hold(c);
    bool is_known = fd >= 0 && getsockname(fd, (struct sockaddr *)&local, &size) == 0;
    descriptor_release(c);
    if (is_known) addr_format(&local, out);
    return is_known;
}

/* --- listeners --- */

static void on_server_closed(uv_handle_t *h)
{
    struct uv_server *s = h->data;
    if (s->next != NULL) s->next->previous = s->previous;
    if (s->previous != NULL) {
        s->previous->next = s->next;
    } else {
        s->e->servers = s->next;
    }
    free(s);
}

static void server_close(struct uv_server *s)
{
    if (s->l != NULL) s->l->impl = NULL;
    s->l = NULL;
    if (!uv_is_closing((uv_handle_t *)&s->tcp)) uv_close((uv_handle_t *)&s->tcp, on_server_closed);
}

static void conn_attach(struct uv_conn *x, struct env_conn *c)
{
    x->c = c->filter == NULL ? c : env_uv_filter_insert(x->e, c, x->layer.descriptor);
    x->c->impl = &x->layer;
}

static void conn_accepted(struct uv_conn *x, struct uv_accepted options)
{
    x->allows_half_close = options.allows_half_close;
    conn_opened(x, options.silence_ms);
}

void env_uv_adopt(struct env_uv *e, struct env_conn *c, struct uv_descriptor *descriptor, struct uv_accepted options)
{
    struct uv_conn *x = conn_new(e);
    int fd = descriptor->fd; /* only this thread changes it */
    uv_tcp_init(&e->loop, &x->tcp);
    x->tcp.data = x;
    x->layer.descriptor = descriptor;
    conn_attach(x, c);
    int failed = uv_tcp_open(&x->tcp, fd);
    if (failed == 0) {
        conn_accepted(x, options);
    } else {
        conn_close(x, env_uv_err(failed));
        close(fd);
    }
}

/* A handle cannot change its loop, so the thread gets a duplicate. False: there is no thread, or no descriptor. */
static bool conn_hand_over(struct uv_conn *x, struct env_conn *c, struct uv_accepted options)
{
    uv_os_fd_t fd;
    if (x->e->io_thread_count == 0 || uv_fileno((uv_handle_t *)&x->tcp, &fd) != 0) return false;
    fd = fcntl(fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    if (fd < 0) return false;
    conn_close(x, KV_CLOSED);
    env_uv_threads_take(x->e, c, fd, options);
    return true;
}

static void on_connection(uv_stream_t *stream, int status)
{
    struct uv_server *s = stream->data;
    struct env_uv *e = s->e;
    if (status != 0 || s->l == NULL) return; /* it broke before we got to it */
    e->ran = true;
    struct uv_conn *x = conn_new(e);
    uv_tcp_init(&e->loop, &x->tcp);
    x->tcp.data = x;
    struct sockaddr_storage from = {0};
    int size = sizeof from;
    if (uv_accept(stream, (uv_stream_t *)&x->tcp) != 0 ||
        uv_tcp_getpeername(&x->tcp, (struct sockaddr *)&from, &size) != 0) {
        conn_close(x, KV_CLOSED);
        return;
    }
    struct env_addr peer;
    addr_format(&from, &peer);
    struct uv_accepted options = {.silence_ms = s->l->silence_ms, .allows_half_close = s->l->allows_half_close};
    bool allows_threads = s->l->allows_threads;
    struct env_conn *c = s->l->accept(s->l, &peer);
    if (c == NULL) {
        if (s->l != NULL && s->l->refusal != NULL) {
            uv_buf_t text = uv_buf_init((char *)(uintptr_t)s->l->refusal, (unsigned)strlen(s->l->refusal));
            (void)uv_try_write((uv_stream_t *)&x->tcp, &text, 1);
        }
        conn_close(x, KV_CLOSED);
        return;
    }
    c->peer = peer;
    if (allows_threads && conn_hand_over(x, c, options)) return;
    conn_attach(x, c);
    conn_accepted(x, options);
}

static int server_bind(struct uv_server *s, const struct env_addr *a, const char *any)
{
    struct sockaddr_storage local;
    if (!addr_parse(a, any, &local)) return UV_EINVAL;
    int failed = uv_tcp_bind(&s->tcp, (const struct sockaddr *)&local, 0);
    return failed != 0 ? failed : uv_listen((uv_stream_t *)&s->tcp, BACKLOG, on_connection);
}

static int server_open(struct env_uv *e, struct env_listener *l, const struct env_addr *a,
                       const char *any)
{
    struct uv_server *s = env_uv_alloc(sizeof *s);
    s->e = e;
    uv_tcp_init(&e->loop, &s->tcp);
    s->tcp.data = s;
    s->next = e->servers;
    if (s->next != NULL) s->next->previous = s;
    e->servers = s;
    int failed = server_bind(s, a, any);
    if (failed != 0) {
        server_close(s);
        return failed;
    }
    s->l = l;
    l->impl = s;
    return 0;
}

enum kv_err env_uv_listen(struct env *env, struct env_listener *l, const struct env_addr *a)
{
    struct env_uv *e = env_uv_of(env);
    int failed = server_open(e, l, a, "::"); /* both families */
    /* A machine without IPv6. */
    bool is_any = a->host[0] == 0 || strcmp(a->host, "::") == 0;
    if (is_any && (failed == UV_EAFNOSUPPORT || failed == UV_EADDRNOTAVAIL)) {
        failed = server_open(e, l, &(struct env_addr){.port = a->port}, "0.0.0.0");
    }
    /* "not ours to bind": another machine's address or a privileged port */
    return failed == UV_EADDRNOTAVAIL ? KV_DENIED : env_uv_err(failed);
}

void env_uv_unlisten(struct env *env, struct env_listener *l)
{
    (void)env;
    if (l->impl != NULL) server_close(l->impl);
}

void env_uv_net_close(struct env_uv *e)
{
    for (struct uv_server *s = e->servers; s != NULL; s = s->next) server_close(s);
    for (struct uv_conn *x = e->conns; x != NULL; x = x->next) conn_close(x, KV_CLOSED);
    env_uv_threads_close(e);
}

void env_uv_net_abandon(struct env_uv *e)
{
    env_uv_net_close(e);
    for (struct uv_conn *x = e->conns; x != NULL; x = x->next) {
        if (x->c != NULL) x->c->impl = NULL;
        x->c = NULL;
        x->write = NULL;
        x->resolving = false;
    }
}
