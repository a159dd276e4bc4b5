#ifndef SERVER_VERIFIER_H
#define SERVER_VERIFIER_H
#include "client/base/list.h"
#include "client/env/env.h"
#include "client/env/secret.h"

/* Checks passwords against Argon2id lines off the loop, two at a time. Equal claims share one run, and the latest
 * 1,024 that were right are remembered by a keyed hash. */
enum {
    VERIFIER_DIGEST_BYTES = 32,
    VERIFIER_QUEUE_MAX = 256 /* distinct claims that wait, in each of the two queues */
};

struct verifier_digest {
    uint8_t bytes[VERIFIER_DIGEST_BYTES];
};

struct verifier_claim {
    const char *line;
    struct kv_slice user, password;
    bool is_decoy; /* nobody has this name: the line is another user's, and the result is never KV_OK */
};

struct verifier_wait { /* embed it, zeroed */
    /* KV_OK, KV_AUTH or KV_NO_MEMORY; never inside verifier_start() */
    void (*done)(struct verifier_wait *wait, enum kv_err err);
    struct kv_list link; /* private */
};

struct verifier;
struct verifier *verifier_create(struct env *env); /* NULL: out of memory */
void verifier_destroy(struct verifier *v);         /* touches no verifier_wait; NULL is fine */

/* Differs if any part of the claim does. */
struct verifier_digest verifier_digest(const struct verifier *v, const struct verifier_claim *claim);
bool verifier_same(const struct verifier_digest *a, const struct verifier_digest *b);
bool verifier_knows(const struct verifier *v, const struct verifier_digest *digest);
/* Copies the claim. One that `is_suspect` runs only when no other waits. KV_BUSY: its queue is full; KV_NO_MEMORY. */
enum kv_err verifier_start(struct verifier *v, const struct verifier_claim *claim, bool is_suspect,
                           struct verifier_wait *wait);
#endif
