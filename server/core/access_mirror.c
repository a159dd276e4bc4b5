#include "server/core/access_mirror.h"

static bool is_mirrored(const struct access_row *row)
{
    return row->kind < ACCESS_ROW_FILE_CLOSED &&
           (row->kind != ACCESS_ROW_SETTING || strcmp(row->words[0], ACCESS_ROLE) != 0);
}

static bool has_key_of(const struct access_table *t, const struct access_row *row)
{
    return access_table_find(t, row->kind, row->words[0], row->words[1]) != nullptr;
}

/* Names and keys in the nodes' files take precedence over those of the table. */
static bool is_in_files(const struct access_table *t, const struct access_row *row)
{
    if (row->kind == ACCESS_ROW_USER) return access_table_find(t, ACCESS_ROW_FILE_USER, row->words[0], nullptr);
    return row->kind == ACCESS_ROW_KEY && access_table_find(t, ACCESS_ROW_FILE_KEY, row->words[0], nullptr);
}

/* A limit may name all users, `default`, or a user of a file. */
static bool lacks_user(const struct access_table *t, const struct access_row *row)
{
    const char *user = access_row_user(row);
    return user != nullptr && row->kind != ACCESS_ROW_LIMIT &&
           access_table_find(t, ACCESS_ROW_USER, user, nullptr) == nullptr;
}

bool access_mirror(struct access_table *own, const struct access_table *before, const struct access_table *source)
{
    for (uint32_t i = own->count; i-- > 0;) {
        const struct access_row *row = &own->rows[i];
        if (row->kind != ACCESS_ROW_CLOSED && is_mirrored(row) && has_key_of(before, row) && !has_key_of(source, row))
            access_table_remove(own, row);
    }
    for (uint32_t i = 0; i < source->count; i++) {
        const struct access_row *row = &source->rows[i];
        if (is_mirrored(row) && !is_in_files(own, row) && !access_table_put(own, *row)) return false;
    }
    for (uint32_t i = own->count; i-- > 0;)
        if (lacks_user(own, &own->rows[i])) access_table_remove(own, &own->rows[i]);
    return true;
}

static bool has_row(const struct access_table *t, const struct access_row *row)
{
    const struct access_row *found = access_table_find(t, row->kind, row->words[0], row->words[1]);
    for (uint32_t i = 0; found != nullptr && i < ACCESS_WORDS_MAX && row->words[i] != nullptr; i++)
        if (found->words[i] == nullptr || strcmp(found->words[i], row->words[i]) != 0) return false;
    return found != nullptr;
}

bool access_revert(struct access_table *own, const struct access_table *before, const struct access_table *after)
{
    for (const struct access_row *row = before->rows; row < before->rows + before->count; row++) {
        const struct access_row *changed = access_table_find(after, row->kind, row->words[0], row->words[1]);
        bool is_as_left = changed != nullptr ? has_row(own, changed) : !has_key_of(own, row);
        if (is_as_left && is_mirrored(row) && !is_in_files(own, row) && !access_table_put(own, *row)) return false;
    }
    for (uint32_t i = own->count; i-- > 0;) {
        const struct access_row *row = &own->rows[i];
        if (row->kind != ACCESS_ROW_CLOSED && is_mirrored(row) && !has_key_of(before, row) && has_row(after, row))
            access_table_remove(own, row);
    }
    for (uint32_t i = own->count; i-- > 0;)
        if (lacks_user(own, &own->rows[i])) access_table_remove(own, &own->rows[i]);
    return true;
}
