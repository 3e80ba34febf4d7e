/* pipe_link: the pipe's operations and its life. See pipe_link.h; pipe_link_peers.c knows the others. */
#include "worker/engine/links/pipe_link.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "worker/engine/links/pipe_link_internal.h"

static struct pipe_link *link_of(struct pipe *pipe)
{
    return CONTAINER_OF(pipe, struct pipe_link, pipe);
}

/* ── waiting and sending ─────────────────────────────────────────────────────────────────────────────────────── */

/* The head's END may overtake the activations of a plan that it sent before, so those are still waited for. */
static bool may_come(const struct pipe_link *self, const struct pipe_parcels *parcels)
{
    return !atomic_load(&self->failed) && (parcels == &self->activations || !atomic_load(&self->ending));
}

/* Waits until the queue has something; `stage` is to blame if nothing comes. */
static enum status await(struct pipe_link *self, const struct pipe_parcels *parcels, unsigned stage,
                         uint64_t patience_us, struct error *error)
{
    const uint64_t end_us = clock_mono_us() + patience_us;
    pthread_mutex_lock(&self->mutex);
    while (parcels->count == 0 && may_come(self, parcels) && clock_mono_us() < end_us)
        pipe_pump_wait(self, TURN_US);
    const bool has_come = parcels->count > 0;
    pthread_mutex_unlock(&self->mutex);
    if (has_come)
        return STATUS_OK;
    if (may_come(self, parcels)) {
        char reason[80];
        (void)snprintf(reason, sizeof(reason), "no answer for %.1f s", (double)patience_us / 1e6);
        pipe_link_fail(self, stage, STATUS_TIMEOUT, reason);
    }
    return atomic_load(&self->failed) ? pipe_link_take_failure(self, error)
                                      : error_set(error, STATUS_CLOSED, "the pipe has ended");
}

static enum status link_pipe_send(struct pipe *pipe, const float *x, size_t count)
{
    const struct link_message message = {
        .kind = KIND_ACTIVATIONS, .tag = pipe->step, .data = bytes_of(x, count * sizeof(*x))};
    return pipe_pump_send(link_of(pipe), pipe->stage + 1, &message, NULL);
}

static enum status link_pipe_receive(struct pipe *pipe, float *x, size_t count)
{
    struct pipe_link *self = link_of(pipe);
    const size_t bytes = count * sizeof(*x);
    pipe_pump_expect(self, bytes);
    const enum status status = await(self, &self->activations, pipe->stage - 1, PATIENCE_US, NULL);
    if (status != STATUS_OK)
        return status;
    struct pipe_parcel *parcel = pipe_parcels_pop(self, &self->activations);
    const bool fits = parcel->message.tag == pipe->step && parcel->message.data.length == bytes;
    if (fits)
        memcpy(x, parcel->room, bytes);
    else
        pipe_link_fail(self, pipe->stage - 1, STATUS_CONFLICT, "its activations are of another step");
    pipe_parcel_free(parcel);
    return fits ? STATUS_OK : STATUS_CONFLICT;
}

/* ── setup, plans, results ───────────────────────────────────────────────────────────────────────────────────── */

static void open_plan(struct pipe_link *self, const struct pipe_setup *setup)
{
    const struct pipe_limits limits = {setup->slots, setup->tokens_max, setup->blocks_per_slot_max, setup->mask_words};
    pipe_plan_close(&self->plan);
    pipe_plan_open(&self->plan, &limits);
    self->set_up = true;
}

static enum status send_setup(struct pipe_link *self, unsigned stage, uint16_t kind, const struct pipe_setup *setup,
                              struct bytes kept, struct error *error)
{
    uint8_t bytes[SETUP_BYTES];
    struct pipe_setup own = *setup;
    memcpy(own.build, self->config.build, sizeof(own.build));
    own.stages = self->config.stages;
    pipe_link_setup_write(bytes, &own);
    buf_clear(&self->buf);
    buf_append(&self->buf, bytes, sizeof(bytes));
    buf_append(&self->buf, kept.data, kept.length);
    CHECK(!self->buf.overflow);
    return pipe_pump_send(self, stage, &(struct link_message){.kind = kind, .data = buf_bytes(&self->buf)}, error);
}

static enum status check_ready(const struct pipe_setup *own, const struct pipe_setup *other, unsigned stage,
                               struct error *error)
{
    if (memcmp(own->build, other->build, sizeof(own->build)) != 0)
        return error_set(error, STATUS_CONFLICT, "stage %u runs a different build from the head", stage);
    if (own->stages != other->stages)
        return error_set(error, STATUS_CONFLICT, "stage %u is one of %u stages, the head of %u", stage, other->stages,
                         own->stages);
    if (memcmp(own->model_hash, other->model_hash, sizeof(own->model_hash)) != 0)
        return error_set(error, STATUS_CONFLICT, "stage %u has a different model or KV layout from the head", stage);
    if (own->class_id != other->class_id)
        return error_set(error, STATUS_CONFLICT, "stage %u has a different numerics class from the head", stage);
    if (own->ranks != other->ranks)
        return error_set(error, STATUS_CONFLICT, "stage %u has %u ranks, the head %u", stage, other->ranks, own->ranks);
    return STATUS_OK;
}

static enum status link_setup(struct pipe *pipe, const struct pipe_setup *setup, struct error *error)
{
    struct pipe_link *self = link_of(pipe);
    for (unsigned i = 1; i < pipe->stages; i++) {
        enum status status = send_setup(self, i, KIND_SETUP, setup, (struct bytes){0}, error);
        if (status != STATUS_OK)
            return status;
    }
    struct pipe_setup own = *setup;
    memcpy(own.build, self->config.build, sizeof(own.build));
    own.stages = self->config.stages;
    for (unsigned i = 1; i < pipe->stages; i++) {
        pthread_mutex_lock(&self->mutex);
        while (!self->is_ready[i] && !atomic_load(&self->failed)) /* they load; heartbeats say that they live */
            pipe_pump_wait(self, TURN_US);
        pthread_mutex_unlock(&self->mutex);
        if (atomic_load(&self->failed))
            return pipe_link_take_failure(self, error);
        enum status status = check_ready(&own, &self->ready[i], i, error);
        if (status != STATUS_OK)
            return status;
    }
    open_plan(self, setup);
    return STATUS_OK;
}

static enum status link_setup_take(struct pipe *pipe, struct pipe_setup *out, struct error *error)
{
    struct pipe_link *self = link_of(pipe);
    enum status status = await(self, &self->setups, 0, UINT64_MAX / 2, error); /* the head loads first */
    if (status != STATUS_OK)
        return status;
    struct pipe_parcel *parcel = pipe_parcels_pop(self, &self->setups);
    const bool fits = pipe_link_setup_read(parcel->message.data, out);
    pipe_parcel_free(parcel);
    if (!fits || out->slots == 0 || out->slots > 4096 || out->tokens_max == 0 || out->tokens_max > 65536 ||
        out->blocks == 0 || out->blocks > UINT32_MAX / 4 || out->blocks_per_slot_max == 0 ||
        out->blocks_per_slot_max > out->blocks)
        return error_set(error, STATUS_INVALID, "the head's sizes are invalid");
    if (memcmp(out->build, self->config.build, sizeof(out->build)) != 0)
        return error_set(error, STATUS_CONFLICT, "stage %u runs a different build from the head", pipe->stage);
    return STATUS_OK;
}

static enum status link_setup_done(struct pipe *pipe, const struct pipe_setup *own, struct bytes kept,
                                   struct error *error)
{
    struct pipe_link *self = link_of(pipe);
    open_plan(self, own);
    return send_setup(self, 0, KIND_READY, own, kept, error);
}

static struct bytes link_kept(struct pipe *pipe, unsigned stage)
{
    return link_of(pipe)->kept[stage];
}

static void forget_kept(struct pipe_link *self)
{
    for (unsigned i = 0; i < self->config.stages; i++) {
        mem_free((void *)self->kept[i].data);
        self->kept[i] = (struct bytes){0};
    }
}

static enum status link_plan_put(struct pipe *pipe, const struct plan *plan, struct error *error)
{
    struct pipe_link *self = link_of(pipe);
    forget_kept(self);
    buf_clear(&self->buf);
    pipe_plan_write(&self->buf, plan, self->plan.limits.mask_words);
    CHECK(!self->buf.overflow);
    const struct link_message message = {.kind = KIND_PLAN, .tag = plan->step, .data = buf_bytes(&self->buf)};
    pipe->step = plan->step;
    atomic_store(&self->step, plan->step);
    enum status status = STATUS_OK;
    for (unsigned i = 1; i < pipe->stages && status == STATUS_OK; i++)
        status = pipe_pump_send(self, i, &message, error);
    return status;
}

static void link_order_put(struct pipe *pipe, unsigned stage, const struct pipe_order *order)
{
    const struct link_message message = {.kind = KIND_ORDER, .at = order->kind, .data = order->data};
    (void)pipe_pump_send(link_of(pipe), stage, &message, NULL);
}

static enum status take_plan(struct pipe_link *self, struct bytes data, const struct plan **plan, struct error *error)
{
    struct pipe *pipe = &self->pipe;
    enum status status = pipe_plan_read(data, &self->plan, error);
    if (status == STATUS_OK && pipe->step != 0 && self->plan.plan.step != pipe->step + 1)
        status = error_set(error, STATUS_CONFLICT, "plan %llu follows plan %llu",
                           (unsigned long long)self->plan.plan.step, (unsigned long long)pipe->step);
    if (status != STATUS_OK)
        return status;
    pipe->step = self->plan.plan.step;
    atomic_store(&self->step, pipe->step);
    *plan = &self->plan.plan;
    return STATUS_OK;
}

static enum status link_take(struct pipe *pipe, const struct plan **plan, struct pipe_order *order, struct error *error)
{
    struct pipe_link *self = link_of(pipe);
    enum status status = await(self, &self->plans, 0, UINT64_MAX / 2, error);
    if (status != STATUS_OK)
        return status;
    struct pipe_parcel *parcel = pipe_parcels_pop(self, &self->plans);
    if (parcel->message.kind == KIND_PLAN) {
        status = take_plan(self, parcel->message.data, plan, error);
        pipe_parcel_free(parcel);
        return status;
    }
    pipe_parcel_free(self->order);
    self->order = parcel;
    *plan = NULL;
    *order = (struct pipe_order){(enum pipe_order_kind)parcel->message.at, parcel->message.data};
    return parcel->message.at <= PIPE_ORDER_TRAVEL ? STATUS_OK
                                                   : error_set(error, STATUS_INVALID, "a command of an unknown kind");
}

static enum status link_result_put(struct pipe *pipe, uint64_t step, const struct plan_result *result, size_t rows,
                                   struct error *error)
{
    struct pipe_link *self = link_of(pipe);
    buf_clear(&self->buf);
    pipe_result_write(&self->buf, result, rows);
    const struct link_message message = {.kind = KIND_RESULT, .tag = step, .data = buf_bytes(&self->buf)};
    return pipe_pump_send(self, 0, &message, error);
}

static enum status link_result_take(struct pipe *pipe, uint64_t step, struct plan_result *result, size_t rows,
                                    struct error *error)
{
    struct pipe_link *self = link_of(pipe);
    const uint64_t patience_us = pipe->patience_us > 0 ? pipe->patience_us : PATIENCE_US;
    enum status status = await(self, &self->results, pipe->stages - 1, patience_us, error);
    if (status != STATUS_OK)
        return status;
    struct pipe_parcel *parcel = pipe_parcels_pop(self, &self->results);
    const bool fits = parcel->message.tag == step && pipe_result_read(parcel->message.data, result, rows);
    pipe_parcel_free(parcel);
    if (!fits) {
        pipe_link_fail(self, pipe->stages - 1, STATUS_CONFLICT, "its result is of another step");
        return pipe_link_take_failure(self, error);
    }
    return STATUS_OK;
}

static enum status link_failure(struct pipe *pipe, struct error *error)
{
    struct pipe_link *self = link_of(pipe);
    pthread_mutex_lock(&self->mutex);
    if (may_come(self, NULL))
        pipe_pump_wait(self, 0); /* a send may have failed before the loss was told */
    /* The beat thread settles it after GRACE_US, or as much later as a busy machine lets it run. */
    const uint64_t end_us = clock_mono_us() + PATIENCE_US;
    while (self->suspect_us != 0 && may_come(self, NULL) && clock_mono_us() < end_us)
        pipe_pump_wait(self, TURN_US);
    pthread_mutex_unlock(&self->mutex);
    return atomic_load(&self->failed) ? pipe_link_take_failure(self, error) : STATUS_OK;
}

/* ── life ────────────────────────────────────────────────────────────────────────────────────────────────────── */

#define QUEUES_OF(self)                                                                                                \
    {                                                                                                                  \
        &(self)->reports, &(self)->setups, &(self)->plans, &(self)->activations, &(self)->results, &(self)->outbox,    \
            &(self)->spares                                                                                            \
    }

/* Keeps the addresses; what we have no host for is nobody's. */
static enum status take_addresses(struct pipe_link *self, const struct pipe_link_stage *addresses, struct error *error)
{
    for (unsigned i = 0; i < self->config.stages; i++) {
        const char *host = addresses[i].host != NULL ? addresses[i].host : "";
        if (strlen(host) >= sizeof(self->hosts[i]))
            return error_set(error, STATUS_INVALID, "stage %u has no such address: %.100s", i, host);
        snprintf(self->hosts[i], sizeof(self->hosts[i]), "%s", host);
        self->addresses[i] = (struct pipe_link_stage){self->hosts[i], addresses[i].port};
    }
    self->config.addresses = self->addresses;
    return STATUS_OK;
}

/* Data at a port, heartbeats at the next; where the kernel gives the first, the second may be somebody's: then anew. */
static enum status listen_both(struct pipe_link *self, struct error *error)
{
    struct pipe_link_stage *own = &self->addresses[self->config.stage];
    const bool any = own->port == 0;
    enum status status = STATUS_OK;
    for (unsigned i = 0; i < LISTEN_TRIES; i++) {
        own->port = any ? 0 : own->port;
        status = pipe_link_open_side(self, &self->data, false, error);
        if (status != STATUS_OK)
            return status;
        own->port = link_port(self->data.link);
        status = own->port < UINT16_MAX ? pipe_link_open_side(self, &self->beat, true, error) : STATUS_BUSY;
        if (status == STATUS_OK || !any)
            return status;
        link_close(self->data.link);
        self->data.link = NULL;
    }
    return error_set(error, status, "there is no pair of free ports on %s", own->host);
}

enum status pipe_link_listen(const struct pipe_link_config *config, struct pipe_link **out, struct error *error)
{
    static const struct pipe_ops ops = {.setup = link_setup,
                                        .setup_take = link_setup_take,
                                        .setup_done = link_setup_done,
                                        .kept = link_kept,
                                        .plan_put = link_plan_put,
                                        .order_put = link_order_put,
                                        .take = link_take,
                                        .send = link_pipe_send,
                                        .receive = link_pipe_receive,
                                        .result_put = link_result_put,
                                        .result_take = link_result_take,
                                        .failure = link_failure};
    if (config->stages < 2 || config->stages > PIPE_LINK_STAGES_MAX || config->stage >= config->stages)
        return error_set(error, STATUS_INVALID, "stage %u of %u: a pipe has 2 to %d stages", config->stage,
                         config->stages, PIPE_LINK_STAGES_MAX);
    struct pipe_link *self = mem_new(struct pipe_link);
    self->config = *config;
    self->pipe = (struct pipe){.ops = &ops, .stage = config->stage, .stages = config->stages};
    buf_init(&self->buf, PLAN_BYTES_MAX);
    CHECK(pthread_mutex_init(&self->mutex, NULL) == 0);
    CHECK(pthread_cond_init(&self->pump.started, NULL) == 0 && pthread_cond_init(&self->pump.turned, NULL) == 0);
    struct pipe_parcels *const queues[] = QUEUES_OF(self);
    for (size_t i = 0; i < COUNT_OF(queues); i++)
        list_init(&queues[i]->list);
    enum status status = take_addresses(self, config->addresses, error);
    if (status == STATUS_OK)
        status = listen_both(self, error);
    if (status != STATUS_OK) {
        pipe_link_close(self);
        return status;
    }
    pipe_fabric_open(self);
    *out = self;
    return STATUS_OK;
}

uint16_t pipe_link_port(const struct pipe_link *self)
{
    return self->addresses[self->config.stage].port;
}

enum status pipe_link_join(struct pipe_link *self, const struct pipe_link_stage *addresses, struct error *error)
{
    enum status status = take_addresses(self, addresses, error);
    if (status == STATUS_OK)
        status = pipe_link_admit_all(self, error);
    if (status == STATUS_OK)
        status = pool_thread_start(pipe_link_beat_loop, self, &self->beat_thread, error);
    if (status == STATUS_OK)
        status = pool_thread_start(pipe_pump_loop, self, &self->pump.thread, error);
    return status == STATUS_OK ? pipe_link_join_all(self, error) : status;
}

enum status pipe_link_open(const struct pipe_link_config *config, struct pipe_link **out, struct error *error)
{
    struct pipe_link *self = NULL;
    enum status status = pipe_link_listen(config, &self, error);
    if (status != STATUS_OK || self == NULL)
        return status;
    status = pipe_link_join(self, config->addresses, error);
    if (status != STATUS_OK) {
        pipe_link_close(self);
        return status;
    }
    *out = self;
    return STATUS_OK;
}

void pipe_link_give_up(struct pipe_link *self, const char *why)
{
    pipe_link_fail(self, self->config.stage, STATUS_CLOSED, why);
}

bool pipe_link_followed(struct pipe_link *self)
{
    pthread_mutex_lock(&self->mutex);
    const bool followed = self->failure.status != STATUS_OK && self->failed_stage != self->config.stage;
    pthread_mutex_unlock(&self->mutex);
    return followed;
}

struct pipe *pipe_link_pipe(struct pipe_link *link)
{
    return &link->pipe;
}

void pipe_link_report(struct pipe_link *self, struct bytes report)
{
    const struct link_message message = {.kind = KIND_REPORT, .data = report};
    CHECK(self->config.stage > 0 && report.length <= PIPE_LINK_REPORT_MAX);
    if (pipe_link_keep(self, &self->reports, REPORTS_MAX, 0, &message))
        link_wake(self->beat.link);
    else
        pipe_link_give_up(self, "the head does not accept reports");
}

bool pipe_link_take_report(struct pipe_link *self, unsigned *stage, uint8_t **data, size_t *length)
{
    struct pipe_parcel *parcel = pipe_parcels_pop(self, &self->reports);
    if (parcel == NULL)
        return false;
    *stage = parcel->stage;
    *length = parcel->message.data.length;
    *data = mem_dup(parcel->room, *length);
    pipe_parcel_free(parcel);
    return true;
}

static void say(struct pipe_link *self, unsigned stage, uint16_t kind)
{
    const struct link_send send = {.kind = kind, .copy = true, .deadline_us = clock_mono_us() + END_US};
    if (self->data.peers[stage] != NULL && link_send(self->data.peers[stage], &send) != STATUS_OK)
        link_disconnect(self->data.peers[stage]);
}

/* Has everybody but us answered, or gone? */
static bool all_ended(const struct pipe_link *self)
{
    for (unsigned i = 1; i < self->config.stages; i++)
        if (self->data.peers[i] != NULL && !self->has_ended[i])
            return false;
    return true;
}

/* The head says end and waits for the answers; the others answer and wait for the head to go. */
static void end_in_order(struct pipe_link *self)
{
    const bool head = self->config.stage == 0;
    const uint64_t end_us = clock_mono_us() + END_US;
    if (head) {
        for (unsigned i = 1; i < self->config.stages; i++)
            say(self, i, KIND_END);
    } else {
        say(self, 0, KIND_ENDED);
    }
    while ((head ? !all_ended(self) : self->data.peers[0] != NULL) && clock_mono_us() < end_us)
        (void)link_wait(self->data.link, 10000, 0);
}

void pipe_link_close(struct pipe_link *self)
{
    if (self == NULL)
        return;
    const bool ended = atomic_load(&self->ending); /* the head said so */
    atomic_store(&self->ending, true);
    pipe_pump_stop(self);
    if (self->beat_thread != NULL && !atomic_load(&self->failed) && (self->config.stage == 0 || ended))
        end_in_order(self);
    atomic_store(&self->stopping, true);
    if (self->beat_thread != NULL) {
        link_wake(self->beat.link);
        pool_thread_join(self->beat_thread);
    }
    pipe_fabric_close(self);
    link_close(self->beat.link);
    link_close(self->data.link);
    forget_kept(self);
    mem_free(self->order);
    struct pipe_parcels *const queues[] = QUEUES_OF(self);
    for (size_t i = 0; i < COUNT_OF(queues); i++) {
        while (queues[i]->count > 0)
            mem_free(pipe_parcels_pop(self, queues[i]));
    }
    pipe_plan_close(&self->plan);
    buf_free(&self->buf);
    pthread_cond_destroy(&self->pump.started);
    pthread_cond_destroy(&self->pump.turned);
    pthread_mutex_destroy(&self->mutex);
    mem_free(self);
}
