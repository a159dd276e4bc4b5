#include "server/commands/catalog/exec_scripts.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/base/endian.h"
#include "server/commands/exec_command.h"

/* Rows; numbers are little-endian and have 64 bits:
 *
 *   lua              the generation; then of each queue its first and next ticket, and its bytes
 *   lua/q/TICKET     the size and the SHA-1 of the script that drew the ticket
 *   lua/t/SHA        the ticket of that script
 *   lua/s/SHA        its source
 *
 * A ticket is a number in its queue, times QUEUES, plus that queue. A script that is loaded after an EVAL draws a
 * second. Its first counts against the limits until it is the oldest, and then takes no script with it. */
enum queue_id { QUEUE_LOAD, QUEUE_EVAL, QUEUES };
enum {
    NUMBER_BYTES = 8,
    QUEUE_BYTES = 3 * NUMBER_BYTES,
    HEAD_BYTES = NUMBER_BYTES + QUEUES * QUEUE_BYTES,
    ENTRY_BYTES = NUMBER_BYTES + EXEC_SCRIPTS_SHA_BYTES,
    NAME_BYTES_MAX = 64
};

struct queue {
    uint64_t first, next, size_bytes;
};

struct head {
    struct exec_entry row;
    uint64_t generation;
    struct queue queues[QUEUES];
};

/* False: the command has ended. A row of another size is a fault. */
static bool load_sized(struct exec *x, struct kv_slice name, size_t size, struct exec_entry *e)
{
    if (!exec_load(x, name, e)) return false;
    if (e->live && e->value.payload.size != size) x->failed = KV_CORRUPT;
    return x->failed == KV_OK;
}

static bool head_load(struct exec *x, struct head *h)
{
    *h = (struct head){0};
    if (!load_sized(x, kv_str(EXEC_ROW_SCRIPTS), HEAD_BYTES, &h->row)) return false;
    if (!h->row.live) return true;
    const uint8_t *at = h->row.value.payload.data;
    h->generation = le64_get(at);
    at += NUMBER_BYTES;
    for (struct queue *q = h->queues; q < h->queues + QUEUES; q++, at += QUEUE_BYTES)
        *q = (struct queue){le64_get(at), le64_get(at + NUMBER_BYTES), le64_get(at + (size_t)2 * NUMBER_BYTES)};
    return true;
}

static void head_save(struct exec *x, const struct head *h)
{
    uint8_t bytes[HEAD_BYTES], *at = bytes + NUMBER_BYTES;
    le64_put(bytes, h->generation);
    for (const struct queue *q = h->queues; q < h->queues + QUEUES; q++, at += QUEUE_BYTES) {
        le64_put(at, q->first);
        le64_put(at + NUMBER_BYTES, q->next);
        le64_put(at + (size_t)2 * NUMBER_BYTES, q->size_bytes);
    }
    (void)exec_put(x, &h->row.key, kv_slice(bytes, sizeof bytes), 0, 0);
}

static void reply_head(struct exec *x, const struct head *h, size_t more)
{
    resp_put_array(x->reply, 1 + more);
    resp_put_integer(x->reply, (int64_t)h->generation);
}

static struct kv_slice name_by_sha(char name[NAME_BYTES_MAX], char kind, struct kv_slice sha)
{
    assert(sha.size == EXEC_SCRIPTS_SHA_BYTES);
    size_t size = (size_t)snprintf(name, NAME_BYTES_MAX, EXEC_ROW_SCRIPTS "/%c/", kind);
    memcpy(name + size, sha.data, sha.size);
    return kv_slice(name, size + sha.size);
}

static bool load_ticket(struct exec *x, struct kv_slice sha, struct exec_entry *e)
{
    char name[NAME_BYTES_MAX];
    return load_sized(x, name_by_sha(name, 't', sha), NUMBER_BYTES, e);
}

static bool load_entry(struct exec *x, uint64_t ticket, struct exec_entry *e)
{
    char name[NAME_BYTES_MAX];
    (void)snprintf(name, sizeof name, EXEC_ROW_SCRIPTS "/q/%016" PRIx64, ticket);
    return load_sized(x, kv_str(name), ENTRY_BYTES, e);
}

static bool load_source(struct exec *x, struct kv_slice sha, struct exec_entry *e)
{
    char name[NAME_BYTES_MAX];
    return exec_load(x, name_by_sha(name, 's', sha), e);
}

static bool drop_oldest(struct exec *x, struct queue *q, enum queue_id id)
{
    uint64_t ticket = q->first++ * QUEUES + id;
    struct exec_entry entry, held, source;
    if (!load_entry(x, ticket, &entry)) return false;
    if (!entry.live) return true;
    struct kv_slice sha = kv_slice(entry.value.payload.data + NUMBER_BYTES, EXEC_SCRIPTS_SHA_BYTES);
    q->size_bytes -= le64_get(entry.value.payload.data);
    if (!exec_delete_row(x, &entry.key) || !load_ticket(x, sha, &held)) return false;
    if (!held.live || le64_get(held.value.payload.data) != ticket) return true;
    return exec_delete_row(x, &held.key) && load_source(x, sha, &source) && exec_delete_row(x, &source.key);
}

static bool is_full(const struct queue *q, size_t more_bytes)
{
    return q->next - q->first >= server_limits.script_store_count ||
           q->size_bytes + more_bytes > server_limits.script_store_bytes;
}

static void enqueue(struct exec *x, struct head *h, enum queue_id id, struct kv_slice sha, struct kv_slice source)
{
    struct queue *q = &h->queues[id];
    while (q->first < q->next && is_full(q, source.size))
        if (!drop_oldest(x, q, id)) return;
    uint64_t ticket = q->next++ * QUEUES + id;
    q->size_bytes += source.size;
    uint8_t entry[ENTRY_BYTES], number[NUMBER_BYTES];
    le64_put(entry, source.size);
    memcpy(entry + NUMBER_BYTES, sha.data, sha.size);
    le64_put(number, ticket);
    struct value unbounded = {.type = VALUE_STRING, .payload = source}; /* by limit.value */
    struct exec_entry e;
    if (load_entry(x, ticket, &e) && exec_put(x, &e.key, kv_slice(entry, sizeof entry), 0, 0) &&
        load_ticket(x, sha, &e) && exec_put(x, &e.key, kv_slice(number, sizeof number), 0, 0) &&
        load_source(x, sha, &e) && exec_put_row(x, &e.key, &unbounded))
        head_save(x, h);
}

bool exec_scripts_is_loaded(struct kv_slice ticket)
{
    return ticket.size == NUMBER_BYTES && le64_get(ticket.data) % QUEUES == QUEUE_LOAD;
}

void exec_scriptstore(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    enum queue_id id = kv_slice_eq(a[1], kv_str(EXEC_SCRIPTS_LOAD)) ? QUEUE_LOAD : QUEUE_EVAL;
    struct head h;
    struct exec_entry held;
    if (a[0].size != EXEC_SCRIPTS_SHA_BYTES) {
        exec_deny(x, KV_BAD_ARGUMENT, "a script is named by 40 hex digits");
    } else if (a[2].size > server_limits.script_store_bytes) {
        exec_deny(x, KV_TOO_BIG, "script exceeds %s", limit_text(server_limits.script_store_bytes).text);
    } else if (head_load(x, &h) && load_ticket(x, a[0], &held)) {
        bool is_kept = held.live && (id == QUEUE_EVAL || exec_scripts_is_loaded(held.value.payload));
        if (!is_kept) enqueue(x, &h, id, a[0], a[2]);
        reply_head(x, &h, 0);
    }
}

void exec_scriptfetch(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    bool wants_source = kv_slice_eq(a[0], kv_str(EXEC_SCRIPTS_SOURCE));
    struct head h;
    if (n - 1 > (wants_source ? 1 : EXEC_SCRIPTS_ASKED_MAX)) {
        exec_deny(x, KV_TOO_BIG, "too many scripts are asked for");
        return;
    }
    if (!head_load(x, &h)) return;
    reply_head(x, &h, n - 1);
    for (uint32_t i = 1; i < n; i++) {
        struct exec_entry e = {0};
        if (a[i].size == EXEC_SCRIPTS_SHA_BYTES && !(wants_source ? load_source : load_ticket)(x, a[i], &e)) return;
        if (wants_source) exec_reply_value(x, &e);
        else resp_put_integer(x->reply, e.live);
    }
}

void exec_scriptclear(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)a, (void)n;
    struct head h;
    struct kv_key from, to;
    if (!head_load(x, &h)) return;
    if (!exec_key(x, kv_str(EXEC_ROW_SCRIPTS "/"), &from) || !exec_key(x, kv_str(EXEC_ROW_SCRIPTS "0"), &to)) return;
    struct kv_range all = {kv_key_slice(&from), kv_key_slice(&to)};
    exec_emit(x, &(struct store_op){.kind = STORE_DELETE_RANGE, .row.class = STORE_DATA, .range = all});
    memset(h.queues, 0, sizeof h.queues);
    h.generation++;
    head_save(x, &h);
    reply_head(x, &h, 0);
}

/* ---- function libraries ---- */

/* Begins the reply, which has `more` values behind the generation. False: the command has ended. */
static bool load_libraries(struct exec *x, struct kv_slice known, size_t more, struct exec_entry *e, bool *is_known)
{
    struct head h;
    int64_t version;
    if (!exec_integer(x, known, &version) || !head_load(x, &h) || !exec_load(x, kv_str(EXEC_ROW_FUNCTIONS), e))
        return false;
    if (!e->live) e->value = (struct value){0};
    *is_known = (uint64_t)version == e->value.version_index;
    reply_head(x, &h, more);
    return true;
}

void exec_functionfetch(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct exec_entry e;
    bool is_known;
    if (!load_libraries(x, a[0], 2, &e, &is_known)) return;
    resp_put_integer(x->reply, (int64_t)e.value.version_index);
    if (is_known) resp_put_null(x->reply);
    else if (e.live) exec_reply_value(x, &e);
    else resp_put_bulk(x->reply, kv_str(""));
}

void exec_functionstore(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct exec_entry e;
    bool is_known;
    struct value unbounded = {.type = VALUE_STRING, .payload = a[2]}; /* by limit.value */
    if (!load_libraries(x, a[1], 1, &e, &is_known)) return;
    if (!is_known || exec_put_row(x, &e.key, &unbounded))
        resp_put_integer(x->reply, is_known ? (int64_t)x->version.index : 0);
}
