/* Applies a replication stream. A unit is one command, or MULTI up to EXEC. A round collects whole units into one
 * transaction for each keyspace; they leave the shard's input only when the home's checkpoint has passed them.
 * A round that kvd refuses is halved. A unit that it refuses is divided: the commands of a MULTI become units, and a
 * single command is applied in steps (steps.c). */
#include "client/base/hash.h"
#include "client/base/text.h"
#include "tools/kvctl/migrate/migration.h"

enum {
    MULTI_BYTES_MAX = 32 << 20, /* more than any transaction holds */
    COMMAND_BYTES_MAX = 1 << 30,
    INPUT_BYTES_KEPT = 16 << 20,
    SKIPPED_KEYS_NAMED = 1000,
    UNITS_AFTER_DIVISION_MIN = 64
};

/* What has been collected from a shard and is not yet committed. */
struct round {
    struct migration *m;
    uint32_t index;
    struct position at; /* before the write that is being taken */
    uint64_t end;       /* behind it */
    uint64_t wall_ms;
    uint64_t writes, updates, skipped, units;
    bool is_full;
    bool is_halted; /* by a write that takes several transactions; it ends the round, also within a MULTI */
};

/* ---- units ---- */

/* With `words` NULL it only steps over the command, and finds its name. KV_BUSY: it is incomplete. */
static enum kv_err write_parse(struct kv_slice *in, struct kv_buf *words, struct write *out)
{
    struct resp_value head, word;
    enum kv_err err = in->size == 0 ? KV_BUSY : resp_next(in, COMMAND_BYTES_MAX, &head);
    if (err != KV_OK) return err;
    if (head.type != RESP_ARRAY || head.number < 1) return KV_MALFORMED;
    if (words != NULL) kv_buf_clear(words);
    for (int64_t i = 0; i < head.number; i++) {
        err = resp_next(in, COMMAND_BYTES_MAX, &word);
        if (err != KV_OK) return err;
        if (word.type != RESP_BULK || word.is_null) return KV_MALFORMED;
        if (i == 0) out->name = word.text;
        else if (words != NULL) kv_buf_append(words, &word.text, sizeof word.text);
    }
    out->count = words != NULL ? (uint32_t)head.number - 1 : 0;
    out->args = words != NULL ? (const void *)words->data : NULL;
    return words != NULL && words->failed ? KV_NO_MEMORY : KV_OK;
}

static enum kv_err unit_find(struct kv_slice in, bool is_divided, struct kv_slice *unit)
{
    struct kv_slice rest = in;
    struct write w;
    enum kv_err err = write_parse(&rest, NULL, &w);
    bool is_multi = err == KV_OK && !is_divided && word_is(w.name, "MULTI");
    while (is_multi && err == KV_OK && !word_is(w.name, "EXEC")) err = write_parse(&rest, NULL, &w);
    *unit = kv_slice(in.data, in.size - rest.size);
    return err == KV_BUSY && in.size > (is_multi ? MULTI_BYTES_MAX : COMMAND_BYTES_MAX) ? KV_TOO_BIG : err;
}

static bool begins_with_multi(struct kv_slice in)
{
    struct write w;
    return write_parse(&in, NULL, &w) == KV_OK && word_is(w.name, "MULTI");
}

/* ---- commits ---- */

static uint64_t offset_of(const struct round *r, const struct destination *d)
{
    return d->checkpoint.positions[r->index].offset;
}

/* A round without other updates holds only deletes of single keys. They count as one update unless all are expiries. */
static int deletes_count(struct round *r)
{
    int code = EXIT_OK;
    for (uint32_t i = 0; i <= KV_DATABASE_MAX && code == EXIT_OK && r->updates == 0; i++) {
        struct destination *d = &r->m->destinations[i];
        bool is_explained = true;
        if (transaction_count(&d->txn) > 0) code = expiry_explains(r->m, d, &is_explained);
        r->updates += !is_explained;
    }
    return code;
}

static int round_commit(struct round *r)
{
    struct migration *m = r->m;
    struct destination *home = &m->destinations[0];
    if (r->at.offset == offset_of(r, home)) return EXIT_OK;
    int code = deletes_count(r);
    for (struct destination *d = home + KV_DATABASE_MAX; d >= home; d--) {
        bool has_writes = transaction_count(&d->txn) > 0;
        bool ends_steps = d->checkpoint.positions[r->index].progress != 0 && offset_of(r, d) < r->at.offset;
        if (code == EXIT_OK && (d == home || has_writes || ends_steps)) {
            (void)destination_place(m, d, r->index, r->at);
            d->checkpoint.writes += r->writes;
            d->checkpoint.updates += r->updates;
            if (r->writes + r->updates + r->skipped > 0) d->checkpoint.written_offset = r->at.offset;
            code = destination_commit(m, d, has_writes && !r->is_halted ? DIVIDE_IF_REFUSED : DIVIDE_NEVER);
        }
        transaction_clear(&d->txn);
    }
    if (code == EXIT_OK) m->skipped += r->skipped;
    r->writes = r->updates = r->skipped = 0;
    return code;
}

/* Applies all before the current write, and makes that one the last of the round. */
static int round_halt(struct round *r)
{
    int code = round_commit(r);
    r->is_halted = r->is_full = code == EXIT_OK;
    return code;
}

static void write_count(struct round *r, const struct write *w)
{
    r->writes++;
    r->updates += !expiry_may_cause(w);
}

/* Names each key once for each command; after too many keys, each further command once. */
int migration_unsupported(struct migration *m, uint32_t database, struct kv_slice command, struct kv_slice key,
                          const char *why)
{
    bool is_crowded = m->skipped_names.count >= SKIPPED_KEYS_NAMED;
    uint64_t id = kv_hash64(command, is_crowded ? 0 : kv_hash64(key, database));
    bool is_named = kv_map_get(&m->skipped_names, id) != NULL;
    if (m->skips && (is_named || m->skipped_names.count == (size_t)2 * SKIPPED_KEYS_NAMED)) return EXIT_OK;
    (void)kv_map_put(&m->skipped_names, id, m);
    const char *verb = m->skips         ? is_crowded ? "skipping, without naming further keys," : "skipping"
                       : m->is_outbound ? "Redis cannot hold"
                                        : "cannot apply";
    const char *advice = m->is_outbound ? "; next: --skip-unsupported leaves it out"
                                        : "; next: --skip-unsupported leaves it out, --restart copies past it";
    struct kv_buf text = {0};
    migration_describe(&text, database, command, key);
    kvctl_say(m->k, "%s %.*s: %s%s", verb, (int)text.size, text.failed ? "" : (const char *)text.data, why,
              m->skips ? "" : advice);
    kv_buf_free(&text);
    return m->skips ? EXIT_OK : EXIT_CONDITION;
}

static int unsupported(struct round *r, const struct write *w, const char *why)
{
    if (!r->m->skips && r->units > 1 && !r->is_halted) return MIGRATION_REFUSED; /* apply the units before it first */
    r->skipped++;
    return migration_unsupported(r->m, r->at.database, w->name, write_key(w), why);
}

/* ---- writes that span databases or slots, and functions ---- */

static bool database_parse(struct kv_slice text, uint32_t *out)
{
    uint64_t number = 0;
    if (!kv_parse_u64(text, &number) || number > INT32_MAX) return false;
    *out = (uint32_t)number;
    return true;
}

static int flush(struct round *r, const struct write *w, uint32_t slot)
{
    struct migration *m = r->m;
    int code = round_halt(r);
    for (struct destination *d = m->destinations; d <= m->destinations + KV_DATABASE_MAX && code == EXIT_OK; d++) {
        bool is_meant = d->kv != NULL && (!word_is(w->name, "FLUSHDB") || d->number == r->at.database);
        if (!is_meant || r->end <= offset_of(r, d)) continue;
        destination_place(m, d, r->index, r->at)->progress = 1;
        code = destination_clear(m, d, r->index, slot);
    }
    if (!word_is(w->name, "FLUSHDB") || !databases_is_left_out(&m->databases, r->at.database)) write_count(r, w);
    return code;
}

/* Valkey's CLUSTER FLUSHSLOT deletes the keys of a slot. All others belong to a slot migration. */
static int slots_take(struct round *r, const struct write *w)
{
    uint64_t slot = 0;
    bool is_flush = w->count >= 2 && word_is(w->args[0], "FLUSHSLOT") && kv_parse_u64(w->args[1], &slot);
    int code = round_halt(r);
    if (code == EXIT_OK) code = is_flush && slot < KV_SLOTS ? migration_survey(r->m) : migration_resharded(r->m);
    return code == EXIT_OK ? flush(r, w, (uint32_t)slot) : code;
}

static int swap_take(struct round *r, const struct write *w)
{
    uint32_t a = 0, b = 0;
    if (w->count != 2 || !database_parse(w->args[0], &a) || !database_parse(w->args[1], &b))
        return unsupported(r, w, translate_malformed);
    const struct databases *all = &r->m->databases;
    bool is_idle = a == b || (databases_is_left_out(all, a) && databases_is_left_out(all, b));
    r->updates += !is_idle;
    return is_idle ? EXIT_OK : unsupported(r, w, "kvd cannot swap keyspaces");
}

/* The database that a MOVE or COPY writes to; else the selected one. */
static uint32_t target_of(const struct write *w, uint32_t database)
{
    if (w->count >= 2 && word_is(w->name, "MOVE")) (void)database_parse(w->args[1], &database);
    for (uint32_t i = 2; i + 1 < w->count && word_is(w->name, "COPY"); i++)
        if (word_is(w->args[i], "DB")) (void)database_parse(w->args[i + 1], &database);
    return database;
}

/* MOVE, or COPY to another database. The value is taken from kvd, where it stands still at exactly this offset. The
 * copy may be repeated until the commit that ends the round, which deletes the original of a MOVE. */
static int crossing_take(struct round *r, const struct write *w, uint32_t target)
{
    struct migration *m = r->m;
    bool is_move = word_is(w->name, "MOVE"), is_wanted = !databases_is_left_out(&m->databases, target);
    struct kv_slice key = w->args[0], new_key = w->args[is_move ? 0 : 1];
    struct destination *from = NULL, *to = NULL;
    int code = destination_of(m, r->at.database, &from);
    if (code == EXIT_OK) code = destination_of(m, target, &to);
    if (code != EXIT_OK) return code;
    r->updates += from == NULL && is_wanted;
    if (from == NULL) return is_wanted ? unsupported(r, w, "it comes from a database that is left out") : EXIT_OK;
    if (kv_slice_eq(key, kv_str(CHECKPOINT_KEY)) || kv_slice_eq(new_key, kv_str(CHECKPOINT_KEY)))
        return unsupported(r, w, "the key " CHECKPOINT_KEY " holds the checkpoint");
    bool is_done = r->end <= offset_of(r, from);
    if (to == NULL && is_wanted) code = unsupported(r, w, "its target has no keyspace (see --db)");
    if (to != NULL) code = round_halt(r);
    if (code == EXIT_OK && to != NULL && !is_done && r->end > offset_of(r, to)) {
        code = value_copy(&(struct steps){.m = m, .d = to, .shard = r->index, .at = r->at}, new_key, from, key);
        if (code == MIGRATION_REFUSED) code = unsupported(r, w, m->refusal);
    }
    bool may_exist = key.size <= KV_USER_KEY_BYTES_MAX;
    if (is_move && !is_done && may_exist) transaction_command(&from->txn, KV_OP_UNLINK, &key, 1);
    r->is_full = r->is_full || transaction_is_full(&from->txn);
    write_count(r, w);
    return code;
}

static int function_take(struct round *r, const struct write *w)
{
    int code = round_halt(r);
    if (code == EXIT_OK) code = function_apply(r->m, w);
    if (code == MIGRATION_REFUSED && r->is_halted) code = unsupported(r, w, r->m->refusal);
    write_count(r, w);
    return code;
}

/* ---- writes to one keyspace ---- */

static int steps_take(struct round *r, const struct write *w, struct destination *d)
{
    int code = round_halt(r);
    if (code != EXIT_OK) return code;
    struct transaction parts = {0};
    const char *why = translate(w, r->wall_ms, &parts);
    if (why != NULL) code = unsupported(r, w, why);
    struct steps steps = {.m = r->m, .d = d, .shard = r->index, .at = r->at};
    if (code == EXIT_OK) code = steps_apply(&steps, w, &parts);
    transaction_free(&parts);
    write_count(r, w);
    r->updates += expiry_may_cause(w); /* its key is gone, so its cause is unknown */
    r->skipped += why == NULL && steps.has_skipped;
    return code;
}

static int keyspace_take(struct round *r, const struct write *w)
{
    struct destination *d = NULL;
    if (databases_is_left_out(&r->m->databases, r->at.database)) return EXIT_OK;
    int code = destination_of(r->m, r->at.database, &d);
    if (code != EXIT_OK) return code;
    if (d == NULL) return unsupported(r, w, "its database has no keyspace (see --db)");
    const struct position *p = &d->checkpoint.positions[r->index];
    bool is_done = r->end <= p->offset, has_begun = p->offset == r->at.offset && p->progress != 0;
    bool is_divided = r->m->shards[r->index].divided == r->at.offset + 1 || r->end - r->at.offset > KV_TXN_BYTES_MAX;
    if (!is_done && (has_begun || is_divided)) return steps_take(r, w, d);
    write_count(r, w);
    const char *why = is_done ? NULL : translate(w, r->wall_ms, &d->txn);
    r->is_full = r->is_full || transaction_is_full(&d->txn);
    return why == NULL ? EXIT_OK : unsupported(r, w, why);
}

/* ---- rounds ---- */

static bool carries_no_data(struct kv_slice name)
{
    static const char *const names[] = {"MULTI", "EXEC", "PING", "REPLCONF", "PUBLISH", "SPUBLISH", "SCRIPT"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        if (word_is(name, names[i])) return true;
    return false;
}

static void hello_note(struct checkpoint *c, struct kv_slice message)
{
    struct announcement last = {}, next;
    if (message.size >= sizeof c->hello || !announcement_parse(message, &next)) return;
    c->hello_count++;
    if (announcement_parse(kv_str(c->hello), &last) && next.epoch < last.epoch) return;
    (void)snprintf(c->hello, sizeof c->hello, "%.*s", (int)message.size, (const char *)message.data);
}

static int write_take(struct round *r, const struct write *w)
{
    if (w->count == 2 && word_is(w->name, "PUBLISH") && word_is(w->args[0], SENTINEL_CHANNEL))
        hello_note(&r->m->destinations[0].checkpoint, w->args[1]);
    if (carries_no_data(w->name)) return EXIT_OK;
    if (word_is(w->name, "SELECT") && w->count == 1 && database_parse(w->args[0], &r->at.database)) return EXIT_OK;
    if (word_is(w->name, "FLUSHALL") || word_is(w->name, "FLUSHDB")) return flush(r, w, KV_SLOTS);
    if (word_is(w->name, "FUNCTION")) return function_take(r, w);
    if (word_is(w->name, "SWAPDB")) return swap_take(r, w);
    if (word_is(w->name, "CLUSTER") || word_is(w->name, "TRIMSLOTS") ||
        (r->m->source.shard_count > 1 && word_is(w->name, "RESTORE-ASKING")))
        return slots_take(r, w);
    uint32_t target = target_of(w, r->at.database);
    return target != r->at.database ? crossing_take(r, w, target) : keyspace_take(r, w);
}

static int unit_take(struct round *r, struct kv_slice unit)
{
    int code = EXIT_OK;
    r->units++;
    while (unit.size > 0 && code == EXIT_OK && !r->is_halted) {
        struct write w;
        size_t before = unit.size;
        if (write_parse(&unit, &r->m->words, &w) != KV_OK) return migration_out_of_memory(r->m);
        r->end = r->at.offset + before - unit.size;
        code = write_take(r, &w);
        r->at.offset = r->end;
    }
    return code;
}

static void round_divide(const struct round *r, struct shard *s, uint64_t start)
{
    if (r->units > 1) {
        batch_size_refused(&s->size, r->units);
        return;
    }
    if (begins_with_multi(kv_buf_slice(&s->input)) && !r->m->k->quiet)
        kvctl_say(r->m->k, "note: applying a MULTI or script in parts, since kvd refuses it as a whole");
    s->divided = start + 1;
    /* This unit was at fault, and not the size of the rounds. If such units are frequent, halving large rounds for each
     * would cost more than all the writes between them. */
    s->size = (struct batch_size){.limit = s->units > UNITS_AFTER_DIVISION_MIN ? s->units : UNITS_AFTER_DIVISION_MIN};
    s->units = 0;
}

int round_apply(struct migration *m, uint32_t shard, bool *is_busy)
{
    struct shard *s = &m->shards[shard];
    const struct position *applied = &m->destinations[0].checkpoint.positions[shard];
    struct round r = {.m = m, .index = shard, .at = *applied, .wall_ms = migration_wall_ms(m)};
    uint64_t start = r.at.offset;
    struct kv_slice unit, rest = kv_buf_slice(&s->input);
    enum kv_err err = KV_OK;
    int code = EXIT_OK;
    while (code == EXIT_OK && !r.is_full && (err = unit_find(rest, s->divided == r.at.offset + 1, &unit)) == KV_OK) {
        rest = kv_slice(rest.data + unit.size, rest.size - unit.size);
        code = unit_take(&r, unit);
        r.is_full = r.is_full || r.units == batch_size_limit(&s->size, SIZE_MAX);
    }
    if (code == EXIT_OK && r.units > 0) code = round_commit(&r);
    else if (err == KV_TOO_BIG && begins_with_multi(rest)) code = MIGRATION_REFUSED;
    else if (code == EXIT_OK && err != KV_BUSY)
        code = migration_must_copy(m, s->link.connection.name,
                                   err == KV_TOO_BIG ? "a command is over 1 GiB" : "its stream is malformed");
    for (uint32_t i = 0; i <= KV_DATABASE_MAX; i++) transaction_clear(&m->destinations[i].txn);
    if (code == MIGRATION_REFUSED) round_divide(&r, s, start);
    else if (code == EXIT_OK) batch_size_accepted(&s->size, r.units);
    else return code;
    if (code == EXIT_OK) s->units += r.units;
    kv_buf_consume(&s->input, applied->offset - start);
    if (s->input.size == 0) kv_buf_shrink(&s->input, INPUT_BYTES_KEPT);
    s->link.acknowledged = applied->offset;
    *is_busy = r.units > 0 || code == MIGRATION_REFUSED;
    return EXIT_OK;
}
