#include "server/commands/change_sort.h"

#include "server/commands/exec.h"
#include "server/commands/record_sort.h"

/* A memtable takes rows in key order several times as fast. A command writes the members of a collection in no such
 * order, since their keys begin with a hash. Changes to different rows commute, so each long run of them is sorted. */
constexpr uint32_t SORTED_CHANGES_MIN = 128;

static bool changes_element(const struct store_op *op)
{
    return op->row.class == STORE_ELEMENTS && op->kind != STORE_DELETE_RANGE;
}

/* A later change has its bytes at a higher address, so the address keeps two changes to one row in order. */
static struct record_key change_key(const void *change)
{
    const struct store_row *row = &((const struct store_op *)change)->row;
    return (struct record_key){.text = row->key, .tie = (uintptr_t)row->key.data};
}

void changes_sort(struct exec *x)
{
    if (x->op_count < SORTED_CHANGES_MIN) return;
    exec_seal(x);
    for (uint32_t first = 0, end; first < x->op_count; first = end) {
        end = first + 1;
        if (!changes_element(&x->ops[first])) continue;
        while (end < x->op_count && changes_element(&x->ops[end]) && x->op_offsets[end] > x->op_offsets[end - 1]) end++;
        if (end - first < SORTED_CHANGES_MIN) continue;
        records_sort(x->ops + first, end - first, sizeof *x->ops, change_key);
        for (uint32_t i = first; i < end; i++)
            x->op_offsets[i] = (size_t)(x->ops[i].row.key.data - kv_buf_slice(x->rows).data);
    }
}
