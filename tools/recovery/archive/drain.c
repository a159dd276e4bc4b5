#include "tools/recovery/archive/drain.h"

#include "server/backup/archive/report.h"
#include "tools/recovery/archive/loader.h"

enum { POLL_MS = 100, RENEW_MS = 1000 };

/* Reads the keyspace's newest restorable moment. 0: there is none. */
static enum kv_err moment_read(struct archive_link *l, uint32_t keyspace, uint64_t *moment_ms)
{
    struct kv_buf bytes = {0};
    struct archive_report r;
    enum kv_err err = archive_note_swap(l, ARCHIVE_NOTE_ARCHIVER, kv_str(""), NULL, &bytes);
    bool is_archived = err == KV_OK && archive_report_decode(kv_buf_slice(&bytes), &r) && !r.is_retired;
    *moment_ms = is_archived ? archive_lags_moment_of(&r.health.lags, keyspace, r.note.moment_ms) : 0;
    kv_buf_free(&bytes);
    return err;
}

static enum kv_err behind(struct archive_link *l)
{
    return archive_fail(l, KV_TIMEOUT, "the archive lacks its last changes");
}

static enum kv_err moment_await(struct loader *closer, uint32_t keyspace, uint64_t wanted_ms)
{
    struct archive_link *l = closer->link;
    uint64_t renewed_ms = archive_now_ms(l), until_ms = renewed_ms + closer->patience_ms, moment_ms;
    enum kv_err err;
    while ((err = moment_read(l, keyspace, &moment_ms)) == KV_OK && moment_ms != 0 && moment_ms < wanted_ms) {
        if (archive_now_ms(l) >= until_ms) return behind(l);
        if (archive_now_ms(l) >= renewed_ms + RENEW_MS) {
            renewed_ms = archive_now_ms(l);
            err = loader_close_targets(closer);
        }
        if (err != KV_OK || (err = archive_pause(l, POLL_MS)) != KV_OK) break;
    }
    return err;
}

enum kv_err archive_drain(struct archive_link *l, const struct kv_keyspace *k, uint32_t patience_ms)
{
    uint64_t moment_ms;
    enum kv_err err = moment_read(l, k->id, &moment_ms);
    if (moment_ms == 0) return archive_is_transient(err) ? err : KV_OK;
    if (moment_ms + patience_ms < kv_client_wall_ms(l->client)) return behind(l); /* without stopping any write */
    struct loader closer = {.link = l, .patience_ms = patience_ms};
    err = loader_open(&closer);
    if (err == KV_OK) err = loader_add_target(&closer, k, k);
    if (err == KV_OK) err = loader_close_targets(&closer);
    if (err == KV_OK) err = archive_map_refresh(l);
    if (err == KV_OK) err = moment_await(&closer, k->id, kv_client_wall_ms(l->client));
    loader_close(&closer);
    return err;
}
