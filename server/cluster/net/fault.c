#include "server/cluster/net/fault.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/json.h"
#include "client/base/proto.h"
#include "client/base/text.h"
#include "peer.pb-c.h"
#include "server/cluster/net/peer_impl.h"

enum { GROUPS_BYTES_MAX = KV_NODES_MAX * sizeof "4294967295", FRAME_BYTES_MAX = GROUPS_BYTES_MAX + 64 };

struct fault {
    uint64_t version;    /* a hybrid clock in ms; 0: never set. It outlives the fault, so that an older one stays out */
    uint32_t origin;     /* the node that set it; breaks ties */
    uint64_t expires_ns; /* 0: not in force */
    uint64_t delay_ms;
    char groups[GROUPS_BYTES_MAX + 1];
    struct {
        uint32_t node, group; /* groups count from 1; the nodes not named are group 0 */
    } members[KV_NODES_MAX];
    uint32_t member_count, group_count;
};

struct faults {
    struct fault of[FAULT_KINDS];
};

static const char *const kind_names[] = {"partition", "delay"};
static_assert(sizeof kind_names / sizeof kind_names[0] == FAULT_KINDS, "one for each");

static uint32_t group_of(const struct fault *f, uint32_t node)
{
    for (uint32_t i = 0; i < f->member_count; i++)
        if (f->members[i].node == node) return f->members[i].group;
    return 0;
}

static bool separates(const struct fault *f, uint32_t a, uint32_t b)
{
    return f->expires_ns != 0 && (f->member_count == 0 || group_of(f, a) != group_of(f, b));
}

bool fault_cuts(const struct peers *p, uint32_t node)
{
    return p->faults != NULL && separates(&p->faults->of[FAULT_PARTITION], p->w->node_id, node);
}

bool fault_hides(const struct peers *p, uint32_t node)
{
    for (uint32_t i = 0; i < p->count; i++)
        if (p->list[i]->node.id == node) return p->list[i]->state == LINK_CUT;
    return false;
}

uint64_t fault_delay_ns(const struct peers *p, uint32_t node)
{
    if (p->faults == NULL || !separates(&p->faults->of[FAULT_DELAY], p->w->node_id, node)) return 0;
    return KV_MS(p->faults->of[FAULT_DELAY].delay_ms);
}

static uint64_t ttl_ms_of(const struct peers *p, const struct fault *f)
{
    uint64_t now_ns = env_now_ns(p->w->env);
    return f->expires_ns > now_ns ? (f->expires_ns - now_ns) / KV_MS(1) : 0;
}

/* This and spec_parse() return NULL, or what is wrong. */
static const char *groups_parse(struct kv_slice text, struct fault *f)
{
    if (text.size == 0) return NULL;
    if (text.size > GROUPS_BYTES_MAX) return "more nodes than a cluster can have";
    memcpy(f->groups, text.data, text.size);
    for (size_t start = 0, end = 0; end <= text.size; end++) {
        if (end < text.size && text.data[end] != ',' && text.data[end] != ' ') continue;
        uint64_t node;
        if (!kv_parse_u64(kv_slice(text.data + start, end - start), &node) || node > UINT32_MAX)
            return "a group is a list of node ids joined by commas, as in 1,2 3,4,5";
        if (group_of(f, (uint32_t)node) != 0) return "a node is named twice";
        if (f->member_count == KV_NODES_MAX) return "more nodes than a cluster can have";
        f->group_count += start == 0 || text.data[start - 1] == ' ';
        f->members[f->member_count].node = (uint32_t)node;
        f->members[f->member_count++].group = f->group_count;
        start = end + 1;
    }
    return NULL;
}

static const char *spec_parse(const struct peers *p, const struct fault_spec *spec, struct fault *f)
{
    *f = (struct fault){0};
    if (spec->ttl_ms == 0) return NULL;
    if (spec->ttl_ms > FAULT_TTL_MS_MAX) return "a fault lasts at most 24h";
    if (spec->kind == FAULT_PARTITION && spec->groups.size == 0) return "a partition needs a group of nodes";
    if (spec->kind == FAULT_DELAY) {
        if (spec->delay_ms == 0 || spec->delay_ms > FAULT_DELAY_MS_MAX) return "a delay must be from 1ms to 10s";
        f->delay_ms = spec->delay_ms;
    }
    f->expires_ns = env_now_ns(p->w->env) + KV_MS(spec->ttl_ms);
    return groups_parse(spec->groups, f);
}

void fault_announce(struct peer *peer)
{
    const struct faults *faults = peer->p->faults;
    if (faults == NULL) return;
    for (uint32_t kind = 0; kind < FAULT_KINDS; kind++) {
        const struct fault *f = &faults->of[kind];
        if (f->version == 0) continue;
        Kv__Peer__Fault m = KV__PEER__FAULT__INIT;
        m.kind = kind;
        m.version = f->version;
        m.origin = f->origin;
        m.ttl_ms = ttl_ms_of(peer->p, f);
        m.delay_ms = f->delay_ms;
        m.groups = kv_proto_bytes(kv_str(f->groups));
        uint8_t bytes[FRAME_BYTES_MAX] = {KV_FRAME_FAULT};
        assert(kv__peer__fault__get_packed_size(&m) < sizeof bytes);
        struct kv_slice frame = kv_slice(bytes, 1 + kv__peer__fault__pack(&m, bytes + 1));
        (void)channel_send(peer->channel, &frame, 1); /* short of memory, the peer hears it from the others */
    }
    channel_flush(peer->channel, &peer->out);
    link_write(peer);
}

/* Keeps and spreads `f` if it is newer than what this node has. The links follow at their next tick. */
static enum kv_err adopt(struct peers *p, enum fault_kind kind, const struct fault *f)
{
    if (p->faults == NULL && (p->faults = calloc(1, sizeof *p->faults)) == NULL) return KV_NO_SPACE;
    struct fault *known = &p->faults->of[kind];
    if (f->version < known->version || (f->version == known->version && f->origin <= known->origin)) return KV_OK;
    if (f->expires_ns != 0)
        JOURNAL(p->w->journal, peer, WARN, "fault-set",
                "kind=%s groups=\"%s\" delay_ms=%" PRIu64 " ttl_ms=%" PRIu64 " origin=%u", kind_names[kind], f->groups,
                f->delay_ms, ttl_ms_of(p, f), f->origin);
    else if (known->expires_ns != 0)
        JOURNAL(p->w->journal, peer, INFO, "fault-cleared", "kind=%s origin=%u", kind_names[kind], f->origin);
    *known = *f;
    for (uint32_t i = 0; i < p->count; i++)
        if (p->list[i]->state == LINK_UP || p->list[i]->state == LINK_CUT) fault_announce(p->list[i]);
    return KV_OK;
}

static enum kv_err refuse(enum kv_err err, const char *text, char why[FAULT_WHY_BYTES])
{
    snprintf(why, FAULT_WHY_BYTES, "%s", text);
    return err;
}

static enum kv_err members_check(const struct peers *p, const struct fault *f, char why[FAULT_WHY_BYTES])
{
    for (uint32_t i = 0; i < f->member_count; i++) {
        uint32_t node = f->members[i].node;
        if (node == p->w->node_id || peer_find(p, node) != NULL) continue;
        snprintf(why, FAULT_WHY_BYTES, "the cluster has no node %u; see kvctl node list", node);
        return KV_BAD_ARGUMENT;
    }
    if (f->group_count == 1 && f->member_count == p->count + 1)
        return refuse(KV_BAD_ARGUMENT, "all nodes are in one group, so no link is affected", why);
    return KV_OK;
}

enum kv_err fault_set(struct peers *p, const struct fault_spec *spec, char why[FAULT_WHY_BYTES])
{
    struct worker *w = p->w;
    assert(spec->kind < FAULT_KINDS);
    if (!w->config->fault_enabled)
        return refuse(KV_DENIED, "fault injection is off; start every node with fault.enabled: true", why);
    struct fault f;
    const char *wrong = spec_parse(p, spec, &f);
    if (wrong != NULL) return refuse(KV_BAD_ARGUMENT, wrong, why);
    enum kv_err err = members_check(p, &f, why);
    if (err != KV_OK) return err;
    uint64_t known = p->faults == NULL ? 0 : p->faults->of[spec->kind].version, wall_ms = env_wall_ms(w->env);
    f.version = wall_ms > known ? wall_ms : known + 1;
    f.origin = w->node_id;
    return adopt(p, spec->kind, &f) == KV_OK ? KV_OK : refuse(KV_NO_SPACE, "out of memory", why);
}

enum kv_err fault_receive(struct peers *p, struct kv_slice body)
{
    if (!p->w->config->fault_enabled) return KV_OK;
    enum kv_err err;
    kv_arena_reset(&p->arena);
    const Kv__Peer__Fault *m = (Kv__Peer__Fault *)kv_proto_unpack(&kv__peer__fault__descriptor, body, &p->arena, &err);
    if (m == NULL) return err;
    if (m->kind >= FAULT_KINDS) return KV_MALFORMED;
    struct fault_spec spec = {
        .kind = m->kind, .groups = kv_proto_slice(m->groups), .delay_ms = m->delay_ms, .ttl_ms = m->ttl_ms};
    struct fault f;
    if (spec_parse(p, &spec, &f) != NULL) return KV_MALFORMED;
    f.version = m->version;
    f.origin = m->origin;
    return adopt(p, spec.kind, &f);
}

void fault_expire(struct peers *p, uint64_t now_ns)
{
    for (uint32_t kind = 0; p->faults != NULL && kind < FAULT_KINDS; kind++) {
        struct fault *f = &p->faults->of[kind];
        if (f->expires_ns == 0 || now_ns < f->expires_ns) continue;
        f->expires_ns = 0;
        JOURNAL(p->w->journal, peer, INFO, "fault-expired", "kind=%s", kind_names[kind]);
    }
}

/* The named groups, then the nodes not named, if there are any. */
static void groups_json(const struct peers *p, const struct fault *f, struct kv_json *j)
{
    kv_json_array(j, "groups");
    for (uint32_t g = 1; f->group_count > 0 && g <= f->group_count + 1; g++) {
        const struct nodes_entry *node;
        uint32_t count = 0;
        for (uint32_t i = 0; (node = nodes_at(p->w, i)) != NULL; i++) {
            if (node->state == KV_NODE_REMOVED || group_of(f, node->id) != g % (f->group_count + 1)) continue;
            if (count++ == 0) kv_json_array(j, NULL);
            kv_json_u64(j, NULL, node->id);
        }
        if (count > 0) kv_json_array_end(j);
    }
    kv_json_array_end(j);
}

void fault_json(const struct peers *p, struct kv_buf *out)
{
    static const struct faults none;
    const struct fault *of = p->faults != NULL ? p->faults->of : none.of;
    bool settled = true;
    for (uint32_t i = 0; i < p->count; i++)
        settled = settled && p->list[i]->state != (fault_cuts(p, p->list[i]->node.id) ? LINK_UP : LINK_CUT);
    struct kv_json j = kv_json_writer(out);
    kv_json_object(&j, NULL);
    kv_json_bool(&j, "enabled", p->w->config->fault_enabled);
    kv_json_bool(&j, "settled", settled);
    kv_json_array(&j, "versions");
    kv_json_u64(&j, NULL, of[FAULT_PARTITION].version);
    kv_json_u64(&j, NULL, of[FAULT_DELAY].version);
    kv_json_array_end(&j);
    kv_json_array(&j, "faults");
    for (uint32_t kind = 0; kind < FAULT_KINDS; kind++) {
        const struct fault *f = &of[kind];
        if (f->expires_ns == 0) continue;
        kv_json_object(&j, NULL);
        kv_json_str(&j, "kind", kind_names[kind]);
        groups_json(p, f, &j);
        kv_json_u64(&j, "delay_ms", f->delay_ms);
        kv_json_u64(&j, "ttl_ms", ttl_ms_of(p, f));
        kv_json_object_end(&j);
    }
    kv_json_array_end(&j);
    kv_json_object_end(&j);
}
