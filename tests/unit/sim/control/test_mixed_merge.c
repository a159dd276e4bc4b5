/* A merge in the middle of a rolling upgrade. */
#include "server/cluster/net/peer_impl.h"
#include "tests/unit/sim/transactions.h"

START_TEST(no_partition_freezes_beside_an_older_node)
{
    struct kv_key at;
    start_partitioned();
    struct worker *w = cluster_worker(cluster, 1);
    ck_assert_int_eq(kv_key_encode(&keyspaces_find(w, defaults.keyspace)->rule, kv_str("h"), &at), KV_OK);
    struct kv_slice key = kv_key_slice(&at);
    peer_find(w->peers, 3)->supported_level--;
    ck_assert_ptr_nonnull(strstr(ask_args(1, KV_OP_KVMERGE, &key, 1), "node 3"));
    ck_assert_int_eq(last.err, KV_UNAVAILABLE);
    peer_find(w->peers, 3)->supported_level++;
    ask_args(1, KV_OP_KVMERGE, &key, 1);
    ck_assert_int_eq(last.err, KV_OK);
    finish();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("mixed merge");
    TCase *t = tcase_create("mixed merge");
    tcase_set_timeout(t, 60);
    tcase_add_test(t, no_partition_freezes_beside_an_older_node);
    suite_add_tcase(s, t);
    return unit_finish(s);
}
