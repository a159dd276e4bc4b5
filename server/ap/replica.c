#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/ap/ap.h"
#include "server/replica/group/group.h"

/* This node as a replica: it reads and merges rows for coordinators and for repair passes. */
enum { COMPARE_ROWS_MAX = 4096, COMPARE_BYTES_MAX = 4 << 20 };

/* The partition's Raft group reports load and size to the coordinator, which splits and merges by them. */
static void count_load(struct ap *ap, const struct ap_shard *s, enum load_kind kind, struct kv_slice key)
{
    struct group *g = worker_group(ap->w, s->descriptor.id);
    if (g == NULL) return;
    if (load_count(&ap->w->replicas->loads, &g->load, kind)) load_sample(g, kind, key);
}

uint64_t ap_row_hash(struct kv_slice key, struct kv_slice row)
{
    return kv_hash64(row, kv_hash64(key, 0));
}

enum kv_err ap_page_read(struct ap *ap, struct kv_range range, struct ap_page *page)
{
    struct store_iterator it;
    struct kv_slice key;
    struct ap_stored stored;
    enum kv_err err;
    kv_buf_clear(&page->pairs);
    store_iterator_open(&it, ap->w->store, STORE_AP, range, STORE_ASCENDING);
    for (uint32_t rows = 0; (err = ap_table_next(&ap->table, &it, &key, &stored)) == KV_OK; rows++) {
        if (rows > 0 && (rows >= page->rows_max || page->pairs.size + stored.row.size > page->bytes_max)) break;
        ap_pair_put(&page->pairs, key, stored.row);
    }
    store_iterator_close(&it);
    if (err != KV_OK && err != KV_NOT_FOUND) return err;
    ap_key_set(&page->next, err == KV_OK ? key : range.to);
    return page->pairs.failed ? KV_BUSY : KV_OK;
}

static enum kv_err room_for(struct ap *ap, const struct ap_shard *s, struct kv_slice old, struct kv_slice row)
{
    if (row.size > AP_ROW_BYTES_MAX) return KV_TOO_BIG;
    bool grows = row.size > old.size;
    if (grows && s->self < 0 && ap->stats.hint_bytes + row.size - old.size > ap->w->config->ap_hints)
        return KV_THROTTLED;
    return ap_table_room(&ap->table, !grows);
}

/* A repair that was under way during a purge may bring a tombstone back to one member alone. */
static bool undoes_purge(struct ap *ap, const struct ap_shard *s, struct kv_slice bytes)
{
    enum { IN_FLIGHT_S = 10 };
    struct ap_row row;
    if (s->purged_ns == 0 || env_now_ns(ap->w->env) - s->purged_ns > KV_SECONDS(IN_FLIGHT_S)) return false;
    return ap_row_decode(bytes, &ap->scratch, &row) == KV_OK && !ap_row_is_live(&row, ap_now_ms(ap));
}

enum kv_err ap_replica_merge(struct ap *ap, struct ap_shard *s, struct kv_slice key, struct kv_slice row,
                             uint64_t actor)
{
    struct ap_stored old;
    if (row.size == 0) return KV_MALFORMED;
    if (s->is_stale) return KV_BUSY;
    if (ap_table_get(&ap->table, key, &old) == KV_IO) return KV_IO; /* a rotten row is replaced */
    kv_arena_reset(&ap->scratch);
    kv_buf_clear(&ap->merged);
    enum kv_err err = ap_row_merge(old.row, row, &ap->scratch, &ap->merged);
    if (err != KV_OK) return err == KV_NO_MEMORY ? KV_BUSY : err;
    struct ap_stored merged = {.actor = actor != 0 ? actor : old.actor, .row = kv_buf_slice(&ap->merged)};
    if (kv_slice_eq(merged.row, old.row)) return KV_OK;
    err = room_for(ap, s, old.row, merged.row);
    merged.stamp = ap_stamp(ap);
    if (err == KV_OK) err = ap_table_replace(&ap->table, key, old.row, &merged);
    if (err != KV_OK) return err;
    ap_hints_changed(ap, s, key, old.row.size, merged.row.size);
    if (old.row.size == 0 && undoes_purge(ap, s, merged.row) && !MUTANT(ap_purge_undone_alone))
        s->due |= ap_shard_others(s);
    count_load(ap, s, LOAD_WRITE, key);
    return KV_OK;
}

bool ap_replica_delete(struct ap *ap, struct ap_shard *s, struct kv_slice key, uint64_t hash, bool if_dead)
{
    struct ap_stored old;
    struct ap_row row;
    if (ap_table_get(&ap->table, key, &old) != KV_OK || old.row.size == 0 || ap_row_hash(key, old.row) != hash)
        return false;
    kv_arena_reset(&ap->scratch);
    if (if_dead && (ap_row_decode(old.row, &ap->scratch, &row) != KV_OK || ap_row_is_live(&row, ap_now_ms(ap))))
        return false;
    if (ap_table_room(&ap->table, true) != KV_OK || ap_table_delete(&ap->table, key) != KV_OK) return false;
    ap_hints_changed(ap, s, key, old.row.size, 0);
    if (if_dead) s->purged_ns = env_now_ns(ap->w->env);
    return true;
}

void ap_replica_read(struct ap *ap, const struct ap_shard *s, const struct ap_message *m, struct ap_page *page,
                     struct ap_message *reply)
{
    *reply = (struct ap_message){.kind = AP_REPLY, .id = m->id, .flag = ap_sync_is_complete(ap, s)};
    if (s->is_stale) {
        reply->status = KV_BUSY;
        return;
    }
    store_rows_release(ap->w->store);
    if (m->kind == AP_SCAN) {
        page->rows_max = (uint32_t)(m->number >> 32);
        page->bytes_max = (uint32_t)m->number;
        uint64_t rotten_reads = ap->table.rotten_reads;
        reply->status = ap_page_read(ap, (struct kv_range){m->key, m->to}, page);
        reply->flag &= ap->table.rotten_reads == rotten_reads; /* the page lacks such rows */
        reply->key = kv_key_slice(&page->next);
        reply->body = kv_buf_slice(&page->pairs);
        return;
    }
    struct ap_stored stored;
    enum kv_err err = ap_table_get(&ap->table, m->key, &stored);
    if (err == KV_CORRUPT) reply->flag = false; /* read repair replaces it */
    else reply->status = err;
    reply->body = stored.row;
    count_load(ap, s, LOAD_READ, m->key);
}

/* ---- messages ---- */

static void serve_read(struct ap *ap, const struct ap_shard *s, uint32_t node, const struct ap_message *m)
{
    struct ap_page page = {0};
    struct ap_message reply;
    ap_replica_read(ap, s, m, &page, &reply);
    (void)ap_send(ap, node, &reply);
    kv_buf_free(&page.pairs);
}

static enum kv_err put(struct ap *ap, struct ap_shard *s, const struct ap_message *m)
{
    enum kv_err err = m->id == 0 ? KV_OK : ap_apart_admit_write(ap); /* read repair has no id */
    if (err == KV_OK) err = ap_replica_merge(ap, s, m->key, m->body, 0);
    if (err != KV_OK && s->self >= 0) ap_sync_want(ap, s);
    return err;
}

static enum kv_err put_all(struct ap *ap, struct ap_shard *s, const struct ap_message *m)
{
    enum kv_err first = KV_OK;
    uint64_t before = ap->table.applied;
    for (struct kv_slice pairs = m->body, key, row; ap_pair_next(&pairs, &key, &row);) {
        if (!kv_range_has((struct kv_range){m->key, m->to}, key)) return KV_MALFORMED;
        enum kv_err err = ap_replica_merge(ap, s, key, row, 0);
        if (first == KV_OK || first == KV_TOO_BIG) first = err != KV_OK ? err : first;
    }
    ap->stats.repaired += ap->table.applied - before;
    if (first == KV_TOO_BIG) ap_settle_forget(ap, s, ap->w->config->ap_repair); /* the sender's pass goes on */
    return first;
}

static void serve_put(struct ap *ap, struct ap_shard *s, uint32_t node, const struct ap_message *m)
{
    struct ap_message reply = {.kind = AP_REPLY, .id = m->id};
    reply.status = m->kind == AP_PUT ? put(ap, s, m) : put_all(ap, s, m);
    if (m->id == 0) return; /* read repair */
    if (reply.status == KV_OK) ap_send_synced(ap, node, &reply);
    else (void)ap_send(ap, node, &reply);
}

/* If the range holds more than a page, the list is short, and the sender only sends more than it had to. */
static void serve_compare(struct ap *ap, uint32_t node, const struct ap_message *m)
{
    struct ap_page page = {.rows_max = COMPARE_ROWS_MAX, .bytes_max = COMPARE_BYTES_MAX};
    struct ap_message reply = {.kind = AP_REPLY, .id = m->id};
    struct kv_buf hashes = {0};
    uint64_t sum = 0;
    reply.status = ap_page_read(ap, (struct kv_range){m->key, m->to}, &page);
    for (struct kv_slice pairs = kv_buf_slice(&page.pairs), key, row; ap_pair_next(&pairs, &key, &row);) {
        uint8_t hash[sizeof sum];
        le64_put(hash, ap_row_hash(key, row));
        sum += le64_get(hash);
        kv_buf_append(&hashes, hash, sizeof hash);
    }
    reply.flag = sum == m->number;
    if (!reply.flag) reply.body = kv_buf_slice(&hashes);
    ap_send_synced(ap, node, &reply);
    kv_buf_free(&hashes);
    kv_buf_free(&page.pairs);
}

/* A row that stays here goes back to the first member, which has deleted it. */
static void serve_purge(struct ap *ap, struct ap_shard *s, const struct ap_message *m)
{
    bool is_admitted = ap_horizon_admits_purge(ap, m->number);
    for (struct kv_slice pairs = m->body, key, hash; ap_pair_next(&pairs, &key, &hash);) {
        if (hash.size != sizeof(uint64_t) || !kv_range_has((struct kv_range){m->key, m->to}, key)) return;
        if (is_admitted && ap_replica_delete(ap, s, key, le64_get(hash.data), true)) ap->stats.purged++;
        else s->due |= 1 & ap_shard_others(s);
    }
}

static void send_stale(struct ap *ap, uint32_t node, const struct ap_message *m, struct kv_slice key)
{
    const struct ap_shard *s = ap_layout_find(&ap->layout, key, NULL);
    struct kv_buf descriptor = {0};
    if (s != NULL) descriptor_encode(&s->descriptor, &descriptor);
    (void)ap_send(ap, node,
                  &(struct ap_message){.kind = AP_STALE,
                                       .status = KV_WRONG_SHARD,
                                       .id = m->id,
                                       .epoch = s == NULL ? 0 : s->epoch,
                                       .key = key,
                                       .body = kv_buf_slice(&descriptor)});
    kv_buf_free(&descriptor);
}

void ap_replica_receive(struct ap *ap, uint32_t node, const struct ap_message *m)
{
    struct kv_slice end;
    struct ap_shard *s = ap_layout_find(&ap->layout, m->key, &end);
    bool is_range = m->kind != AP_GET && m->kind != AP_PUT;
    if (is_range && kv_slice_cmp(m->key, m->to) >= 0) return;
    if (s == NULL || s->epoch != m->epoch) {
        /* Its coordinator may have a quorum already, and not send it again. */
        if (s != NULL && m->kind == AP_PUT && ap->is_loaded) (void)put(ap, s, m);
        send_stale(ap, node, m, m->key);
    } else if (is_range && kv_slice_cmp(m->to, end) > 0) {
        send_stale(ap, node, m, end);
    } else if (m->kind == AP_ACCEPT) {
        ap_copies_accept(ap, s);
    } else if (!ap->is_loaded || s->is_stale) {
        (void)ap_send(ap, node, &(struct ap_message){.kind = AP_REPLY, .id = m->id, .status = KV_BUSY});
    } else if (m->kind == AP_GET || m->kind == AP_SCAN) {
        serve_read(ap, s, node, m);
    } else if (m->kind == AP_PUT || m->kind == AP_PUT_ALL) {
        serve_put(ap, s, node, m);
    } else if (m->kind == AP_COMPARE) {
        serve_compare(ap, node, m);
    } else if (m->kind == AP_PURGE) {
        serve_purge(ap, s, m);
    } else {
        ap_sync_receive(ap, s, node, m);
    }
}
