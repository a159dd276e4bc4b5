#include "server/protocol/admin/monitor/last_backup.h"

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/protocol/admin/monitor/state.h"
#include "server/request/request.h"

#define FILE_NAME "last-backup"
enum { TIME_BYTES = 8, FILE_BYTES = 16 };

void last_backup_open(struct last_backup *b, struct worker *w)
{
    struct disk *disk = w->o.disk;
    struct disk_file file;
    uint8_t bytes[FILE_BYTES];
    size_t size = 0;
    *b = (struct last_backup){.w = w};
    if (disk->ops->open(disk, FILE_NAME, false, &file) != KV_OK) return;
    enum kv_err err = disk->ops->read(disk, file, 0, bytes, sizeof bytes, &size);
    (void)disk->ops->close(disk, file);
    if (err == KV_OK && size == FILE_BYTES && le64_get(bytes + TIME_BYTES) == kv_hash64(kv_slice(bytes, TIME_BYTES), 0))
        b->time_ms = b->saved_ms = le64_get(bytes);
}

static uint64_t unless_future(const struct last_backup *b, uint64_t time_ms)
{
    return monitor_is_future(b->w, time_ms) ? 0 : time_ms;
}

uint64_t last_backup_ms(const struct last_backup *b)
{
    return unless_future(b, b->time_ms);
}

static void save_run(struct disk_request *q)
{
    struct last_backup *b = container_of(q, struct last_backup, save);
    uint8_t bytes[FILE_BYTES];
    le64_put(bytes, b->saving_ms);
    le64_put(bytes + TIME_BYTES, kv_hash64(kv_slice(bytes, TIME_BYTES), 0));
    b->save_err = disk_replace(b->w->o.disk, FILE_NAME, FILE_NAME ".new", kv_slice(bytes, sizeof bytes));
}

static void save_start(struct last_backup *b);

static void save_done(struct disk_request *q, enum kv_err err)
{
    struct last_backup *b = container_of(q, struct last_backup, save);
    struct request *r = b->asker;
    if (err == KV_OK) err = b->save_err;
    b->is_saving = false;
    if (err == KV_OK) b->saved_ms = b->saving_ms;
    if (err == KV_OK && b->saved_ms != b->time_ms) save_start(b);
    if (r == NULL || b->is_saving) return;
    b->asker = NULL;
    request_resume(r, b);
    struct kv_reply reply = {.applied = KV_APPLIED_YES, .node = b->w->node_id, .value = kv_str("$2\r\nOK\r\n")};
    if (err == KV_OK) request_finish(r, &reply);
    else request_fail(r, err, "the file " FILE_NAME " cannot be written");
    worker_turn(b->w);
}

static void save_start(struct last_backup *b)
{
    if (b->is_saving) return;
    b->is_saving = true;
    b->saving_ms = b->time_ms;
    b->save = (struct disk_request){.run = save_run, .done = save_done};
    b->w->o.disk->ops->work(b->w->o.disk, &b->save);
}

void last_backup_tick(struct last_backup *b)
{
    struct peer_report peer;
    for (uint32_t i = 0; (peer = peer_report_at(b->w->peers, i)).node != NULL; i++) {
        uint64_t heard_ms = unless_future(b, peer.beat->backup_ms);
        if (heard_ms > last_backup_ms(b)) b->time_ms = heard_ms;
    }
    if (b->saved_ms != b->time_ms) save_start(b);
}

static void abandon(struct request *r, void *holder)
{
    struct last_backup *b = holder;
    assert(b->asker == r);
    b->asker = NULL;
}

bool last_backup_record(struct last_backup *b, struct request *r)
{
    if (b->asker != NULL) {
        request_fail(r, KV_BUSY, "another backup is being recorded");
        return false;
    }
    if (!request_own(r)) return false;
    b->time_ms = monitor_time_ms(b->w);
    b->asker = r;
    request_suspend(r, b, abandon);
    save_start(b);
    return true;
}
