#include "client/wire/database.h"

#include "client/base/text.h"

static uint32_t claim_of(const struct kv_keyspace *k)
{
    if (k->database != 0) return k->database;
    return kv_is_plain_database(k) ? kv_database_number(k->name) : k->id;
}

const struct kv_keyspace *kv_database_holder(uint32_t number, const struct kv_keyspace *list, uint32_t count)
{
    const struct kv_keyspace *heir = NULL;
    for (const struct kv_keyspace *k = list; number != KV_DATABASE_NONE && k < list + count; k++) {
        if (claim_of(k) != number) continue;
        if (!kv_database_is_inherited(k)) return k;
        heir = k;
    }
    return heir;
}

uint32_t kv_database_of(const struct kv_keyspace *k, const struct kv_keyspace *list, uint32_t count)
{
    if (!kv_database_is_inherited(k)) return claim_of(k);
    const struct kv_keyspace *holder = kv_database_holder(k->id, list, count);
    return holder == NULL || holder->id == k->id ? k->id : KV_DATABASE_NONE;
}

bool kv_database_parse(struct kv_slice text, uint32_t *number)
{
    uint64_t value = KV_DATABASE_NONE;
    if (!kv_slice_eq(text, kv_str("none")) &&
        (!kv_parse_u64(text, &value) || value == 0 || value > KV_DATABASE_NUMBER_MAX))
        return false;
    *number = (uint32_t)value;
    return true;
}
