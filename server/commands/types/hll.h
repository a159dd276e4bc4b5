#ifndef SERVER_COMMANDS_HLL_H
#define SERVER_COMMANDS_HLL_H
#include "client/base/slice.h"

/* HyperLogLog in Redis's format, which is a string value:
 *
 *   "HYLL", u8 encoding (0 dense, 1 sparse), 3 unused bytes, u64 cached count (little-endian; top bit set: stale)
 *   dense    16,384 registers of 6 bits, the least significant bit first
 *   sparse   runs of equal registers:   00nnnnnn            n + 1 zeros
 *                                       01nnnnnn nnnnnnnn   n + 1 zeros
 *                                       1vvvvvnn            n + 1 times the value v + 1
 *
 * A client can store any bytes, so these functions take any value that passes hll_has_header(). A sparse value is
 * corrupt if its runs do not add up to the number of registers. */
enum {
    HLL_REGISTERS = 1 << 14,
    HLL_HEADER_BYTES = 16,
    HLL_DENSE_BYTES = HLL_HEADER_BYTES + HLL_REGISTERS * 6 / 8,
    HLL_SPARSE_BYTES_MAX = 3000 /* Redis's default for hll-sparse-max-bytes */
};

struct hll_registers {
    uint8_t at[HLL_REGISTERS];
};

bool hll_has_header(struct kv_slice value); /* and, if it is dense, the right size */
bool hll_is_dense(struct kv_slice value);
bool hll_cached_count(struct kv_slice value, int64_t *out); /* false: it is stale */
/* Raises each register to that of the value. False: corrupt. */
bool hll_merge(struct hll_registers *into, struct kv_slice value);
int64_t hll_estimate(const struct hll_registers *registers); /* at most INT64_MAX */

/* A value being changed. */
struct hll {
    bool is_changed; /* a register has grown */
    uint32_t runs_searched; /* a measure of the time spent on a sparse value */
    /* private */
    uint8_t bytes[HLL_DENSE_BYTES];
    size_t size;
    bool is_dense;
    /* While it is sparse: */
    struct hll_registers registers; /* The registers are decoded only at the second lookup. */
    bool has_looked_up, is_decoded;
    bool is_whole;        /* Decoding has found the value intact. */
    size_t resume_offset; /* a run at which a search may begin */
    uint32_t resume_register;
};

/* These return false if they find the value corrupt; `h` must then be discarded. hll_open() takes NULL for an empty
 * value, and makes a sparse one dense if it is over HLL_SPARSE_BYTES_MAX. */
bool hll_open(struct hll *h, const struct kv_slice *value);
bool hll_add(struct hll *h, struct kv_slice element);
bool hll_raise(struct hll *h, uint32_t index, uint8_t rank);
bool hll_raise_all(struct hll *h, const struct hll_registers *ranks); /* none is below that of `h` */
bool hll_make_dense(struct hll *h);
/* The value, with its cached count marked as stale. It points into `h`. */
struct kv_slice hll_finish(struct hll *h);
#endif
