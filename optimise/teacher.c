/* teacher: see teacher.h. A stream's handle is the number of its example, from 1. */
#include "optimise/teacher.h"

#include <math.h>
#include <stdio.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/hash.h"
#include "base/mem.h"
#include "worker/engine/engine.h"

enum { GROUP = 32 /* answers in an entry of the store */, STREAMS = 48, ENTRY_BYTES_MAX = 1 << 30 };

/* Changes whenever the same input would give other entries. */
static const char METHOD[] = "shoal distill answers 1";

void teacher_key(const struct teacher_config *config, uint8_t out[TEACHER_KEY_BYTES])
{
    const struct corpus *prompts = config->prompts;
    uint8_t files[32] = {0};
    char settings[128];
    (void)model_files_id(config->desc, files);
    (void)snprintf(settings, sizeof(settings), "%s %u %u %a %llu", METHOD, config->max_tokens, config->context,
                   (double)config->temperature, (unsigned long long)(config->temperature > 0 ? config->seed : 0));
    const struct bytes parts[] = {bytes_of_text(settings), bytes_of(config->desc->hash, sizeof(config->desc->hash)),
                                  bytes_of(files, sizeof(files)),
                                  bytes_of(prompts->ids.data, prompts->ids.count * sizeof(uint32_t)),
                                  bytes_of(prompts->chunks, prompts->count * sizeof(struct corpus_chunk))};
    crypto_blake2b(out, (struct bytes){0}, parts, COUNT_OF(parts));
}

bool teacher_is_end(const struct model_desc *desc, uint32_t id)
{
    bool is_end = false;
    for (size_t i = 0; i < desc->eos_count; i++) {
        is_end |= id == desc->eos_ids[i];
    }
    return is_end;
}

void teacher_free_examples(struct example *examples, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        mem_free(examples[i].answer);
        examples[i].answer = NULL;
        examples[i].answer_count = 0;
    }
}

static uint32_t answer_max(const struct teacher_config *config, const struct example *example)
{
    return MIN_OF(config->max_tokens, config->context - example->prompt_count);
}

/* ---- the store's entries ---- */

void teacher_write_answers(const struct example *examples, size_t count, struct buf *out)
{
    uint8_t number[4];
    for (const struct example *example = examples; example < examples + count; example++) {
        store_u32le(number, example->answer_count);
        buf_append(out, number, sizeof(number));
        buf_append(out, example->answer, example->answer_count * sizeof(struct example_token));
    }
    store_u32le(number, hash_crc32c(0, out->data, out->length));
    buf_append(out, number, sizeof(number));
}

bool teacher_read_answers(const struct teacher_config *config, struct bytes entry, struct example *examples,
                          size_t count)
{
    size_t at = 0, done = 0;
    for (; done < count && entry.length - at >= 4; done++) {
        const uint32_t tokens = load_u32le(entry.data + at);
        const size_t bytes = tokens * sizeof(struct example_token);
        if (tokens == 0 || tokens > answer_max(config, &examples[done]) || entry.length - at - 4 < bytes) {
            break;
        }
        examples[done].answer = mem_dup(entry.data + at + 4, bytes);
        examples[done].answer_count = tokens;
        at += 4 + bytes;
    }
    const bool is_whole =
        done == count && entry.length - at == 4 && load_u32le(entry.data + at) == hash_crc32c(0, entry.data, at);
    if (!is_whole) {
        teacher_free_examples(examples, done);
    }
    return is_whole;
}

struct work {
    const struct teacher_config *config;
    const struct store *store;
    struct example *examples;
    size_t count, done;
    size_t *missing; /* by group: its answers that are not finished */
    struct engine *engine;
    size_t running, running_tokens; /* streams, and their answers so far */
};

static size_t group_size(const struct work *work, size_t group)
{
    return MIN_OF(work->count - group * GROUP, (size_t)GROUP);
}

static const char *group_name(size_t group, char out[32])
{
    (void)snprintf(out, 32, "answers.%zu", group);
    return out;
}

static void recall_group(struct work *work, size_t group)
{
    const size_t size = group_size(work, group);
    char name[32];
    struct file_map map = {0};
    const bool is_there =
        store_map(work->store, group_name(group, name), STORE_ANY_LENGTH, &map) &&
        teacher_read_answers(work->config, bytes_of(map.data, map.length), work->examples + group * GROUP, size);
    file_unmap(&map);
    work->missing[group] = is_there ? 0 : size;
    work->done += size - work->missing[group];
}

static enum status keep_group(const struct work *work, size_t group, struct error *error)
{
    char name[32];
    struct buf entry;
    buf_init(&entry, ENTRY_BYTES_MAX);
    teacher_write_answers(work->examples + group * GROUP, group_size(work, group), &entry);
    const enum status status = store_put(work->store, group_name(group, name), buf_bytes(&entry), error);
    buf_free(&entry);
    return status;
}

/* ---- answering ---- */

static enum status submit(struct work *work, size_t index, struct error *error)
{
    const struct teacher_config *config = work->config;
    struct example *example = &work->examples[index];
    /* The end token is part of what the student learns, so the stream is ended here and not by the engine. */
    const struct engine_request request = {
        .stream = {.handle = index + 1,
                   .ids = example->prompt,
                   .ids_count = example->prompt_count,
                   .prompt_tokens = example->prompt_count,
                   .max_tokens = answer_max(config, example),
                   .ignore_eos = true},
        .sampling = {.temperature = config->temperature, .top_p = 1, .seed = config->seed + index},
        .scores = 1 + EXAMPLE_TOP};
    example->answer = mem_new_array(struct example_token, request.stream.max_tokens);
    work->running++;
    return engine_submit(work->engine, &request, error);
}

static enum status take_token(struct work *work, const struct batch_event *event, const struct plan_scores *scores,
                              struct error *error)
{
    struct example *example = &work->examples[event->handle - 1];
    CHECK(scores != NULL && example->answer_count < answer_max(work->config, example));
    struct example_token *token = &example->answer[example->answer_count++];
    work->running_tokens++;
    token->id = event->id;
    for (size_t i = 0; i < EXAMPLE_TOP; i++) {
        token->top[i] = 1 + i < scores->count ? scores->ids[1 + i] : UINT32_MAX;
        token->probabilities[i] = 1 + i < scores->count ? expf(scores->logprobs[1 + i]) : 0;
    }
    if (!(token->probabilities[0] > 0)) {
        return error_set(error, STATUS_CORRUPT, "%s computes logits that are not numbers: its weights are damaged",
                         work->config->desc->path);
    }
    if (teacher_is_end(work->config->desc, event->id)) {
        engine_cancel(work->engine, event->handle);
    }
    return STATUS_OK;
}

static enum status finish(struct work *work, size_t index, struct error *error)
{
    struct example *example = &work->examples[index];
    struct example_token *oversized = example->answer;
    example->answer = mem_dup(oversized, example->answer_count * sizeof(*oversized));
    mem_free(oversized);
    work->running--;
    work->running_tokens -= example->answer_count;
    work->done++;
    return --work->missing[index / GROUP] == 0 ? keep_group(work, index / GROUP, error) : STATUS_OK;
}

static enum status step(struct work *work, struct error *error)
{
    struct engine_step out;
    size_t next_score = 0;
    enum status status = engine_step(work->engine, NULL, &out, error);
    for (size_t i = 0; status == STATUS_OK && i < out.events_count; i++) {
        const struct batch_event *event = &out.events[i];
        status =
            event->kind == BATCH_TOKEN
                ? take_token(work, event, engine_scores_of(out.scores, out.scores_count, event, &next_score), error)
                : finish(work, event->handle - 1, error);
    }
    return status;
}

static enum status answer_missing(struct work *work, const struct progress *progress, struct error *error)
{
    const struct teacher_config *config = work->config;
    const struct corpus *prompts = config->prompts;
    const uint32_t context = MIN_OF(config->context, prompts->longest + config->max_tokens);
    const uint64_t usual = MIN_OF(prompts->ids.count / prompts->count + config->max_tokens, (size_t)context);
    const struct engine_config engine = {.desc = config->desc,
                                         .never_drafts = true,
                                         .device = config->device,
                                         .threads = config->threads,
                                         .kv_type = DECODER_KV_F16,
                                         .pool_tokens = context + STREAMS * (usual + DECODER_BLOCK_TOKENS),
                                         .context_tokens = context,
                                         .streams_max = STREAMS};
    enum status status = engine_open(&engine, &work->engine, error);
    for (size_t next = 0; status == STATUS_OK && work->done < work->count;) {
        if (next < work->count && work->running < STREAMS) {
            status = work->examples[next].answer == NULL ? submit(work, next, error) : STATUS_OK;
            next++;
        } else {
            const size_t begun = work->running_tokens / config->max_tokens; /* a batch's answers end together */
            progress_tell(progress, "the teacher is answering prompt", MIN_OF(work->done + begun, work->count - 1),
                          work->count);
            status = step(work, error);
        }
    }
    if (work->engine != NULL) {
        engine_close(work->engine);
    }
    model_release(config->desc, NULL, 0);
    return status;
}

enum status teacher_answer(const struct teacher_config *config, const struct store *store,
                           const struct progress *progress, struct example *examples, struct error *error)
{
    const struct corpus *prompts = config->prompts;
    const size_t groups = (prompts->count + GROUP - 1) / GROUP;
    struct work work = {.config = config,
                        .store = store,
                        .examples = examples,
                        .count = prompts->count,
                        .missing = mem_new_array(size_t, groups)};
    CHECK(prompts->longest < config->context);
    for (size_t i = 0; i < prompts->count; i++) {
        examples[i].prompt = prompts->ids.data + prompts->chunks[i].at;
        examples[i].prompt_count = prompts->chunks[i].count;
    }
    for (size_t group = 0; group < groups; group++) {
        recall_group(&work, group);
    }
    const enum status status = work.done < work.count ? answer_missing(&work, progress, error) : STATUS_OK;
    mem_free(work.missing);
    return status;
}
