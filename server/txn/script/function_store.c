#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/txn/script/script_impl.h"

/* A node's copy of the catalog's libraries. FCALL refreshes it first if it lacks the function, if another node has
 * announced a change, or once a second in case an announcement was missed. If the catalog does not answer, a copy that
 * is not known to be stale goes on serving. */

static bool is_stale(const struct function_store *f)
{
    return !f->is_loaded || f->notice_count != f->heeded_count;
}

void function_store_notice(struct scripts *s, uint64_t version)
{
    if (version != s->functions.version) s->functions.notice_count++;
}

enum kv_err function_store_adopt(struct scripts *s, uint64_t version, struct kv_slice encoded)
{
    struct function_store *f = &s->functions;
    struct libraries next;
    enum kv_err err = libraries_decode(encoded, &next);
    if (err != KV_OK) return err;
    libraries_free(&f->libraries);
    f->libraries = next;
    f->version = version;
    f->is_loaded = true;
    return KV_OK;
}

/* A lower version counts unless the copy has changed meanwhile: the catalog may have been rebuilt. */
static enum kv_err take_reply(struct script_errand *e, struct kv_slice rest)
{
    struct function_store *f = &e->scripts->functions;
    struct resp_value version, encoded;
    if (resp_next(&rest, 0, &version) != KV_OK || resp_next(&rest, SIZE_MAX, &encoded) != KV_OK) return KV_MALFORMED;
    bool is_overtaken = f->version != e->fetch.version && (uint64_t)version.number <= f->version;
    if (!encoded.is_null && !is_overtaken) {
        enum kv_err err = function_store_adopt(e->scripts, (uint64_t)version.number, encoded.text);
        if (err != KV_OK) return err == KV_NO_MEMORY ? KV_BUSY : err;
    }
    f->is_loaded = true; /* the empty set has version 0 */
    if (e->fetch.notice_count > f->heeded_count) f->heeded_count = e->fetch.notice_count;
    return KV_OK;
}

static void fetched(struct script_errand *e, const struct kv_reply *answer)
{
    struct function_store *f = &e->scripts->functions;
    struct kv_reply reply = *answer;
    enum kv_err err = reply.err == KV_OK ? take_reply(e, reply.value) : reply.err;
    if (err != reply.err) reply = (struct kv_reply){.err = err};
    f->has_failed = err != KV_OK;
    f->check_ns = worker_event_now_ns(e->scripts->w) + KV_MS(f->has_failed ? SCRIPT_REST_MS : SCRIPT_CHECK_MS);
    e->fetch.then(e, &reply);
}

void function_store_fetch(struct script_errand *e, script_answered *then, bool is_optional)
{
    struct function_store *f = &e->scripts->functions;
    char digits[21];
    struct kv_slice known = kv_slice(digits, kv_format_i64((int64_t)f->version, digits));
    f->check_ns = worker_event_now_ns(e->scripts->w) + KV_MS(SCRIPT_CHECK_MS);
    e->fetch = (struct script_fetch){then, f->version, f->notice_count};
    e->answered = fetched;
    script_store_ask(e, &(struct kv_txn_command){KV_OP_FUNCTIONFETCH, &known, 1}, is_optional);
}

bool function_store_lacks(const struct scripts *s, struct kv_slice name)
{
    return is_stale(&s->functions) || libraries_find_function(&s->functions.libraries, name) == NULL;
}

const struct library_function *function_store_find(const struct scripts *s, struct kv_slice name, struct kv_buf *out)
{
    const struct function_store *f = &s->functions;
    const struct library_function *found = libraries_find_function(&f->libraries, name);
    if (!f->is_loaded || (f->has_failed && (found == NULL || is_stale(f))))
        resp_put_error(out, "TRYAGAIN this node cannot get the function from partition 0 (applied: no)");
    else if (found == NULL) resp_put_error(out, "ERR Function not found");
    else return found;
    return NULL;
}
