#include "tools/kvctl/keyspace/layout.h"

#include "tools/kvctl/data/feed.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

const char *layout_text(const struct kv_keyspace *s)
{
    if (!kv_keyspace_may_adapt(s)) return NULL;
    return s->layout == KV_LAYOUT_ADAPTIVE ? "adaptive" : "pinned";
}

bool layout_parse(struct kvctl *k, const char *word, enum kv_layout *out)
{
    *out = strcmp(word, "adaptive") == 0 ? KV_LAYOUT_ADAPTIVE : KV_LAYOUT_PINNED;
    if (*out == KV_LAYOUT_ADAPTIVE || strcmp(word, "pinned") == 0) return true;
    kvctl_say(k, "--layout %s: not adaptive or pinned", word);
    return false;
}

static int layout_print(struct kvctl *k, const struct kv_keyspace *s)
{
    struct kv_buf out = {0};
    if (k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&out);
        kv_json_u64(&json, "id", s->id);
        kv_json_str(&json, "layout", layout_text(s));
        return nodes_record_print(k, &json);
    }
    kv_buf_printf(&out, "%s%s\n", k->format == FORMAT_RAW ? "" : "layout: ", layout_text(s));
    return nodes_buf_print(k, &out);
}

int layout_alter(struct kvctl *k, const struct kv_keyspace *current, enum kv_layout layout, bool prints)
{
    struct kv_keyspace wanted = *current;
    struct kv_buf bytes = {0};
    struct kv_result r;
    wanted.layout = (uint8_t)layout;
    wanted.alters_layout = true;
    kv_keyspace_encode(&wanted, &bytes);
    struct kv_slice args[] = {wanted.name, kv_buf_slice(&bytes)};
    bool is_set = kv_command(k->kv, KV_OP_KSALTER, args, 2, &r) == KV_OK;
    int code = is_set ? keyspace_await_catalog(k, r.version.index + 1) : kvctl_fail(k, &r);
    if (code == EXIT_OK && prints) code = layout_print(k, &wanted);
    kv_buf_free(&bytes);
    return code;
}
