#include <inttypes.h>
#include <time.h>

#include "client/base/text.h"
#include "client/kv_client.h"
#include "client/wire/resp.h"
#include "tools/kvctl/cluster/jobs.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"
#include "tools/kvctl/data/saga_file.h"
#include "tools/kvctl/data/txn.h"

/* kvctl saga run, list, show, retry. */
enum { ASK_AGAIN_MS = 20, WAIT_MS_DEFAULT = 30000 };

/* Pauses before asking again. False: the time is up. */
static bool may_ask_again(struct kvctl *k, uint64_t *deadline_ns)
{
    uint64_t now_ns = env_now_ns(kv_client_env(kv_client_of(k->kv)));
    if (*deadline_ns == 0) *deadline_ns = now_ns + KV_MS(k->timeout_given ? k->timeout_ms : WAIT_MS_DEFAULT);
    if (now_ns >= *deadline_ns) return false;
    (void)nanosleep(&(struct timespec){.tv_nsec = (long)KV_MS(ASK_AGAIN_MS)}, NULL);
    return true;
}

static int unreadable(struct kvctl *k)
{
    kvctl_say(k, "the node's answer does not parse");
    return EXIT_INTERNAL;
}

static int fetch(struct kvctl *k, uint64_t id, struct kv_arena *arena, struct kv_job *j)
{
    char digits[21];
    struct kv_slice arg = kv_slice(digits, kv_format_i64((int64_t)id, digits));
    kv_arena_reset(arena);
    int code = jobs_call(k, KV_OP_JOBSHOW, &arg, 1, arena, j);
    if (code != EXIT_OK || j->kind == KV_JOB_SAGA) return code;
    kvctl_say(k, "job %" PRIu64 " is a %s, not a saga; next: kvctl saga list", id, kv_job_kind_text(j->kind));
    return EXIT_NOT_FOUND;
}

/* ---- printing ---- */

static const char *step_state(const struct kv_job *j, uint32_t i)
{
    if (j->result == 0) return i < j->done ? "done" : i == j->done && !kv_job_has_ended(j) ? "running" : "pending";
    if (i + 1 >= j->result) return i + 1 == j->result ? "failed" : "skipped";
    if (i >= j->done) return "compensated";
    return i + 1 < j->done || kv_saga_is_abandoned(j) ? "done" : kv_saga_is_stuck(j) ? "stuck" : "compensating";
}

/* Without the closing brace. */
static struct kv_json json_begin(const struct kv_job *j, struct kv_buf *out)
{
    struct kv_json json = output_record(out);
    kv_json_u64(&json, "id", j->id);
    kv_json_bytes(&json, "name", j->name);
    kv_json_str(&json, "state", kv_saga_state_text(j));
    kv_json_u64(&json, "done", j->done);
    kv_json_u64(&json, "total", j->total);
    kv_json_u64(&json, "opened_ms", j->opened_ms);
    kv_json_bytes(&json, "reason", j->reason);
    kv_json_bytes(&json, "note", j->note);
    return json;
}

static void escaped_cell(struct output_table *t, struct kv_slice text)
{
    struct kv_buf b = {0};
    output_escaped(&b, text);
    output_table_cell(t, "%.*s", (int)b.size, b.size == 0 ? "" : (const char *)b.data);
    kv_buf_free(&b);
}

static void table_begin(struct output_table *t, const char *const *heads, const char *alignment)
{
    output_table_init(t, (uint32_t)strlen(alignment), alignment);
    for (size_t i = 0; alignment[i] != '\0'; i++) output_table_cell(t, "%s", heads[i]);
}

static void list_begin(struct output_table *t)
{
    table_begin(t, (const char *const[]){"ID", "NAME", "STATE", "DONE", "NOTE"}, "r..r.");
}

static void list_line(struct output_table *t, const struct kv_job *j)
{
    output_table_cell(t, "%" PRIu64, j->id);
    escaped_cell(t, j->name);
    output_table_cell(t, "%s", kv_saga_state_text(j));
    output_table_cell(t, "%" PRIu64 "/%" PRIu64, j->done, j->total);
    escaped_cell(t, j->note.size > 0 ? j->note : j->reason);
}

/* A step has the first id of its keyspace's name, which a restore may have passed on to other storage. */
static void step_keyspace(const struct kvctl *k, const struct kv_saga_step *step, char out[KV_NAME_BYTES_MAX + 1])
{
    const struct kv_map_info *map = kv_client_map(kv_client_of(k->kv));
    uint32_t id = step->keyspace;
    for (const struct kv_keyspace *each = map->keyspaces; each < map->keyspaces + map->keyspace_count; each++)
        if (each->based_on == 0 && kv_keyspace_first_id(each) == step->keyspace) id = each->id;
    nodes_keyspace(map, id, out);
}

static void put_steps(const struct kvctl *k, const struct kv_job *j, const struct kv_saga *saga, struct kv_buf *out)
{
    struct output_table t;
    table_begin(&t, (const char *const[]){"STEP", "KEYSPACE", "STATE"}, "...");
    for (uint32_t i = 0; i < saga->step_count; i++) {
        char keyspace[KV_NAME_BYTES_MAX + 1];
        step_keyspace(k, &saga->steps[i], keyspace);
        escaped_cell(&t, saga->steps[i].name);
        output_table_cell(&t, "%s", keyspace);
        output_table_cell(&t, "%s", step_state(j, i));
    }
    output_table_print(&t, out);
}

static void json_steps(const struct kvctl *k, const struct kv_job *j, const struct kv_saga *saga, struct kv_json *json)
{
    kv_json_array(json, "steps");
    for (uint32_t i = 0; i < saga->step_count; i++) {
        char keyspace[KV_NAME_BYTES_MAX + 1];
        step_keyspace(k, &saga->steps[i], keyspace);
        kv_json_object(json, NULL);
        kv_json_bytes(json, "name", saga->steps[i].name);
        kv_json_str(json, "keyspace", keyspace);
        kv_json_str(json, "state", step_state(j, i));
        kv_json_object_end(json);
    }
    kv_json_array_end(json);
}

static int print_saga(struct kvctl *k, const struct kv_job *j, struct kv_arena *arena)
{
    struct kv_saga saga;
    struct kv_buf out = {0};
    struct kv_result r;
    const struct kv_map_info *map;
    if (kv_saga_decode(j->saga, arena, &saga) != KV_OK) return unreadable(k);
    if (kv_map_read(k->kv, false, &map, &r) != KV_OK) return kvctl_fail(k, &r);
    if (k->format == FORMAT_RAW) {
        kv_buf_printf(&out, "%" PRIu64 "\n", j->id);
    } else if (k->format == FORMAT_JSON) {
        struct kv_json json = json_begin(j, &out);
        json_steps(k, j, &saga, &json);
        output_record_end(&json);
    } else {
        struct output_table t;
        list_begin(&t);
        list_line(&t, j);
        output_table_print(&t, &out);
        kv_buf_append_u8(&out, '\n');
        put_steps(k, j, &saga, &out);
    }
    return nodes_buf_print(k, &out);
}

/* Waits until the saga has ended or is stuck, unless --no-wait is given, and prints it. */
static int follow(struct kvctl *k, const struct args *a, uint64_t id, struct kv_arena *arena)
{
    struct kv_job j;
    uint64_t deadline_ns = 0;
    bool waits = args_get(a, "no-wait") == NULL;
    int code;
    do code = fetch(k, id, arena, &j);
    while (code == EXIT_OK && waits && !kv_job_has_ended(&j) && !kv_saga_is_stuck(&j) &&
           may_ask_again(k, &deadline_ns));
    if (code == EXIT_OK) code = print_saga(k, &j, arena);
    else kvctl_say(k, "saga %" PRIu64 " was accepted; next: kvctl saga show %" PRIu64, id, id);
    if (code != EXIT_OK || !waits || j.state == KV_JOB_DONE) return code;
    if (kv_saga_is_abandoned(&j)) kvctl_say(k, "saga %" PRIu64 " was abandoned; its done steps stay done", id);
    else if (kv_job_has_ended(&j)) kvctl_say(k, "saga %" PRIu64 " failed, and its steps are compensated", id);
    else if (kv_saga_is_stuck(&j))
        kvctl_say(k, "saga %" PRIu64 " is stuck; next: mend the cause, then kvctl saga retry %" PRIu64, id, id);
    else kvctl_say(k, "saga %" PRIu64 " goes on by itself; next: kvctl saga show %" PRIu64, id, id);
    return kv_job_has_ended(&j) || kv_saga_is_stuck(&j) ? EXIT_CONDITION : EXIT_TIMEOUT;
}

/* ---- kvctl saga run ---- */

static int find_keyspaces(struct txn_file *f, struct saga_file *file)
{
    struct kvctl *k = f->k;
    for (uint32_t i = 0; i < file->saga.step_count; i++) {
        const char *given = file->places[i].keyspace, *usual = k->keyspace[0] != '\0' ? k->keyspace : "default";
        struct kv_slice name = kv_str(given != NULL ? given : usual);
        struct kv_keyspace keyspace;
        struct kv_result r;
        f->line = file->places[i].line;
        enum kv_err err = kv_command(k->kv, KV_OP_KSSHOW, &name, 1, &r);
        if (err == KV_NO_KEYSPACE || err == KV_BAD_ARGUMENT) {
            txn_file_fail(f, "there is no keyspace %.80s; next: kvctl keyspace list", (const char *)name.data);
            return EXIT_NOT_FOUND;
        }
        if (err != KV_OK) return kvctl_fail(k, &r);
        if (kv_keyspace_decode(r.value, &f->memory, &keyspace) != KV_OK) return unreadable(k);
        file->saga.steps[i].keyspace = kv_keyspace_first_id(&keyspace);
    }
    return EXIT_OK;
}

/* Waits for room if too many sagas are open. */
static int open_job(struct kvctl *k, struct kv_job *j, struct kv_arena *arena)
{
    struct kv_buf bytes = {0};
    struct kv_result r;
    uint64_t deadline_ns = 0;
    kv_job_encode(j, &bytes);
    struct kv_slice args[] = {kv_str(kv_job_kind_text(KV_JOB_SAGA)), kv_buf_slice(&bytes)};
    while (kv_command(k->kv, KV_OP_JOBOPEN, args, 2, &r) == KV_CONDITION && may_ask_again(k, &deadline_ns)) continue;
    kv_buf_free(&bytes);
    if (r.err != KV_OK) return kvctl_fail(k, &r);
    return kv_job_decode(r.value, arena, j) == KV_OK ? EXIT_OK : unreadable(k);
}

static int submit(struct txn_file *f, const struct args *a)
{
    struct kvctl *k = f->k;
    struct saga_file file;
    struct kv_job j = {.kind = KV_JOB_SAGA};
    if (!saga_file_read(f, &file) || !txn_key_parse(k, a, &j.key)) return EXIT_USAGE;
    int code = kvctl_open(k);
    if (code == EXIT_OK) code = find_keyspaces(f, &file);
    if (code != EXIT_OK) return code;
    struct kv_buf steps = {0};
    kv_saga_encode(&file.saga, &steps);
    j.name = file.name.size > 0 ? file.name : file.saga.steps[0].name;
    j.saga = kv_buf_slice(&steps);
    if (steps.failed || steps.size > KV_SAGA_BYTES_MAX)
        code = kvctl_usage(k, "%s: the saga exceeds %d KiB", f->name, KV_SAGA_BYTES_MAX >> 10);
    else code = open_job(k, &j, &f->memory);
    kv_buf_free(&steps);
    return code == EXIT_OK ? follow(k, a, j.id, &f->memory) : code;
}

int saga_run_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    struct txn_file f;
    txn_file_open(&f, k, words[0]);
    int code = submit(&f, a);
    txn_file_close(&f);
    return code;
}

/* ---- the others ---- */

int saga_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a, (void)words, (void)count;
    struct kv_slice kind = kv_str(kv_job_kind_text(KV_JOB_SAGA));
    struct kv_result r;
    int code = kvctl_open(k);
    if (code != EXIT_OK) return code;
    if (kv_command(k->kv, KV_OP_JOBLIST, &kind, 1, &r) != KV_OK) return kvctl_fail(k, &r);
    struct kv_arena arena = {0};
    struct kv_buf out = {0};
    struct output_table t;
    struct resp_value v;
    struct kv_job j;
    if (k->format == FORMAT_TABLE) list_begin(&t);
    (void)resp_next(&r.value, SIZE_MAX, &v);
    while (resp_next(&r.value, SIZE_MAX, &v) == KV_OK && kv_job_decode(v.text, &arena, &j) == KV_OK) {
        if (k->format == FORMAT_TABLE) {
            list_line(&t, &j);
        } else if (k->format == FORMAT_RAW) {
            kv_buf_printf(&out, "%" PRIu64 "\n", j.id);
        } else {
            struct kv_json json = json_begin(&j, &out);
            output_record_end(&json);
        }
    }
    if (k->format == FORMAT_TABLE) output_table_print(&t, &out);
    kv_arena_free(&arena);
    return nodes_buf_print(k, &out);
}

static int fetch_named(struct kvctl *k, const char *word, struct kv_arena *arena, struct kv_job *j)
{
    uint64_t id;
    if (kv_parse_u64(kv_str(word), &id) && id > 0 && id <= INT64_MAX) return fetch(k, id, arena, j);
    kvctl_say(k, "%s: not the number of a saga; next: kvctl saga list", word);
    return EXIT_USAGE;
}

int saga_show_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a, (void)count;
    struct kv_arena arena = {0};
    struct kv_job j;
    int code = fetch_named(k, words[0], &arena, &j);
    if (code == EXIT_OK) code = print_saga(k, &j, &arena);
    kv_arena_free(&arena);
    return code;
}

int saga_retry_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    struct kv_arena arena = {0};
    struct kv_job j;
    struct kv_slice args[] = {kv_str(words[0]), kv_str("resume")};
    int code = fetch_named(k, words[0], &arena, &j);
    if (code == EXIT_OK && j.state != KV_JOB_PAUSED) {
        kvctl_say(k, "saga %" PRIu64 " is %s, not stuck", j.id, kv_saga_state_text(&j));
        code = EXIT_CONDITION;
    }
    if (code == EXIT_OK) code = jobs_call(k, KV_OP_JOBSET, args, 2, &arena, &j);
    if (code == EXIT_OK) code = follow(k, a, j.id, &arena);
    kv_arena_free(&arena);
    return code;
}
