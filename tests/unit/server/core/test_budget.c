#include "server/core/budget.h"
#include "server/core/config.h"
#include "tests/unit/unit.h"

#define MIB(n) ((uint64_t)(n) << 20)

static struct budget budget;
static struct budget_account accounts[3];
static size_t evicted_bytes[3];

static void evict(struct budget_account *a, size_t bytes)
{
    evicted_bytes[a - accounts] = bytes;
}

static void start(size_t first, size_t second, size_t third)
{
    const size_t sizes[] = {first, second, third};
    budget_init(&budget, 100);
    for (int i = 0; i < 3; i++) {
        accounts[i] = (struct budget_account){.evict = evict};
        evicted_bytes[i] = 0;
        budget_charge(&budget, &accounts[i], sizes[i]);
    }
}

START_TEST(the_largest_goes_whoever_grew)
{
    start(20, 50, 30);
    ck_assert_uint_eq(budget.used_bytes, 100);
    budget_charge(&budget, &accounts[0], 21);
    ck_assert_uint_eq(evicted_bytes[1], 50);
    ck_assert_uint_eq(budget.used_bytes, 51);
    budget_charge(&budget, &accounts[0], 101);
    ck_assert_uint_eq(evicted_bytes[0], 101);
    ck_assert_uint_eq(budget.used_bytes, 30);
}
END_TEST

START_TEST(pinned_accounts_stay_and_leave_a_quarter)
{
    start(70, 20, 5);
    ck_assert(budget_may_pin(&budget, &accounts[0]));
    budget_set_pinned(&budget, &accounts[0], true);
    ck_assert(!budget_may_pin(&budget, &accounts[1]));
    ck_assert(budget_may_pin(&budget, &accounts[2]));
    budget_charge(&budget, &accounts[2], 15);
    ck_assert_uint_eq(evicted_bytes[0], 0);
    ck_assert_uint_eq(evicted_bytes[1], 20);
    budget_charge(&budget, &accounts[0], 0);
    ck_assert_uint_eq(budget.pinned_bytes, 0);
    ck_assert_uint_eq(budget.used_bytes, 15);
}
END_TEST

START_TEST(the_default_follows_memory_and_the_largest_reply)
{
    static struct config config;
    config_defaults(&config);
    config.memory = MIB(64);
    ck_assert_uint_eq(budget_limit(&config), MIB(192));
    config.memory = MIB(2048);
    ck_assert_uint_eq(budget_limit(&config), MIB(1024));
    config.output_max = MIB(512);
    ck_assert_uint_eq(budget_limit(&config), MIB(1536));
    config.client_memory = MIB(10);
    ck_assert_uint_eq(budget_limit(&config), MIB(10));
}
END_TEST

UNIT_MAIN("budget", the_largest_goes_whoever_grew, pinned_accounts_stay_and_leave_a_quarter,
          the_default_follows_memory_and_the_largest_reply)
