/* bus_bundle: see bus_bundle.h. */
#include "net/bus_bundle.h"

#include "base/check.h"
#include "net/bus_internal.h"

enum { LENGTH_BYTES = 4 };

void bus_bundle_init(struct bus_bundle *bundle, size_t frame_bytes_max)
{
    buf_init(&bundle->bytes, MIN_OF(frame_bytes_max, (size_t)BUS_BUNDLE_BYTES_MAX));
    bundle->count = 0;
}

void bus_bundle_drop(struct bus_bundle *bundle)
{
    buf_free(&bundle->bytes);
    bundle->count = 0;
}

bool bus_bundle_add(struct bus_bundle *bundle, struct bytes frame)
{
    uint8_t length[LENGTH_BYTES];
    if (bundle->count == BUS_BUNDLE_FRAMES_MAX ||
        LENGTH_BYTES + frame.length > bundle->bytes.max - bundle->bytes.length) {
        return false;
    }
    store_u32le(length, (uint32_t)frame.length);
    buf_append(&bundle->bytes, length, sizeof(length));
    buf_append_bytes(&bundle->bytes, frame);
    bundle->count++;
    return true;
}

int bus_bundle_send(struct bus_bundle *bundle, struct bus_socket *socket)
{
    const struct bytes all = buf_bytes(&bundle->bytes);
    CHECK(bundle->count > 0);
    const int fault = bundle->count == 1
                          ? bus_socket_send(socket, all.data + LENGTH_BYTES, all.length - LENGTH_BYTES, 0)
                          : bus_socket_send_note(socket, BUS_NOTE_BUNDLE, all);
    if (fault == 0) {
        buf_clear(&bundle->bytes);
        bundle->count = 0;
    }
    return fault;
}

size_t bus_bundle_read(struct bytes part, struct bytes frames[BUS_BUNDLE_FRAMES_MAX])
{
    struct cursor cursor = cursor_of(part);
    size_t count = 0;
    while (cursor_left(&cursor) > 0 && count < BUS_BUNDLE_FRAMES_MAX) {
        frames[count++] = cursor_take(&cursor, cursor_u32le(&cursor));
    }
    return cursor.bad || cursor_left(&cursor) > 0 ? 0 : count;
}
