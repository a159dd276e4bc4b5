#ifndef SERVER_HTTP_EXCHANGE_H
#define SERVER_HTTP_EXCHANGE_H
#include <jansson.h>

#include "client/base/json.h"
#include "client/base/list.h"
#include "server/core/node.h"
#include "server/protocol/gateway/gate.h"

/* What the files of http/ share. An exchange is one request with its response. It arrives as an HTTP message
 * (connection.c) or as a WebSocket message (websocket.c), and both kinds run the same handlers (routes.c).
 *
 * (1) An exchange ends exactly once: by http_respond() or a function built on it, or when its connection closes.
 * (2) It has at most one request open in the node. The reply may come inside http_submit(), so a handler does not
 *     touch the exchange after submitting or responding.
 * (3) gate_services.submit() enforces rights and rate limits. A handler that goes around it asks access.h first. */
enum {
    HTTP_HEAD_BYTES_MAX = 64 << 10, /* request line, headers and trailers; a feed cursor grows with the partitions */
    HTTP_KEY_URL_BYTES_MAX = 640 << 10, /* besides: a scan's URL has three keys, with up to three characters a byte */
    HTTP_JSON_BYTES_MAX = 32 << 20,     /* a JSON body or a WebSocket message: the largest transaction, in base64 */
    HTTP_BUFFERED_BYTES_MAX = 64 << 20, /* incomplete bodies and messages of all connections together */
    HTTP_EXCHANGES_MAX = 256            /* open on one WebSocket, watches included */
};

/* The inputs of a request: X(NAME, its query parameter and WebSocket member, its header). */
#define HTTP_FIELDS(X)                                                                                                 \
    X(KEYSPACE, "keyspace", NULL)                                                                                      \
    X(KEY, "key", NULL)                                                                                                \
    X(TTL, "ttl", NULL)                                                                                                \
    X(INCR, "incr", NULL)                                                                                              \
    X(LEVEL, "level", NULL)                                                                                            \
    X(R, "r", NULL)                                                                                                    \
    X(W, "w", NULL)                                                                                                    \
    X(TIMEOUT, "timeout", NULL)                                                                                        \
    X(FORMAT, "format", NULL)                                                                                          \
    X(PREFIX, "prefix", NULL)                                                                                          \
    X(FROM, "from", NULL)                                                                                              \
    X(TO, "to", NULL)                                                                                                  \
    X(LIMIT, "limit", NULL)                                                                                            \
    X(VALUES, "values", NULL)                                                                                          \
    X(CURSOR, "cursor", NULL)                                                                                          \
    X(NODE, "node", NULL)                                                                                              \
    X(EXCLUDE, "exclude", NULL)                                                                                        \
    X(IF_MATCH, "if_match", "If-Match")                                                                                \
    X(IF_NONE_MATCH, "if_none_match", "If-None-Match")                                                                 \
    X(IF_UNMODIFIED, NULL, "If-Unmodified-Since")                                                                      \
    X(IDEMPOTENCY_KEY, "idempotency_key", "Idempotency-Key")                                                           \
    X(CONTEXT, "context", "Kv-Context")                                                                                \
    X(LAST_EVENT_ID, NULL, "Last-Event-ID")                                                                            \
    X(HOST, NULL, "Host")                                                                                              \
    X(ORIGIN, NULL, "Origin")                                                                                          \
    X(AUTHORIZATION, NULL, "Authorization")                                                                            \
    X(EXPECT, NULL, "Expect")                                                                                          \
    X(ENCODING, NULL, "Content-Encoding")                                                                              \
    X(CONTENT_RANGE, NULL, "Content-Range")                                                                            \
    X(TRANSFER, NULL, "Transfer-Encoding")                                                                             \
    X(UPGRADE, NULL, "Upgrade")                                                                                        \
    X(WEBSOCKET_KEY, NULL, "Sec-WebSocket-Key")                                                                        \
    X(WEBSOCKET_VERSION, NULL, "Sec-WebSocket-Version")                                                                \
    X(NAME, NULL, NULL) /* the `*` of a route's path */

enum http_field {
#define X(name, parameter, header) HTTP_##name,
    HTTP_FIELDS(X)
#undef X
        HTTP_FIELD_COUNT
};
#define HTTP_BIT(name) (1ull << HTTP_##name)
static_assert(HTTP_FIELD_COUNT <= 64, "sets of fields are bit masks");

struct http_exchange;
typedef void http_handler(struct http_exchange *x);
typedef void http_reply_handler(struct http_exchange *x, const struct kv_reply *reply);

enum http_body { HTTP_BODY_NONE, HTTP_BODY_VALUE, HTTP_BODY_JSON };
enum http_conditions { /* the preconditions that a handler evaluates itself */
                       HTTP_CONDITIONS_NONE,
                       HTTP_CONDITIONS_ABSENT, /* If-None-Match: * */
                       HTTP_CONDITIONS_KEY
};
struct http_route {
    const char *method;
    const char *path; /* `@` is a keyspace, `#` a key and `*` any other name */
    http_handler *run;
    uint64_t parameters; /* HTTP_BIT() of those it accepts */
    enum http_body body;
    const char *op; /* its name on a WebSocket; NULL: not offered there */
    bool is_public; /* needs no password, and answers under any host name */
    enum http_conditions conditions;
};

static inline bool http_route_is_safe(const struct http_route *r)
{
    return strcmp(r->method, "GET") == 0 || strcmp(r->method, "OPTIONS") == 0;
}

struct http_server {                /* worker.http */
    struct kv_map idempotency_keys; /* hashes of the keys of open exchanges */
    size_t buffered_bytes;
    struct kv_list claimants; /* connections with a large share of those, the longest silent first */
    uint64_t responses[6]; /* by the first digit of the status */
    uint32_t websockets, watches;
    uint64_t slow_consumers;
    struct kv_map terms; /* partition -> its term at the last scrape */
    uint64_t elections;
    uint64_t date_seconds;
    char date[40];
};

struct http_connection { /* the part of gate.state that handlers see */
    struct gate *gate;
    struct worker *w;
    struct http_server *server;
    struct http_exchange *exchanges; /* the open ones */
    uint32_t exchange_count;
    uint32_t watch_count; /* among them */
    uint64_t next_id;
    struct websocket *websocket; /* NULL: it speaks HTTP */
    size_t buffered_bytes;       /* its share of the server's */
    struct kv_list in_claimants;
    uint64_t claimed_ns; /* worker.listened_ns at its last claim; input renews it */
};

struct http_exchange {
    struct http_connection *connection;
    struct http_exchange *next;
    uint64_t id;
    const struct http_route *route;
    struct kv_buf text; /* holds the fields */
    struct {
        uint32_t offset, size;
    } fields[HTTP_FIELD_COUNT];
    uint64_t present; /* HTTP_BIT() of the fields that were given */
    struct kv_buf body;
    json_t *json;          /* the body of an HTTP_BODY_JSON route */
    json_t *message_id;    /* of a WebSocket message */
    struct kv_buf headers; /* further response headers, each with its line end */
    bool is_head;
    bool is_counted;     /* by the rate limits: an exchange is one request, however many it submits */
    bool is_in_keyspace; /* options.keyspace is the one that it names */
    /* Defaults of its requests: keyspace, level, quorums and deadline. */
    struct kv_request options;
    http_reply_handler *on_reply;
    struct env_timer timer; /* stopped when the exchange ends */
    http_handler *on_timer;
    uint64_t lacks_keyspace_ns; /* since when this node does not know its keyspace; 0: it did not look yet */
    uint64_t idempotency_hash; /* 0: it holds no key */
    void *state;               /* the handler's; freed when the exchange ends, after on_end */
    http_handler *on_end;      /* may be NULL */
};

/* ---- exchange.c ---- */
struct http_exchange *http_exchange_open(struct http_connection *c); /* NULL: out of memory */
void http_exchange_end(struct http_exchange *x);                     /* sends nothing */
void http_exchange_after(struct http_exchange *x, uint64_t delay_ns, http_handler *then);
void http_submit(struct http_exchange *x, enum kv_op op, const struct kv_slice *args, uint32_t arg_count,
                 http_reply_handler *on_reply);
/* Rights and rate limits, for a handler that reads without http_submit(). False: refused. */
bool http_admit_read(struct http_exchange *x, uint32_t keyspace, const char *action);
void http_deliver(struct http_connection *c, const struct kv_reply *reply); /* to the exchange that asked */
/* Sets the connection's share of HTTP_BUFFERED_BYTES_MAX. To make room, it evicts other connections that have gone
 * silent. False: there is no room, and its share is unchanged. */
bool http_buffer_claim(struct http_connection *c, size_t bytes);

/* ---- fields.c ---- */
static inline bool http_has(const struct http_exchange *x, enum http_field f)
{
    return (x->present >> f & 1) != 0;
}
struct kv_slice http_field(const struct http_exchange *x, enum http_field f); /* empty if absent */
void http_field_set(struct http_exchange *x, enum http_field f, struct kv_slice value);
/* Adds a header line. False: the header is repeated, and is no list. */
bool http_header_add(struct http_exchange *x, enum http_field f, struct kv_slice value);
enum http_field http_field_of_header(struct kv_slice name);    /* HTTP_FIELD_COUNT: none */
enum http_field http_field_of_parameter(struct kv_slice name); /* likewise */
bool http_equals_nocase(struct kv_slice a, const char *b);
/* Splits off the text up to `separator`, or all of it. */
struct kv_slice http_split(struct kv_slice *rest, char separator);
struct kv_slice http_trim(struct kv_slice s); /* without spaces and tabs at its ends */
/* Splits off the next item of a comma-separated list, skipping empty ones. False: there is none. */
bool http_list_next(struct kv_slice *list, struct kv_slice *item);
bool http_list_has(struct kv_slice list, struct kv_slice item); /* comma-separated; case does not matter */
/* The following return false after refusing the request. The last two leave `out` alone if the field is absent. */
bool http_field_decode(struct http_exchange *x, enum http_field f, struct kv_slice encoded, bool plus_is_space);
bool http_parameter_accept(struct http_exchange *x, struct kv_slice name, enum http_field *out);
bool http_options_parse(struct http_exchange *x);
bool http_field_number(struct http_exchange *x, enum http_field f, uint64_t max, uint64_t *out); /* from 1 */
bool http_field_duration(struct http_exchange *x, enum http_field f, uint64_t max_ms, uint64_t *out_ms);

/* ---- routes.c ---- */
/* Sets x->route and the fields of the path and query. False: refused. */
bool http_route_find(struct http_exchange *x, const char *method, struct kv_slice path, struct kv_slice query);
const struct http_route *http_route_of_op(struct kv_slice op); /* NULL: none */
void http_route_run(struct http_exchange *x);                  /* once the request is complete */

/* ---- conditions.c: false means that the request is answered ---- */
struct http_etag {
    char text[40];
};
struct http_etag http_etag_of(struct kv_version v);
bool http_conditions_admit(struct http_exchange *x); /* refuses the preconditions that a write could not evaluate */
bool http_conditions_hold(struct http_exchange *x, const char *etag); /* of a read that succeeds; "": it has no tag */
struct kv_txn_condition;
bool http_condition_of_write(struct http_exchange *x, struct kv_txn_condition *out); /* of a key; it has one */

/* ---- guard.c ---- */
/* False: refused. Origin comes first, so that a page that may call can also read its errors. */
bool http_guard_origin(struct http_exchange *x);
bool http_guard_host(struct http_exchange *x); /* needs the route */
/* Checks the credentials and calls `done` with KV_OK, KV_AUTH or KV_THROTTLED, perhaps inside the call. */
void http_guard_authenticate(struct http_exchange *x, gate_authenticated *done);
void http_guard_refuse_login(struct http_exchange *x, enum kv_err err); /* with an error of auth_start() */
bool http_is_loopback(const char *host);
struct nodes_entry;
/* Nodes do not announce their HTTP port, so for others this is the default. 0: none. */
uint16_t http_port_of(const struct worker *w, const struct nodes_entry *n);

/* ---- response.c: each of these ends the exchange ---- */
void http_respond(struct http_exchange *x, unsigned status, const char *type, struct kv_slice body);
/* Frees `json`. If that has failed, the body is an error that says whether the request was applied. */
void http_respond_json(struct http_exchange *x, unsigned status, struct kv_buf *json);
/* Refuses a request that had no effect. Always false. */
__attribute__((format(printf, 4, 5))) bool http_refuse(struct http_exchange *x, unsigned status, enum kv_err err,
                                                       const char *format, ...);
/* If the reply is an error, responds with it and returns true. */
bool http_failed(struct http_exchange *x, const struct kv_reply *reply);
/* These end nothing. */
unsigned http_status_of(const struct kv_reply *error);
/* Opens the member "error" and writes what all errors have. The caller may add members, and closes it. */
void http_error_open(struct kv_json *j, const struct kv_reply *reply);
void http_receipt_headers(struct http_exchange *x, const struct kv_reply *reply);
void http_head_write(struct http_exchange *x, unsigned status); /* all but the empty line */

/* ---- json.c ---- */
/* Appends the member NAME or NAME_base64. KV_NOT_FOUND; KV_MALFORMED: not a string or an integer, or bad base64. */
enum kv_err http_json_get(const json_t *object, const char *name, struct kv_buf *out);
bool http_json_to_bytes(const json_t *value, struct kv_buf *out); /* appends a string, an integer or {"base64": TEXT} */
/* Converts and consumes one RESP3 value, as an element of an array. A malformed one is a bug, and fails j->out. */
void http_json_resp(struct kv_json *j, struct kv_slice *resp);
json_t *http_json_parse(struct http_exchange *x, struct kv_slice text); /* an object; NULL: refused */
/* False: refused, since `object` has a member that is not in the comma-separated `names`. */
bool http_json_members(struct http_exchange *x, json_t *object, const char *names);
struct kv_slice http_bulk(struct kv_slice resp); /* the bytes of a bulk string; empty for other values */

/* ---- connection.c ---- */
extern const struct gate_ops gate_http;
/* Appends the Connection header, if one is needed, and the empty line. */
void http_connection_end_head(struct http_connection *c);
bool http_connection_may_upgrade(struct http_connection *c); /* the request is HTTP/1.1, with Connection: upgrade */
void http_connection_responded(struct http_connection *c);
void http_connection_stream(struct http_connection *c); /* the response lasts until the connection closes */
/* Ends the head of such a response, whose body then comes in chunks. An empty chunk ends it. */
void http_connection_begin_chunks(struct http_connection *c);
void http_connection_chunk(struct http_connection *c, struct kv_slice bytes);
void http_connection_linger(struct http_connection *c); /* closes it once the peer has had time to read */
/* Refuses its incomplete request and frees its share of the buffers, unless it is the node that keeps it waiting. */
void http_connection_evict(struct http_connection *c);
bool http_output_is_full(const struct http_connection *c);

/* ---- websocket.c ---- */
enum kv_err websocket_feed(struct http_connection *c, struct kv_slice in, size_t *consumed);
/* Sends {"id": .., "status": .., members of `json`}. Status 0 is left out. */
void websocket_send(struct http_exchange *x, unsigned status, struct kv_slice json);
/* A message waits for room in the output. Watches leave that room to it, or it would wait until they catch up. */
bool websocket_input_waits(const struct http_connection *c);
/* False: the reply is a large value that the output has no room for. The key is read again when it has. */
bool websocket_takes(struct http_exchange *x, const struct kv_reply *reply);
void websocket_ping(struct http_connection *c);
void websocket_close(struct http_connection *c, const char *reason); /* as a policy violation; ends all exchanges */
void websocket_evict(struct http_connection *c, const char *reason); /* for http_connection_evict() */
void websocket_free(struct http_connection *c);

/* ---- handlers ---- */
http_handler http_key_get, http_key_put, http_key_delete, http_key_incr; /* keys.c */
http_handler http_scan;                                                  /* scan.c */
http_handler http_txn;                                                   /* txn.c */
http_handler http_cluster;                                               /* cluster.c */
http_handler http_status, http_hot, http_jobs;                           /* admin.c */
http_handler http_doctor, http_history;                                  /* admin.c */
http_handler http_keyspace_create, http_faults, http_fault_partition;    /* admin.c */
http_handler http_may_stop;                                              /* may_stop.c */
http_handler http_asset;                                                 /* assets.c */
http_handler http_watch, http_unwatch;                                   /* watch.c */
http_handler http_metrics;                                               /* metrics.c */
http_handler http_livez, http_readyz;                                    /* health.c */
http_handler websocket_open;                                             /* websocket.c */

size_t http_watch_bytes(const struct http_exchange *x); /* watch.c; 0: it is no watch */

/* health.c */
bool http_is_ready(const struct worker *w);

/* txn.c: submits a transaction under the request's Idempotency-Key, if it has one. */
struct kv_txn_body;
void http_txn_submit(struct http_exchange *x, struct kv_txn_body *t, http_reply_handler *on_reply);
/* admin.c: submits an operation to one node. Another node trusts this one, so the caller has checked the right. */
void http_ask_node(struct http_exchange *x, uint32_t node, const struct kv_request *question,
                   http_reply_handler *on_reply);
/* admin.c: the jobs in a reply to JOBLIST or JOBSHOW. */
struct kv_job;
void http_keyspace_members(const struct kv_keyspace *k, struct kv_json *j);
void http_jobs_each(struct kv_slice reply, void (*each)(const struct kv_job *job, void *context), void *context);
#endif
