#include "client/env/secret.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/base/text.h"

/* A file may be so much longer than its limit. That leaves room for what editors add, and for finding a second line. */
constexpr size_t MARGIN_BYTES = 4096;

const struct secret_format secret_password = {.noun = "password", .bytes_max = SECRET_PASSWORD_BYTES_MAX};

/* ---- the text ---- */

static bool has_prefix(struct kv_slice text, const char *prefix)
{
    return text.size >= strlen(prefix) && memcmp(text.data, prefix, strlen(prefix)) == 0;
}

static struct kv_slice rest_of(struct kv_slice text, size_t from)
{
    assert(from <= text.size);
    return kv_slice(text.data + from, text.size - from);
}

static bool is_among(uint8_t byte, const char *set)
{
    return byte != 0 && strchr(set, byte) != nullptr;
}

static bool has_any(struct kv_slice text, const char *set)
{
    for (size_t i = 0; i < text.size; i++)
        if (is_among(text.data[i], set)) return true;
    return false;
}

/* Returns what is wrong with a text that should be one line, or nullptr. */
static const char *line_fault(struct kv_slice line)
{
    if (line.size == 0) return "is empty";
    if (has_any(line, "\r\n")) return "has more than one line";
    if (!kv_utf8_valid(line)) return "is not UTF-8; next: save it as UTF-8";
    for (size_t i = 0; i < line.size; i++) {
        struct kv_slice rest = rest_of(line, i);
        size_t blank_bytes = is_among(rest.data[0], " \t") ? 1 : 0;
        if (kv_no_break_space_at(rest)) blank_bytes = rest.data[0] == 0xc2 ? 2 : 3;
        if (blank_bytes > 0 && (i == 0 || blank_bytes == rest.size)) return "begins or ends with a blank";
        if (blank_bytes == 0 && kv_control_size(rest) > 0) return "contains a control character";
    }
    return nullptr;
}

enum kv_err secret_parse(const char *name, const struct secret_format *format, struct kv_slice *text, char *why,
                         size_t why_size)
{
    struct kv_slice s = *text;
    if (has_prefix(s, "\xff\xfe") || has_prefix(s, "\xfe\xff")) {
        (void)snprintf(why, why_size, "%s: the %s is UTF-16; next: save it as UTF-8", name, format->noun);
        return KV_MALFORMED;
    }
    if (has_prefix(s, "\xef\xbb\xbf")) s = rest_of(s, 3);
    while (s.size > 0 && is_among(s.data[s.size - 1], format->is_padded ? " \t\r\n" : "\r\n")) s.size--;
    while (s.size > 0 && format->is_padded && is_among(s.data[0], " \t\r\n")) s = rest_of(s, 1);
    if (s.size > format->bytes_max && (format->has_lines || !has_any(s, "\r\n"))) {
        (void)snprintf(why, why_size, "%s: the %s is over %zu bytes", name, format->noun, format->bytes_max);
        return KV_TOO_BIG;
    }
    const char *fault = format->has_lines ? nullptr : line_fault(s);
    if (s.size > 0 && memchr(s.data, 0, s.size) != nullptr)
        fault = "contains NUL bytes, as UTF-16 does; next: save it as UTF-8";
    if (fault != nullptr) {
        (void)snprintf(why, why_size, "%s: the %s %s", name, format->noun, fault);
        return KV_MALFORMED;
    }
    assert(s.size <= format->bytes_max);
    *text = s;
    return KV_OK;
}

/* ---- the file ---- */

static enum kv_err system_fault(const char *path, int code, char *why, size_t why_size)
{
    (void)snprintf(why, why_size, "%s: %s", path, strerror(code));
    if (code == ENOENT || code == ENOTDIR) return KV_NOT_FOUND;
    if (code == EACCES || code == EPERM) return KV_DENIED;
    if (code == ENOMEM) return KV_NO_MEMORY;
    return code == EISDIR ? KV_MALFORMED : KV_IO;
}

static enum kv_err file_check(struct stat st, const char *path, const struct secret_format *format, char *why,
                              size_t why_size)
{
    if (format->is_regular && !S_ISREG(st.st_mode)) {
        (void)snprintf(why, why_size, "%s: not a file", path);
        return KV_MALFORMED;
    }
    if (S_ISDIR(st.st_mode)) return system_fault(path, EISDIR, why, why_size);
    bool is_own_group = st.st_gid == getegid() || group_member(st.st_gid) != 0;
    bool is_private = (st.st_mode & S_IRWXO) == 0 && ((st.st_mode & S_IRWXG) == 0 || is_own_group);
    if (is_private || !format->is_private) return KV_OK;
    (void)snprintf(why, why_size, "%s: mode %03o lets others read the %s; chmod 600 it", path,
                   (unsigned)st.st_mode & 0777U, format->noun);
    return KV_DENIED;
}

/* Reads to the end of the file, or until the memory is full but for one byte. Returns 0 or an errno. */
static int file_read(int fd, struct secret *s)
{
    s->text = kv_slice(s->memory, 0);
    while (s->text.size + 1 < s->memory_bytes) {
        ssize_t got = read(fd, s->memory + s->text.size, s->memory_bytes - 1 - s->text.size);
        if (got == 0) break;
        if (got < 0 && errno != EINTR) return errno;
        if (got > 0) s->text.size += (size_t)got;
    }
    return 0;
}

enum kv_err secret_load(const char *path, const struct secret_format *format, struct secret *out, char *why,
                        size_t why_size)
{
    *out = (struct secret){};
    int fd = open(path, O_RDONLY | O_CLOEXEC | (format->is_regular ? O_NONBLOCK : 0));
    if (fd < 0) return system_fault(path, errno, why, why_size);
    struct stat st = {};
    enum kv_err err =
        fstat(fd, &st) == 0 ? file_check(st, path, format, why, why_size) : system_fault(path, errno, why, why_size);
    bool is_smaller = S_ISREG(st.st_mode) && (uint64_t)st.st_size < format->bytes_max;
    size_t capacity = (is_smaller ? (size_t)st.st_size : format->bytes_max) + MARGIN_BYTES;
    if (err == KV_OK) {
        out->memory_bytes = capacity;
        out->memory = malloc(out->memory_bytes);
        int code = out->memory == nullptr ? ENOMEM : file_read(fd, out);
        if (code != 0) err = system_fault(path, code, why, why_size);
    }
    (void)close(fd);
    if (err != KV_OK) return err;
    out->memory_bytes = out->text.size + 1;
    if (out->memory_bytes == capacity && is_smaller) {
        (void)snprintf(why, why_size, "%s: the file grew while it was read", path);
        return KV_IO;
    }
    if (out->memory_bytes == capacity) {
        (void)snprintf(why, why_size, "%s: the %s is over %zu bytes", path, format->noun, format->bytes_max);
        return KV_TOO_BIG;
    }
    err = secret_parse(path, format, &out->text, why, why_size);
    if (err == KV_OK) out->memory[(size_t)(out->text.data - out->memory) + out->text.size] = '\0';
    return err;
}

void secret_free(struct secret *s)
{
    if (s->memory != nullptr) explicit_bzero(s->memory, s->memory_bytes);
    free(s->memory);
    *s = (struct secret){};
}

enum kv_err secret_key_load(const char *path, bool is_private, uint8_t key[SECRET_KEY_BYTES], char *why,
                            size_t why_size)
{
    const struct secret_format format = {
        .noun = "secret key", .bytes_max = 2 * SECRET_KEY_BYTES, .is_padded = true, .is_private = is_private};
    struct secret s;
    enum kv_err err = secret_load(path, &format, &s, why, why_size);
    if (err == KV_TOO_BIG || (err == KV_OK && !kv_hex_decode(s.text, key, SECRET_KEY_BYTES))) {
        (void)snprintf(why, why_size, "%s: not a key file (64 hex digits, as `openssl rand -hex 32` prints)", path);
        err = KV_MALFORMED;
    }
    secret_free(&s);
    return err;
}
