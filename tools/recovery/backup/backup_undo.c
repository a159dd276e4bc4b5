#include "client/base/text.h"
#include "server/commands/entry_rules.h"
#include "tools/kvctl/data/feed.h"
#include "tools/kvctl/output.h"
#include "tools/recovery/commands/archive.h"
#include "tools/recovery/standby/role_row.h"

/* kvctl backup restores, undo and forget. */
#define TEXT(s) (int)(s).size, (s).size == 0 ? "" : (const char *)(s).data

static uint64_t kept_until_ms(const struct restore_record *r)
{
    return r->time_ms + UINT64_C(3600000) * RESTORE_KEPT_HOURS;
}

static bool has_kept_keys(const struct restore_record *r)
{
    for (uint32_t i = 0; restore_has_succeeded(r) && r->undone_by == 0 && i < r->part_count; i++)
        if (r->parts[i].has_saved_keys && r->parts[i].saved != 0) return true;
    return false;
}

void restore_kept_tell(const struct kvctl *k, const struct restore_record *r)
{
    if (has_kept_keys(r) && !k->quiet)
        kvctl_say(k, "the replaced keys are kept until %s; to bring them back: kvctl backup undo %u",
                  moment_text(kept_until_ms(r)).text, r->id);
}

/* Waits until every node that answers has the catalog that the asked one has. */
int restore_await_nodes(struct kvctl *k)
{
    const struct kv_map_info *map;
    struct kv_result result;
    if (kv_command(k->kv, KV_OP_KSRESTORES, nullptr, 0, &result) != KV_OK) return kvctl_fail(k, &result);
    uint32_t count;
    int code;
    uint64_t directory = 0;
    struct node *nodes = nodes_read_status(k, &count, &code);
    if (nodes == nullptr) return code;
    for (uint32_t i = 0; i < count; i++)
        if (nodes[i].json != nullptr && nodes_number(nodes[i].json, "directory") > directory)
            directory = nodes_number(nodes[i].json, "directory");
    nodes_free(nodes, count);
    code = keyspace_await_catalog(k, directory);
    return code != EXIT_OK || kv_map_read(k->kv, true, &map, &result) == KV_OK ? code : kvctl_fail(k, &result);
}

/* ---- restores ---- */

static const char *state_text(const struct restore_record *r)
{
    if (r->phase == RESTORE_LOADING) return "loading";
    if (r->phase != RESTORE_ENDED) return r->is_cancelled ? "cancelling" : "swapping";
    return r->is_cancelled ? "cancelled" : r->undone_by != 0 ? "undone" : "done";
}

static bool is_first_of_name(const struct restore_record *r, uint32_t index)
{
    return index == 0 || !kv_slice_eq(r->parts[index - 1].name, r->parts[index].name);
}

static int record_print(const struct kvctl *k, const struct restore_record *r)
{
    struct kv_buf line = {0};
    struct kv_json json = output_record(&line);
    kv_json_u64(&json, "restore", r->id);
    kv_json_str(&json, "state", state_text(r));
    kv_json_str(&json, "since", moment_text(r->time_ms).text);
    kv_json_array(&json, "keyspaces");
    for (uint32_t i = 0; i < r->part_count; i++)
        if (is_first_of_name(r, i)) kv_json_bytes(&json, nullptr, r->parts[i].name);
    kv_json_array_end(&json);
    output_json_nonzero(&json, "undoes", r->undoes);
    if (has_kept_keys(r)) kv_json_str(&json, "kept_until", moment_text(kept_until_ms(r)).text);
    if (r->is_cancelled) kv_json_bytes(&json, "why", r->why);
    return nodes_record_print(k, &json);
}

static void row_add(struct output_table *t, const struct restore_record *r)
{
    struct kv_buf names = {0}, remark = {0};
    for (uint32_t i = 0; i < r->part_count; i++)
        if (is_first_of_name(r, i)) kv_buf_printf(&names, "%s%.*s", i == 0 ? "" : ",", TEXT(r->parts[i].name));
    if (r->undoes != 0)
        kv_buf_printf(&remark, "undoes %u%s", r->undoes, r->is_cancelled || has_kept_keys(r) ? "; " : "");
    if (r->is_cancelled) output_name(&remark, r->why);
    if (has_kept_keys(r))
        kv_buf_printf(&remark, "keeps the replaced keys until %s", moment_text(kept_until_ms(r)).text);
    output_table_cell(t, "%u", r->id);
    output_table_cell(t, "%s", state_text(r));
    output_table_cell(t, "%s", moment_text(r->time_ms).text);
    output_table_cell(t, "%.*s", TEXT(kv_buf_slice(&names)));
    output_table_cell(t, "%.*s", TEXT(kv_buf_slice(&remark)));
    kv_buf_free(&names);
    kv_buf_free(&remark);
}

static int list_print(struct session *s, const struct restore_list *list, uint32_t)
{
    static const char *const heads[] = {"ID", "STATE", "SINCE", "KEYSPACES", "REMARK"};
    struct output_table t;
    struct kv_buf text = {0};
    int code = EXIT_OK;
    for (uint32_t i = 0; s->k->format == FORMAT_JSON && code == EXIT_OK && i < list->count; i++)
        code = record_print(s->k, &list->records[i]);
    if (s->k->format == FORMAT_JSON) return code;
    output_table_init(&t, 5, "r....");
    for (uint32_t i = 0; i < 5; i++) output_table_cell(&t, "%s", heads[i]);
    for (uint32_t i = 0; i < list->count; i++) row_add(&t, &list->records[i]);
    output_table_print(&t, &text);
    code = kvctl_print(s->k, &text);
    kv_buf_free(&text);
    return code;
}

/* ---- undo and forget ---- */

static int done_print(const struct kvctl *k, const struct restore_record *r, const char *state)
{
    if (k->format != FORMAT_JSON) {
        printf("restore %u is %s\n", r->id, state);
        return EXIT_OK;
    }
    struct kv_buf line = {0};
    struct kv_json json = output_record(&line);
    kv_json_u64(&json, "restore", r->id);
    kv_json_str(&json, "state", state);
    return nodes_record_print(k, &json);
}

/* Whether every node answers, and none runs 0.5.0. */
static bool are_nodes_upgraded(struct kvctl *k)
{
    uint32_t count = 0;
    int code;
    struct node *nodes = nodes_read_status(k, &count, &code);
    bool are_upgraded = nodes != nullptr;
    for (uint32_t i = 0; are_upgraded && i < count; i++)
        are_upgraded = nodes[i].state == KV_NODE_REMOVED ||
                       nodes_number(nodes[i].json, "feature_supported") >= ENTRY_SWAPPED_NAMES;
    nodes_free(nodes, count);
    return are_upgraded;
}

static int cancel(struct session *s, const struct restore_record *r)
{
    struct staging staging = {.link = &s->link};
    const struct restore_record asked = {.id = r->id, .why = kv_str("it was cancelled by kvctl backup undo")};
    enum kv_err err = restore_call(&s->link, "CANCEL", &asked, &staging.arena, &staging.record);
    if (err == KV_OK && restore_has_cleared(&staging.record)) {
        if (are_nodes_upgraded(s->k)) err = staging_turn_back(&staging);
        else
            kvctl_say(s->k,
                      "only a coordinator of 0.5.0 turns this swap back; else upgrade all nodes, and run this again");
    }
    if (err == KV_OK) err = staging_await(&staging);
    bool is_cancelled = staging.record.phase == RESTORE_ENDED && staging.record.is_cancelled;
    staging_close(&staging);
    return is_cancelled ? done_print(s->k, r, "cancelled") : session_fail(s, err);
}

/* Without an id it takes the last restore that was no undo, so a repeated command changes nothing. */
static int undo(struct session *s, const struct restore_list *list, uint32_t id)
{
    enum kv_err err = role_require_primary(&s->link, "nothing is undone");
    if (err != KV_OK) return session_fail(s, err);
    const struct restore_record *r = restore_list_find(list, id);
    for (uint32_t i = list->count; id == 0 && r == nullptr && i-- > 0;)
        if (list->records[i].undoes == 0) r = &list->records[i];
    if (r == nullptr) {
        kvctl_say(s->k, "there is no such restore of the last %d hours; next: kvctl backup restores",
                  RESTORE_KEPT_HOURS);
        return EXIT_NOT_FOUND;
    }
    if (r->phase != RESTORE_ENDED) return cancel(s, r);
    if (r->is_cancelled || r->undone_by != 0) {
        kvctl_say(s->k, "nothing is changed: restore %u is %s already; next: kvctl backup restores", r->id,
                  state_text(r));
        return EXIT_CONDITION;
    }
    struct staging staging = {.link = &s->link};
    err = staging_undo(&staging, r);
    if (err == KV_OK) err = staging_await(&staging);
    int code = err == KV_OK ? restore_await_nodes(s->k) : session_fail(s, err);
    if (code == EXIT_OK) code = done_print(s->k, r, "undone");
    if (code == EXIT_OK) restore_kept_tell(s->k, &staging.record);
    staging_close(&staging);
    return code;
}

static int forget(struct session *s, const struct restore_list *, uint32_t id)
{
    struct kv_arena arena = {0};
    struct restore_record r;
    enum kv_err err = restore_call(&s->link, "FORGET", &(struct restore_record){.id = id}, &arena, &r);
    int code = err == KV_OK ? done_print(s->k, &r, "forgotten") : session_fail(s, err);
    kv_arena_free(&arena);
    return code;
}

static int run(struct session *s, int (*work)(struct session *s, const struct restore_list *list, uint32_t id))
{
    uint64_t id = 0;
    if (s->operand != nullptr && (!kv_parse_u64(kv_str(s->operand), &id) || id == 0 || id > UINT32_MAX))
        return kvctl_usage(s->k, "%.40s: not the id of a restore; next: kvctl backup restores", s->operand);
    struct kv_arena arena = {0};
    struct restore_list list = {0};
    int code = session_connect(s);
    enum kv_err err = code == EXIT_OK ? restores_read(&s->link, &arena, &list) : KV_OK;
    if (code == EXIT_OK) code = err == KV_OK ? work(s, &list, (uint32_t)id) : session_fail(s, err);
    kv_arena_free(&arena);
    return code;
}

static int restores_in_session(struct session *s, const struct args *)
{
    return run(s, list_print);
}

static int undo_in_session(struct session *s, const struct args *)
{
    return run(s, undo);
}

static int forget_in_session(struct session *s, const struct args *)
{
    return run(s, forget);
}

int backup_restores_run(struct kvctl *k, const struct args *a, const char *const *, uint32_t)
{
    return session_run(k, a, nullptr, SESSION_NO_DEST, restores_in_session);
}

int backup_undo_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    if (args_get(a, "keyspace") != nullptr)
        return kvctl_usage(k, "a restore is undone as a whole; leave out --keyspace");
    return session_run(k, a, count > 0 ? words[0] : nullptr, SESSION_NO_DEST, undo_in_session);
}

int backup_forget_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t)
{
    return session_run(k, a, words[0], SESSION_NO_DEST, forget_in_session);
}
