#ifndef SERVER_COMMANDS_EXEC_GEO_H
#define SERVER_COMMANDS_EXEC_GEO_H
#include "server/commands/collection/collection.h"
#include "server/commands/types/geo.h"

/* What exec_geo.c and exec_geo_search.c share. A parser that returns false has refused the command. */
bool geo_parse_point(struct exec *x, const struct kv_slice a[2], struct geo_point *out);
bool geo_parse_unit(struct exec *x, struct kv_slice text, double *unit_m);
bool geo_member_point(struct collection *c, struct kv_slice name, struct geo_point *out); /* false: no member */
void geo_reply_point(struct exec *x, struct geo_point p);
void geo_reply_distance(struct exec *x, double distance);

static inline const struct geo_math *geo_math_of(const struct exec *x)
{
    return exec_is_unlogged(x) ? &geo_local_math : &geo_portable_math;
}
#endif
