#include "tests/sim/cluster_copy.h"

#include <assert.h>
#include <stdlib.h>

#include "storage/checkpoint/checkpoint_mem.h"
#include "tests/sim/cluster_impl.h"

/* Files and rows are copied through the interfaces that a node uses, so a copy holds what a killed process leaves. */
struct cluster_copy {
    uint32_t node;
    struct disk_mem *files;
    struct checkpoint *state;
};

static void must(enum kv_err err)
{
    assert(err == KV_OK);
}

struct disk_pair {
    struct disk *from, *to;
};

static void copy_file(void *context, const char *name, uint64_t size)
{
    struct disk *from = ((struct disk_pair *)context)->from, *to = ((struct disk_pair *)context)->to;
    struct disk_file in, out;
    size_t got = 0;
    uint8_t *bytes = malloc(size + 1);
    assert(bytes != NULL);
    must(from->ops->open(from, name, false, &in));
    must(from->ops->read(from, in, 0, bytes, size, &got));
    must(from->ops->close(from, in));
    must(to->ops->open(to, name, true, &out));
    must(to->ops->write(to, out, 0, kv_slice(bytes, got)));
    must(to->ops->sync(to, out));
    must(to->ops->close(to, out));
    free(bytes);
}

static void copy_files(struct disk *from, struct disk *to)
{
    must(from->ops->list(from, copy_file, &(struct disk_pair){from, to}));
    must(to->ops->sync_dir(to));
}

static void copy_mark(void *context, const struct checkpoint_mark *mark)
{
    struct checkpoint *to = context;
    must(to->ops->mark(to, mark));
}

static void copy_state(struct checkpoint *from, struct checkpoint *to)
{
    struct checkpoint_view *view;
    uint32_t format;
    must(from->ops->view_open(from, &view));
    must(from->ops->format(view, &format));
    must(to->ops->begin(to));
    must(to->ops->format_raise(to, format));
    must(from->ops->marks(view, copy_mark, to));
    for (int class = 0; class < STORE_CLASSES; class ++) {
        struct checkpoint_cursor *cursor;
        must(from->ops->seek(view, (enum store_class) class, kv_slice(NULL, 0), &cursor));
        for (struct store_row row; from->ops->next(cursor, &row) == KV_OK;) must(to->ops->put(to, &row));
        from->ops->close(cursor);
    }
    must(to->ops->commit(to));
    from->ops->view_close(view);
}

struct cluster_copy *cluster_copy_take(struct cluster *c, uint32_t node)
{
    struct cluster_copy *copy = calloc(1, sizeof *copy);
    assert(copy != NULL);
    *copy = (struct cluster_copy){.node = node};
    const struct node *n = node_of(c, node);
    copy->files = disk_mem_create(&(struct disk_mem_options){0});
    copy->state = checkpoint_mem_create();
    assert(copy->files != NULL && copy->state != NULL);
    if (disk_mem_is_crashed(disk_sim_mem(n->disk))) disk_sim_restart(n->disk);
    copy_files(disk_sim_disk(n->disk), disk_mem_disk(copy->files));
    copy_state(n->checkpoint, copy->state);
    return copy;
}

void cluster_copy_restore(struct cluster *c, const struct cluster_copy *copy)
{
    cluster_wipe(c, copy->node);
    struct node *n = node_of(c, copy->node);
    n->was_restored = true;
    copy_files(disk_mem_disk(copy->files), disk_sim_disk(n->disk));
    copy_state(copy->state, n->checkpoint);
    sim_note(c->o.sim, cluster_host(c, copy->node), "restored from an older copy");
}

void cluster_copy_free(struct cluster_copy *copy)
{
    if (copy == NULL) return;
    disk_mem_destroy(copy->files);
    copy->state->ops->destroy(copy->state);
    free(copy);
}
