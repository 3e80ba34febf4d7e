/* The web console's data: what reasons lose, and how the requests of all routers come together. */
#include "router/console/console_reasons.h"
#include "tests/unit/router/lab.h"

static void reasons_lose_paths_arguments_and_logs(void **state)
{
    static const char *const cases[][2] = {
        {"chat/1 ended by signal 9", "chat/1 ended by signal 9"},
        {"exited with status 1; its log says: bad key abc", "exited with status 1; its log says: [hidden]"},
        {"a request for one token failed: bad key abc", "a request for one token failed: [hidden]"},
        {"it can't load the LoRA adapter: abc", "it can't load the LoRA adapter: [hidden]"},
        {"refused: vllm: the prompt 'abc' is bad", "refused: vllm: [hidden]"},
        {"/srv/model.onnx: no such file", "[hidden]: no such file"},
        {"can't open /srv/other.gguf: no such file", "can't open [hidden]: no such file"},
        {"can't open '/my models/chat v2/config.json'.", "can't open '[hidden]'."},
        {"can't open /my models/cha", "can't open [hidden]"},
        {"https://me:word@files/x gave 403", "[hidden] gave 403"},
        {"refuses --api-key=first-secret, second-secret and TOKEN=third-secret",
         "refuses --api-key=[hidden], [hidden] and TOKEN=[hidden]"},
        {"refuses --enable-lora at /v1/completions", "refuses --enable-lora at /v1/completions"},
        {"", ""}};
    struct proto_argument arguments[] = {
        {BYTES_LITERAL("--api-key=first-secret")}, {BYTES_LITERAL("second-secret")}, {BYTES_LITERAL("--enable-lora")}};
    struct proto_name variable = {BYTES_LITERAL("TOKEN=third-secret")};
    const struct proto_view_model model = {.path = BYTES_LITERAL("/my models/chat v2"),
                                           .engine_args = arguments,
                                           .engine_args_count = 3,
                                           .engine_env = &variable,
                                           .engine_env_count = 1};
    struct arena arena;
    char text[128];
    (void)state;
    arena_init(&arena, 1 << 20);
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const struct bytes reason = console_reason(&model, bytes_of_text(cases[i][0]), &arena);
        assert_string_equal(bytes_to_text(text, sizeof(text), reason), cases[i][1]);
    }
    arena_free(&arena);
}

static void report(struct lab *lab, enum proto_opcode opcode, const void *message)
{
    struct buf frame;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    assert_int_equal(proto_encode(&frame, opcode, message, NULL), STATUS_OK);
    lab_step(lab, &(struct router_event){.kind = ROUTER_REPORT, .frame = buf_bytes(&frame)});
    buf_free(&frame);
}

static void routers_are_asked_in_turn_and_silent_ones_left_out(void **state)
{
    struct lab *lab = lab_new(1);
    struct proto_status_row rows[20];
    struct proto_request_record other = {.id = BYTES_LITERAL("not-yours"), .tenant = BYTES_LITERAL("t2")};
    struct buf answer;
    (void)state;
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        rows[i] = (struct proto_status_row){.role = BYTES_LITERAL("router"), .name = BYTES_LITERAL("r")};
    }
    const uint64_t request = lab_request(lab, "GET", "/ui/requests?tenant=t2", "sk-1", "");
    const size_t before = lab->questions;
    report(lab, PROTO_STATUS, &(struct proto_status){.rows = rows, .rows_count = COUNT_OF(rows), .relays = true});
    assert_int_equal(lab->questions - before, 8);
    buf_init(&answer, PROTO_FRAME_BYTES_MAX);
    assert_int_equal(
        proto_encode(&answer, PROTO_REQUESTS, &(struct proto_requests){.requests = &other, .requests_count = 1}, NULL),
        STATUS_OK);
    for (int twice = 0; twice < 2; twice++) {
        report(lab, PROTO_RELAY, &(struct proto_relay){.request = request * 512, .answer = buf_bytes(&answer)});
    }
    assert_int_equal(lab->questions - before, 9);
    lab_pass(lab, 3100000);
    assert_over(lab, request, 200);
    assert_true(said(lab, request, "{\"parts\":[{}],\"routers\":20}"));
    buf_free(&answer);
    lab_free(lab);
}

static void one_console_leaves_room_for_others(void **state)
{
    struct lab *lab = lab_new(1);
    (void)state;
    for (int i = 0; i <= 8; i++) {
        assert_int_equal(lab_of(lab, lab_request(lab, "GET", "/ui/budgets", "sk-1", ""))->status, i < 8 ? 0 : 503);
    }
    const uint64_t other = lab_request(lab, "GET", "/ui/budgets", "sk-2", "");
    struct proto_budget_report budgets[] = {{.limit = 7}, {.model = BYTES_LITERAL("unseen")}};
    report(lab, PROTO_BUDGETS, &(struct proto_budgets){.request = other, .budgets = budgets, .budgets_count = 2});
    assert_true(said(lab, other, "[{\"limit\":7}]"));
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(reasons_lose_paths_arguments_and_logs),
        cmocka_unit_test(routers_are_asked_in_turn_and_silent_ones_left_out),
        cmocka_unit_test(one_console_leaves_room_for_others),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
