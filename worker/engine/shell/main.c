/* shoal-engine: one rank of one replica: rank 0 is a token server, the others follow it. Started by the node's agent
 * (shoal-worker), with --ranks by mpirun. */
#include <stddef.h>
#include <stdio.h>

#include "base/check.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/opts.h"
#include "base/terminal.h"
#include "net/service.h"
#include "proto/settings.h"
#include "worker/engine/links/crew_link.h"
#include "worker/engine/shell/devices.h"
#include "worker/engine/shell/follower.h"
#include "worker/engine/shell/needs.h"
#include "worker/engine/shell/shell.h"

static const struct opts_entry entries[] = {
    SERVICE_FIRST_ENTRIES(struct shell_options, "node"),
    {"model", 0, OPTS_TEXT, offsetof(struct shell_options, model), NULL, 0, 0, NULL, "PATH",
     "a .gguf file or a Hugging Face folder"},
    {"model-name", 0, OPTS_TEXT, offsetof(struct shell_options, model_name), NULL, 0, 0, NULL, "NAME",
     "what it is called; by default the path's name without the quantisation"},
    {"replica", 0, OPTS_TEXT, offsetof(struct shell_options, replica), "engine/0", 0, 0, NULL, "NAME",
     "model/number, from the placement"},
    {"epoch", 0, OPTS_INT, offsetof(struct shell_options, epoch), "1", 1, 9e18, NULL, "N", "of the placement"},
    {"agent-endpoint", 0, OPTS_TEXT, offsetof(struct shell_options, agent_endpoint), NULL, 0, 0, NULL, "ENDPOINT",
     "where the node's agent listens; without it the engine reports to nobody"},
    {"listen", 0, OPTS_TEXT, offsetof(struct shell_options, listen), "tcp://127.0.0.1:0", 0, 0, NULL, "ENDPOINT",
     "where routers dial; port 0 takes a free one"},
    {"job", 0, OPTS_TEXT, offsetof(struct shell_options, job), NULL, 0, 0, NULL, "FOLDER",
     "holds the session token, gets engine.json"},
    {"ranks", 0, OPTS_INT, offsetof(struct shell_options, ranks), "1", 1, CREW_RANKS_MAX, NULL, "N",
     "processes that mpirun -n N started for this one model; needs --job"},
    {"stage", 0, OPTS_INT, offsetof(struct shell_options, stage), "0", 0, PIPE_LINK_STAGES_MAX - 1, NULL, "S",
     "of --stages, from 0, which routers dial; the others have only layers"},
    {"stages", 0, OPTS_INT, offsetof(struct shell_options, stages), "1", 1, PIPE_LINK_STAGES_MAX, NULL, "P",
     "of this replica; the agent tells where the others are; needs --link-host and a session token in --job"},
    {"threads", 0, OPTS_INT, offsetof(struct shell_options, threads), "0", 0, 1024, NULL, "N",
     "of this process that compute; 0: one for each core, or our share of them"},
    {"nice", 0, OPTS_INT, offsetof(struct shell_options, nice), "0", 0, 19, NULL, "N",
     "niceness of the threads that compute; the one that moves messages keeps ours"},
    {"kv-type", 0, OPTS_CHOICE, offsetof(struct shell_options, kv_type), SETTING_KV_TYPE_DEFAULT, 0, 0,
     SETTING_KV_TYPES, "TYPE", "of keys and values in memory"},
    {"pool-tokens", 0, OPTS_INT, offsetof(struct shell_options, pool_tokens), "0", 0, 1e12, NULL, "N",
     "tokens that keys and values are kept of, over all streams; 0: a sensible number"},
    {"pool-file", 0, OPTS_TEXT, offsetof(struct shell_options, pool_file), NULL, 0, 0, NULL, "PATH",
     "a memory file of the agent's: the prefix cache in it outlives this process"},
    {"link-host", 0, OPTS_TEXT, offsetof(struct shell_options, link_host), NULL, 0, 0, NULL, "ADDRESS",
     "numeric; where siblings fetch KV blocks; needs a session token in the job's folder"},
    {"link-port", 0, OPTS_INT, offsetof(struct shell_options, link_port), "0", 0, 65535, NULL, "PORT",
     "of the link; 0: a free one"},
    {"link-devices", 0, OPTS_TEXT, offsetof(struct shell_options, link_devices), NULL, 0, 0, NULL, "NAMES",
     "network interfaces that --link-host may be an address of, with commas between; default: any"},
    {"siblings", 0, OPTS_TEXT, offsetof(struct shell_options, siblings), NULL, 0, 0, NULL, "FILE",
     "JSON: the model's other replicas, for engines without an agent to tell them"},
    {"tier-mib", 0, OPTS_INT, offsetof(struct shell_options, tier_mib), "0", 0, 1e9, NULL, "MIB",
     "of a file that takes the KV blocks which the pool evicts, and gives them back; 0: none"},
    {"tier-file", 0, OPTS_TEXT, offsetof(struct shell_options, tier_file), NULL, 0, 0, NULL, "FILE",
     "where it is made; it has no name from then on (default: tier in the job's folder; with --device, memory)"},
    {"context", 0, OPTS_INT, offsetof(struct shell_options, context), "0", 0, 4294967295.0, NULL, "N",
     "tokens of prompt and answer together; 0: the model's own"},
    {"streams", 0, OPTS_INT, offsetof(struct shell_options, streams), "64", 1, 4096, NULL, "N",
     "that run at once; four times as many may wait"},
    {"step-tokens", 0, OPTS_INT, offsetof(struct shell_options, step_tokens), "512", 1, 65536, NULL, "N",
     "computed in one step at most"},
    {"step-ms", 0, OPTS_INT, offsetof(struct shell_options, step_ms), "100", 0, 60000, NULL, "MS",
     "predicted time of a step with prefill in it; 0: no bound"},
    {"cpu", 0, OPTS_TEXT, offsetof(struct shell_options, cpu), NULL, 0, 0, NULL, "KERNELS",
     "c, avx2, avx512bw, avx512 or amx; by default the best that this machine has"},
    {"device", 0, OPTS_TEXT, offsetof(struct shell_options, device), NULL, 0, 0, NULL, "DEVICE",
     "cuda, or cuda:N for the machine's device N, computes; ranks take those behind it, or each its own of cuda:N,M; "
     "by default the CPU does"},
    {"needs", 0, OPTS_TEXT, offsetof(struct shell_options, needs), NULL, 0, 0, NULL, "FILE",
     "write there, as JSON, what memory this engine would take, and end"},
    SERVICE_LAST_ENTRIES(struct shell_options),
};

static const struct opts options_table = {
    .usage = "shoal-engine --identity FILE --members FILE --model PATH [options]",
    .summary = "One replica of a model as a token server: ids in, ids out.",
    .entries = entries,
    .entries_count = COUNT_OF(entries),
    .needed = 3,
    .has_config = true,
};

static enum status check(const struct shell_options *options, unsigned *rank, struct error *error)
{
    if (options->ranks > 1 && options->job == NULL)
        return error_set(error, STATUS_INVALID, "--ranks needs --job, where the ranks meet");
    if (options->stage >= options->stages)
        return error_set(error, STATUS_INVALID, "--stage %d of --stages %d", (int)options->stage, (int)options->stages);
    return options->ranks > 1 && options->needs == NULL ? crew_place((unsigned)options->ranks, rank, error) : STATUS_OK;
}

int main(int argc, char **argv)
{
    unsigned rank = 0;
    struct shell_options options = {0};
    struct error error = {0};
    int exit_code;
    terminal_fill_standard();
    service_ignore_hangup();
    if (argc == 3 && strcmp(argv[1], "devices") == 0)
        return devices_write(argv[2]);
    if (!opts_take(&options_table, "shoal-engine", argc, argv, &options, NULL, NULL, &exit_code))
        return exit_code;
    if (check(&options, &rank, &error) != STATUS_OK) {
        fprintf(stderr, "shoal-engine: %s\n", error.text);
        return 2;
    }
    options.origin = (struct service_origin){&options_table, argc, argv};
    log_init((enum log_level)options.log_level, "engine");
    (void)file_raise_open_max();
    if (options.needs != NULL)
        return needs_write(&options);
    if (options.ranks > 1)
        crew_die_with_launcher();
    if (rank > 0)
        return follower_run(&options, rank);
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
