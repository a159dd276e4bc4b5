#include <string.h>

#include "tools/kvctl/kvctl.h"

/* What an option means to a command, or to a group of commands, where the text in args.h does not say it. The first
 * match counts. An option of every command that has a row here is listed among the command's own. */
static const struct {
    const char *command, *option, *help;
} meanings[] = {
    {"put", "ttl", "lifetime of the key (default: no expiry)"},
    {"del", "context", "delete the siblings of this context, which `get` prints"},
    {"scan", "limit", "print N rows, then the cursor to continue from"},
    {"scan", "cursor", "continue where an earlier scan stopped"},
    {"watch", "limit", "print N changes, then the cursor to continue from"},
    {"watch", "cursor", "continue where an earlier watch stopped"},
    {"watch", "no-wait", "stop after the changes made so far"},
    {"txn", "receipt", "report the partitions that took part, and the time of each phase"},
    {"saga", "no-wait", "return without waiting for the saga to end"},
    {"import", "columns", "the columns of KEY,VALUE[,TTL], by name or number"},
    {"export", "columns", "CSV: any of key, value, ttl_ms, expires_at_ms, version and type"},
    {"export", "no-header", "CSV: write no header row"},
    {"import", "spreadsheet", "remove the apostrophes that export --spreadsheet added"},
    {"export", "rdb-for", "the server that will load the file: valkey, redis, or a version, as in redis-8.8"},
    {"migrate", "from", "redis://[[USER]:PASSWORD@]HOST[:PORT], or rediss://..; for a Sentinel, add /MASTER"},
    {"migrate", "to", "the way back: the Redis server to keep up to date, in the same form"},
    {"migrate", "restart", "copy all keys of an unfinished migration again"},
    {"migrate finish", "force", "go on without a server that does not answer, and give up its last writes"},
    {"backup create", "keyspace", "save only this keyspace"},
    {"backup restore", "keyspace", "restore only this keyspace"},
    {"backup restore", "at", "the moment of an archive: RFC 3339, or such as '10m ago' (default: the newest)"},
    {"backup restore", "force", "replace the keys of an existing keyspace; with --follow, delete all keys first"},
    {"backup promote", "force", "do not check that the primary has stopped, and make it read-only if it still runs"},
    {"backup demote", "force", "give up all keys of this cluster"},
    {"backup rebuild", "force", "replace the keys of an existing keyspace"},
    {"keyspace create", "delimiter", "list: ends a key's label (default /)"},
    {"keyspace create", "partition", "hash[:P] (default), range[:KEY,KEY,..] or list:GROUP=LABEL|LABEL,.."},
    {"keyspace alter", "replicas", "copies of each partition"},
    {"keyspace alter", "partition", "cannot be changed"},
    {"keyspace alter", "mode", "cannot be changed"},
    {"keyspace alter", "conflict", "cannot be changed"},
    {"keyspace drop", "force", "also end the keyspace's jobs, and give up changes that are not archived"},
    {"keyspace merge", "at", "where the partition to merge begins"},
    {"clock reset", "dry-run", "only list the clocks that are ahead"},
    {"hot", "limit", "list N keys (default 20)"},
    {"node", "ttl", "lifetime of the join token: 1s to 30d (default 1h)"},
    {"node add", "dry-run", "only say what would be done"},
    {"node drain", "force", "begin even if a replica must wait for a new node"},
    {"node remove", "force", "give up AP writes that only this node has"},
    {"node replace", "force", "proceed although a partition has no majority without this node"},
    {"node restart", "force", "restart the node even if partitions stop serving meanwhile"},
    {"node restart", "without", "do not wait for these nodes to be up and caught up"},
    {"node restart", "timeout", "how long to wait before the restart, and again after it (default 10m)"},
    {"fault", "ttl", "how long the fault lasts (default 10m)"},
    {"history check", "limit", "give up after N seconds, or a duration (default 60s)"},
    {"limit set", "keyspace", "whose requests to limit"},
    {"limit remove", "keyspace", "the keyspace of the limit"},
    {"limit remove", "user", "the user of the limit"},
    {"passwd", "user", "print a line of resp.users for this user"},
    {"passwd", "keyspace", "the keyspace of that user"},
};

bool command_is_in(const struct command *c, const char *group)
{
    size_t size = strlen(group);
    return strncmp(c->name, group, size) == 0 && c->name[size] == ' ';
}

static const char *meaning_of(const struct command *c, const char *option)
{
    for (size_t i = 0; c != NULL && i < sizeof meanings / sizeof meanings[0]; i++) {
        bool applies = strcmp(c->name, meanings[i].command) == 0 || command_is_in(c, meanings[i].command);
        if (applies && strcmp(meanings[i].option, option) == 0) return meanings[i].help;
    }
    return NULL;
}

static void option_print(const struct args_option *o, const char *help, FILE *out)
{
    char text[64];
    snprintf(text, sizeof text, "%s%c%s--%s %s", o->letter != 0 ? "-" : "", o->letter != 0 ? o->letter : ' ',
             o->letter != 0 ? ", " : "   ", o->name, o->value);
    fprintf(out, "  %-32s %s\n", text, help != NULL ? help : o->help);
}

static void globals_help(const struct command *c, FILE *out) /* c may be NULL */
{
    const char *list = c == NULL || c->online ? GLOBAL_OPTIONS : "output quiet help";
    const struct args_option *o;
    for (uint32_t i = 0; (o = args_option(i)) != NULL; i++)
        if (args_list_has(list, o->name) && meaning_of(c, o->name) == NULL) option_print(o, NULL, out);
}

void command_help(const struct command *c, FILE *out)
{
    const struct args_option *o;
    bool has_options = false;
    fprintf(out, "kvctl %s%s%s\n  %s\n\n", c->name, c->operands[0] != 0 ? " " : "", c->operands, c->summary);
    for (uint32_t i = 0; (o = args_option(i)) != NULL; i++) {
        const char *meaning = meaning_of(c, o->name);
        if (!args_list_has(c->options, o->name) && !(meaning != NULL && args_list_has(GLOBAL_OPTIONS, o->name)))
            continue;
        if (!has_options) fprintf(out, "options\n");
        has_options = true;
        option_print(o, meaning, out);
    }
    fprintf(out, "%sexample\n  %s\n\nof every command\n", has_options ? "\n" : "", c->example);
    globals_help(c, out);
}

static void summary_print(const struct command *c, FILE *out)
{
    fprintf(out, "  %-15s %-18s %s\n", c->name, c->operands, c->summary);
}

bool group_help(const char *group, FILE *out)
{
    const struct command *first = NULL;
    for (const struct command *c = commands; c->name != NULL; c++) {
        if (!command_is_in(c, group)) continue;
        if (first == NULL) fprintf(out, "kvctl %s COMMAND [OPTIONS]\n\n", group);
        if (first == NULL) first = c;
        summary_print(c, out);
    }
    if (first != NULL)
        fprintf(out, "\nexample\n  %s\nkvctl %s COMMAND --help lists the options.\n", first->example, group);
    return first != NULL;
}

void commands_help(FILE *out)
{
    fprintf(out, "kvctl COMMAND [OPTIONS], or kvctl alone for a prompt\n\n");
    for (const struct command *c = commands; c->name != NULL; c++) summary_print(c, out);
    fprintf(out, "\noptions\n");
    globals_help(NULL, out);
    fprintf(out, "\nexit codes: 0 ok, 1 internal, 2 usage or malformed input, 3 not found, 4 condition failed,\n"
                 "5 auth, 6 no quorum, 7 timeout or maybe applied, 8 throttled\n"
                 "example\n  kvctl put greeting hello && kvctl get greeting\n"
                 "kvctl COMMAND --help says more, with an example.\n");
}
