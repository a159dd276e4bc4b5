#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/resource.h>

#include "client/base/text.h"
#include "client/base/version.h"
#include "client/env/env_uv.h"
#include "client/env/option.h"
#include "client/env/streams.h"
#include "client/pool.h"
#include "tools/kvbench/kvbench.h"

/* Options and the life of the process. Exit codes: 0 all answered, 1 errors, wrong values or
 * nobody there, 2 usage. */

static const char help[] =
    "usage: kvbench [OPTION..] [-- COMMAND..]\n"
    "       kvbench --help | --version\n"
    "  --protocol resp|native|etcd   default resp\n"
    "  --addr HOST:PORT,..           default 127.0.0.1 and the protocol's port (7400, 7401, 2379)\n"
    "  --key FILE                    client's secret key, native\n"
    "  --clients N                   connections (native: callers), default 50\n"
    "  --depth N                     open operations of each, default 1\n"
    "  --keys N                      default 100000\n"
    "  --keyspace NAME               of kvd, default `default`; RESP: by SELECT\n"
    "  --prefix TEXT                 of keys, default key:\n"
    "  --value MIN[-MAX]             bytes, default 100\n"
    "  --mix read=50,write=50        per cent of read, write, insert, scan, modify; default write=100\n"
    "  --ycsb A|B|C|D|E|F            a mix and its distribution, as YCSB has them\n"
    "  --read-quorum R               native, AP keyspaces: a number, one, quorum or all; likewise --write-quorum W\n"
    "  --level L                     of native reads: linearizable (default), lease, bounded:MS, any\n"
    "  --writers N                   instead of a mix: N clients only write, the others only read\n"
    "  --uniform | --zipf THETA | --latest   which keys, default uniform; YCSB's theta is 0.99\n"
    "  --pairs                       each write is a transaction over two keys: MULTI, or etcd's Txn\n"
    "  --fill                        write every key once, in random order, and end\n"
    "  --rate R                      open loop: R operations a second, latency from their due time\n"
    "  --poisson                     with --rate: random gaps instead of even ones\n"
    "  --seconds S                   default 8, after --warmup S, default 1; SIGINT and SIGTERM end it earlier\n"
    "  --ops N                       end after N operations instead\n"
    "  --timeout D                   of one operation, default 10s\n"
    "  --seed N                      of everything random, default 1\n"
    "  --json                        one JSON object instead of text\n"
    "A COMMAND is sent over RESP instead of SET. Each word @key becomes a key, and each @value a value.\n"
    "A word ; separates several commands, which count as one operation.\n"
    "A Redis password comes from KVBENCH_PASSWORD.\n"
    "example: kvbench --clients 64 --mix read=90,write=10 --zipf 0.99 --seconds 10\n";

static int usage(const char *format, const char *what, const char *value)
{
    (void)fprintf(stderr, "kvbench: ");
    (void)fprintf(stderr, format, what, value);
    (void)fprintf(stderr, ", see kvbench --help\n");
    return 3;
}

static bool parse_u32(const char *text, uint64_t low, uint64_t high, uint32_t *out)
{
    uint64_t v;
    if (!kv_parse_u64(kv_str(text), &v) || v < low || v > high) return false;
    *out = (uint32_t)v;
    return true;
}

static bool parse_real(const char *text, double *out)
{
    char *end;
    errno = 0;
    *out = strtod(text, &end);
    return end != text && *end == '\0' && errno == 0 && isfinite(*out) && *out > 0;
}

static bool parse_seconds(const char *text, uint64_t *ns)
{
    double s;
    if (strcmp(text, "0") == 0) {
        *ns = 0;
        return true;
    }
    if (!parse_real(text, &s) || s > 1e6) return false;
    *ns = (uint64_t)(s * 1e9);
    return true;
}

static bool parse_value(const char *text, uint32_t *low, uint32_t *high)
{
    char first[32];
    const char *dash = strchr(text, '-');
    size_t size = dash == NULL ? strlen(text) : (size_t)(dash - text);
    uint64_t a, b;
    if (size >= sizeof first) return false;
    memcpy(first, text, size);
    first[size] = '\0';
    if (!kv_parse_size(first, &a) || !kv_parse_size(dash == NULL ? first : dash + 1, &b)) return false;
    if (a > b || b > 8u << 20) return false;
    *low = (uint32_t)a;
    *high = (uint32_t)b;
    return true;
}

static bool parse_addresses(struct options *o, const char *text)
{
    o->address_text = text;
    o->address_count = 0;
    while (true) {
        size_t size = strcspn(text, ",");
        if (o->address_count == ADDRESSES_MAX ||
            !pool_addr_parse(kv_slice(text, size), &o->addresses[o->address_count++]))
            return false;
        if (text[size] == '\0') return true;
        text += size + 1;
    }
}

static bool parse_mix(struct options *o, const char *text)
{
    static const char *const names[] = {"read", "write", "insert", "scan", "modify"};
    static_assert(sizeof names / sizeof names[0] == OP_KINDS, "one for each");
    uint32_t sum = 0;
    if (strlen(text) >= sizeof o->mix) return false;
    (void)snprintf(o->mix, sizeof o->mix, "%s", text);
    memset(o->share, 0, sizeof o->share);
    while (true) {
        size_t size = strcspn(text, ","), name = strcspn(text, "=");
        uint64_t percent = 0;
        int kind = 0;
        while (kind < OP_KINDS &&
               !kv_slice_eq(kv_str(names[kind]), kv_slice(text, name < size ? name : size)))
            kind++;
        if (kind == OP_KINDS || name >= size ||
            !kv_parse_u64(kv_slice(text + name + 1, size - name - 1), &percent) || percent > 100)
            return false;
        o->share[kind] += (uint32_t)percent * 10;
        sum += (uint32_t)percent * 10;
        if (text[size] == '\0') return sum == 1000;
        text += size + 1;
    }
}

static bool parse_ycsb(struct options *o, const char *text)
{
    static const struct {
        const char *mix;
        enum distribution distribution;
    } mixes[] = {{"read=50,write=50", KEYS_ZIPF}, {"read=95,write=5", KEYS_ZIPF}, {"read=100", KEYS_ZIPF}, {"read=95,insert=5", KEYS_LATEST}, {"scan=95,insert=5", KEYS_ZIPF}, {"read=50,modify=50", KEYS_ZIPF}};
    if (strlen(text) != 1 || text[0] < 'A' || text[0] > 'F') return false;
    size_t i = (size_t)(text[0] - 'A');
    o->distribution = mixes[i].distribution;
    bool parsed = parse_mix(o, mixes[i].mix);
    (void)snprintf(o->mix, sizeof o->mix, "YCSB %s", text);
    return parsed;
}

static bool parse_protocol(struct options *o, const char *text)
{
    static const struct protocol *const all[] = {&protocol_resp, &protocol_native, &protocol_etcd};
    for (size_t i = 0; i < 3; i++)
        if (strcmp(all[i]->name, text) == 0) {
            o->protocol = all[i];
            return true;
        }
    return false;
}

/* clang-format off */
#define OPTIONS(X) \
    X("protocol", VALUE, parse_protocol(o, value)) \
    X("addr", VALUE, parse_addresses(o, value)) \
    X("key", VALUE, (o->key_file = value)[0] != '\0') \
    X("clients", VALUE, parse_u32(value, 1, CLIENTS_MAX, &o->clients)) \
    X("depth", VALUE, parse_u32(value, 1, DEPTH_MAX, &o->depth)) \
    X("keys", VALUE, kv_parse_u64(kv_str(value), &o->keys) && o->keys > 0 && o->keys <= 1000000000) \
    X("keyspace", VALUE, kv_str(o->keyspace = value).size - 1 < KV_NAME_BYTES_MAX) \
    X("prefix", VALUE, strlen(o->prefix = value) <= KEY_BYTES_MAX - 12) \
    X("value", VALUE, parse_value(value, &o->value_min, &o->value_max)) \
    X("mix", VALUE, parse_mix(o, value)) \
    X("read-quorum", VALUE, kv_quorum_parse(kv_str(value), &o->read_quorum)) \
    X("write-quorum", VALUE, kv_quorum_parse(kv_str(value), &o->write_quorum)) \
    X("level", VALUE, kv_level_parse(kv_str(value), &o->level, &o->bounded_ms)) \
    X("ycsb", VALUE, parse_ycsb(o, value)) \
    X("writers", VALUE, o->split = parse_u32(value, 0, CLIENTS_MAX, &o->writers)) \
    X("zipf", VALUE, (o->distribution = KEYS_ZIPF, parse_real(value, &o->theta) && o->theta < 1)) \
    X("rate", VALUE, parse_real(value, &o->rate) && o->rate <= 1e8) \
    X("seconds", VALUE, parse_seconds(value, &o->run_ns) && o->run_ns > 0) \
    X("warmup", VALUE, parse_seconds(value, &o->warmup_ns)) \
    X("ops", VALUE, kv_parse_u64(kv_str(value), &o->ops_max) && o->ops_max > 0) \
    X("timeout", VALUE, \
      kv_parse_duration(value, &o->timeout_ns) && o->timeout_ns >= KV_MS(1) && o->timeout_ns <= KV_SECONDS(3600)) \
    X("seed", VALUE, kv_parse_u64(kv_str(value), &o->seed)) \
    X("uniform", FLAG, (o->distribution = KEYS_UNIFORM, true)) \
    X("latest", FLAG, (o->distribution = KEYS_LATEST, true)) \
    X("fill", FLAG, o->fill = true) \
    X("pairs", FLAG, o->pairs = true) \
    X("poisson", FLAG, o->poisson = true) \
    X("json", FLAG, o->json = true)
/* clang-format on */
static const struct option options[] = {OPTIONS(KV_OPTION_ROW){0}};

static bool option_take(struct options *o, int index, const char *value)
{
    OPTIONS(KV_OPTION_TAKE)
    return false;
}

static int check(struct options *o)
{
    if (o->command_words > 0 && (o->protocol != &protocol_resp || o->pairs))
        return usage("%s%s", "a command needs the protocol resp, and excludes --pairs", "");
    if (o->pairs && (o->keys < 2 || (o->protocol != &protocol_resp && o->protocol != &protocol_etcd)))
        return usage("--pairs needs two keys or more, and the protocol resp or etcd%s%s", "", "");
    if (o->split && o->writers > o->clients)
        return usage("%s%s", "--writers: more than --clients", "");
    if (o->split) (void)snprintf(o->mix, sizeof o->mix, "%" PRIu32 " writers", o->writers);
    if (o->fill) {
        (void)snprintf(o->mix, sizeof o->mix, "fill");
        o->ops_max = o->keys;
    }
    if (o->ops_max > 0) {
        o->warmup_ns = 0;
        o->run_ns = KV_SECONDS(7 * 86400);
    }
    if (o->share[OP_SCAN] > 0 && !o->split && !o->fill && !o->protocol->scans)
        return usage("%s%s", "scans in key order are not possible over RESP; try --protocol native or etcd", "");
    if (o->protocol == &protocol_native && o->key_file == NULL)
        return usage("%s%s", "--protocol native needs --key FILE", "");
    if ((o->read_quorum != 0 || o->write_quorum != 0) && o->protocol != &protocol_native)
        return usage("%s%s", "quorums need --protocol native; over RESP the keyspace's R and W apply", "");
    if (o->level != KV_LEVEL_LINEARIZABLE && o->protocol != &protocol_native)
        return usage("%s%s", "--level needs --protocol native; over RESP a client sends READONLY to the cluster port", "");
    if (o->keyspace != NULL && (strcmp(o->protocol->name, "etcd") == 0 || o->share[OP_SCAN] > 0))
        return usage("%s%s", "--keyspace: only kvd has them, and scans go over that named default", "");
    if (o->poisson && o->rate == 0) return usage("%s%s", "--poisson needs --rate", "");
    if (o->address_count == 0) {
        o->addresses[0] = (struct env_addr){.host = "127.0.0.1", .port = o->protocol->port};
        o->address_count = 1;
        o->address_text = "127.0.0.1";
    }
    return 0;
}

int options_parse(struct options *o, int argc, char **argv)
{
    *o = (struct options){.protocol = &protocol_resp,
                          .password = getenv("KVBENCH_PASSWORD"),
                          .prefix = "key:",
                          .clients = 50,
                          .depth = 1,
                          .keys = 100000,
                          .value_min = 100,
                          .value_max = 100,
                          .share = {[OP_WRITE] = 1000},
                          .mix = "write=100",
                          .theta = 0.99,
                          .scan_max = 100,
                          .warmup_ns = KV_SECONDS(1),
                          .run_ns = KV_SECONDS(8),
                          .timeout_ns = KV_SECONDS(10),
                          .seed = 1};
    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0) {
            (void)fputs(help, stdout);
            return 1;
        }
        if (strcmp(argv[i], "--version") == 0) {
            (void)puts("kvbench " KVD_VERSION);
            return 1;
        }
        if (strcmp(argv[i], "--") == 0) {
            if (i + 1 == argc || argc - i - 1 > COMMAND_WORDS_MAX)
                return usage("%s%s", "a command has 1 to 256 words", "");
            for (bool is_first = true; ++i < argc; is_first = strcmp(argv[i], ";") == 0) {
                if (is_first && strcmp(argv[i], ";") == 0) return usage("%s%s", "a command is empty", "");
                o->command_count += is_first;
                o->command[o->command_words++] = argv[i];
            }
            break;
        }
        const char *word = argv[i];
        struct kv_option got = kv_option_read(options, argc, (const char *const *)argv, &i);
        if (got.index < 0 || got.is_joined) return usage("unknown option %s%s", word, "");
        if (got.value == NULL && options[got.index].has_arg == KV_OPTION_VALUE)
            return usage("%s needs a value%s", word, "");
        const char *value = got.value != NULL ? got.value : "";
        if (!option_take(o, got.index, value)) return usage("%s: bad value '%s'", word, value);
    }
    return check(o);
}

static void stop(struct bench *b)
{
    env_uv_stop(b->loop);
}

static void end_early(void *context, int signum)
{
    (void)signum;
    bench_end(context);
}

static enum kv_err make_lanes(struct bench *b)
{
    const struct options *o = &b->options;
    b->lanes = calloc(o->clients, sizeof *b->lanes);
    if (b->lanes == NULL) return KV_NO_SPACE;
    for (uint32_t i = 0; i < o->clients; i++) {
        struct lane *l = &b->lanes[i];
        l->bench = b;
        l->number = i;
        l->to = o->addresses[i % o->address_count];
        kv_buf_init(&l->out, 0);
        kv_buf_init(&l->sending, 0);
        if ((l->ops = calloc(o->depth, sizeof *l->ops)) == NULL) return KV_NO_SPACE;
        for (uint32_t k = o->depth; k-- > 0;) {
            l->ops[k].lane = l;
            l->ops[k].free_next = l->free;
            l->free = &l->ops[k];
        }
    }
    return KV_OK;
}

static void free_lanes(struct bench *b)
{
    for (uint32_t i = 0; b->lanes != NULL && i < b->options.clients; i++) {
        kv_buf_free(&b->lanes[i].out);
        kv_buf_free(&b->lanes[i].sending);
        free(b->lanes[i].ops);
    }
    free(b->lanes);
}

/* Each client is a descriptor: ask for as many as the system gives. */
static void raise_descriptors(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
    limit.rlim_cur = limit.rlim_max;
    (void)setrlimit(RLIMIT_NOFILE, &limit);
}

static int run_arguments(int argc, char **argv)
{
    struct bench *b = calloc(1, sizeof *b);
    struct env_uv *uv = NULL;
    int code = 1;
    if (b == NULL) goto out_of_memory;
    int parsed = options_parse(&b->options, argc, argv);
    if (parsed != 0) {
        free(b);
        return parsed - 1;
    }
    raise_descriptors();
    if (env_uv_create(&uv) != KV_OK) {
        (void)fprintf(stderr, "kvbench: cannot make an event loop: out of file descriptors or memory\n");
        goto done;
    }
    b->env = env_uv_env(uv);
    b->loop = uv;
    b->stop = stop;
    env_uv_signal(uv, SIGTERM, end_early, b);
    env_uv_signal(uv, SIGINT, end_early, b);
    if (work_init(b) != KV_OK || make_lanes(b) != KV_OK) goto out_of_memory;

    bench_start(b);
    if (b->phase != PHASE_OVER) env_uv_run(uv);
    if (b->failure[0] != '\0') {
        (void)fprintf(stderr, "kvbench: %s\n", b->failure);
    } else {
        if (b->options.json)
            report_json(b, stdout);
        else
            report_text(b, stdout);
        code = b->errors > 0 || b->wrong > 0 ? 1 : 0;
    }
    bool ended = b->options.protocol->end == NULL;
    if (!ended) b->options.protocol->end(b, &ended);
    while (!ended) env_uv_run_once(uv);
    goto done;
out_of_memory:
    (void)fprintf(stderr, "kvbench: out of memory\n");
done:
    if (uv != NULL) env_uv_destroy(uv);
    if (b != NULL) {
        free_lanes(b);
        work_free(b);
    }
    free(b);
    return code;
}

int main(int argc, char **argv)
{
    kv_streams_reserve();
    return kv_stdout_finish("kvbench", run_arguments(argc, argv));
}
