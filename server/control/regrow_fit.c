#include <assert.h>

#include "server/control/regrow.h"

/* Apart from regrow.c, so that kvctl can link it without the node. */

/* Capping both quorums at N keeps R + W > N true if it was. */
static uint8_t quorum_fit(uint8_t quorum, uint32_t replicas, uint8_t *rule)
{
    *rule = kv_quorum_is_word(quorum) ? quorum : KV_QUORUM_RULE_NUMBER;
    return kv_quorum_count(quorum, replicas) > replicas ? (uint8_t)replicas : quorum;
}

void regrow_fit(struct kv_keyspace *k, uint32_t nodes)
{
    assert(k->target.replicas > 0 && nodes > 0);
    k->replicas = k->target.replicas < nodes ? k->target.replicas : nodes;
    k->read_quorum = quorum_fit(k->target.read_quorum, k->replicas, &k->read_rule);
    k->write_quorum = quorum_fit(k->target.write_quorum, k->replicas, &k->write_rule);
    if (k->replicas == k->target.replicas) k->target = (struct kv_replication){0};
}
