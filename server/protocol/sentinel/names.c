#include "server/protocol/sentinel/names.h"

#include <stdio.h>

#include "server/protocol/sentinel/sentinel_impl.h"
#include "server/request/request.h"

enum { EDIT_PAUSE_MS = 500 }; /* bounds the writes that clients can cause by inventing names */

static bool list_has(const struct name_list *list, struct kv_slice name)
{
    for (uint32_t i = 0; i < list->count; i++)
        if (kv_slice_eq(list->at[i], name)) return true;
    return false;
}

static void list_add(struct name_list *list, struct kv_slice name)
{
    if (list->count < sizeof list->at / sizeof list->at[0] && !list_has(list, name)) list->at[list->count++] = name;
}

static void list_add_rows(struct name_list *list, const struct worker *w, const char *prefix)
{
    const char *name;
    for (uint32_t cursor = 0; (name = access_table_next_name(access_table_of(w), prefix, &cursor)) != nullptr;)
        list_add(list, kv_str(name));
}

/* Lists the names that the operator has set. Returns false if there are none. */
static bool list_set_names(const struct worker *w, struct name_list *out)
{
    out->count = 0;
    list_add_rows(out, w, ACCESS_MASTER);
    if (out->count > 0) return true;
    const char *at = w->config->resp_sentinel_names;
    for (at += strspn(at, ", "); *at != '\0'; at += strspn(at, ", ")) {
        size_t size = strcspn(at, ", ");
        list_add(out, kv_slice(at, size));
        at += size;
    }
    return out->count > 0;
}

void names_listed(const struct worker *w, struct name_list *out)
{
    if (!list_set_names(w, out)) list_add(out, kv_str(ACCESS_MASTER_DEFAULT));
}

void names_announced(const struct worker *w, struct name_list *out)
{
    const struct sentinel_names *names = &w->sentinel->names;
    if (list_set_names(w, out)) return;
    list_add(out, kv_str(ACCESS_MASTER_DEFAULT));
    for (uint32_t i = 0; i < SENTINEL_NAMES_MAX; i++)
        if (names->answered[i].asked_ns != 0) list_add(out, sentinel_name(&names->answered[i].name));
    list_add_rows(out, w, ACCESS_MASTER_ASKED);
}

void names_refused(const struct worker *w, struct name_list *out)
{
    struct name_list set;
    out->count = 0;
    if (!list_set_names(w, &set)) return;
    for (uint32_t i = 0; i < SENTINEL_REFUSED_MAX; i++) {
        const struct asked_name *refused = &w->sentinel->names.refused[i];
        struct kv_slice name = sentinel_name(&refused->name);
        if (sentinel_is_recent(w, refused->asked_ns) && !list_has(&set, name)) list_add(out, name);
    }
}

/* Returns the slot that has the name now: its own, or else that of the oldest. */
static struct asked_name *remember(const struct worker *w, struct asked_name *slots, uint32_t count,
                                   struct kv_slice name)
{
    struct asked_name *slot = slots;
    if (name.size > SENTINEL_NAME_BYTES_MAX) name.size = SENTINEL_NAME_BYTES_MAX;
    for (uint32_t i = 0; i < count; i++) {
        bool is_own = kv_slice_eq(sentinel_name(&slots[i].name), name);
        if (is_own || slots[i].asked_ns < slot->asked_ns) slot = &slots[i];
        if (is_own) break;
    }
    *slot = (struct asked_name){.name.size = (uint32_t)name.size, .asked_ns = env_now_ns(w->env) | 1};
    if (name.size > 0) memcpy(slot->name.bytes, name.data, name.size);
    return slot;
}

/* An event is a line of words, so only a word can be a name in it. */
static bool is_word(struct kv_slice name)
{
    for (size_t i = 0; i < name.size; i++)
        if (name.data[i] <= ' ' || name.data[i] == 0x7F) return false;
    return name.size > 0 && name.size <= SENTINEL_NAME_BYTES_MAX;
}

bool names_admit(struct worker *w, struct kv_slice name)
{
    struct sentinel_names *names = &w->sentinel->names;
    struct name_list set;
    if (list_set_names(w, &set)) {
        if (list_has(&set, name)) return true;
        (void)remember(w, names->refused, SENTINEL_REFUSED_MAX, name);
        return false;
    }
    if (!is_word(name) || kv_slice_eq(name, kv_str(ACCESS_MASTER_DEFAULT))) return true;
    remember(w, names->answered, SENTINEL_NAMES_MAX, name)->needs_row = access_is_master_name(name);
    names->has_unstored = true;
    return true;
}

/* ---- telling the other nodes ---- */

static void edited(struct request *r, const struct kv_reply *)
{
    r->w->sentinel->names.is_editing = false; /* the next tick sees from the table whether it has worked */
}

static void edit_row(struct worker *w, struct kv_slice name, const char *value)
{
    char setting[ACCESS_MASTER_SETTING_BYTES];
    struct request *r = request_make(w);
    if (r == nullptr) return;
    (void)snprintf(setting, sizeof setting, ACCESS_MASTER_ASKED "%.*s", (int)name.size, (const char *)name.data);
    struct kv_slice args[] = {kv_str("setting"), kv_str(setting), kv_str(value)};
    r->done = edited;
    r->owner = &w->sentinel->names;
    r->internal = true;
    r->body = (struct kv_request){.op = KV_OP_ACCESSEDIT, .args = args, .arg_count = 3, .keyspace = KV_KEYSPACE_SYSTEM};
    w->sentinel->names.is_editing = true;
    request_start(r);
}

void names_tick(struct worker *w, uint64_t now_ns)
{
    struct sentinel_names *names = &w->sentinel->names;
    if (!names->has_unstored || names->is_editing || now_ns < names->edit_ns || w->stopping) return;
    struct name_list stored = {};
    const struct asked_name *latest = nullptr;
    list_add_rows(&stored, w, ACCESS_MASTER_ASKED);
    for (struct asked_name *asked = names->answered; asked < names->answered + SENTINEL_NAMES_MAX; asked++) {
        asked->needs_row = asked->needs_row && !list_has(&stored, sentinel_name(&asked->name));
        if (asked->needs_row && (latest == nullptr || asked->asked_ns > latest->asked_ns)) latest = asked;
    }
    names->has_unstored = latest != nullptr;
    if (latest == nullptr) return;
    names->edit_ns = now_ns + KV_MS(EDIT_PAUSE_MS);
    /* A name that makes room comes back when a client asks for it again. */
    if (stored.count >= SENTINEL_NAMES_MAX) edit_row(w, stored.at[worker_random(w) % stored.count], ACCESS_UNSET);
    else edit_row(w, sentinel_name(&latest->name), "yes");
}
