/* websocket: see websocket.h. */
#include "net/http/websocket.h"

#include <string.h>
#include <wslay/wslay.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"

struct websocket {
    wslay_event_context_ptr wslay;
    struct buf *out;
    struct buf message;
    bool is_in_control; /* frame, whose bytes are not the message's */
    bool is_closed;
    /* While it is fed: */
    struct bytes input;
    websocket_taker *take;
    void *context;
};

static ssize_t read_input(wslay_event_context_ptr wslay, uint8_t *to, size_t length, int flags, void *context)
{
    struct websocket *socket = context;
    const size_t count = socket->is_closed ? 0 : MIN_OF(length, socket->input.length);
    (void)flags;
    if (count == 0) {
        wslay_event_set_error(wslay, WSLAY_ERR_WOULDBLOCK);
        return -1;
    }
    memcpy(to, socket->input.data, count);
    socket->input = bytes_of(socket->input.data + count, socket->input.length - count);
    return (ssize_t)count;
}

static ssize_t write_output(wslay_event_context_ptr wslay, const uint8_t *data, size_t length, int flags, void *context)
{
    (void)wslay, (void)flags;
    buf_append(((struct websocket *)context)->out, data, length);
    return (ssize_t)length;
}

static void queue_close(struct websocket *socket, uint16_t code)
{
    socket->is_closed = true;
    (void)wslay_event_queue_close(socket->wslay, code, NULL, 0); /* it fails after an earlier one */
}

static void on_frame(wslay_event_context_ptr wslay, const struct wslay_event_on_frame_recv_start_arg *frame,
                     void *context)
{
    struct websocket *socket = context;
    (void)wslay;
    socket->is_in_control = wslay_is_ctrl_frame(frame->opcode);
    if (frame->opcode == WSLAY_BINARY_FRAME) {
        queue_close(socket, WSLAY_CODE_UNSUPPORTED_DATA);
    } else if (!socket->is_in_control && frame->payload_length > socket->message.max - socket->message.length) {
        queue_close(socket, WSLAY_CODE_MESSAGE_TOO_BIG);
    }
}

static void on_chunk(wslay_event_context_ptr wslay, const struct wslay_event_on_frame_recv_chunk_arg *chunk,
                     void *context)
{
    struct websocket *socket = context;
    (void)wslay;
    if (!socket->is_in_control && !socket->is_closed) {
        buf_append(&socket->message, chunk->data, chunk->data_length);
    }
}

static void on_message(wslay_event_context_ptr wslay, const struct wslay_event_on_msg_recv_arg *message, void *context)
{
    struct websocket *socket = context;
    (void)wslay;
    if (message->opcode == WSLAY_TEXT_FRAME && !socket->is_closed) {
        const struct buf text = socket->message;
        buf_init(&socket->message, text.max);
        socket->take(socket->context, text);
    }
}

static void write_handshake(struct buf *out, const struct http_request *opening, const char *headers)
{
    static const char suffix[] = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"; /* RFC 6455, 1.3 */
    const struct bytes key = http_request_header(opening, "Sec-WebSocket-Key");
    struct crypto_sha1 sha;
    uint8_t digest[20];
    crypto_sha1_init(&sha);
    crypto_sha1_update(&sha, key.data, key.length);
    crypto_sha1_update(&sha, suffix, sizeof(suffix) - 1);
    crypto_sha1_final(&sha, digest);
    buf_append_text(
        out, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: ");
    crypto_base64(out, bytes_of(digest, sizeof(digest)));
    buf_printf(out, "\r\n%s\r\n", headers);
}

struct websocket *websocket_accept(const struct http_request *opening, const char *headers, size_t message_bytes_max,
                                   struct buf *out)
{
    static const struct wslay_event_callbacks callbacks = {.recv_callback = read_input,
                                                           .send_callback = write_output,
                                                           .on_frame_recv_start_callback = on_frame,
                                                           .on_frame_recv_chunk_callback = on_chunk,
                                                           .on_msg_recv_callback = on_message};
    struct websocket *socket = mem_new(struct websocket);
    socket->out = out;
    buf_init(&socket->message, message_bytes_max);
    CHECK(wslay_event_context_server_init(&socket->wslay, &callbacks, socket) == 0);
    wslay_event_config_set_no_buffering(socket->wslay, 1); /* or it would allocate whatever length a frame claims */
    write_handshake(out, opening, headers);
    return socket;
}

void websocket_free(struct websocket *socket)
{
    wslay_event_context_free(socket->wslay);
    buf_free(&socket->message);
    mem_free(socket);
}

bool websocket_feed(struct websocket *socket, struct bytes data, websocket_taker *take, void *context)
{
    socket->input = data;
    socket->take = take;
    socket->context = context;
    const bool has_failed = wslay_event_recv(socket->wslay) != 0;
    socket->is_closed |= has_failed || !wslay_event_want_read(socket->wslay);
    (void)wslay_event_send(socket->wslay);
    return !socket->is_closed;
}

size_t websocket_partial(const struct websocket *socket)
{
    return socket->message.length;
}

static void send_frame(struct websocket *socket, uint8_t opcode, struct bytes payload)
{
    const struct wslay_event_msg message = {.opcode = opcode, .msg = payload.data, .msg_length = payload.length};
    if (wslay_event_queue_msg(socket->wslay, &message) == 0) { /* it fails after a close */
        (void)wslay_event_send(socket->wslay);
    }
}

void websocket_send(struct websocket *socket, struct bytes text)
{
    send_frame(socket, WSLAY_TEXT_FRAME, text);
}

void websocket_ping(struct websocket *socket)
{
    send_frame(socket, WSLAY_PING, (struct bytes){0});
}

void websocket_close(struct websocket *socket, enum websocket_code code)
{
    queue_close(socket, (uint16_t)code);
    (void)wslay_event_send(socket->wslay);
}
