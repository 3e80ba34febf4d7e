/* cli/common/command: the subcommands of `shoal`, one file each, and the exit codes that they share.
 *
 * A command gets its own argv (argv[0] is the command's name) and returns the exit code. Its first act is
 * command_parse: that is how completion and man pages get its option table, by running it and no further. A group, such
 * as `shoal model`, is a row whose commands stand in a table of its own: there argv[0] has both words, "model add".
 * A command that runs and also has such a table (`deploy`, `bench`) reads its verbs itself; the table gives their help.
 *
 * A table with --dir also gets --cluster, which sets the same field, and one with `-o json` gets --json. */
#ifndef SHOAL_CLI_COMMON_COMMAND_H
#define SHOAL_CLI_COMMON_COMMAND_H

#include <stdbool.h>
#include <stddef.h>

#include "base/options/opts.h"
#include "base/status.h"

enum {
    EXIT_OK = 0,
    EXIT_FAILED = 1, /* or refused: nothing was changed */
    EXIT_USAGE = 2,
    EXIT_CHANGES = 3,     /* `plan` found some */
    EXIT_UNREACHABLE = 4, /* nobody answered */
    EXIT_MOVED = 5,       /* others change the same thing all the time */
    EXIT_UNCONFIRMED = 6  /* done, but not confirmed everywhere, or not before the deadline */
};
/* What --help says of them, for commands that change something while the cluster runs. */
#define COMMAND_EXIT_CODES                                                                                             \
    "Exit codes: 0 done, 1 failed or refused, 2 usage, 4 no coordinator responded, 5 conflict with a concurrent "      \
    "change, 6 done, but not confirmed everywhere or not before the deadline."

struct command {
    const char *name;                  /* NULL: behind the last of a table */
    const char *summary;               /* NULL: not shown */
    int (*run)(int argc, char **argv); /* NULL: a group */
};
/* Those of `shoal` itself, in the order in which people see them. */
const struct command *command_all(void);
/* A group's own; NULL: it is none. */
const struct command *command_group(const struct command *command);
/* By its name, or another one that it has; NULL: there is none. */
const struct command *command_find(const struct command *list, const char *name);
/* "rm|delete", or "". Where another command of its table has such a name too, command_find decides. */
const char *command_other_names(const struct command *command);
/* The heading that stands above it in --help; NULL: none does. */
const char *command_heading(const struct command *command);
const struct opts *command_opts(const struct command *command); /* valid until the next call */
/* Says that there is no such command in the group (NULL: in `shoal`), and which may have been meant; the exit code. */
int command_unknown(const struct command *group, const char *name);

/* The groups' commands, each in the file of its name: cli/models/model.c. */
extern const struct command model_commands[], tenant_commands[], key_commands[], price_commands[], budget_commands[],
    limit_commands[], node_commands[], member_commands[], token_commands[], coordinator_commands[], simulate_commands[],
    context_commands[], deploy_commands[], bench_commands[], person_commands[];

int command_up(int argc, char **argv);
int command_down(int argc, char **argv);
int command_status(int argc, char **argv);
int command_logs(int argc, char **argv);
int command_events(int argc, char **argv);
int command_requests(int argc, char **argv);
int command_env(int argc, char **argv);
int command_ui(int argc, char **argv);
int command_cost(int argc, char **argv);
int command_api(int argc, char **argv);
int command_login(int argc, char **argv);
int command_identity(int argc, char **argv);
int command_join(int argc, char **argv);
int command_backup(int argc, char **argv);
int command_restore(int argc, char **argv);
int command_deploy(int argc, char **argv);
int command_export(int argc, char **argv);
int command_plan(int argc, char **argv);
int command_apply(int argc, char **argv);
int command_history(int argc, char **argv);
int command_audit(int argc, char **argv);
int command_revert(int argc, char **argv);
int command_chat(int argc, char **argv);
int command_models(int argc, char **argv);
int command_run(int argc, char **argv);
int command_pull(int argc, char **argv);
int command_rm(int argc, char **argv);
int command_show(int argc, char **argv);
int command_tokenize(int argc, char **argv);
int command_detokenize(int argc, char **argv);
int command_render(int argc, char **argv);
int command_eval(int argc, char **argv);
int command_quantize(int argc, char **argv);
int command_distill(int argc, char **argv);
int command_preflight(int argc, char **argv);
int command_doctor(int argc, char **argv);
int command_debug(int argc, char **argv);
int command_selftest(int argc, char **argv);
int command_trace(int argc, char **argv);
int command_bench(int argc, char **argv);
int command_workload(int argc, char **argv);
int command_capacity(int argc, char **argv);
int command_advise(int argc, char **argv);
int command_completion(int argc, char **argv);
int command_complete(int argc, char **argv); /* what the completion scripts ask; it has no option table */
int command_help(int argc, char **argv);
int command_version(int argc, char **argv);
/* The restarting supervisor that `up` starts; not shown in --help, since nobody calls it by hand. */
int command_supervise(int argc, char **argv);

/* Parses; when the command is over already (help, usage error) *exit_code says how and false is returned.
 * A command without positional arguments passes NULL for both. */
bool command_parse(const struct opts *opts, int argc, char **argv, void *into, char ***positional,
                   size_t *positional_count, int *exit_code);
/* Checks which cluster is meant. With --cluster, *dir becomes its folder, until the next call. */
MUST_CHECK enum status command_take_cluster(const char *cluster, bool may_be_new, const char **dir,
                                            struct error *error);
/* Prints "shoal NAME: text" on stderr and returns the exit code that fits the status. */
int command_fail(const char *name, enum status status, const struct error *error);
int command_fail_usage(const char *name, const struct error *error); /* the same, with EXIT_USAGE */

#endif
