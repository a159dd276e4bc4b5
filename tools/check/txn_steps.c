#include "tools/check/txn_impl.h"
#include <stdlib.h>

/* The steps of transactions: built as JSON for those who record, and parsed and indexed for the checker. */
enum { STEP_FUNCTION, STEP_KEY, STEP_VALUE, STEP_FIELDS };
enum { STEPS_MAX = 1 << 28, NUMBER_BYTES = 24 };

bool txn_step_append(json_t *steps, const char *key, int64_t element)
{
    return json_array_append_new(steps, json_pack("[ssI]", "append", key, (json_int_t)element)) == 0;
}

bool txn_step_read(json_t *steps, const char *key, const int64_t *elements, size_t count)
{
    json_t *list = elements == NULL ? json_null() : json_array();
    bool good = true;
    for (size_t i = 0; elements != NULL && i < count && good; i++)
        good = json_array_append_new(list, json_integer(elements[i])) == 0;
    good = good && json_array_append_new(steps, json_pack("[ssO]", "r", key, list)) == 0;
    json_decref(list);
    return good;
}

static bool step_is(const json_t *step, const char *function)
{
    const char *name = json_string_value(json_array_get(step, STEP_FUNCTION));
    return name != NULL && strcmp(name, function) == 0;
}

static bool step_is_read(const json_t *step)
{
    return step_is(step, "r") || step_is(step, "read");
}

bool txn_steps_match(const json_t *invoked, const json_t *completed)
{
    bool omitted = completed == NULL || json_is_null(completed);
    if (!omitted && json_is_array(invoked) && json_array_size(invoked) != json_array_size(completed)) return false;
    for (size_t i = 0; i < json_array_size(invoked); i++) {
        const json_t *asked = json_array_get(invoked, i), *answered = json_array_get(completed, i);
        if (json_equal(asked, answered) || (omitted && !step_is_read(asked))) continue;
        bool pops = step_is(asked, "pop") && step_is(answered, "pop");
        if (!pops && (!step_is_read(asked) || !step_is_read(answered))) return false;
        if (!json_equal(json_array_get(asked, STEP_KEY), json_array_get(answered, STEP_KEY))) return false;
    }
    return true;
}

struct txn_quoted txn_quote(const json_t *value)
{
    struct txn_quoted quoted;
    char *text = json_dumps(value, JSON_ENCODE_ANY | JSON_COMPACT | JSON_ENSURE_ASCII);
    snprintf(quoted.text, sizeof quoted.text, "%s", text != NULL ? text : "?");
    free(text);
    return quoted;
}

static bool refuse(struct txn_analysis *a, enum check_verdict verdict, uint32_t line, const char *why)
{
    a->result->verdict = verdict;
    a->result->line = line;
    snprintf(a->result->why, sizeof a->result->why, "%s", why);
    return false;
}

bool txn_out_of_memory(struct txn_analysis *a)
{
    return refuse(a, CHECK_UNDECIDED, 0, "out of memory");
}

/* As in the "key" of an event, 7 and "7" are the same key. NULL: not a key. */
static const char *key_text(const json_t *step, char number[NUMBER_BYTES])
{
    const json_t *key = json_array_get(step, STEP_KEY);
    if (!json_is_integer(key)) return json_string_value(key);
    snprintf(number, NUMBER_BYTES, "%lld", (long long)json_integer_value(key));
    return number;
}

static struct txn_key *key_find(const struct txn_analysis *a, const char *name)
{
    const json_t *index = json_object_get(a->key_index, name);
    return index == NULL ? NULL : &a->keys[json_integer_value(index)];
}

/* Checks the form of a transaction and registers its keys. */
static bool keys_register(struct txn_analysis *a, const struct history_op *op)
{
    static const char form[] = "a txn is a list of [\"append\", key, element] and [\"r\", key, list]";
    if (!json_is_array(op->value)) return refuse(a, CHECK_MALFORMED, op->call_line, form);
    for (size_t i = 0; i < json_array_size(op->value); i++) {
        const json_t *step = json_array_get(op->value, i);
        char number[NUMBER_BYTES];
        const char *name = key_text(step, number);
        if (json_array_size(step) != STEP_FIELDS || name == NULL)
            return refuse(a, CHECK_MALFORMED, op->call_line, form);
        if (!step_is_read(step) && !step_is(step, "append")) return refuse(a, CHECK_UNSUPPORTED, op->call_line, form);
        if (key_find(a, name) != NULL) continue;
        if (json_object_set_new(a->key_index, name, json_integer(a->key_count)) != 0) return txn_out_of_memory(a);
        a->keys[a->key_count++] = (struct txn_key){.name = json_array_get(step, STEP_KEY), .line = op->call_line};
    }
    return true;
}

/* The entry of append_index for an element: a JSON integer, -1 if it is new. NULL: out of memory. */
static json_t *append_entry(struct txn_analysis *a, const struct txn_key *key, const json_t *element)
{
    char *text = json_dumps(element, JSON_ENCODE_ANY | JSON_COMPACT | JSON_SORT_KEYS), *name = NULL;
    json_t *entry = NULL;
    if (text != NULL && asprintf(&name, "%td %s", key - a->keys, text) >= 0) {
        if (json_object_get(a->append_index, name) == NULL)
            (void)json_object_set_new(a->append_index, name, json_integer(-1));
        entry = json_object_get(a->append_index, name);
        free(name);
    }
    free(text);
    return entry;
}

bool txn_find_append(struct txn_analysis *a, const struct txn_key *key, const json_t *element, struct txn_step **append)
{
    const json_t *entry = append_entry(a, key, element);
    if (entry == NULL) return txn_out_of_memory(a);
    *append = json_integer_value(entry) < 0 ? NULL : &a->steps[json_integer_value(entry)];
    return true;
}

static bool append_register(struct txn_analysis *a, const struct txn_step *step)
{
    const struct history_op *op = &a->history->ops[step->txn];
    json_t *entry = append_entry(a, step->key, step->value);
    if (entry == NULL) return txn_out_of_memory(a);
    json_int_t known = json_integer_value(entry);
    const struct history_op *earlier = known < 0 ? NULL : &a->history->ops[a->steps[known].txn];
    if (earlier == NULL || earlier->outcome == HISTORY_FAIL) {
        json_integer_set(entry, step - a->steps);
        return true;
    }
    if (op->outcome == HISTORY_FAIL) return true;
    char why[sizeof a->result->why];
    snprintf(why, sizeof why, "line %u also appends %s to %s; the elements of a key must be unique", earlier->call_line,
             txn_quote(step->value).text, txn_quote(step->key->name).text);
    return refuse(a, CHECK_UNSUPPORTED, op->call_line, why);
}

static bool step_add(struct txn_analysis *a, uint32_t txn, struct txn_key *key, bool is_read, const json_t *value)
{
    const struct history_op *op = &a->history->ops[txn];
    assert(key != NULL);
    if (is_read && op->outcome != HISTORY_OK) return true;
    struct txn_step *own = key->latest_append != NULL && key->latest_append->txn == txn ? key->latest_append : NULL;
    struct txn_step *step = &a->steps[a->step_count++];
    *step = (struct txn_step){.txn = txn, .key = key, .value = value, .is_read = is_read, .own_previous = own};
    if (!is_read) {
        if (own != NULL) own->is_intermediate = true;
        key->latest_append = step;
        return append_register(a, step);
    }
    if (!json_is_array(value) && !json_is_null(value))
        return refuse(a, CHECK_MALFORMED, op->ret_line, "a read must return a list or null");
    if (json_array_size(value) > key->order_size) {
        key->order_size = json_array_size(value);
        key->longest_read = step;
    }
    return true;
}

/* A single operation on a key that transactions use is a transaction of one step. */
static bool single_add(struct txn_analysis *a, uint32_t txn, struct txn_key *key)
{
    const struct history_op *op = &a->history->ops[txn];
    if (op->f == HISTORY_APPEND || (op->f == HISTORY_READ && op->level == HISTORY_STRONG))
        return step_add(a, txn, key, op->f == HISTORY_READ, op->value);
    char why[sizeof a->result->why];
    snprintf(why, sizeof why, "this txn shares %s with the %s of line %u; only appends and linearizable reads can",
             txn_quote(key->name).text, history_f_text(op->f), op->call_line);
    return refuse(a, CHECK_UNSUPPORTED, key->line, why);
}

static bool transaction_add(struct txn_analysis *a, uint32_t txn)
{
    const json_t *steps = a->history->ops[txn].value;
    for (size_t i = 0; i < json_array_size(steps); i++) {
        const json_t *step = json_array_get(steps, i);
        char number[NUMBER_BYTES];
        struct txn_key *key = key_find(a, key_text(step, number));
        if (!step_add(a, txn, key, step_is_read(step), json_array_get(step, STEP_VALUE))) return false;
    }
    return true;
}

bool txn_parse(struct txn_analysis *a, bool *judged)
{
    const struct history *h = a->history;
    size_t steps = 1;
    for (uint32_t i = 0; i < h->op_count; i++)
        steps += h->ops[i].f == HISTORY_TXN ? json_array_size(h->ops[i].value) : 1;
    if (steps > STEPS_MAX) return refuse(a, CHECK_UNDECIDED, 0, "more than 2^28 steps");
    a->steps = calloc(steps, sizeof *a->steps);
    a->keys = calloc(steps, sizeof *a->keys);
    a->committed = calloc((size_t)h->op_count + 1, sizeof *a->committed);
    a->key_index = json_object();
    a->append_index = json_object();
    if (a->steps == NULL || a->keys == NULL || a->committed == NULL || a->key_index == NULL || a->append_index == NULL)
        return txn_out_of_memory(a);
    for (uint32_t i = 0; i < h->op_count; i++)
        if (h->ops[i].f == HISTORY_TXN && !keys_register(a, &h->ops[i])) return false;
    for (uint32_t i = 0; i < h->op_count; i++) {
        const struct history_op *op = &h->ops[i];
        struct txn_key *key = key_find(a, h->keys[op->key]);
        if (op->f != HISTORY_TXN && key == NULL) continue;
        judged[i] = true;
        a->committed[i] = op->outcome == HISTORY_OK;
        if (!(op->f == HISTORY_TXN ? transaction_add(a, i) : single_add(a, i, key))) return false;
    }
    return true;
}
