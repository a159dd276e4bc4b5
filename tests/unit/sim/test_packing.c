/* Packs and stream blocks. The reference is a twin that has a row for each element. */
#include <sodium.h>
#include <stdarg.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/commands/collection/backup_form.h"
#include "server/commands/collection/pack.h"
#include "server/commands/rdb/reader.h"
#include "server/commands/txn/txn_plan.h"
#include "storage/format/backup_record.h"
#include "tests/sim/commands/chunk_trial.h"
#include "tests/sim/row_check.h"
#include "tests/unit/unit.h"

enum { PLAIN_LEVEL = ENTRY_PACKS - 1 };

static struct model packed, plain;
static struct grammar_command command;
static struct kv_buf reply, plain_reply;

static void begin(enum kv_key_kind kind)
{
    ck_assert_int_ge(sodium_init(), 0);
    server_limits = server_limits_default;
    model_init(&packed, kind);
    model_init(&plain, kind);
    plain.feature = PLAIN_LEVEL;
}

static void end(void)
{
    model_clear(&packed);
    model_clear(&plain);
    kv_buf_free(&command.bytes);
    kv_buf_free(&reply);
    kv_buf_free(&plain_reply);
    server_limits = server_limits_default;
}

/* Replies depend on the level too, so the twin has the same one, and a limit keeps packs away. */
static void run_plain(void)
{
    uint32_t pack_rows = server_limits.pack_rows;
    bool may_make_blocks = command.op == KV_OP_XADD;
    if (command.op == KV_OP_RESTORE && command.arg_count > 2 && command.args[2].size > 0)
        may_make_blocks = strchr("\x0f\x13\x15", command.args[2].data[0]) != NULL; /* the types of streams */
    plain.feature = may_make_blocks ? PLAIN_LEVEL : packed.feature;
    server_limits.pack_rows = 0;
    ck_assert_msg(model_run(&plain, command.op, command.args, command.arg_count, &plain_reply), "%s", plain.why);
    server_limits.pack_rows = pack_rows;
    plain.feature = PLAIN_LEVEL;
}

/* Both get the same seed, so even random members and cursors must agree. */
static void run_command(void)
{
    kv_buf_clear(&reply);
    kv_buf_clear(&plain_reply);
    plain.version.index = ++packed.version.index;
    ck_assert_msg(model_run(&packed, command.op, command.args, command.arg_count, &reply), "%s", packed.why);
    run_plain();
    if (command.op == KV_OP_KVUSAGE || kv_slice_eq(kv_buf_slice(&reply), kv_buf_slice(&plain_reply))) return;
    struct kv_buf text = {0};
    grammar_show(&command, &text);
    ck_abort_msg("%.*s: %.*s instead of %.*s", (int)text.size, text.data, (int)(reply.size < 300 ? reply.size : 300),
                 reply.data, (int)(plain_reply.size < 300 ? plain_reply.size : 300), plain_reply.data);
}

__attribute__((format(printf, 2, 3))) static void run(enum kv_op op, const char *format, ...)
{
    char form[256];
    va_list list;
    va_start(list, format);
    (void)vsnprintf(form, sizeof form, format, list);
    va_end(list);
    grammar_expand(&(struct grammar){0}, op, form, &command);
    run_command();
}

#define FOR_ROWS(c, m, of_class)                                                                                       \
    for (const struct overlay_change *c = (m)->rows.first; c != NULL; c = c->next)                                     \
        if (c->op.kind == STORE_PUT && c->op.row.class == (of_class))

static size_t rows_of(const struct model *m, enum store_class class)
{
    size_t count = 0;
    FOR_ROWS(c, m, class) count++;
    return count;
}

static size_t bytes_of(const struct model *m)
{
    size_t bytes = 0;
    FOR_ROWS(c, m, STORE_DATA) bytes += c->op.row.key.size + c->op.row.value.size;
    FOR_ROWS(c, m, STORE_ELEMENTS) bytes += c->op.row.key.size + c->op.row.value.size;
    return bytes;
}

static void check_rows(const struct model *m)
{
    struct row_check check = {.kind = m->rule.kind};
    FOR_ROWS(c, m, STORE_DATA) row_check_add(&check, &c->op.row);
    FOR_ROWS(c, m, STORE_ELEMENTS) row_check_add(&check, &c->op.row);
    ck_assert_msg(row_check_end(&check), "%s", check.why);
    FOR_ROWS(c, &plain, STORE_DATA) ck_assert_int_eq(c->op.row.value.data[5] & COLLECTION_FLAG_PACKED, 0);
}

/* ---- backups ---- */

static void backup_key(const struct model *m, const struct store_row *row, struct kv_buf *records)
{
    struct value v;
    struct element_key prefix, suffix;
    struct kv_slice payload;
    ck_assert_int_eq(value_read(row->key, row->value, &v), KV_OK);
    if ((v.flags & VALUE_FLAG_PLACEHOLDER) != 0) return;
    struct kv_slice user_key = value_user_key(m->rule.kind, row->key, &v);
    element_prefix(m->rule.kind, row->key, &prefix);
    FOR_ROWS(c, m, STORE_ELEMENTS)
    {
        struct kv_slice key = c->op.row.key;
        if (memcmp(key.data, prefix.bytes, prefix.size) != 0) continue;
        if (!element_suffix_for_backup(&v, kv_slice(key.data + prefix.size, key.size - prefix.size), &suffix)) continue;
        ck_assert_int_eq(row_unseal(key, c->op.row.value, &payload), KV_OK);
        size_t start = backup_record_begin(records, BACKUP_ELEMENTS, user_key);
        ck_assert(backup_form_put_element(records, &v, element_key_slice(&suffix), payload));
        backup_record_end(records, start);
    }
    ck_assert(backup_form_put_value(records, user_key, v));
}

/* Into an empty model of that level, with one command for each key. */
static void restore(const struct model *from, uint32_t level, struct model *to)
{
    model_init(to, from->rule.kind);
    to->feature = level;
    to->clock_ms = from->clock_ms;
    FOR_ROWS(c, from, STORE_DATA)
    {
        struct kv_buf records = {0}, args = {0};
        struct backup_record record;
        backup_key(from, &c->op.row, &records);
        for (struct kv_slice rest = kv_buf_slice(&records); backup_record_next(&rest, &record);)
            kv_buf_append(&args, (struct kv_slice[]){record.key, record.data}, 2 * sizeof(struct kv_slice));
        kv_buf_clear(&reply);
        uint32_t count = (uint32_t)(args.size / sizeof(struct kv_slice));
        if (count > 0) ck_assert(model_run(to, KV_OP_KVRESTORE, (const void *)args.data, count, &reply));
        ck_assert_msg(!reply_is_error_with(kv_buf_slice(&reply), ""), "%.*s", (int)reply.size, reply.data);
        kv_buf_free(&records);
        kv_buf_free(&args);
    }
}

static void check_restores(const struct kv_slice *keys, uint32_t key_count)
{
    uint32_t lowest = PLAIN_LEVEL;
    FOR_ROWS(c, &packed, STORE_DATA)
    {
        struct value v;
        value_peek(c->op.row.value, &v);
        if (value_has_field_deadlines(&v)) lowest = ENTRY_FIELD_DEADLINES;
    }
    for (uint32_t level = lowest; level <= ENTRY_PACKS; level++) {
        struct model restored;
        restore(&packed, level, &restored);
        check_rows(&restored);
        for (uint32_t i = 0; i < key_count; i++) ck_assert(chunk_trial_agree(&restored, &plain, keys[i]));
        FOR_ROWS(c, &restored, STORE_DATA)
        ck_assert(level > PLAIN_LEVEL || (c->op.row.value.data[5] & COLLECTION_FLAG_PACKED) == 0);
        model_clear(&restored);
    }
}

/* ---- tests ---- */

/* Native operations differ between the levels. */
static bool is_comparable(enum kv_op op)
{
    return kv_op_is_redis(op) && txn_allows(op) && exec_runs(op) && !kv_op_is_script(op);
}

START_TEST(generated_commands_get_the_replies_of_plain_rows)
{
    static const char zero_ended[] = {'c', 0};
    const struct kv_slice keys[] = {kv_str("a"), kv_str("b"), kv_slice(zero_ended, sizeof zero_ended)};
    size_t packs = 0;
    for (uint64_t seed = 1; seed <= (uint64_t)unit_sized(120, 1500); seed++) {
        struct grammar g = {.random = seed, .keys = keys, .family_length = 150, .accepts = is_comparable};
        begin(seed % 2 == 0 ? KV_KEY_HASH : KV_KEY_RANGE);
        g.key_count = 1 + grammar_below(&g, 3);
        g.family = grammar_below(&g, 3) == 0 ? GRAMMAR_STREAM : grammar_below(&g, GRAMMAR_FAMILY_COUNT);
        if (grammar_below(&g, 3) != 0) server_limits.pack_rows = grammar_below(&g, 12);
        if (grammar_below(&g, 3) == 0) server_limits.pack_bytes = 8 + grammar_below(&g, 60);
        if (grammar_below(&g, 2) == 0) server_limits.rank_leaf_members = 1 + grammar_below(&g, 3);
        server_limits.stream_block_bytes = 16 + grammar_below(&g, 120);
        uint32_t upgrade_at = grammar_below(&g, 2) * grammar_below(&g, 100);
        for (uint32_t i = 0; i < 300; i++) {
            /* As at a coordinator that has not heard of the upgrade, the level sometimes falls. */
            packed.feature = i < upgrade_at || grammar_below(&g, 16) == 0 ? PLAIN_LEVEL : ENTRY_PACKS;
            plain.clock_ms = packed.clock_ms += grammar_below(&g, 20);
            grammar_next(&g, &command);
            run_command();
            check_rows(&packed);
            if (i % 100 == 99) check_restores(keys, g.key_count);
        }
        FOR_ROWS(c, &packed, STORE_DATA) packs += (c->op.row.value.data[5] & COLLECTION_FLAG_PACKED) != 0;
        end();
    }
    ck_assert_uint_ge(packs, 20);
}
END_TEST

static const struct {
    enum kv_op add, list, remove;
    const char *adding, *listing;
    uint32_t count_max;
} types[] = {{KV_OP_HSET, KV_OP_HGETALL, KV_OP_HDEL, "k f%u v", "k", PACK_ROWS_MAX},
             {KV_OP_SADD, KV_OP_SMEMBERS, KV_OP_SREM, "k f%u", "k", PACK_ROWS_MAX},
             {KV_OP_ZADD, KV_OP_ZRANGE, KV_OP_ZREM, "k 1 f%u", "k 0 -1 WITHSCORES", PACK_ROWS_MAX / 2},
             {KV_OP_LPUSH, KV_OP_LRANGE, KV_OP_LPOP, "k f%u", "k 0 -1", PACK_ROWS_MAX}};

#pragma GCC diagnostic ignored "-Wformat-nonliteral"
START_TEST(a_collection_is_one_row_until_it_spills_for_good)
{
    for (size_t t = 0; t < sizeof types / sizeof types[0]; t++) {
        begin(KV_KEY_HASH);
        for (uint32_t i = 1; i <= types[t].count_max + 1; i++) {
            ck_assert_uint_eq(rows_of(&packed, STORE_ELEMENTS), 0);
            run(types[t].add, types[t].adding, i * 37 % 101);
            run(types[t].list, "%s", types[t].listing);
            if (i != types[t].count_max) continue;
            struct model restored;
            restore(&packed, packed.feature, &restored);
            ck_assert_uint_eq(bytes_of(&restored), bytes_of(&packed));
            model_clear(&restored);
        }
        ck_assert_uint_eq(rows_of(&packed, STORE_ELEMENTS), rows_of(&plain, STORE_ELEMENTS));
        for (uint32_t i = 1; i <= types[t].count_max; i++)
            run(types[t].remove, types[t].remove == KV_OP_LPOP ? "k" : "k f%u", i * 37 % 101);
        run(types[t].list, "%s", types[t].listing);
        ck_assert_uint_eq(rows_of(&packed, STORE_ELEMENTS), rows_of(&plain, STORE_ELEMENTS));
        check_rows(&packed);
        end();
    }
}
END_TEST

START_TEST(a_pack_spills_one_byte_over_its_size)
{
    enum { VALUE_BYTES = PACK_BYTES_MAX - PACK_OPTIONS_BYTES - 4 - 2 - 2 };
    begin(KV_KEY_HASH);
    run(KV_OP_HSET, "k b 1 a v^%d", VALUE_BYTES);
    ck_assert_uint_eq(rows_of(&packed, STORE_ELEMENTS), 0);
    run(KV_OP_HINCRBY, "k b 9");
    ck_assert_uint_eq(rows_of(&packed, STORE_ELEMENTS), 2);
    run(KV_OP_HGETALL, "k");
    end();
}
END_TEST

START_TEST(a_transaction_may_use_them_as_often_as_plain_rows)
{
    begin(KV_KEY_HASH);
    run(KV_OP_HSET, "k a v^600 n 0");
    for (int i = 0; i < 100; i++) run(KV_OP_XADD, "x * f v");
    packed.rows.touched_bytes = plain.rows.touched_bytes = 0;
    run(KV_OP_HGET, "k n");
    ck_assert_uint_le(packed.rows.touched_bytes, plain.rows.touched_bytes);
    run(KV_OP_HINCRBY, "k n 1");
    run(KV_OP_XADD, "x * f v");
    ck_assert_uint_le(packed.rows.touched_bytes, plain.rows.touched_bytes);
    end();
}
END_TEST

static uint64_t next_cursor(void)
{
    struct kv_slice rest = kv_buf_slice(&reply);
    struct resp_value v;
    uint64_t cursor;
    ck_assert(resp_next(&rest, SIZE_MAX, &v) == KV_OK && resp_next(&rest, SIZE_MAX, &v) == KV_OK);
    ck_assert(kv_parse_u64(v.text, &cursor));
    return cursor;
}

START_TEST(a_cursor_survives_the_spill)
{
    begin(KV_KEY_HASH);
    run(KV_OP_SADD, "k %065u", 0); /* a smaller set is scanned in one step */
    for (uint32_t i = 1; i < 40; i++) run(KV_OP_SADD, "k m%u", i);
    run(KV_OP_SSCAN, "k 0 COUNT 7");
    uint64_t cursor = next_cursor();
    ck_assert(cursor != 0 && rows_of(&packed, STORE_ELEMENTS) == 0);
    for (uint32_t i = 40; i < 100; i++) run(KV_OP_SADD, "k m%u", i);
    ck_assert_uint_eq(rows_of(&packed, STORE_ELEMENTS), 100);
    for (; cursor != 0; cursor = next_cursor()) run(KV_OP_SSCAN, "k %llu COUNT 7", (unsigned long long)cursor);
    end();
}
END_TEST

static void run_stream_command(struct grammar *g, uint32_t *top)
{
    uint32_t low = grammar_below(g, *top + 2), near = *top - grammar_below(g, *top < 40 ? *top + 1 : 40);
    uint32_t high = low + grammar_below(g, 30), count = 1 + grammar_below(g, 40);
    switch (grammar_below(g, 40)) {
    case 0: run(KV_OP_XRANGE, "k %u %u", low, high); break;
    case 1: run(KV_OP_XREVRANGE, "k %u %u COUNT %u", high, low / 2, count); break;
    case 2: run(KV_OP_XREVRANGE, "k %%28%u-0 -", near); break;
    case 3: run(KV_OP_XDEL, "k %u %u %u %u %u", low + 1, near, low, low + 2, low); break;
    case 4: run(KV_OP_XDEL, "k %u %u", *top, near); break;
    case 5: run(KV_OP_XTRIM, "k MINID %u", low * low / (*top + 1) * grammar_below(g, 3) / 2); break;
    case 6: run(KV_OP_XADD, "k MAXLEN %s %u %u f 1 g 2", count % 2 == 0 ? "~" : "=", 8 * (count - 1), ++*top); break;
    case 7: run(KV_OP_XADD, "k MAXLEN %u %u f v^600", count * count - 1, ++*top); break;
    case 8: run(KV_OP_XADD, "k %u other v^%u", ++*top, 12 * count); break;
    case 9: run(KV_OP_XREADGROUP, "GROUP g c COUNT %u STREAMS k >", count); break;
    case 10: run(KV_OP_XREADGROUP, "GROUP g c COUNT %u STREAMS k %u", count, low); break;
    case 11: run(KV_OP_XAUTOCLAIM, "k g c 0 %u COUNT %u", low, count); break;
    case 12: run(KV_OP_XCLAIM, "k g c 0 %u %u %u FORCE", near, low, high); break;
    case 13: run(KV_OP_XINFO, "STREAM k"); break;
    case 14:
        run(KV_OP_XSETID, "k %u", near);
        if (!reply_is_error_with(kv_buf_slice(&reply), "")) *top = near;
        break;
    case 15:
        grammar_expand(g, KV_OP_XREADGROUP, count % 2 == 0 ? "GROUP g c COUNT 50 STREAMS k >" : "GROUP g c STREAMS k 0",
                       &command);
        kv_buf_clear(&reply);
        ck_assert_int_eq(chunk_trial_run(&packed, &command, &reply), CHUNK_TRIAL_DONE);
        plain.feature = packed.feature; /* a group's count of read entries depends on the level */
        ck_assert_msg(model_follow(&plain, &command, kv_buf_slice(&reply)), "%s", plain.why);
        plain.feature = PLAIN_LEVEL;
        break;
    default: run(KV_OP_XADD, "k %u f %u g 2", ++*top, count);
    }
}

START_TEST(a_long_stream_gets_the_replies_of_plain_rows)
{
    for (uint64_t seed = 1; seed <= (uint64_t)unit_sized(8, 100); seed++) {
        struct grammar g = {.random = seed};
        uint32_t top = 0;
        begin(KV_KEY_HASH);
        if (seed % 2 == 0) server_limits.stream_block_bytes = 16u << seed / 2 % 5;
        if (seed % 3 == 0) server_limits.bulk_chunk_bytes = 100;
        run(KV_OP_XGROUP, "CREATE k g 0 MKSTREAM");
        for (uint32_t i = 0; i < 1200; i++) {
            packed.feature = i < seed % 4 * 50 ? PLAIN_LEVEL : ENTRY_STREAM_BLOCKS;
            run_stream_command(&g, &top);
            if (i % 8 == 0) check_rows(&packed);
            if (i % 400 == 399) check_restores(&(struct kv_slice){(const uint8_t *)"k", 1}, 1);
        }
        end();
    }
}
END_TEST

START_TEST(small_entries_share_rows_also_after_a_restore)
{
    enum { ENTRIES = 2000, ENTRY_BYTES_MAX = 24 };
    struct model restored;
    begin(KV_KEY_HASH);
    for (uint32_t i = 0; i < ENTRIES; i++) run(KV_OP_XADD, "k * sensor %u temperature 19.5", 10000 + i);
    ck_assert_uint_le(bytes_of(&packed), (size_t)ENTRIES * ENTRY_BYTES_MAX);
    restore(&packed, ENTRY_STREAM_BLOCKS, &restored);
    ck_assert_uint_le(bytes_of(&restored), (size_t)ENTRIES * ENTRY_BYTES_MAX);
    model_clear(&restored);
    run(KV_OP_XTRIM, "k MAXLEN 1");
    ck_assert_uint_le(rows_of(&packed, STORE_ELEMENTS), 1);
    end();
}
END_TEST

/* With a good checksum, so that only the decoder can notice. */
static void put_head(enum value_type type, struct kv_slice payload)
{
    struct kv_key key;
    uint8_t row[VALUE_HEADER_BYTES + 2 * PACK_BYTES_MAX];
    struct value v = {.type = type, .flags = COLLECTION_FLAG_PACKED, .payload = payload};
    ck_assert_int_eq(kv_key_encode(&packed.rule, kv_str("k"), &key), KV_OK);
    memcpy(row + VALUE_HEADER_BYTES, payload.data, payload.size);
    value_header_write(kv_key_slice(&key), &v, row);
    struct store_op op = {.kind = STORE_PUT, .row = {.class = STORE_DATA, .key = kv_key_slice(&key)}};
    op.row.value = kv_slice(row, VALUE_HEADER_BYTES + payload.size);
    ck_assert(overlay_apply(&packed.rows, &op) != NULL);
}

static bool is_refused(enum kv_op op, const char *form)
{
    grammar_expand(&(struct grammar){0}, op, form, &command);
    kv_buf_clear(&reply);
    ck_assert_msg(model_run(&packed, op, command.args, command.arg_count, &reply), "%s", packed.why);
    return reply_is_error_with(kv_buf_slice(&reply), "");
}

START_TEST(a_malformed_pack_is_refused_and_can_be_deleted)
{
    static const uint8_t empty_items[PACK_BYTES_MAX];
    const struct kv_slice payloads[] = {kv_slice("", 0),           kv_slice("\0", 1),
                                        kv_slice("\1\1a\1b", 5),   kv_slice("\0\1a\2b", 5),
                                        kv_slice("\0\1a\1b\1", 6), kv_slice(empty_items, 3 + 2 * PACK_ROWS_MAX)};
    begin(KV_KEY_HASH);
    put_head(VALUE_HASH, kv_slice("\0\1a\1b", 5));
    ck_assert(!is_refused(KV_OP_HGET, "k a") && kv_slice_eq(kv_buf_slice(&reply), kv_str("$1\r\nb\r\n")));
    for (size_t i = 0; i < sizeof payloads / sizeof payloads[0]; i++) {
        put_head(VALUE_HASH, payloads[i]);
        ck_assert(is_refused(KV_OP_HGET, "k a") && is_refused(KV_OP_HSET, "k a b") && is_refused(KV_OP_COPY, "k j"));
        ck_assert(!is_refused(KV_OP_DEL, "k"));
    }
    end();
}
END_TEST

START_TEST(a_pack_with_malformed_deadlines_is_refused)
{
    /* Each has the items a and c. The first is sound; the trailer's earliest deadline is 5. */
    const struct kv_slice starts[] = {
        kv_slice("\1\1\0\5", 4), kv_slice("\0\1\0\5", 4),   kv_slice("\1\0", 2),         kv_slice("\1\1\2\5", 4),
        kv_slice("\1\1\0\6", 4), kv_slice("\1\x40\0\5", 4), kv_slice("\1\2\1\5\1\5", 6), kv_slice("\1\2\0\5\1\0", 6)};
    for (size_t i = 0; i < sizeof starts / sizeof starts[0]; i++) {
        uint8_t bytes[16 + VALUE_TRAILER_BYTES];
        struct pack p;
        union collection_head words;
        memcpy(bytes, starts[i].data, starts[i].size);
        memcpy(bytes + starts[i].size, "\1a\1b\1c\1d", 8);
        value_trailer_write((struct value_trailer){.first_ms = 5}, bytes + starts[i].size + 8);
        struct value head = {.type = VALUE_HASH, .flags = COLLECTION_FLAG_PACKED | VALUE_FLAG_FIELD_DEADLINES};
        head.payload = kv_slice(bytes, starts[i].size + 8 + VALUE_TRAILER_BYTES);
        ck_assert_int_eq(pack_open(&head, &p, &words), i == 0);
    }
}
END_TEST

START_TEST(a_restore_takes_no_packed_head)
{
    struct kv_buf records = {0};
    struct backup_record record;
    begin(KV_KEY_HASH);
    for (enum value_type type = VALUE_LIST; type <= VALUE_STREAM; type++)
        backup_put_value(&records, kv_str("k"), &(struct value){.type = type, .flags = COLLECTION_FLAG_PACKED});
    for (struct kv_slice rest = kv_buf_slice(&records); backup_record_next(&rest, &record);) {
        kv_buf_clear(&reply);
        ck_assert(model_run(&packed, KV_OP_KVRESTORE, (struct kv_slice[]){record.key, record.data}, 2, &reply));
        ck_assert(reply_is_error_with(kv_buf_slice(&reply), "does not parse"));
    }
    kv_buf_free(&records);
    end();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("packing");
    TCase *tests = tcase_create("packing");
    tcase_set_timeout(tests, 300);
    tcase_add_test(tests, generated_commands_get_the_replies_of_plain_rows);
    tcase_add_test(tests, a_collection_is_one_row_until_it_spills_for_good);
    tcase_add_test(tests, a_pack_spills_one_byte_over_its_size);
    tcase_add_test(tests, a_transaction_may_use_them_as_often_as_plain_rows);
    tcase_add_test(tests, a_cursor_survives_the_spill);
    tcase_add_test(tests, a_long_stream_gets_the_replies_of_plain_rows);
    tcase_add_test(tests, small_entries_share_rows_also_after_a_restore);
    tcase_add_test(tests, a_malformed_pack_is_refused_and_can_be_deleted);
    tcase_add_test(tests, a_pack_with_malformed_deadlines_is_refused);
    tcase_add_test(tests, a_restore_takes_no_packed_head);
    suite_add_tcase(suite, tests);
    return unit_finish(suite);
}
