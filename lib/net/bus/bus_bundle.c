/* bus_bundle: see bus_bundle.h. */
#include "net/bus/bus_bundle.h"

#include <errno.h>

#include "base/check.h"
#include "net/bus/bus_internal.h"

enum { LENGTH_BYTES = 4 };

void bus_bundle_init(struct bus_bundle *bundle, struct bus_socket *socket, int (*address)(struct bus_bundle *bundle),
                     size_t frame_bytes_max)
{
    *bundle = (struct bus_bundle){.socket = socket, .address = address};
    buf_init(&bundle->bytes, MIN_OF(frame_bytes_max, (size_t)BUS_BUNDLE_BYTES_MAX));
    list_init(&bundle->holding);
}

void bus_bundle_drop(struct bus_bundle *bundle)
{
    buf_free(&bundle->bytes);
    bundle->count = 0;
    list_remove(&bundle->holding);
}

/* False: it is off, or has no room for the frame. */
static bool hold(struct bus_bundle *bundle, struct bytes frame)
{
    uint8_t length[LENGTH_BYTES];
    if (!bundle->is_on || bundle->count == BUS_BUNDLE_FRAMES_MAX ||
        LENGTH_BYTES + frame.length > bundle->bytes.max - bundle->bytes.length) {
        return false;
    }
    store_u32le(length, (uint32_t)frame.length);
    buf_append(&bundle->bytes, length, sizeof(length));
    buf_append_bytes(&bundle->bytes, frame);
    if (bundle->count++ == 0) {
        list_push_back(&bundle->socket->holding, &bundle->holding);
    }
    bus_socket_mark(bundle->socket);
    return true;
}

/* One frame, or a note with several. As bus_socket_send. */
static int send_message(struct bus_bundle *bundle, struct bytes part, bool is_note)
{
    int fault = bundle->address != NULL ? bundle->address(bundle) : 0;
    if (fault == 0) {
        fault = is_note ? bus_socket_send_note(bundle->socket, BUS_NOTE_BUNDLE, part)
                        : bus_socket_send(bundle->socket, part.data, part.length, 0);
        CHECK(fault == 0 || bundle->address == NULL); /* room and route are settled with the routing id */
    }
    return fault;
}

static int flush(struct bus_bundle *bundle)
{
    if (bundle->count == 0) {
        return 0;
    }
    const struct bytes all = buf_bytes(&bundle->bytes);
    const size_t skipped = bundle->count == 1 ? LENGTH_BYTES : 0;
    const int fault = send_message(bundle, bytes_of(all.data + skipped, all.length - skipped), bundle->count > 1);
    if (fault == 0) {
        buf_clear(&bundle->bytes);
        bundle->count = 0;
        list_remove(&bundle->holding);
    }
    return fault;
}

enum status bus_bundle_send(struct bus_bundle *bundle, struct bytes frame)
{
    if (hold(bundle, frame)) {
        return STATUS_OK;
    }
    int fault = flush(bundle);
    if (fault == 0 && !hold(bundle, frame)) {
        fault = send_message(bundle, frame, false);
    }
    return fault == 0 ? STATUS_OK : fault == EAGAIN ? STATUS_FULL : STATUS_CLOSED;
}

void bus_bundle_flush_all(struct bus_socket *socket)
{
    LIST_FOR_EACH (node, &socket->holding) {
        (void)flush(LIST_ENTRY(node, struct bus_bundle, holding));
    }
    list_remove(&socket->dirty);
    if (!list_empty(&socket->holding)) {
        loop_timer_start(&socket->again, BUS_AGAIN_MS, 0);
    }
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
