#include "tools/recovery/dest/libcurl.h"

#include <dlfcn.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

struct libcurl libcurl;
static char failure[256];

static bool function_find(void *library, const char *name, void *out)
{
    void *address = dlsym(library, name);
    memcpy(out, (const void *)&address, sizeof address);
    return address != NULL;
}

static void load(void)
{
    typeof(curl_global_init) *global_init = NULL;
    void *library = dlopen("libcurl.so.4", RTLD_LAZY);
    bool ok = library != NULL && function_find(library, "curl_global_init", (void *)&global_init);
#define X(name) ok = ok && function_find(library, "curl_" #name, (void *)&libcurl.name);
    LIBCURL_FUNCTIONS(X)
#undef X
    if (!ok) (void)snprintf(failure, sizeof failure, "%s", dlerror());
    else if (global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK) (void)snprintf(failure, sizeof failure, "it does not start");
}

const char *libcurl_load(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    (void)pthread_once(&once, load);
    return failure[0] == '\0' ? NULL : failure;
}
