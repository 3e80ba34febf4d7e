/* pipe_link_peers: who the other stages are: joining, what comes from them, and why they are lost. See pipe_link.h.
 *
 * What comes over the data link is kept in bounded queues, at most one entry per step under way, and is looked at by
 * who waits for it. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/engine/links/pipe_link_internal.h"

/* ── failure ─────────────────────────────────────────────────────────────────────────────────────────────────── */

static void set_failure(struct pipe_link *self, unsigned stage, enum status status, const char *text)
{
    bool is_first = false;
    pthread_mutex_lock(&self->mutex);
    if (!atomic_load(&self->failed) && !atomic_load(&self->ending)) {
        (void)error_set(&self->failure, status, "%s", text);
        self->failed_stage = stage;
        LOG_E("engine", "stage_lost", "stage=%u detail=%s", stage, log_quoted(self->failure.text));
        atomic_store(&self->failed, true);
        is_first = true;
    }
    pthread_mutex_unlock(&self->mutex);
    if (is_first && self->config.lost != NULL)
        self->config.lost(self->config.context);
    if (self->data.link != NULL)
        link_wake(self->data.link);
    if (self->beat.link != NULL)
        link_wake(self->beat.link);
}

static void describe(const struct pipe_link *self, unsigned stage, enum status status, const char *reason,
                     struct error *out)
{
    const bool named = stage < self->config.stages;
    (void)error_set(out, status, "stage %u on %s: %s, last heard at step %llu", stage,
                    named ? self->config.addresses[stage].host : "an unknown host", reason,
                    stage == self->config.stage ? (unsigned long long)atomic_load(&self->step)
                    : named                     ? (unsigned long long)atomic_load(&self->heard_step[stage])
                                                : 0);
}

void pipe_link_fail(struct pipe_link *self, unsigned stage, enum status status, const char *reason)
{
    struct error error;
    describe(self, stage, status, reason, &error);
    set_failure(self, stage, status, error.text);
}

void pipe_link_suspect(struct pipe_link *self, unsigned stage, enum status status, const char *reason)
{
    struct error error;
    describe(self, stage, status, reason, &error);
    pthread_mutex_lock(&self->mutex);
    if (self->suspect_us == 0) {
        self->suspicion = error;
        self->suspect_stage = stage;
        self->suspect_us = clock_mono_us();
    }
    pthread_mutex_unlock(&self->mutex);
}

/* A suspicion that nobody has explained in time becomes the failure. */
static void settle(struct pipe_link *self)
{
    pthread_mutex_lock(&self->mutex);
    const bool due = self->suspect_us != 0 && clock_mono_us() >= self->suspect_us + GRACE_US;
    const struct error suspicion = self->suspicion;
    const unsigned stage = self->suspect_stage;
    pthread_mutex_unlock(&self->mutex);
    if (due && !atomic_load(&self->failed))
        set_failure(self, stage, suspicion.status, suspicion.text);
}

enum status pipe_link_take_failure(struct pipe_link *self, struct error *error)
{
    pthread_mutex_lock(&self->mutex);
    const struct error failure = self->failure;
    pthread_mutex_unlock(&self->mutex);
    return error_set(error, failure.status, "%s", failure.text);
}

/* ── queues ──────────────────────────────────────────────────────────────────────────────────────────────────── */

bool pipe_link_keep(struct pipe_link *self, struct pipe_parcels *parcels, size_t most, unsigned stage,
                    const struct link_message *message)
{
    struct pipe_parcel *parcel = pipe_parcel_new(self, stage, message);
    if (pipe_parcels_push(parcels, most, parcel))
        return true;
    pipe_parcel_free(parcel);
    return false;
}

/* ── the links' callbacks ────────────────────────────────────────────────────────────────────────────────────── */

/* The later of two stages dials; the head is everybody's neighbour. */
static bool are_joined(unsigned a, unsigned b)
{
    return a != b && (a == 0 || b == 0 || a + 1 == b || b + 1 == a);
}

static void on_joined(void *context, struct link_peer *peer)
{
    struct pipe_side *side = context;
    const uint32_t stage = link_peer_member(peer);
    if (stage >= side->owner->config.stages || !are_joined(stage, side->owner->config.stage) ||
        side->peers[stage] != NULL) {
        link_disconnect(peer);
        return;
    }
    side->peers[stage] = peer;
    if (!side->beats)
        pipe_fabric_joined(side->owner, stage);
}

static unsigned stage_of(const struct pipe_side *side, const struct link_peer *peer)
{
    for (unsigned i = 0; i < side->owner->config.stages; i++)
        if (side->peers[i] == peer)
            return i;
    return UINT32_MAX;
}

static void on_lost(void *context, struct link_peer *peer, enum status status, const char *reason)
{
    struct pipe_side *side = context;
    const unsigned stage = stage_of(side, peer);
    if (stage != UINT32_MAX) {
        side->peers[stage] = NULL;
        if (status == STATUS_TIMEOUT)
            pipe_link_fail(side->owner, stage, status, reason);
        else
            pipe_link_suspect(side->owner, stage, STATUS_CLOSED, reason);
    }
    for (unsigned i = 0; i < side->owner->config.stages; i++) {
        if (side->dialling[i] == peer) { /* it isn't there yet */
            side->dialling[i] = NULL;
            side->redial_us[i] = clock_mono_us() + REDIAL_US;
        }
    }
}

void pipe_link_take_activations(struct pipe_link *self, const struct link_message *message)
{
    const unsigned before = self->config.stage - 1;
    if (!pipe_link_keep(self, &self->activations, self->config.stages + PIPE_PLANS_AHEAD, before, message))
        pipe_link_fail(self, before, STATUS_CONFLICT, "it runs ahead of its plans");
}

bool pipe_link_setup_read(struct bytes bytes, struct pipe_setup *out)
{
    if (bytes.length != SETUP_BYTES)
        return false;
    struct cursor cursor = cursor_of(bytes);
    out->blocks = cursor_u32le(&cursor);
    out->slots = cursor_u32le(&cursor);
    out->tokens_max = cursor_u32le(&cursor);
    out->blocks_per_slot_max = cursor_u32le(&cursor);
    out->kv_type = cursor_u32le(&cursor);
    out->ranks = cursor_u32le(&cursor);
    out->stages = cursor_u32le(&cursor);
    out->class_id = cursor_u64le(&cursor);
    memcpy(out->model_hash, cursor_take(&cursor, sizeof(out->model_hash)).data, sizeof(out->model_hash));
    memcpy(out->build, cursor_take(&cursor, sizeof(out->build)).data, sizeof(out->build));
    return true;
}

void pipe_link_setup_write(uint8_t out[SETUP_BYTES], const struct pipe_setup *setup)
{
    const uint32_t numbers[] = {setup->blocks,  setup->slots, setup->tokens_max, setup->blocks_per_slot_max,
                                setup->kv_type, setup->ranks, setup->stages};
    for (size_t i = 0; i < COUNT_OF(numbers); i++)
        store_u32le(out + 4 * i, numbers[i]);
    store_u64le(out + 28, setup->class_id);
    memcpy(out + 36, setup->model_hash, sizeof(setup->model_hash));
    memcpy(out + 68, setup->build, sizeof(setup->build));
}

/* The stage's answer to the setup, and behind it what its pool has kept. */
static bool take_ready(struct pipe_link *self, unsigned stage, struct bytes data)
{
    if (self->is_ready[stage] || data.length < SETUP_BYTES)
        return false;
    const size_t length = data.length - SETUP_BYTES;
    self->kept[stage] = bytes_of(mem_dup(data.data + SETUP_BYTES, length), length);
    self->is_ready[stage] = pipe_link_setup_read(bytes_of(data.data, SETUP_BYTES), &self->ready[stage]);
    return self->is_ready[stage];
}

static void on_data(void *context, struct link_peer *peer, const struct link_message *message)
{
    struct pipe_side *side = context;
    struct pipe_link *self = side->owner;
    const unsigned stage = stage_of(side, peer), own = self->config.stage, most = self->config.stages;
    bool fits = false;
    if (stage < most && message->tag != 0)
        atomic_store(&self->heard_step[stage], message->tag);
    if (message->kind == KIND_PLAN && stage == 0)
        fits = pipe_link_keep(self, &self->plans, most + ORDERS_MAX, stage, message);
    else if (message->kind == KIND_ORDER && stage == 0)
        fits = pipe_link_keep(self, &self->plans, most + ORDERS_MAX, stage, message);
    else if (message->kind == KIND_SETUP && stage == 0)
        fits = pipe_link_keep(self, &self->setups, 1, stage, message);
    else if (message->kind == KIND_RESULT && own == 0 && stage + 1 == most)
        fits = pipe_link_keep(self, &self->results, most + PIPE_PLANS_AHEAD, stage, message);
    else if (message->kind == KIND_READY && own == 0 && stage < most)
        fits = take_ready(self, stage, message->data);
    else if (message->kind == KIND_ACTIVATIONS && stage + 1 == own) {
        pipe_link_take_activations(self, message);
        fits = true;
    } else if (message->kind == KIND_END && stage == 0) {
        atomic_store(&self->ending, true);
        fits = true;
    } else if (message->kind == KIND_ENDED && own == 0 && stage < most) {
        self->has_ended[stage] = true;
        fits = true;
    } else if (stage < most) {
        fits = pipe_fabric_hear(self, stage, message);
    }
    if (!fits)
        pipe_link_fail(self, stage, STATUS_CONFLICT, "it sent an unexpected message");
}

/* Whatever a stage tells besides plans. */
static void take_report(struct pipe_link *self, unsigned stage, const struct link_message *message)
{
    const bool fits =
        self->config.reported != NULL && pipe_link_keep(self, &self->reports, REPORTS_MAX, stage, message);
    if (fits)
        self->config.reported(self->config.context);
    else
        pipe_link_fail(self, stage, STATUS_CONFLICT, "it sent an unexpected report");
}

static void on_beat(void *context, struct link_peer *peer, const struct link_message *message)
{
    struct pipe_side *side = context;
    const unsigned stage = stage_of(side, peer);
    if (stage != UINT32_MAX && message->kind == LINK_BEAT)
        atomic_store(&side->owner->heard_step[stage], message->tag);
    if (stage != UINT32_MAX && message->kind == KIND_REPORT && side->owner->config.stage == 0)
        take_report(side->owner, stage, message);
    if (stage != UINT32_MAX && message->kind == KIND_FAILED) {
        char text[ERROR_TEXT_MAX];
        const size_t length = MIN_OF(message->data.length, sizeof(text) - 1);
        memcpy(text, message->data.data, length);
        text[length] = '\0';
        set_failure(side->owner, (unsigned)message->tag, STATUS_CLOSED, text);
    }
}

/* ── joining ─────────────────────────────────────────────────────────────────────────────────────────────────── */

enum status pipe_link_open_side(struct pipe_link *self, struct pipe_side *side, bool beats, struct error *error)
{
    const struct pipe_link_config *config = &self->config;
    const struct pipe_link_stage *own = &config->addresses[config->stage];
    struct link_config link = {
        .listen_host = own->host,
        .listen_port = (uint16_t)(own->port + beats),
        .devices = config->devices,
        .plain = config->plain,
        .epoch = config->epoch,
        .incarnation = config->incarnation + config->stage,
        .member = config->stage,
        .message_max = beats ? PIPE_LINK_REPORT_MAX : MESSAGE_MAX,
        .peers_max = 2 * PIPE_LINK_STAGES_MAX,
        .beat_us = beats ? BEAT_US : 0,
        .silence_us = beats ? (config->silence_us > 0 ? config->silence_us : SILENCE_US) : PATIENCE_US,
        .calls = {.context = side, .joined = on_joined, .message = beats ? on_beat : on_data, .lost = on_lost}};
    link.admit = &own->host; /* the others when we know them */
    link.admit_count = 1;
    memcpy(link.token, config->token, sizeof(link.token));
    side->owner = self;
    side->beats = beats;
    return link_open(&link, &side->link, error);
}

enum status pipe_link_admit_all(struct pipe_link *self, struct error *error)
{
    const char *admit[PIPE_LINK_STAGES_MAX];
    for (unsigned i = 0; i < self->config.stages; i++)
        admit[i] = self->config.addresses[i].host;
    enum status status = link_admit(self->data.link, admit, self->config.stages, error);
    return status == STATUS_OK ? link_admit(self->beat.link, admit, self->config.stages, error) : status;
}

/* Dials the earlier neighbours that are not there; true when all neighbours are. */
static bool join(struct pipe_side *side)
{
    const struct pipe_link_config *config = &side->owner->config;
    bool all = true;
    for (unsigned i = 0; i < config->stages; i++) {
        if (!are_joined(i, config->stage) || side->peers[i] != NULL)
            continue;
        all = false;
        if (i > config->stage || side->dialling[i] != NULL || clock_mono_us() < side->redial_us[i])
            continue;
        struct error error;
        if (link_connect(side->link, config->addresses[i].host, (uint16_t)(config->addresses[i].port + side->beats),
                         clock_mono_us() + 2000000, &side->dialling[i], &error) != STATUS_OK) {
            side->dialling[i] = NULL;
            side->redial_us[i] = clock_mono_us() + REDIAL_US;
        }
    }
    return all;
}

static void tell_failure(struct pipe_link *self)
{
    if (self->told || !atomic_load(&self->failed))
        return;
    self->told = true;
    for (unsigned i = 0; i < self->config.stages; i++) {
        const struct link_send send = {
            .kind = KIND_FAILED, .tag = self->failed_stage, .data = bytes_of_text(self->failure.text), .copy = true};
        if (self->beat.peers[i] == NULL || i == self->failed_stage)
            continue;
        if (link_send(self->beat.peers[i], &send) != STATUS_OK)
            continue; /* it will find out by silence */
    }
    const uint64_t end_us = clock_mono_us() + FLUSH_US;
    while (link_busy(self->beat.link) && clock_mono_us() < end_us)
        (void)link_progress(self->beat.link);
}

/* Another stage's, in their order; what can't go now goes at the next turn. */
static void send_reports(struct pipe_link *self)
{
    for (enum status status = STATUS_OK; status == STATUS_OK && self->beat.peers[0] != NULL;) {
        pthread_mutex_lock(&self->mutex);
        struct list *first = list_first(&self->reports.list);
        pthread_mutex_unlock(&self->mutex);
        if (first == NULL)
            return;
        const struct pipe_parcel *report = LIST_ENTRY(first, struct pipe_parcel, node);
        const struct link_send send = {.kind = KIND_REPORT, .data = report->message.data, .copy = true};
        status = link_send(self->beat.peers[0], &send);
        if (status == STATUS_OK)
            pipe_parcel_free(pipe_parcels_pop(self, &self->reports));
    }
}

void pipe_link_beat_loop(void *argument)
{
    struct pipe_link *self = argument;
    struct error error;
    while (!atomic_load(&self->stopping)) {
        if (!atomic_load(&self->beat_joined) && join(&self->beat)) {
            if (link_admit(self->beat.link, NULL, 0, &error) != STATUS_OK)
                pipe_link_fail(self, self->config.stage, error.status, error.text);
            atomic_store(&self->beat_joined, true);
            link_wake(self->data.link);
        }
        link_beat_tag(self->beat.link, atomic_load(&self->step));
        (void)link_wait(self->beat.link, 20000, 0);
        if (self->config.stage > 0)
            send_reports(self);
        settle(self);
        tell_failure(self);
    }
    tell_failure(self);
}

static enum status name_missing(struct pipe_link *self, struct error *error)
{
    for (unsigned i = 0; i < self->config.stages; i++)
        if (are_joined(i, self->config.stage) && self->data.peers[i] == NULL)
            return error_set(error, STATUS_TIMEOUT, "stage %u on %s port %u has not joined", i,
                             self->config.addresses[i].host, self->config.addresses[i].port);
    return error_set(error, STATUS_TIMEOUT, "the heartbeats of a stage did not come through");
}

enum status pipe_link_join_all(struct pipe_link *self, struct error *error)
{
    const uint64_t end_us = clock_mono_us() + (self->config.join_us > 0 ? self->config.join_us : JOIN_US);
    for (;;) {
        const bool data = join(&self->data);
        if (data && atomic_load(&self->beat_joined) && pipe_fabric_is_chosen(self))
            return link_admit(self->data.link, NULL, 0, error); /* all are here: nobody else may even knock */
        if (atomic_load(&self->failed))
            return pipe_link_take_failure(self, error);
        if (clock_mono_us() >= end_us + (data && atomic_load(&self->beat_joined) ? JOIN_US : 0)) /* for the trial */
            return name_missing(self, error);
        (void)link_wait(self->data.link, 10000, 0);
    }
}
