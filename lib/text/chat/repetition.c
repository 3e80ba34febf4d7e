/* repetition: see repetition.h. */
#include "text/chat/repetition.h"

#include <stdbool.h>

#include "base/check.h"

enum {
    WINDOW_BYTES = 4096,
    PIECE_BYTES_MAX = 1000,
    COPIES_MIN = 4,
    LOOP_BYTES_MIN = 600, /* "write it twenty times" may well be a wish */
    LETTERS_MIN = 10,     /* of a piece whose numbers don't count: to count is not a loop */
};

/* The text's end, with one '#' for each number that begins a line. */
struct window {
    uint8_t text[WINDOW_BYTES];
    uint16_t end[WINDOW_BYTES]; /* where in the original what stands here ends */
    size_t length;
    bool has_numbers;
};

static bool is_digit(uint8_t byte)
{
    return byte >= '0' && byte <= '9';
}

static void fill(struct window *window, struct bytes text)
{
    bool begins_line = false; /* a cut line doesn't say */
    for (size_t at = 0; at < text.length; window->length++) {
        const bool is_number = begins_line && is_digit(text.data[at]);
        window->has_numbers |= is_number;
        begins_line = text.data[at] == '\n';
        window->text[window->length] = is_number ? '#' : text.data[at];
        at++;
        while (is_number && at < text.length && is_digit(text.data[at]))
            at++;
        window->end[window->length] = (uint16_t)at;
    }
}

static bool may_repeat(const struct window *window, size_t piece)
{
    size_t letters = 0;
    for (size_t i = window->length - piece; i < window->length; i++)
        letters += (window->text[i] | 0x20) >= 'a' && (window->text[i] | 0x20) <= 'z';
    return !window->has_numbers || letters >= LETTERS_MIN;
}

size_t repetition_keep(struct bytes text)
{
    if (text.length < LOOP_BYTES_MIN)
        return text.length;
    const size_t before = text.length > WINDOW_BYTES ? text.length - WINDOW_BYTES : 0;
    struct window window = {.length = 0};
    fill(&window, bytes_of(text.data + before, text.length - before));
    for (size_t piece = 1; piece <= PIECE_BYTES_MAX && piece < window.length; piece++) {
        size_t begin = window.length - piece; /* of the copies */
        while (begin > 0 && window.text[begin - 1] == window.text[begin - 1 + piece])
            begin--;
        const size_t loop = window.length - begin;
        if (loop >= LOOP_BYTES_MIN && loop / piece >= COPIES_MIN && may_repeat(&window, piece))
            return before + window.end[begin + piece - 1];
    }
    return text.length;
}
