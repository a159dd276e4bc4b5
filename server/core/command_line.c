#include "server/core/command_line.h"

#include <stdio.h>

#include "client/env/option.h"
#include "server/core/config_paths.h"
#include "server/core/redis_files.h"

const char command_line_usage[] =
    "usage: kvd [--config FILE] [--bootstrap] [--KEY VALUE ...]\n"
    "       kvd --check-config [--config FILE] ...\n"
    "       kvd --help | --help-config | --make-key FILE | --show-key FILE | --version\n"
    "\n"
    "Without a configuration kvd is a single durable node: Redis protocol on 127.0.0.1:7400,\n"
    "native on 127.0.0.1:7401, data and keys in ./kvd-data. Key log.level of the file is also\n"
    "--log-level and KVD_LOG_LEVEL.\n"
    "--advertise HOST: serve other machines, which reach this one by that name or address.\n"
    "--bootstrap: found a new cluster; needed at its first start with --advertise or cluster.nodes.\n"
    "--join HOST:PORT --token TOKEN: become one more node of a cluster (`kvctl node add`);\n"
    "needed once. Exit code 5: it was refused, and asking again would not help.\n"
    "--role storage,coordinator,gateway: what the node is for, any of these (all): to hold data, to\n"
    "hold the cluster's own partition 0, to take clients. --zone NAME: where it stands; replicas\n"
    "of a partition are spread over zones.\n"
    "--pod DIR: form or join a cluster as a pod of a StatefulSet; the Helm chart provides DIR.\n"
    "\n"
    "example: kvd --node-data /var/lib/kvd --resp-port 6379\n";

/* The flags come first in the table, and the keys of the configuration last. */
enum { HELP, HELP_CONFIG, VERSION, CHECK_CONFIG, BOOTSTRAP, MAKE_KEY, SHOW_KEY, POD, CONFIG, UNKNOWN = -1 };
static const struct {
    const char *name; /* NULL: the key, with dashes */
    const char *key;
} rows[] = {[HELP] = {.name = "help"},
            [HELP_CONFIG] = {.name = "help-config"},
            [VERSION] = {.name = "version"},
            [CHECK_CONFIG] = {.name = "check-config"},
            [BOOTSTRAP] = {.name = "bootstrap"},
            [MAKE_KEY] = {.name = "make-key"},
            [SHOW_KEY] = {.name = "show-key"},
            [POD] = {.name = "pod"},
            [CONFIG] = {.name = "config"},
            {"join", "cluster.join"},
            {"token", "cluster.token"},
            {"advertise", "native.advertise"},
            {"role", "node.roles"},
            {"zone", "node.zone"},
#define X(field, key, ...) {NULL, key},
            CONFIG_KEYS(X)
#undef X
};
enum { ROW_COUNT = sizeof rows / sizeof rows[0] };

static const struct option *table(void)
{
    static struct option options[ROW_COUNT + 1];
    static char names[ROW_COUNT][64];
    for (int i = 0; i < ROW_COUNT && options[i].name == NULL; i++) {
        (void)snprintf(names[i], sizeof names[i], "%s", rows[i].name != NULL ? rows[i].name : rows[i].key);
        for (char *at = names[i]; (at = strpbrk(at, "._")) != NULL;) *at = '-';
        options[i] = (struct option){.name = names[i], .has_arg = i <= BOOTSTRAP ? KV_OPTION_FLAG : KV_OPTION_VALUE};
    }
    return options;
}

/* An unknown option is taken for a misspelled key, with a value, so that --check-config can go on to the next. */
static struct kv_option option_read(int argc, char **argv, int *at)
{
    const char *equals = strchr(argv[*at], '=');
    struct kv_option o = kv_option_read(table(), argc, (const char *const *)argv, at);
    if (o.index <= BOOTSTRAP && o.is_joined) o.index = UNKNOWN;
    if (o.index == UNKNOWN) o.value = equals != NULL ? equals + 1 : argv[++*at];
    return o;
}

static enum command_line_action mistake(const char *word, const char *what)
{
    fprintf(stderr, "kvd: %s: %s; next: kvd --help\n", word, what);
    return COMMAND_LINE_MISTAKE;
}

/* Redis takes its configuration file as the first argument. */
static enum command_line_action stray_word(const char *word)
{
    char why[1024];
    if (!redis_file_explain_path(word, why, sizeof why)) return mistake(word, "not an option");
    fprintf(stderr, "kvd: %s\n", why);
    return COMMAND_LINE_MISTAKE;
}

enum command_line_action command_line_action(int argc, char **argv, const char **file, const char **pod)
{
    assert(argv[argc] == NULL);
    enum command_line_action action = COMMAND_LINE_RUN;
    for (int i = 1; i < argc; i++) {
        const char *word = argv[i];
        if (strncmp(word, "--", 2) != 0) return stray_word(word);
        struct kv_option o = option_read(argc, argv, &i);
        if (o.value == NULL && (o.index == UNKNOWN || o.index > BOOTSTRAP)) return mistake(word, "needs a value");
        if (o.index == MAKE_KEY || o.index == SHOW_KEY || o.index == CONFIG) *file = o.value;
        if (o.index == POD) *pod = o.value;
        if (o.index == HELP) return COMMAND_LINE_HELP;
        if (o.index == HELP_CONFIG) return COMMAND_LINE_HELP_CONFIG;
        if (o.index == VERSION) return COMMAND_LINE_VERSION;
        if (o.index == MAKE_KEY) return COMMAND_LINE_MAKE_KEY;
        if (o.index == SHOW_KEY) return COMMAND_LINE_SHOW_KEY;
        if (o.index == CHECK_CONFIG) action = COMMAND_LINE_CHECK;
    }
    return action;
}

void command_line_apply(int argc, char **argv, struct config *c, char *problems, size_t size)
{
    char why[4096];
    for (int i = 1; i < argc; i++) {
        const char *word = argv[i];
        struct kv_option o = option_read(argc, argv, &i);
        if (o.index == BOOTSTRAP) c->bootstrap = true;
        if (o.index == UNKNOWN)
            config_problem(problems, size, "unknown option %.100s; next: kvd --help-config lists the keys", word);
        if (o.index <= CONFIG) continue;
        if (config_set(c, rows[o.index].key, o.value, why, sizeof why) != KV_OK)
            config_problem(problems, size, "%s", why);
        else config_place(c, rows[o.index].key, CONFIG_PLACE_OPTION);
    }
}
