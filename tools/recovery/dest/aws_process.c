#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/recovery/dest/aws_credentials.h"
#include "tools/recovery/dest/backend.h"

/* Runs a profile's credential_process. Its errors go to kvctl's standard error. On a terminal it may ask the user for
 * a code. Elsewhere it has no input, and leads a process group, so that all of it can be ended if it hangs. */
enum { POLL_MS = 20 };

/* Returns 0 or an errno. */
static int spawn(const char *command, int output, pid_t *pid)
{
    posix_spawn_file_actions_t files;
    posix_spawnattr_t attributes;
    sigset_t none, all;
    bool may_ask = tcgetpgrp(STDIN_FILENO) == getpgrp();
    (void)sigemptyset(&none);
    (void)sigfillset(&all);
    (void)posix_spawn_file_actions_init(&files);
    (void)posix_spawnattr_init(&attributes);
    (void)posix_spawnattr_setsigmask(&attributes, &none);
    (void)posix_spawnattr_setsigdefault(&attributes, &all);
    (void)posix_spawnattr_setflags(
        &attributes, (short)(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | (may_ask ? 0 : POSIX_SPAWN_SETPGROUP)));
    int error = posix_spawn_file_actions_adddup2(&files, output, STDOUT_FILENO);
    if (error == 0 && !may_ask)
        error = posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
    char *const words[] = {"sh", "-c", (char *)command, NULL};
    if (error == 0) error = posix_spawn(pid, "/bin/sh", &files, &attributes, words, environ);
    (void)posix_spawnattr_destroy(&attributes);
    (void)posix_spawn_file_actions_destroy(&files);
    return error;
}

/* Reads what has been written so far. Sets p->fd to -1 at the end of the output. */
static void output_read(struct pollfd *p, int wait_ms, struct kv_buf *out)
{
    uint8_t bytes[4096];
    for (; !out->failed && poll(p, 1, wait_ms) > 0; wait_ms = 0) {
        ssize_t size = read(p->fd, bytes, sizeof bytes);
        if (size > 0) kv_buf_append(out, bytes, (size_t)size);
        else if (size == 0 || errno != EINTR) p->fd = -1;
    }
}

/* The command may leave a daemon behind that keeps the pipe open, so its exit ends the output. */
static enum kv_err exit_await(struct dest *d, pid_t pid, int input, struct kv_buf *out, int *status)
{
    struct pollfd p = {.fd = input, .events = POLLIN};
    enum kv_err err = KV_OK;
    for (uint64_t until_ms = dest_now_ms() + d->patience_ms; err == KV_OK;) {
        bool has_ended = waitpid(pid, status, WNOHANG) != 0;
        output_read(&p, has_ended ? 0 : POLL_MS, out);
        if (out->failed) err = dest_fail(d, KV_IO, "", "credential_process prints over %zu KiB", out->size_max >> 10);
        if (has_ended) return err;
        if (dest_now_ms() >= until_ms)
            err = dest_fail(d, KV_IO, "", "credential_process has not ended within %g s", d->patience_ms / 1000.0);
        if (!dest_goes_on(d)) err = dest_fail(d, KV_CLOSED, "", "interrupted");
    }
    if (kill(-pid, SIGKILL) != 0) (void)kill(pid, SIGKILL);
    (void)waitpid(pid, status, 0);
    return err;
}

enum kv_err aws_process_run(struct dest *d, const char *command, struct kv_buf *out)
{
    int ends[2], status = 0;
    pid_t pid = 0;
    if (pipe2(ends, O_CLOEXEC) != 0) return dest_fail(d, KV_IO, "", "credential_process: %s", strerror(errno));
    int error = spawn(command, ends[1], &pid);
    close(ends[1]);
    enum kv_err err = error == 0 ? exit_await(d, pid, ends[0], out, &status)
                                 : dest_fail(d, KV_IO, "", "credential_process: %s", strerror(error));
    close(ends[0]);
    if (err != KV_OK || status == 0) return err;
    if (WIFEXITED(status)) return dest_fail(d, KV_IO, "", "credential_process exits with %d", WEXITSTATUS(status));
    return dest_fail(d, KV_IO, "", "credential_process is ended by signal %d", WTERMSIG(status));
}
