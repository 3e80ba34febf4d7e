/* bench_link: what net/link costs between two processes: ping-pong of messages, and gets. groups.py holds the
 * figures against those of UCX's ucx_perftest in the same minute.
 *
 *   bench_link pong PORT SPIN_US            answers everything, shares 64 MiB
 *   bench_link ping PORT SPIN_US SIZE N     half a round trip, microseconds: median and mean
 *   bench_link get PORT SPIN_US SIZE N      megabytes per second over N gets of SIZE, one after the other */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "net/link/link.h"

enum { KIND = LINK_KIND_USER, SHARED_BYTES = 64 << 20 };

static struct link *link_;
static struct link_peer *peer;
static uint64_t key, pongs;
static bool got, lost;
static uint64_t spin_us; /* a stage that waits for activations spins on its core, a pull's thread sleeps */
static uint8_t *memory;

static void say(const void *data, size_t length, uint64_t tag)
{
    const struct link_send send = {.kind = KIND, .tag = tag, .data = bytes_of(data, length), .copy = true};
    CHECK(link_send(peer, &send) == STATUS_OK);
}

static void on_joined_pong(void *context, struct link_peer *from)
{
    (void)context;
    peer = from;
    CHECK(link_share(peer, bytes_of(memory, SHARED_BYTES), &key) == STATUS_OK);
    say(NULL, 0, key);
}

static void on_message_pong(void *context, struct link_peer *from, const struct link_message *message)
{
    (void)context;
    (void)from;
    say(message->data.data, message->data.length, message->tag);
}

static void on_joined_ping(void *context, struct link_peer *from)
{
    (void)context;
    peer = from;
}

static void on_message_ping(void *context, struct link_peer *from, const struct link_message *message)
{
    (void)context;
    (void)from;
    key = message->tag;
    pongs++;
}

static void on_lost(void *context, struct link_peer *from, enum status status, const char *reason)
{
    (void)context;
    (void)from;
    (void)status;
    (void)reason;
    lost = true;
}

static void on_got(void *context, enum status status)
{
    (void)context;
    CHECK(status == STATUS_OK);
    got = true;
}

static int compare(const void *a, const void *b)
{
    const double x = *(const double *)a, y = *(const double *)b;
    return (x > y) - (x < y);
}

static void ping(size_t size, size_t count)
{
    uint8_t *data = mem_alloc(size);
    double *times = mem_new_array(double, count), sum = 0;
    for (size_t i = 0; i < count + 100; i++) {
        const uint64_t begin_ns = clock_mono_ns(), before = pongs;
        say(data, size, i);
        while (pongs == before && !lost)
            (void)link_wait(link_, 1000000, spin_us);
        if (i >= 100)
            sum += times[i - 100] = (double)(clock_mono_ns() - begin_ns) / 2e3;
    }
    qsort(times, count, sizeof(*times), compare);
    printf("half_rtt_us median=%.2f mean=%.2f size=%zu\n", times[count / 2], sum / (double)count, size);
}

static void fetch(size_t size, size_t count)
{
    CHECK(size <= SHARED_BYTES);
    uint64_t begin_ns = 0;
    for (size_t i = 0; i < count + 5; i++) {
        if (i == 5)
            begin_ns = clock_mono_ns();
        got = false;
        CHECK(link_get(peer, key, 0, memory, size, clock_mono_us() + 10000000, on_got, NULL, NULL) == STATUS_OK);
        while (!got && !lost)
            (void)link_wait(link_, 1000000, spin_us);
    }
    printf("get_MB_s %.1f size=%zu\n", (double)size * (double)count * 1e3 / (double)(clock_mono_ns() - begin_ns), size);
}

int main(int argc, char **argv)
{
    if (argc < 4 || crypto_init() != STATUS_OK)
        return 2;
    const bool pong = strcmp(argv[1], "pong") == 0;
    const uint16_t port = (uint16_t)strtoul(argv[2], NULL, 10);
    spin_us = strtoul(argv[3], NULL, 10);
    struct error error = {0};
    memory = mem_alloc(SHARED_BYTES);
    memset(memory, 1, SHARED_BYTES);
    const struct link_config config = {.listen_host = pong ? "127.0.0.1" : NULL,
                                       .listen_port = pong ? port : 0,
                                       .devices = "lo",
                                       .member = pong,
                                       .message_max = 16 << 20,
                                       .silence_us = 10000000,
                                       .calls = {.joined = pong ? on_joined_pong : on_joined_ping,
                                                 .message = pong ? on_message_pong : on_message_ping,
                                                 .lost = on_lost}};
    if (link_open(&config, &link_, &error) != STATUS_OK ||
        (!pong && link_connect(link_, "127.0.0.1", port, 0, &peer, &error) != STATUS_OK)) {
        fprintf(stderr, "bench_link: %s\n", error.text);
        return 1;
    }
    while (!pong && key == 0 && !lost)
        (void)link_wait(link_, 100000, 0);
    if (!pong && argc > 5 && !lost)
        (strcmp(argv[1], "get") == 0 ? fetch : ping)(strtoul(argv[4], NULL, 10), strtoul(argv[5], NULL, 10));
    while (pong && !lost)
        (void)link_wait(link_, 1000000, spin_us);
    const bool failed = !pong && lost;
    link_close(link_);
    return failed;
}
