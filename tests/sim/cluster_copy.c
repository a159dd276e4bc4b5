#include "tests/sim/cluster_copy.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/cluster/net/peer_impl.h"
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

void cluster_copy_restore_files(struct cluster *c, const struct cluster_copy *copy)
{
    cluster_copy_restore(c, copy);
    node_of(c, copy->node)->is_copied = true;
}

void cluster_copy_free(struct cluster_copy *copy)
{
    if (copy == NULL) return;
    disk_mem_destroy(copy->files);
    copy->state->ops->destroy(copy->state);
    free(copy);
}

/* ---- clones ---- */

bool cluster_clone_start(struct cluster *c, const struct cluster_copy *copy, bool follows_clones)
{
    const struct node *original = node_of(c, copy->node);
    struct node *n = &c->clones[copy->node - 1];
    struct config *k = &n->config;
    assert(n->worker == NULL);
    *n = (struct node){
        .cluster = c, .id = copy->node, .host = n->host, .identity = original->identity, .config = original->config};
    n->journal = original->journal;
    n->journal.context = n;
    n->journal.event = NULL;
    (void)snprintf(k->native_host, sizeof k->native_host, "10.0.1.%u", n->id);
    (void)snprintf(k->resp_host, sizeof k->resp_host, "10.0.1.%u", n->id);
    for (struct config_node *x = k->nodes; follows_clones && x < k->nodes + k->node_count; x++)
        (void)snprintf(x->host, sizeof x->host, "10.0.1.%u", x->id);
    if (n->host == NULL) n->host = sim_host_add(c->o.sim, k->native_host);
    else sim_host_start(n->host);
    if (n->host == NULL) return false;
    bool has_media = node_media_make(c, n, sim_random(c->o.sim));
    assert(has_media);
    copy_files(disk_mem_disk(copy->files), disk_sim_disk(n->disk));
    copy_state(copy->state, n->checkpoint);
    sim_note(c->o.sim, n->host, "a clone of node %u starts", n->id);
    if (node_start(n) == KV_OK) return true;
    cluster_clone_end(c, n->id);
    return false;
}

struct worker *cluster_clone_worker(const struct cluster *c, uint32_t node)
{
    return c->clones[node - 1].worker;
}

void cluster_clone_end(struct cluster *c, uint32_t node)
{
    struct node *n = &c->clones[node - 1];
    if (n->disk == NULL) return;
    node_crash(n, SIM_KILL);
    node_media_end(n);
}

bool cluster_clones_check(struct cluster *c, char *why, size_t why_size)
{
    for (uint32_t node = 1; node <= c->o.nodes; node++)
        for (uint32_t at = 1; at <= c->o.nodes && cluster_clone_worker(c, node) != NULL; at++) {
            const struct worker *w = cluster_worker(c, at);
            const struct peer *peer = w == NULL ? NULL : peer_find(w->peers, node);
            if (peer == NULL || peer->admission.admitted != cluster_clone_worker(c, node)->peers->process) continue;
            cluster_clone_end(c, node);
            if (peer->state != LINK_UP) continue;
            (void)snprintf(why, why_size, "node %u has admitted a clone of node %u beside its link", at, node);
            return false;
        }
    return true;
}
