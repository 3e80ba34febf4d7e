/* worker/proxy/shell/foreign_calls.c: the connections to the server: the proxy's HTTP calls, the probes of an attached server, and KV
 * events. */
#include <stdio.h>

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "net/bus/bus_feed.h"
#include "net/http/http1_pool.h"
#include "worker/proxy/hosted.h"
#include "worker/proxy/passed.h"
#include "worker/proxy/shell/foreign_state.h"

enum { GATHER_MS = 4, GATHER_CALLS = 16, PROBE_EVERY_US = 2000000, PROBE_BYTES_MAX = 4 << 20 };
enum { HTTP_BAD_GATEWAY = 502, HTTP_GATEWAY_TIMEOUT = 504 };

struct call {
    struct foreign *foreign;
    uint64_t number;
    struct http1_pooled *http;
    bool has_begun; /* a part of the answer has come */
    char headers[64], content_type[128];
    uint64_t retry_ms;
};

/* A report costs the proxy and the router far more than a token in it. So with many streams, each token but the first waits up to
 * GATHER_MS for those of the others. */
static void wake_shell_for(struct call *call)
{
    struct foreign *foreign = call->foreign;
    if (foreign->calls.count < GATHER_CALLS || !call->has_begun) {
        foreign_wake_shell(foreign);
    } else if (!foreign->is_gathering) {
        foreign->is_gathering = true;
        loop_timer_start(&foreign->gathering, GATHER_MS, 0);
    }
    call->has_begun = true;
}

/* ---- the proxy's calls ---- */

/* The proxy waits for a server that doesn't listen yet, as a child takes its time. A remote one is reported instead. */
static void judge_remote(struct foreign *foreign, unsigned status, const struct error *broken)
{
    struct error error = {0};
    if (!foreign_is_attached(foreign)) {
        return;
    }
    if (broken != NULL && broken->status == STATUS_UNREACHABLE) {
        error = *broken;
    } else if (foreign_remote_check_key(&foreign->remote, status, &error) == STATUS_OK) {
        return;
    }
    if (target_is_hosted(&foreign->target) && foreign->proxy->phase == PROXY_SERVING) {
        hosted_give_up(foreign->proxy, &error);
    } else {
        foreign_end(foreign, &error);
    }
}

static void on_received(void *context, unsigned status, struct bytes part)
{
    struct call *call = context;
    struct foreign *foreign = call->foreign;
    judge_remote(foreign, status, NULL);
    foreign->proxy->hosted.asked_pause_ms = call->retry_ms;
    wake_shell_for(call);
    proxy_received(foreign->proxy, call->number, status, part, foreign_now_us(foreign));
    foreign_perform(foreign);
}

static void on_ended(void *context, unsigned status, const struct error *error)
{
    const struct call *call = context;
    struct foreign *foreign = call->foreign;
    judge_remote(foreign, status, error);
    foreign->proxy->hosted.asked_pause_ms = call->retry_ms;
    foreign_wake_shell(foreign);
    proxy_ended(foreign->proxy, call->number, status, error, foreign_now_us(foreign));
    foreign_perform(foreign);
}

static void open_call(struct foreign *foreign, struct proxy_action *action)
{
    const struct bytes body = buf_bytes(&action->body);
    struct call *call = mem_new(struct call);
    *call = (struct call){.foreign = foreign, .number = action->call};
    if (action->data_rank != PROXY_ANY_RANK) {
        snprintf(call->headers, sizeof(call->headers), "%s: %d\r\n", foreign->target.kind->rank_header,
                 action->data_rank);
    }
    struct http1_pool *pool = action->purpose == PROXY_FOR_LOAD ? &foreign->load_pool : &foreign->pool;
    const struct http1_call_config config = {
        .address = foreign->launch.port != 0 ? "127.0.0.1" : foreign->launch.socket_path,
        .port = foreign->launch.port,
        .bearer = foreign->launch.key,
        .headers = call->headers,
        .path = action->path,
        .body = body,
        .body_buf = &action->body,
        .content_type = passed_content_type(body, call->content_type, sizeof(call->content_type)),
        .keeps_alive = action->purpose != PROXY_FOR_SETUP,
        .retry_ms = target_is_hosted(&foreign->target) ? &call->retry_ms : NULL,
        .context = call,
        .received = on_received,
        .ended = on_ended};
    call->http = foreign_is_attached(foreign) ? foreign_remote_call(&foreign->remote, pool, &config)
                                              : http1_pool_open(pool, &config);
    CHECK(map_put_u64(&foreign->calls, call->number, call) == STATUS_OK); /* it holds more than there are streams */
}

/* After each of the proxy's events. */
void foreign_perform(struct foreign *foreign)
{
    for (struct proxy_action action; foreign->proxy != NULL && proxy_next_action(foreign->proxy, &action);) {
        if (action.kind == PROXY_OPEN) {
            open_call(foreign, &action);
        } else {
            struct call *call = map_remove_u64(&foreign->calls, action.call);
            (action.is_finished ? http1_pool_release : http1_pool_close)(call->http);
            mem_free(call);
        }
        buf_free(&action.body);
    }
}

/* ---- probing a remote server ---- */

static void on_probe_received(void *context, unsigned status, struct bytes part)
{
    struct foreign *foreign = context;
    (void)status;
    buf_append_bytes(&foreign->probe_reply, part);
}

/* Once the server has been identified, any answer will do, except another model's or that of a gateway with nothing behind it. */
static void on_probe_ended(void *context, unsigned status, const struct error *broken)
{
    struct foreign *foreign = context;
    struct error error = {0};
    const bool is_idle = !proxy_is_busy(foreign->proxy);
    if (is_idle) {
        judge_remote(foreign, status, broken);
    }
    if (is_idle && status >= HTTP_BAD_GATEWAY && status <= HTTP_GATEWAY_TIMEOUT) {
        (void)error_set(&error, STATUS_UNREACHABLE, "it answers with status %u", status);
        foreign_end(foreign, &error);
    }
    const enum status heard = target_hear_models(&foreign->target, buf_bytes(&foreign->probe_reply), &error);
    if (heard == STATUS_CONFLICT || (heard != STATUS_OK && !foreign->is_identified)) {
        foreign_end(foreign, &error);
    }
    foreign->is_identified = true;
    foreign_wake_shell(foreign);
    buf_free(&foreign->probe_reply);
    http1_pool_close(foreign->probe);
    foreign->probe = NULL;
}

/* So that no client has to find out that it is gone. While it has streams, the proxy judges by them whether it is alive. */
void foreign_probe(struct foreign *foreign)
{
    const uint64_t passed_us = foreign_now_us(foreign) - foreign->probed_us;
    const int64_t stall_s = foreign->config.options->stall_s;
    if ((proxy_is_busy(foreign->proxy) && foreign->probe != NULL) || foreign->proxy->phase != PROXY_SERVING) {
        foreign->probed_us = foreign_now_us(foreign);
    } else if (foreign->probe == NULL && (passed_us >= PROBE_EVERY_US || !foreign->is_identified)) {
        buf_init(&foreign->probe_reply, PROBE_BYTES_MAX);
        const struct http1_call_config config = {
            .path = "/v1/models", .context = foreign, .received = on_probe_received, .ended = on_probe_ended};
        foreign->probe = foreign_remote_call(&foreign->remote, &foreign->pool, &config);
        foreign->probed_us = foreign_now_us(foreign);
    } else if (foreign->probe != NULL && passed_us >= (uint64_t)stall_s * 1000000) {
        struct error error = {0};
        (void)error_set(&error, STATUS_TIMEOUT, "no answer for %d s", (int)stall_s);
        foreign_end(foreign, &error);
    }
}

/* ---- KV events ---- */

static void on_kv_events(void *context, struct bytes batch)
{
    struct foreign *foreign = context;
    if (proxy_hear_events(foreign->proxy, batch) != STATUS_OK) {
        LOG_W("engine", "kv_events_refused", "detail=%s", log_quoted(foreign->proxy->events_fault.text));
    }
    foreign_wake_shell(foreign);
}

static void on_kv_events_lost(void *context)
{
    struct foreign *foreign = context;
    LOG_W("engine", "kv_events_lost", "replica=%s", foreign->config.options->replica);
    if (foreign->proxy->mirror != NULL && proxy_has_kv_events(foreign->proxy)) {
        mirror_clear(foreign->proxy->mirror);
    }
    foreign_wake_shell(foreign);
}

/* Without them it serves all the same, and the proxy guesses. */
void foreign_follow_kv_events(struct foreign *foreign)
{
    const struct bus_feed_config config = {.endpoint = foreign->launch.events_endpoint,
                                           .replay_endpoint = foreign->launch.replay_endpoint,
                                           .context = foreign,
                                           .received = on_kv_events,
                                           .lost = on_kv_events_lost};
    struct error error = {0};
    if (proxy_has_kv_events(foreign->proxy) && !foreign->target.embeds &&
        bus_feed_open(foreign->config.bus, &config, &foreign->feed, &error) != STATUS_OK) {
        LOG_W("engine", "no_kv_events", "detail=%s", log_quoted(error.text));
        foreign->proxy->events_fault = error;
    }
}
