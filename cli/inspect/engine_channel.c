/* engine_channel: see engine_channel.h. */
#include "cli/inspect/engine_channel.h"

#include <stdio.h>
#include <string.h>

#include "base/arena.h"
#include "base/buf.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "cli/client/home.h"
#include "cli/client/operator_dir.h"
#include "net/bus/bus.h"
#include "net/bus/identity.h"
#include "net/loop.h"

enum { ARENA_BYTES = 4 << 20, QUEUE_MAX = 16 };

struct engine_channel {
    struct loop loop;
    struct loop_timer deadline;
    struct identity identity;
    struct bus *bus;
    struct bus_client *client;
    struct buf question, frame;
    struct arena arena;
    struct proto_message answer;
    bool is_asked, is_answered, is_late;
};

/* Where the replica's head is, and whose key it has. */
struct place {
    char endpoint[129];
    uint8_t key[CURVE_KEY_BYTES];
};

static enum status find_key(struct operator_channel *asked, const char *node, uint64_t timeout_ms, struct place *out,
                            struct error *error)
{
    const struct proto_members *members;
    const enum status status = OPERATOR_ASK(asked, NULL, timeout_ms, &members, error);
    for (size_t i = 0; status == STATUS_OK && i < members->members_count; i++) {
        const struct proto_member *member = &members->members[i];
        if (member->role == PROTO_MEMBER_NODE && bytes_equal(member->name, bytes_of_text(node)) &&
            member->key.length == sizeof(out->key)) {
            memcpy(out->key, member->key.data, sizeof(out->key));
            return STATUS_OK;
        }
    }
    return status != STATUS_OK ? status : error_set(error, STATUS_NOT_FOUND, "node %s is no longer a member", node);
}

static enum status take_row(struct operator_channel *asked, const struct proto_status_row *row, uint64_t timeout_ms,
                            struct place *out, struct error *error)
{
    char node[65];
    if (!bytes_starts_with(row->address, BYTES_LITERAL("tcp://")))
        return error_set(error, STATUS_BUSY, "the replica is not ready: `shoal status` says why");
    snprintf(node, sizeof(node), "%.*s", (int)row->node.length, (const char *)row->node.data);
    snprintf(out->endpoint, sizeof(out->endpoint), "%.*s", (int)row->address.length, (const char *)row->address.data);
    return find_key(asked, node, timeout_ms, out, error);
}

static enum status find(const char *dir, const char *replica, uint64_t timeout_ms, struct place *out,
                        struct error *error)
{
    struct operator_channel *asked = NULL;
    const struct proto_status *seen = NULL;
    enum status status = operator_open_dir(dir, &asked, error);
    if (status != STATUS_OK)
        return status;
    status = operator_status(asked, timeout_ms, &seen, error);
    const struct proto_status_row *row = NULL;
    for (size_t i = 0; status == STATUS_OK && i < seen->rows_count; i++) {
        if (bytes_equal(seen->rows[i].role, BYTES_LITERAL("replica")) &&
            bytes_equal(seen->rows[i].name, bytes_of_text(replica)))
            row = &seen->rows[i];
    }
    if (status == STATUS_OK)
        status = row != NULL ? take_row(asked, row, timeout_ms, out, error)
                             : error_set(error, STATUS_NOT_FOUND,
                                         "there is no replica '%.200s': `shoal status` lists them", replica);
    operator_close(asked);
    return status;
}

static void send_question(void *context)
{
    struct engine_channel *channel = context;
    if (channel->is_asked && bus_client_send(channel->client, buf_bytes(&channel->question)) == STATUS_OK)
        channel->is_asked = false; /* once: it may begin something */
}

static void received(void *context, struct bytes frame)
{
    struct engine_channel *channel = context;
    struct error error;
    arena_free(&channel->arena);
    arena_init(&channel->arena, ARENA_BYTES);
    buf_clear(&channel->frame);
    buf_append_bytes(&channel->frame, frame);
    if (proto_decode(buf_bytes(&channel->frame), &channel->arena, &channel->answer, &error) == STATUS_OK &&
        channel->answer.opcode == PROTO_TIMELINE) {
        channel->is_answered = true;
        loop_stop(&channel->loop);
    }
}

static void deadline_due(struct loop_timer *timer)
{
    struct engine_channel *channel = timer->context;
    channel->is_late = true;
    loop_stop(&channel->loop);
}

enum status engine_channel_open(const char *dir, const char *replica, uint64_t timeout_ms, struct engine_channel **out,
                                struct error *error)
{
    struct place place = {0};
    enum status status = find(dir, replica, timeout_ms, &place, error);
    if (status != STATUS_OK)
        return status;
    struct engine_channel *channel = mem_new(struct engine_channel);
    char *identity = home_path(dir, "keys", "operator.key");
    status = identity_read(identity, &channel->identity, error);
    mem_free(identity);
    if (status != STATUS_OK || (status = loop_init(&channel->loop, error)) != STATUS_OK) {
        mem_free(channel);
        return status;
    }
    buf_init(&channel->question, PROTO_FRAME_BYTES_MAX);
    buf_init(&channel->frame, PROTO_FRAME_BYTES_MAX);
    arena_init(&channel->arena, ARENA_BYTES);
    loop_timer_init(&channel->loop, &channel->deadline, channel, deadline_due);
    struct bus_client_config config = {.endpoint = place.endpoint,
                                       .frame_bytes_max = PROTO_FRAME_BYTES_MAX,
                                       .queue_max = QUEUE_MAX,
                                       .context = channel,
                                       .received = received,
                                       .connected = send_question};
    memcpy(config.server_key, place.key, sizeof(place.key));
    status = bus_open(&channel->loop, &channel->identity.keys, &channel->bus, error);
    if (status == STATUS_OK)
        status = bus_dial(channel->bus, &config, &channel->client, error);
    if (status != STATUS_OK) {
        engine_channel_close(channel);
        return status;
    }
    *out = channel;
    return STATUS_OK;
}

void engine_channel_close(struct engine_channel *channel)
{
    if (channel == NULL)
        return;
    loop_timer_close(&channel->deadline);
    if (channel->bus != NULL)
        bus_close(channel->bus);
    loop_close(&channel->loop);
    buf_free(&channel->question);
    buf_free(&channel->frame);
    arena_free(&channel->arena);
    crypto_wipe(&channel->identity, sizeof(channel->identity));
    mem_free(channel);
}

enum status engine_channel_ask(struct engine_channel *channel, const struct proto_timeline_ask *question,
                               uint64_t timeout_ms, const struct proto_timeline **out, struct error *error)
{
    buf_clear(&channel->question);
    const enum status status = proto_encode(&channel->question, PROTO_TIMELINE_ASK, question, error);
    if (status != STATUS_OK)
        return status;
    channel->is_asked = true;
    channel->is_answered = channel->is_late = false;
    send_question(channel);
    loop_timer_start(&channel->deadline, timeout_ms, 0);
    while (!channel->is_answered && !channel->is_late)
        loop_run(&channel->loop);
    loop_timer_stop(&channel->deadline);
    if (!channel->is_answered)
        return error_set(error, STATUS_UNREACHABLE,
                         "the replica's engine did not respond within %.1f s: it may be unreachable from here",
                         (double)timeout_ms / 1000);
    *out = &channel->answer.any.timeline;
    return STATUS_OK;
}
