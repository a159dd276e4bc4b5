#include <assert.h>

#include "client/base/proto_wire.h"
#include "server/cluster/net/peer_codec.h"

/* Message Raft of peer.proto, packed and unpacked by hand: with many partitions each write has messages of its own, four at least,
 * and the generated code took three per cent of what the loops spend on a put. The bytes are those of the generated code, which the unit
 * test holds it to.
 *
 * Unpacking copies no entry. Fields may come in any order, the last of several counts, and unknown ones are skipped; all else that
 * we would never write is malformed. */
enum field {
    FIELD_GROUP = 1,
    FIELD_TYPE = 2,
    FIELD_FROM = 3,
    FIELD_TO = 4,
    FIELD_TERM = 5,
    FIELD_INDEX = 6,
    FIELD_INDEX_TERM = 7,
    FIELD_COMMIT = 8,
    FIELD_CONTEXT = 9,
    FIELD_REJECT = 10,
    FIELD_TRANSFER = 11,
    FIELD_RUNS = 12,
    FIELD_ENTRIES = 13,
    FIELD_QUIET = 14,
    FIELD_OVERTAKES = 15,
    FIELD_NO_LEASE = 16,
    FIELD_LAST = FIELD_NO_LEASE
};
enum run_field { RUN_TERM = 1,
                 RUN_COUNT = 2,
                 RUN_CONF = 3 };
enum { RUNS_MAX = 1024,
       ENTRIES_MAX = 4096 };

/* ---- packing ---- */

/* The next entries of one term and kind; at least one. */
static uint32_t run_length(const struct log_entry *entries, uint32_t count)
{
    uint32_t n = 1;
    while (n < count && entries[n].term == entries[0].term && ((entries[n].flags ^ entries[0].flags) & LOG_ENTRY_CONF) == 0) n++;
    return n;
}

static size_t run_size(const struct log_entry *first, uint32_t count)
{
    return 2 + kv_varint_size(first->term) + kv_varint_size(count) + (first->flags & LOG_ENTRY_CONF ? 2 : 0);
}

static uint8_t *run_put(uint8_t *p, const struct log_entry *first, uint32_t count)
{
    p = kv_varint_put(kv_wire_tag_put(p, FIELD_RUNS, KV_WIRE_BYTES), run_size(first, count));
    p = kv_varint_put(kv_wire_tag_put(p, RUN_TERM, KV_WIRE_VARINT), first->term);
    p = kv_varint_put(kv_wire_tag_put(p, RUN_COUNT, KV_WIRE_VARINT), count);
    return kv_wire_number_put(p, RUN_CONF, (first->flags & LOG_ENTRY_CONF) != 0);
}

/* How many of the entries fit; *size: of them, and their runs, in the message. */
static uint32_t entries_size(const struct log_entry *entries, uint32_t count, size_t *size)
{
    uint32_t runs = 0, n = 0;
    if (count > ENTRIES_MAX) count = ENTRIES_MAX;
    for (uint32_t length; n < count && runs < RUNS_MAX; n += length, runs++) {
        length = run_length(entries + n, count - n);
        *size += kv_wire_bytes_size(run_size(entries + n, length));
        for (uint32_t i = n; i < n + length; i++) *size += kv_wire_bytes_size(entries[i].bytes.size);
    }
    return n;
}

enum { NUMBERS_BYTES_MAX = FIELD_RUNS * (1 + 10), NO_LEASE_BYTES = 3 /* its tag takes two */ };

static uint8_t *numbers_put(uint8_t *p, uint32_t group, const struct raft_msg *m)
{
    p = kv_varint_put(kv_wire_tag_put(p, FIELD_GROUP, KV_WIRE_VARINT), group);
    p = kv_varint_put(kv_wire_tag_put(p, FIELD_TYPE, KV_WIRE_VARINT), (uint64_t)m->type);
    p = kv_varint_put(kv_wire_tag_put(p, FIELD_FROM, KV_WIRE_VARINT), m->from);
    p = kv_varint_put(kv_wire_tag_put(p, FIELD_TO, KV_WIRE_VARINT), m->to);
    p = kv_wire_number_put(p, FIELD_TERM, m->term);
    p = kv_wire_number_put(p, FIELD_INDEX, m->index);
    p = kv_wire_number_put(p, FIELD_INDEX_TERM, m->index_term);
    p = kv_wire_number_put(p, FIELD_COMMIT, m->commit);
    p = kv_wire_number_put(p, FIELD_CONTEXT, m->context);
    p = kv_wire_number_put(p, FIELD_REJECT, m->reject);
    return kv_wire_number_put(p, FIELD_TRANSFER, m->transfer);
}

void peer_put_raft(struct kv_buf *b, uint32_t group, const struct raft_msg *m, const struct log_entry *entries, uint32_t entry_count)
{
    uint8_t numbers[NUMBERS_BYTES_MAX]; /* to know their size */
    size_t numbers_size = (size_t)(numbers_put(numbers, group, m) - numbers);
    size_t size = numbers_size + kv_wire_number_size(m->quiet) + kv_wire_number_size(m->overtakes) +
                  (m->no_lease ? NO_LEASE_BYTES : 0);
    uint32_t count = entries_size(entries, entry_count, &size);
    uint8_t *into = kv_buf_reserve(b, kv_wire_bytes_size(size));
    if (into == NULL) return;

    uint8_t *p = kv_varint_put(kv_wire_tag_put(into, PEER_FIELD_RAFT, KV_WIRE_BYTES), size);
    memcpy(p, numbers, numbers_size);
    p += numbers_size;
    for (uint32_t i = 0, length; i < count; i += length) {
        length = run_length(entries + i, count - i);
        p = run_put(p, entries + i, length);
    }
    for (uint32_t i = 0; i < count; i++) p = kv_wire_bytes_put(p, FIELD_ENTRIES, entries[i].bytes);
    p = kv_wire_number_put(p, FIELD_QUIET, m->quiet);
    p = kv_wire_number_put(p, FIELD_OVERTAKES, m->overtakes);
    if (m->no_lease) p = kv_varint_put(kv_varint_put(p, FIELD_NO_LEASE << 3 | KV_WIRE_VARINT), 1);
    assert(p == into + kv_wire_bytes_size(size));
    kv_buf_commit(b, kv_wire_bytes_size(size));
}

/* ---- unpacking ---- */

uint32_t peer_raft_group(struct kv_slice message)
{
    struct kv_wire_cursor c = kv_wire_cursor(message);
    struct kv_wire_item i;
    bool is_first = kv_wire_next(&c, &i) && i.field == FIELD_GROUP && kv_wire_number_is(&i, KV_WIRE_VARINT, UINT32_MAX);
    return is_first ? (uint32_t)i.number : 0;
}

static bool read_run(struct kv_slice bytes, struct raft_run *out)
{
    struct kv_wire_cursor c = kv_wire_cursor(bytes);
    bool fits = true;
    *out = (struct raft_run){0};
    for (struct kv_wire_item i; kv_wire_next(&c, &i);) {
        if (i.field > RUN_CONF) continue;
        fits &= kv_wire_number_is(&i, KV_WIRE_VARINT, i.field == RUN_COUNT ? UINT32_MAX : UINT64_MAX);
        if (i.field == RUN_TERM) out->term = i.number;
        else if (i.field == RUN_COUNT) out->count = (uint32_t)i.number;
        else out->is_conf = i.number != 0;
    }
    return fits && !c.failed && out->term != 0 && out->count != 0;
}

/* Runs say of what term and kind the entries are, and stand for all of them. */
static enum kv_err read_entries(struct kv_slice message, struct raft_msg *m, struct kv_arena *arena, struct log_entry **out)
{
    struct raft_run *runs = kv_arena_alloc(arena, m->run_count * sizeof *runs);
    struct log_entry *entries = kv_arena_alloc(arena, m->entry_count * sizeof *entries);
    if (runs == NULL || entries == NULL) return KV_TOO_BIG;
    struct kv_wire_cursor c = kv_wire_cursor(message);
    uint32_t run = 0, entry = 0, of_runs = 0;
    for (struct kv_wire_item i; kv_wire_next(&c, &i);) {
        if (i.field == FIELD_ENTRIES) entries[entry++].bytes = i.bytes;
        if (i.field != FIELD_RUNS) continue;
        if (!read_run(i.bytes, &runs[run]) || runs[run].count > m->entry_count - of_runs) return KV_MALFORMED;
        of_runs += runs[run++].count;
    }
    if (of_runs != m->entry_count) return KV_MALFORMED;
    entry = 0;
    for (run = 0; run < m->run_count; run++)
        for (uint32_t i = 0; i < runs[run].count; i++, entry++) {
            entries[entry].term = runs[run].term;
            entries[entry].flags = runs[run].is_conf ? LOG_ENTRY_CONF : 0;
        }
    m->runs = runs;
    *out = entries;
    return KV_OK;
}

/* The numbers that come next in the order in which we write them, which nearly always are all: no jump depends on what was read. */
static inline __attribute__((always_inline)) void read_numbers(struct kv_wire_cursor *c,
                                                               uint64_t numbers[FIELD_LAST + 1], uint32_t *seen)
{
#pragma GCC unroll 16
    for (unsigned field = FIELD_GROUP; field < FIELD_RUNS; field++) {
        if (c->at == c->end || *c->at != (field << 3 | KV_WIRE_VARINT)) continue;
        c->at++;
        numbers[field] = kv_varint_get(c);
        *seen |= 1u << field;
    }
}

/* All but the runs and the entries, which are in `*rest`. */
static inline __attribute__((always_inline)) bool read_head(struct kv_slice message, uint32_t *group,
                                                            struct raft_msg *out, struct kv_slice *rest)
{
    struct raft_msg m = {0};
    struct kv_wire_cursor c = kv_wire_cursor(message);
    uint64_t n[FIELD_LAST + 1] = {0};
    uint32_t seen = 0;
    bool fits = true;
    read_numbers(&c, n, &seen);
    *rest = kv_slice(c.at, (size_t)(c.end - c.at));
    for (struct kv_wire_item i; !c.failed && kv_wire_next(&c, &i);) {
        if (i.field > FIELD_LAST) continue; /* of a later version */
        bool is_entries = i.field == FIELD_RUNS || i.field == FIELD_ENTRIES;
        fits &= i.wire == (is_entries ? KV_WIRE_BYTES : KV_WIRE_VARINT);
        m.run_count += i.field == FIELD_RUNS;
        m.entry_count += i.field == FIELD_ENTRIES;
        n[i.field] = i.number;
        seen |= 1u << i.field;
    }
    enum { REQUIRED = 1 << FIELD_GROUP | 1 << FIELD_TYPE | 1 << FIELD_FROM | 1 << FIELD_TO };
    fits &= (n[FIELD_GROUP] | n[FIELD_FROM] | n[FIELD_TO]) <= UINT32_MAX && n[FIELD_TYPE] <= RAFT_READ_REPLY;
    if (c.failed || !fits || (seen & REQUIRED) != REQUIRED || m.entry_count > ENTRIES_MAX ||
        m.run_count > m.entry_count)
        return false;
    m.type = (enum raft_msg_type)n[FIELD_TYPE];
    m.from = (raft_id)n[FIELD_FROM];
    m.to = (raft_id)n[FIELD_TO];
    m.term = n[FIELD_TERM];
    m.index = n[FIELD_INDEX];
    m.index_term = n[FIELD_INDEX_TERM];
    m.commit = n[FIELD_COMMIT];
    m.context = n[FIELD_CONTEXT];
    m.reject = n[FIELD_REJECT] != 0;
    m.transfer = n[FIELD_TRANSFER] != 0;
    m.quiet = n[FIELD_QUIET] != 0;
    m.overtakes = n[FIELD_OVERTAKES] != 0;
    m.no_lease = n[FIELD_NO_LEASE] != 0;
    *group = (uint32_t)n[FIELD_GROUP];
    *out = m;
    return true;
}

bool peer_raft_head(struct kv_slice message, uint32_t *group, struct raft_msg *out)
{
    struct kv_slice rest;
    return read_head(message, group, out, &rest);
}

enum kv_err peer_raft_read(struct kv_slice message, struct kv_arena *arena, const struct peer_reader *reader)
{
    struct raft_msg m;
    struct kv_slice rest;
    uint32_t group;
    if (!read_head(message, &group, &m, &rest)) return KV_MALFORMED;
    struct log_entry *entries = NULL;
    enum kv_err err = m.entry_count == 0 ? KV_OK : read_entries(rest, &m, arena, &entries);
    if (err == KV_OK) reader->raft(reader->context, group, &m, entries);
    return err;
}
