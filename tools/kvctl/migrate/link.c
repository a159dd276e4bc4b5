#include "tools/kvctl/migrate/link.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <unistd.h>

#include "client/base/text.h"
#include "server/commands/rdb/reader.h"
#include "tools/kvctl/redis/rdb_file.h"

enum { POLL_MS = 20, ACK_MS = 250, SILENCE_MS_MAX = 60000, RELEASE_BYTES = 16 << 20 };

static bool spool_append(struct link *l)
{
    struct connection *c = &l->connection;
    while (c->in.size > 0) {
        ssize_t size = write(fileno(l->spool), kv_buf_slice(&c->in).data, c->in.size);
        if (size < 0)
            return connection_fail(c, EXIT_INTERNAL, "its temporary file: %s; next: set TMPDIR", strerror(errno));
        kv_buf_consume(&c->in, (size_t)size);
        l->received_bytes += (uint64_t)size;
    }
    return true;
}

/* The source takes an ACK at any time, and needs one to start the commands behind a diskless snapshot. */
static void *link_run(void *context)
{
    struct link *l = context;
    struct connection *c = &l->connection;
    uint64_t heard_ms = kvctl_now_ms(), sent_ms = 0, sent = 0;
    while (!l->must_stop && spool_append(l) && connection_receive(c, POLL_MS)) {
        uint64_t now_ms = kvctl_now_ms(), offset = l->acknowledged;
        if (c->in.size > 0) heard_ms = now_ms;
        if (now_ms - heard_ms > SILENCE_MS_MAX) {
            (void)connection_fail(c, EXIT_TIMEOUT, "it sent nothing for %d s", SILENCE_MS_MAX / 1000);
            break;
        }
        if (offset == sent && now_ms - sent_ms < ACK_MS) continue;
        char text[21];
        struct kv_slice args[] = {kv_str("ACK"), kv_slice(text, kv_format_i64((int64_t)offset, text))};
        connection_queue(c, "REPLCONF", args, 2);
        if (!connection_flush(c)) break;
        sent = offset;
        sent_ms = now_ms;
    }
    if (l->is_full && l->acknowledged == 0 && c->code == EXIT_NO_QUORUM) {
        size_t size = strlen(c->why);
        (void)snprintf(c->why + size, sizeof c->why - size, "; next: the log of that server says why");
    }
    l->has_ended = true;
    return NULL;
}

/* "FULLRESYNC id offset", "CONTINUE id" or "CONTINUE". */
static bool answer_parse(struct link *l, struct kv_slice line)
{
    char text[128], word[16] = "", offset[24] = "";
    (void)snprintf(text, sizeof text, "%.*s", (int)line.size, (const char *)line.data);
    (void)sscanf(text, "%15s %40[0-9a-f] %23s", word, l->id, offset);
    l->is_full = strcmp(word, "FULLRESYNC") == 0;
    bool is_known = l->is_full ? kv_parse_u64(kv_str(offset), &l->offset) : strcmp(word, "CONTINUE") == 0;
    if (is_known && strlen(l->id) == SOURCE_ID_BYTES) return true;
    return connection_fail(&l->connection, EXIT_USAGE, "unknown answer to PSYNC: %s", text);
}

/* Valkey writes a snapshot in the newest format that this version knows. Without it, it chooses an old one, and closes
 * the connection at the first value that needs more. Redis answers with an error, which does no harm. */
static bool version_announce(struct connection *c)
{
    struct kv_slice reply;
    connection_queue(c, "REPLCONF", (struct kv_slice[]){kv_str("version"), kv_str(RDB_VALKEY_RELEASE)}, 2);
    return connection_reply(c, &reply);
}

static bool handshake(struct link *l, const char *id)
{
    struct connection *c = &l->connection;
    char next[21];
    struct kv_slice reply, abilities[] = {kv_str("capa"), kv_str("eof"), kv_str("capa"), kv_str("psync2")};
    struct kv_slice from[] = {kv_str(id != NULL ? id : "?"),
                              kv_slice(next, kv_format_i64(id != NULL ? (int64_t)l->offset + 1 : -1, next))};
    if (!connection_call(c, "REPLCONF", abilities, 4, &reply) || !version_announce(c) ||
        !connection_call(c, "PSYNC", from, 2, &reply) || !answer_parse(l, reply_take(&reply).text))
        return false;
    kv_buf_consume(&c->in, c->reply_bytes);
    c->reply_bytes = 0;
    return id != NULL || l->is_full || connection_fail(c, EXIT_USAGE, "it sends no snapshot");
}

bool link_open(struct link *l, const struct kvctl *k, const struct source *s, uint32_t shard, const char *id,
               uint64_t offset)
{
    assert(!l->is_running);
    struct connection *c = &l->connection;
    (void)snprintf(l->id, sizeof l->id, "%s", id != NULL ? id : "");
    l->offset = offset;
    l->acknowledged = offset;
    l->received_bytes = l->position = l->released_bytes = 0;
    l->has_ended = l->must_stop = false;
    if (connection_open(c, &s->shards[shard], &s->credentials) && handshake(l, id)) {
        if (l->is_full) l->acknowledged = 0;
        l->spool = rdb_spool_open(k);
        l->is_running = l->spool != NULL && pthread_create(&l->thread, NULL, link_run, l) == 0;
        if (!l->is_running) (void)connection_fail(c, EXIT_INTERNAL, "its stream cannot be received");
    }
    if (!l->is_running) link_close(l);
    return l->is_running;
}

void link_close(struct link *l)
{
    l->must_stop = true;
    if (l->is_running) (void)pthread_join(l->thread, NULL);
    if (l->spool != NULL) (void)fclose(l->spool);
    l->spool = NULL;
    l->is_running = false;
    connection_close(&l->connection);
}

bool link_read(struct link *l, struct kv_buf *out, uint64_t bytes_max)
{
    uint64_t size = l->received_bytes - l->position;
    if (size > bytes_max) size = bytes_max;
    if (size == 0) return true;
    uint8_t *room = kv_buf_reserve(out, size);
    errno = room == NULL ? ENOMEM : EIO;
    ssize_t got = room == NULL ? -1 : pread(fileno(l->spool), room, size, (off_t)l->position);
    if (got <= 0) return false;
    kv_buf_commit(out, (size_t)got);
    l->position += (uint64_t)got;
    return true;
}

void link_release(struct link *l)
{
    uint64_t end = l->position / RELEASE_BYTES * RELEASE_BYTES;
    if (end <= l->released_bytes) return;
    (void)fallocate(fileno(l->spool), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)l->released_bytes,
                    (off_t)(end - l->released_bytes));
    l->released_bytes = end;
}
