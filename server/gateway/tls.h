#ifndef SERVER_GATEWAY_TLS_H
#define SERVER_GATEWAY_TLS_H
#include "client/base/buf.h"
#include "client/base/err.h"

/* The server side of TLS 1.2 and 1.3 through OpenSSL, between buffers: the host keeps the sockets. */

struct tls; /* a certificate chain and its key */
/* Blocking; the paths must outlive it. KV_BAD_ARGUMENT: `why` names the file and what is wrong with it. */
enum kv_err tls_load(const char *cert_path, const char *key_path, struct tls **out, char *why, size_t why_size);
/* Reads the files again, for new connections. On an error the old certificate stays. A certificate that is out of
 * date is an error, unless the old one is too. */
enum kv_err tls_reload(struct tls *t, char *why, size_t why_size);
bool tls_is_out_of_date(const struct tls *t, char *why, size_t why_size); /* expired, or not yet valid */
void tls_free(struct tls *t); /* NULL is fine */
/* When the first certificate of the chain in use expires, in seconds since 1970. 0: `t` is NULL. */
uint64_t tls_expiry_s(const struct tls *t);

struct tls_session;
struct tls_session *tls_accept(struct tls *t); /* NULL: out of memory */
void tls_session_free(struct tls_session *s);  /* NULL is fine */
bool tls_is_established(const struct tls_session *s);
size_t tls_pending(const struct tls_session *s); /* bytes of handshake messages that wait for tls_seal() */
/* Appends to `plain` what these bytes of the peer complete. KV_CLOSED: the peer has finished; KV_MALFORMED, with a
 * static `why`. After either, send what tls_seal() gives and close. */
enum kv_err tls_open(struct tls_session *s, struct kv_slice bytes, struct kv_buf *plain, const char **why);
/* Appends to `out` the pending handshake messages and `plain`, encrypted; if `is_last`, also the closing alert, once.
 * Sets out->failed on an error. */
void tls_seal(struct tls_session *s, struct kv_slice plain, bool is_last, struct kv_buf *out);
#endif
