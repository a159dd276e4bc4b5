#include <errno.h>
#include <inttypes.h>

#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"
#include "tools/recovery/commands/archive.h"

enum kv_err session_stored(struct session *s, enum kv_err err)
{
    s->is_of_store = err != KV_OK && err != KV_NOT_FOUND && err != KV_CONFLICT;
    int error = err == KV_IO ? s->dest->error : 0;
    s->link.lacks_right = err == KV_DENIED || error == EACCES || error == EPERM || error == EROFS;
    if (err != KV_OK) (void)archive_fail(&s->link, err, "%s", s->dest->why);
    return err;
}

static enum kv_err object_create(void *context, const char *name, struct kv_slice bytes)
{
    struct session *s = context;
    enum kv_err err = (s->is_exclusive ? dest_create : dest_claim)(s->dest, name, bytes);
    s->is_exclusive |= err == KV_OK;
    return session_stored(s, err);
}

static enum kv_err object_put(void *context, const char *name, struct kv_slice bytes)
{
    struct session *s = context;
    return session_stored(s, dest_put(s->dest, name, bytes));
}

static enum kv_err object_get(void *context, const char *name, struct kv_buf *out)
{
    struct session *s = context;
    return session_stored(s, dest_get(s->dest, name, out));
}

static enum kv_err object_remove(void *context, const char *name)
{
    struct session *s = context;
    return session_stored(s, dest_delete(s->dest, name));
}

struct listing {
    void (*each)(void *argument, const char *name);
    void *argument;
};

static bool object_listed(void *context, const struct dest_object *object)
{
    const struct listing *l = context;
    l->each(l->argument, object->name);
    return true;
}

static enum kv_err objects_list(void *context, const char *prefix, const char *after,
                                void (*each)(void *argument, const char *name), void *argument)
{
    struct session *s = context;
    struct listing l = {each, argument};
    return session_stored(s, dest_list(s->dest, &(struct dest_listing){prefix, after, object_listed, &l}));
}

struct sized_listing {
    void (*each)(void *argument, const char *name, uint64_t bytes);
    void *argument;
};

static bool size_listed(void *context, const struct dest_object *object)
{
    const struct sized_listing *l = context;
    l->each(l->argument, object->name, object->bytes);
    return true;
}

static enum kv_err sizes_list(void *context, const char *prefix,
                              void (*each)(void *argument, const char *name, uint64_t bytes), void *argument)
{
    struct session *s = context;
    struct sized_listing l = {each, argument};
    return session_stored(s, dest_list(s->dest, &(struct dest_listing){prefix, NULL, size_listed, &l}));
}

static void call_begin(void *context, enum archive_store_call call, const char *name)
{
    static const enum dest_call calls[] = {
        [ARCHIVE_STORE_GET] = DEST_GET, [ARCHIVE_STORE_LIST] = DEST_LIST, [ARCHIVE_STORE_REMOVE] = DEST_DELETE};
    dest_begin(((struct session *)context)->dest, calls[call], name);
}

static bool turn(void *context)
{
    struct session *s = context;
    s->is_of_store = false;
    kv_turn(s->k->kv);
    return true;
}

static void guess_print(void *context, const struct archive_guess *guess)
{
    struct kvctl *k = ((struct session *)context)->k;
    struct kv_buf line = {};
    char id[17];
    (void)snprintf(id, sizeof id, "%016" PRIx64, guess->transaction);
    if (k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&line);
        kv_json_str(&json, "transaction", id);
        kv_json_str(&json, "guess", guess->is_committed ? "committed" : "aborted");
        kv_json_text(&json, "keyspace", guess->keyspace);
        kv_json_bytes(&json, "key", guess->key);
        output_record_end(&json);
    } else {
        session_warn(context, "the outcomes of these transactions were lost, and are guessed; next: check their keys");
        kv_buf_printf(&line, "%s\t%s\t%.*s\t", id, guess->is_committed ? "committed" : "aborted",
                      (int)guess->keyspace.size, (const char *)guess->keyspace.data);
        output_escaped(&line, guess->key);
        kv_buf_append_u8(&line, '\n');
    }
    (void)nodes_buf_print(k, &line);
    (void)fflush(stdout);
}

void session_init(struct session *s, struct kvctl *k, struct dest *dest)
{
    static const struct archive_store store = {.create = object_create,
                                               .put = object_put,
                                               .get = object_get,
                                               .remove = object_remove,
                                               .list = objects_list,
                                               .list_sizes = sizes_list,
                                               .begin = call_begin};
    *s = (struct session){
        .k = k, .dest = dest, .link = {.turn = turn, .guessed = guess_print, .store = &store, .context = s}};
    if (k->kv != nullptr) s->link.client = kv_client_of(k->kv);
}

int session_connect(struct session *s)
{
    int code = backup_use(s->k, kv_str("default"));
    s->link.client = code == EXIT_OK ? kv_client_of(s->k->kv) : NULL;
    return code;
}

int session_fail(const struct session *s, enum kv_err err)
{
    if (s->is_of_store) return backup_dest_fail(s->k, s->dest, err);
    bool is_of_archive = s->dest != NULL && (err == KV_CORRUPT || err == KV_NOT_FOUND);
    kvctl_say(s->k, "%s%s%s", is_of_archive ? s->dest->location : "", is_of_archive ? ": " : "", s->link.why);
    if (err == KV_CORRUPT || err == KV_CONFLICT) return EXIT_CONDITION;
    return err == KV_WRONG_CLUSTER ? EXIT_USAGE : kvctl_exit(err, KV_APPLIED_NO);
}

void session_warn(struct session *s, const char *text)
{
    if (text[0] != '\0' && strcmp(text, s->said) != 0) kvctl_say(s->k, "%s", text);
    (void)snprintf(s->said, sizeof s->said, "%s", text);
}

int session_run(struct kvctl *k, const struct args *a, const char *operand, enum session_dest use,
                int (*run)(struct session *s, const struct args *a))
{
    char chosen[sizeof k->keyspace];
    struct dest dest = {};
    struct session s;
    enum kv_level level = k->level;
    memcpy(chosen, k->keyspace, sizeof chosen);
    kvctl_close(k);
    k->keyspace[0] = '\0';
    k->level = KV_LEVEL_LINEARIZABLE; /* A stale count could take a keyspace for empty. */
    session_init(&s, k, use != SESSION_NO_DEST ? &dest : nullptr);
    s.operand = operand;
    int code = s.dest != nullptr ? backup_dest_open(k, a, operand, use == SESSION_CREATES_DEST, &dest) : EXIT_OK;
    if (code == EXIT_OK) code = run(&s, a);
    if (use != SESSION_NO_DEST) dest_close(&dest);
    kvctl_close(k);
    memcpy(k->keyspace, chosen, sizeof chosen);
    k->level = level;
    return code;
}

int archive_detect(const struct kvctl *k, struct dest *dest, bool *is_archive)
{
    enum kv_err err = dest_has_objects(dest, ARCHIVE_LOG, is_archive);
    return err == KV_OK ? EXIT_OK : backup_dest_fail(k, dest, err);
}
