#include "server/quorum/row.h"

#include "client/base/proto_wire.h"

enum { DOT_BYTES = 16, VARINT_BYTES_MAX = 10 };

static bool has_register(enum kv_conflict conflict)
{
    return conflict == KV_CONFLICT_COUNTER || conflict == KV_CONFLICT_SET;
}

static int number_order(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

static int dot_order(struct ap_dot a, struct ap_dot b)
{
    return a.actor != b.actor ? number_order(a.actor, b.actor) : number_order(a.stamp, b.stamp);
}

static bool row_reserve(struct ap_row *row, size_t dots, size_t entries, struct kv_arena *arena)
{
    row->clock = kv_arena_alloc(arena, (dots + 1) * sizeof *row->clock);
    row->entries = kv_arena_alloc(arena, (entries + 1) * sizeof *row->entries);
    return row->clock != NULL && row->entries != NULL;
}

struct ap_tally ap_tally_read(struct kv_slice value)
{
    assert(value.size == AP_TALLY_BYTES);
    return (struct ap_tally){le64_get(value.data), le64_get(value.data + 8), le64_get(value.data + 16)};
}

struct kv_slice ap_tally_write(struct ap_tally tally, struct kv_arena *arena)
{
    uint8_t bytes[AP_TALLY_BYTES];
    le64_put(bytes, tally.total);
    le64_put(bytes + 8, tally.reset_stamp);
    le64_put(bytes + 16, tally.reset_total);
    return kv_arena_copy(arena, kv_slice(bytes, sizeof bytes));
}

/* ---- encoding ---- */

static struct ap_dot dot_get(struct kv_wire_cursor *c)
{
    struct kv_slice bytes = kv_wire_bytes_get(c, DOT_BYTES);
    if (bytes.size != DOT_BYTES) return (struct ap_dot){0};
    struct ap_dot dot = {le64_get(bytes.data), le64_get(bytes.data + 8)};
    c->failed |= dot.stamp >= AP_STAMP_MAX;
    return dot;
}

static bool entry_is_valid(const struct ap_row *row, uint32_t at)
{
    const struct ap_entry *e = &row->entries[at];
    if (row->conflict == KV_CONFLICT_COUNTER)
        return e->value.size == AP_TALLY_BYTES && (at == 0 || e[-1].dot.actor < e->dot.actor);
    return ap_row_covers(row, e->dot) && (at == 0 || dot_order(e[-1].dot, e->dot) < 0);
}

enum kv_err ap_row_decode(struct kv_slice bytes, struct kv_arena *arena, struct ap_row *out)
{
    *out = (struct ap_row){0};
    if (bytes.size == 0) return KV_OK;
    struct kv_wire_cursor c = kv_wire_cursor(bytes);
    uint64_t conflict = kv_varint_get(&c), dots = kv_varint_get(&c), entries = kv_varint_get(&c);
    if (c.failed || conflict > KV_CONFLICT_SET || dots > bytes.size / DOT_BYTES || entries > bytes.size / DOT_BYTES)
        return KV_MALFORMED;
    if (conflict == KV_CONFLICT_LWW && (dots != 1 || entries > 1)) return KV_MALFORMED;
    if (!row_reserve(out, dots, entries, arena)) return KV_NO_MEMORY;
    out->conflict = (enum kv_conflict)conflict;
    if (has_register(out->conflict)) {
        out->expire_stamp = kv_varint_get(&c);
        out->expire_ms = kv_varint_get(&c);
        c.failed |= out->expire_stamp >= AP_STAMP_MAX;
    }
    for (uint32_t i = 0; i < dots && !c.failed; i++) {
        out->clock[out->clock_count++] = dot_get(&c);
        c.failed |= i > 0 && out->clock[i - 1].actor >= out->clock[i].actor;
    }
    for (uint32_t i = 0; i < entries && !c.failed; i++) {
        struct ap_entry *e = &out->entries[out->entry_count++];
        e->dot = dot_get(&c);
        e->expire_ms = kv_varint_get(&c);
        e->value = kv_wire_bytes_get(&c, kv_varint_get(&c));
        c.failed |= !entry_is_valid(out, i);
    }
    return c.failed || c.at != c.end ? KV_MALFORMED : KV_OK;
}

static void number_put(struct kv_buf *out, uint64_t number)
{
    uint8_t *to = kv_buf_reserve(out, VARINT_BYTES_MAX);
    if (to != NULL) kv_buf_commit(out, (size_t)(kv_varint_put(to, number) - to));
}

static void dot_put(struct kv_buf *out, struct ap_dot dot)
{
    uint8_t bytes[DOT_BYTES];
    le64_put(bytes, dot.actor);
    le64_put(bytes + 8, dot.stamp);
    kv_buf_append(out, bytes, sizeof bytes);
}

void ap_row_encode(const struct ap_row *row, struct kv_buf *out)
{
    number_put(out, row->conflict);
    number_put(out, row->clock_count);
    number_put(out, row->entry_count);
    if (has_register(row->conflict)) {
        number_put(out, row->expire_stamp);
        number_put(out, row->expire_ms);
    }
    for (uint32_t i = 0; i < row->clock_count; i++) dot_put(out, row->clock[i]);
    for (uint32_t i = 0; i < row->entry_count; i++) {
        const struct ap_entry *e = &row->entries[i];
        dot_put(out, e->dot);
        number_put(out, e->expire_ms);
        number_put(out, e->value.size);
        kv_buf_append_slice(out, e->value);
    }
}

/* ---- merging ---- */

bool ap_row_covers(const struct ap_row *row, struct ap_dot dot)
{
    uint32_t low = 0, high = row->clock_count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (row->clock[middle].actor == dot.actor) return row->clock[middle].stamp >= dot.stamp;
        if (row->clock[middle].actor < dot.actor) low = middle + 1;
        else high = middle;
    }
    return false;
}

static const struct ap_row *last_writer(const struct ap_row *a, const struct ap_row *b)
{
    if (a->clock_count == 0 || b->clock_count == 0) return a->clock_count == 0 ? b : a;
    struct ap_dot x = a->clock[0], y = b->clock[0];
    return (x.stamp != y.stamp ? x.stamp > y.stamp : x.actor > y.actor) ? a : b;
}

static void join_clocks(const struct ap_row *a, const struct ap_row *b, struct ap_row *out)
{
    for (uint32_t i = 0, k = 0; i < a->clock_count || k < b->clock_count;) {
        bool is_a = k == b->clock_count || (i < a->clock_count && dot_order(a->clock[i], b->clock[k]) < 0);
        struct ap_dot dot = is_a ? a->clock[i++] : b->clock[k++];
        if (out->clock_count > 0 && out->clock[out->clock_count - 1].actor == dot.actor) out->clock_count--;
        out->clock[out->clock_count++] = dot;
    }
}

/* Which row's next entry comes first: negative for a's, positive for b's, 0 if they are the same. */
static int next_order(const struct ap_row *a, uint32_t i, const struct ap_row *b, uint32_t k)
{
    if (i == a->entry_count || k == b->entry_count) return i == a->entry_count ? 1 : -1;
    struct ap_dot x = a->entries[i].dot, y = b->entries[k].dot;
    return a->conflict == KV_CONFLICT_COUNTER ? number_order(x.actor, y.actor) : dot_order(x, y);
}

static void join_dotted(const struct ap_row *a, const struct ap_row *b, struct ap_row *out)
{
    join_clocks(a, b, out);
    for (uint32_t i = 0, k = 0; i < a->entry_count || k < b->entry_count;) {
        int order = next_order(a, i, b, k);
        const struct ap_entry *e = order <= 0 ? &a->entries[i] : &b->entries[k];
        if (order == 0 || !ap_row_covers(order < 0 ? b : a, e->dot)) out->entries[out->entry_count++] = *e;
        i += order <= 0;
        k += order >= 0;
    }
}

static bool join_tallies(const struct ap_row *a, const struct ap_row *b, struct kv_arena *arena, struct ap_row *out)
{
    for (uint32_t i = 0, k = 0; i < a->entry_count || k < b->entry_count;) {
        int order = next_order(a, i, b, k);
        struct ap_entry e = order <= 0 ? a->entries[i] : b->entries[k];
        if (order == 0) {
            struct ap_tally x = ap_tally_read(e.value), y = ap_tally_read(b->entries[k].value);
            struct ap_tally joined = x.reset_stamp >= y.reset_stamp ? x : y;
            bool is_newer = b->entries[k].dot.stamp > e.dot.stamp;
            joined.total = is_newer ? y.total : x.total;
            if (is_newer) e.dot = b->entries[k].dot;
            e.value = ap_tally_write(joined, arena);
            if (e.value.data == NULL) return false;
        }
        out->entries[out->entry_count++] = e;
        i += order <= 0;
        k += order >= 0;
    }
    return true;
}

enum kv_err ap_row_join(const struct ap_row *a, const struct ap_row *b, struct kv_arena *arena, struct ap_row *out)
{
    assert(a->conflict == b->conflict && out != a && out != b);
    if (a->conflict == KV_CONFLICT_LWW) {
        *out = *last_writer(a, b);
        return KV_OK;
    }
    bool is_a = a->expire_stamp != b->expire_stamp ? a->expire_stamp > b->expire_stamp : a->expire_ms > b->expire_ms;
    *out = (struct ap_row){
        .conflict = a->conflict, .expire_stamp = (is_a ? a : b)->expire_stamp, .expire_ms = (is_a ? a : b)->expire_ms};
    if (!row_reserve(out, (size_t)a->clock_count + b->clock_count, (size_t)a->entry_count + b->entry_count, arena))
        return KV_NO_MEMORY;
    if (a->conflict == KV_CONFLICT_COUNTER) return join_tallies(a, b, arena, out) ? KV_OK : KV_NO_MEMORY;
    join_dotted(a, b, out);
    return KV_OK;
}

enum kv_err ap_row_merge(struct kv_slice a, struct kv_slice b, struct kv_arena *arena, struct kv_buf *out)
{
    struct ap_row x, y, joined;
    enum kv_err err = ap_row_decode(a, arena, &x);
    if (err == KV_OK) err = ap_row_decode(b, arena, &y);
    if (err != KV_OK) return err;
    if (a.size == 0 || b.size == 0) {
        kv_buf_append_slice(out, a.size == 0 ? b : a);
    } else {
        err = x.conflict == y.conflict ? ap_row_join(&x, &y, arena, &joined) : KV_MALFORMED;
        if (err == KV_OK) ap_row_encode(&joined, out);
    }
    return err == KV_OK && out->failed ? KV_NO_MEMORY : err;
}

/* ---- reading ---- */

uint64_t ap_row_stamp(const struct ap_row *row)
{
    uint64_t stamp = row->expire_stamp;
    for (uint32_t i = 0; i < row->clock_count; i++)
        if (row->clock[i].stamp > stamp) stamp = row->clock[i].stamp;
    for (uint32_t i = 0; row->conflict == KV_CONFLICT_COUNTER && i < row->entry_count; i++)
        if (row->entries[i].dot.stamp > stamp) stamp = row->entries[i].dot.stamp;
    return stamp;
}

bool ap_row_has_expired(const struct ap_row *row, uint64_t now_ms)
{
    return row->expire_ms != 0 && row->expire_ms <= now_ms;
}

bool ap_entry_is_live(const struct ap_row *row, const struct ap_entry *e, uint64_t now_ms)
{
    if (ap_row_has_expired(row, now_ms) || (e->expire_ms != 0 && e->expire_ms <= now_ms)) return false;
    return row->conflict != KV_CONFLICT_COUNTER || e->dot.stamp > ap_tally_read(e->value).reset_stamp;
}

bool ap_row_is_live(const struct ap_row *row, uint64_t now_ms)
{
    for (uint32_t i = 0; i < row->entry_count; i++)
        if (ap_entry_is_live(row, &row->entries[i], now_ms)) return true;
    return false;
}

bool ap_row_clear(struct ap_row *row, struct kv_arena *arena)
{
    assert(row->conflict != KV_CONFLICT_LWW);
    row->expire_stamp += row->expire_ms != 0;
    row->expire_ms = 0;
    if (row->conflict != KV_CONFLICT_COUNTER) row->entry_count = 0;
    for (uint32_t i = 0; i < row->entry_count; i++) {
        struct ap_entry *e = &row->entries[i];
        uint64_t total = ap_tally_read(e->value).total;
        e->value = ap_tally_write((struct ap_tally){total, e->dot.stamp, total}, arena);
        if (e->value.data == NULL) return false;
    }
    return true;
}
