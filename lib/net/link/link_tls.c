/* link_tls: the encryption of a link's connections. See link.h.
 *
 * No socket is touched here: link_socket.c brings the bytes, and sends what is in peer->sealed. */
#include "base/check.h"
#include "base/crypto.h"
#include "net/link/link_internal.h"
#include "net/tls/tls_psk.h"

enum { SEAL_BYTES = 256 << 10 }; /* at once: the kernel copies them while they are in the cache */
static const uint64_t key_bytes_max = 64ULL << 30;

void link_tls_begin(struct link_peer *peer)
{
    struct tls_psk shared = {.is_client = peer->dialled, .wants_plain = peer->link->config.plain};
    const struct bytes parts[] = {BYTES_LITERAL("shoal link psk 1")};
    crypto_blake2b(shared.key, bytes_of(peer->expect.token, LINK_TOKEN_BYTES), parts, COUNT_OF(parts));
    peer->tls = tls_psk_new(&shared);
    crypto_wipe(&shared, sizeof(shared));
    peer->wire = LINK_WIRE_HANDSHAKE;
    buf_init(&peer->sealed.bytes, 2 * (size_t)SEAL_BYTES);
    link_peer_give_time(peer);
    if (peer->dialled)
        (void)link_tls_greet(peer, (struct bytes){0});
}

static void choose_wire(struct link_peer *peer, uint8_t first_byte)
{
    if (first_byte == TLS_FIRST_BYTE)
        link_tls_begin(peer);
    else
        link_peer_breach(peer, first_byte == (LINK_MAGIC & 0xff) ? LINK_REFUSED_VERSION : LINK_REFUSED_MAGIC);
}

size_t link_tls_greet(struct link_peer *peer, struct bytes data)
{
    if (peer->wire == LINK_WIRE_UNKNOWN && data.length > 0) {
        choose_wire(peer, data.data[0]);
        if (peer->wire != LINK_WIRE_HANDSHAKE)
            return 0;
    }
    struct bytes rest = data;
    struct error error;
    const enum status status = tls_handshake(peer->tls, &rest, &peer->sealed.bytes, &error);
    if (status == STATUS_OK)
        peer->wire = tls_psk_is_plain(peer->tls) ? LINK_WIRE_PLAIN : LINK_WIRE_TLS;
    else if (status != STATUS_AGAIN)
        link_peer_breach(peer, LINK_REFUSED_TOKEN);
    return data.length - rest.length;
}

size_t link_tls_open(struct link_peer *peer, struct bytes *data, uint8_t *to, size_t capacity)
{
    struct error error;
    const enum status status = tls_read(peer->tls, data, to, &capacity, &peer->sealed.bytes, &error);
    if (status != STATUS_OK && status != STATUS_AGAIN)
        link_peer_breach(peer, LINK_REFUSED_DAMAGED);
    return status == STATUS_OK ? capacity : 0;
}

void link_tls_seal(struct link_peer *peer, const struct iovec *pieces, size_t count)
{
    struct link_sealed *sealed = &peer->sealed;
    if (sealed->key_bytes >= key_bytes_max) {
        tls_psk_renew(peer->tls, &sealed->bytes);
        sealed->key_bytes = 0;
    }
    for (size_t i = 0; i < count && sealed->text_bytes < SEAL_BYTES; i++) {
        const size_t length = MIN_OF(pieces[i].iov_len, SEAL_BYTES - sealed->text_bytes);
        if (tls_seal(peer->tls, bytes_of(pieces[i].iov_base, length), &sealed->bytes) != STATUS_OK) {
            link_peer_fail(peer, STATUS_IO, "its TLS session broke");
            return;
        }
        sealed->text_bytes += length;
        sealed->key_bytes += length;
    }
}

void link_tls_end(struct link_peer *peer)
{
    tls_free(peer->tls);
    peer->tls = NULL;
    buf_free(&peer->sealed.bytes);
}
