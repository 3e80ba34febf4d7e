/* Prometheus finds every program of `shoal up` that has said where it listens, under its name. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/file.h"
#include "base/mem.h"
#include "cli/up/targets.h"

static void say(const char *dir, const char *name, const char *address)
{
    struct error error;
    char *folder = file_join(dir, name), *path = file_join(folder, "metrics");
    assert_int_equal(file_make_dirs(folder, 0700, &error), STATUS_OK);
    assert_int_equal(file_write_atomic(path, bytes_of_text(address), 0600, &error), STATUS_OK);
    mem_free(path);
    mem_free(folder);
}

static void programs_are_where_they_said(void **state)
{
    (void)state;
    char dir[] = "/tmp/shoal-test-targets-XXXXXX";
    struct home_up up = {.coordinators = 3, .nodes = 1, .routers = 1, .http_port = 8000};
    const struct hosts hosts = {.list = {{.name = "r1", .address = "10.0.0.9"}}, .count = 1};
    struct buf text;
    struct error error;
    buf_init(&text, 1 << 16);
    assert_non_null(mkdtemp(dir));
    say(dir, "c1", "127.0.0.1:41001");
    say(dir, "c3", "127.0.0.1:41003");
    say(dir, "n1", "127.0.0.1:41004");
    say(dir, "r1", "10.0.0.9:41005"); /* beyond loopback, its API's port has no metrics */
    targets_write(dir, &up, &hosts, &text);
    assert_string_equal(
        buf_text(&text),
        "[{\"targets\": [\"127.0.0.1:41001\"], \"labels\": {\"role\": \"coordinator\", \"instance\": \"c1\"}},\n"
        " {\"targets\": [\"127.0.0.1:41003\"], \"labels\": {\"role\": \"coordinator\", \"instance\": \"c3\"}},\n"
        " {\"targets\": [\"10.0.0.9:41005\"], \"labels\": {\"role\": \"router\", \"instance\": \"r1\"}},\n"
        " {\"targets\": [\"127.0.0.1:41004\"], \"labels\": {\"role\": \"node\", \"instance\": \"n1\"}}]\n");
    up = (struct home_up){.routers = 1, .http_port = 443, .tls_cert = "/cert.pem"};
    buf_clear(&text);
    targets_write(dir, &up, &(struct hosts){0}, &text);
    assert_string_equal(buf_text(&text), "[{\"targets\": [\"127.0.0.1:443\"], \"labels\": {\"role\": \"router\", "
                                         "\"instance\": \"r1\", \"__scheme__\": \"https\"}}]\n");
    buf_free(&text);
    assert_int_equal(file_remove_tree(dir, &error), STATUS_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(programs_are_where_they_said)};
    return cmocka_run_group_tests_name("cli.targets", tests, NULL, NULL);
}
