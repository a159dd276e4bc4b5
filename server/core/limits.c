#include "server/core/limits.h"

#include <stdio.h>

#define DEFAULT(name, standard, least, text) .name = (standard),
#define LEAST(name, standard, least, text)   .name = (least),

struct server_limits server_limits = {SERVER_LIMITS(DEFAULT)};
const struct server_limits server_limits_default = {SERVER_LIMITS(DEFAULT)};
const struct server_limits server_limits_least = {SERVER_LIMITS(LEAST)};

struct limit_text limit_text(uint32_t bytes)
{
    enum { MIB = 1 << 20 };
    struct limit_text t;
    if (bytes % MIB == 0) (void)snprintf(t.text, sizeof t.text, "%u MiB", bytes / MIB);
    else (void)snprintf(t.text, sizeof t.text, "%u bytes", bytes);
    return t;
}
