#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/env/secret.h"
#include "tests/unit/unit.h"

#define BYTES(literal) {(const uint8_t *)(literal), sizeof(literal) - 1}
#define DIGITS         "000102030405060708090a0b0c0d0e0f101112131415161718191A1B1C1D1E1F"

static char path[64], why[256];

static void save(struct kv_slice bytes)
{
    (void)snprintf(path, sizeof path, "/tmp/kvd-secret-XXXXXX");
    int fd = mkstemp(path);
    ck_assert_int_eq(write(fd, bytes.data, bytes.size), (ssize_t)bytes.size);
    ck_assert_int_eq(close(fd), 0);
}

static enum kv_err load(struct kv_slice bytes, const struct secret_format *format, struct secret *out)
{
    save(bytes);
    enum kv_err err = secret_load(path, format, out, why, sizeof why);
    ck_assert_int_eq(unlink(path), 0);
    return err;
}

static void expect_refusal(struct kv_slice bytes, enum kv_err err, const char *cause)
{
    struct secret s;
    ck_assert_int_eq(load(bytes, &secret_password, &s), err);
    secret_free(&s);
    ck_assert_msg(strstr(why, cause) != nullptr && strstr(why, path) != nullptr, "%s, not %s", why, cause);
    ck_assert_ptr_null(strstr(why, "hunter"));
}

START_TEST(what_editors_add_is_dropped)
{
    static const struct kv_slice files[] = {BYTES("h\xc3\xbc n#2"), BYTES("h\xc3\xbc n#2\n"),
                                            BYTES("h\xc3\xbc n#2\r\n\r\n"), BYTES("\xef\xbb\xbfh\xc3\xbc n#2\r\n"),
                                            BYTES("h\xc3\xbc n#2\r")};
    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        struct secret s;
        ck_assert_int_eq(load(files[i], &secret_password, &s), KV_OK);
        ck_assert_str_eq((const char *)s.text.data, "h\xc3\xbc n#2");
        ck_assert_uint_eq(s.text.size, 7);
        secret_free(&s);
    }
}
END_TEST

START_TEST(what_could_be_misread_is_refused_with_its_cause)
{
    static const struct {
        struct kv_slice file;
        const char *cause;
    } cases[] = {{BYTES("\xff\xfeh\0u\0n\0"), "is UTF-16"},
                 {BYTES("\xfe\xff\0h\0u\0n"), "is UTF-16"},
                 {BYTES("h\0u\0n\0\n\0"), "NUL bytes"},
                 {BYTES("hunter\xfc\n"), "not UTF-8"},
                 {BYTES("hunter\nmore\n"), "more than one line"},
                 {BYTES("\nhunter\n"), "more than one line"},
                 {BYTES("hunter\rmore"), "more than one line"},
                 {BYTES("hunter \r\n"), "blank"},
                 {BYTES("\thunter\n"), "blank"},
                 {BYTES("hunter\xc2\xa0\n"), "blank"},
                 {BYTES("hunter\xe2\x80\xaf"), "blank"},
                 {BYTES("hunter\x1a"), "control character"},
                 {BYTES(""), "empty"},
                 {BYTES("\xef\xbb\xbf\r\n"), "empty"}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
        expect_refusal(cases[i].file, KV_MALFORMED, cases[i].cause);
}
END_TEST

START_TEST(a_password_is_never_cut_short)
{
    static uint8_t bytes[100'000];
    struct secret s;
    memset(bytes, 'x', sizeof bytes);
    ck_assert_int_eq(load(kv_slice(bytes, SECRET_PASSWORD_BYTES_MAX), &secret_password, &s), KV_OK);
    ck_assert_uint_eq(s.text.size, SECRET_PASSWORD_BYTES_MAX);
    secret_free(&s);
    expect_refusal(kv_slice(bytes, SECRET_PASSWORD_BYTES_MAX + 1), KV_TOO_BIG, "over 512 bytes");
    memset(bytes + 1, '\n', sizeof bytes - 2); /* The second line lies beyond what is read. */
    expect_refusal(kv_slice(bytes, sizeof bytes), KV_TOO_BIG, "over 512 bytes");
}
END_TEST

START_TEST(a_key_may_have_blanks_around_it)
{
    uint8_t key[SECRET_KEY_BYTES];
    save((struct kv_slice)BYTES("\xef\xbb\xbf " DIGITS " \r\n"));
    ck_assert_int_eq(secret_key_load(path, true, key, why, sizeof why), KV_OK);
    for (size_t i = 0; i < sizeof key; i++) ck_assert_uint_eq(key[i], i);
    ck_assert_int_eq(chmod(path, 0644), 0);
    ck_assert_int_eq(secret_key_load(path, true, key, why, sizeof why), KV_DENIED);
    ck_assert_int_eq(secret_key_load(path, false, key, why, sizeof why), KV_OK);
    ck_assert_int_eq(unlink(path), 0);
}
END_TEST

START_TEST(a_list_keeps_its_lines_and_any_comment)
{
    const struct secret_format list = {.noun = "list", .bytes_max = 100, .has_lines = true};
    struct secret s;
    ck_assert_int_eq(load((struct kv_slice)BYTES("\xef\xbb\xbf\n a # \xfc\r\nb\r\n"), &list, &s), KV_OK);
    ck_assert_str_eq((const char *)s.text.data, "\n a # \xfc\r\nb");
    secret_free(&s);
    ck_assert_int_eq(load((struct kv_slice)BYTES(""), &list, &s), KV_OK);
    ck_assert_str_eq((const char *)s.text.data, "");
    secret_free(&s);
}
END_TEST

UNIT_MAIN("secret", what_editors_add_is_dropped, what_could_be_misread_is_refused_with_its_cause,
          a_password_is_never_cut_short, a_key_may_have_blanks_around_it, a_list_keeps_its_lines_and_any_comment)
