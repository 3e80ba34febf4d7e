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

/* Waits for `*count` to be more than 0; `stage` is who is to blame when it does not come. */
static enum status await(struct pipe_link *self, const size_t *count, unsigned stage, uint64_t patience_us,
                         struct error *error)
{
    const uint64_t end_us = clock_mono_us() + patience_us;
    while (*count == 0) {
        if (atomic_load(&self->failed))
            return pipe_link_take_failure(self, error);
        if (atomic_load(&self->ending))
            return error_set(error, STATUS_CLOSED, "the pipe has ended");
        const uint64_t now_us = clock_mono_us();
        if (now_us >= end_us) {
            char reason[80];
            (void)snprintf(reason, sizeof(reason), "no answer for %.1f s", (double)patience_us / 1e6);
            pipe_link_fail(self, stage, STATUS_TIMEOUT, reason);
            continue;
        }
        (void)link_wait(self->data.link, MIN_OF(end_us - now_us, (uint64_t)100000), self->config.spin_us);
    }
    return STATUS_OK;
}

static enum status send_to(struct pipe_link *self, unsigned stage, const struct link_send *send)
{
    if (atomic_load(&self->failed))
        return self->failure.status;
    const uint64_t end_us = clock_mono_us() + PATIENCE_US;
    while (self->data.peers[stage] != NULL) { /* it can be lost while this waits */
        const enum status status = link_send(self->data.peers[stage], send);
        if (status != STATUS_FULL || clock_mono_us() >= end_us)
            return status;
        (void)link_wait(self->data.link, 1000, 0);
    }
    return STATUS_CLOSED;
}

/* Activations are copied: the decoder goes on. While they do not fit into the sockets' buffers the wheel must be turned
 * by somebody, so this stays for a moment; the rest goes out with the next call. */
static enum status link_pipe_send(struct pipe *pipe, const float *x, size_t count)
{
    struct pipe_link *self = link_of(pipe);
    const struct link_send send = {.kind = KIND_ACTIVATIONS,
                                   .tag = pipe->step,
                                   .data = bytes_of(x, count * sizeof(*x)),
                                   .copy = true,
                                   .deadline_us = clock_mono_us() + PATIENCE_US};
    const bool by_fabric = self->fabric.next.peer != NULL;
    enum status status =
        by_fabric ? pipe_fabric_send(self, pipe->step, send.data) : send_to(self, pipe->stage + 1, &send);
    if (status == STATUS_OK && (by_fabric || send.data.length > 65536)) {
        const uint64_t end_us = clock_mono_us() + FLUSH_US;
        while (link_busy(self->data.link) && clock_mono_us() < end_us)
            (void)link_progress(self->data.link);
    }
    return status;
}

static enum status link_pipe_receive(struct pipe *pipe, float *x, size_t count)
{
    struct pipe_link *self = link_of(pipe);
    struct error error;
    self->receiving_bytes = count * sizeof(*x);
    self->received = false;
    if (self->activations.count == 0) {
        self->receiving = x;
        size_t there = 0;
        const uint64_t end_us = clock_mono_us() + PATIENCE_US;
        while (!self->received && self->activations.count == 0 && !atomic_load(&self->failed) &&
               clock_mono_us() < end_us)
            (void)link_wait(self->data.link, 100000, self->config.spin_us);
        self->receiving = NULL;
        if (self->received)
            return STATUS_OK;
        there = self->activations.count;
        if (there == 0)
            return await(self, &self->activations.count, pipe->stage - 1, 0, &error);
    }
    struct pipe_item item = pipe_queue_pop(&self->activations);
    const bool fits = item.tag == pipe->step && item.length == self->receiving_bytes;
    if (fits)
        memcpy(x, item.data, item.length);
    else
        pipe_link_fail(self, pipe->stage - 1, STATUS_CONFLICT, "its activations are of another step");
    mem_free(item.data);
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
                              struct bytes kept)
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
    const struct link_send send = {.kind = kind, .data = buf_bytes(&self->buf), .copy = true};
    return send_to(self, stage, &send);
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
        enum status status = send_setup(self, i, KIND_SETUP, setup, (struct bytes){0});
        if (status != STATUS_OK)
            return error_set(error, status, "stage %u can't be told its sizes", i);
    }
    struct pipe_setup own = *setup;
    memcpy(own.build, self->config.build, sizeof(own.build));
    own.stages = self->config.stages;
    for (unsigned i = 1; i < pipe->stages; i++) {
        while (!self->is_ready[i] && !atomic_load(&self->failed)) /* they load; heartbeats say that they live */
            (void)link_wait(self->data.link, 100000, 0);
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
    enum status status = await(self, &self->setups.count, 0, UINT64_MAX / 2, error); /* the head loads first */
    if (status != STATUS_OK)
        return status;
    struct pipe_item item = pipe_queue_pop(&self->setups);
    const bool fits = pipe_link_setup_read(bytes_of(item.data, item.length), out);
    mem_free(item.data);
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
    enum status status = send_setup(self, 0, KIND_READY, own, kept);
    return status == STATUS_OK ? status : error_set(error, status, "the head can't be told that we are ready");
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
    const struct link_send send = {.kind = KIND_PLAN,
                                   .tag = plan->step,
                                   .data = buf_bytes(&self->buf),
                                   .copy = true,
                                   .deadline_us = clock_mono_us() + PATIENCE_US};
    pipe->step = plan->step;
    atomic_store(&self->step, plan->step);
    for (unsigned i = 1; i < pipe->stages; i++) {
        enum status status = send_to(self, i, &send);
        if (atomic_load(&self->failed))
            return pipe_link_take_failure(self, error);
        if (status != STATUS_OK)
            return error_set(error, status, "stage %u does not accept the plan", i);
    }
    return STATUS_OK;
}

static void link_order_put(struct pipe *pipe, unsigned stage, const struct pipe_order *order)
{
    struct pipe_link *self = link_of(pipe);
    const struct link_send send = {.kind = KIND_ORDER,
                                   .at = order->kind,
                                   .data = order->data,
                                   .copy = true,
                                   .deadline_us = clock_mono_us() + PATIENCE_US};
    const enum status status = send_to(self, stage, &send);
    if (status == STATUS_OK || status == STATUS_CLOSED) /* who notices that a connection broke says why */
        return;
    if (!atomic_load(&self->failed) && !atomic_load(&self->ending))
        pipe_link_fail(self, stage, STATUS_CLOSED, "it does not accept commands");
}

void pipe_link_flush(struct pipe_link *self)
{
    const uint64_t end_us = clock_mono_us() + PATIENCE_US;
    while (link_busy(self->data.link) && !atomic_load(&self->failed) && clock_mono_us() < end_us)
        (void)link_wait(self->data.link, 1000, 0);
}

static enum status take_plan(struct pipe_link *self, const struct pipe_item *item, const struct plan **plan,
                             struct error *error)
{
    struct pipe *pipe = &self->pipe;
    enum status status = pipe_plan_read(bytes_of(item->data, item->length), &self->plan, error);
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
    enum status status = await(self, &self->plans.count, 0, UINT64_MAX / 2, error);
    if (status != STATUS_OK)
        return status;
    struct pipe_item item = pipe_queue_pop(&self->plans);
    if (item.kind == KIND_PLAN) {
        status = take_plan(self, &item, plan, error);
        mem_free(item.data);
        return status;
    }
    mem_free(self->order.data);
    self->order = item;
    *plan = NULL;
    *order = (struct pipe_order){(enum pipe_order_kind)item.at, bytes_of(item.data, item.length)};
    return item.at <= PIPE_ORDER_TRAVEL ? STATUS_OK : error_set(error, STATUS_INVALID, "a command of an unknown kind");
}

static enum status link_result_put(struct pipe *pipe, uint64_t step, const struct plan_result *result, size_t rows,
                                   struct error *error)
{
    struct pipe_link *self = link_of(pipe);
    buf_clear(&self->buf);
    pipe_result_write(&self->buf, result, rows);
    const struct link_send send = {.kind = KIND_RESULT, .tag = step, .data = buf_bytes(&self->buf), .copy = true};
    enum status status = send_to(self, 0, &send);
    return status == STATUS_OK ? status : error_set(error, status, "the head does not accept the result");
}

static enum status link_result_take(struct pipe *pipe, uint64_t step, struct plan_result *result, size_t rows,
                                    struct error *error)
{
    struct pipe_link *self = link_of(pipe);
    const uint64_t patience_us = pipe->patience_us > 0 ? pipe->patience_us : PATIENCE_US;
    enum status status = await(self, &self->results.count, pipe->stages - 1, patience_us, error);
    if (status != STATUS_OK)
        return status;
    struct pipe_item item = pipe_queue_pop(&self->results);
    const bool fits = item.tag == step && pipe_result_read(bytes_of(item.data, item.length), result, rows);
    mem_free(item.data);
    if (!fits) {
        pipe_link_fail(self, pipe->stages - 1, STATUS_CONFLICT, "its result is of another step");
        return pipe_link_take_failure(self, error);
    }
    return STATUS_OK;
}

static enum status link_failure(struct pipe *pipe, struct error *error)
{
    struct pipe_link *self = link_of(pipe);
    if (!atomic_load(&self->failed) && !atomic_load(&self->ending))
        (void)link_progress(self->data.link); /* a send may have failed before the loss was told */
    pthread_mutex_lock(&self->mutex);
    const bool suspects = self->suspect_us != 0;
    pthread_mutex_unlock(&self->mutex);
    /* The beat thread settles it after GRACE_US, or as much later as a busy machine lets it run. */
    const uint64_t end_us = clock_mono_us() + PATIENCE_US;
    while (suspects && !atomic_load(&self->failed) && !atomic_load(&self->ending) && clock_mono_us() < end_us)
        (void)link_wait(self->data.link, 10000, 0);
    return atomic_load(&self->failed) ? pipe_link_take_failure(self, error) : STATUS_OK;
}

/* ── life ────────────────────────────────────────────────────────────────────────────────────────────────────── */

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
    return status == STATUS_OK ? pipe_link_join_all(self, error) : status;
}

enum status pipe_link_open(const struct pipe_link_config *config, struct pipe_link **out, struct error *error)
{
    struct pipe_link *self;
    enum status status = pipe_link_listen(config, &self, error);
    if (status != STATUS_OK)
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
    pthread_mutex_lock(&self->mutex);
    const bool fits = pipe_queue_push(&self->reports, REPORTS_MAX, &message);
    pthread_mutex_unlock(&self->mutex);
    if (fits)
        link_wake(self->beat.link);
    else
        pipe_link_give_up(self, "the head does not accept reports");
}

bool pipe_link_take_report(struct pipe_link *self, unsigned *stage, uint8_t **data, size_t *length)
{
    pthread_mutex_lock(&self->mutex);
    const bool any = self->reports.count > 0;
    const struct pipe_item item = any ? pipe_queue_pop(&self->reports) : (struct pipe_item){0};
    pthread_mutex_unlock(&self->mutex);
    if (!any)
        return false;
    *stage = (unsigned)item.tag;
    *data = item.data;
    *length = item.length;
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
    pipe_queue_free(&self->setups);
    pipe_queue_free(&self->plans);
    pipe_queue_free(&self->activations);
    pipe_queue_free(&self->results);
    pipe_queue_free(&self->reports);
    mem_free(self->order.data);
    pipe_plan_close(&self->plan);
    buf_free(&self->buf);
    pthread_mutex_destroy(&self->mutex);
    mem_free(self);
}
