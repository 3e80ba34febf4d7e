/* api/admin_server.c: the service's threads, and HTTP/1.1 with one request for each connection. See admin.h. */
#include <stdio.h>

#include "api/admin.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/input/input.h"
#include "base/list.h"
#include "base/log.h"
#include "base/mem.h"
#include "net/address.h"
#include "net/background.h"
#include "net/http/http1.h"
#include "net/service.h"
#include "net/tls/tls.h"
#include "net/tls/wire.h"
#include "operate/untold.h"

enum { CONNECTIONS_MAX = 512, SIGN_INS_MAX = 128, REQUEST_MS = 10000, DISCOVERY_BYTES_MAX = 1 << 20 };
enum { LANES = 16, POLL_LANES = 12, ROUTERS_US = 2000000, LOOK_MS = 20 };

/* One of the threads that ask the provider. */
struct lane {
    struct background *thread;
    size_t calls;
};

struct server {
    struct admin admin;
    struct loop loop;
    struct loop_signals signals;
    struct service service;
    struct wire_port port;
    struct background *cluster;
    uint64_t looked_us, told_index; /* the cluster's thread's: when it saw that all routers have that index */
    struct lane lanes[LANES];
    size_t connections;
};

struct connection {
    struct list job;
    struct server *server;
    struct wire *wire;
    struct http1 *http1;
    struct loop_timer deadline; /* of the request, or of the next look at routers */
    enum { READING, WORKING, ANSWERED } state;
    atomic_bool is_closed;
    bool signs_in;
    uint64_t begin_us;
    struct admin_call call;
};

/* ---- a connection ------------------------------------------------------------------------------------------------ */

static void release(struct connection *connection)
{
    connection->server->connections--;
    admin_call_free(&connection->call);
    http1_free(connection->http1);
    loop_timer_close(&connection->deadline);
    loop_release(&connection->server->loop, connection, mem_free);
}

static void count(const struct connection *connection)
{
    const struct admin_call *call = &connection->call;
    struct metrics *metrics = call->admin->metrics;
    char code[16];
    (void)snprintf(code, sizeof(code), "%u", call->status);
    const struct metrics_label labels[] = {{"operation", call->route->operation.id}, {"status", code}};
    metric_add(metrics_series(metrics, METRIC_COUNTER, "shoal_api_requests_total", "Requests to the sign-in service.",
                              labels, COUNT_OF(labels)),
               1);
    metric_observe(metrics_histogram(metrics, "shoal_api_request_seconds", "Time until the sign-in service answered.",
                                     "operation", call->route->operation.id),
                   (double)(clock_mono_us() - connection->begin_us) / 1e6);
}

static void answer(struct connection *connection)
{
    struct admin_call *call = &connection->call;
    struct buf out;
    connection->state = ANSWERED;
    if (connection->is_closed) {
        release(connection);
        return;
    }
    if (call->out.overflow) {
        (void)admin_fail(call, 400, "limit", "The answer is too large: ask for less.");
    }
    if (call->route != NULL) {
        count(connection);
    }
    if (call->route != NULL && call->route->handle != NULL) {
        LOG_I("api", "request", "operation=%s status=%u tenant=%s person=%s", call->route->operation.id, call->status,
              log_quoted(call->tenant_name), log_quoted(call->roles != 0 ? call->token.person : ""));
    }
    buf_init(&out, 2 * (size_t)ADMIN_ANSWER_BYTES_MAX);
    http1_write_answer(
        &out, &(struct http1_answer){.status = call->status,
                                     .content_type = call->type,
                                     .body = buf_bytes(&call->out),
                                     .extra_headers = buf_text(&call->headers),
                                     .head_only = call->request != NULL && bytes_is(call->request->method, "HEAD")});
    loop_timer_stop(&connection->deadline);
    (wire_write(connection->wire, buf_bytes(&out)) == STATUS_OK ? wire_close_after_write
                                                                : wire_close)(connection->wire);
    buf_free(&out);
}

static bool is_wanted(const struct connection *connection)
{
    return !connection->is_closed && !connection->server->admin.is_closing;
}

/* One look serves all the calls that wait. */
static bool routers_have(struct server *server, const struct admin_call *call)
{
    struct operator_channel *channel = server->admin.channel;
    const struct proto_status *status;
    if (server->looked_us > call->changed_us && clock_mono_us() - server->looked_us < UINT64_C(1000) * LOOK_MS) {
        return server->told_index >= call->index;
    }
    server->told_index = 0;
    if (channel != NULL && operator_status(channel, ADMIN_ASK_MS, &status, &(struct error){0}) == STATUS_OK) {
        struct untold untold = untold_find(status, status->index);
        server->told_index = untold.told_index;
        buf_free(&untold.names);
    }
    server->looked_us = clock_mono_us();
    return server->told_index >= call->index;
}

/* A change comes here again until routers have it, so that a new secret works and an old one does not. In between, it waits on the
 * loop. */
static void ask_cluster(void *context, struct list *job)
{
    struct connection *connection = LIST_ENTRY(job, struct connection, job);
    struct admin_call *call = &connection->call;
    if (!is_wanted(connection)) {
        call->index = 0;
        return;
    }
    if (call->index == 0) {
        connection->signs_in = admin_perform(call);
    } else if (routers_have(context, call)) {
        call->index = 0;
    } else if (clock_mono_us() - call->changed_us > ROUTERS_US) {
        admin_warn(call, "some routers do not have this change yet");
        call->index = 0;
    }
}

static void ask_provider(void *context, struct list *job)
{
    (void)context;
    struct connection *connection = LIST_ENTRY(job, struct connection, job);
    if (is_wanted(connection)) {
        (void)connection->call.route->handle(&connection->call);
    }
}

/* The least busy one. Terminals poll for minutes, so they leave some threads to browsers. */
static struct lane *choose_lane(struct server *server, const struct admin_call *call)
{
    const size_t count = json_get(call->body, "device_code") != NULL ? POLL_LANES : LANES;
    struct lane *lane = server->lanes;
    for (size_t i = 1; i < count; i++) {
        lane = server->lanes[i].calls < lane->calls ? &server->lanes[i] : lane;
    }
    return lane;
}

static void cluster_done(void *context, struct list *job)
{
    struct server *server = context;
    struct connection *connection = LIST_ENTRY(job, struct connection, job);
    struct lane *lane = choose_lane(server, &connection->call);
    if (connection->call.index != 0) {
        loop_timer_start(&connection->deadline, LOOK_MS, 0);
    } else if (!connection->signs_in) {
        answer(connection);
    } else if (lane->calls < SIGN_INS_MAX / LANES) {
        lane->calls++;
        background_add(lane->thread, job);
    } else {
        (void)admin_fail(&connection->call, 503, "busy", "Too many sign-ins wait for the provider.");
        answer(connection);
    }
}

static void provider_done(void *context, struct list *job)
{
    ((struct lane *)context)->calls--;
    answer(LIST_ENTRY(job, struct connection, job));
}

static void received(void *context, struct bytes data)
{
    struct connection *connection = context;
    struct admin_call *call = &connection->call;
    enum http1_result result = connection->state == READING ? http1_feed(connection->http1, data) : HTTP1_MORE;
    result = result == HTTP1_HEAD ? http1_keep_body(connection->http1) : result;
    if (result == HTTP1_MORE) {
        return;
    }
    connection->begin_us = clock_mono_us();
    call->request = result == HTTP1_REQUEST ? http1_request(connection->http1) : NULL;
    if (call->request == NULL) {
        (void)admin_fail(call, http1_error_status(connection->http1), "invalid", "%s",
                         http1_error_text(connection->http1));
    } else if (wire_kind(connection->wire) == WIRE_MISTAKEN) {
        (void)admin_fail(call, 400, "invalid", "This port needs https://.");
    } else if (admin_begin(call)) {
        connection->state = WORKING;
        loop_timer_stop(&connection->deadline);
        background_add(connection->server->cluster, &connection->job);
        return;
    }
    answer(connection);
}

static void ended(void *context)
{
    wire_close(((struct connection *)context)->wire);
}

static void closed(void *context)
{
    struct connection *connection = context;
    connection->is_closed = true;
    if (connection->state != WORKING) {
        release(connection);
    }
}

static void deadline_passed(struct loop_timer *timer)
{
    struct connection *connection = timer->context;
    if (connection->state == WORKING) {
        background_add(connection->server->cluster, &connection->job);
    } else {
        ended(connection);
    }
}

static void incoming(void *context, struct tcp *tcp)
{
    static const struct tcp_events events = {.received = received, .ended = ended, .closed = closed};
    struct server *server = context;
    if (server->connections == CONNECTIONS_MAX) {
        return;
    }
    struct connection *connection = mem_new(struct connection);
    server->connections++;
    connection->server = server;
    connection->http1 = http1_new(ADMIN_BODY_BYTES_MAX);
    list_init(&connection->job);
    admin_call_init(&connection->call, &server->admin);
    loop_timer_init(&server->loop, &connection->deadline, connection, deadline_passed);
    loop_timer_start(&connection->deadline, REQUEST_MS, 0);
    connection->wire = wire_start(&server->port, tcp, &events, connection);
}

/* ---- the service ------------------------------------------------------------------------------------------------- */

static enum status load_certificate(struct server *server, struct error *error)
{
    const struct tls_files files = {
        .certificate = server->admin.options.tls_cert, .key = server->admin.options.tls_key, .only_http1 = true};
    struct tls_side *side = NULL;
    const enum status status = files.certificate != NULL ? tls_server_open(&files, &side, error) : STATUS_OK;
    if (side != NULL) {
        wire_port_set_tls(&server->port, side);
    }
    return status;
}

static void reload(void *context)
{
    struct error error;
    if (load_certificate(context, &error) != STATUS_OK) {
        LOG_E("api", "certificate_kept", "reason=%s", log_quoted(error.text));
    }
}

static void stop(struct loop_signals *signals, int number)
{
    (void)number;
    loop_stop(signals->context);
}

/* Without a path, it is empty. */
static enum status read_secret(const char *path, char *out, size_t size, struct error *error)
{
    struct buf text;
    buf_init(&text, 8 * size);
    enum status status = path != NULL ? input_read(path, 4 * size, &text, error) : STATUS_OK;
    const struct bytes secret = bytes_trim(bytes_of(buf_text(&text), text.length), BYTES_BLANKS);
    if (strlen(bytes_to_text(out, size, secret)) != secret.length && status == STATUS_OK) {
        status = error_set(error, STATUS_INVALID, "%s must be a text of at most %zu bytes, without zero bytes", path,
                           size - 1);
    }
    buf_free(&text);
    return status;
}

static enum status read_secrets(struct admin *admin, struct error *error)
{
    char shared[sizeof(admin->secret)];
    const char *path = admin->options.session_file;
    const enum status status = read_secret(path, shared, sizeof(shared), error);
    const struct bytes text = bytes_of_text(shared);
    if (status != STATUS_OK) {
        return status;
    }
    if (path == NULL) {
        crypto_random(admin->session_key, sizeof(admin->session_key));
    } else if (text.length >= sizeof(admin->session_key)) {
        crypto_blake2b(admin->session_key, (struct bytes){0}, &text, 1);
    } else {
        return error_set(error, STATUS_INVALID,
                         "%s needs 32 random characters or more: `openssl rand -hex 32` makes them", path);
    }
    return read_secret(admin->options.secret_file, admin->secret, sizeof(admin->secret), error);
}

/* Open connections end with the process. */
enum status admin_serve(const struct admin_options *options, const struct address *address,
                        const struct service_origin *origin, struct error *error)
{
    static struct server the_server = {.admin.lock = PTHREAD_MUTEX_INITIALIZER};
    struct server *server = &the_server;
    struct admin *admin = &server->admin;
    struct tcp_listener *listener;
    const struct tcp_listen_config listen = {.host = address->host,
                                             .port = address->port,
                                             .queue_max = 2 * (size_t)ADMIN_ANSWER_BYTES_MAX,
                                             .context = server,
                                             .incoming = incoming};
    admin->options = *options;
    admin->metrics = metrics_new();
    buf_init(&admin->discovery, DISCOVERY_BYTES_MAX);
    CHECK(crypto_init() == STATUS_OK && loop_init(&server->loop, error) == STATUS_OK);
    (void)manifest_fields(MANIFEST_TENANT); /* its first call is not for two threads */
    wire_port_init(&server->port, &server->loop);
    enum status status = operator_open(options->identity, options->members, &admin->channel, error);
    if (status != STATUS_OK || (status = read_secrets(admin, error)) != STATUS_OK ||
        (status = load_certificate(server, error)) != STATUS_OK ||
        (status = tcp_listen(&server->loop, &listen, &listener, error)) != STATUS_OK) {
        return status;
    }
    service_open(&server->service, &server->loop, origin);
    service_on_reload(&server->service, server, reload);
    loop_signals_init(&server->loop, &server->signals, &server->loop, stop);
    server->cluster = background_open(&(struct background_config){
        .context = server, .run = ask_cluster, .done = cluster_done, .loop = &server->loop});
    for (struct lane *lane = server->lanes; lane < server->lanes + LANES; lane++) {
        lane->thread = background_open(&(struct background_config){
            .context = lane, .run = ask_provider, .done = provider_done, .loop = &server->loop});
    }
    LOG_I("api", "listens", "port=%u redirect_uri=%s", (unsigned)tcp_listener_port(listener), options->url);
    service_tell(&server->service, true, "serving %s", options->url);
    loop_run(&server->loop);
    admin->is_closing = true;
    service_stopping(&server->service);
    background_close(server->cluster);
    for (size_t i = 0; i < LANES; i++) {
        background_close(server->lanes[i].thread);
    }
    return STATUS_OK;
}
