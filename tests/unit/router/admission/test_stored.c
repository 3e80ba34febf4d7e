/* Stored responses, from the client's request to the folder and back. */
#include <sys/stat.h>
#include <unistd.h>
#include <utime.h>

#include "base/file.h"
#include "base/format.h"
#include "router/admission/router_stored.h"
#include "router/shell/store_responses.h"
#include "tests/unit/router/lab_pair.h"

enum { NOW_S = 1700000000, KEEP_S = 1000, QUOTA_FILES = 32 };

#define DIGITS(n) "0000000000000000000000000000000" #n
#define URL(n)    "/v1/responses/resp_" DIGITS(n)
#define AFTER(n)  "'previous_response_id':'resp_" DIGITS(n) "',"
#define ITEM(n)   "{'type':'item_reference','id':'msg_" DIGITS(n) "00'}"

static struct pair pair;
static struct lab *lab;
static struct store_responses store;
static char folder[64];
static unsigned responses;

static int begin(void **state)
{
    (void)state;
    pair_open(&pair);
    lab = pair.lab;
    responses = 0;
    lab->router->config.stores_responses = true;
    lab->router->config.batch_line_bytes_max = 1 << 20;
    pair.tenants[0].store_responses_s = pair.tenants[1].store_responses_s = KEEP_S;
    pair_view(&pair);
    (void)format_into(folder, sizeof(folder), "/tmp/shoal-stored-XXXXXX");
    store_responses_open(&store, mkdtemp(folder), (uint64_t)QUOTA_FILES * 4096);
    return 0;
}

static int end(void **state)
{
    (void)state;
    lab_free(lab);
    store_responses_close(&store);
    return file_remove_tree(folder, NULL) != STATUS_OK;
}

static void do_jobs(void)
{
    while (lab->jobs_count > 0) {
        struct store_job *job = lab->jobs[--lab->jobs_count];
        store_responses_do(&store, job);
        lab_step(lab, &(struct router_event){.kind = ROUTER_STORED, .job = job});
    }
}

static const char *file_of(unsigned response)
{
    static char path[256];
    char tenant[STORE_TENANT_BYTES];
    batches_tenant_folder(&router_view(lab->router)->tenants[0], tenant);
    (void)format_into(path, sizeof(path), "%s/%s/resp_%032x", store.path, tenant, response);
    return path;
}

static void set_age(unsigned response, time_t age_s)
{
    assert_int_equal(utime(file_of(response), &(struct utimbuf){.modtime = NOW_S - age_s}), 0);
}

static uint64_t post(const char *key, const char *members)
{
    char body[1024];
    (void)format_into(body, sizeof(body), "{'model':'m',%s}", members);
    for (char *at = body; (at = strchr(at, '\'')) != NULL;) {
        *at = '"';
    }
    return lab_request(lab, "POST", "/v1/responses", key, body);
}

static uint64_t call(const char *method, const char *url, const char *key)
{
    lab->router->config.batches_bytes_max = 1; /* only for the call, so that no tick polls for batches */
    const uint64_t request = lab_request(lab, method, url, key, "");
    lab->router->config.batches_bytes_max = 0;
    return request;
}

static void expect(uint64_t request, unsigned status, const char *part)
{
    do_jobs();
    if (lab_of(lab, request)->status != status || !said(lab, request, part)) {
        fail_msg("no %u and %s in %s", status, part, buf_text(&lab_of(lab, request)->text));
    }
}

/* The engine answers, and the response gets the next number. `seen` is the texts of the model's messages; NULL: any. */
static uint64_t generate(const char *members, const char *seen, const char *answer)
{
    const uint64_t number = post("sk-1", members);
    char texts[256] = "";
    do_jobs();
    struct request *request = map_get_u64(&lab->router->requests_by_number, number);
    assert_non_null(request);
    (void)format_into(request->answer_id, sizeof(request->answer_id), "resp_%032x", ++responses);
    const struct json *messages = json_get(request->asked.context, "messages");
    for (size_t i = 0; i < json_count(messages); i++) {
        (void)format_into(texts + strlen(texts), sizeof(texts) - strlen(texts), "%s",
                          json_text(json_get(json_at(messages, i), "content")));
    }
    assert_string_equal(texts, seen != NULL ? seen : texts);
    lab_tokens(lab, 0, number, 0, answer);
    lab_finished(lab, 0, number, PROTO_FINISH_STOP, 0);
    return number;
}

static uint64_t turn(const char *members, const char *seen, const char *answer)
{
    const uint64_t request = generate(members, seen, answer);
    assert_false(lab_of(lab, request)->over || said(lab, request, "response.completed"));
    expect(request, 200, "\"store\":true");
    return request;
}

static void conversations_continue_and_branch_in_linear_space(void **state)
{
    (void)state;
    struct stat second, third;
    const uint64_t first = turn("'instructions':'i','input':'a'", "ia", "A");
    expect(turn(AFTER(1) "'input':'b','stream':true", "aAb", "B"), 200, "\"previous_response_id\":\"resp_" DIGITS(1));
    turn(AFTER(2) "'input':'c'", "aAbBc", "C");
    turn(AFTER(1) "'instructions':'j','input':[" ITEM(3) ",{'role':'user','content':'d'}]", "jaACd", "D");
    assert_int_equal(stat(file_of(2), &second) | stat(file_of(3), &third), 0);
    assert_int_equal(second.st_size, third.st_size);
    expect(call("GET", URL(1), "sk-1"), 200, buf_text(&lab_of(lab, first)->text));
    expect(call("DELETE", URL(2), "sk-1"), 200, "\"deleted\":true");
    expect(call("GET", URL(2), "sk-1"), 404, "shared --batches folder");
    expect(post("sk-1", AFTER(3) "'input':'e'"), 400, DIGITS(2) ", an earlier turn");
    turn(AFTER(4) "'input':'e'", "aACdDe", "E");
}

static void only_its_own_tenant_reaches_a_response(void **state)
{
    (void)state;
    char url[256];
    turn("'input':'a'", NULL, "A");
    expect(post("sk-2", AFTER(1) "'input':'b'"), 400, "previous_response_not_found");
    expect(post("sk-2", "'input':[" ITEM(1) "]"), 404, "response_not_found");
    expect(call("GET", URL(1), "sk-2"), 404, "");
    expect(call("DELETE", URL(1), "sk-2"), 404, "");
    (void)format_into(url, sizeof(url), "'input':'b','previous_response_id':'.%s'", strrchr(file_of(1), '/'));
    expect(post("sk-1", url), 400, "");
    pair.tenants[0].within = BYTES_LITERAL("region=eu");
    pair_view(&pair);
    expect(call("GET", URL(1), "sk-1"), 503, "region=eu");
}

static void nothing_is_stored_unless_tenant_and_client_agree(void **state)
{
    (void)state;
    expect(generate("'input':'a','store':false", NULL, "A"), 200, "\"store\":false");
    lab->cache_control = "no-store";
    expect(generate("'input':'a'", NULL, "A"), 200, "\"store\":false");
    lab->cache_control = NULL;
    pair.tenants[0].store_responses_s = 0;
    pair_view(&pair);
    expect(generate("'input':'a','store':true", NULL, "A"), 200, "\"store\":false");
    assert_false(file_exists(store.path));
    expect(post("sk-1", AFTER(1) "'input':'b'"), 400, "shoal tenant set NAME --store-responses");
    expect(post("sk-1", "'input':[" ITEM(1) "]"), 400, "--store-responses");
    expect(call("GET", URL(1), "sk-1"), 400, "--store-responses");
}

static void bad_references_are_named(void **state)
{
    (void)state;
    turn("'input':'a'", NULL, "A");
    expect(post("sk-1", AFTER(1) "'input':[{'role':'x'}]"), 400, "input[0].role");
    expect(post("sk-1", "'previous_response_id':1,'input':'a'"), 400, "previous_response_id");
    expect(post("sk-1", "'input':[" ITEM(1) "," ITEM(1) "]"), 404, "input[1]");
    expect(post("sk-1", "'input':[{'type':'item_reference'}]"), 404, "input[0]");
    lab->router->config.batch_line_bytes_max = 100;
    expect(post("sk-1", AFTER(1) "'input':'b'"), 400, "--body-mib-max");
    for (off_t length = 400; length >= 0; length -= 50) {
        assert_int_equal(truncate(file_of(1), length), 0);
        expect(call("GET", URL(1), "sk-1"), 404, "");
    }
}

static void sweep_at(uint64_t wall_s)
{
    for (int i = 0; i < 2; i++) {
        lab_step(lab, &(struct router_event){.kind = ROUTER_TICK, .wall_s = wall_s});
        do_jobs();
    }
}

static void responses_expire_and_go_when_switched_off(void **state)
{
    (void)state;
    turn("'input':'a'", NULL, "A");
    turn("'input':'a'", NULL, "A");
    set_age(1, KEEP_S + 100);
    set_age(2, -3000);
    expect(call("GET", URL(1), "sk-1"), 404, "");
    sweep_at(NOW_S);
    assert_true(file_exists(file_of(1))); /* no coordinator has confirmed the view */
    lab_contact(lab, 0);
    sweep_at(NOW_S + 3600);
    assert_true(!file_exists(file_of(1)) && file_exists(file_of(2)));
    set_age(2, -7000);
    pair.tenants[0].store_responses_s = 0;
    pair_view(&pair);
    sweep_at(NOW_S + 7200);
    assert_false(file_exists(file_of(2)));
}

/* As a router sees it whose cluster comes back from a backup in which the tenant has that setting. */
static void restore(uint64_t keep_s)
{
    struct proto_view view = *router_view(lab->router);
    struct proto_view_tenant tenants[] = {view.tenants[0], view.tenants[1]};
    tenants[0].store_responses_s = pair.tenants[0].store_responses_s = keep_s;
    view.tenants = tenants;
    view.incarnation++;
    lab_offer_view(lab, view);
    do_jobs();
}

static void sweep_fresh_at(uint64_t wall_s)
{
    lab_contact(lab, 0);
    sweep_at(wall_s);
}

static void a_restore_shortens_no_life_and_lengthens_none(void **state)
{
    (void)state;
    pair.tenants[0].store_responses_s = 9000;
    pair_view(&pair);
    turn("'input':'a'", NULL, "A");
    set_age(1, 0);
    restore(0);
    sweep_fresh_at(NOW_S);
    restore(10);
    turn("'input':'a'", NULL, "A");
    set_age(2, -3000);
    sweep_fresh_at(NOW_S + 7200);
    assert_true(file_exists(file_of(1)) && !file_exists(file_of(2)));
    sweep_fresh_at(NOW_S + 10800);
    assert_false(file_exists(file_of(1)));
}

static void a_leap_of_the_clocks_deletes_nothing_for_a_day(void **state)
{
    (void)state;
    const uint64_t wrong_s = NOW_S + 365 * 86400;
    pair.tenants[0].store_responses_s = 30 * 86400;
    pair_view(&pair);
    turn("'input':'a'", NULL, "A");
    set_age(1, 0);
    for (int mistake = 0; mistake < 2; mistake++) {
        sweep_fresh_at(NOW_S);
        sweep_fresh_at(NOW_S + 3600);
        for (uint64_t hour = 0; hour < 24; hour++) {
            sweep_fresh_at(wrong_s + hour * 3600);
        }
        assert_true(file_exists(file_of(1)));
    }
    sweep_fresh_at(wrong_s + 86400);
    assert_false(file_exists(file_of(1)));
}

static void what_names_no_maker_is_read_as_it_was_stored(void **state)
{
    (void)state;
    static const char turn_text[] = "[],[{\"role\":\"user\",\"content\":\"a\"}]", response[] = "{\"id\":\"old\"}";
    uint8_t header[8 + OBJECT_ID_BYTES + 24] = "shoal-r1";
    struct buf file;
    turn("'input':'a'", NULL, "A");
    store_u64le(header + 48, 2);
    store_u64le(header + 56, strlen(turn_text));
    store_u64le(header + 64, strlen(response));
    buf_init(&file, 4096);
    buf_append(&file, header, sizeof(header));
    buf_append_text(&file, turn_text);
    buf_append_text(&file, response);
    assert_int_equal(file_write_atomic(file_of(1), buf_bytes(&file), 0600, NULL), STATUS_OK);
    buf_free(&file);
    expect(call("GET", URL(1), "sk-1"), 200, response);
    turn(AFTER(1) "'input':'b'", "ab", "B");
}

static void expect_warning(const char *part)
{
    char warning[320] = "";
    router_warn(lab->router, warning, sizeof(warning));
    assert_non_null(strstr(warning, part));
}

static void a_tenant_without_room_loses_nothing(void **state)
{
    (void)state;
    for (unsigned i = 1; i <= QUOTA_FILES; i++) {
        turn("'input':'a'", NULL, "A");
    }
    expect(generate("'input':'a'", NULL, "A"), 200, "\"store\":false");
    expect_warning("tenant t1: it has used up");
    expect(call("GET", URL(1), "sk-1"), 200, "");
    expect(call("DELETE", URL(1), "sk-1"), 200, "");
    turn("'input':'a'", NULL, "A");
}

static void a_failing_folder_costs_no_response(void **state)
{
    (void)state;
    assert_int_equal(file_write_atomic(store.path, BYTES_LITERAL(""), 0600, NULL), STATUS_OK);
    expect(generate("'input':'a'", NULL, "A"), 200, "\"store\":false");
    expect_warning(store.path);
    expect(post("sk-1", AFTER(1) "'input':'b'"), 503, "its log says why");
    lab->router->config.stores_responses = false;
    lab->router->now_us += 300000000;
    expect_warning("--batches-mib 0");
}

static void a_hanging_folder_holds_nobody_for_long(void **state)
{
    (void)state;
    const uint64_t saving = generate("'input':'a','stream':true", NULL, "A"),
                   loading = post("sk-1", AFTER(1) "'input':'b'");
    lab_client(lab, post("sk-1", AFTER(1) "'input':'b'"), ROUTER_CLIENT_GONE);
    lab_pass(lab, STORED_WAIT_S * UINT64_C(1000000));
    assert_true(said(lab, saving, "response.completed") && said(lab, saving, "\"store\":false"));
    assert_over(lab, loading, 503);
    assert_over(lab, post("sk-1", AFTER(1) "'input':'b'"), 503);
    expect_warning("too slow");
    do_jobs();
    turn("'input':'a'", NULL, "A");
}

static void keep_for(uint64_t keep_s)
{
    pair.tenants[0].store_responses_s = keep_s;
    pair_view(&pair);
    do_jobs();
}

static void a_longer_time_brings_nothing_back(void **state)
{
    (void)state;
    turn("'input':'a'", NULL, "A");
    turn("'input':'a'", NULL, "A");
    set_age(1, 20);
    sweep_at(NOW_S);
    keep_for(10);
    keep_for(KEEP_S);
    expect(call("GET", URL(1), "sk-1"), 404, "");
    expect(call("GET", URL(2), "sk-1"), 200, "");
    keep_for(0);
    keep_for(KEEP_S);
    expect(call("GET", URL(2), "sk-1"), 404, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(conversations_continue_and_branch_in_linear_space, begin, end),
        cmocka_unit_test_setup_teardown(only_its_own_tenant_reaches_a_response, begin, end),
        cmocka_unit_test_setup_teardown(nothing_is_stored_unless_tenant_and_client_agree, begin, end),
        cmocka_unit_test_setup_teardown(bad_references_are_named, begin, end),
        cmocka_unit_test_setup_teardown(a_tenant_without_room_loses_nothing, begin, end),
        cmocka_unit_test_setup_teardown(a_restore_shortens_no_life_and_lengthens_none, begin, end),
        cmocka_unit_test_setup_teardown(a_leap_of_the_clocks_deletes_nothing_for_a_day, begin, end),
        cmocka_unit_test_setup_teardown(what_names_no_maker_is_read_as_it_was_stored, begin, end),
        cmocka_unit_test_setup_teardown(responses_expire_and_go_when_switched_off, begin, end),
        cmocka_unit_test_setup_teardown(a_failing_folder_costs_no_response, begin, end),
        cmocka_unit_test_setup_teardown(a_hanging_folder_holds_nobody_for_long, begin, end),
        cmocka_unit_test_setup_teardown(a_longer_time_brings_nothing_back, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
