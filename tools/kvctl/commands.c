#include <stdlib.h>
#include <string.h>

#include "client/base/text.h"
#include "client/base/version.h"
#include "server/commands/catalog/restore_record.h"
#include "tools/kvctl/data/feed.h"
#include "tools/kvctl/keyspace/quarantine.h"
#include "tools/kvctl/kvctl.h"
#include "tools/kvctl/resp/redis.h"
#include "tools/kvctl/terminal.h"
#include "tools/recovery/commands/archive.h"

/* Every command once: parsing, help, completion and the REPL come from these rows. */
const struct command commands[] = {
    {"put", "KEY VALUE|-", "store a value; - takes it from stdin",
     "ttl if-absent idempotency-key context read-quorum write-quorum via receipt",
     "kvctl put greeting 'hello' --ttl 10m", 2, 2, put_run, true},
    {"get", "KEY [-]", "print a value, or all its siblings; with -, only its exact bytes", "read-quorum via receipt",
     "kvctl get greeting", 1, 2, get_run, true},
    {"del", "KEY..", "delete keys; prints how many there were",
     "idempotency-key context read-quorum write-quorum via receipt", "kvctl del greeting farewell", 1, ARGS_WORDS_MAX,
     del_run, true},
    {"cas", "KEY NEW|-", "replace a value if it is still the expected one (else exit 4)",
     "version old idempotency-key via receipt", "kvctl cas greeting --old hello 'good day'", 2, 2, cas_run, true},
    {"incr", "KEY [N]", "add N (default 1) to a number and print it",
     "idempotency-key read-quorum write-quorum via receipt", "kvctl incr visits -5", 1, 2, incr_run, true},
    {"scan", "", "list keys and values; only a range keyspace is listed in key order",
     "prefix from to limit cursor read-quorum via receipt", "kvctl scan --prefix user: --limit 20", 0, 0, scan_run,
     true},
    {"watch", "", "print the changes of a keyspace that has a feed, from now or from a cursor on",
     "prefix cursor limit no-wait", "kvctl watch --prefix user: -o json", 0, 0, watch_run, true},
    {"txn list", "", "list the transactions that hold locks: age, phase and keys", "", "kvctl txn list", 0, 0,
     txn_list_run, true},
    {"txn", "[FILE|-]", "run conditions (if KEY >= N) and operations (put, get, del, incr, Redis's) atomically",
     "idempotency-key via receipt", "printf 'if alice >= 30\\nincr alice -30\\nincr bob 30\\n' | kvctl txn", 0, 1,
     txn_file_run, true},
    {"saga run", "FILE|-", "run steps in order; if one fails, compensate those before it and exit 4",
     "idempotency-key no-wait", "kvctl saga run docs/examples/booking.saga", 1, 1, saga_run_run, true},
    {"saga list", "", "list the open and recent sagas", "", "kvctl saga list", 0, 0, saga_list_run, true},
    {"saga show", "ID", "show the state of each step", "", "kvctl saga show 12", 1, 1, saga_show_run, true},
    {"saga retry", "ID", "try the compensation of a stuck saga again", "no-wait", "kvctl saga retry 12", 1, 1,
     saga_retry_run, true},
    {"import", "FILE|-", "store a TSV, CSV, JSON lines or Redis RDB file; an interrupted import goes on",
     "format delimiter columns header no-header skip encoding no-escapes spreadsheet restart in-flight write-quorum "
     "via db skip-unsupported",
     "kvctl import products.csv --columns sku,price", 1, 1, import_run, true},
    {"export", "FILE|-", "write rows to a TSV, CSV, JSON lines or Redis RDB file",
     "format delimiter columns no-header spreadsheet relative-expiry prefix from to read-quorum via db "
     "rdb-for",
     "kvctl export backup.jsonl", 1, 1, export_run, true},
    {"migrate check", "", "say what a Redis server uses that kvd lacks, and plan the setup of the rest",
     "from apply db tls-ca tls-cert tls-key", "kvctl migrate check --from redis://127.0.0.1:6379", 0, 0,
     migrate_check_run, true},
    {"migrate verify", "", "compare every key of a Redis server with kvd; exits 4 if any differs",
     "from to db tls-ca tls-cert tls-key", "kvctl migrate verify --from redis://127.0.0.1:6379", 0, 0,
     migrate_verify_run, true},
    {"migrate finish", "", "cut over: apply the last writes, stop following, and let keys expire",
     "from to db tls-ca tls-cert tls-key skip-unsupported force", "kvctl migrate finish --from redis://127.0.0.1:6379",
     0, 0, migrate_finish_run, true},
    {"migrate", "", "copy a live Redis to kvd, or kvd to a Redis, and follow the writes; resumes where it stopped",
     "from to db tls-ca tls-cert tls-key skip-unsupported restart", "kvctl migrate --from redis://127.0.0.1:6379", 0, 0,
     migrate_run, true},
    {"backup create", "DEST", "save all keyspaces and users, or one --keyspace, as of one instant", "no-users key-file",
     "kvctl backup create /backups/monday", 1, 1, backup_create_run, true},
    {"backup verify", "DEST", "read a backup and compare its checksums; exits 4 if it is damaged", "key-file",
     "kvctl backup verify /backups/monday", 1, 1, backup_verify_run, false},
    {"backup restore", "DEST", "verify a backup, then load it, or one --keyspace, into a cluster of any size",
     "force discard lost as users only-users no-users key-file zones at follow timeline",
     "kvctl backup restore /backups/monday --keyspace orders --as orders-monday", 1, 1, backup_restore_run, true},
    {"backup restores", "", "list the restores that run, and those of the last day", "", "kvctl backup restores", 0, 0,
     backup_restores_run, true},
    {"backup undo", "[ID]", "bring back what the last restore replaced, or cancel one that runs", "",
     "kvctl backup undo 7", 0, 1, backup_undo_run, true},
    {"backup forget", "ID", "delete the keys that a restore replaced, so that it cannot be undone", "",
     "kvctl backup forget 7", 1, 1, backup_forget_run, true},
    {"backup follow", "DEST", "archive every change, so that any moment can be restored; runs until it is stopped",
     "keep base-every key-file", "kvctl backup follow s3://backups/kvd --keep 7d", 1, 1, archive_follow_run, true},
    {"backup unfollow", "", "stop the archiver, and keep no more changes for it", "", "kvctl backup unfollow", 0, 0,
     archive_unfollow_run, true},
    {"backup adopt", "DEST", "let this cluster continue an archive that has another history, in a new timeline",
     "key-file", "kvctl backup adopt s3://backups/kvd", 1, 1, archive_adopt_run, true},
    {"backup list", "DEST", "show the moments that an archive can restore, and its flushes, drops and restores",
     "key-file", "kvctl backup list s3://backups/kvd", 1, 1, archive_list_run, false},
    {"backup promote", "DEST",
     "let a standby take writes, at the newest moment of its archive, once the primary is lost",
     "force drill users no-users key-file zones", "kvctl backup promote s3://backups/kvd", 1, 1, archive_promote_run,
     true},
    {"backup switchover", "DEST", "let a standby take over from its running primary, which becomes the standby",
     "key-file zones", "kvctl backup switchover s3://backups/kvd", 1, 1, archive_switchover_run, true},
    {"backup demote", "DEST", "give up the keys of a former primary, or end a drill, so that it can follow the archive",
     "force key-file", "kvctl backup demote s3://backups/kvd --force", 1, 1, archive_demote_run, true},
    {"backup rebuild", "DATA.. DIR", "save the data directories of stopped survivors as backup DIR, and restore that",
     "force as users no-users zones", "kvctl backup rebuild /var/lib/kvd /backups/survivor", 2, 1 + KV_NODES_MAX,
     backup_rebuild_run, true},
    {"keyspace create", "NAME", "create a keyspace, and wait until every partition has a leader",
     "partition replicas mode read-quorum write-quorum conflict strict sloppy idempotency-retention feed delimiter "
     "default database protect zones max-bytes eviction max-value",
     "kvctl keyspace create users --partition 'list:eu=de|fr,us=us' --replicas 3 --default us", 1, 1,
     keyspace_create_run, true},
    {"keyspace list", "", "list the keyspaces", "", "kvctl keyspace list", 0, 0, keyspace_list_run, true},
    {"keyspace show", "NAME", "show a keyspace and its partitions", "", "kvctl keyspace show users", 1, 1,
     keyspace_show_run, true},
    {"keyspace alter", "NAME",
     "change its replicas, zones, quorums or other settings, or add labels, and wait for that",
     "replicas zones read-quorum write-quorum idempotency-retention group feed layout partition mode conflict strict "
     "sloppy database protect unprotect flushall max-bytes eviction max-value no-wait",
     "kvctl keyspace alter users --replicas 5 --zones a,b,c", 1, 1, keyspace_alter_run, true},
    {"keyspace drop", "NAME", "delete a keyspace with all its keys", "yes force",
     "kvctl keyspace drop users --yes users", 1, 1, keyspace_drop_run, true},
    {"keyspace split", "NAME",
     "split a partition at a key: at its slot in a hash keyspace, at LABEL/ in a list keyspace", "at no-wait",
     "kvctl keyspace split users --at de/m", 1, 1, keyspace_split_run, true},
    {"keyspace merge", "NAME", "merge the partition that begins at a key into the one before it", "at no-wait",
     "kvctl keyspace merge users --at de/m", 1, 1, keyspace_merge_run, true},
    {"repair", "NAME", "make the replicas of an AP keyspace equal now; exits 6 if an owner is out of reach or full",
     "full", "kvctl repair carts", 1, 1, repair_run, true},
    {"explain", "OP [KEY]", "show which partitions an operation uses; OP: get, scan, put, del, cas or incr",
     "prefix from to", "kvctl explain scan --prefix '{user:4711}'", 1, 2, explain_run, true},
    {"partition move", "ID FROM TO", "move a replica between nodes and wait for it; FROM 0 adds one, TO 0 removes one",
     "no-wait", "kvctl partition move 4 2 5 --timeout 1m", 3, 3, partition_move_run, true},
    {"partition lead", "ID NODE", "make that node the preferred leader of a partition", "", "kvctl partition lead 4 5",
     2, 2, partition_lead_run, true},
    {"partition give-up", "ID..",
     "give up lost partitions: AP ones go on with the rows that are left, CP ones wait for a restore", "empty",
     "kvctl partition give-up 9 12", 1, KV_KEYSPACE_PARTITIONS_MAX, partition_give_up_run, true},
    {"partition quarantine", "", "list the replicas that stopped before a log entry that crashes their node", "",
     "kvctl partition quarantine", 0, 0, partition_quarantine_run, true},
    {"partition retry", "ID [NODE]", "let quarantined replicas apply their entry again, one node after the other", "",
     "kvctl partition retry 4", 1, 2, partition_retry_run, true},
    {"partition void", "ID INDEX", "discard the client's write at which all replicas of a partition are quarantined",
     "", "kvctl partition void 4 1207", 2, 2, partition_void_run, true},
    {"job list", "", "list the open jobs and the most recent finished ones", "", "kvctl job list", 0, 0, job_list_run,
     true},
    {"job show", "ID", "show a job's progress, its node and what it waits for", "", "kvctl job show 12 -o json", 1, 1,
     job_show_run, true},
    {"job wait", "ID", "wait for a job to end; exits 4 if it was cancelled, 7 after --timeout", "",
     "kvctl job wait 12 --timeout 1m", 1, 1, job_wait_run, true},
    {"job pause", "ID", "pause a job; a paused move restarts its copy", "", "kvctl job pause 12", 1, 1, job_set_run,
     true},
    {"job resume", "ID", "resume a paused job", "", "kvctl job resume 12", 1, 1, job_set_run, true},
    {"job cancel", "ID", "cancel a job and undo what it has done", "", "kvctl job cancel 12", 1, 1, job_set_run, true},
    {"clock reset", "", "set back the clocks of partitions that a wrong wall clock has pushed ahead", "dry-run",
     "kvctl clock reset --dry-run", 0, 0, clock_reset_run, true},
    {"hot", "", "list the busiest keys, with requests a second and the possible error", "limit",
     "kvctl hot --keyspace users --limit 10", 0, 0, hot_run, true},
    {"status", "", "show nodes and partitions; exits 6 if one lacks a quorum", "", "kvctl status", 0, 0, status_run,
     true},
    {"doctor", "", "list problems and how to fix them; exits 4 if there are any, 6 if a majority is lost", "",
     "kvctl doctor", 0, 0, doctor_run, true},
    {"ready", "", "wait until the nodes of --addr have caught up and serve keyspace default", "",
     "kvctl ready --addr 127.0.0.1:7401 --timeout 5s", 0, 0, ready_run, true},
    {"node list", "", "list the nodes", "", "kvctl node list", 0, 0, node_list_run, true},
    {"node show", "ID", "print a node's status and counters as JSON", "", "kvctl node show 2", 1, 1, node_show_run,
     true},
    {"node may-stop", "[ID]",
     "wait until every partition can do without the node, or that at --addr; exits 4 after --timeout", "",
     "kvctl node may-stop 2 --timeout 5m", 0, 1, node_may_stop_run, true},
    {"node restart", "ID -- COMMAND..",
     "run the command that restarts a node when the others can spare it, and wait until it has caught up",
     "force without", "kvctl node restart 2 -- ssh db2 sudo systemctl restart kvd", 2, ARGS_WORDS_MAX, node_restart_run,
     true},
    {"node add", "", "print the command that joins one more machine", "ttl dry-run", "kvctl node add --dry-run", 0, 0,
     node_add_run, true},
    {"node token", "", "make a token that lets one new node join", "ttl", "kvctl node token --ttl 1h", 0, 0,
     node_token_run, true},
    {"node cordon", "ID", "keep new replicas off a node", "dry-run", "kvctl node cordon 4", 1, 1, node_state_run, true},
    {"node uncordon", "ID", "undo a cordon or a drain", "dry-run", "kvctl node uncordon 4", 1, 1, node_state_run, true},
    {"node drain", "ID", "move a node's replicas away; refused if one has nowhere to go", "dry-run force",
     "kvctl node drain 4 --dry-run", 1, 1, node_state_run, true},
    {"node remove", "ID", "remove a drained node permanently; --force gives up AP writes that only it has",
     "dry-run force", "kvctl node remove 4", 1, 1, node_state_run, true},
    {"node shrink", "PODS", "drain and remove the nodes of a StatefulSet's pods from number PODS on", "",
     "kvctl node shrink 3 --timeout 1h", 1, 1, node_shrink_run, true},
    {"node replace", "ID", "print the command for a dead node's new machine; rebuild the replicas of a running node",
     "ttl force", "kvctl node replace 2", 1, 1, node_replace_run, true},
    {"node compact", "[ID]", "shrink a node's data file while it serves; without ID, each node in turn", "",
     "kvctl node compact 2", 0, 1, node_compact_run, true},
    {"upgrade status", "", "show the feature level of the cluster and of each node", "", "kvctl upgrade status", 0, 0,
     upgrade_status_run, true},
    {"upgrade finalize", "", "enable new features once every node is upgraded; there is no rollback after it",
     "without", "kvctl upgrade finalize", 0, 0, upgrade_finalize_run, true},
    {"log level", "NODE MODULE=LEVEL", "change a node's log levels", "", "kvctl log level 1 raft=debug,peer=info", 2, 2,
     log_level_run, true},
    {"fault partition", "GROUP..", "cut the links between groups of nodes; the nodes not named form one more group",
     "ttl", "kvctl fault partition 1,2 3,4,5 --ttl 1m", 1, KV_NODES_MAX, fault_partition_run, true},
    {"fault delay", "TIME [GROUP..]", "delay the links between groups of nodes, or all links, by TIME each way", "ttl",
     "kvctl fault delay 50ms 3", 1, KV_NODES_MAX + 1, fault_delay_run, true},
    {"fault list", "", "list the injected faults and when they expire", "", "kvctl fault list", 0, 0, fault_list_run,
     true},
    {"fault clear", "", "end all injected faults", "", "kvctl fault clear", 0, 0, fault_clear_run, true},
    {"history check", "FILE", "check a client history (JSON lines or EDN) for consistency violations",
     "model order limit", "kvctl history check register.jsonl --limit 60s", 1, 1, history_check_run, false},
    {"user add", "NAME [RIGHT KEYSPACE]..", "create a user; asks for a password unless it gets a key",
     "password no-password new-key public-key anonymous start-in rules",
     "kvctl user add shop write orders read products", 1, ARGS_WORDS_MAX, user_add_run, true},
    {"user apply", "FILE", "create or update the users of a JSON file or of Redis's users.acl, all or none", "prune",
     "kvctl user apply users.json", 1, 1, user_apply_run, true},
    {"user alter", "NAME", "change a user's passwords, keys, rules or starting keyspace",
     "password add-password remove-old-password no-password new-key public-key remove-key anonymous start-in rules "
     "no-rules",
     "kvctl user alter shop --new-key shop.key", 1, 1, user_alter_run, true},
    {"user grant", "NAME RIGHT [KEYSPACE]", "give the right read, write or admin on a keyspace, or on '*' for all", "",
     "kvctl user grant shop write carts", 2, 3, user_right_run, true},
    {"user revoke", "NAME RIGHT [KEYSPACE]", "take a right away, and those above it", "",
     "kvctl user revoke shop write carts", 2, 3, user_right_run, true},
    {"user list", "", "list users with their rights, rules and keys", "", "kvctl user list", 0, 0, user_list_run, true},
    {"user remove", "NAME", "delete a user and close its connections", "", "kvctl user remove shop", 1, 1,
     user_remove_run, true},
    {"user forget", "NODE", "end the keys and users that a removed node has left behind", "", "kvctl user forget 4", 1,
     1, user_remove_run, true},
    {"limit set", "RATE", "limit the request rate of --user, of --keyspace, or of both", "user burst",
     "kvctl limit set 500/s --user shop --keyspace orders", 1, 1, limit_set_run, true},
    {"limit list", "", "list the rate limits", "", "kvctl limit list", 0, 0, limit_list_run, true},
    {"limit remove", "", "delete the limit of --user and --keyspace", "user",
     "kvctl limit remove --user shop --keyspace orders", 0, 0, limit_remove_run, true},
    {"sentinel set", "NAME..", "replace the master names for Sentinel clients; other names are then refused", "",
     "kvctl sentinel set orders sessions", 1, ARGS_WORDS_MAX, sentinel_set_run, true},
    {"sentinel list", "", "list the master names", "", "kvctl sentinel list", 0, 0, sentinel_list_run, true},
    {"sentinel clear", "", "delete the master names, so that any name is answered", "", "kvctl sentinel clear", 0, 0,
     sentinel_clear_run, true},
    {"passwd", "", "hash a password for resp.password or the resp.users file", "user",
     "kvctl passwd --user app --keyspace orders >>users", 0, 0, passwd_run, false},
    {"redis", "COMMAND [ARG..]", "run a Redis command; this word may be left out, unless kvctl has the same name",
     "idempotency-key read-quorum write-quorum via", "kvctl HSET user:1 name Ada", 1, ARGS_WORDS_MAX, redis_run, true},
    {"use", "KEYSPACE", "at the prompt: run the commands that follow in this keyspace", "",
     "printf 'use users\\nscan\\n' | kvctl", 1, 1, use_run, true},
    {"completion", "bash", "print the completion script of a shell", "", ". <(kvctl completion bash)", 1, 1,
     completion_run, false},
    {"version", "", "print the version", "", "kvctl version", 0, 0, version_run, false},
    {0}};

static const struct command *command_named(const char *name)
{
    for (const struct command *c = commands; c->name != NULL; c++)
        if (strcmp(c->name, name) == 0) return c;
    return NULL;
}

static bool begins_redis_command(const char *word)
{
    return strcmp(word, "redis") == 0 || (command_named(word) == NULL && redis_name_find(word, NULL));
}

bool command_parse(struct args *a, int argc, const char *const *argv, char why[ARGS_WHY_BYTES])
{
    return args_parse_data(a, argc, argv, begins_redis_command, why);
}

const struct command *command_find(const struct args *a, uint32_t *name_words)
{
    for (const struct command *c = commands; c->name != NULL; c++) {
        const char *blank = strchr(c->name, ' ');
        *name_words = blank == NULL ? 1 : 2;
        if (a->word_count < *name_words) continue;
        size_t first = blank == NULL ? strlen(c->name) : (size_t)(blank - c->name);
        if (strlen(a->words[0]) != first || memcmp(a->words[0], c->name, first) != 0) continue;
        if (blank == NULL || strcmp(a->words[1], blank + 1) == 0) return c;
    }
    *name_words = 0;
    return a->word_count > 0 && redis_name_find(a->words[0], NULL) ? command_named("redis") : NULL;
}

bool command_globals(struct kvctl *k, const struct args *a)
{
    const char *keyspace = args_get(a, "keyspace");
    const char *timeout = args_get(a, "timeout"), *format = args_get(a, "output"), *level = args_get(a, "level");
    if (keyspace != NULL) {
        /* A node would take the id of replaced storage for the keyspace that has its name now. */
        if (!kv_name_is_valid(kv_str(keyspace)) || hidden_name_restore(kv_str(keyspace)) != 0) {
            kvctl_say(k, "--keyspace %s: not a name; next: kvctl keyspace list", keyspace);
            return false;
        }
        if (strcmp(k->keyspace, keyspace) != 0) kvctl_close(k); /* the handle is of another */
        memcpy(k->keyspace, keyspace, strlen(keyspace) + 1);
    }
    if (timeout != NULL) {
        uint64_t ns;
        if (!kv_parse_duration(timeout, &ns) || ns < 1000000u || ns / 1000000u > UINT32_MAX) {
            kvctl_say(k, "--timeout %s: not a duration from 1ms on, as 500ms or 5s", timeout);
            return false;
        }
        k->timeout_ms = (uint32_t)(ns / 1000000u);
        k->timeout_given = true;
        if (k->kv != NULL) kv_set_timeout(k->kv, k->timeout_ms);
    }
    if (format != NULL) {
        if (strcmp(format, "table") == 0) k->format = FORMAT_TABLE;
        else if (strcmp(format, "json") == 0) k->format = FORMAT_JSON;
        else if (strcmp(format, "raw") == 0) k->format = FORMAT_RAW;
        else {
            kvctl_say(k, "--output %s: not table, json or raw", format);
            return false;
        }
    }
    if (level != NULL && !kv_level_parse(kv_str(level), &k->level, &k->bounded_ms)) {
        kvctl_say(k, "--level %s: not linearizable, lease, bounded:MS or any", level);
        return false;
    }
    if (args_get(a, "quiet") != NULL) k->quiet = true;
    if (k->quiet) k->progress = false;
    return true;
}

/* "node" alone lacks its second word; anything else is no command. */
static int command_unknown(const struct kvctl *k, const char *word)
{
    char seconds[128] = "";
    size_t size = strlen(word);
    for (const struct command *c = commands; c->name != NULL; c++) {
        size_t used = strlen(seconds);
        if (size > 0 && strncmp(c->name, word, size) == 0 && c->name[size] == ' ')
            snprintf(seconds + used, sizeof seconds - used, "%s%s", used > 0 ? ", " : "", c->name + size + 1);
    }
    if (seconds[0] != 0) return kvctl_usage(k, "%s: one of %s must follow; next: kvctl %s --help", word, seconds, word);
    return kvctl_usage(k, "unknown command %.100s; next: kvctl --help", word);
}

/* Of a command, a Redis command or a group. False: the words name none of them. */
static bool help_print(const struct args *a)
{
    uint32_t name_words;
    struct redis_name redis;
    const struct command *c = command_find(a, &name_words);
    if (c == NULL) return a->word_count > 0 && group_help(a->words[0], stdout);
    if (c->run == redis_run && a->word_count > name_words && redis_name_find(a->words[name_words], &redis))
        redis_name_help(&redis, stdout);
    command_help(c, stdout);
    return true;
}

/* "help put", "help node list" */
static int command_help_of(const struct kvctl *k, const struct args *a)
{
    struct args rest = *a;
    rest.word_count--;
    memmove(rest.words, rest.words + 1, rest.word_count * sizeof rest.words[0]);
    return help_print(&rest) ? EXIT_OK : command_unknown(k, rest.words[0]);
}

int command_run(struct kvctl *k, const struct args *a)
{
    uint32_t name_words = 0;
    k->command = NULL;
    if (a->word_count > 1 && strcmp(a->words[0], "help") == 0) return command_help_of(k, a);
    if (args_get(a, "help") != NULL || (a->word_count > 0 && strcmp(a->words[0], "help") == 0)) {
        if (!help_print(a)) commands_help(stdout);
        return EXIT_OK;
    }
    const struct command *c = command_find(a, &name_words);
    if (c == NULL) return command_unknown(k, a->word_count > 0 ? a->words[0] : "");
    k->command = c->name;
    bool is_also_redis = c->run != redis_run && redis_name_find(c->name, NULL);
    if (redis_multi_is_open(k) && c->run != redis_run) {
        if (!is_also_redis) return kvctl_usage(k, "only Redis commands can be queued inside MULTI; next: DISCARD");
        c = command_named("redis");
        name_words = 0;
    }
    for (uint32_t i = 0; args_option(i) != NULL; i++) {
        const char *name = args_option(i)->name;
        if (args_get(a, name) != NULL && !args_list_has(GLOBAL_OPTIONS, name) && !args_list_has(c->options, name))
            return kvctl_usage(k, "has no option --%s; next: kvctl %s --help", name, c->name);
    }
    uint32_t count = a->word_count - name_words;
    if (count < c->words_min || count > c->words_max)
        return kvctl_usage(k, "takes %s, not %u words; as: %s%s", c->operands[0] != 0 ? c->operands : "no words", count,
                           c->example, is_also_redis ? "; for the Redis command, write its name in upper case" : "");
    if (!command_globals(k, a)) return EXIT_USAGE;
    return terminal_run(c, k, a, a->words + name_words, count);
}

int version_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)k;
    (void)a;
    (void)words;
    (void)count;
    printf("kvctl " KVD_VERSION " (protocol %s)\n", "kvd/1");
    return EXIT_OK;
}
