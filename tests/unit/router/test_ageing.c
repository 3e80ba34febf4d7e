/* Three years of one router, on virtual time and real folders. Each day has a new tenant, model, replica and keys in place of
 * yesterday's, and the tenant leaves a file, a batch, a stored response, a cached one and a recording. Nothing may grow. */
#include <ftw.h>
#include <malloc.h>
#include <sched.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/file.h"
#include "base/format.h"
#include "base/log.h"
#include "router/core/router_internal.h"
#include "router/shell/recorder.h"
#include "router/shell/store.h"
#include "router/shell/store_responses.h"
#include "tests/unit/router/lab_pair.h"

#define FILE_ID "file-00000000000000000000000000000001"

enum { DAY_S = 86400, YEAR_DAYS = 365, KEEP_S = 3 * DAY_S, KEYS = 20, FIRST_REQUEST = 128 };

static struct pair pair;
static struct lab *lab;
static struct store_folder folder;
static struct store_responses responses;
static struct recorder *recorder;
static char path[64], tenant[16], model[16], key[32];
static uint64_t wall_s;
static size_t entries;

/* Nothing here has to survive a power failure, and waiting for the disk would take minutes. */
int fsync(int fd)
{
    (void)fd;
    return 0;
}

static int begin(void **state)
{
    (void)state;
    pair_open(&pair);
    lab = pair.lab;
    wall_s = 1700000000;
    struct router_config *config = &lab->router->config;
    config->stores_responses = true;
    config->batches_bytes_max = config->batch_line_bytes_max = 1 << 20;
    config->batches_keep_s = KEEP_S;
    (void)format_into(path, sizeof(path), "/tmp/shoal-ageing-XXXXXX");
    assert_non_null(mkdtemp(path));
    store_folder_open(&folder, path, 1 << 30);
    store_responses_open(&responses, path, 1 << 20);
    recorder = recorder_open(path, lab->metrics);
    return 0;
}

static int end(void **state)
{
    (void)state;
    recorder_close(recorder);
    lab_free(lab);
    store_folder_close(&folder);
    store_responses_close(&responses);
    return file_remove_tree(path, NULL) != STATUS_OK;
}

static void do_jobs(void)
{
    while (lab->jobs_count > 0) {
        struct store_job *job = lab->jobs[0];
        memmove(lab->jobs, lab->jobs + 1, --lab->jobs_count * sizeof(struct store_job *));
        if (job->op >= STORE_GET_RESPONSE && job->op != STORE_REMOVE) {
            store_responses_do(&responses, job);
        } else {
            store_folder_do(&folder, job);
        }
        lab_step(lab, &(struct router_event){.kind = ROUTER_STORED, .job = job});
    }
}

static void pass(void)
{
    for (int i = 0; i < 6; i++) {
        lab->now_us += 300000;
        lab_contact(lab, 0);
        lab_load(lab, 1, false);
        lab_step(lab, &(struct router_event){.kind = ROUTER_TICK, .wall_s = wall_s});
        do_jobs();
    }
    struct proto_router_report report = {0};
    router_report_counts(lab->router, &report);
    mem_free(report.counts);
    const struct proto_usage_taken taken = {.ledger = bytes_of(lab->book->head.id, BOOK_ID_BYTES),
                                            .number = lab->book->head.open - 1};
    lab_leader_says(lab, &(struct proto_message){.opcode = PROTO_USAGE_TAKEN, .any.usage_taken = taken});
}

/* The only tenant, with its keys, and the only model, on engine 1. */
static void replace(unsigned tenant_number, unsigned model_number)
{
    static const uint8_t secret[32] = {1};
    uint8_t hashes[KEYS][CRYPTO_HASH_BYTES];
    struct proto_view_key keys[KEYS];
    char name[32];
    (void)format_into(tenant, sizeof(tenant), "t%04u", tenant_number);
    (void)format_into(model, sizeof(model), "m%04u", model_number);
    (void)format_into(name, sizeof(name), "%s/0", model);
    for (unsigned i = 0; i < KEYS; i++) {
        const struct bytes text = bytes_of(key, (size_t)format_into(key, sizeof(key), "sk-%s-%u", tenant, i));
        crypto_blake2b(hashes[i], (struct bytes){0}, &text, 1);
        keys[i] =
            (struct proto_view_key){.tenant = bytes_of_text(tenant), .hash = bytes_of(hashes[i], sizeof(*hashes))};
    }
    struct proto_view_tenant owner = {.name = bytes_of_text(tenant),
                                      .secret = bytes_of(secret, sizeof(secret)),
                                      .ttft_ms = 60000,
                                      .record_s = KEEP_S,
                                      .store_responses_s = KEEP_S};
    struct proto_view_model served = {
        .name = bytes_of_text(model), .path = BYTES_LITERAL("/m.gguf"), .keep_answers_s = 60};
    struct proto_view view = *router_view(lab->router);
    const bool is_new = !bytes_is(view.models[0].name, model);
    struct proto_view_replica replica = view.replicas[view.replicas_count - 1];
    replica.name = bytes_of_text(name);
    replica.model = served.name;
    view = (struct proto_view){.incarnation = 1,
                               .tenants = &owner,
                               .tenants_count = 1,
                               .keys = keys,
                               .keys_count = KEYS,
                               .models = &served,
                               .models_count = 1,
                               .replicas = &replica,
                               .replicas_count = 1};
    lab->engines[2].link = lab->engines[1].link; /* the old replica may be hung up after the new one is dialed */
    lab_offer_view(lab, view);
    if (is_new) {
        const struct proto_hello hello = {.replica = replica.name,
                                          .model = served.name,
                                          .epoch = replica.epoch,
                                          .incarnation = lab->engines[1].incarnation,
                                          .context_tokens = LAB_CONTEXT,
                                          .pool_tokens = LAB_CONTEXT,
                                          .block_tokens = 16,
                                          .cache_salt = owner.secret,
                                          .features = PROTO_FEATURE_RULES};
        lab_step(lab, &(struct router_event){.kind = ROUTER_LINK_UP, .target = lab->engines[1].link});
        lab_frame(lab, 1, PROTO_HELLO, &hello);
        lab_load(lab, 1, false);
    }
}

/* The lab has room for few requests. */
static void forget_clients(void)
{
    for (size_t i = 0; i < LAB_REQUESTS; i++) {
        buf_clear(&lab->clients[i].text);
        lab->clients[i] = (struct lab_client){.text = lab->clients[i].text};
    }
    lab->request_last = FIRST_REQUEST;
    lab->router->own_last = 0;
    lab->engines[1].submits_count = 0;
    lab->later_s = wall_s - 1700000000;
}

static uint64_t post(const char *target, const char *members)
{
    char body[256];
    (void)format_into(body, sizeof(body), "{\"model\":\"%s\",%s}", model, members);
    const uint64_t request = lab_request(lab, "POST", target, key, body);
    do_jobs();
    return request;
}

static void answer(uint64_t request)
{
    lab_tokens(lab, 1, request, 0, "x");
    lab_finished(lab, 1, request, PROTO_FINISH_STOP, 0);
    do_jobs();
}

static double output_tokens(const char *of_tenant)
{
    char series[128];
    (void)format_into(series, sizeof(series), "shoal_tokens_total{tenant=\"%s\",model=\"%s\",type=\"output\"}",
                      of_tenant, model);
    return pair_metric(&pair, series);
}

static void run_batch(void)
{
    struct store_job job;
    store_job_init(&job);
    batches_tenant_folder(&router_view(lab->router)->tenants[0], job.tenant);
    (void)format_into(job.id, sizeof(job.id), FILE_ID);
    buf_printf(&job.data,
               "{\"custom_id\":\"a\",\"url\":\"/v1/completions\",\"body\":{\"model\":\"%s\",\"prompt\":\"b\"}}\n",
               model);
    job.bytes = job.data.length;
    store_folder_do(&folder, &job); /* RESERVE */
    const struct proto_kept_file file = {
        .id = BYTES_LITERAL(FILE_ID), .bytes = job.bytes, .removed_s = wall_s + KEEP_S};
    assert_int_equal(proto_encode(&job.record, PROTO_KEPT_FILE, &file, NULL), STATUS_OK);
    job.op = STORE_WRITE;
    store_folder_do(&folder, &job);
    store_job_free(&job);
    assert_over(lab,
                post("/v1/batches", "\"input_file_id\":\"" FILE_ID
                                    "\",\"endpoint\":\"/v1/completions\",\"completion_window\":\"24h\""),
                200);
    pass();
    answer(lab_last(lab, 1)->stream);
    pass();
}

/* The recorder reads the host's clock, so its years end today. */
static void record(unsigned day)
{
    char text[32];
    recorder_set_clock(recorder, ((int64_t)day - (int64_t)3 * YEAR_DAYS) * DAY_S);
    recorder_follow(recorder, router_view(lab->router));
    recorder_take(recorder, bytes_of(text, (size_t)format_into(text, sizeof(text), "%s%c\"prompt\":\"a\"", tenant, 0)));
}

/* Its thread has done its work when only today's tenant is left. */
static void await_recorder(unsigned day)
{
    char *recordings = file_join(path, "recordings");
    const uint64_t deadline_us = clock_mono_us() + 60000000;
    for (bool is_done = false; !is_done; (void)sched_yield()) {
        struct file_names names = file_list(recordings);
        is_done = names.count == 1 && strcmp(names.items[0], tenant) == 0;
        file_names_free(&names);
        if (clock_mono_us() > deadline_us) {
            fail_msg("recordings of removed tenants are left on day %u", day);
        }
    }
    mem_free(recordings);
}

static void live(unsigned day)
{
    wall_s += DAY_S;
    lab->now_us += DAY_S * UINT64_C(1000000);
    forget_clients();
    replace(day, day);
    record(day);
    answer(post("/v1/completions", "\"prompt\":\"a\",\"temperature\":0"));
    answer(post("/v1/responses", "\"input\":\"a\""));
    assert_true(said(lab, lab->request_last, "\"store\":true"));
    for (int i = 0; i < 12; i++) { /* so that the rings of recent requests are full after a year */
        answer(post("/v1/completions", "\"prompt\":\"a\""));
    }
    run_batch();
    assert_int_equal((int)output_tokens(tenant), 15);
}

static int count_entry(const char *name, const struct stat *facts, int kind)
{
    (void)facts;
    (void)kind;
    entries += strstr(name, "/recordings") == NULL;
    return 0;
}

static size_t count_series(void)
{
    struct buf page;
    size_t lines = 0;
    buf_init(&page, 64 << 20);
    router_print_metrics(lab->router, lab->now_us, &page);
    for (size_t i = 0; i < page.length; i++) {
        lines += page.data[i] == '\n';
    }
    buf_free(&page);
    return lines;
}

static void nothing_grows_in_three_years(void **state)
{
    (void)state;
    size_t files[3], series[3], heap_bytes[3];
    for (unsigned year = 0, day = 0; year < 3; year++) {
        while (day < (year + 1) * YEAR_DAYS) {
            live(++day);
        }
        await_recorder(day);
        entries = 0;
        assert_int_equal(ftw(path, count_entry, 8), 0);
        files[year] = entries;
        series[year] = count_series();
        heap_bytes[year] = mallinfo2().uordblks + mallinfo2().hblkhd; /* 0 under a sanitizer */
        print_message("year %u: %zu files, %zu lines of metrics, %zu bytes\n", year + 1, files[year], series[year],
                      heap_bytes[year]);
    }
    assert_int_equal(files[2], files[0]);
    assert_int_equal(series[2], series[0]);
    assert_in_range(heap_bytes[2], 0, heap_bytes[1] + (32 << 10)); /* the allocator's caches vary */
}

static void a_removed_tenant_keeps_its_series_only_while_it_needs_them(void **state)
{
    (void)state;
    replace(0, 0);
    const uint64_t open = post("/v1/completions", "\"prompt\":\"a\"");
    const struct lab_submit submit = *lab_last(lab, 1);
    lab_tokens(lab, 1, open, 0, "xx");
    for (unsigned i = 1; i <= TOTALS_MAX + 10; i++) {
        forget_clients();
        replace(i, 0);
        answer(post("/v1/completions", "\"prompt\":\"a\""));
        assert_int_equal((int)output_tokens(tenant), 1);
    }
    lab->engines[1].submits[0] = submit;
    lab_tokens(lab, 1, open, 2, "x");
    lab_finished(lab, 1, open, PROTO_FINISH_STOP, 0);
    pass();
    assert_int_equal((int)output_tokens("t0000"), 3);
    lab->now_us += TOTALS_RETIRED_US;
    pass();
    assert_true(output_tokens("t0000") < 0 && output_tokens(tenant) == 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(nothing_grows_in_three_years, begin, end),
        cmocka_unit_test_setup_teardown(a_removed_tenant_keeps_its_series_only_while_it_needs_them, begin, end),
    };
    log_set_level(LOG_ERROR);
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
