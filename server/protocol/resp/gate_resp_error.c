#include "server/protocol/resp/gate_resp.h"

#include "server/commands/evict.h"
#include "server/protocol/resp/send_away.h"

/* kvd's errors as Redis errors. The first word is what client libraries look at; every
 * word but UNCERTAIN means that nothing was applied, and a write says so in its text. */

/* Returns whether the keyspace is that of a standby, or is being restored. See request_refuse() for the other cases. */
static bool is_held(const struct kv_reply *r)
{
    return (r->err == KV_DENIED || r->err == KV_LOADING) && r->phase != KV_PHASE_NONE;
}

static const char *word_of(const struct kv_reply *r)
{
    switch (r->err) {
    case KV_NOT_LEADER:
    case KV_NO_LEADER:
    case KV_UNAVAILABLE:
    case KV_TIMEOUT: return "CLUSTERDOWN";
    case KV_WRONG_SHARD: return "TRYAGAIN";
    case KV_LOADING: return "LOADING";
    case KV_NO_SPACE:
    case KV_MAP_FULL:
    case KV_POISONED: return "READONLY";
    case KV_OVER_BUDGET: return "OOM";
    case KV_BUSY: return "BUSY";
    case KV_THROTTLED: return "THROTTLED";
    case KV_CROSS_SHARD: return "CROSSSLOT";
    case KV_DENIED: return is_held(r) ? "READONLY" : "NOPERM";
    case KV_WRONG_TYPE: return "WRONGTYPE";
    case KV_QUARANTINED: return "QUARANTINED";
    case KV_VOIDED:
    case KV_OK:
    case KV_NOT_FOUND:
    case KV_CONFLICT:
    case KV_TOO_BIG:
    case KV_MALFORMED:
    case KV_CORRUPT:
    case KV_IO:
    case KV_NO_MEMORY:
    case KV_NO_FILES:
    case KV_AUTH:
    case KV_CLOSED:
    case KV_CONDITION:
    case KV_ROLLED_BACK:
    case KV_KEY_REUSED:
    case KV_NO_FEED:
    case KV_CURSOR_EXPIRED:
    case KV_INTERNAL:
    case KV_BAD_ARGUMENT:
    case KV_WRONG_CLUSTER:
    case KV_NO_KEYSPACE:
    case KV_VERSION: return "ERR";
    }
    return "ERR"; /* a later version's code, from another node */
}

static void append_line(struct kv_buf *out, struct kv_slice text)
{
    enum { DETAIL_BYTES_MAX = 256 };
    for (size_t i = 0; i < text.size && i < DETAIL_BYTES_MAX; i++)
        kv_buf_append_u8(out, text.data[i] < ' ' ? ' ' : text.data[i]);
}

bool resp_is_outage(enum kv_err err)
{
    return err == KV_NOT_LEADER || err == KV_NO_LEADER || err == KV_UNAVAILABLE || err == KV_TIMEOUT ||
           err == KV_WRONG_SHARD || err == KV_LOADING;
}

/* After LOADING or READONLY, libraries send a whole pipeline again, and no node can tell where one began. So it says
 * them only if it can take no write of that keyspace. After an outage that may change, so the connection ends. */
static const char *word_for_libraries(struct gate *g, const struct kv_reply *r, const char *word)
{
    if (r->err == KV_NO_SPACE || r->err == KV_MAP_FULL) return "MISCONF READONLY";
    if (!resp_is_outage(r->err) || is_held(r)) return word;
    return resp_away_if_unserved(g) ? "LOADING" : "NOQUORUM";
}

void resp_error_of(struct gate *g, const struct kv_reply *r, bool is_write, struct kv_buf *out)
{
    bool on_face = ((const struct resp_conn *)g->state)->is_face;
    if (r->err == KV_OK) { /* a retry found it done, but not the reply: R10 keeps short ones only */
        kv_buf_append_text(
            out, "-ERR the reply was too long to be kept for this retry (applied: yes)\r\n");
        return;
    }
    bool is_maybe = is_write && r->applied != KV_APPLIED_NO;
    const char *word = is_maybe ? "UNCERTAIN" : word_of(r);
    if (!on_face && !is_maybe) word = word_for_libraries(g, r, word);
    kv_buf_printf(out, "-%s ", word);
    if (r->err == KV_OVER_BUDGET && !is_maybe) {
        kv_buf_append_text(out, OVER_BUDGET_TEXT "\r\n");
        return;
    }
    if (r->err == KV_CROSS_SHARD && r->detail.size > 0) { /* not of a hash keyspace */
        append_line(out, r->detail);
    } else if (r->err == KV_CROSS_SHARD) { /* the request itself is wrong, wherever it was noticed */
        kv_buf_append_text(out, "Keys in request live in different partitions; give them a common "
                                "{hashtag}, as in {user1}:name {user1}:mail");
    } else {
        if (is_maybe) kv_buf_append_text(out, "the write may yet take effect: ");
        kv_buf_append_text(out, kv_err_text(r->err));
        if (r->detail.size > 0) {
            kv_buf_append_text(out, ": ");
            append_line(out, r->detail);
        }
        if (r->phase != KV_PHASE_NONE) kv_buf_printf(out, ", phase %s", kv_phase_text(r->phase));
        if (r->partition != 0) kv_buf_printf(out, ", partition %u", r->partition);
        if (r->node != 0) kv_buf_printf(out, ", node %u", r->node);
        if (r->leader != 0) kv_buf_printf(out, ", leader %u", r->leader);
    }
    if (r->retry_after_ms != 0) kv_buf_printf(out, ", retry after %u ms", r->retry_after_ms);
    if (is_write) kv_buf_printf(out, " (applied: %s)", is_maybe ? "maybe" : "no");
    kv_buf_append_text(out, "\r\n");
}
