#include "server/commands/collection/zset_leaf.h"

#include "client/base/mutant.h"
#include "server/commands/txn/txn_plan.h"

/* A coordinator must fetch the rows of each leaf that it cuts, and they count toward the limits of the transaction. */
enum { COORDINATOR_PAGES_MAX = 16 };
enum { ROW_BYTES = 1024 }; /* a row counts once more for each such part of its value, which holds a long name */

void zset_cutter_open(struct zset_cutter *cutter, struct collection *c, struct zset_child leaf, struct kv_slice end,
                      struct zset_changes changes, uint64_t rows_max)
{
    memset(cutter, 0, offsetof(struct zset_cutter, from));
    cutter->rest = leaf;
    cutter->c = c;
    cutter->changes = changes;
    cutter->rows_max = rows_max;
    zset_score_range(c, (struct kv_range){leaf.from, end}, &cutter->from, &cutter->to);
    cutter->position_at = cutter->from.size - leaf.from.size;
    cutter->has_more = c->exists && !c->was_packed;
    cutter->has_cut = false;
    cutter->row_count = cutter->row_next = 0;
}

/* Three quarters of a leaf, or half of what is left. */
static uint64_t piece_members(const struct zset_cutter *cutter)
{
    uint64_t fill = server_limits.rank_leaf_members - server_limits.rank_leaf_members / 4;
    return cutter->rest.members / 2 < fill ? cutter->rest.members / 2 : fill;
}

static bool read_page(struct zset_cutter *cutter)
{
    struct exec *x = cutter->c->x;
    struct exec_page page = {.range = {element_key_slice(&cutter->from), element_key_slice(&cutter->to)},
                             .rows_max = server_limits.element_page_rows,
                             .rows = cutter->rows};
    uint64_t wanted = cutter->rest.members - piece_members(cutter) - cutter->passed + 2; /* up to the last cut */
    if (wanted < page.rows_max) page.rows_max = (uint32_t)wanted;
    bool is_spent = cutter->rows_read >= cutter->rows_max && (cutter->has_cut || cutter->rows_max == 0);
    if (is_spent || x->state->get_page == NULL) return false;
    if (x->reaches_all_keys && x->rank_pages++ >= COORDINATOR_PAGES_MAX) return false;
    enum kv_err err = kv_slice_cmp(page.range.from, page.range.to) < 0 ? x->state->get_page(x->state, &page) : KV_OK;
    if (err == TXN_NOT_FETCHED && x->reaches_all_keys) return false; /* it goes on, to find its other misses */
    if (!exec_found(x, err)) return false;
    uint32_t weight = page.row_count;
    for (uint32_t i = 0; i < page.row_count; i++) {
        struct kv_slice payload;
        weight += (uint32_t)(page.rows[i].value.size / ROW_BYTES);
        if (row_unseal(page.rows[i].key, page.rows[i].value, &payload) != KV_OK) x->failed = KV_CORRUPT;
        if (x->failed != KV_OK || page.rows[i].key.size - cutter->position_at > ZSET_POSITION_BYTES_MAX) return false;
    }
    x->work += weight;
    cutter->rows_read += weight;
    cutter->has_more = page.row_count == page.rows_max;
    cutter->row_count = page.row_count;
    cutter->row_next = 0;
    if (page.row_count == 0) return true;
    element_key_set(&cutter->from, page.rows[page.row_count - 1].key);
    element_key_advance(&cutter->from);
    return true;
}

/* The next of the stored rows, without those that the command deletes and with those that it adds. */
static bool next_position(struct zset_cutter *cutter, struct kv_slice *out)
{
    for (;;) {
        if (cutter->row_next == cutter->row_count && cutter->has_more && !read_page(cutter)) return false;
        bool has_row = cutter->row_next<cutter->row_count, has_change = cutter->changes.count> 0;
        if (!has_row && !has_change) return false;
        if (has_row) {
            struct kv_slice key = cutter->rows[cutter->row_next].key;
            *out = kv_slice(key.data + cutter->position_at, key.size - cutter->position_at);
        }
        const struct zset_change *change = cutter->changes.at;
        int order = !has_change ? -1 : !has_row ? 1 : kv_slice_cmp(*out, change->position);
        if (order <= 0) cutter->row_next++;
        if (order < 0) return true;
        cutter->changes.at++;
        cutter->changes.count--;
        *out = change->position;
        if (order == 0 ? change->own >= 0 : change->own > 0 && !MUTANT(rank_cut_misses_own)) return true;
    }
}

/* The shortest start of `high` that is above `low`. */
static struct kv_slice separator(struct kv_slice low, struct kv_slice high)
{
    size_t size = 0;
    while (size < low.size && size < high.size && low.data[size] == high.data[size]) size++;
    return kv_slice(high.data, size < high.size ? size + 1 : size);
}

bool zset_cutter_next(struct zset_cutter *cutter, struct zset_child *piece)
{
    struct kv_slice position;
    if (cutter->rest.members <= server_limits.rank_leaf_members) return false;
    for (uint64_t members = piece_members(cutter); next_position(cutter, &position); cutter->passed++) {
        struct kv_slice previous = cutter->previous;
        cutter->previous = position;
        if (cutter->passed < members) continue;
        *piece = (struct zset_child){.from = cutter->rest.from, .members = members};
        cutter->rest.from = separator(previous, position);
        cutter->rest.members -= members;
        cutter->passed = 1;
        cutter->has_cut = true;
        return true;
    }
    return false;
}
