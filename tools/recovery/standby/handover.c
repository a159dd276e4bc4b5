#include "tools/recovery/standby/handover.h"

#include <stdio.h>

#include "client/base/mutant.h"
#include "tools/recovery/archive/archiver.h"
#include "tools/recovery/archive/fetch.h"
#include "tools/recovery/archive/loader.h"

enum { POLL_MS = 50, ROLE_CHANGE_MS = 10000 };
enum { ANSWER_PENDING, ANSWER_REFUSED }; /* A higher answer is the offered chunk. */

/* ---- objects ---- */

struct name {
    char text[ARCHIVE_NAME_BYTES];
};

static struct name name_of(const char *folder, uint32_t timeline, const char *suffix)
{
    struct name name;
    (void)snprintf(name.text, sizeof name.text, "%s/%u%s", folder, timeline, suffix);
    return name;
}

enum kv_err timeline_cause_write(struct archive_link *l, uint32_t timeline, enum timeline_cause cause)
{
    return archive_numbers_write(l, name_of("timelines", timeline, "").text, &(uint64_t){cause}, 1, true);
}

/* An object that is missing or damaged reads as zeros. */
static enum kv_err numbers_read(struct archive_link *l, struct name name, uint64_t *numbers, uint32_t count)
{
    enum kv_err err = archive_numbers_read(l, name.text, numbers, count);
    if (err != KV_NOT_FOUND && err != KV_CORRUPT) return err;
    memset(numbers, 0, count * sizeof *numbers);
    return KV_OK;
}

enum kv_err timeline_find_end(struct archive_link *l, uint32_t timeline, bool *has_ended)
{
    uint64_t cause;
    *has_ended = false;
    enum kv_err err = numbers_read(l, name_of("timelines", timeline + 1, ""), &cause, 1);
    if (err != KV_OK || cause == 0) return err;
    struct archive_chunk head = {};
    err = archive_chunk_read_newest(l, &head);
    *has_ended = err == KV_OK && head.state.timeline > timeline;
    archive_chunk_forget(&head);
    return err;
}

enum kv_err handover_request(struct archive_link *l, uint32_t timeline, uint64_t id, uint64_t until_ms)
{
    assert(id != 0);
    return archive_numbers_write(l, name_of("switchover", timeline, ".request").text, (uint64_t[]){id, until_ms}, 2,
                                 true);
}

static enum kv_err answer_write(struct archiver *a, uint64_t id, uint64_t answer)
{
    return archive_numbers_write(a->link, name_of("switchover", a->chunk.state.timeline, ".answer").text,
                                 (uint64_t[]){id, answer}, 2, true);
}

enum kv_err handover_read_answer(struct archive_link *l, uint32_t timeline, uint64_t id, uint64_t *sequence)
{
    uint64_t answer[2];
    enum kv_err err = numbers_read(l, name_of("switchover", timeline, ".answer"), answer, 2);
    *sequence = err == KV_OK && answer[0] == id ? answer[1] : ANSWER_PENDING;
    if (*sequence != ANSWER_REFUSED) return err;
    return archive_fail(l, KV_CONDITION,
                        "the primary cannot hand over, and goes on; next: see its archiver's log, and kvctl doctor");
}

/* ---- closing the cluster ---- */

/* Opens the loader, with all CP keyspaces as its targets. */
static enum kv_err targets_add(struct loader *closer)
{
    struct archive_link *l = closer->link;
    struct kv_arena arena = {};
    struct kv_keyspace *list = nullptr;
    uint32_t count = 0;
    enum kv_err err = archive_keyspaces_read(l, &arena, &list, &count);
    if (err == KV_OK) err = loader_open(closer);
    for (uint32_t i = 0; err == KV_OK && i < count; i++)
        if (list[i].mode == KV_MODE_CP) err = loader_add_target(closer, &list[i], &list[i]);
    kv_arena_free(&arena);
    return err;
}

/* The nodes close their partitions by the role too, but only an answer proves that a partition is closed. */
static enum kv_err partitions_close(struct archive_link *l, bool skips_absent)
{
    struct loader closer = {
        .link = l, .patience_ms = HANDOVER_CLOSE_MS, .absence_ms = skips_absent ? HANDOVER_CLOSE_MS : 0};
    enum kv_err err = targets_add(&closer);
    if (err == KV_OK) err = loader_close_targets(&closer);
    loader_close(&closer);
    return err;
}

/* The other site's epochs began just above this one's, or at the clock, to which the partitions rise by themselves. The
 * hold has lapsed already, so a partition is closed only for as long as the role is read-only. */
enum kv_err handover_raise_versions(struct archive_link *l)
{
    struct loader raiser = {.link = l, .absence_ms = HANDOVER_CLOSE_MS, .version_epoch = HOLD_EPOCHS_AHEAD};
    if (!archive_swaps_names(l)) return KV_OK;
    enum kv_err err = targets_add(&raiser);
    for (uint32_t i = 0; err == KV_OK && i < raiser.target_count; i++) {
        struct fetched_partition first;
        struct kv_key key = raiser.targets[i].from;
        if (fetch_partition(l, &key, &first) == KV_OK && raiser.version_epoch < first.version_epoch + HOLD_EPOCHS_AHEAD)
            raiser.version_epoch = first.version_epoch + HOLD_EPOCHS_AHEAD;
    }
    if (err == KV_OK) err = loader_announce(&raiser, HOLD_CLOSED);
    loader_close(&raiser);
    return err;
}

static bool takes_holds(const struct kv_map_info *map, const struct kv_partition_info *p)
{
    for (const struct kv_keyspace *k = map->keyspaces; k < map->keyspaces + map->keyspace_count; k++)
        if (k->id == p->keyspace && k->mode == KV_MODE_AP) return false;
    return p->keyspace != KV_KEYSPACE_SYSTEM;
}

enum kv_err handover_await_partitions(struct archive_link *l, bool are_open)
{
    uint64_t until_ms = archive_now_ms(l) + ROLE_CHANGE_MS;
    enum kv_err err = archive_map_refresh(l);
    for (uint32_t i = 0; err == KV_OK && i < kv_client_map(l->client)->partition_count;) {
        struct kv_key key;
        enum hold_state state = HOLD_RELEASED;
        const struct kv_map_info *map = kv_client_map(l->client);
        archive_key_set(&key, map->partitions[i].from);
        err = takes_holds(map, &map->partitions[i]) ? fetch_hold(l, kv_key_slice(&key), &state) : KV_UNAVAILABLE;
        if (archive_now_ms(l) >= until_ms) break;
        if (archive_is_transient(err) || (are_open ? state != HOLD_CLOSED : hold_is_on(state))) i++;
        else if (err == KV_OK) err = archive_pause(l, POLL_MS);
        if (archive_is_transient(err)) err = KV_OK;
    }
    return archive_is_transient(err) ? KV_OK : err;
}

/* ---- a superseded primary ---- */

/* Finds the first promotion or switchover since the cluster was last archived. *cause is 0 if there is none. */
static enum kv_err successor_find(struct archiver *a, uint64_t *cause)
{
    uint32_t own = timeline_of_cluster(&a->timeline);
    enum kv_err err = KV_OK;
    *cause = 0;
    for (uint32_t t = own + 1; own != 0 && err == KV_OK && *cause == 0 && t <= a->chunk.state.timeline; t++) {
        err = numbers_read(a->link, name_of("timelines", t, ""), cause, 1);
        if (*cause == TIMELINE_BY_ADOPTION) *cause = 0;
        if (*cause == TIMELINE_BY_SWITCHOVER && t != own + 1) *cause = TIMELINE_BY_PROMOTION;
    }
    return err;
}

/* Only a cluster that has yielded, and whose offer was accepted, is sure to have no write that its successor lacks. */
static enum kv_err fence(struct archiver *a, struct role_row *row, uint64_t cause)
{
    struct role *role = &row->role;
    bool has_handed_over = role->state == ROLE_YIELDING && cause == TIMELINE_BY_SWITCHOVER;
    role_supersede(role, a->chunk.state.id, has_handed_over ? ROLE_DEMOTED : ROLE_FENCED);
    role->is_paired |= has_handed_over;
    role->is_taking_over = has_handed_over;
    if (has_handed_over) /* The successor began with these keys, so they stay until later ones are loaded. */
        role->moment_ms = role->ap_ms = kv_client_wall_ms(a->link->client);
    enum kv_err err = role_write(a->link, row, kv_str(""));
    return err == KV_OK && !has_handed_over ? partitions_close(a->link, true) : err;
}

enum kv_err handover_check_role(struct archiver *a, bool has_archive)
{
    struct role_row row = {};
    const struct role *role = &row.role;
    uint64_t cause = 0;
    enum kv_err err = role_read(a->link, &row);
    bool is_primary = !role_is_read_only(role) || role->state == ROLE_YIELDING;
    if (err == KV_OK && is_primary && has_archive) err = successor_find(a, &cause);
    if (err == KV_OK && cause != 0 && !MUTANT(standby_fences_nobody)) err = fence(a, &row, cause);
    if (err == KV_OK && !has_archive && role->is_paired && role_is_read_only(role))
        err = archive_fail(a->link, KV_NOT_FOUND, "there is no archive"); /* It may only not be mounted yet. */
    else if (err == KV_OK && role->state == ROLE_FENCED)
        err = archive_fail(a->link, KV_CONDITION,
                           "nothing is archived: another cluster was promoted, so this one is read-only; next: kvctl "
                           "backup demote, to make it the standby");
    else if (err == KV_OK && role_is_read_only(role) && role->state != ROLE_YIELDING)
        err = archive_fail(a->link, KV_CONDITION,
                           "nothing is archived: the cluster is a standby; next: name the primary's nodes");
    else if (err == KV_OK && role->state == ROLE_YIELDING &&
             (!has_archive || memcmp(role->id, a->chunk.state.id, sizeof role->id) != 0))
        err = archive_fail(a->link, KV_CONDITION,
                           "nothing is archived: the cluster is in a switchover through another archive");
    role_close(&row);
    return err;
}

/* ---- a switchover ---- */

static enum kv_err role_resume(struct archive_link *l, struct role_row *row)
{
    row->role.state = ROLE_PRIMARY;
    return role_write(l, row, kv_str(""));
}

/* (3). The role is read first, so the chunk comes after any that was offered under it. */
enum kv_err handover_withdraw(struct archiver *a)
{
    struct role_row row = {};
    enum kv_err err = role_read(a->link, &row);
    if (err == KV_OK && row.role.state == ROLE_YIELDING) {
        if (!MUTANT(standby_resumes_without_chunk)) err = archiver_store(a);
        if (err == KV_OK) err = role_resume(a->link, &row);
        if (err == KV_OK)
            (void)snprintf(a->trouble, sizeof a->trouble, "no switchover: the cluster takes writes again");
    }
    role_close(&row);
    return err;
}

static bool is_current(const struct archiver *a)
{
    const struct archive_state *s = &a->chunk.state;
    const struct archive_base *newest = archive_base_newest(s);
    return a->trouble[0] == '\0' && s->lags.count == 0 && !s->omits_keyspaces && newest != nullptr &&
           newest->generation == s->generation;
}

/* Returns the latest time that a partition has logged, or 0 if some partition's stream was not read to its end. */
static uint64_t latest_clock_ms(const struct archiver *a)
{
    uint64_t latest_ms = 0;
    for (const struct archive_keyspace *k = a->cursors.keyspaces; k < a->cursors.keyspaces + a->cursors.count; k++)
        for (const struct archive_cursor *c = k->cursors; c < k->cursors + k->count; c++) {
            if (!c->is_at_head || c->awaits_merge || k->is_unavailable) return 0;
            archive_clock_raise(&latest_ms, c->clock_ms);
        }
    return is_current(a) ? latest_ms : 0;
}

/* (1). One round reads the last writes of the closed cluster, and later ones bring the moment past their times. */
static enum kv_err writes_archive(struct archiver *a)
{
    const struct archive_state *s = &a->chunk.state;
    uint32_t generation = s->generation;
    uint64_t until_ms = archive_now_ms(a->link) + HANDOVER_CLOSE_MS;
    for (uint64_t wanted_ms = 0;;) {
        enum kv_err err = archiver_round(a);
        if (err != KV_OK) return err;
        if (wanted_ms == 0) wanted_ms = latest_clock_ms(a);
        if (s->generation != generation || archive_now_ms(a->link) >= until_ms)
            return archive_fail(a->link, KV_TIMEOUT, "its last writes could not be archived");
        if (wanted_ms != 0 && s->complete_ms >= wanted_ms && is_current(a)) return KV_OK;
        if (!a->has_more && (err = archive_pause(a->link, POLL_MS)) != KV_OK) return err;
    }
}

static enum kv_err yield(struct archiver *a, const struct handover_ops *ops, struct role_row *row)
{
    struct role *role = &row->role;
    enum kv_err err = role_read(a->link, row);
    if (err != KV_OK) return err;
    if (role->state != ROLE_PRIMARY) return archive_fail(a->link, KV_UNAVAILABLE, "its promotion is not finished");
    if (!is_current(a)) return archive_fail(a->link, KV_UNAVAILABLE, "its archive is behind");
    if (ops->prepare != nullptr && (err = ops->prepare(ops->context)) != KV_OK) return err;
    role->is_paired &= memcmp(role->id, a->chunk.state.id, sizeof role->id) == 0;
    memcpy(role->id, a->chunk.state.id, sizeof role->id);
    role->state = ROLE_YIELDING;
    err = role_write(a->link, row, kv_str(""));
    if (err == KV_OK) err = partitions_close(a->link, false);
    if (err == KV_OK && !MUTANT(standby_offers_early)) err = writes_archive(a);
    if (err == KV_OK && ops->save_ap != nullptr) err = ops->save_ap(ops->context);
    return err == KV_OK ? archiver_store(a) : err;
}

/* No offer was made, so the cluster may take writes at once, even if the store does not answer. */
static enum kv_err refuse(struct archiver *a, struct role_row *row, uint64_t id, enum kv_err err)
{
    char why[ARCHIVE_WHY_BYTES / 2];
    (void)snprintf(why, sizeof why, "%.*s", (int)sizeof why - 1, a->link->why);
    if (err == KV_CLOSED) return err;
    if (row->role.state == ROLE_YIELDING && err != KV_CONFLICT) (void)role_resume(a->link, row);
    (void)answer_write(a, id, ANSWER_REFUSED);
    return archive_fail(a->link, KV_UNAVAILABLE, "the cluster is not handed over: %s", why);
}

static enum kv_err acceptance_await(struct archiver *a)
{
    uint64_t until_ms = archive_now_ms(a->link) + HANDOVER_OFFER_MS, newest = a->chunk.state.sequence;
    enum kv_err err = KV_OK;
    while (err == KV_OK && newest == a->chunk.state.sequence && archive_now_ms(a->link) < until_ms)
        if ((err = archive_pause(a->link, 4 * POLL_MS)) == KV_OK) err = archive_newest_find(a->link, &newest);
    if (err != KV_OK) return err;
    return archive_fail(a->link, KV_BUSY,
                        newest == a->chunk.state.sequence ? "the standby has not taken over" : "the switchover ends");
}

enum kv_err handover_offer(struct archiver *a, const struct handover_ops *ops)
{
    struct archive_link *l = a->link;
    uint64_t request[2], answer[2];
    if (archive_now_ms(l) < a->handover_ms) return KV_OK;
    a->handover_ms = archive_now_ms(l) + HANDOVER_POLL_MS;
    enum kv_err err = archiver_publish(a);
    if (err == KV_OK) err = numbers_read(l, name_of("switchover", a->chunk.state.timeline, ".request"), request, 2);
    if (err != KV_OK || request[1] <= kv_client_wall_ms(l->client)) return err == KV_CLOSED ? err : KV_OK;
    err = numbers_read(l, name_of("switchover", a->chunk.state.timeline, ".answer"), answer, 2);
    if (err != KV_OK) return err;
    if (answer[0] == request[0]) /* An answer is still pending only if the attempt to hand over was cut short. */
        return answer[1] == ANSWER_PENDING ? answer_write(a, request[0], ANSWER_REFUSED) : KV_OK;
    err = answer_write(a, request[0], ANSWER_PENDING);
    if (err != KV_OK) return err;
    struct role_row row = {};
    err = yield(a, ops, &row);
    if (err != KV_OK) err = refuse(a, &row, request[0], err);
    role_close(&row);
    if (err == KV_OK) err = answer_write(a, request[0], a->chunk.state.sequence);
    return err == KV_OK ? acceptance_await(a) : err;
}
