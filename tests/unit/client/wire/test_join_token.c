#include "client/wire/join_token.h"

#include <string.h>

#include "tests/unit/unit.h"

static const struct join_token token = {.cluster = {0xab, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 0xff},
                                        .secret = {0x10, 0x20, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x01}};

START_TEST(a_token_survives_the_round_trip)
{
    char text[JOIN_TOKEN_TEXT_BYTES];
    struct join_token pinned = token, back;
    ck_assert(join_token_pin(&pinned, kv_str("a key")));
    join_token_print(&pinned, text);
    ck_assert(join_token_parse(text, &back));
    ck_assert_mem_eq(&back, &pinned, sizeof back);
    ck_assert(strncmp(text, "kvd2-ab01020304", 15) == 0);
}
END_TEST

/* A node that has joined with such a token may still have it in its settings, and must start. */
START_TEST(a_token_without_pins_parses_but_trusts_no_key)
{
    struct join_token back;
    ck_assert(
        join_token_parse("kvd1-ab0102030405060708090a0b0c0d0eff-10200000000000000000000000000001-40216a79", &back));
    ck_assert_mem_eq(&back, &token, sizeof back);
    ck_assert(!join_token_trusts(&back, kv_str("any")));
}
END_TEST

START_TEST(what_is_mistyped_is_no_token)
{
    char text[JOIN_TOKEN_TEXT_BYTES], bad[JOIN_TOKEN_TEXT_BYTES + 1];
    struct join_token back;
    struct join_token full = token;
    while (join_token_pin(&full, kv_str("a key"))) continue;
    join_token_print(&full, text);
    ck_assert_uint_eq(strlen(text), JOIN_TOKEN_TEXT_BYTES - 1);
    ck_assert(join_token_parse(text, &back));
    for (size_t i = 0; i < sizeof text - 1; i++) {
        memcpy(bad, text, sizeof text);
        bad[i] = bad[i] == '0' ? '1' : '0';
        ck_assert_msg(!join_token_parse(bad, &back), "byte %zu", i);
    }
    ck_assert(!join_token_parse("", &back));
    memcpy(bad, text, sizeof text);
    bad[sizeof text - 2] = '\0';
    ck_assert(!join_token_parse(bad, &back));
    snprintf(bad, sizeof bad, "%s0", text);
    ck_assert(!join_token_parse(bad, &back));
}
END_TEST

START_TEST(a_token_trusts_only_its_keys)
{
    char text[JOIN_TOKEN_TEXT_BYTES];
    struct join_token pinned = token, back;
    ck_assert(join_token_pin(&pinned, kv_str("first")) && join_token_pin(&pinned, kv_str("second")));
    join_token_print(&pinned, text);
    ck_assert(join_token_parse(text, &back));
    ck_assert(join_token_trusts(&back, kv_str("first")) && join_token_trusts(&back, kv_str("second")));
    ck_assert(!join_token_trusts(&back, kv_str("third")));
    back.secret[0] ^= 1;
    ck_assert(!join_token_trusts(&back, kv_str("first")));
}
END_TEST

START_TEST(hashes_tell_secrets_apart)
{
    uint8_t a[JOIN_TOKEN_HASH_BYTES], b[JOIN_TOKEN_HASH_BYTES];
    struct join_token other = token;
    join_token_hash(token.secret, a);
    join_token_hash(other.secret, b);
    ck_assert_mem_eq(a, b, sizeof a);
    other.secret[15] ^= 1;
    join_token_hash(other.secret, b);
    ck_assert_mem_ne(a, b, sizeof a);
}
END_TEST

UNIT_MAIN("join_token", a_token_survives_the_round_trip, what_is_mistyped_is_no_token, a_token_trusts_only_its_keys,
          a_token_without_pins_parses_but_trusts_no_key, hashes_tell_secrets_apart)
