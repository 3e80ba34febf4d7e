/* router_shadows: see router_shadows.h. */
#include "router/calls/router_shadows.h"

#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "router/calls/router_own.h"
#include "router/dialects/dialects.h"
#include "router/selection/router_versions.h"
#include "sched/release/sequential_test.h"

enum {
    SHADOWS_MAX = 256, /* of a model, with those whose original still runs */
    RUNNING_MAX = 4,   /* of a model, for each replica of the new version */
    BODY_BYTES_MAX = 4 << 20,
    WAIT_US = 2000000
};

/* ORIGINAL ──▶ WAITING ──▶ RUNNING, and from each to its end. */
enum shadow_state { SHADOW_ORIGINAL, SHADOW_WAITING, SHADOW_RUNNING };

struct shadow {
    struct list node;
    struct shadow_phase *phase;
    enum shadow_state state;
    uint64_t request; /* the original, then the copy */
    uint64_t since_us;
    bool is_scored;
    struct own_request copy;
    struct buf body;
    uint8_t tenant_secret[32];
    struct token_notes notes[SIDE_COUNT];
};

struct shadow_phase {
    struct list node;
    char model[97];
    uint64_t trial;
    bool knows_vocab, has_same_vocab;
    struct list shadows;
    size_t count, running;
    struct proto_rollout_counts counts;
};

static struct shadow_phase *find(const struct router *router, struct bytes model)
{
    LIST_FOR_EACH (node, &router->shadow_phases) {
        struct shadow_phase *phase = LIST_ENTRY(node, struct shadow_phase, node);
        if (bytes_equal(model, bytes_of_text(phase->model))) {
            return phase;
        }
    }
    return NULL;
}

static void drop(struct shadow *shadow)
{
    shadow->phase->count--;
    shadow->phase->running -= shadow->state == SHADOW_RUNNING;
    list_remove(&shadow->node);
    buf_free(&shadow->body);
    mem_free(shadow);
}

static void drop_phase(struct router *router, struct shadow_phase *phase)
{
    LIST_FOR_EACH (node, &phase->shadows) {
        struct shadow *shadow = LIST_ENTRY(node, struct shadow, node);
        own_abandon(router, shadow->request);
        drop(shadow);
    }
    list_remove(&phase->node);
    mem_free(phase);
}

void shadows_close(struct router *router)
{
    LIST_FOR_EACH (node, &router->shadow_phases) {
        drop_phase(router, LIST_ENTRY(node, struct shadow_phase, node));
    }
}

/* Copies that have yet to start; the others are requests. */
static void confine(const struct router *router, struct shadow_phase *phase)
{
    LIST_FOR_EACH (node, &phase->shadows) {
        struct shadow *shadow = LIST_ENTRY(node, struct shadow, node);
        view_confine(&router->view, &shadow->copy.residency);
        if (shadow->state == SHADOW_WAITING && !labels_allow(&router->config.labels, shadow->copy.residency.within)) {
            drop(shadow);
        }
    }
}

void shadows_follow_view(struct router *router)
{
    const struct proto_view *view = &router->view.now;
    LIST_FOR_EACH (node, &router->shadow_phases) {
        struct shadow_phase *phase = LIST_ENTRY(node, struct shadow_phase, node);
        const struct proto_view_rollout *rollout = versions_compared(router, bytes_of_text(phase->model)).rollout;
        if (rollout == NULL || rollout->shadow_permille == 0 || rollout->trial != phase->trial) {
            drop_phase(router, phase);
        } else {
            confine(router, phase);
        }
    }
    for (size_t i = 0; i < view->rollouts_count; i++) {
        const struct proto_view_rollout *rollout = versions_compared(router, view->rollouts[i].model).rollout;
        if (rollout != NULL && rollout->shadow_permille > 0 && find(router, rollout->model) == NULL) {
            struct shadow_phase *phase = mem_new(struct shadow_phase);
            memcpy(phase->model, rollout->model.data, rollout->model.length);
            phase->trial = rollout->trial;
            list_init(&phase->shadows);
            list_push_back(&router->shadow_phases, &phase->node);
        }
    }
}

void shadows_report(const struct router *router, struct proto_rollout_report *report)
{
    const struct shadow_phase *phase = find(router, report->model);
    if (phase != NULL) {
        report->counts = phase->counts;
    }
}

/* ---- the copy */

static void copy_ended(struct router *router, struct request *request, unsigned http_status)
{
    struct shadow *shadow = request->watch.context;
    struct proto_rollout_counts *counts = &shadow->phase->counts;
    const bool is_shed = http_status == 499 || http_status == 503 || http_status == 504;
    (void)router;
    counts->shed += is_shed;
    counts->shadows += !is_shed;
    for (size_t i = 0; http_status == 200 && shadow->is_scored && i < TOKEN_NOTES_MAX; i++) {
        const struct token_note *old = &shadow->notes[SIDE_OTHERS].list[i],
                                *new = &shadow->notes[SIDE_CANDIDATE].list[i];
        if (old->is_known && new->is_known) {
            counts->tokens++;
            counts->agreed += old->first_choice == new->first_choice;
            counts->gap += (double)old->logprob - (double)new->logprob;
        }
    }
    drop(shadow);
}

static void start(struct router *router, struct shadow *shadow, const struct proto_view_model *version)
{
    shadow->copy.version = version;
    shadow->copy.body = buf_bytes(&shadow->body);
    shadow->copy.watch = (struct request_watch){
        .ended = copy_ended, .context = shadow, .notes = shadow->is_scored ? &shadow->notes[SIDE_CANDIDATE] : NULL};
    shadow->request = own_start(router, &shadow->copy);
    if (shadow->request != 0) {
        shadow->state = SHADOW_RUNNING;
        shadow->phase->running++;
        buf_free(&shadow->body);
    }
}

void shadows_tick(struct router *router)
{
    LIST_FOR_EACH (at, &router->shadow_phases) {
        struct shadow_phase *phase = LIST_ENTRY(at, struct shadow_phase, node);
        const struct proto_view_model *version = versions_compared(router, bytes_of_text(phase->model)).new;
        const size_t replicas = versions_replicas(router, version, "");
        const bool clients_wait =
            replicas > 0 && router_model(router, versions_words(router, version)->name)->waiting > 0;
        const size_t most = clients_wait ? 0 : RUNNING_MAX * replicas;
        LIST_FOR_EACH (node, &phase->shadows) {
            struct shadow *shadow = LIST_ENTRY(node, struct shadow, node);
            if (shadow->state == SHADOW_WAITING && phase->running < most) {
                start(router, shadow, version);
            }
            if (shadow->state == SHADOW_WAITING && router->now_us - shadow->since_us >= WAIT_US) {
                phase->counts.shed++;
                drop(shadow);
            }
        }
    }
}

/* ---- the original */

/* A request for the scores of the prompt with the start of its answer. An answer may fill the context, but a prompt may not. */
static void write_scoring(const struct router *router, struct shadow *shadow, const struct stream *stream)
{
    const bool is_full =
        stream->ids.count >= fleet_version_capacity(&router->fleet, stream_model(stream), stream->version, "");
    const size_t count = MIN_OF(stream->ids.count - is_full, (size_t)stream->prompt_tokens + TOKEN_NOTES_MAX);
    buf_append_text(&shadow->body, "{\"model\":");
    json_write_text(&shadow->body, stream->request->model);
    buf_append_text(&shadow->body, ",\"echo\":true,\"logprobs\":1,\"max_tokens\":0,\"prompt\":[");
    for (size_t i = 0; i < count; i++) {
        buf_printf(&shadow->body, "%s%u", i > 0 ? "," : "", stream->ids.data[i]);
    }
    buf_append_text(&shadow->body, "]}");
}

static void original_ended(struct router *router, struct request *request, unsigned http_status)
{
    struct shadow *shadow = request->watch.context;
    if (http_status == 200 && shadow->is_scored) {
        write_scoring(router, shadow, request->streams[0]);
    }
    if (http_status != 200 || request->signals.is_excluded || shadow->body.overflow) {
        drop(shadow);
        return;
    }
    shadow->state = SHADOW_WAITING;
    shadow->request = 0;
    shadow->since_us = router->now_us;
}

static bool has_same_vocab(const struct text_model *one, const struct text_model *other)
{
    const struct vocab *a = one->desc->vocab, *b = other->desc->vocab;
    if (a == NULL || b == NULL) { /* a passed model has none */
        return false;
    }
    size_t i = 0;
    while (a->count == b->count && i < a->count && bytes_equal(a->tokens[i].bytes, b->tokens[i].bytes)) {
        i++;
    }
    return a->count == b->count && i == a->count;
}

static bool can_score(const struct router *router, struct shadow_phase *phase, const struct request *request,
                      const struct comparison *now)
{
    const struct router_model *new = versions_words(router, now->new);
    const char *engine;
    if (!phase->knows_vocab && new != NULL &&new->texts.state == WORDS_READY) {
        phase->knows_vocab = true;
        phase->has_same_vocab = has_same_vocab(request->words, new->texts.words);
    }
    return new != NULL && phase->has_same_vocab && request->asked.kind != OPENAI_EMBEDDING &&
           !request->asked.only_scores && request->asked.questions == NULL && !request->asked.images.are_shown &&
           request->bound.kind == PROTO_GRAMMAR_NONE &&
           (fleet_lacks(&router->fleet, request->host, request->version, &engine) & PROTO_FEATURE_SCORES) == 0 &&
           (fleet_lacks(&router->fleet, request->host, versions_host(router, now->new)->version, &engine) &
            (PROTO_FEATURE_SCORES | PROTO_FEATURE_PROMPT_SCORES)) == 0 &&
           (engine == NULL || engine[0] == '\0'); /* vLLM reserves no memory for a prompt's scores */
}

/* What was made of its body lacks something. */
static bool needs_original(const struct request *request)
{
    return request->asked.rerank.is_asked || request->has_media || request->asked.passed.only != PASSED_NONE;
}

/* The body of another dialect's request was rewritten as one of these. */
static const struct dialect_endpoint *endpoint_of(const struct request *request, bool is_scored)
{
    static const char *const paths[] = {[OPENAI_CHAT] = "/v1/chat/completions",
                                        [OPENAI_COMPLETION] = "/v1/completions",
                                        [OPENAI_EMBEDDING] = "/v1/embeddings"};
    return needs_original(request)
               ? request->endpoint
               : dialects_find_endpoint(bytes_of_text(paths[is_scored ? OPENAI_COMPLETION : request->asked.kind]));
}

void shadows_draw(struct router *router, struct request *request)
{
    struct shadow_phase *phase = request_has_client(request) ? find(router, bytes_of_text(request->model)) : NULL;
    if (phase == NULL) {
        return;
    }
    const struct comparison now = versions_compared(router, bytes_of_text(request->model));
    const uint64_t drawn = hash_xx64(request->answer_id, strlen(request->answer_id), phase->trial) % 1000;
    if (drawn >= now.rollout->shadow_permille || request_version(request) != now.old->version) {
        return;
    }
    if (request->residency.within[0] != '\0' && versions_replicas(router, now.new, request->residency.within) == 0) {
        return;
    }
    if (phase->count == SHADOWS_MAX || request->endpoint->takes_form ||
        (request->has_files && request->body_bytes > BODY_BYTES_MAX)) {
        phase->counts.shed++;
        return;
    }
    struct shadow *shadow = mem_new(struct shadow);
    shadow->phase = phase;
    shadow->request = request->number;
    shadow->is_scored = request->streams_count == 1 && can_score(router, phase, request, &now);
    shadow->copy = (struct own_request){.endpoint = endpoint_of(request, shadow->is_scored),
                                        .tenant_secret = shadow->tenant_secret,
                                        .salt = request->keys.salt,
                                        .residency = request->residency,
                                        .seed = request->seed,
                                        .wall_s = request->wall_s};
    memcpy(shadow->tenant_secret, request->keys.tenant_secret, sizeof(shadow->tenant_secret));
    buf_init(&shadow->body, BODY_BYTES_MAX);
    list_push_back(&phase->shadows, &shadow->node);
    phase->count++;
    request->watch = (struct request_watch){.ended = original_ended, .context = shadow};
    /* Each version gets it once, which is a canary of one half. */
    request->signals.canary = (struct signals_canary){.trial = phase->trial, .share_ppm = SEQUENTIAL_SHARE_ALL / 2};
    shadow->copy.canary = request->signals.canary;
    shadow->copy.canary.is_candidate = true;
    if (shadow->is_scored) {
        shadow->notes[SIDE_OTHERS].from = shadow->notes[SIDE_CANDIDATE].from = request->streams[0]->prompt_tokens;
        request->watch.notes = &shadow->notes[SIDE_OTHERS];
    } else {
        const struct openai_request *asked = &request->asked;
        json_write_value(&shadow->body,
                         needs_original(request) && asked->original != NULL ? asked->original : asked->root);
    }
}
