/* coordinator: see programs.h. Nothing of a coordinator is replaced. */
#include "coordinator/shell/shell.h"
#include "tests/cluster/machine/programs.h"

const struct fsm *simulated_state(const struct os_process *coordinator, uint64_t *term)
{
    const struct shell *shell = coordinator->is_alive ? coordinator->shell : NULL;
    *term = shell != NULL && shell->leading ? replog_term(shell->replog) : 0;
    return shell != NULL ? &shell->fsm : NULL;
}
