/* link_get: memory that a peer may fetch, and fetching it. See link.h.
 *
 *   asker                                        owner
 *   LINK_GET: questions [1 …]: (get's id, at;  ──▶ is each shared, for this peer, in range?
 *             key, offset, length)
 *   copy into `to` + at ◀── LINK_DATA (id, at; bytes)          yes
 *   the get ends        ◀── LINK_REFUSED (id, at)              no such key (any more)
 *
 * The asker has LINK_AHEAD questions to one peer under way, whichever gets they are of, the oldest get first, and asks
 * again when half of them are answered: so there is always something to send, and a message costs little per chunk.
 * An answer must be to a question that is open; one for a get that has ended is dropped. A range outside what a key
 * shares is a breach: a member never asks for it. */
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "net/link/link_internal.h"

/* ── the owner ───────────────────────────────────────────────────────────────────────────────────────────────── */

static struct link_share_entry *share_find(struct link *link, uint64_t key)
{
    return map_get_u64(&link->shares, key);
}

enum status link_share(struct link_peer *peer, struct bytes memory, uint64_t *key)
{
    if (peer->state != LINK_PEER_JOINED)
        return STATUS_CLOSED;
    struct link_share_entry *share = mem_new(struct link_share_entry);
    share->peer = peer;
    share->memory = memory;
    do {
        crypto_random(&share->key, sizeof(share->key));
    } while (share_find(peer->link, share->key) != NULL);
    CHECK(map_put_u64(&peer->link->shares, share->key, share) == STATUS_OK);
    *key = share->key;
    return STATUS_OK;
}

void link_unshare(struct link *link, uint64_t key, void (*released)(void *context), void *context)
{
    struct link_share_entry *share = share_find(link, key);
    CHECK(share != NULL && !share->unshared);
    share->unshared = true;
    list_push_back(&link->unshared, &share->node);
    share->released = released;
    share->context = context;
    link->due_us = 0;
}

void link_share_read(struct link *link, struct link_share_entry *share)
{
    CHECK(share->reading > 0);
    share->reading--;
    if (share->unshared && share->reading == 0)
        link->due_us = 0;
}

void link_shares_forget_peer(struct link_peer *peer)
{
    void *value;
    for (size_t at = 0; map_next(&peer->link->shares, &at, NULL, &value);) {
        struct link_share_entry *share = value;
        if (share->peer == peer)
            share->peer = NULL;
    }
}

static void release_shares(struct link *link)
{
    for (struct list *node = link->unshared.next, *next; node != &link->unshared; node = next) {
        next = node->next;
        struct link_share_entry *share = LIST_ENTRY(node, struct link_share_entry, node);
        if (share->reading > 0)
            continue;
        list_remove(node);
        (void)map_remove_u64(&link->shares, share->key);
        if (share->released != NULL) {
            share->released(share->context);
            link->calls++;
        }
        mem_free(share);
    }
}

static void refuse(struct link_peer *peer, uint64_t id, uint64_t at)
{
    const struct link_out_spec spec = {.kind = LINK_REFUSED, .tag = id, .at = at};
    if (link_out_send(peer, &spec) != STATUS_OK)
        link_peer_fail(peer, STATUS_FULL, "it requests more data than it reads");
}

static void answer(struct link_peer *peer, struct cursor *questions)
{
    const uint64_t id = cursor_u64le(questions), at = cursor_u64le(questions);
    const uint64_t key = cursor_u64le(questions), offset = cursor_u64le(questions);
    const uint32_t length = cursor_u32le(questions);
    struct link_share_entry *share = share_find(peer->link, key);
    if (share == NULL || share->unshared || share->peer != peer) {
        refuse(peer, id, at);
        return;
    }
    if (length == 0 || length > LINK_CHUNK_BYTES || offset > share->memory.length ||
        length > share->memory.length - offset || peer->serving >= LINK_SERVING_MAX) {
        link_peer_breach(peer, LINK_REFUSED_RANGE);
        return;
    }
    const struct link_out_spec spec = {
        .kind = LINK_DATA, .tag = id, .at = at, .data = bytes_of(share->memory.data + offset, length), .share = share};
    peer->serving++;
    share->reading++;
    if (link_out_send(peer, &spec) != STATUS_OK) {
        peer->serving--;
        link_share_read(peer->link, share);
        link_peer_fail(peer, STATUS_FULL, "it requests more data than it reads");
    }
}

void link_take_get(struct link_peer *peer, struct bytes payload)
{
    if (payload.length == 0 || payload.length % LINK_GET_BYTES != 0) {
        link_peer_breach(peer, LINK_REFUSED_LENGTH);
        return;
    }
    struct cursor questions = cursor_of(payload);
    while (cursor_left(&questions) > 0 && peer->state == LINK_PEER_JOINED)
        answer(peer, &questions);
}

/* ── the asker ───────────────────────────────────────────────────────────────────────────────────────────────── */

static void end_get(struct link_get *get, enum status status)
{
    struct link_peer *peer = get->peer;
    struct link *link = peer->link;
    for (size_t i = 0; i < LINK_AHEAD; i++)
        if (peer->questions[i].get == get)
            peer->questions[i].get = NULL;
    get->over = true;
    get->status = status;
    list_remove(&get->node);
    list_push_back(&link->gets_over, &get->node);
}

/* The next chunk of a get; those of one get are of about the same size. */
static void ask_next(struct link_get *get, uint8_t out[LINK_GET_BYTES])
{
    struct link_peer *peer = get->peer;
    struct link_question *question = peer->questions;
    while (question->length != 0)
        question++;
    const uint64_t left = get->length - get->asked, chunks = (left + LINK_CHUNK_BYTES - 1) / LINK_CHUNK_BYTES;
    *question = (struct link_question){
        .id = get->id, .at = get->asked, .length = (uint32_t)((left + chunks - 1) / chunks), .get = get};
    store_u64le(out, question->id);
    store_u64le(out + 8, question->at);
    store_u64le(out + 16, get->key);
    store_u64le(out + 24, get->offset + question->at);
    store_u32le(out + 32, question->length);
    get->asked += question->length;
    peer->questions_count++;
}

static void ask(struct link_peer *peer)
{
    if (peer->state != LINK_PEER_JOINED || peer->questions_count > LINK_AHEAD / 2 || list_empty(&peer->gets) ||
        peer->sends_count >= LINK_SENDS_MAX) /* then again when an answer came, or in a tick */
        return;
    uint8_t message[LINK_AHEAD * LINK_GET_BYTES];
    size_t length = 0;
    LIST_FOR_EACH (node, &peer->gets) {
        struct link_get *get = LIST_ENTRY(node, struct link_get, node);
        for (; get->asked < get->length && peer->questions_count < LINK_AHEAD; length += LINK_GET_BYTES)
            ask_next(get, message + length);
        if (peer->questions_count == LINK_AHEAD)
            break;
    }
    const struct link_out_spec spec = {.kind = LINK_GET, .data = bytes_of(message, length), .copy = true};
    if (length > 0 && link_out_send(peer, &spec) != STATUS_OK)
        link_peer_fail(peer, STATUS_CLOSED, "the request can't be sent to it");
}

void link_ask(struct link *link)
{
    if (!link->asking)
        return;
    link->asking = false;
    LIST_FOR_EACH (node, &link->peers)
        ask(LIST_ENTRY(node, struct link_peer, node));
}

enum status link_get(struct link_peer *peer, uint64_t key, uint64_t offset, void *to, uint64_t length,
                     uint64_t deadline_us, void (*done)(void *context, enum status status), void *context,
                     struct link_get **out)
{
    CHECK(length > 0 && offset + length >= offset);
    if (peer->state != LINK_PEER_JOINED)
        return STATUS_CLOSED;
    struct link_get *get = mem_new(struct link_get);
    *get = (struct link_get){.peer = peer,
                             .id = ++peer->get_ids,
                             .key = key,
                             .offset = offset,
                             .to = to,
                             .length = length,
                             .deadline_us = deadline_us,
                             .done = done,
                             .context = context};
    if (deadline_us == 0)
        get->deadline_us = clock_mono_us() + peer->link->config.silence_us;
    list_push_back(&peer->gets, &get->node);
    link_due_at(peer->link, get->deadline_us);
    peer->link->asking = true; /* in the wheel's next turn, with others' */
    if (out != NULL)
        *out = get;
    return STATUS_OK;
}

void link_get_take(struct link_get *get, void (*take)(void *context, uint64_t at, struct bytes data))
{
    get->take = take;
}

void link_get_cancel(struct link_get *get)
{
    if (!get->over)
        end_get(get, STATUS_CANCELLED);
}

/* The question that this answers; NULL: there is none, and who answers it no member. */
static struct link_question *answered(struct link_peer *peer, const struct link_header *header)
{
    for (size_t i = 0; i < LINK_AHEAD; i++) {
        struct link_question *question = &peer->questions[i];
        if (question->length != 0 && question->id == header->tag && question->at == header->at)
            return question;
    }
    link_peer_breach(peer, LINK_REFUSED_STATE);
    return NULL;
}

static void take_back(struct link_peer *peer, struct link_question *question)
{
    peer->link->counters.late += question->get == NULL;
    *question = (struct link_question){0};
    peer->link->asking |= --peer->questions_count == LINK_AHEAD / 2;
}

void link_data_begin(struct link_peer *peer, const struct link_header *header)
{
    struct link_question *question = answered(peer, header);
    if (question != NULL && header->length != question->length)
        link_peer_breach(peer, LINK_REFUSED_RANGE);
    peer->filling = question;
    peer->filled = 0;
}

void link_data_bytes(struct link_peer *peer, struct bytes piece)
{
    struct link_question *question = peer->filling;
    struct link_get *get = question->get; /* NULL as soon as it has ended */
    const uint64_t at = question->at + peer->filled;
    peer->filled += (uint32_t)piece.length;
    if (get != NULL && get->take != NULL)
        get->take(get->context, at, piece);
    else if (get != NULL)
        memcpy(get->to + at, piece.data, piece.length);
    if (peer->filled < question->length)
        return;
    peer->filling = NULL;
    take_back(peer, question);
    if (get == NULL)
        return;
    get->arrived += peer->filled;
    if (get->arrived == get->length)
        end_get(get, STATUS_OK);
}

void link_take_refused(struct link_peer *peer, const struct link_header *header)
{
    struct link_question *question = answered(peer, header);
    if (question == NULL)
        return;
    struct link_get *get = question->get;
    take_back(peer, question);
    if (get != NULL)
        end_get(get, STATUS_NOT_FOUND);
}

void link_gets_tick(struct link_peer *peer)
{
    struct link *link = peer->link;
    for (struct list *node = peer->gets.next, *next; node != &peer->gets; node = next) {
        next = node->next;
        struct link_get *get = LIST_ENTRY(node, struct link_get, node);
        if (link->now_us >= get->deadline_us) {
            end_get(get, STATUS_TIMEOUT);
            continue;
        }
        link->asking = true;
        link_due_at(link, MIN_OF(get->deadline_us, link->now_us + LINK_TICK_US));
    }
}

void link_gets_fail(struct link_peer *peer)
{
    for (struct list *node; (node = list_first(&peer->gets)) != NULL;)
        end_get(LIST_ENTRY(node, struct link_get, node), STATUS_CLOSED);
}

void link_finish_gets(struct link *link)
{
    release_shares(link);
    for (struct list *node; (node = list_first(&link->gets_over)) != NULL;) {
        struct link_get *get = LIST_ENTRY(node, struct link_get, node);
        list_remove(node);
        get->done(get->context, get->status);
        link->calls++;
        mem_free(get);
    }
}
