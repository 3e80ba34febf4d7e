/* http2_watch: see http2_watch.h. */
#include "net/http/http2_watch.h"

#include <string.h>

#include "base/check.h"

/* RFC 9113, 6. */
enum { DATA, HEADERS, RST_STREAM = 3, WINDOW_UPDATE = 8, CONTINUATION = 9 };
enum { END_STREAM = 1, END_HEADERS = 4 };

const char *http2_fault_name(enum http2_fault fault)
{
    static const char *const names[HTTP2_FAULTS] = {
        [HTTP2_FINE] = "none",         [HTTP2_RESETS] = "resets",     [HTTP2_CHATTER] = "chatter",
        [HTTP2_HEAD_ENDLESS] = "head", [HTTP2_PROTOCOL] = "protocol",
    };
    return names[fault];
}

const char *http2_fault_text(enum http2_fault fault)
{
    static const char *const texts[HTTP2_FAULTS] = {
        [HTTP2_FINE] = "",
        [HTTP2_RESETS] = "More than 1000 streams were reset in 10 s.",
        [HTTP2_CHATTER] = "More than 500 frames in 10 s carried no request.",
        [HTTP2_HEAD_ENDLESS] = "A request's headers far exceed the limits.",
        [HTTP2_PROTOCOL] = "The data received is not HTTP/2.",
    };
    return texts[fault];
}

static void begin_span(struct http2_watch *watch, uint64_t now_us)
{
    if (now_us - watch->span_us >= HTTP2_SPAN_US) {
        watch->span_us = now_us;
        watch->resets = 0;
        watch->chatter = 0;
    }
}

bool http2_watch_reset(struct http2_watch *watch, uint64_t now_us)
{
    begin_span(watch, now_us);
    const bool is_first = ++watch->resets > HTTP2_RESETS_MAX && !watch->is_spent;
    watch->is_spent = watch->is_spent || is_first;
    return is_first;
}

static enum http2_fault count_chatter(struct http2_watch *watch, uint64_t now_us)
{
    begin_span(watch, now_us);
    return ++watch->chatter > HTTP2_CHATTER_MAX ? HTTP2_CHATTER : HTTP2_FINE;
}

/* A piece of a head; whether it stands where it may is the library's to say. */
static enum http2_fault count_block(struct http2_watch *watch, bool is_first, uint8_t flags, uint64_t now_us)
{
    if (is_first && watch->is_spent && ++watch->late_heads > HTTP2_RESETS_MAX) {
        return HTTP2_RESETS;
    }
    if (is_first) {
        watch->continuations = 0;
        watch->block_bytes = 0;
        watch->head_since_us = MAX_OF(now_us, (uint64_t)1);
    } else {
        watch->continuations++;
    }
    watch->block_bytes += watch->payload_left;
    watch->is_head_open = (flags & END_HEADERS) == 0;
    const bool is_endless =
        watch->continuations > HTTP2_CONTINUATIONS_MAX || watch->block_bytes > HTTP2_BLOCK_BYTES_MAX;
    return is_endless ? HTTP2_HEAD_ENDLESS : HTTP2_FINE;
}

static enum http2_fault judge(struct http2_watch *watch, uint64_t now_us)
{
    const uint8_t type = watch->frame[3], flags = watch->frame[4];
    switch (type) {
    case DATA:
        return watch->payload_left > 0 || (flags & END_STREAM) != 0 ? HTTP2_FINE : count_chatter(watch, now_us);
    case HEADERS:
    case CONTINUATION:
        return count_block(watch, type == HEADERS, flags, now_us);
    case RST_STREAM:    /* some clients send one for each frame that was on its way when they left a stream */
    case WINDOW_UPDATE: /* as many as there is data to acknowledge */
        return HTTP2_FINE;
    default:
        return count_chatter(watch, now_us);
    }
}

size_t http2_watch_pass(struct http2_watch *watch, struct bytes data, uint64_t now_us, enum http2_fault *fault)
{
    size_t at = 0;
    while (at < data.length) {
        if (watch->frame_length < sizeof(watch->frame)) {
            const size_t begin = at, length = MIN_OF(sizeof(watch->frame) - watch->frame_length, data.length - at);
            memcpy(watch->frame + watch->frame_length, data.data + at, length);
            watch->frame_length += length;
            at += length;
            if (watch->frame_length < sizeof(watch->frame)) {
                break;
            }
            watch->payload_left =
                (uint32_t)watch->frame[0] << 16 | (uint32_t)watch->frame[1] << 8 | (uint32_t)watch->frame[2];
            *fault = judge(watch, now_us);
            if (*fault != HTTP2_FINE) {
                return begin;
            }
        }
        const size_t length = MIN_OF((size_t)watch->payload_left, data.length - at);
        watch->payload_left -= (uint32_t)length;
        at += length;
        if (watch->payload_left == 0) {
            watch->frame_length = 0;
            watch->head_since_us = watch->is_head_open ? watch->head_since_us : 0;
        }
    }
    return at;
}
