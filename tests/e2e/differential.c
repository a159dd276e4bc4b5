#include "client/base/hash.h"
#include "client/base/op.h"
#include "client/base/text.h"
#include "client/wire/resp.h"
#include "tests/sim/commands/grammar.h"
#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

/* Sends the same commands to Valkey and kvd and compares the replies byte for byte, in
 * RESP2 and in RESP3, pipelined in batches. It also compares the keyspace notifications of generated commands.
 *
 *   differential [--redis-8] REDIS_HOST:PORT KVD_HOST:PORT COMMANDS EXCEPTIONS [GENERATED [SEED]]
 *
 * COMMANDS holds one command a line, words as redis-cli takes them; EXCEPTIONS holds
 * `mode | pattern | reason` lines, see that file. An exception that no command needed is a
 * failure too, so that the table cannot rot. With GENERATED 0 only COMMANDS are sent.
 * With --redis-8 the reference is Redis 8.8, and the generated commands are those that Valkey lacks, among some that
 * set up and show their keys.
 * Prints the differences and `N passed, N failed`; exits 1 if any failed, 2 if it could not run. */
enum { BATCH = 50, WORDS_MAX = 1 + GRAMMAR_ARGS_MAX, EXCEPTIONS_MAX = 128, SHOWN_MAX = 30, RESYNC_EVERY = 250 };

static void die(const char *what, const char *detail)
{
    fprintf(stderr, "differential: %s: %s\n", what, detail);
    exit(2);
}

/* ---- one server ---- */

struct server {
    const char *name;
    int socket;
    struct kv_buf in, out;
};

static void server_dial(struct server *s, const char *name, const char *address)
{
    char host[64];
    const char *colon = strrchr(address, ':');
    if (colon == NULL || (size_t)(colon - address) >= sizeof host) die("not HOST:PORT", address);
    memcpy(host, address, (size_t)(colon - address));
    host[colon - address] = '\0';
    struct sockaddr_in to = {.sin_family = AF_INET,
                             .sin_port = htons((uint16_t)strtoul(colon + 1, NULL, 10))};
    if (inet_pton(AF_INET, host, &to.sin_addr) != 1) die("not an IPv4 address", host);
    *s = (struct server){.name = name, .socket = socket(AF_INET, SOCK_STREAM, 0)};
    if (s->socket < 0 || connect(s->socket, (struct sockaddr *)&to, sizeof to) != 0)
        die(address, strerror(errno));
    int on = 1;
    struct timeval patience = {.tv_sec = 10};
    setsockopt(s->socket, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    setsockopt(s->socket, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience);
    kv_buf_init(&s->in, 0);
    kv_buf_init(&s->out, 0);
}

static void server_hang_up(struct server *s)
{
    close(s->socket);
    kv_buf_free(&s->in);
    kv_buf_free(&s->out);
}

static void server_send(struct server *s)
{
    while (s->out.size > 0) {
        ssize_t sent = send(s->socket, kv_buf_slice(&s->out).data, s->out.size, MSG_NOSIGNAL);
        if (sent <= 0) die(s->name, "closed the connection while it was sent commands");
        kv_buf_consume(&s->out, (size_t)sent);
    }
}

/* The size of the whole reply at the front of `in`; 0: not all here. */
static size_t reply_size(struct kv_slice in, const char *name)
{
    struct kv_slice rest = in;
    for (int64_t open = 1; open > 0; open--) {
        struct resp_value v;
        enum kv_err err = resp_next(&rest, SIZE_MAX, &v);
        if (err == KV_BUSY) return 0;
        if (err != KV_OK) die(name, "sent a reply that does not parse");
        if (v.is_null) continue;
        if (v.type == RESP_ARRAY || v.type == RESP_SET || v.type == RESP_PUSH) open += v.number;
        if (v.type == RESP_MAP) open += 2 * v.number;
    }
    return in.size - rest.size;
}

/* Puts the next reply into `reply`. `awaited` names it if it does not come. */
static void server_receive(struct server *s, struct kv_buf *reply, struct kv_slice awaited)
{
    size_t size;
    while ((size = reply_size(kv_buf_slice(&s->in), s->name)) == 0) {
        uint8_t *room = kv_buf_reserve(&s->in, 65536);
        if (room == NULL) die(s->name, "out of memory");
        ssize_t got = recv(s->socket, room, 65536, 0);
        if (got <= 0) {
            printf("waiting for %.*s\n", (int)awaited.size, (const char *)awaited.data);
            die(s->name, got == 0 ? "closed the connection" : "did not answer within 10 s");
        }
        kv_buf_commit(&s->in, (size_t)got);
    }
    kv_buf_clear(reply);
    kv_buf_append(reply, kv_buf_slice(&s->in).data, size);
    kv_buf_consume(&s->in, size);
}

/* ---- commands ---- */

struct command {
    struct kv_buf bytes; /* the words, one after another */
    size_t sizes[WORDS_MAX];
    uint32_t count;
};

static void command_clear(struct command *c)
{
    kv_buf_clear(&c->bytes);
    c->count = 0;
}

static void command_word(struct command *c, struct kv_slice word)
{
    assert(c->count < WORDS_MAX);
    kv_buf_append_slice(&c->bytes, word);
    c->sizes[c->count++] = word.size;
}

static void command_encode(const struct command *c, struct kv_buf *out)
{
    size_t at = 0;
    resp_put_array(out, c->count);
    for (uint32_t i = 0; i < c->count; at += c->sizes[i++])
        resp_put_bulk(out, kv_slice(kv_buf_slice(&c->bytes).data + at, c->sizes[i]));
}

/* As redis-cli would print it; also what the patterns of the exceptions match. */
static void command_show(const struct command *c, struct kv_buf *out)
{
    size_t at = 0;
    for (uint32_t i = 0; i < c->count; at += c->sizes[i++]) {
        if (i > 0) kv_buf_append_u8(out, ' ');
        if (c->sizes[i] == 0) kv_buf_append_text(out, "\"\"");
        for (size_t j = 0; j < c->sizes[i]; j++) {
            struct kv_slice bytes = kv_buf_slice(&c->bytes);
            assert(at + j < bytes.size);
            uint8_t byte = bytes.data[at + j];
            if (byte > ' ' && byte < 127)
                kv_buf_append_u8(out, byte);
            else
                kv_buf_printf(out, "\\x%02x", byte);
        }
    }
}

/* Words between spaces; "..." with \xHH \r \n \\ \" inside, and "..."*N repeats N times. */
static bool command_parse(struct command *c, const char *line)
{
    struct kv_buf word;
    kv_buf_init(&word, 0);
    command_clear(c);
    while (*line != '\0') {
        while (*line == ' ')
            line++;
        if (*line == '\0') break;
        kv_buf_clear(&word);
        if (*line != '"') {
            size_t size = strcspn(line, " ");
            command_word(c, kv_slice(line, size));
            line += size;
            continue;
        }
        for (line++; *line != '"'; line++) {
            if (*line == '\0') return false;
            uint8_t byte = (uint8_t)*line;
            if (byte == '\\') {
                line++;
                byte = (uint8_t)(*line == 'n' ? '\n' : *line == 'r' ? '\r' : *line);
                if (*line == 'x') {
                    if (!kv_hex_decode(kv_slice(line + 1, 2), &byte, 1)) return false;
                    line += 2;
                }
            }
            kv_buf_append_u8(&word, byte);
        }
        line++;
        uint64_t times = 1;
        if (*line == '*') {
            char *end;
            times = strtoull(line + 1, &end, 10);
            line = end;
        }
        size_t once = word.size;
        for (uint64_t i = 1; i < times; i++) {
            uint8_t *room = kv_buf_reserve(&word, once);
            const uint8_t *first = kv_buf_slice(&word).data;
            assert(room != NULL && first != NULL);
            memcpy(room, first, once);
            kv_buf_commit(&word, once);
        }
        command_word(c, kv_buf_slice(&word));
    }
    kv_buf_free(&word);
    return c->count > 0;
}

/* ---- exceptions ---- */

enum mode { MODE_OMIT, MODE_SKIP, MODE_ERROR, MODE_SHAPE, MODE_SET, MODE_MASK, MODE_LAG, MODE_NEAR };
struct exception {
    enum mode mode;
    int64_t tolerance; /* NEAR */
    char pattern[160], mask[32];
    uint32_t uses;
};
struct exceptions {
    struct exception rows[EXCEPTIONS_MAX];
    uint32_t count;
};

static void exceptions_load(struct exceptions *e, const char *path)
{
    static const char *const names[] = {"omit", "skip", "error", "shape", "set", "mask", "lag", "near"};
    FILE *f = fopen(path, "r");
    char line[1024];
    if (f == NULL) die(path, strerror(errno));
    while (fgets(line, sizeof line, f) != NULL) {
        line[strcspn(line, "\n")] = '\0';
        if (line[0] == '\0' || line[0] == '#') continue;
        char *pattern = strstr(line, " | ");
        char *reason = pattern == NULL ? NULL : strstr(pattern + 3, " | ");
        if (reason == NULL || reason[3] == '\0' || e->count == EXCEPTIONS_MAX)
            die("bad exception", line);
        *pattern = *reason = '\0';
        pattern += 3;
        struct exception *row = &e->rows[e->count++];
        *row = (struct exception){.mode = MODE_NEAR + 1};
        char *number = strchr(line, ':');
        if (number != NULL) {
            *number = '\0';
            row->tolerance = strtoll(number + 1, NULL, 10);
            snprintf(row->mask, sizeof row->mask, "%s", number + 1);
        }
        for (unsigned m = 0; m <= MODE_NEAR; m++)
            if (strcmp(line, names[m]) == 0) row->mode = m;
        if (row->mode > MODE_NEAR || strlen(pattern) >= sizeof row->pattern)
            die("bad exception", line);
        strcpy(row->pattern, pattern);
    }
    fclose(f);
}

static struct exception *exception_find(struct exceptions *e, struct kv_slice shown)
{
    for (uint32_t i = 0; i < e->count; i++)
        if (kv_glob_match(kv_str(e->rows[i].pattern), shown, true)) return &e->rows[i];
    return NULL;
}

static int element_order(const void *a, const void *b)
{
    return kv_slice_cmp(*(const struct kv_slice *)a, *(const struct kv_slice *)b);
}

/* Whether two replies hold the same values, headers included, in any order. */
static bool same_set(struct kv_slice a, struct kv_slice b)
{
    enum { VALUES_MAX = 4096 };
    static struct kv_slice values[2][VALUES_MAX];
    struct kv_slice in[2] = {a, b};
    size_t counts[2] = {0, 0};
    for (int i = 0; i < 2; i++) {
        while (in[i].size > 0 && counts[i] < VALUES_MAX) {
            struct resp_value v;
            const uint8_t *start = in[i].data;
            if (resp_next(&in[i], SIZE_MAX, &v) != KV_OK) return false;
            values[i][counts[i]++] = kv_slice(start, (size_t)(in[i].data - start));
        }
        qsort(values[i], counts[i], sizeof values[i][0], element_order);
    }
    bool same = counts[0] == counts[1];
    for (size_t i = 0; same && i < counts[0]; i++)
        same = kv_slice_eq(values[0][i], values[1][i]);
    return same;
}

/* Whether two replies differ only in timestamps, and in integers behind a value that matches the mask. With
 * MODE_LAG, they may also differ in a lag that kvd knows. */
static bool same_but_masked(struct kv_slice a, struct kv_slice b, const struct exception *x)
{
    const int64_t timestamp_min = INT64_C(1000000000000);
    struct resp_value left, right, before = {0};
    for (; resp_next(&a, SIZE_MAX, &left) == KV_OK; before = left) {
        if (resp_next(&b, SIZE_MAX, &right) != KV_OK) return false;
        if (x->mode == MODE_LAG && kv_slice_eq(before.text, kv_str("lag")) && right.type == RESP_INTEGER) continue;
        if (left.type != right.type) return false;
        bool is_masked = left.type == RESP_INTEGER && (kv_glob_match(kv_str(x->mask), before.text, false) ||
                                                       (left.number > timestamp_min && right.number > timestamp_min));
        if (!is_masked && (left.number != right.number || !kv_slice_eq(left.text, right.text))) return false;
    }
    return b.size == 0;
}

static bool same_but_near(struct kv_slice a, struct kv_slice b, int64_t tolerance)
{
    struct resp_value left, right;
    while (resp_next(&a, SIZE_MAX, &left) == KV_OK) {
        if (resp_next(&b, SIZE_MAX, &right) != KV_OK || left.type != right.type) return false;
        bool is_near = left.type == RESP_INTEGER && left.number > 0 && right.number > 0 &&
                       llabs(left.number - right.number) <= tolerance;
        if (!is_near && (left.number != right.number || !kv_slice_eq(left.text, right.text))) return false;
    }
    return b.size == 0;
}

static bool excused(const struct exception *x, struct kv_slice redis, struct kv_slice kvd)
{
    struct resp_value a, b;
    struct kv_slice left = redis, right = kvd;
    bool both = resp_next(&left, SIZE_MAX, &a) == KV_OK && resp_next(&right, SIZE_MAX, &b) == KV_OK;
    if (!both) return false;
    switch (x->mode) {
    case MODE_OMIT:
    case MODE_SKIP: return true;
    case MODE_ERROR: return a.type == RESP_ERROR && b.type == RESP_ERROR;
    case MODE_SHAPE: return a.type == b.type && a.is_null == b.is_null;
    case MODE_SET: return same_set(redis, kvd);
    case MODE_MASK:
    case MODE_LAG: return same_but_masked(redis, kvd, x);
    case MODE_NEAR: return same_but_near(redis, kvd, x->tolerance);
    }
    return false;
}

/* ---- comparing ---- */

struct run {
    struct server redis, kvd;
    struct exceptions *exceptions;
    struct command batch[BATCH];
    uint32_t batched;
    int protocol;
    bool is_redis_8;
    uint64_t passed, failed;
};

/* Shows the part in which it begins to differ from `other`. */
static void show(const char *who, struct kv_slice reply, struct kv_slice other)
{
    size_t same = 0;
    while (same < reply.size && same < other.size && reply.data[same] == other.data[same]) same++;
    size_t skipped = same > 120 ? same - 60 : 0;
    if (skipped > 0) reply = kv_slice(reply.data + skipped, reply.size - skipped);
    printf("    %-7s%s", who, skipped > 0 ? ".. " : "");
    for (size_t i = 0; i < reply.size && i < 240; i++) {
        if (reply.data[i] >= ' ' && reply.data[i] < 127)
            putchar(reply.data[i]);
        else if (reply.data[i] == '\r')
            printf("\\r");
        else if (reply.data[i] == '\n')
            printf("\\n");
        else
            printf("\\x%02x", reply.data[i]);
    }
    printf("%s\n", reply.size > 240 ? " .." : "");
}

/* Makes an error of Redis quote as much of each argument as kvd does. Longer ones go first: they may contain others. */
static void cut_quotes(const struct command *c, struct kv_buf *reply)
{
    enum { QUOTED_BYTES_MAX = 128 };
    struct kv_slice text = kv_buf_slice(reply);
    while (text.size > 0 && text.data[0] == '-') {
        const uint8_t *word = kv_buf_slice(&c->bytes).data;
        assert(word != NULL); /* a command has a name */
        uint8_t *quote = NULL;
        size_t size = QUOTED_BYTES_MAX;
        for (uint32_t i = 0; i < c->count; word += c->sizes[i++]) {
            uint8_t *found = c->sizes[i] > size ? memmem(text.data, text.size, word, c->sizes[i]) : NULL;
            if (found != NULL) quote = found, size = c->sizes[i];
        }
        if (quote == NULL) return;
        memmove(quote + QUOTED_BYTES_MAX, quote + size, (size_t)(text.data + text.size - quote) - size);
        text.size = reply->size -= size - QUOTED_BYTES_MAX;
    }
}

/* Valkey sometimes spells a score with more digits than it needs. */
static void shorten_scores(struct kv_buf *reply)
{
    struct kv_buf shortened = {0};
    struct kv_slice rest = kv_buf_slice(reply);
    const uint8_t *start = rest.data;
    for (struct resp_value v; resp_next(&rest, SIZE_MAX, &v) == KV_OK; start = rest.data) {
        char text[RESP_DOUBLE_BYTES] = "", *end;
        if (v.text.size >= 17 && v.text.size < sizeof text) memcpy(text, v.text.data, v.text.size);
        double score = strtod(text, &end);
        bool is_score = end != text && *end == '\0' && (v.text.size > 20 || strchr(text, '.') != NULL);
        if (is_score && v.type == RESP_DOUBLE) resp_put_double(&shortened, score);
        else if (is_score && v.type == RESP_BULK) resp_put_bulk(&shortened, resp_format_double(score, text));
        else kv_buf_append(&shortened, start, (size_t)(rest.data - start));
    }
    kv_buf_free(reply);
    *reply = shortened;
}

static bool may_have_scores(const struct command *c)
{
    struct kv_slice name = kv_slice(kv_buf_slice(&c->bytes).data, c->sizes[0]);
    assert(name.data != NULL); /* a command has a name */
    return kv_op_group(kv_op_find(name)) == KV_CMD_GROUP_ZSET || kv_slice_eq(name, kv_str("EXEC"));
}

static struct exception *exception_of(struct run *r, const struct command *c)
{
    struct kv_buf text = {0};
    command_show(c, &text);
    struct exception *x = exception_find(r->exceptions, kv_buf_slice(&text));
    kv_buf_free(&text);
    return x;
}

static void replace_if_omitted(struct run *r, struct command *c)
{
    struct exception *x = exception_of(r, c);
    if (x == NULL || x->mode != MODE_OMIT) return;
    x->uses++;
    (void)command_parse(c, "PING");
}

static void run_flush(struct run *r)
{
    struct kv_buf replies[2], text;
    kv_buf_init(&replies[0], 0);
    kv_buf_init(&replies[1], 0);
    kv_buf_init(&text, 0);
    for (uint32_t i = 0; i < r->batched; i++) {
        replace_if_omitted(r, &r->batch[i]);
        command_encode(&r->batch[i], &r->redis.out);
        command_encode(&r->batch[i], &r->kvd.out);
    }
    server_send(&r->redis);
    server_send(&r->kvd);
    for (uint32_t i = 0; i < r->batched; i++) {
        kv_buf_clear(&text);
        command_show(&r->batch[i], &text);
        server_receive(&r->redis, &replies[0], kv_buf_slice(&text));
        server_receive(&r->kvd, &replies[1], kv_buf_slice(&text));
        cut_quotes(&r->batch[i], &replies[0]);
        if (may_have_scores(&r->batch[i]) && !kv_slice_eq(kv_buf_slice(&replies[0]), kv_buf_slice(&replies[1])))
            shorten_scores(&replies[0]);
        struct kv_slice a = kv_buf_slice(&replies[0]), b = kv_buf_slice(&replies[1]);
        struct exception *x = exception_find(r->exceptions, kv_buf_slice(&text));
        bool same = kv_slice_eq(a, b);
        /* Order, time and ids may happen to agree; every other exception must be needed. */
        bool by_chance = x != NULL && x->mode >= MODE_SHAPE;
        if (!same || by_chance) {
            bool is_excused = x != NULL && excused(x, a, b);
            if (is_excused) x->uses++;
            same = same || is_excused;
        }
        if (same) {
            r->passed++;
        } else if (r->failed++ < SHOWN_MAX) {
            printf("RESP%d  %.*s\n", r->protocol, (int)(text.size < 300 ? text.size : 300),
                   (const char *)kv_buf_slice(&text).data);
            show(r->redis.name, a, b);
            show("kvd", b, a);
        }
    }
    r->batched = 0;
    kv_buf_free(&replies[0]);
    kv_buf_free(&replies[1]);
    kv_buf_free(&text);
}

/* After a timeout, Valkey 9.1 may leave the rest of a pipeline unanswered. So such a command ends its batch. */
static bool may_block(const struct command *c)
{
    return kv_op_has(kv_op_find(kv_slice(kv_buf_slice(&c->bytes).data, c->sizes[0])), KV_CMD_BLOCKS);
}

static struct command *run_next(struct run *r)
{
    if (r->batched == BATCH || (r->batched > 0 && may_block(&r->batch[r->batched - 1]))) run_flush(r);
    struct command *c = &r->batch[r->batched++];
    command_clear(c);
    return c;
}

static void run_line(struct run *r, const char *line)
{
    if (!command_parse(run_next(r), line)) die("bad command line", line);
}

static void run_file(struct run *r, const char *path)
{
    static char line[8192];
    FILE *f = fopen(path, "r");
    if (f == NULL) die(path, strerror(errno));
    while (fgets(line, sizeof line, f) != NULL) {
        line[strcspn(line, "\n")] = '\0';
        if (line[0] != '\0' && line[0] != '#') run_line(r, line);
    }
    fclose(f);
    run_flush(r);
}

/* ---- commands on strings with random words as arguments, which no grammar would give ---- */

static const char *const keys[] = {"{t}a", "{t}b", "{t}c", "{t}d", "{t}e", "{t}missing", "{t}"};
#define TEXT(literal)                                                                              \
    {                                                                                              \
        (const uint8_t *)(literal), sizeof(literal) - 1                                            \
    }
static const struct kv_slice texts[] = {
    TEXT("0"),
    TEXT("1"),
    TEXT("-1"),
    TEXT("2"),
    TEXT("7"),
    TEXT("8"),
    TEXT("9"),
    TEXT("100"),
    TEXT("-100"),
    TEXT("4095"),
    TEXT("9223372036854775807"),
    TEXT("1.5"),
    TEXT("1e3"),
    TEXT("-3.14"),
    TEXT("0x10"),
    TEXT("inf"),
    TEXT("-inf"),
    TEXT("nan"),
    TEXT("abc"),
    TEXT(""),
    TEXT(" 1"),
    TEXT("+1"),
    TEXT("01"),
    TEXT("-0"),
    TEXT("-9223372036854775808"),
    TEXT("9223372036854775808"),
    TEXT("foobar"),
    TEXT("hello world"),
    TEXT("\xff\x00\x80"),
    TEXT("99999999999999999999"),
    TEXT("foo"),
    TEXT("bar"),
    TEXT("5"),
    TEXT("#1"),
    TEXT("#0"),
    TEXT("3.0e-3"),
    TEXT("1 "),
    TEXT("1\x00"),
};
static const char *const options[] = {
    "EX",      "PX",   "EXAT",    "PXAT",         "NX",          "XX",       "GT",       "LT",
    "KEEPTTL", "GET",  "PERSIST", "SET",          "INCRBY",      "OVERFLOW", "WRAP",     "SAT",
    "FAIL",    "u8",   "i16",     "u63",          "i64",         "u64",      "i1",       "u1",
    "i65",     "AND",  "OR",      "XOR",          "NOT",         "BIT",      "BYTE",     "REPLACE",
    "DB",      "LEN",  "IDX",     "WITHMATCHLEN", "MINMATCHLEN", "ENCODING", "REFCOUNT", "COUNT",
    "MATCH",   "TYPE", "ASYNC",   "SYNC",
};
#define PICK(list, state) (list)[kv_random_next(state) % (sizeof(list) / sizeof(list)[0])]

/* Whether a number in this place is a short time to live, which could pass between the two. */
static bool is_lifetime(const char *name, uint32_t at, const char *before)
{
    bool by_position = (strstr(name, "EXPIRE") != NULL || strstr(name, "SETEX") != NULL) && at == 2;
    return by_position || strcmp(before, "EX") == 0 || strcmp(before, "PX") == 0;
}

static void generate(struct command *c, uint64_t *random)
{
    const struct kv_op_info *info;
    do { /* RANDOMKEY, DBSIZE and SCAN depend on more than the commands before */
        info = kv_op_info((uint32_t)(kv_random_next(random) % KV_OP_FLUSHALL) + 1);
    } while (info == NULL || info->key_first == 0);
    uint32_t min = (uint32_t)info->arity_min;
    uint32_t max = info->arity_max < 0 ? min + 5 : (uint32_t)info->arity_max;
    bool is_wrong = kv_random_next(random) % 12 == 0;
    uint32_t n = is_wrong ? (uint32_t)(kv_random_next(random) % 8)
                          : min + (uint32_t)(kv_random_next(random) % (max - min + 1));
    uint32_t first, step, key_count = kv_op_keys(info, n, &first, &step);
    const char *before = "";
    command_word(c, kv_str(info->name));
    for (uint32_t i = 0; i < n; i++) {
        bool is_key = key_count > 0 && i >= first && (i - first) % step == 0 &&
                      (i - first) / step < key_count;
        uint64_t dice = kv_random_next(random) % 10;
        bool is_option = !is_key && (i >= min ? dice < 6 : dice < 2);
        const char *option = is_key ? "" : PICK(options, random);
        struct kv_slice word = is_key      ? kv_str(PICK(keys, random))
                               : is_option ? kv_str(option)
                                           : PICK(texts, random);
        int64_t number;
        if (!is_key && is_lifetime(info->name, i + 1, before) && kv_parse_i64(word, &number) &&
            number > 0 && number < 10000)
            word = kv_str("100000");
        if (strcmp(before, "DB") == 0 && kv_parse_i64(word, &number) && number > 0)
            word = kv_str("16"); /* only Redis copies to another database */
        if (is_key && i == 1 && info == kv_op_info(KV_OP_LCS))
            word = kv_str("{t}short"); /* kvd and Redis have different limits for two long values */
        command_word(c, word);
        before = is_option ? option : "";
    }
}

static void run_generated(struct run *r, uint64_t count, uint64_t seed)
{
    uint64_t random = seed;
    for (uint64_t i = 0; i < count; i++) {
        if (i % RESYNC_EVERY == 0) { /* one difference must not cause a thousand */
            run_line(r, "FLUSHALL");
            run_line(r, "MSET {t}a foobar {t}b 10 {t}c 3.25 {t}d \"\\xff\\xf0\\x00\" {t}e \"\"");
            run_line(r, "SET {t}short \"foo 10\\x00bar\"");
        }
        generate(run_next(r), &random);
    }
    run_flush(r);
}

/* Inside EXEC's reply no exception can excuse it. */
static bool may_differ(struct run *r, const struct command *c)
{
    return exception_of(r, c) != NULL;
}

/* Generated commands inside MULTI. Every second transaction also has keys of other partitions. */
static void run_transactions(struct run *r, uint64_t count, uint64_t seed)
{
    uint64_t random = seed;
    for (uint64_t i = 0; i < count; i++) {
        run_line(r, "MULTI");
        if (i % 2 == 0) run_line(r, "COPY foo {t}a REPLACE");
        for (int k = 0; k < 4; k++) {
            struct command *c = run_next(r);
            generate(c, &random);
            if (may_differ(r, c)) r->batched--;
        }
        if (i % 2 == 0) run_line(r, "BITOP OR foo bar {t}b");
        run_line(r, "EXEC");
        run_line(r, "MGET foo {t}a {t}b {t}c {t}d {t}e");
    }
    run_flush(r);
}

/* ---- commands from the grammar ---- */

static void take_from_grammar(struct grammar *g, struct command *c)
{
    static struct grammar_command generated;
    grammar_next(g, &generated);
    command_word(c, kv_str(kv_op_info(generated.op)->name));
    for (uint32_t i = 0; i < generated.arg_count; i++) command_word(c, generated.args[i]);
    kv_buf_free(&generated.bytes);
}

static bool concerns_redis_8(enum kv_op op)
{
    static const enum kv_op helpers[] = {KV_OP_GET,        KV_OP_DEL,        KV_OP_EXPIRE,   KV_OP_EXPIRETIME,
                                         KV_OP_XRANGE,     KV_OP_XDEL,       KV_OP_XPENDING, KV_OP_XGROUP,
                                         KV_OP_XREADGROUP, KV_OP_XAUTOCLAIM, KV_OP_XACK,     KV_OP_XCLAIM,
                                         KV_OP_XINFO};
    for (size_t i = 0; i < sizeof helpers / sizeof helpers[0]; i++)
        if (helpers[i] == op) return true;
    for (const struct grammar_rule *rule = grammar_rules; rule->op != KV_OP_NONE; rule++)
        if (rule->op == op && rule->is_of_redis_8) return true;
    return false;
}

/* The generator of one round, with the commands that the reference has. The caller gives it keys. */
static struct grammar grammar_of_round(const struct run *r, uint64_t round, uint64_t *seed)
{
    struct grammar g = {.random = kv_random_next(seed), .is_repeatable = true, .is_for_valkey = !r->is_redis_8};
    g.family = (enum grammar_family)(round % GRAMMAR_FAMILY_COUNT);
    if (r->is_redis_8) {
        g.family = round % 4 == 0 ? GRAMMAR_STRING : GRAMMAR_STREAM;
        g.accepts = concerns_redis_8;
    }
    return g;
}

static void run_grammar_transaction(struct run *r, struct grammar *g)
{
    run_line(r, "MULTI");
    for (int i = 0; i < 5; i++) {
        struct command *c = run_next(r);
        take_from_grammar(g, c);
        if (may_differ(r, c)) r->batched--;
    }
    run_line(r, "EXEC");
}

/* `count` commands of each family, in rounds that begin without keys. In every third the keys span partitions. */
static void run_grammar(struct run *r, uint64_t count, uint64_t seed)
{
    enum { KEYS = 4, ROUND = 200 };
    const struct kv_slice pools[][KEYS] = {{TEXT("{t}a"), TEXT("{t}a"), TEXT("{t}b"), TEXT("{t}c")},
                                           {TEXT("foo"), TEXT("foo"), TEXT("bar"), TEXT("baz")}};
    for (uint64_t round = 0; round < count / ROUND * GRAMMAR_FAMILY_COUNT; round++) {
        struct grammar g = grammar_of_round(r, round, &seed);
        g.keys = pools[round % 3 == 0];
        g.key_count = KEYS;
        run_line(r, "FLUSHALL");
        run_line(r, "MSET {t}as text foos text");
        for (int i = 0; i < ROUND; i++) {
            bool is_transaction = grammar_below(&g, 25) == 0;
            g.mistake_percent = is_transaction ? 0 : 12;
            if (is_transaction) run_grammar_transaction(r, &g);
            else take_from_grammar(&g, run_next(r));
        }
    }
    run_flush(r);
}

/* ---- keyspace notifications ---- */

#define MARK "{t}mark" /* written after each command. All keys share its partition, so their events come in order */

/* Appends "event key;" for each notification up to the next of the mark. */
static void receive_events(struct server *s, struct kv_buf *out)
{
    struct kv_buf message = {0};
    kv_buf_clear(out);
    for (;;) {
        struct resp_value v[5]; /* array, kind, pattern, channel, key */
        server_receive(s, &message, kv_str("a notification"));
        struct kv_slice rest = kv_buf_slice(&message);
        for (int i = 0; i < 5; i++)
            if (resp_next(&rest, SIZE_MAX, &v[i]) != KV_OK) die(s->name, "sent something else than a notification");
        if (kv_slice_eq(v[4].text, kv_str(MARK))) break;
        size_t skipped = strlen("__keyevent@0__:");
        kv_buf_printf(out, "%.*s %.*s;", (int)(v[3].text.size - skipped), (const char *)v[3].text.data + skipped,
                      (int)v[4].text.size, (const char *)v[4].text.data);
    }
    kv_buf_free(&message);
}

static bool is_past_deadline(struct kv_slice command)
{
    static const char *const patterns[] = {"*EXPIRE * -1*", "*EXPIRE * 0*", "*EXPIREAT * 1*", "* [EP]XAT 1*"};
    for (size_t i = 0; i < sizeof patterns / sizeof patterns[0]; i++)
        if (kv_glob_match(kv_str(patterns[i]), command, false)) return true;
    return false;
}

static void compare_events(struct run *r, struct server listeners[2], const struct kv_buf *command)
{
    struct kv_buf events[2] = {{0}, {0}};
    for (int i = 0; i < 2; i++) receive_events(&listeners[i], &events[i]);
    /* Redis alone notifies of an LTRIM that keeps all elements. notifications.py has one that does not. */
    bool is_idle_trim = events[1].size == 0 && kv_glob_match(kv_str("ltrim {t}?;"), kv_buf_slice(&events[0]), false);
    /* Valkey calls a deadline in the past `expired`. kvd notifies of the command, as Redis does. */
    bool is_past = events[0].size == 0 && is_past_deadline(kv_buf_slice(command));
    /* Redis 8 calls such a SET `del`. kvd keeps the name of Redis 7. */
    is_past |= r->is_redis_8 && kv_glob_match(kv_str("SET * [EP]XAT 1*"), kv_buf_slice(command), false);
    if (is_idle_trim || is_past || kv_slice_eq(kv_buf_slice(&events[0]), kv_buf_slice(&events[1]))) {
        r->passed++;
    } else if (r->failed++ < SHOWN_MAX) {
        printf("events of %.*s\n", (int)(command->size < 300 ? command->size : 300), (const char *)command->data);
        show(r->redis.name, kv_buf_slice(&events[0]), kv_buf_slice(&events[1]));
        show("kvd", kv_buf_slice(&events[1]), kv_buf_slice(&events[0]));
    }
    kv_buf_free(&events[0]);
    kv_buf_free(&events[1]);
}

static bool gives_events(enum kv_op op)
{
    return kv_op_writes(op) && !kv_op_has(op, KV_CMD_FLUSH);
}

/* Sends a generated write: plainly, in MULTI or from a script. */
static void run_marked(struct run *r, struct grammar *g, struct kv_buf *shown)
{
    static struct command bare;
    command_clear(&bare);
    take_from_grammar(g, &bare);
    command_show(&bare, shown);
    struct kv_slice name = kv_slice(bare.bytes.data + bare.bytes.start, bare.sizes[0]);
    enum { PLAIN, IN_MULTI, IN_SCRIPT } way = may_differ(r, &bare) ? PLAIN : grammar_below(g, 3);
    if (way == IN_SCRIPT && (!kv_op_has(kv_op_find(name), KV_CMD_LUA) || bare.count + 4 > WORDS_MAX)) way = PLAIN;
    if (kv_op_has(kv_op_find(name), KV_CMD_BLOCKS)) way = IN_MULTI; /* where it does not wait */
    if (way == IN_MULTI) run_line(r, "MULTI");
    struct command *c = run_next(r);
    if (way == IN_SCRIPT) (void)command_parse(c, "EVAL redis.pcall(unpack(ARGV)) 1 " MARK);
    for (size_t i = 0, at = 0; i < bare.count; at += bare.sizes[i++])
        command_word(c, kv_slice(name.data + at, bare.sizes[i]));
    if (way == IN_MULTI) run_line(r, "EXEC");
    /* Redis keeps a key whose deadline is in the past until it is read, and would notify `del` of storing nothing. */
    run_line(r, "EXISTS {t}a {t}b {t}c");
    run_line(r, "SET " MARK " 1");
    kv_buf_free(&bare.bytes);
}

static void run_events(struct run *r, char **addresses, uint64_t count, uint64_t seed)
{
    enum { ROUND = 100 };
    const struct kv_slice pool[] = {TEXT("{t}a"), TEXT("{t}a"), TEXT("{t}b"), TEXT("{t}c")};
    struct server listeners[2];
    struct kv_buf shown[ROUND] = {{0}};
    run_line(r, "CONFIG SET notify-keyspace-events Eg$lshzt"); /* when a key is removed as expired differs */
    run_line(r, "FLUSHALL");
    run_flush(r);
    for (int i = 0; i < 2; i++) {
        server_dial(&listeners[i], i == 0 ? r->redis.name : "kvd", addresses[i]);
        kv_buf_append_text(&listeners[i].out, "PSUBSCRIBE __keyevent@0__:*\r\n");
        server_send(&listeners[i]);
        server_receive(&listeners[i], &shown[0], kv_str("PSUBSCRIBE"));
    }
    for (uint64_t round = 0; round < count / ROUND * GRAMMAR_FAMILY_COUNT; round++) {
        struct grammar g = grammar_of_round(r, round, &seed);
        g.keys = pool;
        g.key_count = sizeof pool / sizeof pool[0];
        if (g.accepts == NULL) g.accepts = gives_events;
        for (int i = 0; i < ROUND; i++) {
            kv_buf_clear(&shown[i]);
            run_marked(r, &g, &shown[i]);
        }
        run_line(r, "FLUSHALL");
        run_flush(r);
        for (int i = 0; i < ROUND; i++) compare_events(r, listeners, &shown[i]);
    }
    for (int i = 0; i < ROUND; i++) kv_buf_free(&shown[i]);
    for (int i = 0; i < 2; i++) server_hang_up(&listeners[i]);
}

static bool valkey_lacks(enum kv_op op)
{
    for (const struct grammar_rule *rule = grammar_rules; rule->op != KV_OP_NONE; rule++)
        if (rule->op == op && !rule->is_of_redis_8) return false;
    return true;
}

/* Every command with no arguments and with too many. */
static void run_arity(struct run *r)
{
    for (uint32_t code = 1; code <= KV_OP_COLLECTIONS_LAST; code++) {
        const struct kv_op_info *info = kv_op_info(code);
        if (info == NULL || !kv_op_is_redis((enum kv_op)code)) continue;
        if (r->is_redis_8 ? !concerns_redis_8((enum kv_op)code) : valkey_lacks((enum kv_op)code)) continue;
        for (uint32_t n = 0; n <= 5; n++) {
            bool fits = n >= (uint32_t)info->arity_min &&
                        (info->arity_max < 0 || n <= (uint32_t)info->arity_max);
            if (fits) continue;
            struct command *c = run_next(r);
            command_word(c, kv_str(info->name));
            for (uint32_t i = 0; i < n; i++)
                command_word(c, kv_str("{t}x"));
        }
    }
    run_flush(r);
}

static void run_all_generated(struct run *r, uint64_t generated, uint64_t seed)
{
    static struct grammar_command load; /* the library that generated calls need */
    grammar_expand(&(struct grammar){.is_repeatable = true}, KV_OP_FUNCTION, "LOAD REPLACE <library>", &load);
    struct command *c = run_next(r);
    command_word(c, kv_str("FUNCTION"));
    for (uint32_t i = 0; i < load.arg_count; i++) command_word(c, load.args[i]);
    kv_buf_free(&load.bytes);
    run_grammar(r, generated * 2 / 5, seed << 2 | (uint64_t)r->protocol);
    run_line(r, "FLUSHALL");
    run_arity(r);
    if (r->is_redis_8) return;
    run_generated(r, generated, seed + (uint64_t)r->protocol);
    run_transactions(r, generated / 25, ~seed + (uint64_t)r->protocol);
}

int main(int argc, char **argv)
{
    static struct run r;
    static struct exceptions exceptions;
    r.is_redis_8 = argc > 1 && strcmp(argv[1], "--redis-8") == 0;
    argc -= r.is_redis_8;
    argv += r.is_redis_8;
    if (argc < 5 || argc > 7) die("usage", "differential [--redis-8] REDIS KVD COMMANDS EXCEPTIONS [GENERATED [SEED]]");
    uint64_t generated = argc > 5 ? strtoull(argv[5], NULL, 10) : 5000;
    uint64_t seed = argc > 6 ? strtoull(argv[6], NULL, 10) : 1;
    exceptions_load(&exceptions, argv[4]);
    r.exceptions = &exceptions;
    for (r.protocol = 2; r.protocol <= 3; r.protocol++) {
        server_dial(&r.redis, r.is_redis_8 ? "redis" : "valkey", argv[1]);
        server_dial(&r.kvd, "kvd", argv[2]);
        run_line(&r, r.protocol == 2 ? "HELLO 2" : "HELLO 3");
        run_line(&r, "FLUSHALL");
        run_flush(&r);
        run_file(&r, argv[3]);
        if (generated > 0) run_all_generated(&r, generated, seed);
        if (generated > 0 && r.protocol == 3) run_events(&r, argv + 1, generated / 10, seed);
        server_hang_up(&r.redis);
        server_hang_up(&r.kvd);
    }
    for (uint32_t i = 0; i < exceptions.count; i++) {
        if (exceptions.rows[i].uses > 0 || exceptions.rows[i].mode == MODE_OMIT) continue; /* few seeds need those */
        printf("exception without a use: %s\n", exceptions.rows[i].pattern);
        r.failed++;
    }
    for (uint32_t i = 0; i < BATCH; i++)
        kv_buf_free(&r.batch[i].bytes);
    printf("seed %llu\n%llu passed, %llu failed\n", (unsigned long long)seed,
           (unsigned long long)r.passed, (unsigned long long)r.failed);
    return r.failed > 0;
}
