/* test: memory */
#include "client/base/slab.h"

#include "client/base/hash.h"
#include "tests/unit/unit.h"

enum { OBJECTS = 300 };

/* Each object is filled with its own byte for as long as it is taken: one that overlapped another would show it. */
START_TEST(objects_are_apart_aligned_and_used_again)
{
    static const size_t sizes[] = {1, 64, 65, 200, KV_SLAB_OBJECT_BYTES_MAX / 2, KV_SLAB_OBJECT_BYTES_MAX};
    for (size_t k = 0; k < sizeof sizes / sizeof *sizes; k++) {
        struct kv_slab s;
        kv_slab_init(&s, sizes[k]);
        uint8_t *taken[OBJECTS] = {NULL};
        uint64_t seed = 5;
        for (int i = 0; i < 20000; i++) {
            uint64_t n = kv_random_next(&seed) % OBJECTS;
            if (taken[n] == NULL) {
                taken[n] = kv_slab_take(&s);
                ck_assert_ptr_nonnull(taken[n]);
                ck_assert_uint_eq((uintptr_t)taken[n] % KV_SLAB_LINE_BYTES, 0);
                memset(taken[n], (int)n, sizes[k]);
                continue;
            }
            for (size_t at = 0; at < sizes[k]; at++)
                if (taken[n][at] != (uint8_t)n) ck_abort_msg("object %d of %zu bytes was written to", (int)n, sizes[k]);
            kv_slab_give(&s, taken[n]);
            taken[n] = NULL;
        }
        kv_slab_free(&s);
        ck_assert_ptr_nonnull(kv_slab_take(&s)); /* it begins anew */
        kv_slab_free(&s);
    }
}
END_TEST

static int pages_of(void *const *objects, int count)
{
    int pages = 0;
    uintptr_t last = 0;
    for (int i = 0; i < count; i++) {
        uintptr_t page = (uintptr_t)objects[i] / KV_SLAB_PAGE_BYTES;
        pages += page != last;
        last = page;
    }
    return pages;
}

START_TEST(neighbours_share_pages)
{
    struct kv_slab s;
    kv_slab_init(&s, 200);
    void *taken[OBJECTS];
    uint64_t seed = 7;
    for (int round = 0; round < 20; round++) {
        for (int i = 0; i < OBJECTS; i++) taken[i] = kv_slab_take(&s);
        ck_assert_int_eq(pages_of(taken, OBJECTS), OBJECTS / 15); /* of 256 bytes each */
        for (int i = OBJECTS; i > 0; i--) {                       /* in any order */
            int k = (int)(kv_random_next(&seed) % (uint64_t)i);
            kv_slab_give(&s, taken[k]);
            taken[k] = taken[i - 1];
        }
    }
    kv_slab_free(&s);
}
END_TEST

/* What malloc needs for itself costs no page of its own. Under ASan it lays things out otherwise. */
START_TEST(pages_follow_each_other)
{
#ifndef __SANITIZE_ADDRESS__
    enum { PAGES = 200,
           OBJECTS_OF_PAGE = 15 };
    struct kv_slab s;
    kv_slab_init(&s, 256);
    uintptr_t first = UINTPTR_MAX, last = 0;
    for (int i = 0; i < PAGES * OBJECTS_OF_PAGE; i++) {
        uintptr_t page = (uintptr_t)kv_slab_take(&s) / KV_SLAB_PAGE_BYTES;
        if (page < first) first = page;
        if (page > last) last = page;
    }
    ck_assert_uint_lt(last - first, PAGES * 5 / 4);
    kv_slab_free(&s);
#endif
}
END_TEST

START_TEST(few_empty_pages_are_kept)
{
    enum { MANY = 3 * KV_SLAB_EMPTY_MAX };
    static void *taken[MANY]; /* each has a page of its own */
    struct kv_slab s;
    kv_slab_init(&s, KV_SLAB_OBJECT_BYTES_MAX);
    for (int round = 0; round < 3; round++) {
        for (int i = 0; i < MANY; i++) taken[i] = kv_slab_take(&s);
        ck_assert_uint_eq(s.empty_count, 0);
        for (int i = 0; i < MANY; i++) kv_slab_give(&s, taken[i]);
        ck_assert_uint_eq(s.empty_count, KV_SLAB_EMPTY_MAX);
    }
    uint32_t kept = 0;
    while (s.empty_count > 0) {
        ck_assert_ptr_nonnull(kv_slab_take(&s));
        kept++;
    }
    ck_assert_uint_eq(kept, KV_SLAB_EMPTY_MAX);
    kv_slab_free(&s);
}
END_TEST

UNIT_MAIN("base/slab", objects_are_apart_aligned_and_used_again, neighbours_share_pages, pages_follow_each_other, few_empty_pages_are_kept)
