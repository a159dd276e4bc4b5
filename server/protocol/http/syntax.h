#ifndef SERVER_HTTP_SYNTAX_H
#define SERVER_HTTP_SYNTAX_H
#include "client/base/slice.h"

/* The rules of RFC 9112 that not every version of llhttp enforces. */

struct http_lines {  /* zeroed for each request */
    uint64_t recent; /* the last eight bytes, the latest lowest */
    bool is_past_request_line;
};
/* Takes the next bytes of a request, apart from its content. Returns NULL, or a static text that names the fault. */
const char *http_lines_check(struct http_lines *l, struct kv_slice bytes);

bool http_authority_is_valid(struct kv_slice text); /* HOST or HOST:PORT, as in the Host header */

struct http_target {
    struct kv_slice scheme, authority; /* empty unless it has the form "http://host/path" */
    struct kv_slice path, query;
};
/* The parts point into `text`. Returns NULL, or a static text that names the fault. */
const char *http_target_parse(struct kv_slice text, struct http_target *out);
#endif
