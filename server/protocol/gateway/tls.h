#ifndef SERVER_GATEWAY_TLS_H
#define SERVER_GATEWAY_TLS_H
#include "client/base/key.h"
#include "client/env/filter.h"
#include "server/cluster/transport.h"
#include "server/core/config.h"

/* The server side of TLS 1.2 and 1.3 through OpenSSL, as a filter of connections. */

struct tls; /* a certificate chain, its key, and the authorities of clients */
/* Reads the files of the settings tls.*, blocking. `c` must outlive the result.
 * KV_BAD_ARGUMENT: `why` names the file and what is wrong with it. */
enum kv_err tls_load(const struct config *c, struct tls **out, char *why, size_t why_size);
/* Reads the files again, for new connections. On an error the old certificate stays. A certificate that is out of
 * date is an error, unless the old one is too. */
enum kv_err tls_reload(struct tls *t, char *why, size_t why_size);
bool tls_is_out_of_date(const struct tls *t, char *why, size_t why_size); /* expired, or not yet valid */
void tls_free(struct tls *t); /* NULL is fine */
/* When the first certificate of the chain in use expires, in seconds since 1970. 0: `t` is NULL. */
uint64_t tls_expiry_s(const struct tls *t);
struct tls_authorities {
    uint64_t first_expiry_s, last_expiry_s; /* Both are 0 if there is no authority. */
};
/* Returns when the first and the last authority of tls.client_ca expire, in seconds since 1970. `t` may be NULL. */
struct tls_authorities tls_authorities(const struct tls *t);

/* A session with the certificate now in use. It may run on another thread than `t`. NULL: out of memory.
 * With tls.allow_plain, a session whose first byte begins no handshake passes all bytes through unchanged. */
struct env_filter *tls_accept(struct tls *t);
struct tls_client {
    enum transport transport;
    char name[KV_NAME_BYTES_MAX + 1]; /* The common name of its certificate, if there is exactly one that fits. */
};
/* It is written before on_open() and never again, so the connection's owner may read it from then on. */
const struct tls_client *tls_session_client(struct env_filter *session);
void tls_session_free(struct env_filter *session); /* NULL is fine */
#endif
