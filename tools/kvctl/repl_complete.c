#include "tools/kvctl/repl_complete.h"

#include <ctype.h>

#include "tools/kvctl/resp/redis.h"

enum { HEAD_BYTES = 4096, HEAD_WORDS = 256, NAME_BYTES = 80, MAP_TIMEOUT_MS = 1000 };

struct choices {
    const char *typed;
    struct kv_buf *out;
};

static void offer(const struct choices *c, const char *text, size_t size)
{
    size_t typed = strlen(c->typed);
    if (size < typed || memcmp(text, c->typed, typed) != 0) return;
    for (size_t at = 0; at < c->out->size; at += strlen((const char *)c->out->data + at) + 1)
        if (kv_slice_eq(kv_str((const char *)c->out->data + at), kv_slice(text, size))) return;
    char word[NAME_BYTES];
    (void)snprintf(word, sizeof word, "%.*s", (int)size, text);
    kv_buf_append(c->out, word, strlen(word) + 1);
}

static void offer_list(const struct choices *c, const char *prefix, const char *list)
{
    for (size_t size; *list != 0; list += size, list += *list == ' ') {
        char word[NAME_BYTES];
        size = strcspn(list, " ");
        (void)snprintf(word, sizeof word, "%s%.*s", prefix, (int)size, list);
        offer(c, word, strlen(word));
    }
}

static void offer_redis(const struct choices *c)
{
    struct redis_name n;
    for (uint32_t i = 0; redis_name_at(i, &n); i++) {
        char word[NAME_BYTES];
        (void)snprintf(word, sizeof word, "%s", n.name);
        for (char *s = word; *s != 0 && islower((unsigned char)c->typed[0]); s++) *s = (char)tolower((unsigned char)*s);
        if (n.unsupported == NULL) offer(c, word, strlen(word));
    }
}

/* kvctl's own commands hide Redis's, so that "ge" is get and not also getbit and getdel. */
static void offer_commands(const struct choices *c)
{
    for (const struct command *own = commands; own->name != NULL; own++) offer(c, own->name, strcspn(own->name, " "));
    offer_list(c, "", "help exit quit");
    if (c->out->size == 0) offer_redis(c);
}

static void offer_keyspaces(struct kvctl *k, const struct choices *c)
{
    const struct kv_map_info *map;
    struct kv_result r;
    offer_list(c, "", "default");
    if (kvctl_open(k) != EXIT_OK) return;
    kv_set_timeout(k->kv, MAP_TIMEOUT_MS);
    if (kv_map_read(k->kv, true, &map, &r) == KV_OK)
        for (uint32_t i = 0; i < map->keyspace_count; i++)
            offer(c, (const char *)map->keyspaces[i].name.data, map->keyspaces[i].name.size);
    kv_set_timeout(k->kv, k->timeout_ms);
}

static bool takes_keyspace(const struct command *c)
{
    return c->run == use_run || c->run == repair_run || (command_is_in(c, "keyspace") && c->run != keyspace_create_run);
}

size_t repl_complete(struct kvctl *k, const char *line, struct kv_buf *out)
{
    const char *blank = strrchr(line, ' ');
    struct choices c = {.typed = blank == NULL ? line : blank + 1, .out = out};
    size_t start = (size_t)(c.typed - line);
    char head[HEAD_BYTES], storage[HEAD_BYTES], why[ARGS_WHY_BYTES];
    const char *all[HEAD_WORDS], **words = all;
    (void)snprintf(head, sizeof head, "%.*s", (int)start, line);
    int count = start < sizeof head ? args_split(head, storage, sizeof storage, all, HEAD_WORDS, why) : -1;
    if (count < 0) return start;
    if (count > 0 && strcmp(words[0], "help") == 0) {
        words++;
        count--;
    }
    const char *last = count > 0 ? words[count - 1] : "";
    struct args a;
    uint32_t name_words = 0;
    if (strcmp(last, "--keyspace") == 0) offer_keyspaces(k, &c);
    else if (strcmp(last, "-o") == 0 || strcmp(last, "--output") == 0) offer_list(&c, "", "table json raw");
    else if (strcmp(last, "--level") == 0) offer_list(&c, "", "linearizable lease any");
    if (!command_parse(&a, count, words, why)) return start; /* also after an option that lacks its value */
    const struct command *found = command_find(&a, &name_words);
    if (c.typed[0] == '-') {
        if (found != NULL) offer_list(&c, "--", found->options);
        offer_list(&c, "--", "keyspace timeout output level quiet help");
    } else if (a.word_count == 0) {
        offer_commands(&c);
    } else if (found != NULL && a.word_count == name_words && found->words_max > 0) {
        if (found->run == redis_run) offer_redis(&c);
        else if (takes_keyspace(found)) offer_keyspaces(k, &c);
    }
    for (const struct command *own = commands; a.word_count == 1 && own->name != NULL; own++)
        if (command_is_in(own, a.words[0])) offer_list(&c, "", strchr(own->name, ' ') + 1);
    return start;
}
