#include "server/cluster/net/peer_codec.h"

#include <stdlib.h>

/* A node that knows the cluster's secrets, and then says anything: the input is a batch. Raft messages that are taken are in range,
 * and survive another round. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { ARENA_BYTES = 8 << 20 };

struct first { /* a message as it was read from the input */
    uint32_t group, again;
    const struct raft_msg *m;
    const struct log_entry *entries;
};

static void read_again(void *context, uint32_t group, const struct raft_msg *m, const struct log_entry *entries)
{
    struct first *f = context;
    const struct raft_msg *a = f->m;
    f->again++;
    if (group != f->group || m->type != a->type || m->from != a->from || m->to != a->to || m->term != a->term ||
        m->index != a->index || m->index_term != a->index_term || m->commit != a->commit || m->context != a->context ||
        m->reject != a->reject || m->transfer != a->transfer || m->quiet != a->quiet || m->no_lease != a->no_lease ||
        m->entry_count != a->entry_count || m->run_count > a->run_count)
        abort(); /* runs of one kind, one behind the other, are one now */
    for (uint32_t i = 0; i < m->entry_count; i++)
        if (entries[i].term != f->entries[i].term || entries[i].flags != f->entries[i].flags || !kv_slice_eq(entries[i].bytes, f->entries[i].bytes)) abort();
}

static void got_raft(void *context, uint32_t group, const struct raft_msg *m, const struct log_entry *entries)
{
    (void)context;
    uint64_t of_runs = 0;
    for (uint32_t i = 0; i < m->run_count; i++) {
        if (m->runs[i].term == 0 || m->runs[i].count == 0) abort();
        of_runs += m->runs[i].count;
    }
    if (of_runs != m->entry_count || m->type > RAFT_READ_REPLY) abort();
    struct kv_buf buf = {0};
    struct kv_arena arena;
    struct first f = {.group = group, .m = m, .entries = entries};
    struct peer_reader reader = {.context = &f, .raft = read_again};
    kv_arena_init(&arena, ARENA_BYTES);
    peer_put_raft(&buf, group, m, entries, m->entry_count);
    if (peer_batch_read(kv_buf_slice(&buf), &arena, &reader) != KV_OK || f.again != 1) abort();
    kv_arena_free(&arena);
    kv_buf_free(&buf);
}

static void got_beat(void *context, const struct peer_beat *beat)
{
    (void)context, (void)beat;
}
static void got_lost(void *context, const struct peer_lost *l)
{
    (void)context, (void)l;
}
static void got_snapshot(void *context, const struct peer_snapshot *s)
{
    (void)context, (void)s;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct kv_arena arena;
    struct peer_reader reader = {.raft = got_raft, .beat = got_beat, .lost = got_lost, .snapshot = got_snapshot};
    kv_arena_init(&arena, ARENA_BYTES);
    (void)peer_batch_read(kv_slice(data, size), &arena, &reader);
    kv_arena_free(&arena);
    return 0;
}
