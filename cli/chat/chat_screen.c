/* chat_screen: see chat_screen.h. */
#include "cli/chat/chat_screen.h"

#include <stdio.h>

#include "base/check.h"
#include "base/os/terminal.h"

#define DIM   "\033[2m"
#define PLAIN "\033[22m"

enum { TOKEN_BYTES = 4 }; /* about */

static const double SECONDS_MIN = 0.1; /* a rate over less says nothing */

void chat_screen_init(struct chat_screen *screen)
{
    const size_t columns = terminal_columns(stdout, 0);
    *screen = (struct chat_screen){.is_terminal = columns > 0, .has_colour = terminal_has_colour(stdout)};
    wrap_init(&screen->wrap, columns);
}

void chat_screen_free(struct chat_screen *screen)
{
    wrap_free(&screen->wrap);
}

static void put(struct bytes text)
{
    fwrite(text.data, 1, text.length, stdout);
    fflush(stdout);
}

static void end_line(struct chat_screen *screen)
{
    struct buf out;
    buf_init(&out, 1 << 20);
    wrap_finish(&screen->wrap, &out);
    buf_append_u8(&out, '\n');
    put(buf_bytes(&out));
    buf_free(&out);
}

static void set_thinking(struct chat_screen *screen, bool is_thinking)
{
    if (screen->is_thinking == is_thinking)
        return;
    screen->is_thinking = is_thinking;
    if (!is_thinking)
        end_line(screen);
    if (screen->has_colour)
        fputs(is_thinking ? DIM : PLAIN, stdout);
    if (!is_thinking)
        fputc('\n', stdout);
}

static void stop_waiting(struct chat_screen *screen)
{
    waiting_end(screen->waiting);
    screen->waiting = NULL;
}

enum status chat_screen_ask(struct chat_screen *screen, struct chat *chat, struct bytes question, struct error *error)
{
    screen->waiting = waiting_begin(question.length / TOKEN_BYTES); /* the chat before it was read already */
    const enum status status = chat_ask(chat, question, error);
    stop_waiting(screen);
    return status;
}

void chat_screen_show(void *owner, struct bytes text, bool is_thought)
{
    struct chat_screen *screen = owner;
    struct buf out;
    stop_waiting(screen);
    if (!screen->is_terminal) {
        put(is_thought ? bytes_of(NULL, 0) : text);
        return;
    }
    set_thinking(screen, is_thought);
    screen->wrap.columns = terminal_columns(stdout, screen->wrap.columns);
    buf_init(&out, 4 * text.length + (1 << 20));
    wrap_push(&screen->wrap, text, &out);
    put(buf_bytes(&out));
    buf_free(&out);
}

void chat_screen_footer(const struct chat_answer *answer, int64_t context_tokens, struct buf *out)
{
    const bool is_told = answer->context_tokens > 0;
    const int64_t tokens = is_told ? answer->tokens : answer->pieces;
    const double seconds = (double)(answer->last_us - answer->first_us) / 1e6;
    buf_printf(out, "%s%lld token%s", is_told ? "" : "about ", (long long)tokens, tokens == 1 ? "" : "s");
    if (tokens > 1 && seconds >= SECONDS_MIN) {
        const double rate = (double)(tokens - 1) / seconds;
        buf_printf(out, " · %.*f tok/s", rate < 9.95 ? 1 : 0, rate);
    }
    if (context_tokens > 0 && is_told)
        buf_printf(out, " · context %lld %%",
                   (long long)MIN_OF((answer->context_tokens * 100 + context_tokens - 1) / context_tokens, 100));
}

static const char *reason_of(const struct chat *chat)
{
    switch (chat->answer.end) {
    case CHAT_END_REPEATING:
        return "stopped: the response repeated itself";
    case CHAT_END_INTERRUPTED:
        return "stopped";
    case CHAT_END_CUT:
        return chat->options->max_tokens > 0 ? "truncated at --max-tokens"
                                             : "truncated: the context is full; /reset starts over";
    case CHAT_END_WHOLE:
        break;
    }
    return NULL;
}

void chat_screen_end(struct chat_screen *screen, const struct chat *chat)
{
    const char *reason = reason_of(chat);
    set_thinking(screen, false);
    end_line(screen);
    if (!screen->is_terminal) {
        if (chat->answer.end == CHAT_END_REPEATING)
            fprintf(stderr, "shoal chat: %s\n", reason);
        return;
    }
    struct buf footer;
    buf_init(&footer, 1000);
    chat_screen_footer(&chat->answer, chat->context_tokens, &footer);
    printf("%s%s%s%s%s\n", screen->has_colour ? DIM : "", reason != NULL ? reason : "", reason != NULL ? " · " : "",
           buf_text(&footer), screen->has_colour ? PLAIN : "");
    buf_free(&footer);
}
