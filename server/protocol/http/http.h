#ifndef SERVER_HTTP_H
#define SERVER_HTTP_H
#include "server/core/node.h"

/* The HTTP port (docs/reference/http.md): a protocol of the connection host, like RESP. Only the real node starts
 * it. */

/* Listens on http.host and http.port. A default port that cannot be used is logged and is no error; a configured one
 * is, and `why` names the cause. Call it after worker_start(). */
enum kv_err http_start(struct worker *w, char *why, size_t why_size);
/* Frees worker.http, after worker_destroy() has closed the connections. NULL is fine. */
void http_destroy(struct http_server *s);
#endif
