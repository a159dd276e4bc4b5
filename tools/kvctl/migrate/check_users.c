/* Copies the users of ACL LIST, with their rules and the digests of their passwords. A user arrives with every
 * restriction or not at all. A command that Redis has disabled or renamed becomes a rule of every user. */
#include <stdlib.h>

#include "server/core/acl/commands.h"
#include "server/core/users.h"
#include "tools/kvctl/access/access.h"
#include "tools/kvctl/migrate/check.h"
#include "tools/kvctl/output.h"

static const char topic[] = "users";

struct users_plan {
    struct check *c;
    struct kv_slice lines;  /* the reply to ACL LIST */
    struct kv_buf disabled; /* a rule " -NAME" for each command that Redis has disabled or renamed */
    struct kv_buf users;    /* a struct wanted_user for each user that kvd lacks */
    struct kv_arena memory;
    json_t *write, *admin;
    bool has_own_keyspace, has_passwords;
};

static bool has_text(struct kv_slice text, const char *part)
{
    return text.size > 0 && memmem(text.data, text.size, part, strlen(part)) != NULL;
}

/* ---- disabled commands ---- */

/* Finds the disabled and renamed commands of one category. ACL CAT lists commands by their original names, whereas
 * COMMAND INFO knows only their present names. */
static void disabled_find(struct users_plan *p, const char *question)
{
    struct check *c = p->c;
    struct kv_slice names, reply = {};
    struct kv_buf known = {};
    if (!check_ask(c, "commands", question, &names)) return;
    kv_buf_append_text(&known, "COMMAND INFO");
    for ((void)reply_take(&names); names.size > 0 && known.size < CHECK_QUESTION_BYTES_MAX - 64;) {
        const struct acl_command *command = acl_command_find(reply_take(&names).text);
        if (command != NULL && !command->is_exempt) kv_buf_printf(&known, " %s", command->name);
    }
    kv_buf_append_u8(&known, '\0');
    p->disabled.failed |= known.failed;
    if (!known.failed && check_ask(c, "commands", (const char *)known.data, &reply)) {
        names = kv_str((const char *)known.data + strlen("COMMAND INFO"));
        (void)text_split(&names, ' ');
        for ((void)reply_take(&reply); names.size > 0 && reply.size > 0; (void)reply_skip(&reply, 1)) {
            struct kv_slice name = text_split(&names, ' ');
            if (!reply_take(&(struct kv_slice){reply.data, reply.size}).is_null) continue;
            kv_buf_printf(&p->disabled, " -%.*s", (int)name.size, (const char *)name.data);
            kv_buf_append_slice(&c->text, name);
            check_report(c, CHECK_NOTE, "commands", " is disabled or renamed, so the plan forbids it to every user");
        }
    }
    kv_buf_free(&known);
}

/* ---- one user ---- */

/* Returns whether a rule names a command or category that kvd lacks, such as a module's. Such a rule is dropped. */
static bool is_void(struct kv_slice rule)
{
    if (check_strip(&rule, "+@") || check_strip(&rule, "-@"))
        return !word_is(rule, "all") && acl_category_find(rule) == ACL_CATEGORY_COUNT;
    return (check_strip(&rule, "+") || check_strip(&rule, "-")) && acl_command_find(text_split(&rule, '|')) == NULL;
}

/* Translates a user's rules. `all` gets every rule, and `shown` gets all but the digests of passwords. The disabled
 * commands are forbidden at the end of the user's own rules, and again at the end of each selector. */
static void rules_translate(const struct users_plan *p, struct kv_slice line, bool keeps_nopass, struct kv_buf *all,
                            struct kv_buf *shown)
{
    /* Redis 6.0 has no channel rules, and allows all channels. */
    if (!has_text(line, " &") && !has_text(line, " resetchannels")) kv_buf_append_text(shown, " &*");
    bool has_selectors = false, is_in_selector = false;
    while (line.size > 0) {
        struct kv_slice rule = text_split(&line, ' ');
        if (!is_in_selector && check_strip(&rule, "(")) {
            if (!has_selectors) kv_buf_append_slice(shown, kv_buf_slice(&p->disabled));
            kv_buf_append_text(shown, " (-@all");
            has_selectors = is_in_selector = true;
        }
        bool closes = is_in_selector && rule.size > 0 && rule.data[rule.size - 1] == ')' &&
                      (rule.data[0] == '+' || rule.data[0] == '-'); /* A selector ends with its commands. */
        rule.size -= closes;
        struct kv_buf *out = rule.size > 0 && rule.data[0] == '#' ? all : shown;
        if (!is_void(rule) && !has_text(rule, "sanitize-payload") && (keeps_nopass || !word_is(rule, "nopass"))) {
            kv_buf_append_u8(out, ' ');
            kv_buf_append_slice(out, rule);
        }
        if (closes) kv_buf_append_slice(shown, kv_buf_slice(&p->disabled));
        if (closes) kv_buf_append_u8(shown, ')');
        is_in_selector = is_in_selector && !closes;
    }
    if (!has_selectors) kv_buf_append_slice(shown, kv_buf_slice(&p->disabled));
    kv_buf_append_slice(all, kv_buf_slice(shown));
    all->failed |= shown->failed || p->disabled.failed;
}

static void user_report(struct check *c, enum check_level level, const char *name, const char *what,
                        struct kv_slice detail)
{
    output_name(&c->text, kv_str(name));
    kv_buf_append_text(&c->text, what);
    output_escaped(&c->text, detail);
    check_report(c, level, topic, "%s", "");
}

/* Returns whether a user that has no password in Redis may log in to kvd without one. Only `default` may, and only if
 * that does not open a cluster that already requires passwords. */
static bool stays_anonymous(const struct users_plan *p, const char *name)
{
    const struct access_table *t = &p->c->access;
    const struct access_row *user = access_table_find(t, ACCESS_ROW_USER, USER_DEFAULT, NULL);
    if (strcmp(name, USER_DEFAULT) != 0) return false;
    if (user != NULL) return strcmp(user->words[1], ACCESS_NO_PASSWORD) == 0;
    return access_table_find(t, ACCESS_ROW_CLOSED, NULL, NULL) == NULL &&
           access_table_find(t, ACCESS_ROW_FILE_CLOSED, NULL, NULL) == NULL;
}

/* Adds the user to the plan, or reports why not. `line` has its rules in Redis, and `shown` has its rules for kvd. */
static void user_judge(struct users_plan *p, struct wanted_user *u, struct kv_slice line, struct kv_slice shown,
                       bool is_restricted)
{
    struct check *c = p->c;
    struct kv_buf why = {};
    bool is_same = false, lacks_password = has_text(line, " nopass") && !has_text(shown, " nopass");
    bool is_present = access_table_find(&c->access, ACCESS_ROW_USER, u->name, NULL) != NULL ||
                      access_table_find(&c->access, ACCESS_ROW_FILE_USER, u->name, NULL) != NULL;
    if (p->has_own_keyspace && has_text(line, " db=")) kv_buf_append_text(&why, "its rule db= names other databases");
    bool fits = why.size == 0 && wanted_user_check(u, &why);
    if (fits && is_present && c->code == EXIT_OK) c->code = users_compare(c->m->k, u, 1, &is_same);
    if (is_same || ((!fits || is_present) && has_text(line, " off ") && strcmp(u->name, USER_DEFAULT) != 0)) {
        /* Nothing is to be done, or the user cannot log in anyway. */
    } else if (!fits) {
        user_report(c, CHECK_PROBLEM, u->name, " cannot be copied with all its restrictions: ", kv_buf_slice(&why));
    } else if (is_present && lacks_password && strcmp(u->name, USER_DEFAULT) != 0) {
        if (is_restricted) user_report(c, CHECK_UNCHECKED, u->name, " is a user of kvd; next: see that it has", shown);
    } else if (is_present) {
        user_report(c, CHECK_PROBLEM, u->name,
                    " is already a user of kvd, with other rules or passwords; next: kvctl user remove lets the plan "
                    "replace it, or else give the application a user of another name",
                    kv_str(""));
    } else {
        user_report(c, CHECK_SETUP, u->name,
                    u->rights == p->admin ? " is copied as an administrator:" : " is copied:", shown);
        if (is_restricted && c->mode != CHECK_APPLIES)
            user_report(c, CHECK_NOTE, u->name, " has restrictions, which a user that you add by hand lacks",
                        kv_str(""));
        if (lacks_password)
            user_report(c, CHECK_NOTE, u->name, " has no password, and needs one; next: kvctl user alter --password ",
                        kv_str(u->name));
        kv_buf_append(&p->users, u, sizeof *u);
    }
    kv_buf_free(&why);
}

/* A line is "user NAME RULE..". */
static void user_plan(struct users_plan *p, struct kv_slice line)
{
    struct check *c = p->c;
    if (!check_strip(&line, "user ")) return;
    struct kv_slice rest = line, given = text_split(&rest, ' ');
    line = kv_slice(line.data + given.size, line.size - given.size);
    char *name = kv_arena_alloc(&p->memory, given.size + 1), taken[KV_NAME_BYTES_MAX + 16];
    p->users.failed |= name == NULL;
    if (name == NULL) return;
    (void)snprintf(name, given.size + 1, "%.*s", (int)given.size, (const char *)given.data);
    bool has_all =
        has_text(line, " ~* ") && has_text(line, " +@all") && !has_text(line, " -") && !has_text(line, " db=");
    bool is_restricted = !has_all || !has_text(line, " &* ") || p->disabled.size > 0;
    /* Every server has a user `default`, and the cluster has only one. So a server that moves into a keyspace of its
     * own gets a user with that keyspace's name instead. */
    if (p->has_own_keyspace && strcmp(name, USER_DEFAULT) == 0) {
        (void)snprintf(taken, sizeof taken, "\nuser %s ", c->keyspace);
        bool is_taken = has_text(p->lines, taken);
        check_report(c, is_taken && is_restricted ? CHECK_PROBLEM : CHECK_NOTE, topic,
                     "all applications share kvd's user default, so give this server's clients %s%s",
                     is_taken ? "a user of their own" : "the user ", is_taken ? "" : c->keyspace);
        if (is_taken) return;
        name = c->keyspace;
    }
    bool is_anonymous = has_text(line, " nopass") && stays_anonymous(p, name);
    if (is_anonymous)
        user_report(c, CHECK_NOTE, name, " has no password; kvd allows that only on nodes that listen on loopback",
                    kv_str(""));
    bool is_open = access_table_find(&c->access, ACCESS_ROW_CLOSED, NULL, NULL) == NULL && !p->has_passwords;
    if (is_anonymous && is_open && !is_restricted && has_text(line, " on ")) return; /* as in a new cluster */
    struct kv_buf all = {}, shown = {};
    rules_translate(p, line, is_anonymous, &all, &shown);
    struct wanted_user u = {.name = name,
                            .rules = kv_arena_copy(&p->memory, kv_buf_slice(&all)),
                            .rights = has_all && p->admin != NULL ? p->admin : p->write,
                            .starts_in = p->has_own_keyspace ? c->keyspace : NULL};
    p->users.failed |= all.failed || u.rules.data == NULL;
    if (!p->users.failed) user_judge(p, &u, line, kv_buf_slice(&shown), is_restricted);
    kv_buf_free(&all);
    kv_buf_free(&shown);
}

void check_users(struct check *c)
{
    struct users_plan p = {.c = c,
                           .has_own_keyspace = c->m->k->keyspace[0] != '\0' && strcmp(c->keyspace, "default") != 0};
    bool is_shared = migration_selection(c->m) != SELECTION_ALL;
    if (!check_ask(c, topic, "ACL LIST", &p.lines)) return;
    p.lines = kv_arena_copy(&p.memory, p.lines);
    p.has_passwords = has_text(p.lines, " #");
    /* Each user gets a right on all keyspaces that replace this server. Its rules then restrict that right. */
    p.write = json_pack("{s:s}", is_shared ? c->keyspace : ACCESS_ALL, "write");
    p.admin = is_shared ? NULL : json_pack("{s:s}", ACCESS_ALL, "admin");
    p.users.failed = p.lines.data == NULL || p.write == NULL;
    disabled_find(&p, "ACL CAT slow");
    disabled_find(&p, "ACL CAT fast");
    struct kv_slice rest = p.lines;
    for ((void)reply_take(&rest); rest.size > 0 && !p.users.failed;) user_plan(&p, reply_take(&rest).text);
    uint32_t count = (uint32_t)(p.users.size / sizeof(struct wanted_user));
    if (c->code == EXIT_OK && p.users.failed) c->code = migration_out_of_memory(c->m);
    if (c->code == EXIT_OK && c->mode == CHECK_APPLIES && count > 0)
        c->code = users_apply(c->m->k, (const void *)p.users.data, count, false);
    json_decref(p.write);
    json_decref(p.admin);
    kv_buf_free(&p.users);
    kv_buf_free(&p.disabled);
    kv_arena_free(&p.memory);
}
