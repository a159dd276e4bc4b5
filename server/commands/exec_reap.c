#include "server/commands/exec_impl.h"

/* KVEXPIRE removes the rows of those keys that have expired by the group clock, and replies with their number. No
 * read can tell the difference, so the leader may name any key. */

static bool may_remove(const struct exec *x, const struct exec_entry *e)
{
    return e->is_placeholder ? e->value.expire_ms + STORE_PLACEHOLDER_MS <= x->clock_ms : e->stored && !e->live;
}

void exec_kvexpire(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    int64_t removed = 0;
    for (uint32_t i = 0; i < n; i++) {
        struct exec_entry e;
        if (!exec_load_header(x, a[i], &e)) return;
        if (!may_remove(x, &e)) continue;
        if (!exec_delete(x, &e.key)) return;
        removed++;
    }
    resp_put_integer(x->reply, removed);
}
