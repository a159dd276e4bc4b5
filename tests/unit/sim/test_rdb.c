#include <sodium.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/commands/rdb/reader.h"
#include "tests/sim/commands/model.h"
#include "tests/sim/commands/rdb_trial.h"
#include "tests/unit/unit.h"

/* tests/e2e/rdb.py covers what real servers write. Here are older encodings, and what no server writes. */
#define BYTES(text) kv_slice(text, sizeof(text) - 1)
#define NO_CHECKSUM "\0\0\0\0\0\0\0\0"

static void restore_says(struct kv_slice value, const char *text)
{
    struct kv_buf reply = {0};
    const char *why = rdb_trial_value(value, &reply);
    ck_assert_msg(why == NULL, "%s", why);
    ck_assert_msg(memmem(reply.data, reply.size, text, strlen(text)) != NULL, "%.*s", (int)reply.size, reply.data);
    kv_buf_free(&reply);
}

static enum kv_err show(void *context, const struct rdb_item *item)
{
    if (item->kind == RDB_KEY) kv_buf_printf(context, "@%llu", (unsigned long long)item->time_ms);
    if (item->kind == RDB_UNSUPPORTED) kv_buf_append_text(context, " !");
    if (item->kind != RDB_ELEMENT) return KV_OK;
    kv_buf_append_u8(context, ' ');
    kv_buf_append_slice(context, item->name);
    if (item->value.size > 0) kv_buf_append_u8(context, '=');
    kv_buf_append_slice(context, item->value);
    if (item->score != 0) kv_buf_printf(context, ":%g", item->score);
    return KV_OK;
}

static void file_holds(struct kv_slice file, const char *want)
{
    struct kv_buf text = {0};
    struct rdb_reader r = {.item = show, .context = &text, .bytes_max = 40, .input = file};
    ck_assert_msg(rdb_read_file(&r) == KV_OK, "%s", r.why);
    kv_buf_append_u8(&text, 0);
    ck_assert_str_eq((const char *)text.data, want);
    kv_buf_free(&text);
}

START_TEST(the_checksum_is_crc_64_of_jones)
{
    ck_assert_uint_eq(rdb_checksum(rdb_checksum(0, kv_str("1234")), kv_str("56789")), UINT64_C(0xe9c6d914c4b8d9ca));
}
END_TEST

START_TEST(old_encodings_are_read)
{
    /* A deadline in seconds and a ziplist; scores as text; a zipmap with padding. */
    file_holds(BYTES("REDIS0004\375\2\0\0\0\12\1k\30\30\0\0\0\0\0\0\0\4\0\0\1a\3\363\2\376\377\3\360\0\0\200\377\377"),
               "@2000 a 2 -1 -8388608");
    file_holds(BYTES("REDIS0004\3\1k\2\1a\0031.5\1b\377\377"), "@0 a:1.5 b:-inf");
    file_holds(BYTES("REDIS0004\11\1k\11\1\1f\1\2v..\377\377"), "@0 f=v");
}
END_TEST

START_TEST(a_key_over_the_limit_is_passed_over)
{
    file_holds(BYTES("REDIS0004\1\1k\3\1a\303\5\62\0a\340\50\0\1c\0\1n\1v\377"), "@0 a !@0 v");
}
END_TEST

START_TEST(the_value_of_a_module_is_passed_over)
{
    file_holds(BYTES("REDIS0004\7\1k\201modules!\5\3abc\2\7\0\0\1n\1v\377"), "@0 !@0 v");
}
END_TEST

/* Template 7 has the names a and b. */
#define TEMPLATE "\362\7\2\1a\1b"

START_TEST(hashes_get_the_names_of_their_templates)
{
    file_holds(
        BYTES("REDIS0015" TEMPLATE "\40\1k\7\1x\1y\361\36\1n\16\16\0\0\0\3\0\7\1\201z\2\5\1\377\377" NO_CHECKSUM),
        "@0 a=x b=y@0 a=z b=5");
    file_holds(BYTES("REDIS0017\37\1k\1\1\1a\1x\35\1n\0\12\12\0\0\0\1\0\201b\2\377\13\13\0\0\0\2\0\0\1\5\1\377"
                     "\377" NO_CHECKSUM),
               "@0 a=x@0 b=5");
    for (uint64_t seed = 0; seed < 2; seed++) {
        struct kv_buf value = {};
        rdb_trial_sample(seed, &value);
        restore_says(kv_buf_slice(&value), "+OK");
        kv_buf_free(&value);
    }
}
END_TEST

START_TEST(types_that_kvd_lacks_are_passed_over)
{
    file_holds(BYTES("REDIS0017\41\1k\11\3abc\43\1s12345678\1\0\1m\42\1t12345678\2lp\0\1n\1v\377" NO_CHECKSUM),
               "@0 !@0 !@0 !@0 v");
    file_holds(BYTES("VALKEY081\27\1k\1\1p\1\1f\1v\0\1n\1v\377" NO_CHECKSUM), "@0 !@0 v");
}
END_TEST

START_TEST(recent_files_are_checked)
{
    const struct {
        struct kv_slice file;
        const char *why;
    } cases[] = {
        {BYTES("REDIS0015\40\1k\7\1x\1y\377"), "unknown template"},
        {BYTES("REDIS0015" TEMPLATE TEMPLATE), "repeated"},
        {BYTES("REDIS0015" TEMPLATE "\36\1n\13\13\0\0\0\2\0\7\1\5\1\377"), "does not match"},
        {BYTES("REDIS0014\37\1k\1\1\1a\1x\377"), "unknown type 31"},
        {BYTES("REDIS0015\41\1k\11\3abc\377"), "unknown type 33"},
        {BYTES("VALKEY080\27\1k\0\377"), "unknown type 23"},
        {BYTES("REDIS0018\377"), "version 18"},
        {BYTES("VALKEY082\377"), "version 82"},
        {BYTES("VCS\1\1\0\1abc"), "rdbcompression"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct kv_buf text = {};
        struct rdb_reader r = {.item = show, .context = &text, .bytes_max = 400, .input = cases[i].file};
        ck_assert_msg(rdb_read_file(&r) != KV_OK && strstr(r.why, cases[i].why) != NULL, "%zu: %s", i, r.why);
        kv_buf_free(&text);
    }
}
END_TEST

START_TEST(level_5_refuses_recent_payloads)
{
    for (int is_level_5 = 0; is_level_5 < 2; is_level_5++) {
        uint8_t payload[13] = {0, 1, 'v', 17};
        struct kv_buf text = {};
        le64_put(payload + 5, rdb_checksum(0, kv_slice(payload, 5)));
        struct rdb_reader r = {.item = show,
                               .context = &text,
                               .bytes_max = 40,
                               .refuses_recent = is_level_5,
                               .input = kv_slice(payload, sizeof payload)};
        ck_assert_int_eq(rdb_read_payload(&r), is_level_5 ? KV_CORRUPT : KV_OK);
        kv_buf_free(&text);
    }
}
END_TEST

START_TEST(only_recent_redis_omits_the_checksum_of_a_payload)
{
    const uint8_t versions[] = {14, 15, 17, 80, 81};
    for (size_t i = 0; i < sizeof versions; i++) {
        const uint8_t payload[13] = {0, 1, 'v', versions[i]};
        struct kv_buf text = {};
        struct rdb_reader r = {.item = show, .context = &text, .bytes_max = 40, .input = kv_slice(payload, 13)};
        ck_assert_int_eq(rdb_read_payload(&r), versions[i] == 15 || versions[i] == 17 ? KV_OK : KV_CORRUPT);
        kv_buf_free(&text);
    }
}
END_TEST

START_TEST(malformed_collections_are_refused)
{
    const struct kv_slice values[] = {
        BYTES(""),
        BYTES("\1\0"),                                   /* an empty list */
        BYTES("\2\2\1a\1a"),                             /* a member twice */
        BYTES("\2\2\0011\300\1"),                        /* likewise, once as a number */
        BYTES("\4\2\1f\1a\1f\1b"),                       /* a field twice */
        BYTES("\3\2\1a\0011\1a\0012"),                   /* a member with two scores */
        BYTES("\3\1\1a\375"),                            /* NaN */
        BYTES("\3\1\1a\3nan"),                           /* likewise */
        BYTES("\1\201\377\377\377\377\377\377\377\377"), /* a count without elements */
        BYTES("\0\303\1\200\0\20\0\0a"),                 /* a byte that claims to expand to 1 MiB */
        BYTES("\0\1ab"),                                 /* a byte too many */
        BYTES("\17\0\1\0\0\0"),                          /* a stream that lacks the entry it counts */
        BYTES("\17\0\0\0\0\2\1g\0\0\0\0\1g\0\0\0\0"),    /* a group twice */
    };
    for (size_t i = 0; i < sizeof values / sizeof values[0]; i++) restore_says(values[i], "Bad data format");
    restore_says(BYTES("\17\0\0\0\0\2\1g\0\0\0\0\1h\0\0\0\0"), "+OK");
}
END_TEST

/* A compressed string of 1 + 264 * runs bytes. */
static void put_runs(struct kv_buf *out, uint32_t runs)
{
    const uint32_t lengths[] = {2 + 3 * runs, 1 + 264 * runs};
    kv_buf_append_u8(out, 0xc3);
    for (int i = 0; i < 2; i++) {
        kv_buf_append_u8(out, 0x80);
        for (int shift = 24; shift >= 0; shift -= 8) kv_buf_append_u8(out, (uint8_t)(lengths[i] >> shift));
    }
    kv_buf_append(out, "\0a", 2);
    for (uint32_t i = 0; i < runs; i++) kv_buf_append(out, "\340\377\0", 3);
}

START_TEST(compression_gets_around_no_limit)
{
    const struct {
        uint8_t elements;
        uint32_t runs;
        const char *reply;
    } lists[] = {{2, 3000, "+OK"}, {1, 4000, "exceeds"}, {1, 1000000, "more than"}, {60, 3000, "more than"}};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        struct kv_buf value = {0};
        kv_buf_append(&value, (const uint8_t[]){1, lists[i].elements}, 2);
        for (int n = 0; n < lists[i].elements; n++) put_runs(&value, lists[i].runs);
        restore_says(kv_buf_slice(&value), lists[i].reply);
        kv_buf_free(&value);
    }
}
END_TEST

START_TEST(damaged_values_are_refused_or_sound)
{
    uint64_t random = 1;
    int accepted = 0, rounds = unit_sized(20000, 1000000);
    struct kv_buf value = {0}, reply = {0};
    for (int i = 0; i < rounds; i++) {
        kv_buf_clear(&value);
        kv_buf_clear(&reply);
        rdb_trial_sample(kv_random_next(&random), &value);
        for (int edits = i % 3; edits >= 0; edits--) {
            uint64_t drawn = kv_random_next(&random);
            value.data[(drawn >> 16) % value.size] = (uint8_t)(drawn % 2 == 0 ? drawn >> 8 : (drawn >> 8) % 4);
        }
        const char *why = rdb_trial_value(kv_buf_slice(&value), &reply);
        if (why != NULL) ck_abort_msg("round %d: %s", i, why);
        accepted += !reply_is_error_with(kv_buf_slice(&reply), "");
    }
    ck_assert(accepted > rounds / 20 && accepted < rounds / 2);
    kv_buf_free(&value);
    kv_buf_free(&reply);
}
END_TEST

int main(void)
{
    if (sodium_init() < 0) return 1;
    Suite *suite = suite_create("rdb");
    TCase *tests = tcase_create("rdb");
    tcase_set_timeout(tests, 300);
    tcase_add_test(tests, the_checksum_is_crc_64_of_jones);
    tcase_add_test(tests, old_encodings_are_read);
    tcase_add_test(tests, a_key_over_the_limit_is_passed_over);
    tcase_add_test(tests, the_value_of_a_module_is_passed_over);
    tcase_add_test(tests, hashes_get_the_names_of_their_templates);
    tcase_add_test(tests, types_that_kvd_lacks_are_passed_over);
    tcase_add_test(tests, recent_files_are_checked);
    tcase_add_test(tests, level_5_refuses_recent_payloads);
    tcase_add_test(tests, only_recent_redis_omits_the_checksum_of_a_payload);
    tcase_add_test(tests, malformed_collections_are_refused);
    tcase_add_test(tests, compression_gets_around_no_limit);
    tcase_add_test(tests, damaged_values_are_refused_or_sound);
    suite_add_tcase(suite, tests);
    return unit_finish(suite);
}
