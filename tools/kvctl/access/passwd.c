#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

#include "client/env/secret.h"
#include "server/core/users.h"
#include "tools/kvctl/access/access.h"

/* A line of stdin. It has room for more than a password, so that secret_parse() can name the limit. */
struct line {
    uint8_t bytes[2 * SECRET_PASSWORD_BYTES_MAX];
    struct kv_slice text; /* with its line end; empty at the end of the input */
};

/* Reads a line without showing it. */
static void line_ask(const char *prompt, struct line *out)
{
    struct termios old;
    bool tty = isatty(STDIN_FILENO) && tcgetattr(STDIN_FILENO, &old) == 0;
    if (tty) {
        struct termios quiet = old;
        quiet.c_lflag &= ~(tcflag_t)ECHO;
        (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &quiet);
        fprintf(stderr, "%s", prompt);
    }
    out->text = kv_slice(out->bytes, 0);
    for (int c = 0; c != '\n' && out->text.size < sizeof out->bytes && (c = getchar()) != EOF;)
        out->bytes[out->text.size++] = (uint8_t)c;
    if (tty) {
        (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &old);
        fputc('\n', stderr);
    }
}

/* Returns whether the rest of the input agrees with the password. A terminal is asked for it once more. A file or a
 * pipe may repeat it, or have empty lines. In a script for kvctl's prompt, the next line is the next command. */
static bool is_confirmed(const struct kvctl *k, struct kv_slice password)
{
    constexpr int LINES_MAX = 100;
    bool is_terminal = isatty(STDIN_FILENO), agrees = true;
    int lines = is_terminal ? 1 : k->multi != nullptr ? 0 : LINES_MAX;
    struct line again;
    for (; agrees && lines > 0; lines--) {
        line_ask("again: ", &again);
        struct kv_slice text = again.text;
        while (text.size > 0 && (text.data[text.size - 1] == '\n' || text.data[text.size - 1] == '\r')) text.size--;
        agrees = kv_slice_eq(text, password) || (text.size == 0 && !is_terminal);
    }
    explicit_bzero(&again, sizeof again);
    return agrees;
}

/* Of resp.users: a user's whole line; without --user the one of resp.password. */
static bool user_is_good(const struct kvctl *k, const char *user, const char *keyspace)
{
    if (user == NULL && keyspace != NULL) {
        kvctl_say(k, "--keyspace binds a user; next: --user NAME");
        return false;
    }
    if (user != NULL && !kv_name_is_valid(kv_str(user))) {
        kvctl_say(k, "--user %.80s: a name is a letter, then letters, digits, - _ . up to %d bytes", user, KV_NAME_BYTES_MAX);
        return false;
    }
    if (user != NULL && strcmp(user, USER_DEFAULT) == 0) {
        kvctl_say(k, "user default is the one of resp.password; next: kvctl passwd without --user, or another name");
        return false;
    }
    return true;
}

int passwd_ask(const struct kvctl *k, char line[PASSWD_LINE_BYTES])
{
    struct line first;
    char why[KV_TEXT_BYTES];
    int code = EXIT_USAGE;
    line_ask("password: ", &first);
    if (ferror(stdin)) {
        kvctl_say(k, "stdin: %s", strerror(errno));
    } else if (secret_parse("stdin", &secret_password, &first.text, why, sizeof why) != KV_OK) {
        kvctl_say(k, "%s", why);
    } else if (!is_confirmed(k, first.text)) {
        kvctl_say(k, "%s", isatty(STDIN_FILENO) ? "the two differ" : "stdin: the password has more than one line");
    } else {
        code = passwd_make(first.text, line) == KV_OK ? EXIT_OK : EXIT_INTERNAL;
        if (code != EXIT_OK) kvctl_say(k, "out of memory: hashing a password takes 64 MiB");
    }
    explicit_bzero(&first, sizeof first);
    return code;
}

int passwd_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)words;
    (void)count;
    char line[PASSWD_LINE_BYTES];
    const char *user = args_get(a, "user"), *keyspace = args_get(a, "keyspace");
    if (!user_is_good(k, user, keyspace)) return EXIT_USAGE;
    int code = passwd_ask(k, line);
    if (code == EXIT_OK && user != NULL) printf("%s %s %s\n", user, keyspace != NULL ? keyspace : "*", line);
    else if (code == EXIT_OK) puts(line);
    return code;
}
