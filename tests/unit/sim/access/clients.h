#ifndef UNIT_SIM_ACCESS_CLIENTS_H
#define UNIT_SIM_ACCESS_CLIENTS_H
/* Clients of the Redis, native and HTTP ports of node 1 of a simulated cluster. Every user's password is "pw". */
#include "client/base/text.h"
#include "client/kv_client.h"
#include "tests/unit/sim/commands.h"

enum { HTTP_PORT = 7403 };

/* FAILED is any other error, from before or behind the check of rights. */
enum outcome { SERVED, FAILED, DENIED, THROTTLED };

static struct env *client_env;

/* ---- connections ---- */

struct test_socket {
    struct env_conn conn;
    struct env_write write;
    struct kv_slice part;
    struct kv_buf in, out;
    bool is_open, is_closed;
};

static void socket_opened(struct env_conn *c, enum kv_err err)
{
    container_of(c, struct test_socket, conn)->is_open = err == KV_OK;
}

static void socket_received(struct env_conn *c, struct kv_slice bytes)
{
    kv_buf_append_slice(&container_of(c, struct test_socket, conn)->in, bytes);
}

static void socket_closed(struct env_conn *c, enum kv_err err)
{
    (void)err;
    container_of(c, struct test_socket, conn)->is_closed = true;
}

static void socket_written(struct env_write *w, enum kv_err err)
{
    (void)err;
    kv_buf_clear(&container_of(w, struct test_socket, write)->out);
}

static inline void socket_open(struct test_socket *s, uint16_t port)
{
    *s = (struct test_socket){
        .conn = {.on_open = socket_opened, .on_bytes = socket_received, .on_close = socket_closed}};
    client_env->ops->connect(client_env, &s->conn, &(struct env_addr){"10.0.0.1", port}, NULL);
    RUN_UNTIL(s->is_open)
}

/* Sends `out`, and forgets what was received before. */
static inline void socket_flush(struct test_socket *s)
{
    kv_buf_clear(&s->in);
    s->part = kv_buf_slice(&s->out);
    s->write = (struct env_write){.done = socket_written, .parts = &s->part, .part_count = 1};
    client_env->ops->write(client_env, &s->conn, &s->write);
    RUN_UNTIL(s->out.size == 0)
}

static inline void socket_close(struct test_socket *s)
{
    if (!s->is_closed) client_env->ops->close(client_env, &s->conn);
    RUN_UNTIL(s->is_closed)
    kv_buf_free(&s->in);
    kv_buf_free(&s->out);
}

static inline bool socket_has(const struct test_socket *s, const char *text)
{
    return s->in.size > 0 && memmem(kv_buf_slice(&s->in).data, s->in.size, text, strlen(text)) != NULL;
}

/* ---- Redis ---- */

static inline bool is_whole_reply(struct kv_slice in)
{
    struct resp_value v;
    for (int64_t left = 1; left > 0; left--) {
        if (resp_next(&in, SIZE_MAX, &v) != KV_OK) return false;
        if (v.type == RESP_ARRAY && !v.is_null) left += v.number;
    }
    return true;
}

/* An error inside EXEC's array is not a refusal of the transaction, so it is FAILED. */
static inline enum outcome redis_reply(struct test_socket *s)
{
    socket_flush(s);
    RUN_UNTIL(s->in.size > 0 && is_whole_reply(kv_buf_slice(&s->in)))
    struct kv_slice in = kv_buf_slice(&s->in);
    assert(in.data != NULL);
    if (in.data[0] != '-') return socket_has(s, "\n-") ? FAILED : SERVED;
    if (socket_has(s, "ACL failure in script") || socket_has(s, "insufficient ACL permissions")) return DENIED;
    if (socket_has(s, "-NOPERM") || socket_has(s, "not allowed from read-only scripts")) return DENIED;
    return socket_has(s, "-THROTTLED") ? THROTTLED : FAILED;
}

static inline enum outcome redis_words(struct test_socket *s, const struct kv_slice *words, uint32_t count)
{
    resp_put_array(&s->out, count);
    for (uint32_t i = 0; i < count; i++) resp_put_bulk(&s->out, words[i]);
    return redis_reply(s);
}

static inline enum outcome redis_text(struct test_socket *s, const char *command)
{
    kv_buf_printf(&s->out, "%s\r\n", command);
    return redis_reply(s);
}

static inline void redis_open(struct test_socket *s, const char *user, const char *keyspace)
{
    socket_open(s, CLUSTER_RESP_PORT);
    ck_assert_int_eq(redis_words(s, (struct kv_slice[]){kv_str("AUTH"), kv_str(user), kv_str("pw")}, 3), SERVED);
    ck_assert_int_eq(redis_words(s, (struct kv_slice[]){kv_str("SELECT"), kv_str(keyspace)}, 2), SERVED);
}

/* ---- HTTP and WebSocket ---- */

static inline enum outcome outcome_after(const struct test_socket *s, const char *label)
{
    struct kv_slice in = kv_buf_slice(&s->in);
    const char *status = (const char *)memmem(in.data, in.size, label, strlen(label)) + strlen(label);
    if (memcmp(status, "403", 3) == 0 || socket_has(s, "not allowed from read-only scripts")) return DENIED;
    if (memcmp(status, "429", 3) == 0) return THROTTLED;
    return status[0] <= '2' ? SERVED : FAILED;
}

static inline enum outcome http_ask(struct test_socket *s, const char *user, const char *request, const char *headers,
                                    struct kv_slice body)
{
    char login[64], encoded[128];
    size_t size = (size_t)snprintf(login, sizeof login, "%s:pw", user);
    sodium_bin2base64(encoded, sizeof encoded, (const uint8_t *)login, size, sodium_base64_VARIANT_ORIGINAL);
    socket_open(s, HTTP_PORT);
    kv_buf_printf(&s->out, "%s HTTP/1.1\r\nHost: 10.0.0.1\r\nAuthorization: Basic %s\r\n%s", request, encoded, headers);
    if (body.size > 0) kv_buf_printf(&s->out, "Content-Length: %zu\r\n", body.size);
    kv_buf_append_text(&s->out, "\r\n");
    kv_buf_append_slice(&s->out, body);
    socket_flush(s);
    RUN_UNTIL(socket_has(s, "\r\n\r\n"))
    return outcome_after(s, "HTTP/1.1 ");
}

static inline enum outcome websocket_ask(struct test_socket *s, const char *user, struct kv_slice message)
{
    enum { FINAL_TEXT = 0x81, MASKED = 0x80, SIZE_FOLLOWS = 126 };
    const char *upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
                          "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n";
    ck_assert_int_eq(http_ask(s, user, "GET /v1/ws", upgrade, kv_str("")), SERVED);
    ck_assert_uint_le(message.size, UINT16_MAX);
    kv_buf_append_u8(&s->out, FINAL_TEXT);
    kv_buf_append_u8(&s->out, (uint8_t)(MASKED | (message.size < SIZE_FOLLOWS ? message.size : SIZE_FOLLOWS)));
    if (message.size >= SIZE_FOLLOWS)
        kv_buf_append(&s->out, (uint8_t[]){(uint8_t)(message.size >> 8), (uint8_t)message.size}, 2);
    kv_buf_append(&s->out, "\0\0\0\0", 4); /* a mask that changes nothing */
    kv_buf_append_slice(&s->out, message);
    socket_flush(s);
    RUN_UNTIL(socket_has(s, "\"status\":"))
    return outcome_after(s, "\"status\":");
}

/* ---- the native port ---- */

static inline struct kv_client *native_open(const struct channel_identity *identity, uint32_t keyspace)
{
    struct kv_client *kv = NULL;
    struct kv_client_options o = {.env = client_env,
                                  .seeds = {{"10.0.0.1", CLUSTER_NATIVE_PORT}},
                                  .seed_count = 1,
                                  .identity = *identity,
                                  .keyspace = keyspace,
                                  .timeout_ms = 500};
    ck_assert_int_eq(kv_client_create(&o, &kv), KV_OK);
    return kv;
}

static void native_done(struct kv_call *call)
{
    kv_buf_free(&last.text);
    last = (struct answer){.done = true, .err = call->result.err};
    kv_buf_append_slice(&last.text, call->result.value);
}

/* The value is left in `last`. */
static inline enum outcome native_ask(struct kv_client *kv, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    struct kv_call call = {.op = op, .args = args, .arg_count = count, .node = 1, .done = native_done};
    last.done = false;
    kv_client_call(kv, &call);
    RUN_UNTIL(last.done)
    if (last.err == KV_DENIED) return DENIED;
    return last.err == KV_THROTTLED ? THROTTLED : last.err == KV_OK ? SERVED : FAILED;
}

static void native_closed(void *context)
{
    *(bool *)context = true;
}

static inline void native_close(struct kv_client *kv)
{
    bool is_closed[] = {false}; /* clang warns of a loop over a plain variable */
    kv_client_close(kv, native_closed, is_closed);
    RUN_UNTIL(is_closed[0])
}
#endif
