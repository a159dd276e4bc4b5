#ifndef SERVER_NET_ADMISSION_H
#define SERVER_NET_ADMISSION_H
#include "client/wire/hello.h"
#include "server/core/node.h"

/* A copy of a node's machine has that node's key and directory, so a handshake cannot tell the two apart. Each process
 * therefore draws an id, and the process that answers at a node's known address is that node.
 *
 * (1) A link carries nothing until the accepting end has admitted the dialling process.
 * (2) A process is admitted if it is the one that this node's own dial has reached, or if ADMISSION_FAILURES dials in a
 *     row have reached none since it asked. Only then is the address that it tells ever dialled.
 * (3) A process is a copy if another one answers a heartbeat that was sent after it asked. A restart never looks so.
 * (4) It is also one if it lacks writes that the node made at another address (history.h). Each answer shows the
 *     node's last mark, and the dialler judges itself. A mark in a dial is no evidence, since copies dial too.
 * (5) An older directory at the node's own address is the node, but gets no link from one that cannot dial it.
 * (6) A copy ends its links and makes none until it is restarted, so it cannot step in when the original stops.
 *
 * Behind the handshake the dialler sends a KV_FRAME_PROCESS, and the other end answers with one or two. Its body is a
 * u8 of enum admission_word, the sender's id as u64, little-endian, and the receiver's mark. */
enum admission_word {
    ADMISSION_ASK,
    ADMISSION_WAIT,
    ADMISSION_GRANTED,
    ADMISSION_UNREACHED, /* granted, although no dial has reached that process */
    ADMISSION_COPY
};
enum { ADMISSION_FAILURES = 4 }; /* among so many is one through a tunnel, if another node offers one */

struct gate;
struct link_admission { /* of one other node. Ids are 0 while they are not known */
    uint64_t reached;   /* the process that answered the latest dial that got an answer */
    uint64_t admitted;  /* the latest one */
    struct applicant {
        struct gate *gate; /* NULL: none waits. The rest stays, for that process dials again */
        struct hello hello;
        uint64_t process, since_ns;
        uint32_t failures;
    } applicant;
};

struct peer;
struct peers;
/* At the accepting end, for the first frame of a link. An error closes the connection. */
enum kv_err admission_apply(struct peers *p, const struct hello *hello, struct gate *g, struct kv_slice body);
void admission_decide(struct peer *peer);      /* answers the applicant, if that is possible by now */
void admission_dial_failed(struct peer *peer); /* a dial has ended without a link */

/* At the dialling end. */
void admission_ask(struct peer *peer);
/* KV_MALFORMED, or `word` is ADMISSION_WAIT, ADMISSION_GRANTED, or ADMISSION_COPY after the link was dropped. */
enum kv_err admission_hear(struct peer *peer, struct kv_slice body, enum admission_word *word);
#endif
