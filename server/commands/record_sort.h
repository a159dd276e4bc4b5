#ifndef SERVER_COMMANDS_RECORD_SORT_H
#define SERVER_COMMANDS_RECORD_SORT_H
#include "client/base/slice.h"

/* Records are ordered by these fields in turn. Replicas agree on the result only if records with equal keys are
 * interchangeable. */
struct record_key {
    uint64_t number;
    struct kv_slice text; /* The bytes must lie outside the records, which move. */
    uint64_t tie;
};
typedef struct record_key record_key_function(const void *record);

constexpr size_t RECORD_BYTES_SORTED_MAX = 128;

/* Sorts an array in place. Many records are sorted by radix, in temporary memory that no limit of a command counts.
 * Without that memory they are sorted by comparison, so this cannot fail. */
void records_sort(void *records, size_t count, size_t record_bytes, record_key_function *key_of);
#endif
