/* benchmark: see benchmark.h. */
#include "tests/unit/waiting/benchmark.h"

#include <math.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/rng.h"
#include "sched/routing/hold.h"
#include "tests/unit/waiting/routers.h"

#define SECONDS  360.0
#define JITTER_S 0.05
#define TOOL_S   2.0 /* an agent's mean pause */
#define LATE_S   5.0

/* A part of a prompt has TRACE_CONTENT_TOKENS tokens, and is the same wherever it has the same name. */
enum { PART_IDS = TRACE_CONTENT_TOKENS / WORLD_BENCHMARK_SCALE };
enum { AGENT_SHARED_PARTS = 8, AGENT_TURN_PARTS = 3, AGENT_TURNS = 20, AGENTS_MAX = 128 };

struct request {
    double at_s, first_s, last_s;
    const struct trace_request *recorded; /* NULL: it is an agent's turn */
    unsigned agent, task, turn;
    uint32_t answer_tokens, tokens;
};

static struct {
    const struct benchmark_load *load;
    ARRAY(struct request) coming, asked;
    struct rng agents[AGENTS_MAX];
    unsigned tasks, open;
    uint64_t start_us;
} run;

static double now_s(void)
{
    return (double)(world.now_us - run.start_us) / 1e6;
}

/* ---- clients */

static void add_turn(unsigned agent, unsigned task, unsigned turn, double at_s)
{
    *ARRAY_PUSH(&run.coming) = (struct request){.at_s = at_s,
                                                .agent = agent,
                                                .task = task,
                                                .turn = turn,
                                                .answer_tokens = 50 + (uint32_t)rng_below(&run.agents[agent], 200)};
}

static void add_trace(struct rng *rng)
{
    const struct trace *trace = run.load->trace;
    for (const struct trace_request *it = trace->requests; it < trace->requests + trace->count; it++) {
        const double at_s = (it->at_s - run.load->from_s) / run.load->speed;
        if (at_s >= 0 && at_s < SECONDS) {
            *ARRAY_PUSH(&run.coming) = (struct request){
                .at_s = at_s + JITTER_S * rng_unit(rng), .recorded = it, .answer_tokens = it->new_tokens};
        }
    }
}

static uint32_t name_of_part(const struct request *request, uint32_t part)
{
    if (request->recorded != NULL) {
        CHECK(part < request->recorded->parts_count);
        return run.load->trace->parts[request->recorded->parts_first + part].content;
    }
    return part < AGENT_SHARED_PARTS ? part : (request->task << 8) + part;
}

/* The IDs of each part spell its name, after a letter that world_is_line reads. */
static void ask(const struct request *request)
{
    static uint32_t ids[2 * WORLD_CONTEXT];
    const uint32_t count = request->recorded != NULL
                               ? (request->recorded->prompt_tokens + WORLD_BENCHMARK_SCALE - 1) / WORLD_BENCHMARK_SCALE
                               : (AGENT_SHARED_PARTS + AGENT_TURN_PARTS * (request->turn + 1)) * PART_IDS;
    CHECK(count <= COUNT_OF(ids));
    for (uint32_t at = 0; at < count; at++) {
        const uint32_t digit = name_of_part(request, at / PART_IDS) >> (4 * (at % 8)) & 15;
        ids[at] = 'A' + (at % PART_IDS > 0 ? digit : 0);
    }
    *ARRAY_PUSH(&run.asked) = *request;
    run.open++;
    routers_ask(
        (unsigned)(run.asked.count % world.routers),
        &(struct routers_request){
            .number = run.asked.count, .ids = ids, .prompt_tokens = count, .answer_tokens = request->answer_tokens});
}

static void act(void)
{
    size_t kept = 0;
    for (size_t i = 0; i < run.coming.count; i++) {
        const struct request request = run.coming.items[i];
        if (request.at_s <= now_s()) {
            ask(&request);
        } else {
            run.coming.items[kept++] = request;
        }
    }
    run.coming.count = kept;
}

static void hear(uint64_t number, struct bytes events)
{
    struct request *request = &run.asked.items[number - 1];
    for (size_t i = 0; i < events.length; i++) {
        if (events.data[i] == '~' && request->tokens++ == 0) {
            request->first_s = now_s();
        }
    }
}

static void end(uint64_t number)
{
    struct request *request = &run.asked.items[number - 1];
    CHECK(request->tokens == request->answer_tokens);
    request->last_s = now_s();
    run.open--;
    if (request->recorded == NULL) {
        const unsigned turn = (request->turn + 1) % AGENT_TURNS;
        const double pause_s = -TOOL_S * log1p(-rng_unit(&run.agents[request->agent]));
        add_turn(request->agent, turn > 0 ? request->task : ++run.tasks, turn, now_s() + pause_s);
    }
}

/* ---- a run */

static void add_figures(struct benchmark_figures *sums, double from_s, double weight)
{
    double *ttfts_s = mem_new_array(double, run.asked.count);
    size_t begun = 0;
    double finished = 0;
    double late = 0;
    double all_s = 0;
    for (const struct request *it = run.asked.items; it < run.asked.items + run.asked.count; it++) {
        if (it->tokens == 0 || it->first_s > from_s) {
            ttfts_s[begun] = (it->tokens > 0 ? it->first_s : now_s()) - it->at_s;
            late += ttfts_s[begun++] > LATE_S;
        }
        if (it->last_s > from_s) {
            all_s += it->last_s - it->at_s;
            finished++;
        }
    }
    qsort(ttfts_s, begun, sizeof(*ttfts_s), array_compare_double);
    sums->p50_s += weight * ttfts_s[begun / 2];
    sums->p90_s += weight * ttfts_s[begun * 9 / 10];
    sums->p99_s += weight * ttfts_s[begun * 99 / 100];
    sums->finish_s += weight * all_s / finished;
    sums->finished += weight * finished;
    sums->late_share += weight * late / (double)begun;
    mem_free(ttfts_s);
}

static void open_run(const struct benchmark_load *load, uint64_t timing)
{
    struct rng rng;
    rng_init(&rng, timing);
    CHECK(load->agents <= AGENTS_MAX);
    world = (struct world){.seed = timing,
                           .is_benchmark = true,
                           .is_proxied = true,
                           .is_attached = load->is_attached,
                           .routers = MAX_OF(load->routers, 1U),
                           .replicas = load->servers,
                           .slow_servers = load->slow_servers,
                           .slots = 256,
                           .pool_tokens = load->pool_tokens / WORLD_BENCHMARK_SCALE};
    run.load = load;
    run.tasks = run.open = 0;
    for (unsigned i = 0; i < load->agents; i++) {
        rng_init(&run.agents[i], rng_u64(&rng));
        const unsigned turn = (unsigned)rng_below(&rng, AGENT_TURNS);
        add_turn(i, ++run.tasks, turn, JITTER_S * rng_unit(&rng));
    }
    if (load->trace != NULL) {
        add_trace(&rng);
    }
    routers_open(&(struct routers_config){.keys = {{0, PROTO_TIER_DEFAULT}},
                                          .keys_count = 1,
                                          .hold_us = HOLD_CACHES_S * 1000000ULL,
                                          .hear = hear,
                                          .end = end});
    routers_idle(1);
    run.start_us = world.now_us;
}

static void close_run(void)
{
    for (size_t number = 1; number <= run.asked.count; number++) {
        if (run.asked.items[number - 1].last_s == 0) {
            routers_leave((unsigned)(number % world.routers), number);
        }
    }
    routers_close();
    ARRAY_FREE(&run.coming);
    ARRAY_FREE(&run.asked);
}

struct benchmark_figures benchmark_play(const struct benchmark_load *load, unsigned timings)
{
    struct benchmark_figures means = {0};
    for (unsigned timing = 1; timing <= timings; timing++) {
        open_run(load, timing);
        while (load->trace != NULL ? run.coming.count + run.open > 0 : now_s() < SECONDS) {
            routers_pass(act);
        }
        add_figures(&means, load->trace != NULL ? 0 : SECONDS / 3, 1.0 / timings);
        close_run();
    }
    return means;
}
