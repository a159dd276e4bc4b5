/* The rank tree of sorted sets. Replies are compared with those of a twin at feature level 2, which has no tree. */
#include <sodium.h>
#include <stdarg.h>

#include "client/base/hash.h"
#include "client/wire/resp.h"
#include "server/commands/collection/zset_node.h"
#include "tests/sim/commands/model.h"
#include "tests/sim/rank_check.h"
#include "tests/unit/unit.h"

enum { ARGS_MAX = 1002, NAME_BYTES = 320 };

struct subject {
    struct model model;
    uint32_t feature;
    bool is_coordinator;
    struct exec_unranked unranked;
    struct kv_buf reply;
    uint32_t rows_read, rows_written; /* by the last command */
};
static struct subject ranked, twin;
static uint64_t dice;

static uint32_t below(uint32_t n)
{
    return (uint32_t)(kv_random_next(&dice) % n);
}

static void begin(void)
{
    ranked = (struct subject){.feature = 3};
    twin = (struct subject){.feature = 2};
    model_init(&ranked.model, KV_KEY_HASH);
    model_init(&twin.model, KV_KEY_HASH);
}

static void end(void)
{
    struct subject *both[] = {&ranked, &twin};
    for (size_t i = 0; i < 2; i++) {
        model_clear(&both[i]->model);
        kv_buf_free(&both[i]->reply);
        kv_buf_free(&both[i]->unranked.key);
    }
    server_limits = server_limits_default;
}

static void run_words(struct subject *s, const struct kv_slice *words, uint32_t count)
{
    struct kv_buf rows = {0};
    struct exec x = model_context(&s->model);
    kv_buf_clear(&s->reply);
    x.reply = &s->reply;
    x.rows = &rows;
    x.feature = s->feature;
    x.reaches_all_keys = s->is_coordinator;
    x.unranked = &s->unranked;
    if (exec_run(&x, kv_op_find(words[0]), words + 1, count - 1) != KV_OK) ck_abort_msg("a command failed");
    for (uint32_t i = 0; i < x.op_count; i++)
        if (overlay_apply(&s->model.rows, &x.ops[i]) == NULL) ck_abort_msg("out of memory");
    s->rows_read = x.work;
    s->rows_written = x.op_count;
    exec_free(&x);
    kv_buf_free(&rows);
}

static void run(struct subject *s, const char *text)
{
    static struct kv_slice words[ARGS_MAX];
    uint32_t count = 0;
    do {
        words[count] = kv_slice(text, strcspn(text, " "));
        text += words[count++].size;
    } while (*text++ == ' ' && count < ARGS_MAX);
    run_words(s, words, count);
}

/* Runs it on the subject, and with `compares` also on the twin. */
__attribute__((format(printf, 2, 3))) static void say(bool compares, const char *format, ...)
{
    static char text[ARGS_MAX * NAME_BYTES];
    va_list list;
    va_start(list, format);
    (void)vsnprintf(text, sizeof text, format, list);
    va_end(list);
    run(&ranked, text);
    if (ranked.reply.data[0] == '-') ck_abort_msg("%.80s: %.80s", text, ranked.reply.data);
    if (!compares) return;
    run(&twin, text);
    if (!kv_slice_eq(kv_buf_slice(&ranked.reply), kv_buf_slice(&twin.reply)))
        ck_abort_msg("replies differ: %.80s", text);
}

static bool replied(int64_t number)
{
    char text[32];
    (void)snprintf(text, sizeof text, ":%lld\r\n", (long long)number);
    return kv_slice_eq(kv_buf_slice(&ranked.reply), kv_str(text));
}

/* The subject holds one key. */
static struct rank_check checked_tree(void)
{
    struct rank_check check = {0};
    size_t skipped = element_prefix_size(KV_KEY_HASH);
    const enum store_class classes[] = {STORE_DATA, STORE_ELEMENTS};
    for (size_t i = 0; i < 2; i++) {
        for (const struct overlay_change *c = ranked.model.rows.first; c != NULL; c = c->next) {
            const struct store_row *row = &c->op.row;
            struct value head;
            struct kv_slice payload;
            if (c->op.kind != STORE_PUT || row->class != classes[i]) continue;
            if (i == 0 && value_read(row->key, row->value, &head) == KV_OK) rank_check_head(&check, &head);
            if (i == 1 && row_unseal(row->key, row->value, &payload) == KV_OK)
                rank_check_add(&check, kv_slice(row->key.data + skipped, row->key.size - skipped), payload);
        }
    }
    const char *why = rank_check_end(&check);
    if (why != NULL) ck_abort_msg("the tree %s", why);
    return check;
}

static void assert_balanced(const struct rank_check *tree, uint64_t leaf_members_max)
{
    uint32_t children = server_limits.rank_node_children;
    ck_assert_uint_le(tree->leaf_members_max, leaf_members_max);
    ck_assert_uint_le(tree->children_max, children);
    ck_assert_uint_ge(tree->children_min, children / 4 < 2 ? 2 : children / 4);
}

static uint32_t step_while_asked(void)
{
    uint32_t steps = 0;
    for (; ranked.unranked.is_set; steps++) {
        ranked.unranked.is_set = false;
        say(false, "KVRANKSTEP z");
        ck_assert_uint_lt(steps, 10000);
    }
    return steps;
}

/* ---- random commands ---- */

static struct {
    uint32_t names, scores;
    int padding; /* of each other name, in front */
} shape;

static const char *name(void)
{
    static char texts[2][NAME_BYTES];
    static int turn;
    uint32_t number = below(shape.names);
    (void)snprintf(texts[turn ^= 1], NAME_BYTES, "%0*u", number % 2 == 0 ? shape.padding + (int)(number % 3) : 1,
                   number);
    return texts[turn];
}

static void say_many(const char *command, bool has_scores)
{
    struct kv_buf text = {0};
    for (uint32_t left = 1 + below(below(8) == 0 ? 200 : 3); left > 0; left--) {
        char score[16];
        (void)snprintf(score, sizeof score, " %u ", below(shape.scores));
        kv_buf_append_text(&text, has_scores ? score : " ");
        kv_buf_append_text(&text, name());
    }
    say(true, "%s%.*s", command, (int)text.size, (const char *)text.data);
    kv_buf_free(&text);
}

static void write_something(bool grows)
{
    uint32_t at = below(shape.names / 2), width = below(below(8) == 0 ? shape.names : 4), score = below(shape.scores);
    switch (below(grows ? 40 : 9)) {
    case 0: say(true, "ZPOPMIN z %u", width); break;
    case 1: say(true, "ZPOPMAX z %u", width); break;
    case 2: say(true, "ZREMRANGEBYRANK z %u %u", at, at + width); break;
    case 3: say(true, "ZREMRANGEBYSCORE z (%u %u", score, score + width); break;
    case 4: say(true, "ZRANGESTORE z z %u -1", width); break;
    case 5: say(true, "ZREMRANGEBYLEX z [%u [%u", at, at + width); break;
    case 6:
    case 7: say_many("ZREM z", false); break;
    default: say_many("ZADD z", true);
    }
}

static void read_everything(void)
{
    uint32_t at = below(shape.names / 2), low = below(shape.scores), high = low + below(shape.scores);
    say(true, "ZRANK z %s", name());
    say(true, "ZREVRANK z %s", name());
    say(true, "ZRANGE z %u %u WITHSCORES", at, at + below(5));
    say(true, "ZREVRANGE z %u %u", at, at + below(5));
    say(true, "ZCOUNT z %s%u %s%u", below(2) ? "(" : "", low, below(2) ? "(" : "", high);
    say(true, "ZLEXCOUNT z %c%s %c%s", "(["[below(2)], name(), "(["[below(2)], name());
    say(true, "ZRANGEBYSCORE z %u %u LIMIT %u %d", low, high, below(at + 1), (int)below(5) - 1);
    say(true, "ZREVRANGEBYSCORE z +inf %u LIMIT %u 3", low, below(at + 1));
    say(true, "ZRANGEBYLEX z (%s + LIMIT %u 3", name(), below(at + 1));
    say(true, "ZREVRANGEBYLEX z [%s - LIMIT %u 3", name(), below(at + 1));
}

/* A write reads few rows of a leaf that it cuts. Pending changes can fill a leaf with more; then a step is due. */
static uint64_t leaf_members_bound(void)
{
    if (server_limits.rank_pending_bytes == 0) return server_limits.rank_leaf_members;
    return ranked.unranked.is_set ? UINT64_MAX : zset_leaf_members_max();
}

START_TEST(replies_agree_and_the_tree_stays_right_and_balanced)
{
    uint32_t height_max = 0, steps = 0;
    for (uint64_t seed = 0; seed < (uint64_t)unit_sized(24, 1000); seed++) {
        dice = seed;
        begin();
        server_limits.rank_leaf_members = 1 + below(8);
        server_limits.rank_node_children = 4 + below(10);
        server_limits.rank_pending_bytes = below(3) * below(200);
        server_limits.rank_step_rows = 1 + below(40);
        server_limits.element_page_rows = 1 + below(64);
        shape.names = 600;
        shape.scores = (uint32_t[]){1, 5, 1000}[seed % 3];
        shape.padding = (int[]){1, 250, 256, 300}[seed / 3 % 4];
        bool starts_old = seed / 12 % 2 == 1;
        for (uint32_t round = 0; round < 120; round++) {
            ranked.feature = starts_old && (round < 30 || below(4) == 0) ? 2 : 3;
            ranked.is_coordinator = starts_old && below(4) == 0;
            write_something(round % 60 < 40);
            if (round % 3 != 0) continue;
            read_everything();
            struct rank_check tree = checked_tree();
            if (!starts_old) assert_balanced(&tree, leaf_members_bound());
            if (tree.height > height_max) height_max = tree.height;
            if (ranked.feature != 3 || below(3) != 0) continue;
            steps += step_while_asked();
            tree = checked_tree();
            if (!starts_old) assert_balanced(&tree, leaf_members_bound());
        }
        end();
    }
    ck_assert_uint_ge(height_max, 4);
    ck_assert_uint_gt(steps, 0);
}
END_TEST

/* ---- cost, under the default limits ---- */

enum { MEMBERS = 20000, FEW_ROWS = 200 };

static void assert_cheap_reads(uint32_t members)
{
    for (uint32_t at = 0; at < members; at += 97) {
        say(false, "ZRANGE z %u %u", at, at + 2);
        ck_assert_uint_le(ranked.rows_read, FEW_ROWS);
        say(false, "ZREVRANGE z %u %u", at, at + 2);
        ck_assert_uint_le(ranked.rows_read, FEW_ROWS);
        say(false, "ZCOUNT z %u 19000", at);
        ck_assert_uint_le(ranked.rows_read, FEW_ROWS);
        say(false, "ZRANGEBYSCORE z (0 +inf LIMIT %u 3", at);
        ck_assert_uint_le(ranked.rows_read, FEW_ROWS);
        say(false, "ZRANGE z 19000 0 BYSCORE REV LIMIT %u 3", at);
        ck_assert_uint_le(ranked.rows_read, FEW_ROWS);
    }
}

static void assert_cheap_ranks(uint32_t stride)
{
    for (uint32_t i = 0; i < MEMBERS / stride; i += 13) {
        say(false, "ZRANK z m%u", i * stride);
        ck_assert(replied(i));
        ck_assert_uint_le(ranked.rows_read, 80);
    }
    assert_cheap_reads(MEMBERS / stride);
}

static uint32_t in_order(int order, uint32_t i)
{
    const uint32_t orders[] = {i, MEMBERS - 1 - i, i % 2 == 0 ? i / 2 : MEMBERS - 1 - i / 2, i * 7919 % MEMBERS};
    return orders[order];
}

START_TEST(any_order_of_writes_leaves_cheap_reads)
{
    uint64_t written = 0;
    begin();
    for (uint32_t i = 0; i < MEMBERS; i++) {
        say(false, "ZADD z %u m%u", in_order(_i, i), in_order(_i, i));
        written += ranked.rows_written;
    }
    ck_assert_uint_le(written, 4 * MEMBERS); /* three without a tree */
    struct rank_check tree = checked_tree();
    assert_balanced(&tree, server_limits.rank_leaf_members);
    assert_cheap_ranks(1);
    for (uint32_t i = 0; i < MEMBERS; i++)
        if (in_order(_i, i) % 100 != 0) say(false, "ZREM z m%u", in_order(_i, i));
    tree = checked_tree();
    ck_assert_uint_eq(tree.height, 1);
    ck_assert_uint_le(tree.leaves, 20);
    assert_cheap_ranks(100);
    ck_assert(!ranked.unranked.is_set);
    end();
}
END_TEST

static void fill_old_set(void)
{
    begin();
    ranked.feature = 2;
    for (uint32_t i = 0; i < MEMBERS; i++) say(false, "ZADD z %u m%u", i, i);
    ck_assert_uint_eq(checked_tree().height, 0);
    ranked.feature = 3;
}

START_TEST(an_old_set_gains_its_tree_in_bounded_steps)
{
    fill_old_set();
    server_limits.rank_step_rows = 2000;
    say(false, "ZRANGE z 0 9");
    ck_assert(!ranked.unranked.is_set);
    uint32_t steps = 0;
    for (;; steps++) {
        say(false, "ZRANK z m15000");
        ck_assert(replied(15000));
        if (!ranked.unranked.is_set) break;
        ck_assert(kv_slice_eq(kv_buf_slice(&ranked.unranked.key), kv_str("z")));
        say(false, "KVRANKSTEP z");
        ck_assert_uint_le(ranked.rows_read, 2400);
        ranked.unranked.is_set = false;
        ck_assert_uint_le(steps, 11);
    }
    ck_assert_uint_ge(steps, 8);
    assert_cheap_ranks(1);
    say(false, "KVRANKSTEP z");
    ck_assert_uint_eq(ranked.rows_written, 0);
    end();
}
END_TEST

static void add_large_member(uint32_t score, size_t size)
{
    static char member[32 << 10];
    char text[16];
    (void)snprintf(text, sizeof text, "%u", score);
    memset(member, 'x', size);
    memcpy(member, text, strlen(text));
    run_words(&ranked, (struct kv_slice[]){kv_str("ZADD"), kv_str("z"), kv_str(text), kv_slice(member, size)}, 4);
    ck_assert(replied(1));
}

/* A coordinator would have to fetch them, and a step holds the loop while it reads. */
START_TEST(large_members_are_read_only_by_steps_and_few_at_a_time)
{
    enum { LARGE_MEMBERS = 400, MEMBER_KIB = 20 };
    begin();
    for (uint32_t i = 0; i < LARGE_MEMBERS; i++) {
        add_large_member(i, MEMBER_KIB << 10);
        ck_assert_uint_le(ranked.rows_read, 2);
    }
    server_limits.rank_step_rows = 100 * MEMBER_KIB;
    server_limits.element_page_rows = _i == 0 ? 64 : 1;
    if (_i == 1) server_limits.rank_step_rows = 1;
    ck_assert_uint_ge(step_while_asked(), 2);
    struct rank_check tree = checked_tree();
    ck_assert_uint_le(tree.leaf_members_max, zset_leaf_members_max());
    say(false, "ZCOUNT z 100 299");
    ck_assert(replied(200));
    end();
}
END_TEST

START_TEST(a_tree_that_lacks_a_node_is_rebuilt)
{
    fill_old_set();
    say(false, "ZADD z -1 first");
    ck_assert_uint_le(ranked.rows_read, 300);
    ck_assert_uint_gt(step_while_asked(), 0);
    struct element_key node;
    struct kv_key key;
    ck_assert_int_eq(kv_key_encode(&ranked.model.rule, kv_str("z"), &key), KV_OK);
    element_prefix(KV_KEY_HASH, kv_key_slice(&key), &node);
    element_key_add_u8(&node, TAG_TREE);
    element_key_add_u64(&node, 0);
    struct store_op removal = {.kind = STORE_DELETE, .row = {.class = STORE_ELEMENTS, .key = element_key_slice(&node)}};
    ck_assert_ptr_nonnull(overlay_apply(&ranked.model.rows, &removal));
    server_limits.rank_pending_bytes = 0;
    say(false, "ZREM z first");
    say(false, "ZRANK z m100");
    ck_assert(replied(100));
    ck_assert_uint_gt(step_while_asked(), 0);
    ck_assert_uint_ge(checked_tree().height, 2);
    assert_cheap_ranks(1);
    end();
}
END_TEST

int main(void)
{
    if (sodium_init() < 0) return 1;
    Suite *suite = suite_create("rank");
    TCase *tests = tcase_create("rank");
    tcase_set_timeout(tests, 600);
    tcase_add_test(tests, replies_agree_and_the_tree_stays_right_and_balanced);
    tcase_add_loop_test(tests, any_order_of_writes_leaves_cheap_reads, 0, 4);
    tcase_add_test(tests, an_old_set_gains_its_tree_in_bounded_steps);
    tcase_add_test(tests, a_tree_that_lacks_a_node_is_rebuilt);
    tcase_add_loop_test(tests, large_members_are_read_only_by_steps_and_few_at_a_time, 0, 2);
    suite_add_tcase(suite, tests);
    return unit_finish(suite);
}
