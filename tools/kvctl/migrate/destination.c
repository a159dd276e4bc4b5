#include <inttypes.h>
#include <poll.h>

#include "client/base/text.h"
#include "client/kv_client.h"
#include "tools/kvctl/migrate/migration.h"
#include "tools/kvctl/output.h"

enum { FORMAT = 1, BEAT_MS = 400, RETRY_MS = 500, CALL_TIMEOUT_MS = 15000 };

int migration_source_failed(const struct migration *m, const struct connection *c)
{
    if (migration_must_stop) return MIGRATION_INTERRUPTED;
    kvctl_say(m->k, "%s", c->why);
    return c->code;
}

int migration_out_of_memory(const struct migration *m)
{
    kvctl_say(m->k, "out of memory");
    return EXIT_INTERNAL;
}

int migration_stop(const struct migration *m, const char *why)
{
    kvctl_say(m->k, "%s", why);
    return EXIT_CONDITION;
}

int migration_refused(struct migration *m, struct kv_slice cause)
{
    struct kv_buf text = {0};
    output_escaped(&text, cause);
    (void)snprintf(m->refusal, sizeof m->refusal, "%.*s", (int)text.size,
                   text.size == 0 ? "" : (const char *)text.data);
    kv_buf_free(&text);
    return MIGRATION_REFUSED;
}

int migration_judge(struct migration *m, const struct kv_result *r)
{
    struct kv_slice reply = r->value;
    struct resp_value error = reply_take(&reply);
    if (error.type != RESP_ERROR) error.text = kv_str(r->text);
    int exit_code = kvctl_exit(r->err, r->applied);
    if (r->err != KV_OK && r->err != KV_NOT_FOUND && exit_code != EXIT_CONDITION && exit_code != EXIT_USAGE)
        return kvctl_fail(m->k, r);
    return migration_refused(m, error.text);
}

uint32_t migration_timeout_ms(const struct migration *m)
{
    return m->k->timeout_given ? m->k->timeout_ms : CALL_TIMEOUT_MS;
}

uint64_t migration_selection(const struct migration *m)
{
    if (m->databases.has_only) return 1ULL + m->databases.only;
    return m->k->keyspace[0] != '\0' ? SELECTION_NAMED : SELECTION_ALL;
}

uint64_t migration_wall_ms(const struct migration *m)
{
    return kv_client_wall_ms(kv_client_of(m->k->kv));
}

void migration_describe(struct kv_buf *out, uint32_t database, struct kv_slice command, struct kv_slice key)
{
    kv_buf_printf(out, "database %u, ", database);
    output_name(out, command);
    kv_buf_append_text(out, " ");
    output_name(out, key);
}

bool migration_waits_out(const struct migration *m, const struct kv_result *r)
{
    int code = kvctl_exit(r->err, r->applied);
    if (migration_must_stop || (code != EXIT_NO_QUORUM && code != EXIT_TIMEOUT && code != EXIT_THROTTLED)) return false;
    if (m->is_outbound && m->is_forced && code != EXIT_THROTTLED) return false;
    if (!m->k->quiet) kvctl_say(m->k, "waiting for kvd: %s", r->text);
    (void)poll(NULL, 0, RETRY_MS);
    return true;
}

/* ---- the checkpoint: a list of RESP values ---- */

/* An older kvctl refuses a checkpoint that has fields which it does not know. So the optional fields at the end are
 * written only when they are in use: during a write in steps, for libraries, for lifted budgets and for Sentinels. */
static bool has_tail(const struct checkpoint *c)
{
    for (uint32_t i = 0; i <= KV_DATABASE_MAX; i++)
        if (c->lifted[i].eviction != KV_EVICTION_NONE) return true;
    return c->hello_count > 0;
}

static bool has_last_parts(const struct checkpoint *c)
{
    for (uint32_t i = 0; i < c->shard_count; i++)
        if (c->positions[i].progress != 0) return true;
    return c->brought.count > 0 || has_tail(c);
}

static void checkpoint_encode(const struct checkpoint *c, struct kv_buf *out)
{
    const uint64_t numbers[] = {FORMAT,       c->phase,  c->owner,   c->sequence,   c->layout,
                                c->selection, c->writes, c->updates, c->shard_count};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) resp_put_integer(out, (int64_t)numbers[i]);
    for (uint32_t i = 0; i < c->shard_count; i++) {
        resp_put_bulk(out, kv_str(c->positions[i].id));
        resp_put_integer(out, (int64_t)c->positions[i].offset);
        resp_put_integer(out, c->positions[i].database);
    }
    if (!has_last_parts(c)) return;
    for (uint32_t i = 0; i < c->shard_count; i++) {
        resp_put_integer(out, (int64_t)c->positions[i].progress);
        resp_put_integer(out, (int64_t)c->positions[i].witness);
    }
    for (uint32_t i = 0; i < c->brought.count; i++) resp_put_integer(out, (int64_t)c->brought.hashes[i]);
    if (!has_tail(c)) return;
    resp_put_bulk(out, kv_str(c->hello));
    resp_put_integer(out, (int64_t)c->hello_count);
    resp_put_integer(out, (int64_t)c->written_offset);
    for (uint32_t i = 0; i <= KV_DATABASE_MAX; i++) {
        resp_put_integer(out, (int64_t)c->lifted[i].bytes);
        resp_put_integer(out, c->lifted[i].eviction);
    }
}

bool checkpoint_decode(struct kv_slice bytes, struct checkpoint *c)
{
    uint64_t format = 0, phase = 0, count = 0;
    uint64_t *numbers[] = {&format,       &phase,     &c->owner,   &c->sequence, &c->layout,
                           &c->selection, &c->writes, &c->updates, &count};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) *numbers[i] = (uint64_t)reply_take(&bytes).number;
    if (format != FORMAT || phase > PHASE_FINISH || count > SOURCE_SHARDS_MAX) return false;
    c->phase = (enum phase)phase;
    c->shard_count = (uint32_t)count;
    for (struct position *p = c->positions; p < c->positions + count; p++) {
        struct resp_value id = reply_take(&bytes);
        if (id.type != RESP_BULK || id.is_null) return false;
        (void)snprintf(p->id, sizeof p->id, "%.*s", (int)id.text.size, (const char *)id.text.data);
        p->offset = (uint64_t)reply_take(&bytes).number;
        p->database = (uint32_t)reply_take(&bytes).number;
    }
    for (struct position *p = c->positions; p < c->positions + count; p++) {
        p->progress = (uint64_t)reply_take(&bytes).number;
        p->witness = (uint64_t)reply_take(&bytes).number;
    }
    for (c->brought.count = 0;
         bytes.size > 0 && bytes.data[0] == RESP_INTEGER && c->brought.count < LIBRARY_FUNCTIONS_MAX;)
        c->brought.hashes[c->brought.count++] = (uint64_t)reply_take(&bytes).number;
    struct kv_slice hello = reply_take(&bytes).text;
    (void)snprintf(c->hello, sizeof c->hello, "%.*s", (int)hello.size, hello.size == 0 ? "" : (const char *)hello.data);
    c->hello_count = (uint64_t)reply_take(&bytes).number;
    c->written_offset = bytes.size > 0 ? (uint64_t)reply_take(&bytes).number : c->positions[0].offset;
    for (struct budget *b = c->lifted; b <= c->lifted + KV_DATABASE_MAX; b++) {
        b->bytes = (uint64_t)reply_take(&bytes).number;
        uint64_t eviction = (uint64_t)reply_take(&bytes).number;
        if (eviction > KV_EVICTION_VOLATILE_LFU) return false;
        b->eviction = (enum kv_eviction)eviction;
    }
    return bytes.size == 0;
}

struct position *destination_place(struct migration *m, struct destination *d, uint32_t shard, struct position at)
{
    struct position *p = &d->checkpoint.positions[shard];
    assert(p->offset <= at.offset);
    d->checkpoint.shard_count = m->source.shard_count;
    at.progress = p->offset == at.offset ? p->progress : 0;
    at.witness = p->offset == at.offset ? p->witness : 0;
    *p = at;
    return p;
}

int destination_read(struct migration *m, struct destination *d)
{
    struct kv_result r;
    while (kv_get(d->kv, kv_str(CHECKPOINT_KEY), &r) != KV_OK && migration_waits_out(m, &r)) continue;
    if (r.err != KV_OK && r.err != KV_NOT_FOUND) return kvctl_fail_at(m->k, CHECKPOINT_KEY ": ", &r);
    kv_buf_clear(&d->stored);
    memset(&d->checkpoint, 0, sizeof d->checkpoint);
    if (r.err == KV_NOT_FOUND) return EXIT_OK;
    kv_buf_append_slice(&d->stored, r.value);
    if (checkpoint_decode(r.value, &d->checkpoint)) return EXIT_OK;
    kvctl_say(m->k, "database %u: the key " CHECKPOINT_KEY " is no checkpoint; next: delete it", d->number);
    return EXIT_CONDITION;
}

/* ---- keyspaces ---- */

static int destination_open(struct migration *m, struct destination *d, uint32_t number, bool creates)
{
    struct database_limits limits = {0};
    int code = databases_limits(&m->databases, number, &limits);
    if (code != EXIT_OK || (!limits.exists && !creates)) return code;
    if (limits.is_ap) return kvctl_usage(m->k, "database %u: a migration needs a CP keyspace", number);
    d->number = number;
    d->is_protected = limits.is_protected;
    d->budget = (struct budget){limits.budget_bytes, limits.eviction};
    d->has_feed = limits.has_feed;
    code = databases_handle(&m->databases, number, &d->kv);
    if (code != EXIT_OK) return code;
    kv_set_timeout(d->kv, migration_timeout_ms(m));
    return destination_read(m, d);
}

int destinations_open(struct migration *m)
{
    bool is_single = migration_selection(m) != SELECTION_ALL;
    int code = destination_open(m, &m->destinations[0], m->databases.only, true);
    for (uint32_t i = 1; i <= KV_DATABASE_MAX && code == EXIT_OK && !is_single; i++)
        code = destination_open(m, &m->destinations[i], i, false);
    return code;
}

int destination_of(struct migration *m, uint32_t number, struct destination **out)
{
    char name[KV_NAME_BYTES_MAX + 1];
    *out = &m->destinations[0];
    if (number == (*out)->number) return EXIT_OK;
    *out = NULL;
    if (m->databases.has_only || !databases_name(&m->databases, number, name)) return EXIT_OK;
    *out = &m->destinations[number];
    return (*out)->kv != NULL ? EXIT_OK : destination_open(m, *out, number, true);
}

/* ---- transactions ---- */

/* Every transaction has conditions that fail once it is applied, so it may be sent again. */
void destination_send(struct migration *m, struct destination *d, struct kv_result *r)
{
    *r = (struct kv_result){.err = KV_NO_MEMORY, .text = "out of memory"};
    if (d->txn.failed) return;
    struct kv_txn_body body = transaction_body(&d->txn);
    kv_buf_clear(&m->request);
    kv_txn_encode(&body, &m->request);
    if (m->request.failed) return;
    struct kv_slice args[] = {kv_txn_first_key(&body), kv_buf_slice(&m->request)};
    (void)destination_call(m, d, &(struct kv_txn_command){KV_OP_TXN, args, 2}, r);
}

enum kv_err destination_call(struct migration *m, struct destination *d, const struct kv_txn_command *c,
                             struct kv_result *r)
{
    /* A transaction that is slow every time must end too, so each attempt that may have run gets twice the time. */
    uint32_t timeout_ms = migration_timeout_ms(m);
    while (kv_command(d->kv, c->op, c->args, c->arg_count, r) != KV_OK && migration_waits_out(m, r)) {
        if (r->applied == KV_APPLIED_MAYBE && timeout_ms <= KV_REPEAT_MS_MAX / 2) timeout_ms *= 2;
        kv_set_timeout(d->kv, timeout_ms);
    }
    kv_set_timeout(d->kv, migration_timeout_ms(m));
    return r->err;
}

static bool is_refusal(enum kv_err err)
{
    return err == KV_ROLLED_BACK || err == KV_TOO_BIG || err == KV_BAD_ARGUMENT;
}

static int refusal_explain(struct migration *m, struct destination *d, const struct kv_result *r,
                           enum division division)
{
    if (!is_refusal(r->err)) return kvctl_fail(m->k, r);
    struct kv_txn_body body = transaction_body(&d->txn);
    struct kv_slice reply = r->value, cause = kv_str(r->text);
    int64_t index = 0;
    if (r->err == KV_ROLLED_BACK) {
        (void)reply_take(&reply);
        index = reply_take(&reply).number;
        cause = reply_take(&reply).text;
    }
    if (division == DIVIDE_IF_REFUSED) return migration_refused(m, cause);
    const struct kv_txn_command *c = &body.commands[index >= 0 && index < body.command_count ? index : 0];
    const struct kv_op_info *info = kv_op_info(c->op);
    struct kv_keys keys = kv_op_key_args(info, c->args, c->arg_count);
    struct kv_buf text = {0};
    migration_describe(&text, d->number, kv_str(info->name), keys.count > 0 ? kv_keys_at(&keys, 0) : kv_str(""));
    kv_buf_append_text(&text, r->err != KV_ROLLED_BACK && body.command_count > 2 ? " and its transaction: " : ": ");
    output_escaped(&text, cause);
    kvctl_say(m->k, "kvd refuses a write: %.*s; next: remove the cause, and run again with --restart", (int)text.size,
              text.failed ? "" : (const char *)text.data);
    kv_buf_free(&text);
    return EXIT_CONDITION;
}

int destination_commit(struct migration *m, struct destination *d, enum division division)
{
    struct destination *home = &m->destinations[0];
    struct kv_slice key = kv_str(CHECKPOINT_KEY);
    struct kv_buf next = {0};
    struct kv_result r;
    d->checkpoint.sequence++;
    if (d != home) d->checkpoint.owner = m->owner;
    checkpoint_encode(&d->checkpoint, &next);
    transaction_require(&d->txn, (struct kv_txn_condition){.test = d->stored.size > 0 ? KV_TXN_EQUALS : KV_TXN_VERSION,
                                                           .key = key,
                                                           .value = kv_buf_slice(&d->stored)});
    transaction_command(&d->txn, KV_OP_SET, (struct kv_slice[]){key, kv_buf_slice(&next)}, 2);
    d->txn.failed = d->txn.failed || next.failed || d->stored.failed;
    destination_send(m, d, &r);
    int code = EXIT_OK;
    if (r.err == KV_OK) {
        kv_buf_clear(&d->stored);
        kv_buf_append_slice(&d->stored, kv_buf_slice(&next));
    } else if (r.err == KV_CONDITION) {
        code = destination_read(m, d);
        if (code == EXIT_OK && !kv_slice_eq(kv_buf_slice(&d->stored), kv_buf_slice(&next))) {
            if (d != home) code = destination_read(m, home);
            if (code == EXIT_OK) code = home->checkpoint.phase == PHASE_FINISH ? MIGRATION_FINISHED : MIGRATION_TAKEN;
            m->is_owner = false;
        }
    } else {
        code = refusal_explain(m, d, &r, division);
        memset(&d->checkpoint, 0, sizeof d->checkpoint);
        if (d->stored.size > 0) (void)checkpoint_decode(kv_buf_slice(&d->stored), &d->checkpoint);
    }
    if (d == home) m->beat_ms = kvctl_now_ms();
    transaction_clear(&d->txn);
    kv_buf_free(&next);
    return code;
}

void migration_void(struct migration *m)
{
    struct destination *home = &m->destinations[0];
    for (int code = MIGRATION_TAKEN; code == MIGRATION_TAKEN && home->checkpoint.phase != PHASE_NONE;) {
        home->checkpoint.phase = PHASE_COPY;
        home->checkpoint.owner = 0;
        code = destination_commit(m, home, DIVIDE_NEVER);
    }
}

int migration_beat(struct migration *m)
{
    if (migration_must_stop) return MIGRATION_INTERRUPTED;
    if (!m->is_owner || kvctl_now_ms() - m->beat_ms < BEAT_MS) return EXIT_OK;
    return destination_commit(m, &m->destinations[0], DIVIDE_NEVER);
}

int destination_forget(struct migration *m, struct destination *d)
{
    struct kv_result r;
    while (kv_del(d->kv, kv_str(CHECKPOINT_KEY), NULL, &r) != KV_OK && migration_waits_out(m, &r)) continue;
    kv_buf_clear(&d->stored);
    memset(&d->checkpoint, 0, sizeof d->checkpoint);
    return r.err == KV_OK ? EXIT_OK : kvctl_fail(m->k, &r);
}

/* ---- all keys ---- */

int destination_scan(struct migration *m, struct destination *d, row_visitor *visit, void *context)
{
    struct kv_scan *scan = NULL;
    if (kv_scan_open(d->kv, &(struct kv_scan_options){0}, &scan) != KV_OK) return migration_out_of_memory(m);
    int code = EXIT_OK;
    while (code == EXIT_OK) {
        struct kv_row row;
        struct kv_result r;
        enum kv_err err = kv_scan_next(scan, &row, &r);
        if (err == KV_NOT_FOUND) break;
        if (err != KV_OK) code = migration_waits_out(m, &r) ? EXIT_OK : kvctl_fail(m->k, &r);
        else if (!kv_slice_eq(row.key, kv_str(CHECKPOINT_KEY))) code = visit(m, d, &row, context);
        if (code == EXIT_OK) code = migration_beat(m);
    }
    kv_scan_close(scan);
    return code;
}

struct clearing {
    uint32_t shard, slot;
};

/* To the server these are deletions of single keys, so the protection is checked here. */
static int refuse_protected(struct migration *m, const struct destination *d)
{
    char name[KV_NAME_BYTES_MAX + 1];
    (void)databases_name(&m->databases, d->number, name);
    kvctl_say(m->k, "keyspace %s is protected, so its keys stay; next: kvctl keyspace alter %s --unprotect", name,
              name);
    return EXIT_CONDITION;
}

static int row_delete(struct migration *m, struct destination *d, const struct kv_row *row, void *context)
{
    const struct clearing *c = context;
    if ((c->shard == SOURCE_SHARDS_MAX || source_shard_of(&m->source, row->key) == c->shard) &&
        (c->slot == KV_SLOTS || kv_slot(row->key) == c->slot)) {
        if (d->is_protected) return refuse_protected(m, d);
        transaction_command(&d->txn, KV_OP_UNLINK, &row->key, 1);
        d->txn.bytes += row->value.size; /* which the transaction may fetch */
    }
    return transaction_is_full(&d->txn) ? destination_commit(m, d, DIVIDE_NEVER) : EXIT_OK;
}

/* FLUSHDB would take the checkpoint too, and could not be made to depend on it. */
int destination_clear(struct migration *m, struct destination *d, uint32_t shard, uint32_t slot)
{
    int code = destination_scan(m, d, row_delete, &(struct clearing){shard, slot});
    return code == EXIT_OK && transaction_count(&d->txn) > 0 ? destination_commit(m, d, DIVIDE_NEVER) : code;
}
