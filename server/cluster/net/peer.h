#ifndef SERVER_PEER_H
#define SERVER_PEER_H
#include "client/base/choice.h"
#include "client/base/map.h"
#include "client/wire/channel.h"
#include "raft/raft.h"
#include "server/cluster/net/flows.h"
#include "server/core/node.h"

/* Links to the other nodes of the list (nodes.h), made and dropped as it changes. Each node dials every other one and sends on the connection it
 * dialled; answers to heartbeats and to forwarded requests come back on the same one.
 * Whatever is sent in a turn leaves as one sealed frame per peer, unless the link is short of room (flows.h). A link
 * on which nothing arrives for an election timeout after a heartbeat is closed and dialled anew (R13), if need be
 * through a third node (tunnel.h). */
struct peers;
struct peer_snapshot { /* a chunk or an answer; see server/peer.proto */
    uint32_t group;
    raft_id from, to;
    uint64_t id, term, index, index_term, clock_ms, size, checksum, offset, member_at, store;
    struct kv_slice descriptor, data;
    bool answer, installed;
    enum kv_err err;
};

struct peer_merge {                           /* server/control/merge.h */
    enum peer_merge_kind {
        PEER_MERGE_ASK,    /* is that replica of yours frozen durably? */
        PEER_MERGE_FROZEN, /* it is */
        PEER_MERGE_GONE    /* mine was absorbed: the group does not exist any more */
    } kind;
    uint32_t group;
    raft_id replica;
    uint64_t merge, index;
    uint32_t range_epoch;
};

struct peer_scrub { /* see server/peer.proto */
    uint32_t group;
    raft_id from, to;
    uint64_t index, hash;
    enum peer_scrub_kind { PEER_SCRUB_ASK, PEER_SCRUB_ANSWER, PEER_SCRUB_BUSY, PEER_SCRUB_DIFFERS } kind;
};

/* Events of links that higher folders react to. node/wiring.c fills in every member. */
struct gate;
struct hello;
struct peer_beat;
struct link_events {
    void (*up)(struct worker *w, uint32_t node);      /* the handshake of the dialled connection is done */
    void (*dropped)(struct worker *w, uint32_t node); /* that connection ended: no reply will come on it */
    void (*down)(struct worker *w, uint32_t node); /* an established connection in either direction ended */
    void (*refused)(struct worker *w);             /* a node refused this one, or was refused */
    void (*busy)(struct worker *w, uint32_t node, uint64_t busy_ns); /* its keepalive says so */
    void (*reply)(struct worker *w, uint32_t node, struct kv_slice body); /* to a forwarded request */
    /* A Batch of peer.proto. `reply` gets the answer frame, if any. */
    enum kv_err (*message)(struct worker *w, uint32_t node, struct kv_slice bytes, struct kv_buf *reply);
    void (*drop_inbound)(struct gate *g); /* closes a connection that the other node dialled */
    void (*answer_inbound)(struct gate *g, struct kv_slice frame);                     /* sends on such a connection */
    enum kv_err (*admit)(const struct worker *w, const struct hello *peer, char *why); /* as node_match() */
    void (*fill_beat)(struct worker *w, uint32_t to, struct peer_beat *beat);          /* before it is sent */
    void (*rolled_back)(struct worker *w); /* this directory is an older copy (history.h) */
    /* A node that is refused dials again as HELLO_HANDOVER, in case it was removed (ap/handover.c). */
    void (*handover)(struct worker *w, uint32_t node, struct kv_slice reply); /* empty: the handshake is done */
};

enum kv_err peers_create(struct worker *w, struct peers **out);
void peers_start(struct peers *p);
void peers_stop(struct peers *p);
void peers_destroy(struct peers *p);
void peers_tick(struct peers *p, uint64_t now_ns);
void peers_flush(struct peers *p); /* end of turn */
void peers_beat_soon(struct peers *p); /* with the next tick: the heartbeat has news */
/* So much of a node's silence does not count against its link, up to raft.busy_max; node 0: of all nodes. */
void peers_excuse(struct peers *p, uint32_t node, uint64_t silence_ns, uint64_t now_ns);

void peer_send_raft(struct peers *p, uint32_t node, uint32_t group, const struct raft_msg *m,
                    const struct log_entry *entries, uint32_t entry_count);
/* "I hold no such replica", and, `unborn`, "never held one of that group"; or, `owed` not 0, "I wait for a snapshot of
 * at least that index"; or, `gone`, "yours is no member any more". */
struct peer_lost;
void peer_send_lost(struct peers *p, uint32_t node, const struct peer_lost *l);
/* "That replica is yours, and was born without you." */
struct peer_birth;
void peer_send_birth(struct peers *p, uint32_t node, const struct peer_birth *offer);
/* For how long there has been no link to it; 0: there is one. */
uint64_t peer_gone_ns(const struct peers *p, uint32_t node, uint64_t now_ns);
uint64_t peer_birthmark(const struct peers *p, uint32_t node); /* store_birthmark(); 0: not known, or impaired */
void peers_send_nodes(struct peers *p);                        /* the list of nodes, to all that are connected */
/* To all that are connected: the keyspaces, as partition 0 has them. */
struct peer_directory;
void peers_send_directory(struct peers *p, uint32_t node, const struct peer_directory *d); /* node 0: to all */
/* Likewise: "I lead this partition". */
struct peer_told;
void peers_send_descriptor(struct peers *p, const struct peer_told *told);
void peers_send_restoring(struct peers *p, uint32_t keyspace); /* likewise */
struct peer_usage;
void peers_send_usage(struct peers *p, const struct peer_usage *u); /* likewise */
struct peer_scrub;
void peer_send_scrub(struct peers *p, uint32_t node, const struct peer_scrub *s);
void peer_send_snapshot(struct peers *p, uint32_t node, const struct peer_snapshot *s);
void peer_send_merge(struct peers *p, uint32_t node, const struct peer_merge *m);
void peer_send_nodes(struct peers *p, uint32_t node); /* the list of nodes */
/* Sends one message about users and rights. Returns false if it was dropped. */
bool peer_send_access(struct peers *p, uint32_t node, struct kv_slice message);
/* Sends one message of server/keys/eviction/uses.h, unless the link is busy. Returns false if it was dropped. */
bool peer_send_uses(struct peers *p, uint32_t node, struct kv_slice message);
/* One message of server/ap/message.h, in parts. False: it was dropped. */
bool peer_send_quorum(struct peers *p, uint32_t node, const struct kv_slice *parts, uint32_t count);
/* One frame on the connection of link_events.handover, if that is still open. */
void peer_send_handover(struct peers *p, uint32_t node, struct kv_slice header, struct kv_slice body);
void peer_end_handover(struct peers *p, uint32_t node, const char *why);
/* A node as clients are to dial it. Until its move is committed, that is where cluster.nodes says, as for links: so a
 * copy of a cluster sends no client to the original. Valid until the next call for that node, or the next turn. */
struct nodes_entry;
const struct nodes_entry *peers_locate(struct peers *p, const struct nodes_entry *n);
struct history *peers_history(const struct peers *p);
/* Each node has answered a dial of this process, or failed to. So those in reach have shown their marks (history.h). */
bool peers_are_tried(const struct peers *p);
/* How fast it answers reads that any replica serves; NULL: no link. */
const struct kv_choice *peer_choice(const struct peers *p, uint32_t node);
struct peer_load;
void peer_send_load(struct peers *p, uint32_t node, const struct peer_load *l);
bool peer_connected(const struct peers *p, uint32_t node); /* never to this node itself */
bool peer_is_heard(const struct peers *p, uint32_t node);  /* connected both ways */
uint32_t peer_connected_count(const struct peers *p);
/* Most of the other nodes refuse this one, or it them, since a link was up last: it was removed, or its directory is of another
 * cluster. Or one of them has told it that it is a copy (admission.h). */
bool peers_shun(const struct peers *p);
bool peers_is_copy(const struct peers *p);
bool peers_expel(const struct peers *p); /* likewise, but only refusals by nodes that this one accepts count */
uint64_t peer_backlog(const struct peers *p, uint32_t node); /* bytes not yet taken by the socket */
/* Within the last second, frames have waited for a working link between us and that node, or that node and another. */
bool peer_is_slow(const struct peers *p, uint32_t node);
bool peers_any_slow(const struct peers *p);
bool peer_is_full(const struct peers *p, uint32_t node);     /* its disk (R15) */
bool peers_any_full(const struct peers *p);                  /* that of any node, this one included */
bool peer_is_stopping(const struct peers *p, uint32_t node); /* or has stopped: until it says otherwise */
const struct peer_beat *peer_latest_beat(const struct peers *p, uint32_t node); /* NULL: it is not heard */
const struct peer_clients *peer_clients(const struct peers *p, uint32_t node); /* as it last said; NULL: no peer */
bool peer_is_compacting(const struct peers *p, uint32_t node); /* another node, which is heard */

/* What this node has learned from the connections of another one. The pointers are valid until the next turn. */
struct peer_report {
    const struct nodes_entry *node; /* This is nullptr if no link leads to that node; the rest is then empty. */
    const struct peer_beat *beat;   /* The latest heartbeat. Its sequence is 0 if there has been none. */
    uint32_t supported_level;       /* The feature level in its latest handshake, or 0 if there has been none. */
    uint64_t store;                 /* The id of its store, from the connection that it has dialled. */
    bool is_unreachable;            /* A dial has failed, and the other node has no connection to this one. */
    const char *mismatch;           /* Why one of the two has refused the other; it may be empty. */
};
struct peer_report peer_report_of(const struct peers *p, uint32_t node);
/* Returns the report on the peer at that position. Behind the last one, `node` is nullptr. */
struct peer_report peer_report_at(const struct peers *p, uint32_t position);
/* This text ends the mismatch of a dialled node that has founded a cluster (cluster/accident.h). */
#define PEER_MEMBER_EXPECTED "; a member is expected here"

/* Ends the link that this node has dialled. It is dialled again after a while. */
void peer_drop_link(struct peers *p, uint32_t node, const char *why);
/* Ends both connections, provided that the other node has dialled one. */
void peer_disconnect(struct peers *p, uint32_t node, const char *why);

/* Passes each part of a batch from that node to `reader`. KV_AUTH: no link leads to that node. */
struct peer_reader;
enum kv_err peer_read_batch(struct peers *p, uint32_t node, struct kv_slice bytes, const struct peer_reader *reader);
/* Records a heartbeat of that node, and appends the frame that answers it to `reply`. */
void peer_take_beat(struct peers *p, uint32_t node, const struct peer_beat *beat, struct kv_buf *reply);
/* Records where that node wants to be dialled, as HOST:PORT. */
void peer_take_address(struct peers *p, uint32_t node, struct kv_slice address);

/* The requests that are open on the link to one node. request/peer_forward.c maintains them. */
struct peer_forwards {
    struct kv_map open; /* id -> struct request */
    uint64_t last_id;
    struct kv_choice choice; /* of reads that other nodes could answer as well */
    struct kv_buf frame;     /* the request that is being encoded */
};
struct peer_forwards *peer_forwards(struct peers *p, uint32_t node); /* nullptr: no link leads there */
/* Returns the flows of the link to that node, or nullptr if it is down or too much waits in them. */
struct flows *peer_flows_with_room(struct peers *p, uint32_t node);
/* Returns an emptied arena for decoding one frame, which is valid until the next frame. */
struct kv_arena *peers_frame_arena(struct peers *p);

/* A timeout that suits near nodes, lengthened by as much as raft.election is above its default. */
uint64_t peers_allow_distance(const struct worker *w, uint64_t near_ns);

void peer_report_lost_messages(struct peers *p, uint32_t node, uint64_t channel_bits); /* with the next heartbeat */
/* Messages that have no answer. They are reported if the link ends before it is known to have carried them. */
void peer_doubt_messages(struct peers *p, uint32_t node, uint64_t channel_bits);
uint64_t peer_round_trip_ns(const struct peers *p, uint32_t node); /* about the shortest of late; 0: never reached */
uint32_t peer_via(const struct peers *p, uint32_t node); /* the node that carries our link to it; 0: none does */

/* The first `max` nodes that could carry that link now, as a dial would choose them (tunnel.h). Returns how many. */
uint32_t peer_relays(const struct peers *p, uint32_t node, uint32_t *out, uint32_t max);

/* How the flows at either end of a link are set up, but for a limit. */
struct flows_options peer_flows_options(const struct worker *w, struct channel *channel);
void peer_inbound_slow(struct peers *p, uint32_t node, uint64_t now_ns); /* flows_is_slow() of our replies to it */
bool peer_is_inbound(const struct peers *p, uint32_t node, const struct gate *g); /* admitted, and not replaced */
void peer_inbound_closed(struct peers *p, uint32_t node, const struct gate *g);
/* How this node begins a native connection: its identity, a fresh seed, and what it says of itself, which is
 * written into `hello` (HELLO_BYTES_MAX of room, needed until channel_init()). The caller adds the judge. */
struct channel_options node_channel(struct worker *w, enum channel_role role, uint8_t *hello);
/* KV_WRONG_CLUSTER, by name, unless the peer is of our cluster, or a client that takes any. */
enum kv_err node_match(const struct worker *w, const struct hello *peer, char why[]); /* HELLO_MISMATCH_BYTES */
/* A node has dialled us, and is admitted: the connection it dialled before is dead, whether or not we heard of that. */
void peer_inbound_opened(struct peers *p, const struct hello *hello, struct gate *g);

/* A larger batch takes no further part. Two such batches and the largest command, 15 MiB, still fit into one frame. */
enum { PEER_BATCH_BYTES = 256 << 10 };
#endif
