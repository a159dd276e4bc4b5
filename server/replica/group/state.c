#include <stdlib.h>

#include "server/replica/group/diverged.h"
#include "server/replica/group/group.h"
#include "storage/store/store_iterator.h"

static enum kv_err exec_get(struct exec_state *s, struct kv_slice key, struct kv_slice *row)
{
    struct store_row found = {.class = STORE_DATA, .key = key};
    enum kv_err err = store_read(container_of(s, struct group_state, exec_state)->w->store, &found);
    *row = found.value;
    return err;
}

static enum kv_err exec_get_header(struct exec_state *s, struct kv_slice key, struct kv_slice *row, size_t *row_bytes)
{
    return store_get_header(container_of(s, struct group_state, exec_state)->w->store, key, row, row_bytes);
}

static enum kv_err exec_get_any(struct exec_state *s, struct store_row *row)
{
    return store_read(container_of(s, struct group_state, exec_state)->w->store, row);
}

static enum kv_err exec_get_passing(struct exec_state *s, struct store_row *row)
{
    return store_get_passing(container_of(s, struct group_state, exec_state)->w->store, row);
}

static enum kv_err exec_get_page(struct exec_state *s, struct exec_page *page)
{
    struct worker *w = container_of(s, struct group_state, exec_state)->w;
    struct store_iterator it;
    enum kv_err err = KV_OK;
    store_iterator_open(&it, w->store, STORE_ELEMENTS, page->range,
                        page->is_descending ? STORE_DESCENDING : STORE_ASCENDING);
    if (page->is_passing) store_iterator_pass(&it);
    if (page->may_omit_values) store_iterator_omit_values(&it);
    for (page->row_count = 0; page->row_count < page->rows_max;) {
        err = store_iterator_next(&it, &page->rows[page->row_count]);
        if (err != KV_OK || exec_page_cut(page, page->rows[page->row_count++].value.size)) break;
    }
    store_iterator_close(&it);
    return err == KV_NOT_FOUND ? KV_OK : err;
}

static void exec_expect(struct exec_state *s, struct kv_range range)
{
    store_expect(container_of(s, struct group_state, exec_state)->w->store, STORE_ELEMENTS, range);
}

static bool exec_may_have_elements(struct exec_state *s, struct kv_slice key)
{
    return store_may_have_elements(container_of(s, struct group_state, exec_state)->w->store, key);
}

static bool exec_is_short_of_room(struct exec_state *s)
{
    return store_rows_overflow(container_of(s, struct group_state, exec_state)->w->store);
}

bool replicas_init(struct worker *w)
{
    w->replicas = calloc(1, sizeof *w->replicas);
    if (w->replicas == NULL) return false;
    w->replicas->w = w;
    appends_init(w);
    w->replicas->exec_state.get = exec_get;
    w->replicas->exec_state.get_header = exec_get_header;
    w->replicas->exec_state.get_row = exec_get_any;
    w->replicas->exec_state.get_passing = exec_get_passing;
    w->replicas->exec_state.get_page = exec_get_page;
    w->replicas->exec_state.expect = exec_expect;
    w->replicas->exec_state.may_have_elements = exec_may_have_elements;
    w->replicas->exec_state.is_short_of_room = exec_is_short_of_room;
    kv_arena_init(&w->replicas->arena, 64 << 20);
    w->replicas->foresight = foresight_create();
    return w->replicas->foresight != NULL;
}

void replicas_free(struct worker *w)
{
    if (w->replicas == NULL) return;
    diverged_free(w);
    exec_free(&w->replicas->exec);
    kv_buf_free(&w->replicas->ranking.wanted.key);
    kv_buf_free(&w->replicas->exec_reply);
    kv_buf_free(&w->replicas->exec_rows);
    kv_buf_free(&w->replicas->archive_record);
    kv_arena_free(&w->replicas->arena);
    free(w->replicas->foresight);
    kv_slab_free(&w->replicas->appends);
    staged_spares_free(w);
    meters_free(&w->replicas->loads.meters);
    free(w->replicas);
}
