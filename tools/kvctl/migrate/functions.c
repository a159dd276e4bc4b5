/* The function libraries of a migration. No transaction can hold a FUNCTION command together with the checkpoint, so
 * it is sent in a form that may be repeated. The checkpoint lists a library before kvd has it, and until kvd has
 * deleted it. */
#include "server/commands/rdb/reader.h"
#include "tools/kvctl/migrate/migration.h"

static struct library_names *brought_of(struct migration *m)
{
    return &m->destinations[0].checkpoint.brought;
}

static int present_read(struct migration *m, struct library_list *out)
{
    struct kv_result r;
    while (library_list_read(m->k, out, &r) != KV_OK && migration_waits_out(m, &r)) continue;
    return r.err == KV_OK ? EXIT_OK : kvctl_fail(m->k, &r);
}

static int function_send(struct migration *m, const struct kv_slice *args, uint32_t count)
{
    struct kv_result r;
    while (libraries_call(m->k, args, count, &r) != KV_OK && migration_waits_out(m, &r)) continue;
    if (r.err == KV_OK || (word_is(args[0], "DELETE") && strstr(r.text, "Library not found") != NULL)) return EXIT_OK;
    return libraries_is_refusal(&r) ? migration_refused(m, kv_str(r.text)) : kvctl_fail(m->k, &r);
}

static int brought_store(struct migration *m, const struct library_names *names)
{
    struct library_names *brought = brought_of(m);
    if (names->count == brought->count && memcmp(names->hashes, brought->hashes, names->count * sizeof(uint64_t)) == 0)
        return EXIT_OK;
    *brought = *names;
    return destination_commit(m, &m->destinations[0], DIVIDE_NEVER);
}

/* Lists only those of the brought libraries that kvd has. */
static int brought_trim(struct migration *m)
{
    struct library_list present = {};
    struct library_names kept = {};
    int code = present_read(m, &present);
    for (uint32_t i = 0; i < present.count; i++)
        if (library_names_has(brought_of(m), present.at[i].name)) library_names_add(&kept, present.at[i].name);
    library_list_free(&present);
    return code == EXIT_OK ? brought_store(m, &kept) : code;
}

int functions_reset(struct migration *m, const struct library_names *own)
{
    struct library_list present = {};
    int code = brought_of(m)->count > 0 ? present_read(m, &present) : EXIT_OK;
    for (uint32_t i = 0; i < present.count && code == EXIT_OK; i++) {
        struct kv_slice name = present.at[i].name;
        if (library_names_has(brought_of(m), name) && !library_names_has(own, name))
            code = function_send(m, (struct kv_slice[]){kv_str("DELETE"), name}, 2);
    }
    library_list_free(&present);
    if (code != MIGRATION_REFUSED) return code == EXIT_OK ? brought_store(m, own) : code;
    kvctl_say(m->k, "cannot delete a function library that the source no longer has: %s", m->refusal);
    return EXIT_CONDITION;
}

/* ---- commands of the replication stream ---- */

struct change {
    struct migration *m;
    struct library_list present;
    struct library_names brought; /* with the libraries of this command */
    struct kv_buf name;
};

static int library_permit(struct change *c, struct kv_slice code)
{
    library_name_of(code, &c->name);
    struct kv_slice name = kv_buf_slice(&c->name);
    enum library_effect effect = library_effect_of(&c->m->databases, &c->present, &c->brought, name, code);
    if (effect == LIBRARY_OWN) library_names_add(&c->brought, name);
    if (effect != LIBRARY_CLASH) return EXIT_OK;
    kv_buf_append_text(&c->name, ": " LIBRARY_CLASH_TEXT);
    return migration_refused(c->m, kv_buf_slice(&c->name));
}

static enum kv_err item_permit(void *context, const struct rdb_item *item)
{
    return library_permit(context, item->value) == EXIT_OK ? KV_OK : KV_CONDITION;
}

static int payload_permit(struct change *c, struct kv_slice payload)
{
    struct rdb_reader reader = {.item = item_permit, .context = c, .bytes_max = LIBRARIES_BYTES_MAX, .input = payload};
    enum kv_err err = rdb_read_libraries(&reader);
    if (err == KV_OK) return EXIT_OK;
    return err == KV_CONDITION ? MIGRATION_REFUSED : migration_refused(c->m, kv_str(kv_err_text(err)));
}

static int change_apply(struct change *c, const struct write *w)
{
    struct migration *m = c->m;
    struct kv_slice verb = w->args[0], last = w->args[w->count - 1], replace = kv_str("REPLACE");
    bool loads = word_is(verb, "LOAD"), restores = word_is(verb, "RESTORE") && w->count >= 2;
    bool flushes = word_is(verb, "FLUSH") || (restores && w->count == 3 && word_is(last, "FLUSH"));
    /* With --db or --keyspace the cluster serves other applications too, whose libraries must stay. */
    bool is_shared = migration_selection(m) != SELECTION_ALL;
    for (uint32_t i = 0; i < c->present.count && is_shared && flushes; i++)
        if (!library_names_has(&c->brought, c->present.at[i].name))
            return migration_refused(m, kv_str("it would also delete the libraries that other keyspaces use"));
    if (is_shared && word_is(verb, "DELETE") && !library_names_has(&c->brought, last)) return EXIT_OK;

    int code = loads ? library_permit(c, last) : restores ? payload_permit(c, w->args[1]) : EXIT_OK;
    if (code == EXIT_OK) code = brought_store(m, &c->brought);
    if (code != EXIT_OK) return code;
    if (loads) return function_send(m, (struct kv_slice[]){verb, replace, last}, 3);
    if (restores && !flushes) return function_send(m, (struct kv_slice[]){verb, w->args[1], replace}, 3);
    return function_send(m, w->args, w->count);
}

int function_apply(struct migration *m, const struct write *w)
{
    if (w->count == 0) return migration_refused(m, kv_str(translate_malformed));
    struct change c = {.m = m, .brought = *brought_of(m)};
    int code = present_read(m, &c.present);
    if (code == EXIT_OK) code = change_apply(&c, w);
    library_list_free(&c.present);
    kv_buf_free(&c.name);
    int trim_code = code == EXIT_OK || code == MIGRATION_REFUSED ? brought_trim(m) : EXIT_OK;
    return trim_code != EXIT_OK ? trim_code : code;
}

/* ---- comparing ---- */

int functions_compare(struct migration *m, struct connection *source, function_difference *report, void *context)
{
    struct kv_slice reply = kv_str(""), args[] = {kv_str("LIST"), kv_str("WITHCODE")};
    if (!connection_call(source, "FUNCTION", args, 2, &reply)) {
        if (reply.size == 0) return migration_source_failed(m, source);
        if (strstr(source->why, "unknown command") == NULL) /* as before Redis 7 */
            kvctl_say(m->k, "warning: the function libraries are not compared: %s", source->why);
        return EXIT_OK;
    }
    struct library_list wanted = {}, present = {};
    int code = library_list_parse(reply, &wanted) ? present_read(m, &present) : migration_out_of_memory(m);
    for (uint32_t i = 0; i < wanted.count && code == EXIT_OK; i++) {
        const struct listed_library *copy = library_list_find(&present, wanted.at[i].name);
        if (copy == NULL || !kv_slice_eq(copy->code, wanted.at[i].code))
            code = report(context, copy == NULL ? "missing" : "value", wanted.at[i].name);
    }
    for (uint32_t i = 0; i < present.count && code == EXIT_OK; i++) {
        struct kv_slice name = present.at[i].name;
        bool is_own =
            m->is_outbound || migration_selection(m) == SELECTION_ALL || library_names_has(brought_of(m), name);
        if (is_own && library_list_find(&wanted, name) == NULL) code = report(context, "extra", name);
    }
    library_list_free(&wanted);
    library_list_free(&present);
    return code;
}
