#ifndef SERVER_COMMANDS_STRAYS_H
#define SERVER_COMMANDS_STRAYS_H
#include "client/base/buf.h"
#include "client/base/key.h"

/* A *stray* is a key in the default group of a list keyspace whose label belongs to another group. No command reaches
 * it. Up to release 0.4.0, a script left one when it wrote a key of another partition that it had not declared.
 *
 * A stray is *set aside* under a name whose label is not listed: `de/anna` becomes `de~stray/anna`. That name sorts
 * close to the stray, so that it nearly always lies in the same partition. Backups save strays under that name too.
 *
 * SETASIDE ENCODED_KEY KEY NAME renames a stray as RENAMENX does. Only the scrub logs it (snapshot/stray_search.h).
 *
 * `rule` is always the keyspace's, and not a partition's. */
static inline bool strays_are_possible(const struct kv_key_rule *rule)
{
    return rule->kind == KV_KEY_LIST && rule->has_rest;
}
bool stray_is(const struct kv_key_rule *rule, struct kv_slice encoded_key);
/* Replaces the content of `out` with the name under which a stray is set aside. */
void stray_name(const struct kv_key_rule *rule, struct kv_slice user_key, struct kv_buf *out);
/* Returns the name that a backup gives the key: `user_key`, or that of a stray in `memory`. Check memory->failed. */
struct kv_slice stray_name_for_backup(const struct kv_key_rule *rule, struct kv_slice encoded_key,
                                      struct kv_slice user_key, struct kv_buf *memory);
/* Returns a rule that encodes every key as a stray is encoded. */
static inline struct kv_key_rule stray_rule(uint32_t keyspace, uint16_t bucket)
{
    return (struct kv_key_rule){.keyspace = keyspace, .kind = KV_KEY_LIST, .has_rest = true, .rest = bucket};
}
#endif
