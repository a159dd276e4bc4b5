#include "tools/kvctl/access/access.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

/* kvctl sentinel set list clear. Each master name is a setting in the access table. */

static bool is_among(const char *name, const char *const *names, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (strcmp(names[i], name) == 0) return true;
    return false;
}

/* Only the last change of a command waits for the nodes and prints the outcome. */
static int name_edit(struct kvctl *k, const char *name, const char *value, bool is_last)
{
    char setting[ACCESS_MASTER_SETTING_BYTES];
    struct kv_result r;
    (void)snprintf(setting, sizeof setting, ACCESS_MASTER "%s", name);
    if (is_last) return access_edit(k, (const char *const[]){"setting", setting, value}, 3);
    struct kv_slice args[] = {kv_str("setting"), kv_str(setting), kv_str(value)};
    return kv_command(k->kv, KV_OP_ACCESSEDIT, args, 3, &r) == KV_OK ? EXIT_OK : kvctl_fail(k, &r);
}

/* Adds before it removes, so the cluster never answers to every name in between. Repeating it after a failure ends
 * the work. */
static int names_replace(struct kvctl *k, const char *const *names, uint32_t count)
{
    struct access_table t;
    const char *old;
    int code = access_read(k, &t);
    if (code != EXIT_OK) return code;
    for (uint32_t i = 0; code == EXIT_OK && i < count; i++) code = name_edit(k, names[i], "yes", false);
    for (uint32_t cursor = 0; code == EXIT_OK && (old = access_table_next_name(&t, ACCESS_MASTER, &cursor)) != nullptr;)
        if (!is_among(old, names, count)) code = name_edit(k, old, ACCESS_UNSET, false);
    access_table_free(&t);
    if (code != EXIT_OK) return code;
    return count > 0 ? name_edit(k, names[0], "yes", true) : name_edit(k, ACCESS_MASTER_DEFAULT, ACCESS_UNSET, true);
}

int sentinel_set_run(struct kvctl *k, const struct args *, const char *const *words, uint32_t count)
{
    if (count > ACCESS_MASTERS_MAX) return kvctl_usage(k, "a cluster has at most %d master names", ACCESS_MASTERS_MAX);
    for (uint32_t i = 0; i < count; i++)
        if (!access_is_master_name(kv_str(words[i])))
            return kvctl_usage(k, "name %u is no master name: 1 to %d printable characters without space, ',' or '/'",
                               i + 1, ACCESS_MASTER_BYTES_MAX);
    return names_replace(k, words, count);
}

int sentinel_clear_run(struct kvctl *k, const struct args *, const char *const *, uint32_t)
{
    return names_replace(k, nullptr, 0);
}

static void names_json(struct kv_json *json, const char *member, const struct access_table *t, const char *prefix)
{
    const char *name;
    kv_json_array(json, member);
    for (uint32_t cursor = 0; (name = access_table_next_name(t, prefix, &cursor)) != nullptr;)
        kv_json_str(json, nullptr, name);
    kv_json_array_end(json);
}

static void names_append(struct kv_buf *out, const struct access_table *t, const char *prefix, const char *separator)
{
    const char *name;
    for (uint32_t cursor = 0; (name = access_table_next_name(t, prefix, &cursor)) != nullptr;)
        kv_buf_printf(out, "%s%s", out->size > 0 ? separator : "", name);
}

static int print_lines(struct kvctl *k, const struct access_table *t)
{
    struct kv_buf out = {};
    names_append(&out, t, ACCESS_MASTER, "\n");
    if (out.size > 0) {
        kv_buf_append_u8(&out, '\n');
        return nodes_buf_print(k, &out);
    }
    names_append(&out, t, ACCESS_MASTER_ASKED, " ");
    if (!k->quiet) kvctl_say(k, "no master names are set: a node answers to its resp.sentinel_names, or else to any");
    if (!k->quiet && out.size > 0) kvctl_say(k, "clients have asked for: %.*s", (int)out.size, (const char *)out.data);
    kv_buf_free(&out);
    return EXIT_OK;
}

int sentinel_list_run(struct kvctl *k, const struct args *, const char *const *, uint32_t)
{
    struct access_table t;
    int code = access_read(k, &t);
    if (code != EXIT_OK) return code;
    if (k->format == FORMAT_JSON) {
        struct kv_buf out = {};
        struct kv_json json = output_record(&out);
        names_json(&json, "names", &t, ACCESS_MASTER);
        names_json(&json, "asked_for", &t, ACCESS_MASTER_ASKED);
        code = nodes_record_print(k, &json);
    } else {
        code = print_lines(k, &t);
    }
    access_table_free(&t);
    return code;
}
