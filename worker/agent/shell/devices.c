/* worker/agent/shell/devices.c: which devices the node's engines compute on, and whether they work. The engine's program lists them
 * in a process of its own, into a memory file of ours. It does so again every minute, and soon after it or an engine's start has
 * failed: only a new process notices that the driver was upgraded. Their numbers are kept in gpus.json,
 * and their fatal Xids in xids.json. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/json/json.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "worker/agent/shell/shell.h"

enum { ANSWER_MAX = 64 << 10, PATIENCE_US = 2 * GPU_HUNG_S * 1000000, SOON_US = 1000000, AGAIN_US = 60000000 };

static const char *visible(void)
{
    static const char *const names[] = {"CUDA_VISIBLE_DEVICES", "HIP_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES"};
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        if (getenv(names[i]) != NULL) {
            return getenv(names[i]);
        }
    }
    return "all";
}

const char *shell_device_name(const struct shell *shell)
{
    static const char *const names[] = {"cpu", "cuda", "cuda-fast", "rocm"}; /* GPU_DEVICE_WORDS */
    return names[shell->options.device];
}

/* NULL: it is absent or damaged. */
static struct json *read_json(const char *path)
{
    struct json *root = NULL;
    struct error error;
    struct buf text;
    buf_init(&text, ANSWER_MAX);
    const bool is_read = file_read(path, ANSWER_MAX, &text, &error) == STATUS_OK &&
                         json_parse(buf_bytes(&text), &root, &error) == STATUS_OK;
    buf_free(&text);
    return is_read ? root : NULL;
}

static size_t count_own(const struct shell *shell)
{
    const size_t all = shell->devices.is_listed ? shell->devices.table.count : 0;
    const size_t most = shell->options.devices > 0 ? (size_t)shell->options.devices : SHELL_DEVICES_MAX;
    return MIN_OF(most, all - MIN_OF((size_t)shell->options.device_first, all));
}

static void take_list(struct shell *shell, const struct json *list)
{
    struct shell_devices *devices = &shell->devices;
    struct buf before, after;
    struct error error;
    char *path = file_join(shell->options.state, "gpus.json");
    buf_init(&before, ANSWER_MAX);
    buf_init(&after, ANSWER_MAX);
    gpu_table_save(&devices->table, visible(), &before);
    gpu_table_list(&devices->table, list);
    gpu_table_save(&devices->table, visible(), &after);
    if (!bytes_equal(buf_bytes(&before), buf_bytes(&after)) &&
        file_write_atomic(path, buf_bytes(&after), 0600, &error) != STATUS_OK) {
        LOG_W("agent", "devices_not_saved", "detail=%s", log_quoted(error.text));
    }
    if (!devices->is_listed) {
        devices->is_listed = true;
        LOG_I("agent", "devices_found", "devices=%zu of=%zu kind=%s", count_own(shell), devices->table.count,
              log_quoted(devices->table.rows[0].kind));
    }
    devices->failures = 0;
    devices->list_fault[0] = '\0';
    buf_free(&before);
    buf_free(&after);
    mem_free(path);
}

static void fail(struct shell_devices *devices, const char *why)
{
    devices->failures++;
    snprintf(devices->list_fault, sizeof(devices->list_fault), "%.200s", why);
    devices->list_fault[utf8_valid_prefix(bytes_of_text(devices->list_fault))] = '\0';
}

static void save_xids(const struct shell *shell)
{
    struct buf text, boot = scope_boot_id();
    struct error error;
    char *path = file_join(shell->options.state, "xids.json");
    buf_init(&text, ANSWER_MAX);
    gpu_table_save_xids(&shell->devices.table, buf_text(&boot), &text);
    if (file_write_atomic(path, buf_bytes(&text), 0600, &error) != STATUS_OK) {
        LOG_W("agent", "devices_not_saved", "detail=%s", log_quoted(error.text));
    }
    buf_free(&text);
    buf_free(&boot);
    mem_free(path);
}

static void load_xids(struct shell *shell)
{
    struct buf boot = scope_boot_id();
    char *path = file_join(shell->options.state, "xids.json");
    struct json *saved = read_json(path);
    gpu_table_load_xids(&shell->devices.table, buf_text(&boot), saved);
    json_free(saved);
    buf_free(&boot);
    mem_free(path);
}

/* Puts together what CUDA and NVML have told, for the core and the next heartbeat. */
static void take_health(struct shell *shell)
{
    struct shell_devices *devices = &shell->devices;
    struct agent *agent = &shell->agent;
    struct gpu_survey survey;
    const uint64_t looks = gpus_read(shell->gpus, &survey);
    for (size_t i = 0; i < agent->engines_count; i++) {
        const struct agent_engine *engine = agent->engines[i];
        const bool is_known = engine->pid == 0 || (engine->phase == AGENT_WARM && engine->warm.is_measured);
        devices->busy |= is_known ? 0 : agent_job_devices(agent, &engine->running);
    }
    for (size_t i = 0; i < devices->table.count; i++) {
        devices->table.rows[i].warm_bytes = agent_warm_gpu_bytes(agent, i);
    }
    agent->gpus = &devices->table;
    if (devices->is_listed && looks != devices->looks) {
        if (devices->looks == 0) {
            load_xids(shell);
        }
        devices->table.first = (size_t)shell->options.device_first;
        if (gpu_table_look(&devices->table, &survey, devices->busy)) {
            save_xids(shell);
        }
        devices->looks = looks;
        devices->busy = 0;
    }
    memcpy(devices->nvlink, survey.list[0].domain, sizeof(devices->nvlink));
    const char *fault = survey.error.status == STATUS_IO ? survey.error.text : devices->list_fault;
    if (fault[0] != '\0' && strcmp(fault, devices->fault) != 0) {
        LOG_W("agent", "devices_unknown", "detail=%s", log_quoted(fault));
    }
    snprintf(devices->fault, sizeof(devices->fault), "%.200s", fault);
    agent->seeks_devices = devices->looks == 0 && fault[0] == '\0';
    agent->devices_count = count_own(shell);
    agent->lacks_devices = !devices->is_listed         ? devices->fault
                           : agent->devices_count == 0 ? "see its --device-first"
                                                       : NULL;
}

static void found(struct proc *proc, int exit_status, int signal_number)
{
    struct shell *shell = proc->context;
    char path[64];
    snprintf(path, sizeof(path), "/proc/%d/fd/%d", (int)getpid(), shell->devices.file);
    struct json *answer = exit_status == 0 && signal_number == 0 ? read_json(path) : NULL;
    const char *why = signal_number == SIGKILL ? GPU_DRIVER_HANGS : json_text(json_get(answer, "error"));
    if (json_count(json_get(answer, "devices")) > 0) {
        take_list(shell, json_get(answer, "devices"));
    } else {
        fail(&shell->devices, why != NULL && why[0] != '\0' ? why : "CUDA lists no GPU; try nvidia-smi");
    }
    json_free(answer);
    close(shell->devices.file);
    shell->devices.ended_us = loop_now_us(&shell->loop);
    take_health(shell);
}

static void seek(struct shell *shell)
{
    struct shell_devices *devices = &shell->devices;
    struct error error = {0};
    char path[64], *log = file_join(shell->options.state, "devices.log");
    devices->file = memfd_create("shoal-devices", MFD_CLOEXEC);
    snprintf(path, sizeof(path), "/proc/%d/fd/%d", (int)getpid(), devices->file);
    const char *const argv[] = {shell->options.engine, "devices", path, shell_device_name(shell), NULL};
    const struct proc_config config = {.argv = argv, .log_path = log_is_journal() ? NULL : log};
    (void)unlink(log); /* only the last run is kept */
    devices->proc = (struct proc){.context = shell, .exited = found};
    devices->begun_us = devices->ended_us = loop_now_us(&shell->loop);
    if (devices->file < 0 || proc_start(&shell->loop, &config, &devices->proc, &error) != STATUS_OK) {
        fail(devices, devices->file < 0 ? "can't create a memory file for the list of GPUs" : error.text);
        if (devices->file >= 0) {
            close(devices->file);
        }
    }
    mem_free(log);
}

void shell_seek_devices(struct shell *shell)
{
    if (shell->options.device == SHELL_DEVICE_CPU || shell->options.stop_engines) {
        return;
    }
    char *path = file_join(shell->options.state, "gpus.json");
    struct json *saved = read_json(path);
    if (json_is_string(json_get(saved, "visible"), visible())) {
        gpu_table_list(&shell->devices.table, json_get(saved, "devices"));
    }
    json_free(saved);
    mem_free(path);
    seek(shell);
    take_health(shell);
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
    if (shell->options.device == SHELL_DEVICE_CPU || shell->options.stop_engines) {
        return;
    }
    uint64_t failed_starts = 0;
    for (size_t i = 0; i < shell->agent.engines_count; i++) {
        failed_starts += shell->agent.engines[i]->failed_starts;
    }
    const uint64_t pause_us = devices->failures > 0 ? MIN_OF((uint64_t)devices->failures * SOON_US, (uint64_t)AGAIN_US)
                              : failed_starts != devices->failed_starts ? SOON_US
                                                                        : AGAIN_US;
    if (devices->proc.pid != 0 && now_us - devices->begun_us > PATIENCE_US) {
        fail(devices, GPU_DRIVER_HANGS); /* a process that is stuck in the kernel is never reaped */
        end_child(shell);
        devices->begun_us = now_us;
    } else if (devices->proc.pid == 0 && now_us - devices->ended_us > pause_us) {
        devices->failed_starts = failed_starts;
        seek(shell);
    }
    take_health(shell);
}

void shell_devices_end(struct shell *shell)
{
    if (shell->devices.proc.pid != 0) {
        end_child(shell);
        proc_detach(&shell->devices.proc);
    }
}

void shell_devices_tell(const struct shell *shell, struct proto_device *list, struct proto_device_load *loads,
                        struct proto_inventory *inventory)
{
    const struct shell_devices *devices = &shell->devices;
    list[0] = (struct proto_device){0}; /* a placeholder, so that nothing is placed on the CPU instead */
    for (size_t i = 0; i < count_own(shell); i++) {
        const struct gpu_row *row = &devices->table.rows[(size_t)shell->options.device_first + i];
        list[i] = (struct proto_device){.kind = bytes_of_text(row->kind),
                                        .memory_bytes = row->memory_bytes,
                                        .uuid = bytes_of_text(row->uuid),
                                        .fault = bytes_of_text(gpu_table_fault(row)),
                                        .foreign_bytes = row->foreign_bytes};
        loads[i] = (struct proto_device_load){row->used_bytes, (uint64_t)MIN_OF(100 * row->busy + 0.5, 100.0),
                                              (uint64_t)MIN_OF(row->celsius, 1000.0)};
    }
    inventory->devices = list;
    inventory->device_loads = loads;
    inventory->device_loads_count = devices->fault[0] == '\0' ? count_own(shell) : 0;
    inventory->devices_count = MAX_OF(count_own(shell), (size_t)devices->is_listed);
    inventory->nvlink = bytes_of_text(devices->nvlink);
    inventory->seeks_devices = shell->agent.seeks_devices;
    inventory->driver_fault = bytes_of_text(devices->fault);
    inventory->fitness = devices->fault[0] != '\0' ? PROTO_FITNESS_UNFIT : inventory->fitness;
}
