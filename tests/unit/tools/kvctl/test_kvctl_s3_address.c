/* Which URL a location and the AWS variables give. Nothing here can send a request. */
#include "tests/unit/unit.h"
#include "tools/recovery/dest/aws_profile.c" /* NOLINT(bugprone-suspicious-include) */
#include "tools/recovery/dest/background.c"  /* NOLINT(bugprone-suspicious-include) */
#include "tools/recovery/dest/dest.c"        /* NOLINT(bugprone-suspicious-include) */
#include "tools/recovery/dest/s3_address.c"  /* NOLINT(bugprone-suspicious-include) */

static struct s3_address address;

static const char *url_of(const char *location)
{
    static char url[S3_URL_BYTES + DEST_NAME_BYTES + 2];
    static struct dest d;
    d = (struct dest){.location = location};
    enum kv_err err = s3_address_read(&d, &address);
    s3_address_free(&address);
    if (err != KV_OK) return d.why;
    (void)snprintf(url, sizeof url, "%s/%s", address.bucket_url, address.prefix);
    return url;
}

START_TEST(variables_have_the_precedence_of_aws)
{
    ck_assert_int_eq(clearenv(), 0);
    ck_assert_ptr_nonnull(strstr(url_of("s3://b"), "set AWS_ACCESS_KEY_ID"));
    setenv("AWS_ACCESS_KEY_ID", "key", 1);
    setenv("AWS_SECRET_ACCESS_KEY", "secret", 1);
    ck_assert_str_eq(url_of("s3://b"), "https://b.s3.us-east-1.amazonaws.com/");
    setenv("AWS_DEFAULT_REGION", "cn-north-1", 1);
    ck_assert_str_eq(url_of("S3://b/x/y//"), "https://b.s3.cn-north-1.amazonaws.com.cn/x/y/");
    setenv("AWS_REGION", "eu-west-1", 1);
    ck_assert_str_eq(url_of("s3://a.b/x"), "https://s3.eu-west-1.amazonaws.com/a.b/x/");
    setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:9000/", 1);
    setenv("AWS_ENDPOINT_URL_S3", "", 1);
    ck_assert_str_eq(url_of("s3://b/x"), "http://127.0.0.1:9000/b/x/");
    setenv("AWS_ENDPOINT_URL_S3", "https://127.0.0.2/s3", 1);
    ck_assert_str_eq(url_of("s3://b/x"), "https://127.0.0.2/s3/b/x/");
    setenv("AWS_REGION", "example.org/", 1);
    ck_assert_ptr_nonnull(strstr(url_of("s3://b"), "AWS_REGION must be"));
}
END_TEST

START_TEST(credentials_come_only_from_a_given_address)
{
    ck_assert_int_eq(clearenv(), 0);
    setenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/v2/credentials", 1);
    ck_assert_ptr_nonnull(strstr(url_of("s3://b"), "names no host"));
    setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1:9001/credentials", 1);
    (void)url_of("s3://b");
    ck_assert_str_eq(address.source_url, "http://127.0.0.1:9001/credentials");
    setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "token", 1);
    setenv("AWS_ROLE_ARN", "role", 1);
    setenv("AWS_REGION", "eu-west-1", 1);
    (void)url_of("s3://b");
    ck_assert_str_eq(address.source_url, "https://sts.eu-west-1.amazonaws.com/");
    setenv("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:9000", 1);
    ck_assert_ptr_nonnull(strstr(url_of("s3://b"), "needs AWS_ENDPOINT_URL_STS"));
    setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:9002", 1);
    (void)url_of("s3://b");
    ck_assert_str_eq(address.source_url, "http://127.0.0.1:9002");
}
END_TEST

static const char *url_with_config(const char *text, size_t size)
{
    char path[] = "/tmp/kvd-aws-config-XXXXXX";
    int fd = mkstemp(path);
    ck_assert(fd >= 0 && write(fd, text, size) == (ssize_t)size && close(fd) == 0);
    setenv("AWS_CONFIG_FILE", path, 1);
    const char *url = url_of("s3://b");
    (void)unlink(path);
    return url;
}

START_TEST(a_profile_is_read_whole_or_refused)
{
    static const char saved[] = "\xef\xbb\xbf[default]\r\nregion = eu-west-1";
    static const char wide[] = "\xff\xfe[\0d\0e\0f\0a\0u\0l\0t\0]\0";
    static const char cut[] = "[default]\n\0region = eu-west-1\n";
    ck_assert_int_eq(clearenv(), 0);
    setenv("AWS_ACCESS_KEY_ID", "key", 1);
    setenv("AWS_SECRET_ACCESS_KEY", "secret", 1);
    ck_assert_str_eq(url_with_config(saved, sizeof saved - 1), "https://b.s3.eu-west-1.amazonaws.com/");
    ck_assert_str_eq(url_with_config("", 0), "https://b.s3.us-east-1.amazonaws.com/");
    ck_assert_ptr_nonnull(strstr(url_with_config(wide, sizeof wide - 1), "is UTF-16"));
    ck_assert_ptr_nonnull(strstr(url_with_config(cut, sizeof cut - 1), "NUL bytes"));
}
END_TEST

UNIT_MAIN("kvctl_s3_address", variables_have_the_precedence_of_aws, credentials_come_only_from_a_given_address,
          a_profile_is_read_whole_or_refused)
