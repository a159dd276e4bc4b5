#ifndef TESTS_COMPLEXITY_STORE_H
#define TESTS_COMPLEXITY_STORE_H
#include <stdarg.h>

#include "client/wire/resp.h"
#include "server/commands/exec.h"
#include "server/commands/types/pieces.h"
#include "storage/store/store_impl.h"
#include "tests/unit/storage/store/node.h"
#include "tests/unit/unit.h"

/* Runs commands on a real store and counts their work: one for each row read, passed or written, and one for each
 * UNIT_BYTES of those rows. */
enum { UNIT_BYTES = 64, WORDS_MAX = 12, SCAN_ROWS = 10, CLOCK_MS = 1000000 };

static struct node node;
static uint64_t applied, rows_counted, bytes_counted;
static struct kv_buf reply, new_rows;
static struct exec_unranked unranked;
static struct exec exec;
static struct kv_key first_key, last_key;

static enum kv_err counted_get_row(struct exec_state *s, struct store_row *row)
{
    (void)s;
    enum kv_err err = store_get(node.store, row->class, row->key, row->sub, &row->value);
    rows_counted++;
    if (err == KV_OK) bytes_counted += row->value.size;
    return err;
}

static enum kv_err counted_get(struct exec_state *s, struct kv_slice key, struct kv_slice *value)
{
    struct store_row row = {.class = STORE_DATA, .key = key};
    enum kv_err err = counted_get_row(s, &row);
    *value = row.value;
    return err;
}

static enum kv_err counted_get_page(struct exec_state *s, struct exec_page *page)
{
    (void)s;
    struct store_iterator it;
    enum kv_err err = KV_OK;
    store_iterator_open(&it, node.store, STORE_ELEMENTS, page->range,
                        page->is_descending ? STORE_DESCENDING : STORE_ASCENDING);
    page->row_count = 0;
    while (page->row_count < page->rows_max && (err = store_iterator_next(&it, &page->rows[page->row_count])) == KV_OK)
        bytes_counted += page->rows[page->row_count++].value.size;
    store_iterator_close(&it);
    rows_counted += it.visits;
    return err == KV_NOT_FOUND ? KV_OK : err;
}

static bool may_have_elements(struct exec_state *s, struct kv_slice key)
{
    (void)s;
    return store_may_have_elements(node.store, key);
}

static uint64_t take_work(void)
{
    uint64_t work = rows_counted + bytes_counted / UNIT_BYTES;
    rows_counted = bytes_counted = 0;
    return work;
}

static void checkpoint(void)
{
    store_checkpoint(node.store, NULL);
    store_flush(node.store, false);
    node_settle(&node);
}

static void counted_open(void)
{
    static struct exec_state state = {.get = counted_get,
                                      .get_row = counted_get_row,
                                      .get_page = counted_get_page,
                                      .may_have_elements = may_have_elements};
    node_init(&node, 1);
    node.options.memtable_bytes_max = 256 << 20;
    ck_assert_int_eq(node_open(&node), KV_OK);
    ck_assert_int_eq(node_create_group(&node, 0, 1), KV_OK);
    node_settle(&node);
    store_format_raise(node.store, STORE_INDEX_FORMAT, NULL);
    checkpoint();
    store_upkeep(node.store); /* builds the key index */
    while (node_step(&node)) continue;
    ck_assert(node.store->expiry.is_indexed);
    applied = 0;
    kv_key_start(kv_key_rule_default.kind, kv_key_rule_default.keyspace, &first_key);
    kv_key_end(kv_key_rule_default.kind, kv_key_rule_default.keyspace, &last_key);
    exec = (struct exec){.state = &state,
                         .rule = &kv_key_rule_default,
                         .range = {kv_key_slice(&first_key), kv_key_slice(&last_key)},
                         .clock_ms = CLOCK_MS,
                         .value_bytes_max = 8 << 20,
                         .feature = COMMAND_FEATURE,
                         .reply = &reply,
                         .rows = &new_rows,
                         .unranked = &unranked};
}

static void counted_close(void)
{
    exec_free(&exec);
    kv_buf_free(&reply);
    kv_buf_free(&new_rows);
    kv_buf_free(&unranked.key);
    node_free(&node);
}

/* Runs a command that must succeed, without applying its changes. */
static void run_words(const struct kv_slice *words, uint32_t count)
{
    enum kv_op op = kv_op_find(words[0]);
    kv_buf_clear(&reply);
    kv_buf_clear(&new_rows);
    exec.version = (struct kv_version){1, applied + 1};
    exec.seed = 1;
    enum kv_err err = exec_check(op, words + 1, count - 1, exec.value_bytes_max, &reply);
    if (err == KV_OK) err = exec_run(&exec, op, words + 1, count - 1);
    if (err != KV_OK || reply.size == 0 || kv_buf_slice(&reply).data[0] == '-')
        ck_abort_msg("%s: %.*s", kv_op_info(op)->name, (int)reply.size, (const char *)kv_buf_slice(&reply).data);
    rows_counted += exec.op_count;
    bytes_counted += new_rows.size;
}

static void apply_changes(void)
{
    pieces_split(&exec, exec.range);
    store_apply(node.store, 0, ++applied, 1, CLOCK_MS, exec.ops, exec.op_count);
}

static uint32_t split(const char *line, struct kv_slice words[WORDS_MAX])
{
    uint32_t count = 0;
    for (const char *at = line; *at != '\0'; at += strspn(at, " ")) {
        assert(count < WORDS_MAX);
        words[count] = kv_slice(at, strcspn(at, " "));
        at += words[count++].size;
    }
    return count;
}

__attribute__((format(printf, 1, 2))) static void command(const char *format, ...)
{
    char line[512];
    struct kv_slice words[WORDS_MAX];
    va_list list;
    va_start(list, format);
    (void)vsnprintf(line, sizeof line, format, list);
    va_end(list);
    run_words(words, split(line, words));
    apply_changes();
}

/* ---- commands on the keyspace, by the calls that a partition makes for them ---- */

/* Reads pages until it has `rows` keys. */
static void counted_scan(uint32_t rows)
{
    struct kv_key from = first_key;
    for (bool more = true; more && rows > 0;) {
        struct node_scan s = {.scan = {.done = node_scanned,
                                       .class = STORE_DATA,
                                       .range = {kv_key_slice(&from), exec.range.to},
                                       .rows_max = rows,
                                       .bytes_max = SIZE_MAX,
                                       .keys_only = true,
                                       .deletions_max = server_limits.scan_deletions}};
        store_scan(node.store, &s.scan);
        while (!s.done) ck_assert(node_step(&node));
        ck_assert_int_eq(s.err, KV_OK);
        rows_counted += s.scan.visits;
        rows -= s.scan.row_count;
        more = s.scan.next.size > 0;
        from.size = (uint16_t)s.scan.next.size;
        if (more) memcpy(from.bytes, s.scan.next.data, from.size);
        store_scan_free(&s.scan);
    }
}

static const struct checkpoint_ops *plain_ops;

static enum kv_err counted_next(struct checkpoint_cursor *i, struct store_row *row)
{
    rows_counted++;
    return plain_ops->next(i, row);
}

static enum kv_err counted_lookup(struct checkpoint_view *v, enum store_class class, struct kv_slice key,
                                  struct kv_slice sub, struct kv_slice *value)
{
    rows_counted++;
    return plain_ops->get(v, class, key, sub, value);
}

/* Counts the checkpoint's reads until the next call. */
static void count_checkpoint_reads(bool is_on)
{
    static struct checkpoint_ops counting;
    if (is_on) {
        plain_ops = node.checkpoint->ops;
        counting = *plain_ops;
        counting.next = counted_next;
        counting.get = counted_lookup;
    }
    node.checkpoint->ops = is_on ? &counting : plain_ops;
}

static void page_counted(struct store_count *n, enum kv_err err)
{
    ck_assert_int_eq(err, KV_OK);
    n->done = NULL;
}

static void counted_count(void)
{
    struct row_key from;
    row_key_set(&from, exec.range.from);
    count_checkpoint_reads(true);
    while (from.size > 0) {
        struct store_count n = {.done = page_counted, .range = {row_key_slice(&from), exec.range.to}};
        ck_assert_int_eq(store_count(node.store, &n), KV_OK);
        while (n.done != NULL) ck_assert(node_step(&node));
        from = n.next;
    }
    count_checkpoint_reads(false);
}

/* Empties the store. */
static void counted_flush(void)
{
    struct store_op ops[] = {{.kind = STORE_DELETE_RANGE, .row.class = STORE_DATA, .range = exec.range},
                             {.kind = STORE_DELETE_RANGE, .row.class = STORE_ELEMENTS, .range = exec.range}};
    uint64_t before = memtable_rows(node.store->active, STORE_DATA) + memtable_rows(node.store->active, STORE_ELEMENTS);
    count_checkpoint_reads(true);
    store_apply(node.store, 0, ++applied, 1, CLOCK_MS, ops, 2);
    count_checkpoint_reads(false);
    rows_counted += memtable_rows(node.store->active, STORE_DATA) + memtable_rows(node.store->active, STORE_ELEMENTS);
    rows_counted -= before;
    counted_scan(SCAN_ROWS);
}
#endif
