/* A replica is rebuilt from a snapshot on disks that have little room. */
#include "server/replica/group/group.h"
#include "storage/checkpoint/checkpoint_mem.h"
#include "storage/disk/disk_mem.h"
#include "tests/sim/world/disk_sim.h"
#include "tests/unit/sim/commands.h"

enum { KEYS = 400, VALUE_BYTES = 16000, DATA_BYTES = KEYS * VALUE_BYTES, RESERVE_BYTES = 1 << 20 };
static uint32_t leader, receiver;

static void tune(void *, struct config *c)
{
    c->storage_reserve = RESERVE_BYTES;
    c->doctor_disk_free = 0;
    c->raft_log_keep = 1 << 20;
}

static struct disk_mem *disk_of(uint32_t node)
{
    return disk_sim_mem(cluster_disk(cluster, node));
}

static void leave_room(uint32_t node, uint64_t bytes)
{
    disk_mem_capacity_set(disk_of(node), disk_mem_bytes(disk_of(node)) + bytes);
}

static void leave_senders_room(uint64_t bytes)
{
    for (uint32_t node = 1; node <= 3; node++)
        if (node != receiver) leave_room(node, bytes);
}

/* Fills one partition while a follower is down. The caller starts that node again. */
static void fill_without_follower(bool is_compressible)
{
    static uint8_t value[VALUE_BYTES];
    start((struct cluster_options){.nodes = 3, .partitions = 1, .tune = tune});
    ck_assert_str_eq(ask(1, "SET small 1"), "+OK\r\n");
    run_ms(1000);
    receiver = leader_of("small") == 2 ? 3 : 2; /* Node 1 must stay, because leader_of() asks it. */
    cluster_crash(cluster, receiver, SIM_KILL);
    for (uint32_t i = 0; i < KEYS; i++) {
        char key[16];
        (void)snprintf(key, sizeof key, "key%u", i);
        for (size_t at = 0; at < sizeof value; at++)
            value[at] = is_compressible ? 'x' : (uint8_t)worker_random(cluster_worker(cluster, 1));
        struct kv_slice args[] = {kv_str(key), kv_slice(value, sizeof value)};
        ck_assert_str_eq(ask_args(1, KV_OP_SET, args, 2), "+OK\r\n");
    }
    for (uint32_t node = 1; node <= 3; node++)
        if (node != receiver) store_checkpoint(cluster_worker(cluster, node)->store, nullptr);
    run_ms(5000);
    leader = leader_of("key0");
}

static void fill_and_wipe(bool is_compressible)
{
    fill_without_follower(is_compressible);
    cluster_wipe(cluster, receiver);
}

static bool is_rebuilt(void)
{
    const struct group *g = worker_group(cluster_worker(cluster, receiver), 1);
    return g != nullptr && g->applied >= KEYS;
}

static bool doctor_says(uint32_t node, const char *text)
{
    const char *report = ask(node, "KVDOCTOR"), *found = strstr(report, text);
    return found != nullptr && found < strstr(report, "\"events\""); /* The events also list resolved findings. */
}

START_TEST(a_snapshot_needs_no_more_room_than_its_compressed_rows)
{
    fill_and_wipe(true);
    leave_senders_room(DATA_BYTES / 2);
    ck_assert(cluster_start(cluster, receiver));
    RUN_UNTIL(is_rebuilt())
    char why[256];
    settle();
    ck_assert_msg(cluster_same_rows(cluster, why, sizeof why), "%s", why);
    finish();
}
END_TEST

START_TEST(a_sender_without_room_keeps_taking_writes_and_is_named)
{
    fill_and_wipe(false);
    leave_senders_room(DATA_BYTES / 2);
    ck_assert(cluster_start(cluster, receiver));
    for (int i = 0; i < 300; i++) {
        ck_assert_str_eq(ask(leader, "SET small 1"), "+OK\r\n");
        run_ms(100);
    }
    ck_assert(!is_rebuilt());
    ck_assert(doctor_says(leader_of("key0"), "lacks the room to send a snapshot of partition 1"));
    leave_senders_room(1 << 30);
    RUN_UNTIL(is_rebuilt())
    ck_assert(!doctor_says(leader_of("key0"), "lacks the room"));
    finish();
}
END_TEST

START_TEST(a_receiver_without_room_refuses_the_snapshot_and_is_named)
{
    fill_and_wipe(false);
    leave_senders_room(DATA_BYTES / 2); /* This holds the snapshot back until the receiver has made its own files. */
    ck_assert(cluster_start(cluster, receiver));
    run_ms(10000);
    leave_room(receiver, DATA_BYTES * 3 / 2);
    leave_senders_room(1 << 30);
    RUN_UNTIL(doctor_says(receiver, "lacks the room to receive a snapshot of partition 1"))
    run_ms(20000);
    ck_assert(!is_rebuilt() && !store_is_full(cluster_worker(cluster, receiver)->store));
    ck_assert(doctor_says(receiver, "lacks the room to receive"));
    disk_mem_capacity_set(disk_of(receiver), 0);
    RUN_UNTIL(is_rebuilt())
    ck_assert(!doctor_says(receiver, "lacks the room"));
    finish();
}
END_TEST

/* Starts the receiver with so much room for the snapshot and its rows. Its checkpoint then takes room on its disk. */
static void start_receiver(uint64_t room_bytes)
{
    leave_senders_room(DATA_BYTES / 2); /* This holds the snapshot back until the receiver has made its own files. */
    ck_assert(cluster_start(cluster, receiver));
    checkpoint_mem_place(cluster_worker(cluster, receiver)->o.checkpoint, disk_of(receiver));
    run_ms(10000);
    ck_assert(!is_rebuilt());
    leave_room(receiver, room_bytes);
    leave_senders_room(1 << 30);
}

static uint64_t installed_bytes(void)
{
    struct store_stats stats;
    store_stats(cluster_worker(cluster, receiver)->store, &stats);
    return stats.checkpoint_bytes;
}

/* The receiver has an old replica, but the snapshot is far larger than the rows that it replaces. */
START_TEST(a_lagging_receiver_waits_for_room_and_is_then_rebuilt)
{
    fill_without_follower(false);
    start_receiver(DATA_BYTES * 17 / 10);
    uint64_t capacity_bytes = disk_mem_bytes(disk_of(receiver)) + DATA_BYTES * 17 / 10;
    for (int i = 0; i < 40000; i++) {
        run_ms(1);
        if (disk_mem_bytes(disk_of(receiver)) + RESERVE_BYTES / 2 > capacity_bytes) ck_abort_msg("the disk is full");
    }
    ck_assert(!is_rebuilt() && doctor_says(receiver, "lacks the room to receive"));
    disk_mem_capacity_set(disk_of(receiver), capacity_bytes + DATA_BYTES * 3 / 4);
    RUN_UNTIL(is_rebuilt())
    ck_assert_uint_ge(installed_bytes(), DATA_BYTES);
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("snapshot_room");
    TCase *c = tcase_create("snapshot_room");
    tcase_set_timeout(c, 60);
    tcase_add_test(c, a_snapshot_needs_no_more_room_than_its_compressed_rows);
    tcase_add_test(c, a_sender_without_room_keeps_taking_writes_and_is_named);
    tcase_add_test(c, a_receiver_without_room_refuses_the_snapshot_and_is_named);
    tcase_add_test(c, a_lagging_receiver_waits_for_room_and_is_then_rebuilt);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
