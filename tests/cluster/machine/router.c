/* router: see programs.h. In place of router/shell's HTTP connections: a body comes whole, and a client reads at once. */
#include <inttypes.h>
#include <string.h>

#include "base/clock.h"
#include "base/format.h"
#include "base/mem.h"
#include "router/shell/shell.h"
#include "tests/cluster/machine/programs.h"

enum { HOP_US = 300 };

struct http {
    ARRAY(struct simulated_call *) calls; /* by number, less one; NULL: over */
};

/* NULL: it is over, or a request of the router's own. */
static struct simulated_call *call_of(const struct http *http, uint64_t number)
{
    return number - 1 < http->calls.count ? http->calls.items[number - 1] : NULL;
}

static void tell(uint64_t number, enum router_event_kind kind)
{
    struct shell *shell = os.current->shell;
    const struct simulated_call *call = call_of(shell->http, number);
    if (call == NULL) {
        return;
    }
    char id[32];
    (void)format_into(id, sizeof(id), "simulated-%d-%" PRIu64, os.current->pid, number);
    const struct api_http http = {.method = bytes_of_text(call->method),
                                  .target = bytes_of_text(call->target),
                                  .content_type = bytes_of_text(call->content_type),
                                  .authorization = bytes_of_text(call->authorization),
                                  .body = kind == ROUTER_REQUEST ? buf_bytes(&call->body) : (struct bytes){0},
                                  .body_length = call->body.length,
                                  .request_id = bytes_of_text(id),
                                  .head_us = os.now_us,
                                  .head_wall_us = clock_wall_us()};
    struct router_event event = {.kind = kind, .target = number, .http = &http, .wall_s = clock_wall_us() / OS_SECOND};
    crypto_random(event.random, sizeof(event.random));
    shell_step(shell, &event);
}

static void head_arrives(void *subject, uint64_t value)
{
    struct simulated_call *call = subject;
    const struct shell *shell = os.current->shell;
    if (shell == NULL) { /* it does not listen yet */
        os_after(NULL, HOP_US, call->ended, call, 0);
        return;
    }
    *ARRAY_PUSH(&shell->http->calls) = call;
    tell(shell->http->calls.count, call->body.length > 0 ? ROUTER_HEAD : ROUTER_REQUEST);
}

static void body_arrives(void *subject, uint64_t number)
{
    tell(number, ROUTER_REQUEST);
}

void simulated_call(struct os_process *router, struct simulated_call *call)
{
    os_after(router, HOP_US, head_arrives, call, 0);
}

static void end(struct http *http, uint64_t request, unsigned status)
{
    struct simulated_call *call = call_of(http, request);
    if (call != NULL) {
        http->calls.items[request - 1] = NULL;
        call->status = status;
        os_after(NULL, 0, call->ended, call, 0);
    }
}

static void connection_closes(void *call, uint64_t value)
{
    struct shell *shell = os.current->shell;
    for (uint64_t number = shell != NULL ? shell->http->calls.count : 0; number > 0; number--) {
        if (call_of(shell->http, number) == call) {
            end(shell->http, number, 499);
            shell_step(shell, &(struct router_event){.kind = ROUTER_CLIENT_GONE, .target = number});
        }
    }
}

void simulated_leave(struct os_process *router, struct simulated_call *call)
{
    os_after(router, HOP_US, connection_closes, call, 0);
}

enum status http_open(struct shell *shell, struct http **out, struct error *error)
{
    *out = mem_new(struct http);
    return STATUS_OK;
}

void http_take_body(struct http *http, uint64_t request, uint64_t tenant)
{
    os_after(os.current, HOP_US, body_arrives, NULL, request);
}

struct buf http_give_body(struct http *http, uint64_t request)
{
    struct buf *body = &http->calls.items[request - 1]->body, copy;
    buf_init(&copy, body->length);
    buf_append_bytes(&copy, buf_bytes(body));
    return copy;
}

void http_stream_data(struct http *http, uint64_t request, struct bytes data, bool may_wait)
{
    struct simulated_call *call = call_of(http, request);
    if (call == NULL || data.length == 0) {
        return;
    }
    buf_append_bytes(&call->answer, data);
    if (memmem(data.data, data.length, "\"delta\"", strlen("\"delta\"")) != NULL) {
        call->first_us = call->first_us != 0 ? call->first_us : os.now_us;
        call->last_us = os.now_us;
    }
}

void http_answer(struct http *http, const struct router_action *action, struct bytes body)
{
    http_stream_data(http, action->target, body, false);
    end(http, action->target, action->http_status);
}

/* clang-format off */
void http_take_piece(struct http *http, uint64_t request) { http_take_body(http, request, 0); }
void http_stream_begin(struct http *http, const struct router_action *action) {}
void http_stream_end(struct http *http, uint64_t request) { end(http, request, 200); }
void http_abort(struct http *http, uint64_t request) { end(http, request, 0); }
enum status http_listen(struct http *http, struct error *error) { return STATUS_OK; }
void http_change_headers(struct http *http, const struct router_action *action, struct bytes line) {}
void http_close(struct http *http) {}
void http_stop_listening(struct http *http) {}
void http_reload(struct http *http) {}
void http_tick(struct http *http) {}
bool http_is_over(const struct http *http) { return true; }
/* clang-format on */
