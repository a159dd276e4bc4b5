#include "server/core/access_mirror.h"
#include "tests/unit/unit.h"

#define TABLE(rows) "version 1\n" rows

static void expect(const char *own_text, const char *before_text, const char *source_text, const char *wanted)
{
    struct access_table own, before, source;
    struct kv_buf text = {};
    ck_assert_int_eq(access_table_parse(kv_str(own_text), &own), KV_OK);
    ck_assert_int_eq(access_table_parse(kv_str(before_text), &before), KV_OK);
    ck_assert_int_eq(access_table_parse(kv_str(source_text), &source), KV_OK);
    ck_assert(access_mirror(&own, &before, &source));
    access_table_encode(&own, &text);
    kv_buf_append_u8(&text, 0);
    ck_assert_str_eq((const char *)text.data, wanted);
    kv_buf_free(&text);
    access_table_free(&source);
    access_table_free(&before);
    access_table_free(&own);
}

START_TEST(own_users_stay_beside_the_mirrored_ones)
{
    expect(TABLE("user gone $1\nuser monitor $2\ngrant gone * read\ngrant monitor * read\n"),
           TABLE("user gone $1\ngrant gone * read\n"), TABLE("user shop $3\ngrant shop * write\n"),
           TABLE("user monitor $2\nuser shop $3\ngrant monitor * read\ngrant shop * write\n"));
}
END_TEST

START_TEST(under_one_name_the_source_wins_and_own_keys_stay_until_it_is_removed)
{
    static const char source[] = TABLE("user alice $1\nkey aa alice\n");
    static const char both[] = TABLE("user alice $1\nkey aa alice\nkey bb alice\n");
    expect(TABLE("user alice $2\nkey bb alice\n"), "", source, both);
    expect(both, source, "", TABLE(""));
}
END_TEST

START_TEST(files_and_the_role_are_not_mirrored_and_a_closed_table_stays_so)
{
    static const char own[] = TABLE("closed\nsetting role standby\nfile-key aa 1\nfile-user app 1 * $1\n");
    expect(own, own, TABLE("user app $2\nkey aa app\nsetting role drill\nfile-key bb 2\n"), own);
}
END_TEST

START_TEST(rules_come_and_go_with_the_source)
{
    static const char plain[] = TABLE("user app $sha256$1\n");
    static const char ruled[] = TABLE("user app $sha256$1\nsetting off/app yes\nsetting rules/app K2dldA==\n");
    expect(plain, plain, ruled, ruled);
    expect(ruled, ruled, plain, plain);
}
END_TEST

UNIT_MAIN("access_mirror", rules_come_and_go_with_the_source, own_users_stay_beside_the_mirrored_ones,
          under_one_name_the_source_wins_and_own_keys_stay_until_it_is_removed,
          files_and_the_role_are_not_mirrored_and_a_closed_table_stays_so)
