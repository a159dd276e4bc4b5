#include "server/backup/keyed_page.h"

#include "client/base/endian.h"
#include "client/wire/client_id.h"
#include "server/commands/dedup.h"
#include "server/commands/keyed_records.h"
#include "tests/unit/unit.h"

/* A view in which key N, of four zero bytes and N, has so many records. Every `saved`-th has a caller's client id. */
static const struct {
    uint32_t count, saved;
} keys[] = {{3, 1}, {3000, UINT32_MAX}, {1500000, 500000}, {2, 1}};
enum { KEYS = sizeof keys / sizeof keys[0] };

struct fake_cursor {
    uint8_t key[5], sub[STORE_SUB_BYTES], value[DEDUP_HEADER_BYTES];
    uint32_t row;
};

static enum kv_err seek(struct checkpoint_view *v, struct kv_slice from, struct kv_slice sub,
                        struct checkpoint_cursor **out)
{
    (void)v;
    struct fake_cursor *c = calloc(1, sizeof *c);
    ck_assert_ptr_nonnull(c);
    c->key[4] = from.data[4];
    c->row = sub.size == 0 ? 0 : be32_get(sub.data) - 1;
    *out = (void *)c;
    return KV_OK;
}

static enum kv_err next(struct checkpoint_cursor *cursor, struct store_row *row)
{
    struct fake_cursor *c = (void *)cursor;
    if (c->key[4] < KEYS && c->row == keys[c->key[4]].count)
        *c = (struct fake_cursor){.key[4] = (uint8_t)(c->key[4] + 1)};
    if (c->key[4] == KEYS) return KV_NOT_FOUND;
    be32_put(c->sub, ++c->row);
    const char *tag = c->row % 2 == 0 ? KV_CLIENT_TAG_PROCESS : KV_CLIENT_TAG_SESSION;
    kv_client_id_tag(c->sub, c->row % keys[c->key[4]].saved == 0 ? "mine" : tag);
    c->sub[STORE_SUB_BYTES - 1] = 1;
    *row = (struct store_row){STORE_DEDUP, .key = kv_slice(c->key, 5), .sub = kv_slice(c->sub, sizeof c->sub),
                              .value = kv_slice(c->value, sizeof c->value)};
    return KV_OK;
}

static void cursor_close(struct checkpoint_cursor *cursor)
{
    free(cursor);
}

START_TEST(pages_hold_each_record_once_and_pass_over_resent_writes)
{
    const struct checkpoint_ops ops = {.seek_record = seek, .next = next, .close = cursor_close};
    struct row_key from = {.size = 5}, sub = {0};
    struct kv_buf records = {0}, found = {0};
    struct backup_record record;
    for (int pages = 0; from.size > 0; pages++) {
        ck_assert_int_lt(pages, 20);
        kv_buf_clear(&records);
        struct keyed_page page = {&ops, NULL, KV_KEY_RANGE, &from, &sub, kv_str("\1"), &records, .bytes = 100};
        ck_assert_int_eq(keyed_page_read(&page), KV_OK);
        for (struct kv_slice rest = kv_buf_slice(&records); backup_record_next(&rest, &record);) {
            struct kv_key places[KEYED_PLACES_MAX];
            struct kv_slice rows, row_sub, value;
            ck_assert_int_eq(keyed_record_place(&record, &kv_key_rule_system, &kv_key_rule_default, places, &rows), 1);
            while (backup_element_next(&rows, &row_sub, &value))
                kv_buf_printf(&found, " %u:%u", record.key.data[0], be32_get(row_sub.data));
        }
    }
    kv_buf_append_u8(&found, 0);
    ck_assert_str_eq((const char *)found.data, " 0:1 0:2 0:3 2:500000 2:1000000 2:1500000 3:1 3:2");
    kv_buf_free(&records);
    kv_buf_free(&found);
}
END_TEST

static bool is_placed(const struct kv_key_rule *saved, const struct kv_key_rule *rule, struct kv_slice user_key)
{
    struct kv_key key, places[KEYED_PLACES_MAX];
    struct kv_buf bytes = {0};
    struct backup_record record;
    struct kv_slice rows;
    ck_assert_int_eq(kv_key_encode(saved, user_key, &key), KV_OK);
    backup_record_end(&bytes, keyed_record_begin(&bytes, saved->kind, kv_key_slice(&key)));
    ck_assert(backup_record_next(&(struct kv_slice){bytes.data, bytes.size}, &record));
    uint32_t count = keyed_record_place(&record, saved, rule, places, &rows);
    ck_assert_int_eq(kv_key_encode(rule, user_key, &key), KV_OK);
    kv_buf_free(&bytes);
    return count > 0 && kv_slice_eq(kv_key_slice(&places[0]), kv_key_slice(&key));
}

START_TEST(records_follow_their_keys)
{
    const struct kv_label first = {kv_str("de"), 0}, later = {kv_str("de"), 3};
    const struct kv_key_rule rules[] = {{2, KV_KEY_RANGE, .labels = NULL},
                                        {3, KV_KEY_HASH, .labels = NULL},
                                        {4, KV_KEY_LIST, '/', .labels = &first, .label_count = 1},
                                        {5, KV_KEY_LIST, '/', .labels = &later, .label_count = 1}};
    static const char text[1000] = "de/price";
    const size_t sizes[] = {3, sizeof(uint64_t), KV_SHORT_KEY_BYTES_MAX, sizeof text};
    for (int i = 0; i < 4 * 4 * 4; i++) {
        const struct kv_key_rule *saved = &rules[i % 4], *rule = &rules[i / 4 % 4];
        bool lacks_slot = sizes[i / 16] == sizeof text && rule->kind == KV_KEY_HASH && saved != rule;
        ck_assert(is_placed(saved, rule, kv_slice(text, sizes[i / 16])) == !lacks_slot);
    }
}
END_TEST

UNIT_MAIN("keyed_page", pages_hold_each_record_once_and_pass_over_resent_writes, records_follow_their_keys)
