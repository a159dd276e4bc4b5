#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <yaml.h>

#include "client/base/host.h"
#include "client/base/text.h"
#include "client/wire/message.h"
#include "server/core/config_paths.h"
#include "server/core/redis_files.h"

/* The configuration file: one YAML document, a mapping of keys. `log: {level: debug}` and
 * `log.level: debug` are the same key; giving a key twice, in either spelling, is an error, as
 * is every key the table does not have. Every complaint says FILE:LINE. */

enum { FILE_BYTES_MAX = 1 << 20,
       DEPTH_MAX = 4,
       KEY_BYTES = 128,
       SEEN_MAX = 256,
       FAULTS_MAX = 50 };

struct reader {
    struct config *config;
    const char *path;
    struct kv_slice text; /* of the whole file */
    yaml_document_t document;
    char *why;
    size_t why_size;
    struct { /* keys met so far, to refuse repeats */
        char key[KEY_BYTES];
        size_t line;
    } seen[SEEN_MAX];
    size_t seen_count;
    uint32_t fault_count, faults_max; /* reading stops after so many */
};

/* What a reader cannot see in a line, or NULL. Lines count from 0. */
static const char *invisible_in(const struct reader *r, size_t number)
{
    const uint8_t *at = r->text.data, *end = at + r->text.size, *stop;
    for (; (stop = memchr(at, '\n', (size_t)(end - at))) != NULL && number > 0; number--) at = stop + 1;
    if (number > 0) return NULL;
    if (stop != NULL) end = stop;
    if (kv_no_break_space_in(kv_slice(at, (size_t)(end - at)))) return "has a no-break space in place of a plain one";
    while (at < end && *at == ' ') at++;
    return at < end && *at == '\t' ? "is indented with a tab, but YAML takes only spaces" : NULL;
}

/* Such a character changes the structure, so the fault may show a line before or after it. */
static void report(struct reader *r, size_t line, const char *reason)
{
    const size_t near[] = {line, line > 0 ? line - 1 : 0, line + 1};
    char hint[96] = "";
    for (size_t i = 0; i < sizeof near / sizeof near[0] && hint[0] == '\0'; i++) {
        const char *what = invisible_in(r, near[i]);
        if (what != NULL) (void)snprintf(hint, sizeof hint, "; line %zu %s", near[i] + 1, what);
    }
    config_problem(r->why, r->why_size, "%s:%zu: %s%s", r->path, line + 1, reason, hint);
}

static enum kv_err fault(struct reader *r, const yaml_node_t *node, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
static enum kv_err fault(struct reader *r, const yaml_node_t *node, const char *format, ...)
{
    char reason[512];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(reason, sizeof reason, format, args);
    va_end(args);
    report(r, node->start_mark.line, reason);
    r->fault_count++;
    return KV_BAD_ARGUMENT;
}

/* The scalar's text, or NULL for another kind of node or a text with NUL bytes. */
static const char *scalar(const yaml_node_t *node)
{
    if (node->type != YAML_SCALAR_NODE) return NULL;
    const char *text = (const char *)node->data.scalar.value;
    return strlen(text) == node->data.scalar.length ? text : NULL;
}

static bool is_null(const yaml_node_t *node)
{
    const char *text = scalar(node);
    return text != NULL && node->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
           (text[0] == '\0' || strcmp(text, "~") == 0 || strcasecmp(text, "null") == 0);
}

/* A list of words, or one text of them, as words between commas. What does not fit leaves a text that is too long for
 * any key. False: it is something else. */
static bool join_words(struct reader *r, const yaml_node_t *value, char out[CONFIG_VALUE_BYTES + 1])
{
    bool is_list = value->type == YAML_SEQUENCE_NODE;
    size_t size = 0, count = is_list ? (size_t)(value->data.sequence.items.top - value->data.sequence.items.start) : 1;
    for (size_t i = 0; i < count; i++) {
        const char *word =
            scalar(is_list ? yaml_document_get_node(&r->document, value->data.sequence.items.start[i]) : value);
        if (word == NULL) return false;
        if (i > 0 && size < CONFIG_VALUE_BYTES) out[size++] = ',';
        for (; *word != '\0' && size < CONFIG_VALUE_BYTES; word++)
            if (*word != ' ' || size == 0 || out[size - 1] != ',') out[size++] = *word;
    }
    out[size] = '\0';
    return true;
}

static bool takes_list(const char *key)
{
    return strcmp(key, "node.roles") == 0 || strcmp(key, "http.names") == 0 || strcmp(key, "http.origins") == 0 ||
           strcmp(key, "log.level") == 0 || strcmp(key, "resp.sentinel_names") == 0;
}

static enum kv_err roles_field(struct reader *r, struct config_node *out, const yaml_node_t *value)
{
    char text[CONFIG_VALUE_BYTES + 1] = "";
    struct kv_slice bad;
    if (join_words(r, value, text) && kv_node_roles_parse(kv_str(text), &out->roles, &bad)) return KV_OK;
    return fault(r, value, "cluster.nodes: roles \"%.64s\" are not storage, coordinator or gateway, each at most once",
                 text);
}

static enum kv_err node_field(struct reader *r, struct config_node *out, uint32_t *given,
                              const yaml_node_t *key, const yaml_node_t *value)
{
    enum { ID,
           HOST,
           NATIVE,
           RESP,
           KEY,
           RESP_CLUSTER,
           ROLES,
           FIELDS };
    static const char *const names[FIELDS] = {"id", "host", "native", "resp", "key", "resp_cluster", "roles"};
    const char *name = scalar(key), *text = scalar(value);
    if (name == NULL) return fault(r, key, "cluster.nodes: a field's name must be a word");
    uint32_t field = 0;
    while (field < FIELDS && strcmp(names[field], name) != 0) field++;
    if (field == FIELDS)
        return fault(r, key, "cluster.nodes: unknown field %.64s (id, host, native, resp, resp_cluster, roles, key)",
                     name);
    if (is_null(value)) return KV_OK;
    if (*given & 1u << field) return fault(r, key, "cluster.nodes: %s is given twice", name);
    *given |= 1u << field;
    if (field == ROLES) return roles_field(r, out, value);
    if (text == NULL) return fault(r, value, "cluster.nodes: %s must be one value", name);

    uint64_t number = 0;
    bool may_be_off = field == RESP || field == RESP_CLUSTER;
    if (field == HOST) {
        if (kv_host_kind(kv_str(text)) == KV_HOST_INVALID || !kv_host_set(out->host, kv_str(text)))
            return fault(r, value, "cluster.nodes: host \"%.64s\" is not a host name or address of at most %d bytes",
                         text, KV_HOST_NAME_BYTES_MAX);
    } else if (field == KEY) {
        if (!kv_hex_decode(kv_str(text), out->key, sizeof out->key))
            return fault(r, value, "cluster.nodes: key is not 64 hex digits");
    } else if (!kv_parse_u64(kv_str(text), &number) || (number == 0 && !may_be_off) ||
               number > (field == ID ? UINT32_MAX : UINT16_MAX)) {
        return fault(r, value, "cluster.nodes: %s \"%.64s\" is not a number from %d to %" PRIu32,
                     name, text, may_be_off ? 0 : 1,
                     field == ID ? UINT32_MAX : (uint32_t)UINT16_MAX);
    }
    if (field == ID) out->id = (uint32_t)number;
    if (field == NATIVE) out->native = (uint16_t)number;
    if (field == RESP) out->resp = (uint16_t)number;
    if (field == RESP_CLUSTER) out->resp_cluster = (uint16_t)number;
    return KV_OK;
}

static enum kv_err read_nodes(struct reader *r, yaml_node_t *list)
{
    if (list->type != YAML_SEQUENCE_NODE)
        return fault(r, list, "cluster.nodes: must be a list of mappings");
    for (yaml_node_item_t *i = list->data.sequence.items.start; i < list->data.sequence.items.top;
         i++) {
        yaml_node_t *item = yaml_document_get_node(&r->document, *i);
        if (item->type != YAML_MAPPING_NODE)
            return fault(r, item, "cluster.nodes: must be a list of mappings");
        if (r->config->node_count == CONFIG_NODES_MAX)
            return fault(r, item, "cluster.nodes: more than %d nodes", CONFIG_NODES_MAX);
        struct config_node node = {.native = 7401, .resp = 7400};
        uint32_t given = 0;
        const uint32_t needed = 0x13, cluster_port = 0x20; /* by their places in node_field() */
        for (yaml_node_pair_t *p = item->data.mapping.pairs.start; p < item->data.mapping.pairs.top;
             p++) {
            enum kv_err err =
                node_field(r, &node, &given, yaml_document_get_node(&r->document, p->key),
                           yaml_document_get_node(&r->document, p->value));
            if (err != KV_OK) return err;
        }
        if ((given & needed) != needed)
            return fault(r, item, "cluster.nodes: every node needs id, host and key");
        if ((given & cluster_port) == 0) node.resp_cluster = config_cluster_port(node.resp);
        r->config->nodes[r->config->node_count++] = node;
    }
    return KV_OK;
}

static enum kv_err note_key(struct reader *r, const char *key, const yaml_node_t *node)
{
    for (size_t i = 0; i < r->seen_count; i++)
        if (strcmp(r->seen[i].key, key) == 0)
            return fault(r, node, "%s: given twice, first on line %zu", key, r->seen[i].line);
    if (r->seen_count == SEEN_MAX) return fault(r, node, "%s: too many keys", key);
    (void)snprintf(r->seen[r->seen_count].key, KEY_BYTES, "%s", key);
    r->seen[r->seen_count++].line = node->start_mark.line + 1;
    return KV_OK;
}

static enum kv_err read_mapping(struct reader *r, yaml_node_t *mapping, const char *prefix, int depth);

/* YAML's null stands for the empty text where a key takes that, and for a file that does have such a name. */
static bool is_text_after_all(struct reader *r, const char *key, const char *text)
{
    char reason[512];
    if (text[0] == '\0') return config_set(r->config, key, text, reason, sizeof reason) == KV_OK;
    return config_is_path(key) && access(text, F_OK) == 0;
}

/* The depth limit also bounds what aliases can make us walk: beyond it stand only unknown keys. */
static enum kv_err read_pair(struct reader *r, const yaml_node_pair_t *p, const char *prefix, int depth)
{
    yaml_node_t *name = yaml_document_get_node(&r->document, p->key);
    yaml_node_t *value = yaml_document_get_node(&r->document, p->value);
    if (scalar(name) == NULL) return fault(r, name, "a key must be a word");
    char key[KEY_BYTES], reason[512];
    int size = snprintf(key, sizeof key, "%s%s%s", prefix, prefix[0] == '\0' ? "" : ".", scalar(name));
    if (size < 0 || size >= KEY_BYTES) return fault(r, name, "%.64s..: unknown key, see kvd --help-config", key);
    if (value->type == YAML_MAPPING_NODE && depth == DEPTH_MAX) return fault(r, value, "%s: nested too deep", key);
    if (value->type == YAML_MAPPING_NODE) return read_mapping(r, value, key, depth + 1);
    if (is_null(value) && config_may_be_blank(key) && !is_text_after_all(r, key, scalar(value))) return KV_OK;
    enum kv_err err = note_key(r, key, name);
    if (err != KV_OK) return err;
    if (strcmp(key, "cluster.nodes") == 0) {
        err = read_nodes(r, value);
        if (err != KV_OK) r->config->node_count = 0; /* half a list would break rules that the whole one keeps */
    } else {
        char words[CONFIG_VALUE_BYTES + 1];
        const char *text = takes_list(key) && join_words(r, value, words) ? words : scalar(value);
        /* An unknown key is the better complaint, whatever its value. */
        if (config_set(r->config, key, text == NULL ? "" : text, reason, sizeof reason) != KV_OK)
            return fault(r, name, "%s", reason);
        if (text == NULL) return fault(r, value, "%s: must be one value", key);
    }
    config_place(r->config, key, (int32_t)name->start_mark.line + 1);
    return err;
}

static enum kv_err read_mapping(struct reader *r, yaml_node_t *mapping, const char *prefix, int depth)
{
    enum kv_err err = KV_OK;
    for (yaml_node_pair_t *p = mapping->data.mapping.pairs.start;
         p < mapping->data.mapping.pairs.top && r->fault_count < r->faults_max; p++)
        if (read_pair(r, p, prefix, depth) != KV_OK) err = KV_BAD_ARGUMENT;
    return err;
}

static enum kv_err parse(struct reader *r)
{
    yaml_parser_t parser;
    if (!yaml_parser_initialize(&parser)) return KV_NO_SPACE;
    yaml_parser_set_input_string(&parser, r->text.data, r->text.size);
    enum kv_err err = KV_OK;
    for (bool has_ended = false, has_read = false; err == KV_OK && !has_ended;) {
        if (!yaml_parser_load(&parser, &r->document)) {
            char reason[128];
            (void)snprintf(reason, sizeof reason, "not YAML: %s",
                           parser.problem == NULL ? "cannot be read" : parser.problem);
            report(r, parser.problem_mark.line, reason);
            err = KV_MALFORMED;
            break;
        }
        yaml_node_t *root = yaml_document_get_root_node(&r->document);
        has_ended = root == NULL;
        if (!has_ended && !is_null(root)) { /* templates leave empty documents */
            if (has_read) err = fault(r, root, "a second document; one is all a node reads");
            else if (root->type == YAML_MAPPING_NODE) err = read_mapping(r, root, "", 1);
            else err = fault(r, root, "must be a mapping of keys, see kvd --help-config");
            has_read = true;
        }
        yaml_document_delete(&r->document);
    }
    yaml_parser_delete(&parser);
    return err;
}

static enum kv_err file_read(struct config *c, const char *path, uint32_t faults_max, char *why, size_t why_size)
{
    why[0] = '\0';
    FILE *file = fopen(path, "rb");
    if (file == NULL) {
        enum kv_err err = errno == ENOENT ? KV_NOT_FOUND : KV_IO;
        (void)snprintf(why, why_size, "%s: %s", path, strerror(errno));
        return err;
    }
    /* All or nothing: a file with an error leaves the configuration as it was. */
    enum kv_err err = KV_NO_SPACE;
    struct reader *r = calloc(1, sizeof *r);
    struct config *next = malloc(sizeof *next);
    uint8_t *text = malloc(FILE_BYTES_MAX);
    if (r == NULL || next == NULL || text == NULL) {
        (void)snprintf(why, why_size, "%s: out of memory", path);
        goto done;
    }
    struct stat st;
    if (fstat(fileno(file), &st) == 0 && S_ISDIR(st.st_mode)) {
        (void)snprintf(why, why_size, "%s: %s", path, strerror(EISDIR));
        err = KV_BAD_ARGUMENT;
        goto done;
    }
    long size = -1;
    if (fseek(file, 0, SEEK_END) == 0) size = ftell(file);
    if (size < 0 || size > FILE_BYTES_MAX || fseek(file, 0, SEEK_SET) != 0) {
        (void)snprintf(why, why_size, "%s: not a regular file of at most %d bytes", path,
                       FILE_BYTES_MAX);
        err = KV_BAD_ARGUMENT;
        goto done;
    }
    r->text = kv_slice(text, fread(text, 1, FILE_BYTES_MAX, file));
    if (ferror(file)) {
        (void)snprintf(why, why_size, "%s: %s", path, strerror(errno));
        err = KV_IO;
        goto done;
    }
    *next = *c;
    next->node_count = 0;
    next->file = path;
    r->config = next;
    r->path = path;
    r->why = why;
    r->faults_max = faults_max;
    r->why_size = why_size;
    err = parse(r);
    if (err != KV_OK) (void)redis_file_explain(path, r->text, why, why_size);
    if (err == KV_NO_SPACE) (void)snprintf(why, why_size, "%s: out of memory", path);
    if (err == KV_OK || faults_max > 1) *c = *next;
done:
    free(text);
    free(next);
    free(r);
    fclose(file);
    return err;
}

enum kv_err config_file(struct config *c, const char *path, char *why, size_t why_size)
{
    return file_read(c, path, 1, why, why_size);
}

enum kv_err config_file_check(struct config *c, const char *path, char *why, size_t why_size)
{
    return file_read(c, path, FAULTS_MAX, why, why_size);
}
