/* archive_extend LOCATION HOURS
 * Appends to a stopped archive the chunks and packs that its archiver would write in so many idle hours, and prints the
 * number of chunks. That stands in for the wait. It leaves out restart points and new bases. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tools/recovery/archive/pace.h"
#include "tools/recovery/archive/pack.h"
#include "tools/recovery/dest/dest.h"

static struct dest dest;
static struct archive_link archive;

static void check(enum kv_err err)
{
    if (err == KV_OK) return;
    printf("%s: %s; %s\n", kv_err_name(err), archive.why, dest.why);
    exit(1);
}

static enum kv_err object_create(void *, const char *name, struct kv_slice bytes)
{
    return dest_create(&dest, name, bytes);
}

static enum kv_err object_put(void *, const char *name, struct kv_slice bytes)
{
    return dest_put(&dest, name, bytes);
}

static enum kv_err object_get(void *, const char *name, struct kv_buf *out)
{
    return dest_get(&dest, name, out);
}

static enum kv_err object_remove(void *, const char *name)
{
    return dest_delete(&dest, name);
}

struct listing {
    void (*each)(void *argument, const char *name);
    void (*each_size)(void *argument, const char *name, uint64_t bytes);
    void *argument;
};

static bool object_listed(void *context, const struct dest_object *object)
{
    const struct listing *l = context;
    if (l->each != NULL) l->each(l->argument, object->name);
    else l->each_size(l->argument, object->name, object->bytes);
    return true;
}

static enum kv_err objects_list(void *, const char *prefix, const char *after,
                                void (*each)(void *argument, const char *name), void *argument)
{
    return dest_list(&dest,
                     &(struct dest_listing){prefix, after, object_listed, &(struct listing){each, NULL, argument}});
}

static enum kv_err sizes_list(void *, const char *prefix,
                              void (*each)(void *argument, const char *name, uint64_t bytes), void *argument)
{
    return dest_list(&dest,
                     &(struct dest_listing){prefix, NULL, object_listed, &(struct listing){NULL, each, argument}});
}

int main(int argc, char **argv)
{
    static const struct archive_store store = {object_create, object_put, object_get, object_remove,
                                               objects_list,  sizes_list, NULL};
    static struct archive_chunk c;
    struct archive_state *s = &c.state;
    struct archive_packer packer = {0};
    struct kv_buf cursors = {0};
    if (argc != 3) return 2;
    archive.store = &store;
    check(dest_open(&dest, &(struct dest_options){.location = argv[1]}));
    check(archive_chunk_read_newest(&archive, &c));
    kv_buf_append_slice(&cursors, c.cursors);
    c.cursors = kv_buf_slice(&cursors);
    c.frames = kv_slice(NULL, 0);
    uint64_t first = s->sequence, end_ms = s->complete_ms + (uint64_t)(strtod(argv[2], NULL) * 3600 * 1000);
    for (uint64_t before_ms = 0; s->complete_ms < end_ms;) {
        uint64_t due_ms = archive_idle_due_ms(&c, before_ms);
        for (before_ms = s->complete_ms; s->complete_ms < due_ms;) s->complete_ms += ARCHIVER_ROUND_MS;
        s->bases[s->base_count - 1].to_ms = s->complete_ms;
        s->sequence++;
        memcpy(s->previous, c.hash, sizeof c.hash);
        check(archive_chunk_seal(&archive, &c));
        check(archive_chunk_create(&archive, &c));
        check(archive_packer_step(&packer, &archive, s));
    }
    check(archive_head_write(&archive, s->sequence));
    printf("%" PRIu64 "\n", s->sequence - first);
    archive_chunk_forget(&c);
    kv_buf_free(&cursors);
    dest_close(&dest);
    return 0;
}
