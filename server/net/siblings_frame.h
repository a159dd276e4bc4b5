#ifndef SERVER_NET_SIBLINGS_FRAME_H
#define SERVER_NET_SIBLINGS_FRAME_H
#include "server/net/siblings.h"

/* A message is what was said in a turn, one frame behind the other:
 *
 *    0  u32  size of the body
 *    4  u8   kind
 *    5  u8   flags
 *    6  u16  zero
 *    8  u32  a node: see siblings_batch()
 *   12  ..   the body
 *
 * Both ends are one program in one process, so integers and structs are as they lie in memory. Out of memory the process
 * ends: what one worker believes to have said, another has to hear. */
enum frame_kind { FRAME_REQUEST = 1,
                  FRAME_REPLY,
                  FRAME_PARTS,  /* fields of a peer.proto Batch */
                  FRAME_SEAT,   /* up: struct seat, then its descriptor */
                  FRAME_STATE,  /* up: struct sibling_state; down: struct node_state */
                  FRAME_LINK,   /* down: the link to the node came up (flag), or ended */
                  FRAME_BUSY,   /* down: the node was busy for so many nanoseconds */
                  FRAME_LEVELS, /* down: log levels, as text */
                  FRAME_CHECKPOINT,
                  FRAME_END };
enum { REPLIES_BYTES_MAX = 8 << 20,
       WAIT_MS_MAX = 1000 };
enum {
    FLAG_ROAMS = 1, /* of a request: its client knows other nodes */
    FLAG_FOLLOWS_FAILURE = 2,
    FLAG_UP = 1
};
struct frame_head {
    uint32_t size;
    uint8_t kind, flags;
    uint16_t zero;
    uint32_t node;
};
static_assert(sizeof(struct frame_head) == 12, "as above");

struct node_state { /* of the node, as worker 0 knows it */
    struct clock clock;
    uint64_t birthmark;
    bool stopping, poisoned, full;
    bool bootstraps;
    uint32_t feature_level, feature_floor;
    uint32_t senders; /* workers that send snapshots */
    uint32_t count;
    struct peer_facts nodes[KV_NODES_MAX];
};

struct way { /* to one other worker, and back */
    struct siblings *s;
    uint32_t index;
    struct mailbox *in, *out;
    struct kv_buf said;  /* this turn; what found no room stays */
    struct kv_buf heard; /* a message that came, taken up to heard_at: the rest waits for room to answer it */
    size_t heard_at;
    uint64_t waits_ns;      /* since when; 0: it does not */
    size_t open_at;         /* where the head of the last frame stands, if it may go on; SIZE_MAX: none */
    struct kv_map forwards; /* id -> struct request */
    uint64_t forward_next;
    struct kv_map lines;
    struct sibling_state state; /* worker 0: of the other one */
};

struct siblings {
    struct worker *w;
    struct kv_arena arena; /* of the request or reply at hand */
    struct sibling_state told_up;
    struct node_state told_down, node; /* node: what a sibling was told */
    struct way ways[WORKERS_MAX];
};

bool siblings_has_way(const struct worker *w, uint32_t index);
void way_frame_end(struct way *y);
struct kv_buf *way_frame_begin(struct way *y, enum frame_kind kind, uint8_t flags, uint32_t node);
void way_frame_say(struct way *y, enum frame_kind kind, uint8_t flags, uint32_t node, const void *body, size_t size);
bool way_has_room(const struct way *y);
void siblings_say_down(struct worker *w);
#endif
