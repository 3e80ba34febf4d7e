/* link_end: see link_end.h. */
#include "tests/unit/net/link_end.h"

#include <stdio.h>

#include "base/mem.h"
#include "base/rng.h"

static void on_joined(void *context, struct link_peer *peer)
{
    struct end *end = context;
    end->joined++;
    end->peer = peer;
}

static void on_message(void *context, struct link_peer *peer, const struct link_message *message)
{
    struct end *end = context;
    (void)peer;
    if (message->kind == LINK_BEAT) {
        end->beats++;
        end->tag = message->tag;
        return;
    }
    assert_int_equal(message->kind, KIND);
    end->messages++;
    end->tag = message->tag;
    end->at = message->at;
    end->tags_sum += message->tag;
    mem_free(end->data);
    end->data = mem_dup(message->data.data, message->data.length);
    end->length = message->data.length;
}

static void on_lost(void *context, struct link_peer *peer, enum status status, const char *reason)
{
    struct end *end = context;
    (void)peer;
    end->lost++;
    end->why = status;
    (void)snprintf(end->reason, sizeof(end->reason), "%s", reason);
}

static void on_peer_closed(void *context, struct link_peer *peer)
{
    struct end *end = context;
    end->closed++;
    if (end->peer == peer)
        end->peer = NULL;
}

struct link_config config_of(struct end *end, uint32_t member)
{
    return (struct link_config){.listen_host = "127.0.0.1",
                                .devices = "lo",
                                .token = {1, 2, 3},
                                .epoch = 7,
                                .incarnation = 70 + member,
                                .member = member,
                                .silence_us = 3000000,
                                .calls = {end, on_joined, on_message, on_lost, on_peer_closed, NULL}};
}

void open_end(struct end *end, const struct link_config *config)
{
    struct error error = {0};
    if (link_open(config, &end->link, &error) != STATUS_OK)
        fail_msg("%s", error.text);
}

void close_end(struct end *end)
{
    link_close(end->link);
    mem_free(end->data);
    *end = (struct end){0};
}

struct link_peer *dial(struct end *from, const struct end *to)
{
    struct link_peer *peer;
    struct error error = {0};
    if (link_connect(from->link, "127.0.0.1", link_port(to->link), 0, &peer, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    return peer;
}

void open_pair(struct end *a, struct end *b)
{
    struct link_config of_a = config_of(a, 0), of_b = config_of(b, 1);
    open_end(a, &of_a);
    open_end(b, &of_b);
    (void)dial(a, b);
    UNTIL(a, b, a->joined == 1 && b->joined == 1);
    assert_int_equal(link_peer_member(a->peer), 1);
    assert_int_equal(link_peer_member(b->peer), 0);
}

uint8_t *random_bytes(size_t length, uint64_t seed)
{
    struct rng rng;
    rng_init(&rng, seed);
    uint8_t *bytes = mem_alloc(length);
    for (size_t i = 0; i < length; i++)
        bytes[i] = (uint8_t)rng_u64(&rng);
    return bytes;
}
