/* A cluster at feature level 6 cannot replace users in one change, yet an upgrade by Helm applies its users before it
 * is finalized. So the patch is sent as a series of edits there. This file goes with that level. */
#include "tools/kvctl/access/access.h"

constexpr size_t EDITS_MAX = 1024; /* of one user */

static bool is_lower(const struct access_row *grant, const struct access_row *than)
{
    return grant == nullptr || access_right_parse(grant->words[2]) < access_right_parse(than->words[2]);
}

static uint32_t edit_set(const char *edit[4], const char *const words[4])
{
    uint32_t count = 0;
    for (; count < 4 && words[count] != nullptr; count++) edit[count] = words[count];
    return count;
}
#define EDIT(...) edit_set(edit, (const char *[4]){__VA_ARGS__})

/* Finds the next edit that brings the user in `t` closer to the one in `wanted`. Returns its number of words, or 0. */
static uint32_t edit_find(const struct access_table *t, const struct access_table *wanted, const char *user,
                          const char *edit[4])
{
    const struct access_row *row = access_table_find(t, ACCESS_ROW_USER, user, nullptr);
    const struct access_row *goal = access_table_find(wanted, ACCESS_ROW_USER, user, nullptr);
    if (goal == nullptr) return row == nullptr ? 0 : EDIT("remove", user);
    if (row == nullptr) return EDIT("add", user, goal->words[1]);
    if (strcmp(row->words[1], goal->words[1]) != 0 || access_table_attribute(t, ACCESS_OLD_PASSWORD, user) != nullptr)
        return EDIT("password", user, goal->words[1]);
    for (row = access_table_find(t, ACCESS_ROW_GRANT, user, nullptr); row != nullptr;
         row = access_table_next(t, row, user)) {
        goal = access_table_find(wanted, ACCESS_ROW_GRANT, user, row->words[1]);
        enum access_right kept = goal == nullptr ? RIGHT_NONE : access_right_parse(goal->words[2]);
        enum access_right on_all =
            strcmp(row->words[1], ACCESS_ALL) == 0 ? RIGHT_NONE : access_table_right(t, user, ACCESS_ALL);
        if (kept < on_all) kept = on_all; /* The cluster refuses to revoke what '*' gives. */
        if (kept < access_right_parse(row->words[2]))
            return EDIT("revoke", user, access_right_text(kept + 1), row->words[1]);
    }
    for (goal = access_table_find(wanted, ACCESS_ROW_GRANT, user, nullptr); goal != nullptr;
         goal = access_table_next(wanted, goal, user))
        if (is_lower(access_table_find(t, ACCESS_ROW_GRANT, user, goal->words[1]), goal))
            return EDIT("grant", user, goal->words[2], goal->words[1]);
    const char *start = access_table_start(wanted, user);
    return strcmp(start, access_table_start(t, user)) == 0 ? 0 : EDIT("start", user, start);
}

int users_replace_at_level_6(struct kvctl *k, const struct acl_patch *p)
{
    for (const struct access_row *row = p->table.rows; row != nullptr && row < p->table.rows + p->table.count; row++) {
        const char *user = row->words[0];
        if (row->kind != ACCESS_ROW_USER) continue;
        if (strncmp(row->words[1], PASSWD_WRAPPED, strlen(PASSWD_WRAPPED)) == 0 ||
            access_table_rules(&p->table, user) || access_table_attribute(&p->table, ACCESS_OFF, user) ||
            access_table_attribute(&p->table, ACCESS_OLD_PASSWORD, user) ||
            (strcmp(row->words[1], ACCESS_NO_PASSWORD) == 0 && strcmp(user, "default") != 0))
            return access_refuse_rules(k);
    }
    const struct kv_slice *names = (const void *)p->args.data; /* Each ends with a NUL, and the verb comes first. */
    int code = EXIT_OK;
    for (size_t i = 1; i < p->args.size / sizeof *names; i++) {
        uint32_t count = 1;
        for (size_t edits = 0; count > 0 && code == EXIT_OK && edits < EDITS_MAX; edits++) {
            struct access_table t = {};
            const char *edit[4];
            code = access_read(k, &t); /* A revocation on '*' also lowers the user's other rights. */
            count = code == EXIT_OK ? edit_find(&t, &p->table, (const char *)names[i].data, edit) : 0;
            bool adds = count > 0 &&
                        (strcmp(edit[0], "add") == 0 || strcmp(edit[0], "grant") == 0 || strcmp(edit[0], "start") == 0);
            if (count > 0) code = (adds ? access_edit : access_revoke)(k, edit, count);
            access_table_free(&t);
        }
    }
    return code;
}
