/* A request to `shoal api`: its method, target and body, a line each. What it accepts, it writes as JSON. */
#include "api/admin.h"
#include "base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct bytes take_line(struct bytes *rest)
{
    const uint8_t *end = memchr(rest->data, '\n', rest->length);
    const struct bytes line = bytes_of(rest->data, end != NULL ? (size_t)(end - rest->data) : rest->length);
    const size_t taken = line.length + (end != NULL);
    *rest = bytes_of(rest->data + taken, rest->length - taken);
    return line;
}

static void read_as(enum manifest_kind kind, struct admin_call *call)
{
    struct manifest_record record = {0};
    struct arena arena;
    struct error error;
    struct json *written;
    arena_init(&arena, 64 << 20);
    if (admin_fields_read(kind, call->body, NULL, &arena, &record, &error) == STATUS_OK) {
        buf_clear(&call->out);
        call->json = json_writer_of(&call->out, JSON_SPACED);
        json_begin_object(&call->json, NULL);
        admin_fields_write(kind, &record, &call->json);
        json_end(&call->json);
        CHECK(json_parse(buf_bytes(&call->out), &written, &error) == STATUS_OK);
        json_free(written);
    }
    arena_free(&arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct admin admin = {
        .options = {.url = "https://keys.example.com", .router_url = "https://llm.example.com"}};
    struct http_request request = {.body = bytes_of(data, size)};
    struct admin_call call;
    if (size == 0 || size > ADMIN_BODY_BYTES_MAX) {
        return 0;
    }
    request.method = take_line(&request.body);
    request.target = take_line(&request.body);
    admin_call_init(&call, &admin);
    call.request = &request;
    if (admin_begin(&call) && call.body != NULL) {
        read_as(MANIFEST_TENANT, &call);
        read_as(MANIFEST_KEY, &call);
    }
    admin_call_free(&call);
    return 0;
}
