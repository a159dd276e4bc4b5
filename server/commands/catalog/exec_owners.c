#include "server/commands/catalog/exec_owners.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/base/endian.h"
#include "server/commands/catalog/exec_directory.h"
#include "server/commands/catalog/exec_nodes.h"
#include "server/commands/exec_command.h"

enum { HEADER_BYTES = 6, HAS_BEGUN = 1, IS_GIVEN_UP = 2 };
static_assert(KV_NODES_MAX <= UINT8_MAX, "the number of incoming nodes is one byte");

struct kv_slice owner_row_name(const struct descriptor *d, char out[EXEC_ROW_OWNER_BYTES_MAX])
{
    int size =
        snprintf(out, EXEC_ROW_OWNER_BYTES_MAX, EXEC_ROW_OWNERS_PREFIX "%" PRIu32 "/%" PRIu32, d->id, d->range_epoch);
    return kv_slice(out, (size_t)size);
}

bool owner_row_decode(struct kv_slice bytes, struct owner_row *out)
{
    if (bytes.size < HEADER_BYTES || bytes.data[1] > KV_NODES_MAX) return false;
    out->has_begun = (bytes.data[0] & HAS_BEGUN) != 0;
    out->is_given_up = (bytes.data[0] & IS_GIVEN_UP) != 0;
    out->incoming_count = bytes.data[1];
    out->recoverer = le32_get(bytes.data + 2);
    size_t at = HEADER_BYTES;
    if (bytes.size < at + sizeof(uint32_t) * out->incoming_count) return false;
    for (uint32_t i = 0; i < out->incoming_count; i++, at += sizeof(uint32_t))
        out->incoming[i] = le32_get(bytes.data + at);
    return descriptor_decode(kv_slice(bytes.data + at, bytes.size - at), &out->descriptor) == KV_OK;
}

bool owner_row_lists(const struct owner_row *row, uint32_t node)
{
    for (uint32_t i = 0; i < row->descriptor.replica_count; i++)
        if (row->descriptor.replicas[i].node == node) return true;
    for (uint32_t i = 0; i < row->incoming_count; i++)
        if (row->incoming[i] == node) return true;
    return row->recoverer != 0 && row->recoverer == node;
}

static bool row_put(struct exec *x, struct owner_row *row)
{
    char name[EXEC_ROW_OWNER_BYTES_MAX];
    uint8_t flags = (uint8_t)((row->has_begun ? HAS_BEGUN : 0) | (row->is_given_up ? IS_GIVEN_UP : 0));
    uint8_t head[HEADER_BYTES + sizeof row->incoming] = {flags, (uint8_t)row->incoming_count};
    struct kv_buf bytes = {0};
    struct kv_key key;
    le32_put(head + 2, row->recoverer);
    for (uint32_t i = 0; i < row->incoming_count; i++)
        le32_put(head + HEADER_BYTES + sizeof(uint32_t) * i, row->incoming[i]);
    kv_buf_append(&bytes, head, HEADER_BYTES + sizeof(uint32_t) * row->incoming_count);
    row->descriptor.list = kv_slice(NULL, 0);
    descriptor_encode(&row->descriptor, &bytes);
    if (bytes.failed) x->failed = KV_NO_MEMORY;
    bool ok = !bytes.failed && exec_key(x, owner_row_name(&row->descriptor, name), &key) &&
              exec_put(x, &key, kv_buf_slice(&bytes), 0, 0);
    kv_buf_free(&bytes);
    return ok;
}

bool exec_owner_plan(struct exec *x, const struct descriptor *first, bool has_begun)
{
    return row_put(x, &(struct owner_row){.descriptor = *first, .has_begun = has_begun});
}

static bool refuse_syntax(struct exec *x)
{
    return exec_deny(x, KV_BAD_ARGUMENT,
                     "OWNERSET CONFIRM | LIST | RECOVER | KEEP | FORGET | ADOPT, with its arguments");
}

static bool load(struct exec *x, struct kv_slice name, struct exec_entry *e)
{
    if (!exec_load(x, name, e)) return false;
    return x->place != NULL || exec_deny(x, KV_BAD_ARGUMENT, "owners are partition %d's", KV_PARTITION_SYSTEM);
}

enum age { AGE_OLDER, AGE_SAME, AGE_NEWER }; /* of a descriptor, compared with its row */

/* Sets `row` to what it is once that descriptor is confirmed, without writing it. */
static bool row_confirm(struct exec *x, struct kv_slice bytes, struct owner_row *row, enum age *age)
{
    char name[EXEC_ROW_OWNER_BYTES_MAX];
    struct descriptor d;
    struct exec_entry e;
    if (descriptor_decode(bytes, &d) != KV_OK || d.id == KV_PARTITION_SYSTEM) return refuse_syntax(x);
    if (!load(x, owner_row_name(&d, name), &e)) return false;
    if (e.live && !owner_row_decode(e.value.payload, row)) {
        x->failed = KV_CORRUPT;
        return false;
    }
    if (!e.live || !row->has_begun || d.conf_epoch > row->descriptor.conf_epoch) {
        *row = (struct owner_row){.descriptor = d, .has_begun = true};
        *age = AGE_NEWER;
    } else {
        *age = d.conf_epoch == row->descriptor.conf_epoch ? AGE_SAME : AGE_OLDER;
    }
    return true;
}

static void confirm(struct exec *x, const struct kv_slice *descriptors, uint32_t count)
{
    struct owner_row row = {0};
    enum age age = AGE_OLDER;
    for (uint32_t i = 0; i < count; i++)
        if (!row_confirm(x, descriptors[i], &row, &age) || (age == AGE_NEWER && !row_put(x, &row))) return;
    exec_reply_ok(x);
}

static bool parse_node(struct exec *x, struct kv_slice text, uint32_t *node)
{
    uint64_t id;
    if (!kv_parse_u64(text, &id) || id > UINT32_MAX) return refuse_syntax(x);
    *node = (uint32_t)id;
    return true;
}

/* What LIST and RECOVER share: the descriptor must be the newest, and the node must not have been removed. */
static bool claim(struct exec *x, const struct kv_slice *a, struct owner_row *row, uint32_t *node)
{
    char name[EXEC_ROW_NODE_BYTES_MAX];
    struct kv_arena arena = {0};
    struct kv_node_info info;
    struct exec_entry e;
    enum age age = AGE_OLDER;
    if (!parse_node(x, a[1], node) || !row_confirm(x, a[0], row, &age)) return false;
    if (age == AGE_OLDER) return exec_deny(x, KV_CONFLICT, "its replicas have changed since; ask again");
    if (!load(x, exec_node_row(*node, name), &e)) return false;
    bool is_removed =
        e.live && kv_node_decode(e.value.payload, &arena, &info) == KV_OK && info.state == KV_NODE_REMOVED;
    kv_arena_free(&arena);
    return !is_removed || exec_deny(x, KV_CONDITION, "node %u was removed", *node);
}

static void list(struct exec *x, const struct kv_slice *a)
{
    struct owner_row row = {0};
    uint32_t node = 0;
    if (!claim(x, a, &row, &node)) return;
    if (!owner_row_lists(&row, node)) {
        if (row.incoming_count == KV_NODES_MAX) {
            exec_deny(x, KV_BUSY, "too many nodes are listed for it; ask again in a moment");
            return;
        }
        row.incoming[row.incoming_count++] = node;
    }
    if (row_put(x, &row)) exec_reply_ok(x);
}

static void recover(struct exec *x, const struct kv_slice *a)
{
    struct owner_row row = {0};
    uint32_t node = 0, before = 0;
    if (!parse_node(x, a[2], &before) || !claim(x, a, &row, &node)) return;
    if (row.recoverer == before) row.recoverer = node;
    if (row_put(x, &row)) resp_put_integer(x->reply, row.recoverer);
}

static void set_given_up(struct exec *x, struct kv_slice descriptor, bool is_given_up)
{
    struct owner_row row;
    enum age age = AGE_OLDER;
    if (!row_confirm(x, descriptor, &row, &age)) return;
    row.is_given_up = is_given_up;
    if (age == AGE_OLDER) exec_deny(x, KV_CONFLICT, "its replicas have changed since; ask again");
    else if (row_put(x, &row)) exec_reply_ok(x);
}

void exec_ksgiveup(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct exec_entry e;
    /* exec_check() stops at the first read. It runs before the leader fills in the descriptor. */
    if (load(x, kv_str(EXEC_ROW_ADOPTED), &e)) set_given_up(x, a[1], true);
}

void exec_kssucceed(struct exec *x, const struct kv_slice *a, uint32_t)
{
    struct exec_entry ids;
    struct descriptor d;
    uint64_t given = 0;
    char digits[21];
    if (!load(x, kv_str(EXEC_ROW_PARTITION), &ids)) return; /* exec_check() stops here, as above. */
    if (descriptor_decode(a[1], &d) != KV_OK || d.keyspace == KV_KEYSPACE_SYSTEM) {
        exec_deny(x, KV_BAD_ARGUMENT, "the successor's descriptor does not parse");
        return;
    }
    if (ids.live && (!kv_parse_u64(ids.value.payload, &given) || given > UINT32_MAX / 2)) {
        x->failed = KV_CORRUPT;
        return;
    }
    d.id = (uint32_t)++given + x->place->reserved_ids;
    if (exec_put(x, &ids.key, kv_slice(digits, kv_format_i64((int64_t)given, digits)), 0, 0) &&
        exec_owner_plan(x, &d, false))
        resp_put_bulk(x->reply, kv_slice(digits, kv_format_i64(d.id, digits)));
}

static void forget(struct exec *x, const struct kv_slice *names, uint32_t count)
{
    struct kv_range rows = {kv_str(EXEC_ROW_OWNERS_PREFIX), kv_str(EXEC_ROW_OWNERS_END)};
    struct exec_entry e;
    for (uint32_t i = 0; i < count; i++) {
        if (!kv_range_has(rows, names[i]) && !refuse_syntax(x)) return;
        if (!load(x, names[i], &e) || (e.live && !exec_delete(x, &e.key))) return;
    }
    exec_reply_ok(x);
}

static void adopt(struct exec *x)
{
    struct exec_entry adopted, nodes;
    uint32_t next, count, ids[KV_NODES_MAX];
    char digits[21];
    if (!load(x, kv_str(EXEC_ROW_ADOPTED), &adopted) || !load(x, kv_str(EXEC_ROW_NODES), &nodes)) return;
    if (!nodes.live || !exec_node_ids(nodes.value.payload, &next, ids, &count))
        exec_deny(x, KV_UNAVAILABLE, "the first nodes are not written down yet");
    else if (adopted.live || exec_put(x, &adopted.key, kv_slice(digits, kv_format_i64(next, digits)), 0, 0))
        exec_reply_ok(x);
}

void exec_ownerset(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    if (exec_word(a[0], "CONFIRM")) confirm(x, a + 1, n - 1);
    else if (exec_word(a[0], "LIST") && n == 3) list(x, a + 1);
    else if (exec_word(a[0], "RECOVER") && n == 4) recover(x, a + 1);
    else if (exec_word(a[0], "KEEP") && n == 2) set_given_up(x, a[1], false);
    else if (exec_word(a[0], "FORGET")) forget(x, a + 1, n - 1);
    else if (exec_word(a[0], "ADOPT") && n == 1) adopt(x);
    else refuse_syntax(x);
}
