#include "server/commands/catalog/exec_directory_impl.h"
#include "server/commands/catalog/exec_feed.h"
#include "server/commands/catalog/exec_jobs.h"
#include "server/commands/catalog/exec_nodes.h"

/* KSALTER: what a keyspace is to be, replicas, zones and more labels, in one entry that opens a job. */

bool directory_touch_names(struct exec *x)
{
    struct exec_entry names;
    return exec_load(x, kv_str(EXEC_ROW_NAMES), &names) &&
           directory_put_names(x, names.live ? names.value.payload : kv_slice(NULL, 0), kv_slice(NULL, 0), kv_slice(NULL, 0));
}

bool exec_keyspace_restore(struct exec *x, struct kv_slice name, struct kv_slice row)
{
    struct exec_entry e;
    uint8_t key[EXEC_ROW_NAME_BYTES_MAX];
    if (!exec_load(x, exec_keyspace_row(name, key), &e)) return false;
    struct kv_buf next = {0};
    bool ok = !e.live || (exec_feed_keep(x, e.value.payload, row, &next) &&
                          exec_put(x, &e.key, kv_buf_slice(&next), 0, 0) && directory_touch_names(x));
    kv_buf_free(&next);
    return ok;
}

static bool check_zones(struct exec *x, const struct kv_keyspace *k)
{
    for (uint32_t i = 0; i < k->zone_count; i++) {
        if (!directory_check_name(x, "zone", k->zones[i])) return false;
        for (uint32_t n = 0; n < i; n++)
            if (kv_slice_eq(k->zones[n], k->zones[i])) return exec_deny(x, KV_BAD_ARGUMENT, "zone '%.*s' is given twice", SHOWN(k->zones[i]));
    }
    return true;
}

static const struct kv_label *label_of(const struct kv_label_group *g, struct kv_slice text)
{
    for (uint32_t i = 0; i < g->label_count; i++)
        if (kv_slice_eq(g->labels[i].text, text)) return &g->labels[i];
    return NULL;
}

static const struct kv_label_group *group_of(const struct kv_keyspace *k, struct kv_slice name)
{
    for (uint32_t i = 0; i < k->group_count; i++)
        if (kv_slice_eq(k->groups[i].name, name)) return &k->groups[i];
    return NULL;
}

/* No label leaves its group: its keys would have no place. */
static bool keeps_labels(struct exec *x, const struct kv_keyspace *old, const struct kv_keyspace *k)
{
    for (uint32_t i = 0; i < old->group_count; i++) {
        const struct kv_label_group *g = &old->groups[i], *same = group_of(k, g->name);
        if (same == NULL) return exec_deny(x, KV_BAD_ARGUMENT, "group '%.*s' cannot be taken away; next: keep it", SHOWN(g->name));
        for (uint32_t n = 0; n < g->label_count; n++)
            if (label_of(same, g->labels[n].text) == NULL)
                return exec_deny(x, KV_BAD_ARGUMENT, "label '%.*s' cannot leave group '%.*s': its keys would have no place; next: keep it",
                                 SHOWN(g->labels[n].text), SHOWN(g->name));
    }
    return true;
}

/* Old labels keep their numbers, new ones get those behind: so they lie in the last partition, group by group. */
static bool number_new(struct exec *x, const struct kv_keyspace *old, struct kv_keyspace *k, struct kv_arena *arena, bool *grows)
{
    uint32_t next = old->rule.label_count + old->rule.has_rest;
    *grows = false;
    for (uint32_t i = 0; i < k->group_count; i++) {
        const struct kv_label_group *g = &k->groups[i], *before = group_of(old, g->name);
        for (uint32_t n = 0; n < g->label_count; n++) {
            const struct kv_label *was = before == NULL ? NULL : label_of(before, g->labels[n].text);
            *grows = *grows || was == NULL;
            g->labels[n].bucket = was != NULL ? was->bucket : (uint16_t)next++;
        }
    }
    if (*grows && old->rule.has_rest)
        return exec_deny(x, KV_CONDITION, "labels that nobody listed live in group '%.*s', and may have keys there; next: create another keyspace, export and import",
                         SHOWN(old->default_group));
    k->rest = old->rest;
    if (kv_keyspace_rule(k, arena) == KV_OK) return true;
    x->failed = KV_NO_MEMORY; /* duplicates were refused before: memory */
    return false;
}

static bool check_groups(struct exec *x, const struct kv_keyspace *old, struct kv_keyspace *k, struct kv_arena *arena, bool *grows)
{
    *grows = false;
    if (old->kind != KV_KEY_LIST) return true;
    uint32_t partitions = k->partitions; /* as they were at creation */
    if (k->delimiter != old->delimiter || !kv_slice_eq(k->default_group, old->default_group))
        return exec_deny(x, KV_BAD_ARGUMENT, "neither delimiter nor default group can change; next: create another keyspace, export and import");
    if (!directory_check_list(x, k) || !keeps_labels(x, old, k)) return false;
    k->partitions = partitions;
    return number_new(x, old, k, arena, grows);
}

static bool check_quorum(struct exec *x, const struct kv_keyspace *k, const char *name, uint8_t *quorum)
{
    uint32_t count = kv_quorum_count(*quorum, k->replicas);
    if (count > k->replicas)
        return exec_deny(x, KV_BAD_ARGUMENT,
                         "--%s %u is outside 1..%u, the number of replicas; next: a smaller quorum, or more --replicas",
                         name, count, k->replicas);
    *quorum = (uint8_t)count;
    return true;
}

/* Settles how a quorum was given, and puts a word in the place of its number. Clients send back what they were shown,
 * so a number that only repeats the keyspace's leaves its word in force. */
static void settle_rule(uint8_t *quorum, uint8_t *rule, uint8_t old_quorum, uint8_t old_rule, uint32_t replicas)
{
    if (*quorum == KV_QUORUM_DEFAULT) *quorum = KV_QUORUM_MAJORITY;
    bool repeats = *quorum == old_quorum || *quorum == kv_quorum_count(old_rule, replicas);
    if (kv_quorum_is_word(*quorum)) *rule = *quorum;
    else if (*rule != KV_QUORUM_RULE_NUMBER) *rule = repeats ? old_rule : KV_QUORUM_RULE_NUMBER;
    if (kv_quorum_is_word(*rule)) *quorum = *rule;
    else if (*rule != KV_QUORUM_RULE_UNKNOWN) *rule = KV_QUORUM_RULE_NUMBER;
}

/* Two majorities of unknown origin are taken for the default. */
static void settle_rules(const struct kv_keyspace *old, struct kv_keyspace *k)
{
    struct kv_keyspace was = old != NULL ? *old : *k;
    uint32_t majority = kv_quorum_count(KV_QUORUM_MAJORITY, was.replicas);
    if (old != NULL && (was.read_rule | was.write_rule) == KV_QUORUM_RULE_UNKNOWN && was.read_quorum == majority &&
        was.write_quorum == majority)
        was.read_rule = was.write_rule = KV_QUORUM_MAJORITY;
    settle_rule(&k->read_quorum, &k->read_rule, was.read_quorum, was.read_rule, k->replicas);
    settle_rule(&k->write_quorum, &k->write_rule, was.write_quorum, was.write_rule, k->replicas);
}

bool directory_check_quorums(struct exec *x, const struct kv_keyspace *old, struct kv_keyspace *k)
{
    if (k->mode != KV_MODE_AP) return true;
    if (!entry_has(x, ENTRY_AP_KEYSPACES)) return exec_deny(x, KV_VERSION, ENTRY_REFUSAL_LEVEL_1);
    if (entry_has(x, ENTRY_AP_QUORUM_RULES)) settle_rules(old, k);
    else k->read_rule = k->write_rule = KV_QUORUM_RULE_UNKNOWN;
    return check_quorum(x, k, "read-quorum", &k->read_quorum) && check_quorum(x, k, "write-quorum", &k->write_quorum);
}

static bool is_conditional(const struct exec *x, const struct kv_keyspace *k)
{
    return k->based_on != 0 && entry_has(x, ENTRY_CONDITIONAL_ALTERS);
}

/* What of it cannot change is refused by name. */
static bool check_alter(struct exec *x, const struct kv_keyspace *old, const struct kv_keyspace *k)
{
    uint32_t nodes;
    if (old->kind != k->kind)
        return exec_deny(x, KV_BAD_ARGUMENT, "'%.*s' is a %s keyspace and cannot become a %s one; next: create another, export and import",
                         SHOWN(old->name), kv_key_kind_text(old->kind), kv_key_kind_text(k->kind));
    if (old->mode != k->mode || (old->mode == KV_MODE_AP && (old->conflict != k->conflict || old->strict != k->strict)))
        return exec_deny(
            x, KV_BAD_ARGUMENT,
            "mode, conflict rule and strictness of '%.*s' cannot change; next: create another, export and import",
            SHOWN(old->name));
    if (old->id != k->id) return exec_deny(x, KV_CONDITION, "'%.*s' is another keyspace by now; next: kvctl keyspace show it", SHOWN(old->name));
    if (is_conditional(x, k) && k->based_on != kv_keyspace_digest(old))
        return exec_deny(x, KV_CONDITION, "'%.*s' was altered meanwhile; next: repeat the command", SHOWN(old->name));
    if (k->replicas == 0) return exec_deny(x, KV_BAD_ARGUMENT, "a keyspace has at least one replica");
    if (!exec_nodes_in(x, k->zones, k->zone_count, &nodes)) return false;
    if (k->replicas > nodes && k->zone_count == 0)
        return exec_deny(x, KV_CONDITION, "%u replicas need %u nodes, the cluster has %u; next: --replicas %u, or add nodes", k->replicas, k->replicas, nodes,
                         nodes);
    if (k->replicas > nodes)
        return exec_deny(x, KV_CONDITION, "%u replicas need %u nodes, these zones have %u; next: fewer --replicas, or more --zones", k->replicas, k->replicas,
                         nodes);
    return true;
}

/* The job that an earlier alteration left ends here: what is wanted now is what the row says. New labels are not in
 * the row at first, and would be lost. */
static bool supersede(struct exec *x, struct exec_board *b, const struct kv_keyspace *k, struct kv_arena *arena)
{
    uint64_t id;
    struct kv_job j;
    if (!exec_job_on(x, 'k', k->id, &id)) return false;
    if (id == 0) return true;
    if (!exec_job_load(x, id, arena, &j)) return false;
    if (is_conditional(x, k) && j.kind == KV_JOB_ALTER && j.after.size > 0 && j.result == 0)
        return exec_deny(x, KV_CONDITION, "job %llu is still adding labels; next: kvctl job wait %llu, then repeat",
                         (unsigned long long)id, (unsigned long long)id);
    j.note = kv_str("altered again");
    return exec_job_end(x, b, &j, KV_JOB_CANCELLED);
}

/* The row as it is; `default` has one from its first alteration on. */
static bool load_row(struct exec *x, struct kv_slice name, struct kv_arena *arena, struct exec_entry *e, struct kv_slice *row)
{
    struct kv_buf bytes = {0};
    if (!directory_load(x, name, e)) return false;
    *row = e->value.payload;
    if (e->live) return true;
    kv_keyspace_encode(&exec_keyspace_default, &bytes);
    *row = kv_arena_copy(arena, kv_buf_slice(&bytes));
    if (bytes.failed || row->data == NULL) x->failed = KV_NO_MEMORY;
    kv_buf_free(&bytes);
    return x->failed == KV_OK;
}

static bool put_row(struct exec *x, const struct kv_key *key, const struct kv_keyspace *k)
{
    struct kv_buf row = {0};
    kv_keyspace_encode(k, &row);
    if (row.failed) x->failed = KV_NO_MEMORY;
    bool ok = !row.failed && exec_put(x, key, kv_buf_slice(&row), 0, 0) && directory_touch_names(x);
    kv_buf_free(&row);
    return ok;
}

/* Needs no job: the leaders see the new setting and log it. */
static void alter_feed(struct exec *x, const struct kv_key *key, struct kv_keyspace *k, uint64_t feed_ms)
{
    if (exec_feed_set(x, k, feed_ms) && put_row(x, key, k)) directory_reply(x, k);
}

/* Needs no job either: the coordinator reads it when it next plans. */
static void alter_layout(struct exec *x, const struct kv_key *key, struct kv_keyspace *k, uint8_t layout)
{
    k->layout = layout;
    if (layout == KV_LAYOUT_UNSET) exec_deny(x, KV_BAD_ARGUMENT, "a layout is adaptive or pinned");
    else if (!kv_keyspace_may_adapt(k)) exec_deny(x, KV_BAD_ARGUMENT, "only a CP hash keyspace has a layout");
    else if (put_row(x, key, k)) directory_reply(x, k);
}

/* Nor does this: each request reads it, and hints are delivered in every keyspace. */
static void alter_strict(struct exec *x, const struct kv_key *key, struct kv_keyspace *k, bool strict)
{
    k->strict = strict;
    if (k->mode != KV_MODE_AP) exec_deny(x, KV_BAD_ARGUMENT, "only an AP keyspace has strict or sloppy quorums");
    else if (put_row(x, key, k)) directory_reply(x, k);
}

bool exec_keyspace_found(struct exec *x)
{
    if (!entry_has(x, ENTRY_LAYOUTS)) return true;
    struct kv_arena arena = {0};
    struct kv_keyspace k = exec_keyspace_default;
    struct exec_entry e;
    uint8_t name[EXEC_ROW_NAME_BYTES_MAX];
    bool ok = exec_load(x, exec_keyspace_row(k.name, name), &e);
    if (ok && e.live && kv_keyspace_decode(e.value.payload, &arena, &k) != KV_OK) { /* an alteration came first */
        x->failed = KV_CORRUPT;
        ok = false;
    }
    bool allows_flushall = entry_has(x, ENTRY_KEYSPACE_SETTINGS);
    if (ok && (k.layout == KV_LAYOUT_UNSET || allows_flushall)) {
        if (k.layout == KV_LAYOUT_UNSET) k.layout = KV_LAYOUT_ADAPTIVE;
        k.allows_flushall = allows_flushall;
        k.partitions = x->place->first_partitions;
        ok = put_row(x, &e.key, &k);
    }
    kv_arena_free(&arena);
    return ok;
}

static void alter(struct exec *x, const struct kv_slice *a, struct kv_arena *arena)
{
    struct exec_entry e;
    struct kv_keyspace old, k;
    struct exec_board b;
    struct kv_slice row;
    if (!directory_check_name(x, "keyspace", a[0])) return;
    enum kv_err err = a[1].size > DIRECTORY_WANTED_BYTES_MAX ? KV_TOO_BIG : kv_keyspace_decode(a[1], arena, &k);
    if (err != KV_OK) {
        if (err == KV_CONFLICT) directory_refuse_twice(x, &k);
        else exec_deny(x, KV_BAD_ARGUMENT, "the keyspace's description does not parse, or is over a limit: %d labels, %d bytes a label", KV_LABELS_MAX, KV_LABEL_BYTES_MAX);
        return;
    }
    if (!check_zones(x, &k) || !load_row(x, a[0], arena, &e, &row)) return;
    if (kv_keyspace_decode(row, arena, &old) != KV_OK) {
        x->failed = KV_CORRUPT;
        return;
    }
    if (k.alters_feed && k.id == old.id && entry_has(x, ENTRY_FEEDS)) {
        alter_feed(x, &e.key, &old, k.feed_ms);
        return;
    }
    if (k.alters_layout && k.id == old.id && entry_has(x, ENTRY_LAYOUTS)) {
        alter_layout(x, &e.key, &old, k.layout);
        return;
    }
    if (k.alters_strict && k.id == old.id && entry_has(x, ENTRY_ALTERED_STRICTNESS)) {
        alter_strict(x, &e.key, &old, k.strict);
        return;
    }
    struct kv_job j = {.kind = KV_JOB_ALTER, .keyspace = old.id, .name = old.name, .before = row, .unit = kv_str("partitions"), .reason = kv_str("asked for")};
    struct kv_buf before = {0}, now = {0}, then = {0};
    bool grows;
    if (!check_alter(x, &old, &k) || !directory_check_quorums(x, &old, &k) ||
        !check_groups(x, &old, &k, arena, &grows) || !exec_board_load(x, &b) || !supersede(x, &b, &k, arena))
        return;
    struct kv_keyspace next = old;
    if (old.replicas == 0 && k.former_replicas != 0 && entry_has(x, ENTRY_FORMER_REPLICAS)) {
        old.replicas = k.former_replicas;
        kv_keyspace_encode(&old, &before);
        j.before = kv_buf_slice(&before);
    }
    next.replicas = k.replicas;
    next.read_quorum = k.read_quorum;
    next.write_quorum = k.write_quorum;
    next.read_rule = k.read_rule;
    next.write_rule = k.write_rule;
    if (entry_has(x, ENTRY_IDEMPOTENCY_KEYS) && k.idempotency_retention_ms != 0)
        next.idempotency_retention_ms = k.idempotency_retention_ms;
    if (entry_has(x, ENTRY_REGROWTH)) next.target = k.target;
    next.zone_count = k.zone_count;
    memcpy(next.zones, k.zones, sizeof next.zones);
    kv_keyspace_encode(&next, &now);
    next.groups = k.groups;
    next.group_count = k.group_count;
    kv_keyspace_encode(&next, &then);
    if (grows) j.after = kv_buf_slice(&then); /* whoever knew the labels before their partition does would be refused there */
    if (before.failed || now.failed || then.failed) x->failed = KV_NO_MEMORY;
    else if (exec_job_open(x, &b, &j) && exec_board_put(x, &b) && exec_put(x, &e.key, kv_buf_slice(&now), 0, 0) &&
             directory_touch_names(x))
        directory_reply(x, &next);
    kv_buf_free(&before);
    kv_buf_free(&now);
    kv_buf_free(&then);
}

void exec_ksalter(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct kv_arena arena = {0};
    alter(x, a, &arena);
    kv_arena_free(&arena);
}
