/* Promises about who gives models' files: never more transfers at a node than it takes, also when a thousand ask at once; all
 * of them get there in a few rounds, since whoever has the files gives them; nobody is sent to itself, to whom it avoids, or to
 * a node that is silent; what no node has may come from an operator's machine, to one of them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "coordinator/givers.h"

enum { NODES = 1000, PLACES = 2, HEARTBEAT_MS = 100, ASK_MS = 500, TRANSFER_MS = 20000 };

static const uint8_t list[16] = "a list of files", other[16] = "another one";
static const uint8_t token[16] = "a token";

struct node {
    char name[8];
    bool has;
    unsigned from, takers; /* whom it takes them from; how many take them from it */
    uint64_t until_ms;     /* of its transfer; 0: it waits */
};

static void hear(struct givers *givers, const char *name, bool has, uint64_t places, uint64_t now_us)
{
    const struct proto_heartbeat heartbeat = {
        .node = bytes_of_text(name),
        .inventory = {.models = has ? bytes_of(list, sizeof(list)) : bytes_of(other, sizeof(other))},
        .giver = {.link = BYTES_LITERAL("10.0.0.1:7599"), .token = bytes_of(token, sizeof(token)), .places = places},
    };
    givers_heard(givers, &heartbeat, now_us);
}

static struct proto_giver ask(struct givers *givers, const char *asker, const char *avoided, uint64_t now_us)
{
    static struct proto_name avoids;
    avoids.name = bytes_of_text(avoided != NULL ? avoided : "");
    const struct proto_giver_ask question = {
        .files = bytes_of(list, sizeof(list)), .avoids = &avoids, .avoids_count = avoided != NULL};
    return givers_answer(givers, asker, &question, now_us);
}

static void begin_transfer(struct node *nodes, struct node *node, struct givers *givers, uint64_t now_ms)
{
    const struct proto_giver giver = ask(givers, node->name, NULL, now_ms * 1000);
    if (giver.link.length == 0) {
        assert_true(giver.nodes > 0);
        return;
    }
    unsigned from = 0;
    while (!bytes_equal(giver.node, bytes_of_text(nodes[from].name))) {
        from++;
    }
    assert_true(nodes[from].has && nodes[from].takers < PLACES);
    nodes[from].takers++;
    node->from = from;
    node->until_ms = now_ms + TRANSFER_MS * PLACES; /* they share its line */
}

static void test_a_thousand_that_ask_at_once_get_there_in_rounds(void **state)
{
    (void)state;
    static struct node nodes[NODES];
    struct givers givers = {0};
    size_t missing = NODES - 1;
    uint64_t now_ms = 0;
    for (size_t i = 0; i < NODES; i++) {
        snprintf(nodes[i].name, sizeof(nodes[i].name), "n%zu", i);
        nodes[i].has = i == 0;
    }
    for (; missing > 0; now_ms += HEARTBEAT_MS) {
        assert_true(now_ms < UINT64_C(8) * TRANSFER_MS * PLACES); /* 3^7 > 1000, and a little for questions */
        for (size_t i = 0; i < NODES; i++) {
            struct node *node = &nodes[i];
            if (!node->has && node->until_ms != 0 && now_ms >= node->until_ms) {
                node->has = true;
                nodes[node->from].takers--;
                missing--;
            }
        }
        for (size_t i = 0; i < NODES; i++) {
            hear(&givers, nodes[i].name, nodes[i].has, PLACES - nodes[i].takers, now_ms * 1000);
        }
        for (size_t i = 0; i < NODES && now_ms % ASK_MS == 0; i++) {
            if (!nodes[i].has && nodes[i].until_ms == 0) {
                begin_transfer(nodes, &nodes[i], &givers, now_ms);
            }
        }
    }
    givers_free(&givers);
}

static void hear_fetching(struct givers *givers, const char *name, uint64_t verified)
{
    struct proto_partial_list partial = {bytes_of(list, sizeof(list)), verified};
    const struct proto_giver_report report = {.link = BYTES_LITERAL("10.0.0.1:7599"),
                                              .token = bytes_of(token, sizeof(token)),
                                              .places = PLACES,
                                              .partial = &partial,
                                              .partial_count = 1};
    givers_heard(givers, &(struct proto_heartbeat){.node = bytes_of_text(name), .giver = report}, 1);
}

static void test_shards_go_along_a_chain_unless_it_would_be_too_long(void **state)
{
    (void)state;
    struct givers givers = {0};
    struct proto_giver_ask question = {.files = bytes_of(list, sizeof(list)), .needs_files = 2, .shards = 2};
    hear_fetching(&givers, "n2", 1);
    assert_int_equal(givers_answer(&givers, "n3", &question, 1).nodes, 0);
    hear_fetching(&givers, "n2", 2);
    assert_int_equal(ask(&givers, "n3", NULL, 1).nodes, 0); /* an agent of 0.6.0 would not wait for the next file */
    assert_true(givers_answer(&givers, "n3", &question, 1).is_partial);
    hear_fetching(&givers, "n2", 2); /* before its taker has connected */
    assert_int_equal(givers_answer(&givers, "n4", &question, 1).link.length, 0);
    hear_fetching(&givers, "n3", 0);
    hear_fetching(&givers, "n4", 0);
    assert_true(bytes_is(givers_answer(&givers, "n4", &question, 1).node, "n2"));
    givers_free(&givers);
}

static void test_nobody_is_sent_where_nothing_comes_from(void **state)
{
    (void)state;
    struct givers givers = {0};
    assert_int_equal(ask(&givers, "n1", NULL, 0).nodes, 0);
    hear(&givers, "n1", true, PLACES, 1000);
    hear(&givers, "n2", false, PLACES, 1000);
    assert_int_equal(ask(&givers, "n1", NULL, 1000).nodes, 0);
    assert_int_equal(ask(&givers, "n3", "n1", 1000).nodes, 0);
    for (unsigned i = 0; i < PLACES; i++) {
        const struct proto_giver giver = ask(&givers, NULL, NULL, 1000);
        assert_true(giver.nodes == 1 && bytes_equal(giver.node, BYTES_LITERAL("n1")));
        assert_memory_equal(giver.token.data, token, sizeof(token));
    }
    const struct proto_giver busy = ask(&givers, "n3", NULL, 1000);
    assert_true(busy.nodes == 1 && busy.link.length == 0);
    hear(&givers, "n1", true, PLACES, 2000);
    assert_true(ask(&givers, "n3", NULL, 2000).link.length > 0);
    assert_int_equal(ask(&givers, "n3", NULL, 10000000).nodes, 0); /* it is silent */
    givers_free(&givers);
}

static void test_an_operators_machine_gives_what_no_node_has_to_one_at_a_time(void **state)
{
    (void)state;
    struct givers givers = {0};
    const struct bytes files = bytes_of(list, sizeof(list));
    uint64_t channel = 0;
    assert_false(givers_pass_on(&givers, files, 1000, &channel));
    givers_offered(&givers, "alice", 7, files, 1000);
    const struct proto_giver first = ask(&givers, "n1", NULL, 1000);
    assert_true(first.passed_on && first.link.length == 0 && bytes_equal(first.node, BYTES_LITERAL("operator/alice")));
    const struct proto_giver second = ask(&givers, "n2", NULL, 1000);
    assert_true(!second.passed_on && second.nodes == 1); /* it waits */
    assert_true(givers_pass_on(&givers, files, 3500000, &channel) && channel == 7);
    assert_false(ask(&givers, "n2", NULL, 4000000).passed_on);
    assert_int_equal(givers_count(&givers, files, 4000000), 0);
    assert_int_equal(ask(&givers, "n2", "operator/alice", 4000000).nodes, 0);

    givers_offered(&givers, "alice", 7, files, 4000000);
    hear(&givers, "n1", true, PLACES, 4000000);
    assert_int_equal(givers_count(&givers, files, 4000000), 1);
    const struct proto_giver node = ask(&givers, "n2", NULL, 7000000 - 1500000);
    assert_true(!node.passed_on && bytes_equal(node.node, BYTES_LITERAL("n1"))); /* it is nearer */
    assert_true(ask(&givers, "n2", "n1", 7900000).passed_on);
    assert_int_equal(ask(&givers, "n2", "n1", 9000000).nodes, 0); /* the machine is gone */
    for (uint64_t i = 0; i < 2 * GIVERS_OFFERS_MAX; i++) {
        givers_offered(&givers, "bob", 100 + i, files, 10000000 + i);
    }
    assert_true(givers.offers_count == GIVERS_OFFERS_MAX && givers_pass_on(&givers, files, 10000000, &channel));
    givers_free(&givers);
}

static void test_one_of_ten_nodes_uses_the_source_until_it_falls_silent(void **state)
{
    (void)state;
    struct givers givers = {0};
    const struct proto_giver_ask wish = {
        .files = bytes_of(list, sizeof(list)), .has_source = true, .takes_turns = true};
    const struct proto_giver_ask renewal = {.files = wish.files, .keeps_turn = true};
    uint64_t now_us = 1;
    givers_offered(&givers, "alice", 1, wish.files, now_us); /* the source comes before her machine */
    assert_true(givers_answer(&givers, "n0", &wish, now_us).has_turn);
    for (char name[] = "n1"; name[1] <= '9'; name[1]++) {
        now_us += 1000000;
        assert_true(givers_answer(&givers, name, &wish, now_us).waits);
        (void)givers_answer(&givers, "n0", &renewal, now_us);
    }
    assert_false(givers_answer(&givers, NULL, &wish, now_us).waits); /* a router */
    now_us += 3000000;
    assert_true(givers_answer(&givers, "n1", &wish, now_us).has_turn);
    hear(&givers, "n1", true, 0, now_us);
    const struct proto_giver busy = givers_answer(&givers, "n2", &wish, now_us);
    assert_true(busy.nodes == 1 && busy.link.length == 0 && !busy.has_turn);
    assert_true(givers_answer(&givers, NULL, &wish, now_us).link.length > 0); /* a router needs no slot */
    givers_free(&givers);
}

/* A second taker would halve the rate of the whole chain. */
static void test_a_seeder_is_kept_for_a_taker_that_is_slow_to_connect(void **state)
{
    (void)state;
    struct givers givers = {0};
    const struct proto_giver_ask wish = {.files = bytes_of(list, sizeof(list)), .needs_files = 1, .shards = 40};
    hear(&givers, "n1", true, PLACES, 1);
    assert_true(givers_answer(&givers, "n2", &wish, 1).link.length > 0);
    hear(&givers, "n1", true, PLACES, 3000000);
    assert_int_equal(givers_answer(&givers, "n3", &wish, 3000000).link.length, 0);
    hear(&givers, "n1", true, PLACES - 1, 3100000);
    hear(&givers, "n1", true, PLACES, 3200000); /* it has come and gone */
    assert_true(givers_answer(&givers, "n3", &wish, 3200000).link.length > 0);
    givers_free(&givers);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_thousand_that_ask_at_once_get_there_in_rounds),
        cmocka_unit_test(test_one_of_ten_nodes_uses_the_source_until_it_falls_silent),
        cmocka_unit_test(test_shards_go_along_a_chain_unless_it_would_be_too_long),
        cmocka_unit_test(test_a_seeder_is_kept_for_a_taker_that_is_slow_to_connect),
        cmocka_unit_test(test_nobody_is_sent_where_nothing_comes_from),
        cmocka_unit_test(test_an_operators_machine_gives_what_no_node_has_to_one_at_a_time),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
