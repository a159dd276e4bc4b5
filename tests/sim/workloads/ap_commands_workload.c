#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "tests/sim/workloads/ap_clients.h"

/* Every command of an AP keyspace against a model of Redis. The keyspace is strict with majority quorums, and each key
 * has one client, so every reply is determined. A client takes a new key when the model cannot know: after an uncertain
 * write, when a disk was harmed, or when a call overlaps the deadline. */
enum { MEMBERS = 4, CLOCKS_APART_MS = 200, CALLS_PER_KEY = 40 };
enum {
    LWW = 1 << KV_CONFLICT_LWW,
    SIBLINGS = 1 << KV_CONFLICT_SIBLINGS,
    COUNTER = 1 << KV_CONFLICT_COUNTER,
    SET = 1 << KV_CONFLICT_SET,
    STRINGS = LWW | SIBLINGS | COUNTER,
    ANY = STRINGS | SET
};

/* The letters of `arguments`: n a number, s and m a lifetime in seconds and ms, S and M the same as a time, 0 itself,
 * and x the word `option`. */
static const struct form {
    enum kv_op op;
    uint8_t conflicts;
    const char *arguments, *option;
} forms[] = {
    {KV_OP_GET, STRINGS, "", NULL},
    {KV_OP_MGET, STRINGS, "", NULL},
    {KV_OP_STRLEN, STRINGS, "", NULL},
    {KV_OP_EXISTS, ANY, "", NULL},
    {KV_OP_TOUCH, ANY, "", NULL},
    {KV_OP_TYPE, ANY, "", NULL},
    {KV_OP_TTL, ANY, "", NULL},
    {KV_OP_PTTL, ANY, "", NULL},
    {KV_OP_EXPIRETIME, ANY, "", NULL},
    {KV_OP_PEXPIRETIME, ANY, "", NULL},
    {KV_OP_SET, STRINGS, "n", NULL},
    {KV_OP_SET, STRINGS, "nx", "KEEPTTL"},
    {KV_OP_SET, STRINGS, "nxs", "EX"},
    {KV_OP_SET, STRINGS, "nxm", "PX"},
    {KV_OP_SET, STRINGS, "nxS", "EXAT"},
    {KV_OP_SET, STRINGS, "nxM", "PXAT"},
    {KV_OP_SETEX, STRINGS, "sn", NULL},
    {KV_OP_PSETEX, STRINGS, "mn", NULL},
    {KV_OP_MSET, STRINGS, "n", NULL},
    {KV_OP_KVPUT, LWW | COUNTER | SET, "nM", NULL},
    {KV_OP_KVPUT, LWW | COUNTER | SET, "n0", NULL},
    {KV_OP_DEL, ANY, "", NULL},
    {KV_OP_UNLINK, ANY, "", NULL},
    {KV_OP_EXPIRE, ANY & ~SIBLINGS, "s", NULL},
    {KV_OP_PEXPIRE, ANY & ~SIBLINGS, "m", NULL},
    {KV_OP_EXPIREAT, ANY & ~SIBLINGS, "S", NULL},
    {KV_OP_PEXPIREAT, ANY & ~SIBLINGS, "M", NULL},
    {KV_OP_PERSIST, ANY & ~SIBLINGS, "", NULL},
    {KV_OP_INCR, COUNTER, "", NULL},
    {KV_OP_DECR, COUNTER, "", NULL},
    {KV_OP_INCRBY, COUNTER, "n", NULL},
    {KV_OP_DECRBY, COUNTER, "n", NULL},
    {KV_OP_SADD, SET, "n", NULL},
    {KV_OP_SADD, SET, "n", NULL},
    {KV_OP_SREM, SET, "n", NULL},
    {KV_OP_SISMEMBER, SET, "n", NULL},
    {KV_OP_SCARD, SET, "", NULL},
    {KV_OP_SMEMBERS, SET, "", NULL},
};

struct span { /* a deadline lies in it; 0 to 0: there is none */
    uint64_t from_ms, to_ms;
};

struct key {
    bool exists;
    int64_t value; /* of a set: a bit for each member */
    struct span deadline;
    uint64_t begun_ns;
    uint32_t calls;
};

struct commands {
    struct ap_clients all;
    uint32_t key_count;
    struct turn {
        struct key key;
        const struct form *form;
        int64_t number;
        uint64_t started_ms, lifetime_ms, deadline_ms; /* one of the last two, or neither */
        char time[24];
    } turns[AP_CLIENTS];
};

/* Where wall clocks jump, no deadline passes during the run. */
static struct kv_slice draw_time(struct commands *m, struct turn *t, char letter)
{
    uint64_t ms = 300 + workload_below(m->all.x, 500) + (m->all.x->wall_is_sane ? 0 : 3600000);
    uint64_t unit = letter == 's' || letter == 'S' ? 1000 : 1;
    bool is_absolute = letter == 'S' || letter == 'M';
    uint64_t count = (ms + (is_absolute ? t->started_ms : 0) + unit - 1) / unit;
    *(is_absolute ? &t->deadline_ms : &t->lifetime_ms) = count * unit;
    return kv_slice(t->time, kv_format_i64((int64_t)count, t->time));
}

static bool is_near_deadline(const struct key *k, uint64_t from_ms, uint64_t to_ms)
{
    return k->deadline.to_ms != 0 && to_ms + CLOCKS_APART_MS >= k->deadline.from_ms &&
           from_ms <= k->deadline.to_ms + CLOCKS_APART_MS;
}

static void plan(struct ap_client *c)
{
    struct commands *m = (struct commands *)c->all;
    struct turn *t = &m->turns[c->number];
    uint32_t count = 1;
    t->started_ms = ap_clients_wall_ms(&m->all);
    if (t->key.calls == 0) {
        t->key = (struct key){.begun_ns = sim_now_ns(m->all.x->sim), .calls = CALLS_PER_KEY};
        (void)snprintf(c->key, sizeof c->key, "k%u", m->key_count++);
    }
    if (is_near_deadline(&t->key, t->started_ms, t->started_ms + CLOCKS_APART_MS / 2)) return;
    do t->form = &forms[workload_below(m->all.x, sizeof forms / sizeof forms[0])];
    while ((t->form->conflicts >> m->all.wanted.conflict & 1) == 0);
    t->key.calls--;
    t->number = (int64_t)workload_below(m->all.x, m->all.wanted.conflict == KV_CONFLICT_SET ? MEMBERS : 1000);
    t->lifetime_ms = t->deadline_ms = 0;
    for (const char *letter = t->form->arguments; *letter != 0; letter++) {
        if (*letter == 'n') c->args[count++] = kv_slice(c->value, kv_format_i64(t->number, c->value));
        else if (*letter == 'x' || *letter == '0') c->args[count++] = kv_str(*letter == 'x' ? t->form->option : "0");
        else c->args[count++] = draw_time(m, t, *letter);
    }
    ap_client_call(c, t->form->op, count);
}

static void put_integer(struct kv_buf *out, int64_t number)
{
    kv_buf_printf(out, ":%lld\r\n", (long long)number);
}

/* Returns the reply's own number if it is within the deadline's span. */
static int64_t lifetime(const struct commands *m, const struct turn *t, int64_t told)
{
    const struct key *k = &t->key;
    enum kv_op op = t->form->op;
    if (!k->exists || k->deadline.to_ms == 0) return k->exists ? -1 : -2;
    int64_t unit = op == KV_OP_TTL || op == KV_OP_EXPIRETIME ? 1000 : 1, slack = unit + CLOCKS_APART_MS;
    int64_t from = (int64_t)k->deadline.from_ms - slack, to = (int64_t)k->deadline.to_ms + slack;
    if (op == KV_OP_TTL || op == KV_OP_PTTL) {
        from -= (int64_t)ap_clients_wall_ms(&m->all);
        to -= (int64_t)t->started_ms;
    }
    bool is_within = !m->all.x->wall_is_sane || (told * unit >= from && told * unit <= to);
    return told >= 0 && is_within ? told : to / unit;
}

static void model_read(const struct commands *m, const struct turn *t, int64_t told, struct kv_buf *reply)
{
    const struct key *k = &t->key;
    char digits[24];
    size_t size = k->exists ? kv_format_i64(k->value, digits) : 0;
    const char *type = m->all.wanted.conflict == KV_CONFLICT_SET ? "set" : "string";
    switch ((int)t->form->op) {
    case KV_OP_MGET:
    case KV_OP_GET:
        if (t->form->op == KV_OP_MGET) kv_buf_append_text(reply, "*1\r\n");
        if (k->exists) kv_buf_printf(reply, "$%zu\r\n%.*s\r\n", size, (int)size, digits);
        else kv_buf_append_text(reply, "_\r\n");
        break;
    case KV_OP_STRLEN: put_integer(reply, (int64_t)size); break;
    case KV_OP_EXISTS:
    case KV_OP_TOUCH: put_integer(reply, k->exists); break;
    case KV_OP_TYPE: kv_buf_printf(reply, "+%s\r\n", k->exists ? type : "none"); break;
    case KV_OP_SISMEMBER: put_integer(reply, k->value >> t->number & 1); break;
    case KV_OP_SCARD: put_integer(reply, __builtin_popcountll((uint64_t)k->value)); break;
    case KV_OP_SMEMBERS:
        kv_buf_printf(reply, "~%d\r\n", __builtin_popcountll((uint64_t)k->value));
        for (int i = 0; i < MEMBERS; i++)
            if ((k->value >> i & 1) != 0) kv_buf_printf(reply, "$1\r\n%d\r\n", i);
        break;
    default: put_integer(reply, lifetime(m, t, told)); break;
    }
}

static void key_delete(struct key *k)
{
    *k = (struct key){.begun_ns = k->begun_ns, .calls = k->calls};
}

/* KVPUT leaves `reply` empty, as libkv does. */
static void model_write(const struct commands *m, struct turn *t, struct kv_buf *reply)
{
    struct key *k = &t->key;
    enum kv_op op = t->form->op;
    struct span named = {t->deadline_ms, t->deadline_ms};
    if (t->lifetime_ms != 0)
        named = (struct span){t->started_ms + t->lifetime_ms, ap_clients_wall_ms(&m->all) + t->lifetime_ms};
    if (op == KV_OP_DEL || op == KV_OP_UNLINK) {
        put_integer(reply, k->exists);
        key_delete(k);
    } else if (t->form->conflicts == (ANY & ~SIBLINGS) && op != KV_OP_KVPUT) {
        put_integer(reply, k->exists && (op != KV_OP_PERSIST || k->deadline.to_ms != 0));
        if (k->exists) k->deadline = named;
    } else if (m->all.wanted.conflict == KV_CONFLICT_SET) {
        int64_t bit = INT64_C(1) << t->number, before = k->value;
        k->value = op == KV_OP_SREM ? before & ~bit : before | bit;
        k->exists = true;
        if (op != KV_OP_KVPUT) put_integer(reply, k->value != before);
        if (named.to_ms != 0) k->deadline = named;
        if (k->value == 0) key_delete(k);
    } else if (t->form->conflicts == COUNTER) {
        int64_t step = op == KV_OP_INCR || op == KV_OP_DECR ? 1 : t->number;
        k->value += op == KV_OP_INCR || op == KV_OP_INCRBY ? step : -step;
        k->exists = true;
        put_integer(reply, k->value);
    } else {
        k->value = t->number;
        k->exists = true;
        if (strcmp(t->form->arguments, "nx") != 0) k->deadline = named;
        if (op != KV_OP_KVPUT) kv_buf_append_text(reply, "+OK\r\n");
    }
}

static void done(struct ap_client *c, const struct kv_result *result)
{
    struct commands *m = (struct commands *)c->all;
    struct turn *t = &m->turns[c->number];
    struct key *k = &t->key;
    bool is_write = kv_op_info(t->form->op)->kind == KV_OP_KIND_W;
    if (result->err != KV_OK && (!is_write || result->applied == KV_APPLIED_NO)) return;
    if (result->err != KV_OK || ap_clients_were_harmed(&m->all, k->begun_ns) ||
        is_near_deadline(k, t->started_ms, ap_clients_wall_ms(&m->all))) {
        k->calls = 0;
        return;
    }
    if (k->deadline.to_ms != 0 && k->deadline.to_ms < t->started_ms) key_delete(k);
    struct kv_buf reply = {0};
    struct kv_slice got = t->form->op == KV_OP_KVPUT ? kv_slice(NULL, 0) : result->value;
    int64_t told = -1;
    if (got.size > strlen(":\r\n")) (void)kv_parse_i64(kv_slice(got.data + 1, got.size - strlen(":\r\n")), &told);
    if (is_write) model_write(m, t, &reply);
    else model_read(m, t, told, &reply);
    if (!kv_slice_eq(got, kv_buf_slice(&reply)))
        workload_fail(m->all.x, "%s of %s key %s gave %.*s instead of %.*s", kv_op_info(t->form->op)->name,
                      kv_conflict_text(m->all.wanted.conflict), c->key, (int)got.size, got.data, (int)reply.size,
                      kv_buf_slice(&reply).data);
    kv_buf_free(&reply);
    m->all.x->checked++;
}

static void *start(struct workload_context *x)
{
    struct commands *m = calloc(1, sizeof *m);
    assert(m != NULL);
    m->all = (struct ap_clients){.x = x, .plan = plan, .done = done};
    m->all.wanted = (struct kv_keyspace){.name = kv_str("ap_commands"),
                                         .kind = KV_KEY_HASH,
                                         .partitions = 1,
                                         .mode = KV_MODE_AP,
                                         .conflict = (enum kv_conflict)workload_below(x, KV_CONFLICT_SET + 1),
                                         .strict = true};
    ap_clients_start(&m->all);
    return m;
}

static void check(void *state)
{
    ap_clients_check(state);
}

static void destroy(void *state)
{
    ap_clients_close(state);
    free(state);
}

const struct workload_plugin workload_ap_commands = {
    .start = start, .stop = ap_clients_stop, .is_idle = ap_clients_are_idle, .check = check, .destroy = destroy};
