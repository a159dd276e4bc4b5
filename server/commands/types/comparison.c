#include "server/commands/types/comparison.h"

#include <inttypes.h>
#include <stdio.h>
#include <strings.h>
#include <xxhash.h>
#if defined(__x86_64__) && __has_include(<xxh_x86dispatch.h>)
#include <xxh_x86dispatch.h> /* The library then uses the widest vectors that the processor has. */
#endif

#include "server/commands/types/string_access.h"

/* Zeros that are not stored must be hashed too, so they cost as much as stored bytes. */
static bool charge_hole(struct exec *x, size_t size)
{
    string_count_work(x, size);
    x->cost_bytes += (int64_t)size;
    return exec_charge(x, size);
}

bool comparison_digest(struct exec *x, const struct exec_entry *e, char out[COMPARISON_DIGEST_BYTES + 1])
{
    XXH3_state_t *state = XXH3_createState();
    if (state == NULL) {
        x->failed = KV_NO_MEMORY;
        return false;
    }
    (void)XXH3_64bits_reset(state);
    struct string_reader reader;
    string_reader_open(&reader, x, e, 0, string_size(e));
    for (struct kv_slice part; string_reader_next(&reader, &part);) {
        if (string_part_is_hole(part) && !charge_hole(x, part.size)) break;
        (void)XXH3_64bits_update(state, part.data, part.size);
    }
    (void)snprintf(out, COMPARISON_DIGEST_BYTES + 1, "%016" PRIx64, (uint64_t)XXH3_64bits_digest(state));
    (void)XXH3_freeState(state);
    return exec_is_running(x);
}

static bool has_digest(struct exec *x, const struct exec_entry *e, struct kv_slice wanted)
{
    char digest[COMPARISON_DIGEST_BYTES + 1];
    if (wanted.size != COMPARISON_DIGEST_BYTES)
        return exec_refuse(x, KV_BAD_ARGUMENT, "ERR must be exactly %d hexadecimal characters",
                           COMPARISON_DIGEST_BYTES);
    return comparison_digest(x, e, digest) && strncasecmp(digest, (const char *)wanted.data, wanted.size) == 0;
}

static bool has_value(struct exec *x, struct exec_entry *e, struct kv_slice wanted)
{
    return string_size(e) == wanted.size && string_join(x, e) && kv_slice_eq(e->value.payload, wanted);
}

bool comparison_holds(struct exec *x, struct exec_entry *e, enum args_comparison comparison, struct kv_slice operand)
{
    bool is_of_digest = comparison == ARGS_IFDEQ || comparison == ARGS_IFDNE;
    bool wants_equal = comparison == ARGS_IFEQ || comparison == ARGS_IFDEQ;
    bool is_equal = e->live && (is_of_digest ? has_digest(x, e, operand) : has_value(x, e, operand));
    return is_equal == wants_equal && exec_is_running(x);
}
