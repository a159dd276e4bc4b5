#include "tools/recovery/backup/backup_dir.h"

#include <stdarg.h>
#include <time.h>

#include "client/base/text.h"

enum { FORMAT = 2, HASH_BYTES = 32, HASH_TEXT_BYTES = 2 * HASH_BYTES + 1 };
/* A file ends once it has FILE_BYTES. Earlier releases had no limit, so a larger file is read in ranges of that
 * size. */
enum { FILE_BYTES = 16 << 20, WHOLE_FILE_BYTES_MAX = FILE_BYTES + 3 * BACKUP_RECORD_BYTES_MAX };
enum { AHEAD_FILES = 16, AHEAD_BYTES = 4 * FILE_BYTES, SMALL_FILE_BYTES = 1 << 20 };

static bool dest_failed(struct backup_dir *d, enum kv_err err)
{
    d->err = err;
    memcpy(d->why, d->dest->why, sizeof d->why);
    return false;
}

__attribute__((format(printf, 4, 5))) static bool fail(struct backup_dir *d, enum kv_err err, const char *name,
                                                       const char *format, ...)
{
    char cause[160];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(cause, sizeof cause, format, args);
    va_end(args);
    return dest_failed(d, dest_fail(d->dest, err, name, "%s", cause));
}

bool backup_dir_fail(struct backup_dir *d, enum kv_err err, const char *cause)
{
    return fail(d, err, d->prefix, "%s", cause);
}

static bool out_of_memory(struct backup_dir *d)
{
    return backup_dir_fail(d, KV_NO_MEMORY, "out of memory");
}

static bool damaged(struct backup_dir *d, const char *name, const char *how)
{
    return fail(d, KV_CORRUPT, name, "damaged: %s", how);
}

static const char *file_name(const struct backup_dir *d, size_t index, char out[DEST_NAME_BYTES])
{
    (void)snprintf(out, DEST_NAME_BYTES, "%s%06zu.rows", d->prefix, index + 1);
    return out;
}

static const char *manifest_name(const struct backup_dir *d, char out[DEST_NAME_BYTES])
{
    (void)snprintf(out, DEST_NAME_BYTES, "%smanifest.json", d->prefix);
    return out;
}

static bool manifest_damaged(struct backup_dir *d, const char *how)
{
    char name[DEST_NAME_BYTES];
    return damaged(d, manifest_name(d, name), how);
}

static const char *hash_end(crypto_generichash_state *state, char out[HASH_TEXT_BYTES])
{
    uint8_t hash[HASH_BYTES];
    crypto_generichash_final(state, hash, sizeof hash);
    return sodium_bin2hex(out, HASH_TEXT_BYTES, hash, sizeof hash);
}

static int hash_text(const char *text, size_t size, void *context)
{
    return crypto_generichash_update(context, (const uint8_t *)text, size);
}

/* Of everything in it but its own checksum. */
static const char *manifest_hash(struct backup_dir *d, char out[HASH_TEXT_BYTES])
{
    crypto_generichash_state hash;
    json_object_del(d->manifest, "blake2b");
    crypto_generichash_init(&hash, NULL, 0, HASH_BYTES);
    json_dump_callback(d->manifest, hash_text, &hash, JSON_COMPACT | JSON_SORT_KEYS);
    return hash_end(&hash, out);
}

static const char *text_of(json_t *object, const char *field)
{
    const char *text = json_string_value(json_object_get(object, field));
    return text == NULL ? "" : text;
}

static uint64_t number_of(json_t *object, const char *field)
{
    return (uint64_t)json_integer_value(json_object_get(object, field));
}

size_t backup_dir_count(const struct backup_dir *d, const char *list)
{
    return json_array_size(json_object_get(d->manifest, list));
}

json_t *backup_dir_item(const struct backup_dir *d, const char *list, size_t index)
{
    return json_array_get(json_object_get(d->manifest, list), index);
}

uint64_t backup_dir_total(const struct backup_dir *d, const char *field)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < backup_dir_count(d, "files"); i++) sum += number_of(backup_dir_item(d, "files", i), field);
    return sum;
}

void backup_dir_close(struct backup_dir *d)
{
    kv_buf_free(&d->file);
    json_decref(d->manifest);
    d->manifest = d->entry = NULL;
}

/* ---- writing ---- */

/* A manifest that lacks an item is dropped, so that backup_dir_finish() fails. */
static bool append(struct backup_dir *d, const char *list, json_t *item)
{
    if (json_array_append_new(json_object_get(d->manifest, list), item) == 0) return true;
    backup_dir_close(d);
    return out_of_memory(d);
}

static bool require_empty(struct backup_dir *d)
{
    bool has_objects;
    enum kv_err err = dest_has_objects(d->dest, d->prefix, &has_objects);
    if (err != KV_OK) return dest_failed(d, err);
    return !has_objects || fail(d, KV_BAD_ARGUMENT, d->prefix, "not empty; next: name a new directory for each backup");
}

bool backup_dir_create(struct backup_dir *d, struct dest *dest, const char *prefix)
{
    *d = (struct backup_dir){.dest = dest, .prefix = prefix};
    if (!require_empty(d)) return false;
    char created[32];
    struct tm utc;
    (void)strftime(created, sizeof created, "%FT%TZ", gmtime_r(&(time_t){time(NULL)}, &utc));
    d->manifest = json_pack("{s:i,s:s,s:[],s:[],s:[],s:{}}", "format", FORMAT, "created", created, "keyspaces", "files",
                            "warnings", "catalog");
    return d->manifest != NULL || out_of_memory(d);
}

void backup_dir_add_keyspace(struct backup_dir *d, const struct kv_keyspace *k)
{
    struct kv_buf bytes = {0}, text = {0};
    kv_keyspace_encode(k, &bytes);
    kv_base64_encode(&text, kv_buf_slice(&bytes));
    json_t *item = NULL;
    if (!bytes.failed && !text.failed)
        item = json_pack("{s:s%,s:s%}", "name", k->name.data, k->name.size, "definition", text.data, text.size);
    (void)append(d, "keyspaces", item);
    kv_buf_free(&bytes);
    kv_buf_free(&text);
}

void backup_dir_add_warning(struct backup_dir *d, const char *text)
{
    (void)append(d, "warnings", json_string(text));
}

void backup_dir_set_access(struct backup_dir *d, struct access_table *t)
{
    struct kv_buf text = {0};
    for (uint32_t i = t->count; i-- > 0;) {
        const struct access_row *row = &t->rows[i];
        if (row->kind >= ACCESS_ROW_FILE_CLOSED || (row->kind == ACCESS_ROW_SETTING && access_row_user(row) == NULL))
            access_table_remove(t, row);
    }
    if (t->count == 0) return;
    access_table_encode(t, &text);
    json_t *string = text.failed ? NULL : json_stringn((const char *)kv_buf_slice(&text).data, text.size);
    if (json_object_set_new(d->manifest, "access", string) != 0) {
        backup_dir_close(d);
        (void)out_of_memory(d);
    }
    kv_buf_free(&text);
}

/* Exclusively if the store can, so that of two backups into one place only one goes on. Creating a file that exists
 * with the same bytes succeeds, so after a conflict the earlier files may be the other backup's too. */
static bool object_create(struct backup_dir *d, const char *name, const struct kv_buf *bytes)
{
    if (bytes->failed) return out_of_memory(d);
    if (d->objects == 0 && !require_empty(d)) return false; /* The backup may have waited for another one. */
    enum kv_err err = d->is_unconditional ? KV_VERSION : dest_create(d->dest, name, kv_buf_slice(bytes));
    d->is_unconditional = err == KV_VERSION;
    if (d->is_unconditional) err = dest_put(d->dest, name, kv_buf_slice(bytes));
    bool may_be_anothers = err != KV_OK && (d->objects == 0 || err == KV_CONFLICT);
    d->objects = may_be_anothers ? 0 : d->objects + 1;
    return err == KV_OK || dest_failed(d, err);
}

bool backup_dir_end_file(struct backup_dir *d)
{
    char name[DEST_NAME_BYTES], text[HASH_TEXT_BYTES];
    crypto_generichash_state hash;
    json_t *entry = d->entry;
    if (entry == NULL) return true;
    d->entry = NULL;
    crypto_generichash_init(&hash, NULL, 0, HASH_BYTES);
    crypto_generichash_update(&hash, d->file.data, d->file.size);
    json_t *totals = json_pack("{s:I,s:I,s:s}", "bytes", (json_int_t)d->file.size, "keys", (json_int_t)d->file_keys,
                               "blake2b", hash_end(&hash, text));
    if (json_object_update_new(entry, totals) != 0) return out_of_memory(d);
    return object_create(d, file_name(d, backup_dir_count(d, "files") - 1, name), &d->file);
}

static bool file_begin(struct backup_dir *d, const struct kv_keyspace *k, bool continues)
{
    char name[DEST_NAME_BYTES];
    const char *own_name = file_name(d, backup_dir_count(d, "files"), name) + strlen(d->prefix);
    json_t *entry = json_pack("{s:s,s:s%,s:o*}", "name", own_name, "keyspace", k->name.data, k->name.size, "continues",
                              continues ? json_true() : NULL);
    if (!append(d, "files", entry)) return false;
    d->entry = entry;
    d->file_keys = 0;
    kv_buf_clear(&d->file);
    return true;
}

bool backup_dir_write(struct backup_dir *d, const struct kv_keyspace *k, struct kv_slice records)
{
    if (records.size == 0) return true;
    bool is_same = d->entry != NULL && kv_slice_eq(k->name, kv_str(text_of(d->entry, "keyspace")));
    if ((!is_same || d->file.size >= FILE_BYTES) && !(backup_dir_end_file(d) && file_begin(d, k, is_same)))
        return false;
    struct backup_record record;
    struct kv_slice rest = records;
    for (struct backup_record last = {0}; backup_record_next(&rest, &record); last = record) {
        bool is_next_part = record.data.data[0] == BACKUP_AP && last.data.size > 0 && kv_slice_eq(record.key, last.key);
        bool ends_key = backup_ends_key(record.data) && !is_next_part;
        d->file_keys += ends_key;
        d->keys += ends_key;
    }
    if (rest.size > 0)
        return fail(d, KV_MALFORMED, d->prefix, "a record does not parse, or is over %d MiB",
                    BACKUP_RECORD_BYTES_MAX >> 20);
    kv_buf_append_slice(&d->file, records);
    return !d->file.failed || out_of_memory(d);
}

static int text_append(const char *text, size_t size, void *context)
{
    kv_buf_append(context, text, size);
    return 0;
}

bool backup_dir_finish(struct backup_dir *d)
{
    char name[DEST_NAME_BYTES], hash[HASH_TEXT_BYTES];
    if (d->manifest == NULL || !backup_dir_end_file(d)) return false;
    kv_buf_clear(&d->file);
    if (json_object_set_new(d->manifest, "blake2b", json_string(manifest_hash(d, hash))) != 0 ||
        json_dump_callback(d->manifest, text_append, &d->file, JSON_INDENT(2)) != 0)
        return out_of_memory(d);
    kv_buf_append_u8(&d->file, '\n');
    return object_create(d, manifest_name(d, name), &d->file);
}

enum kv_err backup_dir_remove(struct backup_dir *d)
{
    char name[DEST_NAME_BYTES];
    if (d->err == KV_UNAVAILABLE) return d->err; /* waiting for the store again would only delay the error */
    bool has_manifest = d->manifest != NULL && d->objects > backup_dir_count(d, "files");
    enum kv_err err = has_manifest ? dest_delete(d->dest, manifest_name(d, name)) : KV_OK;
    if (err != KV_OK) return err;
    d->objects -= has_manifest;
    while (d->objects > 0 && (err = dest_delete(d->dest, file_name(d, d->objects - 1, name))) == KV_OK) d->objects--;
    return err;
}

/* ---- reading ---- */

bool backup_dir_open(struct backup_dir *d, struct dest *dest, const char *prefix)
{
    char name[DEST_NAME_BYTES], said[HASH_TEXT_BYTES], hash[HASH_TEXT_BYTES];
    struct kv_buf text = {0};
    *d = (struct backup_dir){.dest = dest, .prefix = prefix};
    enum kv_err err = dest_get(dest, manifest_name(d, name), &text);
    if (err == KV_OK)
        d->manifest = json_loadb((const char *)kv_buf_slice(&text).data, text.size, JSON_REJECT_DUPLICATES, NULL);
    kv_buf_free(&text);
    if (err == KV_NOT_FOUND)
        return fail(d, KV_BAD_ARGUMENT, name, "No such file or directory: this is no backup, or an unfinished one");
    if (err != KV_OK) return dest_failed(d, err);
    if (d->manifest == NULL) return manifest_damaged(d, "it is not JSON");
    (void)snprintf(said, sizeof said, "%s", text_of(d->manifest, "blake2b"));
    if (strcmp(said, manifest_hash(d, hash)) != 0) return manifest_damaged(d, "its checksum does not match");
    return number_of(d->manifest, "format") <= FORMAT || fail(d, KV_VERSION, name, "written by a newer version of kvd");
}

bool backup_dir_keyspace(struct backup_dir *d, size_t index, struct kv_arena *arena, struct kv_keyspace *out)
{
    struct kv_buf bytes = {0};
    bool ok = kv_base64_decode(&bytes, kv_str(text_of(backup_dir_item(d, "keyspaces", index), "definition")));
    struct kv_slice own = kv_arena_copy(arena, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
    ok = ok && own.data != NULL && kv_keyspace_decode(own, arena, out) == KV_OK && kv_name_is_valid(out->name);
    return ok || manifest_damaged(d, "a keyspace does not parse");
}

bool backup_dir_access(struct backup_dir *d, struct access_table *out)
{
    return access_table_parse(kv_str(text_of(d->manifest, "access")), out) == KV_OK ||
           manifest_damaged(d, "its users do not parse");
}

bool backup_dir_is_of(const struct backup_dir *d, size_t index, struct kv_slice keyspace)
{
    return kv_slice_eq(kv_str(text_of(backup_dir_item(d, "files", index), "keyspace")), keyspace);
}

bool backup_dir_continues(const struct backup_dir *d, size_t index)
{
    return json_is_true(json_object_get(backup_dir_item(d, "files", index), "continues"));
}

void backup_file_open(struct backup_file *f, struct backup_dir *d, size_t index)
{
    *f = (struct backup_file){.dir = d, .index = index};
    crypto_generichash_init(&f->hash, NULL, 0, HASH_BYTES);
}

/* Begins to read the files after that one. A large file is read ahead only for the same keyspace. */
static void files_read_ahead(struct backup_dir *d, size_t index)
{
    char name[DEST_NAME_BYTES];
    struct kv_slice keyspace = kv_str(text_of(backup_dir_item(d, "files", index), "keyspace"));
    uint64_t bytes = 0;
    for (size_t i = index + 1; i <= index + AHEAD_FILES && i < backup_dir_count(d, "files"); i++) {
        uint64_t size = number_of(backup_dir_item(d, "files", i), "bytes");
        bytes += size;
        if (bytes > AHEAD_BYTES || size > (backup_dir_is_of(d, i, keyspace) ? WHOLE_FILE_BYTES_MAX : SMALL_FILE_BYTES))
            return;
        dest_begin(d->dest, DEST_GET, file_name(d, i, name));
    }
}

/* Appends the file's next bytes to f->bytes. With the last of them it compares the size and the checksum. */
static bool file_fetch(struct backup_file *f)
{
    char name[DEST_NAME_BYTES], hash[HASH_TEXT_BYTES];
    struct backup_dir *d = f->dir;
    struct kv_buf range = {0};
    json_t *entry = backup_dir_item(d, "files", f->index);
    uint64_t size = number_of(entry, "bytes");
    bool is_whole = size <= WHOLE_FILE_BYTES_MAX;
    if (is_whole) files_read_ahead(d, f->index);
    enum kv_err err = is_whole ? dest_get(d->dest, file_name(d, f->index, name), &f->bytes)
                               : dest_get_range(d->dest, file_name(d, f->index, name), f->offset, FILE_BYTES, &range);
    struct kv_slice fetched = kv_buf_slice(is_whole ? &f->bytes : &range);
    crypto_generichash_update(&f->hash, fetched.data, fetched.size);
    f->offset += fetched.size;
    f->is_fetched = is_whole || fetched.size < FILE_BYTES;
    kv_buf_append_slice(&f->bytes, kv_buf_slice(&range));
    kv_buf_free(&range);
    if (err == KV_NOT_FOUND) return damaged(d, name, "it is missing");
    if (err == KV_AUTH) return damaged(d, name, "it is not encrypted as the manifest is");
    if (err == KV_TOO_BIG || (err == KV_OK && f->is_fetched && f->offset != size))
        return damaged(d, name, "its size is not the one in the manifest");
    if (err != KV_OK) return dest_failed(d, err);
    if (f->bytes.failed) return out_of_memory(d);
    return !f->is_fetched || strcmp(hash_end(&f->hash, hash), text_of(entry, "blake2b")) == 0 ||
           damaged(d, name, "its checksum does not match");
}

enum kv_err backup_file_next(struct backup_file *f, struct kv_slice *record)
{
    char name[DEST_NAME_BYTES];
    struct backup_record parsed;
    *record = kv_slice(NULL, 0);
    while (!f->is_fetched && f->bytes.size < BACKUP_RECORD_BYTES_MAX)
        if (!file_fetch(f)) return KV_IO;
    if (f->bytes.size == 0) return KV_NOT_FOUND;
    struct kv_slice rest = kv_buf_slice(&f->bytes);
    if (!backup_record_next(&rest, &parsed)) {
        (void)damaged(f->dir, file_name(f->dir, f->index, name), "a record does not parse");
        return KV_IO;
    }
    *record = kv_slice(kv_buf_slice(&f->bytes).data, f->bytes.size - rest.size);
    kv_buf_consume(&f->bytes, record->size);
    return KV_OK;
}

void backup_file_close(struct backup_file *f)
{
    kv_buf_free(&f->bytes);
}

bool backup_dir_read(struct backup_dir *d, size_t index, bool (*each)(void *context, struct kv_slice record),
                     void *context)
{
    struct backup_file f;
    struct kv_slice record;
    d->why[0] = '\0';
    enum kv_err err;
    backup_file_open(&f, d, index);
    while ((err = backup_file_next(&f, &record)) == KV_OK && each(context, record)) continue;
    backup_file_close(&f);
    return err == KV_NOT_FOUND;
}
