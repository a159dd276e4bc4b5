/* The commands that the source has counted since its start, and that kvd lacks. */
#include <ctype.h>
#include <inttypes.h>

#include "client/base/hash.h"
#include "client/base/text.h"
#include "tools/kvctl/migrate/check.h"
#include "tools/kvctl/output.h"
#include "tools/kvctl/resp/redis.h"

static bool is_among(struct kv_slice word, const char *names)
{
    for (struct kv_slice rest = kv_str(names); rest.size > 0;)
        if (kv_slice_eq(text_split(&rest, ' '), word)) return true;
    return false;
}

/* Replicas, Sentinels and this check send these. */
static bool is_from_redis(struct kv_slice name)
{
    return is_among(name, "ACL|LIST CONFIG|REWRITE FAILOVER PSYNC REPLCONF REPLICAOF RESTORE-ASKING SLAVEOF SYNC");
}

/* Operators and monitoring send these, so that applications work without them. */
static bool is_administrative(struct kv_slice name)
{
    return is_among(text_split(&name, '|'), "ACL BGREWRITEAOF CLUSTER COMMANDLOG CONFIG DEBUG LATENCY LOLWUT MEMORY "
                                            "MODULE PFDEBUG PFSELFTEST SAVE SHUTDOWN");
}

/* A line is "cmdstat_NAME:calls=COUNT,..", where NAME may be "COMMAND|SUBCOMMAND". */
static void line_check(struct check *c, struct kv_slice line, struct kv_map *reported)
{
    uint8_t upper[128];
    uint64_t calls = 0;
    if (!check_strip(&line, "cmdstat_")) return;
    struct kv_slice given = text_split(&line, ':');
    if (!check_strip(&line, "calls=") || !kv_parse_u64(text_split(&line, ','), &calls) || calls == 0) return;
    struct kv_slice name = kv_slice(upper, given.size < sizeof upper ? given.size : sizeof upper);
    for (size_t i = 0; i < name.size; i++) upper[i] = (uint8_t)toupper(given.data[i]);
    struct kv_slice subcommand = name, command = text_split(&subcommand, '|');
    const char *lack = redis_name_lack(command, subcommand);
    if (lack == NULL || is_from_redis(name) || kv_map_get(reported, kv_hash64(name, 0)) != NULL) return;
    (void)kv_map_put(reported, kv_hash64(name, 0), c);
    enum check_level level = is_administrative(name) ? CHECK_NOTE : CHECK_PROBLEM;
    uint8_t *bar = memchr(upper, '|', name.size);
    if (bar != NULL) *bar = ' ';
    output_name(&c->text, name);
    check_report(c, level, "commands", " (calls: %" PRIu64 "): kvd does not support %s", calls,
                 lack[0] != '\0' ? lack : "this command; next: change the application that sends it");
}

void check_commands(struct check *c)
{
    struct source *s = &c->m->source;
    struct kv_map reported = {};
    for (uint32_t i = 0; i < s->shard_count && c->code == EXIT_OK; i++) {
        struct kv_slice reply, info = {};
        if (!connection_open(&c->connection, &s->shards[i], &s->credentials))
            c->code = migration_source_failed(c->m, &c->connection);
        else if (check_ask(c, "commands", "INFO commandstats", &reply)) info = reply_take(&reply).text;
        while (info.size > 0) line_check(c, text_split(&info, '\n'), &reported);
        connection_close(&c->connection);
    }
    kv_map_free(&reported);
}
