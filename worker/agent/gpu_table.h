/* worker/agent/gpu_table: the machine's GPUs under numbers that last, and their health. Pure.
 *
 * CUDA numbers only the GPUs that work, so those after a lost one move up, and NVML has an order of its own. Here a GPU keeps the
 * number under which its UUID was first listed. One that is no longer listed is missing, until a new one takes its number. */
#ifndef SHOAL_WORKER_AGENT_GPU_TABLE_H
#define SHOAL_WORKER_AGENT_GPU_TABLE_H

#include "base/buf.h"
#include "base/json/json.h"
#include "base/os/gpu.h"

enum { GPU_TABLE_MAX = 64, GPU_TABLE_VISIBLE_BYTES = 32 + GPU_TABLE_MAX * GPU_UUID_BYTES };

struct gpu_row {
    char kind[48], uuid[GPU_UUID_BYTES], fault[GPU_FAULT_BYTES];
    char xid[GPU_FAULT_BYTES]; /* the fault, if it is an Xid: the driver reports each only once */
    uint64_t memory_bytes;
    uint64_t foreign_bytes; /* held by processes other than our engines */
    uint64_t warm_bytes;    /* held by our warm servers; the caller sets it */
    uint64_t used_bytes;    /* by all, at the last look */
    double busy, celsius;   /* likewise */
    bool is_missing, tells_memory;
    unsigned busy_looks; /* for so many more looks, the memory in use may be that of our own engines */
};

struct gpu_table {
    struct gpu_row rows[GPU_TABLE_MAX];
    size_t count;
    size_t first; /* the row that is this node's GPU 0 */
};

/* Takes the "devices" that `shoal-engine devices` or gpu_table_save wrote. */
void gpu_table_list(struct gpu_table *table, const struct json *devices);
/* `visible`: the CUDA_VISIBLE_DEVICES under which these numbers hold. */
void gpu_table_save(const struct gpu_table *table, const char *visible, struct buf *out);
/* The Xids, for the next agent. They hold only within one `boot` of the machine. */
void gpu_table_save_xids(const struct gpu_table *table, const char *boot, struct buf *out);
void gpu_table_load_xids(struct gpu_table *table, const char *boot, const struct json *saved);
/* Takes one look of NVML. `busy` has a bit for each GPU that our engines have used since the last one. True: an Xid is new. */
bool gpu_table_look(struct gpu_table *table, const struct gpu_survey *survey, uint64_t busy);
const char *gpu_table_fault(const struct gpu_row *row); /* "": it is healthy */
/* Writes "CUDA_VISIBLE_DEVICES=…" with the UUIDs of `own` first. The healthy others follow, since our engine divides the host's
 * memory by their number. False: the driver tells no UUIDs. */
bool gpu_table_visible(const struct gpu_table *table, uint64_t own, char out[GPU_TABLE_VISIBLE_BYTES]);

#endif
