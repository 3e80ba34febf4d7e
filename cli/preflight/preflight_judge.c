/* cli/preflight/preflight_judge: the pure half of preflight.h: from facts to rows. The limits are stated where they are used. */
#include <inttypes.h>
#include <stdarg.h>
#include <string.h>

#include "base/check.h"
#include "cli/preflight/preflight.h"

static const double GIB = 1024.0 * 1024 * 1024;
static const double UNDISTURBED_SHARE = 0.8; /* alone on the machine, measuring gets more than 0.9 */

struct report {
    struct preflight_row *rows;
    size_t count;
};

__attribute__((format(printf, 4, 5))) static struct preflight_row *
add(struct report *report, const char *check, enum preflight_level level, const char *format, ...)
{
    CHECK(report->count < PREFLIGHT_ROWS_MAX);
    struct preflight_row *row = &report->rows[report->count++];
    *row = (struct preflight_row){.level = level, .check = check};
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(row->found, sizeof(row->found), format, arguments);
    va_end(arguments);
    return row;
}

__attribute__((format(printf, 2, 3))) static void advise(struct preflight_row *row, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(row->advice, sizeof(row->advice), format, arguments);
    va_end(arguments);
}

static void judge_cpu(struct report *report, const struct preflight_facts *facts)
{
    bool plain = strcmp(facts->cpu_path, "c") == 0;
    struct preflight_row *row = add(report, "cpu", plain ? PREFLIGHT_WARN : PREFLIGHT_OK, "%s, kernels: %s",
                                    facts->cpu[0] != '\0' ? facts->cpu : "unknown", facts->cpu_path);
    if (plain)
        advise(row, "no AVX2 with FMA, or NEON with sdot: kernels are plain C and several times slower");
    row = add(report, "cores", PREFLIGHT_OK, "%u usable of %u, %u NUMA node%s", facts->cores_usable,
              facts->cores_online, facts->numa_nodes, facts->numa_nodes == 1 ? "" : "s");
    if (facts->cores_usable < facts->cores_online) {
        row->level = PREFLIGHT_WARN;
        advise(row, "this process may not use all cores: check its CPU set and quota (taskset -p, systemd's "
                    "AllowedCPUs and CPUQuota)");
    }
}

/* A model and its cache need memory: below 512 MiB nothing useful fits; swapping starts where little is available. */
static void judge_memory(struct report *report, const struct preflight_facts *facts)
{
    double total = (double)facts->memory_bytes / GIB, available = (double)facts->memory_available_bytes / GIB;
    struct preflight_row *row = add(report, "memory", PREFLIGHT_OK, "%.1f GiB, %.1f GiB available", total, available);
    if (available < 0.5) {
        row->level = PREFLIGHT_FAIL;
        advise(row,
               "less than 512 MiB is available: free memory, raise the container's limit, or don't use this machine");
    } else if (available < total / 4) {
        row->level = PREFLIGHT_WARN;
        advise(row, "other programs use most of the memory, but engines are sized for the machine's total");
    }
    bool never = strcmp(facts->transparent_huge_pages, "never") == 0;
    row = add(report, "huge pages", never ? PREFLIGHT_WARN : PREFLIGHT_OK, "transparent: %s",
              facts->transparent_huge_pages[0] != '\0' ? facts->transparent_huge_pages : "unknown");
    if (never)
        advise(row, "echo madvise > /sys/kernel/mm/transparent_hugepage/enabled");
}

/* A core that reads less than 2 GB/s is throttled or shared: decoding reads every weight once per step. */
static bool is_slow(const struct preflight_facts *facts)
{
    return facts->read_bytes_per_s > 0 && facts->read_bytes_per_s < 2e9 * (double)MIN_OF(facts->cores_usable, 4u);
}

bool preflight_is_disturbed(const struct preflight_facts *facts)
{
    return is_slow(facts) && facts->cores_share > 0 && facts->cores_share < UNDISTURBED_SHARE;
}

static void judge_speed(struct report *report, const struct preflight_facts *facts)
{
    if (facts->read_bytes_per_s > 0) {
        const bool slow = is_slow(facts);
        struct preflight_row *row = add(report, "memory speed", slow ? PREFLIGHT_WARN : PREFLIGHT_OK, "%.1f GB/s read",
                                        facts->read_bytes_per_s / 1e9);
        if (preflight_is_disturbed(facts))
            advise(row,
                   "other programs used %.0f %% of the cores during the test: nodes measure again when the machine is "
                   "idle, and so does shoal preflight",
                   100 - 100 * facts->cores_share);
        else if (slow)
            advise(row, "slow for %u cores: other load, a throttled CPU, or a virtual machine's share",
                   facts->cores_usable);
    }
    if (facts->dot_ops_per_s > 0)
        add(report, "dot product", PREFLIGHT_OK, "%.0f GOP/s in 8 bits", facts->dot_ops_per_s / 1e9);
}

/* A coordinator acknowledges nothing before its disk does; its elections allow 300 ms of silence. */
static void judge_disk(struct report *report, const struct preflight_facts *facts)
{
    if (facts->disk_error[0] != '\0') {
        struct preflight_row *row = add(report, "disk", PREFLIGHT_FAIL, "%s", facts->disk_error);
        advise(row, "give a writable folder: --state FOLDER");
        return;
    }
    struct preflight_row *row =
        add(report, "disk", PREFLIGHT_OK, "fsync %.2f ms, worst %.2f ms, %.1f GiB free", facts->fsync_median_s * 1e3,
            facts->fsync_worst_s * 1e3, (double)facts->disk_free_bytes / GIB);
    bool too_slow = facts->fsync_median_s > 0.1 && !facts->only_node;
    if (too_slow || facts->disk_free_bytes < 64 << 20) {
        row->level = PREFLIGHT_FAIL;
        advise(row,
               too_slow ? "too slow for a coordinator's log: use a local SSD for %s" : "less than 64 MiB is free in %s",
               facts->state_folder);
    } else if (facts->fsync_median_s > 0.01 || facts->fsync_worst_s > 0.1) {
        row->level = PREFLIGHT_WARN;
        advise(row, "slow for a coordinator's log (an SSD takes 0.1 to 2 ms); fine for workers and routers");
    }
}

/* A router needs two descriptors per stream; every program raises its soft limit to the hard one. */
static void judge_limits(struct report *report, const struct preflight_facts *facts)
{
    struct preflight_row *row = add(report, "open files", PREFLIGHT_OK, "limit %" PRIu64 ", at most %" PRIu64,
                                    facts->files_soft, facts->files_hard);
    if (facts->files_hard < 1024) {
        row->level = PREFLIGHT_FAIL;
        advise(row, "raise the limit: ulimit -Hn, or systemd's LimitNOFILE=");
    } else if (facts->files_hard < 16384) {
        row->level = PREFLIGHT_WARN;
        advise(row, "a router can serve at most about %" PRIu64 " streams: raise LimitNOFILE=", facts->files_hard / 2);
    }
}

/* Programs may look for these rows. */
static void add_not_needed(struct report *report)
{
    add(report, "mpi", PREFLIGHT_OK, "not needed: a node's agent starts the ranks of its engines");
    add(report, "ucx", PREFLIGHT_OK,
        "not needed: links between nodes use TCP; for RDMA, run `shoal preflight --fabric`");
}

static void judge_gpus(struct report *report, const struct preflight_facts *facts)
{
    if (!facts->has_gpu_driver) {
        add(report, "gpu", PREFLIGHT_OK, "none");
        return;
    }
    /* A node can do without one GPU, or may use none. Its agent watches those that it needs. */
    const enum preflight_level level = facts->only_node ? PREFLIGHT_WARN : PREFLIGHT_FAIL;
    const struct gpu_survey *gpus = &facts->gpus;
    if (gpus->error.status != STATUS_OK) {
        const char *text = gpus->error.text;
        const size_t length = strcspn(text, ";"); /* what to do follows */
        advise(add(report, "gpu", gpus->error.status == STATUS_IO ? level : PREFLIGHT_WARN, "%.*s", (int)length, text),
               "%s", text + length + strspn(text + length, "; "));
        return;
    }
    if (gpus->count == 0) {
        advise(add(report, "gpu", PREFLIGHT_WARN, "driver %s, no device", gpus->version),
               "the driver sees no GPU: %s, dmesg", gpus->is_amd ? "amd-smi" : "nvidia-smi");
        return;
    }
    for (unsigned i = 0; i < gpus->count; i++) {
        const struct gpu *gpu = &gpus->list[i];
        if (gpu->fault[0] != '\0')
            advise(
                add(report, "gpu", level, "GPU %u: %s%s%s", i, gpu->fault, gpu->uuid[0] != '\0' ? ", " : "", gpu->uuid),
                "%s", gpus->is_amd ? "see dmesg; reset the GPU with amd-smi, or replace it" : PREFLIGHT_RESET_GPU);
        else if (gpus->is_amd)
            add(report, "gpu", PREFLIGHT_OK, "%s, %.0f GiB, %.0f GiB in use, %s", gpu->name,
                (double)gpu->memory_bytes / GIB, (double)gpu->memory_used_bytes / GIB, gpu->uuid);
        else
            add(report, "gpu", PREFLIGHT_OK, "%s, %.0f GiB, driver %s, PCIe %u x%u, %u NVLinks, %.0f GiB in use, %s",
                gpu->name, (double)gpu->memory_bytes / GIB, gpus->version, gpu->pcie_generation, gpu->pcie_width,
                gpu->nvlinks, (double)gpu->memory_used_bytes / GIB, gpu->uuid);
    }
    if (facts->lacks_uvm)
        advise(
            add(report, "cuda", PREFLIGHT_WARN, "/dev/nvidia-uvm is missing or not accessible"),
            "CUDA fails with error 999 without it: install nvidia-modprobe, and run `nvidia-modprobe -c 0 -u` as root");
}

/* What a group of ranks on GPUs needs; of no use to CPU ranks, so nothing fails by it. */
static void judge_nccl(struct report *report, const struct preflight_facts *facts)
{
    const struct preflight_trial *nccl = &facts->nccl;
    if (!nccl->found)
        return;
    if (nccl->worked)
        add(report, "nccl", PREFLIGHT_OK, "%s", nccl->detail);
    else
        advise(add(report, "nccl", PREFLIGHT_WARN, "%s", nccl->detail[0] != '\0' ? nccl->detail : "timed out"),
               "for details, run NCCL_DEBUG=INFO shoal preflight --gpus");
}

void preflight_judge_clock(double offset_s, struct preflight_row *row)
{
    double distance = offset_s < 0 ? -offset_s : offset_s;
    *row = (struct preflight_row){.level = distance > 5     ? PREFLIGHT_FAIL
                                           : distance > 0.5 ? PREFLIGHT_WARN
                                                            : PREFLIGHT_OK,
                                  .check = "clock"};
    snprintf(row->found, sizeof(row->found), "%+.3f s from the leader", offset_s);
    if (row->level != PREFLIGHT_OK)
        advise(row, "run a time service (chrony, systemd-timesyncd): logs and deadlines are compared across hosts");
}

size_t preflight_judge(const struct preflight_facts *facts, struct preflight_row rows[PREFLIGHT_ROWS_MAX])
{
    struct report report = {.rows = rows};
    judge_cpu(&report, facts);
    judge_memory(&report, facts);
    judge_speed(&report, facts);
    judge_disk(&report, facts);
    judge_limits(&report, facts);
    add_not_needed(&report);
    judge_gpus(&report, facts);
    judge_nccl(&report, facts);
    return report.count;
}

enum preflight_level preflight_worst(const struct preflight_row *rows, size_t count)
{
    enum preflight_level worst = PREFLIGHT_OK;
    for (size_t i = 0; i < count; i++)
        worst = MAX_OF(worst, rows[i].level);
    return worst;
}

const char *preflight_level_name(enum preflight_level level)
{
    static const char *const names[] = {"ok", "warn", "fail"};
    return names[level];
}
