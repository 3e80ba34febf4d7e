/* worker/agent/shell/ports.c: assigns engines their ports from --ports, so that a firewall can list them all: one for
 * routers, followed by those for other replicas and stages. The range's last port is for seeding model files.
 *
 * Each start takes the next free ones in turn, as an engine's old ports may stay busy for a while. An engine listens only
 * when it has loaded, so what was dealt to a process is its own as long as that lives.
 *
 * Routers learn of a new port only through the leader. So while the leader is silent, an engine starts again on the port that was
 * last reported, with or without --ports; the file `port` in its job's folder keeps that across reboots. */
#include <string.h>

#include "base/check.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/agent/shell/shell.h"

enum { PORTS_OF_ENGINE = 2, PORTS_OF_STAGE = 4 }; /* a stage's link is three in a row (chain.h) */
enum { CUT_OFF_US = 1000000, PORT_TEXT_BYTES = 8 };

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

static char *port_file(struct shell *shell, const char *job)
{
    char *folder = shell_job_folder(shell, job), *path = file_join(folder, "port");
    mem_free(folder);
    return path;
}

/* 0: the text is not a port. */
static uint16_t port_of(const char *text)
{
    struct port_range range;
    struct error error;
    return port_range_read(text, &range, &error) == STATUS_OK ? range.first : 0;
}

void shell_ports_told(struct shell *shell)
{
    shell->ports_told_us = loop_now_us(&shell->loop);
    for (size_t i = 0; i < shell->agent.engines_count; i++) {
        const struct agent_engine *engine = shell->agent.engines[i];
        struct shell_engine *slot = engine->pid != 0 ? shell_engine_of(shell, engine->running.name, false) : NULL;
        const char *colon = strrchr(engine->report_endpoint, ':');
        if (slot == NULL || colon == NULL || port_of(colon + 1) == slot->told_port) {
            continue;
        }
        struct error error;
        char *path = port_file(shell, slot->name);
        slot->told_port = port_of(colon + 1);
        if (file_write_atomic(path, bytes_of_text(colon + 1), 0600, &error) != STATUS_OK) {
            LOG_W("agent", "port_not_kept", "job=%s detail=%s", slot->name, log_quoted(error.text));
        }
        mem_free(path);
    }
}

/* 0: there is none, or it can't be had. */
static uint16_t told_port(struct shell *shell, const struct agent_job *job, uint32_t count)
{
    const struct port_range *range = &shell->ports;
    char *path = port_file(shell, job->name);
    struct buf text;
    struct error error;
    buf_init(&text, PORT_TEXT_BYTES);
    const uint16_t port =
        file_read(path, PORT_TEXT_BYTES - 1, &text, &error) == STATUS_OK ? port_of(buf_text(&text)) : 0;
    buf_free(&text);
    mem_free(path);
    const bool is_allowed = range->first == 0 || (port >= range->first && port + count - 1 <= range->last);
    return port != 0 && is_allowed && are_free(shell, port, range->first == 0 ? 1 : count) ? port : 0;
}

enum status shell_deal_ports(struct shell *shell, const struct agent_job *job, struct shell_engine *slot,
                             struct error *error)
{
    const struct port_range *range = &shell->ports;
    const uint32_t count = job->stages > 1 ? PORTS_OF_STAGE : PORTS_OF_ENGINE;
    const uint32_t places = range->first != 0 ? (uint32_t)(range->last - range->first + 1) / count : 0;
    const bool is_cut_off = shell->ports_told_us == 0 || loop_now_us(&shell->loop) - shell->ports_told_us >= CUT_OFF_US;
    slot->port = is_cut_off ? told_port(shell, job, count) : 0;
    if (slot->port != 0 || range->first == 0) {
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
