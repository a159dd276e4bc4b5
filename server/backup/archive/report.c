#include "server/backup/archive/report.h"

#include "storage/store/store.h"

enum { RETIRED_MARK = 0 }; /* stands before a retired note, where a note has the size of its id */

const char *timeline_verdict_text(enum timeline_verdict verdict)
{
    switch (verdict) {
    case TIMELINE_OWN: return "the archive has this cluster's history";
    case TIMELINE_UNKNOWN: return "the cluster has no record of the archive, as after it has lost its data";
    case TIMELINE_DIVERGED: return "the cluster has no record of the archive's newest changes, as in an older copy";
    case TIMELINE_COPIED: return "all nodes have new addresses, so the cluster is taken for a copy";
    case TIMELINE_SUPERSEDED: return "another cluster has adopted the archive";
    case TIMELINE_ENDED: return "kvctl backup unfollow has ended this archive";
    }
    return "";
}

const char *archive_loss_text(enum archive_loss loss)
{
    switch (loss) {
    case ARCHIVE_LOSS_NONE: break;
    case ARCHIVE_LOSS_PLACE: return "the archive's destination is empty, because it was deleted or is not mounted";
    case ARCHIVE_LOSS_HISTORY: return "the archive's files were deleted while its archiver ran";
    }
    return "";
}

void archive_report_encode(const struct archive_report *r, struct kv_buf *out)
{
    const struct archive_health *h = &r->health;
    assert(r->timeline != 0 && r->note.rest.size == 0);
    if (r->is_retired) kv_buf_append_u8(out, RETIRED_MARK);
    archive_note_encode(&r->note, out);
    kv_feed_put_number(out, r->timeline);
    kv_feed_put_number(out, r->refusal);
    kv_feed_put_number(out, r->claim_count);
    for (const struct archive_claim *c = r->claims; c < r->claims + r->claim_count; c++) {
        kv_feed_put_number(out, c->sequence);
        kv_feed_put_bytes(out, kv_slice(c->hash, sizeof c->hash));
    }
    kv_feed_put_number(out, r->addresses.count);
    for (uint32_t i = 0; i < r->addresses.count; i++) {
        kv_feed_put_number(out, r->addresses.at[i].node);
        kv_feed_put_number(out, r->addresses.at[i].address);
    }
    archive_lags_put(out, &h->lags);
    const uint64_t numbers[] = {h->gap_from_ms, h->gap_to_ms, h->damaged, h->ap_saved_ms, h->ap_due_ms};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) kv_feed_put_number(out, numbers[i]);
    kv_feed_put_number(out, h->is_newest_damaged);
    kv_feed_put_number(out, h->cp_keyspace_max);
    kv_feed_put_number(out, h->ap_keyspace_max);
    kv_feed_put_number(out, h->loss);
    kv_feed_put_number(out, h->ap_lost_ms);
    kv_feed_put_number(out, r->place);
}

/* Ignores what follows the known fields, so that a later release can add some. */
static bool rest_decode(struct kv_slice rest, struct archive_report *r)
{
    struct kv_feed_input in = {.rest = rest};
    struct archive_health *h = &r->health;
    r->timeline = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
    r->refusal = (enum timeline_verdict)kv_feed_get_number(&in, TIMELINE_ENDED);
    r->claim_count = (uint32_t)kv_feed_get_number(&in, ARCHIVE_CLAIMS_MAX);
    for (struct archive_claim *c = r->claims; c < r->claims + r->claim_count; c++) {
        c->sequence = kv_feed_get_number(&in, INT64_MAX);
        struct kv_slice hash = kv_feed_get_bytes(&in, sizeof c->hash);
        if (hash.size != sizeof c->hash) return false;
        memcpy(c->hash, hash.data, hash.size);
    }
    r->addresses.count = (uint32_t)kv_feed_get_number(&in, KV_NODES_MAX);
    for (uint32_t i = 0; i < r->addresses.count; i++) {
        r->addresses.at[i].node = kv_feed_get_number(&in, UINT64_MAX);
        r->addresses.at[i].address = kv_feed_get_number(&in, UINT64_MAX);
    }
    archive_lags_get(&in, &h->lags);
    uint64_t *numbers[] = {&h->gap_from_ms, &h->gap_to_ms, &h->damaged, &h->ap_saved_ms, &h->ap_due_ms};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) *numbers[i] = kv_feed_get_number(&in, INT64_MAX);
    h->is_newest_damaged = kv_feed_get_number(&in, 1) != 0;
    h->cp_keyspace_max = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
    h->ap_keyspace_max = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
    if (in.rest.size > 0) { /* The archiver of 0.5.0 ends before these. */
        h->loss = (enum archive_loss)kv_feed_get_number(&in, ARCHIVE_LOSS_HISTORY);
        h->ap_lost_ms = kv_feed_get_number(&in, INT64_MAX);
        r->place = kv_feed_get_number(&in, UINT64_MAX);
    }
    return !in.failed && r->timeline != 0;
}

bool archive_report_decode(struct kv_slice bytes, struct archive_report *out)
{
    *out = (struct archive_report){.is_retired = bytes.size > 0 && bytes.data[0] == RETIRED_MARK};
    if (out->is_retired) bytes = kv_slice(bytes.data + 1, bytes.size - 1);
    bool parses =
        archive_note_decode(bytes, &out->note) && (out->note.rest.size == 0 || rest_decode(out->note.rest, out));
    out->note.rest = kv_slice(NULL, 0);
    if (!parses) *out = (struct archive_report){0};
    return parses;
}

bool archive_report_is_changed_by(const struct store_op *op)
{
    struct kv_key key;
    archive_note_key(ARCHIVE_NOTE_ARCHIVER, &key);
    return op->kind != STORE_DELETE_RANGE && kv_slice_eq(op->row.key, kv_key_slice(&key));
}
