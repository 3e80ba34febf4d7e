/* responses_dialect: see responses_dialect.h. */
#include "router/responses/responses_dialect.h"

#include "base/check.h"
#include "router/openai/answer/openai_dialect.h"
#include "router/responses/openai_responses.h"
#include "router/responses/openai_responses_answer.h"
#include "router/responses/responses_stored.h"

static dialect_writer write_compacted;

static const struct dialect_endpoint endpoints[] = {
    {.path = "/v1/responses",
     .dialect = &responses_dialect,
     .kind = OPENAI_CHAT,
     .translate = openai_responses_begin,
     .read = responses_stored_read,
     .id_prefix = "resp_",
     .takes_socket = true,
     .is_resumable = true,
     .record_kind = 5},
    {.path = "/v1/responses/input_tokens",
     .dialect = &responses_dialect,
     .kind = OPENAI_CHAT,
     .translate = openai_responses_begin_count,
     .read = responses_stored_read_count,
     .id_prefix = "resp_"},
    {.path = "/v1/responses/compact",
     .dialect = &responses_dialect,
     .kind = OPENAI_CHAT,
     .translate = openai_responses_begin_compact,
     .read = responses_stored_read_compact,
     .write = write_compacted,
     .id_prefix = "resp_"},
};

static void *open_state(const struct openai_request *asked, const char *request_id)
{
    (void)request_id;
    return responses_new(asked);
}

static void close_state(void *state)
{
    responses_free(state);
}

static void write_begin(struct buf *events, const struct openai_answer *answer, size_t index)
{
    (void)index;
    responses_begin(answer->state, answer, events);
}

static void write_part(struct buf *events, const struct openai_answer *answer, const struct openai_choice *choice,
                       const struct part *part)
{
    responses_part(answer->state, answer, part->kind, part->call, parts_bytes(choice->parts, part), choice->logprobs,
                   events);
}

static void write_finish(struct buf *events, const struct openai_answer *answer, const struct openai_choice *choice)
{
    responses_finish(answer->state, answer, choice->finish, events);
}

static void write_end(struct buf *events, const struct openai_answer *answer, const struct openai_usage *usage)
{
    responses_write_end(answer->state, answer, usage, events);
}

static void write_failed(struct buf *events, const struct openai_answer *answer, const struct openai_error *error)
{
    responses_write_failed(answer->state, answer, error, events);
}

/* The API has no `n`, so there is one choice. */
static void take_whole(const struct openai_answer *answer, const struct openai_choice *choice)
{
    for (size_t i = 0; i < choice->parts->count; i++) {
        write_part(NULL, answer, choice, &choice->parts->list[i]);
    }
    write_finish(NULL, answer, choice);
}

static void write_whole(struct buf *out, const struct openai_answer *answer, const struct openai_choice *choices,
                        size_t count, const struct openai_usage *usage)
{
    (void)count;
    take_whole(answer, choices);
    responses_write_whole(answer->state, answer, usage, out);
}

static const char *write_compacted(struct buf *out, struct buf *headers, const struct openai_answer *answer,
                                   const struct dialect_result *result)
{
    struct responses *responses = answer->state;
    (void)headers;
    take_whole(answer, result->choices);
    if (responses->fault != NULL) {
        openai_fail(result->failure, 500, "compaction_failed", NULL, "%s", responses->fault);
    } else {
        responses_write_compacted(responses, answer, result->usage, out);
    }
    return "application/json";
}

static void write_stored(struct buf *items, struct buf *whole, const struct openai_answer *answer, const char *finish,
                         const struct openai_usage *usage)
{
    struct responses *responses = answer->state;
    responses_finish(responses, answer, finish, NULL);
    buf_append_u8(items, '[');
    buf_append_bytes(items, buf_bytes(&responses->output));
    buf_append_u8(items, ']');
    responses_write_whole(responses, answer, usage, whole);
}

const struct dialect responses_dialect = {
    .endpoints = endpoints,
    .endpoints_count = COUNT_OF(endpoints),
    .translation = &openai_responses,
    .open = open_state,
    .close = close_state,
    .begin = write_begin,
    .part = write_part,
    .finish = write_finish,
    .end = write_end,
    .failed = write_failed,
    .whole = write_whole,
    .scores_per_text = true,
    .repeated = responses_write_repeated,
    .stored = write_stored,
    .status = openai_dialect_status,
    .error = openai_dialect_error,
    .too_long = openai_dialect_too_long,
    .rate_limit = openai_dialect_rate_limit,
    .models = openai_dialect_models,
    .model = openai_dialect_model,
};
