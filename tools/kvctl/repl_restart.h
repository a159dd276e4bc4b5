#ifndef KVCTL_REPL_RESTART_H
#define KVCTL_REPL_RESTART_H
#include "tools/kvctl/kvctl.h"

/* Lets Ctrl-C stop any command and leave the prompt. The prompt runs in a child process, which SIGINT ends just as it
 * ends that command on the command line. The parent then starts a new prompt, which runs nothing again. */
struct repl_memory { /* what outlives a prompt */
    char keyspace[KV_NAME_BYTES_MAX + 1];
    bool is_restarted;
    bool has_lost_watch; /* the next EXEC must not run unguarded */
};
/* Returns only in a child; the parent exits as the last child did. NULL: no process can be made, and errno says why.
 * No connection may be open. */
struct repl_memory *repl_restart_fork(void);
#endif
