#include "tools/kvctl/redis/library_batch.h"

#include "server/commands/rdb/writer.h"
#include "tools/kvctl/output.h"

#define TOO_LARGE_TEXT "all libraries together would exceed 8 MiB"
static_assert(LIBRARIES_BYTES_MAX == 8 << 20, "TOO_LARGE_TEXT states the limit");

struct waiting_library {
    struct kv_slice name, code;
    enum library_effect effect;
    bool is_settled; /* The library has been stored or refused. */
};

struct store {
    struct loader *loader;
    struct kvctl *k;
    struct waiting_library *first, *end;
    struct library_list present; /* kvd had these libraries before the batch. */
};

static int out_of_memory(const struct loader *l)
{
    kvctl_say(l->databases->k, "out of memory");
    return EXIT_INTERNAL;
}

/* Reports a library that is not stored. Returns `code` in the mode LOADER_STRICT, and otherwise EXIT_OK. */
static int refuse(struct loader *l, struct kv_slice name, const char *why, int code)
{
    struct kv_buf shown = {};
    char text[LOADER_EXAMPLE_BYTES + KV_TEXT_BYTES];
    output_name(&shown, name);
    (void)snprintf(text, sizeof text, "%.*s: %s", (int)shown.size, shown.size == 0 ? "" : (const char *)shown.data,
                   why);
    kv_buf_free(&shown);
    if (l->mode == LOADER_STRICT) {
        kvctl_say(l->databases->k, "cannot load the function library %s; next: --skip-unsupported leaves it out", text);
        return code;
    }
    if (l->mode == LOADER_SKIP) kvctl_say(l->databases->k, "skipping the function library %s", text);
    uint64_t index = l->obstacles[OBSTACLE_functions].count++;
    if (index < LOADER_EXAMPLES)
        (void)snprintf(l->obstacles[OBSTACLE_functions].examples[index], LOADER_EXAMPLE_BYTES, "%.*s",
                       LOADER_EXAMPLE_BYTES - 1, text);
    return EXIT_OK;
}

int library_batch_add(struct library_batch *b, struct kv_slice code)
{
    struct kv_buf name = {};
    int exit_code = EXIT_OK;
    library_name_of(code, &name);
    if (b->code_bytes + code.size > LIBRARIES_BYTES_MAX) {
        exit_code = refuse(b->loader, kv_buf_slice(&name), TOO_LARGE_TEXT, EXIT_CONDITION);
    } else {
        struct waiting_library w = {.name =
                                        name.size == 0 ? kv_str("") : kv_arena_copy(&b->memory, kv_buf_slice(&name)),
                                    .code = kv_arena_copy(&b->memory, code)};
        kv_buf_append(&b->waiting, &w, sizeof w);
        b->code_bytes += code.size;
        if (name.failed || w.name.data == NULL || w.code.data == NULL || b->waiting.failed)
            exit_code = out_of_memory(b->loader);
    }
    kv_buf_free(&name);
    return exit_code;
}

/* ---- checking ---- */

static bool is_waiting(const struct store *s, struct kv_slice name)
{
    for (const struct waiting_library *w = s->first; w < s->end; w++)
        if (!w->is_settled && kv_slice_eq(w->name, name)) return true;
    return false;
}

/* Refuses the libraries that would replace those of another application. */
static int clashes_refuse(struct store *s)
{
    struct loader *l = s->loader;
    int code = EXIT_OK;
    for (struct waiting_library *w = s->first; w < s->end && code == EXIT_OK; w++) {
        w->effect = library_effect_of(l->databases, &s->present, l->brought, w->name, w->code);
        w->is_settled = w->effect == LIBRARY_CLASH;
        if (w->is_settled) code = refuse(l, w->name, LIBRARY_CLASH_TEXT, EXIT_CONDITION);
    }
    return code;
}

/* Refuses the libraries that do not fit beside those that stay in kvd. */
static int excess_refuse(struct store *s)
{
    struct loader *l = s->loader;
    size_t bytes = 0;
    int code = EXIT_OK;
    for (uint32_t i = 0; i < s->present.count; i++) {
        const struct listed_library *old = &s->present.at[i];
        if (!library_names_has(l->brought, old->name) && !is_waiting(s, old->name)) bytes += old->code.size;
    }
    for (struct waiting_library *w = s->first; w < s->end && code == EXIT_OK; w++) {
        if (w->is_settled) continue;
        w->is_settled = bytes + w->code.size > LIBRARIES_BYTES_MAX;
        if (w->is_settled) code = refuse(l, w->name, TOO_LARGE_TEXT, EXIT_CONDITION);
        else bytes += w->code.size;
    }
    return code;
}

/* ---- storing ---- */

static void accept_one(struct store *s, struct waiting_library *w)
{
    w->is_settled = true;
    s->loader->libraries++;
    if (w->effect == LIBRARY_OWN && s->loader->own != NULL) library_names_add(s->loader->own, w->name);
}

static void accept_all(struct store *s)
{
    for (struct waiting_library *w = s->first; w < s->end; w++)
        if (!w->is_settled) accept_one(s, w);
}

static int failure_report(struct store *s, struct waiting_library *w, const struct kv_result *r)
{
    if (!libraries_is_refusal(r)) return kvctl_fail_at(s->k, "a function library: ", r);
    w->is_settled = true;
    return refuse(s->loader, w->name, r->text, r->err == KV_DENIED ? EXIT_AUTH : EXIT_CONDITION);
}

/* Stores all waiting libraries, or none of them. */
static enum kv_err together_send(struct store *s, struct kv_result *r)
{
    struct kv_buf payload = {};
    *r = (struct kv_result){};
    for (const struct waiting_library *w = s->first; w < s->end; w++)
        if (!w->is_settled) rdb_write_library(&payload, w->code);
    if (payload.size > 0) rdb_write_payload_end(&payload, RDB_REDIS_7_0);
    const struct kv_slice args[] = {kv_str("RESTORE"), kv_buf_slice(&payload), kv_str("REPLACE")};
    if (payload.failed) *r = (struct kv_result){.err = KV_NO_MEMORY, .text = "out of memory"};
    else if (payload.size > 0) (void)libraries_call(s->k, args, 3, r);
    kv_buf_free(&payload);
    if (r->err == KV_OK) accept_all(s);
    return r->err;
}

/* Returns whether kvd's error may be due to the old version of a library that is still waiting. */
static bool may_pass_together(const struct store *s, const char *error)
{
    static const char prefix[] = "ERR Function ";
    if (strstr(error, "all libraries together") != NULL) return true;
    if (strncmp(error, prefix, strlen(prefix)) != 0) return false;
    const char *function = error + strlen(prefix);
    size_t size = strcspn(function, " ");
    for (uint32_t i = 0; i < s->present.count; i++)
        for (struct kv_slice rest = s->present.at[i].functions; rest.size > 0;) {
            struct kv_slice name = library_function_take(&rest);
            if (name.size == size && strncasecmp((const char *)name.data, function, size) == 0)
                return is_waiting(s, s->present.at[i].name);
        }
    return false;
}

/* kvd does not say which library of a batch it refuses. So each is then sent alone, and those that may depend on each
 * other are sent together once more. */
static int batch_send(struct store *s)
{
    struct kv_result r;
    if (together_send(s, &r) == KV_OK) return EXIT_OK;
    int code = libraries_is_refusal(&r) ? EXIT_OK : kvctl_fail_at(s->k, "the function libraries: ", &r);
    for (struct waiting_library *w = s->first; w < s->end && code == EXIT_OK; w++) {
        if (w->is_settled) continue;
        const struct kv_slice args[] = {kv_str("LOAD"), kv_str("REPLACE"), w->code};
        if (libraries_call(s->k, args, 3, &r) == KV_OK) accept_one(s, w);
        else if (!may_pass_together(s, r.text)) code = failure_report(s, w, &r);
    }
    if (code != EXIT_OK || together_send(s, &r) == KV_OK) return code;
    for (struct waiting_library *w = s->first; w < s->end && code == EXIT_OK; w++)
        if (!w->is_settled) code = failure_report(s, w, &r);
    return code;
}

int library_batch_store(struct library_batch *b)
{
    if (b->waiting.size == 0) return EXIT_OK;
    struct store s = {.loader = b->loader, .k = b->loader->databases->k, .first = (void *)b->waiting.data};
    struct kv_result r;
    size_t count = b->waiting.size / sizeof *s.first;
    s.end = s.first + count;
    int code = EXIT_OK;
    if (library_list_read(s.k, &s.present, &r) != KV_OK) code = kvctl_fail_at(s.k, "kvd's function libraries: ", &r);
    if (code == EXIT_OK) code = clashes_refuse(&s);
    if (code == EXIT_OK) code = excess_refuse(&s);
    if (code == EXIT_OK && s.loader->mode == LOADER_CHECK) accept_all(&s);
    else if (code == EXIT_OK) code = batch_send(&s);
    library_list_free(&s.present);
    library_batch_free(b);
    return code;
}

void library_batch_free(struct library_batch *b)
{
    kv_buf_free(&b->waiting);
    kv_arena_free(&b->memory);
    *b = (struct library_batch){.loader = b->loader};
}
