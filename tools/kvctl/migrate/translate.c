#include "tools/kvctl/migrate/translate.h"

#include <stdckdint.h>
#include <strings.h>

#include "client/base/text.h"
#include "server/commands/rdb/reader.h"
#include "server/commands/rdb/writer.h"

#define SUSPENSION_MS UINT64_C(1000000000000000000)

const char translate_malformed[] = "its arguments are of an unknown form";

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

static struct kv_keys keys_of(const struct write *w)
{
    enum kv_op op = kv_op_find(w->name);
    return kv_op_is_redis(op) ? kv_op_key_args(kv_op_info(op), w->args, w->count) : (struct kv_keys){0};
}

struct kv_slice write_key(const struct write *w)
{
    struct kv_keys keys = keys_of(w);
    return keys.count > 0 ? kv_keys_at(&keys, 0) : w->count > 0 ? w->args[0] : kv_str("");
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
    if (!kv_parse_i64(text, &ms) || ckd_mul(&ms, ms, form->unit_ms) ||
        (form->is_relative && ckd_add(&ms, ms, (int64_t)wall_ms)))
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
    if (w->count < 2 || !options_parse(w, 2, w->count, wall_ms, &options)) return translate_malformed;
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
        return translate_malformed;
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
        return translate_malformed;
    bool is_plain = options.deadline_ms == 0 && !options.keeps_deadline;
    transaction_command(out, is_plain ? KV_OP_HSET : KV_OP_HSETEX, w->args, 1);
    if (!is_plain) transaction_put(out, kv_str(options.deadline_ms == 0 ? "KEEPTTL" : "PXAT"));
    if (options.deadline_ms != 0) transaction_put_number(out, options.deadline_ms);
    for (uint64_t i = is_plain ? 2 : 0; i < 2 + 2 * pairs; i++) transaction_put(out, w->args[at + i]);
    return NULL;
}

/* HPEXPIREAT key time [condition] FIELDS count field.. A condition may have failed for some fields, so it stays. */
static const char *translate_hpexpireat(const struct write *w, uint64_t wall_ms, struct transaction *out)
{
    uint64_t deadline_ms = w->count >= 5 ? deadline_of(&time_forms[FORM_ABSOLUTE], w->args[1], wall_ms) : 0;
    if (deadline_ms == 0) return translate_malformed;
    transaction_command(out, KV_OP_HPEXPIREAT, w->args, 1);
    transaction_put_number(out, deadline_ms);
    for (uint32_t i = 2; i < w->count; i++) transaction_put(out, w->args[i]);
    return NULL;
}

static enum kv_err suspended_write(void *context, const struct rdb_item *item)
{
    struct rdb_item suspended = *item;
    if (item->kind == RDB_UNSUPPORTED) return KV_TOO_BIG;
    if (item->kind == RDB_KEY) suspended.has_field_deadlines = true;
    else if (item->time_ms != 0) suspended.time_ms = deadline_suspend(item->time_ms);
    rdb_write(context, &suspended);
    return KV_OK;
}

/* Suspends the deadlines of its fields. One that does not parse stays as it is, for kvd to refuse. */
static void payload_put(struct transaction *out, struct kv_slice payload)
{
    struct kv_buf bytes = {0};
    struct rdb_writer writer = {.out = &bytes, .dialect = RDB_VALKEY_9, .is_payload = true};
    struct rdb_reader reader = {.item = suspended_write, .context = &writer, .bytes_max = 256 << 20, .input = payload};
    enum kv_err err = rdb_payload_has_field_deadlines(payload) ? rdb_read_payload(&reader) : KV_NOT_FOUND;
    if (err == KV_OK) rdb_write_payload_end(&bytes, writer.dialect);
    out->failed |= bytes.failed || err == KV_NO_MEMORY;
    transaction_put(out, err == KV_OK ? kv_buf_slice(&bytes) : payload);
    rdb_writer_free(&writer);
    kv_buf_free(&bytes);
}

/* RESTORE key ttl payload options */
static const char *translate_restore(const struct write *w, uint64_t wall_ms, struct transaction *out)
{
    if (w->count < 3) return translate_malformed;
    uint32_t form = FORM_RELATIVE;
    for (uint32_t i = 3; i < w->count; i++)
        if (word_is(w->args[i], "ABSTTL")) form = FORM_ABSOLUTE;
    transaction_command(out, KV_OP_RESTORE, w->args, 1);
    transaction_put_number(out, word_is(w->args[1], "0") ? 0 : deadline_of(&time_forms[form], w->args[1], wall_ms));
    payload_put(out, w->args[2]);
    transaction_put(out, kv_str("REPLACE"));
    transaction_put(out, kv_str("ABSTTL"));
    return NULL;
}

/* EXPIRE and SETEX, in all their units. */
static const char *translate_timed(const struct write *w, uint64_t wall_ms, struct transaction *out)
{
    for (const struct time_form *form = time_forms; form < time_forms + FORM_COUNT; form++) {
        bool sets = form->setter != NULL && word_is(w->name, form->setter);
        if (!sets && !word_is(w->name, form->command)) continue;
        uint64_t deadline_ms = w->count >= 2U + sets ? deadline_of(form, w->args[1], wall_ms) : 0;
        if (deadline_ms == 0) break;
        if (sets) {
            set_append(out, w->args[0], w->args[2], (struct set_options){.deadline_ms = deadline_ms});
        } else {
            transaction_command(out, KV_OP_PEXPIREAT, w->args, 1);
            transaction_put_number(out, deadline_ms);
        }
        return NULL;
    }
    return translate_malformed;
}

static const char *translate_plain(const struct write *w, uint64_t wall_ms, struct transaction *out)
{
    (void)wall_ms;
    enum kv_op op = kv_op_find(w->name);
    if (kv_op_is_script(op)) return "the source sends scripts instead of their effects (lua-replicate-commands)";
    if (!kv_op_is_redis(op) || !kv_op_has(op, KV_CMD_MULTI)) return "kvd has no such command";
    if (w->count == 0) return translate_malformed;
    transaction_command(out, op == KV_OP_MSETNX ? KV_OP_MSET : op, w->args, w->count);
    return NULL;
}

/* Within one database. */
static const char *translate_copy(const struct write *w, uint64_t wall_ms, struct transaction *out)
{
    (void)wall_ms;
    if (w->count < 2) return translate_malformed;
    transaction_command(out, KV_OP_COPY, w->args, 2);
    transaction_put(out, kv_str("REPLACE"));
    return NULL;
}

/* HGETDEL key FIELDS count field.. */
static const char *translate_hgetdel(const struct write *w, uint64_t wall_ms, struct transaction *out)
{
    (void)wall_ms;
    if (w->count < 4 || !word_is(w->args[1], "FIELDS")) return translate_malformed;
    transaction_command(out, KV_OP_HDEL, w->args, 1);
    for (uint32_t i = 3; i < w->count; i++) transaction_put(out, w->args[i]);
    return NULL;
}

/* A pop of many elements becomes the removal of a range, which has no reply that could be too large. */
static const char *translate_pop(const struct write *w, uint64_t wall_ms, struct transaction *out)
{
    int64_t count = 0;
    if (w->count != 2 || !kv_parse_i64(w->args[1], &count) || count < 2) return translate_plain(w, wall_ms, out);
    enum kv_op op = kv_op_find(w->name);
    int64_t range[2] = {0, -1};
    if (op == KV_OP_LPOP) range[0] = count;
    else if (op == KV_OP_RPOP) range[1] = -count - 1;
    else if (op == KV_OP_ZPOPMIN) range[1] = count - 1;
    else range[0] = -count;
    transaction_command(out, op == KV_OP_LPOP || op == KV_OP_RPOP ? KV_OP_LTRIM : KV_OP_ZREMRANGEBYRANK, w->args, 1);
    char text[21];
    for (size_t i = 0; i < 2; i++) transaction_put(out, kv_slice(text, kv_format_i64(range[i], text)));
    return NULL;
}

static void bitop_append(struct transaction *out, const char *operation, struct kv_slice target, struct kv_slice left,
                         struct kv_slice right)
{
    transaction_command(out, KV_OP_BITOP, (struct kv_slice[]){kv_str(operation), target, left, right}, 4);
}

/* Redis 8.2 adds ONE, the bits that exactly one source has, and three operations on the first source and the union of
 * the others. */
static const char *translate_bitop(const struct write *w, uint64_t wall_ms, struct transaction *out)
{
    if (w->count < 3) return translate_malformed;
    bool is_one = word_is(w->args[0], "ONE"), is_andor = word_is(w->args[0], "ANDOR");
    bool is_diff = word_is(w->args[0], "DIFF");
    if (!is_one && !is_andor && !is_diff && !word_is(w->args[0], "DIFF1")) return translate_plain(w, wall_ms, out);
    struct kv_slice target = w->args[1], first = w->args[2], any = kv_str(CHECKPOINT_KEY ":any");
    struct kv_slice both = kv_str(CHECKPOINT_KEY ":both"), twice = kv_str(CHECKPOINT_KEY ":twice");
    for (uint32_t i = is_one ? 2 : 3; i < w->count; i++) {
        if (is_one) bitop_append(out, "AND", both, any, w->args[i]);
        if (is_one) bitop_append(out, "OR", twice, twice, both);
        bitop_append(out, "OR", any, any, w->args[i]);
    }
    if (!is_one) bitop_append(out, "AND", is_andor ? target : twice, first, any);
    if (!is_andor) bitop_append(out, "XOR", target, is_diff ? first : any, twice);
    transaction_command(out, KV_OP_DEL, (struct kv_slice[]){any, both, twice}, 3);
    return NULL;
}

/* Writes that kvd does not take as they are. A row without a function has no effect on what kvd stores, or else says
 * why kvd cannot apply it. round.c takes the writes that span databases or slots, and FUNCTION. */
static const struct translation {
    const char *name;
    const char *(*run)(const struct write *w, uint64_t wall_ms, struct transaction *out);
    const char *why;
} translations[] = {
    {"SET", translate_set, NULL},
    {"PEXPIREAT", translate_timed, NULL},
    {"EXPIREAT", translate_timed, NULL},
    {"PEXPIRE", translate_timed, NULL},
    {"EXPIRE", translate_timed, NULL},
    {"PSETEX", translate_timed, NULL},
    {"SETEX", translate_timed, NULL},
    {"MSETEX", translate_msetex, NULL},
    {"BITOP", translate_bitop, NULL},
    {"COPY", translate_copy, NULL},
    {"RESTORE", translate_restore, NULL},
    {"RESTORE-ASKING", translate_restore, NULL},
    {"LPOP", translate_pop, NULL},
    {"RPOP", translate_pop, NULL},
    {"ZPOPMIN", translate_pop, NULL},
    {"ZPOPMAX", translate_pop, NULL},
    {"HSETEX", translate_hsetex, NULL},
    {"HGETDEL", translate_hgetdel, NULL},
    {"HPEXPIREAT", translate_hpexpireat, NULL},
    {"XADD", translate_xadd, NULL},
    {"XTRIM", translate_xadd, NULL},
    {"XDELEX", translate_xdelex, NULL},
    {"XACKDEL", translate_xdelex, NULL},
    {"XCLAIM", translate_xclaim, NULL},
    {"XNACK", translate_xnack, NULL},
    {"XCFGSET", NULL, NULL}, /* both are about the ids that XADD IDMP remembers */
    {"XIDMPRECORD", NULL, NULL},
    {"PFDEBUG", NULL, NULL}, /* changes only the encoding */
};

const char *translate(const struct write *w, uint64_t wall_ms, struct transaction *out)
{
    struct kv_keys keys = keys_of(w);
    bool names_checkpoint = w->count > 0 && kv_slice_eq(w->args[0], kv_str(CHECKPOINT_KEY));
    for (uint32_t i = 0; i < keys.count; i++)
        names_checkpoint = names_checkpoint || kv_slice_eq(kv_keys_at(&keys, i), kv_str(CHECKPOINT_KEY));
    if (names_checkpoint) return "the key " CHECKPOINT_KEY " holds the checkpoint";
    for (const struct translation *t = translations; t < translations + sizeof translations / sizeof *t; t++)
        if (word_is(w->name, t->name)) return t->run != NULL ? t->run(w, wall_ms, out) : t->why;
    return translate_plain(w, wall_ms, out);
}
