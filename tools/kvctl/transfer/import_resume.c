#include <errno.h>
#include <unistd.h>

#include "client/base/hash.h"
#include "client/kv_quorum.h"
#include "client/wire/client_id.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/kvctl/progress.h"
#include "tools/kvctl/transfer/import.h"

/* Where an import begins. The file is always parsed from its start, so line numbers, encoding and header are the same
 * in every run, and the rows that are done can be compared with their saved digest. */
enum { VERIFY_WINDOW = 128, VERIFY_BYTES_MAX = 16 << 20 };

static uint64_t row_digest(const struct lines_row *row, uint64_t before)
{
    const uint64_t expiry[] = {row->ttl_ms, row->expires_at_ms};
    if (row->type[0] != '\0') before = kv_hash64(kv_str(row->type), before);
    return kv_hash64(kv_slice(expiry, sizeof expiry), kv_hash64(row->value, kv_hash64(row->key, before)));
}

void import_read(struct import *m)
{
    enum kv_err err = source_next(&m->source, &m->parked, &m->parked_row);
    m->is_parked = err == KV_OK;
    m->at_end = err != KV_OK;
    if (err == KV_OK) m->digest = row_digest(&m->parked_row, m->digest);
    if (err == KV_OK || err == KV_NOT_FOUND) return;
    import_values_send(m);
    load_drain(&m->load); /* the rows before this one are stored */
    if (m->load.code != EXIT_OK) return;
    m->load.code = err == KV_MALFORMED ? EXIT_USAGE : EXIT_INTERNAL;
    kvctl_say(m->k, "%s:%llu: %s", m->path, (unsigned long long)m->source.line, m->source.why);
}

void import_save(struct import *m)
{
    char why[JOURNEY_WHY_BYTES];
    if (!m->has_journey || journey_save(m->journey_path, &m->journey, why) == KV_OK) return;
    m->has_journey = false;
    if (!m->k->quiet) kvctl_say(m->k, "%s; importing anyway, but this run cannot be resumed", why);
}

static void source_rewind(struct import *m)
{
    source_free(&m->source);
    source_init(&m->source, m->file, &m->options);
    m->digest = 0;
    kv_map_free(&m->begun_keys);
    kv_map_init(&m->begun_keys);
    m->is_parked = m->at_end = false;
    if (fseek(m->file, 0, SEEK_SET) == 0) return;
    kvctl_say(m->k, "%s: %s", m->path, strerror(errno));
    m->load.code = EXIT_INTERNAL;
}

/* Hashes the first *size bytes of the file, or as many as there are. */
static uint64_t head_hash(const struct import *m, uint32_t *size)
{
    uint8_t bytes[JOURNEY_HEAD_BYTES];
    ssize_t got = pread(fileno(m->file), bytes, *size, 0);
    *size = got < 0 ? 0 : (uint32_t)got;
    return kv_hash64(kv_slice(bytes, *size), 0);
}

static void client_renew(struct import *m)
{
    struct env *env = kv_client_env(kv_client_of(m->k->kv));
    const uint64_t random[] = {env->ops->random(env), env->ops->random(env)};
    memcpy(m->journey.client, random, sizeof m->journey.client);
    kv_client_id_tag(m->journey.client, KV_CLIENT_TAG_PROCESS); /* or backups would save a record for each row */
}

struct probe {
    struct kv_call call;
    struct kv_slice key;
    struct kv_buf key_bytes;
    uint64_t value_hash;
    uint32_t values; /* of an AP key, at its first row; else 0 */
    bool is_open, matches, begins_key;
};

static void probe_done(struct kv_call *call)
{
    struct probe *p = container_of(call, struct probe, call);
    p->is_open = false;
    if (call->result.err != KV_OK) return;
    struct kv_siblings siblings;
    struct kv_slice value = call->result.value;
    if (call->op == KV_OP_KVGET) {
        p->matches = kv_hash64(value, 0) == p->value_hash;
    } else if (kv_siblings_parse(value, &siblings) == KV_OK) {
        if (p->begins_key) p->values = siblings.count;
        while (kv_siblings_next(&siblings, &value)) p->matches |= kv_hash64(value, 0) == p->value_hash;
    }
}

static void probe_start(struct import *m, struct probe *p)
{
    const struct lines_row *row = &m->parked_row;
    *p = (struct probe){.value_hash = kv_hash64(row->value, 0), .is_open = true};
    kv_buf_append_slice(&p->key_bytes, row->key);
    p->key = kv_buf_slice(&p->key_bytes);
    p->call = (struct kv_call){
        .op = KV_OP_KVGET, .args = &p->key, .arg_count = 1, .timeout_ms = m->k->timeout_ms, .done = probe_done};
    if (m->is_multivalue) p->call.op = KV_OP_KVSIBLINGS;
    p->begins_key = m->is_multivalue && import_key_begins(m, row->key);
    p->call.node = m->k->via;
    kv_client_call(kv_client_of(m->k->kv), &p->call);
}

/* Whether the keyspace is known to hold the value of every row, and no other under their keys.
 * If not, the source is left at its start. */
static bool is_all_stored(struct import *m)
{
    struct probe probes[VERIFY_WINDOW];
    struct progress bar;
    bool stored = true;
    source_rewind(m);
    progress_start(&bar, m->k->progress, "compare", 0);
    uint64_t rows = 0, values = 0;
    while (stored && !m->at_end && m->load.code == EXIT_OK) {
        uint32_t count = 0;
        for (size_t bytes = 0; count < VERIFY_WINDOW && bytes < VERIFY_BYTES_MAX; bytes += m->parked.size) {
            import_read(m);
            stored = stored && (m->at_end || m->parked_row.type[0] == '\0'); /* collections are not compared */
            if (m->at_end || !stored) break;
            probe_start(m, &probes[count++]);
        }
        for (uint32_t i = 0; i < count; i++) {
            while (probes[i].is_open) kv_turn(m->k->kv);
            stored = stored && probes[i].matches && !probes[i].key_bytes.failed;
            values += probes[i].values;
            kv_buf_free(&probes[i].key_bytes);
        }
        rows += count;
        progress_show(&bar, (double)rows / (double)(m->journey.sequence + 1), rows);
    }
    progress_end(&bar);
    stored = stored && (!m->is_multivalue || values == rows);
    if (!stored) source_rewind(m);
    return stored;
}

/* Reads past the rows that are done. False: they are no longer the same. */
static bool done_rows_match(struct import *m)
{
    const struct journey *j = &m->journey;
    for (uint64_t n = 0; n < j->sequence && !m->at_end; n++) {
        import_read(m);
        if (m->is_multivalue && m->is_parked && !import_has_expired(m, &m->parked_row))
            (void)import_key_begins(m, m->parked_row.key);
    }
    m->is_parked = false;
    if (m->at_end) return false;
    if (j->stamp != 0) return m->digest == j->digest;
    uint32_t size = j->head_bytes; /* a progress file without a digest */
    return head_hash(m, &size) == j->head && size == j->head_bytes && m->source.reader.offset == j->offset;
}

/* Goes on with the loaded journey, or replaces it by `fresh`. */
static int journey_continue(struct import *m, const struct journey *fresh)
{
    if (m->journey.keyspace != fresh->keyspace)
        return kvctl_usage(m->k, "%s is of an import into another keyspace; next: --restart", m->journey_path);
    if (memcmp(m->journey.cluster, fresh->cluster, sizeof fresh->cluster) != 0)
        return kvctl_usage(m->k, "%s is of an import into another cluster; next: --restart", m->journey_path);
    if (!done_rows_match(m))
        return kvctl_usage(
            m->k,
            "%s: the %llu rows imported earlier now read differently: the file or the options changed; next: --restart",
            m->path, (unsigned long long)m->journey.sequence);
    /* Later rows may have been sent and then edited. Their old idempotency keys would swallow the edit. */
    if (m->journey.stamp != 0 && m->journey.stamp != m->stamp) client_renew(m);
    m->journey.digest = m->digest;
    import_read(m);
    if (m->at_end && m->load.code == EXIT_OK && !is_all_stored(m)) {
        if (!m->k->quiet)
            kvctl_say(m->k, "%s was imported before, but the keyspace differs; importing it again", m->path);
        m->journey = *fresh;
        client_renew(m);
    }
    m->resumed = m->journey.sequence;
    return EXIT_OK;
}

/* A journey that names only the cluster and the keyspace. */
static int journey_target(struct import *m, struct journey *j)
{
    static const uint8_t unnamed[sizeof j->cluster];
    const struct kv_map_info *map;
    struct kv_result r;
    /* The map makes a node tell its cluster. */
    if (kv_map_read(m->k->kv, false, &map, &r) != KV_OK) return kvctl_fail(m->k, &r);
    const struct kv_key_rule *rule = kv_client_rule(kv_client_of(m->k->kv));
    if (rule == NULL) return keyspace_missing(m->k, m->k->keyspace);
    j->keyspace = rule->keyspace;
    const struct kv_keyspace *k = kv_client_keyspace(kv_client_of(m->k->kv));
    bool is_ap = k != NULL && k->mode == KV_MODE_AP;
    m->load.idempotency_client = is_ap ? NULL : m->journey.client;
    m->load.may_repeat = is_ap && (k->conflict == KV_CONFLICT_LWW || k->conflict == KV_CONFLICT_SET);
    m->evicts = k != NULL && k->eviction != KV_EVICTION_NONE;
    m->conflict = is_ap ? k->conflict : KV_CONFLICT_LWW;
    m->is_multivalue = m->conflict == KV_CONFLICT_SIBLINGS || m->conflict == KV_CONFLICT_SET;
    (void)kv_client_cluster(kv_client_of(m->k->kv), j->cluster);
    if (memcmp(j->cluster, unnamed, sizeof unnamed) == 0 && map->nodes[0].key.size == 32)
        memcpy(j->cluster, map->nodes[0].key.data, sizeof j->cluster); /* a node without a cluster id has its own key */
    return EXIT_OK;
}

int import_resume(struct import *m, bool restart)
{
    char why[JOURNEY_WHY_BYTES];
    struct journey fresh = {0};
    int code = journey_target(m, &fresh);
    if (code != EXIT_OK) return code;
    enum kv_err err = m->has_journey && !restart ? journey_load(m->journey_path, &m->journey, why) : KV_NOT_FOUND;
    if (err == KV_OK) {
        code = journey_continue(m, &fresh);
    } else if (err == KV_NOT_FOUND) {
        m->journey = fresh;
        client_renew(m);
    } else {
        code = kvctl_usage(m->k, "%s; next: --restart", why);
    }
    if (code != EXIT_OK || !m->has_journey) return code;
    m->journey.stamp = m->stamp;
    m->journey.head_bytes = JOURNEY_HEAD_BYTES;
    m->journey.head = head_hash(m, &m->journey.head_bytes);
    import_save(m); /* before the first row: a run that dies at once must find its client id again */
    return EXIT_OK;
}
