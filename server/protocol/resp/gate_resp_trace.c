#include <inttypes.h>

#include "client/base/text.h"
#include "client/wire/database.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/resp/gate_resp_listener.h"
#include "server/protocol/resp/gate_resp_rights.h"

/* MONITOR. A line is written where its command arrives, so a secret never leaves that node. */
enum { WORD_BYTES_MAX = 1 << 10, LINE_BYTES_MAX = 16 << 10 };

static void put_word(struct kv_buf *line, struct kv_slice word)
{
    struct kv_slice shown = kv_slice(word.data, word.size < WORD_BYTES_MAX ? word.size : WORD_BYTES_MAX);
    kv_buf_append_text(line, " \"");
    kv_escape(line, shown, KV_ESCAPE_NON_ASCII, "\\\"\n\r\t\a\b");
    if (word.size > WORD_BYTES_MAX) kv_buf_printf(line, "... (%zu more bytes)", word.size - WORD_BYTES_MAX);
    kv_buf_append_u8(line, '"');
}

/* How many leading words cannot be a password. */
static uint32_t public_words(const struct kv_slice *words, uint32_t count)
{
    if (resp_word(words[0], "AUTH") || resp_word(words[0], "MIGRATE")) return 1;
    if (resp_word(words[0], "HELLO")) return count > 1 && words[1].size == 1 ? 2 : 1;
    if (resp_word(words[0], "ACL")) return 2;
    if (resp_word(words[0], "CONFIG") && count > 1 && !resp_word(words[1], "GET")) return 2;
    return count;
}

void resp_trace(struct gate *g, uint32_t database, const struct kv_slice *words, uint32_t count)
{
    if (resp_word(words[0], "MONITOR")) return;
    struct kv_buf line = {0};
    uint64_t now_us = g->services->env->ops->wall_ns(g->services->env) / 1000;
    bool is_v6 = strchr(g->peer.host, ':') != NULL;
    uint32_t shown = public_words(words, count), i = 0;
    kv_buf_printf(&line, "%" PRIu64 ".%06" PRIu64 " [%u %s%s%s:%u]", now_us / 1000000, now_us % 1000000, database,
                  is_v6 ? "[" : "", g->peer.host, is_v6 ? "]" : "", g->peer.port);
    for (; i < count && line.size < LINE_BYTES_MAX && !line.failed; i++)
        put_word(&line, i < shown ? words[i] : kv_str("(redacted)"));
    if (i < count) kv_buf_printf(&line, " \"... (%u more arguments)\"", count - i);
    struct change_record record = {
        .kind = CHANGE_COMMAND, .keyspace = KV_KEYSPACE_DEFAULT, .data = kv_buf_slice(&line)};
    if (!line.failed) changes_record(resp_worker(g), &record);
    kv_buf_free(&line);
}

static bool is_administrator(struct gate *g)
{
    return access_allows(resp_worker(g), &g->caller, ACCESS_CLUSTER, RIGHT_ADMIN);
}

static bool rules_allow_monitor(struct gate *g, struct kv_buf *out)
{
    if (resp_rules(g) == nullptr) return true;
    struct acl_call call = {acl_command_find(kv_str("monitor")), .prefix_access = ACL_READS, .prefix = kv_str("")};
    return resp_rules_allow(g, call, (struct resp_selection){.database = KV_DATABASE_NONE}, out);
}

bool resp_may_monitor(struct gate *g)
{
    return is_administrator(g) && rules_allow_monitor(g, nullptr);
}

static bool may_hear(struct subscriber *s, uint32_t keyspace)
{
    (void)keyspace;
    return resp_may_monitor(container_of(s, struct resp_listener, monitor)->gate);
}

static void deliver(struct subscriber *s, const struct pubsub_message *m, const struct kv_slice *pattern,
                    struct host_shared **copy)
{
    (void)pattern, (void)copy;
    struct resp_listener *l = container_of(s, struct resp_listener, monitor);
    if (!resp_listener_has_room(l)) return;
    kv_buf_append_u8(l->gate->out, RESP_STATUS);
    kv_buf_append_slice(l->gate->out, m->payload);
    kv_buf_append_text(l->gate->out, "\r\n");
    host_touch(l->gate);
}

enum resp_ran resp_run_monitor(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    (void)a, (void)n;
    const struct resp_conn *c = resp_conn(g);
    if (!resp_listener_has_cluster(g, out)) return RESP_RAN;
    if (!is_administrator(g)) { /* a user of resp.users may run other commands about the node */
        resp_put_error(out, "NOPERM user '%s' lacks the right admin on all keyspaces ('*')", c->user);
        return RESP_RAN;
    }
    if (!rules_allow_monitor(g, out)) return RESP_RAN;
    struct resp_listener *l = resp_listener_of(g, out);
    if (l == NULL) return RESP_RAN;
    if (c->head != c->tail || !resp_listener_is_ready(l, CHANGES_COMMANDS)) return RESP_WAITS;
    l->monitor.may_hear = may_hear;
    l->monitor.deliver = deliver;
    if (subscriber_add(&l->monitor, PUBSUB_COMMANDS, kv_str(PUBSUB_COMMANDS_NAME)) == KV_OK) resp_put_status(out, "OK");
    else resp_put_error(out, "BUSY out of memory");
    return RESP_RAN;
}
