/* engines: see oracles.h. The machine knows which engines work and who reaches them. The replicated state says only which of them
 * routers were told of, and are meant for clients. */
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

enum { CONNECT_US = 700000, LATELY_US = 1500000, NOTICE_US = 25000000, FENCE_US = 60000000, PROBE_US = 70000000 };
enum { SYMPTOMS = 3, AVOID_US = 30000000, STUCK_STALLS = 3, REPORT_US = 100000 };

struct seen_engine {
    const struct os_process *process;
    const struct machine *node;
    struct simulated_engine is;
    uint64_t offered_us;                   /* since when it is meant for clients; 0: it is not */
    uint64_t unusable_us[CLUSTER_ROUTERS]; /* when that router last could not have used it */
    uint64_t reached_us;                   /* when it last worked, and a router could reach it */
    uint64_t placed_us;                    /* when it last had a placement */
    uint64_t kept_us;                      /* or a right to stay warm */
    uint64_t weights, version;
    uint64_t filled_us, earlier_free_tokens; /* when its free KV memory last shrank, and from what */
    bool has_rollout;                        /* its weights' number is the version that a rollout began */
    bool is_passed;
    bool is_on_trial;
    struct bad_answers {
        unsigned count;              /* in a row, beside a sound sibling */
        uint64_t first_us, shown_us; /* when the first one ended, and the one that made them a symptom */
    } bad[CLUSTER_ROUTERS];
};

static ARRAY(struct seen_engine *) engines;
static ARRAY(uint64_t) weights_of_new_files;

/* One that has recovered stays out until its next probe. The promise `sick` checks that a verdict is right, and ends. */
static bool may_be_ejected(const struct seen_engine *engine, const struct fsm_replica *replica,
                           const struct machine *router)
{
    const uint64_t ailed_us = engine->node->ailed_us;
    if (replica != NULL &&
        (replica->verdict.sickness == SICKNESS_WRONG || replica->verdict.sickness == SICKNESS_WORSE)) {
        return true;
    }
    return ailed_us != 0 && os.now_us < ailed_us + (faults_is_in_contact(router) ? LATELY_US : PROBE_US);
}

static bool may_be_warm(const struct seen_engine *engine, const struct fsm *state, const struct fsm_model *model)
{
    const struct fsm_node *node = fsm_node(state, engine->node->host.name);
    return model != NULL && node != NULL && node->wish != PROTO_WISH_DRAINING &&
           model->spec->version == engine->version &&
           os.now_us < MAX_OF(engine->placed_us, engine->node->isolated_us) + model->spec->keep_warm_s * OS_SECOND;
}

static bool has_hung;

bool engines_have_hung(void)
{
    return has_hung;
}

static void look_at(struct seen_engine *engine, const struct fsm *state)
{
    struct simulated_engine now;
    if (!simulated_engine(engine->process, &now)) {
        engine->offered_us = 0;
        return;
    }
    if (engine->is.epoch != 0 && engine->is.epoch != now.epoch) { /* it was woken */
        *engine = (struct seen_engine){engine->process, engine->node, .placed_us = os.now_us};
    }
    now.model = engine->is.epoch != 0 ? engine->is.model : mem_strdup(now.model);
    now.replica = engine->is.epoch != 0 ? engine->is.replica : mem_strdup(now.replica);
    if (now.free_tokens < engine->is.free_tokens) {
        engine->earlier_free_tokens = engine->is.free_tokens;
        engine->filled_us = os.now_us;
    }
    engine->is = now;
    has_hung |= now.stuck_us > now.stall_us / 2;
    PROMISE("sick", now.stuck_us <= STUCK_STALLS * now.stall_us + LATELY_US,
            "the server of %s has long made only first tokens, and still runs", now.replica);
    PROMISE("sick", now.hung_us <= STUCK_STALLS * now.stall_us + LATELY_US,
            "a rank of %s has long hung with streams, and its server still runs", now.replica);
    const struct fsm_replica *replica = fsm_replica(state, now.replica);
    const struct fsm_model *model = fsm_model(state, now.model);
    const bool is_placed = replica != NULL && replica->epoch == now.epoch;
    engine->placed_us = is_placed ? os.now_us : engine->placed_us;
    engine->kept_us = is_placed || (now.is_asleep && may_be_warm(engine, state, model)) ? os.now_us : engine->kept_us;
    PROMISE("fenced",
            os.now_us - MAX_OF(MAX_OF(engine->placed_us, engine->kept_us), engine->node->isolated_us) < FENCE_US,
            "an engine of %s runs on %s long after its placement has ended", now.replica, engine->node->host.name);
    if (is_placed && fsm_replica_model(state, replica) != NULL) {
        engine->version = replica->version;
        engine->weights = fsm_replica_model(state, replica)->spec->weights;
        engine->is_passed = bytes_is(fsm_replica_model(state, replica)->spec->pass, "chat");
        const struct fsm_rollout *rollout = fsm_rollout(state, now.model);
        engine->has_rollout |= rollout != NULL && rollout->version == engine->weights;
    }
    const bool was_on_trial = engine->is_on_trial;
    engine->is_on_trial = is_placed && model != NULL && placement_is_on_trial(replica, model);
    if (!is_placed || model == NULL || was_on_trial != engine->is_on_trial ||
        !(engine->is_on_trial || placement_is_for_clients(replica, model)) || replica->incarnation != now.incarnation) {
        engine->offered_us = 0;
    } else if (engine->offered_us == 0 && replica->state == PROTO_REPLICA_READY) {
        engine->offered_us = os.now_us;
    }
    for (size_t i = 0; i < CLUSTER_ROUTERS; i++) {
        const bool connects = network_connects(&CLUSTER_ROUTER(i)->host, &engine->node->host);
        const bool is_reached = now.works && connects;
        engine->reached_us = is_reached || (now.is_choked && connects) ? os.now_us : engine->reached_us;
        const bool is_usable = is_reached && !engine->node->host.kills_engines &&
                               !may_be_ejected(engine, replica, CLUSTER_ROUTER(i)) &&
                               !CLUSTER_ROUTER(i)->process->is_paused;
        engine->unusable_us[i] = is_usable ? engine->unusable_us[i] : os.now_us;
    }
}

void engines_look(void)
{
    static size_t known;
    for (; known < os.processes.count; known++) {
        const struct os_process *process = os.processes.items[known];
        if (os_is(process, "shoal-engine")) {
            const struct seen_engine engine = {process, cluster_machine(process->host->name),
                                               .is = {.model = "", .replica = ""}, .placed_us = os.now_us};
            *ARRAY_PUSH(&engines) = mem_dup(&engine, sizeof(engine));
        }
    }
    const struct fsm *state = cluster_state();
    for (size_t i = 0; i < engines.count; i++) {
        look_at(engines.items[i], state);
    }
}

uint64_t engines_weights(const struct os_process *process)
{
    CLUSTER_EACH (seen_engine, engine, engines) {
        if (engine->process == process) {
            return engine->weights;
        }
    }
    return 0;
}

uint64_t engines_version(const struct os_process *process)
{
    CLUSTER_EACH (seen_engine, engine, engines) {
        if (engine->process == process) {
            return engine->version;
        }
    }
    return 0;
}

void engines_note_new_files(uint64_t weights)
{
    *ARRAY_PUSH(&weights_of_new_files) = weights;
}

/* A rollout, a change of --pass and the operator's word keep the streams of two versions apart, even if their files are the same. */
static bool can_continue(const struct seen_engine *engine, const struct client_request *request)
{
    if (request->class_id != engine->is.class_id || request->weights == engine->weights) {
        return request->class_id == engine->is.class_id;
    }
    for (size_t i = 0; i < weights_of_new_files.count; i++) {
        if (weights_of_new_files.items[i] == MAX_OF(request->weights, engine->weights)) {
            return false;
        }
    }
    CLUSTER_EACH (seen_engine, other, engines) {
        if (other->has_rollout && other->weights == MAX_OF(request->weights, engine->weights)) {
            return false;
        }
        if (other->weights == request->weights && other->is_passed != engine->is_passed) {
            return false;
        }
    }
    return true;
}

enum engines_offer engines_offer(const struct client_request *request, const char *model)
{
    const struct machine *router = cluster_machine(request->client->router);
    enum engines_offer best = ENGINES_NONE;
    bool has_stable = false; /* a canary counts only for the streams that were given to it */
    CLUSTER_EACH (seen_engine, engine, engines) {
        if (engine->offered_us == 0 || strcmp(engine->is.model, model) != 0) {
            continue;
        }
        const struct fsm_node *node = fsm_node(cluster_state(), engine->node->host.name);
        if (node != NULL && labels_allow(&node->labels, request->tenant->within) &&
            engine->offered_us < router->informed_us &&
            engine->unusable_us[router - CLUSTER_ROUTER(0)] + CONNECT_US < os.now_us) {
            const enum engines_offer offer = engine->is.full_us + LATELY_US > os.now_us ? ENGINES_BUSY : ENGINES_FREE;
            const bool suits = request->class_id == 0 ? !engine->is_on_trial : can_continue(engine, request);
            best = suits ? MAX_OF(best, offer) : best;
            has_stable |= !engine->is_on_trial;
        }
    }
    return has_stable ? best : ENGINES_NONE;
}

bool engines_have_worked(const char *model, const char *within)
{
    bool have = false;
    CLUSTER_EACH (seen_engine, engine, engines) {
        if (engine->reached_us + LATELY_US > os.now_us && strcmp(engine->is.model, model) == 0) {
            const struct fsm_node *node = fsm_node(cluster_state(), engine->node->host.name);
            have |= node == NULL || labels_allow(&node->labels, within);
        }
    }
    return have;
}

/* The one engine of its model on a host that has ever ailed, if that has answered it. Otherwise NULL. */
static struct seen_engine *only_suspect(const struct client_request *request)
{
    struct seen_engine *found = NULL;
    size_t count = 0;
    for (size_t i = 0; i < engines.count; i++) {
        struct seen_engine *engine = engines.items[i];
        if (engine->process->is_alive && engine->node->ailed_us != 0 && strcmp(engine->is.model, request->model) == 0) {
            found = engine;
            count++;
        }
    }
    return count == 1 && strcmp(found->node->host.name, request->node) == 0 ? found : NULL;
}

static bool has_had_witness(const struct seen_engine *suspect, size_t router, uint64_t since_us)
{
    CLUSTER_EACH (seen_engine, engine, engines) {
        const bool is_sibling = engine->version == suspect->version && strcmp(engine->is.model, suspect->is.model) == 0;
        const bool is_known =
            engine->offered_us != 0 && engine->offered_us < MIN_OF(since_us, CLUSTER_ROUTER(router)->informed_us);
        if (is_sibling && is_known && engine->unusable_us[router] < since_us) {
            return true;
        }
    }
    return false;
}

/* Nothing forbids a verdict, and its siblings' answers are not empty too. */
static bool may_be_judged(const struct seen_engine *engine)
{
    const struct fsm_replica *replica = fsm_replica(cluster_state(), engine->is.replica);
    const struct fsm_model *version = replica != NULL ? fsm_replica_model(cluster_state(), replica) : NULL;
    const struct fsm_model *model = fsm_model(cluster_state(), engine->is.model);
    if (version == NULL || model == NULL || bytes_ends_with(version->spec->path, BYTES_LITERAL(SIMULATED_WORSE))) {
        return false;
    }
    return !replica->verdict.is_pardoned && !model->spec->never_probes;
}

void engines_check_answer(const struct client_request *request)
{
    struct seen_engine *engine = request->call.status == 200 && request->attempts == 1 ? only_suspect(request) : NULL;
    if (engine == NULL) {
        return;
    }
    const size_t router = (size_t)(cluster_machine(request->client->router) - CLUSTER_ROUTER(0));
    const enum os_ailment ailment = engine->node->host.ailment;
    struct bad_answers *bad = &engine->bad[router];
    bad->count++;
    bad->first_us = bad->count == 1 ? os.now_us : bad->first_us;
    bad->shown_us = bad->count <= SYMPTOMS ? os.now_us : bad->shown_us;
    const uint64_t struck_us =
        MAX_OF(MAX_OF(engine->node->struck_us, CLUSTER_ROUTER(router)->struck_us), faults.lossy_us);
    /* Wrong letters in well-formed calls make no loop. Such text shows only in a routine probe, as the manual says. */
    const bool shows_loop = ailment == OS_WRONG && strcmp(request->kind, "tools") != 0;
    const bool is_bad = !request->is_sound && (ailment == OS_EMPTY || shows_loop);
    if (!is_bad || struck_us > bad->first_us || !may_be_judged(engine) ||
        !has_had_witness(engine, router, bad->first_us)) {
        bad->count = 0;
        return;
    }
    PROMISE("sick", request->receipt.begin_us < bad->shown_us + AVOID_US,
            "%s has given %u bad answers in a row beside a sound sibling, and %s still uses it", engine->is.replica,
            bad->count, request->client->router);
}

/* A rank is known to hang only once it has had streams for the stall limit. */
static bool was_reached(const char *replica, uint64_t since_us)
{
    bool was = false;
    CLUSTER_EACH (seen_engine, engine, engines) {
        const bool is_within_limit = (engine->is.has_hung_rank || engine->is.hung_us > 0) &&
                                     engine->is.hung_us <= engine->is.stall_us + LATELY_US;
        was |= (engine->reached_us >= since_us || is_within_limit) && strcmp(engine->is.replica, replica) == 0;
    }
    return was;
}

/* Otherwise the leader may be new, or lack witnesses. */
static bool has_heard_routers(uint64_t since_us)
{
    return MAX_OF(CLUSTER_ROUTER(0)->isolated_us, CLUSTER_ROUTER(1)->isolated_us) < since_us;
}

void engines_check_status(void)
{
    const uint64_t since_us = os.now_us - MIN_OF(os.now_us, (uint64_t)NOTICE_US);
    struct json *status = NULL;
    const struct outcome outcome = has_heard_routers(since_us) ? cluster_shoal("status -o json") : (struct outcome){0};
    if (!has_heard_routers(since_us)) { /* a fault may strike while the command runs */
        return;
    }
    PROMISE("truthful", json_parse(bytes_of_text(outcome.out), &status, NULL) == STATUS_OK, "no status: %s",
            outcome.err);
    engines_look();
    const struct json *rows = json_get(status, "rows");
    for (size_t i = 0; i < json_count(rows); i++) {
        const struct json *row = json_at(rows, i), *role = json_get(row, "role"), *state = json_get(row, "state");
        const char *name = json_text(json_get(row, "name"));
        if (json_is_string(role, "replica") && json_is_string(state, "ready")) {
            PROMISE("truthful", was_reached(name, since_us), "status calls %s ready, and no router can use it", name);
        } else if (json_is_string(role, "node") && json_is_string(state, "up")) {
            const struct machine *node = cluster_machine(name);
            PROMISE("truthful", !faults_is_lost(node) || node->struck_us >= since_us,
                    "status calls %s up, and it is lost", name);
        }
    }
    json_free(status);
}

/* A router knows a sibling's room only by its last report. */
bool engines_sibling_has_room(const struct simulated_engine *engine, uint64_t tokens)
{
    bool has = false;
    engines_look();
    CLUSTER_EACH (seen_engine, other, engines) {
        const bool is_sibling =
            strcmp(other->is.model, engine->model) == 0 && strcmp(other->is.replica, engine->replica) != 0;
        const uint64_t reported = os.now_us <= other->filled_us + REPORT_US ? other->earlier_free_tokens : 0;
        has |= is_sibling && other->process->is_alive && other->is.works &&
               MAX_OF(other->is.free_tokens, reported) >= tokens;
    }
    return has;
}
