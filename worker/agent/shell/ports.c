/* worker/agent/shell/ports.c: ports of --ports for the engines that are started, so that a firewall can name them all: one
 * where routers dial, and behind it those where siblings and other stages do. The last one is for other nodes that fetch models'
 * files.
 *
 * Each start takes the next free ones in turn, as an engine's old ports may stay busy for a while. An engine listens only
 * when it has loaded, so what was dealt to a process is its own as long as that lives. */
#include <string.h>

#include "base/check.h"
#include "worker/agent/shell/shell.h"

enum { PORTS_OF_ENGINE = 2, PORTS_OF_STAGE = 4 }; /* a stage's link is three in a row (chain.h) */

static bool is_dealt(const struct shell *shell, uint32_t first, uint32_t count)
{
    for (size_t i = 0; i < COUNT_OF(shell->engines); i++) {
        const struct shell_engine *other = &shell->engines[i];
        const uint32_t its = other->port;
        if (other->proc.pid != 0 && its < first + count && first < its + PORTS_OF_STAGE) {
            return true;
        }
    }
    return false;
}

static bool are_free(const struct shell *shell, uint32_t first, uint32_t count)
{
    bool free = !is_dealt(shell, first, count);
    for (uint32_t i = 0; i < count && free; i++) {
        free = port_look_at(shell->host, first + i) == PORT_FREE;
    }
    return free;
}

uint16_t shell_port_for_files(const struct shell *shell)
{
    for (uint32_t port = shell->ports.last; port >= shell->ports.first && port > 0; port--) {
        if (are_free(shell, port, 1)) {
            return (uint16_t)port;
        }
    }
    return 0;
}

enum status shell_deal_ports(struct shell *shell, const struct agent_job *job, struct shell_engine *slot,
                             struct error *error)
{
    const struct port_range *range = &shell->ports;
    const uint32_t count = job->stages > 1 ? PORTS_OF_STAGE : PORTS_OF_ENGINE;
    const uint32_t places = range->first != 0 ? (uint32_t)(range->last - range->first + 1) / count : 0;
    slot->port = 0;
    if (range->first == 0) {
        return STATUS_OK;
    }
    for (uint32_t i = 0; i < places; i++) {
        const uint32_t first = range->first + (shell->ports_next + i) % places * count;
        if (are_free(shell, first, count)) {
            shell->ports_next = (shell->ports_next + i + 1) % places;
            slot->port = (uint16_t)first;
            return STATUS_OK;
        }
    }
    return error_set(error, STATUS_LIMIT, "no %u consecutive ports are free in --ports %u-%u: widen the range", count,
                     range->first, range->last);
}
