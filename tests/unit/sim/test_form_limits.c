/* What works on plain rows also works on packs and compressed rows, within the same limits. */
#include <malloc.h>

#include "storage/checkpoint/checkpoint_mem.h"
#include "tests/unit/sim/transactions.h"

START_TEST(packs_do_not_count_as_values_of_a_transaction)
{
    enum { KEYS = 200 };
    char command[600];
    server_limits.txn_read_bytes = KEYS * 150;
    server_limits.txn_step_keys = KEYS / 10;
    start_partitioned();
    for (uint32_t i = 0; i < KEYS; i++) {
        (void)snprintf(command, sizeof command, "HSET a%u n 1 text %0500u", i, i);
        ck_assert_str_eq(ask(1, command), ":2\r\n");
    }
    const char *read = "EVAL local\tn=0;for\ti=0,199\tdo\tn=n+redis.call('HGET','a'..i,'n')\tend;return(n) 1 z";
    ck_assert_str_eq(ask(2, read), ":200\r\n");
    ck_assert_str_eq(ask_txn(2, "GET z;FLUSHDB"), "*2\r\n_\r\n+OK\r\n");
    ck_assert_str_eq(ask(2, "EXISTS a1"), ":0\r\n");
    finish();
    server_limits = server_limits_default;
}
END_TEST

UNIT_MAIN("form limits", packs_do_not_count_as_values_of_a_transaction)
