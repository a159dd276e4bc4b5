/* Turns the rules of ACL LIST into kvd's rights. A right covers a whole keyspace and a whole class of commands, so a
 * user with finer rules gets more than it had. Passwords are not copied, since Redis keeps only their SHA-256. */
#include "client/base/op.h"
#include "tools/kvctl/migrate/check.h"
#include "tools/kvctl/output.h"

struct rules {
    bool is_on, needs_no_password;
    bool has_commands, writes, administers; /* by the rules on commands */
    bool has_all_writes;
    bool publishes_or_scripts; /* kvd allows these only with the right `write` */
    bool has_all_keys, has_some_keys, has_writable_keys;
    bool has_finer_rules; /* on commands, databases or selectors */
};

static void category_take(struct rules *r, struct kv_slice name, bool allows)
{
    bool is_all = word_is(name, "all"), is_admin = word_is(name, "admin"), is_write = word_is(name, "write");
    bool is_read = word_is(name, "read") || word_is(name, "connection");
    bool is_pubsub_or_scripting = word_is(name, "pubsub") || word_is(name, "scripting");
    if (is_all) r->has_commands = r->administers = r->publishes_or_scripts = allows;
    if (is_all || is_write) r->writes = r->has_all_writes = allows;
    if (is_admin || word_is(name, "dangerous")) r->administers = allows && (is_admin || r->administers);
    r->has_commands |= allows;
    if (is_all || is_write || is_admin) return;
    r->has_finer_rules |= !allows || !is_read;
    r->publishes_or_scripts |= allows && is_pubsub_or_scripting;
    /* The remaining categories, such as `hash` and `fast`, have commands that write keys. */
    if (!is_read && !is_pubsub_or_scripting && !word_is(name, "transaction")) r->writes |= allows;
}

static void command_take(struct rules *r, struct kv_slice name, bool allows)
{
    struct kv_slice command = text_split(&name, '|');
    enum kv_op op = kv_op_find(command);
    bool is_write =
        (kv_op_is_redis(op) && kv_op_writes(op)) || word_is(command, "publish") || word_is(command, "spublish");
    r->has_finer_rules = true;
    r->has_commands |= allows;
    r->writes |= allows && is_write;
}

static void rule_take(struct rules *r, struct kv_slice rule)
{
    /* A selector stands in parentheses, and adds to the rest. */
    if (check_strip(&rule, "(")) r->has_finer_rules = true;
    if (rule.size > 0 && rule.data[rule.size - 1] == ')' && r->has_finer_rules) rule.size--;
    bool allows = rule.size > 0 && rule.data[0] == '+', is_read_only = check_strip(&rule, "%R~");
    if (is_read_only || check_strip(&rule, "~") || check_strip(&rule, "%W~") || check_strip(&rule, "%RW~")) {
        *(word_is(rule, "*") ? &r->has_all_keys : &r->has_some_keys) = true;
        r->has_writable_keys |= !is_read_only;
    } else if (check_strip(&rule, "+@") || check_strip(&rule, "-@")) {
        if (allows || !r->has_finer_rules || !word_is(rule, "all")) category_take(r, rule, allows);
    } else if (check_strip(&rule, "+") || check_strip(&rule, "-")) {
        command_take(r, rule, allows);
    } else {
        r->is_on |= word_is(rule, "on");
        r->needs_no_password |= word_is(rule, "nopass");
        r->has_finer_rules |= check_strip(&rule, "db=");
    }
}

static void user_report(struct check *c, enum check_level level, struct kv_slice name, const char *what)
{
    output_name(&c->text, name);
    check_report(c, level, "users", " %s", what);
}

static bool is_present(const struct check *c, struct kv_slice name)
{
    for (uint32_t i = 0; i < c->access.count; i++) {
        const struct access_row *row = &c->access.rows[i];
        bool is_user = row->kind == ACCESS_ROW_USER || row->kind == ACCESS_ROW_FILE_USER;
        if (is_user && kv_slice_eq(kv_str(row->words[0]), name)) return true;
    }
    return false;
}

/* Parses a line "user NAME RULE..". Returns false unless it describes a user that can run commands. */
static bool user_parse(struct kv_slice line, struct kv_slice *name, struct rules *r)
{
    *r = (struct rules){};
    if (!check_strip(&line, "user ")) return false;
    *name = text_split(&line, ' ');
    while (line.size > 0) rule_take(r, text_split(&line, ' '));
    return r->is_on && r->has_commands;
}

static bool is_listed(struct kv_slice lines, const char *wanted)
{
    struct kv_slice name;
    struct rules r;
    while (lines.size > 0)
        if (user_parse(reply_take(&lines).text, &name, &r) && kv_slice_eq(name, kv_str(wanted))) return true;
    return false;
}

/* `lines` holds all lines of ACL LIST, and `line` is one of them. */
static void user_check(struct check *c, struct kv_slice line, struct kv_slice lines)
{
    struct kv_slice name;
    struct rules r;
    if (!user_parse(line, &name, &r)) return;
    /* Every server has a user `default`, and the cluster has only one. So a server that moves into a keyspace of its
     * own gets a user with that keyspace's name instead. It is an application's user, and so no administrator. */
    bool has_own_keyspace = c->m->k->keyspace[0] != '\0' && strcmp(c->keyspace, "default") != 0;
    if (has_own_keyspace && kv_slice_eq(name, kv_str("default"))) {
        bool is_taken = is_listed(lines, c->keyspace);
        check_report(c, CHECK_NOTE, "users",
                     "all applications share kvd's user default, so give this server's clients %s%s",
                     is_taken ? "a user of their own" : "the user ", is_taken ? "" : c->keyspace);
        if (is_taken) return;
        name = kv_str(c->keyspace);
        r.administers = false;
    }
    if (!kv_name_is_valid(name)) {
        user_report(c, CHECK_PROBLEM, name, "is no name for a user of kvd; next: choose another for its application");
        return;
    }
    if (is_present(c, name)) {
        user_report(c, CHECK_PROBLEM, name,
                    "is already a user of kvd; next: unless you added it for this server, give the application a user "
                    "of another name with kvctl user add");
        return;
    }
    if (r.needs_no_password)
        user_report(c, CHECK_NOTE, name,
                    "has no password; kvd needs one, unless it listens only on loopback and has no other user");
    if (!r.has_all_keys)
        user_report(c, CHECK_PROBLEM, name,
                    "may use only some keys or none, but kvd's rights cover a whole keyspace; next: accept that, or "
                    "give it a keyspace of its own");
    else if (r.has_finer_rules)
        user_report(c, CHECK_NOTE, name, "has finer rules than kvd's rights read, write and admin, so it gains some");
    bool writes = r.writes && (r.has_writable_keys || (!r.has_all_keys && !r.has_some_keys));
    if (!writes && r.publishes_or_scripts)
        user_report(c, CHECK_NOTE, name, "writes no keys, so it gets read; give it write if it uses PUBLISH or EVAL");
    const char *right = r.administers && writes && r.has_all_writes && r.has_all_keys ? "admin"
                        : writes                                                      ? "write"
                                                                                      : "read";
    bool is_shared = migration_selection(c->m) != SELECTION_ALL;
    check_report(c, CHECK_SETUP, "users", "kvctl user add %.*s %s %s", (int)name.size, (const char *)name.data, right,
                 is_shared ? c->keyspace : "'*'");
}

void check_users(struct check *c)
{
    struct kv_slice reply;
    if (!check_ask(c, "users", "ACL LIST", &reply)) return;
    (void)reply_take(&reply);
    for (struct kv_slice rest = reply; rest.size > 0;) user_check(c, reply_take(&rest).text, reply);
}
