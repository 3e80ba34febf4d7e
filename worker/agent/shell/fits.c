/* worker/agent/shell/fits.c: whether the LoRA adapters fit the engines that run here. Only a node is sure to have the files of
 * both. Each pair is compared once, on a thread, while the engine loads; heartbeats name those that are open or don't fit, and
 * the leader decides (coordinator/control/control_adapters.c).
 *
 * What can't be read counts as fitting: the engine then says itself what is wrong. */
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "model/formats/adapter.h"
#include "net/background.h"
#include "worker/agent/shell/shell.h"

enum { ID_BYTES = PROTO_FILES_ID_BYTES / 2, JOB_PAIRS_MAX = 8, ADAPTER_MIB_DEFAULT = 1024 };

/* A version of an adapter, and a replica of its base. */
struct shell_fit {
    char replica[129];
    uint64_t epoch;
    char files[PROTO_FILES_ID_BYTES];
    uint8_t id[ID_BYTES], digest[ADAPTER_DIGEST_BYTES];
    bool is_checked;
    char reason[401]; /* "": it fits */
};

/* The thread has it while it has pairs. */
struct shell_fit_job {
    struct list node;
    struct agent_job base;
    struct shell_fit pairs[JOB_PAIRS_MAX];
    size_t count;
};

/* Other servers know more kinds of adapters than shoal does, so only wrong shapes count against theirs. */
static bool misfits(const char *path, const struct agent_job *base, const struct model_desc *desc, struct error *error)
{
    const bool is_own = base->kind[0] == '\0';
    const uint64_t mib = base->adapter_mib > 0 ? base->adapter_mib : ADAPTER_MIB_DEFAULT;
    struct adapter *adapter = NULL;
    if (is_own && adapter_bytes_at(path) > mib << 20) {
        (void)error_set(error, STATUS_LIMIT, "the adapter takes more than --adapter-mib, which is %u", (unsigned)mib);
        return true;
    }
    enum status status = adapter_open(path, NULL, &adapter, error);
    const bool is_open = status == STATUS_OK;
    if (is_open) {
        status = adapter_check(adapter, desc, error);
        adapter_close(adapter);
    }
    return (is_open && status == STATUS_INVALID) || (is_own && status == STATUS_UNSUPPORTED);
}

static void compare(void *context, struct list *node)
{
    const struct shell *shell = context;
    struct shell_fit_job *job = LIST_ENTRY(node, struct shell_fit_job, node);
    struct model_desc *desc = NULL;
    struct error error = {0};
    if (model_open(job->base.opens[0] != '\0' ? job->base.opens : job->base.path, NULL, &desc, &error) != STATUS_OK) {
        return;
    }
    for (struct shell_fit *pair = job->pairs; pair < job->pairs + job->count; pair++) {
        char *path = adapter_place(shell->adapters.folder, pair->digest);
        if (misfits(path, &job->base, desc, &error)) {
            LOG_W("agent", "adapter_misfit", "job=%s detail=%s", job->base.name, log_quoted(error.text));
            shell_adapter_reason(pair->reason, sizeof(pair->reason), error.text);
        }
        mem_free(path);
    }
    model_close(desc);
}

static struct shell_fit *find(const struct shell_fits *fits, const struct shell_fit *pair)
{
    for (size_t i = 0; i < fits->count; i++) {
        struct shell_fit *known = &fits->list[i];
        if (known->epoch == pair->epoch && strcmp(known->files, pair->files) == 0 &&
            strcmp(known->replica, pair->replica) == 0) {
            return known;
        }
    }
    return NULL;
}

static void take_results(void *context, struct list *node)
{
    struct shell *shell = context;
    struct shell_fit_job *job = LIST_ENTRY(node, struct shell_fit_job, node);
    for (size_t i = 0; i < job->count; i++) {
        struct shell_fit *known = find(&shell->fits, &job->pairs[i]);
        if (known != NULL) {
            *known = job->pairs[i];
            known->is_checked = true;
        }
    }
    job->count = 0;
    shell_fits_tick(shell);
}

void shell_take_fits(struct shell *shell, const struct proto_assign *assign)
{
    struct shell_fits before = shell->fits, *fits = &shell->fits;
    size_t capacity = 0;
    fits->list = NULL;
    fits->count = 0;
    for (size_t n = 0; n < assign->adapters_count * assign->assignments_count; n++) {
        const struct proto_assigned_adapter *adapter = &assign->adapters[n / assign->assignments_count];
        const struct proto_assignment *base = &assign->assignments[n % assign->assignments_count];
        if (!bytes_equal(adapter->base, base->model) || base->stage > 0 || base->url.length > 0) {
            continue;
        }
        struct shell_fit pair = {.epoch = base->epoch};
        bytes_to_text(pair.replica, sizeof(pair.replica), base->replica);
        proto_files_id(adapter->files, pair.files);
        proto_files_digest(adapter->files, pair.digest);
        if (crypto_unhex(pair.id, ID_BYTES, pair.files) == STATUS_OK && find(fits, &pair) == NULL) {
            const struct shell_fit *known = find(&before, &pair);
            ARRAY_RESERVE(fits->list, capacity, fits->count + 1);
            fits->list[fits->count++] = known != NULL ? *known : pair;
        }
    }
    mem_free(before.list);
    shell_fits_tick(shell);
}

/* The job of the pair's engine, if the two can be compared now and have not been; else NULL. */
static const struct agent_job *due_base(const struct shell *shell, const struct shell_fit *pair)
{
    for (size_t i = 0; !pair->is_checked && i < shell->agent.engines_count; i++) {
        const struct agent_engine *engine = shell->agent.engines[i];
        if (engine->pid != 0 && engine->running.epoch == pair->epoch &&
            strcmp(engine->running.replica, pair->replica) == 0) {
            return shell_adapter_is_here(shell, pair->files) ? &engine->running : NULL;
        }
    }
    return NULL;
}

void shell_fits_tick(struct shell *shell)
{
    struct shell_fits *fits = &shell->fits;
    const struct agent_job *chosen = NULL;
    if (fits->count == 0 || shell->stopping || (fits->job != NULL && fits->job->count > 0)) {
        return;
    }
    if (fits->job == NULL) {
        fits->job = mem_new(struct shell_fit_job);
        fits->thread = background_open(
            &(struct background_config){.context = shell, .run = compare, .done = take_results, .loop = &shell->loop});
        buf_init(&fits->unchecked, PROTO_FRAME_BYTES_MAX);
    }
    for (size_t i = 0; i < fits->count && fits->job->count < JOB_PAIRS_MAX; i++) {
        const struct agent_job *base = due_base(shell, &fits->list[i]);
        if (base != NULL && (chosen == NULL || base == chosen)) {
            chosen = base;
            fits->job->pairs[fits->job->count++] = fits->list[i];
        }
    }
    if (chosen != NULL) {
        fits->job->base = *chosen;
        background_add(fits->thread, &fits->job->node);
    }
}

void shell_close_fits(struct shell *shell)
{
    if (shell->fits.job != NULL) {
        background_close(shell->fits.thread);
        buf_free(&shell->fits.unchecked);
    }
    mem_free(shell->fits.job);
    mem_free(shell->fits.list);
}

void shell_fits_tell(struct shell *shell, struct proto_adapter_misfit *list, struct proto_heartbeat *heartbeat)
{
    struct shell_fits *fits = &shell->fits;
    if (fits->job == NULL) {
        return;
    }
    buf_clear(&fits->unchecked);
    heartbeat->adapter_misfits = list;
    for (size_t i = 0; i < fits->count; i++) {
        const struct shell_fit *pair = &fits->list[i];
        if (due_base(shell, pair) != NULL && !proto_files_listed(buf_bytes(&fits->unchecked), pair->files)) {
            buf_append(&fits->unchecked, pair->id, ID_BYTES);
        } else if (pair->reason[0] != '\0' && heartbeat->adapter_misfits_count < SHELL_ADAPTER_MISFITS_MAX) {
            list[heartbeat->adapter_misfits_count++] =
                (struct proto_adapter_misfit){.files = bytes_of(pair->id, ID_BYTES),
                                              .replica = bytes_of_text(pair->replica),
                                              .epoch = pair->epoch,
                                              .reason = bytes_of_text(pair->reason)};
        }
    }
    heartbeat->adapters_unchecked = buf_bytes(&fits->unchecked);
}
