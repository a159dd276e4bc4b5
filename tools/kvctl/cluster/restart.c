#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <sodium.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "client/base/host.h"
#include "client/base/text.h"
#include "tools/kvctl/cluster/cmd_ready.h"
#include "tools/kvctl/cluster/left_out.h"
#include "tools/kvctl/cluster/may_stop.h"
#include "tools/kvctl/cluster/restart_lock.h"

/* kvctl node restart waits for its turn, runs the operator's command, and waits until the node is ready again.
 *
 * Two runs never take two nodes down together, for these reasons:
 * (1) A run stops a node only if it has seen, while it held the lock, that all other nodes are up and caught up.
 * (2) Its claim stays until the command has ended and the node has a new process. If the run ends before that, the
 *     command may still stop the node, so the claim outlasts the run.
 * (3) It has no claim while it waits for its turn, because the nodes that it waits for may themselves need a restart.
 * (4) A node that seems down may only be paused, so its restart also waits for the claims on other nodes. */

constexpr uint32_t TIMEOUT_MS_DEFAULT = 10 * 60 * 1000;
constexpr uint32_t STOP_MS = 30'000; /* After the command has succeeded, the node has this long to stop. */
constexpr uint32_t LEASE_MS_MIN = TIMEOUT_MS_DEFAULT;
constexpr uint32_t RENEW_MS = RESTART_ATTENDED_MS / 3;
constexpr uint32_t PAUSE_MS_MIN = 20;
constexpr uint32_t PAUSE_MS_MAX = 1000;
constexpr uint32_t REPORT_MS = 2000;

struct process { /* This is what a node says about itself in INFO. */
    bool has_answered;
    char run_id[48], version[32];
    uint64_t uptime_s;
};

struct restart {
    struct kvctl *k;
    uint32_t id;
    const char *const *command;
    uint32_t command_count;
    bool is_forced;
    struct left_out left_out;
    uint32_t timeout_ms;

    struct restart_lock lock;
    struct node *nodes; /* They hold the latest answers to KVSTATUS. */
    uint32_t node_count;
    uint64_t asked_ms; /* The nodes were asked for those answers at this time. */
    bool had_rival;    /* The last reading of the claims has held the run back. */
    struct process before, after;
    uint64_t launched_ms; /* The command began at this time. It is 0 until then. */
    struct ready_wait ready;

    uint64_t phase_ms, reported_ms;
    char why[READY_WHY_BYTES + 200]; /* This is what the run waits for, or why it has failed. */
    char reported[READY_WHY_BYTES + 200];
};

static volatile sig_atomic_t caught_signal;
static const int stop_signals[] = {SIGINT, SIGTERM, SIGHUP};
constexpr size_t STOP_SIGNAL_COUNT = sizeof stop_signals / sizeof stop_signals[0];

/* ---- waiting and explaining ---- */

[[gnu::format(printf, 2, 3)]] static void explain(struct restart *r, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(r->why, sizeof r->why, format, args);
    va_end(args);
}

/* Prints what the run waits for, unless the wait is short or the line would repeat. */
static void report(struct restart *r, const char *why)
{
    uint64_t now_ms = kvctl_now_ms();
    if (r->k->quiet || now_ms < r->reported_ms + REPORT_MS || strcmp(why, r->reported) == 0) return;
    kvctl_say(r->k, "waiting: %s", why);
    (void)snprintf(r->reported, sizeof r->reported, "%s", why);
    r->reported_ms = now_ms;
}

static void phase_begin(struct restart *r)
{
    r->phase_ms = r->reported_ms = kvctl_now_ms();
}

static uint64_t phase_elapsed_ms(const struct restart *r)
{
    return kvctl_now_ms() - r->phase_ms;
}

/* Pauses grow with the wait. They are random, so that two runs whose claims have collided do not collide again. */
static void pause_briefly(const struct restart *r)
{
    uint64_t ms = PAUSE_MS_MIN + phase_elapsed_ms(r) / 4;
    if (ms > PAUSE_MS_MAX) ms = PAUSE_MS_MAX;
    ms = ms / 2 + randombytes_uniform((uint32_t)ms / 2);
    (void)nanosleep(&(struct timespec){.tv_nsec = (long)ms * 1'000'000}, nullptr);
}

/* ---- what the nodes say ---- */

static struct kv_slice info_field(struct kv_slice info, const char *label)
{
    const uint8_t *end = info.data + info.size, *at = memmem(info.data, info.size, label, strlen(label));
    if (at == nullptr) return kv_str("");
    at += strlen(label);
    const uint8_t *line_end = memchr(at, '\r', (size_t)(end - at));
    return kv_slice(at, (size_t)((line_end != nullptr ? line_end : end) - at));
}

/* Asks which process serves as that node, and sets the lock's clock by the answer. */
static struct process process_ask(struct restart *r, uint32_t node)
{
    struct process p = {};
    struct kv_result result;
    struct kv_slice args[] = {kv_str("INFO"), kv_str("server")};
    uint64_t time_us;
    if (kv_admin(r->k->kv, node, KV_OP_KVREDIS, args, 2, &result) != KV_OK || result.value.size == 0) return p;
    struct kv_slice run_id = info_field(result.value, "\nrun_id:"),
                    version = info_field(result.value, "\nkvd_version:");
    (void)snprintf(p.run_id, sizeof p.run_id, "%.*s", (int)run_id.size, (const char *)run_id.data);
    (void)snprintf(p.version, sizeof p.version, "%.*s", (int)version.size, (const char *)version.data);
    p.has_answered = run_id.size > 0 && kv_parse_u64(info_field(result.value, "\nuptime_in_seconds:"), &p.uptime_s) &&
                     kv_parse_u64(info_field(result.value, "\nserver_time_usec:"), &time_us);
    if (p.has_answered) r->lock.clock_offset_ms = (int64_t)(time_us / 1000) - (int64_t)kvctl_now_ms();
    return p;
}

static const struct node *node_find(const struct restart *r, uint32_t id)
{
    for (const struct node *n = r->nodes; n < r->nodes + r->node_count; n++)
        if (n->id == id && n->state != KV_NODE_REMOVED) return n;
    return nullptr;
}

static uint32_t member_count(const struct restart *r)
{
    uint32_t count = 0;
    for (const struct node *n = r->nodes; n < r->nodes + r->node_count; n++) count += n->state != KV_NODE_REMOVED;
    return count;
}

/* Unlike statuses_read(), this needs no map, so it also works while the only node is down. */
static void statuses_refresh(struct restart *r)
{
    for (struct node *n = r->nodes; n < r->nodes + r->node_count; n++) {
        json_decref(n->json);
        n->json = nullptr;
    }
    r->asked_ms = kvctl_now_ms();
    nodes_ask(r->k, r->nodes, r->node_count, KV_OP_KVSTATUS, nullptr, 0, 0);
}

/* Reads the list of nodes and their statuses. Returns false if `result` says why that has failed. */
static bool statuses_read(struct restart *r, struct kv_result *result)
{
    const struct kv_map_info *map;
    uint32_t count;
    if (kv_map_read(r->k->kv, true, &map, result) != KV_OK) return false;
    struct node *nodes = nodes_of_map(map, &count);
    if (nodes == nullptr) {
        *result = (struct kv_result){.err = KV_NO_MEMORY, .text = "out of memory"};
        return false;
    }
    nodes_free(r->nodes, r->node_count);
    r->nodes = nodes;
    r->node_count = count;
    statuses_refresh(r);
    for (const struct node *n = nodes; n < nodes + count; n++)
        if (n->result.err == KV_DENIED) *result = n->result;
    return result->err == KV_OK;
}

/* Counts the other nodes whose process has started since that time. `last` gets the id of one of them. */
static uint32_t others_started_since(const struct restart *r, uint64_t since_ms, uint32_t *last)
{
    uint32_t count = 0;
    for (const struct node *n = r->nodes; n < r->nodes + r->node_count; n++) {
        if (n->id == r->id || n->json == nullptr || since_ms + nodes_number(n->json, "uptime_ms") >= r->asked_ms)
            continue;
        *last = n->id;
        count++;
    }
    return count;
}

/* Returns whether a majority of the voters of partition 0 have answered. The lock is then at most an election away. */
static bool is_lock_within_reach(const struct restart *r)
{
    size_t answered = 0, voters = 0, i, j;
    json_t *group, *replica;
    for (const struct node *n = r->nodes; n < r->nodes + r->node_count; n++) {
        json_array_foreach(json_object_get(n->json, "groups"), i, group)
        {
            if (nodes_number(group, "id") != KV_PARTITION_SYSTEM) continue;
            size_t listed = 0;
            json_array_foreach(json_object_get(group, "replicas"), j, replica)
            {
                if (strcmp(nodes_text(replica, "role"), "learner") == 0) continue;
                listed++;
                answered += nodes_number(replica, "node") == n->id;
            }
            if (listed > voters) voters = listed;
        }
    }
    return 2 * answered > voters;
}

static bool has_link_to(const struct node *from, uint32_t id)
{
    size_t i;
    json_t *link;
    json_array_foreach(json_object_get(from->json, "links"), i, link)
    {
        if (nodes_number(link, "node") == id) return json_is_true(json_object_get(link, "up"));
    }
    return false;
}

/* A node that does not answer kvctl may still serve the cluster, so the other nodes are the witnesses. */
enum presence : uint8_t {
    PRESENCE_ANSWERS,
    PRESENCE_LINKED,  /* Another node reaches it. */
    PRESENCE_UNKNOWN, /* Too few nodes answer. They and kvctl may be the ones that are cut off. */
    PRESENCE_DOWN,
};

static enum presence presence_of(const struct restart *r)
{
    uint32_t witnesses = 0;
    if (node_find(r, r->id)->json != nullptr) return PRESENCE_ANSWERS;
    for (const struct node *n = r->nodes; n < r->nodes + r->node_count; n++) {
        if (n->state == KV_NODE_REMOVED) continue;
        if (has_link_to(n, r->id)) return PRESENCE_LINKED;
        witnesses += n->json != nullptr;
    }
    return 2 * witnesses >= member_count(r) || r->is_forced ? PRESENCE_DOWN : PRESENCE_UNKNOWN;
}

/* ---- the turn ---- */

enum verdict : uint8_t { VERDICT_GO, VERDICT_WAIT, VERDICT_REFUSE };

static bool others_are_whole(struct restart *r, const struct survey *survey)
{
    for (const struct node *n = r->nodes; n < r->nodes + r->node_count; n++) {
        if (n->id == r->id || n->state == KV_NODE_REMOVED || left_out_has(&r->left_out, n->id)) continue;
        struct survey_answer whole = survey_is_whole(survey, n->id);
        if (n->json == nullptr)
            explain(r, "node %u does not answer; next: start it, or leave it out with --without %u", n->id, n->id);
        else if (!whole.is_yes) explain(r, "%s", whole.why);
        else if (nodes_number(n->json, "replicas_behind") > 0) explain(r, "node %u has not caught up", n->id);
        else continue;
        return false;
    }
    return true;
}

static enum verdict judge_running(struct restart *r)
{
    struct survey *survey = may_stop_survey(r->nodes, r->node_count);
    struct survey_answer answer = may_stop_judge(r->k, survey, r->id);
    bool are_whole = others_are_whole(r, survey);
    survey_destroy(survey);
    if (!are_whole) return VERDICT_WAIT;
    if (answer.is_yes || r->is_forced) return VERDICT_GO;
    if (!answer.is_lasting) {
        explain(r, "%s; next: kvctl doctor", answer.why);
        return VERDICT_WAIT;
    }
    explain(r, "%s; next: add --force, if an outage during the restart is acceptable",
            member_count(r) < 3 ? "a cluster of one or two nodes cannot spare a node" : answer.why);
    return VERDICT_REFUSE;
}

static enum verdict judge(struct restart *r)
{
    switch (presence_of(r)) {
    case PRESENCE_ANSWERS: return judge_running(r);
    case PRESENCE_LINKED:
        explain(r, "node %u does not answer this machine, but other nodes reach it", r->id);
        return VERDICT_WAIT;
    case PRESENCE_UNKNOWN:
        explain(r, "most nodes do not answer, so node %u may only be cut off; next: add --force, if it is down", r->id);
        return VERDICT_WAIT;
    case PRESENCE_DOWN: break;
    }
    return VERDICT_GO;
}

/* Notes the node's process, and sets the lock's clock. If the node has not answered, another one gives the time. */
static bool process_note(struct restart *r)
{
    bool answers = presence_of(r) == PRESENCE_ANSWERS;
    r->before = answers ? process_ask(r, r->id) : (struct process){};
    for (const struct node *n = r->nodes; !answers && n < r->nodes + r->node_count; n++)
        if (n->json != nullptr && process_ask(r, n->id).has_answered) return true;
    if (!r->before.has_answered) explain(r, "node %u does not answer", r->id);
    return r->before.has_answered;
}

/* Returns whether the claims of other runs on one node hold this run back, and explains that. */
static bool yields_to(struct restart *r, const struct restart_rival *rival, bool is_down)
{
    uint32_t id = rival->node;
    bool answers = node_find(r, id)->json != nullptr;
    if (id == r->id && !rival->is_attended) return false;
    if (id != r->id && left_out_has(&r->left_out, id) && (is_down || !answers)) return false;
    if (is_down && id != r->id)
        explain(r, "another restart may still stop node %u; next: add --without %u, if node %u is not just paused", id,
                id, r->id);
    else if (rival->is_attended) explain(r, "another kvctl is restarting node %u", id);
    else if (!answers && phase_elapsed_ms(r) < r->timeout_ms / 2) explain(r, "node %u is still restarting", id);
    else if (!answers)
        explain(r, "node %u has not come back from its restart; next: start it, or add --without %u", id, id);
    else
        explain(r,
                "an unfinished restart may still stop node %u, and its lock expires within %" PRIu64
                " min; next: take the lock over with kvctl node restart %u -- COMMAND",
                id, (rival->left_ms + 59'999) / 60'000, id);
    return true;
}

/* Returns false if the run must wait for another one, or if `result` says why the claims cannot be read. */
static bool is_unrivalled(struct restart *r, bool is_down, struct kv_result *result)
{
    struct restart_rivals rivals;
    struct restart_statuses statuses = {r->nodes, r->node_count, r->asked_ms};
    if (restart_lock_find_rivals(&r->lock, statuses, &rivals, result) != KV_OK) return false;
    r->had_rival = false;
    for (uint32_t i = 0; i < rivals.count && !r->had_rival; i++) r->had_rival = yields_to(r, &rivals.at[i], is_down);
    return !r->had_rival;
}

/* A restart that is under way is the likeliest reason why a node is away, and then needs no advice. That also holds if
 * the restart has ended after the statuses were read. */
static void wait_explain(struct restart *r, struct kv_result *result)
{
    bool had_rival = r->had_rival;
    if (is_lock_within_reach(r) && is_unrivalled(r, false, result) && had_rival)
        explain(r, "another restart has just ended");
}

/* A node that is down may be what partition 0 needs for a majority, so its restart then goes on without the lock. */
static bool lock_take(struct restart *r, bool is_down, struct kv_result *result)
{
    if (is_down && !is_lock_within_reach(r)) return true;
    if (is_unrivalled(r, is_down, result) && restart_lock_claim(&r->lock, result) == KV_OK &&
        is_unrivalled(r, is_down, result))
        return true;
    if (result->err == KV_OK) return false;
    explain(r, "partition 0 does not grant the lock: %s%s", result->text,
            is_down ? "; next: add --force, if it needs this node" : "");
    return is_down && r->is_forced && result->err != KV_DENIED;
}

static enum verdict statuses_judge(struct restart *r, struct kv_result *result)
{
    if (!statuses_read(r, result)) {
        explain(r, "the nodes cannot be asked: %s", result->text);
        return VERDICT_WAIT;
    }
    if (node_find(r, r->id) != nullptr) return judge(r);
    explain(r, "it has been removed from the cluster");
    return VERDICT_REFUSE;
}

/* Judges the nodes, takes the lock, and judges them again, because only what the run sees under the lock counts.
 * `result` gets the error of a call that has failed. */
static enum verdict turn_try(struct restart *r, struct kv_result *result)
{
    enum verdict verdict = statuses_judge(r, result);
    if (verdict == VERDICT_REFUSE || result->err != KV_OK) return verdict;
    bool is_down = presence_of(r) == PRESENCE_DOWN;
    if (!process_note(r)) return VERDICT_WAIT;
    if (verdict == VERDICT_WAIT) wait_explain(r, result);
    if (verdict == VERDICT_WAIT || !lock_take(r, is_down, result)) return VERDICT_WAIT;

    struct process claimed = r->before;
    bool was_within_reach = is_lock_within_reach(r);
    verdict = statuses_judge(r, result);
    if (verdict != VERDICT_GO) return verdict;
    explain(r, "a node has just stopped or started, or the nodes answer slowly");
    bool is_unchanged = is_down == (presence_of(r) == PRESENCE_DOWN) && was_within_reach == is_lock_within_reach(r) &&
                        process_note(r) && strcmp(claimed.run_id, r->before.run_id) == 0;
    bool is_held = r->lock.claimed_ms == 0 || kvctl_now_ms() - r->lock.claimed_ms < RESTART_ATTENDED_MS / 2;
    return is_unchanged && is_held ? VERDICT_GO : VERDICT_WAIT;
}

/* Runs that were started together take turns, so the timeout begins anew when another node gets a new process. Each
 * node counts once, so that a node that keeps crashing cannot prolong the wait for ever. */
static int turn_await(struct restart *r)
{
    uint32_t restarted_count = 0, other;
    phase_begin(r);
    for (uint64_t progress_ms = r->phase_ms;; pause_briefly(r)) {
        struct kv_result result = {};
        enum verdict verdict = turn_try(r, &result);
        if (verdict == VERDICT_GO && caught_signal == 0) return EXIT_OK;
        restart_lock_release(&r->lock);
        if (kvctl_exit(result.err, KV_APPLIED_NO) == EXIT_AUTH) {
            explain(r, "%s", result.text);
            return EXIT_AUTH;
        }
        uint32_t count = others_started_since(r, r->phase_ms, &other);
        if (count > restarted_count) {
            restarted_count = count;
            progress_ms = kvctl_now_ms();
        }
        if (caught_signal != 0) explain(r, "kvctl was interrupted");
        if (verdict == VERDICT_REFUSE || caught_signal != 0 || kvctl_now_ms() - progress_ms >= r->timeout_ms)
            return EXIT_CONDITION;
        report(r, r->why);
    }
}

/* ---- the command ---- */

/* Starts the command with its output on stderr, since stdout is for the result. Returns 0 or an errno. */
static int command_spawn(const struct restart *r, pid_t *pid)
{
    posix_spawn_file_actions_t files;
    posix_spawnattr_t attributes;
    sigset_t ignored_by_kvctl;
    char **argv = calloc(r->command_count + 1, sizeof *argv);
    if (argv == nullptr) return ENOMEM;
    memcpy((void *)argv, (const void *)r->command, r->command_count * sizeof *argv);
    (void)signal(SIGCHLD, SIG_DFL); /* If kvctl's parent had it ignored, the command's status would be lost. */
    (void)sigemptyset(&ignored_by_kvctl);
    (void)sigaddset(&ignored_by_kvctl, SIGPIPE);
    (void)sigaddset(&ignored_by_kvctl, SIGXFSZ);
    (void)posix_spawn_file_actions_init(&files);
    (void)posix_spawnattr_init(&attributes);
    (void)posix_spawnattr_setsigdefault(&attributes, &ignored_by_kvctl);
    (void)posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGDEF);
    int error = posix_spawn_file_actions_adddup2(&files, STDERR_FILENO, STDOUT_FILENO);
    if (error == 0) error = posix_spawnp(pid, argv[0], &files, &attributes, argv, environ);
    (void)posix_spawnattr_destroy(&attributes);
    (void)posix_spawn_file_actions_destroy(&files);
    free((void *)argv);
    return error;
}

/* A renewal that fails is tried again at the next call. */
static void lock_renew(struct restart *r, bool is_attended)
{
    struct kv_result result;
    bool is_due = is_attended != r->lock.is_attended || kvctl_now_ms() - r->lock.claimed_ms >= RENEW_MS;
    if (r->lock.claimed_ms == 0 || !is_due) return;
    if (restart_lock_renew(&r->lock, is_attended, &result) != KV_OK) report(r, "the lock cannot be renewed");
}

/* The command has no deadline, and is not killed, because it may be in the middle of an installation. */
static int command_run_to_end(struct restart *r)
{
    pid_t pid, ended;
    int status, error;
    const char *state = r->before.has_answered ? "" : ", which is down,";
    if (!r->k->quiet) kvctl_say(r->k, "restarting node %u%s with %s", r->id, state, r->command[0]);
    phase_begin(r);
    error = command_spawn(r, &pid);
    if (error != 0) {
        explain(r, "cannot run %s: %s", r->command[0], strerror(error));
        return EXIT_USAGE;
    }
    r->launched_ms = r->phase_ms;
    while ((ended = waitpid(pid, &status, WNOHANG)) == 0) {
        if (caught_signal != 0) report(r, "the command still runs, and may yet stop the node");
        lock_renew(r, true);
        pause_briefly(r);
    }
    assert(ended == pid);
    if (WIFEXITED(status) && WEXITSTATUS(status) == 0) return EXIT_OK;
    if (WIFEXITED(status)) explain(r, "the command failed with exit code %d", WEXITSTATUS(status));
    else explain(r, "the command was ended by signal %d", WTERMSIG(status));
    return EXIT_INTERNAL;
}

/* ---- the new process ---- */

/* A node that seemed down may only have been paused or cut off, and then answers with a long uptime. */
static bool is_new_process(const struct restart *r)
{
    if (r->before.has_answered) return r->after.has_answered && strcmp(r->after.run_id, r->before.run_id) != 0;
    return r->after.has_answered && r->after.uptime_s <= (kvctl_now_ms() - r->launched_ms) / 1000 + 1;
}

/* Looks at all nodes once. Returns another node that has started since the command began, or 0. */
static uint32_t aftermath_read(struct restart *r)
{
    uint32_t other = 0;
    statuses_refresh(r);
    r->after = presence_of(r) == PRESENCE_ANSWERS ? process_ask(r, r->id) : (struct process){};
    return others_started_since(r, r->launched_ms, &other) > 0 ? other : 0;
}

static int new_process_await(struct restart *r)
{
    for (phase_begin(r);; pause_briefly(r)) {
        uint32_t other = aftermath_read(r);
        if (is_new_process(r)) return EXIT_OK;
        bool is_over = caught_signal != 0 || phase_elapsed_ms(r) >= r->timeout_ms;
        if (!r->after.has_answered) {
            explain(r, "node %u does not answer after the command%s", r->id, is_over ? "; next: read its log" : "");
            if (is_over) return EXIT_TIMEOUT;
        } else if (other != 0) {
            explain(r, "the command restarted node %u instead of node %u; next: kvctl node list", other, r->id);
            return EXIT_INTERNAL;
        } else if (caught_signal != 0) {
            explain(r, "kvctl was interrupted while node %u still ran its old process", r->id);
            return EXIT_INTERNAL;
        } else if (is_over || phase_elapsed_ms(r) >= STOP_MS) {
            explain(r, "the command succeeded, but did not restart node %u; next: kvctl node list", r->id);
            return EXIT_INTERNAL;
        } else {
            explain(r, "node %u still runs its old process", r->id);
        }
        /* Once the old process is gone, another run may restart the node, which may never come back otherwise. */
        if (is_lock_within_reach(r)) lock_renew(r, r->after.has_answered);
        report(r, r->why);
    }
}

static void failure_describe(struct restart *r)
{
    (void)aftermath_read(r);
    size_t used = strlen(r->why);
    (void)snprintf(r->why + used, sizeof r->why - used, ", and node %u %s", r->id,
                   !r->after.has_answered ? "does not answer; next: read its log"
                   : is_new_process(r)    ? "runs a new process"
                                          : "still runs its old process");
}

static void ready_report(struct ready_wait *wait)
{
    report(container_of(wait, struct restart, ready), wait->why);
}

static int catch_up_await(struct restart *r)
{
    char address[TARGET_TEXT_BYTES], key[2 * CHANNEL_KEY_BYTES + 1];
    const struct kv_map_info *map = kv_client_map(kv_client_of(r->k->kv));
    const struct env_addr *listed = &node_find(r, r->id)->addr;
    const char *host = kv_host_name(listed->host), *given = r->k->target.addresses;
    bool is_ipv6 = strchr(host, ':') != nullptr;
    /* A single node may list an address that only its own machine or container can use. */
    if (member_count(r) == 1 && strchr(given, ',') == nullptr) (void)snprintf(address, sizeof address, "%s", given);
    else
        (void)snprintf(address, sizeof address, "%s%s%s:%u", is_ipv6 ? "[" : "", host, is_ipv6 ? "]" : "",
                       listed->port);
    r->ready = (struct ready_wait){.address = address,
                                   .deadline_ms = r->phase_ms + r->timeout_ms,
                                   .ignores_restores = true,
                                   .report = ready_report};
    for (const struct kv_node_info *n = map->nodes; n < map->nodes + map->node_count; n++)
        if (n->id == r->id && n->key.size == CHANNEL_KEY_BYTES)
            r->ready.server_key = sodium_bin2hex(key, sizeof key, n->key.data, n->key.size);
    int code = ready_await(r->k, &r->ready);
    r->ready.address = r->ready.server_key = nullptr;
    if (code == EXIT_OK) return EXIT_OK;
    explain(r, "node %u runs kvd %s, but is not ready: %s", r->id, r->after.version, r->ready.why);
    return EXIT_TIMEOUT;
}

/* ---- the whole ---- */

static void signal_note(int number)
{
    caught_signal = number;
}

/* Releases the claim if the command cannot stop the old process any more, and otherwise leaves it unattended. */
static void lock_leave(struct restart *r)
{
    struct kv_result result;
    if (r->launched_ms == 0 || is_new_process(r)) {
        restart_lock_release(&r->lock);
        if (r->lock.may_be_claimed) kvctl_say(r->k, "the lock cannot be released, and may hold back other restarts");
        return;
    }
    if (!r->lock.may_be_claimed) return;
    if (restart_lock_renew(&r->lock, false, &result) != KV_OK) report(r, "the lock cannot be renewed");
    if (!r->k->quiet) kvctl_say(r->k, "other restarts wait until node %u has a new process", r->id);
}

/* Runs the steps that need the lock. The first signal ends them in order, and a second one kills kvctl. */
static int restart_locked(struct restart *r)
{
    struct sigaction handler = {.sa_handler = signal_note, .sa_flags = SA_RESTART | (int)SA_RESETHAND};
    struct sigaction former[STOP_SIGNAL_COUNT];
    for (size_t i = 0; i < STOP_SIGNAL_COUNT; i++) {
        (void)sigaction(stop_signals[i], nullptr, &former[i]);
        if (former[i].sa_handler != SIG_IGN) (void)sigaction(stop_signals[i], &handler, nullptr);
    }
    int code = turn_await(r);
    if (code == EXIT_OK) code = command_run_to_end(r);
    if (code == EXIT_OK) code = new_process_await(r);
    else if (r->launched_ms != 0) failure_describe(r);
    lock_leave(r);
    for (size_t i = 0; i < STOP_SIGNAL_COUNT; i++) (void)sigaction(stop_signals[i], &former[i], nullptr);
    if (code != EXIT_OK || caught_signal == 0) return code;
    explain(r, "kvctl was interrupted before node %u had caught up; next: kvctl ready", r->id);
    return EXIT_TIMEOUT;
}

static void version_put(struct kv_json *json, const char *name, const struct process *p)
{
    if (p->has_answered) kv_json_str(json, name, p->version);
    else kv_json_raw(json, name, kv_str("null"));
}

static int outcome_print(struct restart *r, int code)
{
    struct kvctl *k = r->k;
    if (code != EXIT_OK && r->launched_ms == 0) kvctl_say(k, "node %u is not restarted: %s", r->id, r->why);
    else if (code != EXIT_OK) kvctl_say(k, "%s", r->why);
    if (k->format != FORMAT_JSON) {
        if (code == EXIT_OK && !k->quiet) printf("node %u runs kvd %s, and has caught up\n", r->id, r->after.version);
        return code;
    }
    struct kv_buf line = {};
    struct kv_json json = output_record(&line);
    kv_json_u64(&json, "node", r->id);
    kv_json_bool(&json, "ok", code == EXIT_OK);
    kv_json_bool(&json, "restarted", is_new_process(r));
    version_put(&json, "previous_version", &r->before);
    version_put(&json, "version", &r->after);
    if (code != EXIT_OK) kv_json_str(&json, "reason", r->why);
    int printed = nodes_record_print(k, &json);
    return code != EXIT_OK ? code : printed;
}

static int restart_perform(struct restart *r)
{
    struct kv_result result;
    int code = kvctl_open(r->k);
    if (code == EXIT_OK && !statuses_read(r, &result)) code = kvctl_fail(r->k, &result);
    /* The exit codes 1 and 7 would say that the command has run. */
    if (code == EXIT_TIMEOUT || code == EXIT_THROTTLED) return EXIT_NO_QUORUM;
    if (code != EXIT_OK) return code == EXIT_INTERNAL ? EXIT_CONDITION : code;
    if (node_find(r, r->id) == nullptr) return nodes_unknown(r->k, r->id);
    for (uint32_t i = 0; i < r->left_out.count; i++)
        if (node_find(r, r->left_out.ids[i]) == nullptr) return nodes_unknown(r->k, r->left_out.ids[i]);
    for (const struct node *n = r->nodes; n < r->nodes + r->node_count; n++) {
        if (!json_is_true(json_object_get(n->json, "partial"))) continue;
        kvctl_say(r->k, "a restart needs the right admin on '*'");
        return EXIT_AUTH;
    }
    /* A command may run on after kvctl has ended, so the lease must outlast any command that the operator expects. */
    restart_lock_init(&r->lock, r->k, r->id, r->timeout_ms > LEASE_MS_MIN ? r->timeout_ms : LEASE_MS_MIN);
    code = restart_locked(r);
    return outcome_print(r, code == EXIT_OK ? catch_up_await(r) : code);
}

int node_restart_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    struct restart r = {.k = k,
                        .command = words + 1,
                        .command_count = count - 1,
                        .is_forced = args_get(a, "force") != nullptr,
                        .timeout_ms = k->timeout_given ? k->timeout_ms : TIMEOUT_MS_DEFAULT};
    if (!nodes_id(k, words[0], &r.id) || !left_out_parse(k, args_get(a, "without"), &r.left_out)) return EXIT_USAGE;
    /* Without the separator, kvctl would take the command's options for its own. */
    if (a->literal_count != r.command_count)
        return kvctl_usage(k, "takes ID -- COMMAND.., and the -- must stand between the two");

    /* The run has a handle of its own, whose reads are linearizable and whose calls are short, whatever the options. */
    kvctl_close(k);
    struct kvctl own = *k;
    own.level = KV_LEVEL_LINEARIZABLE;
    own.timeout_ms = KV_TIMEOUT_MS_DEFAULT;
    own.keyspace[0] = '\0';
    r.k = &own;
    caught_signal = 0;
    int code = restart_perform(&r);
    nodes_free(r.nodes, r.node_count);
    kvctl_close(&own);
    /* A shell leaves its loop over the nodes only if kvctl dies of the signal. */
    if (caught_signal != 0 && kvctl_flush(k) == EXIT_OK) (void)raise(caught_signal);
    return code;
}
