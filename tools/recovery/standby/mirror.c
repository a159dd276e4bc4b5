#include "tools/recovery/standby/mirror.h"

#include "client/wire/database.h"
#include "tools/recovery/restore/client.h"
#include "tools/recovery/standby/stage.h"

struct list {
    struct kv_keyspace *at;
    uint32_t count;
};

struct catalogs {
    struct kv_arena arena;
    struct list sources, present;
};

/* Of the hidden keyspaces, only those count that mirror the source's. */
static enum kv_err present_read(struct standby *s, struct catalogs *c)
{
    struct list *list = &c->present;
    enum kv_err err = archive_keyspaces_read_all(s->replay.link, &c->arena, &list->at, &list->count);
    for (uint32_t i = list->count; err == KV_OK && i-- > 0;)
        if (keyspace_is_hidden(&list->at[i]) && hidden_name_restore(list->at[i].name) != RESTORE_OF_STANDBY)
            list->at[i] = list->at[--list->count];
    return err;
}

/* The AP keyspaces come from backups. A standby below feature level 7 follows a restore by loading a base. */
static enum kv_err catalogs_read(struct standby *s, struct catalogs *c)
{
    struct list *list = &c->sources;
    enum kv_err err = replay_keyspaces_all(&s->replay, &c->arena, &list->at, &list->count);
    for (uint32_t i = list->count; err == KV_OK && i-- > 0;) {
        if (!keyspace_is_hidden(&list->at[i])) continue;
        if (!archive_swaps_names(s->replay.link)) err = archive_map_refresh(s->replay.link);
        if (list->at[i].mode == KV_MODE_AP || !archive_swaps_names(s->replay.link))
            list->at[i] = list->at[--list->count];
    }
    return err == KV_OK ? present_read(s, c) : err;
}

static const struct kv_keyspace *by_id(struct list list, uint32_t id)
{
    for (uint32_t i = 0; i < list.count; i++)
        if (list.at[i].id == id) return &list.at[i];
    return nullptr;
}

static const struct kv_keyspace *by_name(struct list list, struct kv_slice name)
{
    return archive_keyspace_named(list.at, list.count, name);
}

static bool has_pair(const struct role *role, uint32_t source)
{
    for (uint32_t i = 0; i < role->pair_count; i++)
        if (role->pairs[i].source == source) return true;
    return false;
}

static bool is_paired(const struct role *role, const struct kv_keyspace *present)
{
    for (uint32_t i = 0; present != nullptr && i < role->pair_count; i++)
        if (role->pairs[i].id == present->id) return true;
    return false;
}

/* The rights on a keyspace end with it, and the source may still have them. */
static enum kv_err drop(struct standby *s, const struct kv_keyspace *present)
{
    s->needs_users = true;
    return s->ops->drop(s, present);
}

enum fate : uint8_t { FATE_STAYS, FATE_UNPAIRED, FATE_DROPPED, FATE_NEEDS_BASE };

/* A pair joins storage, whatever it is called. Where the source has given a name to other storage, the old one goes on
 * serving here until mirror_names() replaces it. A base is loaded by name. */
static enum fate fate_of(const struct standby *s, const struct catalogs *c, const struct role_pair *pair)
{
    const struct kv_keyspace *source = by_id(c->sources, pair->source), *present = by_id(c->present, pair->id);
    const struct kv_keyspace *namesake = present != nullptr ? by_name(c->sources, present->name) : nullptr;
    if (namesake != nullptr && namesake->mode != KV_MODE_CP) namesake = nullptr;
    if (s->row.role.position == 0) {
        if (namesake == nullptr || !loader_fits(namesake, present)) return FATE_DROPPED;
        return namesake == source ? FATE_STAYS : FATE_UNPAIRED;
    }
    if (source != nullptr && (present == nullptr || !loader_fits(source, present))) return FATE_NEEDS_BASE;
    if (namesake == nullptr) return source != nullptr && keyspace_is_hidden(present) ? FATE_STAYS : FATE_DROPPED;
    if (namesake == source || archive_swaps_names(s->replay.link)) return FATE_STAYS;
    return namesake->rule.first_id != 0 ? FATE_NEEDS_BASE : FATE_DROPPED;
}

/* Drops what the source has dropped. A keyspace that was dropped here, or whose source has gained labels, is made anew,
 * and that takes a base. So does storage of which the standby has missed the first changes. */
static enum kv_err pairs_prune(struct standby *s, const struct catalogs *c, bool *needs_base, bool *has_changed)
{
    struct role *role = &s->row.role;
    enum kv_err err = KV_OK;
    for (uint32_t i = role->pair_count; err == KV_OK && i-- > 0;) {
        const struct kv_keyspace *present = by_id(c->present, role->pairs[i].id);
        enum fate fate = fate_of(s, c, &role->pairs[i]);
        *needs_base |= fate == FATE_NEEDS_BASE;
        if (fate == FATE_STAYS || fate == FATE_NEEDS_BASE) continue;
        if (loader_target(&s->replay.loader, role->pairs[i].source) != nullptr)
            loader_remove_target(&s->replay.loader, role->pairs[i].source);
        if (present != nullptr && fate == FATE_DROPPED) err = drop(s, present);
        role->pairs[i] = role->pairs[--role->pair_count];
        *has_changed = true;
    }
    for (const struct kv_keyspace *k = c->sources.at; role->position != 0 && k < c->sources.at + c->sources.count; k++)
        *needs_base |= k->mode == KV_MODE_CP && k->id < role->keyspace_next && !has_pair(role, k->id);
    return err;
}

enum standing : uint8_t {
    STANDING_CURRENT,
    STANDING_OUTDATED, /* The AP keyspace has earlier keys of its source, which serve until a backup replaces them. */
    STANDING_LEFT_OVER,
};

/* A new standby keeps only the keyspaces into which the source's can be replayed, and the AP keyspaces that it has
 * handed over in a switchover. AP keyspaces have no pairs, so the copy of the catalog tells which of them the source
 * has dropped or restored since. */
static enum standing standing_of(struct standby *s, const struct catalogs *c, const struct kv_keyspace *present)
{
    const struct role *role = &s->row.role;
    const struct kv_keyspace *source = by_name(c->sources, present->name);
    if (kv_keyspace_is_default(present)) return STANDING_CURRENT;
    if (keyspace_is_hidden(present)) return is_paired(role, present) ? STANDING_CURRENT : STANDING_LEFT_OVER;
    if (role->state == ROLE_DEMOTED) return STANDING_CURRENT;
    if (present->mode != KV_MODE_AP) {
        bool fits = source != nullptr && source->mode == KV_MODE_CP && loader_fits(source, present);
        return fits || !role->is_replacing ? STANDING_CURRENT : STANDING_LEFT_OVER;
    }
    bool is_alike = source != nullptr && source->mode == KV_MODE_AP && source->conflict == present->conflict;
    if (role->is_replacing) return is_alike && role->ap_ms != 0 ? STANDING_OUTDATED : STANDING_LEFT_OVER;
    uint32_t copied = stage_copied_keyspace(s, present->name);
    if (source == nullptr && copied == 0) return STANDING_CURRENT;
    if (!is_alike) return STANDING_LEFT_OVER;
    if (copied == 0 || copied == source->id) return STANDING_CURRENT;
    return replay_continues(&s->replay, copied, source) ? STANDING_OUTDATED : STANDING_LEFT_OVER;
}

static enum kv_err leftovers_drop(struct standby *s, const struct catalogs *c, bool *has_changed)
{
    enum kv_err err = KV_OK;
    bool needs_ap_backup = false;
    for (const struct kv_keyspace *k = c->present.at; err == KV_OK && k < c->present.at + c->present.count; k++) {
        enum standing standing = standing_of(s, c, k);
        needs_ap_backup |= k->mode == KV_MODE_AP && standing != STANDING_CURRENT;
        if (standing != STANDING_LEFT_OVER) continue;
        err = drop(s, k);
        *has_changed = true;
    }
    if (needs_ap_backup) s->row.role.ap_ms = 0;
    return err;
}

/* All give their old numbers up first, since they may have swapped them. */
static enum kv_err renumber(struct standby *s, const struct catalogs *c)
{
    enum kv_err err = KV_OK;
    for (uint32_t n = 0; err == KV_OK && n < 2 * c->sources.count; n++) {
        const struct kv_keyspace *source = &c->sources.at[n % c->sources.count];
        const struct kv_keyspace *present = by_name(c->present, source->name);
        if (present == nullptr) continue;
        uint32_t wanted = kv_database_of(source, c->sources.at, c->sources.count);
        if (wanted != kv_database_of(present, c->present.at, c->present.count))
            err = s->ops->renumber(s, present, n < c->sources.count ? KV_DATABASE_NONE : wanted);
    }
    return err;
}

static enum kv_err configure(struct standby *s, const struct catalogs *c)
{
    enum kv_err err = KV_OK;
    for (const struct kv_keyspace *k = c->sources.at; err == KV_OK && k < c->sources.at + c->sources.count; k++) {
        const struct kv_keyspace *present = by_name(c->present, k->name);
        if (present != nullptr) err = s->ops->configure(s, k, present);
    }
    return err;
}

/* Whether a source without a pair needs storage beside `namesake`, which may be NULL. A limit of values cannot be
 * lowered, so storage whose limit was raised in a drill is replaced. */
static bool needs_hidden(struct standby *s, const struct kv_keyspace *source, const struct kv_keyspace *namesake)
{
    const struct role *role = &s->row.role;
    if (keyspace_is_hidden(source) || is_paired(role, namesake) || role->state == ROLE_DEMOTED) return true;
    return namesake != nullptr && namesake->value_bytes_max > source->value_bytes_max &&
           loader_fits(source, namesake) && archive_swaps_names(s->replay.link);
}

/* The storage is placed like the keyspace that it will replace, since the source's zones may be another site's. */
static enum kv_err hidden_create(struct standby *s, struct catalogs *c, const struct kv_keyspace *source,
                                 const struct kv_keyspace *namesake)
{
    char name[KV_NAME_BYTES_MAX + 1];
    struct kv_keyspace wanted = *source;
    enum kv_err err = archive_map_refresh(s->replay.link);
    if (err == KV_OK && namesake != nullptr && loader_fits(source, namesake))
        err = hidden_definition(s->replay.link, &c->arena, namesake, &wanted);
    wanted.name = hidden_name(RESTORE_OF_STANDBY, source->id, name);
    wanted.value_bytes_max = source->value_bytes_max;
    return err == KV_OK ? s->ops->create(s, &wanted) : err;
}

static enum kv_err missing_create(struct standby *s, struct catalogs *c, bool *has_created)
{
    struct role *role = &s->row.role;
    enum kv_err err = KV_OK;
    for (const struct kv_keyspace *k = c->sources.at; err == KV_OK && k < c->sources.at + c->sources.count; k++) {
        const struct kv_keyspace *namesake = by_name(c->present, k->name);
        bool hides = k->mode == KV_MODE_CP && !has_pair(role, k->id) && needs_hidden(s, k, namesake);
        if (!hides && (namesake != nullptr || keyspace_is_hidden(k) || role->state == ROLE_DEMOTED)) continue;
        if (k->mode == KV_MODE_AP) role->ap_ms = 0;
        err = hides ? hidden_create(s, c, k, namesake) : s->ops->create(s, k);
        *has_created = true;
    }
    return err == KV_OK && *has_created ? present_read(s, c) : err;
}

static enum kv_err pairs_add(struct standby *s, const struct catalogs *c, bool *has_changed)
{
    struct role *role = &s->row.role;
    for (const struct kv_keyspace *k = c->sources.at; k < c->sources.at + c->sources.count; k++) {
        if (k->mode != KV_MODE_CP || has_pair(role, k->id)) continue;
        char name[KV_NAME_BYTES_MAX + 1];
        const struct kv_keyspace *made = by_name(c->present, hidden_name(RESTORE_OF_STANDBY, k->id, name));
        if (made == nullptr) made = by_name(c->present, k->name);
        if (made == nullptr || !loader_fits(k, made) || role->pair_count == ARCHIVE_KEYSPACES_MAX)
            return archive_fail(s->replay.link, KV_CONDITION,
                                "keyspace %.*s exists with another kind of partitioning, or other labels; next: drop "
                                "it with --force",
                                (int)k->name.size, (const char *)k->name.data);
        role->pairs[role->pair_count++] = (struct role_pair){.source = k->id, .id = made->id};
        *has_changed = true;
    }
    return KV_OK;
}

/* Adds a target that takes only this cluster's keys. */
static enum kv_err own_target_add(struct loader *l, const struct role_pair *pair, const struct kv_keyspace *present)
{
    struct kv_keyspace source = *present;
    source.id = pair->source;
    return loader_add_target(l, &source, present);
}

static enum kv_err targets_add(struct standby *s, const struct catalogs *c)
{
    struct loader *l = &s->replay.loader;
    const struct role *role = &s->row.role;
    enum kv_err err = KV_OK;
    for (const struct role_pair *p = role->pairs; err == KV_OK && p < role->pairs + role->pair_count; p++) {
        const struct kv_keyspace *present = by_id(c->present, p->id);
        if (loader_target(l, p->source) != nullptr) continue;
        if (present == nullptr) err = archive_fail(l->link, KV_BUSY, "a keyspace of the standby has just been dropped");
        else if (by_id(c->sources, p->source) == nullptr) err = own_target_add(l, p, present);
        else err = loader_add_target(l, by_id(c->sources, p->source), present);
    }
    return err;
}

/* Keyspaces are changed without a fence, so the role is written first. That stops a process that has lost it. A
 * demoted cluster may still be promoted as it is, so it only gets hidden storage. */
enum kv_err mirror_keyspaces(struct standby *s, bool *needs_base)
{
    struct archive_link *l = s->replay.link;
    struct catalogs c = {};
    bool has_changed = false, has_created = false, is_demoted = s->row.role.state == ROLE_DEMOTED;
    enum kv_err err = catalogs_read(s, &c);
    if (err == KV_OK) err = role_write(l, &s->row, kv_str(""));
    if (err == KV_OK) err = pairs_prune(s, &c, needs_base, &has_changed);
    if (err != KV_OK || *needs_base) goto free;
    if (has_changed) err = present_read(s, &c);
    if (err == KV_OK) err = leftovers_drop(s, &c, &has_changed);
    if (err == KV_OK && has_changed) err = present_read(s, &c);
    if (err == KV_OK && !is_demoted) err = renumber(s, &c);
    if (err == KV_OK) err = missing_create(s, &c, &has_created);
    if (err == KV_OK && !is_demoted && has_created) err = renumber(s, &c);
    if (err == KV_OK) err = pairs_add(s, &c, &has_changed);
    if (err == KV_OK && !is_demoted) s->row.role.is_replacing = false;
    if (err == KV_OK && has_changed) err = role_write(l, &s->row, kv_str(""));
    if (err == KV_OK && !is_demoted) err = configure(s, &c);
    if (err == KV_OK) err = targets_add(s, &c);
free:
    kv_arena_free(&c.arena);
    return err;
}

/* Returns the keyspace here whose name belongs to the pair's storage by now, provided that its rows are whole. */
static const struct kv_keyspace *replaced_by(const struct catalogs *c, const struct role_pair *p)
{
    const struct kv_keyspace *source = by_id(c->sources, p->source);
    if (source == nullptr || !keyspace_is_hidden(by_id(c->present, p->id))) return nullptr;
    return p->is_hidden || p->is_staged ? nullptr : by_name(c->present, source->name);
}

static enum kv_err hidden_drop(struct standby *s, bool keeps_paired)
{
    struct catalogs c = {};
    enum kv_err err = present_read(s, &c);
    for (const struct kv_keyspace *k = c.present.at; err == KV_OK && k < c.present.at + c.present.count; k++)
        if (keyspace_is_hidden(k) && !(keeps_paired && is_paired(&s->row.role, k))) err = s->ops->drop(s, k);
    kv_arena_free(&c.arena);
    return err;
}

static enum kv_err names_exchange(struct standby *s, const struct catalogs *c)
{
    const struct role *role = &s->row.role;
    struct staging staging = {.link = s->replay.link, .is_of_standby = true};
    struct restore_record forgotten;
    enum kv_err err = KV_OK;
    for (const struct role_pair *p = role->pairs; err == KV_OK && p < role->pairs + role->pair_count; p++) {
        const struct kv_keyspace *old = replaced_by(c, p);
        if (old != nullptr)
            err = staging_add(
                &staging, &(struct staging_order){old, p->id, RESTORE_KEEPS, kv_keyspace_budget(old), old->eviction});
    }
    if (err == KV_OK && staging.parts.size > 0) {
        err = staging_begin(&staging, (void *)staging.parts.data,
                            (uint32_t)(staging.parts.size / sizeof(struct restore_part)), 0);
        if (err == KV_OK) err = role_write(staging.link, &s->row, kv_str(""));
        if (err == KV_OK) err = staging_commit(&staging);
        if (err == KV_OK)
            err = restore_call(staging.link, "FORGET", &(struct restore_record){.id = staging.record.id},
                               &staging.arena, &forgotten);
        if (err == KV_OK) err = hidden_drop(s, true);
    }
    staging_close(&staging);
    return err;
}

/* A cluster that was demoted until this moment has had none of its named keyspaces changed yet. */
enum kv_err mirror_names(struct standby *s)
{
    struct catalogs c = {};
    enum kv_err err = s->row.role.is_replacing ? mirror_keyspaces(s, &(bool){false}) : KV_OK;
    if (err == KV_OK) err = catalogs_read(s, &c);
    if (err == KV_OK) err = names_exchange(s, &c);
    kv_arena_free(&c.arena);
    return err;
}

enum kv_err mirror_drop_hidden(struct standby *s)
{
    return hidden_drop(s, false);
}

bool mirror_is_named(struct standby *s, const struct role_pair *pair)
{
    struct catalogs c = {};
    bool is_named = replay_keyspaces(&s->replay, &c.arena, &c.sources.at, &c.sources.count) != KV_OK ||
                    by_id(c.sources, pair->source) != nullptr;
    kv_arena_free(&c.arena);
    return is_named;
}

enum kv_err mirror_settings(struct standby *s)
{
    struct catalogs c = {};
    enum kv_err err = catalogs_read(s, &c);
    if (err == KV_OK) err = renumber(s, &c);
    if (err == KV_OK) err = configure(s, &c);
    kv_arena_free(&c.arena);
    return err;
}

void mirror_remove_targets(struct standby *s)
{
    struct loader *l = &s->replay.loader;
    while (l->target_count > 0) loader_remove_target(l, l->targets[0].source);
}

enum kv_err mirror_own_targets(struct standby *s)
{
    const struct role *role = &s->row.role;
    struct catalogs c = {};
    mirror_remove_targets(s);
    enum kv_err err = present_read(s, &c);
    for (const struct role_pair *p = role->pairs; err == KV_OK && p < role->pairs + role->pair_count; p++) {
        const struct kv_keyspace *present = by_id(c.present, p->id);
        if (present != nullptr) err = own_target_add(&s->replay.loader, p, present);
    }
    kv_arena_free(&c.arena);
    return err;
}
