#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/text.h"
#include "server/core/members.h"
#include "server/request/access/access_impl.h"
#include "server/request/access/gcra.h"

/* Rate limits. Every gateway runs each limit at its full rate, and tells the others how many requests it admitted; they
 * charge those too. No request waits for another node, and what the gateways admit in excess between two reports is
 * paid back afterwards. A usage message holds, little-endian, a u64 id and a u32 count for each limit that was used. */

enum { GOSSIP_MS = 20, USAGE_BYTES = 12 };

struct limit {
    const struct access_row *row;
    uint64_t id; /* a hash of the row, so a changed limit begins afresh */
    uint32_t requests, period_ms;
    struct gcra gcra;
    uint32_t unreported;
    uint64_t admission; /* the last one that collected it */
    struct limit *next; /* in the list of that admission */
};

static uint32_t number_of(const char *word)
{
    uint64_t value;
    return kv_parse_u64(kv_str(word), &value) && value >= 1 && value <= UINT32_MAX ? (uint32_t)value : 1;
}

static struct limit *limit_find(const struct access_state *a, uint64_t id)
{
    for (uint32_t i = 0; i < a->limit_count; i++)
        if (a->limits[i].id == id) return &a->limits[i];
    return NULL;
}

static struct limit limit_make(const struct access_state *a, const struct access_row *row)
{
    struct limit l = {.requests = number_of(row->words[2]), .period_ms = number_of(row->words[3])};
    for (uint32_t i = 0; i < ACCESS_WORDS_MAX; i++) l.id = kv_hash64(kv_str(row->words[i]), l.id);
    l.gcra.interval_ns = (KV_MS(l.period_ms) + l.requests - 1) / l.requests;
    l.gcra.burst = number_of(row->words[4]);
    const struct limit *running = limit_find(a, l.id);
    if (running != NULL) l = *running;
    l.row = row;
    return l;
}

bool limits_rebuild(struct access_state *a, const struct access_table *table)
{
    const struct access_row *first = access_table_find(table, ACCESS_ROW_LIMIT, NULL, NULL);
    uint32_t count = 0;
    for (const struct access_row *row = first; row != NULL; row = access_table_next(table, row, NULL)) count++;
    struct limit *limits = calloc(count + 1, sizeof *limits);
    if (limits == NULL) return false;
    for (uint32_t i = 0; i < count; i++) limits[i] = limit_make(a, first + i);
    free(a->limits);
    a->limits = limits;
    a->limit_count = count;
    return true;
}

void limits_look_up(const struct access_state *a, struct access_caller *caller, const char *keyspace)
{
    const char *users[] = {caller->name, ACCESS_ALL}, *keyspaces[] = {ACCESS_ALL, keyspace};
    uint32_t keyspace_count = strcmp(keyspace, ACCESS_ALL) == 0 ? 1 : 2;
    caller->limit_count = 0;
    for (uint32_t u = 0; u < 2 && a->limit_count > 0; u++)
        for (uint32_t k = 0; k < keyspace_count; k++) {
            const struct access_row *row = access_table_find(&a->table, ACCESS_ROW_LIMIT, users[u], keyspaces[k]);
            if (row != NULL) caller->limits[caller->limit_count++] = &a->limits[row - a->limits[0].row];
        }
}

static uint32_t ms_rounded_up(uint64_t ns)
{
    uint64_t ms = (ns + KV_MS(1) - 1) / KV_MS(1);
    return ms < UINT32_MAX ? (uint32_t)ms : UINT32_MAX;
}

void limits_collect(struct admission *a)
{
    struct access_state *state = a->w->access;
    const struct access_caller *caller = a->actor.caller;
    if (a->limits == NULL) state->admissions++;
    for (uint32_t i = 0; i < caller->limit_count; i++) {
        struct limit *l = caller->limits[i];
        if (l->admission == state->admissions) continue;
        l->admission = state->admissions;
        l->next = a->limits;
        a->limits = l;
    }
}

static void throttle(struct admission *a, const struct limit *l, uint64_t wait_ns)
{
    char *why = a->w->access->why;
    (void)snprintf(why, ACCESS_WHY_BYTES, "user '%s' and keyspace '%s' are limited to %u requests per %u ms",
                   l->row->words[0], l->row->words[1], l->requests, l->period_ms);
    *a->refusal = (struct kv_reply){.err = KV_THROTTLED,
                                    .applied = KV_APPLIED_NO,
                                    .node = a->w->node_id,
                                    .retry_after_ms = ms_rounded_up(wait_ns),
                                    .detail = kv_str(why)};
}

bool limits_charge(struct admission *a)
{
    if (a->limits == NULL) return true;
    uint64_t now_ns = worker_event_now_ns(a->w), longest_ns = 0;
    const struct limit *tightest = NULL;
    for (const struct limit *l = a->limits; l != NULL; l = l->next) {
        uint64_t wait_ns = gcra_wait_ns(&l->gcra, now_ns);
        if (wait_ns <= longest_ns) continue;
        longest_ns = wait_ns;
        tightest = l;
    }
    if (tightest != NULL) { /* a refused request is charged to no limit, so it takes nothing from other users */
        throttle(a, tightest, longest_ns);
        return false;
    }
    for (struct limit *l = a->limits; l != NULL; l = l->next) {
        gcra_charge(&l->gcra, now_ns, 1);
        l->unreported++;
    }
    return true;
}

bool access_quota(const struct worker *w, struct access_caller *caller, uint32_t keyspace, struct access_quota *out)
{
    uint64_t now_ns = env_now_ns(w->env);
    caller_look_up(w, caller, keyspace == KV_KEYSPACE_SYSTEM ? KV_KEYSPACE_DEFAULT : keyspace);
    for (uint32_t i = 0; i < caller->limit_count; i++) {
        const struct limit *l = caller->limits[i];
        uint32_t remaining = (uint32_t)gcra_remaining(&l->gcra, now_ns);
        if (i == 0 || remaining < out->remaining)
            *out = (struct access_quota){l->requests, l->period_ms, remaining,
                                         ms_rounded_up(gcra_backlog_ns(&l->gcra, now_ns))};
    }
    return caller->limit_count > 0;
}

void limits_gossip(struct access_state *a, uint64_t now_ns)
{
    if (a->limit_count == 0 || now_ns < a->gossip_ns) return;
    a->gossip_ns = now_ns + KV_MS(GOSSIP_MS);
    uint8_t message[1 + ACCESS_LIMITS_MAX * USAGE_BYTES];
    size_t size = 1;
    message[0] = ACCESS_MESSAGE_USAGE;
    for (struct limit *l = a->limits; l < a->limits + a->limit_count && size < sizeof message; l++) {
        if (l->unreported == 0) continue;
        le64_put(message + size, l->id);
        le32_put(message + size + 8, l->unreported);
        size += USAGE_BYTES;
        l->unreported = 0;
    }
    const struct nodes_entry *node;
    for (uint32_t i = 0; size > 1 && (node = nodes_at(a->w, i)) != NULL; i++)
        if (kv_node_has(node->roles, KV_NODE_GATEWAY)) (void)access_send(a->w, node->id, kv_slice(message, size));
}

void limits_receive(struct access_state *a, struct kv_slice usage)
{
    uint64_t now_ns = env_now_ns(a->w->env), since_ns = now_ns > KV_MS(GOSSIP_MS) ? now_ns - KV_MS(GOSSIP_MS) : 0;
    for (size_t at = 0; at + USAGE_BYTES <= usage.size; at += USAGE_BYTES) {
        struct limit *l = limit_find(a, le64_get(usage.data + at));
        if (l != NULL) gcra_charge(&l->gcra, since_ns, le32_get(usage.data + at + 8));
    }
}
