/* fabric/reader_wire: what an engine and its shoal-fabric process say to each other, one packet a message.
 *
 *   message      from      peer   slot, at, length    data
 *   READY        process                              its card
 *   GIVES_UP     process                              why; it then exits
 *   CONNECT      engine    yes                        the peer's card
 *   CONNECTED    process   yes                        the transport; a trial read has succeeded
 *   FAILED       process   yes                        why
 *   DISCONNECT   engine    yes
 *   READ         engine    yes    yes
 *   READ_ENDED   process          slot; length, or 0 if it failed. Every READ gets one
 *   PING         both                                 the process answers each
 *
 * A card is what one such process needs to read from another. It travels between nodes:
 *
 *   base u64 │ bytes u64 │ address length u32 │ address │ key          little endian */
#ifndef SHOAL_FABRIC_READER_WIRE_H
#define SHOAL_FABRIC_READER_WIRE_H

#include "fabric/fabric.h"

enum { READER_SLOTS = 32, READER_SLOT_BYTES = 256 << 10 };            /* of the memory file in which reads land */
enum { READER_FILE_BYTES = READER_SLOTS * READER_SLOT_BYTES + 4096 }; /* the last page is for trial reads */
enum { READER_CARD_MAX = 20 + FABRIC_ADDRESS_MAX + FABRIC_KEY_MAX };

enum reader_kind {
    READER_READY = 1,
    READER_GIVES_UP,
    READER_CONNECT,
    READER_CONNECTED,
    READER_FAILED,
    READER_DISCONNECT,
    READER_READ,
    READER_READ_ENDED,
    READER_PING
};

struct reader_head {
    uint32_t kind, slot;
    uint64_t peer, at, length;
};

struct reader_packet {
    struct reader_head head;
    uint8_t data[READER_CARD_MAX];
};

/* False: the socket is full or closed. `flags` as for send(2). */
bool reader_wire_send(int fd, const struct reader_head *head, struct bytes data, int flags);
/* Never waits. AGAIN: there is none; CLOSED: the other end is gone or makes no sense. *data lies in *packet. */
MUST_CHECK enum status reader_wire_receive(int fd, struct reader_packet *packet, struct bytes *data);

struct reader_card {
    uint64_t base, bytes; /* of the pool, in its owner's address space */
    struct bytes address, key;
};
void reader_card_write(struct buf *out, const struct reader_card *card);
bool reader_card_read(struct bytes data, struct reader_card *out);

#endif
