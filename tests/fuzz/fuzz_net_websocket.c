/* Fuzzes net/http/websocket: any bytes give the same messages however they are divided, each valid UTF-8 within its maximum. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/utf8.h"
#include "net/http/websocket.h"

enum { MESSAGE_BYTES_MAX = 200 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void take(void *context, struct buf text)
{
    uint64_t *hash = context;
    CHECK(text.length <= MESSAGE_BYTES_MAX && !text.overflow && utf8_valid(buf_bytes(&text)));
    *hash = hash_xx64(text.data, text.length, *hash + 1);
    buf_free(&text);
}

static uint64_t hash_of_messages(struct bytes stream, size_t piece)
{
    struct buf out;
    uint64_t hash = 0;
    bool is_open = true;
    buf_init(&out, 1 << 24);
    struct websocket *socket = websocket_accept(&(struct http_request){0}, "", MESSAGE_BYTES_MAX, &out);
    for (size_t at = 0; is_open && at < stream.length; at += piece) {
        is_open = websocket_feed(socket, bytes_of(stream.data + at, MIN_OF(piece, stream.length - at)), take, &hash);
    }
    CHECK(out.length <= stream.length + 256); /* the handshake, pongs and a close */
    websocket_free(socket);
    buf_free(&out);
    return hash;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    CHECK(hash_of_messages(bytes_of(data, size), size) == hash_of_messages(bytes_of(data, size), 1 + size % 23));
    return 0;
}
