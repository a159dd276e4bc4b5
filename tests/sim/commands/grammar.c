#include "tests/sim/commands/grammar.h"

#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/text.h"

/* While a command is built its bytes may move, so `args` holds only sizes until seal(). */
enum { ANY_PERCENT = 12, FOREIGN_PERCENT = 6, WILD_PERCENT = 15, RAW_BYTES_MAX = 24, SHOWN_BYTES_MAX = 24 };

struct expansion {
    struct grammar *g;
    struct grammar_command *out;
    uint32_t repetition;
};

uint32_t grammar_below(struct grammar *g, uint32_t n)
{
    assert(n > 0);
    size_t size = n > UINT8_MAX ? 2 : 1;
    if (g->tape.size < size) {
        g->tape.size = 0;
        return (uint32_t)(kv_random_next(&g->random) % n);
    }
    uint32_t drawn = g->tape.data[0] + (size == 2 ? (uint32_t)g->tape.data[1] << 8 : 0);
    g->tape = kv_slice(g->tape.data + size, g->tape.size - size);
    return drawn % n;
}

static bool chance(struct grammar *g, uint32_t percent)
{
    return grammar_below(g, 100) >= 100 - percent;
}

static struct kv_slice after(struct kv_slice text, size_t count)
{
    return kv_slice(text.data + count, text.size - count);
}

static size_t find(struct kv_slice text, const char *characters)
{
    size_t at = 0;
    while (at < text.size && strchr(characters, text.data[at]) == NULL) at++;
    return at;
}

/* One of the parts of `text` between separators. */
static struct kv_slice pick(struct grammar *g, struct kv_slice text, const char *separator)
{
    uint32_t count = 1;
    for (size_t i = 0; i < text.size; i++) count += text.data[i] == (uint8_t)*separator;
    for (uint32_t skipped = count == 1 ? 0 : grammar_below(g, count); skipped > 0; skipped--)
        text = after(text, find(text, separator) + 1);
    return kv_slice(text.data, find(text, separator));
}

/* ---- words ---- */

static void append_word(struct expansion *e, struct kv_slice word);

static void append_class(struct expansion *e, struct kv_slice name)
{
    struct grammar *g = e->g;
    struct kv_buf *bytes = &e->out->bytes;
    if (kv_slice_eq(name, kv_str("k"))) {
        kv_buf_append_slice(bytes, g->keys[grammar_below(g, g->key_count)]);
    } else if (kv_slice_eq(name, kv_str("base"))) {
        kv_buf_append_slice(bytes, g->keys[0]);
    } else if (kv_slice_eq(name, kv_str("seq"))) {
        kv_buf_printf(bytes, "%u", e->repetition);
    } else if (kv_slice_eq(name, kv_str("rising"))) {
        kv_buf_printf(bytes, "%u", 1 + g->count / 12);
    } else {
        const struct grammar_class *c = grammar_classes;
        while (c->name != NULL && !kv_slice_eq(name, kv_str(c->name))) c++;
        assert(c->name != NULL);
        bool is_wild = c->wild_words != NULL && !g->is_repeatable && chance(g, WILD_PERCENT);
        append_word(e, pick(g, kv_str(is_wild ? c->wild_words : c->words), " "));
    }
}

static void append_word(struct expansion *e, struct kv_slice word)
{
    struct kv_buf *bytes = &e->out->bytes;
    size_t caret = find(word, "^");
    int64_t times = 1;
    if (caret < word.size && kv_parse_i64(after(word, caret + 1), &times)) word.size = caret;
    if (kv_slice_eq(word, kv_str("''"))) return;
    size_t start = bytes->size;
    for (size_t i = 0; i < word.size; i++) {
        uint8_t byte = word.data[i];
        if (byte == '<') {
            size_t size = find(after(word, i + 1), ">");
            append_class(e, kv_slice(word.data + i + 1, size));
            i += size + 1;
            continue;
        }
        if (byte == '%' && kv_hex_decode(kv_slice(word.data + i + 1, 2), &byte, 1)) i += 2;
        kv_buf_append_u8(bytes, byte);
    }
    size_t once = bytes->size - start, more = once * (size_t)(times - 1);
    uint8_t *room = kv_buf_reserve(bytes, more);
    assert(room != NULL);
    for (size_t i = 0; i < more; i++) room[i] = (room - once)[i];
    kv_buf_commit(bytes, more);
}

static void add_argument(struct expansion *e, struct kv_slice word)
{
    struct grammar_command *c = e->out;
    size_t start = c->bytes.size;
    assert(c->arg_count < GRAMMAR_ARGS_MAX);
    append_word(e, word);
    c->args[c->arg_count++].size = c->bytes.size - start;
}

static void add_counted_keys(struct expansion *e)
{
    char digit = (char)('1' + grammar_below(e->g, 3));
    add_argument(e, kv_slice(&digit, 1));
    for (; digit > '0'; digit--) add_argument(e, kv_str("<k>"));
}

/* ---- forms ---- */

/* The size of the bracketed group at the front, with its brackets. */
static size_t group_size(struct kv_slice form)
{
    size_t size = 0;
    int depth = 0;
    do {
        assert(size < form.size);
        depth += (strchr("[{(", form.data[size]) != NULL) - (strchr("]})", form.data[size]) != NULL);
        size++;
    } while (depth > 0);
    return size;
}

static uint32_t repetitions(struct grammar *g, uint8_t bracket)
{
    if (bracket == '[') return grammar_below(g, 2);
    return bracket == '{' ? 1 + grammar_below(g, 4) : 20 + grammar_below(g, 61);
}

static void expand(struct expansion *e, struct kv_slice form)
{
    for (size_t size; form.size > 0; form = after(form, size)) {
        size = find(form, " [{(");
        if (kv_slice_eq(kv_slice(form.data, size), kv_str("<counted>"))) {
            add_counted_keys(e);
        } else if (size > 0) {
            add_argument(e, pick(e->g, kv_slice(form.data, size), "|"));
        } else if (form.data[0] == ' ') {
            size = 1;
        } else {
            size = group_size(form);
            for (uint32_t i = 1, count = repetitions(e->g, form.data[0]); i <= count; i++)
                expand(&(struct expansion){e->g, e->out, i}, kv_slice(form.data + 1, size - 2));
        }
    }
}

static void seal(struct grammar_command *c)
{
    kv_buf_append_u8(&c->bytes, 0); /* so that empty arguments have an address too */
    assert(!c->bytes.failed);
    const uint8_t *at = kv_buf_slice(&c->bytes).data;
    for (uint32_t i = 0; i < c->arg_count; at += c->args[i++].size) c->args[i].data = at;
}

static void add_bad_argument(struct expansion *e)
{
    struct grammar *g = e->g;
    size_t size = g->tape.size > 0 ? grammar_below(g, 2 * RAW_BYTES_MAX) : 0;
    if (size == 0 || size > RAW_BYTES_MAX || size > g->tape.size) {
        add_argument(e, kv_str("<bad>"));
        return;
    }
    kv_buf_append(&e->out->bytes, g->tape.data, size);
    e->out->args[e->out->arg_count++].size = size;
    g->tape = after(g->tape, size);
}

/* The last argument is a bad one. It is dropped, or moved to a random place; an argument there may be dropped too. */
static void make_mistake(struct grammar *g, struct grammar_command *c)
{
    struct kv_slice bad = c->args[--c->arg_count];
    uint32_t at = grammar_below(g, c->arg_count + 1);
    uint32_t removed = at < c->arg_count ? grammar_below(g, 2) : 0, added = grammar_below(g, 3) != 0;
    memmove(c->args + at + added, c->args + at + removed, (c->arg_count - at - removed) * sizeof *c->args);
    if (added == 1) c->args[at] = bad;
    c->arg_count = c->arg_count + added - removed;
}

static void build(struct grammar *g, enum kv_op op, struct kv_slice form, bool has_mistake, struct grammar_command *out)
{
    struct expansion e = {g, out, 0};
    out->op = op;
    out->arg_count = 0;
    kv_buf_clear(&out->bytes);
    expand(&e, form);
    if (has_mistake) add_bad_argument(&e);
    seal(out);
    if (has_mistake) make_mistake(g, out);
}

void grammar_expand(struct grammar *g, enum kv_op op, const char *form, struct grammar_command *out)
{
    build(g, op, kv_str(form), false, out);
}

/* ---- commands ---- */

static const struct grammar_rule *pick_rule(struct grammar *g)
{
    enum grammar_family family = chance(g, ANY_PERCENT) ? GRAMMAR_ANY : g->family;
    if (g->family_length > 0 && chance(g, FOREIGN_PERCENT)) family = grammar_below(g, GRAMMAR_FAMILY_COUNT);
    uint32_t total = 0;
    const struct grammar_rule *r;
    for (r = grammar_rules; r->op != KV_OP_NONE; r++) total += r->family == family ? r->weight : 0;
    uint32_t drawn = grammar_below(g, total);
    for (r = grammar_rules; r->family != family || drawn >= r->weight; r++)
        drawn -= r->family == family ? r->weight : 0;
    return r;
}

void grammar_next(struct grammar *g, struct grammar_command *out)
{
    if (g->family_length > 0 && grammar_below(g, g->family_length) == g->family_length - 1) {
        g->family = grammar_below(g, GRAMMAR_FAMILY_COUNT);
        g->count = 0;
    }
    /* A new family begins by freeing some keys for its type; the others keep the old one. */
    if (g->count++ < 2 && g->family_length > 0 && (g->accepts == NULL || g->accepts(KV_OP_DEL))) {
        grammar_expand(g, KV_OP_DEL, "{<k>}", out);
        return;
    }
    for (;;) {
        const struct grammar_rule *r = pick_rule(g);
        struct kv_slice form = pick(g, kv_str(r->forms), ";");
        if (form.data[0] == ' ') form = after(form, 1);
        uint8_t mark = form.data[0];
        if ((g->accepts != NULL && !g->accepts(r->op)) || (mark == '?' && g->is_repeatable)) continue;
        if (r->is_of_redis_8 && g->is_for_valkey) continue;
        bool has_mistake = chance(g, g->mistake_percent) && !(mark == '!' && g->is_repeatable);
        build(g, r->op, after(form, mark == '?' || mark == '!'), has_mistake, out);
        return;
    }
}

bool grammar_reply_varies(enum kv_op op)
{
    return kv_op_has(op, KV_CMD_VARIES);
}

void grammar_show(const struct grammar_command *c, struct kv_buf *out)
{
    kv_buf_append_text(out, kv_op_info(c->op)->name);
    for (const struct kv_slice *arg = c->args; arg < c->args + c->arg_count; arg++) {
        size_t skipped = arg->size > SHOWN_BYTES_MAX ? arg->size - SHOWN_BYTES_MAX / 2 : 0;
        kv_buf_append_text(out, arg->size == 0 ? " ''" : " ");
        if (skipped > 0) kv_buf_printf(out, "(%zu bytes)", skipped);
        for (const uint8_t *at = arg->data + skipped; at < arg->data + arg->size; at++)
            kv_buf_printf(out, *at > ' ' && *at < 127 ? "%c" : "%%%02x", *at);
    }
}
