/* link_send: messages on their way out. See link.h.
 *
 * Each is our header, which stands in the link_out, and the data from where it lies; a copy is made only of what the
 * kernel does not take at once. */
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "net/link/link_internal.h"

static void free_out(struct link_out *out)
{
    mem_free(out->copy);
    mem_free(out);
}

void link_out_end(struct link_out *out, enum status status)
{
    struct link_peer *peer = out->peer;
    list_remove(&out->node);
    peer->sends_count--;
    if (out->share != NULL) {
        peer->serving--;
        link_share_read(peer->link, out->share);
    }
    if (out->done == NULL) {
        free_out(out);
        return;
    }
    out->status = status;
    list_push_back(&peer->link->finished, &out->node);
}

static struct link_out *out_new(struct link_peer *peer, const struct link_out_spec *spec)
{
    struct link *link = peer->link;
    struct link_out *out = mem_new(struct link_out);
    *out = (struct link_out){.peer = peer,
                             .share = spec->share,
                             .deadline_us = spec->deadline_us,
                             .done = spec->done,
                             .context = spec->context,
                             .data = spec->data};
    if (out->deadline_us == 0)
        out->deadline_us = clock_mono_us() + link->config.silence_us;
    struct link_header header = {
        .kind = spec->kind,
        .epoch = peer->expect.epoch,
        .incarnation = link->config.incarnation,
        .sequence = ++peer->sent,
        .tag = spec->tag,
        .at = spec->at,
        .length = (uint32_t)spec->data.length,
        .crc = spec->kind == LINK_DATA ? 0 : hash_crc32c(0, spec->data.data, spec->data.length),
        .member = link->config.member,
    };
    memcpy(header.token, peer->expect.token, LINK_TOKEN_BYTES);
    link_header_write(out->header, &header);
    return out;
}

enum status link_out_send(struct link_peer *peer, const struct link_out_spec *spec)
{
    if (!link_peer_lives(peer))
        return STATUS_CLOSED;
    if (peer->sends_count >= LINK_SENDS_MAX)
        return STATUS_FULL;
    struct link_out *out = out_new(peer, spec);
    list_push_back(&peer->sends, &out->node);
    peer->sends_count++;
    if (!peer->blocked)
        link_socket_flush(peer);
    if (list_empty(&peer->sends))
        return STATUS_OK; /* `out` is gone */
    if (spec->copy && spec->data.length > 0) {
        out->copy = mem_dup(spec->data.data, spec->data.length);
        out->data.data = out->copy;
    }
    link_due_at(peer->link, out->deadline_us);
    return STATUS_OK;
}

enum status link_send(struct link_peer *peer, const struct link_send *send)
{
    CHECK(send->kind >= LINK_KIND_USER && send->kind <= LINK_KIND_MAX);
    CHECK(send->data.length <= peer->link->config.message_max && (send->copy || send->done != NULL));
    if (peer->state != LINK_PEER_JOINED)
        return STATUS_CLOSED;
    const struct link_out_spec spec = {.kind = send->kind,
                                       .tag = send->tag,
                                       .at = send->at,
                                       .data = send->data,
                                       .copy = send->copy,
                                       .deadline_us = send->deadline_us,
                                       .done = send->done,
                                       .context = send->context};
    return link_out_send(peer, &spec);
}

bool link_busy(const struct link *link)
{
    LIST_FOR_EACH (node, &link->peers)
        if (LIST_ENTRY(node, struct link_peer, node)->sends_count > 0)
            return true;
    return link->companion.is_busy != NULL && link->companion.is_busy(link->companion.context);
}

void link_finish_sends(struct link *link)
{
    for (struct list *node; (node = list_first(&link->finished)) != NULL;) {
        struct link_out *out = LIST_ENTRY(node, struct link_out, node);
        list_remove(node);
        out->done(out->context, out->status);
        link->calls++;
        free_out(out);
    }
}

void link_sends_tick(struct link_peer *peer)
{
    struct link *link = peer->link;
    LIST_FOR_EACH (node, &peer->sends) {
        const struct link_out *out = LIST_ENTRY(node, struct link_out, node);
        if (link->now_us >= out->deadline_us) {
            link_peer_fail(peer, STATUS_TIMEOUT, "it read nothing for %.1f s",
                           (double)(link->now_us - peer->heard_us) / 1e6);
            return;
        }
        link_due_at(link, out->deadline_us);
    }
}
