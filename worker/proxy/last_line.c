/* worker/proxy/last_line.c: see last_line.h. */
#include "worker/proxy/last_line.h"

#include <string.h>

#include "base/check.h"

/* The first that a line contains, in any case, gives its weight. Of equal weights the later line wins. */
static const struct {
    const char *words;
    unsigned weight;
} signs[] = {
    {"root cause", 1}, /* these two point at an earlier line */
    {"stack trace", 1}, {"out of memory", 4}, {"failed to allocate", 4},   {"error: ", 3},
    {"exception: ", 3}, {"error loading", 3}, {"error while handling", 3}, {"assert(", 3},
    {"what(): ", 3},    {"not found", 2},     {"no such file", 2},         {"failed", 2},
    {"error", 1},
};

/* NCCL follows its general error with the line "Last error:", and gives the cause on the next one. */
enum { ANNOUNCED_WEIGHT = 5 };

static unsigned weight_of(const char *line)
{
    for (size_t i = 0; i < COUNT_OF(signs); i++) {
        if (strcasestr(line, signs[i].words) != NULL) {
            return signs[i].weight;
        }
    }
    return 0;
}

/* If NCCL knows no cause, the line is empty but for a logger's prefix, such as "[core.py:7]", "(Worker pid=7)" or "[rank0]:". */
static bool has_words(struct bytes text)
{
    if (text.length == 0) {
        return false;
    }
    const uint8_t *end = &text.data[text.length - 1];
    const bool is_bracketed = text.data[0] == '(' && memchr(text.data, ')', text.length) == end;
    return !is_bracketed && *end != ']' && *end != ':';
}

void last_line_hear(struct last_line *last, struct bytes line, uint64_t now_us)
{
    struct last_line heard = {.heard_us = now_us};
    size_t length = 0;
    for (size_t i = 0; i < line.length && length + 1 < sizeof(heard.text); i++) {
        if (line.data[i] == '\033') { /* a color */
            const uint8_t *end = memchr(line.data + i, 'm', line.length - i);
            i = end != NULL ? (size_t)(end - line.data) : i;
        } else {
            heard.text[length++] = line.data[i] >= ' ' && line.data[i] <= '~' ? (char)line.data[i] : '?';
        }
    }
    const struct bytes text = bytes_trim_end(bytes_of(heard.text, length), " ?");
    heard.weight = last->cause_follows && has_words(text) ? ANNOUNCED_WEIGHT : weight_of(heard.text);
    last->cause_follows = bytes_ends_with(text, BYTES_LITERAL("Last error:"));
    if (last->cause_follows) {
        return;
    }
    if (heard.weight > 0 && (heard.weight >= last->weight || now_us - last->heard_us > LAST_LINE_AGE_US)) {
        *last = heard;
    }
}

const char *last_line_text(const struct last_line *last, uint64_t now_us)
{
    return now_us - last->heard_us <= LAST_LINE_AGE_US ? last->text : "";
}
