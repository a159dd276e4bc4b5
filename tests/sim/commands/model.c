#include "tests/sim/commands/model.h"

#include <stdio.h>

#include "client/wire/resp.h"
#include "server/commands/exec_setup.h"
#include "server/core/limits.h"

enum { VALUE_BYTES_MAX = 1 << 20, SHOWN_BYTES_MAX = 100 };

void model_init(struct model *m, enum kv_key_kind kind)
{
    *m = (struct model){.rule = {.keyspace = 2, .kind = kind}, .clock_ms = 1767225600000, .version = {1, 1}};
    m->feature = COMMAND_FEATURE;
    overlay_init(&m->rows, NULL);
}

void model_clear(struct model *m)
{
    overlay_clear(&m->rows);
}

struct exec model_context(struct model *m)
{
    struct exec x = {.version = m->version, .seed = m->version.index};
    exec_init(&x, &(struct exec_setup){.scope = EXEC_SCOPE_ALL_KEYS,
                                       .rule = &m->rule,
                                       .feature = m->feature,
                                       .value_bytes_max = VALUE_BYTES_MAX,
                                       .clock_ms = m->clock_ms,
                                       .state = &m->rows.state,
                                       .place = EXEC_ABSENT,
                                       .range = EXEC_ABSENT,
                                       .locked = EXEC_ABSENT,
                                       .events = EXEC_ABSENT,
                                       .unranked = EXEC_ABSENT,
                                       .uses = EXEC_ABSENT});
    return x;
}

struct kv_slice reply_take(struct kv_slice *replies)
{
    struct kv_slice start = *replies;
    for (int64_t open = 1; open > 0; open--) {
        struct resp_value v;
        if (resp_next(replies, SIZE_MAX, &v) != KV_OK) return kv_slice(NULL, 0);
        if (v.type == RESP_ARRAY && !v.is_null) open += v.number;
    }
    return kv_slice(start.data, start.size - replies->size);
}

bool reply_is_error_with(struct kv_slice reply, const char *text)
{
    return reply.size > 0 && reply.data[0] == RESP_ERROR && memmem(reply.data, reply.size, text, strlen(text)) != NULL;
}

static const char *fault_of(const struct exec *x, enum kv_op op, struct kv_slice reply)
{
    struct kv_slice rest = reply;
    if (reply_take(&rest).size == 0 || rest.size > 0) return "its reply is not one value";
    if (x->op_count > 0 && reply_is_error_with(reply, "")) return "it was refused, and changed rows";
    if (x->op_count > 0 && kv_op_info(op)->kind == KV_OP_KIND_R) return "it is a read, and changed rows";
    return NULL;
}

bool model_run(struct model *m, enum kv_op op, const struct kv_slice *args, uint32_t arg_count, struct kv_buf *reply)
{
    struct kv_buf value = {0}, rows = {0}, converted = {0};
    struct exec x = model_context(m);
    x.reply = &value;
    x.rows = &rows;
    enum kv_err err = KV_OK;
    if (exec_check(op, args, arg_count, x.value_bytes_max, &value) == KV_OK) err = exec_run(&x, op, args, arg_count);
    resp_to_resp2(kv_buf_slice(&value), &converted);
    const char *fault = err != KV_OK ? kv_err_name(err) : fault_of(&x, op, kv_buf_slice(&converted));
    if (fault != NULL) (void)snprintf(m->why, sizeof m->why, "%s failed: %s", kv_op_info(op)->name, fault);
    for (const struct store_op *change = x.ops; fault == NULL && x.op_count-- > 0; change++) {
        if (change->kind == STORE_DELETE_RANGE && kv_slice_cmp(change->range.from, change->range.to) >= 0) continue;
        const struct overlay_change *applied = overlay_apply(&m->rows, change);
        assert(applied != NULL);
    }
    kv_buf_append_slice(reply, kv_buf_slice(&converted));
    exec_free(&x);
    kv_buf_free(&value);
    kv_buf_free(&rows);
    kv_buf_free(&converted);
    return fault == NULL;
}

bool model_run_unlimited(struct model *m, const struct grammar_command *c, struct kv_buf *reply)
{
    struct server_limits limits = server_limits;
    server_limits = server_limits_default;
    server_limits.pack_rows = limits.pack_rows; /* these refuse nothing, and decide the form of the rows */
    server_limits.pack_bytes = limits.pack_bytes;
    server_limits.stream_block_bytes = limits.stream_block_bytes;
    server_limits.string_piece_bytes = limits.string_piece_bytes;
    bool is_sound = model_run(m, c->op, c->args, c->arg_count, reply);
    server_limits = limits;
    return is_sound;
}

/* An error that says nothing about the command's keys. */
static bool is_refusal(struct kv_slice reply)
{
    static const char *const signs[] = {"(applied: no)", "more than", "exceeds", "NOLEADER", "NOQUORUM",  "CLUSTERDOWN",
                                        "TRYAGAIN",      "LOADING",   "BUSY",    "READONLY", "THROTTLED", ", node "};
    if (reply_is_error_with(reply, "is missing")) return false;
    for (size_t i = 0; i < sizeof signs / sizeof signs[0]; i++)
        if (reply_is_error_with(reply, signs[i])) return true;
    return false;
}

/* A script changes the text of errors and the kind of null, and rounds integers to doubles. */
static bool values_agree(const struct resp_value *a, const struct resp_value *b)
{
    const int64_t exact_max = INT64_C(1) << 53;
    if (a->is_null || b->is_null) return a->is_null && b->is_null;
    if (a->type != b->type) return false;
    if (a->type == RESP_ERROR || (a->type == RESP_INTEGER && (a->number > exact_max || a->number < -exact_max)))
        return true;
    return kv_slice_eq(a->text, b->text);
}

static bool replies_agree(struct kv_slice expected, struct kv_slice got)
{
    struct resp_value a, b;
    while (resp_next(&expected, SIZE_MAX, &a) == KV_OK)
        if (resp_next(&got, SIZE_MAX, &b) != KV_OK || !values_agree(&a, &b)) return false;
    return got.size == 0;
}

static void show_reply(struct kv_buf *out, const char *label, struct kv_slice reply)
{
    kv_buf_append_text(out, label);
    for (size_t i = 0; i < reply.size && i < SHOWN_BYTES_MAX; i++)
        if (reply.data[i] != '\r')
            kv_buf_append_u8(out, reply.data[i] < ' ' || reply.data[i] > '~' ? ' ' : reply.data[i]);
}

/* As in Redis, SORT of a set by a pattern without a star promises no order, and a script gets another. */
static bool is_unordered_sort(struct model *m, const struct grammar_command *c)
{
    struct kv_buf type = {0};
    bool skips_sorting = false;
    if (c->op != KV_OP_SORT && c->op != KV_OP_SORT_RO) return false;
    for (uint32_t i = 2; i < c->arg_count; i++)
        if (kv_slice_eq(c->args[i - 1], kv_str("BY")))
            skips_sorting |= c->args[i].size == 0 || memchr(c->args[i].data, '*', c->args[i].size) == NULL;
    if (skips_sorting) (void)model_run(m, KV_OP_TYPE, c->args, 1, &type);
    bool is_set = kv_slice_eq(kv_buf_slice(&type), kv_str("+set\r\n"));
    kv_buf_free(&type);
    return is_set;
}

bool model_follow(struct model *m, const struct grammar_command *c, struct kv_slice reply)
{
    if (is_refusal(reply)) return true;
    struct kv_buf expected = {0}, text = {0};
    bool varies = grammar_reply_varies(c->op) || is_unordered_sort(m, c);
    bool is_sound = model_run_unlimited(m, c, &expected);
    bool agree = varies ? reply_is_error_with(reply, "") == reply_is_error_with(kv_buf_slice(&expected), "")
                        : replies_agree(kv_buf_slice(&expected), reply);
    if (is_sound && !agree) {
        show_reply(&text, "got ", reply);
        show_reply(&text, "instead of ", kv_buf_slice(&expected));
        kv_buf_append_text(&text, "from ");
        grammar_show(c, &text);
        (void)snprintf(m->why, sizeof m->why, "%.*s", (int)text.size, (const char *)text.data);
    }
    kv_buf_free(&expected);
    kv_buf_free(&text);
    return is_sound && agree;
}
