#include "server/backup/keyed_page.h"

#include "client/base/endian.h"
#include "server/commands/dedup.h"
#include "server/commands/keyed_records.h"
#include "tests/unit/unit.h"

/* A view in which key N, of four zero bytes and N, has counts[N] rows. Those of a key with a reply are the records of
 * resent writes. Of any other key, rows 2i and 2i + 1 are a digest and its reply. */
static const struct {
    uint32_t count;
    const char *reply;
} keys[] = {
    {6, NULL}, {3000, "*2\r\n:12345\r\n:1\r\n"}, {3000, ":1700000000000\r\n"}, {UINT32_MAX, "+OK\r\n"}, {2, NULL}};
enum { KEYS = sizeof keys / sizeof keys[0] };

struct fake_cursor {
    uint8_t key[5], sub[STORE_SUB_BYTES], value[DEDUP_HEADER_BYTES + DEDUP_DIGEST_BYTES];
    uint32_t row;
};

static enum kv_err seek(struct checkpoint_view *v, enum store_class class, struct kv_slice from,
                        struct checkpoint_cursor **out)
{
    (void)v;
    ck_assert_int_eq(class, STORE_DEDUP);
    struct fake_cursor *c = calloc(1, sizeof *c);
    ck_assert_ptr_nonnull(c);
    c->key[4] = (uint8_t)(from.data[4] + (from.size > 5));
    *out = (void *)c;
    return KV_OK;
}

static enum kv_err next(struct checkpoint_cursor *cursor, struct store_row *row)
{
    struct fake_cursor *c = (void *)cursor;
    if (c->key[4] < KEYS && c->row == keys[c->key[4]].count)
        *c = (struct fake_cursor){.key[4] = (uint8_t)(c->key[4] + 1)};
    if (c->key[4] == KEYS) return KV_NOT_FOUND;
    const char *reply = keys[c->key[4]].reply;
    struct kv_slice body = kv_str(reply != NULL ? reply : c->row % 2 == 0 ? "\x91 sixteen bytes\xfe" : ":1\r\n");
    be32_put(c->sub, c->row);
    le64_put(c->value, c->row++ / 2);
    memcpy(c->value + DEDUP_HEADER_BYTES, body.data, body.size);
    *row = (struct store_row){STORE_DEDUP, .key = kv_slice(c->key, 5), .sub = kv_slice(c->sub, sizeof c->sub),
                              .value = kv_slice(c->value, DEDUP_HEADER_BYTES + body.size)};
    return KV_OK;
}

static void cursor_close(struct checkpoint_cursor *cursor)
{
    free(cursor);
}

START_TEST(pages_hold_each_use_once_and_pass_over_resent_writes)
{
    const struct checkpoint_ops ops = {.seek = seek, .next = next, .close = cursor_close};
    struct row_key from = {.size = 5}, sub = {0};
    struct kv_buf records = {0}, found = {0};
    struct backup_record record;
    for (int pages = 0; from.size > 0; pages++) {
        ck_assert_int_lt(pages, 10);
        kv_buf_clear(&records);
        struct keyed_page page = {&ops, NULL, KV_KEY_RANGE, &from, &sub, kv_str("\1"), &records, .bytes = 1};
        ck_assert_int_eq(keyed_page_read(&page), KV_OK);
        for (struct kv_slice rest = kv_buf_slice(&records); backup_record_next(&rest, &record);) {
            struct kv_key key;
            struct kv_slice rows, row_sub, value;
            ck_assert_int_eq(keyed_record_place(&record, &kv_key_rule_default, &key, &rows), KV_OK);
            kv_buf_printf(&found, " %u:", record.key.data[0]);
            while (backup_element_next(&rows, &row_sub, &value)) kv_buf_printf(&found, "%u", be32_get(row_sub.data));
        }
    }
    kv_buf_append_u8(&found, 0);
    ck_assert_str_eq((const char *)found.data, " 0:01 0:23 0:45 4:01");
    kv_buf_free(&records);
    kv_buf_free(&found);
}
END_TEST

UNIT_MAIN("keyed_page", pages_hold_each_use_once_and_pass_over_resent_writes)
