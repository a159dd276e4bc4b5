#include "client/base/hash.h"
#include "server/core/acl/patch.h"
#include "server/core/acl/rules.h"
#include "tests/unit/unit.h"

/* Whatever a client can set must mean the same after it has been stored, or a node would enforce other rules. */
START_TEST(stored_rules_load_as_they_were_set)
{
    static const char *const pieces[] = {"~",      "%R~", "%w",  "&", "+",  "-",    "@",        "(",    ")",
                                         " ",      "|",   "*",   "a", "\\", "\xff", "get",      "read", "all",
                                         "config", "set", "db=", "1", ",",  "\n",   "resetkeys"};
    uint32_t accepted = 0;
    for (uint64_t round = 0, random = 1; round < 3000; round++) {
        struct acl_rules rules = {}, loaded = {};
        struct kv_buf word = {}, stored = {}, again = {};
        for (int i = 0; i < 12; i++) {
            kv_buf_clear(&word);
            for (uint64_t count = 1 + round % 4; count > 0; count--) {
                random = kv_hash64(kv_slice(&random, sizeof random), 0);
                kv_buf_append_text(&word, pieces[random % (sizeof pieces / sizeof pieces[0])]);
            }
            accepted += acl_rules_apply(&rules, kv_buf_slice(&word)) == nullptr;
        }
        acl_rules_store(&rules, &stored);
        kv_buf_append_u8(&stored, '\0');
        ck_assert(acl_rules_load(&loaded, (const char *)stored.data));
        acl_rules_store(&loaded, &again);
        kv_buf_append_u8(&again, '\0');
        ck_assert_str_eq((const char *)stored.data, (const char *)again.data);
        const struct acl_selector *before = (void *)rules.selectors.data, *after = (void *)loaded.selectors.data;
        ck_assert_mem_eq(before->allowed, after->allowed, sizeof before->allowed);
        acl_rules_free(&rules);
        acl_rules_free(&loaded);
        kv_buf_free(&word);
        kv_buf_free(&stored);
        kv_buf_free(&again);
    }
    ck_assert_uint_gt(accepted, 1000);
}
END_TEST

START_TEST(rules_that_do_not_load_allow_nothing)
{
    struct acl_rules rules = {};
    ck_assert(!acl_rules_load(&rules, "K0BhbGwgK2Z1dHVyZQ==")); /* This is "+@all +future". */
    struct acl_call ping = {.command = acl_command_find(kv_str("ping"))};
    ck_assert_int_eq(acl_check(&rules, &ping).reason, ACL_DENIED_COMMAND);
}
END_TEST

static uint64_t fingerprint_of(const char *rows)
{
    struct access_table t;
    ck_assert_int_eq(access_table_parse(kv_str(rows), &t), KV_OK);
    uint64_t fingerprint = access_table_fingerprint(&t, "app");
    access_table_free(&t);
    return fingerprint;
}

START_TEST(a_fingerprint_follows_only_its_user)
{
    uint64_t plain = fingerprint_of("version 1\nuser app -\ngrant app shop read\n");
    ck_assert(plain == fingerprint_of("version 2\nuser app -\nuser b -\ngrant app shop read\nlimit app * 1 1 1\n"
                                      "setting start/app shop\n"));
    ck_assert(plain != fingerprint_of("version 1\nuser app -\ngrant app shop write\n"));
    ck_assert(plain != fingerprint_of("version 1\nuser app -\ngrant app shop read\nsetting off/app yes\n"));
    ck_assert(plain != fingerprint_of("version 1\nuser app -\ngrant app shop read\nsetting start/app other\n"));
    /* Stored log entries depend on this value, so never update it. */
    ck_assert_uint_eq(plain, UINT64_C(2830348391552236105));
}
END_TEST

UNIT_MAIN("acl_patch", stored_rules_load_as_they_were_set, rules_that_do_not_load_allow_nothing,
          a_fingerprint_follows_only_its_user)
