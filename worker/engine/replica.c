/* replica: see replica.h. */
#include "worker/engine/replica.h"

#include "base/check.h"
#include "base/crypto.h"
#include "worker/engine/drafter.h"

enum { WARM_UP_PROMPT = 64, WARM_UP_TOKENS = 4 };

/* The replica without its engine; *config gets its models. */
static enum status open_models(const char *path, const char *draft_path, struct engine_config *config,
                               struct replica *out, struct error *error)
{
    *out = (struct replica){0};
    enum status status =
        model_open(path, &(struct model_options){.takes_onnx = config->onnx != NULL}, &out->desc, error);
    if (status == STATUS_OK && draft_path != NULL)
        status = drafter_read(draft_path, &out->draft, error);
    config->desc = out->desc;
    config->draft = out->draft;
    return status;
}

enum status replica_load(const char *path, const char *draft_path, const struct engine_config *config,
                         struct replica *out, struct error *error)
{
    struct engine_config own = *config;
    enum status status = open_models(path, draft_path, &own, out, error);
    if (status == STATUS_OK)
        status = engine_open(&own, &out->engine, error);
    if (status != STATUS_OK)
        replica_close(out);
    return status;
}

enum status replica_estimate(const char *path, const char *draft_path, const struct engine_config *config,
                             unsigned stage, struct engine_needs *out, struct error *error)
{
    struct engine_config own = *config;
    struct replica replica;
    *out = (struct engine_needs){0};
    enum status status = open_models(path, stage == 0 ? draft_path : NULL, &own, &replica, error);
    if (status == STATUS_OK)
        status = engine_estimate(&own, stage, out, error);
    replica_close(&replica);
    return status;
}

void replica_close(struct replica *replica)
{
    engine_close(replica->engine);
    if (replica->desc != NULL)
        model_close(replica->desc);
    if (replica->draft != NULL)
        model_close(replica->draft);
    *replica = (struct replica){0};
}

enum status replica_warm_up(struct replica *replica, uint64_t (*clock_us)(void), struct error *error)
{
    const struct engine_info *info = engine_info(replica->engine);
    uint32_t ids[WARM_UP_PROMPT];
    uint32_t count = info->context_tokens > WARM_UP_PROMPT + WARM_UP_TOKENS ? WARM_UP_PROMPT : 1;
    if (info->context_tokens < 1 + WARM_UP_TOKENS)
        return STATUS_OK;
    for (uint32_t i = 0; i < count; i++)
        ids[i] = i % info->vocab_size;
    struct engine_request request = {.stream = {.ids = ids,
                                                .ids_count = count,
                                                .prompt_tokens = count,
                                                .max_tokens = info->vector_length > 0 ? 1 : WARM_UP_TOKENS,
                                                .ignore_eos = true},
                                     .sampling = {.top_p = 1}};
    crypto_random(request.stream.cache_key, sizeof(request.stream.cache_key)); /* nobody finds its blocks */
    enum status status = engine_submit(replica->engine, &request, error);
    while (status == STATUS_OK && !engine_idle(replica->engine)) {
        struct engine_step step;
        status = engine_step(replica->engine, clock_us, &step, error);
    }
    return status;
}

void replica_model_name(const char *path, char *out, size_t out_length)
{
    model_id_of_path(path, out, out_length);
}
