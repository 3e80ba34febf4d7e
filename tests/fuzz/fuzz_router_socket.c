/* Fuzzes router/socket/socket_lanes. Each line is a client's message, or with one byte ends that lane's turn: a capital fails it. A message
 * that is JSON makes a body or a reply that is JSON, and the lanes keep no more than their limit. */
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/check.h"
#include "base/json/json.h"
#include "router/socket/socket_lanes.h"

enum { KEPT_BYTES_MAX = 600, BODY_BYTES_MAX = 2000 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool is_json(struct bytes text)
{
    struct json *parsed = NULL;
    const bool is = json_parse(text, &parsed, &(struct error){0}) == STATUS_OK;
    json_free(parsed);
    return is;
}

static void end_turn(struct socket_lanes *lanes, size_t lane, bool completes, struct buf *out)
{
    static const char event[] =
        "{\"type\":\"response.completed\",\"response\":{\"id\":\"r\",\"status\":\"completed\",\"store\":false,"
        "\"previous_response_id\":null,\"output\":[{\"role\":\"assistant\"}]}}";
    if (completes) {
        socket_lanes_write_event(lanes, lane, BYTES_LITERAL(event), out);
        CHECK(is_json(buf_bytes(out)));
    }
    socket_lanes_end(lanes, lane);
    CHECK(lanes->conversations->bytes <= KEPT_BYTES_MAX);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct conversations conversations = {.bytes_max = KEPT_BYTES_MAX};
    struct socket_lanes lanes;
    struct buf out;
    bool is_sound[SOCKET_LANES_MAX] = {0}; /* the core would have taken its body */
    list_init(&conversations.lanes);
    socket_lanes_init(&lanes, &conversations, BODY_BYTES_MAX);
    buf_init(&out, JSON_LENGTH_MAX);
    for (size_t at = 0, length, lane; at < size; at += length + 1) {
        const uint8_t *end = memchr(data + at, '\n', size - at);
        length = end != NULL ? (size_t)(end - data) - at : size - at;
        const struct bytes line = bytes_of(data + at, length);
        buf_clear(&out);
        if (length == 1 && lanes.of[lane = line.data[0] % SOCKET_LANES_MAX].is_busy) {
            end_turn(&lanes, lane, is_sound[lane] && line.data[0] > 'Z', &out);
            continue;
        }
        const enum socket_lanes_verdict verdict = socket_lanes_take(&lanes, line, NULL, &lane, &out);
        if (verdict == LANES_BEGIN) {
            is_sound[lane] = is_json(buf_bytes(&out));
        }
        /* An escaped key may repeat one of the body's own, which the core then refuses. */
        CHECK(verdict == LANES_WAIT || !is_json(line) || bytes_contains(line, "\\u") || is_json(buf_bytes(&out)));
    }
    socket_lanes_free(&lanes);
    CHECK(conversations.bytes == 0);
    buf_free(&out);
    return 0;
}
