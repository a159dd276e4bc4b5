/* Logins. The verifier's cache answers at once, so it would let a guesser test passwords at full speed. Therefore:
 * (1) The logins of one address are decided one at a time, in order, and none during the address's penalty.
 * (2) Every login that misses the cache and is not found right earns a penalty, even if it could not be checked or
 *     its client has left. Equal logins that wait together earn one.
 * (3) Only time forgives failures. A success does not: it may be another client's, or of the guesser's own account.
 * (4) A connection may repeat its last successful login at any time, as HTTP does with each request. Any other login
 *     on that connection ends this.
 * (5) An unknown user costs a check like any other, against the line of somebody else.
 * (6) A login that was lately found wrong for its address is no guess, since its answer is known: it comes from a
 *     client that retries an old password. It is refused after a pause of its own, and earns no penalty. */
#include "server/gateway/auth.h"

#include <assert.h>
#include <sodium.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/map.h"
#include "server/core/users.h"
#include "server/gateway/host.h"
#include "server/gateway/verifier.h"

enum {
    PENALTY_MS_FIRST = 100, /* doubles with each failure */
    PENALTY_MS_MAX = 10000,
    FAILURES_MAX = 8,      /* reaches PENALTY_MS_MAX */
    FAILURES_HELD_MAX = 4, /* up to here a login waits for the penalty to end; beyond, it is refused */
    FORGIVE_MS = 10000,    /* for each failure, from the end of the penalty */
    IDLE_ADDRESSES_MAX = 16384,
    WRONG_MAX = 8,        /* logins that an address is remembered to have got wrong */
    REPEAT_PAUSE_MS = 500 /* before one of them is refused again */
};

struct login {
    struct kv_list link;
    struct gate *g; /* there as long as it is pending, though its client may have left */
    gate_authenticated *done;
    uint64_t due_ns;                /* in auth.repeats */
    struct kv_slice user, password; /* in `bytes` */
    uint8_t bytes[];
};

/* Exists while it has logins, which limit.connections bounds, or failures. */
struct address {
    struct auth *auth;
    uint64_t key;
    struct kv_list logins;
    struct kv_list idle; /* in auth.idle while it has no logins */
    struct env_timer timer;
    struct verifier_wait wait;
    struct verifier_digest checked; /* what `wait` is for */
    bool is_busy;                   /* it waits for `timer` or `wait`, or advance() is running */
    uint32_t failures;
    uint64_t until_ns;   /* the end of the penalty */
    enum kv_err refusal; /* what logins get meanwhile */
    struct verifier_digest wrong[WRONG_MAX]; /* newest first */
};

struct auth {
    struct worker *w;
    struct verifier *verifier;
    uint64_t seed; /* secret, so that no client can choose an address that shares a key with another */
    struct kv_map addresses;
    struct kv_list idle; /* the longest unused first */
    uint32_t idle_count;
    struct kv_list repeats; /* logins of (6), the first due first */
    struct env_timer repeat_timer;
};

/* A login, against the users as they are now. */
struct attempt {
    struct verifier_claim claim; /* without a line if no user has a password */
    struct verifier_digest digest;
    struct gate_user who; /* unless it is a decoy */
};

static struct attempt attempt_make(const struct auth *a, struct kv_slice user, struct kv_slice password)
{
    struct access_login login;
    struct attempt t = {.claim = {.user = user, .password = password, .is_decoy = !access_login(a->w, user, &login)}};
    if (!t.claim.is_decoy) t.who = (struct gate_user){.name = login.name, .keyspace = login.bound, .mark = login.mark};
    t.claim.line = t.claim.is_decoy ? access_any_password(a->w) : login.line;
    if (t.claim.line != NULL) t.digest = verifier_digest(a->verifier, &t.claim);
    return t;
}

static void attempt_answer(const struct attempt *t, struct gate *g, gate_authenticated *done, enum kv_err err)
{
    static_assert(sizeof g->last_login == sizeof t->digest, "a connection keeps a whole digest");
    assert(err != KV_OK || !t->claim.is_decoy);
    if (err == KV_OK) memcpy(g->last_login, &t->digest, sizeof g->last_login);
    done(g, err, err == KV_OK ? &t->who : NULL);
}

/* The name of an unknown user is left out: it may be a password that was typed in the wrong place. */
static void attempt_log(const struct auth *a, const struct attempt *t, const struct gate *g, enum kv_err err,
                        uint64_t wait_ms)
{
    const char *why = t->claim.is_decoy ? "unknown user" : "wrong password";
    if (err == KV_BUSY) why = "not checked: too many logins wait";
    if (err == KV_NO_MEMORY) why = "not checked: out of memory";
    JOURNAL(a->w->journal, client, WARN, "login-failed", "peer=%s:%u protocol=%s user=%s why=\"%s\" wait_ms=%llu",
            g->peer.host, g->peer.port, g->ops->name, t->claim.is_decoy ? "-" : t->who.name, why,
            (unsigned long long)wait_ms);
}

/* NULL: out of memory. */
static struct login *login_make(struct gate *g, struct kv_slice user, struct kv_slice password,
                                gate_authenticated *done)
{
    struct login *l = malloc(sizeof *l + user.size + password.size);
    if (l == NULL) return NULL;
    *l = (struct login){
        .g = g, .done = done, .user = {l->bytes, user.size}, .password = {l->bytes + user.size, password.size}};
    if (user.size > 0) memcpy(l->bytes, user.data, user.size);
    if (password.size > 0) memcpy(l->bytes + user.size, password.data, password.size);
    return l;
}

static void login_free(struct login *l)
{
    sodium_memzero(l->bytes, l->user.size + l->password.size);
    free(l);
}

static void login_answer(struct login *l, const struct attempt *t, enum kv_err err)
{
    kv_list_remove(&l->link);
    if (host_answered(l->g)) attempt_answer(t, l->g, l->done, err);
    login_free(l);
}

/* ---- logins that are known to be wrong ---- */

static void repeats_due(struct env_timer *timer)
{
    struct auth *a = container_of(timer, struct auth, repeat_timer);
    struct env *env = a->w->env;
    while (!kv_list_is_empty(&a->repeats)) {
        struct login *l = container_of(a->repeats.next, struct login, link);
        uint64_t now_ns = env_now_ns(env);
        if (now_ns < l->due_ns) {
            if (timer->heap_index == 0) env->ops->timer_start(env, timer, l->due_ns - now_ns);
            return;
        }
        login_answer(l, &(struct attempt){0}, KV_AUTH);
    }
}

/* False: out of memory. */
static bool repeat_hold(struct auth *a, const struct attempt *t, struct gate *g, gate_authenticated *done)
{
    struct env *env = a->w->env;
    struct login *l = login_make(g, kv_str(""), kv_str(""), done);
    if (l == NULL) return false;
    attempt_log(a, t, g, KV_AUTH, 0);
    l->due_ns = env_now_ns(env) + KV_MS(REPEAT_PAUSE_MS);
    if (kv_list_is_empty(&a->repeats)) env->ops->timer_start(env, &a->repeat_timer, KV_MS(REPEAT_PAUSE_MS));
    kv_list_append(&a->repeats, &l->link);
    g->pending++;
    return true;
}

/* ---- addresses ---- */

static uint64_t address_key(const struct auth *a, const struct gate *g)
{
    return kv_hash64(kv_str(g->peer.host), a->seed);
}

static uint32_t address_failures(const struct address *p, uint64_t now_ns)
{
    uint64_t forgiven = now_ns > p->until_ns ? (now_ns - p->until_ns) / KV_MS(FORGIVE_MS) : 0;
    return forgiven < p->failures ? p->failures - (uint32_t)forgiven : 0;
}

static bool address_got_wrong(const struct address *p, const struct verifier_digest *digest)
{
    bool found = false;
    for (uint32_t i = 0; i < WRONG_MAX; i++) found |= verifier_same(&p->wrong[i], digest);
    return found;
}

static void address_free(struct address *p)
{
    assert(kv_list_is_empty(&p->logins) && !p->is_busy);
    (void)kv_map_remove(&p->auth->addresses, p->key);
    free(p);
}

static void address_rest(struct address *p)
{
    struct auth *a = p->auth;
    p->is_busy = false;
    if (address_failures(p, env_now_ns(a->w->env)) == 0) {
        address_free(p);
        return;
    }
    kv_list_append(&a->idle, &p->idle);
    if (a->idle_count < IDLE_ADDRESSES_MAX) a->idle_count++;
    else address_free(container_of(kv_list_pop(&a->idle), struct address, idle));
}

/* Begins a penalty, and answers the logins that equal the one that failed. */
static void address_fail(struct address *p, const struct attempt *failed, const struct gate *g, enum kv_err err)
{
    struct auth *a = p->auth;
    uint64_t now_ns = env_now_ns(a->w->env);
    p->failures = address_failures(p, now_ns);
    if (p->failures < FAILURES_MAX) p->failures++;
    uint64_t wait_ms = (uint64_t)PENALTY_MS_FIRST << (p->failures - 1);
    if (wait_ms > PENALTY_MS_MAX) wait_ms = PENALTY_MS_MAX;
    p->until_ns = now_ns + KV_MS(wait_ms);
    p->refusal = err == KV_AUTH ? KV_THROTTLED : err;
    if (err == KV_AUTH) {
        memmove(p->wrong + 1, p->wrong, (WRONG_MAX - 1) * sizeof *p->wrong);
        p->wrong[0] = failed->digest;
    }
    attempt_log(a, failed, g, err, wait_ms);
    if (err == KV_AUTH && p->failures > FAILURES_HELD_MAX)
        JOURNAL(a->w->journal, client, WARN, "login-throttled", "address=%s wait_ms=%llu", g->peer.host,
                (unsigned long long)wait_ms);
    kv_list_each(at, &p->logins)
    {
        struct login *l = container_of(at, struct login, link);
        struct attempt t = attempt_make(a, l->user, l->password);
        if (verifier_same(&t.digest, &failed->digest)) login_answer(l, &t, err);
    }
}

/* Decides logins until one has to wait. May free the address. */
static void advance(struct address *p)
{
    struct auth *a = p->auth;
    struct env *env = a->w->env;
    p->is_busy = true;
    while (!kv_list_is_empty(&p->logins)) {
        struct login *l = container_of(p->logins.next, struct login, link);
        uint64_t now_ns = env_now_ns(env);
        if (now_ns < p->until_ns && p->failures <= FAILURES_HELD_MAX) {
            env->ops->timer_start(env, &p->timer, p->until_ns - now_ns);
            return;
        }
        struct attempt t = attempt_make(a, l->user, l->password);
        if (now_ns < p->until_ns) {
            login_answer(l, &t, p->refusal);
        } else if (t.claim.line == NULL) {
            login_answer(l, &t, KV_AUTH);
        } else if (verifier_knows(a->verifier, &t.digest)) {
            login_answer(l, &t, KV_OK);
        } else {
            p->checked = t.digest;
            enum kv_err err = verifier_start(a->verifier, &t.claim, address_failures(p, now_ns) > 0, &p->wait);
            if (err == KV_OK) return;
            address_fail(p, &t, l->g, err);
        }
    }
    address_rest(p);
}

static void penalty_ended(struct env_timer *timer)
{
    advance(container_of(timer, struct address, timer));
}

static void check_ended(struct verifier_wait *wait, enum kv_err err)
{
    struct address *p = container_of(wait, struct address, wait);
    assert(p->is_busy && !kv_list_is_empty(&p->logins));
    struct login *l = container_of(p->logins.next, struct login, link);
    struct attempt t = attempt_make(p->auth, l->user, l->password);
    bool is_current = verifier_same(&t.digest, &p->checked); /* else the user has changed, and it is checked again */
    if (is_current && err == KV_OK) login_answer(l, &t, KV_OK);
    else if (is_current) address_fail(p, &t, l->g, err);
    advance(p);
}

static struct address *address_make(struct auth *a, uint64_t key)
{
    struct address *p = malloc(sizeof *p);
    if (p == NULL) return NULL;
    *p = (struct address){.auth = a, .key = key, .timer = {.fire = penalty_ended}, .wait = {.done = check_ended}};
    kv_list_init(&p->logins);
    if (kv_map_put(&a->addresses, key, p)) return p;
    free(p);
    return NULL;
}

/* `p` is NULL if the address is new. False: out of memory. */
static bool enqueue(struct auth *a, struct address *p, struct gate *g, const struct verifier_claim *claim,
                    gate_authenticated *done)
{
    struct login *l = login_make(g, claim->user, claim->password, done);
    if (l == NULL) return false;
    if (p == NULL) p = address_make(a, address_key(a, g));
    if (p == NULL) {
        login_free(l);
        return false;
    }
    a->idle_count -= kv_list_is_linked(&p->idle);
    kv_list_remove(&p->idle);
    kv_list_append(&p->logins, &l->link);
    g->pending++; /* keeps the connection's memory */
    if (!p->is_busy) advance(p);
    return true;
}

/* ---- the interface ---- */

void auth_start(struct gate *g, struct kv_slice user, struct kv_slice password, gate_authenticated *done)
{
    struct auth *a = host_worker(g)->auth;
    if (user.size > KV_NAME_BYTES_MAX) user.size = KV_NAME_BYTES_MAX + 1; /* still nobody's name */
    struct attempt t = attempt_make(a, user, password);
    if (t.claim.line == NULL || password.size > VERIFIER_PASSWORD_BYTES_MAX) { /* no guess: it cannot be right */
        attempt_log(a, &t, g, KV_AUTH, 0);
        done(g, KV_AUTH, NULL);
        return;
    }
    if (sodium_memcmp(g->last_login, &t.digest, sizeof g->last_login) == 0) {
        attempt_answer(&t, g, done, KV_OK);
        return;
    }
    memset(g->last_login, 0, sizeof g->last_login);
    struct address *p = kv_map_get(&a->addresses, address_key(a, g));
    if (p != NULL && address_got_wrong(p, &t.digest)) {
        if (!repeat_hold(a, &t, g, done)) done(g, KV_NO_MEMORY, NULL);
        return;
    }
    bool may_try = p == NULL || (!p->is_busy && env_now_ns(a->w->env) >= p->until_ns);
    if (may_try && verifier_knows(a->verifier, &t.digest)) attempt_answer(&t, g, done, KV_OK);
    else if (!enqueue(a, p, g, &t.claim, done)) done(g, KV_NO_MEMORY, NULL);
}

uint32_t auth_retry_after_ms(struct gate *g)
{
    const struct auth *a = host_worker(g)->auth;
    const struct address *p = kv_map_get(&a->addresses, address_key(a, g));
    uint64_t now_ns = env_now_ns(a->w->env);
    return p == NULL || now_ns >= p->until_ns ? 0 : (uint32_t)((p->until_ns - now_ns - 1) / KV_MS(1) + 1);
}

struct auth *auth_create(struct worker *w)
{
    struct auth *a = malloc(sizeof *a);
    if (a == NULL) return NULL;
    *a = (struct auth){.w = w, .verifier = verifier_create(w->env), .repeat_timer = {.fire = repeats_due}};
    if (a->verifier == NULL) {
        free(a);
        return NULL;
    }
    kv_map_init(&a->addresses);
    kv_list_init(&a->idle);
    kv_list_init(&a->repeats);
    struct verifier_digest secret = verifier_digest(a->verifier, &(struct verifier_claim){.line = ""});
    memcpy(&a->seed, secret.bytes, sizeof a->seed);
    return a;
}

void auth_destroy(struct auth *a)
{
    if (a == NULL) return;
    uint32_t cursor = 0;
    uint64_t key;
    void *value;
    while (kv_map_next(&a->addresses, &cursor, &key, &value)) {
        struct address *p = value;
        if (p->timer.heap_index != 0) a->w->env->ops->timer_stop(a->w->env, &p->timer);
        kv_list_each(at, &p->logins) login_free(container_of(at, struct login, link));
        free(p);
    }
    if (a->repeat_timer.heap_index != 0) a->w->env->ops->timer_stop(a->w->env, &a->repeat_timer);
    kv_list_each(at, &a->repeats) login_free(container_of(at, struct login, link));
    kv_map_free(&a->addresses);
    verifier_destroy(a->verifier);
    free(a);
}
