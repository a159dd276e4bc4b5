#ifndef KV_ENV_LOOKUP_H
#define KV_ENV_LOOKUP_H
#include <netdb.h>
#include <stdint.h>

/* Resolves a host name on a thread that nobody has to wait for. getaddrinfo() takes minutes if the name server is
 * silent, and cannot be cancelled. libuv's pool would hold up both the end of its loop and that of the process. */
struct lookup;

/* Looks up stream addresses; `port` may be nullptr. Unless `wake` is nullptr, the thread calls it once the answer is
 * there, but never after lookup_end(). Returns nullptr if there is no memory or no thread. */
[[nodiscard]] struct lookup *lookup_start(const char *host, const char *port, void (*wake)(void *), void *context);
/* Waits for the answer for at most `ms`. Returns 0, an error of getaddrinfo(), or EAI_INPROGRESS. `*list` is valid
 * until lookup_end(). Both functions accept nullptr, for which the error is EAI_MEMORY. */
[[nodiscard]] int lookup_wait(struct lookup *l, uint32_t ms, const struct addrinfo **list);
void lookup_end(struct lookup *l); /* Returns at once. */
#endif
