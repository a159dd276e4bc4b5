#include "tools/kvctl/backup/backup_dir.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "client/base/text.h"

enum { FORMAT = 1, HASH_BYTES = 32, HASH_TEXT_BYTES = 2 * HASH_BYTES + 1, NAME_BYTES = 32 };
static const char manifest_name[] = "manifest.json";

__attribute__((format(printf, 3, 4))) static bool fail(struct backup_dir *d, const char *name, const char *format, ...)
{
    char cause[160];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(cause, sizeof cause, format, args);
    va_end(args);
    (void)snprintf(d->why, sizeof d->why, "%s%s%s: %s", d->path, name[0] != '\0' ? "/" : "", name, cause);
    return false;
}

static bool fail_errno(struct backup_dir *d, const char *name)
{
    d->error = errno;
    return fail(d, name, "%s", strerror(d->error));
}

static bool damaged(struct backup_dir *d, const char *name, const char *how)
{
    d->is_damaged = true;
    return fail(d, name, "damaged: %s", how);
}

static void file_name(size_t index, char out[NAME_BYTES])
{
    (void)snprintf(out, NAME_BYTES, "%06zu.rows", index + 1);
}

static const char *path_of(const struct backup_dir *d, const char *name, char out[PATH_MAX])
{
    int size = snprintf(out, PATH_MAX, "%s/%s", d->path, name);
    return size > 0 && size < PATH_MAX ? out : "";
}

static void hash_begin(struct backup_dir *d)
{
    crypto_generichash_init(&d->hash, NULL, 0, HASH_BYTES);
    d->bytes = d->keys = 0;
}

static void hash_add(struct backup_dir *d, struct kv_slice bytes)
{
    crypto_generichash_update(&d->hash, bytes.data, bytes.size);
    d->bytes += bytes.size;
}

static const char *hash_end(crypto_generichash_state *state, char out[HASH_TEXT_BYTES])
{
    uint8_t hash[HASH_BYTES];
    crypto_generichash_final(state, hash, sizeof hash);
    return sodium_bin2hex(out, HASH_TEXT_BYTES, hash, sizeof hash);
}

static int hash_text(const char *text, size_t size, void *context)
{
    hash_add(context, kv_slice(text, size));
    return 0;
}

/* Of everything in it but its own checksum. */
static const char *manifest_hash(struct backup_dir *d, char out[HASH_TEXT_BYTES])
{
    json_object_del(d->manifest, "blake2b");
    hash_begin(d);
    json_dump_callback(d->manifest, hash_text, d, JSON_COMPACT | JSON_SORT_KEYS);
    return hash_end(&d->hash, out);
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
    if (d->file != NULL) (void)fclose(d->file);
    json_decref(d->manifest);
    d->file = NULL;
    d->manifest = NULL;
}

/* ---- writing ---- */

/* A manifest that lacks an item is dropped, so that backup_dir_finish() fails. */
static bool append(struct backup_dir *d, const char *list, json_t *item)
{
    if (json_array_append_new(json_object_get(d->manifest, list), item) == 0) return true;
    backup_dir_close(d);
    return fail(d, "", "out of memory");
}

bool backup_dir_create(struct backup_dir *d, const char *path)
{
    *d = (struct backup_dir){.path = path};
    d->was_created = mkdir(path, 0700) == 0;
    DIR *listing = d->was_created || errno == EEXIST ? opendir(path) : NULL;
    if (listing == NULL) return fail_errno(d, "");
    bool is_empty = true;
    for (const struct dirent *e; is_empty && (e = readdir(listing)) != NULL;)
        is_empty = strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0 || strcmp(e->d_name, "lost+found") == 0;
    closedir(listing);
    if (!is_empty) return fail(d, "", "not empty; next: name a new directory for each backup");
    char created[32];
    struct tm utc;
    (void)strftime(created, sizeof created, "%FT%TZ", gmtime_r(&(time_t){time(NULL)}, &utc));
    d->manifest =
        json_pack("{s:i,s:s,s:[],s:[],s:[]}", "format", FORMAT, "created", created, "keyspaces", "files", "warnings");
    return (sodium_init() >= 0 && d->manifest != NULL) || fail(d, "", "out of memory");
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

void backup_dir_set_access(struct backup_dir *d, const struct access_table *t)
{
    struct access_table own = *t;
    struct kv_buf text = {0};
    while (own.count > 0 && own.rows[own.count - 1].kind >= ACCESS_ROW_FILE_CLOSED) own.count--; /* sorted by kind */
    if (own.count == 0) return;
    access_table_encode(&own, &text);
    json_t *string = text.failed ? NULL : json_stringn((const char *)kv_buf_slice(&text).data, text.size);
    if (json_object_set_new(d->manifest, "access", string) != 0) {
        backup_dir_close(d);
        (void)fail(d, "", "out of memory");
    }
    kv_buf_free(&text);
}

static bool file_create(struct backup_dir *d, const char *name)
{
    char path[PATH_MAX];
    int fd = open(path_of(d, name, path), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    d->file = fd < 0 ? NULL : fdopen(fd, "wb");
    if (d->file != NULL) return true;
    fail_errno(d, name);
    if (fd >= 0) close(fd);
    return false;
}

static bool file_close(struct backup_dir *d, const char *name)
{
    bool ok = (fflush(d->file) == 0 && fsync(fileno(d->file)) == 0) || fail_errno(d, name);
    ok = (fclose(d->file) == 0 || fail_errno(d, name)) && ok;
    d->file = NULL;
    return ok;
}

bool backup_dir_end_file(struct backup_dir *d)
{
    char hash[HASH_TEXT_BYTES];
    if (d->file == NULL) return true;
    json_t *totals = json_pack("{s:I,s:I,s:s}", "bytes", (json_int_t)d->bytes, "keys", (json_int_t)d->keys, "blake2b",
                               hash_end(&d->hash, hash));
    return file_close(d, text_of(d->entry, "name")) &&
           (json_object_update_new(d->entry, totals) == 0 || fail(d, "", "out of memory"));
}

bool backup_dir_write(struct backup_dir *d, const struct kv_keyspace *k, struct kv_slice records)
{
    if (records.size == 0) return true;
    if (d->file != NULL && !kv_slice_eq(k->name, kv_str(text_of(d->entry, "keyspace"))) && !backup_dir_end_file(d))
        return false;
    if (d->file == NULL) {
        char name[NAME_BYTES];
        file_name(backup_dir_count(d, "files"), name);
        d->entry = json_pack("{s:s,s:s%}", "name", name, "keyspace", k->name.data, k->name.size);
        if (!append(d, "files", d->entry) || !file_create(d, name)) return false;
        hash_begin(d);
    }
    struct backup_record record;
    struct kv_slice rest = records;
    for (struct backup_record last = {0}; backup_record_next(&rest, &record); last = record) {
        bool is_next_part = record.data.data[0] == BACKUP_AP && last.data.size > 0 && kv_slice_eq(record.key, last.key);
        d->keys += backup_ends_key(record.data) && !is_next_part;
    }
    if (rest.size > 0) return fail(d, "", "a record does not parse, or is over %d MiB", BACKUP_RECORD_BYTES_MAX >> 20);
    hash_add(d, records);
    return fwrite(records.data, records.size, 1, d->file) == 1 || fail_errno(d, text_of(d->entry, "name"));
}

static bool directory_sync(struct backup_dir *d, const char *name)
{
    char path[PATH_MAX];
    int fd = open(path_of(d, name, path), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    bool ok = (fd >= 0 && fsync(fd) == 0) || fail_errno(d, name);
    if (fd >= 0) close(fd);
    return ok;
}

bool backup_dir_finish(struct backup_dir *d)
{
    char hash[HASH_TEXT_BYTES];
    if (d->manifest == NULL || !backup_dir_end_file(d) || !directory_sync(d, ".")) return false;
    if (json_object_set_new(d->manifest, "blake2b", json_string(manifest_hash(d, hash))) != 0)
        return fail(d, "", "out of memory");
    if (!file_create(d, manifest_name)) return false;
    if (json_dumpf(d->manifest, d->file, JSON_INDENT(2)) != 0 || fputc('\n', d->file) == EOF)
        return fail_errno(d, manifest_name);
    return file_close(d, manifest_name) && directory_sync(d, ".") && (!d->was_created || directory_sync(d, ".."));
}

void backup_dir_remove(struct backup_dir *d)
{
    char name[NAME_BYTES], path[PATH_MAX];
    if (d->manifest != NULL) unlink(path_of(d, manifest_name, path));
    for (size_t i = 0; i < backup_dir_count(d, "files"); i++) {
        file_name(i, name);
        unlink(path_of(d, name, path));
    }
    if (d->was_created) rmdir(d->path);
}

/* ---- reading ---- */

bool backup_dir_open(struct backup_dir *d, const char *path)
{
    char file[PATH_MAX], said[HASH_TEXT_BYTES], hash[HASH_TEXT_BYTES];
    *d = (struct backup_dir){.path = path};
    if (sodium_init() < 0 || access(path_of(d, ".", file), R_OK | X_OK) != 0) return fail_errno(d, "");
    if (access(path_of(d, manifest_name, file), R_OK) != 0)
        return fail(d, manifest_name, "%s%s", strerror(errno),
                    errno == ENOENT ? ": this is no backup, or an unfinished one" : "");
    d->manifest = json_load_file(file, JSON_REJECT_DUPLICATES, NULL);
    if (d->manifest == NULL) return damaged(d, manifest_name, "it is not JSON");
    (void)snprintf(said, sizeof said, "%s", text_of(d->manifest, "blake2b"));
    if (strcmp(said, manifest_hash(d, hash)) != 0) return damaged(d, manifest_name, "its checksum does not match");
    return number_of(d->manifest, "format") == FORMAT || fail(d, manifest_name, "written by a newer version of kvd");
}

bool backup_dir_keyspace(struct backup_dir *d, size_t index, struct kv_arena *arena, struct kv_keyspace *out)
{
    struct kv_buf bytes = {0};
    bool ok = kv_base64_decode(&bytes, kv_str(text_of(backup_dir_item(d, "keyspaces", index), "definition")));
    struct kv_slice own = kv_arena_copy(arena, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
    ok = ok && own.data != NULL && kv_keyspace_decode(own, arena, out) == KV_OK && kv_name_is_valid(out->name);
    return ok || damaged(d, manifest_name, "a keyspace does not parse");
}

bool backup_dir_access(struct backup_dir *d, struct access_table *out)
{
    return access_table_parse(kv_str(text_of(d->manifest, "access")), out) == KV_OK ||
           damaged(d, manifest_name, "its users do not parse");
}

bool backup_dir_is_of(const struct backup_dir *d, size_t index, struct kv_slice keyspace)
{
    return kv_slice_eq(kv_str(text_of(backup_dir_item(d, "files", index), "keyspace")), keyspace);
}

/* Reads the next record into `buffer`. Returns its size, or 0 if what follows is none. */
static size_t record_read(FILE *file, uint8_t *buffer)
{
    struct backup_record record;
    size_t size = fread(buffer, BACKUP_HEADER_BYTES, 1, file) == 1 ? backup_record_size(buffer) : 0;
    if (size == 0 || fread(buffer + BACKUP_HEADER_BYTES, size - BACKUP_HEADER_BYTES, 1, file) != 1) return 0;
    return backup_record_next(&(struct kv_slice){buffer, size}, &record) ? size : 0;
}

bool backup_file_open(struct backup_file *f, struct backup_dir *d, size_t index)
{
    char name[NAME_BYTES], path[PATH_MAX];
    struct stat st;
    *f = (struct backup_file){.dir = d, .index = index};
    file_name(index, name);
    f->file = fopen(path_of(d, name, path), "rbe");
    if (f->file == NULL) return errno == ENOENT ? damaged(d, name, "it is missing") : fail_errno(d, name);
    if (fstat(fileno(f->file), &st) == 0 &&
        (uint64_t)st.st_size != number_of(backup_dir_item(d, "files", index), "bytes"))
        return damaged(d, name, "its size is not the one in the manifest");
    crypto_generichash_init(&f->hash, NULL, 0, HASH_BYTES);
    f->buffer = malloc(BACKUP_RECORD_BYTES_MAX);
    return f->buffer != NULL || fail(d, name, "out of memory");
}

enum kv_err backup_file_next(struct backup_file *f, struct kv_slice *record)
{
    char name[NAME_BYTES], hash[HASH_TEXT_BYTES];
    *record = kv_slice(f->buffer, record_read(f->file, f->buffer));
    crypto_generichash_update(&f->hash, record->data, record->size);
    if (record->size > 0) return KV_OK;
    file_name(f->index, name);
    if (ferror(f->file)) (void)fail_errno(f->dir, name);
    else if (strcmp(hash_end(&f->hash, hash), text_of(backup_dir_item(f->dir, "files", f->index), "blake2b")) != 0)
        (void)damaged(f->dir, name, "its checksum does not match");
    else return KV_NOT_FOUND;
    return KV_IO;
}

void backup_file_close(struct backup_file *f)
{
    free(f->buffer);
    if (f->file != NULL) (void)fclose(f->file);
}

bool backup_dir_read(struct backup_dir *d, size_t index, bool (*each)(void *context, struct kv_slice record),
                     void *context)
{
    struct backup_file f;
    struct kv_slice record;
    d->why[0] = '\0';
    enum kv_err err = backup_file_open(&f, d, index) ? KV_OK : KV_IO;
    while (err == KV_OK && (err = backup_file_next(&f, &record)) == KV_OK && each(context, record)) continue;
    backup_file_close(&f);
    return err == KV_NOT_FOUND;
}
