/* Promises of net/http/http2, on frames that are made here: requests are what their frames say, in whatever pieces they come;
 * answers are framed; whoever doesn't read holds up its own stream only; bodies are bounded by windows; what costs more than it
 * is worth ends the connection, with a reason; and nothing is lost when a server leaves. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>
#include <nghttp2/nghttp2.h>

#include "base/check.h"
#include "base/mem.h"
#include "net/http/http2.h"

enum { BODY_MAX = 300000, BYTES_MAX = 64 << 20, SECOND = 1000000 };
enum { DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS, PUSH_PROMISE, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION };
enum { ACK = 1, END_STREAM = 1, END_HEADERS = 4 };

/* ---- a client ---------------------------------------------------------------------------------------------------- */

struct lab {
    struct http2 *http2;
    struct buf frames; /* to be sent */
    struct buf out;    /* what the server said */
    struct buf text;   /* … for people */
    nghttp2_hd_inflater *inflater;
    uint64_t now_us;
};

static int open_lab(void **state)
{
    struct lab *lab = mem_new(struct lab);
    lab->http2 = http2_new(BODY_MAX);
    lab->now_us = SECOND;
    buf_init(&lab->frames, BYTES_MAX);
    buf_init(&lab->out, BYTES_MAX);
    buf_init(&lab->text, BYTES_MAX);
    assert_int_equal(nghttp2_hd_inflate_new(&lab->inflater), 0);
    *state = lab;
    return 0;
}

static int close_lab(void **state)
{
    struct lab *lab = *state;
    http2_free(lab->http2);
    buf_free(&lab->frames);
    buf_free(&lab->out);
    buf_free(&lab->text);
    nghttp2_hd_inflate_del(lab->inflater);
    mem_free(lab);
    return 0;
}

static void add_frame(struct buf *to, uint8_t type, uint8_t flags, uint32_t stream, struct bytes payload)
{
    const uint8_t head[] = {
        (uint8_t)(payload.length >> 16), (uint8_t)(payload.length >> 8), (uint8_t)payload.length, type,           flags,
        (uint8_t)(stream >> 24),         (uint8_t)(stream >> 16),        (uint8_t)(stream >> 8),  (uint8_t)stream};
    buf_append(to, head, sizeof(head));
    buf_append_bytes(to, payload);
}

static void add_number(struct buf *to, uint8_t type, uint32_t stream, uint32_t number)
{
    const uint8_t payload[] = {(uint8_t)(number >> 24), (uint8_t)(number >> 16), (uint8_t)(number >> 8),
                               (uint8_t)number};
    add_frame(to, type, 0, stream, bytes_of(payload, sizeof(payload)));
}

static void add_setting(struct buf *to, uint8_t id, uint32_t value)
{
    const uint8_t payload[] = {
        0, id, (uint8_t)(value >> 24), (uint8_t)(value >> 16), (uint8_t)(value >> 8), (uint8_t)value};
    add_frame(to, SETTINGS, 0, 0, bytes_of(payload, sizeof(payload)));
}

/* RFC 7541, 5.1, with a prefix of seven bits. */
static void add_text(struct buf *to, const char *text)
{
    size_t length = strlen(text);
    if (length < 127) {
        buf_append_u8(to, (uint8_t)length);
    } else {
        buf_append_u8(to, 127);
        for (length -= 127; length >= 128; length /= 128) {
            buf_append_u8(to, (uint8_t)(length % 128 + 128));
        }
        buf_append_u8(to, (uint8_t)length);
    }
    buf_append_text(to, text);
}

/* A field that goes into no table. */
static void add_field(struct buf *to, const char *name, const char *value)
{
    buf_append_u8(to, 0);
    add_text(to, name);
    add_text(to, value);
}

static void begin_block(struct buf *block, const char *method, const char *path)
{
    buf_init(block, BYTES_MAX);
    add_field(block, ":method", method);
    add_field(block, ":scheme", "http");
    add_field(block, ":authority", "a");
    add_field(block, ":path", path);
}

static void add_request(struct buf *to, uint32_t stream, uint8_t flags, const char *method, const char *path)
{
    struct buf block;
    begin_block(&block, method, path);
    add_frame(to, HEADERS, flags | END_HEADERS, stream, buf_bytes(&block));
    buf_free(&block);
}

static void send_frames(struct lab *lab)
{
    http2_feed(lab->http2, buf_bytes(&lab->frames), lab->now_us);
    buf_clear(&lab->frames);
}

static const char *said(struct lab *lab);

/* Both sides' settings count from here on. */
static void begin(struct lab *lab)
{
    add_frame(&lab->frames, SETTINGS, 0, 0, (struct bytes){0});
    send_frames(lab);
    assert_string_equal(said(lab), "");
    add_frame(&lab->frames, SETTINGS, ACK, 0, (struct bytes){0});
    send_frames(lab);
}

/* ---- what the server says ---------------------------------------------------------------------------------------- */

static void write_fields(struct lab *lab, struct bytes block)
{
    int flags = 0;
    while ((flags & NGHTTP2_HD_INFLATE_FINAL) == 0) {
        nghttp2_nv field = {0};
        const ssize_t taken = nghttp2_hd_inflate_hd2(lab->inflater, &field, &flags, block.data, block.length, 1);
        assert_true(taken >= 0);
        block = bytes_of(block.data + taken, block.length - (size_t)taken);
        if ((flags & NGHTTP2_HD_INFLATE_EMIT) != 0) {
            buf_printf(&lab->text, " %s=%s", (char *)field.name, (char *)field.value);
        }
    }
    assert_int_equal(nghttp2_hd_inflate_end_headers(lab->inflater), 0);
}

static void write_frame(struct lab *lab, const uint8_t *head, struct bytes payload)
{
    const unsigned stream = (unsigned)head[7] << 8 | head[8];
    const char *end = (head[4] & END_STREAM) != 0 ? " end" : "";
    switch (head[3]) {
    case HEADERS:
        buf_printf(&lab->text, "[%u", stream);
        write_fields(lab, payload);
        buf_printf(&lab->text, "%s]", end);
        return;
    case DATA:
        buf_printf(&lab->text, "[%u %zu bytes%s]", stream, payload.length, end);
        return;
    case RST_STREAM:
        buf_printf(&lab->text, "[%u reset %u]", stream, payload.data[3]);
        return;
    case GOAWAY:
        buf_printf(&lab->text, "[goaway %u %u %.*s]", payload.data[3], payload.data[7], (int)payload.length - 8,
                   (const char *)payload.data + 8);
        return;
    case WINDOW_UPDATE:
        if (stream != 0) {
            buf_printf(&lab->text, "[%u window]", stream);
        }
        return;
    default: /* settings, pings and their acknowledgements */
        return;
    }
}

/* All that it says until now, for people. */
static const char *said(struct lab *lab)
{
    size_t at = 0;
    buf_clear(&lab->text);
    do {
        buf_clear(&lab->out);
        http2_take(lab->http2, 1000, &lab->out);
        for (at = 0; at < lab->out.length;) {
            const uint8_t *head = lab->out.data + at;
            const size_t length = (size_t)head[0] << 16 | (size_t)head[1] << 8 | head[2];
            write_frame(lab, head, bytes_of(head + 9, length));
            at += 9 + length;
        }
        assert_int_equal(at, lab->out.length);
    } while (lab->out.length > 0);
    return buf_text(&lab->text);
}

/* ---- news -------------------------------------------------------------------------------------------------------- */

static struct http2_stream *expect(struct lab *lab, enum http2_kind kind)
{
    struct http2_news news = {0};
    assert_true(http2_next(lab->http2, &news));
    assert_int_equal(news.kind, kind);
    return news.stream;
}

static void expect_nothing(struct lab *lab)
{
    struct http2_news news;
    assert_false(http2_next(lab->http2, &news));
}

static void write_request(const struct http_request *request, struct buf *to)
{
    buf_printf(to, "[%.*s %.*s", (int)request->method.length, (const char *)request->method.data,
               (int)request->target.length, (const char *)request->target.data);
    for (size_t i = 0; i < request->headers_count; i++) {
        buf_printf(to, " %.*s=%.*s", (int)request->headers[i].name.length, (const char *)request->headers[i].name.data,
                   (int)request->headers[i].value.length, (const char *)request->headers[i].value.data);
    }
    buf_printf(to, " body=%.*s]", (int)request->body.length, (const char *)request->body.data);
}

/* Keeps every body. Streams have no order among each other: the requests stand by their targets' second letter. */
static void transcribe(struct bytes data, size_t piece, struct buf *to)
{
    struct http2 *http2 = http2_new(BODY_MAX);
    struct http2_news news;
    struct buf requests[UINT8_MAX + 1];
    for (size_t i = 0; i < COUNT_OF(requests); i++) {
        buf_init(&requests[i], BYTES_MAX);
    }
    for (size_t at = 0; at < data.length; at += piece) {
        const size_t length = MIN_OF(piece, data.length - at);
        void *exact = mem_dup(data.data + at, length);
        http2_feed(http2, bytes_of(exact, length), SECOND);
        mem_free(exact);
        while (http2_next(http2, &news)) {
            if (news.kind == HTTP2_HEAD) {
                http2_keep_body(news.stream);
            } else if (news.kind == HTTP2_WHOLE) {
                const struct http_request *request = http2_request(news.stream);
                write_request(request, &requests[request->target.data[1]]);
            }
        }
    }
    assert_int_equal(http2_fault(http2), HTTP2_FINE);
    for (size_t i = 0; i < COUNT_OF(requests); i++) {
        buf_append_bytes(to, buf_bytes(&requests[i]));
        buf_free(&requests[i]);
    }
    http2_free(http2);
}

static void requests_are_what_their_frames_say(void **state)
{
    struct lab *lab = *state;
    struct buf block;
    add_frame(&lab->frames, SETTINGS, 0, 0, (struct bytes){0});
    add_request(&lab->frames, 1, END_STREAM, "GET", "/health?x=1");
    add_request(&lab->frames, 3, 0, "POST", "/a");
    add_request(&lab->frames, 5, 0, "POST", "/b");
    add_frame(&lab->frames, DATA, 0, 3, BYTES_LITERAL("one "));
    add_frame(&lab->frames, DATA, END_STREAM, 5, BYTES_LITERAL("other"));
    add_frame(&lab->frames, DATA, 0, 3, BYTES_LITERAL("two"));
    begin_block(&block, "", ""); /* trailers, of which nothing is kept */
    buf_clear(&block);
    add_field(&block, "x-sum", "7");
    add_frame(&lab->frames, HEADERS, END_STREAM | END_HEADERS, 3, buf_bytes(&block));
    buf_free(&block);
    begin_block(&block, "POST", "/c");
    add_field(&block, "content-length", "0");
    add_field(&block, "x-long", "l");
    const struct bytes whole = buf_bytes(&block);
    add_frame(&lab->frames, HEADERS, END_STREAM, 7, bytes_of(whole.data, 20)); /* a head in two frames */
    add_frame(&lab->frames, CONTINUATION, END_HEADERS, 7, bytes_of(whole.data + 20, whole.length - 20));
    buf_free(&block);
    static const size_t pieces[] = {1, 2, 7, 1 << 20};
    for (size_t i = 0; i < COUNT_OF(pieces); i++) {
        buf_clear(&lab->text);
        transcribe(buf_bytes(&lab->frames), pieces[i], &lab->text);
        assert_string_equal(buf_text(&lab->text),
                            "[POST /a host=a body=one two][POST /b host=a body=other]"
                            "[POST /c host=a content-length=0 x-long=l body=][GET /health?x=1 host=a body=]");
    }
}

static void answers_are_framed(void **state)
{
    struct lab *lab = *state;
    begin(lab);
    for (uint32_t stream = 1; stream <= 7; stream += 2) {
        add_request(&lab->frames, stream, END_STREAM, stream == 3 ? "HEAD" : "GET", "/");
    }
    send_frames(lab);
    struct http2_answer answer = {
        .status = 200, .content_type = "text/plain", .headers = "X-A: 1\r\nB:2\r\n", .body = BYTES_LITERAL("hello")};
    http2_answer(expect(lab, HTTP2_WHOLE), &answer);
    answer.head_only = true;
    http2_answer(expect(lab, HTTP2_WHOLE), &answer);
    http2_answer(expect(lab, HTTP2_WHOLE), &(struct http2_answer){.status = 204});
    assert_string_equal(said(lab), "[1 :status=200 content-type=text/plain content-length=5 x-a=1 b=2]"
                                   "[3 :status=200 content-type=text/plain content-length=5 x-a=1 b=2 end]"
                                   "[5 :status=204 end][1 5 bytes end]");
    struct http2_stream *stream = expect(lab, HTTP2_WHOLE);
    expect(lab, HTTP2_GONE);
    expect(lab, HTTP2_GONE);
    expect(lab, HTTP2_GONE);
    http2_answer(stream, &(struct http2_answer){.status = 200, .is_stream = true});
    assert_string_equal(said(lab), "[7 :status=200]");
    assert_true(http2_write(stream, BYTES_LITERAL("data: 1\n\n")));
    assert_string_equal(said(lab), "[7 9 bytes]");
    assert_true(http2_write(stream, BYTES_LITERAL("data: 2\n\n")));
    http2_end(stream);
    assert_string_equal(said(lab), "[7 9 bytes end]");
    assert_ptr_equal(expect(lab, HTTP2_GONE), stream);
    expect_nothing(lab);
    assert_true(http2_is_quiet(lab->http2));
    add_request(&lab->frames, 9, END_STREAM, "GET", "/");
    send_frames(lab);
    assert_false(http2_is_quiet(lab->http2) || http2_is_over(lab->http2));
}

static void who_does_not_read_holds_up_its_own_stream(void **state)
{
    struct lab *lab = *state;
    struct buf much;
    buf_init(&much, BYTES_MAX);
    memset(buf_reserve(&much, 200000), 'x', 200000);
    much.length = 200000;
    add_setting(&lab->frames, NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, 100);
    add_number(&lab->frames, WINDOW_UPDATE, 0, 1 << 24);
    add_request(&lab->frames, 1, END_STREAM, "GET", "/");
    add_request(&lab->frames, 3, END_STREAM, "GET", "/");
    send_frames(lab);
    struct http2_stream *slow = expect(lab, HTTP2_WHOLE), *quick = expect(lab, HTTP2_WHOLE);
    http2_answer(slow, &(struct http2_answer){.status = 200, .is_stream = true});
    assert_false(http2_write(slow, buf_bytes(&much)));
    http2_answer(quick, &(struct http2_answer){.status = 200, .body = BYTES_LITERAL("quick")});
    assert_string_equal(said(lab), "[1 :status=200][3 :status=200 content-length=5][1 100 bytes][3 5 bytes end]");
    assert_int_equal(http2_waiting(slow), much.length - 100);
    assert_ptr_equal(expect(lab, HTTP2_GONE), quick);
    expect_nothing(lab);
    add_number(&lab->frames, WINDOW_UPDATE, 1, 1 << 20);
    send_frames(lab);
    (void)said(lab);
    assert_ptr_equal(expect(lab, HTTP2_WRITABLE), slow);
    assert_int_equal(http2_waiting(slow), 0);
    buf_free(&much);
}

static void a_held_body_gets_no_window(void **state)
{
    struct lab *lab = *state;
    uint8_t piece[16000] = {0};
    begin(lab);
    add_request(&lab->frames, 1, 0, "POST", "/");
    for (int i = 0; i < 16; i++) {
        add_frame(&lab->frames, DATA, 0, 1, bytes_of(piece, sizeof(piece)));
    }
    send_frames(lab);
    assert_string_equal(said(lab), ""); /* nobody has judged it */
    struct http2_stream *stream = expect(lab, HTTP2_HEAD);
    http2_hold_body(stream, true);
    http2_keep_body(stream);
    assert_ptr_equal(expect(lab, HTTP2_BODY), stream);
    assert_string_equal(said(lab), "");
    http2_hold_body(stream, false);
    assert_string_equal(said(lab), "[1 window]");
    assert_int_equal(http2_body_received(stream), 16 * sizeof(piece));
    for (int i = 0; i < 3; i++) {
        add_frame(&lab->frames, DATA, 0, 1, bytes_of(piece, sizeof(piece)));
    }
    send_frames(lab);
    assert_ptr_equal(expect(lab, HTTP2_REFUSED), stream); /* beyond what any body may have */
    const char *text;
    assert_int_equal(http2_refusal(stream, &text), 413);
    add_frame(&lab->frames, DATA, END_STREAM, 1, bytes_of(piece, sizeof(piece)));
    send_frames(lab);
    expect_nothing(lab);
    http2_answer(stream, &(struct http2_answer){.status = 413, .body = BYTES_LITERAL("{}")});
    assert_non_null(strstr(said(lab), "[1 :status=413 content-length=2][1 2 bytes end]"));
    assert_ptr_equal(expect(lab, HTTP2_GONE), stream);
}

static void who_expects_a_word_first_gets_it(void **state)
{
    struct lab *lab = *state;
    struct buf block;
    begin(lab);
    begin_block(&block, "POST", "/");
    add_field(&block, "expect", "100-continue");
    add_frame(&lab->frames, HEADERS, END_HEADERS, 1, buf_bytes(&block));
    buf_free(&block);
    send_frames(lab);
    struct http2_stream *stream = expect(lab, HTTP2_HEAD);
    assert_string_equal(said(lab), "");
    http2_keep_body(stream);
    assert_string_equal(said(lab), "[1 :status=100]");
    http2_answer(stream, &(struct http2_answer){.status = 200});
    assert_string_equal(said(lab), "[1 :status=200 content-length=0 end]");
}

static void a_request_that_is_taken_back_is_gone(void **state)
{
    struct lab *lab = *state;
    begin(lab);
    add_request(&lab->frames, 1, END_STREAM, "GET", "/");
    send_frames(lab);
    struct http2_stream *stream = expect(lab, HTTP2_WHOLE);
    http2_answer(stream, &(struct http2_answer){.status = 200, .is_stream = true});
    (void)said(lab);
    add_number(&lab->frames, RST_STREAM, 1, NGHTTP2_CANCEL);
    add_request(&lab->frames, 3, END_STREAM, "GET", "/"); /* nobody ever hears of this one */
    add_number(&lab->frames, RST_STREAM, 3, NGHTTP2_CANCEL);
    send_frames(lab);
    assert_true(http2_write(stream, BYTES_LITERAL("late")));
    assert_ptr_equal(expect(lab, HTTP2_GONE), stream);
    expect_nothing(lab);
    assert_string_equal(said(lab), "");
}

/* ---- what is refused --------------------------------------------------------------------------------------------- */

static void requests_beyond_the_limits_are_refused_alone(void **state)
{
    struct lab *lab = *state;
    char target[HTTP_TARGET_BYTES_MAX + 10], long_value[HTTP_HEAD_BYTES_MAX / 3];
    struct buf block;
    const char *text;
    memset(target, '/', sizeof(target));
    target[sizeof(target) - 1] = 0;
    memset(long_value, 'x', sizeof(long_value));
    long_value[sizeof(long_value) - 1] = 0;
    static const unsigned statuses[] = {414, 431, 431, 413, 417, 501};
    begin(lab);
    for (uint32_t i = 0; i < COUNT_OF(statuses); i++) {
        begin_block(&block, i == 5 ? "CONNECT" : "POST", i == 0 ? target : "/");
        if (i == 5) { /* it has neither scheme nor path */
            buf_clear(&block);
            add_field(&block, ":method", "CONNECT");
            add_field(&block, ":authority", "a:443");
        }
        for (int j = 0; i == 1 && j <= HTTP_HEADERS_MAX; j++) {
            add_field(&block, "x", "y");
        }
        for (int j = 0; i == 2 && j < 4; j++) {
            add_field(&block, "x", long_value);
        }
        if (i == 3) {
            add_field(&block, "content-length", "300001");
        } else if (i == 4) {
            add_field(&block, "expect", "wonders");
        }
        const struct bytes first = bytes_of(block.data, MIN_OF(block.length, (size_t)16384));
        const struct bytes second = bytes_of(block.data + first.length, MIN_OF(block.length - first.length, 16384u));
        const struct bytes third = bytes_of(second.data + second.length, block.length - first.length - second.length);
        add_frame(&lab->frames, HEADERS, 0, 1 + 2 * i, first);
        add_frame(&lab->frames, CONTINUATION, 0, 1 + 2 * i, second);
        add_frame(&lab->frames, CONTINUATION, END_HEADERS, 1 + 2 * i, third);
        buf_free(&block);
        send_frames(lab);
        assert_int_equal(http2_refusal(expect(lab, HTTP2_REFUSED), &text), statuses[i]);
    }
    assert_int_equal(http2_fault(lab->http2), HTTP2_FINE);
}

/* The server's last word, and then nothing. */
static void expect_end(struct lab *lab, const char *goaway)
{
    send_frames(lab);
    expect_nothing(lab);
    assert_false(http2_is_over(lab->http2));
    const char *text = said(lab);
    assert_non_null(strstr(text, "[goaway"));
    assert_string_equal(strstr(text, "[goaway"), goaway);
    assert_true(http2_is_over(lab->http2));
    add_request(&lab->frames, 9001, END_STREAM, "GET", "/");
    send_frames(lab);
    expect_nothing(lab);
    assert_string_equal(said(lab), "");
}

static void add_taken_back(struct lab *lab, uint32_t count, uint32_t *stream)
{
    for (uint32_t i = 0; i < count; i++, *stream += 2) {
        add_request(&lab->frames, *stream, END_STREAM, "GET", "/");
        add_number(&lab->frames, RST_STREAM, *stream, NGHTTP2_CANCEL);
    }
}

static void resets_are_counted(void **state)
{
    struct lab *lab = *state;
    uint32_t stream = 1;
    begin(lab);
    lab->now_us += 20 * SECOND;
    for (int i = 0; i < 3; i++, lab->now_us += 10 * SECOND) { /* that many are nobody's fault */
        add_taken_back(lab, HTTP2_RESETS_MAX, &stream);
        send_frames(lab);
        assert_int_equal(http2_fault(lab->http2), HTTP2_FINE);
    }
    add_request(&lab->frames, stream, END_STREAM, "GET", "/"); /* 6001 */
    stream += 2;
    add_taken_back(lab, HTTP2_RESETS_MAX + 1, &stream);
    send_frames(lab);
    struct http2_stream *open = expect(lab, HTTP2_WHOLE);
    assert_string_equal(said(lab), "[goaway 67 0 More than 1000 streams were reset in 10 s.]"); /* a byte of 8003 */
    add_request(&lab->frames, stream, END_STREAM, "GET", "/");
    send_frames(lab);
    expect_nothing(lab);
    assert_false(http2_is_over(lab->http2));
    http2_answer(open, &(struct http2_answer){.status = 200, .body = BYTES_LITERAL("hello")});
    assert_non_null(strstr(said(lab), "5 bytes end]"));
    assert_true(http2_is_over(lab->http2));
    assert_int_equal(http2_fault(lab->http2), HTTP2_RESETS);
}

static void a_client_that_resets_on_is_cut_off(void **state)
{
    struct lab *lab = *state;
    uint32_t stream = 3;
    begin(lab);
    add_request(&lab->frames, 1, END_STREAM, "GET", "/");
    add_taken_back(lab, 3 * HTTP2_RESETS_MAX, &stream);
    send_frames(lab);
    assert_non_null(strstr(said(lab), " 11 More than 1000 streams were reset in 10 s.]"));
    assert_true(http2_is_over(lab->http2));
}

/* Clients that leave a stream send a reset for each frame that was still on its way to them. */
static void one_stream_is_reset_once(void **state)
{
    struct lab *lab = *state;
    begin(lab);
    add_request(&lab->frames, 1, END_STREAM, "GET", "/");
    for (int i = 0; i < 2000; i++) {
        add_number(&lab->frames, RST_STREAM, 1, NGHTTP2_STREAM_CLOSED);
    }
    send_frames(lab);
    assert_string_equal(said(lab), "");
    assert_int_equal(http2_fault(lab->http2), HTTP2_FINE);
}

/* What the server has to reset for a client's mistakes costs as much as what the client does itself. */
static void mistakes_count_as_resets(void **state)
{
    struct lab *lab = *state;
    struct buf block;
    uint32_t stream = 1;
    begin(lab);
    for (int i = 0; i <= HTTP2_RESETS_MAX; i++, stream += 2) {
        begin_block(&block, "GET", "/");
        add_field(&block, "connection", "close"); /* RFC 9113, 8.2.2 */
        add_frame(&lab->frames, HEADERS, END_STREAM | END_HEADERS, stream, buf_bytes(&block));
        buf_free(&block);
        send_frames(lab);
        const char *text = said(lab);
        if (NGHTTP2_VERSION_NUM >= 0x014300 && i == 0 && http2_is_over(lab->http2)) {
            return; /* newer libraries end the connection at the first such mistake */
        }
        assert_int_equal(strstr(text, "More than 1000 streams were reset in 10 s.") != NULL, i == HTTP2_RESETS_MAX);
    }
    assert_true(http2_is_over(lab->http2));
}

static void heads_have_an_end(void **state)
{
    struct lab *lab = *state;
    struct buf block;
    begin(lab);
    begin_block(&block, "GET", "/");
    add_frame(&lab->frames, HEADERS, END_STREAM, 1, buf_bytes(&block));
    buf_free(&block);
    send_frames(lab);
    assert_int_equal(http2_head_since_us(lab->http2), lab->now_us);
    for (int i = 0; i <= HTTP2_CONTINUATIONS_MAX; i++) {
        add_frame(&lab->frames, CONTINUATION, 0, 1, (struct bytes){0});
    }
    expect_end(lab, "[goaway 1 11 A request's headers far exceed the limits.]");
}

/* One field in the table, named over and over: few bytes that become many. */
static void small_heads_that_grow_are_stopped(void **state)
{
    struct lab *lab = *state;
    struct buf block;
    char value[3000];
    memset(value, 'x', sizeof(value));
    value[sizeof(value) - 1] = 0;
    begin(lab);
    begin_block(&block, "GET", "/");
    buf_append_u8(&block, 0x40); /* with incremental indexing: entry 62 */
    add_text(&block, "x");
    add_text(&block, value);
    for (int i = 0; i < 10000; i++) {
        buf_append_u8(&block, 0x80 | 62);
    }
    add_frame(&lab->frames, HEADERS, END_STREAM | END_HEADERS, 1, buf_bytes(&block));
    buf_free(&block);
    expect_end(lab, "[goaway 1 11 A request's headers far exceed the limits.]");
}

static void frames_that_ask_for_nothing_are_counted(void **state)
{
    struct lab *lab = *state;
    begin(lab);
    for (int i = 0; i < 1000; i++) {
        add_frame(&lab->frames, SETTINGS, 0, 0, (struct bytes){0});
    }
    expect_end(lab, "[goaway 0 11 More than 500 frames in 10 s carried no request.]");
}

static void what_is_not_http2_is_told_so(void **state)
{
    struct lab *lab = *state;
    buf_append_text(&lab->frames, "GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    send_frames(lab);
    expect_nothing(lab);
    assert_non_null(strstr(said(lab), "[goaway 0 "));
    assert_true(http2_is_over(lab->http2));
    assert_int_equal(http2_fault(lab->http2), HTTP2_PROTOCOL);
}

/* ---- the end ----------------------------------------------------------------------------------------------------- */

static void who_leaves_finishes_what_it_took(void **state)
{
    struct lab *lab = *state;
    begin(lab);
    add_request(&lab->frames, 1, END_STREAM, "GET", "/");
    send_frames(lab);
    struct http2_stream *stream = expect(lab, HTTP2_WHOLE);
    http2_leave(lab->http2);
    assert_string_equal(said(lab), "[goaway 1 0 ]");
    add_request(&lab->frames, 3, END_STREAM, "GET", "/"); /* it will be asked again, elsewhere */
    send_frames(lab);
    expect_nothing(lab);
    assert_false(http2_is_over(lab->http2));
    http2_answer(stream, &(struct http2_answer){.status = 200, .body = BYTES_LITERAL("hello")});
    assert_string_equal(said(lab), "[1 :status=200 content-length=5][1 5 bytes end]");
    assert_true(http2_is_over(lab->http2));
    assert_int_equal(http2_fault(lab->http2), HTTP2_FINE);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, open_lab, close_lab)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(requests_are_what_their_frames_say),
        TEST(answers_are_framed),
        TEST(who_does_not_read_holds_up_its_own_stream),
        TEST(a_held_body_gets_no_window),
        TEST(who_expects_a_word_first_gets_it),
        TEST(a_request_that_is_taken_back_is_gone),
        TEST(requests_beyond_the_limits_are_refused_alone),
        TEST(resets_are_counted),
        TEST(a_client_that_resets_on_is_cut_off),
        TEST(one_stream_is_reset_once),
        TEST(mistakes_count_as_resets),
        TEST(heads_have_an_end),
        TEST(small_heads_that_grow_are_stopped),
        TEST(frames_that_ask_for_nothing_are_counted),
        TEST(what_is_not_http2_is_told_so),
        TEST(who_leaves_finishes_what_it_took),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
