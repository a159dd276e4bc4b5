#include "server/protocol/admin/monitor/events.h"

#include <assert.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "server/cluster/keyspaces.h"
#include "server/core/members.h"

enum { SETTLE_MS = 3000 }; /* links and leaders are still coming after a start */

struct fact {
    enum { FACT_FINDING, FACT_NODE, FACT_KEYSPACE } kind;
    uint64_t state; /* a change of it is an event too. Of a finding: its check */
    /* A keyspace's fact is matched by name, so a change of this id shows that a restore has replaced the keyspace. */
    uint32_t keyspace;
    struct event event;
};

static struct event *event_next(struct events *e, uint64_t now_ns)
{
    struct event *event = &e->ring[e->count++ % EVENTS_MAX];
    *event = (struct event){.time_ns = now_ns, .severity = "info"};
    return event;
}

void events_add(struct events *e, uint64_t now_ns, const char *format, ...)
{
    struct event *event = event_next(e, now_ns);
    va_list args;
    va_start(args, format);
    (void)vsnprintf(event->text, sizeof event->text, format, args);
    va_end(args);
}

/* ---- listing the facts ---- */

static void finding_list(void *context, const struct finding *f)
{
    struct fact fact = {.kind = FACT_FINDING, .state = f->check, .event.severity = finding_checks[f->check].severity};
    (void)snprintf(fact.event.topic, sizeof fact.event.topic, "%s %s", finding_checks[f->check].name, f->subject);
    memcpy(fact.event.text, f->text, sizeof f->text);
    kv_buf_append(context, &fact, sizeof fact);
}

static void cluster_list(const struct worker *w, struct kv_buf *facts)
{
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        struct fact fact = {.kind = FACT_NODE, .state = n->state};
        (void)snprintf(fact.event.topic, sizeof fact.event.topic, "node %u", n->id);
        (void)snprintf(fact.event.text, sizeof fact.event.text, "node %u at %s", n->id, n->host);
        kv_buf_append(facts, &fact, sizeof fact);
    }
    struct status_keyspaces all;
    status_keyspaces(w, (struct status_groups){0}, &all);
    for (const struct status_keyspace *k = all.at; k < all.at + all.count; k++) {
        struct fact fact = {.kind = FACT_KEYSPACE, .state = k->partitions, .keyspace = keyspaces_named(w, k->name)->id};
        (void)snprintf(fact.event.topic, sizeof fact.event.topic, "keyspace %" PRIx64, kv_hash64(k->name, 0));
        (void)snprintf(fact.event.text, sizeof fact.event.text, "keyspace %.*s", (int)k->name.size,
                       (const char *)k->name.data);
        kv_buf_append(facts, &fact, sizeof fact);
    }
}

/* ---- comparing two lists ---- */

static void fact_tell(struct events *e, const struct fact *before, const struct fact *now, uint64_t now_ns)
{
    const struct fact *f = now != NULL ? now : before;
    assert(f != NULL);
    const char *text = f->event.text;
    if (before != NULL && now != NULL && before->state == now->state && before->keyspace == now->keyspace) return;
    if (f->kind != FACT_FINDING && !e->knows_cluster) return;
    switch (f->kind) {
    case FACT_FINDING: {
        struct event *event = event_next(e, now_ns);
        if (now != NULL) event->severity = f->event.severity;
        memcpy(event->topic, f->event.topic, sizeof event->topic);
        (void)snprintf(event->text, sizeof event->text, "%s%.*s",
                       now != NULL ? "" : "resolved: ", (int)(sizeof event->text - sizeof "resolved: "), text);
        break;
    }
    case FACT_NODE:
        if (before == NULL) events_add(e, now_ns, "%s joined", text);
        else if (now != NULL) events_add(e, now_ns, "%s is %s", text, kv_node_state_text((enum kv_node_state)f->state));
        break;
    case FACT_KEYSPACE:
        if (before == NULL || now == NULL)
            events_add(e, now_ns, "%s was %s", text, now != NULL ? "created" : "dropped");
        else if (before->keyspace != now->keyspace) events_add(e, now_ns, "%s was replaced", text);
        else events_add(e, now_ns, "%s has %" PRIu64 " partitions, after %" PRIu64, text, now->state, before->state);
        break;
    }
}

/* A finding that gives way to a worse one is not resolved. */
static bool has_worsened(const struct fact *gone, const struct fact *facts, size_t count)
{
    static const enum finding_check steps[][2] = {{FINDING_UNDER_REPLICATED, FINDING_LEADERLESS},
                                                  {FINDING_UNDER_REPLICATED, FINDING_MAJORITY_LOST},
                                                  {FINDING_LEADERLESS, FINDING_MAJORITY_LOST},
                                                  {FINDING_DISK_FILLING, FINDING_DISK_FULL},
                                                  {FINDING_CERTIFICATE_EXPIRING, FINDING_CERTIFICATE_EXPIRED},
                                                  {FINDING_CLIENT_CA_EXPIRING, FINDING_CLIENT_CA_EXPIRED}};
    for (size_t s = 0; gone->kind == FACT_FINDING && s < sizeof steps / sizeof steps[0]; s++)
        for (size_t i = 0; gone->state == steps[s][0] && i < count; i++)
            if (facts[i].kind == FACT_FINDING && facts[i].state == steps[s][1]) return true;
    return false;
}

static int topic_order(const void *a, const void *b)
{
    return strcmp(((const struct fact *)a)->event.topic, ((const struct fact *)b)->event.topic);
}

void events_look(struct events *e, const struct worker *w, const struct node_status *s, uint64_t now_ns)
{
    if (s->uptime_ms < SETTLE_MS) return;
    struct kv_buf facts = {0};
    bool knows_cluster = keyspaces_are_known(w);
    findings_each(&(struct examination){.w = w, .status = s, .found = finding_list, .context = &facts});
    if (knows_cluster) cluster_list(w, &facts);
    if (facts.failed) {
        kv_buf_free(&facts);
        return;
    }
    const struct fact *old = (const void *)e->facts.data;
    struct fact *new = (void *)facts.data;
    size_t old_count = e->facts.size / sizeof *old, new_count = facts.size / sizeof *new;
    if (new_count > 0) qsort(new, new_count, sizeof *new, topic_order);
    e->knows_cluster = e->knows_cluster && knows_cluster;
    for (size_t i = 0, k = 0; i < old_count || k < new_count;) {
        int order = i == old_count ? 1 : k == new_count ? -1 : topic_order(&old[i], &new[k]);
        const struct fact *before = order <= 0 ? &old[i++] : NULL;
        if (order < 0 && has_worsened(before, new, new_count)) continue;
        fact_tell(e, before, order >= 0 ? &new[k++] : NULL, now_ns);
    }
    kv_buf_free(&e->facts);
    e->facts = facts;
    e->knows_cluster = knows_cluster;
}

void events_json(const struct events *e, uint64_t now_ns, struct kv_json *j)
{
    kv_json_array(j, "events");
    for (uint64_t back = 1; back <= e->count && back <= EVENTS_MAX; back++) {
        const struct event *event = &e->ring[(e->count - back) % EVENTS_MAX];
        kv_json_object(j, NULL);
        kv_json_u64(j, "age_ms", (now_ns - event->time_ns) / KV_MS(1));
        kv_json_str(j, "severity", event->severity);
        kv_json_str(j, "topic", event->topic);
        kv_json_str(j, "text", event->text);
        kv_json_object_end(j);
    }
    kv_json_array_end(j);
}

void events_free(struct events *e)
{
    kv_buf_free(&e->facts);
}
