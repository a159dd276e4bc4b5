#include "tests/unit/unit.h"
#include "tools/check/check.h"

/* A story is a list of events separated by ';'. An event is "PROCESS TYPE STEPS", and "+ STEPS" is an invoke with its
 * ok at once. Single quotes stand for double ones. */
struct story {
    enum check_model model;
    const char *events;
    const char *why; /* part of the violation; NULL: valid */
};

static void event_add(struct history *h, int64_t process, enum history_type type, const char *steps)
{
    char why[256];
    json_t *value = json_loads(steps, 0, NULL);
    ck_assert_msg(value != NULL, "%s", steps);
    struct history_event e = {.process = process, .type = type, .f = HISTORY_TXN, .value = value};
    ck_assert_msg(history_add(h, &e, 0, why, sizeof why) == KV_OK, "%s: %s", steps, why);
    json_decref(value);
}

static void judge(enum check_model model, const char *events, struct check_result *r)
{
    char text[512], *rest = text;
    struct history *h = history_create();
    snprintf(text, sizeof text, "%s", events);
    for (char *quote = text; (quote = strchr(quote, '\'')) != NULL;) *quote = '"';
    for (char *event; (event = strtok_r(rest, ";", &rest)) != NULL;) {
        char steps[128], *bracket = strchr(event, '[');
        enum history_type type;
        snprintf(steps, sizeof steps, "[%s]", bracket);
        bracket[-1] = '\0';
        if (event[0] == '+') {
            event_add(h, 0, HISTORY_INVOKE, steps);
            event_add(h, 0, HISTORY_OK, steps);
            continue;
        }
        ck_assert_msg(history_type_find(event + 2, &type), "%s", event);
        event_add(h, event[0] - '0', type, steps);
    }
    check_history(h, &(struct check_options){.model = model}, r);
    history_free(h);
}

#define TRANSFER "['incr','a',-5],['incr','b',5]"
static const struct story stories[] = {
    {CHECK_BANK, "+ " TRANSFER ";+ ['r','a',-5],['r','b',5]", NULL},
    {CHECK_BANK, "1 invoke " TRANSFER ";+ ['r','a',null],['r','b',null];+ ['r','a',-5],['r','b',5]", NULL},
    {CHECK_BANK, "1 invoke " TRANSFER ";+ ['r','a',-5],['r','b',null]", "add up to -5"},
    {CHECK_BANK, "+ " TRANSFER ";+ ['r','a',0],['r','b',0]", "between -5 and -5"},
    {CHECK_BANK, "+ " TRANSFER ";+ ['r','a',-10],['r','b',10]", "returns -10"},
    {CHECK_BANK, "1 invoke " TRANSFER ";1 fail " TRANSFER ";+ ['r','a',-5],['r','b',5]", "between 0 and 0"},

    {CHECK_EVENTUAL, "+ ['add','k',1];+ ['r','k',[]];+ ['r','k',[1]]", NULL},
    {CHECK_QUORUM, "+ ['add','k',1];+ ['r','k',[]];+ ['r','k',[1]]", "1 is missing"},
    {CHECK_EVENTUAL, "+ ['add','k',1];+ ['add','k',2];+ ['r','k',[2]]", "1 is missing"},
    {CHECK_EVENTUAL, "+ ['add','k',1];1 invoke ['remove','k',1];+ ['r','k',[]]", NULL},
    {CHECK_EVENTUAL, "+ ['add','k',1];+ ['remove','k',1];+ ['r','k',[]];+ ['r','k',[1]]", "has returned"},
    {CHECK_EVENTUAL, "1 invoke ['add','k',1];1 fail ['add','k',1];+ ['r','k',[1]]", "nobody had added"},
    {CHECK_EVENTUAL, "+ ['incr','k',2];1 invoke ['incr','k',3];+ ['r','k',null];+ ['r','k',5]", NULL},
    {CHECK_EVENTUAL, "+ ['incr','k',2];+ ['incr','k',3];+ ['r','k',3]", "between 5 and 5"},
    {CHECK_EVENTUAL, "+ ['incr','k',2];+ ['r','k',4];+ ['r','k',2]", "returns 4"},
    {CHECK_EVENTUAL, "+ ['write','k',1];+ ['write','k',2];+ ['r','k',1]", NULL},
    {CHECK_EVENTUAL, "+ ['write','k',1];+ ['r','k',3]", "never written"},
    {CHECK_QUORUM, "+ ['write','k',1];+ ['write','k',2];+ ['r','k',1]", "overwritten"},
    {CHECK_QUORUM, "+ ['write','k',1];+ ['write','k',null];+ ['r','k',1]", "overwritten"},
    {CHECK_QUORUM, "+ ['write','k',1];+ ['r','k',null]", "overwritten"},
    {CHECK_QUORUM, "1 invoke ['write','k',1];+ ['write','k',2];+ ['r','k',1];+ ['r','k',2]", NULL},

    {CHECK_QUEUE, "+ ['push','k',1];+ ['push','k',2];+ ['pop','k',1];+ ['r','k',[2]]", NULL},
    {CHECK_QUEUE, "+ ['push','k',1];1 invoke ['pop','k',null];+ ['pop','k',null];+ ['r','k',[]]", NULL},
    {CHECK_QUEUE, "+ ['push','k',1];1 invoke ['pop','k',null];+ ['pop','k',null];1 ok ['pop','k',1]", NULL},
    {CHECK_QUEUE, "+ ['push','k',1];+ ['r','k',[]]", "1 is lost"},
    {CHECK_QUEUE, "+ ['push','k',1];+ ['pop','k',1];+ ['r','k',[1]]", "twice"},
    {CHECK_QUEUE, "+ ['push','k',1];+ ['r','k',[1,1]]", "twice"},
    {CHECK_QUEUE, "+ ['pop','k',1];+ ['push','k',1]", "nobody had pushed"},
    {CHECK_QUEUE, "+ ['push','k',1];+ ['push','k',2];+ ['pop','k',2];+ ['pop','k',1]", "passes over 1"},
    {CHECK_QUEUE, "+ ['push','k',1];+ ['pop','k',null];+ ['r','k',[1]]", "passes over 1"},
};

START_TEST(each_story_gets_its_verdict)
{
    for (const struct story *s = stories; s < stories + sizeof stories / sizeof stories[0]; s++) {
        struct check_result r;
        judge(s->model, s->events, &r);
        ck_assert_msg(r.verdict == (s->why == NULL ? CHECK_VALID : CHECK_VIOLATION), "%s: %s", s->events, r.why);
        ck_assert_msg(s->why == NULL || (strstr(r.why, s->why) != NULL && r.op_count > 0), "%s: %s", s->events, r.why);
        check_result_free(&r);
    }
}
END_TEST

START_TEST(steps_of_another_model_are_refused)
{
    static const char *const refused[] = {"+ ['push','k',1]", "+ ['incr','k','x']", "+ ['incr',1,1]", "+ ['nop']",
                                          "+ []"};
    for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++) {
        struct check_result r;
        judge(CHECK_BANK, refused[i], &r);
        ck_assert_msg(r.verdict == CHECK_UNSUPPORTED && r.line == 1, "%s", refused[i]);
    }
}
END_TEST

UNIT_MAIN("invariants", each_story_gets_its_verdict, steps_of_another_model_are_refused)
