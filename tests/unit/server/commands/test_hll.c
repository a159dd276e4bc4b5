/* HyperLogLog values that are malformed. tests/e2e/hll_geo.py compares well-formed ones with Redis. */
#include "client/base/hash.h"
#include "server/commands/types/hll.h"
#include "tests/unit/unit.h"

static struct hll h;
static struct hll_registers before, after;

static void damage(uint8_t *bytes, size_t *size, uint64_t *random)
{
    uint64_t kind = kv_random_next(random) % 4;
    if (kind == 0) *size = HLL_HEADER_BYTES + kv_random_next(random) % HLL_DENSE_BYTES;
    if (kind == 1) bytes[4] ^= 1; /* the encoding */
    for (uint64_t left = kv_random_next(random) % 3; left > 0; left--)
        bytes[kv_random_next(random) % *size] = (uint8_t)kv_random_next(random);
}

START_TEST(damaged_values_are_refused_or_lose_no_register)
{
    static uint8_t bytes[2 * HLL_DENSE_BYTES];
    uint64_t random = 1;
    unsigned refused = 0, kept = 0;
    for (int round = 0; round < unit_sized(1000, 50000); round++) {
        ck_assert(hll_open(&h, NULL));
        for (uint64_t left = kv_random_next(&random) % (round % 8 == 0 ? 2500 : 50); left > 0; left--) {
            uint64_t element = kv_random_next(&random);
            if (!hll_add(&h, kv_slice(&element, sizeof element))) ck_abort_msg("an intact value was refused");
        }
        struct kv_slice value = hll_finish(&h);
        memcpy(bytes, value.data, value.size);
        damage(bytes, &value.size, &random);
        uint8_t *exact = malloc(value.size); /* so that the sanitizer sees a read behind it */
        value.data = memcpy(exact, bytes, value.size);
        if (hll_has_header(value)) {
            memset(&before, 0, sizeof before);
            memset(&after, 0, sizeof after);
            bool is_intact = hll_merge(&before, value), is_accepted = hll_open(&h, &value);
            ck_assert_int_ge(hll_estimate(&before), 0);
            for (int i = 0; i < 40 && is_accepted; i++) {
                uint32_t index = (uint32_t)(kv_random_next(&random) % (i % 2 == 0 ? HLL_REGISTERS : 12));
                uint8_t rank = (uint8_t)(kv_random_next(&random) % (i < 39 ? 4 : 64));
                is_accepted = hll_raise(&h, index, rank);
                if (before.at[index] < rank) before.at[index] = rank;
            }
            ck_assert(is_accepted || !is_intact);
            if (is_accepted) ck_assert(hll_merge(&after, hll_finish(&h)) == is_intact);
            if (is_intact) ck_assert(memcmp(&before, &after, sizeof after) == 0);
            *(is_accepted ? &kept : &refused) += 1;
        }
        free(exact);
    }
    ck_assert(refused > 50 && kept > 50);
}
END_TEST

START_TEST(the_estimate_of_any_registers_is_a_count)
{
    int64_t previous = -1;
    for (int rank = 0; rank < 64; rank++) {
        memset(&before, rank, sizeof before);
        ck_assert_int_ge(hll_estimate(&before), previous);
        previous = hll_estimate(&before);
    }
    ck_assert_int_eq(previous, INT64_MAX);
}
END_TEST

UNIT_MAIN("hll", damaged_values_are_refused_or_lose_no_register, the_estimate_of_any_registers_is_a_count)
