/* pipe_link_fabric: activations as active messages over the fabric. See pipe_link.h.
 *
 * Each pair of neighbours chooses its path once, while the pipe joins. All but the trial goes over their data link:
 *
 *   earlier stage                       later stage
 *        ◀──────── ADDRESS, or why there is none ────────▶    both connect, if both have one
 *        ───────── the trial, over the fabric ───────────▶
 *        ◀──────── TRIAL_SEEN ───────────────────────────
 *        ───────── PATH: chosen, or given up after TRIAL_US ▶
 *
 * A fabric that fails after that fails the pipe, as a broken connection does. */
#include "base/clock.h"
#include "base/log.h"
#include "worker/engine/links/pipe_link_internal.h"

enum { TRIAL_US = 20000000 };
static const uint64_t trial_tag = UINT64_MAX; /* no step has it */

static unsigned stage_of(const struct pipe_link *self, const struct pipe_neighbour *neighbour)
{
    return neighbour == &self->fabric.next ? self->config.stage + 1 : self->config.stage - 1;
}

static void say(struct pipe_link *self, unsigned stage, uint16_t kind, uint64_t at, struct bytes data)
{
    const struct link_send send = {.kind = kind, .at = at, .data = data, .copy = true};
    if (self->data.peers[stage] != NULL && link_send(self->data.peers[stage], &send) != STATUS_OK)
        link_disconnect(self->data.peers[stage]);
}

static void disconnect(const struct pipe_link *self, struct pipe_neighbour *neighbour)
{
    if (neighbour->peer != NULL)
        self->fabric.ops->disconnect(neighbour->peer);
    neighbour->peer = NULL;
}

/* `why` it is TCP; NULL: it is the fabric. */
static void choose(struct pipe_link *self, struct pipe_neighbour *neighbour, const char *why)
{
    struct pipe_fabric *fabric = &self->fabric;
    if (neighbour->is_chosen)
        return;
    neighbour->is_chosen = true;
    if (why != NULL)
        disconnect(self, neighbour);
    if (neighbour != &fabric->next)
        return;
    struct fabric_path path = {0};
    if (why != NULL)
        fabric_path_fall_back(&path, "%s", why);
    else
        fabric->ops->transport(neighbour->peer, path.transport);
    say(self, self->config.stage + 1, KIND_PATH, why == NULL, (struct bytes){0});
    LOG_I("engine", "path", "stage=%u path=%s why=%s", self->config.stage + 1, why != NULL ? "tcp" : path.transport,
          log_quoted(path.why));
    pthread_mutex_lock(&self->mutex);
    fabric->path = path;
    pthread_mutex_unlock(&self->mutex);
}

/* ── what the fabric says ────────────────────────────────────────────────────────────────────────────────────── */

static void on_failed(void *context, void *peer_context, const char *reason)
{
    struct pipe_link *self = context;
    struct pipe_neighbour *neighbour = peer_context;
    struct error error;
    (void)error_set(&error, STATUS_CLOSED, "the fabric failed: %s", reason);
    if (neighbour->is_chosen)
        pipe_link_suspect(self, stage_of(self, neighbour), error.status, error.text);
    else if (neighbour == &self->fabric.next)
        choose(self, neighbour, error.text);
}

static void on_done(void *context, void *operation, bool is_good)
{
    struct pipe_link *self = context;
    if (operation == NULL) /* the trial */
        return;
    self->fabric.sendings--;
    pipe_parcel_free(operation);
    if (!is_good)
        on_failed(self, &self->fabric.next, "activations were not sent");
}

static void on_message(void *context, uint64_t tag, struct bytes data)
{
    struct pipe_link *self = context;
    if (self->config.stage == 0)
        return;
    if (tag == trial_tag)
        say(self, self->config.stage - 1, KIND_TRIAL_SEEN, 0, (struct bytes){0});
    else
        pipe_link_take_activations(self, &(struct link_message){.kind = KIND_ACTIVATIONS, .tag = tag, .data = data});
}

static unsigned progress(void *context)
{
    const struct pipe_fabric *fabric = context;
    return fabric->ops->progress(fabric->is);
}

static bool may_sleep(void *context)
{
    const struct pipe_fabric *fabric = context;
    return fabric->ops->arm(fabric->is);
}

static bool is_busy(void *context)
{
    return ((const struct pipe_fabric *)context)->sendings > 0;
}

/* ── joining ─────────────────────────────────────────────────────────────────────────────────────────────────── */

void pipe_fabric_open(struct pipe_link *self)
{
    struct pipe_fabric *fabric = &self->fabric;
    const struct fabric_calls calls = {.context = self, .done = on_done, .message = on_message, .failed = on_failed};
    (void)error_set(&fabric->absence, STATUS_UNSUPPORTED, "it runs with --fabric tcp");
    fabric->before.is_chosen = fabric->next.is_chosen = true;
    if (self->config.fabric_devices == NULL)
        return;
    fabric->next.is_chosen = self->config.stage + 1 == self->config.stages;
    if (fabric_load(&fabric->ops, &fabric->absence) != STATUS_OK ||
        fabric->ops->open(self->config.fabric_devices, &calls, &fabric->is, &fabric->absence) != STATUS_OK)
        return;
    fabric->before.is_chosen = self->config.stage == 0;
    link_accompany(self->data.link, &(struct link_companion){.descriptor = fabric->ops->descriptor(fabric->is),
                                                             .context = fabric,
                                                             .progress = progress,
                                                             .may_sleep = may_sleep,
                                                             .is_busy = is_busy});
}

void pipe_fabric_joined(struct pipe_link *self, unsigned stage)
{
    struct pipe_fabric *fabric = &self->fabric;
    if (stage + 1 != self->config.stage && stage != self->config.stage + 1)
        return;
    say(self, stage, KIND_ADDRESS, fabric->is != NULL,
        fabric->is != NULL ? fabric->ops->address(fabric->is) : bytes_of_text(fabric->absence.text));
    if (stage < self->config.stage)
        return;
    fabric->trial_us = clock_mono_us() + TRIAL_US;
    if (fabric->is == NULL)
        choose(self, &fabric->next, fabric->absence.text);
}

static void take_address(struct pipe_link *self, struct pipe_neighbour *neighbour, const struct link_message *message)
{
    struct pipe_fabric *fabric = &self->fabric;
    struct error error;
    if (neighbour->is_chosen || neighbour->peer != NULL)
        return;
    enum status status =
        message->at != 0 && message->data.length > 0
            ? fabric->ops->connect(fabric->is, message->data, (struct bytes){0}, neighbour, &neighbour->peer, &error)
            : error_set(&error, STATUS_UNSUPPORTED, "at the peer: %.*s", (int)message->data.length,
                        (const char *)message->data.data);
    if (status == STATUS_OK && neighbour == &fabric->next &&
        fabric->ops->send(neighbour->peer, &trial_tag, (struct bytes){0}, NULL) == STATUS_CLOSED)
        status = error_set(&error, STATUS_CLOSED, "a trial message was not sent");
    if (status != STATUS_OK)
        choose(self, neighbour, error.text);
}

bool pipe_fabric_hear(struct pipe_link *self, unsigned stage, const struct link_message *message)
{
    struct pipe_fabric *fabric = &self->fabric;
    const bool is_next = stage == self->config.stage + 1, is_before = stage + 1 == self->config.stage;
    if (message->kind == KIND_ADDRESS && (is_next || is_before))
        take_address(self, is_next ? &fabric->next : &fabric->before, message);
    else if (message->kind == KIND_TRIAL_SEEN && is_next)
        choose(self, &fabric->next, fabric->next.peer != NULL ? NULL : "the peer saw a trial that was not sent");
    else if (message->kind == KIND_PATH && is_before)
        choose(self, &fabric->before, message->at != 0 ? NULL : "");
    else
        return false;
    return true;
}

bool pipe_fabric_is_chosen(struct pipe_link *self)
{
    struct pipe_fabric *fabric = &self->fabric;
    if (fabric->trial_us != 0 && clock_mono_us() >= fabric->trial_us)
        choose(self, &fabric->next, "no answer over the fabric: check its cables, GIDs and MTU");
    return fabric->before.is_chosen && fabric->next.is_chosen;
}

/* ── running ─────────────────────────────────────────────────────────────────────────────────────────────────── */

void pipe_fabric_send(struct pipe_link *self, struct pipe_parcel *parcel)
{
    struct pipe_fabric *fabric = &self->fabric;
    fabric->sendings++;
    const enum status status = fabric->ops->send(fabric->next.peer, &parcel->message.tag, parcel->message.data, parcel);
    if (status != STATUS_AGAIN)
        on_done(self, parcel, status == STATUS_OK);
}

void pipe_fabric_close(struct pipe_link *self)
{
    struct pipe_fabric *fabric = &self->fabric;
    if (fabric->is == NULL)
        return;
    link_accompany(self->data.link, NULL);
    disconnect(self, &fabric->before);
    disconnect(self, &fabric->next);
    fabric->ops->close(fabric->is);
    fabric->is = NULL;
}

bool pipe_link_path(struct pipe_link *self, struct fabric_path *out)
{
    pthread_mutex_lock(&self->mutex);
    *out = self->fabric.path;
    pthread_mutex_unlock(&self->mutex);
    return out->transport[0] != '\0' || out->why[0] != '\0';
}
