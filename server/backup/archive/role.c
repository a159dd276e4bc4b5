#include "server/backup/archive/role.h"

#include "client/wire/feed.h"

/* The role follows an archive_note. An older form is still read, which has a state up to ROLE_RELEASING
 * and lacks all flags. */
enum { NEW_FORM = 16 /* is added to the state */ };
enum {
    IS_DRILL = 1,
    IS_CLAIMED = 2,
    IS_PAIRED = 4,
    IS_WHOLE = 8,
    IS_REPLACING = 16,
    WAS_CLAIMED = 32,
    WAS_PROMOTED = 64,
    WANTS_ARCHIVER = 128,
    OMITS_USERS = 256,
    IS_TAKING_OVER = 512
};
enum { IS_STAGED = 1, IS_HIDDEN = 2, IS_BEHIND = 4, IS_STALE = 8 };

void role_encode(const struct role *r, struct kv_buf *out)
{
    struct archive_note note = {.heard_ms = r->heard_ms, .moment_ms = r->moment_ms};
    note.is_read_only = role_is_read_only(r);
    memcpy(note.id, r->id, sizeof note.id);
    if (r->is_drill && !note.is_read_only) kv_buf_append_u8(out, ARCHIVE_MARK_DRILL);
    else if (r->state == ROLE_PRIMARY) kv_buf_append_u8(out, ARCHIVE_MARK_PRIMARY);
    archive_note_encode(&note, out);
    kv_feed_put_number(out, r->token);
    kv_feed_put_number(out, r->state + (uint32_t)NEW_FORM);
    kv_feed_put_number(out, r->generation);
    kv_feed_put_number(out, r->position);
    kv_feed_put_number(out, r->keyspace_next);
    kv_feed_put_number(out, (r->is_drill ? IS_DRILL : 0U) | (r->is_claimed ? IS_CLAIMED : 0U) |
                                (r->is_paired ? IS_PAIRED : 0U) | (r->is_whole ? IS_WHOLE : 0U) |
                                (r->is_replacing ? IS_REPLACING : 0U) | (r->was_claimed ? WAS_CLAIMED : 0U) |
                                (r->was_promoted ? WAS_PROMOTED : 0U) | (r->wants_archiver ? WANTS_ARCHIVER : 0U) |
                                (r->omits_users ? OMITS_USERS : 0U) | (r->is_taking_over ? IS_TAKING_OVER : 0U));
    kv_feed_put_number(out, r->piece_count);
    kv_feed_put_number(out, r->applied_count);
    kv_feed_put_number(out, r->ap_ms);
    kv_feed_put_number(out, r->anchor.sequence);
    kv_feed_put_number(out, r->anchor.hash);
    for (const struct role_pair *p = r->pairs; p < r->pairs + r->pair_count; p++) {
        kv_feed_put_number(out, p->source);
        kv_feed_put_number(out, p->id);
        uint32_t flags = (p->is_staged ? IS_STAGED : 0U) | (p->is_hidden ? IS_HIDDEN : 0U) |
                         (p->is_behind ? IS_BEHIND : 0U) | (p->is_stale ? IS_STALE : 0U);
        kv_feed_put_number(out, flags);
    }
}

static void additions_decode(struct kv_feed_input *in, struct role *r)
{
    uint64_t flags = kv_feed_get_number(in, UINT32_MAX);
    r->is_drill = (flags & IS_DRILL) != 0;
    r->is_claimed = (flags & IS_CLAIMED) != 0;
    r->was_claimed = (flags & WAS_CLAIMED) != 0;
    r->was_promoted = (flags & WAS_PROMOTED) != 0;
    r->wants_archiver = (flags & WANTS_ARCHIVER) != 0;
    r->omits_users = (flags & OMITS_USERS) != 0;
    r->is_taking_over = (flags & IS_TAKING_OVER) != 0;
    r->is_paired = (flags & IS_PAIRED) != 0;
    r->is_whole = (flags & IS_WHOLE) != 0;
    r->is_replacing = (flags & IS_REPLACING) != 0;
    r->piece_count = (uint32_t)kv_feed_get_number(in, UINT32_MAX);
    r->applied_count = (uint32_t)kv_feed_get_number(in, r->piece_count);
    r->ap_ms = kv_feed_get_number(in, INT64_MAX);
    r->anchor.sequence = kv_feed_get_number(in, INT64_MAX);
    r->anchor.hash = kv_feed_get_number(in, UINT64_MAX);
}

bool role_decode(struct kv_slice bytes, struct role *out)
{
    struct archive_note note;
    *out = (struct role){.state = ROLE_PRIMARY};
    if (bytes.size == 0) return true;
    if (bytes.data[0] <= ARCHIVE_MARK_DRILL) bytes = kv_slice(bytes.data + 1, bytes.size - 1);
    if (!archive_note_decode(bytes, &note)) return false;
    struct kv_feed_input in = {.rest = note.rest};
    memcpy(out->id, note.id, sizeof out->id);
    out->heard_ms = note.heard_ms;
    out->moment_ms = note.moment_ms;
    out->token = kv_feed_get_number(&in, UINT64_MAX);
    uint64_t state = kv_feed_get_number(&in, NEW_FORM + ROLE_DEMOTED);
    bool is_new_form = state >= NEW_FORM;
    out->state = (enum role_state)(state % NEW_FORM);
    out->generation = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
    out->position = kv_feed_get_number(&in, INT64_MAX);
    out->keyspace_next = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
    if (is_new_form) additions_decode(&in, out);
    while (!in.failed && in.rest.size > 0 && out->pair_count < ARCHIVE_KEYSPACES_MAX) {
        struct role_pair *p = &out->pairs[out->pair_count++];
        p->source = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
        p->id = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
        uint64_t flags = is_new_form ? kv_feed_get_number(&in, UINT32_MAX) : 0;
        p->is_staged = (flags & IS_STAGED) != 0;
        p->is_behind = (flags & IS_BEHIND) != 0;
        p->is_stale = (flags & IS_STALE) != 0;
        p->is_hidden = (flags & IS_HIDDEN) != 0;
    }
    return !in.failed && (is_new_form || state <= ROLE_RELEASING);
}

void role_leave_replay(struct role *r, enum role_state state)
{
    r->state = state;
    assert(!role_is_of_replay(r));
    r->position = r->ap_ms = 0;
    r->anchor = (struct role_anchor){};
    r->generation = r->keyspace_next = r->piece_count = r->applied_count = r->pair_count = 0;
    r->is_claimed = r->was_claimed = r->is_whole = r->is_replacing = r->is_taking_over = false;
}

void role_supersede(struct role *r, const uint8_t id[ARCHIVE_ID_BYTES], enum role_state state)
{
    r->is_paired &= memcmp(r->id, id, sizeof r->id) == 0;
    memcpy(r->id, id, sizeof r->id);
    r->is_drill = false;
    r->moment_ms = 0;
    role_leave_replay(r, state);
}

bool role_change_fences(struct kv_slice before, struct kv_slice after)
{
    struct role role, asked;
    struct kv_buf expected = {};
    if (!role_decode(before, &role) || !role_decode(after, &asked)) return false;
    if (role_is_read_only(&role) && role.state != ROLE_YIELDING) return false;
    role_supersede(&role, asked.id, ROLE_FENCED);
    role.heard_ms = asked.heard_ms;
    role.token = asked.token;
    role_encode(&role, &expected);
    bool fences = !expected.failed && kv_slice_eq(kv_buf_slice(&expected), after);
    kv_buf_free(&expected);
    return fences;
}
