/* At the cut-over, gives keys and hash fields their true deadlines (translate.h). Each change is made on the condition
 * that its key is as it was read. If one is not, the scan is repeated. */
#include "client/base/text.h"
#include "client/kv_client.h"
#include "tools/kvctl/migrate/migration.h"

enum { PASSES_MAX = 5, HASHES_MAX = 128 };

struct resumption {
    uint64_t count;
    bool has_missed;
    /* A scan does not tell which hashes have field deadlines, so they are asked in batches. */
    struct kv_slice hashes[HASHES_MAX];
    uint32_t hash_count;
    struct kv_arena keys;
};

static int changes_send(struct migration *m, struct destination *d, struct resumption *resumption, uint64_t *count)
{
    struct kv_result r = {0};
    if (transaction_count(&d->txn) > 0) destination_send(m, d, &r);
    if (r.err == KV_OK) *count += transaction_count(&d->txn);
    resumption->has_missed = resumption->has_missed || r.err == KV_CONDITION;
    transaction_clear(&d->txn);
    return r.err == KV_OK || r.err == KV_CONDITION ? EXIT_OK : kvctl_fail(m->k, &r);
}

/* ---- fields ---- */

/* Takes the start of a reply of HSCAN, and returns its number of items. An error has none, and no next page. */
static int64_t page_take(struct kv_slice *reply, uint64_t *cursor)
{
    *cursor = 0;
    if (reply_take(reply).type != RESP_ARRAY) return 0;
    (void)kv_parse_u64(reply_take(reply).text, cursor);
    return reply_take(reply).number;
}

static void page_resume(struct destination *d, struct kv_slice key, const struct kv_result *r, uint64_t *cursor)
{
    struct kv_slice reply = r->value;
    bool is_first = true;
    for (int64_t left = page_take(&reply, cursor); left > 0; left -= 2) {
        struct kv_slice name = reply_take(&reply).text;
        uint64_t ms = 0;
        if (!kv_parse_u64(reply_take(&reply).text, &ms) || deadline_resume(ms) == ms) continue;
        if (is_first)
            transaction_require(&d->txn,
                                (struct kv_txn_condition){.test = KV_TXN_VERSION, .key = key, .version = r->version});
        is_first = false;
        transaction_command(&d->txn, KV_OP_HPEXPIREAT, &key, 1);
        transaction_put_number(&d->txn, deadline_resume(ms));
        transaction_put(&d->txn, kv_str("FIELDS"));
        transaction_put(&d->txn, kv_str("1"));
        transaction_put(&d->txn, name);
    }
}

/* The last page of a key waits for those of further keys. */
static int hash_resume(struct migration *m, struct destination *d, struct kv_slice key, struct resumption *resumption)
{
    uint64_t cursor = 0, fields = 0;
    int code = EXIT_OK;
    do {
        char text[21];
        struct kv_result r;
        const struct kv_slice args[] = {key, kv_slice(text, kv_format_i64((int64_t)cursor, text)), kv_str("DEADLINES"),
                                        kv_str("COUNT"), kv_str("256")};
        if (destination_call(m, d, &(struct kv_txn_command){KV_OP_HSCAN, args, 5}, &r) != KV_OK)
            return kvctl_fail(m->k, &r);
        page_resume(d, key, &r, &cursor);
        if (cursor != 0 || transaction_is_full(&d->txn)) code = changes_send(m, d, resumption, &fields);
        if (code == EXIT_OK) code = migration_beat(m);
    } while (cursor != 0 && code == EXIT_OK);
    return code;
}

/* Leaves only the hashes that have field deadlines. */
static int hashes_sift(struct migration *m, struct destination *d, struct resumption *resumption)
{
    struct kv_result r;
    for (uint32_t i = 0; i < resumption->hash_count; i++) {
        const struct kv_slice args[] = {resumption->hashes[i], kv_str("0"), kv_str("DEADLINES"), kv_str("COUNT"),
                                        kv_str("1")};
        transaction_command(&d->txn, KV_OP_HSCAN, args, 5);
    }
    destination_send(m, d, &r);
    transaction_clear(&d->txn);
    if (r.err == KV_TOO_BIG) return EXIT_OK; /* then each is asked alone */
    if (r.err != KV_OK) return kvctl_fail(m->k, &r);
    struct kv_slice reply = r.value;
    uint32_t kept = 0;
    (void)reply_take(&reply);
    for (uint32_t i = 0; i < resumption->hash_count; i++) {
        uint64_t cursor;
        int64_t items = page_take(&reply, &cursor);
        (void)reply_skip(&reply, items);
        if (items > 0 || cursor != 0) resumption->hashes[kept++] = resumption->hashes[i];
    }
    resumption->hash_count = kept;
    return EXIT_OK;
}

/* The keys come first, since changing a field changes the version that the scan has seen. */
static int batch_send(struct migration *m, struct destination *d, struct resumption *resumption)
{
    uint64_t fields = 0;
    int code = changes_send(m, d, resumption, &resumption->count);
    if (code == EXIT_OK && resumption->hash_count > 0) code = hashes_sift(m, d, resumption);
    for (uint32_t i = 0; i < resumption->hash_count && code == EXIT_OK; i++)
        code = hash_resume(m, d, resumption->hashes[i], resumption);
    resumption->hash_count = 0;
    kv_arena_reset(&resumption->keys);
    return code == EXIT_OK ? changes_send(m, d, resumption, &fields) : code;
}

/* ---- keys ---- */

static int row_resume(struct migration *m, struct destination *d, const struct kv_row *row, void *context)
{
    struct resumption *resumption = context;
    if (kv_slice_eq(row->type, kv_str("hash"))) {
        struct kv_slice key = row->key.size == 0 ? kv_str("") : kv_arena_copy(&resumption->keys, row->key);
        if (key.data == NULL) return migration_out_of_memory(m);
        resumption->hashes[resumption->hash_count++] = key;
    }
    if (deadline_resume(row->expire_ms) != row->expire_ms) {
        transaction_require(
            &d->txn, (struct kv_txn_condition){.test = KV_TXN_VERSION, .key = row->key, .version = row->version});
        transaction_command(&d->txn, KV_OP_PEXPIREAT, &row->key, 1);
        transaction_put_number(&d->txn, deadline_resume(row->expire_ms));
        d->txn.bytes += row->value.size; /* which the transaction fetches and writes again */
    }
    bool is_full = transaction_is_full(&d->txn) || resumption->hash_count == HASHES_MAX;
    return is_full ? batch_send(m, d, resumption) : EXIT_OK;
}

int destination_resume_deadlines(struct migration *m, struct destination *d, uint64_t *count)
{
    int code = EXIT_OK;
    for (uint32_t pass = 0; pass < PASSES_MAX && code == EXIT_OK; pass++) {
        struct resumption resumption = {0};
        code = destination_scan(m, d, row_resume, &resumption);
        if (code == EXIT_OK) code = batch_send(m, d, &resumption);
        kv_arena_free(&resumption.keys);
        *count += resumption.count;
        if (!resumption.has_missed) return code;
    }
    if (code != EXIT_OK) return code;
    kvctl_say(m->k, "database %u: clients keep writing to kvd; next: stop them, and finish again", d->number);
    return EXIT_CONDITION;
}
