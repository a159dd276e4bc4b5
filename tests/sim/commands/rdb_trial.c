#include "tests/sim/commands/rdb_trial.h"

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/wire/resp.h"
#include "server/commands/rdb/reader.h"
#include "tests/sim/commands/model.h"
#include "tests/sim/row_check.h"

enum { FOOTER_BYTES = 10, VERSION_NEWEST = 17, VERSION_VALKEY = 81, CODE_OF_VALKEY = 22 };

static bool rows_are_sound(const struct model *m)
{
    struct row_check check = {.kind = m->rule.kind};
    for (int is_element = 0; is_element < 2; is_element++)
        for (const struct overlay_change *c = m->rows.first; c != NULL; c = c->next)
            if (c->op.kind == STORE_PUT && c->op.row.class == (is_element ? STORE_ELEMENTS : STORE_DATA))
                row_check_add(&check, &c->op.row);
    return row_check_end(&check);
}

static bool restore(struct model *m, struct kv_slice payload, struct kv_buf *reply)
{
    const struct kv_slice args[] = {kv_str("k"), kv_str("0"), payload, kv_str("REPLACE")};
    return model_run(m, KV_OP_RESTORE, args, 4, reply) && rows_are_sound(m);
}

/* Empty: it failed or was refused. */
static struct kv_slice dump(struct model *m, struct kv_buf *reply)
{
    struct resp_value v = {0};
    bool has_run = model_run(m, KV_OP_DUMP, (const struct kv_slice[]){kv_str("k")}, 1, reply);
    struct kv_slice bytes = kv_buf_slice(reply);
    return has_run && resp_next(&bytes, SIZE_MAX, &v) == KV_OK && v.type == RESP_BULK ? v.text : kv_str("");
}

static const char *round_trip(struct model *m)
{
    struct kv_buf first = {0}, second = {0}, reply = {0};
    const char *why = NULL;
    struct kv_slice payload = dump(m, &first);
    bool is_refused = reply_is_error_with(kv_buf_slice(&first), "more than") ||
                      reply_is_error_with(kv_buf_slice(&first), "crashes some");
    if (payload.size == 0) why = is_refused ? NULL : "DUMP failed";
    else if (!restore(m, payload, &reply)) why = "RESTORE of a DUMP failed, or left bad rows";
    else if (!kv_slice_eq(kv_buf_slice(&reply), kv_str("+OK\r\n"))) why = "RESTORE refused a DUMP";
    else if (!kv_slice_eq(dump(m, &second), payload)) why = "a round trip changed the value";
    kv_buf_free(&first);
    kv_buf_free(&second);
    kv_buf_free(&reply);
    return why;
}

/* It is missing if all its fields were due. */
static bool has_key(const struct model *m)
{
    for (const struct overlay_change *c = m->rows.first; c != NULL; c = c->next)
        if (c->op.kind == STORE_PUT && c->op.row.class == STORE_DATA) return true;
    return false;
}

const char *rdb_trial_value(struct kv_slice value, struct kv_buf *reply)
{
    struct kv_buf payload = {0};
    uint8_t footer[FOOTER_BYTES] = {value.size > 0 && value.data[0] == CODE_OF_VALKEY ? VERSION_VALKEY
                                                                                      : VERSION_NEWEST};
    le64_put(footer + 2, rdb_checksum(rdb_checksum(0, value), kv_slice(footer, 2)));
    kv_buf_append_slice(&payload, value);
    kv_buf_append(&payload, footer, sizeof footer);
    struct model m;
    model_init(&m, KV_KEY_HASH);
    size_t start = reply->size;
    const char *why = NULL;
    if (!restore(&m, kv_buf_slice(&payload), reply)) why = "RESTORE failed, or left bad rows";
    else if (reply->data != NULL && reply->data[reply->start + start] != RESP_ERROR && has_key(&m))
        why = round_trip(&m);
    model_clear(&m);
    kv_buf_free(&payload);
    return why;
}

struct reading {
    struct kv_slice rest;
    size_t step;
    uint64_t digest;
};

static enum kv_err fill(void *context, struct kv_slice *bytes)
{
    struct reading *r = context;
    *bytes = kv_slice(r->rest.data, r->rest.size < r->step ? r->rest.size : r->step);
    if (bytes->size > 0) r->rest = kv_slice(r->rest.data + bytes->size, r->rest.size - bytes->size);
    return KV_OK;
}

static enum kv_err digest_item(void *context, const struct rdb_item *item)
{
    struct reading *r = context;
    const uint64_t numbers[] = {item->kind, item->time_ms, item->id.ms, item->id.sequence, (uint64_t)item->count};
    r->digest = kv_hash64(item->value, kv_hash64(item->name, kv_hash64(kv_slice(numbers, sizeof numbers), r->digest)));
    for (size_t i = 0; item->kind == RDB_ENTRY && i < item->word_count; i++)
        r->digest = kv_hash64(item->words[i], r->digest);
    return KV_OK;
}

static uint64_t digest_file(struct kv_slice records, size_t step)
{
    struct reading reading = {records, step, 0};
    struct rdb_reader r = {.fill = fill, .item = digest_item, .context = &reading, .bytes_max = 1024};
    r.input = kv_str(records.size % 4 == 0 ? "VALKEY081" : "REDIS0017");
    enum kv_err err = rdb_read_file(&r);
    return reading.digest + (r.offset << 8 | err);
}

const char *rdb_trial_file(struct kv_slice records)
{
    return digest_file(records, SIZE_MAX) == digest_file(records, 3) ? NULL : "the items depend on the reads";
}

void rdb_trial_sample(uint64_t seed, struct kv_buf *value)
{
    /* The writer makes no hashes with templates. These have the fields a and b. */
    static const char plain[] = "\37\1\2\1a\1b\1x\1y";
    static const char packed[] = "\35\0\15\15\0\0\0\2\0\201a\2\201b\2\377\16\16\0\0\0\3\0\7\1\201z\2\5\1\377";
    static struct grammar_command c;
    if (seed % 16 < 2) {
        kv_buf_append(value, seed % 16 == 0 ? plain : packed, (seed % 16 == 0 ? sizeof plain : sizeof packed) - 1);
        return;
    }
    grammar_expand(&(struct grammar){.random = seed}, KV_OP_RESTORE,
                   "<dump_string>|<dump_set>|<dump_hash>|<dump_timed>|<dump_list>|<dump_zset>|<dump_stream>|"
                   "<dump_stream>",
                   &c);
    kv_buf_append(value, c.args[0].data, c.args[0].size - FOOTER_BYTES);
    kv_buf_free(&c.bytes);
}
