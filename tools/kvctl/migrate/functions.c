/* Applies a FUNCTION command of the replication stream. No transaction can hold it together with the checkpoint, so it
 * is sent in a form that may be repeated. */
#include "tools/kvctl/migrate/migration.h"
#include "tools/kvctl/redis/libraries.h"

static int function_send(struct migration *m, const struct kv_slice *args, uint32_t count)
{
    struct kv_result r;
    while (libraries_call(m->k, args, count, &r) != KV_OK && migration_waits_out(m, &r)) continue;
    if (r.err == KV_OK || (word_is(args[0], "DELETE") && strstr(r.text, "Library not found") != NULL)) return EXIT_OK;
    return libraries_is_refusal(&r) ? migration_refused(m, kv_str(r.text)) : kvctl_fail(m->k, &r);
}

/* With --db or --keyspace the cluster serves other applications too, whose libraries a flush would delete. */
static int flush_permit(struct migration *m)
{
    struct kv_buf libraries = {};
    struct kv_result r;
    if (migration_selection(m) == SELECTION_ALL) return EXIT_OK;
    while (libraries_dump(m->k, &libraries, &r) != KV_OK && migration_waits_out(m, &r)) continue;
    bool has_libraries = libraries.size > 0;
    kv_buf_free(&libraries);
    if (r.err != KV_OK) return kvctl_fail(m->k, &r);
    if (!has_libraries) return EXIT_OK;
    return migration_refused(m, kv_str("it would also delete the libraries that other keyspaces use"));
}

int function_apply(struct migration *m, const struct write *w)
{
    if (w->count == 0) return migration_refused(m, kv_str(translate_malformed));
    struct kv_slice verb = w->args[0], last = w->args[w->count - 1], replace = kv_str("REPLACE");
    bool restores = word_is(verb, "RESTORE") && w->count >= 2;
    if (word_is(verb, "FLUSH") || (restores && w->count == 3 && word_is(last, "FLUSH"))) {
        int code = flush_permit(m);
        return code == EXIT_OK ? function_send(m, w->args, w->count) : code;
    }
    if (restores) return function_send(m, (struct kv_slice[]){verb, w->args[1], replace}, 3);
    if (word_is(verb, "LOAD")) return function_send(m, (struct kv_slice[]){verb, replace, last}, 3);
    return function_send(m, w->args, w->count);
}
