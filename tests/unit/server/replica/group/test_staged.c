#include "server/replica/group/group_impl.h"

#include <stdlib.h>

#include "tests/unit/unit.h"

enum { ENTRIES = 200 };

static void bytes_put(struct group_staged *s, uint32_t i, size_t size)
{
    uint8_t *to = kv_buf_reserve(&s->bytes, size);
    ck_assert_ptr_nonnull(to);
    memset(to, (int)i, size);
    kv_buf_commit(&s->bytes, size);
}

/* The bytes move whenever they outgrow their memory, also for what is then not staged; sometimes to where they have been before. */
START_TEST(entries_know_where_their_bytes_are)
{
    static struct group_state replicas;
    struct worker w = {.replicas = &replicas};
    void *between[ENTRIES];
    struct group_staged *s = staged_make(&w);
    for (uint32_t round = 0; round < 2; round++) {
        for (uint32_t i = 0; i < ENTRIES; i++) {
            bytes_put(s, i, 1 + i * 7);
            ck_assert(staged_add(s, 10 + i, 3, 0));
            bytes_put(s, 0, 1 + (size_t)i * i % 5000);
            staged_undo(s);
            between[i] = malloc(64 + i); /* so that they cannot grow in place */
        }
        staged_resolve(s);
        ck_assert_uint_eq(s->first, 10);
        ck_assert_uint_eq(s->count, ENTRIES);
        const uint8_t *at = kv_buf_slice(&s->bytes).data;
        for (uint32_t i = 0; i < ENTRIES; at += s->entries[i++].bytes.size) {
            ck_assert_uint_eq(s->entries[i].bytes.size, 1 + i * 7);
            ck_assert_ptr_eq(s->entries[i].bytes.data, at);
            ck_assert_uint_eq(at[0], (uint8_t)i);
            ck_assert_uint_eq(at[i * 7], (uint8_t)i);
        }
        staged_end(&w, s);
        ck_assert_ptr_eq(staged_make(&w), s); /* the next one gets its memory */
        for (uint32_t i = 0; i < ENTRIES; i++) free(between[i]);
    }
    staged_end(&w, s);
    staged_spares_free(&w);
}
END_TEST

UNIT_MAIN("server/staged", entries_know_where_their_bytes_are)
