#include "server/protocol/gateway/verifier.h"

#include <assert.h>
#include <sodium.h>
#include <stdlib.h>

#include "server/core/passwd.h"

enum { RUNNING_MAX = 2, KNOWN_SETS = 256 /* by the first byte of the digest */, KNOWN_WAYS = 4 };
enum stage { STAGE_RUNNING, STAGE_QUEUED, STAGE_SUSPECT, STAGES };

struct check {
    struct env_work work;
    struct verifier *verifier; /* NULL: destroyed while this ran */
    enum stage stage;
    struct kv_list link, waits;
    struct verifier_digest digest;
    bool is_decoy, runs_alone;
    char line[PASSWD_LINE_BYTES];
    uint8_t password[SECRET_PASSWORD_BYTES_MAX];
    size_t password_size;
    enum kv_err result;
};

struct verifier {
    struct env *env;
    struct kv_list checks[STAGES];
    uint32_t counts[STAGES];
    bool is_short_of_memory; /* one runs at a time, until none is left */
    uint8_t key[crypto_generichash_KEYBYTES];
    struct verifier_digest known[KNOWN_SETS][KNOWN_WAYS]; /* newest first */
};

struct verifier *verifier_create(struct env *env)
{
    struct verifier *v = calloc(1, sizeof *v);
    if (v == NULL) return NULL;
    v->env = env;
    for (int stage = 0; stage < STAGES; stage++) kv_list_init(&v->checks[stage]);
    for (size_t i = 0; i < sizeof v->key; i += sizeof(uint64_t)) {
        uint64_t random = env->ops->random(env);
        memcpy(v->key + i, &random, sizeof random);
    }
    return v;
}

static void check_free(struct check *c)
{
    sodium_memzero(c->password, sizeof c->password);
    free(c);
}

void verifier_destroy(struct verifier *v)
{
    if (v == NULL) return;
    for (int stage = 0; stage < STAGES; stage++) kv_list_each(at, &v->checks[stage])
        {
            struct check *c = container_of(at, struct check, link);
            if (stage == STAGE_RUNNING) c->verifier = NULL; /* a thread reads it, so check_done() frees it */
            else check_free(c);
        }
    sodium_memzero(v, sizeof *v);
    free(v);
}

/* ---- claims that were right ---- */

struct verifier_digest verifier_digest(const struct verifier *v, const struct verifier_claim *claim)
{
    const uint64_t head[] = {claim->is_decoy, strlen(claim->line), claim->user.size};
    struct verifier_digest digest;
    crypto_generichash_state state;
    crypto_generichash_init(&state, v->key, sizeof v->key, sizeof digest.bytes);
    crypto_generichash_update(&state, (const uint8_t *)head, sizeof head);
    crypto_generichash_update(&state, (const uint8_t *)claim->line, strlen(claim->line));
    crypto_generichash_update(&state, claim->user.data, claim->user.size);
    crypto_generichash_update(&state, claim->password.data, claim->password.size);
    crypto_generichash_final(&state, digest.bytes, sizeof digest.bytes);
    return digest;
}

bool verifier_same(const struct verifier_digest *a, const struct verifier_digest *b)
{
    return sodium_memcmp(a->bytes, b->bytes, sizeof a->bytes) == 0;
}

bool verifier_knows(const struct verifier *v, const struct verifier_digest *digest)
{
    bool found = false;
    for (uint32_t i = 0; i < KNOWN_WAYS; i++) found |= verifier_same(&v->known[digest->bytes[0]][i], digest);
    return found;
}

static void remember(struct verifier *v, const struct verifier_digest *digest)
{
    struct verifier_digest *set = v->known[digest->bytes[0]];
    if (verifier_knows(v, digest)) return;
    memmove(set + 1, set, (KNOWN_WAYS - 1) * sizeof *set);
    set[0] = *digest;
}

/* ---- checks ---- */

static void check_unlink(struct check *c)
{
    assert(c->verifier->counts[c->stage] > 0);
    c->verifier->counts[c->stage]--;
    kv_list_remove(&c->link);
}

static void check_link(struct check *c, enum stage stage)
{
    c->stage = stage;
    c->verifier->counts[stage]++;
    kv_list_append(&c->verifier->checks[stage], &c->link);
}

static void start_queued(struct verifier *v)
{
    while (v->counts[STAGE_RUNNING] < (v->is_short_of_memory ? 1 : RUNNING_MAX)) {
        enum stage from = v->counts[STAGE_QUEUED] > 0 ? STAGE_QUEUED : STAGE_SUSPECT;
        if (v->counts[from] == 0) break;
        struct check *c = container_of(v->checks[from].next, struct check, link);
        check_unlink(c);
        check_link(c, STAGE_RUNNING);
        c->runs_alone = v->is_short_of_memory;
        v->env->ops->work(v->env, &c->work);
    }
    if (v->counts[STAGE_RUNNING] == 0) v->is_short_of_memory = false;
}

static void check_run(struct env_work *work)
{
    struct check *c = container_of(work, struct check, work);
    c->result = passwd_check(c->line, kv_slice(c->password, c->password_size));
    if (c->is_decoy && c->result == KV_OK) c->result = KV_AUTH;
}

static void check_done(struct env_work *work)
{
    struct check *c = container_of(work, struct check, work);
    struct verifier *v = c->verifier;
    if (v == NULL) {
        check_free(c);
        return;
    }
    check_unlink(c);
    if (c->result == KV_NO_MEMORY && !c->runs_alone) { /* the other run may have had the memory */
        v->is_short_of_memory = true;
        check_link(c, STAGE_QUEUED);
    } else {
        if (c->result == KV_OK) remember(v, &c->digest);
        for (struct kv_list *at; (at = kv_list_pop(&c->waits)) != NULL;) {
            struct verifier_wait *wait = container_of(at, struct verifier_wait, link);
            wait->done(wait, c->result);
        }
        check_free(c);
    }
    start_queued(v);
}

static struct check *check_find(struct verifier *v, const struct verifier_digest *digest)
{
    for (int stage = 0; stage < STAGES; stage++) kv_list_each(at, &v->checks[stage])
        {
            struct check *c = container_of(at, struct check, link);
            if (verifier_same(&c->digest, digest)) return c;
        }
    return NULL;
}

enum kv_err verifier_start(struct verifier *v, const struct verifier_claim *claim, bool is_suspect,
                           struct verifier_wait *wait)
{
    assert(claim->password.size <= SECRET_PASSWORD_BYTES_MAX && !kv_list_is_linked(&wait->link));
    struct verifier_digest digest = verifier_digest(v, claim);
    enum stage stage = is_suspect ? STAGE_SUSPECT : STAGE_QUEUED;
    bool has_room = v->counts[stage] < VERIFIER_QUEUE_MAX;
    struct check *c = check_find(v, &digest);
    if (c == NULL) {
        if (!has_room) return KV_BUSY;
        c = malloc(sizeof *c);
        if (c == NULL) return KV_NO_MEMORY;
        *c = (struct check){.work = {.run = check_run, .done = check_done},
                            .verifier = v,
                            .digest = digest,
                            .is_decoy = claim->is_decoy,
                            .password_size = claim->password.size};
        kv_list_init(&c->waits);
        memcpy(c->line, claim->line, strnlen(claim->line, sizeof c->line - 1));
        if (claim->password.size > 0) memcpy(c->password, claim->password.data, claim->password.size);
        check_link(c, stage);
    } else if (c->stage > stage && has_room) {
        check_unlink(c);
        check_link(c, stage);
    }
    kv_list_append(&c->waits, &wait->link);
    start_queued(v);
    return KV_OK;
}
