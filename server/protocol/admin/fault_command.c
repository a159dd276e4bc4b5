#include "server/protocol/admin/fault_command.h"

#include <stdio.h>

#include "client/base/text.h"
#include "server/cluster/net/fault.h"
#include "server/request/node_command.h"
#include "server/request/request.h"

static bool is_verb(const struct request *r, const char *verb, uint32_t arg_count)
{
    return r->body.arg_count == arg_count && kv_slice_eq(r->body.args[0], kv_str(verb));
}

static enum kv_err execute(const struct request *r, char why[FAULT_WHY_BYTES])
{
    const struct kv_slice *args = r->body.args;
    struct peers *peers = r->w->peers;
    if (is_verb(r, "list", 1)) return KV_OK;
    if (is_verb(r, "clear", 1)) {
        enum kv_err err = fault_set(peers, &(struct fault_spec){.kind = FAULT_DELAY}, why);
        return err != KV_OK ? err : fault_set(peers, &(struct fault_spec){.kind = FAULT_PARTITION}, why);
    }
    struct fault_spec spec = {.kind = is_verb(r, "delay", 4) ? FAULT_DELAY : FAULT_PARTITION};
    bool good = spec.kind == FAULT_DELAY ? kv_parse_u64(args[3], &spec.delay_ms) : is_verb(r, "partition", 3);
    if (!good || !kv_parse_u64(args[1], &spec.ttl_ms)) {
        snprintf(why, FAULT_WHY_BYTES, "KVFAULT list | clear | partition TTL_MS GROUPS | delay TTL_MS GROUPS DELAY_MS");
        return KV_BAD_ARGUMENT;
    }
    spec.groups = args[2];
    return fault_set(peers, &spec, why);
}

void fault_command_start(struct request *r)
{
    char why[FAULT_WHY_BYTES];
    enum kv_err err = execute(r, why);
    if (err != KV_OK) {
        request_fail(r, err, why);
        return;
    }
    struct kv_buf json = {0};
    fault_json(r->w->peers, &json);
    request_finish_bulk(r, &json);
    kv_buf_free(&json);
}
