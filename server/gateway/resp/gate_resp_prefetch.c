#include "server/gateway/resp/gate_resp_prefetch.h"

#include "server/cluster/keyspaces.h"
#include "server/gateway/resp/gate_resp.h"
#include "storage/store/store.h"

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

static bool reads_first_argument(struct kv_slice name)
{
    const struct kv_op_info *info = kv_op_info(kv_op_find(name));
    return info != NULL && info->kind == KV_OP_KIND_R && info->key_first == 1;
}

uint32_t resp_read_keys_take(struct kv_slice *in, struct kv_slice keys[RESP_PREFETCH_READS_MAX])
{
    struct kv_slice rest = *in, name, known = {0}, skipped;
    uint32_t count = 0;
    for (size_t words; count < RESP_PREFETCH_READS_MAX; count++, *in = rest) {
        if (!number_take(&rest, '*', &words) || words < 2 || !bulk_take(&rest, &name)) break;
        if (!bulk_take(&rest, &keys[count])) break;
        while (words > 2 && bulk_take(&rest, &skipped)) words--;
        if (words > 2 || (count == 0 && rest.size == 0)) break; /* a read on its own gains nothing */
        if ((count == 0 || !kv_slice_eq(name, known)) && !reads_first_argument(name)) break;
        known = name;
    }
    return count;
}

size_t resp_prefetch(struct gate *g, struct kv_slice in)
{
    const struct resp_conn *c = resp_conn(g);
    const struct worker *w = resp_worker(g);
    struct kv_slice keys[RESP_PREFETCH_READS_MAX];
    struct kv_slice rest = kv_slice(in.data, in.size < WINDOW_BYTES ? in.size : WINDOW_BYTES);
    uint32_t count = w == NULL || !c->is_authenticated || c->in_multi ? 0 : resp_read_keys_take(&rest, keys);
    if (count < 2) return WINDOW_BYTES;
    const struct kv_keyspace *k = c->keyspace == KV_KEYSPACE_DEFAULT ? NULL : keyspaces_find(w, c->keyspace);
    uint32_t hints[RESP_PREFETCH_READS_MAX], hint_count = 0;
    struct kv_key encoded;
    for (uint32_t i = 0; i < count; i++)
        if (keys[i].size <= KV_SHORT_KEY_BYTES_MAX &&
            kv_key_encode(k == NULL ? &kv_key_rule_default : &k->rule, keys[i], &encoded) == KV_OK)
            hints[hint_count++] = store_hint(w->store, STORE_DATA, kv_key_slice(&encoded), kv_slice(NULL, 0));
    store_hint_reads(w->store, hints, hint_count);
    return (size_t)(rest.data - in.data);
}
