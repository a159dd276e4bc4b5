/* Applies users' rules (core/acl/rules.h) to requests. The Redis gateway and scripts check their commands themselves,
 * with the same rules. A native operation is checked as the Redis command that does the same, or else counts as
 * administrative and needs all keys. Rules are compiled when they are first used, and live as long as the table. */
#include <stdio.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/wire/txn.h"
#include "server/cluster/keyspaces.h"
#include "server/request/access/access_impl.h"

struct compiled {
    struct acl_rules rules; /* Rules that did not load allow nothing. */
    const char *user;
    bool has_rules;
};

static const struct acl_rules no_rights;

static uint64_t ticket_of(const char *user)
{
    return kv_hash64(kv_str(user), 0) | 1;
}

void rules_forget(struct access_state *a)
{
    uint64_t ticket;
    void *value;
    for (uint32_t cursor = 0; kv_map_next(&a->compiled, &cursor, &ticket, &value);) {
        acl_rules_free(&((struct compiled *)value)->rules);
        free(value);
    }
    kv_map_free(&a->compiled);
    kv_map_init(&a->compiled);
}

static const struct compiled *compile(struct access_state *a, uint64_t ticket)
{
    const struct access_row *row = access_table_find(&a->table, ACCESS_ROW_USER, nullptr, nullptr);
    while (row != nullptr && ticket_of(row->words[0]) != ticket) row = access_table_next(&a->table, row, nullptr);
    if (row == nullptr || access_table_attribute(&a->table, ACCESS_OFF, row->words[0]) != nullptr) return nullptr;
    struct compiled *c = calloc(1, sizeof *c);
    if (c == nullptr || !kv_map_put(&a->compiled, ticket, c)) {
        free(c);
        return nullptr;
    }
    const char *stored = access_table_rules(&a->table, row->words[0]);
    c->user = row->words[0];
    c->has_rules = stored != nullptr;
    if (c->has_rules && !acl_rules_load(&c->rules, stored))
        JOURNAL(a->w->journal, admin, ERROR, "rules-unread", "user=%s action=\"it may do nothing\"", c->user);
    return c;
}

const struct acl_rules *access_rules_of_ticket(const struct worker *w, uint64_t ticket, const char **user)
{
    const struct compiled *c = kv_map_get(&w->access->compiled, ticket);
    if (c == nullptr) c = compile(w->access, ticket);
    *user = c == nullptr ? "-" : c->user;
    return c == nullptr ? &no_rights : c->has_rules ? &c->rules : nullptr;
}

const struct acl_rules *access_rules(const struct worker *w, struct access_caller *caller)
{
    if (caller->rules_serial == w->access->serial) return caller->rules;
    const char *user;
    bool has_rules = access_table_rules(&w->access->table, caller->name) != nullptr && caller_is_user(w, caller);
    caller->rules = has_rules ? access_rules_of_ticket(w, ticket_of(caller->name), &user) : nullptr;
    /* A lookup that has failed, perhaps for lack of memory, is not cached. */
    caller->rules_serial = caller->rules == &no_rights ? 0 : w->access->serial;
    return caller->rules;
}

uint64_t access_ticket(const struct worker *w, struct access_caller *caller)
{
    return access_rules(w, caller) == nullptr ? 0 : ticket_of(caller->name);
}

uint32_t access_database(const struct worker *w, const char *user, uint32_t keyspace)
{
    const struct access_table *t = &w->access->table;
    const struct kv_keyspace *k = keyspaces_current(w, keyspace == KV_KEYSPACE_SYSTEM ? KV_KEYSPACE_DEFAULT : keyspace);
    uint32_t number = k == nullptr ? KV_DATABASE_NONE : keyspaces_database(w, k->id);
    if (k == nullptr || number != KV_DATABASE_NONE) return number;
    return access_table_has_own_zero(t, user) && kv_slice_eq(k->name, kv_str(access_table_start(t, user))) ? 0 : number;
}

bool access_may_add_events(const struct worker *w, struct access_caller *caller)
{
    const struct acl_rules *rules = access_rules(w, caller);
    struct kv_slice set = kv_str("set");
    return rules != nullptr && !caller_is_distrusted(w, caller) &&
           acl_allows_by_name(rules, acl_subcommand(acl_command_find(kv_str("config")), &set, 1));
}

/* ---- requests ---- */

/* Each row has the Redis command that a native operation counts as, and says which of its arguments matter. */
/* clang-format off */
static const struct {
    enum { BY_RIGHT, NO_KEY, FIRST_KEY, ALL_KEYS, COMPARES, USAGE, COUNTS, SCANS, FEED, TRANSACTION, PUBLISHES,
           HOT_KEYS, LISTS_USERS, EDITS_USERS } form;
    const char *command;
} natives[KV_OP_REDIS_MORE] = {
    [KV_OP_KVGET] = {FIRST_KEY, "get"},       [KV_OP_KVSIBLINGS] = {FIRST_KEY, "get"},
    [KV_OP_KVPUT] = {FIRST_KEY, "set"},       [KV_OP_KVRESOLVE] = {FIRST_KEY, "set"},
    [KV_OP_KVDEL] = {FIRST_KEY, "del"},       [KV_OP_KVRETRACT] = {FIRST_KEY, "del"},
    [KV_OP_KVINCR] = {FIRST_KEY, "incrby"},   [KV_OP_KVRANKSTEP] = {FIRST_KEY, "zadd"},
    [KV_OP_TXMARK] = {FIRST_KEY, "watch"},    [KV_OP_TXWATCH] = {ALL_KEYS, "watch"},
    [KV_OP_KVEXPIRE] = {ALL_KEYS, "del"},     [KV_OP_KVCAS] = {COMPARES, "set"},
    [KV_OP_KVFLUSH] = {NO_KEY, "flushdb"},    [KV_OP_KVCLEAR] = {NO_KEY, "flushdb"},
    [KV_OP_KVAWAIT] = {NO_KEY, "wait"},       [KV_OP_KVUSAGE] = {USAGE, "memory"},
    [KV_OP_KVCOUNT] = {COUNTS, "dbsize"},     [KV_OP_KVPUBLISH] = {PUBLISHES, "publish"},
    [KV_OP_KVSCAN] = {SCANS, nullptr},        [KV_OP_KVWATCH] = {FEED, nullptr},
    [KV_OP_TXN] = {TRANSACTION, nullptr},     [KV_OP_KVHOT] = {HOT_KEYS, "info"},
    [KV_OP_ACCESSLIST] = {LISTS_USERS, nullptr}, [KV_OP_ACCESSEDIT] = {EDITS_USERS, nullptr}};
/* clang-format on */

static bool refuse(struct admission *a, enum kv_err err, struct kv_slice why)
{
    char *text = a->w->access->why;
    (void)snprintf(text, ACCESS_WHY_BYTES, "%.*s", (int)why.size, why.size > 0 ? (const char *)why.data : "");
    if (a->refusal != nullptr)
        *a->refusal =
            (struct kv_reply){.err = err, .applied = KV_APPLIED_NO, .node = a->w->node_id, .detail = kv_str(text)};
    return false;
}

static bool permit(struct admission *a, uint32_t keyspace, struct acl_call call)
{
    const struct acl_rules *rules = a->actor.caller->rules;
    const char *user = a->actor.caller->name;
    call.command = acl_subcommand(call.command, call.args, call.arg_count);
    if (rules->names_databases) call.database = access_database(a->w, user, keyspace);
    struct acl_verdict v = acl_check(rules, &call);
    if (v.reason == ACL_ALLOWED || a->actor.peer == nullptr) return v.reason == ACL_ALLOWED;
    struct kv_buf why = {};
    (void)access_log_denial(a->w, user, a->actor.peer,
                            (int)a->op < KV_OP_REDIS_MORE && natives[a->op].form == TRANSACTION ? "multi" : "toplevel",
                            v.reason, acl_object(&call, v));
    acl_explain(user, &call, v, false, &why);
    (void)refuse(a, KV_DENIED, kv_buf_slice(&why));
    kv_buf_free(&why);
    return false;
}

static bool permit_as(struct admission *a, uint32_t keyspace, const char *name, const struct kv_slice *args,
                      uint32_t count)
{
    return permit(a, keyspace, (struct acl_call){acl_command_find(kv_str(name)), args, .arg_count = count});
}

static bool permit_acl(struct admission *a, const char *subcommand)
{
    return permit_as(a, KV_KEYSPACE_DEFAULT, "acl", (struct kv_slice[]){kv_str(subcommand)}, 1);
}

/* Scans and feeds show values, so they count as GET of every key that they can reach. */
static bool permit_prefix(struct admission *a, const struct kv_request *q, struct kv_slice prefix)
{
    return (natives[q->op].form != SCANS || permit_as(a, q->keyspace, "scan", nullptr, 0)) &&
           permit(a, q->keyspace,
                  (struct acl_call){&acl_commands[KV_OP_GET], .prefix_access = ACL_READS, .prefix = prefix});
}

/* Returns the prefix that all keys of a KVSCAN share. Only a range keyspace keeps such keys together. */
static struct kv_slice prefix_of_scan(const struct worker *w, const struct kv_request *q)
{
    if (q->arg_count < 2 || q->args[0].size < sizeof(uint32_t)) return kv_str("");
    struct kv_slice from = q->args[0], to = q->args[1];
    const struct kv_keyspace *k = keyspaces_find(w, kv_key_keyspace(from));
    size_t size = 0;
    while (size < from.size && size < to.size && from.data[size] == to.data[size]) size++;
    if (size < from.size && size + 1 == to.size && from.data[size] + 1 == to.data[size]) size++; /* `to` is excluded. */
    if (k == nullptr || k->rule.kind != KV_KEY_RANGE || size < sizeof(uint32_t)) return kv_str("");
    struct kv_slice prefix = kv_key_user(KV_KEY_RANGE, kv_slice(from.data, size));
    return kv_slice(prefix.data, prefix.size < KV_SHORT_KEY_BYTES_MAX ? prefix.size : KV_SHORT_KEY_BYTES_MAX);
}

/* An operation that counts as no Redis command is judged by the right that it needs. */
static bool permit_by_right(struct admission *a, const struct kv_request *q)
{
    struct need need = need_of(q);
    bool asks_for_definition = need.scope == NEED_NAMED && need.right == RIGHT_READ;
    if (need.scope == NEED_NOTHING || need.scope == NEED_EVENTS || asks_for_definition) return true;
    if (natives[q->op].form == LISTS_USERS && !permit_acl(a, "list")) return false;
    if (natives[q->op].form == EDITS_USERS && !(permit_acl(a, "setuser") && permit_acl(a, "deluser"))) return false;
    if (need.scope == NEED_MONITOR || (need.scope == NEED_KEYSPACE && need.right == RIGHT_READ))
        return permit_as(a, q->keyspace, "info", nullptr, 0);
    return permit(
        a, q->keyspace,
        (struct acl_call){&acl_commands[q->op], .prefix_access = ACL_READS | ACL_WRITES, .prefix = kv_str("")});
}

static bool permit_request(struct admission *a, const struct kv_request *q)
{
    const struct kv_slice *args = q->args, none = kv_str("");
    uint32_t in = q->keyspace, count = q->arg_count;
    if (kv_op_info(q->op) == nullptr) return true; /* request_start() refuses it. */
    if (kv_op_is_redis(q->op)) return permit(a, in, (struct acl_call){&acl_commands[q->op], args, .arg_count = count});
    struct kv_slice first = count > 0 ? args[0] : none, second = count > 1 ? args[1] : none;
    const char *name = natives[q->op].command;
    switch (natives[q->op].form) {
    case BY_RIGHT:
    case LISTS_USERS:
    case EDITS_USERS: break;
    case NO_KEY: return permit_as(a, in, name, nullptr, 0);
    case FIRST_KEY: return permit_as(a, in, name, &first, 1);
    case ALL_KEYS: return permit_as(a, in, name, args, count);
    case COMPARES: return permit_as(a, in, name, (struct kv_slice[]){first, none, kv_str("GET")}, 3);
    case USAGE: return permit_as(a, in, name, (struct kv_slice[]){kv_str("usage"), first}, 2);
    case COUNTS:
        return kv_slice_eq(first, second) || permit_as(a, in, name, nullptr, 0); /* An empty range is a probe. */
    case SCANS: return permit_prefix(a, q, prefix_of_scan(a->w, q));
    case FEED: return permit_prefix(a, q, second);
    case TRANSACTION: return rules_permit_transaction(a, in, second, true);
    case PUBLISHES:
        return count < 3 || permit_as(a, in, kv_slice_eq(second, kv_str("2")) ? "spublish" : name, args + 2, 1);
    case HOT_KEYS:
        in = need_of(q).keyspace != ACCESS_CLUSTER ? need_of(q).keyspace : RULES_ANY_KEYSPACE;
        return permit(a, in,
                      (struct acl_call){acl_command_find(kv_str(name)), .prefix_access = ACL_READS, .prefix = none});
    }
    return permit_by_right(a, q);
}

/* A condition on a value reads it. Any other shows no more than WATCH does, and needs only a matching pattern. */
static bool permit_condition(struct admission *a, uint32_t keyspace, const struct kv_txn_condition *c)
{
    bool reads = c->test == KV_TXN_EQUALS || c->test == KV_TXN_AT_LEAST || c->test == KV_TXN_AT_MOST;
    return permit(
        a, keyspace,
        (struct acl_call){&acl_commands[reads ? KV_OP_GET : KV_OP_EXISTS], &c->key, 1, .skips_command = !reads});
}

bool rules_permit_transaction(struct admission *a, uint32_t keyspace, struct kv_slice encoded, bool may_run_scripts)
{
    if (access_rules(a->w, a->actor.caller) == nullptr || encoded.size == 0) return true;
    struct kv_arena arena = {}; /* The size of a request bounds it. */
    struct kv_txn_body txn;
    enum kv_err err = kv_txn_decode(encoded, &arena, &txn);
    bool is_permitted = err == KV_OK || refuse(a, err, kv_str("the transaction cannot be decoded"));
    for (uint32_t i = 0; is_permitted && i < txn.condition_count; i++)
        is_permitted = permit_condition(a, keyspace, &txn.conditions[i]);
    for (uint32_t i = 0; is_permitted && i < txn.command_count; i++) {
        const struct kv_txn_command *c = &txn.commands[i];
        struct kv_request q = {.op = c->op, .args = c->args, .arg_count = c->arg_count, .keyspace = keyspace};
        if (!kv_op_has(c->op, KV_CMD_MULTI))
            is_permitted = refuse(a, KV_BAD_ARGUMENT, kv_str("a command is not allowed inside a transaction"));
        else if (kv_op_is_script(c->op) && !may_run_scripts)
            is_permitted = refuse(a, KV_DENIED, kv_str("a user with rules cannot undo a step with a script"));
        else is_permitted = permit_request(a, &q);
    }
    kv_arena_free(&arena);
    return is_permitted;
}

bool access_permits(struct worker *w, struct access_caller *caller, const struct env_addr *peer,
                    const struct kv_request *q, struct kv_reply *refusal)
{
    if (access_rules(w, caller) == nullptr) return true;
    return permit_request(&(struct admission){w, {caller, peer}, q->op, .refusal = refusal}, q);
}

bool access_permits_prefix(struct worker *w, struct access_caller *caller, const struct env_addr *peer,
                           const struct kv_request *q, struct kv_slice prefix, struct kv_reply *refusal)
{
    if (access_rules(w, caller) == nullptr) return true;
    return permit_prefix(&(struct admission){w, {caller, peer}, q->op, .refusal = refusal}, q, prefix);
}
