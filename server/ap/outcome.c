#include "server/ap/operation.h"
#include "server/cluster/net/peer_clock.h"

struct ap_command ap_command_of(struct ap *ap, const struct request *r, const struct kv_keyspace *k,
                                const struct kv_key *key, struct kv_buf *reply)
{
    kv_arena_reset(&ap->scratch);
    return (struct ap_command){.request = &r->body,
                               .conflict = k->conflict,
                               .value_bytes_max = k->value_bytes_max,
                               .key = kv_key_slice(key),
                               .now_ms = ap_now_ms(ap),
                               .latest_ms = peer_clock_latest_ms(ap->w),
                               .arena = &ap->scratch,
                               .reply = reply};
}

void ap_refuse(struct request *r, enum kv_err err, const struct kv_buf *error)
{
    request_conclude(r, &(struct kv_reply){.err = kv_op_is_redis(r->body.op) ? KV_OK : err,
                                           .phase = KV_PHASE_PARSE,
                                           .node = r->w->node_id,
                                           .value = kv_buf_slice(error)});
}

static enum kv_err row_decode(const struct ap_command *c, struct kv_slice bytes, struct ap_row *out)
{
    enum kv_err err = ap_row_decode(bytes, c->arena, out);
    if (bytes.size == 0) out->conflict = c->conflict;
    return err == KV_OK && out->conflict != c->conflict ? KV_MALFORMED : err;
}

static bool is_own(const struct ap *ap, uint64_t actor)
{
    return actor >= ap->actor_first && actor < ap->actor_next;
}

/* An actor's new dot covers all its earlier ones on the key. So it may be used only with the stored row that has seen
 * them all: not after a restart, which may have lost the latest, and not once the row was handed off or purged. */
static uint64_t actor_for(struct ap *ap, const struct ap_stored *stored)
{
    if (MUTANT(ap_actor_reused)) return ap->w->node_id;
    return is_own(ap, stored->actor) ? stored->actor : ap->actor_next++;
}

/* An increment resets what has expired of its actor's tally. Until that deadline is settled, another actor must write.
 * Entries never leave a counter, so this process takes turns among its own. A replica that has settled anything holds
 * their latest versions. */
static uint64_t actor_for_increment(struct ap *ap, struct ap_command *c, const struct ap_row *row, uint64_t actor)
{
    uint64_t idle = 0;
    uint32_t own = 0;
    bool would_destroy = false;
    for (const struct ap_entry *e = row->entries; e < row->entries + row->entry_count; e++) {
        if (!is_own(ap, e->dot.actor)) continue;
        own++;
        if (e->dot.actor == actor) would_destroy = ap_entry_hidden_by(row, e, c->now_ms).ms > c->settled_ms;
        else if (c->settled_ms != 0 && !ap_entry_is_live(row, e, c->settled_ms)) idle = e->dot.actor;
    }
    if (!would_destroy || MUTANT(ap_increment_resets_unsettled)) return actor;
    if (idle != 0) return idle;
    if (own < AP_OWN_TALLIES_MAX) return ap->actor_next++;
    c->dropped++;
    return actor;
}

enum kv_err ap_outcome_write(struct ap_operation *op, struct ap_shard *s, const struct kv_keyspace *k)
{
    struct ap *ap = op->ap;
    struct ap_command c = ap_command_of(ap, op->request, k, &op->key, &op->reply);
    struct ap_stored stored = {0};
    struct ap_row read, local, row;
    bool has_dots = k->conflict != KV_CONFLICT_LWW;
    enum kv_err err = op->row.failed ? KV_NO_MEMORY : ap_command_parse(&c);
    if (err == KV_OK && has_dots && ap_table_get(&ap->table, c.key, &stored) == KV_IO) err = KV_IO;
    if (err == KV_OK) err = row_decode(&c, kv_buf_slice(&op->row), &read);
    if (err == KV_OK) err = row_decode(&c, stored.row, &local);
    if (err == KV_OK) err = ap_row_join(&read, &local, c.arena, &row);
    if (err != KV_OK) return err;
    struct ap_dot dot = {actor_for(ap, &stored), ap_write_stamp(ap)};
    c.settled_ms = ap_settled_ms(ap, s);
    if (c.action == AP_INCREMENT) dot.actor = actor_for_increment(ap, &c, &row, dot.actor);
    if (dot.stamp <= ap_row_stamp(&row)) dot.stamp = ap_row_stamp(&row) + 1;
    err = ap_command_write(&c, &row, dot);
    if (err != KV_OK) return err;
    op->stamp = ap_row_stamp(&row);
    op->expire_ms = c.expire_ms;
    struct kv_buf written = {0};
    ap_row_encode(&row, &written);
    kv_buf_free(&op->row);
    op->row = written;
    if (written.failed || op->reply.failed) err = KV_NO_MEMORY;
    else if (written.size > AP_ROW_BYTES_MAX) err = KV_TOO_BIG;
    else if (has_dots) err = ap_apart_admit_write(ap);
    if (err == KV_OK && has_dots) err = ap_replica_merge(ap, s, c.key, kv_buf_slice(&written), dot.actor);
    if (err != KV_OK) kv_buf_clear(&op->reply);
    /* A store can fail after it has logged the write. */
    if (has_dots && (err == KV_OK || err == KV_POISONED)) request_doubt(op->request);
    if (err == KV_TOO_BIG)
        return ap_command_refuse(&c, err,
                                 "concurrent writes have left more than %d MiB in the key; next: get it, then del "
                                 "--read-quorum all",
                                 AP_ROW_BYTES_MAX >> 20);
    if (err == KV_OK) ap->stats.dropped += c.dropped;
    return err;
}

static void read_repair(struct ap_operation *op, struct ap_shard *s)
{
    struct ap *ap = op->ap;
    struct ap_message m = {
        .kind = AP_PUT, .epoch = op->epoch, .key = kv_key_slice(&op->key), .body = kv_buf_slice(&op->row)};
    if (op->targets.quorum == 1 && !op->targets.is_hedged) return;
    if (m.body.size == 0 || m.body.size > AP_ROW_BYTES_MAX) return;
    uint64_t hash = ap_row_hash(m.key, m.body);
    for (uint32_t i = 0; i < op->targets.count; i++) {
        const struct ap_target *x = &op->targets.list[i];
        bool has_answered = x->state == AP_TARGET_ANSWERED || x->state == AP_TARGET_INCOMPLETE;
        if (!has_answered || !x->is_current || x->hash == hash) continue;
        if (x->node == ap->w->node_id) (void)ap_replica_merge(ap, s, m.key, m.body, 0);
        else (void)ap_send(ap, x->node, &m);
        ap->stats.read_repairs++;
    }
}

enum kv_err ap_outcome_read(struct ap_operation *op, struct ap_shard *s, const struct kv_keyspace *k,
                            struct kv_reply *reply)
{
    if (op->row.failed) return KV_BUSY;
    if (op->scan != NULL) return ap_scan_reply(op, k);
    struct ap_command c = ap_command_of(op->ap, op->request, k, &op->key, &op->reply);
    struct ap_row row;
    enum kv_err err = row_decode(&c, kv_buf_slice(&op->row), &row);
    if (err == KV_OK) err = ap_command_read(&c, &row);
    if (err != KV_OK || op->reply.failed) return err == KV_MALFORMED ? err : KV_BUSY;
    reply->version.index = c.value_count > 0 ? ap_row_stamp(&row) : 0;
    reply->expire_ms = c.expire_ms;
    reply->quorum.siblings = c.value_count;
    read_repair(op, s);
    return KV_OK;
}
