/* world: see world.h. The event queue and the hosts' lives. */
#include "tests/sim/world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "tests/sim/promises.h"

enum {
    HEARTBEATS = 6, /* in an election timeout */
    DOWN_MS = 3000,
    DOWN_US_MIN = 2000 /* whoever started a program starts it again */
};

struct event {
    uint64_t at_us, order;
    struct world_host *host;
    uint64_t life;
    world_event run;
    void *subject, *payload;
};

struct world world;
static struct event *events; /* a heap: the first is the earliest */
static size_t events_count, events_capacity;
static uint64_t events_order;
static jmp_buf escape; /* out of a program that ends itself */

/* ---- the event queue --------------------------------------------------------------------------------------------- */

static bool is_earlier(const struct event *a, const struct event *b)
{
    return a->at_us != b->at_us ? a->at_us < b->at_us : a->order < b->order;
}

static void push(const struct event *event)
{
    if (events_count == events_capacity) {
        events_capacity = MAX_OF((size_t)1024, 2 * events_capacity);
        events = mem_realloc_array(events, events_capacity, sizeof(*events));
    }
    size_t at = events_count++;
    for (; at > 0 && is_earlier(event, &events[(at - 1) / 2]); at = (at - 1) / 2) {
        events[at] = events[(at - 1) / 2];
    }
    events[at] = *event;
}

static struct event pop(void)
{
    const struct event first = events[0], last = events[--events_count];
    size_t at = 0;
    for (size_t child = 1; child < events_count; child = 2 * at + 1) {
        child += child + 1 < events_count && is_earlier(&events[child + 1], &events[child]);
        if (!is_earlier(&events[child], &last)) {
            break;
        }
        events[at] = events[child];
        at = child;
    }
    events[at] = last;
    return first;
}

void world_after(struct world_host *host, uint64_t delay_us, world_event run, void *subject, void *payload)
{
    const struct event event = {.at_us = world.now_us + delay_us,
                                .order = ++events_order,
                                .host = host,
                                .life = host != NULL ? host->life : 0,
                                .run = run,
                                .subject = subject,
                                .payload = payload};
    push(&event);
}

/* ---- lives ------------------------------------------------------------------------------------------------------- */

static void start_again(void *subject, void *payload)
{
    (void)payload;
    world_start(subject);
}

static void bury(struct world_host *host)
{
    host->is_up = false;
    host->life++;
    host->shell = NULL;
    host->raft = NULL;
    host->committed = 0;
    host->server = NULL;
    host->disk_poll = NULL;
    host->disk_looked = false;
    host->paused_until_us = 0;
    sim_disk_unlock(&host->disk);
    net_forget(host);
    if (!host->is_lost) {
        world_after(NULL, DOWN_US_MIN + world_below(world.down_us_max), start_again, host, NULL);
    }
}

/* Runs a callback of the host's program, which may end it. */
static void run_on(struct world_host *host, world_event run, void *subject, void *payload)
{
    world.current = host;
    if (_setjmp(escape) == 0) {
        run(subject, payload);
        promises_look(host);
    } else {
        bury(host);
    }
    world.current = NULL;
}

void world_exit(void)
{
    CHECK(world.current != NULL && world.current->shell != NULL);
    _longjmp(escape, 1);
}

static void look_at_disk(void *subject, void *payload);

/* The log's writer works beside the program: whatever that did, a look at the disk follows. */
static void expect_disk(struct world_host *host)
{
    if (host->disk_poll != NULL && !host->disk_looked) {
        host->disk_looked = true;
        world_after(host, sim_disk_delay_us(&host->disk), look_at_disk, host, NULL);
    }
}

static void look_at_disk(void *subject, void *payload)
{
    struct world_host *host = subject;
    (void)payload;
    host->disk_looked = false;
    if (host->disk.hangs_until_us > world.now_us) { /* it began to after this look was due */
        expect_disk(host);
        return;
    }
    const uint64_t before = host->disk.operations;
    host->disk_poll->readable(host->disk_poll);
    if (host->disk.operations != before) {
        expect_disk(host); /* there may be more */
    }
}

void world_run(uint64_t duration_us)
{
    const uint64_t until_us = world.now_us + duration_us;
    while (events_count > 0 && events[0].at_us <= until_us) {
        struct event event = pop();
        struct world_host *host = event.host;
        world.now_us = event.at_us;
        if (host != NULL && host->life == event.life && host->paused_until_us > world.now_us) {
            event.at_us = host->paused_until_us; /* in the order in which it came */
            push(&event);
            continue;
        }
        if (host == NULL) {
            event.run(event.subject, event.payload);
        } else if (host->life == event.life) {
            run_on(host, event.run, event.subject, event.payload);
            if (event.run != look_at_disk) {
                expect_disk(host);
            }
        }
        mem_free(event.payload);
    }
    world.now_us = until_us;
}

/* As main.c does, with the options that `shoal up` gives; more snapshots. */
static void start_program(void *subject, void *payload)
{
    struct world_host *host = subject;
    struct shell_options options = {.identity = host->name,
                                    .members = "members",
                                    .state = host->name,
                                    .first_start = true,
                                    .election_ms = world.election_ms,
                                    .heartbeat_ms = world.election_ms / HEARTBEATS,
                                    .down_ms = DOWN_MS,
                                    .snapshot_entries = WORLD_SNAPSHOT_ENTRIES};
    struct error error = {0};
    (void)payload;
    host->shell = mem_new(struct shell);
    const enum status status = shell_open(host->shell, &options, &error);
    if (status != STATUS_OK) {
        host->is_lost = status == STATUS_CORRUPT;
        world_note("%s does not start: %s", host->name, error.text);
        world_exit();
    }
}

void world_start(struct world_host *host)
{
    if (!host->is_up) {
        host->is_up = true;
        run_on(host, start_program, host, NULL);
        expect_disk(host);
    }
}

void world_kill(struct world_host *host, bool with_power)
{
    if (host->is_up) {
        bury(host);
    }
    if (with_power) {
        sim_disk_lose_power(&host->disk);
    }
}

void world_empty(struct world_host *host)
{
    world_kill(host, false);
    sim_disk_init(&host->disk);
    host->was_made = host->has_claim = false;
    host->is_emptied = true;
}

/* ---- the whole --------------------------------------------------------------------------------------------------- */

void world_begin(unsigned coordinators, unsigned election_ms, const struct world_without *without)
{
    memset(&world, 0, sizeof(world));
    events_count = 0;
    net_begin();
    promises_begin();
    rng_init(&world.rng, 1);
    world.now_us = 1000000;
    world.coordinators = coordinators;
    world.election_ms = election_ms;
    world.hosts_count = coordinators + WORLD_OPERATORS;
    world.without = *without;
    world.delay_us_max = 400;
    world.down_us_max = 100000;
    for (unsigned i = 0; i < world.hosts_count; i++) {
        struct world_host *host = &world.hosts[i];
        const bool is_operator = i >= coordinators;
        host->number = i;
        snprintf(host->name, sizeof(host->name), "%c%u", is_operator ? 'o' : 'c',
                 (is_operator ? i - coordinators : i) + 1);
        memset(host->key, (int)i + 1, sizeof(host->key));
        host->life = 1;
        host->is_up = is_operator;
        sim_disk_init(&host->disk);
    }
    for (unsigned i = 0; i < coordinators; i++) {
        world_start(&world.hosts[i]);
    }
}

struct world_host *world_leader(void)
{
    struct world_host *leader = NULL;
    for (unsigned i = 0; i < world.coordinators; i++) {
        struct world_host *host = &world.hosts[i];
        if (host->shell != NULL && host->shell->leading &&
            (leader == NULL || replog_term(host->shell->replog) > replog_term(leader->shell->replog))) {
            leader = host;
        }
    }
    return leader;
}

struct world_host *world_host_named(const char *name)
{
    for (unsigned i = 0; i < world.hosts_count; i++) {
        if (strcmp(world.hosts[i].name, name) == 0) {
            return &world.hosts[i];
        }
    }
    UNREACHABLE();
}

uint64_t world_below(uint64_t bound)
{
    return rng_below(&world.rng, bound);
}

bool world_chance(unsigned permille)
{
    return permille > 0 && rng_below(&world.rng, 1000) < permille;
}

void world_note(const char *format, ...)
{
    if (world.notes_count < WORLD_NOTES_MAX) {
        struct world_note *note = &world.notes[world.notes_count++];
        va_list args;
        note->at_us = world.now_us;
        va_start(args, format);
        (void)vsnprintf(note->text, sizeof(note->text), format, args);
        va_end(args);
        if (world.is_loud) {
            fprintf(stderr, "%8.3f -- %s\n", (double)world.now_us / 1e6, note->text);
        }
    }
}
