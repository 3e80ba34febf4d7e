/* Promises of cli/models/server_flags: each flag of a server takes effect or is named, and what is stored stays as it is. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "cli/models/served.h"
#include "worker/kinds/allowed.h"
#include "worker/kinds/flags.h"

static struct served_lists lists;
static struct proto_view_model model;

/* Applies the words to a model of vLLM with those stored arguments. Returns the error, or the settings and the report. */
static const char *give(const char *words, struct proto_argument *stored, size_t count)
{
    static const struct opts own = {.usage = "test"};
    static struct served_options options;
    static struct error error;
    static char line[1024], result[4096];
    char *argv[64] = {line}, *rest = line, **positional;
    int argc = 1;
    (void)snprintf(line, sizeof(line), "%s", words);
    while (rest != NULL) {
        argv[argc++] = strsep(&rest, " ");
    }
    model = (struct proto_view_model){
        .name = BYTES_LITERAL("m"), .engine = BYTES_LITERAL("vllm"), .engine_args = stored, .engine_args_count = count};
    if (opts_parse(served_opts(&own, 0, false, &options, &options), argc, argv, &options, &positional, &count,
                   &error) != STATUS_OK ||
        served_apply(&options, &lists, &model, &error) != STATUS_OK) {
        return error.text;
    }
    struct buf text;
    buf_init(&text, sizeof(result));
    buf_printf(&text, "%s [", settings_layout(&model, (char[SETTING_LAYOUT_BYTES]){0}));
    for (size_t i = 0; i < model.engine_args_count; i++) {
        buf_printf(&text, "%s%s", i > 0 ? " " : "", (const char *)model.engine_args[i].name.data);
    }
    buf_append_text(&text, "] ");
    buf_append_bytes(&text, model.tool_format);
    buf_append_bytes(&text, model.request_defaults);
    buf_printf(&text, "\n%s", lists.flags.report);
    (void)bytes_to_text(result, sizeof(result), buf_bytes(&text));
    buf_free(&text);
    return result;
}

static void each_flag_has_its_fate(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"-- -tp 2 --max_model_len 32768 --tool-call-parser qwen3_coder --port 1",
         "tp=2,pp=1 [--max-model-len=32768] qwen-xml"},
        {"--engine-arg=--load_format --engine-arg=mistral --engine-arg=-pp=2", "tp=1,pp=2 [--load-format mistral]"},
        {"-- -cc.pass_config.a_b true --cudagraph-capture-sizes 1 2",
         "[--compilation-config.pass_config.a_b=true --cudagraph-capture-sizes 1 2]"},
        {"-- -dpl 8 -dp 16 -dpa 10.0.0.1 -ep", "tp=1,dp=16,nodes=2 [--enable-expert-parallel]"},
        {"-- -tp 16 --nnodes 2 --node-rank 0", "tp=16,pp=1,nodes=2 []"},
        {"-- -tp 8 -pp 2 --nnodes 2", "tp=8,pp=2 []"},
        {"--engine sglang -- --tp 8 --dp 8 --enable-dp-attention --ep 8", "tp=8,pp=1 [--attn-dp-size=8 --ep-size=8]"},
        {"--engine tensorrt-llm -- --tp_size 2 --max_batch_size 4", "tp=2,pp=1 [--max_batch_size 4]"},
        {"--engine llama.cpp -- --temp 0.5 -ngl -1", "[-ngl -1] {\"temperature\":0.5}"},
        {"-- --override-generation-config {\"temperature\":0.2} --generation-config vllm",
         "[] {\"temperature\":0.2,\"top_p\":1,"},
        {"-- --override-generation-config.max_new_tokens 9", "[] {\"max_tokens\":9}"},
        {"-- --override-generation-config {\"num_beams\":2}", "dropped: shoal has no default for num_beams"},
        {"-- --tool-call-parser novel", "shoal has no parser of that name"},
        {"-- --trust_remote_code", "if a node's --engine-allow permits it"},
        {"--engine-arg=--config=/on/node.yaml", "[--config=/on/node.yaml]"},
        {"--engine sglang -- --cuda-graph-max-bs 64 --mamba-scheduler-strategy extra_buffer",
         "[--cuda-graph-max-bs-decode=64 --mamba-radix-cache-strategy=extra_buffer]"},
        {"-- --kv-offloading-backend native --kv-offloading-size 0", "tp=1,pp=1 []"},
        {"-- --kv-offloading-backend lmcache", "[--kv-offloading-backend=lmcache]"},
        /* Unique prefixes. */
        {"-- --gpu-memory-util=0.9 --tensor_parallel 2", "tp=2,pp=1 [--gpu-memory-utilization=0.9]"},
        {"--engine-arg=--speculative-conf.method=mtp", "[--speculative-config.method=mtp]"},
        {"--engine sglang -- --tensor-par 2 --mem-fraction 0.8", "tp=2,pp=1 [--mem-fraction-static=0.8]"},
        {"-- --max-num 1 --trust --tokenizer a", "[--max-num=1 --trust --tokenizer=a]"},
        {"--engine sglang -- --speculative-draft-model a", "[--speculative-draft-model=a]"},
        /* Explicit settings win. */
        {"--layout tp=4 --context 99 --tool-calls none -- -dp 2 --max-model-len 5 --tool-call-parser hermes",
         "tp=4,pp=1 [] none"},
        {"--request-defaults {\"chat_template_kwargs\":{\"a\":1}} -- --default-chat-template-kwargs {\"a\":2,\"b\":3}",
         "{\"a\":1,\"b\":3}"},
        /* Mistakes. */
        {"-- vllm serve -tp 2", "only the server's flags follow --"},
        {"--engine shoal -- -tp 2", "as in --engine vllm"},
        {"-- -tp", "takes one value"},
        {"-- -tp 2 model", "takes one value"},
        {"-- -tp 0", "from 1 to 64"},
        {"-- -dp 3 -dpl 2", "evenly"},
        {"-- --dtype \xff", "not valid UTF-8"},
        {"-- --override-generation-config {", "must be a JSON object"},
        {"-- --override-generation-config.temperature 7", "'temperature'"},
        {"-- --chat-template /missing.jinja", "neither a file"},
        {"-- --config /missing.yaml", "--config /missing.yaml: "},
        {"--layout tp=3,nodes=2", "evenly"},
        {"--layout tp=2,dp=3,nodes=2", "whole groups"},
        {"--engine shoal --layout tp=2,nodes=2", "needs --engine vllm or sglang"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const char *result = give(cases[i][0], NULL, 0);
        if (strstr(result, cases[i][1]) == NULL) {
            fail_msg("%s: %s", cases[i][0], result);
        }
    }
    assert_null(strstr(give("-- --api-key secret --hf-token=secret", NULL, 0), "secret"));
}

static void the_usual_tuning_of_sglang_needs_no_permission(void **state)
{
    (void)state;
    (void)give("--engine sglang -- --enable-metrics --disable-shared-experts-fusion --schedule-policy lpm "
               "--enable-p2p-check --fp8-gemm-backend triton --enable-hierarchical-cache --hicache-ratio 2",
               NULL, 0);
    assert_int_equal(model.engine_args_count, 7);
    assert_int_equal(allowed_check(&(struct opts_list){0}, &model, &(struct error){0}), STATUS_OK);
}

static void no_spelling_lets_code_run(void **state)
{
    (void)state;
    static const char *const lines[] = {"-- --trust_remote_code",
                                        "-- --worker_cls a.B",
                                        "-- -sc {\"model\":\"a\"}",
                                        "-- --middleware a.b",
                                        "-- --load_format pt",
                                        "-- -cc.backend a.b",
                                        "-- --dtype auto --logits-processors a:B"};
    const struct opts_list none = {0}, own = {{"vllm=--trust_remote_code"}, 1};
    struct error error;
    for (size_t i = 0; i < COUNT_OF(lines); i++) {
        (void)give(lines[i], NULL, 0);
        assert_int_equal(allowed_check(&none, &model, &error), STATUS_DENIED);
        assert_int_equal(allowed_check(&own, &model, &error), i == 0 ? STATUS_OK : STATUS_DENIED);
    }
}

static void stored_arguments_stay_and_the_idle_ones_are_named(void **state)
{
    (void)state;
    struct proto_argument stored[] = {{BYTES_LITERAL("--generation-config=vllm")}, {BYTES_LITERAL("-cc.mode=0")}};
    char idle[FLAGS_IDLE_BYTES];
    assert_non_null(
        strstr(give("--engine-arg=--generation-config=vllm --engine-arg=-cc.mode=0 --engine-arg=-tp=2", stored, 2),
               "tp=2,pp=1 [--generation-config=vllm -cc.mode=0] \n"));
    assert_true(flags_name_idle(&model, idle));
    assert_string_equal(idle, "--generation-config");
    assert_non_null(strstr(give("-- --generation-config=vllm", stored, 2), "[] {\"temperature\":1,"));
    assert_false(flags_name_idle(&model, idle));
}

#define FILE_LINE(rest) "file 0123456789012345678901234567890123456789012345678901234567890123 " rest "\n"

static void a_device_holds_its_share_of_the_weights_unless_they_shrink(void **state)
{
    (void)state;
    static const char *const lines[] = {"--layout tp=2,dp=2,nodes=2", "-- --cpu-offload-gb 9", "-- -q fp8",
                                        "--memory 1GiB"};
    for (size_t i = 0; i < COUNT_OF(lines); i++) {
        (void)give(lines[i], NULL, 0);
        model.files = BYTES_LITERAL(FILE_LINE("300 a.safetensors") FILE_LINE("100 b.safetensors") FILE_LINE(
            "400 consolidated.safetensors") FILE_LINE("400 original/a.safetensors"));
        assert_int_equal(settings_rank_weights_bytes(&model), i == 0 ? 100 : 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_flag_has_its_fate),
        cmocka_unit_test(the_usual_tuning_of_sglang_needs_no_permission),
        cmocka_unit_test(no_spelling_lets_code_run),
        cmocka_unit_test(stored_arguments_stay_and_the_idle_ones_are_named),
        cmocka_unit_test(a_device_holds_its_share_of_the_weights_unless_they_shrink),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
