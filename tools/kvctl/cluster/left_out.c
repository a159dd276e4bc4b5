#include "tools/kvctl/cluster/left_out.h"

bool left_out_parse(struct kvctl *k, const char *list, struct left_out *out)
{
    for (const char *at = list; at != NULL; out->count++) {
        size_t size = strcspn(at, ",");
        if (out->count == KV_NODES_MAX || size >= sizeof out->digits[0]) {
            kvctl_say(k, "--without takes the ids of at most %d nodes, with commas between", KV_NODES_MAX);
            return false;
        }
        char *digits = memcpy(out->digits[out->count], at, size);
        if (!nodes_id(k, digits, &out->ids[out->count])) return false;
        out->args[out->count] = kv_str(digits);
        at = at[size] == ',' ? at + size + 1 : NULL;
    }
    return true;
}

bool left_out_has(const struct left_out *left_out, uint32_t node)
{
    for (uint32_t i = 0; left_out != NULL && i < left_out->count; i++)
        if (left_out->ids[i] == node) return true;
    return false;
}
