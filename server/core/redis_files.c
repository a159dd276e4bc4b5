#include "server/core/redis_files.h"

#include <ctype.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

/* Later kinds take precedence: a redis.conf may have users, and a sentinel.conf has a port. One line in kvd's own
 * syntax makes it a file of kvd with a mistake. */
enum kind : uint8_t { KIND_NONE, KIND_USERS, KIND_SERVER, KIND_SENTINEL, KIND_OF_KVD };

static struct kv_slice word_take(struct kv_slice *line)
{
    size_t start = 0;
    while (start < line->size && isspace(line->data[start])) start++;
    size_t end = start;
    while (end < line->size && !isspace(line->data[end])) end++;
    struct kv_slice word = kv_slice(line->data + start, end - start);
    *line = kv_slice(line->data + end, line->size - end);
    return word;
}

static bool word_is(struct kv_slice word, const char *name)
{
    return word.size == strlen(name) && strncasecmp((const char *)word.data, name, word.size) == 0;
}

/* A directive of Redis is a name and its arguments, without the colon of YAML. */
static enum kind kind_of(struct kv_slice line)
{
    static const char *const directives[] = {"aclfile",
                                             "appendfsync",
                                             "appendonly",
                                             "bind",
                                             "cluster-enabled",
                                             "daemonize",
                                             "databases",
                                             "dbfilename",
                                             "dir",
                                             "include",
                                             "loadmodule",
                                             "logfile",
                                             "loglevel",
                                             "masterauth",
                                             "maxclients",
                                             "maxmemory",
                                             "maxmemory-policy",
                                             "notify-keyspace-events",
                                             "pidfile",
                                             "port",
                                             "protected-mode",
                                             "replicaof",
                                             "requirepass",
                                             "save",
                                             "slaveof",
                                             "tls-port",
                                             "unixsocket"};
    struct kv_slice name = word_take(&line), argument = word_take(&line);
    struct kv_slice third = word_take(&line);
    if (name.size == 0 || name.data[0] == '#') return KIND_NONE;
    bool is_yaml = name.data[name.size - 1] == ':' || word_is(argument, ":");
    if (is_yaml || (third.size > 6 && memcmp(third.data, "$argon", 6) == 0)) return KIND_OF_KVD;
    if (argument.size == 0 || argument.data[0] == '=') return KIND_NONE;
    if (word_is(name, "sentinel")) return KIND_SENTINEL;
    if (word_is(name, "user")) return KIND_USERS;
    for (size_t i = 0; i < sizeof directives / sizeof directives[0]; i++)
        if (word_is(name, directives[i])) return KIND_SERVER;
    return KIND_NONE;
}

bool redis_file_explain(const char *path, struct kv_slice text, char *why, size_t why_size)
{
    static const char *const names[] = {
        [KIND_USERS] = "users.acl", [KIND_SERVER] = "redis.conf", [KIND_SENTINEL] = "sentinel.conf"};
    enum kind kind = KIND_NONE;
    size_t start = text.size >= 3 && memcmp(text.data, "\xef\xbb\xbf", 3) == 0 ? 3 : 0;
    for (size_t end = start; start < text.size; start = ++end) {
        while (end < text.size && text.data[end] != '\n' && text.data[end] != '\r') end++;
        enum kind line_kind = kind_of(kv_slice(text.data + start, end - start));
        if (line_kind > kind) kind = line_kind;
    }
    if (kind == KIND_NONE || kind == KIND_OF_KVD) return false;
    (void)snprintf(why, why_size,
                   "%s looks like Redis's %s, which kvd does not read; next: start kvd without it, and run kvctl "
                   "migrate check --from redis://HOST:%s, which prints the commands that set up the equivalent",
                   path, names[kind], kind == KIND_SENTINEL ? "26379" : "6379");
    return true;
}

bool redis_file_explain_path(const char *path, char *why, size_t why_size)
{
    constexpr size_t BYTES_MAX = 1 << 20;
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) return false;
    uint8_t *text = malloc(BYTES_MAX);
    ssize_t size = text == NULL ? -1 : pread(fd, text, BYTES_MAX, 0);
    bool is_explained = size > 0 && redis_file_explain(path, kv_slice(text, (size_t)size), why, why_size);
    free(text);
    close(fd);
    return is_explained;
}

const char *redis_data_find(const char *data_directory, char *path, size_t path_size)
{
    static const char save[] = "kvd does not load it; start Redis on it, run SAVE, then kvctl import dump.rdb";
    static const struct {
        const char *name, *advice;
    } files[] = {{"appendonlydir", save}, /* it is newer than a dump.rdb beside it */
                 {"appendonly.aof", save},
                 {"dump.rdb", "kvd does not load it; run kvctl import with this file"}};
    const char *places[][2] = {{data_directory, ""}, {data_directory, "/.."}, {".", ""}};
    for (size_t i = 0; i < sizeof places / sizeof places[0]; i++) {
        for (size_t f = 0; f < sizeof files / sizeof files[0]; f++) {
            (void)snprintf(path, path_size, "%s%s/%s", places[i][0], places[i][1], files[f].name);
            if (access(path, F_OK) == 0) return files[f].advice;
        }
    }
    return NULL;
}
