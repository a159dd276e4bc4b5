#include "server/request/request_impl.h"

#include <stdlib.h>

/* A ring buffer lists the open requests in the order of their arrival. A request that ends leaves its place empty. A
 * linked list would make it touch its neighbours, which have long left the processor's cache. */
enum { ROOM_MIN = 256 };

static uint32_t mask_of(const struct open_requests *o)
{
    return o->room - 1;
}

static bool grow(struct open_requests *o)
{
    uint32_t room = o->room == 0 ? ROOM_MIN : o->room * 2;
    struct request **at = o->room > UINT32_MAX / 2 ? NULL : calloc(room, sizeof *at);
    if (at == NULL) return false;
    for (uint64_t p = o->head; p != o->tail; p++) at[p & (room - 1)] = o->at[p & mask_of(o)];
    free(o->at);
    o->at = at;
    o->room = room;
    return true;
}

static void compact(struct open_requests *o)
{
    uint64_t to = o->head;
    for (uint64_t p = o->head; p != o->tail; p++) {
        struct request *r = o->at[p & mask_of(o)];
        if (r == NULL) continue;
        r->place = to;
        o->at[to++ & mask_of(o)] = r;
    }
    o->tail = to;
}

bool request_open_add(struct worker *w, struct request *r)
{
    struct open_requests *o = &w->routing->open;
    if (o->tail - o->head == o->room) {
        /* Compacting a ring that is half empty costs one move for each request that can then be added. */
        if (o->room > 0 && o->count <= o->room / 2 && !o->is_walked) compact(o);
        else if (!grow(o)) return false;
    }
    r->place = o->tail++;
    o->at[r->place & mask_of(o)] = r;
    o->count++;
    return true;
}

void request_open_remove(struct request *r)
{
    struct open_requests *o = &r->w->routing->open;
    o->at[r->place & mask_of(o)] = NULL;
    o->count--;
    while (o->head != o->tail && o->at[o->head & mask_of(o)] == NULL) o->head++;
}

struct request *request_open_next(const struct worker *w, uint64_t *place)
{
    const struct open_requests *o = &w->routing->open;
    if (*place < o->head) *place = o->head;
    while (*place < o->tail) {
        struct request *r = o->at[(*place)++ & mask_of(o)];
        if (r != NULL) return r;
    }
    return NULL;
}
