/* Asks Redis's Sentinels which server is the master. */
#include <stdlib.h>

#include "client/base/text.h"
#include "tools/kvctl/migrate/source.h"

struct kv_slice text_split(struct kv_slice *text, char separator)
{
    const uint8_t *end = text->size == 0 ? NULL : memchr(text->data, separator, text->size);
    struct kv_slice first = kv_slice(text->data, end == NULL ? text->size : (size_t)(end - text->data));
    *text = end == NULL ? kv_str("") : kv_slice(end + 1, text->size - first.size - 1);
    return first;
}

bool announcement_parse(struct kv_slice message, struct announcement *out)
{
    enum { HOST, PORT, ID, CURRENT_EPOCH, NAME, MASTER_HOST, MASTER_PORT, EPOCH, FIELDS };
    struct kv_slice fields[FIELDS];
    for (size_t i = 0; i < FIELDS; i++) fields[i] = text_split(&message, ',');
    out->name = fields[NAME];
    return endpoint_parse(fields[HOST], fields[PORT], &out->sentinel) && kv_parse_u64(fields[EPOCH], &out->epoch) &&
           endpoint_parse(fields[MASTER_HOST], fields[MASTER_PORT], &out->master);
}

static bool ask(struct source *s, const char *question, struct kv_slice *reply)
{
    const struct kv_slice args[] = {kv_str(question), kv_str(s->credentials.master)};
    return connection_call(&s->failed, "SENTINEL", args, 2, reply);
}

/* A Sentinel often has no password although its master has one, and then it refuses a login. */
static bool sentinel_open(struct source *s, const struct endpoint *at, struct kv_slice *state)
{
    struct connection *c = &s->failed;
    struct credentials own = {.tls = s->credentials.tls};
    const char *password = getenv("SENTINEL_AUTH");
    if (password != NULL) (void)snprintf(own.password, sizeof own.password, "%s", password);
    bool is_open = connection_open(c, at, &own) && ask(s, "MASTER", state);
    explicit_bzero(own.password, sizeof own.password);
    if (is_open) return true;
    if (c->code == EXIT_CONDITION && strstr(c->why, "unknown command") != NULL)
        return connection_fail(c, EXIT_USAGE,
                               "this is no Sentinel, so nothing may follow the port in --from or --to; "
                               "--db chooses one database");
    if (c->code != EXIT_AUTH || password != NULL) return false;
    connection_close(c);
    return connection_open(c, at, &s->credentials) && ask(s, "MASTER", state);
}

/* The first Sentinel that answers lists the others. */
static void peers_read(struct source *s)
{
    struct kv_slice reply;
    s->sentinels[s->sentinel_count++] = s->seed;
    if (!ask(s, "SENTINELS", &reply)) return;
    for ((void)reply_take(&reply); reply.size > 0 && s->sentinel_count < SOURCE_SENTINELS_MAX;) {
        s->sentinel_count += endpoint_parse(reply_field(reply, "ip").text, reply_field(reply, "port").text,
                                            &s->sentinels[s->sentinel_count]);
        if (reply_skip(&reply, 1) != KV_OK) break;
    }
}

/* During a failover, SENTINEL MASTER already has the new epoch but still the old address. */
static bool sentinel_ask(struct source *s, const struct endpoint *at, struct announcement *answer)
{
    struct kv_slice reply = {};
    bool is_ok = sentinel_open(s, at, &reply);
    if (is_ok) (void)kv_parse_u64(reply_field(reply, "config-epoch").text, &answer->epoch);
    if (is_ok && s->sentinel_count == 0) peers_read(s);
    is_ok = is_ok && ask(s, "GET-MASTER-ADDR-BY-NAME", &reply);
    if (is_ok) {
        (void)reply_take(&reply);
        struct kv_slice host = reply_take(&reply).text;
        is_ok = endpoint_parse(host, reply_take(&reply).text, &answer->master) ||
                connection_fail(&s->failed, EXIT_NO_QUORUM, "this Sentinel knows no address of the master");
    }
    connection_close(&s->failed);
    return is_ok;
}

bool sentinels_ask(struct source *s, struct endpoint *master)
{
    uint32_t answers = 0, needed = 1;
    uint64_t epoch = 0;
    for (uint32_t i = 0; answers < needed && (i == 0 || i < s->sentinel_count); i++) {
        struct announcement answer = {.sentinel = s->sentinel_count == 0 ? s->seed : s->sentinels[i]};
        if (!sentinel_ask(s, &answer.sentinel, &answer)) continue;
        if (answer.epoch >= epoch) *master = answer.master;
        if (answer.epoch > epoch) epoch = answer.epoch;
        if (s->needs_majority) needed = s->sentinel_count / 2 + 1;
        /* Those that answer move to the front, so that the next question does not wait for a dead one. */
        s->sentinels[i] = s->sentinels[answers];
        s->sentinels[answers++] = answer.sentinel;
    }
    if (answers == 0 || answers >= needed) return answers > 0;
    return connection_fail(&s->failed, EXIT_NO_QUORUM, "only %u of %u Sentinels answer, so the master is uncertain",
                           answers, s->sentinel_count);
}
