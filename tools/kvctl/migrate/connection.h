#ifndef KVCTL_CONNECTION_H
#define KVCTL_CONNECTION_H
#include <netinet/in.h>
#include <openssl/ssl.h>

#include "client/wire/resp.h"
#include "tools/kvctl/kvctl.h"

/* A blocking connection to a Redis server, in RESP2, with or without TLS. */
enum { CONNECTION_HOST_BYTES = 256, CONNECTION_SECRET_BYTES = 1024, CONNECTION_WHY_BYTES = 640 };

struct endpoint {
    char host[CONNECTION_HOST_BYTES];
    uint16_t port;
};

static inline bool endpoint_eq(const struct endpoint *a, const struct endpoint *b)
{
    return a->port == b->port && strcmp(a->host, b->host) == 0;
}

struct credentials {
    char master[CONNECTION_SECRET_BYTES]; /* If it is not empty, the URL names a Sentinel and this master. */
    char user[CONNECTION_SECRET_BYTES], password[CONNECTION_SECRET_BYTES];
    SSL_CTX *tls; /* owned; NULL: no TLS */
};

struct connection {
    bool is_open;
    int fd;
    SSL *ssl;
    char name[CONNECTION_HOST_BYTES + 16]; /* HOST:PORT */
    char address[INET6_ADDRSTRLEN];        /* The host has resolved to this. */
    uint16_t port;
    struct kv_buf in, out;
    size_t reply_bytes;             /* of the last reply, which is still at the front of `in` */
    int code;                       /* the exit code for `why` */
    char why[CONNECTION_WHY_BYTES]; /* the last failure; never holds the password */
};

/* Reads the URL of `option`, and the --tls options. Returns an exit code, and has explained a failure. */
int credentials_parse(const struct kvctl *k, const struct args *a, const char *option, struct endpoint *at,
                      struct credentials *out);
void credentials_free(struct credentials *c);

/* All that return false have set `code` and `why`. */
/* Connects and logs in. `c` is zeroed or closed. */
bool connection_open(struct connection *c, const struct endpoint *at, const struct credentials *credentials);
/* Returns false if the texts are no host and port. */
bool endpoint_parse(struct kv_slice host, struct kv_slice port, struct endpoint *out);
void connection_close(struct connection *c);
bool connection_fail(struct connection *c, int code, const char *format, ...) __attribute__((format(printf, 3, 4)));
void connection_queue(struct connection *c, const char *name, const struct kv_slice *args, uint32_t count);
bool connection_flush(struct connection *c);
/* Appends to `in` what arrives within the time, which may be nothing. */
bool connection_receive(struct connection *c, int timeout_ms);
/* Sends what is queued, and waits for one whole reply, which may be an error. It is valid until the next call. */
bool connection_reply(struct connection *c, struct kv_slice *reply);
/* One command and its reply. An error reply is a failure. */
bool connection_call(struct connection *c, const char *name, const struct kv_slice *args, uint32_t count,
                     struct kv_slice *reply);

/* Steps over one value, or the header of an aggregate. At the end, and on bad input, it returns a null. */
struct resp_value reply_take(struct kv_slice *reply);
/* Returns the value of a field of a flat map, or the number -1 if the map lacks it. */
struct resp_value reply_field(struct kv_slice reply, const char *name);
/* Steps over whole values. KV_BUSY: they are incomplete. */
enum kv_err reply_skip(struct kv_slice *reply, int64_t count);
#endif
