/* A storm of short connections: links of several threads dial one another, say one thing, hear the answer and close at
 * once, so that a closed descriptor's number is soon another thread's. Every connection does what it came for, nobody
 * ends the process, and no descriptor is left over.
 *
 *   test_link_storm [ROUNDS]    each is LINKS × DIALS connections; beside busy cores it finds more */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include <dirent.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/rng.h"
#include "net/link/link.h"

enum { LINKS = 8, AT_ONCE = 6, DIALS = 100, PATIENCE_US = 60000000, QUESTION = LINK_KIND_USER, ANSWER };

struct caller {
    pthread_t thread;
    struct link *link;
    struct rng rng;
    unsigned under_way, answered;
    unsigned held_back; /* of AT_ONCE */
};

static struct caller callers[LINKS];
static atomic_uint ready;            /* callers that have all their answers */
static _Atomic uint64_t progress_us; /* the last answer to anybody */
static unsigned long rounds = 1;

static void say(struct link_peer *peer, uint16_t kind)
{
    static const uint8_t data[64] = {1};
    const struct link_send send = {.kind = kind, .data = bytes_of(data, sizeof(data)), .copy = true};
    (void)!link_send(peer, &send); /* refused: it is lost already, and will be dialled again */
}

static void on_joined(void *context, struct link_peer *peer)
{
    (void)context;
    if (link_peer_context(peer) != NULL)
        say(peer, QUESTION);
}

static void on_message(void *context, struct link_peer *peer, const struct link_message *message)
{
    struct caller *caller = context;
    if (message->kind == QUESTION) {
        say(peer, ANSWER);
    } else if (message->kind == ANSWER) {
        caller->answered++;
        atomic_store(&progress_us, clock_mono_us());
        link_disconnect(peer);
    }
}

/* A listener gives a handshake two seconds. Where the processors can't do all of them in that time, as under emulation, dialling
 * again at once would let none finish. */
static void on_lost(void *context, struct link_peer *peer, enum status status, const char *reason)
{
    struct caller *caller = context;
    (void)peer;
    (void)reason;
    caller->held_back += status == STATUS_TIMEOUT && caller->held_back < AT_ONCE - 1;
}

static void on_closed(void *context, struct link_peer *peer)
{
    struct caller *caller = context;
    if (link_peer_context(peer) != NULL)
        caller->under_way--;
}

static void dial_somebody(struct caller *caller)
{
    struct link_peer *peer;
    struct error error;
    const struct caller *to = &callers[rng_below(&caller->rng, LINKS)];
    if (to == caller)
        return;
    if (link_connect(caller->link, "127.0.0.1", link_port(to->link), 0, &peer, &error) != STATUS_OK)
        return;
    link_peer_set_context(peer, caller);
    caller->under_way++;
}

/* Until all are ready: others still dial us. */
static void *call(void *argument)
{
    struct caller *caller = argument;
    bool said = false;
    while (atomic_load(&ready) < LINKS && clock_mono_us() < atomic_load(&progress_us) + PATIENCE_US) {
        while (caller->answered < DIALS && caller->under_way < AT_ONCE - caller->held_back)
            dial_somebody(caller);
        (void)link_wait(caller->link, 1000, 0);
        if (!said && caller->answered >= DIALS) {
            said = true;
            atomic_fetch_add(&ready, 1);
        }
    }
    return NULL;
}

static size_t descriptors(void)
{
    size_t count = 0;
    DIR *folder = opendir("/proc/self/fd");
    assert_non_null(folder);
    while (readdir(folder) != NULL)
        count++;
    closedir(folder);
    return count;
}

static void one_round(uint64_t seed)
{
    atomic_store(&ready, 0);
    atomic_store(&progress_us, clock_mono_us());
    for (unsigned i = 0; i < LINKS; i++) {
        struct caller *caller = &callers[i];
        *caller = (struct caller){0};
        rng_init(&caller->rng, seed * LINKS + i);
        const struct link_config config = {
            .listen_host = "127.0.0.1",
            .devices = "lo",
            .member = i,
            .peers_max = 1000,
            .silence_us = 5000000,
            .calls = {
                .context = caller, .joined = on_joined, .message = on_message, .lost = on_lost, .closed = on_closed}};
        struct error error = {0};
        if (link_open(&config, &caller->link, &error) != STATUS_OK)
            fail_msg("%s", error.text);
    }
    for (unsigned i = 0; i < LINKS; i++)
        assert_int_equal(pthread_create(&callers[i].thread, NULL, call, &callers[i]), 0);
    for (unsigned i = 0; i < LINKS; i++)
        assert_int_equal(pthread_join(callers[i].thread, NULL), 0);
    for (unsigned i = 0; i < LINKS; i++) {
        assert_in_range(callers[i].answered, DIALS, DIALS + AT_ONCE);
        link_close(callers[i].link);
    }
}

static void test_short_connections_end_nobody_and_leave_nothing(void **state)
{
    (void)state;
    one_round(0); /* what a process keeps from its first links is not a leak */
    const size_t before = descriptors();
    for (unsigned long round = 1; round <= rounds; round++)
        one_round(round);
    assert_int_equal(descriptors(), before);
}

int main(int argc, char **argv)
{
    if (crypto_init() != STATUS_OK)
        return 1;
    if (argc > 1)
        rounds = strtoul(argv[1], NULL, 10);
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_short_connections_end_nobody_and_leave_nothing)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
