#include "tools/recovery/archive/timeline.h"

#include "client/base/hash.h"
#include "client/base/host.h"
#include "client/base/mutant.h"
#include "server/commands/catalog/exec_nodes.h"
#include "tools/recovery/archive/fetch.h"
#include "tools/recovery/standby/role_row.h"

enum {
    SWAPS_MAX = 10,
    RETRY_MS = 200,
    CLAIM_PATIENCE_MS = 60000,
    OLD_NOTE_LAG_MS = 10000 /* the archiver of 0.4.0 writes its note after the chunk, and may be killed between them */
};

#define ELSEWHERE_WHY "the cluster is being archived to another place; next: kvctl backup unfollow"

void timeline_set_head(struct timeline *t, const struct archive_chunk *stored)
{
    memcpy(t->id, stored->state.id, sizeof t->id);
    memcpy(t->head.hash, stored->hash, sizeof t->head.hash);
    t->head.sequence = stored->state.sequence;
    t->head_ms = stored->state.complete_ms;
    t->number = stored->state.timeline;
}

enum kv_err timeline_read(struct timeline *t)
{
    return archive_note_swap(t->link, ARCHIVE_NOTE_ARCHIVER, kv_str(""), NULL, &t->note);
}

void timeline_close(struct timeline *t)
{
    kv_buf_free(&t->note);
    *t = (struct timeline){.link = t->link, .has_had_note = t->has_had_note};
}

/* ---- addresses ---- */

/* A lone node may listen on all interfaces and advertise none. Its map then has whichever address the client dialled,
 * and only its row of the catalog tells that it has no address of its own. */
static enum kv_err address_is_own(struct archive_link *l, uint32_t node, bool *is_own)
{
    char name[EXEC_ROW_NODE_BYTES_MAX];
    struct kv_buf row = {0};
    struct kv_arena arena = {0};
    struct kv_node_info stored;
    enum kv_err err = fetch_catalog_row(l, exec_node_row(node, name), &row);
    bool has_row = err == KV_OK && row.size > 0 && kv_node_decode(kv_buf_slice(&row), &arena, &stored) == KV_OK;
    *is_own = has_row && kv_host_kind(stored.host) != KV_HOST_WILDCARD;
    if (err == KV_OK && !has_row) err = KV_NOT_FOUND; /* the node has only just founded its cluster */
    kv_arena_free(&arena);
    kv_buf_free(&row);
    return err;
}

enum kv_err timeline_locate(struct timeline *t)
{
    struct archive_addresses found = {0};
    enum kv_err err = archive_map_refresh(t->link);
    if (err != KV_OK) return err;
    const struct kv_map_info *map = kv_client_map(t->link->client);
    for (const struct kv_node_info *n = map->nodes; found.count < map->node_count && found.count < KV_NODES_MAX; n++)
        found.at[found.count++] = (struct archive_address){kv_hash64(n->key, n->id), kv_hash64(n->host, n->port)};
    if (found.count == 1 && found.at[0].address != t->lone_address) {
        err = address_is_own(t->link, map->nodes[0].id, &t->is_lone_address_own);
        t->lone_address = err == KV_OK ? found.at[0].address : 0;
    }
    if (found.count == 1 && !t->is_lone_address_own) found.count = 0;
    if (err == KV_NOT_FOUND) err = KV_OK;
    if (err == KV_OK) t->addresses = found;
    return err;
}

/* Nodes that have joined or left went through the membership log, so only the others are compared. */
static bool have_all_moved(const struct archive_addresses *before, const struct archive_addresses *now)
{
    bool has_moved = false;
    for (const struct archive_address *a = before->at; a < before->at + before->count; a++)
        for (const struct archive_address *b = now->at; b < now->at + now->count; b++) {
            if (a->node == b->node && a->address == b->address) return false;
            has_moved |= a->node == b->node;
        }
    return has_moved;
}

/* ---- judging ---- */

static bool has_claim(const struct archive_report *r, const struct archive_claim *claim)
{
    for (const struct archive_claim *c = r->claims; c < r->claims + r->claim_count; c++)
        if (c->sequence == claim->sequence && memcmp(c->hash, claim->hash, sizeof c->hash) == 0) return true;
    return false;
}

/* False: the cluster has no report of this archive, and `out` is a blank one. */
static bool report_get(const struct timeline *t, struct archive_report *out)
{
    if (archive_report_decode(kv_buf_slice(&t->note), out) && memcmp(out->note.id, t->id, sizeof t->id) == 0)
        return true;
    *out = (struct archive_report){0};
    memcpy(out->note.id, t->id, sizeof t->id);
    return false;
}

enum timeline_verdict timeline_judge(const struct timeline *t)
{
    struct archive_report r;
    bool has_report = report_get(t, &r);
    if (r.refusal == TIMELINE_ENDED) return TIMELINE_ENDED;
    if (have_all_moved(&r.addresses, &t->addresses) && !MUTANT(archive_copy_continues)) return TIMELINE_COPIED;
    if (t->head.sequence == 1) return TIMELINE_OWN; /* the first chunk holds no change of any history */
    if (has_claim(&r, &t->head) || MUTANT(archive_trusts_cluster_id)) return TIMELINE_OWN;
    if (!has_report) return TIMELINE_UNKNOWN;
    if (r.timeline == 0 && t->number == 1) { /* a note of 0.4.0 has no claims, only its times */
        uint64_t known_ms = r.note.heard_ms > r.note.moment_ms ? r.note.heard_ms : r.note.moment_ms;
        return known_ms + OLD_NOTE_LAG_MS >= t->head_ms ? TIMELINE_OWN : TIMELINE_DIVERGED;
    }
    if (r.claim_count == 0 && r.refusal != TIMELINE_OWN) return r.refusal;
    return r.timeline < t->number ? TIMELINE_SUPERSEDED : TIMELINE_DIVERGED;
}

uint32_t timeline_of_cluster(const struct timeline *t)
{
    struct archive_report r;
    if (!report_get(t, &r) || have_all_moved(&r.addresses, &t->addresses)) return 0;
    return r.timeline == 0 ? 1 : r.claim_count > 0 ? r.timeline : 0;
}

enum kv_err timeline_rival_check(struct timeline *t, const uint8_t id[ARCHIVE_ID_BYTES])
{
    struct archive_report r;
    uint64_t now_ms = kv_client_wall_ms(t->link->client);
    if (!archive_report_decode(kv_buf_slice(&t->note), &r) || r.is_retired || r.refusal != TIMELINE_OWN ||
        memcmp(r.note.id, id, sizeof r.note.id) == 0 || r.note.heard_ms + TIMELINE_SILENCE_MS <= now_ms ||
        r.note.heard_ms >= now_ms + TIMELINE_CLOCK_AHEAD_MS)
        return KV_OK;
    return archive_fail(t->link, KV_CONDITION, ELSEWHERE_WHY);
}

/* ---- writing the report ---- */

/* Replaces the note as it was last seen. KV_BUSY: it has changed since, and t->note is the present one. */
static enum kv_err report_swap(struct timeline *t, const struct archive_report *r)
{
    struct kv_buf bytes = {0};
    if (r != NULL) archive_report_encode(r, &bytes);
    struct kv_slice wanted = kv_buf_slice(&bytes);
    enum kv_err err =
        bytes.failed ? archive_no_memory(t->link)
                     : archive_note_swap(t->link, ARCHIVE_NOTE_ARCHIVER, kv_buf_slice(&t->note), &wanted, &t->note);
    if (err == KV_OK && !kv_slice_eq(kv_buf_slice(&t->note), wanted))
        err = archive_fail(t->link, KV_BUSY, "another archiver keeps reporting to the cluster");
    kv_buf_free(&bytes);
    return err;
}

bool timeline_is_archived(const struct timeline *t)
{
    struct archive_report r;
    return archive_report_decode(kv_buf_slice(&t->note), &r) && !r.is_retired && (r.claim_count > 0 || r.timeline == 0);
}

enum kv_err timeline_require_unarchived(struct timeline *t)
{
    struct archive_report r;
    struct role_row row = {};
    (void)archive_report_decode(kv_buf_slice(&t->note), &r);
    if (timeline_is_archived(t)) {
        bool is_silent = r.note.heard_ms + TIMELINE_SILENCE_MS <= kv_client_wall_ms(t->link->client);
        if (r.place != t->link->place && (r.place != 0 || !is_silent))
            return archive_fail(t->link, KV_CONDITION, ELSEWHERE_WHY);
    } else {
        enum kv_err err = role_read(t->link, &row);
        bool has_taken_over = row.role.wants_archiver;
        role_close(&row);
        if (err != KV_OK || !has_taken_over) return err;
        r.is_retired = false;
        r.place = t->link->place;
        if (r.timeline == 0) r.timeline = 1; /* Its promotion did not find the archive either. */
    }
    r.health.loss = ARCHIVE_LOSS_PLACE;
    if (r.timeline != 0) (void)report_swap(t, &r);
    return archive_fail(t->link, KV_NOT_FOUND,
                        "nothing is archived: %s; next: bring the archive back, or give it up with kvctl backup "
                        "unfollow, after which a new one may begin",
                        archive_loss_text(r.health.loss));
}

/* An archiver that has fallen behind another one of the same cluster also misses its claim, by (2). */
static enum kv_err refuse(struct timeline *t, enum timeline_verdict verdict)
{
    struct archive_report r;
    uint64_t newest = t->head.sequence;
    enum kv_err err = verdict == TIMELINE_DIVERGED ? archive_newest_find(t->link, &newest) : KV_OK;
    if (err != KV_OK) return err;
    if (newest != t->head.sequence) return archive_fail(t->link, KV_CONFLICT, ARCHIVE_RIVAL_WHY);
    if (verdict == TIMELINE_ENDED) /* The operator wanted this, so it is no finding. */
        return archive_fail(t->link, KV_CONDITION, "%s; next: choose a new place, or kvctl backup adopt",
                            timeline_verdict_text(verdict));
    if (report_get(t, &r) || t->note.size == 0) { /* the report of another archive is still that one's proof */
        r.is_retired = false;
        r.refusal = verdict;
        if (r.timeline == 0) r.timeline = 1;
        (void)report_swap(t, &r);
    }
    return archive_fail(t->link, KV_CONDITION,
                        "nothing is archived: %s; next: kvctl backup unfollow, and archive to a new place, or let "
                        "this cluster begin a new timeline with kvctl backup adopt",
                        timeline_verdict_text(verdict));
}

static struct archive_claim claim_of(const struct archive_chunk *c)
{
    struct archive_claim claim = {.sequence = c->state.sequence};
    memcpy(claim.hash, c->hash, sizeof claim.hash);
    return claim;
}

/* (2). The head comes first, and the claims of other processes to later chunks stay, since one may be stored. */
static void claims_update(struct archive_report *r, const struct archive_claim *head, const struct archive_claim *next)
{
    struct archive_claim later[ARCHIVE_CLAIMS_MAX + 1];
    uint32_t count = 0;
    for (const struct archive_claim *c = r->claims; c < r->claims + r->claim_count; c++)
        if (c->sequence > head->sequence && !MUTANT(archive_forgets_claims)) later[count++] = *c;
    if (next != NULL && !has_claim(r, next)) later[count++] = *next;
    r->claims[0] = *head;
    r->claim_count = 1;
    for (uint32_t i = count < ARCHIVE_CLAIMS_MAX ? 0 : count - (ARCHIVE_CLAIMS_MAX - 1); i < count; i++)
        r->claims[r->claim_count++] = later[i];
}

struct update {
    const struct archive_claim *next;    /* NULL: none */
    const struct archive_health *health; /* NULL: it stays as it is, and so does the moment */
    uint64_t moment_ms;
};

static enum kv_err update_try(struct timeline *t, const struct update *u)
{
    struct archive_report r;
    enum kv_err err = timeline_rival_check(t, t->id);
    if (err != KV_OK) return err;
    if (report_get(t, &r) && r.is_retired && t->has_had_note)
        return archive_fail(t->link, KV_CONDITION, "kvctl backup unfollow has ended it");
    enum timeline_verdict verdict = timeline_judge(t);
    if (verdict != TIMELINE_OWN) return refuse(t, verdict);
    r.note.heard_ms = kv_client_wall_ms(t->link->client);
    r.is_retired = false;
    r.timeline = t->number;
    r.refusal = TIMELINE_OWN;
    r.addresses = t->addresses;
    r.place = t->link->place;
    claims_update(&r, &t->head, u->next);
    if (u->health != NULL) {
        r.health = *u->health;
        if (u->moment_ms != 0) r.note.moment_ms = u->moment_ms;
    }
    return report_swap(t, &r);
}

static enum kv_err update(struct timeline *t, const struct update *u)
{
    enum kv_err err = KV_BUSY;
    for (uint32_t tries = 0; err == KV_BUSY && tries < SWAPS_MAX; tries++) err = update_try(t, u);
    t->has_had_note |= err == KV_OK;
    return err;
}

enum kv_err timeline_prove(struct timeline *t)
{
    return update(t, &(struct update){0});
}

enum kv_err timeline_report(struct timeline *t, uint64_t moment_ms, const struct archive_health *health)
{
    return update(t, &(struct update){.health = health, .moment_ms = moment_ms});
}

/* Giving up would lose the chunk, and with it the progress of a base. So this waits for an election. */
enum kv_err timeline_claim(struct timeline *t, const struct archive_chunk *sealed)
{
    assert(sealed->state.sequence == t->head.sequence + 1 && sealed->state.timeline == t->number);
    struct archive_claim next = claim_of(sealed);
    uint64_t until_ms = archive_now_ms(t->link) + CLAIM_PATIENCE_MS;
    enum kv_err err;
    while (archive_is_transient(err = update(t, &(struct update){.next = &next})))
        if (archive_now_ms(t->link) >= until_ms || (err = archive_pause(t->link, RETRY_MS)) != KV_OK) break;
    return err;
}

enum kv_err timeline_fork(struct timeline *t, const struct archive_chunk *sealed)
{
    assert(sealed->state.sequence == t->head.sequence + 1 && sealed->state.timeline == t->number + 1);
    struct archive_report r = {.note.heard_ms = kv_client_wall_ms(t->link->client),
                               .timeline = sealed->state.timeline,
                               .claims = {claim_of(sealed)},
                               .claim_count = 1,
                               .addresses = t->addresses};
    memcpy(r.note.id, t->id, sizeof t->id);
    return report_swap(t, &r);
}

/* Marks the archiver's note as retired, so that a later archiver can still read its claims. A note without claims
 * proves nothing to that archiver, and is deleted. */
enum kv_err timeline_retire(struct archive_link *l, bool ends)
{
    struct timeline t = {.link = l};
    struct archive_report r;
    enum kv_err err = timeline_read(&t);
    for (uint32_t tries = 0; tries < SWAPS_MAX && err == (tries == 0 ? KV_OK : KV_BUSY); tries++) {
        bool has_claims = archive_report_decode(kv_buf_slice(&t.note), &r) && r.claim_count > 0;
        r.is_retired = true;
        if (ends) r.refusal = TIMELINE_ENDED;
        err = report_swap(&t, has_claims ? &r : NULL);
    }
    timeline_close(&t);
    return err == KV_BUSY ? archive_fail(l, err, "the archiver goes on; next: stop it first") : err;
}

enum kv_err timeline_forget(struct archive_link *l)
{
    struct timeline t = {.link = l};
    enum kv_err err = timeline_read(&t);
    if (err == KV_OK && t.note.size > 0) err = report_swap(&t, NULL);
    timeline_close(&t);
    return err;
}
