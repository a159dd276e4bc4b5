#include "tools/kvctl/terminal.h"

#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/base/text.h"

struct terminal {
    FILE *to;
    bool is_json;
    uint8_t sequence[4]; /* the start of a UTF-8 sequence, which may span writes */
    size_t size;
};

static size_t sequence_size(uint8_t first)
{
    if (first >= 0xF0) return 4;
    if (first >= 0xE0) return 3;
    return first >= 0xC0 ? 2 : 1;
}

static void sequence_end(struct terminal *t)
{
    struct kv_slice s = kv_slice(t->sequence, t->size);
    uint8_t bytes[4 * sizeof t->sequence];
    struct kv_buf text = {.data = bytes, .capacity = sizeof bytes, .size_max = sizeof bytes}; /* never grows */
    if (s.data[0] == '\n' || s.data[0] == '\t') kv_buf_append_slice(&text, s);
    else if (t->is_json && kv_control_size(s) > 0) fprintf(t->to, "\\u%04x", s.data[s.size - 1]);
    else kv_escape(&text, s, KV_ESCAPE_CONTROLS, "");
    (void)fwrite(bytes, 1, text.size, t->to);
    t->size = 0;
}

static ssize_t terminal_write(void *cookie, const char *bytes, size_t size)
{
    struct terminal *t = cookie;
    for (size_t i = 0; i < size; i++) {
        uint8_t byte = (uint8_t)bytes[i];
        if (t->size > 0 && (byte & 0xC0) != 0x80) sequence_end(t);
        t->sequence[t->size++] = byte;
        if (t->size == sequence_size(t->sequence[0])) sequence_end(t);
    }
    return fflush(t->to) == 0 ? (ssize_t)size : 0;
}

static int terminal_close(void *cookie)
{
    struct terminal *t = cookie;
    if (t->size > 0) sequence_end(t);
    int result = fflush(t->to);
    free(t);
    return result;
}

FILE *terminal_open(FILE *to, bool is_json)
{
    struct terminal *t = calloc(1, sizeof *t);
    if (t == NULL) return NULL;
    *t = (struct terminal){.to = to, .is_json = is_json};
    FILE *stream = fopencookie(t, "w", (cookie_io_functions_t){.write = terminal_write, .close = terminal_close});
    if (stream == NULL) free(t);
    else (void)setvbuf(stream, NULL, _IOLBF, 0);
    return stream;
}

int terminal_run(const struct command *c, struct kvctl *k, const struct args *a, const char *const *words,
                 uint32_t count)
{
    bool is_raw = k->format == FORMAT_RAW || (c->run == get_run && count == 2);
    if (is_raw || !isatty(STDOUT_FILENO)) return c->run(k, a, words, count);
    FILE *plain = stdout, *escaping = terminal_open(plain, k->format == FORMAT_JSON);
    if (escaping == NULL) return EXIT_INTERNAL;
    stdout = escaping;
    int code = c->run(k, a, words, count);
    stdout = plain;
    return fclose(escaping) != 0 && code == EXIT_OK ? EXIT_INTERNAL : code;
}

void terminal_say(const char *format, va_list args)
{
    char *text = NULL, *escaped = NULL;
    size_t size = 0;
    /* stderr is unbuffered, and a line should reach it in one piece. */
    FILE *line = open_memstream(&escaped, &size), *escaping = line == NULL ? NULL : terminal_open(line, false);
    if (escaping != NULL && vasprintf(&text, format, args) >= 0) {
        (void)fputs(text, escaping);
        free(text);
    }
    if (escaping != NULL) (void)fclose(escaping);
    if (line != NULL && fclose(line) == 0) (void)fwrite(escaped, 1, size, stderr);
    free(escaped);
}
