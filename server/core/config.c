#include "server/core/config.h"

#include <arpa/inet.h>
#include <assert.h>
#include <ctype.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "client/base/host.h"
#include "client/base/text.h"
#include "client/base/version.h"
#include "client/pool.h"
#include "client/wire/join_token.h"
#include "client/wire/message.h"
#include "server/core/config_paths.h"
#include "server/core/journal.h"
#include "server/core/machine.h"
#include "server/core/passwd.h"
#include "storage/format/value.h"

/* The configuration's rows as data (server/core/config.h is the table), and what each may hold.
 * (1) A field holds only values that its row's bounds and its own rule allow.
 * (2) A refused value changes nothing.
 * The YAML file is read in server/core/config_file.c. */

enum config_type { TYPE_TEXT,
                   TYPE_NUMBER,
                   TYPE_SIZE,
                   TYPE_DURATION,
                   TYPE_BOOL };
struct config_row {
    const char *key;
    enum config_type type;
    size_t offset; /* of the field in struct config */
    const char *fallback;
    uint64_t min, max; /* of the value; of the length for TEXT */
    const char *help;
};
static const struct config_row rows[] = {
#define X(field, key, type, def, min, max, help) \
    {key, TYPE_##type, offsetof(struct config, field), def, min, max, help},
    CONFIG_KEYS(X)
#undef X
};
enum { ROW_COUNT = sizeof rows / sizeof rows[0] };

static char *text_field(struct config *c, const struct config_row *row)
{
    return (char *)c + row->offset;
}

static const char *text_value(const struct config *c, const struct config_row *row)
{
    return (const char *)c + row->offset;
}

static uint64_t number_value(const struct config *c, const struct config_row *row)
{
    uint64_t value;
    memcpy(&value, (const char *)c + row->offset, sizeof value);
    return value;
}

static bool bool_value(const struct config *c, const struct config_row *row)
{
    bool value;
    memcpy(&value, (const char *)c + row->offset, sizeof value);
    return value;
}

static enum kv_err refuse(char *why, size_t why_size, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
static enum kv_err refuse(char *why, size_t why_size, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(why, why_size, format, args);
    va_end(args);
    return KV_BAD_ARGUMENT;
}

static const struct config_row *row_find(const char *key)
{
    for (size_t i = 0; i < ROW_COUNT; i++)
        if (strcmp(rows[i].key, key) == 0) return &rows[i];
    return NULL;
}

void config_place(struct config *c, const char *key, int32_t place)
{
    const struct config_row *row = row_find(key);
    size_t index = row != NULL ? (size_t)(row - rows) : CONFIG_ROW_nodes;
    assert(row != NULL || strcmp(key, "cluster.nodes") == 0);
    c->places[index] = place;
}

/* "--raft-lease: " or "KVD_RAFT_LEASE: " for raft.lease. */
static void spell_place(const char *key, bool upper, char *out, size_t size)
{
    size_t used = (size_t)snprintf(out, size, "%s", upper ? "KVD_" : "--");
    for (; *key != '\0' && used + 3 < size; key++, used++) {
        bool blank = *key == '.' || *key == '_';
        out[used] = upper ? (char)toupper((unsigned char)*key) : *key;
        if (blank) out[used] = upper ? '_' : '-';
    }
    (void)snprintf(out + used, size - used, ": ");
}

/* A rule between keys is broken at `key`, or, where that has its default, at `other`. */
static enum kv_err refuse_at(const struct config *c, enum config_row_index key, enum config_row_index other, char *why,
                             size_t why_size, const char *format, ...) __attribute__((format(printf, 6, 7)));
static enum kv_err refuse_at(const struct config *c, enum config_row_index key, enum config_row_index other, char *why,
                             size_t why_size, const char *format, ...)
{
    char place[384] = "", reason[384];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(reason, sizeof reason, format, args);
    va_end(args);
    if (c->places[key] == CONFIG_PLACE_DEFAULT) key = other;
    int32_t at = c->places[key];
    if (at == CONFIG_PLACE_OPTION || at == CONFIG_PLACE_ENVIRONMENT)
        spell_place(rows[key].key, at == CONFIG_PLACE_ENVIRONMENT, place, sizeof place);
    else if (at != CONFIG_PLACE_DEFAULT)
        (void)snprintf(place, sizeof place, "%.300s:%" PRId32 ": ", c->file, at);
    config_problem(why, why_size, "%s%s", place, reason);
    return KV_BAD_ARGUMENT;
}

/* The largest unit that holds the value without rest, as kv_parse_size() reads it. */
static void format_size(uint64_t bytes, char text[CONFIG_VALUE_BYTES])
{
    static const char *const units[] = {"", "KiB", "MiB", "GiB", "TiB"};
    size_t unit = 0;
    while (bytes != 0 && bytes % 1024 == 0 && unit + 1 < sizeof units / sizeof units[0]) {
        bytes /= 1024;
        unit++;
    }
    (void)snprintf(text, CONFIG_VALUE_BYTES, "%" PRIu64 "%s", bytes, units[unit]);
}

static void format_duration(uint64_t ns, char text[CONFIG_VALUE_BYTES])
{
    static const struct {
        uint64_t ns;
        const char *name;
    } units[] = {{3600000000000, "h"}, {60000000000, "m"}, {1000000000, "s"}, {1000000, "ms"}, {1000, "us"}, {1, "ns"}};
    size_t unit = ns == 0 ? 3 : 0;
    while (ns % units[unit].ns != 0) unit++; /* ends at 1 ns */
    (void)snprintf(text, CONFIG_VALUE_BYTES, "%" PRIu64 "%s", ns / units[unit].ns, units[unit].name);
}

static void format_row(const struct config_row *row, uint64_t value, char text[CONFIG_VALUE_BYTES])
{
    switch (row->type) {
    case TYPE_TEXT:
    case TYPE_NUMBER: (void)snprintf(text, CONFIG_VALUE_BYTES, "%" PRIu64, value); return;
    case TYPE_SIZE: format_size(value, text); return;
    case TYPE_DURATION: format_duration(value, text); return;
    case TYPE_BOOL: (void)snprintf(text, CONFIG_VALUE_BYTES, "%s", value != 0 ? "true" : "false");
    }
}

static bool is_address(const char *host)
{
    unsigned char parsed[sizeof(struct in6_addr)];
    return inet_pton(AF_INET, host, parsed) == 1 || inet_pton(AF_INET6, host, parsed) == 1;
}

static bool is_loopback(const char *host)
{
    struct in_addr v4;
    if (inet_pton(AF_INET, host, &v4) == 1) return ntohl(v4.s_addr) >> 24 == 127;
    struct in6_addr v6;
    return inet_pton(AF_INET6, host, &v6) == 1 && IN6_IS_ADDR_LOOPBACK(&v6);
}

#define ROLES_FAULT "is not a list, by commas, of the roles storage, coordinator and gateway, each at most once"
/* What a text must be beyond its length; NULL: nothing wrong. */
static const char *text_fault(const char *key, const char *text)
{
    if (strcmp(key, "cluster.id") == 0) {
        uint8_t id[16];
        if (text[0] != '\0' && !kv_hex_decode(kv_str(text), id, sizeof id))
            return "is not 32 hex digits";
    } else if (strcmp(key, "native.host") == 0 || strcmp(key, "resp.host") == 0) {
        if (!is_address(text)) return "is not a literal IPv4 or IPv6 address to listen on; give a name to --advertise";
    } else if (strcmp(key, "native.advertise") == 0) {
        enum kv_host_kind kind = kv_host_kind(kv_str(text));
        if (text[0] != '\0' && (kind == KV_HOST_INVALID || kind == KV_HOST_WILDCARD))
            return "is not a host name or an address that others can dial (no port: that is native.port)";
    } else if (strcmp(key, "log.format") == 0) {
        if (strcmp(text, "text") != 0 && strcmp(text, "json") != 0)
            return "is neither text nor json";
    } else if (strcmp(key, "log.level") == 0) {
        struct journal scratch = {0};
        const char *word;
        if (journal_set(&scratch, text, &word) != KV_OK)
            return "is not a level (error, warn, info, debug) or a list of module=level; " JOURNAL_MODULES_TEXT;
    } else if (strcmp(key, "cluster.token") == 0) {
        if (text[0] != '\0' && !join_token_parse(text, &(struct join_token){0})) return "is not a token; make one with `kvctl node token`";
    } else if (strcmp(key, "cluster.join") == 0) {
        if (text[0] != '\0' && !pool_addr_parse(kv_str(text), &(struct env_addr){0}))
            return "is not HOST:PORT, such as db1:7401 or [fd00::1]:7401";
    } else if (strcmp(key, "node.zone") == 0) {
        if (text[0] != '\0' && !kv_name_is_valid(kv_str(text))) return "is not a letter and then letters, digits, - _ .";
    } else if (strcmp(key, "node.machine") == 0) {
        if (!machine_name_is_valid(kv_str(text))) return "has other characters than letters, digits, - _ . :";
    } else if (strcmp(key, "node.roles") == 0) {
        if (!kv_node_roles_parse(kv_str(text), &(uint32_t){0}, &(struct kv_slice){0})) return ROLES_FAULT;
    } else if (strcmp(key, "resp.password") == 0) {
        if (text[0] != '\0' && !passwd_line_valid(text))
            return "is not an Argon2id line; make one with `kvctl passwd`";
    }
    return NULL;
}

static enum kv_err set_text(struct config *c, const struct config_row *row, const char *text,
                            char *why, size_t why_size)
{
    size_t size = strlen(text);
    if (size < row->min || size > row->max) {
        if (size == 0) return refuse(why, why_size, "%s: is empty", row->key);
        return refuse(why, why_size, "%s: has %zu characters, allowed are %" PRIu64 " to %" PRIu64,
                      row->key, size, row->min, row->max);
    }
    const char *fault = text_fault(row->key, text);
    /* A password line is no secret to its owner, yet has no business in logs. */
    bool hide = strcmp(row->key, "resp.password") == 0 || strcmp(row->key, "cluster.token") == 0;
    if (fault != NULL && hide) return refuse(why, why_size, "%s: %s", row->key, fault);
    if (fault != NULL) return refuse(why, why_size, "%s: \"%s\" %s", row->key, text, fault);
    memmove(text_field(c, row), text, size + 1);
    return KV_OK;
}

static bool parse_number(const char *text, uint64_t *value)
{
    bool has_exponent = strstr(text, "e+") != NULL && isdigit((unsigned char)text[strlen(text) - 1]);
    return has_exponent ? kv_parse_size(text, value) : kv_parse_u64(kv_str(text), value);
}

static bool parse_bool(const char *text, uint64_t *value)
{
    static const char *const words[] = {"false", "true", "no", "yes", "off", "on", "0", "1"};
    for (size_t i = 0; i < sizeof words / sizeof words[0]; i++) {
        *value = i % 2;
        if (strcasecmp(text, words[i]) == 0) return true;
    }
    return false;
}

static enum kv_err set_number(struct config *c, const struct config_row *row, const char *text,
                              char *why, size_t why_size)
{
    uint64_t value = 0;
    bool parsed = false;
    const char *kind = "a number";
    switch (row->type) {
    case TYPE_TEXT: break;
    case TYPE_NUMBER: parsed = parse_number(text, &value); break;
    case TYPE_SIZE:
        kind = "a size such as 512, 64KiB, 4MiB or 1GiB";
        parsed = kv_parse_size(text, &value);
        break;
    case TYPE_DURATION:
        kind = "a duration such as 250ms, 2s, 5m or 1h";
        parsed = kv_parse_duration(text, &value);
        break;
    case TYPE_BOOL:
        kind = "true or false";
        parsed = parse_bool(text, &value);
        break;
    }
    if (!parsed) return refuse(why, why_size, "%s: \"%.64s\" is not %s", row->key, text, kind);
    if (value < row->min || value > row->max) {
        char low[CONFIG_VALUE_BYTES], high[CONFIG_VALUE_BYTES];
        format_row(row, row->min, low);
        format_row(row, row->max, high);
        char bytes[40] = "";
        if (row->type == TYPE_SIZE) (void)snprintf(bytes, sizeof bytes, " (it is %" PRIu64 " bytes)", value);
        return refuse(why, why_size, "%s: %.64s is out of range, allowed is %s to %s%s", row->key, text, low, high,
                      bytes);
    }
    if (row->type == TYPE_BOOL) {
        bool truth = value != 0;
        memcpy((char *)c + row->offset, &truth, sizeof truth);
    } else {
        memcpy((char *)c + row->offset, &value, sizeof value);
    }
    return KV_OK;
}

/* The replica port lies far from the others, because a second server on the machine often takes the next free ports. */
static uint64_t replica_port_of(uint64_t resp)
{
    enum { OFFSET = 10005 };
    return resp == 0 || resp + OFFSET > UINT16_MAX ? 0 : resp + OFFSET;
}

uint16_t config_cluster_port(uint64_t resp)
{
    return resp == 0 || resp + 2 > UINT16_MAX ? 0 : (uint16_t)(resp + 2);
}

enum kv_err config_set(struct config *c, const char *key, const char *text, char *why,
                       size_t why_size)
{
    const struct config_row *row = row_find(key);
    if (row == NULL && strcmp(key, "cluster.nodes") == 0)
        return refuse(why, why_size, "%s: a list, possible in the configuration file only", key);
    if (row == NULL)
        return refuse(why, why_size, "%.64s: unknown key, see kvd --help-config", key);
    char line[CONFIG_VALUE_BYTES];
    size_t size = strcspn(text, "\r\n");
    if (size < sizeof line && text[size + strspn(text + size, "\r\n")] == '\0') { /* as from a file of one line */
        memcpy(line, text, size);
        line[size] = '\0';
        text = line;
    }
    if (row->type == TYPE_TEXT) return set_text(c, row, text, why, why_size);
    enum kv_err err = set_number(c, row, text, why, why_size);
    if (err == KV_OK && row == &rows[CONFIG_ROW_resp_port] &&
        c->places[CONFIG_ROW_resp_cluster_port] == CONFIG_PLACE_DEFAULT)
        c->resp_cluster_port = config_cluster_port(c->resp_port);
    if (err == KV_OK && row == &rows[CONFIG_ROW_resp_port] && c->places[CONFIG_ROW_http_port] == CONFIG_PLACE_DEFAULT)
        c->http_port = c->resp_port == 0 || c->resp_port > UINT16_MAX - 3 ? 0 : c->resp_port + 3;
    if (err == KV_OK && row == &rows[CONFIG_ROW_resp_port] &&
        c->places[CONFIG_ROW_resp_sentinel_port] == CONFIG_PLACE_DEFAULT)
        c->resp_sentinel_port = c->resp_port == 0 || c->resp_port > UINT16_MAX - 4 ? 0 : c->resp_port + 4;
    if (err == KV_OK && row == &rows[CONFIG_ROW_resp_port] &&
        c->places[CONFIG_ROW_resp_replica_port] == CONFIG_PLACE_DEFAULT)
        c->resp_replica_port = replica_port_of(c->resp_port);
    return err;
}

void config_defaults(struct config *c)
{
    memset(c, 0, sizeof *c);
    for (size_t i = 0; i < ROW_COUNT; i++) {
        char why[256];
        enum kv_err err = config_set(c, rows[i].key, rows[i].fallback, why, sizeof why);
        assert(err == KV_OK); /* a default outside its own bounds */
        (void)err;
    }
}

static uint64_t whole_value_max(const struct config *c)
{
    return c->value_max < VALUE_WHOLE_BYTES_MAX ? c->value_max : VALUE_WHOLE_BYTES_MAX;
}

/* The size of values for which the other limits must leave room. An unset limit.value yields to them, down to 1 MiB. */
static uint64_t value_room_needed(const struct config *c)
{
    bool is_unset = c->places[CONFIG_ROW_value_max] == CONFIG_PLACE_DEFAULT;
    return is_unset && c->value_max > (1 << 20) ? 1 << 20 : whole_value_max(c);
}

uint32_t config_value_accepted(const struct config *c)
{
    uint64_t bytes = whole_value_max(c), least = value_room_needed(c);
    if (bytes > c->output_max / 2) bytes = c->output_max / 2;
    if (c->client_memory != 0 && bytes > c->client_memory / 8) bytes = c->client_memory / 8;
    return (uint32_t)(bytes > least ? bytes : least);
}

uint32_t config_string_accepted(const struct config *c)
{
    enum { FRAMING_BYTES = 64 }; /* of the reply that returns it */
    uint64_t bytes = c->value_max, whole = config_value_accepted(c);
    if (bytes > c->output_max - FRAMING_BYTES) bytes = c->output_max - FRAMING_BYTES;
    if (c->client_memory != 0 && bytes > c->client_memory / 3) bytes = c->client_memory / 3;
    return (uint32_t)(whole < VALUE_WHOLE_BYTES_MAX || bytes < whole ? whole : bytes);
}

/* Whether `name` is the key as a variable: LOG_LEVEL for log.level. */
static bool spelled(const char *key, const char *name, size_t size)
{
    if (strlen(key) != size) return false;
    for (size_t i = 0; i < size; i++) {
        int want = key[i] == '.' ? '_' : toupper((unsigned char)key[i]);
        if (name[i] != want) return false;
    }
    return true;
}

bool config_may_be_blank(const char *name)
{
    size_t size = strlen(name);
    if (strcmp(name, "node.data") == 0) return false; /* the default would start an empty node */
    for (size_t i = 0; i < ROW_COUNT; i++)
        if (strncmp(rows[i].key, name, size) == 0 && (rows[i].key[size] == '\0' || rows[i].key[size] == '.'))
            return true;
    return strcmp(name, "cluster.nodes") == 0;
}

/* Whether a variable's name starts as the keys of a section do: KVD_RAFT_.. must be a key,
 * KVD_CLUSTER (of kvctl) and KVD_SERVICE_HOST (set by container platforms) need not. */
static bool in_section(const char *name, size_t size)
{
    for (size_t i = 0; i < ROW_COUNT; i++) {
        size_t section = strcspn(rows[i].key, ".");
        bool same = size > section && name[section] == '_';
        for (size_t k = 0; k < section && same; k++)
            same = name[k] == (char)toupper((unsigned char)rows[i].key[k]);
        if (same) return true;
    }
    return false;
}

/* For a service X, Kubernetes sets X_PORT=tcp://.., X_PORT_7400_TCP.., X_SERVICE_HOST and X_SERVICE_PORT... */
static bool is_service_link(const char *variable)
{
    static const char *const patterns[] = {"*_PORT=tcp://*",    "*_PORT=udp://*",   "*_PORT=sctp://*",
                                           "*_PORT_[0-9]*_*=*", "*_SERVICE_HOST=*", "*_SERVICE_PORT*=*"};
    for (size_t i = 0; i < sizeof patterns / sizeof patterns[0]; i++)
        if (fnmatch(patterns[i], variable, 0) == 0) return true;
    return false;
}

enum kv_err config_environment(struct config *c, char *const *variables, char *why, size_t why_size)
{
    for (; *variables != NULL; variables++) {
        const char *name = *variables;
        if (strncmp(name, "KVD_", 4) != 0 || is_service_link(name)) continue;
        name += 4;
        size_t size = strcspn(name, "=");
        if (name[size] == '\0') continue;
        const char *key = NULL;
        for (size_t i = 0; i < ROW_COUNT && key == NULL; i++)
            if (spelled(rows[i].key, name, size)) key = rows[i].key;
        if (key == NULL && in_section(name, size))
            return refuse(why, why_size, "KVD_%.*s: unknown key, see kvd --help-config", (int)size,
                          name);
        if (key == NULL) continue;
        char reason[512];
        enum kv_err err = config_set(c, key, name + size + 1, reason, sizeof reason);
        if (err != KV_OK && name[size + 1] == '\0' && config_may_be_blank(key)) continue;
        if (err != KV_OK) {
            (void)snprintf(why, why_size, "KVD_%.*s: %s", (int)size, name, reason);
            return err;
        }
        config_place(c, key, CONFIG_PLACE_ENVIRONMENT);
    }
    return KV_OK;
}

static void row_text(const struct config *c, const struct config_row *row, char text[CONFIG_VALUE_BYTES])
{
    switch (row->type) {
    case TYPE_TEXT: (void)snprintf(text, CONFIG_VALUE_BYTES, "%s", text_value(c, row)); return;
    case TYPE_NUMBER:
    case TYPE_SIZE:
    case TYPE_DURATION: format_row(row, number_value(c, row), text); return;
    case TYPE_BOOL: format_row(row, bool_value(c, row), text);
    }
}

enum kv_err config_get(const struct config *c, const char *key, char text[CONFIG_VALUE_BYTES])
{
    const struct config_row *row = row_find(key);
    if (row == NULL) return KV_NOT_FOUND;
    row_text(c, row, text);
    return KV_OK;
}

bool config_next(const struct config *c, uint32_t *cursor, const char **key, char text[CONFIG_VALUE_BYTES])
{
    if (*cursor >= ROW_COUNT) return false;
    *key = rows[*cursor].key;
    row_text(c, &rows[*cursor], text);
    ++*cursor;
    return true;
}

void config_describe_sizes(const struct config *c, struct kv_buf *out)
{
    for (size_t i = 0; i < ROW_COUNT; i++)
        if (rows[i].type == TYPE_SIZE && c->places[i] != CONFIG_PLACE_DEFAULT)
            kv_buf_printf(out, "%s is %" PRIu64 " bytes\n", rows[i].key, number_value(c, &rows[i]));
}

const struct config_node *config_node(const struct config *c, uint32_t id)
{
    for (uint32_t i = 0; i < c->node_count; i++)
        if (c->nodes[i].id == id) return &c->nodes[i];
    return NULL;
}

uint32_t config_roles(const struct config *c)
{
    uint32_t roles = 0;
    struct kv_slice bad;
    if (c->places[CONFIG_ROW_node_roles] != CONFIG_PLACE_DEFAULT) (void)kv_node_roles_parse(kv_str(c->node_roles), &roles, &bad);
    return roles;
}

uint32_t config_capacity(const struct config *c)
{
    return c->places[CONFIG_ROW_node_capacity] == CONFIG_PLACE_DEFAULT ? 0 : (uint32_t)c->node_capacity;
}

static enum kv_err check_join(const struct config *c, char *why, size_t why_size)
{
    if (c->cluster_join[0] == '\0' && c->cluster_token[0] == '\0') return KV_OK;
    if (c->cluster_join[0] == '\0')
        return refuse_at(c, CONFIG_ROW_cluster_token, CONFIG_ROW_cluster_token, why, why_size, "cluster.token: cluster.join is missing, whom to ask");
    if (c->cluster_token[0] == '\0')
        return refuse_at(c, CONFIG_ROW_cluster_join, CONFIG_ROW_cluster_join, why, why_size,
                         "cluster.join: cluster.token is missing; make one with `kvctl node token`");
    if (c->bootstrap)
        return refuse_at(
            c, CONFIG_ROW_cluster_join, CONFIG_ROW_nodes, why, why_size,
            "cluster.join: a node either joins or is one of those that the cluster begins with (--bootstrap)");
    if (c->native_port == 0)
        return refuse_at(c, CONFIG_ROW_native_port, CONFIG_ROW_cluster_join, why, why_size,
                         "native.port: may not be 0 in a cluster, peers dial it");
    return KV_OK;
}

/* Who is to hold what a cluster begins with. */
static enum kv_err check_roles(const struct config *c, char *why, size_t why_size)
{
    static const struct {
        enum kv_node_role role;
        const char *name, *what;
    } needed[] = {{KV_NODE_COORDINATOR, "coordinator", "partition 0"}, {KV_NODE_STORAGE, "storage", "data"}};
    const enum config_row_index nodes = CONFIG_ROW_nodes;
    for (size_t k = 0; k < sizeof needed / sizeof needed[0]; k++) {
        uint32_t i = 0;
        while (i < c->node_count && !kv_node_has(c->nodes[i].roles, needed[k].role)) i++;
        if (i == c->node_count)
            return refuse_at(c, nodes, nodes, why, why_size,
                             "cluster.nodes: no node has the role %s, so none could hold %s; next: give it to one, better to three",
                             needed[k].name, needed[k].what);
    }
    const struct config_node *self = config_node(c, (uint32_t)c->node_id);
    uint32_t roles = config_roles(c);
    if (!c->bootstrap || self == NULL || roles == 0 || roles == (self->roles == 0 ? KV_NODE_ROLES_ALL : self->roles)) return KV_OK;
    return refuse_at(c, CONFIG_ROW_node_roles, nodes, why, why_size,
                     "node.roles: %s, but cluster.nodes gives node %" PRIu32 " others; all nodes begin with the same list", c->node_roles, self->id);
}

static enum kv_err check_nodes(const struct config *c, char *why, size_t why_size)
{
    const enum config_row_index nodes = CONFIG_ROW_nodes;
    for (uint32_t i = 0; i < c->node_count; i++) {
        const struct config_node *a = &c->nodes[i];
        for (uint32_t k = 0; k < i; k++) {
            const struct config_node *b = &c->nodes[k];
            if (a->id == b->id)
                return refuse_at(c, nodes, nodes, why, why_size, "cluster.nodes: two nodes have id %" PRIu32, a->id);
            if (strcmp(a->host, b->host) == 0 && a->native == b->native)
                return refuse_at(c, nodes, nodes, why, why_size,
                                 "cluster.nodes: nodes %" PRIu32 " and %" PRIu32 " have the same address %s:%u",
                                 b->id, a->id, a->host, a->native);
            if (memcmp(a->key, b->key, sizeof a->key) == 0)
                return refuse_at(c, nodes, nodes, why, why_size,
                                 "cluster.nodes: nodes %" PRIu32 " and %" PRIu32 " have the same key", b->id, a->id);
        }
    }
    if (c->node_count == 0) return KV_OK;
    enum kv_err err = check_roles(c, why, why_size);
    if (err != KV_OK) return err;
    if (config_node(c, (uint32_t)c->node_id) == NULL)
        return refuse_at(c, CONFIG_ROW_node_id, nodes, why, why_size,
                         "node.id: node %" PRIu64 " is not in cluster.nodes", c->node_id);
    if (c->cluster_id[0] == '\0')
        return refuse_at(c, CONFIG_ROW_cluster_id, nodes, why, why_size,
                         "cluster.id: needed as soon as there are cluster.nodes, the same on each");
    if (c->native_port == 0)
        return refuse_at(c, CONFIG_ROW_native_port, nodes, why, why_size,
                         "native.port: may not be 0 in a cluster, peers dial it");
    return KV_OK;
}

bool config_requires_login(const struct config *c)
{
    return c->resp_require_auth || c->tls_client_user;
}

enum kv_err config_check(const struct config *c, char *why, size_t why_size)
{
    why[0] = '\0';
    if ((c->tls_cert[0] == '\0') != (c->tls_key[0] == '\0'))
        (void)refuse_at(c, CONFIG_ROW_tls_cert, CONFIG_ROW_tls_key, why, why_size,
                        "tls.cert and tls.key: give both or neither");
    if (c->tls_cert[0] == '\0' && c->tls_allow_plain)
        (void)refuse_at(c, CONFIG_ROW_tls_allow_plain, CONFIG_ROW_tls_cert, why, why_size,
                        "tls.allow_plain: needs tls.cert and tls.key");
    if (c->tls_cert[0] == '\0' && c->tls_client_ca[0] != '\0')
        (void)refuse_at(c, CONFIG_ROW_tls_client_ca, CONFIG_ROW_tls_cert, why, why_size,
                        "tls.client_ca: needs tls.cert and tls.key");
    if (c->tls_client_ca[0] == '\0' && c->tls_client_optional)
        (void)refuse_at(c, CONFIG_ROW_tls_client_optional, CONFIG_ROW_tls_client_ca, why, why_size,
                        "tls.client_optional: needs tls.client_ca");
    if (c->tls_client_ca[0] == '\0' && c->tls_client_user)
        (void)refuse_at(c, CONFIG_ROW_tls_client_user, CONFIG_ROW_tls_client_ca, why, why_size,
                        "tls.client_user: needs tls.client_ca");
    /* A lease must outlive some heartbeats, and no one may stand for election before the
     * promise to the old leader has run out (R2, R13). */
    if (c->raft_lease < 2 * c->raft_heartbeat)
        (void)refuse_at(c, CONFIG_ROW_raft_lease, CONFIG_ROW_raft_heartbeat, why, why_size,
                         "raft.lease: at least twice raft.heartbeat, or every lost message costs it");
    if (c->raft_election < c->raft_lease)
        (void)refuse_at(c, CONFIG_ROW_raft_election, CONFIG_ROW_raft_lease, why, why_size,
                         "raft.election: at least raft.lease");
    if (c->storage_segment_max < c->storage_segment)
        (void)refuse_at(c, CONFIG_ROW_storage_segment_max, CONFIG_ROW_storage_segment, why, why_size,
                         "storage.segment_max: at least storage.segment");
    uint64_t value_max = value_room_needed(c);
    if (c->storage_segment < 2 * value_max && c->storage_segment < (2 << 20))
        (void)refuse_at(c, CONFIG_ROW_storage_segment, CONFIG_ROW_value_max, why, why_size,
                        "storage.segment: at least 2MiB, or twice limit.value");
    if (c->output_max < 2 * value_max)
        (void)refuse_at(c, CONFIG_ROW_output_max, CONFIG_ROW_value_max, why, why_size,
                         "limit.output: at least twice limit.value");
    if (c->client_memory != 0 && c->client_memory < 8 * value_max)
        (void)refuse_at(c, CONFIG_ROW_client_memory, CONFIG_ROW_value_max, why, why_size,
                        "limit.client_memory: at least eight times limit.value, or 0 for the default");
    if (c->storage_map != 0 && c->storage_map < 16 << 20)
        (void)refuse_at(c, CONFIG_ROW_storage_map, CONFIG_ROW_storage_map, why, why_size,
                        "storage.map: at least 16MiB, or 0 for the default");
    if (c->queue_max < c->requests_max)
        (void)refuse_at(c, CONFIG_ROW_queue_max, CONFIG_ROW_requests_max, why, why_size,
                         "limit.queue: at least limit.requests");
    if (c->resp_port != 0 && c->resp_port == c->native_port && strcmp(c->resp_host, c->native_host) == 0)
        (void)refuse_at(c, CONFIG_ROW_resp_port, CONFIG_ROW_native_port, why, why_size,
                         "resp.port: the same as native.port");
    if (c->resp_cluster_port != 0 && c->resp_cluster_port == c->resp_port)
        (void)refuse_at(c, CONFIG_ROW_resp_cluster_port, CONFIG_ROW_resp_port, why, why_size,
                         "resp.cluster_port: the same as resp.port");
    if (c->resp_cluster_port != 0 && c->resp_cluster_port == c->native_port && strcmp(c->resp_host, c->native_host) == 0)
        (void)refuse_at(c, CONFIG_ROW_resp_cluster_port, CONFIG_ROW_native_port, why, why_size,
                         "resp.cluster_port: the same as native.port; unless given it is resp.port + 2, 0 turns it off");
    enum kv_host_kind announced = kv_host_kind(kv_str(c->resp_advertise));
    if (c->resp_advertise[0] != '\0' && (announced == KV_HOST_INVALID || announced == KV_HOST_WILDCARD))
        (void)refuse_at(c, CONFIG_ROW_resp_advertise, CONFIG_ROW_resp_advertise, why, why_size,
                        "resp.advertise: not one host name or IP address; a port belongs in resp.advertise_port");
    if ((c->resp_port | c->resp_cluster_port | c->resp_sentinel_port | c->resp_replica_port) != 0 &&
        c->resp_password[0] == '\0' && c->resp_users[0] == '\0' && !config_requires_login(c) &&
        !is_loopback(c->resp_host))
        (void)refuse_at(c, CONFIG_ROW_resp_host, CONFIG_ROW_resp_host, why, why_size,
                        "resp.host: %s is beyond loopback and neither resp.password nor resp.users is set; make a line "
                        "of either with `kvctl passwd`, or set resp.require_auth",
                        c->resp_host);
    (void)check_join(c, why, why_size);
    (void)check_nodes(c, why, why_size);
    return why[0] == '\0' ? KV_OK : KV_BAD_ARGUMENT;
}

void config_help(struct kv_buf *out)
{
    kv_buf_append_text(
        out,
        "Configuration keys. Set `log.level` in the YAML file as `log.level: debug` or\n"
        "`log: {level: debug}`, in the environment as KVD_LOG_LEVEL, or on the command line as\n"
        "--log-level. The command line overrides the environment, which overrides the file.\n\n");
    for (size_t i = 0; i < ROW_COUNT; i++) {
        const struct config_row *row = &rows[i];
        char low[CONFIG_VALUE_BYTES], high[CONFIG_VALUE_BYTES];
        format_row(row, row->min, low);
        format_row(row, row->max, high);
        static const char *const types[] = {[TYPE_TEXT] = "text", [TYPE_NUMBER] = "number", [TYPE_SIZE] = "size",
                                            [TYPE_DURATION] = "duration", [TYPE_BOOL] = "true or false"};
        kv_buf_printf(out, "%s\n    %s%s", row->key, types[row->type], row->type == TYPE_BOOL ? "" : ", ");
        if (row->type == TYPE_TEXT && strcmp(low, high) == 0)
            kv_buf_printf(out, "%s characters", low);
        else if (row->type == TYPE_TEXT)
            kv_buf_printf(out, "%s to %s characters", low, high);
        else if (row->type != TYPE_BOOL)
            kv_buf_printf(out, "%s to %s", low, high);
        kv_buf_printf(out, "; default %s\n    %s\n",
                      row->fallback[0] == '\0' ? "empty" : row->fallback, row->help);
    }
    kv_buf_append_text(
        out, "cluster.nodes\n"
             "    list, in the file only; default empty: a single node\n"
             "    every node of the cluster, the same list on each, for example\n"
             "    - {id: 1, host: 10.0.0.1, native: 7401, resp: 7400, key: 64 hex digits}\n"
             "    for a node with only some roles, add roles: [storage, gateway]\n"
             "    if its Redis Cluster port is not resp + 2, add resp_cluster: PORT\n");
}
