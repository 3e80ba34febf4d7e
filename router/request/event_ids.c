/* event_ids: see event_ids.h. */
#include "router/request/event_ids.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"

enum { TEXT_BYTES_MAX = 512, MARK_DIGITS = 8 };

void event_ids_begin(struct event_ids *ids, const char *answer, const uint8_t tenant_secret[32], size_t choices)
{
    uint8_t key[CRYPTO_HASH_BYTES];
    const struct bytes parts[] = {BYTES_LITERAL("event ids"), bytes_of_text(answer)};
    CHECK(choices <= EVENT_IDS_CHOICES_MAX);
    *ids = (struct event_ids){.is_on = true, .is_told = ids->is_told, .choices = choices};
    (void)snprintf(ids->answer, sizeof(ids->answer), "%s", answer);
    crypto_blake2b(key, bytes_of(tenant_secret, 32), parts, COUNT_OF(parts));
    memcpy(ids->key, key, sizeof(ids->key));
}

static uint32_t mark_of(const struct event_ids *ids, struct bytes places)
{
    return (uint32_t)crypto_mark(ids->key, places);
}

/* A number without a sign or leading zeros, and `end` behind it. */
static bool read_number(struct bytes *text, uint32_t *number)
{
    uint64_t value = 0;
    size_t i = 0;
    while (i < text->length && text->data[i] >= '0' && text->data[i] <= '9' && value <= UINT32_MAX) {
        value = 10 * value + text->data[i++] - '0';
    }
    *number = (uint32_t)value;
    *text = bytes_of(text->data + i, text->length - i);
    return i > 0 && value <= UINT32_MAX;
}

static bool read_end(struct bytes *text, char end)
{
    const bool is_there = text->length > 0 && text->data[0] == (uint8_t)end;
    if (is_there) {
        *text = bytes_of(text->data + 1, text->length - 1);
    }
    return is_there;
}

static bool read_places(struct event_ids *ids, struct bytes text)
{
    ids->choices = 0;
    do {
        struct event_place *place = &ids->had[ids->choices++];
        if (!read_number(&text, &place->tokens) || !read_end(&text, '.') || !read_number(&text, &place->events)) {
            return false;
        }
    } while (ids->choices < EVENT_IDS_CHOICES_MAX && read_end(&text, ','));
    return text.length == 0;
}

bool event_ids_read(struct event_ids *ids, struct bytes text)
{
    const size_t answer = strlen(ids->answer);
    char mark[MARK_DIGITS + 1];
    if (text.length < answer + 2 + MARK_DIGITS || memcmp(text.data, ids->answer, answer) != 0 ||
        text.data[answer] != '/' || text.data[text.length - MARK_DIGITS - 1] != '/') {
        return false;
    }
    const struct bytes places = bytes_of(text.data + answer + 1, text.length - answer - 2 - MARK_DIGITS);
    (void)snprintf(mark, sizeof(mark), "%08" PRIx32, mark_of(ids, places));
    return memcmp(mark, text.data + text.length - MARK_DIGITS, MARK_DIGITS) == 0 && read_places(ids, places);
}

static bool is_had(const struct event_ids *ids, size_t choice)
{
    const struct event_place *last = &ids->last[choice], *had = &ids->had[choice];
    return last->tokens != had->tokens ? last->tokens < had->tokens : last->events <= had->events;
}

/* What the client has with this event: of the other choices perhaps more than was written again so far. */
static void write_id(const struct event_ids *ids, struct buf *out)
{
    char places[TEXT_BYTES_MAX];
    size_t length = 0;
    for (size_t i = 0; i < ids->choices; i++) {
        const struct event_place *place = is_had(ids, i) ? &ids->had[i] : &ids->last[i];
        length += (size_t)snprintf(places + length, sizeof(places) - length, "%s%" PRIu32 ".%" PRIu32, i > 0 ? "," : "",
                                   place->tokens, place->events);
    }
    buf_printf(out, "id: %s/%s/%08" PRIx32 "\n", ids->answer, places, mark_of(ids, bytes_of(places, length)));
}

void event_ids_write(struct event_ids *ids, size_t choice, uint64_t tokens, struct buf *events, size_t begin)
{
    if (!ids->is_on || !ids->is_told || events->length == begin) {
        return;
    }
    struct event_place *last = &ids->last[choice];
    struct buf plain; /* as they were written */
    buf_init(&plain, events->max);
    buf_append(&plain, events->data + begin, events->length - begin);
    events->length = begin;
    for (struct bytes rest = buf_bytes(&plain); rest.length > 0;) {
        const uint8_t *end = memmem(rest.data, rest.length, "\n\n", 2); /* JSON has no line ends of its own */
        const size_t length = end != NULL ? (size_t)(end - rest.data) + 2 : rest.length;
        *last = (struct event_place){(uint32_t)tokens, last->tokens == tokens ? last->events + 1 : 1};
        if (!is_had(ids, choice)) {
            write_id(ids, events);
            buf_append(events, rest.data, length);
        }
        rest = bytes_of(rest.data + length, rest.length - length);
    }
    buf_free(&plain);
}
