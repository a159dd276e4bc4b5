#include <errno.h>
#include <histedit.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/commands/catalog/restore_record.h"
#include "tools/kvctl/data/quorum.h"
#include "tools/kvctl/kvctl.h"
#include "tools/kvctl/repl_complete.h"
#include "tools/kvctl/repl_restart.h"
#include "tools/kvctl/resp/redis.h"

/* The prompt: the same commands, one connection, history over sessions, names completed with Tab.
 * Without a terminal it reads commands line by line and stops with the first that fails. */
enum { REPL_LINE_BYTES = 64 << 10, REPL_HISTORY = 1000 };

struct editor { /* what libedit's callbacks share */
    struct kvctl *k;
    char prompt[KV_NAME_BYTES_MAX + 16];
    bool is_cancelled; /* the line ended with Ctrl-C */
};

static struct editor *editor_of(EditLine *el)
{
    void *editor = NULL;
    (void)el_get(el, EL_CLIENTDATA, &editor);
    return editor;
}

static char *repl_prompt(EditLine *el)
{
    struct editor *e = editor_of(el);
    (void)snprintf(e->prompt, sizeof e->prompt, "kv%s%s%s> ", e->k->keyspace[0] != 0 ? ":" : "", e->k->keyspace,
                   redis_multi_is_open(e->k) ? "(multi)" : "");
    return e->prompt;
}

static unsigned char repl_cancel(EditLine *el, int ch)
{
    (void)ch;
    editor_of(el)->is_cancelled = true;
    (void)el_cursor(el, INT_MAX / 8);
    fputs("^C\n", stdout);
    return CC_NEWLINE;
}

/* Tab puts in what all choices have in common. If that is nothing, it lists them. */
static unsigned char repl_tab(EditLine *el, int ch)
{
    (void)ch;
    const LineInfo *info = el_line(el);
    char *line = strndup(info->buffer, (size_t)(info->cursor - info->buffer));
    if (line == NULL) return CC_ERROR;
    struct kv_buf choices = {0};
    size_t typed = strlen(line) - repl_complete(editor_of(el)->k, line, &choices);
    free(line);
    if (choices.size == 0) return CC_ERROR;
    char *first = (char *)choices.data, *end = first + choices.size;
    size_t common = strlen(first);
    bool is_only = first + common + 1 == end;
    for (const char *c = first; c < end; c += strlen(c) + 1)
        while (strncmp(c, first, common) != 0) common--;
    bool lists = !is_only && common == typed;
    if (lists) {
        fputc('\n', stdout);
        for (const char *c = first; c < end; c += strlen(c) + 1) printf("%s  ", c);
        fputc('\n', stdout);
    }
    first[common] = 0;
    if (common > typed) (void)el_insertstr(el, first + typed);
    if (is_only) (void)el_insertstr(el, " ");
    kv_buf_free(&choices);
    return lists ? CC_REDISPLAY : CC_REFRESH;
}

int use_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a, (void)count;
    struct kv_slice name = kv_str(words[0]);
    struct kv_result r;
    if (k->multi == NULL)
        return kvctl_usage(k, "is for the prompt; next: add --keyspace %.100s to a command", words[0]);
    if (!kv_name_is_valid(name) || hidden_name_restore(name) != 0)
        return kvctl_usage(k, "%.100s: not a name; next: keyspace list", words[0]);
    bool is_default = strcmp(words[0], "default") == 0;
    int code = kvctl_open(k);
    if (code != EXIT_OK) return code;
    if (!is_default && kv_command(k->kv, KV_OP_KSSHOW, &name, 1, &r) != KV_OK) return kvctl_fail(k, &r);
    kvctl_close(k);
    (void)snprintf(k->keyspace, sizeof k->keyspace, "%s", is_default ? "" : words[0]);
    return EXIT_OK;
}

/* Runs one line; options given there hold for that line only. *leave: it was exit or quit. */
static int repl_words(struct kvctl *k, const char *line, char *storage, bool *leave)
{
    const char *words[ARGS_WORDS_MAX];
    struct args a;
    char why[ARGS_WHY_BYTES];
    k->command = NULL;
    int count = args_split(line, storage, REPL_LINE_BYTES, words, ARGS_WORDS_MAX, why);
    if (count < 0) return kvctl_usage(k, "%s", why);
    if (count == 0) return EXIT_OK;
    *leave = strcasecmp(words[0], "exit") == 0 || strcasecmp(words[0], "quit") == 0;
    if (*leave) return EXIT_OK;
    if (!command_parse(&a, count, words, why)) return kvctl_usage(k, "%s", why);
    if (args_get(&a, "cluster") != NULL || args_get(&a, "addr") != NULL || args_get(&a, "key") != NULL)
        return kvctl_usage(k, "--cluster, --addr and --key are chosen when kvctl starts");
    struct kvctl before = *k;
    int code = command_run(k, &a);
    if (code == EXIT_OK && k->command != NULL && strcmp(k->command, "use") == 0)
        memcpy(before.keyspace, k->keyspace, sizeof before.keyspace);
    if (strcmp(before.keyspace, k->keyspace) != 0) kvctl_close(k); /* the handle is bound to this line's keyspace */
    before.kv = k->kv; /* a connection that the line opened stays */
    *k = before;
    if (k->kv != NULL) kv_set_timeout(k->kv, k->timeout_ms);
    if (k->kv != NULL) quorum_apply(k);
    return code;
}

static int repl_line(struct kvctl *k, const char *line, bool *leave)
{
    char *storage = malloc(REPL_LINE_BYTES);
    if (storage == NULL) return EXIT_INTERNAL;
    int code = repl_words(k, line, storage, leave);
    free(storage);
    if (code != EXIT_OK && redis_multi_is_open(k)) k->multi->has_failed = true;
    return code;
}

static bool history_path(char path[PATH_MAX])
{
    const char *state = getenv("XDG_STATE_HOME"), *home = getenv("HOME");
    int n = -1;
    if (state != NULL && state[0] == '/') n = snprintf(path, PATH_MAX, "%s/kvctl_history", state);
    else if (home != NULL) n = snprintf(path, PATH_MAX, "%s/.kvctl_history", home);
    return n > 0 && n < PATH_MAX;
}

static void history_save(History *past, const char *path)
{
    HistEvent event;
    mode_t old = umask(077); /* values stand in it */
    (void)history(past, &event, H_SAVE, path);
    (void)umask(old);
}

static int repl_script(struct kvctl *k)
{
    char *line = malloc(REPL_LINE_BYTES);
    bool leave = false;
    int code = EXIT_OK;
    if (line == NULL) return EXIT_INTERNAL;
    while (code == EXIT_OK && !leave && fgets(line, REPL_LINE_BYTES, stdin) != NULL) {
        if (strchr(line, '\n') == NULL && !feof(stdin))
            code = kvctl_usage(k, "a line of more than %d bytes; next: kvctl import", REPL_LINE_BYTES - 2);
        else
            code = repl_line(k, line, &leave);
        if (code == EXIT_OK) code = kvctl_flush(k);
    }
    if (code == EXIT_OK && ferror(stdin)) code = kvctl_usage(k, "stdin: %s", strerror(errno));
    free(line);
    return code;
}

static void ignore(int number)
{
    (void)number;
}

/* NULL: the end of input. While a line is edited Ctrl-C is a key; just before that it is still a signal. */
static const char *repl_read(EditLine *el)
{
    struct editor *e = editor_of(el);
    struct sigaction handler = {.sa_handler = ignore}, old;
    const char *line;
    int size;
    (void)sigaction(SIGINT, &handler, &old);
    do {
        e->is_cancelled = false;
        errno = 0;
        line = el_gets(el, &size);
        if (line == NULL && errno == EINTR) (void)repl_cancel(el, 0);
    } while (e->is_cancelled);
    (void)sigaction(SIGINT, &old, NULL);
    return size > 0 ? line : NULL;
}

static bool has_url_with_login(const char *line)
{
    const char *url = strstr(line, "://");
    return url != NULL && strchr(url, '@') != NULL;
}

static int repl_terminal(struct kvctl *k)
{
    struct editor editor = {.k = k};
    struct repl_memory *memory = repl_restart_fork();
    if (memory == NULL) {
        kvctl_say(k, "the prompt cannot start: %s", strerror(errno));
        return EXIT_INTERNAL;
    }
    if (memory->is_restarted) {
        fputs("\ninterrupted; what the command had sent may still take effect\n", stderr);
        memcpy(k->keyspace, memory->keyspace, sizeof k->keyspace);
        k->multi->has_failed = memory->has_lost_watch;
    }
    char path[PATH_MAX];
    bool keep = history_path(path), leave = false;
    HistEvent event;
    History *past = history_init();
    EditLine *el = el_init("kvctl", stdin, stdout, stderr);
    if (past == NULL || el == NULL) {
        if (past != NULL) history_end(past);
        if (el != NULL) el_end(el);
        kvctl_say(k, "no line editor on this terminal");
        return EXIT_INTERNAL;
    }
    (void)history(past, &event, H_SETSIZE, REPL_HISTORY);
    (void)history(past, &event, H_SETUNIQUE, 1);
    if (keep) (void)history(past, &event, H_LOAD, path);
    (void)el_set(el, EL_CLIENTDATA, &editor);
    (void)el_set(el, EL_HIST, history, past);
    (void)el_set(el, EL_PROMPT, repl_prompt);
    (void)el_set(el, EL_EDITOR, "emacs");
    (void)el_set(el, EL_SIGNAL, 1);
    (void)el_set(el, EL_ADDFN, "kvctl-complete", "complete a command", repl_tab);
    (void)el_set(el, EL_ADDFN, "kvctl-cancel", "discard the line", repl_cancel);
    (void)el_set(el, EL_BIND, "^C", "kvctl-cancel", NULL);
    (void)el_set(el, EL_SETTY, "-d", "-intr", NULL);
    (void)el_set(el, EL_BIND, "^I", "kvctl-complete", NULL);
    if (!memory->is_restarted)
        fprintf(stderr, "%s (%s); help lists the commands, exit leaves\n", k->target.addresses, k->target.source);
    const char *line;
    memcpy(memory->keyspace, k->keyspace, sizeof memory->keyspace);
    while (!leave && (line = repl_read(el)) != NULL) {
        memory->has_lost_watch = k->multi->conditions.size > 0 || k->multi->has_failed;
        if (line[0] != '\n' && !has_url_with_login(line)) (void)history(past, &event, H_ENTER, line);
        if (keep) history_save(past, path); /* now: the session may be stopped, or end with its terminal */
        (void)repl_line(k, line, &leave);
        memcpy(memory->keyspace, k->keyspace, sizeof memory->keyspace);
        fflush(stdout);
    }
    el_end(el);
    history_end(past);
    if (!leave) fputc('\n', stderr);
    return EXIT_OK;
}

int repl_run(struct kvctl *k)
{
    struct redis_multi multi = {0};
    k->multi = &multi;
    int code = isatty(STDIN_FILENO) ? repl_terminal(k) : repl_script(k);
    k->command = NULL;
    if (code == EXIT_OK && multi.is_open) code = kvctl_usage(k, "MULTI without EXEC (applied: no)");
    redis_multi_reset(&multi);
    k->multi = NULL;
    return code;
}
