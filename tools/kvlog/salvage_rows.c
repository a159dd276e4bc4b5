#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/text.h"
#include "client/wire/message.h"
#include "storage/checkpoint/lmdb_check.h"
#include "storage/format/value.h"
#include "tools/kvctl/output.h"
#include "tools/kvlog/salvage.h"

/* Pass 5: the strings of one keyspace, of one store behind the other. */
enum { OUT_BYTES = 256 << 10 };

struct out {
    struct salvage_rows *rows;
    struct salvage_owners owners;
    const struct salvage *s; /* whose rows these are */
    struct kv_buf text;
    bool failed;
    uint64_t wall_ms;
};

/* Rows of partition 0 are read before all others, and say what the keyspaces are called. */
static void keyspace_note(struct out *o, struct kv_slice key, struct kv_slice row)
{
    struct salvage_rows *rows = o->rows;
    struct kv_arena arena = {0};
    struct kv_keyspace k;
    struct value v;
    struct kv_slice user = kv_key_user(KV_KEY_RANGE, key);
    uint64_t id;
    if (user.size < 2 || memcmp(user.data, "k/", 2) != 0 || value_read(key, row, &v) != KV_OK ||
        kv_keyspace_decode(v.payload, &arena, &k) != KV_OK) {
        kv_arena_free(&arena);
        return;
    }
    bool is_id = kv_parse_u64(kv_str(rows->wanted), &id) && id == k.id;
    if (is_id || kv_slice_eq(k.name, kv_str(rows->wanted))) {
        rows->keyspace = k.id;
        rows->skipped += k.mode == KV_MODE_AP;
        o->rows->kind = k.kind;
    } else if (!kv_keyspace_is_default(&k)) { /* which is named already */
        kv_buf_printf(&rows->names, " %.*s", (int)k.name.size, (const char *)k.name.data);
    }
    kv_arena_free(&arena);
}

static bool text_flush(struct out *o)
{
    struct kv_slice t = kv_buf_slice(&o->text);
    if (o->text.failed || (t.size > 0 && fwrite(t.data, 1, t.size, stdout) != t.size)) o->failed = true;
    kv_buf_clear(&o->text);
    return !o->failed;
}

/* Returns false if the key has been exported from the node's present replicas. */
static bool is_new(struct out *o, struct kv_slice key, const struct value *v)
{
    struct salvage_rows *rows = o->rows;
    if (rows->exported == NULL) return true;
    uint64_t hash = kv_hash64(key, 0);
    uintptr_t digest = (uintptr_t)kv_hash64(v->payload, v->type) | 1;
    if (!rows->adds_missing) {
        /* NOLINTNEXTLINE(performance-no-int-to-ptr): The map holds a number here. */
        o->failed |= !kv_map_put(rows->exported, hash, (void *)digest);
        return true;
    }
    uintptr_t known = (uintptr_t)kv_map_get(rows->exported, hash);
    rows->differing += known != 0 && known != digest;
    return known == 0;
}

static bool row_put(void *context, struct kv_slice key, struct kv_slice row)
{
    struct out *o = context;
    struct value v;
    char name[270];
    if (key.size < 4 || salvage_is_anothers(&o->owners, o->s, key)) return true;
    uint32_t keyspace = be32_get(key.data);
    if (keyspace == KV_KEYSPACE_SYSTEM) {
        keyspace_note(o, key, row);
        return true;
    }
    if (keyspace != o->rows->keyspace) {
        o->rows->others++;
        return true;
    }
    if (value_read(key, row, &v) != KV_OK) {
        kvlog_key_text(key, name, sizeof name);
        fprintf(stderr, "%skey %s: the value is not what was written: lost\n", o->s->k->place, name);
        o->rows->rotten++;
        return true;
    }
    if (v.expire_ms != 0 && v.expire_ms <= o->wall_ms) return true;
    if (!is_new(o, key, &v)) return true;
    o->rows->skipped += v.type != VALUE_STRING;
    if (v.type != VALUE_STRING) return true;
    struct output_row out = {.key = value_user_key(o->rows->kind, key, &v),
                             .value = v.payload,
                             .version = {v.version_epoch, v.version_index},
                             .expire_ms = v.expire_ms};
    output_json_row(&o->text, &out, o->wall_ms);
    o->rows->rows++;
    return o->text.size < OUT_BYTES || text_flush(o);
}

static enum kv_err store_out(struct out *o)
{
    enum kv_err err = salvage_visit(o->s, &(struct salvage_visit){STORE_DATA, o, row_put, NULL});
    if (err == KV_OK && (!text_flush(o) || fflush(stdout) != 0)) err = KV_IO;
    return err;
}

enum kv_err salvage_rows_out(const struct salvage *stores, uint32_t count, struct salvage_rows *rows, uint32_t *at)
{
    struct out o = {.rows = rows,
                    .owners = {.stores = stores, .count = count},
                    .wall_ms = (uint64_t)time(NULL) * 1000};
    enum kv_err err = KV_OK;
    if (strcmp(rows->wanted, "default") == 0) rows->keyspace = KV_KEYSPACE_DEFAULT;
    else kv_buf_append_text(&rows->names, " default");
    if (rows->keyspace <= KV_KEYSPACE_DEFAULT) rows->kind = KV_KEY_HASH;
    const struct salvage *last = &stores[count - 1];
    uint32_t first = last->k->is_diverged && salvage_find(last, KV_PARTITION_SYSTEM) != NULL ? count - 1 : 0;
    for (uint32_t i = 0; i < count && err == KV_OK; i++) {
        o.s = &stores[ *at = (first + i) % count];
        err = store_out(&o);
    }
    kv_buf_free(&o.text);
    return err;
}
