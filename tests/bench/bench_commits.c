/* bench_commits: what a connected operator gets of three coordinators, which are processes on this machine.
 *
 *   bench_commits kills COUNT ELECTION_MS [HEARTBEAT_MS]
 *                                           from kill -9 of the leader to the next committed write
 *   bench_commits transfers COUNT           from the wish for another leader to the first write that it commits
 *   bench_commits writers COUNT SECONDS     commits per second and their times, with so many under way
 *
 * A write is an operator's `tenant put` that the log takes once. The writer finds the leader as `shoal` does (operate/asking); only
 * during a transfer it asks again after 1 ms, since the usual pause is as long as a transfer may be. A killed coordinator is
 * started again, and the next kill comes when it has named the leader and some more writes are through. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "net/bus/bus.h"
#include "operate/asking.h"
#include "proto/levels.h"
#include "proto/proto.h"
#include "tests/bench/trio.h"

enum {
    WRITERS_MAX = 512,
    SAMPLES_MAX = 1 << 21,
    FRAME_BYTES = 1 << 16,
    TICK_US = 1000,
    WARM_US = 500000,
    CALM_US = 100000, /* between two faults */
    PATIENCE_US = 20000000
};

enum mode { KILLS, TRANSFERS, WRITERS };

/*   STARTING -> CALM -> MEASURING -> CALM ...
 *                 ^         |
 *                 +- REJOINING <-+  (kills) */
enum phase { STARTING, CALM, MEASURING, REJOINING };

static struct trio trio;
static struct loop loop;
static struct bus_client *clients[TRIO];
static size_t numbers[TRIO] = {0, 1, 2};
static struct asking asking = {.peers_count = TRIO, .leader = ASKING_NOBODY};
static struct writer {
    uint64_t sequence, seen_index, begun_us;
} writers[WRITERS_MAX];
static enum mode mode;
static enum phase phase;
static size_t count, samples_count;
static size_t chosen; /* the coordinator that was killed, or shall lead */
static uint64_t samples[SAMPLES_MAX], phase_us, length_us, seen_index, asked_us, progress_us;
static bool has_failed;

static void enter(enum phase next)
{
    phase = next;
    phase_us = progress_us = clock_mono_us();
}

static void give_up(const char *why)
{
    printf("%s\n", why);
    has_failed = true;
    loop_stop(&loop);
}

/* ---- writes ------------------------------------------------------------------------------------------------------ */

static void send_message(size_t to, enum proto_opcode opcode, const void *message)
{
    struct buf frame;
    struct error error;
    buf_init(&frame, FRAME_BYTES);
    CHECK(proto_encode(&frame, opcode, message, &error) == STATUS_OK);
    if (bus_client_send(clients[to], buf_bytes(&frame)) != STATUS_OK) {
        asking_refused(&asking, to, ASKING_NOBODY, clock_mono_us());
    }
    buf_free(&frame);
}

static void send_write(size_t number, size_t to)
{
    static const uint8_t secret[32];
    const struct writer *writer = &writers[number];
    char name[32];
    struct buf command;
    struct error error;
    snprintf(name, sizeof(name), "tenant-%zu", number);
    const struct proto_cmd_tenant_put put = {.tenant = {.name = bytes_of_text(name),
                                                        .secret = bytes_of(secret, sizeof(secret)),
                                                        .created_s = writer->sequence}};
    buf_init(&command, FRAME_BYTES);
    CHECK(proto_encode(&command, PROTO_CMD_TENANT_PUT, &put, &error) == STATUS_OK);
    const struct proto_propose propose = {.level = PROTO_LEVEL,
                                          .client = number + 1,
                                          .sequence = writer->sequence,
                                          .command = buf_bytes(&command),
                                          .seen_index = writer->seen_index};
    send_message(to, PROTO_PROPOSE, &propose);
    buf_free(&command);
}

static void begin_write(size_t number)
{
    writers[number] = (struct writer){
        .sequence = writers[number].sequence + 1, .seen_index = seen_index, .begun_us = clock_mono_us()};
}

static bool is_crowded(void)
{
    return mode == WRITERS && phase != STARTING;
}

/* The first writer's. */
static void ask(void)
{
    for (size_t to; (to = asking_next(&asking, clock_mono_us())) != ASKING_NOBODY;) {
        send_write(0, to);
    }
}

static void record(uint64_t since_us)
{
    CHECK(samples_count < SAMPLES_MAX);
    samples[samples_count++] = clock_mono_us() - since_us;
}

/* ---- what follows a commit --------------------------------------------------------------------------------------- */

static void ask_for_transfer(size_t leader)
{
    const struct proto_hand_on wish = {.to = bytes_of_text(trio_names[chosen])};
    asked_us = clock_mono_us();
    send_message(leader, PROTO_HAND_ON, &wish);
}

static void begin_fault(size_t leader)
{
    enter(MEASURING);
    chosen = mode == KILLS ? leader : (leader + 1) % TRIO;
    if (mode == KILLS) {
        trio_kill(&trio, leader);
    } else {
        ask_for_transfer(leader);
    }
}

static void end_fault(void)
{
    record(phase_us);
    enter(mode == KILLS ? REJOINING : CALM);
    if (samples_count == count) {
        loop_stop(&loop);
    }
}

static void go_on_alone(size_t leader)
{
    const uint64_t now_us = clock_mono_us();
    if (phase == STARTING && writers[0].seen_index != 0 && now_us - phase_us >= WARM_US) {
        enter(CALM);
    } else if (phase == CALM && now_us - phase_us >= CALM_US) {
        begin_fault(leader);
    } else if (phase == MEASURING && (mode == KILLS || leader == chosen)) {
        end_fault();
    } else if (phase == MEASURING && now_us - asked_us >= ASKING_PAUSE_US) {
        ask_for_transfer(leader); /* it was busy */
    }
    for (size_t i = 1; is_crowded() && i < count; i++) {
        begin_write(i);
        send_write(i, leader);
    }
    begin_write(0);
    asking_answered(&asking, leader);
    asking_begin(&asking);
    ask();
}

static void go_on_in_crowd(size_t number, size_t leader)
{
    const uint64_t now_us = clock_mono_us();
    if (phase == CALM && now_us - phase_us >= WARM_US) {
        enter(MEASURING);
    } else if (phase == MEASURING && now_us - phase_us >= length_us) {
        loop_stop(&loop);
    } else if (phase == MEASURING) {
        record(writers[number].begun_us);
    }
    progress_us = now_us;
    begin_write(number);
    send_write(number, leader);
}

/* ---- events ------------------------------------------------------------------------------------------------------ */

static void take_refusal(size_t from, struct bytes leader)
{
    size_t named = ASKING_NOBODY;
    for (size_t i = 0; i < TRIO; i++) {
        named = bytes_equal(leader, bytes_of_text(trio_names[i])) ? i : named;
    }
    if (is_crowded()) {
        give_up("the leader has changed");
    } else if (phase == REJOINING && from == chosen) {
        if (named != ASKING_NOBODY) {
            enter(CALM);
        }
    } else {
        asking_refused(&asking, from, named, clock_mono_us());
        if (mode == TRANSFERS) {
            asking.peers[from].free_us = clock_mono_us() + TICK_US;
        }
    }
}

static void take_outcome(size_t from, const struct proto_outcome *outcome)
{
    const size_t number = (size_t)outcome->client - 1;
    if (number >= WRITERS_MAX || outcome->sequence != writers[number].sequence) {
        return;
    }
    if (!bytes_equal(outcome->status, bytes_of_text(status_name(STATUS_OK)))) {
        take_refusal(from, (struct bytes){0});
        return;
    }
    seen_index = MAX_OF(seen_index, outcome->index);
    if (is_crowded()) {
        go_on_in_crowd(number, from);
    } else {
        go_on_alone(from);
    }
}

static void received(void *context, struct bytes frame)
{
    const size_t from = *(const size_t *)context;
    struct arena arena;
    struct proto_message message;
    struct error error;
    arena_init(&arena, FRAME_BYTES);
    CHECK(proto_decode(frame, &arena, &message, &error) == STATUS_OK);
    if (message.opcode == PROTO_OUTCOME) {
        take_outcome(from, &message.any.outcome);
    } else if (message.opcode == PROTO_NOT_LEADER) {
        take_refusal(from, message.any.not_leader.leader);
    }
    arena_free(&arena);
}

static void connected(void *context)
{
    asking_connected(&asking, *(const size_t *)context, true);
}

static void disconnected(void *context)
{
    asking_connected(&asking, *(const size_t *)context, false);
}

/* Asks the coordinator that was killed who leads. */
static void look_after_killed(uint64_t now_us)
{
    const struct proto_status_ask question = {0};
    if (trio.procs[chosen].pid == 0) {
        trio_start(&trio, chosen);
    } else if (bus_client_connected(clients[chosen]) && now_us - asked_us >= (uint64_t)10 * TICK_US) {
        asked_us = now_us;
        send_message(chosen, PROTO_STATUS_ASK, &question);
    }
}

static void tick(struct loop_timer *timer)
{
    const uint64_t now_us = clock_mono_us();
    (void)timer;
    if (now_us - progress_us > PATIENCE_US) {
        give_up("the coordinators do not go on");
    } else if (phase == REJOINING) {
        look_after_killed(now_us);
    }
    if (!is_crowded()) {
        ask();
    }
}

static void exited(struct proc *proc, int exit_status, int signal_number)
{
    (void)exit_status;
    if (mode != KILLS || proc != &trio.procs[chosen] || signal_number != SIGKILL) {
        give_up("a coordinator has ended by itself");
    }
}

/* ---- the whole --------------------------------------------------------------------------------------------------- */

static int compare(const void *a, const void *b)
{
    const uint64_t *x = a, *y = b;
    return (*x > *y) - (*x < *y);
}

/* So many percent of the sorted samples took at most so many milliseconds. */
static double percentile_ms(size_t percent)
{
    const size_t rank = (samples_count * percent + 99) / 100;
    return (double)samples[rank - 1] / 1e3;
}

static void report(void)
{
    qsort(samples, samples_count, sizeof(*samples), compare);
    if (mode == WRITERS) {
        printf("%zu writers: %.0f commits/s,", count, (double)samples_count * 1e6 / (double)length_us);
    } else {
        printf("%zu %s, election timeout %s ms:", count, mode == KILLS ? "kills" : "transfers", trio.election_ms);
    }
    printf(" median %.2f ms, p99 %.2f ms, longest %.2f ms\n", percentile_ms(50), percentile_ms(99), percentile_ms(100));
}

static void dial_all(const struct bus_identity *keys)
{
    struct bus *bus = NULL;
    struct error error;
    CHECK(bus_open(&loop, keys, &bus, &error) == STATUS_OK);
    for (size_t i = 0; i < TRIO; i++) {
        const struct member *to = trio_member(&trio, i);
        struct bus_client_config config = {.endpoint = to->endpoint,
                                           .frame_bytes_max = FRAME_BYTES,
                                           .queue_max = (size_t)2 * WRITERS_MAX,
                                           .context = &numbers[i],
                                           .received = received,
                                           .connected = connected,
                                           .disconnected = disconnected};
        memcpy(config.server_key, to->public_key, CURVE_KEY_BYTES);
        CHECK(bus_dial(bus, &config, &clients[i], &error) == STATUS_OK);
    }
}

static bool take_arguments(int argc, char **argv)
{
    const char *name = argc > 1 ? argv[1] : "";
    mode = strcmp(name, "kills") == 0 ? KILLS : strcmp(name, "writers") == 0 ? WRITERS : TRANSFERS;
    if (mode == TRANSFERS ? strcmp(name, "transfers") != 0 || argc != 3 : argc != 4 && (mode != KILLS || argc != 5)) {
        return false;
    }
    count = strtoul(argv[2], NULL, 10);
    length_us = mode == WRITERS ? strtoull(argv[3], NULL, 10) * 1000000 : 0;
    return count > 0 && (mode != WRITERS || (count <= WRITERS_MAX && length_us > 0));
}

int main(int argc, char **argv)
{
    static struct loop_timer timer;
    struct bus_identity keys;
    struct error error;
    if (!take_arguments(argc, argv)) {
        printf("bench_commits kills COUNT ELECTION_MS [HEARTBEAT_MS] | transfers COUNT | writers COUNT SECONDS\n");
        return 2;
    }
    log_init(LOG_ERROR, "bench");
    CHECK(crypto_init() == STATUS_OK && loop_init(&loop, &error) == STATUS_OK);
    crypto_curve_keypair(keys.public_key, keys.secret_key);
    trio_make(&trio, &loop, NULL, exited);
    trio.election_ms = mode == KILLS ? argv[3] : trio.election_ms;
    trio.heartbeat_ms = argc == 5 ? argv[4] : trio.heartbeat_ms;
    members_add(&trio.members, MEMBER_OPERATOR, BYTES_LITERAL("op"), bytes_of(keys.public_key, CURVE_KEY_BYTES));
    trio_start_all(&trio);
    dial_all(&keys);
    enter(STARTING);
    begin_write(0);
    loop_timer_init(&loop, &timer, NULL, tick);
    loop_timer_start(&timer, TICK_US / 1000, TICK_US / 1000);
    loop_run(&loop);
    trio_end(&trio);
    if (has_failed || samples_count == 0) {
        return 1;
    }
    report();
    return 0;
}
