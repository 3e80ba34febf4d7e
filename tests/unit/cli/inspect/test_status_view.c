/* Promises of the status view: problems are first, each with its reason and a command, every line fits, a large cluster is short, and
 * nothing that another machine says is obeyed by a terminal. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/fill.h"
#include "cli/inspect/status_view.h"
#include "problems/status_problems.h"

enum { ROWS_MAX = 2100 };

static struct proto_status_row rows[ROWS_MAX];
static size_t rows_count;

static struct proto_status_row *add(const char *role, const char *name, const char *state)
{
    assert_true(rows_count < ROWS_MAX);
    struct proto_status_row *row = &rows[rows_count++];
    *row = (struct proto_status_row){
        .role = bytes_of_text(role), .name = bytes_of_text(name), .state = bytes_of_text(state)};
    return row;
}

static struct proto_status_row *add_replica(const char *model, const char *name, const char *node, const char *state)
{
    struct proto_status_row *row = add("replica", name, state);
    row->model = bytes_of_text(model);
    row->node = bytes_of_text(node);
    row->has_load = strcmp(state, "ready") == 0;
    return row;
}

static void add_programs(void)
{
    rows_count = 0;
    (void)add("coordinator", "c1", "leader");
    (void)add("coordinator", "c2", "follower");
    struct proto_status_row *router = add("router", "r1", "up");
    router->has_load = true;
    router->requests = 1;
    (void)add("node", "n1", "up");
    (void)add("node", "n2", "up");
}

static struct proto_request_count counts[8];
static size_t counts_count;
static bool is_settled; /* the leader has nothing to change */

static char *view(const struct status_look *look)
{
    char *text = NULL;
    size_t length = 0;
    FILE *to = open_memstream(&text, &length);
    assert_non_null(to);
    const struct proto_status status = {.rows = rows,
                                        .rows_count = rows_count,
                                        .is_settled = is_settled,
                                        .wall_s = 20000,
                                        .request_counts = counts,
                                        .request_counts_count = counts_count};
    status_view(&status, look, to);
    assert_int_equal(fclose(to), 0);
    return text;
}

static void assert_view(const struct status_look *look, const char *expected)
{
    char *text = view(look);
    assert_string_equal(text, expected);
    free(text);
}

static void test_a_crash_is_a_problem_for_a_while(void **state)
{
    (void)state;
    add_programs();
    struct proto_status_row *replica = add_replica("m", "m/1", "n1", "ready");
    replica->requests = 3;
    replica->kv_permille = 125;
    replica->tokens_per_s = 41.7;
    replica->life = (struct proto_replica_life){
        .created_s = 9000, .restarts = 4, .last_exit_s = 19910, .last_exit = BYTES_LITERAL("ended by signal 9")};
    replica->pulled_tokens = 4096;
    assert_view(&(struct status_look){.model = "m", .flags = " --cluster prod"},
                "PROBLEMS\n"
                "! Replica m/1: crashed 4 times, last 90s ago: ended by signal 9\n"
                "    shoal logs --previous m/1 --cluster prod\n"
                "\n"
                "MODEL  STATE  READY  REQS  TOK/S   KV%  OK  LATE  4XX  5XX\n"
                "m      ready    1/1     3     42  12.5   0     0    0    0\n"
                "\n"
                "REPLICA  NODE  STATE  REQS  TOK/S   KV%  AGE  RESTARTS\n"
                "m/1      n1    ready     3     42  12.5   3h         4\n"
                "    last exit 90s ago: ended by signal 9; pulled 4,096 tokens from other replicas\n");
    replica->life.last_exit_s = 19400;
    assert_view(&(struct status_look){.url = "http://h:1/v1", .columns = 80},
                "MODEL  STATE  READY  REQS  TOK/S   KV%  OK  LATE  4XX  5XX\n"
                "m      ready    1/1     3     42  12.5   0     0    0    0\n"
                "\n"
                "API           http://h:1/v1\n"
                "coordinators  c1 leads, c2\n"
                "routers       r1 (1 request)\n"
                "nodes         n1, n2\n");
}

static void count(const char *model, const char *tenant, uint64_t status, const char *code, uint64_t requests)
{
    counts[counts_count++] = (struct proto_request_count){bytes_of_text(model), bytes_of_text(tenant), status,
                                                          bytes_of_text(code), requests};
}

static void test_requests_add_up_by_tenant_and_model(void **state)
{
    (void)state;
    add_programs();
    (void)add_replica("m", "m/1", "n1", "ready");
    count("m", "a;b", 429, "insufficient_quota", 5);
    count("m", "fine", 200, "", 98);
    count("m", "a;b", 503, "overloaded", 7);
    count("m", "fine", 499, "cancelled", 50);
    count("m", "hasty", 499, "cancelled", 70);
    count("", "a;b", 429, "insufficient_quota", 4);
    count("m", "a;b", 200, "slow", 2);
    char *text = view(&(struct status_look){0});
    counts_count = 0;
    assert_non_null(strstr(
        text,
        "PROBLEMS\n"
        "! Tenant a;b: 16 of 18 requests failed in the last 5 min: 429 insufficient_quota (9), 503 overloaded (7)\n"
        "    shoal requests --failed --tenant 'a;b'\n"
        "! Tenant hasty: clients left 70 of 70 requests in the last 5 min; their timeout may be too short\n"
        "    shoal requests --tenant hasty\n"
        "! Model m: 2 of 100 responses missed their TTFT target in the last 5 min\n"
        "    shoal requests --slow --model m\n\n"));
    assert_non_null(strstr(text, " 98     2    5    7\n"));
    free(text);
}

static size_t lines_of(const struct status_look *look, const char *part)
{
    char *text = view(look);
    size_t lines = 0;
    assert_non_null(strstr(text, part));
    for (const char *at = text; *at != '\0'; at++) {
        lines += *at == '\n';
    }
    free(text);
    return lines;
}

static void test_a_large_outage_fits_a_screen(void **state)
{
    (void)state;
    static char texts[1000][4][48];
    add_programs();
    rows_count -= 2;
    for (int i = 0; i < 1000; i++) {
        const bool is_down = i >= 900, has_failed = i % 50 == 0 && !is_down;
        snprintf(texts[i][0], sizeof(texts[i][0]), "gpu%03d", i);
        snprintf(texts[i][1], sizeof(texts[i][1]), "model-%03d", i / 5);
        snprintf(texts[i][2], sizeof(texts[i][2]), "model-%03d/%d", i / 5, i % 5 + 1);
        snprintf(texts[i][3], sizeof(texts[i][3]), is_down ? "node gpu%03d is down" : "can't open %d.gguf", i);
        (void)add("node", texts[i][0], is_down ? "down" : "up");
        add_replica(texts[i][1], texts[i][2], texts[i][0],
                    is_down      ? "lost"
                    : has_failed ? "failed"
                                 : "ready")
            ->reason = bytes_of_text(is_down || has_failed ? texts[i][3] : "");
    }
    assert_in_range(
        lines_of(&(struct status_look){.columns = 80}, "! Nodes gpu900, gpu901, gpu902 and 97 more: down\n"), 30, 45);
    assert_in_range(lines_of(&(struct status_look){0}, "and 16 more like these: shoal status --all\n"), 200, 225);
    assert_true(lines_of(&(struct status_look){.shows_all = true}, "! Replica model-170/1: failed") > 1200);
}

static void test_what_is_wrong_is_named(void **state)
{
    (void)state;
    add_programs();
    rows[1].state = bytes_of_text("silent");
    rows[4].state = bytes_of_text("unfit");
    rows[4].reason = bytes_of_text("open files: 1000; raise LimitNOFILE");
    add_replica("m", "m/1", "n1", "ready")->pull_trouble = bytes_of_text("m/3 has another KV type");
    add_replica("m", "m/2", "", "pending")->reason =
        bytes_of_text("no node has 12.0 GiB free for it: n1 has 3.1 GiB and n2 failed its preflight");
    assert_view(&(struct status_look){.columns = 60}, "PROBLEMS\n"
                                                      "! Coordinator c2: silent\n"
                                                      "    shoal coordinator ls\n"
                                                      "! Node n2: unfit: open files: 1000; raise LimitNOFILE\n"
                                                      "    shoal doctor\n"
                                                      "! Replica m/2: pending: no node has 12.0 GiB free for it: n1\n"
                                                      "  has 3.1 GiB and n2 failed its preflight\n"
                                                      "    shoal node ls\n"
                                                      "! Replica m/1: KV transfer: m/3 has another KV type\n"
                                                      "    shoal logs -n 50 m/1\n"
                                                      "\n"
                                                      "MODEL  STATE     READY  REQS  TOK/S  KV%  OK  LATE  4XX  5XX\n"
                                                      "m      degraded    1/2     0      0  0.0   0     0    0    0\n"
                                                      "\n"
                                                      "coordinators  c1 leads, c2 silent\n"
                                                      "routers       r1 (1 request)\n"
                                                      "nodes         n1, n2 unfit\n");
}

static void test_pending_for_good_is_said(void **state)
{
    (void)state;
    static const char waits[] = "\nPending replicas stay pending until nodes or models change.\n";
    for (int settled = 0; settled < 2; settled++) {
        for (int pending = 0; pending < 2; pending++) {
            add_programs();
            (void)add_replica("m", "m/1", "n1", pending ? "pending" : "ready");
            is_settled = settled;
            char *text = view(&(struct status_look){.columns = 60});
            assert_int_equal(strstr(text, waits) != NULL, settled && pending);
            free(text);
        }
    }
    is_settled = false;
}

static void test_a_replica_that_nobody_hears_does_not_serve(void **state)
{
    (void)state;
    add_programs();
    add_replica("m", "m/1", "n1", "ready")->has_load = false; /* the log's word of before the machine went off */
    char *text = view(&(struct status_look){0});
    assert_non_null(strstr(text, "! Model m: no replica is ready\n"));
    assert_non_null(strstr(text, "m      not ready    0/1"));
    free(text);
}

static void test_a_substitute_counts_once_it_is_ready(void **state)
{
    (void)state;
    add_programs();
    (void)add_replica("m", "m/1", "n1", "ready");
    (void)add_replica("m", "m/2", "n1", "wrong");
    add_replica("m", "m/3", "n2", "starting")->is_substitute = true;
    char *text = view(&(struct status_look){0});
    assert_non_null(strstr(text, "degraded    1/2"));
    free(text);
}

static void test_a_refused_key_is_named_after_a_restore(void **state)
{
    (void)state;
    struct proto_name key = {BYTES_LITERAL("newer")};
    add_programs();
    for (uint64_t incarnation = 1; incarnation <= 2; incarnation++) {
        char text[4096] = "";
        FILE *to = fmemopen(text, sizeof(text) - 1, "w");
        status_view(&(struct proto_status){.rows = rows,
                                           .rows_count = rows_count,
                                           .incarnation = incarnation,
                                           .refused_keys = &key,
                                           .refused_keys_count = 1},
                    &(struct status_look){0}, to);
        assert_int_equal(fclose(to), 0);
        assert_int_equal(strstr(text, "refuse the key 'newer'") != NULL, incarnation == 2);
    }
}

static void test_stages_are_below_their_replica(void **state)
{
    (void)state;
    add_programs();
    add_replica("m", "m/1", "n1", "starting")->detail = bytes_of_text("tp 2, pp 2");
    struct proto_status_row *stage = add("stage", "m/1 stage 1", "loading");
    stage->model = bytes_of_text("m");
    stage->node = bytes_of_text("n2");
    stage->detail = bytes_of_text("127.0.0.1:7");
    char *text = view(&(struct status_look){.columns = 80, .shows_all = true});
    assert_non_null(strstr(text, "m/1       n1    starting     -      -    -    -         0  tp 2, pp 2\n"
                                 " stage 1  n2    loading\n"));
    free(text);
}

static void test_every_line_fits(void **state)
{
    (void)state;
    static char name[100], names[30][8];
    memset(name, 'x', sizeof(name));
    memcpy(name + 90, "/1", 3);
    static char model[91];
    memcpy(model, name, 90);
    add_programs();
    for (int i = 0; i < 30; i++) {
        snprintf(names[i], sizeof(names[i]), "n%d", i + 3);
        (void)add("node", names[i], i % 2 == 0 ? "up" : "down");
    }
    add_replica(model, name, "n1", "ready")->detail = bytes_of_text("tp 2, pp 2, prefill");
    for (size_t columns = 80; columns <= 120; columns += 40) {
        char *text =
            view(&(struct status_look){.url = "http://127.0.0.1:8000/v1", .columns = columns, .shows_all = true});
        const char *line = text;
        assert_non_null(strstr(text, "x/1  n1"));
        assert_non_null(strstr(text, "nodes         17 up, 15 down"));
        for (; *line != '\0'; line += strcspn(line, "\n") + 1) {
            assert_true(fill_width_of(line, strcspn(line, "\n")) <= columns);
        }
        free(text);
    }
}

static void test_only_our_own_escapes_get_out(void **state)
{
    (void)state;
    add_programs();
    rows[3].name = bytes_of_text("n\x1b[2J\n1");
    add_replica("m\x1b", "m\x1b/1", "n\x9b", "re\x1b")->reason = bytes_of_text("why\x1b[0m\nnot");
    char *plain = view(&(struct status_look){.columns = 80, .shows_all = true});
    assert_null(strchr(plain, '\x1b'));
    assert_non_null(strstr(plain, "n?[2J?1"));
    assert_non_null(strstr(plain, "why?[0m?not"));
    free(plain);
    char *coloured = view(&(struct status_look){.columns = 80, .has_colour = true});
    assert_non_null(strstr(coloured, "\x1b[31mnot ready\x1b[0m"));
    assert_null(strstr(coloured, "\x1b[2J"));
    free(coloured);
}

static void test_tolerated_failures_hide_no_failing_model(void **state)
{
    (void)state;
    add_programs();
    (void)add_replica("big", "big/1", "n1", "ready");
    (void)add_replica("small", "small/1", "n1", "ready");
    static const struct {
        const char *model, *tenant;
        uint64_t status, count, problems;
    } cases[] = {{"big", "t", 429, 10, 0},
                 {"big", "t", 429, 11, 1},
                 {"small", "t", 503, 1, 1},
                 {"", "", 401, 3, 0},
                 {"", "", 503, 3, 1}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct proto_request_count both[] = {
            {.model = BYTES_LITERAL("big"), .tenant = BYTES_LITERAL("t"), .status = 200, .count = 990},
            {.model = bytes_of_text(cases[i].model),
             .tenant = bytes_of_text(cases[i].tenant),
             .status = cases[i].status,
             .count = cases[i].count}};
        const struct proto_status status = {
            .rows = rows, .rows_count = rows_count, .request_counts = both, .request_counts_count = 2};
        struct status_problems found =
            status_problems_of(&status, (struct problem_rules){.tolerated_percent = 1, .ignores_keyless = true});
        assert_int_equal(found.count, cases[i].problems);
        status_problems_free(&found);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_tolerated_failures_hide_no_failing_model),
        cmocka_unit_test(test_a_crash_is_a_problem_for_a_while),
        cmocka_unit_test(test_requests_add_up_by_tenant_and_model),
        cmocka_unit_test(test_a_large_outage_fits_a_screen),
        cmocka_unit_test(test_what_is_wrong_is_named),
        cmocka_unit_test(test_pending_for_good_is_said),
        cmocka_unit_test(test_a_replica_that_nobody_hears_does_not_serve),
        cmocka_unit_test(test_a_substitute_counts_once_it_is_ready),
        cmocka_unit_test(test_a_refused_key_is_named_after_a_restore),
        cmocka_unit_test(test_stages_are_below_their_replica),
        cmocka_unit_test(test_every_line_fits),
        cmocka_unit_test(test_only_our_own_escapes_get_out),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
