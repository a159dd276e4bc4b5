/* Plays the transcripts in tests/script/commit, and checks the invariants of the commit machine on all of its paths.
 * With REWRITE_TRANSCRIPTS set, it writes what happened into the transcripts instead of comparing. */
#include <ctype.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "client/base/buf.h"
#include "server/txn/commit/machine.h"
#include "tests/unit/unit.h"

#define X(name, ...) #name,
static const char *const modes[] = {COMMIT_MODES(X)};
static const char *const states[] = {COMMIT_STATES(X)};
static const char *const events[] = {COMMIT_EVENTS(X)};
static const char *const actions[] = {COMMIT_ACTIONS(X)};
static const char *const endings[] = {TXN_ENDINGS(X)};
#undef X

/* ---- transcripts ---- */

static bool was_taken[COMMIT_STATE_COUNT][COMMIT_EVENT_COUNT];

static uint8_t index_of(const char *word, const char *const *names, uint8_t count)
{
    for (uint8_t i = 0; i < count; i++)
        if (strcasecmp(word, names[i]) == 0) return i;
    ck_abort_msg("unknown word: %s", word);
    return 0;
}

static void put_word(struct kv_buf *out, const char *before, const char *word)
{
    kv_buf_append_slice(out, kv_str(before));
    for (; *word != 0; word++) kv_buf_append_u8(out, (uint8_t)tolower(*word));
}

static void play_event(struct commit_machine *machine, enum commit_event event, struct kv_buf *out)
{
    struct commit_machine before = *machine;
    put_word(out, "", states[machine->state]);
    put_word(out, " + ", events[event]);
    if (!commit_allows(machine, event)) {
        put_word(out, ": ", "impossible\n");
        return;
    }
    struct commit_actions next = commit_step(machine, event);
    was_taken[before.state][event] = true;
    put_word(out, " -> ", states[machine->state]);
    for (int i = 0; next.list[i] != DO_NOTHING; i++) put_word(out, i == 0 ? ": " : ", ", actions[next.list[i]]);
    if (machine->mode != before.mode) put_word(out, "; now ", modes[machine->mode]);
    if (next.ending != TXN_ENDING_NONE) put_word(out, "; counted as ", endings[next.ending]);
    put_word(out, "", "\n");
}

/* A command is a mode, perhaps with "lists_keys", which begins a new batch, and then events. */
static void play_command(struct commit_machine *machine, char *line, struct kv_buf *out)
{
    char *word = strtok(line, " \n");
    if (strcmp(word, "batch") == 0) {
        *machine = (struct commit_machine){.mode = index_of(strtok(nullptr, " \n"), modes, COMMIT_MODE_COUNT)};
        word = strtok(nullptr, " \n");
    }
    for (; word != nullptr; word = strtok(nullptr, " \n")) {
        if (strcmp(word, "lists_keys") == 0) machine->lists_keys = true;
        else play_event(machine, index_of(word, events, COMMIT_EVENT_COUNT), out);
    }
}

static void play(const char *path)
{
    struct commit_machine machine = {0};
    struct kv_buf expected = {0}, got = {0};
    char line[256];
    bool is_output = false;
    FILE *file = fopen(path, "r");
    ck_assert_ptr_nonnull(file);
    while (fgets(line, sizeof line, file) != nullptr) {
        kv_buf_append_slice(&expected, kv_str(line));
        is_output &= line[0] != '\n';
        if (is_output || strcmp(line, "----\n") == 0) continue;
        kv_buf_append_slice(&got, kv_str(line));
        if (line[0] == '#' || line[0] == '\n') continue;
        kv_buf_append_slice(&got, kv_str("----\n"));
        play_command(&machine, line, &got);
        is_output = true;
    }
    ck_assert_int_eq(fclose(file), 0);
    if (getenv("REWRITE_TRANSCRIPTS") != nullptr) {
        file = fopen(path, "w");
        ck_assert(file != nullptr && fwrite(got.data, 1, got.size, file) == got.size && fclose(file) == 0);
    } else {
        ck_assert_msg(kv_slice_eq(kv_buf_slice(&got), kv_buf_slice(&expected)), "%s tells another story", path);
    }
    kv_buf_free(&expected);
    kv_buf_free(&got);
}

START_TEST(the_transcripts_hold_and_reach_every_state)
{
    glob_t files;
    ck_assert_int_eq(glob("tests/script/commit/*.txt", 0, nullptr, &files), 0);
    for (size_t i = 0; i < files.gl_pathc; i++) play(files.gl_pathv[i]);
    globfree(&files);
    for (enum commit_state state = 0; state < COMMIT_ENDED; state++)
        ck_assert_msg(was_taken[state][ON_OK], "no transcript goes on from %s", states[state]);
}
END_TEST

/* ---- all paths ---- */

/* This is what has happened on the way to a state. */
enum fact {
    HAS_EXECUTED = 1,
    MAY_HOLD_LOCKS = 2,
    MAY_HAVE_COMMITTED = 4, /* A prepare or a commit has been sent, and has not certainly failed. */
    HAS_COMMITTED = 8,
    HAS_RELEASED = 16, /* The members have left. */
    WAS_COUNTED = 32,
    WAS_CHECKED = 64,
    FACTS_END = 128
};

static bool was_seen[COMMIT_MODE_COUNT][2][COMMIT_STATE_COUNT][FACTS_END];
static bool was_performed[COMMIT_ACTION_COUNT];

static bool has(uint32_t facts, uint32_t fact)
{
    return (facts & fact) != 0;
}

static uint32_t after_event(const struct commit_machine *machine, enum commit_event event, uint32_t facts)
{
    if (event == ON_OK && (has(facts, MAY_HAVE_COMMITTED) || machine->state == COMMIT_VALIDATING))
        facts |= HAS_COMMITTED;
    if (event == ON_OK && machine->state == COMMIT_CHECKING) facts |= WAS_CHECKED;
    if (event == ON_OK && machine->state == COMMIT_EXECUTING) facts |= HAS_EXECUTED;
    if (event == ON_UNANSWERED || event == ON_IN_DOUBT) return facts;
    return facts & ~(uint32_t)MAY_HAVE_COMMITTED;
}

static uint32_t after_action(const struct commit_machine *machine, enum commit_action action, uint32_t facts)
{
    bool has_locks_of_its_own = machine->mode != COMMIT_ONE_PHASE && machine->mode != COMMIT_READ_ONLY;
    was_performed[action] = true;
    if (action == DO_PREPARE || action == DO_COMMIT || action == DO_VALIDATE) {
        ck_assert(has(facts, HAS_EXECUTED) && has(facts, WAS_CHECKED) == machine->lists_keys);
        ck_assert(!has(facts, HAS_COMMITTED | HAS_RELEASED));
    }
    if (action == DO_LOCK || action == DO_LOCK_MORE || action == DO_COMMIT) ck_assert(has_locks_of_its_own);
    if (action == DO_COMMIT) ck_assert(has(facts, MAY_HOLD_LOCKS));
    if (action == DO_REPLY || action == DO_RESOLVE || action == DO_FORGET) ck_assert(has(facts, HAS_COMMITTED));
    if (action == DO_ABORT || action == DO_REGROUP || action == DO_EXECUTE)
        ck_assert(!has(facts, MAY_HAVE_COMMITTED | HAS_COMMITTED));
    if (action == DO_REPLY || action == DO_REGROUP || action == DO_ABANDON) {
        ck_assert(!has(facts, HAS_RELEASED));
        facts |= HAS_RELEASED;
    }
    if (action == DO_LOCK || (action == DO_PREPARE && has_locks_of_its_own)) facts |= MAY_HOLD_LOCKS;
    if (action == DO_PREPARE || action == DO_COMMIT) facts |= MAY_HAVE_COMMITTED;
    if (action == DO_ABORT || action == DO_RESOLVE || action == DO_ABANDON) facts &= ~(uint32_t)MAY_HOLD_LOCKS;
    if (action == DO_EXECUTE || action == DO_DROP_GUESSES) facts &= ~(uint32_t)HAS_EXECUTED;
    return facts;
}

static void explore(struct commit_machine machine, uint32_t facts)
{
    if (was_seen[machine.mode][machine.lists_keys][machine.state][facts]) return;
    was_seen[machine.mode][machine.lists_keys][machine.state][facts] = true;
    ck_assert(has(facts, HAS_RELEASED) == has(facts, WAS_COUNTED));
    if (machine.state == COMMIT_ENDED) ck_assert(has(facts, HAS_RELEASED) && !has(facts, MAY_HOLD_LOCKS));
    ck_assert(commit_allows(&machine, ON_OK) == (machine.state != COMMIT_ENDED));
    ck_assert(commit_allows(&machine, ON_FAILED) == (machine.state != COMMIT_ENDED));
    for (enum commit_event event = 0; event < COMMIT_EVENT_COUNT; event++) {
        if (!commit_allows(&machine, event)) continue;
        struct commit_machine next = machine;
        struct commit_actions todo = commit_step(&next, event);
        uint32_t later = after_event(&machine, event, facts);
        ck_assert(todo.ending == TXN_ENDING_NONE || !has(facts, WAS_COUNTED));
        if (todo.ending != TXN_ENDING_NONE) later |= WAS_COUNTED;
        for (int i = 0; todo.list[i] != DO_NOTHING; i++) later = after_action(&next, todo.list[i], later);
        explore(next, later);
    }
}

START_TEST(every_path_keeps_the_invariants)
{
    for (enum commit_mode mode = 0; mode < COMMIT_MODE_COUNT; mode++) explore((struct commit_machine){.mode = mode}, 0);
    explore((struct commit_machine){.mode = COMMIT_PESSIMISTIC, .lists_keys = true}, 0);
    explore((struct commit_machine){.mode = COMMIT_READ_ONLY, .lists_keys = true}, 0);
    for (enum commit_action action = DO_NOTHING + 1; action < COMMIT_ACTION_COUNT; action++)
        ck_assert_msg(was_performed[action], "no path performs %s", actions[action]);
}
END_TEST

UNIT_MAIN("commit_machine", the_transcripts_hold_and_reach_every_state, every_path_keeps_the_invariants)
