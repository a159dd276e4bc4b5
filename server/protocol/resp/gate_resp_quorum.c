#include "server/protocol/resp/gate_resp.h"

/* KV.QUORUM [R W]: the quorums of this connection's requests in an AP keyspace, until SELECT or RESET. */

static bool parse(struct kv_slice text, char letter, uint32_t replicas, uint8_t *quorum, struct kv_buf *out)
{
    *quorum = KV_QUORUM_DEFAULT;
    if (resp_word(text, "DEFAULT") || (kv_quorum_parse(text, quorum) && kv_quorum_count(*quorum, replicas) <= replicas))
        return true;
    resp_put_error(
        out, "ERR %c is outside 1..%u, the replicas of this keyspace; next: a number, one, quorum, all or default",
        letter, replicas);
    return false;
}

enum resp_ran resp_run_quorum(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    const struct kv_keyspace *k = resp_ap_keyspace(g);
    uint8_t read, write;
    if (n == 1) {
        resp_bad_arity(out, "KV.QUORUM", NULL);
    } else if (k == NULL) {
        resp_put_error(
            out, "ERR quorums are for AP keyspaces, and this is a CP keyspace; next: SELECT one made with --mode ap");
    } else if (n == 0) {
        resp_put_array(out, 2);
        resp_put_integer(out, kv_quorum_count(c->read_quorum ? c->read_quorum : k->read_quorum, k->replicas));
        resp_put_integer(out, kv_quorum_count(c->write_quorum ? c->write_quorum : k->write_quorum, k->replicas));
    } else if (parse(a[0], 'R', k->replicas, &read, out) && parse(a[1], 'W', k->replicas, &write, out)) {
        c->read_quorum = read;
        c->write_quorum = write;
        resp_put_status(out, "OK");
    }
    return RESP_RAN;
}

const struct kv_keyspace *resp_ap_keyspace(const struct gate *g)
{
    const struct resp_conn *c = g->state;
    if (c->keyspace == KV_KEYSPACE_DEFAULT || g->services->ap_keyspace == NULL) return NULL;
    return g->services->ap_keyspace(g->services->node, c->keyspace);
}
