/* reader_wire: see reader_wire.h. */
#include "fabric/reader_wire.h"

#include <errno.h>
#include <sys/socket.h>

bool reader_wire_send(int fd, const struct reader_head *head, struct bytes data, int flags)
{
    struct iovec pieces[] = {{(void *)head, sizeof(*head)}, {(void *)data.data, data.length}};
    const struct msghdr message = {.msg_iov = pieces, .msg_iovlen = 2};
    ssize_t count;
    do {
        count = sendmsg(fd, &message, flags | MSG_NOSIGNAL);
    } while (count < 0 && errno == EINTR);
    return count > 0;
}

enum status reader_wire_receive(int fd, struct reader_packet *packet, struct bytes *data)
{
    const ssize_t count = recv(fd, packet, sizeof(*packet), MSG_DONTWAIT);
    if (count < 0 && (errno == EAGAIN || errno == EINTR))
        return STATUS_AGAIN;
    if (count < (ssize_t)sizeof(packet->head) || packet->head.slot >= READER_SLOTS ||
        packet->head.length > READER_SLOT_BYTES)
        return STATUS_CLOSED;
    *data = bytes_of(packet->data, (size_t)count - sizeof(packet->head));
    return STATUS_OK;
}

void reader_card_write(struct buf *out, const struct reader_card *card)
{
    uint8_t head[20];
    store_u64le(head, card->base);
    store_u64le(head + 8, card->bytes);
    store_u32le(head + 16, (uint32_t)card->address.length);
    buf_append(out, head, sizeof(head));
    buf_append(out, card->address.data, card->address.length);
    buf_append(out, card->key.data, card->key.length);
}

bool reader_card_read(struct bytes data, struct reader_card *out)
{
    struct cursor cursor = cursor_of(data);
    out->base = cursor_u64le(&cursor);
    out->bytes = cursor_u64le(&cursor);
    out->address = cursor_take(&cursor, cursor_u32le(&cursor));
    out->key = cursor_take(&cursor, cursor_left(&cursor));
    return out->address.length > 0 && out->address.length <= FABRIC_ADDRESS_MAX && out->key.length > 0 &&
           out->key.length <= FABRIC_KEY_MAX && out->bytes > 0 && out->base + out->bytes > out->base;
}
