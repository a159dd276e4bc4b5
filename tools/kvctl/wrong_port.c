#include "tools/kvctl/wrong_port.h"

#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include "client/env/lookup.h"

enum { ADDRESSES_MAX = 3, WAIT_US = 300 * 1000, ADDRESS_BYTES = 300 };

/* A Redis server answers the line, and an HTTP server refuses it. NULL: neither. */
static const char *protocol_at(const struct addrinfo *at)
{
    static const char question[] = "PING\r\n\r\n";
    const struct timeval wait = {.tv_usec = WAIT_US};
    char answer[8] = "";
    int fd = socket(at->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) return NULL;
    bool has_answer = setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &wait, sizeof wait) == 0 &&
                      setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &wait, sizeof wait) == 0 &&
                      connect(fd, at->ai_addr, at->ai_addrlen) == 0 &&
                      send(fd, question, sizeof question - 1, MSG_NOSIGNAL) > 0 &&
                      recv(fd, answer, sizeof answer - 1, 0) > 0;
    close(fd);
    if (!has_answer) return NULL;
    if (answer[0] == '+' || answer[0] == '-') return "a Redis";
    return strncmp(answer, "HTTP/", 5) == 0 ? "an HTTP" : NULL;
}

static const char *protocol_of(char *address)
{
    char *colon = strrchr(address, ':');
    const struct addrinfo *found;
    const char *protocol = NULL;
    if (colon == NULL || colon == address) return NULL;
    *colon = 0;
    if (address[0] == '[' && colon[-1] == ']') {
        colon[-1] = 0;
        address++;
    }
    struct lookup *lookup = lookup_start(address, colon + 1, nullptr, nullptr);
    (void)lookup_wait(lookup, WAIT_US / 1000, &found);
    for (const struct addrinfo *at = found; at != NULL && protocol == NULL; at = at->ai_next)
        protocol = protocol_at(at);
    lookup_end(lookup);
    return protocol;
}

bool wrong_port_is_everywhere(const char *addresses, char *text, size_t size)
{
    const char *rest = addresses;
    while (*rest != 0) {
        char address[ADDRESS_BYTES];
        int length = (int)strcspn(rest, ",");
        (void)snprintf(address, sizeof address, "%.*s", length, rest);
        if (protocol_of(address) == NULL) return false;
        rest += length + (rest[length] == ',');
    }
    return wrong_port_find(addresses, text, size);
}

bool wrong_port_find(const char *addresses, char *text, size_t size)
{
    for (int i = 0; i < ADDRESSES_MAX && *addresses != 0; i++) {
        char address[ADDRESS_BYTES];
        int length = (int)strcspn(addresses, ",");
        (void)snprintf(address, sizeof address, "%.*s", length, addresses);
        const char *protocol = protocol_of(address);
        if (protocol != NULL) {
            (void)snprintf(text, size,
                           "%.*s is %s port; next: give the node's native port (native.port, 7401 by default)", length,
                           addresses, protocol);
            return true;
        }
        addresses += length + (addresses[length] == ',');
    }
    return false;
}
