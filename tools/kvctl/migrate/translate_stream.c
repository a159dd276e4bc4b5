/* The stream commands of a replication stream. Where the effect depends on the consumer groups, a Lua script decides it
 * inside the transaction. Each script has the stream as its only key. */
#include "client/base/text.h"
#include "tools/kvctl/migrate/translate.h"

enum { SCRIPT_IDS_MAX = 256 };

/* Ids have two 64-bit parts, which the numbers of Lua cannot hold. A group is a row of XINFO GROUPS: its name is at 2,
 * the number of its pending entries at 6, its last id at 8, and the number of entries that it has read at 10. */
#define LUA_PRELUDE                                                                                                    \
    "local call, key = redis.call, KEYS[1]\n"                                                                          \
    "local function padded(id)\n"                                                                                      \
    "  local ms, sequence = id:match('(%d+)%-?(%d*)')\n"                                                               \
    "  return ('0'):rep(20 - #ms) .. ms .. ('0'):rep(20 - #sequence) .. sequence\n"                                    \
    "end\n"                                                                                                            \
    "local function whole(id) return id:find('-', 1, true) and id or id .. '-0' end\n"

/* ARGV[1] is the policy. DELREF takes an entry out of all groups; ACKED keeps one that a group still needs. */
#define LUA_RELEASE                                                                                                    \
    "local groups = ARGV[1] == 'KEEPREF' and {} or call('XINFO', 'GROUPS', key)\n"                                     \
    "local function is_unread(id)\n"                                                                                   \
    "  for _, g in ipairs(groups) do if padded(g[8]) < padded(id) then return true end end\n"                          \
    "end\n"                                                                                                            \
    "local function release(id)\n"                                                                                     \
    "  for _, g in ipairs(groups) do\n"                                                                                \
    "    if g[6] > 0 and ARGV[1] == 'DELREF' then call('XACK', key, g[2], id) end\n"                                   \
    "    if g[6] > 0 and ARGV[1] == 'ACKED' and call('XPENDING', key, g[2], id, id, 1)[1] then return false end\n"     \
    "  end\n"                                                                                                          \
    "  return ARGV[1] ~= 'ACKED' or not is_unread(id)\n"                                                               \
    "end\n"

/* policy command group id..; XACKDEL deletes only what was pending in its group. */
static const char delete_script[] =
    LUA_PRELUDE LUA_RELEASE "for i = 4, #ARGV do\n"
                            "  local id = whole(ARGV[i])\n"
                            "  if (ARGV[2] == 'XDELEX' or call('XACK', key, ARGV[3], id) == 1) and release(id) then\n"
                            "    call('XDEL', key, id)\n"
                            "  end\n"
                            "end\n";

/* policy MAXLEN|MINID threshold. The entries before the first one that stays go with XTRIM, since XDEL would make the
 * lag of groups unknown. With ACKED, the source's result also depends on how it has packed its entries into nodes,
 * which no command reveals. So `migrate finish` compares such streams (migration_verify_trims()). */
static const char trim_script[] =
    LUA_PRELUDE LUA_RELEASE "local length, from, has_kept = call('XLEN', key), '-', false\n"
                            "local function is_due(id)\n"
                            "  if ARGV[1] == 'ACKED' and is_unread(id) then return false end\n"
                            "  if ARGV[2] == 'MAXLEN' then return length > tonumber(ARGV[3]) end\n"
                            "  return padded(id) < padded(ARGV[3])\n"
                            "end\n"
                            "while from do\n"
                            "  local page = call('XRANGE', key, from, '+', 'COUNT', 16)\n"
                            "  from = page[16] and '(' .. page[16][1]\n"
                            "  for _, entry in ipairs(page) do\n"
                            "    if not is_due(entry[1]) then from = nil break end\n"
                            "    if release(entry[1]) then\n"
                            "      if has_kept then call('XDEL', key, entry[1]) end\n"
                            "      length = length - 1\n"
                            "    elseif not has_kept then\n"
                            "      has_kept = true\n"
                            "      call('XTRIM', key, 'MAXLEN', length)\n"
                            "    end\n"
                            "  end\n"
                            "end\n"
                            "call('XTRIM', key, 'MAXLEN', length)\n";

/* group consumer id. Listing the groups takes time for each, so an entry that is not pending is presumed new. Only
 * after an XCLAIM with FORCE does the group then read another entry, which is taken back. */
static const char deliver_script[] =
    "local call, key, name, id = redis.call, KEYS[1], ARGV[1], ARGV[3]\n"
    "local function group()\n"
    "  for _, g in ipairs(call('XINFO', 'GROUPS', key)) do if g[2] == name then return g end end\n"
    "end\n"
    "if call('XPENDING', key, name, id, id, 1)[1] and group()[8] == id then return end\n"
    "local read = call('XREADGROUP', 'GROUP', name, ARGV[2], 'COUNT', 1, 'NOACK', 'STREAMS', key, '>')\n"
    "if read and read[1][2][1][1] ~= id then\n"
    "  call('XGROUP', 'SETID', key, name, id, 'ENTRIESREAD', (group()[10] or 0) - 1)\n"
    "end\n";

/* group mode count|'' FORCE|'' id..; as in an RDB file, the consumer with the empty name gets the entries. An entry
 * that was deleted from its stream is passed over. */
static const char nack_script[] =
    LUA_PRELUDE "for i = 5, #ARGV do\n"
                "  local id, count = whole(ARGV[i]), ARGV[3]\n"
                "  local old = call('XPENDING', key, ARGV[1], id, id, 1)[1]\n"
                "  if count == '' and ARGV[2] == 'FATAL' then count = '9223372036854775807' end\n"
                "  if count == '' and not old then count = 0 end\n"
                "  if count == '' and ARGV[2] == 'SILENT' and old[4] < 2^53 then count = math.max(old[4] - 1, 0) end\n"
                "  if (old or ARGV[4] == 'FORCE') and call('XRANGE', key, id, id)[1] then\n"
                "    call('XCLAIM', key, ARGV[1], '', 0, id, 'TIME', 0, 'RETRYCOUNT', count == '' and -1 or count,\n"
                "         'FORCE', 'JUSTID')\n"
                "  end\n"
                "end\n";

static void script_append(struct transaction *out, const char *script, struct kv_slice key, const struct kv_slice *args,
                          uint32_t count)
{
    transaction_command(out, KV_OP_EVAL, (struct kv_slice[]){kv_str(script), kv_str("1"), key}, 3);
    for (uint32_t i = 0; i < count; i++) transaction_put(out, args[i]);
}

/* The words are in upper case, for the scripts. Empty: it is none of them. */
static struct kv_slice one_of(struct kv_slice word, const char *a, const char *b, const char *c)
{
    return kv_str(word_is(word, a) ? a : word_is(word, b) ? b : c != NULL && word_is(word, c) ? c : "");
}

/* The source makes an approximate trim exact but leaves its LIMIT in, which only a replica accepts. KEEPREF is the
 * default, and the ids of IDMP only prevent duplicates. The source replaces the id `*` if it has added the entry, and
 * leaves it in a duplicate, which neither adds nor trims. */
const char *translate_xadd(const struct write *w, uint64_t wall_ms, struct transaction *out)
{
    (void)wall_ms;
    enum { POLICY, STRATEGY, THRESHOLD };
    struct kv_slice trim[] = {kv_str(""), kv_str(""), kv_str("")};
    uint32_t at = 1;
    bool is_idempotent = false;
    for (; at < w->count; at++) {
        struct kv_slice word = w->args[at];
        is_idempotent = is_idempotent || word_is(word, "IDMP") || word_is(word, "IDMPAUTO");
        if (word_is(word, "LIMIT") || word_is(word, "IDMPAUTO")) at++;
        else if (word_is(word, "IDMP")) at += 2;
        else if (word_is(word, "KEEPREF") || word_is(word, "NOMKSTREAM")) continue;
        else if (word_is(word, "DELREF") || word_is(word, "ACKED"))
            trim[POLICY] = one_of(word, "DELREF", "ACKED", NULL);
        else if ((word_is(word, "MAXLEN") || word_is(word, "MINID")) && at + 1 < w->count) {
            trim[STRATEGY] = one_of(word, "MAXLEN", "MINID", NULL);
            at += at + 2 < w->count && (word_is(w->args[at + 1], "=") || word_is(w->args[at + 1], "~")) ? 2 : 1;
            trim[THRESHOLD] = w->args[at];
        } else break;
    }
    bool adds = word_is(w->name, "XADD"), trims = trim[STRATEGY].size > 0;
    if (adds ? at >= w->count : !trims || at != w->count) return translate_malformed;
    if (adds && is_idempotent && word_is(w->args[at], "*")) return NULL;
    bool needs_script = trims && trim[POLICY].size > 0;
    struct kv_slice head[] = {w->args[0], trim[STRATEGY], trim[THRESHOLD]};
    if (adds || !needs_script)
        transaction_command(out, adds ? KV_OP_XADD : KV_OP_XTRIM, head, trims && !needs_script ? 3 : 1);
    for (; at < w->count; at++) transaction_put(out, w->args[at]);
    if (needs_script) script_append(out, trim_script, w->args[0], trim, 3);
    return NULL;
}

/* What XDELEX, XACKDEL and XNACK have in any order: IDS count id.., and options. */
struct id_list {
    const struct kv_slice *ids;
    uint32_t count;
    struct kv_slice policy, mode, retry_count, force;
};

static bool id_list_parse(const struct write *w, uint32_t at, struct id_list *out)
{
    *out = (struct id_list){
        .policy = kv_str("KEEPREF"), .mode = kv_str(""), .retry_count = kv_str(""), .force = kv_str("")};
    for (; at < w->count; at++) {
        struct kv_slice word = w->args[at], policy = one_of(word, "KEEPREF", "DELREF", "ACKED");
        struct kv_slice mode = one_of(word, "SILENT", "FAIL", "FATAL");
        uint64_t count = 0;
        if (policy.size > 0) out->policy = policy;
        else if (mode.size > 0) out->mode = mode;
        else if (word_is(word, "FORCE")) out->force = kv_str("FORCE");
        else if (at + 1 == w->count) return false;
        else if (word_is(word, "RETRYCOUNT")) out->retry_count = w->args[++at];
        else if (word_is(word, "IDS") && kv_parse_u64(w->args[++at], &count) && count < w->count - at) {
            out->ids = w->args + at + 1;
            out->count = (uint32_t)count;
            at += out->count;
        } else return false;
    }
    return out->count > 0;
}

static void id_scripts_append(struct transaction *out, const char *script, struct kv_slice key,
                              const struct kv_slice *args, uint32_t count, const struct id_list *list)
{
    for (uint32_t i = 0; i < list->count; i++) {
        if (i % SCRIPT_IDS_MAX == 0) script_append(out, script, key, args, count);
        transaction_put(out, list->ids[i]);
    }
}

/* XDELEX key .., XACKDEL key group .. */
const char *translate_xdelex(const struct write *w, uint64_t wall_ms, struct transaction *out)
{
    (void)wall_ms;
    bool acks = word_is(w->name, "XACKDEL");
    struct id_list list;
    if (!id_list_parse(w, acks ? 2 : 1, &list)) return translate_malformed;
    struct kv_slice args[] = {list.policy, kv_str(acks ? "XACKDEL" : "XDELEX"), acks ? w->args[1] : kv_str("")};
    id_scripts_append(out, delete_script, w->args[0], args, 3, &list);
    return NULL;
}

/* XNACK key group .. */
const char *translate_xnack(const struct write *w, uint64_t wall_ms, struct transaction *out)
{
    (void)wall_ms;
    struct id_list list;
    if (!id_list_parse(w, 2, &list) || list.mode.size == 0) return translate_malformed;
    struct kv_slice args[] = {w->args[1], list.mode, list.retry_count, list.force};
    id_scripts_append(out, nack_script, w->args[0], args, 4, &list);
    return NULL;
}

/* XCLAIM key group consumer 0 id TIME ms RETRYCOUNT count FORCE JUSTID LASTID id
 * Redis 7.0 sends only this for a delivery by XREADGROUP. LASTID moves the group but does not count the entry as read,
 * which the lag needs. So if the entry is new to the group, the group first reads it. */
const char *translate_xclaim(const struct write *w, uint64_t wall_ms, struct transaction *out)
{
    (void)wall_ms;
    enum { GROUP = 1, CONSUMER = 2, ID = 4, COUNT = 8, LAST_ID = 12, WORDS };
    if (w->count <= ID) return translate_malformed;
    if (w->count == WORDS && word_is(w->args[COUNT], "1") && kv_slice_eq(w->args[ID], w->args[LAST_ID]))
        script_append(out, deliver_script, w->args[0],
                      (struct kv_slice[]){w->args[GROUP], w->args[CONSUMER], w->args[ID]}, 3);
    transaction_command(out, KV_OP_XCLAIM, w->args, w->count);
    return NULL;
}
