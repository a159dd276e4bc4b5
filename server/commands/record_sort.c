#include "server/commands/record_sort.h"

#include <assert.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "storage/format/row_sort.h"

constexpr size_t COMPARED_RECORDS_MAX = 8;
/* row_sort() recurses for every eight bytes that keys share, and a client chooses the keys. */
constexpr size_t RADIX_DEPTH_MAX = 512;

static int key_order(const struct record_key *a, const struct record_key *b)
{
    if (a->number != b->number) return a->number < b->number ? -1 : 1;
    int order = kv_slice_cmp(a->text, b->text);
    return order != 0 ? order : (a->tie > b->tie) - (a->tie < b->tie);
}

static int record_order(const void *a, const void *b, void *context)
{
    record_key_function *const *key_of = context;
    struct record_key first = (*key_of)(a), second = (*key_of)(b);
    return key_order(&first, &second);
}

static int item_order(const void *a, const void *b)
{
    return key_order(((const struct row_sort_item *)a)->row, ((const struct row_sort_item *)b)->row);
}

/* Returns eight bytes of a text as a number of the same order. Those behind its end count as zeros. */
static uint64_t text_digits(struct kv_slice text, size_t offset)
{
    uint8_t padded[sizeof(uint64_t)] = {0};
    if (offset + sizeof padded <= text.size) return be64_get(text.data + offset);
    if (offset < text.size) memcpy(padded, text.data + offset, text.size - offset);
    return be64_get(padded);
}

static bool key_digits(const void *row, size_t depth, uint64_t *out)
{
    const struct record_key *key = row;
    *out = depth == 0 ? key->number : text_digits(key->text, depth - sizeof key->number);
    return depth == 0 || (depth - sizeof key->number < key->text.size && depth <= RADIX_DEPTH_MAX);
}

/* If all keys have one number, replaces it by the first bytes in which their texts differ. That keeps their order. */
static void skip_shared_start(struct record_key *keys, size_t count)
{
    struct kv_slice shared = keys[0].text;
    for (size_t i = 1; i < count; i++) {
        if (keys[i].number != keys[0].number) return;
        if (keys[i].text.size < shared.size) shared.size = keys[i].text.size;
        if (kv_slice_eq(shared, kv_slice(keys[i].text.data, shared.size))) continue;
        shared.size = 0;
        while (keys[i].text.data[shared.size] == shared.data[shared.size]) shared.size++;
    }
    for (size_t i = 0; i < count; i++) {
        if (shared.size > 0) keys[i].text = kv_slice(keys[i].text.data + shared.size, keys[i].text.size - shared.size);
        keys[i].number = text_digits(keys[i].text, 0);
    }
}

/* Moves each record to the place of its item, one cycle of the permutation at a time. */
static void permute(uint8_t *records, size_t record_bytes, const struct record_key *keys, struct row_sort_item *items,
                    size_t count)
{
    uint8_t first[RECORD_BYTES_SORTED_MAX];
    for (size_t start = 0; start < count; start++) {
        if (items[start].row == &keys[start]) continue;
        memcpy(first, records + start * record_bytes, record_bytes);
        for (size_t to = start, from; items[to].row != &keys[to]; to = from) {
            from = (size_t)((const struct record_key *)items[to].row - keys);
            memcpy(records + to * record_bytes, from == start ? first : records + from * record_bytes, record_bytes);
            items[to].row = &keys[to];
        }
    }
}

void records_sort(void *records, size_t count, size_t record_bytes, record_key_function *key_of)
{
    assert(record_bytes <= RECORD_BYTES_SORTED_MAX);
    constexpr size_t bytes_each = sizeof(struct record_key) + 2 * sizeof(struct row_sort_item);
    struct record_key *keys = count > COMPARED_RECORDS_MAX ? malloc(count * bytes_each) : nullptr;
    if (keys == nullptr) {
        if (count > 1) qsort_r(records, count, record_bytes, record_order, (void *)&key_of);
        return;
    }
    struct row_sort_item *items = (void *)(keys + count);
    bool is_sorted = true;
    for (size_t i = 0; i < count; i++) {
        keys[i] = key_of((const uint8_t *)records + i * record_bytes);
        items[i].row = &keys[i];
        is_sorted = is_sorted && (i == 0 || key_order(&keys[i - 1], &keys[i]) <= 0);
    }
    if (!is_sorted) {
        skip_shared_start(keys, count);
        row_sort(&(struct row_sort){key_digits, item_order}, items, items + count, count);
        permute(records, record_bytes, keys, items, count);
    }
    free(keys);
}
