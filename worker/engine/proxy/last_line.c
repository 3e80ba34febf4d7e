/* worker/engine/proxy/last_line.c: see last_line.h. */
#include "worker/engine/proxy/last_line.h"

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

static unsigned weight_of(const char *line)
{
    for (size_t i = 0; i < COUNT_OF(signs); i++) {
        if (strcasestr(line, signs[i].words) != NULL) {
            return signs[i].weight;
        }
    }
    return 0;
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
    heard.weight = weight_of(heard.text);
    if (heard.weight > 0 && (heard.weight >= last->weight || now_us - last->heard_us > LAST_LINE_AGE_US)) {
        *last = heard;
    }
}

const char *last_line_text(const struct last_line *last, uint64_t now_us)
{
    return now_us - last->heard_us <= LAST_LINE_AGE_US ? last->text : "";
}
