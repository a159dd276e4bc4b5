#include <stdlib.h>

#include "server/group/group.h"

static enum kv_err exec_get(struct exec_state *s, struct kv_slice key, struct kv_slice *row)
{
    struct worker *w = container_of(s, struct group_state, exec_state)->w;
    return store_get(w->store, STORE_DATA, key, kv_slice(NULL, 0), row);
}

static enum kv_err exec_get_any(struct exec_state *s, struct store_row *row)
{
    struct worker *w = container_of(s, struct group_state, exec_state)->w;
    return store_get(w->store, row->class, row->key, row->sub, &row->value);
}

bool replicas_init(struct worker *w)
{
    w->replicas = calloc(1, sizeof *w->replicas);
    if (w->replicas == NULL) return false;
    w->replicas->w = w;
    appends_init(w);
    w->replicas->exec_state.get = exec_get;
    w->replicas->exec_state.get_row = exec_get_any;
    kv_arena_init(&w->replicas->arena, 64 << 20);
    w->replicas->foresight = foresight_create();
    return w->replicas->foresight != NULL;
}

void replicas_free(struct worker *w)
{
    if (w->replicas == NULL) return;
    exec_free(&w->replicas->exec);
    kv_buf_free(&w->replicas->exec_reply);
    kv_buf_free(&w->replicas->exec_rows);
    kv_arena_free(&w->replicas->arena);
    free(w->replicas->foresight);
    kv_slab_free(&w->replicas->appends);
    staged_spares_free(w);
    free(w->replicas);
}
