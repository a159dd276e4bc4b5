#include "tools/check/invariants.h"

#include <stdarg.h>
#include <stdlib.h>

/* Turns a history into accesses by key, checks the totals of a bank, and hands each key to its model. */

static const char *const verb_texts[] = {"r", "write", "incr", "add", "remove", "push", "pop"};
static const int64_t number_max = INT64_C(1) << 32; /* so that no sum over a history overflows */

bool invariant_broken(const struct key_accesses *k, const struct access *a, const struct access *b, const char *format,
                      ...)
{
    struct check_result *out = k->out;
    va_list list;
    va_start(list, format);
    vsnprintf(out->why, sizeof out->why, format, list);
    va_end(list);
    out->verdict = CHECK_VIOLATION;
    out->ops = calloc(2, sizeof *out->ops);
    if (out->ops == NULL) return false;
    if (b != NULL && b->op < a->op) out->ops[out->op_count++] = b->op;
    out->ops[out->op_count++] = a->op;
    if (b != NULL && b->op > a->op) out->ops[out->op_count++] = b->op;
    return false;
}

const struct access *access_find(const struct key_accesses *k, enum access_verb verb, int64_t number)
{
    for (const struct access *a = k->at; a < k->at + k->count; a++)
        if (a->verb == verb && json_is_integer(a->value) && a->number == number) return a;
    return NULL;
}

uint32_t access_times_read(const struct access *read, int64_t element)
{
    uint32_t times = 0;
    for (size_t i = 0; i < json_array_size(read->value); i++)
        times += json_integer_value(json_array_get(read->value, i)) == element;
    return times;
}

static bool verb_find(const char *text, enum access_verb *out)
{
    if (text != NULL && strcmp(text, "read") == 0) text = "r";
    for (size_t i = 0; text != NULL && i < sizeof verb_texts / sizeof verb_texts[0]; i++) {
        if (strcmp(text, verb_texts[i]) != 0) continue;
        *out = (enum access_verb)i;
        return true;
    }
    return false;
}

static bool has_valid_value(const struct access *a)
{
    if (json_is_null(a->value)) return a->verb == ACCESS_READ || a->verb == ACCESS_WRITE || a->verb == ACCESS_POP;
    if (json_is_integer(a->value)) return a->verb != ACCESS_INCR || (a->number > -number_max && a->number < number_max);
    bool valid = a->verb == ACCESS_READ && json_is_array(a->value);
    for (size_t i = 0; valid && i < json_array_size(a->value); i++)
        valid = json_is_integer(json_array_get(a->value, i));
    return valid;
}

static bool belongs(enum access_verb verb, enum check_model model)
{
    if (verb == ACCESS_READ) return true;
    if (model == CHECK_BANK) return verb == ACCESS_INCR;
    return (verb == ACCESS_PUSH || verb == ACCESS_POP) == (model == CHECK_QUEUE);
}

static size_t step_count(const struct history_op *op)
{
    return op->f == HISTORY_TXN ? json_array_size(op->value) : 1;
}

/* False: `out` says what is wrong with the step. */
static bool access_make(const struct history *h, uint32_t i, size_t step, struct access *a, struct check_result *out)
{
    const struct history_op *op = &h->ops[i];
    const json_t *fields = op->f == HISTORY_TXN ? json_array_get(op->value, step) : NULL;
    const char *verb = fields != NULL ? json_string_value(json_array_get(fields, 0)) : history_f_text(op->f);
    *a = (struct access){.key = fields != NULL ? json_string_value(json_array_get(fields, 1)) : h->keys[op->key],
                         .value = fields != NULL ? json_array_get(fields, 2) : op->value,
                         .is_ok = op->outcome == HISTORY_OK,
                         .call = op->call,
                         .ret = op->outcome == HISTORY_OK ? op->ret : HISTORY_NEVER,
                         .op = i};
    a->number = json_integer_value(a->value);
    if (verb_find(verb, &a->verb) && belongs(a->verb, out->model) && a->key != NULL && has_valid_value(a)) return true;
    out->verdict = CHECK_UNSUPPORTED;
    out->line = op->call_line;
    snprintf(out->why, sizeof out->why, "not a step of the model %s", check_model_text(out->model));
    return false;
}

static int by_key_and_call(const void *x, const void *y)
{
    const struct access *a = x, *b = y;
    int order = strcmp(a->key, b->key);
    return order != 0 ? order : (a->call > b->call) - (a->call < b->call);
}

/* Accounts begin at 0, and a transaction that reads several reads all. `at` is still in order of operation. */
static bool totals_check(const struct history *h, const struct access *at, uint32_t count, struct check_result *out)
{
    for (uint32_t first = 0, end; first < count; first = end) {
        uint64_t total = 0, reads = 0;
        for (end = first; end < count && at[end].op == at[first].op; end++) {
            reads += at[end].verb == ACCESS_READ;
            total += at[end].verb == ACCESS_READ ? (uint64_t)at[end].number : 0;
        }
        if (reads < 2 || total == 0) continue;
        out->key = h->ops[at[first].op].key;
        return invariant_broken(&(struct key_accesses){.out = out}, &at[first], NULL,
                                "the balances add up to %lld instead of 0", (long long)total);
    }
    return true;
}

static void keys_check(const struct history *h, const struct access *at, uint32_t count, struct check_result *out)
{
    for (uint32_t first = 0, end; first < count; first = end, out->keys++) {
        struct key_accesses k = {.at = &at[first], .out = out};
        for (end = first; end < count && strcmp(at[end].key, at[first].key) == 0; end++)
            if (at[end].verb == ACCESS_READ) k.final = &at[end];
        k.count = end - first;
        if (out->model == CHECK_QUEUE ? queue_check(&k) : eventual_check(&k, out->model == CHECK_QUORUM)) continue;
        out->key = h->ops[at[first].op].key;
        for (uint32_t i = 0; i < h->key_count; i++)
            if (strcmp(h->keys[i], at[first].key) == 0) out->key = i;
        return;
    }
}

void invariants_check(const struct history *h, enum check_model model, struct check_result *out)
{
    size_t steps = 0;
    uint32_t count = 0;
    *out = (struct check_result){.verdict = CHECK_VALID, .model = model};
    for (uint32_t i = 0; i < h->op_count; i++) steps += step_count(&h->ops[i]);
    struct access *at = steps < UINT32_MAX ? calloc(steps + 1, sizeof *at) : NULL;
    if (at == NULL) {
        out->verdict = CHECK_UNDECIDED;
        snprintf(out->why, sizeof out->why, "out of memory");
        return;
    }
    for (uint32_t i = 0; i < h->op_count && out->verdict == CHECK_VALID; i++)
        for (size_t step = 0; step < step_count(&h->ops[i]) && access_make(h, i, step, &at[count], out); step++)
            count += h->ops[i].outcome != HISTORY_FAIL && (at[count].is_ok || at[count].verb != ACCESS_READ);
    if (out->verdict == CHECK_VALID && (model != CHECK_BANK || totals_check(h, at, count, out))) {
        qsort(at, count, sizeof *at, by_key_and_call);
        keys_check(h, at, count, out);
    }
    free(at);
}
