/* http2_head: see http2_head.h. Fields wait one behind the other, with their lengths beside them: views are made when the
 * text doesn't move any more. The protocol's own rules (names in lower case, which pseudo-fields there are) were held by
 * nghttp2. */
#include "net/http/http2_head.h"

#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"

enum { PSEUDO_MAX = 8, EXCESS = 4 /* times the limit */, LENGTH_DIGITS_MAX = 15 };

struct http2_head_draft {
    struct buf text;
    struct {
        uint32_t name, value; /* lengths */
    } fields[HTTP_HEADERS_MAX + PSEUDO_MAX];
    size_t fields_count;
    size_t headers, bytes; /* seen, kept or not */
};

struct http2_head_draft *http2_head_begin(void)
{
    struct http2_head_draft *draft = mem_new(struct http2_head_draft);
    buf_init(&draft->text, HTTP_HEAD_BYTES_MAX);
    return draft;
}

void http2_head_drop(struct http2_head_draft *draft)
{
    if (draft != NULL) {
        buf_free(&draft->text);
        mem_free(draft);
    }
}

bool http2_head_add(struct http2_head_draft *draft, struct bytes name, struct bytes value)
{
    draft->headers += name.length > 0 && name.data[0] != ':';
    draft->bytes += name.length + value.length;
    if (draft->headers <= HTTP_HEADERS_MAX && draft->bytes <= HTTP_HEAD_BYTES_MAX &&
        draft->fields_count < COUNT_OF(draft->fields)) {
        draft->fields[draft->fields_count].name = (uint32_t)name.length;
        draft->fields[draft->fields_count++].value = (uint32_t)value.length;
        buf_append_bytes(&draft->text, name);
        buf_append_bytes(&draft->text, value);
    }
    return draft->headers <= (size_t)EXCESS * HTTP_HEADERS_MAX && draft->bytes <= (size_t)EXCESS * HTTP_HEAD_BYTES_MAX;
}

static void add_header(struct http_request *request, struct bytes name, struct bytes value)
{
    if (request->headers_count < HTTP_HEADERS_MAX) {
        request->headers[request->headers_count++] = (struct http_header){.name = name, .value = value};
    }
}

static void make_views(const struct http2_head_draft *draft, struct http2_head *head)
{
    struct http_request *request = &head->request;
    const uint8_t *at = head->text;
    for (size_t i = 0; i < draft->fields_count; i++) {
        const struct bytes name = bytes_of(at, draft->fields[i].name);
        const struct bytes value = bytes_of(at + name.length, draft->fields[i].value);
        at = value.data + value.length;
        if (bytes_equal(name, BYTES_LITERAL(":method"))) {
            request->method = value;
        } else if (bytes_equal(name, BYTES_LITERAL(":path"))) {
            request->target = value;
        } else if (bytes_equal(name, BYTES_LITERAL(":authority"))) {
            add_header(request, BYTES_LITERAL("host"), value);
        } else if (name.data[0] != ':') {
            add_header(request, name, value);
        }
    }
}

/* nghttp2 lets only digits through. */
static bool read_length(struct http_request *request, size_t body_bytes_max)
{
    const struct bytes text = http_request_header(request, "content-length");
    uint64_t length = 0;
    for (size_t i = 0; i < text.length && i <= LENGTH_DIGITS_MAX; i++) {
        length = length * 10 + (uint64_t)(text.data[i] - '0');
    }
    request->body_length = length;
    return length <= body_bytes_max;
}

static unsigned judge(struct http_request *request, size_t body_bytes_max, const char **text)
{
    const struct bytes expect = http_request_header(request, "expect");
    if (request->target.length > HTTP_TARGET_BYTES_MAX) {
        *text = "The request target is too long.";
        return 414;
    }
    if (bytes_equal(request->method, BYTES_LITERAL("CONNECT"))) {
        *text = "This is not a proxy: CONNECT is not supported.";
        return 501;
    }
    request->expect_continue = bytes_equal(expect, BYTES_LITERAL("100-continue"));
    if (expect.length > 0 && !request->expect_continue) {
        *text = "The only expectation supported is 100-continue.";
        return 417;
    }
    if (!read_length(request, body_bytes_max)) {
        *text = "The body is too large.";
        return 413;
    }
    return 0;
}

unsigned http2_head_end(struct http2_head_draft *draft, size_t body_bytes_max, struct http2_head **out,
                        const char **text)
{
    unsigned status = 431;
    struct http2_head *head = NULL;
    if (draft->headers > HTTP_HEADERS_MAX) {
        *text = "There are too many headers.";
    } else if (draft->bytes > HTTP_HEAD_BYTES_MAX) {
        *text = "The header section is too long.";
    } else {
        head = mem_alloc(sizeof(*head) + draft->text.length);
        memcpy(head->text, draft->text.data, draft->text.length); /* :method is there at least */
        make_views(draft, head);
        head->request.keep_alive = true;
        head->request.version_minor = 1;
        status = judge(&head->request, body_bytes_max, text);
    }
    http2_head_drop(draft);
    if (status == 0 || status == 413) { /* the form of that refusal depends on the path */
        *out = head;
    } else {
        mem_free(head);
    }
    return status;
}
