/* router_probes: see router_probes.h. */
#include "router/streams/router_probes.h"

#include <math.h>

#include "base/array.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/rng.h"
#include "router/openai/answer/openai_embeddings.h"
#include "router/streams/router_passed.h"

/* Any language model is sure how this goes on, so other servers' rounding does not change the answer. */
#define PROMPT "a b c d e f g h i j k"

#define PROBE_STREAM (UINT64_C(1) << 46) /* above the numbers of clients' requests, and below the router's own */

enum {
    PROMPT_TOKENS = PREFIX_BLOCK_TOKENS - CHECKUP_TOKENS,
    SPEED_PROMPT_TOKENS_MAX = 4096,
    SPEED_TOKENS = 10,
    PADDING_BYTES = 20000, /* more than two jumbo frames */
    PRIORITY = 4,          /* as the highest tier */
    JUDGE_US = 250000,
    UNRECEIVED_US = 5000000,
    OVERTAKEN_US = 10000000,
    UNANSWERED_US = 120000000,
    FINDINGS_MAX = 1024
};

/* ---- one probe */

/* False: the router can't read the model's tokenizer, or has not yet. */
static bool write_prompt(const struct router *router, const struct replica *replica, size_t count, struct ids *ids,
                         bool *embeds)
{
    const struct router_model *model = router_words(router, replica->model, replica->weights);
    if (model == NULL || model->texts.state != WORDS_READY) {
        return false;
    }
    const struct text_model *words = model->texts.words;
    *embeds = words->desc->pooling != MODEL_POOLING_NONE;
    if (words->tokenizer == NULL) {
        return ids_push(ids, 0) == STATUS_OK; /* the proxy has its request */
    }
    if (tokenizer_encode_prompt(words->tokenizer, BYTES_LITERAL(PROMPT), ids, &(struct error){0}) != STATUS_OK) {
        return false;
    }
    const size_t letters = ids->count = MIN_OF(ids->count, count);
    struct rng rng; /* a longer prompt is new each time, since some servers' caches have no salt */
    rng_init(&rng, router->config.incarnation + router->now_us);
    while (letters > 0 && count > PROMPT_TOKENS && ids->count < count) {
        CHECK(ids_push(ids, ids->data[rng_below(&rng, letters)]) == STATUS_OK);
    }
    return letters > 0;
}

static size_t usual_prompt_tokens(const struct router_model *model, const struct replica *replica)
{
    const uint64_t most = MIN_OF(replica->capacity_tokens / 2, (uint64_t)SPEED_PROMPT_TOKENS_MAX);
    return MAX_OF(MIN_OF((uint64_t)model->traffic.computed_tokens, most), (uint64_t)PROMPT_TOKENS);
}

static void send_probe(struct router *router, const struct router_model *model, struct replica *replica,
                       enum checkup_probe kind)
{
    static const uint8_t padding[PADDING_BYTES], key[32];
    const bool is_timed = kind == PROBE_SPEED;
    struct replica_probe *probe = &replica->probe;
    struct ids ids;
    bool embeds;
    ids_init(&ids, SPEED_PROMPT_TOKENS_MAX);
    if (!write_prompt(router, replica, is_timed ? usual_prompt_tokens(model, replica) : PROMPT_TOKENS, &ids, &embeds)) {
        ids_free(&ids);
        return;
    }
    *probe = (struct replica_probe){.trial = {.kind = kind, .sent_us = router->now_us},
                                    .attempt = probe->attempt + 1,
                                    .submit = ++replica->submits,
                                    .step = replica->step};
    const uint64_t tokens = is_timed ? SPEED_TOKENS : CHECKUP_TOKENS;
    const struct proto_submit message = {.stream = PROBE_STREAM,
                                         .attempt = probe->attempt,
                                         .epoch = replica->epoch,
                                         .ids = ids.data,
                                         .ids_count = ids.count,
                                         .prompt_tokens = ids.count,
                                         .max_tokens = embeds ? 1 : tokens,
                                         .cache_key = bytes_of(key, sizeof(key)),
                                         .priority = PRIORITY,
                                         .scores = replica->engine[0] == '\0' && !embeds,
                                         .sampling = {.is_unseeded = true},
                                         .is_probe = true,
                                         .record = bytes_of(padding, sizeof(padding))};
    replica_send(replica, &(struct residency){0}, PROTO_SUBMIT, &message, router->actions);
    ids_free(&ids);
}

static void end_probe(struct router *router, struct replica *replica, enum checkup_outcome outcome)
{
    checkup_probed(&replica->checkup, &replica->probe.trial, outcome, router->probes.routers, router->now_us);
    metric_add(router->metrics.probes, 1);
    replica->probe.trial.kind = PROBE_NONE;
}

static void take_tokens(struct replica_probe *probe, const struct proto_stream_tokens *tokens)
{
    struct checkup_answer *answer = &probe->trial.answer;
    probe->trial.waited_us += tokens->waited_told;
    if (tokens->piece.length > 0) {
        passed_note_probe(answer, tokens->piece);
        probe->count = 1;
    }
    for (size_t i = 0; i < tokens->ids_count && probe->count < CHECKUP_TOKENS; i++) {
        const struct bytes scores = i < tokens->scores_count ? tokens->scores[i].logprobs : BYTES_LITERAL("");
        answer->ids[probe->count++] = tokens->ids[i] + 1;
        answer->bits = hash_xx64(scores.data, scores.length, answer->bits + tokens->ids[i]);
    }
}

/* In place of each token stands the position of the largest value in a part of the embedding. */
static void take_vector(struct checkup_answer *answer, struct bytes embedding)
{
    size_t length = 0;
    float *vector = openai_vector_read(embedding, &length);
    for (size_t i = 0; vector != NULL && i < length; i++) {
        uint32_t *largest = &answer->ids[i % CHECKUP_TOKENS];
        *largest = *largest == 0 || vector[i] > vector[*largest - 1] ? (uint32_t)i + 1 : *largest;
    }
    answer->bits = hash_xx64(embedding.data, embedding.length, 0);
    mem_free(vector);
}

static bool is_awaited(const struct replica *replica, uint64_t stream, uint64_t attempt)
{
    return stream == PROBE_STREAM && attempt == replica->probe.attempt;
}

static void hear_of_probe(struct router *router, struct replica *replica, const struct proto_message *message)
{
    static const enum checkup_outcome outcomes[] = {[PROTO_FINISH_STOP] = CHECKUP_ANSWERED,
                                                    [PROTO_FINISH_LENGTH] = CHECKUP_ANSWERED,
                                                    [PROTO_FINISH_CANCELLED] = CHECKUP_VOID,
                                                    [PROTO_FINISH_FAULT] = CHECKUP_FAULT};
    const struct proto_finished *finished = &message->any.finished;
    const struct proto_refused *refused = &message->any.refused;
    for (size_t i = 0; message->opcode == PROTO_TOKENS && i < message->any.tokens.streams_count; i++) {
        const struct proto_stream_tokens *tokens = &message->any.tokens.streams[i];
        if (is_awaited(replica, tokens->stream, tokens->attempt)) {
            take_tokens(&replica->probe, tokens);
        }
    }
    if (message->opcode == PROTO_FINISHED && is_awaited(replica, finished->stream, finished->attempt)) {
        if (finished->embedding.length > 0) {
            take_vector(&replica->probe.trial.answer, finished->embedding);
        }
        end_probe(router, replica, outcomes[finished->reason]);
    } else if (message->opcode == PROTO_REFUSED && is_awaited(replica, refused->stream, refused->attempt)) {
        end_probe(router, replica, refused->elsewhere ? CHECKUP_VOID : CHECKUP_REFUSED);
    }
}

/* An engine counts a submit with its next step. One that has it may keep it waiting behind long streams. A probe
 * that a server has dropped must not stay open: the proxy would rate the server as if it computed that prompt all the time. */
static void watch_probe(struct router *router, struct replica *replica)
{
    const struct replica_probe *probe = &replica->probe;
    const bool is_lost = replica->load.report.submits_end <= probe->submit && replica->isolated <= 1 &&
                         replica->load_us >= probe->trial.sent_us + UNRECEIVED_US &&
                         (replica->running == 0 || replica->step > probe->step + 1);
    const bool is_dropped = replica->engine[0] != '\0' && !replica->load.report.has_all_streams && probe->count == 0 &&
                            replica->hold.served_us > probe->trial.sent_us + OVERTAKEN_US;
    if (is_lost || is_dropped || router->now_us >= probe->trial.sent_us + UNANSWERED_US) {
        const struct proto_cancel message = {.stream = PROBE_STREAM, .attempt = probe->attempt};
        actions_send(router->actions, replica->link, PROTO_CANCEL, &message);
        end_probe(router, replica, is_lost ? CHECKUP_LOST : CHECKUP_VOID);
    }
}

static void step_probe(struct router *router, const struct router_model *model, struct replica *replica)
{
    const bool has_credit = replica->submits_end == 0 || replica->submits + 1 < replica->submits_end;
    const enum checkup_probe kind = checkup_wants(&replica->checkup, router->now_us);
    if (!replica_is_up(replica) || router->ending) {
        return;
    }
    if (replica->probe.trial.kind != PROBE_NONE) {
        watch_probe(router, replica);
    } else if (kind != PROBE_NONE && has_credit && replica->alone == NULL &&
               (kind == PROBE_ANSWER || hold_is_idle(&replica->hold))) {
        send_probe(router, model, replica, kind);
    }
}

/* ---- findings */

static void describe(const struct router *router, const struct router_model *model, struct replica *replica)
{
    const struct proto_view_model *entry = view_model(&router->view, bytes_of_text(model->name));
    const struct cost_model *cost = &replica->load.report.cost;
    const uint64_t tokens = usual_prompt_tokens(model, replica);
    struct checkup *checkup = &replica->checkup;
    checkup->is_up = replica_is_up(replica);
    checkup->takes_probes = entry != NULL && !entry->never_probes && (replica->features & PROTO_FEATURE_PROBES) != 0 &&
                            replica->capacity_tokens >= 2 * (uint64_t)PREFIX_BLOCK_TOKENS;
    checkup->slowdown = (double)replica->slowdown_percent / 100;
    checkup->place = replica->place;
    checkup->version = replica->version;
    checkup->class_id = replica->engine[0] == '\0' ? replica->class_id : 0;
    checkup->request_s = cost_prefill_s(cost, 0, tokens) +
                         fmax(model->traffic.answer_tokens, 1) * (cost->base_s + cost_decode_s(cost, 1, tokens));
}

/* A hello begins a channel, and the last one has taken its probe along. */
static void greet(struct router *router, struct replica *replica)
{
    const struct router_model *model = router_model(router, replica->model);
    const uint64_t every_us = CHECKUP_EVERY_S * UINT64_C(1000000);
    const bool was_probed = replica->probe.trial.kind != PROBE_NONE;
    if (replica->checked_incarnation == replica->incarnation) {
        checkup_note(&replica->checkup, SYMPTOM_FAILURE, router->now_us);
        if (was_probed) {
            end_probe(router, replica, CHECKUP_LOST);
        }
    } else { /* a probe that kills engines must not kill each new one at once */
        checkup_restart(&replica->checkup, router->now_us + (was_probed ? every_us : 0));
        replica->probe.trial.kind = PROBE_NONE;
    }
    replica->checked_incarnation = replica->incarnation;
    replica->checked_hellos = replica->hellos;
    if (model != NULL) {
        describe(router, model, replica);
        step_probe(router, model, replica);
    }
}

void probes_hear(struct router *router, struct replica *replica, const struct proto_message *message)
{
    if (replica->checked_hellos != replica->hellos) {
        greet(router, replica);
    } else if (replica->probe.trial.kind != PROBE_NONE) {
        hear_of_probe(router, replica, message);
    }
}

static void judge_model(struct router *router, const struct router_model *model)
{
    ARRAY(struct checkup *) all = {0};
    FLEET_FOR_EACH (replica, &router->fleet, model->name) {
        describe(router, model, replica);
        *ARRAY_PUSH(&all) = &replica->checkup;
    }
    checkup_judge(all.items, all.count, router->now_us);
    ARRAY_FREE(&all);
    FLEET_FOR_EACH (replica, &router->fleet, model->name) {
        replica_apply_sickness(replica);
        step_probe(router, model, replica);
    }
}

void probes_tick(struct router *router)
{
    if (router->now_us < router->probes.due_us) {
        return;
    }
    router->probes.due_us = router->now_us + JUDGE_US;
    LIST_FOR_EACH (node, &router->models) {
        const struct router_model *model = LIST_ENTRY(node, struct router_model, node);
        if (model == router_model(router, model->name)) {
            judge_model(router, model);
        }
    }
}

void probes_report(const struct router *router, struct proto_router_report *out)
{
    ARRAY(struct proto_finding) findings = {0};
    LIST_FOR_EACH (node, &router->fleet.replicas) {
        const struct replica *replica = LIST_ENTRY(node, struct replica, node);
        const struct checkup_finding *finding = &replica->checkup.finding;
        /* A router that can't reach a replica would never see it recover. */
        const bool is_informed = replica_is_up(replica) || (finding->is_proven && finding->evidence[0] != '\0');
        if (finding->cause == SICKNESS_NONE || !is_informed || findings.count + 2 > FINDINGS_MAX) {
            continue;
        }
        struct proto_finding told = {.replica = bytes_of_text(replica->name),
                                     .epoch = replica->epoch,
                                     .sickness = finding->cause,
                                     .is_proven = checkup_is_sick(&replica->checkup),
                                     .evidence = bytes_of_text(finding->evidence)};
        *ARRAY_PUSH(&findings) = told;
        if (finding->lesser_cause != SICKNESS_NONE) {
            told.sickness = finding->lesser_cause;
            told.is_proven = true;
            *ARRAY_PUSH(&findings) = told;
        }
    }
    out->findings = findings.items;
    out->findings_count = findings.count;
}
