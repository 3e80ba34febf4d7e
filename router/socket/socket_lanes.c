/* socket_lanes: see socket_lanes.h. */
#include "router/socket/socket_lanes.h"

#include <string.h>

#include "base/check.h"
#include "base/json/json.h"
#include "base/json/span.h"
#include "base/json/writer.h"

#define PREVIOUS "previous_response_id"

/* A client's message. Values are as they were written; empty: absent or null. */
struct message {
    struct bytes type, lane, previous, input, store;
    struct buf others; /* the remaining members, each with a comma behind it */
    bool is_whole;
};

/* ---- what lanes keep */

static void set_aside(struct conversations *conversations, struct socket_lane *lane)
{
    conversations->bytes -= list_empty(&lane->node) ? 0 : lane->items.capacity;
    list_remove(&lane->node);
}

static void forget(struct conversations *conversations, struct socket_lane *lane)
{
    set_aside(conversations, lane);
    buf_free(&lane->items);
    lane->id[0] = '\0';
    lane->kept_bytes = 0;
}

void socket_lanes_init(struct socket_lanes *lanes, struct conversations *conversations, size_t body_bytes_max)
{
    *lanes = (struct socket_lanes){.conversations = conversations, .body_bytes_max = body_bytes_max};
    for (size_t i = 0; i < SOCKET_LANES_MAX; i++) {
        list_init(&lanes->of[i].node);
        buf_init(&lanes->of[i].items, JSON_LENGTH_MAX);
    }
}

void socket_lanes_free(struct socket_lanes *lanes)
{
    for (size_t i = 0; i < SOCKET_LANES_MAX; i++) {
        forget(lanes->conversations, &lanes->of[i]);
    }
}

void socket_lanes_end(struct socket_lanes *lanes, size_t index)
{
    struct conversations *conversations = lanes->conversations;
    struct socket_lane *lane = &lanes->of[index];
    lane->is_busy = false;
    if (lane->id[0] == '\0' || lane->items.overflow) {
        forget(conversations, lane);
        return;
    }
    lane->items.length = lane->kept_bytes; /* a turn that has failed may be tried again */
    conversations->bytes += lane->items.capacity;
    list_push_back(&conversations->lanes, &lane->node);
    while (conversations->bytes > conversations->bytes_max) {
        forget(conversations, LIST_ENTRY(list_first(&conversations->lanes), struct socket_lane, node));
    }
}

static void add_items(struct socket_lane *lane, struct bytes array)
{
    const struct bytes inside = bytes_trim(bytes_of(array.data + 1, array.length - 2), BYTES_BLANKS);
    buf_append_text(&lane->items, inside.length > 0 ? "," : "");
    buf_append_bytes(&lane->items, inside);
}

static bool is_between(struct bytes value, uint8_t first, uint8_t last)
{
    return value.length >= 2 && value.data[0] == first && value.data[value.length - 1] == last;
}

/* ---- messages for the client */

static struct json_writer begin_reply(struct buf *out, const char *type, struct bytes lane)
{
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "type", type);
    if (lane.length > 0) {
        buf_append_bytes(json_add_raw(&json, "stream_id"), lane);
    }
    return json;
}

static void write_error(struct buf *out, struct bytes lane, unsigned status, struct bytes body)
{
    struct json_writer json = begin_reply(out, "error", lane);
    json_add_count(&json, "status", status);
    buf_append_bytes(json_add_raw(&json, "error"), json_span_get(body, "error"));
    json_end(&json);
}

void socket_lanes_write_error(const struct socket_lanes *lanes, size_t lane, unsigned status, struct bytes body,
                              struct buf *out)
{
    write_error(out, bytes_of_text(lanes->of[lane].name), status, body);
}

static enum socket_lanes_verdict refuse(struct bytes lane, const struct openai_error *error, struct buf *out)
{
    struct buf body;
    buf_init(&body, JSON_LENGTH_MAX);
    openai_write_error(&body, error);
    write_error(out, lane, error->http_status, buf_bytes(&body));
    buf_free(&body);
    return LANES_REPLY;
}

/* The client gets its input back, to send it with its next turn. */
static enum socket_lanes_verdict refuse_steering(const struct message *message, struct buf *out)
{
    struct json_writer json = begin_reply(out, "response.steer.failed", message->lane);
    json_add_count(&json, "sequence_number", 0);
    json_begin_object(&json, "error");
    json_add_text(&json, "type", "invalid_request_error");
    json_add_text(&json, "code", "steering_not_supported");
    json_add_text(&json, "message", "A response can't be steered. Send the input with the next response.create.");
    json_end(&json);
    json_begin_object(&json, "steer");
    buf_append_bytes(json_add_raw(&json, PREVIOUS),
                     message->previous.length > 0 ? message->previous : BYTES_LITERAL("null"));
    buf_append_bytes(json_add_raw(&json, "input"), message->input.length > 0 ? message->input : BYTES_LITERAL("null"));
    json_end(&json);
    json_end(&json);
    return LANES_REPLY;
}

static void keep_response(struct socket_lane *lane, struct bytes response)
{
    const struct bytes status = json_span_get(response, "status");
    if (bytes_is(status, "\"in_progress\"") || bytes_is(status, "\"failed\"")) {
        return;
    }
    lane->id[0] = '\0';
    if (lane->has_all_items && bytes_is(json_span_get(response, "store"), "false")) {
        (void)bytes_to_text(lane->id, sizeof(lane->id), json_span_get(response, "id"));
        add_items(lane, json_span_get(response, "output"));
        lane->kept_bytes = lane->items.length;
    }
}

void socket_lanes_write_event(struct socket_lanes *lanes, size_t index, struct bytes event, struct buf *out)
{
    struct socket_lane *lane = &lanes->of[index];
    const struct bytes response = json_span_get(event, "response");
    const uint8_t *from = event.data, *closer = event.data + event.length - 1;
    CHECK(is_between(event, '{', '}'));
    if (response.length > 0) {
        keep_response(lane, response);
    }
    if (response.length > 0 && lane->previous[0] != '\0') { /* the core has not heard of it */
        const struct bytes none = json_span_get(response, PREVIOUS);
        buf_append(out, from, (size_t)(none.data - from));
        buf_append_text(out, lane->previous);
        from = none.data + none.length;
    }
    buf_append(out, from, (size_t)(closer - from));
    buf_append_text(out, lane->name[0] != '\0' ? ",\"stream_id\":" : "");
    buf_append_text(out, lane->name);
    buf_append_u8(out, '}');
}

/* ---- messages of the client */

static void read_message(struct bytes text, struct message *message)
{
    const struct {
        const char *key;
        struct bytes *value;
    } own[] = {{"type", &message->type},
               {"stream_id", &message->lane},
               {PREVIOUS, &message->previous},
               {"input", &message->input},
               {"stream", &(struct bytes){0}}};
    struct bytes rest = bytes_trim(text, BYTES_BLANKS);
    const bool is_object = is_between(rest, '{', '}');
    for (struct json_span member; is_object && json_span_next(&rest, &member);) {
        size_t i = 0;
        while (i < COUNT_OF(own) && !bytes_is(member.key, own[i].key)) {
            i++;
        }
        if (i < COUNT_OF(own)) {
            *own[i].value = bytes_is(member.value, "null") ? (struct bytes){0} : member.value;
            continue;
        }
        message->store = bytes_is(member.key, "store") ? member.value : message->store;
        buf_append_bytes(&message->others, member.whole);
        buf_append_u8(&message->others, ',');
    }
    message->is_whole = is_object && rest.length == 1;
}

static bool is_name(struct bytes value)
{
    struct json *parsed = NULL;
    const bool is = value.length < LANE_NAME_BYTES && json_parse(value, &parsed, &(struct error){0}) == STATUS_OK &&
                    json_kind(parsed) == JSON_STRING;
    json_free(parsed);
    return is;
}

static bool check_message(const struct message *message, struct openai_error *error)
{
    if (!message->is_whole) {
        return openai_fail(error, 400, NULL, NULL, "A message must be one JSON object.");
    }
    if (message->lane.length > 0 && !is_name(message->lane)) {
        return openai_fail(error, 400, "invalid_value", "stream_id",
                           "Invalid 'stream_id': expected a string of at most 256 bytes.");
    }
    if (message->input.length > 0 && !is_between(message->input, '[', ']') && !is_between(message->input, '"', '"')) {
        return openai_fail(error, 400, "invalid_type", "input",
                           "Invalid type for 'input': expected a string or an array of items.");
    }
    return bytes_is(message->type, "\"response.create\"") || bytes_is(message->type, "\"response.steer\"") ||
           openai_fail(error, 400, "invalid_value", "type", "Invalid 'type': expected 'response.create'.");
}

/* The one of that name, or else the idle one whose last turn is oldest; NULL: all are busy. */
static struct socket_lane *find_lane(struct socket_lanes *lanes, struct bytes name)
{
    struct socket_lane *oldest = NULL;
    for (struct socket_lane *lane = lanes->of; lane < lanes->of + SOCKET_LANES_MAX; lane++) {
        if (lane->turn > 0 && bytes_is(name, lane->name)) {
            return lane;
        }
        oldest = !lane->is_busy && (oldest == NULL || lane->turn < oldest->turn) ? lane : oldest;
    }
    return oldest;
}

static const struct socket_lane *find_keeper(const struct socket_lanes *lanes, struct bytes id)
{
    for (size_t i = 0; i < SOCKET_LANES_MAX && id.length > 0; i++) {
        if (bytes_is(id, lanes->of[i].id)) {
            return &lanes->of[i];
        }
    }
    return NULL;
}

/* A turn may continue the response of another lane, which is then copied. */
static void begin_turn(struct socket_lanes *lanes, struct socket_lane *lane, const struct socket_lane *keeper,
                       const struct message *message)
{
    set_aside(lanes->conversations, lane);
    if (keeper != lane) {
        forget(lanes->conversations, lane); /* a new conversation replaces the last, also if it fails */
        buf_append_bytes(&lane->items,
                         keeper != NULL ? bytes_of(keeper->items.data, keeper->kept_bytes) : (struct bytes){0});
    }
    lane->is_busy = true;
    lane->turn = ++lanes->turns;
    lane->has_all_items = keeper != NULL || message->previous.length == 0;
    (void)bytes_to_text(lane->name, sizeof(lane->name), message->lane);
    (void)bytes_to_text(lane->previous, sizeof(lane->previous), keeper != NULL ? message->previous : (struct bytes){0});
    if (is_between(message->input, '[', ']')) {
        add_items(lane, message->input);
    } else if (message->input.length > 0) {
        buf_append_text(&lane->items, ",{\"role\":\"user\",\"content\":");
        buf_append_bytes(&lane->items, message->input);
        buf_append_u8(&lane->items, '}');
    }
}

static void write_body(const struct socket_lane *lane, const struct message *message, struct buf *out)
{
    buf_append_u8(out, '{');
    buf_append_bytes(out, buf_bytes(&message->others));
    if (!lane->has_all_items) {
        buf_append_text(out, "\"" PREVIOUS "\":");
        buf_append_bytes(out, message->previous);
        buf_append_u8(out, ',');
    }
    buf_append_text(out, "\"stream\":true,\"input\":[");
    buf_append_bytes(out, bytes_trim_start(buf_bytes(&lane->items), ","));
    buf_append_text(out, "]}");
}

static enum socket_lanes_verdict take_message(struct socket_lanes *lanes, const struct message *message, size_t *index,
                                              struct buf *out)
{
    struct openai_error error;
    struct socket_lane *lane = find_lane(lanes, message->lane);
    const struct socket_lane *keeper = find_keeper(lanes, message->previous);
    if (lane == NULL || lane->is_busy) {
        return LANES_WAIT;
    }
    if (keeper == NULL && message->previous.length > 0 && bytes_is(message->store, "false")) {
        openai_fail(&error, 400, "previous_response_not_found", PREVIOUS,
                    "This connection does not have that response. Send the whole conversation in 'input'.");
        return refuse(message->lane, &error, out);
    }
    if ((keeper != NULL ? keeper->kept_bytes : 0) + message->input.length + message->others.length >
        lanes->body_bytes_max) {
        openai_fail(&error, 413, "request_too_large", "input",
                    "The conversation exceeds %zu MiB. Compact it, or begin a new one.", lanes->body_bytes_max >> 20);
        return refuse(message->lane, &error, out);
    }
    begin_turn(lanes, lane, keeper, message);
    write_body(lane, message, out);
    *index = (size_t)(lane - lanes->of);
    return LANES_BEGIN;
}

enum socket_lanes_verdict socket_lanes_take(struct socket_lanes *lanes, struct bytes text,
                                            const struct openai_error *refusal, size_t *lane, struct buf *out)
{
    struct message message = {0};
    struct openai_error error;
    enum socket_lanes_verdict verdict;
    buf_init(&message.others, text.length + 1);
    read_message(text, &message);
    if (!check_message(&message, &error)) {
        verdict = refuse(is_name(message.lane) ? message.lane : (struct bytes){0}, &error, out);
    } else if (bytes_is(message.type, "\"response.steer\"")) {
        verdict = refuse_steering(&message, out);
    } else {
        verdict = refusal != NULL ? refuse(message.lane, refusal, out) : take_message(lanes, &message, lane, out);
    }
    buf_free(&message.others);
    return verdict;
}
