/* The rows of the table of kinds: versions, command lines, and metrics as the real servers wrote them. test_proxy.c has
 * their requests and events. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/file.h"
#include "worker/kinds/kind.h"
#include "worker/kinds/parts.h"

enum { TEXT_MAX = 1 << 16 };

static const struct kind *kind_of(const char *name)
{
    return kind_find(bytes_of_text(name));
}

static void versions_are_found_and_judged(void **state)
{
    static const struct {
        const char *kind, *output, *version;
        enum status status;
    } cases[] = {
        {"vllm", "2 warnings\nINFO platform cpu\n0.35.0\n", "0.35.0", STATUS_OK},
        {"vllm", "0.100.1rc1+cu130", "0.100.1rc1+cu130", STATUS_OK},
        {"vllm", "0.9.2\n", "0.9.2", STATUS_UNSUPPORTED},
        {"vllm", "0.1.dev1+g12345\n", "0.1.dev1+g12345", STATUS_OK},
        {"llama.cpp", "version: 10001 (abc)\nbuilt with GNU 14\n", "10001-abc", STATUS_OK},
        {"llama.cpp", "load_backend: cpu\nversion: 1 (3c585b3)\n", "1-3c585b3", STATUS_OK},
        {"llama.cpp", "version: 1.1.0 (build 12000, commit abc)\n", "12000-commit-abc", STATUS_OK},
        {"llama.cpp", "version: 4000 (abc)\n", "4000-abc", STATUS_UNSUPPORTED},
        {"sglang", "sglang version: 1.0.1\ngit revision: N/A\n", "1.0.1", STATUS_OK},
        {"sglang", "sglang version: 0.5.6.post2\n", "0.5.6.post2", STATUS_UNSUPPORTED},
        {"tensorrt-llm", "[TensorRT-LLM] TensorRT LLM version: 1.4.0rc4\nUsage:\n", "1.4.0rc4", STATUS_OK},
    };
    char version[KIND_VERSION_MAX];
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        assert_true(kind_find_version(kind_of(cases[i].kind), bytes_of_text(cases[i].output), version));
        assert_string_equal(version, cases[i].version);
        assert_int_equal(kind_check_version(kind_of(cases[i].kind), version, NULL), cases[i].status);
    }
    assert_false(kind_find_version(kind_of("llama.cpp"), BYTES_LITERAL("usage: 1\nversion: "), version));
    assert_null(kind_of(KIND_OWN));
}

/* Whether the environment and the command line, with | after each word, have that part. */
static bool command_has(const char *kind, const struct kind_launch *launch, const char *part)
{
    struct kind_words words[2] = {0};
    struct buf text;
    buf_init(&text, TEXT_MAX);
    kind_of(kind)->command(launch, &words[1], &words[0]);
    for (size_t i = 0; i < COUNT_OF(words); i++) {
        for (size_t k = 0; k < words[i].count; k++) {
            buf_printf(&text, "%s|", words[i].list[k]);
        }
        kind_words_free(&words[i]);
    }
    const bool has = strstr(buf_text(&text), part) != NULL;
    buf_free(&text);
    return has;
}

static void command_lines_follow_the_launch(void **state)
{
    static const char *const arguments[] = {"--tensor-split=1,2", "--numa", "a=b"};
    struct kind_launch launch = {.program = "server",
                                 .model_path = "a model",
                                 .socket_path = "job/server.sock",
                                 .events_endpoint = "ipc://job/\"events",
                                 .replay_endpoint = "ipc://job/replay",
                                 .ranks = 2,
                                 .model_context_tokens = 131072,
                                 .arguments = arguments,
                                 .arguments_count = COUNT_OF(arguments)};
    (void)state;
    assert_true(command_has("vllm", &launch, "VLLM_NO_USAGE_STATS=1|"));
    assert_true(command_has("vllm", &launch, "VLLM_USE_RUST_FRONTEND=0|"));
    assert_true(command_has("vllm", &launch, "|serve|a model|--uds=job/server.sock|--tensor-parallel-size=2|"));
    assert_true(command_has("vllm", &launch, "\"endpoint\":\"ipc://job/\\\"events\""));
    assert_true(command_has("llama.cpp", &launch, "|--parallel|4|--ctx-size|65536|--no-cache-prompt|--cache-ram|0|"));
    assert_true(command_has("llama.cpp", &launch, "|--tensor-split|1,2|--numa|a=b|"));
    launch.caches = true;
    launch.context_tokens = 1024;
    launch.pool_tokens = 8200;
    assert_true(command_has("llama.cpp", &launch, "|--parallel|8|--ctx-size|8192|--tensor-split|"));
    assert_true(command_has("vllm", &launch, "|--max-model-len=1024|"));
    launch.arguments = (const char *[]){"-np", "3", "--threads=1"};
    launch.threads = 8;
    assert_true(command_has("llama.cpp", &launch, "|--metrics|--ctx-size|3072|-np|3|--threads|1|"));
}

static const char *settings_of(const char *kind, const struct kind_launch *launch, struct buf *file)
{
    buf_clear(file);
    kind_of(kind)->write_settings(launch, file);
    return buf_text(file);
}

static void servers_are_told_their_share_of_a_gpu(void **state)
{
    struct kind_launch launch = {.program = "server",
                                 .model_path = "m",
                                 .socket_path = "s",
                                 .settings_path = "s.yaml",
                                 .ranks = 1,
                                 .embeds = true};
    struct buf file;
    (void)state;
    assert_false(command_has("vllm", &launch, "--gpu-memory") || command_has("sglang", &launch, "--mem-fraction"));
    launch.gpu_share = 0.125;
    launch.gpu_share_of_free = 0.5;
    assert_true(command_has("vllm", &launch, "|--gpu-memory-utilization=0.125|"));
    assert_true(command_has("sglang", &launch, "|--mem-fraction-static=0.4|"));
    buf_init(&file, TEXT_MAX);
    assert_non_null(strstr(settings_of("tensorrt-llm", &launch, &file), "\n  free_gpu_memory_fraction: 0.25"));
    buf_free(&file);
}

static void sglang_gets_its_flags_for_tiers_sleep_and_transfer(void **state)
{
    static const char *const own[] = {"--hicache-ratio=3", "--hicache-storage-backend=file"};
    struct kind_launch launch = {.program = "server",
                                 .model_path = "m",
                                 .settings_path = "s.yaml",
                                 .own_host = "10.0.0.1",
                                 .ranks = 8,
                                 .passes = true};
    (void)state;
    assert_true(command_has("sglang", &launch, "|--retraction-policy=priority|"));
    assert_false(command_has("sglang", &launch, "memory-saver") || command_has("sglang", &launch, "hicache"));
    launch.sleeps = true;
    launch.gpu_share = 0.85;
    assert_true(command_has("sglang", &launch, "|--enable-memory-saver|--enable-weights-cpu-backup|"));
    assert_true(command_has("sglang", &launch, "|--mem-fraction-static=0.75|"));
    launch.host_bytes = 16ULL << 30;
    launch.transfer = (struct kind_transfer){.port = 7608, .ports = 8, .devices = "eth0"};
    assert_true(command_has("sglang", &launch, "|--hicache-size=2|") &&
                command_has("sglang", &launch, "|UCX_NET_DEVICES=eth0|"));
    assert_true(command_has("sglang", &launch, "\"model\":\"m\",\"host\":\"10.0.0.1\",\"port\":7608,\"ports\":8}|"));
    launch.arguments = own;
    launch.arguments_count = 1;
    assert_false(command_has("sglang", &launch, "--hicache-size") ||
                 command_has("sglang", &launch, "--served-model-name"));
    launch.arguments_count = 2;
    assert_true(command_has("sglang", &launch, "|--served-model-name=model|"));
    assert_true(bytes_contains(kind_of("sglang")->store(), "\n    def batch_get_v1("));
}

static void servers_on_a_port_get_loopback_and_no_key_in_their_arguments(void **state)
{
    struct kind_launch launch = {.program = "server",
                                 .model_path = "a model",
                                 .port = 12345,
                                 .key = "1e5",
                                 .settings_path = "job/server.yaml",
                                 .events_endpoint = "ipc://job/events",
                                 .replay_endpoint = "ipc://job/replay",
                                 .ranks = 2,
                                 .model_context_tokens = 8192};
    struct buf file;
    (void)state;
    buf_init(&file, TEXT_MAX);
    assert_true(command_has("sglang", &launch, "|--config|job/server.yaml|"));
    assert_true(
        command_has("sglang", &launch, "|--host=127.0.0.1|--port=12345|--tp-size=2|--incremental-streaming-output|"));
    assert_false(command_has("sglang", &launch, launch.key));
    assert_string_equal(settings_of("sglang", &launch, &file), "api-key: \"1e5\"\nadmin-api-key: \"1e5\"\n");
    assert_true(
        command_has("sglang", &launch, "|SGLANG_PYSPY_DUMP_BEFORE_CRASH=0|SGLANG_CUDA_COREDUMP_BEFORE_CRASH=0|"));
    assert_true(command_has("tensorrt-llm", &launch, "TRTLLM_NO_USAGE_STATS=1|"));
    assert_true(command_has("tensorrt-llm", &launch, "|serve|a model|--host=127.0.0.1|--port=12345|--tp_size=2|"));
    assert_non_null(strstr(settings_of("tensorrt-llm", &launch, &file), "enable_block_reuse: false"));
    launch.caches = true;
    assert_non_null(strstr(settings_of("tensorrt-llm", &launch, &file), "enable_block_reuse: true"));
    assert_true(command_has(
        "completions", &launch,
        "|SERVER_MODEL=a model|SERVER_PORT=12345|SERVER_KEY=1e5|SERVER_RANKS=2|SERVER_CONTEXT=8192|server|"));
    buf_free(&file);
}

static void the_ranks_of_one_machine_meet_at_no_port(void **state)
{
    static const char store[] = "|SGLANG_DISTRIBUTED_INIT_METHOD_OVERRIDE=file:///job/rendezvous|";
    struct kind_launch launch = {.program = "server",
                                 .model_path = "model",
                                 .settings_path = "server.yaml",
                                 .rendezvous_path = "/job/rendezvous",
                                 .embeds = true,
                                 .ranks = 8};
    (void)state;
    assert_true(command_has("sglang", &launch, store));
    assert_true(command_has("sglang", &launch, "|GLOO_SOCKET_IFNAME=lo|NCCL_SOCKET_IFNAME==lo|"));
    launch.data_ranks = 2; /* two groups would mistake each other's ranks for their own */
    assert_false(command_has("sglang", &launch, store));
    launch.ranks = 1;
    assert_true(command_has("sglang", &launch, store));
}

static void the_machines_of_one_server_meet_at_its_leader(void **state)
{
    struct kind_launch launch = {.program = "server",
                                 .model_path = "model",
                                 .socket_path = "server.sock",
                                 .settings_path = "server.yaml",
                                 .embeds = true,
                                 .ranks = 8,
                                 .nodes = 2,
                                 .stages = 2,
                                 .own_host = "192.0.2.2",
                                 .leader_host = "192.0.2.1",
                                 .leader_port = 7500};
    (void)state;
    assert_true(
        command_has("vllm", &launch,
                    "|--pipeline-parallel-size=2|--nnodes=2|--node-rank=0|--master-addr=192.0.2.1|--master-port=7500|"
                    "--uds=server.sock|--tensor-parallel-size=8|"));
    launch.node_rank = 1;
    assert_true(command_has("vllm", &launch, "|--headless|") && !command_has("vllm", &launch, "--uds"));
    assert_true(command_has("vllm", &launch, "|VLLM_HOST_IP=192.0.2.2|") && !command_has("vllm", &launch, "IFNAME=lo"));
    assert_true(command_has("sglang", &launch, "|SGLANG_HOST_IP=192.0.2.2|"));
    assert_true(command_has("sglang", &launch,
                            "|--tp-size=8|--pp-size=2|--nnodes=2|--node-rank=1|--dist-init-addr=192.0.2.1:7500|"));
    launch.leader_host = "2001:db8::1";
    assert_true(command_has("sglang", &launch, "|--dist-init-addr=[2001:db8::1]:7500|"));
    launch.stages = 1;
    launch.data_ranks = 2;
    assert_true(command_has("vllm", &launch, "|--data-parallel-address=2001:db8::1|--data-parallel-rpc-port=7501|"));
    assert_false(command_has("vllm", &launch, "--pipeline") || command_has("sglang", &launch, "--pp-size"));
}

static void progress_changes_with_the_step_counter(void **state)
{
    static const struct {
        const char *kind, *file, *counter;
        uint64_t pool_tokens;
    } cases[] = {
        {"vllm", "tests/unit/worker/exchanges/vllm-metrics.txt", "} 151.0", 576},
        {"llama.cpp", "tests/unit/worker/exchanges/llama-metrics.txt", "n_decode_total 1159", 0},
        {"sglang", "tests/unit/worker/exchanges/sglang-loads.json", "\"decode_moments\":[58", 0},
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct kind_facts before = {0};
        struct kind_facts after = {0};
        struct buf text;
        buf_init(&text, TEXT_MAX);
        assert_int_equal(file_read(cases[i].file, TEXT_MAX, &text, NULL), STATUS_OK);
        assert_int_equal(kind_of(cases[i].kind)->read_load(buf_bytes(&text), &before, NULL), STATUS_OK);
        assert_int_equal(before.pool_tokens, cases[i].pool_tokens);
        *(char *)strchr(strstr(buf_text(&text), cases[i].counter), '5') = '6';
        assert_int_equal(kind_of(cases[i].kind)->read_load(buf_bytes(&text), &after, NULL), STATUS_OK);
        assert_int_not_equal(after.progress, before.progress);
        buf_free(&text);
    }
}

static void the_drawn_id_takes_no_place_of_the_likeliest(void **state)
{
    struct kind_scores scores;
    struct json *entry;
    struct buf text;
    (void)state;
    buf_init(&text, TEXT_MAX);
    buf_append_text(&text, "[{\"token_id\":99,\"logprob\":-99,\"top_logprobs\":[{\"token_id\":99,\"logprob\":-99}");
    for (int rank = 1; rank < KIND_SCORES_MAX; rank++) {
        buf_printf(&text, ",{\"token_id\":%d,\"logprob\":-%d}", rank, rank);
    }
    buf_append_text(&text, "]}]");
    assert_int_equal(json_parse(buf_bytes(&text), &entry, NULL), STATUS_OK);
    assert_int_equal(
        kind_read_scores(kind_of("vllm"), &(struct kind_event){.scores = entry}, 0, KIND_SCORES_MAX, &scores, NULL),
        STATUS_OK);
    assert_true(scores.count == KIND_SCORES_MAX && scores.ids[0] == 99 && scores.ids[1] == 1 && scores.ids[20] == 20);
    json_free(entry);
    buf_free(&text);
}

static void data_ranks_and_page_sizes_reach_the_command_line(void **state)
{
    static const char *const arguments[] = {"--enable-lora", "--attn-dp-size=2"};
    struct kind_launch launch = {.program = "server",
                                 .model_path = "m",
                                 .socket_path = "s",
                                 .settings_path = "y",
                                 .events_endpoint = "e",
                                 .replay_endpoint = "r",
                                 .ranks = 2,
                                 .data_ranks = 4,
                                 .seed = 7,
                                 .model_class = "LlamaForCausalLM",
                                 .arguments = arguments};
    (void)state;
    assert_true(command_has("vllm", &launch, "|--data-parallel-size=4|") && command_has("vllm", &launch, "|--seed=7|"));
    assert_true(command_has("sglang", &launch, "|--tp-size=2|--dp-size=4|"));
    assert_false(command_has("vllm", &launch, KIND_EVENTS_FLAG) || command_has("sglang", &launch, KIND_EVENTS_FLAG));
    launch.arguments_count = 2;
    assert_true(command_has("vllm", &launch, "|--api-server-count=1|"));
    launch.data_ranks = 1;
    assert_false(command_has("sglang", &launch, KIND_EVENTS_FLAG));
    assert_true(command_has("sglang", &launch, "|--page-size=16|"));
    launch.model_class = "MiniMaxM3SparseForConditionalGeneration";
    assert_false(command_has("sglang", &launch, "--page-size"));
    launch.model_class = "Lfm2MoeForCausalLM";
    assert_false(command_has("sglang", &launch, "--page-size"));
    launch.model_class = NULL;
    launch.arguments = (const char *[]){"--speculative-eagle-topk", "1"};
    assert_false(command_has("sglang", &launch, "--page-size"));
}

static void ids_of_every_length_are_written_in_decimal(void **state)
{
    (void)state;
    struct buf body;
    buf_init(&body, TEXT_MAX);
    for (uint64_t id = 0; id <= UINT32_MAX; id += id <= 1000000 ? 1 : id / 7) {
        char expected[64];
        struct json_writer json = json_writer_of(&body, JSON_COMPACT);
        buf_clear(&body);
        parts_write_ids(&json, NULL, (uint32_t[]){(uint32_t)id, (uint32_t)id, 0}, 3);
        (void)snprintf(expected, sizeof(expected), "[%u,%u,0]", (unsigned)id, (unsigned)id);
        assert_string_equal(buf_text(&body), expected);
    }
    buf_free(&body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ids_of_every_length_are_written_in_decimal),
        cmocka_unit_test(data_ranks_and_page_sizes_reach_the_command_line),
        cmocka_unit_test(versions_are_found_and_judged),
        cmocka_unit_test(command_lines_follow_the_launch),
        cmocka_unit_test(servers_are_told_their_share_of_a_gpu),
        cmocka_unit_test(sglang_gets_its_flags_for_tiers_sleep_and_transfer),
        cmocka_unit_test(servers_on_a_port_get_loopback_and_no_key_in_their_arguments),
        cmocka_unit_test(the_ranks_of_one_machine_meet_at_no_port),
        cmocka_unit_test(the_machines_of_one_server_meet_at_its_leader),
        cmocka_unit_test(progress_changes_with_the_step_counter),
        cmocka_unit_test(the_drawn_id_takes_no_place_of_the_likeliest),
    };
    return cmocka_run_group_tests_name("worker.kinds", tests, NULL, NULL);
}
