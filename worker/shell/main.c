/* shoal-engine: one rank of one replica: rank 0 is a token server, the others follow it. Started by the node's agent
 * (shoal-worker), with --ranks by mpirun. */
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/options/opts.h"
#include "base/os/dumps.h"
#include "base/os/gpu_vendor.h"
#include "base/os/log_queue.h"
#include "base/os/terminal.h"
#include "net/service.h"
#include "proto/settings.h"
#include "worker/engine/compute/encoder/onnx_session.h"
#include "worker/engine/links/affinity.h"
#include "worker/engine/links/crew_link.h"
#include "worker/shell/devices.h"
#include "worker/shell/follower.h"
#include "worker/shell/needs.h"
#include "worker/shell/shell.h"

enum { ONNX_GPU_STEP_TOKENS = 8192 };

static const struct opts_entry entries[] = {
    SERVICE_FIRST_ENTRIES(struct shell_options, "node"),
    {"model", 0, OPTS_TEXT, offsetof(struct shell_options, model), NULL, 0, 0, NULL, "PATH",
     "A .gguf file or a Hugging Face folder"},
    {"model-name", 0, OPTS_TEXT, offsetof(struct shell_options, model_name), NULL, 0, 0, NULL, "NAME",
     "Model name (default: the file name without the quantisation)"},
    {"replica", 0, OPTS_TEXT, offsetof(struct shell_options, replica), "engine/0", 0, 0, NULL, "NAME",
     "Replica name, model/number, from the placement"},
    {"epoch", 0, OPTS_INT, offsetof(struct shell_options, epoch), "1", 1, 9e18, NULL, "N", "Epoch of the placement"},
    {"agent-endpoint", 0, OPTS_TEXT, offsetof(struct shell_options, agent_endpoint), NULL, 0, 0, NULL, "ENDPOINT",
     "Address of the node's agent; without it the engine sends no reports"},
    {"listen", 0, OPTS_TEXT, offsetof(struct shell_options, listen), "tcp://127.0.0.1:0", 0, 0, NULL, "ENDPOINT",
     "Listen address for routers; port 0 picks a free one"},
    {"job", 0, OPTS_TEXT, offsetof(struct shell_options, job), NULL, 0, 0, NULL, "FOLDER",
     "Job folder: holds the session token; engine.json is written here"},
    {"ranks", 0, OPTS_INT, offsetof(struct shell_options, ranks), "1", 1, CREW_RANKS_MAX, NULL, "N",
     "Tensor-parallel ranks, started by mpirun -n N; needs --job"},
    {"stage", 0, OPTS_INT, offsetof(struct shell_options, stage), "0", 0, PIPE_LINK_STAGES_MAX - 1, NULL, "S",
     "This pipeline stage, from 0; routers connect to stage 0, the others only compute layers"},
    {"stages", 0, OPTS_INT, offsetof(struct shell_options, stages), "1", 1, PIPE_LINK_STAGES_MAX, NULL, "P",
     "Pipeline stages of this replica, located through the agent; needs --link-host and a session token in --job"},
    {"threads", 0, OPTS_INT, offsetof(struct shell_options, threads), "0", 0, 1024, NULL, "N",
     "Compute threads of this process; 0: one per core, or this rank's share of the cores"},
    {"nice", 0, OPTS_INT, offsetof(struct shell_options, nice), "0", 0, 19, NULL, "N",
     "Niceness of the compute threads; the I/O thread is not affected"},
    {"kv-type", 0, OPTS_CHOICE, offsetof(struct shell_options, kv_type), SETTING_KV_TYPE_DEFAULT, 0, 0,
     SETTING_KV_TYPES, "TYPE", "Data type of the KV cache"},
    {"pool-tokens", 0, OPTS_INT, offsetof(struct shell_options, pool_tokens), "0", 0, 1e12, NULL, "N",
     "KV pool size in tokens, over all streams; 0: automatic"},
    {"pool-file", 0, OPTS_TEXT, offsetof(struct shell_options, pool_file), NULL, 0, 0, NULL, "PATH",
     "Memory file provided by the agent, so that the prefix cache outlives this process"},
    {"link-host", 0, OPTS_TEXT, offsetof(struct shell_options, link_host), NULL, 0, 0, NULL, "ADDRESS",
     "Numeric address from which other replicas fetch KV blocks; needs a session token in the job folder"},
    {"link-port", 0, OPTS_INT, offsetof(struct shell_options, link_port), "0", 0, 65535, NULL, "PORT",
     "Port for KV transfers; 0: a free one"},
    {"link-devices", 0, OPTS_TEXT, offsetof(struct shell_options, link_devices), NULL, 0, 0, NULL, "NAMES",
     "Comma-separated network interfaces that --link-host may belong to (default: any)"},
    {"links", 0, OPTS_CHOICE, offsetof(struct shell_options, links), "encrypted", 0, 0, LINKS_CHOICES, NULL,
     "Whether activations and KV blocks are encrypted; plain applies only if the other engine has it, too"},
    {"fabric", 0, OPTS_CHOICE, offsetof(struct shell_options, fabric), "tcp", 0, 0, FABRIC_CHOICES, NULL,
     "How activations and KV blocks travel; ucx uses RDMA, which is not encrypted, and falls back to TCP"},
    {"fabric-devices", 0, OPTS_TEXT, offsetof(struct shell_options, fabric_devices), NULL, 0, 0, NULL, "NAMES",
     "Comma-separated RDMA ports for --fabric ucx, such as mlx5_0:1"},
    {"siblings", 0, OPTS_TEXT, offsetof(struct shell_options, siblings), NULL, 0, 0, NULL, "FILE",
     "JSON file listing the model's other replicas, for engines without an agent"},
    {"tier-mib", 0, OPTS_INT, offsetof(struct shell_options, tier_mib), "0", 0, 1e9, NULL, "MIB",
     "Size of the KV offload tier, a file for blocks evicted from the pool; 0: none"},
    {"tier-file", 0, OPTS_TEXT, offsetof(struct shell_options, tier_file), NULL, 0, 0, NULL, "FILE",
     "Where to create the tier's file, which is then unlinked (default: tier in the job folder; with --device, "
     "memory)"},
    {"context", 0, OPTS_INT, offsetof(struct shell_options, context), "0", 0, 4294967295.0, NULL, "N",
     "Context length, prompt plus response; 0: the model's own"},
    {"streams", 0, OPTS_INT, offsetof(struct shell_options, streams), "0", 0, 4096, NULL, "N",
     "Maximum concurrent streams; four times as many may queue; 0: 64, or up to 256 on a GPU"},
    {"step-tokens", 0, OPTS_INT, offsetof(struct shell_options, step_tokens), "0", 0, 65536, NULL, "N",
     "Maximum tokens per step; 0: 512, or up to 2048 on a GPU, and for an encoder at least 128 per thread"},
    {"step-ms", 0, OPTS_INT, offsetof(struct shell_options, step_ms), "-1", -1, 60000, NULL, "MS",
     "Target duration of a step that includes prefill; 0: no limit; -1: 100, and up to 1000 while prompts queue up"},
    {"attention", 0, OPTS_CHOICE, offsetof(struct shell_options, attention), "dense", 0, 0, SETTING_ATTENTIONS, "KIND",
     SETTING_ATTENTION_HELP},
    {"speculation", 0, OPTS_CHOICE, offsetof(struct shell_options, speculates), "on", 0, 0, SETTING_OFF_ON, "HOW",
     "Speculative decoding, used only while it saves time; the output is the same"},
    {"draft", 0, OPTS_TEXT, offsetof(struct shell_options, draft), NULL, 0, 0, NULL, "PATH",
     "Draft model for speculative decoding: a smaller model with the same tokenizer"},
    {"adapters", 0, OPTS_TEXT, offsetof(struct shell_options, adapters), NULL, 0, 0, NULL, "DIR",
     "Folder with the LoRA adapters that requests may name, each under its digest"},
    {"adapter-mib", 0, OPTS_INT, offsetof(struct shell_options, adapter_mib), "1024", 1, 1e6, NULL, "MIB",
     "Memory for the LoRA adapters that are loaded at once"},
    {"cpu", 0, OPTS_TEXT, offsetof(struct shell_options, cpu), NULL, 0, 0, NULL, "KERNELS",
     "CPU kernels: c, avx2, avx512bw, avx512, amx or neon (default: the best available)"},
    {"device", 0, OPTS_TEXT, offsetof(struct shell_options, device), NULL, 0, 0, NULL, "DEVICE",
     "Compute on cuda or cuda-fast, or on cuda:N for GPU N; ranks use the following GPUs, or one each of cuda:N,M "
     "(default: the "
     "CPU)"},
    {"gpu-memory-mib", 0, OPTS_INT, offsetof(struct shell_options, gpu_memory_mib), "0", 0, 1e7, NULL, "MIB",
     "Memory that each rank may take of a shared GPU; 0: it has the whole GPU"},
    {"gpu-total-mib", 0, OPTS_INT, offsetof(struct shell_options, gpu_total_mib), "0", 0, 1e7, NULL, "MIB",
     "Size of that GPU, for servers that take their share as a fraction"},
    {"needs", 0, OPTS_TEXT, offsetof(struct shell_options, needs), NULL, 0, 0, NULL, "FILE",
     "Write this engine's memory requirements to this file as JSON, and exit"},
    {"engine", 0, OPTS_TEXT, offsetof(struct shell_options, engine), KIND_OWN, 0, 0, NULL, "KIND",
     "Engine kind: shoal, onnx, or a server to start as a child, such as vllm, which needs --job"},
    {"engine-program", 0, OPTS_TEXT, offsetof(struct shell_options, engine_program), NULL, 0, 0, NULL, "PATH",
     "Program of that server, or ONNX Runtime's library (default: its usual name, on PATH)"},
    {"engine-version", 0, OPTS_TEXT, offsetof(struct shell_options, engine_version), "", 0, 0, NULL, "VERSION",
     "Version of that program, which decides some of its flags"},
    {"engine-arg", 0, OPTS_LIST, offsetof(struct shell_options, engine_args), NULL, 0, 0, NULL, "ARG",
     "Extra argument for the server"},
    {"engine-env", 0, OPTS_LIST, offsetof(struct shell_options, engine_env), NULL, 0, 0, NULL, "NAME=VALUE",
     "Environment variable for the server"},
    {"data-ranks", 0, OPTS_INT, offsetof(struct shell_options, data_ranks), "1", 1, OPTIONS_DATA_RANKS_MAX, NULL, "N",
     "Data-parallel groups into which the server divides its --ranks"},
    {"tensor-ranks", 0, OPTS_INT, offsetof(struct shell_options, tensor_ranks), NULL, 1, CREW_RANKS_MAX, NULL, "N",
     "The server's tensor parallelism, if its groups are divided over the --ranks of all --stages"},
    {"kv-host-mib", 0, OPTS_INT, offsetof(struct shell_options, kv_host_mib), "0", 0, 1e8, NULL, "MIB",
     "Host memory in which the server keeps KV blocks for its siblings; 0: no KV transfer"},
    {"kv-offload-mib", 0, OPTS_INT, offsetof(struct shell_options, kv_offload_mib), "0", 0, 1e8, NULL, "MIB",
     "Host memory in which the server keeps KV blocks for itself"},
    {"kv-ports", 0, OPTS_TEXT, offsetof(struct shell_options, kv_ports), KIND_KV_PORTS, 0, 0, NULL, "A-B",
     "Port range for the server's KV transfer"},
    {"url", 0, OPTS_TEXT, offsetof(struct shell_options, url), NULL, 0, 0, NULL, "URL",
     "Attach to this running server instead of starting one"},
    {"served-name", 0, OPTS_TEXT, offsetof(struct shell_options, served_name), NULL, 0, 0, NULL, "NAME",
     "The model's name in that server (default: the first that it lists)"},
    {"listed-name", 0, OPTS_TEXT, offsetof(struct shell_options, listed_name), NULL, 0, 0, NULL, "NAME",
     "Fail unless that server lists this model, or that of --served-name"},
    {"key-file", 0, OPTS_TEXT, offsetof(struct shell_options, key_file), NULL, 0, 0, NULL, "FILE",
     "File with that server's API key"},
    {"pass", 0, OPTS_TEXT, offsetof(struct shell_options, pass), NULL, 0, 0, NULL, "TASK",
     "Let that server render and parse the requests of this task"},
    {"shared-cache", 0, OPTS_FLAG, offsetof(struct shell_options, shared_cache), NULL, 0, 0, NULL, NULL,
     "Turn on the prefix cache of a server that can't keep tenants apart"},
    {"keep-warm-s", 0, OPTS_INT, offsetof(struct shell_options, keep_warm_s), "0", 0, 31536000, NULL, "SECONDS",
     "Unless it is 0, start the server so that the agent can put it to sleep"},
    {"stall-s", 0, OPTS_INT, offsetof(struct shell_options, stall_s), "0", 0, 86400, NULL, "SECONDS",
     "Time without progress after which a busy engine counts as hung; 0: 10, or 60 for a server"},
    {"start-limit-s", 0, OPTS_INT, offsetof(struct shell_options, start_limit_s), "1800", 1, INT32_MAX, NULL, "SECONDS",
     "Time for which a server may compile kernels in the middle of a request"},
    SERVICE_LAST_ENTRIES(struct shell_options),
};

static const struct opts options_table = {
    .usage = "shoal-engine --identity FILE --members FILE --model PATH [options]",
    .summary = "Runs one replica of a model as a token server: token ids in, token ids out.",
    .examples = "  shoal-engine --identity n1.key --members members.json --model model.gguf",
    .entries = entries,
    .entries_count = COUNT_OF(entries),
    .needed = 3,
    .has_config = true,
};

static bool is_foreign(const struct shell_options *options)
{
    return strcmp(options->engine, KIND_OWN) != 0;
}

/* The server starts its own ranks. */
static enum status check_foreign(const struct shell_options *options, struct error *error)
{
    const struct kind *kind = kind_find(bytes_of_text(options->engine));
    if (kind == NULL)
        return error_set(error, STATUS_INVALID, "unknown --engine '%s'; --help lists the kinds", options->engine);
    if ((kind->features & KIND_HOSTED) && options->url == NULL)
        return error_set(error, STATUS_INVALID, "--engine %s needs --url", kind->name);
    if ((kind->features & KIND_LIBRARY) && (options->url != NULL || options->ranks > 1))
        return error_set(error, STATUS_INVALID, "--engine %s doesn't support --url or --ranks", options->engine);
    if (options->job == NULL && !(kind->features & KIND_LIBRARY))
        return error_set(error, STATUS_INVALID, "--engine %s needs --job, where the server listens", options->engine);
    if (options->kv_host_mib > 0 &&
        (!(kind->features & KIND_PULLS) || options->link_host == NULL || options->url != NULL || options->stages > 1))
        return error_set(error, STATUS_INVALID,
                         "--kv-host-memory needs --engine vllm or sglang and --link-host, without --url or --stages");
    if (options->stages > 1 && (options->link_host == NULL || options->url != NULL))
        return error_set(error, STATUS_INVALID, "--stages needs --link-host, and does not go with --url");
    if ((options->stages > 1 && !(kind->features & KIND_SPANS_NODES)) || options->needs != NULL)
        return error_set(error, STATUS_INVALID, "--engine %s doesn't support --stages or --needs", options->engine);
    return STATUS_OK;
}

static enum status check(const struct shell_options *options, unsigned *rank, struct error *error)
{
    if (options->stage >= options->stages)
        return error_set(error, STATUS_INVALID, "--stage %d of --stages %d", (int)options->stage, (int)options->stages);
    if (options->draft != NULL && (is_foreign(options) || !options->speculates))
        return error_set(error, STATUS_INVALID, "--draft needs --engine shoal and --speculation on");
    if (options->attention != DECODER_DENSE && is_foreign(options))
        return error_set(error, STATUS_INVALID, "--attention sparse needs --engine shoal");
    if (options->data_ranks > 1 &&
        ((options->tensor_ranks == 0 && options->ranks % options->data_ranks != 0) ||
         setting_word_position(SETTING_DATA_PARALLEL_ENGINES, bytes_of_text(options->engine)) < 0))
        return error_set(error, STATUS_INVALID, "--data-ranks must divide --ranks, and needs --engine vllm or sglang");
    if (is_foreign(options))
        return check_foreign(options, error);
    if (!gpu_vendor_of(options->device)->runs_own_engine)
        return error_set(error, STATUS_INVALID, "--device rocm needs --engine vllm, sglang or llama.cpp");
    if (options->engine_program != NULL || options->engine_args.count + options->engine_env.count > 0 ||
        options->url != NULL)
        return error_set(error, STATUS_INVALID,
                         "--engine-program, --engine-arg, --engine-env and --url need --engine with another kind");
    if (options->ranks > 1 && options->job == NULL)
        return error_set(error, STATUS_INVALID, "--ranks needs --job, where the ranks meet");
    return options->ranks > 1 && options->needs == NULL ? crew_place((unsigned)options->ranks, rank, error) : STATUS_OK;
}

static void bind_rank(struct shell_options *options, unsigned rank)
{
    options->threads = affinity_bind(&(struct affinity_rank){.rank = rank,
                                                             .ranks = (unsigned)options->ranks,
                                                             .threads = (unsigned)options->threads,
                                                             .cores = pool_cores(),
                                                             .device = options->device,
                                                             .root = ""});
}

int main(int argc, char **argv)
{
    unsigned rank = 0;
    struct shell_options options = {0};
    struct error error = {0};
    int exit_code;
    terminal_fill_standard();
    dumps_forbid();
    service_ignore_hangup();
    if ((argc == 3 || argc == 4) && strcmp(argv[1], "devices") == 0)
        return devices_write(argv[2], argv[3]);
    if (!opts_take(&options_table, "shoal-engine", argc, argv, &options, NULL, NULL, &exit_code))
        return exit_code;
    if (check(&options, &rank, &error) != STATUS_OK ||
        fabric_check_options(options.fabric, options.fabric_devices, &error) != STATUS_OK) {
        fprintf(stderr, "shoal-engine: %s\n", error.text);
        return 2;
    }
    options.origin = (struct service_origin){&options_table, argc, argv};
    log_init((enum log_level)options.log_level, "engine");
    log_queue_start();
    (void)file_raise_open_max();
    if (options.needs != NULL)
        return needs_write(&options);
    if (options.ranks > 1 && !is_foreign(&options))
        crew_die_with_launcher();
    if (options.fabric == FABRIC_UCX && rank == 0)
        fabric_prepare();
    if (!is_foreign(&options))
        bind_rank(&options, rank);
    if (rank > 0)
        return follower_run(&options, rank);
    const struct engine_defaults defaults = engine_defaults(is_foreign(&options) ? NULL : options.device);
    if (strcmp(options.engine, SETTING_ENGINE_ONNX) == 0) {
        onnx_session_prepare();
        if (options.step_tokens == 0)
            options.step_tokens = options.device != NULL ? ONNX_GPU_STEP_TOKENS : defaults.step_tokens;
    }
    options.streams = options.streams > 0 ? options.streams : defaults.streams;
    struct shell *shell = mem_new(struct shell);
    const enum status status = shell_open(shell, &options, &error);
    if (status != STATUS_OK) {
        LOG_E("engine", "start_failed", "status=%s detail=%s", status_name(status), log_quoted(error.text));
        mem_free(shell);
        return 1;
    }
    exit_code = shell_run(shell);
    shell_close(shell);
    mem_free(shell);
    return exit_code;
}
