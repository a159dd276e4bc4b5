#include "tests/unit/server/commands/complexity_forms.h"
#include "tests/unit/server/commands/complexity_store.h"

/* Compares the work of every data command at N and 10 N elements with the complexity that Redis documents. Where kvd
 * does more, the manual must say so. With COMPLEXITY_PRINT set, it prints all counts. */
enum { N = 1000, FACTOR = 10, SURVIVORS = 20, TIED_BYTES = 300, FORM_COUNT = sizeof forms / sizeof forms[0] };

struct scene {
    bool is_checkpointed; /* the additions are; the removals are always in the memtable */
    bool is_churned;      /* all but SURVIVORS of the elements, keys, consumers and groups are removed again */
    uint32_t size;
};

static char tied[TIED_BYTES + 1];

/* ---- the keys ---- */

static void set_text(size_t size)
{
    uint8_t *text = calloc(1, size);
    ck_assert_ptr_nonnull(text);
    run_words((struct kv_slice[]){kv_str("SET"), kv_str("text"), kv_slice(text, size)}, 3);
    apply_changes();
    free(text);
}

static void add(uint32_t i)
{
    command("SET key:%u 1", i);
    command("HSET hash m%05u 1", i);
    command("HSETEX timed PXAT 8000000%06u FIELDS 1 m%05u 1", i, i);
    command("SADD set m%05u", i);
    command("SADD twin m%05u", i);
    command("RPUSH list m%05u", i);
    command("ZADD zset %u m%05u", i, i);
    command("ZADD names 0 m%05u", i);
    command("GEOADD places %u.%03u 0 m%05u", i / 1000, i % 1000, i);
    command("XADD stream %u-1 f v", i);
    command("XGROUP CREATECONSUMER consumers all m%05u", i);
    command("XGROUP CREATE groups m%05u 0", i);
}

static void remove_again(uint32_t i, uint32_t size)
{
    command("DEL key:%u", i);
    command("HDEL hash m%05u", i);
    command("HDEL timed m%05u", i);
    command("SREM set m%05u", i);
    command("SREM twin m%05u", i);
    command("%s list", i < size / 2 ? "LPOP" : "RPOP");
    command("ZREM zset m%05u", i);
    command("ZREM names m%05u", i);
    command("ZREM places m%05u", i);
    command("XACK stream busy %u-1", i);
    command("XDEL stream %u-1", i);
    command("XGROUP DELCONSUMER consumers all m%05u", i);
    command("XGROUP DESTROY groups m%05u", i);
}

/* Long names of one score. They are added by one command. */
static void add_ties(uint32_t from, uint32_t count)
{
    enum { NAME_BYTES = TIED_BYTES + 16 };
    char(*names)[NAME_BYTES] = malloc(count * sizeof *names);
    struct kv_slice *words = malloc((2 + 2 * count) * sizeof *words);
    ck_assert(names != NULL && words != NULL);
    words[0] = kv_str("ZADD");
    words[1] = kv_str("ties");
    for (uint32_t i = 0; i < count; i++) {
        (void)snprintf(names[i], NAME_BYTES, "%sm%05u", tied, from + i);
        words[2 + 2 * i] = kv_str("0");
        words[3 + 2 * i] = kv_str(names[i]);
    }
    run_words(words, 2 + 2 * count);
    apply_changes();
    free(words);
    free(names);
}

/* In `stream` the group `idle` has read nothing. In `busy` all is pending, at `most` but for the entry of `one`. */
static void build(struct scene s)
{
    memset(tied, 't', TIED_BYTES);
    command("SADD few m00000 other");
    command("PFADD counter a b c");
    command("XGROUP CREATE stream busy 0 MKSTREAM");
    command("XGROUP CREATE stream idle 0");
    command("XADD consumers 0-1 f v");
    command("XGROUP CREATE consumers all 0");
    command("XREADGROUP GROUP all m00000 STREAMS consumers >");
    command("XADD groups 0-1 f v");
    for (uint32_t i = 0; i < s.size; i++) add(i);
    command("XREADGROUP GROUP busy most STREAMS stream >");
    command("XCLAIM stream busy one 0 %u-1", s.size / SURVIVORS * (SURVIVORS - 1));
    add_ties(s.is_churned ? s.size / 2 : 0, s.is_churned ? SURVIVORS : s.size);
    set_text((size_t)s.size * UNIT_BYTES);
    if (!s.is_churned) command("LPUSH list head");
    if (!s.is_churned) command("RPUSH list tail");
    if (s.is_checkpointed) checkpoint();
    if (!s.is_churned) return;
    for (uint32_t i = 0; i < s.size; i++)
        if (i % (s.size / SURVIVORS) != 0) remove_again(i, s.size);
    command("LPUSH list head");
    command("RPUSH list tail");
    set_text(UNIT_BYTES);
}

/* ---- measuring ---- */

static enum kv_op op_of(const struct form *f)
{
    enum kv_op op = kv_op_find(kv_slice(f->line, strcspn(f->line, " ")));
    ck_assert_msg(op != KV_OP_NONE, "%s is no command", f->line);
    return op;
}

static void expand(const char *line, struct scene s, char *out)
{
    uint32_t count = s.is_churned ? SURVIVORS : s.size;
    for (; *line != '\0'; line++) {
        if (*line == '#') out += sprintf(out, "%u", s.size / 2);
        else if (*line == '@') out += sprintf(out, "m%05u", s.size / 2);
        else if (*line == '%') out += sprintf(out, "%u", count / 2);
        else if (*line == '&') out += sprintf(out, "%u", count - 1);
        else if (*line == '=') out += sprintf(out, "%s", tied);
        else *out++ = *line;
    }
    *out = '\0';
}

static void run_form(const struct form *f, struct scene s)
{
    char line[512];
    struct kv_slice words[WORDS_MAX];
    struct kv_buf dump = {0};
    expand(f->line, s, line);
    uint32_t count = split(line, words);
    assert(count > 0);
    struct kv_slice *last = &words[count - 1];
    if (last->data[0] == '^') {
        struct resp_value v;
        run_words((struct kv_slice[]){kv_str("DUMP"), kv_slice(last->data + 1, last->size - 1)}, 2);
        struct kv_slice bytes = kv_buf_slice(&reply);
        ck_assert_int_eq(resp_next(&bytes, SIZE_MAX, &v), KV_OK);
        kv_buf_append_slice(&dump, v.text);
        *last = kv_buf_slice(&dump);
        take_work();
    }
    run_words(words, count);
    kv_buf_free(&dump);
}

static uint64_t measure(const struct form *f, struct scene s)
{
    enum kv_op op = op_of(f);
    take_work();
    if (op == KV_OP_DBSIZE || op == KV_OP_KVCOUNT) counted_count();
    else if (op == KV_OP_KEYS) counted_scan(UINT32_MAX);
    else if (op == KV_OP_SCAN || op == KV_OP_KVSCAN) counted_scan(SCAN_ROWS);
    else if (op == KV_OP_RANDOMKEY) counted_scan(1);
    else run_form(f, s);
    return take_work();
}

/* The first read of removed rows pays for their removal, so it does not count. */
static void measure_all(struct scene s, uint64_t work[FORM_COUNT])
{
    counted_open();
    build(s);
    for (int round = s.is_churned ? 0 : 2; round < 3; round++)
        for (size_t i = 0; i < FORM_COUNT; i++)
            if (!kv_op_has(op_of(&forms[i]), KV_CMD_FLUSH)) work[i] = measure(&forms[i], s);
    counted_flush();
    uint64_t flush_work = take_work();
    for (size_t i = 0; i < FORM_COUNT; i++)
        if (kv_op_has(op_of(&forms[i]), KV_CMD_FLUSH)) work[i] = flush_work;
    counted_close();
}

static enum growth expected_of(const struct form *f, struct scene s)
{
    enum growth growth = f->ours == AS_REDIS ? f->redis : f->ours;
    if (growth == RECENT) return s.is_checkpointed && !s.is_churned ? LOGARITHMIC : LINEAR;
    return s.is_churned ? CONSTANT : growth;
}

/* Trees get deeper even for a constant number of rows, and a lookup may end anywhere in a leaf of a rank tree. A linear
 * form must really grow: otherwise it tests nothing, or is no exception any more. */
static bool fits(enum growth growth, uint64_t small, uint64_t large)
{
    enum { CONSTANT_SLACK = 20, LOGARITHMIC_SLACK = 150 };
    if (growth == LINEAR) return large >= small * FACTOR / 2 && large <= small * (FACTOR + 2);
    return large <= small + small / 2 + (growth == CONSTANT ? CONSTANT_SLACK : LOGARITHMIC_SLACK) && large < small + N;
}

START_TEST(work_grows_as_documented)
{
    static uint64_t small[FORM_COUNT], large[FORM_COUNT];
    struct scene s = {.is_checkpointed = _i & 1, .is_churned = _i & 2, .size = N};
    server_limits = server_limits_default;
    server_limits.string_piece_bytes = 4 * UNIT_BYTES; /* so that the smaller string has many pieces too */
    /* Many rows must be removed between two survivors, also at the smaller size. */
    if (s.is_churned) server_limits.stream_block_bytes = server_limits_least.stream_block_bytes;
    measure_all(s, small);
    s.size *= FACTOR;
    measure_all(s, large);
    uint32_t misfits = 0;
    for (size_t i = 0; i < FORM_COUNT; i++) {
        bool is_misfit = !fits(expected_of(&forms[i], s), small[i], large[i]);
        misfits += is_misfit;
        if (is_misfit || getenv("COMPLEXITY_PRINT") != NULL)
            (void)fprintf(stderr, "%d %7lu %7lu %s%s\n", _i, (unsigned long)small[i], (unsigned long)large[i],
                          forms[i].line, is_misfit ? "   <- not in its class" : "");
    }
    ck_assert_uint_eq(misfits, 0);
}
END_TEST

/* A script costs what its commands do. */
static bool is_data_command(enum kv_op op)
{
    if (kv_op_is_redis(op)) return kv_op_group(op) != KV_CMD_GROUP_SCRIPTING;
    return kv_op_has(op, KV_CMD_MULTI | KV_CMD_RANGE | KV_CMD_FLUSH) && kv_op_right(op) != KV_CMD_RIGHT_ADMIN;
}

START_TEST(every_data_command_has_a_form)
{
    bool has_form[KV_OP_CODE_MAX + 1] = {false};
    for (size_t i = 0; i < FORM_COUNT; i++) has_form[op_of(&forms[i])] = true;
    for (uint32_t op = 0; op <= KV_OP_CODE_MAX; op++)
        if (is_data_command((enum kv_op)op) && !has_form[op])
            ck_abort_msg("%s has no form in complexity_forms.h", kv_op_info(op)->name);
}
END_TEST

/* The first column of the manual's table of exceptions names exactly the commands that have one. */
START_TEST(the_manual_names_the_exceptions)
{
    bool is_named[KV_OP_CODE_MAX + 1] = {false}, is_exception[KV_OP_CODE_MAX + 1] = {false}, is_inside = false;
    FILE *manual = fopen("docs/reference/collections.md", "r");
    ck_assert_ptr_nonnull(manual);
    for (char line[1024]; fgets(line, sizeof line, manual) != NULL;) {
        if (line[0] == '#') is_inside = strcmp(line, "### Where kvd does more than Redis\n") == 0;
        if (!is_inside || line[0] != '|') continue;
        line[1 + strcspn(line + 1, "|")] = '\0';
        for (const char *at = line; *at != '\0';) {
            size_t size = strspn(at, "ABCDEFGHIJKLMNOPQRSTUVWXYZ_");
            is_named[kv_op_find(kv_slice(at, size))] = true;
            at += size > 0 ? size : 1;
        }
    }
    (void)fclose(manual);
    for (size_t i = 0; i < FORM_COUNT; i++) is_exception[op_of(&forms[i])] |= forms[i].ours > forms[i].redis;
    for (uint32_t op = 1; op <= KV_OP_CODE_MAX; op++)
        if (is_named[op] != is_exception[op])
            ck_abort_msg("%s is %s", kv_op_info(op)->name, is_named[op] ? "no exception" : "missing in the manual");
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("complexity");
    TCase *tc = tcase_create("complexity");
    suite_add_tcase(suite, tc);
    tcase_add_loop_test(tc, work_grows_as_documented, 0, 4);
    tcase_add_test(tc, every_data_command_has_a_form);
    tcase_add_test(tc, the_manual_names_the_exceptions);
    tcase_set_timeout(tc, 120);
    return unit_finish(suite);
}
