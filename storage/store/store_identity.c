#include <stdio.h>
#include <stdlib.h>

#include "storage/store/store_impl.h"

/* When a store makes and changes its file `identity` (disk/identity.h). */

static enum kv_err identity_create(struct store *s, uint64_t id)
{
    s->identity.id = id;
    s->fresh = true;
    s->identity.is_original = s->o.is_original;
    return identity_write(s->o.disk, &s->identity);
}

enum kv_err identity_impair(struct store *s)
{
    identity_renew(&s->identity);
    return identity_write(s->o.disk, &s->identity);
}

static void original_run(struct job *j)
{
    struct store_identity original = j->store->identity;
    original.is_original = true;
    j->err = identity_write(j->store->o.disk, &original);
}

static void original_discard(struct job *j)
{
    free(j);
}

static void original_done(struct job *j)
{
    if (j->err == KV_OK) j->store->identity.is_original = true;
    else store_poison(j->store, j->err);
    job_end(j);
    free(j);
}

bool store_mark_original(struct store *s)
{
    struct job *j = malloc(sizeof *j);
    if (j == NULL) return false;
    *j = (struct job){.run = original_run, .done = original_done, .discard = original_discard};
    job_begin(s, j);
    job_work(j);
    return true;
}

uint64_t store_birthmark(const struct store *s)
{
    return identity_incarnation(&s->identity);
}

static void find_orphan(void *context, const char *name, uint64_t size)
{
    (void)size;
    char *orphan = context;
    if (strncmp(name, "log", 3) == 0) snprintf(orphan, SNAPSHOT_FILE_BYTES, "%s", name);
}

enum kv_err identity_load(struct store *s, uint64_t id_seed, bool state_is_empty)
{
    struct disk *d = s->o.disk;
    enum kv_err err = identity_read(d, s->identity.node, &s->identity, s->damage, sizeof s->damage);
    if (err != KV_NOT_FOUND) return err;
    char orphan[SNAPSHOT_FILE_BYTES] = "";
    err = d->ops->list(d, find_orphan, orphan);
    if (err != KV_OK) return err;
    if (orphan[0] == '\0' && state_is_empty) return identity_create(s, id_seed);
    store_damage_set(s, "identity: missing beside %s", orphan[0] != '\0' ? orphan : "state/");
    return KV_CORRUPT;
}
