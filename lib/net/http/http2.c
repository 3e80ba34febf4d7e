/* http2: see http2.h. nghttp2 has the protocol: frames, HPACK, windows, the states of streams. Here is what a request and an
 * answer are, and how much of them may wait. nghttp2's callbacks only note news; http2_next hands them out, so whoever gets
 * them may do anything.
 *
 * nghttp2's own limits differ from version to version, so those that count are here and in http2_watch. */
#include "net/http/http2.h"

#include <stdio.h>
#include <string.h>

#include <nghttp2/nghttp2.h>

#include "base/check.h"
#include "base/list.h"
#include "base/mem.h"
#include "net/http/backlog.h"
#include "net/http/http2_head.h"

enum {
    CONNECTION_WINDOW_BYTES = 16 << 20, /* given back at once: streams' own windows are what holds clients up */
    SKIPPED_BYTES_MAX = 64 << 20,       /* of a body that nobody wants: so many clients read answers only after it */
    LINES_MAX = 64,                     /* above an answer */
    GOAWAY = 7,
    FRAME_HEADER_BYTES = 9,
    FEED_BYTES = 4096,
    UNCOUNTED = 1 << 30,
};

_Static_assert((int)HTTP2_RESETS_MAX >= (int)HTTP2_STREAMS_MAX, "a client may cancel all open streams");

struct http2 {
    nghttp2_session *session;
    size_t body_max;
    const char *upload_path;
    struct list streams;
    struct list due;             /* those with news */
    struct http2_stream *last;   /* whose news was handed out last, */
    enum http2_kind last_kind;   /* which was this */
    struct http2_head_draft *in; /* a head on its way: one at a time, says the protocol */
    struct http2_watch watch;
    uint64_t now_us; /* of the last feed */
    enum http2_fault fault;
    bool has_spoken; /* the first frame is out, which has to be SETTINGS */
    bool has_parted; /* a GOAWAY with the fault is out */
};

struct http2_stream {
    struct list node, due;
    struct http2 *http2;
    int32_t id;
    void *owner;
    unsigned news;           /* 1 << kind */
    struct http2_head *head; /* until the whole request was handed out */
    struct buf body;
    uint64_t received;
    size_t unread; /* window that the client hasn't got back */
    bool is_judged, is_skipped, is_held;
    bool is_whole; /* in */
    bool is_told;  /* its owner knows of it */
    bool is_reset; /* by us: so it will be gone soon */
    bool is_gone;  /* to nghttp2 */
    unsigned refusal;
    const char *refusal_text;
    struct backlog out; /* of the answer */
    bool is_ended;      /* nothing follows in `out` */
    bool is_idle;       /* nghttp2 waits for more in `out` */
    bool wants_writable;
};

/* ---- streams ----------------------------------------------------------------------------------------------------- */

static void note(struct http2_stream *stream, enum http2_kind kind)
{
    stream->news |= 1u << kind;
    if (list_empty(&stream->due)) {
        list_push_back(&stream->http2->due, &stream->due);
    }
}

static void forget(struct http2_stream *stream, unsigned kinds)
{
    stream->news &= ~kinds;
    if (stream->news == 0) {
        list_remove(&stream->due);
    }
}

static struct http2_stream *stream_new(struct http2 *http2, int32_t id)
{
    struct http2_stream *stream = mem_new(struct http2_stream);
    stream->http2 = http2;
    stream->id = id;
    buf_init(&stream->body, http2->body_max);
    backlog_init(&stream->out);
    list_init(&stream->due);
    list_push_back(&http2->streams, &stream->node);
    return stream;
}

static void stream_free(struct http2_stream *stream)
{
    list_remove(&stream->node);
    list_remove(&stream->due);
    mem_free(stream->head);
    buf_free(&stream->body);
    buf_free(&stream->out.buffer);
    mem_free(stream);
}

static void refuse(struct http2_stream *stream, unsigned status, const char *text)
{
    stream->refusal = status;
    stream->refusal_text = text;
    http2_skip_body(stream);
    note(stream, HTTP2_REFUSED);
}

static void give_window(struct http2_stream *stream)
{
    if (stream->is_judged && !stream->is_held && stream->unread > 0 && !stream->is_gone) {
        CHECK(nghttp2_session_consume_stream(stream->http2->session, stream->id, stream->unread) == 0);
        stream->unread = 0;
    }
}

/* ---- what comes -------------------------------------------------------------------------------------------------- */

static bool is_request(const nghttp2_frame *frame)
{
    return frame->hd.type == NGHTTP2_HEADERS && frame->headers.cat == NGHTTP2_HCAT_REQUEST;
}

static int on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *context)
{
    struct http2 *http2 = context;
    if (is_request(frame)) {
        http2_head_drop(http2->in); /* of one that the protocol's rules ended */
        http2->in = http2_head_begin();
        struct http2_stream *stream = stream_new(http2, frame->hd.stream_id);
        CHECK(nghttp2_session_set_stream_user_data(session, stream->id, stream) == 0);
    }
    return 0;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name, size_t name_length,
                     const uint8_t *value, size_t value_length, uint8_t flags, void *context)
{
    struct http2 *http2 = context;
    (void)session;
    (void)flags;
    if (is_request(frame) && !http2_head_add(http2->in, bytes_of(name, name_length), bytes_of(value, value_length))) {
        http2->fault = HTTP2_HEAD_ENDLESS;
        return NGHTTP2_ERR_CALLBACK_FAILURE;
    }
    return 0;
}

static void say_goaway(struct http2 *http2, const char *text)
{
    const int32_t last = nghttp2_session_get_last_proc_stream_id(http2->session);
    CHECK(nghttp2_submit_goaway(http2->session, NGHTTP2_FLAG_NONE, last, NGHTTP2_NO_ERROR, (const uint8_t *)text,
                                strlen(text)) == 0);
}

static void end_body(struct http2_stream *stream)
{
    stream->is_whole = true;
    if (stream->is_judged && !stream->is_skipped) {
        forget(stream, 1u << HTTP2_BODY);
        note(stream, HTTP2_WHOLE);
    }
}

static void end_head(struct http2_stream *stream, bool has_body)
{
    struct http2 *http2 = stream->http2;
    const char *text = NULL;
    unsigned status = http2_head_end(http2->in, http2->body_max, &stream->head, &text);
    http2->in = NULL;
    if (status == 0 || status == 413) {
        const struct http_request *request = &stream->head->request;
        stream->body.max = http_request_body_max(request, http2->body_max, http2->upload_path);
        status = stream->body.max > http2->body_max && request->body_length <= stream->body.max ? 0 : status;
    }
    if (status != 0) {
        refuse(stream, status, text);
    } else if (has_body) {
        note(stream, HTTP2_HEAD);
    } else {
        stream->is_judged = true;
    }
}

/* The answers that are open go on. NO_ERROR, since some clients drop them at any other code. */
static void count_reset(struct http2 *http2)
{
    if (http2_watch_reset(&http2->watch, http2->now_us)) {
        say_goaway(http2, http2_fault_text(HTTP2_RESETS));
    }
}

static int on_frame_recv(nghttp2_session *session, const nghttp2_frame *frame, void *context)
{
    struct http2 *http2 = context;
    const uint8_t type = frame->hd.type;
    if (type != NGHTTP2_HEADERS && type != NGHTTP2_DATA && type != NGHTTP2_RST_STREAM) {
        return 0;
    }
    const bool ends = type != NGHTTP2_RST_STREAM && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    struct http2_stream *stream = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    if (stream == NULL) {
        return 0;
    }
    if (is_request(frame)) {
        end_head(stream, !ends);
    }
    if (ends) {
        end_body(stream);
    }
    if (type == NGHTTP2_RST_STREAM) {
        count_reset(http2);
    }
    return http2->fault == HTTP2_FINE ? 0 : NGHTTP2_ERR_CALLBACK_FAILURE;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *data, size_t length,
                   void *context)
{
    struct http2_stream *stream = nghttp2_session_get_stream_user_data(session, id);
    (void)flags;
    (void)context;
    CHECK(nghttp2_session_consume_connection(session, length) == 0);
    if (stream == NULL) {
        return 0;
    }
    stream->received += length;
    stream->unread += length;
    if (!stream->is_skipped && stream->received > stream->body.max) {
        refuse(stream, 413, "The body is too large.");
    } else if (!stream->is_skipped) {
        buf_append(&stream->body, data, length);
        if (stream->is_judged) {
            note(stream, HTTP2_BODY);
        }
    } else if (stream->received > stream->body.max + SKIPPED_BYTES_MAX) {
        http2_reset(stream, HTTP2_BROKEN);
    }
    give_window(stream);
    return 0;
}

static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t code, void *context)
{
    struct http2_stream *stream = nghttp2_session_get_stream_user_data(session, id);
    (void)code;
    (void)context;
    if (stream == NULL) {
        return 0;
    }
    stream->is_gone = true;
    if (stream->is_told) {
        forget(stream, ~0u);
        note(stream, HTTP2_GONE);
    } else {
        stream_free(stream);
    }
    return 0;
}

/* What the library ends for a client's mistake counts like what the client takes back itself. */
static int on_frame_send(nghttp2_session *session, const nghttp2_frame *frame, void *context)
{
    struct http2 *http2 = context;
    (void)session;
    if (frame->hd.type == NGHTTP2_GOAWAY && frame->goaway.error_code != NGHTTP2_NO_ERROR) {
        http2->fault = HTTP2_PROTOCOL;
        http2->has_parted = true;
    } else if (frame->hd.type == NGHTTP2_RST_STREAM && http2->fault == HTTP2_FINE) {
        const uint32_t code = frame->rst_stream.error_code;
        if (code == NGHTTP2_PROTOCOL_ERROR || code == NGHTTP2_FLOW_CONTROL_ERROR || code == NGHTTP2_STREAM_CLOSED ||
            code == NGHTTP2_FRAME_SIZE_ERROR) {
            count_reset(http2);
        }
    }
    return 0;
}

void http2_feed(struct http2 *http2, struct bytes data, uint64_t now_us)
{
    enum http2_fault fault = HTTP2_FINE;
    if (http2->fault != HTTP2_FINE) {
        return;
    }
    http2->now_us = now_us;
    /* In pieces, since the watch must hear of resets before it passes much more. */
    for (size_t at = 0; at < data.length && http2->fault == HTTP2_FINE; at += FEED_BYTES) {
        const struct bytes piece = bytes_of(data.data + at, MIN_OF(data.length - at, (size_t)FEED_BYTES));
        const size_t length = http2_watch_pass(&http2->watch, piece, now_us, &fault);
        const ssize_t taken = length > 0 ? nghttp2_session_mem_recv(http2->session, piece.data, length) : 0;
        if (http2->fault == HTTP2_FINE) {
            http2->fault = fault == HTTP2_FINE && taken < 0 ? HTTP2_PROTOCOL : fault;
        }
    }
}

/* ---- news -------------------------------------------------------------------------------------------------------- */

static void forget_last(struct http2 *http2)
{
    struct http2_stream *stream = http2->last;
    http2->last = NULL;
    if (stream != NULL && http2->last_kind == HTTP2_GONE) {
        stream_free(stream);
    } else if (stream != NULL && http2->last_kind == HTTP2_WHOLE) {
        mem_free(stream->head);
        stream->head = NULL;
    }
}

bool http2_next(struct http2 *http2, struct http2_news *news)
{
    forget_last(http2);
    struct list *first = list_first(&http2->due);
    if (first == NULL || http2->fault != HTTP2_FINE) {
        return false;
    }
    struct http2_stream *stream = LIST_ENTRY(first, struct http2_stream, due);
    enum http2_kind kind = HTTP2_REFUSED;
    while ((stream->news & 1u << kind) == 0) {
        kind++;
    }
    forget(stream, 1u << kind);
    stream->is_told = true;
    if (kind == HTTP2_WHOLE) {
        stream->head->request.body = buf_bytes(&stream->body);
    }
    http2->last = stream;
    http2->last_kind = kind;
    *news = (struct http2_news){.kind = kind, .stream = stream};
    return true;
}

/* ---- what goes --------------------------------------------------------------------------------------------------- */

static ssize_t read_answer(nghttp2_session *session, int32_t id, uint8_t *to, size_t length, uint32_t *flags,
                           nghttp2_data_source *source, void *context)
{
    struct http2_stream *stream = source->ptr;
    const size_t count = MIN_OF(length, http2_waiting(stream));
    (void)session;
    (void)id;
    (void)context;
    if (count == 0 && !stream->is_ended) {
        stream->is_idle = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    if (count > 0) {
        memcpy(to, backlog_bytes(&stream->out).data, count);
        backlog_take(&stream->out, count);
    }
    if (stream->is_ended && http2_waiting(stream) == 0) {
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    } else if (stream->wants_writable && http2_waiting(stream) <= HTTP2_WAITING_BYTES_MAX / 2) {
        stream->wants_writable = false;
        note(stream, HTTP2_WRITABLE);
    }
    return (ssize_t)count;
}

/* By hand: nghttp2 says nothing any more after some faults, and nothing but its own words after others. */
static void write_goaway(struct http2 *http2, struct buf *out)
{
    const char *text = http2_fault_text(http2->fault);
    const uint32_t code = http2->fault == HTTP2_PROTOCOL ? NGHTTP2_PROTOCOL_ERROR : NGHTTP2_ENHANCE_YOUR_CALM;
    const uint32_t last = (uint32_t)nghttp2_session_get_last_proc_stream_id(http2->session);
    const uint8_t frame[] = {0,
                             0,
                             (uint8_t)(8 + strlen(text)),
                             GOAWAY,
                             0,
                             0,
                             0,
                             0,
                             0,
                             (uint8_t)(last >> 24),
                             (uint8_t)(last >> 16),
                             (uint8_t)(last >> 8),
                             (uint8_t)last,
                             0,
                             0,
                             0,
                             (uint8_t)code};
    buf_append(out, frame, sizeof(frame));
    buf_append_text(out, text);
}

static bool take_frame(struct http2 *http2, struct buf *out)
{
    const uint8_t *frame = NULL;
    const ssize_t length = nghttp2_session_mem_send(http2->session, &frame);
    if (length <= 0) {
        return false;
    }
    http2->has_spoken = true;
    buf_append(out, frame, (size_t)length);
    return true;
}

void http2_take(struct http2 *http2, size_t wanted, struct buf *out)
{
    const size_t end = out->length + wanted;
    while (out->length < end && http2->fault == HTTP2_FINE && take_frame(http2, out)) {
    }
    if (http2->fault != HTTP2_FINE && !http2->has_parted) {
        if (!http2->has_spoken) {
            (void)take_frame(http2, out);
        }
        http2->has_parted = true;
        write_goaway(http2, out);
    }
}

static nghttp2_nv line_of(struct bytes name, struct bytes value)
{
    return (nghttp2_nv){.name = (uint8_t *)(uintptr_t)name.data, /* it only reads them */
                        .value = (uint8_t *)(uintptr_t)value.data,
                        .namelen = name.length,
                        .valuelen = value.length};
}

/* The lines of HTTP/1.1's form; nghttp2 puts the names into lower case, as HTTP/2 has them. */
static size_t split_lines(const char *text, nghttp2_nv *lines, size_t count)
{
    for (const char *end; text != NULL && (end = strstr(text, "\r\n")) != NULL; text = end + 2) {
        const char *colon = memchr(text, ':', (size_t)(end - text));
        CHECK(colon != NULL && count < LINES_MAX);
        const char *value = colon + 1;
        while (value < end && *value == ' ') {
            value++;
        }
        lines[count++] = line_of(bytes_of(text, (size_t)(colon - text)), bytes_of(value, (size_t)(end - value)));
    }
    return count;
}

void http2_answer(struct http2_stream *stream, const struct http2_answer *answer)
{
    nghttp2_nv lines[LINES_MAX];
    char status[16], length[24];
    size_t count = 0;
    if (stream->is_gone || stream->is_reset) {
        return;
    }
    (void)snprintf(status, sizeof(status), "%u", answer->status);
    (void)snprintf(length, sizeof(length), "%zu", answer->body.length);
    lines[count++] = line_of(BYTES_LITERAL(":status"), bytes_of_text(status));
    if (answer->content_type != NULL) {
        lines[count++] = line_of(BYTES_LITERAL("content-type"), bytes_of_text(answer->content_type));
    }
    if (!answer->is_stream && answer->status != 204) {
        lines[count++] = line_of(BYTES_LITERAL("content-length"), bytes_of_text(length));
    }
    count = split_lines(answer->headers, lines, count);
    stream->is_ended = !answer->is_stream;
    if (!answer->head_only) {
        buf_append_bytes(&stream->out.buffer, answer->body);
    }
    const nghttp2_data_provider provider = {.source.ptr = stream, .read_callback = read_answer};
    const bool has_data = !answer->head_only && (answer->is_stream || answer->body.length > 0);
    CHECK(nghttp2_submit_response(stream->http2->session, stream->id, lines, count, has_data ? &provider : NULL) == 0);
}

static void resume(struct http2_stream *stream)
{
    if (stream->is_idle && !stream->is_gone) {
        stream->is_idle = false;
        CHECK(nghttp2_session_resume_data(stream->http2->session, stream->id) == 0);
    }
}

bool http2_write(struct http2_stream *stream, struct bytes data)
{
    if (data.length > 0 && !stream->is_gone) {
        buf_append_bytes(&stream->out.buffer, data);
        resume(stream);
    }
    const bool is_much = http2_waiting(stream) > HTTP2_WAITING_BYTES_MAX;
    stream->wants_writable = stream->wants_writable || is_much;
    return !is_much;
}

void http2_end(struct http2_stream *stream)
{
    stream->is_ended = true;
    resume(stream);
}

size_t http2_waiting(const struct http2_stream *stream)
{
    return backlog_bytes(&stream->out).length;
}

void http2_reset(struct http2_stream *stream, enum http2_reset why)
{
    static const uint32_t codes[] = {
        [HTTP2_BROKEN] = NGHTTP2_INTERNAL_ERROR,
        [HTTP2_ENOUGH] = NGHTTP2_NO_ERROR,
        [HTTP2_BUSY] = NGHTTP2_REFUSED_STREAM,
    };
    if (!stream->is_gone && !stream->is_reset) {
        stream->is_reset = true;
        CHECK(nghttp2_submit_rst_stream(stream->http2->session, NGHTTP2_FLAG_NONE, stream->id, codes[why]) == 0);
    }
}

/* ---- requests ---------------------------------------------------------------------------------------------------- */

void http2_set_owner(struct http2_stream *stream, void *owner)
{
    stream->owner = owner;
}

void *http2_owner(const struct http2_stream *stream)
{
    return stream->owner;
}

struct bytes http2_target(const struct http2_stream *stream)
{
    return stream->head != NULL ? stream->head->request.target : (struct bytes){0};
}

const struct http_request *http2_request(const struct http2_stream *stream)
{
    CHECK(stream->head != NULL);
    return &stream->head->request;
}

unsigned http2_refusal(const struct http2_stream *stream, const char **text)
{
    *text = stream->refusal_text;
    return stream->refusal;
}

static void say_continue(struct http2_stream *stream)
{
    const nghttp2_nv line = line_of(BYTES_LITERAL(":status"), BYTES_LITERAL("100"));
    CHECK(nghttp2_submit_headers(stream->http2->session, NGHTTP2_FLAG_NONE, stream->id, NULL, &line, 1, NULL) >= 0);
}

void http2_keep_body(struct http2_stream *stream)
{
    CHECK(!stream->is_judged && stream->head != NULL);
    stream->is_judged = true;
    if (stream->is_gone) {
        return;
    }
    if (stream->is_whole) {
        note(stream, HTTP2_WHOLE);
    } else if (stream->received > 0) {
        note(stream, HTTP2_BODY);
    } else if (stream->head->request.expect_continue) {
        say_continue(stream);
    }
    give_window(stream);
}

void http2_skip_body(struct http2_stream *stream)
{
    stream->is_judged = true;
    stream->is_skipped = true;
    stream->is_held = false;
    forget(stream, 1u << HTTP2_REFUSED | 1u << HTTP2_HEAD | 1u << HTTP2_BODY | 1u << HTTP2_WHOLE);
    buf_free(&stream->body);
    give_window(stream);
}

void http2_hold_body(struct http2_stream *stream, bool holds)
{
    stream->is_held = holds;
    give_window(stream);
}

struct buf http2_move_body(struct http2_stream *stream)
{
    struct buf body = stream->body;
    buf_init(&stream->body, body.max);
    return body;
}

uint64_t http2_body_received(const struct http2_stream *stream)
{
    return stream->received;
}

bool http2_is_whole(const struct http2_stream *stream)
{
    return stream->is_whole;
}

/* ---- life -------------------------------------------------------------------------------------------------------- */

static void submit_settings(nghttp2_session *session)
{
    enum { NO_RFC7540_PRIORITIES = 9 }; /* RFC 9218; nghttp2 has a name for it only since 1.49 */
    const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, HTTP2_STREAMS_MAX},
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, HTTP2_WINDOW_BYTES},
        {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, HTTP_HEAD_BYTES_MAX},
        {NO_RFC7540_PRIORITIES, 1},
    };
    CHECK(nghttp2_submit_settings(session, NGHTTP2_FLAG_NONE, settings, COUNT_OF(settings)) == 0 &&
          nghttp2_session_set_local_window_size(session, NGHTTP2_FLAG_NONE, 0, CONNECTION_WINDOW_BYTES) == 0);
}

struct http2 *http2_new(size_t body_bytes_max)
{
    struct http2 *http2 = mem_new(struct http2);
    nghttp2_session_callbacks *callbacks = NULL;
    nghttp2_option *option = NULL;
    http2->body_max = body_bytes_max;
    list_init(&http2->streams);
    list_init(&http2->due);
    CHECK(nghttp2_session_callbacks_new(&callbacks) == 0 && nghttp2_option_new(&option) == 0); /* only memory */
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame_recv);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_close);
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, on_frame_send);
    nghttp2_option_set_no_auto_window_update(option, 1);
    nghttp2_option_set_no_recv_client_magic(option, 1);
    /* It counts resets of no stream, too, and in Debian 12 a frame again for every piece in which its header comes:
     * http2_watch knows better. */
    nghttp2_option_set_stream_reset_rate_limit(option, UNCOUNTED, UNCOUNTED);
    nghttp2_option_set_max_continuations(option, (HTTP2_CONTINUATIONS_MAX + 1) * FRAME_HEADER_BYTES);
    CHECK(nghttp2_session_server_new2(&http2->session, callbacks, http2, option) == 0);
    nghttp2_option_del(option);
    nghttp2_session_callbacks_del(callbacks);
    submit_settings(http2->session);
    return http2;
}

void http2_allow_uploads(struct http2 *http2, const char *path)
{
    http2->upload_path = path;
}

void http2_free(struct http2 *http2)
{
    if (http2 != NULL) {
        nghttp2_session_del(http2->session);
        LIST_FOR_EACH (node, &http2->streams) {
            stream_free(LIST_ENTRY(node, struct http2_stream, node));
        }
        http2_head_drop(http2->in);
        mem_free(http2);
    }
}

bool http2_is_quiet(const struct http2 *http2)
{
    return list_empty(&http2->streams);
}

bool http2_is_over(const struct http2 *http2)
{
    return http2->fault != HTTP2_FINE
               ? http2->has_parted
               : nghttp2_session_want_read(http2->session) == 0 && nghttp2_session_want_write(http2->session) == 0;
}

enum http2_fault http2_fault(const struct http2 *http2)
{
    return http2->fault == HTTP2_FINE && http2->watch.is_spent && http2_is_over(http2) ? HTTP2_RESETS : http2->fault;
}

uint64_t http2_head_since_us(const struct http2 *http2)
{
    return http2->watch.head_since_us;
}

void http2_leave(struct http2 *http2)
{
    say_goaway(http2, "");
}
