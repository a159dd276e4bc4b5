#ifndef SERVER_ADMIN_MONITOR_SET_ASIDE_H
#define SERVER_ADMIN_MONITOR_SET_ASIDE_H
#include "server/core/node.h"

/* The directories `state.damaged*` that a start has left in the data directory, and the files of diverged replicas
 * (replica/group/diverged.h). They are looked for at the start and after each replica that is saved, and again only as
 * long as one is there. */
enum { SET_ASIDE_NAME_BYTES = 64 };
struct set_aside {
    const struct worker *w;
    char name[SET_ASIDE_NAME_BYTES]; /* of one of them, within the data directory; empty: there is none */
    char seen[SET_ASIDE_NAME_BYTES]; /* by the look under way */
    bool has_diverged, sees_diverged; /* The second is by the look under way. */
    uint32_t saved_count;             /* diverged_saved_count() when the last look began. */
    struct disk_request look;
    bool is_looking;
};

void set_aside_open(struct set_aside *s, const struct worker *w); /* blocking */
void set_aside_tick(struct set_aside *s);
bool set_aside_has_diverged(const struct set_aside *s); /* also of files that are newer than the last look */
#endif
