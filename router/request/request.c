/* request: see request.h. */
#include "router/request/request.h"

#include <stdlib.h>
#include <string.h>

#include "base/arena.h"
#include "base/check.h"
#include "base/format.h"
#include "base/mem.h"
#include "router/request/resume_state.h"
#include "router/request/spans.h"
#include "router/request/stream.h"
#include "sched/prefix.h"

struct request *request_new(uint64_t number, uint64_t now_us)
{
    struct request *request = mem_new(struct request);
    list_init(&request->node);
    request->number = number;
    request->arrived_us = now_us;
    list_init(&request->due);
    return request;
}

static void close_answer(struct openai_answer *answer)
{
    json_free(answer->call_ids);
    if (answer->state != NULL) {
        answer->dialect->close(answer->state);
    }
}

static void free_models_part(struct request *request)
{
    for (size_t i = 0; i < request->streams_count; i++) {
        stream_free(request->streams[i]);
    }
    mem_free(request->streams);
    bound_free(&request->bound);
    ids_free(&request->prediction);
    passed_bodies_free(request->passed.bodies, request->passed.count);
    text_model_drop(request->words);
    mem_free(request->adapter.path);
}

void request_rewind(struct request *request)
{
    CHECK(!request->working);
    free_models_part(request);
    request->state = REQUEST_READING;
    request->streams = NULL;
    request->streams_count = request->streams_open = request->streams_entered = 0;
    request->is_started = false;
    request->sizes.echo_bytes = request->sizes.bodies_bytes = request->sizes.vector_length = 0;
    request->held_us = 0;
    request->words = NULL;
    request->bound = (struct bound){0};
    request->prediction = (struct ids){0};
    request->passed = (struct request_passed){0};
    request->purchase = (struct request_purchase){0};
    request->asked.passed.relayed_as = (struct bytes){0};
    request->adapter = (struct request_adapter){0};
    const struct request_signals named = request->signals;
    request->signals = (struct request_signals){
        .is_continued = named.is_continued, .beginning = named.beginning, .chat = named.chat, .alias = named.alias};
    request->watch = (struct request_watch){0};
    request->events.is_on = false; /* they derive from its ID, which follows its model and version */
    request->asked.sampling = request->admission.sampling;
    request->asked.tool_format = request->admission.tool_format;
    request->asked.reasoning_format = request->admission.reasoning_format;
    request->admission.waits = request->admission.may_fall_back = false;
}

void request_free(struct request *request)
{
    CHECK(!request->working && request->money == NULL && request->limited == NULL);
    list_remove(&request->node);
    list_remove(&request->due);
    free_models_part(request);
    openai_request_free(&request->asked);
    close_answer(&request->answer);
    resume_free(request->resume);
    spans_free(request->spans);
    if (request->record != NULL) {
        arena_free(request->record);
        mem_free(request->record);
    }
    mem_free(request);
}

void request_set_model(struct request *request, const struct proto_view_model *model)
{
    const struct bytes host = model->base.length > 0 ? model->base : model->name;
    (void)format_into(request->model, sizeof(request->model), "%.*s", (int)model->name.length,
                      (const char *)model->name.data);
    (void)format_into(request->host, sizeof(request->host), "%.*s", (int)host.length, (const char *)host.data);
}

void request_set_adapter(struct request *request, struct bytes path, const uint8_t digest[32], uint64_t version)
{
    mem_free(request->adapter.path);
    request->adapter =
        (struct request_adapter){.path = mem_strndup((const char *)path.data, path.length), .version = version};
    memcpy(request->adapter.digest, digest, sizeof(request->adapter.digest));
}

void request_block_key(const struct request *request, const uint8_t key[32], uint64_t generation, uint8_t out[32])
{
    memcpy(out, key, sizeof(request->keys.cache));
    prefix_renew_key(out, generation);
    if (request->adapter.path != NULL) {
        prefix_adapt_key(out, request->adapter.digest);
    }
}

enum {
    SALT_AT = 8
}; /* in a cache key: after the bytes that name the tenant, and before the generation's (sched/prefix.h) */

void request_set_keys(struct request *request, const struct proto_view_model *host)
{
    prefix_cache_key(request->keys.cache, request->keys.tenant_secret, request->host);
    memcpy(request->keys.salted, request->keys.cache, sizeof(request->keys.salted));
    store_u64le(request->keys.salted + SALT_AT, load_u64le(request->keys.cache + SALT_AT) ^ request->keys.salt);
    request->keys.generation = host != NULL ? host->cache_generation : 0;
    request_block_key(request, request->keys.salted, request->keys.generation, request->keys.blocks);
}

uint64_t request_salt_of(const struct request *request, struct bytes submitted_key)
{
    uint8_t plain[sizeof(request->keys.cache)];
    if (submitted_key.length != sizeof(plain)) {
        return 0;
    }
    prefix_cache_key(plain, request->keys.tenant_secret, request->host);
    return load_u64le(plain + SALT_AT) ^ load_u64le(submitted_key.data + SALT_AT);
}

uint64_t request_version(const struct request *request)
{
    return request->adapter.path != NULL ? request->adapter.version : request->version;
}

void request_begin_answer(struct request *request, const struct dialect_endpoint *endpoint, uint64_t created_s)
{
    const struct dialect *dialect = endpoint->dialect;
    close_answer(&request->answer);
    request->endpoint = endpoint;
    request->answer = (struct openai_answer){
        .dialect = dialect,
        .state = dialect->open != NULL ? dialect->open(&request->asked, request->access.id) : NULL,
        .kind = endpoint->kind,
        .id = request->answer_id,
        .created_s = created_s,
    };
}

void request_settle_answer(struct request *request)
{
    const enum toolcall_format calls = request->asked.tools.choice != OPENAI_CHOOSE_NONE
                                           ? text_model_calls(request->words, &request->asked)
                                           : TOOLCALL_NONE;
    request->answer.may_call = calls != TOOLCALL_NONE;
    request->answer.short_ids = toolcall_syntax(calls)->short_ids;
    if (toolcall_syntax(calls)->style == TOOLCALL_TAGS) {
        openai_tools_find_types(&request->asked.tools);
    }
    text_model_add_ends(request->words, &request->asked);
}

static size_t count_common(const struct ids *first, const struct ids *other)
{
    size_t count = 0;
    while (count < first->count && count + 1 < other->count && first->data[count] == other->data[count]) {
        count++;
    }
    return count;
}

void request_open(struct request *request, struct ids *prompts)
{
    const size_t prompts_count = openai_request_prompts(&request->asked), candidates = request->asked.best_of;
    request->streams_count = request->streams_open = prompts_count * candidates;
    request->streams = mem_new_array(struct stream *, request->streams_count);
    for (size_t i = 0; i < request->streams_count; i++) {
        struct ids *prompt = &prompts[i / candidates];
        const bool last = i % candidates == candidates - 1;
        const size_t shared =
            i > 0 && request->asked.questions != NULL ? count_common(&request->streams[0]->ids, prompt) : 0;
        request->streams[i] = stream_new(request, i, prompt, last);
        request->streams[i]->usage.shared_ids = shared;
    }
}

struct openai_usage request_usage(const struct request *request)
{
    struct openai_usage usage = {0};
    const size_t candidates =
        MAX_OF(request->asked.best_of, 1U); /* 0: a next turn has taken what was asked: one answer */
    for (size_t i = 0; i < request->streams_count; i++) {
        const struct stream *stream = request->streams[i];
        if (i % candidates == 0) { /* a prompt counts once */
            const uint64_t cached = stream->usage.prompt_known ? stream->usage.prompt_cached
                                                               : stream_billed_cached(stream, stream->cached_tokens);
            const uint64_t pinned = stream->usage.pinned_tokens;
            const uint64_t pinned_long = MIN_OF(pinned, openai_pins_long_tokens(&request->pins.prefixes));
            usage.prompt_tokens += stream_billed_tokens(stream);
            usage.cached_tokens += cached;
            usage.written_tokens += pinned - MIN_OF(cached, pinned);
            usage.written_long_tokens += pinned_long - MIN_OF(cached, pinned_long);
        }
        usage.completion_tokens += stream->completion_tokens;
        usage.reasoning_tokens += stream->reasoning_tokens;
        openai_drafts_add(&usage.drafts, &stream->drafts);
    }
    return usage;
}

static int compare_means(const void *a, const void *b)
{
    const struct stream *one = *(struct stream *const *)a, *other = *(struct stream *const *)b;
    const double mean = stream_mean_logprob(one), other_mean = stream_mean_logprob(other);
    return mean != other_mean ? (mean < other_mean) - (mean > other_mean)
                              : (one->choice > other->choice) - (one->choice < other->choice);
}

size_t request_choose(const struct request *request, struct stream **out)
{
    const size_t candidates = request->asked.best_of, n = request->asked.n;
    struct stream **sorted = mem_new_array(struct stream *, candidates);
    size_t count = 0;
    for (size_t first = 0; first < request->streams_count; first += candidates) {
        memcpy(sorted, request->streams + first, candidates * sizeof(struct stream *));
        if (candidates > n) {
            qsort(sorted, candidates, sizeof(struct stream *), compare_means);
        }
        memcpy(out + count, sorted, n * sizeof(struct stream *));
        count += n;
    }
    mem_free(sorted);
    return count;
}
