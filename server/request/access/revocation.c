#include "server/cluster/net/peer_codec.h"
#include "server/cluster/nodes.h"
#include "server/request/access/access_impl.h"

/* When a new table ends a right, every other node must confirm it by the version in its heartbeats. Doctor names those
 * that have not. This is kept in memory, on each node that has seen the change. */

/* Any change of a user's rules counts, since it is hard to tell whether the new ones allow more or less. */
static bool is_restricted_anew(const struct access_table *old, const struct access_table *next, const char *user)
{
    const char *before = access_table_rules(old, user), *after = access_table_rules(next, user);
    return (after != nullptr && (before == nullptr || strcmp(before, after) != 0)) ||
           (access_table_attribute(next, ACCESS_OFF, user) && !access_table_attribute(old, ACCESS_OFF, user));
}

/* Whether `next` still allows all that this row of the old table allows. */
static bool is_kept(const struct access_table *old_table, const struct access_row *row, const struct access_table *next)
{
    const char *const *words = row->words;
    const struct access_row *now;
    switch (row->kind) {
    case ACCESS_ROW_USER:
        if (is_restricted_anew(old_table, next, words[0])) return false;
        now = access_table_find(next, row->kind, words[0], nullptr);
        const struct access_row *old = access_table_attribute(next, ACCESS_OLD_PASSWORD, words[0]);
        return now != nullptr && (strcmp(words[1], ACCESS_NO_LOGIN) == 0 || strcmp(words[1], now->words[1]) == 0 ||
                                  (old != nullptr && strcmp(words[1], old->words[1]) == 0));
    case ACCESS_ROW_KEY:
    case ACCESS_ROW_FILE_KEY: return access_table_find(next, row->kind, words[0], nullptr) != nullptr;
    case ACCESS_ROW_GRANT:
        now = access_table_find(next, row->kind, words[0], words[1]);
        return now != nullptr && access_right_parse(now->words[2]) >= access_right_parse(words[2]);
    case ACCESS_ROW_FILE_USER:
        now = access_table_find(next, row->kind, words[0], nullptr);
        while (now != nullptr && (strcmp(now->words[2], words[2]) != 0 || strcmp(now->words[3], words[3]) != 0))
            now = access_table_next(next, now, words[0]);
        return now != nullptr;
    case ACCESS_ROW_SETTING:
        return strncmp(words[0], ACCESS_OLD_PASSWORD, strlen(ACCESS_OLD_PASSWORD)) != 0 ||
               access_table_find(next, row->kind, words[0], nullptr) != nullptr;
    case ACCESS_ROW_CLOSED:
    case ACCESS_ROW_LIMIT:
    case ACCESS_ROW_FILE_CLOSED:
    case ACCESS_KIND_COUNT: break;
    }
    return true;
}

static uint32_t position_of(const struct access_state *a, uint32_t node)
{
    uint32_t at = 0;
    while (at < a->unconfirmed_count && a->unconfirmed[at].node != node) at++;
    return at;
}

void revocation_note(struct access_state *a, const struct access_table *next)
{
    const struct worker *w = a->w;
    uint32_t kept = 0;
    while (kept < a->table.count && is_kept(&a->table, &a->table.rows[kept], next)) kept++;
    if (kept == a->table.count || w->tick_ns == 0) return;
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != nullptr; i++) {
        uint32_t at = position_of(a, n->id);
        if (n->id == w->node_id || at == KV_NODES_MAX) continue;
        if (at == a->unconfirmed_count)
            a->unconfirmed[a->unconfirmed_count++] = (struct unconfirmed){n->id, .since_ns = env_now_ns(w->env)};
        a->unconfirmed[at].version = next->version;
    }
}

static bool is_settled(const struct worker *w, const struct unconfirmed *u)
{
    const struct nodes_entry *n = nodes_find(w, u->node);
    if (n == nullptr || n->state == KV_NODE_REMOVED) return true;
    const struct peer_beat *beat = peer_latest_beat(w->peers, u->node);
    return beat != nullptr && beat->access_version >= u->version;
}

void revocation_tick(struct access_state *a)
{
    for (uint32_t i = a->unconfirmed_count; i-- > 0;)
        if (is_settled(a->w, &a->unconfirmed[i])) a->unconfirmed[i] = a->unconfirmed[--a->unconfirmed_count];
}

uint64_t access_unconfirmed_ns(const struct worker *w, uint32_t node)
{
    const struct access_state *a = w->access;
    uint32_t at = position_of(a, node);
    return at == a->unconfirmed_count ? 0 : env_now_ns(w->env) - a->unconfirmed[at].since_ns + 1;
}
