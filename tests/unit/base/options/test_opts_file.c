/* Tests of options from a configuration file: which of file, command line and default wins, every spelling of a line,
 * what other systems' editors save, mistakes with their file and line, and reading one value again. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/options/opts.h"

#define NO_BREAK ":1: the line has a no-break space (U+00A0), as copied from a web page: replace it with a space"

struct settings {
    const char *name, *listen;
    int64_t port;
    double ratio;
    bool first_start;
    int level;
    struct opts_list extras;
    struct opts_config config;
};

static const struct opts_entry entries[] = {
    {"name", 0, OPTS_TEXT, offsetof(struct settings, name), NULL, 0, 0, NULL, "NAME", "what to call it"},
    {"listen", 0, OPTS_TEXT, offsetof(struct settings, listen), "here", 0, 0, NULL, "HOST", "where"},
    {"port", 0, OPTS_INT, offsetof(struct settings, port), "8000", 1, 65535, NULL, "PORT", "which"},
    {"ratio", 0, OPTS_REAL, offsetof(struct settings, ratio), "0.5", 0, 1, NULL, "SHARE", "how much"},
    {"first-start", 0, OPTS_FLAG, offsetof(struct settings, first_start), NULL, 0, 0, NULL, NULL, "once"},
    {"log-level", 0, OPTS_CHOICE, offsetof(struct settings, level), "info", 0, 0, "debug|info|warn", "LEVEL", "says"},
    {"extra", 0, OPTS_LIST, offsetof(struct settings, extras), NULL, 0, 0, NULL, "WORD", "more"},
    OPTS_CONFIG_ENTRIES(struct settings, config),
};

static enum status not_nowhere(const void *options, struct error *error)
{
    const struct settings *settings = options;
    return strcmp(settings->listen, "nowhere") != 0 ? STATUS_OK
                                                    : error_set(error, STATUS_INVALID, "--listen is nowhere");
}

static const struct opts table = {
    .entries = entries, .entries_count = COUNT_OF(entries), .needed = 1, .has_config = true, .check = not_nowhere};

static char path[] = "/tmp/shoal-test-opts-XXXXXX";
static struct settings settings;
static struct error error;

static void write_config(const char *text, size_t length)
{
    struct error failure;
    assert_int_equal(file_write_atomic(path, bytes_of(text, length), 0600, &failure), STATUS_OK);
}

/* With one more argument, or none. */
static enum status parse(const char *text, const char *argument)
{
    char *argv[] = {"test", "--config", path, (char *)argument, NULL};
    char **positional;
    size_t count;
    write_config(text, strlen(text));
    settings = (struct settings){0};
    error = (struct error){0};
    return opts_parse(&table, argument != NULL ? 4 : 3, argv, &settings, &positional, &count, &error);
}

static void the_command_line_wins(void **state)
{
    (void)state;
    assert_int_equal(parse("name = a\nport = 1\nfirst-start = yes\n", "--port=2"), STATUS_OK);
    assert_string_equal(settings.name, "a");
    assert_string_equal(settings.listen, "here");
    assert_int_equal(settings.port, 2);
    assert_true(settings.first_start);
    assert_int_equal(parse("name = a\nfirst-start = true\n", "--first-start=false"), STATUS_OK);
    assert_false(settings.first_start);
    assert_int_equal(parse("port = 1", "--name=b"), STATUS_OK); /* what is needed may stand in either */
    assert_int_equal(parse("port = 1", NULL), STATUS_INVALID);
    assert_string_equal(error.text, "--name NAME is missing: what to call it");
}

static void a_line_has_many_spellings(void **state)
{
    (void)state;
    assert_int_equal(
        parse("# all of it\n\n  name=a b # c\n\tlisten =\t\"x # y \" # z\nratio = .25\nlog-level=warn", NULL),
        STATUS_OK);
    assert_string_equal(settings.name, "a b");
    assert_string_equal(settings.listen, "x # y ");
    assert_true(settings.ratio == 0.25);
    assert_int_equal(settings.level, 2);
    assert_int_equal(parse("name = http://h/#top=1\nlisten = ''", NULL), STATUS_OK);
    assert_string_equal(settings.name, "http://h/#top=1");
    assert_string_equal(settings.listen, "");
}

static void any_editor_saves_it(void **state)
{
    (void)state;
    static const char wide[] = "\xff\xfen\0a\0m\0e\0=\0\xe4\0\r\0\n\0p\0o\0r\0t\0=\0"
                               "7\0"; /* "Unicode", as Windows calls it */
    char *argv[] = {"test", "--config", path, NULL}, **positional;
    size_t count;
    assert_int_equal(parse("\xef\xbb\xbfname = a\r\nport = 7\r\n", NULL), STATUS_OK);
    assert_string_equal(settings.name, "a");
    assert_int_equal(settings.port, 7);
    assert_int_equal(parse("name = a\rport = 8\r", NULL), STATUS_OK);
    assert_int_equal(settings.port, 8);
    write_config(wide, sizeof(wide) - 1);
    assert_int_equal(opts_parse(&table, 3, argv, &settings, &positional, &count, &error), STATUS_OK);
    assert_string_equal(settings.name, "\xc3\xa4");
    assert_int_equal(settings.port, 7);
}

static void mistakes_name_their_line(void **state)
{
    (void)state;
    static const struct {
        const char *text, *said;
    } cases[] = {
        {"name = a\nlisten_ = b", ":2: unknown key \"listen_\"; did you mean listen?"},
        {"\r\n\r\nfirst_start = 1", ":3: unknown key \"first_start\"; did you mean first-start?"},
        {"zzzzzz = 1", ":1: unknown key \"zzzzzz\"; the keys are the options that --help lists"},
        {"config = x", ":1: unknown key \"config\"; the keys are the options that --help lists"},
        {"[router]", ":1: \"[router]\" is not KEY = VALUE"},
        {"= 1", ":1: \"= 1\" is not KEY = VALUE"},
        {"port = 0", ":1: port must be between 1 and 65535, not 0"},
        {"port = 8000 8001", ":1: port needs a whole number, not \"8000 8001\""},
        {"port =", ":1: port has no value: remove the line to use the default, or write \"\""},
        {"port = # 1", ":1: port has no value: remove the line to use the default, or write \"\""},
        {"first-start = maybe", ":1: first-start must be true or false, not \"maybe\""},
        {"log-level = loud", ":1: log-level must be one of debug|info|warn, not \"loud\""},
        {"port = 1\nname = a\nport = 2", ":3: port is already set on line 1"},
        {"name = \"a", ":1: the value of name has no closing \""},
        {"name =\u00a0x", NO_BREAK},
        {"name\u00a0= x", NO_BREAK},
        {"name = x\u00a0# why", NO_BREAK},
        {"name = 'x'\u00a0", NO_BREAK},
        {"\u00a0# why", NO_BREAK},
        {"name = 'a' b", ":1: the value of name continues after its closing '"},
        {"name = a\nlisten = nowhere", ":2: listen is nowhere"}, /* by the table's own check */
    };
    char expected[256];
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        assert_int_equal(parse(cases[i].text, NULL), STATUS_INVALID);
        snprintf(expected, sizeof(expected), "%s%s", path, cases[i].said);
        assert_string_equal(error.text, expected);
    }
    assert_int_equal(parse("name = a\nlisten = elsewhere", "--listen=nowhere"), STATUS_INVALID);
    assert_string_equal(error.text, "--listen is nowhere"); /* it is not the file's fault */
}

static void what_is_no_text_is_refused(void **state)
{
    (void)state;
    char *argv[] = {"test", "--config", path, NULL}, **positional;
    size_t count;
    write_config("name = a\0b", 10);
    assert_int_equal(opts_parse(&table, 3, argv, &settings, &positional, &count, &error), STATUS_INVALID);
    assert_non_null(strstr(error.text, path));
    write_config("name = \xe4\n", 9);
    assert_int_equal(opts_parse(&table, 3, argv, &settings, &positional, &count, &error), STATUS_INVALID);
    assert_non_null(strstr(error.text, "line 1"));
    argv[2] = "/tmp/shoal-test-no-such-file";
    assert_int_equal(opts_parse(&table, 3, argv, &settings, &positional, &count, &error), STATUS_NOT_FOUND);
    assert_non_null(strstr(error.text, argv[2]));
}

static void a_choice_is_read_again(void **state)
{
    (void)state;
    char *argv[] = {"test", "--config", path, NULL};
    int level = -1;
    write_config("name = a\nlog-level = debug", 26);
    assert_int_equal(opts_choice_again(&table, 3, argv, "log-level", &level, &error), STATUS_OK);
    assert_int_equal(level, 0);
    write_config("name = a", 8);
    assert_int_equal(opts_choice_again(&table, 3, argv, "log-level", &level, &error), STATUS_OK);
    assert_int_equal(level, 1);
    write_config("name = a\nlog-level = x", 22);
    assert_int_equal(opts_choice_again(&table, 3, argv, "log-level", &level, &error), STATUS_INVALID);
    assert_int_equal(level, 1);
}

static void a_list_has_the_files_items_and_then_the_others(void **state)
{
    (void)state;
    assert_int_equal(parse("extra = a\nname = n\nextra = b\n", "--extra=c"), STATUS_OK);
    assert_int_equal(settings.extras.count, 3);
    assert_string_equal(settings.extras.items[0], "a");
    assert_string_equal(settings.extras.items[2], "c");
}

static int make_file(void **state)
{
    (void)state;
    const int fd = mkstemp(path);
    return fd < 0 ? -1 : close(fd);
}

static int remove_file(void **state)
{
    (void)state;
    return unlink(path);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_command_line_wins),
        cmocka_unit_test(a_line_has_many_spellings),
        cmocka_unit_test(any_editor_saves_it),
        cmocka_unit_test(mistakes_name_their_line),
        cmocka_unit_test(what_is_no_text_is_refused),
        cmocka_unit_test(a_choice_is_read_again),
        cmocka_unit_test(a_list_has_the_files_items_and_then_the_others),
    };
    return cmocka_run_group_tests_name("base.opts_file", tests, make_file, remove_file);
}
