#include "tools/kvctl/output.h"
#include "tools/recovery/commands/standby_job.h"
#include "tools/recovery/standby/promotion.h"

/* The commands that change a cluster's role: backup promote, switchover and demote. */

/* Returns why the old primary may still take writes, or NULL. */
static const char *unfenced_text(enum primary_state state)
{
    switch (state) {
    case PRIMARY_UNKNOWN: return "its addresses are not known";
    case PRIMARY_UNREACHABLE: return "it cannot be reached";
    case PRIMARY_REFUSES_KEY: return "its nodes answer, but do not accept this cluster's key";
    case PRIMARY_NO_MAJORITY: return "its nodes answer, but its catalog has no majority";
    case PRIMARY_RUNS:
    case PRIMARY_BEGINS:
    case PRIMARY_YIELDS: return "it has not confirmed that it is read-only";
    case PRIMARY_UNASKED:
    case PRIMARY_STOPPED: break;
    }
    return nullptr;
}

static void caveats_tell(struct kvctl *k, const struct promotion *p)
{
    if (p->unread[0] != '\0' && !p->had_own_keys && !p->was_primary)
        kvctl_say(k, "the archive's last changes may be missing: %s", p->unread);
    const char *unfenced = p->kind != PROMOTION_SWITCHOVER ? unfenced_text(p->primary) : nullptr;
    if (p->has_fenced) kvctl_say(k, "the old primary is fenced, and takes no more writes");
    if (unfenced != nullptr)
        kvctl_say(k, "the old primary is not fenced, because %s; keep clients away from it%s", unfenced,
                  p->timeline != 0 ? " until its archiver has run" : "");
    if (p->unmarked[0] != '\0') kvctl_say(k, "the archive is not marked: %s", p->unmarked);
    if (p->held_count > 0)
        kvctl_say(k, "keyspaces that do not answer take no writes yet: %u; next: kvctl doctor, and then promote again",
                  p->held_count);
}

static int result_print(struct kvctl *k, const struct promotion *p)
{
    struct moment_text moment = moment_text(p->moment_ms != 0 ? p->moment_ms : moment_now_ms());
    caveats_tell(k, p);
    if (k->format == FORMAT_JSON) {
        struct kv_buf line = {};
        struct kv_json json = output_record(&line);
        kv_json_bytes(&json, "promoted", kv_str(moment.text));
        kv_json_bool(&json, "new", !p->was_primary);
        kv_json_u64(&json, "held_keyspaces", p->held_count);
        if (p->primary != PRIMARY_UNASKED) kv_json_bool(&json, "old_primary_stopped", p->primary == PRIMARY_STOPPED);
        if (p->timeline != 0) kv_json_u64(&json, "timeline", p->timeline);
        return nodes_record_print(k, &json);
    }
    if (p->was_primary && p->timeline != 0) puts("the cluster is promoted already, and the archive now says so");
    else if (p->was_primary && p->has_fenced) puts("the cluster is promoted already");
    else if (p->was_primary) puts("nothing is changed: the cluster is promoted already");
    else if (p->had_own_keys) puts("promoted with its own keys: the cluster takes writes");
    else if (p->kind == PROMOTION_DRILL) printf("promoted at %s for a drill: the cluster takes writes\n", moment.text);
    else if (p->kind == PROMOTION_SWITCHOVER) printf("switched over at %s: the cluster takes writes\n", moment.text);
    else printf("promoted at %s: the cluster takes writes\n", moment.text);
    return EXIT_OK;
}

static void closed_tell(struct standby *s, uint32_t keyspace)
{
    struct kvctl *k = container_of(s, struct standby_job, standby)->session->k;
    char name[KV_NAME_BYTES_MAX + 1];
    nodes_keyspace(kv_client_map(s->replay.link->client), keyspace, name);
    kvctl_say(k,
              "keyspace %s was unavailable or being restored at that moment, and refuses commands; next: drop it, or "
              "restore it --at an earlier one with --force",
              name);
}

static int promotion_finish(struct standby_job *j, struct promotion *p)
{
    struct session *s = j->session;
    p->tell_closed = closed_tell;
    enum kv_err err = promotion_run(&j->standby, p);
    if (err == KV_OK) return result_print(s->k, p);
    kvctl_say(s->k, "%s", s->link.why);
    if (j->code != EXIT_OK) return j->code;
    if (err == KV_CORRUPT || err == KV_CONFLICT || err == KV_NOT_FOUND) return EXIT_CONDITION;
    return err == KV_WRONG_CLUSTER ? EXIT_USAGE : kvctl_exit(err, KV_APPLIED_NO);
}

int standby_finish_promotion(struct standby_job *j, bool is_switchover)
{
    kvctl_say(j->session->k, "a promotion or a switchover was interrupted, so this process finishes it");
    j->needs_ap = is_switchover;
    int code = promotion_finish(j, &(struct promotion){.kind = PROMOTION_SWITCHOVER});
    standby_close(&j->standby);
    j->needs_ap = false;
    (void)fflush(stdout);
    return code;
}

static int promote(struct standby_job *j)
{
    struct promotion p = {.kind = PROMOTION_PLAIN};
    if (args_get(j->args, "force") != nullptr) p.kind = PROMOTION_FORCED;
    if (args_get(j->args, "drill") != nullptr) p.kind = PROMOTION_DRILL;
    return promotion_finish(j, &p);
}

/* ---- without the archive ---- */

static enum kv_err absent(void *context)
{
    struct session *s = context;
    return archive_fail(&s->link, KV_NOT_FOUND, "the archive cannot be read: %.500s", s->dest->why);
}

static enum kv_err absent_write(void *context, const char *, struct kv_slice)
{
    return absent(context);
}

static enum kv_err absent_get(void *context, const char *, struct kv_buf *)
{
    return absent(context);
}

static enum kv_err absent_remove(void *context, const char *)
{
    return absent(context);
}

static enum kv_err absent_list(void *context, const char *, const char *, void (*)(void *, const char *), void *)
{
    return absent(context);
}

/* A store that has failed once is not asked again, since each request might wait long for it. */
static int promote_in(struct session *s, const struct args *a)
{
    static const struct archive_store none = {
        .create = absent_write, .put = absent_write, .get = absent_get, .remove = absent_remove, .list = absent_list};
    struct dest dest;
    bool is_archive = false;
    s->dest = &dest;
    if (backup_dest_open(s->k, a, s->operand, false, &dest) != EXIT_OK ||
        archive_detect(s->k, &dest, &is_archive) != EXIT_OK)
        s->link.store = &none;
    struct lease *lease = is_archive ? lease_take(s, a) : nullptr;
    int code = standby_job_run(s, a, promote);
    lease_release(lease);
    dest_close(&dest);
    s->dest = nullptr;
    return code;
}

int archive_promote_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t)
{
    return session_run(k, a, words[0], SESSION_NO_DEST, promote_in);
}

/* ---- a switchover ---- */

static enum kv_err switchover_prepare(struct standby *s)
{
    struct standby_job *j = container_of(s, struct standby_job, standby);
    enum kv_err err = standby_job_result(j, standby_require_nodes(j));
    if (err == KV_OK && !j->session->k->quiet) kvctl_say(j->session->k, "asking the primary's archiver to hand over");
    return err;
}

static int switch_over(struct standby_job *j)
{
    const struct kvctl *k = j->session->k;
    struct promotion p = {.kind = PROMOTION_SWITCHOVER, .prepare = switchover_prepare};
    if (k->timeout_given) p.wait_ms = k->timeout_ms;
    j->needs_ap = true;
    return promotion_finish(j, &p);
}

static int switchover_in(struct session *s, const struct args *a)
{
    struct lease *lease = lease_take(s, a);
    int code = standby_job_run(s, a, switch_over);
    lease_release(lease);
    return code;
}

int archive_switchover_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t)
{
    return session_run(k, a, words[0], SESSION_OPENS_DEST, switchover_in);
}

/* ---- a demotion ---- */

static int demote(struct session *s, const struct args *a)
{
    if (args_get(a, "force") == nullptr) {
        kvctl_say(s->k, "nothing is changed: this gives up all keys of the cluster for those of the archive; next: "
                        "save what you need, and add --force");
        return EXIT_CONDITION;
    }
    int code = session_connect(s);
    enum kv_err err = code == EXIT_OK ? standby_demote(&s->link) : KV_OK;
    if (err != KV_OK) return session_fail(s, err);
    if (code == EXIT_OK) code = session_await_role(s, false);
    if (code == EXIT_OK && s->k->format != FORMAT_JSON)
        puts("the cluster is a standby; next: kvctl backup restore DEST --follow");
    return code;
}

int archive_demote_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t)
{
    return session_run(k, a, words[0], SESSION_OPENS_DEST, demote);
}
