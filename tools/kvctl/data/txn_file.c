#include "tools/kvctl/data/txn_file.h"

#include <errno.h>
#include <stdarg.h>
#include <strings.h>

#include "client/base/text.h"
#include "client/kv_client.h"
#include "tools/kvctl/data/txn_syntax.h"

enum { FILE_BYTES_MAX = 64 << 20, READ_BYTES = 64 << 10, LINE_WORDS_MAX = 2 * KV_TXN_KEYS_MAX + 1 };

bool txn_file_fail(struct txn_file *f, const char *format, ...)
{
    char text[KV_TEXT_BYTES];
    va_list list;
    va_start(list, format);
    (void)vsnprintf(text, sizeof text, format, list);
    va_end(list);
    struct kv_buf shown = {0};
    for (const char *c = text; *c != '\0'; c++)
        kv_buf_append_u8(&shown, (uint8_t)*c < ' ' || *c == 0x7f ? '?' : (uint8_t)*c);
    kv_buf_append_u8(&shown, 0);
    const char *why = shown.failed ? "out of memory" : (const char *)shown.data;
    if (f->line == 0) kvctl_say(f->k, "%s: %s", f->name, why);
    else kvctl_say(f->k, "%s:%u: %s", f->name, f->line, why);
    kv_buf_free(&shown);
    f->has_failed = true;
    return false;
}

void txn_file_open(struct txn_file *f, struct kvctl *k, const char *path)
{
    bool is_stdin = strcmp(path, "-") == 0;
    *f = (struct txn_file){.k = k, .name = is_stdin ? "stdin" : path};
    FILE *in = is_stdin ? stdin : fopen(path, "rbe");
    if (in == NULL) {
        txn_file_fail(f, "%s", strerror(errno));
        return;
    }
    for (uint8_t *room; !feof(in) && !ferror(in) && f->text.size <= FILE_BYTES_MAX;) {
        room = kv_buf_reserve(&f->text, READ_BYTES);
        if (room == NULL) break;
        kv_buf_commit(&f->text, fread(room, 1, READ_BYTES, in));
    }
    if (ferror(in)) txn_file_fail(f, "%s", strerror(errno));
    if (is_stdin) clearerr(in);
    else fclose(in);
    if (f->text.size > 0 && memchr(f->text.data, '\n', f->text.size) == NULL) /* CR alone ends its lines */
        for (uint8_t *c = f->text.data; c < f->text.data + f->text.size; c++) *c = *c == '\r' ? '\n' : *c;
    kv_buf_append_u8(&f->text, '\n');
    f->words = kv_arena_alloc(&f->memory, LINE_WORDS_MAX * sizeof *f->words);
    if (f->text.size > FILE_BYTES_MAX) txn_file_fail(f, "over %d MiB", FILE_BYTES_MAX >> 20);
    else if (f->text.failed || f->words == NULL) txn_file_fail(f, "out of memory");
    else if (f->text.size > 3 && memcmp(f->text.data, "\xEF\xBB\xBF", 3) == 0) kv_buf_consume(&f->text, 3);
}

void txn_file_close(struct txn_file *f)
{
    kv_buf_free(&f->text);
    kv_arena_free(&f->memory);
}

bool txn_file_next(struct txn_file *f)
{
    while (!f->has_failed && f->text.size > 0) {
        char *line = (char *)f->text.data + f->text.start, why[ARGS_WHY_BYTES];
        size_t size = (size_t)((char *)memchr(line, '\n', f->text.size) - line);
        line[size] = '\0';
        f->line++;
        if (strlen(line) != size) return txn_file_fail(f, "a zero byte; is this a text file in UTF-8?");
        char *storage = kv_arena_alloc(&f->memory, size + 2);
        if (storage == NULL) return txn_file_fail(f, "out of memory");
        int count = args_split(line, storage, size + 2, f->words, LINE_WORDS_MAX, why);
        if (count < 0) return txn_file_fail(f, "%s", why);
        kv_buf_consume(&f->text, size + 1);
        f->word_count = (uint32_t)count;
        if (count > 0) return true;
    }
    return false;
}

static bool is_word(const struct txn_file *f, uint32_t i, const char *word)
{
    return i < f->word_count && strcasecmp(f->words[i], word) == 0;
}

static bool parse_bound(struct txn_file *f, struct kv_txn_condition *c)
{
    const char *sign = f->words[2];
    bool is_lower = sign[0] == '>', is_strict = sign[1] == '\0';
    c->test = is_lower ? KV_TXN_AT_LEAST : KV_TXN_AT_MOST;
    if (!kv_parse_i64(kv_str(f->words[3]), &c->number) ||
        (is_strict && c->number == (is_lower ? INT64_MAX : INT64_MIN)))
        return txn_file_fail(f, "%.40s is not a whole number of 64 bits", f->words[3]);
    if (is_strict) c->number += is_lower ? 1 : -1;
    return true;
}

static bool parse_condition(struct txn_file *f, struct kv_txn_condition *c)
{
    if (f->word_count > 1) c->key = kv_str(f->words[1]);
    if (f->word_count == 3 && (is_word(f, 2, "exists") || is_word(f, 2, "absent"))) {
        c->test = is_word(f, 2, "exists") ? KV_TXN_EXISTS : KV_TXN_VERSION;
        return true;
    }
    if (f->word_count == 4 && (is_word(f, 2, "=") || is_word(f, 2, "=="))) {
        c->test = KV_TXN_EQUALS;
        c->value = kv_str(f->words[3]);
        return true;
    }
    if (f->word_count == 4 && is_word(f, 2, "version"))
        return kv_version_parse(kv_str(f->words[3]), &c->version) ||
               txn_file_fail(f, "%.40s is not a version, as get -o json prints it", f->words[3]);
    if (f->word_count == 4 && (is_word(f, 2, ">=") || is_word(f, 2, ">") || is_word(f, 2, "<=") || is_word(f, 2, "<")))
        return parse_bound(f, c);
    return txn_file_fail(f, "a condition is: if KEY exists | absent | = VALUE | version EPOCH:INDEX | >= N | <= N");
}

/* put KEY VALUE [ttl DURATION] becomes SET KEY VALUE [PX MS]. */
static bool parse_put(struct txn_file *f, struct kv_slice *args)
{
    uint64_t ns;
    char digits[21];
    if (f->word_count == 3) return true;
    if (f->word_count != 5 || !is_word(f, 3, "ttl")) return txn_file_fail(f, "put takes KEY VALUE [ttl DURATION]");
    if (!kv_parse_duration(f->words[4], &ns) || ns < 1000000)
        return txn_file_fail(f, "%.40s is not a duration from 1ms on, as 90s or 7d", f->words[4]);
    args[2] = kv_str("PX");
    args[3] = kv_arena_copy(&f->memory, kv_slice(digits, kv_format_i64((int64_t)(ns / 1000000), digits)));
    return args[3].data != NULL || txn_file_fail(f, "out of memory");
}

static bool parse_command(struct txn_file *f, struct kv_txn_command *c)
{
    struct kv_slice *args = kv_arena_alloc(&f->memory, f->word_count * sizeof *args);
    if (args == NULL) return txn_file_fail(f, "out of memory");
    for (uint32_t i = 1; i < f->word_count; i++) args[i - 1] = kv_str(f->words[i]);
    *c = (struct kv_txn_command){kv_op_find(kv_str(f->words[0])), args, f->word_count - 1};
    if (is_word(f, 0, "incr") && f->word_count == 3) c->op = KV_OP_INCRBY;
    if (is_word(f, 0, "put")) {
        c->op = KV_OP_SET;
        if (!parse_put(f, args)) return false;
    }
    if (!txn_syntax_allows(c->op))
        return txn_file_fail(f, "%.40s is not if, put, get, del, incr or a Redis command on keys", f->words[0]);
    char why[KV_TEXT_BYTES];
    return txn_syntax_check(c, why, sizeof why) || txn_file_fail(f, "%s", why);
}

bool txn_draft_add_line(struct txn_draft *d, struct txn_file *f)
{
    struct kv_buf *items = &d->commands, *lines = &d->command_lines;
    if (is_word(f, 0, "if")) {
        struct kv_txn_condition condition = {0};
        if (d->commands.size > 0)
            return txn_file_fail(f, "conditions are checked first, so they come before operations");
        if (!parse_condition(f, &condition)) return false;
        items = &d->conditions;
        lines = &d->condition_lines;
        kv_buf_append(items, &condition, sizeof condition);
    } else {
        struct kv_txn_command command;
        if (!parse_command(f, &command)) return false;
        kv_buf_append(items, &command, sizeof command);
    }
    kv_buf_append(lines, &f->line, sizeof f->line);
    if ((d->condition_lines.size + d->command_lines.size) / sizeof f->line > KV_TXN_ITEMS_MAX)
        return txn_file_fail(f, "a transaction has up to %d conditions and operations", KV_TXN_ITEMS_MAX);
    return !(items->failed || lines->failed) || txn_file_fail(f, "out of memory");
}

struct kv_txn_body txn_draft_body(const struct txn_draft *d)
{
    return (struct kv_txn_body){.conditions = (const void *)d->conditions.data,
                                .condition_count = (uint32_t)(d->conditions.size / sizeof(struct kv_txn_condition)),
                                .commands = (const void *)d->commands.data,
                                .command_count = (uint32_t)(d->commands.size / sizeof(struct kv_txn_command)),
                                .flags = KV_TXN_ROLLBACK};
}

void txn_draft_free(struct txn_draft *d)
{
    kv_buf_free(&d->conditions);
    kv_buf_free(&d->commands);
    kv_buf_free(&d->condition_lines);
    kv_buf_free(&d->command_lines);
}
