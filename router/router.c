/* router: see router.h. Here: events to where they belong, the view, whose request it is. */
#include "router/router.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/format.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/utc.h"
#include "oidc/token.h"
#include "proto/capacity.h"
#include "router/admission/router_limits.h"
#include "router/admission/router_money.h"
#include "router/admission/router_overload.h"
#include "router/admission/router_pins.h"
#include "router/admission/router_shared.h"
#include "router/admission/router_stored.h"
#include "router/admission/router_usage.h"
#include "router/admission/router_wake.h"
#include "router/calls/router_gates.h"
#include "router/calls/router_golden.h"
#include "router/calls/router_parking.h"
#include "router/calls/router_requests.h"
#include "router/calls/router_resume.h"
#include "router/calls/router_shadows.h"
#include "router/calls/router_tokenizers.h"
#include "router/core/router_counts.h"
#include "router/core/router_internal.h"
#include "router/core/router_recent.h"
#include "router/core/router_replies.h"
#include "router/core/whole.h"
#include "router/endpoints/router_asks.h"
#include "router/endpoints/router_batches.h"
#include "router/endpoints/router_console.h"
#include "router/endpoints/router_facts.h"
#include "router/endpoints/router_files.h"
#include "router/fleet/fleet_index.h"
#include "router/fleet/tokens.h"
#include "router/selection/router_regions.h"
#include "router/selection/router_signals.h"
#include "router/selection/router_traffic.h"
#include "router/selection/router_versions.h"
#include "router/streams/router_answers.h"
#include "router/streams/router_copies.h"
#include "router/streams/router_ends.h"
#include "router/streams/router_hedges.h"
#include "router/streams/router_moves.h"
#include "router/streams/router_pacing.h"
#include "router/streams/router_probes.h"
#include "router/streams/router_queue.h"
#include "router/streams/router_suspects.h"

enum {
    FRAME_ARENA_BYTES_MAX = 64 << 20,
    MODELS_MAX = 2 * CAPACITY_MODELS /* of a view, and the one before */
};

static void set_defaults(struct router_config *config)
{
    config->silence_us = config->silence_us != 0 ? config->silence_us : 500000;
    config->stall_us = config->stall_us != 0 ? config->stall_us : 10000000;
    config->wait_us = config->wait_us != 0 ? config->wait_us : 30000000;
    config->wake_us = config->wake_us != 0 ? config->wake_us : 55000000;
    config->parked_us = config->parked_us != 0 ? config->parked_us : 60000000;
    config->requests_max = config->requests_max != 0 ? config->requests_max : 4096;
    config->bodies_bytes_max = config->bodies_bytes_max != 0 ? config->bodies_bytes_max : (size_t)256 << 20;
    config->idle_us = config->idle_us != 0 ? config->idle_us : 120000000;
    config->memory_bytes_max = config->memory_bytes_max != 0 ? config->memory_bytes_max : (size_t)2 << 30;
    config->whole_bytes_max = config->whole_bytes_max != 0 ? config->whole_bytes_max : WHOLE_BYTES_MAX;
    config->index_bytes_max = config->index_bytes_max != 0 ? config->index_bytes_max : (size_t)256 << 20;
}

/* Without the shell's book the core counts in its own: an all-zero id tells that nobody keeps it. */
static void open_meter(struct router *router)
{
    struct book *book = router->config.book;
    if (book == NULL) {
        static const uint8_t nobodys[BOOK_ID_BYTES];
        book = router->own_book = mem_new(struct book);
        book_begin(book, nobodys);
    }
    meter_open(&router->meter, book);
    wallet_open(&router->wallet, book->purses, book->head.id);
    if (router->config.is_successor) {
        wallet_forgo_grace(&router->wallet);
    }
    list_init(&router->deferred);
    shares_open(&router->shares);
}

struct router *router_new(const struct router_config *config)
{
    struct router *router = mem_new(struct router);
    router->config = *config;
    set_defaults(&router->config);
    router->prepares = config->is_successor;
    view_init(&router->view);
    router->tokens = tokens_open();
    const struct fleet_config fleet = {
        .router = router->config.name,
        .incarnation = router->config.incarnation,
        .silence_us = router->config.silence_us,
        .stall_us = router->config.stall_us,
        .quiet_from = router->config.quiet_from != 0 ? router->config.quiet_from : 65,
        .index_bytes_max = router->config.index_bytes_max,
        .tie_seed = router->config.tie_seed,
        .labels = router->config.labels,
    };
    fleet_init(&router->fleet, &fleet);
    router->admit = (struct admit){
        .max = {router->config.requests_max, router->config.bodies_bytes_max, router->config.memory_bytes_max}};
    list_init(&router->shed);
    list_init(&router->due);
    list_init(&router->models);
    list_init(&router->requests);
    list_init(&router->over);
    list_init(&router->streams);
    queues_open(router);
    list_init(&router->golden_runs);
    list_init(&router->shadow_phases);
    asks_open(router);
    console_open(router);
    next_turns_init(&router->next_turns);
    router->chains = recall_new(router->config.chains_bytes_max);
    map_init(&router->models_by_name, MODELS_MAX);
    map_init(&router->requests_by_number, SIZE_MAX); /* admission bounds both */
    map_init(&router->streams_by_number, SIZE_MAX);
    map_init(&router->patience, SIZE_MAX);
    counts_register(router);
    counts_begin(router);
    history_init(&router->history, config->incarnation);
    shapes_init(&router->shapes, config->shapes_bytes_max, config->incarnation);
    shared_open(router);
    hedges_open(router);
    suspects_open(router);
    signals_open(router);
    open_meter(router);
    list_init(&router->file_calls);
    batches_open(router);
    stored_open(router, requests_stored);
    return router;
}

void router_free(struct router *router)
{
    ends_all(router);
    admit_free(&router->admit);
    files_close(router);
    batches_close(router);
    stored_close(router);
    golden_runs_close(router);
    shadows_close(router);
    queues_close(router);
    overload_close(router);
    shared_close(router);
    asks_close(router);
    console_close(router);
    signals_close(router);
    regions_close(router);
    counts_close(router);
    history_free(&router->history);
    shapes_free(&router->shapes);
    tally_free(&router->tally);
    ARRAY_FREE(&router->quarantine);
    ARRAY_FREE(&router->exposed_keys);
    paid_pins_close(router);
    meter_close(&router->meter);
    wallet_close(&router->wallet);
    shares_close(&router->shares);
    mem_free(router->own_book);
    next_turns_free(&router->next_turns);
    recall_free(router->chains);
    tokenizers_close(router);
    map_free(&router->models_by_name);
    map_free(&router->requests_by_number);
    map_free(&router->streams_by_number);
    fleet_free(&router->fleet);
    tokens_close(router->tokens);
    view_free(&router->view);
    mem_free(router);
}

uint64_t router_view_incarnation(const struct router *router)
{
    return router->view.now.incarnation;
}

uint64_t router_view_index(const struct router *router)
{
    return router->view.now.index;
}

size_t router_open_requests(const struct router *router)
{
    return router->admit.used[ADMIT_PLACES];
}

bool router_wants_turn(const struct router *router)
{
    return !list_empty(&router->due);
}

bool router_usage_is_told(const struct router *router)
{
    return batches_are_idle(router) && meter_is_settled(&router->meter) && wallet_is_settled(&router->wallet);
}

void router_tell_view(const struct router *router, uint8_t page_indexes[KEY_PAGES_INDEXES_BYTES],
                      struct proto_view_ask *ask)
{
    view_pages_tell(&router->view.pages, page_indexes, ask);
    give_back_tell(&router->give_back, ask);
}

const struct view *router_kept_view(const struct router *router)
{
    return &router->view;
}

const struct proto_view *router_view(const struct router *router)
{
    return &router->view.now;
}

size_t router_report_versions(const struct router *router, struct proto_version_report *out, size_t count_max)
{
    return versions_report(router, out, count_max);
}

void router_report_traffic(const struct router *router, struct proto_model_traffic *room,
                           struct proto_router_report *out)
{
    out->incarnation = router->config.incarnation;
    out->wake_ms = router->config.wake_us / 1000;
    out->traffic = room;
    out->traffic_count = traffic_report(router, room, router->view.now.models_count);
    regions_report(router, out);
    batches_report(router, out);
    out->lacks_signing_key = tokens_lack_key(router->tokens, router->now_us);
}

size_t router_report_rollouts(const struct router *router, struct proto_rollout_report *out, size_t count_max)
{
    const size_t count = MIN_OF(router->view.now.rollouts_count, count_max);
    for (size_t i = 0; i < count; i++) {
        const struct proto_view_rollout *rollout = &router->view.now.rollouts[i];
        out[i] = (struct proto_rollout_report){.model = rollout->model, .trial = rollout->trial};
        golden_runs_report(router, &out[i]);
        shadows_report(router, &out[i]);
    }
    return count;
}

size_t router_report_suspects(const struct router *router, struct proto_suspect *out)
{
    return quarantine_tell(&router->quarantine, QUARANTINE_OWN, router->now_us, out);
}

void router_report_unreached(const struct router *router, struct proto_router_report *out)
{
    fleet_report_unreached(&router->fleet, router->now_us, out);
    probes_report(router, out);
}

void router_report_counts(struct router *router, struct proto_router_report *out)
{
    tally_prune(&router->tally, router->now_us);
    out->tells_counts = true;
    out->counts = tally_tell(&router->tally, router->now_us, &out->counts_count);
}

enum status router_tell_requests(struct router *router, const struct proto_requests_ask *ask, struct buf *out,
                                 struct error *error)
{
    return recent_answer(router, ask, out, error);
}

enum status router_tell_shapes(struct router *router, const struct proto_shapes_ask *ask, uint64_t wall_us,
                               struct buf *out, struct error *error)
{
    return shapes_answer(&router->shapes, ask, wall_us, out, error);
}

void router_note_unread(struct router *router, const struct api_http *http, const struct openai_error *error)
{
    recent_unread(router, http, error);
}

bool router_wants_routers(const struct router *router)
{
    return regions_want_routers(router);
}

void router_warn(const struct router *router, char *out, size_t out_size)
{
    facts_warn(router, out, out_size);
    give_back_warn(&router->give_back, router->now_us, out, out_size);
    if (out[0] == '\0') {
        fleet_warn_unreached(&router->fleet, router->now_us, out, out_size);
    }
    if (out[0] == '\0') {
        stored_warn(router, out, out_size);
    }
    LIST_FOR_EACH (node, &router->models) {
        const struct router_model *model = LIST_ENTRY(node, struct router_model, node);
        const uint64_t tokens = out[0] == '\0' ? batch_limit_tokens(&model->batch_limit, router->now_us) : 0;
        if (tokens > 0) {
            (void)format_into(out, out_size,
                              "gives the servers of %s at most %" PRIu64 " tokens beside their longest stream, because "
                              "they died of larger batches; give them more memory",
                              model->name, tokens);
        }
    }
}

const char *router_lacks(const struct router *router)
{
    const struct proto_view *view = router_view(router);
    if (view->index == 0) {
        return "it received no view of the cluster";
    }
    if (router->fresh_us == 0) {
        return "no coordinator in contact with the quorum responds";
    }
    LIST_FOR_EACH (node, &router->models) {
        if (LIST_ENTRY(node, struct router_model, node)->texts.state == WORDS_LOADING) {
            return "a model's tokenizer is still loading";
        }
    }
    for (size_t i = 0; i < view->replicas_count; i++) {
        const struct proto_view_replica *replica = &view->replicas[i];
        char model[97];
        (void)format_into(model, sizeof(model), "%.*s", (int)replica->model.length, (const char *)replica->model.data);
        if (replica->state == PROTO_REPLICA_READY &&
            fleet_prospect_of(&router->fleet, model, "").when < PROSPECT_FULL) {
            return "a model's replicas don't respond";
        }
    }
    return NULL;
}

void router_print_metrics(struct router *router, uint64_t now_us, struct buf *out)
{
    facts_print_metrics(router, now_us, out);
}

/* ---- the view */

static struct fleet_lost lost_of(struct router *router)
{
    return (struct fleet_lost){.context = router, .lost = moves_replica_lost};
}

static void on_view(struct router *router, const struct router_event *event)
{
    struct error why = {0};
    enum status status = view_offer(&router->view, event->frame, &why);
    if (status == STATUS_AGAIN) {
        return;
    }
    if (status != STATUS_OK) {
        LOG_W("router", "view_refused", "status=%s error=%s", status_name(status), log_quoted(why.text));
        return;
    }
    const struct proto_view *view = &router->view.now;
    LOG_I("router", "view", "incarnation=%" PRIu64 " index=%" PRIu64 " models=%zu replicas=%zu", view->incarnation,
          view->index, view->models_count, view->replicas_count);
    actions_open(router->actions, ROUTER_SAVE_VIEW, 0);
    view_save(&router->view, &router->actions->payload);
    actions_close(router->actions);
    const struct fleet_lost lost = lost_of(router);
    tokenizers_follow_view(router);
    fleet_take_view(&router->fleet, view, event->now_us, &lost, router->actions);
    regions_follow_view(router);
    moves_follow_view(router);
    copies_follow_view(router);
    batches_follow_view(router);
    stored_follow_view(router);
    wallet_hear(&router->wallet, view->incarnation);
    money_view_changed(router);
    limits_view_changed(router);
    gates_retry_wakes(router);
    golden_runs_follow_view(router);
    shadows_follow_view(router);
    signals_view_changed(router);
    queues_wake(router);
}

/* ---- frames of engines */

/* Requests that came while the router was still attaching were let in without this news. */
static void hear_denials(struct router *router, const struct proto_denial_list *list, bool is_attaching)
{
    if (!denials_take(&router->view.heard, list)) {
        return;
    }
    router->denied_us = router->now_us;
    const struct proto_denial_list denials = view_denials(&router->view);
    struct openai_error error;
    api_wrong_key(&error);
    LIST_FOR_EACH (node, &router->requests) {
        struct request *request = LIST_ENTRY(node, struct request, node);
        if (is_attaching && !request->head_sent &&
            denials_have(&denials, denials_mark_key(bytes_of(request->key_hash, sizeof(request->key_hash))))) {
            ends_refuse(router, request, &error);
        }
    }
}

/* Once a quorum has answered a later question, the view has all that was true of the denials. So no node can deny for long. */
static void on_contact(struct router *router, uint64_t fresh_us)
{
    router->fresh_us = fresh_us;
    if (fresh_us > router->denied_us) {
        router->view.heard.incarnation = router->view.heard.count = 0;
    }
}

static void on_frame(struct router *router, const struct router_event *event)
{
    struct replica *replica = fleet_of_link(&router->fleet, event->target);
    if (replica == NULL) {
        return;
    }
    struct arena arena;
    arena_init(&arena, FRAME_ARENA_BYTES_MAX);
    struct proto_message message;
    struct error why = {0};
    if (proto_decode(event->frame, &arena, &message, &why) != STATUS_OK) {
        if (__builtin_popcountll(++replica->frames_refused) == 1) { /* ever more rarely: it does not fill the disk */
            LOG_W("router", "frame_refused", "replica=%s error=%s", replica->name, log_quoted(why.text));
        }
        replica->load_refused++;
        arena_free(&arena);
        return;
    }
    struct fleet *fleet = &router->fleet;
    const struct fleet_lost lost = lost_of(router);
    switch (message.opcode) {
    case PROTO_HELLO:
        fleet_hello(fleet, replica, &message.any.hello, event->now_us, &lost, router->actions);
        fleet_tell_denials(replica, &router->view.now, &message.any.hello.denials, router->actions);
        hear_denials(router, &message.any.hello.denials, true);
        queue_offer(router, replica);
        break;
    case PROTO_DENIALS:
        hear_denials(router, &message.any.denials.list, false);
        break;
    case PROTO_LOAD:
        fleet_load(fleet, replica, &message.any.load, event->now_us, router->actions);
        queue_offer(router, replica);
        break;
    case PROTO_TOKENS:
        answers_tokens(router, replica, &message.any.tokens);
        break;
    case PROTO_FINISHED:
        answers_finished(router, replica, &message.any.finished);
        queue_offer(router, replica);
        break;
    case PROTO_REFUSED:
        answers_refused(router, replica, &message.any.refused);
        break;
    case PROTO_STREAM_KEPT:
        resume_kept(router, replica, &message.any.stream_kept);
        break;
    case PROTO_KV_EVENTS:
        fleet_kv_events(fleet, replica, &message.any.kv_events, event->now_us, router->actions);
        copies_follow(router, replica);
        break;
    case PROTO_KV_SNAPSHOT:
        fleet_kv_snapshot(fleet, replica, &message.any.kv_snapshot, event->now_us, router->actions);
        break;
    default:
        LOG_W("router", "frame_unexpected", "replica=%s message=%s", replica->name, proto_opcode_name(message.opcode));
    }
    probes_hear(router, replica, &message);
    arena_free(&arena);
}

/* ---- requests */

static void watch_contact(struct router *router)
{
    const bool stale = router_keys_are_stale(router);
    if (stale != router->keys_stale) {
        router->keys_stale = stale;
        log_event(stale ? LOG_WARN : LOG_INFO, "router", stale ? "keys_stale" : "keys_fresh", "limit_s=%" PRIu64,
                  router->config.keys_stale_us / 1000000);
    }
}

/* Who asks. False: *error says why nobody we know. */
static bool authenticate(struct router *router, const struct router_event *event, struct view_caller *caller,
                         struct openai_error *error)
{
    struct bytes key;
    uint8_t room[API_BASIC_BYTES_MAX];
    if (!api_basic_key(event->http, room, &key) && !api_key(event->http, &key, error)) {
        return false;
    }
    if (router_view_index(router) == 0) {
        return openai_unavailable(error, 1, "The router has no view of the cluster yet.");
    }
    if (router_keys_are_stale(router)) {
        openai_unavailable(error, 1,
                           "The router has been out of contact with the cluster's coordinators for too long to know "
                           "which keys are still valid.");
        error->code = "keys_stale";
        return false;
    }
    if (view_caller(&router->view, key, event->wall_s, caller)) {
        return true;
    }
    if (router->view.now.issuers_count > 0 && token_is_meant(key)) {
        uint8_t hash[CRYPTO_HASH_BYTES];
        crypto_blake2b(hash, (struct bytes){0}, &key, 1);
        const struct tokens_ask ask = {key, hash, api_header(event->http, "x-shoal-tenant"), event->now_us,
                                       event->wall_s};
        return tokens_caller(router->tokens, &router->view, &ask, caller, error);
    }
    const struct proto_view_key *ended = view_any_key(&router->view, key);
    if (ended != NULL && ended->state == PROTO_KEY_SUSPENDED) {
        return openai_fail(error, 401, "invalid_api_key", NULL,
                           "This API key is suspended, because its owner is not a member of its tenant. Sign in again, "
                           "or ask an admin.");
    }
    if (ended != NULL && ended->expires_s != 0 &&
        ended->expires_s <= event->wall_s + 1) { /* the leader's clock may be ahead */
        return openai_fail(error, 401, "invalid_api_key", NULL, "This API key %sexpired at %s.",
                           ended->replaced ? "was rotated, and " : "",
                           utc_text(ended->expires_s, (char[UTC_BYTES]){0}));
    }
    api_wrong_key(error);
    return false;
}

static bool authorize(const struct router *router, const struct api_call *call, struct openai_error *error)
{
    if (call->needs_key && !call->is_probe && !regions_admit(router, call->caller.tenant->within, error)) {
        return false;
    }
    return !call->needs_view || call->caller.key->scope == PROTO_SCOPE_VIEW ||
           openai_fail(error, 403, "insufficient_scope", NULL,
                       "This API key may not see the fleet. An operator can create one that may: "
                       "shoal key create --scope view.");
}

/* What the head alone tells. False: the request is answered. */
static bool judge(struct router *router, const struct router_event *event, struct api_call *call)
{
    struct openai_error error;
    const bool is_fine = api_resolve(event->http, call, &error) &&
                         (!call->needs_key || authenticate(router, event, &call->caller, &error)) &&
                         authorize(router, call, &error);
    if (call->dialect->request_id_header != NULL && (!is_fine || event->kind == ROUTER_REQUEST)) {
        const struct bytes id = event->http->request_id;
        actions_add_header(router->actions, event->target, "%s: %.*s", call->dialect->request_id_header, (int)id.length,
                           (const char *)id.data);
    }
    if (!is_fine) {
        replies_refuse(router, event, call, &error);
        router->actions->items[router->actions->count - 1].allow = call->allow;
    }
    return is_fine;
}

/* If it was answered at once: the others have a struct request, and a line when that is over. */
static void tell_answer(struct router *router, const struct router_event *event, const struct api_call *call)
{
    if (router->actions->count == 0) { /* it waits for engines that have yet to come */
        return;
    }
    const struct router_action *last = &router->actions->items[router->actions->count - 1];
    struct access access = {0};
    if (last->kind == ROUTER_ANSWER && last->target == event->target) {
        const bool is_quiet = call->is_probe && last->http_status == 200; /* a console asks every two seconds */
        access_begin(&access, event->http, is_quiet ? NULL : call->caller.key);
        access_tell_answer(&access, last->http_status);
        if (!call->is_probe && last->http_status != 101) { /* a WebSocket's turns count instead */
            counts_call(router, "", last->http_status);
            recent_call(router, event, call, last->http_status);
        }
    }
}

static void on_head(struct router *router, const struct router_event *event)
{
    struct api_call call;
    if (!judge(router, event, &call)) {
        tell_answer(router, event, &call);
    } else if (call.takes_head != NULL) {
        call.takes_head(router, event, &call);
        tell_answer(router, event, &call);
    } else {
        actions_open(router->actions, ROUTER_TAKE_BODY, event->target)->tenant =
            call.needs_key ? load_u64le(call.caller.tenant->secret.data) : 0;
    }
}

static void on_request(struct router *router, const struct router_event *event)
{
    struct api_call call;
    if (judge(router, event, &call)) {
        call.answer(router, event, &call);
    } else if (call.takes_head != NULL) { /* its key was revoked while the body came */
        files_client(router, &(struct router_event){.kind = ROUTER_CLIENT_GONE, .target = event->target});
    }
    tell_answer(router, event, &call);
}

static void on_said(struct router *router, const struct proto_message *said)
{
    if (said->opcode == PROTO_USAGE_TAKEN) {
        usage_taken(router, &said->any.usage_taken);
    } else if (said->opcode == PROTO_SIGNALS_TAKEN) {
        signals_taken(router, &said->any.signals_taken);
    } else if (said->opcode == PROTO_WAKE_ANSWER) {
        wake_answered(router, &said->any.wake_answer);
    } else if (said->opcode == PROTO_PINS_ANSWER) {
        paid_pins_answered(router, &said->any.pins_answer);
    } else if (said->opcode == PROTO_VIEW_BACK_TAKEN) {
        give_back_taken(&router->give_back, &said->any.view_back_taken, router->now_us);
    } else if (said->opcode == PROTO_VIEW_SAME && said->any.view_same.wants_back) {
        if (said->any.view_same.leading) {
            give_back_send(&router->give_back, &router->view, said->any.view_same.incarnation, router->actions);
        }
    } else if (said->opcode == PROTO_VIEW_SAME) {
        suspects_hear(router, &said->any.view_same);
        if (said->any.view_same.routers_up > 0) {
            router->probes.routers = said->any.view_same.routers_up;
        }
        if (said->any.view_same.tells_routers) {
            regions_take_routers(router, &said->any.view_same);
        }
    } else if (said->opcode == PROTO_USAGE) {
        asks_answered(router, &said->any.usage);
    } else if (said->opcode == PROTO_PURSE_ANSWER && money_answered(router, &said->any.purse_answer)) {
        parking_retry_budgets(router);
    } else if (said->opcode == PROTO_LIMIT_ANSWER && limits_answered(router, &said->any.limit_answer)) {
        gates_retry_limits(router);
    }
}

static void on_client(struct router *router, const struct router_event *event)
{
    if (event->kind == ROUTER_CLIENT_GONE) {
        asks_client_gone(router, event->target);
    }
    files_client(router, event);
    requests_client(router, event);
}

static void on_stored(struct router *router, struct store_job *job)
{
    job->is_out = false;
    if (job->op >= STORE_SAVE_RESPONSE) {
        stored_answered(router, job);
    } else {
        (job->op < STORE_POLL || job->op >= STORE_GET_RESPONSE ? files_stored : batches_stored)(router, job);
    }
}

static void on_text_job(struct router *router, const struct router_event *event)
{
    if (event->kind == ROUTER_COUNTED) {
        requests_counted(router, event);
    } else if (event->kind == ROUTER_PARSED) {
        requests_parsed(router, event);
    } else if (event->kind == ROUTER_ENCODED) {
        requests_encoded(router, event);
        router->batches_are_due = true;
    } else if (event->kind == ROUTER_FORMATTED) {
        requests_formatted(router, event);
    } else {
        next_turns_remove(&router->next_turns, event->target);
        metric_add(router->metrics.next_turns, 1);
    }
}

static void on_tick(struct router *router, const struct router_event *event)
{
    const struct fleet_lost lost = lost_of(router);
    fleet_tick(&router->fleet, router->now_us, &lost, router->actions);
    copies_count_coming(router);
    copies_warm(router);
    probes_tick(router);
    moves_tick(router);
    hedges_tick(router);
    resume_tick(router);
    queues_tick(router);
    gates_readmit(router);
    money_tick(router);
    parking_retry_budgets(router);
    if (limits_tick(router)) {
        gates_retry_limits(router);
    }
    gates_retry_wakes(router);
    shared_tick(router);
    ends_tick(router);
    pacing_tick(router);
    golden_runs_tick(router, (int64_t)event->wall_s);
    shadows_tick(router);
    router->wall_s = event->wall_s;
    router->wallet.is_stalled = event->is_journal_stalled;
    batches_tick(router, event);
    files_tick(router);
    stored_tick(router, event->wall_s, event->awaits_time);
    usage_tick(router);
    signals_tick(router);
    paid_pins_tick(router, event->wall_s);
    asks_tick(router);
    console_tick(router);
    counts_tick(router);
    watch_contact(router);
    tokenizers_tick(router);
}

static void finish_step(struct router *router)
{
    ends_sweep(router);
    queues_run(router);
    ends_sweep(router);
    if (router->batches_are_due) {
        batches_run(router);
        ends_sweep(router);
    }
    money_ask(router);
    limits_ask(router);
    wake_ask(router);
}

static void on_link(struct router *router, const struct router_event *event)
{
    struct replica *replica = fleet_of_link(&router->fleet, event->target);
    const struct fleet_lost lost = lost_of(router);
    if (replica == NULL) {
        return;
    }
    if (event->kind == ROUTER_LINK_UP) {
        fleet_link_up(&router->fleet, replica, event->now_us, router->actions);
    } else if (event->kind == ROUTER_LINK_DOWN) {
        fleet_link_down(&router->fleet, replica, &lost);
    } else {
        fleet_dial_failed(&router->fleet, replica, event->now_us);
    }
}

static void on_change_of_process(struct router *router, enum router_event_kind kind)
{
    router->prepares = false;
    router->ending |= kind != ROUTER_SERVES;
    router->succeeded |= kind == ROUTER_SUCCEEDED;
}

void router_step(struct router *router, const struct router_event *event, struct router_actions *actions)
{
    router->now_us = event->now_us;
    router->actions = actions;
    switch (event->kind) {
    case ROUTER_TICK:
        on_tick(router, event);
        break;
    case ROUTER_TURN:
        pacing_turn(router);
        break;
    case ROUTER_VIEW:
        on_view(router, event);
        break;
    case ROUTER_SAID:
        on_said(router, event->said);
        break;
    case ROUTER_REPORT:
        console_take(router, event->frame);
        break;
    case ROUTER_CONTACT:
        on_contact(router, event->fresh_us);
        break;
    case ROUTER_SERVES:
    case ROUTER_SUCCEEDED:
    case ROUTER_ENDS:
        on_change_of_process(router, event->kind);
        break;
    case ROUTER_TEXT_LOADED:
        tokenizers_loaded(router, event);
        break;
    case ROUTER_GOLDEN_LOADED:
        golden_runs_loaded(router, event);
        break;
    case ROUTER_LINK_UP:
    case ROUTER_LINK_DOWN:
    case ROUTER_DIAL_FAILED:
        on_link(router, event);
        break;
    case ROUTER_FRAME:
        on_frame(router, event);
        break;
    case ROUTER_HEAD:
        on_head(router, event);
        break;
    case ROUTER_REQUEST:
        on_request(router, event);
        break;
    case ROUTER_PIECE:
        files_piece(router, event);
        break;
    case ROUTER_STORED:
        on_stored(router, event->job);
        break;
    case ROUTER_COUNTED:
    case ROUTER_PARSED:
    case ROUTER_ENCODED:
    case ROUTER_FORMATTED:
    case ROUTER_NEXT_TURN_OVER:
        on_text_job(router, event);
        break;
    case ROUTER_CLIENT_GONE:
    case ROUTER_CLIENT_FULL:
    case ROUTER_CLIENT_WRITABLE:
        on_client(router, event);
        break;
    }
    finish_step(router);
}
