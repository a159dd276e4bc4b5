#include <stdlib.h>

#include "client/base/text.h"
#include "tools/kvctl/cluster/jobs.h"
#include "tools/kvctl/data/feed.h"
#include "tools/kvctl/data/quorum.h"
#include "tools/kvctl/data/txn.h"
#include "tools/kvctl/keyspace/keyspace_spec.h"
#include "tools/kvctl/keyspace/layout.h"
#include "tools/kvctl/keyspace/settings.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/kvctl/nodes.h"

/* kvctl keyspace alter. */

static bool replicas_of(struct kvctl *k, const char *word, struct kv_keyspace *s)
{
    uint64_t v;
    if (word == NULL) return true;
    if (!kv_parse_u64(kv_str(word), &v) || v == 0 || v > KV_REPLICAS_MAX) {
        kvctl_say(k, "--replicas %s: not a number from 1 to %d", word, KV_REPLICAS_MAX);
        return false;
    }
    s->replicas = (uint32_t)v;
    return true;
}

/* NAME=LABEL|LABEL as in --partition list: they come behind those that the group has. */
static bool group_of(struct kvctl *k, const char *word, struct kv_arena *arena, struct kv_keyspace *s)
{
    char why[SPEC_WHY_BYTES];
    struct kv_keyspace more;
    struct kv_buf spec = {0};
    if (word == NULL) return true;
    if (s->kind != KV_KEY_LIST) {
        kvctl_say(k, "--group: %.*s is a %s keyspace, only a list has groups", (int)s->name.size, (const char *)s->name.data, kv_key_kind_text(s->kind));
        return false;
    }
    kv_buf_printf(&spec, "list:%s", word);
    kv_buf_append_u8(&spec, 0);
    bool good = !spec.failed && spec_parse(&(struct spec_words){.name = "x", .partition = (const char *)kv_buf_slice(&spec).data}, arena, &more, why);
    kv_buf_free(&spec);
    struct kv_label_group *groups = good ? kv_arena_alloc(arena, (s->group_count + more.group_count) * sizeof *groups) : NULL;
    if (!good) kvctl_say(k, "--group %s: %s", word, why);
    if (groups == NULL) return false;
    memcpy(groups, s->groups, s->group_count * sizeof *groups);
    for (uint32_t i = 0; i < more.group_count; i++) {
        uint32_t at = 0;
        while (at < s->group_count && !kv_slice_eq(groups[at].name, more.groups[i].name)) at++;
        if (at == s->group_count) {
            groups[s->group_count++] = more.groups[i];
            continue;
        }
        struct kv_label_group *g = &groups[at];
        struct kv_label *labels = kv_arena_alloc(arena, (g->label_count + more.groups[i].label_count) * sizeof *labels);
        if (labels == NULL) return false;
        memcpy(labels, g->labels, g->label_count * sizeof *labels);
        memcpy(labels + g->label_count, more.groups[i].labels, more.groups[i].label_count * sizeof *labels);
        g->labels = labels;
        g->label_count += more.groups[i].label_count;
    }
    s->groups = groups;
    return true;
}

/* What the keyspace is now, with what is to be otherwise. */
static int wanted_of(struct kvctl *k, const struct args *a, const char *name, struct kv_arena *arena, struct kv_keyspace *s)
{
    struct kv_result r;
    struct kv_slice arg = kv_str(name);
    const char *kind = args_get(a, "partition");
    if (kv_command(k->kv, KV_OP_KSSHOW, &arg, 1, &r) != KV_OK) return kvctl_fail(k, &r);
    struct kv_slice own = kv_arena_copy(arena, r.value);
    if (own.data == NULL || kv_keyspace_decode(own, arena, s) != KV_OK) {
        kvctl_say(k, "the node's answer does not parse");
        return EXIT_INTERNAL;
    }
    s->based_on = kv_keyspace_digest(s);
    if (kind != NULL) {
        kvctl_say(k, "%s is a %s keyspace, and stays one; next: create another with --partition %s, export and import", name, kv_key_kind_text(s->kind), kind);
        return EXIT_USAGE;
    }
    if (!txn_retention_parse(k, a, s)) return EXIT_USAGE;
    if (args_get(a, "mode") != NULL || args_get(a, "conflict") != NULL) {
        kvctl_say(k, "mode and conflict rule of %s cannot change; next: create another keyspace, export and import",
                  name);
        return EXIT_USAGE;
    }
    if (args_get(a, "replicas") != NULL) s->target = (struct kv_replication){0};
    char why[SPEC_WHY_BYTES];
    struct spec_words quorums = {.read_quorum = args_get(a, "read-quorum"),
                                 .write_quorum = args_get(a, "write-quorum")};
    if (!spec_quorums(&quorums, s, why)) return kvctl_usage(k, "%s", why);
    return replicas_of(k, args_get(a, "replicas"), s) && zones_parse(k, args_get(a, "zones"), s) &&
                   group_of(k, args_get(a, "group"), arena, s)
               ? EXIT_OK
               : EXIT_USAGE;
}

/* `answer` is the keyspace as the cluster has altered it. */
static void report_quorums(struct kvctl *k, const struct args *a, struct kv_slice answer, struct kv_arena *arena)
{
    struct kv_keyspace now;
    struct kv_slice own = kv_arena_copy(arena, answer);
    if (args_get(a, "replicas") == NULL && args_get(a, "read-quorum") == NULL && args_get(a, "write-quorum") == NULL)
        return;
    if (own.data == NULL || kv_keyspace_decode(own, arena, &now) != KV_OK || now.mode != KV_MODE_AP) return;
    if (!quorum_warn(k, &now) && !k->quiet && k->format != FORMAT_JSON)
        kvctl_say(k, "now R=%u and W=%u of N=%u", now.read_quorum, now.write_quorum, now.replicas);
}

/* Writes that a sloppy quorum acknowledged may lie on other nodes, so a strict read sees them only after a repair. */
static int strict_alter(struct kvctl *k, const struct args *a, const char *name, struct kv_keyspace *s)
{
    struct kv_buf bytes = {0};
    struct kv_result r;
    s->strict = args_get(a, "strict") != NULL;
    s->alters_strict = true;
    kv_keyspace_encode(s, &bytes);
    struct kv_slice args[] = {s->name, kv_buf_slice(&bytes)};
    bool is_set = kv_command(k->kv, KV_OP_KSALTER, args, 2, &r) == KV_OK;
    kv_buf_free(&bytes);
    int code = is_set ? keyspace_await_catalog(k, r.version.index + 1) : kvctl_fail(k, &r);
    if (code != EXIT_OK) return code;
    if (!k->quiet) kvctl_say(k, "%s has %s quorums now", name, s->strict ? "strict" : "sloppy");
    return s->strict ? repair_run(k, a, &name, 1) : EXIT_OK;
}

int keyspace_alter_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    struct kv_arena arena = {0};
    struct kv_buf bytes = {0};
    struct kv_keyspace s = {.id = 0};
    struct kv_job j = {.id = 0};
    struct kv_result r;
    bool is_job = args_get(a, "replicas") != NULL || args_get(a, "zones") != NULL || args_get(a, "partition") != NULL ||
                  args_get(a, "group") != NULL || args_get(a, "idempotency-retention") != NULL;
    static const char *const ap_options[] = {"read-quorum", "write-quorum", "mode", "conflict"};
    for (size_t i = 0; i < sizeof ap_options / sizeof ap_options[0]; i++) is_job |= args_get(a, ap_options[i]) != NULL;
    enum kv_layout layout = KV_LAYOUT_UNSET;
    if (args_get(a, "layout") != NULL && !layout_parse(k, args_get(a, "layout"), &layout)) return EXIT_USAGE;
    int strictness = (args_get(a, "strict") != NULL) + (args_get(a, "sloppy") != NULL);
    if (settings_are_given(a)) {
        if (is_job || strictness > 0 || args_get(a, "feed") != NULL || layout != KV_LAYOUT_UNSET)
            return kvctl_usage(k, SETTINGS_ALONE_TEXT);
        return settings_alter(k, a, words[0]);
    }
    if (strictness > 0 && (strictness > 1 || is_job || args_get(a, "feed") != NULL || layout != KV_LAYOUT_UNSET))
        return kvctl_usage(k, "--strict and --sloppy take no other change beside them; run two commands");
    if (!is_job && args_get(a, "feed") == NULL && layout == KV_LAYOUT_UNSET && strictness == 0)
        return kvctl_usage(k, "needs what is to change: --replicas N, --zones A,B, --read-quorum R, --write-quorum W, "
                              "--strict, --sloppy, --feed RETENTION, --layout HOW, --idempotency-retention TIME, "
                              "--database N, --protect, --unprotect, --flushall HOW, --max-bytes SIZE, "
                              "--eviction POLICY, --max-value SIZE or --group NAME=LABEL|LABEL");
    if (layout != KV_LAYOUT_UNSET && (is_job || args_get(a, "feed") != NULL)) /* one could fail after the other */
        return kvctl_usage(k, "--layout takes no other change beside it; run two commands");
    int code = kvctl_open(k);
    if (code == EXIT_OK) code = wanted_of(k, a, words[0], &arena, &s);
    if (code == EXIT_OK && strictness > 0) code = strict_alter(k, a, words[0], &s);
    if (code == EXIT_OK && layout != KV_LAYOUT_UNSET) code = layout_alter(k, &s, layout, true);
    if (code == EXIT_OK && args_get(a, "feed") != NULL) code = feed_alter(k, a, &s, !is_job);
    if (code != EXIT_OK || !is_job) goto done;
    kv_keyspace_encode(&s, &bytes);
    struct kv_slice argv[2] = {kv_str(words[0]), kv_buf_slice(&bytes)};
    if (kv_command(k->kv, KV_OP_KSALTER, argv, 2, &r) != KV_OK) {
        code = kvctl_fail(k, &r);
        if (args_get(a, "feed") != NULL) kvctl_say(k, "--feed has taken effect; the error is about the other changes");
        goto done;
    }
    report_quorums(k, a, r.value, &arena);
    code = jobs_find(k, KV_JOB_ALTER, s.id, &arena, &j);
    if (code == EXIT_OK && args_get(a, "no-wait") == NULL && j.id != 0) code = jobs_wait(k, j.id, &arena, &j);
    if (code == EXIT_OK) code = jobs_print(k, &j);
done:
    kv_buf_free(&bytes);
    kv_arena_free(&arena);
    return code;
}
