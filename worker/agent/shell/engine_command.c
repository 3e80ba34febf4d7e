/* worker/agent/shell/engine_command.c: see engine_command.h. */
#include "worker/agent/shell/engine_command.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "net/address.h"
#include "proto/settings.h"

static const char *number_text(char *to, size_t to_size, uint64_t value)
{
    snprintf(to, to_size, "%" PRIu64, value);
    return to;
}

static void add(struct engine_command *command, const char *word)
{
    CHECK(command->count + 1 < ENGINE_ARGS_MAX);
    command->argv[command->count++] = word;
}

static void add_text(struct engine_command *command, const char *option, const char *value)
{
    add(command, option);
    add(command, value);
}

static void add_number(struct engine_command *command, const char *option, uint64_t value)
{
    CHECK(command->numbers_count < ENGINE_NUMBERS_MAX);
    add_text(command, option, number_text(command->numbers[command->numbers_count++], 24, value));
}

/* Open MPI only launches the ranks: the agent assigns the cores, and MPI's files stay in the job's folder. */
static void add_mpirun(struct engine_command *command, const struct shell *shell, uint64_t ranks)
{
    add(command, shell->options.mpirun);
    if (geteuid() == 0) {
        add(command, "--allow-run-as-root");
    }
    add_text(command, "--bind-to", "none");
    add(command, "--oversubscribe");
    add_text(command, "--mca", "orte_tmpdir_base"); /* Open MPI 4 */
    add(command, command->launcher);
    add_text(command, "--mca", "prte_tmpdir_base"); /* and 5; either ignores the other's */
    add(command, command->launcher);
    if (getenv("SLURM_JOB_ID") != NULL) { /* it would spread the ranks over all nodes of that job */
        add_text(command, "--mca", "ras");
        add(command, "^slurm");
        add_text(command, "--mca", "plm");
        add(command, "^slurm");
    }
    add_number(command, "-n", ranks);
}

/* The job's GPUs become the first that it sees, by their UUIDs. Without those it gets their numbers, as in cuda:0,3. */
static void name_devices(const struct shell *shell, const struct agent_job *running, struct engine_command *command)
{
    const struct gpu_table *table = &shell->devices.table;
    const uint64_t own = agent_job_devices(&shell->agent, running);
    uint64_t total_bytes = 0;
    command->env[0] = gpu_table_visible(table, own, command->visible) ? command->visible : NULL;
    size_t used = (size_t)snprintf(command->device, sizeof(command->device), "%s", shell_device_name(shell));
    for (unsigned i = 0, rank = 0; i < GPU_TABLE_MAX && used < sizeof(command->device); i++) {
        if ((own >> i & 1) != 0) {
            used += (size_t)snprintf(command->device + used, sizeof(command->device) - used, "%c%u",
                                     rank == 0 ? ':' : ',', command->env[0] != NULL ? rank : i);
            total_bytes = MAX_OF(total_bytes, table->rows[i].memory_bytes);
            rank++;
        }
    }
    if (running->gpu_memory_mib > 0) {
        add_number(command, "--gpu-memory-mib", running->gpu_memory_mib);
        add_number(command, "--gpu-total-mib", total_bytes >> 20);
    }
}

static void add_fields(struct engine_command *command, const struct agent_job *running)
{
    for (const struct agent_field *field = agent_fields; field->name != NULL; field++) {
        const void *value = (const char *)running + field->offset;
        if (field->flag == NULL) {
            continue;
        }
        if (field->type == JOB_NUMBER && *(const uint64_t *)value != 0) {
            add_number(command, field->flag, *(const uint64_t *)value);
        } else if (field->type == JOB_BOOL && *(const bool *)value) {
            add(command, field->flag);
        } else if (field->type == JOB_TEXT && *(const char *)value != '\0') {
            add_text(command, field->flag, value);
        } else if (field->type == JOB_WORDS) {
            const struct agent_words *words = value;
            for (size_t at = 0; at < words->bytes; at += strlen(words->text + at) + 1) {
                add_text(command, field->flag, words->text + at);
            }
        }
    }
}

static void add_server(struct engine_command *command, const struct shell *shell, const struct agent_job *running)
{
    const uint64_t streams = policy_streams(kind_find(bytes_of_text(running->kind)),
                                            bytes_of(running->arguments.text, running->arguments.bytes));
    add_number(command, "--streams",
               MIN_OF(streams * MAX_OF(running->data_ranks, (uint64_t)1), (uint64_t)POLICY_STREAMS_MAX));
    if (!agent_job_is_attached(running)) {
        char server[SETTING_SERVER_BYTES];
        (void)settings_server(bytes_of_text(running->kind), bytes_of_text(running->build), server);
        const struct shell_program *program = shell_program_of(shell, server);
        add_text(command, "--engine-program", program->path);
        add_text(command, "--engine-version", program->version);
    } else if (policy_key_file(&shell->options.engine_keys, running->url) != NULL) {
        add_text(command, "--key-file", policy_key_file(&shell->options.engine_keys, running->url));
    }
    if (running->kv_host_mib > 0) {
        add_number(command, "--kv-host-mib", running->kv_host_mib);
        add_text(command, "--kv-ports", shell->options.kv_ports);
    }
}

void engine_command_build(struct shell *shell, const struct agent_job *running, const char *job, uint16_t port,
                          const char *needs, struct engine_command *command)
{
    snprintf(command->listen, sizeof(command->listen), "tcp://%.100s",
             address_write(shell->host, port, (char[ADDRESS_TEXT_MAX]){0}));
    snprintf(command->launcher, sizeof(command->launcher), "%s/mpi", job);
    if (needs == NULL && agent_job_has_launcher(running) && shell->options.mpirun != NULL) {
        add_mpirun(command, shell, running->ranks);
    } else if (needs == NULL && agent_job_has_launcher(running)) {
        add(command, shell->options.self);
        add_number(command, "launch", running->ranks);
    }
    add(command, shell->options.engine);
    add_text(command, "--identity", shell->engines_key);
    add_text(command, "--members", shell_members_file(shell));
    add_text(command, "--agent-endpoint", bus_server_endpoint(shell->server));
    add_text(command, "--job", job);
    add_text(command, "--listen", command->listen);
    add_text(command, "--link-host", shell->options.host);
    add_number(command, "--link-port", port != 0 && shell->ports.first != 0 ? port + 1u : 0);
    if (shell->options.links == LINKS_PLAIN) {
        add_text(command, "--links", "plain");
    }
    if (shell->options.fabric == FABRIC_UCX) {
        add_text(command, "--fabric", "ucx");
        add_text(command, "--fabric-devices", shell->options.fabric_devices);
    }
    add_fields(command, running);
    add_text(command, "--model", running->opens[0] != '\0' ? running->opens : running->path);
    add_number(command, "--nice", (uint64_t)shell->options.engine_nice);
    add_number(command, "--pool-tokens", running->pool_tokens);
    add_number(command, "--context", running->context_tokens);
    add_text(command, "--kv-type", running->kv_type[0] != '\0' ? running->kv_type : SETTING_KV_TYPE_DEFAULT);
    if (running->never_drafts) {
        add_text(command, "--speculation", "off");
    } else if (running->draft[0] != '\0') {
        add_text(command, "--draft", running->draft);
    }
    add_text(command, "--adapters", shell->adapters.folder);
    if (shell->options.device != SHELL_DEVICE_CPU && !agent_job_is_attached(running)) {
        name_devices(shell, running, command);
        add_text(command, "--device", command->device);
    }
    if (shell->options.tier_mib > 0) {
        add_number(command, "--tier-mib", (uint64_t)shell->options.tier_mib);
    }
    if (running->ranks > 1) {
        add_number(command, "--ranks", running->ranks);
    }
    if (running->stages > 1) {
        add_number(command, "--stage", running->stage);
        add_number(command, "--stages", running->stages);
    }
    if (agent_job_is_foreign(running)) {
        add_server(command, shell, running);
    } else if (shell_pool_path(shell, running->name, command->pool_file, sizeof(command->pool_file))) {
        add_text(command, "--pool-file", command->pool_file);
    }
    if (needs != NULL) {
        add_text(command, "--needs", needs);
    }
}

static const char *value_of(const struct buf *words, const char *flag, const char *otherwise)
{
    const char *before = "";
    for (const char *at = buf_text(words); at < buf_text(words) + words->length; before = at, at += strlen(at) + 1) {
        if (strcmp(before, flag) == 0) {
            return at;
        }
    }
    return otherwise;
}

const char *engine_command_outdated(const struct shell *shell, const struct buf *words)
{
    const struct shell_options *options = &shell->options;
    const char *url = value_of(words, "--url", NULL), *device = value_of(words, "--device", "cpu");
    const char *key_file = url != NULL ? policy_key_file(&options->engine_keys, url) : NULL;
    char tier[24], nice[24];
    const struct {
        const char *option, *flag, *wanted, *if_absent;
    } rows[] = {
        {"--host", "--link-host", shell->host, shell->host},
        {"--links", "--links", options->links == LINKS_PLAIN ? "plain" : "", ""},
        {"--fabric", "--fabric-devices", options->fabric == FABRIC_UCX ? options->fabric_devices : "", ""},
        {"--kv-ports", "--kv-ports", options->kv_ports, options->kv_ports},
        {"--tier-mib", "--tier-mib", number_text(tier, sizeof(tier), (uint64_t)options->tier_mib), "0"},
        {"--engine-nice", "--nice", number_text(nice, sizeof(nice), (uint64_t)options->engine_nice), nice},
        {"--engine-key-file", "--key-file", key_file != NULL ? key_file : "", ""},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        if (strcmp(value_of(words, rows[i].flag, rows[i].if_absent), rows[i].wanted) != 0) {
            return rows[i].option;
        }
    }
    struct address listen;
    if (shell->ports.first != 0 && address_read("", value_of(words, "--listen", ""), &listen, NULL) == STATUS_OK &&
        (listen.port < shell->ports.first || listen.port >= shell->ports.last)) { /* its link has the next one */
        return "--ports";
    }
    if (url != NULL) {
        return policy_may_dial(&options->engine_dials, url) ? NULL : "--engine-dial";
    }
    return bytes_is(bytes_of(device, strcspn(device, ":")), shell_device_name(shell)) ? NULL : "--device";
}
