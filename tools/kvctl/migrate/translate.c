#include "tools/kvctl/migrate/translate.h"

#include <strings.h>

#include "client/base/text.h"

#define SUSPENSION_MS UINT64_C(1000000000000000000)

static const char malformed[] = "its arguments are of an unknown form";

uint64_t deadline_suspend(uint64_t deadline_ms)
{
    if (deadline_ms < SUSPENSION_MS) return deadline_ms + SUSPENSION_MS;
    return deadline_ms < 2 * SUSPENSION_MS ? 2 * SUSPENSION_MS : deadline_ms; /* 31 million years or more from now */
}

uint64_t deadline_resume(uint64_t stored_ms)
{
    return stored_ms > SUSPENSION_MS && stored_ms < 2 * SUSPENSION_MS ? stored_ms - SUSPENSION_MS : stored_ms;
}

bool word_is(struct kv_slice word, const char *name)
{
    return word.size == strlen(name) && strncasecmp((const char *)word.data, name, word.size) == 0;
}

static const struct time_form {
    const char *option, *command, *setter;
    int64_t unit_ms;
    bool is_relative; /* only servers before Redis 7 send these */
} time_forms[] = {{"PXAT", "PEXPIREAT", NULL, 1, false},
                  {"EXAT", "EXPIREAT", NULL, 1000, false},
                  {"PX", "PEXPIRE", "PSETEX", 1, true},
                  {"EX", "EXPIRE", "SETEX", 1000, true}};
enum { FORM_ABSOLUTE = 0, FORM_RELATIVE = 2, FORM_COUNT = sizeof time_forms / sizeof time_forms[0] };

/* Suspended; 0: malformed. */
static uint64_t deadline_of(const struct time_form *form, struct kv_slice text, uint64_t wall_ms)
{
    int64_t ms = 0;
    if (!kv_parse_i64(text, &ms) || __builtin_mul_overflow(ms, form->unit_ms, &ms) ||
        (form->is_relative && __builtin_add_overflow(ms, (int64_t)wall_ms, &ms)))
        return 0;
    return deadline_suspend(ms > 0 ? (uint64_t)ms : 1);
}

struct set_options {
    uint64_t deadline_ms;
    bool keeps_deadline;
};

/* Reads the arguments from `at` up to `end`. */
static bool options_parse(const struct write *w, uint32_t at, uint32_t end, uint64_t wall_ms, struct set_options *out)
{
    for (; at < end; at++) {
        struct kv_slice word = w->args[at];
        uint32_t form = 0;
        while (form < FORM_COUNT && !word_is(word, time_forms[form].option)) form++;
        if (form < FORM_COUNT) {
            out->deadline_ms = ++at < end ? deadline_of(&time_forms[form], w->args[at], wall_ms) : 0;
            if (out->deadline_ms == 0) return false;
        } else if (word_is(word, "KEEPTTL")) {
            out->keeps_deadline = true;
        } else if (word_is(word, "IFEQ") || word_is(word, "IFNE") || word_is(word, "IFDEQ") || word_is(word, "IFDNE")) {
            at++;
        } else if (!word_is(word, "NX") && !word_is(word, "XX") && !word_is(word, "GET") && !word_is(word, "FNX") &&
                   !word_is(word, "FXX")) {
            return false;
        }
    }
    return true;
}

static void set_append(struct transaction *out, struct kv_slice key, struct kv_slice value, struct set_options options)
{
    transaction_command(out, KV_OP_SET, &key, 1);
    transaction_put(out, value);
    if (options.keeps_deadline) transaction_put(out, kv_str("KEEPTTL"));
    if (options.deadline_ms == 0) return;
    transaction_put(out, kv_str("PXAT"));
    transaction_put_number(out, options.deadline_ms);
}

static const char *translate_set(const struct write *w, uint64_t wall_ms, struct transaction *out)
{
    struct set_options options = {0};
    if (w->count < 2 || !options_parse(w, 2, w->count, wall_ms, &options)) return malformed;
    set_append(out, w->args[0], w->args[1], options);
    return NULL;
}

/* MSETEX count key value.. options */
static const char *translate_msetex(const struct write *w, uint64_t wall_ms, struct transaction *out)
{
    struct set_options options = {0};
    uint64_t pairs = 0;
    if (w->count == 0 || !kv_parse_u64(w->args[0], &pairs) || pairs > (w->count - 1) / 2 ||
        !options_parse(w, 1 + 2 * (uint32_t)pairs, w->count, wall_ms, &options))
        return malformed;
    for (uint64_t i = 0; i < pairs; i++) set_append(out, w->args[1 + 2 * i], w->args[2 + 2 * i], options);
    return NULL;
}

/* HSETEX key options FIELDS count field value..; Redis 8 sends HINCRBYFLOAT in this form too. */
static const char *translate_hsetex(const struct write *w, uint64_t wall_ms, struct transaction *out)
{
    struct set_options options = {0};
    uint32_t at = 1;
    uint64_t pairs = 0;
    while (at < w->count && !word_is(w->args[at], "FIELDS")) at++;
    if (at + 2 > w->count || !kv_parse_u64(w->args[at + 1], &pairs) || pairs > (w->count - at - 2) / 2 ||
        !options_parse(w, 1, at, wall_ms, &options) ||
        !options_parse(w, at + 2 + 2 * (uint32_t)pairs, w->count, wall_ms, &options))
        return malformed;
    transaction_command(out, KV_OP_HSET, w->args, 1);
    for (uint64_t i = 0; i < 2 * pairs; i++) transaction_put(out, w->args[at + 2 + i]);
    return options.deadline_ms == 0 ? NULL : "kvd has no deadlines of hash fields";
}

/* RESTORE key ttl payload options */
static const char *translate_restore(const struct write *w, enum kv_op op, uint64_t wall_ms, struct transaction *out)
{
    if (w->count < 3) return malformed;
    uint32_t form = FORM_RELATIVE;
    for (uint32_t i = 3; i < w->count; i++)
        if (word_is(w->args[i], "ABSTTL")) form = FORM_ABSOLUTE;
    transaction_command(out, op, w->args, 1);
    transaction_put_number(out, word_is(w->args[1], "0") ? 0 : deadline_of(&time_forms[form], w->args[1], wall_ms));
    transaction_put(out, w->args[2]);
    transaction_put(out, kv_str("REPLACE"));
    transaction_put(out, kv_str("ABSTTL"));
    return NULL;
}

/* The source makes an approximate trim exact but leaves its LIMIT in, which only a replica accepts. KEEPREF is the
 * default, and the ids of IDMP only prevent duplicates. */
static void translate_trim(const struct write *w, enum kv_op op, struct transaction *out)
{
    transaction_command(out, op, w->args, 1);
    uint32_t at = 1;
    for (; at < w->count; at++) {
        struct kv_slice word = w->args[at];
        if (word_is(word, "LIMIT") || word_is(word, "IDMPAUTO")) at++;
        else if (word_is(word, "IDMP")) at += 2;
        else if (word_is(word, "KEEPREF")) continue;
        else if (word_is(word, "NOMKSTREAM")) transaction_put(out, word);
        else if ((word_is(word, "MAXLEN") || word_is(word, "MINID")) && at + 1 < w->count) {
            transaction_put(out, word);
            at += at + 2 < w->count && (word_is(w->args[at + 1], "=") || word_is(w->args[at + 1], "~")) ? 2 : 1;
            transaction_put(out, w->args[at]);
        } else break;
    }
    for (; at < w->count; at++) transaction_put(out, w->args[at]);
}

static const char *translate_copy(const struct write *w, uint32_t database, struct transaction *out)
{
    uint64_t number = 0;
    if (w->count < 2) return malformed;
    for (uint32_t i = 2; i + 1 < w->count; i++)
        if (word_is(w->args[i], "DB") && (!kv_parse_u64(w->args[i + 1], &number) || number != database))
            return "kvd cannot copy between databases";
    transaction_command(out, KV_OP_COPY, w->args, 2);
    transaction_put(out, kv_str("REPLACE"));
    return NULL;
}

const char *translate(const struct write *w, uint32_t database, uint64_t wall_ms, struct transaction *out)
{
    if (word_is(w->name, "SET")) return translate_set(w, wall_ms, out);
    if (word_is(w->name, "MSETEX")) return translate_msetex(w, wall_ms, out);
    if (word_is(w->name, "HSETEX")) return translate_hsetex(w, wall_ms, out);
    if (word_is(w->name, "COPY")) return translate_copy(w, database, out);
    for (const struct time_form *form = time_forms; form < time_forms + FORM_COUNT; form++) {
        bool sets = form->setter != NULL && word_is(w->name, form->setter);
        if (!sets && !word_is(w->name, form->command)) continue;
        uint64_t deadline_ms = w->count >= 2U + sets ? deadline_of(form, w->args[1], wall_ms) : 0;
        if (deadline_ms == 0) return malformed;
        if (sets) {
            set_append(out, w->args[0], w->args[2], (struct set_options){.deadline_ms = deadline_ms});
        } else {
            transaction_command(out, KV_OP_PEXPIREAT, w->args, 1);
            transaction_put_number(out, deadline_ms);
        }
        return NULL;
    }
    enum kv_op op = kv_op_find(w->name);
    if (kv_op_is_script(op)) return "the source sends scripts instead of their effects (lua-replicate-commands)";
    if (!kv_op_is_redis(op) || !kv_op_has(op, KV_CMD_MULTI)) return "kvd has no such command";
    if (w->count == 0) return malformed;
    if (strcmp(kv_op_info(op)->name, "RESTORE") == 0) return translate_restore(w, op, wall_ms, out);
    if (op == KV_OP_XADD || op == KV_OP_XTRIM) translate_trim(w, op, out);
    else transaction_command(out, op, w->args, w->count);
    return NULL;
}
