#include "client/base/text.h"
#include "client/base/version.h"
#include "client/env/option.h"
#include "tests/sim/runner.h"
#include "tests/sim/workloads/workload.h"
#include <sodium.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

/* kvsim: one seed, or a sweep over many. */
enum { JOBS_MAX = 64,
       EXIT_FAILED = 4,
       EXIT_USAGE = 2,
       MINIMIZE_RUNS = 2000 };

struct run {
    pid_t pid; /* 0: free */
    uint64_t seed;
    struct slot *slot;
};
struct totals {
    uint64_t seeds, ok, fail, info, events, sim_ns, undecided, recovery_max_ns, reads[4];
    uint64_t faults[SWARM_FAULT_COUNT], marks[SIM_MARK_COUNT], marked[SIM_MARK_COUNT];
    uint64_t checked[WORKLOAD_SET_MAX];
    double start;
};
struct args {
    struct run_options run;
    uint64_t first, last;
    bool has_seeds;
    uint32_t jobs, trace;
    enum sim_mark until; /* SIM_MARK_COUNT: none */
    bool no_fork, minimize, verbose, keep_going;
};

static int usage(FILE *out)
{
    fputs("usage: kvsim --seed N | --seeds A..B [--jobs J] [options]\n"
          "       kvsim --help | --version\n"
          "  --seconds S     simulated seconds under faults (20)\n"
          "  --nodes N       1, 3 or 5 .. (drawn from the seed)\n"
          "  --roles         no node need have all roles (else in some of the seeds)\n"
          "  --keep-limits   no seed shrinks limits\n"
          "  --order SCOPE   workload connections demands the order of a connection (default) or partition\n"
          "  --clients N     at most so many clients (8)\n"
          "  --faults A,B    only these kinds may happen; none: no faults\n"
          "  --workloads A,B run these beside the single-key clients; all, none (drawn from the seed)\n"
          "  --skip-faults L leave out faults by their numbers, as in 3,5-9\n"
          "  --skip-ops L    leave out operations of clients likewise\n"
          "  --until MARK    a sweep ends with the first seed that reaches this mark, and fails if none does\n"
          "  --twice         run each seed twice and compare the hashes\n"
          "  --keep-going    a sweep goes on after failures and tells each in one line\n"
          "  --minimize      after a failure, look for fewer seconds, faults and operations that still fail\n"
          "  --trace N       events printed after a failure (60)\n"
          "  --log LEVELS    of the nodes' journals in the trace (info)\n"
          "  --history FILE  write the history (JSON lines); with --seed\n"
          "  --no-fork       in this process, for a debugger; with --seed\n"
          "  --verbose       the trace also if all is well\n"
          "fault kinds:\n",
          out);
#define X(name, text, help) fprintf(out, "  %-12s %s\n", text, help);
    SWARM_FAULTS(X)
#undef X
    workload_set_print_help(out);
    fputs("exit: 0 all is well, 4 a seed failed, 2 usage\n", out);
    return EXIT_USAGE;
}

static bool faults_parse(const char *text, uint64_t *faults)
{
    *faults = 0;
    char copy[256];
    if (strlen(text) >= sizeof copy) return false;
    snprintf(copy, sizeof copy, "%s", text);
    if (strcmp(copy, "none") == 0) return true;
    char *rest = NULL;
    for (char *word = strtok_r(copy, ",", &rest); word != NULL; word = strtok_r(NULL, ",", &rest)) {
        enum swarm_fault f;
        if (!swarm_fault_find(word, &f)) return false;
        *faults |= (uint64_t)1 << f;
    }
    return true;
}

static bool number(const char *text, uint64_t *out)
{
    return text != NULL && kv_parse_u64(kv_str(text), out);
}

static bool range(const char *text, uint64_t *first, uint64_t *last)
{
    const char *dots = text == NULL ? NULL : strstr(text, "..");
    return dots != NULL && kv_parse_u64(kv_slice(text, (size_t)(dots - text)), first) && number(dots + 2, last) &&
           *first <= *last;
}

static bool number_in(const char *text, uint64_t low, uint64_t high, uint32_t *out)
{
    uint64_t n;
    if (!number(text, &n) || n < low || n > high) return false;
    *out = (uint32_t)n;
    return true;
}

/* clang-format off */
#define OPTIONS(X) \
    X("seed", VALUE, (a->has_seeds = number(value, &a->first), a->last = a->first, a->has_seeds)) \
    X("seeds", VALUE, a->has_seeds = range(value, &a->first, &a->last)) \
    X("jobs", VALUE, number_in(value, 1, JOBS_MAX, &a->jobs)) \
    X("seconds", VALUE, number(value, &a->run.seconds) && a->run.seconds >= 1 && a->run.seconds <= 86400) \
    X("nodes", VALUE, number_in(value, 1, CLUSTER_NODES_MAX, &a->run.swarm.nodes)) \
    X("clients", VALUE, number_in(value, 1, WORKLOAD_CLIENTS_MAX, &a->run.swarm.clients_max)) \
    X("faults", VALUE, faults_parse(a->run.only = value, &a->run.swarm.faults)) \
    X("workloads", VALUE, workload_set_parse(a->run.swarm.workloads = value, &(uint32_t){0})) \
    X("order", VALUE, check_order_find(value, &a->run.swarm.order)) \
    X("skip-faults", VALUE, skips_parse(value, a->run.skips.faults, SWARM_FAULTS_MAX)) \
    X("skip-ops", VALUE, skips_parse(value, a->run.skips.ops, SWARM_OPS_MAX)) \
    X("until", VALUE, (a->until = sim_mark_find(value)) != SIM_MARK_COUNT) \
    X("trace", VALUE, number_in(value, 0, SIM_TRACE_EVENTS, &a->trace)) \
    X("log", VALUE, journal_set(&(struct journal){0}, a->run.swarm.log_levels = value, &(const char *){0}) == KV_OK) \
    X("history", VALUE, (a->run.swarm.history_path = value) != NULL) \
    X("twice", FLAG, a->run.twice = true) \
    X("roles", FLAG, a->run.swarm.roles = true) \
    X("keep-limits", FLAG, a->run.swarm.keeps_limits = true) \
    X("minimize", FLAG, a->minimize = true) \
    X("keep-going", FLAG, a->keep_going = true) \
    X("no-fork", FLAG, a->no_fork = true) \
    X("verbose", FLAG, a->verbose = true)
/* clang-format on */
static const struct option options[] = {OPTIONS(KV_OPTION_ROW){0}};

static bool option_take(struct args *a, int index, const char *value)
{
    OPTIONS(KV_OPTION_TAKE)
    return false;
}

static bool args_parse(struct args *a, int argc, char **argv)
{
    *a = (struct args){.jobs = 1, .trace = 60, .until = SIM_MARK_COUNT, .run = {.seconds = 20}};
    a->run.swarm = (struct swarm_options){.faults = UINT64_MAX, .clients_max = 8};
    for (int i = 1; i < argc; i++) {
        const char *word = argv[i], *next = i + 1 < argc ? argv[i + 1] : "";
        struct kv_option got = kv_option_read(options, argc, (const char *const *)argv, &i);
        bool is_whole = got.index >= 0 && (got.value != NULL || options[got.index].has_arg == KV_OPTION_FLAG);
        if (is_whole && !got.is_joined && option_take(a, got.index, got.value != NULL ? got.value : "")) continue;
        fprintf(stderr, "kvsim: %s %s: not understood\n", word, next);
        return false;
    }
    return a->has_seeds && (a->first == a->last || (!a->no_fork && a->run.swarm.history_path == NULL));
}

static void commit_print(FILE *out)
{
    char text[128] = "unknown";
    /* NOLINTNEXTLINE(cert-env33-c,bugprone-command-processor): a fixed text, for the reader of a failure */
    FILE *git = popen("git rev-parse --short HEAD 2>/dev/null && git diff --quiet HEAD 2>/dev/null || echo changed", "r");
    size_t size = git == NULL ? 0 : fread(text, 1, sizeof text - 1, git);
    if (size > 0) text[size - 1] = '\0';
    for (char *c = text; *c != '\0'; c++)
        if (*c == '\n') *c = '+';
    if (git != NULL) pclose(git);
    fprintf(out, "commit: %s\n", text);
}

static void failure_print(struct args *a, uint64_t seed, struct slot *slot)
{
    if (a->minimize && !a->no_fork) {
        printf("seed %llu failed: %.200s\nminimizing ..\n", (unsigned long long)seed, run_why(slot));
        minimize(&a->run, seed, slot, MINIMIZE_RUNS);
    }
    printf("last events:\n");
    swarm_trace_print(&slot->trace, a->trace, stdout);
    printf("seed %llu failed", (unsigned long long)seed);
    if (WIFSIGNALED(slot->status)) printf(" (signal %d)", WTERMSIG(slot->status));
    printf(": %s\n", run_why(slot));
    commit_print(stdout);
    replay_print(&a->run, seed, stdout);
}

static void totals_add(struct totals *t, const struct swarm_result *r)
{
    t->seeds++;
    t->ok += r->ok;
    t->fail += r->fail;
    t->info += r->info;
    t->events += r->events;
    t->sim_ns += r->sim_ns;
    t->undecided += r->undecided;
    for (int i = 0; i < 4; i++) t->reads[i] += r->reads[i];
    for (int i = 0; i < WORKLOAD_SET_MAX; i++) t->checked[i] += r->checked[i];
    if (r->recovery_ns > t->recovery_max_ns) t->recovery_max_ns = r->recovery_ns;
    for (uint32_t f = 0; f < SWARM_FAULT_COUNT; f++) t->faults[f] += r->faults[f];
    for (uint32_t m = 0; m < SIM_MARK_COUNT; m++) {
        t->marks[m] += r->marks[m];
        t->marked[m] += r->marks[m] > 0;
    }
}

static double now(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static void totals_print(const struct totals *t)
{
    printf("%llu seeds passed: %llu simulated s, %llu events; operations: %llu ok, %llu fail, %llu info; "
           "histories undecided: %llu; slowest recovery %.1f s\n",
           (unsigned long long)t->seeds, (unsigned long long)(t->sim_ns / 1000000000), (unsigned long long)t->events,
           (unsigned long long)t->ok, (unsigned long long)t->fail, (unsigned long long)t->info,
           (unsigned long long)t->undecided, (double)t->recovery_max_ns / 1e9);
    printf("reads: %llu linearizable, %llu lease, %llu bounded, %llu any\n", (unsigned long long)t->reads[0], (unsigned long long)t->reads[1],
           (unsigned long long)t->reads[2], (unsigned long long)t->reads[3]);
    workload_set_print_checked(t->checked, stdout);
    printf("faults:\n");
    for (uint32_t f = 0; f < SWARM_FAULT_COUNT; f++)
        printf("  %-12s %8llu%s", swarm_fault_text((enum swarm_fault)f), (unsigned long long)t->faults[f],
               f % 4 == 3 || f + 1 == SWARM_FAULT_COUNT ? "\n" : "");
    printf("marks (how often, in how many seeds):\n");
    for (uint32_t m = 0; m < SIM_MARK_COUNT; m++)
        printf("  %-20s %9llu %6llu%s", sim_mark_text((enum sim_mark)m), (unsigned long long)t->marks[m],
               (unsigned long long)t->marked[m], m % 3 == 2 || m + 1 == SIM_MARK_COUNT ? "\n" : "");
    double seconds = now() - t->start;
    printf("%.0f seeds a minute, %.0f simulated seconds a second\n", (double)t->seeds * 60 / seconds,
           (double)t->sim_ns / 1e9 / seconds);
}

static int one(struct args *a, struct slot *slot)
{
    struct totals t = {.start = now()};
    if (a->no_fork) {
        run_here(&a->run, a->first, slot);
    } else {
        int status = 0;
        pid_t pid = run_start(&a->run, a->first, slot);
        if (pid < 0 || waitpid(pid, &status, 0) != pid) {
            perror("kvsim");
            return 1;
        }
        run_ended(slot, status);
    }
    if (run_failed(slot)) {
        failure_print(a, a->first, slot);
        return EXIT_FAILED;
    }
    if (a->verbose) swarm_trace_print(&slot->trace, a->trace, stdout);
    totals_add(&t, &slot->result);
    printf("seed %llu: %u nodes\n", (unsigned long long)a->first, slot->result.nodes);
    totals_print(&t);
    printf("hash: %016llx\n", (unsigned long long)slot->result.hash);
    return 0;
}

static bool run_done(struct args *a, struct run *r, int status, struct totals *totals)
{
    r->pid = 0;
    run_ended(r->slot, status);
    if (!run_failed(r->slot)) {
        totals_add(totals, &r->slot->result);
        if (isatty(STDERR_FILENO) || totals->seeds % 50 == 0)
            fprintf(stderr, "%llu of %llu seeds\n", (unsigned long long)totals->seeds,
                    (unsigned long long)(a->last - a->first + 1));
        return true;
    }
    if (a->keep_going) printf("seed %llu failed: %.200s\n", (unsigned long long)r->seed, run_why(r->slot));
    else failure_print(a, r->seed, r->slot);
    fflush(stdout);
    return false;
}

static bool has_reached(const struct args *a, const struct totals *t)
{
    return a->until != SIM_MARK_COUNT && t->marks[a->until] > 0;
}

static int sweep(struct args *a, struct slot *slots)
{
    struct run runs[JOBS_MAX] = {{0}};
    struct totals totals = {.start = now()};
    uint64_t next = a->first;
    uint32_t running = 0;
    bool failed = false;
    while (running > 0 || ((!failed || a->keep_going) && next <= a->last)) {
        for (uint32_t i = 0; i < a->jobs && (!failed || a->keep_going) && next <= a->last; i++) {
            struct run *r = &runs[i];
            if (r->pid != 0) continue;
            r->seed = next++;
            r->slot = &slots[i];
            r->pid = run_start(&a->run, r->seed, r->slot);
            if (r->pid < 0) {
                perror("kvsim");
                return 1;
            }
            running++;
        }
        int status = 0;
        pid_t pid = wait(&status);
        for (uint32_t i = 0; i < a->jobs; i++) {
            if (runs[i].pid == 0 || runs[i].pid != pid) continue;
            running--;
            if (failed && !a->keep_going) runs[i].pid = 0; /* one story is enough */
            else failed = !run_done(a, &runs[i], status, &totals) || failed;
        }
        if (has_reached(a, &totals)) a->last = next - 1;
    }
    if (!failed && a->until != SIM_MARK_COUNT && !has_reached(a, &totals)) {
        printf("no seed reached the mark %s\n", sim_mark_text(a->until));
        return EXIT_FAILED;
    }
    if (!failed || a->keep_going) totals_print(&totals);
    return failed ? EXIT_FAILED : 0;
}

int main(int argc, char **argv)
{
    struct args a;
    if (argc == 2 && strcmp(argv[1], "--version") == 0) return puts("kvsim " KVD_VERSION) < 0;
    if (argc == 2 && strcmp(argv[1], "--help") == 0) {
        usage(stdout);
        return 0;
    }
    if (!args_parse(&a, argc, argv)) return usage(stderr);
    if (sodium_init() < 0) return 1;
    struct slot *slots = slots_make(a.jobs);
    if (slots == NULL) {
        perror("kvsim");
        return 1;
    }
    return a.first == a.last && a.until == SIM_MARK_COUNT ? one(&a, slots) : sweep(&a, slots);
}
