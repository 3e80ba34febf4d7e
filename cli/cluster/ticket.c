/* cli/cluster/ticket.c: see ticket.h. */
#include "cli/cluster/ticket.h"

#include <string.h>

#include "base/check.h"
#include "base/crypto.h"

enum { SUM_BYTES = 4, CLUSTER_ID_BYTES = 16 };

static const char prefix[] = "shoal-join-";
static const char letters[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

static void sum_of(struct bytes frame, uint8_t out[CRYPTO_HASH_BYTES])
{
    crypto_blake2b(out, (struct bytes){0}, &frame, 1);
}

/* Six bits a letter, the first ones first. */
static void write_letters(struct bytes data, struct buf *out)
{
    uint32_t bits = 0;
    unsigned count = 0;
    for (size_t i = 0; i < data.length; i++) {
        bits = bits << 8 | data.data[i];
        for (count += 8; count >= 6; count -= 6) {
            buf_append_u8(out, (uint8_t)letters[bits >> (count - 6) & 63]);
        }
    }
    if (count > 0) {
        buf_append_u8(out, (uint8_t)letters[bits << (6 - count) & 63]);
    }
}

void ticket_write(const struct proto_ticket *ticket, struct buf *out)
{
    struct buf frame;
    struct error error;
    uint8_t sum[CRYPTO_HASH_BYTES];
    buf_init(&frame, TICKET_TEXT_MAX);
    CHECK(proto_encode(&frame, PROTO_TICKET, ticket, &error) == STATUS_OK);
    sum_of(buf_bytes(&frame), sum);
    buf_append(&frame, sum, SUM_BYTES);
    buf_append_text(out, prefix);
    write_letters(buf_bytes(&frame), out);
    crypto_wipe(frame.data, frame.length);
    buf_free(&frame);
}

/* False: something else is among them. */
static bool read_letters(const char *text, struct buf *out)
{
    uint32_t bits = 0;
    unsigned count = 0;
    for (; *text != '\0'; text++) {
        const char *letter = strchr(letters, *text);
        if (letter == NULL && strchr(" \t\r\n", *text) == NULL) {
            return false;
        }
        if (letter != NULL) {
            bits = bits << 6 | (uint32_t)(letter - letters);
            count += 6;
        }
        if (count >= 8) {
            count -= 8;
            buf_append_u8(out, (uint8_t)(bits >> count));
        }
    }
    return !out->overflow;
}

static bool is_sound(const struct proto_ticket *ticket)
{
    return ticket->cluster_id.length == CLUSTER_ID_BYTES && ticket->secret.length == CURVE_KEY_BYTES &&
           ticket->coordinators_count > 0;
}

enum status ticket_read(const char *text, struct buf *frame, struct arena *arena, struct proto_ticket *out,
                        struct error *error)
{
    struct proto_message message;
    uint8_t sum[CRYPTO_HASH_BYTES];
    text += strspn(text, " \t\r\n");
    if (strncmp(text, prefix, sizeof(prefix) - 1) != 0) {
        return error_set(error, STATUS_INVALID, "a join token begins with %s: `shoal token create` prints one", prefix);
    }
    if (!read_letters(text + sizeof(prefix) - 1, frame) || frame->length <= SUM_BYTES) {
        return error_set(error, STATUS_INVALID, "the token is incomplete: copy all of it");
    }
    frame->length -= SUM_BYTES;
    sum_of(buf_bytes(frame), sum);
    if (memcmp(frame->data + frame->length, sum, SUM_BYTES) != 0) {
        return error_set(error, STATUS_INVALID, "the token is incomplete or was altered: copy all of it");
    }
    if (proto_decode(buf_bytes(frame), arena, &message, error) != STATUS_OK || message.opcode != PROTO_TICKET ||
        !is_sound(&message.any.ticket)) {
        return error_set(error, STATUS_UNSUPPORTED, "the token is from another release of shoal");
    }
    *out = message.any.ticket;
    return STATUS_OK;
}
