/* router_resume: see router_resume.h. */
#include "router/calls/router_resume.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "router/admission/router_limits.h"
#include "router/admission/router_money.h"
#include "router/admission/router_room.h"
#include "router/admission/router_usage.h"
#include "router/calls/router_gates.h"
#include "router/core/router_replies.h"
#include "router/request/record.h"
#include "router/request/resume_state.h"
#include "router/selection/router_aliases.h"
#include "router/selection/router_signals.h"
#include "router/streams/router_ends.h"
#include "router/streams/router_queue.h"

enum {
    SUBMIT_BYTES_MAX = 64 << 20,
    ASKS_MAX = 1 << 20, /* more links than are dialled while a request seeks */
    ANSWER_US = 500000, /* an engine that has not answered by then does not count */
    COME_US = 3000000,  /* those that this router has yet to reach */
    WORDS_US = 10000000 /* the model's texts */
};

/* ---- who has it? */

static void say_unknown(struct bytes id, struct openai_error *error)
{
    openai_fail(error, 404, "stream_not_found", NULL,
                "There is no stream `%.*s` to resume: it is unknown, or ended more than a minute ago.",
                (int)MIN_OF(id.length, 64U), (const char *)id.data);
}

static void fail_unknown(struct router *router, struct request *request)
{
    struct openai_error error;
    say_unknown(bytes_of_text(request->answer_id), &error);
    ends_refuse(router, request, &error);
}

/* The replicas that may have it, from NULL to NULL. */
static const struct replica *next_keeper(const struct fleet *fleet, const struct resume *resume,
                                         const struct replica *last)
{
    if (resume->host[0] != '\0') {
        const struct replica *first = fleet_first(fleet, resume->host);
        return last != NULL ? replica_next(last, first) : first;
    }
    struct list *node = last != NULL ? last->node.next : fleet->replicas.next;
    return node != &fleet->replicas ? LIST_ENTRY(node, struct replica, node) : NULL;
}

/* Each engine that may have it, as soon as it is there. */
static void ask_engines(struct router *router, struct request *request, const struct proto_view_key *key)
{
    struct resume *resume = request->resume;
    const struct proto_stream_ask message = {
        .ask = request->number, .names = bytes_of(resume->names, sizeof(resume->names)), .look = resume->is_wrong};
    for (const struct replica *replica = NULL; (replica = next_keeper(&router->fleet, resume, replica)) != NULL;) {
        if (replica->state < REPLICA_SERVING || (replica->features & PROTO_FEATURE_KEEPS) == 0 ||
            !view_key_may_reach(&router->view, key, bytes_of_text(replica->model)) ||
            !replica_is_within(replica, request->residency.within) ||
            map_get_u64(&resume->asks, replica->link) != NULL) {
            continue;
        }
        struct resume_ask *ask = mem_new(struct resume_ask);
        ask->link = replica->link;
        CHECK(map_put_u64(&resume->asks, ask->link, ask) == STATUS_OK);
        replica_send(replica, &request->residency, PROTO_STREAM_ASK, &message, router->actions);
    }
}

static bool awaits_answers(const struct router *router, const struct resume *resume)
{
    void *value;
    for (size_t at = 0; map_next(&resume->asks, &at, NULL, &value);) {
        const struct resume_ask *ask = value;
        const struct replica *replica = fleet_of_link(&router->fleet, ask->link);
        if (!ask->is_answered && replica != NULL && replica->state >= REPLICA_SERVING) {
            return true;
        }
    }
    return false;
}

/* The last router may have had a newer view, in which a replica that still loads here was ready. */
static bool awaits_engines(const struct router *router, const struct resume *resume)
{
    for (const struct replica *replica = NULL; (replica = next_keeper(&router->fleet, resume, replica)) != NULL;) {
        const bool is_coming = replica->wants_dial || replica->view_state == PROTO_REPLICA_PLACED;
        if (is_coming || replica->state == REPLICA_DIALLING || replica->state == REPLICA_ATTACHING) {
            return true;
        }
    }
    return false;
}

static struct resume_found *first_found(struct resume *resume)
{
    size_t i = 0;
    while (i < EVENT_IDS_CHOICES_MAX && !resume->found[i].is_there) {
        i++;
    }
    return i < EVENT_IDS_CHOICES_MAX ? &resume->found[i] : NULL;
}

/* ---- going on */

/* False: the model is not there any more, or not for the key: it is as if nobody had the stream. */
static bool settle(struct router *router, struct request *request, const struct record_stream *record,
                   const struct view_caller *caller)
{
    const struct proto_view_model *entry = view_model(&router->view, record->model);
    if (entry == NULL || (entry->base.length > 0) != (request->adapter.path != NULL) ||
        !(view_key_may_use(caller->key, entry) || view_answers_to(caller->key, entry, request->answer.model))) {
        return false;
    }
    request_set_model(request, entry);
    meter_admit(&request->account, caller, entry);
    aliases_note_name(router, request, entry, request->answer.model);
    meter_name_alias(&request->account, request->access.alias);
    money_admit(router, request, caller);
    limits_admit(router, request, caller);
    request->keys.salt = request_salt_of(request, first_found(request->resume)->submit.cache_key);
    request_set_keys(request, view_host(&router->view, entry));
    return true;
}

static void open_streams(struct router *router, struct request *request, const struct resume_found *first,
                         const struct record_stream *record)
{
    struct ids prompt;
    ids_init(&prompt, TEXT_MODEL_IDS_MAX);
    for (size_t i = 0; i < first->submit.prompt_tokens; i++) {
        CHECK(ids_push(&prompt, first->submit.ids[i]) == STATUS_OK); /* a submit has no more */
    }
    request_open(request, &prompt);
    for (size_t i = 0; i < request->streams_count; i++) {
        struct stream *stream = request->streams[i];
        stream->prompt_tokens = (uint32_t)first->submit.prompt_tokens;
        stream->max_tokens = record->max_tokens;
        stream->weights_id = record->weights_id;
        list_push_back(&router->streams, &stream->node);
        CHECK(map_put_u64(&router->streams_by_number, stream->number, stream) == STATUS_OK);
    }
}

/* One id more, as if it came from an engine. False: a stop string ends the answer with it. */
static bool take(struct router *router, struct stream *stream, uint32_t id)
{
    const enum stream_took took = stream_take(stream, stream->ids.count, &id, 1);
    usage_output(router, stream, stream_new_tokens(stream));
    if (stream->parts.count > 0 || !stream->begun) {
        ends_write(router, stream);
    }
    return took != STREAM_STOPPED;
}

/* Where log-probabilities are told, a token's come with it from an engine only. All events up to the client's last one
 * are written without them, since it has those; except in dialects that repeat all with the text's end. */
static uint64_t replayed_tokens(const struct stream *stream, uint64_t told)
{
    const struct request *request = stream->request;
    const uint64_t had = request->events.had[stream->choice].tokens;
    return request->asked.scores == 0                 ? told
           : request->answer.dialect->scores_per_text ? 0
                                                      : MIN_OF(told, had > 0 ? had - 1 : 0);
}

static void skip_scores(struct stream *stream, uint32_t id)
{
    const float none = 0;
    if (stream->request->asked.scores > 0 && !parts_awaits_text(&stream->parts)) {
        logprobs_add(&stream->logprobs, stream->request->words->desc->vocab,
                     &(struct logprobs_token){.count = 1, .ids = &id, .logprobs = &none});
    }
}

/* What the engine made while nobody listened is new here: it is paid for, and counted. */
static void take_ahead(struct router *router, struct stream *stream, const uint32_t *ids, size_t count)
{
    for (size_t i = 0; i < count && stream->state == STREAM_WAITING; i++) {
        const bool goes_on = take(router, stream, ids[i]);
        const char *ended = goes_on ? stream_ended_by_ids(stream) : "stop";
        if (ended != NULL) {
            ends_finish(router, stream, ended, stream_new_tokens(stream));
        } else if (!money_goes_on(router, stream)) {
            list_remove(&stream->queue.node);
            money_park(router, stream);
        } else if (stream->ids.data[stream->ids.count - 1] != ids[i]) { /* its thinking budget has ended */
            return;
        }
    }
}

static void go_on(struct router *router, struct stream *stream, const struct resume_found *found, uint64_t told)
{
    const struct proto_submit *submit = &found->submit;
    const size_t known = found->is_there ? submit->ids_count - submit->prompt_tokens : 0;
    const size_t count = known + found->made_count;
    uint32_t *ids = mem_new_array(uint32_t, count);
    if (found->is_there) {
        memcpy(ids, submit->ids + submit->prompt_tokens, known * sizeof(*ids));
        memcpy(ids + known, found->made, found->made_count * sizeof(*ids));
        stream->attempt = (uint32_t)found->attempt;
        stream->class_id = found->class_id;
        (void)snprintf(stream->copies.holder, sizeof(stream->copies.holder), "%s", found->replica);
        stream->copies.holder_blocks = (submit->prompt_tokens + count - 1) / PREFIX_BLOCK_TOKENS;
    }
    stream->usage.output_counted = told;
    stream->money.covered = (uint32_t)told;
    const size_t replayed = MIN_OF(count, replayed_tokens(stream, told));
    bool goes_on = true;
    for (size_t i = 0; i < replayed && goes_on; i++) {
        skip_scores(stream, ids[i]);
        goes_on = take(router, stream, ids[i]);
    }
    if (goes_on) {
        queue_enter(router, stream);
        if (stream->request->asked.scores == 0) {
            take_ahead(router, stream, ids + replayed, count - replayed);
        }
    } else {
        ends_finish(router, stream, "stop", stream_new_tokens(stream));
    }
    mem_free(ids);
}

/* Its prompt is paid for once a token of any of its answers was told. */
static bool take_counted(struct request *request, const struct record_stream *record)
{
    struct resume *resume = request->resume;
    struct stream *first = request->streams[0];
    uint64_t cached_told = record->cached_told;
    for (size_t i = 0; i < request->streams_count; i++) {
        const uint64_t had = request->events.had[i].tokens;
        resume->told[i] = MIN_OF(MAX_OF(resume->told[i], had), (uint64_t)request->streams[i]->max_tokens);
        first->usage.prompt_counted = first->usage.prompt_counted || resume->told[i] > 0;
        cached_told = cached_told != 0 ? cached_told : resume->found[i].cached_told;
    }
    first->usage.prompt_known = cached_told > 0;
    first->usage.prompt_cached = cached_told > 0 ? MIN_OF(cached_told - 1, (uint64_t)first->prompt_tokens) : 0;
    request->account.is_known = first->usage.prompt_counted;
    return first->usage.prompt_counted;
}

static void start(struct router *router, struct request *request, const struct record_stream *record)
{
    struct resume *resume = request->resume;
    LOG_I("router", "stream_resumed", "id=%s answers=%zu position=%" PRIu32 " told=%" PRIu64 " req=%s",
          request->answer_id, request->streams_count, request->events.had[0].tokens, resume->told[0],
          log_quoted(request->access.id));
    metric_add(router->metrics.taken_over, 1);
    request->state = REQUEST_OPEN;
    if (!take_counted(request, record)) {              /* nobody has heard a word of it */
        gates_enter(router, request, GATE_LIMITS + 1); /* the last router has taken it that far */
        return;
    }
    request->is_started = true;
    ends_begin(router, request);
    for (size_t i = 0; i < request->streams_count && request->state == REQUEST_OPEN; i++) {
        go_on(router, request->streams[i], &resume->found[i], resume->told[i]);
    }
}

/* The request as the last router had it. False: it is over. */
static bool restore(struct router *router, struct request *request, const struct view_caller *caller)
{
    const struct resume_found *first = first_found(request->resume);
    struct record_stream *record = &request->resume->record;
    if (request->record != NULL) {
        return true;
    }
    if (!record_read(request, &first->submit, record)) {
        LOG_W("router", "record_refused", "id=%s replica=%s req=%s", request->answer_id, first->replica,
              log_quoted(request->access.id));
        fail_unknown(router, request);
        return false;
    }
    if (!settle(router, request, record, caller)) {
        fail_unknown(router, request);
        return false;
    }
    return true;
}

static void begin(struct router *router, struct request *request)
{
    const struct record_stream *record = &request->resume->record;
    const struct router_model *model = router_words(router, request->host, request->weights);
    struct openai_error error;
    if (model != NULL && model->texts.state == WORDS_LOADING && router->now_us - request->arrived_us < WORDS_US) {
        return; /* this router has only just begun */
    }
    if (model == NULL || model->texts.state != WORDS_READY || !model->texts.request_path->may_change_router) {
        openai_unavailable(&error, ROUTER_RETRY_AFTER_S, "The router can't read the model's tokenizer.");
        ends_refuse(router, request, &error);
        return;
    }
    request->words = text_model_hold(model->texts.words);
    request->path = model->texts.request_path;
    request_settle_answer(request);
    open_streams(router, request, first_found(request->resume), record);
    if (request->events.choices != request->streams_count) { /* the client did not say where it was */
        event_ids_begin(&request->events, request->answer_id, request->keys.tenant_secret, request->streams_count);
    }
    for (size_t i = 0; i < request->streams_count; i++) {
        if (!stream_begin_text(request->streams[i], &error)) {
            ends_refuse(router, request, &error);
            return;
        }
        stream_take_prompt(request->streams[request->streams_entered++]);
    }
    start(router, request, record);
}

static void fail_wrong(struct router *router, struct request *request)
{
    struct openai_error error;
    openai_fail(&error, 400, "invalid_value", "Last-Event-ID",
                "Invalid header 'Last-Event-ID': no event of the stream `%s` had this id.", request->answer_id);
    ends_refuse(router, request, &error);
}

/* Goes on as soon as all that may have the stream have answered. */
static void judge(struct router *router, struct request *request)
{
    struct view_caller caller;
    struct resume *resume = request->resume;
    const uint64_t since_us = router->now_us - request->arrived_us;
    if (!view_caller_by_hash(&router->view, request->key_hash, (uint64_t)request->wall_s, &caller)) {
        fail_unknown(router, request);
        return;
    }
    ask_engines(router, request, caller.key);
    const bool is_found = first_found(resume) != NULL;
    if ((awaits_answers(router, resume) && since_us < ANSWER_US) ||
        (!is_found && awaits_engines(router, resume) && since_us < COME_US)) {
        return;
    }
    if (!is_found) {
        fail_unknown(router, request);
    } else if (resume->is_wrong) {
        fail_wrong(router, request);
    } else if (restore(router, request, &caller)) {
        begin(router, request);
    }
}

void resume_tick(struct router *router)
{
    LIST_FOR_EACH (node, &router->requests) {
        struct request *request = LIST_ENTRY(node, struct request, node);
        if (request->state == REQUEST_SEEKING) {
            judge(router, request);
        }
    }
}

/* ---- events */

/* The longest copy is the one to go on with; what any of them was told counts. */
static void take_found(struct resume *resume, size_t choice, const struct replica *replica,
                       const struct proto_stream_kept *message)
{
    struct resume_found *found = &resume->found[choice],
                        other = {.is_there = true, .cached_told = message->cached_told};
    struct proto_message submit;
    struct error error;
    arena_init(&other.memory, SUBMIT_BYTES_MAX);
    const struct bytes frame =
        bytes_of(arena_dup(&other.memory, message->submit.data, message->submit.length), message->submit.length);
    if (frame.data == NULL || proto_decode(frame, &other.memory, &submit, &error) != STATUS_OK ||
        submit.opcode != PROTO_SUBMIT || submit.any.submit.prompt_tokens > submit.any.submit.ids_count) {
        LOG_W("router", "kept_refused", "replica=%s", replica->name);
        arena_free(&other.memory);
        return;
    }
    resume->told[choice] = MAX_OF(resume->told[choice], message->told);
    other.submit = submit.any.submit;
    other.made_count = message->ids_count;
    other.made = arena_dup(&other.memory, message->ids, message->ids_count * sizeof(*message->ids));
    other.attempt = other.submit.attempt;
    other.class_id = other.submit.class_id != 0 ? other.submit.class_id : replica->class_id;
    (void)snprintf(other.replica, sizeof(other.replica), "%s", replica->name);
    if (other.made == NULL ||
        (found->is_there && found->submit.ids_count + found->made_count >= other.submit.ids_count + other.made_count)) {
        arena_free(&other.memory);
        return;
    }
    arena_free(&found->memory);
    *found = other;
}

void resume_kept(struct router *router, const struct replica *replica, const struct proto_stream_kept *message)
{
    struct request *request = map_get_u64(&router->requests_by_number, message->ask);
    struct resume_ask *ask = request != NULL && request->state == REQUEST_SEEKING
                                 ? map_get_u64(&request->resume->asks, replica->link)
                                 : NULL;
    if (ask == NULL) {
        return;
    }
    for (size_t i = 0; i < EVENT_IDS_CHOICES_MAX; i++) {
        if (bytes_equal(message->name, bytes_of(request->resume->names[i], RECORD_NAME_BYTES))) {
            take_found(request->resume, i, replica, message);
        }
    }
    if (message->name.length == 0 && !ask->is_answered) {
        ask->is_answered = true;
        if (++request->resume->answers == request->resume->asks.count) { /* if one is lost, the tick goes on */
            judge(router, request);
        }
    }
}

/* False: it is not an answer's id. */
static bool read_id(struct bytes text, char *out, size_t out_size)
{
    bool is_id = api_unescape(text, out, out_size) && out[0] != '\0';
    for (const char *at = out; is_id && *at != '\0'; at++) {
        is_id = (*at >= '0' && *at <= '9') || (*at >= 'a' && *at <= 'z') || *at == '_' || *at == '-';
    }
    return is_id;
}

void resume_receive(struct router *router, const struct router_event *event, const struct api_call *call)
{
    struct openai_error error;
    char id[sizeof(((struct request *)NULL)->answer_id)];
    const bool is_head = bytes_equal(event->http->method, BYTES_LITERAL("HEAD")); /* of what would be taken away */
    if (is_head || !read_id(call->rest, id, sizeof(id))) {
        if (is_head) {
            openai_fail(&error, 405, "method_not_supported", NULL, "HEAD is not allowed on a stream; use GET.");
        } else {
            say_unknown(call->rest, &error);
        }
        replies_refuse(router, event, call, &error);
        return;
    }
    struct admit_hold hold;
    if (!room_enter(router, &call->caller, 0, &hold, &error)) {
        replies_refuse(router, event, call, &error);
        return;
    }
    struct request *request = request_new(event->target, event->now_us);
    struct resume *resume = request->resume = mem_new(struct resume);
    access_begin(&request->access, event->http, call->caller.key);
    list_push_back(&router->requests, &request->node);
    CHECK(map_put_u64(&router->requests_by_number, request->number, request) == STATUS_OK);
    request->state = REQUEST_SEEKING;
    request->hold = hold;
    request->events.is_told = true;
    request->wall_s = (int64_t)event->wall_s;
    memcpy(request->keys.tenant_secret, call->caller.tenant->secret.data, sizeof(request->keys.tenant_secret));
    request->residency = view_residency(call->caller.tenant);
    memcpy(request->key_hash, call->caller.key->hash.data, sizeof(request->key_hash));
    (void)snprintf(request->answer_id, sizeof(request->answer_id), "%s", id);
    request_begin_answer(request, &call->dialect->endpoints[0], event->wall_s); /* for errors */
    event_ids_begin(&request->events, request->answer_id, request->keys.tenant_secret, 0);
    resume->is_wrong =
        event->http->last_event_id.length > 0 && !event_ids_read(&request->events, event->http->last_event_id);
    for (size_t i = 0; i < EVENT_IDS_CHOICES_MAX; i++) {
        record_name(request, i, resume->names[i]);
    }
    const struct proto_view_model *host =
        view_host(&router->view, signals_model_of(router, request->keys.tenant_secret, bytes_of_text(id)));
    (void)bytes_to_text(resume->host, sizeof(resume->host), host != NULL ? host->name : BYTES_LITERAL(""));
    map_init(&resume->asks, ASKS_MAX);
    ask_engines(router, request, call->caller.key); /* whoever answers makes it go on, or the next tick */
}
