#ifndef SERVER_GATEWAY_TLS_H
#define SERVER_GATEWAY_TLS_H
#include "client/env/filter.h"

/* The server side of TLS 1.2 and 1.3 through OpenSSL, as a filter of connections. */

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

/* A session with the certificate now in use. It may run on another thread than `t`. NULL: out of memory. */
struct env_filter *tls_accept(struct tls *t);
void tls_session_free(struct env_filter *session); /* NULL is fine */
#endif
