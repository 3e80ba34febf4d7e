/* router/request/thinking_budget: ends a stream's thoughts when they have used up their budget.
 *
 * From then on, each id that an engine sends is replaced by the next id of the closing tag. Where the two differ, the stream is
 * submitted again, so every kind of engine will do. The result depends on the ids alone, and a resumed stream repeats it. Pure. */
#include <stdio.h>

#include "base/check.h"
#include "router/request/stream.h"

enum { CLOSING_IDS_MAX = 128, ANSWER_ONE_IN = 4, ANSWER_TOKENS = 1024 /* the smaller is kept of max_tokens */ };

/* Not within a character or a tag. A model that keeps beginning those is cut a few tokens later. */
static bool is_spent(const struct stream *stream)
{
    const struct reasoning *reasoning = &stream->parts.reasoning;
    const uint32_t room = stream->max_tokens - MIN_OF(stream->max_tokens / ANSWER_ONE_IN, (uint32_t)ANSWER_TOKENS);
    const uint64_t budget = MIN_OF(stream->request->asked.thinking_budget - 1, room);
    const bool is_between = stream->detok.pending_count == 0 && reasoning->matched == 0 && reasoning->held.length == 0;
    return parts_reasoning(&stream->parts) && stop_is_in_thoughts(stream->stop) &&
           stream->reasoning_tokens >= budget + (is_between ? 0 : reasoning_close_tag(reasoning->format).length);
}

/* In a format of channels the answer is opened too, unless the model may prefer a call. */
static void find_closing(struct stream *stream)
{
    const struct reasoning_syntax *syntax = reasoning_syntax(stream->parts.reasoning.format);
    const bool answers = syntax->answer != NULL && stream->parts.toolcall.options.format == TOOLCALL_NONE;
    char text[CLOSING_IDS_MAX];
    (void)snprintf(text, sizeof(text), "%s%s", syntax->close, answers ? syntax->answer : "");
    ids_free(&stream->closing);
    ids_init(&stream->closing, CLOSING_IDS_MAX);
    if (tokenizer_encode(stream->request->words->tokenizer, bytes_of_text(text), TOKENIZER_SPECIALS_ALL, NULL, 0,
                         &stream->closing, &(struct error){0}) == STATUS_OK) {
        stream->closing_left = stream->closing.count;
    }
}

uint32_t thinking_budget_steer(struct stream *stream, uint32_t id)
{
    if (stream->request->asked.thinking_budget > 0 && stream->closing_left == 0 && is_spent(stream)) {
        find_closing(stream);
    }
    return stream->closing_left > 0 ? stream->closing.data[stream->closing.count - stream->closing_left--] : id;
}
