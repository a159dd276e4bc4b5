#ifndef SERVER_CORE_COMMAND_LINE_H
#define SERVER_CORE_COMMAND_LINE_H
#include "server/core/config.h"

/* The options of kvd. Every key of the configuration is one, as --log-level is log.level. For one thread. */
enum command_line_action {
    COMMAND_LINE_RUN,
    COMMAND_LINE_CHECK,
    COMMAND_LINE_HELP,
    COMMAND_LINE_HELP_CONFIG,
    COMMAND_LINE_VERSION,
    COMMAND_LINE_MAKE_KEY,
    COMMAND_LINE_SHOW_KEY,
    COMMAND_LINE_MISTAKE /* it has been explained on stderr */
};
extern const char command_line_usage[];

/* Finds what kvd is to do. *file becomes the key's file, or that of --config if one is given.
 * *pod becomes the directory of --pod, if that is given. */
enum command_line_action command_line_action(int argc, char **argv, const char **file, const char **pod);
/* After COMMAND_LINE_RUN or _CHECK: sets what the options say. `problems` gets one line for each error. */
void command_line_apply(int argc, char **argv, struct config *c, char *problems, size_t size);
#endif
