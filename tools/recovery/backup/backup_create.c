#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/base/endian.h"
#include "server/backup/ap_merge.h"
#include "tools/kvctl/access/access.h"
#include "tools/recovery/backup/backup_catalog.h"
#include "tools/recovery/commands/archive.h"

/* Copies the views of a cut into a backup. A copy that cannot be read fails the backup only if no other has the
 * same rows. */
enum { BUSY_US = 50 * 1000, SLOW_SECONDS = 3, BUSY_SECONDS_MAX = 600, CUTS_MAX = 3 };
enum { ROTTEN = -1 }; /* beside the exit codes: another cut may do */

struct creation {
    struct cut cut;
    struct backup_dir dir;
    struct progress bar;
    uint64_t bytes, bytes_expected;
    uint32_t cuts;
    bool is_incomplete; /* it is kept, but is no success */
};

struct pager { /* reads a range from one node */
    struct node_call *source;
    const struct kv_keyspace *keyspace;
    bool is_keyed; /* it reads idempotency keys */
    struct kv_key to;
    struct kv_buf from, element; /* where the next page begins; `from` is empty at the end */
    struct kv_buf page;
    struct kv_slice records; /* what is left of the page */
};

static volatile sig_atomic_t is_interrupted;

static void interrupt(int signal)
{
    (void)signal;
    is_interrupted = true;
}

__attribute__((format(printf, 2, 3))) static void warn(struct creation *c, const char *format, ...)
{
    char text[KV_TEXT_BYTES + 200];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    backup_dir_add_warning(&c->dir, text);
}

/* ---- pages ---- */

static bool key_take(struct kv_slice *page, struct kv_buf *out)
{
    size_t size = page->size < 2 ? SIZE_MAX : le16_get(page->data);
    if (size == SIZE_MAX || size > page->size - 2) return false;
    kv_buf_clear(out);
    kv_buf_append(out, page->data + 2, size);
    *page = kv_slice(page->data + 2 + size, page->size - 2 - size);
    return !out->failed;
}

static void pager_free(struct pager *p)
{
    kv_buf_free(&p->from);
    kv_buf_free(&p->element);
    kv_buf_free(&p->page);
}

/* The first page waits until the pinned checkpoint is written. An error of the source is in its result, and leaves the
 * position as it was. KV_CLOSED: interrupted; KV_MALFORMED: the answer does not parse. */
static enum kv_err page_fetch(struct creation *c, struct pager *p)
{
    char id[12];
    (void)snprintf(id, sizeof id, "%u", p->keyspace->id);
    const struct kv_slice args[] = {kv_str(p->is_keyed ? "KEYED" : "SALVAGE"),
                                    kv_str(c->cut.id),
                                    kv_str(id),
                                    kv_buf_slice(&p->from),
                                    kv_key_slice(&p->to),
                                    kv_buf_slice(&p->element)};
    enum kv_err err = KV_BUSY;
    bool is_named = false;
    for (double start = progress_seconds(&c->bar); !is_interrupted; usleep(BUSY_US)) {
        cut_renew(&c->cut);
        node_call_send(c->cut.k, p->source, KV_OP_KVBACKUP, args, 6);
        err = node_call_wait(c->cut.k, p->source);
        if (err != KV_BUSY || progress_seconds(&c->bar) > start + BUSY_SECONDS_MAX) break;
        if (is_named || progress_seconds(&c->bar) < start + SLOW_SECONDS) continue;
        progress_end(&c->bar);
        kvctl_say(c->cut.k, "waiting for node %u: the checkpoint of this backup is not written yet", p->source->node);
        is_named = true;
    }
    if (is_interrupted) return KV_CLOSED;
    if (err != KV_OK) return err;
    struct kv_buf spare = p->page; /* the next renewal overwrites the call's value */
    p->page = p->source->value;
    p->source->value = spare;
    p->records = kv_buf_slice(&p->page);
    if (key_take(&p->records, &p->from) && key_take(&p->records, &p->element)) return KV_OK;
    p->source->result = (struct kv_result){.err = KV_MALFORMED, .text = "the node's answer does not parse"};
    return KV_MALFORMED;
}

static bool records_write(struct creation *c, const struct kv_keyspace *keyspace, struct kv_slice records)
{
    enum { SHOW_SHIFT = 16 };
    bool shows = (c->bytes + records.size) >> SHOW_SHIFT != c->bytes >> SHOW_SHIFT;
    c->bytes += records.size;
    double share = (double)c->bytes / (double)c->bytes_expected;
    if (shows) progress_show(&c->bar, share < 1 ? share : 1, c->dir.keys);
    return backup_dir_write(&c->dir, keyspace, records);
}

/* ---- CP keyspaces ---- */

static bool catalog_write(struct creation *c, struct kv_slice records)
{
    struct backup_record record;
    struct value v;
    uint32_t only = c->cut.only == NULL ? 0 : c->cut.keyspaces[0].id;
    while (backup_record_next(&records, &record))
        if (record.data.data[0] == BACKUP_VALUE && backup_value_read(backup_body(record.data), &v) &&
            !backup_catalog_add(&c->dir, only, record.key, v.payload))
            return false;
    return records.size == 0 || backup_dir_fail(&c->dir, KV_MALFORMED, "a row of partition 0 does not parse");
}

static int range_save(struct creation *c, const struct kv_keyspace *keyspace, const struct cut_range *range,
                      bool is_keyed)
{
    struct pager p = {.source = range->source, .keyspace = keyspace, .is_keyed = is_keyed, .to = range->to};
    int code = EXIT_OK;
    kv_buf_append_slice(&p.from, kv_key_slice(&range->from));
    if (p.from.failed) code = EXIT_INTERNAL;
    while (code == EXIT_OK && p.from.size > 0) {
        enum kv_err err = page_fetch(c, &p);
        if (err == KV_OK) {
            bool is_catalog = keyspace->id == KV_KEYSPACE_SYSTEM;
            if (!(is_catalog ? catalog_write(c, p.records) : records_write(c, keyspace, p.records)))
                code = backup_fail(c->cut.k, &c->dir);
            continue;
        }
        progress_end(&c->bar);
        struct node_call *other = err == KV_MALFORMED ? NULL : cut_next_copy(&c->cut, range, p.source);
        if (is_interrupted) code = EXIT_INTERRUPTED;
        else if (other != NULL)
            kvctl_say(c->cut.k, "partition %u is read from node %u, because node %u fails: %s", range->partition,
                      other->node, p.source->node, p.source->result.text);
        else if ((err == KV_CORRUPT || err == KV_IO) && c->cuts < CUTS_MAX) code = ROTTEN;
        else code = node_call_fail(c->cut.k, p.source);
        if (other != NULL) p.source = other;
    }
    pager_free(&p);
    return code != EXIT_OK || backup_dir_end_file(&c->dir) ? code : backup_fail(c->cut.k, &c->dir);
}

/* ---- AP keyspaces ---- */

/* Any node may have the only copy of a write, so the rows and hints of all are merged. */
struct ap_saving {
    struct creation *c;
    const struct kv_keyspace *keyspace;
    struct pager *pagers; /* by node of the cut */
    bool *has_failed;     /* likewise: it no longer counts as an owner */
    bool *is_unread;      /* likewise: it stopped answering */
};

static enum kv_err copy_fail(struct ap_saving *s, uint32_t copy, const char *why)
{
    struct kv_slice name = s->keyspace->name;
    uint32_t node = s->pagers[copy].source->node;
    if (s->has_failed[copy]) return KV_OK;
    s->has_failed[copy] = true;
    if (cut_owners_min(&s->c->cut, s->keyspace, s->has_failed) > 0) {
        warn(s->c, "AP keyspace %.*s may lack writes that only node %u had: %s", (int)name.size,
             (const char *)name.data, node, why);
        return KV_OK;
    }
    progress_end(&s->c->bar);
    kvctl_say(s->c->cut.k, "node %u: %s, and no other owner has all of AP keyspace %.*s; next: kvctl status", node, why,
              (int)name.size, (const char *)name.data);
    return KV_UNAVAILABLE;
}

static enum kv_err copy_next(void *context, uint32_t copy, struct backup_record *out)
{
    struct ap_saving *s = context;
    struct pager *p = &s->pagers[copy];
    enum kv_err err = KV_OK;
    while (err == KV_OK) {
        if (p->records.size > 0) {
            if (!backup_record_next(&p->records, out)) return KV_MALFORMED;
            if (backup_body(out->data).size > 0) return KV_OK;
            err = copy_fail(s, copy, "a row is rotten");
        } else if (p->from.size == 0) {
            err = KV_NOT_FOUND;
        } else if (page_fetch(s->c, p) != KV_OK) {
            p->records = kv_slice(NULL, 0);
            kv_buf_clear(&p->from);
            s->is_unread[copy] = p->source->result.err != KV_CORRUPT;
            err = is_interrupted ? KV_CLOSED : copy_fail(s, copy, p->source->result.text);
        }
    }
    return err;
}

static enum kv_err merged(void *context, struct kv_slice record)
{
    struct ap_saving *s = context;
    return records_write(s->c, s->keyspace, record) ? KV_OK : KV_IO;
}

/* Whether each write that W nodes acknowledged is on a node that was read. Any storage node may be a fallback. */
static bool meets_write_quorums(const struct ap_saving *s)
{
    const struct kv_keyspace *k = s->keyspace;
    const struct cut *cut = &s->c->cut;
    uint32_t unread = cut->absent_storage_count, quorum = kv_quorum_count(k->write_quorum, k->replicas);
    for (uint32_t i = 0; i < cut->node_count; i++) unread += s->is_unread[i];
    if (unread == 0) return true;
    return (k->strict || unread < quorum) && cut_owners_min(cut, k, s->is_unread) + quorum > k->replicas;
}

static int ap_save(struct creation *c, const struct kv_keyspace *keyspace)
{
    struct kv_slice name = keyspace->name;
    uint32_t count = c->cut.node_count;
    struct ap_saving s = {c, keyspace, calloc(count, sizeof *s.pagers), calloc(count, sizeof *s.has_failed),
                          calloc(count, sizeof *s.is_unread)};
    struct kv_key from;
    enum kv_err err = s.pagers == NULL || s.has_failed == NULL || s.is_unread == NULL ? KV_NO_MEMORY : KV_OK;
    for (uint32_t i = 0; i < c->cut.absent_count; i++)
        warn(c, "AP keyspace %.*s may lack writes that only node %u had, which did not answer", (int)name.size,
             (const char *)name.data, c->cut.absent[i]);
    kv_key_start(keyspace->kind, keyspace->id, &from);
    for (uint32_t i = 0; err == KV_OK && i < count; i++) {
        struct pager *p = &s.pagers[i];
        *p = (struct pager){.source = &c->cut.nodes[i], .keyspace = keyspace};
        kv_key_end(keyspace->kind, keyspace->id, &p->to);
        kv_buf_append_slice(&p->from, kv_key_slice(&from));
        if (p->from.failed) err = KV_NO_MEMORY;
    }
    if (err == KV_OK) err = ap_merge_run(&(struct ap_merge){keyspace, count, &s, copy_next, merged});
    if (err == KV_OK && !meets_write_quorums(&s)) {
        warn(c, "AP keyspace %.*s is incomplete: the nodes that were not read may alone have acknowledged writes",
             (int)name.size, (const char *)name.data);
        c->is_incomplete = true;
    }
    free(s.is_unread);
    for (uint32_t i = 0; s.pagers != NULL && i < count; i++) pager_free(&s.pagers[i]);
    free(s.has_failed);
    free(s.pagers);
    if (err == KV_OK) return EXIT_OK;
    if (err == KV_IO) return backup_fail(c->cut.k, &c->dir);
    if (err == KV_CLOSED) return EXIT_INTERRUPTED;
    if (err == KV_UNAVAILABLE) return EXIT_NO_QUORUM;
    kvctl_say(c->cut.k, "the rows of keyspace %.*s cannot be merged: %s", (int)name.size, (const char *)name.data,
              kv_err_text(err));
    return EXIT_INTERNAL;
}

static bool record_carry(void *context, struct kv_slice record)
{
    return merged(context, record) == KV_OK;
}

/* The earlier backup may have carried the keys over itself, and its warning then has their time. */
static void carrying_warn(struct creation *c, const struct backup_dir *earlier, uint64_t time_ms, struct kv_slice name)
{
    char start[KV_NAME_BYTES_MAX + 64];
    (void)snprintf(start, sizeof start, "AP keyspace %.*s was unavailable, and has its keys of ", (int)name.size,
                   (const char *)name.data);
    for (size_t i = 0; i < backup_dir_count(earlier, "warnings"); i++) {
        const char *text = json_string_value(backup_dir_item(earlier, "warnings", i));
        if (text == NULL || strncmp(text, start, strlen(start)) != 0) continue;
        warn(c, "%s", text);
        return;
    }
    warn(c, "%s%s", start, moment_text(time_ms).text);
}

/* Copies a keyspace that lacks an owner from the earlier backup, so that its last copy does not expire with that. */
static int ap_carry(struct creation *c, const struct backup_order *o, const struct kv_keyspace *keyspace)
{
    struct backup_dir earlier = {0};
    struct kv_arena arena = {0};
    struct kv_keyspace saved = {0};
    struct ap_saving saving = {.c = c, .keyspace = keyspace};
    bool ok = o->earlier[0] == '\0' || backup_dir_open(&earlier, o->dest, o->earlier);
    for (size_t i = 0; ok && saved.id != keyspace->id && i < backup_dir_count(&earlier, "keyspaces"); i++)
        ok = backup_dir_keyspace(&earlier, i, &arena, &saved);
    if (ok && saved.id == keyspace->id) {
        backup_dir_add_keyspace(&c->dir, keyspace);
        carrying_warn(c, &earlier, o->earlier_ms, keyspace->name);
        ok = backup_records(&earlier, &saved, record_carry, &saving);
    } else {
        warn(c, "AP keyspace %.*s was unavailable, and is left out", (int)keyspace->name.size,
             (const char *)keyspace->name.data);
    }
    c->is_incomplete = true;
    int code = ok ? EXIT_OK : backup_fail(c->cut.k, earlier.why[0] != '\0' ? &earlier : &c->dir);
    backup_dir_close(&earlier);
    kv_arena_free(&arena);
    return code;
}

/* ---- the whole ---- */

static int keyspace_save(struct creation *c, const struct backup_order *o, const struct kv_keyspace *keyspace)
{
    int code = EXIT_OK;
    if (cut_is_held(&c->cut, keyspace)) {
        warn(c, "keyspace %.*s is left out: its restore has not ended, or it is a standby", (int)keyspace->name.size,
             (const char *)keyspace->name.data);
        c->is_incomplete = true;
        return EXIT_OK;
    }
    if (keyspace->mode == KV_MODE_AP && o->earlier != NULL && cut_owners_min(&c->cut, keyspace, NULL) == 0)
        return ap_carry(c, o, keyspace);
    backup_dir_add_keyspace(&c->dir, keyspace);
    if (keyspace->mode == KV_MODE_AP) return ap_save(c, keyspace);
    for (const struct cut_range *r = c->cut.ranges; code == EXIT_OK && r < c->cut.ranges + c->cut.range_count; r++) {
        if (kv_key_keyspace(kv_key_slice(&r->from)) != keyspace->id) continue;
        code = range_save(c, keyspace, r, false);
        if (code == EXIT_OK) code = range_save(c, keyspace, r, true);
    }
    return code;
}

static int catalog_save(struct creation *c)
{
    return range_save(c, &(struct kv_keyspace){.id = KV_KEYSPACE_SYSTEM}, c->cut.ranges, false);
}

static int users_save(struct creation *c)
{
    struct access_table table = {0};
    int code = access_read(c->cut.k, &table);
    if (code == EXIT_OK) backup_dir_set_access(&c->dir, &table);
    access_table_free(&table);
    return code;
}

/* The nodes must not take a slow store for the end of kvctl. */
static bool store_awaited(void *context)
{
    cut_renew(context);
    return !is_interrupted;
}

static int cut_save(struct creation *c, const struct backup_order *o)
{
    struct kvctl *k = c->cut.k;
    if (!backup_dir_create(&c->dir, o->dest, o->prefix)) return backup_fail(k, &c->dir);
    int code = cut_make(&c->cut);
    struct sigaction handler = {.sa_handler = interrupt, .sa_flags = (int)SA_RESETHAND}, on_int, on_term;
    is_interrupted = false;
    sigaction(SIGINT, &handler, &on_int);
    sigaction(SIGTERM, &handler, &on_term);
    c->is_incomplete = false;
    c->bytes = 0;
    c->bytes_expected = 1;
    for (uint32_t i = 0; i < c->cut.range_count; i++) c->bytes_expected += c->cut.ranges[i].bytes;
    if (code == EXIT_OK && o->has_users) code = users_save(c);
    if (code == EXIT_OK && !o->only_ap) code = catalog_save(c);
    bool (*waiting)(void *context) = o->dest->waiting;
    void *context = o->dest->context;
    o->dest->waiting = store_awaited;
    o->dest->context = &c->cut;
    for (uint32_t i = 0; code == EXIT_OK && i < c->cut.keyspace_count; i++)
        code = keyspace_save(c, o, &c->cut.keyspaces[i]);
    if (code == EXIT_OK && c->is_incomplete && backup_dir_count(&c->dir, "keyspaces") == 0) {
        kvctl_say(k, "nothing is saved; next: finish the restore, or back up the standby's source");
        code = EXIT_CONDITION;
    }
    o->dest->waiting = waiting;
    o->dest->context = context;
    progress_end(&c->bar);
    cut_end(&c->cut);
    if (code == EXIT_OK && !backup_dir_finish(&c->dir)) code = backup_fail(k, &c->dir);
    if (code != EXIT_OK && backup_dir_remove(&c->dir) == KV_DENIED)
        kvctl_say(k, "the files of the failed backup stay: %s", o->dest->why);
    if (code == EXIT_OK && !o->only_ap)
        backup_report(k, &c->dir, backup_totals_of(&c->dir), "saved", progress_seconds(&c->bar));
    backup_dir_close(&c->dir);
    sigaction(SIGINT, &on_int, NULL);
    sigaction(SIGTERM, &on_term, NULL);
    return code;
}

/* One node is enough: heartbeats tell the others. The backup itself is good either way. */
static void completion_record(struct kvctl *k)
{
    uint32_t count = 0, recorded = 0;
    int code;
    struct node *nodes = nodes_read_status(k, &count, &code);
    if (nodes != NULL) nodes_ask(k, nodes, nodes_select_answered(nodes, count), KV_OP_KVBACKEDUP, NULL, 0, 0);
    for (uint32_t i = 0; nodes != NULL && i < count; i++) recorded += nodes[i].result.err == KV_OK;
    if (recorded == 0)
        kvctl_say(k, "the backup is complete, but no node confirmed that it recorded the time for kvctl doctor");
    nodes_free(nodes, count);
}

int backup_save(struct kvctl *k, const struct backup_order *o, bool *is_incomplete)
{
    struct creation c = {.cut = {.k = k, .only = o->only, .only_ap = o->only_ap, .allows_lost_ap = o->earlier != NULL}};
    int code = ROTTEN;
    progress_start(&c.bar, k->progress, "backup", 0);
    while (code == ROTTEN) {
        c.cut.awaits_followers = c.cuts++ > 0;
        code = cut_save(&c, o);
    }
    *is_incomplete = c.is_incomplete;
    return code;
}

static int create(struct session *s, const struct args *a)
{
    struct backup_order o = {.dest = s->dest, .prefix = "", .only = args_get(a, "keyspace")};
    bool is_incomplete = false;
    o.has_users = o.only == NULL && args_get(a, "no-users") == NULL;
    int code = backup_save(s->k, &o, &is_incomplete);
    if (code == EXIT_OK && !is_incomplete && o.only == NULL) completion_record(s->k);
    if (code != EXIT_OK || !is_incomplete) return code;
    kvctl_say(s->k, "%s is kept, but is incomplete; next: kvctl doctor, and back up again", s->operand);
    return EXIT_NO_QUORUM;
}

int backup_create_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t)
{
    return session_run(k, a, words[0], SESSION_CREATES_DEST, create);
}
