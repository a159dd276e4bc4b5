#include "server/request/copy_db.h"

#include <strings.h>

#include "client/base/key.h"
#include "client/base/text.h"

const char *copy_db_resolve(uint32_t database, struct kv_slice *args, uint32_t count)
{
    if (database == 0) return NULL; /* both forms agree */
    for (uint32_t i = 2; i + 1 < count; i++) {
        int64_t db;
        if (args[i].size != 2 || strncasecmp((const char *)args[i].data, "DB", 2) != 0) continue;
        if (!kv_parse_i64(args[++i], &db)) return NULL; /* the syntax check reports it */
        if (db != (int64_t)database) return "ERR COPY to another keyspace is not supported (applied: no)";
        args[i] = kv_str("0");
    }
    return NULL;
}
