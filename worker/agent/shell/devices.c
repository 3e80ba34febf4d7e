/* worker/agent/shell/devices.c: which devices the node's engines compute on. The engine's program finds that out in a process of
 * its own, since asking takes memory of each device, and writes it into a memory file of ours. Without an answer the
 * coordinators know of no devices, and the agent deals those that it is told to have. */
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/json/json.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/agent/shell/shell.h"

enum { ANSWER_MAX = 64 << 10, PATIENCE_US = 30000000, AGAIN_US = 60000000 };

/* A node that has none of the machine's devices says so by one that nothing can run on: its CPU does not compute. */
static void take_list(struct shell *shell, const struct json *list)
{
    struct shell_devices *devices = &shell->devices;
    const size_t first = (size_t)shell->options.device_first, all = json_count(list);
    const size_t own = shell->options.devices > 0 ? (size_t)shell->options.devices : SHELL_DEVICES_MAX;
    memset(devices->list, 0, sizeof(devices->list));
    devices->count = MIN_OF(MIN_OF(own, (size_t)SHELL_DEVICES_MAX), all - MIN_OF(first, all));
    for (size_t i = 0; i < devices->count; i++) {
        const struct json *device = json_at(list, first + i);
        const char *kind = json_text(json_get(device, "kind"));
        snprintf(devices->list[i].kind, sizeof(devices->list[i].kind), "%.47s", kind != NULL ? kind : "");
        devices->list[i].memory_bytes = (uint64_t)json_integer(json_get(device, "memory_bytes"), 0);
    }
    LOG_I("agent", "devices_found", "devices=%zu of=%zu kind=%s", devices->count, all,
          log_quoted(devices->list[0].kind));
    devices->count = MAX_OF(devices->count, (size_t)1);
}

static void found(struct proc *proc, int exit_status, int signal_number)
{
    struct shell *shell = proc->context;
    struct json *answer = NULL;
    struct buf text;
    struct error error = {0};
    char path[64];
    snprintf(path, sizeof(path), "/proc/%d/fd/%d", (int)getpid(), shell->devices.file);
    buf_init(&text, ANSWER_MAX);
    if (exit_status == 0 && signal_number == 0 && file_read(path, ANSWER_MAX, &text, &error) == STATUS_OK &&
        json_parse(buf_bytes(&text), &answer, &error) == STATUS_OK) {
        take_list(shell, json_get(answer, "devices"));
    } else {
        LOG_W("agent", "devices_unknown", "status=%d signal=%d detail=%s", exit_status, signal_number,
              log_quoted(error.text));
    }
    json_free(answer);
    buf_free(&text);
    close(shell->devices.file);
    shell->devices.sought = false;
    shell->devices.ended_us = loop_now_us(&shell->loop);
}

static void seek(struct shell *shell)
{
    struct shell_devices *devices = &shell->devices;
    struct error error = {0};
    char path[64], *log = file_join(shell->options.state, "devices.log");
    devices->file = memfd_create("shoal-devices", MFD_CLOEXEC);
    snprintf(path, sizeof(path), "/proc/%d/fd/%d", (int)getpid(), devices->file);
    const char *const argv[] = {shell->options.engine, "devices", path, NULL};
    const struct proc_config config = {.argv = argv, .log_path = log_is_journal() ? NULL : log};
    devices->proc = (struct proc){.context = shell, .exited = found};
    devices->begun_us = devices->ended_us = loop_now_us(&shell->loop);
    if (devices->file < 0 || proc_start(&shell->loop, &config, &devices->proc, &error) != STATUS_OK) {
        LOG_W("agent", "devices_unknown", "detail=%s", log_quoted(error.text));
        devices->sought = false;
        if (devices->file >= 0) {
            close(devices->file);
        }
    }
    mem_free(log);
}

void shell_seek_devices(struct shell *shell)
{
    shell->devices.sought = shell->options.device != SHELL_DEVICE_CPU && !shell->options.stop_engines;
    if (shell->devices.sought) {
        seek(shell);
    }
}

static void end_child(const struct shell *shell)
{
    const int pid = shell->devices.proc.pid;
    if (proc_kill(pid, proc_start_ticks(pid), SIGKILL) != STATUS_OK) { /* `found` runs when it is reaped */
        LOG_D("agent", "devices_gone", "pid=%d", pid);
    }
}

void shell_devices_tick(struct shell *shell)
{
    struct shell_devices *devices = &shell->devices;
    const uint64_t now_us = loop_now_us(&shell->loop);
    if (devices->proc.pid != 0 && now_us - devices->begun_us > PATIENCE_US) {
        end_child(shell);
        devices->begun_us = now_us;
    } else if (devices->proc.pid == 0 && devices->ended_us != 0 && devices->count == 0 &&
               now_us - devices->ended_us > AGAIN_US) {
        seek(shell);
    }
}

void shell_devices_end(struct shell *shell)
{
    if (shell->devices.proc.pid != 0) {
        end_child(shell);
        proc_detach(&shell->devices.proc);
    }
}

void shell_devices_tell(const struct shell *shell, struct proto_device *list, struct proto_inventory *inventory)
{
    for (size_t i = 0; i < shell->devices.count; i++) {
        list[i] = (struct proto_device){.kind = bytes_of_text(shell->devices.list[i].kind),
                                        .memory_bytes = shell->devices.list[i].memory_bytes};
    }
    inventory->devices = list;
    inventory->devices_count = shell->devices.count;
    inventory->seeks_devices = shell->devices.sought;
}
