#include "server/core/command_line.h"
#include "tests/unit/unit.h"

static struct config config;
static char problems[1024];
static const char *file;

static enum command_line_action parse(char **argv)
{
    int argc = 0;
    while (argv[argc] != NULL) argc++;
    config_defaults(&config);
    problems[0] = '\0';
    file = NULL;
    enum command_line_action action = command_line_action(argc, argv, &file, &(const char *){nullptr});
    if (action == COMMAND_LINE_RUN || action == COMMAND_LINE_CHECK)
        command_line_apply(argc, argv, &config, problems, sizeof problems);
    return action;
}
#define PARSE(...) parse((char *[]){"kvd", __VA_ARGS__, NULL})

static void expect_setting(const char *key, const char *want)
{
    char text[CONFIG_VALUE_BYTES];
    ck_assert_int_eq(config_get(&config, key, text), KV_OK);
    ck_assert_str_eq(text, want);
}

START_TEST(keys_and_their_short_names_are_options)
{
    ck_assert_int_eq(PARSE("--raft-drift-ppm", "7", "--bootstrap", "--zone=b", "--config", "f", "--node-data", "--help",
                           "--coordinator-enabled", "false"),
                     COMMAND_LINE_RUN);
    ck_assert_str_eq(problems, "");
    ck_assert_str_eq(file, "f");
    ck_assert(config.bootstrap);
    expect_setting("raft.drift_ppm", "7");
    expect_setting("node.zone", "b");
    expect_setting("node.data", "--help");
    expect_setting("coordinator.enabled", "false");
}
END_TEST

START_TEST(every_misspelled_option_is_named)
{
    ck_assert_int_eq(PARSE("--log-leve", "x", "--log.level=info", "--bootstrap=no", "--", "x", "--check-config"),
                     COMMAND_LINE_CHECK);
    const char *wrong[] = {"option --log-leve;", "option --log.level=info;", "option --bootstrap=no;", "option --;"};
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) ck_assert_ptr_nonnull(strstr(problems, wrong[i]));
    ck_assert(!config.bootstrap);
}
END_TEST

START_TEST(the_first_action_or_mistake_ends_the_line)
{
    ck_assert_int_eq(PARSE("--config", "f", "--show-key=k", "word"), COMMAND_LINE_SHOW_KEY);
    ck_assert_str_eq(file, "k");
    ck_assert_int_eq(PARSE("word", "--help"), COMMAND_LINE_MISTAKE);
    ck_assert_int_eq(PARSE("--resp-port"), COMMAND_LINE_MISTAKE);
    ck_assert_int_eq(PARSE("--boot"), COMMAND_LINE_MISTAKE);
}
END_TEST

UNIT_MAIN("command_line", keys_and_their_short_names_are_options, every_misspelled_option_is_named,
          the_first_action_or_mistake_ends_the_line)
