/* The promise: whatever numbers and words a server sends, every stream ends once, and all that the proxy reports fits the
 * messages to routers. The answers are well-formed, and have the fields of all kinds of servers; only their values are drawn. */
#include <math.h>

#include "base/rng.h"
#include "base/utf8.h"
#include "tests/support/seeds.h"
#include "tests/unit/worker/proxy/proxy_checks.h"

enum { ROUNDS = 40, MAX_TOKENS = 6 };

/* In these answers, `#` stands for a number and `$` for a long text. */
static const char ABOUT[] =
    "{'version':'1.2.0','build_info':'b9222-0','total_slots':#,'default_generation_settings':{'n_ctx':#},"
    "'max_req_input_len':#,'max_total_num_tokens':#,'page_size':#,'incremental_streaming_output':true,"
    "'tokens':[1097],'max_model_len':#,'data':[{'id':'lab','max_model_len':#},{'id':'$'}],'loads':[{"
    "'num_running_reqs':#,'num_waiting_reqs':#,'token_usage':#,'total_prefill_uncached_tokens':#,"
    "'total_prefill_steps':#,'total_prefill_busy_us':#,'max_running_requests':#,'decode_moments':[#,#,#,#,#,#]}]}";
static const char METRICS[] =
    "llamacpp:n_decode_total #\nvllm:cache_config_info{kv_cache_size_tokens='#'} 1\n"
    "vllm:iteration_tokens_total_count{engine='0'} #\nvllm:iteration_tokens_total_count{engine='#'} #\n"
    "vllm:num_requests_running #\nvllm:num_requests_waiting #\nvllm:kv_cache_usage_perc #\n"
    "vllm:prompt_tokens_total #\nvllm:prompt_tokens_cached_total #\nvllm:generation_tokens_total #\n"
    "vllm:spec_decode_num_accepted_tokens_total #\nvllm:num_preemptions_total #\n";
static const char EVENT[] =
    "data: {'choices':[{'token_ids':[5]}],'tokens':[5],'stop':false,'output_ids':[5],"
    "'usage':{'prompt_tokens':#,'prompt_tokens_details':{'cached_tokens':#}},'meta_info':{'cached_tokens':#}}\n\n";
static const char FAILURE[] = "{'error':{'code':#,'message':'$'}}";

static struct bytes fill(struct rng *rng, const char *answer)
{
    static const char *const extremes[] = {
        "0", "1", "2", "-1", "400", "0.5", "1e-300", "1e300", "2147483648", "4294967295", "99999999999999999"};
    buf_clear(&text);
    for (; *answer != '\0'; answer++) {
        if (*answer == '#' && rng_below(rng, 2) == 0) {
            buf_append_text(&text, extremes[rng_below(rng, COUNT_OF(extremes))]);
        } else if (*answer == '#') {
            buf_printf(&text, "%u", (unsigned)(lab.now_us / 1000)); /* a counter that grows */
        } else if (*answer == '$') {
            for (int i = 0; i < ERROR_TEXT_MAX; i++) {
                buf_append_text(&text, rng_below(rng, 4) == 0 ? "a" : "鱼");
            }
        } else {
            buf_append_u8(&text, *answer == '\'' ? '"' : (uint8_t)*answer);
        }
    }
    return buf_bytes(&text);
}

static void answer_open_calls(struct rng *rng)
{
    for (uint64_t call = 1, last = lab.call; call <= last; call++) {
        if (!lab.is_open[call]) {
            continue;
        }
        if (rng_below(rng, 20) == 0 || strstr(lab.paths[call], "lora") != NULL) {
            lab_end(&lab, call, 400, fill(rng, FAILURE));
        } else if (strcmp(lab.paths[call], lab.target.kind->generate_path) == 0) {
            lab_send(&lab, call, 200, fill(rng, EVENT));
        } else {
            lab_end(&lab, call, 200, fill(rng, strcmp(lab.paths[call], "/metrics") == 0 ? METRICS : ABOUT));
        }
    }
}

/* Returns how many streams have ended. */
static uint64_t check_reports(void)
{
    uint64_t ends = 0;
    struct engine_load load;
    for (struct proxy_result *result; (result = proxy_result(lab.proxy)) != NULL; proxy_result_free(result)) {
        ends += result->event.kind == BATCH_FINISHED;
        assert_true(result->event.cached_tokens <= 3 && result->event.completion_tokens <= MAX_TOKENS);
        assert_true(result->error == NULL || utf8_valid(bytes_of_text(result->error->text)));
    }
    proxy_load(lab.proxy, &load);
    assert_true(isfinite(load.cost.token_s) && load.slowdown >= 0);
    assert_true(load.batch.waiting <= ROUNDS && load.batch.blocks_used <= load.batch.blocks_total);
    assert_true(utf8_valid(bytes_of_text(lab.proxy->failure.text)));
    return ends;
}

static void reports_can_be_sent_whatever_a_server_says(void **state)
{
    (void)state;
    static const char *const kinds[] = {"vllm", "sglang", "llama.cpp", "tensorrt-llm", "completions"};
    FOR_EACH_SEED (seed, 1, 300) {
        struct rng rng;
        uint64_t streams = 0, ends = 0;
        rng_init(&rng, seed);
        lab_open_as(&lab, kinds[seed % COUNT_OF(kinds)], rng_below(&rng, 2) == 0);
        for (int round = 0; round < ROUNDS && lab.proxy->phase != PROXY_BROKEN; round++) {
            if (lab.proxy->phase == PROXY_SERVING && rng_below(&rng, 2) == 0) {
                struct engine_request request = lab_request(++streams, MAX_TOKENS);
                request.adapter_path = rng_below(&rng, 8) == 0 ? "/adapter" : NULL;
                lab_submit(&lab, request, (struct request_extras){.takes_groups = true});
            }
            answer_open_calls(&rng);
            lab_pass(&lab, 300000);
            ends += check_reports();
        }
        for (uint64_t handle = 1; handle <= streams; handle++) {
            lab_cancel(&lab, handle);
        }
        assert_int_equal(ends + check_reports(), streams);
        lab_close(&lab);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(reports_can_be_sent_whatever_a_server_says)};
    buf_init(&text, TEXT_MAX);
    const int failed = cmocka_run_group_tests(tests, NULL, NULL);
    buf_free(&text);
    return failed;
}
