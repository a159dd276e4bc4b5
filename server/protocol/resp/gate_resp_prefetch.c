#include "server/protocol/resp/gate_resp_prefetch.h"

#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/protocol/resp/gate_resp.h"
#include "storage/store/store_cold.h"

/* A read is answered as soon as it is parsed, so each would wait for main memory alone, once for the index and once for
 * the row. The keys of a pipeline are therefore looked at first. This is no second parser: whatever is not a short read
 * in its usual form ends the look-ahead, and nothing is judged here. */
enum { WINDOW_BYTES = 2048, DIGITS_MAX = 3 };

/* Takes a line like "$12\r\n". */
static bool number_take(struct kv_slice *in, uint8_t type, size_t *number)
{
    size_t at = 1;
    if (in->size == 0 || in->data[0] != type) return false;
    for (*number = 0; at <= DIGITS_MAX && at < in->size && in->data[at] >= '0' && in->data[at] <= '9'; at++)
        *number = *number * 10 + (size_t)(in->data[at] - '0');
    if (at + 2 > in->size || in->data[at] != '\r') return false;
    *in = kv_slice(in->data + at + 2, in->size - at - 2);
    return true;
}

static bool bulk_take(struct kv_slice *in, struct kv_slice *bulk)
{
    size_t size;
    if (!number_take(in, '$', &size) || size + 2 > in->size) return false;
    *bulk = kv_slice(in->data, size);
    *in = kv_slice(in->data + size + 2, in->size - size - 2);
    return true;
}

/* How many of its arguments, from the first on, are keys that it reads. */
static size_t read_keys_max(struct kv_slice name)
{
    const struct kv_op_info *info = kv_op_info(kv_op_find(name));
    if (info == NULL || info->kind != KV_OP_KIND_R || info->key_first != 1) return 0;
    return info->key_last == -1 && info->key_step == 1 ? SIZE_MAX : 1;
}

uint32_t resp_read_keys_take(struct kv_slice *in, struct kv_slice keys[RESP_PREFETCH_READS_MAX])
{
    struct kv_slice rest = *in, name, known = {0}, argument;
    uint32_t count = 0;
    for (size_t words, keys_max = 0; count < RESP_PREFETCH_READS_MAX; *in = rest) {
        if (!number_take(&rest, '*', &words) || words < 2 || !bulk_take(&rest, &name)) break;
        uint32_t found = 0, room = RESP_PREFETCH_READS_MAX - count;
        for (; words > 1 && bulk_take(&rest, &argument); words--)
            if (found < room) keys[count + found++] = argument;
        if (words > 1 || (count == 0 && rest.size == 0 && found == 1)) break; /* one key on its own gains nothing */
        if (count == 0 || !kv_slice_eq(name, known)) keys_max = read_keys_max(name);
        if (keys_max == 0 || (keys_max > 1 && count > 0 && found == room)) break; /* the next batch has more room */
        known = name;
        count += keys_max == 1 ? 1 : found;
    }
    return count;
}

/* The reads of a connection run in order, so each would wait for the disk alone. Another node's rows are not needed. */
static void warm_own_rows(const struct worker *w, struct kv_slice *keys, uint32_t count)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct partition *p = map_find(w, keys[i]);
        if (p != nullptr && map_leader(p) == w->node_id) keys[kept++] = keys[i];
    }
    store_warm_ahead(w->store, keys, kept);
}

size_t resp_prefetch(struct gate *g, struct kv_slice in)
{
    const struct resp_conn *c = resp_conn(g);
    const struct worker *w = resp_worker(g);
    struct kv_slice keys[RESP_PREFETCH_READS_MAX];
    struct kv_slice rest = kv_slice(in.data, in.size < WINDOW_BYTES ? in.size : WINDOW_BYTES);
    uint32_t count = w == NULL || !c->is_authenticated || c->in_multi ? 0 : resp_read_keys_take(&rest, keys);
    if (count < 2) return WINDOW_BYTES;
    const struct kv_keyspace *k = keyspaces_current(w, c->keyspace);
    struct kv_key encoded[RESP_PREFETCH_READS_MAX];
    uint32_t kept = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (keys[i].size > KV_SHORT_KEY_BYTES_MAX ||
            kv_key_encode(k == NULL ? &kv_key_rule_default : &k->rule, keys[i], &encoded[kept]) != KV_OK)
            continue;
        keys[kept] = kv_key_slice(&encoded[kept]);
        kept++;
    }
    store_hint_reads(w->store, keys, kept);
    if (store_is_cold(w->store)) warm_own_rows(w, keys, kept);
    return (size_t)(rest.data - in.data);
}
