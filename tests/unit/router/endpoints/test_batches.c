/* Batches on virtual time and a real folder: kills around a commit, idle capacity, expiry, revoked keys. */
#include <stdlib.h>
#include <unistd.h>

#include "base/file.h"
#include "base/mem.h"
#include "router/batches/lanes.h"
#include "router/endpoints/router_batches.h"
#include "router/shell/store.h"
#include "router/shell/store_time.h"
#include "tests/unit/router/lab_pair.h"

#define FILE_ID "file-00000000000000000000000000000001"
#define LINE(id)                                                                                                       \
    "{\"custom_id\":\"" id                                                                                             \
    "\",\"url\":\"/v1/completions\",\"body\":{\"model\":\"m\",\"prompt\":\"ab\",\"max_tokens\":1}}\n"

enum { KEEP_S = 3 * BATCH_WINDOW_S, BUDGET_TOKENS = 1000, LINE_TOKENS = 3 };

static struct lab *lab;
static struct store_folder folder;
static char path[64], batch_url[64];
static uint64_t wall_s;

static struct store_job *take_job(void)
{
    struct store_job *job = lab->jobs[0];
    for (size_t i = 1; i < lab->jobs_count; i++) {
        lab->jobs[i - 1] = lab->jobs[i];
    }
    lab->jobs_count--;
    return job;
}

static void do_jobs(void)
{
    while (lab->jobs_count > 0) {
        struct store_job *job = take_job();
        store_folder_do(&folder, job);
        lab_step(lab, &(struct router_event){.kind = ROUTER_STORED, .job = job});
    }
}

/* As a leader that grants BUDGET_TOKENS, once. */
static void grant(void)
{
    struct proto_purse_state granted = {.purse = {.owner = BYTES_LITERAL("tenant/t2"),
                                                  .kind = PURSE_TOTAL_TOKENS,
                                                  .incarnation = 1,
                                                  .index = 1,
                                                  .ceiling = BUDGET_TOKENS}};
    const struct proto_purse_answer answer = {.ledger = wallet_ledger(&lab->router->wallet),
                                              .incarnation = 1,
                                              .hour = wall_s / 3600,
                                              .purses = &granted,
                                              .purses_count = 1,
                                              .sequence = lab->now_us};
    lab_leader_says(lab, &(struct proto_message){.opcode = PROTO_PURSE_ANSWER, .any.purse_answer = answer});
}

static void set_budget(void)
{
    struct proto_view view = *router_view(lab->router);
    struct proto_view_tenant tenants[] = {view.tenants[0], view.tenants[1]};
    tenants[1].budgets = 1 << PURSE_TOTAL_TOKENS;
    view.tenants = tenants;
    lab_offer_view(lab, view);
}

static void tick(void)
{
    lab->now_us += 300000;
    lab_contact(lab, 0);
    lab_load(lab, 0, false);
    lab_step(lab, &(struct router_event){.kind = ROUTER_TICK, .wall_s = wall_s});
}

static void pass(void)
{
    for (int i = 0; i < 6; i++) {
        tick();
        do_jobs();
        grant();
    }
}

static const char *ask(const char *method, const char *target, const char *body)
{
    const uint64_t request = lab_request(lab, method, target, "sk-2", body);
    do_jobs();
    return buf_text(&lab->clients[request].text);
}

static void begin(const char *lines)
{
    struct store_job job;
    struct view_caller caller;
    lab = lab_new(1);
    lab->request_last = 32; /* the lab's first clients get the answers of lines */
    wall_s = 1700000000;
    lab->router->config.batches_bytes_max = lab->router->config.batch_line_bytes_max = 1 << 20;
    lab->router->config.batches_keep_s = KEEP_S;
    (void)snprintf(path, sizeof(path), "/tmp/shoal-batches-XXXXXX");
    assert_non_null(mkdtemp(path));
    store_folder_open(&folder, path, 1 << 20);
    store_job_init(&job);
    assert_true(view_caller(&lab->router->view, BYTES_LITERAL("sk-2"), wall_s, &caller));
    batches_tenant_folder(caller.tenant, job.tenant);
    (void)snprintf(job.id, sizeof(job.id), FILE_ID);
    job.bytes = strlen(lines);
    store_folder_do(&folder, &job); /* RESERVE */
    const struct proto_kept_file file = {
        .id = BYTES_LITERAL(FILE_ID), .bytes = job.bytes, .removed_s = wall_s + KEEP_S};
    assert_int_equal(proto_encode(&job.record, PROTO_KEPT_FILE, &file, NULL), STATUS_OK);
    buf_append_text(&job.data, lines);
    job.op = STORE_WRITE;
    store_folder_do(&folder, &job);
    store_job_free(&job);
    const char *batch =
        ask("POST", "/v1/batches",
            "{\"input_file_id\":\"" FILE_ID "\",\"endpoint\":\"/v1/completions\",\"completion_window\":\"24h\"}");
    (void)snprintf(batch_url, sizeof(batch_url), "/v1/batches/%.38s", strstr(batch, OBJECT_BATCH));
}

static int end(void **state)
{
    (void)state;
    lab_free(lab);
    store_folder_close(&folder);
    return file_remove_tree(path, NULL) != STATUS_OK;
}

static void expect(const char *part)
{
    const char *batch = ask("GET", batch_url, "");
    if (strstr(batch, part) == NULL) {
        fail_msg("%s lacks %s", batch, part);
    }
}

static void answer_last(void)
{
    const uint64_t request = lab_last(lab, 0)->stream;
    lab_tokens(lab, 0, request, 0, "x");
    lab_finished(lab, 0, request, PROTO_FINISH_LENGTH, 0);
}

/* The next process has the same usage journal. */
static void kill_router(void)
{
    struct router_config config = lab->router->config;
    const uint64_t own_last = lab->router->own_last;
    config.incarnation += 1000;
    lab->jobs_count = 0;
    router_free(lab->router);
    store_folder_close(&folder);
    store_folder_open(&folder, path, 1 << 20);
    lab->router = router_new(&config);
    lab->router->own_last = own_last;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    lab_up(lab, 0);
    set_budget();
}

static uint64_t requests_charged(void)
{
    uint64_t requests = 0;
    for (size_t i = 0; i < BOOK_BATCHES; i++) {
        for (size_t row = 0; row < lab->book->batches[i].rows_count; row++) {
            requests += lab->book->batches[i].rows[row].requests;
        }
    }
    return requests;
}

static void assert_charged_once(void)
{
    assert_int_equal(requests_charged(), 1);
    assert_int_equal(wallet_held(&lab->router->wallet, "tenant/t2", PURSE_TOTAL_TOKENS, 0),
                     BUDGET_TOKENS - LINE_TOKENS);
}

/* The commit of the only line's result is the next job. */
static void begin_and_answer(void)
{
    begin(LINE("a"));
    set_budget();
    pass();
    assert_int_equal(lab->engines[0].submits_count, 1);
    answer_last();
    assert_int_equal(lab->jobs_count, 1);
    assert_int_equal(lab->jobs[0]->op, STORE_COMMIT);
    assert_int_equal(requests_charged(), 0);
}

static void a_line_that_was_not_committed_runs_again_and_is_charged_once(void **state)
{
    (void)state;
    begin_and_answer();
    kill_router();
    pass();
    assert_int_equal(lab->engines[0].submits_count, 2);
    answer_last();
    pass();
    expect("\"status\":\"completed\"");
    assert_charged_once();
}

static void a_kill_between_commit_and_charge_loses_nothing(void **state)
{
    (void)state;
    begin_and_answer();
    store_folder_do(&folder, take_job());
    kill_router();
    pass();
    expect("\"status\":\"completed\"");
    assert_int_equal(lab->engines[0].submits_count, 1);
    assert_charged_once();
}

static void a_kill_after_the_charge_does_not_repeat_it(void **state)
{
    (void)state;
    begin_and_answer();
    struct store_job *job = take_job();
    store_folder_do(&folder, job);
    lab_step(lab, &(struct router_event){.kind = ROUTER_STORED, .job = job});
    kill_router();
    pass();
    expect("\"status\":\"completed\"");
    assert_charged_once();
}

static void lines_wait_for_idle_capacity(void **state)
{
    (void)state;
    begin(LINE("a") LINE("b"));
    lab->engines[0].running = 16; /* all of its slots */
    pass();
    expect("\"status\":\"in_progress\"");
    assert_int_equal(lab->engines[0].submits_count, 0);
    lab->engines[0].running = 12;
    pass();
    assert_int_equal(lab->engines[0].submits_count, 1); /* beside clients, the next line waits for that one's prompt */
    lab->engines[0].running = 13;
    lab->engines[0].submits_uncounted = 2;
    pass();
    assert_int_equal(lab->engines[0].submits_count, 2);
}

static void a_batch_expires_and_is_deleted_later(void **state)
{
    (void)state;
    begin(LINE("a") LINE("b"));
    pass();
    answer_last();
    wall_s += BATCH_WINDOW_S;
    pass();
    expect("\"status\":\"expired\"");
    expect("\"completed\":1,\"failed\":1");
    assert_int_equal(requests_charged(), 1);
    wall_s += KEEP_S;
    pass();
    wall_s += STORE_GRACE_S; /* to the folder, that was a leap */
    pass();
    expect("No such batch");
    assert_non_null(strstr(ask("GET", "/v1/files", ""), "\"data\":[]"));
}

static size_t count_files(const char *tenant)
{
    char *its = file_join(path, tenant);
    struct file_names names = file_list(its);
    const size_t count = names.count;
    file_names_free(&names);
    mem_free(its);
    return count;
}

static void a_leap_of_the_clocks_deletes_no_file_for_a_day(void **state)
{
    (void)state;
    char tenant[STORE_TENANT_BYTES];
    begin(LINE("a"));
    batches_tenant_folder(&router_view(lab->router)->tenants[1], tenant);
    pass();
    answer_last();
    pass();
    const size_t count = count_files(tenant);
    wall_s += UINT64_C(365) * 86400;
    pass();
    assert_true(count > 0 && count_files(tenant) == count);
    wall_s += 86400;
    pass();
    assert_int_equal(count_files(tenant), 0);
}

static void the_open_batch_of_a_removed_tenant_goes_when_it_is_over(void **state)
{
    (void)state;
    struct store_job job;
    begin(LINE("a"));
    pass();
    store_job_init(&job);
    job.op = STORE_REMOVE;
    batches_tenant_folder(&router_view(lab->router)->tenants[1], job.tenant);
    store_folder_do(&folder, &job);
    assert_non_null(strstr(ask("GET", "/v1/files", ""), "\"data\":[]"));
    answer_last();
    pass();
    assert_int_equal(requests_charged(), 1);
    assert_int_equal(count_files(job.tenant) + count_files("open"), 0);
    store_job_free(&job);
}

static void a_revoked_key_runs_no_more_lines(void **state)
{
    (void)state;
    begin(LINE("a"));
    lab->revoked = true;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    wall_s += 60;
    pass();
    lab->revoked = false;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    expect("\"completed\":0,\"failed\":1");
    assert_int_equal(lab->engines[0].submits_count, 0);
}

/* The router and the node have that label, or none. */
static void confine(const char *within, const char *label)
{
    struct proto_view view = *router_view(lab->router);
    struct proto_view_tenant tenants[] = {view.tenants[0], view.tenants[1]};
    struct proto_name name = {bytes_of_text(label)};
    struct proto_view_node node = {.name = BYTES_LITERAL("n"), .labels = &name, .labels_count = name.name.length > 0};
    lab->router->config.labels = (struct labels){0};
    assert_true(labels_set(&lab->router->config.labels, name.name));
    tenants[1].within = bytes_of_text(within);
    view.tenants = tenants;
    view.nodes = &node;
    view.nodes_count = 1;
    lab_offer_view(lab, view);
}

static void a_router_outside_gives_up_a_batch_and_does_not_claim_it_again(void **state)
{
    (void)state;
    begin(LINE("a"));
    pass();
    confine("region=eu", "region=us");
    pass();
    assert_int_equal(lab->engines[0].cancels, 1);
    while (lab->jobs_count == 0) {
        tick();
    }
    store_folder_do(&folder, lab->jobs[0]);
    assert_true(lab->jobs[0]->op == STORE_POLL && list_empty(&lab->jobs[0]->found));
    confine("region=eu", "region=eu");
    pass();
    assert_int_equal(lab->engines[0].submits_count, 2);
    answer_last();
    pass();
    expect("\"status\":\"completed\"");
}

/* As on a router whose view is older than the rule. */
static void a_batch_keeps_the_rule_that_it_was_created_under(void **state)
{
    (void)state;
    begin(LINE("a"));
    char url[96];
    (void)snprintf(url, sizeof(url), "%s/cancel", batch_url);
    (void)ask("POST", url, "");
    confine("region=eu", "region=eu");
    (void)ask("POST", "/v1/batches",
              "{\"input_file_id\":\"" FILE_ID "\",\"endpoint\":\"/v1/completions\",\"completion_window\":\"24h\"}");
    confine("", "");
    pass();
    pass();
    assert_int_equal(lab->engines[0].submits_count, 0);
    confine("", "region=eu");
    pass();
    assert_int_equal(lab->engines[0].submits_count, 1);
}

static void a_commit_is_charged_after_another_router_has_finished_the_batch(void **state)
{
    (void)state;
    begin_and_answer();
    store_folder_do(&folder, take_job());
    lab->router->config.book = NULL;
    kill_router();
    pass();
    expect("\"status\":\"completed\"");
    for (int restart = 0; restart < 2; restart++) {
        lab->router->config.book = lab->book;
        kill_router();
        pass();
        assert_charged_once();
    }
}

static void set_rest(size_t model, enum proto_rest_state rest)
{
    lab->has_other = true;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    struct proto_view view = *router_view(lab->router);
    struct proto_view_model models[] = {view.models[0], view.models[1]};
    models[model].rest = rest;
    models[model].gave_way_to = BYTES_LITERAL("x");
    view.models = models;
    lab_offer_view(lab, view);
}

static void a_model_that_does_not_wake_holds_up_only_its_own_lines(void **state)
{
    (void)state;
    begin("{\"custom_id\":\"a\",\"url\":\"/v1/completions\",\"body\":{\"model\":\"o\",\"prompt\":\"ab\"}}\n" LINE("b"));
    set_rest(1, PROTO_REST_WAKING);
    pass();
    assert_int_equal(lab->engines[0].submits_count, 1);
}

static void a_line_gives_way_once(void **state)
{
    (void)state;
    begin(LINE("a"));
    for (int turn = 0; turn < 2; turn++) {
        set_rest(0, PROTO_REST_AWAKE);
        pass();
        set_rest(0, PROTO_REST_RESTING);
        assert_int_equal(lab->engines[0].cancels, 1);
    }
    answer_last();
    pass();
    expect("\"completed\":1,\"failed\":0");
}

static void a_line_is_not_copied_as_a_shadow(void **state)
{
    (void)state;
    begin(LINE("a"));
    lab->version = 7;
    lab->rollout = (struct proto_view_rollout){.model = BYTES_LITERAL("m"), .trial = 1, .shadow_permille = 1000};
    lab_view(lab, 1, PROTO_REPLICA_READY);
    pass();
    answer_last();
    pass();
    expect("\"status\":\"completed\"");
}

static void lines_beyond_the_memory_come_with_later_passes(void **state)
{
    (void)state;
    struct lanes lanes = {0};
    size_t passes = 0, started = 0;
    do {
        for (uint32_t i = 0; i < BATCH_LINES_MAX; i++) {
            if ((lanes.taken[i / 8] >> i % 8 & 1) == 0) {
                struct batch_line *line = mem_new(struct batch_line);
                *line = (struct batch_line){.index = i, .model = {"abc"[MIN_OF(i, 2U)]}};
                list_init(&line->node);
                lanes_add(&lanes, line);
            }
        }
        assert_true(lanes.list[2]->bytes < LANES_BYTES_MAX / 2);
        for (struct batch_line *line; (line = lane_pop(lanes.list[2])) != NULL; started++) {
            batch_line_free(line);
        }
        assert_true(lanes_want_lines(&lanes, false, 5000000));
    } while (++passes < 10 && lanes_begin_pass(&lanes));
    assert_in_range(passes, 2, 9);
    assert_int_equal(started, BATCH_LINES_MAX - 2);
    lanes_free(&lanes);
}

/* An upload of a tenant of its own. Without a length, it reserves half the tenant's space and then has one byte. */
static enum status upload(unsigned number, uint64_t length)
{
    struct store_job job;
    store_job_init(&job);
    job.tenant[0] = 't';
    object_make_id(job.id, OBJECT_FILE, number, "r1", 0);
    job.bytes = length;
    job.offset = folder.space.tenant_bytes_max / 2;
    store_folder_do(&folder, &job); /* RESERVE */
    if (job.status == STATUS_OK) {
        const struct proto_kept_file file = {.id = bytes_of_text(job.id), .removed_s = wall_s};
        assert_int_equal(proto_encode(&job.record, PROTO_KEPT_FILE, &file, NULL), STATUS_OK);
        job.op = STORE_WRITE;
        job.offset = MAX_OF(length, 1U);
        store_folder_do(&folder, &job);
    }
    store_job_free(&job);
    return job.status;
}

static void uploads_take_linear_time_and_keep_the_limit(void **state)
{
    (void)state;
    unsigned count = 0;
    begin(LINE("a"));
    for (; count < 200; count++) {
        assert_int_equal(upload(count, count % 2), STATUS_OK);
    }
    assert_in_range(folder.space.examined, 1, 40 * count);
    assert_int_equal(upload(count++, 1000000), STATUS_OK);
    for (int i = 0; i < 4; i++) { /* the records have taken some 10 kB */
        assert_int_equal(upload(count++, 10000), i < 3 ? STATUS_OK : STATUS_FULL);
    }
}

static void no_line_runs_while_the_disk_is_full(void **state)
{
    (void)state;
    char output[256];
    begin_and_answer();
    (void)snprintf(output, sizeof(output), "%s/%s/%s.output", path, lab->jobs[0]->tenant, lab->jobs[0]->id);
    (void)unlink(output);
    assert_int_equal(symlink("/dev/full", output), 0);
    for (int i = 0; i < 20; i++) {
        if (i == 10) {
            kill_router();
        }
        pass();
        assert_int_equal(lab->engines[0].submits_count, 1);
        expect("\"code\":\"storage_full\"");
    }
    assert_non_null(strstr(store_space_health(&folder.space).warning, "1 batch is paused: there is no space left"));
    assert_int_equal(unlink(output), 0);
    for (int i = 0; i < 7 && lab->engines[0].submits_count == 1; i++) {
        pass();
    }
    expect("\"errors\":null");
    answer_last();
    pass();
    expect("\"status\":\"completed\"");
    assert_charged_once();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(no_line_runs_while_the_disk_is_full, end),
        cmocka_unit_test_teardown(uploads_take_linear_time_and_keep_the_limit, end),
        cmocka_unit_test(lines_beyond_the_memory_come_with_later_passes),
        cmocka_unit_test_teardown(a_commit_is_charged_after_another_router_has_finished_the_batch, end),
        cmocka_unit_test_teardown(a_model_that_does_not_wake_holds_up_only_its_own_lines, end),
        cmocka_unit_test_teardown(a_line_gives_way_once, end),
        cmocka_unit_test_teardown(a_line_is_not_copied_as_a_shadow, end),
        cmocka_unit_test_teardown(a_line_that_was_not_committed_runs_again_and_is_charged_once, end),
        cmocka_unit_test_teardown(a_kill_between_commit_and_charge_loses_nothing, end),
        cmocka_unit_test_teardown(a_kill_after_the_charge_does_not_repeat_it, end),
        cmocka_unit_test_teardown(lines_wait_for_idle_capacity, end),
        cmocka_unit_test_teardown(a_batch_expires_and_is_deleted_later, end),
        cmocka_unit_test_teardown(a_revoked_key_runs_no_more_lines, end),
        cmocka_unit_test_teardown(a_leap_of_the_clocks_deletes_no_file_for_a_day, end),
        cmocka_unit_test_teardown(the_open_batch_of_a_removed_tenant_goes_when_it_is_over, end),
        cmocka_unit_test_teardown(a_router_outside_gives_up_a_batch_and_does_not_claim_it_again, end),
        cmocka_unit_test_teardown(a_batch_keeps_the_rule_that_it_was_created_under, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
