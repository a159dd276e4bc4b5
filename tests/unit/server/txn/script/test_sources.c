#include "server/txn/script/sources.h"
#include "tests/unit/unit.h"

enum { SOURCE_BYTES = SCRIPT_SOURCES_BYTES_MAX / 4 }; /* three fit, with their overhead */

static struct script_sources sources;
static uint8_t text[SOURCE_BYTES];

static void add(const char *name)
{
    struct script_sha sha = script_sha_of(kv_str(name));
    ck_assert(script_sources_add(&sources, &sha, kv_slice(text, sizeof text)));
    ck_assert_uint_le(sources.size_bytes, SCRIPT_SOURCES_BYTES_MAX);
}

static bool has(const char *name)
{
    struct script_sha sha = script_sha_of(kv_str(name));
    return script_sources_find(&sources, &sha, &(struct kv_slice){0});
}

START_TEST(the_least_recently_used_source_goes_first)
{
    add("a");
    add("b");
    add("c");
    ck_assert(has("a"));
    add("d");
    ck_assert(!has("b") && has("c") && has("a") && has("d"));
    add("b");
    ck_assert(!has("c") && has("b"));
    script_sources_clear(&sources);
    ck_assert_uint_eq(sources.size_bytes, 0);
}
END_TEST

UNIT_MAIN("sources", the_least_recently_used_source_goes_first)
