/* Fuzzes net/http/http2 with what a client sends behind the preface: requests stay within their limits and are the same in
 * whatever pieces their bytes come, and a connection that was ended for a fault says so and nothing more. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "net/http/http2.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { BODY_MAX = 2000, TEXT_MAX = 1 << 20, OUT_MAX = 64 << 20 };

/* Streams have no order among each other: a transcript is the sum of its requests' hashes. */
static void note_request(const struct http_request *request, uint64_t *transcript)
{
    struct buf text;
    buf_init(&text, TEXT_MAX);
    CHECK(request->headers_count <= HTTP_HEADERS_MAX && request->body.length <= BODY_MAX);
    CHECK(request->target.length <= HTTP_TARGET_BYTES_MAX && request->method.length > 0);
    buf_append_bytes(&text, request->method);
    buf_append_bytes(&text, request->target);
    for (size_t i = 0; i < request->headers_count; i++) {
        buf_append_bytes(&text, request->headers[i].name);
        buf_append_bytes(&text, request->headers[i].value);
    }
    buf_append_bytes(&text, request->body);
    CHECK(!text.overflow);
    *transcript += hash_xx64(text.data, text.length, 0);
    buf_free(&text);
}

/* False: the client took something back. */
static bool take_news(struct http2 *http2, bool skips, uint64_t *transcript)
{
    bool is_kept = true;
    struct http2_news news;
    const char *text;
    while (http2_next(http2, &news)) {
        const struct http2_answer answer = {.status = 200, .headers = "X: y\r\n", .body = BYTES_LITERAL("hello")};
        switch (news.kind) {
        case HTTP2_HEAD:
            if (skips) {
                http2_skip_body(news.stream);
                http2_answer(news.stream, &answer);
            } else {
                http2_keep_body(news.stream);
            }
            break;
        case HTTP2_WHOLE:
            note_request(http2_request(news.stream), transcript);
            http2_answer(news.stream, &answer);
            break;
        case HTTP2_REFUSED:
            CHECK(http2_refusal(news.stream, &text) >= 400 && text[0] != 0);
            http2_answer(news.stream, &answer);
            break;
        case HTTP2_BODY:
            CHECK(!skips);
            break;
        case HTTP2_WRITABLE:
            break;
        case HTTP2_GONE:
            is_kept = false;
            break;
        }
    }
    return is_kept;
}

/* Whether all that came was told: what was taken back at once, or stood right before a fault, may not have been. Answers
 * wait for the end, or what the client may still send would depend on when they went out. */
static bool transcribe(struct bytes data, size_t piece, bool skips, uint64_t *transcript)
{
    struct buf out;
    bool is_told = true;
    struct http2 *http2 = http2_new(BODY_MAX);
    buf_init(&out, OUT_MAX);
    for (size_t at = 0; at < data.length; at += piece) {
        const size_t length = MIN_OF(piece, data.length - at);
        void *exact = mem_dup(data.data + at, length);
        http2_feed(http2, bytes_of(exact, length), 1);
        mem_free(exact);
        is_told = take_news(http2, skips, transcript) && is_told;
    }
    do {
        buf_clear(&out);
        http2_take(http2, 1000, &out);
        (void)take_news(http2, skips, transcript);
    } while (out.length > 0);
    const enum http2_fault fault = http2_fault(http2);
    CHECK(fault == HTTP2_FINE || http2_is_over(http2));
    buf_free(&out);
    http2_free(http2);
    return is_told && fault == HTTP2_FINE;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint64_t whole = 0, pieces = 0;
    if (size < 1) {
        return 0;
    }
    const struct bytes rest = bytes_of(data + 1, size - 1);
    const bool skips = (data[0] & 32) != 0;
    const bool first = transcribe(rest, size, skips, &whole);
    const bool second = transcribe(rest, 1 + data[0] % 32, skips, &pieces); /* the first byte chooses */
    CHECK(!first || !second || whole == pieces);
    return 0;
}
