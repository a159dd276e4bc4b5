#include "server/commands/types/hll.h"

#include <math.h>

#include "client/base/endian.h"
#include "server/commands/types/portable_math.h"
#include "server/commands/types/vector_clones.h"

/* One set of registers has many sparse encodings. The same additions must give the same bytes as in Redis, so a sparse
 * value is edited in place: the run of a register is split, and only runs near it are joined. */

enum {
    INDEX_BITS = 14,
    RANK_MAX = 64 - INDEX_BITS + 1,
    REGISTER_BITS = 6,
    REGISTER_MASK = (1 << REGISTER_BITS) - 1,
    ENCODING_AT = 4,
    COUNT_AT = 8,
    STALE_AT = 15,
    STALE_BIT = 0x80,
    DENSE = 0,
    SPARSE = 1,
    VALUE_RUN = 0x80,
    LONG_ZERO_RUN = 0x40,
    SHORT_ZERO_RUN_MAX = 64,
    VALUE_RUN_MAX = 4,
    SPARSE_RANK_MAX = 32,
    JOIN_STEPS = 5
};
static const uint8_t magic[] = {'H', 'Y', 'L', 'L'};

bool hll_has_header(struct kv_slice value)
{
    if (value.size < HLL_HEADER_BYTES || memcmp(value.data, magic, sizeof magic) != 0) return false;
    return hll_is_dense(value) ? value.size == HLL_DENSE_BYTES : value.data[ENCODING_AT] == SPARSE;
}

bool hll_is_dense(struct kv_slice value)
{
    return value.data[ENCODING_AT] == DENSE;
}

bool hll_cached_count(struct kv_slice value, int64_t *out)
{
    if ((value.data[STALE_AT] & STALE_BIT) != 0) return false;
    *out = (int64_t)le64_get(value.data + COUNT_AT);
    return true;
}

/* ---- dense: four registers in each three bytes ---- */

static uint32_t group_get(const uint8_t *value, uint32_t index)
{
    const uint8_t *at = value + HLL_HEADER_BYTES + (size_t)(index / 4) * 3;
    return at[0] | (uint32_t)at[1] << 8 | (uint32_t)at[2] << 16;
}

static uint8_t dense_get(const uint8_t *value, uint32_t index)
{
    return group_get(value, index) >> (index % 4 * REGISTER_BITS) & REGISTER_MASK;
}

static void dense_put(uint8_t *value, uint32_t index, uint8_t rank)
{
    uint32_t shift = index % 4 * REGISTER_BITS;
    uint32_t group = (group_get(value, index) & ~((uint32_t)REGISTER_MASK << shift)) | (uint32_t)rank << shift;
    uint8_t *at = value + HLL_HEADER_BYTES + (size_t)(index / 4) * 3;
    for (int i = 0; i < 3; i++) at[i] = (uint8_t)(group >> 8 * i);
}

/* A block of 32 registers takes 24 bytes. Each word of a vector has the three bytes or four registers of a group. */
enum { BLOCK_REGISTERS = 32, BLOCK_PACKED_BYTES = 24, BLOCK_SPARE_BYTES = BLOCK_REGISTERS - BLOCK_PACKED_BYTES };
typedef uint8_t block_bytes __attribute__((vector_size(BLOCK_REGISTERS)));
typedef uint32_t block_words __attribute__((vector_size(BLOCK_REGISTERS)));
static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "the first byte of a word is its lowest");
static_assert((int)HLL_HEADER_BYTES >= (int)BLOCK_SPARE_BYTES, "a block is loaded with the bytes that precede it");

VECTOR_CLONES static void dense_merge(struct hll_registers *into, const uint8_t *value)
{
    const uint8_t *at = value + HLL_HEADER_BYTES - BLOCK_SPARE_BYTES;
    for (uint32_t i = 0; i < HLL_REGISTERS; i += BLOCK_REGISTERS, at += BLOCK_PACKED_BYTES) {
        block_bytes packed;
        memcpy(&packed, at, sizeof packed);
        block_words w = (block_words)__builtin_shufflevector(packed, packed, 8, 9, 10, 10, 11, 12, 13, 13, 14, 15, 16,
                                                             16, 17, 18, 19, 19, 20, 21, 22, 22, 23, 24, 25, 25, 26, 27,
                                                             28, 28, 29, 30, 31, 31);
        block_bytes ranks = (block_bytes)((w & 0x3f) | (w << 2 & 0x3f00) | (w << 4 & 0x3f0000) | (w << 6 & 0x3f000000));
        block_bytes old;
        memcpy(&old, into->at + i, sizeof old);
        old ^= (old ^ ranks) & (block_bytes)(ranks > old);
        memcpy(into->at + i, &old, sizeof old);
    }
}

VECTOR_CLONES static void dense_fill(uint8_t *value, const struct hll_registers *from)
{
    uint8_t *at = value + HLL_HEADER_BYTES;
    for (uint32_t i = 0; i < HLL_REGISTERS; i += BLOCK_REGISTERS, at += BLOCK_PACKED_BYTES) {
        block_words w;
        memcpy(&w, from->at + i, sizeof w);
        block_bytes groups =
            (block_bytes)((w & 0x3f) | (w & 0x3f00) >> 2 | (w & 0x3f0000) >> 4 | (w & 0x3f000000) >> 6);
        block_bytes packed =
            __builtin_shufflevector(groups, groups, 0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, 16, 17, 18, 20, 21, 22, 24,
                                    25, 26, 28, 29, 30, -1, -1, -1, -1, -1, -1, -1, -1);
        memcpy(at, &packed, BLOCK_PACKED_BYTES);
    }
}

/* ---- sparse ---- */

struct run {
    uint32_t length;
    uint8_t rank, size_bytes;
};

/* False: no whole run begins at `offset`. */
static inline bool run_read(struct kv_slice value, size_t offset, struct run *out)
{
    if (offset >= value.size) return false;
    uint32_t code = value.data[offset];
    if (code >= VALUE_RUN) *out = (struct run){(code & 3) + 1, (uint8_t)((code >> 2 & 31) + 1), 1};
    else if (code < LONG_ZERO_RUN) *out = (struct run){code + 1, 0, 1};
    else if (offset + 1 < value.size) *out = (struct run){((code & 63) << 8 | value.data[offset + 1]) + 1, 0, 2};
    else return false;
    return true;
}

/* Returns the bytes written: none for an empty run. */
static size_t run_write(uint8_t *out, uint8_t rank, uint32_t length)
{
    assert(rank <= SPARSE_RANK_MAX && length <= (rank == 0 ? HLL_REGISTERS : VALUE_RUN_MAX));
    if (length == 0) return 0;
    if (rank == 0 && length > SHORT_ZERO_RUN_MAX) {
        out[0] = (uint8_t)(LONG_ZERO_RUN | (length - 1) >> 8);
        out[1] = (uint8_t)(length - 1);
        return 2;
    }
    out[0] = (uint8_t)((rank == 0 ? 0 : VALUE_RUN | (rank - 1U) << 2) | (length - 1));
    return 1;
}

static bool sparse_merge(struct hll_registers *into, struct kv_slice value)
{
    size_t offset = HLL_HEADER_BYTES;
    uint32_t first = 0;
    for (struct run r; first < HLL_REGISTERS && run_read(value, offset, &r); offset += r.size_bytes) {
        for (uint32_t i = first; r.rank > 0 && i < first + r.length && i < HLL_REGISTERS; i++)
            if (into->at[i] < r.rank) into->at[i] = r.rank;
        first += r.length;
    }
    return first == HLL_REGISTERS && offset == value.size;
}

static void splice(struct hll *h, size_t offset, size_t removed, struct kv_slice added)
{
    assert(offset + removed <= h->size && h->size - removed + added.size <= HLL_SPARSE_BYTES_MAX);
    memmove(h->bytes + offset + added.size, h->bytes + offset + removed, h->size - offset - removed);
    memcpy(h->bytes + offset, added.data, added.size);
    h->size = h->size - removed + added.size;
}

static void join_runs(struct hll *h, size_t offset)
{
    struct run r, next;
    for (int step = 0; step < JOIN_STEPS && run_read(kv_slice(h->bytes, h->size), offset, &r); step++) {
        uint8_t joined[2];
        if (r.rank > 0 && run_read(kv_slice(h->bytes, h->size), offset + 1, &next) && next.rank == r.rank &&
            r.length + next.length <= VALUE_RUN_MAX)
            splice(h, offset, 2, kv_slice(joined, run_write(joined, r.rank, r.length + next.length)));
        else offset += r.size_bytes;
    }
}

/* Finds the run of a register, and leaves the resume point at the run before it, or at the first. */
static bool find_run(struct hll *h, uint32_t index, struct run *r, size_t *offset, uint32_t *first)
{
    struct kv_slice value = kv_slice(h->bytes, h->size);
    if (!run_read(value, h->resume_offset, r) || index < h->resume_register + r->length) {
        h->resume_offset = HLL_HEADER_BYTES;
        h->resume_register = 0;
    }
    *first = h->resume_register;
    for (*offset = h->resume_offset; run_read(value, *offset, r); *offset += r->size_bytes) {
        if (index < *first + r->length) return true;
        h->runs_searched++;
        h->resume_offset = *offset;
        h->resume_register = *first;
        *first += r->length;
    }
    return false;
}

/* False: the register is not there, or the result needs the dense encoding. */
static bool sparse_put(struct hll *h, uint32_t index, uint8_t rank)
{
    struct run r;
    size_t offset;
    uint32_t first;
    uint8_t parts[5];
    if (rank > SPARSE_RANK_MAX || !find_run(h, index, &r, &offset, &first)) return false;
    size_t size = run_write(parts, r.rank, index - first);
    size += run_write(parts + size, rank, 1);
    size += run_write(parts + size, r.rank, first + r.length - index - 1);
    if (h->size - r.size_bytes + size > HLL_SPARSE_BYTES_MAX) return false;
    splice(h, offset, r.size_bytes, kv_slice(parts, size));
    join_runs(h, h->resume_offset);
    h->registers.at[index] = rank;
    return true;
}

static void sparse_decode(struct hll *h, struct kv_slice value)
{
    memset(&h->registers, 0, sizeof h->registers);
    h->is_whole = sparse_merge(&h->registers, value);
    h->is_decoded = true;
}

/* Most commands add one element, for which a search is cheaper than decoding. A missing register counts as 0. */
static uint8_t sparse_get(struct hll *h, uint32_t index)
{
    struct kv_slice value = kv_slice(h->bytes, h->size);
    if (h->has_looked_up && !h->is_decoded) sparse_decode(h, value);
    if (h->is_decoded) return h->registers.at[index];
    h->has_looked_up = true;
    struct run r;
    for (size_t offset = HLL_HEADER_BYTES; run_read(value, offset, &r); offset += r.size_bytes) {
        if (index < r.length) return r.rank;
        index -= r.length;
    }
    return 0;
}

/* ---- changing ---- */

bool hll_open(struct hll *h, const struct kv_slice *value)
{
    static const uint8_t empty[] = {'H', 'Y', 'L', 'L', SPARSE, [HLL_HEADER_BYTES] = 0x7f, 0xff};
    struct kv_slice from = value != NULL ? *value : kv_slice(empty, sizeof empty);
    assert(hll_has_header(from));
    h->is_changed = false;
    h->runs_searched = 0;
    h->is_dense = hll_is_dense(from);
    bool is_oversized = !h->is_dense && from.size > HLL_SPARSE_BYTES_MAX;
    h->size = is_oversized ? HLL_HEADER_BYTES : from.size;
    memcpy(h->bytes, from.data, h->size);
    if (h->is_dense) return true;
    h->has_looked_up = h->is_decoded = false;
    if (is_oversized) sparse_decode(h, from);
    h->resume_offset = HLL_HEADER_BYTES;
    h->resume_register = 0;
    return !is_oversized || hll_make_dense(h);
}

bool hll_make_dense(struct hll *h)
{
    if (h->is_dense) return true;
    if (!h->is_decoded) sparse_decode(h, kv_slice(h->bytes, h->size));
    if (!h->is_whole) return false;
    dense_fill(h->bytes, &h->registers);
    h->bytes[ENCODING_AT] = DENSE;
    h->size = HLL_DENSE_BYTES;
    h->is_dense = true;
    return true;
}

bool hll_raise(struct hll *h, uint32_t index, uint8_t rank)
{
    assert(index < HLL_REGISTERS && rank <= REGISTER_MASK);
    if (rank <= (h->is_dense ? dense_get(h->bytes, index) : sparse_get(h, index))) return true;
    h->is_changed = true;
    if (!h->is_dense && sparse_put(h, index, rank)) return true;
    if (!hll_make_dense(h)) return false;
    dense_put(h->bytes, index, rank);
    return true;
}

bool hll_raise_all(struct hll *h, const struct hll_registers *ranks)
{
    constexpr uint32_t WORD_REGISTERS = sizeof(uint64_t);
    for (uint32_t i = 0; i < HLL_REGISTERS && !h->is_dense; i += WORD_REGISTERS) {
        if (le64_get(ranks->at + i) == 0) continue;
        for (uint32_t k = i; k < i + WORD_REGISTERS; k++)
            if (!hll_raise(h, k, ranks->at[k])) return false;
    }
    if (h->is_dense) dense_fill(h->bytes, ranks);
    return true;
}

/* Appleby's MurmurHash64A, with Redis's seed. */
static uint64_t murmur(struct kv_slice text)
{
    const uint64_t multiplier = UINT64_C(0xc6a4a7935bd1e995), seed = 0xadc83b19;
    const int shift = 47;
    uint64_t hash = seed ^ (text.size * multiplier);
    size_t at = 0;
    for (; text.size - at >= 8; at += 8) {
        uint64_t word = le64_get(text.data + at) * multiplier;
        hash = (hash ^ ((word ^ word >> shift) * multiplier)) * multiplier;
    }
    if (at < text.size) {
        uint8_t tail[8] = {0};
        memcpy(tail, text.data + at, text.size - at);
        hash = (hash ^ le64_get(tail)) * multiplier;
    }
    hash = (hash ^ hash >> shift) * multiplier;
    return hash ^ hash >> shift;
}

bool hll_add(struct hll *h, struct kv_slice element)
{
    uint64_t hash = murmur(element);
    int rank = __builtin_ctzll(hash >> INDEX_BITS | UINT64_C(1) << (RANK_MAX - 1)) + 1;
    return hll_raise(h, (uint32_t)(hash % HLL_REGISTERS), (uint8_t)rank);
}

struct kv_slice hll_finish(struct hll *h)
{
    h->bytes[STALE_AT] |= STALE_BIT;
    return kv_slice(h->bytes, h->size);
}

/* ---- counting: Ertl, "New cardinality estimation algorithms for HyperLogLog sketches", 2017 ---- */

bool hll_merge(struct hll_registers *into, struct kv_slice value)
{
    assert(hll_has_header(value));
    if (!hll_is_dense(value)) return sparse_merge(into, value);
    dense_merge(into, value.data);
    return true;
}

/* x + the sum over k >= 1 of x^(2^k) 2^(k-1), for 0 <= x < 1 */
static double sigma(double x)
{
    double sum = x, before = -1, weight = 1;
    while (sum != before) {
        before = sum;
        x *= x;
        sum += x * weight;
        weight *= 2;
    }
    return sum;
}

/* (1 - x - the sum over k >= 1 of (1 - x^(2^-k))^2 2^-k) / 3, for 0 <= x <= 1 */
static double tau(double x)
{
    if (x == 0) return 0;
    double sum = 1 - x, before = -1, weight = 1;
    while (sum != before) {
        before = sum;
        x = sqrt(x);
        weight /= 2;
        sum -= (1 - x) * (1 - x) * weight;
    }
    return sum / 3;
}

/* Neighbours count in different tables, since they are often equal and would wait for each other. */
static void count_ranks(const struct hll_registers *registers, uint32_t counts[REGISTER_MASK + 1])
{
    uint16_t tables[4][REGISTER_MASK + 1] = {{0}};
    uint32_t zeros = 0;
    for (const uint8_t *at = registers->at; at < registers->at + HLL_REGISTERS; at += 16) {
        if ((le64_get(at) | le64_get(at + 8)) == 0) {
            zeros += 16;
            continue;
        }
        for (const uint8_t *four = at; four < at + 16; four += 4) {
            tables[0][four[0]]++;
            tables[1][four[1]]++;
            tables[2][four[2]]++;
            tables[3][four[3]]++;
        }
    }
    for (int rank = 0; rank <= REGISTER_MASK; rank++)
        counts[rank] = (uint32_t)(tables[0][rank] + tables[1][rank] + tables[2][rank] + tables[3][rank]);
    counts[0] += zeros;
}

int64_t hll_estimate(const struct hll_registers *registers)
{
    const double m = HLL_REGISTERS, alpha = 0.5 / M_LN2;
    uint32_t counts[REGISTER_MASK + 1];
    count_ranks(registers, counts);
    if (counts[0] == HLL_REGISTERS) return 0;
    double z = m * tau((m - counts[RANK_MAX]) / m);
    for (int rank = RANK_MAX - 1; rank > 0; rank--) z = (z + counts[rank]) / 2;
    z += m * sigma(counts[0] / m);
    double estimate = z > 0 ? alpha * m * m / z : INFINITY;
    return estimate < 0x1p63 ? llround(estimate) : INT64_MAX;
}
