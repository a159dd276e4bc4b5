/* Combining chunks into packs: every chunk can be read at every step, whatever fails, and damage is found. */
#include "tests/sim/workloads/archive_objects.h"
#include "tests/unit/unit.h"
#include "tools/recovery/archive/audit.h"
#include "tools/recovery/archive/pack.h"
#include "tools/recovery/archive/retention.h"

enum { CHUNKS = 45, PACKS = 4, STEPS = 8 };

static struct archive_objects objects;
static struct archive_chunk written, reader;
static struct archive_link archive;
static struct {
    uint32_t changes_left; /* until a write or a deletion fails; 0: none does */
    bool refuses_deletions;
    uint32_t gets;
} store;

static bool fails(void)
{
    return store.changes_left != 0 && --store.changes_left == 0;
}

static enum kv_err object_create(void *, const char *name, struct kv_slice bytes)
{
    return fails() ? KV_UNAVAILABLE : archive_objects_write(&objects, name, bytes, false);
}

static enum kv_err object_put(void *, const char *name, struct kv_slice bytes)
{
    return archive_objects_write(&objects, name, bytes, true);
}

static enum kv_err object_get(void *, const char *name, struct kv_buf *out)
{
    store.gets++;
    return archive_objects_get(&objects, name, out);
}

static enum kv_err object_remove(void *, const char *name)
{
    if (store.refuses_deletions) return KV_DENIED;
    if (fails()) return KV_UNAVAILABLE;
    archive_objects_remove(&objects, name);
    return KV_OK;
}

static enum kv_err objects_list(void *, const char *prefix, const char *after,
                                void (*each)(void *argument, const char *name), void *argument)
{
    archive_objects_list(&objects, prefix, after, each, argument);
    return KV_OK;
}

static enum kv_err sizes_list(void *, const char *prefix,
                              void (*each)(void *argument, const char *name, uint64_t bytes), void *argument)
{
    archive_objects_list_sizes(&objects, prefix, each, argument);
    return KV_OK;
}

static void world_end(void)
{
    archive_objects_free(&objects);
    archive_chunk_forget(&written);
    archive_chunk_forget(&reader);
}

/* The chunk `large`, if there is one, is too large for a pack. */
static void world_begin(uint64_t large)
{
    static const struct archive_store calls = {object_create, object_put, object_get, object_remove,
                                               objects_list,  sizes_list, NULL};
    static uint8_t frames[ARCHIVE_PACK_BYTES_MAX];
    struct archive_state *s = &written.state;
    memset(&store, 0, sizeof store);
    archive = (struct archive_link){.store = &calls, .group_chunks = ARCHIVE_SIM_GROUP_CHUNKS};
    *s = (struct archive_state){.oldest = 1, .timeline = 1, .generation = 1, .base_count = 1};
    s->bases[0] = (struct archive_base){.generation = 1, .first = 1, .last = 1, .from_ms = 1, .timeline = 1};
    while (s->sequence < CHUNKS) {
        s->bases[0].to_ms = s->complete_ms = ++s->sequence;
        memcpy(s->previous, written.hash, sizeof s->previous);
        written.frames = kv_slice(frames, s->sequence == large ? sizeof frames : 0);
        ck_assert_int_eq(archive_chunk_seal(&archive, &written), KV_OK);
        ck_assert_int_eq(archive_chunk_create(&archive, &written), KV_OK);
    }
}

static void pack_all(void)
{
    struct archive_packer packer = {0};
    for (uint32_t i = 0; i < STEPS; i++)
        ck_assert_int_eq(archive_packer_step(&packer, &archive, &written.state), KV_OK);
}

static uint32_t count_of(const char *prefix)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < objects.count; i++) count += strncmp(objects.at[i].name, prefix, strlen(prefix)) == 0;
    return count;
}

static struct kv_buf *object_of(const char *name)
{
    uint32_t i = 0;
    while (strcmp(objects.at[i].name, name) != 0) ck_assert(++i < objects.count);
    return &objects.at[i].bytes;
}

static void read_on(uint64_t first)
{
    for (uint64_t n = first; n <= CHUNKS; n++)
        ck_assert_msg(archive_chunk_read(&archive, n, &reader) == KV_OK && reader.state.complete_ms == n, "%s",
                      archive.why);
}

static uint64_t surveyed_damage(void)
{
    static struct archive_state s;
    uint64_t damaged;
    s = written.state;
    ck_assert_int_eq(archive_survey(&archive, &s, &damaged), KV_OK);
    return damaged;
}

START_TEST(a_failure_at_any_step_loses_no_chunk)
{
    for (uint32_t changes = 1; changes <= PACKS * (ARCHIVE_SIM_GROUP_CHUNKS + 1) - 1; changes++) {
        struct archive_packer packer = {0};
        world_begin(0);
        store.changes_left = changes;
        for (uint32_t i = 0; archive_packer_step(&packer, &archive, &written.state) == KV_OK; i++) ck_assert(i < STEPS);
        read_on(1);
        ck_assert_uint_eq(surveyed_damage(), 0);
        pack_all();
        ck_assert(count_of(ARCHIVE_PACKS) == PACKS && count_of(ARCHIVE_LOG) == 6);
        archive_chunk_forget(&reader);
        store.gets = 0;
        read_on(1);
        ck_assert_uint_eq(store.gets, PACKS + 1 + 6);
        world_end();
    }
}
END_TEST

START_TEST(a_reader_follows_its_chunks_into_a_pack)
{
    world_begin(0);
    ck_assert_int_eq(archive_chunk_read(&archive, 12, &reader), KV_OK);
    pack_all();
    read_on(13);
    world_end();
}
END_TEST

START_TEST(a_stray_chunk_does_not_hide_the_packed_one)
{
    world_begin(0);
    pack_all();
    written.state.sequence = 15;
    ck_assert_int_eq(archive_chunk_seal(&archive, &written), KV_OK);
    ck_assert_int_eq(archive_chunk_create(&archive, &written), KV_OK);
    read_on(15);
    world_end();
}
END_TEST

START_TEST(large_and_damaged_groups_stay_as_they_are)
{
    world_begin(12);
    object_of(ARCHIVE_LOG "000000000025")->size--;
    pack_all();
    ck_assert(count_of(ARCHIVE_PACKS) == PACKS - 2 && count_of(ARCHIVE_LOG) == 26);
    object_of(ARCHIVE_LOG "000000000025")->size++;
    read_on(1);
    world_end();
}
END_TEST

START_TEST(damage_to_a_pack_is_found)
{
    static struct archive_audit audit;
    world_begin(0);
    pack_all();
    struct kv_buf *pack = object_of(ARCHIVE_PACKS "000000000019");
    for (size_t i = 0; i < pack->size; i++) {
        pack->data[i] ^= 1;
        ck_assert_int_eq(archive_chunk_read(&archive, 10, &reader), KV_CORRUPT);
        pack->data[i] ^= 1;
    }
    pack->size--;
    for (uint32_t i = 0; i < STEPS; i++) ck_assert_int_eq(archive_audit_step(&audit, &archive, &written.state), KV_OK);
    ck_assert(audit.damaged == 19 && surveyed_damage() == 19);
    object_of(ARCHIVE_PACKS "000000000019")->size++;
    store.refuses_deletions = _i == 1;
    for (uint32_t i = 0; i < ARCHIVE_SIM_GROUP_CHUNKS; i++)
        ck_assert_int_eq(archive_audit_step(&audit, &archive, &written.state), KV_OK);
    ck_assert(audit.damaged == 0 && surveyed_damage() == 0);
    archive_objects_remove(&objects, ARCHIVE_PACKS "000000000029");
    ck_assert_uint_eq(surveyed_damage(), 29);
    archive_audit_close(&audit);
    world_end();
}
END_TEST

START_TEST(without_deletions_the_chunks_stand_in_for_a_damaged_pack)
{
    world_begin(0);
    store.refuses_deletions = true;
    pack_all();
    ck_assert(archive.refuses_deletions && count_of(ARCHIVE_PACKS) == PACKS && count_of(ARCHIVE_LOG) == CHUNKS);
    object_of(ARCHIVE_PACKS "000000000019")->size--;
    read_on(1);
    store.refuses_deletions = archive.refuses_deletions = false;
    pack_all();
    ck_assert_uint_eq(count_of(ARCHIVE_LOG), 16);
    world_end();
}
END_TEST

START_TEST(a_pack_expires_with_its_last_chunk)
{
    struct archive_state *s = &written.state;
    world_begin(0);
    store.refuses_deletions = _i == 1;
    pack_all();
    s->bases[0].first = 29;
    ck_assert_int_eq(retention_delete(&archive, s, 0), KV_OK);
    ck_assert(_i == 0 || s->oldest == 1);
    store.refuses_deletions = archive.refuses_deletions = false;
    for (uint32_t i = 0; i < STEPS; i++) ck_assert_int_eq(retention_delete(&archive, s, 0), KV_OK);
    ck_assert(s->oldest == 29 && count_of(ARCHIVE_PACKS) == 2 && count_of(ARCHIVE_LOG) == (_i == 0 ? 6 : 17));
    read_on(29);
    world_end();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("archive packs");
    TCase *c = tcase_create("packs");
    tcase_set_timeout(c, 60);
    tcase_add_test(c, a_failure_at_any_step_loses_no_chunk);
    tcase_add_test(c, a_reader_follows_its_chunks_into_a_pack);
    tcase_add_test(c, a_stray_chunk_does_not_hide_the_packed_one);
    tcase_add_test(c, large_and_damaged_groups_stay_as_they_are);
    tcase_add_loop_test(c, damage_to_a_pack_is_found, 0, 2);
    tcase_add_test(c, without_deletions_the_chunks_stand_in_for_a_damaged_pack);
    tcase_add_loop_test(c, a_pack_expires_with_its_last_chunk, 0, 2);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
