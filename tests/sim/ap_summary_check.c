#include "tests/sim/ap_summary_check.h"

static uint64_t hash_rows(struct ap *ap, struct kv_range range)
{
    struct ap_page page = {.rows_max = UINT32_MAX, .bytes_max = SIZE_MAX};
    uint64_t hash = 0;
    (void)ap_page_read(ap, range, &page);
    for (struct kv_slice pairs = kv_buf_slice(&page.pairs), key, row; ap_pair_next(&pairs, &key, &row);)
        hash ^= ap_row_hash(key, row);
    kv_buf_free(&page.pairs);
    return hash;
}

bool ap_summary_check(struct ap *ap, uint64_t *checked)
{
    static const uint8_t first[] = {0, 0, 0, 1}, last[] = {0xFF, 0xFF, 0xFF, 0xFF};
    const struct ap_summary *s = &ap->table.summary;
    struct kv_range rest = {kv_slice(first, sizeof first), kv_slice(last, sizeof last)};
    while (!ap->w->poisoned && !kv_slice_eq(rest.from, rest.to)) {
        struct kv_range range = {rest.from, ap_summary_boundary(s, rest, 0)};
        uint64_t kept, computed = hash_rows(ap, range); /* first: it may find a corrupt row */
        if (ap_summary_hash(s, range, &kept)) {
            if (kept != computed && !ap->w->poisoned) return false;
            ++*checked;
        }
        rest.from = range.to;
    }
    return true;
}
