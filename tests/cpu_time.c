/* usage: cpu_time FILE COMMAND..
 * Runs COMMAND, writes the milliseconds of CPU time that it and its descendants took into FILE, and exits as it did.
 * Unlike time(1), this program adopts orphans, so it also counts the nodes that a test starts as daemons. */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

static pid_t command;

static void forward(int number)
{
    kill(command, number);
}

[[noreturn]] static void fail(const char *what)
{
    perror(what);
    exit(125);
}

static long milliseconds(struct timeval time)
{
    return time.tv_sec * 1000 + time.tv_usec / 1000;
}

int main(int argc, char **argv)
{
    if (argc < 3) {
        fputs("usage: cpu_time FILE COMMAND..\n", stderr);
        return 2;
    }
    if (prctl(PR_SET_CHILD_SUBREAPER, 1) != 0) fail("prctl");
    command = fork();
    if (command < 0) fail("fork");
    if (command == 0) {
        execvp(argv[2], argv + 2);
        fail(argv[2]);
    }
    signal(SIGTERM, forward);

    int status = 0;
    for (pid_t ended = 0; ended != command;) {
        ended = wait(&status);
        if (ended < 0 && errno != EINTR) fail("wait");
    }
    while (waitpid(-1, nullptr, WNOHANG) > 0) {}

    struct rusage usage;
    if (getrusage(RUSAGE_CHILDREN, &usage) != 0) fail("getrusage");
    FILE *file = fopen(argv[1], "w");
    if (file == nullptr) fail(argv[1]);
    fprintf(file, "%ld\n", milliseconds(usage.ru_utime) + milliseconds(usage.ru_stime));
    if (fclose(file) != 0) fail(argv[1]);
    return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}
