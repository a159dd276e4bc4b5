#ifndef KVCTL_WRONG_PORT_H
#define KVCTL_WRONG_PORT_H
#include <stdbool.h>
#include <stddef.h>

/* After a handshake has failed: asks the first few of `addresses` ("host:port,..") which protocol they speak, each for
 * a fraction of a second. True: one is a Redis or HTTP port, and `text` says so. */
bool wrong_port_find(const char *addresses, char *text, size_t size);
/* The same, but true only if every address is such a port, so that waiting cannot help. */
bool wrong_port_is_everywhere(const char *addresses, char *text, size_t size);
#endif
