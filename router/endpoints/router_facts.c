/* router_facts: see router_facts.h. */
#include "router/endpoints/router_facts.h"

#include <inttypes.h>
#include <math.h>
#include <string.h>

#include "base/format.h"
#include "base/utf8.h"
#include "proto/settings.h"
#include "router/core/router_counts.h"
#include "router/core/router_replies.h"
#include "router/core/router_waits.h"
#include "router/endpoints/router_models.h"
#include "router/fleet/fleet_index.h"
#include "router/selection/router_regions.h"
#include "router/selection/router_signals.h"
#include "text/chat/toolcall_detect.h"

void facts_health(struct router *router, const struct router_event *event, const struct api_call *call)
{
    if (router->view.now.index == 0) {
        struct openai_error error;
        openai_unavailable(&error, 1, "The router has no view of the cluster yet.");
        replies_refuse(router, event, call, &error);
        return;
    }
    struct buf body;
    buf_init(&body, PROTO_FRAME_BYTES_MAX);
    buf_printf(&body, "{\"status\":\"ok\",\"view_index\":%" PRIu64 ",\"replicas_serving\":%zu,\"open_requests\":%zu}",
               router->view.now.index, router->fleet.serving, router->admit.used[ADMIT_PLACES]);
    replies_ok(router, event, "application/json", &body);
}

/* Whether it has a tokenizer for the model, of any of its versions. */
static bool has_tokenizer(const struct router *router, const char *name)
{
    const struct router_model *current = router_model(router, name);
    if (current != NULL && current->texts.state == WORDS_READY) {
        return true;
    }
    LIST_FOR_EACH (node, &router->models) {
        const struct router_model *model = LIST_ENTRY(node, struct router_model, node);
        if (model->texts.state == WORDS_READY && strcmp(model->name, name) == 0) {
            return true;
        }
    }
    return false;
}

/* The gravest first. */
enum trouble {
    TROUBLE_TOKENIZER,
    TROUBLE_PIPELINE,
    TROUBLE_LEGACY,
    TROUBLE_CALLS,
    TROUBLE_FOLDER,
    TROUBLE_OLD,
    TROUBLES
};

static bool has_unreadable_calls(const struct router *router, const struct router_model *model)
{
    const struct text_model *words = model->texts.words;
    if (model->texts.state != WORDS_READY || words->template == NULL ||
        !template_names(words->tool_template != NULL ? words->tool_template : words->template, "tools") ||
        words->toolcall != TOOLCALL_NONE || words->desc->pooling != MODEL_POOLING_NONE) {
        return false;
    }
    const struct proto_view_model *entry = view_model(&router->view, bytes_of_text(model->name));
    return entry != NULL && entry->weights == model->weights &&
           (entry->tool_format.length == 0 || bytes_is(entry->tool_format, "auto"));
}

/* What would be refused of a new model, and takes its files or its server to tell. */
static const char *old_fault(const struct router *router, const struct router_model *model)
{
    const struct proto_view_model *entry = view_model(&router->view, bytes_of_text(model->name));
    if (entry == NULL || entry->is_strict || model->texts.state != WORDS_READY) {
        return NULL;
    }
    if (sentence_guesses_pooling(model->texts.words->desc) && !settings_name_pooling(entry)) {
        return SENTENCE_POOLING_CURE;
    }
    const bool is_shared = entry->tenants_count != 1 && router->view.now.tenants_count > 1;
    return is_shared && settings_sharing(entry) == SETTINGS_SHARES_IMAGES && model->texts.words->has_vision
               ? SETTING_SHARING_CURE
               : NULL;
}

/* Why the model has that trouble; NULL: it doesn't. An operator who has chosen the legacy pipeline is not warned of it. */
static const char *trouble_of(const struct router *router, const struct router_model *model, enum trouble trouble)
{
    if (trouble == TROUBLE_TOKENIZER) {
        return model->texts.why; /* also while it tries again */
    }
    if (trouble == TROUBLE_CALLS) {
        return has_unreadable_calls(router, model) ? TOOLCALL_UNREADABLE : NULL;
    }
    if (trouble == TROUBLE_OLD) {
        return old_fault(router, model);
    }
    if (trouble == TROUBLE_FOLDER) {
        return model->texts.state == WORDS_READY ? model->texts.words->refusal : NULL;
    }
    if (model->texts.state != WORDS_READY || model->texts.words->desc->sentence == NULL) {
        return NULL;
    }
    const struct proto_view_model *entry = view_model(&router->view, bytes_of_text(model->name));
    if (entry == NULL || entry->weights != model->weights ||
        settings_are_legacy(entry, entry) != (trouble == TROUBLE_LEGACY) ||
        bytes_equal(entry->embedding_pipeline, BYTES_LITERAL("legacy"))) {
        return NULL;
    }
    const char *fault = sentence_fault(model->texts.words->desc, settings_are_foreign(entry));
    return fault != NULL || trouble == TROUBLE_PIPELINE ? fault : model->texts.words->difference;
}

/* The gravest trouble in [from, to), unless `out` has a warning already. */
static void warn_of_models(const struct router *router, enum trouble from, enum trouble to, char *out, size_t out_size)
{
    static const char *const texts[TROUBLES][2] = {
        [TROUBLE_TOKENIZER] = {"can't read the tokenizer of", ""},
        [TROUBLE_PIPELINE] = {"can't serve", ""},
        [TROUBLE_CALLS] = {"can't parse the tool calls of", ""},
        [TROUBLE_FOLDER] = {"does not follow the folder of", ""},
        [TROUBLE_OLD] = {"needs a decision for", ""},
        [TROUBLE_LEGACY] = {
            "keeps the output of 0.3.0 for",
            " until `shoal model set --embedding-pipeline` says full (then index again) or legacy; it ignores"}};
    for (enum trouble trouble = from; trouble < to && out[0] == '\0'; trouble++) {
        const struct router_model *first = NULL;
        size_t others = 0;
        char more[48] = "";
        LIST_FOR_EACH (node, &router->models) {
            const struct router_model *model = LIST_ENTRY(node, struct router_model, node);
            if (trouble_of(router, model, trouble) != NULL) {
                others += first != NULL;
                first = first != NULL ? first : model;
            }
        }
        if (others > 0) {
            (void)format_into(more, sizeof(more), " and %zu more", others);
        }
        if (first != NULL) {
            (void)format_into(out, out_size, "%s %s%s%s: %s", texts[trouble][0], first->name, more, texts[trouble][1],
                              trouble_of(router, first, trouble));
        }
    }
}

void facts_warn(const struct router *router, char *out, size_t out_size)
{
    out[0] = '\0';
    warn_of_models(router, TROUBLE_TOKENIZER, TROUBLE_CALLS, out, out_size);
    if (out[0] == '\0') {
        (void)format_into(out, out_size, "%s", regions_warning(router));
    }
    if (out[0] == '\0' && shares_local_owners(&router->shares) > 0) {
        (void)format_into(out, out_size,
                          "takes a fixed part of the rate limits of %zu keys and tenants, since it shares at most %d "
                          "with other routers",
                          shares_local_owners(&router->shares), SHARES_OWNERS_MAX);
    }
    if (out[0] == '\0' && router->fleet.sampled > 0) {
        (void)format_into(out, out_size,
                          "knows only a sample of the cache on %zu of %zu replicas, and may miss short prefixes: "
                          "raise --prefix-index-mib from %zu",
                          router->fleet.sampled, router->fleet.by_name.count, router->config.index_bytes_max >> 20);
    }
    warn_of_models(router, TROUBLE_CALLS, TROUBLES, out, out_size);
    while (!utf8_valid(bytes_of_text(out))) { /* it was cut within a character, or a path is not UTF-8 */
        out[strlen(out) - 1] = '\0';
    }
}

/* Without a key, only the models that every tenant has are known. */
static bool is_hidden(const struct router *router, const struct proto_view_key *key, const char *model)
{
    static const struct proto_view_key nobody;
    return !view_key_may_use(key != NULL ? key : &nobody, view_model(&router->view, bytes_of_text(model)));
}

/* Why a balancer should send requests elsewhere; NULL: nothing speaks against this router. */
static const char *why_not_ready(const struct router *router, const char *model, bool hides_model)
{
    if (router->view.now.index == 0) {
        return "The router has no view of the cluster yet.";
    }
    if (router->ending && !router->succeeded) {
        return "The router is shutting down.";
    }
    if (router_keys_are_stale(router)) {
        return "The router is out of contact with the cluster's coordinators.";
    }
    if (router->meter.book->head.is_in_memory) {
        return "The router can't write its usage journal; `shoal status` says why.";
    }
    if (model[0] == 0) {
        return NULL;
    }
    const struct proto_view_model *entry = view_model(&router->view, bytes_of_text(model));
    const struct proto_view_model *host = view_host(&router->view, entry);
    if (host != NULL && host != entry) {
        entry = host;
        model = ((const struct router_model *)map_get(&router->models_by_name, host->name))->name;
    }
    const bool wakes = entry != NULL && entry->rest != PROTO_REST_AWAKE; /* only if requests get here */
    if (hides_model || (!wakes && fleet_prospect_of(&router->fleet, model, "").when < PROSPECT_FULL)) {
        return "No replica of the model is ready.";
    }
    return has_tokenizer(router, model) ? NULL
                                        : "The router has not loaded the model's tokenizer; `shoal status` says why.";
}

void facts_ready(struct router *router, const struct router_event *event, const struct api_call *call)
{
    char model[97];
    struct openai_error error;
    if (!api_parameter(call->query, "model", model, sizeof(model))) {
        openai_fail(&error, 400, "invalid_value", "model", "Invalid 'model': not a valid model name.");
        replies_refuse(router, event, call, &error);
        return;
    }
    if (model[0] != '\0' && call->caller.key == NULL && router->config.is_exposed) {
        /* A stranger learns no name. Refusing instead would take every router out of a balancer that probes without a key. */
        actions_add_header(router->actions, event->target, "x-shoal-ignored: model");
        model[0] = '\0';
    }
    const char *why = why_not_ready(router, model, is_hidden(router, call->caller.key, model));
    if (why != NULL) {
        openai_unavailable(&error, 1, "%s", why);
        replies_refuse(router, event, call, &error);
        return;
    }
    struct buf body;
    buf_init(&body, PROTO_FRAME_BYTES_MAX);
    buf_append_text(&body, "{\"status\":\"ready\"}");
    replies_ok(router, event, "application/json", &body);
}

void facts_for_dialect(struct router *router, const struct router_event *event, const struct api_call *call)
{
    const enum dialect_task task = call->endpoint->task;
    char called[97], model[97] = "";
    struct openai_error error;
    if (task == DIALECT_MODEL_READY) {
        const struct proto_view_model *entry = models_named(router, call, called, &error);
        if (entry == NULL) {
            replies_refuse(router, event, call, &error);
            return;
        }
        (void)format_into(model, sizeof(model), "%.*s", (int)entry->name.length, (const char *)entry->name.data);
    }
    const char *why = task == DIALECT_READY || task == DIALECT_MODEL_READY ? why_not_ready(router, model, false) : NULL;
    if (why != NULL) {
        openai_unavailable(&error, 1, "%s", why);
        replies_refuse(router, event, call, &error);
        return;
    }
    struct buf body;
    buf_init(&body, PROTO_FRAME_BYTES_MAX);
    call->dialect->fact(&body, task, task == DIALECT_MODEL_READY ? called : router->config.version);
    replies_ok(router, event, "application/json", &body);
}

void facts_version(struct router *router, const struct router_event *event, const struct api_call *call)
{
    (void)call;
    struct buf body;
    buf_init(&body, PROTO_FRAME_BYTES_MAX);
    buf_append_text(&body, "{\"version\":");
    json_write_text(&body, router->config.version);
    buf_append_u8(&body, '}');
    replies_ok(router, event, "application/json", &body);
}

/* Sets streams_begun of every replica; returns how many wait for one. */
static size_t count_streams(struct router *router)
{
    size_t waiting = 0, held[HOLD_REASONS] = {0};
    LIST_FOR_EACH (node, &router->fleet.replicas) {
        LIST_ENTRY(node, struct replica, node)->streams_begun = 0;
    }
    LIST_FOR_EACH (node, &router->streams) {
        const struct stream *stream = LIST_ENTRY(node, struct stream, node);
        if (stream->replica != NULL && stream_new_tokens(stream) > 0) {
            stream->replica->streams_begun++;
        }
        waiting += stream->state == STREAM_WAITING;
        held[stream->hold.reason] += stream->state == STREAM_WAITING;
    }
    for (size_t reason = HOLD_BACKLOG; reason < HOLD_REASONS; reason++) {
        metric_set(router->metrics.held[reason], (double)held[reason]);
    }
    return waiting;
}

void facts_print_metrics(struct router *router, uint64_t now_us, struct buf *out)
{
    metric_set(router->metrics.open, (double)router->admit.used[ADMIT_PLACES]);
    metric_set(router->metrics.serving, (double)router->fleet.serving);
    metric_set(router->metrics.local_limits, (double)shares_local_owners(&router->shares));
    metric_set(router->metrics.view_index, (double)router->view.now.index);
    metric_set(router->metrics.contact_age,
               router->fresh_us != 0 ? (double)(now_us - router->fresh_us) / 1e6 : INFINITY);
    LIST_FOR_EACH (node, &router->models) {
        router_count_chats(router, LIST_ENTRY(node, struct router_model, node));
    }
    metric_set(router->metrics.waiting, (double)count_streams(router));
    waits_set_gauges(router);
    fleet_index_set_metrics(&router->fleet, router->config.metrics);
    metrics_print(router->config.metrics, out);
    totals_print(&router->meter.totals, out);
    signals_print(router, out);
    fleet_print(&router->fleet, out);
}

void facts_metrics(struct router *router, const struct router_event *event, const struct api_call *call)
{
    if (router->config.metrics_apart || router->config.is_exposed) {
        struct openai_error error;
        openai_fail(&error, 404, "unknown_url", NULL,
                    "This router serves its metrics only at the address of its --metrics.");
        replies_refuse(router, event, call, &error);
        return;
    }
    struct buf body;
    buf_init(&body, PROTO_STATE_BYTES_MAX);
    facts_print_metrics(router, router->now_us, &body);
    replies_ok(router, event, "text/plain; version=0.0.4", &body);
}
