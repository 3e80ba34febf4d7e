/* worker/shell/submits.c: a router's submit as a command for the engine's thread, which outlives the frame. */
#include <stdio.h>
#include <string.h>

#include "base/file.h"
#include "base/mem.h"
#include "base/recall.h"
#include "proto/settings.h"
#include "worker/engine/ranks.h"
#include "worker/proxy/shell/foreign_transfer.h"
#include "worker/shell/shell.h"

/* The biases are the command's. */
static struct adjust_rules rules_of(const struct proto_submit *submit, struct command *command)
{
    command->biases = mem_new_array(struct adjust_bias, submit->biases_count);
    for (size_t i = 0; i < submit->biases_count; i++) {
        command->biases[i] =
            (struct adjust_bias){.id = (uint32_t)submit->biases[i].id, .bias = (float)submit->biases[i].bias};
    }
    return (struct adjust_rules){.presence = (float)submit->sampling.presence_penalty,
                                 .frequency = (float)submit->sampling.frequency_penalty,
                                 .repetition = (float)submit->sampling.repetition_penalty,
                                 .min_tokens = (uint32_t)submit->sampling.min_tokens,
                                 .biases = command->biases,
                                 .biases_count = (uint32_t)submit->biases_count};
}

bool shell_adapts(const struct shell *shell)
{
    const struct shell_options *options = &shell->options;
    bool is_enabled = shell->kind == NULL ? options->device == NULL : options->url != NULL;
    for (size_t i = 0; i < options->engine_args.count; i++) {
        is_enabled = is_enabled || strcmp(options->engine_args.items[i], SETTING_ADAPTING_ARGUMENT) == 0;
    }
    return is_enabled && options->adapters != NULL && (shell->kind == NULL || shell->kind->adapter_load_path != NULL);
}

/* A server that others run does not see this node's copy. */
static char *adapter_path_of(const struct shell *shell, const struct proto_submit *submit)
{
    return shell->options.url != NULL
               ? mem_strndup((const char *)submit->adapter_path.data, submit->adapter_path.length)
               : adapter_place(shell->options.adapters, submit->adapter.data);
}

enum status shell_check_adapter(const struct shell *shell, const struct proto_submit *submit, struct error *error)
{
    if (submit->adapter.length == 0) {
        return STATUS_OK;
    }
    if (submit->adapter.length != ADAPTER_DIGEST_BYTES || submit->adapter_path.length == 0) {
        return error_set(error, STATUS_INVALID, "an adapter needs a digest of %d bytes and a path",
                         ADAPTER_DIGEST_BYTES);
    }
    if (!shell_adapts(shell)) {
        return error_set(error, STATUS_UNSUPPORTED, "this engine applies no LoRA adapters");
    }
    char *path = adapter_path_of(shell, submit);
    const bool is_here = shell->options.url != NULL || file_exists(path);
    mem_free(path);
    return is_here ? STATUS_OK : error_set(error, STATUS_BUSY, "the adapter has not reached this node yet");
}

void *shell_complete_ids(struct shell *shell, struct proto_submit *submit)
{
    enum { KEPT_IDS_MIN = 4096 };
    const size_t known_bytes = submit->known_ids * sizeof(*submit->ids);
    const void *known = recall_named(shell->prompts, submit->cache_key, submit->known_name, known_bytes);
    uint32_t *ids = NULL;
    if (known != NULL) {
        ids = mem_realloc_array(NULL, submit->known_ids + submit->ids_count, sizeof(*ids));
        memcpy(mempcpy(ids, known, known_bytes), submit->ids_count > 0 ? submit->ids : known,
               submit->ids_count * sizeof(*ids));
        submit->ids = ids;
        submit->ids_count += submit->known_ids;
        submit->known_ids = 0;
    }
    if (submit->known_ids == 0 && submit->ids_count >= KEPT_IDS_MIN &&
        submit->ids_count <= shell->info.context_tokens) {
        const struct bytes prompt = bytes_of(submit->ids, submit->ids_count * sizeof(*ids));
        recall_put(shell->prompts, submit->cache_key, &prompt, 1);
    }
    return ids;
}

static struct fair_claim claim_of(const struct proto_submit *submit)
{
    return (struct fair_claim){.tier = submit->tier > 0 ? (enum fair_class)(submit->tier - 1) : FAIR_DEFAULT,
                               .weight = (uint32_t)submit->weight,
                               .tenant = load_u64le(submit->cache_key.data),
                               .key = submit->key,
                               .pauses = submit->pauses && !submit->alone && !submit->scores_prompt,
                               .key_streams = (uint32_t)submit->key_streams,
                               .waited_s = (double)submit->waited_ms / 1e3,
                               .paused_s = (double)submit->paused_ms / 1e3};
}

struct command *shell_command(const struct shell *shell, const struct proto_submit *submit, uint64_t handle)
{
    struct command *command = mem_realloc_array(
        NULL, sizeof(*command) + (submit->ids_count + submit->prediction_count) * sizeof(*submit->ids), 1);
    memset(command, 0, sizeof(*command));
    if (submit->ids_count > 0) { /* absent arrays are NULL */
        memcpy(command->ids, submit->ids, submit->ids_count * sizeof(*submit->ids));
    }
    if (submit->prediction_count > 0) {
        memcpy(command->ids + submit->ids_count, submit->prediction, submit->prediction_count * sizeof(*submit->ids));
    }
    if (submit->stop_ids_count > 0) {
        memcpy(command->stop_ids, submit->stop_ids, submit->stop_ids_count * sizeof(*submit->stop_ids));
    }
    command->kind = COMMAND_SUBMIT;
    command->handle = handle;
    command->extras =
        (struct request_extras){.beside_tokens = submit->beside_tokens, .takes_groups = submit->takes_groups};
    command->request =
        (struct engine_request){.stream = {.handle = handle,
                                           .ids = command->ids,
                                           .ids_count = (uint32_t)submit->ids_count,
                                           .prompt_tokens = (uint32_t)submit->prompt_tokens,
                                           .max_tokens = (uint32_t)submit->max_tokens,
                                           .stop_ids = command->stop_ids,
                                           .stop_ids_count = (uint32_t)submit->stop_ids_count,
                                           .claim = claim_of(submit),
                                           .priority = (uint8_t)submit->priority,
                                           .queued_behind = (uint32_t)submit->queued_behind,
                                           .ignore_eos = submit->ignore_eos},
                                .sampling = {.temperature = (float)submit->sampling.temperature,
                                             .top_k = (uint32_t)submit->sampling.top_k,
                                             .top_p = submit->sampling.top_p == 0 ? 1 : (float)submit->sampling.top_p,
                                             .min_p = (float)submit->sampling.min_p,
                                             .seed = submit->sampling.seed,
                                             .choice = (uint32_t)submit->choice},
                                .pooling = {(uint32_t)submit->unpooled, submit->keeps_norm},
                                .rules = rules_of(submit, command),
                                .is_unseeded = submit->sampling.is_unseeded,
                                .scores = (uint32_t)submit->scores,
                                .scores_prompt = submit->scores_prompt,
                                .prediction = command->ids + submit->ids_count,
                                .prediction_count = (uint32_t)submit->prediction_count};
    memcpy(command->request.stream.cache_key, submit->cache_key.data, sizeof(command->request.stream.cache_key));
    command->request.stream.marks_count = (uint32_t)MIN_OF(submit->pins_count, (size_t)PINS_MARKS_MAX);
    command->request.stream.pins_permille = (uint32_t)submit->pins_permille;
    for (uint32_t i = 0; i < command->request.stream.marks_count; i++) {
        command->request.stream.marks[i] =
            (struct pins_mark){.tokens = (uint32_t)submit->pins[i].tokens, .ttl_s = (uint32_t)submit->pins[i].ttl_s};
    }
    if (submit->adapter.length > 0) {
        command->request.adapter_path = shell->peers != NULL
                                            ? adapter_place(FOREIGN_ADAPTERS_LINK, submit->adapter.data)
                                            : adapter_path_of(shell, submit);
        memcpy(command->request.adapter, submit->adapter.data, sizeof(command->request.adapter));
    }
    command->holders_count = (uint32_t)MIN_OF(submit->holders_count, (size_t)COMMAND_HOLDERS_MAX);
    for (uint32_t i = 0; i < command->holders_count; i++) {
        const struct proto_holder *holder = &submit->holders[i];
        struct command_holder *to = &command->holders[i];
        snprintf(to->replica, sizeof(to->replica), "%.*s", (int)holder->replica.length,
                 (const char *)holder->replica.data);
        to->blocks = (uint32_t)holder->blocks;
        if (shell->peers != NULL && command->extras.holder == NULL && peers_can_pull(shell->peers, to->replica)) {
            command->extras.holder = to->replica;
            command->extras.held_tokens =
                (uint32_t)MIN_OF(holder->blocks * KV_BLOCK_TOKENS, (uint64_t)submit->ids_count);
        }
    }
    return command;
}
