#include "tools/recovery/restore/client.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/wire/eviction.h"
#include "server/backup/restore_plan.h"
#include "server/commands/collection/element_key.h"
#include "tools/recovery/archive/fetch.h"
#include "tools/recovery/archive/loader.h"
#include "tools/recovery/restore/fill.h"
#include "tools/recovery/restore/in_doubt.h"

enum { POLL_MS = 20, POLL_MS_MAX = 500 };
#define TEXT(s) (int)(s).size, (s).size == 0 ? "" : (const char *)(s).data

/* Runs the call, frees it, and copies its reply into the arena. */
static enum kv_err ask(struct archive_link *l, struct archive_call *c, struct kv_arena *arena, struct kv_slice *reply)
{
    enum kv_err err = c->own.failed ? archive_no_memory(l) : archive_call_run(l, c);
    *reply = err == KV_OK && c->reply.size > 0 ? kv_arena_copy(arena, kv_buf_slice(&c->reply)) : kv_str("");
    archive_call_free(c);
    return reply->data == nullptr ? archive_no_memory(l) : err;
}

enum kv_err restore_call(struct archive_link *l, const char *verb, const struct restore_record *asked,
                         struct kv_arena *arena, struct restore_record *out)
{
    struct archive_call c = {.op = KV_OP_KSRESTORE, .args = {kv_str(verb)}, .arg_count = 2};
    struct kv_slice reply;
    restore_record_encode(asked, &c.own);
    c.args[1] = kv_buf_slice(&c.own);
    enum kv_err err = ask(l, &c, arena, &reply);
    return err != KV_OK || restore_record_decode(reply, arena, out) == KV_OK ? err : archive_bad_reply(l);
}

enum kv_err restores_read(struct archive_link *l, struct kv_arena *arena, struct restore_list *out)
{
    struct kv_slice reply;
    enum kv_err err = ask(l, &(struct archive_call){.op = KV_OP_KSRESTORES}, arena, &reply);
    return err != KV_OK || restore_list_decode(reply, arena, out) == KV_OK ? err : archive_bad_reply(l);
}

enum kv_err staging_begin(struct staging *s, struct restore_part *names, uint32_t count, uint32_t undoes)
{
    const struct restore_record asked = {.undoes = undoes, .parts = names, .part_count = count};
    return restore_call(s->link, "BEGIN", &asked, &s->arena, &s->record);
}

/* ---- hidden keyspaces ---- */

/* Gives a range keyspace the boundaries that its model has now, or was defined with. It does without those that could
 * divide a collection. */
static enum kv_err splits_take(struct archive_link *l, struct kv_arena *arena, const struct kv_keyspace *model,
                               struct kv_keyspace *out)
{
    const struct kv_map_info *map = kv_client_map(l->client);
    uint32_t count = model->id != 0 && map != nullptr ? map->partition_count : model->split_count;
    out->splits = kv_arena_alloc(arena, (count + 1) * sizeof *out->splits);
    if (out->splits == nullptr) return archive_no_memory(l);
    out->split_count = 0;
    for (uint32_t i = 0; i < count && out->split_count + 1 < KV_KEYSPACE_PARTITIONS_MAX; i++) {
        struct kv_key key;
        struct element_key anchor;
        bool is_mapped = model->id != 0 && map != nullptr;
        if (is_mapped && map->partitions[i].keyspace != model->id) continue;
        struct kv_slice split = is_mapped ? kv_key_user(KV_KEY_RANGE, map->partitions[i].from) : model->splits[i];
        if (split.size > 0 && split.size <= KV_SHORT_KEY_BYTES_MAX && kv_key_range(model->id, split, &key) == KV_OK &&
            !element_boundary_cuts(model->kind, kv_key_slice(&key), &anchor))
            out->splits[out->split_count++] = split;
    }
    return KV_OK;
}

/* A keyspace that lacks nodes for its replicas gets fewer, as in any restore. */
enum kv_err hidden_definition(struct archive_link *l, struct kv_arena *arena, const struct kv_keyspace *model,
                              struct kv_keyspace *out)
{
    const struct kv_map_info *map = kv_client_map(l->client);
    uint32_t partitions = 0, replicas = 0;
    bool is_default = kv_keyspace_is_default(model);
    *out = *model;
    for (uint32_t i = 0; model->id != 0 && map != nullptr && i < map->partition_count; i++) {
        const struct kv_partition_info *p = &map->partitions[i];
        partitions += p->keyspace == model->id;
        if (p->keyspace == model->id && (replicas == 0 || p->node_count < replicas)) replicas = p->node_count;
    }
    if (model->id != 0 && model->mode == KV_MODE_CP) {
        if (replicas != 0 && (model->replicas == 0 || replicas < model->replicas)) out->replicas = replicas;
        if (is_default && model->value_bytes_max == 0 && map != nullptr && map->keyspace_count > 0)
            out->value_bytes_max = map->keyspaces[0].value_bytes_max;
        *out = restore_definition(out, out->replicas != 0 ? out->replicas : 1);
        out->based_on = model->id;
    }
    out->database = 0;
    out->is_born_held = false;
    if (model->mode == KV_MODE_AP) return KV_OK;
    out->target = model->target; /* The keys that an undo needs get more replicas when nodes join. */
    bool lacks_nodes = map != nullptr && map->node_count == out->replicas && out->replicas < KV_REPLICAS_DEFAULT;
    if (is_default && lacks_nodes) out->target.replicas = KV_REPLICAS_DEFAULT;
    out->is_target_implied = out->target.replicas != 0;
    out->layout = KV_LAYOUT_PINNED;
    if (partitions != 0) out->partitions = partitions;
    if (out->partitions > KV_KEYSPACE_PARTITIONS_MAX) out->partitions = KV_KEYSPACE_PARTITIONS_MAX;
    return model->kind == KV_KEY_RANGE ? splits_take(l, arena, model, out) : KV_OK;
}

/* Finds the highest epoch of the versions in the keyspace of that name, or 0 if there is none. Another restore may be
 * about to replace that keyspace, so this waits for its swap. */
static enum kv_err present_epoch_find(struct staging *s, struct kv_slice name, uint32_t *epoch)
{
    struct kv_keyspace *list = nullptr;
    uint32_t count = 0;
    struct kv_key at, end;
    enum kv_err err = staging_await_turn(s);
    if (err == KV_OK) err = archive_keyspaces_read(s->link, &s->arena, &list, &count);
    const struct kv_keyspace *k = archive_keyspace_named(list, count, name);
    *epoch = 0;
    if (k == nullptr || k->mode != KV_MODE_CP) return err;
    kv_key_start(k->kind, k->id, &at);
    kv_key_end(k->kind, k->id, &end);
    while (err == KV_OK && kv_slice_cmp(kv_key_slice(&at), kv_key_slice(&end)) < 0) {
        struct fetched_partition p;
        err = fetch_partition(s->link, &at, &p);
        if (*epoch < p.version_epoch) *epoch = p.version_epoch;
    }
    return err;
}

/* Marks new storage as incomplete, for an archive, and puts its versions above those that it will replace. */
static enum kv_err loading_begin(struct staging *s, struct kv_slice name, const struct kv_keyspace *hidden)
{
    struct loader loader = {.link = s->link};
    enum kv_err err = present_epoch_find(s, name, &loader.version_epoch);
    if (loader.version_epoch != 0) loader.version_epoch += HOLD_EPOCHS_AHEAD;
    if (err == KV_OK) err = loader_open(&loader);
    if (err == KV_OK) err = loader_mark(&loader, hidden, HOLD_FILLING);
    loader_close(&loader);
    return err;
}

enum kv_err staging_create(struct staging *s, const struct kv_keyspace *model, struct kv_keyspace *out)
{
    char hidden[KV_NAME_BYTES_MAX + 1];
    struct kv_keyspace wanted;
    struct kv_slice reply, name = model->name;
    enum kv_err err = archive_map_refresh(s->link);
    if (err == KV_OK) err = hidden_definition(s->link, &s->arena, model, &wanted);
    if (err != KV_OK) return err;
    wanted.name = hidden_name(s->record.id, ++s->hidden_count, hidden);
    struct archive_call c = {.op = KV_OP_KSCREATE, .args = {wanted.name}, .arg_count = 2};
    kv_keyspace_encode(&wanted, &c.own);
    c.args[1] = kv_buf_slice(&c.own);
    err = ask(s->link, &c, &s->arena, &reply);
    if (err == KV_OK && kv_keyspace_decode(reply, &s->arena, out) != KV_OK) err = archive_bad_reply(s->link);
    return err == KV_OK && out->mode == KV_MODE_CP && out->rule.first_id != 0 ? loading_begin(s, name, out) : err;
}

/* ---- parts ---- */

static enum kv_err budget_set(struct staging *s, const struct staging_order *o)
{
    char text[64];
    struct kv_slice reply;
    if (o->budget == kv_keyspace_budget(o->target) && o->eviction == o->target->eviction) return KV_OK;
    (void)snprintf(text, sizeof text, "%" PRIu64 ",%s", o->budget, kv_eviction_text(o->eviction));
    struct archive_call c = {
        .op = KV_OP_KSSET, .args = {o->target->name, kv_str("BUDGET"), kv_str(text)}, .arg_count = 3};
    return ask(s->link, &c, &s->arena, &reply);
}

static enum kv_err part_fill(struct staging *s, const struct restore_part *p, const struct kv_keyspace *k,
                             enum fill_scope scope)
{
    struct fill_order o = {.target = k, .source = p->source, .scope = scope};
    restore_part_bounds(p, k, &o.from, &o.to);
    return fill_run(s->link, &o);
}

enum kv_err staging_add(struct staging *s, const struct staging_order *o)
{
    const struct kv_keyspace *k = o->target;
    uint32_t partitions, closed = 0;
    enum kv_err err =
        k->mode == KV_MODE_CP && !s->is_of_standby ? fetch_count_closed(s->link, k, &partitions, &closed) : KV_OK;
    if (err == KV_OK && closed > 0) err = in_doubt_resolve(s->link, k);
    if (err != KV_OK) return err;
    if (k->mode == KV_MODE_CP && (o->keeping == RESTORE_REFILLS || !archive_swaps_names(s->link))) {
        s->has_filled = true;
        enum fill_scope scope = o->keeping == RESTORE_REFILLS ? FILL_CLOSED : FILL_EMPTY;
        err = part_fill(s, &(struct restore_part){.source = o->source}, k, scope);
        return err == KV_OK ? budget_set(s, o) : err;
    }
    const struct restore_part p = {.name = kv_arena_copy(&s->arena, k->name),
                                   .target = k->id,
                                   .source = o->source,
                                   .keeping = o->keeping,
                                   .budget = o->budget,
                                   .eviction = o->eviction};
    kv_buf_append(&s->parts, &p, sizeof p);
    return s->parts.failed || p.name.data == nullptr ? archive_no_memory(s->link) : KV_OK;
}

/* ---- the swap ---- */

/* Waits while this restore, or any, swaps. An outage of partition 0 is waited for, since the swap outlasts it. */
static enum kv_err swap_await(struct staging *s, bool is_own)
{
    struct archive_link *l = s->link;
    uint64_t heard_ms = archive_now_ms(l);
    for (uint32_t pause_ms = POLL_MS;; pause_ms += pause_ms < POLL_MS_MAX ? pause_ms / 8 : 0) {
        struct kv_arena arena = {0};
        struct restore_list list = {0};
        enum kv_err err = restores_read(l, &arena, &list);
        const struct restore_record *own = err == KV_OK ? restore_list_find(&list, s->record.id) : nullptr;
        if (own == nullptr) {
            kv_arena_free(&arena);
            if (err == KV_OK) return archive_fail(l, KV_CONDITION, "restore %u was forgotten", s->record.id);
            if (!archive_is_transient(err) || archive_now_ms(l) > heard_ms + ARCHIVE_PATIENCE_MS) return err;
        } else {
            kv_arena_free(&s->record_arena);
            s->record_arena = arena;
            s->record = *own;
            heard_ms = archive_now_ms(l);
            if (own->phase == RESTORE_ENDED && own->is_cancelled)
                return archive_fail(l, KV_CONDITION, "%.*s", TEXT(own->why));
            if (is_own ? !restore_is_swapping(own) : restore_list_swapping(&list) == nullptr) return KV_OK;
            struct restore_record renewed;
            if (!is_own)
                (void)restore_call(l, "RENEW", &(struct restore_record){.id = own->id}, &s->record_arena, &renewed);
        }
        if ((err = archive_pause(l, pause_ms)) != KV_OK) return err;
    }
}

enum kv_err staging_await_turn(struct staging *s)
{
    return swap_await(s, false);
}

enum kv_err staging_await(struct staging *s)
{
    return swap_await(s, true);
}

/* The token is taken last, so it is above that of every hold which the swap meets. */
enum kv_err staging_commit(struct staging *s)
{
    struct restore_record asked = {.id = s->record.id, .parts = (void *)s->parts.data};
    asked.part_count = (uint32_t)(s->parts.size / sizeof *asked.parts);
    for (;;) {
        struct loader loader = {.link = s->link};
        enum kv_err err = s->is_of_standby ? KV_OK : loader_open(&loader);
        asked.token = loader.token;
        if (err == KV_OK) err = restore_call(s->link, "COMMIT", &asked, &s->arena, &s->record);
        if (!archive_is_transient(err)) return err;
        struct kv_arena arena = {0};
        struct restore_record now; /* The COMMIT may have been applied. */
        err = restore_call(s->link, "RENEW", &(struct restore_record){.id = asked.id}, &arena, &now);
        bool is_committed = err == KV_OK && now.phase != RESTORE_LOADING;
        kv_arena_free(&arena);
        if (is_committed) s->record.phase = RESTORE_PREPARING;
        if (err != KV_OK || is_committed || (err = staging_await_turn(s)) != KV_OK) return err;
    }
}

/* A loading restore has taken no step since its first. If the request fails, the lease lapses. */
void staging_close(struct staging *s)
{
    struct restore_record asked = {.id = s->record.id, .step = 1, .why = kv_str("its client has stopped")};
    char why[ARCHIVE_WHY_BYTES];
    memcpy(why, s->link->why, sizeof why);
    if (asked.id != 0 && s->record.phase == RESTORE_LOADING && s->link->client != nullptr)
        (void)restore_call(s->link, "CANCEL", &asked, &s->arena, &s->record);
    memcpy(s->link->why, why, sizeof why);
    kv_arena_free(&s->arena);
    kv_arena_free(&s->record_arena);
    kv_buf_free(&s->parts);
    *s = (struct staging){.link = s->link};
}

enum kv_err restores_settle(struct archive_link *l)
{
    uint64_t until_ms = archive_now_ms(l) + ARCHIVE_PATIENCE_MS;
    for (bool is_settled = false; !is_settled;) {
        struct kv_arena arena = {0};
        struct restore_list list = {0};
        enum kv_err err = restores_read(l, &arena, &list);
        is_settled = true;
        for (uint32_t i = 0; err == KV_OK && i < list.count; i++) {
            const struct restore_record *r = &list.records[i];
            struct restore_record asked = {.id = r->id, .why = kv_str("the standby was promoted")}, now;
            is_settled &= r->phase == RESTORE_ENDED || r->token != 0;
            if (r->phase == RESTORE_LOADING) (void)restore_call(l, "CANCEL", &asked, &arena, &now);
        }
        kv_arena_free(&arena);
        if (err == KV_OK && !is_settled)
            err = archive_now_ms(l) < until_ms ? archive_pause(l, POLL_MS)
                                               : archive_fail(l, KV_TIMEOUT, "a restore does not end");
        if (err != KV_OK) return err;
    }
    return KV_OK;
}

/* ---- undo ---- */

static enum kv_err target_find(struct staging *s, struct kv_slice name, struct kv_keyspace *out)
{
    struct kv_slice reply;
    enum kv_err err =
        ask(s->link, &(struct archive_call){.op = KV_OP_KSSHOW, .args = {name}, .arg_count = 1}, &s->arena, &reply);
    if (err == KV_NO_KEYSPACE)
        return archive_fail(s->link, KV_CONDITION, "keyspace %.*s was dropped; next: create it again", TEXT(name));
    if (err != KV_OK) return err;
    if (kv_keyspace_decode(reply, &s->arena, out) != KV_OK) return archive_bad_reply(s->link);
    if (!out->is_protected) return KV_OK;
    return archive_fail(s->link, KV_CONDITION,
                        "keyspace %.*s is protected; next: kvctl keyspace alter %.*s --unprotect", TEXT(name),
                        TEXT(name));
}

/* Adds the part that undoes the parts from `first` to `end`, which have one name. Only 0.5.0 made several. */
static enum kv_err undo_add(struct staging *s, const struct restore_part *first, const struct restore_part *end)
{
    struct kv_keyspace target = {}, empty = {};
    struct staging_order o = {&target, 0, RESTORE_KEEPS, first->budget, first->eviction};
    struct restore_record renewed;
    bool is_undoable = false;
    for (const struct restore_part *p = first; p < end; p++) {
        is_undoable |= p->keeping <= RESTORE_FINDS_NONE;
        if (p->saved != 0) o.source = p->saved;
    }
    if (!is_undoable) return KV_OK;
    enum kv_err err = restore_call(s->link, "RENEW", &(struct restore_record){.id = s->record.id}, &s->arena, &renewed);
    if (err == KV_OK) err = target_find(s, first->name, &target);
    if (err == KV_OK && target.mode == KV_MODE_CP && !archive_swaps_names(s->link))
        return archive_fail(s->link, KV_CONDITION,
                            "nothing is undone before the upgrade is finalized; next: kvctl upgrade finalize");
    if (err == KV_OK && o.source == 0 && (err = staging_create(s, &target, &empty)) == KV_OK) o.source = empty.id;
    return err == KV_OK ? staging_add(s, &o) : err;
}

enum kv_err staging_undo(struct staging *s, const struct restore_record *undone)
{
    const struct restore_part *first = undone->parts, *end = first + undone->part_count;
    enum kv_err err = archive_map_refresh(s->link);
    if (err == KV_OK) err = staging_begin(s, undone->parts, undone->part_count, undone->id);
    if (err == KV_OK) err = staging_await_turn(s);
    for (const struct restore_part *next = first; err == KV_OK && first < end; first = next) {
        while (next < end && kv_slice_eq(next->name, first->name)) next++;
        err = undo_add(s, first, next);
    }
    if (err == KV_OK && s->parts.size == 0 && !archive_swaps_names(s->link))
        err = archive_fail(s->link, KV_CONDITION, "restore %u has kept none of the keys that it replaced", undone->id);
    return err == KV_OK ? staging_commit(s) : err;
}

enum kv_err staging_turn_back(struct staging *s)
{
    struct restore_record r = s->record, next = {.id = r.id};
    struct kv_keyspace *list = nullptr;
    uint32_t count = 0;
    assert(r.is_cancelled && restore_has_cleared(&r));
    enum kv_err err = archive_keyspaces_read(s->link, &s->arena, &list, &count);
    for (const struct restore_part *p = r.parts; p < r.parts + r.part_count; p++)
        for (const struct kv_keyspace *k = list; err == KV_OK && k < list + count; k++)
            if (k->id == p->target && k->mode == KV_MODE_CP && p->keeping != RESTORE_REFILLS)
                err = part_fill(s, p, k, FILL_ALL);
    while (err == KV_OK && restore_has_cleared(&r)) {
        next.step = r.step;
        next.phase = r.phase + 1;
        err = restore_call(s->link, "STEP", &next, &s->arena, &r);
    }
    return err;
}
