/* worker/proxy/proxy_stream.c: see proxy_stream.h. */
#include "worker/proxy/proxy_stream.h"

#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "sched/prefix.h"
#include "worker/proxy/answer.h"
#include "worker/proxy/mirror/kv_batch.h"

void proxy_result_free(struct proxy_result *result)
{
    list_remove(&result->node);
    mem_free(result->vector);
    buf_free(&result->piece.json);
    mem_free(result->error);
    mem_free(result);
}

bool proxy_is_refusal(const struct error *error)
{
    const enum status status = error->status;
    return status == STATUS_INVALID || status == STATUS_LIMIT || status == STATUS_UNSUPPORTED ||
           status == STATUS_FULL || status == PASSED_TOO_LARGE || status == PASSED_UNSERVED;
}

void proxy_adapter_name(const uint8_t digest[32], char out[PROXY_ADAPTER_NAME_BYTES])
{
    memcpy(out, KV_BATCH_ADAPTER_PREFIX, sizeof(KV_BATCH_ADAPTER_PREFIX));
    crypto_hex(out + strlen(out), digest, 16);
}

static void *copy_of(const void *items, size_t count, size_t size)
{
    return count > 0 ? mem_dup(items, count * size) : NULL;
}

void proxy_stream_init(struct proxy_stream *stream, const struct target *target, const struct engine_request *request,
                       const struct request_extras *extras, struct list *results)
{
    const struct batch_request *known = &request->stream;
    *stream = (struct proxy_stream){.target = target, .results = results, .request = *request, .extras = *extras};
    stream->ids = mem_realloc_array(NULL, (size_t)known->prompt_tokens + known->max_tokens, sizeof(*known->ids));
    memcpy(stream->ids, known->ids, known->ids_count * sizeof(*known->ids));
    stream->request.stream.ids = stream->ids;
    stream->request.stream.stop_ids = copy_of(known->stop_ids, known->stop_ids_count, sizeof(*known->stop_ids));
    stream->request.rules.biases =
        copy_of(request->rules.biases, request->rules.biases_count, sizeof(*request->rules.biases));
    stream->extras.holder = extras->holder != NULL ? mem_strdup(extras->holder) : NULL;
    if (request->adapter_path != NULL) {
        stream->request.adapter_path = mem_strdup(request->adapter_path);
        proxy_adapter_name(request->adapter, stream->adapter);
        prefix_adapt_key(stream->request.stream.cache_key, request->adapter);
    }
}

void proxy_stream_free(struct proxy_stream *stream)
{
    binding_free(stream->request.binding);
    request_extras_free(&stream->extras);
    mem_free((void *)stream->extras.holder);
    mem_free(stream->ids);
    mem_free(stream->held_end);
    buf_free(&stream->piece);
    resume_release(&stream->resume);
    mem_free((void *)stream->request.adapter_path);
    mem_free((void *)stream->request.stream.stop_ids);
    mem_free((void *)stream->request.rules.biases);
}

size_t proxy_stream_value_max(const struct proxy_stream *stream)
{
    if (stream->call.scores_prompt || stream->call.only_tokenizes) {
        return (size_t)PROXY_PROMPT_SCORES_MAX * PROXY_SCORE_BYTES;
    }
    return MAX_OF(stream->piece.max, (size_t)ANSWER_BYTES_MAX);
}

uint32_t proxy_stream_made(const struct proxy_stream *stream)
{
    return stream->request.stream.ids_count - stream->request.stream.prompt_tokens;
}

uint32_t proxy_stream_uncached(const struct proxy_stream *stream, uint32_t ids_count)
{
    const uint32_t tokens = ids_count + stream->image_tokens;
    return tokens - MIN_OF(stream->cached_tokens, tokens);
}

/* ---- results ---- */

struct proxy_result *proxy_stream_add(struct proxy_stream *stream, enum batch_event_kind kind)
{
    struct proxy_result *result = mem_new(struct proxy_result);
    result->event = (struct batch_event){
        .kind = kind, .handle = stream->request.stream.handle, .cached_tokens = proxy_stream_billed_cached(stream)};
    result->begun_us = stream->begun_us;
    list_push_back(stream->results, &result->node);
    return result;
}

struct proxy_result *proxy_stream_finish(struct proxy_stream *stream, enum batch_finish finish)
{
    struct proxy_result *result = proxy_stream_add(stream, BATCH_FINISHED);
    stream->end = KIND_GOES_ON;
    result->cut_part = stream->resume.part;
    result->event.finish = finish;
    result->event.completion_tokens = proxy_stream_made(stream);
    result->event.is_cached_unseen = !stream->was_told_cached && !stream->is_guess_from_events;
    return result;
}

enum proxy_next proxy_corrupt(struct error *error, const char *what)
{
    (void)error_set(error, STATUS_CORRUPT, "%s", what);
    return PROXY_FAILED;
}
