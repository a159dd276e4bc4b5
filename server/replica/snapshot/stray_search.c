#include "server/replica/snapshot/stray_search.h"

#include "server/cluster/keyspaces.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/strays.h"
#include "server/replica/group/rest.h"
#include "storage/store/store_iterator.h"

enum { STEP_SEEKS = 32 };
/* Each label has four ranges: a key may be the label alone or go on behind it, and may be set aside or a stray.
 * Strays come last, so that a search does not meet them again under their new names. */
enum { RANGE_GOES_ON = 1, RANGE_OF_STRAYS = 2, RANGES_PER_LABEL = 4 };

static const struct kv_key_rule *rule_of(const struct group *g)
{
    const struct kv_keyspace *k = keyspaces_find(g->w, g->descriptor.keyspace);
    return k != NULL && strays_are_possible(&k->rule) ? &k->rule : NULL;
}

bool stray_search_applies(const struct group *g)
{
    return strays_are_possible(&g->rule) && rule_of(g) != NULL;
}

static void range_of_place(const struct kv_key_rule *rule, uint32_t place, struct kv_buf *memory,
                           struct element_key *from, struct element_key *to)
{
    struct kv_key bucket;
    struct kv_slice label = rule->labels[place / RANGES_PER_LABEL].text;
    if ((place & RANGE_OF_STRAYS) == 0) stray_name(rule, label, memory);
    kv_key_bucket_start(rule->keyspace, rule->rest, &bucket);
    element_key_set(from, kv_key_slice(&bucket));
    element_key_add(from, (place & RANGE_OF_STRAYS) == 0 ? kv_buf_slice(memory) : label);
    if ((place & RANGE_GOES_ON) != 0) element_key_add_u8(from, rule->delimiter);
    *to = *from;
    if ((place & RANGE_GOES_ON) != 0) element_key_successor(to);
    else element_key_advance(to);
}

/* An entry that is refused or lost leaves the stray to the next search. */
static void propose(struct group *g, const struct kv_key_rule *rule, struct kv_slice key, const struct value *v,
                    struct kv_buf *name)
{
    struct kv_slice user_key = value_user_key(KV_KEY_LIST, key, v);
    struct kv_key target;
    uint64_t index;
    if (group_holds_back(g, KV_OP_SETASIDE)) return;
    stray_name(rule, user_key, name);
    if (name->failed || kv_key_encode(rule, kv_buf_slice(name), &target) != KV_OK) return;
    if (kv_key_slot(kv_key_slice(&target)) != rule->rest) return; /* the new label is listed too */
    struct kv_slice args[] = {key, user_key, kv_buf_slice(name)};
    rest_wake(g);
    (void)group_propose_own(g, &(struct command){.op = KV_OP_SETASIDE, .args = args, .arg_count = 3}, &index);
}

/* Deals with the next key of the current range. False: the range has no more. */
static bool visit(struct stray_search *s, struct group *g, const struct kv_key_rule *rule, struct kv_buf *memory)
{
    struct element_key from, to;
    struct store_row row;
    struct value v;
    range_of_place(rule, s->place, memory, &from, &to);
    struct kv_range range = {s->next.size > 0 ? row_key_slice(&s->next) : element_key_slice(&from),
                             element_key_slice(&to)};
    struct kv_range own = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    if (kv_slice_cmp(range.from, own.from) < 0) range.from = own.from;
    if (kv_slice_cmp(range.to, own.to) > 0) range.to = own.to;
    if (memory->failed || kv_slice_cmp(range.from, range.to) >= 0) return false;
    if (store_first(g->w->store, STORE_DATA, range, STORE_ASCENDING, &row) != KV_OK) return false;
    element_key_set(&from, row.key);
    element_key_advance(&from);
    row_key_set(&s->next, element_key_slice(&from));
    if (value_read(row.key, row.value, &v) != KV_OK || (v.expire_ms != 0 && v.expire_ms <= g->clock_ms)) return true;
    if (!stray_is(rule, row.key)) {
        s->set_aside++;
        return true;
    }
    s->strays++;
    propose(g, rule, row.key, &v, memory);
    return true;
}

bool stray_search_step(struct stray_search *s, struct group *g)
{
    const struct kv_key_rule *rule = rule_of(g);
    uint32_t end = rule == NULL ? 0 : rule->label_count * RANGES_PER_LABEL;
    struct kv_buf memory = {0};
    for (uint32_t seeks = 0; seeks < STEP_SEEKS && s->place < end; seeks++) {
        store_rows_release(g->w->store);
        if (visit(s, g, rule, &memory)) continue;
        s->place++;
        s->next.size = 0;
    }
    kv_buf_free(&memory);
    return s->place < end;
}
