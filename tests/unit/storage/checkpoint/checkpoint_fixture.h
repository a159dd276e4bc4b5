#ifndef CHECKPOINT_FIXTURE_H
#define CHECKPOINT_FIXTURE_H
#include <ftw.h>
#include <stdio.h>
#include <unistd.h>

#include "storage/checkpoint/checkpoint_lmdb.h"
#include "storage/checkpoint/checkpoint_mem.h"
#include "tests/unit/unit.h"

/* A checkpoint of either kind; that of LMDB in a directory of its own. */
enum { MEM,
       LMDB };

struct fixture {
    char directory[64];
    struct checkpoint *c;
    int kind;
    uint64_t run_records;
};

static inline void fixture_open(struct fixture *f, int kind, uint64_t map_bytes)
{
    f->kind = kind;
    if (kind == MEM) {
        if (f->c == NULL) f->c = checkpoint_mem_create();
        ck_assert_ptr_nonnull(f->c);
        return;
    }
    if (f->directory[0] == '\0') {
        unit_temporary(f->directory, sizeof f->directory, "kvd-checkpoint");
        ck_assert_ptr_nonnull(mkdtemp(f->directory));
    }
    const struct checkpoint_lmdb_options o = {.directory = f->directory, .map_bytes = map_bytes, .run_records = f->run_records};
    ck_assert_int_eq(checkpoint_lmdb_create(&o, &f->c, NULL, 0), KV_OK);
}

static inline void fixture_reopen(struct fixture *f)
{
    if (f->kind == MEM) {
        checkpoint_mem_crash(f->c);
        return;
    }
    f->c->ops->destroy(f->c);
    fixture_open(f, f->kind, 1 << 30);
}

static inline int fixture_remove(const char *path, const struct stat *st, int type, struct FTW *walk)
{
    (void)st, (void)type, (void)walk;
    return remove(path);
}

static inline void fixture_free(struct fixture *f)
{
    if (f->c != NULL) f->c->ops->destroy(f->c);
    if (f->directory[0] == '\0') return;
    (void)nftw(f->directory, fixture_remove, 8, FTW_DEPTH | FTW_PHYS);
}
#endif
