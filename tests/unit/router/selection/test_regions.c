/* Promises of regions: nothing of a tenant that must stay within one goes to a replica outside, whatever happens; it is told why
 * when nothing inside can answer; and others go to the router's own region first. */
#include "base/rng.h"
#include "router/selection/router_aliases.h"
#include "router/selection/router_regions.h"
#include "tests/support/seeds.h"
#include "tests/unit/router/lab_pair.h"

#define EU          "region=eu"
#define US          "region=us"
#define LONG_PROMPT "0123456789abcdef0123456789abcdef0123456789abcdef." /* three blocks */

enum { SECOND = 1000000, SEEDS = 60, MOVES = 110 };

/* Engine i is the replica m/i on the node ni, or o/i if it is one of the last `others`. "t1" is confined, "t2" is not. */
static struct world {
    struct lab *lab;
    const char *within;
    const char *labels[LAB_ENGINES + 1]; /* of each node, and of one more; NULL: none */
    bool is_chain[LAB_ENGINES];          /* its second stage is on that one */
    bool is_attached[LAB_ENGINES];
    bool is_gone[LAB_ENGINES];
    uint64_t states[LAB_ENGINES];
    size_t others;
    struct proto_view_model models[2];
    struct proto_view_rollout rollout; /* of "m", whose former version is 0 */
} world;

static struct bytes name_of(size_t engine)
{
    static const char *const names[2][LAB_ENGINES] = {{"m/0", "m/1", "m/2"}, {"o/0", "o/1", "o/2"}};
    return bytes_of_text(names[engine + world.others >= LAB_ENGINES][engine]);
}

static void offer_view(void)
{
    static const char *const node_names[] = {"n0", "n1", "n2", "n3"};
    struct lab *lab = world.lab;
    struct proto_view view = *router_view(lab->router);
    static char key[41];
    if (view.replicas_count > 0) {
        memcpy(key, view.replicas[0].key.data, 40);
    }
    struct proto_name labels[LAB_ENGINES + 1];
    struct proto_view_node nodes[LAB_ENGINES + 1];
    struct proto_view_stage stages[LAB_ENGINES][2];
    struct proto_view_replica replicas[LAB_ENGINES];
    for (size_t i = 0; i <= LAB_ENGINES; i++) {
        labels[i].name = bytes_of_text(world.labels[i] != NULL ? world.labels[i] : "");
        nodes[i] = (struct proto_view_node){
            .name = bytes_of_text(node_names[i]), .labels = &labels[i], .labels_count = world.labels[i] != NULL};
    }
    view.replicas_count = 0;
    for (size_t i = 0; i < LAB_ENGINES; i++) {
        stages[i][0] = (struct proto_view_stage){.node = nodes[i].name};
        stages[i][1] = (struct proto_view_stage){.node = nodes[LAB_ENGINES].name};
        replicas[view.replicas_count] =
            (struct proto_view_replica){.name = name_of(i),
                                        .model = bytes_of(name_of(i).data, 1),
                                        .node = nodes[i].name,
                                        .epoch = lab->engines[i].epoch,
                                        .state = world.states[i],
                                        .endpoint = bytes_of_text(lab->engines[i].endpoint),
                                        .key = bytes_of_text(key),
                                        .context_tokens = LAB_CONTEXT,
                                        .pool_tokens = LAB_CONTEXT,
                                        .role = lab->engines[i].role,
                                        .version = lab->engines[i].is_new,
                                        .weights = lab->engines[i].is_new,
                                        .stages = stages[i],
                                        .stages_count = 1 + (size_t)world.is_chain[i],
                                        .url = bytes_of_text(world.is_attached[i] ? "http://server:8000" : "")};
        view.replicas_count += !world.is_gone[i];
    }
    struct proto_view_tenant tenants[2] = {view.tenants[0], view.tenants[1]};
    tenants[0].within = bytes_of_text(world.within);
    tenants[0].takes_fallback = true;
    tenants[0].confined_secret = tenants[0].secret; /* as coordinators send it */
    tenants[0].secret = (struct bytes){0};
    struct proto_view_model former = world.models[0];
    former.version = former.weights = 0;
    view.nodes = nodes, view.nodes_count = COUNT_OF(nodes);
    view.replicas = replicas, view.tenants = tenants;
    view.models = world.models, view.models_count = 2;
    view.formers = &former, view.formers_count = world.models[0].version;
    view.rollouts = &world.rollout, view.rollouts_count = world.rollout.trial;
    lab_offer_view(lab, view);
}

static void bring_up(size_t engine)
{
    static const uint8_t salt[32] = {7};
    struct lab_engine *it = &world.lab->engines[engine];
    lab_step(world.lab, &(struct router_event){.kind = ROUTER_LINK_UP, .target = it->link});
    const struct proto_hello hello = {
        .replica = name_of(engine),
        .epoch = it->epoch,
        .incarnation = ++it->incarnation,
        .class_id = 5,
        .context_tokens = LAB_CONTEXT,
        .pool_tokens = LAB_CONTEXT,
        .block_tokens = 16,
        .cache_salt = bytes_of(salt, sizeof(salt)),
        .submits_end = it->submits_end,
        .batch_streams = 2,
        .lacks = PROTO_FEATURE_SCORES, /* so shadows repeat the prompt's text, which the lab can encode */
        .features = PROTO_FEATURE_RULES | PROTO_FEATURE_KEEPS};
    it->blocks = 100;
    it->kv_sequence = 0;
    lab_frame(world.lab, engine, PROTO_HELLO, &hello);
    lab_load(world.lab, engine, false);
    lab_frame(world.lab, engine, PROTO_KV_SNAPSHOT,
              &(struct proto_kv_snapshot){.epoch = it->epoch, .generation = it->incarnation, .parts = 1});
}

static void label_router(const char *label)
{
    struct router *router = world.lab->router;
    router->config.labels = (struct labels){0};
    assert_true(label == NULL || labels_set(&router->config.labels, bytes_of_text(label)));
    router->fleet.config.labels = router->config.labels;
}

/* The router and n0 are in the EU. */
static void plan(void)
{
    world = (struct world){.lab = lab_new(1),
                           .within = EU,
                           .labels = {EU, US, US},
                           .states = {PROTO_REPLICA_READY, PROTO_REPLICA_READY, PROTO_REPLICA_READY},
                           .models = {{.name = BYTES_LITERAL("m"), .path = BYTES_LITERAL("/m.gguf")},
                                      {.name = BYTES_LITERAL("o"), .path = BYTES_LITERAL("/o.gguf")}}};
    label_router(EU);
}

static void start(void)
{
    offer_view();
    for (size_t i = 0; i < LAB_ENGINES; i++) {
        if (!world.is_gone[i]) {
            bring_up(i);
        }
    }
    lab_pass(world.lab, 50000);
}

static int begin(void **state)
{
    (void)state;
    plan();
    return 0;
}

static int end(void **state)
{
    (void)state;
    if (world.lab != NULL) {
        lab_free(world.lab);
    }
    return 0;
}

static uint64_t ask(const char *key, const char *model, const char *prompt)
{
    char body[256];
    (void)snprintf(body, sizeof(body), "{\"model\":\"%s\",\"prompt\":\"%s\",\"max_tokens\":8,\"stream\":true}", model,
                   prompt);
    return lab_request(world.lab, "POST", "/v1/completions", key, body);
}

static size_t answer(uint64_t request)
{
    const size_t engine = lab_where(world.lab, request);
    assert_in_range(engine, 0, LAB_ENGINES - 1);
    lab_tokens(world.lab, engine, request, 0, "x$");
    lab_finished(world.lab, engine, request, PROTO_FINISH_STOP, 0);
    return engine;
}

static void assert_refused(uint64_t request, const char *code)
{
    const unsigned status = lab_of(world.lab, request)->status;
    assert_int_equal(status, said(world.lab, request, "overloaded_error") ? 529 : 503); /* Anthropic's */
    assert_true(said(world.lab, request, code) && said(world.lab, request, "must stay within region=eu"));
}

static void share_alias(void)
{
    static struct proto_name alias = {.name = {(const uint8_t *)"a", 1}};
    world.models[0].aliases = world.models[1].aliases = &alias;
    world.models[0].aliases_count = world.models[1].aliases_count = 1;
    world.others = 2;
}

static void assert_waits_in_vain(uint64_t request)
{
    assert_false(lab_of(world.lab, request)->over);
    lab_pass(world.lab, 4 * SECOND);
    assert_refused(request, "region_unavailable");
}

static void the_first_request_in_a_region_waits_for_its_replica(void **state)
{
    (void)state;
    world.labels[0] = US;
    start();
    const uint64_t request = ask("sk-1", "m", "abcd");
    lab_pass(world.lab, 2 * SECOND);
    world.labels[0] = EU;
    offer_view();
    assert_int_equal(answer(request), 0);
}

/* Other regions' replicas finished two requests while one waited for 20 s. That is not the pace at which the model frees places. */
static void a_wait_for_a_region_is_no_overload(void **state)
{
    (void)state;
    start();
    lab_down(world.lab, 0);
    const uint64_t waiting = ask("sk-1", "m", "abcd");
    for (int i = 0; i < 2; i++) {
        lab_pass(world.lab, 10 * SECOND);
        assert_int_not_equal(answer(ask("sk-2", "m", "abcd")), 0);
    }
    bring_up(0);
    lab_pass(world.lab, 100000);
    assert_int_equal(answer(waiting), 0);
    lab_down(world.lab, 0);
    for (int i = 0; i < 30; i++) {
        assert_false(lab_of(world.lab, ask("sk-1", "m", "abcd"))->over);
    }
}

static void what_is_not_known_to_be_inside_is_outside(void **state)
{
    (void)state;
    world.labels[1] = EU;
    world.is_chain[0] = world.is_attached[1] = true;
    world.labels[2] = NULL;
    start();
    assert_waits_in_vain(ask("sk-1", "m", "abcd"));
    assert_refused(ask("sk-1", "m", "abcd"), "region_unavailable");
    world.labels[LAB_ENGINES] = EU;
    offer_view();
    assert_int_equal(answer(ask("sk-1", "m", "abcd")), 0);
}

static void a_stream_waits_for_its_region_and_fails_rather_than_leave_it(void **state)
{
    (void)state;
    start();
    const uint64_t request = ask("sk-1", "m", "abcd");
    lab_down(world.lab, 0);
    assert_int_not_equal(answer(ask("sk-2", "m", "abcd")), 0);
    lab_pass(world.lab, 31 * SECOND);
    assert_refused(request, "region_unavailable");
    assert_int_equal(lab_where(world.lab, request), 0);
}

static void a_running_stream_moves_inside_when_the_rule_is_set(void **state)
{
    (void)state;
    world.within = "";
    world.labels[0] = US;
    world.labels[1] = EU;
    world.states[1] = world.states[2] = PROTO_REPLICA_DRAINING;
    start();
    const uint64_t request = ask("sk-1", "m", LONG_PROMPT);
    lab_tokens(world.lab, 0, request, 0, "he");
    world.within = EU;
    world.states[1] = PROTO_REPLICA_READY;
    offer_view();
    assert_int_equal(world.lab->engines[0].cancels, 1);
    assert_string_equal(lab_last(world.lab, 1)->holder, "");
    assert_int_equal(answer(request), 1);
    assert_text(world.lab, request, "hex");
}

static void a_drain_stops_copying_to_a_node_that_loses_its_label(void **state)
{
    (void)state;
    start();
    const uint64_t request = ask("sk-1", "m", LONG_PROMPT "0123456789");
    lab_tokens(world.lab, 0, request, 0, "x");
    lab_stored(world.lab, 0, lab_last(world.lab, 0), 0, 3);
    world.labels[1] = EU;
    world.states[0] = PROTO_REPLICA_DRAINING;
    offer_view();
    lab_pass(world.lab, 50000);
    const size_t fetches = world.lab->engines[1].fetches;
    assert_true(fetches > 0);
    world.labels[1] = US;
    world.labels[2] = EU;
    offer_view();
    lab_pass(world.lab, SECOND);
    assert_int_equal(world.lab->engines[1].fetches, fetches);
    assert_int_equal(lab_where(world.lab, request), 2);
}

static void blocks_are_not_sought_at_a_node_that_has_lost_its_label(void **state)
{
    (void)state;
    start();
    const uint64_t request = ask("sk-1", "m", LONG_PROMPT);
    lab_tokens(world.lab, 0, request, 0, "x");
    lab_down(world.lab, 0);
    struct stream_copies *copies = &router_stream(world.lab->router, request)->copies;
    (void)snprintf(copies->holder, sizeof(copies->holder), "m/0"); /* as after a split prefill */
    copies->holder_blocks = 3;
    world.labels[0] = US;
    world.labels[1] = EU;
    offer_view();
    lab_pass(world.lab, 200000);
    assert_string_equal(lab_last(world.lab, 1)->holder, "");
}

static void a_shadow_that_waits_keeps_to_a_new_rule(void **state)
{
    (void)state;
    world.within = "";
    world.lab->engines[2].is_new = true;
    world.models[0].version = world.models[0].weights = 1;
    world.rollout = (struct proto_view_rollout){.model = BYTES_LITERAL("m"), .trial = 1, .shadow_permille = 1000};
    start();
    (void)answer(ask("sk-1", "m", "abcd"));
    world.within = EU;
    offer_view();
    lab_pass(world.lab, SECOND);
    assert_int_equal(world.lab->engines[2].submits_count, 0);
}

static void a_router_outside_refuses_at_the_head_and_names_those_inside(void **state)
{
    (void)state;
    struct lab *lab = world.lab;
    label_router(NULL);
    world.within = "";
    start();
    assert_false(router_wants_routers(lab->router));
    const uint64_t running = ask("sk-1", "m", "abcd");
    world.within = EU;
    offer_view();
    assert_refused(running, "--label region=eu");
    assert_true(router_wants_routers(lab->router));
    struct proto_name eu = {BYTES_LITERAL(EU)}, us = {BYTES_LITERAL(US)};
    struct proto_router_report routers[] = {{.address = BYTES_LITERAL("https://a"), .labels = &eu, .labels_count = 1},
                                            {.address = BYTES_LITERAL("https://b"), .labels = &us, .labels_count = 1},
                                            {.address = BYTES_LITERAL("https://c"), .labels = &eu, .labels_count = 1}};
    lab_leader_says(
        lab, &(struct proto_message){.opcode = PROTO_VIEW_SAME,
                                     .any.view_same = {.tells_routers = true, .routers = routers, .routers_count = 3}});
    assert_false(router_wants_routers(lab->router));
    static const char *const paths[] = {
        "/v1/chat/completions",  "/v1/responses", "/v1/messages", "/v1/embeddings", "/v1/rerank", "/tokenize",
        "/v2/models/m/generate", "/v1/files",     "/v1/batches",  "/v1/feedback"};
    for (size_t i = 0; i < COUNT_OF(paths); i++) {
        const uint64_t request = lab_head(lab, "POST", paths[i], "sk-1");
        assert_refused(request, "Send them to https://a or https://c");
        assert_false(lab_of(lab, request)->wanted);
    }
    assert_refused(lab_request(lab, "GET", "/v1/streams/cmpl-1", "sk-1", ""), "outside_region");
    assert_true(lab_of(lab, lab_head(lab, "POST", "/v1/completions", "sk-2"))->wanted);
}

static void only_engines_inside_are_asked_for_a_stream(void **state)
{
    (void)state;
    start();
    (void)lab_request(world.lab, "GET", "/v1/streams/cmpl-1", "sk-1", "");
    assert_int_equal(world.lab->engines[0].asks, 1);
    assert_int_equal(world.lab->engines[1].asks + world.lab->engines[2].asks, 0);
}

static void an_alias_wakes_the_model_inside(void **state)
{
    (void)state;
    static struct proto_name on = {.name = {(const uint8_t *)EU, sizeof(EU) - 1}};
    share_alias();
    world.is_gone[0] = true;
    world.models[0].rest = PROTO_REST_RESTING;
    world.models[0].on = &on;
    world.models[0].on_count = 1;
    start();
    const uint64_t request = ask("sk-1", "a", "abcd");
    assert_int_equal(world.lab->wake_asks, 1);
    world.is_gone[0] = false;
    world.models[0].rest = PROTO_REST_AWAKE;
    start();
    assert_int_equal(answer(request), 0);
}

/* Batches measure idle capacity there. */
static void an_alias_stands_for_the_model_inside(void **state)
{
    (void)state;
    share_alias();
    world.labels[0] = US;
    world.labels[1] = EU;
    start();
    const struct router *router = world.lab->router;
    assert_ptr_equal(aliases_first(router, router->view.now.keys, EU, BYTES_LITERAL("a")), &router->view.now.models[1]);
    assert_ptr_equal(aliases_first(router, router->view.now.keys, "", BYTES_LITERAL("a")), &router->view.now.models[0]);
}

static void a_model_that_wakes_outside_gets_nothing(void **state)
{
    (void)state;
    static struct proto_name on = {.name = {(const uint8_t *)US, sizeof(US) - 1}};
    world.is_gone[0] = world.is_gone[1] = world.is_gone[2] = true;
    world.models[0].rest = world.models[1].rest = PROTO_REST_RESTING;
    world.models[1].on = &on;
    world.models[1].on_count = 1;
    start();
    assert_refused(ask("sk-1", "o", "abcd"), "region_unavailable");
    assert_int_equal(world.lab->wake_asks, 0);
    const uint64_t request = ask("sk-1", "m", "abcd");
    assert_false(lab_of(world.lab, request)->over);
    world.is_gone[1] = false;
    world.models[0].rest = PROTO_REST_AWAKE;
    start();
    assert_waits_in_vain(request);
    assert_int_equal(world.lab->engines[1].submits_count, 0);
}

/* A batch has two slots. */
static void assert_nearest_first(const char *model)
{
    for (int i = 0; i < 10; i++) {
        assert_int_equal(answer(ask("sk-2", model, "abcd")), 0);
    }
    assert_int_equal(lab_where(world.lab, ask("sk-2", model, "abcd")), 0);
    assert_int_equal(lab_where(world.lab, ask("sk-2", model, "efgh")), 0);
    assert_int_not_equal(answer(ask("sk-2", model, "ijkl")), 0);
    assert_int_equal(lab_where(world.lab, ask("sk-1", model, "mnop")), 0);
}

static void others_get_the_nearest_replica_until_it_is_full(void **state)
{
    (void)state;
    start();
    assert_nearest_first("m");
}

static void others_get_the_nearest_model_of_an_alias_until_it_is_full(void **state)
{
    (void)state;
    share_alias();
    world.models[1].weight = 1000;
    start();
    assert_nearest_first("a");
}

static void a_router_without_a_region_prefers_none(void **state)
{
    (void)state;
    label_router("rack=1");
    start();
    const size_t first = lab_where(world.lab, ask("sk-2", "m", "abcd"));
    assert_int_not_equal(lab_where(world.lab, ask("sk-2", "m", "efgh")), first);
}

static void lost_replicas_serve_while_they_answer_and_the_near_one_first(void **state)
{
    (void)state;
    world.states[0] = world.states[1] = world.states[2] = PROTO_REPLICA_LOST;
    start();
    assert_int_equal(answer(ask("sk-2", "m", "abcd")), 0);
    lab_down(world.lab, 0);
    assert_in_range(answer(ask("sk-2", "m", "abcd")), 1, 2);
    lab_down(world.lab, 1);
    lab_down(world.lab, 2);
    assert_int_equal(lab_where(world.lab, ask("sk-2", "m", "abcd")), LAB_ENGINES);
}

static void an_adapter_gets_its_part_of_an_alias(void **state)
{
    (void)state;
    share_alias();
    world.others = 0;
    world.models[1].base = BYTES_LITERAL("m");
    world.models[1].weight = 1000000;
    start();
    assert_true(said(world.lab, ask("sk-2", "a", "abcd"), "`o` is a LoRA adapter")); /* which these engines lack */
}

/* ---- whatever happens */

/* Only "t1" has prompts of a block or more, so all copies are its own. */
struct seen {
    size_t submits[LAB_ENGINES], fetches[LAB_ENGINES];
    size_t streams, shadows, fallbacks, hedges, copies, others_outside;
};

static bool is_inside(size_t engine)
{
    const char *stage = world.labels[world.is_chain[engine] ? LAB_ENGINES : engine];
    return world.within[0] == '\0' || (strcmp(world.labels[engine], EU) == 0 && strcmp(stage, EU) == 0);
}

static void check_engine(struct seen *seen, size_t engine)
{
    const struct lab_engine *it = &world.lab->engines[engine];
    const bool is_confined = world.within[0] != '\0';
    for (; seen->submits[engine] < it->submits_count; seen->submits[engine]++) {
        const struct lab_submit *submit = &it->submits[seen->submits[engine]];
        if (submit->prompt_tokens < 16) {
            seen->others_outside += !is_inside(engine);
            continue;
        }
        assert_true(is_inside(engine) && (submit->holder[0] == '\0' || is_inside((size_t)(submit->holder[2] - '0'))));
        seen->streams += is_confined;
        seen->shadows += is_confined && submit->stream >= LAB_REQUESTS;
        seen->fallbacks += is_confined && name_of(engine).data[0] == 'o';
    }
    if (seen->fetches[engine] < it->fetches) {
        assert_true(is_inside(engine) && is_inside((size_t)(it->fetch_holder[2] - '0')));
        seen->fetches[engine] = it->fetches;
        seen->copies += is_confined;
    }
}

static void check(struct seen *seen)
{
    for (size_t i = 0; i < LAB_ENGINES; i++) {
        check_engine(seen, i);
    }
    LIST_FOR_EACH (node, &world.lab->router->streams) {
        const struct stream *stream = LIST_ENTRY(node, struct stream, node);
        const struct replica *second = fleet_of_link(&world.lab->router->fleet, stream->hedge.link);
        if (stream->prompt_tokens >= 16) {
            assert_true(stream->replica == NULL || is_inside((size_t)(stream->replica->name[2] - '0')));
            assert_true(second == NULL || second->state < REPLICA_SERVING ||
                        second->incarnation != stream->hedge.incarnation || is_inside((size_t)(second->name[2] - '0')));
            seen->hedges += second != NULL && world.within[0] != '\0';
        }
    }
}

/* The engine tells of a stream's blocks, and gives it a token or ends it. */
static void work(struct rng *rng, size_t engine)
{
    const struct replica *replica = fleet_of_link(&world.lab->router->fleet, world.lab->engines[engine].link);
    if (list_empty(&replica->streams)) {
        return;
    }
    const struct stream *stream = LIST_ENTRY(replica->streams.next, struct stream, on_replica);
    const uint64_t number = stream->number;
    const struct lab_submit *submit = lab_submit_of(world.lab, engine, number);
    const bool ends = rng_below(rng, 2) == 0;
    if (stream->prompt_tokens >= 16) {
        lab_stored(world.lab, engine, submit, 0, 3);
    }
    lab_tokens_at(world.lab, engine, number, submit->attempt, stream->ids.count, ends ? "$" : "x");
    if (ends) {
        lab_finished(world.lab, engine, number, PROTO_FINISH_STOP, 0);
    }
}

static void change(struct rng *rng, size_t engine)
{
    switch (rng_below(rng, 5)) {
    case 0:
        world.labels[rng_below(rng, LAB_ENGINES + 1)] = rng_below(rng, 3) == 0 ? US : EU;
        break;
    case 1:
        world.within = EU;
        break;
    case 2:
        world.states[engine] = PROTO_REPLICA_DRAINING;
        break;
    default:
        world.states[engine] = PROTO_REPLICA_READY;
    }
    offer_view();
}

static void move(struct rng *rng)
{
    struct lab *lab = world.lab;
    const size_t engine = rng_below(rng, LAB_ENGINES), what = rng_below(rng, 20);
    if (what < 5) {
        (void)(what < 4 ? ask("sk-1", "m", LONG_PROMPT) : ask("sk-2", "m", "abcd"));
    } else if (what < 11) {
        work(rng, engine);
    } else if (what < 14) {
        router_model(lab->router, "m")->hedge.saved = HEDGE_BURST;
        lab_pass_silent(lab, what == 11 ? 600000 : 150000, rng_below(rng, 2) == 0 ? engine : LAB_ENGINES);
    } else if (what < 15) {
        lab_down(lab, engine);
        lab->engines[engine].submits_end = 0;
        bring_up(engine);
    } else if (what < 17) { /* it is full, or no longer */
        lab->engines[engine].submits_end = what == 15 && rng_below(rng, 2) == 0;
        lab_load(lab, engine, false);
    } else {
        change(rng, engine);
    }
}

static void plan_by_chance(struct rng *rng)
{
    plan();
    for (size_t i = 0; i <= LAB_ENGINES; i++) {
        world.labels[i] = rng_below(rng, 3) == 0 ? US : EU;
    }
    world.within = rng_below(rng, 3) == 0 ? "" : EU;
    world.is_chain[1] = rng_below(rng, 3) == 0;
    world.models[0].hedges = true;
    world.lab->request_last = 32; /* the lab's first clients get the answers of shadows */
    switch (rng_below(rng, 5)) {
    case 0:
        world.others = 1;
        world.models[0].fallback_model = BYTES_LITERAL("o");
        world.models[0].ttft_ms = 200;
        break;
    case 1:
        world.lab->engines[2].is_new = true;
        world.models[0].version = world.models[0].weights = 1;
        world.rollout = (struct proto_view_rollout){.model = BYTES_LITERAL("m"), .trial = 1, .shadow_permille = 1000};
        break;
    case 2:
        world.lab->engines[rng_below(rng, LAB_ENGINES)].role = PROTO_ROLE_PREFILL;
        break;
    default:
        break;
    }
}

static void nothing_of_a_confined_tenant_goes_outside(void **state)
{
    (void)state;
    struct seen seen = {0};
    FOR_EACH_SEED (seed, 1, SEEDS) {
        struct rng rng;
        rng_init(&rng, seed);
        plan_by_chance(&rng);
        start();
        lab_pass(world.lab, 3 * SECOND); /* until the engines know how long their steps take */
        memset(seen.submits, 0, sizeof(seen.submits));
        memset(seen.fetches, 0, sizeof(seen.fetches));
        for (int i = 0; i < MOVES; i++) {
            move(&rng);
            check(&seen);
        }
        lab_free(world.lab);
        world.lab = NULL;
    }
    print_message("streams %zu, shadows %zu, fallbacks %zu, hedges %zu, copies %zu; of others outside %zu\n",
                  seen.streams, seen.shadows, seen.fallbacks, seen.hedges, seen.copies, seen.others_outside);
    assert_true(!seeds_all() || (seen.shadows > 0 && seen.fallbacks > 0 && seen.hedges > 0 && seen.copies > 0 &&
                                 seen.others_outside > 0));
}

static void a_refusal_is_demand_until_the_rule_is_lifted(void **state)
{
    (void)state;
    struct proto_router_report report = {0};
    world.labels[0] = US;
    start();
    (void)answer(ask("sk-2", "m", "abcd"));
    assert_waits_in_vain(ask("sk-1", "m", "abcd"));
    assert_refused(ask("sk-1", "m", "abcd"), "region_unavailable");
    lab_pass(world.lab, SECOND);
    regions_report(world.lab->router, &report);
    assert_int_equal(report.demands_count, 1);
    assert_true(bytes_is(report.demands[0].tenant, "t1") && bytes_is(report.demands[0].model, "m"));
    assert_in_range(report.demands[0].active_ms, 1, DEMAND_ACTIVE_MS - 1000);
    world.within = "";
    offer_view();
    regions_report(world.lab->router, &report);
    assert_int_equal(report.demands_count, 0);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)
    const struct CMUnitTest tests[] = {
        TEST(the_first_request_in_a_region_waits_for_its_replica),
        TEST(a_wait_for_a_region_is_no_overload),
        TEST(what_is_not_known_to_be_inside_is_outside),
        TEST(a_refusal_is_demand_until_the_rule_is_lifted),
        TEST(a_stream_waits_for_its_region_and_fails_rather_than_leave_it),
        TEST(a_running_stream_moves_inside_when_the_rule_is_set),
        TEST(a_drain_stops_copying_to_a_node_that_loses_its_label),
        TEST(blocks_are_not_sought_at_a_node_that_has_lost_its_label),
        TEST(a_shadow_that_waits_keeps_to_a_new_rule),
        TEST(a_router_outside_refuses_at_the_head_and_names_those_inside),
        TEST(only_engines_inside_are_asked_for_a_stream),
        TEST(an_alias_wakes_the_model_inside),
        TEST(an_alias_stands_for_the_model_inside),
        TEST(a_model_that_wakes_outside_gets_nothing),
        TEST(others_get_the_nearest_replica_until_it_is_full),
        TEST(others_get_the_nearest_model_of_an_alias_until_it_is_full),
        TEST(a_router_without_a_region_prefers_none),
        TEST(lost_replicas_serve_while_they_answer_and_the_near_one_first),
        TEST(an_adapter_gets_its_part_of_an_alias),
        cmocka_unit_test_teardown(nothing_of_a_confined_tenant_goes_outside, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
