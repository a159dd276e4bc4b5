/* The commands for deadlines of hash fields. Their replies, and the order of their checks, are Valkey 9.1's. */
#include "server/commands/collection/collection_args.h"
#include "server/commands/events.h"
#include "server/commands/types/hash_field.h"

enum { REPLY_MISSING = -2, REPLY_NO_DEADLINE = -1, REPLY_UNMET = 0, REPLY_DONE = 1, REPLY_EXPIRED = 2 };
enum { DEADLINE_PASSED = 1 }; /* stands for any that has, since 0 means none */

/* ---- arguments ---- */

struct names { /* what follows FIELDS and its count */
    const struct kv_slice *at;
    uint32_t count; /* of fields; in HSETEX each has its value behind it */
};

/* Where the word FIELDS stands behind the options; `n` if nowhere. */
static uint32_t options_end(const struct kv_slice *a, uint32_t n, uint32_t first)
{
    while (first + 1 < n && !exec_word(a[first], "FIELDS")) first++;
    return first + 1 < n ? first : n;
}

static bool names_match(struct exec *x, const struct kv_slice *a, uint32_t n, uint32_t word, uint32_t width,
                        struct names *out)
{
    int64_t count = 0;
    if (word == n || !exec_integer(x, a[word + 1], &count)) return false;
    *out = (struct names){a + word + 2, (n - word - 2) / width};
    return count > 0 && count == out->count && (n - word - 2) % width == 0;
}

/* `word` is the place of FIELDS, and `width` the number of arguments for each field. */
static bool parse_names(struct exec *x, const struct kv_slice *a, uint32_t n, uint32_t word, uint32_t width,
                        struct names *out)
{
    return names_match(x, a, n, word, width, out) ||
           args_refuse(x, "numfields should be greater than 0 and match the provided number of fields");
}

static bool parse_deadline(struct exec *x, const char *command, struct kv_slice text, enum args_time form,
                           uint64_t *out)
{
    struct args_error error;
    if (!args_field_deadline(command, text, form, x->clock_ms, exec_lifetime_start(x), out, &error))
        return exec_refuse_args(x, &error);
    if (*out <= x->clock_ms) *out = DEADLINE_PASSED;
    return true;
}

static bool has_passed(uint64_t deadline_ms)
{
    return deadline_ms == DEADLINE_PASSED;
}

static bool open_for_write(struct exec *x, struct kv_slice key, struct names names, struct collection *c)
{
    if (!collection_open(x, key, VALUE_HASH, c)) return false;
    if (names.count > 1) collection_read_own_writes(c);
    return true;
}

/* ---- setting deadlines ---- */

/* Gives a field that exists a deadline, or none, or removes it. */
static void field_expire(struct collection *c, const struct field *f, uint64_t deadline_ms)
{
    if (has_passed(deadline_ms)) field_remove(c, f);
    else if (deadline_ms != 0 || f->stored_ms != 0) field_deadline_move(c, f->name, f->stored_ms, deadline_ms);
}

static void save(struct collection *c, uint64_t deadline_ms)
{
    if (deadline_ms != 0)
        events_mark(c->x, &c->entry.key, has_passed(deadline_ms) ? EVENT_MARK_FIELDS_EXPIRED : EVENT_MARK_FIELDS_TIMED);
    collection_save(c);
}

/* key time [NX | XX | GT | LT] FIELDS count field.. */
static void expire(struct exec *x, const struct kv_slice *a, uint32_t n, const char *command, enum args_time form)
{
    struct collection c;
    struct args_error error;
    struct names names = {0};
    unsigned conditions = 0;
    uint64_t ms = 0;
    uint32_t word = options_end(a, n, 2);
    if (word < n && !args_parse_conditions(a + 2, word - 2, &conditions, &error)) exec_refuse_args(x, &error);
    if (!parse_names(x, a, n, word, 1, &names) || !parse_deadline(x, command, a[1], form, &ms)) return;
    if (!open_for_write(x, a[0], names, &c)) return;
    resp_put_array(x->reply, names.count);
    for (uint32_t i = 0; i < names.count; i++) {
        struct field f;
        field_find(&c, names.at[i], &f);
        bool is_set = f.exists && args_conditions_hold(conditions, f.stored_ms, (int64_t)ms);
        if (is_set) field_expire(&c, &f, ms);
        int outcome = has_passed(ms) ? REPLY_EXPIRED : REPLY_DONE;
        resp_put_integer(x->reply, is_set ? outcome : f.exists ? REPLY_UNMET : REPLY_MISSING);
    }
    save(&c, ms);
}

void exec_hexpire(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    expire(x, a, n, "hexpire", ARGS_EX);
}

void exec_hpexpire(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    expire(x, a, n, "hpexpire", ARGS_PX);
}

void exec_hexpireat(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    expire(x, a, n, "hexpireat", ARGS_EXAT);
}

void exec_hpexpireat(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    expire(x, a, n, "hpexpireat", ARGS_PXAT);
}

/* key FIELDS count field.. Like the other commands without options, it does not look at the word. */
void exec_hpersist(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    struct names names = {0};
    if (!parse_names(x, a, n, 1, 1, &names) || !open_for_write(x, a[0], names, &c)) return;
    resp_put_array(x->reply, names.count);
    for (uint32_t i = 0; i < names.count; i++) {
        struct field f;
        field_find(&c, names.at[i], &f);
        if (f.exists) field_expire(&c, &f, 0);
        resp_put_integer(x->reply, !f.exists ? REPLY_MISSING : f.stored_ms == 0 ? REPLY_NO_DEADLINE : REPLY_DONE);
    }
    collection_save(&c);
}

/* ---- reading deadlines ---- */

static void time_left(struct exec *x, const struct kv_slice *a, uint32_t n, enum args_time form)
{
    struct collection c;
    struct names names = {0};
    if (!names_match(x, a, n, 1, 1, &names)) exec_refuse_syntax(x);
    if (!collection_open(x, a[0], VALUE_HASH, &c)) return;
    resp_put_array(x->reply, names.count);
    for (uint32_t i = 0; i < names.count; i++) {
        struct field f;
        field_find(&c, names.at[i], &f);
        resp_put_integer(x->reply, f.exists ? args_time_reply(form, f.stored_ms, exec_now(x)) : REPLY_MISSING);
    }
}

void exec_httl(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    time_left(x, a, n, ARGS_EX);
}

void exec_hpttl(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    time_left(x, a, n, ARGS_PX);
}

void exec_hexpiretime(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    time_left(x, a, n, ARGS_EXAT);
}

void exec_hpexpiretime(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    time_left(x, a, n, ARGS_PXAT);
}

/* ---- values together with deadlines ---- */

static void reply_and_expire(struct collection *c, struct names names, bool changes, uint64_t deadline_ms)
{
    resp_put_array(c->x->reply, names.count);
    for (uint32_t i = 0; i < names.count && collection_may_reply(c->x); i++) {
        struct field f;
        field_load(c, names.at[i], &f);
        if (f.exists) resp_put_bulk(c->x->reply, member_value(f.payload));
        else resp_put_null(c->x->reply);
        if (f.exists && changes) field_expire(c, &f, deadline_ms);
    }
    (void)collection_may_reply(c->x); /* also if nothing is saved */
}

void exec_hgetdel(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    struct names names = {0};
    if (!parse_names(x, a, n, 1, 1, &names) || !open_for_write(x, a[0], names, &c)) return;
    reply_and_expire(&c, names, true, DEADLINE_PASSED);
    collection_save(&c);
}

/* key [EX | PX | EXAT | PXAT time | PERSIST] FIELDS count field.. */
void exec_hgetex(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    struct args_error error;
    struct args_getex o = {0};
    struct names names = {0};
    uint64_t ms = 0;
    uint32_t word = options_end(a, n, 1);
    if (word < n && !args_parse_getex(a, word, &o, &error)) exec_refuse_args(x, &error);
    if (!parse_names(x, a, n, word, 1, &names) || !open_for_write(x, a[0], names, &c)) return;
    if (o.time != NULL && !parse_deadline(x, "hgetex", *o.time, o.form, &ms)) return;
    reply_and_expire(&c, names, o.persists || ms != 0, ms);
    save(&c, ms);
}

static bool all_fields(struct collection *c, struct names names, bool exist)
{
    for (size_t i = 0; i < names.count; i++)
        if (member_get(c, names.at[2 * i], NULL) != exist) return false;
    return true;
}

/* key [NX | XX] [FNX | FXX] [EX | PX | EXAT | PXAT time | KEEPTTL] FIELDS count field value.. */
void exec_hsetex(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    struct args_error error;
    struct args_hsetex o = {0};
    struct names names = {0};
    uint64_t ms = 0;
    uint32_t word = options_end(a, n, 1);
    if (word < n && !args_parse_hsetex(a, word, &o, &error)) exec_refuse_args(x, &error);
    if (!parse_names(x, a, n, word, 2, &names) || !open_for_write(x, a[0], names, &c)) return;
    bool is_set = c.exists ? !o.if_absent : !o.if_present;
    if (is_set && o.time != NULL && !parse_deadline(x, "hsetex", *o.time, o.form, &ms)) return;
    if (is_set && (o.if_fields_absent || o.if_fields_present)) is_set = all_fields(&c, names, o.if_fields_present);
    for (size_t i = 0; i < names.count && is_set; i++) {
        struct field f;
        field_find(&c, names.at[2 * i], &f);
        if (!has_passed(ms)) field_put(&c, &f, names.at[2 * i + 1], o.keeps_deadlines ? field_deadline(&f) : ms);
        else if (f.exists) field_remove(&c, &f);
    }
    c.is_changed |= is_set; /* fields that expire at once are announced too */
    resp_put_integer(x->reply, is_set);
    save(&c, ms);
}
