#include <unistd.h>

#include "tools/kvctl/access/access.h"
#include "tools/recovery/commands/archive.h"
#include "tools/recovery/standby/role_row.h"

/* The process that a site runs is its archiver or its follower. After a switchover it does whichever job the cluster's
 * role asks for, so that neither site has to change its service. */
enum { SPREAD_MS = 3000, POLL_US = 5000 };

int site_serve(struct session *s, const struct args *a, bool archives)
{
    for (;; archives = !archives) {
        int code = archives ? archiver_serve(s, a) : standby_serve(s, a);
        if (code != SITE_SWAPS) return code;
        kvctl_say(s->k, archives ? "the cluster is the standby now, so this process follows the archive"
                                 : "the cluster is the primary now, so this process archives it");
    }
}

/* Reads the role, and keeps the cause of the last failure. */
static bool role_peek(struct session *s, struct role_row *row)
{
    struct session before = *s;
    bool is_read = s->link.client != nullptr && role_read(&s->link, row) == KV_OK;
    kv_buf_free(&row->bytes);
    *s = before;
    return is_read;
}

bool session_must_swap(struct session *s, const uint8_t id[ARCHIVE_ID_BYTES], bool archives)
{
    struct role_row row = {};
    const struct role *role = &row.role;
    if (!role_peek(s, &row) || !role->is_paired || memcmp(role->id, id, sizeof role->id) != 0) return false;
    if (archives) return role->state == ROLE_DEMOTED || role->state == ROLE_FOLLOWING;
    return !role->is_drill && (!role_is_read_only(role) || role->state == ROLE_YIELDING);
}

/* The role is a setting of the access table, so a node that has stored that version of the table knows it. */
int session_await_role(struct session *s, bool needs_all)
{
    struct kvctl *k = s->k;
    struct access_table table = {};
    uint32_t count = 0;
    int code = access_read(k, &table);
    int64_t version = (int64_t)table.version;
    access_table_free(&table);
    struct node *nodes = code == EXIT_OK ? nodes_read(k, &count, &code) : nullptr;
    if (nodes == nullptr) return code;
    uint64_t until_ms = kvctl_now_ms() + SPREAD_MS;
    nodes_ask(k, nodes, count, KV_OP_KVACCESS, nullptr, 0, 0);
    for (struct node *n = nodes; n < nodes + count; n++) {
        while (n->result.err == KV_OK && n->number < version && kvctl_now_ms() < until_ms) {
            (void)usleep(POLL_US);
            nodes_ask(k, n, 1, KV_OP_KVACCESS, nullptr, 0, 0);
        }
        if (!needs_all || n->state == KV_NODE_REMOVED || (n->result.err == KV_OK && n->number >= version)) continue;
        kvctl_say(k, "node %u has not confirmed the cluster's role", n->id);
        code = EXIT_NO_QUORUM;
    }
    nodes_free(nodes, count);
    return code;
}
