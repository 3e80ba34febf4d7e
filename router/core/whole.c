/* whole: see whole.h. */
#include "router/core/whole.h"

#include "base/mem.h"
#include "router/openai/answer/openai_embeddings.h"
#include "router/request/stream.h"

enum { HEADERS_BYTES_MAX = 4096 };

struct whole *whole_new(size_t bytes_max)
{
    struct whole *whole = mem_new(struct whole);
    buf_init(&whole->body, bytes_max);
    buf_init(&whole->headers, HEADERS_BYTES_MAX);
    whole->content_type = "application/json";
    return whole;
}

void whole_free(struct whole *whole)
{
    if (whole != NULL) {
        buf_free(&whole->body);
        buf_free(&whole->headers);
        mem_free(whole);
    }
}

static void write_texts(struct whole *whole, const struct request *request, const struct openai_usage *usage)
{
    struct stream **chosen = mem_new_array(struct stream *, request->streams_count);
    const size_t count = request_choose(request, chosen);
    struct openai_choice *choices = mem_new_array(struct openai_choice, count);
    for (size_t i = 0; i < count; i++) {
        choices[i] = stream_choice(chosen[i], i);
    }
    if (request->endpoint->write != NULL) {
        const struct dialect_result result = {
            .asked = &request->asked, .choices = choices, .count = count, .usage = usage, .failure = &whole->failure};
        whole->content_type = request->endpoint->write(&whole->body, &whole->headers, &request->answer, &result);
    } else {
        request->answer.dialect->whole(&whole->body, &request->answer, choices, count, usage);
    }
    mem_free(choices);
    mem_free(chosen);
}

static void write_vectors(struct whole *whole, const struct request *request, const struct openai_usage *usage)
{
    struct openai_vector *vectors = mem_new_array(struct openai_vector, request->streams_count);
    const struct json **details = mem_new_array(const struct json *, request->streams_count);
    for (size_t i = 0; i < request->streams_count; i++) {
        vectors[i] = (struct openai_vector){request->streams[i]->vector, request->streams[i]->vector_length};
        details[i] = request->streams[i]->details;
    }
    if (request->endpoint->write != NULL) {
        const struct dialect_result result = {.asked = &request->asked,
                                              .vectors = vectors,
                                              .details = details,
                                              .count = request->streams_count,
                                              .usage = usage};
        whole->content_type = request->endpoint->write(&whole->body, &whole->headers, &request->answer, &result);
    } else if (request->asked.rerank.is_asked) {
        openai_rerank_write(&whole->body, &request->asked, &request->answer, vectors, usage->prompt_tokens);
    } else {
        openai_write_embeddings(&whole->body, &request->asked, &request->answer, vectors, usage->prompt_tokens);
    }
    mem_free(vectors);
    mem_free((void *)details);
}

void whole_write(const struct request *request)
{
    const struct openai_usage usage = request_usage(request);
    (request->asked.kind == OPENAI_EMBEDDING ? write_vectors : write_texts)(request->whole, request, &usage);
}

bool whole_too_large(size_t bytes_max, struct openai_error *error)
{
    return openai_fail(error, 400, "response_too_large", NULL,
                       "The response would exceed the maximum of %zu MiB. Ask for fewer choices, tokens or "
                       "log-probabilities, or leave out 'echo'.",
                       bytes_max >> 20);
}
