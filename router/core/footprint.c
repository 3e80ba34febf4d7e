/* footprint: see footprint.h. tests/e2e/test_large_requests.py holds these figures against a real router. */
#include "router/core/footprint.h"

#include "base/check.h"
#include "router/core/whole.h"
#include "router/request/stream.h"

enum {
    BODY_COPIES = 2,      /* as it came, and its parsed strings or decoded images */
    TEXT_COPIES = 4,      /* in a stream's parsers, besides the one in the response */
    STREAM_BYTES = 2048,  /* a stream's small buffers */
    TOKEN_BYTES = 6,      /* its ID, and its part of a block's hash */
    STOP_NODE_BYTES = 12, /* for each byte of a stop string */
    NUMBER_BYTES = 16,    /* of an embedding, as text */
    ID_BYTES = 7,         /* for return_token_ids */
    BASE64_BYTES = 6,
    SCORE_BYTES = 300 /* in a dialect that keeps log-probabilities itself */
};

size_t footprint_of_body(size_t body_bytes)
{
    return sizeof(struct request) + BODY_COPIES * body_bytes;
}

size_t footprint_text_bytes(const struct openai_request *asked)
{
    const size_t context = asked->context_tokens > 0 ? asked->context_tokens : TEXT_MODEL_IDS_MAX;
    const size_t query = asked->rerank.is_paired ? MIN_OF(asked->rerank.query.length, context) : 0;
    size_t bytes = 0;
    for (size_t i = 0; asked->prompts != NULL && i < asked->prompts_count; i++) {
        bytes += asked->prompts[i].text.length + json_count(asked->prompts[i].ids) + asked->suffix.length + query +
                 asked->shared_bytes;
    }
    return bytes;
}

static size_t escaped_bytes(struct bytes text)
{
    size_t bytes = text.length;
    for (size_t i = 0; i < text.length; i++) {
        const uint8_t byte = text.data[i];
        const bool is_short = byte == '"' || byte == '\\' || byte == '\n' || byte == '\r' || byte == '\t';
        bytes += is_short ? 1 : byte < ' ' ? sizeof("u0000") - 1 : 0;
    }
    return bytes;
}

size_t footprint_echo_bytes(const struct text_model *words, const struct openai_request *asked,
                            const struct ids *prompts)
{
    size_t bytes = 0;
    for (size_t i = 0; asked->echo && i < asked->prompts_count; i++) {
        const bool is_verbatim = asked->prompts[i].ids == NULL && asked->truncation.tokens == 0;
        bytes += is_verbatim ? escaped_bytes(asked->prompts[i].text) : 0;
        for (size_t at = 0; !is_verbatim && at < prompts[i].count; at++) {
            const struct vocab_token *token = vocab_token(words->desc->vocab, prompts[i].data[at]);
            bytes += token != NULL ? escaped_bytes(token->bytes) : 0;
        }
    }
    return bytes;
}

static void add_streams(struct footprint *sum, const struct request *request)
{
    const size_t token_scores =
        request->answer.dialect->scores_per_text ? (size_t)request->asked.scores * SCORE_BYTES : 0;
    size_t text = 0, scores = 0;
    for (size_t i = 0; i < request->streams_count; i++) {
        const struct stream *stream = request->streams[i];
        const struct logprobs *logprobs = &stream->logprobs;
        const size_t own_ids = stream->borrows_ids ? 0 : stream->ids.capacity; /* a truncated prompt keeps its room */
        sum->memory_bytes += MAX_OF(stream->ids.count * TOKEN_BYTES, own_ids * sizeof(uint32_t));
        const size_t ids = request->asked.kind == OPENAI_CHAT && i > 0 ? stream_new_tokens(stream) : stream->ids.count;
        sum->response_bytes += request->asked.returns_ids ? ids * ID_BYTES : 0;
        text += stream->parts.data.length + MAX_OF(stream->passed.text.length, stream->passed.deltas.bytes);
        sum->memory_bytes +=
            stream->passed.held.count * sizeof(struct held_part) + stream->passed.point.ids.count * sizeof(uint32_t);
        scores += logprobs->tokens.length + logprobs->values.length + logprobs->tops.length + logprobs->offsets.length +
                  stream_new_tokens(stream) * token_scores;
    }
    text = MAX_OF(text, request->sizes.echo_bytes * request->asked.best_of);
    sum->memory_bytes += TEXT_COPIES * text + scores;
    sum->response_bytes += text + scores;
}

struct footprint footprint_of(const struct request *request)
{
    const struct openai_request *asked = &request->asked;
    const size_t streams = openai_request_prompts(asked) * asked->best_of;
    struct footprint sum = {
        .memory_bytes = footprint_of_body(request->body_bytes) + request->sizes.tree_bytes +
                        request->sizes.bodies_bytes + 2 * asked->stored.input.length +
                        census_tree_bytes(&asked->arguments) + streams * (sizeof(struct stream) + STREAM_BYTES),
        .response_bytes = asked->rerank.returns_documents ? request->body_bytes : 0,
    };
    for (size_t i = 0; i < asked->stop_count; i++) {
        sum.memory_bytes += asked->stop[i].length * STOP_NODE_BYTES;
    }
    if (asked->kind == OPENAI_EMBEDDING) {
        const size_t length = request->sizes.vector_length;
        const size_t shown = asked->rerank.is_asked ? 0 : asked->dimensions > 0 ? asked->dimensions : length;
        sum.memory_bytes += streams * length * sizeof(float);
        sum.response_bytes += streams * shown * (asked->base64 ? BASE64_BYTES : NUMBER_BYTES);
    }
    if (request->streams_count == 0) {
        sum.memory_bytes += footprint_text_bytes(asked) * sizeof(uint32_t);
    } else {
        add_streams(&sum, request);
    }
    sum.response_bytes = request->whole != NULL ? request->whole->body.length : sum.response_bytes;
    sum.memory_bytes += sum.response_bytes;
    return sum;
}
