/* Host names. Every dial resolves its name again, at most once a second, but it does not wait for the answer if the
 * name has been resolved before: a slow or failed resolver then cuts no link, and a changed address is found by the
 * next attempt. After a failed dial the next one takes the name's next address. */
#include "client/base/host.h"
#include "client/env/env_uv_impl.h"
#include "client/env/lookup.h"

#include <stdio.h>
#include <stdlib.h>

enum { ADDRESSES_MAX = 8, NAMES_MAX = 256, REFRESH_MS = 1000 };

struct uv_name {
    struct lookup *lookup; /* nullptr unless the name is being resolved */
    struct uv_name *next;
    char host[sizeof((struct env_addr *)0)->host];
    struct sockaddr_storage addresses[ADDRESSES_MAX];
    uint32_t count, preferred;
    uint64_t refresh_ns;
};

static struct uv_name *name_find(const struct env_uv *e, const char *host)
{
    struct uv_name *n = e->names;
    while (n != NULL && strcmp(n->host, host) != 0) n = n->next;
    return n;
}

/* The newest name is first, and the oldest ones make room. */
static struct uv_name *name_add(struct env_uv *e, const char *host)
{
    uint32_t count = 0;
    for (struct uv_name **link = &e->names, *old; (old = *link) != NULL;) {
        if (++count < NAMES_MAX || old->lookup != nullptr) {
            link = &old->next;
        } else {
            *link = old->next;
            free(old);
        }
    }
    struct uv_name *n = env_uv_alloc(sizeof *n);
    (void)snprintf(n->host, sizeof n->host, "%s", host);
    n->next = e->names;
    return e->names = n;
}

/* Takes the answer for a name, and returns false if there is none yet. */
static bool answer_take(struct env_uv *e, struct uv_name *n)
{
    const struct addrinfo *list;
    int status = lookup_wait(n->lookup, 0, &list);
    if (status == EAI_INPROGRESS) return false;
    struct sockaddr_storage preferred = n->addresses[n->preferred];
    n->refresh_ns = env_now_ns(&e->env) + KV_MS(REFRESH_MS);
    if (status == 0) n->count = n->preferred = 0;
    for (const struct addrinfo *a = list; a != NULL && n->count < ADDRESSES_MAX; a = a->ai_next) {
        struct sockaddr_storage *address = &n->addresses[n->count];
        memset(address, 0, sizeof *address);
        memcpy(address, a->ai_addr, a->ai_addrlen);
        if (memcmp(address, &preferred, a->ai_addrlen) == 0) n->preferred = n->count;
        n->count++;
    }
    lookup_end(n->lookup);
    n->lookup = nullptr;
    return true;
}

void env_uv_names_deliver(struct env_uv *e)
{
    for (struct uv_name *n = e->names; n != nullptr; n = n->next)
        if (n->lookup != nullptr && answer_take(e, n)) env_uv_resolved(e, n->host);
}

static void wake(void *context)
{
    struct env *env = context;
    env->ops->wake(env);
}

int env_uv_resolve(struct env_uv *e, const char *host, int family, struct sockaddr_storage *out)
{
    struct uv_name *n = name_find(e, host);
    if (n == NULL) n = name_add(e, host);
    if (n->lookup == nullptr && env_now_ns(&e->env) >= n->refresh_ns)
        n->lookup = lookup_start(kv_host_name(n->host), nullptr, wake, &e->env);
    for (uint32_t i = 0; i < n->count; i++) {
        uint32_t at = (n->preferred + i) % n->count;
        if (family != AF_UNSPEC && n->addresses[at].ss_family != family) continue;
        n->preferred = at;
        *out = n->addresses[at];
        return 0;
    }
    return n->lookup != nullptr ? UV_EALREADY : UV_EAI_NONAME;
}

void env_uv_dial_missed(struct env_uv *e, const char *host)
{
    struct uv_name *n = name_find(e, host);
    if (n != NULL && n->count > 0) n->preferred = (n->preferred + 1) % n->count;
}

void env_uv_names_free(struct env_uv *e)
{
    for (struct uv_name *next; e->names != NULL; e->names = next) {
        next = e->names->next;
        lookup_end(e->names->lookup);
        free(e->names);
    }
}
