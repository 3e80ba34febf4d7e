/* Promises of the proxy about a server whose streams get only their first tokens: it has hung, unless it has a reason. */
#include "tests/unit/worker/proxy/proxy_checks.h"

enum { TICK_US = 100000, REQUEST_TICKS = 20, TICKS = 5 * LAB_STALL_US / TICK_US };

/* An SGLang that gets a request every 2 s. No client sees a second token. */
struct server {
    unsigned prompt_ticks;   /* that each prompt takes */
    unsigned patience_ticks; /* after which a client leaves; 0: never */
    unsigned slots;          /* 0: enough */
    bool is_busy;            /* all the time, with other clients' prompts */
    bool preempts;           /* every stream after its first token */
    bool buffers;            /* it decodes, but sends the tokens only when an answer ends */
    bool hides_first; /* its parser holds back first tokens too; it counts the time and the tokens of its prompts */
};

static struct call {
    enum { NO_CALL, LOAD, PROMPT, BEGUN } state;
    bool is_canary;
    unsigned ticks;
} calls[LAB_CALLS_MAX];

/* The lab shows only the newest call. A tick opens the question about the load first, if it opens two. */
static void note_calls(uint64_t *noted)
{
    while (*noted < lab.call) {
        const bool is_stream = ++*noted == lab.call && lab.body != NULL;
        calls[*noted] = (struct call){.state = is_stream ? PROMPT : LOAD,
                                      .is_canary = is_stream && strcmp(asked("max_new_tokens"), "2") == 0};
    }
}

static unsigned count_calls(unsigned state)
{
    unsigned count = 0;
    for (size_t i = 0; i < LAB_CALLS_MAX; i++) {
        count += lab.is_open[i] && calls[i].state == state;
    }
    return count;
}

static void step_call(const struct server *server, uint64_t number, unsigned tick, unsigned *steps)
{
    const struct bytes token = BYTES_LITERAL("data: " LAB_ONE_TOKEN "\n\n");
    const unsigned begun = count_calls(BEGUN);
    const unsigned slots = server->slots > 0 ? server->slots : LAB_CALLS_MAX;
    const bool is_full = begun >= slots;
    const unsigned preempted = server->preempts ? begun : 0;
    struct call *call = &calls[number];
    char load[256];
    if (call->state == LOAD) {
        (void)snprintf(load, sizeof(load),
                       "{\"loads\":[{\"total_prefill_steps\":%u,\"total_prefill_busy_us\":%u,\"num_running_reqs\":%u,"
                       "\"num_waiting_reqs\":%u,\"max_running_requests\":%u,\"total_prefill_uncached_tokens\":%u}]}",
                       *steps, server->is_busy ? tick * TICK_US : server->hides_first * *steps * 1000,
                       begun - preempted, is_full ? count_calls(PROMPT) : preempted, slots,
                       server->hides_first * *steps * 100);
        lab_end(&lab, number, 200, bytes_of_text(load));
    } else if (call->state == PROMPT && !is_full && call->ticks++ >= server->prompt_ticks) {
        call->state = BEGUN;
        ++*steps;
        if (!server->hides_first) {
            lab_send(&lab, number, 200, token);
        }
    } else if (call->state == BEGUN && call->is_canary && server->buffers) {
        lab_send(&lab, number, 200, token);
    }
}

static bool hangs(struct server server)
{
    serve("sglang");
    memset(calls, 0, sizeof(calls));
    uint64_t noted = lab.call;
    unsigned steps = 1;
    for (unsigned tick = 0; tick < TICKS && lab.proxy->phase == PROXY_SERVING; tick++) {
        if (server.patience_ticks > 0 && tick >= server.patience_ticks) {
            lab_cancel(&lab, 1 + tick - server.patience_ticks);
            note_calls(&noted);
        }
        if (tick % REQUEST_TICKS == 0) {
            submit(lab_request(1 + tick, 100));
            note_calls(&noted);
        }
        lab_pass(&lab, TICK_US);
        for (uint64_t number = 1; number <= lab.call; number++) {
            note_calls(&noted);
            if (lab.is_open[number]) {
                step_call(&server, number, tick, &steps);
            }
        }
    }
    const bool has_hung = lab.proxy->phase == PROXY_BROKEN;
    if (has_hung) {
        assert_has(lab.proxy->failure.text, "has decoded nothing for 5 s");
    }
    lab_close(&lab);
    return has_hung;
}

static void first_tokens_do_not_hide_a_hang(void **state)
{
    (void)state;
    assert_true(hangs((struct server){0}));
    assert_true(hangs((struct server){.prompt_ticks = 5}));
    assert_true(hangs((struct server){.patience_ticks = 10}));
    assert_true(hangs((struct server){.patience_ticks = 80, .slots = 4}));
    assert_true(hangs((struct server){.patience_ticks = 30, .hides_first = true}));
}

static void a_server_with_a_reason_may_pause_its_streams(void **state)
{
    (void)state;
    assert_false(hangs((struct server){.prompt_ticks = REQUEST_TICKS}));
    assert_false(hangs((struct server){.is_busy = true}));
    assert_false(hangs((struct server){.preempts = true}));
    assert_false(hangs((struct server){.buffers = true}));
    assert_false(hangs((struct server){.hides_first = true, .is_busy = true}));
    assert_false(hangs((struct server){.hides_first = true, .buffers = true}));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(first_tokens_do_not_hide_a_hang),
        cmocka_unit_test(a_server_with_a_reason_may_pause_its_streams),
    };
    buf_init(&text, TEXT_MAX);
    const int failed = cmocka_run_group_tests(tests, NULL, NULL);
    buf_free(&text);
    return failed;
}
