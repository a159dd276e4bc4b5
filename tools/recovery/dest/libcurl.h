#ifndef KVCTL_DEST_LIBCURL_H
#define KVCTL_DEST_LIBCURL_H
#include <curl/curl.h>

/* libcurl is loaded on demand. It brings about thirty libraries, which would add milliseconds to every run of kvctl. */
#define LIBCURL_FUNCTIONS(X)                                                                                           \
    X(easy_init)                                                                                                       \
    X(easy_cleanup)                                                                                                    \
    X(easy_reset)                                                                                                      \
    X(easy_setopt)                                                                                                     \
    X(easy_perform)                                                                                                    \
    X(easy_getinfo)                                                                                                    \
    X(easy_strerror)                                                                                                   \
    X(easy_escape)                                                                                                     \
    X(free)                                                                                                            \
    X(slist_append)                                                                                                    \
    X(slist_free_all)

extern struct libcurl {
#define X(name) typeof(curl_##name) *(name);
    LIBCURL_FUNCTIONS(X)
#undef X
} libcurl;

const char *libcurl_load(void); /* fills `libcurl` once, on any thread; NULL, or why it cannot */
#endif
