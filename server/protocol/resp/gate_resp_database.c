#include "server/protocol/resp/gate_resp_database.h"

#include <stdlib.h>

#include "client/base/mutant.h"
#include "client/base/text.h"
#include "client/wire/database.h"
#include "server/cluster/keyspaces.h"
#include "server/commands/exec_empty.h"
#include "server/control/databases.h"
#include "server/protocol/resp/gate_resp_listener.h"
#include "server/protocol/resp/gate_resp_multi.h"

#define OUT_OF_RANGE "ERR DB index is out of range"

/* What a command needs of a database that does not exist. */
enum use { USE_NONE, USE_FIND, USE_PEEK, USE_READ, USE_WRITE };
static const char *const use_words[] = {[USE_FIND] = DATABASE_USE_FIND,
                                        [USE_PEEK] = DATABASE_USE_PEEK,
                                        [USE_READ] = DATABASE_USE_READ,
                                        [USE_WRITE] = DATABASE_USE_WRITE};

static uint32_t keyspace_numbered(const struct gate *g, uint32_t number)
{
    uint32_t id = number == 0 ? KV_KEYSPACE_DEFAULT : g->services->database(g->services->node, number);
    return id != 0 ? id : RESP_KEYSPACE_PENDING;
}

static uint32_t keyspace_named(const struct gate *g, struct kv_slice name)
{
    uint32_t id = g->services->keyspace(g->services->node, name);
    return id != 0 ? id : RESP_KEYSPACE_PENDING;
}

void resp_database_start(struct gate *g, const char *name)
{
    struct resp_conn *c = resp_conn(g);
    assert(strlen(name) < sizeof c->start);
    memcpy(c->start, name, strlen(name) + 1);
    uint32_t number = kv_database_number(kv_str(name));
    c->keyspace = keyspace_named(g, kv_str(name));
    bool awaits_first_write =
        number != 0 && c->keyspace == RESP_KEYSPACE_PENDING && keyspace_numbered(g, number) == RESP_KEYSPACE_PENDING;
    c->database = awaits_first_write ? number : 0;
}

static bool is_own_zero(const struct gate *g, uint32_t keyspace)
{
    const struct resp_conn *c = g->state;
    return c->zero[0] != '\0' && keyspace == keyspace_named(g, kv_str(c->zero));
}

uint32_t resp_database_shown(const struct gate *g, struct resp_selection selection)
{
    if (selection.database != 0) return selection.database;
    uint32_t number = g->services->database_of(g->services->node, selection.keyspace);
    if (number != KV_DATABASE_NONE) return number;
    return is_own_zero(g, selection.keyspace) ? 0 : INT32_MAX;
}

/* ---- SELECT ---- */

static bool is_zero(struct kv_slice word)
{
    return kv_slice_eq(word, kv_str("0"));
}

/* (4). Returns the name or number that SELECT `word` means for this user. A dbN that does not exist yet is selected by
 * its number, which ends its name. */
static struct kv_slice users_word(const struct gate *g, struct kv_slice word)
{
    const struct resp_conn *c = g->state;
    if (c->zero[0] == '\0' || !is_zero(word)) return word;
    uint32_t number = kv_database_number(kv_str(c->zero));
    bool awaits_first_write = number != 0 && keyspace_numbered(g, number) == RESP_KEYSPACE_PENDING;
    return kv_str(c->zero + (awaits_first_write ? strlen("db") : 0));
}

const struct kv_slice *resp_database_copy_words(struct gate *g, const struct kv_slice *words, uint32_t *count,
                                                struct kv_slice room[RESP_COPY_WORDS_MAX])
{
    enum { FIRST_OPTION = 3 };
    struct resp_conn *c = resp_conn(g);
    uint32_t keyspace = c->in_multi ? resp_multi_selection(c)->keyspace : c->keyspace, kept = 0;
    if (*count > RESP_COPY_WORDS_MAX || !is_own_zero(g, keyspace)) return words;
    for (uint32_t i = 0; i < *count; i++) {
        if (i >= FIRST_OPTION && i + 1 < *count && resp_word(words[i], "DB") && is_zero(words[i + 1])) i++;
        else room[kept++] = words[i];
    }
    *count = kept;
    return room;
}

/* False: no keyspace could have that name or number. */
static bool selection_find(const struct gate *g, struct kv_slice word, struct resp_selection *out)
{
    uint64_t number;
    *out = (struct resp_selection){.keyspace = RESP_KEYSPACE_PENDING};
    if (kv_name_is_valid(word)) {
        out->keyspace = keyspace_named(g, word);
        return true;
    }
    if (!kv_parse_u64(word, &number) || number > KV_DATABASE_NUMBER_MAX) return false;
    *out = (struct resp_selection){keyspace_numbered(g, (uint32_t)number), (uint32_t)number};
    return true;
}

/* (1). A bound user may select only its own keyspace, so there the number must be known. */
static bool is_selectable(const struct resp_conn *c, struct resp_selection s)
{
    if (s.keyspace != RESP_KEYSPACE_PENDING) return true;
    return s.database != 0 && s.database <= KV_DATABASE_MAX && c->bound == 0;
}

bool resp_database_choose(struct gate *g, struct kv_slice word, struct resp_selection *out, struct kv_buf *error)
{
    struct resp_conn *c = resp_conn(g);
    struct resp_selection s;
    int64_t number = 0;
    word = users_word(g, word);
    bool is_name = kv_name_is_valid(word);
    if (!is_name && !resp_integer(word, &number, error)) return false;
    if (number < INT32_MIN || number > INT32_MAX) {
        resp_put_error(error, "ERR value is out of range, value must between %d and %d", INT32_MIN, INT32_MAX);
        return false;
    }
    (void)selection_find(g, word, &s);
    if (c->is_face && s.keyspace != KV_KEYSPACE_DEFAULT) { /* its slots, which clients know, are those of `default` */
        resp_put_error(error, "ERR SELECT is not allowed in cluster mode");
        return false;
    }
    /* Its own may have been dropped and made again since. */
    if (c->bound != 0 && s.keyspace == g->services->keyspace(g->services->node, kv_str(c->bound_name)))
        c->bound = s.keyspace;
    if (!resp_user_may_select(c, s.keyspace, error)) return false;
    if (is_selectable(c, s)) {
        *out = (struct resp_selection){s.keyspace, c->bound != 0 ? 0 : s.database};
        return true;
    }
    if (!is_name) resp_put_error(error, OUT_OF_RANGE);
    else
        resp_put_error(error, "ERR no such keyspace: '%.*s'; next: kvctl keyspace list", (int)word.size,
                       (const char *)word.data);
    return false;
}

enum resp_ran resp_run_select(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    (void)n;
    struct resp_conn *c = resp_conn(g);
    struct resp_selection s;
    if (!resp_database_choose(g, a[0], &s, out)) return RESP_RAN;
    if (MUTANT(select_unknown_is_absent) && s.database != 0 && !keyspaces_are_known(resp_worker(g))) {
        resp_put_error(out, OUT_OF_RANGE);
        return RESP_RAN;
    }
    c->keyspace = s.keyspace;
    c->database = s.database;
    c->has_selected = true;
    c->has_selected_zero = is_zero(a[0]);
    c->read_quorum = c->write_quorum = KV_QUORUM_DEFAULT;
    resp_put_status(out, "OK");
    return RESP_RAN;
}

/* ---- lookups ---- */

void resp_database_reset(struct resp_conn *c)
{
    free(c->lookup.detail);
    c->lookup = (struct resp_lookup){0};
}

void resp_database_reply(struct resp_conn *c, const struct kv_reply *reply)
{
    assert(c->lookup.is_open && c->lookup.detail == NULL);
    c->lookup.is_open = false;
    c->lookup.err = reply->err;
    c->lookup.phase = reply->phase;
    if (reply->err != KV_OK && reply->detail.size > 0)
        c->lookup.detail = strndup((const char *)reply->detail.data, reply->detail.size);
}

/* An outage fails every use alike. */
static bool has_outcome(const struct resp_conn *c, enum use use)
{
    return c->lookup.covered_bytes > 0 && (c->lookup.use == use || resp_is_outage(c->lookup.err));
}

/* False: the outcome is not there yet. */
static bool look_up(struct gate *g, struct kv_slice word, enum use use)
{
    struct resp_conn *c = resp_conn(g);
    if (has_outcome(c, use)) return true;
    resp_database_reset(c);
    c->lookup = (struct resp_lookup){.is_open = true, .use = (uint8_t)use, .covered_bytes = c->parser.at};
    struct kv_slice args[] = {word, kv_str(use_words[use])};
    struct kv_request request = {
        .id = RESP_LOOKUP_ID, .op = KV_OP_KVDATABASE, .args = args, .arg_count = 2, .keyspace = KV_KEYSPACE_DEFAULT};
    if (g->services->submit(g, &request) == KV_OK) return !c->lookup.is_open;
    resp_database_reset(c);
    return false;
}

static void put_failure(struct gate *g, bool is_write)
{
    struct resp_conn *c = resp_conn(g);
    struct kv_reply failure = {.err = c->lookup.err, .applied = KV_APPLIED_NO, .phase = c->lookup.phase};
    if (c->lookup.detail != NULL) failure.detail = kv_str(c->lookup.detail);
    resp_error_of(g, &failure, is_write, &c->scratch);
}

/* ---- before a command ---- */

static enum resp_prepared prepare_select(struct gate *g, struct kv_slice word)
{
    struct resp_conn *c = resp_conn(g);
    struct resp_selection s;
    if (c->lookup.use != USE_FIND) c->lookup.covered_bytes = 0; /* that was about the database before */
    if (c->is_face || !selection_find(g, word, &s)) return RESP_READY;
    if (is_selectable(c, s)) return RESP_READY;
    /* A bound user stays where it is, whatever another name or number means. */
    if (c->bound != 0 && (s.database == 0 || s.database != g->services->database_of(g->services->node, c->bound)))
        return RESP_READY;
    if (!look_up(g, word, USE_FIND)) return RESP_NOT_YET;
    if (c->lookup.err == KV_OK) return RESP_READY;
    put_failure(g, false);
    g->closing = true; /* (2) */
    return RESP_ANSWERED;
}

static enum use use_of_local(const struct resp_conn *c, const struct resp_command *command, const struct kv_slice *a)
{
    if (command->row.right == KV_CMD_RIGHT_WRITE) return USE_WRITE;
    if (command->row.right == KV_CMD_RIGHT_READ) return USE_READ;
    if (command->run == resp_run_memory && resp_word(a[0], "USAGE")) return USE_READ;
    if (c->in_multi) return USE_NONE;
    bool needs_id = command->run == resp_run_watch || command->run == resp_run_quorum ||
                    (command->run == resp_run_client && resp_word(a[0], "TRACKING"));
    return needs_id ? USE_READ : USE_NONE;
}

static enum use use_of_operation(const struct resp_conn *c, enum kv_op op)
{
    if (kv_op_right(op) != KV_CMD_RIGHT_READ) return USE_WRITE;
    return exec_empty_runs(op) && !c->in_multi && !resp_is_tracking(c) ? USE_PEEK : USE_READ;
}

/* Below feature level 7, a restore of an AP keyspace changes even the first id of its name. */
static uint32_t replacement_of(const struct gate *g, uint32_t id)
{
    if (id == KV_KEYSPACE_DEFAULT || id == 0 || g->services->ap_keyspace == nullptr) return id;
    const struct kv_keyspace *k = g->services->ap_keyspace(g->services->node, id);
    return k != nullptr ? kv_keyspace_first_id(k) : id;
}

static uint32_t keyspace_now(struct gate *g, struct resp_selection s)
{
    bool is_pending = s.keyspace == RESP_KEYSPACE_PENDING;
    if (s.database != 0) return keyspace_numbered(g, s.database);
    return is_pending ? keyspace_named(g, kv_str(resp_conn(g)->start)) : replacement_of(g, s.keyspace);
}

/* Brings the connection's keyspace up to date. Returns the selection that the next command means. */
static struct resp_selection follow_numbers(struct gate *g)
{
    struct resp_conn *c = resp_conn(g);
    c->keyspace = keyspace_now(g, resp_selection(c));
    if (c->bound != c->keyspace) c->bound = replacement_of(g, c->bound);
    if (!c->in_multi) return resp_selection(c);
    struct resp_selection *queued = resp_multi_selection(c);
    queued->keyspace = keyspace_now(g, *queued);
    return *queued;
}

/* (3) */
static enum resp_prepared prepare_use(struct gate *g, const struct kv_txn_command *command, uint32_t number,
                                      enum use use)
{
    struct resp_conn *c = resp_conn(g);
    char digits[21];
    struct kv_slice word = number != 0 ? kv_slice(digits, kv_format_i64(number, digits)) : kv_str(c->start);
    if (!look_up(g, word, use)) return RESP_NOT_YET;
    if (follow_numbers(g).keyspace != RESP_KEYSPACE_PENDING) return RESP_READY;
    if (c->lookup.err != KV_OK) put_failure(g, use == USE_WRITE);
    else if (number == 0)
        resp_put_error(&c->scratch, "ERR no such keyspace: '%s', in which this user starts; next: SELECT", c->start);
    else if (number > KV_DATABASE_MAX) resp_put_error(&c->scratch, OUT_OF_RANGE ": no keyspace has it any more");
    else if (use == USE_PEEK) exec_empty_run(command, g->services->value_bytes_max, &c->scratch);
    else resp_put_error(&c->scratch, "TRYAGAIN database %u has just been dropped (applied: no)", number);
    resp_multi_fail(c);
    return RESP_ANSWERED;
}

enum resp_prepared resp_database_prepare(struct gate *g, enum kv_op op, const struct resp_command *local,
                                         const struct kv_slice *args, uint32_t count)
{
    struct resp_conn *c = resp_conn(g);
    struct resp_selection s = follow_numbers(g);
    enum resp_prepared prepared = RESP_READY;
    if (local != NULL && local->run == resp_run_select) {
        prepared = prepare_select(g, users_word(g, args[0]));
    } else if (s.keyspace == RESP_KEYSPACE_PENDING) {
        enum use use = local != NULL ? use_of_local(c, local, args) : use_of_operation(c, op);
        if (use != USE_NONE) prepared = prepare_use(g, &(struct kv_txn_command){op, args, count}, s.database, use);
    }
    if (local == NULL || prepared == RESP_NOT_YET) return prepared;
    if (prepared == RESP_ANSWERED && local->run == resp_run_watch) resp_multi_fail_watch(g, &c->scratch);
    /* It may change the selection or the user, so the outcome ends with it. */
    if (c->lookup.covered_bytes > c->parser.at) c->lookup.covered_bytes = c->parser.at;
    return prepared;
}
