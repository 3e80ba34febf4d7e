/* worker: see programs.h. In place of the agent's look at its machine: at hardware, /proc, memory files and other servers. */
#include <string.h>

#include "base/file.h"
#include "proto/servers.h"
#include "tests/cluster/machine/programs.h"
#include "worker/agent/shell/shell.h"

void inventory_read(struct inventory *inventory)
{
    const uint64_t bytes = (os.node_mib != 0 ? os.node_mib : 4096) << 20;
    *inventory = (struct inventory){.cores = os.node_mib != 0 ? 64 : 8,
                                    .memory_bytes = bytes,
                                    .memory_free_bytes = bytes,
                                    .cpu = "simulated",
                                    .cpu_path = "avx2"};
}

char *shell_job_folder(const struct shell *shell, const char *name)
{
    return file_join(shell->options.state, name);
}

void shell_programs_tell(const struct shell *shell, struct proto_engine_kind *list, struct proto_inventory *inventory)
{
    static char policy[ALLOWED_POLICY_BYTES], dials[sizeof(shell->dials)];
    if (policy[0] == '\0') {
        allowed_write_policy(&shell->options.engine_allows, policy);
        policy_join_dials(&shell->options.engine_dials, dials);
    }
    inventory->dials = bytes_of_text(dials);
    inventory->policy = bytes_of_text(policy);
    inventory->kinds = list;
    servers_add(inventory, "vllm", "0.35.0");
    servers_add(inventory, "sglang", "1.0.1");
}

/* clang-format off */
void inventory_read_memory(struct inventory *inventory) {}
size_t shell_job_pids(const char *job, int *pids, size_t pids_max) { return 0; }
size_t shell_job_kill(struct shell *shell, const char *name) { return 0; }
bool shell_job_is_over(struct shell *shell, struct shell_engine *job) { return true; }
void shell_job_clean(struct shell *shell, const char *name) {}
void shell_watch_jobs(struct shell *shell) {}
bool shell_pool_path(struct shell *shell, const char *job, char *out, size_t out_size) { return false; }
void shell_pools_take_over(struct shell *shell) {}
void shell_pools_sweep(struct shell *shell) {}
void shell_weights_tick(struct shell *shell) {}
void shell_give_tick(struct shell *shell) {}
void shell_give_tell(struct shell *shell, struct proto_giver_report *report) {}
void shell_programs_tick(struct shell *shell) {}
void shell_programs_end(struct shell *shell) {}
const struct shell_program *shell_program_of(const struct shell *shell, const char *kind) { static const struct shell_program program = {.path = "server"}; return &program; }
enum status shell_deal_ports(struct shell *shell, const struct agent_job *job, struct shell_engine *slot, struct error *error) { return STATUS_OK; }
void shell_ports_told(struct shell *shell) {}
/* clang-format on */
