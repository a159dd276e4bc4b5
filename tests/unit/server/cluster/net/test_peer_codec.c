#include "server/cluster/net/peer_codec.h"

#include "client/base/hash.h"
#include "client/base/proto.h"
#include "peer.pb-c.h"
#include "tests/unit/unit.h"

enum { ENTRIES = 12 };

struct got { /* what a batch was read as */
    uint32_t beats, rafts, loads, group, ahead[4], aheads;
    struct raft_msg message;
    struct raft_run runs[ENTRIES];
    struct log_entry entries[ENTRIES]; /* their bytes: of the batch */
    char order[8];
};

static void got_beat(void *context, const struct peer_beat *beat)
{
    struct got *g = context;
    (void)beat;
    g->order[strlen(g->order)] = 'b';
    g->beats++;
}

static void got_raft(void *context, uint32_t group, const struct raft_msg *m, const struct log_entry *entries)
{
    struct got *g = context;
    if (strlen(g->order) < 7) g->order[strlen(g->order)] = 'r';
    g->rafts++;
    g->group = group;
    g->message = *m;
    ck_assert_uint_le(m->entry_count, ENTRIES);
    if (m->run_count > 0) memcpy(g->runs, m->runs, m->run_count * sizeof *g->runs);
    if (m->entry_count > 0) memcpy(g->entries, entries, m->entry_count * sizeof *entries);
}

static void got_ahead(void *context, uint32_t group)
{
    struct got *g = context;
    g->ahead[g->aheads++ % 4] = group;
}

static void got_load(void *context, const struct peer_load *l)
{
    struct got *g = context;
    (void)l;
    g->order[strlen(g->order)] = 'l';
    g->loads++;
}

static enum kv_err read_batch(struct kv_slice bytes, size_t arena_max, struct got *out)
{
    struct kv_arena arena;
    kv_arena_init(&arena, arena_max);
    *out = (struct got){0};
    struct peer_reader reader = {.context = out, .beat = got_beat, .raft = got_raft, .ahead = got_ahead, .load = got_load};
    enum kv_err err = peer_batch_read(bytes, &arena, &reader);
    kv_arena_free(&arena);
    return err;
}

static uint64_t some(uint64_t *seed) /* of any length, often 0 */
{
    uint64_t r = kv_random_next(seed);
    return r & 1 ? 0 : kv_random_next(seed) >> (r >> 8) % 64;
}

static void pack_generated(uint32_t group, const struct raft_msg *m, const struct log_entry *entries, uint32_t count, struct kv_buf *out)
{
    Kv__Peer__Raft p = KV__PEER__RAFT__INIT, *list = &p;
    Kv__Peer__Run runs[ENTRIES], *run_list[ENTRIES];
    ProtobufCBinaryData bytes[ENTRIES];
    p.group = group, p.type = (uint32_t)m->type, p.from = m->from, p.to = m->to;
    p.has_term = m->term != 0, p.term = m->term;
    p.has_index = m->index != 0, p.index = m->index;
    p.has_index_term = m->index_term != 0, p.index_term = m->index_term;
    p.has_commit = m->commit != 0, p.commit = m->commit;
    p.has_context = m->context != 0, p.context = m->context;
    p.has_reject = p.reject = m->reject;
    p.has_transfer = p.transfer = m->transfer;
    p.has_quiet = p.quiet = m->quiet;
    p.has_no_lease = p.no_lease = m->no_lease;
    for (uint32_t i = 0; i < count; i++) {
        bool conf = (entries[i].flags & LOG_ENTRY_CONF) != 0;
        if (i == 0 || entries[i].term != entries[i - 1].term || conf != ((entries[i - 1].flags & LOG_ENTRY_CONF) != 0)) {
            kv__peer__run__init(run_list[p.n_runs] = &runs[p.n_runs]);
            runs[p.n_runs].term = entries[i].term;
            runs[p.n_runs].has_conf = runs[p.n_runs].conf = conf;
            p.n_runs++;
        }
        runs[p.n_runs - 1].count++;
        bytes[i] = kv_proto_bytes(entries[i].bytes);
    }
    p.runs = run_list;
    p.n_entries = count;
    p.entries = bytes;
    Kv__Peer__Batch batch = KV__PEER__BATCH__INIT;
    batch.n_raft = 1;
    batch.raft = &list;
    size_t size = kv__peer__batch__get_packed_size(&batch);
    uint8_t *to = kv_buf_reserve(out, size);
    ck_assert_ptr_nonnull(to);
    kv_buf_commit(out, kv__peer__batch__pack(&batch, to));
}

/* The hand-written bytes are those of the generated code, and read as what they were made of. */
START_TEST(raft_messages_are_peer_proto)
{
    uint64_t seed = 11;
    static const uint8_t data[300];
    for (int round = 0; round < 20000; round++) {
        uint64_t r = kv_random_next(&seed);
        struct log_entry entries[ENTRIES];
        uint32_t count = r & 1 ? 0 : (uint32_t)(r >> 1) % (ENTRIES + 1), group = (uint32_t)some(&seed);
        struct raft_msg m = {.type = (enum raft_msg_type)(r >> 8) % (RAFT_READ_REPLY + 1), .from = (raft_id)some(&seed), .to = (raft_id)some(&seed), .term = some(&seed), .index = some(&seed), .index_term = some(&seed), .commit = some(&seed), .context = some(&seed), .reject = r >> 20 & 1, .transfer = r >> 21 & 1, .quiet = r >> 22 & 1};
        m.no_lease = r >> 23 & 1;
        uint64_t term = some(&seed) | 1;
        for (uint32_t i = 0; i < count; i++) {
            uint64_t e = kv_random_next(&seed);
            if (e % 4 == 0 && term < UINT64_MAX) term++;
            entries[i] = (struct log_entry){.term = term, .flags = e >> 8 & 1 ? LOG_ENTRY_CONF : 0, .bytes = kv_slice(data, (e >> 16) % sizeof data)};
        }
        struct kv_buf ours = {0}, theirs = {0};
        peer_put_raft(&ours, group, &m, entries, count);
        pack_generated(group, &m, entries, count, &theirs);
        ck_assert(!ours.failed && kv_slice_eq(kv_buf_slice(&ours), kv_buf_slice(&theirs)));

        struct got got;
        ck_assert_int_eq(read_batch(kv_buf_slice(&ours), 1 << 20, &got), KV_OK);
        ck_assert_uint_eq(got.rafts, 1);
        ck_assert_uint_eq(got.group, group);
        ck_assert(got.message.type == m.type && got.message.from == m.from && got.message.to == m.to && got.message.term == m.term);
        ck_assert(got.message.index == m.index && got.message.index_term == m.index_term && got.message.commit == m.commit);
        ck_assert(got.message.context == m.context && got.message.reject == m.reject && got.message.transfer == m.transfer && got.message.quiet == m.quiet);
        ck_assert(got.message.no_lease == m.no_lease);
        ck_assert_uint_eq(got.message.entry_count, count);
        uint32_t at = 0;
        for (uint32_t k = 0; k < got.message.run_count; k++)
            for (uint32_t i = 0; i < got.runs[k].count; i++, at++)
                ck_assert(got.runs[k].term == entries[at].term && got.runs[k].is_conf == (entries[at].flags != 0));
        ck_assert_uint_eq(at, count);
        for (uint32_t i = 0; i < count; i++)
            ck_assert(got.entries[i].term == entries[i].term && got.entries[i].flags == entries[i].flags && kv_slice_eq(got.entries[i].bytes, entries[i].bytes));
        kv_buf_free(&ours);
        kv_buf_free(&theirs);
    }
}
END_TEST

/* Raft messages are read by hand and the others are not: the order in which they are told stays. */
START_TEST(parts_are_told_in_their_order)
{
    struct kv_buf b = {0};
    struct raft_msg m = {.type = RAFT_HEARTBEAT, .from = 1, .to = 2, .term = 3};
    peer_put_raft(&b, 7, &m, NULL, 0);
    peer_put_load(&b, &(struct peer_load){.group = 7, .range_epoch = 1, .rate = 5});
    peer_put_raft(&b, 8, &m, NULL, 0);
    peer_put_beat(&b, &(struct peer_beat){.sequence = 9});
    struct got got;
    ck_assert_int_eq(read_batch(kv_buf_slice(&b), 1 << 20, &got), KV_OK);
    ck_assert_str_eq(got.order, "brrl");
    ck_assert_uint_eq(got.aheads, 2);
    ck_assert(got.ahead[0] == 7 && got.ahead[1] == 8);
    ck_assert_int_eq(read_batch(kv_buf_slice(&b), 4, &got), KV_TOO_BIG);
    kv_buf_free(&b);
}
END_TEST

static enum kv_err read_raft(const char *bytes, size_t size) /* of one raft message */
{
    struct kv_buf b = {0};
    struct got got;
    kv_buf_append_u8(&b, PEER_FIELD_RAFT << 3 | 2);
    kv_buf_append_u8(&b, (uint8_t)size);
    kv_buf_append(&b, bytes, size);
    enum kv_err err = read_batch(kv_buf_slice(&b), 1 << 16, &got);
    ck_assert_uint_eq(got.rafts, err == KV_OK);
    kv_buf_free(&b);
    return err;
}
#define READ(bytes) read_raft(bytes, sizeof(bytes) - 1)
#define HEAD        "\x08\x07\x10\x04\x18\x01\x20\x02" /* group 7, type 4, from 1, to 2 */

START_TEST(refusals)
{
    ck_assert_int_eq(READ(HEAD), KV_OK);
    ck_assert_int_eq(READ("\x08\x07\x10\x04\x18\x01"), KV_MALFORMED);                                                /* to whom? */
    ck_assert_int_eq(READ(HEAD "\x10\x0D"), KV_MALFORMED);                                                           /* no such type */
    ck_assert_int_eq(READ(HEAD "\x08\x80\x80\x80\x80\x10"), KV_MALFORMED);                                           /* group over 32 bits */
    ck_assert_int_eq(READ(HEAD "\x2A\x01x"), KV_MALFORMED);                                                          /* a term as bytes */
    ck_assert_int_eq(READ(HEAD "\x6A\x01x"), KV_MALFORMED);                                                          /* an entry of no run */
    ck_assert_int_eq(READ(HEAD "\x62\x04\x08\x01\x10\x01"), KV_MALFORMED);                                           /* a run of no entry */
    ck_assert_int_eq(READ(HEAD "\x62\x04\x08\x01\x10\x01\x6A\x01x"), KV_OK);                                         /* one of one */
    ck_assert_int_eq(READ(HEAD "\x62\x04\x08\x01\x10\x02\x6A\x01x"), KV_MALFORMED);                                  /* two of one */
    ck_assert_int_eq(READ(HEAD "\x62\x04\x08\x00\x10\x01\x6A\x01x"), KV_MALFORMED);                                  /* of term 0 */
    ck_assert_int_eq(READ(HEAD "\x62\x04\x08\x01\x10\x00\x62\x04\x08\x01\x10\x01\x6A\x01x\x6A\x01y"), KV_MALFORMED); /* an empty run */
    ck_assert_int_eq(READ(HEAD "\x62\x09\x08\x01\x10\x01"), KV_MALFORMED);                                           /* cut off */
    ck_assert_int_eq(READ(HEAD "\xA2\x06\x01x"), KV_OK);                                                             /* unknown field 100 */
    struct got got;
    ck_assert_int_eq(read_batch(kv_str("\x08\x07"), 1 << 16, &got), KV_MALFORMED); /* a raft message as a number */
    ck_assert_int_eq(read_batch(kv_str("\x0A\x7F"), 1 << 16, &got), KV_MALFORMED); /* cut off */
    ck_assert_int_eq(read_batch(kv_slice("", 0), 1 << 16, &got), KV_OK);
}
END_TEST

UNIT_MAIN("peer_codec", raft_messages_are_peer_proto, parts_are_told_in_their_order, refusals)
