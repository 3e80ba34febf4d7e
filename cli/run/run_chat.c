/* run_chat: `shoal run MODEL` at a terminal: the chat of `shoal chat`, with a model in this process instead of a router.
 *
 * Keys, commands and footer are those of cli/chat/chat; only the answers come from here. When the engine refuses a question,
 * the chat says so and goes on. */
#include <math.h>

#include "base/clock.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "cli/chat/chat.h"
#include "cli/common/command.h"
#include "cli/run/run.h"

struct here {
    const struct run_options *options;
    struct run_model *model;
    struct run_stats stats;
    uint64_t questions; /* each has a handle of its own, so that events of a stopped answer are not the next one's */
};

static void take_events(struct here *here, struct run_stream *stream, const struct engine_step *step)
{
    for (size_t i = 0; i < step->events_count && !stream->done; i++) {
        const struct batch_event *event = &step->events[i];
        if (event->handle != stream->handle)
            continue;
        if (event->kind == BATCH_FINISHED)
            run_stream_finish(stream, event);
        else if (run_stream_token(stream, event->id))
            engine_cancel(here->model->engine, stream->handle);
    }
}

/* Steps the engine until the answer is over, or nobody wants more of it. */
static enum status stream_answer(struct here *here, struct chat *chat, struct run_stream *stream, struct error *error)
{
    size_t shown = 0;
    while (!stream->done) {
        struct engine_step step;
        const uint64_t begin_us = clock_mono_us();
        const enum status status = engine_step(here->model->engine, clock_mono_us, &step, error);
        if (status != STATUS_OK)
            return status;
        run_stats_add(&here->stats, &step, (double)(clock_mono_us() - begin_us) / 1e6);
        take_events(here, stream, &step);
        if (stream->text.length > shown)
            chat_take_text(chat, bytes_of(stream->text.data + shown, stream->text.length - shown), false);
        shown = stream->text.length;
        if (*chat->is_interrupted && !stream->done)
            chat->answer.end = CHAT_END_INTERRUPTED;
        if (chat->answer.end != CHAT_END_WHOLE) {
            engine_cancel(here->model->engine, stream->handle);
            return STATUS_OK;
        }
    }
    if (stream->finish[0] == 'l')
        chat->answer.end = CHAT_END_CUT;
    return STATUS_OK;
}

static enum status answer(struct chat *chat, struct bytes body, struct error *error)
{
    struct here *here = chat->here;
    struct run_request request;
    struct json *root = NULL;
    enum status status = json_parse(body, &root, error);
    if (status == STATUS_OK)
        status = run_request_of_chat(here->options, here->model, root, &request, error);
    json_free(root);
    if (status != STATUS_OK)
        return status;
    if (request.ids.count >= (uint64_t)chat->context_tokens) {
        chat->is_full = true;
        run_request_free(&request);
        return error_set(error, STATUS_LIMIT, "the context is full");
    }
    if (here->options->seed == 0)
        crypto_random(&request.sampling.seed, sizeof(request.sampling.seed));
    struct run_stream *stream = run_stream_new(++here->questions);
    status = run_stream_submit(stream, here->model, &request, error);
    if (status == STATUS_OK)
        status = stream_answer(here, chat, stream, error);
    chat->answer.tokens = (int64_t)stream->ids.count;
    chat->answer.context_tokens = (int64_t)(request.ids.count + stream->ids.count);
    run_stream_free(stream);
    run_request_free(&request);
    return status;
}

int run_chat(const struct run_options *options, struct run_model *model)
{
    struct error error = {0};
    if (model->template == NULL) {
        (void)error_set(&error, STATUS_UNSUPPORTED,
                        "%s has no chat template, so it can only complete text: shoal run MODEL \"Once upon a time\"",
                        options->model_path);
        return command_fail("run", error.status, &error);
    }
    const struct chat_options chat_options = {
        .system = options->system,
        .temperature = options->temperature,
        .frequency_penalty = options->frequency_penalty != 0 ? options->frequency_penalty : NAN,
        .max_tokens = options->max_tokens,
        .seed = -1,
    };
    struct here here = {.options = options, .model = model};
    struct chat chat;
    chat_init(&chat, &chat_options);
    chat.model = mem_strdup(model->desc->id);
    chat.context_tokens = engine_info(model->engine)->context_tokens;
    chat.answer_here = answer;
    chat.here = &here;
    const enum status status = chat_converse(&chat, &error);
    chat_free(&chat);
    if (status == STATUS_OK && options->stats)
        run_stats_print(&here.stats, model);
    return status == STATUS_OK ? EXIT_OK : command_fail("run", status, &error);
}
