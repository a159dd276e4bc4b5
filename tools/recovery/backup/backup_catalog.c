#include "tools/recovery/backup/backup_catalog.h"

#include "client/base/text.h"
#include "client/wire/saga.h"
#include "server/backup/state_classes.h"
#include "server/commands/catalog/exec_scripts.h"
#include "tools/kvctl/output.h"

static bool row_keep(struct backup_dir *d, struct kv_slice key, struct kv_slice payload)
{
    struct kv_buf text = {0};
    kv_base64_encode(&text, payload);
    json_t *value = text.failed ? NULL : json_stringn(text.size > 0 ? (const char *)text.data : "", text.size);
    kv_buf_free(&text);
    return json_object_setn_new(json_object_get(d->manifest, "catalog"), (const char *)key.data, key.size, value) ==
               0 ||
           backup_dir_fail(d, KV_NO_MEMORY, "out of memory");
}

static bool row_miss(struct backup_dir *d, struct kv_slice key)
{
    struct kv_buf text = {0};
    kv_buf_append_text(&text, "a row of partition 0 is not saved, because it is unknown or does not parse: ");
    output_name(&text, key);
    kv_buf_append_u8(&text, 0);
    backup_dir_add_warning(d, text.failed ? NULL : (const char *)text.data);
    kv_buf_free(&text);
    return d->manifest != NULL;
}

static bool job_add(struct backup_dir *d, uint32_t only, struct kv_slice key, struct kv_slice payload)
{
    struct kv_arena arena = {0};
    struct kv_job job;
    struct kv_saga saga = {.step_count = 0};
    bool parses = kv_job_decode(payload, &arena, &job) == KV_OK, is_kept = false;
    if (parses && job.kind == KV_JOB_SAGA && (!kv_job_has_ended(&job) || job.key.size > 0))
        parses = kv_saga_decode(job.saga, &arena, &saga) == KV_OK;
    for (uint32_t i = 0; parses && i < saga.step_count; i++) is_kept |= only == 0 || saga.steps[i].keyspace == only;
    kv_arena_free(&arena);
    if (!parses) return row_miss(d, key);
    return !is_kept || row_keep(d, key, payload);
}

/* Without the users, whom --no-users leaves out. */
static bool settings_add(struct backup_dir *d, struct kv_slice key, struct kv_slice payload)
{
    struct access_table table;
    struct kv_buf text = {0};
    if (access_table_parse(payload, &table) != KV_OK) return row_miss(d, key);
    access_table_remove_transient(&table);
    for (uint32_t i = table.count; i-- > 0;)
        if (table.rows[i].kind != ACCESS_ROW_SETTING || access_row_user(&table.rows[i]) != NULL)
            access_table_remove(&table, &table.rows[i]);
    access_table_encode(&table, &text);
    bool ok = text.failed ? backup_dir_fail(d, KV_NO_MEMORY, "out of memory")
                          : table.count == 0 || row_keep(d, key, kv_buf_slice(&text));
    kv_buf_free(&text);
    access_table_free(&table);
    return ok;
}

static void script_drop_if_only_cached(struct backup_dir *d, struct kv_slice key, struct kv_slice ticket)
{
    char source[sizeof EXEC_ROW_SCRIPTS "/s/" + EXEC_SCRIPTS_SHA_BYTES];
    if (key.size != sizeof source - 1 || exec_scripts_is_loaded(ticket)) return;
    (void)snprintf(source, sizeof source, EXEC_ROW_SCRIPTS "/s/%.*s", EXEC_SCRIPTS_SHA_BYTES,
                   (const char *)key.data + key.size - EXEC_SCRIPTS_SHA_BYTES);
    json_object_del(json_object_get(d->manifest, "catalog"), source);
}

bool backup_catalog_add(struct backup_dir *d, uint32_t only, struct kv_slice user_key, struct kv_slice payload)
{
    switch (state_of_catalog_row(user_key)) {
    case STATE_LEFT_OUT:
    case STATE_KEYSPACE: return true;
    case STATE_ACCESS: return only != 0 || settings_add(d, user_key, payload);
    case STATE_JOB: return job_add(d, only, user_key, payload);
    case STATE_LIBRARIES:
    case STATE_SCRIPT: return only != 0 || row_keep(d, user_key, payload);
    case STATE_SCRIPT_TICKET: script_drop_if_only_cached(d, user_key, payload); return true;
    case STATE_UNKNOWN:
    case STATE_KEYS:
    case STATE_KEYED_RECORDS: break;
    }
    return row_miss(d, user_key);
}

bool backup_catalog_read(struct backup_dir *d, struct kv_arena *arena, struct backup_catalog_row **rows, size_t *count)
{
    json_t *catalog = json_object_get(d->manifest, "catalog"), *value;
    const char *key;
    struct kv_buf bytes = {0};
    *count = 0;
    *rows = kv_arena_alloc(arena, (json_object_size(catalog) + 1) * sizeof **rows);
    if (*rows == NULL) return backup_dir_fail(d, KV_NO_MEMORY, "out of memory");
    json_object_foreach(catalog, key, value)
    {
        kv_buf_clear(&bytes);
        if (!json_is_string(value) || !kv_base64_decode(&bytes, kv_str(json_string_value(value)))) break;
        struct backup_catalog_row row = {kv_arena_copy(arena, kv_str(key)), kv_arena_copy(arena, kv_buf_slice(&bytes))};
        if (row.key.data == NULL || (row.payload.data == NULL && bytes.size > 0)) break;
        (*rows)[(*count)++] = row;
    }
    kv_buf_free(&bytes);
    return *count == json_object_size(catalog) || backup_dir_fail(d, KV_CORRUPT, "damaged: its catalog does not parse");
}
