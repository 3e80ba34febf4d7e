/* net/tls/wire: a client's connection, in the clear or under TLS: the calls and events of net/tcp, with text on our side.
 *
 * A wire_port is what the connections of one listener share: the loop, the certificate, and the turns of handshakes. These
 * cost up to milliseconds each (the key's signature), so each turn of the loop gives them a millisecond, and at least one
 * of them a try; however many clients come at once, streams go on between them. Whoever speaks plain HTTP where TLS is
 * wanted is let in, marked as WIRE_MISTAKEN, to be told. Loop's thread only. */
#ifndef SHOAL_NET_TLS_WIRE_H
#define SHOAL_NET_TLS_WIRE_H

#include "base/list.h"
#include "net/loop.h"
#include "net/tcp.h"
#include "net/tls/tls.h"

struct wire_port {
    struct loop *loop;
    struct tls_side *tls; /* NULL: connections are in the clear */
    struct list waiting;  /* for a turn */
    struct loop_wake turn;
};

void wire_port_init(struct wire_port *port, struct loop *loop);
/* For the connections that come from now on; the port's to free. */
void wire_port_set_tls(struct wire_port *port, struct tls_side *tls);
/* After its connections were closed; the memory must live until loop_release gives it back. */
void wire_port_close(struct wire_port *port);

struct wire;

/* Takes the place of tcp_start. The events are tcp's; `closed` is the last. */
struct wire *wire_start(struct wire_port *port, struct tcp *tcp, const struct tcp_events *events, void *context);

/* From now on to others; may be called in one of its events. */
void wire_pass_on(struct wire *wire, const struct tcp_events *events, void *context);

enum wire_kind { WIRE_CLEAR, WIRE_GREETING /* the handshake isn't over */, WIRE_SECURE, WIRE_MISTAKEN };
enum wire_kind wire_kind(const struct wire *wire);

MUST_CHECK enum status wire_write(struct wire *wire, struct bytes text);
void wire_gather(struct wire *wire);
void wire_flush(struct wire *wire);
size_t wire_queued(const struct wire *wire);
void wire_read_pause(struct wire *wire, bool paused);
void wire_close_after_write(struct wire *wire);
void wire_close(struct wire *wire);

#endif
