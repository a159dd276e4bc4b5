#ifndef SERVER_PEER_CODEC_H
#define SERVER_PEER_CODEC_H
#include "client/base/arena.h"
#include "client/base/buf.h"
#include "server/cluster/net/history.h"
#include "server/cluster/net/peer.h"

/* The messages of peer.proto and their plain structs. A batch is the concatenation of its
 * fields, so each writer appends one field and the frame needs no second pass. */
/* The address that a node announces to clients (cluster/client_address.h). Unset fields are empty or 0. */
struct peer_clients {
    char host[64];    /* by kv_host_set() */
    uint16_t resp, cluster, sentinel, replica;
};
struct peer_beat {
    uint64_t sequence, answers, wall_ms, birthmark;
    bool full, stopping;
    uint32_t level, prepared, bootstrap;
    uint64_t founded_as;
    bool compacting;
    uint64_t confirmed_ms;
    uint32_t version;
    uint64_t backup_ms;
    bool slow;
    uint64_t reaches, lost_channels;
    uint64_t floor_ms, directory;
    bool serves_redis, has_sentinel_subscribers, master_was_chosen;
    struct peer_clients clients;
    uint32_t master, walks, slot_maps;
    uint64_t master_epoch, mapped_masters;
    uint32_t partitions;
    bool has_room;
    uint8_t session[KV_CLIENT_BYTES];
    uint64_t session_floor; /* 0: no session */
    struct history_mark mark;
    uint32_t transports;
    uint64_t access_version;
};
enum { PEER_FIELD_RAFT = 1, PEER_FIELD_SNAPSHOT = 4, PEER_FIELD_QUORUM = 100 }; /* of a batch */
void peer_put_raft(struct kv_buf *b, uint32_t group, const struct raft_msg *m, const struct log_entry *entries,
                   uint32_t entry_count);
void peer_put_beat(struct kv_buf *b, const struct peer_beat *beat);
struct peer_lost {
    uint32_t group;
    raft_id replica;
    uint64_t owed;
    bool unborn, gone;
    uint64_t quarantined;
};
void peer_put_lost(struct kv_buf *b, const struct peer_lost *l);
struct peer_directory {
    uint64_t version;
    uint32_t next, count;
    const struct kv_slice *keyspaces;
};
void peer_put_directory(struct kv_buf *b, const struct peer_directory *d);
struct peer_birth { /* the offer of a replica */
    struct kv_slice descriptor;
    raft_id replica;
    bool founds;     /* it begins empty, rather than with a snapshot */
    bool is_planned; /* only if partition 0 says that the partition has not begun */
};
void peer_put_birth(struct kv_buf *b, const struct peer_birth *offer);
void peer_put_snapshot(struct kv_buf *b, const struct peer_snapshot *s);
struct peer_scrub;
void peer_put_scrub(struct kv_buf *b, const struct peer_scrub *s);
void peer_put_merge(struct kv_buf *b, const struct peer_merge *m);

struct peer_told {
    struct kv_slice descriptor;
    uint64_t term;
    bool is_leaderless; /* the sender does not lead it */
    uint32_t obstacle;  /* as in peer.proto */
};
void peer_put_descriptor(struct kv_buf *b, const struct peer_told *told);

struct peer_load { /* load.h */
    uint32_t group, range_epoch;
    uint64_t rate, bytes;
    struct kv_slice median, middle;
    bool has_bytes, is_lone;
    uint64_t keyless, would_cross;
    bool is_of_coordinated; /* the next two are all that it tells */
    uint64_t across, inside;
};
void peer_put_load(struct kv_buf *b, const struct peer_load *l);

struct peer_usage { /* as in peer.proto */
    uint32_t keyspace, group, range_epoch;
    bool can_evict;
    uint64_t bytes;
    double worth;
};
void peer_put_usage(struct kv_buf *b, const struct peer_usage *u);

void peer_put_nodes(struct kv_buf *b, struct kv_slice map);
void peer_put_restoring(struct kv_buf *b, uint32_t keyspace);
void peer_put_access(struct kv_buf *b, struct kv_slice message);
void peer_put_uses(struct kv_buf *b, struct kv_slice message);
void peer_put_quorum(struct kv_buf *b, const struct kv_slice *parts, uint32_t count);
void peer_put_address(struct kv_buf *b, struct kv_slice address);

struct peer_reader { /* what peer_batch_read() calls for each part, in this order */
    void *context;
    void (*beat)(void *context, const struct peer_beat *beat);
    void (*lost)(void *context, const struct peer_lost *l);
    void (*birth)(void *context, const struct peer_birth *offer); /* NULL: ignored */
    void (*raft)(void *context, uint32_t group, const struct raft_msg *m, const struct log_entry *entries);
    void (*ahead)(void *context, uint32_t group); /* whose message is next, to be fetched from memory; NULL: ignored */
    void (*snapshot)(void *context, const struct peer_snapshot *s);
    void (*directory)(void *context, const struct peer_directory *d);       /* NULL: ignored */
    void (*told)(void *context, const struct peer_told *told);              /* NULL: ignored */
    void (*scrub)(void *context, const struct peer_scrub *s);               /* before raft: it may concern an entry there; NULL: ignored */
    void (*nodes)(void *context, struct kv_slice map);                      /* last; NULL: ignored */
    void (*merge)(void *context, const struct peer_merge *m);               /* NULL: ignored */
    void (*address)(void *context, struct kv_slice address);                /* first; NULL: ignored */
    void (*access)(void *context, struct kv_slice message);                 /* first; NULL: ignored */
    void (*usage)(void *context, const struct peer_usage *u);               /* first; NULL: ignored */
    void (*uses)(void *context, struct kv_slice message);                   /* first; NULL: ignored */
    void (*restoring)(void *context, uint32_t keyspace);                    /* first; NULL: ignored */
    void (*quorum)(void *context, struct kv_slice message);                 /* behind told; NULL: ignored */
    void (*load)(void *context, const struct peer_load *l);                 /* behind told; NULL: ignored */
};
/* peer_raft_wire.c, of one such field: what it says, as peer_batch_read(); and its group, 0: it does not begin with that. */
enum kv_err peer_raft_read(struct kv_slice message, struct kv_arena *arena, const struct peer_reader *reader);
uint32_t peer_raft_group(struct kv_slice message);                                   /* also of a Snapshot */
bool peer_raft_head(struct kv_slice message, uint32_t *group, struct raft_msg *out); /* no runs. False: malformed */
/* Everything given out points into `bytes` or the arena, for the call only. KV_MALFORMED. */
enum kv_err peer_batch_read(struct kv_slice bytes, struct kv_arena *arena, const struct peer_reader *reader);
#endif
