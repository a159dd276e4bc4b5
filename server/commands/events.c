#include "server/commands/events.h"

#include <ctype.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/commands/exec_command.h"

/* Every change of a key rewrites or deletes its row in STORE_DATA. By default each such row gives one event, which has
 * the name of the command and the class of its group, and a deleted row adds `del`. The table below has the rest. */
enum { HEAD_BYTES = 4, NAME_BYTES = 32, KEPT_BYTES = 64 << 10 }; /* head: class, u8 size of the name, u16 of the key */
static_assert(KV_USER_KEY_BYTES_MAX <= UINT16_MAX, "the size of a key fits the head");

void events_clear(struct exec_events *events)
{
    if (events == NULL) return;
    kv_buf_clear(&events->list);
    kv_buf_shrink(&events->list, KEPT_BYTES);
    kv_buf_clear(&events->marks);
}

void events_release(struct exec_events *events)
{
    kv_buf_free(&events->list);
    kv_buf_free(&events->marks);
}

void events_put(struct kv_buf *list, const struct event *e)
{
    assert(e->name.size < NAME_BYTES);
    if (list->size > EVENTS_BYTES_MAX || e->key.size > KV_USER_KEY_BYTES_MAX) return;
    uint8_t head[HEAD_BYTES] = {(uint8_t)e->class, (uint8_t)e->name.size};
    le16_put(head + 2, (uint16_t)e->key.size);
    kv_buf_append(list, head, sizeof head);
    kv_buf_append_slice(list, e->name);
    kv_buf_append_slice(list, e->key);
}

bool events_next(struct kv_slice *list, struct event *out)
{
    if (list->size < HEAD_BYTES) return false;
    const uint8_t *at = list->data;
    size_t name_size = at[1], key_size = le16_get(at + 2), size = HEAD_BYTES + name_size + key_size;
    if (size > list->size || name_size >= NAME_BYTES) return false;
    *out = (struct event){(char)at[0], {at + HEAD_BYTES, name_size}, {at + HEAD_BYTES + name_size, key_size}};
    *list = kv_slice(at + size, list->size - size);
    return true;
}

void events_take_trailer(struct exec *x, struct kv_slice rest)
{
    if (x->events == NULL || rest.size == 0 || rest.data[0] != EVENTS_TRAILER) return;
    rest = kv_slice(rest.data + 1, rest.size - 1);
    for (struct event e; events_next(&rest, &e);) events_put(&x->events->list, &e);
}

/* ---- marks ---- */

enum { MARKS_MAX = 1024 }; /* they are searched for each changed key */

void events_mark(struct exec *x, const struct kv_key *key, enum event_mark mark)
{
    if (x->events == NULL) return;
    uint64_t hash = kv_hash64(kv_key_slice(key), mark);
    if (x->events->marks.size < MARKS_MAX * sizeof hash) kv_buf_append(&x->events->marks, &hash, sizeof hash);
}

static uint8_t *find_mark(const struct exec *x, struct kv_slice encoded, enum event_mark mark)
{
    const struct kv_buf *marks = &x->events->marks;
    uint64_t hash = marks->size == 0 ? 0 : kv_hash64(encoded, mark);
    for (size_t at = marks->start; at < marks->start + marks->size; at += sizeof hash)
        if (memcmp(marks->data + at, &hash, sizeof hash) == 0) return marks->data + at;
    return NULL;
}

static bool has_mark(const struct exec *x, struct kv_slice encoded, enum event_mark mark)
{
    return find_mark(x, encoded, mark) != NULL;
}

/* ---- naming ---- */

struct change { /* of one key */
    struct exec *x;
    const struct kv_slice *args;
    uint32_t arg_count;
    char class;
    const char *name;
    struct kv_slice key, encoded;
    bool is_deleted;
};

static void emit(const struct change *c, char class, const char *name)
{
    events_put(&c->x->events->list, &(struct event){class, kv_str(name), c->key});
}

static bool has_word(const struct change *c, uint32_t from, const char *upper)
{
    for (uint32_t i = from; i < c->arg_count; i++)
        if (exec_word(c->args[i], upper)) return true;
    return false;
}

/* Removes elements, and the key with the last one. */
static void name_plain(const struct change *c)
{
    emit(c, c->class, c->name);
    if (c->is_deleted) emit(c, 'g', "del");
}

/* Replaces the key or deletes it. */
static void name_store(const struct change *c)
{
    if (c->is_deleted) emit(c, 'g', "del");
    else emit(c, c->class, c->name);
}

static void name_evicted(const struct change *c)
{
    emit(c, 'e', "evicted");
}

static void name_setex(const struct change *c)
{
    name_store(c);
    if (!c->is_deleted) emit(c, 'g', "expire");
}

static void name_set(const struct change *c)
{
    if (c->x->expire_ms != 0 && !has_word(c, 2, "KEEPTTL")) name_setex(c);
    else name_store(c);
}

static void name_msetex(const struct change *c)
{
    uint32_t pair_count;
    struct args_set set;
    bool is_parsed = args_parse_msetex(c->args, c->arg_count, 0, &pair_count, &set, &(struct args_error){0});
    if (is_parsed && set.expire_ms != 0) name_setex(c);
    else name_store(c);
}

static void name_getex(const struct change *c)
{
    emit(c, 'g', c->is_deleted ? "del" : c->x->expire_ms == 0 ? "persist" : "expire");
}

static void name_increx(const struct change *c)
{
    struct change named = *c;
    named.name = has_word(c, 1, "BYFLOAT") ? "incrbyfloat" : "incrby";
    name_store(&named);
    if (has_mark(c->x, c->encoded, EVENT_MARK_PERSISTED)) emit(c, 'g', "persist");
    if (has_mark(c->x, c->encoded, EVENT_MARK_TIMED)) emit(c, 'g', "expire");
}

static void name_hexpire(const struct change *c)
{
    struct change named = *c;
    named.name = has_mark(c->x, c->encoded, EVENT_MARK_FIELDS_EXPIRED) ? "hexpired"
                 : has_mark(c->x, c->encoded, EVENT_MARK_FIELDS_TIMED) ? "hexpire"
                                                                       : "hpersist";
    name_plain(&named);
}

static void name_hsetex(const struct change *c)
{
    bool has_expired = has_mark(c->x, c->encoded, EVENT_MARK_FIELDS_EXPIRED);
    emit(c, 'h', "hset");
    if (has_expired || has_mark(c->x, c->encoded, EVENT_MARK_FIELDS_TIMED)) emit(c, 'h', "hexpire");
    if (has_expired) emit(c, 'h', "hexpired");
    if (c->is_deleted) emit(c, 'g', "del");
}

static void name_zadd(const struct change *c)
{
    bool increments = false;
    for (uint32_t i = 1; i < c->arg_count && c->args[i].size > 0 && isalpha(c->args[i].data[0]); i++) {
        if (exec_word(c->args[i], "INF")) break; /* a score: the options have ended */
        increments = increments || exec_word(c->args[i], "INCR");
    }
    emit(c, 'z', increments ? "zincr" : "zadd");
}

/* The direction is the last word, or stands before COUNT n. The number tells, since a key may be named COUNT. */
static bool pops_at(const struct change *c, const char *upper)
{
    struct kv_slice last = c->args[c->arg_count - 1];
    bool has_count = last.size > 0 && !isalpha(last.data[0]);
    return exec_word(has_count ? c->args[c->arg_count - 3] : last, upper);
}

static void name_mpop(const struct change *c)
{
    struct change named = *c;
    if (c->class == 'l') named.name = pops_at(c, "LEFT") ? "lpop" : "rpop";
    else named.name = pops_at(c, "MIN") ? "zpopmin" : "zpopmax";
    name_plain(&named);
}

static void name_xadd(const struct change *c)
{
    emit(c, 't', "xadd");
    if (has_mark(c->x, c->encoded, EVENT_MARK_TRIMMED)) emit(c, 't', "xtrim");
}

static void lower_append(char name[NAME_BYTES], struct kv_slice text)
{
    size_t size = strlen(name);
    for (size_t i = 0; i < text.size && size < NAME_BYTES - 1; i++) name[size++] = (char)tolower(text.data[i]);
    name[size] = '\0';
}

static void name_xgroup(const struct change *c)
{
    char name[NAME_BYTES] = "xgroup-";
    lower_append(name, c->args[0]);
    emit(c, 't', name);
}

static void name_delivery(const struct change *c)
{
    uint8_t *mark = find_mark(c->x, c->encoded, EVENT_MARK_NEW_CONSUMER);
    if (mark == NULL) return;
    memset(mark, 0, sizeof(uint64_t)); /* the command may name the stream again */
    emit(c, 't', "xgroup-createconsumer");
}

/* ---- commands with a source and a destination ---- */

static bool find_change(const struct change *command, struct kv_slice key, struct change *out)
{
    const struct exec *x = command->x;
    struct kv_key encoded;
    *out = *command;
    out->key = key;
    if (kv_key_encode(x->rule, key, &encoded) != KV_OK) return false;
    for (uint32_t i = x->op_count; i-- > 0;) {
        const struct store_op *op = &x->ops[i];
        if (op->row.class != STORE_DATA || !kv_slice_eq(op->row.key, kv_key_slice(&encoded))) continue;
        out->is_deleted = op->kind == STORE_DELETE;
        return true;
    }
    return false;
}

static void name_rename(const struct change *c)
{
    struct change from, to;
    if (!find_change(c, c->args[0], &from) || !find_change(c, c->args[1], &to)) return;
    emit(&from, 'g', "rename_from");
    emit(&to, 'g', "rename_to");
}

static void name_smove(const struct change *c)
{
    struct change from, to;
    if (!find_change(c, c->args[0], &from)) return;
    from.name = "srem";
    name_plain(&from);
    if (find_change(c, c->args[1], &to)) emit(&to, 's', "sadd");
}

static void name_lmove(const struct change *c)
{
    struct change from, to;
    bool has_ends = c->arg_count >= 4;
    if (!find_change(c, c->args[0], &from) || !find_change(c, c->args[1], &to)) return;
    emit(&to, 'l', has_ends && exec_word(c->args[3], "RIGHT") ? "rpush" : "lpush");
    from.name = has_ends && exec_word(c->args[2], "LEFT") ? "lpop" : "rpop";
    name_plain(&from);
}

/* ---- the table ---- */

static const struct naming {
    void (*each)(const struct change *c);  /* for each changed key; NULL: name_plain() */
    const char *name;                      /* NULL: that of the command */
    char class;                            /* 0: that of its group */
    void (*whole)(const struct change *c); /* instead of `each`: once for the command */
    bool is_silent;
} namings[KV_OP_CODE_MAX + 1] = {
    [KV_OP_SET] = {.each = name_set},
    [KV_OP_SETNX] = {.name = "set"},
    [KV_OP_GETSET] = {.name = "set"},
    [KV_OP_MSET] = {.name = "set"},
    [KV_OP_MSETNX] = {.name = "set"},
    [KV_OP_MSETEX] = {.each = name_msetex, .name = "set"},
    [KV_OP_SETEX] = {.each = name_setex, .name = "set"},
    [KV_OP_PSETEX] = {.each = name_setex, .name = "set"},
    [KV_OP_GETEX] = {.each = name_getex},
    [KV_OP_GETDEL] = {.each = name_store},
    [KV_OP_DELIFEQ] = {.each = name_store},
    [KV_OP_DELEX] = {.each = name_store},
    [KV_OP_DEL] = {.each = name_store},
    [KV_OP_UNLINK] = {.each = name_store},
    [KV_OP_INCR] = {.name = "incrby"},
    [KV_OP_DECR] = {.name = "incrby"},
    [KV_OP_DECRBY] = {.name = "incrby"},
    [KV_OP_INCREX] = {.each = name_increx},
    [KV_OP_EXPIRE] = {.each = name_store},
    [KV_OP_PEXPIRE] = {.each = name_store, .name = "expire"},
    [KV_OP_EXPIREAT] = {.each = name_store, .name = "expire"},
    [KV_OP_PEXPIREAT] = {.each = name_store, .name = "expire"},
    [KV_OP_RENAME] = {.whole = name_rename},
    [KV_OP_RENAMENX] = {.whole = name_rename},
    [KV_OP_COPY] = {.name = "copy_to"},
    [KV_OP_RESTORE] = {.each = name_store},
    [KV_OP_BITFIELD] = {.name = "setbit"},
    [KV_OP_BITOP] = {.each = name_store, .name = "set"},
    [KV_OP_SORT] = {.each = name_store, .name = "sortstore", .class = 'l'},

    [KV_OP_SMOVE] = {.whole = name_smove},
    [KV_OP_SINTERSTORE] = {.each = name_store},
    [KV_OP_SUNIONSTORE] = {.each = name_store},
    [KV_OP_SDIFFSTORE] = {.each = name_store},
    [KV_OP_HMSET] = {.name = "hset"},
    [KV_OP_HSETNX] = {.name = "hset"},
    [KV_OP_HEXPIRE] = {.each = name_hexpire},
    [KV_OP_HPEXPIRE] = {.each = name_hexpire},
    [KV_OP_HEXPIREAT] = {.each = name_hexpire},
    [KV_OP_HPEXPIREAT] = {.each = name_hexpire},
    [KV_OP_HGETEX] = {.each = name_hexpire},
    [KV_OP_HSETEX] = {.each = name_hsetex},
    [KV_OP_HGETDEL] = {.name = "hdel"},

    [KV_OP_LPUSHX] = {.name = "lpush"},
    [KV_OP_RPUSHX] = {.name = "rpush"},
    [KV_OP_BLPOP] = {.name = "lpop"},
    [KV_OP_BRPOP] = {.name = "rpop"},
    [KV_OP_LMPOP] = {.each = name_mpop},
    [KV_OP_BLMPOP] = {.each = name_mpop},
    [KV_OP_LMOVE] = {.whole = name_lmove},
    [KV_OP_BLMOVE] = {.whole = name_lmove},
    [KV_OP_RPOPLPUSH] = {.whole = name_lmove},
    [KV_OP_BRPOPLPUSH] = {.whole = name_lmove},

    [KV_OP_ZADD] = {.each = name_zadd},
    [KV_OP_ZINCRBY] = {.name = "zincr"},
    [KV_OP_BZPOPMIN] = {.name = "zpopmin"},
    [KV_OP_BZPOPMAX] = {.name = "zpopmax"},
    [KV_OP_ZMPOP] = {.each = name_mpop},
    [KV_OP_BZMPOP] = {.each = name_mpop},
    [KV_OP_ZRANGESTORE] = {.each = name_store},
    [KV_OP_ZUNIONSTORE] = {.each = name_store},
    [KV_OP_ZINTERSTORE] = {.each = name_store},
    [KV_OP_ZDIFFSTORE] = {.each = name_store},

    [KV_OP_PFMERGE] = {.name = "pfadd"},
    [KV_OP_GEOADD] = {.name = "zadd"},
    [KV_OP_GEOSEARCHSTORE] = {.each = name_store},
    [KV_OP_GEORADIUS] = {.each = name_store, .name = "georadiusstore"},
    [KV_OP_GEORADIUSBYMEMBER] = {.each = name_store, .name = "georadiusstore"},

    [KV_OP_XADD] = {.each = name_xadd},
    [KV_OP_XGROUP] = {.each = name_xgroup},
    [KV_OP_XREADGROUP] = {.each = name_delivery},
    [KV_OP_XCLAIM] = {.each = name_delivery},
    [KV_OP_XAUTOCLAIM] = {.each = name_delivery},
    [KV_OP_XACK] = {.is_silent = true},
    [KV_OP_XNACK] = {.is_silent = true},
    [KV_OP_XDELEX] = {.name = "xdel"},
    [KV_OP_XACKDEL] = {.name = "xdel"},

    [KV_OP_KVPUT] = {.each = name_set, .name = "set", .class = '$'},
    [KV_OP_KVCAS] = {.each = name_store, .name = "set", .class = '$'},
    [KV_OP_KVDEL] = {.each = name_store, .class = 'g'},
    [KV_OP_KVEXPIRE] = {.name = "hexpired", .class = 'x'}, /* the keys that it deletes are dead, and not named here */
    [KV_OP_KVINCR] = {.name = "incrby", .class = '$'},
    [KV_OP_KVEVICT] = {.each = name_evicted, .class = 'e'},
    [KV_OP_KVRESTORE] = {.each = name_store, .name = "restore", .class = 'g'},
};

static const char classes[] = {
    [KV_CMD_GROUP_GENERIC] = 'g', [KV_CMD_GROUP_STRING] = '$', [KV_CMD_GROUP_BITMAP] = '$',
    [KV_CMD_GROUP_SET] = 's',     [KV_CMD_GROUP_HASH] = 'h',   [KV_CMD_GROUP_LIST] = 'l',
    [KV_CMD_GROUP_ZSET] = 'z',    [KV_CMD_GROUP_STREAM] = 't', [KV_CMD_GROUP_HYPERLOGLOG] = '$',
    [KV_CMD_GROUP_GEO] = 'z'};

static char class_of(enum kv_op op)
{
    if (namings[op].class != 0) return namings[op].class;
    return (size_t)kv_op_group(op) < sizeof classes ? classes[kv_op_group(op)] : (char)0;
}

/* Whether this deletion only makes room for the key's next value. */
static bool is_replaced(const struct exec *x, uint32_t deletion)
{
    for (const struct store_op *op = x->ops + deletion + 1; op < x->ops + x->op_count; op++)
        if (op->row.class == STORE_DATA)
            return op->kind == STORE_PUT && kv_slice_eq(op->row.key, x->ops[deletion].row.key);
    return false;
}

static bool is_placeholder(struct kv_slice row)
{
    struct value v;
    value_peek(row, &v);
    return (v.flags & VALUE_FLAG_PLACEHOLDER) != 0;
}

static void name_changes(struct change *c, const struct naming *naming)
{
    struct exec *x = c->x;
    for (uint32_t i = 0; i < x->op_count; i++) {
        const struct store_op *op = &x->ops[i];
        if (op->row.class != STORE_DATA || op->kind == STORE_DELETE_RANGE) continue;
        c->encoded = op->row.key;
        c->is_deleted = op->kind == STORE_DELETE;
        if (c->is_deleted && (has_mark(x, c->encoded, EVENT_MARK_DEAD) || is_replaced(x, i))) continue;
        if (has_mark(x, c->encoded, EVENT_MARK_UNCHANGED)) continue;
        if (!c->is_deleted && is_placeholder(op->row.value)) continue;
        c->key = exec_user_key(x, c->encoded);
        if (naming->each != NULL) naming->each(c);
        else name_plain(c);
    }
}

void events_collect(struct exec *x, enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    const struct naming *naming = &namings[op];
    char name[NAME_BYTES] = "";
    lower_append(name, kv_str(naming->name != NULL ? naming->name : kv_op_info(op)->name));
    struct change c = {.x = x, .args = args, .arg_count = arg_count, .class = class_of(op), .name = name};
    if (c.class != 0 && !naming->is_silent && x->op_count > 0 && exec_is_running(x)) {
        if (naming->whole != NULL) naming->whole(&c);
        else name_changes(&c, naming);
    }
    kv_buf_clear(&x->events->marks);
}
