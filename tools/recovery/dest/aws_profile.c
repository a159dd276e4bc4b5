#include "tools/recovery/dest/aws_profile.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/env/secret.h"

const char *aws_variable(const char *name)
{
    const char *value = getenv(name);
    return value != NULL && value[0] != '\0' ? value : NULL;
}

static struct kv_slice trimmed(struct kv_slice text)
{
    while (text.size > 0 && isspace(text.data[0])) text = kv_slice(text.data + 1, text.size - 1);
    while (text.size > 0 && isspace(text.data[text.size - 1])) text.size--;
    return text;
}

struct reading {
    struct kv_arena *arena;
    struct aws_profile *profile;
    bool is_config;  /* Its sections are [profile NAME], except for [default]. */
    bool is_found;   /* in either file */
    bool is_inside;  /* the profile's section */
    size_t indent;   /* of the last key; a line that is indented further belongs to that key */
    bool has_failed; /* for lack of memory */
};

static void section_begin(struct reading *r, struct kv_slice line)
{
    static const char prefix[] = "profile";
    const uint8_t *end = memchr(line.data, ']', line.size);
    struct kv_slice name = trimmed(kv_slice(line.data + 1, end == NULL ? 0 : (size_t)(end - line.data) - 1));
    bool has_prefix = r->is_config && name.size > strlen(prefix) && memcmp(name.data, prefix, strlen(prefix)) == 0 &&
                      isspace(name.data[strlen(prefix)]);
    if (has_prefix) name = trimmed(kv_slice(name.data + strlen(prefix), name.size - strlen(prefix)));
    r->is_inside = kv_slice_eq(name, kv_str(r->profile->name)) &&
                   (!r->is_config || has_prefix || kv_slice_eq(name, kv_str("default")));
    r->is_found |= r->is_inside;
    r->indent = SIZE_MAX;
}

static void value_set(struct reading *r, const char **field, struct kv_slice value)
{
    char *text = kv_arena_alloc(r->arena, value.size + 1);
    r->has_failed |= text == NULL;
    if (text == NULL || value.size == 0) return;
    memcpy(text, value.data, value.size);
    text[value.size] = '\0';
    *field = text;
}

static void line_read(struct reading *r, struct kv_slice whole)
{
    struct kv_slice line = trimmed(whole);
    size_t indent = (size_t)(line.data - whole.data);
    if (line.size == 0 || line.data[0] == '#' || line.data[0] == ';') return;
    if (line.data[0] == '[') section_begin(r, line);
    const uint8_t *equals = memchr(line.data, '=', line.size);
    if (line.data[0] == '[' || !r->is_inside || equals == NULL || indent > r->indent) return;
    r->indent = indent;
    size_t key_size = (size_t)(equals - line.data);
    struct kv_slice name = trimmed(kv_slice(line.data, key_size));
    struct kv_slice value = trimmed(kv_slice(equals + 1, line.size - key_size - 1));
#define X(key)                                                                                                         \
    if (kv_slice_eq(name, kv_str(#key))) value_set(r, &r->profile->key, value);
    AWS_PROFILE_KEYS(X)
#undef X
}

/* A service often cannot enter its home directory, so only a file that a variable names must be accessible. */
static enum kv_err file_parse(struct dest *d, struct reading *r, const char *variable, const char *default_name)
{
    static const struct secret_format format = {
        .noun = "file of profiles", .bytes_max = AWS_FILE_BYTES_MAX, .has_lines = true};
    char in_home[PATH_MAX], why[256];
    const char *given = aws_variable(variable), *home = aws_variable("HOME");
    if (given == NULL && home == NULL) return KV_OK;
    if (given == NULL) (void)snprintf(in_home, sizeof in_home, "%s/.aws/%s", home, default_name);
    struct secret file;
    enum kv_err err = secret_load(given != NULL ? given : in_home, &format, &file, why, sizeof why);
    r->is_inside = false;
    for (const char *line = err == KV_OK ? (const char *)file.text.data : ""; *line != '\0';) {
        size_t size = strcspn(line, "\n");
        line_read(r, kv_slice(line, size));
        line += size + (line[size] != '\0');
    }
    secret_free(&file);
    if (r->has_failed) return dest_fail(d, KV_NO_MEMORY, "", "out of memory");
    bool is_out_of_reach = given == NULL && (err == KV_DENIED || err == KV_IO);
    if (err == KV_OK || err == KV_NOT_FOUND || is_out_of_reach) return KV_OK;
    return dest_fail(d, KV_BAD_ARGUMENT, "", "%s", why);
}

enum kv_err aws_profile_read(struct dest *d, struct kv_arena *arena, struct aws_profile *out)
{
    const char *given = aws_variable("AWS_PROFILE");
    struct reading r = {.arena = arena, .profile = out, .is_config = true};
    *out = (struct aws_profile){.name = given != NULL ? given : "default"};
    enum kv_err err = file_parse(d, &r, "AWS_CONFIG_FILE", "config");
    r.is_config = false;
    if (err == KV_OK) err = file_parse(d, &r, "AWS_SHARED_CREDENTIALS_FILE", "credentials");
    if (err != KV_OK || r.is_found || given == NULL) return err;
    return dest_fail(d, KV_BAD_ARGUMENT, "",
                     "AWS_PROFILE=%s: no such profile; next: check AWS_CONFIG_FILE, or ~/.aws/config", given);
}
