#include <stdio.h>

#include "tests/unit/storage/stingy.h"
#include "tests/unit/unit.h"

/* A disk without room: what is written waits or is refused, what is there stays, and room brings it back. */
/* The device runs full: writes are refused, what is there stays, and room brings it back. */
START_TEST(full_disk)
{
    struct node n;
    node_init(&n, 10);
    n.options.reserve_bytes = 256 << 10;
    ck_assert_int_eq(node_open(&n), KV_OK);
    ck_assert_int_eq(node_create_group(&n, 0, 1), KV_OK);
    node_settle(&n);
    ck_assert(!store_is_full(n.store));
    disk_mem_capacity_set(n.disk, 400 << 10);
    n.now_ns += 2000000000;
    node_settle(&n);
    ck_assert(store_is_full(n.store));
    node_append(&n, 0, 4); /* raft's own records still find the claimed room */
    node_settle(&n);
    ck_assert_uint_eq(n.groups[0].acked, 4);
    while (n.groups[0].applied < 4)
        node_apply(&n, 0, n.groups[0].applied + 1);
    store_checkpoint(n.store, NULL);
    node_settle(&n);
    node_check(&n);
    ck_assert_int_eq(n.poisoned, KV_OK);
    disk_mem_capacity_set(n.disk, 8 << 20);
    n.now_ns += 2000000000;
    node_settle(&n);
    ck_assert(!store_is_full(n.store));
    node_free(&n);
}
END_TEST

/* Killed before any segment was claimed ahead, on a disk that others have filled since: the next start needs one. */
START_TEST(start_without_room)
{
    struct node n;
    node_init(&n, 12);
    n.options.reserve_bytes = 8 << 20;
    ck_assert_int_eq(node_open(&n), KV_OK);
    ck_assert_int_eq(node_create_group(&n, 0, 1), KV_OK);
    store_flush(n.store, false);
    while (node_complete(&n, DISK_MEM_APPEND)) {}
    disk_mem_capacity_set(n.disk, disk_mem_bytes(n.disk));
    node_crash(&n, DISK_MEM_KILL);
    node_stop(&n);
    disk_mem_restart(n.disk);
    ck_assert_int_eq(node_open(&n), KV_OK);
    node_free(&n);
}
END_TEST

/* A checkpoint that finds no room is tried again; until then the tables hold the state. */
START_TEST(checkpoint_without_room)
{
    struct node n;
    struct stingy s;
    node_init(&n, 11);
    stingy_wrap(&s, &n);
    ck_assert_int_eq(node_open(&n), KV_OK);
    ck_assert_int_eq(node_create_group(&n, 0, 1), KV_OK);
    node_settle(&n);
    node_append(&n, 0, 8);
    node_settle(&n);
    while (n.groups[0].applied < 8)
        node_apply(&n, 0, n.groups[0].applied + 1);
    s.commit_err = KV_NO_SPACE;
    s.commits = 0;
    store_checkpoint(n.store, NULL);
    for (int i = 0; i < 5; i++) {
        store_flush(n.store, false);
        while (node_step(&n)) {
        }
    }
    ck_assert_int_eq(s.commits, 1); /* not in a circle */
    ck_assert(store_is_full(n.store));
    ck_assert_int_eq(n.poisoned, KV_OK);
    node_check(&n);
    n.now_ns += 1500000000;
    s.commit_err = KV_OK;
    node_settle(&n);
    ck_assert_int_eq(s.commits, 2);
    ck_assert(!store_is_full(n.store));
    node_check(&n);
    struct store_group g;
    ck_assert(store_group_get(n.store, 0, &g));
    ck_assert_uint_eq(g.checkpointed, 8);

    node_append(&n, 0, 1);
    node_settle(&n);
    node_apply(&n, 0, 9);
    s.commit_err = KV_IO; /* final (R15) */
    store_checkpoint(n.store, NULL);
    store_flush(n.store, false);
    while (node_step(&n)) {
    }
    ck_assert_int_eq(n.poisoned, KV_IO);
    struct log_append a = {.done = node_appended, .group = 0};
    ck_assert_int_eq(store_append(n.store, &a), KV_POISONED);
    node_free(&n);
}
END_TEST

static void turns(struct node *n)
{
    for (int i = 0; i < 8; i++) {
        n->now_ns += 600000000;
        store_flush(n->store, false);
        while (node_step(n)) {
        }
    }
}

static void note_checkpointed(struct store_wait *w, enum kv_err err)
{
    ck_assert_int_eq(err, KV_OK);
    w->done = NULL;
}

/* Rows that are deleted after a checkpoint has failed need no room any more. */
START_TEST(deletions_cancel_a_failed_checkpoint)
{
    enum { ROWS = 200 };
    struct node n;
    struct store_wait wait = {.done = note_checkpointed};
    struct kv_key half, kept;
    struct kv_slice value;
    char name[8];
    one_group(&n, 13);
    for (uint32_t i = 0; i < ROWS / 8 + 1; i++) node_append(&n, 0, 8);
    node_settle(&n);
    checkpoint_mem_place(n.checkpoint, n.disk);
    ck_assert_int_eq(n.options.disk->ops->claim(n.options.disk, 0), KV_OK);
    disk_mem_capacity_set(n.disk, disk_mem_bytes(n.disk) + ROWS * (VALUE_HEADER_BYTES + 8) * 3 / 4);
    for (uint32_t i = 1; i <= ROWS; i++) {
        snprintf(name, sizeof name, "%03u", i);
        node_put(&n, 0, i, name);
    }
    store_checkpoint(n.store, &wait);
    turns(&n);
    ck_assert(wait.done != NULL);
    ck_assert(!store_writes_must_wait(n.store));

    kv_key_range(1, kv_str("150"), &half);
    kv_key_range(1, kv_str("151"), &kept);
    struct store_op op = {.kind = STORE_DELETE_RANGE, .row.class = STORE_DATA, .range.to = kv_key_slice(&half)};
    store_apply(n.store, 0, ROWS + 1, 1, 9999, &op, 1);
    turns(&n);
    ck_assert(wait.done == NULL);
    node_stop(&n);
    disk_mem_capacity_set(n.disk, 0);
    ck_assert_int_eq(node_open(&n), KV_OK);
    struct store_group g;
    ck_assert(store_group_get(n.store, 0, &g));
    ck_assert_uint_eq(g.checkpointed, ROWS + 1);
    ck_assert_uint_eq(n.checkpoint->ops->bytes(n.checkpoint) % 51, 0); /* rows 150 to 200, all of one size */
    ck_assert_int_eq(store_get(n.store, STORE_DATA, kv_key_slice(&kept), kv_slice(NULL, 0), &value), KV_OK);
    node_free(&n);
}
END_TEST

/* Deletions that pile up behind a checkpoint would make the next one too large for the disk, for good. */
START_TEST(a_passing_shortage_holds_apply_back)
{
    enum { ROWS_MAX = 100000 };
    struct node n;
    struct stingy s;
    node_init(&n, 14);
    n.options.memtable_bytes_max = 256 << 20;
    n.options.reserve_bytes = 256 << 10;
    stingy_wrap(&s, &n);
    ck_assert_int_eq(node_open(&n), KV_OK);
    ck_assert_int_eq(node_create_group(&n, 0, 1), KV_OK);
    node_settle(&n);
    disk_mem_capacity_set(n.disk, disk_mem_bytes(n.disk) + (1 << 20));
    turns(&n);
    node_put(&n, 0, 1, "first");
    s.commit_err = KV_NO_SPACE;
    store_checkpoint(n.store, NULL);
    store_flush(n.store, false);
    while (node_step(&n)) {
    }
    ck_assert_int_eq(store_shortage(n.store), KV_NO_SPACE);
    for (uint32_t i = 2; i < ROWS_MAX && !store_apply_must_wait(n.store); i++) {
        struct kv_key key;
        kv_key_range(1, kv_slice(&i, sizeof i), &key);
        struct store_op op = {.kind = STORE_DELETE, .row = {.class = STORE_DATA, .key = kv_key_slice(&key)}};
        store_apply(n.store, 0, i, 1, 9999, &op, 1);
    }
    ck_assert(store_apply_must_wait(n.store));

    turns(&n); /* the shortage lasts, so only a deletion further on can end it */
    turns(&n);
    ck_assert(!store_apply_must_wait(n.store));
    node_free(&n);
}
END_TEST

UNIT_MAIN("store full", full_disk, start_without_room, checkpoint_without_room, deletions_cancel_a_failed_checkpoint,
          a_passing_shortage_holds_apply_back)
