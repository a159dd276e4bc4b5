/* Tells the source's expiries from the deletes of its clients, which hold up a cut-over. Both arrive as DEL or UNLINK.
 * An expiry names one key, whose deadline has passed. kvd still has that deadline until it applies the delete. */
#include "tools/kvctl/migrate/migration.h"

/* Covers the error in the source's time. A key that a client deletes this close to its deadline soon expires anyway. */
constexpr uint64_t DEADLINE_SLACK_MS = 1000;

bool expiry_may_cause(const struct write *w)
{
    return w->count == 1 && (word_is(w->name, "DEL") || word_is(w->name, "UNLINK"));
}

int expiry_explains(struct migration *m, struct destination *d, bool *is_explained)
{
    enum { NO_KEY = -2 };
    if (d->txn.failed) return migration_out_of_memory(m);
    struct transaction deletes = d->txn;
    struct kv_txn_body body = transaction_body(&deletes);
    struct kv_result r;
    d->txn = (struct transaction){};
    for (uint32_t i = 0; i < body.command_count; i++)
        transaction_command(&d->txn, KV_OP_PEXPIRETIME, body.commands[i].args, 1);
    destination_send(m, d, &r);
    transaction_free(&d->txn);
    d->txn = deletes;
    /* If kvd refuses the reads, the deletes count as a client's. Their own transaction then reports the cause. */
    *is_explained = r.err == KV_OK;
    struct kv_slice reply = r.value;
    uint64_t latest_ms = source_now_ms(&m->source) + DEADLINE_SLACK_MS;
    for (int64_t left = reply_take(&reply).number; left > 0 && *is_explained; left--) {
        int64_t ms = reply_take(&reply).number;
        *is_explained = ms == NO_KEY || (ms > 0 && deadline_resume((uint64_t)ms) <= latest_ms);
    }
    return EXIT_OK;
}
