/* Places of an engine, promised to its routers: nobody is refused who was promised one, all are used, and shares are
 * fair; whatever the order in which submits, ends and reports cross. */
#include "sched/engine/credits.h"
#include "tests/support/seeds.h"
#include "tests/unit/sched/support.h"

/* A router at the other end of a slow wire: submits and reports arrive some time later, in order. */
struct peer {
    struct credits_router there;
    uint64_t sent, end; /* as the router counts */
    uint32_t under_way; /* submits */
    uint32_t running;
    uint64_t refused;
};

static void hear(struct peer *peer)
{
    peer->end = credits_tell(&peer->there);
}

static void arrive(struct credits *credits, struct peer *peer)
{
    peer->under_way--;
    if (credits_take(credits, &peer->there)) {
        peer->running++;
    } else {
        peer->refused++;
    }
}

static void finish(struct credits *credits, struct peer *peer)
{
    peer->running--;
    credits_end(credits, &peer->there);
}

static bool send_one(struct peer *peer)
{
    if (peer->sent + 1 >= peer->end) {
        return false;
    }
    peer->sent++;
    peer->under_way++;
    return true;
}

static void join(struct credits *credits, struct peer *peer)
{
    credits_attach(credits, &peer->there);
    credits_spread(credits);
    hear(peer);
}

/* Sends all that it may, until the engine gives it no more. */
static void fill(struct credits *credits, struct peer *peer)
{
    while (send_one(peer)) {
        arrive(credits, peer);
        credits_spread(credits);
        if (credits_due(&peer->there)) {
            hear(peer);
        }
    }
}

static void one_router_gets_every_place(void **state)
{
    (void)state;
    struct credits credits;
    struct peer peer = {0};
    credits_init(&credits, 320);
    join(&credits, &peer);
    fill(&credits, &peer);
    assert_int_equal(peer.running, 320);
    finish(&credits, &peer);
    credits_spread(&credits);
    assert_true(credits_due(&peer.there));
    hear(&peer);
    fill(&credits, &peer);
    assert_int_equal(peer.running, 320);
    assert_int_equal(peer.refused, 0);
}

static void an_idle_router_keeps_little_and_a_late_one_gets_its_share(void **state)
{
    (void)state;
    struct credits credits;
    struct peer busy = {0}, idle = {0}, late = {0};
    credits_init(&credits, 320);
    join(&credits, &idle);
    join(&credits, &busy);
    fill(&credits, &busy);
    assert_true(busy.running >= 240);
    join(&credits, &late);
    for (int i = 0; i < 400; i++) { /* streams end, both have more */
        finish(&credits, &busy);
        credits_spread(&credits);
        hear(&late);
        fill(&credits, &late);
        hear(&busy);
        fill(&credits, &busy);
    }
    assert_in_range(late.running, busy.running - 40, busy.running + 40);
    assert_int_equal(busy.refused + late.refused, 0);
}

static void a_router_that_vanishes_loses_nothing_for_the_others(void **state)
{
    (void)state;
    struct credits credits;
    struct peer stays = {0}, goes = {0};
    credits_init(&credits, 40);
    join(&credits, &goes);
    fill(&credits, &goes);
    join(&credits, &stays);
    assert_int_equal(stays.running, 0);
    credits_leave(&credits, &goes.there);
    for (; goes.running > 0; goes.running--) {
        credits_end(&credits, NULL);
    }
    credits_spread(&credits);
    hear(&stays);
    fill(&credits, &stays);
    assert_int_equal(stays.running, 40);
    /* Its channel breaks with submits under way: they never come, and both begin at 0 again. */
    finish(&credits, &stays);
    credits_spread(&credits);
    hear(&stays);
    assert_true(send_one(&stays));
    stays.under_way = 0;
    stays.sent = 0;
    join(&credits, &stays);
    fill(&credits, &stays);
    assert_int_equal(stays.running, 40);
    assert_int_equal(stays.refused, 0);
}

/* Of release 44adf0e: it sends as it likes. What others were promised stays theirs. */
static void who_counts_nothing_gets_what_is_left(void **state)
{
    (void)state;
    struct credits credits;
    struct peer old = {0}, polite = {0};
    credits_init(&credits, 320);
    join(&credits, &old);
    join(&credits, &polite);
    for (int i = 0; i < 1000; i++) {
        old.under_way++;
        arrive(&credits, &old);
        credits_spread(&credits);
    }
    assert_true(old.running >= 240);
    for (int i = 0; i < 300; i++) {
        finish(&credits, &old);
        credits_spread(&credits);
        hear(&polite);
        fill(&credits, &polite);
        old.under_way++;
        arrive(&credits, &old);
        credits_spread(&credits);
    }
    assert_int_equal(polite.refused, 0);
    assert_true(polite.running > 100);
}

static void more_routers_than_places_all_get_on(void **state)
{
    (void)state;
    static struct peer peers[30];
    struct credits credits;
    memset(peers, 0, sizeof(peers));
    credits_init(&credits, 5);
    for (size_t i = 0; i < COUNT_OF(peers); i++) {
        join(&credits, &peers[i]);
    }
    for (size_t i = 0; i < COUNT_OF(peers); i++) { /* the others are idle */
        credits_spread(&credits);
        hear(&peers[i]);
        assert_true(send_one(&peers[i]));
        arrive(&credits, &peers[i]);
        assert_int_equal(peers[i].running, 1);
        finish(&credits, &peers[i]);
    }
}

/* Beside others, that is: it has nothing cached yet, and its routers have other places. */
static void a_new_replica_opens_within_ten_seconds(void **state)
{
    (void)state;
    struct credits credits;
    struct peer peer = {0};
    credits_init(&credits, 320);
    credits_open(&credits, 0);
    join(&credits, &peer);
    fill(&credits, &peer);
    assert_int_equal(peer.running, 32);
    credits_open(&credits, CREDITS_OPEN_US / 2);
    credits_spread(&credits);
    hear(&peer);
    fill(&credits, &peer);
    assert_int_equal(peer.running, 176);
    credits_open(&credits, UINT64_MAX);
    credits_spread(&credits);
    hear(&peer);
    fill(&credits, &peer);
    assert_int_equal(peer.running, 320);
    assert_int_equal(peer.refused, 0);
}

static void idle_routers_keep_nobody_from_a_new_replica(void **state)
{
    (void)state;
    for (uint32_t places = 5; places <= 1280; places *= 2) {
        for (size_t count = 2; count <= 16; count++) {
            struct credits credits;
            struct peer peers[16] = {0}, *busy = &peers[count - 1];
            credits_init(&credits, places);
            credits_open(&credits, 0);
            for (size_t i = 0; i < count; i++) {
                join(&credits, &peers[i]);
            }
            fill(&credits, busy);
            assert_in_range(busy->running, credits.open, 2 * count > places ? places : credits.open);
            assert_int_equal(busy->refused, 0);
        }
    }
}

/* Any order of sending, arriving, ending, reporting and going away: never too many, and nothing is stuck at the end. */
static void random_orders_lose_no_place(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 200) {
        struct rng rng;
        struct credits credits;
        struct peer peers[4] = {0};
        rng_init(&rng, seed);
        const uint32_t places = 16 + (uint32_t)rng_below(&rng, 64);
        credits_init(&credits, places);
        for (size_t i = 0; i < COUNT_OF(peers); i++) {
            join(&credits, &peers[i]);
        }
        for (int step = 0; step < 3000; step++) {
            struct peer *peer = &peers[rng_below(&rng, COUNT_OF(peers))];
            const uint64_t what = rng_below(&rng, 100);
            if (what < 40) {
                (void)send_one(peer);
            } else if (what < 65 && peer->under_way > 0) {
                arrive(&credits, peer);
            } else if (what < 85 && peer->running > 0) {
                finish(&credits, peer);
            } else if (what < 99) {
                hear(peer);
            } else if (what == 99 && step % 10 == 0) {
                credits_leave(&credits, &peer->there);
                for (; peer->running > 0; peer->running--) {
                    credits_end(&credits, NULL);
                }
                *peer = (struct peer){0};
                join(&credits, peer);
            }
            credits_spread(&credits);
            assert_true(credits.streams <= places);
            assert_int_equal(peer->refused, 0);
        }
        for (size_t i = 0; i < COUNT_OF(peers); i++) {
            for (; peers[i].under_way > 0;) {
                arrive(&credits, &peers[i]);
            }
            for (; peers[i].running > 0;) {
                finish(&credits, &peers[i]);
            }
        }
        credits_spread(&credits);
        hear(&peers[0]);
        fill(&credits, &peers[0]);
        assert_true(peers[0].running >= places * 3 / 4 - 3);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_router_gets_every_place),
        cmocka_unit_test(an_idle_router_keeps_little_and_a_late_one_gets_its_share),
        cmocka_unit_test(a_router_that_vanishes_loses_nothing_for_the_others),
        cmocka_unit_test(who_counts_nothing_gets_what_is_left),
        cmocka_unit_test(more_routers_than_places_all_get_on),
        cmocka_unit_test(a_new_replica_opens_within_ten_seconds),
        cmocka_unit_test(idle_routers_keep_nobody_from_a_new_replica),
        cmocka_unit_test(random_orders_lose_no_place),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
