#ifndef TESTS_MIGRATE_WORKERS_H
#define TESTS_MIGRATE_WORKERS_H
#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/node/migrate/worker_merge.h"
#include "server/node/migrate/worker_record.h"
#include "storage/checkpoint/checkpoint_mem.h"
#include "storage/disk/disk_mem.h"
#include "storage/format/command.h"
#include "storage/format/stored_row.h"
#include "storage/format/value.h"
#include "tests/unit/unit.h"

/* A data directory of node 1 with three workers, in memory. Keys are single letters. Members are written as
 * "1@1 4@2L": replica@node, then L for a learner, I for incoming, O for outgoing and D for demoted. */
enum { WORKERS = 3, NODE = 1, SEGMENT_BYTES = 16 << 10, TERM = 3, WHY_BYTES = 1024 };

static struct {
    struct disk_mem *disks[WORKERS]; /* NULL: the folder is gone */
    struct checkpoint *states[WORKERS];
    struct store *stores[WORKERS]; /* while open */
    const struct checkpoint_ops *mem_ops;
    struct checkpoint_ops top_ops;
    uint32_t kept; /* a bit for each folder that was kept as damaged */
    bool has_peers;
    uint64_t cut_at, steps, operations_before; /* steps: those that are no operations of the disk */
    char why[WHY_BYTES];
} dir;

static inline struct disk *disk_of(uint32_t k)
{
    return disk_mem_disk(dir.disks[k]);
}

static inline void worker_open(uint32_t k)
{
    struct store_options o = {
        .disk = disk_of(k), .checkpoint = dir.states[k], .is_original = true, .reserve_bytes = 4096};
    o.memtable_bytes_max = 1 << 20;
    o.log = (struct log_options){.segment_bytes = SEGMENT_BYTES, .segment_bytes_max = SEGMENT_BYTES};
    ck_assert_int_eq(store_open(&o, 100 + k, NODE, &dir.stores[k]), KV_OK);
}

static inline void settle(uint32_t k)
{
    do store_flush(dir.stores[k], false);
    while (disk_mem_step(dir.disks[k]) || !store_is_idle(dir.stores[k]));
}

static inline void checkpoint(uint32_t k)
{
    store_checkpoint(dir.stores[k], NULL);
    settle(k);
}

static inline void workers_close(void)
{
    for (uint32_t k = 0; k < WORKERS; k++) {
        if (dir.stores[k] != NULL) settle(k);
        store_close(dir.stores[k]);
        dir.stores[k] = NULL;
    }
}

static inline void folder_delete(uint32_t k)
{
    if (dir.disks[k] == NULL) return;
    dir.states[k]->ops->destroy(dir.states[k]);
    disk_mem_destroy(dir.disks[k]);
    dir.disks[k] = NULL;
}

static inline void dir_free(void)
{
    workers_close();
    for (uint32_t k = 0; k < WORKERS; k++) folder_delete(k);
}

/* Counts a step that the disk does not see. True: the power is gone. */
static inline bool is_cut(void)
{
    uint64_t step = ++dir.steps + disk_mem_operations(dir.disks[0]) - dir.operations_before;
    if (step == dir.cut_at) disk_mem_crash(dir.disks[0], DISK_MEM_POWER_LOSS);
    if (step < dir.cut_at) disk_mem_faults_set(dir.disks[0], &(struct disk_mem_faults){.crash_at = dir.cut_at - step});
    return disk_mem_is_crashed(dir.disks[0]);
}

static inline enum kv_err top_commit(struct checkpoint *c)
{
    return is_cut() ? KV_CLOSED : dir.mem_ops->commit(c);
}

static inline void dir_make(uint64_t seed, bool has_peers)
{
    struct worker_record record = {.store_count = WORKERS};
    dir_free();
    memset(&dir, 0, sizeof dir);
    dir.has_peers = has_peers;
    for (uint32_t k = 0; k < WORKERS; k++) {
        dir.disks[k] = disk_mem_create(&(struct disk_mem_options){.seed = seed + k});
        dir.states[k] = checkpoint_mem_create();
        worker_open(k);
        record.store_ids[k] = store_id(dir.stores[k]);
    }
    dir.mem_ops = dir.states[0]->ops;
    dir.top_ops = *dir.mem_ops;
    dir.top_ops.commit = top_commit;
    dir.states[0]->ops = &dir.top_ops;
    ck_assert_int_eq(worker_record_write(disk_of(0), &record), KV_OK);
}

/* ---- replicas ---- */

struct replica {
    uint32_t worker, group, id;
    const char *keys, *members; /* keys: "am" is from a up to m */
    uint32_t range_epoch, applied, vote;
    bool is_frozen, is_installing;
};

static inline struct descriptor described(const struct replica *r, const char *members, uint32_t conf_epoch)
{
    struct descriptor d = {.id = r->group, .keyspace = 1, .range_epoch = r->range_epoch + 1, .conf_epoch = conf_epoch};
    d.from = (struct kv_key){1, {(uint8_t)r->keys[0]}};
    d.to = (struct kv_key){1, {(uint8_t)r->keys[1]}};
    d.frozen_merge = r->is_frozen;
    for (const char *at = members; *at != '\0'; at++) {
        if (*at != '@') continue;
        struct descriptor_replica *m = &d.replicas[d.replica_count++];
        *m = (struct descriptor_replica){
            .id = (uint32_t)(at[-1] - '0'), .node = (uint32_t)(at[1] - '0'), .store = STORE_ORIGINAL};
        if (at[2] == 'L') m->role = DESCRIPTOR_LEARNER;
        if (at[2] == 'I') m->role = DESCRIPTOR_VOTER_INCOMING;
        if (at[2] == 'O' || at[2] == 'D') m->role = DESCRIPTOR_VOTER_OUTGOING;
        if (at[2] == 'D') d.demoted = m->id;
        if (m->id >= d.replica_next) d.replica_next = m->id + 1;
    }
    return d;
}

static inline void appended(struct log_append *a, enum kv_err err)
{
    (void)a;
    ck_assert_int_eq(err, KV_OK);
}

static inline struct store_group group_of(uint32_t k, uint32_t group)
{
    struct store_group g;
    ck_assert(store_group_get(dir.stores[k], group, &g));
    return g;
}

/* Appends an entry, which commits all before it. */
static inline uint64_t append(const struct replica *r, enum kv_op op, struct kv_slice argument)
{
    struct kv_buf bytes = {0};
    struct kv_slice args[] = {argument, argument};
    command_encode(&(struct command){.op = op, .args = args, .arg_count = op == KV_OP_DESCRIBE ? 1 : 2}, &bytes);
    struct log_entry e = {TERM, op == KV_OP_DESCRIBE ? LOG_ENTRY_CONF : 0, kv_buf_slice(&bytes)};
    uint64_t last = log_last(store_log(dir.stores[r->worker]), r->group);
    struct log_append a = {.done = appended, .group = r->group, .first = last + 1, .entries = &e, .entry_count = 1};
    a.hard_changed = true;
    a.term = TERM;
    a.vote = r->vote;
    a.commit = last;
    ck_assert_int_eq(store_append(dir.stores[r->worker], &a), KV_OK);
    settle(r->worker);
    kv_buf_free(&bytes);
    return last + 1;
}

static inline void append_write(const struct replica *r)
{
    static const uint8_t value[1500]; /* so that tails fill segments */
    append(r, KV_OP_SET, kv_slice(value, sizeof value));
}

static inline void append_members(const struct replica *r, const char *members)
{
    struct kv_buf bytes = {0};
    struct descriptor d = described(r, members, (uint32_t)group_of(r->worker, r->group).log.last + 1);
    descriptor_encode(&d, &bytes);
    append(r, KV_OP_DESCRIBE, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
}

/* Applies the next entry: a row of each class at that key, which says who wrote it. */
static inline void apply_rows(const struct replica *r, char letter)
{
    uint8_t key = (uint8_t)letter, sub[STORE_SUB_BYTES] = {0}, values[STORE_REPLICATED_CLASSES][VALUE_HEADER_BYTES + 8];
    struct store_op ops[STORE_REPLICATED_CLASSES];
    uint64_t index = group_of(r->worker, r->group).applied + 1;
    for (int c = 0; c < STORE_REPLICATED_CLASSES; c++) {
        struct store_row row = {
            .class = (enum store_class)c, .key = kv_slice(&key, 1), .value = kv_slice(values[c], sizeof values[c])};
        struct value v = {
            .type = VALUE_STRING, .version_index = index, .payload = kv_slice(values[c] + VALUE_HEADER_BYTES, 8)};
        le64_put(values[c] + VALUE_HEADER_BYTES, 100 * r->group + r->id);
        value_header_write(row.key, &v, values[c]);
        if (c == STORE_DEDUP) row.sub = kv_slice(sub, sizeof sub);
        if (row_classes[c].checksum == ROW_CHECKSUM_SEAL) row_seal(row.key, values[c], row.value.size);
        ops[c] = (struct store_op){.kind = STORE_PUT, .row = row};
    }
    store_apply(dir.stores[r->worker], r->group, index, TERM, 1000 + index, ops, STORE_REPLICATED_CLASSES);
}

/* With so many entries applied and checkpointed, each with rows at another of its keys. */
static inline struct replica replica_make(struct replica r)
{
    struct kv_buf bytes = {0};
    struct descriptor d = described(&r, r.members, 1);
    struct log_append a = {.done = appended, .term = TERM, .vote = r.vote};
    descriptor_encode(&d, &bytes);
    uint64_t owed = r.is_installing ? 2 : 0;
    ck_assert_int_eq(store_group_create(dir.stores[r.worker], r.group, r.id, kv_buf_slice(&bytes), owed, owed, &a),
                     KV_OK);
    settle(r.worker);
    kv_buf_free(&bytes);
    for (uint32_t i = 0; i < r.applied; i++) {
        append_write(&r);
        apply_rows(&r, (char)(r.keys[0] + (int)i % (r.keys[1] - r.keys[0])));
    }
    checkpoint(r.worker);
    return r;
}
#define REPLICA(k, g, r, range, ...)                                                                                   \
    replica_make((struct replica){.worker = (k), .group = (g), .id = (r), .keys = (range), .members = __VA_ARGS__})

static inline void tombstone_made(struct store_destroy *d, enum kv_err err)
{
    (void)d;
    ck_assert_int_eq(err, KV_OK);
}

static inline void tombstone_make(uint32_t worker, uint32_t group, uint32_t replica)
{
    struct store_destroy d = {.done = tombstone_made, .group = group, .range = {kv_str("~"), kv_str("~~")}};
    REPLICA(worker, group, replica, "}~", "1@1");
    store_group_destroy(dir.stores[worker], &d);
    settle(worker);
}

/* As a crash leaves it before the split is checkpointed. The parent's worker must not checkpoint afterwards. */
static inline void unborn_make(const struct replica *parent, uint32_t child)
{
    char id[12];
    snprintf(id, sizeof id, "%u", child);
    struct log_position cause = {parent->group, append(parent, KV_OP_SPLIT, kv_str(id))};
    struct log *log = store_log(dir.stores[parent->worker]);
    ck_assert_int_eq(log_group_birth(log, cause, child, parent->id, STORE_BIRTH_INDEX, STORE_BIRTH_TERM), KV_OK);
    append_write(&(struct replica){.worker = parent->worker, .group = child, .vote = parent->id});
}

/* ---- what a store holds, as text ---- */

static inline void fetched(struct log_fetch *f, enum kv_err err)
{
    (void)f;
    ck_assert_int_eq(err, KV_OK);
}

static inline struct log_fetch entry_fetch(uint32_t k, uint32_t group, uint64_t index) /* log_fetch_free() it */
{
    struct log_fetch f = {.done = fetched, .group = group, .first = index, .bytes_max = 1};
    log_fetch(store_log(dir.stores[k]), &f);
    settle(k);
    return f;
}

static inline void log_text(uint32_t k, uint32_t group, uint64_t last, struct kv_buf *out)
{
    for (uint64_t index = log_first(store_log(dir.stores[k]), group); index <= last; index++) {
        struct log_fetch f = entry_fetch(k, group, index);
        kv_buf_printf(out, " %lu:%lu:%u:%04lx", index, f.entries->term, f.entries->flags,
                      kv_hash64(f.entries->bytes, 0) >> 48);
        log_fetch_free(&f);
    }
}

static inline void rows_text(uint32_t k, const char *keys, struct kv_buf *out)
{
    const struct checkpoint_ops *ops = dir.states[k]->ops;
    struct kv_range range = {kv_slice(keys, 1), kv_slice(keys + 1, 1)};
    struct checkpoint_view *view;
    ck_assert_int_eq(ops->view_open(dir.states[k], &view), KV_OK);
    for (int c = 0; c < STORE_REPLICATED_CLASSES; c++) {
        struct checkpoint_cursor *cursor;
        struct store_row row;
        ck_assert_int_eq(ops->seek(view, (enum store_class)c, range.from, &cursor), KV_OK);
        while (ops->next(cursor, &row) == KV_OK && kv_range_has(range, row.key)) {
            struct kv_arena memory = {0};
            if (!stored_row_decode(row.class, row.key, &row.value, &memory)) abort();
            kv_buf_printf(out, " %d%c=%04lx", c, row.key.data[0], kv_hash64(row.value, 0) >> 48);
            kv_arena_free(&memory);
        }
        ops->close(cursor);
    }
    ops->view_close(view);
}

static inline void group_text(uint32_t k, uint32_t group, struct kv_buf *out)
{
    struct store_group g = group_of(k, group);
    struct descriptor d;
    kv_buf_printf(out,
                  "\ngroup %u replica %u state %d unborn %d damaged %d absorbed %u applied %lu:%lu:%lu owed %lu:%lu",
                  group, g.replica, g.state, g.unborn, g.log.damaged, g.absorbed, g.applied, g.applied_term, g.clock_ms,
                  g.owed_index, g.owed_term);
    kv_buf_printf(out, " hard %lu:%u:%lu descriptor %04lx", g.log.term, g.log.vote, g.log.commit,
                  kv_hash64(g.descriptor, 0) >> 48);
    log_text(k, group, g.log.last, out);
    if (g.descriptor.size > 0 && descriptor_decode(g.descriptor, &d) == KV_OK)
        rows_text(k, (char[]){(char)d.from.bytes[0], (char)d.to.bytes[0]}, out);
}

static inline void expect_text(struct kv_buf *want, struct kv_buf *got) /* frees `got` */
{
    ck_assert(!want->failed && !got->failed && want->size > 0);
    if (!kv_slice_eq(kv_buf_slice(want), kv_buf_slice(got)))
        fprintf(stderr, "want:%.*s\ngot:%.*s\n", (int)want->size, want->data, (int)got->size, got->data);
    ck_assert(kv_slice_eq(kv_buf_slice(want), kv_buf_slice(got)));
    kv_buf_free(got);
}

/* ---- merging ---- */

static inline bool disk_poll(struct disk *disk, void *context)
{
    (void)context;
    for (uint32_t k = 0; k < WORKERS; k++)
        if (dir.disks[k] != NULL && disk_of(k) == disk) (void)disk_mem_step(dir.disks[k]);
    return !disk_mem_is_crashed(dir.disks[0]);
}

static inline enum kv_err folder_open_disk(void *context, uint32_t worker, struct disk **out)
{
    (void)context;
    if (dir.disks[worker] == NULL) return KV_NOT_FOUND;
    *out = disk_of(worker);
    return KV_OK;
}

static inline enum kv_err folder_open_state(void *context, uint32_t worker, struct checkpoint **out, char *why,
                                            size_t why_size)
{
    (void)context, (void)why, (void)why_size;
    *out = dir.states[worker];
    return KV_OK;
}

static inline enum kv_err folder_remove(void *context, uint32_t worker, bool is_damaged)
{
    (void)context;
    if (is_cut()) return KV_CLOSED;
    dir.kept |= (uint32_t)is_damaged << worker;
    folder_delete(worker);
    return KV_OK;
}

static inline void journal_write(void *context, struct kv_slice line)
{
    (void)context, (void)line;
}

static inline uint64_t journal_wall_ns(void *context)
{
    (void)context;
    return 0;
}

/* Cuts the power at that step, or after the last one; 0: never. */
static inline enum kv_err merge(uint64_t cut_at)
{
    struct journal journal = {.write = journal_write, .wall_ns = journal_wall_ns};
    journal.levels[JOURNAL_store] = JOURNAL_INFO;
    struct worker_merge_options o = {.directory = "DATA",
                                     .top = {.disk = disk_of(0),
                                             .checkpoint = dir.states[0],
                                             .node = NODE,
                                             .segment_bytes = SEGMENT_BYTES,
                                             .poll = disk_poll},
                                     .has_peers = dir.has_peers,
                                     .journal = &journal,
                                     .open_disk = folder_open_disk,
                                     .open_state = folder_open_state,
                                     .remove = folder_remove};
    workers_close();
    dir.cut_at = cut_at;
    dir.steps = 0;
    dir.operations_before = disk_mem_operations(dir.disks[0]);
    disk_mem_faults_set(dir.disks[0], &(struct disk_mem_faults){.crash_at = cut_at});
    enum kv_err err = worker_merge(&o, dir.why, sizeof dir.why);
    dir.cut_at = 0;
    if (cut_at != 0) {
        disk_mem_crash(dir.disks[0], DISK_MEM_POWER_LOSS);
        checkpoint_mem_crash(dir.states[0]);
        disk_mem_restart(dir.disks[0]);
    }
    return err;
}

static inline void merge_and_open(void)
{
    struct worker_record record;
    ck_assert_msg(merge(0) == KV_OK, "%s", dir.why);
    ck_assert_int_eq(worker_record_read(disk_of(0), &record), KV_NOT_FOUND);
    ck_assert(dir.disks[1] == NULL && dir.disks[2] == NULL);
    worker_open(0);
}

static inline void expect_refusal(enum kv_err err, const char *text)
{
    workers_close();
    uint64_t operations[WORKERS] = {0};
    for (uint32_t k = 0; k < WORKERS; k++)
        if (dir.disks[k] != NULL) operations[k] = disk_mem_operations(dir.disks[k]);
    ck_assert_int_eq(merge(0), err);
    ck_assert_msg(strstr(dir.why, text) != NULL && strstr(dir.why, "next: ") != NULL, "%s", dir.why);
    ck_assert_uint_eq(dir.steps, 0);
    for (uint32_t k = 0; k < WORKERS; k++)
        if (dir.disks[k] != NULL) ck_assert_uint_eq(disk_mem_operations(dir.disks[k]), operations[k]);
}

/* Builds the directory, cuts the power at each step of its merge in turn and again in the merge that resumes, and
 * checks the store that comes of it. `many_second_cuts`: at every eighth step of that one. */
static inline void merge_with_cuts(void (*build)(uint64_t seed), void (*check)(void), bool many_second_cuts)
{
    bool was_cut = true;
    for (uint64_t first = 1; was_cut; first++) {
        bool was_cut_again = true;
        for (uint64_t second = 1 + first % 8; was_cut && was_cut_again; second += 8) {
            build(first * 1000 + second);
            was_cut = merge(first) != KV_OK;
            was_cut_again = merge(many_second_cuts ? second : 1 + first * 7 % 40) != KV_OK && many_second_cuts;
            merge_and_open();
            check();
        }
        ck_assert_uint_lt(first, 1000);
        ck_assert(was_cut || first > 20);
    }
    dir_free();
}
#endif
