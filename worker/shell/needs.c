/* worker/shell/needs.c: see needs.h. */
#include "worker/shell/needs.h"

#include <fcntl.h>
#include <stdio.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/json/writer.h"
#include "base/log.h"
#include "worker/engine/replica.h"

enum { TEXT_MAX = 64 << 10 };

static enum status reckon(const struct shell_options *options, struct engine_needs *needs, struct error *error)
{
    const int pool_file = options->pool_file != NULL ? open(options->pool_file, O_RDONLY | O_CLOEXEC) : 0;
    const struct engine_config config = {.device = options->device,
                                         .device_bytes = (uint64_t)options->gpu_memory_mib << 20,
                                         .never_drafts = !options->speculates,
                                         .threads = (unsigned)options->threads,
                                         .kv_type = (enum decoder_kv_type)options->kv_type,
                                         .attention = (enum decoder_attention)options->attention,
                                         .pool_tokens = (uint64_t)options->pool_tokens,
                                         .context_tokens = (uint32_t)options->context,
                                         .streams_max = (uint32_t)options->streams,
                                         .step_tokens_max = (uint32_t)options->step_tokens,
                                         .ranks = (unsigned)options->ranks,
                                         .stages = (unsigned)options->stages,
                                         .pool_file = MAX_OF(pool_file, 0)};
    return replica_estimate(options->model, options->draft, &config, (unsigned)options->stage, needs, error);
}

int needs_write(const struct shell_options *options)
{
    struct engine_needs needs = {0};
    struct error error = {0};
    struct buf text;
    const enum status reckoned = reckon(options, &needs, &error);
    /* A device has a copy of its own, and stages of different replicas are seldom the same slices. */
    const uint64_t shared = options->device == NULL && options->stages <= 1 ? needs.shareable_bytes : 0;
    buf_init(&text, TEXT_MAX);
    struct json_writer json = json_writer_of(&text, JSON_SPACED);
    json_begin_object(&json, NULL);
    json_add_count(&json, "work_bytes", needs.fixed_bytes - MIN_OF(shared, needs.fixed_bytes));
    json_add_count(&json, "pool_bytes", needs.pool_bytes);
    json_add_count(&json, "shared_bytes", shared);
    if (reckoned != STATUS_OK)
        json_add_text(&json, "problem", error.text);
    json_end(&json);
    buf_append_u8(&text, '\n');
    FILE *file = fopen(options->needs, "we");
    const bool written = file != NULL && fwrite(text.data, 1, text.length, file) == text.length;
    const bool closed = file != NULL && fclose(file) == 0;
    if (!written || !closed)
        LOG_E("engine", "needs_unwritten", "path=%s errno=%m", log_quoted(options->needs));
    buf_free(&text);
    return written && closed ? 0 : 1;
}
