/* Logins. The verifier's cache answers at once, so it would let a guesser test passwords at full speed. Therefore:
 * (1) The logins of one address are decided one at a time, in order, and none during the address's penalty.
 * (2) Every login that misses the cache and is not found right is a failure, even if it could not be checked or its
 *     client has left. Equal logins that wait together are one. Failures beyond FAILURES_FREE earn a penalty.
 * (3) Only time forgives failures. A success does not: it may be another client's, or of the guesser's own account.
 * (4) A connection may repeat its last successful login at any time, as HTTP does with each request. Any other login
 *     on that connection ends this.
 * (5) An unknown user costs a check like any other, against the line of somebody else.
 * (6) A login that was lately found wrong for its address is no guess, since its answer is known: it comes from a
 *     client that retries an old password. It is refused after a pause of its own, and is no failure. */
#include "server/protocol/gateway/auth.h"

#include <assert.h>
#include <sodium.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/map.h"
#include "server/cluster/keyspaces.h"
#include "server/core/users.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/gateway/verifier.h"

enum {
    FAILURES_FREE = 128,    /* so many services behind one proxy may each have an old password */
    PENALTY_MS_FIRST = 100, /* doubles with each further failure */
    PENALTY_MS_MAX = 10000,
    FAILURES_MAX = FAILURES_FREE + 8,      /* reaches PENALTY_MS_MAX */
    FAILURES_HELD_MAX = FAILURES_FREE + 4, /* up to here a login waits for the penalty to end; beyond, it is refused */
    FORGIVE_MS = 10000,                    /* for each failure, from the end of the penalty */
    IDLE_ADDRESSES_MAX = 16384,
    WRONG_SETS = 1024, /* of the cache of wrong logins */
    WRONG_WAYS = 8,
    REPEAT_PAUSE_MS = 500 /* before one of them is refused again */
};

struct login {
    struct kv_list link;
    struct gate *g; /* there as long as it is pending, though its client may have left */
    gate_authenticated *done;
    uint64_t due_ns;                /* in auth.repeats */
    uint32_t checks;                /* passwords of its user that it has been found not to be */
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
    uint64_t wrong[WRONG_SETS][WRONG_WAYS]; /* hashes of address and login, the latest used first */
};

/* A login, against the users as they are now. */
struct attempt {
    struct verifier_claim claims[ACCESS_PASSWORDS_MAX];   /* one for each password of the user */
    struct verifier_digest digests[ACCESS_PASSWORDS_MAX]; /* the first stands for the whole attempt */
    uint32_t count;                                       /* 0: no user has a password */
    bool is_decoy;
    struct access_login login;
};

static struct attempt attempt_make(const struct auth *a, struct kv_slice user, struct kv_slice password)
{
    struct attempt t = {0};
    t.is_decoy = !access_login(a->w, user, &t.login);
    if (t.is_decoy)
        t.login = (struct access_login){.passwords = {{.line = access_any_password(a->w)}}, .password_count = 1};
    for (; t.count < t.login.password_count && t.login.passwords[t.count].line != NULL; t.count++) {
        t.claims[t.count] = (struct verifier_claim){t.login.passwords[t.count].line, user, password, t.is_decoy};
        t.digests[t.count] = verifier_digest(a->verifier, &t.claims[t.count]);
    }
    return t;
}

/* The password that the cache knows it to be; t->count: none. */
static uint32_t attempt_known(const struct auth *a, const struct attempt *t)
{
    uint32_t i = 0;
    while (i < t->count && !verifier_knows(a->verifier, &t->digests[i])) i++;
    return i;
}

static void attempt_accept(const struct attempt *t, uint32_t password, struct gate *g, gate_authenticated *done)
{
    static_assert(sizeof g->last_login == sizeof *t->digests, "a connection keeps a whole digest");
    assert(!t->is_decoy && password < t->count);
    const struct access_login *l = &t->login;
    const struct worker *w = host_worker(g);
    bool lacks_keyspace = l->bound[0] != '\0' && keyspaces_named(w, kv_str(l->bound)) == NULL;
    if (lacks_keyspace && !(access_is_informed(w) && keyspaces_are_known(w))) {
        done(g, KV_LOADING, NULL);
        return;
    }
    memcpy(g->last_login, &t->digests[password], sizeof g->last_login);
    done(g, KV_OK, &(struct gate_user){l->name, l->bound, l->start, l->passwords[password].mark, l->has_own_zero});
}

static void attempt_refuse(const struct attempt *t, struct gate *g, gate_authenticated *done, enum kv_err err)
{
    assert(err != KV_OK);
    bool is_certain = t->login.is_of_own_file || access_is_informed(host_worker(g));
    done(g, err == KV_AUTH && !is_certain ? KV_LOADING : err, NULL);
}

/* The name of an unknown user is left out: it may be a password that was typed in the wrong place. */
static void attempt_log(const struct auth *a, const struct attempt *t, const struct gate *g, enum kv_err err,
                        uint64_t wait_ms)
{
    const char *why = t->is_decoy ? "unknown user" : "wrong password";
    if (err == KV_AUTH)
        (void)access_log_denial(a->w, t->is_decoy ? "-" : t->login.name, &g->peer, "toplevel", ACL_DENIED_LOGIN,
                                kv_str("AUTH"));
    if (err == KV_BUSY) why = "not checked: too many logins wait";
    if (err == KV_NO_MEMORY) why = "not checked: out of memory";
    JOURNAL(a->w->journal, client, WARN, "login-failed", "peer=%s:%u protocol=%s user=%s why=\"%s\" wait_ms=%llu",
            g->peer.host, g->peer.port, g->ops->name, t->is_decoy ? "-" : t->login.name, why,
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

static void login_accept(struct login *l, const struct attempt *t, uint32_t password)
{
    kv_list_remove(&l->link);
    if (host_answered(l->g)) attempt_accept(t, password, l->g, l->done);
    login_free(l);
}

static void login_refuse(struct login *l, const struct attempt *t, enum kv_err err)
{
    kv_list_remove(&l->link);
    if (host_answered(l->g)) attempt_refuse(t, l->g, l->done, err);
    login_free(l);
}

static uint64_t address_key(const struct auth *a, const struct gate *g)
{
    return kv_hash64(kv_str(g->peer.host), a->seed);
}

/* ---- logins that are known to be wrong ---- */

/* Returns whether the address had got that login wrong. It is the latest from now on if so, or if `adds`. */
static bool wrong_touch(struct auth *a, uint64_t address, const struct attempt *t, bool adds)
{
    uint64_t hash = kv_hash64(kv_slice(t->digests, sizeof *t->digests), address), *set = a->wrong[hash % WRONG_SETS];
    uint32_t way = 0;
    while (way < WRONG_WAYS - 1 && set[way] != hash) way++;
    bool was_there = set[way] == hash;
    if (!was_there && !adds) return false;
    memmove(set + 1, set, way * sizeof *set);
    set[0] = hash;
    return was_there;
}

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
        struct attempt t = attempt_make(a, l->user, l->password);
        if (wrong_touch(a, address_key(a, l->g), &t, false)) {
            login_refuse(l, &t, KV_AUTH);
            continue;
        }
        kv_list_remove(&l->link); /* the users have changed meanwhile */
        if (host_answered(l->g)) auth_start(l->g, l->user, l->password, l->done);
        login_free(l);
    }
}

/* False: out of memory. */
static bool repeat_hold(struct auth *a, const struct attempt *t, struct gate *g, gate_authenticated *done)
{
    struct env *env = a->w->env;
    struct login *l = login_make(g, t->claims[0].user, t->claims[0].password, done);
    if (l == NULL) return false;
    attempt_log(a, t, g, KV_AUTH, 0);
    l->due_ns = env_now_ns(env) + KV_MS(REPEAT_PAUSE_MS);
    if (kv_list_is_empty(&a->repeats)) env->ops->timer_start(env, &a->repeat_timer, KV_MS(REPEAT_PAUSE_MS));
    kv_list_append(&a->repeats, &l->link);
    g->pending++;
    return true;
}

/* ---- addresses ---- */

static uint32_t address_failures(const struct address *p, uint64_t now_ns)
{
    uint64_t forgiven = now_ns > p->until_ns ? (now_ns - p->until_ns) / KV_MS(FORGIVE_MS) : 0;
    return forgiven < p->failures ? p->failures - (uint32_t)forgiven : 0;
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
    uint64_t wait_ms =
        p->failures > FAILURES_FREE ? (uint64_t)PENALTY_MS_FIRST << (p->failures - FAILURES_FREE - 1) : 0;
    if (wait_ms > PENALTY_MS_MAX) wait_ms = PENALTY_MS_MAX;
    p->until_ns = now_ns + KV_MS(wait_ms);
    p->refusal = err == KV_AUTH ? KV_THROTTLED : err;
    if (err == KV_AUTH) (void)wrong_touch(a, p->key, failed, true);
    attempt_log(a, failed, g, err, wait_ms);
    if (err == KV_AUTH && p->failures > FAILURES_HELD_MAX)
        JOURNAL(a->w->journal, client, WARN, "login-throttled", "address=%s wait_ms=%llu", g->peer.host,
                (unsigned long long)wait_ms);
    kv_list_each(at, &p->logins)
    {
        struct login *l = container_of(at, struct login, link);
        struct attempt t = attempt_make(a, l->user, l->password);
        if (verifier_same(t.digests, failed->digests)) login_refuse(l, &t, err);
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
        uint32_t known = attempt_known(a, &t);
        if (now_ns < p->until_ns) {
            login_refuse(l, &t, p->refusal);
        } else if (t.count == 0) {
            login_refuse(l, &t, KV_AUTH);
        } else if (known < t.count) {
            login_accept(l, &t, known);
        } else {
            if (l->checks >= t.count) l->checks = 0; /* the user has changed */
            p->checked = t.digests[l->checks];
            bool is_suspect = address_failures(p, now_ns) > 0;
            enum kv_err err = verifier_start(a->verifier, &t.claims[l->checks], is_suspect, &p->wait);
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
    if (l->checks >= t.count || !verifier_same(&t.digests[l->checks], &p->checked))
        l->checks = 0; /* the user has changed */
    else if (err == KV_OK) login_accept(l, &t, l->checks);
    else if (err != KV_AUTH || ++l->checks == t.count) address_fail(p, &t, l->g, err);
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
    if (t.login.takes_any_password) {
        attempt_accept(&t, 0, g, done);
        return;
    }
    if (t.count == 0 || password.size > SECRET_PASSWORD_BYTES_MAX) { /* no guess: it cannot be right */
        attempt_log(a, &t, g, KV_AUTH, 0);
        attempt_refuse(&t, g, done, KV_AUTH);
        return;
    }
    for (uint32_t i = 0; i < t.count; i++) {
        if (sodium_memcmp(g->last_login, &t.digests[i], sizeof g->last_login) != 0) continue;
        attempt_accept(&t, i, g, done);
        return;
    }
    memset(g->last_login, 0, sizeof g->last_login);
    if (wrong_touch(a, address_key(a, g), &t, false)) {
        if (!repeat_hold(a, &t, g, done)) done(g, KV_NO_MEMORY, NULL);
        return;
    }
    struct address *p = kv_map_get(&a->addresses, address_key(a, g));
    bool may_try = p == NULL || (!p->is_busy && env_now_ns(a->w->env) >= p->until_ns);
    uint32_t known = attempt_known(a, &t);
    if (may_try && known < t.count) attempt_accept(&t, known, g, done);
    else if (!enqueue(a, p, g, t.claims, done)) done(g, KV_NO_MEMORY, NULL);
}

bool auth_certified_user(struct gate *g, struct gate_user *out)
{
    struct access_login l;
    if (g->certified == nullptr) return false;
    if (!access_account(host_worker(g), kv_str(g->certified), &l)) {
        JOURNAL(host_worker(g)->journal, client, WARN, "certificate-unknown", "peer=%s:%u protocol=%s user=%s",
                g->peer.host, g->peer.port, g->ops->name, g->certified);
        return false;
    }
    *out = (struct gate_user){l.name, l.bound, l.start, l.certificate_mark, l.has_own_zero};
    return true;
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
