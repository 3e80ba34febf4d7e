/* router_versions: see router_versions.h. */
#include "router/selection/router_versions.h"

#include <string.h>

#include "base/check.h"
#include "base/rng.h"
#include "proto/settings.h"
#include "sched/engine/keep.h"
#include "sched/release/sequential_test.h"

enum { REASON_BYTES_MAX = 300 };

static const char *name_of(const struct router *router, const struct proto_view_model *version)
{
    const struct router_model *model = map_get(&router->models_by_name, version->name);
    return model != NULL ? model->name : "";
}

/* Why a version's embedding pipeline can't be followed, once its words are ready; NULL: it can, or has none. */
static const char *pipeline_fault(const struct router_model *words, const struct proto_view_model *current,
                                  const struct proto_view_model *version)
{
    return current != NULL && !settings_are_legacy(current, version)
               ? sentence_fault(words->texts.words->desc, settings_are_foreign(version))
               : NULL;
}

/* Its part of the model's new requests. */
static size_t part_of(const struct router *router, const char *model, const struct proto_view_model *version,
                      const char *within)
{
    const struct router_model *words =
        bytes_equal(version->name, bytes_of_text(model)) ? router_words(router, model, version->weights) : NULL;
    return words != NULL && words->texts.state == WORDS_READY &&
                   pipeline_fault(words, view_model(&router->view, version->name), version) == NULL
               ? fleet_active(&router->fleet, model, version->version, within)
               : 0;
}

const struct proto_view_model *versions_find(const struct router *router, struct bytes model, uint64_t version)
{
    const struct proto_view *view = &router->view.now;
    const struct proto_view_model *current = view_model(&router->view, model);
    for (size_t i = 0; i < view->formers_count; i++) {
        if (view->formers[i].version == version && bytes_equal(view->formers[i].name, model)) {
            return &view->formers[i];
        }
    }
    return current != NULL && current->version == version ? current : NULL;
}

struct comparison versions_compared(const struct router *router, struct bytes model)
{
    const struct proto_view *view = &router->view.now;
    for (size_t i = 0; i < view->rollouts_count; i++) {
        const struct proto_view_model *new =
            bytes_equal(view->rollouts[i].model, model) ? view_model(&router->view, model) : NULL;
        const struct proto_view_model *old = new != NULL ? versions_find(router, model, new->fallback) : NULL;
        if (old != NULL) {
            return (struct comparison){.rollout = &view->rollouts[i], .old = old, .new = new};
        }
    }
    return (struct comparison){0};
}

struct signals_canary versions_canary(const struct router *router, const char *model, uint64_t version)
{
    const struct comparison now = versions_compared(router, bytes_of_text(model));
    if (now.rollout == NULL || now.rollout->canary_permille == 0) {
        return (struct signals_canary){0};
    }
    return (struct signals_canary){.trial = now.rollout->trial,
                                   .share_ppm = (uint32_t)now.rollout->canary_permille * (SEQUENTIAL_SHARE_ALL / 1000),
                                   .is_candidate = version == now.new->version};
}

/* Adapters may not fit a base's version that is on trial or withdrawn, so they keep to the proven one while that has a replica. NULL: to none. */
static const struct proto_view_model *proven_host(const struct router *router, const struct proto_view_model *base,
                                                  const char *within)
{
    const struct proto_view_model *old = base->on_trial ? versions_find(router, base->name, base->fallback) : NULL;
    for (size_t i = 0; !base->on_trial && i < router->view.now.formers_count; i++) {
        const struct proto_view_model *former = &router->view.now.formers[i];
        old = former->version > base->version && bytes_equal(former->name, base->name) ? base : old;
    }
    return old != NULL && part_of(router, name_of(router, base), old, within) > 0
               ? old
               : versions_compared(router, base->name).old;
}

const struct proto_view_model *versions_serving(const struct router *router, const struct proto_view_model *host)
{
    const struct proto_view *view = &router->view.now;
    const char *name = name_of(router, host);
    for (size_t i = 0; i < view->formers_count && part_of(router, name, host, "") == 0; i++) {
        host = part_of(router, name, &view->formers[i], "") > 0 ? &view->formers[i] : host;
    }
    return host;
}

uint64_t versions_capacity(const struct router *router, const char *host)
{
    const uint64_t capacity = fleet_capacity(&router->fleet, host);
    const struct proto_view_model *model = capacity == 0 ? view_model(&router->view, bytes_of_text(host)) : NULL;
    if (model == NULL) {
        return capacity;
    }
    return model->capacity_tokens != 0 ? model->capacity_tokens : model->context_tokens;
}

const struct proto_view_model *versions_host(const struct router *router, const struct proto_view_model *version)
{
    const struct proto_view_model *host = view_host(&router->view, version);
    if (host == NULL || host == version) {
        return host;
    }
    const struct proto_view_model *old = proven_host(router, host, "");
    return old != NULL ? old : versions_serving(router, host);
}

size_t versions_replicas(const struct router *router, const struct proto_view_model *version, const char *within)
{
    const struct proto_view_model *host = versions_host(router, version);
    return host != NULL ? part_of(router, name_of(router, host), host, within) : 0;
}

struct router_model *versions_words(const struct router *router, const struct proto_view_model *version)
{
    const struct proto_view_model *host = versions_host(router, version);
    return host != NULL ? router_words(router, name_of(router, host), host->weights) : NULL;
}

void versions_give(struct request *request, const struct proto_view_model *version, const struct proto_view_model *host)
{
    request_set_model(request, version);
    request->version = host->version;
    request->weights = host->weights;
    if (settings_are_of_adapter(version)) {
        uint8_t digest[sizeof(request->adapter.digest)];
        proto_files_digest(version->files, digest);
        request_set_adapter(request, version->path, digest, version->version);
        request->adapter.bytes = proto_files_bytes(version->files);
    }
}

/* The turns of a chat draw alike. */
static uint64_t draw_below(const struct request *request, uint64_t salt, uint64_t end)
{
    struct rng rng;
    rng_init(&rng, ~(request->signals.chat != 0 ? request->signals.chat : request->seed) ^ salt);
    return rng_below(&rng, end);
}

/* A chat is drawn once for each rollout, so it changes sides only from the old version to the new one, as the share rises. While the
 * new version has no replica, there is no choice and nothing to count. */
static const struct proto_view_model *draw_canary(const struct router *router, const struct request *request,
                                                  const struct comparison *now, struct signals_canary *canary)
{
    const char *within = request->residency.within;
    if (now->rollout->canary_permille == 0 || versions_replicas(router, now->new, within) == 0) {
        return now->old;
    }
    if (within[0] != '\0' && versions_replicas(router, now->old, within) == 0) {
        return now->new;
    }
    const bool is_new = draw_below(request, now->new->version, 1000) < now->rollout->canary_permille;
    const struct proto_view_model *version = is_new ? now->new : now->old;
    *canary = versions_canary(router, request->model, version->version);
    return version;
}

/* Not all nodes may have the files of a version on trial. */
static const struct proto_view_model *proven(const struct router *router, const struct proto_view_model *version)
{
    const struct proto_view_model *old =
        version->on_trial ? versions_find(router, version->name, version->fallback) : NULL;
    return old != NULL ? old : version;
}

static const struct proto_view_model *draw(const struct router *router, const struct request *request,
                                           const struct proto_view_model *current)
{
    const struct proto_view *view = &router->view.now;
    const char *within = request->residency.within;
    size_t formers = 0;
    for (size_t i = 0; i < view->formers_count; i++) {
        formers += part_of(router, request->host, &view->formers[i], within);
    }
    if (formers == 0) { /* its links may be down for a moment, and a trial without its files won't serve */
        const struct router_model *words = router_words(router, request->host, current->weights);
        return words != NULL && words->texts.state == WORDS_FAILED ? proven(router, current) : current;
    }
    /* As in a canary, so a chat that has reached the new version stays there. */
    const size_t all = formers + part_of(router, request->host, current, within);
    uint64_t drawn = (999 - draw_below(request, current->version, 1000)) * all / 1000;
    for (size_t i = 0; i < view->formers_count; i++) {
        const size_t part = part_of(router, request->host, &view->formers[i], within);
        if (drawn < part) {
            return &view->formers[i];
        }
        drawn -= part;
    }
    return current;
}

/* A rollout may begin before the last change has reached every region. `host` itself, unless only an earlier version serves. */
static const struct proto_view_model *or_earlier(const struct router *router, const struct request *request,
                                                 const struct proto_view_model *host)
{
    const struct proto_view *view = &router->view.now;
    const char *within = request->residency.within;
    for (size_t i = 0; i < view->formers_count; i++) {
        if (view->formers[i].version < host->version && part_of(router, request->host, &view->formers[i], within) > 0) {
            return part_of(router, request->host, host, within) > 0 ? host : &view->formers[i];
        }
    }
    return host;
}

struct drawn {
    const struct proto_view_model *version, *host;
    struct signals_canary canary;
};

static struct drawn draw_both(const struct router *router, const struct request *request,
                              const struct proto_view_model *current, const struct proto_view_model *base)
{
    const struct comparison now = versions_compared(router, current->name);
    struct drawn drawn = {0};
    drawn.host = drawn.version = now.rollout != NULL ? draw_canary(router, request, &now, &drawn.canary)
                                 : base != current   ? proven(router, current)
                                                     : draw(router, request, current);
    if (base != current) {
        drawn.host = proven_host(router, base, request->residency.within);
        drawn.host = drawn.host != NULL ? or_earlier(router, request, drawn.host) : draw(router, request, base);
    } else if (now.rollout != NULL) {
        drawn.host = drawn.version = or_earlier(router, request, drawn.host);
    }
    return drawn;
}

const struct proto_view_model *versions_draw(const struct router *router, struct request *request,
                                             const struct proto_view_model *current)
{
    const struct proto_view_model *base = view_host(&router->view, current);
    if (base == NULL) {
        return NULL;
    }
    const struct drawn drawn = draw_both(router, request, current, base);
    request->signals.canary = drawn.canary;
    versions_give(request, drawn.version, drawn.host);
    return drawn.host->weights == base->weights ? base : drawn.host;
}

/* All of its streams wait for a replica, and its client has nothing but keep-alives. */
static bool is_untouched(const struct request *request)
{
    bool is = request->state == REQUEST_OPEN && request->is_started && !request->working &&
              request_has_client(request) && request->record == NULL && !request->asked.echo &&
              !request->purchase.is_left;
    for (size_t i = 0; is && i < request->streams_count; i++) {
        const struct stream *stream = request->streams[i];
        is = stream->state <= STREAM_WAITING && stream_new_tokens(stream) == 0 && !stream->begun;
    }
    return is && openai_request_is_portable(&request->asked);
}

static enum prospect_when prospect_with(const struct router *router, const struct request *request, uint64_t weights)
{
    const struct fleet_need need = {
        .model = request->host, .within = request->residency.within, .weights = weights, .has_begun = true};
    return fleet_prospect(&router->fleet, &need).when;
}

bool versions_have_weights(const struct router *router, const struct request *request)
{
    return prospect_with(router, request, request->weights) >= PROSPECT_FULL;
}

bool versions_is_stranded(const struct router *router, const struct request *request)
{
    return is_untouched(request) && (request->purchase.was_refused || !versions_have_weights(router, request));
}

bool versions_offer_other_weights(const struct router *router, const struct request *request)
{
    const struct proto_view_model *current = view_model(&router->view, bytes_of_text(request->model));
    const struct proto_view_model *base = view_host(&router->view, current);
    if (base == NULL || !bytes_is(base->name, request->host) || !is_untouched(request)) {
        return false;
    }
    const char *within = request->residency.within;
    const bool has_own = versions_have_weights(router, request);
    if (has_own && fleet_active(&router->fleet, request->host, request->version, within) > 0) {
        return false;
    }
    const struct proto_view_model *host = draw_both(router, request, current, base).host;
    return host->weights != request->weights && part_of(router, request->host, host, within) > 0 &&
           (!has_own || prospect_with(router, request, host->weights) == PROSPECT_NOW);
}

/* Once a trial is over, no replica of another version is started. The former version itself stays for as long as a stream uses it. */
static bool has_lost_weights(const struct router *router, const struct proto_view_model *current,
                             const struct request *request)
{
    if (current->on_trial || current->weights == request->weights || is_untouched(request)) {
        return false;
    }
    return prospect_with(router, request, request->weights) == PROSPECT_NEVER;
}

bool versions_follow(const struct router *router, struct stream *stream)
{
    const struct request *request = stream->request;
    const struct proto_view_model *current = view_model(&router->view, bytes_of_text(request->host));
    if (current == NULL) {
        return true;
    }
    if (versions_find(router, current->name, stream->version) != NULL) {
        return !has_lost_weights(router, current, request);
    }
    if (current->weights != request->weights) {
        return router_words(router, request->host, request->weights) != NULL;
    }
    const uint64_t capacity =
        fleet_version_capacity(&router->fleet, request->host, current->version, request->residency.within);
    if (capacity == 0) {
        return true; /* none of its replicas is ready yet */
    }
    stream->version = current->version;
    if (stream->attempt > 0 && request->asked.kind != OPENAI_EMBEDDING) {
        const uint64_t room = MAX_OF(capacity, (uint64_t)stream->ids.count) - stream->prompt_tokens;
        stream->max_tokens = (uint32_t)MIN_OF((uint64_t)stream->max_tokens, room);
    }
    return true;
}

void versions_left(const struct router *router, const struct request *request)
{
    for (size_t i = 0; request->events.is_told && request->head_sent && i < request->streams_count; i++) {
        if (request->streams[i]->replica != NULL) {
            request->streams[i]->replica->resumable_until_us = router->now_us + KEEP_LEFT_US;
        }
    }
}

/* ---- the report */

static bool uses(const struct request *request, uint64_t version)
{
    bool does = request->streams_count == 0 && request->version == version;
    for (size_t i = 0; i < request->streams_count && !does; i++) {
        does = !stream_is_over(request->streams[i]) && request->streams[i]->version == version;
    }
    return does;
}

static bool is_in_use(const struct router *router, const char *model, uint64_t version)
{
    LIST_FOR_EACH (node, &router->requests) {
        const struct request *request = LIST_ENTRY(node, struct request, node);
        const bool is_adapter = request->adapter.path != NULL && strcmp(request->model, model) == 0;
        if (is_adapter ? request->adapter.version == version
                       : strcmp(request->host, model) == 0 && uses(request, version)) {
            return true;
        }
    }
    FLEET_FOR_EACH (replica, &router->fleet, model) {
        if (router->now_us < replica->resumable_until_us && replica->version == version) {
            return true;
        }
    }
    return false;
}

/* Why the router can't serve the current version; empty: it can, or does not know yet. It must not end in half a character. */
static struct bytes reason_of(const struct router_model *words, const struct proto_view_model *current)
{
    const char *why = words->texts.state == WORDS_READY ? pipeline_fault(words, current, current) : words->texts.why;
    struct bytes reason = bytes_of_text(why != NULL ? why : "");
    while (reason.length > REASON_BYTES_MAX || (reason.length > 0 && reason.data[reason.length - 1] >= 0x80)) {
        reason.length--;
    }
    return reason;
}

/* A router that can't read the old tokenizer either loses nothing by the change, and does not hold it up. */
size_t versions_report(const struct router *router, struct proto_version_report *out, size_t count_max)
{
    const struct proto_view *view = &router->view.now;
    size_t count = 0;
    for (size_t i = 0; i < view->formers_count && count + 2 <= count_max; i++) {
        const struct proto_view_model *former = &view->formers[i], *current = view_model(&router->view, former->name);
        const char *model = name_of(router, former);
        const struct router_model *old = router_words(router, model, former->weights),
                                  *words = router_model(router, model);
        if (is_in_use(router, model, former->version)) {
            out[count++] = (struct proto_version_report){
                .model = former->name, .version = former->version, .use = PROTO_VERSION_IN_USE};
        }
        if (current != NULL && old != NULL && words != NULL && old->texts.state == WORDS_READY &&
            (words->texts.state != WORDS_READY || reason_of(words, current).length > 0)) {
            const bool is_loading = words->texts.state != WORDS_READY && words->texts.why == NULL;
            out[count++] =
                (struct proto_version_report){.model = former->name,
                                              .version = current->version,
                                              .use = is_loading ? PROTO_VERSION_LOADING : PROTO_VERSION_UNREADABLE,
                                              .reason = reason_of(words, current)};
        }
    }
    return count;
}
