/* watch: see oracles.h. It compares each model's record with that of the last look, and sees every stream that an engine begins. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "proto/settings.h"
#include "sched/placement/demand.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/pairs.h"
#include "tests/cluster/verdict.h"

enum { LOOK_US = 100000, LOOKS_PER_CHECK = 100, TENANTS_MAX = 9, LINK_US = 6000000 /* a cut one breaks by then */ };
enum { ORPHAN_US = 10000000 };

struct watched {
    const char *name;
    struct proto_view_model *spec; /* at the last look; NULL: there was no such model */
    bool has_served;
    uint64_t removed_us, newest_version;
    uint64_t left_us;                                 /* when one of its replicas was last seen leaving */
    uint64_t user_streams, user_streams_before_trial; /* that its engines began */
    uint64_t stream_us;                               /* when they last worked on a tenant's stream */
    uint64_t line_us;                                 /* when they last began a batch's line */
    uint64_t claimed_us[TENANTS_MAX];                 /* until then, a client's request may keep it in that region */
};

/* A tenant's pinned prompt in an engine. */
struct pin {
    const struct tenant *tenant;
    const struct watched *model;
    const struct os_process *engine;
    uint64_t prompt; /* a hash */
    uint64_t copies; /* with this one, when it came */
};

static ARRAY(struct watched *) models;
static ARRAY(struct pin) pins;
static uint64_t commanded_us;
static size_t commands; /* at the last look */

static struct watched *watched(const char *name)
{
    for (size_t i = 0; i < models.count; i++) {
        if (strcmp(models.items[i]->name, name) == 0) {
            return models.items[i];
        }
    }
    return *ARRAY_PUSH(&models) = mem_dup(&(struct watched){.name = mem_strdup(name)}, sizeof(struct watched));
}

bool oracles_has_served(const char *model)
{
    return watched(model)->has_served;
}

uint64_t oracles_left_us(const char *model)
{
    return watched(model)->left_us;
}

uint64_t oracles_quiet_us(void)
{
    const struct fsm *state = cluster_state();
    return commands == state->outcomes_first + state->outcomes_count ? os.now_us - commanded_us : 0;
}

/* Asked for, or with `served` answered. */
static bool has_clients(const char *model, uint64_t within_us, bool served)
{
    for (size_t i = 0; i < clients.all.count; i++) {
        const struct client *client = clients.all.items[i];
        const uint64_t last_us = served ? client->served_us : client->asked_us;
        if (last_us != 0 && os.now_us - last_us < within_us && placement_runs_on(client->model, model)) {
            return true;
        }
    }
    return false;
}

bool oracles_has_answered(const char *model, uint64_t within_us)
{
    return has_clients(model, within_us, true);
}

uint64_t oracles_unused_us(const char *model)
{
    const uint64_t unused_us = os.now_us - watched(model)->stream_us;
    return has_clients(model, unused_us, false) ? 0 : unused_us;
}

/* ---- tenants and their streams ---- */

void oracles_look_at_tenants(void)
{
    const struct fsm *state = cluster_state();
    static uint64_t labels_before;
    uint64_t labels = 0;
    CLUSTER_EACH (fsm_node, node, state->nodes) {
        for (size_t i = 0; i < node->labels.count; i++) {
            labels += hash_xx64(node->labels.list[i], strlen(node->labels.list[i]), (uint64_t)node->name[1]);
        }
    }
    for (size_t i = 0; i < clients.tenants.count; i++) {
        static const struct proto_view_tenant none = {.within.data = (const uint8_t *)""};
        struct tenant *tenant = clients.tenants.items[i];
        const struct proto_view_tenant *now =
            fsm_tenant(state, tenant->name) != NULL ? fsm_tenant(state, tenant->name)->spec : &none;
        const char *within = (const char *)now->within.data;
        if (strcmp(tenant->within, within) != 0 || (within[0] != '\0' && labels != labels_before)) {
            snprintf(tenant->within, sizeof(tenant->within), "%s", within);
            tenant->within_us = os.now_us;
            tenant->confirmed_us = 0;
        }
        if (tenant->confirmed_us == 0 &&
            tenant->within_us < MIN_OF(CLUSTER_ROUTER(0)->informed_us, CLUSTER_ROUTER(1)->informed_us)) {
            tenant->confirmed_us = os.now_us;
        }
        tenant->was_unbudgeted |= (now->budgets & 1U << PURSE_TOTAL_TOKENS) == 0;
    }
    labels_before = labels;
}

void oracles_confirm_regions(uint64_t since_us)
{
    oracles_look_at_tenants();
    for (size_t i = 0; i < clients.tenants.count; i++) {
        struct tenant *tenant = clients.tenants.items[i];
        tenant->confirmed_us = tenant->within_us >= since_us ? os.now_us : tenant->confirmed_us;
    }
}

static size_t number_of(const struct tenant *tenant)
{
    size_t number = 0;
    while (clients.tenants.items[number] != tenant) {
        number++;
    }
    CHECK(number < TENANTS_MAX);
    return number;
}

bool oracles_is_used_outside(const char *model, const char *within)
{
    bool is = false;
    for (size_t i = 0; i < clients.tenants.count; i++) {
        const struct tenant *tenant = clients.tenants.items[i];
        is |= tenant->within[0] != '\0' && strcmp(tenant->within, within) != 0 &&
              os.now_us < watched(model)->claimed_us[number_of(tenant)];
    }
    return is;
}

/* A prompt is paid once for each engine that holds it at the same time. Another chat template makes another prompt. A
 * router without a leader may not know what was paid. */
static void count_pin(struct tenant *tenant, const struct watched *model, const char *text)
{
    struct pin pin = {tenant, model, os.current, hash_xx64(text, strlen(text), 0), 1};
    uint64_t before = 0;
    for (const struct pin *other = pins.items; other != pins.items + pins.count; other++) {
        if (other->tenant == tenant && other->model == model && other->prompt == pin.prompt) {
            if (other->engine == os.current) {
                return;
            }
            pin.copies += other->engine->is_alive;
            before = MAX_OF(before, other->copies);
        }
    }
    for (size_t i = 0; i < CLUSTER_ROUTERS; i++) {
        before = faults_is_lost(CLUSTER_ROUTER(i)) || faults_is_in_contact(CLUSTER_ROUTER(i)) ? before : 0;
    }
    *ARRAY_PUSH(&pins) = pin;
    tenant->pinned_copies += pin.copies - MIN_OF(pin.copies, before);
}

/* NULL: the prompt is a golden case, or one that several tenants send. */
static struct tenant *author_of(const char *text)
{
    char name[32];
    const char *mark = strchr(text, '[');
    return mark != NULL && sscanf(mark, "[%*s %31[^]]", name) == 1 && strcmp(name, CLIENTS_ANYBODY) != 0
               ? clients_tenant(name)
               : NULL;
}

/* In an engine. A fault of its link may have held up a prompt, or its cancellation, from before the rule. */
static void check_region(const char *text)
{
    const struct tenant *tenant = author_of(text);
    const struct machine *machine = cluster_machine(os.current->host->name);
    const struct fsm_node *node = fsm_node(cluster_state(), machine->host.name);
    oracles_look_at_tenants();
    if (tenant == NULL || node == NULL || tenant->confirmed_us == 0 || os.now_us < tenant->confirmed_us + LOOK_US) {
        return;
    }
    const bool was_held_up = MAX_OF(machine->struck_us, faults.lossy_us) + LINK_US > os.now_us;
    PROMISE("region", was_held_up || labels_allow(&node->labels, tenant->within),
            "%s is within %s, and %s computes its prompt: %s", tenant->name, tenant->within, node->name, text);
}

/* A stream whose router has died, or has let go of a removed model, runs on for a while, in case its client returns. Nobody can cancel it. */
static void stream_goes_on(const char *text)
{
    bool is_orphan = MAX_OF(CLUSTER_ROUTER(0)->killed_us, CLUSTER_ROUTER(1)->killed_us) + ORPHAN_US > os.now_us;
    struct simulated_engine engine;
    CLUSTER_EACH (client_request, request, clients.open) {
        is_orphan &=
            request->client == NULL || !request->receipt.router->is_alive || strstr(text, request->mark) == NULL;
    }
    if (is_orphan || !simulated_engine(os.current, &engine)) {
        return;
    }
    watched(engine.model)->stream_us = author_of(text) != NULL ? os.now_us : watched(engine.model)->stream_us;
    if (watched(engine.model)->removed_us + ORPHAN_US <= os.now_us) {
        check_region(text);
    }
}

static bool follows_a_kill(void)
{
    return clients.killed_us != 0 && os.now_us < clients.killed_us + ORACLES_SETTLE_US;
}

/* A host kills an engine under the tenant's request. With other trouble, that may be all the evidence of a deadly one. */
static void frame(struct tenant *tenant, const char *model)
{
    tenant->cornered_us = placement_exists(tenant->name, model, PLACEMENT_FREE) ? tenant->cornered_us : os.now_us;
    bool is_framed = follows_a_kill();
    EACH_MACHINE (machine) {
        is_framed |= &machine->host != os.current->host && !faults_is_fit(machine);
    }
    tenant->framed_us = is_framed ? os.now_us : tenant->framed_us;
}

/* A crash under a suspect, after a deadly request has cost it two engines, is the case that docs/reference/failures.md names. */
void oracles_note_crash(const char *node)
{
    CLUSTER_EACH (client_request, request, clients.open) {
        if (request->client != NULL && request->attempts > 2 && strcmp(request->node, node) == 0 && follows_a_kill()) {
            request->client->tenant->framed_us = os.now_us;
        }
    }
}

/* A stream that stands still on a sound engine was preempted. Only its client, a fault, a change or a sibling with room for it is a
 * reason to take it away. */
static void stream_is_cancelled(const char *text, uint32_t prompt_tokens, uint64_t token_us)
{
    const uint64_t still_us = os.now_us - token_us;
    const struct machine *node = cluster_machine(os.current->host->name);
    struct simulated_engine engine;
    if (still_us < OS_SECOND || !simulated_engine(os.current, &engine) || !engine.works) {
        return;
    }
    const bool is_sound = faults_is_fit(node) && node->ailed_us == 0 && faults_calm_us() > still_us + ORACLES_SETTLE_US;
    const struct fsm_replica *replica = fsm_replica(cluster_state(), engine.replica);
    const bool stays = replica != NULL && replica->state == PROTO_REPLICA_READY && !replica->leaving;
    if (!is_sound || !stays || oracles_quiet_us() < still_us || engines_sibling_has_room(&engine, prompt_tokens)) {
        return;
    }
    CLUSTER_EACH (client_request, request, clients.open) {
        const bool is_awaited =
            request->client != NULL && strcmp(request->kind, "long") == 0 && strstr(text, request->mark) != NULL;
        PROMISE("preempted", !is_awaited, "%s is sound, and loses a stream that has waited %.1f s for its memory",
                engine.replica, (double)still_us / OS_SECOND);
    }
}

/* Two hosts that kill engines under one request, even long apart, leave the same evidence as a deadly request. */
static void note_deadly_host(const char *model)
{
    const char *node = os.current->host->name;
    for (size_t i = 0; os.current->host->kills_engines && i < clients.open.count; i++) {
        struct client_request *request = clients.open.items[i];
        if (request->client == NULL || request->node == NULL || strcmp(request->node, node) != 0 ||
            strcmp(request->model, model) != 0) {
            continue;
        }
        if (request->deadly_node != NULL && strcmp(request->deadly_node, node) != 0) {
            request->client->tenant->framed_us = os.now_us;
        }
        request->deadly_node = node;
    }
}

/* The class of the weights that the request is bound to, now that a stream with its prompt begins. Requests with the same prompt
 * can't be told apart. If they run on different weights, each may be bound to either, and no engine is sure to suit it. */
static uint64_t class_after(const struct client_request *request, const struct simulated_stream *stream)
{
    bool has_twin = false;
    CLUSTER_EACH (client_request, open, clients.open) {
        has_twin |= open != request && open->client != NULL && strcmp(open->mark, request->mark) == 0;
    }
    if (request->call.first_us != 0) {
        return request->class_id;
    }
    return has_twin && request->class_id != 0 && request->class_id != stream->class_id ? UINT64_MAX : stream->class_id;
}

static void stream_begins(const struct simulated_stream *stream)
{
    struct tenant *tenant = author_of(stream->text);
    struct watched *model = watched(stream->model);
    for (size_t i = 0; i < clients.open.count; i++) {
        struct client_request *request = clients.open.items[i];
        if (request->client != NULL && strstr(stream->text, request->mark) != NULL) {
            request->prompt_tokens = request->attempts == 0 ? stream->prompt_tokens : request->prompt_tokens;
            request->attempts++;
            request->node = os.current->host->name;
            request->model = model->name;
            request->class_id = class_after(request, stream);
            request->weights = request->call.first_us == 0 ? engines_weights(os.current) : request->weights;
            tenant = request->client->tenant;
        }
    }
    note_deadly_host(stream->model);
    if (tenant == NULL) {
        return;
    }
    check_region(stream->text);
    model->stream_us = os.now_us;
    const bool is_stuck = os.current->child != NULL && os.current->host->ailment == OS_STUCK;
    if (os.current->host->kills_engines || (is_stuck && (engines_have_hung() || follows_a_kill()))) {
        frame(tenant, stream->model);
    } else if (is_stuck && !placement_exists(tenant->name, stream->model, PLACEMENT_FREE)) {
        tenant->stuck_us = os.now_us;
    }
    if (stream->kills) {
        clients_count_kill(stream);
    }
    if (strstr(stream->text, "[user ") != NULL) {
        model->user_streams++;
        /* Demand outlasts the alias that it came by, until the model rests. */
        const bool has_alias = model->spec != NULL && model->spec->aliases_count > 0;
        uint64_t *claimed_us = &model->claimed_us[number_of(tenant)];
        *claimed_us = MAX_OF(*claimed_us, os.now_us + (has_alias ? DEMAND_ACTIVE_MS * 1000 : ORACLES_SETTLE_US));
    }
    if (strstr(stream->text, "[line ") != NULL) {
        model->line_us = os.now_us;
        batches_count_line(tenant, stream->model);
    }
    if (stream->is_pinned) {
        tenant->pinned_for_free |= model->spec == NULL || model->spec->price_pinned == 0;
        count_pin(tenant, model, stream->text);
    }
}

/* ---- models ---- */

static void check_own_change(const struct proto_view_model *before, const struct fsm_model *model)
{
    const struct proto_view_model *now = model->spec;
    for (size_t i = 0; i < settings_count && oracles_quiet_us() > 0; i++) {
        const bool is_of_weights = strstr("tool_calls reasoning embedding_pipeline", settings[i].name) != NULL;
        PROMISE("kept",
                settings[i].effect != SETTING_ROUTING || is_of_weights || setting_equal(&settings[i], before, now),
                "%s's setting '%s' changed without a command", model->name, settings[i].name);
    }
    const struct fsm_model *winner =
        now->gave_way_to.length > 0 ? fsm_model(cluster_state(), (const char *)now->gave_way_to.data) : NULL;
    if (winner != NULL && before->rest == PROTO_REST_AWAKE && now->rest == PROTO_REST_RESTING &&
        settings_may_rest(winner->spec) && MIN_OF(oracles_quiet_us(), faults_calm_us()) > ORACLES_SETTLE_US) {
        PROMISE("origin", !has_clients(model->name, 2 * OS_SECOND, true) || has_clients(winner->name, OS_NEVER, false),
                "%s has clients, and gave way to %s, which has none", model->name, winner->name);
    }
}

static void check_evidence(const struct fsm_rollout *rollout, uint64_t computed)
{
    for (uint32_t i = 0; i <= rollout->state.at; i++) {
        const uint32_t counted = rollout->results[i].live[SIDE_CANDIDATE][0];
        PROMISE("origin", counted <= computed,
                "%s's rollout counts %u answers, and %" PRIu64 " were computed for clients", rollout->name, counted,
                computed);
    }
}

static void look_at_model(const struct fsm *state, const struct fsm_model *model)
{
    struct watched *own = watched(model->name), *host = watched(fsm_host(state, model->name));
    CLUSTER_EACH (fsm_replica, replica, state->replicas) {
        own->has_served |= strcmp(replica->model, model->name) == 0 && replica->state == PROTO_REPLICA_READY;
        own->left_us = replica->leaving && strcmp(replica->model, model->name) == 0 ? os.now_us : own->left_us;
    }
    for (size_t i = 0; own != host && own->spec != NULL && i < clients.all.count; i++) {
        const struct client *client = clients.all.items[i];
        own->has_served |= strcmp(client->model, model->name) == 0 && os.now_us - client->served_us < LOOK_US &&
                           model->spec->fallback_model.length == 0;
    }
    for (size_t i = 0; model->spec->rest != PROTO_REST_AWAKE && i < TENANTS_MAX; i++) {
        own->claimed_us[i] = MIN_OF(own->claimed_us[i], os.now_us + ORACLES_SETTLE_US);
    }
    if (own->spec == NULL || own->spec->version != model->spec->version) {
        /* A restore brings an earlier version back with the answers that it had counted. */
        own->user_streams_before_trial = model->spec->version > own->newest_version ? host->user_streams : 0;
        own->newest_version = MAX_OF(own->newest_version, model->spec->version);
    }
    const struct fsm_rollout *rollout = fsm_rollout(state, model->name);
    if (rollout != NULL && rollout->version == model->spec->version) {
        check_evidence(rollout, host->user_streams - own->user_streams_before_trial);
    }
    if (own->spec == NULL || !settings_equal(own->spec, model->spec)) {
        if (own->spec != NULL) {
            check_own_change(own->spec, model);
        }
        mem_free(own->spec);
        own->spec = settings_clone(model->spec);
    }
}

static void check_events(const struct fsm *state, const struct fsm_replica *replica)
{
    const struct proto_event *last = NULL;
    uint64_t crashes = 0;
    for (const struct proto_event *event = state->events; event != state->events + state->events_count; event++) {
        if (bytes_is(event->replica, replica->name)) {
            const bool is_crash = bytes_is(event->kind, "crashed");
            crashes =
                bytes_is(event->kind, "stopped") || event->wall_s <= replica->life.created_s ? 0 : crashes + is_crash;
            const bool is_verdict = bytes_is(event->kind, "sick") || bytes_is(event->kind, "recovered") ||
                                    bytes_is(event->kind, "readmitted");
            last = is_crash || is_verdict ? last : event;
        }
    }
    const char *kind = replica->leaving                          ? NULL
                       : replica->state == PROTO_REPLICA_READY   ? "started"
                       : replica->state == PROTO_REPLICA_PENDING ? "pending"
                                                                 : NULL;
    PROMISE("told",
            kind == NULL || (last != NULL && bytes_is(last->kind, kind) && last->nodes_count == replica->stages_count &&
                             (last->nodes_count == 0 || bytes_is(last->nodes[0].name, fsm_replica_node(replica)))),
            "the last event of %s is not '%s' on '%s'", replica->name, kind, fsm_replica_node(replica));
    PROMISE("told", crashes <= replica->life.restarts, "%s has %" PRIu64 " crashes, but fewer restarts", replica->name,
            crashes);
}

static void look(void *subject, uint64_t count)
{
    const struct fsm *state = cluster_state();
    (void)subject;
    commanded_us = commands != state->outcomes_first + state->outcomes_count ? os.now_us : commanded_us;
    commanded_us = os.now_us < faults.restored_us + OS_SECOND || faults_restore_is_open() ? os.now_us : commanded_us;
    commands = state->outcomes_first + state->outcomes_count;
    faults_look();
    oracles_look_at_tenants();
    engines_look();
    limits_look();
    charges_look();
    gpu_time_look();
    purchases_look();
    oracles_check_settles();
    features_look();
    protections_look();
    for (size_t i = 0; i < clients.all.count; i++) {
        oracles_look_at_client(clients.all.items[i]);
    }
    CLUSTER_EACH (fsm_model, model, state->models) {
        look_at_model(state, model);
        if (count % 5 == 0) {
            pairs_note(model, os.now_us - watched(model->name)->line_us < OS_SECOND);
        }
    }
    for (size_t i = 0; i < models.count; i++) {
        if (fsm_model(state, models.items[i]->name) == NULL) {
            models.items[i]->removed_us = models.items[i]->spec != NULL ? os.now_us : models.items[i]->removed_us;
            models.items[i]->spec = NULL;
            models.items[i]->has_served = false;
        }
    }
    if (count % LOOKS_PER_CHECK == 0) {
        cluster_check();
        oracles_check_gpus();
        CLUSTER_EACH (fsm_replica, replica, state->replicas) {
            if (replica->life.created_s != 0 && state->events_count < FSM_EVENTS_MAX) {
                check_events(state, replica);
            }
        }
    }
    os_after(NULL, LOOK_US, look, NULL, count + 1);
}

void oracles_watch(void)
{
    simulated_stream_is_cancelled = stream_is_cancelled;
    simulated_stream_begins = stream_begins;
    simulated_stream_goes_on = stream_goes_on;
    simulated_provider_hears = purchases_hear;
    simulated_stream_is_spoiled = clients_spoil;
    look(NULL, 0);
}
