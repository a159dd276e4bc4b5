#include "tools/kvctl/repl_restart.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

static void child_begin(pid_t parent)
{
    (void)signal(SIGINT, SIG_DFL);
    (void)prctl(PR_SET_PDEATHSIG, SIGHUP);
    if (getppid() != parent) _exit(EXIT_INTERNAL);
}

static void exit_like(int status)
{
    if (WIFSIGNALED(status)) (void)raise(WTERMSIG(status));
    _exit(WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_INTERNAL);
}

struct repl_memory *repl_restart_fork(void)
{
    struct repl_memory *memory = mmap(NULL, sizeof *memory, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (memory == MAP_FAILED) return NULL;
    struct termios modes; /* a password prompt may be stopped while its echo is off */
    bool has_modes = tcgetattr(STDIN_FILENO, &modes) == 0;
    pid_t parent = getpid();
    (void)signal(SIGINT, SIG_IGN);
    (void)signal(SIGCHLD, SIG_DFL);
    (void)fflush(NULL);
    for (;;) {
        int status;
        pid_t child = fork();
        if (child < 0) return NULL;
        if (child == 0) {
            child_begin(parent);
            return memory;
        }
        while (waitpid(child, &status, 0) < 0)
            if (errno != EINTR) return NULL;
        if (!WIFSIGNALED(status) || WTERMSIG(status) != SIGINT) exit_like(status);
        if (has_modes) (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &modes);
        memory->is_restarted = true;
    }
}
