/* cli/up/up_fit: what can't run here is refused before anything is started: within a second, not at the time limit. See up.h.
 *
 * A model is opened as engines will open it, and its memory estimated as they do; the machine's nodes share that. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/os/gpu.h"
#include "base/os/gpu_vendor.h"
#include "base/os/host_memory.h"
#include "cli/local/model_facts.h"
#include "cli/local/reviewing.h"
#include "cli/up/hosts.h"
#include "cli/up/up.h"
#include "hub/survey.h"
#include "model/desc.h"
#include "model/passed.h"
#include "proto/passed.h"
#include "worker/engine/compute/device.h"
#include "worker/engine/engine.h"

enum {
    DISK_OF_COORDINATOR = 4 << 20, /* its log's first file */
    DISK_OF_ALL = 1 << 20,         /* keys, logs, engines' jobs */
    DEVICES_MAX = 64,
    DEVICES_OF_NODE_MAX = 16
};

static const double MB = 1e6, GIB = 1 << 30;

static enum status check_disk(const struct up *up, struct error *error)
{
    struct statvfs disk;
    const uint64_t needed = DISK_OF_ALL + (up->is_new ? (uint64_t)up->asked.coordinators * DISK_OF_COORDINATOR : 0);
    if (up->runs || statvfs(up->dir, &disk) != 0) {
        return STATUS_OK;
    }
    const uint64_t there = (uint64_t)disk.f_bavail * disk.f_frsize;
    return there >= needed ? STATUS_OK
                           : error_set(error, STATUS_LIMIT,
                                       "the disk is full: %s has %.1f MB left, and the cluster needs %.0f MB to start; "
                                       "free some space, or use another --dir",
                                       up->dir, (double)there / MB, (double)needed / MB);
}

/* Other inference servers don't need the CUDA module. */
static enum status count_devices(const struct home_up *asked, int64_t needed, unsigned *count, struct error *error)
{
    const struct device_ops *device;
    uint64_t free_bytes, total_bytes;
    enum status status = device_find(asked->device, 0, &device, count, error);
    const struct gpu_vendor *vendor = gpu_vendor_of(asked->device);
    if (status != STATUS_OK && (asked->engine[0] != '\0' || !vendor->runs_own_engine)) {
        struct gpu_visible list[DEVICES_MAX];
        status = vendor->list_visible(list, DEVICES_MAX, count, error);
        return status == STATUS_OK && *count < needed
                   ? error_set(error, STATUS_NOT_FOUND, "this machine has only %u", *count)
                   : status;
    }
    while (status == STATUS_OK && *count < DEVICES_MAX &&
           (status = device->memory(*count, &free_bytes, &total_bytes, error)) == STATUS_OK) {
        ++*count;
    }
    return *count >= needed && *count > 0 ? STATUS_OK : status;
}

/* Each rank of each replica has a device of its own. The machine's devices are shared out between the nodes: each has enough for
 * a replica, or the last ones have none. */
static enum status check_devices(struct home_up *asked, struct error *error)
{
    unsigned count = 0;
    if (asked->device[0] == '\0') {
        return STATUS_OK;
    }
    const struct proto_view_model record = up_record(asked);
    const int64_t ranks = (int64_t)settings_ranks(&record);
    const int64_t needed = MIN_OF(asked->nodes, asked->replicas * (int64_t)settings_stages(&record)) * ranks;
    const enum status status = count_devices(asked, needed, &count, error);
    if (status != STATUS_OK) {
        error_prefix(error, "--device %s, with %" PRId64 " to compute on", asked->device, needed);
    } else {
        asked->devices = MIN_OF(MAX_OF(count / asked->nodes, ranks), (int64_t)DEVICES_OF_NODE_MAX);
    }
    return status;
}

/* Replicas on one machine take the weights once. What is told of each is its part, so that all together are counted as
 * what they take. */
static uint64_t shared_elsewhere(const struct up *up, const struct engine_needs *needs)
{
    const struct home_up *asked = &up->asked;
    struct hosts hosts;
    struct error error;
    const uint64_t replicas = (uint64_t)MIN_OF(asked->replicas, asked->nodes);
    if (asked->stages > 1 || asked->device[0] != '\0' || replicas == 0 ||
        hosts_read(up->dir, &hosts, &error) != STATUS_OK || hosts.count > 0) {
        return 0;
    }
    const uint64_t shared = MIN_OF(needs->shareable_bytes, needs->fixed_bytes); /* they are whole pages */
    return shared - shared / replicas;
}

/* Whether the nodes' shares of this machine hold a replica. On other hosts placement will know. */
static enum status check_memory(const struct up *up, const struct engine_needs *needs, struct error *error)
{
    const struct home_up *asked = &up->asked;
    struct hosts hosts;
    struct host_memory memory;
    enum status status = hosts_read(up->dir, &hosts, error);
    host_memory_read("", &memory);
    if (status != STATUS_OK || up->lives || hosts.count > 0 || asked->device[0] != '\0' || memory.total == 0) {
        return status;
    }
    const double share = (double)memory.total * 0.9 / (double)asked->nodes; /* what placement gives out of a node's */
    const double wanted = (double)up->replica_bytes / (double)asked->stages;
    if (wanted <= share) {
        return STATUS_OK;
    }
    char pool[64] = "";
    if (asked->pool_tokens > 0) {
        snprintf(pool, sizeof(pool), " (%.1f GiB for --pool-tokens)",
                 (double)needs->token_bytes * (1 + needs->kinds.window_blocks) * (double)asked->pool_tokens / GIB);
    }
    return error_set(error, STATUS_LIMIT,
                     "a node needs %.1f GiB of memory for %s%s, and has %.1f GiB, its share of this machine's: "
                     "fewer --nodes, a smaller --pool-tokens or --kv-type int8 would help",
                     wanted / GIB, asked->model_name, pool, share / GIB);
}

static enum status check_model(struct up *up, const struct model_desc *desc, struct error *error)
{
    struct home_up *asked = &up->asked;
    struct engine_needs needs = {0};
    struct engine_config config = {
        .desc = desc, .context_tokens = (uint32_t)asked->context_tokens, .pool_tokens = (uint64_t)asked->pool_tokens};
    up->own_context = asked->context_tokens == 0 && asked->pool_tokens == 0 ? desc->context_tokens : 0;
    config.kv_type = model_facts_kv_type(bytes_of_text(asked->kv_type));
    if (asked->kv_type[0] != '\0' && setting_word_position(SETTING_KV_TYPES, bytes_of_text(asked->kv_type)) < 0) {
        return error_set(error, STATUS_INVALID, "kv_type in up.json must be one of %s", SETTING_KV_TYPES);
    }
    const enum status estimated = engine_estimate(&config, 0, &needs, error);
    up->replica_bytes = needs.fixed_bytes + needs.pool_bytes - shared_elsewhere(up, &needs);
    /* What runs already, this cluster's engines included, takes of the memory that is free. */
    const bool is_final = asked->stages == 1 && asked->device[0] == '\0' && !up->lives;
    return estimated != STATUS_OK && is_final ? estimated : check_memory(up, &needs, error);
}

enum status up_check_fit(struct up *up, struct error *error)
{
    const struct model_options how = {.vocab_only = up->asked.engine[0] != '\0', /* another server judges the rest */
                                      .takes_onnx = strcmp(up->asked.engine, SETTING_ENGINE_ONNX) == 0};
    struct model_desc *desc = NULL;
    enum status status = check_disk(up, error);
    if (status == STATUS_OK && !up->runs) {
        status = check_devices(&up->asked, error);
    }
    if (status != STATUS_OK || up->asked.model_path[0] == '\0') { /* its model was removed */
        return status;
    }
    const struct proto_view_model record = up_record(&up->asked);
    if (settings_are_hosted(&record)) {
        if (!up->asked.is_logged) {
            model_id_of_path(up->asked.model_path, up->asked.model_name, sizeof(up->asked.model_name));
        }
        return STATUS_OK;
    }
    const enum passed_task task = passed_task_named(model_passed_task(up->asked.model_path, up->pass));
    status = model_passed_open(up->asked.model_path, up->pass, &how, &desc, error);
    const bool is_known = up->options->model == NULL && up->asked.is_logged;
    if (status != STATUS_OK && (is_known || (up->runs && up->options->model == NULL))) {
        up->replica_bytes = 0; /* engines may have it open, or the model has another path by now */
        return STATUS_OK;
    }
    if (status == STATUS_OK) {
        up->ask = desc->pooling == MODEL_POOLING_SCORE  ? "/v1/rerank"
                  : desc->pooling != MODEL_POOLING_NONE ? "/v1/embeddings"
                                                        : NULL;
        up->ask = task > PASSED_CHAT ? passed_rows[task].path : up->ask;
        if (!is_known) { /* a model keeps its name when it gets new weights */
            snprintf(up->asked.model_name, sizeof(up->asked.model_name), "%s", desc->id);
            enum status reviewed = task != PASSED_NONE ? STATUS_OK : reviewing_check(desc, NULL, how.vocab_only, error);
            const bool is_attached = up->options->served.values[served_row("url")].list.count > 0;
            if (reviewed == STATUS_OK && how.vocab_only && !how.takes_onnx && !is_attached) {
                reviewed = hub_survey_check(up->asked.model_path, HUB_FOR_OTHERS, error);
            }
            status = up->asked.is_logged ? STATUS_OK : reviewed; /* a cluster that has served it starts again */
        }
        status = how.vocab_only || status != STATUS_OK ? status : check_model(up, desc, error);
        model_close(desc);
    }
    return status;
}
