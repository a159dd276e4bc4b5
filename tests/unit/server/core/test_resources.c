#include <sys/stat.h>
#include <unistd.h>

#include "server/core/resources.h"
#include "tests/unit/unit.h"

#define MIB(n) ((uint64_t)(n) << 20)

static struct config config;

static void file_write(const char *name, const char *text)
{
    FILE *f = fopen(name, "we");
    ck_assert(f != NULL && fputs(text, f) >= 0 && fclose(f) == 0);
}

START_TEST(the_limit_of_an_ancestor_cgroup_counts)
{
    char directory[256];
    unit_temporary(directory, sizeof directory, "kvd-cgroup");
    ck_assert(mkdtemp(directory) != NULL && chdir(directory) == 0 && mkdir("memory", 0700) == 0);
    ck_assert_uint_eq(resources_cgroup_memory("self", "."), UINT64_MAX);
    file_write("memory.max", "7000\n");
    file_write("memory/memory.max", "max\n");
    file_write("memory/memory.limit_in_bytes", "5000\n");
    file_write("self", "0::/memory\n");
    ck_assert_uint_eq(resources_cgroup_memory("self", "."), 7000);
    file_write("self", "5:cpu:/a\n4:memory:/not/mounted\n");
    ck_assert_uint_eq(resources_cgroup_memory("self", "."), 5000);
    const char *made[] = {"self",   "memory.max", "memory/memory.max", "memory/memory.limit_in_bytes",
                          "memory", directory};
    for (size_t i = 0; i < sizeof made / sizeof *made; i++) ck_assert_int_eq(remove(made[i]), 0);
}
END_TEST

START_TEST(a_cgroup_quota_counts_in_whole_cores)
{
    char directory[256];
    unit_temporary(directory, sizeof directory, "kvd-cgroup");
    ck_assert(mkdtemp(directory) != NULL && chdir(directory) == 0 && mkdir("cpu", 0700) == 0);
    file_write("self", "0::/cpu\n");
    file_write("cpu/cpu.max", "max 100000\n");
    ck_assert_uint_eq(resources_cgroup_cores("self", "."), UINT64_MAX);
    file_write("cpu.max", "450000 100000\n");
    ck_assert_uint_eq(resources_cgroup_cores("self", "."), 4);
    file_write("cpu/cpu.max", "20000 100000\n");
    ck_assert_uint_eq(resources_cgroup_cores("self", "."), 1);
    file_write("cpu/cpu.cfs_quota_us", "-1\n");
    file_write("cpu/cpu.cfs_period_us", "50000\n");
    file_write("self", "4:cpu,cpuacct:/\n");
    ck_assert_uint_eq(resources_cgroup_cores("self", "."), UINT64_MAX);
    file_write("cpu/cpu.cfs_quota_us", "300000\n");
    ck_assert_uint_eq(resources_cgroup_cores("self", "."), 6);
    file_write("self", "4:cpuset:/\n");
    ck_assert_uint_eq(resources_cgroup_cores("self", "."), UINT64_MAX);
    const char *made[] = {"self", "cpu.max", "cpu/cpu.max", "cpu/cpu.cfs_quota_us", "cpu/cpu.cfs_period_us",
                          "cpu",  directory};
    for (size_t i = 0; i < sizeof made / sizeof *made; i++) ck_assert_int_eq(remove(made[i]), 0);
}
END_TEST

START_TEST(spare_memory_is_the_least_of_machine_and_cgroup)
{
    char directory[256];
    unit_temporary(directory, sizeof directory, "kvd-cgroup");
    ck_assert(mkdtemp(directory) != NULL && chdir(directory) == 0);
    ck_assert_uint_eq(resources_spare_in(".", "self", "."), 0);
    file_write("meminfo", "MemTotal:       800 kB\nMemFree:  1 kB\nMemAvailable:   500 kB\n");
    file_write("self", "0::/\n");
    file_write("memory.max", "max\n");
    ck_assert_uint_eq(resources_spare_in(".", "self", "."), 400 << 10);
    file_write("memory.max", "8000\n");
    ck_assert_uint_eq(resources_spare_in(".", "self", "."), 0); /* its use is unknown */
    file_write("memory.current", "7000\n");
    file_write("memory.stat", "anon 4000\nfile 3000\ninactive_file 1000\nactive_file 1500\n");
    ck_assert_uint_eq(resources_spare_in(".", "self", "."), 2500);
    file_write("memory.high", "4800\n");
    ck_assert_uint_eq(resources_spare_in(".", "self", "."), 0);
    const char *made[] = {"self", "meminfo", "memory.max", "memory.current", "memory.stat", "memory.high", directory};
    for (size_t i = 0; i < sizeof made / sizeof *made; i++) ck_assert_int_eq(remove(made[i]), 0);
}
END_TEST

START_TEST(workers_follow_the_cores_unless_they_are_given)
{
    const uint64_t cases[][4] = {/* given, cores, files, result */
                                 {0, 1, 4096, 1},  {0, 3, 4096, 1}, {0, 4, 1024, 3},  {0, 8, 4096, 6},
                                 {0, 96, 4096, 8}, {0, 96, 256, 1}, {1, 96, 4096, 1}, {16, 2, 4096, 16}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        config.workers = cases[i][0];
        resources_fit_workers(&config, (struct resources){.cores = cases[i][1], .files = cases[i][2]});
        ck_assert_uint_eq(config.workers, cases[i][3]);
    }
}
END_TEST

START_TEST(the_budget_sizes_only_what_was_not_given)
{
    config_defaults(&config);
    resources_fit_memory(&config, MIB(1024));
    ck_assert_uint_eq(config.memory, MIB(256));
    ck_assert_uint_eq(config.storage_memtable, MIB(96));

    config_defaults(&config);
    config_place(&config, "storage.memtable", CONFIG_PLACE_OPTION);
    resources_fit_memory(&config, MIB(1 << 20));
    ck_assert_uint_eq(config.memory, MIB(2048));
    ck_assert_uint_eq(config.storage_memtable, MIB(64));
}
END_TEST

START_TEST(the_row_cache_gets_what_is_left)
{
    for (uint64_t memory = MIB(256); memory <= MIB(16384); memory *= 2) {
        config_defaults(&config);
        config.memory = memory;
        resources_fit_memory(&config, 0);
        uint64_t cache = resources_row_cache_bytes(&config), pages = resources_transaction_bytes(&config) + MIB(32);
        ck_assert_uint_le((config.storage_memtable + cache) / 8 * 9 + pages + config.storage_log_cache, memory);
        if (memory >= MIB(2048)) ck_assert_uint_eq(cache, memory / 4);
    }
    config.storage_memtable = config.memory;
    ck_assert_uint_eq(resources_row_cache_bytes(&config), config.memory / 16);
}
END_TEST

START_TEST(connections_are_limited_only_when_files_are_scarce)
{
    char why[200];
    config_defaults(&config);
    ck_assert_int_eq(resources_fit_files(&config, 65536, why, sizeof why), KV_OK);
    ck_assert_uint_eq(config.connections_max, 10000);
    ck_assert_int_eq(resources_fit_files(&config, 1024, why, sizeof why), KV_OK);
    ck_assert(config.connections_max > 512 && config.connections_max < 800);
}
END_TEST

UNIT_MAIN("resources", the_limit_of_an_ancestor_cgroup_counts, the_budget_sizes_only_what_was_not_given,
          spare_memory_is_the_least_of_machine_and_cgroup, a_cgroup_quota_counts_in_whole_cores,
          workers_follow_the_cores_unless_they_are_given, the_row_cache_gets_what_is_left,
          connections_are_limited_only_when_files_are_scarce)
