#include <stdlib.h>

#include "client/base/text.h"
#include "tools/kvctl/access/access.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

/* kvctl limit set list remove. */

static const char *option_or_all(const struct args *a, const char *name)
{
    return args_get(a, name) != NULL ? args_get(a, name) : ACCESS_ALL;
}

/* "100", "100/s", "600/m", "5/10s". */
static bool rate_parse(const char *text, uint64_t *requests, uint64_t *period_ms)
{
    size_t digits = strcspn(text, "/");
    const char *per = text[digits] == '/' ? text + digits + 1 : "s";
    char duration[32];
    uint64_t ns;
    (void)snprintf(duration, sizeof duration, "%s%s", per[0] >= '0' && per[0] <= '9' ? "" : "1", per);
    if (!kv_parse_u64(kv_slice(text, digits), requests) || !kv_parse_duration(duration, &ns)) return false;
    *period_ms = ns / KV_MS(1);
    return *requests > 0 && *period_ms > 0 && ns % KV_MS(1) == 0;
}

int limit_set_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    uint64_t requests, period_ms;
    char requests_text[24], period_text[24];
    if (args_get(a, "user") == NULL && args_get(a, "keyspace") == NULL)
        return kvctl_usage(k, "needs --user, --keyspace or both; --user '*' limits the whole cluster");
    if (!rate_parse(words[0], &requests, &period_ms))
        return kvctl_usage(k, "'%.40s' is not a rate above zero, such as 100/s, 600/m or 5/10s", words[0]);
    (void)snprintf(requests_text, sizeof requests_text, "%llu", (unsigned long long)requests);
    (void)snprintf(period_text, sizeof period_text, "%llu", (unsigned long long)period_ms);
    const char *burst = args_get(a, "burst") != NULL ? args_get(a, "burst") : requests_text;
    const char *edit[] = {"limit", option_or_all(a, "user"), option_or_all(a, "keyspace"), requests_text, period_text,
                          burst};
    return access_edit(k, edit, 6);
}

int limit_remove_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)words, (void)count;
    const char *edit[] = {"unlimit", option_or_all(a, "user"), option_or_all(a, "keyspace")};
    return access_edit(k, edit, 3);
}

static void rate_cell(struct output_table *table, const char *requests, long long period_ms)
{
    static const struct {
        long long ms;
        const char *name;
    } units[] = {{86400000, "d"}, {3600000, "h"}, {60000, "m"}, {1000, "s"}, {1, "ms"}};
    size_t unit = 0;
    while (period_ms % units[unit].ms != 0) unit++;
    if (period_ms == units[unit].ms) output_table_cell(table, "%s/%s", requests, units[unit].name);
    else output_table_cell(table, "%s/%lld%s", requests, period_ms / units[unit].ms, units[unit].name);
}

static int print_json(struct kvctl *k, const struct access_table *t, const struct access_row *row)
{
    struct kv_buf out = {0};
    struct kv_json json = output_record(&out);
    kv_json_array(&json, "limits");
    for (; row != NULL; row = access_table_next(t, row, NULL)) {
        kv_json_object(&json, NULL);
        kv_json_str(&json, "user", row->words[0]);
        kv_json_str(&json, "keyspace", row->words[1]);
        kv_json_i64(&json, "requests", strtoll(row->words[2], NULL, 10));
        kv_json_i64(&json, "period_ms", strtoll(row->words[3], NULL, 10));
        kv_json_i64(&json, "burst", strtoll(row->words[4], NULL, 10));
        kv_json_object_end(&json);
    }
    kv_json_array_end(&json);
    return nodes_record_print(k, &json);
}

static int print_table(struct kvctl *k, const struct access_table *t, const struct access_row *row)
{
    static const char *const heads[] = {"USER", "KEYSPACE", "RATE", "BURST"};
    struct output_table table;
    struct kv_buf out = {0};
    output_table_init(&table, 4, "..rr");
    for (size_t i = 0; i < 4; i++) output_table_cell(&table, "%s", heads[i]);
    for (; row != NULL; row = access_table_next(t, row, NULL)) {
        output_table_cell(&table, "%s", row->words[0]);
        output_table_cell(&table, "%s", row->words[1]);
        rate_cell(&table, row->words[2], strtoll(row->words[3], NULL, 10));
        output_table_cell(&table, "%s", row->words[4]);
    }
    output_table_print(&table, &out);
    return nodes_buf_print(k, &out);
}

int limit_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a, (void)words, (void)count;
    struct access_table t;
    int code = access_read(k, &t);
    if (code != EXIT_OK) return code;
    const struct access_row *first = access_table_find(&t, ACCESS_ROW_LIMIT, NULL, NULL);
    code = k->format == FORMAT_JSON ? print_json(k, &t, first) : print_table(k, &t, first);
    access_table_free(&t);
    return code;
}
