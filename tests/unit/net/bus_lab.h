/* bus_lab: what the tests of net/bus have in common: a bus of their own, what it told, and peers in other processes. */
#ifndef SHOAL_TESTS_UNIT_NET_BUS_LAB_H
#define SHOAL_TESTS_UNIT_NET_BUS_LAB_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/mem.h"
#include "net/bus/bus.h"
#include "net/proc.h"
#include "tests/unit/net/wait.h"

enum { FRAME_MAX = 64 << 10, QUEUE_MAX = 100, PEERS_MAX = 4 };

extern const char *lab_program; /* argv[0]: peers are the same program */

struct keys {
    struct bus_identity identity;
    char public_text[CURVE_TEXT_BYTES], secret_text[CURVE_TEXT_BYTES];
};

/* What the bus told, on either side. */
struct seen {
    uint64_t frames;
    uint64_t echoes; /* "E..." */
    uint64_t hellos;
    uint64_t reports;
    uint32_t report_count;
    bool report_in_order;
    uint64_t channel; /* of the last frame */
    uint64_t closed;
    uint64_t closed_channel;
    uint64_t connected, disconnected;
    uint8_t key[CURVE_KEY_BYTES];
    char last[64];
};

struct lab {
    struct loop loop;
    struct bus *bus;
    struct bus_server *server;
    struct keys ours;
    struct keys peer_keys[PEERS_MAX];
    struct proc peers[PEERS_MAX];
    uint64_t peers_ended;
    bool bundles; /* its server and clients do */
    struct seen seen;
};

/* cmocka's set-up and teardown of a test: a bus, and no peer yet. */
int open_lab(void **state);
int close_lab(void **state);
/* SIGALRM every few microseconds: each call of ZeroMQ that can be interrupted is, again and again. */
void let_signals_rain(bool rain);
/* The lab's own server; the peers' programs. */
void serve(struct lab *lab);
void start_peer(struct lab *lab, int index, const char *role, const char *const *args);
void start_dialling_peer(struct lab *lab, int index);
/* An allowed peer that has said hello; its channel. */
uint64_t join_peer(struct lab *lab, int index);
void kill_peer(struct lab *lab, int index);
/* The loop does nothing meanwhile, as when a callback computes for so long. */
void hold_up_loop(struct lab *lab, uint64_t us);
enum status send_text(struct lab *lab, uint64_t channel, const char *text);
enum status send_number(struct lab *lab, uint64_t channel, uint32_t number);
/* The dialling side. */
struct bus_client *dial(struct lab *lab, const char *endpoint, const uint8_t server_key[CURVE_KEY_BYTES]);
void start_serving_peer(struct lab *lab, int index, const char *endpoint);
/* A port that nobody listens on: the bus's own, given back, which ZeroMQ's thread does a moment later. */
void free_endpoint(struct lab *lab, char out[64]);
enum status client_number(struct bus_client *client, uint32_t number);

#endif
