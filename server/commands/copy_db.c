#include "server/commands/copy_db.h"

#include <strings.h>

#include "client/base/text.h"
#include "client/wire/database.h"

/* The index of the next "DB number" from `at` on, or `count`. The command itself refuses any other word behind DB. */
static uint32_t find_option(const struct kv_slice *args, uint32_t count, uint32_t at, int64_t *number)
{
    for (; at + 1 < count; at++)
        if (args[at].size == 2 && strncasecmp((const char *)args[at].data, "DB", 2) == 0)
            return kv_parse_i64(args[at + 1], number) ? at : count;
    return count;
}

bool copy_db_names_other(uint32_t database, const struct kv_slice *args, uint32_t count)
{
    int64_t number;
    if (database == 0) return false; /* the command refuses other numbers, in the words of Redis */
    for (uint32_t at = 2; (at = find_option(args, count, at, &number)) < count; at += 2)
        if (database == KV_DATABASE_NONE || number != (int64_t)database) return true;
    return false;
}

bool copy_db_resolve(uint32_t database, struct kv_slice *args, uint32_t *count)
{
    int64_t number;
    if (copy_db_names_other(database, args, *count)) return false;
    for (uint32_t at = 2; database != 0 && (at = find_option(args, *count, at, &number)) < *count; *count -= 2)
        memmove(args + at, args + at + 2, (*count - at - 2) * sizeof *args);
    return true;
}

static bool has_option(const struct kv_txn_command *c)
{
    int64_t number;
    return kv_op_has(c->op, KV_CMD_NAMES_DB) && find_option(c->args, c->arg_count, 2, &number) < c->arg_count;
}

bool copy_db_resolve_all(uint32_t database, const struct kv_txn_body *body, struct kv_buf *out)
{
    uint32_t first = 0;
    if (database == 0) return true;
    while (first < body->command_count && !has_option(&body->commands[first])) first++;
    if (first == body->command_count) return true;

    struct kv_arena memory = {0};
    struct kv_txn_body resolved = *body;
    struct kv_txn_command *commands = kv_arena_alloc(&memory, body->command_count * sizeof *commands);
    bool is_own = true;
    out->failed |= commands == NULL;
    for (uint32_t i = 0; i < body->command_count && is_own && !out->failed; i++) {
        struct kv_txn_command *c = &commands[i];
        *c = body->commands[i];
        if (!has_option(c)) continue;
        struct kv_slice *args = kv_arena_alloc(&memory, c->arg_count * sizeof *args);
        out->failed |= args == NULL;
        if (args == NULL) break;
        c->args = memcpy(args, c->args, c->arg_count * sizeof *args);
        is_own = copy_db_resolve(database, args, &c->arg_count);
    }
    resolved.commands = commands;
    if (is_own && !out->failed) kv_txn_encode(&resolved, out);
    kv_arena_free(&memory);
    return is_own;
}
