/* Activations that no socket's buffer holds travel while neither stage calls its pipe, in bounded memory. One thread plays both
 * stages, so whatever needs both ends at once is the pumps' work. test_pipe_link.c has real engines, and their faults. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <poll.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "worker/engine/links/pipe_link_internal.h"

enum { FLOATS = 6 << 20, IN_FLIGHT = 2 + PIPE_PLANS_AHEAD };

static struct pipe_link_stage addresses[2];
static struct pipe_link *head, *tail;
static float sent[FLOATS + 16], received[FLOATS];

static void join(void *link)
{
    CHECK(pipe_link_join(link, addresses, &(struct error){0}) == STATUS_OK);
}

static int open_stages(void **state)
{
    (void)state;
    struct pool_thread *thread;
    struct error error = {0};
    addresses[0] = addresses[1] = (struct pipe_link_stage){"127.0.0.1", 0};
    for (unsigned stage = 0; stage < 2; stage++) {
        struct pipe_link **link = stage == 0 ? &head : &tail;
        const struct pipe_link_config config = {
            .stage = stage, .stages = 2, .addresses = addresses, .epoch = 1, .silence_us = PATIENCE_US};
        assert_int_equal(pipe_link_listen(&config, link, &error), STATUS_OK);
        addresses[stage].port = pipe_link_port(*link);
    }
    assert_int_equal(pool_thread_start(join, tail, &thread, &error), STATUS_OK);
    join(head);
    pool_thread_join(thread);
    return 0;
}

static int close_stages(void **state)
{
    (void)state;
    pipe_link_close(tail);
    pipe_link_close(head);
    return 0;
}

static void send_step(size_t count)
{
    head->pipe.step++;
    assert_int_equal(head->pipe.ops->send(&head->pipe, sent + head->pipe.step, count), STATUS_OK);
}

static void receive_step(size_t count)
{
    tail->pipe.step++;
    assert_int_equal(tail->pipe.ops->receive(&tail->pipe, received, count), STATUS_OK);
    assert_true(memcmp((void *)received, (void *)(sent + tail->pipe.step), count * sizeof(float)) == 0);
}

static size_t count_of(struct pipe_link *link, const struct pipe_parcels *parcels)
{
    pthread_mutex_lock(&link->mutex);
    const size_t count = parcels->count;
    pthread_mutex_unlock(&link->mutex);
    return count;
}

static bool is_pumping(struct pipe_link *link)
{
    pthread_mutex_lock(&link->mutex);
    const bool is_on = link->pump.is_on;
    pthread_mutex_unlock(&link->mutex);
    return is_on;
}

#define AWAIT(condition)                                                                                               \
    for (const uint64_t end_us = clock_mono_us() + PATIENCE_US / 2; !(condition); (void)poll(NULL, 0, 1))              \
    assert_true(clock_mono_us() < end_us)

static void test_activations_travel_while_both_stages_compute(void **state)
{
    (void)state;
    const size_t counts[IN_FLIGHT] = {FLOATS, 5, FLOATS / 2};
    send_step(FLOATS / 2);
    receive_step(FLOATS / 2);
    for (size_t i = 0; i < IN_FLIGHT; i++)
        send_step(counts[i]);
    AWAIT(count_of(tail, &tail->activations) == IN_FLIGHT);
    for (size_t i = 0; i < IN_FLIGHT; i++)
        receive_step(counts[i]);
}

static void test_small_activations_need_no_pump(void **state)
{
    (void)state;
    send_step(FLOATS / 8);
    receive_step(FLOATS / 8);
    send_step(1024);
    receive_step(1024);
    AWAIT(!is_pumping(head) && !is_pumping(tail));
    send_step(1024);
    assert_false(is_pumping(head));
    receive_step(1024);
    assert_false(is_pumping(tail));
}

static void test_a_stage_keeps_no_more_than_may_be_in_flight(void **state)
{
    (void)state;
    struct error error = {0};
    for (int i = 0; i < 5; i++) {
        send_step(FLOATS / 8);
        receive_step(FLOATS / 8);
    }
    assert_int_equal(count_of(tail, &tail->spares), 1);
    for (size_t i = 0; i <= IN_FLIGHT; i++)
        send_step(FLOATS / 8);
    AWAIT(tail->pipe.ops->failure(&tail->pipe, &error) != STATUS_OK);
    assert_non_null(strstr(error.text, "stage 0 on 127.0.0.1: it runs ahead of its plans"));
    assert_int_equal(count_of(tail, &tail->activations), IN_FLIGHT);
}

/* The link takes 1,024 messages, so the rest wait in the outbox. */
static void test_orders_keep_their_order_behind_large_activations(void **state)
{
    (void)state;
    enum { ORDERS = 2000 };
    send_step(FLOATS);
    for (uint32_t i = 0; i < ORDERS; i++)
        head->pipe.ops->order_put(&head->pipe, 1, &(struct pipe_order){PIPE_ORDER_UNSEAL, bytes_of(&i, sizeof(i))});
    for (uint32_t i = 0; i < ORDERS; i++) {
        const struct plan *plan;
        struct pipe_order order;
        assert_int_equal(tail->pipe.ops->take(&tail->pipe, &plan, &order, NULL), STATUS_OK);
        assert_memory_equal(order.data.data, &i, sizeof(i));
    }
    receive_step(FLOATS);
}

static void test_a_stage_that_is_lost_during_a_transfer_is_named(void **state)
{
    (void)state;
    struct error error = {0};
    for (size_t i = 0; i < IN_FLIGHT; i++)
        send_step(FLOATS);
    pipe_link_close(tail);
    tail = NULL;
    assert_int_equal(head->pipe.ops->result_take(&head->pipe, 1, &(struct plan_result){0}, 1, &error), STATUS_CLOSED);
    assert_non_null(strstr(error.text, "stage 1 on 127.0.0.1: the connection broke"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, open_stages, close_stages)

int main(void)
{
    CHECK(crypto_init() == STATUS_OK);
    for (size_t i = 0; i < COUNT_OF(sent); i++)
        sent[i] = (float)i;
    const struct CMUnitTest tests[] = {
        TEST(test_activations_travel_while_both_stages_compute),
        TEST(test_small_activations_need_no_pump),
        TEST(test_a_stage_keeps_no_more_than_may_be_in_flight),
        TEST(test_orders_keep_their_order_behind_large_activations),
        TEST(test_a_stage_that_is_lost_during_a_transfer_is_named),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
