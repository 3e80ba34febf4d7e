/* stream: see stream.h. */
#include "router/request/stream.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "router/openai/openai_pipeline.h"
#include "router/request/next_turn.h"
#include "router/request/spans.h"

enum { STREAM_TEXT_BYTES_MAX = 64 << 20, PRIORITY_HIGHEST = 4 /* of new streams */ };

void stream_move(struct stream *stream, enum stream_state to, uint64_t now_us)
{
    enum { END = 1U << STREAM_FINISHED };
    static const unsigned allowed[] = {
        [STREAM_NEW] = 1U << STREAM_WAITING | END,
        [STREAM_WAITING] = 1U << STREAM_FOLLOWING | 1U << STREAM_SUBMITTED | 1U << STREAM_PARKED | END,
        [STREAM_FOLLOWING] = 1U << STREAM_WAITING | 1U << STREAM_PARKED | END,
        [STREAM_SUBMITTED] =
            1U << STREAM_STREAMING | 1U << STREAM_WAITING | 1U << STREAM_PARKED | 1U << STREAM_ENDING | END,
        [STREAM_STREAMING] = 1U << STREAM_WAITING | 1U << STREAM_PARKED | 1U << STREAM_ENDING | END,
        [STREAM_PARKED] = 1U << STREAM_WAITING | END,
        [STREAM_ENDING] = END,
        [STREAM_FINISHED] = 0,
    };
    static const enum span_part parts[] = {
        [STREAM_WAITING] = SPAN_ROUTE,    [STREAM_SUBMITTED] = SPAN_PREFILL, [STREAM_STREAMING] = SPAN_DECODE,
        [STREAM_FOLLOWING] = SPAN_FOLLOW, [STREAM_PARKED] = SPAN_PARK,       [STREAM_ENDING] = SPAN_DECODE,
        [STREAM_FINISHED] = SPAN_END,
    };
    CHECK((allowed[stream->state] & 1U << to) != 0);
    stream->request->streams_waiting += to == STREAM_WAITING;
    stream->request->streams_waiting -= stream->state == STREAM_WAITING;
    stream->state = to;
    stream->since_us = now_us;
    if (to == STREAM_FOLLOWING || to == STREAM_PARKED || to == STREAM_FINISHED) {
        fair_leave(&stream->hold.seat);
    }
    story_moved(stream, now_us);
    spans_enter(stream->request->spans, stream->choice, parts[to],
                stream->replica != NULL ? stream->replica->name : NULL, now_us);
}

struct stream *stream_new(struct request *request, size_t choice, struct ids *prompt, bool takes_ids)
{
    enum { CHOICE_SHIFT = 48 }; /* requests' numbers stay below */
    struct stream *stream = mem_new(struct stream);
    list_init(&stream->node);
    list_init(&stream->queue.node);
    list_init(&stream->on_replica);
    list_init(&stream->hold.node);
    list_init(&stream->shared.in_flight);
    stream->request = request;
    stream->version = request->version;
    stream->choice = choice;
    stream->abilities = STREAM_RESUME | STREAM_PAUSE | (request->hedges ? STREAM_HEDGE : 0U);
    stream->number = request->number | (uint64_t)choice << CHOICE_SHIFT;
    stream->ids = *prompt;
    stream->borrows_ids = !takes_ids;
    if (takes_ids) {
        *prompt = (struct ids){0};
    }
    buf_init(&stream->text, STREAM_TEXT_BYTES_MAX);
    return stream;
}

void stream_free(struct stream *stream)
{
    CHECK(stream->replica == NULL);
    list_remove(&stream->node);
    list_remove(&stream->queue.node);
    fair_leave(&stream->hold.seat);
    list_remove(&stream->shared.in_flight);
    if (!stream->borrows_ids) {
        ids_free(&stream->ids);
    }
    route_chain_free(&stream->chain);
    stop_free(stream->stop);
    buf_free(&stream->text);
    parts_free(&stream->parts);
    parts_free(&stream->said);
    flaws_free(&stream->flaws);
    logprobs_free(&stream->logprobs);
    ids_free(&stream->closing);
    mem_free(stream->tool_names);
    passed_state_free(&stream->passed);
    json_free(stream->details);
    mem_free(stream->vector);
    mem_free(stream);
}

const char *stream_model(const struct stream *stream)
{
    return stream->request->host;
}

uint64_t stream_fingerprint(const struct stream *stream)
{
    return openai_fingerprint(stream->replica->cache_salt, stream->request->files_mark);
}

bool stream_on_replica(const struct stream *stream)
{
    return stream->state == STREAM_SUBMITTED || stream->state == STREAM_STREAMING || stream->state == STREAM_ENDING;
}

static void enter(struct stream *stream, struct replica *replica)
{
    CHECK(stream->replica == NULL);
    stream->replica = replica;
    stream->version = replica->version;
    stream->weights_id =
        replica->weights_id != 0 || stream_new_tokens(stream) == 0 ? replica->weights_id : stream->weights_id;
    list_push_back(&replica->streams, &stream->on_replica);
    replica->streams_count++;
    replica->streams_unproven++;
    stream->failover.harmless = false;
}

void stream_expect(struct stream *stream, uint64_t uncached_tokens)
{
    stream->hold.tokens = uncached_tokens;
    stream->hold.cached_tokens = stream->ids.count - MIN_OF(uncached_tokens, stream->ids.count);
}

void stream_enter_replica(struct stream *stream, struct replica *replica, uint64_t load_tokens)
{
    enter(stream, replica);
    stream->submit = replica->submits + 1;
    stream->load_tokens = load_tokens;
    route_load_sent(&replica->load, stream->submit, load_tokens);
}

void stream_change_replica(struct stream *stream, struct replica *replica)
{
    stream_leave_replica(stream);
    enter(stream, replica);
    stream->epoch = stream->hedge.epoch;
    stream->attempt = stream->hedge.attempt;
    stream->submit = stream->hedge.submit;
    stream->load_tokens = stream->hedge.load_tokens;
    stream->hedge.link = 0;
}

void stream_computed(struct stream *stream)
{
    route_load_done(&stream->replica->load, stream->submit, stream->load_tokens);
    stream->load_tokens = 0;
    hold_left(&stream->hold);
}

void stream_leave_replica(struct stream *stream)
{
    if (stream->replica != NULL) {
        stream_computed(stream);
        list_remove(&stream->on_replica);
        stream->replica->streams_count--;
        stream->replica->streams_unproven -= !stream->failover.harmless;
        stream->replica = NULL;
    }
}

void stream_cancel(const struct stream *stream, struct router_actions *actions)
{
    if (stream->replica != NULL && stream->replica->state >= REPLICA_ATTACHING) {
        const struct proto_cancel message = {.stream = stream->number, .attempt = stream->attempt};
        actions_send(actions, stream->replica->link, PROTO_CANCEL, &message);
    }
}

void stream_expose(struct stream *stream, unsigned deaths)
{
    struct request_failover *failover = &stream->request->failover;
    failover->deaths = MAX_OF(failover->deaths, deaths);
    failover->exposed += !stream->failover.is_exposed;
    stream->failover.is_exposed = true;
    stream->failover.is_cleared = false;
}

bool stream_fit(struct stream *stream, const struct fleet *fleet, struct openai_error *error)
{
    const uint64_t capacity =
        fleet_version_capacity(fleet, stream_model(stream), stream->version, stream_within(stream));
    return stream->request->path->fit(stream, capacity, error);
}

/* Tool calls and thinking are looked for in chats only; calls only where there are tools. */
static void begin_parts(struct stream *stream)
{
    const struct openai_request *asked = &stream->request->asked;
    const struct text_model *words = stream->request->words;
    const struct openai_tools *tools = &asked->tools;
    struct parts_options options = {.reasoning = text_model_reasoning(words, asked)};
    options.reasoning_open = text_model_thinks(words, options.reasoning, &stream->ids);
    if (tools->choice != OPENAI_CHOOSE_NONE) {
        stream->tool_names = mem_new_array(struct bytes, tools->count);
        for (size_t i = 0; i < tools->count; i++) {
            stream->tool_names[i] = tools->tools[i].name;
        }
        options.toolcall = (struct toolcall_options){
            .format = text_model_calls(words, asked),
            .calls_max = tools->parallel ? 0 : 1,
            .names = stream->tool_names,
            .names_count = tools->count,
            .types = tools->types,
            .either = asked->format.kind != PROTO_GRAMMAR_NONE,
            .forced = tools->choice >= OPENAI_CHOOSE_REQUIRED,
        };
    }
    stream->shows_marks = options.reasoning != REASONING_NONE || options.toolcall.format != TOOLCALL_NONE;
    stop_skip_thoughts(stream->stop, options.reasoning, options.reasoning_open);
    parts_init(&stream->parts, &options);
}

/* The prompt stands before the answer; ids as the text that they are. */
static void echo(struct stream *stream)
{
    const struct request *request = stream->request;
    const struct openai_prompt *prompt = &request->asked.prompts[stream->choice / request->asked.best_of];
    struct buf text;
    buf_init(&text, STREAM_TEXT_BYTES_MAX);
    if (prompt->ids == NULL && request->asked.truncation.tokens == 0) {
        buf_append_bytes(&text, prompt->text);
    } else {
        struct detok detok;
        detok_init(&detok, request->words->tokenizer, false);
        for (size_t i = 0; i < stream->ids.count; i++) {
            detok_push(&detok, stream->ids.data[i], &text);
        }
        detok_finish(&detok, &text);
    }
    parts_push(&stream->parts, buf_bytes(&text));
    buf_free(&text);
    if (request->asked.scores > 0) { /* nothing comes before the first token that could foretell it */
        logprobs_add_first(&stream->logprobs, request->words->desc->vocab, stream->ids.data[0]);
        stream->prompt_scored = 1;
    }
}

bool stream_begin_text(struct stream *stream, struct openai_error *error)
{
    const struct openai_request *asked = &stream->request->asked;
    struct error why = {0};
    if (stream->choice > 0) {
        stream->stop = stop_share(stream->request->streams[0]->stop);
    } else if (stop_new(asked->stop, asked->stop_count, &stream->stop, &why) != STATUS_OK) {
        stream->stop = NULL;
        return openai_fail(error, 400, "invalid_value", "stop", "Invalid 'stop': %.300s", why.text);
    }
    if (stream->request->words->tokenizer != NULL) {
        detok_init(&stream->detok, stream->request->words->tokenizer, asked->kind == OPENAI_COMPLETION);
        stream->goes_on =
            stream->request->streams_count == 1 && next_turn_is_likely(asked, stream->request->body_bytes);
    }
    begin_parts(stream);
    parts_init(&stream->said, &(struct parts_options){0});
    if (asked->scores > 0) {
        logprobs_init(&stream->logprobs, asked->kind);
        const struct dialect *dialect = stream->request->answer.dialect; /* `shoal run` has none */
        stream->logprobs.names_by_id = asked->names_by_id;
        stream->logprobs.has_ids = dialect != NULL && dialect->scores_have_ids;
    }
    return true;
}

void stream_take_prompt(struct stream *stream)
{
    if (stream->borrows_ids) {
        const uint32_t *prompt = stream->ids.data;
        stream->ids.capacity =
            MIN_OF(stream->ids.count + MIN_OF((size_t)stream->max_tokens, stream->ids.count / 8), stream->ids.max);
        stream->ids.data = mem_new_array(uint32_t, stream->ids.capacity);
        memcpy(stream->ids.data, prompt, stream->ids.count * sizeof(*prompt));
        stream->borrows_ids = false;
    }
    if (stream->request->asked.echo) {
        echo(stream);
    }
}

size_t stream_weight(const struct stream *stream)
{
    const struct request *request = stream->request;
    const size_t bytes = (stream_body(stream) != NULL ? stream_body(stream)->bytes.length : 0) +
                         request->bound.source.length +
                         request->sizes.echo_bytes / openai_request_prompts(&request->asked);
    return stream->ids.count + request->prediction.count + 4 * request->asked.sampling.biases_count + bytes / 4;
}

/* The best answers are known by their tokens' log-probabilities. */
static uint32_t scores_of(const struct openai_request *asked)
{
    return asked->best_of > asked->n ? MAX_OF(asked->scores, 1U) : asked->scores;
}

const char *stream_within(const struct stream *stream)
{
    return stream->request->residency.within;
}

struct fleet_need stream_need(struct stream *stream)
{
    const uint64_t asked_ms = stream->request->asked.first_token_ms;
    const double target_s = asked_ms > 0 ? (double)asked_ms / 1e3 : (double)stream->request->target_us / 1e6;
    const bool needs_room = stream->request->path->reserves_ahead && stream->request->asked.kind != OPENAI_EMBEDDING;
    return (struct fleet_need){
        .model = stream->request->host,
        .within = stream_within(stream),
        .weights = stream->request->weights,
        .weights_id = stream_new_tokens(stream) > 0 ? stream->weights_id : 0,
        .version = stream->version,
        .has_begun = stream_new_tokens(stream) > 0,
        .retired = stream->replica != NULL && stream->replica->is_retired && replica_open(stream->replica)
                       ? stream->replica
                       : NULL,
        .stream = stream->number,
        .chain = &stream->chain,
        .ids = stream->ids.data,
        .ids_count = stream->ids.count,
        .image_tokens = stream->request->image_tokens,
        .capacity_tokens = (uint64_t)stream->prompt_tokens + (needs_room ? stream->max_tokens : 0),
        .class_id = stream->class_id,
        .first_s = stream_new_tokens(stream) == 0 ? stream->request->asked.first_token_ms / 1e3 : 0,
        .late_s = stream_new_tokens(stream) == 0 ? target_s : 0,
        .features =
            (scores_of(&stream->request->asked) > 0 ? PROTO_FEATURE_SCORES : 0U) |
            (stream->request->asked.pipeline.keeps_norm ||
                     openai_pipeline_unpooled(stream->request->words, &stream->request->asked, stream->choice) > 0
                 ? PROTO_FEATURE_POOLING
                 : 0U) |
            (stream->request->asked.images.are_shown ? PROTO_FEATURE_IMAGES : 0U) | stream->features |
            (stream->request->adapter.path != NULL ? PROTO_FEATURE_ADAPTERS : 0U),
        .pins = stream->request->pins.prefixes.count > 0,
        .cache_key = stream->request->keys.blocks,
        .adapter = stream->request->adapter.path != NULL ? stream->request->adapter.digest : NULL,
        .adapter_bytes = stream->request->adapter.bytes,
        .not_links = stream->failover.refused_links,
        .not_links_count = stream->failover.refused_count,
        .alone = stream_is_suspect(stream) ? stream : NULL,
        .last_place = stream->request->failover.losses[0].place,
        .not_place = stream->request->failover.barred_place,
        .is_confined = stream->request->failover.block_us != 0 && !stream->failover.is_cleared,
    };
}

struct prospect stream_prospect(struct stream *stream, const struct fleet *fleet)
{
    const struct fleet_need need = stream_need(stream);
    return fleet_prospect(fleet, &need);
}

struct proto_submit stream_question(const struct stream *stream)
{
    const struct request *request = stream->request;
    const struct openai_sampling *sampling = &request->asked.sampling;
    const struct bound *bound = &request->bound;
    const struct passed_body *body = stream_body(stream);
    return (struct proto_submit){
        .ids = stream->ids.data,
        .ids_count = stream->prompt_tokens,
        .prompt_tokens = stream->prompt_tokens,
        .body_digest = body != NULL ? bytes_of(body->digest, sizeof(body->digest)) : (struct bytes){0},
        .images = request->asked.images.are_shown ? request->asked.images.count : 0,
        .image_placeholder = request->asked.images.are_shown ? request->words->image.placeholder : 0,
        .sampling = {.temperature = sampling->temperature,
                     .top_k = sampling->top_k,
                     .top_p = sampling->top_p,
                     .min_p = sampling->min_p,
                     .seed = request->seed,
                     .is_unseeded = !sampling->has_seed,
                     .presence_penalty = sampling->presence_penalty,
                     .frequency_penalty = sampling->frequency_penalty,
                     .repetition_penalty = sampling->repetition_penalty,
                     .min_tokens = sampling->min_tokens},
        .stop_ids = sampling->stop_ids,
        .stop_ids_count = sampling->stop_ids_count,
        .biases = sampling->biases,
        .biases_count = sampling->biases_count,
        .choice = stream->choice % request->asked.best_of,
        .cache_key = bytes_of(request->keys.salted, sizeof(request->keys.salted)),
        .adapter =
            bytes_of(request->adapter.digest, request->adapter.path != NULL ? sizeof(request->adapter.digest) : 0),
        .adapter_path = bytes_of_text(request->adapter.path != NULL ? request->adapter.path : ""),
        .ignore_eos = sampling->ignore_eos,
        .grammar = bound->kind,
        .grammar_source = buf_bytes(&bound->source),
        .grammar_from = bound->kind != PROTO_GRAMMAR_NONE ? stream->prompt_tokens : 0,
        .grammar_trigger = bound->trigger,
        .grammar_trigger_leads = bound->leads,
        .grammar_space = bound->space,
        .scores = scores_of(&request->asked),
        .unpooled = openai_pipeline_unpooled(request->words, &request->asked, stream->choice),
        .keeps_norm = request->asked.pipeline.keeps_norm,
        .scores_prompt = request->asked.echo && request->asked.scores > 0,
        .pins = (struct proto_pin *)
                    request->pins.prefixes.list, /* the answer is the same, but a kept one would pin nothing */
        .pins_count = request->pins.prefixes.count,
        .pins_permille = request->pins.prefixes.count > 0 ? request->pins.permille : 0,
    };
}

/* The client reads each token, or the router may have to end or steer the answer at one. */
static bool needs_each_token(const struct stream *stream)
{
    const struct openai_request *asked = &stream->request->asked;
    return asked->stream || asked->stop_count > 0 || asked->thinking_budget > 0 ||
           stream->parts.toolcall.options.calls_max > 0;
}

struct proto_submit stream_submission(const struct stream *stream, const struct fleet_choice *choice)
{
    const struct request *request = stream->request;
    struct proto_submit submit = stream_question(stream);
    submit.stream = stream->number;
    submit.attempt = stream->attempt;
    submit.epoch = stream->epoch;
    submit.scores = MAX_OF(submit.scores, request->watch.notes != NULL ? 2U : 0U); /* with the first choice */
    submit.ids_count = stream->ids.count;
    submit.max_tokens = stream->copies.prefills ? (uint32_t)stream_new_tokens(stream) + 1 : stream->max_tokens;
    submit.class_id = stream->class_id == stream->replica->class_id ? stream->class_id : 0;
    submit.priority = PRIORITY_HIGHEST + stream->hold.seat.claim.tier -
                      (stream_new_tokens(stream) > 0);       /* a text that has begun is in a hurry */
    submit.holders = (struct proto_holder *)choice->holders; /* the encoder only reads */
    submit.holders_count = choice->holders_count;
    submit.prediction = request->prediction.data;
    submit.prediction_count = request->prediction.count;
    submit.takes_groups = !needs_each_token(stream);
    submit.alone = stream_is_suspect(stream);
    submit.traceparent = bytes_of_text(request->access.trace.own);
    submit.tracestate = bytes_of_text(request->access.trace.state);
    return submit;
}

bool stream_awaits(const struct stream *stream, const struct replica *replica, uint64_t epoch, uint64_t attempt)
{
    return stream_on_replica(stream) && stream->replica == replica && stream->epoch == epoch &&
           stream->attempt == attempt;
}

static bool is_stop_id(const struct openai_sampling *sampling, uint32_t id)
{
    size_t i = 0;
    while (i < sampling->stop_ids_count && sampling->stop_ids[i] != id) {
        i++;
    }
    return i < sampling->stop_ids_count;
}

/* A stop id ends the stream, and is no part of the text. Stop strings count only where the answer may end. */
static void take_id(struct stream *stream, uint32_t id, struct buf *scratch)
{
    if (is_stop_id(&stream->request->asked.sampling, id)) {
        return;
    }
    buf_clear(scratch);
    stream->detok.show_control =
        stream->shows_marks && text_model_is_mark(stream->request->words, id, stream->parts.toolcall.options.format,
                                                  stream->parts.reasoning.format);
    stream->detok.show_control |=
        stream->request->asked.shows_specials && !text_model_is_end(stream->request->words, id);
    detok_push(&stream->detok, id, scratch);
    buf_clear(&stream->text);
    if (stream_new_tokens(stream) <= stream->request->asked.sampling.min_tokens) {
        stop_pass(stream->stop, buf_bytes(scratch), &stream->text);
    } else {
        stop_push(stream->stop, buf_bytes(scratch), &stream->text);
    }
    if (stream->request->asked.shows_stop) {
        buf_append_bytes(&stream->text, stop_matched(stream->stop));
    }
    bool thought = parts_reasoning(&stream->parts);
    parts_push(&stream->parts, buf_bytes(&stream->text));
    stream->reasoning_tokens += thought || parts_reasoning(&stream->parts);
    if (parts_awaits_text(&stream->parts)) {
        if (stream->text_from == 0) {
            logprobs_drop(&stream->logprobs); /* what came so far was the start of the opening tag */
        }
        stream->text_from = stream->ids.count;
    }
}

enum stream_took stream_take(struct stream *stream, uint64_t position, const uint32_t *ids, size_t count)
{
    if (position > stream->ids.count) {
        return STREAM_GAP;
    }
    stream->abilities &= count > 0 ? ~(unsigned)STREAM_HEDGE : ~0U;
    struct buf scratch;
    buf_init(&scratch, STREAM_TEXT_BYTES_MAX);
    enum stream_took took = STREAM_TOOK;
    /* Beyond max_tokens nothing is taken, whatever an engine sends. */
    size_t end = (size_t)stream->prompt_tokens + stream->max_tokens;
    for (size_t i = stream->ids.count - position; i < count && took == STREAM_TOOK && stream->ids.count < end; i++) {
        const uint32_t id = thinking_budget_steer(stream, ids[i]);
        if (ids_push(&stream->ids, id) != STATUS_OK) {
            break;
        }
        if (stream->request->asked.only_scores) {
            continue;
        }
        take_id(stream, id, &scratch);
        if (stop_hit(stream->stop) || parts_done(&stream->parts)) {
            took = STREAM_STOPPED;
        } else if (id != ids[i]) {
            took = STREAM_STEERED;
        }
    }
    buf_free(&scratch);
    return took;
}

void stream_flush(struct stream *stream, const char *reason)
{
    if (stream->request->words->tokenizer == NULL) { /* its text came in parts */
        return;
    }
    if (!stop_hit(stream->stop)) {
        struct buf scratch;
        buf_init(&scratch, STREAM_TEXT_BYTES_MAX);
        buf_clear(&stream->text);
        detok_finish(&stream->detok, &scratch);
        stop_push(stream->stop, buf_bytes(&scratch), &stream->text);
        stop_finish(stream->stop, &stream->text);
        parts_push(&stream->parts, buf_bytes(&stream->text));
        buf_free(&scratch);
    }
    parts_finish(&stream->parts, !stop_hit(stream->stop) && strcmp(reason, "length") == 0);
}

const char *stream_finish_reason(const struct stream *stream, const char *reason)
{
    if (stop_hit(stream->stop) || parts_done(&stream->parts)) {
        reason = "stop";
    }
    /* A call that was asked for by name is what the client expects anyway: the public API says "stop" then. */
    const bool calls = parts_calls(&stream->parts) > 0 && stream->request->asked.tools.choice != OPENAI_CHOOSE_NAMED;
    return calls && strcmp(reason, "stop") == 0 && !deltas_break_off(&stream->passed.deltas) ? "tool_calls" : reason;
}

/* Only the server knows how long a passed prompt is, and some servers stop a few tokens before the context's end. */
static bool has_filled_context(const struct stream *stream)
{
    enum { SLACK_TOKENS = 8 };
    const struct openai_request *asked = &stream->request->asked;
    if (stream->max_tokens != asked->max_tokens && !stream->request->purchase.is_on) {
        return true;
    }
    return stream->completion_tokens < stream->max_tokens &&
           stream_input_tokens(stream) + stream->completion_tokens + SLACK_TOKENS >= asked->context_tokens;
}

struct openai_choice stream_choice(struct stream *stream, size_t index)
{
    const bool has_scores = stream->request->asked.scores > 0;
    return (struct openai_choice){
        .index = index,
        .parts = &stream->parts,
        .logprobs = has_scores ? &stream->logprobs : NULL,
        .finish = stream->finish,
        .ids = {stream->request->asked.returns_ids ? stream->ids.data : NULL, stream->prompt_tokens,
                stream->request->asked.only_scores ? stream->prompt_tokens : stream->ids.count, &stream->ids_written},
        .stop = stream->passed.stop.length > 0 ? stream->passed.stop : stop_matched(stream->stop),
        .is_full = stream->finish != NULL && !stream->money.is_lacking && has_filled_context(stream)};
}

void stream_find_flaws(struct stream *stream)
{
    flaws_read(&stream->flaws, &stream->request->asked, &stream->parts);
    flaws_finish(&stream->flaws, &stream->request->asked, &stream->parts,
                 stream->money.is_lacking ? NULL : stream->finish);
}

double stream_mean_logprob(const struct stream *stream)
{
    return stream->logprobs_sum / (double)MAX_OF(stream_new_tokens(stream), (uint64_t)1);
}

uint64_t stream_new_tokens(const struct stream *stream)
{
    return stream->ids.count - stream->prompt_tokens;
}

uint64_t stream_input_tokens(const struct stream *stream)
{
    const struct passed_body *body = stream_body(stream);
    return body != NULL ? body->input_tokens : stream->prompt_tokens + stream->request->image_tokens;
}

struct passed_body *stream_body(const struct stream *stream)
{
    const struct request_passed *passed = &stream->request->passed;
    return passed->bodies != NULL ? &passed->bodies[stream->choice % passed->count]
                                  : NULL; /* several prompts have one stream each */
}

uint64_t stream_call_cost_max(const struct stream *stream)
{
    const struct request *request = stream->request;
    const uint64_t output = request->asked.kind == OPENAI_EMBEDDING ? 0 : request->purchase.limit_tokens;
    return request->purchase.is_on ? provider_cost_max(&request->purchase.price, stream_body(stream)->input_max, output)
                                   : 0;
}

bool stream_may_leave(const struct stream *stream, enum failover_cause cause)
{
    const enum failover_step step = failover_decide(stream->abilities, cause, stream->failover.used);
    return step == FAILOVER_RESTARTS || step == FAILOVER_RESUMES;
}

bool stream_can(const struct stream *stream, unsigned abilities)
{
    return (stream->abilities & abilities) != 0;
}

bool stream_has_one_answer(const struct stream *stream)
{
    const struct openai_request *asked = &stream->request->asked;
    const bool has_scores = asked->scores > 0 || asked->best_of > asked->n;
    return asked->kind == OPENAI_EMBEDDING || (!asked->only_scores && !has_scores && asked->thinking_budget == 0 &&
                                               (asked->sampling.temperature == 0 || asked->sampling.has_seed));
}

bool stream_is_suspect(const struct stream *stream)
{
    const struct request_failover *failover = &stream->request->failover;
    return (failover->deaths >= STREAM_SUSPECT_DEATHS || failover->is_watched) && !stream->failover.is_cleared;
}

bool stream_is_over(const struct stream *stream)
{
    return stream->state == STREAM_FINISHED || stream->request->state == REQUEST_OVER;
}

const char *stream_ended_by_ids(const struct stream *stream)
{
    const uint64_t made = stream_new_tokens(stream);
    const struct openai_sampling *sampling = &stream->request->asked.sampling;
    const uint32_t last = made > 0 ? stream->ids.data[stream->ids.count - 1] : 0;
    if (made > 0 &&
        (is_stop_id(sampling, last) || (!sampling->ignore_eos && text_model_is_end(stream->request->words, last)))) {
        return "stop";
    }
    return made >= stream->max_tokens ? "length" : NULL;
}

/* A passed prompt has stand-ins for its IDs, so their share stands for that of its tokens. */
uint64_t stream_billed_tokens(const struct stream *stream)
{
    const uint64_t input = stream_input_tokens(stream), own_ids = stream->prompt_tokens - stream->usage.shared_ids;
    if (stream->usage.shared_ids == 0) {
        return input;
    }
    if (stream_body(stream) == NULL) {
        return own_ids;
    }
    const uint64_t counted = stream->usage.counted_input > 0 ? stream->usage.counted_input : input;
    return input - MIN_OF(input, counted - counted * own_ids / stream->prompt_tokens);
}

uint64_t stream_billed_cached(const struct stream *stream, uint64_t cached_tokens)
{
    const uint64_t input = stream_input_tokens(stream), free_tokens = input - stream_billed_tokens(stream);
    return MAX_OF(MIN_OF(cached_tokens, input), free_tokens) - free_tokens;
}
