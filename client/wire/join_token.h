#ifndef KV_JOIN_TOKEN_H
#define KV_JOIN_TOKEN_H
#include "client/base/err.h"
#include "client/base/slice.h"

/* What lets one new node into a cluster, as people pass it on. All parts but the first are hex digits:
 *
 *   "kvd2-" CLUSTER "-" SECRET "-" PINS "-" CHECK
 *
 * The cluster's id is in it, so that the node joins no other one; the cluster keeps only the secret's hash.
 * A pin stands for the public key of a member, and the new node tells the secret only to the holder of such a key.
 * Pins are keyed by the secret. So an impostor cannot search for a key that matches one, and 32 bits are enough.
 *
 * The settings of a node that has joined may still hold a token with "kvd1-" and no PINS. Such a token parses, so that
 * the node starts, but it trusts no key. */
enum {
    JOIN_TOKEN_SECRET_BYTES = 16,
    JOIN_TOKEN_HASH_BYTES = 32,
    JOIN_TOKEN_PIN_BYTES = 4,
    JOIN_TOKEN_PINS_MAX = 21, /* The text then still fits into a setting. */
    JOIN_TOKEN_TEXT_BYTES = 5 + 32 + 1 + 32 + 1 + 2 * JOIN_TOKEN_PIN_BYTES * JOIN_TOKEN_PINS_MAX + 1 + 8 + 1
};
struct join_token {
    uint8_t cluster[16];
    uint8_t secret[JOIN_TOKEN_SECRET_BYTES];
    uint8_t pins[JOIN_TOKEN_PINS_MAX][JOIN_TOKEN_PIN_BYTES];
    uint32_t pin_count;
};
/* Adds the pin of a member's public key, once the secret is set. False: the token has no room for it. */
bool join_token_pin(struct join_token *t, struct kv_slice key);
bool join_token_trusts(const struct join_token *t, struct kv_slice key);
void join_token_print(const struct join_token *t, char out[JOIN_TOKEN_TEXT_BYTES]); /* It needs a pin. */
bool join_token_parse(const char *text, struct join_token *out); /* false: none, or mistyped */
void join_token_hash(const uint8_t secret[JOIN_TOKEN_SECRET_BYTES], uint8_t out[JOIN_TOKEN_HASH_BYTES]);
#endif
