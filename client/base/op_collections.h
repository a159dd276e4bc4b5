#ifndef KV_OP_COLLECTIONS_H
#define KV_OP_COLLECTIONS_H
#include "client/base/ops/op_lists.h"

/* In the table of operations (op_row.h), a key step of 0 says that the arguments decide which of them are keys. `last`
 * then names the rule that kv_op_key_args() follows, and `first` is the lowest position that a key can have. */
enum kv_keys_rule {
    KV_KEYS_SCRIPT = -16,        /* script numkeys [key ..] */
    KV_KEYS_COUNTED = -1,        /* numkeys key [key ..] */
    KV_KEYS_TARGET_COUNTED = -2, /* destination numkeys key [key ..] */
    KV_KEYS_STREAMS = -3,        /* [option ..] STREAMS key [key ..] id [id ..] */
    KV_KEYS_SORT = -4,           /* key [option ..] [STORE destination] */
    KV_KEYS_COUNTED_PAIRS = -6,  /* numkeys key value [key value ..] [option ..] */
    KV_KEYS_RADIUS = -5          /* key center radius unit [option ..] [STORE | STOREDIST destination] */
};

/* The codes of the commands on collections at feature level 2. kv_op_is_collection() also knows later ones. */
enum { KV_OP_COLLECTIONS_FIRST = 256, KV_OP_COLLECTIONS_LAST = 479 };
#endif
