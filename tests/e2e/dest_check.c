/* dest_check LOCATION check|list|claim [ARGUMENT]
 *   check [KEY_FILE]  checks the promises of dest.h on an empty place, and leaves it empty
 *   list              prints the names
 *   claim NAME        prints the result */
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/recovery/dest/dest.h"

static struct dest dest;
static struct dest_options options;
#define CHECK(condition)                                                                                               \
    do {                                                                                                               \
        if (condition) break;                                                                                          \
        printf("line %d: %s; last error: %s\n", __LINE__, #condition, dest.why);                                       \
        exit(1);                                                                                                       \
    } while (0)

static bool holds(const char *name, const char *text)
{
    struct kv_buf found = {0};
    bool is_equal = dest_get(&dest, name, &found) == KV_OK && kv_slice_eq(kv_buf_slice(&found), kv_str(text));
    kv_buf_free(&found);
    return is_equal;
}

static bool range_holds(uint64_t offset, size_t size, const char *text)
{
    struct kv_buf found = {0};
    bool is_equal = dest_get_range(&dest, "digits", offset, size, &found) == KV_OK &&
                    kv_slice_eq(kv_buf_slice(&found), kv_str(text));
    kv_buf_free(&found);
    return is_equal;
}

struct names {
    struct kv_buf text;
    uint32_t left;
};

static bool name_add(void *context, const struct dest_object *object)
{
    struct names *n = context;
    kv_buf_printf(&n->text, "%s ", object->name);
    return --n->left > 0;
}

static bool lists(const char *prefix, const char *after, uint32_t count_max, const char *text)
{
    struct names n = {.left = count_max};
    bool is_equal = dest_list(&dest, &(struct dest_listing){prefix, after, name_add, &n}) == KV_OK &&
                    kv_slice_eq(kv_buf_slice(&n.text), kv_str(text));
    if (!is_equal) printf("listed: %.*s\n", (int)n.text.size, n.text.size > 0 ? (const char *)n.text.data : "");
    kv_buf_free(&n.text);
    return is_equal;
}

static bool object_delete(void *context, const struct dest_object *object)
{
    (void)context;
    CHECK(dest_delete(&dest, object->name) == KV_OK);
    return true;
}

static void objects_check(void)
{
    struct kv_buf none = {0};
    CHECK(dest_get(&dest, "digits", &none) == KV_NOT_FOUND && none.size == 0);
    CHECK(dest_delete(&dest, "digits") == KV_OK);
    CHECK(dest_create(&dest, "digits", kv_slice(NULL, 0)) == KV_OK && holds("digits", ""));
    /* This is like a request that is resent. Encryption gives each call other bytes. */
    CHECK(dest_create(&dest, "digits", kv_slice(NULL, 0)) == (options.key_file == NULL ? KV_OK : KV_CONFLICT));
    CHECK(dest_create(&dest, "digits", kv_str("other")) == KV_CONFLICT && holds("digits", ""));
    CHECK(dest_put(&dest, "digits", kv_str("0123456789")) == KV_OK && holds("digits", "0123456789"));
    CHECK(dest_put(&dest, "digits", kv_str("\xff\xff\xff\xffkvd\x01")) == KV_BAD_ARGUMENT);
    if (options.key_file != NULL) CHECK(dest_get_range(&dest, "digits", 0, 1, &none) == KV_AUTH);
    else CHECK(range_holds(0, 2, "01") && range_holds(8, 5, "89") && range_holds(10, 5, "") && range_holds(11, 1, ""));
    CHECK(dest_delete(&dest, "digits") == KV_OK && dest_get(&dest, "digits", &none) == KV_NOT_FOUND);
    kv_buf_free(&none);
}

static void listings_check(void)
{
    static const char *const names[] = {"log/2/b", "base/1", "log/10", "log/2/a", "log/3", "logs", "a_b"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) CHECK(dest_put(&dest, names[i], kv_str("x")) == KV_OK);
    CHECK(lists(NULL, NULL, 100, "a_b base/1 log/10 log/2/a log/2/b log/3 logs "));
    CHECK(lists(NULL, NULL, 3, "a_b base/1 log/10 "));
    CHECK(lists("log/", NULL, 100, "log/10 log/2/a log/2/b log/3 "));
    CHECK(lists("lo", "log/2/a", 100, "log/2/b log/3 logs "));
    CHECK(lists("log/", "log/10", 100, "log/2/a log/2/b log/3 "));
    CHECK(lists("log/2/b", NULL, 100, "log/2/b "));
    CHECK(lists("none/", NULL, 100, "") && lists(NULL, "logs", 100, ""));
}

static void claims_check(void)
{
    enum { RIVALS = 4 };
    int winners = 0, status;
    for (int i = 0; i < RIVALS; i++) {
        if (fork() != 0) continue;
        CHECK(dest_open(&dest, &options) == KV_OK); /* not the parent's connection */
        enum kv_err err = dest_claim(&dest, "claims/1", kv_slice(&i, sizeof i));
        CHECK(err == KV_OK || err == KV_CONFLICT);
        _exit(err == KV_OK ? 0 : 2);
    }
    for (int i = 0; i < RIVALS; i++) {
        CHECK(wait(&status) > 0 && WIFEXITED(status) && WEXITSTATUS(status) != 1);
        winners += WEXITSTATUS(status) == 0;
    }
    CHECK(winners == 1);
}

static bool name_print(void *context, const struct dest_object *object)
{
    (void)context;
    return puts(object->name) != EOF;
}

int main(int argc, char **argv)
{
    if (argc < 3) return 2;
    options = (struct dest_options){argv[1], strcmp(argv[2], "check") == 0 ? argv[3] : NULL, .creates = true};
    CHECK(dest_open(&dest, &options) == KV_OK);
    if (strcmp(argv[2], "claim") == 0 && argc > 3) {
        puts(kv_err_name(dest_claim(&dest, argv[3], kv_str("mine"))));
    } else if (strcmp(argv[2], "list") == 0) {
        CHECK(dest_list(&dest, &(struct dest_listing){.each = name_print}) == KV_OK);
    } else {
        CHECK(lists(NULL, NULL, 100, ""));
        objects_check();
        listings_check();
        claims_check();
        CHECK(dest_list(&dest, &(struct dest_listing){.each = object_delete}) == KV_OK && lists(NULL, NULL, 100, ""));
    }
    dest_close(&dest);
    return 0;
}
