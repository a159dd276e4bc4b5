/* The functions of the source and of kvd must have distinct names, and fit kvd's limit together. The loader checks the
 * names and sizes of their libraries. */
#include <ctype.h>

#include "client/base/hash.h"
#include "tools/kvctl/migrate/check.h"
#include "tools/kvctl/output.h"

static const char topic[] = "functions";

static uint64_t caseless_hash(struct kv_slice name)
{
    uint64_t hash = 0;
    for (size_t i = 0; i < name.size; i++)
        hash = kv_hash64(kv_slice(&(uint8_t){(uint8_t)tolower(name.data[i])}, 1), hash);
    return hash;
}

/* Maps the library's functions to it, and returns their number. */
static uint32_t functions_add(struct check *c, struct kv_map *holders, struct listed_library *library)
{
    uint32_t count = 0;
    for (struct kv_slice rest = library->functions; rest.size > 0; count++) {
        struct kv_slice name = library_function_take(&rest);
        const struct listed_library *holder = kv_map_get(holders, caseless_hash(name));
        if (holder == NULL) {
            (void)kv_map_put(holders, caseless_hash(name), library);
            continue;
        }
        kv_buf_append_text(&c->text, "the function ");
        output_name(&c->text, name);
        kv_buf_append_text(&c->text, " of the library ");
        output_name(&c->text, library->name);
        kv_buf_append_text(&c->text, " is also in the library ");
        output_name(&c->text, holder->name);
        check_report(c, CHECK_PROBLEM, topic, ", and kvd has one set of functions; next: rename it");
    }
    return count;
}

void check_functions(struct check *c)
{
    struct library_list wanted = {}, present = {};
    struct kv_map holders = {};
    struct kv_slice reply;
    struct kv_result r;
    uint32_t count = 0;
    if (!check_ask(c, topic, "INFO memory", &reply)) return;
    struct kv_slice libraries = source_info_field(reply, "number_of_libraries"); /* since Redis 7 */
    if (libraries.size == 0 || word_is(libraries, "0") || !check_ask(c, topic, "FUNCTION LIST", &reply)) return;
    if (!library_list_parse(reply, &wanted)) c->code = migration_out_of_memory(c->m);
    else if (library_list_read(c->m->k, &present, &r) != KV_OK) c->code = kvctl_fail(c->m->k, &r);
    for (uint32_t i = 0; i < present.count; i++)
        if (library_list_find(&wanted, present.at[i].name) == NULL) count += functions_add(c, &holders, &present.at[i]);
    for (uint32_t i = 0; i < wanted.count; i++) count += functions_add(c, &holders, &wanted.at[i]);
    if (count > LIBRARY_FUNCTIONS_MAX)
        check_report(c, CHECK_PROBLEM, topic, "kvd would have %u functions, and holds %d; next: delete some", count,
                     LIBRARY_FUNCTIONS_MAX);
    kv_map_free(&holders);
    library_list_free(&wanted);
    library_list_free(&present);
}
