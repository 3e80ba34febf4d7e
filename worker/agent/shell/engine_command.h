/* worker/agent/shell/engine_command: the command line of an engine. */
#ifndef SHOAL_WORKER_AGENT_SHELL_ENGINE_COMMAND_H
#define SHOAL_WORKER_AGENT_SHELL_ENGINE_COMMAND_H

#include "proto/settings.h"
#include "worker/agent/shell/shell.h"

enum { ENGINE_ARGS_MAX = 116 + 2 * (SETTING_ARGUMENTS_MAX + SETTING_VARIABLES_MAX), ENGINE_NUMBERS_MAX = 29 };

struct engine_command {
    const char *argv[ENGINE_ARGS_MAX];
    size_t count;
    char numbers[ENGINE_NUMBERS_MAX][24];
    size_t numbers_count;
    char listen[160], pool_file[64], launcher[4096], device[96];
    char visible[GPU_TABLE_VISIBLE_BYTES];
    const char *env[2]; /* to add to ours; ends with NULL */
};

/* For the job in the folder `job`. port: the first of those that it listens on; 0: any. needs: NULL, or a file: the command then starts no engine, but writes there what one
 * would take. *command is zeroed before, and has the words' memory. */
void engine_command_build(struct shell *shell, const struct agent_job *running, const char *job, uint16_t port,
                          const char *needs, struct engine_command *command);
/* The agent's option that no longer agrees with a running engine's words, each followed by a zero; NULL: all do. */
const char *engine_command_outdated(const struct shell *shell, const struct buf *words);

#endif
