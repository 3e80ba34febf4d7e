/* Promises of worker/kinds/policy and allowed: a server gets only the flags that the node allows, and a refusal names the setting. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "worker/kinds/allowed.h"
#include "worker/kinds/policy.h"

static const struct opts_list none;
static struct error error;

static const struct kind *vllm(void)
{
    return kind_find(BYTES_LITERAL("vllm"));
}

/* `line`: arguments with blanks between them, and variables after a "+" each. Valid until the next call. */
static const struct proto_view_model *model_of(const char *line)
{
    static struct proto_argument arguments[64];
    static struct proto_name variables[8];
    static struct proto_view_model model;
    model =
        (struct proto_view_model){.engine = BYTES_LITERAL("vllm"), .engine_args = arguments, .engine_env = variables};
    for (; *line != '\0'; line += *line == ' ') {
        const size_t length = strcspn(line, " ");
        if (*line == '+') {
            variables[model.engine_env_count++].name = bytes_of(line + 1, length - 1);
        } else {
            arguments[model.engine_args_count++].name = bytes_of(line, length);
        }
        line += length;
    }
    return &model;
}

/* The leader must judge as the agent does. */
static enum status check(const struct opts_list *allows, const char *line)
{
    char policy[ALLOWED_POLICY_BYTES];
    allowed_write_policy(allows, policy);
    const enum status status = allowed_check(allows, model_of(line), &error);
    assert_int_equal(allowed_check_policy(policy, model_of(line), &error), status);
    return status;
}

static void test_tuning_flags_pass_and_others_do_not(void **state)
{
    (void)state;
    static const char *const refused[] = {"--trust-remote-code",
                                          "--dtype half --trust-remote-code",
                                          "--dty=half",
                                          "--trust_remote_code",
                                          "-tp",
                                          "--",
                                          "stray",
                                          "--enforce-eager=--trust-remote-code"};
    assert_int_equal(check(&none, ""), STATUS_OK);
    assert_int_equal(check(&none, "--max_num_seqs=4 -q fp8"), STATUS_OK);
    assert_int_equal(check(&none, "--max-num-seqs 64 --dtype=half --enforce-eager --max-model-len -1"), STATUS_OK);
    for (size_t i = 0; i < COUNT_OF(refused); i++) {
        if (check(&none, refused[i]) != STATUS_DENIED) {
            fail_msg("%s passes", refused[i]);
        }
    }
    assert_non_null(strstr(error.text, "--engine-allow vllm=--trust-remote-code"));
}

static void test_a_node_allows_more_or_less(void **state)
{
    (void)state;
    const struct opts_list more = {{"vllm=--trust-remote-code", "llama.cpp=--lora"}, 2};
    const struct opts_list only = {{"vllm=none", "vllm=--dtype"}, 2};
    assert_int_equal(check(&more, "--trust-remote-code --dtype=half"), STATUS_OK);
    assert_int_equal(check(&more, "--lora"), STATUS_DENIED); /* another kind's */
    assert_int_equal(check(&only, "--dtype=half"), STATUS_OK);
    assert_int_equal(check(&only, "--enforce-eager"), STATUS_DENIED);
}

static void test_the_last_path_counts(void **state)
{
    (void)state;
    const struct opts_list paths = {{"vllm=/a", "vllm=/b", "llama.cpp=/c"}, 3};
    assert_int_equal(policy_check_options(&paths, &none, &error), STATUS_OK);
    assert_string_equal(policy_program(&paths, vllm()), "/b");
    assert_string_equal(policy_program(&none, vllm()), vllm()->program);
}

static void test_malformed_settings_are_refused(void **state)
{
    (void)state;
    static const char *const bad[] = {"", "vllm", "vllm=", "vllm=bin/vllm", "tgi=/tgi", "shoal=/x", "vllm=--a,--b"};
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        const struct opts_list list = {{bad[i]}, 1};
        assert_int_equal(policy_check_options(&list, &none, &error), STATUS_INVALID);
        assert_non_null(strstr(error.text, "--engine-path"));
        assert_int_equal(policy_check_options(&none, &list, &error), STATUS_INVALID);
        assert_non_null(strstr(error.text, "vllm, llama.cpp"));
    }
}

static void test_a_node_dials_what_it_names_and_a_key_goes_only_where_it_belongs(void **state)
{
    (void)state;
    const struct opts_list dials = {.items = {"gpu1", "10.0.0.0/24:8000"}, .count = 2};
    const struct opts_list keys = {.items = {"10.0.0.0/24=/all", "10.0.0.7=/seven"}, .count = 2};
    assert_int_equal(policy_check_dials(&dials, &keys, &error), STATUS_OK);
    assert_false(policy_may_dial(&none, "http://gpu1"));
    assert_true(policy_may_dial(&dials, "http://10.0.0.7:8000/v1"));
    assert_false(policy_may_dial(&dials, "http://10.0.0.7:8001"));
    assert_string_equal(policy_key_file(&keys, "http://10.0.0.6:8000"), "/all");
    assert_string_equal(policy_key_file(&keys, "http://10.0.0.7:8000"), "/seven");
    assert_null(policy_key_file(&keys, "http://gpu1"));
    const struct opts_list url = {.items = {"http://gpu1"}, .count = 1},
                           key = {.items = {"gpu1=sk-secret"}, .count = 1};
    assert_int_equal(policy_check_dials(&url, &none, &error), STATUS_INVALID);
    assert_int_equal(policy_check_dials(&none, &key, &error), STATUS_INVALID);
    assert_null(strstr(error.text, "sk-secret"));
}

static void test_streams_follow_the_batch_size_of_the_server(void **state)
{
    (void)state;
    assert_int_equal(policy_streams(vllm(), BYTES_LITERAL("--dtype=half\0")), POLICY_STREAMS_DEFAULT);
    assert_int_equal(policy_streams(vllm(), BYTES_LITERAL("--max-num-seqs=900\0")), 900);
    assert_int_equal(policy_streams(vllm(), BYTES_LITERAL("--max-num-seqs\0"
                                                          "8\0")),
                     8);
    assert_int_equal(policy_streams(vllm(), BYTES_LITERAL("--max-num-seqs=99999\0")), POLICY_STREAMS_MAX);
    assert_int_equal(policy_streams(vllm(), BYTES_LITERAL("--max-num-seqs\0")), POLICY_STREAMS_DEFAULT);
}

static void test_keys_values_and_variables_are_judged(void **state)
{
    (void)state;
    static const char *const passed[] = {"--speculative-config {\"method\":\"mtp\",\"num_speculative_tokens\":1}",
                                         "--speculative-config.method=mtp",
                                         "-cc.pass_config.fuse_rope_kvcache=True",
                                         "-cc={\"pass_config\":{\"eliminate_noops\":true}}",
                                         "--attention_config.backend X",
                                         "--load-format fastsafetensors --moe-backend=triton",
                                         "+PYTORCH_ALLOC_CONF=a +VLLM_LOGGING_LEVEL=INFO --no-enforce-eager",
                                         "+VLLM_MAX_AUDIO_DECODE_DURATION_S=1 +VLLM_MAX_AUDIO_DECODE_BYTES=1",
                                         "+VLLM_ROCM_USE_AITER=1 +NCCL_DEBUG="};
    static const char *const refused[] = {"--speculative-config={\"mod\\u0065l\":\"/x\"}",
                                          "--speculative-config {\"model\":\"/x\",\"method\":NaN}",
                                          "--speculative-config.model /x",
                                          "--speculative_config.model=/x",
                                          "--speculative-config.methods=x",
                                          "--speculative-config",
                                          "-cc.backend=a.b",
                                          "-cc {\"inductor_passes\":{}}",
                                          "--hf-overrides={\"auto_map\":{}}",
                                          "--load-format=pt",
                                          "--load-format --dtype.x=1 pt",
                                          "--distributed-executor-backend a.b",
                                          "+LD_PRELOAD=/x",
                                          "+NCCL_DEBUG_FILE=/x",
                                          "+VLLM_PLUGINS=x",
                                          "+VLLM_LOGGING_LEVEL=DEBUG",
                                          "+--dtype=x"};
    for (size_t i = 0; i < COUNT_OF(passed) + COUNT_OF(refused); i++) {
        const char *line = i < COUNT_OF(passed) ? passed[i] : refused[i - COUNT_OF(passed)];
        if ((check(&none, line) == STATUS_OK) != (i < COUNT_OF(passed))) {
            fail_msg("%s is misjudged", line);
        }
    }
    const struct opts_list more = {{"vllm=--speculative-config.model", "vllm=-cc", "vllm=NCCL_*", "vllm=--*"}, 4};
    assert_int_equal(policy_check_options(&none, &more, &error), STATUS_OK);
    assert_int_equal(check(&more, "--speculative-config={\"model\":\"/x\"} -cc=3 +NCCL_IB_HCA=x"), STATUS_OK);
    assert_int_equal(check(&more, "--trust-remote-code"), STATUS_DENIED);
}

static void test_a_refusal_names_everything_but_values(void **state)
{
    (void)state;
    char many[1024] = "";
    assert_int_equal(check(&none, "--hf-token=secret --dtype half -cc={\"mode\":3,\"cache_dir\":\"/x\"} +KEY=secret"),
                     STATUS_DENIED);
    assert_string_equal(error.text, "does not allow --hf-token, --compilation-config.cache_dir, KEY; remove them, or "
                                    "give its agent --engine-allow vllm=--hf-token and so on");
    assert_int_equal(check(&none, "+HF_TOKEN=secret"), STATUS_DENIED);
    assert_non_null(strstr(error.text, "HF_TOKEN; put secrets into its agent's environment"));
    for (int i = 10; i < 70; i++) {
        snprintf(many + strlen(many), sizeof(many) - strlen(many), "--flag%d ", i);
    }
    assert_int_equal(check(&none, many), STATUS_DENIED);
    assert_non_null(strstr(error.text, "--flag32 and 37 more; remove them"));
}

static void test_other_releases_judge_their_own_flags(void **state)
{
    (void)state;
    assert_int_equal(allowed_check_policy("0123456789abcdef", model_of("--new +NEW=1"), &error), STATUS_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_keys_values_and_variables_are_judged),
        cmocka_unit_test(test_a_refusal_names_everything_but_values),
        cmocka_unit_test(test_other_releases_judge_their_own_flags),
        cmocka_unit_test(test_a_node_dials_what_it_names_and_a_key_goes_only_where_it_belongs),
        cmocka_unit_test(test_streams_follow_the_batch_size_of_the_server),
        cmocka_unit_test(test_tuning_flags_pass_and_others_do_not),
        cmocka_unit_test(test_a_node_allows_more_or_less),
        cmocka_unit_test(test_the_last_path_counts),
        cmocka_unit_test(test_malformed_settings_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
