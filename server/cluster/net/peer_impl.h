#ifndef SERVER_PEER_IMPL_H
#define SERVER_PEER_IMPL_H
#include "client/base/map.h"
#include "client/wire/hello.h"
#include "server/cluster/net/admission.h"
#include "server/cluster/net/link_delay.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/cluster/net/tunnel.h"
#include "server/core/members.h"

/* What the files of the links share. Reading order: peer.c (which links there are, and what is known of the nodes behind
 * them), peer_link.c (one connection), peer_send.c (parts of peer.proto), peer_report.c (what the other node says). */
enum {
    PEER_BACKLOG_MAX = 64 << 20, /* bytes that wait for a socket */
    PEER_BEATS = 64
}; /* sent and not answered yet, at most */

struct peer {
    struct peers *p;
    struct nodes_entry node; /* as of the list that peers_sync() saw last */
    struct nodes_entry located; /* peers_locate() */
    enum {
        LINK_DOWN,
        LINK_DIALLING,
        LINK_TUNNEL, /* the node `via` is being asked for one */
        LINK_HANDSHAKE,
        LINK_ADMISSION, /* the other end is yet to admit this process */
        LINK_HANDOVER,  /* no link: the other end refuses this node, but may take its AP writes */
        LINK_CUT,       /* by an injected partition: connected, but only for fault.c; down for all others */
        LINK_UP
    } state;
    struct env_conn *socket; /* its memory lives until on_close, beyond a closed link */
    void *channel_memory;
    struct channel *channel;
    struct flows flows;  /* of that channel, while the link is up */
    struct kv_buf batch; /* parts of this turn's frame */
    bool has_directory;  /* among them is one: of two, a reader would make one of all their keyspaces */
    struct kv_buf out;   /* sealed, for the socket */
    uint64_t streamed_ns; /* when bytes last came, or a part of a backlog had gone */
    uint64_t round_trip_ns;
    uint64_t queued_ns;     /* when our frames to it were last seen waiting, on either connection; 0: never */
    uint64_t slow_ns;       /* likewise, or it said that of its own links */
    bool is_slow;           /* as of the last tick */
    uint64_t lost_channels; /* for the next heartbeat */
    uint64_t doubted_channels; /* of messages, or reports of lost ones, that may still be on their way */
    uint64_t doubted_beat;     /* the heartbeat that follows them all; 0: none yet */
    struct tunnel tunnel;
    struct link_admission admission;
    bool hands_over;     /* this dial, or the next, is for LINK_HANDOVER */
    bool is_tried;       /* peers_are_tried() */
    struct link_delay delay;
    struct peer_forwards forwards;
    uint64_t beat_sent, beat_answered, beat_ns, beat_sent_ns[PEER_BEATS];
    uint64_t excused_ns;         /* a heartbeat sent before this is waited for from here on */
    uint32_t link;               /* peers.links when the link last came up */
    uint32_t keepalive_link;     /* the one that the keepalive was last told of; 0: none */
    struct env_addr told;        /* its address, as it said on `inbound`; port 0: none */
    uint32_t dials;              /* since the link was up */
    uint64_t dial_ns;            /* not before this */
    struct clock_reading clock;  /* as of clock_ns; 0: never */
    uint64_t clock_ns;
    struct gate *inbound;        /* the connection it dialled, on which it sends; NULL: none */
    char mismatch[HELLO_MISMATCH_BYTES];
    bool is_full, is_stopping;
    uint32_t supported_level;        /* from its latest handshake; 0: none yet */
    uint64_t store;                  /* from the handshake of its latest inbound connection; 0: none yet */
    struct peer_clients clients;     /* of the latest beat on any connection */
    struct peer_beat beat;           /* the latest on that connection; sequence 0: none */
    uint64_t seen_ns;                /* when its link was last up; 0: never */
    uint64_t birthmark;              /* of its directory, as its heartbeats say */
    uint64_t starting_until_ns;      /* It has just joined, and failed dials are not logged until then. */
    bool reported, refusal_reported; /* since the link was up: said once is enough */
    bool stranger;                   /* refused, by us or by it: no hurry to ask again */
    bool shuns;                      /* it refused us, or we it, and the link was not up since */
    bool expels;                     /* likewise, but it refused us after it had proved who it is */
    bool has_requests;               /* frames pending in the channel */
};

struct link { /* one dialled connection */
    struct env_conn socket;
    struct peer *peer; /* NULL: the link was given up */
    struct env_write write;
    struct kv_slice part;
    struct kv_buf sending;
    bool writing;
};

struct peers {
    struct worker *w;
    struct kv_arena arena;
    uint32_t count;
    uint64_t serial; /* of the list of nodes they are made after */
    uint32_t links;           /* how many have come up */
    uint32_t keepalive_count; /* of peers that the keepalive was last told of */
    uint64_t process;         /* the id of this one (admission.h) */
    struct history *history;
    struct nodes_entry located; /* this node (peers_locate()) */
    bool stopping, is_copy;
    struct faults *faults; /* fault.c; NULL until one is set */
    struct peer *list[KV_NODES_MAX];
};

/* peer.c */
struct peer *peer_find(const struct peers *p, uint32_t node);   /* NULL: no link leads there, it may be this node */
bool peer_add(struct peers *p, const struct nodes_entry *node); /* false: out of memory, or of places */
struct peer *peer_of_member(struct peers *p, uint32_t node);    /* also of one that has just been listed; NULL: none */
void peer_drop_inbound(struct peer *peer);                      /* and the connection that waits for admission */

/* peer_link.c */
const struct config_node *link_listing(const struct peer *peer); /* its entry of cluster.nodes; NULL: none */
void link_dial(struct peer *peer);
struct env_addr link_address(const struct peer *peer); /* of the latest dial, unless that went through a tunnel */
uint64_t link_dial_patience_ns(const struct peer *peer);
void link_moved(struct peer *peer, struct kv_slice address); /* it says where to dial it: HOST:PORT */
void link_receive(struct peer *peer, struct kv_slice bytes);
void link_drop(struct peer *peer, const char *why); /* closed, and dialled anew after a while */
void link_tick(struct peer *peer, uint64_t now_ns); /* dials, beats, gives up on what stays silent */
void link_write(struct peer *peer);                 /* what is sealed, if the socket takes it */
void link_excuse(struct peer *peer, uint64_t silence_ns, uint64_t now_ns);
void links_tell_keepalive(struct peers *p);         /* which are up, if that has changed */
void link_free(struct peer *peer);                  /* the loop runs no more, and will not close it */

/* How this node begins a connection in another role than HELLO_NODE, as node_channel(). */
struct channel_options link_channel(struct worker *w, enum hello_role role, uint8_t *hello);

/* peer_seal.c */
void link_seal(struct peer *peer); /* the batch becomes frames; may drop the link */

/* peer_send.c */
struct peer *peer_ready(struct peers *p, uint32_t node); /* parts may be appended to its batch; NULL: they would be lost */
struct peer *peer_ready_for_data(struct peers *p, uint32_t node); /* also NULL if too much waits in its flows */
#endif
