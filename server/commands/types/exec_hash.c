#include <math.h>
#include <stdckdint.h>

#include "client/base/endian.h"
#include "server/commands/collection/collection_args.h"
#include "server/commands/types/float80.h"
#include "server/commands/types/hash_field.h"

/* Hashes: members whose payload is a sequence number and the field's value. */

static void load(struct collection *c, struct kv_slice name, struct field *f, bool needs_value)
{
    member_key(c, name, &f->key);
    f->name = name;
    f->exists = f->is_stored = (needs_value ? element_get : element_peek)(c, &f->key, &f->payload);
    f->sequence = f->is_stored ? le32_get(f->payload.data) : 0;
    if (!needs_value) f->payload = kv_slice(NULL, 0);
    f->stored_ms = f->is_stored && fields_have_deadlines(c) ? field_deadline_get(c, name) : 0;
    if (f->stored_ms != 0) f->exists = !field_is_due(c, f->stored_ms);
}

void field_load(struct collection *c, struct kv_slice name, struct field *f)
{
    load(c, name, f, true);
}

void field_find(struct collection *c, struct kv_slice name, struct field *f)
{
    load(c, name, f, false);
}

void field_put(struct collection *c, const struct field *f, struct kv_slice value, uint64_t deadline_ms)
{
    uint8_t sequence[MEMBER_SEQUENCE_BYTES];
    le32_put(sequence, f->exists ? f->sequence : (uint32_t)c->head.next_sequence++);
    element_put(c, &f->key, kv_slice(sequence, sizeof sequence), value);
    c->head.count += !f->is_stored;
    member_weigh(c, f->name, value);
    if (f->stored_ms != deadline_ms) field_deadline_move(c, f->name, f->stored_ms, deadline_ms);
}

void field_remove(struct collection *c, const struct field *f)
{
    assert(f->exists);
    if (f->stored_ms != 0) field_deadline_move(c, f->name, f->stored_ms, 0);
    element_delete(c, &f->key);
    c->head.count--;
}

static bool open_field(struct exec *x, const struct kv_slice *a, struct collection *c, struct field *f)
{
    if (!collection_open(x, a[0], VALUE_HASH, c)) return false;
    field_load(c, a[1], f);
    return true;
}

/* Returns how many fields are new. */
static int64_t set_fields(struct exec *x, const struct kv_slice *a, uint32_t n, const char *command)
{
    struct collection c;
    if (n % 2 == 0) exec_refuse_arity(x, command);
    if (!collection_open(x, a[0], VALUE_HASH, &c)) return 0;
    if (n > 3) collection_read_own_writes(&c);
    int64_t added = 0;
    for (uint32_t i = 1; i < n; i += 2) {
        struct field f;
        field_find(&c, a[i], &f);
        field_put(&c, &f, a[i + 1], 0);
        added += !f.exists;
    }
    collection_save(&c);
    return added;
}

void exec_hset(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    resp_put_integer(x->reply, set_fields(x, a, n, "hset"));
}

void exec_hmset(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)set_fields(x, a, n, "hmset");
    exec_reply_ok(x);
}

void exec_hsetnx(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    struct field f;
    if (!open_field(x, a, &c, &f)) return;
    if (!f.exists) field_put(&c, &f, a[2], 0);
    resp_put_integer(x->reply, !f.exists);
    collection_save(&c);
}

static void reply_value(struct collection *c, struct kv_slice name)
{
    struct kv_slice payload;
    if (member_get(c, name, &payload)) resp_put_bulk(c->x->reply, member_value(payload));
    else resp_put_null(c->x->reply);
}

void exec_hget(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    if (collection_open(x, a[0], VALUE_HASH, &c)) reply_value(&c, a[1]);
}

void exec_hmget(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    if (!collection_open(x, a[0], VALUE_HASH, &c)) return;
    resp_put_array(x->reply, n - 1);
    for (uint32_t i = 1; i < n; i++) reply_value(&c, a[i]);
}

void exec_hdel(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    members_reply_removed(x, a, n, VALUE_HASH);
}

void exec_hlen(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    members_reply_count(x, a[0], VALUE_HASH);
}

void exec_hstrlen(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    struct field f;
    if (open_field(x, a, &c, &f)) resp_put_integer(x->reply, f.exists ? (int64_t)member_value(f.payload).size : 0);
}

void exec_hexists(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    struct field f;
    if (open_field(x, a, &c, &f)) resp_put_integer(x->reply, f.exists);
}

enum listing { NAMES = 1, VALUES = 2 };

static void reply_all(struct exec *x, struct kv_slice key, unsigned listing)
{
    struct collection c;
    if (!collection_open(x, key, VALUE_HASH, &c)) return;
    c.needs_only_names = listing == NAMES;
    struct members all = members_all(&c);
    if (listing == (NAMES | VALUES)) resp_put_map(x->reply, all.count);
    else resp_put_array(x->reply, all.count);
    for (size_t i = 0; i < all.count && exec_is_running(x); i++) {
        if ((listing & NAMES) != 0) resp_put_bulk(x->reply, all.at[i].name);
        if ((listing & VALUES) != 0) resp_put_bulk(x->reply, member_value(all.at[i].payload));
    }
}

void exec_hkeys(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    reply_all(x, a[0], NAMES);
}

void exec_hvals(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    reply_all(x, a[0], VALUES);
}

void exec_hgetall(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    reply_all(x, a[0], NAMES | VALUES);
}

void exec_hincrby(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    struct field f;
    int64_t delta, value = 0;
    char text[21];
    if (!exec_integer(x, a[2], &delta) || !open_field(x, a, &c, &f)) return;
    if (f.exists && !kv_parse_i64(member_value(f.payload), &value)) {
        args_refuse(x, "hash value is not an integer");
    } else if (ckd_add(&value, value, delta)) {
        args_refuse(x, "increment or decrement would overflow");
    } else {
        field_put(&c, &f, kv_slice(text, kv_format_i64(value, text)), field_deadline(&f));
        resp_put_integer(x->reply, value);
        collection_save(&c);
    }
}

void exec_hincrbyfloat(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    struct field f;
    long double delta = 0, value = 0;
    if (!float80_parse(a[2], &delta)) args_refuse(x, "value is not a valid float");
    else if (!isfinite(delta)) args_refuse(x, "value is NaN or Infinity");
    if (!open_field(x, a, &c, &f)) return;
    if (f.exists && !float80_parse(member_value(f.payload), &value)) {
        args_refuse(x, "hash value is not a float");
        return;
    }
    value = float80_add(value, delta);
    if (!isfinite(value)) {
        args_refuse(x, "increment would produce NaN or Infinity");
        return;
    }
    char text[FLOAT80_TEXT_BYTES];
    struct kv_slice sum = kv_slice(text, float80_format(value, text));
    field_put(&c, &f, sum, field_deadline(&f));
    resp_put_bulk(x->reply, sum);
    collection_save(&c);
}

void exec_hrandfield(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    members_reply_random(x, a, n, VALUE_HASH);
}

void exec_hscan(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    members_reply_scan(x, a, n, VALUE_HASH);
}
