#include "server/cluster/net/peer_codec.h"

#include <stdlib.h>

#include "client/base/host.h"
#include "client/base/proto.h"
#include "client/base/proto_wire.h"
#include "peer.pb-c.h"

/* The one file that knows the generated code of peer.proto; raft messages: peer_raft_wire.c. */
enum {
    FIELD_BEAT = 2,
    FIELD_LOST = 3,
    FIELD_SCRUB = 5,
    FIELD_TOLD = 6,
    FIELD_BIRTH = 7,
    FIELD_DIRECTORY = 8,
    FIELD_MERGE = 9,
    FIELD_NODES = 12,
    FIELD_ACCESS = 150,
    FIELD_ADDRESS = 151,
    FIELD_RESTORING = 152,
    FIELD_USAGE = 160,
    FIELD_USES = 161,
    FIELD_LOAD = 14
};

static void put_head(struct kv_buf *b, uint32_t field, size_t size)
{
    uint8_t head[2 + 10], *end = kv_varint_put(kv_varint_put(head, field << 3 | KV_WIRE_BYTES), size);
    kv_buf_append(b, head, (size_t)(end - head));
}

static void put_field(struct kv_buf *b, uint32_t field, const ProtobufCMessage *m)
{
    size_t size = protobuf_c_message_get_packed_size(m);
    put_head(b, field, size);
    uint8_t *to = kv_buf_reserve(b, size);
    if (to == NULL) return;
    protobuf_c_message_pack(m, to);
    kv_buf_commit(b, size);
}

static void put_clients(Kv__Peer__Beat *p, const struct peer_clients *clients)
{
    p->has_client_host = clients->host[0] != '\0';
    if (p->has_client_host) p->client_host = kv_proto_bytes(kv_str(kv_host_name(clients->host)));
    p->has_resp_port = clients->resp != 0;
    p->resp_port = clients->resp;
    p->has_cluster_port = clients->cluster != 0;
    p->cluster_port = clients->cluster;
    p->has_sentinel_port = clients->sentinel != 0;
    p->sentinel_port = clients->sentinel;
    p->has_replica_port = clients->replica != 0;
    p->replica_port = clients->replica;
}

static struct peer_clients clients_of(const Kv__Peer__Beat *b)
{
    struct peer_clients clients = {.resp = (uint16_t)b->resp_port,
                                   .cluster = (uint16_t)b->cluster_port,
                                   .sentinel = (uint16_t)b->sentinel_port,
                                   .replica = (uint16_t)b->replica_port};
    struct kv_slice host = kv_proto_slice(b->client_host);
    if (host.size > 0 && kv_host_kind(host) != KV_HOST_INVALID) (void)kv_host_set(clients.host, host);
    return clients;
}

void peer_put_beat(struct kv_buf *b, const struct peer_beat *beat)
{
    Kv__Peer__Beat p = KV__PEER__BEAT__INIT;
    p.sequence = beat->sequence;
    p.has_answers = beat->answers != 0;
    p.answers = beat->answers;
    p.has_full = p.full = beat->full;
    p.has_stopping = p.stopping = beat->stopping;
    p.has_wall_ms = true;
    p.wall_ms = beat->wall_ms;
    p.has_birthmark = beat->birthmark != 0;
    p.birthmark = beat->birthmark;
    uint8_t mark[HISTORY_MARK_BYTES];
    history_mark_encode(&beat->mark, mark);
    p.has_mark = beat->mark.run != 0;
    p.mark = (ProtobufCBinaryData){sizeof mark, mark};
    p.has_level = beat->level != 0;
    p.level = beat->level;
    p.has_prepared = beat->prepared != 0;
    p.prepared = beat->prepared;
    p.has_bootstrap = beat->bootstrap != 0;
    p.bootstrap = beat->bootstrap;
    p.has_founded_as = beat->founded_as != 0;
    p.founded_as = beat->founded_as;
    p.has_partitions = beat->partitions != 0;
    p.partitions = beat->partitions;
    p.has_has_room = p.has_room = beat->has_room;
    p.has_session = p.has_session_floor = beat->session_floor != 0;
    p.session = kv_proto_bytes(kv_slice(beat->session, sizeof beat->session));
    p.session_floor = beat->session_floor;
    p.has_compacting = p.compacting = beat->compacting;
    p.has_confirmed_ms = beat->confirmed_ms != 0;
    p.confirmed_ms = beat->confirmed_ms;
    p.has_version = beat->version != 0;
    p.version = beat->version;
    p.has_backup_ms = beat->backup_ms != 0;
    p.backup_ms = beat->backup_ms;
    p.has_slow = p.slow = beat->slow;
    p.has_reaches = beat->reaches != 0;
    p.reaches = beat->reaches;
    p.has_lost_channels = beat->lost_channels != 0;
    p.lost_channels = beat->lost_channels;
    p.has_floor_ms = beat->floor_ms != 0;
    p.floor_ms = beat->floor_ms;
    p.has_directory = beat->directory != 0;
    p.directory = beat->directory;
    p.has_serves_redis = p.serves_redis = beat->serves_redis;
    p.has_has_sentinel_subscribers = p.has_sentinel_subscribers = beat->has_sentinel_subscribers;
    p.has_master = beat->master != 0;
    p.master = beat->master;
    p.has_master_epoch = beat->master_epoch != 0;
    p.master_epoch = beat->master_epoch;
    p.has_master_was_chosen = p.master_was_chosen = beat->master_was_chosen;
    put_clients(&p, &beat->clients);
    p.has_transports = beat->transports != 0;
    p.transports = beat->transports;
    p.has_access_version = beat->access_version != 0;
    p.access_version = beat->access_version;
    p.has_walks = beat->walks != 0;
    p.walks = beat->walks;
    p.has_slot_maps = p.has_mapped_masters = beat->slot_maps != 0;
    p.slot_maps = beat->slot_maps;
    p.mapped_masters = beat->mapped_masters;
    put_field(b, FIELD_BEAT, &p.base);
}

void peer_put_lost(struct kv_buf *b, const struct peer_lost *l)
{
    Kv__Peer__Lost p = KV__PEER__LOST__INIT;
    p.group = l->group;
    p.replica = l->replica;
    p.has_owed = l->owed != 0;
    p.owed = l->owed;
    p.has_unborn = p.unborn = l->unborn;
    p.has_gone = p.gone = l->gone;
    p.has_quarantined = l->quarantined != 0;
    p.quarantined = l->quarantined;
    put_field(b, FIELD_LOST, &p.base);
}

void peer_put_birth(struct kv_buf *b, const struct peer_birth *offer)
{
    Kv__Peer__Birth p = KV__PEER__BIRTH__INIT;
    p.has_founds = p.founds = offer->founds;
    p.has_planned = p.planned = offer->is_planned;
    p.descriptor = kv_proto_bytes(offer->descriptor);
    p.replica = offer->replica;
    put_field(b, FIELD_BIRTH, &p.base);
}

void peer_put_snapshot(struct kv_buf *b, const struct peer_snapshot *s)
{
    Kv__Peer__Snapshot p = KV__PEER__SNAPSHOT__INIT;
    p.group = s->group;
    p.from = s->from;
    p.to = s->to;
    p.id = s->id;
    p.has_term = p.has_index = p.has_index_term = p.has_clock_ms = p.has_size = p.has_checksum = p.has_offset = true;
    p.term = s->term;
    p.index = s->index;
    p.index_term = s->index_term;
    p.clock_ms = s->clock_ms;
    p.size = s->size;
    p.checksum = s->checksum;
    p.offset = s->offset;
    p.has_member_at = s->member_at != 0;
    p.member_at = s->member_at;
    p.has_store = s->store != 0;
    p.store = s->store;
    p.has_descriptor = s->descriptor.size > 0;
    p.descriptor = kv_proto_bytes(s->descriptor);
    p.has_data = s->data.size > 0;
    p.data = kv_proto_bytes(s->data);
    p.has_answer = p.answer = s->answer;
    p.has_installed = p.installed = s->installed;
    p.has_err = s->err != KV_OK;
    p.err = (uint32_t)s->err;
    put_field(b, PEER_FIELD_SNAPSHOT, &p.base);
}

void peer_put_scrub(struct kv_buf *b, const struct peer_scrub *s)
{
    Kv__Peer__Scrub p = KV__PEER__SCRUB__INIT;
    p.group = s->group;
    p.from = s->from;
    p.to = s->to;
    p.index = s->index;
    p.kind = (uint32_t)s->kind;
    p.has_hash = s->kind == PEER_SCRUB_ANSWER;
    p.hash = s->hash;
    put_field(b, FIELD_SCRUB, &p.base);
}

void peer_put_descriptor(struct kv_buf *b, const struct peer_told *told)
{
    Kv__Peer__Told p = KV__PEER__TOLD__INIT;
    p.descriptor = kv_proto_bytes(told->descriptor);
    p.term = told->term;
    p.has_leaderless = p.leaderless = told->is_leaderless;
    p.has_obstacle = told->obstacle != 0;
    p.obstacle = told->obstacle;
    put_field(b, FIELD_TOLD, &p.base);
}

void peer_put_load(struct kv_buf *b, const struct peer_load *l)
{
    Kv__Peer__Load p = KV__PEER__LOAD__INIT;
    p.group = l->group;
    p.range_epoch = l->range_epoch;
    p.has_rate = l->rate != 0;
    p.rate = l->rate;
    p.has_bytes = l->has_bytes;
    p.bytes = l->bytes;
    p.has_median = l->median.size > 0;
    p.median = kv_proto_bytes(l->median);
    p.has_middle = l->middle.size > 0;
    p.middle = kv_proto_bytes(l->middle);
    p.has_lone = p.lone = l->is_lone;
    p.has_keyless = l->keyless != 0;
    p.keyless = l->keyless;
    p.has_would_cross = l->would_cross != 0;
    p.would_cross = l->would_cross;
    p.has_across = p.has_inside = l->is_of_coordinated;
    p.across = l->across;
    p.inside = l->inside;
    put_field(b, FIELD_LOAD, &p.base);
}

void peer_put_usage(struct kv_buf *b, const struct peer_usage *u)
{
    Kv__Peer__Usage p = KV__PEER__USAGE__INIT;
    p.keyspace = u->keyspace;
    p.group = u->group;
    p.range_epoch = u->range_epoch;
    p.bytes = u->bytes;
    p.can_evict = u->can_evict;
    p.worth = u->worth;
    put_field(b, FIELD_USAGE, &p.base);
}

void peer_put_quorum(struct kv_buf *b, const struct kv_slice *parts, uint32_t count)
{
    size_t size = 0;
    for (uint32_t i = 0; i < count; i++) size += parts[i].size;
    put_head(b, PEER_FIELD_QUORUM, size);
    for (uint32_t i = 0; i < count; i++) kv_buf_append_slice(b, parts[i]);
}

void peer_put_address(struct kv_buf *b, struct kv_slice address)
{
    put_head(b, FIELD_ADDRESS, address.size);
    kv_buf_append_slice(b, address);
}

void peer_put_restoring(struct kv_buf *b, uint32_t keyspace)
{
    uint8_t field[2 + 10], *end = kv_varint_put(kv_varint_put(field, FIELD_RESTORING << 3 | KV_WIRE_VARINT), keyspace);
    kv_buf_append(b, field, (size_t)(end - field));
}

void peer_put_access(struct kv_buf *b, struct kv_slice message)
{
    put_head(b, FIELD_ACCESS, message.size);
    kv_buf_append_slice(b, message);
}

void peer_put_uses(struct kv_buf *b, struct kv_slice message)
{
    put_head(b, FIELD_USES, message.size);
    kv_buf_append_slice(b, message);
}

void peer_put_nodes(struct kv_buf *b, struct kv_slice map)
{
    put_head(b, FIELD_NODES, map.size);
    kv_buf_append_slice(b, map);
}

/* Short of memory nobody is told; the next change, or link, tells again. */
void peer_put_directory(struct kv_buf *b, const struct peer_directory *d)
{
    Kv__Peer__Directory p = KV__PEER__DIRECTORY__INIT;
    p.keyspaces = calloc(d->count + 1, sizeof *p.keyspaces);
    if (p.keyspaces == NULL) return;
    p.version = d->version;
    p.next = d->next;
    p.n_keyspaces = d->count;
    for (uint32_t i = 0; i < d->count; i++) p.keyspaces[i] = kv_proto_bytes(d->keyspaces[i]);
    put_field(b, FIELD_DIRECTORY, &p.base);
    free(p.keyspaces);
}

static enum kv_err read_directory(const Kv__Peer__Directory *p, struct kv_arena *arena, const struct peer_reader *reader)
{
    struct kv_slice *keyspaces = kv_arena_alloc(arena, (p->n_keyspaces + 1) * sizeof *keyspaces);
    if (keyspaces == NULL) return KV_TOO_BIG;
    for (size_t i = 0; i < p->n_keyspaces; i++) keyspaces[i] = kv_proto_slice(p->keyspaces[i]);
    struct peer_directory d = {.version = p->version, .next = p->next, .count = (uint32_t)p->n_keyspaces, .keyspaces = keyspaces};
    reader->directory(reader->context, &d);
    return KV_OK;
}

void peer_put_merge(struct kv_buf *b, const struct peer_merge *m)
{
    Kv__Peer__Merge p = KV__PEER__MERGE__INIT;
    p.group = m->group;
    p.kind = (uint32_t)m->kind;
    p.has_replica = m->replica != 0;
    p.replica = m->replica;
    p.has_merge = m->merge != 0;
    p.merge = m->merge;
    p.has_index = m->index != 0;
    p.index = m->index;
    p.has_range_epoch = m->range_epoch != 0;
    p.range_epoch = m->range_epoch;
    put_field(b, FIELD_MERGE, &p.base);
}

/* Of a batch all but its raft messages, which are most of them and are read by hand. */
static enum kv_err split_batch(struct kv_slice bytes, struct kv_arena *arena, struct kv_slice *others)
{
    struct kv_wire_cursor c = kv_wire_cursor(bytes);
    size_t size = 0;
    const uint8_t *from = c.at;
    for (struct kv_wire_item i; kv_wire_next(&c, &i); from = c.at)
        if (i.field != PEER_FIELD_RAFT) size += (size_t)(c.at - from);
    *others = kv_slice(bytes.data, size);
    if (c.failed) return KV_MALFORMED;
    if (size == 0 || size == bytes.size) return KV_OK;
    uint8_t *to = kv_arena_alloc(arena, size);
    if (to == NULL) return KV_TOO_BIG;
    *others = kv_slice(to, size);
    c = kv_wire_cursor(bytes);
    from = c.at;
    for (struct kv_wire_item i; kv_wire_next(&c, &i); from = c.at) {
        if (i.field == PEER_FIELD_RAFT) continue;
        memcpy(to, from, (size_t)(c.at - from));
        to += c.at - from;
    }
    return KV_OK;
}

static bool next_raft(struct kv_wire_cursor *c, struct kv_slice *out)
{
    for (struct kv_wire_item i; kv_wire_next(c, &i);) {
        if (i.field != PEER_FIELD_RAFT) continue;
        *out = i.bytes;
        return true;
    }
    return false;
}

static enum kv_err read_rafts(struct kv_slice bytes, struct kv_arena *arena, const struct peer_reader *reader)
{
    struct kv_wire_cursor c = kv_wire_cursor(bytes);
    struct kv_slice message, next;
    bool has_next = next_raft(&c, &next);
    if (has_next && reader->ahead != NULL) reader->ahead(reader->context, peer_raft_group(next));
    while (has_next) {
        message = next;
        has_next = next_raft(&c, &next);
        if (has_next && reader->ahead != NULL) reader->ahead(reader->context, peer_raft_group(next));
        enum kv_err err = peer_raft_read(message, arena, reader);
        if (err != KV_OK) return err;
    }
    return KV_OK;
}

/* What comes before the raft messages: some may concern them. */
static enum kv_err read_before(const Kv__Peer__Batch *batch, const struct peer_reader *reader)
{
    if (batch->has_address && reader->address != NULL) reader->address(reader->context, kv_proto_slice(batch->address));
    for (size_t i = 0; i < batch->n_access && reader->access != NULL; i++)
        reader->access(reader->context, kv_proto_slice(batch->access[i]));
    for (size_t i = 0; i < batch->n_restoring && reader->restoring != NULL; i++)
        reader->restoring(reader->context, batch->restoring[i]);
    for (size_t i = 0; i < batch->n_uses && reader->uses != NULL; i++)
        reader->uses(reader->context, kv_proto_slice(batch->uses[i]));
    for (size_t i = 0; i < batch->n_usages && reader->usage != NULL; i++) {
        const Kv__Peer__Usage *u = batch->usages[i];
        reader->usage(reader->context,
                      &(struct peer_usage){u->keyspace, u->group, u->range_epoch, u->can_evict, u->bytes, u->worth});
    }
    if (batch->beat != NULL) {
        const Kv__Peer__Beat *b = batch->beat;
        struct peer_beat beat = {b->sequence,
                                 b->answers,
                                 b->wall_ms,
                                 b->birthmark,
                                 b->full,
                                 b->stopping,
                                 b->level,
                                 b->prepared,
                                 b->bootstrap,
                                 b->founded_as,
                                 b->compacting,
                                 b->confirmed_ms,
                                 b->version,
                                 b->backup_ms,
                                 b->slow,
                                 b->reaches,
                                 b->lost_channels,
                                 b->floor_ms,
                                 b->directory,
                                 .serves_redis = b->serves_redis,
                                 .has_sentinel_subscribers = b->has_sentinel_subscribers,
                                 .master = b->master,
                                 .master_was_chosen = b->master_was_chosen,
                                 .clients = clients_of(b),
                                 .partitions = b->partitions,
                                 .has_room = b->has_room,
                                 .transports = b->transports,
                                 .access_version = b->access_version,
                                 .walks = b->walks,
                                 .slot_maps = b->slot_maps,
                                 .mapped_masters = b->mapped_masters,
                                 .mark = history_mark_decode(kv_proto_slice(b->mark)),
                                 .master_epoch = b->master_epoch};
        if (b->session.len == sizeof beat.session) {
            memcpy(beat.session, b->session.data, sizeof beat.session);
            beat.session_floor = b->session_floor;
        }
        reader->beat(reader->context, &beat);
    }
    for (size_t i = 0; i < batch->n_lost; i++)
        reader->lost(reader->context,
                     &(struct peer_lost){batch->lost[i]->group, batch->lost[i]->replica, batch->lost[i]->owed,
                                         batch->lost[i]->unborn, batch->lost[i]->gone, batch->lost[i]->quarantined});
    for (size_t i = 0; i < batch->n_births && reader->birth != NULL; i++) {
        const Kv__Peer__Birth *b = batch->births[i];
        reader->birth(reader->context,
                      &(struct peer_birth){kv_proto_slice(b->descriptor), b->replica, b->founds, b->planned});
    }
    for (size_t i = 0; i < batch->n_scrubs; i++) {
        const Kv__Peer__Scrub *s = batch->scrubs[i];
        if (s->kind > PEER_SCRUB_DIFFERS) return KV_MALFORMED;
        struct peer_scrub scrub = {.group = s->group, .from = s->from, .to = s->to, .index = s->index, .hash = s->hash, .kind = (enum peer_scrub_kind)s->kind};
        if (reader->scrub != NULL) reader->scrub(reader->context, &scrub);
    }
    for (size_t i = 0; i < batch->n_merges; i++) {
        const Kv__Peer__Merge *m = batch->merges[i];
        if (m->kind > PEER_MERGE_GONE) return KV_MALFORMED;
        struct peer_merge merge = {.kind = (enum peer_merge_kind)m->kind,
                                   .group = m->group,
                                   .replica = m->replica,
                                   .merge = m->merge,
                                   .index = m->index,
                                   .range_epoch = m->range_epoch};
        if (reader->merge != NULL) reader->merge(reader->context, &merge);
    }
    return KV_OK;
}

static enum kv_err read_behind(const Kv__Peer__Batch *batch, struct kv_arena *arena, const struct peer_reader *reader)
{
    if (batch->directory != NULL && reader->directory != NULL) {
        enum kv_err err = read_directory(batch->directory, arena, reader);
        if (err != KV_OK) return err;
    }
    for (size_t i = 0; i < batch->n_told && reader->told != NULL; i++) {
        const Kv__Peer__Told *t = batch->told[i];
        reader->told(reader->context,
                     &(struct peer_told){kv_proto_slice(t->descriptor), t->term, t->leaderless, t->obstacle});
    }
    for (size_t i = 0; i < batch->n_quorum && reader->quorum != NULL; i++)
        reader->quorum(reader->context, kv_proto_slice(batch->quorum[i]));
    for (size_t i = 0; i < batch->n_loads && reader->load != NULL; i++) {
        const Kv__Peer__Load *l = batch->loads[i];
        if (l->median.len > KV_KEY_BYTES_MAX || l->middle.len > KV_KEY_BYTES_MAX) return KV_MALFORMED;
        reader->load(reader->context, &(struct peer_load){.group = l->group,
                                                          .range_epoch = l->range_epoch,
                                                          .rate = l->rate,
                                                          .has_bytes = l->has_bytes,
                                                          .bytes = l->bytes,
                                                          .median = kv_proto_slice(l->median),
                                                          .middle = kv_proto_slice(l->middle),
                                                          .is_lone = l->lone,
                                                          .keyless = l->keyless,
                                                          .would_cross = l->would_cross,
                                                          .is_of_coordinated = l->has_across,
                                                          .across = l->across,
                                                          .inside = l->inside});
    }
    for (size_t i = 0; i < batch->n_snapshots; i++) {
        const Kv__Peer__Snapshot *s = batch->snapshots[i];
        struct peer_snapshot snapshot = {.group = s->group,
                                         .from = s->from,
                                         .to = s->to,
                                         .id = s->id,
                                         .term = s->term,
                                         .index = s->index,
                                         .index_term = s->index_term,
                                         .clock_ms = s->clock_ms,
                                         .size = s->size,
                                         .checksum = s->checksum,
                                         .offset = s->offset,
                                         .member_at = s->member_at,
                                         .store = s->store,
                                         .descriptor = kv_proto_slice(s->descriptor),
                                         .data = kv_proto_slice(s->data),
                                         .answer = s->answer,
                                         .installed = s->installed,
                                         .err = (enum kv_err)s->err};
        reader->snapshot(reader->context, &snapshot);
    }
    if (batch->has_nodes && reader->nodes != NULL) reader->nodes(reader->context, kv_proto_slice(batch->nodes));
    return KV_OK;
}

enum kv_err peer_batch_read(struct kv_slice bytes, struct kv_arena *arena, const struct peer_reader *reader)
{
    struct kv_slice others;
    const Kv__Peer__Batch *batch = NULL;
    enum kv_err err = split_batch(bytes, arena, &others);
    if (err != KV_OK) return err;
    if (others.size > 0) {
        batch = (const Kv__Peer__Batch *)kv_proto_unpack(&kv__peer__batch__descriptor, others, arena, &err);
        if (batch == NULL) return err;
        err = read_before(batch, reader);
    }
    if (err == KV_OK && others.size < bytes.size) err = read_rafts(bytes, arena, reader);
    return err == KV_OK && batch != NULL ? read_behind(batch, arena, reader) : err;
}
