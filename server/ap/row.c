#include "server/ap/row.h"

#include "client/base/mutant.h"
#include "client/base/proto_wire.h"

enum { DOT_BYTES = 16, VARINT_BYTES_MAX = 10 };
enum { EXTENDED = 4, HAS_DOUBTS = 8 }; /* added to the conflict rule */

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

static bool is_extended_lww(const struct ap_row *row)
{
    if (row->clock_count == 0) return false;
    struct ap_dot dot = row->clock[0];
    if (row->expire_stamp != dot.stamp || row->expire_actor != dot.actor) return true;
    if (row->entry_count == 0) return row->expire_ms != 0;
    return row->entries[0].expire_stamp != dot.stamp || row->entries[0].expire_ms != row->expire_ms;
}

bool ap_row_is_extended(const struct ap_row *row)
{
    if (row->expire_age_ms != 0) return true;
    if (row->conflict == KV_CONFLICT_LWW) return is_extended_lww(row);
    if (!has_register(row->conflict)) return false;
    for (uint32_t i = 0; i < row->entry_count; i++) {
        const struct ap_entry *e = &row->entries[i];
        if (e->expire_stamp != 0 || e->seen_stamp != 0 || e->dot.actor == AP_ACTOR_SET) return true;
    }
    return row->expire_actor != 0;
}

static bool has_doubts(const struct ap_row *row)
{
    for (uint32_t i = 0; i < row->entry_count; i++)
        if (row->entries[i].is_doubted) return true;
    return false;
}

static void doubts_get(struct kv_wire_cursor *c, struct ap_row *row)
{
    for (uint32_t i = 0; i < row->entry_count && !c->failed; i++) {
        uint64_t flag = kv_varint_get(c);
        row->entries[i].is_doubted = flag == 1;
        c->failed |= flag > 1;
    }
    c->failed |= !has_doubts(row);
}

/* Most entries have the row's deadline, so an extended row holds the bits that differ. */
static void entry_get(struct kv_wire_cursor *c, const struct ap_row *row, bool is_extended, struct ap_entry *e)
{
    *e = (struct ap_entry){.dot = dot_get(c)};
    e->expire_ms = kv_varint_get(c);
    if (is_extended) {
        e->expire_ms ^= row->expire_ms;
        e->expire_stamp = kv_varint_get(c) ^ row->expire_stamp;
    }
    if (is_extended && row->conflict == KV_CONFLICT_COUNTER) {
        e->seen_stamp = kv_varint_get(c);
        e->seen_total = kv_varint_get(c);
    }
    e->value = kv_wire_bytes_get(c, kv_varint_get(c));
    c->failed |= e->expire_stamp >= AP_STAMP_MAX || e->seen_stamp > e->dot.stamp;
}

/* The write of a plain lww row has set both deadlines. */
static void imply_deadlines(struct ap_row *row)
{
    row->expire_stamp = row->clock[0].stamp;
    row->expire_actor = row->clock[0].actor;
    if (row->entry_count == 0) return;
    row->entries[0].expire_stamp = row->expire_stamp;
    row->expire_ms = row->entries[0].expire_ms;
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
    bool is_extended = (conflict & EXTENDED) != 0, is_doubted = (conflict & HAS_DOUBTS) != 0;
    conflict &= ~(uint64_t)(EXTENDED | HAS_DOUBTS);
    if (c.failed || conflict > KV_CONFLICT_SET || dots > bytes.size / DOT_BYTES || entries > bytes.size / DOT_BYTES)
        return KV_MALFORMED;
    if (conflict == KV_CONFLICT_LWW && (dots != 1 || entries > 1)) return KV_MALFORMED;
    if (!row_reserve(out, dots, entries, arena)) return KV_NO_MEMORY;
    out->conflict = (enum kv_conflict)conflict;
    if (is_extended && conflict == KV_CONFLICT_SIBLINGS) return KV_MALFORMED;
    if (is_extended) out->expire_actor = kv_varint_get(&c);
    if (is_extended) out->expire_age_ms = kv_varint_get(&c);
    if (is_extended || has_register(out->conflict)) {
        out->expire_stamp = kv_varint_get(&c);
        out->expire_ms = kv_varint_get(&c);
        c.failed |= out->expire_stamp >= AP_STAMP_MAX || out->expire_age_ms > out->expire_stamp >> AP_STAMP_SHIFT;
    }
    for (uint32_t i = 0; i < dots && !c.failed; i++) {
        out->clock[out->clock_count++] = dot_get(&c);
        c.failed |= i > 0 && out->clock[i - 1].actor >= out->clock[i].actor;
    }
    for (uint32_t i = 0; i < entries && !c.failed; i++) {
        entry_get(&c, out, is_extended, &out->entries[out->entry_count++]);
        c.failed |= !entry_is_valid(out, i);
    }
    if (is_doubted) doubts_get(&c, out);
    if (c.failed || c.at != c.end) return KV_MALFORMED;
    if (!is_extended && conflict == KV_CONFLICT_LWW) imply_deadlines(out);
    return is_extended && !ap_row_is_extended(out) ? KV_MALFORMED : KV_OK;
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
    bool is_extended = ap_row_is_extended(row), is_doubted = has_doubts(row);
    number_put(out, row->conflict + (is_extended ? EXTENDED : 0) + (is_doubted ? HAS_DOUBTS : 0));
    number_put(out, row->clock_count);
    number_put(out, row->entry_count);
    if (is_extended) number_put(out, row->expire_actor);
    if (is_extended) number_put(out, row->expire_age_ms);
    if (is_extended || has_register(row->conflict)) {
        number_put(out, row->expire_stamp);
        number_put(out, row->expire_ms);
    }
    for (uint32_t i = 0; i < row->clock_count; i++) dot_put(out, row->clock[i]);
    for (uint32_t i = 0; i < row->entry_count; i++) {
        const struct ap_entry *e = &row->entries[i];
        dot_put(out, e->dot);
        number_put(out, e->expire_ms ^ (is_extended ? row->expire_ms : 0));
        if (is_extended) number_put(out, e->expire_stamp ^ row->expire_stamp);
        if (is_extended && row->conflict == KV_CONFLICT_COUNTER) {
            number_put(out, e->seen_stamp);
            number_put(out, e->seen_total);
        }
        number_put(out, e->value.size);
        kv_buf_append_slice(out, e->value);
    }
    for (uint32_t i = 0; is_doubted && i < row->entry_count; i++) number_put(out, row->entries[i].is_doubted);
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

static const struct ap_row *last_deadline(const struct ap_row *a, const struct ap_row *b)
{
    if (a->expire_stamp != b->expire_stamp) return a->expire_stamp > b->expire_stamp ? a : b;
    if (a->expire_actor != b->expire_actor) return a->expire_actor > b->expire_actor ? a : b;
    if (a->expire_ms != b->expire_ms) return a->expire_ms > b->expire_ms ? a : b;
    return a->expire_age_ms > b->expire_age_ms ? a : b;
}

/* Of two deadlines with one stamp the later wins, and none is later than any. */
static void join_deadline(struct ap_entry *e, const struct ap_entry *other)
{
    int order = number_order(other->expire_stamp, e->expire_stamp);
    if (order < 0 || (order == 0 && other->expire_ms - 1 <= e->expire_ms - 1)) return;
    e->expire_stamp = other->expire_stamp;
    e->expire_ms = other->expire_ms;
}

static void join_entry(struct ap_entry *e, const struct ap_entry *same)
{
    join_deadline(e, same);
    e->is_doubted &= same->is_doubted;
}

static void join_lww(const struct ap_row *a, const struct ap_row *b, struct ap_row *out)
{
    const struct ap_row *last = last_writer(a, b), *other = last == a ? b : a;
    if (last->clock_count > 0) out->clock[out->clock_count++] = last->clock[0];
    if (last->entry_count == 0) return;
    out->entries[out->entry_count++] = last->entries[0];
    if (other->entry_count > 0 && dot_order(other->clock[0], last->clock[0]) == 0)
        join_entry(&out->entries[0], &other->entries[0]);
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
        if (order == 0) join_entry(&out->entries[out->entry_count - 1], &b->entries[k]);
        i += order <= 0;
        k += order >= 0;
    }
}

/* Only SETs can differ under one stamp. A SET that loses takes its deadline with it. */
static bool join_tally(struct ap_entry *e, struct ap_entry other, struct kv_arena *arena)
{
    struct ap_tally x = ap_tally_read(e->value), y = ap_tally_read(other.value);
    struct ap_tally joined = x.reset_stamp >= y.reset_stamp ? x : y;
    int order = number_order(other.dot.stamp, e->dot.stamp);
    if (order == 0) order = number_order(y.total, x.total);
    joined.total = order > 0 ? y.total : x.total;
    if (e->dot.actor != AP_ACTOR_SET || order == 0) join_entry(e, &other);
    else if (order > 0) *e = other;
    if (order > 0) e->dot = other.dot;
    if (other.seen_stamp > e->seen_stamp) {
        e->seen_stamp = other.seen_stamp;
        e->seen_total = other.seen_total;
    }
    e->value = ap_tally_write(joined, arena);
    return e->value.data != NULL;
}

static bool join_tallies(const struct ap_row *a, const struct ap_row *b, struct kv_arena *arena, struct ap_row *out)
{
    for (uint32_t i = 0, k = 0; i < a->entry_count || k < b->entry_count;) {
        int order = next_order(a, i, b, k);
        struct ap_entry e = order <= 0 ? a->entries[i] : b->entries[k];
        if (order == 0 && !join_tally(&e, b->entries[k], arena)) return false;
        out->entries[out->entry_count++] = e;
        i += order <= 0;
        k += order >= 0;
    }
    return true;
}

enum kv_err ap_row_join(const struct ap_row *a, const struct ap_row *b, struct kv_arena *arena, struct ap_row *out)
{
    assert(a->conflict == b->conflict && out != a && out != b);
    const struct ap_row *last = last_deadline(a, b);
    *out = (struct ap_row){.conflict = a->conflict,
                           .expire_stamp = last->expire_stamp,
                           .expire_ms = last->expire_ms,
                           .expire_actor = last->expire_actor,
                           .expire_age_ms = last->expire_age_ms};
    if (!row_reserve(out, (size_t)a->clock_count + b->clock_count, (size_t)a->entry_count + b->entry_count, arena))
        return KV_NO_MEMORY;
    if (a->conflict == KV_CONFLICT_COUNTER) return join_tallies(a, b, arena, out) ? KV_OK : KV_NO_MEMORY;
    if (a->conflict == KV_CONFLICT_LWW) join_lww(a, b, out);
    else join_dotted(a, b, out);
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

/* ---- rows stored at feature level 2, where an EXPIRE wrote the value again ---- */

/* Its time goes into the actor, which breaks ties. The top bits lift that above every real actor, and the lowest tell
 * apart EXPIREs of one millisecond. */
#define REWRITE_MARK (UINT64_C(3) << 62)
enum { REWRITE_RANDOM_BITS = AP_STAMP_SHIFT };

/* The entry's deadline looks like one that its write named, but is from an EXPIRE older than the row's deadline. */
static bool is_earlier_rewrite(const struct ap_row *row, const struct ap_entry *e)
{
    return row->conflict == KV_CONFLICT_LWW && e->dot.actor >= REWRITE_MARK &&
           (e->dot.actor - REWRITE_MARK) >> REWRITE_RANDOM_BITS < row->expire_stamp >> AP_STAMP_SHIFT;
}

/* ---- reading ---- */

uint64_t ap_row_stamp(const struct ap_row *row)
{
    uint64_t stamp = row->expire_stamp;
    for (uint32_t i = 0; i < row->clock_count; i++)
        if (row->clock[i].stamp > stamp) stamp = row->clock[i].stamp;
    for (uint32_t i = 0; i < row->entry_count; i++) {
        if (row->entries[i].dot.stamp > stamp) stamp = row->entries[i].dot.stamp;
        if (row->entries[i].expire_stamp > stamp) stamp = row->entries[i].expire_stamp;
    }
    return stamp;
}

uint64_t ap_row_since_ms(const struct ap_row *row)
{
    return (row->expire_stamp >> AP_STAMP_SHIFT) - row->expire_age_ms;
}

static bool has_passed(uint64_t expire_ms, uint64_t now_ms)
{
    return expire_ms != 0 && expire_ms <= now_ms;
}

bool ap_deadline_covers(struct ap_deadline deadline, uint64_t write_stamp)
{
    uint64_t set_ms = deadline.stamp >> AP_STAMP_SHIFT, write_ms = write_stamp >> AP_STAMP_SHIFT;
    return write_stamp <= deadline.stamp || write_ms < deadline.ms || (set_ms >= deadline.ms && write_ms <= set_ms + 1);
}

static struct ap_deadline as_it_covers(uint64_t set_stamp, uint64_t expire_ms, uint64_t write_stamp)
{
    struct ap_deadline deadline = {set_stamp, expire_ms};
    return ap_deadline_covers(deadline, write_stamp) ? deadline : (struct ap_deadline){set_stamp, 0};
}

/* For the write to `e` that had this stamp. */
static struct ap_deadline deadline_at(const struct ap_row *row, const struct ap_entry *e, uint64_t stamp)
{
    if (row->conflict == KV_CONFLICT_SIBLINGS) return (struct ap_deadline){stamp, e->expire_ms};
    struct ap_deadline own = as_it_covers(e->expire_stamp, e->expire_ms, stamp);
    if (MUTANT(ap_deadline_covers_all) && row->conflict != KV_CONFLICT_LWW)
        return (struct ap_deadline){row->expire_stamp, row->expire_ms};
    if (row->expire_ms == 0 && row->expire_actor == 0) return own; /* a delete is no PERSIST for what it did not see */
    bool is_named = own.stamp == stamp && !is_earlier_rewrite(row, e);
    if (is_named || own.stamp >= row->expire_stamp || has_passed(own.ms, ap_row_since_ms(row))) return own;
    return as_it_covers(row->expire_stamp, row->expire_ms, stamp);
}

struct ap_deadline ap_entry_deadline(const struct ap_row *row, const struct ap_entry *e)
{
    return deadline_at(row, e, e->dot.stamp);
}

bool ap_row_has_expired(const struct ap_row *row, uint64_t now_ms)
{
    return has_register(row->conflict) && has_passed(row->expire_ms, now_ms);
}

static struct ap_tally deleted(const struct ap_entry *e)
{
    uint64_t total = ap_tally_read(e->value).total;
    return (struct ap_tally){total, e->dot.stamp, e->dot.actor == AP_ACTOR_SET ? 0 : total};
}

/* An actor that missed an EXPIRE goes on adding to its tally. What the EXPIRE saw of it expires all the same. */
struct ap_tally ap_entry_tally(const struct ap_row *row, const struct ap_entry *e, uint64_t now_ms)
{
    struct ap_tally tally = ap_tally_read(e->value);
    if (e->is_doubted || has_passed(ap_entry_deadline(row, e).ms, now_ms)) return deleted(e);
    if (e->seen_stamp > tally.reset_stamp && has_passed(deadline_at(row, e, e->seen_stamp).ms, now_ms))
        return (struct ap_tally){tally.total, e->seen_stamp, e->seen_total};
    return tally;
}

struct ap_deadline ap_entry_hidden_by(const struct ap_row *row, const struct ap_entry *e, uint64_t now_ms)
{
    uint64_t reset_stamp = row->conflict == KV_CONFLICT_COUNTER ? ap_tally_read(e->value).reset_stamp : 0;
    struct ap_deadline whole = ap_entry_deadline(row, e), seen = deadline_at(row, e, e->seen_stamp);
    if (e->dot.stamp > reset_stamp && has_passed(whole.ms, now_ms)) return whole;
    return e->seen_stamp > reset_stamp && has_passed(seen.ms, now_ms) ? seen : (struct ap_deadline){0};
}

bool ap_entry_is_live(const struct ap_row *row, const struct ap_entry *e, uint64_t now_ms)
{
    if (e->is_doubted || has_passed(ap_entry_deadline(row, e).ms, now_ms)) return false;
    return row->conflict != KV_CONFLICT_COUNTER || e->dot.stamp > ap_tally_read(e->value).reset_stamp;
}

bool ap_row_is_live(const struct ap_row *row, uint64_t now_ms)
{
    for (uint32_t i = 0; i < row->entry_count; i++)
        if (ap_entry_is_live(row, &row->entries[i], now_ms)) return true;
    return false;
}

/* ---- deleting ---- */

enum kv_err ap_row_doubt(struct kv_slice bytes, uint64_t stamp, struct kv_arena *arena, struct kv_buf *out)
{
    struct ap_row row;
    enum kv_err err = ap_row_decode(bytes, arena, &row);
    if (err != KV_OK) return err;
    for (uint32_t i = 0; i < row.entry_count; i++) row.entries[i].is_doubted |= row.entries[i].dot.stamp < stamp;
    ap_row_encode(&row, out);
    return out->failed ? KV_NO_MEMORY : KV_OK;
}

bool ap_row_trim(struct ap_row *row, uint64_t settled_ms)
{
    if (row->conflict != KV_CONFLICT_SET && row->conflict != KV_CONFLICT_SIBLINGS) return false;
    uint32_t count = row->entry_count;
    row->entry_count = 0;
    for (uint32_t i = 0; i < count; i++)
        if (!has_passed(ap_entry_deadline(row, &row->entries[i]).ms, settled_ms))
            row->entries[row->entry_count++] = row->entries[i];
    return row->entry_count < count;
}

/* The stamp rises by the least, so that a concurrent EXPIRE wins. */
void ap_row_clear_deadline(struct ap_row *row)
{
    assert(row->conflict != KV_CONFLICT_LWW);
    if (row->expire_ms == 0) return;
    row->expire_stamp++;
    row->expire_ms = row->expire_actor = row->expire_age_ms = 0;
}

bool ap_row_clear_values(struct ap_row *row, struct kv_arena *arena)
{
    assert(row->conflict != KV_CONFLICT_LWW);
    if (row->conflict != KV_CONFLICT_COUNTER) row->entry_count = 0;
    for (uint32_t i = 0; i < row->entry_count; i++) {
        row->entries[i].value = ap_tally_write(deleted(&row->entries[i]), arena);
        if (row->entries[i].value.data == NULL) return false;
    }
    return true;
}

bool ap_row_clear(struct ap_row *row, struct kv_arena *arena)
{
    ap_row_clear_deadline(row);
    return ap_row_clear_values(row, arena);
}
