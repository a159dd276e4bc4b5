#ifndef SERVER_NET_TUNNEL_H
#define SERVER_NET_TUNNEL_H
#include "server/core/node.h"

/* A link that cannot be dialled goes through a third node that reaches both ends. Any two majorities share a node, so a
 * node that reaches a majority reaches every leader this way. Nothing above the links knows of it.
 *
 * The dialler makes a handshake with the third node as HELLO_TUNNEL, and sends a KV_FRAME_TUNNEL with the id of the
 * target (u32, little-endian). The answer is an empty frame of that kind. From then on the third node copies bytes
 * between this connection and one to the target (native/splice.h). The ends make their usual handshake inside,
 * so the third node can neither read nor forge what it carries. A tunnel never runs through another. */
struct tunnel {                 /* of a link, at its dialling end */
    uint32_t via;               /* the third node of the latest dial; 0: it was direct */
    uint32_t failures;          /* direct dials in a row that began while another node offered a tunnel */
    uint32_t choices;           /* so that the offers are taken in turn */
    bool is_asked;              /* LINK_TUNNEL: the handshake is done, and the frame is sent */
    bool is_needless;           /* the probe got through */
    struct tunnel_probe *probe; /* tries the direct way while the link is up; NULL: not now */
    uint64_t probe_ns;          /* when the next one begins, and this one is given up */
};
enum { TUNNEL_PROBE_MS = 1000 };

struct peer;
struct peers;
uint64_t tunnel_offers(const struct peers *p); /* for Beat.reaches */
/* For a node that asks for a tunnel. False: the frame is malformed, or this node has no direct link to its target. */
bool tunnel_target(const struct peers *p, struct kv_slice frame, struct env_addr *out);

void tunnel_choose(struct peer *peer,
                   struct env_addr *to); /* for each dial: sets `via`, and if it is one, its address */
void tunnel_begin(struct peer *peer);    /* once connected to `via` */
bool tunnel_receive(struct peer *peer, struct kv_slice bytes); /* true: the tunnel is open. May drop the link */
void tunnel_tick(struct peer *peer, uint64_t now_ns); /* while the link is up; drops it once the direct way works */
void tunnel_free(struct peer *peer);                  /* when the link ends */
#endif
