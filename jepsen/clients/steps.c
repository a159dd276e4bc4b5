#include "jepsen/clients/steps.h"

#include "client/base/op.h"
#include "client/base/text.h"
#include "client/wire/resp.h"

static const struct {
    const char *verb, *command; /* in the history; on the wire */
    bool has_number;
} kinds[] = {
    [STEP_GET] = {"r", "GET", false},
    [STEP_APPEND] = {"append", "APPEND", true},
    [STEP_INCR] = {"incr", "INCRBY", true},
    [STEP_SET] = {"write", "SET", true},
    [STEP_DEL] = {"write", "DEL", false},
    [STEP_SADD] = {"add", "SADD", true},
    [STEP_SREM] = {"remove", "SREM", true},
    [STEP_SMEMBERS] = {"r", "SMEMBERS", false},
    [STEP_SIBLINGS] = {"r", "KVSIBLINGS", false},
    [STEP_RESOLVE] = {"add", "KVRESOLVE", true},
    [STEP_RPUSH] = {"push", "RPUSH", true},
    [STEP_LPOP] = {"pop", "LPOP", false},
    [STEP_LRANGE] = {"r", "LRANGE", false},
};

void step_command(const struct step *s, const struct chooser *ch, struct step_command *out)
{
    *out = (struct step_command){
        .op = kv_op_find(kv_str(kinds[s->kind].command)), .args = {kv_str(s->key)}, .arg_count = 1};
    snprintf(out->number, sizeof out->number, "%lld%s", (long long)s->number, s->kind == STEP_APPEND ? "," : "");
    if (s->kind == STEP_RESOLVE) {
        out->args[out->arg_count++] = kv_str(ch->cart);
        out->args[out->arg_count++] = kv_str("0");
        out->args[out->arg_count++] = kv_str(ch->context);
    } else if (s->kind == STEP_LRANGE) {
        out->args[out->arg_count++] = kv_str("0");
        out->args[out->arg_count++] = kv_str("-1");
    } else if (kinds[s->kind].has_number) {
        out->args[out->arg_count++] = kv_str(out->number);
    }
}

void steps_script(const struct op *op, struct step_script *out)
{
    static const char source[] = "local replies = {} for i, key in ipairs(KEYS) do "
                                 "if ARGV[i] == '' then replies[i] = redis.call('get', key) "
                                 "else replies[i] = redis.call('append', key, ARGV[i]) end end return replies";
    *out = (struct step_script){.arg_count = 2 + 2 * op->step_count, .key_count = {(char)('0' + op->step_count)}};
    out->args[0] = kv_str(source);
    out->args[1] = kv_str(out->key_count);
    for (uint32_t i = 0; i < op->step_count; i++) {
        const struct step *s = &op->steps[i];
        if (s->kind == STEP_APPEND)
            (void)snprintf(out->elements[i], sizeof out->elements[i], "%lld,", (long long)s->number);
        out->args[2 + i] = kv_str(s->key);
        out->args[2 + op->step_count + i] = kv_str(out->elements[i]);
    }
}

static json_t *step_json(const struct step *s, json_t *value)
{
    return json_pack("[sso]", kinds[s->kind].verb, s->key, value);
}

static json_t *step_invoked(const struct step *s)
{
    return step_json(s, kinds[s->kind].has_number ? json_integer(s->number) : json_null());
}

json_t *steps_invoked(const struct op *op)
{
    json_t *steps = json_array();
    for (uint32_t i = 0; i < op->step_count; i++) json_array_append_new(steps, step_invoked(&op->steps[i]));
    return steps;
}

static bool next(struct kv_slice *in, struct resp_value *v)
{
    return resp_next(in, SIZE_MAX, v) == KV_OK && v->type != RESP_ERROR;
}

static json_t *elements_read(struct kv_slice *in, int64_t count)
{
    json_t *list = json_array();
    for (struct resp_value v; count > 0; count--) {
        if (next(in, &v) && json_array_append_new(list, shape_value(SHAPE_NUMBER, v.text, false)) == 0) continue;
        json_decref(list);
        return NULL;
    }
    return list;
}

/* Each sibling is a list. The result is their union; the chooser keeps it and the context for its next write. */
static json_t *siblings_read(struct kv_slice *in, int64_t count, struct chooser *ch)
{
    bool has[CART_ELEMENTS_MAX + 1] = {false};
    struct resp_value v;
    if (count < 1 || !next(in, &v) || v.text.size >= sizeof ch->context) return NULL;
    snprintf(ch->context, sizeof ch->context, "%.*s", (int)v.text.size, (const char *)v.text.data);
    while (--count > 0) {
        json_t *sibling = next(in, &v) ? shape_value(SHAPE_LIST, v.text, false) : NULL;
        bool good = sibling != NULL;
        for (size_t i = 0; i < json_array_size(sibling) && good; i++) {
            json_int_t element = json_integer_value(json_array_get(sibling, i));
            good = element >= 0 && element <= CART_ELEMENTS_MAX;
            if (good) has[element] = true;
        }
        json_decref(sibling);
        if (!good) return NULL;
    }
    json_t *list = json_array();
    ch->cart[0] = '\0';
    for (int element = 0; element <= CART_ELEMENTS_MAX; element++) {
        if (!has[element]) continue;
        json_array_append_new(list, json_integer(element));
        cart_add(ch, element);
    }
    return list;
}

static json_t *step_completed(const struct step *s, enum shape shape, struct kv_slice *in, struct chooser *ch,
                              bool *is_applied)
{
    struct resp_value v;
    if (!next(in, &v)) return NULL;
    if (s->kind == STEP_GET || s->kind == STEP_LPOP) return step_json(s, shape_value(shape, v.text, v.is_null));
    if (s->kind == STEP_SMEMBERS || s->kind == STEP_LRANGE) return step_json(s, elements_read(in, v.number));
    if (s->kind == STEP_SIBLINGS) return step_json(s, siblings_read(in, v.number, ch));
    if (s->kind == STEP_SREM && v.number == 0) *is_applied = false;
    return step_invoked(s);
}

json_t *steps_completed(const struct op *op, enum shape shape, struct kv_slice reply, struct chooser *ch,
                        bool *is_applied)
{
    struct resp_value v;
    if (op->step_count > 1 && (!next(&reply, &v) || v.type != RESP_ARRAY || v.number != op->step_count)) return NULL;
    json_t *steps = json_array();
    for (uint32_t i = 0; i < op->step_count; i++) {
        if (json_array_append_new(steps, step_completed(&op->steps[i], shape, &reply, ch, is_applied)) == 0) continue;
        json_decref(steps);
        return NULL;
    }
    return steps;
}
