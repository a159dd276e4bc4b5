#include <stdio.h>
#include <string.h>

#include "client/base/key.h"
#include "storage/checkpoint/checkpoint_lmdb.h"
#include "storage/format/stored_row.h"

/* Damage that no checksum can see: a row of a stopped node's state gets another value, well formed.
 *
 *   rewrite_row DIR KEY VALUE     exit 0: done, 3: no such row in the state, 1: failed */
int main(int argc, char **argv)
{
    struct checkpoint *c;
    struct checkpoint_view *view;
    struct kv_key key;
    struct kv_slice row;
    struct value v;
    uint8_t bytes[4096];
    if (argc != 4 || strlen(argv[3]) > sizeof bytes - VALUE_HEADER_BYTES) return 1;
    if (kv_key_hash(KV_KEYSPACE_DEFAULT, kv_str(argv[2]), &key) != KV_OK) return 1;
    /* The default map of 1 TiB does not always fit beside ThreadSanitizer's shadow memory. */
    struct checkpoint_lmdb_options options = {.directory = argv[1], .map_bytes = 1 << 30};
    char why[256] = "";
    if (checkpoint_lmdb_create(&options, &c, why, sizeof why) != KV_OK) {
        fprintf(stderr, "rewrite_row: %s\n", why);
        return 1;
    }
    enum kv_err err = c->ops->view_open(c, &view);
    if (err == KV_OK) {
        err = c->ops->get(view, STORE_DATA, kv_key_slice(&key), kv_slice(NULL, 0), &row);
        if (err == KV_OK) (void)stored_row_peek(row, &v);
        v.payload = kv_str(argv[3]);
        if (err == KV_OK) value_header_write(kv_key_slice(&key), &v, bytes);
        c->ops->view_close(view);
    }
    memcpy(bytes + VALUE_HEADER_BYTES, argv[3], strlen(argv[3]));
    struct store_row out = {.class = STORE_DATA,
                            .key = kv_key_slice(&key),
                            .value = kv_slice(bytes, VALUE_HEADER_BYTES + strlen(argv[3]))};
    if (err == KV_OK) err = c->ops->begin(c);
    if (err == KV_OK) {
        err = c->ops->put(c, &out);
        if (err == KV_OK) err = c->ops->commit(c);
        c->ops->abort(c);
    }
    c->ops->destroy(c);
    if (err != KV_OK) fprintf(stderr, "rewrite_row: %s\n", kv_err_text(err));
    return err == KV_OK ? 0 : err == KV_NOT_FOUND ? 3 : 1;
}
