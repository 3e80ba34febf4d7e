/* routes: see routes.h. The clock jumps to whatever comes first: a request, the end of a step, a report. */
#include "sim/routes.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "sim/routes_state.h"

enum {
    SENT_BLOCKS_MAX = 1 << 23, /* of all routers on all replicas */
    STREAMS_MAX = 1 << 18,     /* of all replicas; one has at most */
    REPLICA_STREAMS_MAX = 1 << 14
};

#define PAUSE_S       2.0
#define PAUSE_EVERY_S 60.0
#define SETTLED_S     10.0 /* of prompts that a rating has seen */

static struct sending *sending_of(uint64_t handle)
{
    return (struct sending *)(uintptr_t)handle; /* NOLINT(performance-no-int-to-ptr) */
}

/* ---- setting up */

static void open_replica(const struct sim_config *config, struct replica *replica, size_t number)
{
    const uint32_t blocks = MAX_OF(config->pool_tokens / KV_BLOCK_TOKENS, 1U);
    const struct batch_config batch = {
        .blocks = blocks,
        .slots = config->slots,
        .streams_max =
            MAX_OF(MIN_OF(STREAMS_MAX / (uint32_t)config->replicas, (uint32_t)REPLICA_STREAMS_MAX), config->slots),
        .step_tokens_max = MAX_OF(config->step_tokens, config->slots),
        .is_in_order = config->is_proxied,
        .context_tokens = blocks * KV_BLOCK_TOKENS};
    *replica = (struct replica){.batch = batch_new(&batch),
                                .slowness = number < config->slow ? 2 : 1,
                                .price = number >= config->slow && number < config->slow + config->dear ? 3 : 1,
                                .until_s = INFINITY};
    const struct cost_model step = {.base_s = config->step.base_s * replica->slowness,
                                    .token_s = config->step.token_s * replica->slowness,
                                    .kv_token_s = config->step.kv_token_s * replica->slowness};
    cost_init(&replica->cost, step);
    intake_init(&replica->intake);
    working_set_init(&replica->working_set);
    list_init(&replica->sendings);
    fair_init(&replica->account);
    replica->quiets = mem_new_array(struct quiet, config->routers);
    quiet_init(&replica->late);
    replica->late.is_on = config->is_quiet;
    route_prefix_init(&replica->held, blocks);
    (void)route_prefix_snapshot(&replica->held, 1, 0, 0, 1, (struct bytes){0});
}

static void open_router(const struct sim *sim, struct sim_router *router, size_t number)
{
    *router = (struct sim_router){.views = mem_new_array(struct sim_view, sim->config->replicas),
                                  .replicas = sim->config->replicas,
                                  .number = number,
                                  .next = number};
    list_init(&router->held);
    list_init(&router->sent);
    double price = 0;
    for (size_t i = 0; i < router->replicas; i++)
        price += sim->replicas[i].price / (double)router->replicas;
    for (size_t i = 0; i < router->replicas; i++) {
        struct sim_view *view = &router->views[i];
        snprintf(view->name, sizeof(view->name), "m/%zu", i);
        view->held = &sim->replicas[i].held;
        view->hold = (struct hold_replica){.load = &view->load, .batch_streams = sim->config->slots};
        list_init(&view->hold.sent);
        view->all = &sim->replicas[i].all;
        view->price = sim->config->hides_prices ? 0 : sim->replicas[i].price / price;
        route_prefix_init(&view->sent, SENT_BLOCKS_MAX / (sim->config->routers * sim->config->replicas));
        (void)route_prefix_snapshot(&view->sent, 1, 0, 0, 1, (struct bytes){0});
    }
}

static void close_all(struct sim *sim)
{
    for (size_t i = 0; i < sim->trace->count; i++)
        if (sim->requests[i].pending != NULL)
            routes_forget(sim, sim->requests[i].pending);
    for (size_t i = 0; i < sim->config->routers; i++) {
        for (size_t j = 0; j < sim->config->replicas; j++)
            route_prefix_free(&sim->routers[i].views[j].sent);
        mem_free(sim->routers[i].views);
    }
    for (size_t i = 0; i < sim->config->replicas; i++) {
        fair_free(&sim->replicas[i].account);
        LIST_FOR_EACH (node, &sim->replicas[i].sendings)
            mem_free(LIST_ENTRY(node, struct sending, node));
        working_set_free(&sim->replicas[i].working_set);
        batch_free(sim->replicas[i].batch);
        route_prefix_free(&sim->replicas[i].held);
        mem_free(sim->replicas[i].quiets);
        quiet_free(&sim->replicas[i].late);
    }
    mem_free(sim->routers);
    mem_free(sim->replicas);
    mem_free(sim->requests);
    ARRAY_FREE(&sim->due);
}

/* ---- what routers hear */

static void tell_late_blocks(struct replica *replica)
{
    struct buf stored, removed;
    buf_init(&stored, QUIET_BLOCKS_MAX * PREFIX_HASH_BYTES);
    buf_init(&removed, QUIET_BLOCKS_MAX * PREFIX_HASH_BYTES);
    quiet_release(&replica->late, &stored, &removed);
    (void)route_prefix_events(&replica->held, 1, replica->held.sequence + 1, buf_bytes(&stored), buf_bytes(&removed));
    buf_free(&stored);
    buf_free(&removed);
}

static void tell_blocks(struct replica *replica)
{
    size_t count;
    const struct kv_event *events = batch_kv_events(replica->batch, &count);
    if (count == 0 || quiet_hold(&replica->late, events, count))
        return;
    tell_late_blocks(replica);
    for (size_t i = 0; i < count; i++) {
        const struct bytes hash = bytes_of(events[i].hash, PREFIX_HASH_BYTES), none = {0};
        (void)route_prefix_events(&replica->held, 1, replica->held.sequence + 1, events[i].stored ? hash : none,
                                  events[i].stored ? none : hash);
    }
}

/* Its rated time for a prompt of four steps, as routers count it, over the true one; NAN: its rating has not settled. */
static double rating_error(const struct sim *sim, const struct replica *replica)
{
    const struct rating *rating = &replica->intake.speed.rating;
    const uint64_t tokens = 4 * (uint64_t)sim->config->step_tokens;
    struct rating_work work = {.of[RATING_STEPS] = sim->config->is_proxied ? 0 : 4};
    if (rating->windows[1].measured_s < SETTLED_S)
        return NAN;
    rating_count(&work, RATING_PREFILL_TOKENS, 0, tokens);
    return rating_predict(rating, &work) / cost_prefill_s(&replica->cost.model, 0, tokens);
}

static struct route_report report_of(struct sim *sim, struct replica *replica)
{
    struct batch_load load;
    batch_load(replica->batch, &load);
    struct route_report report = {.queued_tokens = load.queued_tokens,
                                  .queued_kv_tokens = load.queued_kv_tokens,
                                  .streams = load.running + load.waiting,
                                  .decode_streams = load.running,
                                  .decode_kv_tokens = load.decode_kv_tokens,
                                  .step_tokens = batch_prompt_room(replica->batch, &replica->cost, &load),
                                  .cost = replica->cost.model};
    memcpy(report.queued_by_size, load.queued_by_size, sizeof(report.queued_by_size));
    if (sim->config->learns_speed)
        report.cost = rating_model(&replica->intake.speed.rating, 1);
    report.intake_tokens = rating_intake(&report.cost, report.step_tokens);
    if (sim->config->is_proxied)
        routes_proxy_report(sim, replica, &report);
    if (replica == sim->replicas && sim->config->misrated > 0) {
        const struct cost_model rated = report.cost;
        report.cost = (struct cost_model){0};
        cost_model_add(&report.cost, &rated, sim->config->misrated);
        report.intake_tokens += rating_intake(&report.cost, 0);
        report.intake_tokens -= MIN_OF(rating_intake(&rated, 0), report.intake_tokens - 1);
    }
    const double error = replica->rating_error = rating_error(sim, replica);
    for (size_t i = 0; i < sim->config->replicas && !isnan(error); i++)
        sim->result->rating_spread = fmax(sim->result->rating_spread, error / sim->replicas[i].rating_error);
    return report;
}

static void find_unbegun(const struct sim *sim, const struct replica *replica, size_t router, struct hold_replica *out)
{
    out->unbegun_count = 0;
    LIST_FOR_EACH (node, &replica->sendings) {
        const struct sending *sending = LIST_ENTRY(node, struct sending, node);
        if (!sending->is_begun && sending->index % sim->config->routers == router &&
            out->unbegun_count < COUNT_OF(out->unbegun))
            out->unbegun[out->unbegun_count++] = (uint32_t)sending->submit;
    }
}

static void tell_load(struct sim *sim, size_t number)
{
    struct replica *replica = &sim->replicas[number];
    struct route_report report = report_of(sim, replica);
    struct working_set_report working_set;
    const uint64_t now_us = sim_now_us(sim);
    working_set_report(&replica->working_set, sim->config->pool_tokens, &report.cost, now_us, &working_set);
    replica->report_s = sim->now_s + sim->config->report_s;
    if (replica->late.is_on && (report.streams == 0 || now_us >= replica->late.told_us + QUIET_REPORT_MS * 1000)) {
        replica->late.told_us = now_us;
        tell_late_blocks(replica);
    }
    for (size_t i = 0; i < sim->config->routers; i++) {
        struct sim_view *view = &sim->routers[i].views[number];
        const struct quiet_load brief = {replica->steps, report.streams,
                                         (double)report.queued_tokens * report.cost.token_s, view->streams > 0};
        if (sim->config->is_quiet && !quiet_report(&replica->quiets[i], &brief, report.streams == 0, now_us))
            continue;
        report.submits_end = view->submits + 1;
        report.submits_unbegun = view->begun + 1;
        route_load_reported(&view->load, &report);
        const uint64_t all = report.queued_tokens + report.streams;
        view->others_tokens = all - MIN_OF(all, view->own_tokens);
        view->hold.working_set = working_set;
        find_unbegun(sim, replica, i, &view->hold);
        routes_offer(sim, &sim->routers[i], number);
    }
}

/* ---- steps */

/* How long the replica stands still in a step that begins now. */
static double pause_s(const struct sim *sim, size_t number, double step_s)
{
    if (number >= sim->config->pausing)
        return 0;
    const double phase_s = PAUSE_EVERY_S * (double)number / (double)sim->config->pausing;
    double begin_s = phase_s + PAUSE_EVERY_S * floor((sim->now_s - phase_s) / PAUSE_EVERY_S);
    if (sim->now_s >= begin_s + PAUSE_S)
        begin_s += PAUSE_EVERY_S;
    return sim->now_s + step_s <= begin_s ? 0 : PAUSE_S - fmax(sim->now_s - begin_s, 0);
}

static double measured_step_s(struct sim *sim, const struct batch_plan *plan)
{
    const double *terms_s = sim->config->measured->terms_s;
    double prefill_s = 0, decode_s = 0;
    bool has_prompt = false;
    for (const struct batch_row *row = plan->rows; row < plan->rows + plan->rows_count; row++) {
        const uint32_t prompt_tokens = sim->trace->requests[sending_of(row->handle)->index].prompt_tokens,
                       end = row->position + row->count;
        if (row->count == 1 && row->position >= prompt_tokens) {
            decode_s += terms_s[SIM_DECODE_TOKEN] + terms_s[SIM_DECODE_KV] * end;
            continue;
        }
        const uint32_t from = MIN_OF(MAX_OF(row->position, sim->config->measured->template_tokens), end - 1);
        prefill_s += terms_s[SIM_PREFILL_TOKEN] * (end - from) +
                     terms_s[SIM_PREFILL_KV] * (double)cost_kv_tokens(from, end - from) +
                     (row->want_token ? terms_s[SIM_REQUEST] : 0);
        has_prompt = true;
    }
    prefill_s += has_prompt ? terms_s[SIM_PREFILL_STEP] : 0;
    const double step_s = has_prompt || plan->rows_count == 0 ? 0 : terms_s[SIM_DECODE_STEP];
    sim->result->prefill_share += prefill_s;
    sim->result->decode_step_share += step_s;
    return prefill_s + decode_s + step_s;
}

static enum sim_wait wait_in(const struct sim_config *config, const struct batch_plan *plan)
{
    if (plan->rows_count >= config->slots)
        return SIM_WAIT_SLOT;
    return plan->tokens + KV_BLOCK_TOKENS > config->step_tokens ? SIM_WAIT_STEP : SIM_WAIT_MEMORY;
}

static void begin_step(struct sim *sim, struct replica *replica)
{
    struct batch_plan plan;
    batch_plan(replica->batch, &replica->cost, &plan);
    const double step_s = sim->config->measured != NULL ? measured_step_s(sim, &plan) * replica->slowness
                                                        : cost_predict(&replica->cost, plan.tokens, plan.kv_tokens);
    const size_t number = (size_t)(replica - sim->replicas);
    replica->until_s = plan.rows_count > 0 ? sim->now_s + step_s + pause_s(sim, number, step_s) : INFINITY;
    struct rating_work work = {.of[RATING_STEPS] = 1};
    for (const struct batch_row *row = plan.rows; row < plan.rows + plan.rows_count; row++) {
        const struct trace_request *asked = &sim->trace->requests[sending_of(row->handle)->index];
        const uint32_t prompt_left = asked->prompt_tokens - MIN_OF(row->position, asked->prompt_tokens);
        sim->result->computed_tokens += MIN_OF(row->count, prompt_left);
        if (prompt_left > 0)
            routes_begun(sim, sending_of(row->handle));
        rating_count(&work, row->count > 1 ? RATING_PREFILL_TOKENS : RATING_DECODE_TOKENS, row->position, row->count);
    }
    if (sim->config->learns_speed && !sim->config->is_proxied)
        rating_observe(&replica->intake.speed.rating, &work, replica->until_s - sim->now_s);
    if (plan.rows_count > 0) {
        sim->result->busy += step_s;
        sim->result->price += step_s * replica->price;
        sim->result->waits_s[wait_in(sim->config, &plan)] +=
            step_s * ((double)(replica->streams - plan.rows_count) + (double)sim->held / (double)sim->config->replicas);
    }
}

/* 0: none. */
static size_t follower_of(const struct sim *sim, size_t index)
{
    const size_t clients = sim->config->clients;
    if (clients > 0)
        return index + clients < sim->trace->count ? index + clients : 0;
    return sim->config->followers != NULL ? sim->config->followers[index] : 0;
}

/* It comes before others of the same time, so a trace is added from its end. */
static void make_due(struct sim *sim, size_t index)
{
    size_t at = sim->due.count;
    (void)ARRAY_PUSH(&sim->due);
    for (; at > 0 && sim->requests[sim->due.items[at - 1]].at_s < sim->requests[index].at_s; at--)
        sim->due.items[at] = sim->due.items[at - 1];
    sim->due.items[at] = index;
}

void routes_end(struct sim *sim, size_t index, double first_s, double last_s)
{
    const struct sim_config *config = sim->config;
    const double from_s =
        sim->requests[index].at_s - (config->measured != NULL ? config->measured->terms_s[SIM_LATENCY] : 0);
    sim->result->left_out += isinf(first_s) != 0;
    if (config->on_end != NULL && !config->on_end(config->context, index, first_s - from_s, last_s - from_s))
        sim->is_stopped = true;
    const size_t follower = follower_of(sim, index);
    if (follower != 0) {
        sim->requests[follower].at_s += sim->now_s;
        make_due(sim, follower);
    }
}

static void end_sending(struct sim *sim, struct sending *sending)
{
    struct replica *replica = &sim->replicas[sending->replica];
    const struct trace_request *asked = &sim->trace->requests[sending->index];
    intake_left(&replica->intake, &sending->intake, sim_now_us(sim));
    working_set_end(&replica->working_set, sending->conversation, asked->new_tokens, sim_now_us(sim));
    replica->all.tokens -= asked->prompt_tokens;
    replica->streams--;
    routes_finished(sim, sending);
    list_remove(&sending->node);
    fair_leave(&sending->seat);
    mem_free(sending);
}

void routes_cancel(struct sim *sim, struct sending *sending)
{
    sending->is_cancelled = true;
    intake_left(&sim->replicas[sending->replica].intake, &sending->intake, sim_now_us(sim));
    if (sending->seat.state != FAIR_WAITS)
        (void)batch_cancel(sim->replicas[sending->replica].batch, (uintptr_t)sending);
    else
        end_sending(sim, sending);
}

/* Returns a bit for each router that has got a first token. */
static uint64_t take_events(struct sim *sim, struct replica *replica)
{
    size_t count;
    uint64_t routers = 0;
    const struct batch_event *events = batch_events(replica->batch, &count);
    for (const struct batch_event *event = events; event < events + count; event++) {
        struct sending *sending = sending_of(event->handle);
        if (event->kind == BATCH_TOKEN && sending->intake.state != INTAKE_OUTSIDE)
            intake_ids(&replica->intake, &sending->intake, event->position, 1, sim_now_us(sim));
        if (!sending->is_computed) {
            routers |= (uint64_t)1 << sending->index % sim->config->routers;
            routes_first_token(sim, sending);
        }
        if (event->kind == BATCH_FINISHED && !sending->is_cancelled)
            working_set_found(&replica->working_set, sending->conversation, event->cached_tokens);
        if (event->kind == BATCH_FINISHED)
            end_sending(sim, sending);
    }
    if (sim->trace->parts_count > 0) /* else no router will find any */
        tell_blocks(replica);
    batch_events_clear(replica->batch);
    return routers;
}

/* What a token causes in a proxy or a router comes too late for the next step. */
static void end_step(struct sim *sim, size_t number, const uint32_t *ids)
{
    struct replica *replica = &sim->replicas[number];
    batch_complete(replica->batch, ids);
    replica->steps++;
    const uint64_t routers = take_events(sim, replica);
    begin_step(sim, replica);
    if (isinf(replica->until_s)) {
        (void)take_events(sim, replica); /* of cancelled streams */
        tell_load(sim, number);
    }
    routes_proxy_send(sim, replica);
    for (size_t i = 0; i < sim->config->routers; i++)
        if (routers >> i & 1)
            routes_offer(sim, &sim->routers[i], number);
}

bool routes_submit(struct sim *sim, struct sending *sending)
{
    const struct trace_request *asked = &sim->trace->requests[sending->index];
    const struct pending *pending = sim->requests[sending->index].pending;
    struct replica *replica = &sim->replicas[sending->replica];
    const struct batch_request stream = {
        .handle = (uintptr_t)sending,
        .ids = pending->ids,
        .ids_count = asked->prompt_tokens,
        .prompt_tokens = asked->prompt_tokens,
        .max_tokens = asked->new_tokens,
        .claim.tenant = sim->config->is_proxied ? 0 : pending->hold.tenant,
        .claim.waited_s = sim->config->is_proxied ? 0 : sim->now_s - sim->trace->requests[sending->index].at_s};
    if (batch_submit(replica->batch, &stream, NULL, &(struct error){0}) != STATUS_OK)
        return false;
    if (isinf(replica->until_s)) {
        begin_step(sim, replica);
        replica->report_s = sim->now_s;
    }
    return true;
}

/* ---- the clock */

static double due_s(const struct sim *sim)
{
    return sim->due.count > 0 ? sim->requests[sim->due.items[sim->due.count - 1]].at_s : INFINITY;
}

static void run(struct sim *sim)
{
    uint32_t *ids = mem_new_array(uint32_t, sim->config->slots); /* whatever is sampled: traces say how long it is */
    while (!sim->is_stopped) {
        size_t number = SIZE_MAX;
        double first_s = INFINITY;
        for (size_t i = 0; i < sim->config->replicas; i++) {
            const struct replica *replica = &sim->replicas[i];
            const double its_s = isinf(replica->until_s) ? INFINITY : MIN_OF(replica->until_s, replica->report_s);
            if (its_s < first_s) {
                first_s = its_s;
                number = i;
            }
        }
        if (isinf(first_s) && isinf(due_s(sim)) && sim->pendings == 0)
            break;
        sim->now_s = fmin(fmin(first_s, due_s(sim)), sim->tick_s);
        if (first_s <= sim->now_s && sim->replicas[number].until_s > sim->now_s) {
            tell_load(sim, number);
        } else if (first_s <= sim->now_s) {
            end_step(sim, number, ids);
        } else if (sim->tick_s <= sim->now_s) {
            routes_tick(sim);
        } else {
            routes_arrive(sim, sim->due.items[--sim->due.count]);
        }
    }
    mem_free(ids);
}

/* ---- what came of it */

static void sum_up(struct sim *sim)
{
    struct sim_result *result = sim->result;
    double *waits_s = mem_new_array(double, sim->trace->count), *errors = mem_new_array(double, sim->trace->count);
    for (size_t i = 0; i < sim->trace->count; i++) {
        const struct request *request = &sim->requests[i];
        if (request->first_s <= 0)
            continue;
        const double wait_s = request->first_s - request->at_s;
        waits_s[result->requests] = wait_s;
        errors[result->requests++] = fabs(request->expected_s - wait_s) / wait_s;
    }
    const size_t count = result->requests;
    qsort(waits_s, count, sizeof(*waits_s), array_compare_double);
    qsort(errors, count, sizeof(*errors), array_compare_double);
    if (count > 0) {
        result->first_p50_s = waits_s[count / 2];
        result->first_p90_s = waits_s[count * 9 / 10];
        result->first_p99_s = waits_s[count * 99 / 100];
        result->prediction_error = errors[count / 2];
    }
    result->span_s = sim->now_s;
    result->prefill_share /= MAX_OF(result->busy, 1e-9);
    result->decode_step_share /= MAX_OF(result->busy, 1e-9);
    result->busy /= MAX_OF(sim->now_s, 1e-9) * (double)sim->config->replicas;
    mem_free(waits_s);
    mem_free(errors);
}

void sim_routes(const struct sim_config *config, const struct trace *trace, enum policy policy,
                struct sim_result *result)
{
    CHECK(config->replicas > 0 && config->replicas <= SIM_REPLICAS_MAX && config->routers > 0 && config->speed > 0);
    CHECK(config->slow + config->dear <= config->replicas && config->report_s > 0 && config->slots > 0);
    CHECK(config->pausing <= config->replicas);
    *result = (struct sim_result){0};
    struct sim sim = {.config = config,
                      .trace = trace,
                      .policy = policy,
                      .replicas = mem_new_array(struct replica, config->replicas),
                      .routers = mem_new_array(struct sim_router, config->routers),
                      .requests = mem_new_array(struct request, trace->count),
                      .tick_s = INFINITY,
                      .result = result};
    for (size_t i = 0; i < trace->count; i++) {
        sim.requests[i].at_s = trace->requests[i].at_s / config->speed;
        sim.requests[follower_of(&sim, i)].follows = follower_of(&sim, i) != 0;
    }
    for (size_t i = trace->count; i-- > 0;)
        if (!sim.requests[i].follows)
            make_due(&sim, i);
    for (size_t i = 0; i < config->replicas; i++)
        open_replica(config, &sim.replicas[i], i);
    for (size_t i = 0; i < config->routers; i++)
        open_router(&sim, &sim.routers[i], i);
    for (size_t i = 0; i < config->replicas; i++)
        tell_load(&sim, i);
    run(&sim);
    sum_up(&sim);
    close_all(&sim);
}
