/* A replica must replay a stored entry exactly as the release that wrote it applied it. This test applies fixed stories
 * of commands as entries of a released level, and compares a digest of all replies and rows with that of the release.
 * A second digest covers each entry's changes in their order, because the archive stores them in replicated rows.
 *
 * The digests were computed by this file when linked with the libraries of a release. 0.4.0 (4981f411) gave levels 4
 * and 5 of the stories that begin at level 4, and 0.5.0 (8d863b46) gave all others. Never update one: put the change
 * under a new rule of entry_rules.h. With ENTRY_TRANSCRIPT=1 each entry is printed, so that two builds can be compared.
 * The test draws its own random numbers, because the simulator's grammar grows with each release. */
#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>

#include "client/base/endian.h"
#include "client/wire/client_id.h"
#include "client/wire/job.h"
#include "client/wire/resp.h"
#include "client/wire/saga.h"
#include "client/wire/txn.h"
#include "server/commands/catalog/restore_record.h"
#include "server/commands/entry.h"
#include "server/commands/rdb/rdb.h"
#include "server/commands/txn/overlay.h"
#include "server/commands/txn/txn_vote.h"
#include "tests/unit/server/commands/entry_stories.h"
#include "tests/unit/unit.h"

constexpr uint32_t WORDS_MAX = 512;
constexpr char PASSWORD[] = "$argon2id$v=19$m=8,t=1,p=1$c2FsdA$aGFzaA";
constexpr uint32_t FIRST_LEVEL = 4;
constexpr uint32_t LAST_LEVEL = 6;

struct digests {
    uint64_t rows, changes;
};

struct story {
    const char *name, *const *lines;
    uint32_t entry_count;
    bool is_of_catalog, has_long_strings;
    struct digests pinned[LAST_LEVEL - FIRST_LEVEL + 1]; /* The story is not applied at a level without digests. */
};

struct replay {
    struct overlay rows;
    struct descriptor descriptor, born;
    struct kv_key_rule rule;
    struct txn_id txn;     /* of the last TXLOCK that succeeded */
    struct kv_buf dump;    /* the reply of the last DUMP */
    struct kv_arena words; /* of the current entry */
    uint64_t random, index, clock_ms, stream_ms;
    struct digests digests;
    uint32_t shown_id;             /* of the keyspace that KSSHOW returned last */
    uint32_t hidden_id;            /* of the hidden keyspace that KSCREATE returned last */
    uint64_t saga_id;              /* of the saga that SAGARESTORE returned last */
    struct restore_record restore; /* the id, step and phase that KSRESTORE returned last */
};

static uint32_t draw(struct replay *r, uint32_t below)
{
    assert(below > 0);
    r->random = r->random * 6364136223846793005U + 1442695040888963407U;
    return (uint32_t)(r->random >> 33) % below;
}

/* FNV-1a, followed by the size, so that the boundaries between fields count. */
static uint64_t mix(uint64_t digest, struct kv_slice bytes)
{
    for (size_t i = 0; i < bytes.size; i++) digest = (digest ^ bytes.data[i]) * 0x100000001b3;
    return (digest ^ bytes.size) * 0x100000001b3;
}

/* ---- commands ---- */

static struct kv_slice keep(struct replay *r, struct kv_buf *bytes)
{
    struct kv_slice kept = kv_arena_copy(&r->words, kv_buf_slice(bytes));
    kv_buf_free(bytes);
    return kept;
}

static void append_number(struct kv_buf *out, uint64_t number)
{
    char text[24];
    kv_buf_append(out, text, (size_t)snprintf(text, sizeof text, "%" PRIu64, number));
}

static void append_nodes(struct kv_buf *out)
{
    static const uint8_t keys[2][32] = {{1}, {2}};
    struct kv_node_info nodes[] = {{.id = 1, .host = kv_str("one"), .port = 7401, .key = kv_slice(keys[0], 32)},
                                   {.id = 2, .host = kv_str("two"), .port = 7401, .key = kv_slice(keys[1], 32)}};
    kv_map_encode(&(struct kv_map_info){.nodes = nodes, .node_count = 2}, out);
}

static void append_keyspace(struct replay *r, const char *name, struct kv_buf *out)
{
    const struct {
        const char *name;
        struct kv_keyspace keyspace;
    } messages[] = {
        {"@cp", {.partitions = 2}},
        {"@adaptive", {.layout = KV_LAYOUT_ADAPTIVE, .target.replicas = 3, .is_target_implied = true}},
        {"@numbered", {.database = 4, .is_protected = true}},
        {"@ap", {.mode = KV_MODE_AP, .sloppy = true}},
        {"@volatile", {.budget_low = 1 << 20, .eviction = KV_EVICTION_VOLATILE_LRU}},
        {"@strict", {.id = r->shown_id, .mode = KV_MODE_AP, .alters_strict = true, .strict = true}},
    };
    for (size_t i = 0; i < sizeof messages / sizeof messages[0]; i++) {
        struct kv_keyspace keyspace = messages[i].keyspace;
        keyspace.kind = KV_KEY_HASH;
        if (strcmp(name, messages[i].name) == 0) kv_keyspace_encode(&keyspace, out);
    }
    ck_assert_msg(out->size > 0, "a story has the unknown word %s", name);
}

static struct kv_slice locked_key(struct replay *r)
{
    struct kv_key key;
    ck_assert_int_eq(kv_key_encode(&r->rule, kv_str("a"), &key), KV_OK);
    return kv_arena_copy(&r->words, kv_key_slice(&key));
}

/* Appends a step of the transaction that has locked the key last. "@lock" begins another transaction. */
static void append_step(struct replay *r, const char *name, struct kv_buf *out)
{
    struct txn_step step = {.id = r->txn, .primary = locked_key(r)};
    struct kv_buf effects = {};
    if (strcmp(name, "@lock") == 0) step.id = (struct txn_id){.nonce = {r->index + 1, 1}};
    if (strcmp(name, "@effects") == 0) {
        struct store_row row = {
            .class = STORE_ELEMENTS, .key = step.primary, .value = kv_slice("abcd", 1 + draw(r, 4))};
        txn_change_put(&effects, &(struct store_op){.kind = STORE_PUT, .row = row});
    }
    txn_step_put(out, &step);
    txn_item_put(out, &(struct txn_item){.key = step.primary, .grant = step.id.grant, .data = kv_buf_slice(&effects)});
    kv_buf_free(&effects);
}

/* Returns the row of the key "a", which is empty if there is none. */
static struct kv_slice locked_row(struct replay *r)
{
    struct kv_slice row;
    return r->rows.state.get(&r->rows.state, locked_key(r), &row) == KV_OK ? row : kv_str("");
}

static struct kv_slice vote_key(struct replay *r, const struct txn_id *id)
{
    uint8_t suffix[TXN_PRIMARY_SUFFIX_BYTES] = {};
    struct kv_buf key = {};
    le64_put(suffix + 1, id->nonce[0]);
    kv_buf_append_slice(&key, locked_key(r));
    kv_buf_append(&key, suffix, sizeof suffix);
    return keep(r, &key);
}

/* Appends the prepare of a new transaction that overwrites the key. Some have a wrong clock or have missed the row. */
static void append_prepare(struct replay *r, struct kv_buf *out)
{
    struct txn_step step = {.id = {.nonce = {r->index + 1, 1}, .grant = TXN_PENDING}, .flags = TXN_STEP_VOTE};
    struct kv_slice key = locked_key(r), read = locked_row(r);
    struct kv_buf ballot = {}, proposal = {};
    uint8_t row[VALUE_HEADER_BYTES + 1] = {[VALUE_HEADER_BYTES] = (uint8_t)('0' + draw(r, 10))};
    struct value written = {.type = VALUE_STRING,
                            .version_epoch = TXN_PENDING.epoch,
                            .version_index = TXN_PENDING.index,
                            .payload = kv_slice(row + VALUE_HEADER_BYTES, 1)};
    value_header_write(key, &written, row);
    read.size = read.size > 0 && draw(r, 8) != 0 ? VALUE_HEADER_BYTES : 0;
    txn_proposal_put(&proposal, &(struct txn_proposal){.header = read});
    txn_change_put(&proposal, &(struct store_op){.kind = STORE_PUT,
                                                 .row = {STORE_DATA, .key = key, .value = kv_slice(row, sizeof row)}});
    txn_ballot_put(&ballot, &(struct txn_ballot){r->clock_ms + draw(r, 120), r->descriptor.value_bytes_max, {}});
    txn_item_put(&ballot, &(struct txn_item){.key = key});
    step.primary = vote_key(r, &step.id);
    txn_step_put(out, &step);
    txn_item_put(out, &(struct txn_item){.key = step.primary, .data = keep(r, &ballot)});
    txn_item_put(out, &(struct txn_item){.key = key, .data = keep(r, &proposal)});
}

/* Appends a later step of the transaction that has voted last. */
static void append_vote_step(struct replay *r, const char *name, struct kv_buf *out)
{
    struct txn_step step = {.id = {.nonce = {r->txn.nonce[0], 1}, .grant = TXN_PENDING}};
    if (strcmp(name, "commit") == 0) step.flags = TXN_STEP_BY_VOTES;
    else if (strcmp(name, "count") == 0) step.flags = TXN_STEP_FENCES;
    else if (strcmp(name, "withdraw") == 0) step.flags = TXN_STEP_FENCES | TXN_STEP_WITHDRAWS;
    else if (strcmp(name, "forget") == 0) step.flags = TXN_STEP_VOTE;
    else if (strcmp(name, "remember") == 0) step.flags = TXN_STEP_VOTE | TXN_STEP_REMEMBERS;
    else ck_assert_str_eq(name, "plain");
    step.primary = vote_key(r, &step.id);
    txn_step_put(out, &step);
    txn_item_put(out, &(struct txn_item){.key = step.primary, .grant = r->txn.grant});
    if ((step.flags & (TXN_STEP_FENCES | TXN_STEP_VOTE)) == 0)
        txn_item_put(out, &(struct txn_item){.key = locked_key(r), .grant = r->txn.grant});
}

/* Appends a transaction whose condition is the present version of the key. */
static void append_watching(struct replay *r, struct kv_buf *out)
{
    struct kv_slice row = locked_row(r), counter = kv_str("n");
    struct value v = {};
    if (row.size > 0) value_peek(row, &v);
    struct kv_txn_condition condition = {KV_TXN_VERSION, kv_str("a"), .version = {v.version_epoch, v.version_index}};
    struct kv_txn_command command = {KV_OP_INCR, &counter, 1};
    kv_txn_encode(&(struct kv_txn_body){&condition, &command, .condition_count = 1, .command_count = 1}, out);
}

/* Appends what DUMP returns for the string "v" in that version of the RDB format. */
static void append_payload(uint16_t version, struct kv_buf *out)
{
    uint8_t payload[13] = {0, 1, 'v'};
    le16_put(payload + 3, version);
    le64_put(payload + 5, rdb_checksum(0, kv_slice(payload, 5)));
    kv_buf_append(out, payload, sizeof payload);
}

/* Appends the last restore in its next phase. It empties `default`, or replaces the AP keyspace that was shown last. */
static void append_restore(struct replay *r, bool is_ap, struct kv_buf *out)
{
    struct restore_part part = {kv_str("default"), KV_KEYSPACE_DEFAULT, .keeping = RESTORE_DISCARDS};
    if (is_ap) part = (struct restore_part){kv_str("loose"), r->shown_id, r->hidden_id, .keeping = RESTORE_KEEPS};
    struct restore_record next = {.id = r->restore.id, .step = r->restore.step, .token = 1};
    next.phase = r->restore.phase == RESTORE_ENDED ? RESTORE_ENDED : r->restore.phase + 1;
    next.parts = &part;
    next.part_count = 1;
    restore_record_encode(&next, out);
}

static void append_open_saga(struct replay *r, struct kv_buf *out)
{
    struct kv_buf action = {}, steps = {};
    append_watching(r, &action);
    struct kv_saga saga = {.steps = {{kv_str("count"), KV_KEYSPACE_DEFAULT, keep(r, &action), {}}}, .step_count = 1};
    kv_saga_encode(&saga, &steps);
    struct kv_job job = {.id = 1, .kind = KV_JOB_SAGA, .state = KV_JOB_PAUSED, .total = 1, .saga = keep(r, &steps)};
    kv_job_encode(&job, out);
}

/* Appends the keys and users in the files of a node. */
static void append_files(const char *node, struct kv_buf *out)
{
    kv_buf_printf(out, "version 0\nfile-closed %s\nfile-key %063d%s %s\nfile-user eve %s * %s\n", node, 0, node, node,
                  node, PASSWORD);
}

static void append_op(const char *name, struct kv_buf *out)
{
    uint8_t op[sizeof(uint16_t)];
    le16_put(op, (uint16_t)kv_op_find(kv_str(name)));
    kv_buf_append(out, op, sizeof op);
}

static void append_detailed_word(struct replay *r, const char *word, const char *detail, struct kv_buf *out)
{
    if (strcmp(word, "@op") == 0) append_op(detail, out);
    else if (strcmp(word, "@vote") == 0) append_vote_step(r, detail, out);
    else if (strcmp(word, "@payload") == 0) append_payload((uint16_t)strtol(detail, nullptr, 10), out);
    else if (strcmp(word, "@restore") == 0) append_restore(r, strcmp(detail, "ap") == 0, out);
    else if (strcmp(word, "@files") == 0) append_files(detail, out);
    else ck_abort_msg("a story has the unknown word %s", word);
}

static void append_word(struct replay *r, char *word, struct kv_buf *out)
{
    static const uint8_t zeros[40000];
    char *times = strchr(word, '^'), *detail = strchr(word, ':'), hidden[KV_NAME_BYTES_MAX + 1];
    if (detail != nullptr) *detail++ = '\0';
    if (times != nullptr) *times++ = '\0';
    if (word[0] != '@')
        for (long i = times == nullptr ? 1 : strtol(times, nullptr, 10); i > 0; i--) kv_buf_append_text(out, word);
    else if (strcmp(word, "@n") == 0 || strcmp(word, "@many") == 0) append_number(out, draw(r, 200));
    else if (strcmp(word, "@id") == 0) append_number(out, ++r->stream_ms);
    else if (strcmp(word, "@recent") == 0) append_number(out, r->stream_ms - draw(r, 8));
    else if (strcmp(word, "@dump") == 0) kv_buf_append_slice(out, kv_buf_slice(&r->dump));
    else if (strcmp(word, "@nodes") == 0) append_nodes(out);
    else if (strcmp(word, "@born") == 0) descriptor_encode(&r->born, out);
    else if (strcmp(word, "@password") == 0) kv_buf_append_text(out, PASSWORD);
    else if (strcmp(word, "@key") == 0) kv_buf_append_slice(out, locked_key(r));
    else if (strcmp(word, "@zeros") == 0) kv_buf_append(out, zeros, sizeof zeros);
    else if (strcmp(word, "@prepare") == 0) append_prepare(r, out);
    else if (strcmp(word, "@watching") == 0) append_watching(r, out);
    else if (strcmp(word, "@hidden") == 0) kv_buf_append_slice(out, hidden_name(r->restore.id, 0, hidden));
    else if (strcmp(word, "@saga") == 0) append_open_saga(r, out);
    else if (strcmp(word, "@saga_id") == 0) append_number(out, r->saga_id);
    else if (detail != nullptr) append_detailed_word(r, word, detail, out);
    else if (strstr("@lock @step @effects", word) != nullptr) append_step(r, word, out);
    else append_keyspace(r, word, out);
}

static struct kv_txn_command expand(struct replay *r, const char *line)
{
    struct kv_slice *words = kv_arena_alloc(&r->words, WORDS_MAX * sizeof *words);
    uint32_t count = 0;
    char copy[160], *rest = copy;
    ck_assert_int_lt(snprintf(copy, sizeof copy, "%s", line), sizeof copy);
    for (char *choices; (choices = strsep(&rest, " ")) != nullptr;) {
        char *options[8];
        uint32_t option_count = 0;
        while (choices != nullptr) options[option_count++] = strsep(&choices, "|");
        char *word = options[draw(r, option_count)];
        for (int i = strcmp(word, "@many") == 0 ? 40 : strcmp(word, "-") != 0; i > 0; i--) {
            struct kv_buf bytes = {};
            append_word(r, word, &bytes);
            words[count++] = keep(r, &bytes);
        }
    }
    const struct kv_op_info *info = kv_op_info(kv_op_find(words[0]));
    ck_assert_msg(info != nullptr && (int)count > info->arity_min, "no such command, or too few words: %s", line);
    return (struct kv_txn_command){kv_op_find(words[0]), words + 1, count - 1};
}

/* Wraps the command in a transaction. Some have an idempotency key, which one of two users owns. */
static struct kv_txn_command transact(struct replay *r, struct kv_txn_command command)
{
    struct kv_txn_body body = {.commands = &command, .command_count = 1};
    struct kv_slice *args = kv_arena_alloc(&r->words, 2 * sizeof *args);
    struct kv_buf bytes = {};
    if (draw(r, 8) == 0) {
        body.idempotency_key = kv_str("once");
        body.owner = kv_str(draw(r, 2) == 0 ? "ann" : "bob");
        body.retention_ms = 1000;
    }
    kv_txn_encode(&body, &bytes);
    args[0] = kv_txn_first_key(&body);
    args[1] = keep(r, &bytes);
    return (struct kv_txn_command){KV_OP_TXN, args, 2};
}

/* ---- entries ---- */

static void execute(const struct entry *e)
{
    entry_execute_begin(e);
    entry_execute_end(e, exec_run(e->x, e->command->op, e->command->args, e->command->arg_count));
}

/* Notes what later words of the story refer to. */
static void note_results(struct replay *r, const struct entry *e)
{
    struct kv_slice reply = kv_buf_slice(e->x->reply);
    struct resp_value v;
    struct kv_keyspace k;
    struct kv_job job;
    struct restore_record restore;
    if (e->command->op == KV_OP_TXLOCK && e->reply->err == KV_OK)
        r->txn = (struct txn_id){.nonce = {e->index, 1}, .grant = {1, e->index}};
    if (e->x->born_count > 0) r->born = e->x->born[0];
    if (resp_next(&reply, SIZE_MAX, &v) != KV_OK || v.type != RESP_BULK) return;
    if (e->command->op == KV_OP_KSSHOW && kv_keyspace_decode(v.text, &r->words, &k) == KV_OK) r->shown_id = k.id;
    if (e->command->op == KV_OP_KSCREATE && kv_keyspace_decode(v.text, &r->words, &k) == KV_OK &&
        keyspace_is_hidden(&k))
        r->hidden_id = k.id;
    if (e->command->op == KV_OP_SAGARESTORE && kv_job_decode(v.text, &r->words, &job) == KV_OK) r->saga_id = job.id;
    if (e->command->op == KV_OP_KSRESTORE && restore_record_decode(v.text, &r->words, &restore) == KV_OK)
        r->restore = (struct restore_record){.id = restore.id, .step = restore.step, .phase = restore.phase};
    if (e->command->op != KV_OP_DUMP) return;
    kv_buf_clear(&r->dump);
    kv_buf_append_slice(&r->dump, v.text);
}

/* The digest of the rows is a sum, so that it does not depend on their order in the overlay. */
static uint64_t digest_of_rows(const struct replay *r)
{
    uint64_t sum = 0;
    for (const struct overlay_change *c = r->rows.first; c != nullptr; c = c->next) {
        const struct store_row *row = &c->op.row;
        if (c->op.kind != STORE_PUT) continue;
        sum += mix(mix(mix(row->class, row->key), row->sub), row->value);
    }
    return sum;
}

static uint64_t mix_changes(uint64_t digest, const struct exec *x)
{
    struct kv_buf bytes = {};
    for (const struct store_op *op = x->ops; op < x->ops + x->op_count; op++) txn_change_put(&bytes, op);
    digest = mix(digest, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
    return digest;
}

static void apply(struct replay *r, struct kv_txn_command command, const char *line)
{
    struct command c = {.op = command.op, .args = command.args, .arg_count = command.arg_count};
    struct kv_buf value = {}, rows = {};
    struct kv_reply reply = {.applied = KV_APPLIED_YES};
    struct exec x = {.reply = &value, .rows = &rows};
    struct exec_place place;
    struct entry e = {.descriptor = &r->descriptor, .command = &c, .index = ++r->index, .x = &x, .reply = &reply};
    struct entry_partition partition = {.descriptor = &r->descriptor, .rule = &r->rule, .state = &r->rows.state};
    if (r->descriptor.id == KV_PARTITION_SYSTEM) partition.place = &place;
    c.stamp_ms = r->clock_ms += draw(r, 10);
    entry_exec_init(&x, &partition, c.op, c.stamp_ms);
    if (r->descriptor.feature >= ENTRY_CLOCK_DOUBT && draw(r, 10) == 0) x.latest_ms = c.stamp_ms + 25;

    uint8_t sub[COMMAND_SUB_BYTES];
    struct kv_slice user_key;
    struct kv_key key;
    c.sequence = 1 + draw(r, 4); /* Few numbers are in use, so some entries are repeats. */
    memcpy(c.client + KV_CLIENT_TAG_AT, KV_CLIENT_TAG_SESSION, KV_CLIENT_TAG_BYTES);
    command_sub(&c, sub);
    if (draw(r, 8) == 0 && entry_first_key(&r->rule, &c, &user_key, &key))
        e.dedup = (struct dedup_id){kv_key_slice(&key), sub};

    (void)entry_decide(&e, execute);
    entry_finish(&e);
    ck_assert_msg(x.failed == KV_OK, "%s: %s", line, kv_err_name(x.failed));
    note_results(r, &e);
    for (const struct store_op *op = x.ops; op < x.ops + x.op_count; op++)
        if (op->kind != STORE_DELETE_RANGE || kv_slice_cmp(op->range.from, op->range.to) < 0)
            (void)overlay_apply(&r->rows, op);
    struct digests *d = &r->digests;
    d->rows = mix(d->rows + reply.err + reply.expire_ms + reply.version.index, kv_buf_slice(&value));
    if (x.op_count > 0) d->rows += digest_of_rows(r);
    d->changes = mix_changes(d->changes, &x);
    if (getenv("ENTRY_TRANSCRIPT") != nullptr) {
        kv_buf_append_u8(&value, 0);
        const char *text = (const char *)kv_buf_slice(&value).data;
        assert(text != nullptr);
        printf("%016" PRIx64 "\t%016" PRIx64 "\t%s\t%.*s\n", d->rows, d->changes, line, (int)strcspn(text, "\r\n"),
               text);
    }
    exec_free(&x);
    kv_buf_free(&value);
    kv_buf_free(&rows);
}

/* Applies each line of the story once, and then lines at random. */
static void replay(const struct story *story, struct kv_key_rule rule, uint32_t level, struct digests *digests)
{
    struct replay r = {.rule = rule, .random = rule.kind, .clock_ms = 1780000000000, .stream_ms = 10};
    r.digests = *digests;
    r.descriptor = (struct descriptor){.id = story->is_of_catalog ? KV_PARTITION_SYSTEM : 9,
                                       .keyspace = rule.keyspace,
                                       .kind = (enum descriptor_kind)rule.kind,
                                       .feature = level,
                                       .range_epoch = 1,
                                       .value_bytes_max = story->has_long_strings ? 512 << 20 : 1 << 20,
                                       .dedup_retention_ms = 1000,
                                       .replicas = {{.id = 1, .node = 1}, {.id = 2, .node = 2}},
                                       .replica_count = 2};
    kv_key_start(rule.kind, rule.keyspace, &r.descriptor.from);
    kv_key_end(rule.kind, rule.keyspace, &r.descriptor.to);
    overlay_init(&r.rows, nullptr);
    uint32_t line_count = 0;
    while (story->lines[line_count] != nullptr) line_count++;
    for (uint32_t i = 0; i < story->entry_count; i++) {
        const char *line = story->lines[i < line_count ? i : draw(&r, line_count)];
        struct kv_txn_command command = expand(&r, line);
        bool is_transaction = draw(&r, 4) == 0 && !story->is_of_catalog && kv_op_is_redis(command.op);
        apply(&r, is_transaction ? transact(&r, command) : command, line);
        kv_arena_free(&r.words);
    }
    overlay_clear(&r.rows);
    kv_buf_free(&r.dump);
    *digests = r.digests;
}

/* clang-format off */
static const struct story stories[] = {
    {"strings", story_strings, 1500,
     .pinned = {{0x0820bf1d93591807, 0x45a45ad11ba02813}, {0x744bb3af89077f9f, 0xcd0e2323cdec602e},
                {0xbccd87931d11ca40, 0x6481eef18f76df92}}},
    {"hashes", story_hashes, 1500,
     .pinned = {{0xbb034d17f3db4396, 0x072eb402e7007fe2}, {0x1893f3cd2b94041f, 0x6f3dd8a513e1c548},
                {0x1893f3cd2b94041f, 0x6f3dd8a513e1c548}}},
    {"lists", story_lists, 1500,
     .pinned = {{0x9298c32c1d7090a1, 0x782eeb3e079c69ce}, {0xbff269ab38b27311, 0xb71b40a277afef24},
                {0xed68f0eb6547be79, 0x840264d663795f05}}},
    {"sets", story_sets, 1500,
     .pinned = {{0xf6bbf6fa073deec6, 0x0ec9007713d7dd5d}, {0x80b50b0216ad7dab, 0xc3e75bf5c5ebab84},
                {0xfa8d4d7689d9b6f3, 0xf48734384eae025e}}},
    {"sorted sets", story_sorted_sets, 1500,
     .pinned = {{0xfea7b1691177c1df, 0x349c575152130970}, {0xaa2f0f97e5b310de, 0x5d64dafb8234fca5},
                {0xaa2f0f97e5b310de, 0x5d64dafb8234fca5}}},
    {"large collections", story_large_collections, 150,
     .pinned = {{0x5a1e6b29c9abfaa2, 0xde8ee9b9fe4d5812}, {0x8a60737f32785066, 0x215b9f8c57c1bb69},
                {0x8a60737f32785066, 0xcac51caa398ee17b}}},
    {"streams", story_streams, 1500,
     .pinned = {{0xe108aaa9ee7b8eee, 0x7bd0949d6ff4d543}, {0x49fd35c7cb0fc494, 0x3aaae3f28022595e},
                {0x586b304953cd0e14, 0x7e6d02fff6c80ca0}}},
    {"two-phase commit", story_two_phase_commit, 1500,
     .pinned = {{0xad5b93f960fb8c66, 0x21b44879b8379158}, {0x946dda099a6fe38d, 0xdd60a7c853447357},
                {0x946dda099a6fe38d, 0xdd60a7c853447357}}},
    {"catalog", story_catalog, 1500, .is_of_catalog = true,
     .pinned = {{0x3f7c3c1b5ae07d11, 0xef65bc7f547e306a}, {0xea6beef80c7c2f0a, 0x6cd0488bea55b4ee},
                {0x2c6a4007f1db3baf, 0x445b848ddcd8aa09}}},
    {"long strings", story_long_strings, 300, .has_long_strings = true,
     .pinned = {{}, {}, {0xd0f093f6fd61bf4c, 0x5b2397804641ed8c}}},
    {"options of Redis 8", story_redis_8_options, 500,
     .pinned = {{}, {0x269fdc6a9e5741c6, 0xcf3fad9edfa4eace}, {0x8021f503bb7324df, 0xbc60544baeb0d46b}}},
    {"commands of Redis 8", story_redis_8_commands, 500,
     .pinned = {{}, {}, {0x07052b3ae9278840, 0x89260909d0c5cdfb}}},
    {"conditions and logged reads", story_conditions_and_logged_reads, 300,
     .pinned = {{}, {0xb764403b1378b834, 0x85ba1c174370052d}, {0x47abd0ff21492788, 0x74b574835ddd0503}}},
    {"votes", story_votes, 1000,
     .pinned = {{}, {}, {0xa96ddddbab2619e6, 0xa63ddaeab6237e00}}},
    {"settings and files", story_settings_and_files, 300, .is_of_catalog = true, .has_long_strings = true,
     .pinned = {{}, {0x9815246cd672a718, 0x8ba89b44196a48f7}, {0x6cd64652cf0f97f0, 0xb659a726a0bafc51}}},
    {"swaps", story_swaps, 500, .is_of_catalog = true,
     .pinned = {{}, {}, {0xe5a8c20029078642, 0x9f5c5840be7f01c8}}},
};
/* clang-format on */

START_TEST(entries_of_released_levels_keep_their_replies_and_rows)
{
    uint32_t differences = 0;
    ck_assert_int_ge(sodium_init(), 0);
    for (const struct story *story = stories; story < stories + sizeof stories / sizeof stories[0]; story++) {
        for (uint32_t level = FIRST_LEVEL; level <= LAST_LEVEL; level++) {
            struct digests d = {}, pinned = story->pinned[level - FIRST_LEVEL];
            if (pinned.rows == 0) continue;
            if (story->is_of_catalog) replay(story, kv_key_rule_system, level, &d);
            for (enum kv_key_kind kind = KV_KEY_RANGE; !story->is_of_catalog && kind <= KV_KEY_HASH; kind++)
                replay(story, (struct kv_key_rule){.keyspace = 2, .kind = kind}, level, &d);
            if (d.rows == pinned.rows && d.changes == pinned.changes) continue;
            printf("%s at level %u: rows 0x%016" PRIx64 ", changes 0x%016" PRIx64 "\n", story->name, level, d.rows,
                   d.changes);
            differences++;
        }
    }
    (void)fflush(stdout);
    ck_assert_msg(differences == 0, "%u stories have other replies, rows or changes than in the release", differences);
}
END_TEST

UNIT_MAIN("entry_effects", entries_of_released_levels_keep_their_replies_and_rows)
