/* cli/preflight/preflight: is this machine fit to be a node, and what to do where it is not.
 *
 *   facts (preflight_facts, preflight_speed, preflight_programs: read, measured, tried) ──▶ preflight_judge ──▶ rows
 *
 * Judging is pure: facts in, one row per check out, each ok, warn or fail, with what was found and what to do. A fact
 * that could not be had is its absence, never an error. `shoal preflight` prints the rows; the agent runs the same
 * command at its start, once per boot, and placement gives a node that failed nothing. */
#ifndef SHOAL_CLI_PREFLIGHT_PREFLIGHT_H
#define SHOAL_CLI_PREFLIGHT_PREFLIGHT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "base/os/gpu.h"

enum { PREFLIGHT_ROWS_MAX = 32, PREFLIGHT_TEXT_MAX = 200 };

#define PREFLIGHT_RESET_GPU                                                                                            \
    "see dmesg; reset the GPU with nvidia-smi and delete the agent's xids.json while shoal-worker is stopped, or "     \
    "reboot the host"

/* A program that was tried. */
struct preflight_trial {
    bool found;       /* it is installed */
    bool worked;      /* it did what it was asked for */
    double seconds;   /* how long that took */
    char detail[161]; /* its version, or its last words */
};

struct preflight_facts {
    char boot_id[40];
    char cpu[128];
    char cpu_path[16]; /* the best kernels that this CPU runs */
    unsigned cores_online, cores_usable, numa_nodes;
    uint64_t memory_bytes, memory_available_bytes;
    char transparent_huge_pages[16]; /* always, madvise, never; "": unknown */
    uint64_t files_soft, files_hard;
    char state_folder[256];
    uint64_t disk_free_bytes;
    double fsync_median_s, fsync_worst_s; /* 4 KiB appends; 0: could not be measured, disk_error says why */
    char disk_error[161];
    double read_bytes_per_s; /* all usable cores, beyond the caches */
    double dot_ops_per_s;    /* 8-bit multiply-adds × 2, weights in the cache */
    double cores_share;      /* of the usable cores' time that measuring them got; 0: unknown */
    bool only_node;          /* it is asked whether it may be a worker node; no coordinator shall run there */
    bool has_gpu_driver;
    bool lacks_uvm; /* there are GPUs, but this user can't open /dev/nvidia-uvm, without which CUDA does not start */
    struct gpu_survey gpus;
    struct preflight_trial nccl; /* where there are GPUs: they were tried together */
};

enum preflight_level { PREFLIGHT_OK, PREFLIGHT_WARN, PREFLIGHT_FAIL };

struct preflight_row {
    enum preflight_level level;
    const char *check;
    char found[PREFLIGHT_TEXT_MAX];
    char advice[PREFLIGHT_TEXT_MAX]; /* "": none needed */
};

/* Reads /proc, /sys and limits; appends to a scratch file in `state_folder` to time the disk. */
void preflight_facts(const char *state_folder, struct preflight_facts *facts);
/* Keeps all usable cores busy for half a second. */
void preflight_speed(struct preflight_facts *facts);
/* Asks NVIDIA's management library, if it is there. Where that knows of GPUs, starts `shoal preflight --gpus`, too. */
void preflight_programs(struct preflight_facts *facts);
/* Tries all GPUs together and prints one line: what they did, or why they can't. */
bool preflight_gpus(FILE *out);
#define PREFLIGHT_NO_MODULE "not tried: " /* how that line begins without the CUDA module */

/* Returns the number of rows. */
size_t preflight_judge(const struct preflight_facts *facts, struct preflight_row rows[PREFLIGHT_ROWS_MAX]);
/* The memory was found slow while other programs were at work: that says little of the machine, and is worth another look
 * when they rest. */
bool preflight_is_disturbed(const struct preflight_facts *facts);
/* `offset_s`: this machine's clock less the leading coordinator's. */
void preflight_judge_clock(double offset_s, struct preflight_row *row);
enum preflight_level preflight_worst(const struct preflight_row *rows, size_t count);
const char *preflight_level_name(enum preflight_level level);

#endif
