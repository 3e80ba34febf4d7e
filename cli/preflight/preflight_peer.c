/* cli/preflight/preflight_peer.c: see preflight_peer.h. */
#include "cli/preflight/preflight_peer.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "cli/preflight/preflight_rdma.h"
#include "net/interface.h"
#include "net/link/link.h"

enum {
    KIND = LINK_KIND_USER,
    KIND_CARD, /* of preflight_rdma.h: the asker's, then the server's. With tag 0: why it has none */
    PING_BYTES = 8 << 10,
    PINGS = 200,
    WARM_PINGS = 20,
    SHARED_BYTES = 32 << 20,
    GETS = 8,
    SPIN_US = 200,
    SERVE_MAX_US = 600000000,
    STEP_MAX_US = 10000000,
};

/* One side of the talk. */
struct talk {
    struct link *link;
    struct link_peer *peer; /* NULL: not joined, or lost */
    bool serves, joined, lost, got;
    enum status get_status;
    char why[160];
    uint8_t *memory;
    uint64_t key, echoes;
    struct preflight_rdma *rdma; /* NULL: TCP only */
    struct error rdma_error;     /* why it can't be used */
    bool has_card;               /* the other side has said its */
};

static void say(struct talk *talk, struct bytes data, uint64_t tag)
{
    const struct link_send send = {.kind = KIND, .tag = tag, .data = data, .copy = true};
    if (talk->peer != NULL && link_send(talk->peer, &send) != STATUS_OK)
        talk->lost = true;
}

static void on_joined(void *context, struct link_peer *peer)
{
    struct talk *talk = context;
    if (talk->joined)
        return; /* one asker is enough */
    talk->peer = peer;
    talk->joined = true;
    if (talk->serves && link_share(peer, bytes_of(talk->memory, SHARED_BYTES), &talk->key) == STATUS_OK)
        say(talk, (struct bytes){0}, talk->key);
}

static void tell_card(struct talk *talk)
{
    const bool has_one = talk->rdma_error.status == STATUS_OK;
    const struct link_send send = {.kind = KIND_CARD,
                                   .tag = has_one,
                                   .data =
                                       has_one ? preflight_rdma_card(talk->rdma) : bytes_of_text(talk->rdma_error.text),
                                   .copy = true};
    if (talk->peer != NULL && link_send(talk->peer, &send) != STATUS_OK)
        talk->lost = true;
}

static void take_card(struct talk *talk, const struct link_message *message)
{
    talk->has_card = true;
    if (talk->rdma != NULL && message->tag == 0)
        (void)error_set(&talk->rdma_error, STATUS_UNSUPPORTED, "at the peer: %.*s", (int)message->data.length,
                        (const char *)message->data.data);
    else if (talk->rdma != NULL)
        talk->rdma_error.status = preflight_rdma_connect(talk->rdma, message->data, &talk->rdma_error);
    if (talk->serves)
        tell_card(talk);
}

/* The first message tells the key of the server's memory, the others come back as they went. */
static void on_message(void *context, struct link_peer *peer, const struct link_message *message)
{
    struct talk *talk = context;
    if (peer != talk->peer)
        return;
    if (message->kind == KIND_CARD)
        take_card(talk, message);
    else if (talk->serves)
        say(talk, message->data, talk->key);
    else {
        talk->key = message->tag;
        talk->echoes++;
    }
}

static void on_lost(void *context, struct link_peer *peer, enum status status, const char *reason)
{
    struct talk *talk = context;
    if (talk->joined && peer != talk->peer)
        return;
    if (talk->serves && !talk->joined)
        return; /* somebody without the code */
    talk->peer = NULL;
    talk->lost = true;
    snprintf(talk->why, sizeof(talk->why), "%s: %s", status_name(status), reason);
}

static void on_got(void *context, enum status status)
{
    struct talk *talk = context;
    talk->got = true;
    talk->get_status = status;
}

static enum status open_talk(struct talk *talk, const char *address, const char *interface, const uint8_t *token,
                             struct error *error)
{
    const struct link_config config = {
        .listen_host = talk->serves ? address : NULL,
        .devices = interface,
        .member = talk->serves,
        .incarnation = clock_wall_us(),
        .silence_us = STEP_MAX_US,
        .calls = {.context = talk, .joined = on_joined, .message = on_message, .lost = on_lost}};
    struct link_config with_token = config;
    memcpy(with_token.token, token, LINK_TOKEN_BYTES);
    talk->memory = mem_alloc(SHARED_BYTES);
    memset(talk->memory, talk->serves, SHARED_BYTES); /* pages that are there */
    return link_open(&with_token, &talk->link, error);
}

static void open_rdma(struct talk *talk, const char *devices)
{
    talk->rdma_error.status =
        devices != NULL
            ? preflight_rdma_open(devices, talk->serves, talk->memory, SHARED_BYTES, &talk->rdma, &talk->rdma_error)
            : error_set(&talk->rdma_error, STATUS_UNSUPPORTED, "it was started without --fabric");
}

static void close_talk(struct talk *talk)
{
    preflight_rdma_close(talk->rdma);
    link_close(talk->link);
    mem_free(talk->memory);
}

enum status preflight_serve(const char *address, const char *devices, struct error *error)
{
    struct talk talk = {.serves = true};
    char interface[INTERFACE_NAME_MAX], code[2 * LINK_TOKEN_BYTES + 1];
    uint8_t token[LINK_TOKEN_BYTES];
    enum status status = crypto_init();
    if (status != STATUS_OK)
        return error_set(error, status, "libsodium can't be initialised");
    if (!interface_of(address, interface, sizeof(interface)))
        return error_set(error, STATUS_INVALID, "--serve needs an IP address of this machine, not \"%s\"", address);
    crypto_random(token, sizeof(token));
    crypto_hex(code, token, sizeof(token));
    status = open_talk(&talk, address, interface, token, error);
    if (status == STATUS_OK) {
        open_rdma(&talk, devices);
        printf("on the other machine: shoal preflight %s--peer %s:%u/%s\n", devices != NULL ? "--fabric " : "", address,
               link_port(talk.link), code);
        (void)fflush(stdout);
        const uint64_t until_us = clock_mono_us() + SERVE_MAX_US;
        while (!talk.lost && (talk.joined || clock_mono_us() < until_us)) {
            const bool is_measured = talk.has_card && talk.rdma != NULL;
            (void)link_wait(talk.link, is_measured ? 0 : 100000, talk.joined ? SPIN_US : 0);
            if (is_measured)
                preflight_rdma_progress(talk.rdma);
        }
        if (!talk.joined)
            status = error_set(error, STATUS_TIMEOUT, "no peer connected within ten minutes");
    }
    close_talk(&talk);
    return status;
}

static bool await(struct talk *talk, uint64_t echoes)
{
    const uint64_t until_us = clock_mono_us() + STEP_MAX_US;
    while (!talk->lost && clock_mono_us() < until_us && talk->echoes < echoes)
        (void)link_wait(talk->link, 100000, SPIN_US);
    return talk->echoes >= echoes;
}

static bool echo_by_link(struct talk *talk)
{
    static const uint8_t data[PING_BYTES];
    const uint64_t echoes = talk->echoes + 1;
    say(talk, bytes_of(data, sizeof(data)), 0);
    return await(talk, echoes);
}

static bool get_by_link(struct talk *talk)
{
    const uint64_t until_us = clock_mono_us() + 3 * (uint64_t)STEP_MAX_US;
    talk->got = false;
    if (talk->peer == NULL ||
        link_get(talk->peer, talk->key, 0, talk->memory, SHARED_BYTES, until_us, on_got, talk, NULL) != STATUS_OK)
        return false;
    while (!talk->got && !talk->lost && clock_mono_us() < until_us)
        (void)link_wait(talk->link, 100000, 0); /* as a pull's thread waits */
    return talk->got && talk->get_status == STATUS_OK;
}

static bool echo_by_fabric(struct talk *talk)
{
    return preflight_rdma_echo(talk->rdma, PING_BYTES);
}

static bool get_by_fabric(struct talk *talk)
{
    return preflight_rdma_read(talk->rdma);
}

static bool measure(struct talk *talk, bool (*echo)(struct talk *), bool (*get)(struct talk *),
                    struct preflight_link *found)
{
    double halves[PINGS];
    uint64_t begin_ns = 0;
    for (size_t i = 0; i < PINGS + WARM_PINGS; i++) {
        begin_ns = clock_mono_ns();
        if (!echo(talk))
            return false;
        if (i >= WARM_PINGS)
            halves[i - WARM_PINGS] = (double)(clock_mono_ns() - begin_ns) * 0.5e-9;
    }
    qsort(halves, PINGS, sizeof(halves[0]), array_compare_double);
    found->half_trip_s = halves[PINGS / 2];
    for (size_t i = 0; i <= GETS; i++) { /* the first one warms up */
        if (i == 1)
            begin_ns = clock_mono_ns();
        if (!get(talk))
            return false;
    }
    found->bytes_per_s = (double)GETS * SHARED_BYTES / ((double)(clock_mono_ns() - begin_ns) * 1e-9);
    return true;
}

static void measure_fabric(struct talk *talk, const char *devices, struct preflight_fabric_link *out)
{
    const uint64_t until_us = clock_mono_us() + 3 * (uint64_t)STEP_MAX_US;
    open_rdma(talk, devices);
    tell_card(talk);
    while (!talk->has_card && !talk->lost && clock_mono_us() < until_us)
        (void)link_wait(talk->link, 100000, 0);
    if (talk->rdma_error.status != STATUS_OK)
        fabric_path_fall_back(&out->path, "%s", talk->rdma_error.text);
    else if (talk->has_card && measure(talk, echo_by_fabric, get_by_fabric, &out->found))
        preflight_rdma_transport(talk->rdma, out->path.transport);
    else
        fabric_path_fall_back(&out->path, "no answer over the fabric: check its cables, GIDs and MTU");
}

/* "10.0.0.7:41234/9f…" */
static enum status read_peer(const char *peer, struct preflight_link *found, uint16_t *port, uint8_t *token,
                             struct error *error)
{
    const char *colon = strrchr(peer, ':'), *slash = strchr(peer, '/');
    char *end = NULL;
    unsigned long number = colon != NULL ? strtoul(colon + 1, &end, 10) : 0;
    if (colon == NULL || slash == NULL || end != slash || number == 0 || number > UINT16_MAX ||
        (size_t)(colon - peer) >= sizeof(found->host) || crypto_unhex(token, LINK_TOKEN_BYTES, slash + 1) != STATUS_OK)
        return error_set(error, STATUS_INVALID,
                         "--peer must be ADDRESS:PORT/CODE, as printed by --serve on the other machine");
    snprintf(found->host, sizeof(found->host), "%.*s", (int)(colon - peer), peer);
    *port = (uint16_t)number;
    return STATUS_OK;
}

enum status preflight_ask(const char *peer, const char *devices, struct preflight_link *found,
                          struct preflight_fabric_link *fabric, struct error *error)
{
    struct talk talk = {0};
    char interface[INTERFACE_NAME_MAX];
    uint8_t token[LINK_TOKEN_BYTES];
    uint16_t port = 0;
    *found = (struct preflight_link){0};
    enum status status = crypto_init();
    if (status != STATUS_OK)
        return error_set(error, status, "libsodium can't be initialised");
    if ((status = read_peer(peer, found, &port, token, error)) != STATUS_OK)
        return status;
    if (!interface_towards(found->host, interface, sizeof(interface)))
        return error_set(error, STATUS_UNREACHABLE, "there is no route to %s", found->host);
    status = open_talk(&talk, NULL, interface, token, error);
    struct link_peer *dialled;
    if (status == STATUS_OK)
        status = link_connect(talk.link, found->host, port, clock_mono_us() + STEP_MAX_US, &dialled, error);
    if (status == STATUS_OK && !(await(&talk, 1) && measure(&talk, echo_by_link, get_by_link, found)))
        status = error_set(error, STATUS_UNREACHABLE, "%s does not respond: %s", found->host,
                           talk.why[0] != '\0' ? talk.why : "too slow");
    *fabric = (struct preflight_fabric_link){.found = *found};
    if (status == STATUS_OK && devices != NULL)
        measure_fabric(&talk, devices, fabric);
    close_talk(&talk);
    return status;
}

/* A stage hands on the activations of each token once, so half a millisecond is felt; a gigabit carries 117 MB/s, and
 * a prefix of 1,000 tokens of a model of 8 billion parameters is 128 MB. */
size_t preflight_judge_link(const struct preflight_link *found, struct preflight_row rows[PREFLIGHT_LINK_ROWS])
{
    bool late = found->half_trip_s > 500e-6, narrow = found->bytes_per_s < 1e9;
    rows[0] = (struct preflight_row){.level = late ? PREFLIGHT_WARN : PREFLIGHT_OK, .check = "link latency"};
    snprintf(rows[0].found, sizeof(rows[0].found), "%.0f us one way to %s, 8 KiB", found->half_trip_s * 1e6,
             found->host);
    if (late)
        snprintf(rows[0].advice, sizeof(rows[0].advice),
                 "each pipeline stage adds this to each token: keep the stages of a model closer together");
    rows[1] = (struct preflight_row){.level = narrow ? PREFLIGHT_WARN : PREFLIGHT_OK, .check = "link bandwidth"};
    snprintf(rows[1].found, sizeof(rows[1].found), "%.2f GB/s from %s", found->bytes_per_s / 1e9, found->host);
    if (narrow)
        snprintf(
            rows[1].advice, sizeof(rows[1].advice),
            "prefixes will be recomputed rather than transferred over this link: KV transfer pays off from 10 Gb/s");
    return PREFLIGHT_LINK_ROWS;
}

size_t preflight_judge_fabric_link(const struct preflight_fabric_link *fabric,
                                   struct preflight_row rows[PREFLIGHT_LINK_ROWS])
{
    if (fabric->path.transport[0] == '\0') {
        rows[0] = (struct preflight_row){.level = PREFLIGHT_FAIL, .check = "fabric", .found = "not measured"};
        snprintf(rows[0].advice, sizeof(rows[0].advice), "%s", fabric->path.why);
        return 1;
    }
    const size_t count = preflight_judge_link(&fabric->found, rows), length = strlen(rows[1].found);
    rows[0].check = "fabric latency";
    rows[1].check = "fabric bandwidth";
    snprintf(rows[1].found + length, sizeof(rows[1].found) - length, " over %s", fabric->path.transport);
    return count;
}
