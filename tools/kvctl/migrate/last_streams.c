/* Redis does not replicate all delivery counts of a stream, nor which entries a trim with ACKED has deleted. So the
 * cut-over reads both from the source, once that takes no more writes. */
#include "tools/kvctl/migrate/fingerprint.h"

/* A trim with ACKED can differ only by passing over an entry that a group still needs. Then either kvd has deleted
 * from the middle of the stream, or the lengths differ. */
static bool trim_differs(struct verifier *v, struct kv_slice key)
{
    const struct view copy = {v, NULL, key}, source = {v, connection_of(v, key), key};
    struct kv_slice info = view_ask(&copy, KV_OP_XINFO, (struct kv_slice[]){kv_str("STREAM"), key}, 2);
    int64_t length = reply_field(info, "length").number;
    if (length < 0) return false;
    bool has_gaps = !word_is(reply_field(info, "max-deleted-entry-id").text, "0-0");
    struct kv_slice reply = view_ask(&source, KV_OP_XLEN, &key, 1);
    bool differs = reply_take(&reply).number != length || (has_gaps && entries_hash(&source) != entries_hash(&copy));
    if (!differs) return false;
    reply = view_ask(&source, KV_OP_EXISTS, &key, 1); /* the stream may just have expired */
    return reply_take(&reply).number == 1;
}

/* Copies the counts of one page of pending entries, and moves `from` behind it. Returns false at the end. XCLAIM would
 * drop a pending entry that was deleted from its stream, so such an entry keeps its count. */
static bool deliveries_copy(struct verifier *v, struct kv_slice key, struct kv_slice group, char from[ID_BYTES])
{
    static const char script[] = "for i = 2, #ARGV, 3 do\n"
                                 "  local id = ARGV[i]\n"
                                 "  local old = redis.call('XPENDING', KEYS[1], ARGV[1], id, id, 1)[1]\n"
                                 "  if old and old[4] ~= tonumber(ARGV[i + 2]) and\n"
                                 "     redis.call('XRANGE', KEYS[1], id, id)[1] then\n"
                                 "    redis.call('XCLAIM', KEYS[1], ARGV[1], old[2], 0, id, 'IDLE', ARGV[i + 1],\n"
                                 "               'RETRYCOUNT', ARGV[i + 2], 'JUSTID')\n"
                                 "  end\n"
                                 "end\n";
    struct kv_slice page = view_pending(&(struct view){v, connection_of(v, key), key}, group, from);
    struct transaction *txn = &v->d->txn;
    bool has_entries = page.size > 0;
    while (reply_take(&page).number == 4) {
        struct kv_slice id = reply_take(&page).text;
        (void)snprintf(from, ID_BYTES, "(%.*s", (int)id.size, (const char *)id.data);
        (void)reply_take(&page);
        int64_t idle_ms = reply_take(&page).number, count = reply_take(&page).number;
        if (idle_ms < 0 || count <= 0) continue; /* XNACK has released it, and that is replicated */
        if (transaction_count(txn) == 0)
            transaction_command(txn, KV_OP_EVAL, (struct kv_slice[]){kv_str(script), kv_str("1"), key, group}, 4);
        transaction_put(txn, id);
        transaction_put_number(txn, (uint64_t)idle_ms);
        transaction_put_number(txn, (uint64_t)count);
    }
    struct kv_result r = {};
    if (transaction_count(txn) > 0) destination_send(v->m, v->d, &r);
    transaction_clear(txn);
    if (r.err != KV_OK) v->code = kvctl_fail_at(v->m->k, "the delivery counts of a stream: ", &r);
    else if (v->code == EXIT_OK) v->code = migration_beat(v->m);
    return has_entries && v->code == EXIT_OK;
}

/* Redis counts a delivery when a consumer reads its pending entries again, but does not tell its replicas. */
static void deliveries_settle(struct verifier *v, struct kv_slice key)
{
    const struct kv_slice args[] = {kv_str("GROUPS"), key};
    struct kv_slice groups = view_ask(&(struct view){v, NULL, key}, KV_OP_XINFO, args, 2);
    if (groups.size > 0) groups = kv_arena_copy(&v->keys, groups); /* which the next reply replaces */
    for (int64_t left = reply_take(&groups).number; left > 0; left--) {
        char from[ID_BYTES] = "-";
        bool has_more = reply_field(groups, "pending").number > 0;
        while (has_more) has_more = deliveries_copy(v, key, reply_field(groups, "name").text, from);
        (void)reply_skip(&groups, 1);
    }
}

void stream_settle(struct verifier *v, struct kv_slice key)
{
    if (v->d == NULL || key.size > KV_USER_KEY_BYTES_MAX) return;
    deliveries_settle(v, key);
    if (!v->m->source.has_acked_trims || !trim_differs(v, key) || v->code != EXIT_OK) return;
    if (v->different++ >= SHOWN_MAX) return;
    struct kv_buf name = {};
    migration_describe(&name, v->database, kv_str("stream"), key);
    kvctl_say(v->m->k, "%.*s has other entries than in the source", (int)name.size,
              name.failed ? "" : (const char *)name.data);
    kv_buf_free(&name);
}
